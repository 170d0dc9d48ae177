//! Schedules in the dialect of robfig/cron, which swarm-cronjob uses. It has time zones and seconds within the expression.

use std::time::Duration;

use crate::duration;

/// Minimum interval of `every`. Creating, running and removing a container takes a good second.
pub const MIN_INTERVAL: Duration = Duration::from_secs(5);
/// Lowest and highest value of minute, hour, day of the month, month and day of the week.
const RANGES: [(u32, u32); 5] = [(0, 59), (0, 23), (1, 31), (1, 12), (0, 6)];
/// Positions of the two fields for the day.
const DAYS: [usize; 2] = [2, 4];

/// Separates a leading `CRON_TZ=ZONE` or `TZ=ZONE` from the times.
#[must_use]
pub fn split_zone(text: &str) -> (Option<&str>, &str) {
    let text = text.trim();
    let Some(rest) = text.strip_prefix("CRON_TZ=").or_else(|| text.strip_prefix("TZ=")) else { return (None, text) };
    let (zone, times) = rest.split_once(char::is_whitespace).unwrap_or((rest, ""));
    (Some(zone), times.trim_start())
}

/// Returns Skep's expression for the same times, which have no zone. A job that is due at one second of a minute is due at its start. `None`
/// if there is no such expression.
#[must_use]
pub fn translate(times: &str) -> Option<String> {
    if let Some(interval) = times.strip_prefix("@every ").map(str::trim) {
        return (duration::parse_positive(interval).ok()? >= MIN_INTERVAL).then(|| format!("every {interval}"));
    }
    let times = times.replace('?', "*");
    match times.split_whitespace().collect::<Vec<_>>().as_slice() {
        [name] if name.starts_with('@') => Some((*name).to_owned()),
        fields @ [_, _, _, _, _] => Some(five_fields(fields)),
        [second, fields @ ..] if fields.len() == 5 => match second.split_once('/') {
            None => second.parse::<u32>().is_ok().then(|| five_fields(fields)),
            Some(("*" | "0", step)) => every(step.parse().ok()?, fields),
            Some(_) => None,
        },
        _ => None,
    }
}

/// Translates an expression with a step of seconds.
fn every(seconds: u64, fields: &[&str]) -> Option<String> {
    if seconds >= 60 {
        return Some(five_fields(fields));
    }
    let is_regular = seconds >= MIN_INTERVAL.as_secs() && 60 % seconds == 0 && fields.iter().all(|field| is_any(field));
    is_regular.then(|| format!("every {seconds}s"))
}

fn is_any(field: &str) -> bool {
    matches!(field, "*" | "*/1")
}

fn five_fields(fields: &[&str]) -> String {
    // In robfig/cron, `*/2` restricts a day like any other value, so a match of either field is enough. In a crontab, both must match.
    let is_either_day = DAYS.iter().all(|position| !is_any(fields[*position]));
    let field = |(position, (text, (min, max))): (usize, (&&str, (u32, u32)))| {
        match text.strip_prefix("*/").and_then(|step| step.parse::<u32>().ok()) {
            // The step starts again in each period, so only the first value matches.
            Some(step) if step > max - min => min.to_string(),
            Some(step) if is_either_day && DAYS.contains(&position) => format!("{min}-{max}/{step}"),
            _ => (*text).to_owned(),
        }
    };
    fields.iter().zip(RANGES).enumerate().map(field).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zone_is_separated_from_the_times() {
        assert_eq!(split_zone(" CRON_TZ=Asia/Tokyo  0 3 * * *"), (Some("Asia/Tokyo"), "0 3 * * *"));
        assert_eq!(split_zone("TZ=UTC"), (Some("UTC"), ""));
        assert_eq!(split_zone("@daily"), (None, "@daily"));
    }

    #[test]
    fn translation_has_the_same_times_or_does_not_exist() {
        for (times, expected) in [
            ("0 3 * * *", "0 3 * * *"),
            ("15 0 3 * * ?", "0 3 * * *"),
            ("0/10 * * * * *", "every 10s"),
            ("*/30 * * * * ?", "every 30s"),
            ("*/60 5 * * * *", "5 * * * *"),
            ("*/90 */24 * * *", "0 0 * * *"),
            ("0 3 */2 * 1", "0 3 1-31/2 * 1"),
            ("0 3 1 * */2", "0 3 1 * 0-6/2"),
            ("0 3 */2 * ?", "0 3 */2 * *"),
            ("@every 1h30m", "every 1h30m"),
            ("@daily", "@daily"),
        ] {
            assert_eq!(translate(times).as_deref(), Some(expected), "{times}");
        }
        for times in
            ["", "* * * * * *", "*/0 * * * * *", "*/7 * * * * *", "*/10 * 3 * * *", "0,20 * * * * *", "@every 1s", "0 3 *"]
        {
            assert_eq!(translate(times), None, "{times}");
        }
    }
}
