//! Injects faults into three real managers while clients read and write services through all of them. The responses
//! must be linearizable with one register per service (`skep_testkit::linear`). A call without a response counts as
//! undecided, never as successful.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use skep_testkit::linear::{Call, Operation, check};
use skep_types::digest::mix;
use skep_types::sync::lock;

use crate::disks::Disks;
use crate::testbed::Testbed;
use crate::{that, wait};

const HOSTS: [&str; 3] = ["manager", "worker1", "worker2"];
/// Number of clients, and of the services that they share. There are few services, so that conflicts occur.
const CLIENTS: u64 = 4;
const REGISTERS: usize = 2;
/// Number of calls on one service before it is replaced. The checker's run time grows with the number of undecided
/// calls.
const CALLS: u64 = 120;
/// Pause of a client between two calls.
const PAUSE: Duration = Duration::from_millis(10);
/// Writes per second on a slow disk. Each write to the managers' log then takes most of a second.
const SLOW: u32 = 2;

/// Result of a run.
#[derive(Debug, Default, Clone)]
pub struct Report {
    /// Injected faults.
    pub faults: Vec<String>,
    /// Number of services that were written to.
    pub services: usize,
    /// Number of successful reads.
    pub reads: u64,
    /// Number of writes that were acknowledged, rejected because of their version, and undecided.
    pub writes: (u64, u64, u64),
}

/// A service used as a register. Its value is a label; its version shows whether it was written since the last read.
#[derive(Debug, Clone)]
struct Register {
    key: u64,
    id: String,
    calls: u64,
}

/// A call of a client. Each value is written by only one call.
#[derive(Debug, Clone, Copy)]
enum Outcome {
    Read(u64),
    /// Wrote the second value over the first. The flag is false if the call is undecided.
    Wrote(u64, u64, bool),
}

/// Converts one register's calls for the checker. The number of writes before a value follows from the value that it
/// replaced. Undecided writes whose value was never read are left out: nothing depends on them, and they would slow
/// down the search.
fn operations(history: &[(Operation, Outcome)]) -> Vec<Operation> {
    let written = history.iter().filter_map(|(_, t)| match t {
        Outcome::Wrote(old, new, _) => Some((*new, *old)),
        Outcome::Read(_) => None,
    });
    let parents: BTreeMap<u64, u64> = written.collect();
    let writes = |value: u64| std::iter::successors(Some(value), |v| parents.get(v).copied()).count() as u64 - 1;
    let call = |told: &Outcome| match *told {
        Outcome::Read(value) => Call::Read((value, writes(value))),
        Outcome::Wrote(old, value, sure) => Call::Swap { version: writes(old), value, done: sure.then_some(true) },
    };
    let value = |told: &Outcome| if let Outcome::Read(value) = told { Some(*value) } else { None };
    let read: BTreeSet<u64> = history.iter().filter_map(|(_, told)| value(told)).collect();
    let matters = |told: &Outcome| !matches!(told, Outcome::Wrote(_, new, false) if !read.contains(new));
    history.iter().filter(|(_, told)| matters(told)).map(|(o, told)| Operation { call: call(told), ..*o }).collect()
}

struct ChaosRun<'a> {
    bed: &'a Testbed,
    disks: Disks<'a>,
    begin: Instant,
    /// State of SplitMix64. Even with the same seed, choices differ between runs, because their timing does.
    dice: AtomicU64,
    next: AtomicU64,
    over: AtomicBool,
    registers: Mutex<Vec<Register>>,
    history: Mutex<Vec<(Operation, Outcome)>>,
    refused: AtomicU64,
    broken: Mutex<Option<String>>,
}

