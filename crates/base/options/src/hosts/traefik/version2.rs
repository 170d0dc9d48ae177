//! Labels of Traefik 2 and 3: `traefik.http.routers.NAME.rule` and others.

use std::collections::{BTreeMap, BTreeSet};

use super::middleware::{Effects, Middlewares};
use super::{
    Access, Options, PREFIX, Router, Routers, Upgrade, flag, read_port, read_priority, read_protocol, rule, unsupported,
};
use skep_types::entry::{BackendProtocol, LoggedRequests};

const ROUTERS: &str = "http.routers.";
const SERVICES: &str = "http.services.";
/// Service of Traefik for routers that only redirect.
const NOOP: &str = "noop@internal";
/// Labels of other protocols, which have no host names in their requests.
const OTHER_PROTOCOLS: [&str; 2] = ["tcp.", "udp."];

/// True if the labels define anything that only these versions know.
pub(super) fn has_routers(labels: &Options) -> bool {
    labels.keys().any(|key| key.starts_with("http.") || OTHER_PROTOCOLS.iter().any(|start| key.starts_with(start)))
}

/// Groups the options by the name of their router or service.
fn grouped<'a>(labels: &'a Options, start: &str) -> BTreeMap<&'a str, BTreeMap<&'a str, &'a str>> {
    let mut groups: BTreeMap<&str, BTreeMap<&str, &str>> = BTreeMap::new();
    for (key, value) in labels {
        if let Some((name, option)) = key.strip_prefix(start).and_then(|key| key.split_once('.')) {
            groups.entry(name).or_default().insert(option, value);
        }
    }
    groups
}

/// Returns the routers with everything that they refer to. `only_port` is the port that the service publishes.
pub(super) fn routers(labels: &Options, only_port: Option<u16>, middlewares: &Middlewares) -> Result<Routers, String> {
    let mut errors: Vec<String> = labels.keys().filter_map(|key| misplaced(key)).collect::<BTreeSet<_>>().into_iter().collect();
    let services = grouped(labels, SERVICES);
    let mut routers = Routers::default();
    for (name, options) in grouped(labels, ROUTERS) {
        if let Err(why) = add_router(&mut routers, name, &options, &services, only_port, middlewares) {
            errors.push(format!("Traefik's router {name}: {why}"));
        }
    }
    if errors.is_empty() { Ok(routers) } else { Err(errors.join("; ")) }
}

/// Returns an error for a label that belongs to no router, service or middleware.
fn misplaced(key: &str) -> Option<String> {
    if OTHER_PROTOCOLS.iter().any(|start| key.starts_with(start)) {
        let kind = key.split('.').take(3).collect::<Vec<_>>().join(".");
        return Some(format!("label {PREFIX}{kind} is not supported: publish the port of the service"));
    }
    let section = key.strip_prefix("http.")?.split('.').next().unwrap_or_default();
    let is_known = ["routers", "services", "middlewares"].contains(&section);
    (!is_known).then(|| format!("label {PREFIX}http.{section} is not supported: use http.routers, services and middlewares"))
}

