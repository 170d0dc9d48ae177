//! Times of scheduled jobs: reads expressions such as `0 3 * * *`, and finds the latest and the next time that matches.
//!
//! Jobs with a fixed hour follow a clock that is never put back. If their time falls into a skipped hour, they run right after the gap; if
//! an hour occurs twice, its first occurrence counts. Jobs with `*` or `*/n` as the hour follow the actual clock, so that the same
//! time passes between their runs.

mod fields;

use std::hash::Hasher;
use std::time::Duration;

use skep_types::Time;
use skep_types::digest::Fnv;
use skep_types::schedule::OffsetChange;
use skep_units::cron::{self, MIN_INTERVAL};
use skep_units::duration;

use fields::Fields;

/// Period in which matching dates are searched: the longest time between two 29 February that are the same day of the week.
const SEARCHED: i64 = 40 * 366 * 86_400;

/// Times at which a job is due.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Calendar(Kind);

#[derive(Debug, Clone, PartialEq, Eq)]
enum Kind {
    /// Multiples of this duration since 1970-01-01T00:00:00Z.
    Every(Duration),
    Fields(Fields),
}

/// A period in which the offset of a time zone does not change, in seconds.
struct Period {
    start: i64,
    /// First second after the period.
    end: i64,
    offset: i64,
}

impl Period {
    /// Returns the time that a local clock shows.
    fn local(&self, at: i64) -> i64 {
        at.clamp(self.start, self.end - 1) + self.offset
    }
}

/// Splits time into periods with equal offsets.
fn periods(zone: &[OffsetChange]) -> Vec<Period> {
    // Far outside of all valid times, but without overflows in sums.
    let (first, last) = (i64::MIN / 2, i64::MAX / 2);
    if zone.is_empty() {
        return vec![Period { start: first, end: last, offset: 0 }];
    }
    let start = |i: usize| if i == 0 { first } else { zone[i].at.unix_seconds() };
    let end = |i: usize| zone.get(i + 1).map_or(last, |next| next.at.unix_seconds());
    zone.iter().enumerate().map(|(i, c)| Period { start: start(i), end: end(i), offset: c.offset.into() }).collect()
}

/// Returns the latest time that a local clock has shown so far.
fn latest_local(periods: &[Period], now: i64) -> i64 {
    periods.iter().filter(|p| p.start <= now).map(|p| p.local(now)).max().unwrap_or(now)
}

/// Returns the first moment at which a local clock shows this time or a later one.
fn first_moment(periods: &[Period], local: i64) -> Option<i64> {
    periods.iter().find(|p| p.end - 1 + p.offset >= local).map(|p| p.start.max(local - p.offset))
}

fn time(seconds: i64) -> Time {
    Time(seconds.saturating_mul(1_000_000_000))
}

impl Calendar {
    /// Reads an expression: five fields as in a crontab, `@daily` and the like, or `every 15m`. `H` stands for a number that depends on
    /// `name`, so that jobs with the same expression run at different times.
    ///
    /// # Errors
    /// Returns a text that names the invalid part.
    pub fn parse(text: &str, name: &str) -> Result<Self, String> {
        let text = text.trim();
        let text = match text.to_ascii_lowercase().as_str() {
            "@yearly" | "@annually" => "0 0 1 1 *",
            "@monthly" => "0 0 1 * *",
            "@weekly" => "0 0 * * 0",
            "@daily" | "@midnight" => "0 0 * * *",
            "@hourly" => "0 * * * *",
            _ => text,
        };
        if let Some(interval) = text.strip_prefix('@').unwrap_or(text).strip_prefix("every ") {
            let interval = duration::parse_positive(interval.trim())
                .map_err(|_| format!("invalid interval {:?}: must be a duration, such as 15m or 1h30m", interval.trim()))?;
            return match interval < MIN_INTERVAL {
                true => Err(format!("the interval must be at least {} seconds", MIN_INTERVAL.as_secs())),
                false => Ok(Self(Kind::Every(interval))),
            };
        }
        if text.starts_with('@') {
            return Err(format!("unknown name {text}: use @hourly, @daily, @weekly, @monthly or @yearly"));
        }
        Fields::parse(text, name).map(|fields| Self(Kind::Fields(fields)))
    }

