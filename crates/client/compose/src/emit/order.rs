//! Order of keys in the output of Docker's client.

use std::cmp::Ordering;

use crate::node::{MappingEntry, YamlNode};

/// Returns the keys of an object in the order in which Docker prints them. Other keys follow in alphabetical order.
fn order(path: &[&str]) -> &'static [&'static str] {
    match path {
        [] => &["name", "networks", "volumes", "secrets", "configs"],
        ["networks", _] => &["name", "driver", "driver_opts", "ipam", "external", "internal", "attachable", "labels"],
        ["volumes", _] => &["name", "driver", "driver_opts", "external", "labels"],
        ["secrets" | "configs", _] => {
            &["name", "file", "environment", "content", "external", "labels", "driver", "driver_opts", "template_driver"]
        }
        ["networks", _, "ipam"] => &["driver", "config"],
        ["networks", _, "ipam", "config", _] => &["subnet", "ip_range", "gateway", "aux_addresses"],
        ["services", _, rest @ ..] => order_in_service(rest),
        _ => &[],
    }
}

fn order_in_service(path: &[&str]) -> &'static [&'static str] {
    match path {
        ["build"] => &["context", "dockerfile", "args", "labels", "cache_from", "extra_hosts", "network", "target"],
        ["deploy"] => &[
            "mode",
            "replicas",
            "labels",
            "update_config",
            "rollback_config",
            "resources",
            "restart_policy",
            "placement",
            "endpoint_mode",
        ],
        ["deploy", "update_config" | "rollback_config"] => {
            &["parallelism", "delay", "failure_action", "monitor", "max_failure_ratio", "order"]
        }
        ["deploy", "resources"] => &["limits", "reservations"],
        ["deploy", "resources", _] => &["cpus", "memory", "pids", "generic_resources"],
        ["deploy", "restart_policy"] => &["condition", "delay", "max_attempts", "window"],
        ["deploy", "placement"] => &["constraints", "preferences", "max_replicas_per_node"],
        ["healthcheck"] => &["test", "timeout", "interval", "retries", "start_period", "start_interval", "disable"],
        ["logging"] => &["driver", "options"],
        ["networks", _] => &["aliases", "ipv4_address", "ipv6_address"],
        ["ports", _] => &["mode", "target", "published", "protocol"],
        ["volumes", _] => &["type", "source", "target", "read_only", "consistency", "bind", "volume", "tmpfs"],
        ["secrets" | "configs", _] => &["source", "target", "uid", "gid", "mode"],
        ["ulimits", _] => &["soft", "hard"],
        _ => &[],
    }
}

/// Returns the entries of a mapping in the order in which Docker prints them. Extensions (`x-…`) come last.
pub(super) fn fields<'a>(node: &'a YamlNode, path: &[&str]) -> Vec<(&'a String, &'a MappingEntry)> {
    let known = order(path);
    let is_service = matches!(path, ["services", _]);
    // The keys of a service are in alphabetical order, with two exceptions.
    let sorted_as = |key: &'a str| match key {
        "healthcheck" if is_service => "hostname ",
        "cgroupns_mode" if is_service => "cgroup_",
        key => key,
    };
    let position = |key: &str| known.iter().position(|k| *k == key).unwrap_or(known.len());
    let mut all: Vec<(&String, &MappingEntry)> = node.entries().collect();
    all.sort_by(|&(a, _), &(b, _)| {
        let group = (a.starts_with("x-"), position(a)).cmp(&(b.starts_with("x-"), position(b)));
        group.then_with(|| if is_service { sorted_as(a).cmp(sorted_as(b)) } else { like_yaml(a, b) })
    });
    all
}

/// Compares two names like Docker's YAML library: letters come after other characters, and numbers are compared by value, so that `web2`
/// comes before `web10`.
fn like_yaml(a: &str, b: &str) -> Ordering {
    let (a, b): (Vec<char>, Vec<char>) = (a.chars().collect(), b.chars().collect());
    let Some(at) = a.iter().zip(&b).position(|(x, y)| x != y) else { return a.len().cmp(&b.len()) };
    let follows_digit = at > 0 && a[at - 1].is_ascii_digit();
    match (a[at].is_alphabetic(), b[at].is_alphabetic()) {
        (true, true) => a[at].cmp(&b[at]),
        // A letter after a digit ends the number, which is therefore the smaller one.
        (true, false) => {
            if follows_digit {
                Ordering::Less
            } else {
                Ordering::Greater
            }
        }
        (false, true) => {
            if follows_digit {
                Ordering::Greater
            } else {
                Ordering::Less
            }
        }
        (false, false) => {
            let digits = |text: &[char]| text[at..].iter().take_while(|c| c.is_ascii_digit()).collect::<String>();
            let (x, y) = (digits(&a), digits(&b));
            // Zeros within a number count.
            let is_within = a[..at].iter().rev().take_while(|c| c.is_ascii_digit()).any(|c| *c != '0');
            let value = |digits: &str| if is_within { digits.len() } else { digits.trim_start_matches('0').len() };
            let significant =
                |digits: &str| if is_within { digits.to_owned() } else { digits.trim_start_matches('0').to_owned() };
            (value(&x), significant(&x), x.len()).cmp(&(value(&y), significant(&y), y.len())).then(a[at].cmp(&b[at]))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::like_yaml;

    #[test]
    fn numbers_in_names_are_compared_by_value() {
        // The order of Docker's client 28.2.2.
        let names = [
            "? x", "[x]", "~", "1", "2", "10", "A", "a", "a 1", "a-1", "a-b", "a.b", "a_b", "a0", "a00", "a1", "a1b", "a1.2",
            "a1.10", "a1_", "a01", "a001", "a2", "a002", "a10", "a10b", "a100", "a100x", "a101", "ab", "b", "é", "é1",
        ];
        let mut sorted = names.to_vec();
        sorted.reverse();
        sorted.sort_by(|a, b| like_yaml(a, b));
        assert_eq!(sorted, names);
    }
}
