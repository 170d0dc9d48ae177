//! The results of the steps towards a certificate. Each function returns the new state for the tables.

use std::time::Duration;

use skep_state::Op;
use skep_types::site::{Issuer, Site, SiteCertificate, SiteOrder};
use skep_types::{Secret, Time};

use super::limits::{self, MAX_ADVISED, MAX_DOUBTFUL, MAX_FAILURES, MAX_ORDERS, WEEK};
use super::{DAY, HOUR, is_doubtful, shorten};

/// Delays after the first failures of a host name.
const RETRY: [Duration; 3] = [Duration::from_secs(60), Duration::from_secs(5 * 60), Duration::from_secs(30 * 60)];
/// Delay after the next failures.
const LONG_DELAY: Duration = Duration::from_secs(6 * 3600);
/// Failures after which a name is tried once a day. They take about a day.
const DAILY_AFTER: u32 = 7;
/// Shortest and longest interval between requests for advice on a renewal. The authority chooses within them.
const INQUIRY: (Duration, Duration) = (Duration::from_secs(60), Duration::from_secs(12 * 3600));
/// Interval between checks of a name that does not lead to the swarm.
const RECHECK: Duration = Duration::from_secs(4 * 60);
/// Delay before the second check of a new host name. The nodes may still be starting to accept requests.
const SECOND_CHECK: Duration = Duration::from_secs(5);
/// Shortest and longest pause if the authority needs more time or cannot be reached. Each pause is as long as the order has taken
/// so far.
const PAUSE: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(10 * 60));
/// An order that takes longer is given up. Authorities need seconds, or minutes during maintenance.
const MAX_ORDER_TIME: Duration = Duration::from_secs(6 * 3600);
/// Max length of a stored error, which can come from the authority. Let's Encrypt needs about 700 characters for a paused name.
const MAX_ERROR: usize = 2000;

/// Reason why the check of a host name has failed, with a text for users.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CheckError {
    /// The address of the name does not answer for this swarm. The nodes may still be starting.
    Misdirected(String),
    /// The name has no address.
    NoAddress(String),
    /// The name server of the leader does not answer. Another check would only delay the order.
    NoNameServer(String),
}

/// Reason why a step at the authority has failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AuthorityError {
    /// The authority rejects the request. Another attempt is a new order.
    Rejected(String),
    /// The authority could not be reached, or has an internal problem. The step is repeated.
    Unavailable(String),
    /// The authority accepts this request only after the given time, for example because of a rate limit.
    Postponed(String, Duration),
    /// The authority accepts no requests for the given time.
    Paused(String, Duration),
    /// The authority does not know the account.
    AccountLost(String),
}

impl AuthorityError {
    /// Returns the text for users.
    #[must_use]
    pub fn reason(&self) -> &str {
        let (Self::Rejected(why)
        | Self::Unavailable(why)
        | Self::AccountLost(why)
        | Self::Postponed(why, _)
        | Self::Paused(why, _)) = self;
        why
    }
}

/// The authority's advice on the renewal of a certificate (RFC 9773).
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RenewalAdvice {
    /// Start and end of the period for the renewal. `None` if the authority gives no advice.
    pub window: Option<(Time, Time)>,
    /// Time after which the authority wants to be asked again.
    pub retry_after: Option<Duration>,
}

fn short(error: &str) -> String {
    shorten(error, MAX_ERROR)
}

fn delay(failures: u32) -> Duration {
    let index = usize::try_from(failures.saturating_sub(1)).unwrap_or(usize::MAX);
    RETRY.get(index).copied().unwrap_or(LONG_DELAY)
}

/// Records the result of a check.
fn note_check(site: &mut Site, result: &Result<(), CheckError>) {
    if result.is_ok() && site.is_unreachable {
        // The cause of the failures is gone. The authority may still have the former address, so the next delay is short again.
        site.failures = site.failures.min(2);
        site.error.clear();
        site.rejection.clear();
    }
    site.is_queued = false;
    site.is_unreachable = result.is_err();
    site.has_no_address = matches!(result, Err(CheckError::NoAddress(_) | CheckError::NoNameServer(_)));
}

