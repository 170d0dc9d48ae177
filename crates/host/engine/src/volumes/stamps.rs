//! The stamps of this host's volumes. The host reports them to the managers, and starts a task only with the files that it claims.
//!
//! `volumes/.discarded.json` lists the latest files that a user has removed or replaced by a backup. A task may start without those, but
//! not without files that were lost.

use std::collections::BTreeMap;
use std::path::Path;

use skep_types::container::VolumeInfo;
use skep_types::spec::Labels;
use skep_types::stamp::{Admission, MAX_VOLUMES, NodeVolume, NodeVolumes, Stamp, VolumeClaim, VolumeFiles};
use skep_types::volume::is_on_disk;
use skep_types::{MoveId, OriginId};
use tokio::sync::watch;

use super::directories::{DirectoryState, has_content};
use super::{RECORD_FILE, VolumeParameters, VolumeStore};
use crate::error::{Code, EngineError, Result, internal, not_found};
use crate::files::{read_json, write_json, write_with_copy};

/// Name of the file with the discarded files.
const DISCARDED: &str = ".discarded.json";
/// Max entries of that file. The managers need an entry until they have seen it once, and report it with each change of the node.
const MAX_DISCARDED: usize = 200;

/// Names of volumes with their discarded files, oldest first.
pub(super) type Discarded = Vec<(String, VolumeFiles)>;

/// Reads the list of discarded files. Without it, tasks wait for a user instead of starting empty.
pub(super) fn read_discarded(root: &Path) -> Discarded {
    read_json(&root.join(DISCARDED)).unwrap_or_default()
}

/// True for the volumes that keep tasks on this host.
fn is_reported(info: &VolumeInfo) -> bool {
    !info.anonymous && is_on_disk(info.driver(), info.options.get("type").map_or("", String::as_str))
}

fn is_of_socket(info: &VolumeInfo) -> bool {
    !info.anonymous && info.labels.contains_key(skep_types::swarm_host::OWNER_LABEL)
}

impl VolumeStore {
    /// Returns a channel that changes whenever the report for the managers may have changed.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    /// Announces a change of a volume.
    pub(crate) fn note_change(&self, info: &VolumeInfo) {
        if is_reported(info) || is_of_socket(info) {
            self.changes.send_replace(());
        }
    }

    /// Returns the files of a volume. `None` if its directory was deleted on the host.
    fn files(&self, info: &VolumeInfo, directory: Option<DirectoryState>) -> Option<VolumeFiles> {
        let exists = match directory {
            Some(DirectoryState::Replaced(id)) => {
                return Some(VolumeFiles { stamp: Stamp { origin: id.origin(), generation: 0 }, installed: None });
            }
            Some(state) => state == DirectoryState::Intact,
            None => info.driver() != "local" || self.files_of(info).exists(),
        };
        exists.then(|| VolumeFiles { stamp: info.stamp, installed: self.installed_by(&info.name) })
    }

    /// True if a volume has files, and false if it is empty. `None` if it cannot be read.
    pub fn has_content(&self, info: &VolumeInfo) -> Option<bool> {
        match self.directory(&info.name) {
            Some(_) => has_content(&self.files_of(info)).ok(),
            None => Some(std::fs::read_dir(&*self.files_of(info)).ok()?.next().is_some()),
        }
    }

    fn describe(&self, name: &str, info: Option<&VolumeInfo>) -> NodeVolume {
        let directory = self.directory_state(name);
        let files = info.and_then(|info| self.files(info, directory));
        // With the entry, the managers would continue with whatever is at the path: a mount point, or a directory before its restore.
        let is_lost = matches!(directory, Some(DirectoryState::Missing | DirectoryState::Replaced(_)));
        let discarded = crate::lock(&self.discarded).iter().find(|(other, _)| other == name).map(|(_, files)| *files);
        let is_unrecorded = files.is_some_and(|files| files.stamp.generation == 0);
        NodeVolume {
            files,
            is_empty: info.is_some_and(|info| is_unrecorded && info.is_plain() && self.has_content(info) == Some(false)),
            has_options: info.is_some_and(|info| !info.is_plain()),
            has_failed: info.is_some_and(VolumeInfo::is_plain) && self.disk_error(name).is_some(),
            discarded: if is_lost { None } else { discarded },
        }
    }

    /// Returns the report for the managers. Blocks on the disk.
    pub fn report(&self) -> NodeVolumes {
        let mut all: BTreeMap<String, Option<VolumeInfo>> =
            crate::lock(&self.discarded).iter().map(|(name, _)| (name.clone(), None)).collect();
        let listed = self.list();
        let of_socket =
            listed.iter().filter(|info| is_of_socket(info)).take(MAX_VOLUMES).map(|info| info.name.clone()).collect();
        // A volume with a stamp counts even if it was created with a driver or a server that the service does not name.
        let present = listed.into_iter().filter(|info| is_reported(info) || info.stamp.generation > 0);
        all.extend(present.map(|info| (info.name.clone(), Some(info))));
        let mut all: Vec<_> = all.into_iter().collect();
        // If there are too many, those that the swarm has used matter most.
        all.sort_by_key(|(_, info)| info.as_ref().is_some_and(|info| info.stamp.generation == 0));
        // The managers must not take a damaged record for lost files.
        let has_more = all.len() > MAX_VOLUMES || self.damaged().next().is_some();
        let described = all.into_iter().take(MAX_VOLUMES).map(|(name, info)| (self.describe(&name, info.as_ref()), name));
        let by_name = described.map(|(volume, name)| (name, volume)).collect();
        let directories =
            crate::lock(&self.directories).iter().map(|(name, stored)| (name.clone(), stored.directory.clone())).collect();
        NodeVolumes { by_name, has_more, directories, of_socket }
    }

