//! JSON values from literals, for the API and its clients.
//!
//! The macro of `serde_json` expands to an allocation, a conversion and their error handling for each field, and Skep has thousands of
//! fields. [`json!`] has the same syntax and results, but only lists the fields for one function. That function is optimised for speed,
//! while its callers are optimised for size.

#![forbid(unsafe_code)]

use serde::Serialize;
use serde_json::Value;

/// Returns a [`Value`]: `json!({"Name": name, "Ports": [80, 443], "Labels": {}, (key): null})`. Values are borrowed. A key that is no
/// literal or variable needs parentheses.
#[macro_export]
macro_rules! json {
    ($($all:tt)+) => {{ $crate::build(&$crate::part!($($all)+)) }};
}

/// Describes one value.
#[doc(hidden)]
#[macro_export]
macro_rules! part {
    (null) => { $crate::Literal::Null };
    ([$($all:tt)*]) => { $crate::Literal::Array(&$crate::elements!([] $($all)*)) };
    ({$($all:tt)*}) => { $crate::Literal::Object(&$crate::members!([] $($all)*)) };
    ($other:expr) => { $crate::Literal::of(&$other) };
}

/// Describes the elements of an array, one at a time. The brackets contain those that are done.
#[doc(hidden)]
#[macro_export]
macro_rules! elements {
    ([$($done:tt)*]) => { [$($done)*] };
    ([$($done:tt)*] $next:tt $(, $($rest:tt)*)?) => { $crate::elements!([$($done)* $crate::part!($next),] $($($rest)*)?) };
    ([$($done:tt)*] $next:expr $(, $($rest:tt)*)?) => { $crate::elements!([$($done)* $crate::part!($next),] $($($rest)*)?) };
}

/// The same for the members of an object.
#[doc(hidden)]
#[macro_export]
macro_rules! members {
    ([$($done:tt)*]) => { [$($done)*] };
    ([$($done:tt)*] $key:tt: $next:tt $(, $($rest:tt)*)?) => {
        $crate::members!([$($done)* (&$key[..], $crate::part!($next)),] $($($rest)*)?)
    };
    ([$($done:tt)*] $key:tt: $next:expr $(, $($rest:tt)*)?) => {
        $crate::members!([$($done)* (&$key[..], $crate::part!($next)),] $($($rest)*)?)
    };
}

/// A value that can be converted without knowing its type.
#[doc(hidden)]
pub trait Convert {
    fn convert(&self) -> Value;
}

impl<T: Serialize> Convert for T {
    fn convert(&self) -> Value {
        // Fails only for maps whose keys are neither texts nor numbers.
        serde_json::to_value(self).unwrap_or_default()
    }
}

/// The argument of [`json!`].
#[doc(hidden)]
pub enum Literal<'a> {
    Null,
    Other(&'a dyn Convert),
    Array(&'a [Literal<'a>]),
    Object(&'a [(&'a str, Literal<'a>)]),
}

impl<'a> Literal<'a> {
    #[inline(always)]
    pub fn of<T: Serialize>(value: &'a T) -> Self {
        Self::Other(value)
    }
}

#[doc(hidden)]
#[must_use]
pub fn build(literal: &Literal<'_>) -> Value {
    match literal {
        Literal::Null => Value::Null,
        Literal::Other(value) => value.convert(),
        Literal::Array(all) => all.iter().map(build).collect(),
        Literal::Object(all) => {
            let mut object = serde_json::Map::new();
            object.extend(all.iter().map(|(key, value)| ((*key).to_owned(), build(value))));
            Value::Object(object)
        }
    }
}

/// The text of an array that is written element by element. A list of a thousand containers has a hundred thousand values, whose memory the
/// allocator would not return.
#[derive(Debug, Default)]
pub struct ArrayText(Vec<u8>);

impl ArrayText {
    /// Adds an element.
    #[inline(never)]
    pub fn push(&mut self, element: Value) {
        self.0.push(if self.0.is_empty() { b'[' } else { b',' });
        // Writing a value to memory cannot fail.
        let _ = serde_json::to_writer(&mut self.0, &element);
    }

    /// Returns the whole text.
    #[must_use]
    pub fn end(mut self) -> Vec<u8> {
        self.0.extend_from_slice(if self.0.is_empty() { b"[]" } else { b"]" });
        self.0
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    /// Compares the result with that of `serde_json`.
    macro_rules! same {
        ($($all:tt)+) => { assert_eq!(json!($($all)+), serde_json::json!($($all)+)) };
    }

    #[test]
    fn results_are_those_of_serde_json() {
        let (name, labels, none) = ("web".to_owned(), BTreeMap::from([(1, "a")]), None::<u8>);
        let key = name.as_str();
        same!(null);
        same!(-1.5);
        same!(name);
        same!([]);
        same!({});
        same!([null, true, [1, [2]], {"a": none}, -3, name.len() + 1,]);
        same!({"z": 1, "Name": name, key: labels, (format!("{name}s")): [{}], "z": if none.is_some() { 2 } else { 3 }, "n": null,});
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
