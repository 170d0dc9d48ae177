//! `cargo xtask bench page`: the cost of the web page's streams on a swarm of three managers.

use std::time::{Duration, Instant, SystemTime};

use serde_json::{Value, json};

use crate::live::quantile;
use crate::testbed::Testbed;
use crate::websocket::WebSocket;
use crate::{Run, that, wait};

/// Replicas of each service.
const REPLICAS: usize = 10;
/// The manager whose stream is measured. It joined last, so it is usually not the leader.
const HOST: &str = "worker2";
/// Number of snapshots of all objects.
const SNAPSHOTS: usize = 20;

/// Number of open pages for the processor time. A single page uses less time than the variation of the daemon's own work.
const PAGES: u32 = 20;
/// Unit of processor times in `/proc`.
const TICK: Duration = Duration::from_millis(10);

/// Scale of the measurements.
#[derive(Debug, Clone, Copy)]
pub struct Scale {
    /// Number of services.
    pub services: usize,
    /// Number of measured changes.
    pub changes: usize,
    /// Time for which the processor is measured, with and without a stream.
    pub idle: Duration,
}

/// Returns the processor time of a host's daemon, including threads that have ended.
fn cpu(bed: &Testbed) -> Duration {
    let daemon = bed.host(HOST).daemon(&bed.playground.place).unwrap_or_default();
    let stat =
        std::fs::read_to_string(format!("/proc/{daemon}/stat")).unwrap_or_else(|e| panic!("read the daemon's state: {e}"));
    // After the name, which may contain spaces, the times are the 12th and the 13th field.
    let fields = stat.rsplit(") ").next().unwrap_or_default().split(' ');
    fields.skip(11).take(2).filter_map(|ticks| ticks.parse().ok()).map(|ticks: u32| TICK * ticks).sum()
}

/// Returns the share of a core that a host's daemon uses, in percent.
fn share(bed: &Testbed, period: Duration) -> f64 {
    let (begin, before) = (Instant::now(), cpu(bed));
    std::thread::sleep(period);
    (cpu(bed).saturating_sub(before)).as_secs_f64() / begin.elapsed().as_secs_f64() * 100.0
}

fn millis(time: Duration) -> String {
    format!("{:.0} ms", time.as_secs_f64() * 1e3)
}

/// Creates services whose tasks find no node, so that the tables are large and the hosts stay idle.
fn fill(bed: &Testbed, services: usize) {
    for number in 0..services {
        let spec = json!({
            "Name": format!("service-{number}"), "Mode": {"Replicated": {"Replicas": REPLICAS}},
            "TaskTemplate": {"ContainerSpec": {"Image": "none:1"}, "Placement": {"Constraints": ["node.labels.none==1"]}},
        });
        bed.api("manager", "POST", "/services/create", Some(&spec)).unwrap_or_else(|e| panic!("create a service: {e}"));
    }
    wait("all tasks", || {
        let all = bed.api(HOST, "GET", "/skep/v1/watch/all", None)?;
        let count = all["Tasks"].as_array().map_or(0, Vec::len);
        that(count == services * REPLICAS, count)
    });
}

/// Measures size and time of the compressed snapshot.
fn snapshots(bed: &Testbed) {
    let socket = bed.host(HOST).socket(&bed.playground.place);
    let mut times = Vec::new();
    let mut size = String::new();
    for _ in 0..SNAPSHOTS {
        let mut curl = std::process::Command::new("curl");
        curl.args(["-sS", "-o", "/dev/null", "-H", "Accept-Encoding: gzip", "-w", "%{size_download} %{time_total}"]);
        let out = Run::of(curl.arg("--unix-socket").arg(&socket).arg("http://x/skep/v1/watch/all")).ok();
        let (bytes, time) = out.split_once(' ').unwrap_or_default();
        size = format!("{} kB", bytes.parse::<u64>().unwrap_or_default() / 1000);
        times.push(Duration::from_secs_f64(time.parse().unwrap_or_default()));
    }
    times.sort_unstable();
    println!("| All objects with gzip: size, median time | {size}, {} |", millis(quantile(&times, 0.5)));
}

/// Measures the time from a change to its line on the stream of another manager.
fn changes(bed: &Testbed, count: usize) {
    let mut stream = WebSocket::open(bed, HOST, "/skep/v1/watch");
    let mut delays = Vec::new();
    for number in 0..count {
        let service = bed.api("manager", "GET", "/services/service-0", None).unwrap_or_else(|e| panic!("the service: {e}"));
        let mut spec = service["Spec"].clone();
        spec["Labels"] = json!({"n": number.to_string()});
        let path = format!("/services/service-0/update?version={}", service["Version"]["Index"]);
        bed.api("manager", "POST", &path, Some(&spec)).unwrap_or_else(|e| panic!("change the service: {e}"));
        let newer = |row: &Value| row["ID"] == service["ID"] && row["Version"].as_u64() > service["Version"]["Index"].as_u64();
        let line =
            stream.until("the change", |line| line["Set"]["Services"].as_array().is_some_and(|rows| rows.iter().any(newer)));
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        // All hosts share one clock.
        let changed = line["Set"]["Services"][0]["Updated"].as_f64().unwrap_or_default();
        delays.push(now.saturating_sub(Duration::from_secs_f64(changed)));
    }
    delays.sort_unstable();
    let [median, most] = [0.5, 0.99].map(|part| millis(quantile(&delays, part)));
    println!("| Change of a service → its line on another manager ({count} times): p50, p99 | {median}, {most} |");
}

/// Runs all measurements and prints their table.
///
/// # Panics
/// If the swarm does not work.
pub fn run(scale: Scale) {
    let bed = Testbed::swarm_with_defaults(3, 3);
    fill(&bed, scale.services);
    println!("| With {} services and {} tasks | Result |", scale.services, scale.services * REPLICAS);
    println!("|---|---|");
    snapshots(&bed);
    changes(&bed, scale.changes);
    let before = share(&bed, scale.idle);
    let mut pages: Vec<_> = (0..PAGES).map(|_| WebSocket::open(&bed, HOST, "/skep/v1/watch")).collect();
    // The first load figures need connections to all nodes.
    for page in &mut pages {
        page.until("the load", |line| line["Load"].is_object());
    }
    let with = share(&bed, scale.idle);
    let each = (with - before) / f64::from(PAGES);
    println!("| An open page without changes, {PAGES} measured: share of a core | {each:.3} % |");
}
