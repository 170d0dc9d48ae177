//! Time zones of scheduled jobs and backups. This host's database is read here; the planner only gets the changes of a zone's offset, which are stored
//! with the job. So all managers agree on due times, even if one of them has an older database or none.

use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use jiff::tz::{Offset, TimeZone, db};
use skep_options::SCHEDULE_ZONE;
use skep_options::backup::{Backup, ZONE};
use skep_options::schedule::Schedule;
use skep_plan::backups;
use skep_plan::schedule::with_zone;
use skep_state::Store;
use skep_types::control::ControlError;
use skep_types::object::Service;
use skep_types::schedule::OffsetChange;
use skep_types::{ServiceId, Time};
use tokio::time::Instant;

use crate::error::invalid;
use crate::shared::Shared;
use crate::topics::Topic;

/// A year in nanoseconds.
const YEAR: i64 = 365 * 86_400 * 1_000_000_000;
/// Stored years before and after the present one. A job with a rarer date gets its exact time when later years are added.
const YEARS: (i64, i64) = (1, 5);
/// Interval at which the leader looks for updates of the database.
const REFRESH: Duration = Duration::from_secs(6 * 3600);
/// Time in which changes of services are gathered, so that many of them cause one search for missing zones.
const GATHER: Duration = Duration::from_secs(2);

/// A database of time zones.
pub trait TimeZones: Send + Sync + std::fmt::Debug + 'static {
    /// Returns the offset of a zone at `from` and its changes until `until`. `None` if the zone is unknown.
    fn changes(&self, name: &str, from: Time, until: Time) -> Option<Vec<OffsetChange>>;

    /// Returns the names of all zones.
    fn names(&self) -> Vec<String>;
}

/// The database of this host.
#[derive(Debug, Clone, Copy)]
pub struct HostTimeZones;

impl TimeZones for HostTimeZones {
    fn changes(&self, name: &str, from: Time, until: Time) -> Option<Vec<OffsetChange>> {
        let zone = TimeZone::get(name).ok()?;
        let moment = |time: Time| Timestamp::from_nanosecond(time.0.into()).ok();
        let change = |at: Time, offset: Offset| OffsetChange { at, offset: offset.seconds() };
        let mut changes = vec![change(from, zone.to_offset(moment(from)?))];
        for next in zone.following(moment(from)?) {
            let at = Time(i64::try_from(next.timestamp().as_nanosecond()).ok()?);
            if at >= until {
                break;
            }
            // Some changes only affect the name of the zone.
            if changes.last().is_some_and(|last| last.offset != next.offset().seconds()) {
                changes.push(change(at, next.offset()));
            }
        }
        Some(changes)
    }

    fn names(&self) -> Vec<String> {
        db().available().map(|name| name.as_str().to_owned()).collect()
    }
}

/// Returns the changes of the zone of a schedule. The period consists of whole years, so that the result rarely changes.
pub(crate) fn changes_for(zones: &dyn TimeZones, settings: &Schedule, now: Time) -> Result<Vec<OffsetChange>, ControlError> {
    changes_of(zones, SCHEDULE_ZONE, settings.zone(), now)
}

/// Returns the changes of a zone. `label` is the option that names it; without a name, it is UTC.
pub(crate) fn changes_of(
    zones: &dyn TimeZones,
    label: &str,
    name: Option<&str>,
    now: Time,
) -> Result<Vec<OffsetChange>, ControlError> {
    let Some(name) = name else { return Ok(Vec::new()) };
    let year = now.0.div_euclid(YEAR);
    if let Some(changes) = zones.changes(name, Time((year - YEARS.0) * YEAR), Time((year + YEARS.1) * YEAR)) {
        return Ok(changes);
    }
    let names = zones.names();
    let similar = skep_units::closest(name, names.iter().map(String::as_str));
    Err(invalid(match similar {
        _ if names.is_empty() => {
            format!("label {label}={name}: the leader has no time zone database: install the package tzdata on all managers")
        }
        Some(known) => format!("label {label}={name}: unknown time zone: did you mean {known}?"),
        None => format!("label {label}={name}: unknown time zone: use a name such as Europe/Berlin"),
    }))
}

/// Returns a service with the present changes of its time zone. `None` if they are the same. A zone that is missing in the leader's
/// database keeps its stored changes.
fn refreshed(store: &Store, old: &Service, zones: &dyn TimeZones, now: Time) -> Option<Service> {
    let options = store.options(old.id);
    let of_backups =
        |settings: &Backup| backups::with_zone(old, settings, changes_of(zones, ZONE, settings.zone(), now).ok()?, now);
    let saved = options.backup().and_then(of_backups);
    let of_runs = |settings| with_zone(saved.as_ref().unwrap_or(old), settings, changes_for(zones, settings, now).ok()?, now);
    options.schedule().and_then(of_runs).or(saved)
}

/// Stores the time zones of all jobs and backups again if they have changed: with a new year, an update of the database, or another leader.
pub(crate) async fn run(shared: &Shared) {
    let mut changed = shared.tables.topics.watch(Topic::Objects);
    let mut refresh_at = Instant::now();
    loop {
        changed.mark_unchanged();
        let services: Vec<ServiceId> = if Instant::now() >= refresh_at {
            refresh_at = Instant::now() + REFRESH;
            let is_scheduled = |service: &&Arc<Service>| service.schedule.is_some() || service.backup.is_some();
            shared.store().services().filter(is_scheduled).map(|service| service.id).collect()
        } else {
            backups::without_zone(&shared.store())
        };
        for id in services {
            let stored = shared.change_service(id, |old, store, now| refreshed(store, old, &*shared.config.zones, now));
            if let Err(error) = stored.await {
                tracing::warn!(%error, service = %id, "schedules: cannot store the time zone; trying again later");
            }
            // Reading the zones of many jobs must not delay other work of the leader.
            tokio::task::yield_now().await;
        }
        let _ = tokio::time::timeout_at(refresh_at, changed.changed()).await;
        tokio::time::sleep_until(shared.next_turn(GATHER)).await;
    }
}

#[cfg(test)]
mod tests {
    use skep_options::ServiceOptions;
    use skep_types::spec::{ServiceMode, ServiceSpec};

    use super::*;

    fn settings(zone: &str) -> Schedule {
        let labels = [("skep.schedule", "30 2 * * *"), ("skep.schedule.zone", zone)];
        let labels = labels.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        let spec = ServiceSpec { mode: ServiceMode::GlobalJob, labels, ..ServiceSpec::default() };
        ServiceOptions::parse(&spec).schedule.expect("valid").expect("a schedule")
    }

    #[test]
    fn zones_of_the_host_have_their_changes() {
        // 2026-11-01
        let now = Time(1_793_491_200_000_000_000);
        let changes = changes_for(&HostTimeZones, &settings("Europe/Berlin"), now).expect("known");
        // 2027-03-28T01:00:00Z
        assert!(changes.contains(&OffsetChange { at: Time(1_806_195_600_000_000_000), offset: 7200 }), "{changes:?}");
        assert_eq!(changes.len(), 13, "two for each year, and the offset at the start");
        assert_eq!(changes_for(&HostTimeZones, &settings("UTC"), now), Ok(vec![]));
    }

    #[test]
    fn unknown_zones_are_rejected_with_a_suggestion() {
        let error = |zone| changes_for(&HostTimeZones, &settings(zone), Time(1)).expect_err(zone).message;
        assert!(error("Europe/Berln").contains("did you mean Europe/Berlin?"), "{}", error("Europe/Berln"));
        assert!(error("Middle-earth/Shire").contains("use a name such as"), "{}", error("Middle-earth/Shire"));
    }
}
