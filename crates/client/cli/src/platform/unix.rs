//! Files, processes, signals and terminals of Linux and macOS.

use std::fs::{DirBuilder, File, Metadata, OpenOptions};
use std::io;
pub(crate) use std::os::fd::AsFd as Terminal;
use std::os::unix::fs::{DirBuilderExt, FileExt, FileTypeExt, MetadataExt, OpenOptionsExt};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, SystemTime};

use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcgetwinsize, tcsetattr};
use skep_own_api::volumes::HostPath;
use tokio::signal::unix::{SignalKind, signal};

use super::{InputMode, Signal};
use crate::client::connect::Io;

/// True if `ssh` can lend its connection to other `ssh` processes.
pub const SHARES_SSH_CONNECTIONS: bool = true;
/// Scheme of the addresses of local daemons.
pub(crate) const LOCAL_SCHEME: &str = "unix";
/// Socket of a local Docker.
pub(crate) const DOCKER_SOCKET: &str = "/var/run/docker.sock";
/// Separator in lists of paths, such as `COMPOSE_FILE`.
pub(crate) const LIST_SEPARATOR: &str = ":";
/// Variables that may have the name of the user, in the order of their priority.
pub(crate) const USER_VARIABLES: &[&str] = &["SUDO_USER", "USER"];

/// Connects to a local daemon.
pub(crate) async fn connect_local(path: &Path) -> io::Result<Box<dyn Io>> {
    Ok(Box::new(tokio::net::UnixStream::connect(path).await?))
}

/// Returns the process at the other end of a local socket.
pub(crate) async fn peer_process(path: &Path) -> Option<i32> {
    tokio::net::UnixStream::connect(path).await.ok()?.peer_cred().ok()?.pid()
}

/// Returns the home directory of the user.
pub(crate) fn home() -> Option<PathBuf> {
    std::env::var_os("HOME").map(PathBuf::from)
}

/// Returns the default directory for large temporary files. `/tmp` is in memory on many systems.
pub(crate) fn large_temporary_directory() -> PathBuf {
    "/var/tmp".into()
}

/// Returns the options for a new file that only its owner can read.
pub(crate) fn private_file() -> OpenOptions {
    let mut options = File::options();
    options.write(true).create_new(true).mode(0o600);
    options
}

/// Returns the options for a new file with the mode of another one, or a private one if the other does not exist.
pub(crate) fn replacement_for(other: &Path) -> OpenOptions {
    let mut options = private_file();
    if let Ok(meta) = std::fs::metadata(other) {
        options.mode(meta.mode() & 0o777);
    }
    options
}

/// Creates a directory that only its owner can read.
///
/// # Errors
/// Fails if it exists or cannot be created.
pub fn create_private_directory(path: &Path) -> io::Result<()> {
    DirBuilder::new().mode(0o700).create(path)
}

/// Reads from a position in a file.
pub(crate) fn read_at(file: &File, buffer: &mut [u8], position: u64) -> io::Result<usize> {
    file.read_at(buffer, position)
}

/// Returns a pipe as a file, which tokio can read.
pub(crate) fn pipe_as_file(pipe: io::PipeReader) -> File {
    std::os::fd::OwnedFd::from(pipe).into()
}

/// Returns the group of a file.
pub(crate) fn group(meta: &Metadata) -> Option<u32> {
    Some(meta.gid())
}

/// Returns the time at which a file was last written, renamed or given another mode.
pub(crate) fn changed(meta: &Metadata) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::new(meta.ctime().try_into().unwrap_or(0), meta.ctime_nsec().try_into().unwrap_or(0))
}

/// True if a daemon has described this very file.
pub(crate) fn is_same_file(meta: &Metadata, described: &HostPath) -> bool {
    described.inode == Some(meta.ino()) && described.changed == Some((meta.ctime(), meta.ctime_nsec()))
}

/// Makes a path of a node absolute. This computer may be the node.
pub(crate) fn node_path(path: &str) -> io::Result<PathBuf> {
    std::path::absolute(path)
}

/// Keeps Ctrl-C in the terminal from reaching a child process.
pub fn ignore_interrupts(command: &mut Command) {
    command.process_group(0);
}

/// Starts to receive a signal, which then no longer ends the process.
pub(crate) fn listen(wanted: Signal) -> io::Result<tokio::signal::unix::Signal> {
    signal(match wanted {
        Signal::Interrupt => SignalKind::interrupt(),
        Signal::Terminate => SignalKind::terminate(),
        Signal::Hangup => SignalKind::hangup(),
        Signal::Quit => SignalKind::quit(),
        Signal::User1 => SignalKind::user_defined1(),
        Signal::User2 => SignalKind::user_defined2(),
        Signal::WindowChange => SignalKind::window_change(),
    })
}

/// True if standard input is a file or a pipe.
pub(crate) fn has_redirected_input() -> bool {
    std::fs::metadata("/dev/stdin").is_ok_and(|input| input.is_file() || input.file_type().is_fifo())
}

/// Lets the terminal interpret escape sequences. Those of Unix always do.
pub(crate) fn enable_escape_sequences() {}

/// Returns the rows and columns of a terminal.
pub(crate) fn terminal_size(terminal: impl Terminal) -> Option<(u16, u16)> {
    tcgetwinsize(terminal).ok().map(|size| (size.ws_row, size.ws_col))
}

/// The earlier mode of standard input, which is restored on drop.
#[derive(Debug)]
pub(crate) struct SavedInputMode(Termios);

/// Changes the mode of standard input.
pub(crate) fn set_input_mode(mode: InputMode) -> io::Result<SavedInputMode> {
    let before = tcgetattr(io::stdin())?;
    let mut changed = before.clone();
    match mode {
        InputMode::Raw => changed.make_raw(),
        InputMode::Hidden => changed.local_modes.remove(LocalModes::ECHO),
    }
    tcsetattr(io::stdin(), OptionalActions::Now, &changed)?;
    Ok(SavedInputMode(before))
}

impl Drop for SavedInputMode {
    fn drop(&mut self) {
        // If the terminal is gone, there is nothing to restore.
        let _ = tcsetattr(io::stdin(), OptionalActions::Now, &self.0);
    }
}
