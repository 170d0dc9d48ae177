//! Warns about a volume whose name stands for other files on each node. Pure.

use serde_json::Value;
use skep_options::{SCALE_MAX, VOLUME_SHARED};
use skep_types::spec::Placement;

/// True if a replicated service can have more than one task.
fn has_many_tasks(spec: &Value) -> bool {
    let max = spec["Labels"][SCALE_MAX].as_str().and_then(|max| max.trim().parse().ok());
    max.max(spec["Mode"]["Replicated"]["Replicas"].as_u64()) > Some(1)
}

/// Returns the warning for a service, unless its file has made a choice.
pub(super) fn warning(spec: &Value) -> Option<String> {
    let (name, task) = (spec["Name"].as_str()?, &spec["TaskTemplate"]);
    let is_pinned =
        task["Placement"]["Constraints"].as_array().into_iter().flatten().filter_map(Value::as_str).any(Placement::names_node);
    if !has_many_tasks(spec) || is_pinned || spec["Labels"][VOLUME_SHARED].is_string() {
        return None;
    }
    let volume = crate::objects::local_volumes(task).into_iter().find(|name| !name.contains("{{"))?;
    let remedy = format!("Set the label {VOLUME_SHARED} to true for one volume on one node, or to false if this is intended");
    Some(format!("WARNING: replicas of {name} on different nodes have different files in the volume {volume}. {remedy}"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_replicas_that_can_get_different_files_are_named() {
        let warns = |replicas: u64, source: &str, labels: Value| {
            let task = json!({"ContainerSpec": {"Mounts": [{"Type": "volume", "Source": source}]}});
            warning(
                &json!({"Name": "web", "Labels": labels, "Mode": {"Replicated": {"Replicas": replicas}}, "TaskTemplate": task}),
            )
            .is_some()
        };
        assert!(warns(2, "v", json!({})) && warns(1, "v", json!({SCALE_MAX: "3"})));
        assert!(!warns(1, "v", json!({})) && !warns(2, "v{{.Task.Slot}}", json!({})));
        assert!(!warns(2, "v", json!({VOLUME_SHARED: "false"})));
    }
}
