//! Writes the objects of another swarm's backup. Those that exist stay as they are, so each request can be repeated.

use std::sync::Arc;

use skep_state::{ObjectKey, Op, Store, Transaction};
use skep_types::Time;
use skep_types::alert::Alerts;
use skep_types::object::{Cluster, Node};
use skep_types::recovery::{RecoveredObject, RecoveryState};
use skep_types::stack::StackNetwork;

/// Returns the transaction for an object. `create` checks a network, and chooses its addresses.
///
/// # Errors
/// Those of `create`.
pub fn write<E>(
    store: &Store,
    object: &RecoveredObject,
    now: Time,
    create: impl FnOnce(&StackNetwork) -> Result<Op, E>,
) -> Result<Transaction, E> {
    let mut transaction = Transaction::new(now, Vec::new(), Vec::new());
    let Some(old) = store.cluster() else { return Ok(transaction) };
    let mut cluster = Cluster::clone(old);
    let ops = &mut transaction.ops;
    match object {
        RecoveredObject::Rehearsal { origin, is_trial } => {
            let state = cluster.recovery.get_or_insert_default();
            (state.rehearses, state.is_trial) = (Some(*origin), *is_trial);
        }
        RecoveredObject::Labels(id, labels) => {
            if let Some(mut node) = store.node(*id).map(|node| Node::clone(node)) {
                node.spec.labels = labels.clone().into_iter().chain(node.spec.labels).collect();
                transaction.reads.push((ObjectKey::Node(*id), node.meta.version));
                ops.push(Op::PutNode(Box::new(node)));
            }
        }
        RecoveredObject::Network(network) if store.network_by_name(&network.spec.name).is_none() => ops.push(create(network)?),
        RecoveredObject::File(file) if store.file_by_name(file.spec.kind, &file.spec.name).is_none() => {
            ops.push(Op::PutFile(Box::new(file.clone())));
        }
        RecoveredObject::Site(site)
            if store.site(&site.name).is_none_or(|own| own.certificate.is_none())
                && site.certificate.as_ref().is_some_and(|certificate| store.file(certificate.file).is_some()) =>
        {
            ops.push(Op::PutSite(Box::new(site.clone())));
        }
        RecoveredObject::Entry(issuer, proxies) => {
            if store.issuer().is_none() {
                ops.extend(issuer.clone().map(|issuer| Op::PutIssuer(Box::new(issuer))));
            }
            if cluster.trusted_proxies.is_empty() {
                cluster.trusted_proxies.clone_from(proxies);
            }
        }
        RecoveredObject::Versions(row)
            if store.stack(&row.name).is_none() && store.services_of_stack(&row.name).next().is_none() =>
        {
            transaction.stacks.push(Arc::new(row.clone()));
        }
        RecoveredObject::Replacement { origin, webhook, zone, keys, stacks } => {
            if let Some(zone) = zone {
                cluster.spec.labels.entry(skep_options::protect::ZONE.to_owned()).or_insert_with(|| zone.clone());
            }
            let state = cluster.recovery.get_or_insert_default();
            let is_first = !super::origin(store).is_related(*origin);
            if is_first {
                **state = RecoveryState { origin: Some(super::successor(*origin, old.id)), ..RecoveryState::default() };
                let is_new = |key: &&skep_types::stack_key::StackKey| old.stack_keys.iter().all(|own| own.id != key.id);
                cluster.stack_keys.extend(keys.iter().filter(is_new).cloned());
            }
            (state.rehearses, state.is_trial) = (None, false);
            if is_first || state.unfinished == Some(*origin) {
                state.unfinished = stacks.iter().any(|name| store.services_of_stack(name).next().is_none()).then_some(*origin);
            }
            if webhook.is_some() && store.alerts().is_none_or(|alerts| alerts.webhook.is_none()) {
                let own = store.alerts().map(|alerts| Alerts::clone(alerts)).unwrap_or_default();
                ops.push(Op::PutAlerts(Box::new(Alerts { webhook: webhook.clone(), ..own })));
            }
        }
        RecoveredObject::Network(_) | RecoveredObject::File(_) | RecoveredObject::Site(_) | RecoveredObject::Versions(_) => {}
    }
    if cluster != **old {
        transaction.reads.push((ObjectKey::Cluster, old.meta.version));
        transaction.ops.push(Op::PutCluster(Box::new(cluster)));
    }
    Ok(transaction)
}
