//! Problems of stored host names. They continue to work, also if this release would reject their labels.

use std::collections::BTreeMap;

use skep_options::hosts::{CERTIFICATE, PAUSE};
use skep_state::Store;
use skep_types::entry::PathMatch;
use skep_types::file::FileKind;
use skep_types::hosts::{HostOptions, HostPath};
use skep_types::object::Service;

use super::sharing::SharedHosts;
use crate::control::traefik::Translator;
use crate::dispatch::auth_route;

/// Finds the problems of all services.
pub(super) struct Warnings<'a> {
    store: &'a Store,
    traefik: &'a Translator<'a>,
    shared: SharedHosts<'a>,
}

/// True if a comparison of whole segments gives more access than Traefik does.
fn depends_on_path_match(options: &HostOptions) -> bool {
    match options.rules.path_match {
        PathMatch::Segments => false,
        PathMatch::Text => options.rules.limits_access(),
        PathMatch::Below => !options.rules.limits_access(),
    }
}

/// Returns the options of each host name, without the differences between releases that do not affect access.
fn meaning(groups: &[HostOptions]) -> BTreeMap<&HostPath, HostOptions> {
    let mut all = BTreeMap::new();
    for group in groups {
        let mut options = HostOptions { names: Vec::new(), priority: None, ..group.clone() };
        if !depends_on_path_match(group) {
            options.rules.path_match = PathMatch::Segments;
        }
        all.extend(group.names.iter().map(|name| (name, options.clone())));
    }
    all
}

impl<'a> Warnings<'a> {
    pub(super) fn new(store: &'a Store, traefik: &'a Translator<'a>) -> Self {
        Self { store, traefik, shared: SharedHosts::new(store, traefik) }
    }

    /// Returns what the next update of a service would reject or change.
    pub(super) fn of_service(&self, service: &Service) -> Option<String> {
        let name = &service.spec.name;
        match self.is_current(service) {
            Ok(true) => None,
            Ok(false) => Some(format!(
                "{name}: its labels for Traefik now have another meaning, because a middleware or Skep has changed. To apply it: \
                 skep service update {name}"
            )),
            Err(why) => Some(format!("{name}: its host names stay as they are, but the next update will be rejected: {why}")),
        }
    }

    fn is_current(&self, service: &Service) -> Result<bool, String> {
        let spec = &service.spec;
        skep_options::hosts::check(&spec.labels)?;
        if spec.traefik.is_empty() || !self.traefik.applies_to(spec) {
            return Ok(true);
        }
        let (groups, _) = self.traefik.read(spec)?;
        groups.iter().try_for_each(|options| self.shared.check_order(options, Some(service.id)))?;
        Ok(meaning(&groups) == meaning(&spec.traefik))
    }

    /// Returns the problems of a host name. `certificate` is the secret that the entries use for it.
    pub(super) fn of_route(
        &self,
        name: &HostPath,
        service: &Service,
        options: &HostOptions,
        certificate: Option<&str>,
    ) -> Vec<String> {
        let (mut warnings, host) = (Vec::new(), &name.host);
        if let Some((own, used)) = options.certificate.as_deref().zip(certificate).filter(|(own, used)| own != used) {
            let service = &service.spec.name;
            warnings.push(format!(
                "{host}: it has the certificate {used}, not {own} of service {service}: give its services the same label {CERTIFICATE}"
            ));
        }
        // An automatic rollback can restore a label whose secret was removed during the update.
        let secrets = options.certificate.iter().chain(&options.rules.auth).map(|secret| (FileKind::Secret, secret));
        for (kind, file) in secrets.chain(service.spec.labels.get(PAUSE).map(|config| (FileKind::Config, config))) {
            if self.store.file_by_name(kind, file).is_none() {
                warnings.push(format!("{name}: the {} {file} was removed: create it again", kind.as_str()));
            }
        }
        let Some(forward) = &options.rules.forward else { return warnings };
        if let Err(why) = auth_route(self.store, service, forward).and_then(|route| self.check_tasks(&route)) {
            warnings.push(format!("{name}: all requests get status 503, because forward auth is not possible: {why}"));
        }
        warnings
    }

    /// Fails if the service of this route has no task, and no request starts one.
    fn check_tasks(&self, route: &HostPath) -> Result<(), String> {
        let is_route = |name: &HostPath| name.path.trim_end_matches('/') == route.path.trim_end_matches('/');
        let Some((_, auth)) = self.shared.of_host(&route.host).iter().find(|(name, _)| is_route(name)) else { return Ok(()) };
        if auth.is_asleep() || self.store.tasks_of_service(auth.id).any(|task| super::accepts_requests(task)) {
            return Ok(());
        }
        Err(format!("service {0} has no running task: see skep why {0}", auth.spec.name))
    }
}
