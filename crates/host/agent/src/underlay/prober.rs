//! Chooses the peers to probe, and judges their answers. Pure.

use std::collections::{BTreeMap, BTreeSet};

use skep_types::NodeId;
use skep_types::dataplane::{DataPlane, Peer};
use skep_types::underlay::{MAX_REPORTED, Probe, ProbeRound, Probing, Reach, TunnelStage};

/// Max peers in a round. More of them take turns, so that probes cost the same in a swarm of any size.
const MAX_PEERS: usize = 64;
/// Max further peers in a round that have missed their last probe.
const MAX_SUSPECTS: usize = 32;
/// Missed probes in a row after which a peer gets no requests. A link that loses 5 % of its packets does that twice in a day.
const AVOIDED: u32 = 4;
/// The same for a report. By then, the managers have marked a lost host as down.
const REPORTED: u32 = 6;
/// The same for a tunnel that is being prepared. WireGuard repeats a handshake after five seconds.
const CLOSED: u32 = 10;

/// Missed probes in a row.
#[derive(Debug, Clone, Copy, Default)]
struct Misses {
    all: u32,
    /// Those since the peer was down.
    unexplained: u32,
}

/// The probes of one round.
#[derive(Debug, Default)]
struct Sent {
    /// On the path of requests.
    checks: BTreeSet<Probe>,
    /// Through a tunnel that is being prepared.
    trials: Vec<Probe>,
}

/// The state between rounds.
#[derive(Debug, Default)]
pub(super) struct Prober {
    turn: usize,
    /// The round whose answers [`Prober::take`] gets.
    previous: Sent,
    latest: Sent,
    /// Only peers that have missed their last probe.
    misses: BTreeMap<NodeId, Misses>,
    /// Missed trials. `None` after one was answered.
    trials: BTreeMap<NodeId, Option<u32>>,
}

/// Returns at most `max` items. Successive turns return all of them.
fn share<T>(all: Vec<T>, max: usize, turn: usize) -> impl Iterator<Item = T> {
    let skipped = turn % all.len().div_ceil(max).max(1) * max;
    all.into_iter().skip(skipped).take(max)
}

fn expected(plane: &DataPlane) -> impl Iterator<Item = &Peer> {
    plane.peers.iter().filter(|peer| peer.path.probing == Probing::Expected)
}

/// Returns the peers that the next stage moves to the tunnel. Others do not delay it, because it changes nothing for them.
fn plain(plane: &DataPlane) -> impl Iterator<Item = &Peer> {
    expected(plane).filter(|peer| !plane.underlay.encrypts(peer.addr, peer.path.nat))
}

impl Prober {
    /// Returns the next round, or `None` if there is no peer to probe.
    pub(super) fn next(&mut self, plane: &DataPlane) -> Option<ProbeRound> {
        let peers: Vec<&Peer> = plane.peers.iter().filter(|peer| peer.path.probing != Probing::Unsupported).collect();
        if peers.is_empty() {
            return None;
        }
        self.turn = self.turn.wrapping_add(1);
        let suspects = self.misses.keys().filter_map(|node| plane.peers.get(node)).collect();
        let check = |peer: &Peer| {
            let addr = plane.underlay.destination(peer)?;
            Some(Probe { node: peer.node, addr, uses_tunnel: addr != peer.addr })
        };
        let checks =
            share(peers, MAX_PEERS, self.turn).chain(share(suspects, MAX_SUSPECTS, self.turn)).filter_map(check).collect();
        let is_preparing = plane.underlay.stage == TunnelStage::Prepared;
        let untried = plain(plane).filter(|peer| is_preparing && !self.is_open(peer.node));
        let trials = untried.filter_map(|peer| Some(Probe { node: peer.node, addr: peer.path.tunnel?, uses_tunnel: true }));
        let sent = Sent { checks, trials: share(trials.collect(), MAX_PEERS, self.turn).collect() };
        let probes = sent.checks.iter().chain(&sent.trials).copied().collect();
        self.previous = std::mem::replace(&mut self.latest, sent);
        Some(ProbeRound { node: plane.node?, source: plane.underlay.source(plane.addr?), port: plane.data_path_port, probes })
    }

    /// Takes the answers to the round before the latest one.
    pub(super) fn take(&mut self, plane: &DataPlane, answers: &[Probe]) {
        let probing = |node: &NodeId| plane.peers.get(node).map_or(Probing::Unsupported, |peer| peer.path.probing);
        let Sent { checks, trials } = std::mem::take(&mut self.previous);
        for probe in checks {
            if answers.contains(&probe) {
                self.misses.remove(&probe.node);
                continue;
            }
            let misses = self.misses.entry(probe.node).or_default();
            misses.all = misses.all.saturating_add(1);
            misses.unexplained = if probing(&probe.node) == Probing::Down { 0 } else { misses.unexplained.saturating_add(1) };
        }
        for probe in trials {
            let misses = self.trials.entry(probe.node).or_insert(Some(0));
            *misses = misses.filter(|_misses| !answers.contains(&probe)).map(|misses| misses.saturating_add(1));
        }
        self.misses.retain(|node, _| probing(node) != Probing::Unsupported);
        self.trials.retain(|node, _| plane.underlay.stage == TunnelStage::Prepared && probing(node) == Probing::Expected);
    }

    fn is_open(&self, node: NodeId) -> bool {
        self.trials.get(&node) == Some(&None)
    }

    /// Returns the peers that should get no requests.
    pub(super) fn silent(&self) -> BTreeSet<NodeId> {
        self.misses.iter().filter(|(_, misses)| misses.all >= AVOIDED).map(|(node, _)| *node).collect()
    }

