//! Runs each workload on the plain disk and on a volume with a journal in turns, and prints the medians.

use std::path::Path;

use skep_e2e::testbed::Testbed;

use super::store::ObjectStore;
use super::{await_sync, create, distance, load_busybox, print, skep};

/// Starts PostgreSQL. The second server is its standby, over loopback and without TLS; only some sessions wait for it.
const SERVER: &str = "initdb -A trust -D /data/pg && pg_ctl -D /data/pg -l /tmp/log -o '-k /tmp' start && pgbench -iq -s 10";
const STANDBY: &str = "pg_basebackup -c fast -R -D /data/standby && initdb -A trust -D /data/alone && \
    echo \"$route\" >> /data/standby/postgresql.auto.conf && \
    pg_ctl -D /data/standby -l /tmp/log -o '-k /tmp -p 5433' start && pg_ctl -D /data/alone -l /tmp/log -o '-k /tmp -p 5434' start && \
    pgbench -p 5434 -iq -s 10 && psql -c \"ALTER SYSTEM SET synchronous_standby_names = '*'\" -c 'SELECT pg_reload_conf()'";

/// A container that runs commands.
struct Shell<'a> {
    bed: &'a Testbed,
    host: &'static str,
    container: String,
    pid: i64,
    path: String,
}

impl<'a> Shell<'a> {
    fn start(bed: &'a Testbed, bin: &Path, name: &str, copies: u8) -> Self {
        create(bed, name, copies, "chown nobody /data; exec sleep 99999");
        let task = bed.await_running("manager", name, 1).remove(0);
        let host = if task.node == bed.node_id("worker1") { "worker1" } else { "worker2" };
        Self { bed, host, container: task.container, pid: task.pid, path: format!("{}:/usr/bin:/bin", bin.display()) }
    }

    fn run(&self, script: &str) -> String {
        let script = format!("export PATH={} PGHOST=/tmp PGDATABASE=postgres; cd /data; {script}", self.path);
        self.bed.docker(self.host, &["exec", "-u", "nobody", &self.container, "sh", "-c", &script]).ok()
    }

    fn transactions(&self, options: &str) -> f64 {
        let report = self.run(&format!("pgbench -n -M prepared {options}"));
        report.lines().find_map(|line| line.strip_prefix("tps = ")?.split(' ').next()?.parse().ok()).unwrap_or(f64::NAN)
    }

    /// Returns the units for each second of a command. The time to start it does not count.
    fn rate(&self, units: f64, before: &str, command: &str) -> f64 {
        self.run(&format!("{before}; sync -f /data"));
        let report = self.run(&format!("/usr/bin/date +%s.%N; {command} && /usr/bin/date +%s.%N"));
        let times = Vec::from_iter(report.lines().filter_map(|line| line.parse::<f64>().ok()));
        if let [began, ended] = times[..] { units / (ended - began) } else { f64::NAN }
    }
}

pub(super) fn compare(bin: &Path, seconds: u64, is_far: bool) -> bool {
    let bed = Testbed::swarm_with_defaults(3, 1);
    if is_far {
        distance::separate(&bed, ["worker1", "worker2"]);
    }
    load_busybox(&bed);
    let [journal, plain] = [("journal", 2), ("plain", 1)].map(|(name, copies)| Shell::start(&bed, bin, name, copies));
    await_sync(&bed, "journal");
    let since = || bed.api("manager", "GET", "/services/journal", None).unwrap_or_default()["Standbys"][0]["Since"].take();
    let began = since();
    journal.run(SERVER);
    let route = is_far.then(|| distance::to_socket(&bed, format!("/proc/{}/root/tmp/.s.PGSQL.5432", plain.pid)));
    let route = route.map(|to| format!("primary_conninfo = 'host={} port={} user=nobody'", to.ip(), to.port()));
    plain.run(&format!("route=\"{}\"; {SERVER} && {STANDBY}", route.unwrap_or_default()));
    println!(
        "| Each second | With a journal | Plain disk (ratio) | PostgreSQL's synchronous standby (ratio) |\n|---|---|---|---|"
    );
    for clients in [1, 8] {
        let options = format!("-N -c {clients} -T {seconds}");
        let alone = || plain.transactions(&format!("-p 5434 {options}"));
        let rates: [&dyn Fn() -> f64; 3] = [&|| journal.transactions(&options), &alone, &|| plain.transactions(&options)];
        print(&format!("`pgbench -N -c {clients}`"), rates);
    }
    let options = format!("-S -T {seconds}");
    print("`pgbench -S`, cached", [&|| journal.transactions(&options), &|| plain.transactions(&format!("-p 5434 {options}"))]);
    for (what, units, before, command) in [
        ("New files of 1 KB", 10_000.0, "rm -rf d; mkdir d", "head -c 10000000 /dev/zero | /usr/bin/split -a 4 -b 1000 - d/"),
        ("Sequential writes, MiB", 256.0, "rm -rf d big", "dd if=/dev/zero of=big bs=1M count=256 conv=fsync"),
        ("Cached reads, MiB", 1024.0, "cat big > /dev/null", "for _ in 1 2 3 4; do dd if=big of=/dev/null bs=128k; done"),
    ] {
        print(what, [&|| journal.rate(units, before, command), &|| plain.rate(units, before, command)]);
    }
    // Without the standby, sync calls would not have waited.
    let has_waited = since() == began;
    if !has_waited {
        eprintln!("journal: the standby was outdated meanwhile");
    }
    has_waited
}

/// Compares two volumes with a standby, of which one has a history. Both cores also serve the object store.
pub(super) fn of_history(bin: &Path, seconds: u64) -> bool {
    let bed = Testbed::swarm_with_defaults(3, 1);
    load_busybox(&bed);
    let store = ObjectStore::start(&bed);
    store.protect(&bed);
    let [with, without] = ["with", "without"].map(|name| Shell::start(&bed, bin, name, 2));
    skep(&bed, "service update -q --yes --label-add skep.backup=off without");
    for (shell, name) in [(&with, "with"), (&without, "without")] {
        shell.run(SERVER);
        await_sync(&bed, name);
    }
    skep(&bed, "volume backup with");
    // The plan of a restore makes the holder send its changes.
    let flush = || bed.sh("manager", "skep volume restore --at '0 seconds ago' with").fails("add --yes");
    flush();
    let (before, count) = (store.usage("swarm/with/history"), std::cell::Cell::new(0.0));
    println!("| Each second | With a history | Without (ratio) |\n|---|---|---|");
    for clients in [1, 8] {
        let options = format!("-N -c {clients} -T {seconds}");
        // The time for sending the changes counts, too.
        let recorded = || {
            let began = std::time::Instant::now();
            let commits = with.transactions(&options) * seconds as f64;
            flush();
            count.set(count.get() + commits);
            commits / began.elapsed().as_secs_f64()
        };
        print(&format!("`pgbench -N -c {clients}`"), [&recorded, &|| without.transactions(&options)]);
    }
    let after = store.usage("swarm/with/history");
    store.pause(true);
    let options = format!("-N -c 8 -T {seconds}");
    print("… while the target hangs", [&|| with.transactions(&options), &|| without.transactions(&options)]);
    store.pause(false);
    let (objects, bytes) = ((after.0 - before.0) as f64, (after.1 - before.1) as f64);
    println!("\nEach million commits: {:.0} MB in {:.0} objects", bytes / count.get(), objects * 1e6 / count.get());
    skep(&bed, "why with").contains("History of with")
}