impl ChaosRun<'_> {
    fn roll(&self, below: u64) -> u64 {
        mix(self.dice.fetch_add(0x9e37_79b9_7f4a_7c15, Ordering::Relaxed)) % below
    }

    fn host(&self) -> &'static str {
        // The result is below three, so it fits.
        HOSTS[self.roll(HOSTS.len() as u64) as usize]
    }

    fn now(&self) -> u64 {
        // Microseconds overflow after half a million years.
        self.begin.elapsed().as_micros() as u64
    }

    fn fail(&self, what: String) {
        lock(&self.broken).get_or_insert(what);
        self.over.store(true, Ordering::SeqCst);
    }

    /// Creates a new service. It is used only if its creation was acknowledged.
    fn create(&self) -> Option<Register> {
        let key = self.next.fetch_add(1, Ordering::Relaxed);
        let made = self.bed.api(self.host(), "POST", "/services/create", Some(&spec(key, 0))).ok()?;
        let id = made["ID"].as_str()?.to_owned();
        // The creation was acknowledged: every read must find the service from now on.
        loop {
            match self.read(&id) {
                Ok(Some(_)) => return Some(Register { key, id, calls: 0 }),
                Ok(None) => {
                    self.fail(format!("service {id} was acknowledged and is not there"));
                    return None;
                }
                Err(_) if self.over.load(Ordering::SeqCst) => return None,
                Err(_) => std::thread::sleep(PAUSE),
            }
        }
    }

    /// Returns value and version of a service, or `None` if it does not exist.
    fn read(&self, id: &str) -> Result<Option<(u64, u64)>, String> {
        match self.bed.api(self.host(), "GET", &format!("/services/{id}"), None) {
            Ok(s) => {
                let value = s["Spec"]["Labels"]["value"].as_str().and_then(|v| v.parse().ok());
                let version = s["Version"]["Index"].as_u64();
                value.zip(version).map(Some).ok_or_else(|| format!("not a service: {s}"))
            }
            Err(e) if e.contains("not found") => Ok(None),
            Err(e) => Err(e),
        }
    }

    /// Returns a register for the next call.
    fn take(&self, which: u64) -> Register {
        let mut all = lock(&self.registers);
        let i = which as usize % all.len();
        all[i].calls += 1;
        all[i].clone()
    }

    fn client(&self) {
        while !self.over.load(Ordering::SeqCst) {
            let r = self.take(self.roll(REGISTERS as u64));
            if r.calls == CALLS {
                // The client that makes the last call creates the next register.
                if let Some(next) = self.create()
                    && let Some(old) = lock(&self.registers).iter_mut().find(|o| o.key == r.key)
                {
                    *old = next;
                }
                continue;
            }
            self.call(&r);
            std::thread::sleep(PAUSE);
        }
    }

    fn note(&self, r: &Register, begin: u64, end: u64, told: Outcome) {
        // Calls are converted for the checker at the end of the run.
        let operation = Operation { key: r.key, begin, end, call: Call::Read((0, 0)) };
        lock(&self.history).push((operation, told));
    }

    fn call(&self, r: &Register) {
        let begin = self.now();
        let (old, version) = match self.read(&r.id) {
            Ok(Some(found)) => found,
            Ok(None) => return self.fail(format!("service {} was acknowledged and is not there", r.id)),
            Err(_) => return,
        };
        self.note(r, begin, self.now(), Outcome::Read(old));
        if self.roll(2) == 0 {
            return;
        }
        let new = self.next.fetch_add(1, Ordering::Relaxed);
        let begin = self.now();
        let path = format!("/services/{}/update?version={version}", r.id);
        match self.bed.api(self.host(), "POST", &path, Some(&spec(r.key, new))) {
            Ok(_) => self.note(r, begin, self.now(), Outcome::Wrote(old, new, true)),
            Err(e) if e.contains("update out of sequence") => drop(self.refused.fetch_add(1, Ordering::Relaxed)),
            Err(_) => self.note(r, begin, u64::MAX, Outcome::Wrote(old, new, false)),
        }
    }

    /// Injects one fault and ends it. Returns its name.
    fn fault(&self) -> String {
        let (host, b) = (self.host(), self.bed);
        let hold = || std::thread::sleep(Duration::from_millis(200 + self.roll(2500)));
        match self.roll(8) {
            0 => {
                b.kill_daemon(host);
                hold();
                b.start_daemon(host);
                format!("kill -9 of {host}'s daemon")
            }
            1 => {
                b.power_off(host);
                hold();
                self.disks.insert(host).unwrap_or_else(|e| panic!("{e}"));
                b.power_on(host);
                format!("power-off of {host}")
            }
            2 => {
                b.cut(host);
                hold();
                b.heal(host);
                format!("{host} cut off")
            }
            3 => {
                let other = HOSTS.iter().find(|h| **h != host).unwrap_or(&HOSTS[0]);
                b.cut_pair(host, other);
                hold();
                b.heal_pair(host, other);
                format!("{host} cut from {other}")
            }
            4 => {
                b.pause_daemon(host, true);
                hold();
                b.pause_daemon(host, false);
                format!("{host}'s daemon stopped for a while")
            }
            5 => {
                HOSTS.iter().for_each(|h| b.kill_daemon(h));
                HOSTS.iter().for_each(|h| b.start_daemon(h));
                "kill -9 of all daemons".to_owned()
            }
            6 => {
                let slow = |writes| self.disks.slow(host, writes).unwrap_or_else(|e| panic!("{e}"));
                slow(Some(SLOW));
                hold();
                hold();
                slow(None);
                format!("{host}'s disk slow")
            }
            _ => {
                b.stop_daemon(host);
                b.start_daemon(host);
                format!("restart of {host}'s daemon")
            }
        }
    }
}

