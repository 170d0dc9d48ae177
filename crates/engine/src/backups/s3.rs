//! Backups in an object store with the protocol of Amazon S3.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::{Method, Request, StatusCode};
use jiff::Timestamp;
use skep_backup::{MAX_OBJECT, Part, Storage};
use skep_engine_api::S3Access;
use tokio::runtime::Handle;
use tokio::sync::Mutex;

use crate::aws::{self, AccessKeys};
use crate::http::{HttpClient, HttpResponse, Url};
use crate::logdriver::tls::LogTls;

/// Time limit for a request. A pack has 16 MiB, which a connection with 1 Mbit/s sends in this time.
const LIMIT: Duration = Duration::from_secs(180);
/// Waits between the attempts of a request. A backup takes hours, so one lost connection must not end it.
const RETRIES: [Duration; 3] = [Duration::from_millis(500), Duration::from_secs(3), Duration::from_secs(15)];
/// Max number of names below a path: the packs of 64 TiB.
const MAX_NAMES: usize = 4 << 20;
const DEFAULT_REGION: &str = "us-east-1";

/// A bucket, or the objects in it whose names begin with a prefix.
pub(super) struct S3Storage {
    runtime: Handle,
    client: Mutex<HttpClient>,
    /// Value of the header `Host`.
    host: String,
    /// Encoded path of the bucket.
    bucket: String,
    /// Empty, or ends with a slash.
    prefix: String,
    region: String,
    keys: AccessKeys,
}

/// A request. The path is that of an object below the prefix, or `None` for the bucket.
struct Call<'a> {
    method: Method,
    object: Option<&'a str>,
    query: &'a str,
    range: Option<String>,
    body: &'a [u8],
}

/// Encodes a text for a path or a query, as signatures require it.
fn encode(text: &str, is_path: bool) -> String {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) || (is_path && byte == b'/');
    text.bytes().map(|byte| if plain(byte) { char::from(byte).to_string() } else { format!("%{byte:02X}") }).collect()
}

fn invalid(text: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, text)
}

impl S3Storage {
    pub(super) fn open(location: &str, access: &S3Access, runtime: Handle) -> io::Result<Self> {
        let path = location.strip_prefix("s3://").unwrap_or(location);
        let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
        if bucket.is_empty() {
            return Err(invalid(format!("{location} names no bucket: use s3://BUCKET/PREFIX")));
        }
        let S3Access { endpoint, region, id, secret, token, .. } = access;
        if id.is_empty() || secret.is_empty() {
            return Err(invalid("access keys are missing: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY".to_owned()));
        }
        let region = if region.is_empty() { DEFAULT_REGION } else { region };
        if !aws::is_region(region) {
            return Err(invalid(format!("{region:?} is not a region name")));
        }
        let default = format!("https://s3.{region}.{}", aws::domain(region));
        let url =
            Url::read(if endpoint.is_empty() { &default } else { endpoint }).map_err(|e| invalid(format!("endpoint: {e}")))?;
        let prefix = prefix.trim_matches('/');
        Ok(Self {
            runtime,
            host: url.authority(),
            bucket: format!("{}/{}", url.path.trim_end_matches('/'), encode(bucket, true)),
            client: Mutex::new(HttpClient::new(url, LogTls::default()).within(LIMIT).at_most(MAX_OBJECT)),
            prefix: if prefix.is_empty() { String::new() } else { format!("{prefix}/") },
            region: region.to_owned(),
            keys: AccessKeys { id: id.clone(), secret: secret.clone(), token: Some(token.clone()).filter(|t| !t.is_empty()) },
        })
    }

    fn request(&self, call: &Call<'_>) -> io::Result<Request<Full<Bytes>>> {
        let path = match call.object {
            Some(object) => format!("{}/{}", self.bucket, encode(&format!("{}{object}", self.prefix), true)),
            None => self.bucket.clone(),
        };
        let time = Timestamp::now().strftime("%Y%m%dT%H%M%SZ").to_string();
        let digest = aws::sha256(call.body);
        let mut headers = vec![("host", self.host.as_str()), ("x-amz-content-sha256", &digest), ("x-amz-date", &time)];
        headers.extend(self.keys.token.as_deref().map(|token| ("x-amz-security-token", token)));
        let signed = aws::Signed {
            method: call.method.as_str(),
            path: &path,
            query: call.query,
            headers: &headers,
            digest: &digest,
            region: &self.region,
            service: "s3",
            time: &time,
        };
        let uri = if call.query.is_empty() { path.clone() } else { format!("{path}?{}", call.query) };
        let mut request = Request::builder().method(call.method.clone()).uri(uri);
        for (name, value) in headers.iter().filter(|(name, _)| *name != "host") {
            request = request.header(*name, *value);
        }
        if let Some(range) = &call.range {
            request = request.header("range", range);
        }
        let request = request.header("authorization", aws::authorization(&self.keys, &signed));
        request.body(Full::new(Bytes::copy_from_slice(call.body))).map_err(io::Error::other)
    }

