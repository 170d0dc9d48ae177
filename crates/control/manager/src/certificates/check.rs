//! Checks from the leader that a host name leads to the swarm, and that the entries have the answers for the authority.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join, join_all};
use skep_plan::certificates::CheckError;
use skep_plan::underlay::public_address;
use skep_state::Store;
use skep_types::NodeId;
use skep_types::entry::ChallengeAnswer;
use skep_types::object::{Node, NodeState};
use skep_types::site::Site;

use super::{CertificateAuthority, Misdirected};
use crate::dispatch::has_entry;

/// Time limit for checking a host name. DNS and the request have shorter limits of their own.
const CHECK_TIMEOUT: Duration = Duration::from_secs(20);
/// How long the leader waits for an entry that lacks the answers. A failed validation counts against the limits of the authority and costs
/// a minute, but one stuck node must not prevent certificates.
const ANSWERS_TIMEOUT: Duration = Duration::from_secs(30);
/// Pause between requests to such an entry.
const ANSWERS_PAUSE: Duration = Duration::from_millis(500);
/// Max nodes that get these requests. DNS rarely leads to more.
const MAX_PROBED: usize = 16;
/// Max nodes in a message about DNS.
const MAX_NAMED: usize = 3;

/// Checks that requests for a host name get the answer of this swarm.
pub(super) async fn check(
    authority: &dyn CertificateAuthority,
    store: &Store,
    name: &str,
    own: &ChallengeAnswer,
) -> Result<(), CheckError> {
    // A wildcard has no address of its own.
    if name.starts_with("*.") {
        return Ok(());
    }
    let late = || Misdirected { addresses: None, reason: "no answer".to_owned() };
    let result = tokio::time::timeout(CHECK_TIMEOUT, authority.check(name, own)).await.unwrap_or_else(|_| Err(late()));
    result.map_err(|found| {
        let advice = advice(store, name, &found);
        match found.addresses.as_deref() {
            None => CheckError::NoNameServer(advice),
            Some([]) => CheckError::NoAddress(advice),
            Some(_) => CheckError::Misdirected(advice),
        }
    })
}

/// Waits until the entries serve the answers of an order. The confirmation of an agent is no proof, because an agent waits only briefly for
/// its entry. Returns false if an entry still lacks them.
pub(super) async fn await_answers(
    authority: &dyn CertificateAuthority,
    tables: &(dyn Fn() -> Arc<Store> + Sync),
    site: &Site,
    own: &ChallengeAnswer,
) -> bool {
    let Some(answer) = site.order.as_ref().and_then(|order| order.answers.first()) else { return true };
    let by_name = async {
        while !site.is_unreachable && authority.check(&site.name, answer).await.is_err() {
            tokio::time::sleep(ANSWERS_PAUSE).await;
        }
    };
    // The entry of a node without a daemon continues to run, but gets no answers.
    let is_ready = |id| tables().node(id).is_some_and(|node| node.state == NodeState::Ready);
    let of_node = |(id, addr): (NodeId, String)| async move {
        // Without the fixed answer, the leader cannot reach the entry, for example because of a firewall between the nodes.
        while is_ready(id)
            && let (Err(_), Ok(())) = join(authority.check(&addr, answer), authority.check(&addr, own)).await
        {
            tokio::time::sleep(ANSWERS_PAUSE).await;
        }
    };
    let store = tables();
    let nodes = store.nodes().filter(|node| has_entry(&store, node));
    let addresses: Vec<_> = nodes.filter_map(|node| Some((node.id, node.addr?.to_string()))).take(MAX_PROBED).collect();
    tokio::time::timeout(ANSWERS_TIMEOUT, join(by_name, join_all(addresses.into_iter().map(of_node)))).await.is_ok()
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
pub(super) fn advice(store: &Store, name: &str, found: &Misdirected) -> String {
    let addresses = |node: &Node| -> Vec<IpAddr> {
        let six = node.description.ipv6.iter().flatten().map(|addr| IpAddr::from(*addr));
        node.addr.into_iter().chain(public_address(node)).map(IpAddr::from).chain(six).collect()
    };
    // Visitors cannot connect to a node behind a router.
    let entries = store.nodes().filter(|node| has_entry(store, node) && !node.underlay.is_behind_router);
    let own: Vec<String> =
        entries.filter_map(|node| public_address(node).or(node.addr)).take(MAX_NAMED).map(|addr| addr.to_string()).collect();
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
            format!("DNS gives {}, which is not a node of this swarm. Point it to {}", given.join(", "), alternatives(&own))
        }
    }
}
