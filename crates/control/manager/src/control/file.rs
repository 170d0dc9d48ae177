//! Secrets and configs: create, change labels, and remove if unused. The data of a secret is never returned.

use std::sync::Arc;

use skep_options::protect;
use skep_plan::stack::named_by;
use skep_state::{ObjectKey, Op, Store, Transaction};
use skep_types::control::{Code, ControlError, ControlResponse};
use skep_types::deploy::Deploy;
use skep_types::file::{FileKind, FileSpec, StoredFile};
use skep_types::object::{Meta, Service, UpdateState, Version};
use skep_types::site::MANAGED;
use skep_types::spec::{Labels, ServiceSpec};
use skep_types::{FileId, Time, template};

use super::service::{DecisionError, out_of_sequence};
use super::validate::labels;
use super::{expiry, lookup};
use crate::error::{invalid, rpc};
use crate::shared::Shared;

/// Maximum length of a name.
const MAX_NAME: usize = 64;

/// Checks the labels, one of which only the managers may use.
fn own_labels(all: &Labels) -> Result<(), ControlError> {
    labels(all)?;
    if all.contains_key(MANAGED) {
        return Err(invalid(format!("label {MANAGED} is reserved for certificates of the swarm")));
    }
    Ok(())
}

fn check(spec: &FileSpec) -> Result<(), ControlError> {
    let (name, kind) = (&spec.name, spec.kind);
    if name.is_empty() {
        return Err(invalid("name must be provided"));
    }
    let inner = name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.'));
    let ends = [name.chars().next(), name.chars().last()].into_iter().flatten().all(|c| c.is_ascii_alphanumeric());
    if !inner || !ends || name.len() > MAX_NAME {
        let allowed = "only 64 [a-zA-Z0-9-_.] characters allowed, and the start and end character must be [a-zA-Z0-9]";
        return Err(invalid(format!("invalid name, {allowed}")));
    }
    own_labels(&spec.labels)?;
    if let Some(driver) = &spec.driver {
        if kind != FileKind::Secret {
            return Err(invalid(format!("a {} cannot have a driver: secrets can", kind.as_str())));
        }
        if driver.name.is_empty() {
            return Err(invalid("driver name: name must be provided"));
        }
        if !spec.data.0.is_empty() {
            let text = "a secret with a driver has no data of its own: create it without a file, or without --driver";
            return Err(invalid(text));
        }
        return Ok(());
    }
    if !(1..kind.limit()).contains(&spec.data.0.len()) {
        let (kind, limit) = (kind.as_str(), kind.limit());
        return Err(invalid(format!("{kind} data must be larger than 0 and less than {limit} bytes")));
    }
    if spec.template {
        let text = std::str::from_utf8(&spec.data.0).map_err(|_| invalid("a template must be text in UTF-8"))?;
        template::check_payload(text).map_err(invalid)?;
    }
    Ok(())
}

/// Returns the operation that creates a secret or config.
pub(crate) fn add(store: &Store, id: FileId, spec: &FileSpec, now: Time) -> Result<Op, ControlError> {
    check(spec)?;
    expiry::check(&spec.labels, None, now)?;
    if store.file_by_name(spec.kind, &spec.name).is_some() {
        return Err(rpc(Code::AlreadyExists, format!("{} {} already exists", spec.kind.as_str(), spec.name)));
    }
    Ok(Op::PutFile(Box::new(StoredFile { id, meta: Meta::default(), spec: spec.clone() })))
}

pub(crate) async fn create(shared: &Shared, spec: &FileSpec) -> Result<ControlResponse, ControlError> {
    let id = FileId(shared.clock.new_id());
    shared
        .decide(|store| -> Result<_, DecisionError> {
            let now = shared.clock.now();
            Ok((Transaction::new(now, vec![], vec![add(store, id, spec, now)?]), ()))
        })
        .await?;
    Ok(ControlResponse::FileCreated { id })
}

pub(crate) fn list(store: &Store, kind: FileKind) -> ControlResponse {
    ControlResponse::Files(store.files(kind).filter(|file| !file.is_managed()).map(StoredFile::shown).collect())
}

pub(crate) fn get(store: &Store, kind: FileKind, target: &str) -> Result<ControlResponse, ControlError> {
    lookup::file(store, kind, target).map(|f| ControlResponse::Files(vec![f.shown()]))
}

