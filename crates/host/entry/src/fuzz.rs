//! The entry's side of the fuzz targets in `skep-fuzz`. Each function accepts any bytes, and panics if the entry breaks a promise.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::poll_fn;
use std::net::{Ipv4Addr, TcpListener as StdListener};
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;

use hyper::body::{Body, Incoming};
use hyper::header::{CONTENT_LENGTH, HOST, TRANSFER_ENCODING};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use skep_types::NodeId;
use skep_types::dataplane::IngressBackend;
use skep_types::entry::{BackendProtocol, EntryView, Route, Rules};
use skep_types::sync::lock;
use socket2::SockRef;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::{JoinSet, yield_now};

use crate::client::ClientConnection;
use crate::framing::HeadScanner;
use crate::path::{is_ambiguous, normalize};
use crate::proxied::ProxiedStream;
use crate::server::Server;
use crate::serving::Serving;
use crate::threads::Threads;

/// Address of all clients.
const CLIENT: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 9);
/// Turns of the runtime after which the entry is taken to wait for more input. A request needs about ten.
const TURNS: usize = 60;
/// Time after which an input counts as hanging. All sides have closed their connections long before.
const HANG: Duration = Duration::from_secs(30);
/// Size of the pipe between a client and the entry. It holds any input and its answers.
const PIPE: usize = 1 << 20;

/// The port of the task. A new one for each input would use up the ports of the host.
static LISTENER: LazyLock<Mutex<StdListener>> = LazyLock::new(|| {
    let listener = StdListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
    listener.set_nonblocking(true).and_then(|()| SockRef::from(&listener).set_linger(Some(Duration::ZERO))).expect("options");
    Mutex::new(listener)
});

/// Returns the routes: `a.test` is public except for `/admin`, and `b.test` has only `/public`.
fn view(port: u16) -> EntryView {
    let route = |host: &str, path: &str, rules| Route {
        host: host.to_owned(),
        path: path.to_owned(),
        service: "web".to_owned(),
        port,
        protocol: BackendProtocol::Http,
        redirects: false,
        rules,
        backends: [IngressBackend { addr: Ipv4Addr::LOCALHOST, node: NodeId(1), task: None }].into(),
    };
    let closed = Rules { allow: vec!["192.0.2.0/24".parse().expect("a range")], ..Rules::default() };
    let routes = [
        route("a.test", "/", Rules::default()),
        route("a.test", "/admin", closed),
        route("b.test", "/public", Rules::default()),
    ];
    EntryView { routes: routes.into(), ..EntryView::default() }
}

/// Returns the first segment of the file that a web server finds for a path. This is independent of [`crate::path`].
fn first_directory(path: &str) -> Vec<u8> {
    let (mut bytes, mut rest) = (Vec::new(), path.as_bytes());
    while let [first, after @ ..] = rest {
        let digit = |position: usize| char::from(*after.get(position)?).to_digit(16);
        let escaped =
            digit(0).zip(digit(1)).filter(|_| *first == b'%').and_then(|(high, low)| u8::try_from(high * 16 + low).ok());
        bytes.push(escaped.unwrap_or(*first));
        rest = &after[if escaped.is_some() { 2 } else { 0 }..];
    }
    let mut segments = Vec::new();
    for segment in bytes.split(|byte| *byte == b'/') {
        match segment {
            b"" | b"." => {}
            b".." => _ = segments.pop(),
            _ => segments.push(segment),
        }
    }
    segments.first().map(|segment| segment.to_vec()).unwrap_or_default()
}

fn run<T>(work: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async { tokio::time::timeout(HANG, work).await }).expect("the input is processed in time")
}

/// Runs a check with a new entry and the listener of its task.
fn with_entry(check: impl AsyncFnOnce(Arc<Server>, TcpListener)) {
    // The listener has no state that a panic could damage.
    let listener = lock(&LISTENER);
    // Connections of earlier inputs.
    while listener.accept().is_ok() {}
    run(async {
        let server = Server::new(Threads::current()).expect("random numbers");
        server.serving.apply(view(listener.local_addr().expect("an address").port()), &BTreeMap::new());
        check(server, listener.try_clone().and_then(TcpListener::from_std).expect("a copy")).await;
    });
}

