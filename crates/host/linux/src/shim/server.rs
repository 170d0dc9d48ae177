//! Event loop of the shim: its socket, its processes and their output.

use std::collections::BTreeMap;
use std::io::Write;
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use skep_host_api::shim::{Exit, Orphans, PROTOCOL, Response, SOCKET_FILE, ShimConfig, ShimRequest};

use super::client::{ClientFrame, ClientRole, ShimClient};
use super::fence::Fence;
use super::launch::Created;
use super::log::ContainerLog;
use super::output::{blocked, is_over, pump};
use super::revive::{self, Kept};
use super::session::{KILLING, MAX_STDIN, ProcessSession};
use super::syncs::SyncTraps;
use super::{ShimError, ShimStartError, exec, executed, launch};
use crate::cgroup;

/// Max number of connections: attached clients, execs (health checks included) and those of the daemon.
const MAX_CLIENTS: usize = 256;
/// Interval for reaping orphaned processes of a container without a PID namespace of its own.
const ORPHANS: Duration = Duration::from_secs(1);
/// Time limit for the last output to reach slow clients after the container has ended.
const FAREWELL: Duration = Duration::from_secs(5);
/// Interval for sending that output to clients without a time limit. Each round fills their socket.
const LAST_OUTPUT_POLL: Duration = Duration::from_millis(50);

/// Time without any event after which the shim returns memory that it used for the last ones.
const QUIET: Duration = Duration::from_secs(2);

/// Listens on the bundle's socket.
pub(crate) fn listen(bundle: &Path) -> Result<UnixListener, ShimError> {
    let path = bundle.join(SOCKET_FILE);
    let _ = std::fs::remove_file(&path);
    let listener = UnixListener::bind(&path).map_err(|e| ShimError::new(&format!("listen on {}", path.display()), e))?;
    listener.set_nonblocking(true).map_err(|e| ShimError::new("make the socket non-blocking", e))?;
    Ok(listener)
}

pub(crate) struct ShimServer {
    bundle: PathBuf,
    config: ShimConfig,
    listener: UnixListener,
    container: Created,
    started: bool,
    init: ProcessSession,
    execs: BTreeMap<String, ProcessSession>,
    pending: Vec<exec::Pending>,
    clients: Vec<ShimClient>,
    log: Option<ContainerLog>,
    /// Files of a started container that the daemon may ask to restore.
    kept: Kept,
    /// True if there may be children that no session waits for.
    strays: bool,
    /// True if the container uses the PID namespace of the host or of another container. The kernel then neither kills its processes when
    /// the first one ends, nor reaps them.
    shares_pids: bool,
    fence: Fence,
    syncs: SyncTraps,
}

/// Owner of a polled descriptor.
#[derive(Clone, Copy)]
enum PollSource {
    Listener,
    Client(usize),
    Other,
}

impl ShimServer {
    pub(crate) fn new(
        bundle: &Path,
        config: ShimConfig,
        listener: UnixListener,
        container: Created,
        init: ProcessSession,
        syncs: SyncTraps,
    ) -> Self {
        let log = config.log.clone().map(ContainerLog::open);
        let namespaces = config.spec["linux"]["namespaces"].as_array().map(Vec::as_slice).unwrap_or_default();
        let shares_pids = !namespaces.iter().any(|ns| ns["type"] == "pid" && ns["path"].is_null());
        let fence = Fence::new(config.spec["linux"]["cgroupsPath"].as_str().unwrap_or_default(), bundle);
        Self {
            bundle: bundle.to_owned(),
            config,
            listener,
            container,
            started: false,
            init,
            execs: BTreeMap::new(),
            pending: Vec::new(),
            clients: Vec::new(),
            log,
            kept: Kept::default(),
            strays: false,
            shares_pids,
            fence,
            syncs,
        }
    }

