//! Shared by the tests of a group: members in one process, a network that can be interrupted, and real or simulated
//! disks.
#![allow(unreachable_pub)]

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use skep_raft::{
    DirStorage, KeyRing, LogKey, MemberAddress, MessageKind, ProposeError, Raft, RaftConfig, SnapshotFn, StateMachine, Storage,
    Transport, TransportError,
};
use tokio::time::Instant;

/// A simulated network between members.
#[derive(Default)]
pub struct Net {
    pub members: Mutex<BTreeMap<u64, Raft>>,
    /// Members without a connection.
    pub cut: Mutex<BTreeSet<u64>>,
    /// Members that can only be reached at `elsewhere:2377`.
    pub moved: Mutex<BTreeSet<u64>>,
    /// Addresses that members have called.
    pub seen: Mutex<BTreeSet<String>>,
    /// The latest message of each member, by its raft id.
    pub latest: Mutex<BTreeMap<u64, (MessageKind, Vec<u8>)>>,
    /// Number of messages sent.
    pub messages: AtomicU64,
    /// One in this many messages is lost; 0 means none.
    pub lose: AtomicU64,
    /// Number of snapshot parts sent.
    pub parts: AtomicU64,
    /// One in this many snapshot parts is lost; 0 means none.
    pub lose_part: AtomicU64,
    /// All parts of snapshots after this one are lost.
    pub last_part: Mutex<Option<u64>>,
}

pub struct Wire {
    from: u64,
    net: Arc<Net>,
}

impl Wire {
    pub fn new(from: u64, net: &Arc<Net>) -> Self {
        Self { from, net: net.clone() }
    }
}

#[async_trait]
impl Transport for Wire {
    async fn call(&self, target: &MemberAddress, kind: MessageKind, bytes: Vec<u8>) -> Result<Vec<u8>, TransportError> {
        let lost = |cause: &str| TransportError::Unreachable { addr: target.addr.clone(), cause: cause.into() };
        self.net.seen.lock().unwrap().insert(target.addr.clone());
        self.net.latest.lock().unwrap().insert(self.from, (kind, bytes.clone()));
        let cut = |id: &u64| self.net.cut.lock().unwrap().contains(id);
        if cut(&self.from) || cut(&target.id) {
            return Err(lost("cut"));
        }
        if self.net.moved.lock().unwrap().contains(&target.id) && target.addr != "elsewhere:2377" {
            return Err(lost("wrong address"));
        }
        let n = self.net.messages.fetch_add(1, Ordering::Relaxed) + 1;
        let every = self.net.lose.load(Ordering::Relaxed);
        if every > 0 && n.is_multiple_of(every) {
            // A lost packet is noticed only after a delay.
            tokio::time::sleep(Duration::from_millis(250)).await;
            return Err(lost("lost"));
        }
        if kind == MessageKind::Snapshot {
            let n = self.net.parts.fetch_add(1, Ordering::Relaxed) + 1;
            let every = self.net.lose_part.load(Ordering::Relaxed);
            if every > 0 && n.is_multiple_of(every) || self.net.last_part.lock().unwrap().is_some_and(|last| n > last) {
                return Err(lost("lost"));
            }
        }
        // Latency of a fast network. It also lets the simulated clock advance.
        tokio::time::sleep(Duration::from_micros(100)).await;
        let member = self.net.members.lock().unwrap().get(&target.id).cloned().ok_or_else(|| lost("down"))?;
        let answer = member.handle(self.from, kind, &bytes).await.map_err(|e| lost(&e.to_string()))?;
        if cut(&self.from) || cut(&target.id) {
            return Err(lost("cut"));
        }
        Ok(answer)
    }
}

/// A state machine that stores every line. Its snapshot blocks while the gate is shut.
#[derive(Default)]
pub struct Lines {
    pub lines: Mutex<Vec<Vec<u8>>>,
    pub gate: Arc<Gate>,
}

#[derive(Default)]
pub struct Gate {
    pub shut: Mutex<bool>,
    pub opened: std::sync::Condvar,
    pub waiting: std::sync::atomic::AtomicBool,
}

impl Lines {
    pub fn count(&self) -> usize {
        self.lines.lock().unwrap().len()
    }
}

impl StateMachine for Lines {
    fn apply(&self, _: u64, bytes: &[u8]) -> Vec<u8> {
        let mut l = self.lines.lock().unwrap();
        l.push(bytes.to_vec());
        l.len().to_string().into_bytes()
    }
    fn snapshot(&self) -> SnapshotFn {
        let lines = self.lines.lock().unwrap().clone();
        let gate = self.gate.clone();
        Box::new(move |w| {
            let mut shut = gate.shut.lock().unwrap();
            while *shut {
                gate.waiting.store(true, Ordering::SeqCst);
                shut = gate.opened.wait(shut).unwrap();
            }
            lines.iter().try_for_each(|l| {
                w.write_all(&(l.len() as u32).to_le_bytes())?;
                w.write_all(l)
            })
        })
    }
    fn restore(&self, from: &mut dyn Read) -> Result<(), String> {
        let mut bytes = Vec::new();
        from.read_to_end(&mut bytes).map_err(|e| e.to_string())?;
        let mut bytes = &bytes[..];
        let mut out = Vec::new();
        while bytes.len() >= 4 {
            let n = u32::from_le_bytes(bytes[..4].try_into().unwrap()) as usize;
            out.push(bytes[4..4 + n].to_vec());
            bytes = &bytes[4 + n..];
        }
        *self.lines.lock().unwrap() = out;
        Ok(())
    }
}

