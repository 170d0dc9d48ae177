//! Finds the route of a request by its host name and path.

use std::borrow::Cow;

use imbl::OrdMap;
use skep_types::entry::PathMatch;

/// Routes by host name. `T` is the service that answers the requests. Clones share their unchanged parts.
#[derive(Debug, Clone)]
pub(crate) struct RouteTable<T> {
    /// Paths with their services by host name, longest path first.
    hosts: OrdMap<String, Vec<(String, PathMatch, T)>>,
}

impl<T> Default for RouteTable<T> {
    fn default() -> Self {
        Self { hosts: OrdMap::new() }
    }
}

impl<T: Clone> RouteTable<T> {
    /// Removes all routes of a host name.
    pub(crate) fn remove(&mut self, host: &str) {
        self.hosts.remove(host);
    }

    /// Adds a route. `*.example.com` stands for all names with one more label.
    pub(crate) fn insert(&mut self, host: String, path: String, path_match: PathMatch, service: T) {
        let paths = self.hosts.entry(host).or_default();
        let position = paths.partition_point(|(other, ..)| other.len() >= path.len());
        paths.insert(position, (path, path_match, service));
    }
}

impl<T> RouteTable<T> {
    /// Returns the service for a host name in lower case, without port. An exact name takes precedence over a wildcard, then the
    /// longest path counts.
    pub(crate) fn find(&self, host: &str, path: &str) -> Option<&T> {
        self.find_by(host, |start, path_match| path_match.includes(start, path))
    }

    /// Like [`Self::find`], for a server that ignores the letter case of paths.
    pub(crate) fn find_ignoring_case(&self, host: &str, path: &str) -> Option<&T> {
        self.find_by(host, |start, path_match| {
            let own = path.get(..start.len()).filter(|own| own.eq_ignore_ascii_case(start));
            path_match.includes(own.unwrap_or(start), path)
        })
    }

    fn find_by(&self, host: &str, is_match: impl Fn(&str, PathMatch) -> bool) -> Option<&T> {
        let at = |name: &str| {
            let (.., service) = self.hosts.get(name)?.iter().find(|(start, path_match, _)| is_match(start, *path_match))?;
            Some(service)
        };
        at(host).or_else(|| at(&wildcard(host)?))
    }

    /// Returns the services of the routes that were added with exactly this host name.
    pub(crate) fn services_of(&self, host: &str) -> impl Iterator<Item = &T> {
        self.hosts.get(host).into_iter().flatten().map(|(.., service)| service)
    }

    /// Returns all services.
    pub(crate) fn services(&self) -> impl Iterator<Item = &T> {
        self.hosts.values().flatten().map(|(.., service)| service)
    }
}

/// Returns the wildcard name that includes a host name.
pub(crate) fn wildcard(host: &str) -> Option<String> {
    host.split_once('.').map(|(_, parent)| format!("*.{parent}"))
}

/// Returns the host name of an authority such as `App.example.com:443`, in lower case and without port. Returns `None` if it
/// contains characters that host names do not have, so that the result is safe in headers and texts.
pub(crate) fn host_name(authority: &str) -> Option<Cow<'_, str>> {
    let (name, port) = match authority.rsplit_once(':') {
        Some((name, port)) if !port.contains(']') => (name, port),
        _ => (authority, ""),
    };
    let name = name.strip_suffix('.').unwrap_or(name);
    let is_permitted = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_' | ':' | '[' | ']');
    if name.is_empty() || !name.chars().all(is_permitted) || !port.chars().all(|c| c.is_ascii_digit()) {
        return None;
    }
    Some(match name.chars().any(|c| c.is_ascii_uppercase()) {
        true => Cow::Owned(name.to_ascii_lowercase()),
        false => Cow::Borrowed(name),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table() -> RouteTable<&'static str> {
        let mut table = RouteTable::default();
        for (host, path, service) in [
            ("a.example.com", "/", "all"),
            ("a.example.com", "/api/v2", "new"),
            ("a.example.com", "/api", "api"),
            ("b.example.com", "/api", "only"),
            ("*.example.com", "/", "any"),
        ] {
            table.insert(host.to_owned(), path.to_owned(), PathMatch::Segments, service);
        }
        table
    }

    #[test]
    fn longest_path_wins_at_whole_segments() {
        let table = table();
        let find = |path| table.find("a.example.com", path).copied();
        assert_eq!([find("/"), find("/x"), find("/apis")], [Some("all"); 3]);
        assert_eq!([find("/api"), find("/api/"), find("/api/v20")], [Some("api"); 3]);
        assert_eq!([find("/api/v2"), find("/api/v2/x")], [Some("new"); 2]);
        assert_eq!(table.services().count(), 5);
    }

    #[test]
    fn wildcard_covers_one_label_and_yields_to_exact_names() {
        let table = table();
        assert_eq!(table.find("c.example.com", "/x"), Some(&"any"));
        assert_eq!(table.find("b.example.com", "/api/x"), Some(&"only"));
        assert_eq!(table.find("b.example.com", "/x"), Some(&"any"), "the exact name has no route for this path");
        assert_eq!(table.find("d.c.example.com", "/"), None);
        assert_eq!([table.find("example.com", "/"), table.find("localhost", "/")], [None; 2]);
    }

    #[test]
    fn host_names_are_normalized() {
        for (given, name) in [
            ("app.example.com", "app.example.com"),
            ("App.Example.com:8443", "app.example.com"),
            ("app.example.com.", "app.example.com"),
            ("app.example.com.:80", "app.example.com"),
            ("192.0.2.1:80", "192.0.2.1"),
            ("[2001:db8::1]:443", "[2001:db8::1]"),
            ("[2001:db8::1]", "[2001:db8::1]"),
        ] {
            assert_eq!(host_name(given).as_deref(), Some(name), "{given}");
        }
        for given in ["", ":80", ".", "a b", "a/b", "user@a", "a\"b", "a:x", "a,b", "ä"] {
            assert_eq!(host_name(given), None, "{given}");
        }
    }
}
