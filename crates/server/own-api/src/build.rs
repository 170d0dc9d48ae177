//! `build`: the events of a build, one in each line.

use serde::{Deserialize, Serialize};

/// An event of a build.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "lowercase")]
pub enum BuildLine {
    /// The Dockerfile was read.
    Planned {
        /// Number of instructions with a step.
        steps: usize,
    },
    /// A step has started.
    Started {
        /// Number of the step.
        step: u64,
        /// Empty for internal steps.
        name: String,
    },
    /// A step has transferred data.
    Transferred {
        /// Number of the step.
        step: u64,
        /// Name of the transfer.
        what: String,
        /// Bytes so far.
        current: u64,
        /// 0 if it is unknown.
        total: u64,
    },
    /// The command of a step has written text.
    Output {
        /// Number of the step.
        step: u64,
        /// True for standard error.
        stderr: bool,
        /// Any part of the output.
        text: String,
    },
    /// A step has ended.
    Ended {
        /// Number of the step.
        step: u64,
        /// True if the cache had its result.
        cached: bool,
        /// Empty after success.
        error: String,
    },
    /// A warning about the Dockerfile.
    Warning {
        /// Its text.
        message: String,
        /// First and last line.
        lines: Option<(u32, u32)>,
    },
    /// A piece of the archive with the result.
    Files {
        /// Base64.
        data: String,
    },
    /// The build has succeeded.
    Built {
        /// ID of the image. Empty if none was stored.
        image: String,
    },
    /// The build has failed.
    Failed {
        /// The error.
        message: String,
        /// Exit code of the command.
        code: Option<i32>,
        /// Ranges of lines in the Dockerfile.
        lines: Vec<(u32, u32)>,
    },
    /// An event of a later release.
    #[serde(other)]
    Unknown,
}
