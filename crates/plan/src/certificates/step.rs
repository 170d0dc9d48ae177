//! The results of the steps towards a certificate. Each function returns the new state for the tables.

use std::time::Duration;

use skep_state::Op;
use skep_types::site::{Issuer, Site, SiteCertificate, SiteOrder};
use skep_types::{Secret, Time};

use super::{HOUR, MAX_ORDERS, free_orders};

/// Delays after the first failures of a host name.
const RETRY: [Duration; 3] = [Duration::from_secs(60), Duration::from_secs(5 * 60), Duration::from_secs(30 * 60)];
/// Delay after all later failures.
pub(super) const MAX_DELAY: Duration = Duration::from_secs(6 * 3600);
/// Max failures of a host name per hour, which is the limit of Let's Encrypt. Users can shorten the delays by changing the
/// settings.
const MAX_FAILURES: usize = 5;
/// Interval between checks of a name that does not lead to the swarm.
const RECHECK: Duration = Duration::from_secs(4 * 60);
/// Delay before the second check of a new host name. The nodes may still be starting to accept requests.
const SECOND_CHECK: Duration = Duration::from_secs(5);
/// Shortest and longest pause if the authority needs more time or cannot be reached. Each pause is as long as the order has taken
/// so far.
const PAUSE: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(10 * 60));
/// An order that takes longer is given up. Authorities need seconds, or minutes during maintenance.
const MAX_ORDER_TIME: Duration = Duration::from_secs(6 * 3600);
/// Max length of a stored error, which can come from the authority.
const MAX_ERROR: usize = 500;

/// Reason why the check of a host name has failed, with a text for users.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CheckError {
    /// The name has no address, or its address does not answer for this swarm. The nodes may still be starting.
    Misdirected(String),
    /// The name server of the leader does not answer. Another check would only delay the order.
    NoNameServer(String),
}

fn short(error: &str) -> String {
    error.chars().take(MAX_ERROR).collect()
}

fn delay(failures: u32) -> Duration {
    let index = usize::try_from(failures.saturating_sub(1)).unwrap_or(usize::MAX);
    RETRY.get(index).copied().unwrap_or(MAX_DELAY)
}

/// Decides what follows from the check of a host name. An order begins unless a limit is reached. Some routers do not return
/// connections to their own network, so a failed check only delays the orders. With a DNS hook, the authority checks the DNS record
/// of such a name instead, as it does for wildcards. The caller stores both results together.
#[must_use]
pub fn checked(issuer: &Issuer, site: &Site, result: Result<(), CheckError>, now: Time) -> (Issuer, Site) {
    let (mut issuer, mut site) = (issuer.clone(), site.clone());
    let is_first = !site.is_unreachable && site.ordered_at == Time(0);
    let checks_again = is_first && matches!(result, Err(CheckError::Misdirected(_)));
    site.is_unreachable = result.is_err();
    let by_dns = site.name.starts_with("*.") || !issuer.dns_hook.is_empty() && result.is_err() && !checks_again;
    if by_dns {
        site.is_unreachable = false;
        if site.failures == 0 {
            site.error.clear();
        }
    } else if let Err(CheckError::Misdirected(error) | CheckError::NoNameServer(error)) = &result {
        site.error = short(error);
        if checks_again {
            site.next = now.after(SECOND_CHECK);
            return (issuer, site);
        }
        // The name has a certificate, so the authority has reached it although the check does not.
        let is_requested = site.is_renewal_requested && site.failures == 0;
        if site.ordered_at != Time(0) && now.since(site.ordered_at) < HOUR && !is_requested {
            site.next = now.after(RECHECK);
            return (issuer, site);
        }
    }
    site.recent_failures.retain(|at| now.since(*at) < HOUR);
    if site.recent_failures.len() >= MAX_FAILURES
        && let Some(first) = site.recent_failures.first()
    {
        site.next = first.after(HOUR);
        return (issuer, site);
    }
    if free_orders(&issuer, now) == 0 {
        // `due` returns the site again as soon as an order is free.
        return (issuer, site);
    }
    issuer.orders.retain(|at| now.since(*at) < HOUR);
    issuer.orders.truncate(MAX_ORDERS - 1);
    issuer.orders.push(now);
    site.order = Some(SiteOrder { begun: now, by_dns, ..SiteOrder::default() });
    (site.ordered_at, site.next) = (now, now);
    (issuer, site)
}

