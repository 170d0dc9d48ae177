//! Host names of services: checks the labels of a service against the other services, and lists all host names with their
//! certificates.

mod sharing;
mod warnings;

use std::collections::BTreeMap;

use skep_options::{ServiceOptions, hosts};
use skep_pki::ServerCertificate;
use skep_plan::certificates;
use skep_state::{ServiceTag, Store};
use skep_types::control::ControlError;
use skep_types::entry::{HTTP, HTTPS};
use skep_types::file::{FileKind, StoredFile};
use skep_types::hosts::{HostOptions, HostPath};
use skep_types::object::{Node, NodeState, Service};
use skep_types::site::{EntryNode, EntryStatus, HostStatus, Issuer};
use skep_types::spec::{PortConfig, Protocol, ServiceSpec};
use skep_types::{FileId, ServiceId, Time, htpasswd};

use self::sharing::SharedHosts;
use self::warnings::Warnings;
use super::traefik::Translator;
use crate::ca;
use crate::dispatch::{accepts_requests, has_entry};
use crate::error::invalid;

/// Returns the first wildcard for which the swarm has to request a certificate.
fn wildcard(options: &HostOptions) -> Option<&HostPath> {
    options.names.iter().find(|name| options.certificate.is_none() && name.is_wildcard())
}

/// Returns the first port of the entries that a service publishes.
fn entry_port(ports: &[PortConfig]) -> Option<u16> {
    let used = ports.iter().filter(|port| port.protocol == Protocol::Tcp).map(|port| port.published);
    used.filter(|port| [HTTP, HTTPS].contains(port)).max()
}

/// True if an update changes the number of tasks, and nothing about host names. Such an update keeps the stored ones, even if this release
/// would reject their labels: an operator must always be able to scale.
pub(super) fn only_scales(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    old.mode != new.mode && old.labels == new.labels && old.endpoint == new.endpoint
}

/// Checks the host names of a service, and that the entries can have the ports 80 and 443. `id` is the id of the service in case
/// of an update.
pub(super) fn check(
    store: &Store,
    spec: &ServiceSpec,
    options: &ServiceOptions,
    id: Option<ServiceId>,
) -> Result<(), ControlError> {
    if id.and_then(|id| store.service(id)).is_some_and(|old| only_scales(&old.spec, spec)) {
        return Ok(());
    }
    let own_port = entry_port(&spec.endpoint.ports);
    skep_options::hosts::check(&spec.labels).map_err(invalid)?;
    let groups = options.hosts.as_deref().map_err(invalid)?;
    let Some(first) = groups.first() else {
        if let Some(key) = hosts::WITH_TRAEFIK.iter().find(|key| spec.labels.contains_key(**key)) {
            return Err(invalid(hosts::needs_host(key)));
        }
        let Some(port) = own_port else { return Ok(()) };
        return match store.hosts().find(|(_, owner)| Some(*owner) != id) {
            Some((name, owner)) => Err(port_in_use(store, port, name, owner)),
            None => Ok(()),
        };
    };
    if let Some(old) = id.and_then(|id| store.service(id)) {
        check_protection(&old.spec, spec, groups).map_err(invalid)?;
    }
    let first = &first.names[0].host;
    if spec.mode.is_job() {
        return Err(invalid(format!("{first}: a job cannot have a host name, because it does not answer requests for long")));
    }
    for options in groups {
        skep_options::hosts::target_port(options, &spec.endpoint.ports).map_err(invalid)?;
        let has_hook = store.issuer().is_some_and(|issuer| !issuer.dns_hook.is_empty());
        if let Some(name) = wildcard(options).filter(|_| !has_hook) {
            return Err(invalid(needs_dns_hook(&name.host)));
        }
    }
    if let Some(port) = own_port {
        let text = format!("port {port} is needed for {first}: do not publish it, the containers are reached without it");
        return Err(invalid(text));
    }
    let publishers = |port| store.services_with(ServiceTag::Port(Protocol::Tcp, port));
    let others = || publishers(HTTPS).chain(publishers(HTTP)).filter(|other| Some(other.id) != id);
    if let Some((other, port)) = others().find_map(|other| Some((other, entry_port(&other.ports)?))) {
        let name = &other.spec.name;
        return Err(invalid(format!("port {port} is published by service {name}: remove it, or route {first} there")));
    }
    for name in groups.iter().flat_map(|options| &options.names) {
        if let Some(owner) = store.host_owner(name).filter(|owner| Some(owner.id) != id) {
            return Err(invalid(format!("{name} is already used by service {}", owner.spec.name)));
        }
    }
    let traefik = Translator::new(store, id);
    let shared = SharedHosts::new(store, &traefik);
    for options in groups {
        check_files(store, spec, options).map_err(invalid)?;
        shared.check_certificate(options, id).and_then(|()| shared.check_order(options, id)).map_err(invalid)?;
    }
    Ok(())
}

