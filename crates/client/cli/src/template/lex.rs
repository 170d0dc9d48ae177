//! Lexer: splits templates into text and actions, and actions into tokens.

use super::FormatError;

/// Token of an action.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum TemplateToken {
    /// `.Name` without its dot; empty for a single dot.
    Field(String),
    /// `$name` or `$`, without the dollar.
    Variable(String),
    /// Identifier: function, keyword, `true`, `nil`.
    Word(String),
    Text(String),
    Number(serde_json::Number),
    Pipe,
    Comma,
    Declare,
    Assign,
    Open,
    Close,
}

/// Token with its position in the template. `glued` is true if there is no space before it.
#[derive(Debug, Clone)]
pub(super) struct PlacedToken {
    pub(super) token: TemplateToken,
    pub(super) at: usize,
    pub(super) glued: bool,
}

/// Section of a template.
#[derive(Debug)]
pub(super) enum TemplatePiece {
    Text(String),
    Action(Vec<PlacedToken>, usize),
}

/// Creates an error in Go's format for a byte offset.
pub(super) fn error(text: &str, at: usize, why: &str) -> FormatError {
    let line = text.bytes().take(at).filter(|b| *b == b'\n').count() + 1;
    FormatError(format!("template: :{line}: {why}"))
}

/// Splits a template into text and actions.
pub(super) fn pieces(text: &str) -> Result<Vec<TemplatePiece>, FormatError> {
    let mut out = Vec::new();
    let mut at = 0;
    let mut trim_next = false;
    loop {
        let rest = &text[at..];
        let open = rest.find("{{");
        let mut plain = &rest[..open.unwrap_or(rest.len())];
        if trim_next {
            plain = plain.trim_start();
        }
        let Some(open) = open else {
            if !plain.is_empty() {
                out.push(TemplatePiece::Text(plain.to_owned()));
            }
            return Ok(out);
        };
        let mut start = at + open + 2;
        let trims = |s: &str| s.starts_with('-') && s[1..].starts_with([' ', '\t', '\r', '\n']);
        if trims(&text[start..]) {
            plain = plain.trim_end();
            start += 1;
        }
        if !plain.is_empty() {
            out.push(TemplatePiece::Text(plain.to_owned()));
        }
        let (tokens, end, trim) = action(text, start)?;
        trim_next = trim;
        if let Some(tokens) = tokens {
            out.push(TemplatePiece::Action(tokens, start));
        }
        at = end;
    }
}

/// Reads the tokens of the action that begins at `start`; `None` for a comment. Also returns the end of the action and
/// whether it trims the whitespace after it.
fn action(text: &str, start: usize) -> Result<(Option<Vec<PlacedToken>>, usize, bool), FormatError> {
    let body = text[start..].trim_start();
    if body.starts_with("/*") {
        let from = text.len() - body.len();
        let close = text[from..].find("*/").ok_or_else(|| error(text, from, "unclosed comment"))? + from + 2;
        let rest = text[close..].trim_start();
        let (rest, trim) = rest.strip_prefix("-}}").map_or((rest, false), |r| (r, true));
        let rest = if trim { Some(rest) } else { rest.strip_prefix("}}") };
        let rest = rest.ok_or_else(|| error(text, close, "comment ends before closing delimiter"))?;
        return Ok((None, text.len() - rest.len(), trim));
    }
    let mut tokens: Vec<PlacedToken> = Vec::new();
    let mut at = start;
    let mut glued = false;
    loop {
        let rest = &text[at..];
        let Some(c) = rest.chars().next() else { return Err(error(text, at, "unclosed action")) };
        if rest.starts_with("}}") {
            return Ok((Some(tokens), at + 2, false));
        }
        if c.is_whitespace() {
            let after = rest.trim_start();
            if after.starts_with("-}}") {
                return Ok((Some(tokens), text.len() - after.len() + 3, true));
            }
            at += rest.len() - after.len();
            glued = false;
            continue;
        }
        let (token, used) = word(text, at)?;
        tokens.push(PlacedToken { token, at, glued });
        at += used;
        glued = true;
    }
}

fn name_len(text: &str) -> usize {
    text.find(|c: char| !(c.is_alphanumeric() || c == '_')).unwrap_or(text.len())
}

/// Reads the token at an offset. Returns it with its length.
fn word(text: &str, at: usize) -> Result<(TemplateToken, usize), FormatError> {
    let rest = &text[at..];
    let bad = |c: char| error(text, at, &format!("bad character U+{:04X} '{c}'", c as u32));
    let Some(c) = rest.chars().next() else { return Err(error(text, at, "unclosed action")) };
    Ok(match c {
        '|' => (TemplateToken::Pipe, 1),
        ',' => (TemplateToken::Comma, 1),
        '(' => (TemplateToken::Open, 1),
        ')' => (TemplateToken::Close, 1),
        ':' if rest.starts_with(":=") => (TemplateToken::Declare, 2),
        '=' => (TemplateToken::Assign, 1),
        '"' => quoted(text, at)?,
        '`' => {
            let end = rest[1..].find('`').ok_or_else(|| error(text, at, "unterminated raw quoted string"))?;
            (TemplateToken::Text(rest[1..=end].to_owned()), end + 2)
        }
        '\'' => character(text, at)?,
        '.' if rest[1..].starts_with(|c: char| c.is_ascii_digit()) => number(text, at)?,
        '.' => {
            let n = name_len(&rest[1..]);
            (TemplateToken::Field(rest[1..=n].to_owned()), n + 1)
        }
        '$' => {
            let n = name_len(&rest[1..]);
            (TemplateToken::Variable(rest[1..=n].to_owned()), n + 1)
        }
        c if c.is_ascii_digit() || ((c == '-' || c == '+') && rest[1..].starts_with(|d: char| d.is_ascii_digit())) => {
            number(text, at)?
        }
        c if c.is_alphabetic() || c == '_' => {
            let n = name_len(rest);
            (TemplateToken::Word(rest[..n].to_owned()), n)
        }
        c => return Err(bad(c)),
    })
}

