//! Requests the answers by which `skep_plan::deploy::answers` judges a deploy.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::join_all;
use skep_plan::deploy::answers::{self, SURVEY_LIMIT, Stage, Survey, SurveyedTask};
use skep_plan::deploy::overlap;
use skep_state::Store;
use skep_types::TaskId;
use skep_types::answers::{Answer, PortAnswers, Probe, ProbeRequest, StackAddress, WatchedAddress};
use skep_types::deploy::{Deploy, DeployOrder, DeployState, StepChange};
use skep_types::object::{Node, NodeState};
use tokio::io::DuplexStream;
use tokio::time::{Instant, timeout};

use super::{advance, latest};
use crate::dispatch::has_entry;
use crate::shared::Shared;
use crate::topics::Topic;
use crate::{client, tunnel};

/// Time for the connection to an old task. Without it, the new tasks of its service get a trial by time.
const TUNNEL_LIMIT: Duration = Duration::from_secs(2);
/// Time for an answer of the new version, whose caches are still empty.
const ANSWER_LIMIT: Duration = Duration::from_secs(10);
/// Interval between the requests for an address.
const INTERVAL: Duration = Duration::from_secs(1);

/// Sends requests to applications.
#[async_trait]
pub trait Prober: Send + Sync + 'static {
    /// Requests an address at a node, as a visitor would.
    async fn visit(&self, node: Ipv4Addr, address: &StackAddress) -> Answer;

    /// Requests the ports of a container. The connection serves its API.
    ///
    /// # Errors
    /// Returns the reason.
    async fn probe(&self, connection: DuplexStream, request: &ProbeRequest) -> Result<PortAnswers, String>;
}

/// The behaviour of a stack before a deploy.
#[derive(Default)]
pub(super) struct Baseline {
    probes: BTreeMap<String, Probe>,
    addresses: Vec<WatchedAddress>,
    /// Services whose only task listens on no port.
    workers: BTreeSet<String>,
}

impl Baseline {
    /// Requests the tasks and addresses that an order affects.
    pub(super) async fn read(shared: &Shared, stack: &str, order: &DeployOrder) -> Self {
        let store = shared.store();
        // The start of the deploy reports an invalid order.
        let steps = skep_plan::deploy::steps(&store, stack, order).unwrap_or_default();
        let workers = overlap::candidates(&store, &steps)
            .into_iter()
            .map(|(service, task)| async move { is_worker(shared, task).await?.then_some(service) });
        let (workers, baseline) =
            tokio::join!(join_all(workers), Self::of_answers(shared, answers::survey(&store, stack, &steps)));
        Self { workers: workers.into_iter().flatten().collect(), ..baseline }
    }

    async fn of_answers(shared: &Shared, survey: Option<Survey>) -> Self {
        let Some(survey) = survey else { return Self::default() };
        let patience = survey.patience;
        let probes = survey.tasks.into_iter().map(|SurveyedTask { service, task, request, patience, interrupts }| async move {
            let before = probe(shared, task, &request).await.filter(|ports| !ports.is_empty())?;
            Some((service, Probe { host: request.host, before: before.into_iter().collect(), patience, interrupts }))
        });
        let addresses = survey.addresses.into_iter().map(|(service, address)| async move {
            let before = visit(shared, &address, SURVEY_LIMIT).await;
            before.is_good().then_some(WatchedAddress { service, address, before, bad: None, patience })
        });
        let (probes, addresses) = tokio::join!(join_all(probes), join_all(addresses));
        Self {
            probes: probes.into_iter().flatten().collect(),
            addresses: addresses.into_iter().flatten().collect(),
            ..Self::default()
        }
    }

    /// Adds the expectations to a new deploy.
    pub(super) fn apply(&self, deploy: &mut Deploy) {
        for step in deploy.steps.iter_mut().filter(|step| step.change == StepChange::Update) {
            step.probe = self.probes.get(&step.service).cloned();
            step.stops_first = self.workers.contains(&step.service);
            deploy.addresses.clone_from(&self.addresses);
        }
    }
}

