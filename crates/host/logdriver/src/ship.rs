//! Sends the records in a container's log file to the server of its log driver. Each container has its own task, which
//! never blocks the container and keeps at most one batch in memory.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use skep_types::backoff::Backoff;
use skep_types::control::{Code, ControlError};
use skep_types::sync::lock;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::settings::RemoteLog;
use super::spool::{Spool, SpoolPosition};
use super::wire::Wire;
use super::{ContainerFacts, LogLine};
use crate::Result;

/// File with the position up to which records were sent, next to the log.
const POSITION_FILE: &str = "shipped.json";
/// Size of a batch in bytes.
const BATCH: u64 = 64 << 10;
/// Interval between checks for new records. It grows while there are none.
const POLL: Backoff = Backoff { first: Duration::from_millis(50), max: Duration::from_millis(400) };
/// Maximum delay before a reconnection.
const MAX_RETRY: Duration = Duration::from_secs(30);
/// Interval for storing the position. Records sent since then are sent again after a crash.
const SAVE: Duration = Duration::from_millis(200);
/// After a container has ended, its records wait this long for an unreachable server. The next start of the container
/// continues.
const LINGER: Duration = Duration::from_secs(600);
/// Time for the sender of a container's previous run to stop before the next one starts.
const HANDOVER: Duration = Duration::from_secs(1);
/// Interval between log messages about an unreachable server.
const WARN_INTERVAL: Duration = Duration::from_secs(300);

/// A log that is ready to be sent.
#[derive(Debug)]
pub struct Shipper {
    remote: RemoteLog,
    about: ContainerFacts,
    wire: Option<Wire>,
}

impl Shipper {
    /// Connects to the server. For some settings, an unreachable server is not an error.
    ///
    /// # Errors
    /// Docker's error text if the server is unreachable.
    pub async fn open(remote: RemoteLog, about: ContainerFacts) -> Result<Self> {
        let wire = match Wire::connect(&remote.target, &about).await {
            Ok(wire) => Some(wire),
            Err(_) if remote.lazy => None,
            Err(e) => {
                let text =
                    format!("failed to create task for container: failed to initialize logging driver: {}", remote.driver);
                return Err(ControlError::new(Code::Internal, format!("{text}: {e}")));
            }
        };
        Ok(Self { remote, about, wire })
    }

    /// Creates a sender that connects later, for a container that is already running.
    pub fn later(remote: RemoteLog, about: ContainerFacts) -> Self {
        Self { remote, about, wire: None }
    }
}

/// A running sender.
#[derive(Debug)]
struct RunningShipper {
    /// Send `true` to stop it.
    stop: watch::Sender<bool>,
    task: JoinHandle<()>,
    position: Arc<Mutex<Option<SpoolPosition>>>,
}

/// Running senders by container ID.
#[derive(Debug, Default)]
pub struct Shippers {
    tasks: Mutex<BTreeMap<String, RunningShipper>>,
}

impl Shippers {
    /// Sends a container's log from the last position. `running` returns false when no more records will follow.
    pub async fn start(&self, shipper: Shipper, log: &Path, running: impl Fn() -> bool + Send + Sync + 'static) {
        let id = shipper.about.id.clone();
        let file = log.with_file_name(POSITION_FILE);
        let before = lock(&self.tasks).remove(&id);
        let position = match before {
            Some(mut old) => {
                let _ = old.stop.send(true);
                // A server that hangs must not delay the start. The interrupted batch is sent again.
                if tokio::time::timeout(HANDOVER, &mut old.task).await.is_err() {
                    old.task.abort();
                    let _ = old.task.await;
                }
                *lock(&old.position)
            }
            // The file is missing if nothing was sent yet.
            None => read_position(&file),
        };
        let (stop, stopped) = watch::channel(false);
        let shared = Arc::new(Mutex::new(position));
        let work = ShippingWork {
            spool: Spool::open(log, position),
            shipper,
            file,
            position: Arc::clone(&shared),
            stopped,
            tries: 0,
            connected: Instant::now(),
            warned: None,
        };
        let task = tokio::spawn(work.run(running));
        lock(&self.tasks).insert(id, RunningShipper { stop, task, position: shared });
    }

