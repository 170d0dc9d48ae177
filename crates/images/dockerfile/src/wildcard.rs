//! Wildcards in substitutions such as `${version%.*}` and `${version//./-}`.

/// Max number of comparisons in one value. Usual values need a few hundred.
const MAX_WORK: usize = 5_000_000;

/// The end of a value from which `#` and `%` remove text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TrimmedEnd {
    Start,
    End,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum WildcardToken {
    Char(char),
    One,
    Any,
}

fn tokens(pattern: &str) -> Result<Vec<WildcardToken>, String> {
    let mut out = Vec::new();
    let mut chars = pattern.chars();
    while let Some(c) = chars.next() {
        out.push(match c {
            '*' => WildcardToken::Any,
            '?' => WildcardToken::One,
            '\\' => match chars.next() {
                // The last two have a special meaning in the substitution, not in the pattern.
                Some(c @ ('*' | '?' | '\\' | '}' | '/')) => WildcardToken::Char(c),
                other => {
                    let escape: String = ['\\'].into_iter().chain(other).collect();
                    return Err(format!("invalid pattern ({pattern}) in substitution: invalid escape '{escape}'"));
                }
            },
            c => WildcardToken::Char(c),
        });
    }
    Ok(out)
}

/// Returns the length of the shortest or longest match at the start of a text.
fn matching(tokens: &[WildcardToken], text: &[char], longest: bool, work: &mut usize) -> Result<Option<usize>, String> {
    // Positions that the tokens so far can reach, in ascending order.
    let mut reached = vec![0];
    for token in tokens {
        match token {
            WildcardToken::Char(expected) => {
                reached.retain(|at| text.get(*at) == Some(expected));
                reached.iter_mut().for_each(|at| *at += 1);
            }
            WildcardToken::One => {
                reached.retain(|at| *at < text.len());
                reached.iter_mut().for_each(|at| *at += 1);
            }
            WildcardToken::Any => reached = reached.first().map_or_else(Vec::new, |first| (*first..=text.len()).collect()),
        }
        *work += reached.len() + 1;
        if *work > MAX_WORK {
            return Err("the value is too long for a pattern".to_owned());
        }
        if reached.is_empty() {
            break;
        }
    }
    Ok(if longest { reached.last() } else { reached.first() }.copied())
}

/// Removes the shortest or longest match of a pattern from an end of a value.
pub(crate) fn strip(value: &str, pattern: &str, end: TrimmedEnd, longest: bool) -> Result<String, String> {
    let mut tokens = tokens(pattern)?;
    let mut text: Vec<char> = value.chars().collect();
    if end == TrimmedEnd::End {
        tokens.reverse();
        text.reverse();
    }
    let length = matching(&tokens, &text, longest, &mut 0)?.unwrap_or(0);
    let mut rest = text.split_off(length);
    if end == TrimmedEnd::End {
        rest.reverse();
    }
    Ok(rest.into_iter().collect())
}

/// Replaces the first or all matches of a pattern.
pub(crate) fn replace(value: &str, pattern: &str, new: &str, all: bool) -> Result<String, String> {
    let tokens = tokens(pattern)?;
    let text: Vec<char> = value.chars().collect();
    let (mut out, mut at, mut work) = (String::new(), 0, 0);
    while at <= text.len() {
        let length = matching(&tokens, &text[at..], true, &mut work)?;
        if length.is_some() {
            out.push_str(new);
            work += new.len();
        }
        // An empty match is before a character, which is kept.
        let skipped = length.unwrap_or(0).max(1);
        if length.unwrap_or(0) == 0 {
            out.extend(text.get(at));
        }
        at += skipped;
        if length.is_some() && !all {
            out.extend(text.get(at..).unwrap_or_default());
            break;
        }
        // A match at the end of the text is only possible if the text is empty or the pattern is.
        if at == text.len() && !tokens.is_empty() {
            break;
        }
    }
    Ok(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_removed_from_both_ends() {
        for (value, pattern, end, longest, rest) in [
            ("1.2.3", ".*", TrimmedEnd::End, false, "1.2"),
            ("1.2.3", ".*", TrimmedEnd::End, true, "1"),
            ("a/b/c", "*/", TrimmedEnd::Start, false, "b/c"),
            ("a/b/c", "*/", TrimmedEnd::Start, true, "c"),
            ("xxyy", "*x*y", TrimmedEnd::Start, false, "y"),
            ("a***yy*", "\\**\\*", TrimmedEnd::End, true, "a"),
            ("???y", "?\\?", TrimmedEnd::Start, false, "?y"),
            ("abc", "x", TrimmedEnd::Start, true, "abc"),
            ("abc", "", TrimmedEnd::End, true, "abc"),
            ("äöü", "?", TrimmedEnd::End, false, "äö"),
        ] {
            assert_eq!(strip(value, pattern, end, longest).as_deref(), Ok(rest), "{value} {pattern}");
        }
    }

    #[test]
    fn matches_are_replaced() {
        for (value, pattern, new, all, result) in [
            ("1.2.3", ".", "-", false, "1-2.3"),
            ("1.2.3", ".", "-", true, "1-2-3"),
            ("/foo*/*/*.txt", "\\*/", ".", true, "/foo..*.txt"),
            ("/a/foo/b/c.txt", "/?/", "/", true, "/foo/c.txt"),
            ("abc", "b*", "", true, "a"),
            ("abc", "x", "y", true, "abc"),
            ("xxyy", "", "ww", false, "wwxxyy"),
            ("ab", "", "-", true, "-a-b-"),
            ("", "*", "x", true, "x"),
        ] {
            assert_eq!(replace(value, pattern, new, all).as_deref(), Ok(result), "{value} {pattern}");
        }
    }

    #[test]
    fn invalid_and_expensive_patterns_fail() {
        let error = strip("a", "\\x", TrimmedEnd::Start, true).expect_err("escape");
        assert_eq!(error, "invalid pattern (\\x) in substitution: invalid escape '\\x'");
        assert!(strip("a", "\\", TrimmedEnd::Start, true).is_err());
        assert!(
            strip(&"a".repeat(1_000_000), &"*a".repeat(1000), TrimmedEnd::Start, true).expect_err("slow").contains("too long")
        );
    }
}
