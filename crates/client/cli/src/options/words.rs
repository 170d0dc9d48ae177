//! Splitting of text into words by the quoting rules of a shell, and into comma-separated fields by those of CSV.

pub use skep_compose::words::split;

/// Splits a line at commas. A field in double quotes can contain commas; `""` inside it stands for a quote.
///
/// # Errors
/// Fails if a quote is not closed.
pub fn fields(line: &str) -> Result<Vec<String>, String> {
    let mut out = vec![String::new()];
    let mut quoted = false;
    let mut chars = line.chars().peekable();
    while let Some(c) = chars.next() {
        let Some(last) = out.last_mut() else { break };
        match c {
            '"' if quoted && chars.next_if_eq(&'"').is_some() => last.push('"'),
            '"' if quoted => quoted = false,
            '"' if last.is_empty() => quoted = true,
            ',' if !quoted => out.push(String::new()),
            c => last.push(c),
        }
    }
    if quoted { Err(format!("{line}: unclosed quote")) } else { Ok(out) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn split_supports_quotes_and_backslashes() {
        assert_eq!(split("sh -c 'a \"b\" c'  d\\ e \"f\\\"g\" ''").unwrap(), ["sh", "-c", "a \"b\" c", "d e", "f\"g", ""]);
        assert!(split("'a").is_err());
        assert!(split("").unwrap().is_empty());
    }

    #[test]
    fn fields_support_csv_quotes() {
        assert_eq!(fields("type=bind,\"src=/a,b\",ro").unwrap(), ["type=bind", "src=/a,b", "ro"]);
        assert_eq!(fields("\"a\"\"b\"").unwrap(), ["a\"b"]);
        assert!(fields("\"a").is_err());
    }
}
