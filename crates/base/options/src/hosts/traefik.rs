//! Reads Traefik's labels as its Swarm provider does, so that stack files for Traefik work without it. The result has the same type as
//! that of Skep's own labels.
//!
//! ```text
//! labels ──► routers (`version2`, `version1`) ──► one route for each host name and path (`combine`) ──► groups with the same options
//!                └── `rule`, `middleware`, `redirect`
//! ```
//!
//! Labels never give more access than they do in Traefik: each one has Traefik's meaning or is rejected.

mod combine;
mod middleware;
mod redirect;
mod rule;
#[cfg(test)]
mod tests;
mod version1;
mod version2;

use std::collections::BTreeMap;

use skep_types::entry::{BackendProtocol, LoggedRequests, PathMatch};
use skep_types::hosts::{HostOptions, HostPath};
use skep_types::spec::{Labels, PortConfig, Protocol};

use self::middleware::Effects;
pub use self::middleware::Middlewares;
pub use self::redirect::{CompileRegex, Replace};
use super::rules::{read_file, timeout};
use super::{CERTIFICATE, NO_CONFIG, PAUSE};

/// Start of Traefik's labels.
const PREFIX: &str = "traefik.";

/// Labels without their prefix, in lower case, because Traefik ignores the case.
type Options = BTreeMap<String, String>;

/// Host names with their users. Traefik's labels contain the hashes of passwords, but the entries get them as a secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TraefikHosts {
    /// The host names. [`skep_types::hosts::HostRules::auth`] is empty.
    pub options: HostOptions,
    /// Users with the hashes of their passwords, as in a file of `htpasswd`.
    pub users: Option<String>,
}

/// True if the service has labels of Traefik.
#[must_use]
pub fn has_labels(labels: &Labels) -> bool {
    labels.keys().any(|key| key.get(..PREFIX.len()).is_some_and(|start| start.eq_ignore_ascii_case(PREFIX)))
}

fn normalized(labels: &Labels) -> Result<Options, String> {
    let mut options = Options::new();
    for (key, value) in labels {
        let Some(option) = key.to_ascii_lowercase().strip_prefix(PREFIX).map(str::to_owned) else { continue };
        if options.insert(option, value.trim().to_owned()).is_some_and(|other| other != value.trim()) {
            return Err(format!("label {key} exists twice, with other capital letters and values: remove one"));
        }
    }
    Ok(options)
}

/// Reads the label `traefik.enable`.
fn is_enabled(options: &Options) -> Result<Option<bool>, String> {
    options.get("enable").map(|value| flag("enable", value)).transpose()
}

/// Reads the host names of a service that publishes these ports. `middlewares` are those of all services.
///
/// # Errors
/// Returns a text that names every router that the entries cannot replace, and what to use instead.
pub fn read(labels: &Labels, published: &[PortConfig], middlewares: &Middlewares) -> Result<Vec<TraefikHosts>, String> {
    let options = normalized(labels)?;
    let is_enabled = is_enabled(&options)?;
    if is_enabled == Some(false) {
        return Ok(Vec::new());
    }
    let targets: Vec<u16> = published.iter().filter(|port| port.protocol == Protocol::Tcp).map(|port| port.target).collect();
    let only_port = targets.first().copied().filter(|first| targets.iter().all(|port| port == first));
    let Routers { answering, upgrades } = match version2::has_routers(&options) {
        true => version2::routers(&options, only_port, &middlewares.with_own(&options))?,
        // Files for both versions contain the labels of both.
        false => version1::routers(&options, only_port)?,
    };
    let mut found = combine::combine(answering, upgrades)?;
    if is_enabled.is_none() && !found.is_empty() {
        // Traefik's option exposedByDefault decides, which is unknown here.
        let (host, label) = (&found[0].options.names[0].host, format!("{PREFIX}enable"));
        return Err(format!("the label {label} is missing: set {label}=true to make {host} public, or {label}=false"));
    }
    found.iter_mut().try_for_each(|hosts| add_own_options(&mut hosts.options, labels))?;
    Ok(found)
}

