//! The network between simulated hosts. Calls and sessions can be delayed, lost and retransmitted, duplicated, or
//! blocked in one or both directions. It models TCP on a bad network: a lost packet arrives late, and a blocked
//! connection stalls until it times out. Messages of an earlier incarnation of a host are never delivered.

use std::collections::{BTreeSet, VecDeque};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::BoxFuture;
use skep_agent::Uplink;
use skep_manager::{Links, VolumeClient, VolumeOrders};
use skep_raft::{MemberAddress, TransportError};
use skep_types::NodeId;
use skep_types::logs::LogMessage;
use skep_types::moving::{VolumeOrder, VolumeReport};
use skep_types::session::AgentMessage;
use skep_types::sync::lock;
use skep_wire::{ControlAnswer, ControlCall, Handler, RaftMessage, SessionStream, WireError};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;

use crate::check::{Invariant, SessionPlane, as_sent_by};
use crate::rng::Rng;
use crate::world::World;

/// Delay before the first retransmission, as in TCP. It doubles with each attempt.
const RETRANSMIT: Duration = Duration::from_millis(200);
/// A stalled connection is closed after this time, like by the transport's keepalive.
const GIVE_UP: Duration = Duration::from_millis(1500);
/// Interval of the managers' pings.
const PING: Duration = Duration::from_millis(600);
/// Maximum number of messages in flight in each direction of a session.
const WINDOW: usize = 16;

/// The current state of the network.
#[derive(Debug)]
pub(crate) struct Net {
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    rng: Rng,
    /// Blocked directions, as (from, to).
    cut: BTreeSet<(usize, usize)>,
    /// The same for the packets of containers only. `None` if the agents send no probes, which would take most of a simulation's time.
    data_cut: Option<BTreeSet<(usize, usize)>>,
    /// A host that only makes outgoing connections, like one whose address has changed.
    closed: Option<usize>,
    /// Minimum and maximum latency in milliseconds.
    delay: (u64, u64),
    /// Lost messages per thousand.
    loss: u64,
    /// Duplicated calls per thousand.
    double: u64,
    /// Additional delay of each host in milliseconds, as if its process was paused.
    held: Vec<u64>,
}