/// Formats the calls around the first one that is not linearizable, in the order of their start.
fn around(history: &[Operation], bad: &[Operation]) -> String {
    const BEFORE: usize = 40;
    const AFTER: usize = 40;
    let Some(last) = bad.iter().filter(|o| o.end < u64::MAX).max_by_key(|o| o.end) else { return String::new() };
    let mut all: Vec<&Operation> = history.iter().filter(|o| o.key == last.key).collect();
    all.sort_by_key(|o| o.begin);
    let at = all.iter().position(|o| o.begin >= last.begin).unwrap_or_default();
    let some = all.iter().skip(at.saturating_sub(BEFORE)).take(BEFORE + AFTER);
    let line = |o: &&&Operation| {
        let mark = if o.begin == last.begin { "  <- not explained" } else { "" };
        format!("\n  {} to {} µs: {:?}{mark}", o.begin, o.end, o.call)
    };
    some.map(|o| line(&o)).collect()
}

fn spec(key: u64, value: u64) -> Value {
    json!({
        "Name": format!("register{key}"),
        "Labels": { "value": value.to_string() },
        "TaskTemplate": { "ContainerSpec": { "Image": "skep/none" } },
        "Mode": { "Replicated": { "Replicas": 0 } },
    })
}

/// Stops the clients, also after a panic.
struct Over<'a>(&'a AtomicBool);

impl Drop for Over<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::SeqCst);
    }
}

/// Runs clients and faults for the given time on new hosts.
///
/// # Errors
/// If responses are not linearizable, or no write succeeded.
///
/// # Panics
/// If the hosts cannot be created or do not recover.
pub fn run(lasts: Duration, seed: u64) -> Result<Report, String> {
    let bed = Testbed::bare(3, &[]);
    let disks = Disks::insert_everywhere(&bed)?;
    bed.form_with_defaults(3);
    let chaos = ChaosRun {
        bed: &bed,
        disks,
        begin: Instant::now(),
        dice: AtomicU64::new(seed),
        next: AtomicU64::new(1),
        over: AtomicBool::new(false),
        registers: Mutex::default(),
        history: Mutex::default(),
        refused: AtomicU64::new(0),
        broken: Mutex::default(),
    };
    let first: Vec<Register> = (0..REGISTERS).filter_map(|_| chaos.create()).collect();
    if first.len() < REGISTERS {
        return Err("no service could be made to begin with".into());
    }
    *lock(&chaos.registers) = first;
    let mut report = Report::default();
    std::thread::scope(|s| {
        for _ in 0..CLIENTS {
            s.spawn(|| chaos.client());
        }
        let _over = Over(&chaos.over);
        while chaos.begin.elapsed() < lasts && !chaos.over.load(Ordering::SeqCst) {
            report.faults.push(chaos.fault());
            // Some faults start while the managers still recover from the previous one.
            std::thread::sleep(Duration::from_millis(chaos.roll(4000)));
        }
    });
    wait("all managers to be ready again", || {
        let ls = bed.docker("manager", &["node", "ls", "--format", "{{.Status}} {{.ManagerStatus}}"]);
        let well = |l: &&str| matches!(*l, "Ready Leader" | "Ready Reachable");
        that(ls.out.lines().filter(well).count() == HOSTS.len(), format!("{}{}", ls.out, ls.err))
    });
    // The final state must be consistent with all calls.
    let last = lock(&chaos.registers).clone();
    for r in &last {
        for _ in 0..HOSTS.len() {
            chaos.call(r);
        }
    }
    if let Some(what) = lock(&chaos.broken).take() {
        return Err(format!("{what}, after {:?}", report.faults));
    }
    let told = lock(&chaos.history).clone();
    let count = |f: fn(&Outcome) -> bool| told.iter().filter(|(_, t)| f(t)).count() as u64;
    report.reads = count(|t| matches!(t, Outcome::Read(_)));
    report.writes.0 = count(|t| matches!(t, Outcome::Wrote(_, _, true)));
    report.writes.1 = chaos.refused.load(Ordering::Relaxed);
    report.writes.2 = count(|t| matches!(t, Outcome::Wrote(_, _, false)));
    let history = operations(&told);
    report.services = history.iter().map(|o| o.key).collect::<BTreeSet<_>>().len();
    check(&history).map_err(|bad| format!("not linearizable: {}, after {:?}", around(&history, &bad), report.faults))?;
    if report.writes.0 == 0 {
        return Err(format!("nothing was written: {report:?}"));
    }
    Ok(report)
}
