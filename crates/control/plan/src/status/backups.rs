//! Decides whether backups would bring back the data after the loss of their node.

use std::collections::BTreeMap;

use skep_options::backup::Backup;
use skep_state::Store;
use skep_types::backup::BackupItem;
use skep_types::object::{Node, Service};
use skep_types::proof::{Proof, ProofOutcome};
use skep_types::schedule::NextRun;
use skep_types::{NodeId, ServiceId, Time};

use super::{Problem, Reason, ServiceStatus, Verdict, problem};
use crate::backups::{is_left_out, rests};
use crate::standby::is_keeper;
use crate::{recovery, volume};

/// The scheduled backups that a service makes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Backups {
    /// Their target.
    pub to: String,
    /// The node that the target names.
    pub keeper: Option<NodeId>,
    /// Their time zone. `None` for UTC.
    pub zone: Option<String>,
    /// They contain the output of a command instead of the files.
    pub is_dump: bool,
    /// Their next due time.
    pub next: Option<NextRun>,
    /// One for each volume or dump whose first backup has been due.
    pub items: Vec<BackupStatus>,
}

/// The backups of one volume, or the dumps of a service.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BackupStatus {
    /// Their name in the target.
    pub name: String,
    /// The target.
    pub to: String,
    /// The node that the target names.
    pub keeper: Option<NodeId>,
    /// They contain the output of a command instead of the files.
    pub is_dump: bool,
    /// False if no service makes further ones.
    pub is_scheduled: bool,
    /// The next due time.
    pub next: Option<Time>,
    /// The stored state. It has the attempt also if another volume of the same moment stores that.
    pub item: BackupItem,
    /// The reason why the volume has no history, although it should.
    pub history_obstacle: Option<skep_types::journal::PeriodicCause>,
    /// Their problems, the most serious one first.
    pub problems: Vec<Problem>,
}

impl Backups {
    fn status(&self, name: &str, item: BackupItem, problems: Vec<Problem>) -> BackupStatus {
        let Self { keeper, is_dump, .. } = *self;
        let (to, next) = (self.to.clone(), self.next.map(|next| next.at));
        BackupStatus {
            name: name.to_owned(),
            to,
            keeper,
            is_dump,
            is_scheduled: true,
            next,
            item,
            history_obstacle: None,
            problems,
        }
    }
}

pub(super) fn of_service(store: &Store, service: &Service, now: Time) -> Option<Backups> {
    let state = service.backup.as_deref()?;
    let settings = store.options(service.id).backup();
    let to = settings.map(|settings| settings.to.clone()).unwrap_or_default();
    let names_node = to.starts_with(skep_types::backup::NODE);
    let keeper = if names_node { store.nodes().find(|node| is_keeper(&service.spec, node)) } else { None };
    let mut backups = Backups {
        to,
        keeper: keeper.map(|node| node.id),
        zone: settings.and_then(Backup::zone).map(str::to_owned),
        is_dump: settings.is_some_and(|settings| settings.dump.is_some()),
        next: state.next,
        items: Vec::new(),
    };
    for (name, item) in &state.items {
        let mut problems = of_item(name, item, rests(store, service), now);
        let holder = store.volume(name).map(|record| record.holder);
        let holder = holder.or_else(|| volume::holders(store, service).pop_first()).or(item.last.map(|last| last.node));
        problems.extend(holder.and_then(|holder| of_target(store, name, &backups, holder)));
        problem::sort(&mut problems);
        let shared = || state.items.values().filter(|other| other.together.contains(name)).find_map(|other| other.attempt);
        let status = backups.status(name, BackupItem { attempt: item.attempt.or_else(shared), ..item.clone() }, problems);
        backups.items.push(BackupStatus { history_obstacle: crate::backups::history_obstacle(store, name), ..status });
    }
    Some(backups)
}

/// Returns the problems with the age and the content of backups. While their service `rests`, it cannot make another one.
fn of_item(name: &str, item: &BackupItem, rests: bool, now: Time) -> Vec<Problem> {
    let mut problems = Vec::new();
    let mut add = |reason, text, since, needs_alert| {
        problems.push(Problem { since, ..Problem::new(name, reason, text).with_alert(needs_alert && !rests) });
    };
    if let Some(failure) = &item.failure {
        add(Reason::BackupFailed, format!("the backup of {name} failed: {}", failure.text), Some(failure.at), true);
    }
    match (&item.warning, item.check) {
        (Some(cause), _) if item.has_failed_check => {
            add(Reason::BackupUnusable, format!("the last backup of {name} cannot be restored: {cause}"), None, true);
        }
        (Some(warning), _) => {
            add(Reason::BackupWarning, format!("the last backup of {name} has a warning: {warning}"), None, false);
        }
        (None, Some(check)) if check.damaged > 0 => {
            add(Reason::BackupWarning, format!("a check has found earlier backups of {name} damaged"), Some(check.at), false);
        }
        _ => {}
    }
    if let Some(failure) = &item.history_failure {
        let (date, time, _) = skep_units::date::split(failure.at.0.into());
        let text = format!("the changes of {name} since {date} {time} UTC are not in its backups: {}", failure.text);
        add(Reason::HistoryLate, text, Some(failure.at), true);
    }
    // The leader of a rehearsal never sets the mark.
    if item.is_overdue || (!rests && item.overdue_at.is_some_and(|at| at <= now)) {
        let text = item.last.map_or_else(
            || none_yet(name).text,
            |last| {
                let (date, time, _) = skep_units::date::split(last.at.0.into());
                format!("the last backup of {name} is from {date} {time} UTC")
            },
        );
        add(Reason::BackupOverdue, text, item.overdue_at, item.is_overdue);
    } else if item.last.is_none() {
        problems.push(none_yet(name));
    }
    problems.extend(of_proof(name, item, now));
    problems
}

