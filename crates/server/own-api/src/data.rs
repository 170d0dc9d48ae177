//! `swarm/data`: whether the data of the swarm are safe. The managers decide that, and clients only show it.

use serde::{Deserialize, Serialize};

/// The state of all data.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct DataReport {
    /// The volumes with records.
    pub volumes: Vec<VolumeData>,
    /// The services that have mounts or backups.
    pub services: Vec<ServiceData>,
}

/// The answer to the question whether data are safe.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    /// No service uses them, or only a preview.
    Unneeded,
    /// They have a current backup on another host, and the standby that they should have.
    Safe,
    /// A protection is missing, incomplete or unconfirmed.
    #[default]
    AtRisk,
    /// A protection does not work.
    Failed,
    /// Their node is away.
    Lost,
}

/// Something that puts data at risk.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct DataProblem {
    /// Name of the volume, backup or task, or the path of a mount.
    pub object: String,
    /// `holder-away`, `files-missing`, `no-backup`, `first-backup`, `backup-failed`, `backup-unusable`, `backup-overdue`,
    /// `proof-failed`, `unproved`, `history-late`, `backup-on-holder`, `backup-unconfirmed`, `backup-warning`,
    /// `no-standby`, `standby-failed`, `standby-late`,
    /// `standby-outdated`, `standby-periodic`, `standby-closed`, `standby-unfit`, `standby-blocked`, `directory-changed`, `bind-mount`,
    /// `anonymous-volume` or `volume-per-node`.
    pub reason: String,
    /// Its effect on the data.
    pub verdict: Verdict,
    /// The problem in words.
    pub text: String,
    /// A command for the next step. May be empty.
    pub remedy: String,
}

/// The protection of a volume.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct VolumeData {
    /// Name of the volume.
    pub name: String,
    /// The holder.
    #[serde(rename = "NodeID")]
    pub node_id: String,
    /// Names of the services that mount it.
    pub services: Vec<String>,
    /// The result.
    pub verdict: Verdict,
    /// The reasons for it, the most serious one first.
    pub problems: Vec<DataProblem>,
    /// True if only previews use it.
    pub is_preview: bool,
    /// Its backups, or the dumps in their place.
    pub backup: Option<BackupData>,
    /// Its standby.
    pub standby: Option<StandbyData>,
}

/// The protection of a service's data.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ServiceData {
    /// Name of the service.
    pub name: String,
    /// The backups that it makes.
    pub backups: Vec<BackupData>,
    /// The standbys of its slots.
    pub standbys: Vec<StandbyData>,
    /// Its data that are in no volume with a record.
    pub unrecorded: Vec<DataProblem>,
    /// A sentence for each protection that the settings of the swarm cannot give it.
    pub lacks: Vec<String>,
    /// The restart after which its standbys get every commit.
    pub restart: Option<Restart>,
}

/// The containers that must stop before volumes get their journal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Restart {
    /// Those of the service.
    Service,
    /// Those of all services that share the volumes, at once.
    Stack,
}

/// The backups of one volume, or the dumps of a service.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct BackupData {
    /// Their name in the target.
    pub name: String,
    /// The target.
    pub to: String,
    /// The node that the target names. If the volume moves there, that node has the files and all backups.
    #[serde(rename = "NodeID")]
    pub node_id: Option<String>,
    /// True if they contain the output of a command instead of the files.
    pub is_dump: bool,
    /// False if no service makes further ones.
    pub is_scheduled: bool,
    /// Time of the last one.
    pub time: Option<String>,
    /// Bytes in its files.
    pub size: u64,
    /// Each second from then on can be restored, but at most those of the last 24 hours. `null` without a history.
    pub history_since: Option<String>,
    /// True if no task has used the files since.
    pub is_unchanged: bool,
    /// True while one is being made.
    pub is_running: bool,
    /// The next due time.
    pub next: Option<String>,
    /// The latest check that has read all of them.
    pub check: Option<CheckData>,
    /// The latest proof.
    pub proof: Option<ProofData>,
    /// Their most serious problem.
    pub problem: Option<DataProblem>,
}

/// The result of reading all backups of a volume.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct CheckData {
    /// End of the check.
    pub time: String,
    /// Number of backups.
    pub backups: u64,
    /// Number of damaged ones.
    pub damaged: u64,
}

/// A standby.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct StandbyData {
    /// The node with the copy.
    #[serde(rename = "NodeID")]
    pub node_id: String,
    /// `outdated`, `current`, `taking-over` or `installing`.
    pub state: String,
    /// Its most serious problem.
    pub problem: Option<DataProblem>,
}

/// The result of restoring the last backup of a volume, and starting its service.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ProofData {
    /// Its start.
    pub time: String,
    /// `started`, `restored` (no service was started), `skipped` or `failed`.
    pub outcome: String,
    /// True for the first two.
    pub has_passed: bool,
    /// The outcome with its cause, for users.
    pub text: String,
}
