//! Chooses the backups for the restore of a stack, and restores its volumes one after the other. `skep_plan::deploy::restore` decides.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use skep_plan::deploy::restore::{self, Outcome};
use skep_plan::stack::{place, volumes_of};
use skep_state::Store;
use skep_types::Time;
use skep_types::control::{Code, ControlError, ControlRequest, ControlResponse};
use skep_types::deploy::Deploy;
use skep_types::moving::{MoveRequest, OrderState, VolumeMove};
use skep_types::object::NodeState;
use skep_types::operation::{BackupSelection, RestoreAttempt, RestoreStage, StackRestore, VolumeRestore};
use skep_types::restore::{BackupAnswer, BackupGoal, BackupRequest, RestoreSource};
use skep_types::stack_plan::RestoreGoal;
use skep_types::stored_backup::{Reading, StoredBackup};

use super::{advance, latest};
use crate::error::rpc;
use crate::shared::Shared;
use crate::topics::Topic;
use crate::{client, reads};

/// Interval between two queries about the work of a node.
const POLL: Duration = Duration::from_millis(100);

/// Returns a goal with the backups of each volume of its stack.
pub(crate) async fn find_backups(shared: &Shared, store: &Store, stack: &str, goal: &RestoreGoal) -> RestoreGoal {
    let mut goal = goal.clone();
    let mut names = volumes_of(store, stack);
    // All volumes are of one time, so the others follow a lost one.
    let is_lost = names.iter().any(|name| skep_plan::backups::is_lost(store, name));
    goal.selection.until = goal.selection.until.or(is_lost.then_some(Time::LATEST));
    // The first volume of a group chooses for all of them.
    names.sort_by_key(|name| !goal.selection.origins.contains_key(name));
    let mut chosen: Vec<VolumeRestore> = Vec::new();
    for name in names {
        if chosen.iter().flat_map(|volumes| &volumes.backups).any(|backup| backup.volume == name) {
            continue;
        }
        let mut request = request(&name, &goal.selection);
        if let Some(shown) = goal.shown.iter().find(|backup| backup.volume == name) {
            // A volume without a history has an earlier time than the others of its group.
            let group = skep_plan::volume::tied(store, [name.clone()]).volumes;
            let together = goal.shown.iter().filter(|backup| group.contains(&backup.volume)).chain([shown]);
            (request.until, request.origin) = (StoredBackup::time_of(together), Some(shown.origin));
        }
        let found = choose(shared, &request, &chosen).await.map_err(|error| error.plain().to_owned());
        chosen.extend(found.iter().flatten().cloned());
        goal.found.insert(name, found);
    }
    goal
}

/// Returns the request that chooses the backups of a volume. If its holder has failed, the services are bound to the next one.
pub(crate) fn request(volume: &str, selection: &BackupSelection) -> BackupRequest {
    BackupRequest {
        volume: volume.to_owned(),
        node: String::new(),
        source: None,
        until: selection.until,
        origin: selection.origins.get(volume).copied(),
        is_alone: false,
        repin: true,
        goal: BackupGoal::Read(Reading::Choose, None),
    }
}

/// Returns the backups of a volume and of those that are tied to it. `None` if it has none.
async fn choose(
    shared: &Shared,
    request: &BackupRequest,
    earlier: &[VolumeRestore],
) -> Result<Option<VolumeRestore>, ControlError> {
    let name = &request.volume;
    if skep_plan::backups::is_left_out(&shared.store(), name) {
        return Ok(None);
    }
    let answer = match read(shared, request, Reading::Choose).await {
        Ok(answer) => answer,
        Err(error) => {
            let is_expected =
                request.source.is_some() || request.origin.is_some() || shared.store().recorded_backup(name).is_some();
            return if is_expected || has_backups(shared, request).await? { Err(error) } else { Ok(None) };
        }
    };
    let store = shared.store();
    let mut volumes = VolumeRestore {
        volume: name.clone(),
        backups: answer.report.backups,
        node: answer.node,
        host: answer.host,
        is_holder: store.volume(name).is_some_and(|record| record.holder == answer.node),
        replaced: None,
    };
    place(&store, &mut volumes, earlier.iter());
    Ok(Some(volumes))
}

