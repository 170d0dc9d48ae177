//! CPU counts such as `0.5`, in billionths of a CPU as the API stores them.

use crate::decimal::scaled;

/// Reads a number of CPUs as billionths: `0.5` is 500,000,000.
///
/// # Errors
/// Docker's text for a value that is not a number or has more than nine decimal places.
pub fn parse(text: &str) -> Result<i64, String> {
    let (_, fraction) = text.split_once('.').unwrap_or((text, ""));
    let billionths = scaled(text, 1_000_000_000).and_then(|n| i64::try_from(n).ok());
    let billionths = billionths.ok_or_else(|| format!("failed to parse {text} as a rational number"))?;
    if fraction.trim_end_matches('0').len() > 9 {
        return Err("value is too precise".to_owned());
    }
    Ok(billionths)
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn cpus_are_billionths() {
        for (text, billionths) in
            [("0.5", 500_000_000), ("2", 2_000_000_000), (".25", 250_000_000), ("1.50000000000", 1_500_000_000)]
        {
            assert_eq!(parse(text), Ok(billionths), "{text}");
        }
        assert_eq!(parse("0.0000000001"), Err("value is too precise".to_owned()));
        for text in ["", "x", "-1", ".", "1.2.3", "99999999999"] {
            assert_eq!(parse(text), Err(format!("failed to parse {text} as a rational number")), "{text}");
        }
    }
}
