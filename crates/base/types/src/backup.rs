//! Scheduled backups of services: their state, which is stored with the service, and the managers' orders for nodes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use skep_units::key_file::KeyFile;

use crate::proof::Proof;
use crate::schedule::{NextRun, OffsetChange};
use crate::volume_history::History;
use crate::{MoveId, NodeId, OriginId, Secret, Time};

/// Start of a value of the label `skep.backup.to` that names a node.
pub const NODE: &str = "node:";
/// The reason why a rehearsal refuses a backup.
pub const IN_REHEARSAL: &str =
    "this swarm is a rehearsal, or its recovery has not ended, so it makes no backups: see skep swarm status";
/// State of a service's scheduled backups.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct BackupSchedule {
    /// The next due time.
    #[serde(default)]
    pub next: Option<NextRun>,
    /// Time at which `next` was calculated. If it is in the future, the clock of a manager was wrong.
    #[serde(default)]
    pub planned_at: Time,
    /// Changes of the time zone's offset, as for jobs.
    #[serde(default)]
    pub zone: Vec<OffsetChange>,
    /// The backups by their name in the target: that of the volume, or of the service with `.dump`.
    #[serde(default)]
    pub items: BTreeMap<String, BackupItem>,
    /// The volumes that should have a history but are not mounted, each with the cause, and the time at which that was reported.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub unmounted: BTreeMap<String, (crate::journal::PeriodicCause, Time)>,
}

/// The backups of one volume, or of the output of a command.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct BackupItem {
    /// Due time of a backup that is not complete yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub due: Option<Time>,
    /// A user has requested that backup.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_manual: bool,
    /// The present attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attempt: Option<BackupAttempt>,
    /// The other backups that the attempt makes at the same moment. They have no attempt of their own.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub together: Vec<String>,
    /// The generation of the files, if no task has used them since the latest attempt began. 0 without a record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unchanged: Option<u64>,
    /// A problem that the latest backup has found, although it is complete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
    /// A check has found the latest backup damaged, or has not found it. `warning` has the cause.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_failed_check: bool,
    /// Number of failed attempts since the due time.
    #[serde(default)]
    pub failures: u32,
    /// Earliest time of the next attempt after a failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_at: Option<Time>,
    /// The latest backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last: Option<LastBackup>,
    /// The latest failure since the latest backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<BackupFailure>,
    /// Time at which the latest backup is older than two periods. `None` if there is no such time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub overdue_at: Option<Time>,
    /// That time has come.
    #[serde(default)]
    pub is_overdue: bool,
    /// The latest check that has read all backups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub check: Option<BackupCheck>,
    /// The history that continues the latest backup, as long as its node records it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<History>,
    /// Number of backups in a row that the history has needed, and after which it has not lasted.
    #[serde(default, skip_serializing_if = "crate::underlay::is_default")]
    pub history_attempts: u32,
    /// The target lacks the changes since the time of this failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history_failure: Option<BackupFailure>,
    /// The latest proof.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proof: Option<Proof>,
    /// Due time of a proof that has no result yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proof_due: Option<Time>,
}

/// The result of reading all backups of a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupCheck {
    /// End of the check.
    pub at: Time,
    /// Number of backups.
    pub backups: u64,
    /// Number of damaged ones.
    pub damaged: u64,
}

/// The state of a volume's backups when a user requested another one. Any other result is newer, whatever the clocks of the managers say.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupMark {
    /// Time of the latest backup.
    pub last: Option<Time>,
    /// Time of the latest failure.
    pub failure: Option<Time>,
    /// An attempt that had begun. Its files may be older than the request.
    pub earlier: Option<MoveId>,
}

/// A backup that a node is making.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupAttempt {
    /// Identifies the order for the node.
    pub id: MoveId,
    /// The node.
    pub node: NodeId,
    /// Start of the attempt.
    pub since: Time,
    /// No task of the service used the files at that time, so there was no database to lock.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unlocked: bool,
}

/// A complete backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastBackup {
    /// Start of the backup. Its files are not older.
    pub at: Time,
    /// The node that made it.
    pub node: NodeId,
    /// Size of all files in bytes.
    #[serde(default)]
    pub size: u64,
    /// Bytes that were sent to the target.
    #[serde(default)]
    pub sent: u64,
}

/// A failed attempt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupFailure {
    /// Time of the failure.
    pub at: Time,
    /// The reason, with the name of the node.
    pub text: String,
}

