//! Starts, configures and ends the process of the entry, for the daemon.
//!
//! ```text
//!            a host name exists             connected                 status
//!   no process ─────────────► starting ─────────────► configuring ◄──────────► serving
//!        ▲                        ▲                        │                      │
//!        │                        └──── connection lost, or another release ──────┤
//!        └─────────────────────────────── no host name is left ──────────────────┘
//! ```
//!
//! The process outlives the daemon. A new daemon connects to it, and sends only files that it does not have. The daemon has copies of
//! the listening sockets, so connections wait while there is no process. See [`crate::successor`] for the change to another release.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::{Arc, Mutex as StdMutex, MutexGuard};
use std::time::Duration;

use skep_types::backoff::Backoff;
use skep_types::edits::EDITS_FORMAT;
use skep_types::entry::{EntryFiles, EntryView, Route};
use skep_types::host::{LogOptions, LogRecord};
use skep_types::metrics::ResponseCounts;
use skep_types::sync::lock;
use skep_types::{FileId, ServiceId};
use tokio::net::UnixStream;
use tokio::sync::{Mutex, mpsc, watch};

use crate::control::{self, Command, Edit, Inbox, Status, Update};
use crate::failing::Failing;
use crate::holder;
use crate::ports::PortErrors;
use crate::requests::RequestLog;
use crate::successor::{FormerProcess, Predecessor, Reports};

/// Name of the control socket.
const SOCKET: &str = "control.sock";
/// First and longest delay before the process is started again. The delay doubles until the process has applied a configuration.
const RESTART: Backoff = Backoff { first: Duration::from_millis(100), max: Duration::from_secs(10) };
/// Timeout for the first message of the process, which it sends as soon as it runs.
const GREETING: Duration = Duration::from_secs(10);

/// File with the error output of the process.
const ERRORS: &str = "process.err";
/// Max bytes of this file in an error text.
const MAX_ERROR: u64 = 400;

/// Starts the process. Its standard input is a listening control socket, and its error output a file.
pub type Launch = Box<dyn Fn(OwnedFd, File) -> io::Result<()> + Send + Sync>;

/// Configuration for the entry. The addresses of the tasks are those that this host can reach.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EntryInput {
    /// Routes, certificates and answers.
    pub view: EntryView,
    /// Files that the view names, as far as they are known.
    pub files: EntryFiles,
}

#[derive(Debug, Default)]
pub(crate) struct Target {
    /// Incremented with each change. 0 until the first configuration: then it is unknown whether an entry is needed.
    number: u64,
    /// `None` if no host name exists.
    input: Option<Arc<EntryInput>>,
}

#[derive(Debug, Default)]
struct State {
    /// Number of the last configuration that is in effect. Without a process, any configuration is.
    applied: u64,
    /// Reason why the process does not run.
    failure: String,
    ports: PortErrors,
    rejected: Vec<String>,
    responses: ResponseCounts,
}

/// The process of the entry, as seen by the daemon. It continues when this value is dropped.
#[derive(Debug)]
pub struct EntryProcess {
    target: watch::Sender<Target>,
    state: watch::Receiver<State>,
    requested: Mutex<watch::Receiver<Vec<ServiceId>>>,
    failing: Mutex<Failing<Route>>,
    requests: Arc<RequestLog>,
}

/// Data of the task that follows the process.
struct Supervisor {
    /// Directory of the control socket.
    dir: PathBuf,
    /// Release of this daemon.
    version: String,
    launch: Launch,
    target: watch::Receiver<Target>,
    state: watch::Sender<State>,
    /// Services without tasks for which requests wait.
    requested: watch::Sender<Vec<ServiceId>>,
    requests: Arc<RequestLog>,
    /// The listening sockets of the process.
    sockets: BTreeMap<u16, OwnedFd>,
    /// Processes of other releases, which end when this one serves clients.
    predecessors: Vec<Predecessor>,
}

impl EntryProcess {
    /// Begins to follow the process. Nothing is started or ended before the first call of [`Self::apply`].
    #[must_use]
    pub fn new(dir: PathBuf, version: String, launch: Launch) -> Self {
        let (target, wanted) = watch::channel(Target::default());
        let (sender, state) = watch::channel(State::default());
        let (sender_of_requested, requested) = watch::channel(Vec::new());
        let requests = Arc::<RequestLog>::default();
        let supervisor = Supervisor {
            dir,
            version,
            launch,
            target: wanted,
            state: sender,
            requested: sender_of_requested,
            requests: Arc::clone(&requests),
            sockets: BTreeMap::new(),
            predecessors: Vec::new(),
        };
        tokio::spawn(supervisor.run());
        Self { target, state, requested: Mutex::new(requested), failing: Mutex::default(), requests }
    }

