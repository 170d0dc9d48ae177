//! The cluster object: settings, join tokens, unlock key and root certificate. The only key that is ever returned is
//! the unlock key, and only on request.

use std::sync::Arc;
use std::time::Duration;

use skep_options::encryption::Encryption;
use skep_options::protect::SINCE;
use skep_pki::{JoinToken, UnlockKey};
use skep_state::{ObjectKey, Op, Store, Transaction};
use skep_types::control::{Code, ControlError, ControlResponse};
use skep_types::object::{Cluster, Node, Version};
use skep_types::spec::{CaSpec, ClusterSpec};
use skep_types::{Secret, Time};

use super::service::{DecisionError, check_version};
use crate::error::{invalid, rpc};
use crate::shared::Shared;
use crate::{ca, rotation, tokens};

/// Minimum lifetime of a node certificate.
const MIN_EXPIRY: Duration = Duration::from_secs(3600);

/// The secrets to replace.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Rotate {
    pub(crate) worker: bool,
    pub(crate) manager: bool,
    pub(crate) unlock: bool,
}

fn not_set_up() -> ControlError {
    rpc(Code::Internal, "the swarm is not set up yet")
}

/// Returns the cluster object for clients: without keys, and with the certificate information in the format that nodes
/// report.
#[must_use]
pub fn shown(c: &Cluster) -> Cluster {
    let mut out = c.redacted();
    out.tls = rotation::desired(c).unwrap_or_default();
    out
}

pub(crate) fn get(store: &Store) -> Result<ControlResponse, ControlError> {
    Ok(ControlResponse::Cluster(Arc::new(shown(store.cluster().ok_or_else(not_set_up)?))))
}

pub(crate) fn unlock_key(store: &Store) -> Result<ControlResponse, ControlError> {
    Ok(ControlResponse::UnlockKey(store.cluster().ok_or_else(not_set_up)?.unlock_key.clone()))
}

/// Validates the cluster's settings.
pub(crate) fn check(spec: &ClusterSpec) -> Result<(), ControlError> {
    if spec.node_cert_expiry < MIN_EXPIRY {
        return Err(invalid("minimum certificate expiry time is: 1h0m0s"));
    }
    check_labels(&spec.labels)
}

/// Validates the labels of a swarm.
///
/// # Errors
/// Names the permitted values.
pub fn check_labels(labels: &skep_types::spec::Labels) -> Result<(), ControlError> {
    Encryption::read(labels).map(drop).map_err(invalid)
}

/// Refuses to end the tunnel while a node needs it.
fn check_routers(store: &Store, old: &ClusterSpec, new: &ClusterSpec) -> Result<(), ControlError> {
    let is_never = |spec: &ClusterSpec| Encryption::read(&spec.labels) == Ok(Encryption::Never);
    let needs_it = |node: &&Arc<Node>| node.underlay.is_behind_router && !node.has_left();
    let Some(node) = store.nodes().find(needs_it).filter(|_node| is_never(new) && !is_never(old)) else { return Ok(()) };
    let text = format!(
        "turn encryption off: {} is behind a router, and reaches the other nodes only through the tunnel. Run `skep swarm leave` on \
         it first",
        node.name()
    );
    Err(rpc(Code::FailedPrecondition, text))
}

/// Applies new settings to the cluster object. Creates an unlock key if managers are to be locked, and replaces the
/// requested secrets and the root certificate. `random` returns random bytes.
fn changed(
    old: &Cluster,
    spec: &ClusterSpec,
    rotate: Rotate,
    now: Time,
    mut random: impl FnMut() -> [u8; 32],
) -> Result<Cluster, ControlError> {
    let mut c = old.clone();
    rotation::request(&mut c, &spec.ca, ca::system(now))?;
    c.spec = spec.clone();
    c.spec.ca = CaSpec { force_rotate: spec.ca.force_rotate, ..CaSpec::default() };
    c.blacklist.retain(|_, until| *until > now);
    tokens::forget_expired(&mut c, now);
    if !spec.auto_lock {
        c.unlock_key = Secret::default();
    } else if c.unlock_key.is_empty() || rotate.unlock {
        c.unlock_key = Secret(UnlockKey::new(random()).to_string());
    }
    let mut token = |pem: &str| {
        let secret = random();
        let half = std::array::from_fn(|i| secret[i]);
        JoinToken::new(pem, half).map(|t| t.to_string()).map_err(|e| rpc(Code::Internal, e))
    };
    if rotate.worker {
        c.worker_token = token(&c.root_ca_cert)?;
    }
    if rotate.manager {
        c.manager_token = token(&c.root_ca_cert)?;
    }
    Ok(c)
}

pub(crate) async fn update(
    shared: &Shared,
    version: Version,
    spec: &ClusterSpec,
    rotate: Rotate,
) -> Result<ControlResponse, ControlError> {
    check(spec)?;
    let zone = skep_options::protect::ZONE;
    if shared.store().cluster().is_none_or(|old| old.spec.labels.get(zone) != spec.labels.get(zone)) {
        // Otherwise each later deploy would fail.
        crate::zones::changes_of(&*shared.config.zones, zone, spec.labels.get(zone).map(String::as_str), shared.clock.now())?;
    }
    let is_target_named = shared
        .decide(|store| -> Result<_, DecisionError> {
            let old = store.cluster().ok_or_else(not_set_up)?;
            check_version(shared, ObjectKey::Cluster, old.meta.version, version)?;
            check_routers(store, &old.spec, spec)?;
            let now = shared.clock.now();
            let c = changed(old, spec, rotate, now, || shared.clock.random())?;
            let reads = vec![(ObjectKey::Cluster, old.meta.version)];
            let is_named = old.spec.labels.get(SINCE) != spec.labels.get(SINCE);
            Ok((Transaction::new(now, reads, vec![Op::PutCluster(Box::new(c))]), is_named))
        })
        .await?;
    // The client continues with the backups, or removes the former secret.
    crate::backups::protect_all(shared).await.map_err(DecisionError::from)?;
    if is_target_named {
        super::named_target::compare(shared).await.map_err(DecisionError::from)?;
    }
    get(&shared.store())
}
