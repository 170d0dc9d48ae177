//! `install` and `uninstall`: Skep as a service of this host. Both need root, never change another Docker, and can be
//! repeated after a failure.

mod docker;
mod files;
mod flags;
mod join;
mod removal;
mod setup;
mod swarm;
mod systemd;
mod unit;

use std::path::Path;
use std::time::{Duration, Instant};

use skep_cli::app::Failure;
use skep_cli::client::{Client, DaemonAddress, ErrorStyle};
use skep_cli::grammar::{Arity, Command};
use skep_cli::output::print;

/// `install`.
pub(super) const INSTALL: Command = Command::new(
    "install",
    "[OPTIONS]",
    "Install this program as a service of this host",
    Arity::None,
    &[flags::INSTALL],
    |a, m| Box::pin(setup::install(a, m)),
)
.with_examples(&["install", "install --join 10.0.0.1:2377 --token-file token"]);
/// `uninstall`.
pub(super) const UNINSTALL: Command = Command::new(
    "uninstall",
    "[OPTIONS]",
    "Remove Skep from this host, with its containers and networks",
    Arity::None,
    &[flags::UNINSTALL],
    |a, m| Box::pin(removal::uninstall(a, m)),
);

/// Installed binary.
const PROGRAM: &str = "/usr/local/bin/skep";
/// Binary of the distribution package.
const PACKAGED: &str = "/usr/bin/skep";
/// Socket of the installed daemon.
const SOCKET: &str = "/run/skep/docker.sock";
/// Files that the daemon needs until the host restarts.
const EXEC_ROOT: &str = "/run/skep";
/// Images, containers, volumes and the state of the swarm.
const DATA_ROOT: &str = "/var/lib/skep";

/// Fails without root, with the command to run instead.
fn require_root() -> Result<(), Failure> {
    if rustix::process::geteuid().is_root() {
        return Ok(());
    }
    let typed: Vec<String> = std::env::args().collect();
    Err(Failure::new(format!("this command changes the host and requires root: run 'sudo {}'", typed.join(" "))))
}

/// Returns a client for the installed daemon. The default of other commands could be another Docker.
pub(super) fn daemon() -> Client {
    Client::new(DaemonAddress::Unix(SOCKET.into()), Vec::new(), ErrorStyle::Skep)
}

/// Waits until a condition is true. Returns false at the time limit.
async fn wait(limit: Duration, mut is_done: impl AsyncFnMut() -> bool) -> bool {
    let deadline = Instant::now() + limit;
    while !is_done().await {
        if Instant::now() > deadline {
            return false;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    true
}

/// True if the package manager has installed Skep, and updates and removes its files.
fn is_packaged() -> bool {
    Path::new(PACKAGED).exists()
}

/// Changes of one run. Each is printed when it is done.
#[derive(Default)]
struct Changes(usize);

impl Changes {
    fn add(&mut self, text: &str) -> Result<(), Failure> {
        self.0 += 1;
        print(&format!("{text}\n"))
    }
}