    /// Sends a request, again after a failure that may be temporary.
    fn call(&self, call: &Call<'_>) -> io::Result<HttpResponse> {
        self.runtime.block_on(async {
            let mut waits = RETRIES.iter();
            loop {
                let answer = self.client.lock().await.ask(self.request(call)?).await;
                let is_temporary = match &answer {
                    Ok(answer) => answer.status.is_server_error() || answer.status == StatusCode::TOO_MANY_REQUESTS,
                    Err(_) => true,
                };
                match waits.next().filter(|_| is_temporary) {
                    Some(wait) => tokio::time::sleep(*wait).await,
                    None => return answer,
                }
            }
        })
    }

    fn checked(&self, call: &Call<'_>) -> io::Result<Bytes> {
        let answer = self.call(call)?;
        if answer.status.is_success() {
            return Ok(answer.body);
        }
        let text = String::from_utf8_lossy(&answer.body);
        if answer.status == StatusCode::NOT_FOUND && !text.contains("NoSuchBucket") {
            return Err(io::Error::new(
                io::ErrorKind::NotFound,
                format!("{} does not exist", call.object.unwrap_or("the bucket")),
            ));
        }
        let cause = element(&text, "Message").map_or_else(|| answer.words(), |message| format!("{} {message}", answer.status));
        Err(io::Error::other(format!("the object store at {} answers: {cause}", self.host)))
    }
}

/// Returns the text of the first XML element with a name. The names of backups need no entities, and tokens are encoded again.
fn element(xml: &str, name: &str) -> Option<String> {
    let (_, rest) = xml.split_once(&format!("<{name}>"))?;
    let (text, _) = rest.split_once(&format!("</{name}>"))?;
    let plain = [("&lt;", "<"), ("&gt;", ">"), ("&quot;", "\""), ("&#34;", "\""), ("&amp;", "&")];
    Some(plain.iter().fold(text.to_owned(), |text, (entity, plain)| text.replace(entity, plain)))
}

impl Storage for S3Storage {
    fn read(&self, name: &str, part: Part) -> io::Result<Vec<u8>> {
        let range = match part {
            Part::All => None,
            Part::Last(count) => Some(format!("bytes=-{count}")),
            Part::Range { start, length } => Some(format!("bytes={start}-{}", start.saturating_add(length).saturating_sub(1))),
        };
        Ok(self.checked(&Call { method: Method::GET, object: Some(name), query: "", range, body: &[] })?.into())
    }

    fn write(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        self.checked(&Call { method: Method::PUT, object: Some(name), query: "", range: None, body: bytes }).map(drop)
    }

    fn list(&self, path: &str) -> io::Result<Vec<String>> {
        let below = if path.is_empty() { self.prefix.clone() } else { format!("{}{path}/", self.prefix) };
        let (mut names, mut token) = (Vec::new(), None);
        loop {
            // The parameters must be in the order of their names.
            let from = token.map_or_else(String::new, |token: String| format!("continuation-token={}&", encode(&token, false)));
            let query = format!("{from}delimiter=%2F&list-type=2&prefix={}", encode(&below, false));
            let answer = self.checked(&Call { method: Method::GET, object: None, query: &query, range: None, body: &[] })?;
            let xml = String::from_utf8_lossy(&answer);
            for (group, field) in [("<Contents>", "Key"), ("<CommonPrefixes>", "Prefix")] {
                let found = xml.split(group).skip(1).filter_map(|part| element(part, field));
                names.extend(found.filter_map(|name| Some(name.strip_prefix(&below)?.trim_end_matches('/').to_owned())));
            }
            if names.len() > MAX_NAMES {
                return Err(io::Error::other(format!("{below} contains more than {MAX_NAMES} objects")));
            }
            token = element(&xml, "NextContinuationToken");
            if token.is_none() {
                names.retain(|name| !name.is_empty());
                names.sort_unstable();
                return Ok(names);
            }
        }
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        match self.checked(&Call { method: Method::DELETE, object: Some(name), query: "", range: None, body: &[] }) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(()),
            deleted => deleted.map(drop),
        }
    }

    fn clean(&self, _: &str) -> io::Result<()> {
        // Interrupted uploads leave nothing.
        Ok(())
    }
}
