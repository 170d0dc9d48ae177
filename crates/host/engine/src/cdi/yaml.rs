//! Reads the YAML and JSON files of CDI into JSON values.

use saphyr_parser::{Event, Parser, ScalarStyle};
use serde_json::{Map, Value};

/// Max depth of lists and mappings. The format needs 6.
const MAX_DEPTH: usize = 32;

/// A list or mapping that has not been read completely.
enum OpenNode {
    List(Vec<Value>),
    Map(Map<String, Value>, Option<String>),
}

/// Parses the first document. Fields without a value are left out.
///
/// # Errors
/// Returns the reason for invalid files, and for those with aliases.
pub(super) fn parse(text: &str) -> Result<Value, String> {
    let mut open: Vec<OpenNode> = Vec::new();
    for event in Parser::new_from_str(text) {
        let (event, span) = event.map_err(|e| format!("line {}: {}", e.marker().line(), e.info()))?;
        let line = span.start.line();
        let done = match event {
            Event::Scalar(text, style, ..) => scalar(&text, style),
            Event::SequenceStart(..) | Event::MappingStart(..) if open.len() == MAX_DEPTH => {
                return Err(format!("line {line}: nested deeper than {MAX_DEPTH} levels"));
            }
            Event::SequenceStart(..) => {
                open.push(OpenNode::List(Vec::new()));
                continue;
            }
            Event::MappingStart(..) => {
                open.push(OpenNode::Map(Map::new(), None));
                continue;
            }
            Event::SequenceEnd | Event::MappingEnd => match open.pop() {
                Some(OpenNode::List(items)) => Value::Array(items),
                Some(OpenNode::Map(map, _)) => Value::Object(map),
                None => continue,
            },
            Event::Alias(_) => return Err(format!("line {line}: aliases are not supported")),
            _ => continue,
        };
        match open.last_mut() {
            None => return Ok(done),
            Some(OpenNode::List(items)) => items.push(done),
            Some(OpenNode::Map(map, key)) => match key.take() {
                None => *key = Some(done.as_str().map_or_else(|| done.to_string(), str::to_owned)),
                Some(_) if done.is_null() => {}
                Some(name) => drop(map.insert(name, done)),
            },
        }
    }
    Err("the file is empty".to_owned())
}

fn scalar(text: &str, style: ScalarStyle) -> Value {
    if style != ScalarStyle::Plain {
        return Value::from(text);
    }
    // File modes are octal numbers.
    let octal = text.strip_prefix("0o").or_else(|| text.strip_prefix('0')).and_then(|t| i64::from_str_radix(t, 8).ok());
    match text {
        "" | "~" | "null" => Value::Null,
        "true" => Value::Bool(true),
        "false" => Value::Bool(false),
        _ => octal.or_else(|| text.parse().ok()).map_or_else(|| Value::from(text), Value::from),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn yaml_and_json_become_the_same_value() {
        let yaml = "a:\n  - b: 0660\n    c: \"1\"\n    d:\ne: {f: [-2, x y]}\n";
        let value = json!({"a": [{"b": 0o660, "c": "1"}], "e": {"f": [-2, "x y"]}});
        assert_eq!(parse(yaml), Ok(value.clone()));
        assert_eq!(parse(&value.to_string()), Ok(value));
    }

    #[test]
    fn unusable_files_are_explained() {
        assert_eq!(parse(""), Err("the file is empty".to_owned()));
        assert_eq!(parse("a: &x 1\nb: *x\n"), Err("line 2: aliases are not supported".to_owned()));
        assert_eq!(parse(&"[".repeat(40)), Err("line 1: nested deeper than 32 levels".to_owned()));
        assert!(parse("a: [1\nb: 2").is_err_and(|e| e.starts_with("line ")));
    }
}
