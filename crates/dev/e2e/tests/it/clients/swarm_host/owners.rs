//! Images, caches, volumes and ports have an owner: clients of the swarm socket and the administrator do not get those of each other.

use skep_e2e::testbed::Testbed;
use skep_e2e::{that, wait};

/// Runs a line in a shell of the manager, in which `socket` is `skep` at the swarm socket.
fn sh(bed: &Testbed, line: &str) -> skep_e2e::Run {
    bed.sh("manager", &format!(r#"socket() {{ skep -H "$swarm" "$@"; }}; {line}"#))
}

#[test]
fn swarm_socket_and_administrator_keep_their_own_objects() {
    let Some(mut bed) = Testbed::swarm_host(2, 1, |_| Vec::new()) else { return };
    bed.stop_daemon("worker1");
    bed.playground.hosts[1].flags = vec!["--metrics-addr=0.0.0.0:9323".to_owned()];
    bed.start_daemon("worker1");
    bed.await_node("manager", &bed.node_id("worker1"), "Ready Active");
    images_and_caches(&bed);
    volumes(&bed);

    let taken = sh(&bed, "socket run -d -p 9323:80 busybox sleep 1000");
    assert!(taken.code != 0 && taken.err.contains("port is already allocated: a program on worker1 listens"), "{taken:?}");
    sh(&bed, "socket run -d -p 9323:80/udp -p 9324:80 busybox sleep 1000").ok();
    sh(&bed, "socket import http://127.0.0.1:9324/files.tar").fails("--swarm-host-allow privileged");
    for source in ["http://localhost:9324/file", "http://127.0.0.1:9324/repository.git"] {
        let build = format!("printf 'FROM busybox\\nADD {source} /f' > project/Dockerfile; socket build project");
        sh(&bed, &build).fails("--swarm-host-allow privileged");
    }
}

fn images_and_caches(bed: &Testbed) {
    let dockerfile = "FROM base:1\\nRUN cat /proc/sys/kernel/random/uuid > /step";
    sh(bed, &format!("skep tag busybox base:1 && mkdir project && printf '{dockerfile}' > project/Dockerfile")).ok();
    let step = |client: &str| sh(bed, &format!("{client} build -q -t app project >&2 && {client} run --rm app cat /step")).ok();
    let of_socket = step("socket");
    assert_ne!(step("skep"), of_socket);
    assert_eq!(step("socket"), of_socket);

    sh(bed, "socket run --name forger busybox touch /forged && socket commit forger base:1").ok();
    let is_forged =
        |client: &str| sh(bed, &format!("{client} build -q -t app project && {client} run --rm app test -e /forged")).code;
    assert_eq!([is_forged("socket"), is_forged("skep")], [0, 1]);
    sh(bed, "socket run --rm --mount type=image,src=base:1,dst=/base busybox test -e /base/forged").ok();
    sh(bed, "socket rm forger && socket rmi app base:1 && socket image prune -f && skep run --rm base:1 true").ok();
    sh(bed, "socket image inspect base:1").fails("No such image");
    let left = sh(bed, "skep images --digests").ok();
    assert!(!left.contains("swarm-socket.invalid"), "{left}");
}

fn volumes(bed: &Testbed) {
    sh(bed, "socket volume create -o type=tmpfs -o device=tmpfs pay_db").ok();
    let file = "services: {db: {image: busybox, pull_policy: never, volumes: [db:/d]}}\\nvolumes: {db: {}}";
    let plan = format!("printf '{file}' > project/compose.yaml; cd project; skep up --dry-run pay");
    bed.await_text("manager", &plan, "belongs to the swarm socket");
    sh(bed, "socket volume rm pay_db").ok();
    wait("the report of the node", || that(sh(bed, &plan).code == 2, "refused"));

    sh(bed, "socket create -v own:/v -l com.docker.swarm.service.name=shop_web busybox").ok();
    let listed = sh(bed, "skep volume ls --swarm --all").ok();
    assert!(listed.contains("own") && !listed.contains("shop_web"), "{listed}");
}
