//! Backups in an object store with the protocol of Amazon S3. An answer that is not understood is an error, never "nothing there".

mod client;
#[cfg(test)]
mod server;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io;

use bytes::Bytes;
use hyper::{Method, StatusCode};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use rusty_s3::UrlStyle;
use rusty_s3::actions::{ListObjectsV2, ListObjectsV2Response};
use skep_backup::{Part, Storage};
use skep_engine_api::S3Access;
use skep_http::HttpResponse;
use tokio::runtime::Handle;

use client::{BucketClient, Call, code, invalid};

/// Max number of names below a path: the packs of 64 TiB.
const MAX_NAMES: usize = 4 << 20;
/// Max number of answers for one list. Most have 1,000 names, but they may be empty.
const MAX_PAGES: usize = 64 << 10;

/// A bucket, or the objects in it whose names begin with a prefix.
pub(super) struct S3Storage {
    runtime: Handle,
    client: BucketClient,
    /// Empty, or ends with a slash.
    prefix: String,
}

/// Encodes a text for a query, as signatures require it.
fn encode(text: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, RESERVED).to_string()
}

/// Returns a part of a whole object.
fn cut(whole: &Bytes, part: Part) -> Bytes {
    let within = |position: u64| usize::try_from(position).unwrap_or(usize::MAX).min(whole.len());
    match part {
        Part::All => whole.clone(),
        Part::Last(count) => whole.slice(whole.len() - within(count)..),
        Part::Range { start, length } => whole.slice(within(start)..within(start.saturating_add(length))),
    }
}

/// True if a partial answer has exactly the requested bytes. `range` is its header `Content-Range`.
fn is_part(part: Part, range: Option<&str>, received: u64) -> bool {
    let numbers = |range: &str| {
        let (bounds, size) = range.strip_prefix("bytes ")?.split_once('/')?;
        Some((bounds.split_once('-')?.0.parse::<u64>().ok()?, size.parse::<u64>().ok()?))
    };
    match (part, range.and_then(numbers)) {
        (Part::All, _) => false,
        (Part::Last(count), Some((first, size))) => first == size.saturating_sub(count) && received == size - first,
        (Part::Range { start, length }, Some((first, size))) => {
            first == start && received == length.min(size.saturating_sub(start))
        }
        (Part::Last(length) | Part::Range { length, .. }, None) => received == length,
    }
}

impl S3Storage {
    /// Opens `s3://BUCKET/PREFIX`. Blocks.
    pub(super) fn open(location: &str, access: &S3Access, runtime: Handle) -> io::Result<Self> {
        let path = location.strip_prefix("s3://").unwrap_or(location);
        let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
        if bucket.is_empty() {
            return Err(invalid(format!("{location} names no bucket: use s3://BUCKET/PREFIX")));
        }
        // URLs cannot express them.
        if path.split('/').any(|part| matches!(part, "." | "..")) {
            return Err(invalid(format!("{location} contains . or .. as a part of its path: remove it")));
        }
        let prefix = prefix.trim_matches('/');
        let prefix = if prefix.is_empty() { String::new() } else { format!("{prefix}/") };
        let storage = Self { runtime, client: BucketClient::new(bucket, access)?, prefix };
        storage.find_bucket(bucket)?;
        Ok(storage)
    }

    /// Handles an endpoint that seems to contain the bucket. That may be a coincidence, so the store decides.
    fn find_bucket(&self, bucket: &str) -> io::Result<()> {
        let usual = self.client.address();
        let Some(mut endpoint) = usual.endpoint.clone() else { return Ok(()) };
        let domain = endpoint.domain().and_then(|host| host.strip_prefix(bucket)?.strip_prefix('.')).map(str::to_owned);
        let is_in_path = endpoint.path().trim_end_matches('/').ends_with(&format!("/{bucket}"));
        if domain.is_none() && !is_in_path {
            return Ok(());
        }
        let Err(error) = self.page(&self.prefix, None) else { return Ok(()) };
        if is_in_path {
            return Err(invalid(format!("the endpoint ends with the bucket {bucket}: remove /{bucket} from it ({error})")));
        }
        endpoint.set_host(domain.as_deref()).map_err(|e| invalid(format!("endpoint: {e}")))?;
        let mut by_host = usual.clone();
        by_host.endpoint = Some(endpoint);
        by_host.style = UrlStyle::VirtualHost;
        if self.client.set_address(by_host).and_then(|()| self.page(&self.prefix, None)).is_err() {
            // Access keys may be allowed to list only a longer prefix. Otherwise the next request reports the cause.
            self.client.set_address(usual)?;
        }
        Ok(())
    }

