//! An upgrade of the program while clients send requests. The processes are tasks of this test, and listen on free ports.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use hyper::Version;
use rustls::RootCertStore;
use skep_types::FileId;
use skep_types::entry::{BackendProtocol, EntryCertificate, EntryView};
use tokio::net::TcpStream;

use super::harness::{connect_tls, route};
use super::process::{Processes, daemon, eventually};
use super::*;
use crate::supervisor::EntryInput;

/// Returns a free port.
fn free_port() -> u16 {
    std::net::TcpListener::bind("[::]:0").unwrap().local_addr().unwrap().port()
}

/// Numbers of requests and connections.
#[derive(Default)]
struct Counts {
    answered: AtomicUsize,
    connected: AtomicUsize,
    is_over: AtomicBool,
}

/// Sends requests until the test is over. The connection is used again until a response or HTTP/2 ends it.
async fn send_requests(version: Option<Version>, ports: [u16; 2], roots: RootCertStore, counts: Arc<Counts>) {
    let address = |port: u16| SocketAddr::from(([127, 0, 0, 1], port));
    while !counts.is_over.load(Ordering::Relaxed) {
        let mut client = match version {
            Some(version) => {
                Client::over(connect_tls(address(ports[1]), &roots, "a.test", version).await.unwrap(), version).await
            }
            None => Client::http1(TcpStream::connect(address(ports[0])).await.unwrap()).await,
        };
        counts.connected.fetch_add(1, Ordering::Relaxed);
        while !counts.is_over.load(Ordering::Relaxed) {
            let Some(response) = client.try_open(get("http://a.test/")).await else { break };
            let is_last = response.headers().get(CONNECTION).is_some_and(|value| value == "close");
            assert_eq!(response.status(), StatusCode::OK);
            response.into_body().collect().await.unwrap();
            counts.answered.fetch_add(1, Ordering::Relaxed);
            if is_last {
                break;
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_request_is_lost_when_the_process_is_replaced() {
    let task = TestTask::start("one", Behaviour::Echo).await;
    let ports = [free_port(), free_port()];
    let processes = Processes::serving(&ports);
    let (pem, root) = harness::certificate("a.test");
    let mut roots = RootCertStore::empty();
    roots.add(root).unwrap();
    let certificates = [EntryCertificate { names: vec!["a.test".to_owned()], file: FileId(1) }].into();
    let mut plain = route("a.test", "/", &[&task], BackendProtocol::Http);
    plain.redirects = false;
    let view = EntryView { routes: [plain].into(), certificates, ..EntryView::default() };
    let without_files = EntryInput { view, files: Arc::default() };
    let complete = EntryInput { files: Arc::new([(FileId(1), pem)].into()), ..without_files.clone() };

    let dir = tempfile::tempdir().unwrap();
    let mut entry = daemon(dir.path(), "0", &processes);
    entry.apply(Some(complete.clone())).await;
    let is_listening = || ports.iter().all(|port| std::net::TcpStream::connect(("127.0.0.1", *port)).is_ok());
    eventually("both ports", is_listening).await;
    let counts = Arc::<Counts>::default();
    let versions = [None, Some(Version::HTTP_11), Some(Version::HTTP_2)];
    let clients = versions.map(|version| tokio::spawn(send_requests(version, ports, roots.clone(), Arc::clone(&counts))));
    for (started, version) in [(2, "1"), (3, "2"), (4, "3")] {
        let (_, old) = processes.last();
        drop(entry);
        entry = daemon(dir.path(), version, &processes);
        entry.apply(Some(without_files.clone())).await;
        assert_eq!(processes.started(), started - 1, "the daemon does not have the private key yet");
        entry.apply(Some(complete.clone())).await;
        assert_eq!(processes.started(), started);
        eventually("the old process ends", || old.is_finished()).await;
        let before = counts.answered.load(Ordering::Relaxed);
        eventually("more requests", || counts.answered.load(Ordering::Relaxed) > before + 50).await;
    }
    counts.is_over.store(true, Ordering::Relaxed);
    for client in clients {
        client.await.unwrap();
    }
    assert!(counts.connected.load(Ordering::Relaxed) >= 3 * 4, "each process had connections");
}

#[tokio::test]
async fn connections_wait_while_a_crashed_process_is_started_again() {
    let task = TestTask::start("one", Behaviour::Echo).await;
    let port = free_port();
    let processes = Processes::serving(&[port]);
    let dir = tempfile::tempdir().unwrap();
    let entry = daemon(dir.path(), "1", &processes);
    let view = EntryView { routes: [route("a.test", "/", &[&task], BackendProtocol::Http)].into(), ..EntryView::default() };
    entry.apply(Some(EntryInput { view, files: Arc::default() })).await;
    eventually("the port", || std::net::TcpStream::connect(("127.0.0.1", port)).is_ok()).await;
    processes.kill_last();
    let mut client = Client::http1(TcpStream::connect(("127.0.0.1", port)).await.unwrap()).await;
    assert_eq!(client.send(get("http://a.test/")).await.0, StatusCode::OK);
    // The port is free as soon as no host name is left.
    entry.apply(None).await;
    eventually("a free port", || std::net::TcpListener::bind(("0.0.0.0", port)).is_ok()).await;
}
