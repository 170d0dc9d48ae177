//! Files of the client: reads single files, receives contexts and sends results.
//!
//! The protocol is the same in both directions. The sender lists its files; the receiver requests their contents by position in
//! the list, starting with 0:
//!
//! ```text
//!   sender    STAT a, STAT b, …, STAT (end)    DATA 1 …, DATA 1 (end)          END
//!   receiver                       REQUEST 1                              END
//! ```

pub(crate) mod lookup;
mod mode;
mod receive;
mod send;
mod writer;

use std::collections::BTreeMap;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use skep_build::{BuildFailure, ContextSelection};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use tonic::metadata::{AsciiMetadataValue, MetadataMap};

use crate::failure::of_client;
use crate::message::{FileStat, Packet};
use crate::session::ClientSession;

pub(crate) use receive::receive;
pub(crate) use send::{send_archive, send_directory, send_file};

/// Call that transfers files of the client.
const FILE_SYNC: &str = "/moby.filesync.v1.FileSync/DiffCopy";
/// Max size of a file that is read into memory: a Dockerfile or `.dockerignore`.
pub(crate) const MAX_READ: usize = 16 << 20;
/// Max entries in the listing for a single file: its directories and the symbolic links on the way.
const MAX_LISTED: usize = 4096;
/// Max symbolic links on the way to a file, as in the kernel.
const MAX_LINKS: usize = 40;

/// Reads a file of one of the client's directories. Returns `None` if it does not exist.
pub(crate) async fn read(session: &ClientSession, directory: &str, path: &str) -> Result<Option<Vec<u8>>, BuildFailure> {
    let what = format!("read {path}");
    let selection = ContextSelection { followed: vec![path.to_owned()], ..ContextSelection::default() };
    // At most two requests are sent: one for the file and one to end the transfer.
    let (requests, outgoing) = mpsc::channel(2);
    let mut packets: Streaming<Packet> = session
        .stream(FILE_SYNC, metadata(directory, &selection)?, ReceiverStream::new(outgoing))
        .await
        .map_err(|e| of_client(&what, &e))?;
    let mut listed = BTreeMap::new();
    let mut found = None;
    let mut data = Vec::new();
    loop {
        let packet = packets.message().await.map_err(|e| of_client(&what, &e))?;
        let packet = packet.ok_or_else(|| failure(&what, "the client ended the transfer early"))?;
        match (packet.kind, packet.stat) {
            (Packet::STAT, Some(stat)) => {
                let position = listed.len();
                if position >= MAX_LISTED {
                    return Err(failure(&what, "the client lists too many files"));
                }
                // The requested path is text, so other names cannot match.
                listed.insert(String::from_utf8_lossy(&stat.path).into_owned(), (position, stat));
            }
            (Packet::STAT, None) => {
                found = locate(&listed, path);
                let request = match found {
                    Some(position) => Packet { kind: Packet::REQUEST, id: position, ..Packet::default() },
                    None => Packet { kind: Packet::END, ..Packet::default() },
                };
                // Sending fails if the client has closed the stream, which the next message reports.
                let _ = requests.send(request).await;
            }
            (Packet::DATA, _) if packet.data.is_empty() => {
                let _ = requests.send(Packet { kind: Packet::END, ..Packet::default() }).await;
            }
            (Packet::DATA, _) => {
                data.extend_from_slice(&packet.data);
                if data.len() > MAX_READ {
                    return Err(failure(&what, &format!("the file is larger than {} MiB", MAX_READ >> 20)));
                }
            }
            (Packet::END, _) => return Ok(found.map(|_| data)),
            (kind, _) => return Err(failure(&what, &reason(kind, &packet.data))),
        }
    }
}

/// Explains a message that ends a transfer early.
fn reason(kind: i32, data: &[u8]) -> String {
    if kind == Packet::ERROR {
        String::from_utf8_lossy(data).into_owned()
    } else {
        format!("the client sent an unknown message of kind {kind}")
    }
}

fn failure(what: &str, cause: &str) -> BuildFailure {
    BuildFailure { message: format!("{what}: {cause}"), ..BuildFailure::default() }
}

