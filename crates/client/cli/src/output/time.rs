//! Timestamps: parsing and formatting of RFC 3339, and the formats of Docker's client, some of which use the local time
//! zone.

use std::sync::OnceLock;
use std::time::{SystemTime, UNIX_EPOCH};

use jiff::Timestamp;
use jiff::tz::TimeZone;
pub use skep_units::date::{Moment, parse};
use skep_units::date::{calendar_day, split};

/// Returns the current time.
#[must_use]
pub fn now() -> Moment {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |d| i128::try_from(d.as_nanos()).unwrap_or(0))
}

/// Returns the local time zone, or UTC if the host has none configured.
fn zone() -> &'static TimeZone {
    static ZONE: OnceLock<TimeZone> = OnceLock::new();
    ZONE.get_or_init(|| TimeZone::try_system().unwrap_or(TimeZone::UTC))
}

/// Returns the local time in a zone, its offset (`+0100`) and the zone's abbreviation at that time.
fn local(at: Moment, zone: &TimeZone) -> (Moment, String, String) {
    // Times outside the range of `jiff` are shown in UTC.
    let info = Timestamp::from_nanosecond(at).map(|t| {
        let info = zone.to_offset_info(t);
        (info.offset().seconds(), info.abbreviation().to_owned())
    });
    let (seconds, name) = info.unwrap_or((0, "UTC".to_owned()));
    let minutes = seconds.abs() / 60;
    let offset = format!("{}{:02}{:02}", if seconds < 0 { '-' } else { '+' }, minutes / 60, minutes % 60);
    (at + i128::from(seconds) * 1_000_000_000, offset, name)
}

/// Parses a timestamp from the user; without an offset it is in the local time zone.
#[must_use]
pub fn parse_local(text: &str) -> Option<Moment> {
    parse_in(text, zone())
}

fn parse_in(text: &str, zone: &TimeZone) -> Option<Moment> {
    skep_units::date::parse_in(text, |clock| {
        let clock = Timestamp::from_nanosecond(clock).ok()?.to_zoned_datetime(TimeZone::UTC).datetime();
        // When clocks are set back, a local time occurs twice: use the first. When they are set forward, some local times
        // do not exist: use the offset from before the change.
        Some(zone.to_ambiguous_timestamp(clock).compatible().ok()?.as_nanosecond())
    })
}

/// Formats a timestamp with nine decimal places: `2026-11-21T21:58:52.123456789+01:00`. Used for events.
#[must_use]
pub fn rfc3339(at: Moment) -> String {
    rfc3339_in(at, zone(), true)
}

/// Formats a timestamp in seconds: `2026-11-21T21:58:52+01:00`. Used for the history of images.
#[must_use]
pub fn rfc3339_seconds(at: Moment) -> String {
    rfc3339_in(at, zone(), false)
}

fn rfc3339_in(at: Moment, zone: &TimeZone, fraction: bool) -> String {
    let (clock, offset, _) = local(at, zone);
    let (date, time, nanos) = split(clock);
    let fraction = if fraction { format!(".{nanos:09}") } else { String::new() };
    let offset = if offset == "+0000" { "Z".to_owned() } else { format!("{}:{}", &offset[..3], &offset[3..]) };
    format!("{date}T{time}{fraction}{offset}")
}

/// Formats a timestamp as `2026-11-21 21:58:52 +0100 CET`. Used for creation times in tables.
#[must_use]
pub fn plain(at: Moment) -> String {
    plain_in(at, zone())
}

fn plain_in(at: Moment, zone: &TimeZone) -> String {
    let (clock, offset, name) = local(at, zone);
    let (date, time, _) = split(clock);
    format!("{date} {time} {offset} {name}")
}

/// Formats a timestamp as Go prints it: `2026-11-21 20:58:52.1234 +0000 UTC`.
#[must_use]
pub fn go(at: Moment) -> String {
    let text = pretty(at);
    text.strip_suffix("utc").map_or_else(|| text.clone(), |t| format!("{t}UTC"))
}

