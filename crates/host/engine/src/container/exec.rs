//! `docker exec`: additional processes in running containers.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_recursion::async_recursion as boxed;
use futures_util::future::BoxFuture;
use skep_host_api::reach::{ReachOutcome, ReachRefusal, ReachRequest, ReachWork, Root};
use skep_host_api::shim::{ExecRequest, Orphans, Response, ShimRequest};
use skep_types::container::{ContainerState, Event, ExecConfig, ExecInfo};

use super::attach::{AttachStream, OutputEnd, call_shim, channel, pump};
use super::start_error::StartError;
use crate::error::{Result, conflict, internal, invalid, not_found};
use crate::events::EventLog;
use crate::oci::{environment, merge_env};
use crate::shim_client::{Frame, ShimConnection};
use crate::{Engine, uninterrupted};

/// Number of execs that are kept for `inspect`. Without a limit, the execs of health checks would accumulate.
const MAX_KEPT: usize = 1000;
/// Time for a shell to save its history after a hang-up.
const HANG_UP_LIMIT: Duration = Duration::from_secs(5);
/// Interval for checking whether it has ended.
const HANG_UP_POLL: Duration = Duration::from_millis(100);
/// Signal numbers, which are the same on all supported platforms.
const SIGHUP: i32 = 1;
const SIGKILL: i32 = 9;
const SIGCONT: i32 = 18;

/// An additional process of a container.
#[derive(Debug)]
struct Exec {
    info: ExecInfo,
    /// True if a health check runs the process.
    is_probe: bool,
}

/// All execs of this host.
#[derive(Debug, Default)]
pub struct ExecTable {
    execs: Mutex<BTreeMap<String, Exec>>,
    order: Mutex<std::collections::VecDeque<String>>,
}

impl ExecTable {
    fn insert(&self, exec: Exec) {
        let mut execs = crate::lock(&self.execs);
        let mut order = crate::lock(&self.order);
        order.push_back(exec.info.id.clone());
        execs.insert(exec.info.id.clone(), exec);
        // Execs that are still running are never dropped.
        for _ in 0..order.len().saturating_sub(MAX_KEPT) {
            let Some(old) = order.pop_front() else { break };
            if execs.get(&old).is_some_and(|e| e.info.running) {
                order.push_back(old);
            } else {
                execs.remove(&old);
            }
        }
    }

    /// Drops the execs of a container that were created but never started.
    pub(super) fn forget_unstarted(&self, container: &str) {
        crate::lock(&self.execs).retain(|_, exec| {
            let info = &exec.info;
            info.container != container || info.running || info.exit_code.is_some()
        });
    }

    fn change(&self, id: &str, change: impl FnOnce(&mut ExecInfo)) {
        if let Some(exec) = crate::lock(&self.execs).get_mut(id) {
            change(&mut exec.info);
        }
    }

    fn is_probe(&self, id: &str) -> bool {
        crate::lock(&self.execs).get(id).is_some_and(|exec| exec.is_probe)
    }

    /// Returns the IDs of all running execs by the ID of their container.
    pub(crate) fn all_running(&self) -> BTreeMap<String, Vec<String>> {
        let mut running: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for exec in crate::lock(&self.execs).values().filter(|exec| exec.info.running) {
            running.entry(exec.info.container.clone()).or_default().push(exec.info.id.clone());
        }
        running
    }

    /// Returns the current state of an exec.
    ///
    /// # Errors
    /// 404.
    pub fn get(&self, id: &str) -> Result<ExecInfo> {
        let missing = || not_found(format!("No such exec instance: {id}"));
        crate::lock(&self.execs).get(id).map(|exec| exec.info.clone()).ok_or_else(missing)
    }
}

