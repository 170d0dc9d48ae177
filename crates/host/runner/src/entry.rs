//! Gives the proxy for host names addresses that it can reach from this host.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use async_trait::async_trait;
use skep_agent::EntryConfig;
use skep_types::ServiceId;
use skep_types::dataplane::IngressBackend;
use skep_types::entry::{EntryFiles, EntryView, LocalBackends};
use skep_types::host::{LogOptions, LogRecord};
use skep_types::list::Keyed;
use tokio::sync::mpsc;

/// Host names with their tasks, and the files that they need.
pub type HostEntryInput = (EntryView, EntryFiles);

/// The proxy for the host names of services on this host.
#[async_trait]
pub trait HostEntry: Send + Sync + 'static {
    /// Sets the configuration and waits until it is in effect. `None` ends the proxy.
    async fn apply(&self, input: Option<HostEntryInput>);
    /// Returns the problems of the proxy, or an empty text.
    async fn error(&self) -> String;
    /// Returns the services that answer mostly with errors.
    async fn failing_services(&self) -> Vec<String>;
    /// Returns the latest requests to a host name, or all of them if it is empty.
    fn requests(&self, host: &str, options: LogOptions) -> mpsc::Receiver<LogRecord>;

    /// Waits for requests that need a service without tasks. Returns these services; see [`skep_agent::Executor::requested_services`].
    async fn requested_services(&self) -> Vec<ServiceId>;
}

/// Returns the configuration for this host. Tasks on other nodes are reachable at their address on the ingress network. Tasks on
/// this node have no interface there, so `own` contains the address of each on `docker_gwbridge`.
pub(crate) fn input(config: EntryConfig, own: &BTreeMap<Ipv4Addr, Ipv4Addr>, index: &mut LocalBackends) -> HostEntryInput {
    let EntryConfig { node, mut view, files } = config;
    let routes = view.routes.clone();
    for (route, backend) in index.find(node, &routes) {
        view.routes.change(&route.key(), |route| {
            route.backends.remove(&backend.addr);
            // A task of this node without an address has just ended.
            if let Some(addr) = own.get(&backend.addr) {
                route.backends.put(IngressBackend { addr: *addr, ..*backend });
            }
        });
    }
    (view, files)
}

#[cfg(test)]
mod tests {
    use skep_types::entry::{BackendProtocol, Route, Rules};
    use skep_types::{NodeId, TaskId};

    use super::*;

    #[test]
    fn tasks_of_this_node_are_reached_directly() {
        let backend = |last, node| IngressBackend { addr: [10, 0, 0, last].into(), node: NodeId(node), task: Some(TaskId(1)) };
        let route = Route {
            host: "app.test".to_owned(),
            path: "/".to_owned(),
            service: "web".to_owned(),
            port: 80,
            protocol: BackendProtocol::Http,
            redirects: true,
            rules: Rules::default(),
            backends: [backend(3, 1), backend(4, 1), backend(5, 2)].into(),
        };
        let own = [([10, 0, 0, 3].into(), [172, 18, 0, 7].into()), ([10, 0, 0, 5].into(), [172, 18, 0, 8].into())].into();
        let mut index = LocalBackends::default();
        let mut addresses = |route: Route| {
            let view = EntryView { routes: [route].into(), ..EntryView::default() };
            let (view, _) = input(EntryConfig { node: NodeId(1), view, files: EntryFiles::default() }, &own, &mut index);
            view.routes.first().unwrap().backends.iter().map(|backend| backend.addr.octets()).collect::<Vec<_>>()
        };
        assert_eq!(addresses(route.clone()), [[10, 0, 0, 5], [172, 18, 0, 7]]);
        let swapped = Route { backends: [backend(3, 2), backend(5, 1)].into(), ..route };
        assert_eq!(addresses(swapped), [[10, 0, 0, 3], [172, 18, 0, 8]]);
    }
}
