//! The swarm socket when the nodes are full, a node loses its power, or the leader fails. The tests print the times that they observe.

use std::time::Instant;

use skep_e2e::testbed::Testbed;
use skep_e2e::{that, wait};
use skep_testkit::images::{archive, busybox};

use super::programs::node;
use super::{HOSTS, Process, Socket};
use crate::clients::clients;

/// Sends a command for each of these agents to `jenkins.js`, and waits until all have reached a state.
fn drive(jenkins: &mut Process, verb: &str, agents: &[String], state: &str) {
    agents.iter().for_each(|name| jenkins.send(&format!("{verb} {name}\n")));
    await_state(jenkins, agents, state);
}

fn await_state(jenkins: &mut Process, agents: &[String], state: &str) {
    agents.iter().for_each(|name| jenkins.await_text(&format!("{name}: {state}\n")));
}

#[test]
fn builds_fill_the_nodes_and_fail_with_their_node() {
    let Some(clients) = clients() else { return };
    let Some(bed) = Testbed::swarm_host(3, 1, |_| Vec::new()) else { return };
    let socket = Socket { bed: &bed, manager: "manager" };
    // Each node has room for four agents.
    let cpus = bed.d("manager", "info -f {{.NCPU}}").ok().parse::<f64>().expect("a number") / 4.0;
    let mut jenkins = Process::start(node(socket, &clients, "swarm_host/jenkins.js").arg((cpus * 1e9).to_string()));
    let agents: Vec<String> = (1..=12).map(|number| format!("agent{number}")).collect();
    drive(&mut jenkins, "start", &agents, "online");
    assert_eq!(HOSTS.map(|host| bed.containers(host).len()), [4; 3]);
    let refused = socket.run(&format!("create --name agent13 --cpus {cpus} busybox"));
    refused.fails("no suitable node (insufficient resources on 3 nodes)");

    let (lost, others): (Vec<String>, Vec<String>) = agents.into_iter().partition(|name| socket.host_of(name) == "worker2");
    drive(&mut jenkins, "finish", &others[..4], "removed");
    let mut steps =
        ["exec {} -- echo begun; sleep 1000", "attach --no-stdin {}"].map(|line| socket.spawn(&line.replace("{}", &lost[0])));
    wait("both clients to be connected", || {
        socket.ok(&format!("exec {} -- echo begun > /proc/1/fd/1", lost[0]));
        that(steps.iter().all(|step| step.text().contains("begun")), "no output")
    });

    let begin = lose_power(&bed, "worker2");
    await_state(&mut jenkins, &lost, "channel closed");
    println!("the builds of the lost node ended after {:?}", begin.elapsed());
    let next = ["next1", "next2"].map(str::to_owned);
    drive(&mut jenkins, "start", &next, "online");
    println!("the next builds ran after {:?}", begin.elapsed());
    for step in &mut steps {
        assert_ne!(step.await_end(), 0, "{}", step.text());
    }
    await_state(&mut jenkins, &lost, "removed");
    socket.ok(&format!("run -d --name {} busybox sleep 1000", lost[0]));

    returns_without_containers(&bed, "worker2");
    assert_ne!(socket.host_of(&lost[0]), "worker2");
    socket.ok(&format!("rm -f {}", lost[0]));
    drive(&mut jenkins, "finish", &[&others[4..], &next[..]].concat(), "built");
    jenkins.close_input();
    assert_eq!(jenkins.await_end(), 0, "{}", jenkins.text());
    socket.await_no_containers();
}