pub fn peer(id: u64) -> MemberAddress {
    MemberAddress { id, node_id: format!("n{id}"), addr: format!("host{id}:2377") }
}

pub fn keys() -> KeyRing {
    KeyRing::new(LogKey::new([1; 32]))
}

pub fn config(id: u64) -> RaftConfig {
    let mut config = RaftConfig::new(id);
    config.snapshot_every = 50;
    config
}

pub fn dir(root: &Path, id: u64) -> Arc<dyn Storage> {
    Arc::new(DirStorage::new(root.join(id.to_string())))
}

pub async fn start_with(net: &Arc<Net>, storage: Arc<dyn Storage>, config: RaftConfig) -> (Raft, Arc<Lines>) {
    let lines = Arc::new(Lines::default());
    let id = config.id;
    let wire = Arc::new(Wire { from: id, net: net.clone() });
    let raft = Raft::open(config, storage, keys(), wire, lines.clone()).await.unwrap();
    net.members.lock().unwrap().insert(id, raft.clone());
    (raft, lines)
}

pub async fn start(net: &Arc<Net>, root: &Path, id: u64) -> (Raft, Arc<Lines>) {
    start_with(net, dir(root, id), config(id)).await
}

/// Time limit. Only failing tests wait so long, and busy machines are slow.
const LONG: Duration = Duration::from_secs(240);

pub async fn until(what: &str, mut f: impl FnMut() -> bool) {
    let end = Instant::now() + LONG;
    while !f() {
        assert!(Instant::now() < end, "waited too long for: {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

pub async fn write(members: &[&Raft], line: &str) -> u64 {
    let end = Instant::now() + LONG;
    loop {
        for m in members {
            if let Ok((i, _)) = m.propose(line.as_bytes().to_vec()).await {
                return i;
            }
        }
        assert!(Instant::now() < end, "no member accepts writes");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Writes through the current leader. A leader transfers leadership if its disk stalls for a second, as real disks do.
pub async fn write_any(all: &[(Raft, Arc<Lines>)], line: &str) -> u64 {
    let members: Vec<&Raft> = all.iter().map(|(member, _)| member).collect();
    write(&members, line).await
}

/// Waits for a leader. Returns its position in `all` and its term.
pub async fn find_leader(all: &[(Raft, Arc<Lines>)]) -> (usize, u64) {
    let mut found = None;
    until("a leader", || {
        found = all.iter().enumerate().find_map(|(at, (member, _))| {
            let leadership = member.leadership();
            let now = leadership.borrow();
            now.is_leader.then_some((at, now.term))
        });
        found.is_some()
    })
    .await;
    found.unwrap()
}

/// Adds a voter through the current leader.
pub async fn add_voter(all: &[(Raft, Arc<Lines>)], id: u64) {
    let end = Instant::now() + LONG;
    loop {
        let (at, _) = find_leader(all).await;
        let Err(error) = all[at].0.add_learner_then_voter(&peer(id)).await else { return };
        let is_replaced = matches!(error, ProposeError::NotLeader { .. }) || !all[at].0.leadership().borrow().is_leader;
        assert!(is_replaced && Instant::now() < end, "add member {id}: {error}");
    }
}

/// Starts three members. The first one is the leader, unless its disk has stalled.
pub async fn three_of(net: &Arc<Net>, storages: Vec<Arc<dyn Storage>>) -> Vec<(Raft, Arc<Lines>)> {
    let mut all = Vec::new();
    for (id, storage) in (1..).zip(storages) {
        all.push(start_with(net, storage, config(id)).await);
    }
    all[0].0.initialize(&peer(1)).await.unwrap();
    until("a first leader", || all[0].0.leadership().borrow().is_leader).await;
    for id in 2..=all.len() as u64 {
        add_voter(&all, id).await;
    }
    all
}

pub async fn three(net: &Arc<Net>, root: &Path) -> Vec<(Raft, Arc<Lines>)> {
    three_of(net, (1..=3).map(|id| dir(root, id)).collect()).await
}

/// Runs a test on one thread with a simulated clock. All random values are derived from `seed`.
pub fn simulated<T>(seed: u64, f: impl Future<Output = T>) -> T {
    skep_raft::seed_this_thread(seed);
    tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap().block_on(f)
}
