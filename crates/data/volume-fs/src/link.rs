//! The journals of one group on their way to a standby. They share a queue, so their changes arrive in the order in which they were made.
//!
//! A frame is kept until the standby has synced it, and is sent again after a lost connection. A sync call sends its frames itself. All
//! other work is done by the thread of the link.

mod connection;

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::os::fd::OwnedFd;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

use rustix::event::{EventfdFlags, eventfd};
use serde::{Deserialize, Serialize};
use skep_journal::record::{Draft, Head};
use skep_linux::file_server::uptime;
use skep_task::journal::Flow;
use skep_types::JournalId;
use skep_types::file::Bytes;
use skep_types::journal::JournalPeer;
use skep_types::sync::lock;
use zerocopy::IntoBytes;

use self::connection::Wire;
use crate::Dial;
use crate::mount::Mount;
use crate::replica::Journal;

/// Max bytes that are kept for a standby that is away: for one journal, and for all. Beyond that, its volumes need a resync.
const MAX_BACKLOG: (u64, u64) = (64 << 20, 256 << 20);
/// Bytes that wake the thread of the link. Fewer wait for a sync call or the next tick.
const BATCH: usize = 128 << 10;

/// The bytes of all kept frames.
static KEPT: AtomicU64 = AtomicU64::new(0);

/// A frame that the standby has not synced.
#[derive(Debug)]
struct Frame {
    /// Its place among the frames of all journals of the link.
    order: u64,
    /// The position after it.
    end: u64,
    bytes: Vec<u8>,
}

impl Frame {
    fn new(order: u64, end: u64, bytes: Vec<u8>) -> Arc<Self> {
        KEPT.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        Arc::new(Self { order, end, bytes })
    }
}

impl Drop for Frame {
    fn drop(&mut self) {
        KEPT.fetch_sub(self.bytes.len() as u64, Ordering::Relaxed);
    }
}

/// One journal of a link.
#[derive(Debug, Default)]
struct Stream {
    flow: Flow,
    kept: VecDeque<Arc<Frame>>,
    mounts: Vec<Arc<Mount>>,
    /// Sync calls wait for the standby.
    is_waiting: bool,
    is_full: bool,
}

impl Stream {
    /// Stops or resumes the requests of its mounts.
    fn throttle(&mut self, now: Duration) {
        if self.flow.is_full(self.is_waiting, now) != self.is_full {
            self.is_full = !self.is_full;
            self.mounts.iter().for_each(|mount| mount.gate.throttle(self.is_full.then(|| mount.delay.begin())));
        }
    }
}

#[derive(Debug)]
struct Queue {
    peer: JournalPeer,
    /// Empty after the end of the link.
    streams: BTreeMap<JournalId, Stream>,
    next_order: u64,
    /// The frames that the connection has not taken yet. `None` without a connection.
    unsent: Option<VecDeque<Arc<Frame>>>,
    /// Bytes since the thread was last woken.
    batched: usize,
    /// The thread has no timer.
    is_asleep: bool,
    /// The reason why there is no connection.
    error: Option<String>,
}

impl Queue {
    fn push(&mut self, id: JournalId, bytes: Vec<u8>) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        self.batched += bytes.len();
        self.next_order += 1;
        let frame = Frame::new(self.next_order, stream.flow.end(), bytes);
        self.unsent.iter_mut().for_each(|unsent| unsent.push_back(Arc::clone(&frame)));
        stream.kept.push_back(frame);
    }

    fn barrier(&mut self, id: JournalId, now: Duration) -> Option<u64> {
        let flow = &mut self.streams.get_mut(&id)?.flow;
        let end = flow.end();
        if flow.ask(now) {
            self.push(id, Head::barrier(id, end).as_bytes().to_vec());
        }
        Some(end)
    }
}

/// A link for the server that follows an upgrade.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SavedLink {
    group: String,
    peer: JournalPeer,
    journals: Vec<SavedJournal>,
}

#[derive(Debug, Serialize, Deserialize)]
struct SavedJournal {
    id: JournalId,
    flow: Flow,
    mounts: Vec<u64>,
    frames: Vec<(u64, u64, Bytes)>,
}

/// The connection of a group to a node.
#[derive(Debug)]
pub(crate) struct Link {
    group: String,
    queue: Mutex<Queue>,
    /// Signals acknowledgements and the end of journals.
    progressed: Condvar,
    /// Locked before the queue.
    wire: Mutex<Wire>,
    wakes: OwnedFd,
}

