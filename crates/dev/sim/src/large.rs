//! A swarm with observers and with enough nodes for a slower pace. It loses an observer, its leader and a worker. No host that runs may
//! ever be down.

use std::sync::Arc;
use std::time::Duration;

use skep_types::control::{CertificateRequest, ControlRequest, ControlResponse};
use skep_types::object::{Node, NodeDescription, NodeState};
use skep_types::spec::{Availability, NodeSpec, Role};
use skep_wire::{ControlCall, Registration};
use tokio::time::Instant;

use crate::alerts::call;
use crate::host::REQUEST;
use crate::run::{apply_event, form, simulated};
use crate::schedule::{Event, Size};
use crate::world::World;

const SIZE: Size = Size { managers: 3, hosts: 10, seconds: 0, spread: 1, only_load: false };
const OBSERVERS: [usize; 2] = [3, 4];
const WORKER: usize = 9;
/// Nodes that have left. They count for the pace, and cost no time.
const FORMER_NODES: usize = 250;
/// Longer than the detection of a failure, and than the move of the agents to new observers.
const SETTLING: Duration = Duration::from_secs(35);

fn node(world: &World, host: usize) -> Option<Arc<Node>> {
    world.leader()?.store().node(world.hosts[host].node()?).cloned()
}

fn is_down(world: &World, host: usize) -> bool {
    node(world, host).is_some_and(|node| node.state == NodeState::Down)
}

async fn add_former_node(world: &World) -> Option<()> {
    let leader = world.leader()?;
    let token = leader.store().cluster()?.worker_token.clone();
    let request = CertificateRequest {
        csr: REQUEST.into(),
        token,
        availability: Availability::Drain,
        expired: String::new(),
        returning: None,
    };
    let node = leader.handler().issue(request).await.ok()?.node;
    let description = NodeDescription { hostname: node.to_string(), ..NodeDescription::default() };
    let registration = ControlCall::Register(Box::new(Registration { node, description, addr: None, source: None }));
    leader.handler().control(world.hosts[0].identity()?, registration).await;
    leader.call(ControlRequest::NodeLeaves { node }).await.ok().map(drop)
}

async fn make_observer(world: &World, host: usize) -> Result<(), String> {
    let (leader, node) = world.leader().zip(node(world, host)).ok_or("there is no leader")?;
    let spec = NodeSpec { role: Role::Manager, observer: true, ..node.spec.clone() };
    let update = ControlRequest::UpdateNode { target: node.id.to_string(), version: node.meta.version, spec };
    leader.call(update).await.map(drop).map_err(|e| e.message)
}

/// Lets time pass, in which only the host `lost` may be down. Returns the time until it was.
async fn settle(world: &World, lost: Option<usize>) -> Result<Option<Duration>, String> {
    let (begin, mut took) = (Instant::now(), None);
    while begin.elapsed() < SETTLING {
        for host in (0..SIZE.hosts).filter(|host| is_down(world, *host)) {
            if Some(host) != lost {
                return Err(format!("host {host} runs, but is down {:?} after the loss of {lost:?}", begin.elapsed()));
            }
            took.get_or_insert(begin.elapsed());
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    Ok(took)
}

/// Turns a host off and on again. Returns the time until it was down.
async fn lose(world: &Arc<World>, host: usize) -> Result<Duration, String> {
    apply_event(world, &Event::PowerOff(host));
    let took = settle(world, Some(host)).await?.ok_or_else(|| format!("host {host} is never down"))?;
    apply_event(world, &Event::Start(host));
    settle(world, Some(host)).await?;
    Ok(took)
}

/// Checks that the voters have almost no sessions, and that an observer lists the same nodes as the leader.
async fn check_observers(world: &World) -> Result<(), String> {
    let sessions: usize = world.hosts[..SIZE.managers].iter().filter_map(|host| Some(host.manager()?.sessions())).sum();
    // Their own agents.
    if sessions > SIZE.managers {
        return Err(format!("the voters have {sessions} sessions"));
    }
    let rows = |response| match response {
        ControlResponse::Nodes(nodes) => Ok(nodes.into_iter().map(|view| (view.node, view.health)).collect::<Vec<_>>()),
        other => Err(format!("unexpected response {other:?}")),
    };
    let observer = world.hosts[OBSERVERS[0]].manager().ok_or("an observer is not running")?;
    let listed = rows(observer.call(ControlRequest::ListNodes).await.map_err(|e| e.message)?)?;
    if listed != rows(call(world, ControlRequest::ListNodes).await?)? {
        return Err("an observer lists other nodes than the leader".into());
    }
    Ok(())
}

async fn simulation(world: &Arc<World>) -> Result<Duration, String> {
    form(world, SIZE).await?;
    for _ in 0..FORMER_NODES {
        add_former_node(world).await.ok_or("a node cannot join")?;
    }
    for host in OBSERVERS {
        make_observer(world, host).await?;
    }
    settle(world, None).await?;
    check_observers(world).await?;
    lose(world, OBSERVERS[0]).await?;
    let leader = world.leading_host();
    lose(world, leader.ok_or("there is no leader")?).await?;
    lose(world, WORKER).await
}

/// Returns the time until a worker without power is down.
///
/// # Errors
/// A description of the step that failed.
///
/// # Panics
/// If the runtime cannot be created.
pub fn large_swarm_with_observers(seed: u64) -> Result<Duration, String> {
    simulated(seed, async {
        let world = World::new(seed, SIZE, Instant::now());
        let result = simulation(&world).await;
        let violation = world.check.violation();
        world.hosts.iter().for_each(|host| host.kill(true));
        violation.map_or(result, |violation| Err(violation.to_string()))
    })
}
