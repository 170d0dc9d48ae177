//! Keeps explanations short and fast in swarms with thousands of nodes and tasks.

use std::collections::BTreeMap;

use serde_json::Value;

/// Max names in a line, and max lines of one kind.
pub(crate) const MAX_SHOWN: usize = 10;

/// Joins the first names, and counts the others.
#[must_use]
pub fn listed(names: &[String]) -> String {
    match names.len().saturating_sub(MAX_SHOWN) {
        0 => names.join(", "),
        more => format!("{} and {more} more", names[..MAX_SHOWN].join(", ")),
    }
}

/// Groups objects by the text in one of their fields.
pub(crate) fn grouped<'a>(objects: &'a [Value], field: &str) -> BTreeMap<&'a str, Vec<&'a Value>> {
    let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for object in objects {
        groups.entry(object[field].as_str().unwrap_or_default()).or_default().push(object);
    }
    groups
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{Names, Swarm, problems};

    #[test]
    fn problems_of_ten_thousand_nodes_fit_on_a_screen() {
        let node = |i: usize| {
            let state = ["ready", "down"][i % 2];
            json!({"ID": format!("n{i}"), "Description": {"Hostname": format!("w{i}")}, "Spec": {"Availability": "active"},
                   "Status": {"State": state, "Message": "its disk is full"}})
        };
        let task = |i: usize| {
            let state = ["preparing", "pending"][i % 2];
            let node = (state == "preparing").then(|| format!("n{i}"));
            json!({"ID": i, "ServiceID": "s", "Slot": i + 1, "NodeID": node, "DesiredState": "running",
                   "Status": {"State": state, "Timestamp": "1970-01-01T00:00:01Z"}})
        };
        let (nodes, tasks): (Vec<Value>, Vec<Value>) = (0..10_000).map(|i| (node(i), task(i))).unzip();
        let service = json!({"ID": "s", "Spec": {"Name": "web", "Mode": {"Replicated": {"Replicas": 10_000}}}});
        let names = Names::new([("s".to_owned(), "web".to_owned())], &nodes);
        let found = problems(&[service], Swarm { nodes: &nodes, tasks: &tasks }, &names, 60_000_000_000);
        let text: String = found.iter().map(|explanation| explanation.text(0)).collect();
        assert!(text.lines().count() <= 30 && text.len() < 3000, "{text}");
        for part in
            ["web.20 and 4990 more: waiting", "4991 more tasks are not running", "w19 and 4990 more.", "4990 more nodes"]
        {
            assert!(text.contains(part), "{part}: {text}");
        }
    }
}
