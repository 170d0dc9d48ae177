//! Runs a swarm and a service with `skep` alone, and compares its output with that of `docker`.

use std::io::{BufRead, BufReader, Read};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use skep_e2e::client::Client;
use skep_e2e::testbed::Testbed;
use skep_e2e::{Run, that, wait};

use crate::swarm::needs;

/// Runs a `skep` command line on a host.
fn s(bed: &Testbed, host: &str, args: &str) -> Run {
    Client::Skep.line(bed, host, args)
}

/// Replaces ages, which change between two commands.
fn without_ages(text: &str) -> String {
    let one = |line: &str| {
        let mut words: Vec<&str> = line.split_whitespace().collect();
        while let Some(ago) = words.iter().position(|w| *w == "ago") {
            let begin = (ago.saturating_sub(5)..ago)
                .find(|i| words[*i].parse::<u64>().is_ok() || matches!(words[*i], "About" | "Less" | "less" | "about"))
                .unwrap_or(ago);
            words.drain(begin..=ago);
        }
        words.join(" ")
    };
    text.lines().map(one).collect::<Vec<_>>().join("\n")
}

/// Compares output, errors and exit codes of both clients.
fn same(bed: &Testbed, host: &str, args: &[&str]) {
    wait(&format!("the same from both: {args:?}"), || {
        let theirs = Client::Docker.run(bed, host, args);
        let ours = Run::of(bed.skep_command(host, args).arg0("docker"));
        let all = |o: &Run| format!("exit {}\n{}\n{}", o.code, without_ages(&o.out), without_ages(&o.err));
        that(all(&theirs) == all(&ours), format!("docker:\n{}\nskep:\n{}", all(&theirs), all(&ours)))
    });
}

#[test]
fn skep_runs_a_swarm_and_a_service() {
    needs!();
    let bed = Testbed::bare(2, &[]);
    let m = |args: &str| s(&bed, "manager", args);
    assert!(m("info").ok().lines().any(|l| l == " Swarm: inactive"));
    let init = m(&format!("swarm init --advertise-addr {}", bed.address("manager"))).ok();
    assert!(
        init.starts_with("Swarm initialized: current node (") && init.contains("\n    skep swarm join --token SWMTKN-1-"),
        "{init}"
    );
    let join = init.lines().find_map(|l| l.trim().strip_prefix("skep ")).unwrap().to_owned();
    assert_eq!(s(&bed, "worker1", &join).ok(), "This node joined a swarm as a worker.");
    wait("both nodes to be ready", || {
        let ls = m("node ls --format {{.Status}}").out;
        that(ls == "Ready\nReady\n", ls.clone())
    });
    let ls = m("node ls").ok();
    assert!(ls.lines().next().unwrap().contains("MANAGER STATUS   ENGINE VERSION   TASKS"), "{ls}");

    bed.load_demo("ws:1.0", "1.0");
    let made = m("service create --replicas 3 --name ws -p 80:8000 ws:1.0");
    assert_eq!(made.err, "", "no registry is needed");
    let text = made.ok();
    assert!(text.contains("overall progress: 3 out of 3 tasks") && text.ends_with(" converged"), "{text}");
    bed.await_running("manager", "ws", 3);

    for args in [
        &["node", "ls"][..],
        &["node", "ls", "-q"],
        &["node", "ls", "--format", "{{.Hostname}}|{{.Status}}|{{.TLSStatus}}"],
        &["node", "inspect", "--pretty", "worker1"],
        &["node", "inspect", "manager", "worker1"],
        &["service", "inspect", "ws"],
        &["node", "ps", "worker1"],
        &["service", "ls"],
        &["service", "ls", "--format", "json"],
        &["service", "ps", "ws"],
        &["service", "ps", "-q", "ws"],
        &["service", "ps", "ws", "nothing"],
        &["service", "inspect", "--pretty", "ws"],
        &["service", "inspect", "nothing"],
        &["service", "inspect", "--format", "{{.Spec.Name}} {{range .Endpoint.Ports}}{{.PublishedPort}}{{end}}", "ws"],
        &["ps"],
        &["ps", "-a", "--no-trunc"],
        &["ps", "--format", "table {{.Names}}\t{{.Image}}\t{{.Label \"com.docker.swarm.service.name\"}}"],
        &["images"],
        &["images", "-q", "--no-trunc"],
        &["network", "ls"],
        &["network", "inspect", "ingress"],
        &["volume", "ls"],
        &["info"],
        &["secret", "ls"],
        &["config", "ls"],
        &["swarm", "join-token", "worker"],
        &["swarm", "join-token", "nobody"],
        &["swarm", "unlock"],
        &["service", "rm"],
        &["service", "rm", "nothing"],
        &["service", "frobnicate"],
        &["service", "create", "--replicas", "x", "ws:1.0"],
        &["service", "scale", "ws"],
        &["rm", "nothing"],
        &["exec", "nothing", "ls"],
        &["run", "--rm", "localhost:1/nothing"],
    ] {
        if args[0] == "run" {
            // The cause comes from the registry; the client only formats it.
            let run = m(&args.join(" "));
            assert_eq!(run.code, 125, "{run:?}");
            continue;
        }
        same(&bed, "manager", args);
    }

    let scaled = m("service scale ws=2").ok();
    assert!(
        scaled.starts_with("ws scaled to 2\noverall progress: ") && scaled.ends_with("verify: Service ws converged"),
        "{scaled}"
    );
    assert_eq!(m("why ws").ok(), "ws: 2 of 2 tasks running.");
    // No node has enough resources: the client shows the reason, and the wait can be interrupted.
    let socket = bed.host("manager").socket(&bed.playground.place);
    let mut stuck = Command::new(&bed.playground.place.binary)
        .env("DOCKER_HOST", format!("unix://{}", socket.display()))
        .args(["service", "update", "--reserve-memory", "900g", "ws"])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    wait("why to tell the reason", || {
        let why = m("why ws").out;
        that(why.contains("waiting for a node: no suitable node"), why.clone())
    });
    // The client handles the signal only while it shows the progress.
    let mut output = BufReader::new(stuck.stdout.take().unwrap());
    let mut said = String::new();
    while !said.contains("overall progress") {
        assert_ne!(output.read_line(&mut said).unwrap(), 0, "{said}");
    }
    let pid = rustix::process::Pid::from_raw(i32::try_from(stuck.id()).unwrap()).unwrap();
    rustix::process::kill_process(pid, rustix::process::Signal::INT).unwrap();
    assert!(stuck.wait().unwrap().success());
    output.read_to_string(&mut said).unwrap();
    assert!(said.ends_with("Operation continuing in background.\nUse `skep service ps ws` to check progress.\n"), "{said}");
    let _ = m("service update --rollback --quiet ws").ok();
    bed.await_running("manager", "ws", 2);

    // `--wait` returns after the node's tasks have moved.
    let drained = m("node update --availability drain --wait worker1").ok();
    assert!(drained.ends_with("drained: no task is left on the node"), "{drained}");
    assert_eq!(bed.containers("worker1"), Vec::<String>::new());
    assert_eq!(m("service rm ws").ok(), "ws");
    assert_eq!(s(&bed, "worker1", "swarm leave").ok(), "Node left the swarm.");
}

