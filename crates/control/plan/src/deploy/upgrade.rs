//! Recognises changes after which the previous version of a service may be unable to read its files.

use skep_types::image::ImagePin;
use skep_types::reference::is_same_image;
use skep_types::spec::{ServiceSpec, TaskSpec};

/// True if a service gets another image for files that it already had. Databases convert their files at the first start.
pub(super) fn is_upgrade(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    let had = |source: &str| !source.is_empty() && old.task.container.mounts.iter().any(|mount| mount.source == source);
    !has_same_image(&old.task, &new.task) && new.task.container.written_mounts().any(|mount| had(&mount.source))
}

/// True if only the user may decide to take an upgrade back. An application that the project builds usually reads its earlier files.
pub(crate) fn is_risky_return(earlier: &ServiceSpec, present: &ServiceSpec) -> bool {
    is_upgrade(earlier, present) && !is_built(present) && !present.mode.is_job()
}

/// True if no registry has the image of a service. It is then usually the application itself, and no database.
pub(super) fn is_built(spec: &ServiceSpec) -> bool {
    spec.task.image_pin.is_some()
}

pub(super) fn has_same_image(one: &TaskSpec, other: &TaskSpec) -> bool {
    match [one, other].map(|task| task.image_pin.as_ref().map(ImagePin::ids)) {
        [Some(one), Some(other)] => one == other,
        _ => is_same_image(&one.container.image, &other.container.image),
    }
}
