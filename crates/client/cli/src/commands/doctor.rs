//! `network doctor`: checks the networks of all nodes. Every node reports its own findings; this command combines them.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use skep_own_api::network::NetworkState;
use skep_own_api::swarm::{Encryption, Status};

use crate::app::{App, Failure};
use crate::grammar::{Arity, Command, Matches};
use crate::output::print;
use crate::response::typed;

const DOCTOR: &str = "
    --json bool Print the findings and the network tables of every node as JSON
    --node list* Check only this node (name or ID)";

/// `network doctor`.
pub(super) const COMMAND: Command = Command::new(
    "doctor",
    "[OPTIONS]",
    "Check the networks of this node, or of all nodes if it is a manager",
    Arity::None,
    &[DOCTOR],
    |a, m| Box::pin(doctor(a, m)),
)
.with_examples(&["network doctor", "network doctor --node worker1 --json"]);

/// Report of a node, or the reason why there is none.
struct NodeReport {
    name: String,
    report: Result<Value, String>,
}

async fn doctor(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let info = app.client().await?.call("GET", "/info", None).await?;
    let mut reports = Vec::new();
    let mut nodes: Vec<Value> = Vec::new();
    if info["Swarm"]["ControlAvailable"] == true {
        match app.client().await?.call("GET", "/nodes", None).await {
            Ok(list) => nodes = typed("the nodes", list)?,
            Err(error) if matches.given("node") => return Err(error.into()),
            // The network may be the reason why there is no quorum, so this node is still checked.
            Err(error) => {
                reports.push(NodeReport { name: "other nodes".to_owned(), report: Err(Failure::from(error).message) })
            }
        }
    }
    if !nodes.is_empty() {
        for requested in matches.list("node") {
            if !nodes.iter().any(|n| is_node(n, requested)) {
                return Err(Failure::new(format!("no such node: {requested}")));
            }
        }
        let picked = |n: &&Value| matches.list("node").is_empty() || matches.list("node").iter().any(|w| is_node(n, w));
        for node in nodes.iter().filter(picked) {
            let report = if node["Status"]["State"] == "ready" {
                let remote = app.at_node(text(&node["ID"]));
                remote.unversioned().call("GET", "/skep/v1/network/doctor", None).await.map_err(|e| Failure::from(e).message)
            } else {
                Err(format!("node is {}; not checked", text(&node["Status"]["State"])))
            };
            reports.push(NodeReport { name: text(&node["Description"]["Hostname"]).to_owned(), report });
        }
    } else {
        if matches.given("node") {
            return Err(Failure::new("--node can only be used on a manager"));
        }
        let report = app.unversioned().call("GET", "/skep/v1/network/doctor", None).await?;
        reports.push(NodeReport { name: text(&info["Name"]).to_owned(), report: Ok(report) });
    }
    reports.extend(pending_encryption(app, &nodes).await);
    if matches.on("json") {
        let one = |s: &NodeReport| (s.name.clone(), s.report.clone().unwrap_or_else(|why| json!({"Error": why})));
        let all: serde_json::Map<String, Value> = reports.iter().map(one).collect();
        print(&format!("{}\n", Value::Object(all)))?;
    }
    let (summary, faults) = summarize(&reports, &nodes);
    if !matches.on("json") {
        print(&summary)?;
    }
    Ok(u8::from(faults > 0))
}

/// Returns the reasons why traffic is not encrypted yet. The checks of the nodes take the present, plain path.
async fn pending_encryption(app: &App, nodes: &[Value]) -> Option<NodeReport> {
    let has_problem = |node: &&Value| node["Status"]["State"] == "ready" && node["Status"]["Message"].is_string();
    let node = nodes.iter().find(has_problem)?;
    let status: Status = app.unversioned().get_as("/skep/v1/swarm/status").await.ok()?;
    let why = format!("it has not begun. {}: {}", text(&node["Description"]["Hostname"]), text(&node["Status"]["Message"]));
    (status.encryption == Some(Encryption::Starting)).then(|| NodeReport { name: "encryption".to_owned(), report: Err(why) })
}

