//! A simulated host. Its disk and its containers survive restarts of the daemon. Like the `node` crate on a real host,
//! it starts the manager and the agent, and handles role changes. Never runs two daemons at once.

use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use skep_agent::{Agent, AgentConfig, AgentEvent};
use skep_manager::{Bootstrap, Manager, ManagerConfig};
use skep_pki::Identity;
use skep_raft::gate::Gate;
use skep_raft::sim_disk::SimDisk;
use skep_raft::{KeyRing, LogKey, Turns};
use skep_types::clock::Clock;
use skep_types::control::{CertificateRequest, ControlError};
use skep_types::object::DaemonStop;
use skep_types::pace::Pace;
use skep_types::spec::{Availability, ClusterSpec, Role};
use skep_types::sync::lock;
use skep_types::{ClusterId, Ipv4Net, NodeId};
use skep_wire::Handler;
use tokio::sync::mpsc;

use crate::alerts::SimAlerts;
use crate::certificates::SimAuthority;
use crate::check::Checker;
use crate::clock::{SimClock, SimTimeZones};
use crate::demand::Demand;
use crate::disks::{self, Disk, Disks};
use crate::executor::SimExecutor;
use crate::memory::SimMemory;
use crate::net::Outlet;
use crate::partitions::SimUnderlay;
use crate::rng::Rng;
use crate::world::World;

/// The root certificate of every simulated swarm. It is constant, so that equal seeds give equal bytes.
const ROOT: &str = include_str!("../data/root.pem");
const ROOT_KEY: &str = include_str!("../data/root.key");
pub(crate) const REQUEST: &str = include_str!("../data/request.csr");
const CLUSTER: ClusterId = ClusterId(4711);
/// Timeout for a certificate request; then another manager is contacted.
const RENEW: Duration = Duration::from_secs(10);
/// Delay before joining raft or changing the role is retried.
const RETRY: Duration = Duration::from_secs(1);

/// Min time between two reports of the volumes.
const REPORT_PAUSE: Duration = Duration::from_millis(100);

#[derive(Default)]
struct State {
    incarnation: u64,
    up: bool,
    node: Option<NodeId>,
    role: Role,
    raft_id: u64,
    joined: bool,
    removed: bool,
    /// Addresses of the managers known from the last session.
    managers: Vec<(NodeId, String)>,
    manager: Option<Arc<Manager>>,
    agent: Option<Agent>,
}

/// A simulated host.
pub(crate) struct Host {
    index: usize,
    pub(crate) addr: String,
    pub(crate) clock: Arc<SimClock>,
    disk: Mutex<SimDisk>,
    seed: Mutex<Rng>,
    memory: Arc<SimMemory>,
    pub(crate) executor: SimExecutor,
    /// The processor. The manager's tasks run on it; the agent's messages wait while it is stopped.
    pub(crate) gate: Arc<Gate>,
    state: Mutex<State>,
}