    /// Waits until all records of an ended container are sent, or until the limit, and removes its sender.
    pub async fn finish(&self, id: &str, limit: Duration) {
        let Some(handle) = lock(&self.tasks).remove(id) else { return };
        let mut task = handle.task;
        if tokio::time::timeout(limit, &mut task).await.is_err() {
            let _ = handle.stop.send(true);
            tracing::warn!(container = %id, "log driver: container removed before its log was sent completely");
            task.abort();
        }
    }
}

struct ShippingWork {
    shipper: Shipper,
    spool: Spool,
    file: PathBuf,
    position: Arc<Mutex<Option<SpoolPosition>>>,
    stopped: watch::Receiver<bool>,
    /// Consecutive failures.
    tries: u32,
    /// Time of the last connection.
    connected: Instant,
    warned: Option<Instant>,
}

impl ShippingWork {
    async fn run(mut self, running: impl Fn() -> bool) {
        let (mut poll, mut saved, mut ended) = (POLL.first, Instant::now(), None::<Instant>);
        while !*self.stopped.borrow() {
            // Check this first, so that records written just before the end are read.
            let more = running();
            let lines = match self.next() {
                Ok(lines) => lines,
                Err(e) => {
                    self.warn("cannot read the log file", &e);
                    Vec::new()
                }
            };
            if !lines.is_empty() {
                poll = POLL.first;
                if !self.deliver(&lines, &running, &mut ended).await {
                    break;
                }
                self.note();
                if saved.elapsed() >= SAVE {
                    self.save();
                    saved = Instant::now();
                }
                continue;
            }
            if !more {
                break;
            }
            self.save();
            self.pause(poll).await;
            poll = POLL.after(poll);
        }
        self.save();
    }

    /// Reads the next records. Skips the oldest ones if too many are waiting.
    fn next(&mut self) -> std::io::Result<Vec<LogLine>> {
        let gaps = std::mem::take(&mut self.spool.gaps);
        if gaps > 0 {
            tracing::warn!(
                container = %self.shipper.about.id, driver = %self.shipper.remote.driver,
                "log driver: records were lost because the log was rotated before they were sent. Increase cache-max-size or \
                 cache-max-file"
            );
        }
        if let Some(limit) = self.shipper.remote.buffer
            && self.spool.behind() > limit
        {
            let bytes = self.spool.skip(limit)?;
            tracing::warn!(
                container = %self.shipper.about.id, bytes,
                "log driver: records were dropped because max-buffer-size is exceeded"
            );
        }
        self.spool.read(BATCH)
    }

    /// Sends records and retries until it succeeds. Returns false if it gave up.
    async fn deliver(&mut self, lines: &[LogLine], running: &impl Fn() -> bool, ended: &mut Option<Instant>) -> bool {
        let Shipper { remote, about, .. } = &self.shipper;
        let messages: Vec<Vec<u8>> = lines.iter().flat_map(|l| remote.format.encode(about, l, crate::random_id())).collect();
        let (mut sent, mut wait) = (0, remote.retry);
        while sent < messages.len() {
            match self.send(&messages[sent..]).await {
                (n, Ok(())) => {
                    self.tries = 0;
                    sent += n;
                    continue;
                }
                (n, Err(e)) => {
                    sent += if self.shipper.wire.as_ref().is_some_and(Wire::counts) { n } else { 0 };
                    self.shipper.wire = None;
                    self.tries += 1;
                    self.warn("cannot send logs to the server", &e);
                }
            }
            if self.shipper.remote.tries.is_some_and(|limit| self.tries > limit) {
                tracing::error!(
                    container = %self.shipper.about.id, tries = self.tries,
                    "log driver: too many failures; sending stopped"
                );
                return false;
            }
            let over = ended.get_or_insert_with(Instant::now);
            if running() {
                *ended = None;
            } else if over.elapsed() > LINGER {
                return false;
            }
            self.pause(wait).await;
            wait = Backoff { first: self.shipper.remote.retry, max: MAX_RETRY }.after(wait);
            if *self.stopped.borrow() {
                return false;
            }
        }
        true
    }

