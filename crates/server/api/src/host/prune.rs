//! Removal of unused objects: `/containers/prune`, `/images/prune` and `/volumes/prune`.

use std::collections::BTreeSet;
use std::time::Duration;

use axum::extract::State;
use axum::response::IntoResponse;
use axum::{Extension, Json};
use serde::Deserialize;
use serde_json::{Value, json};
use skep_types::Time;
use skep_types::container::{ContainerInfo, ContainerState, SERVICE_LABEL, TASK_LABEL};
use skep_types::control::{Code, ControlError, ControlRequest};
use skep_types::host::{ImageInfo, Removed};
use skep_types::spec::Labels;
use skep_types::volume::DIRECTORY_LABEL;

use super::volumes::{is_of_swarm, users};
use crate::error::{ApiError, Handled};
use crate::filters::Filters;
use crate::query::QueryFields;
use crate::server::admission;
use crate::swarm::services::fetch;
use crate::version::ApiVersion;
use crate::{ApiState, time};

#[derive(Deserialize)]
pub(crate) struct PruneQuery {
    filters: Option<String>,
}

/// The filters that all `prune` calls share: `until`, `label` and `label!`.
pub(crate) struct PruneFilter {
    filters: Filters,
    until: Option<Time>,
}

impl PruneFilter {
    pub(crate) fn read(text: Option<&str>, more: &[&str]) -> Handled<Self> {
        let known: Vec<&str> = ["until", "label", "label!"].iter().chain(more).copied().collect();
        let filters = Filters::parse(text, &known)?;
        let untils: Vec<&str> = filters.values("until").collect();
        let until = match untils[..] {
            [] => None,
            [one] => Some(time::until(one)?),
            _ => return Err(ApiError::invalid("more than one until filter specified")),
        };
        Ok(Self { filters, until })
    }

    pub(crate) fn matches(&self, created: Time, labels: &Labels) -> bool {
        self.until.is_none_or(|until| created < until)
            && self.filters.labels("label", labels)
            // An object is kept if it matches all of these labels.
            && !(self.filters.contains("label!") && self.filters.labels("label!", labels))
    }
}

/// The removals of one call that have failed. The others continue, because they may free the space that these need.
#[derive(Default)]
pub(crate) struct Failures {
    first: Option<ControlError>,
    count: usize,
}

impl Failures {
    /// Returns the result of a removal. An object that is in use or gone is skipped, and does not count as a failure.
    pub(crate) fn check<T>(&mut self, removal: Result<T, ControlError>) -> Option<T> {
        match removal {
            Err(error) if error.code == Code::Internal => {
                self.count += 1;
                self.first.get_or_insert(error);
                None
            }
            other => other.ok(),
        }
    }

    /// Fails with the first error, if there was one.
    pub(crate) fn finish(self, objects: &str) -> Handled<()> {
        let Some(ControlError { code, message, .. }) = self.first else { return Ok(()) };
        Err(ApiError::new(code, format!("prune {objects}: {} could not be removed: {message}", self.count)))
    }
}

/// Returns the service and the slot in the name of a task's container. `None` for a container of the swarm socket, which belongs to its user.
fn slot(container: &ContainerInfo) -> Option<&str> {
    container.config.labels.get(SERVICE_LABEL).filter(|service| !service.contains('.'))?;
    Some(container.name.rsplit_once('.')?.0)
}

/// Time after its end for which the container of a task may still get a successor.
const RESTART: Duration = Duration::from_secs(3600);

