//! Labels that a service has from an earlier release, and that would be rejected if they were set now.

use skep_options::scale::implausible_target;
use skep_options::{SCALE_CPU, SCALE_MEMORY, ServiceOptions, misspelled};
use skep_types::object::Service;

/// Returns a line for each such label: those that the managers cannot read, misspelled names and implausible targets.
pub(crate) fn lines(service: &Service) -> Vec<String> {
    let options = ServiceOptions::of(service);
    let invalid = options.errors().map(|error| format!("{error}. Until it is corrected, it has no effect"));
    let resources = &service.spec.task.resources;
    let suspicious = service.spec.labels.iter().filter_map(|(key, value)| match key.as_str() {
        SCALE_CPU => implausible_target(key, value, resources.reserve_nano_cpus, resources.limit_nano_cpus),
        SCALE_MEMORY => implausible_target(key, value, resources.reserve_memory, resources.limit_memory),
        _ => misspelled(key),
    });
    invalid.chain(suspicious).map(|error| format!("  Check its labels: {error}")).collect()
}

#[cfg(test)]
mod tests {
    use skep_types::Time;

    use crate::testing::*;

    fn explain(all: &[(&str, &str)]) -> String {
        let mut web = service("web\x1b[2J", 0);
        web.spec.labels = labels(all);
        problems_of(&web, &[], &swarm(&[], Time(1)))
    }

    #[test]
    fn invalid_stored_label_is_a_problem() {
        let text = explain(&[("skep.rebalance", "often")]);
        assert!(
            text.contains("skep.rebalance=often: the value must be on or off. Until it is corrected, it has no effect"),
            "{text}"
        );
    }

    #[test]
    fn labels_that_are_rejected_now_are_problems() {
        let text = explain(&[("Skep.host.allow", "10.0.0.0/8"), ("skep.scale.memory", "80")]);
        assert!(text.contains("did you mean skep.host.allow?") && text.contains("did you mean 80% or 80m?"), "{text}");
        assert!(text.starts_with("web [2J is scaled"), "{text:?}");
        let host = [("skep.host", "a.example.com"), ("skep.host.port", "80"), ("skep.host.allow", "10.0.0.0/8")];
        assert_eq!(explain(&[&host[..], &[("skep.scale.max", "2"), ("skep.scale.memory", "80m"), ("team", "a")]].concat()), "");
    }
}
