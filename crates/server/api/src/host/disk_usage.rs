//! `GET /system/df`: disk usage of images, containers and volumes.

use std::collections::BTreeMap;

use axum::extract::{Query, State};
use axum::response::IntoResponse;
use axum::{Extension, Json};
use serde_json::{Value, json};
use skep_types::host::ImageInfo;

use super::containers::add_size;
use super::inspect_json::row;
use super::volumes::users;
use super::{builds, image_json, volumes};
use crate::ApiState;
use crate::error::{ApiError, Handled};
use crate::query::truth;
use crate::version::ApiVersion;

/// Disk usage of one kind of object.
#[derive(Default)]
struct KindUsage {
    items: Vec<Value>,
    active: usize,
    total_size: u64,
    reclaimable: u64,
}

impl KindUsage {
    /// Returns the usage in the form of API version 1.52. `verbose` includes the objects.
    fn summary(&self, verbose: bool) -> Value {
        let mut out = json!({
            "ActiveCount": self.active, "TotalCount": self.items.len(), "TotalSize": self.total_size,
            "Reclaimable": self.reclaimable,
        });
        if verbose && !self.items.is_empty() {
            out["Items"] = json!(self.items);
        }
        out
    }
}

async fn image_usage(app: &ApiState, version: ApiVersion) -> Handled<KindUsage> {
    let containers = app.containers.list().await?;
    let images = app.images.list().await;
    let layers = app.images.layer_sizes().await;
    let mut usage = KindUsage { total_size: layers.values().sum(), ..KindUsage::default() };
    usage.reclaimable = usage.total_size;
    for image in &images {
        let shared = shared_size(image, &images, &layers);
        let mut row = image_json::row(image, &containers);
        image_json::add_old_fields(&mut row, version);
        row["SharedSize"] = json!(shared);
        usage.items.push(row);
        if containers.iter().any(|c| c.image_id == image.id) {
            usage.active += 1;
            usage.reclaimable = usage.reclaimable.saturating_sub(image.size.saturating_sub(shared));
        }
    }
    Ok(usage)
}

/// Returns the size of the image's layers that other images share.
pub(crate) fn shared_size(image: &ImageInfo, all: &[ImageInfo], layers: &BTreeMap<String, u64>) -> u64 {
    let is_shared = |layer: &&String| all.iter().any(|o| o.id != image.id && o.layers.contains(layer));
    image.layers.iter().filter(is_shared).filter_map(|l| layers.get(l)).sum()
}

async fn container_usage(app: &ApiState) -> Handled<KindUsage> {
    let images = app.images.list().await;
    let mut usage = KindUsage::default();
    for container in app.containers.list().await? {
        let mut row = row(&container, &images);
        // Fails if the container was removed in the meantime.
        if add_size(app, &images, &container, &mut row).await.is_err() {
            continue;
        }
        let size = row["SizeRw"].as_u64().unwrap_or_default();
        usage.total_size += size;
        if container.pid == 0 {
            usage.reclaimable += size;
        } else {
            usage.active += 1;
        }
        usage.items.push(row);
    }
    Ok(usage)
}

async fn volume_usage(app: &ApiState) -> Handled<KindUsage> {
    let containers = app.containers.list().await?;
    let mut usage = KindUsage::default();
    for volume in app.volumes.list().await.0 {
        let users = users(&containers, &volume);
        // Docker does not report the size of volumes on other hosts or devices.
        let size = match volume.options.is_empty() && volume.driver() == "local" {
            true => Some(app.volumes.size(&volume.name).await.unwrap_or(0)),
            false => None,
        };
        usage.total_size += size.unwrap_or(0);
        if users == 0 {
            usage.reclaimable += size.unwrap_or(0);
        } else {
            usage.active += 1;
        }
        let mut row = volumes::shown(&volume);
        row["UsageData"] = json!({"Size": size.map_or(json!(-1), |s| json!(s)), "RefCount": users});
        usage.items.push(row);
    }
    Ok(usage)
}

/// Returns the usage of the build cache. Layers of images count as a part of the images.
async fn cache_usage(app: &ApiState) -> Handled<KindUsage> {
    let mut usage = KindUsage::default();
    for record in app.builds.cache().await? {
        let size = if record.shared { 0 } else { record.size };
        usage.total_size += size;
        if record.in_use {
            usage.active += 1;
        } else {
            usage.reclaimable += size;
        }
        usage.items.push(builds::row(&record));
    }
    Ok(usage)
}

/// Handles `GET /system/df`. `type` can be repeated.
pub(crate) async fn df(
    State(app): State<ApiState>,
    Extension(version): Extension<ApiVersion>,
    Query(query): Query<Vec<(String, String)>>,
) -> Handled {
    let types: Vec<&str> = query.iter().filter(|(k, _)| k == "type").map(|(_, v)| v.as_str()).collect();
    if let Some(unknown) = types.iter().find(|t| !matches!(**t, "container" | "image" | "volume" | "build-cache")) {
        return Err(ApiError::invalid(format!("unknown object type: {unknown}")));
    }
    let verbose = query.iter().any(|(k, v)| k == "verbose" && truth(Some(v)));
    let is_requested = |kind: &str| types.is_empty() || types.contains(&kind);
    let images = if is_requested("image") { Some(image_usage(&app, version).await?) } else { None };
    let containers = if is_requested("container") { Some(container_usage(&app).await?) } else { None };
    let volumes = if is_requested("volume") { Some(volume_usage(&app).await?) } else { None };
    let build_cache = if is_requested("build-cache") { Some(cache_usage(&app).await?) } else { None };
    let kinds = [
        ("Images", "ImageUsage", images),
        ("Containers", "ContainerUsage", containers),
        ("Volumes", "VolumeUsage", volumes),
        ("BuildCache", "BuildCacheUsage", build_cache),
    ];
    let mut out = json!({});
    for (old_key, key, usage) in kinds {
        if version >= ApiVersion(1, 52)
            && let Some(usage) = &usage
        {
            out[key] = usage.summary(verbose);
        }
        // API version 1.52 returns both forms.
        if version < ApiVersion(1, 52) || version == ApiVersion(1, 52) && !verbose {
            if old_key == "Images" {
                out["LayersSize"] = json!(usage.as_ref().map_or(0, |u| u.total_size));
            }
            out[old_key] = usage.map_or(Value::Null, |u| u.items.into());
        }
    }
    Ok(Json(out).into_response())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shared_layers_are_counted_once() {
        let image = |id: &str, layers: &[&str]| ImageInfo {
            id: id.to_owned(),
            layers: layers.iter().map(|l| (*l).to_owned()).collect(),
            ..ImageInfo::default()
        };
        let all = [image("a", &["x", "y"]), image("b", &["x"])];
        let layers = [("x".to_owned(), 5), ("y".to_owned(), 7)].into();
        assert_eq!((shared_size(&all[0], &all, &layers), shared_size(&all[1], &all, &layers)), (5, 5));
    }
}
