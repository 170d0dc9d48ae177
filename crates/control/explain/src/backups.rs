//! Scheduled backups of a service: the last one, the next one, and failures.

use skep_plan::status::{BackupStatus, Gaps, Reason, ServiceStatus};
use skep_types::Time;
use skep_types::history::COMPOSE_LABEL;
use skep_types::object::Service;

use crate::data::lacks;
use crate::schedule::next_time;
use crate::{ago, between};

/// Describes the last backup of a volume, and what went wrong since then.
fn line(BackupStatus { name, item, is_dump, .. }: &BackupStatus, now: Time) -> String {
    let last = match item.last {
        None => "there is none yet".to_owned(),
        Some(last) => format!("the last one is from {}", ago(last.at, now)),
    };
    let state = match &item.failure {
        None if item.attempt.is_some() => "; one is being made".to_owned(),
        None if item.due.is_some() && *is_dump => "; the next one waits for a running task or its target".to_owned(),
        None if item.due.is_some() => "; the next one waits for its node or its target".to_owned(),
        None if item.unchanged.is_some() => ", and no task has run since".to_owned(),
        None => item.warning.as_ref().map(|warning| format!(", but {warning}")).unwrap_or_default(),
        Some(failure) => {
            let again = match item.retry_at {
                Some(next) if next > now && item.attempt.is_none() => format!("; trying again in {}", between(now, next)),
                _ if item.attempt.is_some() || item.due.is_some() => "; trying again".to_owned(),
                _ => String::new(),
            };
            format!(". The last attempt failed {}: {}{again}", ago(failure.at, now), failure.text)
        }
    };
    format!("  Backup of {name}: {last}{state}")
}

/// Describes the times to which a volume can return, and what the loss of all hosts would cost if that is more than usual.
fn history(BackupStatus { name, item, history_obstacle, .. }: &BackupStatus, now: Time) -> Option<String> {
    let text = match (&item.history_failure, history_obstacle) {
        (Some(failure), _) => format!("the changes since {} are not in the target: {}", ago(failure.at, now), failure.text),
        (None, Some(cause)) => format!("none, because it {}", skep_plan::status::periodic_cause(cause)),
        (None, None) => format!("any second since {} can be restored", ago(item.history?.start(now), now)),
    };
    Some(format!("  History of {name}: {text}"))
}

/// Describes the latest proof, or else the first one.
fn proof(BackupStatus { name, item, .. }: &BackupStatus, now: Time) -> Option<String> {
    let text = match (&item.proof, item.proof_due) {
        (Some(proof), _) => format!("{}, {}", ago(proof.at, now), proof.outcome),
        (None, Some(due)) if due > now => format!("the first one begins in {}", between(now, due)),
        (None, due) => due.map(|_due| "the first one is due".to_owned())?,
    };
    Some(format!("  Proof of {name}: {text}"))
}

fn first_backup(gaps: &Gaps) -> Option<String> {
    let volume = gaps.awaits_first.as_ref()?;
    Some(format!("{volume} has no backup before the first scheduled one. To make one now: skep volume backup {volume}"))
}

/// Returns the warnings about the data of a new or changed service that its protection leaves out.
#[must_use]
pub fn backup_warnings(service: &Service) -> Vec<String> {
    let (name, gaps) = (&service.spec.name, Gaps::of(service));
    let mut all: Vec<String> = gaps.not_backed_up.iter().map(|text| format!("not in the backups of {name}: {text}")).collect();
    all.extend(first_backup(&gaps));
    // The plan of `skep up` names these.
    if !service.spec.task.container.labels.contains_key(COMPOSE_LABEL) {
        all.extend(lacks(name, &gaps));
    }
    all
}

