//! `stack deploy`: updates the swarm to match the Compose files, in the same order and with the same messages as
//! Docker's client.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};
use skep_compose::{Stack, StackService};

use super::image::{self, Resolve};
use super::plan::{self, ContentKind, Current, DeployedObjects, NAMESPACE, ObjectStep};
use super::{fetch, history, host_port, scale, source};
use crate::app::{App, Failure};
use crate::client::{Client, ClientError, MAX_ATTEMPTS, RequestRefusal, escape, query};
use crate::config::auth;
use crate::grammar::Matches;
use crate::options;
use crate::output::{print, warn};
use crate::progress::{self, ProgressOutput};

/// Notice if neither `--detach` nor `--wait` was given.
const DETACH_NOTICE: &str = "Since --detach=false was not specified, tasks will be created in the background.";
/// Announcement of Docker's client, which does not apply to Skep.
const DOCKER_DETACH_PLAN: &str = "In a future release, --detach=false will become the default.";

/// Runs `stack deploy`.
///
/// # Errors
/// Fails at the first error; changes that were already made remain.
pub async fn deploy(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let name = matches.arg(0);
    skep_compose::check_name(name)?;
    let options = DeployOptions {
        resolve: Resolve::read(matches.text("resolve-image"))?,
        sends_credentials: matches.on("with-registry-auth"),
        prunes: matches.on("prune"),
    };
    let mut stack = source::stack(&app.program, matches, name)?;
    if app.program != "docker" {
        Failure::all(stack.services.iter().filter_map(misplaced_labels).collect())?;
    }
    check_addresses(app, &stack).await?;
    host_port::add_host_ports(app, &mut stack).await?;
    if !matches.given("detach") && !matches.given("wait") {
        warn(DETACH_NOTICE);
        if app.program == "docker" {
            warn(DOCKER_DETACH_PLAN);
        }
    }
    // The output of `docker` is that of Docker's client.
    if app.program != "docker" {
        stack.services.iter().filter_map(|service| super::split::warning(&service.body)).for_each(|warning| warn(&warning));
    }
    let changed_services = apply_stack(app, &stack, options).await?;
    if !super::should_wait(matches) {
        return Ok(0);
    }
    wait(app, app.client().await?, changed_services, matches.on("quiet")).await
}

/// Returns the error for a service whose containers have labels of Skep that it lacks. It would run without its password or its backups.
fn misplaced_labels(service: &StackService) -> Option<Failure> {
    let StackService { position, key, body, .. } = service;
    let labels = body["TaskTemplate"]["ContainerSpec"]["Labels"].as_object()?.keys().map(String::as_str);
    let lost: Vec<&str> = labels.filter(|label| label.starts_with("skep.") && body["Labels"][*label].is_null()).collect();
    (!lost.is_empty()).then(|| {
        Failure::new(format!(
            "{position}: service {key}: move {} to deploy.labels, or use skep up. Nothing was changed",
            lost.join(", ")
        ))
    })
}

/// Fails if a port has an address, and the daemon would ignore it.
async fn check_addresses(app: &App, stack: &Stack) -> Result<(), Failure> {
    let has_address = |service: &&StackService| {
        service.body["EndpointSpec"]["Ports"].as_array().into_iter().flatten().any(|port| port["HostIP"].is_string())
    };
    match stack.services.iter().find(has_address) {
        Some(StackService { position, key, .. }) if !crate::commands::build::is_skep(app).await? => Err(Failure::new(format!(
            "{position}: service {key}: this daemon is Docker, which publishes a port on all addresses: remove the address, or the port"
        ))),
        _ => Ok(()),
    }
}

/// Options of a deploy.
#[derive(Debug, Clone, Copy)]
struct DeployOptions {
    /// Which images are looked up.
    resolve: Resolve,
    /// Sends the credentials for the registries to the nodes.
    sends_credentials: bool,
    /// Removes services that the stack no longer defines.
    prunes: bool,
}

/// Updates the swarm to match a stack. Returns names and IDs of the services that were changed.
async fn apply_stack(app: &App, stack: &Stack, options: DeployOptions) -> Result<Vec<(String, String)>, Failure> {
    let client = app.client().await?;
    let current = fetch::current(client, stack).await?;
    plan::references(stack, &current)?;
    let auth = options.sends_credentials;
    // Query the registries while networks, secrets and configs are created.
    let (resolved_images, prepared) = tokio::join!(
        image::look_up(app, client, stack, &current, options.resolve, auth),
        prepare(client, stack, &current, options.prunes),
    );
    let (networks, found) = prepared?;
    let mut bodies = Map::new();
    let mut headers = BTreeMap::new();
    let mut warned = BTreeSet::new();
    for service in &stack.services {
        let mut body = plan::resolved(&service.body, &networks, &found, &current)
            .map_err(|e| Failure::new(format!("{}: service {}: {e}", service.position, service.key)))?;
        if let Some(text) = image::apply(&mut body, service, &current, &resolved_images)
            && warned.insert(service.image.clone())
        {
            warn(&text);
        }
        if auth {
            headers.insert(service.name.as_str(), auth::header(&app.config, &service.image));
        }
        bodies.insert(service.name.clone(), body);
    }
    let changed_services = apply_all(client, &bodies, &headers, &current).await?;
    scale::warnings(stack, &current).iter().for_each(|warning| warn(warning));
    prune_versions(client, stack, &current).await;
    Ok(changed_services)
}

