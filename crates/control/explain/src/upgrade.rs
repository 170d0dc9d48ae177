//! The report of `skep host upgrade --dry-run`: the changes of this version that concern a swarm. It reads only fields that the API of
//! the previous release has.

mod changes;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use serde_json::Value;
use skep_own_api::entry::HostView;
use skep_types::migrations::PREVIOUS;
use skep_types::spec::Labels;
use skep_units::text::printable;

use self::changes::{CHANGES, Change, Inventory, Subject};
use crate::{labels, text};

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The limits of the check. Each report ends with them, so that an empty one is not taken for a guarantee.
const NOT_CHECKED: &str = "\
Not checked:
  - Compose files. Run `skep up --dry-run` in each project once its manager is upgraded.
  - Firewalls and translated private addresses. Run `skep network doctor` after the upgrade.
  - Images, daemon.json, containers outside of services, the swarm socket, and your scripts.
  All changes are listed in docs/reference/changes.md of Skep's sources.
";

/// The objects of a swarm, as the API lists them.
#[derive(Debug, Clone, Copy)]
pub struct SwarmObjects<'a> {
    /// The response of `GET /swarm`.
    pub swarm: &'a Value,
    /// All nodes.
    pub nodes: &'a [Value],
    /// All services.
    pub services: &'a [Value],
    /// The tasks that should be running.
    pub tasks: &'a [Value],
    /// The networks of the swarm.
    pub networks: &'a [Value],
    /// The host names of services.
    pub hosts: &'a [HostView],
}

/// Returns the changes that concern a swarm, each with its services and the next step.
#[must_use]
pub fn report(objects: &SwarmObjects<'_>) -> String {
    let is_upgraded = objects.nodes.iter().all(|node| text(node, "/Description/Engine/EngineVersion") == VERSION);
    let inventory = Inventory::new(objects);
    let found = |at_next_up: bool| -> Vec<String> {
        let pending = CHANGES.iter().filter(|change| change.is_at_next_up() == at_next_up);
        pending.filter_map(|change| entry(change, &inventory)).collect()
    };
    let mut out = String::new();
    if is_upgraded {
        out = format!("All nodes already run {VERSION}.\n\n");
    } else {
        section(&mut out, &format!("Changes from {} to {VERSION} that concern this swarm:", PREVIOUS.version), &found(false));
    }
    // These wait for a deploy, which may be long after the upgrade.
    section(&mut out, "Changes at the next `skep up`. They do not apply to `stack deploy`:", &found(true));
    let heading = "Stored settings to correct. An invalid label can make the next update of its service fail:";
    section(&mut out, heading, &faults(objects));
    if out.is_empty() {
        out.push_str("No known change concerns the nodes and services of this swarm.\n\n");
    }
    out + NOT_CHECKED
}

/// Appends a heading with its entries, unless there are none.
fn section(out: &mut String, heading: &str, entries: &[String]) {
    if !entries.is_empty() {
        out.extend([heading, "\n", &entries.concat(), "\n"]);
    }
}

/// Returns the lines for a change. `None` if it does not concern the swarm.
fn entry(change: &Change, objects: &Inventory<'_>) -> Option<String> {
    let services = match change.subject {
        Subject::Swarm(applies) => applies(objects).then(String::new)?,
        Subject::Services(applies) | Subject::NextUp(applies) => {
            let candidates = objects.services.iter().filter(|service| change.can_concern(service));
            let names: BTreeSet<&str> = candidates.filter(|service| applies(service, objects)).map(name).collect();
            // No name is left out: the user must decide about each service.
            (!names.is_empty()).then(|| format!("    Services: {}\n", printable(&Vec::from_iter(names).join(", "))))?
        }
    };
    Some(format!("  - {}.\n{services}    What to do: {}.\n", change.effect, change.advice))
}

fn name(service: &Value) -> &str {
    text(service, "/Spec/Name")
}

/// Returns a line for each label that this version rejects, and for each warning about a host name. Only the managers can judge
/// Traefik's labels, because these refer to other services.
fn faults(objects: &SwarmObjects<'_>) -> Vec<String> {
    let mut faults = BTreeSet::new();
    for service in objects.services {
        let stored = service["Spec"]["Labels"].as_object().into_iter().flatten();
        let stored: Labels = stored.map(|(key, value)| (key.clone(), value.as_str().unwrap_or_default().to_owned())).collect();
        let rejected = skep_options::check_service(&skep_options::without_kept(&stored, &stored)).err();
        let errors = labels::invalid(service).map(str::to_owned).chain(rejected).chain(labels::suspicious(service));
        faults.extend(errors.map(|error| format!("{}: {error}", name(service))));
    }
    for host in objects.hosts {
        let prefix = format!("{}: ", host.service);
        faults.extend(host.warnings.iter().map(|text| format!("{prefix}{}", text.strip_prefix(&prefix).unwrap_or(text))));
    }
    faults.iter().map(|fault| format!("  - {}\n", printable(fault))).collect()
}
