//! Requests certificates for the host names of services. `skep_plan::certificates` decides on the steps, and the leader carries
//! them out. The result of each step is stored before the next one, so a new leader continues the orders of the former one.

mod settings;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use skep_pki::ServerCertificate;
use skep_plan::certificates::{self as plan, CheckError, Step};
use skep_state::{Op, Store};
use skep_types::control::{ControlError, ControlResponse};
use skep_types::entry::{ChallengeAnswer, FORMAT, SELECTION_FORMAT};
use skep_types::file::{FileKind, FileSpec, StoredFile};
use skep_types::object::{Meta, Node};
use skep_types::site::{EntryRequest, Issuer, MANAGED, Site, SiteCertificate, SiteOrder, own_answer};
use skep_types::{FileId, Secret, Time};

use crate::ca;
use crate::control::{entry_status, needs_dns_hook, require_managers};
use crate::dispatch::has_entry;
use crate::error::WriteError;
use crate::shared::Shared;

/// Interval at which the leader looks for steps that are due, in addition to changes of the tables.
const INTERVAL: Duration = Duration::from_secs(5);
/// Changes of the tables within this time are handled together.
const GATHER: Duration = Duration::from_millis(100);
/// Name of the step that creates the account. No host name is empty.
const ACCOUNT: &str = "";
/// Max steps at the same time. A certificate takes a few seconds, and the orders are limited anyway.
const MAX_PARALLEL: usize = 8;
/// Time limit for checking a host name. DNS and the request have shorter limits of their own.
const CHECK_TIMEOUT: Duration = Duration::from_secs(20);
/// Time limit for a step at the authority.
const AUTHORITY_TIMEOUT: Duration = Duration::from_secs(60);
/// Time limit for a DNS record. Some providers need more than a minute until all their servers have it.
const RECORD_TIMEOUT: Duration = Duration::from_secs(180);
/// How long the leader waits until all nodes have the answers. A node that does not respond must not prevent certificates.
const NODES_TIMEOUT: Duration = Duration::from_secs(5);
/// Max nodes in a message about DNS.
const MAX_NAMED: usize = 3;

/// Reason why a step at the authority has failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AuthorityError {
    /// The authority rejects the request. Another attempt is a new order.
    Rejected(String),
    /// The authority could not be reached, or has an internal problem. The step is repeated.
    Unavailable(String),
}

/// A host name does not lead to this swarm.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Misdirected {
    /// Addresses of the name in DNS. `None` if the name server does not answer.
    pub addresses: Option<Vec<IpAddr>>,
    /// The result instead of the expected answer.
    pub reason: String,
}

/// An order that the authority has accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlacedOrder {
    /// Address of the order.
    pub url: String,
    /// Private key for the new certificate, in PEM format.
    pub key: Secret,
    /// Answers of the nodes to the authority. Empty if it trusts an earlier answer, or checks a DNS record.
    pub answers: Vec<ChallengeAnswer>,
    /// Value of the DNS record that the authority checks. Empty if it checks none.
    pub record: String,
}

