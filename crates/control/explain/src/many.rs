//! Keeps explanations short and fast in swarms with thousands of nodes and tasks.

use std::collections::BTreeMap;

use skep_types::control::TaskView;
use skep_types::object::{NodeState, Task};

use crate::Swarm;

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

/// Returns a line for each of the first nodes with a problem. `ready` has the host name and the message of each ready node.
#[must_use]
pub fn notices<'a>(ready: impl Iterator<Item = (&'a str, &'a str)>) -> Vec<String> {
    let mut all = ready.filter(|(_, message)| !message.is_empty());
    let mut lines: Vec<String> = all.by_ref().take(MAX_SHOWN).map(|(host, text)| format!("node {host}: {text}")).collect();
    let more = all.count();
    if more > 0 {
        lines.push(format!("{more} more nodes have problems: `skep why NODE` shows them"));
    }
    lines
}

pub(crate) fn notices_of(swarm: &Swarm<'_>) -> Vec<String> {
    let ready = swarm.nodes().filter(|node| node.state == NodeState::Ready);
    notices(ready.map(|node| (node.description.hostname.as_str(), node.message.as_str())))
}

/// Groups tasks by one of their fields.
pub(crate) fn grouped<K: Ord>(tasks: &[TaskView], key: impl Fn(&Task) -> K) -> BTreeMap<K, Vec<TaskView>> {
    let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for view in tasks {
        groups.entry(key(&view.task)).or_default().push(view.clone());
    }
    groups
}

#[cfg(test)]
mod tests {
    use skep_types::object::TaskState;

    use super::*;
    use crate::testing::*;

    #[test]
    fn ready_nodes_with_message_are_reported() {
        let with = |name, state, text: &str| node_with(name, |node| (node.state, node.message) = (state, text.to_owned()));
        let nodes =
            [node("a"), with("b", NodeState::Ready, "no free address"), with("c", NodeState::Down, "heartbeat failure")];
        assert_eq!(notices_of(&swarm(&nodes, skep_types::Time(1))), ["node b: no free address"]);
    }

    #[test]
    fn problems_of_ten_thousand_nodes_fit_on_a_screen() {
        let web = service("web", 10_000);
        let one = |i: u64| {
            let (name, is_ready) = (format!("w{i}"), i.is_multiple_of(2));
            let state = if is_ready { NodeState::Ready } else { NodeState::Down };
            let node = node_with(&name, |node| (node.state, node.message) = (state, "its disk is full".to_owned()));
            (
                node,
                if is_ready {
                    task(&web, i + 1, &name, TaskState::Preparing)
                } else {
                    task(&web, i + 1, "", TaskState::Pending)
                },
            )
        };
        let (nodes, tasks): (Vec<_>, Vec<_>) = (0..10_000).map(one).unzip();
        let text = problems_of(&web, &tasks, &swarm(&nodes, at("2020-01-01T00:01:00Z")));
        assert!(text.lines().count() <= 30 && text.len() < 3000, "{text}");
        for part in
            ["web.20 and 4990 more: waiting", "4991 more tasks are not running", "w19 and 4990 more.", "4990 more nodes"]
        {
            assert!(text.contains(part), "{part}: {text}");
        }
    }
}
