//! Checks the label `skep.expires` of services, networks, secrets and configs.

use std::time::Duration;

use skep_options::{EXPIRES, expires};
use skep_plan::expiry::MAX_LIFETIME;
use skep_types::Time;
use skep_types::control::ControlError;
use skep_types::spec::Labels;

use crate::error::invalid;

/// Clients calculate the time with the clock of the manager that they use, which may be ahead of the leader's.
const CLOCK_DIFFERENCE: Duration = Duration::from_secs(3600);

/// Checks the time at which a new or changed object ends. `old` are the labels before an update.
pub(super) fn check(labels: &Labels, old: Option<&Labels>, now: Time) -> Result<(), ControlError> {
    let Some(text) = labels.get(EXPIRES) else { return Ok(()) };
    if old.and_then(|old| old.get(EXPIRES)) == Some(text) {
        return Ok(());
    }
    let wrong = |why: &str| invalid(format!("label {EXPIRES}={text}: {why}"));
    let end = expires(labels).ok_or_else(|| wrong("the value must be a time such as 2026-12-23T21:00:00Z"))?;
    if end <= now {
        return Err(wrong("this time is over: choose a later one"));
    }
    if end.since(now) > MAX_LIFETIME + CLOCK_DIFFERENCE {
        return Err(wrong(&format!("at most {} days are possible", MAX_LIFETIME.as_secs() / 86_400)));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn end_is_in_the_next_30_days() {
        let check = |text: &str, old: Option<&str>| {
            let labels = |text: &str| Labels::from([(EXPIRES.to_owned(), text.to_owned())]);
            let now = Time::default().after(Duration::from_secs(86_400));
            check(&labels(text), old.map(labels).as_ref(), now).map_err(|error| error.message)
        };
        assert_eq!(check("1970-01-31T00:00:00Z", None), Ok(()));
        for (text, why) in [
            ("1970-02-02T00:00:00Z", "at most 30 days are possible"),
            ("1970-01-02T00:00:00Z", "this time is over: choose a later one"),
            ("tomorrow", "the value must be a time such as 2026-12-23T21:00:00Z"),
        ] {
            assert!(check(text, None).is_err_and(|error| error.ends_with(why)), "{text}");
            assert_eq!(check(text, Some(text)), Ok(()), "other changes stay possible");
        }
    }
}
