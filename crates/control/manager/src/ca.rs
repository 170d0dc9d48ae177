//! Issues certificates for new and existing nodes. Only the leader issues them; the key is in the replicated tables.
//! The role in a certificate always comes from the join token or the node object.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use skep_pki::{Identity, RootCa};
use skep_state::{ObjectKey, Op, Store, Transaction};
use skep_types::control::{CertificateRequest, Code, ControlError, IssuedCertificate};
use skep_types::object::{Cluster, Node};
use skep_types::spec::{ClusterSpec, Role};
use skep_types::{NodeId, Secret, Time};

use crate::control::DecisionError;
use crate::error::{invalid, rpc};
use crate::rejoin;
use crate::shared::Shared;
use crate::tokens;

/// Maximum number of remembered removed nodes. If there are more, the one that expires first is forgotten. The leader
/// still rejects it, because its tables do not contain the node.
const MAX_REMOVED: usize = 4096;
const WEEK: Duration = Duration::from_secs(7 * 24 * 3600);

fn sign(shared: &Shared, store: &Store, csr: &str, node: NodeId, role: Role) -> Result<IssuedCertificate, ControlError> {
    let internal = |e: &dyn std::fmt::Display| rpc(Code::Internal, e);
    let c = store.cluster().ok_or_else(not_set_up)?;
    let (cert, key, intermediate) = c.issuer();
    let root = RootCa::load(cert, key).map_err(|e| internal(&e))?.with_intermediate(intermediate);
    let who = Identity { node, role, cluster: c.id };
    let issued_at = shared.clock.now();
    let chain = root.issue(csr, &who, system(issued_at), c.spec.node_cert_expiry).map_err(invalid)?;
    let unlock_key = if role == Role::Manager { c.unlock_key.clone() } else { Secret::default() };
    Ok(IssuedCertificate {
        node,
        cluster: c.id,
        role,
        chain,
        issued_at,
        unlock_key,
        unlock_version: c.meta.version,
        pace: shared.pace(),
    })
}

/// Converts a time for the certificate library.
pub(crate) fn system(t: Time) -> SystemTime {
    UNIX_EPOCH + t.since(Time(0))
}

/// Converts a time of a certificate.
pub(crate) fn time(at: SystemTime) -> Time {
    Time(0).after(at.duration_since(UNIX_EPOCH).unwrap_or_default())
}

fn not_set_up() -> ControlError {
    rpc(Code::Internal, "the swarm is not set up yet")
}

fn not_a_member(node: NodeId) -> ControlError {
    rpc(Code::PermissionDenied, format!("node {node} is not part of this swarm: it was removed"))
}

/// Whether the node was removed and may still have a valid certificate.
pub(crate) fn is_removed(store: &Store, node: NodeId) -> bool {
    store.cluster().is_some_and(|c| c.blacklist.contains_key(&node))
}

/// Blocks the certificates of a removed node until all of them have expired, and for one more week, as in Docker.
pub(crate) fn blacklist(c: &mut Cluster, node: NodeId, now: Time) {
    c.blacklist.retain(|_, until| *until > now);
    if c.blacklist.len() >= MAX_REMOVED
        && let Some(first) = c.blacklist.iter().min_by_key(|(_, until)| **until).map(|(n, _)| *n)
    {
        c.blacklist.remove(&first);
    }
    // Certificates may have been issued before the operator reduced their lifetime.
    let longest = c.spec.node_cert_expiry.max(ClusterSpec::default().node_cert_expiry);
    c.blacklist.insert(node, now.after(longest + WEEK));
}