/// Rejects an update after which Skep's labels override the protection of Traefik's, which the service still seems to have.
fn check_protection(old: &ServiceSpec, new: &ServiceSpec, groups: &[HostOptions]) -> Result<(), String> {
    let is_limited = |groups: &[HostOptions]| groups.iter().any(|options| options.rules.limits_access());
    let overrides = new.labels.contains_key(hosts::HOST) && hosts::traefik::has_labels(&new.labels);
    if overrides && is_limited(&old.traefik) && !is_limited(groups) {
        let (host, allow, auth) = (hosts::HOST, hosts::ALLOW, hosts::AUTH);
        return Err(format!(
            "label {host} overrides the labels of Traefik, whose middlewares limit the access: add {allow} or {auth}, or remove the \
             labels of Traefik"
        ));
    }
    Ok(())
}

/// Returns the error for a wildcard without the DNS challenge.
pub(crate) fn needs_dns_hook(wildcard: &str) -> String {
    format!(
        "{wildcard} needs the DNS challenge: set --dns-hook with skep entry set, or use a certificate of your own with the label {}",
        hosts::CERTIFICATE
    )
}

/// Checks the secrets and configs that the labels name.
fn check_files(store: &Store, spec: &ServiceSpec, options: &HostOptions) -> Result<(), String> {
    if let Some(secret) = &options.certificate {
        check_certificate(store, secret, &options.names)?;
    }
    // The users of Traefik's labels are stored together with the service.
    if let Some(secret) = options.rules.auth.as_ref().filter(|_| spec.traefik.is_empty()) {
        let file = find_file(store, hosts::AUTH, FileKind::Secret, secret, "create it from the output of htpasswd -nB USER")?;
        htpasswd::read(&file.spec.data.0).map_err(|why| format!("label {}={secret}: {why}", hosts::AUTH))?;
    }
    if let Some(config) = spec.labels.get(hosts::PAUSE) {
        find_file(store, hosts::PAUSE, FileKind::Config, config, "create it from an HTML page or a text")?;
    }
    Ok(())
}

fn port_in_use(store: &Store, port: u16, name: &HostPath, owner: ServiceId) -> ControlError {
    let service = store.service(owner).map(|service| service.spec.name.clone()).unwrap_or_default();
    let text =
        format!("port {port} is needed for {} of service {service}: publish another port, or remove the host name", name.host);
    invalid(text)
}

fn read_certificate(file: &StoredFile) -> Result<ServerCertificate, String> {
    let text = std::str::from_utf8(&file.spec.data.0).map_err(|_| "the secret must be text in PEM format".to_owned())?;
    ServerCertificate::read(text).map_err(|error| error.to_string())
}

