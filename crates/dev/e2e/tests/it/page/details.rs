//! Details of services and tasks: the reason why a task waits, logs, terminals, load and the history of stacks.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use serde_json::{Value, json};
use skep_e2e::testbed::{LONG, Testbed};
use skep_e2e::{that, wait};
use skep_testkit::images::{archive, busybox};

use crate::page::needs;
use crate::page::websocket::WebSocket;

/// Frame type of terminal input.
const BINARY: u8 = 2;
/// Prints the task's node repeatedly.
const TALK: &str = "while true; do echo here on $NODE; sleep 0.2; done";

/// A manager and two workers, with a service that has one task on a worker.
fn talking() -> Testbed {
    let bed = Testbed::swarm_with_defaults(3, 1);
    let image = busybox().unwrap_or_else(|| panic!("no busybox on this machine"));
    bed.load(archive(&image, "busybox:1"));
    let options = "service create -d --name talk --constraint node.role==worker --stop-grace-period 0s --env";
    let mut create: Vec<&str> = options.split(' ').collect();
    create.extend(["NODE={{.Node.Hostname}}", "busybox:1", "sh", "-c", TALK]);
    let _ = bed.docker("manager", &create).ok();
    let _ = bed.await_running("manager", "talk", 1);
    bed
}

/// Returns the ID of the service's task and the name of its node.
fn task(bed: &Testbed) -> (String, &'static str) {
    let task = bed.await_running("manager", "talk", 1).remove(0);
    let host = ["worker1", "worker2"].into_iter().find(|host| bed.node_id(host) == task.node);
    (task.id, host.expect("on a worker"))
}

/// Reads a terminal until its output contains a text.
fn read_until(terminal: &mut WebSocket, text: &str) -> String {
    let mut output = String::new();
    while !output.contains(text) {
        match terminal.receive(LONG) {
            Some(bytes) => output += &String::from_utf8_lossy(&bytes),
            None => panic!("waited for {text:?} in the terminal: {output:?}"),
        }
    }
    output
}

#[test]
fn logs_continue_when_a_task_moves() {
    needs!();
    let bed = talking();
    let (id, host) = task(&bed);
    let other = if host == "worker1" { "worker2" } else { "worker1" };
    let line = |host: &str| json!(format!("here on {host}"));
    let mut streams =
        ["talk", &id].map(|of| WebSocket::open(&bed, "manager", &format!("/skep/v1/logs?of={of}&follow=1&tail=3")));
    for stream in &mut streams {
        let first = stream.until("the first line", |l| l["Line"] == line(host));
        assert_eq!((&first["Task"], &first["Stream"]), (&json!(id), &json!("stdout")), "{first}");
    }
    let _ = bed.d("manager", &format!("node update --availability drain {host}")).ok();
    for stream in &mut streams {
        let moved = stream.until("a line from the other node", |l| l["Line"] == line(other));
        assert_ne!(moved["Task"], json!(id));
    }
    let mut wrong = WebSocket::open(&bed, "manager", "/skep/v1/logs?of=nothing");
    assert_eq!(wrong.line(LONG), Ok(Some(json!({"Error": "no such task or service: nothing"}))));
}

