//! Files, processes, signals and consoles of Windows.

use std::fs::{File, Metadata, OpenOptions};
use std::io;
use std::os::windows::fs::FileExt;
use std::os::windows::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant, SystemTime};

use skep_own_api::volumes::HostPath;
use tokio::net::windows::named_pipe::ClientOptions;
use tokio::signal::windows::{self as events, CtrlBreak, CtrlC, CtrlClose, CtrlShutdown};
pub(crate) use winapi_util::AsHandleRef as Terminal;
use winapi_util::{HandleRef, console};

use super::{InputMode, Signal};
use crate::client::connect::Io;

/// True if `ssh` can lend its connection to other `ssh` processes. OpenSSH for Windows has no `ControlMaster`.
pub const SHARES_SSH_CONNECTIONS: bool = false;
/// Scheme of the addresses of local daemons.
pub(crate) const LOCAL_SCHEME: &str = "npipe";
/// Pipe of Docker Desktop.
pub(crate) const DOCKER_SOCKET: &str = "//./pipe/docker_engine";
/// Separator in lists of paths, such as `COMPOSE_FILE`.
pub(crate) const LIST_SEPARATOR: &str = ";";
/// Variables that may have the name of the user, in the order of their priority.
pub(crate) const USER_VARIABLES: &[&str] = &["USERNAME"];

/// Time for which a busy pipe is tried again. Its server opens the next instance right after each connection.
const BUSY_LIMIT: Duration = Duration::from_secs(30);
/// Interval at which a busy pipe and the size of the console are checked. Neither has an event.
const POLL: Duration = Duration::from_millis(100);

const ERROR_PIPE_BUSY: i32 = 231;
const CREATE_NEW_PROCESS_GROUP: u32 = 0x200;
const ENABLE_PROCESSED_INPUT: u32 = 0x1;
const ENABLE_LINE_INPUT: u32 = 0x2;
const ENABLE_ECHO_INPUT: u32 = 0x4;
const ENABLE_VIRTUAL_TERMINAL_INPUT: u32 = 0x200;
const ENABLE_VIRTUAL_TERMINAL_PROCESSING: u32 = 0x4;

/// Connects to a local daemon.
pub(crate) async fn connect_local(path: &Path) -> io::Result<Box<dyn Io>> {
    let name = path.to_string_lossy().replace('/', "\\");
    let deadline = Instant::now() + BUSY_LIMIT;
    loop {
        match ClientOptions::new().open(&name) {
            Err(e) if e.raw_os_error() == Some(ERROR_PIPE_BUSY) && Instant::now() < deadline => tokio::time::sleep(POLL).await,
            result => return Ok(Box::new(result?)),
        }
    }
}

/// Returns the process at the other end of a local socket. No daemon is a process of this system.
pub(crate) async fn peer_process(_: &Path) -> Option<i32> {
    None
}

/// Returns the home directory of the user.
pub(crate) fn home() -> Option<PathBuf> {
    std::env::home_dir()
}

/// Returns the default directory for large temporary files.
pub(crate) fn large_temporary_directory() -> PathBuf {
    std::env::temp_dir()
}

/// Returns the options for a new file with secrets. It has the permissions of its directory, which are private in the user's profile.
pub(crate) fn private_file() -> OpenOptions {
    let mut options = File::options();
    options.write(true).create_new(true);
    options
}

/// Returns the options for a new file that replaces another one. Both have the permissions of their directory.
pub(crate) fn replacement_for(_: &Path) -> OpenOptions {
    private_file()
}

/// Creates a directory with the permissions of its parent.
///
/// # Errors
/// Fails if it exists or cannot be created.
pub fn create_private_directory(path: &Path) -> io::Result<()> {
    std::fs::create_dir(path)
}

/// Reads from a position in a file.
pub(crate) fn read_at(file: &File, buffer: &mut [u8], position: u64) -> io::Result<usize> {
    file.seek_read(buffer, position)
}

/// Returns a pipe as a file, which tokio can read.
pub(crate) fn pipe_as_file(pipe: io::PipeReader) -> File {
    std::os::windows::io::OwnedHandle::from(pipe).into()
}

/// Returns the group of a file. Files of this system have none.
pub(crate) fn group(_: &Metadata) -> Option<u32> {
    None
}

