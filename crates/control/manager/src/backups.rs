//! Carries out scheduled backups: stores what is due, orders the nodes to make the backups, and stores the results.
//! `skep_plan::backups` decides. A new leader continues from the tables, because nodes can get each order several times.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use skep_plan::backups::{
    BackupResult, advance, attempts, expected, finish, has_container, is_being_replaced, note_in_records, pending, sources,
};
use skep_plan::protection::reconcile;
use skep_state::{ObjectKey, Op, Store, Transaction};
use skep_types::backup::{BackupAttempt, BackupOrder, ContainerCommand};
use skep_types::control::{Code, ControlError};
use skep_types::moving::{OrderState, VolumeAction, VolumeOrder, VolumeReport};
use skep_types::object::{NodeState, Service};
use skep_types::stored_backup::StoredBackup;
use skep_types::{MoveId, NodeId, ServiceId, Time};
use tokio::time::Instant;

use crate::control::{backup_access, backup_keeper};
use crate::error::WriteError;
use crate::links::VolumeClient;
use crate::moving::{client, send};
use crate::restore::POLL;
use crate::shared::Shared;

/// Interval at which the leader looks for due backups. Schedules have a resolution of minutes, or of at least 5 seconds.
const INTERVAL: Duration = Duration::from_secs(2);
/// Time without an answer after which an attempt has failed. The node may restart its daemon, but others wait for the target.
const SILENCE: Duration = Duration::from_secs(300);
/// Delay after a failed write, for example without a quorum.
const RETRY: Duration = Duration::from_secs(1);

/// Gives each service the protection of the swarm's settings, and each set of shared volumes a service that backs it up.
pub(crate) async fn protect_all(shared: &Shared) -> Result<(), WriteError> {
    let (store, now) = (shared.store(), shared.clock.now());
    let outdated: Vec<ServiceId> =
        store.services().filter(|service| reconcile(&store, service, now).is_some()).map(|service| service.id).collect();
    drop(store);
    for id in outdated {
        shared.change_service(id, |service, store, now| reconcile(store, service, now)).await?;
    }
    Ok(())
}

/// Makes all scheduled backups while this manager is the leader.
pub(crate) async fn run(shared: &Arc<Shared>) {
    let (mut running, mut known) = (FuturesUnordered::new(), BTreeSet::new());
    let mut protected = None;
    loop {
        let applied = shared.store().applied();
        if protected != Some(applied) {
            match protect_all(shared).await {
                Ok(()) => protected = Some(applied),
                Err(error) => tracing::warn!(%error, "backups: cannot store the protection of a service; trying again"),
            }
        }
        for id in pending(&shared.store(), shared.clock.now()) {
            let advance = |service: &Service, store: &Store, now: Time| {
                advance(store, service, now, &mut || shared.clock.new_id()).inspect(|next| log_begin(service, next))
            };
            if let Err(error) = shared.change_service(id, advance).await {
                tracing::warn!(%error, service = %id, "backups: cannot store what is due; trying again");
                tokio::time::sleep(RETRY).await;
            }
        }
        let store = shared.store();
        for (service, name, attempt) in attempts(&store) {
            if known.insert(attempt.id) {
                let others = service.backup.iter().filter_map(|state| state.items.get(name)).flat_map(|item| &item.together);
                running.push(follow(shared, service.id, std::iter::once(name).chain(others).cloned().collect(), attempt));
            }
        }
        drop(store);
        tokio::select! {
            Some(id) = running.next() => {
                known.remove(&id);
            }
            () = shared.backup_requested.notified() => {}
            () = tokio::time::sleep_until(shared.next_turn(INTERVAL)) => {}
        }
    }
}

fn log_begin(old: &Service, new: &Service) {
    let attempts = |service: &Service| -> Vec<(String, MoveId)> {
        let items = service.backup.iter().flat_map(|state| &state.items);
        items.filter_map(|(name, item)| Some((name.clone(), item.attempt?.id))).collect()
    };
    let known = attempts(old);
    for (name, _) in attempts(new).iter().filter(|attempt| !known.contains(attempt)) {
        tracing::info!(service = new.spec.name, name, "backups: a scheduled backup begins");
    }
}

