//! Values as people type them: `yes`, `1d`, `example.com.`. Each is turned into the one spelling that the parsers read.

use std::borrow::Cow;

use skep_types::spec::Labels;
use skep_units::duration;

use crate::table::{Form, LABELS};

/// Returns the value of a label in its usual spelling.
#[must_use]
pub fn value<'a>(labels: &'a Labels, key: &str) -> Option<Cow<'a, str>> {
    labels.get(key).map(|text| of(key, text))
}

/// Returns the usual spelling of a value. A text that is not valid stays recognisable, so that errors can quote it.
pub(crate) fn of<'a>(key: &str, text: &'a str) -> Cow<'a, str> {
    let Some(label) = LABELS.iter().find(|label| label.name == key) else { return Cow::Borrowed(text) };
    let usual = match label.form {
        Form::TrueOrFalse => switch(text).map(|is_on| is_on.to_string()),
        Form::OnOrOff => switch(text).map(|is_on| if is_on { "on" } else { "off" }.to_owned()),
        Form::Word => Some(text.trim().to_ascii_lowercase()),
        Form::Duration => span(text),
        Form::Times => interval(text),
        Form::HostNames => host_names(text),
        Form::Retention => text.contains(',').then(|| text.replace(',', " ")),
        Form::Text => None,
    };
    usual.filter(|usual| usual != text).map_or(Cow::Borrowed(text), Cow::Owned)
}

/// Returns the labels that have another spelling than the usual one.
fn unusual(labels: &Labels) -> impl Iterator<Item = (&String, &String)> {
    labels.iter().filter(|(key, text)| matches!(of(key, text), Cow::Owned(_)))
}

/// Returns the labels with all values in their usual spelling.
pub(crate) fn canonical(labels: &Labels) -> Cow<'_, Labels> {
    if unusual(labels).next().is_none() {
        return Cow::Borrowed(labels);
    }
    Cow::Owned(labels.iter().map(|(key, text)| (key.clone(), of(key, text).into_owned())).collect())
}

fn switch(text: &str) -> Option<bool> {
    match text.trim().to_ascii_lowercase().as_str() {
        "true" | "on" | "yes" | "1" => Some(true),
        "false" | "off" | "no" | "0" => Some(false),
        _ => None,
    }
}

/// Returns a duration as Go writes it, unless it already is one.
fn span(text: &str) -> Option<String> {
    let text = text.trim();
    if text.eq_ignore_ascii_case("forever") || duration::parse(text).is_ok() {
        return Some(text.to_ascii_lowercase());
    }
    let nanos = duration::parse_with_days(text).ok()?.as_nanos();
    i64::try_from(nanos).ok().map(duration::format)
}

fn interval(text: &str) -> Option<String> {
    let interval = text.trim().trim_start_matches('@').strip_prefix("every ")?.trim();
    span(interval).filter(|usual| usual != interval).map(|usual| format!("every {usual}"))
}

/// Removes the dot with which DNS ends a complete name.
fn host_names(text: &str) -> Option<String> {
    let without_dot = |part: &str| {
        let part = part.trim_end();
        let (host, path) = part.split_at(part.find('/').unwrap_or(part.len()));
        host.strip_suffix('.').filter(|host| !host.ends_with(['.', '*'])).map(|host| format!("{host}{path}"))
    };
    let parts = || text.split(',');
    let usual = || parts().map(|part| without_dot(part).unwrap_or_else(|| part.to_owned())).collect::<Vec<_>>().join(",");
    parts().any(|part| without_dot(part).is_some()).then(usual)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_read_as_people_type_them() {
        for (key, typed, usual) in [
            ("skep.rebalance", "true", "on"),
            ("skep.rebalance", " No", "off"),
            ("skep.host.sticky", "True", "true"),
            ("skep.host.strip", "yes", "true"),
            ("skep.schedule.pause", "on", "true"),
            ("skep.scale.mode", "Watch ", "watch"),
            ("skep.volume.wait", "1d", "24h0m0s"),
            ("skep.volume.wait", "Forever", "forever"),
            ("skep.update.deadline", "1h 30m", "1h30m0s"),
            ("skep.backup", "every 1d", "every 24h0m0s"),
            ("skep.backup.keep", "7d,4w", "7d 4w"),
            ("skep.host", "example.test., b.test./api.", "example.test, b.test/api."),
        ] {
            assert_eq!(of(key, typed), usual, "{key}={typed}");
            assert!(matches!(of(key, usual), Cow::Borrowed(_)), "{key}={usual}");
        }
    }

    #[test]
    fn usual_and_invalid_values_stay() {
        for (key, text) in [
            ("skep.rebalance", "maybe"),
            ("skep.volume.wait", "90s"),
            ("skep.volume.wait", "1M"),
            ("skep.schedule", "@every 15m"),
            ("skep.host", "A.test, b.test"),
            ("skep.host", "a.test.."),
            ("skep.backup.dump", " pg_dump -t A,b"),
            ("team", "yes"),
        ] {
            assert!(matches!(of(key, text), Cow::Borrowed(_)), "{key}={text}");
        }
    }
}