    /// Runs until the container has ended and all clients have been notified.
    pub(crate) fn run(mut self) {
        revive::listen_for_requests();
        let mut is_small = false;
        // Time of the start, until the shim has left the daemon's group.
        let mut started_at = None;
        while !is_over(&self.init) || self.awaits_supervisors() {
            let ready = self.wait((self.started && !is_small).then_some(QUIET));
            if revive::is_requested() {
                self.revive();
            }
            // Not at once: with cgroup v2, this takes about 10 ms, and short containers would end later.
            if started_at.take_if(|at: &mut Instant| at.elapsed() >= QUIET).is_some() {
                crate::share::leave_daemon();
            }
            if ready.is_empty() && self.started && !is_small {
                // In this order, because each of them uses what the next one releases.
                crate::memory::release_stack();
                crate::memory::trim();
                crate::memory::release_code();
            }
            is_small = ready.is_empty();
            let was_started = self.started;
            self.serve(&ready);
            if self.started && !was_started {
                started_at = Some(Instant::now());
            }
            if self.started {
                self.fence.enforce();
            }
            if let Some(signal) = self.fence.take_signal() {
                // Fails if it has just ended.
                let _ = self.signal(signal);
            }
            self.syncs.serve(&self.config.synced_mounts);
            self.move_output();
            self.check_processes();
        }
        self.end();
    }

    /// Waits for events and returns the sources that are ready.
    fn wait(&self, limit: Option<Duration>) -> Vec<PollSource> {
        let mut sources = vec![PollSource::Listener];
        let mut fds = vec![PollFd::new(&self.listener, PollFlags::IN)];
        for (index, client) in self.clients.iter().enumerate() {
            let mut flags = PollFlags::empty();
            if !self.input_is_full(client) {
                flags |= PollFlags::IN;
            }
            if client.wants_write() {
                flags |= PollFlags::OUT;
            }
            sources.push(PollSource::Client(index));
            fds.push(PollFd::new(client.stream(), flags));
        }
        fds.extend(self.syncs.sources().map(|fd| PollFd::from_borrowed_fd(fd, PollFlags::IN)));
        let helpers: Vec<_> = self.pending.iter().filter_map(|pending| pending.helper.pidfd()).collect();
        let mut tick = limit;
        let mut at_most = |d: Duration| tick = Some(tick.map_or(d, |t| t.min(d)));
        for helper in &helpers {
            fds.push(PollFd::new(helper, PollFlags::IN));
        }
        if helpers.len() < self.pending.len() {
            at_most(Duration::from_millis(5));
        }
        self.fence.patience().into_iter().for_each(&mut at_most);
        if self.strays {
            at_most(Duration::from_millis(20));
        }
        if self.shares_pids {
            at_most(ORPHANS);
        }
        for session in std::iter::once(&self.init).chain(self.execs.values()) {
            if session.exited.is_some() {
                // Only the rest of its output is missing, or another process still holds its pipe.
                at_most(Duration::from_millis(20));
            } else {
                fds.push(PollFd::new(&session.pidfd, PollFlags::IN));
            }
            if session.kill_at.is_some() {
                at_most(ORPHANS);
            }
            if blocked(session, &self.clients) {
                at_most(Duration::from_millis(500));
            } else {
                for fd in [&session.streams.stdout, &session.streams.stderr].into_iter().flatten() {
                    fds.push(PollFd::new(fd, PollFlags::IN));
                }
            }
            if !session.stdin_buffer.is_empty()
                && let Some(fd) = session.streams.stdin.as_ref()
            {
                fds.push(PollFd::new(fd, PollFlags::OUT));
            }
        }
        sources.resize(fds.len(), PollSource::Other);
        let limit = tick
            .map(|d| Timespec { tv_sec: i64::try_from(d.as_secs()).unwrap_or(i64::MAX), tv_nsec: i64::from(d.subsec_nanos()) });
        // An interrupted poll counts as one without events.
        let _ = poll(&mut fds, limit.as_ref());
        let ready = |fd: &PollFd<'_>| !fd.revents().is_empty();
        fds.iter().zip(sources).filter(|(fd, _)| ready(fd)).map(|(_, source)| source).collect()
    }

    /// Creates the socket and the files again after they were deleted. Execs fail if this is not possible, but the container goes on.
    fn revive(&mut self) {
        let _ = self.kept.restore();
        if let Ok(listener) = revive::make_dir(&self.bundle).map_err(|_| ()).and_then(|()| listen(&self.bundle).map_err(|_| ()))
        {
            self.listener = listener;
            let _ = self.syncs.listen(&self.bundle, &self.config);
        }
    }

    fn input_is_full(&self, client: &ShimClient) -> bool {
        let ClientRole::Attached { exec, stdin: true, .. } = &client.role else { return false };
        let session = exec.as_ref().map_or(Some(&self.init), |id| self.execs.get(id));
        session.is_some_and(|s| s.stdin_buffer.len() > MAX_STDIN)
    }

