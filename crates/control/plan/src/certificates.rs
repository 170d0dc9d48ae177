//! Decides when the swarm requests certificates for the host names of services. What a decision depends on is in the tables, so a
//! new leader continues an order of the former one.
//!
//! ```text
//! wanted ──► Check ──► Order ──► Answer ──► Finish ──► certificate ──► Inquire, twice a day
//!   ▲          │         │         │          │             └─ when the authority advises it, or after two thirds of its lifetime: Check
//!   │          │         └─────────┴──────────┴─ rejected: again after 1 min, 5 min, 30 min, 6 h, finally once a day
//!   └──────────┴─ the name does not lead here: checked every 4 min, ordered after 1 h, 2 h, 4 h, finally once a day
//! ```
//!
//! [`due`] returns the next steps. The caller performs each one, passes its result to one of the functions of `step`, and
//! stores what they return before the next step.

mod limits;
mod report;
mod step;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::Hasher;
use std::time::Duration;

use skep_options::hosts;
use skep_options::hosts::order::wildcard_of;
use skep_state::{Op, Store};
use skep_types::digest::Fnv;
use skep_types::file::FileKind;
use skep_types::object::Service;
use skep_types::site::{Issuer, Site, SiteCertificate, USERS};
use skep_types::{ServiceId, Time};

pub use report::{explain, own_expiry};
pub(crate) use report::{minute, shorten};
pub use step::{
    AuthorityError, CheckError, RenewalAdvice, account_created, account_failed, advised, answered, checked, configured, failed,
    issued, pending, placed, refused, renewal_requested,
};

const HOUR: Duration = Duration::from_secs(3600);
const DAY: Duration = Duration::from_secs(24 * 3600);
/// Time for which the certificate of a removed service is kept, so that the service can return without an order.
const KEEP: Duration = Duration::from_secs(30 * 24 * 3600);
/// Max changes in a transaction, which keeps it far below the size limit.
const MAX_CHANGES: usize = 100;

/// The next step for a host name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Check whether the name leads to this swarm. The result decides whether an order begins.
    Check,
    /// Place the order.
    Order,
    /// Wait until all nodes have the answers, then ask the authority to request them.
    Answer,
    /// Fetch the certificate.
    Finish,
    /// Request the period in which the authority wants the certificate to be renewed.
    Inquire,
}

/// Steps that share a limit on how many run at the same time. Slow steps in one lane do not delay those in another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Lane {
    Orders,
    DoubtfulOrders,
    Checks,
    Inquiries,
}

impl Lane {
    fn of(site: &Site, step: Step) -> Self {
        match step {
            Step::Check => Self::Checks,
            Step::Inquire => Self::Inquiries,
            _ if site.order.as_ref().is_some_and(|order| order.is_doubtful) => Self::DoubtfulOrders,
            _ => Self::Orders,
        }
    }

    /// Returns the max steps at the same time.
    fn width(self) -> usize {
        match self {
            // A certificate takes a few seconds, and the orders are limited anyway.
            Self::Orders | Self::DoubtfulOrders => 8,
            // A check that gets no answer takes up to 9 s, so 100 of them take about half a minute.
            Self::Checks => 32,
            // They are not urgent, and authorities limit requests per second.
            Self::Inquiries => 2,
        }
    }
}

/// Returns the secret with the user's own certificate for each host name that has one. Services without a certificate use it, too.
/// While services differ, that with the first path decides.
///
/// Names below a wildcard use its secret, unless the authority has issued them a certificate: their visitors may not trust the other one.
#[must_use]
pub fn own_certificates(store: &Store) -> BTreeMap<&str, &str> {
    let mut found = BTreeMap::new();
    for (name, id) in store.hosts() {
        if let Some(secret) = store.service(id).and_then(|service| service.spec.labels.get(hosts::CERTIFICATE)) {
            found.entry(name.host.as_str()).or_insert(secret.as_str());
        }
    }
    for host in store.hosts().map(|(name, _)| name.host.as_str()) {
        if let Some(secret) = wildcard_of(host).and_then(|wildcard| found.get(wildcard.as_str()).copied())
            && store.site(host).is_none_or(|site| site.certificate.is_none())
        {
            found.entry(host).or_insert(secret);
        }
    }
    found
}

/// Returns the host names without a certificate of the user, each with its service.
pub fn managed_hosts(store: &Store) -> impl Iterator<Item = (&str, ServiceId)> {
    let own = own_certificates(store);
    store.hosts().map(|(name, id)| (name.host.as_str(), id)).filter(move |(host, _)| !own.contains_key(host))
}

/// Returns the host names that need a certificate from the authority.
fn wanted(store: &Store, now: Time) -> BTreeSet<&str> {
    let names: BTreeSet<&str> = managed_hosts(store).map(|(name, _)| name).collect();
    // A name does not depend on a wildcard whose orders fail.
    let works = |site: &Site| {
        site.error.is_empty() || valid_certificate(site, now).is_some_and(|certificate| now < last_sixth(certificate))
    };
    let covers = |wildcard: String| names.contains(wildcard.as_str()) && store.site(&wildcard).is_none_or(|site| works(site));
    names.iter().copied().filter(|name| !wildcard_of(name).is_some_and(covers)).collect()
}

