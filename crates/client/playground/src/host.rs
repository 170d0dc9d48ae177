//! Hosts of the playground: their daemons, and simulated power failures.

use std::net::Ipv4Addr;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use async_recursion::async_recursion as boxed;
use serde::{Deserialize, Serialize};
use skep_cli::client::Client;
use skep_linux::{cgroup, host as processes, share};

use crate::lan::{Lan, netns_path};
use crate::{PlaygroundConfig, PlaygroundError, SwarmSockets};

/// Time limit for a new daemon to answer. Only a daemon that hangs reaches it, and a busy machine needs a multiple of the usual time.
const START_LIMIT: Duration = Duration::from_secs(120);
/// Time limit for a daemon to exit after SIGTERM, as under systemd. The last copies for its standbys may take a minute.
const STOP_LIMIT: Duration = Duration::from_secs(90);
/// Time limit for killed processes to exit.
const KILL_LIMIT: Duration = Duration::from_secs(60);

/// A host of the playground.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlaygroundHost {
    /// Host name, as `docker node ls` shows it.
    pub name: String,
    /// Number of the host, counted from 1.
    pub number: u8,
    /// Address on the LAN.
    pub address: Ipv4Addr,
    /// Additional flags for the daemon.
    #[serde(default)]
    pub flags: Vec<String>,
}

impl PlaygroundHost {
    /// Describes a host. Hosts are numbered from 1.
    #[must_use]
    pub fn new(config: &PlaygroundConfig, name: String, number: u8, flags: &[String]) -> Self {
        Self { name, number, address: config.address(10 + number), flags: flags.to_vec() }
    }

    /// Returns the path of the API socket.
    #[must_use]
    pub fn socket(&self, config: &PlaygroundConfig) -> PathBuf {
        if config.swarm_sockets == SwarmSockets::Instead { self.swarm_socket(config) } else { self.own_socket(config) }
    }

    fn own_socket(&self, config: &PlaygroundConfig) -> PathBuf {
        config.run.join(format!("{}.sock", self.name))
    }

    /// Returns the path of the swarm socket, which works while the host is a manager.
    #[must_use]
    pub fn swarm_socket(&self, config: &PlaygroundConfig) -> PathBuf {
        config.run.join(if self.number == 1 { "swarm.sock".to_owned() } else { format!("swarm-{}.sock", self.name) })
    }

    /// Returns the exec root. It is lost in a power failure.
    #[must_use]
    pub fn exec_root(&self, config: &PlaygroundConfig) -> PathBuf {
        config.run.join(&self.name)
    }

    /// Returns the data root. It survives a power failure.
    #[must_use]
    pub fn data_root(&self, config: &PlaygroundConfig) -> PathBuf {
        config.data.join(&self.name)
    }

    /// Returns the path of the daemon's log.
    #[must_use]
    pub fn log(&self, config: &PlaygroundConfig) -> PathBuf {
        config.run.join(format!("{}.log", self.name))
    }

    fn pid_file(&self, config: &PlaygroundConfig) -> PathBuf {
        config.run.join(format!("{}.pid", self.name))
    }

    fn cgroup_parent(&self, config: &PlaygroundConfig) -> String {
        format!("/skep-{}-{}", config.name, self.name)
    }

    /// Returns the process that was started last, if it still exists. After a reboot, it may be another one.
    fn process(&self, config: &PlaygroundConfig) -> Option<i32> {
        let pid: i32 = std::fs::read_to_string(self.pid_file(config)).ok()?.trim().parse().ok()?;
        processes::any_alive(&[pid]).then_some(pid)
    }

    /// Returns the process ID of the daemon if it is running.
    #[must_use]
    pub fn daemon(&self, config: &PlaygroundConfig) -> Option<i32> {
        let pid = self.process(config)?;
        processes::processes_in(&netns_path(config, &self.name)).contains(&pid).then_some(pid)
    }

    /// Starts the daemon and waits until it answers.
    ///
    /// # Errors
    /// The daemon exits or does not answer in time. The error contains the end of its log.
    #[boxed]
    pub async fn start_daemon(&self, config: &PlaygroundConfig) -> Result<(), PlaygroundError> {
        self.spawn_daemon(config)?;
        self.await_daemon(config).await
    }

    /// Starts the daemon without waiting for its answer.
    ///
    /// # Errors
    /// The process cannot be started.
    pub fn spawn_daemon(&self, config: &PlaygroundConfig) -> Result<(), PlaygroundError> {
        self.spawn_daemon_with(config, &[])
    }

