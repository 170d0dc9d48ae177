//! `/skep/v1/swarm/images` and `/skep/v1/images/…`: the images of the swarm, for `skep image ls --swarm` and `skep image fetch`.

use axum::Json;
use axum::extract::{Path, State};
use axum::response::IntoResponse;
use serde::Deserialize;
use skep_engine_api::PlatformBuild;
use skep_own_api::images::{Builder, Copies, ImageNode, ListedImage, PlatformImage, PlatformsBody, StoredImage};
use skep_types::image::{ImageSource, SwarmImage};

use super::request::typed;
use crate::ApiState;
use crate::body::{JsonBody, no_content};
use crate::error::{ApiError, Handled};
use crate::filters::Filters;
use crate::host::images::matches_reference;
use crate::query::QueryFields;

#[derive(Deserialize)]
pub(crate) struct ListQuery {
    /// The filters `reference` and `node`, as JSON.
    filters: Option<String>,
}

const FILTERS: [&str; 2] = ["node", "reference"];

/// Lists the images that no registry has, and those of services.
///
/// - Response: an array of [`ListedImage`]
pub(crate) async fn list(State(app): State<ApiState>, QueryFields(query): QueryFields<ListQuery>) -> Handled {
    let filters = Filters::parse(query.filters.as_deref(), &FILTERS)?;
    let images = app.cluster.images().await?;
    Ok(Json(images.into_iter().filter_map(|image| row(image, &filters)).collect::<Vec<_>>()).into_response())
}

/// Fetches an image that no registry has from another node.
///
/// - Response: [`StoredImage`]
pub(crate) async fn fetch(State(app): State<ApiState>, Path(name): Path<String>) -> Handled {
    Ok(Json(StoredImage { id: app.images.fetch(&name).await? }).into_response())
}

/// Makes a name stand for several images, one for each platform.
///
/// - Request: [`PlatformsBody`]
/// - Response: 204
pub(crate) async fn set_platforms(State(app): State<ApiState>, Path(name): Path<String>, body: JsonBody) -> Handled {
    let read = |PlatformImage { architecture, id, node }| {
        let parse =
            |node: String| node.parse().map_err(|_| ApiError::invalid(format!("invalid node {node:?}: use its full ID")));
        Ok(PlatformBuild { architecture, id, node: node.map(parse).transpose()? })
    };
    let PlatformsBody { images } = typed(body)?;
    app.images.set_platforms(&name, images.into_iter().map(read).collect::<Handled<_>>()?).await?;
    Ok(no_content())
}

/// Returns an image with only those of its names that match, or `None` if the image does not match.
fn row(mut image: SwarmImage, filters: &Filters) -> Option<ListedImage> {
    let references = filters.globs("reference");
    image.names.retain(|name| matches_reference(name, &references));
    let has_name = !filters.contains("reference") || !image.names.is_empty();
    if !has_name || !filters.any("node", |node| image.nodes.iter().any(|(name, _)| name == node)) {
        return None;
    }
    let nodes = image.nodes.into_iter().map(|(hostname, ready)| ImageNode { hostname, ready }).collect();
    let (registry, builder, copies) = match image.source {
        ImageSource::Registry(registry) => (Some(registry), None, None),
        ImageSource::Swarm { builder, named, copies: (kept, wanted) } => {
            (None, Some(Builder { hostname: builder, time: named.unix_seconds() }), Some(Copies { kept, wanted }))
        }
    };
    let SwarmImage { names, digest, size, architecture, .. } = image;
    Some(ListedImage { names, digest, size, architecture, nodes, registry, builder, copies })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use skep_types::Time;

    use super::*;

    #[test]
    fn filters_select_names_and_nodes() {
        let image = |names: &[&str]| SwarmImage {
            names: names.iter().map(|&name| name.to_owned()).collect(),
            nodes: vec![("node1".to_owned(), true), ("node2".to_owned(), false)],
            source: ImageSource::Swarm { builder: "node1".to_owned(), named: Time(3_000_000_000), copies: (1, 2) },
            ..SwarmImage::default()
        };
        let names = |text: &str| {
            let filters = Filters::parse(Some(text), &FILTERS).expect("valid filters");
            row(image(&["api:1", "web:1"]), &filters).map(|row| json!(row)["Names"].clone())
        };
        assert_eq!(names(r#"{"reference":["api"]}"#), Some(json!(["api:1"])));
        assert_eq!(names(r#"{"reference":["db"]}"#), None);
        assert_eq!(names(r#"{"node":["node2"]}"#), Some(json!(["api:1", "web:1"])));
        assert_eq!(names(r#"{"node":["node3"]}"#), None);
        let shown = json!(row(image(&[]), &Filters::default()).expect("all images"));
        assert_eq!(shown["Builder"], json!({"Hostname": "node1", "Time": 3}));
        assert_eq!((&shown["Copies"], &shown["Size"]), (&json!({"Kept": 1, "Wanted": 2}), &Value::Null));
    }
}
