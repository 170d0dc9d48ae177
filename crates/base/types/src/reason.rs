//! Causes of errors and waits on which code decides. They travel beside the text, so that better wording changes no behaviour.

mod texts;

use serde::{Deserialize, Serialize};

/// The cause of a refused request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Reason {
    /// The managers have no leader.
    NoLeader,
    /// The request was sent to the leader, and may have been executed.
    AnswerLost,
    /// The daemon does not have this call.
    NoSuchCall,
    /// The stack has no deploy.
    NoDeploy,
    /// The node has no volume of this name.
    VolumeMissing,
    /// The destination has another volume of this name.
    VolumeExists,
    /// The backups of a volume that is used together with the requested one cannot be read.
    OtherVolume,
    /// The files need larger blocks than the copy has.
    Outgrown,
    /// A reason of a later release.
    #[serde(other)]
    Other,
}

impl Reason {
    /// True if the request may succeed after the managers have elected a leader.
    #[must_use]
    pub fn is_election(self) -> bool {
        matches!(self, Self::NoLeader | Self::AnswerLost)
    }
}

/// The need of a task that cannot be assigned yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Wait {
    /// Any node that meets its requirements.
    Node,
    /// The same, and some nodes lack only resources.
    Resources,
    /// The node with its volumes.
    Volumes,
    /// The same, but after a time it starts elsewhere without the files.
    VolumesOrTimeout,
    /// Another task, or the node that it is bound to.
    #[serde(other)]
    Other,
}

impl Wait {
    /// True if the task waits for the node with its volumes.
    #[must_use]
    pub fn is_for_volumes(self) -> bool {
        matches!(self, Self::Volumes | Self::VolumesOrTimeout)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::object::{TaskState, TaskStatus};

    #[test]
    fn type_decides_and_text_only_without_it() {
        let err = Some("waiting for node1, which has its volume pg and is down, until 14:04:05 UTC".to_owned());
        let status = TaskStatus { state: TaskState::Pending, err, ..TaskStatus::default() };
        assert_eq!(status.waits_for(), Some(Wait::VolumesOrTimeout));
        assert_eq!(TaskStatus { wait: Some(Wait::Node), ..status.clone() }.waits_for(), Some(Wait::Node));
        assert_eq!(TaskStatus { state: TaskState::Shutdown, ..status }.waits_for(), None);
    }
}