/// Returns the time at which a file was last written or created. A copy keeps the time of writing.
pub(crate) fn changed(meta: &Metadata) -> SystemTime {
    meta.modified().into_iter().chain(meta.created()).max().unwrap_or_else(SystemTime::now)
}

/// True if a daemon has described this very file. No daemon has the files of this system.
pub(crate) fn is_same_file(_: &Metadata, _: &HostPath) -> bool {
    false
}

/// Checks that a path of a node is absolute.
pub(crate) fn node_path(path: &str) -> io::Result<PathBuf> {
    if path.starts_with('/') { Ok(path.into()) } else { Err(io::Error::other("not a path of a node: begin it with a slash")) }
}

/// Keeps Ctrl-C in the console from reaching a child process.
pub fn ignore_interrupts(command: &mut Command) {
    command.creation_flags(CREATE_NEW_PROCESS_GROUP);
}

/// The event of the console that stands for a signal.
pub(crate) enum Listener {
    Interrupt(CtrlC),
    Terminate(CtrlShutdown),
    Hangup(CtrlClose),
    Quit(CtrlBreak),
    /// The last size of the console.
    WindowChange(Option<(u16, u16)>),
    Never,
}

/// Starts to receive a signal, which then no longer ends the process.
pub(crate) fn listen(wanted: Signal) -> io::Result<Listener> {
    Ok(match wanted {
        Signal::Interrupt => Listener::Interrupt(events::ctrl_c()?),
        Signal::Terminate => Listener::Terminate(events::ctrl_shutdown()?),
        Signal::Hangup => Listener::Hangup(events::ctrl_close()?),
        Signal::Quit => Listener::Quit(events::ctrl_break()?),
        Signal::User1 | Signal::User2 => Listener::Never,
        Signal::WindowChange => Listener::WindowChange(terminal_size(io::stdout())),
    })
}

impl Listener {
    /// Waits for the next signal.
    pub(crate) async fn recv(&mut self) -> Option<()> {
        match self {
            Self::Interrupt(event) => event.recv().await,
            Self::Terminate(event) => event.recv().await,
            Self::Hangup(event) => event.recv().await,
            Self::Quit(event) => event.recv().await,
            Self::WindowChange(last) => {
                while terminal_size(io::stdout()) == *last {
                    tokio::time::sleep(POLL).await;
                }
                *last = terminal_size(io::stdout());
                Some(())
            }
            Self::Never => std::future::pending().await,
        }
    }
}

/// True if standard input is a file or a pipe.
pub(crate) fn has_redirected_input() -> bool {
    winapi_util::file::typ(io::stdin()).is_ok_and(|input| input.is_disk() || input.is_pipe())
}

/// Lets the console interpret escape sequences.
pub(crate) fn enable_escape_sequences() {
    for output in [HandleRef::stdout(), HandleRef::stderr()] {
        // Redirected output has no mode.
        let _ = console::mode(&output).and_then(|mode| console::set_mode(&output, mode | ENABLE_VIRTUAL_TERMINAL_PROCESSING));
    }
}

/// Returns the rows and columns of a console.
pub(crate) fn terminal_size(terminal: impl Terminal) -> Option<(u16, u16)> {
    let window = console::screen_buffer_info(terminal).ok()?.window_rect();
    Some(((window.bottom - window.top + 1).try_into().ok()?, (window.right - window.left + 1).try_into().ok()?))
}

/// The earlier mode of standard input, which is restored on drop.
#[derive(Debug)]
pub(crate) struct SavedInputMode(u32);

/// Changes the mode of standard input.
pub(crate) fn set_input_mode(mode: InputMode) -> io::Result<SavedInputMode> {
    let before = console::mode(io::stdin())?;
    let changed = match mode {
        InputMode::Raw => {
            before & !(ENABLE_PROCESSED_INPUT | ENABLE_LINE_INPUT | ENABLE_ECHO_INPUT) | ENABLE_VIRTUAL_TERMINAL_INPUT
        }
        InputMode::Hidden => before & !ENABLE_ECHO_INPUT,
    };
    console::set_mode(io::stdin(), changed)?;
    Ok(SavedInputMode(before))
}

impl Drop for SavedInputMode {
    fn drop(&mut self) {
        // If the console is gone, there is nothing to restore.
        let _ = console::set_mode(io::stdin(), self.0);
    }
}
