//! Long requests: none is cut or collected.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use hyper::body::{Body, Frame};
use hyper::client::conn::{http1, http2};
use hyper::header::{ACCEPT, HOST};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::TcpStream;
use tokio::sync::mpsc;

use super::*;

/// Lets an hour pass.
async fn pass_an_hour() {
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(3600)).await;
    tokio::time::resume();
}

/// A body whose pieces come from a channel.
struct Messages(mpsc::Receiver<Bytes>);

impl Body for Messages {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        self.0.poll_recv(cx).map(|message| message.map(|bytes| Ok(Frame::data(bytes))))
    }
}

/// Scenario H7.
#[tokio::test]
async fn silent_websockets_and_events_stay_open() {
    let (echo, events) = (TestTask::start("one", Behaviour::Upgrade).await, TestTask::start("two", Behaviour::Stream).await);
    let mut entry = Entry::start().await;
    entry.route("a.test", "/", &[&echo]);
    entry.route("b.test", "/", &[&events]);
    let mut client = Client::plain(&entry).await;
    let mut sent = get("http://a.test/chat");
    sent.headers_mut().insert(CONNECTION, "Upgrade".parse().unwrap());
    sent.headers_mut().insert(UPGRADE, "websocket".parse().unwrap());
    let mut socket = TokioIo::new(hyper::upgrade::on(client.open(sent).await).await.unwrap());
    let mut client = Client::plain(&entry).await;
    let mut sent = get("http://b.test/");
    sent.headers_mut().insert(ACCEPT, "text/event-stream".parse().unwrap());
    let mut response = client.open(sent).await;
    assert_eq!(harness::next_piece(&mut response).await.as_deref(), Some("first"));
    pass_an_hour().await;
    events.proceed();
    assert_eq!(harness::next_piece(&mut response).await.as_deref(), Some("last"));
    socket.write_all(b"hourly").await.unwrap();
    let mut answer = [0; 6];
    socket.read_exact(&mut answer).await.unwrap();
    assert_eq!(&answer, b"hourly");
}

/// Scenario H7.
#[tokio::test]
async fn grpc_stream_passes_single_messages_in_both_directions() {
    let task = TestTask::start("one", Behaviour::EchoStream).await;
    let mut entry = Entry::start().await;
    entry.certificate(1, "a.test");
    entry.route_h2c("a.test", &task);
    let stream = entry.tls("a.test", Version::HTTP_2).await.unwrap();
    let (mut sender, connection) = http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await.unwrap();
    tokio::spawn(connection);
    let (messages, body) = mpsc::channel(1);
    let sent = Request::post("https://a.test/service/Stream").body(Messages(body)).unwrap();
    let mut response = sender.send_request(sent).await.unwrap();
    for text in ["one", "two", "three"] {
        messages.send(Bytes::from(text)).await.unwrap();
        assert_eq!(harness::next_piece(&mut response).await.as_deref(), Some(text));
    }
    drop(messages);
    // The last frame may be empty.
    while let Some(rest) = harness::next_piece(&mut response).await {
        assert_eq!(rest, "");
    }
}

/// An upload that checks how much of it is on its way.
struct Upload {
    left: u64,
    sent: u64,
    received: Arc<AtomicU64>,
}

impl Upload {
    const PIECE: usize = 64 << 10;
    const TOTAL: u64 = 5 << 30;
    /// Max bytes in the buffers of the kernel, which grow up to some megabytes for each connection.
    const MAX_WAITING: u64 = 64 << 20;
}

impl Body for Upload {
    type Data = Bytes;
    type Error = String;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, String>>> {
        static DATA: [u8; Upload::PIECE] = [7; Upload::PIECE];
        let waiting = self.sent.saturating_sub(self.received.load(Ordering::Relaxed));
        if waiting > Self::MAX_WAITING {
            return Poll::Ready(Some(Err(format!("the entry collects the upload: {waiting} bytes"))));
        }
        let Some(left) = self.left.checked_sub(Self::PIECE as u64) else { return Poll::Ready(None) };
        (self.left, self.sent) = (left, self.sent + Self::PIECE as u64);
        Poll::Ready(Some(Ok(Frame::data(Bytes::from_static(&DATA)))))
    }
}

mod long {
    use super::*;

    /// Scenario H7.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn large_upload_is_not_collected() {
        let task = TestTask::start("one", Behaviour::Count).await;
        let mut entry = Entry::start().await;
        entry.route("a.test", "/", &[&task]);
        let stream = TcpStream::connect(entry.plain).await.unwrap();
        let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.unwrap();
        tokio::spawn(connection);
        let upload = Upload { left: Upload::TOTAL, sent: 0, received: task.received() };
        let sent = Request::put("/").header(HOST, "a.test").body(upload).unwrap();
        let response = sender.send_request(sent).await.unwrap();
        assert_eq!(response.status(), StatusCode::OK);
        assert_eq!(task.received().load(Ordering::Relaxed), Upload::TOTAL);
    }
}
