//! Cuts the power under four databases, which discards the caches of the disks. Each prints the numbers of the rows that it has committed,
//! and at each start the number that it finds, with the result of its integrity check.

use std::fs;
use std::path::Path;
use std::time::Duration;

use serde_json::Value;
use skep_e2e::disks::Disks;
use skep_e2e::testbed::Testbed;
use skep_e2e::{that, wait};

use super::{POLL, await_sync, create, load_busybox, skep};

const WORKERS: [&str; 2] = ["worker1", "worker2"];

/// The name of each database, a script that starts it and defines `sql`, and its check.
const DATABASES: [(&str, &str, &str); 4] = [
    (
        "postgres",
        "[ -e pg ] || initdb -k -A trust -D pg; rm -f pg/postmaster.pid; pg_ctl -D pg -l /tmp/log -o '-k /tmp' start; \
         sql() { psql -h /tmp -qAt -v ON_ERROR_STOP=1 postgres; }",
        "pg_amcheck -h /tmp --install-missing --heapallindexed -t t postgres && echo ok",
    ),
    (
        "mariadb",
        "[ -e my ] || mariadb-install-db --no-defaults --datadir=/data/my; \
         mariadbd --no-defaults --datadir=/data/my --socket=/tmp/s --skip-grant-tables --innodb-log-file-size=8M & \
         sql() { mariadb --no-defaults -S /tmp/s -Nn test; }; until echo | sql; do sleep 1; done",
        "echo 'CHECK TABLE t EXTENDED' | sql | grep -q OK && echo ok",
    ),
    ("sqlite", "sql() { sqlite3 -bail db; }; echo 'PRAGMA journal_mode=WAL;' | sql", "echo 'PRAGMA integrity_check;' | sql"),
    (
        "redis",
        "redis-server --appendonly yes --appendfsync always > /tmp/log & until redis-cli ping | grep PONG; do sleep 1; done",
        "redis-check-aof appendonlydir/*.manifest > /dev/null && echo ok",
    ),
];
const SQL: &str = r#"echo 'CREATE TABLE IF NOT EXISTS t (n int PRIMARY KEY);' | sql; n=$(echo 'SELECT count(*) FROM t;' | sql)
echo "$n $(check)" > /tmp/found
while n=$((n+1)); do echo "INSERT INTO t VALUES ($n); SELECT 'NAME $n';"; sleep PAUSE; done | sql"#;
const REDIS: &str = r#"echo "$(redis-cli incrby n 0) $(check)" > /tmp/found
redis-cli -r -1 -i PAUSE eval "return 'NAME ' .. redis.call('incr', 'n')" 0"#;

/// Returns the last row that a database has acknowledged on any host. The logs are not on the disks that lose their caches.
fn acknowledged(bed: &Testbed, name: &str) -> u64 {
    let dirs = WORKERS.map(|host| bed.host(host).data_root(&bed.playground.place).join("containers"));
    let dirs = dirs.into_iter().flat_map(fs::read_dir).flatten().flatten();
    let logs =
        dirs.filter_map(|dir| fs::read_to_string(dir.path().join(format!("{}-json.log", dir.file_name().display()))).ok());
    let number =
        |line: &str| serde_json::from_str::<Value>(line).ok()?["log"].as_str()?.strip_prefix(name)?.trim().parse().ok();
    logs.filter_map(|log| log.lines().rev().find_map(number)).max().unwrap_or(0)
}

/// Waits for a task that is not the old one. Returns its container, the rows that it has found, and whether they have passed the check.
fn found(bed: &Testbed, name: &str, old: &str) -> (String, u64, bool) {
    wait(&format!("the start of {name}"), || {
        std::thread::sleep(POLL);
        let task = bed.running("manager", name).pop().filter(|task| task.container != old);
        let task = task.ok_or_else(|| bed.log("manager"))?;
        let text = fs::read_to_string(format!("/proc/{}/root/tmp/found", task.pid)).unwrap_or_default();
        let (rows, check) = text.split_once(' ').ok_or("it has not checked its rows")?;
        Ok((task.container, rows.parse().unwrap_or(0), check.trim() == "ok"))
    })
}

/// `pause` is the time between the commits of each database.
pub(super) fn run(bin: &Path, count: u64, pause: Duration) -> bool {
    let bed = Testbed::swarm_with_defaults(3, 1);
    let disks = Disks::for_volumes(&bed).unwrap_or_else(|e| panic!("{e}"));
    load_busybox(&bed);
    // All begin on one host, so each cut concerns all.
    skep(&bed, "node update --availability pause worker2");
    let mut containers = DATABASES.map(|(name, start, check)| {
        let writes =
            if name == "redis" { REDIS } else { SQL }.replace("NAME", name).replace("PAUSE", &pause.as_secs_f64().to_string());
        let script = format!("cd /data; export PATH={}:$PATH; check() {{ {check}; }}; {start}\n{writes}", bin.display());
        let as_nobody = "exec start-stop-daemon -S -c nobody -x /bin/sh -n none -- /tmp/script";
        create(&bed, name, 2, &format!("cat > /tmp/script <<'END'\n{script}\nEND\nchown nobody /data; {as_nobody}"));
        found(&bed, name, "").0
    });
    skep(&bed, "node update --availability active worker2");
    let mut results = [(0, 0); 4];
    for cut in 1..=count {
        let [primary, standby] = DATABASES.map(|(name, ..)| await_sync(&bed, name))[0];
        let before = DATABASES.map(|(name, ..)| acknowledged(&bed, name));
        for ((name, ..), before) in DATABASES.iter().zip(before) {
            wait(&format!("commits of {name}"), || {
                std::thread::sleep(pause);
                that(acknowledged(&bed, name) > before + 10 + cut % 7, "too few")
            });
        }
        // If both hosts lose power, only what the standby has synced remains.
        let hosts = if cut % 2 == 0 { vec![primary, standby] } else { vec![primary] };
        // Otherwise the primary would report the loss of its standby first.
        bed.cut(primary);
        hosts.iter().rev().for_each(|host| disks.discard_cache(host).unwrap_or_else(|e| panic!("{e}")));
        hosts.iter().rev().for_each(|host| bed.power_off(host));
        let committed = DATABASES.map(|(name, ..)| acknowledged(&bed, name));
        let start = |host: &str| (disks.insert(host).unwrap_or_else(|e| panic!("{e}")), bed.power_on(host)).1;
        hosts[1..].iter().copied().for_each(start);
        for (index, (name, ..)) in DATABASES.into_iter().enumerate() {
            let (container, rows, is_intact) = found(&bed, name, &containers[index]);
            containers[index] = container;
            results[index].0 += committed[index].saturating_sub(rows);
            results[index].1 += u64::from(!is_intact);
        }
        start(primary);
        eprintln!("cut {cut}: {committed:?} acknowledged; lost and damaged: {results:?}");
    }
    println!("| {count} power cuts | Acknowledged rows | Lost | Failed checks |\n|---|---|---|---|");
    for ((name, ..), (lost, damaged)) in DATABASES.into_iter().zip(results) {
        println!("| {name} | {} | {lost} | {damaged} |", acknowledged(&bed, name));
    }
    results == [(0, 0); 4]
}
