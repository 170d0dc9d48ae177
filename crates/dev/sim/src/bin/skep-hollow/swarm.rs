//! The swarm under measurement: adds managers and nodes, sends requests, and waits for their effects.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use skep_agent::Agent;
use skep_manager::Manager;
use skep_state::Store;
use skep_types::container::Event;
use skep_types::control::{CertificateRequest, ControlRequest, ControlResponse};
use skep_types::object::TaskState;
use skep_types::pace::Pace;
use skep_types::spec::{Availability, NodeSpec, PortConfig, Protocol, PublishMode, Role, ServiceMode, ServiceSpec};
use skep_types::sync::lock;
use skep_types::{NodeId, ServiceId};
use skep_wire::{Credentials, Identity, Tls};
use tokio::runtime::Handle;
use tokio::sync::broadcast;

use crate::Result;
use crate::managers::{LeaderProcess, LocalManager};
use crate::node::{self, LABEL, Network};
use crate::options::Options;
use crate::usage::{NICE, Usage, agent_threads};

/// Nodes that join at the same time.
const JOINING: usize = 64;
/// Agents that replace their sessions at the same time.
const RENEWING: usize = 256;
/// Port of the demo image, which real hosts run.
const TARGET_PORT: u16 = 8000;
/// A wait fails after this time without progress.
const PATIENCE: Duration = Duration::from_secs(120);
/// Interval at which conditions are checked.
const POLL: Duration = Duration::from_millis(50);
/// Time without messages after which a change has reached all nodes.
const QUIET: Duration = Duration::from_millis(1200);

/// The nodes that a manager has reported as down. `None` if events were lost.
type DownNodes = Arc<Mutex<Option<BTreeSet<String>>>>;

pub(crate) struct Swarm {
    threads: Vec<Handle>,
    pub(crate) agents: BTreeMap<NodeId, Agent>,
    /// The managers of this process, voters first. The first one gets all requests.
    pub(crate) managers: Vec<LocalManager>,
    pub(crate) leader: Option<LeaderProcess>,
    pub(crate) network: Arc<Network>,
    /// Managers that the benchmark has killed.
    pub(crate) killed: Vec<NodeId>,
    options: Options,
    /// Number of the latest node.
    number: u32,
    down: DownNodes,
    began: Instant,
}

impl Swarm {
    /// Starts the managers and observers.
    pub(crate) async fn start(options: &Options) -> Result<Self> {
        let mut swarm = Self {
            threads: agent_threads(0)?,
            agents: BTreeMap::new(),
            managers: Vec::new(),
            leader: None,
            network: Arc::new(Network { threads: agent_threads(NICE)?, ..Network::default() }),
            options: options.clone(),
            number: 0,
            killed: Vec::new(),
            down: Arc::new(Mutex::new(Some(BTreeSet::new()))),
            began: Instant::now(),
        };
        let invitation = if options.is_leader_apart {
            let (process, invitation) = LeaderProcess::start(options.listen)?;
            swarm.leader = Some(process);
            invitation
        } else {
            let (first, invitation) = LocalManager::first(options.listen).await?;
            swarm.add_manager(first).await?;
            invitation
        };
        for number in 1..options.managers + options.observers {
            let node = swarm.add_manager(LocalManager::join(options.listen, &invitation).await?).await?;
            if number >= options.managers {
                swarm.make_observer(node).await?;
            }
        }
        Ok(swarm)
    }

    async fn add_manager(&mut self, local: LocalManager) -> Result<NodeId> {
        self.network.add(&local);
        self.number += 1;
        tokio::spawn(note_down(local.events.subscribe(), self.down.clone()));
        let node = local.identity.node;
        let agent = node::start(self.network.clone(), self.number, local.identity, Some(local.tls.clone()), Pace::FASTEST);
        self.agents.insert(node, self.threads[0].spawn(agent).await??);
        self.managers.push(local);
        Ok(node)
    }

