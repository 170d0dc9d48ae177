//! The Docker whose objects are migrated: a running one, which answers through its API, or the data of a stopped one.

use std::path::Path;

use skep_cli::app::{App, Failure};
use skep_cli::client::{Client, DaemonAddress};
use skep_cli::output::warn;

use super::inventory::{Inventory, text};
use super::stopped::{self, Stopped};

const SOCKET: &str = "unix:///var/run/docker.sock";

/// Where the objects come from.
pub(super) enum Docker {
    Running(Client),
    Stopped(Stopped),
}

/// Returns an error unless the daemon is Skep, or unless it is Docker.
async fn check(client: &Client, is_skep: bool) -> Result<(), Failure> {
    let version = client.call("GET", "/version", None).await?;
    if text(&version["Platform"]["Name"]).starts_with("Skep") == is_skep {
        return Ok(());
    }
    let host = client.host();
    Err(Failure::new(if is_skep {
        format!("{host} is not the socket of Skep: start its daemon, or specify the socket with --host")
    } else {
        format!("{host} is the socket of Skep, not of Docker: specify Docker's socket with --from")
    }))
}

impl Docker {
    /// Connects to the socket or opens the directory that the user named. By default, it is the Docker that is installed on this
    /// host.
    pub(super) async fn open(app: &App, from: Option<&str>) -> Result<Self, Failure> {
        if let Some(path) = from.map(Path::new).filter(|path| path.is_absolute()) {
            return Ok(Self::Stopped(Stopped::open(path)?));
        }
        let endpoint = DaemonAddress::parse(from.unwrap_or(SOCKET), None).map_err(Failure::new)?;
        if !matches!(endpoint, DaemonAddress::Unix(_)) {
            return Err(Failure::new("Docker must run on this host: --from accepts only unix:// sockets and directories"));
        }
        // Errors of this connection have the texts of Docker's client.
        let docker = App::new("docker", app.config.clone(), endpoint);
        let connected = async {
            let client = docker.client().await.map_err(|failure| {
                let next = "Start it for the migration, or specify its data directory with --from";
                Failure::new(format!("{} {next}", failure.message))
            })?;
            check(client, false).await?;
            Ok::<_, Failure>(Self::Running(client.clone()))
        };
        match (connected.await, stopped::installed()) {
            // On a host whose Docker does not run, Skep may have its socket.
            (Err(_), Some(root)) if from.is_none() => {
                warn(&format!("Docker does not run. Reading its data in {}", root.display()));
                Ok(Self::Stopped(Stopped::open(&root)?))
            }
            (connected, _) => connected,
        }
    }

    /// Reads all objects.
    pub(super) async fn inventory(&self) -> Result<Inventory, Failure> {
        match self {
            Self::Running(client) => Inventory::read(client).await,
            Self::Stopped(stopped) => stopped.inventory().map_err(|e| Failure::new(format!("read Docker's data: {e}"))),
        }
    }
}

/// Connects to Skep.
pub(super) async fn skep(app: &App) -> Result<Client, Failure> {
    let skep = app.client().await?.clone();
    if !skep.host().starts_with("unix://") {
        return Err(Failure::new("Skep must run on this host: --host accepts only unix:// sockets"));
    }
    check(&skep, true).await?;
    Ok(skep)
}