/// An order to make a backup. The names of the backups are those of the order's volumes.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct BackupOrder {
    /// Absolute path of a directory, `s3://BUCKET/PREFIX` or `node:NAME`.
    pub to: String,
    /// The node that `to` names, with its address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<(NodeId, std::net::Ipv4Addr)>,
    /// Numbers of backups to keep. Empty to keep all.
    #[serde(default)]
    pub keep: String,
    /// A user has requested the backup, so it is kept for longer.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_manual: bool,
    /// Names of backups that the swarm has written to the target. One that lacks any is not mounted, or was emptied.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub expected: Vec<String>,
    /// Keys for the target.
    pub access: BackupAccess,
    /// Mounted volumes record their changes after the backup.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_history: bool,
    /// Store the output of a command instead of the volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dump: Option<ContainerCommand>,
    /// The command that locks the database during the last pass.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lock: Option<ContainerCommand>,
    /// The files that the node must have. Others would be stored as the newest backup.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub claims: Vec<crate::stamp::VolumeClaim>,
}

/// A command for a backup.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ContainerCommand {
    /// Name of the container.
    pub container: String,
    /// The command for the container's shell.
    pub command: String,
}

/// The content of a secret for backups, and the swarm that has it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct BackupAccess {
    /// Text from which the key of the backups is derived.
    pub key: Secret,
    /// Other keys that version 0.1.0 took from the same secret. Backups that were made with one of them keep it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former_keys: Vec<Secret>,
    /// URL of the object store. Empty means that of AWS.
    #[serde(default)]
    pub endpoint: String,
    /// Region of the object store.
    #[serde(default)]
    pub region: String,
    /// ID of the access key.
    #[serde(default)]
    pub id: String,
    /// The secret access key.
    #[serde(default)]
    pub secret: Secret,
    /// Token of temporary access keys.
    #[serde(default)]
    pub token: Secret,
    /// Further certificate authorities for the object store: the path of their file on the node.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub ca_bundle: String,
    /// The origin of the swarm that writes. It must stop when another one has replaced it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub swarm: Option<OriginId>,
}

impl BackupAccess {
    /// Reads the content of a secret: only the key, or lines such as `AWS_ACCESS_KEY_ID=…` with the key as `SKEP_BACKUP_KEY`. `to` is the
    /// target.
    ///
    /// # Errors
    /// Returns a text that names the wrong line, but not its content.
    pub fn read(content: &[u8], to: &str) -> Result<Self, String> {
        let file = KeyFile::read(content)?;
        for (name, value) in [("AWS_ACCESS_KEY_ID", &file.id), ("AWS_SECRET_ACCESS_KEY", &file.secret)] {
            if to.starts_with("s3://") && value.is_empty() {
                return Err(format!("{name} is missing"));
            }
        }
        let former_keys = file.former_keys(content).into_iter().map(Secret).collect();
        let KeyFile { key, stacks_key: _, target: _, endpoint, region, id, secret, token, ca_bundle } = file;
        Ok(Self {
            key: key.into(),
            former_keys,
            endpoint,
            region,
            id,
            secret: secret.into(),
            token: token.into(),
            ca_bundle,
            swarm: None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: &str = "0123456789abcdef0123456789abcdef";

    #[test]
    fn secret_contains_the_key_or_settings() {
        let read = |text: &str, to: &str| BackupAccess::read(text.as_bytes(), to);
        for text in [format!("{KEY}\n"), format!("# comment\n\nSKEP_BACKUP_KEY='{KEY}'\n")] {
            assert_eq!(read(&text, "/mnt").map(|access| access.key.0), Ok(KEY.to_owned()));
        }
        // Text in base64 can end with the sign that separates names from values.
        assert_eq!(read(&format!("{KEY}=="), "/mnt").map(|access| access.key.0), Ok(format!("{KEY}==")));
        let all = format!("SKEP_BACKUP_KEY={KEY}\nAWS_ACCESS_KEY_ID = id\nAWS_SECRET_ACCESS_KEY=a=b\nAWS_REGION=eu-1\n");
        let access = read(&all, "s3://b").expect("valid");
        assert_eq!((&*access.id, &*access.secret, &*access.region), ("id", "a=b", "eu-1"));
        for (text, to, expected) in [
            ("", "/mnt", "SKEP_BACKUP_KEY is missing"),
            ("AWS_REGION=x", "/mnt", "SKEP_BACKUP_KEY is missing"),
            ("short", "/mnt", "the key has only 5 characters"),
            (KEY, "s3://b", "AWS_ACCESS_KEY_ID is missing"),
            ("AWS_REGION=x\nhidden=1", "s3://b", "line 2 is neither"),
        ] {
            let error = read(text, to).expect_err(text);
            assert!(error.starts_with(expected) && !error.contains("hidden"), "{error}");
        }
        assert!(BackupAccess::read(&[0xff], "/mnt").is_err());
    }
}
