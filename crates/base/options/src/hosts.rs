//! Service labels that give a service host names: `skep.host=app.example.com` and its options.

mod forward;
pub mod order;
mod rules;
pub mod traefik;

use std::collections::BTreeSet;
use std::net::IpAddr;

use skep_types::hosts::{HostOptions, HostPath};

pub use self::rules::{ALLOW, AUTH, AUTH_HEADERS, LOG, NO_CONFIG, PAUSE, REDIRECT, STICKY, STRIP, TIMEOUT, ranges};
use skep_types::entry::BackendProtocol;
use skep_types::file::FileKind;
use skep_types::spec::{Labels, PortConfig, Protocol, PublishMode, ServiceSpec};

/// Service option: host names, separated by commas, each with an optional path.
pub const HOST: &str = "skep.host";
/// Service option: port in the containers.
pub const PORT: &str = "skep.host.port";
/// Service option: protocol between the entries and the containers.
pub const PROTOCOL: &str = "skep.host.protocol";
/// Service option: what happens to requests without encryption.
pub const PLAIN: &str = "skep.host.plain";
/// Service option: secret with the user's own certificate and private key.
pub const CERTIFICATE: &str = "skep.host.certificate";
/// Options that have an effect only with a host name.
const OF_HOST: &[&str] =
    &[PORT, PROTOCOL, PLAIN, CERTIFICATE, STRIP, STICKY, TIMEOUT, ALLOW, AUTH, AUTH_HEADERS, PAUSE, LOG, REDIRECT];
/// Those of them that also apply to the host names of Traefik's labels, which have no equivalent.
pub const WITH_TRAEFIK: [&str; 3] = [CERTIFICATE, PAUSE, TIMEOUT];
/// Max host names of a service. The swarm requests a certificate for each of them.
const MAX_NAMES: usize = 100;
/// Max length of a host name and of one of its parts, as in DNS.
const MAX_LENGTH: (usize, usize) = (253, 63);
/// Max length of a path, which is sent to every node.
const MAX_PATH: usize = 255;

fn parse_name(text: &str) -> Result<HostPath, String> {
    if let Some((scheme, _)) = text.split_once("://").filter(|(scheme, _)| matches!(*scheme, "http" | "https")) {
        return Err(format!("{text} is not a valid host name: leave out {scheme}://"));
    }
    let (host, path) = text.split_at(text.find('/').unwrap_or(text.len()));
    let host = host.to_ascii_lowercase();
    check_host(&host)?;
    let path = path.trim_end_matches('/');
    if path.len() > MAX_PATH || path.contains(|c: char| !c.is_ascii_graphic() || matches!(c, '?' | '#' | '%')) {
        return Err(format!("{path:?} is not a valid path: use up to {MAX_PATH} letters, digits and signs without ?, # and %"));
    }
    Ok(HostPath { host, path: if path.is_empty() { "/".to_owned() } else { path.to_owned() } })
}

/// Checks that requests can have the path. This is not part of [`parse_name`], because stored services may have such a path, and
/// all releases must find the same host names in them.
fn check_path(name: &HostPath) -> Result<(), String> {
    let (host, path) = (&name.host, &name.path);
    if let Some((start, _)) = path.split_once('*') {
        let start = start.trim_end_matches('/');
        return Err(format!(
            "{name} has a * in its path, but paths have no wildcards: use {host}{start}, which includes longer paths"
        ));
    }
    if path != "/" && path.split('/').skip(1).any(|segment| matches!(segment, "" | "." | "..")) {
        return Err(format!("{name} gets no requests, because their paths are normalized: leave out //, /./ and /../"));
    }
    Ok(())
}

fn checked_name(text: &str) -> Result<HostPath, String> {
    let name = parse_name(text)?;
    check_path(&name)?;
    Ok(name)
}

fn check_host(host: &str) -> Result<(), String> {
    if !host.is_ascii() {
        return Err(format!("{host} has letters outside of ASCII: write the name in its form that begins with xn--"));
    }
    if host.parse::<IpAddr>().is_ok() {
        return Err(format!("{host} is an address: use a host name"));
    }
    let is_valid = |part: &str| {
        let has_valid_ends = !part.starts_with('-') && !part.ends_with('-');
        (1..=MAX_LENGTH.1).contains(&part.len())
            && has_valid_ends
            && part.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-')
    };
    let name = host.strip_prefix("*.").unwrap_or(host);
    if host.len() > MAX_LENGTH.0 || !name.split('.').all(is_valid) {
        return Err(format!("{host:?} is not a valid host name: use a name such as app.example.com"));
    }
    Ok(())
}

