//! A shop with PostgreSQL, uploads in another service, and SQLite in `./data`. It returns to random seconds of a time in which it has taken
//! orders, and then loses all hosts under load.

use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use rand::RngExt;
use skep_e2e::testbed::Testbed;
use skep_e2e::{that, wait};

use super::store::ObjectStore;
use super::{POLL, load_busybox, median};

const COMPOSE: &str = r#"x-all: &all {image: busybox, pull_policy: never, stop_grace_period: 0s, environment: {PATH: "BIN:/usr/bin:/bin", PGHOST: db, PGUSER: nobody}}
services:
  db:
    <<: *all
    command: [sh, -c, "chown nobody /pg; rm -f /pg/d/postmaster.pid; exec start-stop-daemon -S -c nobody -x /bin/sh -n none -- -c '[ -e /pg/d ] || { initdb -k -A trust -D /pg/d && echo host all all all trust >> /pg/d/pg_hba.conf; }; exec postgres -D /pg/d -k /tmp -i'"]
    volumes: [SYSTEM "pg:/pg"]
  app:
    <<: *all
    command: sleep 99999
    volumes: [SYSTEM "uploads:/uploads", "./data:/data"]
volumes: {pg: {}, uploads: {}}
"#;
const SCHEMA: &str = "until psql -qc 'CREATE TABLE t (n int PRIMARY KEY)' postgres; do sleep 1; done; \
                      sqlite3 /data/db 'PRAGMA journal_mode=WAL; CREATE TABLE t (n int PRIMARY KEY)'";
/// Takes orders for `$1` seconds. Prints for each one its number, and the times of its start and its end.
const ORDERS: &str = r#"n=$(psql -Atc 'SELECT count(*) FROM t' postgres); end=$(($(date +%s) + $1)); while [ $(date +%s) -lt $end ]; do
    n=$((n+1)); began=$(/usr/bin/date +%s.%N); seq $n $((n+999)) > /uploads/new && mv /uploads/new /uploads/$n &&
    psql -qc "INSERT INTO t VALUES ($n)" postgres && sqlite3 /data/db "INSERT INTO t VALUES ($n)" || exit
    echo $n $began $(/usr/bin/date +%s.%N); done"#;
/// Prints the rows of both databases, the number of rows without their file, and the results of both checks.
const CHECK: &str = r#"until n=$(psql -Atc 'SELECT count(*) FROM t' postgres 2>/dev/null); do sleep 0.2; done
    echo $n $(sqlite3 /data/db 'SELECT count(*) FROM t') $(for i in $(seq $n); do read first < /uploads/$i; [ "$first" = $i ] || echo; done | wc -l) \
    $(pg_amcheck --install-missing --heapallindexed -t t postgres && echo ok) $(sqlite3 /data/db 'PRAGMA integrity_check')"#;

/// The number of an order, and the times of its start and its end.
type Order = (u64, f64, f64);

fn now() -> f64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64()
}

fn in_app(bed: &Testbed, host: &str, script: &str, argument: u64) -> skep_e2e::Run {
    bed.skep(host, &["service", "exec", "shop_app", "sh", "-c", script, "sh", &argument.to_string()])
}

fn orders(printed: &str) -> Vec<Order> {
    let read = |line: &str| {
        let mut words = line.split(' ');
        Some((words.next()?.parse().ok()?, words.next()?.parse().ok()?, words.next()?.parse().ok()?))
    };
    printed.lines().filter_map(read).collect()
}

/// Returns the rows of both databases, the rows without a file, and whether the databases are intact.
fn check(bed: &Testbed, host: &str) -> ([u64; 2], u64, bool) {
    let found = in_app(bed, host, CHECK, 0).ok();
    let number = |index| found.split(' ').nth(index).and_then(|word: &str| word.parse().ok()).unwrap_or(u64::MAX);
    ([number(0), number(1)], number(2), found.ends_with(" ok ok"))
}

fn await_histories(bed: &Testbed) {
    wait("the histories", || {
        std::thread::sleep(POLL);
        let why = bed.sh("manager", "skep why shop").out;
        that(why.matches("any second since").count() >= 3, why)
    });
}

/// Deploys the shop from a new directory.
fn deploy(bed: &Testbed, bin: &Path, shop: &str) {
    let system =
        ["/lib", "/lib64", "/usr"].into_iter().filter(|dir| Path::new(dir).exists()).map(|dir| format!("\"{dir}:{dir}:ro\","));
    let file = COMPOSE.replace("BIN", &bin.display().to_string()).replace("SYSTEM", &system.collect::<String>());
    let written =
        std::fs::create_dir_all(format!("{shop}/data")).and_then(|()| std::fs::write(format!("{shop}/compose.yaml"), file));
    written.unwrap_or_else(|e| panic!("{e}"));
    let _ = bed.sh("manager", &format!("cd {shop} && skep up --yes")).ok();
    let _ = in_app(bed, "manager", SCHEMA, 0).ok();
}