/// Returns the lines about the backups of a service. There are none for services without a schedule for them.
pub(crate) fn lines(status: &ServiceStatus, now: Time) -> Vec<String> {
    let Some(backups) = &status.backups else { return Vec::new() };
    let mut lines = Vec::new();
    for backup in &backups.items {
        lines.push(line(backup, now));
        let of_target =
            backup.problems.iter().find(|one| matches!(one.reason, Reason::BackupOnHolder | Reason::BackupUnconfirmed));
        lines.extend(of_target.map(|one| format!("    But {}: {}", one.text, one.remedy.as_deref().unwrap_or_default())));
        lines.extend(history(backup, now));
        lines.extend(proof(backup, now));
    }
    lines.extend(status.gaps.not_backed_up.iter().map(|text| format!("  Not in the backups: {text}")));
    lines.extend(first_backup(&status.gaps).map(|text| format!("  {text}")));
    // After a failure, the next attempt has its own time.
    if backups.items.is_empty() || backups.items.iter().any(|backup| backup.item.retry_at.is_none()) {
        let zone = backups.zone.as_deref().unwrap_or("UTC");
        lines.extend(backups.next.map(|next| format!("  Next backup {}", next_time(next, zone, now))));
    }
    lines
}

#[cfg(test)]
mod tests {
    use skep_plan::status::{Backups, Problem};
    use skep_types::backup::{BackupAttempt, BackupFailure, BackupItem, LastBackup};
    use skep_types::schedule::NextRun;
    use skep_types::{MoveId, NodeId};

    use super::*;
    use crate::testing::*;

    fn with(item: BackupItem, problems: Vec<Problem>) -> Vec<String> {
        let items = vec![BackupStatus { name: "pg".to_owned(), item, problems, ..BackupStatus::default() }];
        let next = Some(NextRun { at: at("2026-12-20T03:00:00Z"), offset: 0 });
        let backups = Some(Backups { items, next, ..Backups::default() });
        lines(&ServiceStatus { backups, ..ServiceStatus::default() }, at("2026-12-19T15:00:00Z"))
    }

    #[test]
    fn gaps_are_named() {
        let gaps = Gaps { not_backed_up: vec!["/up is x".to_owned()], awaits_first: Some("pg".to_owned()), ..Gaps::default() };
        let why = lines(&ServiceStatus { gaps, backups: Some(Backups::default()), ..ServiceStatus::default() }, Time(1));
        assert_eq!(why[0], "  Not in the backups: /up is x");
        assert!(why[1].ends_with("To make one now: skep volume backup pg"), "{why:?}");
    }

    #[test]
    fn age_of_the_last_backup_and_failures_are_described() {
        let of = |item| with(item, Vec::new());
        let last = Some(LastBackup { at: at("2026-12-19T03:00:00Z"), node: NodeId(1), size: 0, sent: 0 });
        let fine = BackupItem { last, ..BackupItem::default() };
        let expected = ["  Backup of pg: the last one is from 12 hours ago", "  Next backup at 03:00 UTC, in 12 hours"];
        assert_eq!(of(fine.clone()), expected);
        let attempt = Some(BackupAttempt { id: MoveId(1), node: NodeId(1), since: Time(1), is_unlocked: false });
        let first = BackupItem { attempt, due: Some(Time(1)), ..BackupItem::default() };
        assert_eq!(of(first)[0], "  Backup of pg: there is none yet; one is being made");
        let failure = Some(BackupFailure { at: at("2026-12-19T14:58:00Z"), text: "node1: full".to_owned() });
        assert_eq!(
            of(BackupItem { failure, due: Some(Time(1)), retry_at: Some(at("2026-12-19T15:05:00Z")), ..fine.clone() }),
            [
                "  Backup of pg: the last one is from 12 hours ago. The last attempt failed 2 minutes ago: node1: full; trying again in 5 minutes"
            ]
        );
        let warning = Some("its command has printed: x".to_owned());
        assert!(of(BackupItem { warning, ..fine.clone() })[0].ends_with("ago, but its command has printed: x"));
        let problem = Problem { remedy: Some("y".to_owned()), ..Problem::new("pg", Reason::BackupOnHolder, "x".to_owned()) };
        assert_eq!(with(fine, vec![problem])[1], "    But x: y");
        assert_eq!(lines(&ServiceStatus::default(), Time(1)), [""; 0]);
    }
}
