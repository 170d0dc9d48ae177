//! Backups in an object store: a small server on loopback that keeps objects in memory.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use skep_archive::pass::{TreeReceiver, TreeSender};
use skep_backup::{BackupWriter, Part, Repository, Source, Storage, VerifiedBackup, Writer};
use skep_engine_api::{BackupTarget, S3Access};
use tokio::runtime::Runtime;

use super::s3::S3Storage;

const KEY: &str = "0123456789abcdef0123456789abcdef";
/// Max names in an answer, so that lists need several requests.
const PAGE: usize = 2;

type Objects = Arc<Mutex<BTreeMap<String, Vec<u8>>>>;

/// Answers the requests of a connection. Each first attempt to write a pack fails.
fn serve(stream: &TcpStream, objects: &Objects, failed: &Mutex<Vec<String>>) -> Option<()> {
    let mut reader = BufReader::new(stream);
    loop {
        let (mut line, mut headers) = (String::new(), BTreeMap::new());
        reader.read_line(&mut line).ok()?;
        let mut words = line.split_whitespace();
        let (method, uri) = (words.next()?.to_owned(), words.next()?.to_owned());
        loop {
            let mut header = String::new();
            reader.read_line(&mut header).ok()?;
            let Some((name, value)) = header.split_once(':') else { break };
            headers.insert(name.to_lowercase(), value.trim().to_owned());
        }
        let length = headers.get("content-length").and_then(|length| length.parse().ok()).unwrap_or(0);
        let mut body = vec![0; length];
        reader.read_exact(&mut body).ok()?;
        let is_signed = headers.get("authorization").is_some_and(|text| text.starts_with("AWS4-HMAC-SHA256 Credential=id/"));
        let uri = uri.replace("%20", " ");
        let (path, query) = uri.split_once('?').unwrap_or((&uri, ""));
        let mut objects = objects.lock().expect("unlocked");
        let mut failed = failed.lock().expect("unlocked");
        let (status, answer) = match (method.as_str(), path.strip_prefix("/bucket/")) {
            _ if !is_signed => (403, b"<Error><Message>Access Denied</Message></Error>".to_vec()),
            ("PUT", Some(name)) if name.contains("/packs/") && !failed.contains(&name.to_owned()) => {
                failed.push(name.to_owned());
                (503, Vec::new())
            }
            ("PUT", Some(name)) => {
                objects.insert(name.to_owned(), body);
                (200, Vec::new())
            }
            ("DELETE", Some(name)) => {
                objects.remove(name);
                (204, Vec::new())
            }
            ("GET", Some(name)) => match objects.get(name) {
                Some(bytes) => (200, range(bytes, headers.get("range").map_or("", String::as_str))),
                None => (404, b"<Error><Code>NoSuchKey</Code></Error>".to_vec()),
            },
            ("GET", None) if path == "/bucket" => (200, list(&objects, query).into_bytes()),
            _ => (404, b"<Error><Code>NoSuchBucket</Code><Message>no such bucket</Message></Error>".to_vec()),
        };
        let mut stream = stream;
        write!(stream, "HTTP/1.1 {status} X\r\nContent-Length: {}\r\n\r\n", answer.len()).ok()?;
        stream.write_all(&answer).ok()?;
    }
}

fn range(bytes: &[u8], range: &str) -> Vec<u8> {
    let Some((start, end)) = range.trim_start_matches("bytes=").split_once('-') else { return bytes.to_vec() };
    let end: usize = end.parse().expect("a number");
    match start.parse::<usize>() {
        Ok(start) => bytes[start..(end + 1).min(bytes.len())].to_vec(),
        Err(_) => bytes[bytes.len().saturating_sub(end)..].to_vec(),
    }
}

fn list(objects: &BTreeMap<String, Vec<u8>>, query: &str) -> String {
    let value = |key: &str| {
        let found = query.split('&').find_map(|pair| pair.strip_prefix(key)?.strip_prefix('='));
        found.unwrap_or_default().replace("%2F", "/")
    };
    let (prefix, after) = (value("prefix"), value("continuation-token"));
    let mut names: Vec<String> = Vec::new();
    for name in objects.keys().filter_map(|name| name.strip_prefix(&prefix)) {
        let name = name.split_once('/').map_or_else(|| name.to_owned(), |(first, _)| format!("{first}/"));
        if !names.contains(&name) && name > after {
            names.push(name);
        }
    }
    let mut out = format!("<ListBucketResult><Prefix>{prefix}</Prefix>");
    for name in names.iter().take(PAGE) {
        out += &match name.ends_with('/') {
            true => format!("<CommonPrefixes><Prefix>{prefix}{name}</Prefix></CommonPrefixes>"),
            false => format!("<Contents><Key>{prefix}{name}</Key></Contents>"),
        };
    }
    if names.len() > PAGE {
        out += &format!("<NextContinuationToken>{}</NextContinuationToken>", names[PAGE - 1]);
    }
    out + "</ListBucketResult>"
}

