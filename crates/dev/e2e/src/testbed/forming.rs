//! Makes a swarm of the hosts of a test.

use skep_playground::network::NetworkKind;

use super::Testbed;
use crate::{that, wait};

impl Testbed {
    /// Starts hosts without a swarm on a kind of network. Public addresses are the same for all tests, so it must be
    /// [isolated](crate::is_isolated).
    #[must_use]
    pub fn on(network: NetworkKind, hosts: u8) -> Self {
        Self::start(super::binary(), hosts, |place| place.on(network), |_place| Vec::new())
    }

    /// Starts hosts and calls [`Testbed::form`].
    #[must_use]
    pub fn swarm(hosts: u8, managers: usize) -> Self {
        let bed = Self::bare(hosts, &[]);
        bed.form(managers);
        bed
    }

    /// Starts hosts and calls [`Testbed::form_with_defaults`].
    #[must_use]
    pub fn swarm_with_defaults(hosts: u8, managers: usize) -> Self {
        let bed = Self::bare(hosts, &[]);
        bed.form_with_defaults(managers);
        bed
    }

    /// Forms a swarm in which a node is down after 15 s instead of 3 s, so that a busy machine does not look like a failed host.
    pub fn form(&self, managers: usize) {
        self.form_with_defaults(managers);
        self.skep("manager", &["swarm", "update", "--dispatcher-heartbeat", "25s"]).ok();
    }

    /// Forms a swarm with the default heartbeat, for tests of failures and for benchmarks. The first `managers` hosts are managers.
    /// Waits until all nodes are ready.
    ///
    /// # Panics
    /// If that fails.
    pub fn form_with_defaults(&self, managers: usize) {
        self.runtime.block_on(self.playground.form(managers)).unwrap_or_else(|e| panic!("form the swarm: {e}"));
        wait("all nodes to be ready", || {
            let nodes = self.api("manager", "GET", "/nodes", None)?;
            let ready = nodes.as_array().into_iter().flatten().filter(|node| node["Status"]["State"] == "ready");
            that(ready.count() == self.playground.hosts.len(), &nodes)
        });
    }
}