impl Link {
    /// Starts a link with its first journals.
    fn start(group: String, peer: JournalPeer, streams: BTreeMap<JournalId, Stream>, dial: Dial) -> io::Result<Arc<Self>> {
        let next_order = streams.values().flat_map(|stream| stream.kept.back()).map(|frame| frame.order).max().unwrap_or(0);
        let queue = Mutex::new(Queue { peer, streams, next_order, unsent: None, batched: 0, is_asleep: false, error: None });
        let wakes = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?;
        let link = Arc::new(Self { group, queue, progressed: Condvar::new(), wire: Mutex::default(), wakes });
        let shared = Arc::clone(&link);
        std::thread::Builder::new().name("link".to_owned()).spawn(move || connection::run(&shared, dial))?;
        Ok(link)
    }

    /// Begins a journal of some mounts, on one of the links if that has the same group and node. No change may be under way.
    pub(crate) fn begin(
        links: &[Arc<Self>],
        (id, mounts): (JournalId, Vec<Arc<Mount>>),
        (group, peer): (String, JournalPeer),
        dial: Dial,
    ) -> io::Result<Arc<Self>> {
        let stream = || Stream { mounts: mounts.clone(), ..Stream::default() };
        let joins = |link: &&Arc<Self>| {
            let mut queue = lock(&link.queue);
            let fits = link.group == group && queue.peer.node == peer.node && !queue.streams.is_empty();
            if fits {
                queue.streams.insert(id, stream());
                queue.peer = peer.clone();
            }
            fits
        };
        let link = match links.iter().find(joins) {
            Some(link) => Arc::clone(link),
            None => Self::start(group.clone(), peer.clone(), [(id, stream())].into(), dial)?,
        };
        link.append(id, crate::changes::draft(skep_journal::record::Change::Begin, Vec::new(), &[])?);
        link.attach(id, &mounts);
        Ok(link)
    }

    fn attach(self: &Arc<Self>, id: JournalId, mounts: &[Arc<Mount>]) {
        (0..).zip(mounts).for_each(|(volume, mount)| mount.attach(Journal { id, link: Arc::clone(self), volume }));
        self.wake();
    }

    /// Describes the link for the next server. No change may follow.
    pub(crate) fn save(&self) -> SavedLink {
        let queue = lock(&self.queue);
        let save = |(id, stream): (&JournalId, &Stream)| SavedJournal {
            id: *id,
            flow: stream.flow.clone(),
            mounts: stream.mounts.iter().map(|mount| mount.id).collect(),
            frames: stream.kept.iter().map(|frame| (frame.order, frame.end, Bytes(frame.bytes.as_slice().into()))).collect(),
        };
        SavedLink { group: self.group.clone(), peer: queue.peer.clone(), journals: queue.streams.iter().map(save).collect() }
    }

    /// Continues a link of the previous server.
    pub(crate) fn resume(saved: SavedLink, all: &BTreeMap<u64, Arc<Mount>>, dial: Dial) -> io::Result<()> {
        let load = |SavedJournal { id, flow, mounts, frames }| {
            let mounts = mounts.iter().map(|mount| all.get(mount).cloned()).collect::<Option<_>>()?;
            let kept = frames.into_iter().map(|(order, end, bytes)| Frame::new(order, end, bytes.0.to_vec())).collect();
            Some((id, Stream { flow, kept, mounts, ..Stream::default() }))
        };
        let streams: BTreeMap<_, _> = saved.journals.into_iter().filter_map(load).collect();
        let mounts = Vec::from_iter(streams.iter().map(|(id, stream)| (*id, stream.mounts.clone())));
        let link = Self::start(saved.group, saved.peer, streams, dial)?;
        mounts.iter().for_each(|(id, mounts)| link.attach(*id, mounts));
        Ok(())
    }

    pub(crate) fn wake(&self) {
        // It fails only if the thread has missed 2⁶⁴ calls.
        let _ = rustix::io::write(&self.wakes, &1u64.to_ne_bytes());
    }

