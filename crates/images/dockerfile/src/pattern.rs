//! Patterns for paths: wildcards of `COPY`, and lines of `.dockerignore` and `--exclude`.

use std::iter::Peekable;
use std::str::Chars;

use crate::fault::Fault;
use crate::path::clean;
use crate::text::decode;

/// A pattern for the paths of files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pattern(Kind);

/// Most patterns need no search.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Kind {
    /// The path equals the text.
    Exact(String),
    /// The path begins with the text (`a/**`).
    Prefix(String),
    /// The path ends with the text, or equals the text after its first slash (`**/a`).
    Suffix(String),
    /// The path begins with the text and matches all tokens, which include the text.
    Tokens(String, Vec<PatternToken>),
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum PatternToken {
    Char(char),
    /// `?`: a character other than a slash.
    One,
    /// `*`: any number of characters other than slashes.
    Any,
    /// `[a-z]` or `[^a-z]`.
    Class {
        negated: bool,
        ranges: Vec<(char, char)>,
    },
    /// `**/`: any number of directories.
    Directories,
    /// `**` at the end: everything.
    Rest,
}

fn malformed() -> Fault {
    Fault::new("syntax error in pattern")
}

impl Pattern {
    /// Creates a pattern for the sources of `COPY` and `ADD`, with the rules of Go's `filepath.Match`.
    ///
    /// # Errors
    /// `syntax error in pattern`
    pub fn new(text: &str) -> Result<Self, Fault> {
        tokens(text, false).map(|tokens| Self(Kind::of(tokens)))
    }

    /// Creates a pattern in which `**` stands for any number of directories, as for `.dockerignore` and `--parents`.
    ///
    /// # Errors
    /// `syntax error in pattern`
    pub fn deep(text: &str) -> Result<Self, Fault> {
        tokens(text, true).map(|tokens| Self(Kind::of(tokens)))
    }

    /// Returns true if a path matches as a whole.
    #[must_use]
    pub fn matches(&self, path: &str) -> bool {
        match &self.0 {
            Kind::Exact(text) => text == path,
            Kind::Prefix(text) => path.starts_with(text),
            Kind::Suffix(text) => path.ends_with(text) || text.strip_prefix('/') == Some(path),
            Kind::Tokens(prefix, tokens) => path.starts_with(prefix) && search(tokens, path),
        }
    }

    /// Returns a pattern that matches only this text.
    #[must_use]
    pub fn literal(text: &str) -> String {
        let mut out = String::with_capacity(text.len());
        for c in text.chars() {
            if matches!(c, '*' | '?' | '[' | '\\') {
                out.push('\\');
            }
            out.push(c);
        }
        out
    }

    /// Returns true if a source of `COPY` or `ADD` contains wildcards.
    #[must_use]
    pub fn has_wildcards(text: &str) -> bool {
        let mut chars = text.chars();
        while let Some(c) = chars.next() {
            match c {
                '*' | '?' | '[' => return true,
                '\\' => _ = chars.next(),
                _ => {}
            }
        }
        false
    }
}

impl Kind {
    fn of(tokens: Vec<PatternToken>) -> Self {
        let text = |tokens: &[PatternToken]| -> Option<String> {
            let chars = tokens.iter().map(|t| if let PatternToken::Char(c) = t { Some(*c) } else { None });
            chars.collect()
        };
        if let Some(exact) = text(&tokens) {
            return Self::Exact(exact);
        }
        if let [before @ .., PatternToken::Rest] = &tokens[..]
            && let Some(prefix) = text(before)
        {
            return Self::Prefix(prefix);
        }
        if let [PatternToken::Directories, after @ ..] = &tokens[..]
            && let Some(suffix) = text(after)
        {
            return Self::Suffix(format!("/{suffix}"));
        }
        let prefix = tokens.iter().map_while(|t| if let PatternToken::Char(c) = t { Some(*c) } else { None }).collect();
        Self::Tokens(prefix, tokens)
    }
}

