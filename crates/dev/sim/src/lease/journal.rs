//! The journal in the model of a standby: the file server of the primary with the real [`Flow`], and the log of the standby. A change is
//! its time, and has the length 1.

use std::collections::VecDeque;
use std::time::Duration;

use skep_task::journal::Flow;
use skep_task::lease::JournalHealth;

/// A position in a journal, with the time of the last change before it.
pub(super) type Position = (u64, Duration);

/// Changes on their way to the standby.
#[derive(Debug, Clone, Copy)]
pub(super) struct Frames {
    journal: u64,
    start: u64,
    end: Position,
    has_barrier: bool,
}

#[derive(Debug)]
struct Stream {
    id: u64,
    flow: Flow,
    last: Duration,
    /// End of the journal when sync calls began to wait.
    bound_at: u64,
}

/// The file server. It outlives the daemon, but not a power cut.
#[derive(Debug, Default)]
pub(super) struct Server {
    stream: Option<Stream>,
    must_wait: bool,
    /// The sync calls that wait: the time of their change, and the journal with the position that they need.
    waiting: VecDeque<(Duration, Option<(u64, u64)>)>,
}

impl Server {
    pub(super) fn journal(&self) -> Option<u64> {
        self.stream.as_ref().map(|stream| stream.id)
    }

    /// Begins a journal that continues the files of this time.
    pub(super) fn begin(&mut self, id: u64, written: Duration, clock: Duration) {
        let mut flow = Flow::default();
        flow.append(1, clock);
        self.stream = Some(Stream { id, flow, last: written, bound_at: 1 });
    }

    /// Ends the journal, as a crash of the server does.
    pub(super) fn end(&mut self) {
        self.stream = None;
    }

    /// Sets whether sync calls wait. Returns the time of the last one that this completes.
    pub(super) fn set_rule(&mut self, must_wait: bool) -> Option<Duration> {
        if let Some(stream) = self.stream.as_mut().filter(|_stream| must_wait && !self.must_wait) {
            stream.bound_at = stream.flow.end();
        }
        self.must_wait = must_wait;
        if must_wait { None } else { self.waiting.drain(..).next_back().map(|(time, _)| time) }
    }

    /// Notes a write, and perhaps a sync call after it. Returns true if that returns without the standby.
    pub(super) fn write(&mut self, now: Duration, is_synced: bool, clock: Duration) -> bool {
        let ticket = self.stream.as_mut().map(|stream| {
            stream.last = now;
            stream.flow.append(1, clock);
            (stream.id, stream.flow.end())
        });
        self.waiting.extend((is_synced && self.must_wait).then_some((now, ticket)));
        is_synced && !self.must_wait
    }

    /// Returns the changes without an acknowledgement.
    pub(super) fn frames(&mut self, clock: Duration) -> Option<Frames> {
        let Stream { id, flow, last, .. } = self.stream.as_mut().filter(|stream| stream.flow.backlog() > 0)?;
        let has_barrier = flow.is_due(clock) || !self.waiting.is_empty() || !flow.silence(clock).is_zero();
        if has_barrier {
            flow.ask(clock);
        }
        Some(Frames { journal: *id, start: flow.acknowledged(), end: (flow.end(), *last), has_barrier })
    }

    /// Notes an answer of the standby. Returns the time of the last sync call that it completes.
    pub(super) fn acknowledge(&mut self, journal: u64, synced: Option<u64>, clock: Duration) -> Option<Duration> {
        self.stream.take_if(|stream| stream.id == journal && synced.is_none());
        let flow = &mut self.stream.as_mut().filter(|stream| stream.id == journal)?.flow;
        flow.acknowledge(synced?, clock);
        let is_done =
            |(_, ticket): &mut (_, Option<_>)| ticket.is_some_and(|(id, end)| id == journal && end <= flow.acknowledged());
        std::iter::from_fn(|| self.waiting.pop_front_if(is_done)).last().map(|(time, _)| time)
    }

    /// Returns the state of the journal with this id.
    pub(super) fn health(&self, journal: Option<u64>, clock: Duration) -> JournalHealth {
        match self.stream.as_ref().filter(|stream| Some(stream.id) == journal && !stream.flow.is_stalled(clock)) {
            None => JournalHealth::Fails,
            Some(stream) if self.must_wait && stream.flow.acknowledged() >= stream.bound_at => JournalHealth::Works,
            Some(_) => JournalHealth::Unconfirmed,
        }
    }
}

/// The journal on the standby.
#[derive(Debug, Clone, Copy)]
pub(super) struct Log {
    pub(super) id: u64,
    pub(super) cached: Position,
    synced: Position,
}

impl Log {
    /// Returns a journal that continues the files of this time.
    pub(super) fn new(id: u64, written: Duration) -> Self {
        Self { id, cached: (0, written), synced: (0, written) }
    }

    pub(super) fn lose_power(&mut self) {
        self.cached = self.synced;
    }

    /// Stores frames. Returns the answer to their barrier: the journal, and the synced position unless it is refused.
    pub(super) fn receive(log: Option<&mut Self>, frames: Frames) -> Option<(u64, Option<u64>)> {
        // A newer journal waits for its commit, without which the model does not store it.
        let log = log.filter(|log| log.id >= frames.journal)?;
        if log.id > frames.journal || frames.start > log.cached.0 {
            return Some((frames.journal, None));
        }
        log.cached = log.cached.max(frames.end);
        frames.has_barrier.then(|| {
            log.synced = log.cached;
            (log.id, Some(log.synced.0))
        })
    }
}
