//! Dates and times: RFC 3339 with or without fraction, offset and time of day, and the values of Docker's `since` and `until`.
//!
//! The time zone for texts without an offset is the caller's: the daemon's for API requests, the user's on the command line.

use crate::duration;

/// Nanoseconds since 1970-01-01T00:00:00Z; negative before. Wide enough for Go's zero time, the year 1.
pub type Moment = i128;

const NANOS_PER_SECOND: Moment = 1_000_000_000;

/// Days from 1970-01-01 to a day of the proleptic Gregorian calendar. Years are counted from March, so that a leap day is the
/// last day of its year.
#[must_use]
pub fn days_since_1970(year: i64, month: i64, day: i64) -> i64 {
    let march_year = if month <= 2 { year - 1 } else { year };
    let era = march_year.div_euclid(400);
    let year_of_era = march_year.rem_euclid(400);
    let day_of_year = (153 * ((month + 9) % 12) + 2) / 5 + day - 1;
    era * 146_097 + year_of_era * 365 + year_of_era / 4 - year_of_era / 100 + day_of_year - 719_468
}

/// Year, month and day of a number of days since 1970-01-01. The inverse of [`days_since_1970`].
#[must_use]
pub fn calendar_day(days_since_1970: i64) -> (i64, i64, i64) {
    let days = days_since_1970 + 719_468;
    let era = days.div_euclid(146_097);
    let day_of_era = days.rem_euclid(146_097);
    let year_of_era = (day_of_era - day_of_era / 1_460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let march_month = (5 * day_of_year + 2) / 153;
    let day = day_of_year - (153 * march_month + 2) / 5 + 1;
    let month = if march_month < 10 { march_month + 3 } else { march_month - 9 };
    (year_of_era + era * 400 + i64::from(month <= 2), month, day)
}

/// Reads a date, with a time of day if there is one. A text without an offset is in UTC.
#[must_use]
pub fn parse(text: &str) -> Option<Moment> {
    parse_in(text, Some)
}

/// Reads a date like [`parse`]. `to_utc` converts the time that a local clock shows (as if it were UTC) for texts without an
/// offset; it returns `None` if the time zone has no such time.
pub fn parse_in(text: &str, to_utc: impl FnOnce(Moment) -> Option<Moment>) -> Option<Moment> {
    let (clock, offset) = read(text)?;
    match offset {
        Some(seconds) => Some(clock - Moment::from(seconds) * NANOS_PER_SECOND),
        None => to_utc(clock),
    }
}

/// Splits a time into the date and the time of day in UTC, and the nanoseconds: `2026-11-21`, `20:58:52`, 0.
#[must_use]
pub fn split(at: Moment) -> (String, String, i128) {
    // Limit the range to four-digit years, which also prevents overflows.
    let seconds = i64::try_from(at.div_euclid(NANOS_PER_SECOND)).unwrap_or(0).clamp(-99_999_999_999, 253_402_300_799);
    let (y, m, d) = calendar_day(seconds.div_euclid(86_400));
    let s = seconds.rem_euclid(86_400);
    let time = format!("{:02}:{:02}:{:02}", s / 3600, s / 60 % 60, s % 60);
    (format!("{y:04}-{m:02}-{d:02}"), time, at.rem_euclid(NANOS_PER_SECOND))
}

/// Formats a time as RFC 3339 in UTC with nine fractional digits, as Docker does.
#[must_use]
pub fn rfc3339(at: Moment) -> String {
    let (date, time, nanos) = split(at);
    format!("{date}T{time}.{nanos:09}Z")
}

/// Formats a duration in nanoseconds: `Less than a second`, `About a minute`, `2 weeks`.
#[must_use]
pub fn span(nanos: i128) -> String {
    let seconds = nanos / 1_000_000_000;
    let minutes = seconds / 60;
    // Docker rounds to the nearest hour.
    let hours = (seconds + 1800) / 3600;
    match seconds {
        s if s < 1 => "Less than a second".to_owned(),
        1 => "1 second".to_owned(),
        s if s < 60 => format!("{s} seconds"),
        _ if minutes == 1 => "About a minute".to_owned(),
        _ if minutes < 60 => format!("{minutes} minutes"),
        _ if hours == 1 => "About an hour".to_owned(),
        _ if hours < 48 => format!("{hours} hours"),
        _ if hours < 24 * 7 * 2 => format!("{} days", hours / 24),
        _ if hours < 24 * 30 * 2 => format!("{} weeks", hours / 24 / 7),
        _ if hours < 24 * 365 * 2 => format!("{} months", hours / 24 / 30),
        _ => format!("{} years", hours / 24 / 365),
    }
}

/// Reads the value of `since` and `until`: a date, an age such as `10m`, or seconds since 1970 with an optional fraction.
///
/// # Errors
/// Docker's text.
pub fn parse_bound(text: &str, now: Moment, to_utc: impl FnOnce(Moment) -> Option<Moment>) -> Result<Moment, String> {
    if let Ok(age) = duration::parse(text) {
        return Ok(now - Moment::from(age));
    }
    if let Some(moment) = parse_in(text, to_utc) {
        return Ok(moment);
    }
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let digits = |part: &str| part.bytes().all(|b| b.is_ascii_digit());
    // Eleven digits reach beyond the year 5000, and the arithmetic cannot overflow.
    if whole.is_empty() || whole.len() > 11 || !digits(whole) || !digits(fraction) {
        return Err(format!("failed to parse value as time or duration: {text:?}"));
    }
    let seconds: Moment = whole.parse().unwrap_or_default();
    Ok(seconds * NANOS_PER_SECOND + nanoseconds(fraction))
}

/// Nanoseconds of the digits after the decimal point; further digits are dropped.
fn nanoseconds(fraction: &str) -> Moment {
    let nine: String = fraction.chars().chain("000000000".chars()).take(9).collect();
    nine.parse().unwrap_or_default()
}

/// The time that the text's own clock shows, and the clock's offset from UTC in seconds if the text has one.
fn read(text: &str) -> Option<(Moment, Option<i64>)> {
    let mut rest = text;
    let year = take(&mut rest, 4)?;
    let month = after(&mut rest, "-", 2)?;
    let day = after(&mut rest, "-", 2)?;
    let days = days_since_1970(year, month, day);
    if calendar_day(days) != (year, month, day) {
        return None;
    }
    let (mut hour, mut minute, mut second, mut nanos) = (0, 0, 0, 0);
    if let Some(time) = rest.strip_prefix(['T', 't', ' ']) {
        rest = time;
        hour = take(&mut rest, 2)?;
        if rest.starts_with(':') {
            minute = after(&mut rest, ":", 2)?;
        }
        if rest.starts_with(':') {
            second = after(&mut rest, ":", 2)?;
        }
        if let Some(fraction) = rest.strip_prefix('.') {
            let end = fraction.find(|c: char| !c.is_ascii_digit()).unwrap_or(fraction.len());
            nanos = nanoseconds(&fraction[..end]);
            rest = &fraction[end..];
        }
    }
    // 60 is a leap second.
    if hour > 23 || minute > 59 || second > 60 {
        return None;
    }
    let seconds = days * 86_400 + hour * 3_600 + minute * 60 + second;
    Some((Moment::from(seconds) * NANOS_PER_SECOND + nanos, offset(rest)?))
}

/// Reads what follows the time: nothing, `Z`, or an offset such as `+02:00` or `-0330`. `None` if it is something else.
fn offset(text: &str) -> Option<Option<i64>> {
    let (sign, mut rest) = match text {
        "" => return Some(None),
        "Z" | "z" => return Some(Some(0)),
        _ => match text.split_at_checked(1)? {
            ("+", rest) => (1, rest),
            ("-", rest) => (-1, rest),
            _ => return None,
        },
    };
    let hours = take(&mut rest, 2)?;
    let mut minutes = 0;
    if !rest.is_empty() {
        rest = rest.strip_prefix(':').unwrap_or(rest);
        minutes = take(&mut rest, 2)?;
    }
    (rest.is_empty() && hours < 24 && minutes < 60).then_some(Some(sign * (hours * 3_600 + minutes * 60)))
}

/// Takes a number of exactly `digits` digits from the front of `rest`.
fn take(rest: &mut &str, digits: usize) -> Option<i64> {
    let (number, tail) = rest.split_at_checked(digits)?;
    if !number.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    *rest = tail;
    number.parse().ok()
}

/// Takes `separator` and a number of exactly `digits` digits from the front of `rest`.
fn after(rest: &mut &str, separator: &str, digits: usize) -> Option<i64> {
    *rest = rest.strip_prefix(separator)?;
    take(rest, digits)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const NOON: Moment = 1_795_262_400 * NANOS_PER_SECOND;

    #[test]
    fn dates_with_offsets_name_the_same_moment() {
        let forms = [
            "2026-11-21T12:00:00Z",
            "2026-11-21T12:00Z",
            "2026-11-21T12Z",
            "2026-11-21t12:00:00.000z",
            "2026-11-21 14:00:00+02:00",
            "2026-11-21T14:00:00+0200",
            "2026-11-21T14:00:00+02",
            "2026-11-21T08:30:00.0-03:30",
            "2026-11-21T12:00:00",
        ];
        for text in forms {
            assert_eq!(parse(text), Some(NOON), "{text}");
        }
        assert_eq!(parse("1970-01-01T00:00:00.5Z"), Some(500_000_000));
        assert_eq!(parse("0001-01-01T00:00:00Z"), Some(-62_135_596_800 * NANOS_PER_SECOND));
    }

    #[test]
    fn dates_without_offset_use_the_given_time_zone() {
        let two_hours_east = |clock| Some(clock - 7_200 * NANOS_PER_SECOND);
        assert_eq!(parse_in("2026-11-21T14:00:00", two_hours_east), Some(NOON));
        assert_eq!(parse_in("2026-11-21T12:00:00Z", two_hours_east), Some(NOON));
    }

    #[test]
    fn invalid_dates_are_rejected() {
        let invalid = [
            "",
            "x",
            "2026",
            "2026-13-01",
            "2026-02-29",
            "2026-01-01T24:00:00Z",
            "2026-01-01T00:00:00Q",
            "2026-01-01T1:00Z",
            "2026-01-01T00:00:00+2",
            "2026-01-01T00:00:00+02:0",
            "2026-01-01T00:00:00+02:00x",
            "äöü-äö-öäääää",
            "+026-01-01",
        ];
        for text in invalid {
            assert_eq!(parse(text), None, "{text}");
        }
    }

    #[test]
    fn bounds_are_dates_ages_or_seconds() {
        let bound = |text: &str| parse_bound(text, NOON, Some);
        assert_eq!(bound("2026-11-21"), Ok(NOON - 43_200 * NANOS_PER_SECOND));
        assert_eq!(bound("10m"), Ok(NOON - 600 * NANOS_PER_SECOND));
        assert_eq!(bound("1700000000"), Ok(1_700_000_000 * NANOS_PER_SECOND));
        assert_eq!(bound("1700000000.25"), Ok(1_700_000_000_250_000_000));
        for text in ["", "yesterday", "-5", "1.x", "123456789012"] {
            assert_eq!(bound(text), Err(format!("failed to parse value as time or duration: {text:?}")));
        }
    }

    #[test]
    fn durations_are_formatted_in_words() {
        const S: i128 = 1_000_000_000;
        for (seconds, words) in [
            (0, "Less than a second"),
            (1, "1 second"),
            (45, "45 seconds"),
            (60, "About a minute"),
            (119, "About a minute"),
            (120, "2 minutes"),
            (3599, "59 minutes"),
            (3600, "About an hour"),
            (2 * 3600, "2 hours"),
            (47 * 3600, "47 hours"),
            (48 * 3600, "2 days"),
            (14 * 86_400, "2 weeks"),
            (60 * 86_400, "2 months"),
            (800 * 86_400, "2 years"),
        ] {
            assert_eq!(span(seconds * S), words);
        }
    }

    proptest! {
        #[test]
        fn calendar_days_convert_both_ways(days in -800_000_i64..3_000_000) {
            let (year, month, day) = calendar_day(days);
            prop_assert_eq!(days_since_1970(year, month, day), days);
        }

        #[test]
        fn any_text_is_read_without_panic(text in "\\PC{0,32}") {
            let _ = parse_bound(&text, NOON, Some);
        }
    }
}
