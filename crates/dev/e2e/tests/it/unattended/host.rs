//! Settings that the daemon inherits, and later changes of the host.

use std::process::{Command, Stdio};

use super::hosts;

#[test]
fn containers_inherit_nothing_from_the_shell_of_the_daemon() {
    let Some(bed) = hosts(1) else { return };
    bed.stop_daemon("manager");
    let daemon = bed.host("manager").daemon_command(&bed.playground.place);
    let mut shell = Command::new("sh");
    shell.args(["-c", r#"umask 077; exec nice -n 3 chrt -b 0 ionice -c 2 -n 7 setarch -R "$0" "$@""#]);
    let mut daemon = shell.arg(daemon.get_program()).args(daemon.get_args()).stderr(Stdio::null()).spawn().unwrap();
    bed.await_text("manager", "skep images", "busybox");
    let script =
        r#"cat /etc/hosts >/dev/null && umask; cut -d" " -f19,41 /proc/1/stat; cat /proc/self/personality; ionice -p 1"#;
    let seen = bed.sh("manager", &format!("skep run --rm -u 1000 busybox sh -c '{script}'"));
    let ignored = bed.sh("manager", "skep run --rm busybox grep SigIgn /proc/1/status");
    daemon.kill().and_then(|()| daemon.wait()).unwrap();
    assert!(seen.out.starts_with("0022\n0 0\n00000000\n") && !seen.out.contains("prio 7"), "{seen:?}");
    assert_eq!(ignored.ok(), "SigIgn:\t0000000000000000");
}

#[test]
fn name_servers_follow_the_host_unless_the_container_has_edited_them() {
    let Some(bed) = hosts(1) else { return };
    if !skep_e2e::is_isolated() {
        return skep_testkit::skip("needs mounts of its own");
    }
    let sh = |line: &str| bed.sh("manager", line).ok();
    let daemon = bed.host("manager").daemon(&bed.playground.place).unwrap();
    sh(&format!("echo nameserver 192.0.2.1 >servers; nsenter -m -t {daemon} mount --bind $PWD/servers /etc/resolv.conf"));
    sh("for name in plain edited; do skep run -d --name $name busybox sleep 900; done");
    sh("skep exec edited sh -c 'echo mine >/etc/resolv.conf'; echo nameserver 192.0.2.2 >servers");
    sh("skep network create n && skep network connect n edited");
    assert_eq!(sh("skep exec edited cat /etc/resolv.conf"), "mine");
    bed.await_text("manager", "skep exec plain cat /etc/resolv.conf", "192.0.2.2");
    sh("skep network connect n plain && skep exec plain grep 127.0.0.11 /etc/resolv.conf");
}

#[test]
fn restarts_of_the_only_host_use_up_no_attempts() {
    let Some(bed) = super::swarm(1) else { return };
    let policy = "--restart-condition on-failure --restart-max-attempts 1 --restart-delay 1s";
    let program = r#"sh -c 'trap "exit 0" TERM; sleep 900 & wait'"#;
    let _ = bed.sh("manager", &format!("skep service create -q --name web {policy} busybox {program}")).ok();
    std::fs::write(bed.playground.place.run.join("daemon.json"), r#"{"live-restore": false}"#).unwrap();
    for is_orderly in [false, true, false, true] {
        if is_orderly {
            bed.stop_daemon("manager");
        }
        bed.power_off("manager");
        bed.power_on("manager");
        bed.await_text("manager", "skep service exec web ps", "sleep 900");
    }
    bed.await_text("manager", "skep service ps --no-trunc web", "interrupted by its host");
}
