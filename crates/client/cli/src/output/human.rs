//! Human-readable sizes, ages and shortened IDs, formatted like those of Docker's client.

pub use skep_units::date::span;

use super::time::{Moment, now, parse};

/// Formats the time since a moment: `2 weeks ago`.
#[must_use]
pub fn ago(at: Moment) -> String {
    format!("{} ago", span(now() - at))
}

/// Formats the time since a timestamp of the API; an invalid or missing timestamp gives an empty string.
#[must_use]
pub fn ago_text(text: &str) -> String {
    parse(text).map(ago).unwrap_or_default()
}

fn scaled(size: f64, base: f64, units: &[&str], digits: i32) -> String {
    let mut value = size;
    let mut unit = 0;
    while value >= base && unit + 1 < units.len() {
        value /= base;
        unit += 1;
    }
    // Like Go's `%.4g` and `%.3g`: a fixed number of significant digits without trailing zeros.
    let whole = if value < 1.0 { 1 } else { value.log10().floor() as i32 + 1 };
    let digits = usize::try_from((digits - whole).max(0)).unwrap_or(0);
    let text = format!("{value:.digits$}");
    let text = if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.') } else { &text };
    format!("{text}{}", units[unit])
}

/// Formats a size with decimal units and three significant digits: `1.24MB`.
#[must_use]
pub fn size(bytes: i64) -> String {
    scaled(bytes as f64, 1000.0, &["B", "kB", "MB", "GB", "TB", "PB", "EB"], 3)
}

/// Like [`size`], for the unsigned numbers of Skep's own API.
#[must_use]
pub fn unsigned_size(bytes: u64) -> String {
    size(i64::try_from(bytes).unwrap_or(i64::MAX))
}

/// Formats a size with decimal units and four significant digits: `1.235MB`.
#[must_use]
pub fn longer_size(bytes: i64) -> String {
    scaled(bytes as f64, 1000.0, &["B", "kB", "MB", "GB", "TB", "PB", "EB"], 4)
}

/// Formats a size with binary units and four significant digits: `1.945GiB`.
#[must_use]
pub fn binary_size(bytes: i64) -> String {
    scaled(bytes as f64, 1024.0, &["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"], 4)
}

/// Returns the cause of an I/O error in Go's wording: `no such file or directory`.
#[must_use]
pub fn cause(e: &std::io::Error) -> String {
    e.to_string().split(" (os error").next().unwrap_or_default().to_lowercase()
}

/// Returns the first 12 characters of an ID, without the prefix `sha256:`.
#[must_use]
pub fn short_id(id: &str) -> &str {
    let id = id.strip_prefix("sha256:").unwrap_or(id);
    id.char_indices().nth(12).map_or(id, |(i, _)| &id[..i])
}

/// Escapes the control characters in a user's text, which a terminal would follow.
#[must_use]
pub fn escaped(text: &str) -> String {
    text.chars().map(|one| if one.is_control() { one.escape_default().to_string() } else { one.into() }).collect()
}

/// Truncates text to `max` characters; a truncated text ends with `…`.
#[must_use]
pub fn ellipsis(text: &str, max: usize) -> String {
    if text.chars().count() <= max {
        return text.to_owned();
    }
    text.chars().take(max.saturating_sub(1)).chain(std::iter::once('…')).collect()
}

/// Changes the first letter to upper case.
#[must_use]
pub fn title(text: &str) -> String {
    let mut chars = text.chars();
    chars.next().map_or_else(String::new, |c| c.to_uppercase().chain(chars).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_limited_digits() {
        assert_eq!(size(0), "0B");
        assert_eq!(size(1_240_000), "1.24MB");
        assert_eq!(size(999), "999B");
        assert_eq!(size(77_000_000), "77MB");
        assert_eq!(binary_size(2 << 30), "2GiB");
        assert_eq!(binary_size(8_222_298_112), "7.658GiB");
    }

    #[test]
    fn ids_and_long_texts_are_truncated() {
        assert_eq!(short_id("sha256:0123456789abcdef"), "0123456789ab");
        assert_eq!(short_id("äöü"), "äöü");
        assert_eq!(ellipsis("abcdef", 4), "abc…");
        assert_eq!(ellipsis("abcd", 4), "abcd");
        assert_eq!(title("running"), "Running");
    }
}