    /// Returns the report for the managers. `stage` is the one that the host has applied.
    pub(super) fn report(&self, plane: &DataPlane, stage: TunnelStage) -> Reach {
        let mut silent: Vec<NodeId> =
            self.misses.iter().filter(|(_, misses)| misses.unexplained >= REPORTED).map(|(node, _)| *node).collect();
        let peers = match silent.len() {
            0 => 0,
            count => (expected(plane).count() * count.min(MAX_REPORTED) / count).min(2 * MAX_REPORTED),
        };
        silent.truncate(MAX_REPORTED);
        let closed = self.trials.iter().filter(|(_, misses)| misses.is_some_and(|misses| misses >= CLOSED));
        let is_prepared = stage == TunnelStage::Prepared && plain(plane).all(|peer| self.is_open(peer.node));
        Reach { stage, silent, peers, closed: closed.map(|(node, _)| *node).take(MAX_REPORTED).collect(), is_prepared }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use skep_types::underlay::{NodePath, PlainLinks};

    use super::*;

    fn plane(peers: u32, stage: TunnelStage) -> DataPlane {
        let peer = |number: u32| Peer {
            node: NodeId(number.into()),
            addr: number.into(),
            ingress_addr: Ipv4Addr::UNSPECIFIED,
            wireguard: None,
            ipv6: None,
            path: NodePath { tunnel: Some((!number).into()), probing: Probing::Expected, ..NodePath::default() },
        };
        let peers = (1..=peers).map(peer).collect();
        let mut plane = DataPlane { node: Some(NodeId(0)), addr: Some(Ipv4Addr::LOCALHOST), peers, ..DataPlane::default() };
        plane.underlay.stage = stage;
        plane
    }

    fn run(prober: &mut Prober, plane: &DataPlane, rounds: u32, answers: impl Fn(&Probe) -> bool) -> Reach {
        for _ in 0..rounds {
            let round = prober.next(plane).expect("a round");
            assert!(round.probes.len() <= 2 * MAX_PEERS + MAX_SUSPECTS);
            let Sent { checks, trials } = &prober.previous;
            let answered: Vec<Probe> = checks.iter().chain(trials).copied().filter(&answers).collect();
            prober.take(plane, &answered);
        }
        prober.report(plane, plane.underlay.stage)
    }

    #[test]
    fn silent_peer_is_avoided_then_reported_and_returns_with_its_first_answer() {
        let plane = plane(3, TunnelStage::Off);
        let mut prober = Prober::default();
        let others = |probe: &Probe| probe.node != NodeId(2);
        run(&mut prober, &plane, AVOIDED, others);
        assert!(prober.silent().is_empty());
        assert_eq!(run(&mut prober, &plane, 1, others), Reach::default());
        assert_eq!(prober.silent(), [NodeId(2)].into());
        let reach = run(&mut prober, &plane, REPORTED - AVOIDED, others);
        assert_eq!(reach, Reach { silent: vec![NodeId(2)], peers: 3, ..Reach::default() });
        assert_eq!(run(&mut prober, &plane, 1, |_probe| true), Reach::default());
        assert!(prober.silent().is_empty());
    }

    #[test]
    fn peer_that_is_down_is_avoided_but_not_reported() {
        let mut plane = plane(2, TunnelStage::Off);
        plane.peers.change(&NodeId(1), |peer| peer.path.probing = Probing::Down);
        plane.peers.change(&NodeId(2), |peer| peer.path.probing = Probing::Unsupported);
        let mut prober = Prober::default();
        assert_eq!(run(&mut prober, &plane, 20, |_probe| false), Reach::default());
        assert_eq!(prober.silent(), [NodeId(1)].into());
    }

    #[test]
    fn tunnel_is_prepared_when_each_peer_has_answered_through_it() {
        let plane = plane(2, TunnelStage::Prepared);
        let mut prober = Prober::default();
        let reach = run(&mut prober, &plane, CLOSED + 1, |probe| !probe.uses_tunnel || probe.node == NodeId(1));
        assert_eq!(reach, Reach { stage: TunnelStage::Prepared, closed: vec![NodeId(2)], ..Reach::default() });
        let reach = run(&mut prober, &plane, 1, |_probe| true);
        assert_eq!(reach, Reach { stage: TunnelStage::Prepared, is_prepared: true, ..Reach::default() });
    }

    #[test]
    fn public_peer_without_the_tunnel_is_silent_and_delays_no_other() {
        let mut plane = plane(2, TunnelStage::Prepared);
        plane.underlay.plain_links = PlainLinks::Private;
        plane.peers.change(&NodeId(1), |peer| peer.addr = Ipv4Addr::new(10, 0, 0, 1));
        plane.peers.change(&NodeId(2), |peer| peer.addr = Ipv4Addr::new(203, 0, 113, 2));
        let reach = run(&mut Prober::default(), &plane, CLOSED + 1, |probe| !probe.uses_tunnel || probe.node == NodeId(1));
        assert_eq!((reach.silent, reach.is_prepared), (vec![NodeId(2)], true));
    }

    #[test]
    fn large_swarm_is_covered_in_turns_and_keeps_the_share_of_silent_peers() {
        let plane = plane(1000, TunnelStage::Required);
        let reach = |silent: u128| run(&mut Prober::default(), &plane, 200, |probe| probe.node.0 > silent);
        assert_eq!(reach(1).silent, [NodeId(1)]);
        assert!(!reach(100).misses_most() && reach(900).misses_most());
    }
}
