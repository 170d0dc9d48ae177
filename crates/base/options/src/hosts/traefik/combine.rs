//! Combines the routers of a service to groups of host names with the same options.
//!
//! Requests without encryption are redirected unless a router accepts them. A router that only redirects to HTTPS is left out.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use skep_types::entry::{BackendProtocol, PathMatch};
use skep_types::hosts::{HostOptions, HostPath, HostRules};

use super::super::MAX_NAMES;
use super::super::order::{conflict, paths_overlap};
use super::super::rules::default_timeout;
use super::middleware::example;
use super::redirect::Redirection;
use super::rule::covers;
use super::{Router, TraefikHosts, Upgrade};

/// Where the requests for a host name and path go. Routers with the same host name and path must have the same one.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Target {
    port: u16,
    protocol: BackendProtocol,
    users: Option<String>,
    /// [`HostRules::path_match`] has its default.
    rules: HostRules,
}

/// A host name and path of a router.
#[derive(Debug)]
struct Route<'a> {
    router: &'a str,
    target: Target,
    path_match: PathMatch,
    priority: i64,
    /// Requests without encryption are answered.
    is_plain: bool,
}

type Routes<'a> = BTreeMap<HostPath, Route<'a>>;

impl Router {
    /// Returns the route for one of the names. `None` if its requests are only redirected to HTTPS.
    fn route(&self, name: &HostPath, path_match: PathMatch, strip: bool) -> Result<Option<Route<'_>>, String> {
        let effects = &self.effects;
        let redirection = match &effects.redirect {
            Some(rule) => rule.effect(name, self.access.is_only_plain())?,
            None => Redirection::None,
        };
        let is_upgraded = effects.redirects || redirection == Redirection::ToHttps;
        if is_upgraded && self.access.is_only_plain() {
            return Ok(None);
        }
        let mut rules = HostRules {
            strip,
            sticky: self.sticky,
            timeout: default_timeout(self.protocol),
            allow: effects.allow.clone(),
            log: self.log,
            forward: effects.forward.clone(),
            claims_https: effects.claims_https,
            ..HostRules::default()
        };
        let mut users = effects.users.clone();
        if let Redirection::ToHost(redirect) = redirection {
            // The other host name asks for the password.
            (rules.redirect, rules.forward, users) = (Some(redirect), None, None);
        } else if !self.has_tasks {
            return Err(format!("noop@internal needs a redirect from {} to another host name", name.host));
        }
        let target = Target { port: self.port, protocol: self.protocol, users, rules };
        let is_plain = self.access.plain && !is_upgraded;
        Ok(Some(Route { router: &self.name, target, path_match, priority: self.priority, is_plain }))
    }

    /// Returns whether the path of a host name is removed, and the longer paths that are removed, too.
    fn stripped(&self, name: &HostPath) -> Result<(bool, Vec<HostPath>), String> {
        let own = name.path.trim_end_matches('/');
        let (mut longer, mut passed) = (Vec::new(), Vec::<&str>::new());
        for prefix in self.effects.strip.iter().map(|prefix| prefix.trim_end_matches('/')).filter(|prefix| !prefix.is_empty()) {
            if prefix == own {
                return Ok((true, longer));
            }
            if own.starts_with(prefix) {
                return Err(format!("stripprefix can only remove the whole path {own}, not {prefix}"));
            }
            // Traefik removes the first one that fits.
            if prefix.starts_with('/') && prefix.starts_with(own) && !passed.iter().any(|earlier| covers(earlier, prefix)) {
                longer.push(crate::hosts::checked_name(&format!("{}{prefix}", name.host))?);
            }
            passed.push(prefix);
            if longer.len() > MAX_NAMES {
                return Err(too_many());
            }
        }
        Ok((false, longer))
    }

    fn upgrade(&self) -> Upgrade {
        Upgrade { name: self.name.clone(), names: self.names.clone(), priority: self.priority }
    }
}

fn too_many() -> String {
    format!("a service can have at most {MAX_NAMES} host names")
}

/// Adds a route, or merges it with that of another router.
fn add<'a>(routes: &mut Routes<'a>, name: &HostPath, route: Route<'a>) -> Result<(), String> {
    let other = match routes.entry(name.clone()) {
        Entry::Vacant(free) => {
            free.insert(route);
            return if routes.len() > MAX_NAMES { Err(too_many()) } else { Ok(()) };
        }
        Entry::Occupied(other) => other.into_mut(),
    };
    if other.target != route.target {
        let text = "have the same host name and path, but other middlewares or services";
        return Err(format!("{} and {} {text}: {name}", other.router, route.router));
    }
    other.is_plain |= route.is_plain;
    other.priority = other.priority.max(route.priority);
    if other.path_match != route.path_match {
        other.path_match = PathMatch::Text;
    }
    Ok(())
}

