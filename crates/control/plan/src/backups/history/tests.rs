//! The reports that make a backup due.

use skep_types::JournalId;
use skep_types::backup::LastBackup;
use skep_types::volume_history::HistoryMark;

use super::*;

fn second(number: u64) -> Time {
    Time::from_unix_seconds(number)
}

fn item(size: u64) -> BackupItem {
    let history = Some(History { mark: HistoryMark { id: JournalId(1), position: 1000 }, since: second(1) });
    BackupItem { last: Some(LastBackup { at: second(1), node: NodeId(1), size, sent: 0 }), history, ..BackupItem::default() }
}

fn recording(journal: u128, changes: u64) -> HistoryReport {
    HistoryReport {
        end: Some(HistoryMark { id: JournalId(journal), position: 1000 + changes }),
        can_record: true,
        ..HistoryReport::default()
    }
}

#[test]
fn backup_is_due_when_the_changes_outweigh_the_files() {
    let is_due = |size, changes, at| note(&mut item(size), &recording(1, changes), second(at));
    assert!(is_due(0, FEW + 1, 901) && is_due(4 * FEW, 4 * FEW + 1, 901));
    assert!(!is_due(0, FEW, 86_400) && !is_due(4 * FEW, 4 * FEW, 86_400) && !is_due(0, 99 * FEW, 900));
}

#[test]
fn history_that_has_ended_needs_a_backup_if_another_can_begin() {
    let mounted = HistoryReport { can_record: true, ..HistoryReport::default() };
    for (report, expected) in [(recording(2, 0), true), (mounted.clone(), true), (HistoryReport::default(), false)] {
        let mut state = item(0);
        assert_eq!((note(&mut state, &report, second(11)), state.history), (expected, None), "{report:?}");
    }
    assert!(!note(&mut item(0), &mounted, second(10)));
    // The user may still want to restore the files of another swarm.
    assert!(!note(&mut BackupItem::default(), &mounted, second(9999)));
    let failed = BackupItem { failure: Some(BackupFailure { at: second(100), text: String::new() }), ..item(0) };
    assert_eq!([699, 700].map(|at| note(&mut failed.clone(), &mounted, second(at))), [false, true]);
}

#[test]
fn failure_keeps_its_first_time_until_it_ends() {
    let mut state = item(0);
    for (at, expected) in [(Some(5), Some(5)), (Some(9), Some(5)), (None, None)] {
        let failure = at.map(|at| BackupFailure { at: second(at), text: "away".to_owned() });
        note(&mut state, &HistoryReport { failure, ..recording(1, 0) }, second(99));
        assert_eq!(state.history_failure.as_ref().map(|failure| failure.at), expected.map(second));
    }
}

#[test]
fn history_that_keeps_ending_gets_ever_fewer_backups_and_is_reported() {
    let mounted = HistoryReport { can_record: true, ..HistoryReport::default() };
    let mut state = BackupItem { history_attempts: 4, ..item(0) };
    assert_eq!([160, 161].map(|at| note(&mut state, &mounted, second(at))), [false, true]);
    assert!(state.history_failure.is_some());
    let mut state = BackupItem { history_attempts: 4, ..item(0) };
    let attempts = [300, 301].map(|at| (note(&mut state, &recording(1, 0), second(at)), state.history_attempts));
    assert_eq!(attempts, [(false, 4), (false, 0)]);
}

#[test]
fn history_reaches_back_only_as_far_as_the_managers_have_followed_it() {
    let new = StoredBackup { time: second(50), history: item(0).history, ..StoredBackup::default() };
    let since = |item: &BackupItem| after_backup(item, &new).history.map(|history| history.since);
    assert_eq!([since(&item(0)), since(&BackupItem::default())], [Some(second(1)), Some(second(50))]);
}
