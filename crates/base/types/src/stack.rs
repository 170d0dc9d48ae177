//! A stack with its versions, as the managers store it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::deploy::{DeployState, StepDependency};
use crate::file::Bytes;
use crate::history::ChangeKind;
use crate::image::ImagePin;
use crate::spec::{NetworkSpec, ServiceSpec};
use crate::{NetworkId, ServiceId, Time};

/// Label of a secret or config with its key in the Compose file. All versions of the object have this label.
pub const KEY_LABEL: &str = "com.skep.stack.key";
/// Label of a secret or config with the digest of its content.
pub const DIGEST_LABEL: &str = "com.skep.stack.digest";
/// Label of a service that `stack stop` has stopped, with its number of replicas. A global service with it has no tasks. With 0, it only
/// ends the sleep of a service, and the managers remove it.
pub const STOPPED_LABEL: &str = "com.skep.stopped";
/// The label of a service whose files request `start-first`. Its spec does not show whether that order is only the default.
pub const START_FIRST_LABEL: &str = "com.skep.start-first";
/// Label of a volume that an image declares, with its path.
pub const IMAGE_VOLUME_LABEL: &str = "com.skep.image-volume";
/// Label of a service with paths that all nodes share, separated by commas.
pub const SHARED_PATHS_LABEL: &str = "com.skep.shared-paths";
/// Label of a service with the ID of the only node that opens its ingress ports on loopback addresses.
pub const LOOPBACK_LABEL: &str = "com.skep.loopback";
/// Label of a job of `service run` with the stack of its service. With Docker's label for stacks, deploys would record and prune the job.
pub const RUN_STACK_LABEL: &str = "com.skep.run.stack";
/// Start of the name of the container that puts the first files into a volume. The name of the volume follows.
pub const FILL_PREFIX: &str = "skep-fill-";
/// Directory of the volume in that container.
pub const FILL_ROOT: &str = "files";
/// Label of the configs in which the first release stored its deploys. Its value is the number of the deploy.
pub const FIRST_DEPLOY_LABEL: &str = "com.skep.stack.deploy";

/// A row of the table of stacks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredStack {
    /// Name of the stack.
    pub name: String,
    /// The images of its versions that no registry has, each with its name. Managers read them after each change of the tables.
    pub images: Vec<(ImagePin, String)>,
    /// The images from registries that `skep up` has deployed in its versions, each as `NAME@DIGEST`.
    pub pulled: Vec<String>,
    /// The dependencies of its services, for a start on other hosts.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub after: BTreeMap<String, Vec<StepDependency>>,
    /// The compressed [`Stack`].
    pub packed: Bytes,
}

/// The versions of a stack.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Stack {
    /// Oldest first. The first one has a change for each service of its time.
    pub versions: Vec<StackVersion>,
    /// The networks that the versions use. A rollback creates those again that were removed.
    pub networks: Vec<StackNetwork>,
    /// Time at which the versions were stored. Later changes are in the histories of the services.
    pub stored: Time,
}

impl Stack {
    /// Returns the version with a number or an ID, to which a rollback of the stack with this name can return.
    ///
    /// # Errors
    /// There is none, or it has failed.
    pub fn target(&self, stack: &str, target: &str) -> Result<&StackVersion, String> {
        let is_it = |version: &&StackVersion| version.started.0.to_string() == target || version.number.to_string() == target;
        let none = || format!("stack {stack} has no deploy {target:?}; see `stack history {stack}`");
        self.versions.iter().find(is_it).ok_or_else(none)?.unless_failed(stack)
    }

    /// Returns the last instant of a [target](Self::target), or without one, the instant before the latest deploy. A deploy that has failed
    /// counts, because its migration may have run. Scaling does not, because it has changed no data.
    ///
    /// # Errors
    /// There is no such version, or no later one.
    pub fn time_of_data(&self, stack: &str, target: &str) -> Result<Time, String> {
        let mut deploys = self.versions.iter().skip(1).filter(|version| !version.has_same_files);
        let undone = match target {
            "" => deploys.next_back(),
            _ => self.target(stack, target).map(|kept| deploys.find(|version| version.number > kept.number))?,
        };
        let none =
            || format!("stack {stack} has no deploy to take back: choose a time with skep stack restore --at TIME {stack}");
        // Whole seconds would stand for all of that second.
        let before = |started: Time| [1, 2].map(|nanos| Time(started.0 - nanos)).into_iter().find(|time| time.is_exact());
        undone.and_then(|version| before(version.started)).ok_or_else(none)
    }

    /// Returns the latest version whose deploy is complete.
    #[must_use]
    pub fn current(&self) -> Option<&StackVersion> {
        self.versions.iter().rfind(|version| matches!(version.state, None | Some(DeployState::Succeeded)))
    }

    /// Returns the latest version. A failed deploy stays the latest until other files are deployed.
    #[must_use]
    pub fn latest(&self) -> Option<&StackVersion> {
        let failed = self.versions.iter().rfind(|version| !version.has_same_files).filter(|version| version.has_failed());
        failed.or(self.versions.last())
    }

    /// Returns all specs that the versions name.
    pub fn specs(&self) -> impl Iterator<Item = &ServiceSpec> {
        self.versions.iter().flat_map(|version| &version.changes).map(|change| &*change.spec)
    }
}

/// A network with the ID by which specs name it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StackNetwork {
    /// The ID in the specs. The network of this name may have another one.
    pub id: NetworkId,
    /// Its settings.
    pub spec: NetworkSpec,
}

/// The result of one deploy.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct StackVersion {
    /// Its number, which does not change once the version is stored.
    pub number: u64,
    /// Start of the deploy. It also identifies the version, because all changes pass through one log.
    pub started: Time,
    /// `None` if a client has changed the services one by one.
    pub state: Option<DeployState>,
    /// Name of the user, or else of the client. Empty if a client has changed the services one by one.
    pub author: String,
    /// The Git commit of the files, if they have one.
    pub commit: String,
    /// Number of the version to which a rollback has returned.
    pub restores: Option<u64>,
    /// It has only scaled, restarted or protected the services. Their files have not changed.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_same_files: bool,
    /// The differences from the previous version.
    pub changes: Vec<VersionChange>,
}

impl StackVersion {
    /// Returns this version of the stack with this name, if a rollback can return to it.
    ///
    /// # Errors
    /// It has failed.
    pub fn unless_failed(&self, stack: &str) -> Result<&Self, String> {
        let failed =
            || format!("deploy {} of stack {stack} has failed: choose another one from `stack history {stack}`", self.number);
        if self.has_failed() { Err(failed()) } else { Ok(self) }
    }

    /// True if the deploy was taken back, or is being taken back.
    #[must_use]
    pub fn has_failed(&self) -> bool {
        matches!(self.state, Some(DeployState::Reverting | DeployState::Failed))
    }
}

/// A service in a version.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionChange {
    /// ID of the service. Zero if it is not known.
    pub service: ServiceId,
    /// Kind of the change.
    pub kind: ChangeKind,
    /// The spec after the change. For a removal, the last spec.
    pub spec: Box<ServiceSpec>,
    /// The managers have taken the change back.
    #[serde(default)]
    pub is_reverted: bool,
    /// The change was made by an earlier version that is no longer listed.
    #[serde(default)]
    pub is_inherited: bool,
}