#[test]
fn containers_outlive_a_short_loss_of_their_node() {
    let Some(bed) = Testbed::swarm_host(2, 1, |_| Vec::new()) else { return };
    let socket = Socket { bed: &bed, manager: "manager" };
    let worker = bed.node_id("worker1");
    bed.d("manager", "node update --availability pause manager").ok();
    socket.ok("run -d --name job busybox -- until [ -e /done ]; do sleep 0.1; done; exit 5");
    for name in ["kept", "stopped"] {
        socket.ok(&format!("run -d --name {name} --restart unless-stopped -v /var/run/docker.sock:/sock busybox sleep 1000"));
    }
    socket.ok("stop -t 0 stopped");
    let mut waiter = socket.begin_wait("job");
    let process = socket.ok("inspect -f {{.State.Pid}} job");

    bed.cut("worker1");
    bed.await_node("manager", &worker, "Down Active");
    let mut inspect = socket.spawn("inspect -f {{.State.Pid}} job");
    bed.heal("worker1");
    assert_eq!((inspect.await_end(), inspect.text().trim_end()), (0, process.as_str()));
    socket.ok("exec -d job touch /done");
    waiter.await_text(r#"{"StatusCode":5}"#);

    lose_power(&bed, "worker1");
    bed.await_node("manager", &worker, "Down Active");
    bed.power_on("worker1");
    socket.await_output("ps --format {{.Names}}", "kept");
    assert_eq!(socket.ok("ps -a --format {{.Names}}"), "stopped\nkept\njob");
    socket.ok("exec kept test -S /sock");
}

#[test]
fn mounted_socket_leads_to_the_manager_of_its_container_until_that_is_lost() {
    let Some(bed) = Testbed::swarm_host(3, 3, |_| Vec::new()) else { return };
    for manager in ["manager", "worker1"] {
        bed.d("manager", &format!("node update --availability pause {manager}")).ok();
    }
    for manager in HOSTS {
        bed.load_on(manager, archive(&busybox().expect("the testbed has it"), "busybox:latest"));
        Socket { bed: &bed, manager }.ok(&format!("run -d --name {manager} -v /var/run/docker.sock:/sock busybox sleep 1000"));
    }
    let answering = |container: &str| {
        let socket = format!("unix:///proc/$(skep inspect -f {{{{.State.Pid}}}} {container})/root/sock");
        format!("for i in 1 2 3 4 5 6; do skep -H {socket} info -f {{{{.Name}}}}; done 2>&1 | uniq")
    };
    for manager in HOSTS {
        assert_eq!(bed.sh("worker2", &answering(manager)).ok(), manager);
    }
    lose_power(&bed, "worker1");
    wait("one substitute", || {
        let names = bed.sh("worker2", &answering("worker1")).ok();
        that(names == "manager" || names == "worker2", names)
    });
}

#[test]
fn volumes_outlive_the_membership_of_their_node() {
    let Some(bed) = Testbed::swarm_host(2, 1, |_| Vec::new()) else { return };
    let socket = Socket { bed: &bed, manager: "manager" };
    bed.d("manager", &format!("node update --availability pause {}", bed.node_id("manager"))).ok();
    socket.ok("run -d --name store -v data:/data -v /anonymous busybox sleep 1000");
    socket.ok("exec store touch /data/kept");
    // As for a lost node, the job ends without a request of the socket's client.
    bed.d("manager", "service rm container.store").ok();
    wait("the removal of the container", || that(bed.d("worker1", "ps -aq").ok().is_empty(), "it exists"));
    assert_eq!(socket.ok("volume ls -q").lines().count(), 2);

    let old = bed.node_id("worker1");
    bed.d("worker1", "swarm leave").ok();
    bed.await_node("manager", &old, "Down Active");
    socket.run("volume rm -f data").fails("volume data is on worker1, which is down");
    bed.d("manager", &format!("node rm -f {old}")).ok();
    let token = bed.d("manager", "swarm join-token -q worker").ok();
    bed.d("worker1", &format!("swarm join --token {token} {}:2377", bed.address("manager"))).ok();
    assert_eq!(socket.ok("run --rm -v data:/data busybox ls /data"), "kept");
}

#[test]
fn volume_stays_that_of_the_socket_when_it_moves_or_is_restored() {
    let Some(bed) = Testbed::swarm_host(3, 1, |_| Vec::new()) else { return };
    let socket = Socket { bed: &bed, manager: "manager" };
    let skep = |line: &str| bed.sh("manager", &format!("cd {} && skep {line}", bed.scratch().display()));
    let only_on = |chosen: &str| {
        for host in HOSTS {
            let _ =
                skep(&format!("node update --availability {} {host}", if host == chosen { "active" } else { "drain" })).ok();
        }
    };
    let check = || {
        assert_eq!(socket.ok("run --rm -v fleet:/data busybox ls /data"), "kept");
        assert_eq!(socket.ok("volume inspect -f {{.Labels.team}} fleet"), "ci");
        socket.await_no_containers();
    };
    only_on("worker1");
    socket.ok("volume create --label team=ci fleet");
    socket.ok("run --rm -v fleet:/data busybox touch /data/kept");
    socket.await_no_containers();
    only_on("worker2");
    assert!(skep("volume move fleet worker2").ok().contains("fleet is on worker2"));
    assert_eq!(skep("service ls -q").ok(), "");
    check();

    std::fs::write(bed.scratch().join("key"), "0123456789abcdef".repeat(4)).expect("written");
    std::fs::create_dir(bed.scratch().join("target")).expect("created");
    let _ = skep("volume backup fleet --to target --key key").ok();
    only_on("manager");
    let _ = skep("volume restore fleet --from target --key key --node manager").ok();
    check();
}

/// Switches a host off, and returns the time. Without the cut, the kernel would still close the connections of the host's processes.
fn lose_power(bed: &Testbed, host: &str) -> Instant {
    bed.cut(host);
    let time = Instant::now();
    bed.power_off(host);
    time
}

/// Switches a host on. It must remove its containers without starting them.
fn returns_without_containers(bed: &Testbed, host: &str) {
    bed.power_on(host);
    assert_eq!(bed.d(host, "ps -q").ok(), "", "a container runs again");
    wait(&format!("{host} to remove its containers"), || {
        let states = bed.d(host, "ps -a --format {{.State}}").ok();
        assert!(!states.contains("running"), "a container runs again");
        that(states.is_empty(), states)
    });
}

/// An exec that writes its input to the container's log, and `logs -f`.
struct Streams([Process; 2]);

impl Streams {
    fn open(socket: Socket<'_>, container: &str) -> Self {
        let lines = [format!("exec -i {container} tee /proc/1/fd/1"), format!("logs -f {container}")];
        let mut streams = Self(lines.map(|line| socket.spawn(&line)));
        streams.pass(&format!("opened at {}\n", socket.manager));
        streams
    }

    /// Checks that a line arrives once in both streams.
    fn pass(&mut self, line: &str) {
        self.0[0].send(line);
        for stream in &mut self.0 {
            stream.await_text(line);
            assert_eq!(stream.text().matches(line).count(), 1);
        }
    }
}

#[test]
fn streams_of_other_managers_survive_the_leader() {
    let Some(bed) = Testbed::swarm_host(3, 3, |_| Vec::new()) else { return };
    bed.load(archive(&busybox().expect("busybox"), "busybox:latest"));
    let leader = wait("a leader", || bed.leader("manager"));
    let dying = Socket { bed: &bed, manager: &leader };
    let other = Socket { bed: &bed, manager: HOSTS.into_iter().find(|host| *host != leader).expect("a follower") };
    let mut names = vec!["one", "two", "three"];
    for name in &names {
        other.ok(&format!("run -d --restart always --name {name} busybox sleep 1000"));
    }
    let lost = names.remove(names.iter().position(|name| dying.host_of(name) == leader).expect("one on each host"));
    assert_eq!(names.len(), 2);
    let mut surviving: Vec<Streams> = names.iter().map(|name| Streams::open(other, name)).collect();
    let Streams([mut exec, mut logs]) = Streams::open(dying, names[0]);

    let begin = lose_power(&bed, &leader);
    other.await_output(&format!("exec {} echo again", names[0]), "again");
    println!("a new exec worked after {:?}", begin.elapsed());
    surviving.iter_mut().for_each(|streams| streams.pass("without the leader\n"));
    assert_eq!(other.ok("run --rm busybox echo placed"), "placed");
    println!("a new container ran after {:?}", begin.elapsed());
    assert_ne!(exec.await_end(), 0);
    assert_ne!(logs.await_end(), 0);

    other.await_output("ps -a --format {{.Names}}", &format!("{}\n{}", names[1], names[0]));
    surviving.iter_mut().for_each(|streams| streams.pass("with the next leader\n"));
    other.ok(&format!("rm -f {lost}"));
    returns_without_containers(&bed, &leader);

    HOSTS.into_iter().filter(|host| *host != other.manager).for_each(|host| bed.power_off(host));
    wait("ps to name the missing leader", || {
        let error = other.run("ps").err;
        that(error.contains("it did not answer. The swarm has no leader") && !error.contains("rpc error"), error)
    });
}
