//! Converts constraints and the strategy of upgrades.

use std::net::IpAddr;

use serde_json::json;

use super::input::Field;
use super::service::{Service, push};

pub(super) fn constraints(service: &mut Service, list: &Field<'_>) {
    list.items().iter().for_each(|item| constraint(service, item));
}

fn constraint(service: &mut Service, item: &Field<'_>) {
    let [field, operator, value] = match item.value.is_object() {
        true => ["fieldName", "operator", "value"].map(|key| item.get(key)),
        false => [0, 1, 2].map(|index| item.item(index)),
    };
    let Some(name) = field.text() else { return item.error("must have a field and an operator") };
    let name = name.trim_start_matches('@');
    let name = if name.eq_ignore_ascii_case("hostname") { "hostname" } else { name };
    let placement = &mut service.keys["deploy"]["placement"];
    let operator = operator.word();
    match (operator.as_str(), value.text()) {
        ("UNIQUE", _) | ("MAX_PER", Some(_)) if name == "hostname" => {
            let max = u64::from(value.count().unwrap_or(1));
            placement["max_replicas_per_node"] = json!(placement["max_replicas_per_node"].as_u64().unwrap_or(max).min(max));
            service.is_exclusive = true;
        }
        // A swarm always spreads tasks over its nodes.
        ("GROUP_BY", _) if name == "hostname" => {}
        ("GROUP_BY" | "UNIQUE", _) | ("MAX_PER", Some(_)) => {
            push(&mut placement["preferences"], json!({"spread": format!("node.labels.{name}")}));
            if operator != "GROUP_BY" {
                item.differs(&format!("the tasks are spread over the values of {name}, but without a limit for each"));
            }
        }
        ("CLUSTER", None) => item.error(&format!("a swarm does not choose a common {name}: add the value")),
        ("CLUSTER" | "IS" | "EQUALS", Some(text)) => push(&mut placement["constraints"], json!(comparison(name, "==", &text))),
        ("LIKE" | "UNLIKE", Some(pattern)) => match alternatives(&pattern).as_deref() {
            Some(all) if operator == "UNLIKE" => {
                all.iter().for_each(|text| push(&mut placement["constraints"], json!(comparison(name, "!=", text))))
            }
            Some([text]) => push(&mut placement["constraints"], json!(comparison(name, "==", text))),
            _ => item.error(&format!(
                "a swarm has no expressions such as {pattern:?}: give these nodes a label, and compare it with IS"
            )),
        },
        _ => item.error("must have the operator UNIQUE or GROUP_BY, or a value and CLUSTER, IS, LIKE, UNLIKE or MAX_PER"),
    }
}

fn comparison(field: &str, operator: &str, value: &str) -> String {
    match field {
        // The agents of DC/OS have their address as their name.
        "hostname" if value.parse::<IpAddr>().is_ok() => format!("node.ip {operator} {value}"),
        "hostname" => format!("node.hostname {operator} {value}"),
        label => format!("node.labels.{label} {operator} {value}"),
    }
}

/// Returns the values that an expression lists. A dot counts as itself, because people rarely escape those in host names.
fn alternatives(pattern: &str) -> Option<Vec<String>> {
    let pattern = pattern.trim_start_matches(['^', '(']).trim_end_matches(['$', ')']).replace("\\.", ".");
    let is_plain = |text: &str| !text.is_empty() && text.chars().all(|c| c.is_alphanumeric() || "-_.:/ ".contains(c));
    pattern.split('|').map(|text| is_plain(text).then(|| text.to_owned())).collect()
}

/// Converts the capacities to an order and a parallelism that stay within them. Ports, volumes and constraints must be converted before.
pub(super) fn updates(service: &mut Service, strategy: &Field<'_>) {
    let replicas = service.replicas();
    let tasks = |key| {
        let share = strategy
            .get(key)
            .parsed("a number from 0 to 1", |text| text.parse::<f64>().ok().filter(|n| (0.0..=1.0).contains(n)));
        share.unwrap_or(1.0) * replicas as f64
    };
    // As in Marathon, rounding never exceeds a limit. If neither leaves room, there is one additional task.
    let additional = tasks("maximumOverCapacity").floor() as u64;
    let spare = replicas.saturating_sub(tasks("minimumHealthCapacity").ceil() as u64);
    let stops_first = service.is_exclusive || additional == 0 && spare > 0;
    if stops_first && spare == 0 && replicas > 0 {
        strategy
            .differs("updates stop each task before its replacement starts, because of its network, volumes or constraints");
    }
    let (order, parallelism) = if stops_first { ("stop-first", spare) } else { ("start-first", additional) };
    service.keys["deploy"]["update_config"] = json!({"order": order, "parallelism": parallelism.max(1)});
}
