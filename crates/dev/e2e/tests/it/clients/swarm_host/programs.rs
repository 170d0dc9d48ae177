//! SDKs, `act` and Testcontainers at the swarm socket, and the calls of Jenkins and GitLab's runner.

use std::net::SocketAddrV4;
use std::path::Path;
use std::process::Command;

use skep_e2e::database::{self, Connection};
use skep_e2e::testbed::Testbed;
use skep_e2e::{Run, web};
use skep_testkit::registry::Registry;
use skep_testkit::{images, program, skip};

use super::{Process, Socket};
use crate::clients::{REGISTRY, clients, file, python, run_workflow};

/// Returns the command for a script for Node, whose first argument is the socket.
pub(super) fn node(Socket { bed, manager }: Socket<'_>, clients: &Path, script: &str) -> Command {
    let mut command = Command::new("node");
    command.arg(file(script)).arg(bed.swarm_socket(manager)).env("NODE_PATH", clients.join("node/node_modules"));
    command.env("DOCKER_HOST", bed.swarm_address(manager));
    command.envs(["HOME", "DOCKER_CONFIG", "TMPDIR"].map(|name| (name, bed.scratch())));
    command
}

#[test]
fn sdks_and_ci_programs_need_no_switch() {
    let Some(clients) = clients() else { return };
    let Some(postgres) = database::programs() else { return skip("needs postgresql") };
    let Some(bed) = Testbed::swarm_host(3, 1, |place| vec![format!("--insecure-registry={}:{REGISTRY}", place.machine())])
    else {
        return;
    };
    let socket = Socket { bed: &bed, manager: "manager" };
    let place = &bed.playground.place;
    let at = SocketAddrV4::new(place.machine(), REGISTRY);
    let Some(registry) = Registry::start(&place.data.join("registry"), at) else { return skip("needs docker-registry") };
    let image = registry.name("build:1");
    for line in ["tag busybox", "push", "rmi"] {
        socket.ok(&format!("{line} {image}"));
    }

    assert_eq!(Run::of(&mut node(socket, &clients, "everyday.js")).ok(), "ok");
    assert_eq!(Run::of(python(&bed, &clients, "python3").arg(file("everyday.py")).arg(bed.swarm_socket("manager"))).ok(), "ok");
    assert_eq!(Run::of(node(socket, &clients, "swarm_host/gitlab.js").arg(&image)).ok(), "ok");
    run_workflow(&bed, python(&bed, &clients, "act").env("DOCKER_HOST", bed.swarm_address("manager")).arg("--network=bridge"));
    socket.await_no_containers();
    reaper_cleans_up_after_testcontainers(socket, &clients, &postgres);
}

fn reaper_cleans_up_after_testcontainers(socket: Socket<'_>, clients: &Path, postgres: &Path) {
    let bed = socket.bed;
    let reaper = images::with_program(images::busybox().expect("busybox"), &program("curl").expect("curl"));
    let reaper = reaper.file("/reaper", include_str!("reaper.sh"), 0o755).cmd(&["/reaper"]);
    bed.load_on("manager", images::archive(&reaper, "reaper:1"));
    bed.load_on("manager", images::archive(&images::postgres(postgres).expect("an image"), "postgres:1"));

    let mut command = node(socket, clients, "swarm_host/testcontainers.js");
    // With a Unix socket, the library expects ports on its own host. This client is outside of the manager's network namespace.
    command.env("TESTCONTAINERS_HOST_OVERRIDE", bed.address("manager")).env("RYUK_CONTAINER_IMAGE", "reaper:1");
    let mut suite = Process::start(&mut command);
    suite.await_text("ready\n");
    let address = web::field(&suite.text(), "Database").parse().expect("an address");
    assert_eq!(Connection::open(address).and_then(|mut server| server.query("SELECT 6 * 7")).expect("an answer"), ["42"]);
    assert!(super::HOSTS.iter().all(|host| !bed.containers(host).is_empty()), "the reaper must reach other nodes");
    let networks = "network ls -q --filter label=org.testcontainers=true";
    assert_eq!(socket.ok(networks).lines().count(), 1);

    drop(suite);
    socket.await_no_containers();
    assert_eq!(socket.ok(networks), "");
}
