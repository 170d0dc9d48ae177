//! Clients that would use up what all share: connections, memory, windows and time.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use h2::client::SendRequest;
use hyper::body::{Body, Frame, Incoming};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::net::{TcpSocket, TcpStream};

use super::connections::{Between, GET, POST, read_until, rest, write};
use super::harness::{eventually, read_head};
use super::*;
use crate::shares::MAX_REQUESTS_OF_ADDRESS;
use crate::stall::STALL_LIMIT;

/// Waits for a result while hours pass quickly. Returns `None` if there is none by then.
async fn within_hours<T>(result: impl Future<Output = T>) -> Option<T> {
    within(Duration::from_secs(5 * 3600), result).await
}

/// Waits for a result while the clock advances in steps, between which the sockets make progress.
async fn within<T>(time: Duration, result: impl Future<Output = T>) -> Option<T> {
    const STEP: Duration = Duration::from_secs(5);
    let clock = async {
        loop {
            tokio::time::sleep(Duration::from_millis(2)).await;
            tokio::time::pause();
            // The clock must also continue if the result arrives during the step.
            let _resume = ResumeClock;
            tokio::time::advance(STEP).await;
        }
    };
    tokio::select! {
        biased;
        result = tokio::time::timeout(time, result) => result.ok(),
        () = clock => None,
    }
}

struct ResumeClock;

impl Drop for ResumeClock {
    fn drop(&mut self) {
        tokio::time::resume();
    }
}

/// A body that is either endless or empty.
struct Zeros(bool);

impl Body for Zeros {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        Poll::Ready(self.0.then(|| Ok(Frame::data(Bytes::from_static(&[0; 16 << 10])))))
    }
}

/// Starts a task that answers `/large` without an end, and never reads the body for `/wait`. With HTTP/2, it permits few streams.
async fn downloads(is_http2: bool) -> TestTask {
    let (task, listener) = TestTask::manual().await;
    let service = service_fn(async |request: Request<Incoming>| {
        let is_large = request.uri().path() == "/large";
        if request.uri().path() == "/wait" {
            std::future::pending::<()>().await;
        }
        let _ = request.into_body().collect().await;
        Ok::<_, Infallible>(hyper::Response::new(Zeros(is_large)))
    });
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            // Keeps the memory of the kernel small.
            rustix::net::sockopt::set_socket_send_buffer_size(&stream, 64 << 10).unwrap();
            let stream = TokioIo::new(stream);
            if is_http2 {
                let mut builder = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
                tokio::spawn(builder.max_concurrent_streams(4).serve_connection(stream, service));
            } else {
                tokio::spawn(hyper::server::conn::http1::Builder::new().serve_connection(stream, service));
            }
        }
    });
    task
}

async fn http2(entry: &Entry, window: u32) -> SendRequest<Bytes> {
    let stream = entry.tls("a.test", Version::HTTP_2).await.unwrap();
    let mut builder = h2::client::Builder::new();
    let (sender, connection) = builder.initial_window_size(window).handshake(stream).await.unwrap();
    tokio::spawn(connection);
    sender
}

/// Connects from a second address of this host.
async fn from_other_address(entry: SocketAddr) -> TcpStream {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.9:0".parse().unwrap()).unwrap();
    socket.connect(entry).await.unwrap()
}

fn raise_file_limit() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).unwrap();
}

#[tokio::test]
async fn stalled_upload_gets_status_408() {
    let mut between = Between::start().await;
    let mut task = between.on_new_connection(&format!("{POST}b")).await;
    let answer = within_hours(rest(&mut between.client)).await.expect("the connection ends");
    assert!(answer.starts_with("HTTP/1.1 408 "), "{answer}");
    assert_eq!(rest(&mut task).await, "b");
}

#[tokio::test]
async fn slow_upload_continues() {
    let mut between = Between::start().await;
    let mut task = between.on_new_connection(POST).await;
    for piece in ["b", "o", "d", "y"] {
        tokio::time::pause();
        tokio::time::advance(STALL_LIMIT / 2).await;
        tokio::time::resume();
        write(&mut between.client, piece).await;
        read_until(&mut task, piece).await;
    }
}

/// Sends an endless response until the entry closes the connection.
async fn send_until_closed(task: &mut TcpStream) {
    while task.write_all(&[0; 64 << 10]).await.is_ok() {}
}

#[tokio::test]
async fn download_that_is_not_read_is_ended() {
    let mut between = Between::start().await;
    let mut task = between.on_new_connection(GET).await;
    write(&mut task, "HTTP/1.1 200 OK\r\n\r\n").await;
    within_hours(send_until_closed(&mut task)).await.expect("the connection to the task ends");
}