/// Opens a connection of a client. `served` gets the entry's side.
fn connect(server: &Arc<Server>, is_http2: bool, served: &mut JoinSet<()>) -> DuplexStream {
    let share = server.serving.shares.connection(CLIENT.into(), false).expect("room");
    let permit = Arc::new(Semaphore::new(1)).try_acquire_owned().expect("a permit");
    let client = ClientConnection::new(CLIENT.into(), false, share, permit);
    let server = Arc::clone(server);
    let (outside, inside) = tokio::io::duplex(PIPE);
    served.spawn(async move {
        if is_http2 { server.serve_http2(inside, &client).await } else { server.serve_http1(inside, &client).await }
    });
    outside
}

/// Passes on the panics of tasks that have ended.
fn check_ended(tasks: &mut JoinSet<()>) {
    while let Some(result) = tasks.try_join_next() {
        result.expect("no panic");
    }
}

async fn settle() {
    for _ in 0..TURNS {
        yield_now().await;
    }
}

async fn read_body(mut body: Incoming) -> hyper::Result<Vec<u8>> {
    let mut all = Vec::new();
    while let Some(frame) = poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await {
        all.extend(frame?.data_ref().into_iter().flatten());
    }
    Ok(all)
}

/// Checks a request that the task gets.
async fn check_request(request: Request<Incoming>) -> hyper::Result<Response<String>> {
    let (path, headers) = (request.uri().path(), request.headers());
    assert!(normalize(path) == path && first_directory(path) != b"admin", "{request:?}");
    assert!(!headers.contains_key(CONTENT_LENGTH) || !headers.contains_key(TRANSFER_ENCODING), "{request:?}");
    assert_eq!(headers.get_all(HOST).iter().count(), 1, "{request:?}");
    let is_address = |name: &str| ["x-forwarded-for", "x-real-ip"].contains(&name.replace(['_', '.'], "-").as_str());
    let addresses = headers.iter().filter(|(name, _)| is_address(name.as_str()));
    assert!(addresses.map(|(_, value)| value).eq([&CLIENT.to_string(); 2]), "{request:?}");
    read_body(request.into_body()).await?;
    Ok(Response::new("ok".to_owned()))
}

fn send(input: &[u8], is_http2: bool) {
    with_entry(async |server, listener| {
        let (mut served, mut task) = (JoinSet::new(), JoinSet::new());
        let mut stream = connect(&server, is_http2, &mut served);
        let client = async {
            // The entry may close the connection at any time.
            let _ = stream.write_all(input).await;
            settle().await;
            let _ = stream.shutdown().await;
            let _ = stream.read_to_end(&mut Vec::new()).await;
        };
        let accept = async {
            while let Ok((stream, _)) = listener.accept().await {
                task.spawn(async {
                    // The entry adds headers, and HTTP/2 has no limit for their number.
                    let served = http1::Builder::new()
                        .max_headers(PIPE >> 8)
                        .serve_connection(TokioIo::new(stream), service_fn(check_request));
                    let result = served.await;
                    assert!(!result.as_ref().is_err_and(hyper::Error::is_parse), "the task got an invalid request: {result:?}");
                });
            }
        };
        tokio::select! {
            () = client => {}
            () = accept => {}
        }
        [&mut served, &mut task].into_iter().for_each(check_ended);
    });
}

/// Checks that the scanner finds a fault, or at least the requests that hyper finds.
fn compare_scanner(input: &[u8]) {
    let mut bytes = input.to_vec();
    let mut scanner = HeadScanner::new();
    let complete = AtomicU64::new(0);
    let fault = scanner.read(&mut bytes);
    let service = service_fn(|request: Request<Incoming>| async {
        complete.fetch_add(read_body(request.into_body()).await.is_ok().into(), Ordering::Relaxed);
        Ok::<_, Infallible>(Response::new(String::new()))
    });
    let stream = TokioIo::new(tokio::io::join(&bytes[..], tokio::io::sink()));
    // Most inputs end with an error.
    let _ = run(http1::Builder::new().half_close(true).serve_connection(stream, service));
    assert!(fault.is_some() || scanner.complete() >= complete.load(Ordering::Relaxed), "{scanner:?}");
}

