//! Autoscaling with the load of real containers and with numbers from other sources, and rebalancing.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;

use serde_json::Value;
use skep_e2e::testbed::{LONG, Testbed};
use skep_e2e::{that, wait};
use skep_testkit::{images, skip};

use crate::swarm::needs;

/// Works as long as the file exists.
const PROGRAM: &str = "while :; do [ -e /load/busy ] || sleep 0.2; done";

#[test]
fn service_grows_and_shrinks_with_its_load() {
    needs!();
    let Some(busybox) = images::busybox() else { return skip("needs the static busybox") };
    let bed = Testbed::swarm(3, 1);
    bed.load(images::archive(&busybox, "busybox:latest"));
    let load = bed.scratch().join("load");
    let (busy, length) = (load.join("busy"), load.join("length"));
    let write = |path: &Path, text: &str| std::fs::write(path, text).unwrap_or_else(|e| panic!("{e}"));
    std::fs::create_dir(&load).unwrap_or_else(|e| panic!("{e}"));
    write(&busy, "");
    write(&length, "40\n");
    let mount = format!("type=bind,src={},dst=/load", load.display());
    // Readings count after the start period of the health check.
    let create = "service create -d --name web --scale 1..3 --scale-cpu 50% --scale-hold 1s --limit-cpu 0.1 --health-cmd true \
                  --health-interval 1s --health-start-period 1s --mount";
    let create: Vec<&str> = create.split_whitespace().chain([mount.as_str(), "busybox", "sh", "-c", PROGRAM]).collect();
    let _ = bed.skep("manager", &create).ok();
    // One service reads the length of a queue itself, and another one gets it from a server.
    let create = |options: &str, program: &[&str]| {
        let create = format!("service create -d {options} --mount {mount} busybox");
        let _ = bed.skep("manager", &create.split_whitespace().chain(program.iter().copied()).collect::<Vec<_>>()).ok();
    };
    create("--name queue -p 8080:80", &["httpd", "-f", "-p", "80", "-h", "/load"]);
    let scale = ["service", "create", "-d", "--scale-hold", "1s", "--scale-each", "10", "--mount", mount.as_str()];
    for (name, range, source) in
        [("reader", "1..9", "echo warning >&2; cat /load/length"), ("client", "1..3", "http://127.0.0.1:8080/length")]
    {
        let options = ["--name", name, "--scale", range, "--scale-value", source, "busybox", "sleep", "infinity"];
        let _ = bed.skep("manager", &[&scale[..], &options].concat()).ok();
    }
    // This service keeps the connections of its clients open.
    let talk = "service create -d --name talk --scale 1..9 --scale-connections 4 --scale-hold 1s --health-cmd true --health-interval 1s \
                --health-start-period 1s -p 8082:80 busybox nc -ll -p 80 -e cat";
    let _ = bed.skep("manager", &talk.split_whitespace().collect::<Vec<_>>()).ok();
    // Without clients, this service has no task.
    let nap = ["--name", "nap", "--scale", "0..1", "--scale-idle", "1s", "--health-cmd", "true", "--health-start-period", "1s"];
    let nap = [&["service", "create", "-d", "-p", "8081:80"][..], &nap, &["busybox", "httpd", "-f", "-p", "80", "-h", "/etc"]];
    let _ = bed.skep("manager", &nap.concat()).ok();
    rebalance(&bed);
    deploy(&bed);

    let number = |name: &str| {
        let service = bed.api("manager", "GET", &format!("/services/{name}"), None).unwrap_or_default();
        (service.pointer("/Spec/Mode/Replicated/Replicas").and_then(Value::as_u64), service["Scale"].to_string())
    };
    let has = |name: &str, expected: u64| that(number(name).0 == Some(expected), format!("{name}: {:?}", number(name)));
    bed.await_running("manager", "talk", 1);
    let connect = |_| TcpStream::connect((bed.address("manager"), 8082)).unwrap_or_else(|e| panic!("{e}"));
    let clients: Vec<TcpStream> = (0..10).map(connect).collect();
    wait("three tasks for ten connections", || has("talk", 3));
    drop(clients);
    wait("one task without connections", || has("talk", 1));
    wait("three tasks under load", || has("web", 3));
    wait("a task for each ten jobs", || has("reader", 4).and_then(|()| has("client", 3)));
    assert_eq!(bed.skep("manager", &["service", "scale", "-d", "client=9"]).ok(), "client scaled to 3 instead of 9");
    let why = bed.skep("manager", &["why", "client"]).ok();
    assert!(why.contains("wants 4 tasks, may have 3 (skep.scale.max): value 40, 10 per task."), "{why}");
    let trial = bed.skep("manager", &["service", "scale", "--try", "each=20", "--try", "max=9", "reader"]).ok();
    assert!(trial.contains("reader with each=20, max=9, and the load of the last"), "{trial}");
    let refused = bed.skep("manager", &["service", "scale", "--try", "cpus=60%", "web"]);
    assert!(refused.code != 0 && refused.err.contains("did you mean skep.scale.cpu?"), "{}", refused.err);
    let why = bed.skep("manager", &["why", "web"]).ok();
    assert!(why.contains("scaled by load, 1 to 3") && why.contains(" tasks, cpu "), "{why}");
    wait("no task without clients", || has("nap", 0));
    let why = bed.skep("manager", &["why", "nap"]).ok();
    assert!(why.contains("It has no work.") && why.contains("1 → 0 tasks, no work for 1s"), "{why}");
    // One attempt is enough: the client's system repeats its first packet until a task answers.
    let address = format!("{}:8081", bed.address("worker1")).parse().unwrap_or_else(|e| panic!("{e}"));
    let answer = TcpStream::connect_timeout(&address, LONG).and_then(|mut client| {
        client.write_all(b"GET /hostname HTTP/1.0\r\n\r\n")?;
        let mut answer = String::new();
        client.read_to_string(&mut answer).map(|_| answer)
    });
    assert!(answer.as_ref().is_ok_and(|answer| answer.starts_with("HTTP/1.")), "{answer:?}");
    // The number in an update does not count.
    let updated = bed.docker("manager", &["service", "update", "-d", "--replicas", "1", "web"]);
    assert!(updated.code == 0 && updated.err.contains("web has 3 replicas, not 1"), "{}{}", updated.out, updated.err);
    wait("the real number in the list", || {
        let list = bed.docker("manager", &["service", "ls", "--filter", "name=web", "--format", "{{.Replicas}}"]).ok();
        that(list.trim() == "3/3", list)
    });

    std::fs::remove_file(&busy).unwrap_or_else(|e| panic!("{e}"));
    write(&length, "a secret instead of a number");
    wait("one task without load", || has("web", 1));
    wait("the reason why no reader is removed", || {
        let why = bed.skep("manager", &["why", "reader"]).ok();
        that(why.contains("stays at 4: no reading of value for ") && !why.contains("secret"), why)
    });
}