fn number(text: &str, at: usize) -> Result<(TemplateToken, usize), FormatError> {
    let rest = &text[at..];
    let body = rest.trim_start_matches(['-', '+']);
    let n = rest.len() - body.len() + body.find(|c: char| !(c.is_alphanumeric() || c == '.' || c == '_')).unwrap_or(body.len());
    let digits = rest[..n].trim_start_matches('+').replace('_', "");
    let number = match digits.strip_prefix("0x") {
        Some(hex) => i64::from_str_radix(hex, 16).ok().map(Into::into),
        None => digits.parse::<i64>().ok().map(Into::into).or_else(|| {
            digits.parse::<f64>().ok().filter(|_| digits.contains(['.', 'e', 'E'])).and_then(serde_json::Number::from_f64)
        }),
    };
    number
        .map(|v| (TemplateToken::Number(v), n))
        .ok_or_else(|| error(text, at, &format!("bad number syntax: {:?}", &rest[..n])))
}

/// Value of an escape sequence: a character, or a single byte that may be part of one.
enum Escape {
    Character(char),
    Byte(u8),
}

/// Reads the number of an escape sequence: `digits` and the following `length` characters.
fn escaped_number(chars: &mut std::str::CharIndices<'_>, digits: &str, length: usize, radix: u32) -> Option<u32> {
    let rest: String = chars.by_ref().take(length).map(|(_, c)| c).collect();
    let text = format!("{digits}{rest}");
    let is_complete = text.len() == digits.len() + length && text.chars().all(|c| c.is_digit(radix));
    if is_complete { u32::from_str_radix(&text, radix).ok() } else { None }
}

/// Reads the rest of an escape sequence after its backslash. `quote` is the quotation mark that can be escaped. Returns
/// `None` if the sequence is invalid in Go.
fn escape(chars: &mut std::str::CharIndices<'_>, quote: char) -> Option<Escape> {
    let (_, first) = chars.next()?;
    let character = match first {
        'a' => '\x07',
        'b' => '\x08',
        'f' => '\x0c',
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        'v' => '\x0b',
        '\\' => '\\',
        c if c == quote => c,
        'x' => return u8::try_from(escaped_number(chars, "", 2, 16)?).ok().map(Escape::Byte),
        '0'..='7' => return u8::try_from(escaped_number(chars, &first.to_string(), 2, 8)?).ok().map(Escape::Byte),
        'u' => char::from_u32(escaped_number(chars, "", 4, 16)?)?,
        'U' => char::from_u32(escaped_number(chars, "", 8, 16)?)?,
        _ => return None,
    };
    Some(Escape::Character(character))
}

/// Reads a string in double quotes.
fn quoted(text: &str, at: usize) -> Result<(TemplateToken, usize), FormatError> {
    let unterminated = || error(text, at, "unterminated quoted string");
    // Escapes can define the bytes of a character one by one.
    let mut out = Vec::new();
    let mut chars = text[at + 1..].char_indices();
    while let Some((i, c)) = chars.next() {
        match c {
            '"' => return Ok((TemplateToken::Text(String::from_utf8_lossy(&out).into_owned()), i + 2)),
            '\n' => return Err(unterminated()),
            '\\' if chars.as_str().is_empty() => return Err(unterminated()),
            '\\' => match escape(&mut chars, '"').ok_or_else(|| error(text, at, "invalid syntax"))? {
                Escape::Character(c) => out.extend(c.encode_utf8(&mut [0; 4]).bytes()),
                Escape::Byte(byte) => out.push(byte),
            },
            c => out.extend(c.encode_utf8(&mut [0; 4]).bytes()),
        }
    }
    Err(unterminated())
}

/// Reads a character constant, whose value is a number.
fn character(text: &str, at: usize) -> Result<(TemplateToken, usize), FormatError> {
    let mut chars = text[at + 1..].char_indices();
    let value = match chars.next() {
        Some((_, '\\')) => match escape(&mut chars, '\'') {
            Some(Escape::Character(c)) => Some(u32::from(c)),
            Some(Escape::Byte(byte)) => Some(u32::from(byte)),
            None => None,
        },
        Some((_, '\'' | '\n')) | None => None,
        Some((_, c)) => Some(u32::from(c)),
    };
    match (value, chars.next()) {
        (Some(value), Some((end, '\''))) => Ok((TemplateToken::Number(value.into()), end + 2)),
        _ => Err(error(text, at, "unterminated character constant")),
    }
}
