//! Shows the lines of a Dockerfile to which an error or a finding belongs.

use std::fmt::Write;

use crate::text::decode;

/// Lines to show around those of the error. There are more if the error has only one line.
const BESIDE: (u32, u32) = (2, 4);
const RULE: &str = "--------------------\n";

/// Returns the given lines of a Dockerfile with the lines around them, in Docker's format. Returns an empty text if the file
/// does not have these lines.
#[must_use]
pub fn excerpt(text: &[u8], name: &str, marked: &[(u32, u32)]) -> String {
    let Ok(text) = decode(text) else { return String::new() };
    let lines: Vec<&str> = text.lines().map(|(_, line)| line).collect();
    let count = u32::try_from(lines.len()).unwrap_or(u32::MAX);
    let first = marked.iter().map(|(first, _)| *first).min().unwrap_or(0);
    let last = marked.iter().map(|(_, last)| *last).max().unwrap_or(0).min(count);
    if first == 0 || first > last {
        return String::new();
    }
    let (mut from, mut to) = (first, last);
    let mut more = if first == last { BESIDE.1 } else { BESIDE.0 };
    // Each pass adds a line before and a line after. Like in Docker, it counts one more than it adds.
    while more > 0 {
        let before = u32::from(from > 1);
        let after = u32::from(to < count);
        (from, to) = (from - before, to + after);
        more = more.saturating_sub(1 + before + after);
    }
    let mut out = format!("{name}:{first}\n{RULE}");
    for (number, line) in (1..).zip(&lines).filter(|(number, _)| (from..=to).contains(number)) {
        let mark = if marked.iter().any(|(first, last)| (*first..=*last).contains(&number)) { ">>>" } else { "   " };
        // Writing to a string cannot fail.
        let _ = writeln!(out, " {number:3} | {mark} {}", line.trim_end());
    }
    out + RULE
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_marked_and_have_neighbours() {
        let text = b"FROM a\nRUN b\nRUN c \\\r\n d\nRUN e\nRUN f\nRUN g\n";
        assert_eq!(
            excerpt(text, "Dockerfile", &[(2, 2)]),
            "Dockerfile:2\n--------------------\n   1 |     FROM a\n   2 | >>> RUN b\n   3 |     RUN c \\\n   4 |      d\n\
             --------------------\n"
        );
        let marks = |lines| excerpt(text, "", &[lines]).lines().filter(|line| line.contains(">>>")).count();
        assert_eq!((marks((3, 4)), marks((7, 9)), marks((0, 0)), marks((8, 9))), (2, 1, 0, 0));
    }
}
