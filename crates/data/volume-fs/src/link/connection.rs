//! The connection of a link: opens it, sends frames without blocking, and reads the answers.

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use skep_journal::read_available;
use skep_journal::record::Answer;
use skep_linux::file_server::uptime;
use skep_types::journal::JournalStream;
use skep_types::sync::lock;
use zerocopy::FromBytes;

use super::{Frame, Link};
use crate::Dial;

/// Max time until a change that no program syncs is sent.
const TICK: Duration = Duration::from_millis(20);
/// Time without changes after which the ticks end. The next change then costs a wake-up.
const IDLE: Duration = Duration::from_secs(1);
/// Delay after a failed connection. Sync calls may be waiting for a daemon that restarts.
const RETRY: Duration = Duration::from_millis(50);
/// The same after [`SILENCE`].
const SLOW_RETRY: Duration = Duration::from_millis(500);
/// Time without an answer after which the connection is replaced. The other host may have lost its power.
const SILENCE: Duration = Duration::from_secs(5);
/// That time doubles up to this one until the standby has caught up, because a single frame may take longer.
const MAX_SILENCE: Duration = Duration::from_secs(80);

/// The sending side of the connection.
#[derive(Default)]
pub(super) struct Wire {
    stream: Option<Box<dyn JournalStream>>,
    /// The frames that it has taken from the queue, and the bytes of the first one that are sent.
    frames: VecDeque<Arc<Frame>>,
    sent: usize,
    /// The socket takes no more bytes now.
    is_blocked: bool,
    error: Option<io::Error>,
}

impl std::fmt::Debug for Wire {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Wire")
    }
}

impl Wire {
    fn write(&mut self) -> io::Result<()> {
        let Some(stream) = self.stream.as_mut().filter(|_stream| self.error.is_none()) else { return Ok(()) };
        while let Some(frame) = self.frames.front() {
            self.sent += stream.write(&frame.bytes[self.sent..])?;
            if self.sent == frame.bytes.len() {
                self.frames.pop_front();
                self.sent = 0;
            }
        }
        stream.flush()
    }
}

impl Link {
    /// Sends as many frames as the socket takes now. Returns false if that leaves work for the thread of the link.
    fn try_send(&self) -> bool {
        let mut wire = lock(&self.wire);
        {
            let mut queue = lock(&self.queue);
            queue.unsent.iter_mut().for_each(|unsent| wire.frames.append(unsent));
            queue.batched = 0;
        }
        let result = wire.write();
        wire.is_blocked = result.as_ref().is_err_and(|error| error.kind() == ErrorKind::WouldBlock);
        match result {
            Ok(()) => return wire.stream.is_some(),
            Err(error) if !wire.is_blocked => wire.error = Some(error),
            Err(_) => {}
        }
        false
    }

    /// Sends the frames of a sync call.
    pub(crate) fn send(&self) {
        if !self.try_send() {
            self.wake();
        }
    }
}

/// The state of the link's thread.
struct Connection<'a> {
    link: &'a Arc<Link>,
    dial: Dial,
    dialing: Option<JoinHandle<io::Result<Box<dyn JournalStream>>>>,
    /// A second descriptor of the socket, and the time at which it was opened.
    socket: Option<(OwnedFd, Duration)>,
    /// Time of the next attempt to connect.
    retry: Duration,
    /// The present value for [`SILENCE`].
    patience: Duration,
    /// The last time at which a journal had a backlog.
    active: Duration,
    /// The bytes of an incomplete answer.
    received: Vec<u8>,
}

/// Runs until the link has no journals.
pub(super) fn run(link: &Arc<Link>, dial: Dial) {
    let mut own = Connection {
        link,
        dial,
        dialing: None,
        socket: None,
        retry: Duration::ZERO,
        patience: SILENCE,
        active: uptime(),
        received: Vec::new(),
    };
    while let Some((silence, is_asleep)) = own.tick() {
        let result = if own.socket.is_some() { own.check(silence) } else { own.connect(is_asleep) };
        if let Err(error) = result.and_then(|()| own.wait(is_asleep)) {
            own.disconnect(&error, silence);
        }
    }
    *lock(&link.wire) = Wire::default();
}

