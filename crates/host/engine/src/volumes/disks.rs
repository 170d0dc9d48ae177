//! The disks with volumes. Files on one that fails count as lost, so that a standby takes over, and no task starts with them.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use super::VolumeStore;
use super::directories::folder;

/// The errors of the last check, each with its path.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct DiskErrors {
    /// That of the data root, without which no container runs.
    root: Option<String>,
    /// Those of directories on other disks, by the name of their volume.
    directories: BTreeMap<String, String>,
}

impl VolumeStore {
    /// Checks each disk, and announces a change. `probe` gets a directory and the path by which to open it, and fails if its disk does.
    /// Blocks.
    pub fn check_disks(&self, probe: &mut dyn FnMut(&Path, &Path) -> io::Result<()>) {
        // A sync through a mount would wait for the standby.
        let mut error =
            |path: &Path| probe(path, &self.mounts.files(path)).err().map(|error| format!("{}: {error}", path.display()));
        // The volumes may have a disk of their own.
        let root = self.root.parent().and_then(&mut error).or_else(|| error(&self.root));
        let stored = crate::lock(&self.directories).clone();
        let elsewhere = stored.into_iter().filter(|(_, stored)| stored.directory.is_on_other_disk);
        let directories =
            elsewhere.filter_map(|(name, stored)| error(folder(&name, &stored.directory.path)).map(|error| (name, error)));
        let errors = DiskErrors { root, directories: directories.collect() };
        if std::mem::replace(&mut *crate::lock(&self.disk_errors), errors.clone()) != errors {
            for error in errors.root.iter().chain(errors.directories.values()) {
                tracing::error!(error, "volumes: a disk fails; tasks no longer start with its files");
            }
            self.changes.send_replace(());
        }
    }

    /// Returns the error of the disk with the data root.
    pub(crate) fn root_error(&self) -> Option<String> {
        crate::lock(&self.disk_errors).root.clone()
    }

    /// Returns the error of a disk that the users of a volume need.
    pub fn disk_error(&self, name: &str) -> Option<String> {
        let errors = crate::lock(&self.disk_errors);
        errors.root.as_ref().or(errors.directories.get(name)).cloned()
    }
}

#[cfg(test)]
mod tests {
    use skep_types::stamp::{ClaimedFiles, VolumeClaim};

    use super::super::VolumeParameters;
    use super::*;

    #[test]
    fn volumes_are_refused_while_their_disk_fails() {
        let root = tempfile::tempdir().expect("a directory");
        let (data, media) = (root.path().join("data"), root.path().join("media"));
        let volumes = VolumeStore::open(&data).expect("opened");
        volumes.create(VolumeParameters { name: "pg".to_owned(), ..VolumeParameters::default() }).expect("created");
        volumes.adopt_directory("media", &media.display().to_string()).expect("adopted");
        crate::lock(&volumes.directories).values_mut().for_each(|stored| stored.directory.is_on_other_disk = true);
        let cases = [(media, [false, true]), (data.join("volumes"), [true; 2]), (data, [true; 2]), ("/".into(), [false; 2])];
        for (failing, expected) in cases {
            volumes.check_disks(&mut |path, _| if path == failing { Err(io::Error::other("broken")) } else { Ok(()) });
            assert_eq!(["pg", "media"].map(|name| volumes.report().by_name[name].has_failed), expected);
            let admit =
                |name: &str| volumes.admit(&VolumeClaim { name: name.to_owned(), generation: 1, files: ClaimedFiles::Any });
            let is_refused = |name| admit(name).is_err_and(|error| error.message.contains("its disk fails"));
            assert_eq!((["pg", "media"].map(is_refused), volumes.root_error().is_some()), (expected, expected[0]));
        }
    }
}
