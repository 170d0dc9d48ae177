//! `--network container:NAME|ID`: containers that share the network namespace, host name and resolver of another
//! container.

use std::path::PathBuf;
use std::sync::Arc;

use skep_types::container::{ContainerState, CreateContainer};
use skep_types::host::ImageInfo;

use super::{Container, ContainerRecord};
use crate::Engine;
use crate::error::{Result, conflict, internal, invalid};

const PREFIX: &str = "container:";

/// Returns the container that a network mode refers to, if any.
pub(super) fn target(mode: &str) -> Option<&str> {
    mode.strip_prefix(PREFIX)
}

/// Rejects options that conflict with a shared network, with Docker's texts.
pub(super) fn check(request: &CreateContainer, image: &ImageInfo) -> Result<()> {
    let (config, host) = (&request.config, &request.host);
    let conflicts = [
        (!config.hostname.is_empty(), "hostname and the network mode"),
        (!host.dns.is_empty(), "dns and the network mode"),
        (!host.extra_hosts.is_empty(), "custom host-to-IP mapping and the network mode"),
        (!host.ports.is_empty() || host.publish_all, "port publishing and the container type network mode"),
        // A container that is created again from the output of `inspect` has the ports of its image.
        (
            config.exposed_ports.iter().any(|port| !image.exposed_ports.contains(port)),
            "port exposing and the container type network mode",
        ),
    ];
    match conflicts.iter().find(|(met, _)| *met) {
        Some((_, what)) => Err(invalid(format!("conflicting options: {what}"))),
        None => Ok(()),
    }
}

/// Network settings of the other container.
pub(super) struct SharedNetwork {
    /// Path of the network namespace; `None` for the host's.
    pub(super) netns: Option<PathBuf>,
    /// Its host name.
    pub(super) hostname: String,
    /// Directory with the generated `/etc` files.
    pub(super) etc: PathBuf,
}

impl Engine {
    /// Replaces the container's name in the network mode with its full ID, which `inspect` shows. A container that does
    /// not exist yet is looked up at the start.
    pub(super) fn resolve_mode(&self, mode: &str) -> String {
        let found = target(mode).and_then(|name| self.find(name).ok());
        found.map_or_else(|| mode.to_owned(), |c| format!("{PREFIX}{}", c.id))
    }

    /// Returns the settings of the container whose network is shared, or `None` if the container has its own network.
    ///
    /// # Errors
    /// 500 if the other container does not exist; 409 if it is not running or is this container.
    pub(super) fn lender(&self, container: &Container, record: &ContainerRecord) -> Result<Option<SharedNetwork>> {
        let Some(name) = target(&record.info.host.network_mode) else { return Ok(None) };
        // A 404 would mean that the container to be started is missing.
        let other = self.find(name).map_err(|e| internal("joining network namespace of container", e.message))?;
        if other.id == container.id {
            return Err(conflict("cannot join own network namespace"));
        }
        match other.info().state {
            ContainerState::Running => {}
            ContainerState::Restarting => {
                return Err(conflict(format!("container {} is restarting, wait until the container is running", other.id)));
            }
            state => {
                let cause = format!("container {} is {}", other.info().name, state.as_str());
                return Err(conflict(format!("cannot join network namespace of a non running container: {cause}")));
            }
        }
        self.lent(&other).map(Some)
    }

    fn lent(&self, other: &Arc<Container>) -> Result<SharedNetwork> {
        let record = other.record();
        if let Some(next) = self.lender(other, &record)? {
            return Ok(next);
        }
        let netns = record.sandbox.as_ref().map(|s| s.netns.clone());
        Ok(SharedNetwork { netns, hostname: self.hostname(other, &record), etc: other.etc() })
    }
}