pub(crate) async fn update(
    shared: &Shared,
    target: &str,
    version: Version,
    spec: &FileSpec,
) -> Result<ControlResponse, ControlError> {
    shared
        .decide(|store| -> Result<_, DecisionError> {
            let old = lookup::file(store, spec.kind, target)?;
            if old.meta.version != version {
                return Err(out_of_sequence().into());
            }
            own_labels(&spec.labels)?;
            expiry::check(&spec.labels, Some(&old.spec.labels), shared.clock.now())?;
            let new = FileSpec { labels: spec.labels.clone(), ..old.spec.clone() };
            if spec.name.is_empty() {
                let text = format!("Name is missing: send the current spec of {} with the new Labels", old.spec.name);
                return Err(invalid(text).into());
            }
            let same_data = spec.data.0.is_empty() || spec.data == old.spec.data;
            if spec.name != old.spec.name
                || !same_data
                || (&spec.driver, spec.template) != (&old.spec.driver, old.spec.template)
            {
                return Err(invalid("only updates to Labels are allowed").into());
            }
            let ops = vec![Op::PutFile(Box::new(StoredFile { spec: new, ..(*old).clone() }))];
            Ok((Transaction::new(shared.clock.now(), vec![(ObjectKey::File(old.id), version)], ops), ()))
        })
        .await?;
    Ok(ControlResponse::Done)
}

pub(crate) async fn remove(shared: &Shared, kind: FileKind, target: &str) -> Result<ControlResponse, ControlError> {
    shared
        .decide(|store| -> Result<_, DecisionError> {
            let old = lookup::file(store, kind, target)?;
            let names = |service: &&Arc<Service>| skep_options::uses_file(service, &old);
            let mut users: Vec<&str> = store.services_naming(&old).filter(names).map(|x| x.spec.name.as_str()).collect();
            if !users.is_empty() {
                users.sort_unstable();
                users.dedup();
                let services = if users.len() == 1 { "service" } else { "services" };
                let (kind, name, users) = (kind.as_str(), &old.spec.name, users.join(", "));
                return Err(invalid(format!("{kind} '{name}' is in use by the following {services}: {users}")).into());
            }
            let settings = protect::Settings::of(store.cluster().map(|cluster| &cluster.spec.labels));
            if kind == FileKind::Secret
                && settings
                    .and_then(|settings| settings.target)
                    .is_some_and(|target| [target.secret, &protect::stacks_secret(target.secret)].contains(&&*old.spec.name))
            {
                return Err(invalid(format!(
                    "secret '{}' is in use for the backups of the swarm: see skep protect",
                    old.spec.name
                ))
                .into());
            }
            if let Some(service) = awaiting(store, &old) {
                let kind = kind.as_str();
                let name = &old.spec.name;
                let remedy = "wait for the end of its update or deploy";
                return Err(invalid(format!(
                    "{kind} '{name}' is in use by service {service}, which may still get it: {remedy}"
                ))
                .into());
            }
            // If a service starts to use it in the meantime, either the service or the removal is rejected.
            let ops = vec![Op::DeleteFile(old.id)];
            Ok((Transaction::new(shared.clock.now(), vec![], ops), ()))
        })
        .await?;
    Ok(ControlResponse::Done)
}

/// Returns the name of a service that gets a secret or config in a later step of its deploy, or if its update is rolled back.
fn awaiting<'a>(store: &'a Store, file: &StoredFile) -> Option<&'a str> {
    let may_return = |service: &&Arc<Service>| {
        let is_updating = match &service.update_status {
            Some(update) => update.state == UpdateState::Updating,
            // The planner has not begun the update yet.
            None => store.tasks_of_service(service.id).any(|task| task.is_desired() && task.revision != service.revision),
        };
        is_updating && skep_plan::deploy::rolls_back(&service.spec)
    };
    let previous = store.services().filter(may_return).filter_map(|service| service.previous_spec.as_deref());
    // `stack rm` removes the services of a deploy, and then its files.
    let is_wanted = |deploy: &&Arc<Deploy>| store.services_of_stack(&deploy.stack).next().is_some();
    let coming = store.deploys().filter(is_wanted).flat_map(|deploy| deploy.specs());
    let names_it = |spec: &&ServiceSpec| named_by(spec).any(|named| named == (file.spec.kind, file.spec.name.as_str()));
    previous.chain(coming).find(names_it).map(|spec| spec.name.as_str())
}