/// Follows the symbolic links of a listing to a regular file, and returns its position.
fn locate(listed: &BTreeMap<String, (usize, FileStat)>, path: &str) -> Option<u32> {
    let mut rest: Vec<String> = path.split('/').rev().map(str::to_owned).collect();
    let mut at: Vec<String> = Vec::new();
    let mut links = 0;
    while let Some(name) = rest.pop() {
        match name.as_str() {
            "" | "." => continue,
            ".." => {
                at.pop();
                continue;
            }
            _ => at.push(name),
        }
        let (_, stat) = listed.get(&at.join("/"))?;
        if mode::is_symlink(stat.mode) {
            links += 1;
            if links > MAX_LINKS {
                return None;
            }
            at.pop();
            let target = String::from_utf8_lossy(&stat.link);
            if target.starts_with('/') {
                at.clear();
            }
            rest.extend(target.split('/').rev().map(str::to_owned));
        }
    }
    let (position, stat) = listed.get(&at.join("/"))?;
    if mode::is_regular(stat.mode) { u32::try_from(*position).ok() } else { None }
}

/// Returns the headers that select files.
fn metadata(directory: &str, selection: &ContextSelection) -> Result<MetadataMap, BuildFailure> {
    let mut out = MetadataMap::new();
    add(&mut out, ("dir-name", "dir-name-encoded"), &[directory.to_owned()])?;
    add(&mut out, ("include-patterns", "include-patterns-encoded"), &selection.included)?;
    add(&mut out, ("exclude-patterns", "exclude-patterns-encoded"), &selection.excluded)?;
    add(&mut out, ("followpaths", "followpaths-encoded"), &selection.followed)?;
    Ok(out)
}

/// Adds a header with several values. If one of them contains characters that headers do not allow, all are encoded, and a
/// second header marks them as encoded.
fn add(out: &mut MetadataMap, names: (&'static str, &'static str), values: &[String]) -> Result<(), BuildFailure> {
    let is_plain = |value: &String| value.bytes().all(|b| matches!(b, 0x20..0x7f)) && value.trim() == value;
    let is_encoded = !values.iter().all(is_plain);
    for value in values {
        let text = if is_encoded { encoded(value) } else { value.clone() };
        let value = AsciiMetadataValue::try_from(text).map_err(|e| failure("select files", &e.to_string()))?;
        out.append(names.0, value);
    }
    if is_encoded {
        out.insert(names.1, AsciiMetadataValue::from_static("1"));
    }
    Ok(())
}

/// Encodes a text as in the query of a URL.
fn encoded(text: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, RESERVED).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listing(entries: &[(&str, u32, &str)]) -> BTreeMap<String, (usize, FileStat)> {
        let stat = |(position, (path, mode, link)): (usize, &(&str, u32, &str))| {
            let stat = FileStat { path: (*path).into(), mode: *mode, link: (*link).into(), ..FileStat::default() };
            ((*path).to_owned(), (position, stat))
        };
        entries.iter().enumerate().map(stat).collect()
    }

    #[test]
    fn files_are_found_through_symlinks() {
        let (dir, link) = (mode::DIRECTORY, mode::SYMLINK);
        let listed =
            listing(&[("Dockerfile", link, "a/b"), ("a", dir, ""), ("a/b", link, "../c"), ("c", 0o644, ""), ("d", link, "d")]);
        assert_eq!(locate(&listed, "./Dockerfile"), Some(3));
        assert_eq!(locate(&listed, "a"), None);
        assert_eq!(locate(&listed, "missing"), None);
        assert_eq!(locate(&listed, "d"), None);
    }

    #[test]
    fn headers_encode_all_values_if_one_needs_it() {
        let selection = ContextSelection {
            included: vec!["a b".to_owned()],
            followed: vec!["x".to_owned(), "ä b".to_owned()],
            ..ContextSelection::default()
        };
        let headers = metadata("context", &selection).unwrap();
        assert_eq!(headers.get("include-patterns").unwrap(), "a b");
        assert!(headers.get("include-patterns-encoded").is_none() && headers.get("exclude-patterns").is_none());
        let all: Vec<_> = headers.get_all("followpaths").iter().map(|v| v.to_str().unwrap()).collect();
        assert_eq!(all, ["x", "%C3%A4%20b"]);
        assert_eq!(headers.get("followpaths-encoded").unwrap(), "1");
    }
}