/// Returns the secret or config that a label names. Its content must be the same for all tasks.
fn find_file<'a>(store: &'a Store, label: &str, kind: FileKind, name: &str, advice: &str) -> Result<&'a StoredFile, String> {
    let wrong = |why: String| format!("label {label}={name}: {why}");
    let text = kind.as_str();
    let file = store.file_by_name(kind, name).filter(|file| !file.is_managed());
    let file = file.ok_or_else(|| wrong(format!("there is no such {text}: {advice}")))?;
    if file.spec.driver.is_some() || file.spec.template {
        return Err(wrong(format!("the {text} must be the same for all tasks: create it without a driver or template")));
    }
    Ok(file)
}

/// Checks that a secret contains a certificate for the host names, with its private key.
fn check_certificate(store: &Store, secret: &str, names: &[HostPath]) -> Result<(), String> {
    let wrong = |why: &str| format!("label {}={secret}: {why}", hosts::CERTIFICATE);
    let advice = "create it from a file with the certificate and the private key";
    let file = find_file(store, hosts::CERTIFICATE, FileKind::Secret, secret, advice)?;
    let read = read_certificate(file).map_err(|why| wrong(&why))?;
    match names.iter().find(|name| !read.covers(&name.host)) {
        Some(name) => Err(wrong(&format!("the certificate is for {}, not for {}", read.names.join(", "), name.host))),
        None => Ok(()),
    }
}

/// Returns the reason why a node accepts no requests for host names. Empty if it does.
fn node_error(node: &Node) -> String {
    if node.state != NodeState::Ready {
        "it does not answer: remove its address from DNS if it stays away".to_owned()
    } else {
        node.description.entry_error.clone()
    }
}

/// Returns the start and the end of the validity of the certificate in a secret.
fn validity(store: &Store, secret: &str) -> Option<(Time, Time)> {
    let (from, until) = read_certificate(store.file_by_name(FileKind::Secret, secret)?).ok()?.validity;
    Some((ca::time(from), ca::time(until)))
}

fn expiry(store: &Store, host: &str, secret: &str, now: Time) -> Option<String> {
    certificates::own_expiry(host, secret, validity(store, secret)?, now)
}

/// The validity of the certificates that labels name, by their secret. The content of a secret never changes, and reading it checks a key.
#[derive(Default)]
pub(crate) struct OwnCertificates(BTreeMap<FileId, Option<(Time, Time)>>);

impl OwnCertificates {
    /// Returns the services whose label names a certificate that has expired or soon will, each with the text for users. Keeps only the
    /// secrets that are in use.
    pub(crate) fn expiring(&mut self, store: &Store, now: Time) -> BTreeMap<ServiceId, String> {
        let named: BTreeMap<ServiceId, &str> = store.hosts().map(|(name, id)| (id, name.host.as_str())).collect();
        let known = std::mem::take(&mut self.0);
        let problem = |(id, host): (ServiceId, &str)| {
            let secret = store.service(id)?.spec.labels.get(hosts::CERTIFICATE)?;
            let file = store.file_by_name(FileKind::Secret, secret)?.id;
            let read = || known.get(&file).copied().unwrap_or_else(|| validity(store, secret));
            let times = (*self.0.entry(file).or_insert_with(read))?;
            Some((id, certificates::own_expiry(host, secret, times, now)?))
        };
        named.into_iter().filter_map(problem).collect()
    }
}

