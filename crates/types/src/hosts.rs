//! Service labels that give a service host names: `skep.host=app.example.com` and its options.

mod forward;
pub mod order;
mod rules;
pub mod traefik;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

pub use self::forward::{ForwardAuth, IDENTITY_HEADERS};
pub use self::rules::{ALLOW, AUTH, AUTH_HEADERS, HostRules, LOG, NO_CONFIG, PAUSE, REDIRECT, STICKY, STRIP, TIMEOUT, ranges};
use crate::entry::BackendProtocol;
use crate::file::FileKind;
use crate::spec::{Labels, PortConfig, Protocol, PublishMode, ServiceSpec};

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

/// A host name with the start of a path. Requests for longer paths below it belong to it, too.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct HostPath {
    /// Host name in lower case, possibly with `*.` at the start.
    pub host: String,
    /// `/`, or a path without a slash at the end.
    pub path: String,
}

impl fmt::Display for HostPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.host, self.path)
    }
}

impl HostPath {
    fn parse(text: &str) -> Result<Self, String> {
        if let Some((scheme, _)) = text.split_once("://").filter(|(scheme, _)| matches!(*scheme, "http" | "https")) {
            return Err(format!("{text} is not a valid host name: leave out {scheme}://"));
        }
        let (host, path) = text.split_at(text.find('/').unwrap_or(text.len()));
        let host = host.to_ascii_lowercase();
        check_host(&host)?;
        let path = path.trim_end_matches('/');
        if path.len() > MAX_PATH || path.contains(|c: char| !c.is_ascii_graphic() || matches!(c, '?' | '#' | '%')) {
            return Err(format!(
                "{path:?} is not a valid path: use up to {MAX_PATH} letters, digits and signs without ?, # and %"
            ));
        }
        Ok(Self { host, path: if path.is_empty() { "/".to_owned() } else { path.to_owned() } })
    }

    /// Checks that requests can have the path. This is not part of [`Self::parse`], because stored services may have such a path, and
    /// all releases must find the same host names in them.
    fn check_path(&self) -> Result<(), String> {
        let (host, path) = (&self.host, &self.path);
        if let Some((start, _)) = path.split_once('*') {
            let start = start.trim_end_matches('/');
            return Err(format!(
                "{self} has a * in its path, which is no pattern: use {host}{start}, which includes longer paths"
            ));
        }
        if path != "/" && path.split('/').skip(1).any(|segment| matches!(segment, "" | "." | "..")) {
            return Err(format!("{self} gets no requests, because their paths are normalized: leave out //, /./ and /../"));
        }
        Ok(())
    }

    fn checked(text: &str) -> Result<Self, String> {
        let name = Self::parse(text)?;
        name.check_path()?;
        Ok(name)
    }

    /// True if the name stands for all names with one more label.
    #[must_use]
    pub fn is_wildcard(&self) -> bool {
        self.host.starts_with("*.")
    }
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

/// Host names of a service with their options.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostOptions {
    /// Host names; at least one.
    pub names: Vec<HostPath>,
    /// Port in the containers, if the user has set it.
    pub port: Option<u16>,
    /// Protocol that the containers understand.
    #[serde(default)]
    pub protocol: BackendProtocol,
    /// Requests without encryption are redirected as soon as there is a certificate.
    pub redirects: bool,
    /// Name of the secret with the user's own certificate.
    #[serde(default)]
    pub certificate: Option<String>,
    /// Rules for requests, applied before a task gets them.
    #[serde(default)]
    pub rules: HostRules,
    /// Priority of Traefik's router; see [`order`]. `None` for Skep's own labels, and if the previous release has read the labels.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub priority: Option<i64>,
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

impl HostOptions {
    /// Reads the options of a service. `None` if it has no host name.
    ///
    /// # Errors
    /// Returns a text that names the first invalid option.
    pub fn read(labels: &Labels) -> Result<Option<Self>, String> {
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
            names.push(HostPath::parse(part).map_err(|error| format!("label {HOST}={text}: {error}"))?);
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
        let rules = HostRules::read(labels, &names, protocol)?;
        Ok(Some(Self { names, port, protocol, redirects, certificate, rules, priority: None }))
    }

    /// Checks the options of a service that is created or updated. It is stricter than [`Self::read`], which reads stored ones, too.
    ///
    /// # Errors
    /// Returns a text that names the first invalid option.
    pub fn check(labels: &Labels) -> Result<(), String> {
        let names = Self::read(labels)?.map(|options| options.names).unwrap_or_default();
        names.iter().try_for_each(HostPath::check_path).map_err(|why| format!("label {HOST}: {why}"))
    }