impl Engine {
    /// Creates an exec and returns its ID.
    ///
    /// # Errors
    /// 400, also if the container lacks the user, 404, or 409 if the container is not running.
    #[boxed]
    pub async fn exec_create(&self, target: &str, config: ExecConfig) -> Result<String> {
        // The shim checks the user again, but the client then gets the error as output of the process.
        if is_named(&config.user) {
            let container = self.find(target)?;
            if container.is_running() {
                let (bundle, user) = (container.bundle.clone(), config.user.clone());
                let has_userns = container.read(|info| info.ids.is_some());
                let plan = ReachRequest { root: Root::Running { bundle, has_userns }, work: ReachWork::FindUser { user } };
                if let ReachOutcome::Refused { why: ReachRefusal::Invalid, message } = self.reach(plan).await? {
                    return Err(invalid(message));
                }
            }
        }
        self.await_read(target).await;
        self.add_exec(target, config, false)
    }

    /// Creates an exec. `is_probe` is true if it belongs to a health check.
    pub(super) fn add_exec(&self, target: &str, config: ExecConfig, is_probe: bool) -> Result<String> {
        let container = self.find(target)?;
        if config.cmd.is_empty() {
            return Err(invalid("No exec command specified"));
        }
        if !config.working_dir.is_empty() && !config.working_dir.starts_with('/') {
            return Err(invalid(format!("Cwd must be an absolute path: {}", config.working_dir)));
        }
        if container.read(|info| info.state == ContainerState::Restarting) {
            return Err(conflict(format!("Container {} is restarting, wait until the container is running", container.id)));
        }
        if !container.is_running() {
            return Err(conflict(format!("container {} is not running", container.id)));
        }
        container.must_not_be_paused(target, "exec")?;
        container.read(|info| self.admit_exec(&info.config, &config))?;
        let id = crate::random_hex::<32>()?;
        let attributes = [("execID".to_owned(), id.clone())];
        publish(&self.events, is_probe, container.event(&format!("exec_create: {}", config.cmd.join(" ")), attributes));
        let info = ExecInfo { id: id.clone(), container: container.id.clone(), config, ..ExecInfo::default() };
        self.execs.insert(Exec { info, is_probe });
        Ok(id)
    }

    /// Returns the current state of an exec.
    ///
    /// # Errors
    /// 404, also if the container was removed.
    pub fn exec(&self, id: &str) -> Result<ExecInfo> {
        let info = self.execs.get(id)?;
        self.find(&info.container).map_err(|_| not_found(format!("No such exec instance: {id}")))?;
        Ok(info)
    }

    /// Checks that an exec can be started.
    ///
    /// # Errors
    /// 404, also if the container has ended since the exec was created; 409 if the exec has been started before, or if the container is
    /// paused.
    pub async fn exec_check(&self, id: &str) -> Result<ExecInfo> {
        self.await_read(&self.execs.get(id)?.container).await;
        let info = self.execs.get(id)?;
        if info.running || info.exit_code.is_some() {
            return Err(conflict(format!("exec command {id} has already run")));
        }
        let container = self.find(&info.container)?;
        if !container.is_running() {
            return Err(not_found(format!("No such exec instance: {id}")));
        }
        // The new process would also be frozen, and never report its start.
        container.must_not_be_paused(&info.container, "exec")?;
        Ok(info)
    }

    /// Starts an exec.
    ///
    /// # Errors
    /// The errors of [`Engine::exec_check`], and 400 if the program cannot be run.
    pub fn exec_start<'a>(self: &'a Arc<Self>, id: &'a str, orphans: Orphans) -> BoxFuture<'a, Result<AttachStream>> {
        let (engine, id) = (Arc::clone(self), id.to_owned());
        Box::pin(uninterrupted(async move { engine.run_exec(&id, orphans).await }))
    }

