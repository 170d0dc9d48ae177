//! Texts from other programs, such as their error output, prepared for terminals and chat messages.

/// Replaces control characters by spaces, so that the text is one line and cannot send commands to a terminal.
#[must_use]
pub fn printable(text: &str) -> String {
    text.replace(char::is_control, " ")
}

/// Returns a [`printable`] text with at most `max` characters. A longer one loses its middle: errors name the operation first, and the cause
/// last.
#[must_use]
pub fn brief(text: &str, max: usize) -> String {
    let text = printable(text);
    let length = text.chars().count();
    if length <= max {
        return text;
    }
    let start = max / 3;
    let end = text.chars().skip(length - (max - start).saturating_sub(1));
    text.chars().take(start).chain(['…']).chain(end).take(max).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_texts_keep_their_start_and_their_end() {
        assert_eq!(brief("\x1b[31mred\r\n\u{9b}", 20), " [31mred   ");
        assert_eq!(brief("öpen a very long path: denied", 15), "öpen …h: denied");
        for max in 0..12 {
            assert_eq!(brief("ten létters", max).chars().count(), max);
        }
    }
}
