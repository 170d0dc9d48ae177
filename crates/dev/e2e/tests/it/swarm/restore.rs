//! Commands for volumes from a manager that has none of them, and restores of a service with one command.

use std::path::PathBuf;

use serde_json::Value;
use skep_e2e::testbed::Testbed;
use skep_e2e::{Run, that, wait};
use skep_testkit::{images, skip};

use crate::swarm::needs;

/// Appends a line to one volume, then to the other. Files of one moment have the same number of lines, or one more in the first.
const PROGRAM: &str = "echo $(cat /wal/n | wc -l) $(cat /data/n | wc -l) > /found; : > /wal/n; : > /data/n; \
                       while true; do echo >> /wal/n; echo >> /data/n; sleep 0.02; done";

/// One manager and two workers. The secret has the key in the file `backup.env`.
struct Shop {
    bed: Testbed,
    target: PathBuf,
    key: PathBuf,
}

impl Shop {
    fn start() -> Option<Self> {
        let bed = Testbed::swarm_with_defaults(3, 1);
        bed.load(images::archive(&images::busybox()?, "busybox:latest"));
        let (target, key) = (bed.scratch().join("target"), bed.scratch().join("backup.env"));
        std::fs::create_dir(&target).expect("created");
        std::fs::write(&key, "\u{feff}export SKEP_BACKUP_KEY=\"0123456789abcdef0123456789abcdef\"\r\n").expect("written");
        let _ = bed.docker("manager", &["secret", "create", "key", &key.display().to_string()]).ok();
        Some(Self { bed, target, key })
    }

    fn run(&self, line: &str) -> Run {
        self.bed.skep("manager", &line.split_whitespace().collect::<Vec<_>>())
    }

    /// Creates a service on a worker, with backups every five seconds.
    fn create(&self, name: &str, to: &str, rest: &[&str]) -> Run {
        let line = format!(
            "service create -d --name {name} --stop-grace-period 0s --constraint node.role==worker -l skep.backup.to={to} -l \
             skep.backup.secret=key -l"
        );
        self.bed
            .skep("manager", &line.split(' ').chain(["skep.backup=every 5s"]).chain(rest.iter().copied()).collect::<Vec<_>>())
    }

    fn backups(&self, service: &str) -> Value {
        let service = self.bed.api("manager", "GET", &format!("/services/{service}"), None).unwrap_or_default();
        service["Backup"]["Volumes"].clone()
    }

    /// Waits for a backup that began after this call.
    fn await_backup(&self, service: &str, name: &str) {
        for _ in 0..2 {
            let known = self.backups(service)[name]["Last"].clone();
            wait("the next backup", || that(self.backups(service)[name]["Last"] != known, self.run("why").out));
        }
    }

    fn await_why(&self, service: &str, text: &str) {
        wait(text, || {
            let why = self.run(&format!("why {service}")).out;
            that(why.contains(text), why)
        });
    }

    fn end_backups(&self, service: &str) {
        let _ = self.run(&format!("service update -d --label-add skep.backup=@yearly {service}")).ok();
        wait("the end of the backups", || {
            let all = self.backups(service);
            that(all.as_object().is_some_and(|all| all.values().all(|item| item["DueAt"].is_null())), all)
        });
    }

    /// Runs a command in the task of `db`. Returns its node and the output.
    fn exec(&self, script: &str) -> (&'static str, String) {
        let task = self.bed.await_running("manager", "db", 1).remove(0);
        let hostname = self.run(&format!("node inspect -f {{{{.Description.Hostname}}}} {}", task.node)).ok();
        let host = if hostname == "worker1" { "worker1" } else { "worker2" };
        (host, self.bed.docker(host, &["exec", &task.container, "sh", "-c", script]).ok())
    }

    fn rows(&self) -> String {
        self.exec("cat /data/rows").1
    }
}

