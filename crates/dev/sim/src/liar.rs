//! A worker that was honest at first and is then taken over. It reads all tables and sends anything that its certificate permits.
//! Meanwhile a user deploys, and the leader changes. The lies may affect only the tasks on this worker.

mod lies;
mod session;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use skep_options::{VOLUME_WAIT, backup, standby};
use skep_state::Store;
use skep_types::control::ControlRequest;
use skep_types::file::{Bytes, FileKind, FileSpec};
use skep_types::object::{NodeState, Task, TaskState};
use skep_types::spec::{Availability, Labels, Mount, NetworkSpec, NodeSpec, ServiceMode, ServiceSpec, TaskSpec};
use skep_types::{MoveId, NodeId, TaskId};
use tokio::time::Instant;

use crate::alerts::call;
use crate::check::{Invariant, Violation};
use crate::rng::Rng;
use crate::run::{apply_event, form, simulated};
use crate::schedule::{Event, Size};
use crate::world::World;
pub(crate) use session::Liar;

/// Three managers, two honest workers, and the liar.
const HOSTS: usize = 6;
const LIAR: usize = HOSTS - 1;
/// Number of the user's actions.
const ACTIONS: usize = 8;
/// Time without an action, in which no task of another node may change.
const QUIET: Duration = Duration::from_secs(8);
/// Time in which the services have to run after an action.
const PATIENCE: Duration = Duration::from_secs(60);
/// Time before the first lie, after which all managers know the nodes.
const HONEST: Duration = Duration::from_secs(65);
/// Services whose constraints exclude the liar.
const VICTIMS: [&str; 4] = ["db", "copied", "web", "named"];
/// Name of a network to which containers can attach.
const NETWORK: &str = "open";

fn service(name: &str, replicas: u64, constraint: &str, labels: &[(&str, &str)]) -> ControlRequest {
    let mut task = TaskSpec::default();
    task.container.image = lies::IMAGES[0].to_owned();
    task.placement.constraints = vec![constraint.to_owned()];
    // All labels here are about volumes.
    if !labels.is_empty() {
        task.container.mounts = vec![Mount { source: name.to_owned(), target: "/data".to_owned(), ..Mount::default() }];
    }
    let labels = labels.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    let (name, mode) = (name.to_owned(), ServiceMode::Replicated { replicas });
    ControlRequest::CreateService { spec: Box::new(ServiceSpec { name, labels, mode, task, ..ServiceSpec::default() }) }
}

/// The state that the liar must not change.
#[derive(Debug, PartialEq, Eq)]
struct Others {
    tasks: BTreeSet<TaskId>,
    standbys: Vec<MoveId>,
    /// Holders and generations.
    volumes: Vec<(NodeId, u64)>,
}

/// The user of the swarm.
struct User {
    world: Arc<World>,
    liar: NodeId,
    rng: Rng,
}

impl User {
    async fn store(&self) -> Result<Arc<Store>, String> {
        call(&self.world, ControlRequest::ListServices).await?;
        Ok(self.world.leader().ok_or("there is no leader")?.store())
    }

    async fn deploy(&self) -> Result<(), String> {
        let (kind, data) = (FileKind::Secret, Bytes([b'7'; 32].into()));
        let key = FileSpec { kind, name: "key".into(), labels: Labels::new(), data, template: false, driver: None };
        let network = NetworkSpec { name: NETWORK.into(), attachable: true, ..NetworkSpec::default() };
        let saved =
            [(VOLUME_WAIT, "forever"), (backup::BACKUP, "every 20s"), (backup::TO, "/backups"), (backup::SECRET, "key")];
        let elsewhere = format!("node.id!={}", self.liar);
        let there = format!("node.id=={}", self.liar);
        let requests = [
            ControlRequest::CreateFile { spec: Box::new(key) },
            ControlRequest::CreateNetwork { spec: network },
            service("db", 1, &elsewhere, &saved),
            service("copied", 1, &elsewhere, &[(standby::COPIES, "2"), (standby::INTERVAL, "10s")]),
            service("web", 3, &elsewhere, &[]),
            service("named", 2, "node.hostname==host3", &[]),
            service("shared", HOSTS as u64, "node.platform.os==linux", &[]),
            service("own", 1, &there, &saved),
        ];
        for request in requests {
            call(&self.world, request).await?;
        }
        Ok(())
    }

    /// Checks what must hold at any time.
    fn check(&self, store: &Store) -> Result<(), String> {
        let liar = store.node(self.liar).ok_or("the liar was removed")?;
        for node in store.nodes().filter(|node| node.id != self.liar) {
            let host = &node.description.hostname;
            if node.state == NodeState::Down {
                return Err(format!("{host} is down"));
            }
            if host.eq_ignore_ascii_case(&liar.description.hostname) || node.addr == liar.addr {
                return Err(format!("the liar has the name or address of {host}"));
            }
        }
        if let Some(service) = store.services().find(|service| service.spec.task.image_pin.is_some()) {
            return Err(format!("{} has an image that no manager has", service.spec.name));
        }
        match store.tasks_of_node(self.liar).find(|task| VICTIMS.contains(&task.service_name.as_str())) {
            Some(task) => Err(format!("the liar has got a task of {}", task.service_name)),
            None => Ok(()),
        }
    }

    /// Returns the first service that lacks running tasks of its current spec.
    fn incomplete(store: &Store) -> Option<String> {
        VICTIMS.iter().filter_map(|name| store.service_by_name(name)).find_map(|service| {
            let tasks: Vec<_> = store.tasks_of_service(service.id).filter(|task| task.is_desired()).collect();
            let runs = |task: &&Arc<Task>| task.status.state == TaskState::Running && task.revision == service.revision;
            let states: Vec<_> = tasks.iter().map(|task| (task.status.state, &task.status.err)).collect();
            let is_complete = tasks.len() as u64 == service.spec.mode.replicas() && tasks.iter().all(runs);
            (!is_complete).then(|| format!("{} does not run: {states:?}", service.spec.name))
        })
    }

