//! Messages of `skep` beyond Docker's texts: services that lose their files, suggestions for misspelt names, and next steps.

use skep_e2e::testbed::Testbed;
use skep_e2e::{that, wait};
use skep_testkit::images;

use crate::swarm::needs;

#[test]
fn skep_names_services_at_risk_and_completes_errors() {
    needs!();
    let bed = Testbed::swarm(2, 1);
    let image = images::busybox().unwrap_or_else(|| panic!("no busybox on this machine"));
    bed.load(images::archive(&image, "busybox:1.28"));
    let skep = |line: &str| bed.skep("manager", &line.split_whitespace().collect::<Vec<_>>());
    let create = "service create -d --quiet --no-resolve-image --stop-grace-period 0s";
    // A name of hex digits, such as `db`, can be the start of a container's ID, and `stop` would then succeed.
    let _ = skep(&format!(
        "{create} --name sql -l skep.volume.wait=2m --mount type=volume,src=pg,dst=/data busybox:1.28 sleep 100000"
    ))
    .ok();
    let pinned = "--constraint node.hostname==manager --mount type=volume,src=own,dst=/data";
    let _ = skep(&format!("{create} --name pinned {pinned} busybox:1.28 sleep 100000")).ok();
    for service in ["sql", "pinned"] {
        let _ = bed.await_running("manager", service, 1);
    }
    let node = skep("service ps --filter desired-state=running --format {{.Node}} sql").ok();
    let drain = |policy: &str| skep(&format!("node update --availability drain {policy} {node}"));
    let availability = || skep(&format!("node inspect --format {{{{.Spec.Availability}}}} {node}")).ok();

    let refused = drain("--volumes refuse");
    assert!(refused.code == 1 && refused.err.contains(&format!("stay on {node}:\n  sql: pg\nTo take")), "{refused:?}");
    // The managers have chosen the node of `sql`.
    assert_eq!(refused.err.contains("can only run on manager:\n  pinned: own\n"), node == "manager", "{refused:?}");
    assert_eq!(availability(), "active");
    // Without a terminal, the command warns and continues. Only the service that would start elsewhere is at risk.
    let drained = drain("");
    assert!(drained.code == 0 && drained.err.contains(&format!("stay on {node}:\n  sql: pg\n")), "{drained:?}");
    assert_eq!(availability(), "drain");
    let _ = skep(&format!("node update --availability active {node}")).ok();

    for (line, text) in [
        ("service ps pinend", "Did you mean pinned?"),
        ("node inspect worker2", "Did you mean worker1?"),
        ("exec sql true", "sql is a service: use `skep service exec sql`"),
        ("stop sql", "sql is a service: use `skep service scale sql=0`"),
        ("inspect pinend", "Did you mean pinned?"),
        ("network rm ingres", "Did you mean ingress?"),
        ("service scale sql=abc", "must be a whole number"),
        ("node update --availability drained manager", "must be active, pause or drain"),
    ] {
        let run = skep(line);
        assert!(run.code != 0 && run.err.contains(text) && !run.err.contains("rpc error"), "{text}: {run:?}");
    }
    let taken = skep(&format!("{create} --name sql busybox:1.28"));
    assert!(taken.err.contains("`skep service update`") && !taken.err.contains("rpc error"), "{taken:?}");
    assert!(skep("service --help").ok().contains("exec"));

    wait("no problems", || {
        let why = skep("why").ok();
        that(why.starts_with("No problems: all services run (2)"), why)
    });
    let _ = skep(&format!("{create} --name none --restart-delay 10m no-such-image:1")).ok();
    wait("the problem", || {
        let why = skep("why").ok();
        that(why.starts_with("none: 0 of 1 tasks running.") && why.contains("no-such-image"), why)
    });

    // Explanations use small parts of the list of tasks.
    let count = |path: &str| bed.api("manager", "GET", path, None).expect("a list").as_array().map(Vec::len);
    let port = "--constraint node.hostname==manager -p mode=host,published=9000,target=80 busybox:1.28 sleep 100000";
    let _ = skep(&format!("{create} --name first {port}")).ok();
    let _ = bed.await_running("manager", "first", 1);
    for number in 1..=20 {
        let _ = skep(&format!("{create} --name rival{number} {port}")).ok();
    }
    wait("the first twenty problems", || {
        let why = skep("why").ok();
        that(why.contains("port 9000/tcp is used by first.1") && why.contains("services with problems: rival20."), why)
    });
    assert_eq!(["/tasks?only=exclusive", "/tasks?only=removed", "/nodes?down=1"].map(count), [1, 0, 0].map(Some));
    assert_eq!(bed.refused("manager", "GET", "/tasks?only=some", None).0, 400);
    let _ = skep("service create -d --no-resolve-image --stop-grace-period 1s --name slow busybox:1.28 sleep 100000").ok();
    let _ = bed.await_running("manager", "slow", 1);
    let _ = skep("service rm --wait slow").ok();
    for host in ["manager", "worker1"] {
        assert_eq!(bed.skep(host, &["ps", "-q", "--filter", "name=slow"]).ok(), "");
    }

    // The warnings of a rollback are about the restored spec.
    let _ = skep("service update -d --scale 3..4 --scale-cpu 50% --limit-cpu 0.1 rival1").ok();
    let back = skep("service rollback -d rival1");
    assert!(back.code == 0 && !back.err.contains("its load determines"), "{back:?}");
}
