//! Files that programs expect where Docker keeps them: `/.dockerenv` in each container, the writable layers below the data root,
//! and Docker's own data root.

use std::collections::BTreeSet;
use std::io;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};

/// Docker's data root.
const DOCKER_ROOT: &str = "/var/lib/docker";

/// Returns the directory with a file for each container. The file contains the name of its writable layer. cAdvisor ignores
/// containers that have none.
fn names(data_root: &Path) -> PathBuf {
    data_root.join("image/overlay2/layerdb/mounts")
}

/// Returns a layer with the file by which programs recognize that they run in a container. It exists once for all containers,
/// so it does not appear in `docker diff`.
pub(super) fn mark(data_root: &Path) -> io::Result<PathBuf> {
    let layer = data_root.join("overlay2/mark");
    let file = layer.join(".dockerenv");
    if !file.exists() {
        std::fs::create_dir_all(&layer)?;
        std::fs::set_permissions(&layer, PermissionsExt::from_mode(0o755))?;
        std::fs::write(&file, "")?;
        std::fs::set_permissions(&file, PermissionsExt::from_mode(0o755))?;
    }
    Ok(layer)
}

/// Adds the name of a container's writable layer, and a link with this name.
pub(super) fn add(data_root: &Path, id: &str) -> io::Result<()> {
    let name = names(data_root).join(id);
    let layer = data_root.join("overlay2").join(id);
    std::fs::create_dir_all(&name)?;
    std::fs::create_dir_all(&layer)?;
    match symlink(format!("../../containers/{id}/upper"), layer.join("diff")) {
        Err(e) if e.kind() != io::ErrorKind::AlreadyExists => return Err(e),
        _ => {}
    }
    std::fs::write(name.join("mount-id"), id)
}

/// Removes the files of [`add`].
pub(super) fn remove(data_root: &Path, id: &str) {
    // Files that remain are removed by the next daemon.
    let _ = skep_archive::remove_tree(&names(data_root).join(id));
    let _ = skep_archive::remove_tree(&data_root.join("overlay2").join(id));
}

/// Adds the files of containers that have none, and removes those of containers that no longer exist.
pub(crate) fn sync(data_root: &Path, ids: &BTreeSet<String>) -> io::Result<()> {
    let found = |dir: PathBuf| std::fs::read_dir(dir).into_iter().flatten().flatten().map(|e| e.file_name());
    let known: BTreeSet<String> = found(names(data_root)).map(|name| name.to_string_lossy().into_owned()).collect();
    known.difference(ids).for_each(|id| remove(data_root, id));
    ids.difference(&known).try_for_each(|id| add(data_root, id))
}

/// Returns the path on the host for the source of a bind mount. Stacks such as Portainer's mount parts of Docker's data root. On a
/// host without Docker, they get the same part of this daemon's.
pub(super) fn source(data_root: &Path, path: &str) -> String {
    let below = path.strip_prefix(DOCKER_ROOT).filter(|rest| rest.is_empty() || rest.starts_with('/'));
    match below {
        Some(rest) if !Path::new(DOCKER_ROOT).exists() => format!("{}{rest}", data_root.display()),
        _ => path.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn layers_are_found_by_the_names_of_their_containers() {
        let root = tempfile::tempdir().expect("a directory");
        let root = root.path();
        std::fs::create_dir_all(root.join("containers/one/upper")).expect("made");
        std::fs::write(root.join("containers/one/upper/file"), "").expect("written");
        let ids = |list: &[&str]| list.iter().map(|id| (*id).to_owned()).collect::<BTreeSet<_>>();
        sync(root, &ids(&["one", "two"])).expect("added");
        let name = std::fs::read_to_string(names(root).join("one/mount-id")).expect("a name");
        assert!(root.join("overlay2").join(name).join("diff/file").exists());
        sync(root, &ids(&["one"])).expect("removed");
        assert!(names(root).join("one").exists() && !names(root).join("two").exists());
        assert!(!root.join("overlay2/two").exists() && root.join("containers/one/upper/file").exists());
        assert!(mark(root).expect("made").join(".dockerenv").exists());
    }

    #[test]
    fn other_paths_of_the_host_are_unchanged() {
        for path in ["/var/lib/dockerish", "/var/lib", "/srv/var/lib/docker"] {
            assert_eq!(source(Path::new("/data"), path), path);
        }
    }
}