#[test]
fn shell_opens_on_another_node_and_leaves_nothing_behind() {
    needs!();
    let bed = talking();
    let (id, host) = task(&bed);
    let container = bed.containers(host).remove(0);
    let execs = || bed.api(host, "GET", &format!("/containers/{container}/json"), None).map(|c| c["ExecIDs"].clone());
    let mut terminal = WebSocket::open(&bed, "manager", &format!("/skep/v1/shell/{id}?width=90&height=31"));
    terminal.send(BINARY, b"stty size; echo $NODE-$((40+2))\n");
    let output = read_until(&mut terminal, &format!("{host}-42"));
    assert!(output.contains("31 90"), "{output:?}");
    terminal.send_text(r#"{"Width": 100, "Height": 33}"#);
    terminal.send(BINARY, b"stty size; sleep 1000\n");
    let _ = read_until(&mut terminal, "33 100");
    assert!(execs().is_ok_and(|ids| ids.is_array()), "the shell runs");
    drop(terminal);
    wait("the shell to end", || {
        let running = execs()?;
        that(running.is_null(), running)
    });
    // The kernel sends SIGHUP to the program in the foreground only when the shell ends.
    wait("its program to end", || {
        let processes = bed.d(host, &format!("top {container}")).ok();
        that(!processes.contains("sleep 1000"), processes)
    });

    let mut ended = WebSocket::open(&bed, "manager", &format!("/skep/v1/shell/{id}"));
    ended.send(BINARY, b"exit 3\n");
    let _ = read_until(&mut ended, r#"{"ExitCode":3}"#);
    let error = |path: &str, text: &str| {
        let _ = read_until(&mut WebSocket::open(&bed, "manager", path), text);
    };
    error(&format!("/skep/v1/shell/{id}?command=fish"), "the image has no program \\\"fish\\\"");
    error("/skep/v1/shell/nothing", "{\"Error\":\"task nothing not found\"}");
    let _ = bed.d(host, "run -d --name plain busybox:1 sleep 1000").ok();
    let mut own = WebSocket::open(&bed, host, "/skep/v1/shell/plain");
    own.send(BINARY, b"echo $((1+1))-own\n");
    let _ = read_until(&mut own, "2-own");
}

#[test]
fn events_of_other_nodes_name_their_node() {
    needs!();
    let bed = talking();
    let (_, host) = task(&bed);
    let socket = bed.host("manager").socket(&bed.playground.place);
    let mut curl = Command::new("curl");
    curl.args(["--silent", "--no-buffer", "--unix-socket"]).arg(socket).arg("http://x/skep/v1/events?since=1");
    let mut stream = curl.stdout(Stdio::piped()).spawn().expect("curl");
    let lines = BufReader::new(stream.stdout.take().expect("standard output")).lines();
    // The stream has no end, so a test without the event fails by its time limit.
    let started = lines.map_while(Result::ok).filter_map(|line| serde_json::from_str::<Value>(&line).ok()).find(|event| {
        let attributes = &event["Actor"]["Attributes"];
        event["Action"] == "start" && attributes["com.docker.swarm.service.name"] == "talk"
    });
    stream.kill().expect("it runs");
    stream.wait().expect("it ends");
    assert_eq!(started.expect("the event")["Node"], json!(host));
}

#[test]
fn load_of_tasks_on_other_nodes_is_recorded() {
    needs!();
    let bed = talking();
    let (id, host) = task(&bed);
    let now = bed.api(host, "GET", "/skep/v1/load/now", None).expect("the current load");
    assert!(now["Tasks"][&id][1].as_u64() > Some(0) && now["Node"][1].as_u64() > Some(0), "{now}");
    // The first figures are recorded at the end of the minute.
    let history = wait("the first figures", || {
        let history = bed.api("manager", "GET", "/skep/v1/load?service=talk", None)?;
        that(history["Series"][0]["Memory"].as_array().is_some_and(|m| m.iter().any(Value::is_u64)), history.clone())?;
        Ok(history)
    });
    let series = &history["Series"][0];
    assert_eq!((&series["ID"], &series["Name"], &history["Step"]), (&json!(id), &json!("talk.1"), &json!(60)));
    let node = bed.api("manager", "GET", &format!("/skep/v1/load?node={}", bed.node_id(host)), None).expect("the node's load");
    assert_eq!(node["Series"][0]["Name"], json!(host), "{node}");
}

#[test]
fn waiting_task_is_explained_with_the_names_of_nodes() {
    needs!();
    let bed = Testbed::swarm(2, 1);
    let _ = bed.d("manager", "service create -d --name picky --constraint node.labels.disk==ssd none:1").ok();
    let expected = "    manager, worker1: does not meet node.labels.disk==ssd: not set";
    // The managers may still update the reason while a node becomes ready, so both texts are requested until they agree.
    wait("the same explanation from the API and the command", || {
        let why = bed.api("manager", "GET", "/skep/v1/why/picky", None)?;
        let lines: Vec<_> = why["Lines"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
        let command = bed.skep("manager", &["why", "picky"]).ok();
        that(lines.contains(&expected) && command.lines().eq(lines), format!("{why}\n{command}"))
    });
}

#[test]
fn deploys_of_docker_have_a_history() {
    needs!();
    let bed = Testbed::swarm(1, 1);
    let file = bed.scratch().join("shop.yml");
    let deploy = |services: &str| {
        std::fs::write(&file, format!("version: '3.8'\nservices:\n{services}")).expect("the Compose file");
        let _ = bed.d("manager", &format!("stack deploy --prune --resolve-image never -c {} shop", file.display())).ok();
    };
    deploy("  web: {image: 'web:1', deploy: {replicas: 0}}\n  pay: {image: 'pay:1', deploy: {replicas: 0}}\n");
    deploy("  web: {image: 'web:2', deploy: {replicas: 0}}\n");
    let history = bed.api("manager", "GET", "/skep/v1/stacks/shop/history", None).expect("the history");
    let changes = |deploy: &Value| {
        let services = deploy["Services"].as_array().cloned().unwrap_or_default();
        let image = |s: &Value| s["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"].as_str().unwrap_or_default().to_owned();
        let mut all: Vec<_> = services.iter().map(|s| format!("{} {} {}", s["Name"], s["Change"], image(s))).collect();
        all.sort();
        all.join(", ").replace('"', "")
    };
    let deploys: Vec<String> = history.as_array().into_iter().flatten().map(changes).collect();
    let expected = ["shop_pay removed pay:1, shop_web updated web:2", "shop_pay created pay:1, shop_web created web:1"];
    assert_eq!(deploys, expected, "{history}");

    let skep = |args: &str| bed.skep("manager", &args.split_whitespace().collect::<Vec<_>>()).ok();
    let listed = skep("stack history --format {{.Deploy}}={{.Services}}={{.Changed}} shop");
    assert_eq!(listed, "2=1=shop_pay, shop_web\n1=2=shop_pay, shop_web");
    let _ = skep("stack rollback shop");
    let images = bed.d("manager", "service ls --format {{.Name}}={{.Image}}").ok();
    assert_eq!(images, "shop_pay=pay:1\nshop_web=web:1");

    // The page rolls back with an ordinary update.
    let service = bed.api("manager", "GET", "/services/shop_web", None).expect("the service");
    let old =
        history[1]["Services"].as_array().into_iter().flatten().find(|s| s["Name"] == "shop_web").expect("its first spec");
    let path = format!("/services/shop_web/update?version={}", service["Version"]["Index"]);
    let _ = bed.api("manager", "POST", &path, Some(&old["Spec"])).expect("accepted");
    let _ = bed.d("manager", "stack rm shop").ok();
    assert_eq!(bed.refused("manager", "GET", "/skep/v1/stacks/shop/history", None).0, 404);
}
