//! Changes Traefik's labels for a preview, for Skep's entries and for Traefik itself.
//!
//! Host names get the prefix of the preview. Routers, services and middlewares get it, too, because their names are global: Traefik would
//! distribute the requests of a service over both stacks, and drop routers that differ.

use std::collections::BTreeSet;

use super::with_prefix;
use crate::node::{Map, Value};
use crate::report::ProblemReport;

/// Matchers of rules whose values are host names, in lower case.
const MATCHERS: [&str; 3] = ["host", "hostheader", "hostsni"];
/// Providers that stand for the labels of services.
const PROVIDERS: [&str; 2] = ["swarm", "docker"];

/// The parts of a label such as `traefik.http.routers.NAME.rule`.
struct NamedLabel<'a> {
    /// Protocol and kind in lower case, such as `http.routers`.
    section: String,
    name: &'a str,
    option: &'a str,
}

impl<'a> NamedLabel<'a> {
    fn parse(key: &'a str) -> Option<Self> {
        let [start, protocol, kind, name, option] = key.splitn(5, '.').collect::<Vec<_>>()[..] else { return None };
        let is_one_of = |word: &str, all: &[&str]| all.iter().any(|one| word.eq_ignore_ascii_case(one));
        let is_named = is_one_of(start, &["traefik"])
            && is_one_of(protocol, &["http", "tcp", "udp"])
            && is_one_of(kind, &["routers", "services", "middlewares"]);
        is_named.then(|| Self { section: format!("{protocol}.{kind}").to_ascii_lowercase(), name, option })
    }
}

/// The changes for one preview.
pub(super) struct TraefikNames<'a> {
    prefix: &'a str,
    /// Section and name of everything that the project defines, in lower case. Other names belong to other stacks.
    defined: BTreeSet<(String, String)>,
}

impl<'a> TraefikNames<'a> {
    /// `keys` are the labels of all services.
    pub(super) fn new<'k>(prefix: &'a str, keys: impl Iterator<Item = &'k String>) -> Self {
        let named = keys.filter_map(|key| NamedLabel::parse(key));
        Self { prefix, defined: named.map(|label| (label.section, label.name.to_ascii_lowercase())).collect() }
    }

    /// Changes the labels of a service. Reports rules that would also match the requests of the first stack.
    pub(super) fn change(&self, labels: &mut Map, report: &mut ProblemReport) {
        let is_off = labels.iter().any(|(key, entry)| {
            key.eq_ignore_ascii_case("traefik.enable") && entry.node.scalar().is_some_and(|on| on.eq_ignore_ascii_case("false"))
        });
        if is_off {
            return;
        }
        for (key, mut entry) in std::mem::take(labels) {
            match entry.node.str().map(|value| self.value(&key, value)) {
                Some(Some(value)) => entry.node.value = Value::Str(value),
                Some(None) => {
                    let next = "list its host names with Host, or replace it in compose.preview.yaml";
                    report.error(&entry.key_at, format!("the rule {key} cannot get the host names of a preview: {next}"));
                }
                None => {}
            }
            let renamed = NamedLabel::parse(&key)
                .map(|NamedLabel { section, name, option }| format!("traefik.{section}.{}-{name}.{option}", self.prefix));
            labels.insert(renamed.unwrap_or(key), entry);
        }
    }

    /// Returns the new value of a label. `None` for a rule that does not list its host names.
    fn value(&self, key: &str, value: &str) -> Option<String> {
        let lower = key.to_ascii_lowercase();
        let Some(NamedLabel { section, option, .. }) = NamedLabel::parse(&lower) else {
            return match lower.strip_prefix("traefik.") {
                Some(option) if option.ends_with("frontend.rule") => rule_version1(value, self.prefix),
                Some(option) if option == "backend" || option.ends_with(".backend") => Some(format!("{}-{value}", self.prefix)),
                _ => Some(value.to_owned()),
            };
        };
        let (protocol, kind) = section.split_once('.')?;
        Some(match (kind, option) {
            ("routers", "rule") => rule(value, self.prefix)?,
            ("routers", "service") => self.references(value, &format!("{protocol}.services")),
            ("routers", "middlewares") | ("middlewares", "chain.middlewares") => {
                self.references(value, &format!("{protocol}.middlewares"))
            }
            ("routers", option) if option.starts_with("tls.domains") => with_prefix(value, self.prefix),
            _ => value.to_owned(),
        })
    }

    /// Renames those names of a list that the project defines.
    fn references(&self, list: &str, section: &str) -> String {
        let rename = |reference: &str| {
            let lower = reference.to_ascii_lowercase();
            let (name, provider) = lower.split_once('@').unwrap_or((&lower, PROVIDERS[0]));
            let is_own = PROVIDERS.contains(&provider) && self.defined.contains(&(section.to_owned(), name.to_owned()));
            if is_own { format!("{}-{reference}", self.prefix) } else { reference.to_owned() }
        };
        list.split(',').map(str::trim).map(rename).collect::<Vec<_>>().join(",")
    }
}