/// Decides what follows from the check of a host name. An order begins unless a limit is reached. Some routers do not return
/// connections to their own network, so a failed check only delays the orders. With a DNS hook, the authority checks the DNS record
/// of such a name instead, as it does for wildcards. The caller stores both results together.
#[must_use]
pub fn checked(issuer: &Issuer, site: &Site, result: Result<(), CheckError>, now: Time) -> (Issuer, Site) {
    let (mut issuer, mut site) = (issuer.clone(), site.clone());
    let is_first = !site.is_unreachable && site.ordered_at == Time(0);
    let checks_again = is_first && matches!(result, Err(CheckError::Misdirected(_) | CheckError::NoAddress(_)));
    let by_dns = site.name.starts_with("*.") || !issuer.dns_hook.is_empty() && result.is_err();
    note_check(&mut site, &result);
    // After a failed order with a DNS record, its error says more than that of the check.
    if let Err(CheckError::Misdirected(error) | CheckError::NoAddress(error) | CheckError::NoNameServer(error)) = &result
        && (!by_dns || site.failures == 0)
    {
        site.error = short(error);
    }
    if checks_again {
        site.next = now.after(SECOND_CHECK);
        return (issuer, site);
    }
    if limits::wait(&issuer, &site, now).is_some() {
        // `due` returns the site again as soon as the limit ends.
        return (issuer, site);
    }
    let is_doubtful = is_doubtful(&site, now);
    if is_doubtful && limits::doubtful_wait(&issuer, &site, now).is_some() {
        (site.is_queued, site.next) = (true, now.after(RECHECK));
        return (issuer, site);
    }
    if is_doubtful {
        limits::count(&mut issuer.doubtful_orders, now, MAX_DOUBTFUL, HOUR, now);
    } else {
        limits::count(&mut issuer.orders, now, MAX_ORDERS, HOUR, now);
    }
    if by_dns {
        site.is_unreachable = false;
        site.rejection.clear();
        if site.failures == 0 {
            site.error.clear();
        }
    }
    site.order = Some(SiteOrder { begun: now, by_dns, is_doubtful, ..SiteOrder::default() });
    (site.ordered_at, site.next) = (now, now);
    (issuer, site)
}

/// Records that the authority has accepted an order.
#[must_use]
pub fn placed(site: &Site, accepted: SiteOrder, now: Time) -> Site {
    let SiteOrder { url, key, answers, record, .. } = accepted;
    let begun = site.order.clone().unwrap_or_else(|| SiteOrder { begun: now, ..SiteOrder::default() });
    Site { order: Some(SiteOrder { url, key, answers, record, is_answered: false, ..begun }), next: now, ..site.clone() }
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
    let mut site = Site { next: now.after(age.clamp(PAUSE.0, PAUSE.1)), ..site.clone() };
    if let Some(reason) = reason {
        note_error(&mut site, reason);
    }
    site
}

/// Records an error of an order. That of a failed check stays, because it says what to do.
fn note_error(site: &mut Site, error: &str) {
    let field = if site.is_unreachable { &mut site.rejection } else { &mut site.error };
    *field = short(error);
}

/// Records that the authority has rejected an order.
#[must_use]
pub fn failed(site: &Site, error: &str, now: Time) -> Site {
    let mut site = site.clone();
    site.order = None;
    site.failures = site.failures.saturating_add(1);
    limits::count(&mut site.recent_failures, now, MAX_FAILURES, HOUR, now);
    note_error(&mut site, error);
    site.next = now.after(match site.failures {
        // As soon as the name leads here, the next order begins.
        _ if site.is_unreachable => RECHECK,
        failures if failures > DAILY_AFTER => limits::max_delay(&site, now),
        failures => delay(failures),
    });
    site
}

/// Records that a step of an order has failed. `account` is the one that the step has used.
#[must_use]
pub fn refused(issuer: &Issuer, account: &Secret, site: &Site, error: &AuthorityError, now: Time) -> (Issuer, Site) {
    let mut issuer = issuer.clone();
    let site = match error {
        AuthorityError::Rejected(why) => failed(site, why, now),
        AuthorityError::Unavailable(why) => pending(site, Some(why), now),
        AuthorityError::Postponed(why, wait) => {
            let is_placed = site.order.as_ref().is_some_and(|order| !order.url.is_empty());
            let site = if is_placed { pending(site, Some(why), now) } else { failed(site, why, now) };
            Site { not_before: now.after(WEEK.min(*wait)), ..site }
        }
        AuthorityError::Paused(why, wait) => {
            issuer.not_before = now.after(DAY.min(*wait));
            pending(site, Some(why), now)
        }
        AuthorityError::AccountLost(why) => {
            // Another step may have noticed it first, and the new account may already exist.
            if issuer.account == *account {
                // An authority that forgets each account gets one per hour.
                let last = issuer.account_replaced_at;
                let next = if last == Time(0) { now } else { last.min(now).after(HOUR).max(now) };
                issuer = Issuer { account: Secret::default(), error: short(why), next, account_replaced_at: next, ..issuer };
            }
            Site { order: None, next: now, ..site.clone() }
        }
    };
    (issuer, site)
}

