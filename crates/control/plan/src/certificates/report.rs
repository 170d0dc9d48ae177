//! Describes for users why a host name has no new certificate yet.

use std::time::Duration;

use skep_options::hosts::CERTIFICATE;
use skep_types::Time;
use skep_types::site::{Issuer, Site};

use super::limits::{self, Limit, MAX_FAILURES, MAX_ORDERS, Wait};
use super::{last_sixth_of, urgency};

/// Max time before its expiry for which a certificate of the user is a problem. Some are valid for ten years.
const MAX_NOTICE: Duration = Duration::from_secs(30 * 24 * 3600);

/// Returns a time such as `2026-12-21 10:30 UTC`.
pub(crate) fn minute(time: Time) -> String {
    format!("{} UTC", time.rfc3339().get(..16).unwrap_or_default().replace('T', " "))
}

fn describe((until, limit): Wait) -> Option<String> {
    let what = match limit {
        Limit::Authority => return Some(format!("the certificate authority has asked to wait until {}", minute(until))),
        // The name is checked in the meantime, and that is what users wait for.
        Limit::Backoff => return None,
        Limit::EarlyRenewals => "early renewals per week".to_owned(),
        Limit::Failures => format!("{MAX_FAILURES} failures per hour"),
        Limit::Orders => format!("{MAX_ORDERS} orders per hour"),
        Limit::DoubtfulOrders => "orders for names that fail this check".to_owned(),
    };
    Some(format!("the order waits for the limit of {what} until {}", minute(until)))
}

/// Returns the errors of a name and the limit that it waits for, with the time of the next attempt. The text is empty if there is neither.
#[must_use]
pub fn explain(issuer: &Issuer, site: &Site, now: Time) -> (String, Option<Time>) {
    let is_needed = urgency(issuer, site, now).is_some();
    let wait = match site.order {
        Some(_) => limits::wait(issuer, site, now).filter(|(_, limit)| *limit == Limit::Authority),
        None if is_needed => limits::wait(issuer, site, now),
        // The errors belong to a renewal that the authority has postponed since.
        None => return (String::new(), None),
    };
    let queued = if site.is_queued { limits::doubtful_wait(issuer, site, now) } else { None };
    let mut parts = vec![site.error.clone()];
    if !site.rejection.is_empty() {
        parts.push(format!("an order was tried anyway: {}", site.rejection));
    }
    parts.extend(wait.or(queued).and_then(describe));
    parts.retain(|part| !part.is_empty());
    let next = wait.map_or(site.next, |(until, _)| until.max(site.next));
    // The space keeps the separator out of a link at the end of a part.
    (parts.join(" | "), Some(next).filter(|next| !parts.is_empty() && *next > now))
}

/// Returns the problem of a certificate of the user that has expired, or soon will. `secret` has the certificate.
#[must_use]
pub fn own_expiry(host: &str, secret: &str, (from, until): (Time, Time), now: Time) -> Option<String> {
    if now < last_sixth_of(from, until) || until.since(now) > MAX_NOTICE {
        return None;
    }
    let state = if until <= now { "has expired".to_owned() } else { format!("expires at {}", minute(until)) };
    Some(format!("{host}: its certificate {secret} {state}: create another secret and change the label {CERTIFICATE}"))
}

/// Returns at most `max` characters in one line. A word is kept or left out as a whole, because a part of a link is useless.
pub(crate) fn shorten(text: &str, max: usize) -> String {
    let mut line: String = text.chars().map(|c| if c.is_control() { ' ' } else { c }).take(max + 1).collect();
    if line.chars().count() > max {
        line.truncate(line.rfind(' ').unwrap_or_else(|| line.char_indices().last().map_or(0, |(index, _)| index)));
        line.push_str(" …");
    }
    line
}
