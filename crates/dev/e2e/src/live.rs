//! The part of `cargo xtask bench net` that needs a real swarm of five hosts: the delay until each host has applied a
//! change of a service's endpoints, and the requests that an update costs.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::{Duration, SystemTime};

use skep_playground::lan::netns_path;

use crate::load::Load;
use crate::testbed::{LONG, Testbed};
use crate::{images, that, wait, web};

/// Number of hosts and of managers.
const HOSTS: (u8, usize) = (5, 3);
/// Replicas before each change.
const REPLICAS: usize = 5;
/// Published ports of the two services.
const PORTS: (u16, u16) = (8081, 8082);
/// Number of updates during the requests.
const UPDATES: u64 = 10;
/// Capacity for unread events: the changes of a few hundred tasks. A blocked monitor would report times that are too
/// late.
const SEEN: usize = 4096;
/// Number of clients: more than the machine has cores, so that requests never stop.
const CLIENTS: usize = 4;

/// Reports every change of the firewall tables on all hosts with the time at which it was seen.
struct Watch {
    monitors: Vec<Child>,
    seen: Receiver<(String, SystemTime, String)>,
}

impl Watch {
    fn start(bed: &Testbed) -> Self {
        let (tx, seen) = sync_channel(SEEN);
        let place = &bed.playground.place;
        let monitors = bed.playground.hosts.iter().map(|host| {
            let mut command = Command::new("nsenter");
            command.arg(format!("--net={}", netns_path(place, &host.name).display())).args(["nft", "monitor"]);
            let mut child =
                command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap_or_else(|e| panic!("run nft monitor: {e}"));
            let lines = child.stdout.take().map(BufReader::new).unwrap_or_else(|| panic!("nft monitor has no output"));
            let (tx, name) = (tx.clone(), host.name.clone());
            std::thread::spawn(move || {
                for line in lines.lines().map_while(Result::ok) {
                    if tx.send((name.clone(), SystemTime::now(), line)).is_err() {
                        return;
                    }
                }
            });
            child
        });
        Self { monitors: monitors.collect(), seen }
    }

    /// Waits until `hosts` hosts have reported the line. Returns the time of the last report.
    fn all_had(&self, line: &str, hosts: usize) -> Result<SystemTime, String> {
        let mut had: BTreeMap<String, SystemTime> = BTreeMap::new();
        loop {
            match self.seen.recv_timeout(LONG) {
                Ok((host, at, text)) if text == line => drop(had.entry(host).or_insert(at)),
                Ok(_) => {}
                Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => {
                    return Err(format!("{line:?} was applied on {:?} only", had.keys().collect::<Vec<_>>()));
                }
            }
            if had.len() == hosts {
                return Ok(had.into_values().max().unwrap_or(SystemTime::UNIX_EPOCH));
            }
        }
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        for monitor in &mut self.monitors {
            // The monitor may have ended already.
            let _ = monitor.kill();
            let _ = monitor.wait();
        }
    }
}

/// Returns the value at the given fraction of the sorted values.
pub(crate) fn quantile(sorted: &[Duration], part: f64) -> Duration {
    let at = (sorted.len() as f64 * part).ceil() as usize;
    sorted.get(at.saturating_sub(1)).or(sorted.last()).copied().unwrap_or_default()
}

/// Reads a timestamp of the API. All hosts share one clock.
fn moment(text: &serde_json::Value) -> SystemTime {
    let nanos = text.as_str().and_then(skep_cli::output::time::parse).unwrap_or_default();
    SystemTime::UNIX_EPOCH + Duration::from_nanos(u64::try_from(nanos).unwrap_or_default())
}

fn row(what: &str, mut times: Vec<Duration>) {
    times.sort_unstable();
    let of = |part| format!("{:.0} ms", quantile(&times, part).as_secs_f64() * 1e3);
    println!("| {what} ({} times) | {}, {}, {} |", times.len(), of(0.5), of(0.99), of(1.0));
}

/// Starts a swarm of five hosts with the demo image on two published ports, one of them with health checks.
///
/// # Panics
/// If it cannot be started.
#[must_use]
pub fn swarm() -> Testbed {
    let bed = Testbed::swarm_with_defaults(HOSTS.0, HOSTS.1);
    bed.load_demo("live:1", "1");
    for version in ["1", "2"] {
        bed.load(images::checked(&format!("ws:{version}"), version));
    }
    let create = "service create -d --quiet --stop-grace-period 5s --replicas";
    let _ = bed.d("manager", &format!("{create} {REPLICAS} --name live -p {}:8000 live:1", PORTS.0)).ok();
    let order = "--update-order start-first --update-monitor 100ms";
    let _ = bed.d("manager", &format!("{create} 2 --name ws {order} -p {}:8000 ws:1", PORTS.1)).ok();
    bed.await_running("manager", "live", REPLICAS);
    bed.await_running("manager", "ws", 2);
    for host in &bed.playground.hosts {
        for port in [PORTS.0, PORTS.1] {
            wait("the page", || web::get(&host.address.to_string(), port));
        }
    }
    bed
}

