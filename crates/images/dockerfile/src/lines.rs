//! Splits a Dockerfile into instructions: directives, comments, continued lines and heredocs.

use crate::fault::Fault;
use crate::flags::separate;
use crate::json::{ArgumentForm, form};
use crate::text::Text;
use crate::words::{Lexer, Quotes, Spent, Variables};

/// Max number of instructions. The longest known Dockerfiles have a few hundred.
const MAX_INSTRUCTIONS: usize = 10_000;

/// Comments at the start of the file that change how it is read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Directives {
    /// Character that continues lines and removes the meaning of the next character.
    pub(crate) escape: char,
    /// `# syntax=`, with its line.
    pub(crate) syntax: Option<(String, u32)>,
    /// `# check=`, with its line.
    pub(crate) check: Option<(String, u32)>,
}

impl Default for Directives {
    fn default() -> Self {
        Self { escape: '\\', syntax: None, check: None }
    }
}

/// An instruction as text.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Statement {
    /// The text without comments and line breaks.
    pub(crate) text: String,
    /// First and last line.
    pub(crate) lines: (u32, u32),
    /// Comments directly above.
    pub(crate) comments: Vec<String>,
    pub(crate) heredocs: Vec<Heredoc>,
    /// An empty line follows a line that continues.
    pub(crate) has_gap: bool,
}

/// Text that follows an instruction.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Heredoc {
    /// Word that ends the text.
    pub(crate) name: String,
    /// Variables are expanded, because the word is not quoted.
    pub(crate) expands: bool,
    /// Tabs at the start of lines are removed (`<<-`).
    pub(crate) strips_tabs: bool,
    /// The text with the tabs.
    pub(crate) text: String,
}

impl Heredoc {
    /// Reads a word such as `<<EOF`, `<<-"EOF"` or `3<<EOF`.
    pub(crate) fn of(word: &str) -> Option<Self> {
        let rest = word.trim_start_matches(|c: char| c.is_ascii_digit()).strip_prefix("<<")?;
        let (strips_tabs, rest) = rest.strip_prefix('-').map_or((false, rest), |rest| (true, rest));
        if rest.is_empty() || rest.contains('<') {
            return None;
        }
        let read = |quotes| {
            let lexer = Lexer { quotes, keeps_unknown: true, ..Lexer::new('\\') };
            lexer.expand(rest, &Variables::default(), &Spent::default()).ok()
        };
        let (bare, quoted) = (read(Quotes::Remove)?, read(Quotes::Keep)?);
        let [name] = &bare.words[..] else { return None };
        Some(Self { name: name.clone(), expands: bare.text == quoted.text, strips_tabs, text: String::new() })
    }

    /// Returns the text. With `<<-`, removes the tabs at the start of lines.
    pub(crate) fn content(&self) -> String {
        if self.strips_tabs {
            return self.text.split_inclusive('\n').map(|line| line.trim_start_matches('\t')).collect();
        }
        self.text.clone()
    }
}

/// Returns the arguments of an instruction that may announce heredocs.
fn with_heredocs(statement: &str) -> Option<&str> {
    let (mut name, mut arguments) = name_and_arguments(statement);
    if name.eq_ignore_ascii_case("ONBUILD") {
        (name, arguments) = name_and_arguments(arguments);
    }
    let allowed = ["ADD", "COPY", "RUN"].iter().any(|allowed| name.eq_ignore_ascii_case(allowed));
    let is_candidate = allowed && arguments.contains("<<") && !matches!(form(separate(arguments).1), ArgumentForm::Strings(_));
    is_candidate.then_some(arguments)
}

/// Splits `<< EOF …` into the operator and the rest, which begins with the word.
fn spaced_operator(text: &str) -> Option<(&str, &str)> {
    let after = text.trim_start_matches(|c: char| c.is_ascii_digit()).strip_prefix("<<")?;
    let after = after.strip_prefix('-').unwrap_or(after);
    let word = after.trim_start();
    let end = word.find(char::is_whitespace).unwrap_or(word.len());
    let is_word = end > 0 && !word[..end].contains(['<', '(', ')', ';', '&', '|']);
    (is_word && word.len() < after.len()).then(|| (&text[..text.len() - after.len()], word))
}

