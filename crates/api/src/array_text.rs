//! JSON arrays that are too large to build as values.

use serde_json::Value;

/// The text of an array that is written element by element. A list of a thousand containers has a hundred thousand values, whose memory the
/// allocator would not return.
#[derive(Debug, Default)]
pub(crate) struct ArrayText(Vec<u8>);

impl ArrayText {
    /// Adds an element.
    pub(crate) fn push(&mut self, element: Value) {
        self.0.push(if self.0.is_empty() { b'[' } else { b',' });
        // Writing a value to memory cannot fail.
        let _ = serde_json::to_writer(&mut self.0, &element);
    }

    /// Returns the whole text.
    #[must_use]
    pub(crate) fn end(mut self) -> Vec<u8> {
        self.0.extend_from_slice(if self.0.is_empty() { b"[]" } else { b"]" });
        self.0
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn arrays_are_written_element_by_element() {
        let mut text = ArrayText::default();
        text.push(json!({"b": 1, "a": ["\n"]}));
        text.push(json!(null));
        assert_eq!(text.end(), br#"[{"a":["\n"],"b":1},null]"#);
        assert_eq!(ArrayText::default().end(), b"[]");
    }
}
