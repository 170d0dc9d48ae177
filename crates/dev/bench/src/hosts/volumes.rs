//! `volumes MEGABYTES SECONDS`: the part of `cargo xtask bench volumes` that needs a real swarm. Moves PostgreSQL under load, observes its
//! periodic copies for some seconds, lets it take over, and makes two backups.
//!
//! `volumes files COUNT SECONDS`: observes the standby of many small files.
//!
//! `volumes idle COUNT SECONDS`: measures the processor time for idle volumes, before and after `skep protect`.

use std::process::ExitCode;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use serde_json::Value;
use skep_e2e::database::{self, NAME, Writer};
use skep_e2e::testbed::Testbed;
use skep_e2e::{that, wait};
use skep_testkit::images;

/// Time for the first copy of the standby.
const FIRST_COPY: Duration = Duration::from_secs(1800);
const POLL: Duration = Duration::from_millis(250);

fn skep(bed: &Testbed, host: &str, line: &str) -> String {
    bed.skep(host, &line.split(' ').collect::<Vec<_>>()).ok()
}

fn service(bed: &Testbed) -> Value {
    bed.api("manager", "GET", &format!("/services/{NAME}"), None).unwrap_or_default()
}

/// Returns the processor time of a host's daemon in seconds.
fn processor_time(bed: &Testbed, host: &str) -> f64 {
    time_of(bed.host(host).daemon(&bed.playground.place).unwrap_or_default())
}

/// Returns the processes that serve the mounted volumes of a host.
fn file_server(bed: &Testbed, host: &str) -> Vec<i32> {
    let end = format!("\0{}/volume-fs\0", bed.host(host).exec_root(&bed.playground.place).display());
    let all =
        std::fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(|one| one.file_name().to_str()?.parse().ok());
    all.filter(|pid| std::fs::read_to_string(format!("/proc/{pid}/cmdline")).is_ok_and(|line| line.ends_with(&end))).collect()
}

/// Returns the share of a process in the memory, in MiB.
fn memory_of(pid: i32) -> f64 {
    let sums = std::fs::read_to_string(format!("/proc/{pid}/smaps_rollup")).unwrap_or_default();
    let kibibytes = sums.lines().find_map(|line| line.strip_prefix("Pss:")?.split_whitespace().next()?.parse().ok());
    kibibytes.unwrap_or(f64::NAN) / 1024.0
}

fn time_of(pid: i32) -> f64 {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    stat.split(' ').skip(13).take(2).filter_map(|ticks| ticks.parse::<f64>().ok()).sum::<f64>() / 100.0
}

/// Returns the age of the copy on a host in seconds.
fn age(bed: &Testbed, host: &str) -> Option<f64> {
    let dir = bed.host(host).data_root(&bed.playground.place).join("volumes/.standby");
    let record = std::fs::read(std::fs::read_dir(dir).ok()?.next()?.ok()?.path().join("copy.json")).ok()?;
    let time = Duration::from_nanos(serde_json::from_slice::<Value>(&record).ok()?["time"].as_u64()?);
    Some(SystemTime::now().duration_since(UNIX_EPOCH + time).ok()?.as_secs_f64())
}

fn observe_standby(bed: &Testbed, longest_gap: impl Fn(Instant) -> Duration, [primary, standby]: [&str; 2], time: Duration) {
    skep(
        bed,
        "manager",
        &format!("service update -d --label-add skep.volume.copies=2 --label-add skep.volume.sync=off {NAME}"),
    );
    let began = Instant::now();
    while service(bed)["Standbys"][0]["State"] != "current" {
        assert!(began.elapsed() < FIRST_COPY, "{}", skep(bed, "manager", &format!("why {NAME}")));
        std::thread::sleep(POLL);
    }
    println!("| First copy of the standby | {:.0} s |", began.elapsed().as_secs_f64());
    let began = Instant::now();
    let before = [primary, standby].map(|host| processor_time(bed, host));
    let mut oldest = 0f64;
    while began.elapsed() < time {
        oldest = oldest.max(age(bed, standby).unwrap_or(f64::INFINITY));
        std::thread::sleep(POLL);
    }
    println!("| Standby: highest age of the data | {oldest:.1} s |");
    println!("| … longest time without an answer | {:.2} s |", longest_gap(began).as_secs_f64());
    let share = |host, before| (processor_time(bed, host) - before) / began.elapsed().as_secs_f64() * 100.0;
    println!(
        "| … processor time of primary and standby | {:.1} % and {:.1} % of a core |",
        share(primary, before[0]),
        share(standby, before[1])
    );
}

