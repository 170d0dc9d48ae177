//! Advances a deploy when its services, their tasks or a node have changed, and at its deadlines.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use skep_plan::deploy;
use skep_state::{Change, Store};
use skep_types::deploy::Deploy;
use tokio::time::Instant;

use super::writer::Batch;
use super::{advance, latest};
use crate::client;
use crate::shared::Shared;
use crate::tables::TableUpdate;
use crate::topics::Topic;

/// Changes within this time are handled together.
const GATHER: Duration = Duration::from_millis(20);
/// Share of the time that deploys may take, as a divisor. Each step reads all tasks of the services that it waits for.
const SHARE: u32 = 10;
/// Max wait for a deadline, because the clock may jump.
const MAX_WAIT: Duration = Duration::from_secs(5);
/// Delay after a failed write.
const RETRY: Duration = Duration::from_secs(1);

/// Deploys that have no possible step, by stack, each with the end of its wait.
type Waiting = BTreeMap<String, (Arc<Deploy>, Instant)>;

/// Advances the deploys in progress.
pub(crate) async fn run(shared: &Arc<Shared>) {
    let mut deploys = shared.tables.topics.watch(Topic::Deploys);
    let mut watcher = shared.tables.follow();
    let mut waiting = Waiting::new();
    loop {
        deploys.mark_unchanged();
        let began = Instant::now();
        let (update, store) = watcher.take(&shared.tables);
        waiting.retain(|stack, (deploy, until)| {
            *until > began
                && store.deploy(stack).is_some_and(|stored| Arc::ptr_eq(stored, deploy))
                && !concerns(&update, deploy)
        });
        let ready = examine(shared, &store, &mut waiting);
        drop((update, store));
        let pause = GATHER.max(began.elapsed() * SHARE);
        for deploy in &ready {
            let next = advance(shared, &deploy.stack, |store, now| latest(store, &deploy.stack, now));
            if let Err(error) = client::on_behalf(deploy.client.clone(), next).await {
                tracing::warn!(stack = deploy.stack, error = error.message, "deploys: a step was not written; trying again");
                tokio::time::sleep(RETRY).await;
            }
        }
        tokio::time::sleep(pause).await;
        if !ready.is_empty() {
            continue;
        }
        if let Some(until) = waiting.values().map(|(_, until)| *until).min() {
            let _ = tokio::time::timeout_at(until, watcher.changed()).await;
        } else if deploys.changed().await.is_err() {
            return;
        }
    }
}

/// Returns the deploys that can make a step, and adds the other open ones to `waiting`. Takes no lock, so requests do not wait for it.
fn examine(shared: &Shared, store: &Store, waiting: &mut Waiting) -> Vec<Arc<Deploy>> {
    let mut ready = Vec::new();
    for stored in store.deploys() {
        if stored.record.state.is_final() || waiting.contains_key(&stored.stack) {
            continue;
        }
        let now = shared.clock.now();
        let mut next = Deploy::clone(stored);
        deploy::advance(&mut next, &mut Batch::new(shared, store, now), now);
        if next == **stored {
            let wait = deploy::next_deadline(stored, store, now).map_or(MAX_WAIT, |at| at.since(now).min(MAX_WAIT));
            waiting.insert(stored.stack.clone(), (stored.clone(), Instant::now() + wait));
        } else {
            ready.push(stored.clone());
        }
    }
    ready
}

/// True if changes can permit a step of a deploy.
fn concerns(update: &TableUpdate, deploy: &Deploy) -> bool {
    let TableUpdate::Changes(transactions) = update else { return true };
    // It also waits for standbys, and for services without a step.
    if deploy.operation.is_some() {
        return true;
    }
    let names: BTreeSet<&str> = deploy.steps.iter().map(|step| step.service.as_str()).collect();
    transactions.iter().flat_map(|changes| changes.iter()).any(|change| match change {
        Change::Service { old, new, .. } => old.iter().chain(new).any(|service| names.contains(&*service.spec.name)),
        Change::Task { old, new, .. } => old.iter().chain(new).any(|task| names.contains(&*task.service_name)),
        // Global services wait for each node, and any service for a move.
        Change::Node { .. } | Change::Set { .. } => true,
        Change::Cluster { .. } | Change::Network { .. } | Change::File { .. } | Change::Site { .. } => false,
    })
}