impl Host {
    pub(crate) fn new(
        index: usize,
        start: tokio::time::Instant,
        rng: &mut Rng,
        demand: &Arc<Demand>,
        disks: &Arc<Disks>,
    ) -> Self {
        let gate = Gate::new();
        Self {
            index,
            addr: format!("10.0.0.{}:2377", index + 1),
            clock: Arc::new(SimClock::new(start, rng.fork())),
            disk: Mutex::new(SimDisk::new(rng.next())),
            seed: Mutex::new(rng.fork()),
            memory: Arc::default(),
            executor: SimExecutor::new(index, start, rng.fork(), gate.clone(), demand.clone(), disks.clone()),
            gate,
            state: Mutex::default(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    pub(crate) fn incarnation(&self) -> u64 {
        self.lock().incarnation
    }

    pub(crate) fn is_up(&self) -> bool {
        self.lock().up
    }

    pub(crate) fn is_removed(&self) -> bool {
        self.lock().removed
    }

    pub(crate) fn node(&self) -> Option<NodeId> {
        self.lock().node
    }

    pub(crate) fn manager(&self) -> Option<Arc<Manager>> {
        self.lock().manager.clone()
    }

    /// Whether all managers that the agent knows were replaced while it was cut off. It cannot reconnect, and an
    /// operator would have to join it again.
    pub(crate) fn is_lost(&self, managers: &BTreeSet<&str>) -> bool {
        let known = self.lock().agent.as_ref().map(Agent::managers);
        known.is_some_and(|all| all.iter().all(|(_, addr)| !managers.contains(addr.as_str())))
    }

    pub(crate) fn handler(&self) -> Option<Arc<dyn Handler>> {
        self.manager().map(|m| m.handler())
    }

    pub(crate) fn disk(&self) -> SimDisk {
        lock(&self.disk).clone()
    }

    fn draw(&self) -> u64 {
        lock(&self.seed).next()
    }

    /// Delays the writes of the manager and of the networks.
    pub(crate) fn slow_disk(&self, delay: Duration) {
        self.disk().slow(delay);
        self.executor.set_disk_delay(delay);
    }

    /// Lets these writes fail, or succeed again.
    pub(crate) fn fill_disk(&self, is_full: bool) {
        self.disk().full(is_full);
        self.executor.set_full_disk(is_full);
    }

    /// Replaces the disk with the manager's log by a new, empty one.
    fn wipe_disk(&self) {
        let seed = self.draw();
        let mut disk = lock(&self.disk);
        disk.crash();
        *disk = SimDisk::new(seed);
    }

    /// The identity in the current certificate of this host.
    pub(crate) fn identity(&self) -> Option<Identity> {
        let s = self.lock();
        Some(Identity { node: s.node?, role: s.role, cluster: CLUSTER })
    }

    fn outlet(&self, world: &Arc<World>) -> Option<Outlet> {
        let s = self.lock();
        s.node?;
        Some(Outlet { world: world.clone(), host: self.index, incarnation: s.incarnation })
    }

    /// Creates the swarm.
    pub(crate) async fn found(&self, world: &Arc<World>) -> Result<(), String> {
        let clock: Arc<dyn Clock> = self.clock.clone();
        {
            let mut s = self.lock();
            s.node = Some(NodeId(clock.new_id()));
            s.role = Role::Manager;
            s.raft_id = raft_id(&clock);
            s.joined = true;
            s.up = true;
        }
        let manager = self.start_manager(world).await?;
        let bootstrap = Bootstrap {
            cluster: CLUSTER,
            spec: ClusterSpec::default(),
            root_key: ROOT_KEY.into(),
            unlock_key: Default::default(),
            address_pools: (vec![Ipv4Net::new([10, 0, 0, 0].into(), 8)], 24),
            data_path_port: 4789,
            availability: Availability::Active,
        };
        manager.bootstrap(bootstrap).await.map_err(|e| e.to_string())?;
        self.start_agent(world).await;
        Ok(())
    }

    /// Joins the swarm of another host.
    pub(crate) async fn join(&self, world: &Arc<World>, by: usize, role: Role) -> Result<(), ControlError> {
        let remote = &world.hosts[by];
        let Some(manager) = remote.manager() else { return Ok(()) };
        let store = manager.store();
        let Some(c) = store.cluster() else { return Ok(()) };
        let token = if role == Role::Manager { &c.manager_token } else { &c.worker_token };
        let request = CertificateRequest {
            returning: None,
            csr: REQUEST.into(),
            token: token.clone(),
            availability: Availability::Active,
            expired: String::new(),
        };
        let cert = manager.handler().issue(request).await?;
        let clock: Arc<dyn Clock> = self.clock.clone();
        {
            let mut s = self.lock();
            s.node = Some(cert.node);
            s.role = cert.role;
            s.raft_id = raft_id(&clock);
            s.joined = false;
            s.up = true;
            s.managers = vec![(NodeId::default(), remote.addr.clone())];
        }
        if cert.role == Role::Manager
            && let Ok(m) = self.start_manager(world).await
        {
            self.join_raft(world, m);
        }
        self.start_agent(world).await;
        Ok(())
    }

    async fn start_manager(&self, world: &Arc<World>) -> Result<Arc<Manager>, String> {
        let outlet = self.outlet(world).ok_or("in no swarm")?;
        let (node, raft_id) = {
            let s = self.lock();
            (s.node.unwrap_or_default(), s.raft_id)
        };
        let check: Arc<Checker> = world.check.clone();
        check.restarted(self.index);
        let config = ManagerConfig {
            storage: self.disk().mount(),
            keys: KeyRing { current: LogKey::new([7; 32]), older: vec![] },
            node,
            raft_id,
            addr: self.addr.clone(),
            links: Arc::new(outlet.clone()),
            clock: self.clock.clone(),
            root_pem: ROOT.into(),
            snapshot_every: 300,
            events: None,
            secrets: None,
            scale_sources: Some(world.demand.clone()),
            prober: None,
            zones: Arc::new(SimTimeZones),
            alerts: Some(Arc::new(SimAlerts { world: world.clone(), host: self.index, incarnation: outlet.incarnation })),
            backups: None,
            authority: Some(Arc::new(SimAuthority { world: world.clone(), host: self.index, incarnation: outlet.incarnation })),
            observer: Some(check.observe(self.index)),
            // As on real hosts, managers do their periodic work at different times.
            turns: Turns::new(self.clock.start() + Duration::from_millis(self.draw() % 500)),
        };
        let manager = Arc::new(self.gate.run(Manager::start(config)).await.map_err(|e| e.to_string())?);
        let kept = {
            let mut s = self.lock();
            let kept = s.incarnation == outlet.incarnation;
            if kept {
                s.manager = Some(manager.clone());
            }
            kept
        };
        if !kept {
            manager.stop().await;
            return Err("killed while it started".into());
        }
        let world = world.clone();
        let index = self.index;
        let incarnation = outlet.incarnation;
        let mut removed = manager.removed();
        tokio::spawn(async move {
            let told = removed.wait_for(|r| *r).await.is_ok();
            let removed = |h: &Self| h.manager().is_some_and(|m| *m.removed().borrow());
            while told && world.hosts[index].incarnation() == incarnation && removed(&world.hosts[index]) {
                change_role(&world, index, incarnation).await;
            }
        });
        Ok(manager)
    }

    async fn start_agent(&self, world: &Arc<World>) {
        let Some(outlet) = self.outlet(world) else { return };
        let incarnation = outlet.incarnation;
        let managers = self.lock().managers.clone();
        let Some(who) = self.identity() else { return };
        let node = who.node;
        let underlay = || Arc::new(SimUnderlay { world: world.clone(), host: self.index, answered: Mutex::default() }) as _;
        let config = AgentConfig {
            host: skep_agent::HostFacts { underlay: world.net.has_probes().then(underlay), ..Default::default() },
            node,
            memory: self.memory.clone(),
            uplink: Arc::new(outlet),
            clock: self.clock.clone(),
            managers,
            own_manager: (who.role == Role::Manager).then(|| self.addr.clone()),
            addr: Some([10, 0, 0, u8::try_from(self.index + 1).unwrap_or(255)].into()),
            availability: Availability::Active,
            executor: Arc::new(self.executor.clone()),
            pace: Pace::FASTEST,
        };
        let (agent, events) = Agent::start(config).await;
        {
            let mut s = self.lock();
            if s.incarnation != incarnation {
                return;
            }
            s.agent = Some(agent);
        }
        tokio::spawn(watch(world.clone(), self.index, incarnation, events));
        tokio::spawn(report_volumes(world.clone(), self.index, incarnation));
    }

    fn join_raft(&self, world: &Arc<World>, manager: Arc<Manager>) {
        let world = world.clone();
        let index = self.index;
        let incarnation = self.incarnation();
        tokio::spawn(async move {
            let host = &world.hosts[index];
            while host.incarnation() == incarnation && host.manager().is_some_and(|m| Arc::ptr_eq(&m, &manager)) {
                let managers: Vec<String> = host.lock().managers.iter().map(|(_, a)| a.clone()).collect();
                if manager.join(&managers).await.is_ok() {
                    host.lock().joined = true;
                    return;
                }
                tokio::time::sleep(RETRY).await;
            }
        });
    }

    /// Kills the daemon. With `power`, the containers end as well. Unsynced data is lost in both cases, because the
    /// simulated disk has no kernel cache that outlives the process.
    pub(crate) fn kill(&self, power: bool) {
        let (manager, agent) = {
            let mut s = self.lock();
            s.incarnation += 1;
            s.up = false;
            (s.manager.take(), s.agent.take())
        };
        self.disk().crash();
        drop(agent);
        self.executor.with_disk(Disk::end_daemon);
        if let Some(m) = manager {
            // The old process cannot have any effect, because its disk and network connections belong to a previous
            // incarnation.
            tokio::spawn(async move { m.stop().await });
        }
        if power {
            self.executor.power_off();
        }
    }

    /// Starts the daemon again with the data on its disk.
    pub(crate) async fn start(&self, world: &Arc<World>) -> Result<(), String> {
        let (role, joined) = {
            let mut s = self.lock();
            if s.up || s.node.is_none() || s.removed {
                return Ok(());
            }
            s.up = true;
            (s.role, s.joined)
        };
        if role == Role::Manager {
            let incarnation = self.incarnation();
            let m = match self.start_manager(world).await {
                Ok(m) => m,
                Err(e) => {
                    let mut s = self.lock();
                    if s.incarnation == incarnation {
                        s.up = false;
                    }
                    return Err(e);
                }
            };
            if !joined {
                self.join_raft(world, m);
            }
        }
        self.start_agent(world).await;
        Ok(())
    }
}

fn raft_id(clock: &Arc<dyn Clock>) -> u64 {
    u64::from_le_bytes(clock.random()).max(1)
}

/// Lets the agent send its description whenever the volumes change, until the host is restarted.
async fn report_volumes(world: Arc<World>, index: usize, incarnation: u64) {
    let host = &world.hosts[index];
    let mut changes = host.executor.with_disk(|disk| disk.reports.subscribe());
    while changes.changed().await.is_ok() && host.incarnation() == incarnation {
        host.lock().agent.iter().for_each(Agent::describe);
        tokio::time::sleep(REPORT_PAUSE).await;
    }
}

/// Handles the events of an agent until the host is restarted.
async fn watch(world: Arc<World>, index: usize, incarnation: u64, mut events: mpsc::Receiver<AgentEvent>) {
    let host = &world.hosts[index];
    while let Some(e) = events.recv().await {
        tracing::debug!(index, event = ?e, "sim: the agent hears");
        if host.incarnation() != incarnation {
            return;
        }
        match e {
            AgentEvent::Managers(m) => host.lock().managers = m,
            // Certificates are not simulated.
            AgentEvent::Roots(_) | AgentEvent::Renew => {}
            AgentEvent::Duplicate(original) => {
                world.check.broken(crate::Invariant::Convergence, format!("host {index} counts as a clone of {original}"));
            }
            AgentEvent::Removed => {
                host.lock().removed = true;
                host.kill(false);
                host.disk_wiped();
                return;
            }
            AgentEvent::RoleChanged(_) => {
                change_role(&world, index, incarnation).await;
            }
        }
    }
}

impl Host {
    /// Destroys the host. It never starts again.
    pub(crate) fn destroy(&self) {
        self.lock().removed = true;
        self.disk_wiped();
    }

    /// Stops the daemon in the order in which a real one does after SIGTERM.
    pub(crate) async fn stop(&self, world: &World, stop: DaemonStop) {
        if stop == DaemonStop::KeepsContainers {
            disks::hand_over(world, self.index).await;
        }
        let agent = self.lock().agent.take();
        if let Some(agent) = agent {
            agent.announce_stop(stop).await;
        }
        if stop == DaemonStop::WithContainers {
            self.executor.running().into_iter().for_each(|task| self.executor.end(task, 143));
            disks::hand_over(world, self.index).await;
        }
    }

    /// Leaves the swarm. The host keeps its volumes, and can join again.
    pub(crate) fn leave(&self) {
        self.kill(true);
        self.disk_wiped();
        let mut s = self.lock();
        (s.node, s.removed) = (None, false);
    }

    /// Deletes all data of the swarm.
    fn disk_wiped(&self) {
        self.memory.wipe();
        self.executor.power_off();
        self.executor.with_disk(Disk::leave);
    }
}

/// Requests a certificate and changes to the role that it contains.
fn change_role(world: &Arc<World>, index: usize, incarnation: u64) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
    // Boxed, because the futures are recursive: a manager that starts also watches for its removal, which changes the
    // role again.
    Box::pin(role_changes(world, index, incarnation))
}

async fn role_changes(world: &Arc<World>, index: usize, incarnation: u64) {
    let host = &world.hosts[index];
    let (Some(outlet), Some(who)) = (host.outlet(world), host.identity()) else { return };
    let managers = host.lock().managers.clone();
    for (_, addr) in managers {
        let Some(handler) = outlet.handler_at(&addr).await else { continue };
        // A manager that is killed in the meantime never answers.
        let cert = match tokio::time::timeout(RENEW, handler.renew(who, REQUEST.into())).await {
            Ok(Ok(c)) => c,
            Ok(Err(e)) => {
                tracing::debug!(index, error = %e, "sim: no certificate");
                continue;
            }
            Err(_) => continue,
        };
        tracing::debug!(index, role = ?cert.role, "sim: new certificate");
        if host.incarnation() != incarnation {
            return;
        }
        let mut running = host.manager();
        if let Some(m) = running.take_if(|m| cert.role == Role::Manager && *m.removed().borrow()) {
            // The node was demoted and promoted again before this host noticed.
            host.lock().manager = None;
            m.stop().await;
        }
        match (cert.role, running) {
            (Role::Manager, None) => {
                let clock: Arc<dyn Clock> = host.clock.clone();
                {
                    let mut s = host.lock();
                    s.role = Role::Manager;
                    s.raft_id = raft_id(&clock);
                    s.joined = false;
                }
                host.wipe_disk();
                if let Ok(m) = host.start_manager(world).await {
                    host.join_raft(world, m);
                }
            }
            (Role::Worker, Some(m)) => {
                {
                    let mut s = host.lock();
                    s.role = Role::Worker;
                    s.manager = None;
                }
                m.stop().await;
                host.wipe_disk();
            }
            _ => {}
        }
        break;
    }
    tokio::time::sleep(RETRY).await;
    if host.incarnation() == incarnation
        && let Some(a) = &host.lock().agent
    {
        a.reconnect();
    }
}
