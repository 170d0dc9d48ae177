//! Decides when the swarm requests certificates for the host names of services. What a decision depends on is in the tables, so a
//! new leader continues an order of the former one.
//!
//! ```text
//! wanted ──► Check ──► Order ──► Answer ──► Finish ──► certificate ──► after two thirds of its lifetime: Check
//!   ▲          │         └─────────┴──────────┴─ rejected: again after 1 min, 5 min, 30 min, then every 6 h
//!   └──────────┴─ the name does not lead here: checked every 4 min, ordered at most once an hour
//! ```
//!
//! [`due`] returns the next steps. The caller performs each one, passes its result to one of the functions of `step`, and
//! stores what they return before the next step.

mod step;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::hash::Hasher;
use std::time::Duration;

use skep_state::{Op, Store};
use skep_types::Time;
use skep_types::digest::Fnv;
use skep_types::file::FileKind;
use skep_types::hosts;
use skep_types::object::Service;
use skep_types::site::{Issuer, Site, SiteCertificate, USERS};

pub use step::{
    CheckError, account_created, account_failed, answered, checked, configured, failed, issued, pending, placed,
    renewal_requested,
};

/// Max orders per hour in the swarm. Let's Encrypt accepts 100, also from other swarms of the user.
const MAX_ORDERS: usize = 20;
/// The period of the limits.
const HOUR: Duration = Duration::from_secs(3600);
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
}

/// Returns the host names that need a certificate from the authority.
fn wanted(store: &Store) -> BTreeSet<&str> {
    // Without a certificate of the user, which is for all host names of a service, and for all services of a host name.
    let requests = |service| {
        store
            .service(service)
            .is_some_and(|service| hosts::of(&service.spec).iter().all(|options| options.certificate.is_none()))
    };
    let own: BTreeSet<&str> =
        store.hosts().filter(|(_, service)| !requests(*service)).map(|(name, _)| name.host.as_str()).collect();
    store.hosts().map(|(name, _)| name.host.as_str()).filter(|host| !own.contains(host)).collect()
}

/// Returns the changes for host names that were added or removed, and for certificates that have been unused for long.
#[must_use]
pub fn follow_services(store: &Store, now: Time) -> Vec<Op> {
    let wanted = wanted(store);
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
    let unused = lists.filter(|file| !store.services().any(|service| uses(service, &file.spec.name)));
    unused.take(MAX_CHANGES).map(|file| Op::DeleteFile(file.id)).collect()
}

/// Returns the time at which a new certificate is requested: after two thirds of the lifetime, and up to a twelfth later,
/// depending on the name. So certificates that were issued together are not renewed together.
#[must_use]
pub fn renewal(name: &str, certificate: &SiteCertificate) -> Time {
    let lifetime = certificate.until.since(certificate.from);
    let mut digest = Fnv::default();
    digest.write(name.as_bytes());
    let part = u32::try_from(digest.finish() % 1000).unwrap_or(0);
    certificate.from.after(lifetime * 2 / 3 + lifetime / 12 * part / 1000)
}

/// How urgent a new certificate is; lower values come first. `None` if none is needed.
fn urgency(issuer: &Issuer, site: &Site, now: Time) -> Option<(u8, Time)> {
    let Some(certificate) = site.certificate.as_ref().filter(|certificate| certificate.until > now) else {
        return Some((1, site.ordered_at));
    };
    let left = certificate.until.since(now);
    if left < certificate.until.since(certificate.from) / 6 {
        return Some((0, certificate.until));
    }
    let is_due = renewal(&site.name, certificate) <= now || certificate.issuer != issuer.url || site.is_renewal_requested;
    is_due.then_some((2, certificate.until))
}

/// Returns the number of orders that may begin now.
fn free_orders(issuer: &Issuer, now: Time) -> usize {
    MAX_ORDERS.saturating_sub(issuer.orders.iter().filter(|at| now.since(**at) < HOUR).count())
}

/// Returns up to `max` steps that are due, those of open orders first, except for the names in `busy`.
#[must_use]
pub fn due(store: &Store, now: Time, max: usize, busy: &BTreeSet<String>) -> Vec<(String, Step)> {
    let Some(issuer) = store.issuer().filter(|issuer| !issuer.account.is_empty()) else { return Vec::new() };
    let (mut steps, mut new) = (Vec::new(), Vec::new());
    for site in store.sites().filter(|site| has_come(site.next, now) && !busy.contains(&site.name)) {
        match &site.order {
            Some(order) if order.url.is_empty() => steps.push((site.name.clone(), Step::Order)),
            Some(order) if !order.is_answered => steps.push((site.name.clone(), Step::Answer)),
            Some(_) => steps.push((site.name.clone(), Step::Finish)),
            None if site.unused_since.is_some() => {}
            None => new.extend(urgency(issuer, site, now).map(|urgency| (urgency, &site.name))),
        }
    }
    new.sort_unstable();
    steps.extend(new.into_iter().take(free_orders(issuer, now)).map(|(_, name)| (name.clone(), Step::Check)));
    steps.truncate(max);
    steps
}

/// True if the time of a step has come. One that is further ahead than the longest delay comes from a wrong clock.
fn has_come(next: Time, now: Time) -> bool {
    next <= now || next > now.after(step::MAX_DELAY)
}

/// True if the swarm has to create its account at the authority.
#[must_use]
pub fn needs_account(store: &Store, now: Time) -> bool {
    let needs = |issuer: &Issuer| !issuer.url.is_empty() && issuer.account.is_empty() && has_come(issuer.next, now);
    store.issuer().is_some_and(|issuer| needs(issuer)) && store.sites().any(|site| site.unused_since.is_none())
}
