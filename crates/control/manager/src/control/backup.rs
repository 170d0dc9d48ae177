//! Scheduled backups: checks the labels of a service and its secret, and calculates the next due time.

use std::sync::Arc;

use skep_options::backup::{Backup, KEEP, SECRET, TO, ZONE};
use skep_plan::backups;
use skep_state::Store;
use skep_types::Time;
use skep_types::backup::{BackupAccess, BackupItem, NODE};
use skep_types::control::ControlError;
use skep_types::file::FileKind;
use skep_types::migrations::PREVIOUS;
use skep_types::object::{Node, Service};
use skep_units::retention::{Period, Retention};

use super::lookup;
use crate::error::invalid;
use crate::zones::{TimeZones, changes_of};

/// Returns the keys in the secret of a service.
///
/// # Errors
/// Returns a text that names the label and what is wrong with the secret.
pub(crate) fn access(store: &Store, settings: &Backup) -> Result<BackupAccess, String> {
    secret_access(store, &settings.secret, &settings.to)
}

/// Like [`access`], for the secret with this name and its target.
pub(crate) fn secret_access(store: &Store, name: &str, to: &str) -> Result<BackupAccess, String> {
    let secret = store.file_by_name(FileKind::Secret, name).filter(|secret| !secret.is_managed());
    let Some(secret) = secret else {
        return Err(format!(
            "label {SECRET}={name}: there is no such secret: create it with 'docker secret create {name} FILE'"
        ));
    };
    if secret.spec.driver.is_some() {
        return Err(format!("label {SECRET}={name}: the secret of a driver cannot be used for backups"));
    }
    let access = BackupAccess::read(&secret.spec.data.0, to).map_err(|e| format!("label {SECRET}={name}: {e}"))?;
    Ok(BackupAccess { swarm: Some(skep_plan::recovery::origin(store)), ..access })
}

/// Returns the node that keeps the backups of a service. `None` if they have another target.
///
/// # Errors
/// Returns a text that names the label and what is wrong with the node.
pub(crate) fn keeper(store: &Store, settings: &Backup) -> Result<Option<Arc<Node>>, String> {
    let Some(name) = settings.to.strip_prefix(NODE) else { return Ok(None) };
    let wrong = |_| format!("label {TO}={}: this is not the name of one node: see docker node ls", settings.to);
    lookup::node(store, name).map(Some).map_err(wrong)
}

/// Rejects another key for a target that has backups of the service. It would neither read those nor add any.
fn check_key(store: &Store, old: &Service, settings: &Backup, new: &BackupAccess) -> Result<(), String> {
    // After a failure, or if only an earlier service has made backups, the present key may be the wrong one.
    let is_good = |item: &BackupItem| item.last.is_some_and(|last| last.at >= old.meta.created_at) && item.failure.is_none();
    let has_backups = old.backup.iter().flat_map(|state| state.items.values()).any(is_good);
    let before = store.options(old.id).backup().filter(|before| has_backups && before.to == settings.to);
    // Without the former secret, the keys cannot be compared.
    let Some(before) = before.and_then(|before| access(store, before).ok()) else { return Ok(()) };
    if before.endpoint != new.endpoint || before.key == new.key || new.former_keys.contains(&before.key) {
        return Ok(());
    }
    Err(format!(
        "label {SECRET}={}: the secret has another key than the backups in {}, so they could not be restored or continued: keep the \
         key, or also change {TO}",
        settings.secret, settings.to
    ))
}

/// True if a bucket keeps its name, but is now that of another object store.
fn is_on_other_server(store: &Store, before: &Backup, settings: &Backup) -> bool {
    let endpoint = |settings| access(store, settings).ok().map(|access| access.endpoint);
    before.to == settings.to
        && settings.to.starts_with("s3://")
        && endpoint(before).zip(endpoint(settings)).is_some_and(|(old, new)| old != new)
}

/// Rejects a retention with hours while a node has release 0.3.0, which would make no backups with it.
fn check_hours(store: &Store, settings: &Backup) -> Result<(), String> {
    let has_hours =
        settings.keep.parse::<Retention>().is_ok_and(|keep| keep.counts().any(|(period, _)| period == Period::Hour));
    match store.nodes().find(|node| node.description.form == PREVIOUS.objects) {
        Some(node) if has_hours => Err(format!(
            "label {KEEP}={}: {} runs {}, which does not support hours: upgrade it first",
            settings.keep,
            node.name(),
            PREVIOUS.version
        )),
        _ => Ok(()),
    }
}

