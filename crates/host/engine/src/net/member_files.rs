//! Stores the last data plane for the next daemon: one complete version, and a journal of the edits since then.
//!
//! Nothing waits for the disk. After a power loss no containers run, and the managers send the data plane again.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};
use skep_netplan::facts::SwarmMember;
use skep_types::NodeId;
use skep_types::dataplane::{DataPlane, IngressBackend};
use skep_types::edits::PlaneEdits;

use super::NetError;
use super::core::new_id;
use super::store::NetworkStore;

const MEMBER: &str = "member.json";
const JOURNAL: &str = "member.journal";
/// Below this size in bytes, the complete version is written each time. That takes a fraction of a millisecond.
const SMALL: u64 = 64 * 1024;

/// Stored form of [`SwarmMember`].
#[derive(Serialize, Deserialize)]
struct SavedMember {
    node: NodeId,
    addr: Ipv4Addr,
    mtu: u32,
    plane: DataPlane,
    /// Earlier backends with their nodes.
    #[serde(default)]
    drained: BTreeMap<Ipv4Addr, NodeId>,
    /// Random ID of this version. A journal can outlive its version if the daemon is killed.
    #[serde(default)]
    id: String,
}

/// A line of the journal.
#[derive(Serialize, Deserialize)]
struct JournalLine {
    /// See [`SavedMember::id`].
    id: String,
    edits: PlaneEdits,
    digest: u64,
}

/// The content of the files, if this daemon has written them successfully.
pub(super) struct StoredMember {
    member: SwarmMember,
    id: String,
    /// Bytes by which the journal may still grow. It is limited to the size of the complete version.
    room: u64,
}

/// Reads the last version. The journal ends at the first line that is incomplete or does not fit.
pub(super) fn load(store: &NetworkStore) -> Result<Option<SwarmMember>, NetError> {
    let Some(saved) = store.load::<SavedMember>(MEMBER)? else { return Ok(None) };
    let mut member = SwarmMember::new(saved.node, saved.addr, saved.mtu, saved.plane);
    saved.drained.into_iter().for_each(|(addr, node)| member.routed.put(IngressBackend { addr, node, task: None }));
    // Older releases kept addresses that nodes have got since.
    member.plane.peers.iter().for_each(|peer| member.routed.remove(&peer.ingress_addr));
    for line in store.load_lines::<JournalLine>(JOURNAL)?.into_iter().take_while(|line| line.id == saved.id) {
        let Some(plane) = line.edits.apply(&member.plane, line.digest) else { break };
        member.advance(plane);
    }
    Ok(Some(member))
}

/// Stores the version that follows `stored`.
pub(super) fn save(store: &NetworkStore, stored: Option<StoredMember>, member: &SwarmMember) -> Result<StoredMember, NetError> {
    let host = |member: &SwarmMember| (member.node, member.addr, member.mtu);
    match stored {
        Some(stored) if stored.member == *member => Ok(stored),
        Some(stored) if stored.room > 0 && host(&stored.member) == host(member) => {
            let edits = PlaneEdits::between(&stored.member.plane, &member.plane);
            let line = JournalLine { id: stored.id, edits, digest: member.plane.digest() };
            let room = stored.room.saturating_sub(store.append_line(JOURNAL, &line)?);
            Ok(StoredMember { member: member.clone(), id: line.id, room })
        }
        _ => save_complete(store, member),
    }
}

fn save_complete(store: &NetworkStore, member: &SwarmMember) -> Result<StoredMember, NetError> {
    let SwarmMember { node, addr, mtu, plane, routed } = member.clone();
    let mut drained: BTreeMap<Ipv4Addr, NodeId> = routed.iter().map(|backend| (backend.addr, backend.node)).collect();
    for backend in plane.ingress_backends() {
        drained.remove(&backend.addr);
    }
    let saved = SavedMember { node, addr, mtu, plane, drained, id: new_id()? };
    let size = store.save(MEMBER, &saved)?;
    store.remove(JOURNAL)?;
    Ok(StoredMember { member: member.clone(), id: saved.id, room: if size < SMALL { 0 } else { size } })
}

/// Removes both files.
pub(super) fn remove(store: &NetworkStore) -> Result<(), NetError> {
    store.remove(MEMBER)?;
    store.remove(JOURNAL)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use skep_types::dataplane::Peer;

    use super::*;

    fn member(peers: std::ops::Range<u32>) -> SwarmMember {
        let peer = |n: u32| Peer {
            node: NodeId(n.into()),
            addr: n.into(),
            ingress_addr: n.into(),
            wireguard: None,
            ipv6: None,
            path: Default::default(),
        };
        SwarmMember::new(
            NodeId(0),
            Ipv4Addr::LOCALHOST,
            1500,
            DataPlane { peers: peers.map(peer).collect(), ..DataPlane::default() },
        )
    }

    #[test]
    fn large_data_plane_is_stored_as_a_bounded_journal_that_survives_a_kill() {
        let root = std::env::temp_dir().join(format!("skep-member-files-{}", std::process::id()));
        let store = NetworkStore::open(&root).unwrap();
        let [complete, journal] = [MEMBER, JOURNAL].map(|name| root.join("network").join(name));
        let mut stored = None;
        let mut next = |member: SwarmMember| {
            stored = Some(save(&store, stored.take(), &member).unwrap());
            assert_eq!(load(&store).unwrap(), Some(member));
        };
        next(member(1..3));
        next(member(1..1_000));
        assert!(!journal.exists(), "a small version is replaced");
        let first = fs::read(&complete).unwrap();
        next(member(1..1_001));
        next(member(2..1_001));
        let lines = fs::read(&journal).unwrap();
        assert!(fs::read(&complete).unwrap() == first && lines.len() < 500);

        fs::write(&journal, &lines[..lines.len() - 9]).unwrap();
        assert_eq!(load(&store).unwrap(), Some(member(1..1_001)), "the last line is incomplete");
        fs::write(&journal, &lines).unwrap();
        next(member(2_000..7_000));
        next(member(1..1_000));
        assert!(!journal.exists(), "the journal was full");
        fs::write(&journal, &lines).unwrap();
        assert_eq!(load(&store).unwrap(), Some(member(1..1_000)), "the journal belongs to an earlier version");
        fs::remove_dir_all(&root).unwrap();
    }
}
