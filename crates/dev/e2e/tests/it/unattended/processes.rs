//! Health checks, hooks and neighbours, whose processes must not reach the first process of a container.

use skep_e2e::database;
use skep_testkit::images::{archive, postgres};

use super::{hosts, swarm};

/// Prints the children of process 1, including zombies.
const ORPHANS: &str = "ps -o ppid,stat,args | awk '$1 == 1'";

#[test]
fn slow_health_check_does_not_crash_postgresql() {
    let Some(bed) = hosts(1) else { return };
    let Some(image) = database::programs().and_then(|bin| postgres(&bin)) else {
        return skep_testkit::skip("needs PostgreSQL");
    };
    bed.load(archive(&image, "postgres:latest"));
    let check =
        "--health-cmd '[ -e /tmp/slow ] || exit 0; (sleep 2; echo late); pg_isready' --health-interval 1s --health-timeout 1s";
    let _ = bed.sh("manager", &format!("skep run -d --name db -e POSTGRES_USER=app {check} --health-retries 5 postgres")).ok();
    bed.await_text("manager", "skep logs db", "ready to accept connections");
    bed.await_text("manager", "skep ps", "(healthy)");
    let _ = bed.sh("manager", "skep exec db touch /tmp/slow").ok();
    bed.await_text("manager", "skep ps", "(unhealthy)");
    let log = bed.sh("manager", "skep logs db 2>&1").ok();
    assert!(!log.contains("server process (PID"), "{log}");
}

#[test]
fn health_checks_end_with_all_their_processes() {
    let Some(bed) = hosts(1) else { return };
    let sh = |line: &str| bed.sh("manager", line).ok();
    let run = "skep run -d -u 1000 --cap-drop all --health-interval 1s --health-retries 2";
    sh(&format!(
        "{run} --name slow --health-timeout 1s --health-cmd '(setsid sleep 901 &); sleep 902; true' busybox sleep 900"
    ));
    sh(&format!("{run} --name quick --health-cmd 'sleep 903 & echo probed; exit 1' busybox sleep 900"));
    sh(&format!("{run} --name once --health-timeout 1h --health-cmd 'mkdir /tmp/x && sleep 904; true' busybox sleep 900"));
    for name in ["slow", "quick"] {
        bed.await_text("manager", &format!("skep ps -f name={name}"), "(unhealthy)");
        assert_eq!(sh(&format!("skep exec {name} {ORPHANS}")), "", "{name}");
    }
    bed.await_text("manager", "skep exec once ls /tmp", "x");
    bed.kill_daemon("manager");
    bed.start_daemon("manager");
    bed.await_text("manager", "skep exec once ps | grep -q 904 || echo ended", "ended");
    assert_eq!(sh(&format!("skep exec once {ORPHANS}")), "");
    let restart = "skep stop -t0 quick && skep inspect -f '{{range .State.Health.Log}}{{println .End}}{{end}}' quick | grep . | tail -1 >last";
    sh(&format!("{restart} && skep start quick && skep pause quick && skep inspect quick | grep -F -f last"));
}

#[test]
fn background_process_of_a_hook_keeps_running_below_its_supervisor() {
    let Some(bed) = swarm(1) else { return };
    let hook = "[{command: [sh, -c, '(sleep 2; echo late; touch /alive; sleep 900) &']}, {command: touch /second}]";
    let file =
        format!("name: h\nservices: {{w: {{image: busybox, command: sleep 900, stop_grace_period: 0s, post_start: {hook}}}}}");
    std::fs::write(bed.scratch().join("compose.yaml"), file).unwrap();
    let _ = bed.sh("manager", "skep up -y && skep service exec h_w ls /second").ok();
    assert_eq!(bed.sh("manager", &format!("skep service exec h_w {ORPHANS}")).ok(), "");
    bed.await_text("manager", "skep service exec h_w ls", "alive");
    let _ = bed.sh("manager", "skep down").ok();
}

#[test]
fn container_leaves_no_zombie_in_the_namespace_that_it_joins() {
    let Some(bed) = hosts(1) else { return };
    let sh = |line: &str| bed.sh("manager", line);
    let _ = sh("skep run -d --name main busybox sleep 900").ok();
    assert_eq!(sh("skep run --pid container:main busybox sh -c 'sleep 901 & exit 3'").code, 3);
    let _ = sh("skep run -d --name side --pid container:main busybox sh -c 'sleep 902 & echo ready; wait'").ok();
    bed.await_text("manager", "skep logs side", "ready");
    assert_eq!(sh("skep kill side >/dev/null; skep wait side").ok(), "137");
    assert_eq!(sh(&format!("skep exec main {ORPHANS}")).ok(), "");
}

#[test]
fn init_and_execs_are_confined_like_their_container() {
    let Some(bed) = hosts(1) else { return };
    let sh = |line: &str| bed.sh("manager", line).ok();
    sh("skep run -d --name one --init -u 1000 --oom-score-adj 300 busybox sleep 900");
    assert_eq!(sh("skep exec one grep CapPrm /proc/1/status"), "CapPrm:\t0000000000000000");
    assert_eq!(sh("skep exec --privileged one grep Seccomp: /proc/self/status"), "Seccomp:\t2");
    assert_eq!(sh("skep exec one cat /proc/self/oom_score_adj"), "300");
}

#[test]
fn execs_and_checks_leave_no_zombie_in_a_joined_namespace() {
    let Some(bed) = hosts(1) else { return };
    let sh = |line: &str| bed.sh("manager", line).ok();
    sh("skep run -d --name main busybox sleep 900");
    let check = "--health-cmd 'sleep 902; true' --health-interval 1s --health-timeout 1h";
    sh(&format!("skep run -d --name side --pid container:main {check} busybox sleep 901"));
    sh("skep exec -d side sh -c 'sleep 903; true'");
    assert_eq!(bed.sh("manager", "skep exec -t side sh -c 'tty && exit 3'").code, 3);
    bed.await_text("manager", "skep exec main ps -o args | grep -c '^sleep 90'", "4");
    for (signal, state) in [("STOP", "T"), ("CONT", "S")] {
        sh(&format!("skep kill -s {signal} side"));
        bed.await_text("manager", "skep exec main ps -o stat,args | grep 'sleep 901'", state);
    }
    sh("skep stop side");
    assert_eq!(sh(&format!("skep exec main {ORPHANS}")), "");
}