/// Splits a pattern. `deep` gives `**` its meaning; otherwise it equals `*`.
fn tokens(text: &str, deep: bool) -> Result<Vec<PatternToken>, Fault> {
    let mut out = Vec::new();
    let mut chars = text.chars().peekable();
    while let Some(c) = chars.next() {
        out.push(match c {
            '*' if deep && chars.next_if_eq(&'*').is_some() => {
                chars.next_if_eq(&'/');
                if chars.peek().is_none() { PatternToken::Rest } else { PatternToken::Directories }
            }
            '*' => PatternToken::Any,
            '?' => PatternToken::One,
            '[' => class(&mut chars)?,
            '\\' => PatternToken::Char(chars.next().ok_or_else(malformed)?),
            other => PatternToken::Char(other),
        });
    }
    Ok(out)
}

/// Reads a class of characters after its opening bracket.
fn class(chars: &mut Peekable<Chars<'_>>) -> Result<PatternToken, Fault> {
    let negated = chars.next_if_eq(&'^').is_some();
    let mut ranges = Vec::new();
    loop {
        if !ranges.is_empty() && chars.next_if_eq(&']').is_some() {
            return Ok(PatternToken::Class { negated, ranges });
        }
        let first = member(chars)?;
        let last = if chars.next_if_eq(&'-').is_some() { member(chars)? } else { first };
        ranges.push((first, last));
    }
}

/// Reads a character of a class.
fn member(chars: &mut Peekable<Chars<'_>>) -> Result<char, Fault> {
    match chars.next() {
        None | Some('-' | ']') => Err(malformed()),
        Some('\\') => chars.next().ok_or_else(malformed),
        Some(c) => Ok(c),
    }
}

/// Tries all ways to match the tokens at the same time, so the duration is limited by the product of both lengths. State `2n`
/// means that token `n` comes next; `2n + 1` means that it is a `**/` within a directory's name.
fn search(tokens: &[PatternToken], path: &str) -> bool {
    fn enter(states: &mut [bool], tokens: &[PatternToken], mut next: usize) {
        states[2 * next] = true;
        while matches!(tokens.get(next), Some(PatternToken::Any | PatternToken::Rest | PatternToken::Directories)) {
            next += 1;
            states[2 * next] = true;
        }
    }
    let mut now = vec![false; 2 * tokens.len() + 1];
    let mut then = now.clone();
    enter(&mut now, tokens, 0);
    for c in path.chars() {
        then.fill(false);
        for state in (0..now.len()).filter(|state| now[*state]) {
            let at = state / 2;
            match tokens.get(at) {
                Some(PatternToken::Char(expected)) if *expected == c => enter(&mut then, tokens, at + 1),
                Some(PatternToken::One) if c != '/' => enter(&mut then, tokens, at + 1),
                Some(PatternToken::Any) if c != '/' => enter(&mut then, tokens, at),
                Some(PatternToken::Rest) => enter(&mut then, tokens, at),
                Some(PatternToken::Class { negated, ranges })
                    if ranges.iter().any(|(a, z)| (a..=z).contains(&&c)) != *negated =>
                {
                    enter(&mut then, tokens, at + 1);
                }
                Some(PatternToken::Directories) => {
                    then[2 * at + 1] = true;
                    if c == '/' {
                        enter(&mut then, tokens, at + 1);
                    }
                }
                _ => {}
            }
        }
        std::mem::swap(&mut now, &mut then);
    }
    now[2 * tokens.len()]
}

/// Patterns of `.dockerignore` or `--exclude`, in order. The last one that matches a path decides.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Ignore(Vec<IgnoreRule>);

#[derive(Debug, Clone, PartialEq, Eq)]
struct IgnoreRule {
    text: String,
    pattern: Pattern,
    /// The rule begins with `!`: it includes files again.
    includes: bool,
}

/// Whether a file or directory is ignored, and the rules that lead to this.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct IgnoreVerdict {
    /// The file is left out.
    pub ignored: bool,
    matched: Vec<bool>,
}

impl Ignore {
    /// Reads a `.dockerignore` file.
    ///
    /// # Errors
    /// A pattern is malformed, or the file is not text.
    pub fn parse(text: &[u8]) -> Result<Self, Fault> {
        // A build reads several files, so the error names this one.
        Self::read(text).map_err(|fault| Fault::new(format!(".dockerignore: {}", fault.message)))
    }

