//! Requests certificates for the host names of services. `skep_plan::certificates` decides on the steps, and the leader carries
//! them out. The result of each step is stored before the next one, so a new leader continues the orders of the former one.

mod authority;
mod check;
mod settings;
mod way_in;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use skep_pki::ServerCertificate;
use skep_plan::certificates::{self as plan, Step};
use skep_state::{Op, Store};
use skep_types::control::{ControlError, ControlResponse};
use skep_types::file::{FileKind, FileSpec, StoredFile};
use skep_types::object::Meta;
use skep_types::site::{EntryRequest, Issuer, MANAGED, Site, SiteCertificate, SiteOrder, own_answer};
use skep_types::{ClusterId, FileId, Time};

use crate::ca;
use crate::control::{entry_status, needs_dns_hook};
use crate::error::WriteError;
use crate::shared::Shared;
use crate::topics::Topic;

pub use authority::{CertificateAuthority, Misdirected, PlacedOrder};
pub use skep_plan::certificates::{AuthorityError, RenewalAdvice};

/// Interval at which the leader looks for steps that are due, in addition to changes of the tables.
const INTERVAL: Duration = Duration::from_secs(5);
/// Changes of the tables within this time are handled together.
const GATHER: Duration = Duration::from_millis(100);
/// Name of the step that creates the account. No host name is empty.
const ACCOUNT: &str = "";
/// Time limit for a step at the authority.
const AUTHORITY_TIMEOUT: Duration = Duration::from_secs(60);
/// Time limit for a DNS record. Some providers need more than a minute until all their servers have it.
const RECORD_TIMEOUT: Duration = Duration::from_secs(180);
/// Time in which the agents connect to a new leader.
const CONNECTING: Duration = Duration::from_secs(5);
/// How long the leader waits until all agents confirm the answers. Busy nodes need more than 5 s, but a node that does not respond must not
/// prevent certificates.
const NODES_TIMEOUT: Duration = Duration::from_secs(30);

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

/// Returns the operations that store what a step has changed.
fn put_changes(old: (&Issuer, &Site), (issuer, site): (Issuer, Site)) -> Vec<Op> {
    let mut ops = if site == *old.1 { Vec::new() } else { put(site) };
    if issuer != *old.0 {
        ops.push(Op::PutIssuer(Box::new(issuer)));
    }
    ops
}

/// Returns the ID by which the authority knows the present certificate. `None` if the certificate is from another authority.
fn renewal_id(store: &Store, issuer: &Issuer, site: &Site) -> Option<String> {
    let certificate = site.certificate.as_ref().filter(|certificate| certificate.issuer == issuer.url)?;
    skep_pki::renewal_id(std::str::from_utf8(&store.file(certificate.file)?.spec.data.0).ok()?)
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
    ops.extend(put_changes((issuer, site), plan::issued(issuer, site, certificate, now)));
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

/// A step for a host name, with the tables as they were at its start.
struct Attempt<'a> {
    shared: &'a Shared,
    authority: &'a dyn CertificateAuthority,
    store: &'a Store,
    issuer: &'a Issuer,
    site: &'a Site,
}

