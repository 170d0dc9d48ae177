//! Docker's client, buildx and Compose at the swarm socket.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use skep_e2e::client::unpacked;
use skep_e2e::testbed::Testbed;
use skep_e2e::{Run, that, wait, web};
use skep_testkit::skip;

use super::{HOSTS, Process, Socket};

#[test]
fn docker_and_compose_use_all_nodes() {
    let Some((_, usr)) = unpacked().into_iter().next() else {
        return skip("needs the clients that `cargo xtask test` unpacks");
    };
    let Some(bed) = Testbed::swarm_host(3, 1, |_| Vec::new()) else { return };
    let socket = Socket { bed: &bed, manager: "manager" };
    context_shows_the_sum_of_all_nodes(socket);
    twenty_terminals_are_spread(socket);
    terminal_passes_size_and_interrupt(socket);
    output_continues_after_the_input_ends(socket);
    containers_on_different_nodes_work_together(socket);
    socket.await_no_containers();
    default_network_spans_the_nodes(socket);
    ports_of_a_range_are_chosen_at_the_start(socket);
    ipv6_address_is_free_to_choose(socket);
    socket.await_no_containers();
    compose_builds_and_replaces_containers(socket, &usr);
    socket.await_no_containers();
}

fn context_shows_the_sum_of_all_nodes(Socket { bed, manager }: Socket<'_>) {
    bed.skep(manager, &["context", "create", "fleet", "--swarm-host", "--from", "default"]).fails("cannot be combined");
    bed.skep(manager, &["context", "create", "fleet", "--swarm-host"]).ok();
    let cpus = |flags: &str| bed.d(manager, &format!("{flags} info -f {{{{.NCPU}}}}")).ok().parse::<u32>().expect("a number");
    assert_eq!(cpus("--context fleet"), 3 * cpus(""));
}

/// Starts a shell in a terminal of 33 rows and 77 columns. The first line of the output is the terminal's device.
fn shell(socket: Socket<'_>) -> Process {
    let mut script = Command::new("script");
    script.args(["-qfec", "tty; stty rows 33 cols 77; exec docker run --rm -it busybox sh", "/dev/null"]);
    script.env("DOCKER_HOST", socket.bed.swarm_address(socket.manager)).env("DOCKER_CONFIG", socket.bed.scratch());
    Process::start(&mut script)
}

fn twenty_terminals_are_spread(socket: Socket<'_>) {
    let mut shells: Vec<Process> = (0..20).map(|_| shell(socket)).collect();
    shells.iter_mut().for_each(|shell| shell.await_text("/ # "));
    wait("6 or 7 containers on each host", || {
        let counts = HOSTS.map(|host| socket.bed.containers(host).len());
        that(counts.iter().all(|count| (6..=7).contains(count)), format!("{counts:?}"))
    });
    for (code, shell) in (0..).zip(&mut shells) {
        shell.send(&format!("exit {code}\n"));
        assert_eq!(shell.await_end(), code, "{}", shell.text());
    }
    socket.await_no_containers();
}

fn terminal_passes_size_and_interrupt(socket: Socket<'_>) {
    let mut shell = shell(socket);
    shell.await_text("/ # ");
    shell.send("exec sh -c 'trap \"exit 3\" INT; while :; do stty size; sleep 0.1; done'\n");
    shell.await_text("33 77");
    let text = shell.text();
    Run::of(Command::new("stty").args(["-F", text.lines().next().expect("the device"), "rows", "41", "cols", "99"])).ok();
    shell.await_text("41 99");
    shell.send("\x03");
    assert_eq!(shell.await_end(), 3);
}

fn output_continues_after_the_input_ends(socket: Socket<'_>) {
    let mut counter = socket.spawn("run --rm -i busybox -- wc -c; exit 4");
    counter.send(&"x".repeat(3_000_000));
    counter.close_input();
    assert_eq!((counter.await_end(), counter.text().as_str()), (4, "3000000\n"));
    assert_eq!(socket.run("run --rm busybox nosuch").code, 127);
    socket.await_no_containers();
}

/// Waits until every host answers with this page at a published port.
fn await_page(socket: Socket<'_>, published: &str, expected: &str) {
    let port = published.rsplit(':').next().and_then(|port| port.parse().ok()).expect("a published port");
    for host in HOSTS {
        wait(&format!("port {port} of {host}"), || {
            web::get(&socket.bed.address(host), port).and_then(|page| that(page.trim_end().ends_with(expected), page))
        });
    }
}

