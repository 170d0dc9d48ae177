//! Events of scheduled backups that fail or are too old, for the timeline.

use std::collections::BTreeMap;

use skep_types::backup::BackupItem;
use skep_types::container::Event;
use skep_types::object::Service;
use skep_types::{ServiceId, Time};

use crate::Change;

/// Returns the events for a change of the tables in a transaction that was proposed at `time`. The first attempt that fails is an event,
/// but not the next ones for the same reason.
pub(crate) fn backup_events(change: &Change, time: Time) -> Vec<(ServiceId, Event)> {
    let Change::Service { old, new: Some(new), .. } = change else { return Vec::new() };
    let (Some(state), before) = (&new.backup, old.as_ref().and_then(|old| old.backup.as_ref())) else { return Vec::new() };
    if before == Some(state) {
        return Vec::new();
    }
    let of = |(name, item): (&String, &BackupItem)| {
        let before = before.and_then(|state| state.items.get(name));
        let error = |item: &BackupItem| item.failure.as_ref().map(|failure| failure.text.clone());
        let (action, detail) = match error(item) {
            Some(error_text) if before.and_then(error) != Some(error_text.clone()) => ("backup_fail", ("error", error_text)),
            _ if item.is_overdue && before.is_none_or(|before| !before.is_overdue) => {
                let last = item.last.map_or_else(|| "none".to_owned(), |last| last.at.rfc3339());
                ("backup_overdue", ("last", last))
            }
            _ => return None,
        };
        Some((new.id, event(new, name, action, detail, time)))
    };
    state.items.iter().filter_map(of).collect()
}

fn event(service: &Service, name: &str, action: &str, (key, value): (&str, String), time: Time) -> Event {
    let service = service.spec.name.clone();
    let attributes = [("name", name.to_owned()), ("service", service), (key, value)];
    let attributes: BTreeMap<String, String> = attributes.map(|(key, value)| (key.to_owned(), value)).into();
    let (kind, action) = ("volume".to_owned(), action.to_owned());
    Event { kind, action, id: name.to_owned(), attributes, time, swarm: true }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use skep_types::backup::{BackupFailure, BackupSchedule};
    use skep_types::spec::ServiceSpec;

    use super::*;

    #[test]
    fn each_new_failure_is_an_event() {
        let service = |item: BackupItem| {
            let mut service = Service::new(ServiceId(1), ServiceSpec { name: "db".into(), ..ServiceSpec::default() }, Time(1));
            service.backup = Some(Box::new(BackupSchedule { items: [("pg".to_owned(), item)].into(), ..Default::default() }));
            Arc::new(service)
        };
        let failed = |text: &str, failures| {
            let failure = Some(BackupFailure { at: Time(1), text: text.to_owned() });
            service(BackupItem { failure, failures, ..BackupItem::default() })
        };
        let actions = |old: &Arc<Service>, new: &Arc<Service>| {
            let change = Change::Service { id: ServiceId(1), old: Some(Arc::clone(old)), new: Some(Arc::clone(new)) };
            let events = backup_events(&change, Time(2)).into_iter();
            events.map(|(_, event)| format!("{} {:?}", event.action, event.attributes)).collect::<Vec<_>>()
        };
        let fine = service(BackupItem::default());
        assert_eq!(actions(&fine, &failed("full", 1)), [r#"backup_fail {"error": "full", "name": "pg", "service": "db"}"#]);
        assert_eq!(actions(&failed("full", 1), &failed("full", 2)), [""; 0]);
        assert_eq!(actions(&failed("full", 2), &failed("denied", 3)).len(), 1);
        let late = service(BackupItem { is_overdue: true, ..BackupItem::default() });
        assert_eq!(actions(&fine, &late), [r#"backup_overdue {"last": "none", "name": "pg", "service": "db"}"#]);
        assert_eq!(actions(&late, &late), [""; 0]);
    }
}