/// Scales a service up and down `times` times and prints the delay until the last host has each change in its kernel.
/// For a new task, the delay starts when the task runs; for a removed one, when the leader commits the change.
///
/// # Panics
/// If a change does not reach a host.
pub fn changes(bed: &Testbed, times: usize) {
    let watch = Watch::start(bed);
    let (mut came, mut went) = (Vec::new(), Vec::new());
    // The load balancer's rule for `n` tasks.
    let balanced = |n: usize| format!("add element ip skep pub {{ tcp . {} : goto p{n} }}", PORTS.0);
    let all = bed.playground.hosts.len();
    let scale = |n: usize| bed.d("manager", &format!("service scale -d live={n}")).ok();
    for _ in 0..times {
        let before: Vec<String> = bed.running("manager", "live").into_iter().map(|l| l.id).collect();
        let _ = scale(REPLICAS + 1);
        let applied = watch.all_had(&balanced(REPLICAS + 1), all).unwrap_or_else(|e| panic!("{e}"));
        let new = bed.await_running("manager", "live", REPLICAS + 1).into_iter().find(|l| !before.contains(&l.id));
        let new = new.unwrap_or_else(|| panic!("no new task"));
        let task =
            bed.api("manager", "GET", &format!("/tasks/{}", new.id), None).unwrap_or_else(|e| panic!("the new task: {e}"));
        came.push(applied.duration_since(moment(&task["Status"]["Timestamp"])).unwrap_or_default());
        let _ = scale(REPLICAS);
        let applied = watch.all_had(&balanced(REPLICAS), all).unwrap_or_else(|e| panic!("{e}"));
        let service = bed.api("manager", "GET", "/services/live", None).unwrap_or_else(|e| panic!("the service: {e}"));
        went.push(applied.duration_since(moment(&service["UpdatedAt"])).unwrap_or_default());
        bed.await_running("manager", "live", REPLICAS);
    }
    println!("| What, on {all} hosts | p50, p99, most |\n|---|---|");
    row("a task runs → each host's balancer has it", came);
    row("the leader takes a change of scale → no host's balancer has the task that goes", went);
}

/// Runs start-first updates while clients send at least `requests` requests to all hosts.
///
/// # Panics
/// If an update does not complete, or a request fails.
pub fn updates(bed: &Testbed, requests: u64) {
    let addresses: Vec<String> = bed.playground.hosts.iter().map(|h| h.address.to_string()).collect();
    let begin = std::time::Instant::now();
    let load = Load::start(&addresses, PORTS.1, CLIENTS, Duration::ZERO);
    let asked = || {
        let (answered, failed) = load.so_far();
        answered + failed
    };
    for n in 1..=UPDATES {
        let image = format!("ws:{}", n % 2 + 1);
        // Other load on the disk can cause a change of leader, which is not part of the measurement.
        let update = format!("service update -d --quiet --image {image} ws");
        wait("the update to be taken", || {
            let run = bed.d("manager", &update);
            that(run.code == 0, run.err)
        });
        wait("the update to complete", || {
            let state = bed.d("manager", "service inspect -f {{.UpdateStatus.State}} ws").out.trim().to_owned();
            let images = bed.d("manager", "service ps --filter desired-state=running --format {{.Image}} ws").out;
            let new = images.lines().count() == 2 && images.lines().all(|i| i == image);
            that(state == "completed" && new, format!("{state} {images}"))
        });
        let share = requests * n / UPDATES;
        // No time limit, because the speed of the machine does not matter; only a standstill is an error.
        let (mut last, mut moved) = (asked(), std::time::Instant::now());
        while last < share {
            std::thread::sleep(Duration::from_millis(100));
            let now = asked();
            if now > last {
                (last, moved) = (now, std::time::Instant::now());
            }
            assert!(moved.elapsed() < LONG, "no request was made for {LONG:?}");
        }
    }
    let tally = load.stop();
    let all = tally.answered + tally.failed;
    let rate = all as f64 / begin.elapsed().as_secs_f64();
    println!("| What | Skep |\n|---|---|");
    println!(
        "| {UPDATES} start-first updates under load, {CLIENTS} clients, {rate:.0} requests/s, the longest {:.0} ms | {} of {all} failed |",
        tally.longest.as_secs_f64() * 1e3,
        tally.failed
    );
    if !tally.slow.is_empty() {
        println!("\nAnswers that a lost packet delayed: {:#?}", tally.slow);
    }
    assert_eq!(tally.failed, 0, "{:#?}", tally.failures);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_are_values_that_were_measured() {
        let v: Vec<Duration> = (1..=100).map(Duration::from_millis).collect();
        assert_eq!([0.5, 0.99, 1.0].map(|p| quantile(&v, p).as_millis()), [50, 99, 100]);
        assert_eq!(quantile(&[], 0.5), Duration::ZERO);
    }
}