/// Replaces each quoted value of a rule. `change` gets its matcher in lower case, too.
fn map_values(text: &str, mut change: impl FnMut(&str, &str) -> Option<String>) -> Option<String> {
    let (mut changed, mut rest) = (String::new(), text);
    let mut matcher = String::new();
    while let Some(start) = rest.find(['`', '"', '\'']) {
        let (before, quote) = (&rest[..start], &rest[start..=start]);
        let (value, after) = rest[start + 1..].split_once(quote)?;
        // Further values of a matcher follow a comma.
        if let Some(call) = before.trim_end().strip_suffix('(') {
            let name = call.trim_end().rsplit(|c: char| !c.is_ascii_alphanumeric()).next();
            matcher = name.unwrap_or_default().to_ascii_lowercase();
        }
        changed.extend([before, quote, change(&matcher, value)?.as_str(), quote]);
        rest = after;
    }
    Some(changed + rest)
}

/// Renames the hosts in a rule such as ``Host(`a`) && PathPrefix(`/b`)``.
fn rule(text: &str, prefix: &str) -> Option<String> {
    let mut has_host = false;
    let changed = map_values(text, |matcher, value| {
        let is_host = MATCHERS.contains(&matcher);
        if matcher.starts_with("host") && (!is_host || value == "*") {
            return None;
        }
        has_host |= is_host;
        Some(if is_host { with_prefix(value, prefix) } else { value.to_owned() })
    })?;
    has_host.then_some(changed)
}

/// Returns the host names of a label in lower case, each with each of its paths. Empty unless it is the rule of a router for HTTP.
pub(super) fn routes(key: &str, value: &str) -> Vec<(String, String)> {
    let is_rule = |label: NamedLabel<'_>| label.section == "http.routers" && label.option.eq_ignore_ascii_case("rule");
    if !NamedLabel::parse(key).is_some_and(is_rule) {
        return Vec::new();
    }
    let mut hosts = Vec::new();
    let mut paths = Vec::new();
    // An invalid rule is reported when its hosts are renamed.
    let _ = map_values(value, |matcher, value| {
        match matcher {
            "path" | "pathprefix" => paths.push(value.to_owned()),
            _ if MATCHERS.contains(&matcher) => hosts.push(value.to_ascii_lowercase()),
            _ => {}
        }
        Some(String::new())
    });
    if paths.is_empty() {
        paths.push(String::new());
    }
    hosts.iter().flat_map(|host| paths.iter().map(move |path| (host.clone(), path.clone()))).collect()
}

/// Renames the hosts in a rule such as `Host:a,b;PathPrefix:/c`.
fn rule_version1(text: &str, prefix: &str) -> Option<String> {
    let mut has_host = false;
    let mut rename = |part: &str| match part.split_once(':') {
        Some((matcher, hosts)) if matcher.trim() == "Host" => {
            has_host = true;
            format!("{matcher}:{}", with_prefix(hosts, prefix))
        }
        _ => part.to_owned(),
    };
    let parts: Vec<String> = text.split(';').map(&mut rename).collect();
    has_host.then(|| parts.join(";"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_host_names_of_rules_change() {
        for (text, expected) in [
            ("Host(`a.test`) && PathPrefix(`/Host(x`)", Some("Host(`p.a.test`) && PathPrefix(`/Host(x`)")),
            ("(Host (\"a.test\", 'b.test')||Host(`*.ä`))", Some("(Host (\"p.a.test\", 'p.b.test')||Host(`*.p.ä`))")),
            ("HostSNI(`db.test`)", Some("HostSNI(`p.db.test`)")),
            ("HostSNI(`*`)", None),
            ("Host(`a.test`) || HostRegexp(`.+`)", None),
            ("PathPrefix(`/`)", None),
            ("Host(`a.test", None),
        ] {
            assert_eq!(rule(text, "p").as_deref(), expected, "{text}");
        }
        assert_eq!(rule_version1("Host: a, b;PathPrefix:/x", "p").as_deref(), Some("Host:p.a,p.b;PathPrefix:/x"));
        assert_eq!(rule_version1("PathPrefix:/x", "p"), None);
    }
}
