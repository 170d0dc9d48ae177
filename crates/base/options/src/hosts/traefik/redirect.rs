//! The middleware `redirectregex`, as far as it leads from one host name to another.
//!
//! The expression is applied to some addresses of each host name. This shows its whole effect, because its form is checked first: it
//! can compare only the scheme and the host name, and takes the path as it is.

use skep_types::entry::HostRedirect;
use skep_types::hosts::HostPath;

use super::super::check_host;

/// Ends of expressions that match all paths, longest first.
const ANY_PATH: [&str; 10] = ["(/.*)?", "/?(.*)", "\\/(.*)", "(/.*)", "/(.*)", "(.*)", "(.+)", "/.*", ".*", "/"];
/// Paths with which an expression is tried.
const PROBES: [&str; 2] = ["/", "/Some/path.html?key=value"];
/// Max length of an expression. It has room for two host names.
const MAX_LENGTH: usize = 600;

const INSTEAD: &str = "only redirects to another host name or to HTTPS are possible, such as regex=^https?://www\\.(.+) with \
                       replacement=https://${1}; let a container answer with others";

/// Replaces all matches of an expression in a text.
pub type Replace = Box<dyn Fn(&str) -> String>;
/// Compiles a regular expression with its replacement, both in Go's syntax. Returns `None` if the expression is invalid. The caller
/// provides it, because this crate depends on no library for expressions.
pub type CompileRegex = fn(&str, &str) -> Option<Replace>;

/// An expression with its replacement.
pub(super) struct RedirectRule {
    replace: Replace,
    is_permanent: bool,
}

/// The effect of a rule on a host name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Redirection {
    None,
    /// Requests without encryption lead to the same host name with HTTPS.
    ToHttps,
    ToHost(HostRedirect),
}

/// True if the expression can distinguish addresses only by their scheme and host name.
fn ignores_paths(regex: &str) -> bool {
    let regex = regex.strip_suffix('$').unwrap_or(regex).replace(":\\/\\/", "://");
    let Some((scheme, rest)) = regex.strip_prefix('^').unwrap_or(&regex).split_once("://") else { return false };
    let host = ANY_PATH.iter().find_map(|end| rest.strip_suffix(end)).unwrap_or(rest);
    let host = host.replace("[^/]+", "x").replace("\\.", ".").replace("\\-", "-");
    let mut depth = 0;
    scheme.chars().chain(host.chars()).all(|c| {
        depth += i32::from(c == '(') - i32::from(c == ')');
        // Outside of parentheses, an alternative would not begin with the scheme.
        c.is_ascii_alphanumeric() || "-.()?:".contains(c) || c == '|' && depth > 0
    })
}

impl RedirectRule {
    pub(super) fn new(compile: CompileRegex, regex: &str, replacement: &str, is_permanent: bool) -> Result<Self, String> {
        if regex.len().max(replacement.len()) > MAX_LENGTH || !ignores_paths(regex) {
            return Err(format!("this redirectregex.regex is not supported: {INSTEAD}"));
        }
        let replace = compile(regex, replacement).ok_or("redirectregex.regex is not a valid regular expression")?;
        Ok(Self { replace, is_permanent })
    }

    /// Returns the scheme and the host name to which the requests for a host name lead, if they change.
    fn target(&self, scheme: &str, host: &str) -> Result<Option<(String, String)>, String> {
        let start = format!("{scheme}://{host}");
        let starts = PROBES.map(|path| {
            let address = format!("{start}{path}");
            (self.replace)(&address).strip_suffix(path).map(str::to_owned)
        });
        let changes_path = || format!("redirectregex does not keep the paths of {host}: {INSTEAD}");
        let [Some(first), Some(second)] = starts else { return Err(changes_path()) };
        let (scheme, target) = first.split_once("://").filter(|_| first == second).ok_or_else(changes_path)?;
        if !matches!(scheme, "http" | "https") || target.starts_with('*') || check_host(target).is_err() {
            return Err(format!("redirectregex leads from {host} to {first}: {INSTEAD}"));
        }
        Ok((first != start).then(|| (scheme.to_owned(), target.to_ascii_lowercase())))
    }

