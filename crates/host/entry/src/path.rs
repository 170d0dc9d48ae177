//! The meaning of a path. Rules must apply to the resource that a task serves, however the client spells it.
//!
//! Spellings that the standard calls equal become one [`normalize`]d path, which selects the route and which the task gets. Servers
//! disagree about further spellings, so [`is_ambiguous`] tries their readings as well.

use std::borrow::Cow;
use std::fmt::Write;
use std::sync::Arc;

use crate::routes::RouteTable;
use crate::rules::protects_more;
use crate::serving::Site;

/// Decodes unreserved characters, joins slashes and removes dot segments (RFC 3986, 6.2.2). The result is its own normal form.
pub(crate) fn normalize(path: &str) -> Cow<'_, str> {
    if !path.starts_with('/') || !(path.contains('%') || path.contains("//") || path.contains("/.")) {
        return Cow::Borrowed(path);
    }
    Cow::Owned(join_segments(&decode_unreserved(path), true))
}

/// Returns the byte for the two hexadecimal digits at the start of a text.
fn escaped(text: &str) -> Option<u8> {
    let digits = text.get(..2).filter(|digits| digits.bytes().all(|digit| digit.is_ascii_hexdigit()))?;
    u8::from_str_radix(digits, 16).ok()
}

fn decode_unreserved(path: &str) -> String {
    let mut parts = path.split('%');
    let mut decoded = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        // Writing to a string cannot fail.
        let _ = match escaped(part) {
            Some(byte) if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) => {
                write!(decoded, "{}{}", char::from(byte), &part[2..])
            }
            Some(_) => write!(decoded, "%{part}"),
            // A single sign would form a new escape with the characters that are decoded after it.
            None => write!(decoded, "%25{part}"),
        };
    }
    decoded
}

/// Removes empty segments, and dot segments if `resolves_dots` is set.
fn join_segments(path: &str, resolves_dots: bool) -> String {
    let (mut segments, mut is_directory) = (Vec::new(), true);
    for segment in path.split('/') {
        is_directory = segment.is_empty() || (resolves_dots && matches!(segment, "." | ".."));
        if !is_directory {
            segments.push(segment);
        } else if segment == ".." {
            segments.pop();
        }
    }
    let end = if is_directory && !segments.is_empty() { "/" } else { "" };
    format!("/{}{end}", segments.join("/"))
}

/// Decodes all escapes of ASCII characters, as nginx and most other servers do. Routes contain no other characters.
fn decode_all(path: &str) -> String {
    let mut parts = path.split('%');
    let mut decoded = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (first, rest) = escaped(part).filter(u8::is_ascii).map_or(('%', part), |byte| (char::from(byte), &part[2..]));
        decoded.push(first);
        decoded.push_str(rest);
    }
    decoded
}

/// Removes the parameters of each segment, as Java's servlets do.
fn without_parameters(path: &str) -> String {
    path.split('/').map(|segment| segment.split(';').next().unwrap_or_default()).collect::<Vec<_>>().join("/")
}

/// Reads `\` as `/`, as the URL parsers of JavaScript and .NET do.
fn with_slashes(path: &str) -> String {
    path.replace('\\', "/")
}

/// Removes everything from a null byte on, as programs in C do.
fn until_null(path: &str) -> String {
    path.split('\0').next().unwrap_or_default().to_owned()
}

/// Returns the paths for which servers may take a normalized one: the results of all combinations of their habits. They do not apply
/// to `start`, the path of the route, which the service expects as it is.
pub(crate) fn readings(start: &str, path: &str) -> Vec<String> {
    let (start, path) = path.strip_prefix(start).map_or(("", path), |rest| (start, rest));
    if !path.contains(['%', ';', '\\']) {
        return Vec::new();
    }
    let mut spellings = vec![path.to_owned()];
    for habit in [without_parameters, decode_all, until_null, with_slashes, without_parameters] {
        spellings.extend(spellings.iter().map(|spelling| habit(spelling)).collect::<Vec<_>>());
        spellings.sort_unstable();
        spellings.dedup();
    }
    let whole = spellings.iter().map(|spelling| format!("{start}{spelling}"));
    whole.flat_map(|whole| [join_segments(&whole, false), join_segments(&whole, true)]).collect()
}

/// True if a task of `site` may take the normalized path for one outside of its route, or for one that another route protects.
pub(crate) fn is_ambiguous(routes: &RouteTable<Arc<Site>>, host: &str, path: &str, site: &Site) -> bool {
    // Two routes that differ only in letter case show that their services distinguish it.
    let is_protected = |other: &Site| !other.path.eq_ignore_ascii_case(&site.path) && protects_more(&other.rules, &site.rules);
    let has_protected_case = |path: &str| routes.find_ignoring_case(host, path).is_some_and(|other| is_protected(other));
    let is_below =
        |other: &Site| other.path.strip_prefix(site.path.trim_end_matches('/')).is_some_and(|rest| rest.starts_with('/'));
    let is_within = |other: &Site| other.path == site.path || (is_below(other) && !is_protected(other));
    let leaves_route = |path: &str| !routes.find(host, path).is_some_and(|other| is_within(other));
    has_protected_case(path)
        || readings(&site.path, path).iter().any(|reading| leaves_route(reading) || has_protected_case(reading))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_spellings_have_one_normal_form() {
        for (given, expected) in [
            ("/", "/"),
            ("*", "*"),
            ("//admin//x", "/admin/x"),
            ("/./admin/.", "/admin/"),
            ("/x/../admin/y/..", "/admin/"),
            ("/../../admin", "/admin"),
            ("/x//../admin", "/admin"),
            ("/%61dmin/%7e%2D", "/admin/~-"),
            ("/x/%2e%2E/admin/", "/admin/"),
            ("/.well-known/..a/...", "/.well-known/..a/..."),
            ("/a%2fb%20%C3%A4%2561", "/a%2fb%20%C3%A4%2561"),
            ("/%%36%31dmin", "/%2561dmin"),
            ("/100%/%+1/%ä", "/100%25/%25+1/%25ä"),
        ] {
            assert_eq!(normalize(given), expected, "{given}");
            assert_eq!(normalize(expected), expected);
        }
    }
}
