//! PostgreSQL of this machine as a service, with a client that records each acknowledged row and each time without an answer.

use std::io::{self, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use skep_testkit::images::{archive, busybox};
use skep_types::sync::lock;

use crate::testbed::Testbed;
use crate::wait;

/// Name of the service, and of its volume.
pub const NAME: &str = "db";
/// Time between two commits.
const PACE: Duration = Duration::from_millis(10);
/// Time after which the client gives up a connection. Its server may have lost its power.
const PATIENCE: Duration = Duration::from_secs(3);

/// Returns the directory with the programs of the newest installed PostgreSQL.
#[must_use]
pub fn programs() -> Option<PathBuf> {
    let versions = std::fs::read_dir("/usr/lib/postgresql").ok()?.flatten().map(|version| version.path().join("bin"));
    versions.filter(|bin| bin.join("postgres").exists()).max()
}

/// A connection that speaks just enough of PostgreSQL's protocol for a server without passwords.
#[derive(Debug)]
pub struct Connection(BufReader<TcpStream>);

impl Connection {
    /// Connects to a server.
    ///
    /// # Errors
    /// It does not accept the connection.
    pub fn open(addr: SocketAddr) -> io::Result<Self> {
        let stream = TcpStream::connect_timeout(&addr, Duration::from_millis(200))?;
        stream.set_read_timeout(Some(PATIENCE))?;
        let mut connection = Self(BufReader::new(stream));
        connection.exchange(b"", b"\0\x03\0\0user\0nobody\0database\0postgres\0\0")?;
        Ok(connection)
    }

    /// Runs statements in one transaction. Returns the first column of each row.
    ///
    /// # Errors
    /// The server reports an error, or does not answer.
    pub fn query(&mut self, sql: &str) -> io::Result<Vec<String>> {
        self.exchange(b"Q", &[sql.as_bytes(), b"\0"].concat())
    }

    fn exchange(&mut self, kind: &[u8], body: &[u8]) -> io::Result<Vec<String>> {
        self.0.get_mut().write_all(&[kind, &(body.len() as u32 + 4).to_be_bytes(), body].concat())?;
        let mut rows = Vec::new();
        loop {
            let mut head = [0; 5];
            self.0.read_exact(&mut head)?;
            let mut body = vec![0; (u32::from_be_bytes([head[1], head[2], head[3], head[4]]) as usize).saturating_sub(4)];
            self.0.read_exact(&mut body)?;
            match head[0] {
                b'Z' => return Ok(rows),
                b'E' => return Err(io::Error::other(String::from_utf8_lossy(&body).into_owned())),
                b'D' => rows.push(String::from_utf8_lossy(body.get(6..).unwrap_or_default()).into_owned()),
                _ => {}
            }
        }
    }
}

/// Starts the service on a worker, with the empty table `acknowledged`. Returns its address.
///
/// # Panics
/// If a step fails.
#[must_use]
pub fn start_empty(bed: &Testbed, bin: &Path) -> SocketAddr {
    bed.load(archive(&busybox().unwrap_or_else(|| panic!("needs the static busybox")), "busybox:latest"));
    let bin = bin.display();
    let program = format!(
        "chown nobody /data; exec start-stop-daemon -S -c nobody -x /bin/sh -n none -- -c '[ -e /data/pg ] || {{ {bin}/initdb -k -A trust -D \
         /data/pg && echo host all all all trust >> /data/pg/pg_hba.conf; }}; rm -f /data/pg/postmaster.pid; exec {bin}/postgres -D /data/pg -h \
         0.0.0.0 -k /tmp'"
    );
    let before = format!("skep.volume.before={bin}/psql -h /tmp -U nobody -c CHECKPOINT postgres");
    let mut words = vec!["service", "create", "-d", "--name", NAME, "--constraint", "node.role==worker", "-p", "5432:5432"];
    words.extend(["--stop-signal", "SIGINT", "--stop-grace-period", "60s", "--label", &before, "--mount", "src=db,dst=/data"]);
    let shared = ["/lib", "/lib64", "/usr/lib", "/usr/share"].into_iter().filter(|dir| Path::new(dir).exists());
    let binds: Vec<String> = shared.map(|dir| format!("--mount=type=bind,src={dir},dst={dir},ro")).collect();
    words.extend(binds.iter().map(String::as_str).chain(["busybox", "sh", "-c", &program]));
    let _ = bed.docker("manager", &words).ok();
    let addr: SocketAddr = format!("{}:5432", bed.address("manager")).parse().unwrap_or_else(|e| panic!("address: {e}"));
    wait("PostgreSQL", || {
        let created =
            Connection::open(addr).and_then(|mut server| server.query("CREATE TABLE IF NOT EXISTS acknowledged (n bigint)"));
        created.map_err(|e| format!("{e}: {}", bed.d("manager", "service logs db").out))
    });
    addr
}

/// Starts the service on a worker, and fills it with about this many megabytes. Returns its address and the number of its accounts.
///
/// # Panics
/// If a step fails.
#[must_use]
pub fn start(bed: &Testbed, bin: &Path, megabytes: u64) -> (SocketAddr, u64) {
    let addr = start_empty(bed, bin);
    // Pages that are filled to a tenth let the table grow ten times as fast. Each unit of the scale then has 140 MB.
    let scale = megabytes.div_ceil(140);
    let mut fill = std::process::Command::new(bin.join("pgbench"));
    fill.args(["-iq", "-F10", "-U", "nobody", "-h", &addr.ip().to_string(), "-s", &scale.to_string(), "postgres"]);
    let _ = crate::Run::of(&mut fill).ok();
    (addr, scale * 100_000)
}

/// The results of a client.
#[derive(Debug, Default)]
struct Record {
    /// The acknowledged rows with the times of their answers.
    rows: Vec<(u64, Instant)>,
}

/// A client that commits a hundred times per second. Each commit adds a row, and changes a random account.
#[derive(Debug)]
pub struct Writer {
    addr: SocketAddr,
    record: Arc<Mutex<Record>>,
    is_over: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Writer {
    /// Starts the client.
    #[must_use]
    pub fn start(addr: SocketAddr, accounts: u64) -> Self {
        let (record, is_over) = (Arc::<Mutex<Record>>::default(), Arc::<AtomicBool>::default());
        let (results, ends) = (Arc::clone(&record), Arc::clone(&is_over));
        let thread = std::thread::spawn(move || {
            let mut connection = None;
            for row in (1u64..).take_while(|_| !ends.load(Ordering::Relaxed)) {
                let began = Instant::now();
                let account = row.wrapping_mul(0x9e37_79b9_7f4a_7c15) % accounts + 1;
                let sql = format!(
                    "INSERT INTO acknowledged VALUES ({row}); UPDATE pgbench_accounts SET abalance = 1 WHERE aid = {account}"
                );
                if let Ok(mut server) = connection.take().map_or_else(|| Connection::open(addr), Ok)
                    && server.query(&sql).is_ok()
                {
                    lock(&results).rows.push((row, Instant::now()));
                    connection = Some(server);
                }
                std::thread::sleep(PACE.saturating_sub(began.elapsed()));
            }
        });
        Self { addr, record, is_over, thread: Some(thread) }
    }

    fn rows(&self) -> Vec<(u64, Instant)> {
        lock(&self.record).rows.clone()
    }

    /// Returns the time of the last answer.
    #[must_use]
    pub fn last_answer(&self) -> Option<Instant> {
        lock(&self.record).rows.last().map(|(_, at)| *at)
    }

    /// Waits for the next answer. Returns the longest time without one since `since`.
    #[must_use]
    pub fn longest_gap(&self, since: Instant) -> Duration {
        let now = Instant::now();
        wait("the next commit", || crate::that(self.last_answer() > Some(now), "no answer"));
        let rows = self.rows();
        rows.windows(2).filter(|pair| pair[1].1 > since).map(|pair| pair[1].1 - pair[0].1).max().unwrap_or_default()
    }

    /// Returns the times of the acknowledged rows that the database does not have.
    #[must_use]
    pub fn lost(&self) -> Vec<Instant> {
        let acknowledged = self.rows();
        let read = || Connection::open(self.addr)?.query("SELECT n FROM acknowledged");
        let stored: std::collections::BTreeSet<String> =
            wait("all rows", || read().map_err(|e| e.to_string())).into_iter().collect();
        acknowledged.into_iter().filter(|(row, _)| !stored.contains(&row.to_string())).map(|(_, at)| at).collect()
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Relaxed);
        // A panic of the thread has been printed.
        let _ = self.thread.take().map(JoinHandle::join);
    }
}
