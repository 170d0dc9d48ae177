//! An object store for tests: a small server on loopback that keeps objects in memory, and gives wrong answers on request.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener};
use std::sync::{Arc, Mutex, MutexGuard};

use base64::Engine as _;
use md5::{Digest, Md5};
use rustls::{ServerConfig, ServerConnection, StreamOwned};

/// Max names in an answer, so that lists need several requests.
const PAGE: usize = 2;

pub(super) struct Request {
    pub(super) method: String,
    /// The decoded path.
    pub(super) path: String,
    pub(super) query: BTreeMap<String, String>,
    pub(super) headers: BTreeMap<String, String>,
    body: Vec<u8>,
}

/// Status, further lines of the header, and body.
pub(super) type Answer = (u16, String, Vec<u8>);
/// Answers a request instead of the store, or changes it.
type Fault = Box<dyn FnMut(&mut Request) -> Option<Answer> + Send>;

#[derive(Default)]
pub(super) struct State {
    pub(super) objects: BTreeMap<String, Vec<u8>>,
    fault: Option<Fault>,
}

/// The server. It has the bucket `bucket`, and runs until the test process ends.
pub(super) struct Server {
    pub(super) addr: SocketAddr,
    state: Arc<Mutex<State>>,
}

pub(super) fn plain(status: u16, text: &str) -> Answer {
    (status, String::new(), text.into())
}

pub(super) fn error(status: u16, code: &str) -> Answer {
    plain(status, &format!("<?xml version=\"1.0\"?>\n<Error><Code>{code}</Code><Message>it&#39;s {code}</Message></Error>"))
}

impl Server {
    pub(super) fn start(tls: Option<Arc<ServerConfig>>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("bound");
        let server = Self { addr: listener.local_addr().expect("an address"), state: Arc::default() };
        let state = Arc::clone(&server.state);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let (state, tls) = (Arc::clone(&state), tls.clone());
                std::thread::spawn(move || match tls {
                    Some(tls) => serve(StreamOwned::new(ServerConnection::new(tls).ok()?, stream), &state),
                    None => serve(stream, &state),
                });
            }
        });
        server
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("unlocked")
    }

    pub(super) fn set_fault(&self, fault: impl FnMut(&mut Request) -> Option<Answer> + Send + 'static) {
        self.state().fault = Some(Box::new(fault));
    }
}

fn read(reader: &mut impl BufRead) -> Option<Request> {
    let (mut line, mut headers) = (String::new(), BTreeMap::new());
    reader.read_line(&mut line).ok()?;
    let mut words = line.split_whitespace();
    let (method, uri) = (words.next()?.to_owned(), words.next()?);
    loop {
        let mut header = String::new();
        reader.read_line(&mut header).ok()?;
        let Some((name, value)) = header.split_once(':') else { break };
        headers.insert(name.to_lowercase(), value.trim().to_owned());
    }
    let mut body = vec![0; headers.get("content-length").and_then(|length| length.parse().ok()).unwrap_or(0)];
    reader.read_exact(&mut body).ok()?;
    // A proxy gets whole URLs.
    let mut url = reqwest::Url::parse("http://server").ok()?.join(uri).ok()?;
    let query = url.query_pairs().into_owned().collect();
    url.set_query(Some(&format!("path={}", url.path())));
    let path = url.query_pairs().next()?.1.into_owned();
    Some(Request { method, path, query, headers, body })
}

fn serve(stream: impl Read + Write, state: &Mutex<State>) -> Option<()> {
    let mut reader = BufReader::new(stream);
    loop {
        let mut request = read(&mut reader)?;
        let mut state = state.lock().expect("unlocked");
        let wrong = state.fault.as_mut().and_then(|fault| fault(&mut request));
        let (status, headers, body) = wrong.unwrap_or_else(|| answer(&mut state.objects, request));
        drop(state);
        let head = format!("HTTP/1.1 {status} X\r\n{headers}Content-Length: {}\r\n\r\n", body.len());
        reader.get_mut().write_all(&[head.into_bytes(), body].concat()).ok()?;
        reader.get_mut().flush().ok()?;
    }
}

fn answer(objects: &mut BTreeMap<String, Vec<u8>>, request: Request) -> Answer {
    let header = |name: &str| request.headers.get(name).map_or("", String::as_str);
    if !header("authorization").starts_with("AWS4-HMAC-SHA256 Credential=id/") {
        return error(403, "AccessDenied");
    }
    let Some(name) = request.path.strip_prefix("/bucket/") else { return error(404, "NoSuchBucket") };
    match request.method.as_str() {
        // As with Object Lock.
        "PUT" if header("content-md5") != base64::engine::general_purpose::STANDARD.encode(Md5::digest(&request.body)) => {
            error(400, "InvalidRequest")
        }
        "PUT" if header("if-none-match") == "*" && objects.contains_key(name) => error(412, "PreconditionFailed"),
        "PUT" => {
            objects.insert(name.to_owned(), request.body);
            plain(200, "")
        }
        "DELETE" => {
            objects.remove(name);
            plain(204, "")
        }
        _ if name.is_empty() => plain(200, &list(objects, &request.query)),
        _ => objects.get(name).map_or_else(|| error(404, "NoSuchKey"), |bytes| range(bytes, header("range"))),
    }
}

fn range(bytes: &[u8], range: &str) -> Answer {
    let Some((start, end)) = range.trim_start_matches("bytes=").split_once('-') else {
        return (200, String::new(), bytes.to_vec());
    };
    let end: usize = end.parse().expect("a number");
    let (start, end) = match start.parse::<usize>() {
        Ok(start) => (start, (end + 1).min(bytes.len())),
        Err(_) => (bytes.len().saturating_sub(end), bytes.len()),
    };
    if start >= end {
        return error(416, "InvalidRange");
    }
    (206, format!("Content-Range: bytes {start}-{}/{}\r\n", end - 1, bytes.len()), bytes[start..end].to_vec())
}

fn list(objects: &BTreeMap<String, Vec<u8>>, query: &BTreeMap<String, String>) -> String {
    let (prefix, after) = (&query["prefix"], query.get("continuation-token"));
    let mut names = BTreeMap::new();
    for (name, bytes) in objects.iter().filter_map(|(name, bytes)| Some((name.strip_prefix(prefix)?, bytes))) {
        names.insert(name.split_inclusive('/').next().unwrap_or_default().to_owned(), bytes.len());
    }
    names.retain(|name, _| Some(name) > after);
    let prefix = prefix.replace('&', "&amp;").replace('\'', "&#39;").replace('"', "&quot;").replace('<', "&lt;");
    let mut out = format!("<ListBucketResult><Prefix>{prefix}</Prefix><IsTruncated>{}</IsTruncated>", names.len() > PAGE);
    for (name, size) in names.iter().take(PAGE) {
        out += &match name.ends_with('/') {
            true => format!("<CommonPrefixes><Prefix>{prefix}{name}</Prefix></CommonPrefixes>"),
            false => format!("<Contents><Key>{prefix}{name}</Key><Size>{size}</Size></Contents>"),
        };
    }
    if let Some(last) = names.keys().nth(PAGE - 1).filter(|_| names.len() > PAGE) {
        out += &format!("<NextContinuationToken>{last}</NextContinuationToken>");
    }
    out + "</ListBucketResult>"
}