#[test]
fn one_command_restores_all_volumes_of_a_service() {
    needs!();
    let Some(shop) = Shop::start() else { return skip("needs the static busybox") };
    let mounts = ["--mount", "src=data,dst=/data", "--mount", "src=wal,dst=/wal", "--mount", "dst=/uploads"];
    let created = shop.create("db", "node:manager", &[&mounts[..], &["busybox", "sh", "-c", PROGRAM]].concat());
    assert!(created.shows("not in the backups of db: /uploads is a volume without a name"), "{}", created.err);
    let (first, _) = shop.exec("echo good > /data/rows");
    shop.await_backup("db", "data");
    shop.end_backups("db");
    let times = |volume: &str| shop.run(&format!("volume backups {volume} --format {{{{.Time}}}}")).ok();
    assert_eq!(times("data"), times("wal"));
    assert!(shop.run("volume backups --check data").shows("No damage in "));

    shop.exec("echo deleted > /data/rows");
    shop.run("volume restore data").fails("This restarts db on worker");
    shop.run("volume restore data --yes --at 2001-01-01").fails("there is no backup of data from this time or earlier");
    assert_eq!(shop.rows(), "deleted");
    let restored = shop.run("volume restore data --yes").ok();
    assert!(restored.contains(&format!("data, wal are restored on {first}: ")), "{restored}");
    assert_eq!(shop.exec("cat /data/rows"), (first, "good".to_owned()));
    let found = shop.exec("until [ -s /found ]; do sleep 0.1; done; cat /found").1;
    let found: Vec<u64> = found.split(' ').filter_map(|number| number.parse().ok()).collect();
    assert!(found[1] > 0 && [found[1], found[1] + 1].contains(&found[0]), "the volumes are from different moments: {found:?}");

    // The replaced files undo the restore.
    let listed = shop.run("volume ls --swarm --filter name=data --format {{.Status}}").ok();
    let id = listed.lines().find_map(|line| line.strip_prefix("kept as ")?.split(' ').next()).expect(&listed);
    let _ = shop.run(&format!("volume restore data --yes --kept {id}")).ok();
    assert_eq!(shop.rows(), "deleted");
    assert!(shop.bed.skep(first, &["system", "df"]).ok().contains("Replaced files of volumes use "));
    let _ = shop.run("volume rm --kept all data").ok();
    assert!(!shop.run("volume ls --swarm --all --filter name=data").ok().contains("kept"));

    shop.bed.power_off(first);
    shop.await_why("db", "skep volume restore ");
    let _ = shop.run("volume restore wal --yes").ok();
    let (second, rows) = shop.exec("cat /data/rows");
    assert!(second != first && rows == "good", "{second}: {rows}");
}

#[test]
fn commands_reach_the_node_with_the_volume() {
    needs!();
    let Some(shop) = Shop::start() else { return skip("needs the static busybox") };
    let (target, key) = (shop.target.display().to_string(), shop.key.display());
    let dumps = shop.bed.scratch().join("dumps");
    std::fs::create_dir(&dumps).expect("created");
    let dump = ["-l", "skep.backup.dump=pg_dump shop | gzip", "busybox", "sleep", "100000"];
    let _ = shop.create("piped", &dumps.display().to_string(), &dump).ok();
    let _ = shop.create("db", &target, &["--mount", "src=data,dst=/data", "busybox", "sleep", "100000"]).ok();
    let (holder, _) = shop.exec("echo good > /data/rows");

    // The files of a stopped service get into a backup.
    let _ = shop.run("service scale -d db=0").ok();
    shop.await_why("db", "no task has run since");
    let path = shop.run("volume inspect data --format {{.Mountpoint}}").ok();
    assert!(path.starts_with(&shop.bed.host(holder).data_root(&shop.bed.playground.place).display().to_string()), "{path}");
    std::fs::write(format!("{path}/rows"), "deleted").expect("written");
    let _ = shop.run(&format!("volume restore data --from {target} --key {key}")).ok();
    shop.bed.d("manager", "volume inspect data").fails("no such volume");
    let _ = shop.run("service scale -d db=1").ok();
    assert_eq!(shop.rows(), "good");

    shop.await_why("piped", "pg_dump: not found");
    assert!(shop.backups("piped")["piped.dump"]["Last"].is_null());
    let _ = shop.run("service update -d --label-add skep.backup.dump=hostname piped").ok();
    wait("a dump", || that(shop.backups("piped")["piped.dump"]["Last"].is_object(), shop.run("why piped").out));
    let files = shop.bed.scratch().join("files");
    let _ = shop.run(&format!("volume restore piped.dump --to {}", files.display())).ok();
    assert!(files.join("dump").exists());

    // No service uses these volumes.
    for host in ["worker1", "worker2"] {
        let _ = shop.bed.d(host, "volume create plain").ok();
    }
    shop.run("volume rm plain").fails("worker1, worker2 have their own volume plain: choose one with --node");
    let _ = shop.run("volume rm --node worker2 plain").ok();
    let made = shop.run(&format!("volume backup plain --to {target} --key {key}")).ok();
    assert!(made.contains("plain on worker1 is backed up"), "{made}");
    let restore = format!("volume restore plain --from {target} --key {key}");
    shop.bed.skep("worker2", &restore.split(' ').collect::<Vec<_>>()).fails("run the command on a manager");
    assert!(shop.run(&restore).ok().contains("plain is restored on worker1"));
    let _ = shop.run("volume rm plain").ok();
    shop.run("volume inspect plain").fails("no such volume");
}

