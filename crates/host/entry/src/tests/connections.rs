//! HTTP/1.1 connections to a task, which each test serves byte by byte.

use skep_types::entry::{BackendProtocol, Route};
use tokio::net::{TcpListener, TcpStream};

use super::harness::{eventually, read_head, route};
use super::*;

pub(super) const GET: &str = "GET / HTTP/1.1\r\nHost: a.test\r\n\r\n";
pub(super) const POST: &str = "POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 4\r\n\r\n";
pub(super) const OK: &str = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";

/// An entry between the connection of a client and the listener of a task.
pub(super) struct Between {
    pub(super) client: TcpStream,
    pub(super) listener: TcpListener,
    entry: Entry,
}

impl Between {
    pub(super) async fn start() -> Self {
        let ((task, listener), mut entry) = (TestTask::manual().await, Entry::start().await);
        entry.route("a.test", "/", &[&task]);
        Self { client: TcpStream::connect(entry.plain).await.unwrap(), listener, entry }
    }

    /// Sends a request that must arrive on a new connection. Returns the task's side, after the headers.
    pub(super) async fn on_new_connection(&mut self, request: &str) -> TcpStream {
        write(&mut self.client, request).await;
        let (mut stream, _) = eventually(self.listener.accept()).await.unwrap();
        assert!(read_head(&mut stream).await);
        stream
    }

    /// Sends a request that must arrive on this connection.
    async fn on(&mut self, stream: &mut TcpStream, request: &str) {
        write(&mut self.client, request).await;
        tokio::select! {
            is_open = read_head(stream) => assert!(is_open, "the entry has closed the connection"),
            _ = self.listener.accept() => panic!("the entry has opened another connection"),
        }
    }
}

pub(super) async fn write(stream: &mut TcpStream, text: &str) {
    stream.write_all(text.as_bytes()).await.unwrap();
}

/// Reads up to and including a text.
pub(super) async fn read_until(stream: &mut TcpStream, end: &str) -> String {
    let mut text = String::new();
    while !text.ends_with(end) {
        text.push(stream.read_u8().await.unwrap_or_else(|e| panic!("{e} before {end:?}: {text:?}")).into());
    }
    text
}

/// Returns everything until the other side closes the connection.
pub(super) async fn rest(stream: &mut TcpStream) -> String {
    let mut bytes = Vec::new();
    // A connection with unread bytes ends with an error.
    let _ = stream.read_to_end(&mut bytes).await;
    String::from_utf8(bytes).unwrap()
}

#[tokio::test]
async fn connection_is_used_again_after_each_kind_of_response() {
    let mut between = Between::start().await;
    let mut task = between.on_new_connection(GET).await;
    let large = format!("HTTP/1.1 200 OK\r\nContent-Length: 40002\r\n\r\n{}ok", "x".repeat(40_000));
    for (response, end) in [
        (OK, "ok"),
        (&large, "ok"),
        ("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n", "ok\r\n0\r\n\r\n"),
        ("HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 204 Nothing New\r\n\r\n", "204 Nothing New\r\n"),
    ] {
        write(&mut task, response).await;
        read_until(&mut between.client, end).await;
        between.on(&mut task, GET).await;
    }
}

#[tokio::test]
async fn bytes_after_a_response_reach_no_client() {
    let mut between = Between::start().await;
    let forged = "HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\nforged";
    for (at_once, later) in [(forged, ""), ("", forged)] {
        let mut task = between.on_new_connection(GET).await;
        write(&mut task, &format!("{OK}{at_once}")).await;
        assert!(!read_until(&mut between.client, "\r\n\r\nok").await.contains("forged"));
        write(&mut task, later).await;
        assert_eq!(rest(&mut task).await, "");
    }
}

#[tokio::test]
async fn idle_connection_is_closed_when_the_task_closes_it() {
    let mut between = Between::start().await;
    let mut task = between.on_new_connection(GET).await;
    write(&mut task, OK).await;
    read_until(&mut between.client, "ok").await;
    task.shutdown().await.unwrap();
    assert_eq!(rest(&mut task).await, "");
    let mut task = between.on_new_connection(&format!("{POST}body")).await;
    read_until(&mut task, "body").await;
}