fn text(v: &Value) -> &str {
    v.as_str().unwrap_or_default()
}

fn is_node(node: &Value, requested: &str) -> bool {
    text(&node["ID"]) == requested || text(&node["Description"]["Hostname"]) == requested
}

/// Formats the reports and returns the number of faults. Faults that concern a node that is not ready are omitted
/// because they result from that state.
fn summarize(reports: &[NodeReport], nodes: &[Value]) -> (String, usize) {
    let names: BTreeMap<&str, &str> = nodes.iter().map(|n| (text(&n["ID"]), text(&n["Description"]["Hostname"]))).collect();
    let down = nodes.iter().filter(|n| n["Status"]["State"] != "ready");
    let down: BTreeSet<&str> = down.map(|n| text(&n["ID"])).collect();
    let (mut out, mut faults) = (String::new(), 0);
    for node in reports {
        let report: NetworkState =
            match node.report.clone().and_then(|report| typed("the report", report).map_err(|e| e.message)) {
                Ok(report) => report,
                Err(why) => {
                    faults += 1;
                    out += &format!("{}\n  FAULT  {why}\n", node.name);
                    continue;
                }
            };
        out += &match report.addr.as_deref() {
            Some(addr) => format!("{} ({addr}, MTU {})\n", node.name, report.mtu),
            None => format!("{}\n", node.name),
        };
        for finding in &report.findings {
            let peer = finding.peer.as_deref();
            if peer.is_some_and(|p| down.contains(p)) {
                continue;
            }
            let mark = match finding.level.as_str() {
                "fault" => {
                    faults += 1;
                    "FAULT"
                }
                "note" => "note ",
                _ => "ok   ",
            };
            let to = peer.map(|p| format!("to {}: ", names.get(p).copied().unwrap_or(p))).unwrap_or_default();
            out += &format!("  {mark}  {to}{}\n", finding.text);
            for command in &finding.commands {
                out += &format!("           {command}\n");
            }
        }
    }
    if !nodes.is_empty() {
        out += "Ports that must be open between nodes: TCP 2377 to managers; TCP 7946 and UDP 4789 (or the configured data path port) to all nodes.\n";
        out += "Encrypted traffic needs the next UDP port (4790).\n";
    }
    out += &match faults {
        0 => "No faults were found.\n".to_owned(),
        1 => "1 fault was found.\n".to_owned(),
        n => format!("{n} faults were found.\n"),
    };
    (out, faults)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn doctor_ignores_faults_caused_by_down_nodes() {
        let node = |id: &str, name: &str, state: &str| json!({"ID": id, "Description": {"Hostname": name}, "Status": {"State": state}});
        let nodes = [node("a", "one", "ready"), node("b", "two", "ready"), node("c", "three", "down")];
        let finding = |level: &str, peer: Option<&str>, text: &str| json!({"Level": level, "Peer": peer, "Text": text});
        let report = json!({"Addr": "10.0.0.1", "MTU": 1500, "Findings": [
            finding("ok", None, "tables"), finding("fault", Some("b"), "UDP 4789"), finding("fault", Some("c"), "dead"),
            finding("note", None, "SCTP"),
        ]});
        let reports = [
            NodeReport { name: "one".to_owned(), report: Ok(report) },
            NodeReport { name: "three".to_owned(), report: Err("node is down; not checked".to_owned()) },
        ];
        let (summary, faults) = summarize(&reports, &nodes);
        assert_eq!(faults, 2, "{summary}");
        assert!(summary.contains("one (10.0.0.1, MTU 1500)") && summary.contains("FAULT  to two: UDP 4789"), "{summary}");
        assert!(
            !summary.contains("dead") && summary.contains("three\n  FAULT  node is down") && summary.contains("7946"),
            "{summary}"
        );
        let (summary, faults) = summarize(&[], &[]);
        assert_eq!((summary.as_str(), faults), ("No faults were found.\n", 0));
    }
}
