//! Follows the address of this host, and reports addresses that no longer work. One that the operator specified is never changed.

use std::net::{Ipv4Addr, UdpSocket};
use std::sync::{Arc, Weak};
use std::time::Duration;

use skep_agent::Underlay;
use skep_types::control::{AdvertiseFrom, LocalState};
use skep_types::hostport;
use skep_types::spec::Role;

use crate::files::NodeRecord;
use crate::node::NodeContext;
use crate::resume;
use crate::running::RunningNode;

/// Time between two checks.
const INTERVAL: Duration = Duration::from_secs(2);
/// Checks in a row without a session after which a worker names the addresses that it tries.
const UNREACHED: u32 = 5;

/// True if this host has an address. Unlike a list of the interfaces, it costs the same with any number of containers.
pub(crate) fn is_own(addr: Ipv4Addr) -> bool {
    // With `ip_nonlocal_bind`, only the second step fails. It sends nothing.
    let result = UdpSocket::bind((addr, 0)).and_then(|socket| socket.connect((addr, 9)));
    !result.is_err_and(|error| {
        matches!(error.kind(), std::io::ErrorKind::AddrNotAvailable | std::io::ErrorKind::NetworkUnreachable)
    })
}

/// Returns the state with another advertised address. The data path and the listener follow if they have had the old one.
pub(crate) fn with_address(disk: &NodeRecord, new: Ipv4Addr, is_own: bool) -> NodeRecord {
    let replace = |text: &str, addr: Ipv4Addr| format!("{addr}:{}", hostport::split(text).1.unwrap_or("2377"));
    let old = hostport::split(&disk.advertise).0;
    let mut out = NodeRecord { advertise: replace(&disk.advertise, new), ..disk.clone() };
    if disk.data_path.is_some_and(|path| old.parse() == Ok(path)) {
        out.data_path = Some(new);
    }
    if hostport::split(&disk.listen).0 == old {
        out.listen = replace(&disk.listen, if is_own { new } else { Ipv4Addr::UNSPECIFIED });
    }
    out
}

/// Checks the addresses until the node is dropped.
pub(crate) async fn follow(shared: Weak<NodeContext>, underlay: Arc<dyn Underlay>) {
    let Some(mut membership) = shared.upgrade().map(|shared| shared.membership.subscribe()) else { return };
    let mut without_session = 0;
    loop {
        tokio::time::sleep(INTERVAL).await;
        let Some(shared) = shared.upgrade() else { return };
        membership.mark_unchanged();
        if shared.view().state == LocalState::Inactive {
            drop(shared);
            // If the node is dropped, the next round ends.
            let _ = membership.changed().await;
            continue;
        }
        // A change of the membership may take long.
        let Ok(mut slot) = shared.running.try_lock() else { continue };
        let Some(running) = slot.as_mut() else { continue };
        let advertised = hostport::split(&running.disk.advertise).0.parse();
        let may_move = running.disk.advertise_from != AdvertiseFrom::Given && advertised.is_ok_and(|addr| !is_own(addr));
        if may_move && let Some(moved) = moved(&running.disk, &underlay.interfaces()) {
            tracing::warn!(from = running.disk.advertise, to = moved.advertise, "swarm: the address of this host has changed");
            drop(slot);
            if let Err(error) = resume::restart_with(&shared, moved).await {
                tracing::warn!(%error, "swarm: cannot use the new address");
            }
            continue;
        }
        without_session = if *running.agent.connected().borrow() { 0 } else { UNREACHED.min(without_session + 1) };
        let gone = check_own(&shared, running);
        running.agent.report_address(gone.clone().unwrap_or_default());
        let is_alone = without_session == UNREACHED && running.disk.role == Role::Worker;
        let notice = gone.or_else(|| is_alone.then(|| unreached(running))).unwrap_or_default();
        if notice != shared.view().notice {
            if !notice.is_empty() {
                tracing::warn!("swarm: {notice}");
            }
            shared.set_view(|view| view.notice = notice);
        }
    }
}

