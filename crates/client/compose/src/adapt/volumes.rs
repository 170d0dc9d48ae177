//! Anonymous volumes, which Compose keeps when it replaces a container, and `volumes_from`.

use std::collections::BTreeMap;

use skep_types::volume::{anonymous_name, path_name};

use super::{mode, section, text};
use crate::node::{Value, YamlNode, mapping};
use crate::report::ProblemReport;
use crate::yaml::Budget;

/// `stages` orders the services, so that each has all its mounts before others copy them.
pub(super) fn adapt(
    root: &mut YamlNode,
    stack: &str,
    stages: &BTreeMap<String, usize>,
    budget: &mut Budget,
    report: &mut ProblemReport,
) {
    let mut named = Vec::new();
    for (key, service) in root.services_mut() {
        let is_global = match mode(service).as_str() {
            "" | "replicated" => false,
            "global" => true,
            // Each run of a job begins with empty files.
            _ => continue,
        };
        let Some(Value::List(mounts)) = service.get_mut("volumes").map(|mounts| &mut mounts.value) else { continue };
        for mount in mounts.iter_mut().filter(|mount| text(mount, "type") == "volume" && text(mount, "source").is_empty()) {
            let volume = format!("{key}-{}", path_name(text(mount, "target")));
            let name = YamlNode::text(&mount.at, anonymous_name(&format!("{stack}_{key}"), text(mount, "target"), is_global));
            mount.set("source", YamlNode::text(&mount.at, volume.clone()));
            named.push((volume, mapping(&mount.at, [("name".to_owned(), name)])));
        }
    }
    for (key, volume) in named {
        section(root, "volumes").set(&key, volume);
    }
    let mut keys: Vec<&String> = stages.keys().collect();
    keys.sort_by_key(|key| stages[*key]);
    let Some(services) = root.get_mut("services") else { return };
    for key in keys {
        let inherited = inherited(services, key, report);
        let Some(service) = services.get_mut(key) else { continue };
        for mount in inherited {
            if !budget.allows(&mount, report) {
                return;
            }
            if service.list("volumes").iter().all(|own| text(own, "target") != text(&mount, "target")) {
                service.push("volumes", mount);
            }
        }
    }
}

/// Returns the mounts that a service gets from others.
fn inherited(services: &YamlNode, key: &str, report: &mut ProblemReport) -> Vec<YamlNode> {
    let Some(service) = services.get(key) else { return Vec::new() };
    let mut mounts = Vec::new();
    for item in service.list("volumes_from") {
        let written = item.str().unwrap_or_default();
        let (name, access) = written.split_once(':').unwrap_or((written, "rw"));
        let Some(other) = services.get(name) else { continue };
        if !matches!(access, "ro" | "rw") {
            report.error(&item.at, format!("services.{key}.volumes_from: invalid mode {access:?}: write ro or rw"));
        }
        for mount in other.list("volumes").iter().filter(|mount| text(mount, "type") != "tmpfs") {
            let source = text(mount, "source");
            // The name of such a volume contains the slot, which jobs and global services do not have.
            let is_anonymous = source.is_empty() || source == format!("{name}-{}", path_name(text(mount, "target")));
            let has_slots = |service: &YamlNode| matches!(mode(service).as_str(), "" | "replicated");
            if is_anonymous && !(has_slots(service) && has_slots(other)) {
                let target = text(mount, "target");
                report.error(
                    &item.at,
                    format!("services.{key}.volumes_from: the volume {target} of {name} has no name: give it one"),
                );
            }
            let mut mount = mount.clone();
            if access == "ro" {
                mount.set("read_only", YamlNode::new(&item.at, Value::Bool(true)));
            }
            mounts.push(mount);
        }
    }
    mounts
}