    /// Returns the latest requests to a host name, or all of them if it is empty.
    #[must_use]
    pub fn requests(&self, host: &str, options: LogOptions) -> mpsc::Receiver<LogRecord> {
        Arc::clone(&self.requests).read(host.to_owned(), options)
    }

    /// Returns the numbers of responses, which are a few seconds old.
    #[must_use]
    pub fn responses(&self) -> ResponseCounts {
        self.state.borrow().responses.clone()
    }

    /// Returns the services that have answered mostly with errors since the previous calls.
    pub async fn failing_services(&self) -> Vec<String> {
        let mut failing = self.failing.lock().await;
        let input = self.target.borrow().input.clone();
        let counts = self.responses();
        let routes = input.iter().flat_map(|input| &input.view.routes);
        // Without tasks and in maintenance, the entry itself answers with errors.
        let served = routes.filter(|route| !route.backends.is_empty() && route.rules.page().is_none());
        let services = served
            .map(|route| (route.service.as_str(), (route.clone(), counts.get(&route.service).copied().unwrap_or_default())));
        failing.judge(services.collect(), std::time::Instant::now())
    }

    /// Sets the configuration, and waits until it is in effect. `None` ends the process after its current requests. The
    /// configuration is also applied if the caller stops waiting.
    pub async fn apply(&self, input: Option<EntryInput>) {
        let mut number = 0;
        self.target.send_if_modified(|target| {
            let is_new = target.number == 0 || target.input.as_deref() != input.as_ref();
            if is_new {
                *target = Target { number: target.number + 1, input: input.map(Arc::new) };
            }
            number = target.number;
            is_new
        });
        // Fails only if the runtime is shutting down.
        let _ = self.state.clone().wait_for(|state| state.applied >= number).await;
    }

    /// Waits for requests to services that have no task. Returns these services, and returns them again every second while requests wait.
    pub async fn requested_services(&self) -> Vec<ServiceId> {
        let mut requested = self.requested.lock().await;
        match requested.changed().await {
            Ok(()) => requested.borrow_and_update().clone(),
            // The runtime is shutting down.
            Err(_) => std::future::pending().await,
        }
    }

    /// Returns the problems of the entry in one line, such as `port 443 is in use by nginx (pid 812)`. Empty if there are none.
    pub async fn error(&self) -> String {
        let (mut problems, ports) = {
            let state = self.state.borrow();
            let failure = Some(state.failure.clone()).filter(|failure| !failure.is_empty());
            (failure.into_iter().chain(state.rejected.iter().cloned()).collect::<Vec<_>>(), state.ports.clone())
        };
        if !ports.is_empty() {
            let describe = move || ports.iter().map(|(port, error)| holder::describe(*port, error)).collect::<Vec<_>>();
            problems.extend(tokio::task::spawn_blocking(describe).await.unwrap_or_default());
        }
        problems.join("; ")
    }
}

impl Supervisor {
    async fn run(mut self) {
        let mut delay = Duration::ZERO;
        // An error means that the daemon is ending.
        while self.target.wait_for(|target| target.number > 0).await.is_ok() {
            if let Ok(stream) = UnixStream::connect(self.dir.join(SOCKET)).await {
                if self.follow(stream).await {
                    delay = Duration::ZERO;
                }
                if self.target.has_changed().is_err() {
                    return;
                }
                continue;
            }
            let (number, is_needed) = {
                let target = self.target.borrow_and_update();
                (target.number, target.input.is_some())
            };
            if !is_needed {
                delay = Duration::ZERO;
                self.sockets.clear();
                self.predecessors.clear();
                self.state.send_replace(State { applied: number, ..State::default() });
                if self.target.changed().await.is_err() {
                    return;
                }
                continue;
            }
            self.pause(delay).await;
            delay = RESTART.after(delay);
            if let Err(e) = self.start() {
                tracing::warn!(error = %e, "entry: cannot start the process, retrying");
                let failure = format!("the entry cannot be started: {e}");
                self.state.send_replace(State { applied: number, failure, ..State::default() });
            }
        }
    }

