//! The copies of other nodes' files that the tasks of this host mount; see [`skep_types::file_copy`].

use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use skep_types::NodeId;
use skep_types::file::StoredFile;
use skep_types::file_copy::{CopiedFile, FileContent};
use skep_types::spec::{ContainerSpec, MountKind};

/// The directory with the copies.
pub(crate) struct FileCopies(pub(crate) PathBuf);

impl FileCopies {
    fn path(&self, secret: &str) -> PathBuf {
        self.0.join(secret.rsplit('/').next().unwrap_or(secret))
    }

    /// Writes an existing copy in place, because a bind mount stays with its inode. A new one appears complete.
    pub(crate) fn write(&self, secret: &str, content: &FileContent) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.0)?;
        let path = self.path(secret);
        let written = if path.exists() { path.clone() } else { path.with_extension("new") };
        let mut file = File::options().write(true).create(true).truncate(false).open(&written)?;
        file.write_all(&content.data.0)?;
        file.set_len(content.data.0.len() as u64)?;
        fchown(&file, Some(content.uid), Some(content.gid))?;
        file.set_permissions(Permissions::from_mode(content.mode))?;
        fs::rename(written, path)
    }

    pub(crate) fn retain(&self, secrets: &[Arc<StoredFile>]) {
        let kept: Vec<PathBuf> = secrets.iter().map(|secret| self.path(&secret.spec.name)).collect();
        for path in fs::read_dir(&self.0).into_iter().flatten().flatten().map(|entry| entry.path()) {
            if !kept.contains(&path)
                && let Err(error) = fs::remove_file(&path)
            {
                tracing::warn!(path = %path.display(), %error, "files: an unused copy was not removed");
            }
        }
    }

    /// Lets a container on this node mount the copies. Fails with the file whose copy has not arrived.
    pub(crate) fn mount(&self, container: &mut ContainerSpec, node: Option<NodeId>) -> Result<(), CopiedFile> {
        let is_here = |file: &CopiedFile| Some(file.node) == node && Path::new(&file.path).exists();
        let files: Vec<CopiedFile> = container.copied_files().filter(|file| !is_here(file)).collect();
        for file in files {
            let copy = self.path(&file.name());
            if !copy.exists() {
                return Err(file);
            }
            let binds = container.mounts.iter_mut().filter(|mount| mount.kind == MountKind::Bind && mount.read_only);
            binds.filter(|mount| mount.source == file.path).for_each(|mount| mount.source = copy.display().to_string());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::os::unix::fs::MetadataExt;

    use skep_types::spec::Mount;

    use super::*;

    #[test]
    fn node_of_a_file_mounts_the_copy_while_the_file_is_missing() {
        let dir = tempfile::tempdir().unwrap();
        let copies = FileCopies(dir.path().join("copies"));
        let file = CopiedFile { node: NodeId(1), path: dir.path().join("key").display().to_string() };
        copies
            .write(
                &file.name(),
                &FileContent {
                    uid: dir.path().metadata().unwrap().uid(),
                    gid: dir.path().metadata().unwrap().gid(),
                    ..FileContent::default()
                },
            )
            .unwrap();
        let mounted = || {
            let mounts = vec![Mount { kind: MountKind::Bind, read_only: true, source: file.path.clone(), ..Mount::default() }];
            let mut container = ContainerSpec { mounts, labels: [file.label()].into(), ..ContainerSpec::default() };
            copies.mount(&mut container, Some(file.node)).unwrap();
            PathBuf::from(container.mounts.remove(0).source)
        };
        assert_eq!(mounted(), copies.path(&file.name()));
        fs::write(&file.path, "key").unwrap();
        assert_eq!(mounted(), Path::new(&file.path));
    }
}
