//! The standbys and failovers of a service as JSON. Docker has no such fields; its clients ignore them.

use serde_json::{Value, json};
use skep_options::standby::span;
use skep_types::Time;
use skep_types::standby::{Failover, Standby};

pub(crate) fn standby(standby: &Standby) -> Value {
    json!({
        "Slot": standby.slot, "Volumes": standby.volumes, "Primary": standby.primary, "Node": standby.node,
        "State": standby.step.as_str(), "Since": standby.since.rfc3339(), "Error": standby.error,
        "OlderThan": standby.late.map(span), "Manual": standby.is_manual, "Synchronous": standby.synchronous,
    })
}

pub(crate) fn failover(failover: &Failover) -> Value {
    let nanos = |time: std::time::Duration| i64::try_from(time.as_nanos()).unwrap_or(i64::MAX);
    let copied = Time(failover.at.0.saturating_sub(nanos(failover.copy.age)));
    json!({
        "Slot": failover.slot, "From": failover.from, "To": failover.to, "Time": failover.at.rfc3339(),
        "CopiedAt": copied.rfc3339(), "Missing": nanos(failover.lost()), "Synchronous": failover.synchronous,
    })
}
