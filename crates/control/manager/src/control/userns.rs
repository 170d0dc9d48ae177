//! The label `skep.userns`. Its value becomes a part of the task spec, so a change replaces the tasks like any other update.

use skep_options::{EXPIRES, USERNS};
use skep_types::container::HostConfig;
use skep_types::control::ControlError;
use skep_types::spec::{HostSettings, ServiceSpec};
use skep_types::userns::{self, PREFERRED};

use crate::error::invalid;

/// Returns the spec with the mode of its tasks. `old` is the spec before an update.
pub(super) fn apply(mut spec: ServiceSpec, old: Option<&ServiceSpec>) -> Result<ServiceSpec, ControlError> {
    let label = skep_options::value(&spec.labels, USERNS).map(|mode| mode.to_string());
    // An end for a running service must not restart it.
    let is_preview = spec.labels.contains_key(EXPIRES) && old.is_none_or(|old| !old.task.userns.is_empty());
    let was_preview = old.is_some_and(|old| old.task.userns == PREFERRED);
    spec.task.userns = label.clone().unwrap_or_else(|| if is_preview || was_preview { PREFERRED } else { "" }.to_owned());
    let mode = spec.task.userns_mode();
    if let Some(label) = label.filter(|label| label != mode) {
        return Err(invalid(format!("conflicting options: the label {USERNS}={label} and the UsernsMode {mode}: remove one")));
    }
    if userns::size(mode).is_some() {
        let container = &spec.task.container;
        let settings = container.settings.as_deref().cloned().unwrap_or_default();
        let lenders = [&settings.host.sharing.pid, &settings.host.ipc_mode].map(|mode| HostSettings::lender(mode));
        if let Some(lender) = lenders.into_iter().flatten().next()
            && HostSettings::lender(&settings.host.network_mode).is_none()
        {
            return Err(invalid(format!(
                "a service with a user namespace shares processes or IPC with {lender} only together with its network: add the \
                 network mode service:{lender}, and give both services the label {USERNS}={mode}"
            )));
        }
        let network = spec.task.networks.iter().find_map(|network| network.target.predefined_name()).unwrap_or_default();
        let host = HostConfig { mounts: container.mounts.clone(), network_mode: network.to_owned(), ..settings.host };
        if let Some(setting) = userns::conflict(&host) {
            return Err(invalid(format!("conflicting options: a user namespace and {setting}: remove one")));
        }
    }
    Ok(spec)
}
