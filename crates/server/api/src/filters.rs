//! The query parameter `filters`: JSON in either of Docker's forms, `{"k":["v"]}` or `{"k":{"v":true}}`.
//!
//! Several values of a key are alternatives, except for labels, which must all match. How a value is compared depends on the
//! filter: names are regular expressions, most others are exact.

use std::collections::{BTreeMap, BTreeSet};

use regex::Regex;
use serde_json::Value;
use skep_types::spec::Labels;

use crate::error::{ApiError, Handled};

/// Filter values by key.
#[derive(Debug, Default, Clone)]
pub(crate) struct Filters(BTreeMap<String, BTreeSet<String>>);

/// Docker's error for a filter with an invalid value.
pub(crate) fn invalid<'a>(key: &str, values: impl IntoIterator<Item = &'a str>) -> ApiError {
    let values: Vec<&str> = values.into_iter().collect();
    ApiError::invalid(format!("invalid filter '{key}=[{}]'", values.join(" ")))
}

impl Filters {
    /// Parses the parameter. Any key that is not in `known` is an error.
    pub(crate) fn parse(text: Option<&str>, known: &[&str]) -> Handled<Self> {
        let Some(text) = text.filter(|t| !t.is_empty()) else { return Ok(Self::default()) };
        let bad = || ApiError::invalid("invalid filter");
        let map: BTreeMap<String, Value> = serde_json::from_str(text).map_err(|_| bad())?;
        let mut out = BTreeMap::new();
        for (key, value) in map {
            if !known.contains(&key.as_str()) {
                return Err(ApiError::invalid(format!("invalid filter '{key}'")));
            }
            let values: BTreeSet<String> = match value {
                // Ignoring a value would select more objects, and `prune` would remove them.
                Value::Array(list) => {
                    list.iter().map(|v| v.as_str().map(str::to_owned).ok_or_else(bad)).collect::<Handled<_>>()?
                }
                Value::Object(map) => map.into_iter().map(|(value, _)| value).collect(),
                _ => return Err(bad()),
            };
            out.insert(key, values);
        }
        Ok(Self(out))
    }

    /// True if the key is used.
    pub(crate) fn contains(&self, key: &str) -> bool {
        self.values(key).next().is_some()
    }

    /// Adds a value to a key.
    pub(crate) fn add(&mut self, key: &str, value: String) {
        self.0.entry(key.to_owned()).or_default().insert(value);
    }

    /// Returns the values of a key.
    pub(crate) fn values(&self, key: &str) -> impl Iterator<Item = &str> {
        self.0.get(key).into_iter().flatten().map(String::as_str)
    }

    /// True if the key is not used or one of its values matches.
    pub(crate) fn any(&self, key: &str, matches: impl Fn(&str) -> bool) -> bool {
        !self.contains(key) || self.values(key).any(matches)
    }

    /// True if the key is not used or one of its values is `text`.
    pub(crate) fn exact(&self, key: &str, text: &str) -> bool {
        self.any(key, |v| v == text)
    }

    /// True if the key is not used or one of its values is the beginning of `text`.
    pub(crate) fn prefix(&self, key: &str, text: &str) -> bool {
        self.any(key, |v| text.starts_with(v))
    }

    /// Returns the values of a key as regular expressions.
    pub(crate) fn patterns(&self, key: &str) -> Patterns {
        Patterns { all: !self.contains(key), values: self.values(key).map(|v| (v.to_owned(), Regex::new(v).ok())).collect() }
    }

    /// Returns the values of a key as file name patterns, in which `*` and `?` do not match a slash.
    pub(crate) fn globs(&self, key: &str) -> Patterns {
        Patterns { all: !self.contains(key), values: self.values(key).map(|v| (v.to_owned(), glob(v))).collect() }
    }

    /// True if every label filter (`key` or `key=value`) matches.
    pub(crate) fn labels(&self, key: &str, labels: &Labels) -> bool {
        self.values(key).all(|filter| match filter.split_once('=') {
            Some((k, v)) => labels.get(k).is_some_and(|have| have == v),
            None => labels.contains_key(filter),
        })
    }

    /// Checks that every value of a key is one of the `known` words, ignoring case.
    ///
    /// # Errors
    /// Returns 400 with Docker's text for an unknown word.
    pub(crate) fn check(&self, key: &str, known: &[&str]) -> Handled<()> {
        let is_known = |v: &&str| v.is_empty() || known.iter().any(|k| k.eq_ignore_ascii_case(v));
        match self.values(key).find(|v| !is_known(v)) {
            Some(other) => Err(ApiError::invalid(format!("Invalid {key} filter: '{other}'"))),
            None => Ok(()),
        }
    }

