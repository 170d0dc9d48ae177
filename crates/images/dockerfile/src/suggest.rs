//! Suggestions for misspelled words.

use skep_units::typos;

use crate::fault::Fault;

/// Words that differ in at least this number of letters are not similar.
const MIN_DIFFERENCE: usize = 3;

/// Returns the option that is most similar to a word.
pub(crate) fn similar<'a>(word: &str, options: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let others = options.into_iter().filter(|option| *option != word).map(|option| (typos(word, option), option));
    others.filter(|(typos, _)| *typos < MIN_DIFFERENCE).min_by_key(|(typos, _)| *typos).map(|(_, option)| option)
}

/// Appends `(did you mean …?)` to an error if a similar word exists.
pub(crate) fn suggest<'a>(message: String, word: &str, options: impl IntoIterator<Item = &'a str>) -> Fault {
    match similar(word, options) {
        Some(option) => Fault::new(format!("{message} (did you mean {option}?)")),
        None => Fault::new(message),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn similar_words_are_suggested() {
        let options = ["FROM", "RUN", "COPY"];
        assert_eq!(similar("FORM", options), Some("FROM"));
        assert_eq!(similar("RUNN", options), Some("RUN"));
        assert_eq!(similar("BOGUS", options), None);
        assert_eq!(similar("RUN", ["RUN"]), None, "the word itself");
        assert_eq!(suggest("x".to_owned(), "COPI", options).message, "x (did you mean COPY?)");
    }
}