/// Records that the authority has accepted an order.
#[must_use]
pub fn placed(site: &Site, accepted: SiteOrder, now: Time) -> Site {
    let (begun, by_dns) = site.order.as_ref().map_or((now, false), |order| (order.begun, order.by_dns));
    Site { order: Some(SiteOrder { begun, by_dns, is_answered: false, ..accepted }), next: now, ..site.clone() }
}

/// Records that the authority requests the answers.
#[must_use]
pub fn answered(site: &Site, now: Time) -> Site {
    let order = site.order.clone().map(|order| SiteOrder { is_answered: true, ..order });
    Site { order, next: now, ..site.clone() }
}

/// Records that a step must be repeated, because the authority needs more time or cannot be reached.
#[must_use]
pub fn pending(site: &Site, reason: Option<&str>, now: Time) -> Site {
    let age = site.order.as_ref().map_or(Duration::ZERO, |order| now.since(order.begun));
    if age >= MAX_ORDER_TIME {
        return failed(site, reason.unwrap_or("the certificate authority has not finished the order"), now);
    }
    let error = reason.map_or_else(|| site.error.clone(), short);
    Site { next: now.after(age.clamp(PAUSE.0, PAUSE.1)), error, ..site.clone() }
}

/// Records that the authority has rejected an order.
#[must_use]
pub fn failed(site: &Site, error: &str, now: Time) -> Site {
    let mut site = site.clone();
    site.order = None;
    site.failures = site.failures.saturating_add(1);
    site.recent_failures.retain(|at| now.since(*at) < HOUR);
    site.recent_failures.truncate(MAX_FAILURES - 1);
    site.recent_failures.push(now);
    if site.is_unreachable {
        // The error of the check says what to do. As soon as the name leads here, the next order begins.
        site.next = now.after(RECHECK);
    } else {
        site.error = short(error);
        site.next = now.after(delay(site.failures));
    }
    site
}

/// Records a new certificate.
#[must_use]
pub fn issued(site: &Site, certificate: SiteCertificate) -> Site {
    Site {
        name: site.name.clone(),
        certificate: Some(certificate),
        ordered_at: site.ordered_at,
        unused_since: site.unused_since,
        ..Site::default()
    }
}

/// Records that a user wants a new certificate and key. The present ones stay until then, and the limits of orders apply.
#[must_use]
pub fn renewal_requested(site: &Site, now: Time) -> Site {
    Site { is_renewal_requested: true, next: now, ..site.clone() }
}

/// Records the account at the authority.
#[must_use]
pub fn account_created(issuer: &Issuer, account: Secret) -> Issuer {
    Issuer { account, failures: 0, error: String::new(), next: Time(0), ..issuer.clone() }
}

/// Records that no account could be created.
#[must_use]
pub fn account_failed(issuer: &Issuer, error: &str, now: Time) -> Issuer {
    let failures = issuer.failures.saturating_add(1);
    Issuer { failures, error: short(error), next: now.after(delay(failures)), ..issuer.clone() }
}

/// Applies new settings. They may be the remedy for earlier failures, so all names are tried again at once, within the limits. An
/// order at another authority, or of another account, cannot be continued.
#[must_use]
pub fn configured<'a>(old: Option<&Issuer>, new: Issuer, sites: impl Iterator<Item = &'a Site>, now: Time) -> Vec<Op> {
    let has_same_account = old.is_some_and(|old| (&old.url, &old.email) == (&new.url, &new.email));
    let account = if has_same_account { new.account.clone() } else { Secret::default() };
    let issuer = Issuer { account, failures: 0, error: String::new(), next: now, ..new };
    let waiting = sites.filter(|site| site.order.is_some() || site.next > now);
    let retry = |site: &Site| {
        let order = if has_same_account { site.order.clone() } else { None };
        Op::PutSite(Box::new(Site { order, failures: 0, next: now, ..site.clone() }))
    };
    let mut ops: Vec<Op> = waiting.map(retry).collect();
    ops.push(Op::PutIssuer(Box::new(issuer)));
    ops
}