    /// Checks that a volume has the files that a task claims. Changes nothing.
    ///
    /// # Errors
    /// 412 if it has other files, or none.
    pub fn admit(&self, claim: &VolumeClaim) -> Result<Admission> {
        let name = &claim.name;
        if let Some((_, text)) = self.damaged().find(|(damaged, _)| damaged == name) {
            return Err(EngineError::new(Code::FailedPrecondition, text));
        }
        let volume = self.describe(name, self.get(name).ok().as_ref());
        let refusal = |cause: &str| format!("use volume {name}: {cause}: skep why names the next step");
        let text = match (claim.admit(&volume), self.directory_problem(name)) {
            _ if volume.has_failed => refusal(&format!("its disk fails ({})", self.disk_error(name).unwrap_or_default())),
            // The entry of earlier files says nothing about a directory whose files are still being exchanged.
            (Admission::Discarded | Admission::Refused, Some(problem)) => problem,
            (Admission::Refused, None) if volume.files.is_some() => refusal("this node has other files under its name"),
            (Admission::Refused, None) => refusal("its files are no longer on this node"),
            (admission, _) => return Ok(admission),
        };
        // The managers may not know it yet.
        self.changes.send_replace(());
        Err(EngineError::new(Code::FailedPrecondition, text))
    }

    /// Checks that a volume has the files that a task claims, and gives them the stamp of the claim.
    ///
    /// # Errors
    /// Those of [`admit`](Self::admit), 404 if the volume does not exist yet, 500 when the disk reports an error.
    pub fn claim(&self, claim: &VolumeClaim) -> Result<()> {
        let admission = self.admit(claim)?;
        self.accept_directory(claim)?;
        let origin = if let Admission::Granted(origin) = admission { origin } else { None };
        self.stamp(&claim.name, |old| Stamp { origin: origin.unwrap_or(old.origin), generation: claim.generation })?;
        if admission == Admission::Discarded { Ok(()) } else { self.set_discarded(&claim.name, None) }
    }

    /// Replaces the files of a volume by those of a backup with this origin, which [`received`](Self::received) contains.
    ///
    /// # Errors
    /// Those of [`install`](Self::install).
    pub fn install_restored(&self, id: MoveId, name: &str, origin: OriginId) -> Result<()> {
        let present = self.get(name).ok();
        let origin = origin.restored(present.as_ref().map(|info| info.stamp.origin), id);
        // A new volume has a drawn origin for a moment. The managers may record that one, so it counts as replaced, too.
        let new = || self.create(VolumeParameters { name: name.to_owned(), ..VolumeParameters::default() });
        let replaced = present.map_or_else(|| new().map(|(info, _)| info), Ok)?;
        self.discard_stamp(name, Some(&replaced))?;
        self.install(id, name)?;
        self.stamp(name, |old| Stamp { origin, ..old })
    }

    /// Notes that a user is about to remove or replace the files of a volume.
    pub(super) fn discard_stamp(&self, name: &str, info: Option<&VolumeInfo>) -> Result<()> {
        let Some(info) = info.filter(|info| is_reported(info) || info.stamp.generation > 0) else { return Ok(()) };
        let files = VolumeFiles { stamp: info.stamp, installed: self.installed_by(name) };
        // The managers may not have seen the earlier entry, and only that one names the files of their record.
        let is_newer =
            |(other, known): &(String, VolumeFiles)| other == name && known.stamp.generation > files.stamp.generation;
        if crate::lock(&self.discarded).iter().any(is_newer) { Ok(()) } else { self.set_discarded(name, Some(files)) }
    }

    fn set_discarded(&self, name: &str, files: Option<VolumeFiles>) -> Result<()> {
        let mut discarded = crate::lock(&self.discarded);
        let mut next: Discarded = discarded.iter().filter(|(other, _)| other != name).cloned().collect();
        next.extend(files.map(|files| (name.to_owned(), files)));
        if next.len() > MAX_DISCARDED {
            next.remove(next.iter().position(|(_, files)| files.stamp.generation == 0).unwrap_or(0));
        }
        if next == *discarded {
            return Ok(());
        }
        let written = write_json(&self.root.join(DISCARDED), &next, true);
        *discarded = next;
        self.changes.send_replace(());
        match written {
            // Volumes are removed to make room. The managers get the entry from memory.
            Err(error) if error.kind() == std::io::ErrorKind::StorageFull => Ok(()),
            written => written.map_err(|e| internal(&format!("record the removal of the files of volume {name}"), e)),
        }
    }

