//! Services whose number of tasks follows their load: the number in a stack file only counts when they are created. Pure.

use serde_json::Value;
use skep_compose::{Stack, StackService};
use skep_options::{SCALE_MAX, SCALE_MIN, SCALE_MODE};
use skep_types::stack_plan::Notice;

use super::plan::{self, Current};

/// Returns the number of tasks in a spec. `None` for other modes than `replicated`.
fn number(spec: &Value) -> Option<u64> {
    match spec["Mode"].as_object().filter(|mode| !mode.is_empty()) {
        Some(mode) => mode.get("Replicated").map(|replicated| replicated["Replicas"].as_u64().unwrap_or(1)),
        None => Some(1),
    }
}

/// Returns the number of tasks that a service has after an update because of its load. `None` if the number in the update counts: 0 stops a
/// service, and any number starts a stopped one.
pub(super) fn number_by_load(existing: &Value, desired: &Value) -> Option<u64> {
    let (present, labels) = (number(&existing["Spec"])?, &desired["Labels"]);
    let is_stopped = number(desired)? == 0 || (present == 0 && !crate::objects::is_asleep(existing));
    let is_watched = [&existing["Spec"]["Labels"], labels]
        .iter()
        .any(|labels| labels[SCALE_MODE].as_str().is_some_and(skep_options::is_watch));
    if !existing["Scale"].is_object() || is_stopped || is_watched {
        return None;
    }
    let limit = |name: &str| labels[name].as_str().and_then(|text| text.trim().parse::<u64>().ok());
    // The managers reject invalid limits.
    Some(present.max(limit(SCALE_MIN).unwrap_or(1)).min(limit(SCALE_MAX)?))
}

/// Returns the number of tasks of a service that stays a member of a group. The managers give it that of its main service.
pub(super) fn number_by_group(existing: &Value, desired: &Value) -> Option<u64> {
    let main = desired["Labels"][skep_options::GROUP].as_str().filter(|main| desired["Name"] != *main)?;
    if existing["Spec"]["Labels"][skep_options::GROUP] == main { number(desired).and(number(&existing["Spec"])) } else { None }
}

/// Returns a warning if a service does not get the number of tasks that the file sets.
fn warning(service: &StackService, existing: &Value) -> Option<String> {
    let (name, requested) = (&service.name, number(&service.body)?);
    let replicas = number_by_load(existing, &service.body).filter(|replicas| service.has_replicas && *replicas != requested)?;
    Some(skep_explain::stack::notice(name, &Notice::Scaled { replicas, requested }))
}

/// Returns warnings for the services that keep their number of tasks.
pub(super) fn warnings(stack: &Stack, current: &Current) -> Vec<String> {
    let existing = |service: &StackService| warning(service, plan::service(current, &service.name)?);
    stack.services.iter().filter_map(existing).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use skep_compose::SourcePosition;

    use super::*;

    fn spec(replicas: u64, labels: &[(&str, &str)]) -> Value {
        let labels: Value = labels.iter().map(|(key, value)| (format!("skep.scale.{key}"), json!(value))).collect();
        json!({"Name": "app_web", "Labels": labels, "Mode": {"Replicated": {"Replicas": replicas}}})
    }

    const LIMITS: &[(&str, &str)] = &[("min", "2"), ("max", "10")];

    #[test]
    fn number_of_an_autoscaled_service_is_no_difference() {
        let changed = |from, to, labels| {
            let existing = json!({"ID": "s", "Spec": spec(from, labels), "Scale": {"Hold": 1}});
            let (changes, body) = plan::update(&existing, &spec(to, labels));
            (changes.len(), number(&body))
        };
        assert_eq!(changed(7, 2, LIMITS), (0, Some(7)));
        assert_eq!((changed(7, 0, LIMITS), changed(0, 2, LIMITS)), ((1, Some(0)), (1, Some(2))));
        assert_eq!(changed(7, 2, &[("max", "10"), ("mode", "watch")]), (1, Some(2)));
    }

    #[test]
    fn deploy_does_not_wake_a_service_without_work() {
        let limits = &[("min", "0"), ("max", "3")];
        let existing = json!({"ID": "s", "Spec": spec(0, limits), "Scale": {"Hold": 1, "Asleep": true}});
        assert_eq!(plan::update(&existing, &spec(1, limits)).0, []);
        assert_eq!(number_by_load(&existing, &spec(1, LIMITS)), Some(2));
    }

    /// A stack file sets two replicas, but the load needs seven.
    #[test]
    fn ignored_number_causes_a_warning() {
        let existing = json!({"ID": "s", "Spec": spec(7, LIMITS), "Scale": {"Hold": 1}});
        let warning = |requested, has_replicas, labels| {
            let service = StackService {
                name: "app_web".to_owned(),
                key: "web".to_owned(),
                image: "web:1".to_owned(),
                position: SourcePosition { file: "stack.yml".into(), line: 1, column: 1 },
                has_replicas,
                dependencies: Vec::new(),
                stage: 0,
                relative_paths: [].into(),
                written_paths: [].into(),
                pull: skep_compose::PullPolicy::Always,
                body: spec(requested, labels),
            };
            warning(&service, &existing)
        };
        let text = warning(2, true, LIMITS).unwrap_or_default();
        assert!(text.starts_with("app_web has 7 replicas, not 2: its load determines the number"), "{text}");
        let text = warning(2, true, &[("max", "5")]).unwrap_or_default();
        assert!(text.starts_with("app_web has 5 replicas, not 2"), "{text}");
        // Without a number in the file, nothing is ignored. 0 stops the service.
        for (requested, has_replicas, labels) in [(7, true, LIMITS), (1, false, LIMITS), (0, true, LIMITS), (2, true, &[])] {
            assert_eq!(warning(requested, has_replicas, labels), None, "{requested} {has_replicas} {labels:?}");
        }
    }
}
