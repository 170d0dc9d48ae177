//! Splits a command line into words, with quotes and backslashes. Docker's client and Docker Compose have different rules.

/// Splits a command line like Docker's client, for which `#` at the start of a word begins a comment.
///
/// # Errors
/// Returns the error text of Docker's client for an unterminated quote or escape sequence.
pub fn split(line: &str) -> Result<Vec<String>, &'static str> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut chars = line.chars();
    while let Some(c) = chars.next() {
        match c {
            ' ' | '\t' | '\r' | '\n' => words.extend(word.take()),
            '#' if word.is_none() => {
                chars.by_ref().find(|c| *c == '\n');
            }
            '\'' => {
                let word = word.get_or_insert_default();
                loop {
                    match chars.next() {
                        Some('\'') => break,
                        Some(c) => word.push(c),
                        None => return Err("EOF found when expecting closing quote"),
                    }
                }
            }
            '"' => {
                let word = word.get_or_insert_default();
                loop {
                    match chars.next() {
                        Some('"') => break,
                        Some('\\') => match chars.next() {
                            Some(c) => word.push(c),
                            None => return Err("EOF found after escape character"),
                        },
                        Some(c) => word.push(c),
                        None => return Err("EOF found when expecting closing quote"),
                    }
                }
            }
            '\\' => match chars.next() {
                Some(c) => word.get_or_insert_default().push(c),
                None => return Err("EOF found after escape character"),
            },
            c => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    Ok(words)
}

/// Splits a command line like Docker Compose. It ends at an operator of the shell, which is returned, too. Within a word, such as a
/// password or a URL, the sign is text: Compose would silently drop the rest.
pub(crate) fn split_as_compose(line: &str) -> Result<(Vec<String>, Option<char>), &'static str> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    // The sign that closes the open quotation or substitution.
    let mut closing = None;
    let mut chars = line.chars().peekable();
    while let Some(c) = chars.next() {
        let text = word.as_deref().unwrap_or_default();
        let is_descriptor = c == '>' && matches!(text, "1" | "2");
        let is_at_edge = word.is_none() || is_descriptor || chars.peek().is_none_or(|next| next.is_whitespace());
        match (c, closing) {
            ('\'' | '"', Some(quote)) if c == quote => closing = None,
            ('\\', _) if closing != Some('\'') => word.get_or_insert_default().push(match chars.next() {
                Some('t') => '\t',
                Some('n') => '\n',
                other => other.ok_or("EOF found after escape character")?,
            }),
            (' ' | '\t' | '\r' | '\n', None) => words.extend(word.take()),
            ('\'' | '"', None) => {
                closing = Some(c);
                word.get_or_insert_default();
            }
            (';' | '&' | '|' | '<' | '>', None) if is_at_edge => {
                if !is_descriptor {
                    words.extend(word);
                }
                return Ok((words, Some(c)));
            }
            _ => {
                closing = match (c, closing) {
                    ('`', None) => Some('`'),
                    ('(', None) if text.ends_with('$') => Some(')'),
                    _ => closing.filter(|closing| *closing != c),
                };
                word.get_or_insert_default().push(c);
            }
        }
    }
    if closing.is_some() {
        return Err("EOF found when expecting closing quote");
    }
    words.extend(word);
    Ok((words, None))
}

#[cfg(test)]
mod tests {
    use super::split;

    #[test]
    fn command_lines_are_split_like_in_docker() {
        for (line, words) in [
            ("", vec![]),
            ("a  b\tc\n", vec!["a", "b", "c"]),
            ("sh -c 'while true; do sleep 1; done'", vec!["sh", "-c", "while true; do sleep 1; done"]),
            (r#"a"b \" c"'d'\ e"#, vec!["ab \" cd e"]),
            ("'' \"\"", vec!["", ""]),
            ("a #b\nc d#e", vec!["a", "c", "d#e"]),
        ] {
            assert_eq!(split(line), Ok(words.into_iter().map(str::to_owned).collect()), "{line}");
        }
        for line in ["'a", "\"a", "a\\", "\"a\\"] {
            assert!(split(line).is_err(), "{line}");
        }
    }
}
