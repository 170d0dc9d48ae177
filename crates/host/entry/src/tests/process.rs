//! The daemon's side together with the process. The process is a task of this test, and listens on no ports of the host.

use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use skep_types::entry::{BackendProtocol, EntryCertificate, EntryView};
use skep_types::{FileId, ServiceId};
use tokio::net::UnixListener;
use tokio::sync::watch;
use tokio::task::AbortHandle;

use super::harness::{certificate, route};
use crate::ports::Ports;
use crate::server::Server;
use crate::supervisor::{EntryInput, EntryProcess, Launch};
use crate::threads::Threads;

/// Processes that were started.
#[derive(Default)]
pub(super) struct Processes {
    started: AtomicUsize,
    last: Mutex<Option<(Arc<Server>, AbortHandle)>>,
    /// Ports of the last process.
    ports: Mutex<watch::Sender<Ports>>,
    /// Ports that the processes serve, the first one without encryption.
    ports_to_serve: Vec<u16>,
    /// Tasks that serve the ports of the last process.
    serving: Mutex<Vec<AbortHandle>>,
}

impl Processes {
    /// Returns processes that serve these ports, the first one without encryption.
    pub(super) fn serving(ports: &[u16]) -> Arc<Self> {
        Arc::new(Self { ports_to_serve: ports.to_vec(), ..Self::default() })
    }

    fn launcher(self: &Arc<Self>, version: &'static str) -> Launch {
        let processes = Arc::clone(self);
        Box::new(move |listener: OwnedFd, _| {
            let listener = std::os::unix::net::UnixListener::from(listener);
            listener.set_nonblocking(true)?;
            let (server, listener) =
                (Server::new(Threads::start(2)?).map_err(io::Error::other)?, UnixListener::from_std(listener)?);
            let ports = watch::Sender::new(Ports::default());
            let serve = |(at, port): (usize, &u16)| {
                tokio::spawn(crate::ports::serve(Arc::clone(&server), *port, at > 0, ports.clone())).abort_handle()
            };
            *processes.serving.lock().unwrap() = processes.ports_to_serve.iter().enumerate().map(serve).collect();
            *processes.ports.lock().unwrap() = ports.clone();
            let control = crate::process::control(Arc::clone(&server), listener, version.to_owned(), ports);
            let task = tokio::spawn(control);
            processes.started.fetch_add(1, Ordering::Relaxed);
            *processes.last.lock().unwrap() = Some((server, task.abort_handle()));
            Ok(())
        })
    }

    pub(super) fn started(&self) -> usize {
        self.started.load(Ordering::Relaxed)
    }

    pub(super) fn last(&self) -> (Arc<Server>, AbortHandle) {
        self.last.lock().unwrap().clone().unwrap()
    }

    /// Ends the last process and its sockets.
    pub(super) fn kill_last(&self) {
        self.last().1.abort();
        self.serving.lock().unwrap().iter().for_each(AbortHandle::abort);
        self.ports.lock().unwrap().send_modify(|ports| ports.sockets.clear());
    }

    pub(super) fn has_route(&self, host: &str) -> bool {
        self.last().0.serving.current().routes.find(host, "/").is_some()
    }

    fn has_certificate(&self, host: &str) -> bool {
        self.last().0.serving.current().certificates.find(host).is_some()
    }
}

pub(super) fn daemon(dir: &Path, version: &'static str, processes: &Arc<Processes>) -> EntryProcess {
    EntryProcess::new(dir.join("entry"), version.to_owned(), processes.launcher(version))
}

pub(super) fn input(host: &str) -> EntryInput {
    let certificates = [EntryCertificate { names: vec![host.to_owned()], file: FileId(1) }].into();
    let view =
        EntryView { routes: [route(host, "/", &[], BackendProtocol::Http)].into(), certificates, ..EntryView::default() };
    EntryInput { view, files: Arc::default() }
}

