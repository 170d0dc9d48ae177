//! The requests that have no answer yet, in memory that the next server takes over. Its layout never changes.
//!
//! ```text
//! slot:   Idle ──► Reading ──► Answered ──► Idle
//!                     │           └ the next server sends the stored answer
//!                     └ the next server repeats the request, if one has arrived
//! ```
//!
//! A change must not be repeated after its answer, because the program may have made a later one.

use std::io;
use std::os::fd::OwnedFd;
use std::sync::Mutex;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Acquire, Release};

use fuse_abi::linux::{fuse_entry_out, fuse_in_header};
use rustix::io::Errno;
use skep_linux::file_server::LastingMemory;
use skep_types::sync::lock;
use zerocopy::IntoBytes;

/// Max bytes of a read or write.
pub(crate) const MAX_DATA: usize = 1 << 20;
/// Bytes of a slot: the data, and a page each for the rest of a request and of its answer.
const BUFFER: usize = MAX_DATA + 8192;
/// Max sync calls that wait for a standby and survive a crash of the server.
const MAX_WAITING: usize = 2048;
/// Words for the largest answer to a change.
const ANSWER_WORDS: usize = size_of::<fuse_entry_out>() / 8;

const IDLE: u64 = 0;
const READING: u64 = 1;
const ANSWERED: u64 = 2;

/// The answer to a request that changes or syncs files.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Answer {
    pub(crate) unique: u64,
    /// The thread that waits for it.
    pub(crate) caller: u32,
    /// The length of the content.
    result: Result<usize, Errno>,
    content: [u64; ANSWER_WORDS],
    /// It is sent when the standby has all earlier changes. Its content then has at most one word.
    pub(crate) is_durable: bool,
}

impl Answer {
    pub(crate) fn new(request: &fuse_in_header, result: Result<&[u8], Errno>, is_durable: bool) -> Self {
        let mut content = [0u64; ANSWER_WORDS];
        result.iter().for_each(|bytes| content.as_mut_bytes()[..bytes.len()].copy_from_slice(bytes));
        Self {
            unique: request.unique,
            caller: request.pid,
            result: result.map(<[u8]>::len),
            content,
            is_durable: is_durable && result.is_ok(),
        }
    }

    pub(crate) fn result(&self) -> Result<&[u8], Errno> {
        self.result.map(|length| &self.content.as_bytes()[..length])
    }

    /// Writes as much of the answer as the words have room for.
    fn store(&self, words: &[AtomicU64]) {
        let result = self.result.map_or_else(|errno| -i64::from(errno.raw_os_error()), |length| length as i64);
        let flags = u64::from(self.caller) << 32 | u64::from(self.is_durable);
        let all = [self.unique, result.cast_unsigned(), flags].into_iter().chain(self.content);
        words.iter().zip(all).for_each(|(word, value)| word.store(value, Release));
    }

    fn load(words: &[AtomicU64]) -> Self {
        let word = |index: usize| words.get(index).map_or(0, |word| word.load(Acquire));
        let result = word(1).cast_signed();
        let result = usize::try_from(result).map_err(|_negative| Errno::from_raw_os_error(-result as i32));
        let (caller, is_durable) = ((word(2) >> 32) as u32, word(2) & 1 != 0);
        Self { unique: word(0), caller, result, content: std::array::from_fn(|index| word(3 + index)), is_durable }
    }
}

/// The request that a previous server has left in a slot.
#[derive(Debug)]
pub(crate) enum Unfinished {
    /// It may be carried out in part. This many servers have died with it.
    Request(u64),
    Answer(Answer),
}

/// The state of a slot.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SlotState(&'static [AtomicU64]);

impl SlotState {
    const STATE: usize = 0;
    const MOUNT: usize = 1;
    const ATTEMPTS: usize = 2;
    const INTENT: usize = 3;
    const ANSWER: usize = 4;
    const WORDS: usize = Self::ANSWER + 3 + ANSWER_WORDS;

    /// Returns a word in which a request notes the state before its change. It is 0 in the first attempt.
    pub(crate) fn intent(self) -> &'static AtomicU64 {
        &self.0[Self::INTENT]
    }

    pub(crate) fn answered(self, answer: &Answer) {
        answer.store(&self.0[Self::ANSWER..]);
        self.0[Self::STATE].store(ANSWERED, Release);
    }

    pub(crate) fn clear(self) {
        self.0[Self::STATE].store(IDLE, Release);
    }
}

