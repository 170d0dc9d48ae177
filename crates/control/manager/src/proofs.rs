//! Carries out the proofs of backups, one at a time. `skep_plan::proofs` decides.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use skep_plan::proofs::{self, Trial, is_of_proof};
use skep_state::Store;
use skep_types::backup::BackupMark;
use skep_types::control::{ControlError, ControlRequest, ControlResponse};
use skep_types::deploy::{DeployOrder, DeployOrigin, DeployRequest};
use skep_types::moving::{OrderState, VolumeAction};
use skep_types::object::{NodeState, Service};
use skep_types::operation::BackupSelection;
use skep_types::proof::{ProofOutcome, STACK};
use skep_types::restore::BackupAnswer;
use skep_types::spec::NetworkSpec;
use skep_types::stored_backup::{CopyOrder, Reading};
use skep_types::{MoveId, ServiceId};
use tokio::time::{Instant, sleep, timeout};

use crate::control::{DecisionError, scheduled};
use crate::deploys::{await_reading, backup_request};
use crate::error::refused;
use crate::reads::ask_leader;
use crate::restore::Orders;
use crate::shared::Shared;
use crate::topics::Topic;

/// Min and max interval between checks for a due proof.
const INTERVAL: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(60));
/// Time for the services to start. A large database replays its log first.
const START: Duration = Duration::from_mins(30);
/// Time for their containers to disappear.
const REMOVAL: Duration = Duration::from_secs(60);

type Results = BTreeMap<String, ProofOutcome>;

/// Proves backups while this manager is the leader.
pub(crate) async fn run(shared: &Arc<Shared>) {
    if shared.config.backups.is_none() {
        return std::future::pending().await;
    }
    let mut changes = shared.tables.topics.watch(Topic::Objects);
    let mut is_clean = false;
    loop {
        changes.mark_unchanged();
        is_clean = is_clean || remove(shared).await.is_ok();
        let (next, now) = (proofs::next(&shared.store()), shared.clock.now());
        match next {
            Some((due, service)) if due <= now => is_clean = prove(shared, service).await,
            // An idle manager without proofs does not wake up for them.
            None if is_clean => drop(changes.changed().await),
            _ => drop(timeout(next.map_or(INTERVAL.1, |(due, _)| due.since(now).min(INTERVAL.1)), changes.changed()).await),
        }
        sleep(INTERVAL.0).await;
    }
}

/// Proves the backups of a service's stack, and stores the results. Returns whether nothing is left of the proof.
async fn prove(shared: &Shared, service: ServiceId) -> bool {
    let (store, at) = (shared.store(), shared.clock.now());
    let Some(service) = store.service(service) else { return true };
    let members = proofs::members(&store, service);
    let (copies, mut results) = (proofs::copies(&store, &members), Results::new());
    if let Err(error) = try_out(shared, &members, &copies, &mut results).await {
        for name in copies.into_keys() {
            results.entry(name).or_insert_with(|| ProofOutcome::Skipped(error.plain().to_owned()));
        }
    }
    // Clean up before storing the result, so that `volume prove` returns only when nothing is left.
    let removed =
        remove(shared).await.inspect_err(|error| tracing::warn!(error = error.plain(), "backups: a proof was not removed"));
    for (volume, outcome) in &results {
        tracing::info!(volume, %outcome, "backups: a proof has ended");
    }
    for member in members {
        if let Err(error) = shared.change_service(member.id, |service, _, _| proofs::with_results(service, &results, at)).await
        {
            tracing::warn!(%error, "backups: the result of a proof was not stored; repeating it");
        }
    }
    removed.is_ok()
}

async fn try_out(
    shared: &Shared,
    members: &[&Arc<Service>],
    copies: &BTreeMap<String, String>,
    results: &mut Results,
) -> Result<(), ControlError> {
    remove(shared).await?;
    if shared.store().services_of_stack(STACK).next().is_some() {
        return Err(refused(format!("it needs the name of the stack {STACK}: give that stack another one")));
    }
    let mut open = copies.clone();
    while let Some(name) = open.keys().next().cloned() {
        let order = CopyOrder { names: open.clone(), preview: STACK.to_owned(), is_proof: true };
        let report =
            await_reading(shared, &backup_request(&name, &BackupSelection::default()), Reading::Copy(order)).await?.report;
        match report.state {
            OrderState::Impossible(cause) => {
                // The volumes of a group are restored together, or not at all.
                let group = skep_plan::volume::tied(&shared.store(), [name.clone()]).volumes;
                let lost = open.keys().filter(|other| **other == name || group.contains(*other));
                results.extend(lost.map(|other| (other.clone(), ProofOutcome::Failed(cause.clone()))));
                return Err(refused(format!("the backup of {name} is unusable")));
            }
            OrderState::Failed(cause) => return Err(refused(cause)),
            _ => open.retain(|other, _| *other != name && report.backups.iter().all(|backup| backup.volume != *other)),
        }
    }
    let now = shared.clock.now();
    let spec = NetworkSpec { name: STACK.to_owned(), labels: proofs::labels(now), internal: true, ..NetworkSpec::default() };
    ask_leader(shared, ControlRequest::CreateNetwork { spec }).await?;
    let store = shared.store();
    let network = store.network_by_name(STACK).ok_or_else(|| refused("its network was removed".to_owned()))?;
    let trial = Trial::new(&store, members, copies, network.id, now);
    let (services, key) = (trial.services(), shared.clock.new_id().to_string());
    if !services.is_empty() {
        let origin = DeployOrigin { author: "proof".to_owned(), ..DeployOrigin::default() };
        // As in a rollback, the specs keep their builds.
        let order = DeployOrder { key: key.clone(), services, replaces: true, origin, ..DeployOrder::default() };
        ask_leader(shared, ControlRequest::Deploy { stack: STACK.to_owned(), request: DeployRequest::Start(order) }).await?;
        until(shared, START, |store| store.deploy(STACK).is_none_or(|deploy| deploy.record.state.is_final())).await;
    }
    let store = shared.store();
    let deploy = store.deploy(STACK).filter(|deploy| deploy.key == key).map(|deploy| &**deploy);
    results.extend(copies.keys().map(|name| (name.clone(), trial.judge(&store, deploy, name))));
    Ok(())
}