    /// Starts the daemon with additional environment variables, without waiting for its answer.
    ///
    /// # Errors
    /// The process cannot be started.
    pub fn spawn_daemon_with(&self, config: &PlaygroundConfig, environment: &[(&str, &str)]) -> Result<(), PlaygroundError> {
        let fail = |e: std::io::Error| PlaygroundError::host(format!("start the daemon of {}", self.name), e);
        std::fs::create_dir_all(self.exec_root(config)).map_err(fail)?;
        std::fs::create_dir_all(self.data_root(config)).map_err(fail)?;
        let log = std::fs::File::options().create(true).append(true).open(self.log(config)).map_err(fail)?;
        let mut command = self.daemon_command(config);
        command.envs(environment.iter().copied()).stdin(Stdio::null()).stdout(log.try_clone().map_err(fail)?).stderr(log);
        if config.outside {
            // Ctrl-C in the user's terminal ends the command, but not the hosts.
            command.process_group(0);
        }
        let mut child = spawn_into(&mut command, &netns_path(config, &self.name)).map_err(fail)?;
        std::fs::write(self.pid_file(config), child.id().to_string()).map_err(fail)?;
        // Otherwise each daemon that ends is a zombie for as long as this process runs.
        std::thread::spawn(move || child.wait());
        Ok(())
    }

    /// Returns the command that runs the daemon in the host's network namespace.
    #[must_use]
    pub fn daemon_command(&self, config: &PlaygroundConfig) -> Command {
        let mut command = Command::new(&config.binary);
        command
            .arg("playground-host")
            .arg(netns_path(config, &self.name))
            .arg(&self.name)
            .arg(&config.binary)
            .arg("daemon")
            .arg("-H")
            .arg(format!("unix://{}", self.own_socket(config).display()))
            .arg("--data-root")
            .arg(self.data_root(config))
            .arg("--exec-root")
            .arg(self.exec_root(config))
            .arg("--cgroup-parent")
            .arg(self.cgroup_parent(config))
            // The machine's own daemon.json must not affect the hosts.
            .arg("--config-file")
            .arg(config.run.join("daemon.json"))
            .args(&self.flags)
            // The keys of stacks must not reach the machine's SSH server. Earlier releases would refuse the option.
            .env("SKEP_AUTHORIZED_KEYS", self.data_root(config).join("authorized_keys"))
            // Images are loaded from archives, and there may be no registry.
            .env("DOCKER_SERVICE_PREFER_OFFLINE_IMAGE", "1");
        if config.swarm_sockets != SwarmSockets::Off {
            command.arg("--swarm-host").arg(format!("unix://{}", self.swarm_socket(config).display()));
        }
        command
    }