/// Records a new certificate. The caller stores both results together.
#[must_use]
pub fn issued(issuer: &Issuer, site: &Site, certificate: SiteCertificate, now: Time) -> (Issuer, Site) {
    let mut early_renewals = site.early_renewals.clone();
    if limits::early_until(issuer, site, now).is_some() {
        limits::count(&mut early_renewals, now, MAX_ADVISED, WEEK, now);
    }
    let mut issuer = issuer.clone();
    // The check was wrong about this name, so the next one that fails it can be tried.
    if let Some(order) = site.order.as_ref().filter(|order| order.is_doubtful)
        && let Some(index) = issuer.doubtful_orders.iter().position(|at| *at == order.begun)
    {
        issuer.doubtful_orders.remove(index);
        limits::count(&mut issuer.orders, order.begun, MAX_ORDERS, HOUR, now);
    }
    let site = Site {
        name: site.name.clone(),
        certificate: Some(certificate),
        ordered_at: site.ordered_at,
        unused_since: site.unused_since,
        early_renewals,
        ..Site::default()
    };
    (issuer, site)
}

/// Records the authority's advice on the renewal. After an error, the former advice stays.
#[must_use]
pub fn advised(site: &Site, result: &Result<RenewalAdvice, AuthorityError>, now: Time) -> Site {
    let (renewal_window, pause) = match result {
        Ok(advice) => (advice.window, advice.retry_after.unwrap_or(INQUIRY.1).clamp(INQUIRY.0, INQUIRY.1)),
        Err(AuthorityError::Postponed(_, wait) | AuthorityError::Paused(_, wait)) => {
            (site.renewal_window, (*wait).clamp(INQUIRY.0, DAY))
        }
        Err(AuthorityError::Unavailable(_)) => (site.renewal_window, HOUR),
        Err(AuthorityError::Rejected(_) | AuthorityError::AccountLost(_)) => (site.renewal_window, INQUIRY.1),
    };
    Site { renewal_window, next_inquiry: now.after(pause), ..site.clone() }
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
pub fn account_failed(issuer: &Issuer, error: &AuthorityError, now: Time) -> Issuer {
    let failures = issuer.failures.saturating_add(1);
    let not_before = match error {
        AuthorityError::Postponed(_, wait) | AuthorityError::Paused(_, wait) => now.after(DAY.min(*wait)),
        _ => issuer.not_before,
    };
    Issuer { failures, error: short(error.reason()), next: now.after(delay(failures)), not_before, ..issuer.clone() }
}

/// Applies new settings. They may be the remedy for earlier failures, so all names are tried again at once, within the limits. An
/// order at another authority, or of another account, cannot be continued. The waits that an authority has demanded end only with
/// the change to another one.
#[must_use]
pub fn configured<'a>(old: Option<&Issuer>, new: Issuer, sites: impl Iterator<Item = &'a Site>, now: Time) -> Vec<Op> {
    let has_same_authority = old.is_some_and(|old| old.url == new.url);
    // The binding is needed only to create the account, so it can be removed.
    let has_same_account = has_same_authority
        && old.is_some_and(|old| old.email == new.email && (new.binding.is_none() || new.binding == old.binding));
    let account = if has_same_account { new.account.clone() } else { Secret::default() };
    let kept = |not_before| if has_same_authority { not_before } else { Time(0) };
    let mut issuer = Issuer { account, failures: 0, error: String::new(), next: now, not_before: kept(new.not_before), ..new };
    if !has_same_authority {
        // Each authority has its own limits: attempts with a staging server must not delay the real certificates.
        issuer.orders.clear();
        issuer.doubtful_orders.clear();
    }
    let waiting = sites.filter(|site| site.order.is_some() || site.next > now || site.not_before > now);
    let retry = |site: &Site| {
        let order = if has_same_account { site.order.clone() } else { None };
        Op::PutSite(Box::new(Site { order, failures: 0, next: now, not_before: kept(site.not_before), ..site.clone() }))
    };
    let mut ops: Vec<Op> = waiting.map(retry).collect();
    ops.push(Op::PutIssuer(Box::new(issuer)));
    ops
}
