//! `image ls --swarm` and `image fetch`: the images of the swarm, as its managers know them.

use serde_json::{Value, json};

use super::ls::given_filters;
use super::pull;
use crate::app::{App, Failure};
use crate::client::query;
use crate::grammar::Matches;
use crate::output::human::{ago, short_id, size};
use crate::output::list::{Column, List};
use crate::output::print;

const COLUMNS: &[Column] = &[
    ("Name", "IMAGE"),
    ("Digest", "DIGEST"),
    ("Size", "SIZE"),
    ("Nodes", "NODES"),
    ("Copies", "COPIES"),
    ("Source", "SOURCE"),
];
const TABLE: &str = "{{.Name}}\t{{.Digest}}\t{{.Size}}\t{{.Nodes}}\t{{.Copies}}\t{{.Source}}";

pub(super) async fn ls(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let found =
        app.unversioned().call("GET", &query("/skep/v1/swarm/images", &[("filters", &given_filters(matches)?)]), None).await?;
    let rows = found.as_array().into_iter().flatten().flat_map(|image| rows(image, matches.on("no-trunc"))).collect();
    let quiet = matches.on("quiet");
    List { table: TABLE, quiet: "{{.Name}}", columns: COLUMNS, rows }
        .show(app.format(matches.text("format"), "", quiet), quiet)?;
    Ok(0)
}

/// Gets an image from another node and prints its ID.
pub(super) async fn fetch(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let path = format!("/skep/v1/images/{}", pull::path(&pull::tagged(matches.arg(0))));
    let fetched = app.unversioned().call("POST", &path, None).await?;
    print(&format!("{}\n", fetched["ID"].as_str().unwrap_or_default()))?;
    Ok(0)
}

/// Returns a row for each name of an image.
fn rows(image: &Value, no_trunc: bool) -> Vec<Value> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let digest = match image["Digest"].as_str().filter(|digest| !digest.is_empty()) {
        Some(digest) if no_trunc => digest.to_owned(),
        Some(digest) => short_id(digest).to_owned(),
        None => "<none>".to_owned(),
    };
    let node = |node: &Value| text(&node["Hostname"]) + if node["Ready"] == false { " (down)" } else { "" };
    let nodes: Vec<String> = image["Nodes"].as_array().into_iter().flatten().map(node).collect();
    let (kept, wanted) = (&image["Copies"]["Kept"], image["Copies"]["Wanted"].as_u64().unwrap_or_default());
    let builder = &image["Builder"];
    let source = match (image["Registry"].as_str(), text(&builder["Hostname"])) {
        (Some(registry), _) => registry.to_owned(),
        (None, host) if host.is_empty() => "unknown".to_owned(),
        (None, host) => format!("built on {host}, {}", ago(i128::from(builder["Time"].as_i64().unwrap_or(0)) * 1_000_000_000)),
    };
    let mut names: Vec<String> = image["Names"].as_array().into_iter().flatten().map(text).collect();
    if names.is_empty() {
        names.push("<none>".to_owned());
    }
    let row = |name: String| {
        json!({
            "Name": name, "Digest": digest, "Size": image["Size"].as_i64().map_or_else(|| "N/A".to_owned(), size),
            "Nodes": nodes.join(", "), "Source": source,
            "Copies": if wanted == 0 { "-".to_owned() } else { format!("{kept} of {wanted}") },
        })
    };
    names.into_iter().map(row).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_name_has_a_row() {
        let nodes = json!([{"Hostname": "node1", "Ready": true}, {"Hostname": "node2", "Ready": false}]);
        let built = json!({
            "Names": ["api:1", "api:2"], "Digest": "sha256:2c89dc8d2b2f0000", "Size": 49_000_000, "Nodes": nodes,
            "Copies": {"Kept": 1, "Wanted": 2}, "Builder": {"Hostname": "node1", "Time": 1},
        });
        let shown = rows(&built, false);
        assert_eq!(shown.iter().map(|row| &row["Name"]).collect::<Vec<_>>(), ["api:1", "api:2"]);
        let row = &shown[0];
        assert_eq!((&row["Digest"], &row["Size"], &row["Copies"]), (&json!("2c89dc8d2b2f"), &json!("49MB"), &json!("1 of 2")));
        assert_eq!(row["Nodes"], "node1, node2 (down)");
        assert!(row["Source"].as_str().is_some_and(|text| text.starts_with("built on node1, ")));

        let pulled = json!({"Names": ["nginx:1"], "Digest": "", "Size": null, "Nodes": [], "Registry": "docker.io"});
        let row = &rows(&pulled, false)[0];
        assert_eq!((&row["Digest"], &row["Size"], &row["Copies"]), (&json!("<none>"), &json!("N/A"), &json!("-")));
        assert_eq!(row["Source"], "docker.io");
    }
}