#[tokio::test]
async fn stream_with_a_closed_window_is_ended_alone() {
    let ((task, listener), mut entry) = (TestTask::manual().await, Entry::start().await);
    entry.certificate(1, "a.test");
    entry.route("a.test", "/", &[&task]);
    let mut sender = http2(&entry, 10).await;
    let mut begin = async || {
        let (response, _) = sender.send_request(Request::get("https://a.test/").body(()).unwrap(), true).unwrap();
        let (mut task, _) = listener.accept().await.unwrap();
        read_head(&mut task).await;
        write(&mut task, "HTTP/1.1 200 OK\r\n\r\nok").await;
        let mut body = response.await.unwrap().into_body();
        assert_eq!(body.data().await.unwrap().unwrap(), "ok");
        (body, task)
    };
    let ((mut stalled, mut large), (mut silent, mut events)) = (begin().await, begin().await);
    within_hours(send_until_closed(&mut large)).await.expect("the connection to the task ends");
    while stalled.data().await.unwrap().is_ok() {}
    write(&mut events, "later").await;
    assert_eq!(silent.data().await.unwrap().unwrap(), "later");
}

#[tokio::test]
async fn only_grpc_streams_without_a_length_may_pause() {
    let (task, mut entry) = (downloads(true).await, Entry::start().await);
    entry.certificate(1, "a.test");
    entry.route_h2c("a.test", &task);
    let mut sender = http2(&entry, 65_535).await;
    let post = || Request::post("https://a.test/");
    let (mut open, mut messages) = sender.send_request(post().body(()).unwrap(), false).unwrap();
    let (sized, _upload) = sender.send_request(post().header("content-length", 9).body(()).unwrap(), false).unwrap();
    // Both have their connection to the task before the clock runs fast.
    sender.send_request(post().body(()).unwrap(), true).unwrap().0.await.unwrap();
    assert_eq!(within_hours(sized).await.unwrap().unwrap().status(), StatusCode::REQUEST_TIMEOUT);
    assert!(within(STALL_LIMIT * 5, &mut open).await.is_none());
    messages.send_data("late".into(), true).unwrap();
    assert_eq!(open.await.unwrap().status(), StatusCode::OK);
}

#[tokio::test]
async fn http2_client_that_waits_for_status_100_gets_an_answer() {
    let (task, mut entry) = (downloads(false).await, Entry::start().await);
    entry.certificate(1, "a.test");
    entry.route("a.test", "/", &[&task]);
    let mut sender = http2(&entry, 65_535).await;
    let post =
        || Request::post("https://a.test/").header("expect", "100-continue").header("content-length", 2).body(()).unwrap();
    let (response, mut upload) = sender.send_request(post(), false).unwrap();
    upload.send_data("ok".into(), true).unwrap();
    assert_eq!(response.await.unwrap().status(), StatusCode::OK);
    let (response, _upload) = sender.send_request(post(), false).unwrap();
    assert_eq!(within_hours(response).await.unwrap().unwrap().status(), StatusCode::EXPECTATION_FAILED);
}

#[tokio::test]
async fn paused_transfers_of_a_grpc_task_block_no_others() {
    let (task, mut entry) = (downloads(true).await, Entry::start().await);
    entry.certificate(1, "a.test");
    entry.route_h2c("a.test", &task);
    let (mut sender, mut paused, mut waiting) = (http2(&entry, 0).await, Vec::new(), Vec::new());
    for _ in 0..30 {
        let (response, _) = sender.send_request(Request::get("https://a.test/large").body(()).unwrap(), true).unwrap();
        paused.push(response.await.unwrap());
    }
    for _ in 0..4 {
        let (response, mut upload) = sender.send_request(Request::put("https://a.test/wait").body(()).unwrap(), false).unwrap();
        upload.send_data(vec![0; 4 << 20].into(), false).unwrap();
        waiting.push((response, upload));
    }
    let (response, mut upload) = sender.send_request(Request::put("https://a.test/").body(()).unwrap(), false).unwrap();
    upload.send_data(vec![0; 8 << 20].into(), true).unwrap();
    assert_eq!(eventually(response).await.unwrap().status(), StatusCode::OK, "on the same connection");
    let mut other = Client::connect(&entry, "a.test", Version::HTTP_11).await;
    assert!(other.open(get("https://a.test/large")).await.frame().await.unwrap().is_ok());
}