/// Connection to a certificate authority, and to the host names as clients see them.
#[async_trait]
pub trait CertificateAuthority: Send + Sync + 'static {
    /// Checks that requests to a host name get an answer of this swarm.
    ///
    /// # Errors
    /// [`Misdirected`].
    async fn check(&self, name: &str, expected: &ChallengeAnswer) -> Result<(), Misdirected>;

    /// Creates an account, and accepts the terms of the authority. Returns the account with its private key.
    ///
    /// # Errors
    /// [`AuthorityError`].
    async fn create_account(&self, issuer: &Issuer) -> Result<Secret, AuthorityError>;

    /// Places an order for a host name. With `by_dns`, the authority checks a DNS record.
    ///
    /// # Errors
    /// [`AuthorityError`].
    async fn order(&self, issuer: &Issuer, name: &str, by_dns: bool) -> Result<PlacedOrder, AuthorityError>;

    /// Returns an order for a host name that the authority has accepted, but whose address is not stored. Authorities that return such
    /// an order to a second call of [`Self::order`] need not find it.
    async fn open_order(&self, _issuer: &Issuer, _name: &str, _by_dns: bool) -> Option<PlacedOrder> {
        None
    }

    /// Creates the DNS record for a host name, and waits until the name servers have it. Can be repeated.
    ///
    /// # Errors
    /// [`AuthorityError::Unavailable`] if the hook does not accept it.
    async fn create_record(&self, issuer: &Issuer, name: &str, value: &str) -> Result<(), AuthorityError>;

    /// Removes the DNS record. Can be repeated.
    ///
    /// # Errors
    /// [`AuthorityError::Unavailable`] if the hook does not accept it.
    async fn remove_record(&self, issuer: &Issuer, name: &str, value: &str) -> Result<(), AuthorityError>;

    /// Asks the authority to request the answers.
    ///
    /// # Errors
    /// [`AuthorityError`].
    async fn answer(&self, issuer: &Issuer, order: &SiteOrder) -> Result<(), AuthorityError>;

    /// Returns the chain of certificates in PEM format. `None` if the authority needs more time.
    ///
    /// # Errors
    /// [`AuthorityError`].
    async fn finish(&self, issuer: &Issuer, name: &str, order: &SiteOrder) -> Result<Option<String>, AuthorityError>;
}

/// Returns the text `a, b or c`.
fn alternatives(all: &[String]) -> String {
    match all {
        [] => "an address of a node".to_owned(),
        [one] => one.clone(),
        [first @ .., last] => format!("{} or {last}", first.join(", ")),
    }
}

/// Says how to make a host name lead to the swarm.
fn advice(store: &Store, name: &str, found: &Misdirected) -> String {
    let addresses = |node: &Node| -> Vec<IpAddr> {
        let six = node.description.ipv6.iter().flatten().map(|addr| IpAddr::from(*addr));
        node.addr.map(IpAddr::from).into_iter().chain(six).collect()
    };
    let entries = store.nodes().filter(|node| has_entry(store, node));
    let own: Vec<String> = entries.filter_map(|node| node.addr).take(MAX_NAMED).map(|addr| addr.to_string()).collect();
    let Some(given) = &found.addresses else {
        return format!("the leader cannot look up {name} ({}): check the name servers in its /etc/resolv.conf", found.reason);
    };
    if given.is_empty() {
        return format!("DNS has no address for {name}. Point it to {}", alternatives(&own));
    }
    let named = store.nodes().filter(|node| addresses(node).iter().any(|addr| given.contains(addr)));
    match named.min_by_key(|node| has_entry(store, node)) {
        Some(node) if !has_entry(store, node) => {
            let host = &node.description.hostname;
            format!("DNS leads to {host}, which skep entry set --nodes does not select. Point it to {}", alternatives(&own))
        }
        Some(node) => {
            let host = &node.description.hostname;
            format!("http://{name} does not answer from outside ({}): open TCP port 80 of {host}", found.reason)
        }
        None => {
            let given: Vec<String> = given.iter().take(MAX_NAMED).map(IpAddr::to_string).collect();
            format!("DNS gives {}, which is no node of this swarm. Point it to {}", given.join(", "), alternatives(&own))
        }
    }
}

impl Shared {
    /// Stores the result of a step. Does nothing if the order has changed since the step began, for example because of new
    /// settings.
    async fn store_step(
        &self,
        seen: &Site,
        result: impl FnOnce(&Store, &Issuer, &Site, Time) -> Vec<Op>,
    ) -> Result<(), WriteError> {
        let _turn = self.certifying.lock().await;
        let store = self.store();
        let (Some(issuer), Some(site)) = (store.issuer(), store.site(&seen.name)) else { return Ok(()) };
        if site.order != seen.order {
            return Ok(());
        }
        let ops = result(&store, issuer, site, self.clock.now());
        if ops.is_empty() { Ok(()) } else { self.write_ops(ops).await }
    }

    /// Creates and removes the entries in the tables for host names. Returns false if another change has its turn. It must not wait
    /// for that: the change may belong to a step, which only continues when the caller waits for its steps.
    async fn follow_services(&self) -> Result<bool, WriteError> {
        let Ok(_turn) = self.certifying.try_lock() else { return Ok(false) };
        let store = self.store();
        let mut ops = plan::follow_services(&store, self.clock.now());
        ops.extend(plan::unused_users(&store));
        if !ops.is_empty() {
            self.write_ops(ops).await?;
        }
        Ok(true)
    }
}

