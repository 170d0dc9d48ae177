//! Words of instructions: quotes, escapes and variables.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::iter::Peekable;
use std::str::Chars;

use crate::fault::Fault;
use crate::wildcard::{TrimmedEnd, replace, strip};

/// Longest value. Linux passes at most 128 KiB in a variable; labels may be longer.
const MAX_LENGTH: usize = 1 << 20;
/// Max length of all values of a build together, so that variables that refer to each other cannot fill the memory.
const MAX_TOTAL: usize = 256 << 20;
/// Max depth of substitutions such as `${a:-${b:-c}}`. The limit protects the stack.
const MAX_DEPTH: u32 = 50;

/// Variables in the order of their first definition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Variables(Vec<(String, String)>);

impl Variables {
    /// Reads `KEY=value`.
    pub(crate) fn of(env: &[String]) -> Self {
        let mut out = Self::default();
        for entry in env {
            let (name, value) = entry.split_once('=').unwrap_or((entry, ""));
            out.set(name, value);
        }
        out
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    pub(crate) fn set(&mut self, name: &str, value: &str) {
        match self.0.iter_mut().find(|(key, _)| key == name) {
            Some((_, old)) => value.clone_into(old),
            None => self.0.push((name.to_owned(), value.to_owned())),
        }
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|(name, _)| name.as_str())
    }

    /// Returns the variables for the output of a build and the history of its image.
    pub(crate) fn masked(&self) -> Self {
        Self(self.0.iter().map(|(name, value)| (name.clone(), skep_types::mask::shown_value(name, value))).collect())
    }

    /// Returns `KEY=value` for each variable.
    pub(crate) fn entries(&self) -> Vec<String> {
        self.0.iter().map(|(name, value)| format!("{name}={value}")).collect()
    }
}

/// Splits a text at spaces outside of quotes. Quotes and escapes are kept.
pub(crate) fn split(text: &str, escape: char) -> Vec<&str> {
    let mut out = Vec::new();
    let (mut start, mut quote, mut escaped) = (None, None, false);
    for (at, c) in text.char_indices() {
        if c.is_whitespace() && quote.is_none() && !escaped {
            out.extend(start.take().map(|from| &text[from..at]));
            continue;
        }
        start = start.or(Some(at));
        match c {
            _ if escaped => escaped = false,
            _ if c == escape && quote != Some('\'') => escaped = true,
            '"' | '\'' if quote.is_none() => quote = Some(c),
            _ if quote == Some(c) => quote = None,
            _ => {}
        }
    }
    out.extend(start.map(|from| &text[from..]));
    out
}

/// Treatment of quotes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Quotes {
    /// Quotes protect their content and are removed.
    Remove,
    /// They protect their content and stay.
    Keep,
    /// They are ordinary characters.
    Ignore,
}

/// Replaces variables by their values.
#[derive(Debug, Clone)]
pub(crate) struct Lexer {
    /// Character that removes the meaning of the next one.
    pub(crate) escape: char,
    pub(crate) quotes: Quotes,
    /// Escape characters stay in the text.
    pub(crate) keeps_escapes: bool,
    /// Unknown variables stay in the text.
    pub(crate) keeps_unknown: bool,
}

/// Counts the bytes that the variables of a build have produced.
#[derive(Debug, Default)]
pub(crate) struct Spent(Cell<usize>);

/// A text after the replacement of its variables.
#[derive(Debug, Default)]
pub(crate) struct Expanded {
    pub(crate) text: String,
    /// The text, split at spaces that are not quoted. Values of variables are split as well.
    pub(crate) words: Vec<String>,
    /// Variables that exist.
    pub(crate) found: BTreeSet<String>,
    /// Variables that do not exist.
    pub(crate) unknown: BTreeSet<String>,
}

impl Lexer {
    /// Rules for the arguments of instructions.
    pub(crate) fn new(escape: char) -> Self {
        Self { escape, quotes: Quotes::Remove, keeps_escapes: false, keeps_unknown: false }
    }

    /// Replaces the variables of a text.
    pub(crate) fn expand(&self, text: &str, variables: &Variables, spent: &Spent) -> Result<Expanded, Fault> {
        let mut run =
            Replacement { lexer: self, variables, spent, chars: text.chars().peekable(), depth: 0, out: Expanded::default() };
        match run.until(None, self.keeps_escapes) {
            Ok(words) => {
                run.out.words = words.finish();
                run.out.text = words.text;
                Ok(run.out)
            }
            Err(why) => Err(Fault::new(format!("failed to process {text:?}: {why}"))),
        }
    }
}

/// The text so far, and the same text in words.
#[derive(Debug, Default)]
struct Words {
    text: String,
    done: Vec<String>,
    current: String,
}