fn containers_on_different_nodes_work_together(socket: Socket<'_>) {
    let names = ["one", "two", "three"];
    let mut events = socket.spawn("events --since 1 --format {{.Action}}:{{.Actor.Attributes.name}}");
    socket.ok("network create app");
    for name in names {
        socket.ok(&format!("create --name {name} --network app -p 80 -v {name}:/www busybox -- echo up; httpd -f -h /www"));
        let page = socket.bed.scratch().join("index.html");
        std::fs::write(&page, name).expect("a page");
        socket.ok(&format!("cp {} {name}:/www", page.display()));
        socket.ok(&format!("start {name}"));
    }
    assert_eq!(BTreeSet::from(names.map(|name| socket.host_of(name))), HOSTS.into());
    assert_eq!(socket.ok("ps --format {{.Names}}"), "three\ntwo\none");
    assert_eq!(socket.ok("volume ls -q"), "one\nthree\ntwo");
    assert_eq!(socket.ok("stats --no-stream --format {{.Name}} one two three"), "one\ntwo\nthree");
    for name in names {
        await_page(socket, &socket.ok(&format!("port {name} 80")), name);
        socket.await_output(&format!("exec one wget -qO- http://{name}"), name);
        let gateway = socket.ok(&format!("inspect -f {{{{.NetworkSettings.Networks.app.Gateway}}}} {name}"));
        socket.await_output(&format!("exec one wget -qO- http://{gateway}:{}", host_port(socket, name)), name);
        reach_container(socket, name);
    }
    for name in names {
        socket.ok(&format!("kill {name}"));
        assert_eq!(socket.ok(&format!("wait {name}")), "137");
        socket.ok(&format!("rm {name}"));
        ["start", "die", "destroy"].iter().for_each(|action| events.await_text(&format!("{action}:{name}\n")));
        assert_eq!(socket.ok(&format!("run --rm -v {name}:/www busybox cat /www/index.html")), name);
    }
    socket.ok("volume rm one two three");
    renamed_container_is_found(socket);
    socket.ok("network rm app");
}

fn host_port(socket: Socket<'_>, name: &str) -> String {
    socket.ok(&format!("port {name} 80")).rsplit(':').next().expect("a port").to_owned()
}

/// The command of a web server whose page is its host name.
const SERVER: &str = "busybox -- hostname > /tmp/index.html; exec httpd -f -h /tmp";

fn default_network_spans_the_nodes(socket: Socket<'_>) {
    let names = ["one", "two", "three"];
    for name in names {
        socket.ok(&format!("run -d --name {name} --hostname {name} -p 80 {SERVER}"));
    }
    assert_eq!(BTreeSet::from(names.map(|name| socket.host_of(name))), HOSTS.into());
    socket.ok("network disconnect bridge two");
    socket.ok("network connect bridge two");
    let gateway = socket.ok("network inspect -f {{range.IPAM.Config}}{{.Gateway}}{{end}} bridge");
    for name in names {
        let address = socket.ok(&format!("inspect -f {{{{.NetworkSettings.Networks.bridge.IPAddress}}}} {name}"));
        socket.await_output(&format!("exec one wget -qO- http://{address}"), name);
        socket.await_output(&format!("exec two wget -qO- http://{gateway}:{}", host_port(socket, name)), name);
        assert!(socket.ok("network inspect bridge").contains(&address));
    }
    assert_eq!(socket.ok("run --rm --link three:site busybox wget -qO- http://site"), "three");
    assert_eq!(socket.ok("network ls --format {{.Name}}"), "bridge\nhost\nnone");
    socket.run("network rm bridge").fails("pre-defined");
    socket.run("network create swarm-socket.bridge").fails("predefined");
    socket.ok("rm -f one two three");
}

fn ports_of_a_range_are_chosen_at_the_start(socket: Socket<'_>) {
    for name in ["one", "two", "three"] {
        socket.ok(&format!("create --name {name} --hostname {name} -p 5100-5101:80 {SERVER}"));
    }
    socket.ok("start one two");
    assert_eq!([host_port(socket, "one"), host_port(socket, "two")], ["5100", "5101"]);
    socket.run("start three").fails("port is already allocated");
    socket.ok("stop -t 0 two");
    socket.ok("start three");
    await_page(socket, "5101", "three");
    socket.ok("rm -f one two three");
}

