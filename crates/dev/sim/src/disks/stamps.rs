//! The stamps of a simulated host's volumes, as in `engine::volumes::stamps`. The real rule decides whether a task may start.

use skep_types::control::Assignment;
use skep_types::directory::HostDirectory;
use skep_types::object::TaskState;
use skep_types::stamp::{Admission, ClaimedFiles, NodeVolume, NodeVolumes, Stamp, VolumeClaim, VolumeFiles};
use skep_types::volume::on_node;
use skep_types::{MoveId, OriginId};

use super::{Disk, Files, Volume, Volumes};

impl Volume {
    fn stamped(&self) -> VolumeFiles {
        VolumeFiles { stamp: self.stamp, installed: self.installed }
    }
}

impl Disk {
    /// Returns the files of a new empty directory.
    pub(super) fn empty_files(&mut self) -> Files {
        self.births += 1;
        Files { birth: self.births, last: None }
    }

    /// Returns a volume. Creates it if it is missing.
    fn create(&mut self, name: &str) -> &mut Volume {
        let files = self.empty_files();
        let origin = OriginId(if self.is_earlier_release { 0 } else { files.birth.into() });
        self.volumes.entry(name.to_owned()).or_insert(Volume { files, stamp: Stamp { origin, generation: 0 }, installed: None })
    }

    /// Creates the missing volumes of a task.
    pub(super) fn create_all(&mut self, assignment: &Assignment) {
        for name in on_node(&assignment.spec.container) {
            self.create(name);
        }
    }

    /// Uses received files as volumes, and keeps the previous ones. The stamps stay until a task claims the files. Can be repeated.
    pub(super) fn install(&mut self, id: MoveId, received: &Volumes) {
        for (name, received) in received {
            if !self.has_installed(id, name) {
                let volume = self.create(name);
                let previous = std::mem::replace(volume, Volume { files: received.files, installed: Some(id), ..*volume });
                self.kept.insert((id, name.clone()), previous);
            }
        }
    }

    /// Like [`install`](Self::install), for the files of a move. They do not inherit the origin of those that they replace.
    pub(super) fn install_moved(&mut self, id: MoveId, received: &Volumes) {
        self.install(id, received);
        for name in received.keys() {
            let origin = OriginId(self.empty_files().birth.into());
            let replaced = self.kept.get(&(id, name.clone())).filter(|kept| kept.files.last.is_some()).map(|kept| kept.stamp);
            if let Some(volume) = self.volumes.get_mut(name).filter(|volume| Some(volume.stamp) == replaced) {
                volume.stamp.origin = origin;
            }
        }
    }

    /// Removes a volume as `volume rm` does, unless a container uses it.
    pub(crate) fn remove(&mut self, name: &str) -> Option<Volume> {
        let removed = self.take_unused(name)?;
        self.directory.take_if(|directory| directory == name);
        self.discard(name, &removed);
        Some(removed)
    }

    /// Turns a volume into a directory of the user.
    pub(crate) fn adopt(&mut self, name: &str) {
        self.directory = Some(name.to_owned());
    }

    /// Notes that a user removes or replaces files.
    pub(super) fn discard(&mut self, name: &str, volume: &Volume) {
        let is_newer = self.discarded.get(name).is_some_and(|known| known.stamp.generation > volume.stamp.generation);
        if !is_newer {
            self.discarded.insert(name.to_owned(), volume.stamped());
        }
    }

    fn describe(&self, name: &str) -> NodeVolume {
        let volume = self.volumes.get(name);
        NodeVolume {
            files: volume.map(Volume::stamped),
            is_empty: volume.is_some_and(|volume| volume.stamp.generation == 0 && volume.files.last.is_none()),
            has_options: false,
            has_failed: volume.is_some() && self.is_noticed,
            discarded: self.discarded.get(name).copied(),
        }
    }

    /// Returns the report for the managers.
    pub(crate) fn report(&self) -> Option<NodeVolumes> {
        let names = self.volumes.keys().chain(self.discarded.keys());
        let by_name = names.map(|name| (name.clone(), self.describe(name))).collect();
        let at = |name: &String| (name.clone(), HostDirectory { path: format!("/project/{name}"), ..HostDirectory::default() });
        let directories = self.directory.iter().map(at).collect();
        (!self.is_earlier_release).then_some(NodeVolumes { by_name, directories, ..NodeVolumes::default() })
    }

    /// Wakes the agent if the report has changed.
    pub(crate) fn announce(&self) {
        let report = self.report();
        self.reports.send_if_modified(|known| std::mem::replace(known, report.clone()) != report);
    }

    fn understood<'a>(&self, claims: &'a [VolumeClaim]) -> &'a [VolumeClaim] {
        if self.is_earlier_release { &[] } else { claims }
    }

    fn admit(&self, claim: &VolumeClaim) -> Result<Admission, String> {
        match claim.admit(&self.describe(&claim.name)) {
            Admission::Refused => Err(format!("use volume {}: this node has other files, or none", claim.name)),
            admission => Ok(admission),
        }
    }

    /// Checks the claims of a task, and creates its missing volumes. Only the files of a move arrive later, while the task is held.
    pub(crate) fn prepare(&mut self, assignment: &Assignment) -> Result<(), String> {
        let arrives = |claim: &&VolumeClaim| {
            assignment.task.desired == TaskState::Ready && matches!(claim.files, ClaimedFiles::Installed { .. })
        };
        for claim in self.understood(assignment.task.claims()).iter().filter(|claim| !arrives(claim)) {
            self.admit(claim)?;
        }
        self.create_all(assignment);
        Ok(())
    }

    /// Checks the claims of a task or a backup, and gives the files their stamps.
    pub(crate) fn claim(&mut self, claims: &[VolumeClaim]) -> Result<(), String> {
        for claim in self.understood(claims) {
            self.access()?;
            let admission = self.admit(claim)?;
            let volume = self.volumes.get_mut(&claim.name).ok_or_else(|| format!("get {}: no such volume", claim.name))?;
            volume.stamp.generation = claim.generation;
            if let Admission::Granted(origin) = admission {
                volume.stamp.origin = origin.unwrap_or(volume.stamp.origin);
                self.discarded.remove(&claim.name);
            }
        }
        Ok(())
    }
}
