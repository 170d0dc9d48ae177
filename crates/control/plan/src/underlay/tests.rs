//! Tests of the decisions about the network between the hosts.

use skep_options::encryption::ENCRYPTION;
use skep_types::Ipv4Net;
use skep_types::object::ManagerStatus;
use skep_types::spec::Availability;
use skep_types::underlay::{PlainLinks, Reach};

use super::*;

/// Tables with ready nodes at these addresses, numbered from 1. The first one is the manager.
struct Swarm(Store);

impl Swarm {
    fn at(addresses: &[[u8; 4]]) -> Self {
        let mut swarm = Self(Store::default());
        swarm.write(Op::PutCluster(Box::new(crate::tests::cluster())));
        for (id, addr) in (1..).zip(addresses) {
            let role = if id == 1 { Role::Manager } else { Role::Worker };
            let mut node = Node::new(NodeId(id), role, Availability::Active);
            node.state = NodeState::Ready;
            node.addr = Some((*addr).into());
            node.manager = (id == 1).then(|| ManagerStatus { raft_id: 1, addr: String::new() });
            node.description.hostname = format!("n{id}");
            node.description.network.addresses = vec![Ipv4Net::new((*addr).into(), 24)];
            swarm.write(Op::PutNode(Box::new(node)));
        }
        swarm
    }

    fn private(count: u8) -> Self {
        Self::at(&(1..=count).map(|last| [10, 0, 0, last]).collect::<Vec<_>>())
    }

    /// Writes an object, and all decisions that follow.
    fn write(&mut self, op: Op) {
        let mut next = Transaction::new(Time(1), Vec::new(), vec![op]);
        while !next.ops.is_empty() {
            self.0.apply(self.0.applied() + 1, &next).expect("applied");
            next = decide(&self.0, Time(1));
        }
    }

    fn node(&self, id: u128) -> Node {
        Node::clone(self.0.node(NodeId(id)).expect("a node"))
    }

    fn cluster(&self) -> Cluster {
        Cluster::clone(self.0.cluster().expect("a swarm"))
    }

    fn edit(&mut self, id: u128, change: impl FnOnce(&mut Node)) {
        let mut node = self.node(id);
        change(&mut node);
        self.write(Op::PutNode(Box::new(node)));
    }

    fn set(&mut self, encryption: &str) {
        let mut cluster = self.cluster();
        cluster.spec.labels.insert(ENCRYPTION.to_owned(), encryption.to_owned());
        self.write(Op::PutCluster(Box::new(cluster)));
    }

    fn misses(&mut self, id: u128, silent: &[u128]) {
        let peers = self.0.nodes().count() - 1;
        let silent = silent.iter().copied().map(NodeId).collect();
        self.edit(id, |node| node.description.reach = Reach { silent, peers, ..Reach::default() });
    }

    /// Lets nodes report the present stage. Returns the next one.
    fn follow(&mut self, ids: &[u128]) -> TunnelStage {
        let stage = self.cluster().tunnel.stage;
        for id in ids {
            self.edit(*id, |node| node.description.reach = Reach { stage, is_prepared: true, ..Reach::default() });
        }
        self.cluster().tunnel.stage
    }

    fn cut_off(&self) -> Vec<u128> {
        self.0.nodes().filter(|node| node.underlay.is_cut_off).map(|node| node.id.0).collect()
    }

    fn problem(&self, id: u128) -> String {
        problem(&self.0, &self.node(id)).unwrap_or_default()
    }
}

