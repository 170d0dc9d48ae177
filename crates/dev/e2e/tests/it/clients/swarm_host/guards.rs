//! The limits of the swarm socket's clients, and the switches that lift them.

use skep_e2e::Run;
use skep_e2e::testbed::Testbed;

use super::Socket;

/// Each switch with the commands that need it. `DIR` is a directory of the test. No container of this list is started.
const GUARDED: [(&str, &[&str]); 4] = [
    (
        "binds",
        &[
            "create -v DIR:/x busybox",
            "create --mount type=bind,src=DIR,dst=/x,ro busybox",
            "create --mount dst=/x,volume-opt=type=none,volume-opt=o=bind,volume-opt=device=DIR busybox",
            "volume create -o type=none -o o=bind -o device=DIR bound",
        ],
    ),
    ("devices", &["create --device /dev/null:/dev/other busybox"]),
    ("networks", &["create --network back busybox", "network connect back own"]),
    (
        "privileged",
        &[
            "create --privileged busybox",
            "create --cap-add SYS_ADMIN busybox",
            "create --security-opt seccomp=unconfined busybox",
            "create --security-opt systempaths=unconfined busybox",
            "create --network host busybox",
            "create --pid host busybox",
            "create --ipc host busybox",
            "exec --privileged own true",
            "build --network host DIR",
        ],
    ),
];

#[test]
fn clients_reach_only_what_a_switch_permits() {
    let Some(mut bed) = Testbed::swarm_host(1, 1, |_| Vec::new()) else { return };
    let dir = bed.scratch().join("files").display().to_string();
    std::fs::create_dir(&dir).expect("a folder");
    std::fs::write(format!("{dir}/Dockerfile"), "FROM busybox\nRUN true\n").expect("a file");
    bed.d("manager", &format!("secret create password {dir}/Dockerfile")).ok();
    bed.d("manager", "network create -d overlay --attachable back").ok();
    let options = "--no-resolve-image --secret password --network back --mount src=rows,dst=/rows";
    bed.d("manager", &format!("service create -d --name db {options} busybox sleep 1000")).ok();
    let task = bed.await_running("manager", "db", 1).remove(0);
    let plain = bed.d("manager", "run -d -v notes:/rows busybox sleep 1000").ok();

    let socket = Socket { bed: &bed, manager: "manager" };
    socket.ok("run -d --name own busybox sleep 1000");
    swarm_is_hidden(socket);
    image_of_service_stays(socket, &dir);
    services_stay_apart(socket);
    container_is_hidden(socket, &task.container, "rows");
    container_is_hidden(socket, &plain, "notes");
    check_switches(socket, &dir, &[]);
    assert_eq!(socket.ok("ps -a --format {{.Names}}"), "own");
    socket.ok("system prune --force --volumes");
    assert_eq!(bed.running("manager", "db"), [task]);
    assert_eq!(bed.d("manager", "service ls --format {{.Name}}").ok(), "db");

    let switches = GUARDED.map(|(switch, _)| switch);
    for allowed in (1..=switches.len()).map(|count| &switches[..count]) {
        bed.stop_daemon("manager");
        bed.playground.hosts[0].flags = vec![format!("--swarm-host-allow={}", allowed.join(","))];
        bed.start_daemon("manager");
        let socket = Socket { bed: &bed, manager: "manager" };
        socket.await_output("exec own echo back", "back");
        check_switches(socket, &dir, allowed);
    }
}

/// Checks that the commands of the last allowed switch work, and that those of missing switches are refused with their name.
fn check_switches(socket: Socket<'_>, dir: &str, allowed: &[&str]) {
    for (switch, lines) in GUARDED {
        for line in lines {
            let run = || Run::of(socket.command(&line.replace("DIR", dir)).env("DOCKER_BUILDKIT", "0"));
            if allowed.last() == Some(&switch) {
                run().ok();
            } else if !allowed.contains(&switch) {
                run().fails(&format!("--swarm-host-allow {switch}"));
            }
        }
    }
}

