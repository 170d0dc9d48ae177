//! The configuration of a new image: settings, history and times.
//!
//! The times are those of the layers. A build whose steps were all cached therefore produces the same image again, and tools
//! such as Compose do not replace their containers.

use serde_json::{Map, Value, json};
use skep_dockerfile::Graph;
use skep_types::Time;

/// Comment on the steps in `docker history`, as in Docker.
const COMMENT: &str = "buildkit.dockerfile.v0";

/// The image below the steps of a build.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct BaseConfig {
    /// Its configuration; null if there is no such image.
    pub(crate) config: Value,
    /// Number of its layers.
    pub(crate) layers: usize,
}

impl BaseConfig {
    pub(crate) fn new(config: &[u8], layers: usize) -> Self {
        // An image without a valid configuration cannot be in the store.
        Self { config: serde_json::from_slice(config).unwrap_or_default(), layers }
    }

    /// Returns the history, with an entry for each layer.
    fn history(&self) -> Vec<Value> {
        let mut history = self.config["history"].as_array().cloned().unwrap_or_default();
        let known = history.iter().filter(|entry| entry["empty_layer"] != true).count();
        // Some tools write no history. Later entries would then belong to the wrong layers.
        history.extend((known..self.layers).map(|_| json!({"created": self.config["created"], "created_by": ""})));
        history
    }
}

/// Returns the configuration of an image without `rootfs`. `created` are the times at which the steps' layers were created.
pub(crate) fn configuration(graph: &Graph, below: &BaseConfig, created: &dyn Fn(usize) -> Option<Time>, now: Time) -> Value {
    let epoch = graph.epoch.map(|seconds| Time(seconds.saturating_mul(1_000_000_000)));
    let times: Vec<Option<Time>> = graph.history.iter().map(|entry| epoch.or_else(|| entry.step.and_then(created))).collect();
    // Instructions without files get the time of the layer before them, or else of the first one after them.
    let first = times.iter().flatten().next().map(|time| json!(time.rfc3339()));
    let inherited = Some(below.config["created"].clone()).filter(Value::is_string);
    let mut time = first.or(inherited).unwrap_or_else(|| json!(epoch.unwrap_or(now).rfc3339()));
    let mut history = below.history();
    for (entry, own) in graph.history.iter().zip(times) {
        if let Some(own) = own {
            time = json!(own.rfc3339());
        }
        let mut shown = json!({"created": time, "created_by": entry.created_by, "comment": COMMENT});
        if entry.step.is_none() {
            shown["empty_layer"] = json!(true);
        }
        history.push(shown);
    }
    let mut out = Map::new();
    out.insert("architecture".to_owned(), json!(graph.platform.architecture));
    out.insert("os".to_owned(), json!(graph.platform.os));
    for (key, value) in [("variant", &graph.platform.variant), ("author", &graph.author)] {
        if !value.is_empty() {
            out.insert(key.to_owned(), json!(value));
        }
    }
    out.insert("created".to_owned(), time);
    out.insert("config".to_owned(), json!(graph.config));
    out.insert("history".to_owned(), json!(history));
    Value::Object(out)
}

#[cfg(test)]
mod tests {
    use skep_dockerfile::HistoryEntry;

    use super::*;

    fn graph(history: &[(&str, Option<usize>)]) -> Graph {
        let entry = |(text, step): &(&str, Option<usize>)| HistoryEntry { created_by: (*text).to_owned(), step: *step };
        Graph { history: history.iter().map(entry).collect(), ..Graph::default() }
    }

    fn times(config: &Value) -> Vec<&str> {
        config["history"].as_array().expect("a list").iter().map(|e| e["created"].as_str().unwrap_or_default()).collect()
    }

    #[test]
    fn times_are_those_of_the_layers() {
        let graph = graph(&[("ENV a=b", None), ("RUN one", Some(1)), ("CMD x", None), ("RUN two", Some(2))]);
        let created = |step: usize| Some(Time(i64::try_from(step).expect("small") * 1_000_000_000));
        let config = configuration(&graph, &BaseConfig::default(), &created, Time(9));
        let [one, two] = ["1970-01-01T00:00:01.000000000Z", "1970-01-01T00:00:02.000000000Z"];
        assert_eq!(times(&config), [one, one, one, two]);
        assert_eq!((&config["created"], &config["history"][0]["empty_layer"]), (&json!(two), &json!(true)));
        assert!(config["history"][1].get("empty_layer").is_none());
        let fixed = Graph { epoch: Some(2), ..graph };
        assert_eq!(times(&configuration(&fixed, &BaseConfig::default(), &created, Time(9))), [two; 4]);
    }

    #[test]
    fn metadata_alone_keeps_the_time_of_the_base_image() {
        let base = br#"{"created": "2024-01-02T03:04:05Z", "history": [{"created_by": "x", "empty_layer": true}]}"#;
        let config = configuration(&graph(&[("LABEL a=b", None)]), &BaseConfig::new(base, 1), &|_| None, Time(9));
        assert_eq!(config["created"], "2024-01-02T03:04:05Z");
        // The layer of the base image has no entry of its own there.
        let empty: Vec<bool> = config["history"].as_array().expect("a list").iter().map(|e| e["empty_layer"] == true).collect();
        assert_eq!(empty, [true, false, true]);
    }
}
