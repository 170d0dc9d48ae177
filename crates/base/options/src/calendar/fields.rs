//! The five fields of a crontab: minute, hour, day of the month, month and day of the week. All times are local, in seconds since 1970.

use skep_units::cron;
use skep_units::date::calendar_day;

use super::fixed_number;

const DAY: i64 = 86_400;
const MONTHS: &[&str] = &["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
const WEEKDAYS: &[&str] = &["sun", "mon", "tue", "wed", "thu", "fri", "sat"];
/// Signs for all values of a field.
const ANY: [char; 2] = ['*', '?'];
/// Most days of each month.
const LONGEST: [u32; 12] = [31, 29, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];

/// A kind of field.
struct Field {
    name: &'static str,
    min: u32,
    max: u32,
    /// Number of different values, and highest step.
    count: u32,
    /// Highest value of `H`. Every month has 28 days.
    max_hash: u32,
    /// Names of the values, starting with `min`.
    names: &'static [&'static str],
}

const MINUTE: Field = Field { name: "minute", min: 0, max: 59, count: 60, max_hash: 59, names: &[] };
const HOUR: Field = Field { name: "hour", min: 0, max: 23, count: 24, max_hash: 23, names: &[] };
const DAY_OF_MONTH: Field = Field { name: "day of the month", min: 1, max: 31, count: 31, max_hash: 28, names: &[] };
const MONTH: Field = Field { name: "month", min: 1, max: 12, count: 12, max_hash: 12, names: MONTHS };
/// Both 0 and 7 are Sunday.
const DAY_OF_WEEK: Field = Field { name: "day of the week", min: 0, max: 7, count: 7, max_hash: 6, names: WEEKDAYS };

/// Sets of permitted values, one bit for each.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Fields {
    minutes: u64,
    hours: u64,
    days: u64,
    months: u64,
    weekdays: u64,
    /// Neither field for the day begins with `*`: a match of either is enough.
    is_either_day: bool,
    /// The hour begins with `*`.
    is_any_hour: bool,
}

impl Field {
    /// Reads a value: a number or a name.
    fn value(&self, text: &str) -> Result<u32, String> {
        let named = self.names.iter().zip(self.min..).find(|(name, _)| name.eq_ignore_ascii_case(text));
        let number = text.parse().ok().filter(|_| text.bytes().all(|b| b.is_ascii_digit()));
        let value = named.map(|(_, value)| value).or(number).filter(|value| (self.min..=self.max).contains(value));
        value.ok_or_else(|| format!("invalid {} {text}: must be between {} and {}", self.name, self.min, self.max))
    }

    /// Reads a range such as `1-5`.
    fn range(&self, text: &str) -> Result<(u32, u32), String> {
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        let (first, mut last) = (self.value(first)?, self.value(last)?);
        if last == 0 && self.max == 7 && first > 0 {
            // Sunday ends a week, as in `sat-sun`.
            last = 7;
        }
        match first <= last {
            true => Ok((first, last)),
            false => Err(format!("invalid {} {text}: the first value is above the last one", self.name)),
        }
    }

    /// Reads one part of a list, such as `*/5`, `1-5`, `H` or `H(0-29)/10`.
    fn part(&self, text: &str, hash: u32) -> Result<u64, String> {
        let (values, step) = match text.split_once('/') {
            None => (text, None),
            Some((values, step)) => {
                let valid = step.parse().ok().filter(|step| (1..=self.count).contains(step));
                let error = || format!("invalid {} {text}: the step must be between 1 and {}", self.name, self.count);
                (values, Some(valid.ok_or_else(error)?))
            }
        };
        let (first, last) = if matches!(values, "*" | "?") {
            (self.min, self.max)
        } else if let Some(range) = values.strip_prefix(['H', 'h']) {
            let range = match range.strip_prefix('(').and_then(|range| range.strip_suffix(')')) {
                Some(range) => self.range(range)?,
                None if range.is_empty() => (self.min, self.max_hash),
                None => return Err(format!("invalid {} {text}: use H or H(0-5)", self.name)),
            };
            let count = step.unwrap_or(range.1 - range.0 + 1).min(range.1 - range.0 + 1);
            let first = range.0 + hash % count;
            (first, if step.is_some() { range.1 } else { first })
        } else {
            let (first, last) = self.range(values)?;
            // An open range of weekdays ends with Saturday: Sunday is the start of the week.
            (first, if step.is_some() && !values.contains('-') { last.max(self.min + self.count - 1) } else { last })
        };
        let step = usize::try_from(step.unwrap_or(1)).unwrap_or(1);
        Ok((first..=last).step_by(step).fold(0, |set, value| set | 1 << value))
    }

