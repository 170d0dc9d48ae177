//! Validates specs before they are written. The error texts are Docker's. All checks are pure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use skep_options::ServiceOptions;
use skep_plan::constraint::Constraint;
use skep_state::{ObjectKey, ServiceTag, Store};
use skep_types::control::{Code, ControlError};
use skep_types::file::{FileKind, FileRef};
use skep_types::object::{Network, Version};
use skep_types::program::Program;
use skep_types::reference::Reference;
use skep_types::spec::{ContainerSpec, EndpointMode, Labels, PublishMode, Resources, ServiceSpec, UpdateConfig};
use skep_types::{ServiceId, limits, template};

use super::{hosts, settings};
use crate::error::{invalid, rpc};

/// Maximum length of a name: that of a DNS label.
const MAX_NAME: usize = 63;

/// Checks that a name can be used in DNS.
pub(crate) fn name(n: &str) -> Result<(), ControlError> {
    if n.is_empty() {
        return Err(invalid("meta: name must be provided"));
    }
    let inner = n.chars().all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '_');
    let ends = [n.chars().next(), n.chars().last()].into_iter().flatten().all(|c| c.is_ascii_alphanumeric());
    if !inner || !ends {
        return Err(invalid("name must be valid as a DNS name component"));
    }
    if n.len() > MAX_NAME {
        return Err(invalid("name must be 63 characters or fewer"));
    }
    Ok(())
}

/// Validates a service spec, and returns its options. `id` is the id of the service in case of an update.
pub(crate) fn service(
    store: &Store,
    spec: &ServiceSpec,
    options: &ServiceOptions,
    id: Option<ServiceId>,
) -> Result<(), ControlError> {
    name(&spec.name)?;
    labels(&spec.labels)?;
    match id.and_then(|id| store.service(id)) {
        Some(old) => {
            skep_options::check_service(&skep_options::without_kept(&spec.labels, &old.spec.labels)).map_err(invalid)?
        }
        None => skep_options::check_service(&spec.labels).map_err(invalid)?,
    }
    let known = id.and_then(|id| store.service(id)).map(|old| &old.spec.task.container.mounts[..]).unwrap_or_default();
    let mut mounts = spec.task.container.mounts.iter().filter(|mount| !known.contains(mount));
    mounts.try_for_each(skep_options::backup::check_volume_labels).map_err(invalid)?;
    skep_plan::rebalance::check_label(spec).map_err(invalid)?;
    resources(&spec.task.resources)?;
    constraints(store, spec, id)?;
    container(&spec.task.container)?;
    files(store, &spec.task.container)?;
    if spec.mode.is_job() && (spec.update.is_some() || spec.rollback.is_some()) {
        return Err(invalid("Jobs may not have an update config"));
    }
    for u in [&spec.update, &spec.rollback].into_iter().flatten() {
        update(u)?;
    }
    endpoint(spec)?;
    settings::check(spec)?;
    super::program::check(spec)?;
    super::group::check(store, spec).map_err(invalid)?;
    super::container::check_apart(store, spec, id)?;
    let publishes = spec.endpoint.ports.iter().any(|p| p.mode == PublishMode::Ingress);
    let is_routed = skep_options::hosts::has_host(spec);
    let mut networks: Vec<Arc<Network>> = Vec::new();
    for n in &spec.task.networks {
        if let Some(own) = n.target.predefined_name() {
            if spec.task.networks.len() > 1 {
                return Err(invalid(format!("a service on the host's network \"{own}\" cannot join other networks")));
            }
            if is_routed {
                let text = "a service on the host's network cannot have a host name: use an overlay network";
                return Err(invalid(text));
            }
            if publishes {
                let instead = "publish them with mode=host, or use an overlay network";
                return Err(invalid(format!(
                    "a service on the host's network \"{own}\" cannot publish ingress ports: {instead}"
                )));
            }
            continue;
        }
        let net = store
            .network(n.target)
            .ok_or_else(|| ControlError::new(Code::NotFound, format!("network {} not found", n.target)))?;
        if net.spec.ingress {
            return Err(invalid(format!("Service cannot be explicitly attached to the ingress network \"{}\"", net.spec.name)));
        }
        if let Some(other) = networks.iter().find(|o| o.overlaps(net)) {
            // Sort by name, because clients send networks ordered by id.
            let [a, b] = if other.spec.name < net.spec.name { [other, net] } else { [net, other] };
            return Err(invalid(format!(
                "networks {} ({}) and {} ({}) have overlapping subnets: a service can join only one of them",
                a.spec.name, a.subnet, b.spec.name, b.subnet
            )));
        }
        networks.push(Arc::clone(net));
    }
    hosts::check(store, spec, options, id)?;
    ports_are_free(store, spec, id)?;
    if (publishes || is_routed) && store.ingress().is_none() {
        let text = "service needs ingress network, but no ingress network is present";
        return Err(rpc(Code::FailedPrecondition, text));
    }
    super::options::check(options)
}