/// Applies the labels in [`super::WITH_TRAEFIK`].
fn add_own_options(options: &mut HostOptions, labels: &Labels) -> Result<(), String> {
    options.certificate = read_file(labels, CERTIFICATE, "the name of a secret")?;
    options.rules.timeout = timeout(labels, options.protocol)?;
    options.rules.pause = read_file(labels, PAUSE, "the name of a config")?;
    if options.rules.needs_recent_nodes() {
        options.rules.pause.get_or_insert_with(|| NO_CONFIG.to_owned());
    }
    Ok(())
}

/// How requests reach a router.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct Access {
    /// The router names an entry point without encryption.
    plain: bool,
    /// The router accepts encrypted requests.
    encrypted: bool,
}

impl Access {
    /// Reads the names of entry points. Traefik's configuration, which defines their ports, is unknown.
    fn read(names: &str) -> Result<Self, String> {
        let mut access = Self::default();
        for name in names.split(',').map(str::trim).filter(|name| !name.is_empty()) {
            match name.to_ascii_lowercase().replace(['-', '_'], "").as_str() {
                "web" | "http" | "webhttp" | "insecure" | "webinsecure" | "unsecure" | "webunsecure" => access.plain = true,
                "websecure" | "websecured" | "https" | "webhttps" | "secure" | "secured" | "httpsecure" | "tls" | "webtls"
                | "ssl" | "webssl" => access.encrypted = true,
                _ => {
                    let why = "host names have only the ports 80 and 443: use web or websecure, or publish a port";
                    return Err(format!("the entry point {name} is not supported: {why}"));
                }
            }
        }
        Ok(access)
    }

    fn is_only_plain(self) -> bool {
        self.plain && !self.encrypted
    }
}

/// The host names and paths for which a rule is true.
type Names = Vec<(HostPath, PathMatch)>;

/// A router with everything that it refers to.
struct Router {
    name: String,
    names: Names,
    priority: i64,
    access: Access,
    effects: Effects,
    /// False for Traefik's service `noop@internal`.
    has_tasks: bool,
    port: u16,
    protocol: BackendProtocol,
    sticky: bool,
    log: LoggedRequests,
}

/// A router that only redirects to HTTPS, which the entries do themselves.
#[derive(Debug)]
struct Upgrade {
    name: String,
    /// Empty if the rule cannot be read, such as one for all host names.
    names: Names,
    priority: i64,
}

/// The routers of a service.
#[derive(Default)]
struct Routers {
    answering: Vec<Router>,
    upgrades: Vec<Upgrade>,
}

/// Reads a value that is true or false, with the spellings of Go.
fn flag(key: &str, value: &str) -> Result<bool, String> {
    match value {
        "true" | "True" | "TRUE" | "t" | "T" | "1" => Ok(true),
        "false" | "False" | "FALSE" | "f" | "F" | "0" => Ok(false),
        _ => Err(format!("label {PREFIX}{key}={value}: the value must be true or false")),
    }
}

/// Returns the priority of a router: that of its option, or the length of its rule.
fn read_priority(value: Option<&str>, rule: &str) -> Result<i64, String> {
    match value.map_or(Ok(0), str::parse) {
        Ok(0) => Ok(i64::try_from(rule.len()).unwrap_or(i64::MAX)),
        Ok(priority) => Ok(priority),
        Err(_) => Err(format!("the priority {} is not a number", value.unwrap_or_default())),
    }
}

fn read_port(key: &str, value: &str) -> Result<u16, String> {
    let port = value.parse::<u16>().ok().filter(|port| *port > 0);
    port.ok_or_else(|| format!("label {PREFIX}{key}={value}: the value must be a port from 1 to 65535"))
}

fn read_protocol(value: &str) -> Result<BackendProtocol, String> {
    match value.to_ascii_lowercase().as_str() {
        "http" => Ok(BackendProtocol::Http),
        "h2c" => Ok(BackendProtocol::H2c),
        other => Err(format!("{other} between nodes and containers is not supported: use http or h2c")),
    }
}

fn unsupported(option: &str, instead: &str) -> String {
    format!("{option} is not supported: {instead}")
}