    /// Returns the effect on a host name of a router.
    pub(super) fn effect(&self, name: &HostPath, is_only_plain: bool) -> Result<Redirection, String> {
        let host = name.host.as_str();
        if name.is_wildcard() {
            return Err(format!("redirectregex is not supported for the wildcard {host}: list the names with Host"));
        }
        let plain = self.target("http", host)?;
        let encrypted = if is_only_plain { plain.clone() } else { self.target("https", host)? };
        let to_https = plain.as_ref().is_some_and(|(scheme, _)| scheme == "https");
        match encrypted {
            Some((_, other)) if other != host => {
                Ok(Redirection::ToHost(HostRedirect { host: other, is_permanent: self.is_permanent, to_https }))
            }
            Some((scheme, _)) if scheme == "http" => Err(format!("redirectregex leads from HTTPS to HTTP: {INSTEAD}")),
            _ => match plain {
                None => Ok(Redirection::None),
                Some((_, other)) if other == host => Ok(Redirection::ToHttps),
                Some(_) => {
                    Err(format!("redirectregex leads away from {host} only without encryption: begin it with ^https?://"))
                }
            },
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::hosts::traefik::tests::compile;

    fn effect(regex: &str, replacement: &str, host: &str) -> Result<String, String> {
        Ok(
            match RedirectRule::new(compile, regex, replacement, true)?
                .effect(&crate::hosts::parse_name(host).unwrap(), false)?
            {
                Redirection::None => "none".to_owned(),
                Redirection::ToHttps => "https".to_owned(),
                Redirection::ToHost(to) => format!("{}{}", if to.to_https { "https://" } else { "" }, to.host),
            },
        )
    }

    #[test]
    fn usual_forms_lead_to_a_host_name() {
        for (regex, replacement, of_www, of_bare) in [
            (r"^https?://www\.(.+)", "https://${1}", "https://a.test", "none"),
            (r"^https://www.a.test/(.*)", "https://a.test/$1", "a.test", "none"),
            (r"^http(s)?://www.a.test/(.*)$", "http${1}://a.test/${2}", "a.test", "none"),
            (r"^https?://(?:www\.)?(.+)", "https://www.${1}", "https", "https://www.a.test"),
            (r"^https?://(www.)?(a.test)/(.*)", "https://a.test/${3}", "https://a.test", "https"),
            (r"^(http|https):\/\/www\.([^/]+)(/.*)?", "${1}://${2}${3}", "a.test", "none"),
            (r"^http://(.*)", "https://$1", "https", "https"),
        ] {
            let found = ["www.a.test", "a.test"].map(|host| effect(regex, replacement, host).unwrap());
            assert_eq!(found, [of_www, of_bare], "{regex}");
        }
    }

    #[test]
    fn redirects_that_depend_on_the_path_are_rejected() {
        for (regex, replacement, expected) in [
            (r"^https://a.test/admin(.*)", "https://b.test/admin$1", "regex is not supported"),
            (r"^https://(.*)/.well-known/caldav", "https://$1/dav", "regex is not supported"),
            (r"^https://a.*admin(.*)", "https://b.test/$1", "regex is not supported"),
            (r"^https://b.test|admin(.*)", "https://b.test/$1", "regex is not supported"),
            (r"admin(.*)", "https://b.test/$1", "regex is not supported"),
            (r"^https://a.test/$", "https://b.test/", "does not keep the paths"),
            (r"^https://a.test/(.*)", "https://b.test/", "does not keep the paths"),
            (r"^https://a.test/(.*)", "https://b.test/x/$1", "leads from a.test to https://b.test/x"),
            (r"^https://a.test/(.*)", "https://b.test:8443/$1", "leads from a.test to"),
            (r"^https://(.*)", "http://$1", "from HTTPS to HTTP"),
            (r"^http://a.test/(.*)", "https://b.test/$1", "only without encryption"),
            (r"^https://(a.test/(.*)", "https://b.test/$1", "not a valid regular expression"),
        ] {
            let error = effect(regex, replacement, "a.test").expect_err(regex);
            assert!(error.contains(expected), "{regex}: {error}");
        }
        assert!(effect("^http://(.*)", "https://$1", "*.test").unwrap_err().contains("wildcard"));
    }
}