impl Connection<'_> {
    /// Does the work that depends on the time. Returns the longest silence, and whether the link is idle. `None` if it has ended.
    fn tick(&mut self) -> Option<(Duration, bool)> {
        let (now, mut queue) = (uptime(), lock(&self.link.queue));
        let (mut silence, mut due) = (None, Vec::new());
        for (id, stream) in &mut queue.streams {
            stream.throttle(now);
            silence = silence.max(Some(stream.flow.silence(now)));
            due.extend(stream.flow.is_due(now).then_some(*id));
            if stream.flow.backlog() > 0 {
                self.active = now;
            }
        }
        for id in due {
            queue.barrier(id, now);
        }
        if self.active < now {
            self.patience = SILENCE;
        }
        queue.is_asleep = now >= self.active + IDLE;
        Some((silence?, queue.is_asleep))
    }

    /// Opens a connection in the background, if there is something to send.
    fn connect(&mut self, is_asleep: bool) -> io::Result<()> {
        if let Some(thread) = self.dialing.take_if(|thread| thread.is_finished()) {
            let stream = thread.join().map_err(|_panic| ErrorKind::Other)??;
            self.socket = Some((stream.as_fd().try_clone_to_owned()?, uptime()));
            let mut wire = lock(&self.link.wire);
            let mut queue = lock(&self.link.queue);
            let mut frames = Vec::from_iter(queue.streams.values().flat_map(|stream| stream.kept.iter().cloned()));
            frames.sort_unstable_by_key(|frame| frame.order);
            (queue.unsent, queue.error, wire.stream) = (Some(frames.into()), None, Some(stream));
            self.link.wake();
        } else if self.dialing.is_none() && !is_asleep && uptime() >= self.retry {
            let (peer, dial) = (lock(&self.link.queue).peer.clone(), self.dial);
            self.dialing = Some(std::thread::Builder::new().name("dial".to_owned()).spawn(move || dial(&peer))?);
        }
        Ok(())
    }

    /// Sends frames, and fails if the connection does not work.
    fn check(&mut self, silence: Duration) -> io::Result<()> {
        self.link.try_send();
        if silence >= self.patience && self.socket.as_ref().is_some_and(|(_, opened)| uptime() >= *opened + self.patience) {
            self.patience = MAX_SILENCE.min(2 * self.patience);
            return Err(io::Error::new(ErrorKind::TimedOut, "the standby does not answer"));
        }
        lock(&self.link.wire).error.take().map_or(Ok(()), Err)
    }

    fn disconnect(&mut self, error: &io::Error, silence: Duration) {
        let mut wire = lock(&self.link.wire);
        let mut queue = lock(&self.link.queue);
        (*wire, queue.unsent, queue.error) = (Wire::default(), None, Some(format!("{}: {error}", queue.peer.addr)));
        (self.socket, self.retry) = (None, uptime() + if silence < SILENCE { RETRY } else { SLOW_RETRY });
        self.received.clear();
    }

    /// Waits for a call, a tick or the socket, and reads the answers that have arrived.
    fn wait(&mut self, is_asleep: bool) -> io::Result<()> {
        let flags = if lock(&self.link.wire).is_blocked { PollFlags::IN | PollFlags::OUT } else { PollFlags::IN };
        let mut fds = vec![PollFd::new(&self.link.wakes, PollFlags::IN)];
        fds.extend(self.socket.as_ref().map(|(socket, _)| PollFd::new(socket, flags)));
        // The thread that connects does not signal its end.
        let limit = if self.dialing.is_some() { Some(TICK / 10) } else { (!is_asleep).then_some(TICK) };
        let limit = limit.and_then(|limit| Timespec::try_from(limit).ok());
        rustix::io::retry_on_intr(|| poll(&mut fds, limit.as_ref()))?;
        if !fds[0].revents().is_empty() {
            rustix::io::read(&self.link.wakes, &mut [0; 8])?;
        }
        let has_input = fds.get(1).is_some_and(|socket| !socket.revents().difference(PollFlags::OUT).is_empty());
        if has_input { self.read() } else { Ok(()) }
    }

    fn read(&mut self) -> io::Result<()> {
        let mut buffer = [0; 1024];
        loop {
            let length = match &mut lock(&self.link.wire).stream {
                Some(stream) => read_available(&mut **stream, &mut buffer)?,
                None => 0,
            };
            self.received.extend_from_slice(&buffer[..length]);
            let mut rest = self.received.as_slice();
            while let Ok((answer, after)) = Answer::read_from_prefix(rest) {
                match answer.synced() {
                    Some(position) => self.link.acknowledge(answer.journal(), position),
                    None => self.link.end(answer.journal(), Some("the standby has refused the journal".to_owned())),
                }
                rest = after;
            }
            self.received.drain(..self.received.len() - rest.len());
            if length < buffer.len() {
                return Ok(());
            }
        }
    }
}