/// True if a task listens on no port. `None` if its node does not answer.
pub(super) async fn is_worker(shared: &Shared, task: TaskId) -> Option<bool> {
    let request = ProbeRequest { host: String::new(), ports: Some(BTreeSet::new()), limit: SURVEY_LIMIT };
    Some(probe(shared, task, &request).await?.is_empty())
}

async fn probe(shared: &Shared, task: TaskId, request: &ProbeRequest) -> Option<PortAnswers> {
    let prober = shared.config.prober.as_ref()?;
    let ask = async {
        let connection = tunnel::open(shared, &task.to_string()).await.map_err(|error| error.message)?;
        prober.probe(connection, request).await
    };
    let result = timeout(TUNNEL_LIMIT + request.limit, ask).await.unwrap_or_else(|late| Err(late.to_string()));
    result.inspect_err(|error| tracing::warn!(%task, error, "deploys: the ports of an old task are unknown; its replacement gets no probe")).ok()
}

/// Returns a node that serves an address, if possible this one.
fn node_for(shared: &Shared, store: &Store, address: &StackAddress) -> Option<Ipv4Addr> {
    let serves =
        |node: &Node| node.state == NodeState::Ready && (matches!(address, StackAddress::Port(_)) || has_entry(store, node));
    let others = store.nodes().filter(|node| !node.underlay.is_behind_router);
    let node = store.node(shared.config.node).into_iter().chain(others).find(|node| serves(node))?;
    // A router that translates the address of this host may not return packets to it.
    if node.id == shared.config.node && node.description.network.is_translated { Some(Ipv4Addr::LOCALHOST) } else { node.addr }
}

async fn visit(shared: &Shared, address: &StackAddress, limit: Duration) -> Answer {
    let node = node_for(shared, &shared.store(), address);
    let Some((prober, node)) = shared.config.prober.as_ref().zip(node) else { return Answer::Missing };
    timeout(limit, prober.visit(node, address)).await.unwrap_or(Answer::Missing)
}

/// Requests the addresses of the deploys in progress.
pub(crate) async fn watch_addresses(shared: &Shared) {
    let mut changes = shared.tables.topics.watch(Topic::Deploys);
    // The last requests, by stack.
    let mut last: BTreeMap<String, (Stage, Instant)> = BTreeMap::new();
    loop {
        changes.mark_unchanged();
        last.retain(|_, (_, at)| at.elapsed() < INTERVAL);
        let store = shared.store();
        let mut has_open = false;
        let mut due = Vec::new();
        for deploy in store.deploys().filter(|one| one.record.state == DeployState::Running && !one.addresses.is_empty()) {
            has_open = true;
            let Some(stage) = answers::stage(deploy, &store, shared.clock.now()) else { continue };
            if last.get(&deploy.stack).is_none_or(|(earlier, _)| *earlier != stage) {
                last.insert(deploy.stack.clone(), (stage, Instant::now()));
                due.push(visit_all(shared, deploy, stage));
            }
        }
        join_all(due).await;
        drop(store);
        let changed =
            if has_open { timeout(INTERVAL, changes.changed()).await.unwrap_or(Ok(())) } else { changes.changed().await };
        if changed.is_err() {
            return;
        }
    }
}

async fn visit_all(shared: &Shared, deploy: &Deploy, stage: Stage) {
    let mut requests = Vec::new();
    for WatchedAddress { address, .. } in &deploy.addresses {
        requests.push(async move { (address.clone(), visit(shared, address, ANSWER_LIMIT).await) });
    }
    let found = join_all(requests).await;
    let record = |store: &Store, now| {
        let mut current = latest(store, &deploy.stack, now)?;
        if current.record.started == deploy.record.started {
            answers::record(&mut current, store, stage, &found, now);
        }
        Ok(current)
    };
    if let Err(error) = client::on_behalf(deploy.client.clone(), advance(shared, &deploy.stack, record)).await {
        tracing::warn!(
            stack = deploy.stack,
            error = error.message,
            "deploys: answers were not recorded; requesting them again"
        );
    }
}