impl Attempt<'_> {
    /// Stores the result of a request to the authority.
    async fn store_result<T>(
        &self,
        result: Result<T, AuthorityError>,
        success: impl FnOnce(T, &Store, &Issuer, &Site, Time) -> Vec<Op>,
    ) -> Result<(), WriteError> {
        let change = |store: &Store, issuer: &Issuer, site: &Site, now| match result {
            Ok(value) => success(value, store, issuer, site, now),
            Err(error) => {
                tracing::warn!(host = site.name, ?error, "certificates: no certificate yet");
                put_changes((issuer, site), plan::refused(issuer, &self.issuer.account, site, &error, now))
            }
        };
        self.shared.store_step(self.site, change).await
    }

    async fn check(&self, cluster: ClusterId) -> Result<(), WriteError> {
        let result = check::check(self.authority, self.store, &self.site.name, &own_answer(cluster)).await;
        let change = |_: &Store, issuer: &Issuer, site: &Site, now| {
            put_changes((issuer, site), plan::checked(issuer, site, result, now))
        };
        self.shared.store_step(self.site, change).await
    }

    /// Places an order. Unless it is new, the authority may have accepted it already: the response was lost, or the leader with it.
    async fn place(&self, by_dns: bool, is_new: bool) -> Result<PlacedOrder, AuthorityError> {
        let (issuer, name) = (self.issuer, self.site.name.as_str());
        if by_dns && issuer.dns_hook.is_empty() {
            return Err(AuthorityError::Rejected(needs_dns_hook(name)));
        }
        if !is_new
            && let Ok(Some(open)) =
                tokio::time::timeout(AUTHORITY_TIMEOUT, self.authority.open_order(issuer, name, by_dns)).await
        {
            tracing::info!(host = name, "certificates: continuing an order that was not stored");
            return Ok(open);
        }
        let replaces = renewal_id(self.store, issuer, self.site);
        within(self.authority.order(issuer, name, by_dns, replaces.as_deref())).await
    }

    async fn order(&self, order: &SiteOrder, is_new: bool) -> Result<(), WriteError> {
        let result = self.place(order.by_dns, is_new).await;
        self.store_result(result, |PlacedOrder { url, key, answers, record }, _, _, site, now| {
            put(plan::placed(site, SiteOrder { url, key, answers, record, ..SiteOrder::default() }, now))
        })
        .await
    }

    /// Waits until all nodes have the answers.
    async fn await_nodes(&self, cluster: ClusterId) {
        // Agents that are still connecting to a new leader are missing from the minimum below.
        if let Some(began) = self.shared.leading_since() {
            tokio::time::sleep_until(began + CONNECTING).await;
        }
        // The tables already contain the answers, and the agents confirm when their entries have them.
        let mut applied_by_all = self.shared.progress.minimum();
        let all = applied_by_all.wait_for(|applied| *applied >= self.store.applied());
        let are_confirmed = matches!(tokio::time::timeout(NODES_TIMEOUT, all).await, Ok(Ok(_)));
        let are_served = check::await_answers(self.authority, &|| self.shared.store(), self.site, &own_answer(cluster)).await;
        if !are_confirmed || !are_served {
            tracing::info!(host = self.site.name, "certificates: some nodes may not have the answer yet");
        }
    }

    async fn answer(&self, order: &SiteOrder, cluster: ClusterId) -> Result<(), WriteError> {
        let authority = self.authority;
        let issuer = self.issuer;
        let name = self.site.name.as_str();
        if !order.answers.is_empty() {
            self.await_nodes(cluster).await;
        }
        let result = match create_record(authority, issuer, name, order).await {
            Ok(()) => within(authority.answer(issuer, order)).await,
            Err(error) => Err(error),
        };
        if result.as_ref().is_err_and(ends_order) {
            remove_record(authority, issuer, name, order).await;
        }
        self.store_result(result, |(), _, _, site, now| put(plan::answered(site, now))).await
    }

    async fn finish(&self, order: &SiteOrder) -> Result<(), WriteError> {
        let authority = self.authority;
        let issuer = self.issuer;
        let name = self.site.name.as_str();
        let result = within(authority.finish(issuer, name, order)).await;
        if result.as_ref().map_or_else(ends_order, Option::is_some) {
            // Before the end of the order is stored, so that the next leader removes the record if this one cannot.
            remove_record(authority, issuer, name, order).await;
        }
        let id = FileId(self.shared.clock.new_id());
        self.store_result(result, |chain, store, issuer, site, now| match chain {
            Some(chain) => install(store, issuer, site, id, &chain, &order.key, now),
            None => put(plan::pending(site, None, now)),
        })
        .await
    }

    async fn inquire(&self) -> Result<(), WriteError> {
        let result = match renewal_id(self.store, self.issuer, self.site) {
            Some(id) => within(self.authority.inquire(self.issuer, &id)).await,
            None => Ok(RenewalAdvice::default()),
        };
        if let Err(error) = &result {
            tracing::warn!(host = self.site.name, ?error, "certificates: no advice on the renewal; keeping its time");
        }
        self.shared.store_step(self.site, |_, _, site, now| put(plan::advised(site, &result, now))).await
    }
}

fn ends_order(error: &AuthorityError) -> bool {
    matches!(error, AuthorityError::Rejected(_) | AuthorityError::AccountLost(_))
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
    // The account can have been lost since the step was planned.
    if issuer.account.is_empty() {
        return Ok(());
    }
    let attempt = Attempt { shared, authority, store: &store, issuer, site };
    match (step, &site.order) {
        (Step::Check, _) => attempt.check(cluster.id).await,
        (Step::Inquire, _) => attempt.inquire().await,
        (Step::Order, Some(order)) => attempt.order(order, follows_check).await,
        (Step::Answer, Some(order)) => attempt.answer(order, cluster.id).await,
        (Step::Finish, Some(order)) => attempt.finish(order).await,
        (Step::Order | Step::Answer | Step::Finish, None) => Ok(()),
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
        Err(error) => {
            tracing::warn!(authority = seen.url, ?error, "certificates: cannot create an account");
            plan::account_failed(&seen, &error, shared.clock.now())
        }
    };
    shared.write_ops(vec![Op::PutIssuer(Box::new(new))]).await
}

/// Requests certificates while this manager is the leader.
pub(crate) async fn run(shared: &Arc<Shared>) {
    let Some(authority) = shared.config.authority.clone() else { return std::future::pending().await };
    let authority = &*authority;
    let mut changed = shared.tables.topics.watch(Topic::Objects);
    let (mut running, mut steps) = (BTreeMap::new(), FuturesUnordered::new());
    let mut creates_account = false;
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
        if plan::needs_account(&store, shared.clock.now()) && !creates_account {
            creates_account = true;
            steps.push(async move { (ACCOUNT.to_owned(), create_account(shared, authority).await) }.boxed());
        }
        checked.retain(|name| store.site(name).is_some());
        for (name, step) in plan::due(&store, shared.clock.now(), &running) {
            running.insert(name.clone(), step);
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
        drop(store);
        // The steps continue during the pause. Each of them changes the tables, so otherwise only ten would end in a second.
        let gathered = async {
            let result = changed.changed().await;
            tokio::time::sleep(GATHER).await;
            result
        };
        tokio::select! {
            Some((name, result)) = steps.next(), if !steps.is_empty() => {
                result.unwrap_or_else(failed);
                creates_account &= name != ACCOUNT;
                running.remove(&name);
            }
            () = tokio::time::sleep_until(shared.next_turn(INTERVAL)), if !is_idle => {}
            result = gathered => {
                if result.is_err() {
                    return;
                }
            }
        }
    }
}

/// Answers a request on the leader.
pub(crate) async fn answer(shared: &Shared, request: EntryRequest) -> Result<ControlResponse, ControlError> {
    if request != EntryRequest::Get {
        let _turn = shared.certifying.lock().await;
        let change = |store: &Store| settings::change(store, &request, shared.clock.now()).map(|transaction| (transaction, ()));
        shared.decide(change).await?;
    }
    Ok(ControlResponse::Entry(Box::new(entry_status(&shared.store(), shared.clock.now()))))
}

#[cfg(test)]
mod tests;