/// Returns the routes of the routers. Adds those that only redirect to HTTPS to `upgrades`.
fn routes<'a>(routers: &'a [Router], upgrades: &mut Vec<Upgrade>) -> Result<Routes<'a>, String> {
    let (mut routes, mut derived) = (Routes::new(), Routes::new());
    for router in routers {
        let of_router = |why| format!("{}: {why}", router.name);
        for (name, path_match) in &router.names {
            let (strip, longer) = router.stripped(name).map_err(of_router)?;
            let Some(route) = router.route(name, *path_match, strip).map_err(of_router)? else {
                upgrades.push(Upgrade { names: vec![(name.clone(), *path_match)], ..router.upgrade() });
                continue;
            };
            add(&mut routes, name, route)?;
            for name in longer {
                if let Some(route) = router.route(&name, PathMatch::Segments, true).map_err(of_router)? {
                    add(&mut derived, &name, route)?;
                }
            }
        }
    }
    for (name, route) in derived {
        match routes.get(&name) {
            // Traefik does not choose the router that has this path.
            Some(own) if own.priority < route.priority => add(&mut routes, &name, route)?,
            Some(_) => {}
            None => add(&mut routes, &name, route)?,
        }
    }
    Ok(routes)
}

fn overlapping<'a>(
    routes: &'a Routes<'a>,
    (name, path_match): &'a (HostPath, PathMatch),
) -> impl Iterator<Item = (&'a HostPath, &'a Route<'a>)> {
    routes.iter().filter(move |(other, route)| {
        other.host == name.host && paths_overlap((&name.path, *path_match), (&other.path, route.path_match))
    })
}

/// Ensures that no other router answers the requests that this one redirects to HTTPS.
fn apply_upgrade(routes: &mut Routes<'_>, upgrade: &Upgrade) -> Result<(), String> {
    for name in &upgrade.names {
        let loses = |route: &Route<'_>| route.is_plain && route.priority <= upgrade.priority;
        let mut lost: Vec<HostPath> = Vec::new();
        for (other, route) in overlapping(routes, name).filter(|(_, route)| loses(route)) {
            if other.path.len() >= name.0.path.len() {
                lost.push(other.clone());
            } else if !routes.contains_key(&name.0) {
                let (router, name) = (&upgrade.name, &name.0);
                let add = format!("add a router for {name} with the entry point websecure");
                return Err(format!("{router} redirects {name} to HTTPS, but {} would answer it: {add}", route.router));
            }
        }
        routes.iter_mut().filter(|(name, _)| lost.contains(name)).for_each(|(_, route)| route.is_plain = false);
    }
    Ok(())
}

/// Checks the routers with a middleware that no label defines. It is often a label of Traefik's own service, which no longer exists.
/// Whatever it did, a redirect to another router gives no access that this one does not give.
fn check_undefined(routes: &Routes<'_>, routers: &[Router]) -> Result<(), String> {
    let is_redirected = |name: &(HostPath, PathMatch)| {
        let is_covered = routes.get(&name.0).is_some_and(|route| !route.is_plain);
        let others: Vec<bool> = overlapping(routes, name).map(|(_, route)| route.is_plain).collect();
        is_covered || !others.is_empty() && !others.contains(&true)
    };
    let mut errors = Vec::new();
    for router in routers.iter().filter(|router| !router.access.is_only_plain() || !router.names.iter().all(is_redirected)) {
        let middleware = router.effects.undefined.as_deref().unwrap_or_default();
        let add = format!("add its definition to this service, such as the label {}", example(middleware));
        errors.push(format!("{}: no service defines the middleware {middleware}: {add}", router.name));
    }
    if errors.is_empty() { Ok(()) } else { Err(errors.join("; ")) }
}

/// Returns the host names of the routers.
pub(super) fn combine(routers: Vec<Router>, mut upgrades: Vec<Upgrade>) -> Result<Vec<TraefikHosts>, String> {
    let (undefined, defined): (Vec<_>, Vec<_>) = routers.into_iter().partition(|router| router.effects.undefined.is_some());
    let mut routes = routes(&defined, &mut upgrades)?;
    check_undefined(&routes, &undefined)?;
    upgrades.extend(undefined.iter().map(Router::upgrade));
    upgrades.iter().try_for_each(|upgrade| apply_upgrade(&mut routes, upgrade))?;
    let singles: Vec<TraefikHosts> = routes.into_iter().map(|(name, route)| hosts(name, route)).collect();
    check_order(&singles)?;
    let mut groups: Vec<TraefikHosts> = Vec::new();
    for mut single in singles {
        let names = std::mem::take(&mut single.options.names);
        let is_same = |group: &&mut TraefikHosts| {
            group.users == single.users && HostOptions { names: Vec::new(), ..group.options.clone() } == single.options
        };
        if let Some(group) = groups.iter_mut().find(is_same) {
            group.options.names.extend(names);
        } else {
            single.options.names = names;
            groups.push(single);
        }
    }
    Ok(groups)
}

fn check_order(singles: &[TraefikHosts]) -> Result<(), String> {
    // The users stand for the secret that they become.
    let with_users = |single: &TraefikHosts| {
        let mut options = single.options.clone();
        options.rules.auth.clone_from(&single.users);
        options
    };
    let all: Vec<HostOptions> = singles.iter().map(with_users).collect();
    for (position, a) in all.iter().enumerate() {
        if let Some(why) = all[..position].iter().find_map(|b| conflict((&a.names[0], a), (&b.names[0], b), true)) {
            return Err(why);
        }
    }
    Ok(())
}

fn hosts(name: HostPath, route: Route<'_>) -> TraefikHosts {
    let Target { port, protocol, users, mut rules } = route.target;
    rules.path_match = route.path_match;
    let options = HostOptions {
        names: vec![name],
        port: Some(port),
        protocol,
        redirects: !route.is_plain,
        certificate: None,
        rules,
        priority: Some(route.priority),
    };
    TraefikHosts { options, users }
}
