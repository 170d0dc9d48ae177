//! How many backups to keep: `7d 4w 12m`.

/// Max number of each unit. Larger ones are typing errors.
const MAX: u32 = 1000;
/// Days, weeks, months and years.
const UNITS: &str = "dwmy";

/// Reads the numbers of daily, weekly, monthly and yearly backups to keep. Returns each unit with its number.
///
/// # Errors
/// Returns a text that names the value and the correct form.
pub fn parse(text: &str) -> Result<Vec<(char, u32)>, String> {
    let read = |word: &str| {
        let unit = word.chars().last().filter(|unit| UNITS.contains(*unit))?;
        let count = word[..word.len() - 1].parse().ok().filter(|count| (1..=MAX).contains(count))?;
        Some((unit, count))
    };
    let rules: Option<Vec<_>> = text.split_whitespace().map(read).collect();
    rules.filter(|rules| !rules.is_empty()).ok_or_else(|| {
        format!("invalid retention {text:?}: use numbers of days, weeks, months and years, such as \"7d 4w 12m\"")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed_retentions_are_rejected() {
        assert_eq!(parse(" 7d  12m"), Ok(vec![('d', 7), ('m', 12)]));
        for text in ["", "7", "d", "0d", "7x", "7d,4w", "-1d", "1001d", "7\u{e9}"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
