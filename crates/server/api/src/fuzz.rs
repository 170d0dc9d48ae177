//! Entry points for the fuzzer: parsers of untrusted input that are private to this crate.

use crate::fields::JsonFields;
use crate::filters::Filters;
use crate::schema::SERVICE_SPEC;

/// Parses filters and applies them to an object with a name and a label.
pub fn filters(text: &str) {
    let known = ["name", "label", "label!", "dangling", "until"];
    if let Ok(filters) = Filters::parse(Some(text), &known) {
        let labels = [("a".to_owned(), "b".to_owned())].into();
        let _ = (filters.any("name", |n| n == "web"), filters.labels("label", &labels), filters.labels("label!", &labels));
        let _ = filters.flag("dangling");
    }
}

/// Parses the body of `POST /services/create`.
pub fn service(text: &[u8]) {
    if let Ok(value) = serde_json::from_slice::<serde_json::Value>(text) {
        let _ = JsonFields::new(value, &SERVICE_SPEC).and_then(crate::swarm::spec_read::service);
    }
}
