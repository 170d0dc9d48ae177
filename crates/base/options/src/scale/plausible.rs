//! Targets that are valid but cannot be meant, mostly because `%` or a unit is missing. They are rejected only when they are set: a service
//! that has one from an earlier release keeps its autoscaling, and can be updated.

use skep_types::spec::ServiceSpec;
use skep_units::{parse_cpus, size};

use crate::{SCALE_CPU, SCALE_MEMORY};

/// Nano-CPUs from which a number is more likely a percentage than the cores of one task.
const MANY_CORES: u64 = 10_000_000_000;
/// Bytes that even an idle task uses.
const LITTLE_MEMORY: u64 = 1 << 20;

/// Returns the error for a target of CPU or memory that tasks never or always reach. `reserved` and `limit` are the task's nano-CPUs or
/// bytes, or 0.
#[must_use]
pub fn implausible_target(label: &str, text: &str, reserved: u64, limit: u64) -> Option<String> {
    let text = text.trim();
    let is_cpu = label == SCALE_CPU;
    let amount = u64::try_from(if is_cpu { parse_cpus(text).ok()? } else { size::parse(text).ok()? }).ok()?;
    let reason = if is_cpu && amount >= MANY_CORES && amount > reserved.max(limit) {
        format!("this means {text} cores for each task")
    } else if !is_cpu && amount < LITTLE_MEMORY {
        format!("this means {amount} bytes for each task")
    } else if limit > 0 && amount > limit {
        "this is above the limit of a task, so it is never reached".to_owned()
    } else {
        return None;
    };
    let advice = match text.parse::<u32>() {
        Ok(2..=100) if is_cpu => format!("did you mean {text}%?"),
        Ok(2..=100) => format!("did you mean {text}% or {text}m?"),
        Ok(101..1_048_576) if !is_cpu => format!("did you mean {text}m?"),
        _ => "use a percentage of the reservation or limit, such as 70%".to_owned(),
    };
    Some(format!("label {label}={text}: {reason}: {advice}"))
}

/// Checks the targets that are new in a spec. `old` is the spec before an update.
///
/// # Errors
/// Returns a text that names the label and what it probably should be.
pub fn check_targets(old: Option<&ServiceSpec>, spec: &ServiceSpec) -> Result<(), String> {
    let resources = &spec.task.resources;
    let cpu = (SCALE_CPU, resources.reserve_nano_cpus, resources.limit_nano_cpus);
    for (label, reserved, limit) in [cpu, (SCALE_MEMORY, resources.reserve_memory, resources.limit_memory)] {
        let Some(text) = spec.labels.get(label) else { continue };
        let is_new = old.is_none_or(|old| old.labels.get(label) != Some(text));
        if is_new && let Some(error) = implausible_target(label, text, reserved, limit) {
            return Err(error);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets_without_percent_or_unit_are_rejected_when_they_are_set() {
        let spec = |label: &str, text: &str, cores: u64| {
            let mut spec = ServiceSpec { labels: [(label.to_owned(), text.to_owned())].into(), ..ServiceSpec::default() };
            spec.task.resources.limit_nano_cpus = cores * 1_000_000_000;
            spec
        };
        for (wrong, expected) in [
            (spec(SCALE_CPU, "70", 0), "label skep.scale.cpu=70: this means 70 cores for each task: did you mean 70%?"),
            (spec(SCALE_CPU, "5", 2), "so it is never reached: did you mean 5%?"),
            (spec(SCALE_CPU, "2.5", 2), "so it is never reached: use a percentage of the reservation or limit, such as 70%"),
            (spec(SCALE_MEMORY, "80", 0), "this means 80 bytes for each task: did you mean 80% or 80m?"),
            (spec(SCALE_MEMORY, "512", 0), "did you mean 512m?"),
        ] {
            let error = check_targets(None, &wrong).expect_err(expected);
            assert!(error.ends_with(expected), "{error}");
            assert_eq!(check_targets(Some(&ServiceSpec::default()), &wrong), Err(error));
            assert_eq!(check_targets(Some(&wrong), &wrong), Ok(()));
        }
        for (label, text, cores) in [
            (SCALE_CPU, "70%", 1),
            (SCALE_CPU, "2", 0),
            (SCALE_CPU, "12", 16),
            (SCALE_MEMORY, "80m", 0),
            (SCALE_MEMORY, "80%", 0),
        ] {
            assert_eq!(check_targets(None, &spec(label, text, cores)), Ok(()), "{text}");
        }
    }
}