pub(crate) async fn containers(State(app): State<ApiState>, QueryFields(query): QueryFields<PruneQuery>) -> Handled {
    let filter = PruneFilter::read(query.filters.as_deref(), &[])?;
    let is_stopped = |c: &ContainerInfo| !matches!(c.state, ContainerState::Running | ContainerState::Restarting);
    let (all, now) = (admission::containers(&app).await?, skep_types::clock::now());
    let running: BTreeSet<String> = all.iter().filter(|c| !is_stopped(c)).filter_map(|c| slot(c).map(str::to_owned)).collect();
    // The next task of its slot may still need its files outside of volumes.
    let is_needed = |c: &ContainerInfo| {
        let is_over =
            |slot| c.state == ContainerState::Exited && (running.contains(slot) || now.since(c.finished_at) > RESTART);
        c.config.labels.contains_key(TASK_LABEL) && !slot(c).is_some_and(is_over)
    };
    let (mut deleted, mut space) = (Vec::new(), 0u64);
    let mut failures = Failures::default();
    for c in all {
        if !is_stopped(&c) || is_needed(&c) || !filter.matches(c.created, &c.config.labels) {
            continue;
        }
        let size = app.containers.size(&c.id).await.unwrap_or(0);
        // Fails if the container was started or removed in the meantime.
        if failures.check(app.containers.remove(&c.id, false, false).await).is_some() {
            space += size;
            deleted.push(c.id);
        }
    }
    app.events.pruned("container", space);
    failures.finish("containers")?;
    Ok(Json(json!({"ContainersDeleted": list(deleted), "SpaceReclaimed": space})).into_response())
}

/// Returns null for an empty list, as Docker does.
fn list<T: Into<Value>>(items: Vec<T>) -> Value {
    if items.is_empty() { Value::Null } else { items.into_iter().map(Into::into).collect() }
}

pub(crate) async fn images(State(app): State<ApiState>, QueryFields(query): QueryFields<PruneQuery>) -> Handled {
    let filter = PruneFilter::read(query.filters.as_deref(), &["dangling"])?;
    let all = filter.filters.flag("dangling")? == Some(false);
    let containers = admission::containers(&app).await?;
    let needed = needed_by_services(&app).await?;
    let before = layer_bytes(&app).await;
    let mut removed = Vec::new();
    let mut failures = Failures::default();
    for image in app.images.list().await {
        let digests = image.repo_digests.iter().filter_map(|name| Some(name.split_once('@')?.1));
        let is_needed = digests.chain([image.id.as_str()]).any(|key| needed.contains(key));
        if is_needed || !(all || image.repo_tags.is_empty()) || !filter.matches(image.created, &image.labels) {
            continue;
        }
        // Fails for the last name of an image that a container uses.
        for name in names(&image, &containers) {
            // Images for other platforms can have the same name, and may not match the filters.
            removed.extend(
                failures.check(app.images.remove(&name, std::slice::from_ref(&image.id), false).await).unwrap_or_default(),
            );
        }
    }
    let rows = removed.iter().map(|r| match r {
        Removed::Untagged(name) => json!({"Untagged": name}),
        Removed::Deleted(id) => json!({"Deleted": id}),
    });
    let space = before.saturating_sub(layer_bytes(&app).await);
    app.events.pruned("image", space);
    failures.finish("images")?;
    Ok(Json(json!({"ImagesDeleted": list(rows.collect::<Vec<_>>()), "SpaceReclaimed": space})).into_response())
}

/// Returns the IDs of the images that services need and that no registry has. A job between its runs has no container that would protect
/// its image, and a manager may have the only copy. Adds the IDs and digests of the images in the versions of stacks.
async fn needed_by_services(app: &ApiState) -> Handled<BTreeSet<String>> {
    if !app.cluster.info().await.control_available {
        return Ok(BTreeSet::new());
    }
    // A full disk can be the reason why there is no quorum, so the local tables must suffice then.
    let local =
        |error| app.cluster.objects(None).filter(|(moment, _)| moment.index > 0).map(|(_, all)| all.services).ok_or(error);
    let services = fetch(app, ControlRequest::ListServices).await.or_else(local)?;
    let of_versions = app.cluster.version_images().await;
    Ok(services.iter().flat_map(|service| service.pins()).map(|(pin, _)| pin.id).chain(of_versions).collect())
}

async fn layer_bytes(app: &ApiState) -> u64 {
    app.images.layer_sizes().await.values().sum()
}

/// Returns the references to remove: each tag of the image, or its ID if it has no tags. Tags that containers were created with
/// come last, because the last tag of an image in use is kept.
fn names(image: &ImageInfo, containers: &[ContainerInfo]) -> Vec<String> {
    if image.repo_tags.is_empty() {
        return vec![image.id.clone()];
    }
    let is_used = |tag: &String| {
        containers.iter().any(|c| c.config.image == *tag || tag.strip_suffix(":latest") == Some(c.config.image.as_str()))
    };
    let mut names = image.repo_tags.clone();
    names.sort_by_key(is_used);
    names
}

