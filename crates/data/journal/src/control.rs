//! The calls of the daemon to the file server, which is a process of its own. A daemon of the next release calls it, too, so the names
//! in the messages never change.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use skep_archive::pass::{GRAIN, Inode, WORDS};
use skep_types::journal::{JournalPeer, SyncRule};
use skep_types::volume_history::HistoryMark;
use skep_types::{JournalId, Time};

/// The first argument of the program for the server's processes.
pub const COMMAND: &str = "volume-fs";
/// The role of the first server. It ends at once if another one has its directory, and after a few seconds without a mount.
pub const START: &str = "start";
/// Max bytes of a message. The largest one has a number for each word of [`Response::Written`].
const MAX_MESSAGE: u32 = 8 << 20;

/// A request of the daemon.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Request {
    /// Continue with this program, unless it is the running one. The connection then ends.
    Upgrade(PathBuf),
    /// Mount a volume over its directory.
    Mount {
        /// Name of the volume.
        volume: String,
        /// The directory.
        path: PathBuf,
        /// The first rule for its sync calls.
        rule: SyncRule,
        /// Fail unless containers with a user namespace can use the mount.
        needs_id_maps: bool,
    },
    /// Remove a mount, and end its journal.
    Unmount {
        /// Name of the volume.
        volume: String,
        /// Also if a program uses it. Its calls then fail.
        is_forced: bool,
    },
    /// Set the rules of some volumes, and return the state of all.
    Rules(BTreeMap<String, SyncRule>),
    /// Delay all calls on some volumes until [`Begin`](Self::Begin), the end of this connection, or a time limit.
    Hold(Vec<String>, Duration),
    /// Record the changes of the held volumes from now on, and end the hold.
    Begin {
        /// The new journal.
        journal: JournalId,
        /// The journals of a group share their connection to a node.
        group: String,
        /// The node of the standby.
        peer: Box<JournalPeer>,
    },
    /// Use another address or certificate for the next connection of a journal.
    Redirect(JournalId, Box<JournalPeer>),
    /// Return when the standby has synced all changes so far. After the time limit, the answer is [`Response::Done`] if it has synced
    /// some, and a failure otherwise.
    Flush(JournalId, Duration),
    /// End a journal. Sync calls that must wait keep waiting.
    End(JournalId),
    /// Record the changes of the held volumes for their target, and end the hold. Those without a history begin this one, each in the
    /// directory with its name below the path.
    Record(JournalId, PathBuf),
    /// Note that no other node has the files in use of some volumes.
    Confirm(Vec<String>),
    /// Close the files with the changes of some volumes so far.
    Cut(Vec<String>),
    /// End the history of a volume.
    EndHistory(String),
    /// Remember which parts of a volume's files change, as long as this connection lasts.
    Watch(String),
    /// Return those that have changed since the last call.
    TakeWritten,
}

/// The response to a request.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Response {
    /// The request was carried out.
    Done,
    /// The reason why it was not.
    Failed(String),
    /// The mounts by their volumes.
    Mounts(BTreeMap<String, MountState>),
    /// The position that the standby has synced.
    Synced(u64),
    /// The time of the hold, and the position of each volume that has a history.
    Recording(Time, BTreeMap<String, HistoryMark>),
    /// The words of [`skep_archive::pass::Written`] that are not zero, with their positions. See [`written_position`].
    Written(Vec<(usize, u64)>),
}

/// A mounted volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MountState {
    /// Device number of the mount.
    pub device: u64,
    /// A path of the directory below the mount, as long as the server's process runs.
    pub below: PathBuf,
    /// The rule for its sync calls.
    pub rule: SyncRule,
    /// The time for which its programs have waited for standbys, since the start of this server.
    pub delay: Duration,
    /// Its journal, unless that has ended.
    pub journal: Option<JournalState>,
    /// The reason why its last journal has ended, or does not reach the standby.
    pub error: Option<String>,
    /// Its history, unless that has ended.
    pub history: Option<HistoryState>,
}

/// A history that continues.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryState {
    /// The position after its last change.
    pub end: HistoryMark,
    /// The position before which its files are complete.
    pub closed: u64,
}

/// A journal that continues.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct JournalState {
    /// Its id.
    pub id: JournalId,
    /// Sync calls wait, and the standby has acknowledged every change from before they did.
    pub is_confirmed: bool,
    /// A barrier has had no answer for too long.
    pub is_stalled: bool,
}

/// Returns the start of a file on the imaginary disk of [`Response::Written`]. Files may overlap, which only causes additional reading.
#[must_use]
pub fn written_position((device, number): Inode) -> u64 {
    // The factor spreads consecutive numbers evenly.
    ((number ^ device).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) % (WORDS as u64 * 64) * GRAIN
}

/// Returns the command that starts a process of the server with this directory.
#[must_use]
pub fn command(program: &Path, role: &str, dir: &Path) -> Command {
    let mut command = Command::new(program);
    command.arg0("skep").args([COMMAND, role]).arg(dir).current_dir("/").stdin(Stdio::null()).stdout(Stdio::null());
    command
}

/// Calls a function with a path of the server's socket. That of its directory may be too long for an address.
///
/// # Errors
/// The directory does not exist, and the errors of the function.
pub fn with_socket<T>(dir: &Path, call: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
    let dir = skep_archive::open_root(dir)?;
    call(Path::new(&format!("/proc/self/fd/{}/socket", dir.as_raw_fd())))
}

/// Sends a message.
///
/// # Errors
/// The connection has ended.
pub fn send(mut stream: &UnixStream, message: &impl Serialize) -> io::Result<()> {
    let body = skep_msgpack::to_vec(message).map_err(io::Error::other)?;
    stream.write_all(&[&u32::try_from(body.len()).map_err(io::Error::other)?.to_le_bytes()[..], &body].concat())
}

/// Receives a message.
///
/// # Errors
/// The connection has ended, or the message is unknown.
pub fn receive<T: DeserializeOwned>(mut stream: &UnixStream) -> io::Result<T> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut body = vec![0; u32::from_le_bytes(length).min(MAX_MESSAGE) as usize];
    stream.read_exact(&mut body)?;
    skep_msgpack::from_slice(&body).map_err(io::Error::other)
}

/// A connection to the file server. Its calls block.
#[derive(Debug)]
pub struct Client(UnixStream);

impl Client {
    /// Connects to the server with this directory. `limit` is the time for each response.
    ///
    /// # Errors
    /// No server runs.
    pub fn connect(dir: &Path, limit: Duration) -> io::Result<Self> {
        let stream = with_socket(dir, |path| UnixStream::connect(path))?;
        stream.set_read_timeout(Some(limit)).map(|()| Self(stream))
    }

    /// Sends a request.
    ///
    /// # Errors
    /// `InvalidInput` if the server refuses it. After other errors, the connection is unusable.
    pub fn call(&self, request: &Request) -> io::Result<Response> {
        send(&self.0, request)?;
        match receive(&self.0)? {
            Response::Failed(text) => Err(io::Error::new(io::ErrorKind::InvalidInput, text)),
            response => Ok(response),
        }
    }
}
