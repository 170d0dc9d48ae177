//! Events of standbys that take over, for the timeline.

use skep_types::container::Event;
use skep_types::standby::Failover;
use skep_types::{ServiceId, Time};

use crate::Change;

/// Returns the events for a change of the tables in a transaction that was proposed at `time`.
pub(crate) fn failover_events(change: &Change, time: Time) -> Vec<(ServiceId, Event)> {
    let Change::Service { old: Some(old), new: Some(new), .. } = change else { return Vec::new() };
    let of = |failover: &Failover| {
        let attributes = [
            ("name", new.spec.name.clone()),
            ("slot", failover.slot.to_string()),
            ("from", failover.from.to_string()),
            ("to", failover.to.to_string()),
            ("missing", format!("{}s", failover.copy.missing.as_millis().div_ceil(1000))),
        ];
        let attributes = attributes.map(|(key, value)| (key.to_owned(), value)).into();
        let (kind, action) = ("service".to_owned(), "failover".to_owned());
        (new.id, Event { kind, action, id: new.id.to_string(), attributes, time, swarm: true })
    };
    new.failovers.iter().filter(|failover| !old.failovers.contains(failover)).map(of).collect()
}