    /// Gives a volume the labels that its files had elsewhere, unless it has its own. They name its owner, such as a project or the
    /// swarm socket.
    ///
    /// # Errors
    /// 404, and 500 if the disk reports an error.
    pub fn inherit_labels(&self, name: &str, mut labels: Labels) -> Result<()> {
        // It describes the place of the files on the other host.
        labels.remove(skep_types::volume::DIRECTORY_LABEL);
        self.rewrite(name, |info| if info.labels.is_empty() { VolumeInfo { labels, ..info } } else { info })
    }

    pub(super) fn stamp(&self, name: &str, change: impl FnOnce(Stamp) -> Stamp) -> Result<()> {
        self.rewrite(name, |info| VolumeInfo { stamp: change(info.stamp), ..info })
    }

    /// Changes the record of a volume, first on disk, then in memory.
    fn rewrite(&self, name: &str, change: impl FnOnce(VolumeInfo) -> VolumeInfo) -> Result<()> {
        let mut volumes = crate::lock(&self.volumes);
        let info = volumes.get_mut(name).ok_or_else(|| not_found(format!("get {name}: no such volume")))?;
        let next = change(info.clone());
        if next != *info {
            write_with_copy(&self.root.join(name).join(RECORD_FILE), &next, true)
                .map_err(|e| internal(&format!("write the record of volume {name}"), e))?;
            *info = next;
            self.changes.send_replace(());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use skep_types::stamp::ClaimedFiles;

    use super::*;

    /// Returns a host whose volume `pg` a task has used, and the claim of the next task.
    fn used(root: &Path) -> (VolumeStore, VolumeClaim) {
        let volumes = VolumeStore::open(root).expect("opened");
        create(&volumes);
        let first = VolumeClaim { name: "pg".to_owned(), generation: 3, files: ClaimedFiles::Any };
        volumes.claim(&first).expect("any files");
        let stamp = volumes.report().get("pg").and_then(|volume| volume.files).expect("reported").stamp;
        assert!(stamp.generation == 3 && stamp.origin != OriginId(0));
        (volumes, VolumeClaim { files: ClaimedFiles::Stamped(stamp), ..first })
    }

    fn create(volumes: &VolumeStore) {
        volumes.create(VolumeParameters { name: "pg".to_owned(), ..VolumeParameters::default() }).expect("created");
    }

    #[test]
    fn task_does_not_start_after_its_files_were_lost() {
        for lost in ["volumes", "volumes/pg/_data"] {
            let root = tempfile::tempdir().expect("a directory");
            let (_, claim) = used(root.path());
            VolumeStore::open(root.path()).expect("opened").claim(&claim).expect("the stamp is stored");
            std::fs::remove_dir_all(root.path().join(lost)).expect("deleted");
            let volumes = VolumeStore::open(root.path()).expect("opened");
            assert!(volumes.admit(&claim).expect_err(lost).message.contains("no longer on this node"));
            create(&volumes);
            assert_eq!(volumes.claim(&claim).expect_err(lost).code, Code::FailedPrecondition);
        }
    }

    #[test]
    fn task_starts_after_a_user_has_removed_or_restored_its_files() {
        let root = tempfile::tempdir().expect("a directory");
        let (volumes, claim) = used(root.path());
        volumes.remove("pg", false, &[]).expect("removed");
        let volumes = VolumeStore::open(root.path()).expect("opened");
        assert_eq!(volumes.admit(&claim).expect("removed on purpose"), Admission::Discarded);

        let root = tempfile::tempdir().expect("a directory");
        let (volumes, claim) = used(root.path());
        std::fs::create_dir_all(volumes.received(MoveId(1), "pg")).expect("received");
        let foreign = OriginId(9 << 64);
        volumes.install_restored(MoveId(1), "pg", foreign).expect("restored");
        volumes.claim(&claim).expect("replaced on purpose");
        assert_eq!(volumes.get("pg").expect("exists").stamp, Stamp { origin: foreign.branch(MoveId(1)), generation: 3 });
    }

    #[test]
    fn task_starts_if_the_managers_have_seen_a_new_volume_in_the_middle_of_its_restore() {
        let root = tempfile::tempdir().expect("a directory");
        let volumes = VolumeStore::open(root.path()).expect("opened");
        std::fs::create_dir_all(volumes.received(MoveId(1), "pg")).expect("received");
        volumes.install_restored(MoveId(1), "pg", OriginId(9 << 64)).expect("restored");
        let reported = volumes.report().by_name["pg"];
        let first = reported.discarded.expect("the stamp of its creation").stamp;
        assert_ne!(Some(first), reported.files.map(|files| files.stamp));
        let files = ClaimedFiles::Stamped(first);
        volumes.claim(&VolumeClaim { name: "pg".to_owned(), generation: 1, files }).expect("replaced on purpose");
    }
}