fn put(site: Site) -> Vec<Op> {
    vec![Op::PutSite(Box::new(site))]
}

/// Returns the operations that replace the certificate of a host name.
fn install(store: &Store, issuer: &Issuer, site: &Site, id: FileId, chain: &str, key: &str, now: Time) -> Vec<Op> {
    let pem = format!("{}\n{key}", chain.trim_end());
    let read = match ServerCertificate::read(&pem) {
        Ok(read) if read.covers(&site.name) => read,
        Ok(read) => return put(plan::failed(site, &format!("the certificate is for {}", read.names.join(", ")), now)),
        Err(error) => return put(plan::failed(site, &error.to_string(), now)),
    };
    let (from, until) = (ca::time(read.validity.0), ca::time(read.validity.1));
    let old = site.certificate.as_ref().map(|old| old.file).filter(|file| store.file(*file).is_some());
    let spec = FileSpec {
        kind: FileKind::Secret,
        // No user can choose this name, because it contains a slash.
        name: format!("certificate/{}", site.name),
        labels: [(MANAGED.to_owned(), site.name.clone())].into(),
        data: pem.into_bytes().into(),
        template: false,
        driver: None,
    };
    let certificate = SiteCertificate { file: id, from, until, issuer: issuer.url.clone() };
    let mut ops: Vec<Op> = old.map(Op::DeleteFile).into_iter().collect();
    ops.push(Op::PutFile(Box::new(StoredFile { id, meta: Meta::default(), spec })));
    ops.push(Op::PutSite(Box::new(plan::issued(site, certificate))));
    tracing::info!(host = site.name, until = until.rfc3339(), "certificates: new certificate");
    ops
}

/// Limits the time of a step at the authority.
async fn within<T>(step: impl Future<Output = Result<T, AuthorityError>>) -> Result<T, AuthorityError> {
    let late = || AuthorityError::Unavailable(format!("no answer within {} s", AUTHORITY_TIMEOUT.as_secs()));
    tokio::time::timeout(AUTHORITY_TIMEOUT, step).await.unwrap_or_else(|_| Err(late()))
}

/// Creates the DNS record of an order, if the authority checks one.
async fn create_record(
    authority: &dyn CertificateAuthority,
    issuer: &Issuer,
    name: &str,
    order: &SiteOrder,
) -> Result<(), AuthorityError> {
    if order.record.is_empty() {
        return Ok(());
    }
    let created = tokio::time::timeout(RECORD_TIMEOUT, authority.create_record(issuer, name, &order.record));
    let late = || AuthorityError::Unavailable(format!("the DNS hook has not answered within {} s", RECORD_TIMEOUT.as_secs()));
    created.await.unwrap_or_else(|_| Err(late()))
}

/// Removes the DNS record of an order. A record that remains has no effect, so errors are only logged.
async fn remove_record(authority: &dyn CertificateAuthority, issuer: &Issuer, name: &str, order: &SiteOrder) {
    if !order.record.is_empty()
        && let Err(error) = within(authority.remove_record(issuer, name, &order.record)).await
    {
        tracing::warn!(host = name, ?error, "certificates: the DNS record remains");
    }
}

/// Returns the state of a site after a failed step.
fn after_error(site: &Site, error: &AuthorityError, now: Time) -> Vec<Op> {
    tracing::warn!(host = site.name, ?error, "certificates: no certificate yet");
    match error {
        AuthorityError::Rejected(why) => put(plan::failed(site, why, now)),
        AuthorityError::Unavailable(why) => put(plan::pending(site, Some(why), now)),
    }
}

/// Places an order. Unless it is new, the authority may have accepted it already: the response was lost, or the leader with it.
async fn place(
    authority: &dyn CertificateAuthority,
    issuer: &Issuer,
    name: &str,
    by_dns: bool,
    is_new: bool,
) -> Result<PlacedOrder, AuthorityError> {
    if !is_new && let Ok(Some(open)) = tokio::time::timeout(AUTHORITY_TIMEOUT, authority.open_order(issuer, name, by_dns)).await
    {
        tracing::info!(host = name, "certificates: continuing an order that was not stored");
        return Ok(open);
    }
    within(authority.order(issuer, name, by_dns)).await
}