    fn call(&self, call: &Call<'_>) -> io::Result<HttpResponse> {
        self.runtime.block_on(self.client.call(call))
    }

    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    /// Returns a part of the names that begin with a prefix.
    fn page(&self, below: &str, token: Option<&str>) -> io::Result<ListObjectsV2Response> {
        let from = token.map_or_else(String::new, |token| format!("continuation-token={}&", encode(token)));
        let query = format!("{from}delimiter=%2F&list-type=2&prefix={}", encode(below));
        let answer = self.call(&Call { query: &query, ..Call::new(Method::GET, None) })?;
        if answer.status != StatusCode::OK {
            return Err(self.client.refusal(&format!("list {below:?}"), &answer));
        }
        // Some stores omit the namespace, and Google has another one.
        let text = String::from_utf8_lossy(&answer.body);
        let content = text.split_once("<ListBucketResult").and_then(|(_, rest)| rest.split_once('>')).unwrap_or_default().1;
        let xml = format!(r#"<ListBucketResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/">{content}"#);
        // The parser accepts a list that is cut off.
        if !xml.trim_end().ends_with("</ListBucketResult>") {
            return Err(io::Error::other(format!("list {below:?}: the answer is not a list of objects: check the endpoint")));
        }
        let malformed =
            |e| io::Error::other(format!("list {below:?}: the answer is not a list of objects ({e}): check the endpoint"));
        ListObjectsV2::parse_response(&xml).map_err(malformed)
    }

    fn put(&self, name: &str, bytes: &[u8], header: Option<(&'static str, &str)>) -> io::Result<HttpResponse> {
        self.call(&Call { header, body: Bytes::copy_from_slice(bytes), ..Call::new(Method::PUT, Some(&self.key(name))) })
    }

    fn written(&self, name: &str, answer: &HttpResponse) -> io::Result<()> {
        if answer.status.is_success() { Ok(()) } else { Err(self.client.refusal(&format!("write {name}"), answer)) }
    }
}

fn is_missing(answer: &HttpResponse) -> bool {
    answer.status == StatusCode::NOT_FOUND && code(answer) == "NoSuchKey"
}

impl Storage for S3Storage {
    fn read(&self, name: &str, part: Part) -> io::Result<Vec<u8>> {
        let range = match part {
            Part::All => None,
            Part::Last(count) => Some(format!("bytes=-{count}")),
            Part::Range { start, length } => Some(format!("bytes={start}-{}", start.saturating_add(length).saturating_sub(1))),
        };
        let header = range.as_deref().map(|range| ("range", range));
        let answer = self.call(&Call { header, ..Call::new(Method::GET, Some(&self.key(name))) })?;
        let received = answer.header("content-range");
        match answer.status {
            StatusCode::OK if received.is_none() || part == Part::All => Ok(cut(&answer.body, part).into()),
            StatusCode::OK | StatusCode::PARTIAL_CONTENT if is_part(part, received, answer.body.len() as u64) => {
                Ok(answer.body.into())
            }
            // Some stores reject or misread a range that is longer than the object.
            StatusCode::OK | StatusCode::PARTIAL_CONTENT | StatusCode::RANGE_NOT_SATISFIABLE if part != Part::All => {
                Ok(cut(&self.read(name, Part::All)?.into(), part).into())
            }
            _ if is_missing(&answer) => Err(io::Error::new(io::ErrorKind::NotFound, format!("{name} does not exist"))),
            _ => Err(self.client.refusal(&format!("read {name}"), &answer)),
        }
    }

    fn write(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        self.written(name, &self.put(name, bytes, None)?)
    }

    fn create(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let answer = self.put(name, bytes, Some(("if-none-match", "*")))?;
        match answer.status {
            StatusCode::PRECONDITION_FAILED => Err(io::Error::new(io::ErrorKind::AlreadyExists, format!("{name} exists"))),
            // The store does not support the condition.
            StatusCode::NOT_IMPLEMENTED | StatusCode::BAD_REQUEST => self.write(name, bytes),
            _ => self.written(name, &answer),
        }
    }

    fn sizes(&self, path: &str) -> io::Result<BTreeMap<String, Option<u64>>> {
        let below = if path.is_empty() { self.prefix.clone() } else { format!("{}{path}/", self.prefix) };
        let (mut names, mut token) = (BTreeMap::new(), None);
        for _ in 0..MAX_PAGES {
            let page = self.page(&below, token.as_deref())?;
            let objects = page.contents.into_iter().map(|object| (object.key, object.size));
            for (key, size) in objects.chain(page.common_prefixes.into_iter().map(|group| (group.prefix, None))) {
                let outside = || {
                    io::Error::other(format!("list {below:?}: the answer contains {key:?}: use a prefix of plain characters"))
                };
                let name = key.strip_prefix(&below).ok_or_else(outside)?.split('/').next().unwrap_or_default();
                if !name.is_empty() {
                    names.insert(name.to_owned(), size);
                }
            }
            if page.next_continuation_token.is_none() {
                return Ok(names);
            }
            if names.len() > MAX_NAMES || page.next_continuation_token == token {
                break;
            }
            token = page.next_continuation_token;
        }
        Err(io::Error::other(format!("list {below:?}: the list does not end, or has more than {MAX_NAMES} objects")))
    }

    fn list(&self, path: &str) -> io::Result<Vec<String>> {
        Ok(self.sizes(path)?.into_keys().collect())
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        let answer = self.call(&Call::new(Method::DELETE, Some(&self.key(name))))?;
        if answer.status.is_success() || is_missing(&answer) {
            return Ok(());
        }
        Err(self.client.refusal(&format!("delete {name}"), &answer))
    }

    fn clean(&self, _: &str) -> io::Result<()> {
        // Interrupted uploads leave nothing.
        Ok(())
    }
}