/// Returns the site of a host name and that of its wildcard, as far as they exist.
fn candidates<'a>(store: &'a Store, name: &str) -> impl Iterator<Item = &'a Site> + use<'a> {
    let wildcard = wildcard_of(name).and_then(|wildcard| store.site(&wildcard));
    store.site(name).into_iter().chain(wildcard).map(|site| &**site)
}

/// Returns the site that orders the certificates for a host name: its own, or that of a wildcard.
#[must_use]
pub fn managing_site<'a>(store: &'a Store, name: &str) -> Option<&'a Site> {
    candidates(store, name).find(|site| site.unused_since.is_none())
}

/// Returns the certificate that clients get for a host name. When a wildcard is added or removed, the former one stays until the new one
/// has arrived.
#[must_use]
pub fn served<'a>(store: &'a Store, name: &str) -> Option<&'a SiteCertificate> {
    let all = candidates(store, name).filter_map(|site| Some((site.unused_since.is_none(), site.certificate.as_ref()?)));
    all.max_by_key(|(is_used, certificate)| (*is_used, certificate.until)).map(|(_, certificate)| certificate)
}

/// Returns the changes for host names that were added or removed, and for certificates that have been unused for long.
#[must_use]
pub fn follow_services(store: &Store, now: Time) -> Vec<Op> {
    let wanted = wanted(store, now);
    let mut ops = Vec::new();
    for name in wanted.iter().filter(|name| store.site(name).is_none()) {
        ops.push(Op::PutSite(Box::new(Site { name: (*name).to_owned(), next: now, ..Site::default() })));
    }
    for site in store.sites() {
        let unused_since = if wanted.contains(site.name.as_str()) { None } else { Some(site.unused_since.unwrap_or(now)) };
        if unused_since.is_some_and(|since| now.since(since) >= KEEP) {
            let file = site.certificate.as_ref().map(|certificate| certificate.file);
            ops.extend(file.filter(|file| store.file(*file).is_some()).map(Op::DeleteFile));
            ops.push(Op::DeleteSite(site.name.clone()));
        } else if unused_since != site.unused_since {
            ops.push(Op::PutSite(Box::new(Site { unused_since, ..(**site).clone() })));
        }
        if ops.len() >= MAX_CHANGES {
            break;
        }
    }
    ops.truncate(MAX_CHANGES);
    ops
}

/// Returns the removal of secrets with users in Traefik's labels that no service needs any more, not even after a rollback.
#[must_use]
pub fn unused_users(store: &Store) -> Vec<Op> {
    let uses = |service: &Service, name: &str| {
        let mut specs = std::iter::once(&service.spec).chain(service.previous_spec.as_deref());
        specs.any(|spec| hosts::uses_file(spec, FileKind::Secret, name))
    };
    let lists = store.files(FileKind::Secret).filter(|file| file.is_managed() && file.spec.name.starts_with(USERS));
    let unused = lists.filter(|file| !store.services_naming(file).any(|service| uses(service, &file.spec.name)));
    unused.take(MAX_CHANGES).map(|file| Op::DeleteFile(file.id)).collect()
}

fn valid_certificate(site: &Site, now: Time) -> Option<&SiteCertificate> {
    site.certificate.as_ref().filter(|certificate| certificate.until > now)
}

/// Returns the start of the last sixth of the lifetime.
fn last_sixth(certificate: &SiteCertificate) -> Time {
    last_sixth_of(certificate.from, certificate.until)
}

fn last_sixth_of(from: Time, until: Time) -> Time {
    from.after(until.since(from) / 6 * 5)
}

/// Returns the time at which a new certificate is requested: within the period that the authority has advised, or else after two thirds
/// of the lifetime and up to a twelfth later. The point depends on the name, so certificates that were issued together are not renewed
/// together. `None` if there is no certificate.
#[must_use]
pub fn renewal(site: &Site) -> Option<Time> {
    let certificate = site.certificate.as_ref()?;
    let lifetime = certificate.until.since(certificate.from);
    let (start, length) = match site.renewal_window {
        Some((start, end)) => (start, end.since(start)),
        None => (certificate.from.after(lifetime * 2 / 3), lifetime / 12),
    };
    let mut digest = Fnv::default();
    digest.write(site.name.as_bytes());
    let part = u32::try_from(digest.finish() % 1000).unwrap_or(0);
    Some(start.after(length * part / 1000).min(last_sixth(certificate)))
}

/// How urgent a new certificate is; lower values come first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Urgency {
    /// The certificate is in the last sixth of its lifetime.
    Expiring,
    /// There is no valid certificate.
    Missing,
    /// The time of the renewal has come.
    Due,
}

