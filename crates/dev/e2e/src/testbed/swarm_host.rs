//! Test hosts with swarm sockets.

use std::path::PathBuf;
use std::process::Command;

use skep_playground::{PlaygroundConfig, SwarmSockets};
use skep_testkit::images::{archive, busybox};
use skep_testkit::skip;

use super::{Testbed, binary};

/// Lets the swarm socket accept everything that the socket of one host accepts.
const ALLOW_ALL: &str = "--swarm-host-allow=binds,devices,privileged,networks";

fn with_swarm_sockets(place: PlaygroundConfig) -> PlaygroundConfig {
    PlaygroundConfig { swarm_sockets: SwarmSockets::Beside, ..place }
}

impl Testbed {
    /// Starts a swarm whose managers have swarm sockets. Only the first host has the image `busybox`. Returns `None` if this machine
    /// cannot run the hosts.
    ///
    /// # Panics
    /// If the swarm cannot be formed.
    #[must_use]
    pub fn swarm_host(hosts: u8, managers: usize, flags: impl FnOnce(&PlaygroundConfig) -> Vec<String>) -> Option<Self> {
        let (None, Some(busybox)) = (crate::missing(), busybox()) else {
            skip(crate::missing().unwrap_or("needs the static busybox"));
            return None;
        };
        let bed = Self::start(binary(), hosts, with_swarm_sockets, flags);
        bed.form_with_defaults(managers);
        bed.load_on("manager", archive(&busybox, "busybox:latest"));
        Some(bed)
    }

    /// Starts the host for a test of containers. With the variable `SKEP_SWARM_HOST`, the host is a manager, and all clients of the
    /// test use its swarm socket.
    ///
    /// # Panics
    /// If the host cannot be made.
    #[must_use]
    pub fn one_host(flags: impl FnOnce(&PlaygroundConfig) -> Vec<String>) -> Self {
        if std::env::var_os("SKEP_SWARM_HOST").is_none() {
            return Self::bare_with(1, flags);
        }
        let mut bed = Self::start(binary(), 1, with_swarm_sockets, |place| [flags(place), vec![ALLOW_ALL.to_owned()]].concat());
        bed.form_with_defaults(1);
        bed.playground.place.swarm_sockets = SwarmSockets::Instead;
        bed
    }

    /// True if this is a test of one host whose clients use the swarm socket.
    #[must_use]
    pub fn is_swarm_host(&self) -> bool {
        self.playground.place.swarm_sockets == SwarmSockets::Instead
    }

    /// Returns the text that a test expects: that of one host, or a documented difference of the swarm socket.
    #[must_use]
    pub fn expected<'a>(&self, of_one_host: &'a str, of_swarm_socket: &'a str) -> &'a str {
        if self.is_swarm_host() { of_swarm_socket } else { of_one_host }
    }

    /// Returns the path of a manager's swarm socket.
    #[must_use]
    pub fn swarm_socket(&self, manager: &str) -> PathBuf {
        self.host(manager).swarm_socket(&self.playground.place)
    }

    /// Returns the value of `DOCKER_HOST` for a manager's swarm socket.
    #[must_use]
    pub fn swarm_address(&self, manager: &str) -> String {
        format!("unix://{}", self.swarm_socket(manager).display())
    }

    /// Returns the command of the test's client for a manager's swarm socket.
    #[must_use]
    pub fn swarm_command(&self, manager: &str, args: &[&str]) -> Command {
        let mut command = self.command(manager, args);
        command.env("DOCKER_HOST", self.swarm_address(manager));
        command
    }
}