    fn read(text: &[u8]) -> Result<Self, Fault> {
        let text = decode(text)?;
        let mut lines = Vec::new();
        for (number, line) in text.lines().filter(|(_, line)| !line.starts_with('#')) {
            text.check(number).map_err(|fault| Fault::new(format!("line {number}: {}", fault.message)))?;
            lines.push(line.trim());
        }
        let lines = lines.into_iter().filter(|line| !line.is_empty());
        Self::new(lines.map(|line| match line.strip_prefix('!') {
            Some(rest) => format!("!{}", from_root(rest.trim())),
            None => from_root(line),
        }))
    }

    /// Uses a list of patterns. They are relative to the root of the files.
    ///
    /// # Errors
    /// A pattern is malformed.
    pub fn new<T: AsRef<str>>(patterns: impl IntoIterator<Item = T>) -> Result<Self, Fault> {
        let mut rules = Vec::new();
        for text in patterns {
            let text = text.as_ref().trim();
            let (includes, bare) = text.strip_prefix('!').map_or((false, text), |rest| (true, rest));
            if bare.is_empty() {
                if includes {
                    return Err(Fault::new("illegal exclusion pattern: \"!\""));
                }
                continue;
            }
            let bare = clean(bare);
            let pattern = Pattern::deep(&bare).map_err(|fault| Fault::new(format!("{}: {text}", fault.message)))?;
            rules.push(IgnoreRule { text: bare, pattern, includes });
        }
        Ok(Self(rules))
    }

    /// Returns the patterns for another program, such as a client that selects the files itself.
    pub fn patterns(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(|rule| format!("{}{}", if rule.includes { "!" } else { "" }, rule.text))
    }

    /// Returns true if there are no patterns.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns true if a pattern with `!` includes files again.
    #[must_use]
    pub fn has_exceptions(&self) -> bool {
        self.0.iter().any(|rule| rule.includes)
    }

    /// Returns the verdict for a file, given that of its directory. The root has the default verdict. This is faster than
    /// [`Self::ignores`] for many files.
    #[must_use]
    pub fn judge(&self, path: &str, parent: &IgnoreVerdict) -> IgnoreVerdict {
        let mut verdict = IgnoreVerdict { ignored: false, matched: vec![false; self.0.len()] };
        for (at, rule) in self.0.iter().enumerate() {
            let inherited = parent.matched.get(at).copied().unwrap_or_default();
            // A rule that would not change the result is not compared.
            if inherited || (rule.includes == verdict.ignored && rule.pattern.matches(path)) {
                verdict.matched[at] = true;
                verdict.ignored = !rule.includes;
            }
        }
        verdict
    }

    /// Returns true if a file is excluded. The path is relative to the root of the files.
    #[must_use]
    pub fn ignores(&self, path: &str) -> bool {
        let ends = path.match_indices('/').map(|(at, _)| at).chain([path.len()]);
        ends.fold(IgnoreVerdict::default(), |parent, end| self.judge(&path[..end], &parent)).ignored
    }

    /// Returns true if files in an ignored directory may be included again, so that the directory must be read.
    #[must_use]
    pub fn may_include_in(&self, directory: &str) -> bool {
        let below = |text: &str| text.strip_prefix(directory).is_some_and(|rest| rest.starts_with('/'));
        self.0.iter().any(|rule| rule.includes && (Pattern::has_wildcards(&rule.text) || below(&rule.text)))
    }
}