    /// Waits until the daemon answers.
    ///
    /// # Errors
    /// The daemon exits or does not answer in time. The error contains the end of its log.
    #[boxed]
    pub async fn await_daemon(&self, config: &PlaygroundConfig) -> Result<(), PlaygroundError> {
        let client = Client::unix(&self.socket(config));
        let deadline = Instant::now() + START_LIMIT;
        loop {
            if client.call("GET", "/_ping", None).await.is_ok() {
                return Ok(());
            }
            let gone = self.process(config).is_none();
            if gone || Instant::now() > deadline {
                let log = std::fs::read_to_string(self.log(config)).unwrap_or_default();
                let lines: Vec<&str> = log.lines().rev().take(5).collect();
                let tail = lines.into_iter().rev().collect::<Vec<_>>().join("\n  ");
                let what = if gone { "it ended" } else { "it does not answer" };
                return Err(PlaygroundError::host(format!("start the daemon of {}: {what}", self.name), format!("\n  {tail}")));
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    /// Kills the daemon with SIGKILL. Shims and containers keep running.
    pub fn kill_daemon(&self, config: &PlaygroundConfig) {
        if let Some(pid) = self.daemon(config) {
            processes::kill_all(&[pid]);
            await_gone(&[pid]);
        }
    }

    /// Stops the daemon with SIGTERM and waits for it to exit. Shims and containers keep running.
    ///
    /// # Errors
    /// The daemon does not exit in time.
    pub fn stop_daemon(&self, config: &PlaygroundConfig) -> Result<(), PlaygroundError> {
        let Some(pid) = self.daemon(config) else { return Ok(()) };
        if let Some(id) = rustix::process::Pid::from_raw(pid) {
            // The daemon may have exited already.
            let _ = rustix::process::kill_process(id, rustix::process::Signal::TERM);
        }
        await_gone_within(&[pid], STOP_LIMIT);
        if processes::any_alive(&[pid]) {
            let cause = std::io::Error::from(std::io::ErrorKind::TimedOut);
            return Err(PlaygroundError::host(format!("stop the daemon of {}", self.name), cause));
        }
        Ok(())
    }

    /// Simulates a power failure: kills the daemon, shims and containers at once, then removes the network and
    /// everything that a reboot would clear.
    pub fn power_off(&self, config: &PlaygroundConfig, lan: &Lan) {
        let netns = netns_path(config, &self.name);
        let parent = self.cgroup_parent(config);
        let deadline = Instant::now() + KILL_LIMIT;
        loop {
            let mut pids = processes::processes_in(&netns);
            let groups: Vec<String> = cgroup::children(&parent).iter().map(|child| format!("{parent}/{child}")).collect();
            pids.extend(groups.iter().flat_map(|group| cgroup::processes(group)));
            if pids.is_empty() || !processes::any_alive(&pids) || Instant::now() > deadline {
                break;
            }
            // The server of the mounts and its keeper replace each other, and no program that waits for them can end.
            let mut living = pids.clone();
            while !living.is_empty() {
                processes::kill_all(&living);
                living = processes::processes_in(&netns).into_iter().filter(|pid| !pids.contains(pid)).collect();
                pids.extend(&living);
            }
            groups.iter().for_each(|group| cgroup::let_killed_end(group));
            await_gone(&pids);
        }
        lan.unplug(config, self);
        processes::unmount_volumes_of(&self.exec_root(config));
        processes::unmount_below(&self.exec_root(config));
        processes::unmount_below(&self.data_root(config));
        cgroup::remove(&parent);
        share::remove(&parent);
        // The next `up` or `down` removes what cannot be removed now.
        let _ = std::fs::remove_dir_all(self.exec_root(config));
        let _ = std::fs::remove_file(self.own_socket(config));
        let _ = std::fs::remove_file(self.swarm_socket(config));
        let _ = std::fs::remove_file(self.pid_file(config));
    }
}

/// Starts a program that enters a network namespace, and waits until it has done so or has ended. The processes of a host are found by
/// their namespace, so a power failure would otherwise miss a new one.
pub(crate) fn spawn_into(command: &mut Command, netns: &Path) -> std::io::Result<Child> {
    let identity = |path: &Path| std::fs::metadata(path).map(|file| (file.dev(), file.ino()));
    let namespace = identity(netns)?;
    let mut child = command.spawn()?;
    let own = PathBuf::from(format!("/proc/{}/ns/net", child.id()));
    let deadline = Instant::now() + START_LIMIT;
    while identity(&own).ok() != Some(namespace) && child.try_wait()?.is_none() {
        if Instant::now() > deadline {
            child.kill()?;
            child.wait()?;
            return Err(std::io::ErrorKind::TimedOut.into());
        }
        std::thread::sleep(Duration::from_millis(1));
    }
    Ok(child)
}

fn await_gone(pids: &[i32]) {
    await_gone_within(pids, KILL_LIMIT);
}

fn await_gone_within(pids: &[i32], limit: Duration) {
    let deadline = Instant::now() + limit;
    while processes::any_alive(pids) && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(2));
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use skep_host_api::net::NetHost;

    use super::*;

    #[test]
    fn power_off_ends_a_daemon_that_is_slow_to_enter_its_namespace() {
        if !skep_testkit::has_root() {
            return;
        }
        let dir = tempfile::tempdir().expect("a directory");
        let binary = dir.path().join("skep");
        // The second argument is the namespace. A process that has opened it in time outlives its removal, too.
        let script = "#!/bin/sh\nsleep 0.3\n[ -e $2 ] && exec nsenter --net=$2 sleep 30\nexec sleep 5\n";
        std::fs::write(&binary, script).expect("written");
        std::fs::set_permissions(&binary, std::fs::Permissions::from_mode(0o755)).expect("executable");
        let name = format!("slow{}", std::process::id());
        let config = PlaygroundConfig {
            prefix: format!("skep-{name}-"),
            name,
            run: dir.path().join("run"),
            ..PlaygroundConfig::test(u8::MAX, binary, dir.path())
        };
        let lan = Lan::open().expect("opened");
        let host = PlaygroundHost::new(&config, "manager".to_owned(), 1, &[]);
        lan.net.create_ns(&crate::lan::ns(&config, &host.name)).expect("created");
        host.spawn_daemon(&config).expect("started");
        let pid = host.daemon(&config);
        host.power_off(&config, &lan);
        assert!(!processes::any_alive(&[pid.expect("the daemon is in its namespace")]));
    }
}