fn swarm_is_hidden(socket: Socket<'_>) {
    for line in [
        "secret inspect password",
        "config ls",
        "service ps db",
        "node ls",
        "swarm join-token manager",
        "service scale -d db=1",
    ] {
        socket.bed.d("manager", line).ok();
        let run = socket.run(line);
        assert_ne!(run.code, 0, "{run:?}");
    }
    // The calls above are refused a second time on their way to the managers. Only the list of routes keeps clients from these.
    for route in ["network/dump", "kept-volumes", "load/recorded"] {
        let mut curl = std::process::Command::new("curl");
        curl.args(["-so/dev/null", "-w%{http_code}", &format!("http://d/skep/v1/{route}"), "--unix-socket"]);
        curl.arg(socket.bed.host(socket.manager).swarm_socket(&socket.bed.playground.place));
        assert_eq!(Run::of(&mut curl).ok(), "403", "{route}");
    }
}

/// Checks a container that was not created through the swarm socket, and its volume.
fn container_is_hidden(socket: Socket<'_>, id: &str, volume: &str) {
    for line in [
        "container inspect ID",
        "logs ID",
        "exec ID true",
        "cp ID:/rows -",
        "export ID",
        "commit ID",
        "kill ID",
        "create --volumes-from ID busybox",
        "create --network container:ID busybox",
        "create --pid container:ID busybox",
        "create --link ID:other busybox",
    ] {
        socket.run(&line.replace("ID", id)).fails("No such container");
    }
    let events = socket.ok("events --since 1 --until 0s");
    assert!(events.contains("name=own") && !events.contains(id), "{events}");

    socket.bed.d("manager", &format!("exec {id} touch /rows/private")).ok();
    assert!(!socket.ok("volume ls -q").contains(volume));
    let run = socket.run(&format!("run --rm -v {volume}:/rows busybox ls /rows"));
    assert!(run.code == 125 && run.err.contains(volume), "{run:?}");
}

/// Tries each way of giving the name `busybox`, which a service uses, to another image.
fn image_of_service_stays(socket: Socket<'_>, dir: &str) {
    let (id, archive) = (socket.ok("images -q busybox"), socket.bed.scratch().join("image.tar").display().to_string());
    socket.ok("commit own other");
    socket.ok(&format!("save -o {archive} busybox"));
    socket.run("rmi -f busybox").fails("a service uses the image");
    for line in ["tag other busybox", "commit own busybox", "build -t busybox DIR", "import FILE busybox", "load -i FILE"] {
        socket.ok(&line.replace("FILE", &archive).replace("DIR", dir));
        assert_eq!(socket.bed.d("manager", "images -q busybox").ok(), id, "{line}");
        assert_eq!(socket.ok("images -q busybox") == id, line.starts_with("load"), "{line}");
    }
}

/// Services cannot take the objects of the socket's containers, and containers cannot take the room of each other.
fn services_stay_apart(socket: Socket<'_>) {
    socket.ok("network create jobs");
    socket.ok("run -d --name job --cpus 0.5 -v cache:/cache -p 8090:80 busybox sleep 1000");
    for option in ["--network jobs", "--mount src=cache,dst=/cache", "-p 8090:80"] {
        socket
            .bed
            .d("manager", &format!("service create -d --no-resolve-image {option} busybox sleep 1000"))
            .fails("the swarm socket");
    }
    let all = format!("update --cpus {} own", socket.ok("info -f {{.NCPU}}"));
    socket.run(&all).fails("insufficient unreserved CPUs");
    socket.ok("rm -f job");
}

#[test]
fn icc_false_separates_the_containers_of_the_default_network() {
    let Some(bed) = Testbed::swarm_host(1, 1, |_| vec!["--icc=false".to_owned()]) else { return };
    let socket = Socket { bed: &bed, manager: "manager" };
    socket.ok("run -d --name web busybox -- mkdir /www; echo ok >/www/index.html; httpd -f -h /www");
    let address = socket.ok("inspect -f {{.NetworkSettings.Networks.bridge.IPAddress}} web");
    socket.await_output(&format!("exec web wget -qO- {address}"), "ok");
    assert_eq!(socket.ok(&format!("run --rm busybox -- timeout 2 wget -qO- {address} || echo unreachable")), "unreachable");
}
