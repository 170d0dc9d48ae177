//! Reads the goal of a stack from Docker's JSON.

use serde_json::{Value, json};
use skep_own_api::history::RollbackBody;
use skep_own_api::plan::{FileBody, FilesBody, PathAnswer, RestoreBody, StackBody, StackServiceBody};
use skep_own_api::volumes::HostPath;
use skep_types::directory::Unfit;
use skep_types::file::FileKind;
use skep_types::operation::BackupSelection;
use skep_types::stack::StackNetwork;
use skep_types::stack_plan::{FileFacts, GivenSetting, PathFact, RestoreGoal, StackFile, StackGoal, StackService, StackSpec};
use skep_types::{NetworkId, NodeId, Time};

use crate::ApiState;
use crate::body::JsonBody;
use crate::error::{ApiError, Handled};
use crate::host::{files, network_create};
use crate::own::deploys::{self, MAX_SERVICES};
use crate::own::volume_backups::parse_origin;
use crate::own::{history, swarm_backups};
use crate::schema::{FILE_SPEC, NETWORK_CREATE};
use crate::swarm::services::{self, KnownNetworks};

/// The fields whose absence a spec does not show.
const SETTINGS: [(&str, GivenSetting); 4] = [
    ("/UpdateConfig/FailureAction", GivenSetting::FailureAction),
    ("/UpdateConfig/MaxFailureRatio", GivenSetting::MaxFailureRatio),
    ("/UpdateConfig/Order", GivenSetting::Order),
    ("/TaskTemplate/ContainerSpec/Healthcheck/StartPeriod", GivenSetting::StartPeriod),
];

pub(super) async fn of_version(app: &ApiState, stack: &str, body: RollbackBody) -> Handled<StackGoal> {
    Ok(StackGoal::Version { history: history::versions(app, stack).await?, target: body.deploy, prunes: body.prune })
}

async fn of_backups(app: &ApiState, stack: &str, body: RestoreBody) -> Handled<StackGoal> {
    let origins = body.origins.into_iter().map(|(volume, origin)| Ok((volume, parse_origin(&origin)?)));
    let history = history::any_versions(app, stack).await?;
    let until = match (body.until, &body.deploy) {
        (until, None) => until.map(Time::from_unix_seconds),
        (None, Some(deploy)) => Some(history.time_of_data(stack, deploy).map_err(ApiError::invalid)?),
        (Some(_), Some(_)) => return Err(ApiError::invalid(format!("restore stack {stack}: send either Until or Deploy"))),
    };
    Ok(StackGoal::Restored(RestoreGoal {
        selection: BackupSelection { until, origins: origins.collect::<Handled<_>>()? },
        shown: swarm_backups::chosen(&body.backups)?,
        history,
        ..RestoreGoal::default()
    }))
}

pub(super) async fn read(app: &ApiState, stack: &str, body: StackBody) -> Handled<StackGoal> {
    let refuse = |cause: &str| ApiError::invalid(format!("deploy stack {stack}: {cause}"));
    let objects = body.networks.len() + body.secrets.len() + body.configs.len();
    let services = body.services.len() + body.unselected.len();
    let has_files = objects + services + body.keep.len() > 0;
    let goals = [body.rollback.is_some(), body.remove, body.stop, body.start, body.restore.is_some(), has_files];
    if goals.into_iter().filter(|is_given| *is_given).count() > 1 {
        return Err(refuse(
            "a request with Rollback, Remove, Stop, Start or Restore cannot have another of them, or networks, secrets, configs or services",
        ));
    }
    if body.protect {
        return Err(refuse(
            "the managers apply the settings of the swarm themselves: upgrade skep, and run skep protect again",
        ));
    }
    match (body.rollback, body.restore) {
        (Some(rollback), _) => return of_version(app, stack, rollback).await,
        (_, Some(restore)) => return of_backups(app, stack, restore).await,
        _ if body.remove => return Ok(StackGoal::Removed),
        _ if body.stop => return Ok(StackGoal::Stopped),
        _ if body.start => return Ok(StackGoal::Started),
        _ => {}
    }
    if services.max(objects) > MAX_SERVICES {
        return Err(refuse(&format!("it may have {MAX_SERVICES} services, and as many other objects: split the stack")));
    }
    let about = |kind: &str, spec: &Value| {
        let start = format!("deploy stack {stack}: {kind} {}", spec["Name"].as_str().unwrap_or_default());
        move |error: ApiError| ApiError::new(error.0.code, format!("{start}: {}", error.plain()))
    };
    let mut spec =
        StackSpec { kept: body.keep.into_iter().collect(), facts: body.files.map(facts).transpose()?, ..StackSpec::default() };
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
    let read_unselected = |body: StackServiceBody| {
        let context = about("service", &body.spec);
        // Its external networks need not exist yet.
        service(body, |name| Ok(find(name).unwrap_or_default())).map_err(context)
    };
    spec.services = body.services.into_iter().map(read).collect::<Handled<_>>()?;
    spec.unselected = body.unselected.into_iter().map(read_unselected).collect::<Handled<_>>()?;
    Ok(StackGoal::Files(spec))
}

fn node_id(text: &str) -> Handled<NodeId> {
    text.parse().map_err(|_| ApiError::invalid(format!("invalid node ID {text:?}: use one from `skep node ls`")))
}

fn facts(body: FilesBody) -> Handled<FileFacts> {
    let fact = |answer| match answer {
        PathAnswer::Failed(cause) => PathFact::Failed(cause),
        PathAnswer::Found(HostPath { exists: false, .. }) => PathFact::Missing,
        PathAnswer::Found(HostPath { empty: Some(true), .. }) => PathFact::Empty,
        PathAnswer::Found(HostPath { inode: Some(inode), changed: Some(changed), size, .. }) => {
            PathFact::Filled { inode, changed, size }
        }
        PathAnswer::Found(_) => PathFact::Failed("its answer has no inode".to_owned()),
    };
    let manager = node_id(&body.manager)?;
    let mut facts =
        FileFacts { manager, project: body.project, filled: body.filled, volumes: body.volumes, ..FileFacts::default() };
    for (path, answers) in body.paths {
        for (node, answer) in &answers {
            let directory = match answer {
                PathAnswer::Found(found) => found.unfit.map_or(Ok(found.directory), Err),
                PathAnswer::Failed(_) => Err(Unfit::Node),
            };
            facts.directories.insert((path.clone(), node_id(node)?), directory);
        }
        let answers = answers.into_iter().map(|(node, answer)| Ok((node_id(&node)?, fact(answer))));
        facts.paths.insert(path, answers.collect::<Handled<_>>()?);
    }
    Ok(facts)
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
    let is_given = |(field, _): &(&str, _)| body.spec.pointer(field).is_some_and(|value| !value.is_null());
    let given = SETTINGS.into_iter().filter(is_given).map(|(_, setting)| setting).collect();
    let mut spec = services::read_with(body.spec.into(), find)?;
    spec.task.registry_auth = body.registry_auth;
    let after = deploys::dependencies(body.after, body.after_start);
    let key = if body.key.is_empty() { spec.name.clone() } else { body.key };
    let shown_node = body.tie.as_deref().map(node_id).transpose()?;
    let StackServiceBody { restarts_with, has_replicas, paths, .. } = body;
    Ok(StackService { spec, after, restarts_with, has_replicas, key, given, paths, shown_node })
}