impl Words {
    /// Appends text that is not quoted, so that spaces end a word.
    fn push(&mut self, text: &str) {
        self.text.push_str(text);
        for c in text.chars() {
            if !c.is_whitespace() {
                self.current.push(c);
            } else if !self.current.is_empty() {
                self.done.push(std::mem::take(&mut self.current));
            }
        }
    }

    /// Appends quoted text.
    fn push_quoted(&mut self, text: &str) {
        self.text.push_str(text);
        self.current.push_str(text);
    }

    fn finish(&self) -> Vec<String> {
        let last = Some(&self.current).filter(|word| !word.is_empty());
        self.done.iter().chain(last).cloned().collect()
    }
}

/// The replacement in one text.
struct Replacement<'a> {
    lexer: &'a Lexer,
    variables: &'a Variables,
    spent: &'a Spent,
    chars: Peekable<Chars<'a>>,
    depth: u32,
    out: Expanded,
}

impl Replacement<'_> {
    /// Reads up to a character, or to the end of the text.
    fn until(&mut self, end: Option<char>, keeps_escapes: bool) -> Result<Words, String> {
        let mut out = Words::default();
        while let Some(c) = self.chars.next() {
            if Some(c) == end {
                return Ok(out);
            }
            match c {
                '$' => out.push(&self.variable()?),
                '\'' if self.lexer.quotes != Quotes::Ignore => out.push_quoted(&self.single_quoted()?),
                '"' if self.lexer.quotes != Quotes::Ignore => out.push_quoted(&self.double_quoted(keeps_escapes)?),
                _ if c == self.lexer.escape => {
                    let mut escaped = String::new();
                    escaped.extend(keeps_escapes.then_some(c));
                    escaped.extend(self.chars.next());
                    out.push_quoted(&escaped);
                }
                _ => out.push(c.encode_utf8(&mut [0; 4])),
            }
            self.check(out.text.len())?;
        }
        match end {
            Some(end) => Err(format!("unexpected end of statement while looking for matching {end}")),
            None => Ok(out),
        }
    }

    /// Fails if a value is too long.
    fn check(&self, length: usize) -> Result<(), String> {
        if length > MAX_LENGTH || self.spent.0.get() > MAX_TOTAL {
            return Err("the values of the variables are too long".to_owned());
        }
        Ok(())
    }

    fn single_quoted(&mut self) -> Result<String, String> {
        let mut out = String::new();
        loop {
            match self.chars.next() {
                Some('\'') => return Ok(self.with_quotes(out, '\'')),
                Some(c) => out.push(c),
                None => return Err("unexpected end of statement while looking for matching single-quote".to_owned()),
            }
        }
    }

    fn double_quoted(&mut self, keeps_escapes: bool) -> Result<String, String> {
        let mut out = String::new();
        loop {
            match self.chars.next() {
                Some('"') => return Ok(self.with_quotes(out, '"')),
                Some('$') => out.push_str(&self.variable()?),
                Some(c) if c == self.lexer.escape => {
                    out.extend(keeps_escapes.then_some(c));
                    let escape = self.lexer.escape;
                    // Other characters have no meaning in quotes, so the escape character stays in front of them.
                    match self.chars.next_if(|c| matches!(c, '"' | '$') || *c == escape) {
                        Some(escaped) => out.push(escaped),
                        None if !keeps_escapes && self.chars.peek().is_some() => out.push(c),
                        None => {}
                    }
                }
                Some(c) => out.push(c),
                None => return Err("unexpected end of statement while looking for matching double-quote".to_owned()),
            }
            self.check(out.len())?;
        }
    }

    fn with_quotes(&self, text: String, quote: char) -> String {
        if self.lexer.quotes == Quotes::Keep { format!("{quote}{text}{quote}") } else { text }
    }

    /// Reads a variable after its dollar sign and returns its value.
    fn variable(&mut self) -> Result<String, String> {
        if self.chars.next_if_eq(&'{').is_some() {
            self.depth += 1;
            if self.depth > MAX_DEPTH {
                return Err(format!("substitutions are nested more than {MAX_DEPTH} times"));
            }
            let value = self.substitution();
            self.depth -= 1;
            return value;
        }
        let name = self.name();
        if name.is_empty() {
            return Ok("$".to_owned());
        }
        match self.value(&name) {
            None if self.lexer.keeps_unknown => Ok(format!("${name}")),
            value => Ok(value.unwrap_or_default()),
        }
    }

    /// Reads a name. Shells have special variables of one character, such as `$?`.
    fn name(&mut self) -> String {
        let mut out = String::new();
        if let Some(special) = self.chars.next_if(|c| matches!(c, '@' | '*' | '#' | '?' | '-' | '$' | '!')) {
            out.push(special);
            return out;
        }
        let digits = self.chars.peek().is_some_and(char::is_ascii_digit);
        while let Some(c) = self.chars.next_if(|c| if digits { c.is_ascii_digit() } else { c.is_alphanumeric() || *c == '_' }) {
            out.push(c);
        }
        out
    }

    fn value(&mut self, name: &str) -> Option<String> {
        let variables = self.variables;
        let value = variables.get(name);
        let names = if value.is_some() { &mut self.out.found } else { &mut self.out.unknown };
        names.insert(name.to_owned());
        self.spent.0.set(self.spent.0.get().saturating_add(value.map_or(0, str::len)));
        value.map(str::to_owned)
    }

    /// Reads `${…}` after the opening brace.
    fn substitution(&mut self) -> Result<String, String> {
        match self.chars.peek() {
            None => return Err("syntax error: missing '}'".to_owned()),
            Some('{' | '}' | ':') => return Err("syntax error: bad substitution".to_owned()),
            _ => {}
        }
        let name = self.name();
        let mut modifier = String::new();
        modifier.extend(self.chars.next());
        if modifier == ":" {
            modifier.extend(self.chars.next());
        }
        // With a colon, an empty variable counts as unset.
        let has_colon = modifier.starts_with(':');
        let operator = modifier.chars().last();
        match operator {
            None | Some(':') if modifier.len() < 2 => Err("syntax error: missing '}'".to_owned()),
            Some('}') if !has_colon => match self.value(&name) {
                None if self.lexer.keeps_unknown => Ok(format!("${{{name}}}")),
                value => Ok(value.unwrap_or_default()),
            },
            Some('/') if !has_colon => self.replacement(&name),
            Some(operator @ ('-' | '+' | '?')) => {
                let word = self.word('}', false)?;
                // The author has considered that the variable may be unset.
                let value = if self.variables.get(&name).is_some() { self.value(&name) } else { None };
                if value.is_none() && self.lexer.keeps_unknown {
                    return Ok(format!("${{{name}{modifier}{word}}}"));
                }
                let set = value.clone().filter(|value| !has_colon || !value.is_empty());
                match operator {
                    '-' => Ok(set.unwrap_or(word)),
                    '+' => Ok(set.map(|_| word).unwrap_or_default()),
                    _ => set.ok_or_else(|| {
                        let state = if value.is_some() { "empty" } else { "unset" };
                        if word.is_empty() {
                            format!("{name}: is not allowed to be {state}")
                        } else {
                            format!("{name}: {word}")
                        }
                    }),
                }
            }
            Some(operator @ ('#' | '%')) if !has_colon => {
                let word = self.word('}', true)?;
                let Some(value) = self.value(&name).or_else(|| (!self.lexer.keeps_unknown).then(String::new)) else {
                    return Ok(format!("${{{name}{modifier}{word}}}"));
                };
                let (longest, pattern) = word.strip_prefix(operator).map_or((false, word.as_str()), |rest| (true, rest));
                strip(&value, pattern, if operator == '#' { TrimmedEnd::Start } else { TrimmedEnd::End }, longest)
            }
            _ => Err(format!("unsupported modifier ({modifier}) in substitution")),
        }
    }

    /// Reads `${name/pattern/text}` or `${name//pattern/text}` after the first slash.
    fn replacement(&mut self, name: &str) -> Result<String, String> {
        let all = self.chars.next_if_eq(&'/').is_some();
        let pattern = self.word('/', true)?;
        let new = self.word('}', true)?;
        match self.value(name) {
            None if self.lexer.keeps_unknown => Ok(format!("${{{name}/{pattern}/{new}}}")),
            value => replace(&value.unwrap_or_default(), &pattern, &new, all),
        }
    }

    /// Reads a part of a substitution.
    fn word(&mut self, end: char, keeps_escapes: bool) -> Result<String, String> {
        let word = self.until(Some(end), keeps_escapes);
        word.map(|words| words.text).map_err(|why| match (self.chars.peek(), end) {
            (None, '/') => "syntax error: missing '/' in ${}".to_owned(),
            (None, _) => "syntax error: missing '}'".to_owned(),
            _ => why,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expand(lexer: &Lexer, text: &str) -> Result<Expanded, String> {
        let variables = Variables::of(&["A=1", "EMPTY=", "FILE=a/b.tar.gz", "TWO=x y"].map(str::to_owned));
        lexer.expand(text, &variables, &Spent::default()).map_err(|fault| fault.message)
    }

    #[test]
    fn words_are_split_outside_of_quotes() {
        assert_eq!(split(r#" a "b c"=d  e\ f 'g "h' "#, '\\'), ["a", r#""b c"=d"#, r"e\ f", r#"'g "h'"#]);
        assert_eq!(split("a` b \\ c", '`'), ["a` b", "\\", "c"]);
        assert_eq!(split("  ", '\\'), Vec::<&str>::new());
    }

    #[test]
    fn variables_are_replaced_by_their_values() {
        for (text, value) in [
            ("$A-${A}b", "1-1b"),
            (r"\$A '$A' \\ \x", r"$A $A \ x"),
            ("${B:-x$A}${A:-y}", "x11"),
            ("${EMPTY:-x}${EMPTY-x}", "x"),
            ("${A:+yes}${B:+no}${EMPTY+set}${EMPTY:+no}", "yesset"),
            ("${B:-${C:-deep}}", "deep"),
            ("${A:?message}", "1"),
            ("5$ $ é$A", "5$ $ é1"),
            ("$1$?$$x", "x"),
            (r#""a\b\"c'$A'""#, r#"a\b"c'1'"#),
            ("${FILE#*/}", "b.tar.gz"),
            ("${FILE%.*} ${FILE%%.*}", "a/b.tar a/b"),
            ("${FILE/.tar/} ${FILE//a/o} ${FILE/\\//+}", "a/b.gz o/b.tor.gz a+b.tar.gz"),
            ("", ""),
        ] {
            assert_eq!(expand(&Lexer::new('\\'), text).map(|e| e.text).as_deref(), Ok(value), "{text}");
        }
        assert_eq!(expand(&Lexer::new('`'), "C:\\$A `$A").expect("valid").text, "C:\\1 $A");
    }

    #[test]
    fn invalid_substitutions_get_dockers_errors() {
        for (text, why) in [
            ("${A", "syntax error: missing '}'"),
            ("${A:-x", "syntax error: missing '}'"),
            ("${", "syntax error: missing '}'"),
            ("${}", "syntax error: bad substitution"),
            ("${A^}", "unsupported modifier (^) in substitution"),
            ("${A:^}", "unsupported modifier (:^) in substitution"),
            ("${A:#x}", "unsupported modifier (:#) in substitution"),
            ("${A/x}", "syntax error: missing '/' in ${}"),
            ("${B?}", "B: is not allowed to be unset"),
            ("${EMPTY:?}", "EMPTY: is not allowed to be empty"),
            ("${B:?needs $A}", "B: needs 1"),
            ("'a", "unexpected end of statement while looking for matching single-quote"),
            ("\"a", "unexpected end of statement while looking for matching double-quote"),
        ] {
            assert_eq!(expand(&Lexer::new('\\'), text).expect_err(text), format!("failed to process {text:?}: {why}"));
        }
    }

    #[test]
    fn values_are_split_into_words() {
        let expanded = expand(&Lexer::new('\\'), "$TWO \"$TWO\" a\\ b $NONE").expect("valid");
        assert_eq!(expanded.words, ["x", "y", "x y", "a b"]);
        assert_eq!(expanded.found.into_iter().collect::<Vec<_>>(), ["TWO"]);
        assert_eq!(expanded.unknown.into_iter().collect::<Vec<_>>(), ["NONE"]);
    }

    #[test]
    fn quotes_and_unknown_variables_can_stay() {
        let lexer = Lexer { quotes: Quotes::Keep, keeps_escapes: true, keeps_unknown: true, ..Lexer::new('\\') };
        let text = r#"a "$A" '$A' $B ${B} ${B:-x} ${B%.*} ${B/a/b} \$A "\x""#;
        assert_eq!(expand(&lexer, text).expect("valid").text, r#"a "1" '$A' $B ${B} ${B:-x} ${B%.*} ${B/a/b} \$A "\x""#);
        let lexer = Lexer { quotes: Quotes::Ignore, ..Lexer::new('\\') };
        assert_eq!(expand(&lexer, r#"it's "$A" \$A"#).expect("valid").text, r#"it's "1" $A"#);
    }

    #[test]
    fn growing_and_nested_values_are_limited() {
        let (mut variables, spent, lexer) = (Variables::default(), Spent::default(), Lexer::new('\\'));
        variables.set("a", &"x".repeat(MAX_LENGTH / 2));
        assert!(lexer.expand("$a$a$a", &variables, &spent).expect_err("too long").message.contains("too long"));
        let nearly_spent = Spent(Cell::new(MAX_TOTAL - 10));
        assert!(lexer.expand("${x:+$a}$b", &variables, &nearly_spent).expect_err("too much").message.contains("too long"));
        let deep = format!("{}{}", "${a:-".repeat(100_000), "}".repeat(100_000));
        assert!(
            lexer.expand(&deep, &Variables::default(), &Spent::default()).expect_err("too deep").message.contains("nested")
        );
    }
}
