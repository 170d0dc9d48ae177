//! A user works with the data of a real swarm in a browser: runs a job, restores deleted rows, and drains a node with a database, a
//! sleeping service and an idle job. The steps are in `crates/server/ui/web/test/swarm-data.test.mjs`.

use serde_json::{Value, json};
use skep_e2e::testbed::Testbed;
use skep_e2e::{Run, that, wait};
use skep_testkit::images::{archive, busybox};

use crate::page::browser::node;
use crate::page::details_browser::{Site, on_host};
use crate::page::needs;

/// Prints the file that the task finds when it starts. Only the first task fills it. With a host name, a task runs only once it listens.
const DATABASE: &str = "echo $NODE has $(cat /data/file); test -e /data/file || echo rows > /data/file; exec httpd -f";

/// Creates a service that runs on a worker.
fn create(bed: &Testbed, options: &str, rest: &[&str]) {
    let line = format!("service create -d --stop-grace-period 0s --constraint node.role==worker {options}");
    let _ = bed.skep("manager", &line.split(' ').chain(rest.iter().copied()).collect::<Vec<_>>()).ok();
}

fn await_service(bed: &Testbed, name: &str, what: &str, is_reached: impl Fn(&Value) -> bool) {
    wait(what, || {
        let service = bed.api("manager", "GET", &format!("/services/{name}"), None).unwrap_or_default();
        that(is_reached(&service), service)
    });
}

/// Returns the time of the latest backup that has this many bytes, when there is one.
fn await_backup(bed: &Testbed, size: u64) -> String {
    wait("a backup", || {
        let listed = bed.api("manager", "POST", "/skep/v1/swarm-backups/pg/list", Some(&json!({})))?;
        let found = listed["Backups"].as_array().and_then(|all| all.last()).filter(|last| last["Size"] == size);
        found.and_then(|last| last["Time"].as_str()).map(str::to_owned).ok_or_else(|| listed.to_string())
    })
}

fn volume_file(bed: &Testbed, host: &str, volume: &str) -> std::path::PathBuf {
    bed.host(host).data_root(&bed.playground.place).join("volumes").join(volume).join("_data/file")
}

/// Creates the services, with all volumes on worker1.
fn populate(bed: &Testbed) {
    let (target, key) = (bed.scratch().join("target"), bed.scratch().join("key"));
    std::fs::create_dir(&target).expect("created");
    std::fs::write(&key, "0123456789abcdef0123456789abcdef\n").expect("written");
    let _ = bed.docker("manager", &["secret", "create", "key", &key.display().to_string()]).ok();
    let _ = bed.d("manager", "node update --availability pause worker2").ok();
    let db = "--name db --mount src=pg,dst=/data -e NODE={{.Node.Hostname}} -l skep.host=db.example.test -l skep.host.port=80";
    create(bed, db, &["busybox:1", "sh", "-c", DATABASE]);
    // A backup that is due before the volume exists would be repeated only after a minute.
    let _ = bed.await_running("manager", "db", 1);
    let to = format!("skep.backup.to={}", target.display());
    let labels = ["skep.backup=every 10s", "skep.backup.secret=key", &to].map(|label| ["--label-add", label]).concat();
    let _ = bed.skep("manager", &[&["service", "update", "-d"], &labels[..], &["db"]].concat()).ok();
    let wiki = "--name wiki --mount src=pages,dst=/data -p 8080:80 --scale 0..1 --scale-idle 1s --health-cmd";
    // A check that is killed while it writes the file again would leave it empty.
    let health = ["[ -s /data/file ] || echo page > /data/file", "--health-interval", "300ms"];
    create(bed, wiki, &[&health[..], &["busybox:1", "sleep", "100000"]].concat());
    let report = "--name report --mode replicated-job --mount src=reports,dst=/data --schedule @yearly";
    create(bed, report, &["busybox:1", "sh", "-c", "echo run >> /data/file"]);
    let _ = bed.skep("manager", &["service", "update", "-d", "--force", "report"]).ok();
    await_service(bed, "report", "the first run", |job| job["Schedule"]["Runs"][0]["Outcome"] == "succeeded");
    await_service(bed, "wiki", "a sleeping service", |wiki| wiki["Scale"]["Asleep"] == true);
    let _ = bed.d("manager", "node update --availability active worker2").ok();
}

#[test]
fn job_restore_and_drain_work_in_a_browser() {
    needs!();
    let Some(mut node) = node() else { return };
    let bed = Testbed::bare(3, &["--ui=:8443".to_owned()]);
    bed.form(1);
    let image = busybox().unwrap_or_else(|| panic!("no busybox on this machine"));
    bed.load(archive(&image, "busybox:1"));
    populate(&bed);
    let good = await_backup(&bed, 5);
    // The latest backup contains the mistake, too, so the user must choose an earlier one.
    std::fs::write(volume_file(&bed, "worker1", "pg"), "nothing\n").expect("written");
    let _ = await_backup(&bed, 8);
    // Further backups would compete with the restore and the move.
    let _ = bed.d("manager", "service update -d --label-add skep.backup=@yearly db").ok();

    let site = Site::open(&bed, "manager");
    let viewer = bed.skep("manager", &["ui", "link", "--quiet"]).ok();
    node.env("SKEP_LINK", &site.link).env("SKEP_VIEWER_LINK", viewer).env("SKEP_GOOD_BACKUP", good);
    let _ = Run::of(on_host(&bed, "manager", &node).args(["--test", "test/swarm-data.test.mjs"])).ok();

    for (volume, content) in [("pg", "rows\n"), ("pages", "page\n"), ("reports", "run\nrun\n")] {
        let found = std::fs::read_to_string(volume_file(&bed, "worker2", volume));
        assert_eq!(found.ok().as_deref(), Some(content), "{volume} on worker2");
    }
    let drained = bed.api("manager", "GET", "/nodes/worker1", None).expect("the node");
    assert_eq!(drained["Spec"]["Availability"], "drain");
}