/// Removes the spaces in `<< EOF`, so that the operator and the word of a heredoc are one word everywhere. `$((1 << 2))` is not
/// changed.
fn close_up(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    let mut quote = None;
    let mut starts_word = true;
    let mut depth = 0usize;
    while let Some(c) = rest.chars().next() {
        if starts_word
            && depth == 0
            && let Some((operator, word)) = spaced_operator(rest)
        {
            out.push_str(operator);
            (rest, starts_word) = (word, false);
            continue;
        }
        out.push(c);
        rest = &rest[c.len_utf8()..];
        match (c, quote) {
            ('\\', None | Some('"')) => {
                if let Some(next) = rest.chars().next() {
                    out.push(next);
                    rest = &rest[next.len_utf8()..];
                }
            }
            ('"' | '\'', None) => quote = Some(c),
            (_, Some(open)) if c == open => quote = None,
            ('(', None) => depth += 1,
            (')', None) => depth = depth.saturating_sub(1),
            _ => {}
        }
        starts_word = quote.is_none() && c.is_whitespace();
    }
    out
}

/// Returns the heredocs that an instruction announces.
fn announced(statement: &str) -> Vec<Heredoc> {
    let Some(arguments) = with_heredocs(statement) else { return Vec::new() };
    let lexer = Lexer { quotes: Quotes::Keep, keeps_escapes: true, keeps_unknown: true, ..Lexer::new('\\') };
    let words = lexer.expand(arguments, &Variables::default(), &Spent::default()).map(|expanded| expanded.words);
    words.unwrap_or_default().iter().filter_map(|word| Heredoc::of(word)).collect()
}

/// Splits an instruction at the first space.
pub(crate) fn name_and_arguments(statement: &str) -> (&str, &str) {
    let statement = statement.trim();
    statement.split_once(char::is_whitespace).map_or((statement, ""), |(name, rest)| (name, rest.trim_start()))
}

/// Removes the escape character at the end of a line that continues.
fn continued(line: &str, escape: char) -> Option<&str> {
    let rest = line.trim_end_matches([' ', '\t']).strip_suffix(escape)?;
    // Two escape characters stand for one.
    (!rest.ends_with(escape)).then_some(rest)
}

/// Reads `# name=value`.
fn directive(line: &str) -> Option<(String, &str)> {
    let (name, value) = line.strip_prefix('#')?.split_once('=')?;
    let (name, value) = (name.trim().to_ascii_lowercase(), value.trim());
    (["syntax", "escape", "check"].contains(&name.as_str()) && !value.is_empty()).then_some((name, value))
}

impl Directives {
    /// Reads the directives, which precede everything else. Returns the number of their lines.
    fn read(text: &Text) -> Result<(Self, usize), Fault> {
        let (mut out, mut escape_line, mut count) = (Self::default(), None, 0);
        for (number, line) in text.lines() {
            // A script may start with the name of its interpreter.
            if number == 1 && line.starts_with("#!") {
                count += 1;
                continue;
            }
            let Some((name, value)) = directive(line.trim()) else { break };
            count += 1;
            let place = match name.as_str() {
                "syntax" => &mut out.syntax,
                "check" => &mut out.check,
                _ => &mut escape_line,
            };
            if place.replace((value.to_owned(), number)).is_some() {
                return Err(Fault::new(format!("only one {name} parser directive can be used")).at((number, number)));
            }
        }
        if let Some((value, line)) = escape_line {
            out.escape = match value.as_str() {
                "\\" => '\\',
                "`" => '`',
                other => {
                    let why = format!("invalid escape token '{other}' does not match ` or \\");
                    return Err(Fault::new(why).at((line, line)));
                }
            };
        }
        Ok((out, count))
    }
}