    async fn send(&mut self, messages: &[Vec<u8>]) -> (usize, std::io::Result<()>) {
        if self.shipper.remote.reconnect.is_some_and(|age| self.connected.elapsed() >= age) {
            self.shipper.wire = None;
        }
        let wire = match &mut self.shipper.wire {
            Some(wire) => wire,
            none => match Wire::connect(&self.shipper.remote.target, &self.shipper.about).await {
                Ok(wire) => {
                    self.connected = Instant::now();
                    none.insert(wire)
                }
                Err(e) => return (0, Err(e)),
            },
        };
        wire.send(messages).await
    }

    /// Waits, unless the sender is stopped.
    async fn pause(&mut self, wait: Duration) {
        let _ = tokio::time::timeout(wait, self.stopped.wait_for(|s| *s)).await;
    }

    fn warn(&mut self, what: &str, e: &std::io::Error) {
        if self.warned.is_none_or(|at| at.elapsed() > WARN_INTERVAL) {
            self.warned = Some(Instant::now());
            let (container, driver) = (&self.shipper.about.id, &self.shipper.remote.driver);
            tracing::warn!(%container, %driver, error = %e, "log driver: {what}; retrying");
        }
    }

    fn note(&self) {
        *lock(&self.position) = self.spool.position();
    }

    fn save(&self) {
        let Some(position) = *lock(&self.position) else { return };
        // If the position cannot be stored, the next daemon sends the records again.
        if read_position(&self.file) != Some(position) {
            let _ = write_position(&self.file, position);
        }
    }
}

fn read_position(file: &Path) -> Option<SpoolPosition> {
    serde_json::from_slice(&std::fs::read(file).ok()?).ok()
}

/// Replaces the file as a whole. It is not synced: an older position only repeats records.
fn write_position(file: &Path, position: SpoolPosition) -> std::io::Result<()> {
    let temporary = file.with_extension("tmp");
    std::fs::write(&temporary, serde_json::to_vec(&position)?)?;
    std::fs::rename(temporary, file)
}

#[cfg(test)]
pub(super) mod tests {
    use std::fs::File;
    use std::io::Write;
    use std::sync::atomic::{AtomicBool, Ordering};

    use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
    use tokio::net::{TcpListener, TcpSocket, UdpSocket, UnixDatagram};

    use super::*;
    use crate::LogSettings;

    /// Waits for an expected event. The timeout is long enough for a busy machine.
    pub(crate) async fn soon<T>(work: impl Future<Output = T>) -> T {
        tokio::time::timeout(Duration::from_secs(30), work).await.expect("in time")
    }

    pub(crate) struct Log {
        pub(crate) dir: PathBuf,
        pub(crate) running: Arc<AtomicBool>,
        pub(crate) shippers: Shippers,
    }

    impl Log {
        pub(crate) fn new(name: &str) -> Self {
            let dir = std::env::temp_dir().join(format!("skep-ship-{name}-{}", std::process::id()));
            let _ = std::fs::remove_dir_all(&dir);
            std::fs::create_dir_all(&dir).expect("temporary directory");
            Self { dir, running: Arc::new(AtomicBool::new(true)), shippers: Shippers::default() }
        }

        fn path(&self) -> PathBuf {
            self.dir.join("x-json.log")
        }

        pub(crate) fn write(&self, lines: &[&str]) {
            let mut file = File::options().create(true).append(true).open(self.path()).expect("opened");
            for line in lines {
                let time = "2026-01-01T00:00:00Z";
                writeln!(file, "{{\"log\":\"{line}\\n\",\"stream\":\"stdout\",\"time\":\"{time}\"}}").expect("written");
            }
        }

        pub(crate) async fn start(&self, shipper: Shipper) {
            let running = Arc::clone(&self.running);
            self.shippers.start(shipper, &self.path(), move || running.load(Ordering::SeqCst)).await;
        }

        pub(crate) fn about() -> ContainerFacts {
            ContainerFacts { id: "a".repeat(64), name: "web".into(), tag: "web".into(), ..ContainerFacts::default() }
        }
    }

    pub(crate) fn remote(driver: &str, pairs: &[(&str, &str)]) -> RemoteLog {
        let options = pairs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
        LogSettings::read(driver, &options).expect("good").remote.expect("remote")
    }

