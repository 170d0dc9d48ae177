//! Texts for syntax errors in JSON bodies, in the words of Go's decoder.

use serde_json::error::Category;

/// Errors of `serde_json` by the beginning of their text, with Go's description of what was expected.
const EXPECTED: [(&str, &str); 9] = [
    ("key must be a string", "looking for beginning of object key string"),
    ("expected value", "looking for beginning of value"),
    ("expected `:`", "after object key"),
    ("expected `,` or `}`", "after object key:value pair"),
    ("expected `,` or `]`", "after array element"),
    ("control character", "in string literal"),
    ("invalid escape", "in string escape code"),
    ("invalid number", "in numeric literal"),
    ("expected ident", "in literal"),
];

/// Returns the text for an error that occurred when `body` was parsed.
pub(crate) fn text(body: &[u8], error: &serde_json::Error) -> String {
    let detail = error.to_string();
    if detail.starts_with("trailing characters") {
        return "unexpected content after JSON".to_owned();
    }
    if error.classify() == Category::Eof {
        let is_blank = body.iter().all(u8::is_ascii_whitespace);
        return if is_blank { "invalid JSON: got EOF while reading request body" } else { "invalid JSON: unexpected EOF" }
            .to_owned();
    }
    let line = body.split(|b| *b == b'\n').nth(error.line().saturating_sub(1)).unwrap_or_default();
    let found = line.get(error.column().saturating_sub(1)).copied().map_or('\n', char::from);
    let expected = if detail.starts_with("trailing comma") {
        // Go reports the bracket after the comma.
        Some(if found == '}' { EXPECTED[0].1 } else { EXPECTED[1].1 })
    } else {
        EXPECTED.iter().find(|(text, _)| detail.starts_with(text)).map(|(_, expected)| *expected)
    };
    match expected {
        Some(expected) => format!("invalid JSON: invalid character '{}' {expected}", found.escape_default()),
        None => format!("invalid JSON: {detail}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn syntax_errors_have_texts_of_go() {
        for (body, expected) in [
            ("{invalid", "invalid JSON: invalid character 'i' looking for beginning of object key string"),
            ("{} {}", "unexpected content after JSON"),
            ("{\"a\": }", "invalid JSON: invalid character '}' looking for beginning of value"),
            ("{\"a\"\n 1}", "invalid JSON: invalid character '1' after object key"),
            ("{\"a\": 1 2}", "invalid JSON: invalid character '2' after object key:value pair"),
            ("{\"a\": 1,}", "invalid JSON: invalid character '}' looking for beginning of object key string"),
            ("[1 2]", "invalid JSON: invalid character '2' after array element"),
            ("{\"a\": ", "invalid JSON: unexpected EOF"),
            (" ", "invalid JSON: got EOF while reading request body"),
        ] {
            let error = serde_json::from_str::<serde_json::Value>(body).expect_err("invalid");
            assert_eq!(text(body.as_bytes(), &error), expected, "{body}");
        }
    }
}