    fn serve(&mut self, ready: &[PollSource]) {
        for source in ready {
            match source {
                PollSource::Listener => self.accept(),
                PollSource::Client(index) => {
                    if let Some(client) = self.clients.get_mut(*index) {
                        client.flush();
                        client.fill();
                    }
                    self.answer(*index);
                }
                PollSource::Other => {}
            }
        }
        let gone: Vec<ClientRole> = self.clients.extract_if(.., |c| c.is_done()).map(|c| c.role).collect();
        for role in gone {
            match role {
                ClientRole::Attached { exec: None, stdin: true, .. } => self.init.stdin_ends |= self.config.stdin_once,
                // No other client can attach to an exec. It may hold a lock until its input ends.
                ClientRole::Attached { exec: Some(id), stdin: true, .. } => {
                    self.execs.get_mut(&id).into_iter().for_each(|exec| exec.stdin_ends = true);
                }
                // The daemon has ended during a health check, so its timeout would never come.
                ClientRole::Attached { exec: Some(id), .. } => {
                    if let Some(check) = self.execs.get_mut(&id).filter(|exec| exec.orphans == Orphans::Killed) {
                        // Fails if it has ended.
                        let _ = check.signal(libc::SIGKILL);
                    }
                }
                _ => {}
            }
        }
        self.init.feed();
        self.execs.values_mut().for_each(ProcessSession::feed);
    }

    fn accept(&mut self) {
        while let Ok((stream, _)) = self.listener.accept() {
            if self.clients.len() < MAX_CLIENTS
                && let Ok(client) = ShimClient::new(stream)
            {
                self.clients.push(client);
            }
        }
    }

    fn answer(&mut self, index: usize) {
        while let Some(frame) = self.clients.get_mut(index).and_then(ShimClient::take_frame) {
            match frame {
                ClientFrame::Request(request) => {
                    let response = self.carry_out(index, request);
                    if let (Some(client), Some(response)) = (self.clients.get_mut(index), response) {
                        client.answer(&response);
                    }
                }
                ClientFrame::Stdin(bytes) => self.input(index, |s| s.stdin_buffer.extend_from_slice(&bytes)),
                ClientFrame::StdinEnd => self.input(index, |s| s.stdin_ends = true),
            }
        }
    }

    fn input(&mut self, index: usize, give: impl FnOnce(&mut ProcessSession)) {
        let Some(ClientRole::Attached { exec, stdin: true, .. }) = self.clients.get(index).map(|c| &c.role) else { return };
        let session = match exec {
            Some(id) => self.execs.get_mut(id),
            None => Some(&mut self.init),
        };
        if let Some(session) = session {
            give(session);
        }
    }

    fn carry_out(&mut self, index: usize, request: ShimRequest) -> Option<Response> {
        let done = |result: std::io::Result<()>| match result {
            Ok(()) => Some(Response::Done),
            Err(e) => Some(Response::Failed { message: e.to_string(), reason: None }),
        };
        let missing = |what: &str| Some(Response::Failed { message: format!("no such {what}"), reason: None });
        match request {
            ShimRequest::Hello => Some(Response::Hello { version: PROTOCOL, pid: self.init.pid, started: self.started }),
            ShimRequest::Start => Some(self.start()),
            ShimRequest::Kill { signal } => done(self.signal(signal)),
            ShimRequest::Lease { until, is_paused } => {
                self.fence.renew(until, is_paused);
                Some(Response::Done)
            }
            ShimRequest::KillAt { signal, at } => {
                self.fence.signal_at(signal, at);
                Some(Response::Done)
            }
            ShimRequest::Freeze { until: Some(until) } => done(self.fence.hold(until)),
            ShimRequest::Freeze { until: None } => done(self.fence.release()),
            ShimRequest::Wait => {
                self.set_role(index, ClientRole::Waiting);
                None
            }
            ShimRequest::Attach { stdin, stdout, stderr } => {
                self.set_role(index, ClientRole::Attached { exec: None, stdin, stdout, stderr });
                if let Some(client) = self.clients.get_mut(index) {
                    client.may_stall = self.config.waits_for_clients;
                }
                Some(Response::Done)
            }
            ShimRequest::Exec(request) => {
                let role =
                    ClientRole::Attached { exec: Some(request.id.clone()), stdin: request.stdin, stdout: true, stderr: true };
                match exec::begin(&self.bundle, &self.config, &self.init, &request) {
                    Ok(pending) => {
                        self.pending.push(pending);
                        self.set_role(index, role);
                        None
                    }
                    Err(e) => Some(e.response()),
                }
            }
            ShimRequest::Resize { exec: None, height, width } => {
                self.init.resize(height, width);
                Some(Response::Done)
            }
            ShimRequest::Resize { exec: Some(id), height, width } => match self.execs.get(&id) {
                Some(session) => {
                    session.resize(height, width);
                    Some(Response::Done)
                }
                None => missing("exec"),
            },
            ShimRequest::KillExec { exec, signal } => match self.execs.get_mut(&exec) {
                Some(session) => done(session.signal(signal)),
                None => missing("exec"),
            },
        }
    }