pub(crate) async fn volumes(
    State(app): State<ApiState>,
    Extension(version): Extension<ApiVersion>,
    QueryFields(query): QueryFields<PruneQuery>,
) -> Handled {
    let filter = PruneFilter::read(query.filters.as_deref(), &["all"])?;
    if filter.until.is_some() {
        return Err(ApiError::invalid("The \"until\" filter is not supported for volumes"));
    }
    // Up to API version 1.41, named volumes are also removed.
    let all = filter.filters.flag("all")?.unwrap_or(version < ApiVersion(1, 42));
    let containers = admission::containers(&app).await?;
    let (mut deleted, mut space) = (Vec::new(), 0u64);
    let mut failures = Failures::default();
    let mut volumes = app.volumes.list().await.0;
    // Volumes of other drivers may be in use on other hosts. Docker also keeps them.
    volumes.retain(|v| v.driver() == "local" && (all || v.anonymous) && users(&containers, v) == 0);
    // The files in a directory of the user would stay.
    volumes.retain(|v| filter.matches(v.created, &v.labels) && !v.labels.contains_key(DIRECTORY_LABEL));
    if volumes.iter().any(|v| !v.anonymous || is_of_swarm(v)) {
        // A service that sleeps or is stopped has no container. After a recovery, it has not even used its files yet.
        match app.cluster.needed_volumes().await {
            Ok(needed) => volumes.retain(|v| !needed.contains_key(&v.name)),
            Err(error) if volumes.iter().any(is_of_swarm) => {
                tracing::warn!(%error, "prune: the volumes of services stay, because no manager answers");
                volumes.retain(|v| !is_of_swarm(v));
            }
            // As far as this node knows, no service has used them.
            Err(_) => {}
        }
    }
    for v in volumes {
        let size = app.volumes.size(&v.name).await.unwrap_or(0);
        // Fails if a container uses the volume by now.
        if failures.check(app.volumes.remove(&v.name, false).await).is_some() {
            space += size;
            deleted.push(v.name);
        }
    }
    app.events.pruned("volume", space);
    failures.finish("volumes")?;
    Ok(Json(json!({"VolumesDeleted": list(deleted), "SpaceReclaimed": space})).into_response())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prune_filters_select_by_age_and_label() {
        let read = |text: &str| PruneFilter::read(Some(text), &[]);
        let labels: Labels = [("keep".to_owned(), "yes".to_owned())].into();
        let now = skep_types::clock::now();
        assert!(read("{}").expect("none").matches(now, &labels));
        assert!(!read(r#"{"until":["1h"]}"#).expect("valid").matches(now, &labels));
        assert!(read(r#"{"until":["1h"]}"#).expect("valid").matches(Time(1), &labels));
        assert!(!read(r#"{"label!":["keep"]}"#).expect("valid").matches(now, &labels));
        assert!(read(r#"{"label!":["keep","other"]}"#).expect("valid").matches(now, &labels));
        assert!(read(r#"{"label":["keep=yes"]}"#).expect("valid").matches(now, &labels));
        assert!(read(r#"{"until":["1h","2h"]}"#).is_err() && read(r#"{"until":["soon"]}"#).is_err());
        assert!(read(r#"{"colour":["red"]}"#).is_err());
    }

    #[test]
    fn tag_used_by_a_container_is_removed_last() {
        let repo_tags = ["app:1", "busybox:latest", "spare:1"].map(str::to_owned).to_vec();
        let mut image = ImageInfo { id: "sha256:a".to_owned(), repo_tags, ..ImageInfo::default() };
        let mut container = ContainerInfo::default();
        container.config.image = "busybox".to_owned();
        assert_eq!(names(&image, &[container]), ["app:1", "spare:1", "busybox:latest"]);
        image.repo_tags.clear();
        assert_eq!(names(&image, &[]), ["sha256:a"]);
    }
}
