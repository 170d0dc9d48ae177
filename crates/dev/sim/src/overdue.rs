//! A manager that is behind with reading the heartbeats of one worker, while all its other work is punctual.

use std::sync::Arc;
use std::time::Duration;

use skep_types::object::{Node, NodeState};
use skep_types::pace::HEARTBEAT;
use skep_types::session::AgentMessage;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;

use crate::run::{apply_event, form, simulated};
use crate::schedule::{Event, Size};
use crate::world::World;

const SIZE: Size = Size { managers: 3, hosts: 4, seconds: 0, spread: 1, only_load: false };
const WORKER: usize = 3;
/// Heartbeats that stay unread. They take longer than the 30 s for which a node may be busy.
const UNREAD: usize = 80;

fn hello(node: &Node) -> AgentMessage {
    AgentMessage::Hello {
        description: node.description.clone(),
        addr: node.addr,
        availability: node.spec.availability,
        known: Vec::new(),
        plane: 0,
        files: Vec::new(),
        edits: 0,
    }
}

async fn simulation(world: &Arc<World>, manager: usize) -> Result<Duration, String> {
    form(world, SIZE).await?;
    let manager = world.hosts[manager].manager().ok_or("the manager is not running")?;
    let identity = world.hosts[WORKER].identity().ok_or("the worker is no node")?;
    let node = || world.leader().and_then(|leader| leader.store().node(identity.node).cloned()).ok_or("the worker is unknown");
    // This function takes the place of the agent, and decides when the manager's end of the session runs.
    apply_event(world, &Event::PowerOff(WORKER));
    let ((agent, incoming), (outgoing, _received)) = (mpsc::channel(UNREAD), mpsc::channel(UNREAD));
    let send = |message| agent.try_send(message).map_err(|e| e.to_string());
    let handler = manager.handler();
    let mut session = handler.session(identity, ([10, 0, 0, 4], 0).into(), Box::pin(ReceiverStream::new(incoming)), outgoing);
    send(hello(&*node()?))?;
    timeout(HEARTBEAT, &mut session).await.err().ok_or("the session was refused")?;
    for count in 1..=UNREAD {
        send(AgentMessage::Heartbeat)?;
        sleep(HEARTBEAT).await;
        if !node()?.accepts_tasks() {
            return Err(format!("the worker is not ready after {count} unread heartbeats"));
        }
    }
    let resumed = Instant::now();
    let down = async {
        session.await;
        while node()?.state != NodeState::Down {
            sleep(Duration::from_millis(10)).await;
        }
        Ok(resumed.elapsed())
    };
    timeout(Duration::from_secs(60), down).await.map_err(|_| "the silent worker is never down")?
}

/// Checks that the worker stays ready. It then falls silent, and the manager catches up. Returns the time from there until it is down.
///
/// # Errors
/// A description of the step that failed.
///
/// # Panics
/// If the runtime cannot be created.
pub fn down_after_unread_heartbeats(seed: u64, manager: usize) -> Result<Duration, String> {
    simulated(seed, async {
        let world = World::new(seed, SIZE, Instant::now());
        let result = simulation(&world, manager).await;
        world.hosts.iter().for_each(|host| host.kill(true));
        result
    })
}