    fn signal(&mut self, signal: i32) -> std::io::Result<()> {
        if signal == libc::SIGKILL {
            self.fence.kill();
        }
        match &self.container {
            Created::Other(container) if self.started => container.signal(&self.bundle, signal),
            _ => self.init.signal(signal),
        }
    }

    fn set_role(&mut self, index: usize, role: ClientRole) {
        if let Some(client) = self.clients.get_mut(index) {
            client.role = role;
        }
    }

    fn start(&mut self) -> Response {
        if !self.started {
            if self.fence.has_expired() {
                return Response::Failed { message: "the lease of its volumes has ended".to_owned(), reason: None };
            }
            let result = match &mut self.container {
                Created::Own(container) => container.start().map_err(|e| ShimStartError::of_library(&e)),
                Created::Other(container) => container.start(&self.bundle),
            };
            if let Err(e) = result {
                return e.response();
            }
            self.started = true;
            let state = self.config.runtime_root.join(launch::runtime_id(&self.config.id));
            self.kept = Kept::open(&[&self.bundle, &state], self.config.seccomp.as_deref());
            // Other runtimes may keep the program in a sandbox, where its process is not visible.
            if matches!(self.container, Created::Own(_)) {
                executed::wait(self.init.pid, self.config.init || self.init.orphans != Orphans::Unmanaged);
            }
        }
        Response::Started { pid: self.init.pid }
    }

    /// Reads the output of each session until it would block or a client is too slow.
    fn move_output(&mut self) {
        for stderr in [false, true] {
            // The number of rounds is limited, so that a container that writes constantly cannot block the shim's other
            // work.
            for _ in 0..8 {
                if blocked(&self.init, &self.clients) || !pump(&mut self.init, stderr, &mut self.clients, self.log.as_mut()) {
                    break;
                }
            }
            for session in self.execs.values_mut() {
                for _ in 0..8 {
                    if blocked(session, &self.clients) || !pump(session, stderr, &mut self.clients, None) {
                        break;
                    }
                }
            }
        }
    }

    /// Reaps children that no session waits for: helpers of the runtime library, and processes that failed to start. As
    /// zombies they would keep the container's PID namespace alive.
    fn reap_strays(&mut self) {
        // While a helper is running, its process may end before the shim takes it over.
        if !(self.strays || self.shares_pids) || !self.pending.is_empty() {
            return;
        }
        let skip: Vec<i32> = std::iter::once(&self.init).chain(self.execs.values()).map(|s| s.pid).collect();
        // The kernel's own list, so that processes which are waited for elsewhere can be skipped.
        let list = std::fs::read_to_string("/proc/thread-self/children").unwrap_or_default();
        self.strays = false;
        for pid in list.split_whitespace().filter_map(|p| p.parse().ok()).filter(|p| !skip.contains(p)) {
            let id = rustix::process::Pid::from_raw(pid);
            // A process that is still running is checked again in the next round.
            let is_running = matches!(rustix::process::waitpid(id, rustix::process::WaitOptions::NOHANG), Ok(None));
            // Orphans may run for as long as the container.
            self.strays |= is_running && !self.shares_pids;
        }
    }

    /// True while killing all processes at once would leave orphans to the first process of another container.
    fn awaits_supervisors(&self) -> bool {
        let is_recent = self.init.exited.is_some_and(|(_, at)| at.elapsed() < KILLING);
        self.shares_pids && is_recent && (!self.pending.is_empty() || self.execs.values().any(ProcessSession::is_supervising))
    }

