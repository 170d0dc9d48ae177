//! Checks for services that share a host name: it has one certificate, and each request must reach the same router as in Traefik.

use std::borrow::Cow;
use std::collections::BTreeMap;

use skep_options::hosts::CERTIFICATE;
use skep_options::hosts::order::{self, wildcard_of};
use skep_state::Store;
use skep_types::ServiceId;
use skep_types::hosts::{HostOptions, HostPath};
use skep_types::object::Service;

use crate::control::traefik::Translator;

/// The routes of all services by host name.
pub(super) struct SharedHosts<'a> {
    store: &'a Store,
    traefik: &'a Translator<'a>,
    routes: BTreeMap<&'a str, Vec<(&'a HostPath, &'a Service)>>,
}

impl<'a> SharedHosts<'a> {
    pub(super) fn new(store: &'a Store, traefik: &'a Translator<'a>) -> Self {
        let mut routes: BTreeMap<&str, Vec<_>> = BTreeMap::new();
        for (name, id) in store.hosts() {
            routes.entry(&name.host).or_default().extend(store.service(id).map(|service| (name, &**service)));
        }
        Self { store, traefik, routes }
    }

    pub(super) fn of_host(&self, host: &str) -> &[(&'a HostPath, &'a Service)] {
        self.routes.get(host).map(Vec::as_slice).unwrap_or_default()
    }

    /// Checks that a service does not replace the certificate of a host name that it joins. Services that already share the name can
    /// change their certificates one after the other, because the certificate could not be renewed otherwise.
    pub(super) fn check_certificate(&self, options: &HostOptions, id: Option<ServiceId>) -> Result<(), String> {
        let Some(secret) = &options.certificate else { return Ok(()) };
        for host in options.names.iter().map(|name| &name.host) {
            let services = || self.of_host(host).iter().map(|(_, service)| *service);
            let own = services().find_map(|service| Some((service, service.spec.labels.get(CERTIFICATE)?)));
            let (other, state) = match (own, services().next()) {
                _ if services().any(|service| Some(service.id) == id) => continue,
                (Some((other, used)), _) if used != secret => (other, format!("the certificate {used}")),
                (None, Some(other)) => (other, "a certificate of the swarm".to_owned()),
                _ => continue,
            };
            let other = &other.spec.name;
            return Err(format!(
                "{host} already has {state} through service {other}, and a host name has only one: remove the label {CERTIFICATE}, \
                 or set it for {other} first"
            ));
        }
        Ok(())
    }

    /// Checks the priorities of Traefik's routers against those of other services.
    pub(super) fn check_order(&self, options: &HostOptions, id: Option<ServiceId>) -> Result<(), String> {
        if options.priority.is_none() {
            return Ok(());
        }
        for name in &options.names {
            for (other_name, service) in self.related(name).into_iter().filter(|(_, service)| Some(service.id) != id) {
                let groups = self.groups(service);
                let Some(other) = groups.iter().find(|group| group.names.contains(other_name)) else { continue };
                if let Some(why) = order::conflict((name, options), (other_name, other), false) {
                    return Err(format!("{other_name} belongs to service {}: {why}", service.spec.name));
                }
            }
        }
        Ok(())
    }

    /// Returns the routes that can get requests for a host name.
    fn related(&self, name: &HostPath) -> Vec<(&'a HostPath, &'a Service)> {
        let mut related = self.of_host(&name.host).to_vec();
        if let Some(wildcard) = wildcard_of(&name.host) {
            related.extend(self.of_host(&wildcard));
        } else if name.is_wildcard() {
            let included = self.routes.iter().filter(|(host, _)| wildcard_of(host).as_ref() == Some(&name.host));
            related.extend(included.flat_map(|(_, routes)| routes));
        }
        related
    }

    /// Returns the host names of a service with their priorities. Version 0.1.0 has stored none.
    fn groups(&self, service: &Service) -> Cow<'a, [HostOptions]> {
        if service.spec.traefik.iter().any(|options| options.priority.is_none())
            && let Ok((groups, _)) = self.traefik.read(&service.spec)
        {
            return Cow::Owned(groups);
        }
        Cow::Borrowed(self.store.options(service.id).hosts())
    }
}
