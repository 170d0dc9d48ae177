//! The connections of the lying worker: its sessions, its calls, and its answers to orders.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use skep_agent::Uplink;
use skep_manager::Links;
use skep_types::NodeId;
use skep_types::moving::VolumeReport;
use skep_types::session::AgentMessage;
use skep_types::sync::lock;
use tokio::sync::mpsc;
use tokio_stream::StreamExt;

use super::lies::Lies;
use crate::net::Outlet;
use crate::rng::Rng;
use crate::world::World;

/// Time limit for a connection or a call.
const LIMIT: Duration = Duration::from_secs(1);

/// The lying worker of a simulation, if there is one.
#[derive(Default)]
pub(crate) struct Liar {
    /// Its node, and the source of its answers.
    active: Mutex<Option<(NodeId, Rng)>>,
    lies: AtomicU64,
}

impl Liar {
    /// Returns the answer to an order if the node is the liar.
    pub(crate) fn answer(&self, world: &World, node: NodeId) -> Option<VolumeReport> {
        let mut active = lock(&self.active);
        let (_, rng) = active.as_mut().filter(|(liar, _)| *liar == node)?;
        self.lies.fetch_add(1, Ordering::Relaxed);
        Some(Lies { store: &world.leader()?.store(), node, rng }.answer())
    }

    pub(super) fn count(&self) -> u64 {
        self.lies.load(Ordering::Relaxed)
    }
}

/// Opens one session after the other. The daemon of the host must not run.
pub(super) async fn lie(world: Arc<World>, host: usize, mut rng: Rng) {
    let Some(node) = world.hosts[host].node() else { return };
    *lock(&world.liar.active) = Some((node, rng.fork()));
    let outlet = Outlet { world: world.clone(), host, incarnation: world.hosts[host].incarnation() };
    loop {
        session(&outlet, node, &mut rng).await;
        // Some pauses are long enough for the node to be down.
        let pause = if rng.chance(150) { 5000 } else { 100 };
        tokio::time::sleep(Duration::from_millis(pause)).await;
    }
}

async fn session(outlet: &Outlet, node: NodeId, rng: &mut Rng) -> Option<()> {
    let world = &outlet.world;
    let (host, manager) = world.some_manager(rng.next())?;
    let (addr, (sender, outgoing)) = (&world.hosts[host].addr, mpsc::channel(1));
    let mut incoming = outlet.session(addr, outgoing, LIMIT).await.ok()?;
    // A worker that reads nothing loses its session after a while.
    let _unread = if rng.chance(200) {
        Some(incoming)
    } else {
        tokio::spawn(async move { while incoming.next().await.is_some() {} });
        None
    };
    sender.send(Lies { store: &manager.store(), node, rng }.hello()).await.ok()?;
    for _ in 0..rng.range(5..100) {
        tokio::time::sleep(Duration::from_millis(rng.range(0..400))).await;
        world.liar.lies.fetch_add(1, Ordering::Relaxed);
        let mut lies = Lies { store: &manager.store(), node, rng };
        if lies.rng.chance(100) {
            // The effect counts, not the answer.
            let _ = outlet.control(addr, lies.call(), LIMIT).await;
        } else {
            sender.send(lies.message()).await.ok()?;
        }
    }
    if rng.chance(200) {
        sender.send(AgentMessage::Goodbye).await.ok()?;
    }
    Some(())
}