#[tokio::test]
async fn connection_to_a_grpc_task_is_used_again() {
    let ((task, listener), mut entry) = (TestTask::manual().await, Entry::start().await);
    entry.route_h2c("a.test", &task);
    tokio::spawn(async move {
        let (stream, _) = listener.accept().await.unwrap();
        // Further connections are refused.
        drop(listener);
        let service =
            service_fn(async |request: Request<Incoming>| Ok::<_, Infallible>(hyper::Response::new(request.into_body())));
        hyper::server::conn::http2::Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(stream), service).await
    });
    let mut client = Client::plain(&entry).await;
    for body in ["", "one", "two"] {
        assert_eq!(client.send(request(Method::POST, "http://a.test/", body)).await, (StatusCode::OK, body.to_owned()));
    }
}

#[tokio::test]
async fn address_with_too_many_requests_gets_status_429() {
    raise_file_limit();
    let (task, mut entry) = (TestTask::start("one", Behaviour::Stream).await, Entry::start().await);
    entry.route("a.test", "/", &[&task]);
    let mut open = Vec::new();
    for _ in 0..MAX_REQUESTS_OF_ADDRESS {
        let mut stream = TcpStream::connect(entry.plain).await.unwrap();
        write(&mut stream, GET).await;
        assert!(stream.peek(&mut [0]).await.unwrap() > 0);
        open.push(stream);
    }
    let mut refused = Client::plain(&entry).await.open(get("http://a.test/")).await;
    assert_eq!(refused.status(), StatusCode::TOO_MANY_REQUESTS);
    assert!(harness::next_piece(&mut refused).await.unwrap().contains("--trusted-proxies"));
    let mut other = Client::http1(from_other_address(entry.plain).await).await;
    assert_eq!(other.open(get("http://a.test/")).await.status(), StatusCode::OK);
}

#[tokio::test]
async fn wrong_passwords_of_one_address_do_not_fill_the_queue() {
    let (task, mut entry) = (TestTask::start("one", Behaviour::Echo).await, Entry::start().await);
    entry.certificate(1, "a.test");
    entry.file(7, "anna:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=");
    let rules = skep_types::entry::Rules { auth: Some(skep_types::FileId(7)), ..Default::default() };
    entry.route_with("a.test", "/", &[&task], rules);
    let mut sender = http2(&entry, 65_535).await;
    let wrong = || Request::get("https://a.test/").header("authorization", "Basic YW5uYTp3cm9uZw==").body(()).unwrap();
    let responses: Vec<_> = (0..100).map(|_| sender.send_request(wrong(), true).unwrap().0).collect();
    for response in responses {
        assert_eq!(response.await.unwrap().status(), StatusCode::UNAUTHORIZED, "status 503 would mean that the queue is full");
    }
}

mod long {
    use super::*;

    /// The process also contains the clients and the task, so the entry needs less than is measured.
    #[tokio::test]
    async fn address_with_10000_connections_and_stalled_transfers_harms_no_other() {
        raise_file_limit();
        let (task, mut entry) = (downloads(false).await, Entry::start().await);
        entry.certificate(1, "a.test");
        entry.route("a.test", "/", &[&task]);
        entry.route("b.test", "/", &[&task]);
        let mut early = Client::http1(from_other_address(entry.plain).await).await;
        let (mut held, mut stalled) = (Vec::new(), Vec::new());
        for _ in 0..100 {
            let mut stream = entry.tls("a.test", Version::HTTP_11).await.unwrap();
            stream.write_all(b"GET /large HTTP/1.1\r\nHost: a.test\r\n\r\n").await.unwrap();
            stream.read_u8().await.unwrap();
            stalled.push(stream);
        }
        for number in 0..10_000 {
            // The entry keeps the latest connections, so these are of the kind that needs the most memory.
            if number < 10_000 - crate::shares::MAX_CONNECTIONS_OF_ADDRESS {
                let mut stream = TcpStream::connect(entry.plain).await.unwrap();
                write(&mut stream, "GET / HTTP/1.1\r\nHost: unknown.test\r\n\r\n").await;
                assert!(stream.read(&mut [0; 512]).await.unwrap() > 0);
                held.push(stream);
            } else {
                held.push(super::http2::after_a_request(&entry).await);
            }
            if number % 500 == 499 {
                let mut new = Client::http1(from_other_address(entry.plain).await).await;
                for client in [&mut new, &mut early] {
                    assert_eq!(client.send(get("http://b.test/")).await.0, StatusCode::OK);
                }
            }
        }
        assert_eq!(rest(&mut held[0]).await, "", "the oldest connection has made room");
        let status = std::fs::read_to_string("/proc/self/status").unwrap();
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.trim().strip_suffix(" kB")?.parse::<u64>().ok());
        let peak = peak.unwrap() >> 10;
        println!("peak of the memory: {peak} MiB");
        assert!(peak < 200, "{peak} MiB");
    }
}
