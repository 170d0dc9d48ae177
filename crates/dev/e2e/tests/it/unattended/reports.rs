//! Commands that must tell the truth about what runs.

use skep_e2e::testbed::Testbed;

use super::{hosts, swarm};

#[test]
fn up_deploys_a_new_build_with_each_pull_policy() {
    let Some(bed) = swarm(1) else { return };
    let file = "name: b\nservices: {w: {build: ., pull_policy: never, command: sleep 900, stop_grace_period: 0s}}";
    let _ =
        bed.sh("manager", &format!("mkdir b; echo '{file}' >b/compose.yaml; echo 'FROM busybox\nCOPY v /' >b/Dockerfile")).ok();
    for (version, option) in [("1", ""), ("2", ""), ("3", "--pull missing")] {
        let line = format!("cd b; echo {version} >v; skep up -y {option} >&2 && skep service exec b_w cat /v");
        assert_eq!(bed.sh("manager", &line).ok(), version);
    }
}

#[test]
fn text_of_users_stays_text_in_tables_and_variables() {
    let Some(bed) = swarm(1) else { return };
    let sh = |line: &str| bed.sh("manager", line).ok();
    sh("skep run -d --name one busybox sh -c 'sleep 900; : \x1b[31m' && skep service create -q --name web busybox sleep 900");
    let tables = sh("skep ps --no-trunc; skep top one");
    assert!(tables.contains("[31m") && !tables.contains('\x1b'), "{tables:?}");
    assert_eq!(sh("skep service run -e 'T={{ x' web sh -c 'echo $T'"), "{{ x");
}

#[test]
fn why_names_a_failing_first_probe_and_an_auth_service_without_tasks() {
    let Some(bed) = swarm(1) else { return };
    let create = |options: &str| {
        bed.sh("manager", &format!("skep service create -d -l skep.host.port=80 {options} busybox sleep 900")).ok()
    };
    create(
        "--name auth -l skep.host=auth.test --health-cmd 'echo no database; exit 1' --health-interval 1s --health-retries 999",
    );
    create("--name web -l skep.host=web.test -l skep.host.auth=http://auth:80");
    bed.await_text("manager", "skep why auth", "The latest health check of auth.1 failed with code 1: no database");
    bed.await_text("manager", "skep why web", "service auth has no running task");
}

#[test]
fn why_and_the_doctor_report_this_host_without_a_quorum() {
    let Some(bed) = hosts(2) else { return };
    bed.form(2);
    let _ = bed.sh("manager", "skep run -d --name survivor busybox sleep 900").ok();
    bed.power_off("worker1");
    bed.await_text("manager", "skep why", "  survivor: Up ");
    bed.sh("manager", "skep swarm init").fails("add --force-new-cluster");
    let report = bed.sh("manager", "skep network doctor");
    assert!(report.code == 1 && report.out.contains(&format!("manager ({}, MTU", bed.address("manager"))), "{report:?}");
}

#[test]
fn lost_container_gives_up_its_names_and_is_explained() {
    let Some(bed) = Testbed::swarm_host(2, 1, |_| Vec::new()) else { return };
    let sh = |line: &str| bed.sh("manager", line).ok();
    sh("skep swarm update --dispatcher-heartbeat 25s && skep -H $swarm network create n");
    sh(
        "skep -H $swarm run -d --name first --network n --network-alias app --mount type=image,src=busybox,dst=/i busybox sleep 900",
    );
    sh("skep node update --availability pause manager");
    sh("skep -H $swarm run -d --name second --network n --network-alias app busybox sleep 900");
    let count = "echo found $(skep exec first nslookup -type=a app. | grep -c '^Address: ')";
    bed.await_text("manager", count, "found 2");
    bed.power_off("worker1");
    bed.await_text("manager", count, "found 1");
    sh("skep -H $swarm rm -f second");
    bed.await_text("manager", "skep why second", "Container second was lost with node worker1");
}

#[test]
fn why_names_the_expired_certificate_of_a_node() {
    let Some(bed) = swarm(2) else { return };
    bed.power_off("worker1");
    bed.stop_daemon("manager");
    if bed.start_daemon_with_clock("manager", 100 * 24 * 60).is_none() {
        return skep_testkit::skip("needs libfaketime");
    }
    bed.sh("manager", "skep why").fails("skep swarm renew");
    bed.sh("manager", "skep swarm init").fails("skep swarm renew");
    let _ = bed.sh("manager", "skep swarm renew").ok();
    bed.await_text("manager", "skep why worker1", "its certificate has expired: run `skep swarm renew --token TOKEN` on it");
}
