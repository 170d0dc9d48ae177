//! Retention over schedules, mistakes and clocks.

use proptest::prelude::*;

use super::*;

const HOUR: i64 = 3600;
const DAY: i64 = 24 * HOUR;
/// 1 January 2026, 03:00.
const FIRST: i64 = 1_767_236_400;

fn rules(text: &str) -> Retention {
    text.parse().expect("valid")
}

/// A target with the backups of one volume, each with its true time.
#[derive(Default)]
struct Target(Vec<(i64, Backup)>);

impl Target {
    /// Adds a backup at a true time, and deletes others by its rules and its clock. Returns these.
    fn add(&mut self, at: i64, mut backup: Backup) -> Vec<(i64, Backup)> {
        let (keep, now): (Keep, i64) = (backup.keep.parse().expect("valid"), backup.time);
        backup.follows = self.0.iter().map(|(_, other)| other.time).max();
        self.0.push((at, backup));
        let kept = self.kept(&keep, now);
        self.0.extract_if(.., |(_, backup)| !kept.contains(&(backup.origin.clone(), backup.time))).collect()
    }

    fn kept(&self, keep: &Keep, now: i64) -> BTreeSet<(String, i64)> {
        keep.among(&Vec::from_iter(self.0.iter().map(|(_, backup)| backup)), now)
    }

    /// Makes a backup in each of these days.
    fn nightly(&mut self, days: std::ops::Range<i64>, keep: &str) {
        for time in days.map(|day| FIRST + day * DAY) {
            self.add(time, Backup { time, keep: keep.to_owned(), ..Backup::default() });
        }
    }

    fn days(&self) -> Vec<i64> {
        self.0.iter().map(|(at, _)| (at - FIRST) / DAY).collect()
    }
}

/// The way to the next backup.
#[derive(Debug, Clone)]
struct Step {
    /// Number of periods since the last one. More than one is an outage.
    periods: i64,
    is_manual: bool,
    /// The volume has started empty.
    is_new_origin: bool,
    keep: &'static str,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let periods = prop_oneof![30 => Just(1), 1 => 2..200_i64];
    let keep = prop_oneof![8 => Just("7d 4w 12m"), 1 => Just("1d"), 1 => Just("1h")];
    let step = (periods, prop::bool::weighted(0.1), prop::bool::weighted(0.02), keep);
    let step = step.prop_map(|(periods, is_manual, is_new_origin, keep)| Step { periods, is_manual, is_new_origin, keep });
    prop::collection::vec(step, 1..80)
}

fn periods() -> impl Strategy<Value = i64> {
    prop::sample::select(vec![60, HOUR, 5 * HOUR, DAY, 7 * DAY])
}

/// Makes the backups with a clock that is wrong by `error(number)`. Calls `check` with the true time and each deleted backup.
fn live(period: i64, steps: &[Step], error: impl Fn(usize) -> i64, mut check: impl FnMut(i64, i64, &Backup)) {
    let (mut target, mut at, mut origin) = (Target::default(), FIRST, 0);
    for (number, step) in steps.iter().enumerate() {
        at += step.periods * period;
        origin += u32::from(step.is_new_origin);
        let (time, keep) = (at + error(number), step.keep.to_owned());
        let backup = Backup { time, keep, origin: origin.to_string(), is_manual: step.is_manual, ..Backup::default() };
        target.add(at, backup).iter().for_each(|(made, deleted)| check(at, *made, deleted));
    }
}

proptest! {
    #[test]
    fn young_backups_stay_while_a_clock_is_wrong_and_afterwards(
        period in periods(),
        steps in steps(),
        (from, length) in (0..80_usize, 0..40_usize),
        error in prop_oneof![-5 * DAY..5 * DAY, -4000 * DAY..4000 * DAY],
    ) {
        let error = |number: usize| if (from..from + length).contains(&number) { error } else { 0 };
        live(period, &steps, error, |now, made, deleted| {
            assert!(now - made > if deleted.is_manual { 7 * DAY } else { 48 * HOUR }, "{deleted:?} at {now}");
        });
    }

    #[test]
    fn last_backup_before_any_mistake_stays_for_48_hours_after_it(period in periods(), steps in steps()) {
        let times = steps.iter().scan(FIRST, |at, step| {
            *at += step.periods * period;
            Some(*at)
        });
        let times = Vec::from_iter(times);
        live(period, &steps, |_| 0, |now, made, _| {
            // The latest mistake that it undoes was made just before the next backup.
            let next = times.iter().find(|time| **time > made).expect("the newest one stays");
            assert!(now - next > 48 * HOUR, "{made} at {now}");
        });
    }
}