/// Prepares the deploy: removes services that are no longer defined, and creates networks, secrets and configs.
async fn prepare(
    client: &Client,
    stack: &Stack,
    current: &Current,
    prune: bool,
) -> Result<(BTreeMap<String, String>, DeployedObjects), Failure> {
    if prune {
        for (name, id) in plan::leftover(&stack.services.iter().map(|s| s.name.as_str()).collect(), current) {
            remove(client, &name, &id).await?;
        }
    }
    let mut ids = plan::networks(stack, current)?;
    for network in stack.networks.iter() {
        if ids.contains_key(&network.name) {
            continue;
        }
        print(&format!("Creating network {}\n", network.name))?;
        let created = client.call("POST", "/networks/create", Some(&network.body)).await;
        let created = created.map_err(|e| with_context(&format!("failed to create network {}", network.name), e))?;
        ids.insert(network.name.clone(), created["Id"].as_str().unwrap_or_default().to_owned());
    }
    let mut found = DeployedObjects::default();
    for kind in [ContentKind::Secret, ContentKind::Config] {
        let (objects, existing) = match kind {
            ContentKind::Secret => (&stack.secrets, &current.secrets),
            ContentKind::Config => (&stack.configs, &current.configs),
        };
        for object in objects {
            let step = plan::object_step(kind, object, &stack.name, existing);
            let (name, id) = apply_object(client, kind, step).await?;
            found.put(kind, &object.name, &name, &id);
        }
    }
    Ok((ids, found))
}

fn with_context(what: &str, e: ClientError) -> Failure {
    let why = Failure::from(e);
    Failure { reason: why.reason, ..Failure::new(format!("{what}: {}", why.message)) }
}

async fn apply_object(client: &Client, kind: ContentKind, step: ObjectStep) -> Result<(String, String), Failure> {
    let word = kind.name();
    let create = async |name: String, body: &Value, version: bool| {
        let what = if version {
            format!("Creating {word} {name} (its content has changed)\n")
        } else {
            format!("Creating {word} {name}\n")
        };
        print(&what)?;
        let created = client.call("POST", &format!("{}/create", kind.path()), Some(body)).await;
        let created = created.map_err(|e| with_context(&format!("failed to create {word} {name}"), e))?;
        Ok::<_, Failure>((name, created["ID"].as_str().unwrap_or_default().to_owned()))
    };
    match step {
        ObjectStep::Keep { name, id } => Ok((name, id)),
        ObjectStep::Create { name, version, body } => create(name, &body, version).await,
        ObjectStep::Update { name, id, index, body, otherwise } => {
            let path = query(&format!("{}/{}/update", kind.path(), escape(&id)), &[("version", &index.to_string())]);
            match (client.call("POST", &path, Some(&body)).await, otherwise) {
                (Ok(_), _) => Ok((name, id)),
                (Err(e), Some((version, body))) if e.refusal() == Some(RequestRefusal::LabelsOnly) => {
                    create(version, &body, true).await
                }
                (Err(e), _) => Err(with_context(&format!("failed to update {word} {name}"), e)),
            }
        }
    }
}

async fn remove(client: &Client, name: &str, id: &str) -> Result<(), Failure> {
    print(&format!("Removing service {name}\n"))?;
    Ok(client.call("DELETE", &format!("/services/{}", escape(id)), None).await.map(drop)?)
}

/// Creates or updates several services at a time. Returns names and IDs of those that were changed.
async fn apply_all(
    client: &Client,
    bodies: &Map<String, Value>,
    headers: &BTreeMap<&str, String>,
    current: &Current,
) -> Result<Vec<(String, String)>, Failure> {
    let work = bodies.iter().map(|(name, body)| async move {
        let auth = headers.get(name.as_str()).map(String::as_str);
        Ok(apply(client, name, body, current, auth).await?.map(|id| (name.clone(), id)))
    });
    let mut changed: Vec<(String, String)> =
        fetch::run_concurrently(fetch::WRITES, work).await?.into_iter().flatten().collect();
    changed.sort();
    Ok(changed)
}

