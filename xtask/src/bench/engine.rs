//! The steps of `bench engine`: containers of one host, through the API and the stock client.

use std::fs::{self, File};
use std::io::{Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::json;

use super::api::{Daemon, LABEL, form, wait};
use super::contest::Contestant;
use super::memory::{of_hosts, processes_in};
use super::single::METRICS;
use super::stack::{client, import_busybox, median};
use super::table::Results;
use crate::packages::program;

/// Time limit of one step.
const STEP: Duration = Duration::from_secs(120);
/// Number of clients that create containers at the same time, in steps that do not measure the creation.
pub(super) const CLIENTS: usize = 4;
/// Last line of the large log.
const FINISHED: &str = "finished";
/// Clock ticks per second in `/proc/PID/stat`; the same on all architectures.
const TICKS: f64 = 100.0;

/// Sizes of the test data.
struct Size {
    /// Containers that are started one after the other.
    started: usize,
    /// Clients that run a container at the same time.
    parallel: usize,
    /// Containers that run while the memory is measured.
    running: usize,
    /// Requests for the metrics while they run. The kernel reports processor time in steps of 10 ms.
    scrapes: usize,
    /// Containers in the list.
    listed: usize,
    /// Containers that run while the daemon restarts.
    adopted: usize,
    /// Size of the log in MB.
    log: usize,
    /// Time without any request.
    idle: Duration,
    /// Time after which a daemon has returned free memory to the kernel.
    settle: Duration,
}

const FULL: Size = Size {
    started: 20,
    parallel: 20,
    running: 50,
    scrapes: 200,
    listed: 1000,
    adopted: 500,
    log: 100,
    idle: super::script::IDLE,
    settle: Duration::from_secs(12),
};
const SMOKE: Size = Size {
    started: 2,
    parallel: 3,
    running: 5,
    scrapes: 5,
    listed: 20,
    adopted: 10,
    log: 2,
    idle: Duration::from_secs(1),
    settle: Duration::ZERO,
};

/// Runs all steps once on a new host.
pub(super) fn round(contestant: &mut dyn Contestant, archive: &Path, smoke: bool, results: &mut Results) -> Result<(), String> {
    let outcome = steps(contestant, archive, if smoke { &SMOKE } else { &FULL }, results);
    let removed = contestant.down();
    outcome.and(removed)
}

fn steps(contestant: &mut dyn Contestant, archive: &Path, size: &Size, results: &mut Results) -> Result<(), String> {
    let daemons = contestant.up(archive)?;
    let name = contestant.name();
    let daemon = daemons.first().ok_or("no host")?;
    let bench = Bench { daemon, image: import_busybox(std::slice::from_ref(daemon))?, size };
    let mut note = |what: &str, unit: &'static str, value: f64| {
        println!("  {name}: {what}: {value:.2} {unit}");
        results.add(&name, what, unit, value);
    };
    let hosts = contestant.namespaces();
    if !hosts.is_empty() {
        form(&daemons)?;
        note("idle swarm manager, CPU", "% of a core", idle(&hosts, size.idle));
    }
    bench.starts(&mut note)?;
    bench.log(&hosts, &mut note)?;
    bench.many(&hosts, &mut note)?;
    if contestant.can_restart() && !results.has("daemon restart") {
        bench.containers(size.adopted)?;
        let seconds = contestant.restart()?;
        let running = bench.daemon.containers()?;
        if running < size.adopted {
            return Err(format!("only {running} of {} containers run after the restart of the daemon", size.adopted));
        }
        let what = format!("daemon restart with {running} running containers, until it answers");
        println!("  {name}: {what}: {seconds:.2} s");
        results.add(&name, &what, "s", seconds);
    }
    Ok(())
}

/// A daemon under test.
struct Bench<'a> {
    daemon: &'a Daemon,
    image: &'a str,
    size: &'a Size,
}