    async fn run_exec(&self, id: &str, orphans: Orphans) -> Result<AttachStream> {
        let info = self.exec_check(id).await?;
        let container = self.find(&info.container)?;
        let record = container.info();
        let hostname = if record.config.hostname.is_empty() { &container.id[..12] } else { &record.config.hostname };
        let links: Vec<String> = self.linked(&record).into_iter().flatten().flat_map(|link| link.env).collect();
        let mut env = environment(&record.config, hostname, info.config.tty, &links);
        merge_env(&mut env, &info.config.env);
        let or = |own: &str, other: &str| if own.is_empty() { other.to_owned() } else { own.to_owned() };
        let request = ShimRequest::Exec(ExecRequest {
            id: id.to_owned(),
            args: info.config.cmd.clone(),
            env,
            cwd: or(&info.config.working_dir, &record.config.working_dir),
            user: or(&info.config.user, &record.config.user),
            tty: info.config.tty,
            stdin: info.config.attach_stdin,
            privileged: info.config.privileged,
            host_paths: self.config.defaults.host_programs.paths.clone(),
            console_size: info.config.console_size,
            orphans,
        });
        self.execs.change(id, |e| e.running = true);
        match run(&container.bundle, &request).await {
            Ok((connection, pid)) => {
                self.execs.change(id, |e| e.pid = pid);
                // If the client resized the terminal before it existed, apply the new size now.
                let size = self.execs.get(id)?.config.console_size;
                if size != info.config.console_size
                    && let Some((height, width)) = size
                {
                    let _ =
                        call_shim(&container.bundle, &ShimRequest::Resize { exec: Some(id.to_owned()), height, width }).await;
                }
                let is_probe = self.execs.is_probe(id);
                let started = format!("exec_start: {}", info.config.cmd.join(" "));
                publish(&self.events, is_probe, container.event(&started, [("execID".to_owned(), id.to_owned())]));
                let (stream, ends) = channel();
                let execs = Arc::clone(&self.execs);
                let events = Arc::clone(&self.events);
                let id = id.to_owned();
                let on_exit = move |last: Option<Response>| {
                    let code = match last {
                        Some(Response::Exited(exit)) => exit.code,
                        _ => 137,
                    };
                    execs.change(&id, |e| {
                        e.running = false;
                        e.exit_code = Some(code);
                    });
                    let attributes = [("execID".to_owned(), id.clone()), ("exitCode".to_owned(), code.to_string())];
                    publish(&events, is_probe, container.event("exec_die", attributes));
                };
                pump(connection, ends, OutputEnd::Exec(Box::new(on_exit)));
                Ok(stream)
            }
            Err(e) => {
                self.execs.change(id, |x| {
                    x.running = false;
                    x.exit_code = Some(e.exit_code);
                });
                Err(e.error)
            }
        }
    }

    /// Sends the signals of a closed terminal to an exec, and kills it if it does not end.
    ///
    /// # Errors
    /// 404.
    #[boxed]
    pub async fn exec_hang_up(&self, id: &str) -> Result<()> {
        let container = self.find(&self.execs.get(id)?.container)?;
        // A stopped process receives the first signal only when it continues.
        for signal in [SIGHUP, SIGCONT] {
            self.signal_exec(&container.bundle, id, signal).await;
        }
        let deadline = tokio::time::Instant::now() + HANG_UP_LIMIT;
        while self.execs.get(id).is_ok_and(|exec| exec.running) {
            if tokio::time::Instant::now() > deadline {
                self.signal_exec(&container.bundle, id, SIGKILL).await;
                break;
            }
            tokio::time::sleep(HANG_UP_POLL).await;
        }
        Ok(())
    }

    async fn signal_exec(&self, bundle: &std::path::Path, id: &str, signal: i32) {
        if self.execs.get(id).is_ok_and(|exec| exec.running) {
            // Fails if the process or the container has ended.
            let _ = call_shim(bundle, &ShimRequest::KillExec { exec: id.to_owned(), signal }).await;
        }
    }

