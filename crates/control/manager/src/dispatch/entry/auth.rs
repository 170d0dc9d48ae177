//! Finds the service that an address of forward auth names.
//!
//! Entries call only tasks and ports to which a host name already leads. A label therefore cannot make them call the host, another
//! machine, or a port that is not meant for requests.

use std::collections::BTreeSet;

use skep_options::hosts;
use skep_state::Store;
use skep_types::entry::HTTP;
use skep_types::history::STACK_LABEL;
use skep_types::hosts::{ForwardAuth, HostPath};
use skep_types::object::Service;

/// Returns a request that reaches the tasks which permit the requests of `protected`.
///
/// # Errors
/// Returns the reason why there is none, with a solution.
pub(crate) fn auth_route(store: &Store, protected: &Service, forward: &ForwardAuth) -> Result<HostPath, String> {
    let route = match forward.port.is_none() && forward.name.contains('.') {
        true => of_host_name(store, protected, forward)?,
        false => of_port(store, find_service(store, protected, &forward.name)?, forward.port.unwrap_or(HTTP))?,
    };
    // With the slash, the path belongs to this route however it is compared.
    Ok(HostPath { path: format!("{}/", route.path.trim_end_matches('/')), host: route.host })
}

/// Returns the route that would get a client's request for the address. No second service may match it: when the first one is missing, that
/// service would get the questions, and many answer any path with status 200.
fn of_host_name(store: &Store, protected: &Service, forward: &ForwardAuth) -> Result<HostPath, String> {
    let (host, path) = (&forward.name, forward.path.split('?').next().unwrap_or_default());
    let instead = "use the name of the service and the port of its containers, such as http://authelia:9091";
    let (mut longest, mut services) = (None, BTreeSet::new());
    // Paths that include each other are sorted by their length.
    for (name, id) in store.hosts().filter(|(name, _)| name.host == *host) {
        let groups = store.options(id).hosts();
        let options = groups.iter().find(|options| options.names.contains(name));
        if let Some(options) = options.filter(|options| options.rules.path_match.includes(&name.path, path)) {
            let is_redirected = options.rules.redirect.as_ref().is_some_and(|redirect| redirect.host != *host);
            services.insert(id);
            longest = Some((name, is_redirected || options.rules.strip && name.path != "/"));
        }
    }
    match longest {
        Some((_, false)) if services.contains(&protected.id) => {
            Err(format!("{host}{path} can lead to the protected service itself: {instead}"))
        }
        Some((_, false)) if services.len() > 1 => Err(format!("{host}{path} can lead to several services: {instead}")),
        Some((name, false)) => Ok(name.clone()),
        Some((name, true)) => Err(format!("{name} changes or redirects its requests: {instead}")),
        None => Err(format!("no service of the swarm has the address {host}{path}: {instead}")),
    }
}

/// Returns the service with this name in the same stack, with this full name, or with this alias on a common network.
fn find_service<'a>(store: &'a Store, protected: &Service, name: &str) -> Result<&'a Service, String> {
    let in_stack = protected.spec.labels.get(STACK_LABEL).and_then(|stack| store.service_by_name(&format!("{stack}_{name}")));
    if let Some(service) = in_stack.or_else(|| store.service_by_name(name)) {
        return Ok(service);
    }
    let is_common = |network| protected.spec.task.networks.iter().any(|own| own.target == network);
    let mut aliased = store.services().filter(|service| {
        let mut common = service.spec.task.networks.iter().filter(|network| is_common(network.target));
        common.any(|network| network.aliases.iter().any(|alias| alias.eq_ignore_ascii_case(name)))
    });
    match (aliased.next(), aliased.next()) {
        (Some(service), None) => Ok(service),
        (Some(a), Some(b)) => Err(format!("{name} is a name of both {} and {}: use one of these", a.spec.name, b.spec.name)),
        (None, _) => Err(format!("there is no service {name}: deploy it, or use its full name from skep service ls")),
    }
}

fn of_port(store: &Store, service: &Service, port: u16) -> Result<HostPath, String> {
    let groups = store.options(service.id).hosts();
    let options =
        groups.iter().find(|options| skep_options::hosts::target_port(options, &service.spec.endpoint.ports) == Ok(port));
    options.and_then(|options| options.names.first().cloned()).ok_or_else(|| {
        let (name, add) = (&service.spec.name, format!("{}=auth.example.com and {}={port}", hosts::HOST, hosts::PORT));
        format!("no host name leads to port {port} of service {name}: correct the port, or add the labels {add}")
    })
}
