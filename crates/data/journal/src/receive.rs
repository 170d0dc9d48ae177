//! The standby's end of a connection: passes frames to their journals in the order of arrival, and answers barriers.
//!
//! So if the primary fails, the copies of all journals on a connection are from one moment.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, poll};
use skep_types::JournalId;
use skep_types::journal::JournalStream;
use zerocopy::IntoBytes;

use crate::record::{Answer, Head, MAX_FRAME};
use crate::{JournalCopy, invalid};

/// Size of the buffer in bytes, until a larger frame arrives. All barriers in it share one sync.
const BUFFER: usize = 256 << 10;
/// Time after which frames get an answer without a barrier. On a slow link, the primary would give up before the next one arrives.
const PROGRESS: Duration = Duration::from_secs(1);

/// Reads until the buffer is full, or no more bytes have arrived. Returns their number.
///
/// # Errors
/// The connection has ended or failed, and no bytes were left.
pub fn read_available(stream: &mut dyn JournalStream, buffer: &mut [u8]) -> io::Result<usize> {
    let mut length = 0;
    while length < buffer.len() {
        match stream.read(&mut buffer[length..]) {
            Ok(0) if length == 0 => return Err(ErrorKind::UnexpectedEof.into()),
            Err(e) if length == 0 && e.kind() != ErrorKind::WouldBlock => return Err(e),
            Ok(0) | Err(_) => break,
            Ok(read) => length += read,
        }
    }
    Ok(length)
}

fn wait(stream: &dyn JournalStream, flags: PollFlags) -> io::Result<()> {
    let fd = stream.as_fd();
    Ok(rustix::io::retry_on_intr(|| poll(&mut [PollFd::new(&fd, flags)], None)).map(drop)?)
}

fn send(stream: &mut dyn JournalStream, mut bytes: &[u8]) -> io::Result<()> {
    loop {
        let result = if bytes.is_empty() { stream.flush().map(|()| None) } else { stream.write(bytes).map(Some) };
        match result {
            Ok(None) => return Ok(()),
            Ok(Some(written)) => bytes = &bytes[written..],
            Err(e) if e.kind() == ErrorKind::WouldBlock => wait(stream, PollFlags::OUT)?,
            Err(e) => return Err(e),
        }
    }
}

/// A journal with frames in the buffer.
struct Addressed {
    id: JournalId,
    copy: Option<Arc<JournalCopy>>,
    has_barrier: bool,
}

/// Receives journals until the connection ends. `find` returns those that the other node may write.
///
/// # Errors
/// The reason for the end.
pub fn receive(stream: &mut dyn JournalStream, find: &dyn Fn(JournalId) -> Option<Arc<JournalCopy>>) -> io::Result<()> {
    let (mut buffer, mut filled) = (vec![0; BUFFER], 0);
    let (mut journals, mut answered) = (Vec::<Addressed>::new(), Instant::now());
    loop {
        filled += read_available(stream, &mut buffer[filled..])?;
        let is_drained = filled < buffer.len();
        let mut rest = &buffer[..filled];
        while let Some((head, frame)) = Head::of(rest).and_then(|head| Some((head, rest.split_off(..head.length())?))) {
            let id = head.journal();
            let index = journals.iter().position(|journal| journal.id == id).unwrap_or_else(|| {
                journals.push(Addressed { id, copy: find(id), has_barrier: false });
                journals.len() - 1
            });
            match &mut journals[index] {
                journal if head.is_barrier() => journal.has_barrier = true,
                journal => journal.copy.iter().for_each(|copy| copy.append(&head, frame)),
            }
        }
        // A commit must not be acknowledged while an earlier change of another volume could still be lost with this process.
        journals.iter().flat_map(|journal| &journal.copy).for_each(|copy| copy.write());
        let is_due = answered.elapsed() >= PROGRESS;
        for journal in journals.drain(..).filter(|journal| journal.has_barrier || is_due) {
            answered = Instant::now();
            send(stream, Answer::new(journal.id, journal.copy.and_then(|copy| copy.sync())).as_bytes())?;
        }
        let (next, used) = (Head::of(rest).map_or(0, |head| head.length()), filled - rest.len());
        if next > MAX_FRAME {
            return Err(invalid("a frame is too large"));
        }
        buffer.copy_within(used..filled, 0);
        filled -= used;
        buffer.resize(buffer.len().max(next), 0);
        if is_drained {
            wait(stream, PollFlags::IN)?;
        }
    }
}