    fn check_processes(&mut self) {
        self.init.reap();
        if self.awaits_supervisors() {
            for exec in self.execs.values_mut().filter(|exec| exec.is_supervising()) {
                // Fails if it has just ended.
                let _ = exec.signal(libc::SIGKILL);
            }
        } else if self.shares_pids && self.init.exited.is_some() {
            crate::host::kill_all(&cgroup::processes(self.config.spec["linux"]["cgroupsPath"].as_str().unwrap_or_default()));
        }
        let finished: Vec<_> = self.pending.extract_if(.., |pending| pending.helper.reap()).collect();
        self.strays |= !finished.is_empty();
        for pending in finished {
            self.exec_began(pending);
        }
        self.reap_strays();
        self.execs.values_mut().for_each(ProcessSession::reap);
        let over: Vec<String> = self.execs.iter().filter(|(_, s)| is_over(s)).map(|(id, _)| id.clone()).collect();
        for id in over {
            if let Some(session) = self.execs.remove(&id) {
                let exit = exit_of(&session, false);
                self.notify(Some(&id), &Response::Exited(exit), true);
            }
        }
    }

    fn exec_began(&mut self, pending: exec::Pending) {
        let id = pending.id.clone();
        match exec::finish(&self.config, pending, self.pending.is_empty()) {
            Ok(session) => {
                self.notify(Some(&id), &Response::Started { pid: session.pid }, false);
                // Input may have arrived while the helper was running.
                self.execs.insert(id, session);
            }
            Err(e) => self.notify(Some(&id), &e.response(), true),
        }
    }

    /// Sends a response to all clients that stream a process.
    fn notify(&mut self, id: Option<&str>, response: &Response, last: bool) {
        for client in &mut self.clients {
            if matches!(&client.role, ClientRole::Attached { exec, .. } if exec.as_deref() == id) {
                client.answer(response);
                client.finished |= last;
            }
        }
    }

    /// Ends the shim after its container: cleans up, stores the exit code and notifies the clients.
    fn end(mut self) {
        let cgroup = self.config.spec["linux"]["cgroupsPath"].as_str().unwrap_or_default().to_owned();
        let exit = Exit { is_interrupted: self.fence.has_signalled(), ..exit_of(&self.init, cgroup::oom_killed(&cgroup)) };
        if let Some(log) = &mut self.log {
            log.finish();
        }
        if self.shares_pids {
            cgroup::clear(&cgroup);
        }
        if let Created::Other(container) = &self.container {
            container.delete(&self.bundle);
        }
        launch::cleanup(&self.config);
        // If this fails, the daemon still gets the exit code through the socket, or records that it is unknown.
        let _ = write_exit(&self.config.exit_file, &exit, !self.config.is_transient);
        // Removed now, so that no client connects to a shim that is about to exit.
        let _ = std::fs::remove_file(self.bundle.join(SOCKET_FILE));
        let execs: Vec<String> = self.execs.keys().cloned().collect();
        for id in execs {
            self.notify(Some(&id), &Response::Exited(Exit { code: 137, ..exit.clone() }), true);
        }
        for client in &mut self.clients {
            if !matches!(client.role, ClientRole::Control) && !client.finished {
                client.answer(&Response::Exited(exit.clone()));
            }
            client.finished = true;
        }
        let deadline = Instant::now() + FAREWELL;
        self.clients.retain(|c| !c.is_done());
        while !self.clients.is_empty() && Instant::now() < deadline {
            self.wait(Some(Duration::from_millis(100)));
            self.clients.iter_mut().for_each(ShimClient::flush);
            self.clients.retain(|c| !c.is_done());
        }
        self.clients.retain(|c| c.may_stall);
        while !self.clients.is_empty() {
            // Not `wait`: input that is never read would end it at once.
            std::thread::sleep(LAST_OUTPUT_POLL);
            self.clients.iter_mut().for_each(ShimClient::flush);
            self.clients.retain(|c| !c.is_done());
        }
    }
}

fn exit_of(session: &ProcessSession, oom: bool) -> Exit {
    let at = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Exit {
        code: session.exited.map_or(255, |(code, _)| code),
        oom,
        at: i64::try_from(at.as_nanos()).unwrap_or(i64::MAX),
        pid: session.pid,
        is_interrupted: false,
    }
}

/// Stores the exit code before any client is notified. If it must be durable, the file is synced and renamed, and then the
/// directory is synced.
fn write_exit(path: &Path, exit: &Exit, durable: bool) -> std::io::Result<()> {
    let temporary = path.with_extension("tmp");
    let mut file = std::fs::File::create(&temporary)?;
    file.write_all(&serde_json::to_vec(exit)?)?;
    if durable {
        file.sync_all()?;
    }
    std::fs::rename(&temporary, path)?;
    match path.parent() {
        Some(parent) if durable => std::fs::File::open(parent)?.sync_all(),
        _ => Ok(()),
    }
}
