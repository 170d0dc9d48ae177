//! The orders of clients, and their results.

use std::collections::BTreeMap;

use skep_dockerfile::{BuildRequest, Fault};
use skep_image::ImageError;
use skep_types::control::{Code, ControlError};

use crate::gather::PieceOrigin;
use crate::outside::CacheOptions;
use crate::provenance::ProvenanceOptions;

/// A build to plan.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Order {
    /// Address of the main context if the client does not have it: a Git repository or an archive. Empty otherwise.
    pub remote: String,
    /// Contexts that consist of other sources, by name. The main context has an empty name.
    pub sources: BTreeMap<String, PieceOrigin>,
    /// Context that has the Dockerfile. The main context has an empty name.
    pub dockerfile_context: String,
    /// Path of the Dockerfile in that context. Empty means `Dockerfile`.
    pub dockerfile: String,
    /// Options that influence the steps.
    pub request: BuildRequest,
    /// Looks for newer versions of the base images.
    pub pull: bool,
    /// Settings for the containers of `RUN` steps: `shm-size`, `ulimit`, `cgroup-parent`, `memory` and others, by name.
    pub limits: Vec<(String, String)>,
    /// Caches outside of this host.
    pub caches: CacheOptions,
    /// Adds an attestation to the image.
    pub provenance: Option<ProvenanceOptions>,
}

/// Use of a build's result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BuildResultUse {
    /// Store an image with these names.
    Image {
        /// Names with tags; may be empty.
        names: Vec<String>,
        /// Whether their registries get it, too.
        push: Push,
    },
    /// Send the image to the client, as an archive of `docker save`.
    Archive {
        /// Its names in the archive; may be empty.
        names: Vec<String>,
    },
    /// Send the files to the client.
    Files(crate::FileSink),
}

impl BuildResultUse {
    /// Returns the names of the image. Files have none.
    #[must_use]
    pub fn names(&self) -> &[String] {
        match self {
            Self::Image { names, .. } | Self::Archive { names } => names,
            Self::Files(_) => &[],
        }
    }
}

/// How an image gets into the registries of its names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Push {
    /// It does not.
    No,
    /// With its tags.
    Tags,
    /// Without a tag. This host does not store it.
    Digest,
}

/// The result of a build.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Built {
    /// ID of the image. Empty if no output is an image.
    pub image: String,
    /// Digest of its manifest or index, if it has left this host.
    pub digest: Option<String>,
    /// Descriptor of the cache that was written to a directory of the client, as JSON.
    pub cache: Option<String>,
}

/// Why a build failed.
#[derive(Debug, Clone, Default, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct BuildFailure {
    /// Text for the client, as in Docker.
    pub message: String,
    /// Exit code of the program that failed.
    pub code: Option<i32>,
    /// Lines of the Dockerfile to show, as pairs of first and last line, starting with 1.
    pub lines: Vec<(u32, u32)>,
    /// True if the client sent something invalid, such as a Dockerfile with an unknown instruction.
    pub invalid: bool,
}

impl BuildFailure {
    /// Creates a failure from its text, without the logins of URLs.
    #[must_use]
    pub fn new(message: impl Into<String>) -> Self {
        Self { message: skep_types::mask::without_credentials(&message.into()), ..Self::default() }
    }

    /// Creates a failure that the client has caused.
    #[must_use]
    pub fn invalid(message: impl Into<String>) -> Self {
        Self { invalid: true, ..Self::new(message) }
    }

    /// Sets the lines of the Dockerfile, unless they are known already.
    pub(crate) fn at(mut self, lines: Option<(u32, u32)>) -> Self {
        if self.lines.is_empty() {
            self.lines.extend(lines);
        }
        self
    }
}

impl From<ImageError> for BuildFailure {
    fn from(error: ImageError) -> Self {
        Self { invalid: error.status() == 400, ..Self::new(error.chain()) }
    }
}

impl From<BuildFailure> for ControlError {
    fn from(failure: BuildFailure) -> Self {
        Self::new(if failure.invalid { Code::InvalidArgument } else { Code::Internal }, failure.message)
    }
}

impl From<Fault> for BuildFailure {
    fn from(fault: Fault) -> Self {
        Self::invalid(fault.message).at(fault.lines)
    }
}
