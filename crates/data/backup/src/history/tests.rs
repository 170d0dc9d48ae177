//! The choice among segments: which continue a backup, and which stay.

use std::time::Duration;

use proptest::prelude::*;
use skep_types::JournalId;

use super::*;

fn hour(number: u64) -> Time {
    Time(1).after(Duration::from_hours(number))
}

fn mark(journal: u128, position: u64) -> HistoryMark {
    HistoryMark { id: JournalId(journal), position }
}

/// Returns a journal with a segment of one byte for each of these hours, whose position is the hour.
fn journal(id: u128, hours: impl Iterator<Item = u64>) -> impl Iterator<Item = HistorySegment> {
    let name = move |at| format!("{}-{at}-1-{}-00", JournalId(id), hour(at + 1).0);
    hours.map(move |at| HistorySegment::of(name(at), Some(100)).expect("a name"))
}

fn backup(journal: u128, at: u64, origin: &str) -> Backup {
    let history = Some(HistoryBase { mark: mark(journal, at), time: hour(at), names: String::new() });
    Backup { history, origin: origin.to_owned(), ..Backup::default() }
}

fn kept(segments: &Segments, backups: &[Backup], free: Option<u64>, now: u64) -> Vec<u64> {
    segments.kept(&Vec::from_iter(backups), free, hour(now)).into_iter().map(|start| start.position).collect()
}

#[test]
fn history_of_a_backup_ends_at_the_first_gap() {
    let segments: Segments = journal(1, [0, 1, 2, 2, 4].into_iter()).chain(journal(2, 3..4)).collect();
    assert_eq!(Vec::from_iter(segments.after(&backup(1, 1, "")).map(|segment| segment.time)), [hour(2), hour(3)]);
    assert_eq!(segments.after(&backup(1, 3, "")).count() + segments.after(&Backup::default()).count(), 0);
}

#[test]
fn other_names_are_no_segments() {
    for name in ["", "a-1-1-1", "a-1-0-1-00", "a-x-1-1-00", "a-1-1-1-00-00", "!-1-1-1-00"] {
        assert_eq!(HistorySegment::of(name.to_owned(), None), None, "{name}");
    }
}

#[test]
fn last_changes_of_lost_files_stay_with_their_backup() {
    let segments: Segments = journal(1, 0..4).chain(journal(2, 10..12)).chain(journal(3, 20..21)).collect();
    let backups = [backup(1, 0, "lost"), backup(1, 2, "lost"), backup(2, 10, "new"), backup(3, 20, "new")];
    assert_eq!(kept(&segments, &backups, None, 99), [2, 3, 20]);
}

#[test]
fn window_shrinks_before_a_directory_fills() {
    let segments: Segments = journal(1, 0..6).collect();
    let backups = [0, 2, 4].map(|at| backup(1, at, ""));
    assert_eq!(kept(&segments, &backups, Some(1800), 6), [0, 1, 2, 3, 4, 5]);
    assert_eq!(kept(&segments, &backups, Some(1700), 6), [2, 3, 4, 5]);
    assert_eq!(kept(&segments, &backups, Some(0), 6), [4, 5]);
}

proptest! {
    #[test]
    fn each_hour_of_the_last_day_stays_reachable(hours in prop::collection::btree_set(0..100u64, 1..12), now in 100..130u64) {
        let backups = Vec::from_iter(hours.iter().map(|at| backup(1, *at, "")));
        let stays = kept(&journal(1, 0..now).collect(), &backups, None, now);
        let left: Segments = journal(1, stays.iter().copied()).collect();
        for at in now - 24..now {
            if let Some(base) = backups.iter().rfind(|backup| backup.moment() <= hour(at)) {
                prop_assert!(left.after(base).any(|segment| segment.time > hour(at)), "{at}");
            }
        }
        let oldest_needed = hours.iter().rfind(|at| **at <= now - 24).or(hours.first());
        prop_assert_eq!(stays.first(), oldest_needed);
    }
}
