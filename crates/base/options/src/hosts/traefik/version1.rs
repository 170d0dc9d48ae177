//! Labels of Traefik 1: `traefik.frontend.rule` and others. Names between the prefix and the option, as in
//! `traefik.web.frontend.rule`, are segments: routers that also have the options without such a name.

use std::collections::{BTreeMap, BTreeSet};

use super::middleware::Effects;
use super::{
    Access, Options, PREFIX, Router, Routers, Upgrade, flag, read_port, read_priority, read_protocol, rule, unsupported,
};
use skep_types::entry::{BackendProtocol, LoggedRequests};

/// Parts of a label that follow the name of a segment.
const OPTIONS: [&str; 5] = ["frontend", "backend", "port", "protocol", "weight"];

/// Splits a label into the name of its segment, which can be empty, and the option.
fn split(key: &str) -> Option<(&str, &str)> {
    let is_option = |text: &str| OPTIONS.contains(&text.split('.').next().unwrap_or_default());
    if is_option(key) {
        return Some(("", key));
    }
    key.split_once('.').filter(|(_, option)| is_option(option))
}

/// Returns the routers. `only_port` is the port that the service publishes.
pub(super) fn routers(labels: &Options, only_port: Option<u16>) -> Result<Routers, String> {
    let options: Vec<((&str, &str), &str)> =
        labels.iter().filter_map(|(key, value)| Some((split(key)?, value.as_str()))).collect();
    if !options.iter().any(|((_, option), _)| *option == "frontend.rule") {
        return Ok(Routers::default());
    }
    let mut segments: BTreeSet<&str> = options.iter().map(|((segment, _), _)| *segment).collect();
    if segments.len() > 1 {
        segments.remove("");
    }
    let (mut routers, mut errors) = (Routers::default(), Vec::new());
    for segment in segments {
        // Options of the segment replace those of all.
        let mut all: BTreeMap<&str, &str> = BTreeMap::new();
        for wanted in ["", segment] {
            let own = options.iter().filter(|((segment, _), _)| *segment == wanted);
            all.extend(own.map(|((_, option), value)| (*option, *value)));
        }
        let name = if segment.is_empty() { "traefik.frontend".to_owned() } else { format!("{PREFIX}{segment}.frontend") };
        if let Err(why) = add_router(&mut routers, name.clone(), &all, only_port) {
            errors.push(format!("{name}: {why}"));
        }
    }
    if errors.is_empty() { Ok(routers) } else { Err(errors.join("; ")) }
}

fn add_router(
    routers: &mut Routers,
    name: String,
    options: &BTreeMap<&str, &str>,
    only_port: Option<u16>,
) -> Result<(), String> {
    let mut access = Access::default();
    let mut effects = Effects::default();
    let mut port = only_port;
    let (mut protocol, mut sticky) = (BackendProtocol::default(), false);
    for (option, value) in options {
        match *option {
            "port" => port = Some(read_port("port", value)?),
            "protocol" => protocol = read_protocol(value)?,
            "frontend.entrypoints" => access = Access::read(value)?,
            "frontend.redirect.entrypoint" if Access::read(value)?.encrypted => effects.redirects = true,
            "frontend.auth.basic" | "frontend.auth.basic.users" => effects.set_users(value)?,
            "frontend.whitelist.sourcerange" | "frontend.whitelistsourcerange" => effects.set_allowed(value)?,
            "backend.loadbalancer.sticky" | "backend.loadbalancer.stickiness" => sticky = flag(option, value)?,
            "frontend.passhostheader" if flag(option, value)? => {}
            // The rule and its priority are read below. Requests are distributed to the less busy tasks.
            "frontend.rule"
            | "frontend.priority"
            | "frontend.auth.basic.removeheader"
            | "frontend.redirect.permanent"
            | "weight"
            | "backend"
            | "backend.loadbalancer.method"
            | "backend.loadbalancer.swarm"
            | "backend.loadbalancer.stickiness.cookiename" => {}
            _ => return Err(unsupported(option, instead_of(option))),
        }
    }
    let rule_text = options.get("frontend.rule").copied();
    let priority = read_priority(options.get("frontend.priority").copied(), rule_text.unwrap_or_default())?;
    let missing = || "it has no rule: add the label traefik.frontend.rule=Host:app.example.com".to_owned();
    let rule = rule_text.ok_or_else(missing).and_then(rule::read_version1);
    if access.is_only_plain() && effects.redirects {
        routers.upgrades.push(Upgrade { name, names: rule.unwrap_or_default().0, priority });
        return Ok(());
    }
    let (names, strip) = rule?;
    effects.strip = strip;
    let port = port.ok_or("it needs the port of the containers: add the label traefik.port=8080")?;
    let log = LoggedRequests::default();
    routers.answering.push(Router { name, names, priority, access, effects, has_tasks: true, port, protocol, sticky, log });
    Ok(())
}

/// Returns what to use instead of an option.
fn instead_of(option: &str) -> &'static str {
    match option.split('.').nth(1) {
        Some("auth") => "use frontend.auth.basic.users, or let the containers check the users",
        Some("headers") => "let the containers set the headers",
        Some("redirect") => "let a container answer with the redirect",
        Some("whitelist") => "use frontend.whitelist.sourcerange, which compares the address that connects to the node",
        Some("healthcheck") => "use the health check of the containers",
        Some("passhostheader") => "containers always get the host name of the request",
        _ => "remove the label",
    }
}