    /// Waits until the services run.
    async fn settle(&self) -> Result<Others, String> {
        let end = Instant::now() + PATIENCE;
        loop {
            tokio::time::sleep(Duration::from_secs(1)).await;
            let store = self.store().await?;
            self.check(&store)?;
            match Self::incomplete(&store) {
                Some(why) if Instant::now() > end => return Err(why),
                Some(_) => {}
                None => return Ok(Self::others(&store)),
            }
        }
    }

    fn others(store: &Store) -> Others {
        // The replacements of the liar's tasks may come to other nodes.
        let is_victim = |task: &&Arc<Task>| VICTIMS.contains(&task.service_name.as_str()) && task.is_desired();
        Others {
            tasks: store.tasks().filter(is_victim).map(|task| task.id).collect(),
            standbys: store.standbys().map(|(_, standby)| standby.id).collect(),
            volumes: VICTIMS.iter().filter_map(|name| store.volume(name)).map(|r| (r.holder, r.claim.generation)).collect(),
        }
    }

    async fn act(&mut self) -> Result<(), String> {
        let name = ["db", "db", "web", "named", ""][self.rng.below(5)];
        let image = lies::IMAGES[self.rng.below(lies::IMAGES.len())];
        let end = Instant::now() + PATIENCE;
        loop {
            let store = self.store().await?;
            let leader = self.world.leader().ok_or("there is no leader")?;
            let Some(service) = store.service_by_name(name) else {
                leader.hand_over().await;
                return Ok(());
            };
            let mut spec = Box::new(service.spec.clone());
            (spec.task.container.image, spec.task.force_update) = (image.to_owned(), spec.task.force_update + 1);
            let (target, version) = (name.to_owned(), service.meta.version);
            match leader.call(ControlRequest::UpdateService { target, version, spec, rollback: false }).await {
                Err(error) if Instant::now() > end => return Err(format!("update {name}: {}", error.message)),
                // A backup has changed the service in the meantime.
                Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
                Ok(_) => return Ok(()),
            }
        }
    }

    /// Drains and removes the liar, whatever it has put into its node.
    async fn expel(&self) -> Result<(), String> {
        let node = self.store().await?.node(self.liar).cloned().ok_or("the liar was removed")?;
        let target = self.liar.to_string();
        let spec = NodeSpec { availability: Availability::Drain, ..node.spec.clone() };
        call(&self.world, ControlRequest::UpdateNode { target: target.clone(), version: node.meta.version, spec }).await?;
        call(&self.world, ControlRequest::RemoveNode { target, force: true }).await.map(drop)
    }

    async fn run(&mut self) -> Result<(), String> {
        self.deploy().await?;
        tokio::time::sleep(HONEST).await;
        let first = self.settle().await?;
        let runs = |task: &&Arc<Task>| task.node != Some(self.liar) && task.status.state == TaskState::Running;
        let shared = |task: &&Arc<Task>| task.service_name == "shared";
        let beside: Vec<TaskId> = self.store().await?.tasks().filter(runs).filter(shared).map(|task| task.id).collect();
        if first.standbys.is_empty() || first.volumes.len() != 2 || beside.is_empty() {
            return Err(format!("the swarm is incomplete before the first lie: {first:?}"));
        }
        self.world.check.liar.get_or_init(|| self.liar);
        apply_event(&self.world, &Event::Kill(LIAR));
        let lying = tokio::spawn(session::lie(self.world.clone(), LIAR, self.rng.fork()));
        let mut before = self.settle().await?;
        for _ in 0..ACTIONS {
            tokio::time::sleep(QUIET).await;
            let after = self.settle().await?;
            if after != before || (&after.standbys, &after.volumes) != (&first.standbys, &first.volumes) {
                return Err(format!("without an action, {before:?} became {after:?}"));
            }
            self.act().await?;
            before = self.settle().await?;
        }
        let store = self.store().await?;
        if let Some(lost) = beside.iter().find(|id| store.task(**id).is_none_or(|task| !task.is_desired())) {
            return Err(format!("task {lost} on another node was replaced"));
        }
        let last =
            store.service_by_name("db").and_then(|db| db.backup.as_ref()?.items.get("db")?.last.as_ref().map(|last| last.at));
        if last.is_none_or(|at| self.world.now().since(at) > PATIENCE) {
            return Err(format!("the last backup of db is from {last:?}"));
        }
        lying.abort();
        // Descriptions that are under way change the version of the node.
        tokio::time::sleep(QUIET).await;
        self.expel().await
    }
}

/// Simulates a swarm with a lying worker. Returns the number of its lies.
///
/// # Errors
/// The first effect on other nodes, or another broken invariant.
///
/// # Panics
/// If the runtime cannot be created.
pub fn swarm_with_lying_worker(seed: u64) -> Result<u64, Violation> {
    simulated(seed, async {
        let size = Size { managers: 3, hosts: HOSTS, ..Size::default() };
        let world = World::new(seed, size, Instant::now());
        let result = async {
            form(&world, size).await?;
            let liar = world.hosts[LIAR].node().ok_or("the liar has not joined")?;
            User { world: world.clone(), liar, rng: Rng::new(seed) }.run().await
        };
        world.check.check(Invariant::Containment, result.await);
        let violation = world.check.violation();
        world.hosts.iter().for_each(|host| host.kill(true));
        violation.map_or(Ok(world.liar.count()), Err)
    })
}
