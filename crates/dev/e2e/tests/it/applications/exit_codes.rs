//! Commands that have not done what was requested do not exit with 0.

use std::io::{BufRead, BufReader};
use std::os::unix::process::ExitStatusExt;
use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process};

use super::Project;
use crate::swarm::needs;

#[test]
fn mistaken_arguments_and_labels_change_nothing() {
    needs!();
    let shop = Project::on(1);
    let file = "services: {web: *idle}";
    let _ = shop.up(file, "").ok();
    shop.up(file, "wbe").fails("wbe becomes a second stack beside shop");
    shop.write("stack.yaml", "services: {db: {image: 'busybox:1.28', labels: {skep.backup: '@daily'}}}");
    shop.skep("stack deploy -c stack.yaml blog").fails("service db: move skep.backup to deploy.labels");
    shop.skep("node update --volumes move manager").fails("--volumes has no effect without --availability drain");
    assert_eq!(shop.skep("service ls --format {{.Name}}").ok(), "shop_web");
}

#[test]
fn interrupted_wait_is_no_success() {
    needs!();
    let shop = Project::on(1);
    // The first process of a container ignores SIGTERM.
    let _ = shop.up("services: {web: {<<: *idle, stop_signal: TERM, stop_grace_period: 10m}}", "").ok();
    let words = ["node", "update", "--availability", "drain", "--wait", "manager"];
    let mut drain = shop.bed.skep_command("manager", &words).stdout(Stdio::piped()).spawn().expect("started");
    let mut lines = BufReader::new(drain.stdout.take().expect("a pipe")).lines().map_while(Result::ok);
    assert!(lines.any(|line| line.starts_with("draining")));
    kill_process(Pid::from_child(&drain), Signal::INT).expect("a process");
    // As a shell reports it: the signal may arrive before the command handles it.
    let status = drain.wait().expect("an end");
    assert_eq!(status.code().or(status.signal().map(|signal| 128 + signal)), Some(130));
}