pub(crate) fn labels(l: &Labels) -> Result<(), ControlError> {
    if l.keys().any(String::is_empty) { Err(invalid("label key must not be empty")) } else { Ok(()) }
}

/// Checks the placement constraints. An existing service keeps those that it has, even if they refer to unknown fields.
fn constraints(store: &Store, spec: &ServiceSpec, id: Option<ServiceId>) -> Result<(), ControlError> {
    let existing =
        id.and_then(|id| store.service(id)).map(|s| s.spec.task.placement.constraints.as_slice()).unwrap_or_default();
    for text in &spec.task.placement.constraints {
        let constraint = Constraint::parse(text).map_err(invalid)?;
        if !existing.contains(text) {
            constraint.check_field().map_err(invalid)?;
        }
    }
    Ok(())
}

fn resources(r: &Resources) -> Result<(), ControlError> {
    let signed = |n: u64| i64::try_from(n).unwrap_or(i64::MAX);
    for (cpus, memory) in [(r.limit_nano_cpus, r.limit_memory), (r.reserve_nano_cpus, r.reserve_memory)] {
        limits::nano_cpus(signed(cpus)).and_then(|_| limits::memory(signed(memory))).map_err(invalid)?;
    }
    if r.limit_swap.is_some() && r.limit_memory == 0 {
        return Err(invalid("memory swap provided, but no memory-limit was set"));
    }
    Ok(())
}

fn container(c: &ContainerSpec) -> Result<(), ControlError> {
    template::check(c).map_err(invalid)?;
    if c.image.is_empty() {
        return Err(invalid("ContainerSpec: image reference must be provided"));
    }
    if Program::parse(&c.image).map_err(invalid)?.is_none() && Reference::parse(&c.image).is_err() {
        return Err(invalid(format!("ContainerSpec: {:?} is not a valid repository/tag", c.image)));
    }
    let mut targets = BTreeSet::new();
    match c.mounts.iter().find(|m| !targets.insert(&m.target)) {
        Some(twice) => Err(invalid(format!("ContainerSpec: duplicate mount point: {}", twice.target))),
        None => Ok(()),
    }
}

/// Checks that the secrets and configs of a container exist and have different targets.
fn files(store: &Store, c: &ContainerSpec) -> Result<(), ControlError> {
    for kind in [FileKind::Secret, FileKind::Config] {
        let (word, mut targets) = (kind.as_str(), BTreeMap::new());
        for f in c.files.iter().filter(|f| f.kind == kind) {
            let file_name = f.target.split('/').rfind(|part| !part.is_empty());
            if matches!(file_name, None | Some("." | "..")) {
                return Err(invalid(format!("malformed file {word} reference, invalid target file name provided")));
            }
            if let Some(first) = targets.insert(f.path(), &f.name) {
                let (name, target) = (&f.name, &f.target);
                let text = format!("{word} references '{first}' and '{name}' have a conflicting target: '{target}'");
                return Err(invalid(text));
            }
        }
        let is_there =
            |f: &&FileRef| store.file(f.id).is_some_and(|x| !x.is_managed() && x.spec.kind == kind && x.spec.name == f.name);
        let missing: Vec<&str> = c.files.iter().filter(|f| f.kind == kind && !is_there(f)).map(|f| f.name.as_str()).collect();
        if !missing.is_empty() {
            let plural = if missing.len() == 1 { "" } else { "s" };
            return Err(invalid(format!("{word}{plural} not found: {}", missing.join(", "))));
        }
    }
    Ok(())
}

/// Returns the versions of the secrets and configs that a service uses. The service is not written if one of them is
/// removed in the meantime.
pub(crate) fn reads_of_files(store: &Store, c: &ContainerSpec) -> Vec<(ObjectKey, Version)> {
    c.files.iter().map(|f| (ObjectKey::File(f.id), store.version(ObjectKey::File(f.id)))).collect()
}

fn update(u: &UpdateConfig) -> Result<(), ControlError> {
    if (0.0..=1.0).contains(&u.max_failure_ratio) {
        Ok(())
    } else {
        Err(invalid("TaskSpec: update-maxfailureratio cannot be less than 0 or bigger than 1"))
    }
}

