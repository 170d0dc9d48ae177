//! Which backups to keep. Pure.
//!
//! A backup stays if any of these applies:
//!
//! - It is young. So no backup, whatever its content, takes away the state before a recent mistake.
//! - The present rules, such as `7d 4w`, select it.
//! - The rules under which it was made select it, and still reach back to it. So no change of a label deletes backups.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::str::FromStr;

use jiff::Timestamp;
use jiff::tz::TimeZone;
use skep_units::retention::{Period, Retention};

use crate::repository::Backup;

/// Seconds for which each backup stays: a mistake is often noticed only on the next day. Unchanged blocks cost nothing.
const YOUNG: i64 = 48 * 3600;
/// The same for a backup that a user has requested, usually before a risky change.
const YOUNG_MANUAL: i64 = 7 * 86_400;

/// Number of hourly, daily, weekly, monthly and yearly backups to keep, such as `7d 4w 12m`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Keep {
    rules: Retention,
    /// The rules under which the backups were made do not count.
    overrules: bool,
}

impl FromStr for Keep {
    type Err = io::Error;

    fn from_str(text: &str) -> io::Result<Self> {
        let rules = text.parse().map_err(|text: String| io::Error::new(io::ErrorKind::InvalidInput, text))?;
        Ok(Self { rules, overrules: false })
    }
}

impl Keep {
    /// Applies these rules also to backups that were made under longer ones. Only for an administrator's command.
    #[must_use]
    pub fn overruling(self) -> Self {
        Self { overrules: true, ..self }
    }

    /// Returns the origins and times of the backups to keep. `now` is in seconds since 1970.
    #[must_use]
    pub fn among(&self, backups: &[&Backup], now: i64) -> BTreeSet<(String, i64)> {
        // Backups from the future stay, and must not use up the periods of the others.
        let (past, future): (Vec<&Backup>, Vec<&Backup>) = backups.iter().copied().partition(|backup| backup.time <= now);
        let ages = ages(&past, now);
        let age = |backup: &Backup| ages.get(&made_at(backup, now)).copied().unwrap_or_default();
        let is_young = |backup: &&Backup| age(backup).seconds <= if backup.is_manual { YOUNG_MANUAL } else { YOUNG };
        // Only the backup after a pause records it.
        let pauses: BTreeSet<i64> = past.iter().copied().filter(is_young).map(|backup| age(backup).pause_end).collect();
        let mut kept = future;
        kept.extend(past.iter().copied().filter(|backup| is_young(backup) || pauses.contains(&made_at(backup, now))));
        kept.extend(selected(&self.rules, &past));
        kept.extend(before_other_partners(backups));
        if !self.overrules {
            let mut by_rules: BTreeMap<&str, Vec<&Backup>> = BTreeMap::new();
            past.iter().copied().for_each(|backup| by_rules.entry(&backup.keep).or_default().push(backup));
            for (text, made) in by_rules {
                if let Ok(former) = text.parse::<Retention>() {
                    kept.extend(selected(&former, &made).into_iter().filter(|backup| age(backup).seconds <= former.span()));
                }
            }
        }
        kept.into_iter().map(|backup| (backup.origin.clone(), backup.time)).collect()
    }
}

/// Returns the time of a backup, or that of its predecessor if it was made with a clock that was behind.
fn made_at(backup: &Backup, now: i64) -> i64 {
    backup.follows.filter(|time| *time <= now).map_or(backup.time, |time| time.max(backup.time))
}

/// The age of a backup. The longest pause since then does not count: it may be the jump of a clock, an outage, or the time in which a
/// mistake was made.
#[derive(Debug, Clone, Copy, Default)]
struct Age {
    seconds: i64,
    /// Time of the backup after that pause.
    pause_end: i64,
}

/// Returns the age for the time of each backup.
fn ages(backups: &[&Backup], now: i64) -> BTreeMap<i64, Age> {
    // A gap that retention has left is no pause, so each time has that of the predecessor, if it is known.
    let mut times: BTreeMap<i64, Option<i64>> = BTreeMap::new();
    for backup in backups {
        let previous = backup.follows.filter(|time| *time <= backup.time);
        times.entry(made_at(backup, now)).and_modify(|known| *known = previous.min(*known)).or_insert(previous);
    }
    let mut ages = BTreeMap::new();
    let (mut longest, mut pause_end) = (0, now);
    let (mut next, mut before_next) = (now, None);
    for (time, previous) in times.into_iter().rev() {
        let pause = next.saturating_sub(before_next.map_or(time, |before: i64| before.max(time)));
        if pause > longest {
            (longest, pause_end) = (pause, next);
        }
        ages.insert(time, Age { seconds: now.saturating_sub(time).saturating_sub(longest), pause_end });
        (next, before_next) = (time, previous);
    }
    ages
}

/// Returns the backups that rules select. Each origin is counted on its own, so an empty volume never displaces the files that it has
/// replaced. Nor does a damaged backup displace an intact one, or a single backup one of a group.
fn selected<'a>(rules: &Retention, backups: &[&'a Backup]) -> Vec<&'a Backup> {
    let mut series: BTreeMap<(&str, bool, bool), Vec<&Backup>> = BTreeMap::new();
    for backup in backups.iter().copied() {
        for only_intact in BTreeSet::from([false, backup.is_intact()]) {
            for only_groups in BTreeSet::from([false, !backup.group.is_empty()]) {
                series.entry((&backup.origin, only_intact, only_groups)).or_default().push(backup);
            }
        }
    }
    let mut kept = Vec::new();
    for mut newest_first in series.into_values() {
        newest_first.sort_by_key(|backup| std::cmp::Reverse(backup.time));
        for (period, count) in rules.counts() {
            let mut seen = BTreeSet::new();
            let last_of_each = newest_first.iter().copied().filter(|backup| seen.insert(number(period, backup.time)));
            kept.extend(last_of_each.take(count as usize));
        }
    }
    kept
}

/// Returns the numbers of the hour, day, week, month or year of a time, in UTC.
fn number(period: Period, time: i64) -> (i16, i16) {
    let at = Timestamp::from_second(time).unwrap_or_default().to_zoned_datetime(TimeZone::UTC);
    match period {
        Period::Hour => (at.year(), at.day_of_year() * 24 + i16::from(at.hour())),
        Period::Day => (at.year(), at.day_of_year()),
        Period::Week => {
            let week = at.date().iso_week_date();
            (week.year(), i16::from(week.week()))
        }
        Period::Month => (at.year(), i16::from(at.month())),
        Period::Year => (at.year(), 0),
    }
}

/// Returns the last backups before another volume of their group got other files. They stay with those that were replaced.
fn before_other_partners<'a>(backups: &[&'a Backup]) -> Vec<&'a Backup> {
    let mut grouped: Vec<&Backup> = backups.iter().copied().filter(|backup| !backup.partners.is_empty()).collect();
    grouped.sort_by_key(|backup| (&backup.origin, backup.time));
    let has_changed = |last: &Backup, next: &Backup| {
        last.origin == next.origin
            && last.partners.iter().any(|(name, origin)| next.partners.get(name).is_some_and(|other| other != origin))
    };
    grouped.windows(2).filter(|pair| has_changed(pair[0], pair[1])).map(|pair| pair[0]).collect()
}
