//! Reads the goal of a stack from Docker's JSON.

use serde_json::{Value, json};
use skep_own_api::history::RollbackBody;
use skep_own_api::plan::{FileBody, StackBody, StackServiceBody};
use skep_types::NetworkId;
use skep_types::file::FileKind;
use skep_types::stack::StackNetwork;
use skep_types::stack_plan::{StackFile, StackGoal, StackService, StackSpec};

use crate::ApiState;
use crate::body::JsonBody;
use crate::error::{ApiError, Handled};
use crate::host::{files, network_create};
use crate::own::deploys::{self, MAX_SERVICES};
use crate::own::history;
use crate::schema::{FILE_SPEC, NETWORK_CREATE};
use crate::swarm::services::{self, KnownNetworks};

pub(super) async fn of_version(app: &ApiState, stack: &str, body: RollbackBody) -> Handled<StackGoal> {
    Ok(StackGoal::Version { history: history::versions(app, stack).await?, target: body.deploy, prunes: body.prune })
}

pub(super) async fn read(app: &ApiState, stack: &str, body: StackBody) -> Handled<StackGoal> {
    let refuse = |cause: &str| ApiError::invalid(format!("deploy stack {stack}: {cause}"));
    let objects = body.networks.len() + body.secrets.len() + body.configs.len();
    if let Some(rollback) = body.rollback {
        if objects + body.services.len() + body.keep.len() > 0 {
            return Err(refuse("a request with Rollback cannot have networks, secrets, configs or services"));
        }
        return of_version(app, stack, rollback).await;
    }
    if body.services.len().max(objects) > MAX_SERVICES {
        return Err(refuse(&format!("it may have {MAX_SERVICES} services, and as many other objects: split the stack")));
    }
    let about = |kind: &str, spec: &Value| {
        let start = format!("deploy stack {stack}: {kind} {}", spec["Name"].as_str().unwrap_or_default());
        move |error: ApiError| ApiError::new(error.0.code, format!("{start}: {}", error.plain()))
    };
    let mut spec = StackSpec { kept: body.keep.into_iter().collect(), ..StackSpec::default() };
    for (position, body) in (0..).zip(body.networks) {
        let context = about("network", &body);
        // Stored IDs are random, so the highest ones are free.
        spec.networks.push(network(NetworkId(u128::MAX - position), body).map_err(context)?);
    }
    for (kind, bodies) in [(FileKind::Secret, body.secrets), (FileKind::Config, body.configs)] {
        for body in bodies {
            let context = about(kind.as_str(), &body.spec);
            spec.files.push(file(kind, body).map_err(context)?);
        }
    }
    let known = KnownNetworks::read(app).await?;
    let find = |name: &str| match spec.networks.iter().find(|network| network.spec.name == name) {
        Some(own) => Ok(own.id),
        None => known.find(name),
    };
    let read = |body: StackServiceBody| {
        let context = about("service", &body.spec);
        service(body, find).map_err(context)
    };
    spec.services = body.services.into_iter().map(read).collect::<Handled<_>>()?;
    Ok(StackGoal::Files(spec))
}

fn network(id: NetworkId, body: Value) -> Handled<StackNetwork> {
    let draft = network_create::read(JsonBody::from(body).fields(&NETWORK_CREATE)?)?;
    Ok(StackNetwork { id, spec: network_create::swarm_spec(draft)? })
}

fn file(kind: FileKind, body: FileBody) -> Handled<StackFile> {
    Ok(StackFile { spec: files::read(kind, JsonBody::from(body.spec).fields(&FILE_SPEC)?)?, version_name: body.version_name })
}

fn service(mut body: StackServiceBody, find: impl Fn(&str) -> Handled<NetworkId>) -> Handled<StackService> {
    // The reader of specs demands IDs. The plan replaces them.
    for (list, id) in [("Secrets", "SecretID"), ("Configs", "ConfigID")] {
        let files = body.spec.pointer_mut(&format!("/TaskTemplate/ContainerSpec/{list}")).and_then(Value::as_array_mut);
        for file in files.into_iter().flatten().filter_map(Value::as_object_mut) {
            file.insert(id.to_owned(), json!("by-name"));
        }
    }
    let mut spec = services::read_with(body.spec.into(), find)?;
    spec.task.registry_auth = body.registry_auth;
    let after = deploys::dependencies(body.after, body.after_start);
    Ok(StackService { spec, after, restarts_with: body.restarts_with, has_replicas: body.has_replicas })
}
