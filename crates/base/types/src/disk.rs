//! The disks of a node. They can fill up or fail while the node stays ready.

use crate::object::{Node, NodeDescription};

/// The state of a node's disks, from the best to the worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DiskHealth {
    /// They have room.
    Works,
    /// See [`crate::host::low_space`].
    AlmostFull,
    /// See [`NodeDescription::has_full_disk`].
    Full,
    /// They return errors, or have become read-only.
    Failing,
}

impl DiskHealth {
    /// True if a task or a copy can expect to store its files.
    #[must_use]
    pub fn is_writable(self) -> bool {
        self < Self::Full
    }

    /// Name in events, which leave out the early warning.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Works | Self::AlmostFull => "ok",
            Self::Full => "full",
            Self::Failing => "failing",
        }
    }
}

impl NodeDescription {
    /// Returns the state of the disks with the daemon's data.
    #[must_use]
    pub fn disk(&self) -> DiskHealth {
        if !self.disk_error.is_empty() {
            DiskHealth::Failing
        } else if self.has_full_disk {
            DiskHealth::Full
        } else if self.disk_warning.is_empty() {
            DiskHealth::Works
        } else {
            DiskHealth::AlmostFull
        }
    }

    /// Describes that state, with the error or the largest data. `None` if the disks work and have room.
    #[must_use]
    pub fn disk_state(&self) -> Option<String> {
        let (state, details) = match self.disk() {
            DiskHealth::Works => return None,
            DiskHealth::AlmostFull => ("almost full", &self.disk_warning),
            DiskHealth::Full => ("full", &self.disk_warning),
            DiskHealth::Failing => ("failing", &self.disk_error),
        };
        Some(if details.is_empty() { state.to_owned() } else { format!("{state} ({details})") })
    }
}

impl Node {
    /// True if the node could write to these volumes, as far as its disks are concerned.
    pub fn has_working_disks<'a>(&self, volumes: impl IntoIterator<Item = &'a String>) -> bool {
        self.description.disk() != DiskHealth::Failing
            && !volumes.into_iter().any(|name| self.volume(name).is_some_and(|volume| volume.has_failed))
    }
}
