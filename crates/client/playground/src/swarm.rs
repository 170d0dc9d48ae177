//! The complete playground: starts the hosts, forms a swarm, deploys the demo service, and removes everything again.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use async_recursion::async_recursion as boxed;
use bytes::Bytes;
use serde_json::{Value, json};
use skep_cli::client::Client;
use skep_linux::host as processes;

use crate::demo::{DEMO_IMAGE, DEMO_PORT, write_image};
use crate::host::PlaygroundHost;
use crate::lan::{Lan, netns_path};
use crate::state::{self, PlaygroundState};
use crate::{PlaygroundConfig, PlaygroundError, resolver};

/// Max number of hosts. More start too slowly for a demonstration.
pub const MAX_HOSTS: u8 = 20;
/// Time limit for the tasks of the demo service to start.
const DEMO_LIMIT: Duration = Duration::from_secs(120);
/// Port on which managers accept other nodes.
const MANAGER_PORT: u16 = 2377;

/// A running playground.
#[derive(Debug)]
pub struct Playground {
    /// Its names, directories and addresses.
    pub place: PlaygroundConfig,
    /// Its hosts.
    pub hosts: Vec<PlaygroundHost>,
    /// Its network.
    pub lan: Lan,
}

/// Returns names for `n` hosts: one manager and workers.
#[must_use]
pub fn host_names(n: u8) -> Vec<String> {
    (0..n).map(|i| if i == 0 { "manager".to_owned() } else { format!("worker{i}") }).collect()
}

impl Playground {
    /// Creates the hosts and starts their daemons. First removes what an earlier playground left.
    ///
    /// # Errors
    /// The kernel or a daemon reports an error. Everything that was created is removed again.
    #[boxed]
    pub async fn up(config: PlaygroundConfig, names: &[String], flags: &[String]) -> Result<Self, PlaygroundError> {
        if names.is_empty() || names.len() > usize::from(MAX_HOSTS) {
            return Err(PlaygroundError::Invalid(format!("a playground has 1 to {MAX_HOSTS} hosts, not {}", names.len())));
        }
        down(&config)?;
        let fail = |e: std::io::Error| PlaygroundError::host(format!("make {}", config.run.display()), e);
        let host = |(name, number): (&String, u8)| PlaygroundHost::new(&config, name.clone(), number, flags);
        let hosts: Vec<PlaygroundHost> = names.iter().zip(1..).map(host).collect();
        Lan::open()?.check_names(&config, &hosts)?;
        let created: Vec<PathBuf> = [&config.data, &config.run].into_iter().filter(|dir| !dir.exists()).cloned().collect();
        create_dir(&config.data).map_err(fail)?;
        // Written first, so that everything is found after a crash.
        PlaygroundState {
            hosts: hosts.clone(),
            network: config.network,
            created,
            unfinished: true,
            ..PlaygroundState::default()
        }
        .write(&config)?;
        create_dir(&config.run).map_err(fail)?;
        let made = Self { lan: Lan::open()?, place: config, hosts };
        match made.start_all().await {
            Ok(()) => Ok(made),
            Err(e) => {
                down(&made.place)?;
                Err(e)
            }
        }
    }

    async fn start_all(&self) -> Result<(), PlaygroundError> {
        let daemon_config = self.place.run.join("daemon.json");
        std::fs::write(&daemon_config, "{}")
            .map_err(|e| PlaygroundError::host(format!("write {}", daemon_config.display()), e))?;
        self.lan.make_bridge(&self.place)?;
        for host in &self.hosts {
            self.plug(host)?;
            host.spawn_daemon(&self.place)?;
        }
        for host in &self.hosts {
            host.await_daemon(&self.place).await?;
        }
        self.share_sockets()
    }

    /// Connects a host to the network.
    ///
    /// # Errors
    /// The kernel reports an error.
    pub fn plug(&self, host: &PlaygroundHost) -> Result<(), PlaygroundError> {
        self.lan.plug(&self.place, host)?;
        if self.place.outside { resolver::start(&self.place, host) } else { Ok(()) }
    }

    /// Returns the running playground.
    ///
    /// # Errors
    /// [`PlaygroundError::NotUp`] if no playground is running.
    pub fn find(config: PlaygroundConfig) -> Result<Self, PlaygroundError> {
        let state = PlaygroundState::read(&config)?;
        Ok(Self { lan: Lan::open()?, place: config.on(state.network), hosts: state.hosts })
    }

