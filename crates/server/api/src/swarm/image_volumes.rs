//! Names anonymous volumes, also those that images declare with `VOLUME`, for the services of Docker's calls in a protected swarm.
//! Otherwise, each new task would start without their files. `skep up` gives them the same names.

use std::path::Path;
use std::time::Duration;

use skep_engine_api::decode_auth;
use skep_options::protect::Settings;
use skep_options::{EXPIRES, backup};
use skep_types::history::STACK_LABEL;
use skep_types::program::is_program;
use skep_types::spec::{Mount, MountKind, ServiceSpec};
use skep_types::stack::IMAGE_VOLUME_LABEL;
use skep_types::volume::anonymous_name;

use crate::ApiState;
use crate::host::images::volumes_in_registry;

/// Time for the answer of a registry. The client waits for it.
const LOOKUP: Duration = Duration::from_secs(10);

fn mount_at<'a>(spec: &'a mut ServiceSpec, path: &str) -> Option<&'a mut Mount> {
    spec.task.container.mounts.iter_mut().find(|mount| Path::new(&mount.target) == Path::new(path))
}

/// True for a volume without a name whose files are in the data root.
fn is_anonymous(mount: &Mount) -> bool {
    let is_plain = mount.volume_options.is_empty() && matches!(mount.volume_driver.as_deref(), None | Some("" | "local"));
    mount.kind == MountKind::Volume && mount.source.is_empty() && is_plain
}

/// Gives a spec the named volumes of its image, and returns a warning for each one that it lacked. `old` is the spec that it replaces.
pub(super) async fn add(app: &ApiState, old: Option<&ServiceSpec>, spec: &mut ServiceSpec) -> Vec<String> {
    // A stack file does not have these mounts, which looks the same as `--mount-rm`.
    let mut warnings = Vec::new();
    let mounts = old.into_iter().flat_map(|old| &old.task.container.mounts);
    for named in mounts.filter(|mount| mount.volume_labels.contains_key(IMAGE_VOLUME_LABEL)) {
        match mount_at(spec, &named.target) {
            Some(new) if is_anonymous(new) => {
                (new.source, new.volume_labels) = (named.source.clone(), named.volume_labels.clone())
            }
            Some(_) => {}
            None => {
                warnings.push(format!("{} stays in {}: to give up its files, mount a tmpfs there", named.target, named.source));
                spec.task.container.mounts.push(named.clone());
            }
        }
    }
    let image = spec.task.container.image.clone();
    // A new mount replaces the tasks, so it waits for a new image.
    let is_new = old.is_none_or(|old| old.task.container.image != image);
    let is_declined = spec.mode.is_job() || backup::is_off(&spec.labels) || spec.labels.contains_key(EXPIRES);
    if !is_new || is_declined || is_program(&image) || !is_protected(app).await {
        return warnings;
    }
    let declared = look_up(app, spec).await.unwrap_or_else(|cause| {
        warnings.push(format!("image {image} cannot be read, so each new task loses the files in a VOLUME of it: {cause}"));
        Vec::new()
    });
    for path in declared.iter().filter(|path| path.starts_with('/')) {
        if mount_at(spec, path).is_none() {
            let target = path.trim_end_matches('/').to_owned();
            spec.task.container.mounts.push(Mount { kind: MountKind::Volume, target, ..Mount::default() });
        }
    }
    // The managers choose a missing name.
    let service = if spec.name.is_empty() { "{{.Service.Name}}" } else { &spec.name };
    for mount in spec.task.container.mounts.iter_mut().filter(|mount| is_anonymous(mount)) {
        mount.source = anonymous_name(service, &mount.target, spec.mode.is_global());
        mount.volume_labels.insert(IMAGE_VOLUME_LABEL.to_owned(), mount.target.clone());
        mount.volume_labels.extend(spec.labels.get(STACK_LABEL).map(|stack| (STACK_LABEL.to_owned(), stack.clone())));
        warnings.push(format!("{} is kept in {}, because the swarm is protected", mount.target, mount.source));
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