    /// Reads the expression in a label, like [`Calendar::parse`]. `zone_label` is the label for its time zone.
    ///
    /// # Errors
    /// Returns a text that names the label and the invalid part.
    pub fn of_label(label: &str, zone_label: &str, text: &str, name: &str) -> Result<Self, String> {
        let read = match cron::split_zone(text) {
            (None, times) => Self::parse(times, name),
            (Some(zone), times) => {
                let instead = cron::translate(times).map(|times| format!("{label}={times:?} and ")).unwrap_or_default();
                Err(format!("the time zone has a label of its own: set {instead}{zone_label}={zone}"))
            }
        };
        read.map_err(|e| format!("label {label}={text}: {e}"))
    }

    /// Returns the latest time that is due, `now` at the latest.
    #[must_use]
    pub fn latest(&self, zone: &[OffsetChange], now: Time) -> Option<Time> {
        let fields = match &self.0 {
            Kind::Every(interval) => return Some(Time(now.0 - now.0.rem_euclid(nanoseconds(*interval)))),
            Kind::Fields(fields) => fields,
        };
        let (periods, now) = (periods(zone), now.unix_seconds());
        if !fields.follows_actual_clock() {
            let shown = latest_local(&periods, now);
            return first_moment(&periods, fields.latest(shown, shown - SEARCHED)?).map(time);
        }
        let latest = |p: &Period| {
            let until = p.local(now);
            let from = (p.start + p.offset).max(until - SEARCHED);
            Some(fields.latest(until, from)? - p.offset)
        };
        periods.iter().rev().filter(|p| p.start <= now).find_map(latest).map(time)
    }

    /// Returns the first due time after `now`.
    #[must_use]
    pub fn next(&self, zone: &[OffsetChange], now: Time) -> Option<Time> {
        let fields = match &self.0 {
            Kind::Every(interval) => {
                let interval = nanoseconds(*interval);
                return Some(Time((now.0 - now.0.rem_euclid(interval)).saturating_add(interval)));
            }
            Kind::Fields(fields) => fields,
        };
        let (periods, now) = (periods(zone), now.unix_seconds());
        if !fields.follows_actual_clock() {
            let shown = latest_local(&periods, now);
            return first_moment(&periods, fields.first(shown + 1, shown + SEARCHED)?).map(time);
        }
        let first = |p: &Period| {
            let from = p.local(now + 1);
            let until = (p.end - 1 + p.offset).min(from + SEARCHED);
            Some(fields.first(from, until)? - p.offset)
        };
        periods.iter().filter(|p| p.end > now + 1).find_map(first).map(time)
    }
}

/// Returns a number that depends only on a name and a purpose.
pub(crate) fn fixed_number(name: &str, purpose: &str) -> u64 {
    let mut hasher = Fnv::default();
    [name, "/", purpose].iter().for_each(|part| hasher.write(part.as_bytes()));
    // Distribute the differences of similar names over all bits.
    let hash = hasher.finish();
    let hash = (hash ^ hash >> 33).wrapping_mul(0xff51_afd7_ed55_8ccd);
    let hash = (hash ^ hash >> 33).wrapping_mul(0xc4ce_b9fe_1a85_ec53);
    hash ^ hash >> 33
}

fn nanoseconds(interval: Duration) -> i64 {
    i64::try_from(interval.as_nanos()).unwrap_or(i64::MAX)
}

/// Returns the offset of a time zone in seconds.
#[must_use]
pub fn offset_at(zone: &[OffsetChange], at: Time) -> i32 {
    zone.iter().rev().find(|change| change.at <= at).or(zone.first()).map_or(0, |change| change.offset)
}

#[cfg(test)]
mod tests;
