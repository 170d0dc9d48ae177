//! Several requests on one HTTP/2 connection of a client.

use std::time::Duration;

use h2::Reason;
use h2::client::{ResponseFuture, SendRequest};
use hyper::header::{CONTENT_LENGTH, DATE};
use tokio::net::{TcpListener, TcpStream};

use super::harness::read_head;
use super::*;

const CHUNKED: &[u8] = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n";

struct Multiplexed {
    sender: SendRequest<bytes::Bytes>,
    listener: TcpListener,
    _entry: Entry,
}

impl Multiplexed {
    async fn start() -> Self {
        let ((task, listener), mut entry) = (TestTask::manual().await, Entry::start().await);
        entry.certificate(1, "a.test");
        entry.route("a.test", "/", &[&task]);
        // The window of the connection is larger than that of a stream, so that a stream which is not read does not stop the others.
        let mut builder = h2::client::Builder::new();
        let stream = entry.tls("a.test", Version::HTTP_2).await.unwrap();
        let (sender, connection) = builder.initial_connection_window_size(1 << 20).handshake(stream).await.unwrap();
        tokio::spawn(connection);
        Self { sender, listener, _entry: entry }
    }

    /// Sends a request. Returns its response, and the task's side of its connection.
    async fn get(&mut self) -> (ResponseFuture, TcpStream) {
        let (response, _) = self.sender.send_request(Request::get("https://a.test/").body(()).unwrap(), true).unwrap();
        let (mut stream, _) = self.listener.accept().await.unwrap();
        assert!(read_head(&mut stream).await);
        (response, stream)
    }
}

#[tokio::test]
async fn cancelled_requests_end_their_connection_to_the_task() {
    let mut client = Multiplexed::start().await;
    for has_begun in [false, true] {
        for (response, mut task) in [client.get().await, client.get().await] {
            if has_begun {
                task.write_all(CHUNKED).await.unwrap();
                assert_eq!(response.await.unwrap().into_body().data().await.unwrap().unwrap(), "ok");
            } else {
                drop(response);
            }
            assert!(!read_head(&mut task).await);
        }
    }
}

#[tokio::test]
async fn stream_that_is_not_read_holds_its_task_back_but_no_other_stream() {
    const TOTAL: usize = 256 << 20;
    let mut client = Multiplexed::start().await;
    let (large, mut task) = client.get().await;
    task.write_all(format!("HTTP/1.1 200 OK\r\nContent-Length: {TOTAL}\r\n\r\n").as_bytes()).await.unwrap();
    let (piece, mut sent) = (vec![0; 64 << 10], 0);
    // The paused clock advances only when nothing else can proceed.
    tokio::time::pause();
    while let Ok(count) = tokio::time::timeout(Duration::from_millis(1), task.write(&piece)).await {
        sent += count.unwrap();
        assert!(sent < TOTAL / 4, "the entry collects the response");
    }
    tokio::time::resume();
    let (small, mut other) = client.get().await;
    other.write_all(CHUNKED).await.unwrap();
    assert_eq!(small.await.unwrap().into_body().data().await.unwrap().unwrap(), "ok");
    let mut body = large.await.unwrap().into_body();
    while sent > 0 {
        let length = body.data().await.unwrap().unwrap().len();
        body.flow_control().release_capacity(length).unwrap();
        sent -= length;
    }
}

#[tokio::test]
async fn response_ends_with_its_trailers_or_with_an_error() {
    let mut client = Multiplexed::start().await;
    for end in ["", "0\r\nGrpc-Status: 0\r\n\r\n"] {
        let (response, mut task) = client.get().await;
        task.write_all(CHUNKED).await.unwrap();
        let mut body = response.await.unwrap().into_body();
        assert_eq!(body.data().await.unwrap().unwrap(), "ok");
        task.write_all(end.as_bytes()).await.unwrap();
        drop(task);
        match end {
            "" => assert_eq!(body.data().await.unwrap().unwrap_err().reason(), Some(Reason::INTERNAL_ERROR)),
            _ => assert_eq!(body.trailers().await.unwrap().unwrap()["grpc-status"], "0"),
        }
    }
}

#[tokio::test]
async fn cancelled_upload_does_not_look_complete() {
    let mut client = Multiplexed::start().await;
    let (_response, mut upload) = client.sender.send_request(Request::put("https://a.test/").body(()).unwrap(), false).unwrap();
    upload.send_data("ok".into(), false).unwrap();
    let (mut task, _) = client.listener.accept().await.unwrap();
    assert!(read_head(&mut task).await);
    let mut chunk = [0; 7];
    task.read_exact(&mut chunk).await.unwrap();
    upload.send_reset(Reason::NO_ERROR);
    assert_eq!((&chunk, task.read_to_end(&mut Vec::new()).await.unwrap()), (b"2\r\nok\r\n", 0));
}

#[tokio::test]
async fn own_answers_have_a_date_a_length_and_no_body_for_head() {
    let mut client = Multiplexed::start().await;
    let (response, _) = client.sender.send_request(Request::head("https://b.test/").body(()).unwrap(), true).unwrap();
    let response = response.await.unwrap();
    assert!(response.headers().contains_key(DATE) && response.headers()[CONTENT_LENGTH] != "0", "{response:?}");
    assert!(response.status() == StatusCode::NOT_FOUND && response.body().is_end_stream());
}
