//! Names of services, nodes and tasks.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::text;

/// Names of services and nodes, by ID.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Names {
    services: BTreeMap<String, String>,
    nodes: BTreeMap<String, String>,
}

impl Names {
    /// Returns the names of the nodes in the API's list, and of services given as ID and name.
    #[must_use]
    pub fn new(services: impl IntoIterator<Item = (String, String)>, nodes: &[Value]) -> Self {
        let node = |n: &Value| {
            let own = Some(text(n, "/Spec/Name")).filter(|name| !name.is_empty());
            (text(n, "/ID").to_owned(), own.unwrap_or_else(|| text(n, "/Description/Hostname")).to_owned())
        };
        Self { services: services.into_iter().collect(), nodes: nodes.iter().map(node).collect() }
    }

    /// Returns the name of a service, or its ID if the name is unknown.
    #[must_use]
    pub fn service<'a>(&'a self, id: &'a str) -> &'a str {
        self.services.get(id).map_or(id, String::as_str)
    }

    /// Returns the name of a node, or its ID if the name is unknown.
    #[must_use]
    pub fn node<'a>(&'a self, id: &'a str) -> &'a str {
        self.nodes.get(id).map_or(id, String::as_str)
    }
}

/// Returns the name of a task: `web.1`, or `web.NODE` for global services.
#[must_use]
pub fn name(task: &Value, names: &Names) -> String {
    let service = names.service(text(task, "/ServiceID"));
    match task["Slot"].as_u64().unwrap_or(0) {
        0 => format!("{service}.{}", text(task, "/NodeID")),
        slot => format!("{service}.{slot}"),
    }
}
