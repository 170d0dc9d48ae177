//! Proofs: trials that show whether the last backups of an application restore, and whether its services start from them.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::Time;

/// The stack in which proofs run, one at a time.
pub const STACK: &str = "skep-proof";

/// The latest proof of a volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proof {
    /// Its start.
    pub at: Time,
    /// Its result.
    pub outcome: ProofOutcome,
}

/// The result of a [`Proof`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProofOutcome {
    /// The files were restored, and their service has passed the checks of a deploy.
    Started,
    /// The files were restored. No service was started on them, for this reason.
    Restored(String),
    /// It could not run, for this reason.
    Skipped(String),
    /// The backup is useless, for this reason.
    Failed(String),
}

impl ProofOutcome {
    /// True if the backup has passed all checks that apply to it.
    #[must_use]
    pub fn has_passed(&self) -> bool {
        matches!(self, Self::Started | Self::Restored(_))
    }

    /// Returns its name in the API.
    #[must_use]
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Started => "started",
            Self::Restored(_) => "restored",
            Self::Skipped(_) => "skipped",
            Self::Failed(_) => "failed",
        }
    }
}

impl fmt::Display for ProofOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Started => write!(f, "the backup restores, and its service starts from it"),
            Self::Restored(cause) => write!(f, "the backup restores; no service was started, because {cause}"),
            Self::Skipped(cause) => write!(f, "it could not run: {cause}"),
            Self::Failed(cause) => write!(f, "it has failed: {cause}"),
        }
    }
}