/// The memory for one request at a time.
#[derive(Debug)]
pub(crate) struct Slot {
    pub(crate) state: SlotState,
    pub(crate) buffer: &'static mut [u8],
}

impl Slot {
    /// Reads the next request of a mount. Returns false if it has none.
    pub(crate) fn read(&mut self, mount: u64, device: &OwnedFd) -> Result<bool, Errno> {
        // The length of the request is its first field.
        self.buffer[..4].fill(0);
        std::hint::black_box(&mut *self.buffer);
        for (index, value) in
            [(SlotState::MOUNT, mount), (SlotState::ATTEMPTS, 0), (SlotState::INTENT, 0), (SlotState::STATE, READING)]
        {
            self.state.0[index].store(value, Release);
        }
        match rustix::io::read(device, &mut *self.buffer).inspect_err(|_| self.state.clear()) {
            Ok(_) => Ok(true),
            // A program has taken its request back.
            Err(Errno::AGAIN | Errno::INTR | Errno::NOENT) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Returns what the previous server has left, with the number of its mount.
    pub(crate) fn unfinished(&self) -> Option<(u64, Unfinished)> {
        let words = self.state.0;
        let left = match words[SlotState::STATE].load(Acquire) {
            READING if self.buffer[..4] != [0; 4] => Unfinished::Request(words[SlotState::ATTEMPTS].fetch_add(1, Release) + 1),
            ANSWERED => Unfinished::Answer(Answer::load(&words[SlotState::ANSWER..])),
            _ => return None,
        };
        Some((words[SlotState::MOUNT].load(Acquire), left))
    }
}

/// The place of an answer that waits for a standby: the number of its mount, or 0 if it is free, and the answer.
type WaitingWords = [AtomicU64; 5];

/// Keeps a waiting answer for the next server, until it is dropped.
#[derive(Debug)]
pub(crate) struct Remembered(&'static Memory, &'static WaitingWords);

impl Drop for Remembered {
    fn drop(&mut self) {
        self.1[0].store(0, Release);
        lock(&self.0.free).push(self.1);
    }
}

/// All memory that the next server takes over.
#[derive(Debug)]
pub(crate) struct Memory {
    parts: Mutex<LastingMemory>,
    waiting: &'static [WaitingWords],
    free: Mutex<Vec<&'static WaitingWords>>,
}

impl Memory {
    pub(crate) fn open(file: OwnedFd) -> io::Result<&'static Self> {
        let mut parts = LastingMemory::new(file);
        let waiting: &[WaitingWords] = parts.next_part(MAX_WAITING * size_of::<WaitingWords>() / 8, 0)?.0.as_chunks().0;
        let free = Mutex::new(waiting.iter().filter(|words| words[0].load(Acquire) == 0).collect());
        Ok(Box::leak(Box::new(Self { parts: Mutex::new(parts), waiting, free })))
    }

    pub(crate) fn next_slot(&self) -> io::Result<Slot> {
        let (words, buffer) = lock(&self.parts).next_part(SlotState::WORDS, BUFFER)?;
        Ok(Slot { state: SlotState(words), buffer })
    }

    /// Returns the slots of previous servers.
    pub(crate) fn used_slots(&self) -> io::Result<Vec<Slot>> {
        let mut slots = Vec::new();
        while lock(&self.parts).has_more()? {
            slots.push(self.next_slot()?);
        }
        Ok(slots)
    }

    /// Returns the answers that the previous server has delayed, with the numbers of their mounts.
    pub(crate) fn waiting(&'static self) -> Vec<(u64, Answer, Remembered)> {
        let used = self.waiting.iter().filter(|words| words[0].load(Acquire) != 0);
        used.map(|words| (words[0].load(Acquire), Answer::load(&words[1..]), Remembered(self, words))).collect()
    }

    /// Keeps an answer for the next server. `None` if too many wait.
    pub(crate) fn remember(&'static self, mount: u64, answer: &Answer) -> Option<Remembered> {
        let words = lock(&self.free).pop()?;
        answer.store(&words[1..]);
        words[0].store(mount, Release);
        Some(Remembered(self, words))
    }
}