fn fail_over(bed: &Testbed, writer: &Writer, [primary, standby]: [&str; 2]) {
    let began = Instant::now();
    bed.power_off(primary);
    wait("the task on the standby", || {
        let tasks = bed.api(standby, "GET", "/containers/json", None)?;
        that(tasks[0].is_object(), "no container")
    });
    println!("| The primary loses power: the container runs elsewhere | {:.1} s |", began.elapsed().as_secs_f64());
    println!("| … the database answers, after its recovery | {:.1} s |", writer.longest_gap(began).as_secs_f64());
    let lost = writer.lost().first().map_or(0.0, |first| began.saturating_duration_since(*first).as_secs_f64());
    let shown = service(bed)["Failovers"][0]["Missing"].as_f64().unwrap_or(f64::NAN) / 1e9;
    println!("| … time whose rows are lost, and the time that `why` shows | {lost:.1} s and {shown:.1} s |");
}

fn back_up(bed: &Testbed, host: &str, megabytes: u64) {
    let (dir, key) = (bed.scratch().join("backups"), bed.scratch().join("key"));
    std::fs::create_dir_all(&dir)
        .and_then(|()| std::fs::write(&key, "0123456789abcdef".repeat(4)))
        .unwrap_or_else(|e| panic!("{e}"));
    let container = bed.await_running("manager", NAME, 1).remove(0).container;
    let mut last = String::new();
    for _ in 0..2 {
        let _ = bed
            .d(host, &format!("exec {container} dd if=/dev/urandom of=/data/random conv=notrunc bs=1000000 count={megabytes}"))
            .ok();
        last = skep(bed, host, &format!("volume backup {NAME} --to {} --key {}", dir.display(), key.display()));
    }
    println!("| Backup after {megabytes} MB of random data have changed | {} |", last.lines().last().unwrap_or_default());
}

/// Changes a file and notes the time, every 10 ms. The longest gap contains the longest freeze.
const FILES_PROGRAM: &str = "n=0; while true; do n=$((n+1)); echo $n > /d/0/$((n % 100)); read t _ < /proc/uptime; echo $t >> /times; \
                             usleep 10000; done";

/// Observes a standby with default labels for files of 1 KB, 1,000 in each directory.
fn observe_files(count: u64, time: Duration) -> ExitCode {
    let Some(busybox) = images::busybox() else {
        eprintln!("volumes: needs the static busybox");
        return ExitCode::FAILURE;
    };
    let bed = Testbed::swarm_with_defaults(3, 1);
    bed.load(images::archive(&busybox, "busybox:latest"));
    let line = format!("service create -d --name {NAME} --constraint node.role==worker --mount src=files,dst=/d busybox sh -c");
    let _ = bed.docker("manager", &line.split(' ').chain([FILES_PROGRAM]).collect::<Vec<_>>()).ok();
    let task = bed.await_running("manager", NAME, 1).remove(0);
    let hosts = if task.node == bed.node_id("worker1") { ["worker1", "worker2"] } else { ["worker2", "worker1"] };
    let volume = bed.host(hosts[0]).data_root(&bed.playground.place).join("volumes/files/_data");
    for file in 0..count {
        let dir = volume.join((file / 1000).to_string());
        let write = || std::fs::write(dir.join((file % 1000).to_string()), format!("{file:1000}"));
        std::fs::create_dir_all(&dir).and_then(|()| write()).unwrap_or_else(|e| panic!("{e}"));
    }
    rustix::fs::sync();
    let times = || std::fs::read_to_string(format!("/proc/{}/root/times", task.pid)).unwrap_or_else(|e| panic!("{e}"));
    let before = times().lines().count();
    println!("| What | Result |\n|---|---|\n| Files | {count} |");
    let longest_gap = |_| {
        let times: Vec<f64> = times().lines().skip(before).filter_map(|line| line.parse().ok()).collect();
        Duration::from_secs_f64(times.windows(2).map(|pair| pair[1] - pair[0]).fold(0.0, f64::max))
    };
    observe_standby(&bed, longest_gap, hosts, time);
    ExitCode::SUCCESS
}

const HOSTS: [&str; 3] = ["manager", "worker1", "worker2"];

/// Returns the share of a core in percent that the daemon, the file server and the shims of each host use for some time.
fn idle_shares(bed: &Testbed, time: Duration) -> [f64; 3] {
    let field = |pid: &str, file: &str, index: usize| {
        std::fs::read_to_string(format!("/proc/{pid}/{file}")).ok()?.split(' ').nth(index).map(str::to_owned)
    };
    // A shim uses less than a tick, so its time comes from the scheduler.
    let shim = |(_, pid): &(String, i64)| field(&field(&pid.to_string(), "stat", 3)?, "schedstat", 0)?.parse::<f64>().ok();
    let containers = HOSTS.map(|host| bed.processes(host));
    let used = || -> [f64; 3] {
        let shims = |index: usize| containers[index].iter().map(|one| shim(one).unwrap_or(f64::NAN)).sum::<f64>() / 1e9;
        let server = |index: usize| file_server(bed, HOSTS[index]).into_iter().map(time_of).sum::<f64>();
        std::array::from_fn(|index| processor_time(bed, HOSTS[index]) + server(index) + shims(index))
    };
    let before = used();
    std::thread::sleep(time);
    let after = used();
    std::array::from_fn(|index| (after[index] - before[index]) / time.as_secs_f64() * 100.0)
}