/// True if an attempt has no result yet.
fn is_open(store: &Store, id: MoveId) -> bool {
    attempts(store).any(|(_, _, attempt)| attempt.id == id)
}

/// The connection to a node during a backup.
struct Connection {
    node: NodeId,
    client: Option<VolumeClient>,
    /// Time of the last answer.
    answered: Instant,
}

impl Connection {
    fn new(node: NodeId) -> Self {
        Self { node, client: None, answered: Instant::now() }
    }

    async fn send(&mut self, shared: &Shared, order: VolumeOrder) -> Result<VolumeReport, ControlError> {
        let client = match &self.client {
            Some(client) => client.clone(),
            None => self.client.insert(client(shared, self.node)?).clone(),
        };
        let answer = send(&client, order).await;
        match &answer {
            Err(error) if error.code != Code::FailedPrecondition => self.client = None,
            _ => self.answered = Instant::now(),
        }
        answer
    }
}

/// Follows an attempt until its result is stored. Returns its id.
async fn follow(shared: &Arc<Shared>, service: ServiceId, names: Vec<String>, attempt: BackupAttempt) -> MoveId {
    let (id, name) = (attempt.id, names.join(", "));
    let (mut connection, mut keeper) = (Connection::new(attempt.node), None);
    let mut pause = POLL.first;
    while is_open(&shared.store(), id) {
        let Some(result) = ask(shared, service, &names, attempt, (&mut connection, &mut keeper)).await else {
            tokio::time::sleep(pause).await;
            pause = POLL.after(pause);
            continue;
        };
        match &result {
            BackupResult::Complete(backups) => {
                for StoredBackup { volume, size, sent, .. } in backups {
                    tracing::info!(name = volume, size, sent, "backups: a backup is complete");
                }
            }
            BackupResult::Failed(error) | BackupResult::Impossible(error) => {
                tracing::warn!(name, error, "backups: a scheduled backup failed");
            }
        }
        if let Err(error) = store_result(shared, service, id, &result).await {
            tracing::warn!(%error, name, "backups: cannot store the result of a backup; trying again");
            tokio::time::sleep(RETRY).await;
        }
    }
    // Without this order, the node forgets the backup later. If its service was removed, the backup ends.
    let release = VolumeOrder { id, volumes: names, action: VolumeAction::Release };
    for mut connection in std::iter::once(connection).chain(keeper) {
        let _ = connection.send(shared, release.clone()).await;
    }
    id
}

/// Stores the result of an attempt with its service, and in the records of its volumes.
async fn store_result(shared: &Shared, service: ServiceId, id: MoveId, result: &BackupResult) -> Result<(), WriteError> {
    let write = |store: &Store| -> Result<_, WriteError> {
        let now = shared.clock.now();
        let mut transaction = Transaction::new(now, vec![], vec![]);
        if let Some(new) = store.service(service).and_then(|old| finish(store, old, id, result, now)) {
            note_in_records(store, &new).add_to(&mut transaction);
            transaction.reads.push((ObjectKey::Service(service), new.meta.version));
            transaction.ops.push(Op::PutService(Box::new(new)));
        }
        Ok((transaction, ()))
    };
    shared.decide(write).await
}

/// Sends the order for an attempt, or queries its state. Returns `None` as long as there is no result.
async fn ask(
    shared: &Shared,
    service: ServiceId,
    names: &[String],
    attempt: BackupAttempt,
    (connection, keeper): (&mut Connection, &mut Option<Connection>),
) -> Option<BackupResult> {
    let store = shared.store();
    let service = Arc::clone(store.service(service)?);
    let backup = match order(&store, &service, names, attempt) {
        Ok(backup) => backup,
        Err(result) => return Some(result),
    };
    drop(store);
    let order = |action| VolumeOrder { id: attempt.id, volumes: names.to_vec(), action };
    if let Some((node, _)) = backup.node {
        let keep = order(VolumeAction::KeepBackup { from: attempt.node, service: service.spec.name.clone() });
        match send_order(shared, keeper.get_or_insert_with(|| Connection::new(node)), keep).await {
            Some(BackupResult::Complete(_)) => {}
            other => return other,
        }
    }
    send_order(shared, connection, order(VolumeAction::BackUp(Box::new(backup)))).await
}

