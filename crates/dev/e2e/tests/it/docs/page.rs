//! Extracts commands and their expected output from a page of the documentation.
//!
//! | Fence | Meaning |
//! |---|---|
//! | `sh` | every line is a command |
//! | `console` | a command follows `$ ` or `HOST$ `; the other lines are its output |
//!
//! In output, `…` stands for any text, and the number of spaces does not matter. Blocks of other languages are ignored.

/// Any text, in expected output.
const ANY: char = '…';

/// A command that a page shows.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Step {
    /// Page and line, for messages.
    pub(crate) place: String,
    /// Host on which the command is typed. Empty if the page has only one host.
    pub(crate) host: String,
    /// The command, with continuation lines and here-documents.
    pub(crate) command: String,
    /// Lines that its output must contain, in this order.
    pub(crate) output: Vec<String>,
}

/// Returns the word that ends the here-document of a command line.
fn heredoc(line: &str) -> Option<&str> {
    let (_, rest) = line.split_once("<<")?;
    rest.split_whitespace().next().map(|word| word.trim_matches('\''))
}

/// Splits `node1$ command` into host and command.
fn prompt(line: &str) -> Option<(&str, &str)> {
    let (host, command) = line.split_once("$ ")?;
    host.chars().all(|c| c.is_ascii_alphanumeric()).then_some((host, command))
}

/// Returns all commands of a page, in order.
pub(crate) fn steps(page: &str, text: &str) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    let mut lines = (1..).zip(text.lines());
    while let Some((_, fence)) = lines.next() {
        let console = match fence.trim() {
            "```sh" => false,
            "```console" => true,
            text if text.starts_with("```") => {
                lines.by_ref().find(|(_, line)| line.trim() == "```");
                continue;
            }
            _ => continue,
        };
        let indent = fence.len() - fence.trim_start().len();
        while let Some((number, line)) = lines.next().filter(|(_, line)| line.trim() != "```") {
            let line = line.get(indent..).unwrap_or_default();
            let (host, first) = match prompt(line) {
                Some(typed) if console => typed,
                None if console => {
                    if !line.trim().is_empty()
                        && let Some(step) = steps.last_mut()
                    {
                        step.output.push(line.trim().to_owned());
                    }
                    continue;
                }
                _ if line.is_empty() || line.starts_with('#') => continue,
                _ => ("", line),
            };
            let mut command = first.to_owned();
            let end = heredoc(first);
            let mut last = first;
            while last.ends_with('\\') || end.is_some_and(|end| last != end) {
                let Some((_, next)) = lines.next() else { break };
                last = next.get(indent..).unwrap_or_default();
                command.push('\n');
                command.push_str(last);
            }
            steps.push(Step { place: format!("{page}:{number}"), host: host.to_owned(), command, output: Vec::new() });
        }
    }
    steps
}

/// True if a line of output matches the line on the page.
fn is_like(expected: &str, actual: &str) -> bool {
    let words = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
    let (expected, actual) = (words(expected), words(actual));
    let parts: Vec<&str> = expected.split(ANY).collect();
    let [first, between @ .., last] = parts.as_slice() else { return expected == actual };
    let Some(mut rest) = actual.strip_prefix(first) else { return false };
    for part in between {
        let Some(at) = rest.find(part) else { return false };
        rest = &rest[at + part.len()..];
    }
    rest.ends_with(last)
}

/// Returns the first expected line that is missing in the output, which must contain them in this order.
pub(crate) fn missing<'a>(expected: &'a [String], output: &str) -> Option<&'a str> {
    let mut lines = output.lines();
    expected.iter().map(String::as_str).find(|line| !lines.any(|actual| is_like(line, actual)))
}

#[test]
fn pages_become_commands_with_output() {
    let page = "# A\n```sh\n# comment\na \\\n  b\n\ncat > f <<'EOF'\nx\nEOF\n```\n```json\nno\n```\n\
                ```console\nnode1$ a | b\nID …   x\n\n$ c\n```\n";
    let found = steps("a.md", page);
    let short: Vec<_> = found.iter().map(|s| (s.place.as_str(), s.host.as_str(), s.command.as_str())).collect();
    let expected = [
        ("a.md:4", "", "a \\\n  b"),
        ("a.md:7", "", "cat > f <<'EOF'\nx\nEOF"),
        ("a.md:15", "node1", "a | b"),
        ("a.md:18", "", "c"),
    ];
    assert_eq!(short, expected);
    assert_eq!(found[2].output, ["ID …   x"]);
    assert_eq!(missing(&found[2].output, "first\nID 12  x"), None);
    assert_eq!(missing(&found[2].output, "ID 12 y"), Some("ID …   x"));
    assert!(is_like("a … b", "a 1 b") && is_like("…", "anything") && !is_like("a", "a b"));
}
