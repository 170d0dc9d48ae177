//! An HTTP server on the loopback interface whose responses the test decides.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// A request that the server has received.
#[derive(Debug, Clone, Default)]
pub(super) struct Request {
    pub(super) method: String,
    /// Path with the query.
    pub(super) path: String,
    /// Headers by lower-case name.
    pub(super) headers: BTreeMap<String, String>,
    pub(super) body: Vec<u8>,
}

impl Request {
    pub(super) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }

    /// Returns method and path in one text.
    pub(super) fn line(&self) -> String {
        format!("{} {}", self.method, self.path)
    }
}

/// A response.
#[derive(Debug, Clone, Default)]
pub(super) struct Reply {
    status: u16,
    headers: Vec<(String, String)>,
    body: Vec<u8>,
    /// Close the connection after this many bytes of the body.
    cut: Option<usize>,
    delay: Duration,
    /// Send the rest of the body when the value is true.
    hold: Option<(usize, Arc<AtomicBool>)>,
    /// Close the connection without a response.
    is_silent: bool,
}

impl Reply {
    pub(super) fn new(status: u16, body: impl Into<Vec<u8>>) -> Self {
        Self { status, body: body.into(), ..Self::default() }
    }

    pub(super) fn header(mut self, name: &str, value: impl ToString) -> Self {
        self.headers.push((name.to_owned(), value.to_string()));
        self
    }

    /// Closes the connection without a response.
    pub(super) fn hang_up() -> Self {
        Self { is_silent: true, ..Self::default() }
    }

    /// Closes the connection before the end of the body.
    pub(super) fn cut(self, after: usize) -> Self {
        Self { cut: Some(after), ..self }
    }

    /// Sends the body up to `after`, and the rest when `release` is true.
    pub(super) fn hold(self, after: usize, release: &Arc<AtomicBool>) -> Self {
        Self { hold: Some((after, Arc::clone(release))), ..self }
    }

    /// Waits before the response is sent.
    pub(super) fn delay(self, delay: Duration) -> Self {
        Self { delay, ..self }
    }
}

/// The server. Its threads end with the process.
pub(super) struct Mock {
    /// `127.0.0.1:PORT`
    pub(super) address: String,
    requests: Arc<Mutex<Vec<Request>>>,
}

/// First byte of a TLS connection.
const TLS: u8 = 0x16;

fn read_request(stream: &mut BufReader<TcpStream>) -> Option<Request> {
    // The store tries TLS first. Real servers answer with an error as well.
    stream.fill_buf().ok().filter(|bytes| bytes.first() != Some(&TLS))?;
    let mut line = String::new();
    stream.read_line(&mut line).ok().filter(|n| *n > 0)?;
    let mut words = line.split_whitespace().map(str::to_owned);
    let mut request = Request { method: words.next()?, path: words.next()?, ..Request::default() };
    loop {
        let mut line = String::new();
        stream.read_line(&mut line).ok()?;
        let Some((name, value)) = line.trim_end().split_once(':') else { break };
        request.headers.insert(name.to_ascii_lowercase(), value.trim().to_owned());
    }
    let length = request.header("content-length").parse().unwrap_or(0);
    stream.take(length).read_to_end(&mut request.body).ok()?;
    Some(request)
}

fn send(stream: &mut TcpStream, reply: &Reply, is_head: bool) -> std::io::Result<()> {
    std::thread::sleep(reply.delay);
    let mut head = format!("HTTP/1.1 {} Status\r\n", reply.status);
    if !reply.headers.iter().any(|(name, _)| name.eq_ignore_ascii_case("content-length")) {
        head.push_str(&format!("Content-Length: {}\r\n", reply.body.len()));
    }
    for (name, value) in &reply.headers {
        head.push_str(&format!("{name}: {value}\r\n"));
    }
    stream.write_all(format!("{head}\r\n").as_bytes())?;
    if !is_head && let Some((after, release)) = &reply.hold {
        stream.write_all(&reply.body[..*after])?;
        while !release.load(Ordering::Relaxed) {
            std::thread::sleep(Duration::from_millis(2));
        }
        stream.write_all(&reply.body[*after..])?;
    } else if !is_head {
        stream.write_all(&reply.body[..reply.cut.unwrap_or(reply.body.len())])?;
    }
    stream.flush()
}

impl Mock {
    /// Starts the server. `answer` returns the response to each request.
    pub(super) fn start(answer: impl Fn(&Request) -> Reply + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("bound").to_string();
        let requests = Arc::new(Mutex::new(Vec::new()));
        let (log, answer) = (Arc::clone(&requests), Arc::new(answer));
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let (log, answer) = (Arc::clone(&log), Arc::clone(&answer));
                std::thread::spawn(move || {
                    let mut writer = stream.try_clone().expect("a copy");
                    let mut reader = BufReader::new(stream);
                    while let Some(request) = read_request(&mut reader) {
                        let reply = answer(&request);
                        let is_head = request.method == "HEAD";
                        log.lock().expect("no panic").push(request);
                        if reply.is_silent || send(&mut writer, &reply, is_head).is_err() || reply.cut.is_some() {
                            let _ = writer.shutdown(std::net::Shutdown::Both);
                            return;
                        }
                    }
                });
            }
        });
        Self { address, requests }
    }

    /// Returns the requests since the last call.
    pub(super) fn requests(&self) -> Vec<Request> {
        std::mem::take(&mut self.requests.lock().expect("no panic"))
    }

    /// Returns method and path of the requests since the last call.
    pub(super) fn lines(&self) -> Vec<String> {
        self.requests().iter().map(Request::line).collect()
    }
}