    /// Waits before the process is started again. Meanwhile, new configurations are in effect at once.
    async fn pause(&mut self, delay: Duration) {
        let mut end = pin!(tokio::time::sleep(delay));
        loop {
            tokio::select! {
                () = end.as_mut() => return,
                changed = self.target.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    let number = self.target.borrow().number;
                    self.state.send_modify(|state| state.applied = number);
                }
            }
        }
    }

    /// Starts the process.
    fn start(&self) -> io::Result<()> {
        std::fs::create_dir_all(&self.dir)?;
        std::fs::set_permissions(&self.dir, std::fs::Permissions::from_mode(0o700))?;
        let path = self.dir.join(SOCKET);
        remove(&path)?;
        let listener = std::os::unix::net::UnixListener::bind(&path)?;
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600))?;
        (self.launch)(listener.into(), File::create(self.dir.join(ERRORS))?)
    }

    /// Returns the reason why the process has ended.
    fn last_error(&self) -> String {
        let mut text = Vec::new();
        // Without the file, there is no reason to report.
        let _ = File::open(self.dir.join(ERRORS)).and_then(|file| file.take(MAX_ERROR).read_to_end(&mut text));
        match String::from_utf8_lossy(text.trim_ascii()) {
            text if text.is_empty() => "the entry ended without a message".to_owned(),
            text => format!("the entry ended: {}", text.replace('\n', " ")),
        }
    }

    /// Configures a running process until it ends or is no longer needed. Returns true if it has applied a configuration.
    async fn follow(&mut self, stream: UnixStream) -> bool {
        let mut inbox = Inbox::default();
        let greeting = tokio::time::timeout(GREETING, inbox.receive::<Status>(&stream)).await;
        let Ok(Ok((greeting, sockets))) = greeting else {
            let failure = self.last_error();
            tracing::warn!(error = failure, "entry: the process does not answer, retrying");
            let number = self.target.borrow().number;
            self.state.send_replace(State { applied: number, failure, ..State::default() });
            return false;
        };
        self.requests.extend_with_all(greeting.requests);
        if greeting.is_stopping {
            self.stop(&stream, &mut inbox).await;
            return true;
        }
        let missing = self.sockets.iter().filter(|(port, _)| !greeting.sockets.contains(port));
        let (ports, attached): (Vec<u16>, Vec<_>) = missing.map(|(port, socket)| (*port, socket.as_fd())).unzip();
        if !ports.is_empty() && control::send(&stream, &Command::Listen(ports), &attached).await.is_err() {
            return false;
        }
        self.sockets.extend(greeting.sockets.into_iter().zip(sockets));
        let held = HeldFiles::new(greeting.files);
        let is_outdated = greeting.version != self.version;
        let mut has_applied = false;
        let end = {
            let configure = configure(&stream, &mut self.target, &held, is_outdated, greeting.edits_format);
            let observe = async {
                while let Ok((mut status, sockets)) = inbox.receive::<Status>(&stream).await {
                    self.sockets.extend(status.sockets.iter().copied().zip(sockets));
                    held.follow(&status);
                    if status.applied > 0 {
                        has_applied = true;
                        self.predecessors.clear();
                    }
                    if !status.requested.is_empty() {
                        self.requested.send_replace(std::mem::take(&mut status.requested));
                    }
                    self.requests.extend(std::mem::take(&mut status.requests));
                    self.state.send_modify(|state| state.update(status));
                }
            };
            tokio::select! {
                end = configure => end,
                () = observe => End::Lost,
            }
        };
        match end {
            End::Lost => {}
            End::Unneeded => {
                self.sockets.clear();
                self.predecessors.clear();
                self.stop(&stream, &mut inbox).await;
            }
            End::Outdated => {
                tracing::info!(version = greeting.version, "entry: replacing the process of another release");
                let former = FormerProcess { stream, inbox, held };
                let reports = Reports { requested: self.requested.clone(), requests: Arc::clone(&self.requests) };
                let retired = Predecessor::retire(former, self.target.clone(), reports).await;
                // An error means that the process has already ended.
                self.predecessors.extend(retired);
                self.forget();
            }
        }
        has_applied
    }

    /// Removes the control socket of a process that ends. The next process has its own.
    fn forget(&self) {
        if let Err(error) = remove(&self.dir.join(SOCKET)) {
            tracing::warn!(%error, "entry: cannot remove the control socket of the former process");
        }
    }

    /// Ends a process after its current requests. Returns when it accepts no more connections.
    async fn stop(&self, stream: &UnixStream, inbox: &mut Inbox) {
        // An error means that the process has already ended.
        if control::send(stream, &Command::Stop, &[]).await.is_ok() {
            let closed = async { while inbox.receive::<Status>(stream).await.is_ok_and(|(status, _)| !status.is_stopping) {} };
            let _ = tokio::time::timeout(GREETING, closed).await;
        }
        self.forget();
    }
}

