//! Type information of Docker's client that JSON does not contain: field order, timestamps, durations and binary data.

use std::collections::HashMap;
use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::de::{DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::Value;

use super::list::go_json;
use super::order::ordered;
use super::time;
use crate::template::Types;

/// Timestamp fields of swarm objects.
const TIMESTAMPS: &[&str] = &["CreatedAt", "UpdatedAt", "StartedAt", "CompletedAt", "Timestamp"];
/// Duration fields of swarm objects, in nanoseconds.
const DURATIONS: &[&str] = &[
    "Delay",
    "Monitor",
    "Window",
    "StopGracePeriod",
    "Interval",
    "Timeout",
    "StartPeriod",
    "StartInterval",
    "NodeCertExpiry",
    "HeartbeatPeriod",
];

/// Type information for one API response.
#[derive(Debug)]
pub struct Typed {
    /// Original field order of each object, keyed by its sorted field names.
    orders: HashMap<Vec<String>, Vec<String>>,
    /// True if the response is a swarm object.
    swarm: bool,
}

impl Typed {
    /// Collects the type information of a response from its text and the parsed value.
    #[must_use]
    pub fn of(text: &str, value: &Value) -> Self {
        let mut orders = HashMap::new();
        let swarm = value["Version"]["Index"].is_u64();
        let text = if swarm { ordered(text) } else { text.to_owned() };
        // The text has already been parsed, so it is valid JSON. Objects beyond the parser's depth limit are printed in
        // alphabetical order.
        let _ = FieldOrders(&mut orders).deserialize(&mut serde_json::Deserializer::from_str(&text));
        Self { orders, swarm }
    }

    fn write(&self, value: &Value, out: &mut String) {
        match value {
            Value::Object(map) => {
                let keys: Vec<String> = map.keys().cloned().collect();
                out.push('{');
                for (i, key) in self.orders.get(&keys).unwrap_or(&keys).iter().enumerate() {
                    if i > 0 {
                        out.push(',');
                    }
                    *out += &go_json(&Value::from(key.as_str()));
                    out.push(':');
                    self.write(&map[key], out);
                }
                out.push('}');
            }
            Value::Array(all) => {
                out.push('[');
                for (i, one) in all.iter().enumerate() {
                    if i > 0 {
                        out.push(',');
                    }
                    self.write(one, out);
                }
                out.push(']');
            }
            other => *out += &go_json(other),
        }
    }
}

impl Types for Typed {
    fn json(&self, value: &Value) -> String {
        let mut out = String::new();
        self.write(value, &mut out);
        out
    }

    fn printed(&self, field: &str, value: &Value) -> Option<Value> {
        if !self.swarm {
            return None;
        }
        match value {
            Value::String(at) if TIMESTAMPS.contains(&field) => Some(time::go(time::parse(at)?).into()),
            Value::Number(n) if DURATIONS.contains(&field) => Some(skep_units::duration::format(n.as_i64()?).into()),
            Value::String(bytes) if field == "Data" => Some(STANDARD.decode(bytes).ok()?.into()),
            _ => None,
        }
    }
}

/// Records the field order of every object. The JSON parser limits the depth.
struct FieldOrders<'a>(&'a mut HashMap<Vec<String>, Vec<String>>);

impl<'de> DeserializeSeed<'de> for FieldOrders<'_> {
    type Value = ();
    fn deserialize<D: Deserializer<'de>>(self, d: D) -> Result<(), D::Error> {
        d.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for FieldOrders<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_bool<E>(self, _: bool) -> Result<(), E> {
        Ok(())
    }

    fn visit_i64<E>(self, _: i64) -> Result<(), E> {
        Ok(())
    }

    fn visit_u64<E>(self, _: u64) -> Result<(), E> {
        Ok(())
    }

    fn visit_f64<E>(self, _: f64) -> Result<(), E> {
        Ok(())
    }

    fn visit_str<E>(self, _: &str) -> Result<(), E> {
        Ok(())
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut all: A) -> Result<(), A::Error> {
        while all.next_element_seed(FieldOrders(self.0))?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        let mut order = Vec::new();
        while let Some(key) = map.next_key::<String>()? {
            order.push(key);
            map.next_value_seed(FieldOrders(self.0))?;
        }
        let mut sorted = order.clone();
        sorted.sort();
        self.0.entry(sorted).or_insert(order);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::list;

    fn show(format: &str, text: &str) -> String {
        let value: Value = serde_json::from_str(text).unwrap();
        list::apply_typed(&list::parse(format).unwrap(), &value, &Typed::of(text, &value)).unwrap()
    }

    const SERVICE: &str = r#"{"ID":"x","Version":{"Index":7},"CreatedAt":"2026-11-30T15:11:46.6799Z",
        "Spec":{"Name":"web","Labels":{"b":"<"},"Data":"b25lCg==","UpdateConfig":{"Parallelism":1,"Delay":1500000000}}}"#;

    #[test]
    fn json_keeps_field_order() {
        let spec = "{\"Name\":\"web\",\"Labels\":{\"b\":\"\\u003c\"},\
                    \"UpdateConfig\":{\"Parallelism\":1,\"Delay\":1500000000},\"Data\":\"b25lCg==\"}";
        assert_eq!(show("{{json .Spec}}", SERVICE), spec);
        assert_eq!(
            show("{{json .CreatedAt}} {{json .Spec.UpdateConfig.Delay}}", SERVICE),
            "\"2026-11-30T15:11:46.6799Z\" 1500000000"
        );
    }

    #[test]
    fn timestamps_durations_and_bytes_are_printed_as_by_go() {
        assert_eq!(show("{{.CreatedAt}}", SERVICE), "2026-11-30 15:11:46.6799 +0000 UTC");
        assert_eq!(show("{{.Spec.UpdateConfig.Delay}}", SERVICE), "1.5s");
        assert_eq!(show("{{with .Spec.UpdateConfig}}{{.Delay}}{{end}}", SERVICE), "1.5s");
        assert_eq!(show("{{.Spec.Data}}", SERVICE), "[111 110 101 10]");
        assert_eq!(show("{{printf \"%s|%v\" .Spec.Data .CreatedAt}}", SERVICE), "one\n|2026-11-30 15:11:46.6799 +0000 UTC");
        // The timestamps of a container are strings, because a container is not a swarm object.
        assert_eq!(show("{{.State.StartedAt}}", r#"{"State":{"StartedAt":"2026-01-01T00:00:00Z"}}"#), "2026-01-01T00:00:00Z");
    }
}
