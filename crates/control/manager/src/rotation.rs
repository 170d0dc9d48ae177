//! Rotates the cluster's root certificate. The old root signs the new one, and new certificates include that signature, so
//! nodes that trust either root accept them. Nodes are asked to renew their certificates a few at a time. The new root becomes
//! the trusted one only when all nodes have a certificate from it. Each step is decided from the tables alone.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use skep_pki::{JoinToken, PkiError, RootCa};
use skep_state::{NodeTag, ObjectKey, Op, Store, Transaction};
use skep_types::control::ControlError;
use skep_types::object::{Cluster, Node, NodeState, RootRotation, TlsInfo};
use skep_types::session::ManagerMessage;
use skep_types::spec::CaSpec;
use skep_types::{NodeId, Time};

use crate::error::{WriteError, invalid};
use crate::shared::Shared;
use crate::topics::Topic;

/// Number of nodes asked to renew per period, as in Docker. The leader must sign every certificate, and each agent
/// opens a connection.
const BATCH: usize = 30;
/// Changes of nodes within this time are handled together, because each step examines all nodes.
const GATHER: Duration = Duration::from_millis(100);
/// Length of a period.
const PERIOD: Duration = Duration::from_secs(3);

/// Certificate messages for an agent.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct CertificateMessages {
    root: Option<String>,
    renew: bool,
}

impl CertificateMessages {
    /// Determines the messages for a node from the tables. There are none until the node has reported which root it
    /// trusts.
    pub(crate) fn of(store: &Store, node: NodeId) -> Self {
        let Some((c, n)) = store.cluster().zip(store.node(node)) else { return Self::default() };
        let Some(tls) = &n.description.tls else { return Self::default() };
        Self {
            root: (tls.trust_root != c.root_ca_cert).then(|| c.root_ca_cert.clone()),
            renew: n.renew && desired(c).is_some_and(|d| !issued_by(n, &d)),
        }
    }

    /// Returns the messages that were not sent before.
    pub(crate) fn since(&self, before: &Self) -> Vec<ManagerMessage> {
        let root = if self.root == before.root { None } else { self.root.clone() };
        let root = root.map(|pem| ManagerMessage::Roots { pem });
        let renew = (self.renew && !before.renew).then_some(ManagerMessage::RenewCertificate);
        root.into_iter().chain(renew).collect()
    }
}

/// The certificate information that an up-to-date node reports: its trusted root and its issuer.
pub(crate) fn desired(c: &Cluster) -> Option<TlsInfo> {
    skep_pki::desired_info(&c.root_ca_cert, c.issuer().0).ok()
}

fn issued_by(n: &Node, desired: &TlsInfo) -> bool {
    n.description
        .tls
        .as_ref()
        .is_some_and(|t| t.issuer_subject == desired.issuer_subject && t.issuer_public_key == desired.issuer_public_key)
}

/// Compares two PEM certificates, ignoring differences in white space.
fn same_cert(a: &str, b: &str) -> bool {
    match (skep_pki::certificates(a), skep_pki::certificates(b)) {
        (Ok(a), Ok(b)) => a == b,
        _ => false,
    }
}

/// Applies the root certificate settings: no change, a new generated root, the operator's own root, or the cancellation
/// of a rotation in progress.
///
/// # Errors
/// Docker's error texts for invalid certificates.
pub(crate) fn request(c: &mut Cluster, requested: &CaSpec, now: SystemTime) -> Result<(), ControlError> {
    let refuse = |e: PkiError| invalid(e);
    if requested.signing_cert.is_empty() && requested.signing_key.is_empty() {
        if requested.force_rotate != c.last_forced_rotation {
            begin(c, &RootCa::create(now).map_err(refuse)?, now)?;
            c.last_forced_rotation = requested.force_rotate;
        }
        return Ok(());
    }
    let new = RootCa::outside(&requested.signing_cert, &requested.signing_key, now).map_err(refuse)?;
    c.last_forced_rotation = requested.force_rotate;
    if same_cert(&c.root_ca_cert, new.cert_pem()) {
        c.root_rotation = None;
        return Ok(());
    }
    if c.root_rotation.as_ref().is_some_and(|r| same_cert(&r.cert, new.cert_pem())) {
        return Ok(());
    }
    begin(c, &new, now)
}

