//! The syntax of `--cache-from` and `--cache-to`, which the builder, the command line and Compose files share.

use std::collections::BTreeMap;
use std::fmt;

/// A cache of a build as the user names it: `type=registry,ref=NAME`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CacheSpec {
    /// The value of `type`. Clients may name types that Skep does not have.
    pub kind: String,
    /// All other values, by their keys in lower case.
    pub attributes: BTreeMap<String, String>,
}

impl CacheSpec {
    /// Parses a cache. A name alone stands for a registry. Returns `None` if the type or a value is missing.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        if !text.contains('=') {
            return Some(Self { kind: "registry".to_owned(), attributes: [("ref".to_owned(), text.trim().to_owned())].into() });
        }
        let pair = |part: &str| part.split_once('=').map(|(key, value)| (key.trim().to_lowercase(), value.trim().to_owned()));
        let mut attributes: BTreeMap<_, _> = text.split(',').map(pair).collect::<Option<_>>()?;
        Some(Self { kind: attributes.remove("type")?, attributes })
    }
}

impl fmt::Display for CacheSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "type={}", self.kind)?;
        self.attributes.iter().try_for_each(|(key, value)| write!(f, ",{key}={value}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spellings_of_a_cache_have_one_form() {
        let shown = |text: &str| CacheSpec::parse(text).map(|cache| cache.to_string());
        for text in ["a.test/c:1", "type=registry,ref=a.test/c:1", "Ref=a.test/c:1, TYPE = registry"] {
            assert_eq!(shown(text).as_deref(), Some("type=registry,ref=a.test/c:1"), "{text}");
        }
        assert_eq!((shown("ref=a"), shown("type=local,dest")), (None, None));
    }
}
