//! Recognises reasons in the texts of Docker and of Skep 0.2.0, which send no types. These texts do not follow today's wording.

use super::{Reason, Wait};
use crate::control::ControlError;

const REASONS: [(&str, Reason); 8] = [
    ("does not have a leader", Reason::NoLeader),
    ("the connection to the leader was lost", Reason::AnswerLost),
    ("page not found", Reason::NoSuchCall),
    ("has no deploy", Reason::NoDeploy),
    ("add --alone", Reason::OtherVolume),
    ("has no volume", Reason::VolumeMissing),
    ("--replace", Reason::VolumeExists),
    ("grown too much", Reason::Outgrown),
];

impl Reason {
    /// Returns the reason of an error that has come without one.
    #[must_use]
    pub fn of_released(message: &str) -> Option<Self> {
        REASONS.iter().find(|(text, _)| message.contains(text)).map(|(_, reason)| *reason)
    }
}

impl ControlError {
    /// Returns the text without the prefix of gRPC, which only Docker's clients expect.
    #[must_use]
    pub fn plain(&self) -> &str {
        match self.message.strip_prefix("rpc error: ").and_then(|rest| rest.split_once(" desc = ")) {
            Some((_, plain)) => plain,
            None => &self.message,
        }
    }
}

impl Wait {
    /// Returns the wait of a pending task whose error has come without one.
    #[must_use]
    pub fn of_released(error: &str) -> Self {
        if error.starts_with("no suitable node") {
            if error.contains("insufficient resources") { Self::Resources } else { Self::Node }
        } else if error.starts_with("waiting for ") && error.contains(" its volume") {
            if error.contains(", until ") { Self::VolumesOrTimeout } else { Self::Volumes }
        } else {
            Self::Other
        }
    }
}