fn endpoint(spec: &ServiceSpec) -> Result<(), ControlError> {
    let mut seen: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
    for p in &spec.endpoint.ports {
        if p.target == 0 {
            return Err(invalid("EndpointSpec: target port must be between 1 and 65535"));
        }
        if spec.endpoint.mode == EndpointMode::Dnsrr && p.mode == PublishMode::Ingress {
            return Err(invalid("EndpointSpec: port published with ingress mode can't be used with dnsrr mode"));
        }
        // A node can publish the same number on several of its addresses.
        let addresses = seen.entry((p.protocol, p.published)).or_default();
        let is_new = addresses.insert(if p.mode == PublishMode::Host { p.host_ip } else { None });
        if p.published != 0 && (!is_new || addresses.len() > 1 && addresses.contains(&None)) {
            return Err(invalid("EndpointSpec: duplicate published ports provided"));
        }
    }
    Ok(())
}

/// Checks that no other service publishes one of the ports. An ingress port conflicts with ingress and host ports.
pub(super) fn ports_are_free(store: &Store, spec: &ServiceSpec, id: Option<ServiceId>) -> Result<(), ControlError> {
    for p in spec.endpoint.ports.iter().filter(|p| p.published != 0) {
        for other in store.services_with(ServiceTag::Port(p.protocol, p.published)).filter(|s| Some(s.id) != id) {
            for o in other.ports.iter().filter(|o| o.protocol == p.protocol && o.published == p.published) {
                if other.is_hidden() {
                    let next = format!("choose another port, or remove the container: service rm {}", other.spec.name);
                    return Err(invalid(format!(
                        "port '{}' is already in use by {}: {next}",
                        p.published,
                        super::container::describe(other)
                    )));
                }
                let how = match (p.mode, o.mode) {
                    (_, PublishMode::Ingress) => "an ingress port",
                    (PublishMode::Ingress, PublishMode::Host) => "a host-published port",
                    // Two host ports only prevent their tasks from running on the same node.
                    (PublishMode::Host, PublishMode::Host) => continue,
                };
                return Err(rpc(
                    Code::InvalidArgument,
                    format!(
                        "port '{}' is already in use by service '{}' ({}) as {how}",
                        p.published, other.spec.name, other.id
                    ),
                ));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use skep_state::{Op, Transaction};
    use skep_types::file::{FileSpec, StoredFile};
    use skep_types::object::{Meta, Service};
    use skep_types::spec::{ServiceMode, TaskSpec};
    use skep_types::{FileId, Time};

    fn spec_with(container: ContainerSpec) -> ServiceSpec {
        let container = ContainerSpec { image: "i".into(), ..container };
        ServiceSpec {
            name: "web".into(),
            mode: ServiceMode::Global,
            task: TaskSpec { container, ..Default::default() },
            ..ServiceSpec::default()
        }
    }

    #[test]
    fn secret_target_may_contain_parent_directories() {
        let kind = FileKind::Secret;
        let spec =
            FileSpec { kind, name: "s".into(), labels: Labels::new(), data: vec![1].into(), template: false, driver: None };
        let secret = StoredFile { id: FileId(1), meta: Meta::default(), spec };
        let mut store = Store::default();
        store.apply(1, &Transaction::new(Time(1), vec![], vec![Op::PutFile(Box::new(secret))])).unwrap();
        let with = |targets: &[&str]| {
            let file = |target: &&str| FileRef {
                kind,
                id: FileId(1),
                name: "s".into(),
                target: (*target).into(),
                uid: 0,
                gid: 0,
                mode: 0o444,
            };
            let files = targets.iter().map(file).collect();
            service(&store, &spec_with(ContainerSpec { files, ..Default::default() }), &ServiceOptions::NONE, None)
                .map_err(|e| e.message)
        };
        assert_eq!(with(&["../x", "x"]), Ok(()));
        assert!(with(&["../secrets/x", "x"]).unwrap_err().contains("have a conflicting target"));
        for target in ["", "/", ".", "../.."] {
            assert!(with(&[target]).unwrap_err().contains("invalid target file name provided"), "{target:?}");
        }
    }

    #[test]
    fn existing_service_keeps_constraint_on_unknown_field() {
        let constraint = |text: &str| {
            let mut spec = spec_with(ContainerSpec::default());
            spec.task.placement.constraints = vec![text.into()];
            spec
        };
        let misspelt = constraint("node.rol==worker");
        let mut store = Store::default();
        assert!(
            service(&store, &misspelt, &ServiceOptions::NONE, None)
                .unwrap_err()
                .message
                .contains("'node.rol' is not a field of nodes")
        );
        let old = Service::new(ServiceId(1), misspelt.clone(), Time(1));
        store.apply(1, &Transaction::new(Time(1), vec![], vec![Op::PutService(Box::new(old))])).unwrap();
        assert_eq!(service(&store, &misspelt, &ServiceOptions::NONE, Some(ServiceId(1))), Ok(()));
        assert!(service(&store, &constraint("node.roll==worker"), &ServiceOptions::NONE, Some(ServiceId(1))).is_err());
    }
}
