//! JSON arrays that are too large to build as values.

use serde_json::Value;

/// The text of an array that is written element by element. A list of a thousand containers has a hundred thousand values, whose memory the
/// allocator would not return.
#[derive(Debug, Default)]
pub(crate) struct ArrayText {
    text: Vec<u8>,
    has_elements: bool,
}

impl ArrayText {
    /// Adds an element.
    pub(crate) fn push(&mut self, element: Value) {
        self.text.push(if self.has_elements { b',' } else { b'[' });
        self.has_elements = true;
        // Writing a value to memory cannot fail.
        let _ = serde_json::to_writer(&mut self.text, &element);
    }

    /// Returns the number of bytes that were not taken yet.
    pub(crate) fn size(&self) -> usize {
        self.text.len()
    }

    /// Removes and returns the text so far.
    pub(crate) fn take(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.text)
    }

    /// Returns the remaining text.
    #[must_use]
    pub(crate) fn end(mut self) -> Vec<u8> {
        self.text.extend_from_slice(if self.has_elements { b"]" } else { b"[]" });
        self.text
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[tokio::test]
    async fn long_lists_are_complete() {
        for count in [0, 1, 1046, 1047, 2000] {
            let items: Vec<String> = (0..count).map(|number| format!("{number:1000}")).collect();
            let body = crate::body::many_rows(items.clone(), |item| json!(item)).into_body();
            assert_eq!(axum::body::to_bytes(body, usize::MAX).await.expect("a body"), json!(items).to_string());
        }
    }

    #[test]
    fn arrays_are_written_element_by_element() {
        let mut text = ArrayText::default();
        text.push(json!({"b": 1, "a": ["\n"]}));
        text.push(json!(null));
        assert_eq!(text.end(), br#"[{"a":["\n"],"b":1},null]"#);
        assert_eq!(ArrayText::default().end(), b"[]");
    }
}
