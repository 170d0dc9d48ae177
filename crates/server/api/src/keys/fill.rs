//! The only containers of a key: those through which `skep up` puts the first files into a volume. They never start.

use axum::Extension;
use axum::body::Body;
use axum::extract::{Path, Query, State};
use serde::Deserialize;
use serde_json::json;
use skep_types::history::STACK_LABEL;
use skep_types::image::ImagePin;
use skep_types::program::is_program;
use skep_types::stack::{FILL_PREFIX, FILL_ROOT};
use skep_types::stack_key::OwnStack;
use skep_types::volume::PREVIEW_LABEL;

use super::backend::KeyBackend;
use super::routes::Key;
use super::{denied, needs};
use crate::ApiState;
use crate::body::JsonBody;
use crate::error::Handled;
use crate::host::{containers, images, volumes};
use crate::own::reach;
use crate::query::QueryFields;
use crate::version::ApiVersion;

/// Returns the volume of a container, and its stack.
async fn volume_of<'a>(key: &KeyBackend, container: &'a str) -> Handled<(&'a str, &'a str)> {
    let refusal =
        || denied("the key of a stack cannot use containers of a host: use skep service exec or skep service run".to_owned());
    let volume = container.strip_prefix(FILL_PREFIX).ok_or_else(refusal)?;
    Ok((volume, key.check_volume(volume).await?))
}

#[derive(Deserialize)]
pub(super) struct NameQuery {
    #[serde(default)]
    name: String,
}

pub(super) async fn create(
    app: State<ApiState>,
    Extension(key): Key,
    version: Extension<ApiVersion>,
    QueryFields(NameQuery { name }): QueryFields<NameQuery>,
    query: QueryFields<containers::CreateQuery>,
    body: JsonBody,
) -> Handled {
    let (volume, stack) = volume_of(&key, &name).await?;
    let mut body = body.into_value();
    let given = &body["HostConfig"]["Mounts"][0]["VolumeOptions"]["Labels"];
    let mount =
        json!({"Type": "volume", "Source": volume, "Target": format!("/{FILL_ROOT}"), "VolumeOptions": {"Labels": given}});
    let expected = json!({"Image": body["Image"], "Cmd": ["none"], "HostConfig": {"NetworkMode": "none", "Mounts": [mount]}});
    let labels: skep_types::spec::Labels = serde_json::from_value(given.clone()).unwrap_or_default();
    let preview = (key.key.own(stack) != Some(OwnStack::Main)).then_some(stack);
    let has_own_labels = labels.get(STACK_LABEL).is_some_and(|label| label == stack)
        && labels.get(PREVIEW_LABEL).map(String::as_str) == preview
        && needs::reserved(&labels).next().is_none();
    let is_program = is_program(body["Image"].as_str().unwrap_or_default());
    if body != expected || !has_own_labels || is_program {
        return Err(denied(format!("this key can only create {name} as skep up does")));
    }
    // The engine looks among the names of the administrator.
    body["Image"] = json!(app.images.get(body["Image"].as_str().unwrap_or_default()).await?.id);
    containers::create(app, version, query, body.into()).await
}

pub(super) async fn inspect(
    app: State<ApiState>,
    Extension(key): Key,
    version: Extension<ApiVersion>,
    id: Path<String>,
    query: QueryFields<containers::InspectQuery>,
) -> Handled {
    volume_of(&key, &id).await?;
    containers::inspect(app, version, id, query).await
}

pub(super) async fn copy_in(
    app: State<ApiState>,
    Extension(key): Key,
    id: Path<String>,
    query: QueryFields<reach::PathQuery>,
    body: Body,
) -> Handled {
    volume_of(&key, &id).await?;
    reach::copy_in(app, id, query, body).await
}

pub(super) async fn remove(
    app: State<ApiState>,
    Extension(key): Key,
    id: Path<String>,
    query: QueryFields<containers::RemoveQuery>,
) -> Handled {
    volume_of(&key, &id).await?;
    containers::remove(app, id, query).await
}

/// Removes a volume whose first files have not all arrived.
pub(super) async fn remove_volume(
    app: State<ApiState>,
    Extension(key): Key,
    name: Path<String>,
    query: QueryFields<volumes::RemoveQuery>,
) -> Handled {
    key.check_volume(&name).await?;
    volumes::remove(app, name, query).await
}

/// Removes the image of such a container. Versions of the stack may need the other images of a key.
pub(super) async fn remove_image(app: State<ApiState>, name: Path<String>, query: Query<Vec<(String, String)>>) -> Handled {
    if name.split_once(':').is_none_or(|(repository, _)| repository != ImagePin::MOUNTED) {
        return Err(denied(format!("this key cannot remove the image {}: old builds end with their versions", *name)));
    }
    images::remove(app, name, query).await
}