/// Deploys a stack whose file sets fewer tasks than the service has because of its load.
fn deploy(bed: &Testbed) {
    let file = bed.scratch().join("stack.yml");
    let run = |command: &str, replicas: u64, min: u64| {
        let text = format!(
            "services: {{web: {{image: busybox, command: [sleep, '100000'], deploy: {{replicas: {replicas}, labels: {{skep.scale.min: \
             '{min}', skep.scale.max: '5', skep.scale.cpu: '1', skep.scale.hold: 1h}}}}}}}}\n"
        );
        std::fs::write(&file, text).unwrap_or_else(|e| panic!("{e}"));
        let path = file.display().to_string();
        let done = bed.skep("manager", &["stack", command, "--resolve-image", "never", "-c", &path, "app"]);
        assert_eq!(done.code, 0, "{}", done.err);
        (done.out, done.err)
    };
    let _ = run("deploy", 4, 4);
    let _ = run("deploy", 4, 1);
    let warning = "app_web has 4 replicas, not 2: its load determines the number";
    let (shown, warnings) = run("diff", 2, 1);
    assert!(shown.contains("Nothing would change") && warnings.contains(warning), "{shown}{warnings}");
    let (_, warnings) = run("deploy", 2, 1);
    assert!(warnings.contains(warning), "{warnings}");
    let service = bed.api("manager", "GET", "/services/app_web", None).unwrap_or_default();
    assert_eq!(service.pointer("/Spec/Mode/Replicated/Replicas").and_then(Value::as_u64), Some(4), "{service}");
}

/// Lets tasks move to a node that was excluded before.
fn rebalance(bed: &Testbed) {
    let create =
        "service create -d --name spread --replicas 4 --constraint node.hostname!=worker2 --update-order start-first busybox";
    let create: Vec<&str> = create.split_whitespace().chain(["sleep", "infinity"]).collect();
    let _ = bed.skep("manager", &create).ok();
    bed.await_running("manager", "spread", 4);
    let _ = bed.skep("manager", &["service", "update", "--constraint-rm", "node.hostname!=worker2", "spread"]).ok();
    let moved = bed.skep("manager", &["service", "rebalance", "spread"]).ok();
    assert!(moved.contains("spread: ") && moved.contains(" 1 on worker2"), "{moved}");
    let refused = bed.skep("manager", &["service", "update", "-d", "--label-add", "skep.rebalance=maybe", "spread"]);
    assert!(refused.err.contains("the value must be on or off"), "{}", refused.err);
}
