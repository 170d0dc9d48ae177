//! The protections and files that a service loses with another spec. Deploys and rollbacks ask about them.

use serde_json::Value;
use skep_options::{backup, hosts, standby};

use crate::text;

/// Labels that protect a service or its data, each with the effect of its removal.
const PROTECTIONS: [(&str, &str); 4] = [
    (hosts::AUTH, "it will need no login"),
    (hosts::ALLOW, "it will answer all addresses"),
    (backup::BACKUP, "it will get no further backups"),
    (standby::COPIES, "it will have no standby"),
];

fn mounts(spec: &Value) -> impl Iterator<Item = &Value> {
    spec["TaskTemplate"]["ContainerSpec"]["Mounts"].as_array().into_iter().flatten()
}

/// Describes the files that a mount no longer shows.
fn of_mount(old: &Value, new: &Value) -> Option<String> {
    let target = text(old, "/Target");
    let [source, new_source] = [old, new].map(|mount| text(mount, "/Source"));
    let other_files = || Some(format!("{target} will have the files of {new_source}, and no longer those of {source}"));
    let [options, new_options] = [old, new].map(|mount| &mount["VolumeOptions"]["DriverConfig"]["Options"]);
    match (text(old, "/Type"), text(new, "/Type")) {
        ("volume", _) if source.is_empty() => {
            (!new_source.is_empty()).then(|| format!("{target} starts empty, because its volume has no name yet"))
        }
        // The same file gives either of them, depending on the computer that deploys it.
        ("bind", "volume") | ("volume", "bind") => other_files(),
        ("volume", "volume") if source != new_source => other_files(),
        ("volume", "volume")
            if options != new_options
                && [options, new_options].iter().any(|one| one.as_object().is_some_and(|all| !all.is_empty())) =>
        {
            Some(format!(
                "the volume {source} keeps its driver_opts on nodes that have it: for the new ones, give it another name"
            ))
        }
        _ => None,
    }
}

/// Returns a sentence for each loss.
#[must_use]
pub fn losses(old: &Value, new: &Value) -> Vec<String> {
    let removed = PROTECTIONS.iter().filter(|(label, _)| old["Labels"][label].is_string() && new["Labels"][label].is_null());
    let labels = removed.map(|(label, effect)| format!("the file does not have its label {label}, so {effect}"));
    let target = |mount| text(mount, "/Target").trim_end_matches('/');
    labels.chain(mounts(old).filter_map(|old| of_mount(old, mounts(new).find(|new| target(new) == target(old))?))).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn removed_protections_and_anonymous_volumes_are_risks() {
        let spec = |labels: Value, source: &str| json!({"Labels": labels, "TaskTemplate": {"ContainerSpec": {"Mounts": [{"Type": "volume", "Source": source, "Target": "/d"}]}}});
        let old = spec(json!({"skep.host.auth": "users", "skep.backup": "@daily", "team": "a"}), "");
        assert!(losses(&old, &old).is_empty());
        let expected = [
            "the file does not have its label skep.host.auth, so it will need no login",
            "/d starts empty, because its volume has no name yet",
        ];
        assert_eq!(losses(&old, &spec(json!({"skep.backup": "@hourly"}), "named")), expected);
    }

    #[test]
    fn change_between_a_directory_and_a_volume_is_a_risk() {
        let spec = |kind: &str, source: &str| json!({"TaskTemplate": {"ContainerSpec": {"Mounts": [{"Type": kind, "Source": source, "Target": "/d"}]}}});
        let (directory, volume) = (spec("bind", "/srv/shop/data"), spec("volume", "shop_data"));
        assert_eq!(losses(&directory, &volume), ["/d will have the files of shop_data, and no longer those of /srv/shop/data"]);
        assert_eq!((losses(&volume, &directory).len(), losses(&volume, &volume).len()), (1, 0));
    }
}
