//! The objects that version 0.2.0 has added to the data roots.

use std::path::Path;
use std::process::Command;

use serde_json::Value;
use skep_e2e::released::folder;
use skep_e2e::testbed::binary;
use skep_e2e::{Run, is_isolated, missing, that, wait, web};
use skep_testkit::skip;

use super::data::{Released, check_format_6, check_format_11, check_pair, get, rows};
use super::{FORMAT_15, HOST, create_in_var_lib, lost, read_moved, unpack};

/// The specs of some services name files below this directory.
const HOST_FILES: &str = "/var/lib/x";

fn await_page(host: &Released, port: u16, expected: &str) {
    wait(&format!("port {port}"), || {
        let page = web::get(&host.bed.address(HOST), port)?;
        that(page.trim() == expected, page)
    });
}

fn check_volumes(host: &Released) {
    // The volumes of services without labels have become required.
    host.compare("/skep/v1/swarm-volumes", "swarm-volumes.json", &["Protected"]);
    assert_eq!(host.run("run --rm -v gone_data:/d busybox cat /d/rows").ok(), rows(1000));
    assert_eq!(host.exec("store_db", "cat /d/rows"), rows(1000));
    assert_eq!(host.exec("mapped", "stat -c %u:%g /d/rows"), "66000:7");
}

fn check_deploys(host: &Released) {
    host.compare("/skep/v1/stacks/store/deploy", "deploy.json", &[]);
    let history = host.bed.skep(HOST, &["stack", "history", "--format", "{{.Deploy}} {{.ID}} {{.Changed}}", "store"]);
    assert_eq!(history.ok(), host.text("store-history.txt"));
    await_page(host, 18134, "two");
    let _ = host.run("stack rollback store 1").ok();
    await_page(host, 18134, "one");

    // The host lost power during this deploy.
    wait("the rollback of cut", || {
        let deploy = get(&host.bed.host(HOST).socket(&host.bed.playground.place), "/skep/v1/stacks/cut/deploy")?;
        that(deploy["State"] == "failed", deploy)
    });
    await_page(host, 18136, "1");
}

fn check_swarm_socket(host: &Released) {
    let read = |kind: &str| read_moved(&host.bed, &host.expected.join(format!("fleet-{kind}.json")));
    let compare = |route: &str, old: &Value| {
        let route = route.replace("{}", old["Name"].as_str().expect("a name").trim_start_matches('/'));
        let new = wait(&route, || get(&host.bed.swarm_socket(HOST), &route));
        // The exec root has changed, so the daemon does not recognise its former path for Docker's socket.
        let new = new.to_string().replace("/run/x/forwarded/sock", "/var/run/docker.sock");
        let mut differences = Vec::new();
        lost(&serde_json::from_str(&new).expect("JSON"), old, "", &mut differences);
        assert!(differences.is_empty(), "{route}: {differences:#?}");
    };
    // The socket shows a gateway that answers, which is that of the host's bridge.
    let mut network = read("network");
    let bridge = wait("the bridge", || get(&host.bed.host(HOST).socket(&host.bed.playground.place), "/networks/bridge"));
    network["IPAM"]["Config"][0]["Gateway"] = bridge["IPAM"]["Config"][0]["Gateway"].clone();
    compare("/networks/{}", &network);
    let socket = format!("unix://{}", host.bed.swarm_socket(HOST).display());
    let usage = Run::of(Command::new(binary()).args(["--host", &socket, "system", "df"])).ok();
    assert!(usage.contains("Local Volumes"), "{usage}");
    for (kind, route) in [("container", "/containers/{}/json"), ("volume", "/volumes/{}")] {
        read(kind).as_array().expect("a list").iter().for_each(|old| compare(route, old));
    }
    let _ = Run::of(&mut host.bed.swarm_command(HOST, &["start", "fleet-web"])).ok();
    await_page(host, 18133, "fleet");
}

fn check_host_names(host: &Released) {
    for (name, expected) in [("old.test", "301 https://new.test/passwd"), ("open.test", "200"), ("closed.test", "404")] {
        wait(name, || {
            let mut curl = Command::new("curl");
            curl.args(["-sk", "--noproxy", "*", "-o", "/dev/null", "-w", "%{http_code} %{redirect_url}", "--resolve"]);
            let answer =
                Run::of(curl.arg(format!("{name}:443:{}", host.bed.address(HOST))).arg(format!("https://{name}/passwd")));
            that(answer.out.trim() == expected, answer.out)
        });
    }
}

#[test]
fn data_root_of_format_15_opens_completely() {
    if let Some(why) = missing() {
        return skip(why);
    }
    if !is_isolated() {
        return;
    }
    create_in_var_lib(HOST_FILES);
    unpack(&folder(FORMAT_15.commit).join("data-root.tar.xz"), Path::new(HOST_FILES), &["./host-files"]);
    let Some(host) = Released::start(FORMAT_15, "data-root.tar.xz") else { return };
    check_format_6(&host);
    check_volumes(&host);
    check_format_11(&host);
    check_deploys(&host);
    check_swarm_socket(&host);
    check_host_names(&host);
    await_page(&host, 18131, "dir");
    await_page(&host, 18132, "archive");
    let _ = host.run("start own-ids dir-container").ok();
    assert_eq!(host.run("exec own-ids stat -c %u:%g /written").ok(), "5:6");
}

#[test]
fn standby_of_format_15_takes_over_beside_an_observer() {
    check_pair(FORMAT_15, 3, |bed| {
        wait("the observer", || {
            let nodes =
                bed.skep(HOST, &["node", "ls", "--format", "{{.Hostname}} {{.Status}} {{.Availability}} {{.ManagerStatus}}"]);
            that(nodes.out.contains("worker2 Ready Drain Observer"), nodes.out)
        });
        let why = bed.skep(HOST, &["why", "orphan"]).out;
        assert!(why.contains("which has its volume orphan and was removed from the swarm"), "{why}");
    });
}
