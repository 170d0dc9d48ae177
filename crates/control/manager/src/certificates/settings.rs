//! Changes that users request: settings of the certificate authority and of the entries, and early renewals.

use std::collections::BTreeSet;

use skep_options::hosts;
use skep_plan::certificates as plan;
use skep_plan::constraint::{Constraint, fits_all};
use skep_state::{ObjectKey, Op, Store, Transaction};
use skep_types::control::{Code, ControlError};
use skep_types::object::Cluster;
use skep_types::site::{AccountBinding, EntryRequest, Issuer, LETS_ENCRYPT};
use skep_types::{IpNet, Secret, Time};

use crate::control::DecisionError;
use crate::error::{invalid, rpc};

/// Max length of addresses, which every manager stores.
const MAX_ADDRESS: usize = 2048;
/// Max size of the root certificates for connections to the authority.
const MAX_ROOT: usize = 64 << 10;
/// Max length of the constraints that select nodes. They are evaluated for each data plane.
const MAX_CONSTRAINTS: usize = 1024;

/// Returns the transaction for a request. Settings that are `None` keep their value.
pub(super) fn change(store: &Store, request: &EntryRequest, now: Time) -> Result<Transaction, DecisionError> {
    let mut transaction = Transaction { time: now, ..Transaction::default() };
    if let EntryRequest::Renew(names) = request {
        transaction.ops = renew(store, names, now)?;
    }
    if let EntryRequest::Direct { floating, hook } = request {
        let old = store.cluster().ok_or_else(|| rpc(Code::Internal, "the swarm is not set up yet"))?;
        let way_in = Box::new(super::way_in::change(store, old, floating.as_deref(), hook.as_ref())?);
        transaction.reads.push((ObjectKey::Cluster, old.meta.version));
        transaction.ops.push(Op::PutCluster(Box::new(Cluster { way_in, ..Cluster::clone(old) })));
    }
    let EntryRequest::Configure { email, url, root, reads_traefik, dns_hook, trusted_proxies, nodes, binding } = request else {
        return Ok(transaction);
    };
    let is_for_issuer = [email, url, root].into_iter().any(Option::is_some)
        || reads_traefik.is_some()
        || dns_hook.is_some()
        || binding.is_some();
    let is_for_cluster = trusted_proxies.is_some() || nodes.is_some();
    // Other nodes may be the remedy for failed orders, too.
    if is_for_issuer || !is_for_cluster || (nodes.is_some() && store.issuer().is_some()) {
        let old = store.issuer().map(|issuer| &**issuer);
        let mut new = configure(old, email.clone(), url.clone(), root.clone())?;
        configure_binding(old, &mut new, binding.as_ref())?;
        configure_entries(&mut new, *reads_traefik, dns_hook.clone())?;
        transaction.ops = plan::configured(old, new, store.sites().map(|site| &**site), now);
    }
    if is_for_cluster {
        let old = store.cluster().ok_or_else(|| rpc(Code::Internal, "the swarm is not set up yet"))?;
        let mut cluster = Cluster::clone(old);
        if let Some(text) = trusted_proxies {
            cluster.trusted_proxies = read_proxies(text)?;
        }
        if let Some(text) = nodes {
            cluster.entry_nodes = read_constraints(store, text)?;
        }
        transaction.reads.push((ObjectKey::Cluster, old.meta.version));
        transaction.ops.push(Op::PutCluster(Box::new(cluster)));
    }
    Ok(transaction)
}

/// Returns the operations that request new certificates for these host names, or for all if there is none.
fn renew(store: &Store, names: &[String], now: Time) -> Result<Vec<Op>, ControlError> {
    let names: BTreeSet<String> = names.iter().map(|name| name.to_ascii_lowercase()).collect();
    let mut chosen = BTreeSet::new();
    for name in &names {
        if !store.hosts().any(|(used, _)| used.host == *name) {
            return Err(rpc(Code::NotFound, format!("renew {name}: no service has this host name: see skep entry ls")));
        }
        let is_managed = plan::managed_hosts(store).any(|(managed, _)| managed == name);
        let (true, Some(site)) = (is_managed, plan::managing_site(store, name)) else {
            let advice = format!("create another secret and change the label {}", hosts::CERTIFICATE);
            return Err(invalid(format!("renew {name}: it has a certificate of your own: {advice}")));
        };
        chosen.insert(&site.name);
    }
    // Unused certificates are included, because they return with their service.
    let sites = store.sites().filter(|site| site.certificate.is_some() && (names.is_empty() || chosen.contains(&site.name)));
    Ok(sites.map(|site| Op::PutSite(Box::new(plan::renewal_requested(site, now)))).collect())
}

/// Reads the constraints that select the nodes with an entry. An empty text stands for all nodes.
fn read_constraints(store: &Store, text: &str) -> Result<Vec<String>, ControlError> {
    if text.trim().is_empty() {
        return Ok(Vec::new());
    }
    if text.len() > MAX_CONSTRAINTS {
        return Err(invalid(format!("the constraints have more than {MAX_CONSTRAINTS} bytes: give the nodes a label")));
    }
    let constraints: Vec<String> = text.split(',').map(|constraint| constraint.trim().to_owned()).collect();
    for constraint in &constraints {
        let wrong = |why| invalid(format!("invalid constraint {constraint:?}: {why}. An example is node.labels.edge==true"));
        Constraint::parse(constraint).and_then(|parsed| parsed.check_field()).map_err(wrong)?;
    }
    if !store.nodes().any(|node| fits_all(&constraints, node)) {
        let advice = "add the label first, with skep node update --label-add";
        return Err(invalid(format!("no node matches {}, so no host name would answer: {advice}", text.trim())));
    }
    Ok(constraints)
}

