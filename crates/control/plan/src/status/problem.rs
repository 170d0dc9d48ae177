//! The problems that data can have, and how serious each one is.

use std::cmp::Reverse;

use skep_types::Time;

/// The answer to the question whether data are safe. Later ones are worse.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    /// No service uses them, or only a preview.
    Unneeded,
    /// They have a current backup on another host, and the standby that they should have.
    Safe,
    /// A protection is missing, incomplete or unconfirmed.
    AtRisk,
    /// A protection does not work.
    Failed,
    /// Their node is away.
    Lost,
}

impl Verdict {
    /// Returns the worst verdict of some problems.
    #[must_use]
    pub fn of(problems: &[Problem]) -> Self {
        problems.iter().map(|problem| problem.reason.verdict()).max().unwrap_or(Self::Safe)
    }
}

/// The kind of a problem. Among those with the same verdict, earlier ones are named first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    /// The holder is not ready, or was removed.
    HolderAway,
    /// The holder has other files, or none.
    FilesMissing,
    /// The last attempt has failed.
    BackupFailed,
    /// The last backup was found damaged or missing.
    BackupUnusable,
    /// A backup could not be restored in its proof, or its service did not start.
    ProofFailed,
    /// The last backup is older than two periods.
    BackupOverdue,
    /// The latest changes do not reach the target.
    HistoryLate,
    /// The target is the node with the files.
    BackupOnHolder,
    /// No service makes backups.
    NoBackup,
    /// The first backup is not complete.
    FirstBackup,
    /// The proof could not run, or is late.
    Unproved,
    /// The last backup has a warning, or earlier ones are damaged.
    BackupWarning,
    /// The target is a directory that may be on the node with the files.
    BackupUnconfirmed,
    /// A node of the standby reports an error.
    StandbyFailed,
    /// The copy is older than its interval.
    StandbyLate,
    /// A requested standby does not exist.
    NoStandby,
    /// The copy is incomplete, or the primary runs without a lease.
    StandbyOutdated,
    /// A volume lacks its journal, so the standby takes over only on request.
    StandbyPeriodic,
    /// The node with the copy is drained or paused.
    StandbyClosed,
    /// The node with the copy lacks something that the task needs.
    StandbyUnfit,
    /// The standby would not take over, or not for all tasks, for another reason.
    StandbyBlocked,
    /// A user has changed the directory to which the files would return.
    DirectoryChanged,
    /// The files are in a path of the host.
    BindMount,
    /// The files are in a volume without a name.
    AnonymousVolume,
    /// Each node has its own files under the name of the volume.
    VolumePerNode,
}

impl Reason {
    /// Returns its effect on the data.
    #[must_use]
    pub fn verdict(self) -> Verdict {
        match self {
            Self::HolderAway => Verdict::Lost,
            Self::FilesMissing
            | Self::BackupFailed
            | Self::BackupUnusable
            | Self::ProofFailed
            | Self::BackupOverdue
            | Self::HistoryLate
            | Self::BackupOnHolder
            | Self::StandbyFailed
            | Self::StandbyLate => Verdict::Failed,
            _ => Verdict::AtRisk,
        }
    }

    /// Returns its name in the API.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::HolderAway => "holder-away",
            Self::FilesMissing => "files-missing",
            Self::BackupFailed => "backup-failed",
            Self::BackupUnusable => "backup-unusable",
            Self::ProofFailed => "proof-failed",
            Self::Unproved => "unproved",
            Self::BackupOverdue => "backup-overdue",
            Self::HistoryLate => "history-late",
            Self::BackupOnHolder => "backup-on-holder",
            Self::NoBackup => "no-backup",
            Self::FirstBackup => "first-backup",
            Self::BackupWarning => "backup-warning",
            Self::BackupUnconfirmed => "backup-unconfirmed",
            Self::StandbyFailed => "standby-failed",
            Self::StandbyLate => "standby-late",
            Self::NoStandby => "no-standby",
            Self::StandbyOutdated => "standby-outdated",
            Self::StandbyPeriodic => "standby-periodic",
            Self::StandbyClosed => "standby-closed",
            Self::StandbyUnfit => "standby-unfit",
            Self::StandbyBlocked => "standby-blocked",
            Self::DirectoryChanged => "directory-changed",
            Self::BindMount => "bind-mount",
            Self::AnonymousVolume => "anonymous-volume",
            Self::VolumePerNode => "volume-per-node",
        }
    }
}

/// Something that puts data at risk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// Name of the volume, backup or task, or the path of a mount.
    pub object: String,
    /// Its kind.
    pub reason: Reason,
    /// Description for users.
    pub text: String,
    /// The next step.
    pub remedy: Option<String>,
    /// Its start, if the tables contain it.
    pub since: Option<Time>,
    /// False if a user has chosen this state, if it ends without help, or if its node has an alert of its own.
    pub needs_alert: bool,
}

impl Problem {
    /// Returns a problem without a remedy or an alert.
    #[must_use]
    pub fn new(object: &str, reason: Reason, text: String) -> Self {
        Self { object: object.to_owned(), reason, text, remedy: None, since: None, needs_alert: false }
    }

    pub(super) fn with_remedy(self, remedy: impl Into<String>) -> Self {
        Self { remedy: Some(remedy.into()), ..self }
    }

    pub(super) fn with_alert(self, needs_alert: bool) -> Self {
        Self { needs_alert, ..self }
    }
}

/// Puts the most serious problem first.
pub(super) fn sort(problems: &mut [Problem]) {
    problems.sort_by_key(|problem| (Reverse(problem.reason.verdict()), problem.reason));
}