/// Waits until the tables meet a condition, or a time is over.
async fn until(shared: &Shared, limit: Duration, is_met: impl Fn(&Store) -> bool) {
    let end = Instant::now() + limit;
    while !is_met(&shared.store()) && Instant::now() < end {
        sleep(INTERVAL.0).await;
    }
}

/// Removes the services, the network and the volumes of a proof.
async fn remove(shared: &Shared) -> Result<(), ControlError> {
    let store = shared.store();
    for service in store.services_of_stack(STACK).filter(|service| is_of_proof(&service.spec.labels)) {
        ask_leader(shared, ControlRequest::RemoveService { target: service.id.to_string() }).await?;
    }
    if let Some(network) = store.network_by_name(STACK).filter(|network| is_of_proof(&network.spec.labels)) {
        until(shared, REMOVAL, |store| store.tasks_of_network(network.id).next().is_none()).await;
        ask_leader(shared, ControlRequest::RemoveNetwork { target: network.id.to_string() }).await?;
    }
    let store = shared.store();
    let is_copy = |name: &String| name.strip_prefix(STACK).is_some_and(|rest| rest.starts_with('_'));
    let has_copies = |node: &skep_types::object::Node| {
        let volumes = node.description.volumes.iter().flat_map(|volumes| &volumes.by_name);
        node.state == NodeState::Ready && volumes.into_iter().any(|(name, volume)| is_copy(name) && volume.files.is_some())
    };
    for node in store.nodes().filter(|node| has_copies(node)) {
        let mut orders = Orders { shared, clients: &mut BTreeMap::new(), id: MoveId::default(), volumes: &[] };
        let end = Instant::now() + REMOVAL;
        while orders.send(node.id, VolumeAction::EndPreview(STACK.to_owned())).await?.state == OrderState::Working {
            if Instant::now() > end {
                return Err(refused(format!("a container on {} still has a volume of the last proof", node.name())));
            }
            sleep(INTERVAL.0).await;
        }
    }
    // The tasks of the next proof must not wait for these files.
    until(shared, REMOVAL, |store| {
        !store.volumes().any(|record| {
            is_copy(&record.claim.name) && store.node(record.holder).is_some_and(|node| node.state == NodeState::Ready)
        })
    })
    .await;
    Ok(())
}

/// Requests a proof or, with a mark, polls for its result.
pub(crate) async fn answer(shared: &Shared, volume: &str, mark: Option<BackupMark>) -> Result<ControlResponse, ControlError> {
    let store = shared.store();
    let none =
        |_| refused(format!("prove {volume}: no service has scheduled backups of its files: see skep volume ls --swarm"));
    let (service, _) = scheduled(&store, volume, "").map_err(none)?;
    let members = proofs::members(&store, &service);
    let copies = proofs::copies(&store, &members);
    let missing = || format!("it has no backup of its files: make one with skep volume backup {volume}");
    if let Some(cause) = proofs::obstacle(&store).or_else(|| (!copies.contains_key(volume)).then(missing)) {
        return Err(refused(format!("prove {volume}: {cause}")));
    }
    let asked = mark.and_then(|mark| mark.last);
    let mut answer = BackupAnswer::default();
    let items = members.iter().flat_map(|member| &member.backup).flat_map(|state| &state.items);
    let results = items.filter_map(|(name, item)| Some((name.clone(), item.proof.clone()?)));
    answer.proofs = results.filter(|(_, proof)| asked.is_some_and(|asked| proof.at >= asked)).collect();
    if answer.proofs.iter().any(|(name, _)| name == volume) {
        answer.report.state = OrderState::Complete;
    } else {
        let asked = asked.unwrap_or_else(|| shared.clock.now());
        let make_due = |service: &Service, _: &Store, _| {
            let mut next = service.clone();
            next.backup.as_mut()?.items.get_mut(volume)?.proof_due = Some(asked);
            (next != *service).then_some(next)
        };
        if service
            .backup
            .iter()
            .filter_map(|state| state.items.get(volume))
            .any(|item| item.proof_due.is_none_or(|due| due > asked) || mark.is_none())
        {
            shared.change_service(service.id, make_due).await.map_err(DecisionError::from)?;
        }
        answer.mark = Some(BackupMark { last: Some(asked), failure: None, earlier: None });
    }
    Ok(ControlResponse::Backups(Box::new(answer)))
}
