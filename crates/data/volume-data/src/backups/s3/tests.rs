//! Backups in an object store that deviates from the protocol, or is behind a proxy.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use rustls::ServerConfig;
use skep_archive::pass::{TreeReceiver, TreeSender};
use skep_backup::{BackupWriter, Counters, Repository, Source, VerifiedBackup, Writer};
use tempfile::TempDir;
use tokio::runtime::Runtime;

use super::server::{Request, Server, error, plain};
use super::*;

const KEY: &str = "0123456789abcdef0123456789abcdef";

struct Bed {
    server: Server,
    runtime: Runtime,
    dir: TempDir,
    location: &'static str,
    access: S3Access,
}

impl Bed {
    fn new() -> Self {
        Self::of(Server::start(None))
    }

    fn of(server: Server) -> Self {
        let (id, secret) = ("id".to_owned(), "secret".to_owned().into());
        let access = S3Access { endpoint: format!("http://{}", server.addr), id, secret, ..S3Access::default() };
        let (runtime, dir) = (Runtime::new().expect("a runtime"), tempfile::tempdir().expect("a directory"));
        std::fs::create_dir(dir.path().join("from")).expect("created");
        Self { server, runtime, dir, location: "s3://bucket/shop", access }
    }

    fn open(&self) -> io::Result<Arc<dyn Storage>> {
        let mut storage = S3Storage::open(self.location, &self.access, self.runtime.handle().clone())?;
        storage.client.retries = [Duration::ZERO; 3];
        Ok(Arc::new(storage))
    }

    /// Backs up a file with this content.
    fn back_up(&self, content: &str) -> io::Result<()> {
        let (storage, from) = (self.open()?, self.dir.path().join("from"));
        std::fs::write(from.join("file"), content)?;
        let writer = Writer { host: "host1".to_owned(), process: "1".to_owned() };
        let mut writer = BackupWriter::begin(&storage, "v", KEY, &writer, Arc::default())?;
        let sender = TreeSender::new(8 << 10).pass(&from, &mut writer)?;
        VerifiedBackup::publish(vec![writer.finish(sender.files(), Source::default())?]).map(drop)
    }

    fn failure(&self) -> String {
        self.back_up("failed").expect_err("no backup").to_string()
    }

    /// Restores each backup, and returns the contents of the file.
    fn restored(&self) -> Vec<String> {
        let repository = Repository::open(self.open().expect("opened"), "v", KEY).expect("backups");
        let to = self.dir.path().join("to");
        let restore = |backup| {
            let losses = repository
                .tree(&backup)
                .and_then(|tree| tree.restore(&mut TreeReceiver::new(to.clone()), &Counters::default()));
            assert!(losses.expect("restored").is_empty());
            std::fs::read_to_string(to.join("file")).expect("a file")
        };
        repository.backups().expect("listed").into_iter().map(restore).collect()
    }

    fn assert_works(&self) {
        let contents = ["one", "two", "three"];
        contents.iter().for_each(|content| self.back_up(content).expect("backed up"));
        assert_eq!(self.restored(), contents);
    }
}

#[test]
fn object_store_keeps_backups_below_any_prefix() {
    let bed = Bed { location: "s3://bucket/anna's <\"a&b\"> ä+%20/", ..Bed::new() };
    bed.assert_works();
    assert!(bed.server.state().objects.keys().all(|name| name.starts_with("anna's <\"a&b\"> ä+%20/v/")));
    let storage = bed.open().expect("opened");
    assert_eq!(storage.list("v").expect("listed"), ["backups", "format", "packs"]);
    assert_eq!(storage.read("v/none", Part::All).expect_err("missing").kind(), io::ErrorKind::NotFound);
}

#[test]
fn temporary_errors_are_repeated() {
    for answer in [error(503, "SlowDown"), error(400, "RequestTimeout"), plain(404, "404 page not found"), plain(502, "")] {
        let (bed, mut seen) = (Bed::new(), BTreeSet::new());
        bed.server
            .set_fault(move |request| seen.insert((request.method.clone(), request.path.clone())).then(|| answer.clone()));
        bed.assert_works();
    }
}