/// Creates or updates a service. Returns its ID, or `None` if it is up to date.
async fn apply(
    client: &Client,
    name: &str,
    body: &Value,
    current: &Current,
    auth: Option<&str>,
) -> Result<Option<String>, Failure> {
    let headers: Vec<(&str, &str)> = auth.iter().map(|h| ("X-Registry-Auth", *h)).collect();
    let (answer, id) = match plan::service(current, name) {
        None => {
            print(&format!("Creating service {name}\n"))?;
            let created = client.call_with("POST", "/services/create", &headers, Some(body)).await;
            let created = created.map_err(|e| with_context(&format!("failed to create service {name}"), e))?;
            let id = created["ID"].as_str().unwrap_or_default().to_owned();
            (created, id)
        }
        Some(existing) => match update(client, name, existing, body, &headers, auth.is_some()).await? {
            Some(done) => done,
            None => return Ok(None),
        },
    };
    for warning in answer["Warnings"].as_array().into_iter().flatten().chain(answer.get("Warning")) {
        if let Some(text) = warning.as_str().filter(|t| !t.is_empty()) {
            warn(text);
        }
    }
    Ok(Some(id))
}

/// Updates a service. Returns the response and the service's ID, or `None` if it is up to date.
async fn update(
    client: &Client,
    name: &str,
    existing: &Value,
    desired: &Value,
    headers: &[(&str, &str)],
    auth: bool,
) -> Result<Option<(Value, String)>, Failure> {
    let id = existing["ID"].as_str().unwrap_or_default().to_owned();
    let mut existing = existing.clone();
    for attempt in 1.. {
        let (changes, body) = plan::update(&existing, desired);
        // The spec does not contain credentials, so they are sent whenever they are requested.
        if changes.is_empty() && !auth {
            return Ok(None);
        }
        if attempt == 1 {
            print(&format!("Updating service {name} (id: {id})\n"))?;
        }
        let index = existing["Version"]["Index"].as_u64().unwrap_or(0).to_string();
        let from = if auth { "" } else { "spec" };
        let path = query(&format!("/services/{}/update", escape(&id)), &[("version", &index), ("registryAuthFrom", from)]);
        match client.call_with("POST", &path, headers, Some(&body)).await {
            Ok(answer) => return Ok(Some((answer, id))),
            // The swarm has modified the service since it was read, for example at the end of an update.
            Err(e) if e.refusal() == Some(RequestRefusal::OutdatedVersion) && attempt < MAX_ATTEMPTS => {
                existing = client.call("GET", &format!("/services/{}", escape(&id)), None).await?;
            }
            Err(e) => return Err(with_context(&format!("failed to update service {name}"), e)),
        }
    }
    Ok(None)
}

/// Removes versions of secrets and configs that are no longer used. Errors are ignored: the next deploy tries again.
async fn prune_versions(client: &Client, stack: &Stack, before: &Current) {
    let kinds =
        [(ContentKind::Secret, &stack.secrets, &before.secrets), (ContentKind::Config, &stack.configs, &before.configs)];
    // Most deploys have no old versions and need no further requests.
    if kinds.iter().all(|(kind, objects, existing)| plan::unused(*kind, objects, &stack.name, existing, &[]).is_empty()) {
        return;
    }
    let (services, recorded) =
        tokio::join!(fetch::services(client, &stack.name), history::recorded_services(client, &stack.name));
    let (Ok(mut services), Ok(recorded)) = (services, recorded) else { return };
    services.extend(recorded);
    for (kind, objects, existing) in kinds {
        for (name, id) in plan::unused(kind, objects, &stack.name, existing, &services) {
            if client.call("DELETE", &format!("{}/{}", kind.path(), escape(&id)), None).await.is_ok() {
                let _ = print(&format!("Removing unused {} {name}\n", kind.name()));
            }
        }
    }
}

/// Waits until all changed services have converged.
pub async fn wait(app: &App, client: &Client, services: Vec<(String, String)>, quiet: bool) -> Result<u8, Failure> {
    if let [(_, id)] = services.as_slice() {
        progress::follow(client, &app.program, id, if quiet { ProgressOutput::Nothing } else { ProgressOutput::Rows }).await?;
        return Ok(0);
    }
    // Follow them concurrently: each service must be stable for its monitor period, and these periods would add up.
    let followed = services.iter().map(|(name, id)| async move {
        let output = if quiet { ProgressOutput::Nothing } else { ProgressOutput::Errors };
        let ended = progress::follow(client, &app.program, id, output).await;
        match ended.map_err(|e| Failure::new(format!("{name}: {}", e.message)))? {
            progress::FollowResult::Converged if !quiet => print(&format!("Service {name} converged\n")),
            _ => Ok(()),
        }
    });
    let mut failures = Vec::new();
    for done in futures_util::future::join_all(followed).await {
        failures.extend(done.err());
    }
    Failure::all(failures)
}

/// Returns the filter for objects of a stack.
pub(super) fn of_stack(name: &str) -> String {
    options::filter("label", &[&format!("{NAMESPACE}={name}")])
}
