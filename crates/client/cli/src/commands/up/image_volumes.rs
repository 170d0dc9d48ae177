//! Names the volumes that images declare with `VOLUME`. Compose keeps them when it replaces a container, and a swarm keeps only named ones.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use futures_util::stream::{StreamExt, iter};
use serde_json::{Value, json};
use skep_compose::{PullPolicy, Stack, StackService, path_name};
use skep_explain::is_job;
use skep_types::stack::IMAGE_VOLUME_LABEL as DECLARED;

use super::mounts::{is_global, mounts};
use super::start::DeployedServices;
use super::text;
use crate::app::{App, Failure};
use crate::client::escape;
use crate::commands::stack::plan::NAMESPACE;
use crate::config::auth;

/// Max images that are looked up at the same time. Each takes one of the ten sessions of an SSH login.
const PARALLEL: usize = 4;

fn declared_paths(spec: &Value) -> impl Iterator<Item = &str> {
    mounts(spec).filter_map(|mount| mount["VolumeOptions"]["Labels"][DECLARED].as_str())
}

fn is_mounted(spec: &Value, path: &str) -> bool {
    mounts(spec).any(|mount| Path::new(text(&mount["Target"])) == Path::new(path))
}

/// Returns the volumes of an image. The manager's copy saves requests, which registries limit.
async fn look_up(app: &App, service: &StackService, sends_credentials: bool) -> Result<Vec<String>, Failure> {
    if skep_compose::is_program(&service.image) {
        return Ok(Vec::new());
    }
    let image = service.image.split('/').map(escape).collect::<Vec<_>>().join("/");
    match app.client().await?.call("GET", &format!("/images/{image}/json"), None).await {
        Ok(local) => {
            return Ok(local["Config"]["Volumes"].as_object().into_iter().flat_map(|all| all.keys().cloned()).collect());
        }
        Err(error) if service.pull == PullPolicy::Never => return Err(error.into()),
        Err(_) => {}
    }
    let header = sends_credentials.then(|| auth::header(&app.config, &service.image));
    let headers: Vec<(&str, &str)> = header.iter().map(|value| ("X-Registry-Auth", value.as_str())).collect();
    let paths = app.unversioned().call_with("GET", &format!("/skep/v1/image-volumes/{image}"), &headers, None).await?;
    serde_json::from_value(paths).map_err(|e| Failure::new(format!("read the volumes of {}: {e}", service.image)))
}

/// Adds the mounts, and a line of the plan for each. `unbuilt` are the images that a dry run has not built.
pub(super) async fn add(
    app: &App,
    stack: &mut Stack,
    deployed: &DeployedServices,
    unbuilt: &[String],
    sends_credentials: bool,
    notes: &mut BTreeMap<String, Vec<String>>,
) -> Result<(), Failure> {
    // Each run of a job begins with empty files.
    let lasting = stack.services.iter().filter(|service| !is_job(&service.body) && !unbuilt.contains(&service.image));
    let by_image: BTreeMap<&String, &StackService> = lasting.map(|service| (&service.image, service)).collect();
    let ask = async |service: &StackService| (service.image.clone(), look_up(app, service, sends_credentials).await);
    let found: BTreeMap<_, _> = iter(by_image.into_values()).map(ask).buffered(PARALLEL).collect().await;
    for service in stack.services.iter_mut().filter(|service| !is_job(&service.body)) {
        let mut note = |line: String| notes.entry(service.name.clone()).or_default().push(line);
        // A registry that does not answer must not take files away.
        let old = deployed.spec(&service.name);
        let mut paths: BTreeSet<&str> = old.into_iter().flat_map(declared_paths).collect();
        match found.get(&service.image) {
            Some(Ok(declared)) => paths.extend(declared.iter().map(|path| path.trim_end_matches('/'))),
            Some(Err(_)) if old.is_none() => note("its image cannot be read, so only the paths in volumes are kept".to_owned()),
            _ => {}
        }
        paths.retain(|path| path.starts_with('/') && !is_mounted(&service.body, path));
        let slot = if is_global(&service.body) { "" } else { "-{{.Task.Slot}}" };
        for path in paths {
            note(format!("{path}, a volume of the image, is kept"));
            // The name is that of an anonymous volume in the file.
            let source = format!("{}-{}{slot}", service.name, path_name(path));
            let options = json!({"Labels": {NAMESPACE: stack.name, DECLARED: path}});
            let mount = json!({"Type": "volume", "Source": source, "Target": path, "VolumeOptions": options});
            service.body["TaskTemplate"]["ContainerSpec"]["Mounts"] = mounts(&service.body).cloned().chain([mount]).collect();
        }
    }
    Ok(())
}
