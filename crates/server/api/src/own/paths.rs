//! `/skep/v1/paths`: whether this host has a path, so that `skep up` finds the node with the files of a bind mount.

use std::io::{ErrorKind, Read};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use axum::Json;
use axum::extract::State;
use axum::response::IntoResponse;
use serde::Deserialize;
use skep_archive::Directory;
use skep_archive::mounts::{self, MountEntry};
use skep_own_api::volumes::HostPath;
use skep_types::control::Code;
use skep_types::directory::{DirectoryId, MAX_PATH, Unfit, belongs_to_host, is_placeholder, is_whole};
use skep_types::path::is_system;

use crate::ApiState;
use crate::error::{ApiError, Handled};
use crate::query::QueryFields;

/// File systems of one host whose inodes keep their numbers.
const LOCAL: [&str; 7] = ["bcachefs", "btrfs", "ext3", "ext4", "f2fs", "xfs", "zfs"];

/// Query of `GET /skep/v1/paths`.
#[derive(Deserialize)]
pub(crate) struct PathQuery {
    /// An absolute path.
    path: String,
}

/// Describes a path of this host, and whether it can be a volume. For a key, no path exists.
///
/// - Response: [`HostPath`]
pub(crate) async fn describe(State(app): State<ApiState>, QueryFields(query): QueryFields<PathQuery>) -> Handled {
    let path = query.path;
    if !path.starts_with('/') {
        return Err(ApiError::invalid(format!("invalid path {path:?}: it must be absolute")));
    }
    let failed = |cause: String| ApiError::new(Code::Internal, format!("look for {path}: {cause}"));
    // A file server can take long to answer.
    let copy = path.clone();
    let root = app.host.info().root;
    let describe = move || {
        let fit = fit(Path::new(&copy), Path::new(&root))?;
        Ok::<_, std::io::Error>(HostPath { directory: fit.unwrap_or_default(), unfit: fit.err(), ..read(Path::new(&copy))? })
    };
    let found = tokio::task::spawn_blocking(describe).await.map_err(|e| failed(e.to_string()))?;
    Ok(Json(found.map_err(|e| failed(e.to_string()))?).into_response())
}