#[test]
fn restore_is_completed_without_its_client_and_its_leader() {
    needs!();
    let Some(shop) = Shop::start() else { return skip("needs the static busybox") };
    // The task ends only when it finds a file, so the restore waits in its step.
    let program = "trap 'until [ -e /go ]; do sleep 0.1; done; exit' TERM; while true; do sleep 0.1; done";
    let rest = ["--stop-grace-period", "10m", "--mount", "src=data,dst=/data", "busybox", "sh", "-c", program];
    let _ = shop.create("db", &shop.target.display().to_string(), &rest).ok();
    let (holder, _) = shop.exec("echo good > /data/rows");
    shop.await_backup("db", "data");
    shop.end_backups("db");
    let begin = || {
        shop.exec("echo deleted > /data/rows");
        let container = shop.bed.await_running("manager", "db", 1).remove(0).container;
        let mut client = shop.bed.skep_command("manager", &["volume", "restore", "--yes", "data"]).spawn().expect("started");
        shop.await_why("db", "is stopped for the restore");
        client.kill().and_then(|()| client.wait()).expect("killed");
        container
    };
    let end = |container: &str| {
        let _ = shop.bed.docker(holder, &["exec", container, "touch", "/go"]);
        wait("the next task", || {
            that(shop.bed.running("manager", "db").iter().any(|task| task.container != container), "none")
        });
    };

    let container = begin();
    let _ = shop.run("volume move --cancel data").ok();
    end(&container);
    assert_eq!(shop.rows(), "deleted");

    let container = begin();
    shop.bed.kill_daemon("manager");
    shop.bed.start_daemon("manager");
    end(&container);
    assert_eq!(shop.rows(), "good");
}

#[test]
fn volume_of_a_removed_slot_is_restored_beside_the_other_ones_of_its_task() {
    needs!();
    let Some(shop) = Shop::start() else { return skip("needs the static busybox") };
    let mounts = ["--mount", "src=data{{.Task.Slot}},dst=/data", "--mount", "src=wal{{.Task.Slot}},dst=/wal"];
    let program = ["--replicas", "2", "busybox", "sh", "-c", "echo start >> /data/rows; echo start >> /wal/rows; sleep 100000"];
    let _ = shop.create("db", &shop.target.display().to_string(), &[&mounts[..], &program].concat()).ok();
    shop.bed.await_running("manager", "db", 2);
    shop.await_backup("db", "data2");
    let _ = shop.run("service scale db=1").ok();
    let holder = shop.run("volume ls --swarm --filter name=data2 --format {{.Node}}").ok();
    wait("the volumes without a task", || {
        let status = shop.run("swarm status").out;
        that(status.contains(&format!("only {holder} has volumes that no task uses now: data2, wal2")), status)
    });
    let remove = || shop.run(&format!("volume rm --force --node {holder} data2"));
    wait("the removal", || {
        let run = remove();
        that(run.code == 0, run.err)
    });
    let again = remove();
    assert!(again.code == 0 && again.err.contains(&format!("There is no volume data2 on {holder}")), "{again:?}");
    wait("the end of its backups", || that(shop.backups("db")["data2"].is_null(), shop.backups("db")));
    shop.end_backups("db");
    shop.run("volume restore --yes --node manager data2").fails(&format!("the next task of data2 starts on {holder}"));
    let restored = shop.run("volume restore --yes data2").ok();
    assert!(restored.contains(&format!("restored on {holder}")), "{restored}");
    let _ = shop.run("service scale db=2").ok();
    wait("both starts", || {
        let rows = shop.run("service exec db.2 cat /data/rows");
        that(rows.out.lines().count() == 2, format!("{rows:?}"))
    });
    let other = if holder == "worker1" { "worker2" } else { "worker1" };
    let used = shop.run(&format!("volume use --empty data2 {other}"));
    assert!(used.code == 0 && used.err.contains(&format!("now also use wal2 of {other}")), "{used:?}");
}