    /// Sets the terminal size of an exec.
    ///
    /// # Errors
    /// 400 if the exec could not be started, 404, also if it has ended, 409 if its container is not running.
    #[boxed]
    pub async fn exec_resize(&self, id: &str, height: u16, width: u16) -> Result<()> {
        let info = self.exec(id)?;
        let container = self.find(&info.container)?;
        if !container.is_running() {
            return Err(conflict(format!("container {} is not running", container.id)));
        }
        must_not_have_ended(&info)?;
        // Clients often send the size before the process has started. Store it, so that the terminal is created with
        // this size.
        self.execs.change(id, |e| e.config.console_size = Some((height, width)));
        let request = ShimRequest::Resize { exec: Some(id.to_owned()), height, width };
        // Ignore errors: the terminal may not exist yet, or may be closed already.
        let _ = call_shim(&container.bundle, &request).await;
        Ok(())
    }

    /// Sets the terminal size of a container.
    ///
    /// # Errors
    /// 404, or 409 if the container is not running.
    #[boxed]
    pub async fn resize(&self, target: &str, height: u16, width: u16) -> Result<()> {
        let container = self.find(target)?;
        if !container.is_running() {
            return Err(conflict(format!("cannot resize a stopped container: container {} is not running", container.id)));
        }
        let _ = call_shim(&container.bundle, &ShimRequest::Resize { exec: None, height, width }).await;
        let attributes = [("height".to_owned(), height.to_string()), ("width".to_owned(), width.to_string())];
        self.container_event(&container, "resize", attributes);
        Ok(())
    }
}

/// True if the container's files must contain a part of `user[:group]`. Numbers need no entry.
fn is_named(user: &str) -> bool {
    user.split(':').any(|part| !part.is_empty() && part.parse::<u32>().is_err())
}

/// Fails if the process of an exec has ended, or has never run. The texts are Docker's.
fn must_not_have_ended(exec: &ExecInfo) -> Result<()> {
    match (exec.exit_code, exec.pid) {
        (None, _) => Ok(()),
        (Some(_), 0) => Err(invalid("exec process is not started")),
        (Some(_), _) => Err(not_found(format!("process does not exist {}: not found", exec.id))),
    }
}

/// Publishes an event of an exec. Those of health checks have a separate history, because they are frequent.
fn publish(events: &EventLog, is_probe: bool, event: Event) {
    if is_probe { events.publish_health_check(event) } else { events.publish(event) }
}

/// Sends an exec request and waits until the process has started.
async fn run(bundle: &std::path::Path, request: &ShimRequest) -> std::result::Result<(ShimConnection, i32), StartError> {
    let failed = |e: std::io::Error| internal("send a request to the shim", e);
    let mut connection = ShimConnection::open(bundle).await.map_err(failed)?;
    connection.send(request).await.map_err(failed)?;
    loop {
        match connection.next().await.map_err(failed)? {
            Frame::Message(Response::Started { pid }) => return Ok((connection, pid)),
            Frame::Message(Response::Failed { message, reason }) => return Err(StartError::of_exec(&message, reason)),
            Frame::Message(other) => {
                return Err(internal("exec", format!("unexpected response of the shim: {other:?}")).into());
            }
            Frame::Output(..) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::Code;

    #[test]
    fn only_names_of_users_are_looked_up() {
        assert!(["www", "www:7", "7:www"].into_iter().all(is_named));
        assert!(!["", "7", "7:7", "7:", ":7"].into_iter().any(is_named));
    }

    #[test]
    fn terminal_of_an_ended_exec_has_no_size() {
        let error =
            |exit_code, pid| must_not_have_ended(&ExecInfo { exit_code, pid, ..ExecInfo::default() }).err().map(|e| e.code);
        // A size that is set before the start is used for the new terminal.
        assert_eq!((error(None, 0), error(None, 7)), (None, None));
        assert_eq!(error(Some(127), 0), Some(Code::InvalidArgument));
        assert_eq!(error(Some(0), 7), Some(Code::NotFound));
    }
}
