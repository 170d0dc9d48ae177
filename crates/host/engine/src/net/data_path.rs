//! The UDP port of overlay networks and of the routing mesh (`--data-path-port`), if another engine on the host uses the same one.
//!
//! The kernel allows one VXLAN device for each combination of port and network identifier, and every swarm begins with the same
//! identifiers. Two swarms on one host therefore need different ports.

use std::sync::atomic::{AtomicU16, Ordering};

use skep_host_api::net::KernelError;
use skep_netplan::nft::Family;
use skep_netplan::state::LinkKind;
use skep_netplan::{Instance, NetworkStep, Ns};

use super::core::Core;
use super::{NetError, NetworkManager};

/// Docker's default port.
const DEFAULT: u16 = 4789;
/// Number of consecutive ports that a swarm uses: for VXLAN, for the tunnel of encrypted networks, and inside this tunnel.
const PORTS: u16 = 3;
/// Lowest network identifier of a swarm.
const FIRST_VNI: u32 = 4096;

/// Port of the routing mesh if its link cannot be created because another engine uses the port; otherwise 0.
#[derive(Debug, Default)]
pub(super) struct BlockedPort(AtomicU16);

impl BlockedPort {
    /// Returns a warning for `docker info`.
    pub(super) fn warning(&self) -> Option<String> {
        let port = Some(self.0.load(Ordering::Relaxed)).filter(|port| *port != 0)?;
        Some(format!("WARNING: {}", text(port)))
    }
}

fn text(port: u16) -> String {
    format!(
        "UDP port {port} is used by the swarm of another engine on this host. Published ports do not respond through other nodes, and \
         containers on overlay networks may not start. Stop the other engine, or create the swarm again with another --data-path-port"
    )
}

/// True if the link of the routing mesh was not created because the kernel has an equal one.
pub(super) fn is_blocked(mesh: &str, steps: &[NetworkStep], done: &[Result<(), KernelError>]) -> bool {
    steps.iter().zip(done).any(|(step, result)| {
        let exists = |e: &KernelError| e.cause.kind() == std::io::ErrorKind::AlreadyExists;
        matches!(step, NetworkStep::AddLink(name, _) if name == mesh) && result.as_ref().is_err_and(exists)
    })
}

/// True if a step can only succeed with the link of the routing mesh.
pub(super) fn concerns(step: &NetworkStep, mesh: &str) -> bool {
    let is_link = matches!(step, NetworkStep::AddLink(name, _) if name == mesh);
    // Only the routing mesh has a table of this family, at the egress hook of its link.
    is_link || step.needs_link(mesh) || matches!(step, NetworkStep::Nft(Family::Netdev, ..))
}

/// Returns the port for a new swarm. `requested` is 0 if the user has chosen none. `used` are the ports of other engines.
fn choose(requested: u16, used: &[u16]) -> Result<u16, NetError> {
    let is_free = |port: u16| used.iter().all(|other| port.abs_diff(*other) >= PORTS);
    if requested != 0 {
        let taken = || NetError::Invalid(format!("--data-path-port {requested}: {}", text(requested)));
        return if is_free(requested) { Ok(requested) } else { Err(taken()) };
    }
    let mut ports = (0..=u16::from(Instance::MAX)).map(|n| DEFAULT + n * PORTS);
    ports
        .find(|port| is_free(*port))
        .ok_or_else(|| NetError::Invalid("no port is free for the swarm: set --data-path-port".to_owned()))
}

impl Core {
    /// Records whether the link of the routing mesh is blocked.
    pub(super) fn note_mesh(&self, is_blocked: bool) {
        let port = self.member.as_ref().filter(|_| is_blocked).map_or(0, skep_netplan::host::mesh_port);
        if self.blocked_port.0.swap(port, Ordering::Relaxed) != port && port != 0 {
            tracing::warn!("network: {}", text(port));
        }
    }

    /// True if the link of the routing mesh is missing because of another engine.
    pub(super) fn is_mesh_blocked(&self) -> bool {
        self.blocked_port.0.load(Ordering::Relaxed) != 0
    }
}

impl NetworkManager {
    /// Returns the UDP port for the overlay networks of a new swarm. `requested` is the user's choice, or 0: then it is Docker's default,
    /// or the next free port if another engine on this host uses that.
    ///
    /// # Errors
    /// The user's choice is in use, or the links of the host cannot be listed.
    pub async fn data_path_port(&self, requested: u16) -> Result<u16, NetError> {
        self.with(move |core| {
            let found = core.host.found(&Ns::Host)?;
            let others = found.links.iter().filter(|(name, _)| !found.own.contains(*name));
            let used: Vec<u16> = others
                .filter_map(|(_, (kind, _))| match kind {
                    LinkKind::Vxlan { id, port, .. } if *id >= FIRST_VNI => Some(*port),
                    _ => None,
                })
                .collect();
            let port = choose(requested, &used)?;
            if requested == 0 && port != DEFAULT {
                tracing::warn!(
                    "swarm: another engine on this host uses UDP port {DEFAULT}; this swarm uses port {port}, which must be open between \
                     its nodes"
                );
            }
            Ok(port)
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn port_of_another_engine_is_avoided() {
        assert_eq!(choose(0, &[]).expect("free"), DEFAULT);
        assert_eq!(choose(0, &[4789, 4792]).expect("free"), 4795);
        assert_eq!(choose(7000, &[4789]).expect("free"), 7000);
        for taken in [4789, 4791, 4787] {
            let error = choose(taken, &[4789]).expect_err("in use").to_string();
            assert!(error.contains(&format!("--data-path-port {taken}")), "{error}");
        }
    }

    #[test]
    fn only_the_link_of_the_mesh_may_be_missing() {
        let link = |name: &str| {
            let kind = LinkKind::Vxlan { id: 4096, local: [10, 0, 0, 1].into(), port: 4789, answers: false, learns: false };
            let link = skep_netplan::state::Link { kind, mtu: None, mac: None, master: None, mode: Default::default() };
            NetworkStep::AddLink(name.to_owned(), link)
        };
        let steps = [link("sking"), link("other")];
        let exists = || Err(KernelError::new("create link", "sking", std::io::Error::from(std::io::ErrorKind::AlreadyExists)));
        assert!(is_blocked("sking", &steps, &[exists(), Ok(())]));
        assert!(!is_blocked("sking", &steps, &[Ok(()), exists()]));
        assert!(concerns(&steps[0], "sking") && !concerns(&steps[1], "sking"));
        assert!(concerns(&NetworkStep::Sysctl("net/ipv4/conf/sking/rp_filter".to_owned(), "2".to_owned()), "sking"));
    }
}
