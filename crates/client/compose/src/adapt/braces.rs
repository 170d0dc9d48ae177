//! `{{` in variables and labels, which is text in Compose, and begins a placeholder in a swarm.

use super::section;
use crate::node::{Value, YamlNode};

/// Label of a service whose value is `{{`. Templates have no escape, but nodes of every release can insert a label.
pub const BRACES_LABEL: &str = "com.skep.braces";
/// Starts of the swarm's placeholders, which keep their meaning.
const PLACEHOLDERS: [&str; 4] = [".Service.", ".Node.", ".Task.", "index .Service."];

/// Returns a template that yields this text in a service with [`BRACES_LABEL`].
#[must_use]
pub fn escape_braces(text: &str) -> String {
    let mut parts = text.split("{{");
    let mut escaped = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        escaped.push_str("{{");
        if !PLACEHOLDERS.iter().any(|start| part.trim_start().starts_with(*start)) {
            escaped.extend(["index .Service.Labels \"", BRACES_LABEL, "\"}}"]);
        }
        escaped.push_str(part);
    }
    escaped
}

pub(super) fn adapt(root: &mut YamlNode) {
    for (_, service) in root.services_mut() {
        let mut has_escapes = false;
        for key in ["environment", "labels"] {
            for (_, entry) in service.get_mut(key).and_then(YamlNode::map_mut).into_iter().flatten() {
                let Value::Str(text) = &mut entry.node.value else { continue };
                let escaped = escape_braces(text);
                has_escapes |= escaped != *text;
                *text = escaped;
            }
        }
        if has_escapes {
            let value = YamlNode::text(&service.at, "{{");
            section(section(service, "deploy"), "labels").set(BRACES_LABEL, value);
        }
    }
}
