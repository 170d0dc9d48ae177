//! Which backups to keep. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::str::FromStr;

use jiff::Timestamp;
use jiff::civil::Date;
use jiff::tz::TimeZone;

use crate::repository::Backup;

/// Number of daily, weekly, monthly and yearly backups to keep, such as `7d 4w 12m`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Keep {
    rules: Vec<(char, u32)>,
    /// Number of the newest backups that stay, whatever their times.
    latest: usize,
}

impl FromStr for Keep {
    type Err = io::Error;

    fn from_str(text: &str) -> io::Result<Self> {
        let rules = skep_units::retention::parse(text);
        rules.map(|rules| Self { rules, latest: 1 }).map_err(|text| io::Error::new(io::ErrorKind::InvalidInput, text))
    }
}

/// Returns the day, week, month or year of a date as a number.
fn period(unit: char, date: Date) -> (i16, i16) {
    let month = i16::from(date.month());
    match unit {
        'd' => (date.year(), month * 100 + i16::from(date.day())),
        'w' => {
            let week = date.iso_week_date();
            (week.year(), i16::from(week.week()))
        }
        'm' => (date.year(), month),
        _ => (date.year(), 0),
    }
}

impl Keep {
    /// Keeps some of the newest backups, too.
    #[must_use]
    pub fn with_latest(self, latest: usize) -> Self {
        Self { latest: latest.max(1), ..self }
    }

    /// Returns the origins and times of the backups to keep. Each origin is counted on its own, so an empty volume never displaces
    /// the files that it has replaced. Nor does a damaged backup displace an intact one, or a single backup one of a group. The last
    /// backup before another volume of its group got other files stays with those that were replaced.
    #[must_use]
    pub fn among(&self, backups: &[&Backup]) -> BTreeSet<(String, i64)> {
        let mut series: BTreeMap<(&str, bool, bool), Vec<i64>> = BTreeMap::new();
        for backup in backups {
            for only_intact in BTreeSet::from([false, backup.is_intact()]) {
                for only_groups in BTreeSet::from([false, !backup.group.is_empty()]) {
                    series.entry((&backup.origin, only_intact, only_groups)).or_default().push(backup.time);
                }
            }
        }
        let mut kept = BTreeSet::new();
        for ((origin, ..), times) in series {
            kept.extend(self.choose(&times).into_iter().map(|time| (origin.to_owned(), time)));
        }
        let mut grouped: Vec<&Backup> = backups.iter().copied().filter(|backup| !backup.partners.is_empty()).collect();
        grouped.sort_by_key(|backup| (&backup.origin, backup.time));
        for (last, next) in grouped.iter().zip(grouped.iter().skip(1)).filter(|(last, next)| last.origin == next.origin) {
            if last.partners.iter().any(|(name, origin)| next.partners.get(name).is_some_and(|other| other != origin)) {
                kept.insert((last.origin.clone(), last.time));
            }
        }
        kept
    }

    /// Returns the times of the backups to keep: the last one of each period with a backup. Periods are in UTC. The newest backup is
    /// always kept.
    #[must_use]
    pub fn choose(&self, times: &[i64]) -> BTreeSet<i64> {
        let mut newest_first = times.to_vec();
        newest_first.sort_unstable_by(|a, b| b.cmp(a));
        let mut kept: BTreeSet<i64> = newest_first.iter().take(self.latest).copied().collect();
        for (unit, count) in &self.rules {
            let mut periods = BTreeSet::new();
            for time in &newest_first {
                let at = Timestamp::from_second(*time).unwrap_or_default().to_zoned_datetime(TimeZone::UTC);
                if periods.len() < *count as usize && periods.insert(period(*unit, at.date())) {
                    kept.insert(*time);
                }
            }
        }
        kept
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 86_400;

    #[test]
    fn backup_is_displaced_only_by_an_equal_one() {
        let backup = |time, origin: &str| Backup { time, origin: origin.to_owned(), ..Backup::default() };
        let kept = |backups: &[Backup]| -> Vec<i64> {
            let kept = "1d".parse::<Keep>().expect("valid").among(&backups.iter().collect::<Vec<_>>());
            kept.into_iter().map(|(_, time)| time).collect()
        };
        assert_eq!(
            kept(&[backup(1, ""), backup(2, ""), backup(3, "a"), backup(4, "a"), backup(9 * DAY, "b")]),
            [2, 4, 9 * DAY]
        );
        let damaged = |time| Backup { damaged_packs: vec!["pack".to_owned()], ..backup(time, "a") };
        assert_eq!(kept(&[damaged(1), backup(2, "a"), damaged(3), damaged(4)]), [2, 4]);
        let grouped = |time| Backup { group: vec!["log".to_owned()], ..backup(time, "a") };
        assert_eq!(kept(&[backup(1, "a"), grouped(2), grouped(3), backup(4, "a")]), [3, 4]);
        let beside = |time, origin: &str| Backup { partners: [("log".to_owned(), origin.to_owned())].into(), ..grouped(time) };
        assert_eq!(kept(&[beside(1, "full"), beside(2, "full"), beside(3, "empty"), beside(4, "empty")]), [2, 4]);
    }

    #[test]
    fn last_backup_of_each_period_is_kept() {
        // 1 January 2026, 03:00 and 15:00, and each day of the following two months.
        let first = 1_767_236_400;
        let times: Vec<i64> = (0..60).flat_map(|day| [first + day * DAY, first + day * DAY + 12 * 3600]).collect();
        let days = |keep: &str| -> Vec<i64> {
            let kept = keep.parse::<Keep>().expect("valid").choose(&times);
            kept.iter().map(|time| (time - first) / DAY).collect()
        };
        assert_eq!(days("3d"), [57, 58, 59]);
        // 31 January, and 1 March as the newest day.
        assert_eq!(days("2d 3m"), [30, 58, 59]);
        // Sundays are the ends of weeks.
        assert_eq!(days("3w"), [45, 52, 59]);
        assert_eq!(days("1y"), [59]);
        assert_eq!("1y".parse::<Keep>().expect("valid").with_latest(3).choose(&[1, 2, 3, 4]), [2, 3, 4].into());
    }
}