impl Net {
    pub(crate) fn new(rng: Rng, hosts: usize) -> Self {
        let state = State {
            rng,
            cut: BTreeSet::new(),
            data_cut: None,
            closed: None,
            delay: (0, 1),
            loss: 0,
            double: 0,
            held: vec![0; hosts],
        };
        Self { state: Mutex::new(state) }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    pub(crate) fn cut(&self, from: usize, to: usize, cut: bool) {
        let mut s = self.lock();
        if cut {
            s.cut.insert((from, to));
        } else {
            s.cut.remove(&(from, to));
        }
    }

    pub(crate) fn close(&self, host: usize) {
        self.lock().closed = Some(host);
    }

    pub(crate) fn enable_probes(&self) {
        self.lock().data_cut = Some(BTreeSet::new());
    }

    pub(crate) fn has_probes(&self) -> bool {
        self.lock().data_cut.is_some()
    }

    pub(crate) fn drop_data(&self, from: usize, to: usize) {
        self.lock().data_cut.get_or_insert_default().insert((from, to));
    }

    pub(crate) fn drops_data(&self, from: usize, to: usize) -> bool {
        self.lock().data_cut.as_ref().is_some_and(|cut| cut.contains(&(from, to)))
    }

    pub(crate) fn set_quality(&self, delay: (u64, u64), loss: u64, double: u64) {
        let mut s = self.lock();
        (s.delay, s.loss, s.double) = (delay, loss, double);
    }

    pub(crate) fn hold(&self, host: usize, ms: u64) {
        if let Some(h) = self.lock().held.get_mut(host) {
            *h = ms;
        }
    }

    pub(crate) fn repair(&self) {
        let mut s = self.lock();
        s.cut.clear();
        s.closed = None;
        s.data_cut.iter_mut().for_each(BTreeSet::clear);
        s.held.fill(0);
        (s.delay, s.loss, s.double) = ((0, 1), 0, 0);
    }

    pub(crate) fn is_cut(&self, from: usize, to: usize) -> bool {
        from != to && self.lock().cut.contains(&(from, to))
    }

    /// Determines the latency of a message, and whether it is lost.
    fn roll(&self, from: usize, to: usize) -> (Duration, bool) {
        let mut s = self.lock();
        if from == to {
            return (Duration::ZERO, false);
        }
        let (low, high) = s.delay;
        let held = s.held.get(from).copied().unwrap_or(0) + s.held.get(to).copied().unwrap_or(0);
        let ms = s.rng.range(low..high + 1) + held;
        let loss = s.loss;
        let lost = s.rng.chance(loss) || s.cut.contains(&(from, to));
        (Duration::from_millis(ms), lost)
    }

    fn doubled(&self) -> bool {
        let mut s = self.lock();
        let double = s.double;
        s.rng.chance(double)
    }

    /// Delivers a message. Returns false if the connection timed out.
    async fn travel(&self, from: usize, to: usize) -> bool {
        let mut waited = Duration::ZERO;
        let mut again = RETRANSMIT;
        loop {
            let (takes, lost) = self.roll(from, to);
            if !lost {
                if !takes.is_zero() {
                    tokio::time::sleep(takes).await;
                }
                return !self.is_cut(from, to);
            }
            if waited >= GIVE_UP {
                return false;
            }
            tokio::time::sleep(again).await;
            waited += again;
            again *= 2;
        }
    }
}

/// The outgoing connections of one incarnation of a host.
#[derive(Clone)]
pub(crate) struct Outlet {
    pub(crate) world: Arc<World>,
    pub(crate) host: usize,
    pub(crate) incarnation: u64,
}

impl Outlet {
    /// Returns the host with this address and its current incarnation.
    fn find(&self, addr: &str) -> Option<(usize, u64)> {
        let to = self.world.hosts.iter().position(|h| h.addr == addr)?;
        Some((to, self.world.hosts[to].incarnation()))
    }

    fn who(&self) -> Option<skep_pki::Identity> {
        self.world.hosts[self.host].identity()
    }

    fn is_over(&self) -> bool {
        self.world.hosts[self.host].incarnation() != self.incarnation
    }

    /// Whether neither side has restarted, and the target accepts the connection.
    fn both_live(&self, target: (usize, u64)) -> bool {
        let is_closed = target.0 != self.host && self.world.net.lock().closed == Some(target.0);
        !is_closed && !self.is_over() && self.world.hosts[target.0].incarnation() == target.1
    }

    async fn pass(&self, from: usize, to: usize, target: (usize, u64)) -> bool {
        self.world.net.travel(from, to).await && self.both_live(target)
    }

    /// Runs the work of a call on the processor of the called host. It ends if the caller gives up.
    async fn serve<T: Send + 'static>(&self, host: usize, work: impl Future<Output = T> + Send + 'static) -> Option<T> {
        let mut tasks = JoinSet::new();
        tasks.spawn(self.world.hosts[host].gate.run(work));
        tasks.join_next().await?.ok()
    }

    /// Answers the pings of a manager until the session ends. The transport does so even if the agent is too busy to send messages.
    async fn answer_pings(&self, to: (usize, u64), handler: Arc<dyn Handler>, session: mpsc::WeakSender<AgentMessage>) {
        while session.upgrade().is_some_and(|s| !s.is_closed()) {
            self.world.hosts[self.host].gate.opened().await;
            if let (true, Some(who)) = (self.pass(self.host, to.0, to).await, self.who()) {
                handler.received(who);
            }
            tokio::time::sleep(PING).await;
        }
    }
}

