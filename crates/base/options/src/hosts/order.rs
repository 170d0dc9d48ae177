//! Compares the entry's choice among routes with Traefik's.
//!
//! The entry prefers an exact host name, then the longest path. Traefik prefers the highest priority, by default the length of the
//! rule. Routes are accepted only if both choose the same one, so the entries need no priorities.

use skep_types::entry::PathMatch;
use skep_types::hosts::{HostOptions, HostPath, HostRules};

/// A host name and path with its options.
pub type NamedRoute<'a> = (&'a HostPath, &'a HostOptions);

/// Returns the wildcard that includes a host name.
#[must_use]
pub fn wildcard_of(host: &str) -> Option<String> {
    host.split_once('.').map(|(_, parent)| format!("*.{parent}")).filter(|wildcard| wildcard != host)
}

/// True if some request has the paths of both routes.
pub(super) fn paths_overlap(a: (&str, PathMatch), b: (&str, PathMatch)) -> bool {
    let (short, long) = if a.0.len() <= b.0.len() { (a, b) } else { (b, a) };
    short.1.includes(short.0, &format!("{}/", long.0.trim_end_matches('/')))
}

/// True if the routes share requests, and the entry gives them to the first one.
fn takes_from(first: NamedRoute<'_>, second: NamedRoute<'_>) -> bool {
    let is_preferred = match first.0.host == second.0.host {
        true => first.0.path.len() > second.0.path.len(),
        false => wildcard_of(&first.0.host).as_ref() == Some(&second.0.host),
    };
    is_preferred && paths_overlap((&first.0.path, first.1.rules.path_match), (&second.0.path, second.1.rules.path_match))
}

/// The rules that decide who has access.
fn access(rules: &HostRules) -> impl PartialEq + '_ {
    (&rules.allow, &rules.auth, &rules.forward, &rules.redirect)
}

/// Returns the reason why Traefik would give requests of one route to the other. Routes of Skep's own labels have no priority.
#[must_use]
pub fn conflict(a: NamedRoute<'_>, b: NamedRoute<'_>, is_same_service: bool) -> Option<String> {
    let ((name, chosen), (other_name, other)) = [(a, b), (b, a)].into_iter().find(|(x, y)| takes_from(*x, *y))?;
    let (priority, other_priority) = (chosen.priority?, other.priority?);
    let has_same_access = access(&chosen.rules) == access(&other.rules);
    let has_same_tasks = is_same_service && chosen.port == other.port;
    if priority > other_priority || has_same_access && (has_same_tasks || priority == other_priority) {
        return None;
    }
    Some(format!(
        "Skep gives the requests for {name} to its router with priority {priority}, but Traefik to that for {other_name} with priority \
         {other_priority}: set the option priority of the first above {other_priority}, or remove this router"
    ))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::hosts::{AUTH, HOST};

    fn route(name: &str, priority: Option<i64>, has_users: bool) -> HostOptions {
        let labels = [(HOST, name), (AUTH, "users")].map(|(key, value)| (key.to_owned(), value.to_owned()));
        let labels = labels.into_iter().take(1 + usize::from(has_users)).collect();
        let mut options = crate::hosts::read(&labels).unwrap().unwrap();
        (options.priority, options.rules.path_match) = (priority, PathMatch::Text);
        options
    }

    #[test]
    fn routes_conflict_if_traefik_chooses_the_other_one() {
        for (first, second, is_same_service, expected) in [
            (("a.test/x", Some(1), false), ("a.test", Some(100), true), true, true),
            (("a.test/x", Some(100), false), ("a.test", Some(1), true), true, false),
            (("a.test/x", Some(5), false), ("a.test", Some(5), true), true, true),
            (("a.test/x", Some(5), false), ("a.test", Some(5), false), false, false),
            (("a.test/x", Some(1), false), ("a.test", Some(5), false), false, true),
            (("a.test/x", Some(1), false), ("a.test", Some(5), false), true, false),
            (("a.test/xy", Some(1), false), ("a.test/x", Some(5), true), true, true),
            (("a.test/y", Some(1), false), ("a.test/x", Some(5), true), true, false),
            (("a.test", Some(14), false), ("*.test/admin", Some(38), true), false, true),
            (("a.b.test", Some(14), false), ("*.test/admin", Some(38), true), false, false),
            (("a.test/x", None, false), ("a.test", Some(100), true), false, false),
        ] {
            let [a, b] = [first, second].map(|(name, priority, has_users)| route(name, priority, has_users));
            let (a, b) = ((&a.names[0], &a), (&b.names[0], &b));
            assert_eq!(conflict(a, b, is_same_service).is_some(), expected, "{first:?} {second:?}");
            assert_eq!(conflict(a, b, is_same_service), conflict(b, a, is_same_service));
        }
    }
}
