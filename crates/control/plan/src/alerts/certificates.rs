//! Problems with the certificates of host names. Let's Encrypt sends no mail before a certificate expires.

use std::collections::BTreeMap;

use skep_state::Store;
use skep_types::site::{Issuer, Site};
use skep_types::{ServiceId, Time};

use crate::certificates::{Urgency, managed_hosts, managing_site, minute, shorten, urgency};

/// Max length of a reason in characters. `skep entry ls` shows all of it.
const MAX_REASON: usize = 200;

/// Returns the services with a host name that needs a certificate and does not get it, each with the most urgent reason.
pub(super) fn problems(store: &Store, now: Time) -> BTreeMap<ServiceId, String> {
    let default = Issuer::default();
    let issuer = store.issuer().map_or(&default, |issuer| issuer);
    let mut found = BTreeMap::new();
    for (name, service) in managed_hosts(store) {
        let Some(site) = managing_site(store, name) else { continue };
        let Some(urgency) = urgency(issuer, site, now) else { continue };
        let Some(text) = problem(issuer, site, urgency, now) else { continue };
        if found.get(&service).is_none_or(|(known, _)| urgency < *known) {
            found.insert(service, (urgency, text));
        }
    }
    found.into_iter().map(|(service, (_, text))| (service, text)).collect()
}

fn problem(issuer: &Issuer, site: &Site, urgency: Urgency, now: Time) -> Option<String> {
    let reason = match [&site.error, &issuer.error].into_iter().find(|error| !error.is_empty()) {
        Some(error) => shorten(error, MAX_REASON),
        // Waiting for a limit is normal, until time runs out.
        None if site.certificate.is_some() && urgency != Urgency::Due => "see skep entry ls".to_owned(),
        None => return None,
    };
    let what = match &site.certificate {
        None => "is not issued".to_owned(),
        Some(certificate) if certificate.until <= now => "has expired".to_owned(),
        Some(certificate) => format!("is not renewed and expires at {}", minute(certificate.until)),
    };
    Some(format!("the certificate for {} {what}: {reason}", site.name))
}