fn read(path: &Path) -> std::io::Result<HostPath> {
    let meta = match std::fs::metadata(path) {
        Err(e) if matches!(e.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => return Ok(HostPath::default()),
        result => result?,
    };
    let is_placeholder = |entry: std::fs::DirEntry| is_placeholder(entry.file_name().as_encoded_bytes());
    let is_empty = meta.is_dir() && std::fs::read_dir(path)?.all(|entry| entry.is_ok_and(is_placeholder));
    Ok(HostPath {
        exists: true,
        empty: Some(is_empty),
        inode: Some(meta.ino()),
        changed: Some((meta.ctime(), meta.ctime_nsec())),
        size: meta.is_file().then_some(meta.len()),
        ..HostPath::default()
    })
}

/// Returns the directory at a path or of a file if that exists, or the reason why the path cannot be a volume.
fn fit(path: &Path, data_root: &Path) -> std::io::Result<Result<Option<DirectoryId>, Unfit>> {
    // A missing directory would be created on the file system of its parent.
    let existing = path.ancestors().find(|path| path.symlink_metadata().is_ok()).unwrap_or(path);
    let is_file = path.symlink_metadata().is_ok_and(|found| found.is_file());
    let is_there = existing == path;
    let existing = path.parent().filter(|_parent| is_file).unwrap_or(existing);
    if !existing.is_dir() {
        return Ok(Err(Unfit::NoDirectory));
    }
    let dir = match Directory::open(existing) {
        Ok(dir) if path.as_os_str().len() <= MAX_PATH => dir,
        _ => return Ok(Err(Unfit::Path)),
    };
    if let Some(name) = path.file_name().and_then(|name| name.to_str()).filter(|_name| is_file) {
        let mut start = Vec::new();
        dir.open_file(name)?.take(16).read_to_end(&mut start)?;
        if !is_whole(&start) {
            return Ok(Err(Unfit::NoDirectory));
        }
    }
    let real = dir.real_path()?.join(path.strip_prefix(existing).unwrap_or(path));
    let data_root = data_root.canonicalize()?;
    // A missing one, such as /etc/pihole, would have only the files of its services.
    let is_of_host = if is_there { belongs_to_host(&real) } else { is_system(&real) };
    if is_of_host || real.starts_with(&data_root) || data_root.starts_with(&real) {
        return Ok(Err(Unfit::OfHost));
    }
    if let Some(unfit) = unfit_mounts(&mounts::of("self")?, &real) {
        return Ok(Err(unfit));
    }
    let (inode, born) = dir.identity()?;
    Ok(Ok(is_there.then_some(DirectoryId { inode, born })))
}

/// Checks the file system of a path, and those below it.
fn unfit_mounts(table: &[MountEntry], path: &Path) -> Option<Unfit> {
    let mut own = None;
    for MountEntry { point, kind, .. } in table.iter().filter(|mount| mount.kind != mounts::VOLUME_FS) {
        if path.starts_with(point) {
            // A later mount covers an earlier one.
            own = Some(kind.as_str());
        } else if point.starts_with(path) {
            return Some(Unfit::HasMounts);
        }
    }
    (!own.is_some_and(|kind| LOCAL.contains(&kind))).then_some(Unfit::FileSystem)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn missing_empty_and_filled_directories_are_distinguished() {
        let read = |path: &Path| read(path).map(|found| json!(found));
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(read(&dir.path().join("a")).unwrap(), json!({"Exists": false}));
        assert_eq!(read(dir.path()).unwrap()["Empty"], true);
        std::fs::write(dir.path().join("a"), "").unwrap();
        assert_eq!(read(dir.path()).unwrap()["Empty"], false);
        assert_eq!(read(&dir.path().join("a/b")).unwrap(), json!({"Exists": false}));
    }

    #[test]
    fn shared_file_systems_and_directories_with_mounts_are_unfit() {
        let table = "1 0 8:1 / / rw - ext4 /dev/sda rw\n2 1 0:9 / /mnt/my\\040nas rw - nfs4 nas:/ rw\n3 1 8:2 / /srv/a/disk rw - xfs /dev/sdb rw";
        let table = mounts::parse(table.as_bytes());
        let found = ["/data", "/mnt/my nas/db", "/srv/a", "/srv/a/disk"].map(|path| unfit_mounts(&table, Path::new(path)));
        assert_eq!(found, [None, Some(Unfit::FileSystem), Some(Unfit::HasMounts), None]);
    }

    #[test]
    fn databases_links_to_files_and_parts_of_the_host_are_unfit() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        std::fs::create_dir(at("root")).and_then(|()| std::fs::write(at("file"), "{}")).unwrap();
        for start in ["", "SQLite format 3\0rows", "checksumDUCK"] {
            std::fs::write(at("db"), start).unwrap();
            assert_eq!(fit(&at("db"), &at("root")).unwrap(), Err(Unfit::NoDirectory), "{start}");
        }
        std::os::unix::fs::symlink("/etc", at("link")).unwrap();
        std::os::unix::fs::symlink("file", at("to-file")).unwrap();
        assert_eq!(fit(&at("file"), &at("root")).unwrap().is_ok(), fit(&at("new"), &at("root")).unwrap().is_ok());
        assert_eq!(fit(Path::new("/etc/passwd"), &at("root")).unwrap(), Err(Unfit::OfHost));
        let found =
            ["file/below", "to-file", "link", "root/volumes", ""].map(|name| fit(&at(name), &at("root")).unwrap().err());
        assert_eq!(found, [Unfit::NoDirectory, Unfit::NoDirectory, Unfit::OfHost, Unfit::OfHost, Unfit::OfHost].map(Some));
        assert_ne!(fit(&at("link/of-no-package"), &at("root")).unwrap(), Err(Unfit::OfHost));
    }
}