#[test]
fn skep_runs_a_container() {
    needs!();
    let bed = Testbed::bare(1, &[]);
    bed.load(skep_e2e::images::demo_of(&bed.playground.place.binary, "box:1", "1.0"));
    let m = |args: &str| s(&bed, "manager", args);
    // The image contains the program at the same path as this machine.
    let program = bed.playground.place.binary.display().to_string();
    let run = m(&format!("run --rm --entrypoint {program} box:1 --version"));
    assert!(run.ok().starts_with("skep version "));
    assert_eq!(m(&format!("run --rm --entrypoint {program} box:1 frobnicate")).code, 1);
    let missing = m("run --rm --entrypoint /nothing box:1");
    assert_eq!(missing.code, 127, "{missing:?}");
    assert!(
        missing.err.starts_with("skep: Error response from daemon: ")
            && missing.err.trim_end().ends_with("Run 'skep run --help' for more information")
    );
    let id = m("run -d --name one -e VERSION=7 -l a=b box:1").ok();
    assert_eq!(id.len(), 64, "{id}");
    assert!(m(&format!("exec one {program} --version")).ok().starts_with("skep version "));
    assert_eq!(m("exec one /nothing").code, 127);
    wait("its first line", || {
        let logs = m("logs one").out;
        that(logs.contains("listening on port"), logs.clone())
    });
    for args in [&["ps"][..], &["inspect", "one"], &["logs", "one"], &["container", "ls", "--filter", "label=a=b", "-q"]] {
        same(&bed, "manager", args);
    }
    assert_eq!(m("stop one").ok(), "one");
    assert_eq!(m("wait one").ok(), "0");
    assert_eq!(m("start one").ok(), "one");
    assert_eq!(m("kill -s TERM one").ok(), "one");
    assert_eq!(m("rm -f one").ok(), "one");
    assert!(m("rmi box:1").ok().starts_with("Untagged: box:1\n"));
}
