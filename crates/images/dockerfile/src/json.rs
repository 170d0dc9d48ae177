//! Arguments in JSON form, such as `CMD ["nginx", "-g", "daemon off;"]`.

use std::iter::Peekable;
use std::str::Chars;

/// Deeper lists cannot be arguments of an instruction. The limit protects the stack.
const MAX_DEPTH: u32 = 32;

/// How an instruction's arguments are written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ArgumentForm {
    /// A JSON list of strings.
    Strings(Vec<String>),
    /// A JSON list that contains other values than strings.
    Others,
    /// Not a JSON list.
    Text,
}

/// Reads a JSON list at the start of a text. Like Docker, it ignores everything after the list.
pub(crate) fn form(text: &str) -> ArgumentForm {
    let mut chars = text.trim_start().chars().peekable();
    if chars.next() != Some('[') {
        return ArgumentForm::Text;
    }
    let mut out = Vec::new();
    let mut only_strings = true;
    let complete = list(&mut chars, |chars| {
        if chars.peek() == Some(&'"') {
            out.push(string(chars)?);
        } else {
            only_strings = false;
            value(chars, 0)?;
        }
        Some(())
    });
    match (complete, only_strings) {
        (None, _) => ArgumentForm::Text,
        (Some(()), true) => ArgumentForm::Strings(out),
        (Some(()), false) => ArgumentForm::Others,
    }
}

/// Reads the elements of a list after its opening bracket.
fn list(chars: &mut Peekable<Chars<'_>>, mut element: impl FnMut(&mut Peekable<Chars<'_>>) -> Option<()>) -> Option<()> {
    skip_spaces(chars);
    if chars.next_if_eq(&']').is_some() {
        return Some(());
    }
    loop {
        skip_spaces(chars);
        element(chars)?;
        skip_spaces(chars);
        match chars.next()? {
            ',' => {}
            ']' => return Some(()),
            _ => return None,
        }
    }
}

fn skip_spaces(chars: &mut Peekable<Chars<'_>>) {
    while chars.next_if(|c| matches!(c, ' ' | '\t' | '\n' | '\r')).is_some() {}
}

/// Skips a value. Returns `None` if it is malformed.
fn value(chars: &mut Peekable<Chars<'_>>, depth: u32) -> Option<()> {
    if depth > MAX_DEPTH {
        return None;
    }
    match chars.peek()? {
        '"' => string(chars).map(drop),
        '[' => {
            chars.next();
            list(chars, |chars| value(chars, depth + 1))
        }
        '{' => {
            chars.next();
            skip_spaces(chars);
            if chars.next_if_eq(&'}').is_some() {
                return Some(());
            }
            loop {
                skip_spaces(chars);
                string(chars)?;
                skip_spaces(chars);
                chars.next_if_eq(&':')?;
                skip_spaces(chars);
                value(chars, depth + 1)?;
                skip_spaces(chars);
                match chars.next()? {
                    ',' => {}
                    '}' => return Some(()),
                    _ => return None,
                }
            }
        }
        _ => {
            let mut word = String::new();
            while let Some(c) = chars.next_if(|c| c.is_ascii_alphanumeric() || matches!(c, '+' | '-' | '.')) {
                word.push(c);
            }
            let number = word.starts_with(|c: char| c.is_ascii_digit() || c == '-') && word.parse::<f64>().is_ok();
            (number || matches!(word.as_str(), "true" | "false" | "null")).then_some(())
        }
    }
}

/// Reads a string with its quotes.
fn string(chars: &mut Peekable<Chars<'_>>) -> Option<String> {
    chars.next_if_eq(&'"')?;
    let mut out = String::new();
    loop {
        match chars.next()? {
            '"' => return Some(out),
            '\\' => out.push(match chars.next()? {
                'b' => '\u{8}',
                'f' => '\u{c}',
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                'u' => unicode(chars)?,
                c @ ('"' | '\\' | '/') => c,
                _ => return None,
            }),
            c if c < ' ' => return None,
            c => out.push(c),
        }
    }
}

/// Reads `\uXXXX` after the `u`. Characters outside of the basic plane consist of two such escapes.
fn unicode(chars: &mut Peekable<Chars<'_>>) -> Option<char> {
    let unit = |chars: &mut Peekable<Chars<'_>>| (0..4).try_fold(0, |sum, _| Some(sum * 16 + chars.next()?.to_digit(16)?));
    let first = unit(chars)?;
    if !(0xd800..0xdc00).contains(&first) {
        return Some(char::from_u32(first).unwrap_or(char::REPLACEMENT_CHARACTER));
    }
    let mut ahead = chars.clone();
    let second = (ahead.next() == Some('\\') && ahead.next() == Some('u')).then(|| unit(&mut ahead)).flatten();
    let Some(second) = second.filter(|second| (0xdc00..0xe000).contains(second)) else {
        return Some(char::REPLACEMENT_CHARACTER);
    };
    *chars = ahead;
    char::from_u32(0x10000 + ((first - 0xd800) << 10) + (second - 0xdc00))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_of_strings_are_recognised() {
        let strings = |text: &str| match form(text) {
            ArgumentForm::Strings(list) => list,
            other => panic!("{text}: {other:?}"),
        };
        assert_eq!(strings(r#" [ "a b" , "c\n\u00e9\"" ] "#), ["a b", "c\né\""]);
        assert_eq!(strings(r#"["\ud83d\ude00", "\ud83d"]"#), ["😀", "\u{fffd}"]);
        assert_eq!(strings("[]"), Vec::<String>::new());
        assert_eq!(strings(r#"["a"] # comment"#), ["a"]);
    }

    #[test]
    fn other_texts_are_commands_for_the_shell() {
        for text in
            ["[ -d /x ] && y", "['a']", r#"["a""#, r#"["a",]"#, r#"["a" "b"]"#, "echo", "", "[", "[1 == 1]", "[\"\\x\"]"]
        {
            assert_eq!(form(text), ArgumentForm::Text, "{text}");
        }
        assert_eq!(form(&"[".repeat(100_000)), ArgumentForm::Text);
    }

    #[test]
    fn lists_of_other_values_are_reported() {
        for text in ["[1]", r#"["a", null]"#, r#"[{"a": [true, -1.5e3]}]"#] {
            assert_eq!(form(text), ArgumentForm::Others, "{text}");
        }
    }
}
