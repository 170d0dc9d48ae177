//! The leader's loops for the network between the hosts: one stores the decisions of `skep_plan::underlay`, the other sends the addresses
//! of the ready entries to the users' hook.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use skep_plan::alerts::SEND_TIMEOUT;
use skep_plan::underlay::{decide, hook_addresses};
use skep_state::{ObjectKey, Op, Store, Transaction};
use skep_types::Secret;
use skep_types::backoff::Backoff;
use skep_types::object::Cluster;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::error::WriteError;
use crate::shared::Shared;
use crate::topics::Topic;

/// Min time between two decisions. The floating address waits for it.
const PAUSE: Duration = Duration::from_millis(20);
/// Share of the time that reading all nodes may take, as a divisor.
const SHARE: u32 = 50;
/// Max time between two decisions, of which some depend on the clock.
const LONGEST: Duration = Duration::from_secs(60);
/// Pause after a failed write.
const RETRY: Duration = Duration::from_secs(1);
/// Pauses after a hook has failed. Attempts never end, because visitors are lost until one succeeds.
const HOOK_RETRY: Backoff = Backoff { first: Duration::from_secs(1), max: Duration::from_secs(60) };
/// Time in which changes are collected for one call of the hook. Providers limit the rate of calls.
const HOOK_PAUSE: Duration = Duration::from_secs(1);
/// Max addresses for the hook. More do not fit into an answer of DNS.
const MAX_PUBLISHED: usize = 64;

/// The changes of the nodes and of the cluster object.
struct Changes([watch::Receiver<()>; 2]);

impl Changes {
    fn follow(shared: &Shared) -> Self {
        Self([Topic::Nodes, Topic::Cluster].map(|topic| shared.tables.topics.watch(topic)))
    }

    /// Waits for a change since the last call, or for at most `limit`.
    async fn next(&mut self, limit: Duration) {
        let [nodes, cluster] = &mut self.0;
        tokio::select! {
            biased;
            Ok(()) = nodes.changed() => {}
            Ok(()) = cluster.changed() => {}
            () = tokio::time::sleep(limit) => {}
        }
    }
}

pub(crate) async fn run(shared: &Arc<Shared>) {
    let mut changes = Changes::follow(shared);
    loop {
        let stage = || shared.store().cluster().map(|cluster| cluster.tunnel.stage);
        let before = stage();
        let mut took = Duration::ZERO;
        let written = shared.decide(|store| -> Result<_, WriteError> {
            let begin = Instant::now();
            let transaction = decide(store, shared.clock.now());
            took += begin.elapsed();
            Ok((transaction, ()))
        });
        let result = written.await;
        tokio::time::sleep(PAUSE + took * SHARE).await;
        if let Some(stage) = stage().filter(|stage| Some(*stage) != before) {
            tracing::info!(?stage, "encryption: the tunnel between the nodes has a new stage");
        }
        if let Err(error) = &result {
            tracing::warn!(%error, "underlay: cannot store a change; trying again");
        }
        changes.next(if result.is_ok() { LONGEST } else { RETRY }).await;
    }
}

/// A call of the hook.
#[derive(PartialEq)]
struct Call {
    hook: Secret,
    /// The addresses, or the reason why the hook cannot get any.
    addresses: Result<Vec<Ipv4Addr>, String>,
}

/// Returns the call that is due. Without a ready entry there is none, because old addresses are better than no address.
fn due(store: &Store) -> Option<Call> {
    let cluster = store.cluster().filter(|cluster| !cluster.way_in.hook.is_empty())?;
    let addresses = hook_addresses(store, cluster).map(|all| all.into_iter().take(MAX_PUBLISHED).collect::<Vec<_>>());
    // A call that has failed may have had an effect.
    let is_done = |all: &Vec<Ipv4Addr>| all.is_empty() || (*all == cluster.way_in.published && cluster.way_in.error.is_empty());
    (!addresses.as_ref().is_ok_and(is_done)).then(|| Call { hook: cluster.way_in.hook.clone(), addresses })
}

async fn send(shared: &Shared, call: &Call) -> Result<(), String> {
    let sender = shared.config.alerts.as_ref().ok_or("this manager cannot call hooks")?;
    let addresses = call.addresses.as_ref().map_err(String::clone)?;
    let late = |_| format!("no answer within {} s", SEND_TIMEOUT.as_secs());
    tokio::time::timeout(SEND_TIMEOUT, sender.publish(&call.hook, addresses)).await.map_err(late)?
}

fn record(store: &Store, call: &Call, result: &Result<(), String>, mut transaction: Transaction) -> Transaction {
    let Some(old) = store.cluster().filter(|cluster| cluster.way_in.hook == call.hook) else { return transaction };
    let mut cluster = Cluster::clone(old);
    cluster.way_in.error = result.clone().err().unwrap_or_default();
    if let (Ok(()), Ok(addresses)) = (result, &call.addresses) {
        cluster.way_in.published.clone_from(addresses);
    }
    if cluster.way_in != old.way_in {
        transaction.reads.push((ObjectKey::Cluster, old.meta.version));
        transaction.ops.push(Op::PutCluster(Box::new(cluster)));
    }
    transaction
}

pub(crate) async fn call_hook(shared: &Arc<Shared>) {
    let mut changes = Changes::follow(shared);
    let mut failures = 0;
    loop {
        let Some(call) = due(&shared.store()) else {
            changes.next(LONGEST).await;
            tokio::time::sleep(HOOK_PAUSE).await;
            continue;
        };
        let result = send(shared, &call).await;
        let stored = shared.decide(|store| -> Result<_, WriteError> {
            Ok((record(store, &call, &result, Transaction::new(shared.clock.now(), vec![], vec![])), ()))
        });
        let Err(error) = stored.await.map_err(|error| error.to_string()).and(result) else {
            failures = 0;
            continue;
        };
        tracing::warn!(error, "entry: the address hook has failed; trying again");
        let next = Instant::now() + HOOK_RETRY.nth(failures);
        failures += 1;
        // Other addresses, or another hook, do not wait for the end of the pause.
        loop {
            tokio::time::sleep(HOOK_PAUSE).await;
            if Instant::now() >= next || due(&shared.store()).as_ref() != Some(&call) {
                break;
            }
        }
    }
}