/// Starts the server. It runs until the test process ends.
fn server() -> (SocketAddr, Objects) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("bound");
    let (addr, objects) = (listener.local_addr().expect("an address"), Objects::default());
    let (shared, failed) = (Arc::clone(&objects), Arc::new(Mutex::new(Vec::new())));
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let (objects, failed) = (Arc::clone(&shared), Arc::clone(&failed));
            std::thread::spawn(move || serve(&stream, &objects, &failed));
        }
    });
    (addr, objects)
}

fn access(addr: SocketAddr) -> S3Access {
    let (id, secret) = ("id".to_owned(), "secret".to_owned().into());
    S3Access { endpoint: format!("http://{addr}"), id, secret, ..S3Access::default() }
}

#[test]
fn object_store_keeps_backups() {
    let (addr, objects) = server();
    let runtime = Runtime::new().expect("a runtime");
    let dir = tempfile::tempdir().expect("a directory");
    let (from, to) = (dir.path().join("from"), dir.path().join("to"));
    std::fs::create_dir(&from).expect("created");
    for number in 0..3_u8 {
        std::fs::write(from.join(number.to_string()), vec![number + 1; 300_000]).expect("written");
    }
    let storage = S3Storage::open("s3://bucket/a b/", &access(addr), runtime.handle().clone()).expect("opened");
    let storage: Arc<dyn Storage> = Arc::new(storage);
    let writer = Writer { host: "host1".to_owned(), process: "1".to_owned() };
    for _ in 0..3 {
        let mut writer = BackupWriter::begin(&storage, "v", KEY, &writer, Arc::default()).expect("begun");
        let sender = TreeSender::new(8 << 10).pass(&from, &mut writer).expect("passed");
        let verified = writer.finish(sender.files(), Source::default()).expect("finished");
        VerifiedBackup::publish(vec![verified]).expect("published");
    }
    assert!(objects.lock().expect("unlocked").keys().all(|name| name.starts_with("a b/v/")));
    let repository = Repository::open(Arc::clone(&storage), "v", KEY).expect("opened");
    let backups = repository.backups().expect("listed");
    assert_eq!(backups.len(), 3);
    let losses = repository.restore(&backups[2], &mut TreeReceiver::new(to.clone()), &Default::default());
    assert!(losses.expect("restored").is_empty());
    assert_eq!(std::fs::read(to.join("2")).expect("a file"), vec![3; 300_000]);
    assert_eq!(storage.list("v").expect("listed"), ["backups", "format", "packs"]);
    assert_eq!(storage.read("v/none", Part::All).expect_err("missing").kind(), std::io::ErrorKind::NotFound);
}

#[test]
fn errors_of_the_object_store_are_explained() {
    let (addr, _) = server();
    let runtime = Runtime::new().expect("a runtime");
    let open = |location: &str, access: &S3Access| S3Storage::open(location, access, runtime.handle().clone());
    let read = |location: &str, access: &S3Access| {
        let storage = open(location, access).expect("opened");
        storage.list("").expect_err("rejected").to_string()
    };
    assert!(read("s3://other", &access(addr)).ends_with("no such bucket"));
    let denied = S3Access { id: "wrong".to_owned(), ..access(addr) };
    assert!(read("s3://bucket", &denied).ends_with("403 Forbidden Access Denied"));
    let invalid = |location: &str, access: &S3Access| open(location, access).map(drop).expect_err("invalid").to_string();
    assert!(invalid("s3://", &access(addr)).contains("s3://BUCKET/PREFIX"));
    assert!(invalid("s3://b", &S3Access::default()).contains("AWS_ACCESS_KEY_ID"));
    assert!(invalid("s3://b", &S3Access { endpoint: "host".to_owned(), ..access(addr) }).contains("endpoint"));
}

#[test]
fn names_of_volumes_cannot_lead_out_of_the_target() {
    let dir = tempfile::tempdir().expect("a directory");
    let location = dir.path().join("nas").display().to_string();
    std::fs::create_dir(&location).expect("created");
    std::fs::write(dir.path().join("format"), "{}").expect("written");
    let target = BackupTarget { location, key: KEY.to_owned().into(), ..BackupTarget::default() };
    let runtime = Runtime::new().expect("a runtime");
    let error = runtime.block_on(super::list("..".to_owned(), target)).expect_err("rejected");
    assert!(error.message.contains("invalid characters"), "{error:?}");
}