/// Returns all host names with the state of their certificates.
pub(crate) fn status(store: &Store, now: Time) -> EntryStatus {
    let mut services: BTreeMap<ServiceId, Option<String>> = BTreeMap::new();
    let traefik = Translator::new(store, None);
    let certificates = certificates::own_certificates(store);
    let warnings = Warnings::new(store, &traefik);
    let failing = skep_plan::alerts::failing_services(store);
    let mut hosts_of_services = Vec::new();
    for (name, id) in store.hosts() {
        let Some(service) = store.service(id) else { continue };
        let warning = services.entry(id).or_insert_with(|| warnings.of_service(service));
        let Some(options) = store.options(id).hosts().iter().find(|group| group.names.contains(name)) else { continue };
        let certificate = certificates.get(name.host.as_str()).copied();
        let mut status = host_status(store, name, service, certificate, now);
        status.redirect = options.rules.redirect.as_ref().map(|to| to.host.clone()).filter(|host| *host != name.host);
        // The warning of the service is listed with its first host name.
        status.warnings = warning.take().into_iter().chain(warnings.of_route(name, service, options, certificate)).collect();
        status.warnings.extend(certificate.and_then(|secret| expiry(store, &name.host, secret, now)));
        if let Some(text) = failing.get(service.spec.name.as_str()) {
            status.is_failing = true;
            status.warnings.push(format!("{}: {text}", name.host));
        }
        hosts_of_services.push(status);
    }
    let issuer = store.issuer().map(|issuer| (**issuer).clone()).unwrap_or_default();
    let nodes = store.nodes().filter(|node| has_entry(store, node)).map(|node| {
        let name = node.name().to_owned();
        EntryNode { name, id: Some(node.id), addr: node.addr, error: node_error(node) }
    });
    let way_in = store.cluster().map(|cluster| cluster.way_in.clone()).unwrap_or_default();
    let chosen = way_in.holder.and_then(|id| store.node(id));
    let report = chosen.and_then(|node| Some((node.name(), node.description.network.floating.as_ref()?)));
    let report = report.filter(|(_, report)| Some(report.addr) == way_in.floating);
    let failure = report.and_then(|(name, report)| Some(format!("{name} cannot take it: {}", report.error.as_ref()?)));
    EntryStatus {
        floating: way_in.floating,
        holder: report.filter(|(_, report)| report.error.is_none()).map(|(name, _)| name.to_owned()),
        floating_error: failure.unwrap_or_default(),
        published: (!way_in.hook.is_empty()).then_some(way_in.published),
        hook_error: way_in.error,
        has_root: !issuer.root.is_empty(),
        reads_traefik: issuer.reads_traefik,
        has_dns_hook: !issuer.dns_hook.is_empty(),
        binding_id: issuer.binding.map(|binding| binding.id).unwrap_or_default(),
        url: issuer.url,
        email: issuer.email,
        error: issuer.error,
        trusted_proxies: store.cluster().map(|cluster| cluster.trusted_proxies.clone()).unwrap_or_default(),
        hosts: hosts_of_services,
        constraints: store.cluster().map(|cluster| cluster.entry_nodes.clone()).unwrap_or_default(),
        nodes: nodes.collect(),
    }
}

fn host_status(store: &Store, name: &HostPath, service: &Service, certificate: Option<&str>, now: Time) -> HostStatus {
    let tasks = store.tasks_of_service(service.id).filter(|task| accepts_requests(task)).count();
    let mut status = HostStatus {
        host: name.host.clone(),
        path: name.path.clone(),
        service: service.spec.name.clone(),
        tasks: u64::try_from(tasks).unwrap_or(u64::MAX),
        has_own_certificate: certificate.is_some(),
        expires: None,
        renews: None,
        error: String::new(),
        next_attempt: None,
        redirect: None,
        warnings: Vec::new(),
        wildcard: String::new(),
        is_failing: false,
    };
    if let Some(secret) = certificate {
        status.expires = validity(store, secret).map(|(_, until)| until);
    } else if let Some(site) = certificates::managing_site(store, &name.host) {
        status.expires = certificates::served(store, &name.host).map(|certificate| certificate.until);
        status.renews = certificates::renewal(site).map(|at| if site.is_renewal_requested { now } else { at });
        let default = Issuer::default();
        (status.error, status.next_attempt) =
            certificates::explain(store.issuer().map_or(&default, |issuer| issuer), site, now);
        if site.name != name.host {
            status.wildcard.clone_from(&site.name);
        }
    }
    status
}

#[cfg(test)]
mod tests;