fn begin(c: &mut Cluster, new: &RootCa, now: SystemTime) -> Result<(), ControlError> {
    let old = RootCa::load(&c.root_ca_cert, &c.root_ca_key).map_err(invalid)?;
    let cross_signed = old.cross_sign(new, now).map_err(invalid)?;
    let (cert, key) = (new.cert_pem().to_owned(), new.key_pem().to_owned().into());
    c.root_rotation = Some(Box::new(RootRotation { cert, key, cross_signed }));
    Ok(())
}

/// Decides the next step of a rotation. `room` is the number of nodes that may still be asked to renew in this period;
/// `secret` returns 16 random bytes for a join token.
fn step(store: &Store, room: usize, time: Time, mut secret: impl FnMut() -> [u8; 16]) -> Result<Transaction, PkiError> {
    let mut t = Transaction { time, ..Transaction::default() };
    let Some(c) = store.cluster() else { return Ok(t) };
    let mut set = |n: &Arc<Node>, renew: bool| {
        let mut new = (**n).clone();
        new.renew = renew;
        t.reads.push((ObjectKey::Node(n.id), n.meta.version));
        t.ops.push(Op::PutNode(Box::new(new)));
    };
    let Some(rotation) = &c.root_rotation else {
        store.nodes_with(NodeTag::Renewing).take(BATCH).for_each(|n| set(n, false));
        return Ok(t);
    };
    let desired = skep_pki::desired_info(&c.root_ca_cert, &rotation.cert)?;
    let behind: Vec<&Arc<Node>> = store.nodes().filter(|n| !issued_by(n, &desired)).collect();
    if !behind.is_empty() {
        let ask = behind.into_iter().filter(|n| !n.renew && n.state == NodeState::Ready && n.description.tls.is_some());
        ask.take(room).for_each(|n| set(n, true));
        return Ok(t);
    }
    let mut new = (**c).clone();
    new.root_ca_cert.clone_from(&rotation.cert);
    new.root_ca_key = rotation.key.clone();
    // Keep the signature of the old root: nodes that are disconnected now trust only the old root until their next
    // session.
    new.intermediate.clone_from(&rotation.cross_signed);
    new.root_rotation = None;
    new.worker_token = JoinToken::new(&new.root_ca_cert, secret())?.to_string();
    new.manager_token = JoinToken::new(&new.root_ca_cert, secret())?.to_string();
    t.reads.push((ObjectKey::Cluster, c.meta.version));
    t.ops.push(Op::PutCluster(Box::new(new)));
    Ok(t)
}

