//! `journal speed SECONDS`: programs on a volume with a journal, beside the same ones on the plain disk. `far` does that
//! with 30 ms between the hosts.
//!
//! `journal pages COUNT`: the same for pages of WordPress and Gitea.
//!
//! `journal waits ROUNDS`: the longest time without a commit of PostgreSQL, for each kind of event.
//!
//! `journal cuts COUNT [MILLISECONDS]`: power cuts under four databases, which commit at this interval.
//!
//! `journal undo COUNT`: restores of a stack to random seconds, and the loss of all hosts.
//!
//! `journal large HUNDREDS`: a database of so many hundred megabytes goes back in time.
//!
//! `journal history SECONDS`: the cost of a history under `pgbench`.
//!
//! `journal restic MEGABYTES`: backups and restores beside those of restic.

mod cuts;
mod distance;
mod pages;
mod restic;
mod speed;
mod store;
mod undo;

use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use skep_e2e::database::{self, NAME, Writer};
use skep_e2e::testbed::Testbed;
use skep_e2e::{that, wait};

/// Interval of checks that call a daemon. More would keep an emulator busy.
const POLL: Duration = Duration::from_millis(300);

fn skep(bed: &Testbed, line: &str) -> String {
    bed.skep("manager", &line.split(' ').collect::<Vec<_>>()).ok()
}

/// Runs a script as a service on a worker, with the programs of this machine and the volume `/data`.
fn create(bed: &Testbed, name: &str, copies: u8, script: &str) {
    let shared = ["/lib", "/lib64", "/usr"].into_iter().filter(|dir| Path::new(dir).exists());
    let binds: String = shared.map(|dir| format!(" --mount=type=bind,src={dir},dst={dir},ro")).collect();
    let line = format!(
        "service create -d --name {name} -l skep.volume.copies={copies} --constraint node.role==worker --restart-delay 0s \
         --stop-grace-period 0s --mount src={name},dst=/data{binds} busybox sh -c"
    );
    let _ = bed.docker("manager", &line.split(' ').chain([script]).collect::<Vec<_>>()).ok();
}

/// Waits until the standby of a service has every commit. Returns the primary and the node with the copy.
fn await_sync(bed: &Testbed, service: &str) -> [&'static str; 2] {
    let primary = wait(&format!("the journal of {service}"), || {
        std::thread::sleep(POLL);
        let standby = bed.api("manager", "GET", &format!("/services/{service}"), None)?["Standbys"][0].clone();
        let is_in_sync = standby["State"] == "current" && standby["Synchronous"][0].is_string();
        that(is_in_sync, standby.to_string()).map(|()| standby["Primary"].clone())
    });
    if primary == bed.node_id("worker1") { ["worker1", "worker2"] } else { ["worker2", "worker1"] }
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or(f64::NAN)
}

/// Measures some rates in turns, and prints their medians as a row, with the ratios of the first one.
fn print<const N: usize>(what: &str, rates: [&dyn Fn() -> f64; N]) {
    let rounds = Vec::from_iter((0..5).map(|_| rates.map(|rate| rate())));
    let medians: [f64; N] = std::array::from_fn(|index| median(rounds.iter().map(|round| round[index]).collect()));
    let others = medians[1..].iter().map(|other| format!(" {other:.0} ({:.2}) |", medians[0] / other));
    println!("| {what} | {:.0} |{}", medians[0], others.collect::<String>());
}

fn waits(bin: &Path, rounds: u64) -> bool {
    let bed = Testbed::swarm_with_defaults(3, 1);
    let (addr, accounts) = database::start(&bed, bin, 100);
    skep(&bed, &format!("service update -q --force --restart-delay 0s --label-add skep.volume.copies=2 {NAME}"));
    let writer = Writer::start(addr, accounts);
    let upgrade = |host: &str| {
        // The file server continues with another program only if that is another file.
        let next = bed.disk().join("skep");
        let _ = std::fs::remove_file(&next);
        std::fs::copy(skep_e2e::testbed::binary(), &next).unwrap_or_else(|e| panic!("{e}"));
        std::fs::File::open(&next).and_then(|file| file.sync_all()).unwrap_or_else(|e| panic!("{e}"));
        let began = Instant::now();
        bed.stop_daemon(host);
        bed.start_daemon_of(host, &next);
        std::thread::sleep(Duration::from_secs(3));
        writer.longest_gap(began)
    };
    let cut = |host: &str| {
        let began = Instant::now();
        bed.cut(host);
        bed.power_off(host);
        (writer.longest_gap(began), bed.power_on(host)).0
    };
    let drain = |host: &str| {
        let began = Instant::now();
        skep(&bed, &format!("node update --availability drain --wait {host}"));
        (writer.longest_gap(began), skep(&bed, &format!("node update --availability active {host}"))).0
    };
    type Event<'a> = (&'a str, &'a dyn Fn(&str) -> Duration, usize);
    let events: [Event<'_>; 5] = [
        ("Skep is upgraded on the primary", &upgrade, 0),
        ("Skep is upgraded on the standby", &upgrade, 1),
        ("The standby loses power", &cut, 1),
        ("The primary is drained", &drain, 0),
        ("The primary loses power", &cut, 0),
    ];
    println!("| Event | Longest time without a commit |\n|---|---|");
    for (what, event, host) in events {
        let times = (0..rounds).map(|_| {
            let hosts = await_sync(&bed, NAME);
            let _ = writer.longest_gap(Instant::now());
            event(hosts[host]).as_secs_f64()
        });
        println!("| {what} | {:.2} s |", median(times.collect()));
    }
    let lost = writer.lost().len();
    println!("| Acknowledged rows lost | {lost} |");
    lost == 0
}

pub(super) fn main(words: &[&str]) -> ExitCode {
    let number = |index: usize| words.get(index).and_then(|word| word.parse().ok());
    let has_passed = match (words.first().copied(), number(1), database::programs()) {
        (Some("speed"), Some(seconds), Some(bin)) => speed::compare(&bin, seconds, false),
        (Some("far"), Some(seconds), Some(bin)) => speed::compare(&bin, seconds, true),
        (Some("pages"), Some(count), Some(bin)) => pages::compare(&bin, count),
        (Some("waits"), Some(rounds), Some(bin)) => waits(&bin, rounds),
        (Some("cuts"), Some(count), Some(bin)) => cuts::run(&bin, count, Duration::from_millis(number(2).unwrap_or(10))),
        (Some("undo"), Some(count), Some(bin)) => undo::restores(&bin, count),
        (Some("large"), Some(hundreds), Some(bin)) => undo::large(&bin, hundreds),
        (Some("history"), Some(seconds), Some(bin)) => speed::of_history(&bin, seconds),
        (Some("restic"), Some(megabytes), Some(bin)) => restic::compare(&bin, megabytes, &words[2..]),
        _ => {
            eprintln!(
                "journal: expected speed, far, pages, waits, cuts, undo, large, history or restic with a number; needs the Debian package postgresql"
            );
            false
        }
    };
    ExitCode::from(u8::from(!has_passed))
}

fn load_busybox(bed: &Testbed) {
    let busybox = skep_testkit::images::busybox().unwrap_or_else(|| panic!("needs the static busybox"));
    bed.load(skep_testkit::images::archive(&busybox, "busybox:latest"));
}