    /// Adds a change to a journal.
    pub(crate) fn append(&self, id: JournalId, draft: Draft) {
        let (now, mut queue) = (uptime(), lock(&self.queue));
        // A burst would delay the sync calls of the other journals, or end them.
        let is_crowded = queue.streams.iter().any(|(other, stream)| *other != id && stream.is_waiting)
            || KEPT.load(Ordering::Relaxed) > MAX_BACKLOG.1 / 2;
        let Some(stream) = queue.streams.get_mut(&id) else { return };
        if is_crowded {
            stream.flow.forbid_burst();
        }
        let position = stream.flow.append(draft.length(), now);
        stream.throttle(now);
        let is_too_much = stream.flow.backlog() > MAX_BACKLOG.0 || KEPT.load(Ordering::Relaxed) > MAX_BACKLOG.1;
        if is_too_much && !stream.is_waiting {
            drop(queue);
            return self.end(id, Some("too much has changed while the standby was away".to_owned()));
        }
        let is_due = stream.flow.is_due(now);
        queue.push(id, draft.place(id, position));
        if is_due {
            queue.barrier(id, now);
        }
        if queue.is_asleep || is_due || queue.batched >= BATCH {
            (queue.is_asleep, queue.batched) = (false, 0);
            drop(queue);
            self.wake();
        }
    }

    /// Requests that the standby syncs a journal, with the next frames that are sent. Returns its end, or `None` if it has ended.
    pub(crate) fn barrier(&self, id: JournalId) -> Option<u64> {
        lock(&self.queue).barrier(id, uptime())
    }

    /// Returns when the standby has synced all changes so far, with their end. `None` if it has synced only some within the limit.
    pub(crate) fn flush(&self, id: JournalId, limit: Duration) -> io::Result<Option<u64>> {
        let end = self.barrier(id);
        self.wake();
        let acknowledged = |queue: &Queue| queue.streams.get(&id).map(|stream| stream.flow.acknowledged());
        let before = acknowledged(&lock(&self.queue));
        let is_open = |queue: &mut Queue| acknowledged(queue).is_some_and(|position| Some(position) < end);
        let queue =
            self.progressed.wait_timeout_while(lock(&self.queue), limit, is_open).unwrap_or_else(PoisonError::into_inner).0;
        match acknowledged(&queue).zip(end) {
            Some((position, end)) if position >= end => Ok(Some(end)),
            Some((position, _)) if Some(position) > before => Ok(None),
            Some(_) => Err(io::Error::other(queue.error.as_deref().unwrap_or("the standby does not acknowledge the changes"))),
            None => Err(io::Error::other("the journal has ended")),
        }
    }

    /// Reads the positions of a journal. `None` if it has ended.
    pub(crate) fn flow<T>(&self, id: JournalId, read: impl FnOnce(&Flow) -> T) -> Option<T> {
        lock(&self.queue).streams.get(&id).map(|stream| read(&stream.flow))
    }

    pub(crate) fn error(&self) -> Option<String> {
        lock(&self.queue).error.clone()
    }

    pub(crate) fn set_waiting(&self, id: JournalId, is_waiting: bool) {
        if let Some(stream) = lock(&self.queue).streams.get_mut(&id) {
            stream.is_waiting = is_waiting;
            stream.throttle(uptime());
        }
        self.wake();
    }

    /// Uses another address or certificate for the next connection to the same node.
    pub(crate) fn redirect(&self, peer: JournalPeer) {
        let mut queue = lock(&self.queue);
        if peer.node == queue.peer.node {
            queue.peer = peer;
        }
    }

    /// Ends a journal, for a reason or as planned.
    pub(crate) fn end(&self, id: JournalId, error: Option<String>) {
        let Some(stream) = lock(&self.queue).streams.remove(&id) else { return };
        for mount in &stream.mounts {
            mount.gate.throttle(None);
            mount.detach(id, error.clone());
        }
        self.progressed.notify_all();
        self.wake();
    }

    /// Notes that the standby has synced a journal up to a position.
    fn acknowledge(&self, id: JournalId, position: u64) {
        let (now, mut queue) = (uptime(), lock(&self.queue));
        let Some(stream) = queue.streams.get_mut(&id) else { return };
        stream.flow.acknowledge(position, now);
        stream.throttle(now);
        let count = stream.kept.partition_point(|frame| frame.end <= position);
        let (_synced, mounts) = (Vec::from_iter(stream.kept.drain(..count)), stream.mounts.clone());
        drop(queue);
        mounts.iter().for_each(|mount| mount.acknowledge(id, position));
        self.progressed.notify_all();
    }
}