#[test]
fn wrong_404_never_replaces_the_salt() {
    let bed = Bed::new();
    bed.back_up("one").expect("backed up");
    let format = bed.server.state().objects["shop/v/format"].clone();
    let is_format = |request: &Request| request.method == "GET" && request.path.ends_with("/format");
    bed.server.set_fault(move |request| is_format(request).then(|| plain(404, "404 page not found")));
    assert!(bed.failure().contains("read v/format: the object store at 127.0.0.1"));
    // The store itself denies both the object and the backups, so only the condition protects it.
    let mut lies = 2;
    bed.server.set_fault(move |request| {
        let is_list = request.query.get("prefix").is_some_and(|prefix| prefix.ends_with("/backups/"));
        let lie =
            if is_format(request) { error(404, "NoSuchKey") } else { plain(200, "<ListBucketResult></ListBucketResult>") };
        (lies > 0 && (is_list || is_format(request))).then_some(lie).inspect(|_| lies -= 1)
    });
    bed.back_up("two").expect("backed up");
    assert_eq!(bed.server.state().objects["shop/v/format"], format);
    assert_eq!(bed.restored(), ["one", "two"]);
}

#[test]
fn store_without_conditions_works() {
    let bed = Bed::new();
    bed.server.set_fault(|request| request.headers.contains_key("if-none-match").then(|| error(501, "NotImplemented")));
    bed.assert_works();
}

#[test]
fn wrong_answers_to_ranges_are_replaced_by_the_whole_object() {
    let shifted = (206, "Content-Range: bytes 1-2/3\r\n".to_owned(), b"ab".to_vec());
    for answer in [Some(error(416, "InvalidRange")), Some(shifted), None] {
        let bed = Bed::new();
        bed.server.set_fault(move |request| request.headers.remove("range").and(answer.clone()));
        bed.assert_works();
    }
}

#[test]
fn backup_fails_unless_lists_are_understood() {
    let list = |inside: &str| format!("<ListBucketResult>{inside}</ListBucketResult>");
    for (body, expected) in [
        (String::new(), "not a list of objects"),
        ("<html>Welcome</html>".to_owned(), "not a list of objects"),
        ("<ListAllMyBucketsResult></ListAllMyBucketsResult>".to_owned(), "not a list of objects"),
        ("<ListBucketResult><Contents><Key>shop/v/backups/a</Key></Contents>".to_owned(), "not a list of objects"),
        (list("<IsTruncated>true</IsTruncated>"), "not a list of objects"),
        (list("<Contents><Key>other/a</Key></Contents>"), "the answer contains \"other/a\""),
        (list("<NextContinuationToken>same</NextContinuationToken>"), "the list does not end"),
        (list(""), "the target does not list"),
        // The namespace of Google Cloud Storage.
        (list("").replacen('>', " xmlns='http://doc.s3.amazonaws.com/2006-03-01'>", 1), "the target does not list"),
    ] {
        let bed = Bed::new();
        bed.server.set_fault(move |request| request.query.contains_key("list-type").then(|| plain(200, &body)));
        let error = bed.failure();
        assert!(error.contains(expected), "{expected}: {error}");
    }
}

#[test]
fn keys_that_may_not_delete_make_one_backup_after_the_other() {
    let bed = Bed::new();
    bed.server.set_fault(|request| (request.method == "DELETE").then(|| error(403, "AccessDenied")));
    bed.assert_works();
    let (storage, other) = (bed.open().expect("opened"), Writer { host: "host2".to_owned(), process: "2".to_owned() });
    BackupWriter::begin(&storage, "v", KEY, &other, Arc::default()).expect("the lock is released");
}

#[test]
fn region_of_the_answer_is_used() {
    let moved = (301, "x-amz-bucket-region: eu-west-3\r\n".to_owned(), Vec::new());
    let scope = plain(400, "<Error><Code>AuthorizationHeaderMalformed</Code><Region>eu-west-3</Region></Error>");
    for answer in [moved.clone(), scope] {
        let bed = Bed::new();
        bed.server
            .set_fault(move |request| (!request.headers["authorization"].contains("/eu-west-3/s3/")).then(|| answer.clone()));
        bed.assert_works();
    }
    let bed = Bed::new();
    bed.server.set_fault(move |_| Some(moved.clone()));
    assert!(bed.failure().ends_with("use the endpoint of the bucket's region (eu-west-3), and set AWS_REGION"));
}