    fn parse(&self, text: &str, name: &str) -> Result<u64, String> {
        // Half of the bits are enough for the few values of a field.
        let hash = fixed_number(name, self.name) as u32;
        text.split(',').try_fold(0, |set, part| Ok(set | self.part(part, hash)?))
    }
}

fn has(set: u64, value: i64) -> bool {
    set >> value & 1 == 1
}

impl Fields {
    /// Reads the fields. `name` determines the value of `H`.
    pub(super) fn parse(text: &str, name: &str) -> Result<Self, String> {
        let parts: Vec<&str> = text.split_whitespace().collect();
        let [minute, hour, day, month, weekday] = parts.as_slice() else {
            let hint = match (parts.len(), cron::translate(text)) {
                (6, Some(times)) => format!(". Seconds are not supported: if the first field is for seconds, write {times:?}"),
                (6, None) => ". Seconds are not supported: use an interval, such as \"every 10s\"".to_owned(),
                _ => String::new(),
            };
            return Err(format!(
                "five fields are needed (minute, hour, day of the month, month, day of the week), not {}{hint}",
                parts.len()
            ));
        };
        let weekdays = DAY_OF_WEEK.parse(weekday, name)?;
        let fields = Self {
            minutes: MINUTE.parse(minute, name)?,
            hours: HOUR.parse(hour, name)?,
            days: DAY_OF_MONTH.parse(day, name)?,
            months: MONTH.parse(month, name)?,
            weekdays: weekdays | weekdays >> 7,
            is_either_day: !day.starts_with(ANY) && !weekday.starts_with(ANY),
            is_any_hour: hour.starts_with(ANY),
        };
        let occurs =
            (1..=12).zip(LONGEST).any(|(month, days)| has(fields.months, month) && fields.days & ((2 << days) - 1) > 0);
        if occurs || fields.is_either_day { Ok(fields) } else { Err("this date never occurs".to_owned()) }
    }

    /// True if the same time passes between two runs, whatever happens to the clock.
    pub(super) fn follows_actual_clock(&self) -> bool {
        self.is_any_hour
    }

    /// `day` is the number of days since 1970-01-01, which was a Thursday.
    fn has_day(&self, day: i64) -> bool {
        let (_, month, of_month) = calendar_day(day);
        let (days, weekdays) = (has(self.days, of_month), has(self.weekdays, (day + 4).rem_euclid(7)));
        has(self.months, month) && if self.is_either_day { days || weekdays } else { days && weekdays }
    }

    fn has_minute(&self, minute: i64) -> bool {
        has(self.hours, minute / 60) && has(self.minutes, minute % 60)
    }

    /// Returns the latest match in a period.
    pub(super) fn latest(&self, until: i64, from: i64) -> Option<i64> {
        let last = until.div_euclid(DAY);
        let day = (from.div_euclid(DAY)..=last).rev().find(|day| {
            let end = if *day == last { until.rem_euclid(DAY) / 60 } else { 1_439 };
            self.has_day(*day) && (0..=end).any(|minute| self.has_minute(minute))
        })?;
        let end = if day == last { until.rem_euclid(DAY) / 60 } else { 1_439 };
        let minute = (0..=end).rev().find(|minute| self.has_minute(*minute))?;
        Some(day * DAY + minute * 60).filter(|found| *found >= from)
    }

    /// Returns the first match in a period.
    pub(super) fn first(&self, from: i64, until: i64) -> Option<i64> {
        // Matches are at the start of a minute.
        let from = from + (-from).rem_euclid(60);
        let first = from.div_euclid(DAY);
        let start = |day: i64| if day == first { from.rem_euclid(DAY) / 60 } else { 0 };
        let matches = |day: i64| (start(day)..1_440).find(|minute| self.has_minute(*minute));
        let found = (first..=until.div_euclid(DAY))
            .find_map(|day| if self.has_day(day) { matches(day).map(|minute| day * DAY + minute * 60) } else { None });
        found.filter(|found| *found <= until)
    }
}