/// Formats a timestamp for `--pretty`: `2026-11-21 20:58:52.1234 +0000 utc`.
#[must_use]
pub fn pretty(at: Moment) -> String {
    let (date, time, nanos) = split(at);
    let part = format!(".{nanos:09}");
    format!("{date} {time}{} +0000 utc", part.trim_end_matches('0').trim_end_matches('.'))
}

/// Formats a timestamp as `Sat Nov 21 20:58:52 2026`. Used for build times.
#[must_use]
pub fn ansic(at: Moment) -> String {
    const DAYS: [&str; 7] = ["Thu", "Fri", "Sat", "Sun", "Mon", "Tue", "Wed"];
    const MONTHS: [&str; 12] = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];
    let day = i64::try_from(at.div_euclid(86_400_000_000_000)).unwrap_or(0).clamp(-1_000_000, 2_900_000);
    let (y, m, d) = calendar_day(day);
    let name = |names: &[&'static str], i: i64| usize::try_from(i).ok().and_then(|i| names.get(i).copied()).unwrap_or("???");
    format!("{} {} {d:2} {} {y}", name(&DAYS, day.rem_euclid(7)), name(&MONTHS, m - 1), split(at).1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_are_parsed_and_formatted() {
        let at = parse("2026-11-21T20:58:52.123456789Z").unwrap();
        assert_eq!(rfc3339_in(at, &TimeZone::UTC, true), "2026-11-21T20:58:52.123456789Z");
        assert_eq!(plain_in(at, &TimeZone::UTC), "2026-11-21 20:58:52 +0000 UTC");
        assert_eq!(pretty(parse("2026-11-21T20:58:52.1200Z").unwrap()), "2026-11-21 20:58:52.12 +0000 utc");
        assert_eq!(ansic(at), "Sat Nov 21 20:58:52 2026");
        assert_eq!(parse("2026-11-21T22:58:52.123456789+02:00"), Some(at));
        assert_eq!(parse("1970-01-01"), Some(0));
        let plain = |at| plain_in(at, &TimeZone::UTC);
        assert_eq!(plain(parse("2000-02-29T00:00:00Z").unwrap()), "2000-02-29 00:00:00 +0000 UTC");
        assert_eq!(plain(parse("0001-01-01T00:00:00Z").unwrap()), "0001-01-01 00:00:00 +0000 UTC");
        for bad in ["", "x", "2026", "2026-13-01", "2026-01-01T99:00:00Z", "2026-01-01T00:00:00Q", "äöü-äö-öäääää"] {
            assert_eq!(parse(bad), None, "{bad}");
        }
    }

    #[test]
    fn timestamps_are_shown_in_local_time_zone() {
        let berlin = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        let (winter, summer) = (parse("2026-11-21T20:58:52.5Z").unwrap(), parse("2026-07-01T20:58:52Z").unwrap());
        assert_eq!(plain_in(winter, &berlin), "2026-11-21 21:58:52 +0100 CET");
        assert_eq!(plain_in(summer, &berlin), "2026-07-01 22:58:52 +0200 CEST");
        assert_eq!(rfc3339_in(winter, &berlin, true), "2026-11-21T21:58:52.500000000+01:00");
        assert_eq!(rfc3339_in(summer, &berlin, false), "2026-07-01T22:58:52+02:00");
        assert_eq!(parse_in("2026-11-21T21:58:52.5", &berlin), Some(winter));
        assert_eq!(parse_in("2026-11-21T20:58:52.5Z", &berlin), Some(winter));
        assert_eq!(parse_in("2026-07-02", &berlin), parse("2026-07-01T22:00:00Z"));
        let west = TimeZone::posix("NST3:30").unwrap();
        assert_eq!(plain_in(0, &west), "1969-12-31 20:30:00 -0330 NST");
    }
}