/// True if the target has a backup that a request permits.
async fn has_backups(shared: &Shared, request: &BackupRequest) -> Result<bool, ControlError> {
    match read(shared, request, Reading::Find).await {
        Err(error) if error.code == Code::NotFound => return Ok(false),
        // Only this reading accepts a volume that the target has never had.
        Ok(newest) if newest.report.listed.is_empty() => return Ok(false),
        other => drop(other?),
    }
    let all = read(shared, request, Reading::List).await?.report;
    Ok(all.omitted > 0 || all.listed.iter().any(|backup| backup.time <= request.until.unwrap_or(Time::LATEST).last_instant()))
}

async fn call(shared: &Shared, request: &BackupRequest, goal: BackupGoal) -> Result<BackupAnswer, ControlError> {
    match reads::ask_leader(shared, ControlRequest::Backups(Box::new(BackupRequest { goal, ..request.clone() }))).await? {
        ControlResponse::Backups(answer) => Ok(*answer),
        _ => Err(reads::unexpected()),
    }
}

/// Lets a node read backups, and waits for the end, which may be a failure.
pub(crate) async fn await_reading(
    shared: &Shared,
    request: &BackupRequest,
    reading: Reading,
) -> Result<BackupAnswer, ControlError> {
    let mut answer = call(shared, request, BackupGoal::Read(reading.clone(), None)).await?;
    let request = BackupRequest { node: answer.node.to_string(), ..request.clone() };
    while answer.report.state == OrderState::Working {
        tokio::time::sleep(POLL).await;
        answer = call(shared, &request, BackupGoal::Read(reading.clone(), Some(answer.id))).await?;
    }
    // Without this order, the node forgets the work after an hour.
    let _ = call(shared, &request, BackupGoal::Release(answer.id)).await;
    Ok(answer)
}

/// Like [`await_reading`], but a failure is an error.
async fn read(shared: &Shared, request: &BackupRequest, reading: Reading) -> Result<BackupAnswer, ControlError> {
    let answer = await_reading(shared, request, reading).await?;
    match answer.report.state {
        OrderState::Failed(text) | OrderState::Impossible(text) => Err(rpc(Code::Conflict, text)),
        OrderState::Working | OrderState::Complete => Ok(answer),
    }
}

