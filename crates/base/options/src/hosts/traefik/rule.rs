//! Reads the rules of Traefik's routers: ``Host(`a.example.com`) && PathPrefix(`/api`)``, and `Host:a.example.com;PathPrefix:/api` of
//! version 1.

use std::collections::BTreeMap;

use skep_types::entry::PathMatch;

use super::super::MAX_NAMES;
use super::Names;

/// Max depth of parentheses. Rules that people write have one or two.
const MAX_DEPTH: usize = 8;
/// Max length of a part of a rule in an error.
const SHOWN: usize = 40;

/// One of the conditions of which a request must fulfil at least one.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Condition {
    /// Host name in lower case. `None` for all.
    host: Option<String>,
    /// Start of the path, which can end within a segment. Empty for all paths.
    path: String,
}

/// Returns the host names and paths for which a rule is true.
pub(super) fn read(rule: &str) -> Result<Names, String> {
    let mut parser = Parser { rest: rule, depth: 0 };
    let conditions = parser.any()?;
    if parser.rest.trim().is_empty() { names(conditions) } else { Err(parser.invalid()) }
}

/// The same for a rule of version 1. Also returns the paths that the containers do not get.
pub(super) fn read_version1(rule: &str) -> Result<(Names, Vec<String>), String> {
    let mut all = vec![Condition { host: None, path: String::new() }];
    let mut strip = Vec::new();
    for part in rule.split(';').map(str::trim).filter(|part| !part.is_empty()) {
        let (matcher, values) = part.split_once(':').ok_or_else(|| format!("the rule is not valid at {:?}", shown(part)))?;
        let values: Vec<String> = values.split(',').map(|value| value.trim().to_owned()).collect();
        let matcher = if matcher == "PathPrefixStrip" {
            strip.extend(values.iter().cloned());
            "PathPrefix"
        } else {
            matcher
        };
        all = both(&all, &matched(matcher, values)?)?;
    }
    Ok((names(all)?, strip))
}

fn shown(text: &str) -> &str {
    text.char_indices().nth(SHOWN).map_or(text, |(end, _)| &text[..end])
}

fn names(conditions: Vec<Condition>) -> Result<Names, String> {
    if conditions.is_empty() {
        return Err("no request can fulfil the rule".to_owned());
    }
    let mut names = BTreeMap::new();
    for Condition { host, path } in conditions {
        let host = host.ok_or("the rule needs a host name, such as Host(`app.example.com`)")?;
        if host.contains('/') {
            return Err(format!(
                "Host needs a name without a scheme and a path, not {:?}: use PathPrefix for paths",
                shown(&host)
            ));
        }
        let name = crate::hosts::checked_name(&format!("{host}{path}"))?;
        if path.ends_with("//") {
            return Err(format!("{host}{path} gets no requests, because their paths are normalized: leave out //"));
        }
        let path_match = match path.as_str() {
            "" | "/" => PathMatch::Segments,
            path if path.ends_with('/') => PathMatch::Below,
            _ => PathMatch::Text,
        };
        let known = names.entry(name).or_insert(path_match);
        if *known != path_match {
            *known = PathMatch::Text;
        }
    }
    Ok(names.into_iter().collect())
}

/// True if the requests below `start` include those below `path`. Both have no slash at the end.
pub(super) fn covers(start: &str, path: &str) -> bool {
    path.strip_prefix(start).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Returns the conditions of a part such as ``Host(`a`, `b`)``.
fn matched(matcher: &str, values: Vec<String>) -> Result<Vec<Condition>, String> {
    let instead = match matcher {
        "Host" | "HostHeader" => {
            let of_host = |host: String| Condition {
                host: Some(host.strip_suffix('.').unwrap_or(&host).to_ascii_lowercase()),
                path: String::new(),
            };
            return Ok(values.into_iter().map(of_host).collect());
        }
        "PathPrefix" => return values.into_iter().map(|path| of_path(&path)).collect(),
        "HostRegexp" => "list the names with Host, or use a wildcard such as Host(`*.example.com`)",
        "Path" => "use PathPrefix, which also includes longer paths",
        "ClientIP" => "use the middleware ipallowlist",
        _ => "only Host and PathPrefix are possible",
    };
    Err(format!("{} is not supported in a rule: {instead}", shown(matcher)))
}

fn of_path(path: &str) -> Result<Condition, String> {
    if !path.starts_with('/') || path.contains('{') {
        return Err(format!("PathPrefix needs a path that begins with a slash and has no pattern, not {:?}", shown(path)));
    }
    Ok(Condition { host: None, path: path.to_owned() })
}

/// Returns the conditions for requests that fulfil one of each side.
fn both(left: &[Condition], right: &[Condition]) -> Result<Vec<Condition>, String> {
    let mut all = Vec::new();
    for a in left {
        for b in right {
            let host = match (&a.host, &b.host) {
                (Some(one), Some(other)) if one != other => continue,
                (one, other) => one.clone().or_else(|| other.clone()),
            };
            let path = match (&a.path, &b.path) {
                (start, path) if path.starts_with(start) => path.clone(),
                (path, start) if path.starts_with(start) => path.clone(),
                _ => continue,
            };
            all.push(Condition { host, path });
            limit(&all)?;
        }
    }
    Ok(all)
}

fn limit(conditions: &[Condition]) -> Result<(), String> {
    if conditions.len() <= MAX_NAMES {
        return Ok(());
    }
    Err(format!("the rule has more than {MAX_NAMES} combinations of host names and paths"))
}

struct Parser<'a> {
    rest: &'a str,
    /// Number of open parentheses.
    depth: usize,
}

