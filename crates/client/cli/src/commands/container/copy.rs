//! `cp`: exchanges tar archives with the daemon. The client applies Docker's rules for the name of the copy.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use skep_archive::local::{self, Owner, pack_as, with_slashes};

use crate::app::{App, Failure};
use crate::client::{Client, ResponseStream, Written, escape, query, written};
use crate::grammar::Matches;
use crate::output::human::{cause, size};
use crate::output::note;

/// Response header with the properties of a path in a container.
const PATH_STAT: &str = "X-Docker-Container-Path-Stat";
/// Go's mode bits for directories and symbolic links.
const DIRECTORY: u64 = 1 << 31;
const SYMLINK: u64 = 1 << 27;

/// Source or destination of a copy.
#[derive(Debug, PartialEq, Eq)]
enum Location<'a> {
    Local(&'a str),
    Container(&'a str, &'a str),
}

/// Parses `CONTAINER:PATH` or a local path. Text that starts with a dot, a slash or a drive is always a local path.
fn parse_location(text: &str) -> Location<'_> {
    match text.split_once(':') {
        Some((container, path)) if !Path::new(text).has_root() && !container.starts_with('.') && !container.is_empty() => {
            Location::Container(container, path)
        }
        _ => Location::Local(text),
    }
}

/// Type of an existing destination.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Destination {
    Directory,
    Other,
    Missing,
}

/// Returns the directory to unpack into and the first name in the archive. An empty name means that the content is
/// unpacked directly into the directory.
fn target_name(source_name: &str, source_is_dir: bool, to: &str, found: Destination) -> Result<(PathBuf, String), Failure> {
    let contents = matches!(source_name, "." | "/");
    if found == Destination::Directory {
        let name = if contents { String::new() } else { source_name.to_owned() };
        return Ok((PathBuf::from(to), name));
    }
    if source_is_dir && found == Destination::Other {
        return Err(Failure::new("cannot copy directory"));
    }
    if !source_is_dir && (to.ends_with('/') || to.ends_with("/.")) {
        return Err(Failure::new("no such directory"));
    }
    let path = Path::new(to);
    let name = path.file_name().map(|n| n.to_string_lossy().into_owned()).unwrap_or_default();
    Ok((path.parent().unwrap_or(Path::new("")).to_owned(), name))
}

/// Returns the last component of a path, or `.` if only the content of a directory is meant.
fn last_part(path: &str) -> String {
    if path.ends_with("/.") || path == "." {
        return ".".to_owned();
    }
    Path::new(path).file_name().map_or_else(|| "/".to_owned(), |n| n.to_string_lossy().into_owned())
}

/// Returns the container that the command line names.
pub(crate) fn container(matches: &Matches) -> Result<Option<&str>, Failure> {
    match (parse_location(matches.arg(0)), parse_location(matches.arg(1))) {
        (Location::Container(..), Location::Container(..)) => Err(Failure::new("copying between containers is not supported")),
        (Location::Container(name, _), _) | (_, Location::Container(name, _)) => Ok(Some(name)),
        _ => Ok(None),
    }
}

pub(crate) async fn copy(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let client = app.client().await?;
    let (from, to) = (matches.arg(0), matches.arg(1));
    let local = |path| with_slashes(Path::new(path)).display().to_string();
    match (parse_location(from), parse_location(to)) {
        (Location::Container(..), Location::Container(..)) => Err(Failure::new("copying between containers is not supported")),
        (Location::Local(_), Location::Local(_)) => Err(Failure::new("must specify at least one container source")),
        (Location::Container(container, path), Location::Local(here)) => {
            copy_out(client, matches, container, path, &local(here)).await
        }
        (Location::Local(here), Location::Container(container, path)) => {
            copy_in(client, matches, &local(here), container, path).await
        }
    }
}

fn archive_path(container: &str, pairs: &[(&str, &str)]) -> String {
    query(&format!("/containers/{}/archive", escape(container)), pairs)
}

/// Decodes the properties of a path.
fn read_stat(header: Option<&str>) -> Result<Value, Failure> {
    let bytes = header.and_then(|h| STANDARD.decode(h).ok()).unwrap_or_default();
    serde_json::from_slice(&bytes).map_err(|e| Failure::new(format!("invalid path information from the daemon: {e}")))
}

fn is(stat: &Value, bit: u64) -> bool {
    stat["mode"].as_u64().is_some_and(|mode| mode & bit != 0)
}

/// True if a path in a container is a directory.
pub(crate) async fn is_directory(client: &Client, container: &str, path: &str) -> Result<bool, Failure> {
    let header = client.header("HEAD", &archive_path(container, &[("path", path)]), PATH_STAT).await?;
    Ok(is(&read_stat(header.as_deref())?, DIRECTORY))
}