/// Sends the bytes of an HTTP/1.1 client. The task must get only valid requests for public paths, with the client's real address.
pub fn http1_requests(input: &[u8]) {
    compare_scanner(input);
    send(input, false);
}

/// The same for the frames of an HTTP/2 client after its settings.
pub fn http2_requests(input: &[u8]) {
    send(&[b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0", input].concat(), true);
}

/// Answers the first request with the input, and all others with `second`.
async fn answer(mut stream: TcpStream, mut first: Option<Vec<u8>>) {
    // The headers of a request arrive in one piece.
    let mut head = [0; 1024];
    let mut next = stream.read(&mut head).await;
    while next.is_ok_and(|count| count > 0) {
        let response = first.take().unwrap_or_else(|| b"HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\nsecond".to_vec());
        // The entry may close the connection at any time.
        let _ = stream.write_all(&response).await;
        next = tokio::select! {
            next = stream.read(&mut head) => next,
            () = settle() => Ok(0),
        };
    }
    let _ = stream.shutdown().await;
    // A request that has crossed the end is repeated, but a reset could overtake the response.
    let _ = stream.read_to_end(&mut Vec::new()).await;
}

async fn get(stream: DuplexStream) -> hyper::Result<(StatusCode, Vec<u8>)> {
    // The entry adds headers to those of the task.
    let (mut sender, connection) =
        hyper::client::conn::http1::Builder::new().max_headers(PIPE >> 8).handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection);
    let response =
        sender.send_request(Request::get("/").header(HOST, "a.test").body(String::new()).expect("a request")).await?;
    Ok((response.status(), read_body(response.into_body()).await?))
}

/// Uses the bytes as the response of a task. Its client must get valid HTTP, and the next client its own response.
pub fn response(input: &[u8]) {
    with_entry(async |server, listener| {
        let (mut served, mut first) = (JoinSet::new(), Some(input.to_vec()));
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(answer(stream, first.take()));
            }
        });
        let result = get(connect(&server, false, &mut served)).await;
        assert!(!result.as_ref().is_err_and(hyper::Error::is_parse), "{result:?}");
        let next = get(connect(&server, false, &mut served)).await.expect("an answer for the next client");
        assert_eq!(next, (StatusCode::OK, b"second".to_vec()));
        check_ended(&mut served);
    });
}

/// Reads the start of a trusted proxy's connection. The result must not depend on the pieces in which it arrives.
pub fn proxy_protocol(input: &[u8]) {
    let read = async |size| {
        let (mut outside, inside) = tokio::io::duplex(size);
        let opened = async {
            let ((mut stream, address), mut rest) = (ProxiedStream::open(inside, true).await.ok()?, Vec::new());
            stream.read_to_end(&mut rest).await.ok()?;
            Some((address, rest))
        };
        tokio::join!(opened, async move { outside.write_all(input).await }).0
    };
    let (whole, pieces) = run(async { (read(PIPE).await, read(1).await) });
    assert_eq!(whole, pieces);
    assert!(whole.is_none_or(|(_, rest)| input.ends_with(&rest)));
}

/// Routes a path. Its normal form must be stable, and a permitted path must lead to no file of another route.
pub fn path(input: &[u8]) {
    let given = format!("/{}", String::from_utf8_lossy(input));
    let normal = normalize(&given);
    assert_eq!(normalize(&normal), normal);
    assert!(!normal.contains("//") && !normal.split('/').any(|segment| matches!(segment, "." | "..")), "{normal}");
    let serving = Serving::new();
    serving.apply(view(80), &BTreeMap::new());
    let routes = &serving.current().routes;
    let route = |host| routes.find(host, &normal).filter(|site| !is_ambiguous(routes, host, &normal, site));
    let directory = first_directory(&normal);
    assert!(route("a.test").is_none_or(|site| directory.eq_ignore_ascii_case(b"admin") == (site.path == "/admin")), "{normal}");
    assert!(route("b.test").is_none() || directory == b"public", "{normal}");
}
