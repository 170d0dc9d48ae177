//! Network checks of added hosts, in both directions: each node tests its connections to the others, and a manager tests its
//! connections to them.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use serde_json::Value;
use skep_cli::app::{App, Failure};
use skep_own_api::network::{NetworkFinding, NetworkState};

use super::report::HostReport;

/// Number of checks in a row that must find the same faults. It takes a moment until all other nodes know a new one. On slow
/// machines, both this moment and the checks take longer.
const CHECKS: u32 = 10;
/// Time limit if the faults keep changing between checks.
const SETTLE: Duration = Duration::from_secs(60);
/// Interval between two checks.
const PAUSE: Duration = Duration::from_millis(500);

/// Returns the network doctor's findings about connections between nodes. With `peer`, only those to that node.
pub(super) fn connection_faults(report: &NetworkState, peer: Option<&str>) -> Vec<String> {
    let findings = report.findings.iter();
    let concerns = |finding: &&NetworkFinding| match (finding.peer.as_deref(), peer) {
        (Some(found), Some(expected)) => found == expected,
        (found, None) => found.is_some(),
        (None, Some(_)) => false,
    };
    let faults = findings.filter(|finding| finding.level != "ok").filter(concerns);
    faults.map(|finding| finding.text.clone()).collect()
}

/// Runs the network doctor on a node, or on the manager that answers this client. Nodes that are down do not count against it.
pub(super) async fn doctor(app: &App, node: Option<&str>) -> Result<NetworkState, String> {
    let remote = node.map(|id| app.at_node(id));
    let client = remote.as_ref().unwrap_or(app).unversioned();
    let failed = |e| Failure::from(e).message;
    let mut state: NetworkState = client.get_as("/skep/v1/network/doctor").await.map_err(failed)?;
    if !connection_faults(&state, None).is_empty() {
        let nodes: Vec<Value> = app.unversioned().get_as("/nodes").await.map_err(failed)?;
        let is_down = |id: &str| nodes.iter().any(|node| node["ID"] == id && node["Status"]["State"] == "down");
        state.findings.retain(|finding| !finding.peer.as_deref().is_some_and(is_down));
    }
    Ok(state)
}

/// Checks the members among the hosts and adds the faults to their reports.
pub(super) async fn check(app: &App, reports: &mut [HostReport]) {
    let deadline = Instant::now() + SETTLE;
    let (mut last, mut same) = (Vec::new(), 0);
    loop {
        let manager = doctor(app, None).await;
        let of = async |report: &HostReport| {
            let Some(id) = &report.node else { return Vec::new() };
            let outgoing = doctor(app, Some(id)).await;
            let to_managers = outgoing.map_or_else(|e| vec![e], |found| connection_faults(&found, None));
            let from_manager = manager.as_ref().map_or_else(|_| Vec::new(), |found| connection_faults(found, Some(id)));
            let from_manager = from_manager.into_iter().map(|fault| format!("from a manager: {fault}"));
            to_managers.into_iter().map(|fault| format!("from this host: {fault}")).chain(from_manager).collect()
        };
        let faults = join_all(reports.iter().map(of)).await;
        let is_healthy = faults.iter().all(Vec::is_empty);
        same = if faults == last { same + 1 } else { 1 };
        if is_healthy || same == CHECKS || Instant::now() > deadline {
            for (report, faults) in reports.iter_mut().zip(faults) {
                report.faults = faults;
            }
            return;
        }
        last = faults;
        tokio::time::sleep(PAUSE).await;
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::connection_faults;

    #[test]
    fn findings_about_other_nodes_are_selected() {
        let finding = |level: &str, peer: Option<&str>, text: &str| json!({"Level": level, "Peer": peer, "Text": text});
        let report = json!({"Findings": [
            finding("ok", Some("a"), "good"), finding("fault", Some("a"), "UDP"), finding("note", Some("b"), "TCP"), finding("note", None, "SCTP"),
        ]});
        let report = serde_json::from_value(report).unwrap();
        assert_eq!(connection_faults(&report, None), ["UDP", "TCP"]);
        assert_eq!(connection_faults(&report, Some("b")), ["TCP"]);
    }
}