/// Runs rotations on the leader.
pub(crate) async fn run(shared: &Arc<Shared>) {
    let mut changed = shared.tables.topics.watch(Topic::Cluster);
    let mut nodes = shared.tables.topics.watch(Topic::Nodes);
    let mut period = tokio::time::Instant::now();
    let mut asked = 0;
    loop {
        changed.mark_unchanged();
        nodes.mark_unchanged();
        let current = shared.last_turn(tokio::time::Instant::now(), PERIOD);
        if current > period {
            (period, asked) = (current, 0);
        }
        let store = shared.store();
        match step(&store, BATCH - asked, shared.clock.now(), || shared.clock.random()) {
            Err(e) => tracing::error!(error = %e, "root rotation: the new root is invalid; run `swarm ca --rotate` again"),
            Ok(t) if t.ops.is_empty() => {}
            Ok(t) => {
                let finished = t.ops.iter().any(|op| matches!(op, Op::PutCluster(_)));
                asked = (asked + t.ops.len()).min(BATCH);
                match shared.write(t).await {
                    Ok(()) if finished => {
                        tracing::info!("root rotation: completed")
                    }
                    Ok(()) | Err(WriteError::Rejected(_)) => {}
                    Err(e) => tracing::warn!(error = %e, "root rotation: write failed"),
                }
            }
        }
        let is_rotating = store.cluster().is_some_and(|cluster| cluster.root_rotation.is_some())
            || store.nodes_with(NodeTag::Renewing).next().is_some();
        drop(store);
        let renewed = async {
            // The sender lives as long as the manager.
            let _ = nodes.changed().await;
            tokio::time::sleep(GATHER).await;
        };
        // Continue even without a change: more nodes can be asked in the next period.
        tokio::select! {
            biased;
            () = tokio::time::sleep_until(shared.next_turn(PERIOD)) => {}
            _ = changed.changed() => {}
            () = renewed, if is_rotating => {}
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use skep_types::attach::HeldAddresses;
    use skep_types::object::{Meta, NodeDescription};
    use skep_types::spec::{ClusterSpec, NodeSpec, Role};
    use skep_types::{ClusterId, Secret};

    pub(crate) fn cluster() -> Cluster {
        let root = RootCa::create(SystemTime::now()).unwrap();
        Cluster {
            id: ClusterId(1),
            meta: Meta::default(),
            spec: ClusterSpec::default(),
            root_ca_cert: root.cert_pem().to_owned(),
            root_ca_key: Secret(root.key_pem().to_owned()),
            worker_token: "old".into(),
            manager_token: "old".into(),
            address_pools: vec!["10.0.0.0/8".parse().unwrap()],
            subnet_size: 24,
            data_path_port: 4789,
            intermediate: String::new(),
            root_rotation: None,
            last_forced_rotation: 0,
            unlock_key: Secret::default(),
            blacklist: Default::default(),
            limited_tokens: Vec::new(),
            stack_keys: Vec::new(),
            page_access: Vec::new(),
            trusted_proxies: Vec::new(),
            entry_nodes: Vec::new(),
            lost_volumes: Vec::new(),
            lost_holders: Default::default(),
            restored_at: None,
            tunnel: Default::default(),
            way_in: Box::default(),
            recovery: None,
            tls: TlsInfo::default(),
        }
    }

    fn node(id: u128, tls: Option<TlsInfo>) -> Node {
        Node {
            id: NodeId(id),
            meta: Meta::default(),
            spec: NodeSpec::default(),
            role: Role::Worker,
            description: NodeDescription { tls, ..NodeDescription::default() },
            state: NodeState::Ready,
            message: String::new(),
            addr: None,
            ingress_addr: None,
            manager: None,
            retired_raft_id: 0,
            renew: false,
            attached: HeldAddresses::default(),
            state_since: Time::default(),
            busy: false,
            replace_at: None,
            volumes: Default::default(),
            backups: Default::default(),
            underlay: Default::default(),
        }
    }

    struct Testbed {
        store: Store,
        index: u64,
    }

    impl Testbed {
        fn new(nodes: u128) -> Self {
            let mut w = Self { store: Store::default(), index: 0 };
            let c = cluster();
            let tls = desired(&c);
            w.write(vec![Op::PutCluster(Box::new(c))]);
            (1..=nodes).for_each(|id| w.write(vec![Op::PutNode(Box::new(node(id, tls.clone())))]));
            w
        }
        fn write(&mut self, ops: Vec<Op>) {
            self.index += 1;
            self.store.apply(self.index, &Transaction { ops, ..Transaction::default() }).unwrap();
        }
        fn cluster(&self) -> Cluster {
            (**self.store.cluster().unwrap()).clone()
        }
        fn request(&mut self, requested: &CaSpec) -> Result<(), ControlError> {
            let mut c = self.cluster();
            request(&mut c, requested, SystemTime::now())?;
            self.write(vec![Op::PutCluster(Box::new(c))]);
            Ok(())
        }
        fn step(&mut self, room: usize) -> usize {
            let t = step(&self.store, room, Time(1), || [7; 16]).unwrap();
            let n = t.ops.len();
            self.index += 1;
            self.store.apply(self.index, &t).unwrap();
            n
        }
        /// Simulates the nodes: those with a request renew their certificates.
        fn renew(&mut self) {
            let tls = desired(&self.cluster());
            let asked: Vec<_> =
                self.store.nodes().filter(|n| CertificateMessages::of(&self.store, n.id).renew).cloned().collect();
            for n in asked {
                let mut n = (*n).clone();
                n.description.tls = tls.clone();
                self.write(vec![Op::PutNode(Box::new(n))]);
            }
        }
    }

    fn force(n: u64) -> CaSpec {
        CaSpec { force_rotate: n, ..CaSpec::default() }
    }

    #[test]
    fn root_rotation_renews_all_nodes() {
        let mut w = Testbed::new(40);
        let old = w.cluster();
        w.request(&force(0)).unwrap();
        assert!(w.cluster().root_rotation.is_none(), "nothing was asked for");
        w.request(&force(1)).unwrap();
        let during = w.cluster();
        let rotation = during.root_rotation.clone().unwrap();
        assert_eq!(during.root_ca_cert, old.root_ca_cert, "the old root stays the trusted one");
        assert_eq!(during.issuer().0, rotation.cert);
        w.request(&force(1)).unwrap();
        assert_eq!(w.cluster().root_rotation, Some(rotation.clone()), "asking once more begins nothing new");

        assert_eq!(w.step(BATCH), 30);
        w.renew();
        assert_eq!(w.step(4), 4);
        assert_eq!(w.cluster().root_ca_cert, old.root_ca_cert);
        w.renew();
        assert_eq!(w.step(BATCH), 6);
        w.renew();
        assert_eq!(w.step(BATCH), 1);
        let done = w.cluster();
        assert_eq!((&done.root_ca_cert, &done.root_ca_key), (&rotation.cert, &rotation.key));
        assert_eq!(done.intermediate, rotation.cross_signed);
        assert!(done.root_rotation.is_none());
        assert!(done.worker_token.starts_with("SWMTKN-1-") && done.manager_token != "old");
        JoinToken::parse(&done.worker_token).unwrap().check_root(&done.root_ca_cert).unwrap();
        // Each node is notified of the new root once, and the marks are removed.
        let news = CertificateMessages::of(&w.store, NodeId(1));
        assert_eq!(news.since(&CertificateMessages::default()).len(), 1);
        assert!(news.since(&news).is_empty());
        assert_eq!(w.step(BATCH) + w.step(BATCH), 40);
        assert_eq!(w.step(BATCH), 0, "nothing is left to do");
    }

    #[test]
    fn rotation_waits_for_unavailable_nodes_until_they_are_removed() {
        let mut w = Testbed::new(2);
        let mut down = (**w.store.node(NodeId(2)).unwrap()).clone();
        down.state = NodeState::Down;
        w.write(vec![Op::PutNode(Box::new(down))]);
        w.write(vec![Op::PutNode(Box::new(node(3, None)))]);
        w.request(&force(1)).unwrap();
        assert_eq!(w.step(BATCH), 1);
        w.renew();
        assert_eq!(w.step(BATCH), 0);
        w.write(vec![Op::DeleteNode(NodeId(2))]);
        assert_eq!(w.step(BATCH), 0);
        assert!(w.cluster().root_rotation.is_some());
        w.write(vec![Op::DeleteNode(NodeId(3))]);
        assert_eq!(w.step(BATCH), 1);
        assert!(w.cluster().root_rotation.is_none());
    }

    #[test]
    fn rotation_is_replaced_or_cancelled_by_later_request() {
        let mut w = Testbed::new(1);
        let old = w.cluster();
        let own = RootCa::create(SystemTime::now()).unwrap();
        let with = |r: (&str, &str)| CaSpec { signing_cert: r.0.into(), signing_key: Secret(r.1.into()), force_rotate: 1 };
        w.request(&force(1)).unwrap();
        let first = w.cluster().root_rotation;
        w.request(&with((own.cert_pem(), own.key_pem()))).unwrap();
        let second = w.cluster().root_rotation.unwrap();
        assert_ne!(first.unwrap().cert, second.cert);
        assert_eq!(second.cert, own.cert_pem());
        w.request(&with((&format!("\n{}", own.cert_pem()), own.key_pem()))).unwrap();
        assert_eq!(w.cluster().root_rotation.unwrap(), second);
        let text = |c: &str, k: &str| w.request(&with((c, k))).unwrap_err().message;
        let mut text = text;
        assert_eq!(
            text(&format!("{}{}", old.root_ca_cert, own.cert_pem()), own.key_pem()),
            "rpc error: code = InvalidArgument desc = the desired CA certificate cannot contain multiple certificates"
        );
        w.request(&with((&old.root_ca_cert, &old.root_ca_key))).unwrap();
        assert!(w.cluster().root_rotation.is_none());
        assert_eq!(w.cluster().root_ca_cert, old.root_ca_cert);
    }
}
