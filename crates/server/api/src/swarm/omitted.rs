//! Shows a spec without the optional parts that its client left out. Programs compare the result with their own spec, and would
//! take a default value for a change.

use serde_json::{Map, Value};
use skep_types::spec::{OmittedParts, RestartPolicy, UpdateConfig};

use crate::time::nanos;

/// Parent and key of each part, inner parts first. The positions are stored as bits, so they must not change.
const PARTS: [(&str, &str); 9] = [
    ("/TaskTemplate/Resources", "Limits"),
    ("/TaskTemplate/Resources", "Reservations"),
    ("/TaskTemplate", "Resources"),
    ("/TaskTemplate", "Placement"),
    ("/TaskTemplate/RestartPolicy", "Delay"),
    ("/TaskTemplate/RestartPolicy", "Window"),
    ("/UpdateConfig", "Monitor"),
    ("/RollbackConfig", "Monitor"),
    ("", "EndpointSpec"),
];

/// Returns the parts that the body of a request lacks.
pub(super) fn of(sent: &Value) -> OmittedParts {
    let lacks = |(parent, key): &(&str, &str)| sent.pointer(parent).is_none_or(|parent| parent[key].is_null());
    OmittedParts(PARTS.iter().enumerate().filter(|(_, part)| lacks(part)).map(|(bit, _)| 1 << bit).sum())
}

/// Removes the omitted parts from a spec. Those that the managers have changed since then stay.
pub(super) fn remove(omitted: OmittedParts, shown: &mut Value) {
    for (bit, (parent, key)) in PARTS.into_iter().enumerate() {
        if omitted.0 & (1 << bit) != 0
            && let Some(Value::Object(parent)) = shown.pointer_mut(parent)
            && parent.get(key).is_some_and(|value| is_default(key, value))
        {
            parent.remove(key);
        }
    }
}

fn is_default(key: &str, value: &Value) -> bool {
    match key {
        "Delay" => *value == nanos(RestartPolicy::default().delay),
        "Window" => *value == 0,
        "Monitor" => *value == nanos(UpdateConfig::default().monitor),
        "EndpointSpec" => value["Mode"] == "vip" && value["Ports"].is_null(),
        _ => value.as_object().is_some_and(Map::is_empty),
    }
}
