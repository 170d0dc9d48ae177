//! The report of `skep host upgrade --dry-run` about services. It reads only fields that the API of the previous release has.

use std::collections::BTreeSet;

use serde_json::Value;
use skep_types::spec::Labels;
use skep_units::text::printable;

use crate::{labels, text};

/// Each report ends with this, so that an empty one is not taken for a guarantee.
const NOT_CHECKED: &str = "Changes of behaviour are not checked. Read the upgrade steps in CHANGELOG.md.\n";

/// Returns the stored labels that this version does not accept.
#[must_use]
pub fn report(services: &[Value]) -> String {
    let mut faults = BTreeSet::new();
    for service in services {
        let stored = service["Spec"]["Labels"].as_object().into_iter().flatten();
        let stored: Labels = stored.map(|(key, value)| (key.clone(), value.as_str().unwrap_or_default().to_owned())).collect();
        let rejected = skep_options::check_service(&skep_options::without_kept(&stored, &stored)).err();
        let errors = labels::invalid(service).map(str::to_owned).chain(rejected);
        faults.extend(errors.map(|error| format!("{}: {error}", text(service, "/Spec/Name"))));
    }
    if faults.is_empty() {
        return format!("This version accepts the labels of all services.\n{NOT_CHECKED}");
    }
    let lines: String = faults.iter().map(|fault| format!("  - {}\n", printable(fault))).collect();
    format!(
        "Labels to correct. They have no effect, and can make the next update of their service fail:\n{lines}\n{NOT_CHECKED}"
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn faults_of_stored_labels_are_listed_once_and_as_plain_text() {
        let unknown = "unknown service label skep.hots: did you mean skep.host?";
        let services = [
            json!({"Spec": {"Name": "a", "Labels": {"skep.hots": "x"}}, "InvalidLabels": [unknown]}),
            json!({"Spec": {"Name": "b", "Labels": {"skep.rebalance": "\x1b[2J"}}}),
            json!({"Spec": {"Name": "c", "Labels": {"skep.rebalance": "on"}}}),
        ];
        let text = report(&services);
        let expected = [&format!("  - a: {unknown}"), "  - b: label skep.rebalance= [2J: the value must be on or off", ""];
        assert_eq!(Vec::from_iter(text.lines().skip(1).take(3)), expected);
        assert_eq!(report(&services[2..]), format!("This version accepts the labels of all services.\n{NOT_CHECKED}"));
    }
}