/// Prints the amount of copied data, as Docker's client does.
fn report_size(matches: &Matches, bytes: u64, to: &str) {
    if !matches.on("quiet") {
        note(&format!("Successfully copied {} to {to}\n", size(i64::try_from(bytes).unwrap_or(i64::MAX))));
    }
}

async fn copy_out(client: &Client, matches: &Matches, container: &str, path: &str, local_path: &str) -> Result<u8, Failure> {
    let mut path = path.to_owned();
    if matches.on("follow-link")
        && let Ok(Some(header)) = client.header("HEAD", &archive_path(container, &[("path", &path)]), PATH_STAT).await
    {
        let stat = read_stat(Some(&header))?;
        if is(&stat, SYMLINK) {
            path = stat["linkTarget"].as_str().unwrap_or(&path).to_owned();
        }
    }
    let stream = client.open("GET", &archive_path(container, &[("path", &path)]), &[]).await?;
    if local_path == "-" {
        return write_to_stdout(stream).await;
    }
    let stat = read_stat(stream.header(PATH_STAT).as_deref())?;
    let found = match std::fs::metadata(local_path) {
        Ok(meta) if meta.is_dir() => Destination::Directory,
        Ok(_) => Destination::Other,
        Err(_) => Destination::Missing,
    };
    let name = stat["name"].as_str().unwrap_or_default().to_owned();
    let (dir, requested) = target_name(&name, is(&stat, DIRECTORY), local_path, found)?;
    let owner = if matches.on("archive") { Owner::Archived } else { Owner::Caller };
    let bytes = unpack(stream, dir, owner, (name, requested)).await?;
    report_size(matches, bytes, local_path);
    Ok(0)
}

/// Writes an archive to standard output.
async fn write_to_stdout(mut stream: ResponseStream) -> Result<u8, Failure> {
    let mut out = io::stdout().lock();
    while let Some(chunk) = stream.next().await? {
        out.write_all(&chunk).map_err(|e| Failure::new(format!("write standard output: {e}")))?;
    }
    out.flush().map_err(|e| Failure::new(format!("write standard output: {e}")))?;
    Ok(0)
}

/// Unpacks an archive while it is received. Returns its size in bytes.
async fn unpack(mut stream: ResponseStream, dir: PathBuf, owner: Owner, rename: (String, String)) -> Result<u64, Failure> {
    let dir = if dir.as_os_str().is_empty() { PathBuf::from(".") } else { dir };
    let root = local::Destination::open(&dir, owner).map_err(|e| Failure::new(format!("{}: {e}", dir.display())))?;
    let (reader, mut writer) = io::pipe().map_err(|e| Failure::new(format!("make a pipe: {e}")))?;
    let work = tokio::task::spawn_blocking(move || {
        let (from, to) = rename;
        let mut reader = reader;
        let done = root.extract(&mut reader, Some((Path::new(&from), Path::new(&to))));
        // Data after the end of the archive is discarded, so that the writer is not blocked.
        let _ = io::copy(&mut reader, &mut io::sink());
        done
    });
    let mut bytes = 0u64;
    while let Some(chunk) = stream.next().await? {
        bytes += chunk.len() as u64;
        // The thread above reads the pipe until its end, so this write cannot block forever.
        let sent = tokio::task::spawn_blocking(move || writer.write_all(&chunk).map(|()| writer)).await;
        writer = match sent {
            Ok(Ok(writer)) => writer,
            _ => break_off()?,
        };
    }
    drop(writer);
    match work.await {
        Ok(done) => done.map_err(|e| Failure::new(e.to_string()))?,
        Err(e) => return Err(Failure::new(format!("unpack the archive: {e}"))),
    };
    Ok(bytes)
}

fn break_off<T>() -> Result<T, Failure> {
    Err(Failure::new("unpack the archive: the reader has stopped"))
}

async fn copy_in(client: &Client, matches: &Matches, local_path: &str, container: &str, path: &str) -> Result<u8, Failure> {
    let (path, found) = destination(client, container, path).await?;
    let to_user = if matches.on("archive") { "" } else { "1" };
    let put = |dir: &str| {
        let pairs =
            [("path", dir), ("noOverwriteDirNonDir", "true"), ("copyUIDGID", if to_user.is_empty() { "true" } else { "" })];
        archive_path(container, &pairs)
    };
    if local_path == "-" {
        if found != Destination::Directory {
            return Err(Failure::new(format!("destination \"{container}:{path}\" must be a directory")));
        }
        client.upload_from("PUT", &put(&path), tokio::io::stdin()).await?;
        return Ok(0);
    }
    let missing = |e: io::Error| Failure::new(format!("lstat {local_path}: {}", cause(&e)));
    let meta = if matches.on("follow-link") { std::fs::metadata(local_path) } else { std::fs::symlink_metadata(local_path) };
    let meta = meta.map_err(missing)?;
    let (dir, name) = target_name(&last_part(local_path), meta.is_dir(), &path, found)?;
    let source =
        if matches.on("follow-link") { std::fs::canonicalize(local_path).map_err(missing)? } else { PathBuf::from(local_path) };
    let source = if local_path.ends_with("/.") || local_path == "." { source.join(".") } else { source };
    let absolute = std::path::absolute(&source).map_err(missing)?;
    let pack = move |writer: io::PipeWriter| {
        let name = if name.is_empty() { "." } else { &name };
        pack_as(&absolute, name, writer)
    };
    let Written { reader, bytes, work } = written(pack).map_err(|e| Failure::new(format!("make a pipe: {e}")))?;
    let dir = if dir.as_os_str().is_empty() { "/".to_owned() } else { dir.display().to_string() };
    let sent = client.upload_from("PUT", &put(&dir), reader).await;
    // An error while reading local files explains the failure better than the incomplete archive that it causes.
    let packed = work.await.map_err(|e| Failure::new(format!("pack {local_path}: {e}")))?;
    match (sent, packed) {
        (Err(e), _) => Err(e.into()),
        (Ok(_), Err(e)) => Err(Failure::new(format!("pack {local_path}: {e}"))),
        (Ok(_), Ok(())) => {
            report_size(matches, bytes.load(Ordering::Relaxed), &format!("{container}:{path}"));
            Ok(0)
        }
    }
}