    /// Starts all hosts with the data on their disks if none of them is running, as after a reboot of the machine.
    /// Returns whether that was necessary.
    ///
    /// # Errors
    /// The kernel reports an error, or a daemon does not start.
    #[boxed]
    pub async fn resume(&self) -> Result<bool, PlaygroundError> {
        if self.hosts.iter().any(|host| host.daemon(&self.place).is_some()) {
            return Ok(false);
        }
        let fail = |e| PlaygroundError::host(format!("make {}", self.place.run.display()), e);
        if create_dir(&self.place.run).map_err(fail)? {
            // After a reboot, the machine has its own setting again.
            PlaygroundState::change(&self.place, |state| state.started_forwarding = false)?;
        }
        for host in &self.hosts {
            host.power_off(&self.place, &self.lan);
        }
        self.lan.remove_bridge(&self.place);
        self.start_all().await?;
        Ok(true)
    }

    /// Returns a host by name.
    ///
    /// # Errors
    /// [`PlaygroundError::NoHost`] with the existing names.
    pub fn host(&self, name: &str) -> Result<&PlaygroundHost, PlaygroundError> {
        self.hosts.iter().find(|h| h.name == name).ok_or_else(|| PlaygroundError::NoHost {
            name: name.to_owned(),
            known: self.hosts.iter().map(|h| h.name.as_str()).collect::<Vec<_>>().join(", "),
        })
    }

    /// Returns a client for the API of a host.
    #[must_use]
    pub fn client(&self, host: &PlaygroundHost) -> Client {
        Client::unix(&host.socket(&self.place))
    }

