//! Comparison of a misspelled word with a known one, for suggestions.

/// Max length of the words to compare, in characters. Names of commands, options and time zones are shorter, and the cost grows with the
/// square of the length.
const MAX_LENGTH: usize = 64;

/// Returns the number of letters to change, insert or remove, and of neighbours to swap, to turn one word into the other. Letters that
/// differ only in their ASCII case are equal. Longer words than users type are never similar: the result is `usize::MAX`.
#[must_use]
pub fn typos(a: &str, b: &str) -> usize {
    let [a, b] = [a, b].map(|word| word.chars().take(MAX_LENGTH + 1).map(|c| c.to_ascii_lowercase()).collect::<Vec<char>>());
    if a.len().max(b.len()) > MAX_LENGTH {
        return usize::MAX;
    }
    // `rows[i][j]` is the distance between the first `i` letters of `a` and the first `j` letters of `b`.
    let mut rows: Vec<Vec<usize>> = vec![(0..=b.len()).collect()];
    for i in 1..=a.len() {
        let mut row = vec![i];
        for j in 1..=b.len() {
            let changed = rows[i - 1][j - 1] + usize::from(a[i - 1] != b[j - 1]);
            let mut least = changed.min(row[j - 1] + 1).min(rows[i - 1][j] + 1);
            if i > 1 && j > 1 && a[i - 1] == b[j - 2] && a[i - 2] == b[j - 1] {
                least = least.min(rows[i - 2][j - 2] + 1);
            }
            row.push(least);
        }
        rows.push(row);
    }
    rows[a.len()][b.len()]
}

/// Max difference between a name and a suggestion.
const MAX_TYPOS: usize = 3;

/// Returns the known name that is most similar to an unknown one, if it differs in a few letters only.
#[must_use]
pub fn closest<'a>(name: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let all = known.into_iter().map(|known| (typos(name, known), known));
    all.min().filter(|(typos, _)| *typos <= MAX_TYPOS).map(|(_, known)| known)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn differences_are_counted() {
        for (a, b, expected) in [
            ("", "", 0),
            ("", "ab", 2),
            ("web", "web", 0),
            ("Web", "wEB", 0),
            ("wbe", "web", 1),
            ("kitten", "sitting", 3),
            ("Zürich", "zurich", 1),
        ] {
            assert_eq!((typos(a, b), typos(b, a)), (expected, expected), "{a} {b}");
        }
    }

    #[test]
    fn long_words_are_not_compared() {
        let long = "a".repeat(MAX_LENGTH);
        assert_eq!(typos(&long, &long[1..]), 1);
        assert_eq!(typos(&"a".repeat(1 << 20), &long), usize::MAX);
    }

    #[test]
    fn similar_names_are_found() {
        let known = ["Europe/Berlin", "Europe/Dublin"];
        assert_eq!(closest("europe/berln", known), Some("Europe/Berlin"));
        assert_eq!((closest("Mars", known), closest(&"x".repeat(1000), known)), (None, None));
    }
}