impl State {
    /// Takes the state of the process over.
    fn update(&mut self, status: Status) {
        warn(self, &status);
        // A process that has just started reports 0.
        let applied = self.applied.max(status.applied);
        *self = Self {
            applied,
            failure: String::new(),
            ports: status.ports,
            rejected: status.rejected,
            responses: if status.is_brief { std::mem::take(&mut self.responses) } else { status.responses },
        };
    }
}

/// Reason why the daemon no longer configures a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    /// The process or the daemon ends.
    Lost,
    /// No host name is left.
    Unneeded,
    /// A process of this release can replace it.
    Outdated,
}

/// Files that a process has.
#[derive(Debug)]
pub(crate) struct HeldFiles(StdMutex<BTreeSet<FileId>>);

impl HeldFiles {
    fn new(files: Vec<FileId>) -> Self {
        Self(StdMutex::new(files.into_iter().collect()))
    }

    fn get(&self) -> MutexGuard<'_, BTreeSet<FileId>> {
        // The set is replaced as a whole.
        lock(&self.0)
    }

    pub(crate) fn follow(&self, status: &Status) {
        if !status.is_brief {
            *self.get() = status.files.iter().copied().collect();
        }
    }

    /// True if the daemon has all files that the process uses. After its start, it gets them from the managers.
    fn are_known(&self, input: &EntryInput) -> bool {
        let held = self.get();
        input.view.files().all(|id| !held.contains(&id) || input.files.contains_key(&id))
    }
}

/// Sends each configuration to a process. `is_outdated` means that the process ends as soon as another one can have the same files.
async fn configure(
    stream: &UnixStream,
    target: &mut watch::Receiver<Target>,
    held: &HeldFiles,
    is_outdated: bool,
    edits_format: u32,
) -> End {
    let mut base: Option<Arc<EntryInput>> = None;
    loop {
        let is_replaceable = |input: &EntryInput| is_outdated && held.are_known(input);
        if target.borrow().input.as_deref().is_some_and(is_replaceable) {
            return End::Outdated;
        }
        match send_latest(stream, target, held, base.as_deref()).await {
            Ok(sent) => base = (edits_format == EDITS_FORMAT).then_some(sent),
            Err(end) => return end,
        }
        if target.changed().await.is_err() {
            return End::Lost;
        }
    }
}

/// Sends the latest configuration to a process, with the files that it does not have, and returns it. With the previous one as
/// `base`, only the differences are sent.
pub(crate) async fn send_latest(
    stream: &UnixStream,
    target: &mut watch::Receiver<Target>,
    held: &HeldFiles,
    base: Option<&EntryInput>,
) -> Result<Arc<EntryInput>, End> {
    let (number, input) = {
        let target = target.borrow_and_update();
        (target.number, target.input.clone())
    };
    let input = input.ok_or(End::Unneeded)?;
    let mut files = Vec::new();
    if base.is_none_or(|base| base.files != input.files || !base.view.has_same_files(&input.view)) {
        let held = held.get();
        // The process may not have reported yet that it has dropped a file.
        let is_held = |id: &FileId| held.contains(id) && base.is_none_or(|base| base.files.contains_key(id));
        files.extend(input.files.iter().filter(|(id, _)| !is_held(id)).map(|(id, file)| (*id, file.clone())));
    }
    let update = Update { number, view: input.view.clone(), files };
    let command = match base {
        Some(base) => Command::Edit(Box::new(Edit::new(&base.view, update))),
        None => Command::Apply(Box::new(update)),
    };
    control::send(stream, &command, &[]).await.map_err(|_| End::Lost)?;
    Ok(input)
}

/// Writes new problems to the log.
fn warn(known: &State, status: &Status) {
    for (port, error) in status.ports.iter().filter(|(port, _)| !known.ports.contains_key(port)) {
        tracing::warn!(port, error, "entry: cannot listen, retrying");
    }
    for error in status.rejected.iter().filter(|error| !known.rejected.contains(error)) {
        tracing::warn!(error, "entry: a file is left out");
    }
}

fn remove(path: &Path) -> io::Result<()> {
    match std::fs::remove_file(path) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => Err(e),
        _ => Ok(()),
    }
}
