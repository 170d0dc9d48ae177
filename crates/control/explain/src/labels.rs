//! Labels that a service has from an earlier release, and that would be rejected if they were set now.

use serde_json::Value;
use skep_options::scale::implausible_target;
use skep_options::{SCALE_CPU, SCALE_MEMORY, misspelled};

/// Returns a line for each such label.
pub(crate) fn lines(service: &Value) -> Vec<String> {
    let invalid = invalid(service).map(|error| format!("{error}. Until it is corrected, it has no effect"));
    invalid.chain(suspicious(service)).map(|error| format!("  Check its labels: {error}")).collect()
}

/// Returns the errors of the labels that the manager cannot read.
pub(crate) fn invalid(service: &Value) -> impl Iterator<Item = &str> {
    service["InvalidLabels"].as_array().into_iter().flatten().filter_map(Value::as_str)
}

/// Returns the errors of the labels that a service may keep, but not get: misspelled names and implausible targets.
pub(crate) fn suspicious(service: &Value) -> Vec<String> {
    let resources = &service["Spec"]["TaskTemplate"]["Resources"];
    let target = |label: &str, value: &Value, field: &str| {
        let amount = |kind: &str| resources[kind][field].as_u64().unwrap_or(0);
        implausible_target(label, value.as_str()?, amount("Reservations"), amount("Limits"))
    };
    let error = |(key, value): (&String, &Value)| match key.as_str() {
        SCALE_CPU => target(key, value, "NanoCPUs"),
        SCALE_MEMORY => target(key, value, "MemoryBytes"),
        _ => misspelled(key),
    };
    service["Spec"]["Labels"].as_object().into_iter().flatten().filter_map(error).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::{Names, Swarm, problems};

    #[test]
    fn invalid_stored_label_is_a_problem() {
        let spec = json!({"Name": "web", "Mode": {"Replicated": {"Replicas": 0}}});
        let service = json!({"Spec": spec, "InvalidLabels": ["label skep.backup=often: invalid"]});
        let text = problems(&[service], Swarm::default(), &Names::new([], &[]), 0)[0].text(0);
        assert!(text.contains("skep.backup=often: invalid. Until it is corrected, it has no effect"), "{text}");
    }

    #[test]
    fn labels_that_are_rejected_now_are_problems() {
        let explain = |labels| {
            let service = json!({"Spec": {"Name": "web\x1b[2J", "Labels": labels, "Mode": {"Replicated": {"Replicas": 0}}}});
            problems(&[service], Swarm::default(), &Names::new([], &[]), 0)
                .iter()
                .map(|found| found.text(0))
                .collect::<String>()
        };
        let text = explain(json!({"Skep.host.allow": "10.0.0.0/8", "skep.scale.memory": "80"}));
        assert!(text.contains("did you mean skep.host.allow?") && text.contains("did you mean 80% or 80m?"), "{text}");
        assert!(text.starts_with("web [2J is scaled"), "{text:?}");
        assert_eq!(explain(json!({"skep.host.allow": "10.0.0.0/8", "skep.scale.memory": "80m", "team": "a"})), "");
    }
}
