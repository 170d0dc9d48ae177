//! Scheduled backups that a user requests out of turn. They become due like any other, so they wait for their target, survive a change of
//! the leader, and are repeated after a failure.

use skep_state::Store;
use skep_types::Time;
use skep_types::backup::{BackupItem, BackupMark, BackupSchedule, LastBackup};
use skep_types::object::{NodeState, Service};

use super::{Source, is_being_replaced, sources};
use crate::volume::first_disputed;

/// The state of a request for a backup.
#[derive(Debug, Clone, PartialEq)]
pub enum Requested {
    /// The backup is due as soon as this service is stored.
    Due(Box<Service>, BackupMark),
    /// There is no result yet.
    Waiting(BackupMark),
    /// The backups of one moment, with their names.
    Complete(Vec<(String, LastBackup)>),
}

/// Requests the backup with this name. With the mark of an earlier call, returns the state of that request.
///
/// # Errors
/// Returns why the backup has failed, or cannot be made now.
pub fn request(store: &Store, service: &Service, name: &str, mark: Option<BackupMark>, now: Time) -> Result<Requested, String> {
    let mut state = service.backup.clone().unwrap_or_default();
    let item = state.items.get(name).cloned().unwrap_or_default();
    let present = BackupMark {
        last: item.last.map(|last| last.at),
        failure: item.failure.as_ref().map(|failure| failure.at),
        earlier: None,
    };
    if let Some(mark) = mark.filter(|mark| mark.earlier.is_none()) {
        if present.last.is_some() && present.last != mark.last {
            let all = state.items.iter().filter_map(|(name, item)| Some((name.clone(), item.last?)));
            return Ok(Requested::Complete(all.filter(|(_, last)| Some(last.at) == present.last).collect()));
        }
        if let Some(failure) = item.failure.filter(|failure| Some(failure.at) != mark.failure) {
            return Err(failure.text);
        }
        if item.due.is_none() {
            return Err(format!("the settings of {} have changed: try again", service.spec.name));
        }
        if attempt_of(&state, name).is_none() {
            available(store, service, name)?;
        }
        return Ok(Requested::Waiting(mark));
    }
    let source = available(store, service, name)?;
    let attempt = attempt_of(&state, name);
    if attempt.is_some() && mark.is_none_or(|mark| mark.earlier == attempt) {
        return Ok(Requested::Waiting(BackupMark { earlier: attempt, ..present }));
    }
    for name in source.group {
        let item = state.items.entry(name).or_default();
        (item.due, item.failures, item.retry_at) = (item.due.or(Some(now)), 0, None);
        item.is_manual = true;
    }
    Ok(Requested::Due(Box::new(Service { backup: Some(state), ..service.clone() }), present))
}

/// Returns the attempt that makes a backup, alone or with others.
fn attempt_of(state: &BackupSchedule, name: &str) -> Option<skep_types::MoveId> {
    let makes = |(own, item): &(&String, &BackupItem)| *own == name || item.together.iter().any(|other| other == name);
    state.items.iter().filter(makes).find_map(|(_, item)| Some(item.attempt?.id))
}

/// Returns the files of a backup, unless the user would wait for them without an end.
fn available(store: &Store, service: &Service, name: &str) -> Result<Source, String> {
    let owner = &service.spec.name;
    let source = store.options(service.id).backup().and_then(|settings| sources(store, service, settings).remove(name));
    let source =
        source.ok_or_else(|| format!("the backups of {owner} no longer contain it: name a target with --to and --key"))?;
    let node = source.node.ok_or_else(|| format!("{owner} has no running task: see skep why {owner}"))?;
    if store.node(node).is_none_or(|node| matches!(node.state, NodeState::Down | NodeState::Disconnected)) {
        return Err(format!("its node {} is down: see skep why {owner}", store.node_name(node)));
    }
    if source.group.iter().any(|name| is_being_replaced(store, name)) {
        return Err("its files are being moved or restored: try again afterwards".to_owned());
    }
    if first_disputed(store, &source.group).is_some() {
        return Err("another node may have newer files: choose them first, as skep why shows".to_owned());
    }
    Ok(source)
}