/// Returns an error for the value of an option.
fn wrong(key: &str, value: &str, expected: &str) -> String {
    format!("label {key}={value}: the value must be {expected}")
}

/// Returns the error for an option of a service without host names.
#[must_use]
pub fn needs_host(key: &str) -> String {
    format!("label {key} has no effect without {HOST}: add a host name")
}

/// Reads the options of a service. `None` if it has no host name.
///
/// # Errors
/// Returns a text that names the first invalid option.
pub fn read(labels: &Labels) -> Result<Option<HostOptions>, String> {
    let labels = &*crate::spelling::canonical(labels);
    let Some(text) = labels.get(HOST) else {
        let is_for_traefik = |key: &&str| WITH_TRAEFIK.contains(key) && traefik::has_labels(labels);
        return match OF_HOST.iter().find(|key| labels.contains_key(**key) && !is_for_traefik(key)) {
            // A host name would replace the routers, and the protection of their middlewares.
            Some(key) if traefik::has_labels(labels) => Err(format!(
                "label {key} has no effect without {HOST}: use a middleware of Traefik, or replace all labels of Traefik by those of Skep"
            )),
            Some(key) => Err(needs_host(key)),
            None => Ok(None),
        };
    };
    let mut names = Vec::new();
    for part in text.split(',').map(str::trim) {
        names.push(parse_name(part).map_err(|error| format!("label {HOST}={text}: {error}"))?);
    }
    if names.len() > MAX_NAMES {
        return Err(format!("label {HOST}: a service can have at most {MAX_NAMES} host names"));
    }
    let mut seen = BTreeSet::new();
    if let Some(twice) = names.iter().find(|name| !seen.insert(*name)) {
        return Err(format!("label {HOST}={text}: {twice} is listed twice"));
    }
    let port = match labels.get(PORT) {
        Some(text) => match text.parse::<u16>() {
            Ok(port) if port > 0 => Some(port),
            _ => return Err(wrong(PORT, text, "a port from 1 to 65535")),
        },
        None => None,
    };
    let protocol = match labels.get(PROTOCOL).map_or("http", String::as_str) {
        "http" => BackendProtocol::Http,
        "h2c" => BackendProtocol::H2c,
        other => return Err(wrong(PROTOCOL, other, "http or h2c")),
    };
    let redirects = match labels.get(PLAIN).map_or("redirect", String::as_str) {
        "redirect" => true,
        "allow" => false,
        other => return Err(wrong(PLAIN, other, "redirect or allow")),
    };
    let certificate = rules::read_file(labels, CERTIFICATE, "the name of a secret")?;
    let rules = rules::read(labels, &names, protocol)?;
    Ok(Some(HostOptions { names, port, protocol, redirects, certificate, rules, priority: None }))
}

/// Checks the options of a service that is created or updated. It is stricter than [`read`], which reads stored ones, too.
///
/// # Errors
/// Returns a text that names the first invalid option.
pub fn check(labels: &Labels) -> Result<(), String> {
    let names = read(labels)?.map(|options| options.names).unwrap_or_default();
    names.iter().try_for_each(check_path).map_err(|why| format!("label {HOST}: {why}"))
}

/// Returns the port in the containers: that of the label, or the only published one.
///
/// # Errors
/// Returns a text that asks for the label.
pub fn target_port(options: &HostOptions, published: &[PortConfig]) -> Result<u16, String> {
    let targets: BTreeSet<u16> = published.iter().filter(|p| p.protocol == Protocol::Tcp).map(|p| p.target).collect();
    match (options.port, targets.len(), targets.first()) {
        (Some(port), ..) => Ok(port),
        (None, 1, Some(port)) => Ok(*port),
        (None, 0, _) => Err(format!(
            "{} needs the port of the containers: add the label {PORT}, such as {PORT}=8080",
            options.names[0].host
        )),
        (None, ..) => {
            let all: Vec<String> = targets.iter().map(u16::to_string).collect();
            let (host, all) = (&options.names[0].host, all.join(", "));
            Err(format!("{host} needs one of the ports {all}: choose it with the label {PORT}"))
        }
    }
}