pub(super) async fn eventually(what: &str, met: impl Fn() -> bool) {
    let wait = async {
        while !met() {
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(std::time::Duration::from_secs(30), wait).await.expect(what);
}

#[tokio::test]
async fn process_runs_only_while_host_names_exist() {
    let (dir, processes) = (tempfile::tempdir().unwrap(), Arc::<Processes>::default());
    let entry = daemon(dir.path(), "1", &processes);
    entry.apply(None).await;
    assert_eq!(processes.started(), 0);
    entry.apply(Some(input("a.test"))).await;
    assert!(processes.has_route("a.test"), "the configuration is in effect");
    entry.apply(Some(input("b.test"))).await;
    assert!(processes.has_route("b.test") && !processes.has_route("a.test"));
    entry.apply(None).await;
    let (_, process) = processes.last();
    eventually("the process ends", || process.is_finished()).await;
    assert_eq!(processes.started(), 1);
}

#[tokio::test]
async fn next_daemon_finds_the_process_with_its_certificates() {
    let (dir, processes) = (tempfile::tempdir().unwrap(), Arc::<Processes>::default());
    let entry = daemon(dir.path(), "1", &processes);
    entry.apply(Some(EntryInput { files: Arc::new([(FileId(1), certificate("a.test").0)].into()), ..input("a.test") })).await;
    drop(entry);
    assert!(processes.has_certificate("a.test"));
    let entry = daemon(dir.path(), "1", &processes);
    let mut changed = input("a.test");
    changed.view.routes.put(route("b.test", "/", &[], BackendProtocol::Http));
    entry.apply(Some(changed)).await;
    assert_eq!(processes.started(), 1);
    assert!(
        processes.has_route("b.test") && processes.has_certificate("a.test"),
        "the managers have not sent the key again yet"
    );
    drop(entry);
    // The last host name was removed while no daemon was running.
    daemon(dir.path(), "1", &processes).apply(None).await;
    let (_, process) = processes.last();
    eventually("the process ends", || process.is_finished()).await;
}

#[tokio::test]
async fn crashed_process_is_started_again_with_everything() {
    let (dir, processes) = (tempfile::tempdir().unwrap(), Arc::<Processes>::default());
    let entry = daemon(dir.path(), "1", &processes);
    entry.apply(Some(EntryInput { files: Arc::new([(FileId(1), certificate("a.test").0)].into()), ..input("a.test") })).await;
    processes.last().1.abort();
    eventually("another process", || processes.started() == 2 && processes.has_certificate("a.test")).await;
    assert!(processes.has_route("a.test"));
}

#[tokio::test]
async fn process_of_another_release_is_replaced() {
    let (dir, processes) = (tempfile::tempdir().unwrap(), Arc::<Processes>::default());
    daemon(dir.path(), "1", &processes).apply(Some(input("a.test"))).await;
    let (_, old) = processes.last();
    daemon(dir.path(), "2", &processes).apply(Some(input("a.test"))).await;
    eventually("the old process ends", || old.is_finished()).await;
    assert_eq!(processes.started(), 2);
}

#[tokio::test]
async fn daemon_learns_which_services_are_needed() {
    let (dir, processes) = (tempfile::tempdir().unwrap(), Arc::<Processes>::default());
    let entry = daemon(dir.path(), "1", &processes);
    let mut sleeping = input("a.test");
    sleeping.view.routes.change_each(|route| route.rules.wakes = Some(ServiceId(7)));
    entry.apply(Some(sleeping)).await;
    let (server, _) = processes.last();
    let current = server.serving.current();
    let request = crate::wake::started(&server.serving, current.routes.find("a.test", "/").unwrap());
    let learn = async {
        assert_eq!(entry.requested_services().await, [ServiceId(7)]);
        assert_eq!(entry.requested_services().await, [ServiceId(7)], "the first report may be lost");
    };
    tokio::select! {
        () = learn => {}
        _ = request => panic!("there is no task"),
    }
}

#[tokio::test]
async fn problems_are_described() {
    let (dir, processes) = (tempfile::tempdir().unwrap(), Arc::<Processes>::default());
    let entry = daemon(dir.path(), "1", &processes);
    let other = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = other.local_addr().unwrap().port();
    entry.apply(Some(input("b.test"))).await;
    let ports = processes.ports.lock().unwrap().clone();
    ports.send_modify(|ports| _ = ports.errors.insert(port, "Address already in use".to_owned()));
    entry.apply(Some(EntryInput { files: Arc::new([(FileId(1), b"x".to_vec().into())].into()), ..input("a.test") })).await;
    let text = entry.error().await;
    assert!(text.contains("certificate for a.test: the file contains no certificate; port "), "{text}");
    assert!(text.ends_with(&format!("port {port} is published by a container of this node")), "{text}");
    let broken =
        EntryProcess::new(dir.path().join("other"), "1".to_owned(), Box::new(|_, _| Err(io::Error::other("no memory"))));
    broken.apply(Some(input("a.test"))).await;
    assert_eq!(broken.error().await, "the entry cannot be started: no memory");
}

#[tokio::test]
async fn edits_of_routes_keep_files_their_errors_and_counts() {
    let (dir, processes) = (tempfile::tempdir().unwrap(), Arc::<Processes>::default());
    let entry = daemon(dir.path(), "1", &processes);
    let mut config = input("a.test");
    config.view.certificates.put(EntryCertificate { names: vec!["bad.test".to_owned()], file: FileId(2) });
    entry.apply(Some(config.clone())).await;
    config.files = Arc::new([(FileId(1), certificate("a.test").0), (FileId(2), b"x".to_vec().into())].into());
    entry.apply(Some(config.clone())).await;
    let before = processes.last().0.serving.current();

    config.view.routes.put(route("b.test", "/", &[], BackendProtocol::Http));
    entry.apply(Some(config)).await;
    assert!(processes.has_route("b.test") && processes.has_certificate("a.test"));
    assert_eq!(processes.last().0.serving.current().files_version, before.files_version);
    assert!(entry.error().await.contains("bad.test"));
    before.routes.find("a.test", "/").unwrap().count(hyper::StatusCode::OK);
    eventually("the count arrives", || entry.responses()["web"] == [0, 1, 0, 0, 0]).await;
}
