//! Names the volumes that images declare with `VOLUME`. Compose keeps them when it replaces a container, and a swarm keeps only named ones.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use futures_util::stream::{StreamExt, iter};
use serde_json::{Value, json};
use skep_compose::{PullPolicy, Stack, StackService};
use skep_types::stack::IMAGE_VOLUME_LABEL as DECLARED;
use skep_types::volume::anonymous_name;

use super::mounts::{is_global, mounts};
use super::start::DeployedServices;
use super::text;
use crate::app::{App, Failure};
use crate::commands::image::pull;
use crate::commands::stack::image::has_newer;
use crate::commands::stack::plan::NAMESPACE;
use crate::commands::stack::request::Lookups;
use crate::config::auth;
use crate::objects::is_job;

/// Max images that are looked up at the same time. Each takes one of the ten sessions of an SSH login.
const PARALLEL: usize = 4;

fn declared_paths(spec: &Value) -> impl Iterator<Item = &str> {
    mounts(spec).filter_map(|mount| mount["VolumeOptions"]["Labels"][DECLARED].as_str())
}

pub(super) fn is_mounted(spec: &Value, path: &str) -> bool {
    mounts(spec).any(|mount| Path::new(text(&mount["Target"])) == Path::new(path))
}

/// Returns the volumes of an image. The manager's copy saves requests, which registries limit.
async fn look_up(app: &App, service: &StackService, image: &str, sends_credentials: bool) -> Result<Vec<String>, Failure> {
    if skep_compose::is_program(&service.image) {
        return Ok(Vec::new());
    }
    let image = pull::path(image);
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

/// Adds the mounts, and a line of the plan for each. `unbuilt` are the images that a dry run has not built. Returns a question for each
/// new service whose volumes are unknown.
pub(super) async fn add(
    app: &App,
    stack: &mut Stack,
    deployed: &DeployedServices,
    lookups: &Lookups,
    unbuilt: &[String],
    sends_credentials: bool,
    notes: &mut BTreeMap<String, Vec<String>>,
) -> Vec<(String, String)> {
    // The tag may have moved to a version with other volumes.
    let image_of = |service: &StackService| match has_newer(service, &lookups.current, &lookups.images) {
        true => lookups.image_of(service),
        false => service.image.clone(),
    };
    // Each run of a job begins with empty files.
    let lasting = stack.services.iter().filter(|service| !is_job(&service.body) && !unbuilt.contains(&service.image));
    let by_image: BTreeMap<String, &StackService> = lasting.map(|service| (image_of(service), service)).collect();
    let ask = async |(image, service): (String, &StackService)| {
        let paths = look_up(app, service, &image, sends_credentials).await;
        (image, paths)
    };
    let found: BTreeMap<_, _> = iter(by_image).map(ask).buffered(PARALLEL).collect().await;
    let mut questions = Vec::new();
    for service in stack.services.iter_mut().filter(|service| !is_job(&service.body)) {
        let mut note = |line: String| notes.entry(service.name.clone()).or_default().push(line);
        // A registry that does not answer must not take files away.
        let old = deployed.spec(&service.name);
        let mut paths: BTreeSet<&str> = old.into_iter().flat_map(declared_paths).collect();
        match found.get(&image_of(service)) {
            Some(Ok(declared)) => paths.extend(declared.iter().map(|path| path.trim_end_matches('/'))),
            Some(Err(Failure { message, .. })) if old.is_none() => {
                let question = format!(
                    "{}: its image cannot be read, so each new task loses the files in a VOLUME of the image: {message}. Correct the \
                     name, pull the image on the manager, or use --with-registry-auth",
                    service.name
                );
                questions.push((service.name.clone(), question));
            }
            _ => {}
        }
        paths.retain(|path| path.starts_with('/') && !is_mounted(&service.body, path));
        for path in paths {
            note(format!("{path}, a volume of the image, is kept"));
            let source = anonymous_name(&service.name, path, is_global(&service.body));
            let options = json!({"Labels": {NAMESPACE: stack.name, DECLARED: path}});
            let mount = json!({"Type": "volume", "Source": source, "Target": path, "VolumeOptions": options});
            service.body["TaskTemplate"]["ContainerSpec"]["Mounts"] = mounts(&service.body).cloned().chain([mount]).collect();
        }
    }
    questions
}