/// Returns the host names whose passwords or permitted addresses a published port leads past, each with the port in the container.
#[must_use]
pub fn bypassed(spec: &ServiceSpec) -> Vec<(String, u16)> {
    let (groups, ports) = (of(spec).unwrap_or_default(), &spec.endpoint.ports);
    let host = |port: &PortConfig| {
        let guarded =
            groups.iter().find(|group| group.rules.limits_access() && target_port(group, ports) == Ok(port.target))?;
        Some((guarded.names.first()?.to_string(), port.target))
    };
    let is_open = |port: &&PortConfig| port.protocol == Protocol::Tcp && !port.host_ip.is_some_and(|ip| ip.is_loopback());
    ports.iter().filter(is_open).filter_map(host).collect()
}

/// Describes a result of [`bypassed`].
#[must_use]
pub fn bypass_text(service: &str, host: &str, port: u16) -> String {
    format!(
        "anyone can bypass the access rules of {host}, because service {service} publishes its port {port}: stop publishing it. The \
         host name only needs a label such as {PORT}={port}"
    )
}

/// Returns a warning for each result of [`bypassed`].
#[must_use]
pub fn bypasses(spec: &ServiceSpec) -> Vec<String> {
    bypassed(spec).iter().map(|(host, port)| bypass_text(&spec.name, host, *port)).collect()
}

/// True if the service has a host name.
#[must_use]
pub fn has_host(spec: &ServiceSpec) -> bool {
    spec.labels.contains_key(HOST) || !spec.traefik.is_empty()
}

/// True if the host names of a service need this secret or config.
#[must_use]
pub fn uses_file(spec: &ServiceSpec, kind: FileKind, name: &str) -> bool {
    used_files(spec).any(|used| used == (kind, name))
}

/// Returns the secrets and configs that the host names of a service need.
pub fn used_files(spec: &ServiceSpec) -> impl Iterator<Item = (FileKind, &str)> {
    let keys = [(FileKind::Secret, CERTIFICATE), (FileKind::Secret, AUTH), (FileKind::Config, PAUSE)];
    let users = spec.traefik.iter().filter_map(|options| Some((FileKind::Secret, options.rules.auth.as_deref()?)));
    keys.into_iter().filter_map(|(kind, key)| Some((kind, spec.labels.get(key)?.as_str()))).chain(users)
}

/// Returns the host names of a requested spec, in groups with the same options. Only Traefik's labels can result in several groups. For a
/// stored service, the tables have the result.
///
/// # Errors
/// Returns a text that names the first invalid option.
pub fn of(spec: &ServiceSpec) -> Result<Vec<HostOptions>, String> {
    if !spec.labels.contains_key(HOST) {
        return Ok(spec.traefik.clone());
    }
    read(&spec.labels).map(Vec::from_iter)
}

/// Returns the ports at which entries reach the tasks of a service. Empty if the service has no host name.
#[must_use]
pub fn routed_ports(groups: &[HostOptions], spec: &ServiceSpec) -> BTreeSet<u16> {
    groups.iter().filter_map(|options| target_port(options, &spec.endpoint.ports).ok()).collect()
}