fn add_router(
    routers: &mut Routers,
    name: &str,
    options: &BTreeMap<&str, &str>,
    services: &BTreeMap<&str, BTreeMap<&str, &str>>,
    only_port: Option<u16>,
    middlewares: &Middlewares,
) -> Result<(), String> {
    let (mut access, mut log, mut effects) = (Access::default(), LoggedRequests::default(), Effects::default());
    let (mut has_tls, mut rule_text, mut service) = (false, None, None);
    for (option, value) in options {
        match *option {
            "rule" => rule_text = Some(*value),
            "service" => service = Some(*value),
            "entrypoints" => access = Access::read(value)?,
            "middlewares" => effects = Effects::of(value, middlewares)?,
            "tls" => has_tls |= flag(&format!("{ROUTERS}{name}.tls"), value)?,
            "tls.options" if value.split('@').next() != Some("default") => {
                return Err(unsupported(option, "the entries accept TLS 1.2 and 1.3, and request no certificates of clients"));
            }
            // The swarm requests a certificate for each host name.
            "tls.certresolver" | "tls.options" => has_tls = true,
            _ if option.starts_with("tls.domains") => has_tls = true,
            // The priority is read below, and both forms of rules can be read.
            "priority" | "rulesyntax" => {}
            "observability.accesslogs" if !flag(&format!("{ROUTERS}{name}.{option}"), value)? => log = LoggedRequests::Off,
            // The entries have no traces, and their metrics contain nothing about single requests.
            "observability.accesslogs" | "observability.metrics" | "observability.tracing" | "observability.traceverbosity" => {
            }
            _ => return Err(unsupported(option, "remove the label")),
        }
    }
    if has_tls {
        access = Access { plain: false, encrypted: true };
    }
    let priority = read_priority(options.get("priority").copied(), rule_text.unwrap_or_default())?;
    let missing = || format!("it has no rule: add the label {PREFIX}{ROUTERS}{name}.rule=Host(`app.example.com`)");
    let (names, title) = (rule_text.ok_or_else(missing).and_then(rule::read), format!("Traefik's router {name}"));
    if access.is_only_plain() && effects.redirects {
        routers.upgrades.push(Upgrade { name: title, names: names.unwrap_or_default(), priority });
        return Ok(());
    }
    let names = names?;
    let has_tasks = service != Some(NOOP);
    // Each route has a port, also if no request reaches it.
    let service = if has_tasks { service } else { services.keys().next().copied() };
    let balancer = LoadBalancer::find(service, services)?;
    let port = balancer.port.or(only_port).ok_or_else(|| {
        let service = balancer.name.unwrap_or(name);
        format!("it needs the port of the containers: add the label {PREFIX}{SERVICES}{service}.loadbalancer.server.port=8080")
    })?;
    let LoadBalancer { protocol, sticky, .. } = balancer;
    routers.answering.push(Router { name: title, names, priority, access, effects, has_tasks, port, protocol, sticky, log });
    Ok(())
}

/// A service of Traefik: the way to the containers.
#[derive(Debug, Default)]
struct LoadBalancer<'a> {
    name: Option<&'a str>,
    port: Option<u16>,
    protocol: BackendProtocol,
    sticky: bool,
}

impl<'a> LoadBalancer<'a> {
    /// Returns the service with this name, or the only one.
    fn find(wanted: Option<&str>, services: &BTreeMap<&'a str, BTreeMap<&'a str, &'a str>>) -> Result<Self, String> {
        let found = match wanted {
            Some(wanted) => {
                let lower = wanted.to_ascii_lowercase();
                let (name, provider) = lower.split_once('@').unwrap_or((&lower, "swarm"));
                if provider == "internal" {
                    return Err(format!("{wanted} is a part of Traefik: remove the router, or set {PREFIX}enable=false"));
                }
                let found = services.get_key_value(name).filter(|_| matches!(provider, "swarm" | "docker"));
                Some(found.ok_or_else(|| {
                    format!("this service does not define {wanted}: add the router to the service with the containers")
                })?)
            }
            None if services.len() > 1 => {
                let names = services.keys().copied().collect::<Vec<_>>().join(", ");
                return Err(format!("there are several services ({names}): choose one with the option service"));
            }
            None => services.first_key_value(),
        };
        found.map_or_else(|| Ok(Self::default()), |(name, options)| Self::read(name, options))
    }

    fn read(name: &'a str, options: &BTreeMap<&str, &str>) -> Result<Self, String> {
        let mut balancer = Self { name: Some(name), ..Self::default() };
        for (option, value) in options {
            let key = format!("{SERVICES}{name}.{option}");
            match *option {
                "loadbalancer.server.port" => balancer.port = Some(read_port(&key, value)?),
                "loadbalancer.server.scheme" => balancer.protocol = read_protocol(value)?,
                "loadbalancer.sticky" | "loadbalancer.sticky.cookie" => balancer.sticky |= flag(&key, value)?,
                // The entries have a cookie of their own.
                _ if option.starts_with("loadbalancer.sticky.cookie.") => balancer.sticky = true,
                "loadbalancer.passhostheader" if flag(&key, value)? => {}
                // The entries pass everything on at once.
                "loadbalancer.responseforwarding.flushinterval" => {}
                _ => return Err(unsupported(&format!("the service {name} with {option}"), instead_of(option))),
            }
        }
        Ok(balancer)
    }
}

/// Returns what to use instead of an option of a service.
fn instead_of(option: &str) -> &'static str {
    match option.split('.').nth(1) {
        Some("healthcheck") => "use the health check of the containers",
        Some("passhostheader") => "containers always get the host name of the request",
        Some("server" | "servers") => "only loadbalancer.server.port and scheme are possible",
        _ => "remove the label",
    }
}
