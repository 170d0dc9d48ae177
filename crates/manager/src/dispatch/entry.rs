//! Builds what the entries of all nodes need: the host names with the tasks that answer, the certificates, and the answers to the
//! certificate authority. Tasks that are being stopped are never listed.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use skep_plan::constraint::fits_all;
use skep_state::{Change, Store};
use skep_types::dataplane::{IngressBackend, SharedPart};
use skep_types::entry::{ChallengeAnswer, EntryCertificate, EntryView, Route, Rules};
use skep_types::file::FileKind;
use skep_types::hosts::{self, HostOptions, HostRules};
use skep_types::object::{Node, Service};
use skep_types::site::{Site, own_answer};
use skep_types::spec::Labels;
use skep_types::{FileId, NetworkId, ServiceId};
use skep_units::SharedSort;

use super::dataplane::{backends, counts_connections};

/// True if a node is among those that accept requests for host names.
pub(crate) fn has_entry(store: &Store, node: &Node) -> bool {
    store.cluster().is_none_or(|cluster| fits_all(&cluster.entry_nodes, node))
}

/// The options among a service's labels on which its routes depend.
fn host_labels(labels: &Labels) -> impl PartialEq + '_ {
    labels.iter().filter(|(key, _)| key.starts_with(hosts::HOST)).collect::<Vec<_>>()
}

/// Whether a changed service can affect the entries.
pub(super) fn differs(old: &Service, new: &Service) -> bool {
    host_labels(&old.spec.labels) != host_labels(&new.spec.labels)
        || old.spec.traefik != new.spec.traefik
        || hosts::has_host(&new.spec) && old.spec.endpoint != new.spec.endpoint
}

fn answers(site: &Site) -> &[ChallengeAnswer] {
    site.order.as_ref().map(|order| order.answers.as_slice()).unwrap_or_default()
}

/// The fields of a site that the entries have.
fn shown(site: &Site) -> (Option<FileId>, &[ChallengeAnswer]) {
    (site.certificate.as_ref().map(|certificate| certificate.file), answers(site))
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

/// The part of the data plane for the entries, which all nodes share.
#[derive(Debug, Default)]
pub(super) struct Entries {
    view: Option<SharedPart<EntryView>>,
    /// The tasks of each service with a host name, so that a change of one task does not require reading those of all services.
    backends: BTreeMap<ServiceId, Vec<IngressBackend>>,
}

impl Entries {
    /// Drops the parts that a change affects.
    pub(super) fn note(&mut self, change: &Change) {
        match change {
            Change::Task { old, new, .. } => {
                for task in old.iter().chain(new) {
                    if self.backends.remove(&task.service).is_some() {
                        self.view = None;
                    }
                }
            }
            Change::Service { id, old, new } => {
                if old.iter().chain(new).any(|service| hosts::has_host(&service.spec)) {
                    self.backends.remove(id);
                    self.view = None;
                }
            }
            Change::Network { .. } | Change::Cluster { .. } => *self = Self::default(),
            Change::Site { .. } => self.view = None,
            Change::Node { .. } | Change::File { .. } => {}
        }
    }

    /// Returns the view for all nodes. `None` if no service has a host name.
    pub(super) fn view(&mut self, store: &Store) -> Option<SharedPart<EntryView>> {
        store.hosts().next()?;
        if self.view.is_none() {
            let ingress = store.ingress()?.id;
            self.view = Some(SharedPart::new(build(store, ingress, &mut self.backends)));
        }
        self.view.clone()
    }
}

/// Returns the rules with the IDs of their files. `None` if a file is missing: without it, the route would be open to everybody.
fn rules(store: &Store, rules: &HostRules) -> Option<Rules> {
    let find = |kind, name: &Option<String>| match name {
        Some(name) => store.file_by_name(kind, name).map(|file| Some(file.id)),
        None => Some(None),
    };
    Some(Rules {
        strip: rules.strip,
        sticky: rules.sticky,
        timeout: rules.timeout.map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX)),
        allow: rules.allow.clone(),
        auth: find(FileKind::Secret, &rules.auth)?,
        pause: find(FileKind::Config, &rules.pause)?,
        log: rules.log,
        wakes: None,
    })
}

fn build(store: &Store, ingress: NetworkId, kept: &mut BTreeMap<ServiceId, Vec<IngressBackend>>) -> EntryView {
    let mut options: BTreeMap<ServiceId, Cow<'_, [HostOptions]>> = BTreeMap::new();
    let (mut view, mut requested) = (EntryView::default(), BTreeSet::new());
    // The hosts are sorted by host name and path.
    for (name, id) in store.hosts() {
        let Some(service) = store.service(id) else { continue };
        let groups = options.entry(id).or_insert_with(|| hosts::of(&service.spec));
        let Some(options) = groups.iter().find(|group| group.names.contains(name)) else { continue };
        let Ok(port) = options.target_port(&service.spec.endpoint.ports) else { continue };
        let Some(rules) = rules(store, &options.rules) else { continue };
        if options.certificate.is_none() {
            requested.insert(name.host.as_str());
        }
        view.routes.push(Route {
            host: name.host.clone(),
            path: name.path.clone(),
            service: service.spec.name.clone(),
            port,
            protocol: options.protocol,
            redirects: options.redirects,
            rules: Rules { wakes: counts_connections(service).then_some(id), ..rules },
            backends: kept.entry(id).or_insert_with(|| backends(store, service, ingress)).clone(),
        });
    }
    for options in options.values().flat_map(|groups| groups.iter()) {
        let secret = options.certificate.as_ref().and_then(|name| store.file_by_name(FileKind::Secret, name));
        if let Some(secret) = secret {
            let names: BTreeSet<&String> = options.names.iter().map(|name| &name.host).collect();
            view.certificates.push(EntryCertificate { names: names.into_iter().cloned().collect(), file: secret.id });
        }
    }
    for site in store.sites() {
        view.answers.extend_from_slice(answers(site));
        if let Some(certificate) = site.certificate.as_ref().filter(|_| requested.contains(site.name.as_str())) {
            view.certificates.push(EntryCertificate { names: vec![site.name.clone()], file: certificate.file });
        }
    }
    if let Some(cluster) = store.cluster() {
        view.answers.push(own_answer(cluster.id));
        view.trusted_proxies.clone_from(&cluster.trusted_proxies);
    }
    view.answers.shared_sort_by(|a, b| a.token.cmp(&b.token));
    view.certificates.shared_sort_by(|a, b| a.names.cmp(&b.names));
    view
}

#[cfg(test)]
mod tests;
