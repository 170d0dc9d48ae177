//! The report of `skep host upgrade --dry-run` about services. It reads only fields that the API of the previous release has.

use std::collections::BTreeSet;

use skep_types::spec::Labels;
use skep_units::text::printable;

/// Each report ends with this, so that an empty one is not taken for a guarantee.
const NOT_CHECKED: &str = "Changes of behaviour are not checked. Read the upgrade steps in CHANGELOG.md.\n";

/// The labels of a service.
#[derive(Debug, Default)]
pub struct StoredLabels {
    /// Name of the service.
    pub service: String,
    /// Its labels.
    pub labels: Labels,
    /// The errors that its manager reports for them.
    pub invalid: Vec<String>,
}

/// Returns the stored labels that this version does not accept.
#[must_use]
pub fn report(services: &[StoredLabels]) -> String {
    let mut faults = BTreeSet::new();
    for StoredLabels { service, labels, invalid } in services {
        let rejected = skep_options::check_service(&skep_options::without_kept(labels, labels)).err();
        faults.extend(invalid.iter().chain(&rejected).map(|error| format!("{service}: {error}")));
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
    use super::*;

    #[test]
    fn faults_of_stored_labels_are_listed_once_and_as_plain_text() {
        let unknown = "unknown service label skep.hots: did you mean skep.host?";
        let stored = |service: &str, label| StoredLabels {
            service: service.to_owned(),
            labels: crate::testing::labels(&[label]),
            invalid: Vec::new(),
        };
        let services = [
            StoredLabels { invalid: vec![unknown.to_owned()], ..stored("a", ("skep.hots", "x")) },
            stored("b", ("skep.rebalance", "\x1b[2J")),
            stored("c", ("skep.rebalance", "on")),
        ];
        let text = report(&services);
        let expected = [&format!("  - a: {unknown}"), "  - b: label skep.rebalance= [2J: the value must be on or off", ""];
        assert_eq!(Vec::from_iter(text.lines().skip(1).take(3)), expected);
        assert_eq!(report(&services[2..]), format!("This version accepts the labels of all services.\n{NOT_CHECKED}"));
    }
}