/// Follows symbolic links in a container. Returns the resulting path and its type.
async fn destination(client: &Client, container: &str, path: &str) -> Result<(String, Destination), Failure> {
    let mut path = path.to_owned();
    for _ in 0..2 {
        let Ok(Some(header)) = client.header("HEAD", &archive_path(container, &[("path", &path)]), PATH_STAT).await else {
            // If the parent directory is also missing, the upload reports the error.
            return Ok((path, Destination::Missing));
        };
        let stat = read_stat(Some(&header))?;
        if is(&stat, SYMLINK) {
            path = stat["linkTarget"].as_str().unwrap_or_default().to_owned();
            continue;
        }
        return Ok((path, if is(&stat, DIRECTORY) { Destination::Directory } else { Destination::Other }));
    }
    Ok((path, Destination::Missing))
}

/// Writes an archive from the daemon to a file or to standard output.
pub(crate) async fn save(mut stream: ResponseStream, file: Option<&str>) -> Result<u8, Failure> {
    let Some(path) = file else { return write_to_stdout(stream).await };
    let fail = |e: io::Error| Failure::new(format!("write {path}: {e}"));
    let mut out = File::create(path).map_err(fail)?;
    while let Some(chunk) = stream.next().await? {
        out.write_all(&chunk).map_err(fail)?;
    }
    out.flush().map_err(fail)?;
    Ok(0)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    #[test]
    fn container_and_local_paths_are_distinguished() {
        assert_eq!(parse_location("box:/etc"), Location::Container("box", "/etc"));
        for here in ["/a:b", "./a:b", "a", "-", ":x"] {
            assert_eq!(parse_location(here), Location::Local(here));
        }
    }

    /// Returns an archive with a program that runs with the rights of its owner, user 1000.
    pub(crate) fn set_id_program() -> Vec<u8> {
        let mut archive = tar::Builder::new(Vec::new());
        let mut header = tar::Header::new_gnu();
        header.set_size(0);
        header.set_mode(0o6755);
        header.set_uid(1000);
        header.set_gid(1000);
        archive.append_data(&mut header, "program", io::empty()).expect("packed");
        archive.into_inner().expect("packed")
    }

    #[test]
    fn programs_lose_their_privileges_with_their_owner() {
        let directory = tempfile::tempdir().expect("a directory");
        let root = local::Destination::open(directory.path(), Owner::Caller).expect("opened");
        root.extract(&set_id_program()[..], None).expect("unpacked");
        let mode = std::os::unix::fs::MetadataExt::mode(&directory.path().join("program").metadata().expect("there"));
        assert_eq!(mode & 0o7777, 0o755);
    }

    #[test]
    fn copy_target_name_follows_docker_rules() {
        let of = |name, dir, to, found| target_name(name, dir, to, found).map(|(d, n)| format!("{}|{n}", d.display()));
        for (name, dir, to, found, expected) in [
            ("one", false, "/in", Destination::Directory, "/in|one"),
            (".", true, "/in", Destination::Directory, "/in|"),
            ("one", false, "/in/x", Destination::Missing, "/in|x"),
            ("one", false, "/in/x", Destination::Other, "/in|x"),
            ("tree", true, "/in/x", Destination::Missing, "/in|x"),
            (".", true, "new", Destination::Missing, "|new"),
        ] {
            assert_eq!(of(name, dir, to, found).ok().as_deref(), Some(expected));
        }
        assert!(of("tree", true, "/in/x", Destination::Other).is_err());
        assert!(of("one", false, "/in/x/", Destination::Missing).is_err());
        assert_eq!((last_part("a/."), last_part("/"), last_part("a/b/")), (".".into(), "/".into(), "b".into()));
    }
}