fn ipv6_address_is_free_to_choose(socket: Socket<'_>) {
    socket.ok("network create --ipv6 --subnet fd00:6::/64 six+(any)name");
    socket.ok(&format!("run -d --name far --hostname far --network six+(any)name --ip6 fd00:6::1:0 {SERVER}"));
    let twin = socket.run("run --rm --network six+(any)name --ip6 fd00:6::1:0 busybox true");
    assert!(twin.code == 125 && twin.err.contains("address already in use"), "{twin:?}");
    socket.ok("run -d --name near --network six+(any)name busybox sleep 1000");
    assert_ne!(socket.host_of("far"), socket.host_of("near"));
    socket.await_output("exec near wget -qO- http://[fd00:6::1:0]", "far");
    assert!(socket.ok("exec near nslookup -type=aaaa far.").contains("fd00:6::1:0"));
    socket.ok("rm -f far near");
    socket.ok("network rm six+(any)name");
}

/// Checks the calls that must find the node of a web server whose page is its name.
fn reach_container(socket: Socket<'_>, name: &str) {
    assert_eq!(socket.ok(&format!("logs {name}")), "up");
    assert!(socket.ok(&format!("top {name}")).contains("httpd"));
    assert!(socket.ok(&format!("cp {name}:/www/index.html -")).contains(name));
    assert_eq!(socket.ok(&format!("run --rm --volumes-from {name} busybox cat /www/index.html")), name);
    assert_eq!(socket.ok(&format!("run --rm --network container:{name} busybox wget -qO- http://127.0.0.1")), name);
    socket.run(&format!("create --name {name} busybox")).fails("is already in use");
}

/// A project with a build, a health check, replicas, a published port and a shared volume.
const PROJECT: &str = "
services:
  web:
    build: .
    command: sh -c 'cp /page /www/index.html; exec httpd -f -h /www'
    init: true
    ports: ['8080:80']
    volumes: ['www:/www']
    healthcheck: { test: 'wget -qO- http://127.0.0.1', interval: 200ms, retries: 1000 }
  reader:
    image: busybox
    command: sleep 1000
    init: true
    volumes: ['www:/www']
  client:
    image: busybox
    command: sleep 1000
    init: true
    scale: 3
    links: ['web:site']
    depends_on: { web: { condition: service_healthy } }
volumes:
  www:
";

fn compose_builds_and_replaces_containers(socket: Socket<'_>, usr: &Path) {
    let dir = socket.bed.scratch().join("shop");
    std::fs::create_dir(&dir).expect("a folder");
    std::fs::write(dir.join("compose.yaml"), PROJECT).expect("a project");
    std::os::unix::fs::symlink(usr.join("libexec/docker/cli-plugins"), socket.bed.scratch().join("cli-plugins"))
        .expect("a link");
    let compose = |line: &str| Run::of(socket.command(&format!("compose {line}")).current_dir(&dir)).ok();
    for version in ["first", "second"] {
        std::fs::write(dir.join("Dockerfile"), format!("FROM busybox\nRUN echo {version} > /page\n")).expect("a Dockerfile");
        compose("up --build --wait");
        // Replacements are placed while the old containers still count, so they can leave a host empty.
        if version == "first" {
            assert!(HOSTS.iter().all(|host| !socket.bed.containers(host).is_empty()), "each host runs a part of the project");
        }
        await_page(socket, &compose("port web 80"), version);
        assert_eq!(compose("exec -T reader cat /www/index.html"), version);
        for number in 1..=3 {
            socket.await_output(&format!("exec shop-client-{number} wget -qO- http://site"), version);
        }
    }
    assert_eq!(compose("run --rm -T client wget -qO- http://web"), "second");
    compose("down --volumes");
    // Old releases of buildx cannot show the history.
    if socket.ok("buildx --help").contains("history") {
        let builds = || socket.command("buildx history ls --format {{.Status}}");
        assert!(Run::of(&mut builds()).ok().contains("Completed"));
        let host = socket.bed.host(socket.manager).socket(&socket.bed.playground.place);
        assert_eq!(Run::of(builds().env("DOCKER_HOST", format!("unix://{}", host.display()))).ok(), "");
    }
    assert_eq!(socket.ok("volume ls -q") + &socket.ok("network ls -q --filter name=shop"), "");
}

fn renamed_container_is_found(socket: Socket<'_>) {
    socket.ok("run -d --name before --network app busybox -- echo found > /tmp/index.html; httpd -f -h /tmp");
    socket.ok("rename before after");
    // The node with fewer containers is another one.
    socket.await_output("run --rm --network app busybox wget -qO- http://after", "found");
    socket.ok("rm -f after");
}
