//! Checks the members of groups. Their main service need not exist, because clients create the services of a stack in any order.

use skep_options::{GROUP, SCALE_MAX, VOLUME_SHARED, hosts, main_service, shares_volumes};
use skep_state::Store;
use skep_types::spec::{HostSettings, ServiceMode, ServiceSpec};

pub(super) fn check(store: &Store, spec: &ServiceSpec) -> Result<(), String> {
    if shares_volumes(&spec.labels) && spec.mode.is_global() {
        return Err(format!("label {VOLUME_SHARED}: the tasks of a global service run on different nodes: remove the label"));
    }
    if let Some(name) = main_service(spec) {
        if spec.labels.contains_key(SCALE_MAX) {
            return Err(format!("label {SCALE_MAX}: {} has as many tasks as {name}: set the label there", spec.name));
        }
        store.service_by_name(name).map_or(Ok(()), |main| pair(&main.spec, spec))?;
    }
    store.members(&spec.name).try_for_each(|member| pair(spec, &member.spec))?;
    spec.task.container.settings.as_ref().map_or(Ok(()), |settings| namespaces(store, spec, settings))
}

fn pair(main: &ServiceSpec, member: &ServiceSpec) -> Result<(), String> {
    let has_any_slot = matches!(member.mode, ServiceMode::ReplicatedJob { .. });
    let cause = match main_service(main) {
        Some(outer) => format!("which is in the group of {outer}: name {outer} instead"),
        None if main.mode.is_job() => "which is a job: name a replicated or global service".to_owned(),
        None if main.mode.is_global() != member.mode.is_global() && !has_any_slot => {
            format!("which is {}: give both the same mode", main.mode.as_str())
        }
        None => return Ok(()),
    };
    Err(format!("label {GROUP} of {} names {}, {cause}", member.name, main.name))
}

fn namespaces(store: &Store, spec: &ServiceSpec, settings: &HostSettings) -> Result<(), String> {
    for lender in settings.lenders() {
        if lender == spec.name {
            return Err(format!("service {lender} cannot join its own namespace: name another service"));
        }
        let group = store.service_by_name(lender).map(|other| main_service(&other.spec).unwrap_or(lender));
        if main_service(spec).is_none_or(|own| group.is_some_and(|group| group != own)) {
            return Err(format!(
                "service:{lender} needs a task on the same node: set the label {GROUP}={}",
                group.unwrap_or(lender)
            ));
        }
    }
    let Some(lender) = HostSettings::lender(&settings.host.network_mode) else { return Ok(()) };
    let container = &spec.task.container;
    let conflicts = [
        ("networks", !spec.task.networks.is_empty()),
        ("published ports", !spec.endpoint.ports.is_empty()),
        ("host names", hosts::has_host(spec) || !container.hostname.is_empty()),
        ("DNS servers", !container.dns.nameservers.is_empty()),
        ("extra hosts", !container.hosts.is_empty()),
    ];
    match conflicts.into_iter().find(|(_, is_set)| *is_set) {
        Some((what, _)) => {
            Err(format!("service {} uses the network of {lender}, so it cannot have {what}: move them to {lender}", spec.name))
        }
        None => Ok(()),
    }
}