/// Returns a pattern of `.dockerignore` relative to the root of the context: `/a`, `./a` and `a/` mean `a`.
fn from_root(pattern: &str) -> String {
    if pattern.is_empty() {
        return String::new();
    }
    let pattern = clean(pattern);
    pattern.strip_prefix('/').filter(|rest| !rest.is_empty()).map_or(pattern.clone(), str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcards_follow_gos_rules() {
        for (pattern, path, matches) in [
            ("*.txt", "a.txt", true),
            ("*.txt", "d/a.txt", false),
            ("*", "", true),
            ("**", "a/b", false),
            ("a?c", "abc", true),
            ("a?c", "a/c", false),
            ("a?", "aé", true),
            ("[a-c]x", "bx", true),
            ("[^a-c]x", "bx", false),
            ("[a\\-c]x", "-x", true),
            ("\\*", "*", true),
            ("\\*", "a", false),
            ("a*b*c", "axxbxxbc", true),
            ("a*b*c", "axxbxxb", false),
            ("*/b", "a/b", true),
        ] {
            assert_eq!(Pattern::new(pattern).expect(pattern).matches(path), matches, "{pattern} {path}");
        }
        for pattern in ["[", "[]", "[a", "[a-", "[-a]", "a\\", "[a-]"] {
            assert_eq!(Pattern::new(pattern).expect_err(pattern).message, "syntax error in pattern");
        }
        for text in ["[id]", "a*b?", "\\d", "plain"] {
            let pattern = Pattern::literal(text);
            assert!(Pattern::new(&pattern).expect(text).matches(text) && !Pattern::has_wildcards(&pattern), "{text}");
        }
        assert!(Pattern::has_wildcards("a*") && !Pattern::has_wildcards("a\\*") && !Pattern::has_wildcards("a]"));
    }

    #[test]
    fn two_stars_stand_for_directories() {
        for (pattern, matching, others) in [
            ("**/a", &["a", "b/a", "b/c/a"][..], &["ba", "a/b"][..]),
            ("a/**", &["a/b", "a/b/c"], &["a", "ab"]),
            ("a/**/b", &["a/b", "a/x/b", "a/x/y/b"], &["a/xb", "b"]),
            ("**/*.md", &["x.md", "a/x.md"], &["x.mdx"]),
            ("**", &["a", "a/b"], &[]),
            ("a*/**", &["ab/c", "a/b/c"], &["b/c"]),
            ("**/a*x**/b", &["a1x2x/b"], &["a1/b"]),
        ] {
            let compiled = Pattern::deep(pattern).expect(pattern);
            for path in matching {
                assert!(compiled.matches(path), "{pattern} {path}");
            }
            for path in others {
                assert!(!compiled.matches(path), "{pattern} {path}");
            }
        }
    }

    #[test]
    fn dockerignore_patterns_start_at_the_root() {
        let text = "\u{feff}# comment\n*.md\n**/*.log\r\n/a\n./b\nc/\n !a/keep \n\n";
        let ignore = Ignore::parse(text.as_bytes()).expect("valid");
        for path in ["x.md", "d/x.log", "a/file", "b", "c/d/e"] {
            assert!(ignore.ignores(path), "{path}");
        }
        for path in ["d/x.md", "a/keep", "a/keep/x", "e/c"] {
            assert!(!ignore.ignores(path), "{path}");
        }
        assert!(ignore.may_include_in("a") && !ignore.may_include_in("b"));
        assert_eq!(ignore.patterns().collect::<Vec<_>>(), ["*.md", "**/*.log", "a", "b", "c", "!a/keep"]);
    }

    #[test]
    fn the_last_matching_pattern_decides() {
        let ignore = Ignore::new(["*", "!src", "src/*.tmp", "!src/b.tmp"]).expect("valid");
        let ignored = ["x", "src", "src/a", "src/a.tmp", "src/b.tmp"].map(|path| ignore.ignores(path));
        assert_eq!(ignored, [true, false, false, true, false]);
        let directory = ignore.judge("src", &IgnoreVerdict::default());
        assert!(!directory.ignored && ignore.judge("src/a.tmp", &directory).ignored);
    }

    #[test]
    fn malformed_patterns_are_rejected() {
        for (text, expected) in [
            (&b"[\n"[..], ".dockerignore: syntax error in pattern: ["),
            (b"!\n", ".dockerignore: illegal exclusion pattern: \"!\""),
            (b"a\nb\xfc\n", ".dockerignore: line 2: the file is not UTF-8 text: save it as UTF-8"),
        ] {
            assert_eq!(Ignore::parse(text).expect_err("malformed").message, expected);
        }
    }
}
