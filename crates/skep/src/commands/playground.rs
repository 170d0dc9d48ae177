//! The command `skep playground`.

mod hints;
mod sudo;
mod up;

use std::ffi::OsString;
use std::net::IpAddr;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::path::PathBuf;
use std::process::{Command, ExitCode};

use clap::Subcommand;
use skep_cli::output::say;
use skep_playground::lan::netns_path;
use skep_playground::state::PlaygroundState;
use skep_playground::swarm::{Playground, down};
use skep_playground::{PlaygroundConfig, PlaygroundError, resolver};

#[derive(Debug, Subcommand)]
pub(crate) enum Action {
    /// Create the hosts, form a swarm and deploy a small web service
    Up(up::UpOptions),
    /// Remove the playground
    Down,
    /// List the hosts
    Status,
    /// Run a command on a host, with DOCKER_HOST set to its daemon
    Exec {
        /// Name of the host
        host: String,
        /// Command to run
        #[arg(trailing_var_arg = true, allow_hyphen_values = true, required = true)]
        command: Vec<OsString>,
    },
    /// Power off a host: kill its daemon and containers and disconnect its network
    Kill {
        /// Name of the host
        host: String,
    },
    /// Power on a host
    Start {
        /// Name of the host
        host: String,
    },
    /// Drop all network traffic of a host
    Cut {
        /// Name of the host
        host: String,
    },
    /// Restore the network traffic of a host
    Heal {
        /// Name of the host
        host: String,
    },
    /// Give a host or its router another address, or its first one again
    Readdress {
        /// Name of the host
        host: String,
    },
    /// Forward DNS queries of a host to the machine
    #[command(hide = true)]
    Resolver {
        /// Network namespace of the host
        netns: PathBuf,
        /// Loopback addresses of the machine's resolver
        servers: Vec<IpAddr>,
    },
}

/// Ensures that only one command at a time creates or removes the playground. Released at the end of the process.
fn take_turn() -> Result<UnixListener, PlaygroundError> {
    // The kernel keeps such names separate for each network namespace, like the bridge.
    SocketAddr::from_abstract_name("skep-playground").and_then(|name| UnixListener::bind_addr(&name)).map_err(|_| {
        PlaygroundError::Invalid("another command is creating or removing the playground; wait until it has ended".to_owned())
    })
}

pub(crate) fn run(action: Action) -> Result<ExitCode, String> {
    let binary = std::env::current_exe().map_err(|e| format!("find the skep binary: {e}"))?;
    if !rustix::process::geteuid().is_root() {
        return Err(sudo::run_again(&binary));
    }
    if let Action::Resolver { netns, servers } = action {
        let served = resolver::serve(&netns, &servers);
        return served.map(|()| ExitCode::SUCCESS).map_err(|e| format!("resolve names for {}: {e}", netns.display()));
    }
    let place = PlaygroundConfig::standard(binary);
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(|e| format!("start the runtime: {e}"))?;
    runtime.block_on(act(action, place)).map_err(|e: PlaygroundError| e.to_string())
}

async fn act(action: Action, place: PlaygroundConfig) -> Result<ExitCode, PlaygroundError> {
    match action {
        Action::Up(options) => {
            let _turn = take_turn()?;
            tokio::select! {
                // Signals come first, so that they are noticed from the beginning.
                biased;
                _ = tokio::signal::ctrl_c() => return interrupted(&place),
                done = up::run(options, place.clone()) => done?,
            }
        }
        Action::Down => {
            let _turn = take_turn()?;
            let existed = down(&place)?;
            // Removes a context whose playground is unknown, for example because its state was deleted. Users who cannot
            // run the binary have none.
            let _ = sudo::caller().map(|user| user.remove_context(&place));
            say(format_args!("{}", if existed { "The playground is removed." } else { "There is no playground." }));
        }
        Action::Status => status(&Playground::find(place)?).await,
        Action::Exec { host, command } => {
            let playground = Playground::find(place)?;
            return exec(&playground, &host, &command);
        }
        Action::Kill { host } => {
            let playground = Playground::find(place)?;
            playground.kill(playground.host(&host)?);
            say(format_args!("{host} is off. To start it again, use: skep playground start {host}"));
        }
        Action::Start { host } => {
            let playground = Playground::find(place)?;
            playground.start(playground.host(&host)?).await?;
            say(format_args!("{host} is running"));
        }
        Action::Cut { host } => {
            let playground = Playground::find(place)?;
            playground.lan.cut(&playground.place, playground.host(&host)?)?;
            say(format_args!("{host} is cut off from the network. To reconnect it, use: skep playground heal {host}"));
        }
        Action::Heal { host } => {
            let playground = Playground::find(place)?;
            playground.lan.heal(&playground.place, playground.host(&host)?)?;
            say(format_args!("{host} is connected to the network"));
        }
        Action::Readdress { host } => {
            let playground = Playground::find(place)?;
            let address = playground.lan.readdress(&playground.place, playground.host(&host)?)?;
            say(format_args!("{host} now has the address {address}"));
        }
        // Handled before the runtime is started.
        Action::Resolver { .. } => {}
    }
    Ok(ExitCode::SUCCESS)
}

/// Removes a playground whose creation was interrupted with Ctrl-C. A complete one keeps its hosts and data.
fn interrupted(place: &PlaygroundConfig) -> Result<ExitCode, PlaygroundError> {
    if PlaygroundState::read(place).is_ok_and(|state| state.unfinished) {
        down(place)?;
        say(format_args!("Interrupted. Everything that was created is removed."));
    }
    Ok(ExitCode::from(130))
}

async fn status(playground: &Playground) {
    say(format_args!("{:<12} {:<14} {:<9} {:<16} SOCKET", "HOST", "ADDRESS", "DAEMON", "SWARM"));
    for host in &playground.hosts {
        let daemon = host.daemon(&playground.place).map_or_else(|| "off".to_owned(), |pid| pid.to_string());
        let info = playground.client(host).call("GET", "/info", None).await.unwrap_or_default();
        let swarm = match (info["Swarm"]["LocalNodeState"].as_str(), info["Swarm"]["ControlAvailable"].as_bool()) {
            (Some("active"), Some(true)) => "manager",
            (Some("active"), _) => "worker",
            (Some(other), _) => other,
            (None, _) => "-",
        };
        let socket = host.socket(&playground.place);
        // A host without power starts with its first address.
        let address = playground.lan.present_address(&playground.place, host).unwrap_or(host.address);
        say(format_args!("{:<12} {address:<14} {daemon:<9} {swarm:<16} {}", host.name, socket.display()));
    }
    if let Some(first) = playground.hosts.first() {
        say(format_args!("\nAll hosts as one Docker host: {}", first.swarm_socket(&playground.place).display()));
    }
}

fn exec(playground: &Playground, name: &str, command: &[OsString]) -> Result<ExitCode, PlaygroundError> {
    let host = playground.host(name)?;
    let netns = netns_path(&playground.place, &host.name);
    let status = Command::new(&playground.place.binary)
        .arg("playground-host")
        .arg(netns)
        .arg(&host.name)
        .args(command)
        .env("DOCKER_HOST", format!("unix://{}", host.socket(&playground.place).display()))
        .status()
        .map_err(|e| PlaygroundError::Host { operation: format!("run a command on {name}"), cause: e.to_string() })?;
    Ok(ExitCode::from(u8::try_from(status.code().unwrap_or(1)).unwrap_or(1)))
}
