//! `image ls --swarm` and `image fetch`: the images of the swarm, as its managers know them.

use serde_json::{Value, json};
use skep_own_api::images::{ImageNode, ListedImage, StoredImage};

use super::ls::given_filters;
use super::pull;
use crate::app::{App, Failure};
use crate::client::query;
use crate::grammar::Matches;
use crate::output::human::{ago, short_id, size};
use crate::output::list::{Column, List};
use crate::output::print;
use crate::response::typed;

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
    let found: Vec<ListedImage> = typed("the images of the swarm", found)?;
    let rows = found.iter().flat_map(|image| rows(image, matches.on("no-trunc"))).collect();
    let quiet = matches.on("quiet");
    List { table: TABLE, quiet: "{{.Name}}", columns: COLUMNS, rows }
        .show(app.format(matches.text("format"), "", quiet), quiet)?;
    Ok(0)
}

/// Gets an image from another node and prints its ID.
pub(super) async fn fetch(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let path = format!("/skep/v1/images/{}", pull::path(&pull::tagged(matches.arg(0))));
    let fetched = app.unversioned().call("POST", &path, None).await?;
    print(&format!("{}\n", typed::<StoredImage>("the fetched image", fetched)?.id))?;
    Ok(0)
}

/// Returns a row for each name of an image.
fn rows(image: &ListedImage, no_trunc: bool) -> Vec<Value> {
    let digest = match image.digest.as_str() {
        "" => "<none>",
        digest if no_trunc => digest,
        digest => short_id(digest),
    };
    let node = |node: &ImageNode| node.hostname.clone() + if node.ready { "" } else { " (down)" };
    let nodes = image.nodes.iter().map(node).collect::<Vec<_>>().join(", ");
    let source = match (&image.registry, &image.builder) {
        (Some(registry), _) => registry.clone(),
        (None, Some(builder)) if !builder.hostname.is_empty() => {
            let platform = image.architecture.as_ref().map(|architecture| format!(" for {architecture}")).unwrap_or_default();
            format!("built on {}{platform}, {}", builder.hostname, ago(i128::from(builder.time) * 1_000_000_000))
        }
        (None, _) => "unknown".to_owned(),
    };
    let copies = match &image.copies {
        Some(copies) if copies.wanted > 0 => format!("{} of {}", copies.kept, copies.wanted),
        _ => "-".to_owned(),
    };
    let size = image.size.and_then(|bytes| bytes.try_into().ok()).map_or_else(|| "N/A".to_owned(), size);
    let row =
        |name: &str| json!({"Name": name, "Digest": digest, "Size": size, "Nodes": nodes, "Source": source, "Copies": copies});
    if image.names.is_empty() { vec![row("<none>")] } else { image.names.iter().map(|name| row(name)).collect() }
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
        let shown = rows(&typed("", built).unwrap(), false);
        assert_eq!(shown.iter().map(|row| &row["Name"]).collect::<Vec<_>>(), ["api:1", "api:2"]);
        let row = &shown[0];
        assert_eq!((&row["Digest"], &row["Size"], &row["Copies"]), (&json!("2c89dc8d2b2f"), &json!("49MB"), &json!("1 of 2")));
        assert_eq!(row["Nodes"], "node1, node2 (down)");
        assert!(row["Source"].as_str().is_some_and(|text| text.starts_with("built on node1, ")));

        let pulled = json!({"Names": ["nginx:1"], "Digest": "", "Size": null, "Nodes": [], "Registry": "docker.io"});
        let row = &rows(&typed("", pulled).unwrap(), false)[0];
        assert_eq!((&row["Digest"], &row["Size"], &row["Copies"]), (&json!("<none>"), &json!("N/A"), &json!("-")));
        assert_eq!(row["Source"], "docker.io");
    }
}