/// Returns a text if the host has lost the address of its data path.
fn check_own(shared: &NodeContext, running: &mut RunningNode) -> Option<String> {
    let addr = running.disk.data_path?;
    let has_address = is_own(addr);
    if has_address && !running.disk.has_had_address {
        running.disk.has_had_address = true;
        if let Err(error) = shared.files.save(&running.disk) {
            tracing::warn!(%error, "swarm: cannot write state");
        }
    }
    let advice = "give it back, or run `skep swarm renew --advertise-addr ADDRESS` on that host";
    (!has_address && running.disk.has_had_address).then(|| format!("the host no longer has its address {addr}: {advice}"))
}

fn unreached(running: &RunningNode) -> String {
    let addresses: Vec<String> = running.agent.managers().into_iter().map(|(_, addr)| addr).collect();
    let advice = "If they have other addresses now, run on this host: skep swarm renew ADDRESS";
    format!("No manager accepts this node at {}. {advice}", addresses.join(", "))
}

/// Returns the state with the host's new address, or `None` if the address is unchanged or the new one is ambiguous.
pub(crate) fn moved(disk: &NodeRecord, interfaces: &[(String, Ipv4Addr)]) -> Option<NodeRecord> {
    let old: Ipv4Addr = hostport::split(&disk.advertise).0.parse().ok()?;
    let usable = |a: &Ipv4Addr| !a.is_loopback() && !a.is_link_local() && !a.is_unspecified();
    let mut found = interfaces.iter().filter(|(name, a)| match &disk.advertise_from {
        AdvertiseFrom::Given => false,
        AdvertiseFrom::Interface(requested) => name == requested,
        AdvertiseFrom::Found => usable(a),
    });
    if disk.advertise_from == AdvertiseFrom::Found && interfaces.iter().any(|(_, a)| *a == old) {
        return None;
    }
    let (Some((_, new)), None) = (found.next(), found.next()) else { return None };
    (*new != old).then(|| with_address(disk, *new, true))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use skep_types::spec::Availability;
    use skep_types::{ClusterId, NodeId};

    fn disk(from: AdvertiseFrom) -> NodeRecord {
        NodeRecord {
            node: NodeId(1),
            cluster: ClusterId(1),
            role: Role::Manager,
            listen: "10.0.0.1:2377".into(),
            advertise: "10.0.0.1:2377".into(),
            advertise_from: from,
            data_path: Some("10.0.0.1".parse().unwrap()),
            availability: Availability::Active,
            raft_id: 1,
            raft_joined: true,
            managers: vec![],
            pace: Default::default(),
            has_had_address: true,
            refusal: String::new(),
        }
    }

    fn has(list: &[(&str, &str)]) -> Vec<(String, Ipv4Addr)> {
        list.iter().map(|(n, a)| ((*n).to_owned(), a.parse().unwrap())).collect()
    }

    #[test]
    fn advertised_address_follows_interfaces_unless_specified() {
        let lo = ("lo", "127.0.0.1");
        let to = |from: AdvertiseFrom, list: &[(&str, &str)]| moved(&disk(from), &has(list)).map(|d| d.advertise);
        assert_eq!(to(AdvertiseFrom::Given, &[lo, ("eth0", "10.0.0.9")]), None);
        assert_eq!(to(AdvertiseFrom::Found, &[lo, ("eth0", "10.0.0.9")]).unwrap(), "10.0.0.9:2377");
        assert_eq!(
            to(AdvertiseFrom::Found, &[("eth0", "10.0.0.1"), ("eth1", "10.0.0.9")]),
            None,
            "the old address still exists"
        );
        assert_eq!(to(AdvertiseFrom::Found, &[("eth0", "10.0.0.8"), ("eth1", "10.0.0.9")]), None, "ambiguous");
        assert_eq!(to(AdvertiseFrom::Found, &[lo]), None);
        let eth1 = || AdvertiseFrom::Interface("eth1".into());
        assert_eq!(to(eth1(), &[("eth0", "10.0.0.1"), ("eth1", "10.0.0.9")]).unwrap(), "10.0.0.9:2377");
        assert_eq!(to(eth1(), &[("eth0", "10.0.0.9")]), None);
        let d = moved(&disk(AdvertiseFrom::Found), &has(&[("eth0", "10.0.0.9")])).unwrap();
        assert_eq!((d.listen.as_str(), d.data_path), ("10.0.0.9:2377", Some("10.0.0.9".parse().unwrap())));
    }
}