/// Issues a certificate for a host with a valid join token, or for a node whose certificate has expired.
pub(crate) async fn issue(shared: &Shared, r: &CertificateRequest) -> Result<IssuedCertificate, ControlError> {
    let random = NodeId(shared.clock.new_id());
    let proven = r.returning.as_ref().map(|host| skep_pki::proven_host(&host.proof, &r.csr).map(|key| (key, &host.hostname)));
    let host = proven.transpose().map_err(invalid)?;
    shared
        .decide(|store| -> Result<_, DecisionError> {
            let c = store.cluster().ok_or_else(not_set_up)?;
            let now = shared.clock.now();
            let permission = tokens::check(c, &r.token, now)?;
            let id = if permission.limited { id_for_key(&r.csr)? } else { random };
            if r.expired.is_empty()
                && let Some(node) = store.node(id)
            {
                // The node repeats its request because the answer was lost.
                return Ok((Transaction::default(), sign(shared, store, &r.csr, id, node.role)?));
            }
            // The issuing root must not have changed since: a rotation may have started.
            let mut t = Transaction::new(now, vec![(ObjectKey::Cluster, c.meta.version)], vec![]);
            if permission.limited {
                t.ops.push(Op::PutCluster(Box::new(tokens::count_use(c, &r.token, now)?)));
            }
            if !r.expired.is_empty() {
                return Ok((t, reissue(shared, store, c, r, permission.role)?));
            }
            if is_removed(store, id) {
                return Err(not_a_member(id).into());
            }
            let node = match host.map_or(Ok(None), |(key, hostname)| rejoin::former(store, key, hostname))? {
                Some(former) => {
                    t.reads.push((ObjectKey::Node(former.id), former.meta.version));
                    shared.heard.note(former.id);
                    rejoin::returned(former, permission.role, r.availability)
                }
                None => Node::new(id, permission.role, r.availability),
            };
            let cert = sign(shared, store, &r.csr, node.id, permission.role)?;
            t.ops.push(Op::PutNode(Box::new(node)));
            Ok((t, cert))
        })
        .await
        .map_err(ControlError::from)
}

/// Derives the id of a new node from its key. A repeated request then finds the node that the first one has created, and
/// does not count as another use of the token.
fn id_for_key(csr: &str) -> Result<NodeId, ControlError> {
    let digest = skep_pki::key_digest(csr).map_err(invalid)?;
    Ok(NodeId(u128::from_le_bytes(std::array::from_fn(|i| digest[i]))))
}

/// Renews the certificate of an existing node. It gets the node's current role.
pub(crate) fn renew(shared: &Shared, node: NodeId, csr: &str) -> Result<IssuedCertificate, ControlError> {
    let store = shared.store();
    let n = store.node(node).ok_or_else(|| not_a_member(node))?;
    sign(shared, &store, csr, node, n.role)
}

/// Renews an expired certificate. The node must prove that it has the key of the old certificate, which must be from
/// this swarm, and must have the join token for its role. Its id and role do not change.
fn reissue(
    shared: &Shared,
    store: &Store,
    c: &Cluster,
    r: &CertificateRequest,
    token: Role,
) -> Result<IssuedCertificate, ControlError> {
    let old = skep_pki::certificates(&r.expired).map_err(invalid)?.remove(0);
    let who = skep_pki::identity(&old).map_err(invalid)?;
    let (_, until) = skep_pki::validity(&old).map_err(invalid)?;
    // Verify the certificate at a time at which it was still valid.
    let then = until - Duration::from_secs(1);
    skep_pki::verify_node(&c.root_ca_cert, &r.expired, then).map_err(|e| rpc(Code::PermissionDenied, e))?;
    if !skep_pki::same_key(&r.csr, &old).map_err(invalid)? {
        return Err(rpc(Code::PermissionDenied, "the request was not signed with the key of the old certificate"));
    }
    if who.cluster != c.id {
        return Err(rpc(Code::PermissionDenied, "the old certificate belongs to another swarm"));
    }
    let n = store.node(who.node).ok_or_else(|| not_a_member(who.node))?;
    if n.role == Role::Manager && token == Role::Worker {
        return Err(invalid(format!("node {} is a manager: use the join token for managers", who.node)));
    }
    sign(shared, store, &r.csr, who.node, n.role)
}
