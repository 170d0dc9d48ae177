//! Names the volumes that images declare with `VOLUME`, for the services of Docker's calls in a protected swarm. Otherwise, each new task
//! would start without their files. `skep up` gives them the same names.

use std::path::Path;
use std::time::Duration;

use skep_engine_api::decode_auth;
use skep_options::protect::Settings;
use skep_options::{EXPIRES, backup};
use skep_types::history::STACK_LABEL;
use skep_types::program::is_program;
use skep_types::spec::{Labels, Mount, MountKind, ServiceSpec};
use skep_types::stack::IMAGE_VOLUME_LABEL;
use skep_types::volume::path_name;

use crate::ApiState;
use crate::host::images::volumes_in_registry;

/// Time for the answer of a registry. The client waits for it.
const LOOKUP: Duration = Duration::from_secs(10);

fn is_mounted(spec: &ServiceSpec, path: &str) -> bool {
    spec.task.container.mounts.iter().any(|mount| Path::new(&mount.target) == Path::new(path))
}

/// Gives a spec the named volumes of its image, and returns a warning for each one that it lacked. `old` is the spec that it replaces.
pub(super) async fn add(app: &ApiState, old: Option<&ServiceSpec>, spec: &mut ServiceSpec) -> Vec<String> {
    // A stack file does not have these mounts, which looks the same as `--mount-rm`.
    let mut warnings = Vec::new();
    for mount in old.into_iter().flat_map(|old| &old.task.container.mounts) {
        if mount.volume_labels.contains_key(IMAGE_VOLUME_LABEL) && !is_mounted(spec, &mount.target) {
            warnings.push(format!("{} stays in {}: to give up its files, mount a tmpfs there", mount.target, mount.source));
            spec.task.container.mounts.push(mount.clone());
        }
    }
    let image = spec.task.container.image.clone();
    // A new mount replaces the tasks, so it waits for a new image.
    let is_new = old.is_none_or(|old| old.task.container.image != image);
    let is_declined = spec.mode.is_job() || backup::is_off(&spec.labels) || spec.labels.contains_key(EXPIRES);
    if !is_new || is_declined || is_program(&image) || !is_protected(app).await {
        return warnings;
    }
    match look_up(app, spec).await {
        Ok(paths) => warnings.extend(paths.iter().filter_map(|path| mount(spec, path.trim_end_matches('/')))),
        Err(cause) => {
            warnings.push(format!("image {image} cannot be read, so each new task loses the files in a VOLUME of it: {cause}"));
        }
    }
    warnings
}

async fn is_protected(app: &ApiState) -> bool {
    Settings::of(app.cluster.info().await.cluster.as_ref().map(|cluster| &cluster.spec.labels)).is_some()
}

/// Returns the volumes of a service's image. The manager's copy saves requests, which registries limit.
async fn look_up(app: &ApiState, spec: &ServiceSpec) -> Result<Vec<String>, String> {
    let image = &spec.task.container.image;
    if let Ok(local) = app.images.get(image).await {
        return Ok(local.volumes);
    }
    let credentials = spec.task.registry_auth.as_deref().map(decode_auth).unwrap_or_default();
    let answer = tokio::time::timeout(LOOKUP, volumes_in_registry(app, image, credentials)).await;
    answer.map_err(|_| "its registry does not answer")?.map_err(|error| error.plain().to_string())
}

/// Mounts a named volume at a free path, and returns the warning.
fn mount(spec: &mut ServiceSpec, path: &str) -> Option<String> {
    if !path.starts_with('/') || is_mounted(spec, path) {
        return None;
    }
    // The managers choose a missing name.
    let service = if spec.name.is_empty() { "{{.Service.Name}}" } else { &spec.name };
    let slot = if spec.mode.is_global() { "" } else { "-{{.Task.Slot}}" };
    let source = format!("{service}-{}{slot}", path_name(path));
    let warning = format!("{path}, a volume of the image, is kept in {source}, because the swarm is protected");
    let mut volume_labels = Labels::from([(IMAGE_VOLUME_LABEL.to_owned(), path.to_owned())]);
    volume_labels.extend(spec.labels.get(STACK_LABEL).map(|stack| (STACK_LABEL.to_owned(), stack.clone())));
    let mount = Mount { kind: MountKind::Volume, source, target: path.to_owned(), volume_labels, ..Mount::default() };
    spec.task.container.mounts.push(mount);
    Some(warning)
}