#[test]
fn old_backups_are_thinned_out() {
    let mut target = Target::default();
    for time in (0..10 * 24).map(|hour| FIRST + hour * HOUR) {
        target.add(time, Backup { time, keep: "7d".to_owned(), ..Backup::default() });
    }
    // Those of 49 hours, and the last ones of the four days before.
    assert_eq!(target.0.len(), 50 + 4);
}

#[test]
fn manual_backup_ends_after_its_week() {
    let mut target = Target::default();
    target.add(FIRST, Backup { time: FIRST, keep: "1d".to_owned(), is_manual: true, ..Backup::default() });
    target.nightly(1..9, "1d");
    assert_eq!(target.days(), [0, 5, 6, 7, 8]);
    target.nightly(9..10, "1d");
    assert_eq!(target.days(), [6, 7, 8, 9]);
}

#[test]
fn shorter_rules_apply_only_to_new_backups_unless_they_overrule() {
    let mut target = Target::default();
    target.nightly(0..100, "2d 3m");
    // The ends of February and March.
    assert_eq!(target.days(), [58, 89, 96, 97, 98, 99]);
    target.nightly(100..110, "1d");
    assert_eq!(target.days(), [58, 89, 98, 99, 106, 107, 108, 109]);
    assert_eq!(target.kept(&"1d".parse::<Keep>().expect("valid").overruling(), FIRST + 109 * DAY).len(), 4);
    target.nightly(110..300, "1d");
    assert_eq!(target.days(), [296, 297, 298, 299]);
}

#[test]
fn backup_is_displaced_only_by_an_equal_one() {
    let backup = |time, origin: &str| Backup { time, origin: origin.to_owned(), ..Backup::default() };
    let kept = |backups: &[Backup]| -> Vec<i64> {
        // With these, the others are no longer young.
        let later = [backup(20 * DAY, "z"), backup(40 * DAY, "z")];
        let kept = "1d".parse::<Keep>().expect("valid").among(&Vec::from_iter(backups.iter().chain(&later)), 40 * DAY);
        kept.into_iter().filter(|(origin, _)| origin != "z").map(|(_, time)| time).collect()
    };
    assert_eq!(kept(&[backup(1, ""), backup(2, ""), backup(3, "a"), backup(4, "a"), backup(9 * DAY, "b")]), [2, 4, 9 * DAY]);
    let damaged = |time| Backup { damaged_packs: vec!["pack".to_owned()], ..backup(time, "a") };
    assert_eq!(kept(&[damaged(1), backup(2, "a"), damaged(3), damaged(4)]), [2, 4]);
    let grouped = |time| Backup { group: vec!["log".to_owned()], ..backup(time, "a") };
    assert_eq!(kept(&[backup(1, "a"), grouped(2), grouped(3), backup(4, "a")]), [3, 4]);
    let beside = |time, origin: &str| Backup { partners: [("log".to_owned(), origin.to_owned())].into(), ..grouped(time) };
    assert_eq!(kept(&[beside(1, "full"), beside(2, "full"), beside(3, "empty"), beside(4, "empty")]), [2, 4]);
}

#[test]
fn last_backup_of_each_period_is_kept() {
    // 03:00 and 15:00 of each day in two months.
    let all = Vec::from_iter((0..120).map(|half| Backup { time: FIRST + half * 12 * HOUR, ..Backup::default() }));
    let days = |keep: &str| -> Vec<i64> {
        let kept: BTreeSet<i64> = selected(&rules(keep), &Vec::from_iter(&all)).iter().map(|backup| backup.time).collect();
        kept.iter().map(|time| (time - FIRST) / DAY).collect()
    };
    assert_eq!(days("3h"), [58, 59, 59]);
    assert_eq!(days("3d"), [57, 58, 59]);
    // 31 January, and 1 March as the newest day.
    assert_eq!(days("2d 3m"), [30, 58, 59]);
    // Sundays are the ends of weeks.
    assert_eq!(days("3w"), [45, 52, 59]);
    assert_eq!(days("1y"), [59]);
}
