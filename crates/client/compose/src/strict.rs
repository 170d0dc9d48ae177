//! Changes white space that Docker's YAML parser accepts, but the YAML specification does not.
//!
//! - Flow collections and quoted scalars with several lines must be indented further than their key. Many files close a list at the
//!   column of its key:
//!
//!   ```yaml
//!   command: [
//!     "a",
//!   ]
//!   ```
//! - A tab alone must not separate a key from its value.

use std::collections::BTreeMap;

/// Tracks the parts of a file in which indentation has no meaning.
#[derive(Default)]
struct Scanner {
    /// Number of open brackets and braces.
    depth: usize,
    /// Quote that is open.
    quote: Option<char>,
    /// Column after the outermost open bracket, brace or quote.
    indent: usize,
    /// Minimum indentation of the literal or folded block that is being read.
    block: Option<usize>,
    /// Columns of the tabs that follow a key in the last line.
    tabs: Vec<usize>,
}

/// Returns the text with the necessary spaces, and the number of spaces inserted at the beginning of lines by line number, starting
/// at 1.
pub(crate) fn rewrite(text: &str) -> (String, BTreeMap<usize, usize>) {
    let mut scanner = Scanner::default();
    let mut out = String::with_capacity(text.len());
    let mut inserted = BTreeMap::new();
    for (number, line) in text.split_inclusive('\n').enumerate() {
        if scanner.depth > 0 || scanner.quote.is_some() {
            out.extend(std::iter::repeat_n(' ', scanner.indent));
            inserted.insert(number + 1, scanner.indent);
        }
        scanner.line(line);
        let mut tabs = scanner.tabs.drain(..).peekable();
        out.extend(line.chars().enumerate().map(|(column, c)| if tabs.next_if_eq(&column).is_some() { ' ' } else { c }));
    }
    (out, inserted)
}

impl Scanner {
    fn line(&mut self, line: &str) {
        let content = line.trim_start_matches(' ');
        if let Some(min) = self.block {
            if content.trim().is_empty() || line.len() - content.len() >= min {
                return;
            }
            self.block = None;
        }
        // True where a new scalar or collection can start.
        let mut is_start = true;
        // Column of the last key or dash, to which a block belongs.
        let mut parent = 0;
        let mut before = ' ';
        let mut chars = line.chars().enumerate().peekable();
        while let Some((column, c)) = chars.next() {
            let ends_token = chars.peek().is_none_or(|(_, next)| next.is_whitespace());
            if let Some(quote) = self.quote {
                let escapes_next = match quote {
                    '"' => c == '\\',
                    _ => c == quote && chars.peek().is_some_and(|(_, next)| *next == quote),
                };
                if escapes_next {
                    chars.next();
                } else if c == quote {
                    self.quote = None;
                    is_start = false;
                }
                before = c;
                continue;
            }
            match c {
                c if c.is_whitespace() => {}
                '#' if before.is_whitespace() => return,
                '"' | '\'' if is_start => {
                    self.open(column);
                    self.quote = Some(c);
                }
                '[' | '{' if is_start || self.depth > 0 => {
                    self.open(column);
                    self.depth += 1;
                    is_start = true;
                }
                ']' | '}' if self.depth > 0 => {
                    self.depth -= 1;
                    is_start = false;
                }
                ',' if self.depth > 0 => is_start = true,
                ':' if ends_token || self.depth > 0 && matches!(before, '"' | '\'') => {
                    is_start = true;
                    self.tabs.extend(chars.peek().filter(|(_, next)| *next == '\t').map(|(column, _)| *column));
                }
                '|' | '>' if is_start && self.depth == 0 => {
                    self.block = Some(parent + 1);
                    return;
                }
                // A tag or an anchor precedes the value.
                '!' | '&' if is_start => while chars.next_if(|(_, next)| !next.is_whitespace()).is_some() {},
                '-' | '?' if is_start && ends_token => parent = column,
                _ => {
                    if is_start {
                        parent = column;
                    }
                    is_start = false;
                }
            }
            before = c;
        }
    }

    /// Notes the column of an opening bracket, brace or quote.
    fn open(&mut self, column: usize) {
        if self.depth == 0 {
            self.indent = column + 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::rewrite;

    #[test]
    fn only_lines_in_flow_collections_and_quotes_are_indented() {
        let text =
            "a: [\n1, 'x]\ny', {b: \"\\\"\n\"}\n] # [\nb: |\n  [\n  {\nc: it's [\nd: !t &x \"\n\"\n- e: >\n   '\n  f: ''\n";
        let expected = "a: [\n    1, 'x]\n    y', {b: \"\\\"\n    \"}\n    ] # [\nb: |\n  [\n  {\nc: it's [\nd: !t &x \"\n          \"\n- e: >\n   '\n  \
                        f: ''\n";
        let (indented, inserted) = rewrite(text);
        assert_eq!(indented, expected);
        assert_eq!(inserted.into_iter().collect::<Vec<_>>(), [(2, 4), (3, 4), (4, 4), (5, 4), (11, 10)]);
    }

    #[test]
    fn only_tabs_after_keys_are_replaced() {
        let text = "a:\t1\nü:\t\t2\n'b':\t{c:\t'd:\te', f:\t\"g:\th\"}\t#:\ti\nj: |\n  k:\tl\nm: http:n\to\n";
        let expected = "a: 1\nü: \t2\n'b': {c: 'd:\te', f: \"g:\th\"}\t#:\ti\nj: |\n  k:\tl\nm: http:n\to\n";
        assert_eq!(rewrite(text).0, expected);
    }
}