    /// Returns the value of a boolean filter such as `dangling=true`.
    ///
    /// # Errors
    /// Returns 400 if the value is not a boolean, or if both values are given.
    pub(crate) fn flag(&self, key: &str) -> Handled<Option<bool>> {
        if !self.contains(key) {
            return Ok(None);
        }
        let is_true = self.values(key).any(|v| matches!(v, "1" | "true"));
        let is_false = self.values(key).any(|v| matches!(v, "0" | "false"));
        if is_true == is_false { Err(invalid(key, self.values(key))) } else { Ok(Some(is_true)) }
    }
}

/// Converts a file name pattern to a regular expression.
fn glob(pattern: &str) -> Option<Regex> {
    let mut regex = "^".to_owned();
    let mut chars = pattern.chars();
    while let Some(c) = chars.next() {
        match c {
            '*' => regex += "[^/]*",
            '?' => regex += "[^/]",
            '[' => {
                regex.push('[');
                regex.extend(chars.by_ref().take_while(|c| *c != ']'));
                regex.push(']');
            }
            '\\' => regex += &regex::escape(&chars.next()?.to_string()),
            c => regex += &regex::escape(&c.to_string()),
        }
    }
    Regex::new(&(regex + "$")).ok()
}

/// Regular expressions of which one must match. As in Docker, an invalid expression matches only itself.
#[derive(Debug)]
pub(crate) struct Patterns {
    all: bool,
    values: Vec<(String, Option<Regex>)>,
}

impl Patterns {
    /// True if there are no expressions or one of them matches.
    pub(crate) fn matches(&self, text: &str) -> bool {
        self.all || self.values.iter().any(|(value, regex)| value == text || regex.as_ref().is_some_and(|r| r.is_match(text)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Filters {
        Filters::parse(Some(text), &["name", "role", "dangling", "state"]).expect("valid filters")
    }

    #[test]
    fn parse_accepts_both_forms_and_rejects_unknown_keys() {
        let a = parse(r#"{"name":["a","b"]}"#);
        let b = parse(r#"{"name":{"a":true,"b":true}}"#);
        assert_eq!(a.0, b.0);
        assert!(a.exact("name", "b") && a.exact("other", "b") && !a.exact("name", "c"));
        assert!(Filters::parse(Some(r#"{"x":["y"]}"#), &["name"]).is_err());
        assert!(Filters::parse(Some("nonsense"), &["name"]).is_err());
        assert!(Filters::parse(Some(r#"{"name":[1700000000]}"#), &["name"]).is_err());
        assert!(!parse(r#"{"name":{"a":false}}"#).exact("name", "b"));
        let filters = parse(r#"{"role":["Manager"],"state":["nope"]}"#);
        assert!(filters.check("role", &["manager", "worker"]).is_ok() && filters.check("other", &[]).is_ok());
        let error = filters.check("state", &["running"]).expect_err("unknown state").0.message;
        assert_eq!(error, "Invalid state filter: 'nope'");
    }

    #[test]
    fn names_are_regular_expressions() {
        let matching = |pattern: &str| {
            let patterns = parse(&format!(r#"{{"name":["{pattern}"]}}"#)).patterns("name");
            ["web", "web-db", "myweb", "web.1"].into_iter().filter(|n| patterns.matches(n)).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(matching("^web$"), "web");
        assert_eq!(matching("web"), "web web-db myweb web.1");
        assert_eq!(matching("^(web|myweb)$"), "web myweb");
        assert_eq!(matching("[b-d]b"), "web-db");
        assert_eq!(matching("web("), "");
        assert!(parse("{}").patterns("name").matches("anything"));
    }

    #[test]
    fn globs_do_not_match_slashes() {
        let matches = |pattern: &str, text: &str| glob(pattern).is_some_and(|g| g.is_match(text));
        assert!(matches("skep/*", "skep/whoami") && matches("*:1.0", "ws:1.0") && matches("a[b-d]?", "acc"));
        assert!(!matches("*", "skep/whoami") && !matches("a", "ab") && !matches("a.c", "abc"));
    }

    #[test]
    fn boolean_filters_require_one_boolean() {
        let flag = |value: &str| parse(&format!(r#"{{"dangling":{value}}}"#)).flag("dangling");
        assert_eq!(flag(r#"["1"]"#).expect("true"), Some(true));
        assert_eq!(flag(r#"["false"]"#).expect("false"), Some(false));
        assert_eq!(flag("[]").expect("unused"), None);
        assert_eq!(flag(r#"["x"]"#).expect_err("not a boolean").0.message, "invalid filter 'dangling=[x]'");
        assert!(flag(r#"["true","false"]"#).is_err());
    }
}
