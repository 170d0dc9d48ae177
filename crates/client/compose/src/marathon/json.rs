//! Reads JSON as people save it, and turns the result of a conversion into a YAML tree.

use serde_json::{Deserializer, Value};

use super::Remark;
use crate::encoding::decode;
use crate::limits;
use crate::node::{self, YamlNode, mapping};
use crate::report::SourcePosition;

/// Parses a file. Several values in a row, as `cat` and `jq` write them, become a list.
pub(super) fn parse(bytes: &[u8]) -> Result<Value, Remark> {
    if bytes.len() > limits::FILE_BYTES {
        return Err(Remark::new("", &format!("the file has more than {} bytes: convert each group alone", limits::FILE_BYTES)));
    }
    let text = decode(&"".into(), bytes).map_err(|e| Remark::new(&format!("line {}", e.position.line), &e.text))?;
    let values: Result<Vec<Value>, _> = Deserializer::from_slice(&strict(text.as_bytes())).into_iter().collect();
    let mut values = values.map_err(|error| {
        let line = text.lines().nth(error.line().saturating_sub(1)).unwrap_or_default();
        let is_template = ["${", "{{", "{%", "<%", "__"].iter().any(|mark| line.contains(mark));
        let advice = if is_template { ": if this is a template, fill in its placeholders first" } else { "" };
        Remark::new("", &format!("invalid JSON: {error}{advice}"))
    })?;
    Ok(if values.len() == 1 { values.remove(0) } else { Value::Array(values) })
}

/// Replaces comments, trailing commas and the invisible characters of pasted text by spaces, so that errors keep their position.
fn strict(text: &[u8]) -> Vec<u8> {
    let mut out = text.to_vec();
    let mut at = 0;
    let mut comma = None;
    while let Some(rest @ [first, ..]) = text.get(at..) {
        let ignored = match rest {
            [b'/', b'/', ..] | [b'#', ..] => rest.iter().take_while(|byte| !matches!(byte, b'\n' | b'\r')).count(),
            [b'/', b'*', inner @ ..] => inner.windows(2).position(|pair| pair == b"*/").map_or(rest.len(), |end| end + 4),
            // A byte order mark, and a no-break space.
            [0xef, 0xbb, 0xbf, ..] => 3,
            [0xc2, 0xa0, ..] => 2,
            _ => usize::from(first.is_ascii_whitespace()),
        };
        if ignored > 0 {
            out[at..at + ignored].iter_mut().filter(|byte| **byte != b'\n').for_each(|byte| *byte = b' ');
            at += ignored;
            continue;
        }
        if let (Some(comma), b']' | b'}') = (comma, first) {
            out[comma] = b' ';
        }
        comma = (*first == b',').then_some(at);
        at += if *first == b'"' { string_length(rest) } else { 1 };
    }
    out
}

/// Returns the length of the string at the start of a text, with its quotes.
fn string_length(text: &[u8]) -> usize {
    let mut at = 1;
    while let Some(byte) = text.get(at).filter(|byte| **byte != b'"') {
        at += if *byte == b'\\' { 2 } else { 1 };
    }
    at + 1
}

/// Converts a value. Fields that are null are left out.
pub(super) fn to_yaml(value: &Value, at: &SourcePosition) -> YamlNode {
    let value = match value {
        Value::Null => node::Value::Null,
        Value::Bool(is_set) => node::Value::Bool(*is_set),
        Value::Number(number) => number.as_i64().map_or_else(|| node::Value::Str(number.to_string()), node::Value::Int),
        Value::String(text) => node::Value::Str(text.clone()),
        Value::Array(items) => node::Value::List(items.iter().map(|item| to_yaml(item, at)).collect()),
        Value::Object(fields) => {
            let present = fields.iter().filter(|(_, value)| !value.is_null());
            return mapping(at, present.map(|(key, value)| (key.clone(), to_yaml(value, at))));
        }
    };
    YamlNode::new(at, value)
}
