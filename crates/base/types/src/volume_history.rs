//! The history of a volume: the changes after its backups, with which a restore reaches any second.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::backup::{BackupAccess, BackupFailure};
use crate::journal::PeriodicCause;
use crate::{JournalId, Time};

/// Time for which the changes are kept in the target.
pub const WINDOW: Duration = Duration::from_hours(24);

/// A position in the journal that a mount records for the target.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct HistoryMark {
    /// The journal. It ends with the mount, or when it misses a change.
    pub id: JournalId,
    /// Number of its bytes before the position.
    pub position: u64,
}

/// The history that continues the latest backup of a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    /// The position of that backup.
    pub mark: HistoryMark,
    /// The target had each second from then on when the backup was made.
    pub since: Time,
}

impl History {
    /// Returns the time from which each second can be restored.
    #[must_use]
    pub fn start(&self, now: Time) -> Time {
        self.since.max(Time(now.0.saturating_sub(Time::default().after(WINDOW).0)))
    }
}

/// An order to send the changes of volumes to the target of their backups.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct HistoryOrder {
    /// The volumes, which are restored together.
    pub volumes: Vec<String>,
    /// Absolute path of a directory, or `s3://BUCKET/PREFIX`.
    pub to: String,
    /// Keys for the target.
    pub access: BackupAccess,
    /// The history continues while no container runs.
    pub keeps_mounts: bool,
}

/// The state of a volume's history on its node.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct HistoryReport {
    /// The end of the journal that is being recorded.
    pub end: Option<HistoryMark>,
    /// A backup would begin a journal: the volume is mounted, and its disk has space.
    pub can_record: bool,
    /// The reason why the volume is not mounted.
    pub obstacle: Option<PeriodicCause>,
    /// The time from which the target lacks changes, if that is too long ago.
    pub failure: Option<BackupFailure>,
}
