//! Limits that delay an order. They keep the swarm below the limits of the authorities, and keep names that cannot get a certificate from
//! delaying the others.

use std::time::Duration;

use skep_types::Time;
use skep_types::backoff::Backoff;
use skep_types::site::{Issuer, Site};

use super::{DAY, HOUR, renewal, valid_certificate};

/// Max orders per hour in the swarm. Let's Encrypt accepts 100, also from other swarms of the user.
pub(super) const MAX_ORDERS: usize = 20;
/// Max orders per hour for names that have failed the check. They count among [`MAX_ORDERS`] only if they succeed.
pub(super) const MAX_DOUBTFUL: usize = 10;
/// The part of them that names without an address can use. The rest is for names behind routers that hide the swarm from its leader.
pub(super) const MAX_WITHOUT_ADDRESS: usize = 5;
/// Max failures of a host name per hour, which is the limit of Let's Encrypt. Users can shorten the delays by changing the
/// settings.
pub(super) const MAX_FAILURES: usize = 5;
/// Max early renewals of a host name per week on request. With the first certificate and a regular renewal, these are the five
/// that Let's Encrypt permits.
pub(super) const MAX_REQUESTED: usize = 3;
/// Max early renewals per week if the authority advises them. It could give this advice for each new certificate.
pub(super) const MAX_ADVISED: usize = 5;
/// The longest period of a limit at Let's Encrypt, and therefore the longest wait that an authority can demand for a name.
pub(super) const WEEK: Duration = Duration::from_secs(7 * 24 * 3600);

/// Reason why an order does not begin yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Limit {
    /// The authority has sent `Retry-After`.
    Authority,
    EarlyRenewals,
    Failures,
    Orders,
    /// The delay after a failed order for a name that fails the check.
    Backoff,
    DoubtfulOrders,
}

/// A limit with the time at which it ends.
pub(super) type Wait = (Time, Limit);

/// Returns the times within the last period, in order. Those far ahead come from a wrong clock.
fn recent(times: &[Time], period: Duration, now: Time) -> Vec<Time> {
    let mut times: Vec<Time> = times.iter().copied().filter(|at| now.since(*at) < period && at.since(now) < period).collect();
    times.sort_unstable();
    times
}

/// Adds a time to a list, and keeps the latest `max` of the period.
pub(super) fn count(times: &mut Vec<Time>, at: Time, max: usize, period: Duration, now: Time) {
    times.push(at);
    *times = recent(times, period, now);
    times.drain(..times.len().saturating_sub(max));
}

/// Returns the time until which `max` events lie within the period. `None` if there are fewer.
fn full_until(times: &[Time], max: usize, period: Duration, now: Time) -> Option<Time> {
    let times = recent(times, period, now);
    Some(times.get(times.len().checked_sub(max)?)?.after(period))
}

/// Returns the number of orders that may begin now.
pub(super) fn free_orders(issuer: &Issuer, now: Time) -> usize {
    MAX_ORDERS.saturating_sub(recent(&issuer.orders, HOUR, now).len())
}

/// True while a wait lasts that the authority has demanded. One that ends too far ahead comes from a wrong clock.
pub(super) fn is_held(not_before: Time, now: Time) -> bool {
    not_before > now && not_before.since(now) <= WEEK
}

/// Returns the time until which a renewal counts as early: the end of the first third of the lifetime. So short lifetimes are not limited.
pub(super) fn early_until(issuer: &Issuer, site: &Site, now: Time) -> Option<Time> {
    let certificate = site.certificate.as_ref().filter(|certificate| certificate.issuer == issuer.url)?;
    Some(certificate.from.after(certificate.until.since(certificate.from) / 3)).filter(|end| *end > now)
}

/// Returns the longest wait that applies to a name whatever its check finds.
pub(super) fn wait(issuer: &Issuer, site: &Site, now: Time) -> Option<Wait> {
    let demanded = [issuer.not_before, site.not_before].into_iter().filter(|end| is_held(*end, now)).max();
    let early = early_until(issuer, site, now).and_then(|end| {
        let max = if renewal(site).is_some_and(|at| at <= now) { MAX_ADVISED } else { MAX_REQUESTED };
        Some(full_until(&site.early_renewals, max, WEEK, now)?.min(end))
    });
    let all = [
        (demanded, Limit::Authority),
        (early, Limit::EarlyRenewals),
        (full_until(&site.recent_failures, MAX_FAILURES, HOUR, now), Limit::Failures),
        (full_until(&issuer.orders, MAX_ORDERS, HOUR, now), Limit::Orders),
    ];
    all.into_iter().filter_map(|(until, limit)| Some((until?, limit))).max_by_key(|(until, _)| *until)
}

/// Returns the longest delay after failures. Let's Encrypt pauses names that fail more often than once a day for long, but a certificate
/// that is in use must not expire between two attempts.
pub(super) fn max_delay(site: &Site, now: Time) -> Duration {
    if valid_certificate(site, now).is_some() { 6 * HOUR } else { DAY }
}

/// Returns the wait that applies in addition if the check of a name has failed.
pub(super) fn doubtful_wait(issuer: &Issuer, site: &Site, now: Time) -> Option<Wait> {
    // With a DNS hook, the order does not depend on the check, so the usual delays apply.
    if site.failures > 0 && issuer.dns_hook.is_empty() {
        let delay = Backoff { first: HOUR, max: max_delay(site, now) }.nth((site.failures - 1).min(5));
        let end = site.ordered_at.after(delay);
        if end > now && end.since(now) <= DAY {
            return Some((end, Limit::Backoff));
        }
    }
    let max = if site.has_no_address { MAX_WITHOUT_ADDRESS } else { MAX_DOUBTFUL };
    Some((full_until(&issuer.doubtful_orders, max, HOUR, now)?, Limit::DoubtfulOrders))
}
