//! Reads the texts that come without a type: those of Docker, and the stored errors of tasks.

use super::{Reason, Wait};
use crate::control::ControlError;

impl Reason {
    /// Returns the reason in one of Docker's texts, which come without a type.
    #[must_use]
    pub fn of_docker(message: &str) -> Option<Self> {
        let known = [("does not have a leader", Self::NoLeader), ("page not found", Self::NoSuchCall)];
        known.into_iter().find(|(text, _)| message.contains(text)).map(|(_, reason)| reason)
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
    /// Returns the wait of a pending task that has only a text: a task of Docker, or one that was stored before 0.3.0.
    #[must_use]
    pub fn of_text(error: &str) -> Self {
        if error.starts_with("no suitable node") {
            if error.contains("insufficient resources") { Self::Resources } else { Self::Node }
        } else if error.starts_with("waiting for ") && error.contains(" its volume") {
            if error.contains(", until ") { Self::VolumesOrTimeout } else { Self::Volumes }
        } else {
            Self::Other
        }
    }
}
