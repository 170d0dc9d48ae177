//! Times in query parameters and filters.

use std::time::Duration;

use jiff::Timestamp;
use jiff::tz::TimeZone;
use skep_types::Time;
use skep_types::clock::now;
use skep_units::date;

use crate::error::{ApiError, Handled};

/// Converts a time on a local clock to UTC. Both are nanoseconds since 1970.
fn local_to_utc(clock: i128, zone: &TimeZone) -> Option<i128> {
    let clock = Timestamp::from_nanosecond(clock).ok()?.to_zoned_datetime(TimeZone::UTC).datetime();
    zone.to_ambiguous_timestamp(clock).compatible().ok().map(|t| t.as_nanosecond())
}

/// Parses the filter `until`: a date in the daemon's time zone, a date with an offset, an age such as `24h`, or seconds since 1970.
pub(crate) fn until(text: &str) -> Handled<Time> {
    parse(text, now(), &TimeZone::system())
}

fn parse(text: &str, now: Time, zone: &TimeZone) -> Handled<Time> {
    let moment = date::parse_bound(text, i128::from(now.0), |clock| local_to_utc(clock, zone)).map_err(ApiError::invalid)?;
    i64::try_from(moment).map(Time).map_err(|_| ApiError::invalid(format!("time out of range: {text:?}")))
}

/// Parses the parameters `since` and `until`: seconds since 1970 with an optional fraction, or a date. Returns `None` for an empty
/// value and for 0.
pub(crate) fn bound(text: Option<&String>) -> Handled<Option<Time>> {
    match text.map(String::as_str).unwrap_or_default() {
        "" | "0" => Ok(None),
        text => until(text).map(Some),
    }
}

/// Returns a duration as the API shows it.
pub(crate) fn nanos(d: Duration) -> i64 {
    i64::try_from(d.as_nanos()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_without_offset_are_in_local_time() {
        let zone = TimeZone::fixed(jiff::tz::offset(2));
        let now = Time(1_800_000_000_000_000_000);
        let seconds = |text: &str| parse(text, now, &zone).map(|t| t.unix_seconds()).map_err(|e| e.0.message);
        assert_eq!(seconds("2020-01-01T00:00:00Z"), Ok(1_577_836_800));
        assert_eq!(seconds("2020-01-01T00:00:00"), Ok(1_577_829_600), "two hours ahead of UTC");
        assert_eq!(seconds("2020-01-01T00:00:00+02:00"), Ok(1_577_829_600));
        assert_eq!(seconds("2020-01-01"), Ok(1_577_829_600));
        assert_eq!(seconds("10m"), Ok(1_799_999_400));
        assert_eq!(seconds("1577836800.5"), Ok(1_577_836_800));
        assert!(seconds("soon").is_err());
    }
}
