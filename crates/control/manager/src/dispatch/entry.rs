//! Builds what the entries of all nodes need: the host names with the tasks that answer, the certificates, and the answers to the
//! certificate authority. Tasks that are being stopped are never listed.

mod auth;

use std::collections::{BTreeMap, BTreeSet};

use skep_options::hosts;
use skep_plan::certificates::{own_certificates, served};
use skep_plan::constraint::fits_all;
use skep_state::{Change, Store};
use skep_types::dataplane::{IngressBackend, SharedPart};
use skep_types::entry::{AuthService, ChallengeAnswer, EntryCertificate, EntryView, NO_FILE, Route, Rules};
use skep_types::file::FileKind;
use skep_types::history::STACK_LABEL;
use skep_types::hosts::{HostOptions, HostRules, IDENTITY_HEADERS};
use skep_types::list::{Keyed, List};
use skep_types::object::{Node, Service};
use skep_types::site::{Site, own_answer};
use skep_types::spec::Labels;
use skep_types::{FileId, ServiceId};

pub(crate) use self::auth::auth_route;
use super::dataplane::counts_connections;

/// True if a node is among those that accept requests for host names.
pub(crate) fn has_entry(store: &Store, node: &Node) -> bool {
    store.cluster().is_none_or(|cluster| fits_all(&cluster.entry_nodes, node))
}

/// The options among a service's labels on which its routes depend.
fn host_labels(labels: &Labels) -> impl PartialEq + '_ {
    labels.iter().filter(|(key, _)| key.starts_with(hosts::HOST) || *key == STACK_LABEL).collect::<Vec<_>>()
}

/// True if requests wait while the service has no task: it sleeps, or its tasks are being replaced.
fn holds_requests(service: &Service) -> bool {
    counts_connections(service) || service.update_status.as_ref().is_some_and(|update| update.state.is_under_way())
}

/// Returns the service for which requests wait. A takeover needs no change of its own here: it begins and ends with one of the tasks.
fn wakes(store: &Store, service: &Service) -> Option<ServiceId> {
    (holds_requests(service) || skep_plan::standby::is_switching(store, service)).then_some(service.id)
}

/// Whether a changed service can affect the entries.
pub(super) fn differs(old: &Service, new: &Service) -> bool {
    host_labels(&old.spec.labels) != host_labels(&new.spec.labels)
        || old.spec.traefik != new.spec.traefik
        || hosts::has_host(&new.spec) && (old.spec.endpoint != new.spec.endpoint || holds_requests(old) != holds_requests(new))
}

fn answers(site: &Site) -> &[ChallengeAnswer] {
    site.order.as_ref().map(|order| order.answers.as_slice()).unwrap_or_default()
}

/// The fields of a site that the entries have.
fn shown(site: &Site) -> (Option<FileId>, bool, &[ChallengeAnswer]) {
    (site.certificate.as_ref().map(|certificate| certificate.file), site.unused_since.is_none(), answers(site))
}

/// Whether the change of a certificate or an order affects the entries.
pub(super) fn affected(old: Option<&Site>, new: Option<&Site>) -> bool {
    old.map(shown) != new.map(shown)
}

/// Whether the leader waits until all entries have the change: they need the answers before the certificate authority asks for
/// them.
pub(super) fn is_awaited(change: &Change) -> bool {
    let Change::Site { old, new: Some(new) } = change else { return false };
    !answers(new).is_empty() && old.as_deref().map(answers) != Some(answers(new))
}

/// Whether a change of the data plane can affect more of the entries than the tasks of their routes.
pub(super) fn needs_rebuild(change: &Change) -> bool {
    match change {
        // Any name or alias can be in an address of forward auth.
        Change::Service { old: Some(old), new: Some(new), .. } => {
            old.spec.name != new.spec.name
                || old.spec.task.networks != new.spec.task.networks
                || hosts::has_host(&old.spec)
                || hosts::has_host(&new.spec)
        }
        Change::Task { .. } | Change::Node { .. } => false,
        _ => true,
    }
}

/// The tasks of each service that accept requests over the ingress network.
pub(super) type Backends = BTreeMap<ServiceId, List<IngressBackend>>;

fn backends_of(backends: &Backends, service: ServiceId) -> List<IngressBackend> {
    backends.get(&service).cloned().unwrap_or_default()
}

/// Returns the view for all nodes. `None` if no service has a host name.
pub(super) fn view(store: &Store, backends: &Backends) -> Option<SharedPart<EntryView>> {
    (store.hosts().next().is_some() && store.ingress().is_some()).then(|| SharedPart::new(build(store, backends)))
}

