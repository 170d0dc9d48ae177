//! Runs a swarm and a service with `skep` alone, and compares its output with that of `docker`.

use std::io::{BufRead, BufReader, Read};
use std::process::{Command, Stdio};

use skep_e2e::testbed::Testbed;
use skep_e2e::{that, wait};
use skep_testkit::docker::{Output, docker, skep};

use crate::swarm::needs;

/// Runs a `skep` command line on a host.
fn s(bed: &Testbed, host: &str, args: &str) -> Output {
    let words: Vec<&str> = args.split_whitespace().collect();
    skep(&bed.playground.place.binary, "skep", &bed.host(host).socket(&bed.playground.place), &words)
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
    let socket = bed.host(host).socket(&bed.playground.place);
    wait(&format!("the same from both: {args:?}"), || {
        let (theirs, ours) = (docker(&socket, args), skep(&bed.playground.place.binary, "docker", &socket, args));
        let all = |o: &Output| format!("exit {}\n{}\n{}", o.status, without_ages(&o.stdout), without_ages(&o.stderr));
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
        let ls = m("node ls --format {{.Status}}").stdout;
        that(ls == "Ready\nReady", ls.clone())
    });
    let ls = m("node ls").ok();
    assert!(ls.lines().next().unwrap().contains("MANAGER STATUS   ENGINE VERSION   TASKS"), "{ls}");

    bed.load_demo("ws:1.0", "1.0");
    let made = m("service create --replicas 3 --name ws -p 80:8000 ws:1.0");
    assert_eq!(made.stderr, "", "no registry is needed");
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
            assert_eq!(run.status, 125, "{run:?}");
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
        let why = m("why ws").stdout;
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
    assert_eq!(m(&format!("run --rm --entrypoint {program} box:1 frobnicate")).status, 1);
    let missing = m("run --rm --entrypoint /nothing box:1");
    assert_eq!(missing.status, 127, "{missing:?}");
    assert!(
        missing.stderr.starts_with("skep: Error response from daemon: ")
            && missing.stderr.ends_with("Run 'skep run --help' for more information")
    );
    let id = m("run -d --name one -e VERSION=7 -l a=b box:1").ok();
    assert_eq!(id.len(), 64, "{id}");
    assert!(m(&format!("exec one {program} --version")).ok().starts_with("skep version "));
    assert_eq!(m("exec one /nothing").status, 127);
    wait("its first line", || {
        let logs = m("logs one").stdout;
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
