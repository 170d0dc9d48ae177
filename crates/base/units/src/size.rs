//! Sizes in bytes such as `64m` or `1.5 GiB`. Units are powers of 1024, whatever their spelling, as in Docker.

use crate::decimal::scaled;

/// Reads a size: a decimal number with an optional unit (`b`, `k`, `m`, `g`, `t`, `p`, also as `kb` or `KiB`).
///
/// # Errors
/// Docker's text.
pub fn parse(text: &str) -> Result<i64, String> {
    let invalid = || format!("invalid size: '{text}'");
    let trimmed = text.trim();
    let number_end = trimmed.rfind(|c: char| c.is_ascii_digit() || c == '.').ok_or_else(invalid)? + 1;
    let (number, unit) = trimmed.split_at(number_end);
    let unit = unit.trim().to_ascii_lowercase();
    let prefix = unit.strip_suffix("ib").or_else(|| unit.strip_suffix('b')).unwrap_or(&unit);
    let shift = match prefix {
        // "ib" alone is not a unit.
        "" if unit != "ib" => 0,
        "k" => 10,
        "m" => 20,
        "g" => 30,
        "t" => 40,
        "p" => 50,
        _ => return Err(format!("invalid suffix: '{unit}'")),
    };
    scaled(number, 1 << shift).and_then(|bytes| i64::try_from(bytes).ok()).ok_or_else(invalid)
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn sizes_are_powers_of_1024() {
        let cases = [
            ("1024", 1024),
            ("64M", 64 << 20),
            ("1.5gb", 3 << 29),
            ("512 KiB", 512 << 10),
            ("2g", 2 << 30),
            ("7b", 7),
            ("1p", 1 << 50),
        ];
        for (text, bytes) in cases {
            assert_eq!(parse(text), Ok(bytes), "{text}");
        }
    }

    #[test]
    fn invalid_sizes_get_dockers_error() {
        for text in ["", "M", "1.2.3M", "-5M", "1e5", "999999999999P"] {
            assert_eq!(parse(text), Err(format!("invalid size: '{text}'")), "{text}");
        }
        for (text, unit) in [("5X", "x"), ("5ib", "ib"), ("5mbb", "mbb")] {
            assert_eq!(parse(text), Err(format!("invalid suffix: '{unit}'")), "{text}");
        }
    }
}
