//! A forecast of a drain equals the actual result, and the stream reports the load of all tasks.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use skep_e2e::testbed::Testbed;
use skep_e2e::{that, wait};

use crate::page::needs;
use crate::page::websocket::WebSocket;

fn forecast(bed: &Testbed, change: &Value) -> Value {
    bed.api("manager", "POST", "/skep/v1/forecast", Some(change)).expect("a forecast")
}

/// Returns the node of each running task, by slot.
fn places(bed: &Testbed) -> BTreeMap<u64, String> {
    bed.running("manager", "web").into_iter().map(|task| (task.slot, task.node)).collect()
}

#[test]
fn drain_does_what_its_forecast_says() {
    needs!();
    let bed = Testbed::swarm(3, 1);
    bed.load_demo("ws:1.0", "1.0");
    let _ = bed.d("manager", "service create -d --name web --replicas 7 ws:1.0").ok();
    bed.await_running("manager", "web", 7);

    let mut stream = WebSocket::open(&bed, "manager", "/skep/v1/watch");
    let load = stream.until("the load of all tasks", |line| {
        let count = |table: &str| line["Load"][table].as_object().map(serde_json::Map::len);
        (count("Tasks"), count("Nodes")) == (Some(7), Some(3))
    });
    let tasks = load["Load"]["Tasks"].as_object().expect("found before");
    assert!(tasks.values().all(|usage| usage[1].as_u64() > Some(0)), "{load}");

    let (node, mut expected) = (bed.node_id("worker1"), places(&bed));
    let effects = forecast(&bed, &json!({"Node": node, "Availability": "drain"}));
    let moves = effects["Moves"].as_array().expect("a list");
    assert_eq!(moves.len(), expected.values().filter(|at| **at == node).count(), "{effects}");
    for step in moves {
        assert_eq!(step["From"], json!(node), "{effects}");
        expected.insert(step["Slot"].as_u64().expect("a slot"), step["To"].as_str().expect("a node").to_owned());
    }
    assert_ne!(places(&bed), expected, "a forecast changes nothing");
    let _ = bed.d("manager", "node update --availability drain worker1").ok();
    wait("the forecast to come true", || {
        let now = places(&bed);
        that(now == expected, format!("{now:?}, but the forecast was {expected:?}"))
    });

    // A task that needs more than any node has would wait.
    let mut spec = bed.api("manager", "GET", "/services/web", None).expect("the service")["Spec"].clone();
    spec["TaskTemplate"]["Placement"]["Constraints"] = json!(["node.labels.disk==ssd"]);
    let service = bed.d("manager", "service inspect -f {{.ID}} web").ok();
    let effects = forecast(&bed, &json!({"Service": service, "Spec": spec}));
    let reason = effects["Waits"][0]["Reason"].as_str().unwrap_or_default();
    assert!(reason.contains("worker2") && reason.contains("does not meet node.labels.disk==ssd"), "{effects}");
    assert!(reason.contains("worker1: drained"), "{effects}");
    let (status, text) = bed.refused("manager", "POST", "/skep/v1/forecast", Some(&json!({"Node": node})));
    assert_eq!(status, 400, "{text}");
}