/// Applies new settings of the certificate authority.
pub(super) fn configure(
    old: Option<&Issuer>,
    email: Option<String>,
    url: Option<String>,
    root: Option<String>,
) -> Result<Issuer, ControlError> {
    let mut new = old.cloned().unwrap_or_default();
    // Other settings accept no terms of service.
    let chooses_authority = email.is_some() || url.is_some() || root.is_some();
    if let Some(email) = email {
        let is_valid = email.split_once('@').is_some_and(|(name, host)| !name.is_empty() && host.contains('.'))
            && email.len() <= MAX_ADDRESS
            && !email.contains(|c: char| c.is_whitespace() || c.is_control() || matches!(c, ',' | '?' | ':'));
        if !email.is_empty() && !is_valid {
            return Err(invalid(format!("invalid email address {email:?}: use one such as admin@example.com")));
        }
        new.email = email;
    }
    if let Some(url) = url {
        let is_valid = url.strip_prefix("https://").is_some_and(|rest| !rest.is_empty() && !rest.starts_with('/'));
        if !url.is_empty()
            && (!is_valid || url.len() > MAX_ADDRESS || url.contains(|c: char| c.is_whitespace() || c.is_control()))
        {
            return Err(invalid(format!("invalid address {url:?}: use that of an ACME directory, such as {LETS_ENCRYPT}")));
        }
        new.url = url;
    }
    if let Some(root) = root {
        if root.len() > MAX_ROOT {
            return Err(invalid(format!("the root certificates have more than {MAX_ROOT} bytes")));
        }
        new.root = skep_types::pem::normalize(&root);
        if !root.is_empty() {
            skep_pki::certificates(&new.root)
                .map_err(|error| invalid(format!("root certificate of the authority: {error}")))?;
        }
    }
    if new.url.is_empty() && chooses_authority {
        LETS_ENCRYPT.clone_into(&mut new.url);
    }
    Ok(new)
}

/// Applies new credentials for external account binding. `None` keeps them, unless they belong to another authority.
fn configure_binding(old: Option<&Issuer>, new: &mut Issuer, binding: Option<&AccountBinding>) -> Result<(), ControlError> {
    match binding {
        None if old.is_some_and(|old| old.url == new.url) => {}
        None => new.binding = None,
        Some(binding) if *binding == AccountBinding::default() => new.binding = None,
        Some(binding) => {
            let is_word =
                |text: &str| (1..=MAX_ADDRESS).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic());
            if !is_word(&binding.id) || !is_word(&binding.key) {
                let rule = format!("each with 1 to {MAX_ADDRESS} characters and without spaces");
                return Err(invalid(format!("external account binding needs the ID of the key and the key, {rule}")));
            }
            skep_pki::binding_key(&binding.key).map_err(|error| invalid(error.to_string()))?;
            if new.url.is_empty() {
                return Err(invalid("external account binding needs a certificate authority: add --ca URL"));
            }
            new.binding = Some(binding.clone());
        }
    }
    Ok(())
}

/// Reads the addresses of trusted proxies. An empty text stands for none.
fn read_proxies(text: &str) -> Result<Vec<IpNet>, ControlError> {
    if text.trim().is_empty() {
        return Ok(Vec::new());
    }
    let wrong = |why| invalid(format!("invalid trusted proxies: {why}"));
    let ranges = hosts::ranges(text).map_err(wrong)?;
    match ranges.iter().find(|range| range.prefix == 0) {
        Some(all) => Err(invalid(format!("{all} would trust every client: use the addresses of your proxies"))),
        None => Ok(ranges),
    }
}

/// Applies new settings that do not concern the authority. `None` keeps a value.
fn configure_entries(issuer: &mut Issuer, reads_traefik: Option<bool>, dns_hook: Option<Secret>) -> Result<(), ControlError> {
    if let Some(hook) = dns_hook {
        let rest = hook.strip_prefix("https://").or_else(|| hook.strip_prefix("http://"));
        let is_valid = rest.is_some_and(|rest| !rest.is_empty() && !rest.starts_with('/'))
            && hook.len() <= MAX_ADDRESS
            && !hook.contains(|c: char| c.is_whitespace() || c.is_control() || matches!(c, '?' | '#'));
        if !hook.is_empty() && !is_valid {
            // The address can contain a password.
            return Err(invalid("invalid address of the DNS hook: use one such as https://dns.internal:8080"));
        }
        issuer.dns_hook = hook;
    }
    issuer.reads_traefik = reads_traefik.unwrap_or(issuer.reads_traefik);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hook_must_be_an_address_and_is_never_shown() {
        let mut issuer = Issuer::default();
        let mut set =
            |hook: &str| configure_entries(&mut issuer, None, Some(Secret(hook.to_owned()))).map_err(|error| error.message);
        for hook in ["https://dns.test", "http://user:secret@10.0.0.1:8080/hook", ""] {
            assert_eq!(set(hook), Ok(()), "{hook}");
        }
        for hook in ["dns.test", "ftp://secret", "http://", "http:///x", "http://a b", "http://a?x=secret"] {
            let error = set(hook).expect_err(hook);
            assert!(error.contains("invalid address of the DNS hook") && !error.contains("secret"), "{error}");
        }
        assert_eq!((configure_entries(&mut issuer, Some(true), None), issuer.reads_traefik), (Ok(()), true));
        assert_eq!((configure_entries(&mut issuer, None, None), issuer.reads_traefik), (Ok(()), true));
    }
}