#[async_trait]
impl Links for Outlet {
    async fn raft(&self, target: &MemberAddress, message: RaftMessage) -> Result<Vec<u8>, TransportError> {
        let gone = || TransportError::Unreachable { addr: target.addr.clone(), cause: "simulated".into() };
        let to = self.find(&target.addr).ok_or_else(gone)?;
        if !self.pass(self.host, to.0, to).await {
            return Err(gone());
        }
        let handler = self.world.hosts[to.0].handler().ok_or_else(gone)?;
        let who = self.who().ok_or_else(gone)?;
        if self.world.net.doubled() {
            let (handler, message) = (handler.clone(), message.clone());
            tokio::spawn(self.world.hosts[to.0].gate.run(async move { handler.raft(who, message).await }));
        }
        handler.received(who);
        let answer = self.serve(to.0, async move { handler.raft(who, message).await }).await.ok_or_else(gone)?;
        if !self.pass(to.0, self.host, to).await {
            return Err(gone());
        }
        answer.map_err(|cause| skep_manager::raft_error(target.addr.clone(), cause))
    }

    async fn control(&self, addr: &str, call: ControlCall, within: Duration) -> Result<ControlAnswer, WireError> {
        let gone = || WireError::Connect { addr: addr.to_owned(), cause: "simulated".into() };
        let work = async {
            let to = self.find(addr).ok_or_else(gone)?;
            if !self.pass(self.host, to.0, to).await {
                return Err(gone());
            }
            let handler = self.world.hosts[to.0].handler().ok_or_else(gone)?;
            let who = self.who().ok_or_else(gone)?;
            handler.received(who);
            let answer = self.serve(to.0, async move { handler.control(who, call).await }).await.ok_or_else(gone)?;
            if self.pass(to.0, self.host, to).await { Ok(answer) } else { Err(gone()) }
        };
        let late = WireError::Timeout { addr: addr.to_owned(), after: within };
        tokio::time::timeout(within, work).await.unwrap_or(Err(late))
    }

    fn volumes(&self, node: NodeId, _: Ipv4Addr) -> Result<Option<VolumeClient>, WireError> {
        Ok(Some(Arc::new(VolumeOutlet { outlet: self.clone(), node })))
    }
}

/// The connection of a manager to the volumes of a node.
struct VolumeOutlet {
    outlet: Outlet,
    node: NodeId,
}

#[async_trait]
impl VolumeOrders for VolumeOutlet {
    async fn order(&self, order: VolumeOrder, within: Duration) -> Result<VolumeReport, WireError> {
        let (outlet, world, addr) = (&self.outlet, &self.outlet.world, || self.node.to_string());
        let gone = || WireError::Connect { addr: addr(), cause: "simulated".into() };
        let work = async {
            let host = world.host_of(self.node).ok_or_else(gone)?;
            if let Some(lie) = world.liar.answer(world, self.node) {
                world.net.travel(host, outlet.host).await;
                return Ok(lie);
            }
            let to = (host, world.hosts[host].incarnation());
            world.hosts[host].gate.opened().await;
            if !outlet.pass(outlet.host, host, to).await || !world.hosts[host].is_up() {
                return Err(gone());
            }
            let answer =
                crate::disks::follow(world, host, order).map_err(|message| WireError::Failed { addr: addr(), message });
            if outlet.pass(host, outlet.host, to).await { answer } else { Err(gone()) }
        };
        tokio::time::timeout(within, work).await.unwrap_or_else(|_| Err(WireError::Timeout { addr: addr(), after: within }))
    }
}

#[async_trait]
impl Uplink for Outlet {
    async fn logs(&self, addr: &str, _: mpsc::Receiver<LogMessage>) -> Result<(), WireError> {
        Err(WireError::Connect { addr: addr.to_owned(), cause: "logs are not simulated".into() })
    }