#[tokio::test]
async fn repeated_request_reaches_a_newer_task_of_its_service_only() {
    for (service, status) in [("web", "200"), ("other", "502")] {
        let mut between = Between::start().await;
        let mut old = between.on_new_connection(GET).await;
        write(&mut old, OK).await;
        read_until(&mut between.client, "\r\n\r\nok").await;
        between.on(&mut old, GET).await;

        let new = TestTask::start("new", Behaviour::Echo).await;
        between.entry.put(Route { service: service.to_owned(), ..route("a.test", "/", &[&new], BackendProtocol::Http) });
        drop((between.listener, old));
        let line = read_until(&mut between.client, "\r\n").await;
        assert!(line.starts_with(&format!("HTTP/1.1 {status}")), "{service}: {line}");
    }
}

#[tokio::test]
async fn only_a_complete_body_looks_complete() {
    for (response, is_complete) in
        [("HTTP/1.0 200 OK\r\n\r\nok", true), ("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n", false)]
    {
        let mut between = Between::start().await;
        let mut task = between.on_new_connection("GET / HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n").await;
        write(&mut task, response).await;
        read_until(&mut between.client, "ok\r\n").await;
        drop(task);
        assert_eq!(rest(&mut between.client).await, if is_complete { "0\r\n\r\n" } else { "" });
    }
}

#[tokio::test]
async fn upload_continues_after_an_early_response() {
    let mut between = Between::start().await;
    let mut task = between.on_new_connection(&format!("{POST}bo")).await;
    write(&mut task, OK).await;
    read_until(&mut between.client, "ok").await;
    write(&mut between.client, "dy").await;
    assert_eq!(rest(&mut task).await, "body");
}

#[tokio::test]
async fn task_learns_that_the_client_is_gone() {
    let streaming = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n";
    for (request, response) in [(GET, ""), (POST, ""), (GET, streaming), (POST, streaming), (POST, OK)] {
        let mut between = Between::start().await;
        let mut task = between.on_new_connection(request).await;
        if !response.is_empty() {
            write(&mut task, response).await;
            read_until(&mut between.client, "ok").await;
        }
        between.client.shutdown().await.unwrap();
        assert_eq!(rest(&mut task).await, "", "{request:?} {response:?}");
    }
}

#[tokio::test]
async fn first_message_of_a_websocket_may_arrive_with_the_headers() {
    let mut between = Between::start().await;
    let upgrade = "Connection: upgrade\r\nUpgrade: websocket\r\n\r\n";
    let mut task = between.on_new_connection(&format!("GET / HTTP/1.1\r\nHost: a.test\r\n{upgrade}")).await;
    write(&mut task, &format!("HTTP/1.1 101 Switching Protocols\r\n{upgrade}first")).await;
    read_until(&mut between.client, "\r\n\r\nfirst").await;
    between.client.shutdown().await.unwrap();
    assert_eq!(rest(&mut task).await, "");
    write(&mut task, "last").await;
    drop(task);
    assert_eq!(rest(&mut between.client).await, "last");
}

#[tokio::test]
async fn wrong_port_is_explained() {
    let mut between = Between::start().await;
    let mut task = between.on_new_connection(GET).await;
    write(&mut task, "-ERR unknown command\r\n").await;
    let answer = read_until(&mut between.client, "Check the labels skep.host.port and skep.host.protocol.").await;
    assert!(answer.starts_with("HTTP/1.1 502 "), "{answer}");
}

#[tokio::test]
async fn kernel_probes_the_connection_of_a_silent_client() {
    let mut between = Between::start().await;
    let _task = between.on_new_connection(GET).await;
    let ports = [between.client.peer_addr(), between.client.local_addr()].map(|at| format!(":{:04X}", at.unwrap().port()));
    // The table changes while it is read, so a line can be missing.
    let timer = (0..100).find_map(|_| {
        let table = std::fs::read_to_string("/proc/net/tcp").unwrap();
        let mut sockets = table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
        let of_entry = sockets.find(|fields| fields[1].ends_with(&ports[0]) && fields[2].ends_with(&ports[1]))?;
        Some(of_entry[5].to_owned())
    });
    assert!(timer.as_ref().is_some_and(|timer| timer.starts_with("02:")), "no timer for keepalive: {timer:?}");
}