    pub(crate) async fn make_observer(&self, id: NodeId) -> Result {
        self.wait("a new manager", |store| usize::from(store.node(id).is_none())).await?;
        let node = self.store().node(id).cloned().ok_or("a manager was removed")?;
        let spec = NodeSpec { role: Role::Manager, observer: true, ..node.spec.clone() };
        self.call(ControlRequest::UpdateNode { target: id.to_string(), version: node.meta.version, spec }).await?;
        let voters = || self.manager().members().iter().filter(|member| member.voter).count();
        self.wait("an observer to lose its vote", |_| voters().abs_diff(self.options.managers)).await
    }

    pub(crate) fn manager(&self) -> &Arc<Manager> {
        &self.managers[0].manager
    }

    pub(crate) fn store(&self) -> Arc<Store> {
        self.manager().store()
    }

    pub(crate) fn usage(&self) -> Result<Usage> {
        Usage::read(self.began, self.leader.as_ref().map(|process| process.0.id()))
    }

    /// Returns the number of nodes that were declared down although they live.
    pub(crate) fn wrongly_down(&self) -> Result<usize> {
        let down = lock(&self.down);
        let down = down.as_ref().ok_or("events of nodes were lost")?;
        Ok(down.iter().filter(|id| self.killed.iter().all(|node| node.to_string() != **id)).count())
    }

    /// Adds nodes, and waits until each has a session and an address.
    pub(crate) async fn join(&mut self, count: usize) -> Result {
        let numbers = self.number + 1..=self.number + u32::try_from(count)?;
        self.number = *numbers.end();
        let manager = self.manager().clone();
        let join = |number: u32| {
            self.threads[number as usize % self.threads.len()].spawn(join(
                manager.clone(),
                self.network.clone(),
                number,
                self.options.has_tls,
            ))
        };
        let mut joins = futures_util::stream::iter(numbers).map(join).buffer_unordered(JOINING);
        let mut new = Vec::new();
        while let Some(joined) = joins.next().await {
            let (node, agent) = joined??;
            self.agents.insert(node, agent);
            new.push(node);
        }
        self.wait("addresses of new nodes", |store| {
            new.retain(|id| store.node(*id).is_none_or(|node| node.ingress_addr.is_none()));
            new.len()
        })
        .await
    }

    /// Gives each agent a session with the final period of heartbeats. Otherwise they would open them during the next measurement.
    pub(crate) async fn renew_sessions(&self) -> Result {
        let pace = Pace::for_nodes(self.store().node_counts().1);
        // Agents receive the period with their next heartbeat.
        tokio::time::sleep(2 * pace.period()).await;
        let is_outdated = |node: &NodeId| lock(&self.network.paces).get(node) != Some(&pace);
        for agents in self.agents.iter().collect::<Vec<_>>().chunks(RENEWING) {
            let outdated = || agents.iter().filter(|(node, _)| is_outdated(node));
            outdated().for_each(|(_, agent)| agent.reconnect());
            self.wait("new sessions", |_| outdated().count()).await?;
        }
        self.settle().await
    }

    /// Sends a request as the daemon does: only writes run on the threads of the manager.
    pub(crate) async fn call(&self, request: ControlRequest) -> Result<ControlResponse> {
        let manager = self.manager().clone();
        let writes = skep_manager::writes(&request);
        let call = async move { manager.call_for("bench", request).await };
        Ok(if writes { self.manager().runtime().spawn(call).await?? } else { call.await? })
    }

    /// Returns the spec of a service that runs on hollow nodes.
    pub(crate) fn spec(&self, name: &str, replicas: usize, port: Option<u16>) -> ServiceSpec {
        let mode = ServiceMode::Replicated { replicas: replicas as u64 };
        let mut spec = ServiceSpec { name: name.to_owned(), mode, ..ServiceSpec::default() };
        spec.task.container.image = "localhost/hollow:1".into();
        spec.task.placement.constraints.extend((self.options.guests > 0).then(|| format!("engine.labels.{LABEL}==true")));
        spec.endpoint.ports.extend(port.map(|published| PortConfig {
            name: String::new(),
            protocol: Protocol::Tcp,
            target: TARGET_PORT,
            published,
            mode: PublishMode::Ingress,
            host_ip: None,
        }));
        spec
    }