/// Carries out a step and stores its result. `follows_check` means that the previous step for the name was a check by this leader.
async fn perform(
    shared: &Shared,
    authority: &dyn CertificateAuthority,
    name: &str,
    step: Step,
    follows_check: bool,
) -> Result<(), WriteError> {
    let store = shared.store();
    let (Some(issuer), Some(site), Some(cluster)) = (store.issuer(), store.site(name), store.cluster()) else { return Ok(()) };
    let order = site.order.as_ref();
    match (step, order) {
        (Step::Check, _) => {
            let expected = own_answer(cluster.id);
            let check = async {
                // A wildcard has no address of its own.
                if name.starts_with("*.") { Ok(()) } else { authority.check(name, &expected).await }
            };
            let late = || Misdirected { addresses: None, reason: "no answer".to_owned() };
            let result = tokio::time::timeout(CHECK_TIMEOUT, check).await.unwrap_or_else(|_| Err(late()));
            let result = result.map_err(|found| match found.addresses {
                Some(_) => CheckError::Misdirected(advice(&store, name, &found)),
                None => CheckError::NoNameServer(advice(&store, name, &found)),
            });
            shared
                .store_step(site, |_, issuer, site, now| {
                    let (new_issuer, new_site) = plan::checked(issuer, site, result, now);
                    let mut ops = if new_site == *site { Vec::new() } else { put(new_site) };
                    if new_issuer != *issuer {
                        ops.push(Op::PutIssuer(Box::new(new_issuer)));
                    }
                    ops
                })
                .await
        }
        (Step::Order, _) => {
            let by_dns = order.is_some_and(|order| order.by_dns);
            let result = if by_dns && issuer.dns_hook.is_empty() {
                Err(AuthorityError::Rejected(needs_dns_hook(name)))
            } else {
                place(authority, issuer, name, by_dns, follows_check).await
            };
            shared
                .store_step(site, |_, _, site, now| match result {
                    Ok(PlacedOrder { url, key, answers, record }) => {
                        put(plan::placed(site, SiteOrder { url, key, answers, record, ..SiteOrder::default() }, now))
                    }
                    Err(error) => after_error(site, &error, now),
                })
                .await
        }
        (Step::Answer, Some(order)) => {
            // Agents that are still connecting to a new leader are missing from the minimum below.
            if let Some(began) = shared.leading_since() {
                tokio::time::sleep_until(began + NODES_TIMEOUT).await;
            }
            // The tables already contain the answers, and the agents confirm when their entries have them.
            let mut applied_by_all = shared.progress.minimum();
            let all = applied_by_all.wait_for(|applied| *applied >= store.applied());
            if !matches!(tokio::time::timeout(NODES_TIMEOUT, all).await, Ok(Ok(_))) {
                tracing::info!(host = name, "certificates: some nodes may not have the answer yet");
            }
            let result = match create_record(authority, issuer, name, order).await {
                Ok(()) => within(authority.answer(issuer, order)).await,
                Err(error) => Err(error),
            };
            if let Err(AuthorityError::Rejected(_)) = result {
                remove_record(authority, issuer, name, order).await;
            }
            shared
                .store_step(site, |_, _, site, now| match result {
                    Ok(()) => put(plan::answered(site, now)),
                    Err(error) => after_error(site, &error, now),
                })
                .await
        }
        (Step::Finish, Some(order)) => {
            let result = within(authority.finish(issuer, name, order)).await;
            if matches!(result, Ok(Some(_)) | Err(AuthorityError::Rejected(_))) {
                // Before the end of the order is stored, so that the next leader removes the record if this one cannot.
                remove_record(authority, issuer, name, order).await;
            }
            let id = FileId(shared.clock.new_id());
            shared
                .store_step(site, |store, issuer, site, now| match result {
                    Ok(Some(chain)) => install(store, issuer, site, id, &chain, &order.key, now),
                    Ok(None) => put(plan::pending(site, None, now)),
                    Err(error) => after_error(site, &error, now),
                })
                .await
        }
        (Step::Answer | Step::Finish, None) => Ok(()),
    }
}