/// Sets the state of the backups of a service with a new spec. `old` is the service before an update.
pub(super) fn set(
    store: &Store,
    zones: &dyn TimeZones,
    settings: Option<&Backup>,
    old: Option<&Service>,
    service: &mut Service,
    now: Time,
) -> Result<(), ControlError> {
    let zone = match settings {
        Some(settings) => {
            let keys = access(store, settings).map_err(invalid)?;
            old.map_or(Ok(()), |old| check_key(store, old, settings, &keys)).map_err(invalid)?;
            if old.is_none_or(|old| old.spec.labels.get(KEEP) != service.spec.labels.get(KEEP)) {
                check_hours(store, settings).map_err(invalid)?;
            }
            // A service can still be changed after the node with its backups was removed.
            if old.is_none_or(|old| old.spec.labels.get(TO) != service.spec.labels.get(TO)) {
                keeper(store, settings).map_err(invalid)?;
            }
            changes_of(zones, ZONE, settings.zone(), now)?
        }
        None => Vec::new(),
    };
    backups::revise(store, settings, old, service, zone, now);
    let before = old.and_then(|old| store.options(old.id).backup());
    if let Some(state) = &mut service.backup
        && before.zip(settings).is_some_and(|(before, settings)| is_on_other_server(store, before, settings))
    {
        state.items.clear();
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use skep_options::ServiceOptions;
    use skep_options::backup::BACKUP;
    use skep_state::{Op, Transaction};
    use skep_types::backup::LastBackup;
    use skep_types::file::{FileSpec, StoredFile};
    use skep_types::object::Meta;
    use skep_types::spec::ServiceSpec;
    use skep_types::spec::{Labels, Mount, ServiceMode};
    use skep_types::{FileId, NodeId, ServiceId};

    use super::*;

    fn spec(secret: &str, to: &str) -> ServiceSpec {
        let labels = [(BACKUP, "0 3 * * *"), (TO, to), (SECRET, secret)].map(|(key, value)| (key.to_owned(), value.to_owned()));
        let mut spec =
            ServiceSpec { labels: labels.into(), mode: ServiceMode::Replicated { replicas: 1 }, ..ServiceSpec::default() };
        spec.task.container.mounts = vec![Mount { source: "pg".to_owned(), ..Mount::default() }];
        spec
    }

    fn with_secrets(texts: [(&str, String); 3]) -> Store {
        let secrets = texts.into_iter().zip(1..).map(|((name, text), id)| {
            let (kind, name, data) = (FileKind::Secret, name.to_owned(), text.into_bytes().into());
            let spec = FileSpec { kind, name, labels: Labels::new(), data, template: false, driver: None };
            Op::PutFile(Box::new(StoredFile { id: FileId(id), meta: Meta::default(), spec }))
        });
        let mut store = Store::default();
        store.apply(1, &Transaction::new(Time(1), vec![], secrets.collect())).expect("applied");
        store
    }

    #[test]
    fn bucket_with_the_same_name_on_another_server_is_another_target() {
        let text = |id, server| {
            let key = "0123456789abcdef".repeat(4);
            format!(
                "SKEP_BACKUP_KEY={key}\nAWS_ACCESS_KEY_ID={id}\nAWS_SECRET_ACCESS_KEY=s\nAWS_ENDPOINT_URL=https://{server}\n"
            )
        };
        let store = with_secrets([("old", text(1, "a")), ("rotated", text(2, "a")), ("moved", text(1, "b"))]);
        let settings = |secret| ServiceOptions::parse(&spec(secret, "s3://backups")).backup.expect("valid").expect("scheduled");
        assert_eq!(["rotated", "moved"].map(|new| is_on_other_server(&store, &settings("old"), &settings(new))), [false, true]);
    }

    #[test]
    fn key_of_a_target_with_backups_cannot_change() {
        let (first, second) = ("0123456789abcdef".repeat(4), "fedcba9876543210".repeat(4));
        let mut store =
            with_secrets([("old", first.clone()), ("same", format!("SKEP_BACKUP_KEY={first}\n")), ("other", second)]);
        let mut old = Service::new(ServiceId(1), spec("old", "/nas"), Time(1));
        backups::revise(
            &Store::default(),
            ServiceOptions::parse(&old.spec).backup.expect("valid").as_ref(),
            None,
            &mut old,
            Vec::new(),
            Time(1),
        );
        store.apply(2, &Transaction::new(Time(1), vec![], vec![Op::PutService(Box::new(old.clone()))])).expect("applied");
        let check = |old: &Service, secret, to| {
            let settings = ServiceOptions::parse(&spec(secret, to)).backup.expect("valid").expect("scheduled");
            check_key(&store, old, &settings, &access(&store, &settings).expect("a key"))
        };
        assert_eq!(check(&old, "other", "/nas"), Ok(()), "there is no backup yet");
        let last = Some(LastBackup { at: Time(1), node: NodeId(1), size: 1, sent: 1 });
        old.backup.as_mut().expect("scheduled").items.insert("pg".to_owned(), BackupItem { last, ..BackupItem::default() });
        assert!(check(&old, "other", "/nas").is_err_and(|error| error.contains("has another key than the backups in /nas")));
        assert_eq!((check(&old, "same", "/nas"), check(&old, "other", "/new")), (Ok(()), Ok(())));
    }
}
