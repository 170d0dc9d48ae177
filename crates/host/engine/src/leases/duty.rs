//! The last order for each standby in which this host has a part. The engine reads it before any container starts, so that leases
//! continue without managers.

use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use skep_task::lease::PrimaryLease;
use skep_types::journal::{JournalMark, SyncRule};
use skep_types::standby::StandbyDuty;

use super::Leases;
use crate::container::Container;
use crate::error::{Result, internal};
use crate::files::{read_json, write_json};
use crate::volumes::{MountDuty, VolumeStore};

const DUTY_FILE: &str = "duty.json";

/// The content of [`DUTY_FILE`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredDuty {
    /// The last order.
    pub duty: StandbyDuty,
    /// For a primary: see [`PrimaryLease::promise`].
    #[serde(default)]
    pub promised: u64,
    /// For a primary: the journal for which sync calls wait since that promise.
    #[serde(default)]
    pub journal: Option<JournalMark>,
    /// For a standby: the time at which it has granted a [`skep_task::lease::FAREWELL`].
    #[serde(default)]
    pub farewell: Option<Duration>,
}

impl StoredDuty {
    /// Writes the file, so that it survives a power failure.
    ///
    /// # Errors
    /// 500 if the disk reports an error.
    pub fn write(&self, volumes: &VolumeStore) -> Result<()> {
        let dir = volumes.standby_dir(self.duty.standby.id);
        let write = || {
            std::fs::create_dir_all(&dir)?;
            write_json(&dir.join(DUTY_FILE), self, true)
        };
        write().map_err(|e| internal("store the state of a standby", e))
    }

    /// Returns what a primary needs of the mounts. `is_bound` means that its containers need a lease.
    #[must_use]
    pub fn mount_duty(&self, is_bound: bool) -> MountDuty {
        let StandbyDuty { standby, journal_group, .. } = &self.duty;
        let synchronous = self.journal.as_ref().filter(|_mark| is_bound).map(|mark| mark.volumes.clone());
        let kept = if journal_group.is_some() || synchronous.is_some() { standby.volumes.clone() } else { Vec::new() };
        let rule = if is_bound && !kept.is_empty() { SyncRule::Wait } else { SyncRule::Alone };
        MountDuty { kept, synchronous: synchronous.unwrap_or_default(), rule }
    }

    /// Returns the state of a primary that has just started.
    #[must_use]
    pub fn primary_lease(&self, now: Duration) -> PrimaryLease {
        let mut lease = PrimaryLease::new(self.duty.standby.step, self.duty.standby.version, self.promised, now);
        if self.journal.is_some() {
            lease.inherit_farewell();
        }
        lease
    }
}

/// Returns the stored duties with their directories.
pub fn stored(volumes: &VolumeStore) -> impl Iterator<Item = (PathBuf, StoredDuty)> {
    let read = |dir: PathBuf| {
        let duty = read_json(&dir.join(DUTY_FILE));
        let report = |error: &std::io::Error| {
            tracing::warn!(dir = %dir.display(), %error, "standbys: the state cannot be read; waiting for the managers");
        };
        duty.inspect_err(report).ok().map(|duty| (dir, duty))
    };
    volumes.standby_dirs().into_iter().filter_map(read)
}

/// Returns the leases that the previous daemon has enforced. None of them is valid until its standby answers.
pub(crate) fn stored_leases(volumes: &VolumeStore) -> Leases {
    let leases = Leases::default();
    for (_, stored) in stored(volumes).filter(|(_, stored)| stored.duty.is_primary) {
        let (standby, limit) = (&stored.duty.standby, stored.primary_lease(Duration::ZERO).limit());
        leases.set(standby.id, &standby.volumes, limit);
        volumes.mounts.set_duty(standby.id, stored.mount_duty(limit.is_some()));
    }
    leases
}

/// True if a container uses a volume that has a standby.
pub(crate) fn is_primary_of(volumes: &VolumeStore, container: &Container) -> bool {
    stored(volumes).any(|(_, stored)| stored.duty.is_primary && container.uses_any(&stored.duty.standby.volumes))
}