/// True if the tasks of a service have an address on the ingress network: for published ports, or for a host name.
#[must_use]
pub fn joins_ingress(spec: &ServiceSpec, published: &[PortConfig]) -> bool {
    has_host(spec) || published.iter().any(|port| port.mode == PublishMode::Ingress)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn read(pairs: &[(&str, &str)]) -> Result<Option<HostOptions>, String> {
        super::read(&pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect())
    }

    fn port(target: u16, protocol: Protocol) -> PortConfig {
        PortConfig { name: String::new(), protocol, target, published: 0, mode: PublishMode::Ingress, host_ip: None }
    }

    #[test]
    fn host_names_are_read_with_their_paths() {
        let options =
            read(&[(HOST, "App.example.com, b.example.com/api/"), (PROTOCOL, "h2c"), (PLAIN, "allow")]).unwrap().unwrap();
        let names: Vec<String> = options.names.iter().map(ToString::to_string).collect();
        assert_eq!(names, ["app.example.com/", "b.example.com/api"]);
        assert_eq!((options.protocol, options.redirects, options.port), (BackendProtocol::H2c, false, None));
        assert_eq!(read(&[("com.example.x", "y")]), Ok(None));
        assert!(read(&[(HOST, "*.example.com")]).unwrap().unwrap().names[0].is_wildcard());
    }

    #[test]
    fn invalid_options_are_rejected_with_advice() {
        for (pairs, expected) in [
            (&[(HOST, "")][..], "\"\" is not a valid host name"),
            (&[(HOST, "a.example.com,")], "\"\" is not a valid host name"),
            (&[(HOST, "a.example.com:8443")], "is not a valid host name"),
            (&[(HOST, "a..b")], "is not a valid host name"),
            (&[(HOST, "-a.example.com")], "is not a valid host name"),
            (&[(HOST, "a.*.example.com")], "is not a valid host name"),
            (&[(HOST, "https://a.example.com")], "is not a valid host name: leave out https://"),
            (&[(HOST, "10.0.0.1")], "10.0.0.1 is an address"),
            (&[(HOST, "bücher.example")], "write the name in its form that begins with xn--"),
            (&[(HOST, "a.example.com/x?y")], "is not a valid path"),
            (&[(HOST, "a.example.com,A.example.com/")], "a.example.com/ is listed twice"),
            (&[(HOST, "a.b"), (PORT, "0")], "label skep.host.port=0: the value must be a port from 1 to 65535"),
            (&[(HOST, "a.b"), (PROTOCOL, "https")], "must be http or h2c"),
            (&[(HOST, "a.b"), (PLAIN, "deny")], "must be redirect or allow"),
            (&[(HOST, "a.b"), (CERTIFICATE, "")], "must be the name of a secret"),
            (&[(HOST, "a.b"), (STICKY, "maybe")], "label skep.host.sticky=maybe: the value must be true or false"),
            (&[(ALLOW, "10.0.0.0/8")], "label skep.host.allow has no effect without skep.host"),
            (&[(PORT, "80")], "label skep.host.port has no effect without skep.host"),
        ] {
            let error = read(pairs).expect_err(expected);
            assert!(error.contains(expected), "{pairs:?}: {error}");
        }
    }

    #[test]
    fn paths_without_requests_are_rejected_but_stay_readable() {
        for (name, expected) in [
            (
                "a.test/api/*",
                "a.test/api/* has a * in its path, but paths have no wildcards: use a.test/api, which includes longer paths",
            ),
            ("a.test/*", "use a.test, which"),
            ("a.test//admin", "their paths are normalized"),
            ("a.test/x/../admin", "their paths are normalized"),
        ] {
            let labels = [(HOST.to_owned(), name.to_owned())].into();
            let error = check(&labels).expect_err(name);
            assert!(error.contains(expected), "{error}");
            assert_eq!(super::read(&labels).unwrap().unwrap().names[0].to_string(), name);
        }
        assert_eq!(check(&[(HOST.to_owned(), "a.test,a.test/.well-known/".to_owned())].into()), Ok(()));
    }

    #[test]
    fn port_is_the_label_or_the_only_published_one() {
        let options = |pairs: &[(&str, &str)]| read(pairs).unwrap().unwrap();
        let (without, with) = (options(&[(HOST, "a.b")]), options(&[(HOST, "a.b"), (PORT, "3000")]));
        let (web, metrics, dns) = (port(80, Protocol::Tcp), port(9090, Protocol::Tcp), port(53, Protocol::Udp));
        assert_eq!(target_port(&with, std::slice::from_ref(&web)), Ok(3000));
        assert_eq!(target_port(&without, &[web.clone(), dns.clone()]), Ok(80));
        assert!(target_port(&without, &[dns]).unwrap_err().contains("add the label skep.host.port"));
        let error = target_port(&without, &[web, metrics]).unwrap_err();
        assert_eq!(error, "a.b needs one of the ports 80, 9090: choose it with the label skep.host.port");
    }
}
