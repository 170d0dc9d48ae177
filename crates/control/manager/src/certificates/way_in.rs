//! Changes the floating address and the address hook.

use std::net::Ipv4Addr;

use skep_plan::underlay::is_on_link;
use skep_state::Store;
use skep_types::Secret;
use skep_types::control::ControlError;
use skep_types::object::Cluster;
use skep_types::underlay::WayIn;

use crate::error::invalid;

/// Returns the new settings. `None` keeps a value, and an empty text removes it.
pub(super) fn change(
    store: &Store,
    cluster: &Cluster,
    floating: Option<&str>,
    hook: Option<&Secret>,
) -> Result<WayIn, ControlError> {
    let mut way_in = WayIn::clone(&cluster.way_in);
    if let Some(text) = floating.map(str::trim) {
        way_in.floating = if text.is_empty() { None } else { Some(read_floating(store, text)?) };
    }
    if let Some(hook) = hook {
        if !hook.is_empty() {
            // The address can contain a password.
            skep_types::alert::check_url(hook, "the address of the hook").map_err(invalid)?;
        }
        way_in = WayIn { hook: hook.clone(), published: Vec::new(), error: String::new(), ..way_in };
    }
    Ok(way_in)
}

fn read_floating(store: &Store, text: &str) -> Result<Ipv4Addr, ControlError> {
    let refuse = |why: &str| invalid(format!("invalid floating address {text:?}: {why}"));
    let addr: Ipv4Addr = text.parse().map_err(|_| refuse("use one IPv4 address without a prefix, such as 192.168.1.50"))?;
    for node in store.nodes() {
        let addresses = &node.description.network.addresses;
        if [node.addr, node.underlay.seen_at].contains(&Some(addr)) || addresses.iter().any(|own| own.addr == addr) {
            return Err(refuse(&format!("{} has it. Use an address that no machine has", node.name())));
        }
        for own in addresses {
            if own.prefix < 31 && [own.network().addr, own.broadcast()].contains(&addr) {
                return Err(refuse(&format!("no machine can have it in {}", own.network())));
            }
        }
    }
    if !store.nodes().any(|node| is_on_link(node, addr)) {
        return Err(refuse("it is in no node's subnet. For the floating addresses of cloud providers, use --address-hook"));
    }
    Ok(addr)
}