/// Sends an order to a node. Returns `None` as long as there is no result.
async fn send_order(shared: &Shared, connection: &mut Connection, order: VolumeOrder) -> Option<BackupResult> {
    let host = shared.store().node(connection.node).map(|node| node.description.hostname.clone()).unwrap_or_default();
    match connection.send(shared, order).await {
        Ok(VolumeReport { state, backups, .. }) => match state {
            OrderState::Working => None,
            OrderState::Complete => Some(BackupResult::Complete(backups)),
            OrderState::Failed(text) => Some(BackupResult::Failed(format!("{host}: {text}"))),
            OrderState::Impossible(text) => Some(BackupResult::Impossible(format!("{host}: {text}"))),
        },
        // The node answered that it cannot follow the order.
        Err(error) if error.code == Code::FailedPrecondition => {
            Some(BackupResult::Failed(format!("{host}: {}", error.message)))
        }
        Err(error) if connection.answered.elapsed() > SILENCE => {
            Some(BackupResult::Failed(format!("{host} does not answer: {}", error.message)))
        }
        Err(error) => {
            tracing::debug!(node = host, %error, "backups: no answer to an order");
            None
        }
    }
}

/// Creates the order for a node. The access keys reach only this node.
///
/// # Errors
/// The result, if the node cannot make the backup.
fn order(store: &Store, service: &Service, names: &[String], attempt: BackupAttempt) -> Result<BackupOrder, BackupResult> {
    let Some(node) = store.node(attempt.node).filter(|node| !matches!(node.state, NodeState::Down | NodeState::Disconnected))
    else {
        return Err(BackupResult::Failed("its node was lost during the backup".to_owned()));
    };
    let host = &node.description.hostname;
    let settings = store.options(service.id).backup().cloned();
    let settings = settings.ok_or_else(|| BackupResult::Impossible("the service has no scheduled backups".to_owned()))?;
    let access = backup_access(store, &settings).map_err(BackupResult::Impossible)?;
    let keeper = match backup_keeper(store, &settings).map_err(BackupResult::Impossible)? {
        None => None,
        Some(keeper) if keeper.id == node.id => {
            return Err(BackupResult::Impossible(format!(
                "the files are on {host}, too: choose another node for their backups"
            )));
        }
        Some(keeper) => {
            let addr = keeper.dial_addr().filter(|_| !matches!(keeper.state, NodeState::Down | NodeState::Disconnected));
            Some((keeper.id, addr.ok_or_else(|| BackupResult::Failed(format!("{} is down", keeper.description.hostname)))?))
        }
    };
    let mut sources = sources(store, service, &settings);
    sources.retain(|name, _| names.contains(name));
    // A dump goes on when another task of the service begins to run.
    let has_left = |name: &&String| sources.get(*name).is_none_or(|source| source.node != Some(node.id));
    if let Some(name) = names.iter().find(|name| settings.dump.is_none() && (has_left(name) || is_being_replaced(store, name)))
    {
        return Err(BackupResult::Failed(format!("the files of {name} on {host} were moved or replaced during the backup")));
    }
    let task = sources.values().find(|source| has_container(source)).and_then(|source| source.task.as_ref());
    if settings.lock.is_some() && attempt.is_unlocked && task.is_some() {
        return Err(BackupResult::Failed("the service has started during a backup without its lock".to_owned()));
    }
    let expected = expected(store, service, &settings, names, node.id);
    let is_manual = names.iter().filter_map(|name| service.backup.as_ref()?.items.get(name)).any(|item| item.is_manual);
    let has_history = skep_plan::backups::keeps_history(store, service);
    let container = task.map(|task| task.container_name()).unwrap_or_default();
    let [dump, lock] = [settings.dump, settings.lock.filter(|_| !attempt.is_unlocked)]
        .map(|command| command.map(|command| ContainerCommand { container: container.clone(), command }));
    let claims = sources.into_values().filter_map(|source| source.claim).collect();
    Ok(BackupOrder {
        to: settings.to,
        node: keeper,
        keep: settings.keep,
        is_manual,
        expected,
        access,
        has_history,
        dump,
        lock,
        claims,
    })
}