impl Bench<'_> {
    fn create(&self, command: &[&str]) -> Result<String, String> {
        let body = json!({"Image": self.image, "Cmd": command, "Labels": {LABEL: ""}});
        let answer = self.daemon.call("POST", "/containers/create", Some(&body))?;
        answer["Id"].as_str().map(str::to_owned).ok_or_else(|| "create a container: no ID in the answer".to_owned())
    }

    fn start(&self, id: &str) -> Result<(), String> {
        self.daemon.call("POST", &format!("/containers/{id}/start"), None).map(drop)
    }

    fn remove(&self, id: &str) -> Result<(), String> {
        self.daemon.call("DELETE", &format!("/containers/{id}?force=1"), None).map(drop)
    }

    fn exec(&self, id: &str) -> Result<(), String> {
        let exec = self.daemon.call(
            "POST",
            &format!("/containers/{id}/exec"),
            Some(&json!({"Cmd": ["true"], "AttachStdout": true})),
        )?;
        let exec = exec["Id"].as_str().unwrap_or_default();
        // The response ends with the process.
        self.daemon.call("POST", &format!("/exec/{exec}/start"), Some(&json!({}))).map(drop)
    }

    /// Single containers, one after the other, and many clients at the same time.
    fn starts(&self, note: &mut impl FnMut(&str, &'static str, f64)) -> Result<(), String> {
        let mut ids = Vec::new();
        let run = || {
            let id = self.create(&["sleep", "100000"])?;
            self.start(&id)?;
            ids.push(id);
            Ok(())
        };
        note("create and start a container", "ms", median(self.size.started, run)? * 1e3);
        let first = ids.first().cloned().unwrap_or_default();
        note("exec true", "ms", median(self.size.started, || self.exec(&first))? * 1e3);
        let mut left = ids.iter();
        let remove = || left.next().map_or(Ok(()), |id| self.remove(id));
        note("stop and remove a container", "ms", median(self.size.started, remove)? * 1e3);

        let docker = program("docker").ok_or("bench engine needs the stock docker client")?;
        let run = || client(&docker, self.daemon, &["run", "--rm", "--label", LABEL, self.image, "true"]);
        note("docker run --rm busybox true", "ms", median(self.size.started / 2, run)? * 1e3);
        let begin = Instant::now();
        together(self.size.parallel, self.size.parallel, |_| run())?;
        note(&format!("the same by {} clients at once", self.size.parallel), "s", begin.elapsed().as_secs_f64());
        Ok(())
    }

    /// A container that writes a large log.
    fn log(&self, hosts: &[PathBuf], note: &mut impl FnMut(&str, &'static str, f64)) -> Result<(), String> {
        let line = "x".repeat(99);
        let megabytes = self.size.log;
        // `cat` writes faster than any daemon reads.
        let script = format!(
            "yes {line} | head -n 10000 > /part; i=0; while [ $i -lt {megabytes} ]; do cat /part; i=$((i+1)); done; \
             echo {FINISHED}; sleep 100000"
        );
        let id = self.create(&["sh", "-c", &script])?;
        let (before, begin) = (processor(hosts), Instant::now());
        self.start(&id)?;
        // dockerd names the file only now.
        let path = self.daemon.call("GET", &format!("/containers/{id}/json"), None)?["LogPath"].as_str().map(PathBuf::from);
        let path = path.ok_or("the container has no log file")?;
        let seconds = wait(begin, STEP, "the log to be written", || Ok(ends_with(&path, FINISHED)))?;
        note("json-file log", "MB/s", megabytes as f64 / seconds);
        if !hosts.is_empty() {
            // The measured time includes the start of the container.
            note("… CPU of daemon and shim", "ms per MB", (processor(hosts) - before) * 1e3 / megabytes as f64);
        }
        self.remove(&id)
    }

    /// Many containers: memory and lists.
    fn many(&self, hosts: &[PathBuf], note: &mut impl FnMut(&str, &'static str, f64)) -> Result<(), String> {
        let running = self.size.running;
        let ids = self.containers(running)?;
        std::thread::sleep(self.size.settle);
        let memory = of_hosts(hosts);
        if memory.daemons > 0.0 {
            note(&format!("memory with {running} containers: daemon, PSS"), "MiB", memory.daemons);
            note("… daemon and shims", "MiB", memory.daemons + memory.shims);
        }
        if let Some((seconds, processor)) = self.metrics(hosts) {
            note(&format!("/metrics with {running} containers"), "ms", seconds * 1e3);
            note("… CPU at one request per 15 s", "% of a core", processor / 15.0 * 100.0);
        }
        let listed = self.size.listed;
        together(listed - running, CLIENTS, |_| self.create(&["true"]).map(drop))?;
        let list = || self.daemon.fetch("/containers/json?all=1");
        note(&format!("list of {listed} containers"), "ms", median(self.size.started, list)? * 1e3);
        let path = format!("/containers/{}/json", ids.first().map(String::as_str).unwrap_or_default());
        note("inspect one of them", "ms", median(self.size.started, || self.daemon.fetch(&path))? * 1e3);
        Ok(())
    }

    /// Returns the median time of a request for `/metrics`, and its processor time, in seconds. `None` for daemons without this address.
    fn metrics(&self, hosts: &[PathBuf]) -> Option<(f64, f64)> {
        let (host, before) = (hosts.first()?, processor(hosts));
        let count = self.size.scrapes;
        let output = Command::new("nsenter")
            .arg(format!("--net={}", host.display()))
            .args(["curl", "--silent", "--fail", "--output", "/dev/null", "--write-out", "%{time_total}\n"])
            .arg(format!("http://{METRICS}/metrics?[1-{count}]"))
            .output()
            .ok()?;
        let mut times: Vec<f64> =
            String::from_utf8_lossy(&output.stdout).lines().filter_map(|line| line.parse().ok()).collect();
        times.sort_by(f64::total_cmp);
        let median = times.get(times.len() / 2).copied().filter(|_| output.status.success())?;
        Some((median, (processor(hosts) - before) / count as f64))
    }

    /// Starts containers until this number runs.
    fn containers(&self, total: usize) -> Result<Vec<String>, String> {
        let running = self.daemon.labelled("/containers/json?", LABEL)?.len();
        together(total.saturating_sub(running), CLIENTS, |_| {
            let id = self.create(&["sleep", "100000"])?;
            self.start(&id)?;
            Ok(id)
        })
    }
}

/// Calls a function several times on some threads.
pub(super) fn together<T: Send>(
    times: usize,
    threads: usize,
    run: impl Fn(usize) -> Result<T, String> + Sync,
) -> Result<Vec<T>, String> {
    let run = &run;
    std::thread::scope(|scope| {
        let one = |first: usize| move || (first..times).step_by(threads).map(run).collect::<Result<Vec<T>, String>>();
        let all: Vec<_> = (0..threads).map(|first| scope.spawn(one(first))).collect();
        let mut results = Vec::with_capacity(times);
        for thread in all {
            results.extend(thread.join().unwrap_or_else(|_| Err("a client panicked".to_owned()))?);
        }
        Ok(results)
    })
}

/// True if the last record of a log contains a text.
fn ends_with(path: &Path, text: &str) -> bool {
    let read = || -> std::io::Result<String> {
        let mut file = File::open(path)?;
        let size = file.metadata()?.len();
        file.seek(SeekFrom::Start(size.saturating_sub(200)))?;
        let mut end = Vec::new();
        file.read_to_end(&mut end)?;
        Ok(String::from_utf8_lossy(&end).into_owned())
    };
    read().is_ok_and(|end| end.contains(text))
}

/// Processor time of the hosts' daemons and shims in seconds.
fn processor(hosts: &[PathBuf]) -> f64 {
    let ticks = |pid: i32| -> Option<f64> {
        let text = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
        // The name in parentheses may contain spaces. The two values are the 14th and 15th.
        let mut fields = text.rsplit_once(')')?.1.split_whitespace().skip(11);
        Some(fields.next()?.parse::<f64>().ok()? + fields.next()?.parse::<f64>().ok()?)
    };
    processes_in(hosts).into_iter().filter_map(ticks).sum::<f64>() / TICKS
}

/// Returns the processor time of a daemon without requests, in percent of one core.
pub(super) fn idle(hosts: &[PathBuf], time: Duration) -> f64 {
    // A new manager still has work to do for a moment.
    std::thread::sleep(time / 5);
    let before = processor(hosts);
    std::thread::sleep(time);
    (processor(hosts) - before) / time.as_secs_f64() * 100.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_call_is_made_once() {
        let mut all = together(10, 3, Ok).unwrap();
        all.sort_unstable();
        assert_eq!(all, (0..10).collect::<Vec<_>>());
        assert!(together(5, 2, |n| if n == 3 { Err("three".to_owned()) } else { Ok(n) }).is_err());
    }

    #[test]
    fn this_process_has_used_the_processor() {
        let begin = Instant::now();
        while processor(&["/proc/self/ns/net".into()]) <= 0.0 {
            assert!(begin.elapsed() < STEP);
        }
    }
}