/// Returns how urgent a new certificate is. `None` if none is needed.
pub(crate) fn urgency(issuer: &Issuer, site: &Site, now: Time) -> Option<Urgency> {
    let Some(certificate) = valid_certificate(site, now) else { return Some(Urgency::Missing) };
    if now >= last_sixth(certificate) {
        return Some(Urgency::Expiring);
    }
    let is_due = renewal(site).is_some_and(|at| at <= now) || certificate.issuer != issuer.url || site.is_renewal_requested;
    is_due.then_some(Urgency::Due)
}

/// True if the last check has failed, and no certificate shows that the authority reaches the name anyway.
fn is_doubtful(site: &Site, now: Time) -> bool {
    site.is_unreachable && (site.failures > 0 || valid_certificate(site, now).is_none())
}

/// Returns the names that are ready for a check, the most urgent first.
fn checks<'a>(store: &'a Store, issuer: &Issuer, now: Time) -> Vec<&'a Site> {
    let mut ready = Vec::new();
    for site in store.sites().filter(|site| site.order.is_none() && site.unused_since.is_none()) {
        let Some(urgency) = urgency(issuer, site, now) else { continue };
        let has_turn = has_come(site.next, now) || site.is_queued && limits::doubtful_wait(issuer, site, now).is_none();
        if has_turn && limits::wait(issuer, site, now).is_none() {
            let since = valid_certificate(site, now).map_or(site.ordered_at, |certificate| certificate.until);
            ready.push(((is_doubtful(site, now), urgency, site.has_no_address, since), &**site));
        }
    }
    ready.sort_by_key(|(rank, _)| *rank);
    // Checks run side by side, and the first to end gets the order. So the last orders are kept for certificates that expire.
    let expiring =
        ready.iter().take_while(|((is_doubtful, urgency, ..), _)| !is_doubtful && *urgency == Urgency::Expiring).count();
    if limits::free_orders(issuer, now) <= expiring {
        ready.truncate(expiring);
    }
    ready.into_iter().map(|(_, site)| site).collect()
}

/// Returns the next step of an open order, if it is due.
fn order_step(site: &Site, now: Time) -> Option<Step> {
    let order = site.order.as_ref().filter(|_| has_come(site.next, now) && !limits::is_held(site.not_before, now))?;
    Some(match order.is_answered {
        _ if order.url.is_empty() => Step::Order,
        false => Step::Answer,
        true => Step::Finish,
    })
}

/// True if it is time to request the authority's advice on the renewal.
fn needs_inquiry(issuer: &Issuer, site: &Site, now: Time) -> bool {
    let is_current = valid_certificate(site, now).is_some_and(|certificate| certificate.issuer == issuer.url);
    is_current && site.order.is_none() && site.unused_since.is_none() && has_come(site.next_inquiry, now)
}

/// Returns the steps that can begin now, those of open orders first. `running` has the steps that have not ended yet.
#[must_use]
pub fn due(store: &Store, now: Time, running: &BTreeMap<String, Step>) -> Vec<(String, Step)> {
    if crate::recovery::is_rehearsal(store) {
        return Vec::new();
    }
    let is_usable = |issuer: &Issuer| !issuer.account.is_empty() && !limits::is_held(issuer.not_before, now);
    let Some(issuer) = store.issuer().filter(|issuer| is_usable(issuer)) else { return Vec::new() };
    let mut used: BTreeMap<Lane, usize> = BTreeMap::new();
    for (site, step) in running.iter().filter_map(|(name, step)| Some((store.site(name)?, *step))) {
        *used.entry(Lane::of(site, step)).or_default() += 1;
    }
    let sites = || store.sites().map(|site| &**site);
    let orders = sites().filter_map(|site| Some((site, order_step(site, now)?)));
    let checks = checks(store, issuer, now).into_iter().map(|site| (site, Step::Check));
    let inquiries = sites().filter(|site| needs_inquiry(issuer, site, now)).map(|site| (site, Step::Inquire));
    let mut steps: Vec<(String, Step)> = Vec::new();
    for (site, step) in orders.chain(checks).chain(inquiries) {
        let lane = Lane::of(site, step);
        let used = used.entry(lane).or_default();
        if *used < lane.width() && !running.contains_key(&site.name) && steps.iter().all(|(name, _)| *name != site.name) {
            *used += 1;
            steps.push((site.name.clone(), step));
        }
    }
    steps
}

/// True if the time of a step has come. One that is further ahead than the longest delay comes from a wrong clock.
fn has_come(next: Time, now: Time) -> bool {
    next <= now || next > now.after(DAY)
}

/// True if the swarm has to create its account at the authority.
#[must_use]
pub fn needs_account(store: &Store, now: Time) -> bool {
    let may_ask = |issuer: &Issuer| has_come(issuer.next, now) && !limits::is_held(issuer.not_before, now);
    let needs = |issuer: &Issuer| !issuer.url.is_empty() && issuer.account.is_empty() && may_ask(issuer);
    !crate::recovery::is_rehearsal(store)
        && store.issuer().is_some_and(|issuer| needs(issuer))
        && store.sites().any(|site| site.unused_since.is_none())
}
