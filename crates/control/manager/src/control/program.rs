//! Checks services that run a program without an image. Each node decides which host programs it allows.

use skep_options::EXPIRES;
use skep_types::container::HostConfig;
use skep_types::control::ControlError;
use skep_types::program::{HostPrograms, Program, reaches_host};
use skep_types::spec::ServiceSpec;

use crate::error::invalid;

pub(super) fn check(spec: &ServiceSpec) -> Result<(), ControlError> {
    let container = &spec.task.container;
    let Some(program) = Program::of(&container.image) else { return Ok(()) };
    if container.command.is_empty() && container.args.is_empty() {
        return Err(invalid(format!("ContainerSpec: {program} has no default command: add the path of the program")));
    }
    if spec.labels.contains_key(EXPIRES) && reaches_host(&container.image) {
        return Err(invalid(format!(
            "service {} is a preview (label {EXPIRES}), which must not use files of its node: replace {program} by an image",
            spec.name
        )));
    }
    if program != Program::Host {
        return Ok(());
    }
    let settings = container.settings.as_deref().cloned().unwrap_or_default();
    let mut host = HostConfig { cap_add: container.cap_add.clone(), groups: container.groups.clone(), ..settings.host };
    spec.task.userns_mode().clone_into(&mut host.sharing.userns);
    HostPrograms::check_options(&container.user, &host).map_err(invalid)
}