    /// Returns the port in the containers: that of the label, or the only published one.
    ///
    /// # Errors
    /// Returns a text that asks for the label.
    pub fn target_port(&self, published: &[PortConfig]) -> Result<u16, String> {
        let targets: BTreeSet<u16> = published.iter().filter(|p| p.protocol == Protocol::Tcp).map(|p| p.target).collect();
        match (self.port, targets.len(), targets.first()) {
            (Some(port), ..) => Ok(port),
            (None, 1, Some(port)) => Ok(*port),
            (None, 0, _) => Err(format!(
                "{} needs the port of the containers: add the label {PORT}, such as {PORT}=8080",
                self.names[0].host
            )),
            (None, ..) => {
                let all: Vec<String> = targets.iter().map(u16::to_string).collect();
                let (host, all) = (&self.names[0].host, all.join(", "));
                Err(format!("{host} needs one of the ports {all}: choose it with the label {PORT}"))
            }
        }
    }
}

/// True if the service has a host name.
#[must_use]
pub fn has_host(spec: &ServiceSpec) -> bool {
    spec.labels.contains_key(HOST) || !spec.traefik.is_empty()
}

/// True if the host names of a service need this secret or config.
#[must_use]
pub fn uses_file(spec: &ServiceSpec, kind: FileKind, name: &str) -> bool {
    let keys = match kind {
        FileKind::Secret => &[CERTIFICATE, AUTH][..],
        FileKind::Config => &[PAUSE],
    };
    keys.iter().any(|key| spec.labels.get(*key).is_some_and(|used| used == name))
        || kind == FileKind::Secret && spec.traefik.iter().any(|options| options.rules.auth.as_deref() == Some(name))
}

/// Returns the host names of a service that was checked before, in groups with the same options. Only Traefik's labels can result in
/// several groups.
#[must_use]
pub fn of(spec: &ServiceSpec) -> Cow<'_, [HostOptions]> {
    if !spec.labels.contains_key(HOST) {
        return Cow::Borrowed(&spec.traefik);
    }
    Cow::Owned(HostOptions::read(&spec.labels).ok().flatten().into_iter().collect())
}

/// Returns the ports at which entries reach the tasks of a service. Empty if the service has no host name.
#[must_use]
pub fn routed_ports(spec: &ServiceSpec) -> BTreeSet<u16> {
    of(spec).iter().filter_map(|options| options.target_port(&spec.endpoint.ports).ok()).collect()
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
        HostOptions::read(&pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect())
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
            (&[(HOST, "a.b"), (STICKY, "yes")], "label skep.host.sticky=yes: the value must be true or false"),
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
                "a.test/api/* has a * in its path, which is no pattern: use a.test/api, which includes longer paths",
            ),
            ("a.test/*", "use a.test, which"),
            ("a.test//admin", "their paths are normalized"),
            ("a.test/x/../admin", "their paths are normalized"),
        ] {
            let labels = [(HOST.to_owned(), name.to_owned())].into();
            let error = HostOptions::check(&labels).expect_err(name);
            assert!(error.contains(expected), "{error}");
            assert_eq!(HostOptions::read(&labels).unwrap().unwrap().names[0].to_string(), name);
        }
        assert_eq!(HostOptions::check(&[(HOST.to_owned(), "a.test,a.test/.well-known/".to_owned())].into()), Ok(()));
    }

    #[test]
    fn port_is_the_label_or_the_only_published_one() {
        let options = |pairs: &[(&str, &str)]| read(pairs).unwrap().unwrap();
        let (without, with) = (options(&[(HOST, "a.b")]), options(&[(HOST, "a.b"), (PORT, "3000")]));
        let (web, metrics, dns) = (port(80, Protocol::Tcp), port(9090, Protocol::Tcp), port(53, Protocol::Udp));
        assert_eq!(with.target_port(std::slice::from_ref(&web)), Ok(3000));
        assert_eq!(without.target_port(&[web.clone(), dns.clone()]), Ok(80));
        assert!(without.target_port(&[dns]).unwrap_err().contains("add the label skep.host.port"));
        let error = without.target_port(&[web, metrics]).unwrap_err();
        assert_eq!(error, "a.b needs one of the ports 80, 9090: choose it with the label skep.host.port");
    }
}
