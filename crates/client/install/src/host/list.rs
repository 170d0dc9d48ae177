//! `host ls`: all nodes with their versions and problems.

use futures_util::stream::{self, StreamExt};
use serde_json::{Value, json};
use skep_cli::app::{App, Failure};
use skep_cli::commands::why::full_disk;
use skep_cli::grammar::Matches;
use skep_cli::output::human::title;
use skep_cli::output::list::{Column, List};
use skep_cli::output::natural;
use skep_own_api::network::NetworkState;
use skep_own_api::swarm::Status;

use super::health::{connection_faults, doctor};
use super::{member, text};

/// Max nodes that are asked at the same time. Each takes three connections.
const PARALLEL: usize = 32;
const TABLE: &str = "{{.Name}}\t{{.Address}}\t{{.Version}}\t{{.State}}\t{{.Role}}\t{{.Problems}}";
const COLUMNS: &[Column] = &[
    ("ID", "ID"),
    ("Name", "NODE"),
    ("Address", "ADDRESS"),
    ("Version", "VERSION"),
    ("State", "STATE"),
    ("Role", "ROLE"),
    ("Problems", "PROBLEMS"),
];

/// Returns the nodes whose certificates have expired. They cannot connect until they get new ones.
fn expired(status: &Status) -> Vec<&str> {
    let all = status.certificates.iter();
    all.filter(|certificate| certificate.seconds_left == 0).map(|certificate| certificate.node_id.as_str()).collect()
}

/// Returns the row of a node. Nodes that are not ready are not queried for their version and report.
fn row(
    node: &Value,
    expired: &[&str],
    version: Option<&Result<Value, String>>,
    report: Option<&Result<NetworkState, String>>,
    info: &Value,
) -> Value {
    let role = if node["ManagerStatus"]["Leader"] == true { "leader" } else { text(&node["Spec"]["Role"]) };
    let state = match text(&node["Spec"]["Availability"]) {
        "active" => title(text(&node["Status"]["State"])),
        other => format!("{}, {other}", title(text(&node["Status"]["State"]))),
    };
    let mut problems = match (version, report) {
        // Usually both requests fail for the same reason.
        (Some(Err(e)), _) | (_, Some(Err(e))) => vec![format!("does not answer: {e}")],
        (_, Some(Ok(report))) => connection_faults(report, None),
        _ => Vec::new(),
    };
    problems.extend(full_disk(info));
    if node["Status"]["State"] != "ready" {
        problems.push(text(&node["Status"]["Message"]).to_owned());
    }
    if expired.contains(&text(&node["ID"])) {
        problems.push("its certificate has expired: run 'skep swarm renew' on it".to_owned());
    }
    problems.retain(|problem| !problem.is_empty());
    let version = version
        .and_then(|v| v.as_ref().ok())
        .map(|v| text(&v["Platform"]["Name"]).trim_start_matches("Skep "))
        .unwrap_or_default();
    json!({
        "ID": node["ID"], "Name": member::name(node), "Address": node["Status"]["Addr"], "Version": version, "State": state,
        "Role": title(role), "Problems": problems.join("; "),
    })
}

pub(super) async fn ls(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let client = app.client().await?;
    let mut nodes = client.call("GET", "/nodes", None).await?.as_array().cloned().unwrap_or_default();
    nodes.sort_by(|a, b| natural::compare(member::name(a), member::name(b)));
    let status = app.unversioned().get_as("/skep/v1/swarm/status").await?;
    let expired = expired(&status);
    let rows = stream::iter(nodes.iter().map(async |node| {
        if node["Status"]["State"] != "ready" {
            return row(node, &expired, None, None, &Value::Null);
        }
        let id = text(&node["ID"]);
        let remote = app.at_node(id);
        let get = async |path| remote.unversioned().call("GET", path, None).await;
        let (version, info, report) = tokio::join!(get("/version"), get("/info"), doctor(app, Some(id)));
        row(node, &expired, Some(&version.map_err(|e| Failure::from(e).message)), Some(&report), &info.unwrap_or_default())
    }));
    let list = List { table: TABLE, quiet: "{{.Name}}", columns: COLUMNS, rows: rows.buffered(PARALLEL).collect().await };
    list.show(matches.text_or_empty("format"), matches.on("quiet"))?;
    Ok(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_show_version_state_and_problems() {
        let node = json!({
            "ID": "1", "Description": {"Hostname": "a"}, "Spec": {"Role": "manager", "Availability": "drain"},
            "Status": {"State": "ready", "Addr": "10.0.0.1"}, "ManagerStatus": {"Leader": true},
        });
        let report =
            serde_json::from_value(json!({"Findings": [{"Level": "fault", "Peer": "2", "Text": "UDP port 4789"}]})).unwrap();
        let version = Ok(json!({"Platform": {"Name": "Skep 0.1.0"}}));
        let info = json!({"Name": "a", "Warnings": ["WARNING: The disk of /data is full"]});
        let shown = row(&node, &[], Some(&version), Some(&Ok(report)), &info);
        assert_eq!(
            (&shown["Version"], &shown["State"], &shown["Role"]),
            (&json!("0.1.0"), &json!("Ready, drain"), &json!("Leader"))
        );
        assert_eq!(shown["Problems"], "UDP port 4789; a: The disk of /data is full");
        let shown = row(&node, &[], Some(&version), Some(&Err("connection reset".to_owned())), &Value::Null);
        assert_eq!((&shown["Version"], &shown["Problems"]), (&json!("0.1.0"), &json!("does not answer: connection reset")));
        let down = json!({"Spec": {"Role": "worker", "Availability": "active"}, "Status": {"State": "down", "Message": "no heartbeat"}});
        let shown = row(&down, &[], None, None, &Value::Null);
        assert_eq!(
            (&shown["State"], &shown["Problems"], &shown["Version"]),
            (&json!("Down"), &json!("no heartbeat"), &json!(""))
        );
        let status = serde_json::from_value(
            json!({"Certificates": [{"NodeID": "1", "SecondsLeft": 0}, {"NodeID": "2", "SecondsLeft": 9}]}),
        )
        .unwrap();
        let shown = row(&node, &expired(&status), Some(&version), None, &Value::Null);
        assert_eq!(shown["Problems"], "its certificate has expired: run 'skep swarm renew' on it");
    }
}
