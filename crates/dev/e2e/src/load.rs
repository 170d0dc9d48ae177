//! Clients outside the swarm that continuously request the demo page, and record every request that fails.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use skep_types::sync::lock;

use crate::web::{self, KeptConnection, OwnCertificate};

/// Number of failures and of slow responses that are described; further ones are only counted.
const TOLD: usize = 20;
/// Threshold for slow responses. TCP repeats a lost first packet after one second.
const SLOW: Duration = Duration::from_millis(900);

/// Result of a load.
#[derive(Debug, Default)]
pub struct Tally {
    /// Number of successful requests.
    pub answered: u64,
    /// Number of failed requests.
    pub failed: u64,
    /// The first failures, each with the seconds since the start and the cause.
    pub failures: Vec<String>,
    /// Number of responses by the version in the page.
    pub versions: BTreeMap<String, u64>,
    /// Number of responses by the container in the page.
    pub hosts: BTreeMap<String, u64>,
    /// Duration of the slowest response.
    pub longest: Duration,
    /// The first slow responses, each with the seconds since the start, the requested address and the container.
    pub slow: Vec<String>,
}

/// Clients that send requests until they are stopped.
#[derive(Debug)]
pub struct Load {
    stop: Arc<AtomicBool>,
    tally: Arc<Mutex<Tally>>,
    clients: Vec<JoinHandle<()>>,
}

impl Load {
    /// Starts `clients` clients, each of which requests the addresses in turn, always on a new connection, and pauses between requests.
    #[must_use]
    pub fn start(addresses: &[String], port: u16, clients: usize, pause: Duration) -> Self {
        Self::run(addresses, clients, pause, || move |address: &str| web::get(address, port))
    }

    /// Starts clients that request a host name on port 80, and use their connections again. Each address has a connection of its own.
    #[must_use]
    pub fn start_kept(addresses: &[String], host: &'static str, clients: usize, pause: Duration) -> Self {
        Self::run(addresses, clients, pause, || {
            let mut kept = BTreeMap::<String, KeptConnection>::new();
            move |address: &str| kept.entry(address.to_owned()).or_default().get(address, 80, host)
        })
    }

    /// Like [`Self::start_kept`], with HTTPS on port 443.
    #[must_use]
    pub fn start_https(
        addresses: &[String],
        host: &'static str,
        certificate: &OwnCertificate,
        clients: usize,
        pause: Duration,
    ) -> Self {
        Self::run(addresses, clients, pause, || {
            let mut kept: BTreeMap<String, KeptConnection> =
                addresses.iter().map(|address| (address.clone(), KeptConnection::trusting(certificate))).collect();
            move |address: &str| kept.get_mut(address).ok_or("unknown address")?.get(address, 443, host)
        })
    }

    /// Starts clients that send their requests with a function of their own.
    #[must_use]
    pub fn run<F: FnMut(&str) -> Result<String, String> + Send + 'static>(
        addresses: &[String],
        clients: usize,
        pause: Duration,
        client: impl Fn() -> F,
    ) -> Self {
        let (stop, tally) = (Arc::<AtomicBool>::default(), Arc::<Mutex<Tally>>::default());
        let start = Instant::now();
        let clients = (0..clients)
            .map(|number| {
                let stop = stop.clone();
                let tally = tally.clone();
                let addresses = addresses.to_vec();
                let mut get = client();
                std::thread::spawn(move || {
                    for address in addresses.iter().cycle().skip(number) {
                        if stop.load(Ordering::Relaxed) {
                            return;
                        }
                        let asked = Instant::now();
                        let page = get(address);
                        note(&tally, address, page, asked - start, asked.elapsed());
                        std::thread::sleep(pause);
                    }
                })
            })
            .collect();
        Self { stop, tally, clients }
    }

    /// Returns the numbers of successful and failed requests so far.
    #[must_use]
    pub fn so_far(&self) -> (u64, u64) {
        let t = lock(&self.tally);
        (t.answered, t.failed)
    }

    /// True if a page of this version has arrived.
    #[must_use]
    pub fn has_seen(&self, version: &str) -> bool {
        lock(&self.tally).versions.contains_key(version)
    }

    /// Stops the clients and returns the result.
    ///
    /// # Panics
    /// If a client panicked.
    #[must_use]
    pub fn stop(mut self) -> Tally {
        self.stop.store(true, Ordering::Relaxed);
        for client in self.clients.drain(..) {
            client.join().unwrap_or_else(|_| panic!("a client of the load panicked"));
        }
        std::mem::take(&mut *lock(&self.tally))
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}

fn note(tally: &Mutex<Tally>, address: &str, page: Result<String, String>, at: Duration, took: Duration) {
    let mut t = lock(tally);
    t.longest = t.longest.max(took);
    match page {
        Ok(page) => {
            t.answered += 1;
            if took > SLOW && t.slow.len() < TOLD {
                let host = web::field(&page, "Hostname");
                t.slow.push(format!(
                    "{:.3} s: {address}, answered by {host} after {:.3} s",
                    at.as_secs_f64(),
                    took.as_secs_f64()
                ));
            }
            *t.versions.entry(web::field(&page, "Version")).or_default() += 1;
            *t.hosts.entry(web::field(&page, "Hostname")).or_default() += 1;
        }
        Err(why) => {
            t.failed += 1;
            if t.failures.len() < TOLD {
                t.failures.push(format!("{:.3} s: {why} after {:.3} s", at.as_secs_f64(), took.as_secs_f64()));
            }
        }
    }
}