#[test]
fn public_addresses_get_the_tunnel_stage_by_stage_and_keep_it() {
    use TunnelStage::*;
    assert_eq!(Swarm::private(3).cluster().tunnel.stage, Off);
    assert_eq!(Swarm::at(&[[203, 0, 113, 1]]).cluster().tunnel.stage, Off);
    let mut swarm = Swarm::at(&[[10, 0, 0, 1], [10, 0, 0, 2], [203, 0, 113, 3]]);
    assert_eq!(BTreeSet::from_iter([1, 2, 3].map(|id| swarm.node(id).underlay.tunnel.expect("an address"))).len(), 3);
    assert_eq!(
        [swarm.follow(&[1, 2]), swarm.follow(&[3]), swarm.follow(&[1, 3]), swarm.follow(&[2])],
        [Prepared, Used, Used, Required]
    );
    swarm.write(Op::DeleteNode(NodeId(3)));
    assert_eq!(swarm.follow(&[1, 2]), Required);
    swarm.set("never");
    assert_eq!([swarm.follow(&[1]), swarm.follow(&[2]), swarm.follow(&[1, 2])], [Used, Prepared, Off]);
}

#[test]
fn public_link_is_never_plain_unless_it_already_was() {
    let links = |swarm: &Swarm| [1, 3].map(|id| swarm.cluster().tunnel.plain_links(&swarm.node(id)));
    let mut swarm = Swarm::at(&[[10, 0, 0, 1], [10, 0, 0, 2], [203, 0, 113, 3]]);
    assert_eq!(links(&swarm), [PlainLinks::Private, PlainLinks::None]);
    swarm.misses(1, &[3]);
    assert!(swarm.problem(1).contains("with n3 (203.0.113.3): allow UDP port 4790"), "{}", swarm.problem(1));
    swarm.set("never");
    assert_eq!(links(&swarm), [PlainLinks::All; 2]);
    // A swarm of 0.3.0 that waits for a closed port has the same state.
    swarm.set("auto");
    swarm.edit(3, |node| node.state = NodeState::Down);
    swarm.edit(3, |node| node.state = NodeState::Ready);
    assert_eq!(links(&swarm), [PlainLinks::All; 2]);
    assert_eq!(swarm.follow(&[1, 2, 3]), TunnelStage::Used);
    assert_eq!(links(&swarm), [PlainLinks::Private, PlainLinks::None]);
}

#[test]
fn closed_port_delays_the_tunnel_with_a_reason() {
    let mut swarm = Swarm::private(2);
    assert_eq!(swarm.problem(2), "");
    swarm.set("always");
    swarm.edit(2, |node| {
        node.description.reach = Reach { stage: TunnelStage::Prepared, closed: vec![NodeId(1)], ..Reach::default() }
    });
    assert_eq!(swarm.follow(&[1]), TunnelStage::Prepared);
    assert!(swarm.problem(2).contains("n1 (10.0.0.1) through the tunnel") && swarm.problem(2).contains("UDP port 4790"));
}

#[test]
fn node_is_cut_off_only_if_most_peers_that_work_agree() {
    let mut swarm = Swarm::private(3);
    swarm.misses(3, &[1, 2]);
    swarm.misses(1, &[3]);
    assert!(swarm.cut_off().is_empty() && swarm.problem(1).contains("with n3 (10.0.0.3): allow UDP port 4789"));
    swarm.misses(2, &[3]);
    assert_eq!((swarm.cut_off(), swarm.problem(1)), (vec![3], String::new()));
    assert!(swarm.problem(3).contains("n1 (10.0.0.1), n2 (10.0.0.2)"));
    swarm.misses(1, &[2, 3]);
    swarm.misses(2, &[1, 3]);
    assert!(swarm.cut_off().is_empty(), "all have the same firewall");
}

#[test]
fn foreign_source_means_a_router_only_if_no_probe_passes() {
    let mut swarm = Swarm::private(3);
    let translate = |node: &mut Node| node.underlay.seen_at = Some([203, 0, 113, 9].into());
    swarm.edit(2, translate);
    let guarded = SwarmTunnel { guards_public_links: true, ..SwarmTunnel::default() };
    assert_eq!(swarm.cluster().tunnel, guarded);
    swarm.misses(2, &[1, 3]);
    assert_eq!(swarm.cluster().tunnel, SwarmTunnel { is_needed: true, stage: TunnelStage::Prepared, ..guarded });
    // The next one is not probed in vain first.
    swarm.edit(3, translate);
    assert_eq!(swarm.cluster().tunnel.relay, Some(NodeId(1)));
    assert_eq!(swarm.node(2).dial_addr(), swarm.node(2).underlay.tunnel);
}

