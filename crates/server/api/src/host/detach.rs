//! Detach keys: the key sequence with which a user leaves an attached terminal while the process keeps running.

use crate::error::{ApiError, Handled};

/// Ctrl-P, Ctrl-Q.
const DEFAULT: [u8; 2] = [16, 17];

/// Searches the input of a terminal for the detach keys.
#[derive(Debug)]
pub(crate) struct DetachKeys {
    keys: Vec<u8>,
    /// Number of keys that the last input ended with. They are held back until it is clear that the sequence is not complete.
    held: usize,
}

impl DetachKeys {
    /// Parses a sequence such as `ctrl-a,b`. An empty text means the default.
    pub(crate) fn parse(text: &str) -> Handled<Self> {
        let keys = if text.is_empty() {
            DEFAULT.to_vec()
        } else {
            let invalid = || ApiError::invalid(format!("Invalid detach keys ({text}) provided"));
            text.split(',').map(key).collect::<Option<_>>().ok_or_else(invalid)?
        };
        Ok(Self { keys, held: 0 })
    }

    /// Returns the input without the detach keys, and true if it contains the whole sequence. Input after the sequence is dropped.
    pub(crate) fn filter(&mut self, input: &[u8]) -> (Vec<u8>, bool) {
        let mut output = Vec::with_capacity(input.len() + self.held);
        for byte in input {
            if *byte != self.keys[self.held] {
                output.extend(&self.keys[..self.held]);
                self.held = 0;
            }
            if *byte != self.keys[self.held] {
                output.push(*byte);
                continue;
            }
            self.held += 1;
            if self.held == self.keys.len() {
                return (output, true);
            }
        }
        (output, false)
    }
}

/// Returns the code of a key: a single character, `DEL`, or `ctrl-` with a letter or one of `@[\]^_`.
fn key(name: &str) -> Option<u8> {
    match name.as_bytes() {
        [one] => Some(*one),
        b"DEL" => Some(127),
        [b'c', b't', b'r', b'l', b'-', key @ (b'a'..=b'z')] => Some(key - b'a' + 1),
        [b'c', b't', b'r', b'l', b'-', key @ (b'@' | b'['..=b'_')] => Some(key - b'@'),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detach_keys_are_found_across_inputs() {
        let mut keys = DetachKeys::parse("").expect("the default");
        assert_eq!(keys.filter(b"ls\x10"), (b"ls".to_vec(), false));
        assert_eq!(keys.filter(b"x\x10\x10"), (b"\x10x\x10".to_vec(), false), "an incomplete sequence reaches the process");
        assert_eq!(keys.filter(b"\x11rest"), (Vec::new(), true));
        let mut keys = DetachKeys::parse("ctrl-a,b,ctrl-]").expect("valid keys");
        assert_eq!(keys.filter(b"\x01b\x1d"), (Vec::new(), true));
    }

    #[test]
    fn invalid_detach_keys_are_rejected() {
        for text in ["ctrl-A,a", "a,,b", "nonsense", "ctrl-"] {
            let error = DetachKeys::parse(text).expect_err("invalid").0.message;
            assert_eq!(error, format!("Invalid detach keys ({text}) provided"));
        }
    }
}
