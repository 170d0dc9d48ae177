//! Field-by-field access to JSON objects in requests. Fields that Docker supports and Skep does not are rejected by name.

use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use crate::error::{ApiError, Handled};
use crate::schema::{Schema, UNKNOWN};

/// An object whose fields are removed as they are read.
#[derive(Debug)]
pub(crate) struct JsonFields {
    map: Map<String, Value>,
    schema: &'static Schema,
    path: String,
}

/// True for values that mean "unset": zero, empty, absent, and -1, which some Docker clients send.
fn is_zero(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(b) => !b,
        Value::Number(n) => n.as_f64().is_some_and(|n| n == 0.0 || n == -1.0),
        Value::String(s) => s.is_empty() || s == "default",
        Value::Array(a) => a.iter().all(is_zero),
        Value::Object(o) => o.values().all(is_zero),
    }
}

/// True if a list of names separated by spaces contains the name in any case.
fn contains(names: &str, name: &str) -> bool {
    names.split_whitespace().any(|n| n.eq_ignore_ascii_case(name))
}

/// Returns the value of a key in any case.
fn find<'a>(map: &'a Map<String, Value>, key: &str) -> Option<&'a Value> {
    map.iter().find(|(found, _)| found.eq_ignore_ascii_case(key)).map(|(_, value)| value)
}

impl JsonFields {
    /// Reads the root object of a request. Null counts as an empty object.
    ///
    /// # Errors
    /// Returns 400 if the value is not an object, and 501 if it has an unsupported field with a value other than the default.
    pub(crate) fn new(value: Value, schema: &'static Schema) -> Handled<Self> {
        Self::at(value, schema, "")
    }

    pub(crate) fn at(value: Value, schema: &'static Schema, path: &str) -> Handled<Self> {
        let map = match value {
            Value::Object(map) => map,
            Value::Null => Map::new(),
            other => {
                let name = if path.is_empty() { "the body" } else { path };
                return Err(ApiError::invalid(format!("invalid JSON: {name} must be an object, not {}", kind(&other))));
            }
        };
        // Readers resolve this in different ways, so an authorization plugin could approve another value than the one that
        // takes effect.
        let mut names = std::collections::BTreeSet::new();
        if let Some(twice) = map.keys().find(|key| !names.insert(key.to_ascii_lowercase())) {
            return Err(ApiError::invalid(format!("invalid JSON: the field {twice} is given twice, in upper and lower case")));
        }
        let fields = Self { map, schema, path: path.to_owned() };
        match fields.map.iter().find(|(key, value)| contains(schema.unsupported, key) && !is_zero(value)) {
            Some((key, value)) => {
                let mut text = value.to_string();
                text.truncate(text.char_indices().nth(80).map_or(text.len(), |(at, _)| at));
                Err(ApiError::unbuilt(format!("{} = {text}", fields.full(key))))
            }
            None => Ok(fields),
        }
    }

    /// Returns the path of a field for error texts.
    pub(crate) fn full(&self, key: &str) -> String {
        if self.path.is_empty() { key.to_owned() } else { format!("{}.{key}", self.path) }
    }

    fn peek(&self, key: &str) -> Option<&Value> {
        find(&self.map, key)
    }

    /// True if a field is present and not null. It can still be read.
    pub(crate) fn contains(&self, key: &str) -> bool {
        self.peek(key).is_some_and(|value| !value.is_null())
    }

    /// Returns a text without removing the field. Any other value counts as empty.
    pub(crate) fn text(&self, key: &str) -> &str {
        self.peek(key).and_then(Value::as_str).unwrap_or_default()
    }

    /// Returns the keys in a map of a nested object whose values are empty lists or null, in their order. Nothing is taken.
    pub(crate) fn empty_lists(&self, object: &str, key: &str) -> Vec<String> {
        let lists =
            self.peek(object).and_then(Value::as_object).and_then(|nested| find(nested, key)).and_then(Value::as_object);
        let is_empty = |value: &Value| value.is_null() || value.as_array().is_some_and(Vec::is_empty);
        let mut keys: Vec<String> =
            lists.into_iter().flatten().filter(|(_, list)| is_empty(list)).map(|(key, _)| key.clone()).collect();
        keys.sort();
        keys
    }

    pub(crate) fn raw(&mut self, key: &str) -> Option<Value> {
        // Go's decoder ignores the case of keys, and so does Docker.
        let exact = self.map.remove(key);
        exact.or_else(|| {
            let found = self.map.keys().find(|k| k.eq_ignore_ascii_case(key)).cloned()?;
            self.map.remove(&found)
        })
    }

    /// Returns the fields that have not been read.
    pub(crate) fn into_remaining(self) -> Map<String, Value> {
        self.map
    }