    #[tokio::test]
    async fn tcp_server_receives_every_record_despite_reconnects_and_restarts() {
        let log = Log::new("tcp");
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bound");
        let address = format!("tcp://{}", listener.local_addr().expect("address"));
        let options = [("syslog-address", address.as_str()), ("syslog-format", "rfc3164")];
        log.write(&["one"]);
        log.start(Shipper::open(remote("syslog", &options), Log::about()).await.expect("reached")).await;
        let mut server = BufReader::new(soon(listener.accept()).await.expect("accepted").0).lines();
        let first = soon(server.next_line()).await.expect("read").expect("a line");
        assert!(first.starts_with("<30>") && first.ends_with("]: one"), "{first}");
        // The server disconnects. Records written in the meantime are sent through the next connection.
        drop(server);
        log.write(&["two", "three"]);
        let mut server = BufReader::new(soon(listener.accept()).await.expect("accepted").0).lines();
        for line in ["two", "three"] {
            let got = soon(server.next_line()).await.expect("read").expect("a line");
            assert!(got.ends_with(line), "{got}");
        }
        // Another daemon continues at the stored position.
        log.running.store(false, Ordering::SeqCst);
        log.shippers.finish(&Log::about().id, Duration::from_secs(30)).await;
        log.running.store(true, Ordering::SeqCst);
        log.write(&["four"]);
        let next = Log { shippers: Shippers::default(), dir: log.dir.clone(), running: Arc::clone(&log.running) };
        next.start(Shipper::later(remote("syslog", &options), Log::about())).await;
        let mut server = BufReader::new(soon(listener.accept()).await.expect("accepted").0).lines();
        let got = soon(server.next_line()).await.expect("read").expect("a line");
        assert!(got.ends_with("]: four"), "{got}");
        // All records of an ended container are sent before its sender is removed.
        next.write(&["five"]);
        next.running.store(false, Ordering::SeqCst);
        next.shippers.finish(&Log::about().id, Duration::from_secs(30)).await;
        assert!(soon(server.next_line()).await.expect("read").expect("a line").ends_with("five"));
        std::fs::remove_dir_all(&log.dir).expect("removed");
    }

    #[tokio::test]
    async fn unreachable_server_prevents_only_the_first_start() {
        let gone = TcpListener::bind("127.0.0.1:0").await.expect("bound").local_addr().expect("address");
        let address = format!("tcp://{gone}");
        for (driver, key) in [("syslog", "syslog-address"), ("gelf", "gelf-address"), ("fluentd", "fluentd-address")] {
            let refused = Shipper::open(remote(driver, &[(key, &address)]), Log::about()).await.expect_err("nobody listens");
            let text = format!("failed to initialize logging driver: {driver}: dial tcp {gone}: ");
            assert!(refused.message.contains(&text), "{}", refused.message);
        }
        let log = Log::new("lazy");
        log.write(&["kept"]);
        let lazy =
            remote("fluentd", &[("fluentd-address", &address), ("fluentd-async", "true"), ("fluentd-retry-wait", "20ms")]);
        log.start(Shipper::open(lazy, Log::about()).await.expect("starts without")).await;
        let listener = TcpListener::bind(gone).await.expect("bound again");
        let (mut stream, _) = soon(listener.accept()).await.expect("accepted");
        let mut bytes = vec![0; 4096];
        let n = soon(stream.read(&mut bytes)).await.expect("read");
        let message = rmpv::decode::read_value(&mut &bytes[..n]).expect("MessagePack");
        assert_eq!(message[2]["log"].as_str(), Some("kept"));
        std::fs::remove_dir_all(&log.dir).expect("removed");
    }