/// Returns the latest move of a volume, if it has any.
async fn latest_move(shared: &Shared, volume: &str) -> Result<Option<VolumeMove>, ControlError> {
    match reads::ask_leader(shared, ControlRequest::MoveVolume(MoveRequest::Get { volume: volume.to_owned() })).await {
        Ok(ControlResponse::VolumeMove(view)) => Ok(Some(view.state)),
        Ok(_) => Err(reads::unexpected()),
        Err(error) if error.code == Code::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Works on the volumes of all restores while this manager is the leader.
pub(crate) async fn run(shared: &Arc<Shared>) {
    let mut changes = shared.tables.topics.watch(Topic::Deploys);
    let (mut steps, mut busy) = (FuturesUnordered::new(), BTreeSet::new());
    loop {
        changes.mark_unchanged();
        for deploy in shared.store().deploys().filter(|deploy| restore::current(deploy).is_some()) {
            if busy.insert(deploy.stack.clone()) {
                steps.push(client::on_behalf(deploy.client.clone(), step(shared, Arc::clone(deploy))));
            }
        }
        tokio::select! {
            biased;
            Some(stack) = steps.next() => drop(busy.remove(&stack)),
            changed = changes.changed() => if changed.is_err() { return },
        }
    }
}

/// Makes the next step for the current volumes of a restore, and stores its result. Returns the name of the stack.
async fn step(shared: &Shared, deploy: Arc<Deploy>) -> String {
    let stack = deploy.stack.clone();
    let outcome = match work(shared, &deploy).await {
        Ok(outcome) => outcome,
        // The request may have had its effect. The next step finds that out.
        Err(error) if error.reason().is_some_and(|reason| reason.is_election()) => None,
        Err(error) => {
            let store = shared.store();
            let node = restore::current(&deploy).and_then(|(_, volumes)| store.node(volumes.node));
            Some(Outcome::Failed(match node {
                // The error advises an option of `volume restore`.
                Some(node) if node.state != NodeState::Ready => format!("{} is {}", node.name(), node.state.as_str()),
                _ => error.plain().to_owned(),
            }))
        }
    };
    let Some(outcome) = outcome else {
        tokio::time::sleep(POLL).await;
        return stack;
    };
    let record = |store: &Store, now| {
        let mut next = latest(store, &stack, now)?;
        if (next.record, &next.operation) == (deploy.record, &deploy.operation) {
            restore::record(&mut next, outcome.clone(), now);
        }
        Ok(next)
    };
    if let Err(error) = advance(shared, &stack, record).await {
        tracing::warn!(stack, error = error.message, "deploys: a step of a restore was not written; trying again");
        tokio::time::sleep(POLL).await;
    }
    stack
}

/// Returns `None` while there is no result.
async fn work(shared: &Shared, deploy: &Deploy) -> Result<Option<Outcome>, ControlError> {
    let Some((state, volumes)) = restore::current(deploy) else { return Ok(None) };
    let mut request = request(&volumes.volume, &state.selection);
    if state.stage == RestoreStage::Undoing {
        request.source = volumes.replaced.map(|id| RestoreSource::Kept(id.to_string()));
    }
    let Some(attempt) = state.attempt else {
        return match restore::next_attempt(&shared.store(), state, volumes, shared.clock.now()) {
            Ok(Some(volumes)) => prepare(shared, state, volumes, &request).await.map(Some),
            Ok(None) => Ok(None),
            Err(cause) => Ok(Some(Outcome::Failed(cause))),
        };
    };
    let is_cancelled = restore::is_cancelled(deploy, state);
    // An attempt whose move may be in progress must not count as failed.
    let Ok(latest) = latest_move(shared, &volumes.volume).await else { return Ok(None) };
    if let Some(begun) = latest.filter(|latest| Some(latest.id) != attempt.previous) {
        let outcome = restore::judge(volumes, &begun);
        if outcome.is_none() && is_cancelled {
            // This fails once the files are in place.
            let cancel = MoveRequest::Cancel { volume: volumes.volume.clone() };
            let _ = reads::ask_leader(shared, ControlRequest::MoveVolume(cancel)).await;
        }
        return Ok(outcome);
    }
    if is_cancelled {
        return Ok(Some(Outcome::Failed("a user cancelled it".to_owned())));
    }
    request.node = volumes.node.to_string();
    if shared.store().volume(&volumes.volume).is_some() {
        call(shared, &request, BackupGoal::Restore(volumes.backups.clone())).await?;
        return Ok(None);
    }
    (request.until, request.origin) = volumes.backups.first().map(|backup| (backup.time, backup.origin)).unzip();
    read(shared, &request, Reading::ToVolume).await?;
    Ok(Some(Outcome::Restored(None)))
}

async fn prepare(
    shared: &Shared,
    state: &StackRestore,
    mut volumes: VolumeRestore,
    request: &BackupRequest,
) -> Result<Outcome, ControlError> {
    if volumes.backups.is_empty() {
        let Some(chosen) = choose(shared, request, &state.done).await? else { return Ok(Outcome::NoBackups) };
        volumes = VolumeRestore { replaced: volumes.replaced, ..chosen };
    }
    // A request that has failed may still have begun its move, which this attempt then follows.
    let is_other = |latest: &VolumeMove| restore::judge(&volumes, latest).is_some();
    let previous = latest_move(shared, &volumes.volume).await?.filter(is_other).map(|latest| latest.id);
    Ok(Outcome::Prepared(volumes, RestoreAttempt { previous }))
}
