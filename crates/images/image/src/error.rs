//! Errors of the image store. Errors that users can cause have Docker's texts.

use std::io;
use std::path::PathBuf;

use skep_dockerfile::{Fault, Platform};
use skep_types::control::{Code, ControlError};
use skep_types::reference::InvalidReference;

use crate::platform::host_platform;
use crate::registry::{LIMITED, Unreachable};

/// An error of the image store.
#[derive(Debug, thiserror::Error)]
pub enum ImageError {
    /// Malformed reference (400).
    #[error(transparent)]
    Reference(#[from] InvalidReference),
    /// No image matches (404).
    #[error("No such image: {0}")]
    NoSuchImage(String),
    /// No image has the name to push (404).
    #[error("An image does not exist locally with the tag: {0}")]
    NotLocal(String),
    /// The repository exists, but has no such tag or digest (404).
    #[error("manifest for {0} not found: manifest unknown: manifest unknown")]
    ManifestUnknown(String),
    /// The server has no file at this URL (404).
    #[error("{0} returned 404 Not Found")]
    NoSuchFile(String),
    /// The repository has no manifest with this digest (404).
    #[error("{0}: not found")]
    DigestUnknown(String),
    /// The registry lacks a blob that a manifest refers to (404).
    #[error("blob {0} is missing in the registry")]
    BlobUnknown(String),
    /// The repository does not exist, or the user may not read it (404).
    #[error("pull access denied for {0}, repository does not exist or may require 'docker login'")]
    PullDenied(String),
    /// The registry rejected the credentials (401).
    #[error("{0}")]
    Unauthorized(String),
    /// The registry denied the push (403).
    #[error("push access denied for {0}: requested access to the resource is denied")]
    PushDenied(String),
    /// The index has no manifest for this host's platform (404).
    #[error("no matching manifest for {0} in the manifest list entries")]
    NoPlatform(String),
    /// The image is for another platform than the requested one (404).
    #[error(
        "image with reference {name} was found but its platform ({found}) does not match the specified platform ({requested})"
    )]
    OtherPlatform {
        /// Name as in the request.
        name: String,
        /// Platform of the image.
        found: String,
        /// Requested platform.
        requested: String,
    },
    /// The image is in use or has several names (409).
    #[error("conflict: unable to {what} {id} ({must}) - {why}")]
    Conflict {
        /// `delete` or `remove`.
        what: &'static str,
        /// Short ID or name of the image.
        id: String,
        /// Docker's hint on whether `--force` helps.
        must: &'static str,
        /// Docker's reason.
        why: String,
    },
    /// Malformed or inconsistent input (400).
    #[error("invalid {what}: {why}")]
    Invalid {
        /// Kind of input.
        what: String,
        /// Description of the problem.
        why: String,
    },
    /// Rejected request (400) with exactly Docker's text.
    #[error("{0}")]
    Rejected(String),
    /// An image cannot be saved, because one of its files is damaged or missing.
    #[error("save image {name}: its file {} {problem} pull or load the image again, or build it with --pull", .file.display())]
    Damaged {
        /// Name as in the request.
        name: String,
        /// Path of the blob.
        file: PathBuf,
        /// State of the file, and the steps before the repair.
        problem: &'static str,
    },
    /// A request to a registry failed.
    #[error("{operation} {object}")]
    Registry {
        /// Attempted operation.
        operation: &'static str,
        /// Object of the operation.
        object: String,
        /// Underlying error.
        #[source]
        cause: Box<dyn std::error::Error + Send + Sync>,
    },
    /// A file operation failed.
    #[error("{operation} {object}")]
    Io {
        /// Attempted operation.
        operation: &'static str,
        /// Object of the operation.
        object: String,
        /// Underlying error.
        #[source]
        cause: io::Error,
    },
}

impl From<Fault> for ImageError {
    fn from(fault: Fault) -> Self {
        Self::Rejected(fault.message)
    }
}

impl From<ImageError> for ControlError {
    fn from(error: ImageError) -> Self {
        let code = match error.status() {
            400 => Code::InvalidArgument,
            401 => Code::Unauthenticated,
            403 => Code::PermissionDenied,
            404 => Code::NotFound,
            409 => Code::Conflict,
            _ => Code::Internal,
        };
        Self::new(code, error.chain())
    }
}

impl ImageError {
    pub(crate) fn io(operation: &'static str, object: impl ToString, cause: impl Into<io::Error>) -> Self {
        Self::Io { operation, object: object.to_string(), cause: cause.into() }
    }

    pub(crate) fn registry(
        operation: &'static str,
        object: impl ToString,
        cause: impl Into<Box<dyn std::error::Error + Send + Sync>>,
    ) -> Self {
        Self::Registry { operation, object: object.to_string(), cause: cause.into() }
    }

    /// Returns the error for an index without a manifest for the requested platform, or for this host.
    pub(crate) fn no_platform(requested: Option<&Platform>) -> Self {
        Self::NoPlatform(requested.map_or_else(|| host_platform().to_string(), ToString::to_string))
    }

    /// True if the registry did not answer at all.
    #[must_use]
    pub fn is_unreachable(&self) -> bool {
        let Self::Registry { cause, .. } = self else { return false };
        cause.downcast_ref::<Unreachable>().is_some_and(|e| e.is_silent)
    }

    /// True if another attempt may succeed: the registry or the connection failed, without a limit or a decision of the registry.
    #[must_use]
    pub(crate) fn is_passing(&self) -> bool {
        matches!(self, Self::Registry { cause, .. } if !cause.to_string().starts_with(LIMITED))
    }

    /// Formats the error for a list that shows only its first words: with the reason first.
    #[must_use]
    pub fn brief(&self) -> String {
        match self {
            Self::Registry { cause, .. } => match cause.downcast_ref::<Unreachable>() {
                Some(reason) => format!("{} ({})", reason.brief, self.chain()),
                None => self.chain(),
            },
            _ => self.chain(),
        }
    }

    pub(crate) fn invalid(what: impl ToString, why: impl ToString) -> Self {
        Self::Invalid { what: what.to_string(), why: why.to_string() }
    }

    /// Returns the HTTP status of Docker's API for this error.
    #[must_use]
    pub fn status(&self) -> u16 {
        match self {
            Self::Reference(_) | Self::Invalid { .. } | Self::Rejected(_) => 400,
            Self::Unauthorized(_) => 401,
            Self::PushDenied(_) => 403,
            Self::NoSuchImage(_)
            | Self::NoSuchFile(_)
            | Self::NotLocal(_)
            | Self::ManifestUnknown(_)
            | Self::DigestUnknown(_)
            | Self::BlobUnknown(_) => 404,
            Self::PullDenied(_) | Self::NoPlatform(_) | Self::OtherPlatform { .. } => 404,
            Self::Conflict { .. } => 409,
            Self::Damaged { .. } | Self::Registry { .. } | Self::Io { .. } => 500,
        }
    }

    /// Formats the error and its causes in one line.
    #[must_use]
    pub fn chain(&self) -> String {
        let mut text = self.to_string();
        let mut cause = std::error::Error::source(self);
        while let Some(error) = cause {
            text.push_str(": ");
            text.push_str(&error.to_string());
            cause = error.source();
        }
        if matches!(self, Self::Io { cause, .. } if cause.kind() == io::ErrorKind::StorageFull) {
            text.push_str("; 'docker system df' shows what takes the space, and 'docker image prune -a' removes unused images");
        }
        text
    }
}

/// Result of the image store.
pub(crate) type Result<T> = std::result::Result<T, ImageError>;