    #[tokio::test]
    async fn connection_is_replaced_at_the_requested_interval() {
        let log = Log::new("reconnect");
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bound");
        let address = listener.local_addr().expect("address").to_string();
        let options =
            [("fluentd-address", address.as_str()), ("fluentd-async", "true"), ("fluentd-async-reconnect-interval", "100ms")];
        log.start(Shipper::open(remote("fluentd", &options), Log::about()).await.expect("reached")).await;
        let writing = async {
            loop {
                log.write(&["record"]);
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        let accepted = async {
            let _first = listener.accept().await.expect("accepted");
            listener.accept().await.expect("accepted again")
        };
        soon(async {
            tokio::select! {
                () = writing => {}
                _ = accepted => {}
            }
        })
        .await;
        std::fs::remove_dir_all(&log.dir).expect("removed");
    }

    #[tokio::test]
    async fn datagrams_are_sent_over_udp_and_unix_sockets() {
        let log = Log::new("udp");
        let server = UdpSocket::bind("127.0.0.1:0").await.expect("bound");
        let address = format!("udp://{}", server.local_addr().expect("address"));
        let gelf = remote("gelf", &[("gelf-address", &address), ("gelf-compression-type", "none")]);
        log.write(&["hello"]);
        log.start(Shipper::open(gelf, Log::about()).await.expect("reached")).await;
        let mut bytes = vec![0; 4096];
        let n = soon(server.recv(&mut bytes)).await.expect("received");
        let value: serde_json::Value = serde_json::from_slice(&bytes[..n]).expect("JSON");
        assert_eq!((value["short_message"].as_str(), value["_container_name"].as_str()), (Some("hello"), Some("web")));
        std::fs::remove_dir_all(&log.dir).expect("removed");

        let log = Log::new("journal");
        let journal = UnixDatagram::bind(log.dir.join("socket")).expect("bound");
        let target = crate::wire::ServerAddress::Unixgram(log.dir.join("socket"));
        log.write(&["hello", "again"]);
        let to = RemoteLog { target, ..remote("journald", &[]) };
        log.start(Shipper::open(to, Log::about()).await.expect("reached")).await;
        for line in ["hello", "again"] {
            let n = soon(journal.recv(&mut bytes)).await.expect("received");
            assert!(String::from_utf8_lossy(&bytes[..n]).contains(&format!("MESSAGE={line}\n")));
        }
        std::fs::remove_dir_all(&log.dir).expect("removed");
    }

    #[tokio::test]
    async fn non_blocking_mode_drops_the_oldest_records() {
        let log = Log::new("drop");
        let server = UdpSocket::bind("127.0.0.1:0").await.expect("bound");
        let address = format!("udp://{}", server.local_addr().expect("address"));
        let lines: Vec<String> = (0..1000).map(|n| format!("line {n}")).collect();
        log.write(&lines.iter().map(String::as_str).collect::<Vec<_>>());
        let few = remote("syslog", &[("syslog-address", &address), ("mode", "non-blocking"), ("max-buffer-size", "1k")]);
        log.start(Shipper::open(few, Log::about()).await.expect("reached")).await;
        let mut bytes = vec![0; 4096];
        let n = soon(server.recv(&mut bytes)).await.expect("received");
        let first = String::from_utf8_lossy(&bytes[..n]).into_owned();
        assert!(first.contains(": line 98") || first.contains(": line 99"), "{first}");
        std::fs::remove_dir_all(&log.dir).expect("removed");
    }

    #[tokio::test]
    async fn hanging_server_does_not_delay_the_next_start() {
        let log = Log::new("hang");
        let socket = TcpSocket::new_v4().expect("made");
        socket.set_recv_buffer_size(4096).expect("set");
        socket.bind("127.0.0.1:0".parse().expect("an address")).expect("bound");
        let listener = socket.listen(8).expect("listens");
        let address = format!("tcp://{}", listener.local_addr().expect("address"));
        let to = || remote("gelf", &[("gelf-address", &address)]);
        // More than the buffers of an unread connection can hold.
        let line = "x".repeat(16_000);
        for _ in 0..20 {
            log.write(&[line.as_str(); 100]);
        }
        log.start(Shipper::open(to(), Log::about()).await.expect("reached")).await;
        let (stuck, _) = soon(listener.accept()).await.expect("accepted");
        let position = || lock(&log.shippers.tasks).values().find_map(|h| *lock(&h.position));
        let stands = async {
            let mut before = None;
            while before.is_none() || position() != before {
                before = position();
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        };
        soon(stands).await;
        // Shorter than the timeout for the server.
        let started = log.start(Shipper::later(to(), Log::about()));
        tokio::time::timeout(Duration::from_secs(8), started).await.expect("started");
        let (next, _) = soon(listener.accept()).await.expect("another connection");
        let mut server = BufReader::new(next);
        let mut first = Vec::new();
        soon(server.read_until(0, &mut first)).await.expect("read");
        assert!(first.starts_with(b"{") && first.ends_with(b"}\0"), "a whole record");
        drop(stuck);
        std::fs::remove_dir_all(&log.dir).expect("removed");
    }
}