#[test]
fn floating_address_moves_only_when_its_holder_fails() {
    let mut swarm = Swarm::at(&[[10, 0, 1, 1], [10, 0, 0, 2], [10, 0, 0, 3]]);
    let mut cluster = swarm.cluster();
    cluster.way_in.floating = Some([10, 0, 0, 50].into());
    swarm.write(Op::PutCluster(Box::new(cluster)));
    let mut after = |id, change: fn(&mut Node)| {
        swarm.edit(id, change);
        swarm.cluster().way_in.holder.map(|node| node.0)
    };
    assert_eq!(after(2, |node| node.state = NodeState::Down), Some(3));
    assert_eq!(after(2, |node| node.state = NodeState::Ready), Some(3));
    assert_eq!(after(3, |node| node.spec.availability = Availability::Drain), Some(2));
    assert_eq!(after(2, |node| node.spec.availability = Availability::Drain), Some(2));
}

#[test]
fn failing_hook_is_one_problem() {
    let mut swarm = Swarm::private(3);
    let mut cluster = swarm.cluster();
    cluster.way_in.error = "it answered 404".into();
    swarm.write(Op::PutCluster(Box::new(cluster)));
    let problems = crate::alerts::problems(&swarm.0, &Default::default(), Time(1));
    assert!(matches!(&problems[..], [one] if one.text.ends_with("it answered 404")), "{problems:?}");
}

#[test]
fn wrong_addresses_in_a_cloud_are_named_with_their_command() {
    let mut swarm = Swarm::private(2);
    swarm.edit(2, |node| node.underlay.seen_at = Some([203, 0, 113, 9].into()));
    swarm.misses(2, &[1]);
    assert!(swarm.problem(2).contains("n1 advertises a private address"), "{}", swarm.problem(2));
    swarm.misses(2, &[]);
    assert_eq!(swarm.problem(2), "");
    swarm.edit(2, |node| node.description.network.is_translated = true);
    assert!(swarm.problem(2).contains("swarm renew --advertise-addr 203.0.113.9"), "{}", swarm.problem(2));
}

#[test]
fn hook_gets_private_addresses_only_for_local_names_or_on_request() {
    use skep_types::object::Service;
    use skep_types::spec::ServiceSpec;

    let mut swarm = Swarm::private(3);
    let sent = |swarm: &Swarm| hook_addresses(&swarm.0, &swarm.cluster()).map(|all| format!("{all:?}"));
    let serve = |swarm: &mut Swarm, id, host: &str| {
        let labels = [("skep.host", host), ("skep.host.port", "80")].map(|(key, value)| (key.into(), value.into())).into();
        let spec = ServiceSpec { name: format!("s{id}"), labels, ..ServiceSpec::default() };
        swarm.write(Op::PutService(Box::new(Service::new(skep_types::ServiceId(id), spec, Time(1)))));
    };
    assert!(sent(&swarm).is_err_and(|text| text.ends_with("--label-add skep.address=ADDRESS n1")));
    serve(&mut swarm, 1, "shop.test");
    assert_eq!(sent(&swarm).as_deref(), Ok("{10.0.0.1, 10.0.0.2, 10.0.0.3}"));
    serve(&mut swarm, 2, "shop.example.com");
    assert!(sent(&swarm).is_err());
    swarm.edit(2, |node| node.description.network.addresses.push(Ipv4Net::new([203, 0, 113, 2].into(), 32)));
    swarm.edit(3, |node| node.spec.labels = [(skep_options::ADDRESS.to_owned(), "10.9.0.3".to_owned())].into());
    assert_eq!(sent(&swarm).as_deref(), Ok("{10.9.0.3, 203.0.113.2}"));
}
