//! Secrets and configs of a task's container. The daemon sends their contents to the shim, which stores them on a tmpfs
//! that is visible only to itself and the container. The daemon must never write them to disk.

use std::collections::BTreeSet;
use std::path::{Component, Path, PathBuf};

use skep_host_api::shim::{FILES_DIR, StagedFile};
use skep_types::container::{FileMount, MountPoint};

use crate::error::{Result, invalid};
use crate::oci::FILE_KIND;

/// Files in this directory share one mount, so that the directory contains only the container's own secrets.
const SECRETS: &str = "/run/secrets";
/// Max number of secrets and configs of one container, which bounds the number of mounts and open files.
const MAX_FILES: usize = 1000;

/// Validates the paths of secrets and configs.
pub(super) fn check(places: &[FileMount]) -> Result<()> {
    if places.len() > MAX_FILES {
        return Err(invalid(format!("a container has at most {MAX_FILES} secrets and configs, not {}", places.len())));
    }
    let mut seen = BTreeSet::new();
    for p in places {
        let mut parts = Path::new(&p.path).components();
        let absolute = parts.next() == Some(Component::RootDir);
        let below = parts.clone().count() > 0 && parts.all(|c| matches!(c, Component::Normal(_)));
        if !absolute || !below || !seen.insert(&p.path) {
            return Err(invalid(format!("invalid path of a secret or config: {:?}", p.path)));
        }
    }
    Ok(())
}

/// Returns the path of a file relative to the shim's directory.
fn staged_at(index: usize, place: &FileMount) -> PathBuf {
    match Path::new(&place.path).strip_prefix(SECRETS) {
        Ok(below) => Path::new("secrets").join(below),
        Err(_) => PathBuf::from(index.to_string()),
    }
}

/// Returns the files that the shim must create.
pub(super) fn staged(places: &[FileMount]) -> Vec<StagedFile> {
    let one = |(i, p): (usize, &FileMount)| StagedFile { at: staged_at(i, p), uid: p.uid, gid: p.gid, mode: p.mode };
    places.iter().enumerate().map(one).collect()
}

/// Returns the read-only mounts that make the files visible in a container with these other mounts.
pub(super) fn mounts(bundle: &Path, places: &[FileMount], own: &[MountPoint]) -> Vec<MountPoint> {
    let files = bundle.join(FILES_DIR);
    let mount = |source: PathBuf, destination: &str| MountPoint {
        kind: FILE_KIND.to_owned(),
        source: source.display().to_string(),
        destination: destination.to_owned(),
        ..MountPoint::default()
    };
    // No mount point can be created in a directory that is read-only.
    let is_shared =
        own.iter().any(|own| Path::new(&own.destination).parent().is_some_and(|parent| parent.starts_with(SECRETS)));
    let is_below = |p: &FileMount| !is_shared && Path::new(&p.path).starts_with(SECRETS);
    let mut out = Vec::new();
    if places.iter().any(is_below) {
        out.push(mount(files.join("secrets"), SECRETS));
    }
    let others = places.iter().enumerate().filter(|(_, p)| !is_below(p));
    out.extend(others.map(|(i, p)| mount(files.join(staged_at(i, p)), &p.path)));
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn place(path: &str) -> FileMount {
        FileMount { path: path.to_owned(), uid: 0, gid: 0, mode: 0o444 }
    }

    #[test]
    fn secrets_share_one_mount_and_other_files_have_their_own() {
        let places = [place("/run/secrets/a"), place("/etc/app.conf"), place("/run/secrets/b/c")];
        check(&places).expect("good places");
        let at: Vec<_> = staged(&places).into_iter().map(|s| s.at.display().to_string()).collect();
        assert_eq!(at, ["secrets/a", "1", "secrets/b/c"]);
        let mounts = mounts(Path::new("/b"), &places, &[]);
        let shown: Vec<_> = mounts.iter().map(|m| format!("{} {}", m.source, m.destination)).collect();
        assert_eq!(shown, ["/b/files/secrets /run/secrets", "/b/files/1 /etc/app.conf"]);
        assert!(mounts.iter().all(|m| !m.rw));
    }

    #[test]
    fn invalid_or_duplicate_paths_are_rejected() {
        for bad in ["", "/", "a", "/run/secrets/../x", "/.."] {
            assert!(check(&[place(bad)]).is_err(), "{bad}");
        }
        assert!(check(&[place("/a"), place("/a")]).is_err());
    }
}