#[test]
fn private_authority_is_trusted_on_request() {
    let made = rcgen::generate_simple_self_signed(vec!["127.0.0.1".to_owned()]).expect("a certificate");
    let key = made.signing_key.serialize_der().try_into().expect("a key");
    let config = ServerConfig::builder_with_provider(skep_tls::provider());
    let config = config.with_safe_default_protocol_versions().expect("versions").with_no_client_auth();
    let config = config.with_single_cert(vec![made.cert.der().clone()], key).expect("a server");
    let mut bed = Bed::of(Server::start(Some(Arc::new(config))));
    bed.access.endpoint = format!("https://{}", bed.server.addr);
    assert!(bed.failure().contains("set AWS_CA_BUNDLE"), "{}", bed.failure());
    bed.access.ca_bundle = "relative.pem".to_owned();
    assert!(bed.failure().starts_with("AWS_CA_BUNDLE: it has no certificate"));
    bed.access.ca_bundle = made.cert.pem();
    bed.assert_works();
    let file = bed.dir.path().join("ca.pem");
    std::fs::write(&file, made.cert.pem()).expect("written");
    bed.access.ca_bundle = file.display().to_string();
    assert_eq!(bed.restored().len(), 3);
}

/// Proxies are set in the environment of the process, so the test runs itself again with a server that also is the proxy. Only
/// through it, the host names lead anywhere.
#[test]
fn proxy_is_used_and_the_bucket_may_be_in_the_host_name() {
    const CHILD: &str = "SKEP_TEST_BEHIND_PROXY";
    if std::env::var_os(CHILD).is_some() {
        for (location, endpoint) in [
            ("s3://bucket/path", "http://path.test"),
            ("s3://bucket/coincidence", "http://bucket.path.test"),
            ("s3://bucket/named", "http://bucket.virtual.test:9000"),
            ("s3://bucket/required", "http://virtual.test:9000"),
        ] {
            let mut bed = Bed { location, ..Bed::new() };
            bed.access.endpoint = endpoint.to_owned();
            bed.assert_works();
        }
        // A proxy cannot reach this host's loopback.
        return Bed::new().assert_works();
    }
    let proxy = Server::start(None);
    proxy.set_fault(|request| {
        match request.headers["host"].as_str() {
            "bucket.virtual.test:9000" => request.path.insert_str(0, "/bucket"),
            "virtual.test:9000" => return Some(error(403, "VirtualHostDomainRequired")),
            _ => {}
        }
        None
    });
    let mut child = std::process::Command::new(std::env::current_exe().expect("the test program"));
    child.arg("proxy_is_used_and_the_bucket").env_clear().env(CHILD, "1").env("HTTP_PROXY", format!("http://{}", proxy.addr));
    let ended = child.output().expect("started");
    assert!(ended.status.success(), "{}", String::from_utf8_lossy(&ended.stdout));
    let prefixes: BTreeSet<String> =
        proxy.state().objects.keys().filter_map(|key| Some(key.split_once('/')?.0.to_owned())).collect();
    assert_eq!(Vec::from_iter(prefixes), ["coincidence", "named", "path", "required"]);
}

#[test]
fn errors_of_the_object_store_are_explained() {
    let failure = |location, change: fn(&mut S3Access)| {
        let mut bed = Bed { location, ..Bed::new() };
        change(&mut bed.access);
        bed.failure()
    };
    assert!(failure("s3://other", |_| ()).ends_with("it's NoSuchBucket"));
    assert!(failure("s3://bucket", |access| access.id = "wrong".to_owned()).ends_with("403 Forbidden it's AccessDenied"));
    assert!(failure("s3://", |_| ()).contains("s3://BUCKET/PREFIX"));
    assert!(failure("s3://bucket/a/../b", |_| ()).contains(". or .."));
    assert!(failure("s3://b", |access| access.id.clear()).contains("AWS_ACCESS_KEY_ID"));
    assert!(failure("s3://b", |access| access.endpoint = "host".to_owned()).contains("endpoint"));
    assert!(failure("s3://bucket/x", |access| access.endpoint += "/bucket").contains("remove /bucket from it"));
}