    pub(crate) async fn create(&self, spec: ServiceSpec) -> Result<ServiceId> {
        match self.call(ControlRequest::CreateService { spec: Box::new(spec) }).await? {
            ControlResponse::ServiceCreated { id } => Ok(id),
            other => Err(format!("create a service: unexpected answer {other:?}").into()),
        }
    }

    pub(crate) async fn update(&self, name: &str, change: impl FnOnce(&mut ServiceSpec)) -> Result {
        let old = self.store().service_by_name(name).cloned().ok_or_else(|| format!("there is no service {name}"))?;
        let mut spec = Box::new(old.spec.clone());
        change(&mut spec);
        self.call(ControlRequest::UpdateService { target: name.to_owned(), version: old.meta.version, spec, rollback: false })
            .await?;
        Ok(())
    }

    /// Waits until the services together have this number of running tasks.
    pub(crate) async fn wait_for_tasks(&self, services: &[ServiceId], count: usize) -> Result {
        self.wait("running tasks", |store| {
            let classes = services.iter().flat_map(|id| store.task_counts_of(*id));
            let running: u64 = classes.filter(|(class, _)| class.state == TaskState::Running).map(|(_, count)| count).sum();
            count.abs_diff(running as usize)
        })
        .await
    }

    /// Waits until `missing` returns zero.
    pub(crate) async fn wait(&self, what: &str, mut missing: impl FnMut(&Store) -> usize) -> Result {
        let (mut lowest, mut progressed) = (usize::MAX, Instant::now());
        loop {
            let left = missing(&self.store());
            tracing::debug!(what, left, "waiting");
            if left == 0 {
                return Ok(());
            }
            if left < lowest {
                (lowest, progressed) = (left, Instant::now());
            }
            if progressed.elapsed() > PATIENCE {
                return Err(format!("wait for {what}: {left} missing, and no progress for {PATIENCE:?}").into());
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// Waits until the managers send nothing but heartbeats.
    pub(crate) async fn settle(&self) -> Result {
        let (mut seen, mut since) = (0, Instant::now());
        self.wait("the last message of a change", |_| {
            let sent = self.network.messages.load(Relaxed);
            if sent != seen {
                (seen, since) = (sent, Instant::now());
            }
            usize::from(since.elapsed() < QUIET)
        })
        .await
    }
}

/// Requests a certificate with the token for workers, and starts an agent.
async fn join(manager: Arc<Manager>, network: Arc<Network>, number: u32, has_tls: bool) -> Result<(NodeId, Agent)> {
    let cluster = manager.store().cluster().cloned().ok_or("the swarm was not created")?;
    let (key, csr) = skep_pki::key_pair()?;
    let request = CertificateRequest {
        returning: None,
        csr,
        token: cluster.worker_token.clone(),
        availability: Availability::Active,
        expired: String::new(),
    };
    let handler = manager.handler();
    let issued = manager.runtime().spawn(async move { handler.issue(request).await }).await??;
    let identity = Identity { node: issued.node, role: issued.role, cluster: issued.cluster };
    let credentials = Credentials { root: cluster.root_ca_cert.clone(), chain: issued.chain, key };
    let tls = has_tls.then(|| Tls::new(&credentials)).transpose()?;
    Ok((identity.node, node::start(network, number, identity, tls, issued.pace).await?))
}

/// Follows the events of a manager. Polling the tables would miss a node that returns at once.
async fn note_down(mut events: broadcast::Receiver<Event>, down: DownNodes) {
    loop {
        match events.recv().await {
            Ok(event) => {
                if event.attributes.get("state.new").is_some_and(|state| state == "down")
                    && let Some(down) = &mut *lock(&down)
                {
                    down.insert(event.id);
                }
            }
            Err(broadcast::error::RecvError::Lagged(_)) => *lock(&down) = None,
            Err(broadcast::error::RecvError::Closed) => return,
        }
    }
}