/// Splits a Dockerfile into its instructions.
pub(crate) fn statements(text: &Text) -> Result<(Directives, Vec<Statement>), Fault> {
    let (directives, skipped) = Directives::read(text)?;
    let mut lines = text.lines().skip(skipped);
    let mut out = Vec::new();
    let mut comments = Vec::new();
    while let Some((first, line)) = lines.next() {
        let line = line.trim_start();
        if let Some(comment) = line.strip_prefix('#') {
            comments.push(comment.trim().to_owned());
            continue;
        }
        if line.trim_end().is_empty() {
            comments.clear();
            continue;
        }
        text.check(first)?;
        let mut statement =
            Statement { lines: (first, first), comments: std::mem::take(&mut comments), ..Statement::default() };
        let mut part = Some(line.trim_end_matches('\r'));
        while let Some(line) = part.take() {
            let Some(rest) = continued(line, directives.escape) else {
                statement.text.push_str(line);
                break;
            };
            statement.text.push_str(rest);
            // Comments and empty lines do not end the instruction.
            for (number, line) in lines.by_ref() {
                statement.lines.1 = number;
                let trimmed = line.trim();
                if trimmed.is_empty() {
                    statement.has_gap = true;
                } else if !trimmed.starts_with('#') {
                    text.check(number)?;
                    part = Some(line.trim_end_matches('\r'));
                    break;
                }
            }
        }
        if statement.text.trim().is_empty() {
            continue;
        }
        if with_heredocs(&statement.text).is_some() {
            statement.text = close_up(&statement.text);
        }
        for mut heredoc in announced(&statement.text) {
            let mut similar = None;
            let complete = lines.by_ref().any(|(number, line)| {
                statement.lines.1 = number;
                let end = if heredoc.strips_tabs { line.trim_start_matches('\t') } else { line };
                if end.trim_end_matches('\r') == heredoc.name {
                    return true;
                }
                if similar.is_none() && line.trim() == heredoc.name {
                    similar = Some(number);
                }
                heredoc.text.push_str(line);
                heredoc.text.push('\n');
                false
            });
            if !complete {
                let cause =
                    similar.map(|line| format!(": line {line} has spaces beside {:?}", heredoc.name)).unwrap_or_default();
                return Err(Fault::new(format!("unterminated heredoc{cause}")).at(statement.lines));
            }
            statement.heredocs.push(heredoc);
        }
        // Comments within an instruction are dropped, but those in a heredoc belong to it.
        if !statement.heredocs.is_empty() {
            (statement.lines.0..=statement.lines.1).try_for_each(|line| text.check(line))?;
        }
        out.push(statement);
        if out.len() > MAX_INSTRUCTIONS {
            return Err(Fault::new(format!("the Dockerfile has more than {MAX_INSTRUCTIONS} instructions")));
        }
    }
    Ok((directives, out))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::text::decode;

    fn read(text: &str) -> Vec<Statement> {
        statements(&decode(text.as_bytes()).expect("decodes")).expect(text).1
    }

    fn fault(text: &str) -> (String, Option<(u32, u32)>) {
        let fault = statements(&decode(text.as_bytes()).expect("decodes")).expect_err(text);
        (fault.message, fault.lines)
    }

    #[test]
    fn directives_count_only_at_the_start() {
        let directives = |text: &str| statements(&decode(text.as_bytes()).expect("decodes")).expect(text).0;
        let found = directives("# Syntax = docker/dockerfile:1 \n#check=skip=all;error=true\n# escape=`\nRUN x");
        assert_eq!(found.escape, '`');
        assert_eq!(found.syntax, Some(("docker/dockerfile:1".to_owned(), 1)));
        assert_eq!(found.check, Some(("skip=all;error=true".to_owned(), 2)));
        for text in ["# comment\n# escape=`", "\n# escape=`", "FROM a\n# escape=`", "# other=1\n# escape=`"] {
            assert_eq!(directives(text).escape, '\\', "{text}");
        }
        assert_eq!(directives("#!/usr/bin/env x\n# escape=`").escape, '`');
        assert_eq!(fault("# escape=x"), ("invalid escape token 'x' does not match ` or \\".to_owned(), Some((1, 1))));
        assert_eq!(fault("#syntax=a\n#syntax=b"), ("only one syntax parser directive can be used".to_owned(), Some((2, 2))));
    }

    #[test]
    fn comments_and_empty_lines_in_an_instruction_are_dropped() {
        let found = read("# about x\n  RUN a \\  \n  # comment \\\n\n  && b # text\nRUN c\\\\\n\\\nRUN d");
        let texts: Vec<&str> = found.iter().map(|s| s.text.as_str()).collect();
        assert_eq!(texts, ["RUN a   && b # text", "RUN c\\\\", "RUN d"]);
        assert_eq!(
            (found[0].lines, found[0].has_gap, found[0].comments.as_slice()),
            ((2, 5), true, &["about x".to_owned()][..])
        );
        assert_eq!((found[2].lines, found[2].has_gap), ((7, 8), false));
        assert_eq!(read("RUN a \\\n"), [Statement { text: "RUN a ".to_owned(), lines: (1, 1), ..Statement::default() }]);
    }

    #[test]
    fn heredocs_belong_to_their_instruction() {
        let found = read("COPY <<a <<-\"b\" /x/\n1\na\n\t2\n\tb\nRUN <<'E' cat\n# $x\nE\nCMD <<x\n");
        assert_eq!(found.len(), 3);
        let [a, b] = &found[0].heredocs[..] else { panic!("{found:?}") };
        assert_eq!((a.name.as_str(), a.expands, a.text.as_str()), ("a", true, "1\n"));
        assert_eq!((b.name.as_str(), b.expands, b.content().as_str()), ("b", false, "2\n"));
        assert_eq!((found[0].lines, found[1].lines), ((1, 5), (6, 8)));
        assert_eq!(found[1].heredocs[0].text, "# $x\n");
        assert_eq!(read("ONBUILD RUN <<E\nx\nE\n")[0].heredocs.len(), 1);
    }

    #[test]
    fn spaces_may_follow_the_operator_of_a_heredoc() {
        for (text, shown, content) in [
            ("RUN << EOF\necho a\nEOF\n", "RUN <<EOF", "echo a\n"),
            ("RUN <<-  'EOF' cat\n\ta\n\tEOF\n", "RUN <<-'EOF' cat", "a\n"),
            ("RUN cat << \\\n EOF\na\nEOF\n", "RUN cat <<EOF", "a\n"),
            ("COPY << a /x\n1\na\n", "COPY <<a /x", "1\n"),
        ] {
            let found = read(text);
            assert_eq!((found.len(), found[0].text.as_str()), (1, shown));
            assert_eq!(found[0].heredocs[0].content(), content);
        }
    }

    #[test]
    fn other_uses_of_angle_brackets_are_no_heredocs() {
        for text in [
            "RUN cat <<<x",
            "RUN echo $((1 << 2))",
            "RUN echo $(( a << b ))",
            "RUN [\"cat\", \"<< E\"]",
            "RUN echo '<<E'",
            "RUN echo 'a << E'",
            "RUN cat <<",
            "ENV a=<<E",
        ] {
            assert_eq!((&read(text)[0].heredocs[..], read(text)[0].text.as_str()), (&[][..], text));
        }
        assert_eq!(fault("FROM a\nRUN <<E\nx"), ("unterminated heredoc".to_owned(), Some((2, 3))));
        assert_eq!(fault("RUN <<E\nx\n E\nE \n").0, "unterminated heredoc: line 3 has spaces beside \"E\"");
    }

    #[test]
    fn carriage_returns_do_not_belong_to_instructions() {
        let found = read("FROM a\nRUN b \\\r\n c\r\nRUN <<E\r\nx\nE\r\n");
        assert_eq!(found.iter().map(|s| s.text.as_str()).collect::<Vec<_>>(), ["FROM a", "RUN b  c", "RUN <<E"]);
    }

    #[test]
    fn damaged_lines_are_reported_where_they_matter() {
        let read = |bytes: &[u8]| statements(&decode(bytes).expect("decodes")).map_err(|fault| fault.lines);
        assert!(read(b"# caf\xe9\nRUN a \\\n# \xe9\n b").is_ok());
        assert_eq!(read(b"RUN a\nRUN \xe9").expect_err("damaged"), Some((2, 2)));
        assert_eq!(read(b"RUN <<E\n# \xe9\nE\n").expect_err("damaged"), Some((2, 2)));
    }

    #[test]
    fn instructions_are_limited() {
        assert!(fault(&"RUN x\n".repeat(MAX_INSTRUCTIONS + 1)).0.contains("more than 10000 instructions"));
    }
}