    async fn session(
        &self,
        addr: &str,
        outgoing: mpsc::Receiver<AgentMessage>,
        _within: Duration,
    ) -> Result<SessionStream, WireError> {
        let gone = || WireError::Connect { addr: addr.to_owned(), cause: "simulated".into() };
        let to = self.find(addr).ok_or_else(gone)?;
        if !self.pass(self.host, to.0, to).await {
            return Err(gone());
        }
        let handler = self.world.hosts[to.0].handler().ok_or_else(gone)?;
        let (up_tx, up_rx) = mpsc::channel(2 * WINDOW);
        let (out_tx, out_rx) = mpsc::channel(WINDOW);
        let (down_tx, down_rx) = mpsc::channel(2 * WINDOW);
        let who = self.who().ok_or_else(gone)?;
        let me = self.clone();
        let transport = handler.clone();
        let session = up_tx.downgrade();
        tokio::spawn(async move { me.answer_pings(to, transport, session).await });
        let (me, transport) = (self.clone(), handler.clone());
        tokio::spawn(async move {
            let noted = |m| {
                transport.received(who);
                as_sent_by(me.host, m)
            };
            let arrived = me.carry((me.host, to.0), to, outgoing, up_tx.clone(), noted).await;
            if arrived && me.is_over() {
                // The connection was not closed, so the manager must detect the loss.
                tokio::time::sleep(GIVE_UP).await;
            }
            drop(up_tx);
        });
        let me = self.clone();
        tokio::spawn(async move {
            let mut plane = SessionPlane::default();
            let checked = |mut message| {
                me.world.check.check(Invariant::DataPlanes, plane.pass(me.host, &mut message));
                Ok(message)
            };
            me.carry((to.0, me.host), to, out_rx, down_tx, checked).await
        });
        let peer = SocketAddr::from(([10, 0, 0, u8::try_from(self.host + 1).unwrap_or(255)], 40_000));
        let work = async move { handler.session(who, peer, Box::pin(ReceiverStream::new(up_rx)), out_tx).await };
        tokio::spawn(self.world.hosts[to.0].gate.run(work));
        Ok(Box::pin(ReceiverStream::new(down_rx).fuse()))
    }
}

impl Outlet {
    /// Delivers messages in order until there are no more. Returns true if all of them arrived. The arrival time of
    /// each message is set when it is sent, so a slow message does not delay the sending of the next one.
    async fn carry<T, U>(
        &self,
        (from, to): (usize, usize),
        target: (usize, u64),
        mut sent: mpsc::Receiver<T>,
        received: mpsc::Sender<U>,
        mut taken: impl FnMut(T) -> U,
    ) -> bool {
        // The arrival time is `None` for a lost message, which is retransmitted.
        let mut under_way: VecDeque<(T, Option<Instant>)> = VecDeque::new();
        let mut again: Option<BoxFuture<'_, bool>> = None;
        let mut is_open = true;
        loop {
            let first = under_way.front().map(|(_, at)| *at);
            let arrives = async {
                match first {
                    Some(Some(at)) => {
                        if at > Instant::now() {
                            tokio::time::sleep_until(at).await;
                        }
                        self.world.hosts[to].gate.opened().await;
                        !self.world.net.is_cut(from, to) && self.both_live(target)
                    }
                    Some(None) => again.get_or_insert_with(|| Box::pin(self.pass(from, to, target))).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                arrived = arrives => {
                    again = None;
                    let Some((m, _)) = under_way.pop_front() else { return false };
                    if !arrived {
                        return false;
                    }
                    if received.send(taken(m)).await.is_err() {
                        return false;
                    }
                }
                m = sent.recv(), if is_open && under_way.len() < WINDOW => match m {
                    Some(m) => {
                        self.world.hosts[from].gate.opened().await;
                        let (takes, lost) = self.world.net.roll(from, to);
                        under_way.push_back((m, (!lost).then(|| Instant::now() + takes)));
                    }
                    None => is_open = false,
                }
            }
            if !is_open && under_way.is_empty() {
                return true;
            }
        }
    }

    /// Returns the manager at an address if it is reachable now. Used for the few calls that are not simulated in
    /// detail.
    pub(crate) async fn handler_at(&self, addr: &str) -> Option<Arc<dyn skep_wire::Handler>> {
        let to = self.find(addr)?;
        if self.pass(self.host, to.0, to).await { self.world.hosts[to.0].handler() } else { None }
    }
}