/// Creates the account of the swarm at the authority.
async fn create_account(shared: &Shared, authority: &dyn CertificateAuthority) -> Result<(), WriteError> {
    let Some(seen) = shared.store().issuer().cloned() else { return Ok(()) };
    let result = within(authority.create_account(&seen)).await;
    let _turn = shared.certifying.lock().await;
    if shared.store().issuer() != Some(&seen) {
        // The settings have changed.
        return Ok(());
    }
    let new = match result {
        Ok(account) => plan::account_created(&seen, account),
        Err(AuthorityError::Rejected(error) | AuthorityError::Unavailable(error)) => {
            tracing::warn!(authority = seen.url, error, "certificates: cannot create an account");
            plan::account_failed(&seen, &error, shared.clock.now())
        }
    };
    shared.write_ops(vec![Op::PutIssuer(Box::new(new))]).await
}

/// Requests certificates while this manager is the leader.
pub(crate) async fn run(shared: &Arc<Shared>) {
    let Some(authority) = shared.config.authority.clone() else { return std::future::pending().await };
    let authority = &*authority;
    let mut changed = shared.tables.watch();
    let (mut busy, mut steps) = (BTreeSet::new(), FuturesUnordered::new());
    // Names whose latest step was a check.
    let mut checked = BTreeSet::<String>::new();
    let failed = |error: WriteError| tracing::warn!(%error, "certificates: cannot store the state; trying again");
    loop {
        changed.mark_unchanged();
        let follows = shared.follow_services().await.unwrap_or_else(|error| {
            failed(error);
            false
        });
        let store = shared.store();
        if plan::needs_account(&store, shared.clock.now()) && busy.insert(ACCOUNT.to_owned()) {
            steps.push(async move { (ACCOUNT.to_owned(), create_account(shared, authority).await) }.boxed());
        }
        checked.retain(|name| store.site(name).is_some());
        let free = MAX_PARALLEL.saturating_sub(busy.len());
        for (name, step) in plan::due(&store, shared.clock.now(), free, &busy) {
            busy.insert(name.clone());
            let follows_check = checked.remove(&name);
            if step == Step::Check {
                checked.insert(name.clone());
            }
            let perform = async move {
                let result = perform(shared, authority, &name, step, follows_check).await;
                (name, result)
            };
            steps.push(perform.boxed());
        }
        let is_idle = follows && store.sites().next().is_none();
        tokio::select! {
            Some((name, result)) = steps.next(), if !steps.is_empty() => {
                result.unwrap_or_else(failed);
                busy.remove(&name);
            }
            () = tokio::time::sleep_until(shared.next_turn(INTERVAL)), if !is_idle => {}
            result = changed.changed() => {
                if result.is_err() {
                    return;
                }
                tokio::time::sleep(GATHER).await;
            }
        }
    }
}

/// Checks that each manager supports a request. A leader of an earlier release would ignore unknown settings.
pub(crate) fn require_support(store: &Store, request: &EntryRequest) -> Result<(), ControlError> {
    let (format, what) = match request {
        EntryRequest::Configure { nodes: Some(_), .. } => (SELECTION_FORMAT, "selected nodes for host names"),
        EntryRequest::Renew(_) => (SELECTION_FORMAT, "renewals on request"),
        EntryRequest::Get | EntryRequest::Configure { .. } => (FORMAT, "host names of services"),
    };
    require_managers(store, format, what)
}

/// Answers a request on the leader.
pub(crate) async fn answer(shared: &Shared, request: EntryRequest) -> Result<ControlResponse, ControlError> {
    require_support(&shared.store(), &request)?;
    if request != EntryRequest::Get {
        let _turn = shared.certifying.lock().await;
        let change = |store: &Store| settings::change(store, &request, shared.clock.now()).map(|transaction| (transaction, ()));
        shared.decide(change).await?;
    }
    Ok(ControlResponse::Entry(Box::new(entry_status(&shared.store(), shared.clock.now()))))
}

#[cfg(test)]
mod tests;