impl Parser<'_> {
    fn invalid(&self) -> String {
        match self.rest.trim() {
            "" => "the rule is not complete".to_owned(),
            rest => format!("the rule is not valid at {:?}", shown(rest)),
        }
    }

    /// Skips a sign if it comes next.
    fn skip(&mut self, sign: &str) -> bool {
        let rest = self.rest.trim_start().strip_prefix(sign);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn expect(&mut self, sign: &str) -> Result<(), String> {
        if self.skip(sign) { Ok(()) } else { Err(self.invalid()) }
    }

    /// Reads parts between `||`.
    fn any(&mut self) -> Result<Vec<Condition>, String> {
        let mut all = self.all()?;
        while self.skip("||") {
            all.extend(self.all()?);
            limit(&all)?;
        }
        Ok(all)
    }

    /// Reads parts between `&&`.
    fn all(&mut self) -> Result<Vec<Condition>, String> {
        let mut joined = self.one()?;
        while self.skip("&&") {
            joined = both(&joined, &self.one()?)?;
        }
        Ok(joined)
    }

    fn one(&mut self) -> Result<Vec<Condition>, String> {
        if self.skip("!") {
            return Err("! is not supported in a rule: name the requests that belong to the service".to_owned());
        }
        if self.skip("(") {
            self.depth += 1;
            if self.depth > MAX_DEPTH {
                return Err(format!("the rule has more than {MAX_DEPTH} parentheses inside each other"));
            }
            let inner = self.any()?;
            self.expect(")")?;
            self.depth -= 1;
            return Ok(inner);
        }
        let text = self.rest.trim_start();
        let (matcher, rest) = text.split_at(text.find(|c: char| !c.is_ascii_alphanumeric()).unwrap_or(text.len()));
        if matcher.is_empty() {
            return Err(self.invalid());
        }
        self.rest = rest;
        self.expect("(")?;
        let mut values = vec![self.value()?];
        while self.skip(",") {
            values.push(self.value()?);
        }
        self.expect(")")?;
        matched(matcher, values)
    }

    /// Reads a text in backticks or quotes.
    fn value(&mut self) -> Result<String, String> {
        let text = self.rest.trim_start();
        let quote = text.chars().next().filter(|c| matches!(c, '`' | '"' | '\''));
        let found = quote.and_then(|quote| text[1..].split_once(quote));
        let (value, rest) = found.ok_or_else(|| self.invalid())?;
        self.rest = rest;
        Ok(value.to_owned())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn shown(names: Result<Names, String>) -> String {
        names.map_or_else(|e| e, |names| names.iter().map(|(name, _)| name.to_string()).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn prefixes_are_compared_as_text() {
        let of = |paths: &str| read(&format!("Host(`a.test`) && {paths}")).map(|names| (names[0].0.path.clone(), names[0].1));
        assert_eq!(of("PathPrefix(`/api`)"), Ok(("/api".to_owned(), PathMatch::Text)));
        assert_eq!(of("PathPrefix(`/api/`)"), Ok(("/api".to_owned(), PathMatch::Below)));
        assert_eq!(of("PathPrefix(`/api/`, `/api`)"), Ok(("/api".to_owned(), PathMatch::Text)));
        assert_eq!(of("PathPrefix(`/api`) && PathPrefix(`/api/`)"), Ok(("/api".to_owned(), PathMatch::Below)));
        assert_eq!(of("PathPrefix(`/a`) && PathPrefix(`/api`)"), Ok(("/api".to_owned(), PathMatch::Text)));
    }

    #[test]
    fn rules_become_host_names_with_paths() {
        for (rule, expected) in [
            ("Host(`App.test`)", "app.test/"),
            ("Host(`a.test.`)", "a.test/"),
            ("Host(\"a.test\", 'b.test')", "a.test/ b.test/"),
            ("Host(`a.test`)||Host(`*.b.test`)", "*.b.test/ a.test/"),
            ("Host(`a.test`) && PathPrefix(`/api/`)", "a.test/api"),
            ("PathPrefix(`/`) && Host(`a.test`)", "a.test/"),
            ("Host(`a.test`) && (PathPrefix(`/x`) || PathPrefix(`/y`))", "a.test/x a.test/y"),
            ("(Host(`a.test`) || Host(`b.test`)) && PathPrefix(`/x`, `/y`)", "a.test/x a.test/y b.test/x b.test/y"),
            // && binds more tightly than ||.
            ("Host(`a.test`) || Host(`b.test`) && PathPrefix(`/x`)", "a.test/ b.test/x"),
            ("Host(`a.test`) && PathPrefix(`/x`) && PathPrefix(`/x/y`)", "a.test/x/y"),
            ("Host(`a.test`) && (Host(`a.test`) || Host(`b.test`))", "a.test/"),
        ] {
            assert_eq!(shown(read(rule)), expected, "{rule}");
        }
    }

    #[test]
    fn other_rules_are_rejected_with_advice() {
        let many = (0..=MAX_NAMES).map(|n| format!("Host(`a{n}.test`)")).collect::<Vec<_>>().join("||");
        let deep = format!("{}Host(`a.test`)", "(".repeat(100_000));
        for (rule, expected) in [
            ("", "the rule is not complete"),
            ("Host(`a.test`", "the rule is not complete"),
            ("Host(`a.test)", "the rule is not valid at \"`a.test)\""),
            ("Host(a.test)", "the rule is not valid at \"a.test)\""),
            ("Host(`a.test`) Host(`b.test`)", "the rule is not valid at \"Host(`b.test`)\""),
            ("Host(`a.test`) &&", "the rule is not complete"),
            ("Host()", "the rule is not valid at \")\""),
            ("Host:a.test", "the rule is not valid at \":a.test\""),
            ("Host(`ä`)", "write the name in its form that begins with xn--"),
            ("Host(`10.0.0.1`)", "10.0.0.1 is an address"),
            ("Host(`a.test/x`)", "use PathPrefix for paths"),
            ("Host(`a.test`) && PathPrefix(`/x/*`)", "has a * in its path"),
            ("Host(`a.test`) && PathPrefix(`//`)", "their paths are normalized"),
            ("PathPrefix(`/api`)", "the rule needs a host name"),
            ("Host(`a.test`) && Host(`b.test`)", "no request can fulfil the rule"),
            ("Host(`a.test`) && PathPrefix(`/{id:[0-9]+}`)", "has no pattern"),
            ("Host(`a.test`) && PathPrefix(`api`)", "begins with a slash"),
            ("Host(`a.test`) && !PathPrefix(`/api`)", "! is not supported"),
            ("Host(`a.test`) && Path(`/api`)", "Path is not supported in a rule: use PathPrefix"),
            ("HostRegexp(`.+`)", "HostRegexp is not supported in a rule: list the names with Host, or use a wildcard"),
            ("Host(`a.test`) && Headers(`a`, `b`)", "Headers is not supported in a rule: only Host and PathPrefix"),
            (&many, "more than 100 combinations"),
            (&deep, "more than 8 parentheses"),
        ] {
            let error = read(rule).expect_err(expected);
            assert!(error.contains(expected), "{}: {error}", super::shown(rule));
        }
    }

    #[test]
    fn rules_of_version_1_are_read() {
        let read = |rule| read_version1(rule).map(|(names, strip)| (shown(Ok(names)), strip.join(" ")));
        let is = |names: &str, strip: &str| Ok::<_, String>((names.to_owned(), strip.to_owned()));
        assert_eq!(read("Host:a.test"), is("a.test/", ""));
        assert_eq!(read("Host: a.test, b.test;PathPrefix:/x,/y;"), is("a.test/x a.test/y b.test/x b.test/y", ""));
        assert_eq!(read("Host:a.test;PathPrefixStrip:/x"), is("a.test/x", "/x"));
        for (rule, expected) in [
            ("Host(`a.test`)", "the rule is not valid at"),
            ("PathPrefix:/x", "needs a host name"),
            ("Host:a.test;AddPrefix:/x", "AddPrefix is not supported"),
            ("", "needs a host name"),
        ] {
            assert!(read_version1(rule).unwrap_err().contains(expected), "{rule}");
        }
    }
}