/// Measures three managers with a stack of services that have a volume each, and write nothing.
fn observe_idle(count: usize, time: Duration) -> ExitCode {
    let Some(busybox) = images::busybox() else {
        eprintln!("volumes: needs the static busybox");
        return ExitCode::FAILURE;
    };
    let bed = Testbed::swarm_with_defaults(3, 3);
    bed.load(images::archive(&busybox, "busybox:latest"));
    let service =
        |n| format!("  s{n}: {{image: busybox, command: sleep 99999, pull_policy: never, volumes: ['v{n}:/data']}}\n");
    let services: String = (0..count).map(service).collect();
    let volumes: String = (0..count).map(|n| format!("  v{n}: {{}}\n")).collect();
    let dir = bed.scratch().display();
    std::fs::write(format!("{dir}/compose.yml"), format!("name: idle\nservices:\n{services}volumes:\n{volumes}"))
        .and_then(|()| std::fs::create_dir(format!("{dir}/backups")))
        .unwrap_or_else(|e| panic!("{e}"));
    skep(&bed, "manager", &format!("up -d -f {dir}/compose.yml"));
    let before = idle_shares(&bed, time);
    skep(&bed, "manager", "stack stop idle");
    skep(&bed, "manager", &format!("protect --to {dir}/backups --key {dir}/key"));
    skep(&bed, "manager", "stack start idle");
    let is_protected = |service: &&Value| {
        let backups = service["Backup"]["Volumes"].as_object();
        service["Standbys"][0]["Synchronous"][0].is_string()
            && backups.is_some_and(|all| all.values().any(|one| one["Last"].is_object()))
    };
    let protected = || {
        let services = bed.api("manager", "GET", "/services", None).unwrap_or_default();
        services.as_array().into_iter().flatten().filter(is_protected).count()
    };
    let began = Instant::now();
    while protected() < count {
        assert!(began.elapsed() < FIRST_COPY, "{}", skep(&bed, "manager", "volume ls --swarm"));
        std::thread::sleep(POLL);
    }
    let after = idle_shares(&bed, time);
    println!("| {count} idle volumes, share of a core | Each host | Together |\n|---|---|---|");
    for (what, shares) in [("Before `skep protect`", before), ("After it", after)] {
        let each = shares.map(|share| format!("{share:.1} %")).join(", ");
        println!("| {what} | {each} | {:.1} % |", shares.iter().sum::<f64>());
    }
    let memory = HOSTS.map(|host| file_server(&bed, host).into_iter().map(memory_of).sum::<f64>().abs());
    let each = memory.map(|size| format!("{size:.0} MiB")).join(", ");
    println!("| Memory of the file servers | {each} | {:.0} MiB |", memory.iter().sum::<f64>());
    ExitCode::SUCCESS
}

pub(super) fn main(words: &[&str]) -> ExitCode {
    let numbers: Vec<u64> = words.iter().filter_map(|word| word.parse().ok()).collect();
    if let (Some("files"), &[count, seconds]) = (words.first().copied(), &numbers[..]) {
        return observe_files(count, Duration::from_secs(seconds));
    }
    if let (Some("idle"), &[count, seconds]) = (words.first().copied(), &numbers[..]) {
        return observe_idle(count as usize, Duration::from_secs(seconds));
    }
    let (&[megabytes, seconds], Some(bin)) = (&numbers[..], database::programs()) else {
        eprintln!(
            "volumes: expected MEGABYTES SECONDS, or files or idle with COUNT SECONDS; needs the Debian package postgresql"
        );
        return ExitCode::FAILURE;
    };
    let bed = Testbed::swarm_with_defaults(3, 1);
    let (addr, accounts) = database::start(&bed, &bin, megabytes);
    let is_first = bed.await_running("manager", NAME, 1)[0].node == bed.node_id("worker1");
    let [first, second] = if is_first { ["worker1", "worker2"] } else { ["worker2", "worker1"] };
    let writer = Writer::start(addr, accounts);
    let _ = writer.longest_gap(Instant::now());
    println!("| What | Result |\n|---|---|\n| Size | {} |", skep(&bed, "manager", "volume ls --swarm --format {{.Size}}"));
    let began = Instant::now();
    skep(&bed, "manager", &format!("volume move {NAME} {second}"));
    println!("| Move | {:.0} s |", began.elapsed().as_secs_f64());
    println!("| … longest time without an answer | {:.2} s |", writer.longest_gap(began).as_secs_f64());
    let lost = writer.lost().len();
    println!("| … acknowledged rows lost | {lost} |");
    observe_standby(&bed, |since| writer.longest_gap(since), [second, first], Duration::from_secs(seconds));
    fail_over(&bed, &writer, [second, first]);
    drop(writer);
    back_up(&bed, first, megabytes / 100);
    ExitCode::from(u8::from(lost > 0))
}