    async fn call(
        &self,
        host: &PlaygroundHost,
        method: &str,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Value, PlaygroundError> {
        self.client(host).call(method, path, body).await.map_err(|e| PlaygroundError::Daemon {
            operation: format!("{method} {path}"),
            host: host.name.clone(),
            cause: e.to_string(),
        })
    }

    /// Forms a swarm in which the first `managers` hosts are managers.
    ///
    /// # Errors
    /// A daemon rejects a request.
    #[boxed]
    pub async fn form(&self, managers: usize) -> Result<(), PlaygroundError> {
        let Some((first, others)) = self.hosts.split_first() else { return Ok(()) };
        let address = format!("{}:{MANAGER_PORT}", first.address);
        let init = json!({"ListenAddr": "0.0.0.0:2377", "AdvertiseAddr": first.address.to_string(), "Spec": {}});
        self.call(first, "POST", "/swarm/init", Some(&init)).await?;
        let swarm = self.call(first, "GET", "/swarm", None).await?;
        for (host, number) in others.iter().zip(2usize..) {
            let role = if number <= managers { "Manager" } else { "Worker" };
            let own = if self.place.network.is_at_home(host) { String::new() } else { host.address.to_string() };
            let join = json!({
                "ListenAddr": "0.0.0.0:2377", "AdvertiseAddr": own, "RemoteAddrs": [address],
                "JoinToken": swarm["JoinTokens"][role],
            });
            self.call(host, "POST", "/swarm/join", Some(&join)).await?;
        }
        Ok(())
    }

    /// Loads an archive of images on every host.
    ///
    /// # Errors
    /// A daemon rejects the archive.
    #[boxed]
    pub async fn load_everywhere(&self, archive: Bytes) -> Result<(), PlaygroundError> {
        for host in &self.hosts {
            let answer = self.client(host).upload("/images/load?quiet=1", archive.clone()).await.map_err(|e| e.to_string());
            let failed = |cause: String| PlaygroundError::Daemon {
                operation: "load the image".to_owned(),
                host: host.name.clone(),
                cause,
            };
            let text = answer.map_err(failed)?;
            if text.contains("\"error\"") {
                return Err(failed(text));
            }
        }
        Ok(())
    }

    /// Builds the demo image and loads it on every host.
    ///
    /// # Errors
    /// The image cannot be built or loaded.
    #[boxed]
    pub async fn load_demo(&self) -> Result<(), PlaygroundError> {
        let mut archive = Vec::new();
        write_image(DEMO_IMAGE, "1.0", &mut archive)?;
        self.load_everywhere(Bytes::from(archive)).await
    }

    /// Creates the demo service and waits until its tasks are running.
    ///
    /// # Errors
    /// The swarm rejects the service, or its tasks do not start in time. The error contains their messages.
    #[boxed]
    pub async fn deploy_demo(&self, replicas: u64, published: u16) -> Result<(), PlaygroundError> {
        let Some(first) = self.hosts.first() else { return Ok(()) };
        let spec = json!({
            "Name": "web", "Mode": {"Replicated": {"Replicas": replicas}},
            "TaskTemplate": {"ContainerSpec": {"Image": DEMO_IMAGE}},
            "EndpointSpec": {"Ports": [{"Protocol": "tcp", "TargetPort": DEMO_PORT, "PublishedPort": published}]},
        });
        self.call(first, "POST", "/services/create", Some(&spec)).await?;
        let deadline = Instant::now() + DEMO_LIMIT;
        loop {
            let tasks = self.call(first, "GET", "/tasks", None).await?;
            let empty = Vec::new();
            let states: Vec<&Value> = tasks.as_array().unwrap_or(&empty).iter().map(|t| &t["Status"]).collect();
            let running = states.iter().filter(|s| s["State"] == "running").count();
            if running as u64 >= replicas {
                return Ok(());
            }
            if Instant::now() > deadline {
                let why: Vec<&str> = states.iter().filter_map(|s| s["Err"].as_str()).collect();
                let cause = format!("{running} of {replicas} tasks run after {} s; {}", DEMO_LIMIT.as_secs(), why.join("; "));
                return Err(PlaygroundError::host("deploy the demo service", cause));
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Simulates a power failure of a host.
    pub fn kill(&self, host: &PlaygroundHost) {
        host.power_off(&self.place, &self.lan);
    }

    /// Restarts a host after a power failure, with the data on its disk.
    ///
    /// # Errors
    /// The kernel reports an error, or the daemon does not start.
    #[boxed]
    pub async fn start(&self, host: &PlaygroundHost) -> Result<(), PlaygroundError> {
        if host.daemon(&self.place).is_none() {
            if !netns_path(&self.place, &host.name).exists() {
                self.plug(host)?;
            }
            host.start_daemon(&self.place).await?;
            self.share_sockets()?;
        }
        Ok(())
    }
}

/// Creates a directory. Returns false if it already exists.
fn create_dir(dir: &Path) -> std::io::Result<bool> {
    match std::fs::create_dir(dir) {
        Ok(()) => Ok(true),
        Err(_) if dir.is_dir() => Ok(false),
        Err(e) => Err(e),
    }
}

/// Removes a playground, whatever its state. Everything that existed on the machine before is kept. Returns false if there was
/// none.
///
/// # Errors
/// Lists everything that could not be removed. The removal can be repeated.
pub fn down(config: &PlaygroundConfig) -> Result<bool, PlaygroundError> {
    let state = match PlaygroundState::read(config) {
        // Without a state, nothing was created.
        Err(PlaygroundError::NotUp) => return Ok(false),
        Err(_) => PlaygroundState::unknown(config),
        Ok(state) => state,
    };
    let config = &config.clone().on(state.network);
    let mut left = Vec::new();
    let mut note = |result: Result<(), PlaygroundError>| left.extend(result.err().map(|e| e.to_string()));
    for client in &state.clients {
        note(client.remove_context(config));
    }
    let lan = Lan::open()?;
    for host in &state.hosts {
        host.power_off(config, &lan);
    }
    lan.remove_bridge(config);
    if config.outside {
        note(lan.close_way_out(&state));
    }
    for netns in state.hosts.iter().map(|h| netns_path(config, &h.name)).filter(|p| p.exists()) {
        left.push(format!("{}: this network namespace could not be removed", netns.display()));
    }
    for dir in [&config.run, &config.data] {
        let removed = if state.created.contains(dir) {
            processes::unmount_below(dir);
            remove_all(dir)
        } else {
            remove_known(dir, &state.hosts)
        };
        if let Err(e) = removed
            && e.kind() != std::io::ErrorKind::NotFound
        {
            left.push(format!("{}: {e}", dir.display()));
        }
    }
    if left.is_empty() { Ok(true) } else { Err(PlaygroundError::host("remove the playground", left.join("; "))) }
}

/// Removes a directory, and the state in it last: without the state, the next `down` would not find the rest.
fn remove_all(dir: &Path) -> std::io::Result<()> {
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            std::fs::remove_dir_all(entry.path())?;
        } else if entry.file_name() != state::FILE {
            std::fs::remove_file(entry.path())?;
        }
    }
    std::fs::remove_dir_all(dir)
}

/// Removes the files of a playground from a directory that existed before it.
fn remove_known(dir: &Path, hosts: &[PlaygroundHost]) -> std::io::Result<()> {
    for host in hosts {
        let home = dir.join(&host.name);
        if home.is_dir() {
            std::fs::remove_dir_all(home)?;
        }
        for suffix in ["sock", "pid", "log"] {
            let _ = std::fs::remove_file(dir.join(format!("{}.{suffix}", host.name)));
        }
    }
    // Each file is in only one of the directories.
    for file in ["daemon.json", state::FILE] {
        let _ = std::fs::remove_file(dir.join(file));
    }
    Ok(())
}