/// Returns the view with the current tasks of these services.
pub(super) fn with_backends(
    view: &SharedPart<EntryView>,
    store: &Store,
    services: &BTreeSet<ServiceId>,
    backends: &Backends,
) -> SharedPart<EntryView> {
    view.with(|view| {
        for service in services.iter().filter_map(|id| store.service(*id)) {
            for name in store.options(service.id).hosts().iter().flat_map(|group| &group.names) {
                view.routes.change(&(name.host.clone(), name.path.clone()), |route| {
                    if route.service == service.spec.name {
                        (route.backends, route.rules.wakes) = (backends_of(backends, service.id), wakes(store, service));
                    }
                });
            }
        }
    })
}

/// Returns the rules for a host name with the IDs of their files. A missing file closes the route: without the route, its requests would
/// belong to a shorter path.
fn rules(store: &Store, service: &Service, host: &str, rules: &HostRules) -> Rules {
    let find =
        |kind, name: &Option<String>| name.as_ref().map(|name| store.file_by_name(kind, name).map_or(NO_FILE, |file| file.id));
    let redirect = rules.redirect.clone().filter(|redirect| redirect.host != host);
    let forward =
        rules.forward.clone().map(|request| AuthService { route: auth_route(store, service, &request).ok(), request });
    Rules {
        strip: rules.strip,
        sticky: rules.sticky,
        timeout: rules.timeout.map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX)),
        allow: rules.allow.clone(),
        auth: find(FileKind::Secret, &rules.auth),
        pause: find(FileKind::Config, &rules.pause),
        log: rules.log,
        wakes: wakes(store, service),
        path_match: rules.path_match,
        redirect,
        forward: forward.map(Box::new),
        identity: Vec::new(),
        claims_https: rules.claims_https,
    }
}

/// Returns the headers that tell the tasks of a service who the user is. Clients must not send them through its open routes either.
fn identity_headers(groups: &[HostOptions]) -> Vec<String> {
    let forwards = groups.iter().filter_map(|options| options.rules.forward.as_ref());
    let all = forwards.flat_map(|forward| forward.response_headers.iter().map(String::as_str).chain(IDENTITY_HEADERS));
    // These contain credentials, which the tasks check themselves.
    let names: BTreeSet<&str> = all.filter(|name| !matches!(*name, "authorization" | "cookie")).collect();
    names.into_iter().map(str::to_owned).collect()
}

fn build(store: &Store, backends: &Backends) -> EntryView {
    let (mut view, mut requested) = (EntryView::default(), BTreeSet::new());
    let own = own_certificates(store);
    for (name, id) in store.hosts() {
        let Some(service) = store.service(id) else { continue };
        let groups = store.options(id).hosts();
        let Some(options) = groups.iter().find(|group| group.names.contains(name)) else { continue };
        let Ok(port) = skep_options::hosts::target_port(options, &service.spec.endpoint.ports) else { continue };
        if !own.contains_key(name.host.as_str()) {
            requested.insert(name.host.as_str());
        }
        view.routes.put(Route {
            host: name.host.clone(),
            path: name.path.clone(),
            service: service.spec.name.clone(),
            port,
            protocol: options.protocol,
            redirects: options.redirects,
            rules: Rules { identity: identity_headers(groups), ..rules(store, service, &name.host, &options.rules) },
            backends: backends_of(backends, id),
        });
    }
    let mut by_file: BTreeMap<FileId, Vec<String>> = BTreeMap::new();
    for (host, secret) in own {
        if let Some(secret) = store.file_by_name(FileKind::Secret, secret) {
            by_file.entry(secret.id).or_default().push(host.to_owned());
        }
    }
    view.answers.extend(store.sites().flat_map(|site| answers(site)).cloned());
    let mut names_by_file: BTreeMap<FileId, Vec<String>> = BTreeMap::new();
    for (name, certificate) in requested.into_iter().filter_map(|name| Some((name, served(store, name)?))) {
        names_by_file.entry(certificate.file).or_default().push(name.to_owned());
    }
    view.certificates =
        by_file.into_iter().chain(names_by_file).map(|(file, names)| EntryCertificate { names, file }).collect();
    if let Some(cluster) = store.cluster() {
        view.answers.push(own_answer(cluster.id));
        view.trusted_proxies.clone_from(&cluster.trusted_proxies);
    }
    view.answers.sort_by_key(Keyed::key);
    view.answers.dedup();
    view
}

#[cfg(test)]
mod tests;