    /// Returns the schema of a field that contains objects.
    fn nested(&self, key: &str) -> &'static Schema {
        let found = self.schema.objects.iter().find(|(name, _)| *name == key).map(|(_, schema)| *schema);
        debug_assert!(found.is_some(), "the schema lacks the object {}", self.full(key));
        found.unwrap_or(&UNKNOWN)
    }

    /// Reads a field. Returns the default if it is absent or null.
    pub(crate) fn get<T: DeserializeOwned + Default>(&mut self, key: &str) -> Handled<T> {
        Ok(self.option(key)?.unwrap_or_default())
    }

    /// Reads a field. Returns `None` if it is absent or null.
    pub(crate) fn option<T: DeserializeOwned>(&mut self, key: &str) -> Handled<Option<T>> {
        debug_assert!(contains(self.schema.supported, key), "the schema lacks the field {}", self.full(key));
        self.value(key)
    }

    fn value<T: DeserializeOwned>(&mut self, key: &str) -> Handled<Option<T>> {
        match self.raw(key) {
            None | Some(Value::Null) => Ok(None),
            Some(value) => {
                let what = kind(&value);
                serde_json::from_value(value).map(Some).map_err(|e| ApiError::invalid(unreadable(what, &self.full(key), &e)))
            }
        }
    }

    /// Reads an unsigned number that clients send as a signed one. -1 counts as zero.
    pub(crate) fn number(&mut self, key: &str) -> Handled<u64> {
        unsigned(self.get(key)?, || self.full(key))
    }

    /// Reads a nested object. An absent object counts as an empty one.
    pub(crate) fn object(&mut self, key: &str) -> Handled<JsonFields> {
        let (schema, full) = (self.nested(key), self.full(key));
        JsonFields::at(self.raw(key).unwrap_or(Value::Null), schema, &full)
    }

    /// Reads a nested object. Returns `None` if it is absent or null.
    pub(crate) fn object_option(&mut self, key: &str) -> Handled<Option<JsonFields>> {
        let (schema, full) = (self.nested(key), self.full(key));
        match self.raw(key) {
            None | Some(Value::Null) => Ok(None),
            Some(value) => JsonFields::at(value, schema, &full).map(Some),
        }
    }

    /// Reads a list of objects.
    pub(crate) fn objects(&mut self, key: &str) -> Handled<Vec<JsonFields>> {
        let (schema, full) = (self.nested(key), self.full(key));
        let list: Vec<Value> = self.value(key)?.unwrap_or_default();
        list.into_iter().map(|v| JsonFields::at(v, schema, &full)).collect()
    }

    /// Reads a map of objects in the order of its keys.
    pub(crate) fn object_map(&mut self, key: &str) -> Handled<Vec<(String, JsonFields)>> {
        let (schema, full) = (self.nested(key), self.full(key));
        let map: std::collections::BTreeMap<String, Value> = self.value(key)?.unwrap_or_default();
        map.into_iter().map(|(k, v)| Ok((k, JsonFields::at(v, schema, &full)?))).collect()
    }

    /// Reads a map whose values are lists of objects, in the order of its keys.
    pub(crate) fn object_lists(&mut self, key: &str) -> Handled<Vec<(String, Vec<JsonFields>)>> {
        let (schema, full) = (self.nested(key), self.full(key));
        let map: std::collections::BTreeMap<String, Option<Vec<Value>>> = self.value(key)?.unwrap_or_default();
        let read = |list: Option<Vec<Value>>| -> Handled<Vec<JsonFields>> {
            list.unwrap_or_default().into_iter().map(|v| JsonFields::at(v, schema, &full)).collect()
        };
        map.into_iter().map(|(k, list)| Ok((k, read(list)?))).collect()
    }
}

pub(crate) fn kind(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "a boolean",
        Value::Number(_) => "a number",
        Value::String(_) => "a string",
        Value::Array(_) => "an array",
        Value::Object(_) => "an object",
    }
}

/// Returns the error text for a value of the wrong type.
pub(crate) fn unreadable(kind: &str, path: &str, error: &serde_json::Error) -> String {
    format!("invalid JSON: cannot read {kind} as {path}: {error}")
}

/// Converts a number that clients send as a signed one. -1 counts as zero.
pub(crate) fn unsigned<P: std::fmt::Display>(number: i64, path: impl FnOnce() -> P) -> Handled<u64> {
    match number {
        -1 => Ok(0),
        n => u64::try_from(n).map_err(|_| ApiError::invalid(format!("{} must not be negative: {n}", path()))),
    }
}

/// Parses an address or subnet. Returns `None` if the text is empty.
pub(crate) fn parse_address<T: std::str::FromStr>(kind: &str, text: &str) -> Handled<Option<T>> {
    if text.is_empty() {
        return Ok(None);
    }
    text.parse().map(Some).map_err(|_| ApiError::invalid(format!("invalid {kind} address: {text}: unable to parse IP")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    static INNER: Schema = Schema { supported: "D", objects: &[], unsupported: "E" };
    static OUTER: Schema = Schema { supported: "A B", objects: &[("C", &INNER)], unsupported: "F" };

    #[test]
    fn unsupported_fields_are_rejected_by_name_and_unknown_ones_ignored() {
        let read = |value| JsonFields::new(value, &OUTER);
        let mut fields =
            read(json!({"A": 1, "b": "x", "C": {"e": 2}, "F": [0, null], "G": 3})).expect("F is unset, G is unknown");
        assert_eq!(fields.get::<u64>("A").expect("number"), 1);
        assert_eq!(fields.get::<String>("B").expect("any case"), "x");
        assert!(fields.object("C").expect_err("unsupported").0.message.contains("C.e = 2"));
        assert!(read(json!({"f": true})).expect_err("unsupported in any case").0.message.contains("f = true"));
        assert!(read(json!([])).is_err());
        assert!(read(json!({"A": 1, "a": 2})).expect_err("twice").0.message.contains("the field a is given twice"));
        assert!(read(json!({"A": "x"})).expect("an object").get::<u64>("A").is_err());
    }
}
