//! The names of a stack as its own tasks see them.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use skep_types::container::SERVICE_LABEL;
use skep_types::history::{COMPOSE_LABEL, STACK_LABEL};
use skep_types::spec::Labels;

use super::NetNames;

/// A task of a stack.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StackMember {
    /// The start of the names of the stack's services.
    prefix: String,
    /// The name of the task's service, if the names of that service lead to the task itself.
    service: Option<String>,
}

impl StackMember {
    /// Reads the labels of a container.
    #[must_use]
    pub fn of(labels: &Labels) -> Option<Self> {
        let service = labels.get(COMPOSE_LABEL).and(labels.get(SERVICE_LABEL)).cloned();
        Some(Self { prefix: format!("{}_", labels.get(STACK_LABEL)?), service })
    }

    /// Replaces the virtual address of the task's service by its own addresses. A program can neither listen on the virtual one, nor
    /// reach itself there before it is healthy.
    pub(crate) fn add_own(&self, net: &mut NetNames, aliases: &[String], own: &[IpAddr]) {
        let Some(service) = &self.service else { return };
        for alias in aliases {
            let addresses = Arc::make_mut(net.names.entry(alias.to_ascii_lowercase()).or_default());
            addresses.retain(|address| net.reverse.get(address) != Some(service));
            addresses.extend(own);
        }
    }

    /// Returns those addresses of a name that belong to the stack, from the first network that has any.
    pub(super) fn addresses(&self, networks: &[NetNames], name: &str) -> Option<BTreeSet<IpAddr>> {
        let key = name.strip_prefix("tasks.").unwrap_or(name);
        // The services of the stack `shop_test` begin with `shop_`, too. Its `shop_test_db` is not ours if `shop_db` has the name.
        let is_own = |owner: &String| {
            let service = owner.split('.').next().and_then(|service| service.strip_prefix(&self.prefix));
            service.is_some_and(|service| !service.strip_suffix(key).is_some_and(|rest| rest.ends_with('_')))
        };
        networks.iter().find_map(|net| {
            let all = net.names.get(name)?.iter().copied();
            let own: BTreeSet<IpAddr> = all.filter(|address| net.reverse.get(address).is_some_and(is_own)).collect();
            (!own.is_empty()).then_some(own)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(last: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, last])
    }

    /// Returns a network on which these services have the alias `db`.
    fn network(services: &[(&str, u8)]) -> NetNames {
        let mut net = NetNames::default();
        for (service, last) in services {
            net.add("db", [address(*last)]);
            net.reverse.insert(address(*last), (*service).to_owned());
        }
        net
    }

    #[test]
    fn own_stack_wins_on_any_network() {
        let task = StackMember { prefix: "shop_".to_owned(), service: None };
        let networks = [network(&[("blog_db", 1)]), network(&[("shop_test_db", 2), ("shop_db", 3), ("wiki_db", 4)])];
        assert_eq!(task.addresses(&networks, "db"), Some([address(3)].into()));
        assert_eq!(task.addresses(&networks[..1], "db"), None);
    }

    #[test]
    fn own_address_replaces_only_the_virtual_address_of_the_own_service() {
        let task = StackMember { prefix: "shop_".to_owned(), service: Some("shop_db".to_owned()) };
        let mut net = network(&[("shop_db", 1), ("shop_replica", 2)]);
        task.add_own(&mut net, &["DB".to_owned()], &[address(9)]);
        assert_eq!(*net.names["db"], [address(2), address(9)].into());
    }
}
