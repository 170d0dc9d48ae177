//! Durations as Go reads and prints them: `1h2m3.5s`, `300ms`, `0`. All values are nanoseconds.

use std::time::Duration;

use crate::decimal::scaled;

/// Reads a duration, which may be negative.
///
/// # Errors
/// Go's text.
pub fn parse(text: &str) -> Result<i64, String> {
    read(text, false)
}

fn read(text: &str, has_days: bool) -> Result<i64, String> {
    let invalid = || format!("time: invalid duration {text:?}");
    let (negative, mut rest) = match text.strip_prefix('-') {
        Some(rest) => (true, rest),
        None => (false, text.strip_prefix('+').unwrap_or(text)),
    };
    if rest == "0" {
        return Ok(0);
    }
    if rest.is_empty() {
        return Err(invalid());
    }
    let mut total: i128 = 0;
    while !rest.is_empty() {
        let number_end = rest.find(|c: char| !(c.is_ascii_digit() || c == '.')).unwrap_or(rest.len());
        let (number, after) = rest.split_at(number_end);
        let unit_end = after.find(|c: char| c.is_ascii_digit() || c == '.').unwrap_or(after.len());
        let (unit, after) = after.split_at(unit_end);
        if number.is_empty() || number == "." {
            return Err(invalid());
        }
        let nanos = match unit {
            "" => return Err(format!("time: missing unit in duration {text:?}")),
            "ns" => 1,
            // Both code points that look like a Greek mu.
            "us" | "µs" | "μs" => 1_000,
            "ms" => 1_000_000,
            "s" => 1_000_000_000,
            "m" => 60_000_000_000,
            "h" => 3_600_000_000_000,
            "d" if has_days => 86_400_000_000_000,
            "w" if has_days => 604_800_000_000_000,
            other => return Err(format!("time: unknown unit {other:?} in duration {text:?}")),
        };
        total = scaled(number, nanos).and_then(|part| total.checked_add(part)).ok_or_else(invalid)?;
        rest = after;
    }
    i64::try_from(if negative { -total } else { total }).map_err(|_| invalid())
}

/// Reads a duration that must not be negative.
///
/// # Errors
/// Go's text, also for a negative duration.
pub fn parse_positive(text: &str) -> Result<Duration, String> {
    let nanos = u64::try_from(parse(text)?).map_err(|_| format!("time: invalid duration {text:?}"))?;
    Ok(Duration::from_nanos(nanos))
}

/// Reads a duration in a setting that Docker does not have. It may contain days, weeks and spaces between its parts: `1d 12h`.
///
/// # Errors
/// Go's text, also for a negative duration.
pub fn parse_with_days(text: &str) -> Result<Duration, String> {
    let invalid = || format!("time: invalid duration {text:?}");
    let mut total = Duration::ZERO;
    for part in text.trim().split(' ') {
        let nanos = u64::try_from(read(part, true)?).map_err(|_| invalid())?;
        total = total.checked_add(Duration::from_nanos(nanos)).ok_or_else(invalid)?;
    }
    Ok(total)
}

/// Formats a duration as Go prints it: `1h2m3s`, `1.5s`, `300ms`.
#[must_use]
pub fn format(nanos: i64) -> String {
    let sign = if nanos < 0 { "-" } else { "" };
    let size = nanos.unsigned_abs();
    let text = match size {
        0 => "0s".to_owned(),
        1..1_000 => format!("{size}ns"),
        1_000..1_000_000 => with_fraction(size, 1_000, "µs"),
        1_000_000..1_000_000_000 => with_fraction(size, 1_000_000, "ms"),
        _ => {
            let (seconds, fraction) = (size / 1_000_000_000, size % 1_000_000_000);
            let below_a_minute = with_fraction((seconds % 60) * 1_000_000_000 + fraction, 1_000_000_000, "s");
            match (seconds / 3600, seconds / 60 % 60) {
                (0, 0) => below_a_minute,
                (0, minutes) => format!("{minutes}m{below_a_minute}"),
                (hours, minutes) => format!("{hours}h{minutes}m{below_a_minute}"),
            }
        }
    };
    format!("{sign}{text}")
}

/// Formats `size` in `unit`s without trailing zeros: 1,500 with the unit 1,000 is `1.5`.
fn with_fraction(size: u64, unit: u64, name: &str) -> String {
    let fraction = format!("{:0width$}", size % unit, width = unit.ilog10() as usize);
    match fraction.trim_end_matches('0') {
        "" => format!("{}{name}", size / unit),
        fraction => format!("{}.{fraction}{name}", size / unit),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::{format, parse, parse_positive};

    #[test]
    fn durations_follow_go() {
        let cases = [
            ("0", 0),
            ("10s", 10_000_000_000),
            ("1m30s", 90_000_000_000),
            ("1.5h", 5_400_000_000_000),
            (".5s", 500_000_000),
            ("1h1ns", 3_600_000_000_001),
            ("2us", 2_000),
            ("-1s", -1_000_000_000),
            ("+300ms", 300_000_000),
        ];
        for (text, nanos) in cases {
            assert_eq!(parse(text), Ok(nanos), "{text}");
        }
    }

    #[test]
    fn invalid_durations_get_gos_error() {
        for text in ["", "s", "1..5s", "99999999999999h", ".s", "-", "1s "] {
            assert!(parse(text).is_err_and(|e| e.starts_with("time: ")), "{text}");
        }
        assert_eq!(parse("5"), Err("time: missing unit in duration \"5\"".to_owned()));
        assert_eq!(parse("1d"), Err("time: unknown unit \"d\" in duration \"1d\"".to_owned()));
        assert!(parse_positive("-1s").is_err());
    }

    proptest! {
        #[test]
        fn printed_durations_parse_to_the_same_value(nanos in any::<i64>()) {
            // Go cannot read back the smallest value either: its magnitude does not fit.
            prop_assume!(nanos != i64::MIN);
            prop_assert_eq!(parse(&format(nanos)), Ok(nanos));
        }
    }
}