/// Returns the problem that the backups have not shown that they restore.
fn of_proof(name: &str, item: &BackupItem, now: Time) -> Option<Problem> {
    let again = format!("skep volume prove {name}");
    let Some(Proof { at, outcome }) = item.proof.as_ref().filter(|proof| !proof.outcome.has_passed()) else {
        let late = || Problem::new(name, Reason::Unproved, format!("the proof of the backups of {name} is overdue"));
        return crate::proofs::is_late(item, now).then(|| late().with_remedy(again));
    };
    let has_failed = matches!(outcome, ProofOutcome::Failed(_));
    let (reason, remedy) = if has_failed {
        (Reason::ProofFailed, format!("skep volume backup {name}, and then {again}"))
    } else {
        (Reason::Unproved, again)
    };
    let problem = Problem::new(name, reason, format!("the proof of {name}: {outcome}")).with_remedy(remedy);
    Some(Problem { since: Some(*at), ..problem.with_alert(has_failed) })
}

fn none_yet(name: &str) -> Problem {
    Problem::new(name, Reason::FirstBackup, format!("there is no backup of {name} yet"))
        .with_remedy(format!("skep volume backup {name}"))
}

/// Returns the problem that the backups are lost together with the node that has the files.
fn of_target(store: &Store, name: &str, backups: &Backups, holder: NodeId) -> Option<Problem> {
    let (node, to) = (store.node_name(holder), &backups.to);
    if backups.keeper == Some(holder) {
        let text = format!("all backups of {name} are on {node}, which also has its files");
        return Some(Problem::new(name, Reason::BackupOnHolder, text).with_remedy(format!("skep volume move {name} NODE")));
    }
    (to.starts_with('/') && !is_shared(store, to, holder)).then(|| {
        let text = format!("the backups of {name} are lost with {node}, unless {to} is on another machine");
        Problem::new(name, Reason::BackupUnconfirmed, text).with_remedy("skep protect --to s3://BUCKET/PREFIX")
    })
}

/// True if another node is known to have the same directory. `skep protect` compares it on the nodes of that time, and later nodes write
/// to it only if they find the backup of the stacks there. Nodes do not report the file system of a target.
fn is_shared(store: &Store, directory: &str, holder: NodeId) -> bool {
    let named_at = recovery::named_at(store);
    let has_it = |node: &Node| {
        node.meta.created_at.unix_seconds() <= named_at || node.backups.values().any(|backup| backup.to == directory)
    };
    recovery::target(store).is_some_and(|target| target.to.trim_end_matches('/') == directory)
        && store.nodes().any(|node| node.id != holder && has_it(node))
}

/// Returns the best scheduled backups of the recorded files of each volume.
pub(super) fn by_volume<'a>(
    store: &Store,
    services: &'a BTreeMap<ServiceId, ServiceStatus>,
) -> BTreeMap<&'a str, &'a BackupStatus> {
    let mut best: BTreeMap<&str, &BackupStatus> = BTreeMap::new();
    for (id, service) in services {
        for backup in service.backups.iter().flat_map(|backups| &backups.items) {
            let name = backup.name.as_str();
            // A service remembers a volume that it no longer backs up until its next due time.
            let applies = store.volume(name).is_some_and(|record| !record.apart.contains(id)) && !is_left_out(store, name);
            if applies && best.get(name).is_none_or(|other| Verdict::of(&backup.problems) < Verdict::of(&other.problems)) {
                best.insert(name, backup);
            }
        }
    }
    best
}

/// Returns the backups of a volume for which no service has an item: dumps in their place, a first one that is not due yet, or those that
/// have ended.
pub(super) fn without_item<'a>(
    store: &Store,
    volume: &str,
    users: impl Iterator<Item = &'a ServiceStatus>,
) -> Option<BackupStatus> {
    let scheduled = users.filter_map(|user| {
        let backups = user.backups.as_ref()?;
        let first = |name: &str| backups.status(name, BackupItem::default(), vec![none_yet(name)]);
        if backups.is_dump {
            return Some(backups.items.first().cloned().unwrap_or_else(|| first(&skep_options::backup::dump_name(&user.name))));
        }
        (!is_left_out(store, volume)).then(|| first(volume))
    });
    scheduled.min_by_key(|backup| backup.item.last.is_none()).or_else(|| {
        let ended = store.recorded_backup(volume)?;
        let item = BackupItem { last: Some(ended.last), ..BackupItem::default() };
        Some(BackupStatus { name: volume.to_owned(), to: ended.to.clone(), item, ..BackupStatus::default() })
    })
}

/// Returns the most serious problem of a service's backups that needs an alert, and since when.
pub(crate) fn backup_alert(store: &Store, service: &Service) -> Option<(Option<Time>, String)> {
    // Alerts follow the leader's mark on overdue backups, not the time.
    let problems = of_service(store, service, Time::default())?.items.into_iter().flat_map(|backup| backup.problems);
    let worst = problems.filter(|problem| problem.needs_alert).min_by_key(|problem| problem.reason)?;
    Some((worst.since, worst.text))
}