/// A database of some hundred megabytes on a single server goes back by as many transactions as 20 a second give in ten minutes.
pub(super) fn large(bin: &Path, hundreds: u64) -> bool {
    const PROBE: &str =
        "while [ ! -e /tmp/end ]; do psql -c '' postgres 2>/dev/null && /usr/bin/date +%s.%N; sleep 0.05; done; rm /tmp/end";
    let bed = Testbed::swarm_with_defaults(1, 1);
    load_busybox(&bed);
    deploy(&bed, bin, &bed.disk().join("shop").display().to_string());
    let app = |script: &str| in_app(&bed, "manager", script, hundreds).ok();
    let sum = || {
        app("until psql -Atc 'SELECT sum(bbalance), count(*) FROM pgbench_branches' postgres; do sleep 0.2; done 2>/dev/null")
    };
    let timed = |line: &str| {
        let began = Instant::now();
        let _ = bed.sh("manager", line).ok();
        began.elapsed().as_secs_f64()
    };
    app("pgbench -iq -I dtGp -s $(($1 * 20 / 3)) postgres 2>&1 && psql -c CHECKPOINT postgres");
    let store = ObjectStore::start(&bed);
    store.protect(&bed);
    timed("skep volume backup shop_pg");
    await_histories(&bed);
    app("pgbench -n -c 4 -t $(($1 * 3)) postgres");
    let (expected, at) = (sum(), bed.sh("manager", "sleep 1; date -u +%FT%TZ; sleep 1").ok());
    app("pgbench -n -c 4 -t $(($1 * 30)) postgres");
    let size = app("psql -Atc \"SELECT pg_size_pretty(pg_database_size('postgres'))\" postgres");
    println!("| Database of {size} | Time, s | Longest outage, s |\n|---|---|---|");
    let download = format!("skep volume restore shop_pg --at {at} --to {}/copy", bed.disk().display());
    println!("| full download | {:.1} | |", timed(&download));
    timed(&format!("rm -r {}/copy; sync", bed.disk().display()));
    let (time, answers) = std::thread::scope(|scope| {
        let probe = scope.spawn(|| app(PROBE));
        let time = timed(&format!("skep volume restore --yes --at {at} shop_pg"));
        sum();
        app("sleep 0.5; touch /tmp/end");
        (time, probe.join().unwrap_or_default())
    });
    let answers = Vec::from_iter(answers.lines().filter_map(|line| line.parse::<f64>().ok()));
    println!("| `volume restore` | {time:.1} | {:.1} |", answers.array_windows().map(|[a, b]| b - a).fold(0.0, f64::max));
    sum() == expected
}

pub(super) fn restores(bin: &Path, count: u64) -> bool {
    // The fourth host replaces the others in the end.
    let bed = Testbed::swarm_with_defaults(4, 1);
    load_busybox(&bed);
    let _ = bed.sh("worker3", "skep swarm leave").ok();
    // Directories below `/run` become no volumes.
    let shop = bed.disk().join("shop").display().to_string();
    let _ = bed.sh("manager", "skep node rm --force worker3").ok();
    let store = ObjectStore::start(&bed);
    store.protect(&bed);
    deploy(&bed, bin, &shop);
    await_histories(&bed);
    let taken = std::thread::scope(|scope| {
        scope.spawn(|| {
            (std::thread::sleep(Duration::from_secs(count / 2)), bed.sh("manager", "skep volume backup shop_pg").ok())
        });
        orders(&in_app(&bed, "manager", ORDERS, count + 5).ok())
    });
    let (Some(first), Some(last)) = (taken.first(), taken.last()) else { return false };
    let (mut wrong, mut times) = (0, Vec::new());
    for _ in 0..count {
        let (at, began) = (rand::rng().random_range(first.1 as u64 + 1..=last.2 as u64), Instant::now());
        let _ = bed.sh("manager", &format!("skep stack restore --yes --at $(date -u -d @{at} +%FT%TZ) shop")).ok();
        times.push(began.elapsed().as_secs_f64());
        let before = |time: fn(&Order) -> f64| taken.iter().filter(|order| time(order) < at as f64).count() as u64;
        let (expected, (rows, without_file, is_intact)) =
            (before(|order| order.2)..=before(|order| order.1), check(&bed, "manager"));
        wrong += u64::from(!rows.iter().all(|rows| expected.contains(rows)) || without_file > 0 || !is_intact);
        eprintln!("{at}: {expected:?} expected, {rows:?} found, {without_file} without a file, intact: {is_intact}");
    }
    println!("| What | Result |\n|---|---|");
    println!(
        "| Restores among {} orders that lack an earlier row or its file, have a later one, or are damaged | {wrong} of {count} |",
        taken.len()
    );
    println!("| Time of `stack restore` | {:.1} s |", median(times));

    // A restore may have stopped between the two databases.
    let _ = in_app(&bed, "manager", "sqlite3 /data/db 'DELETE FROM t'; psql -qc 'DELETE FROM t' postgres", 0).ok();
    await_histories(&bed);
    let (taken, lost_at) = std::thread::scope(|scope| {
        let load = scope.spawn(|| orders(&in_app(&bed, "manager", ORDERS, 300).out));
        std::thread::sleep(Duration::from_secs(rand::rng().random_range(35..65)));
        let lost_at = now();
        ["manager", "worker1", "worker2"].iter().for_each(|host| bed.power_off(host));
        (load.join().unwrap_or_default(), lost_at)
    });
    let init = format!("mv {shop} {shop}.lost; skep swarm init --advertise-addr {}", bed.address("worker3"));
    let _ = bed.sh("worker3", &format!("{init}; skep recover --key key --replace --yes")).ok();
    let (rows, without_file, is_intact) = check(&bed, "worker3");
    let missing = taken.iter().find(|order| rows.iter().any(|rows| order.0 > *rows)).map_or(0.0, |order| lost_at - order.2);
    println!(
        "| Writes that `recover` lacks after the loss of all hosts; rows without their file | {missing:.0} s; {without_file} |"
    );
    wrong == 0 && missing <= 60.0 && without_file == 0 && is_intact
}
