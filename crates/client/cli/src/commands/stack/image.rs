//! Image digests: services refer to images by digest, so that all nodes run the same image.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use skep_compose::{PullPolicy, Stack, StackService};
use skep_own_api::images::ListedImage;
use skep_types::reference::is_same_image;

use super::fetch;
use super::plan::{self, Current, IMAGE};
use crate::app::{App, Failure};
use crate::client::Client;
use crate::commands::image::pull::{self, tagged};
use crate::config::auth;

/// Value of `--resolve-image`: which images are looked up in their registry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resolve {
    /// All images.
    Always,
    /// Images that have changed in the Compose file since the last deploy.
    Changed,
    /// No images.
    Never,
}

impl Resolve {
    /// Parses the value of `--resolve-image`.
    ///
    /// # Errors
    /// Fails if the value is not `always`, `changed` or `never`.
    pub fn read(text: Option<&str>) -> Result<Self, Failure> {
        match text {
            None | Some("always") => Ok(Self::Always),
            Some("changed") => Ok(Self::Changed),
            Some("never") => Ok(Self::Never),
            Some(other) => Err(Failure::new(format!("Invalid option {other} for flag --resolve-image"))),
        }
    }
}

/// Digest and platforms of an image, as reported by its registry.
#[derive(Debug, Clone)]
pub struct ResolvedImage {
    image: String,
    platforms: Vec<Value>,
    /// It comes from a registry, and the pull policy keeps the version that the stack runs.
    is_offer: bool,
}

/// Results of the registries, keyed by image; the cause for images that could not be looked up.
pub type ResolvedImages = BTreeMap<String, Result<ResolvedImage, String>>;

/// Looks up all images that need it.
pub async fn look_up(
    app: &App,
    client: &Client,
    stack: &Stack,
    current: &Current,
    resolve: Resolve,
    send_auth: bool,
) -> ResolvedImages {
    let needed = stack.services.iter().filter(|s| needs_lookup(s, current, resolve));
    let images: BTreeMap<String, PullPolicy> = needed.map(|s| (s.image.clone(), s.pull)).collect();
    let asked = images.into_iter().map(|(image, policy)| async move {
        // As on one host, a pull for one service changes the image for all with this name.
        let users = stack.services.iter().filter(|s| s.image == image && needs_lookup(s, current, resolve));
        let running: Option<Vec<&Value>> = users.map(|s| kept(s, current)).collect();
        // The lookup gives an image of the manager a digest, so this comes first.
        let is_fresh = running.is_some() && has_no_digest(client, &image).await;
        let mut found = pin(app, client, &image, policy, send_auth).await;
        match (&mut found, running) {
            (Err(_), Some(_)) => return Ok(None),
            (Ok(found), Some(running)) if running.iter().any(|s| !is_same_image(image_of(s), &found.image)) => {
                found.is_offer = !is_on_manager(app, client, &image, &found.image, is_fresh).await;
            }
            _ => {}
        }
        Ok(Some((image, found)))
    });
    // A failed lookup is a valid result, so this never returns an error.
    fetch::run_concurrently(fetch::READS, asked).await.unwrap_or_default().into_iter().flatten().collect()
}

fn image_of(service: &Value) -> &str {
    service["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"].as_str().unwrap_or_default()
}

/// Returns the running service whose image the policy `missing` gives to a service: the service itself, or else another one of its stack.
fn kept<'a>(service: &StackService, current: &'a Current) -> Option<&'a Value> {
    if service.pull != PullPolicy::Missing || skep_compose::is_program(&service.image) {
        return None;
    }
    let runs_it = |other: &&Value| is_same_image(image_of(other).split('@').next().unwrap_or_default(), &service.image);
    plan::service(current, &service.name).filter(runs_it).or_else(|| current.services.iter().find(runs_it))
}

/// True if the daemon has an image with this name that is neither from a registry nor known to the swarm.
async fn has_no_digest(client: &Client, image: &str) -> bool {
    let local = client.call("GET", &format!("/images/{}/json", pull::path(image)), None).await;
    local.is_ok_and(|local| local["RepoDigests"].as_array().is_none_or(Vec::is_empty))
}

/// True if a user has built or loaded this version under its name on a manager. Compose deploys such an image with each policy. A pulled
/// one does not count, because the tasks of any stack move the tags of their node.
async fn is_on_manager(app: &App, client: &Client, image: &str, pinned: &str, is_fresh: bool) -> bool {
    let Some((_, digest)) = pinned.split_once('@') else { return false };
    // The list of the swarm gets its digest only with the next report of the manager.
    if is_fresh && pin(app, client, image, PullPolicy::Built, false).await.is_ok_and(|own| own.image == pinned) {
        return true;
    }
    let listed: Vec<ListedImage> = app.unversioned().get_as("/skep/v1/swarm/images").await.unwrap_or_default();
    listed.iter().any(|one| one.builder.is_some() && one.digest == digest)
}

/// True if the registry has another image than the one that a service keeps.
#[must_use]
pub fn has_newer(service: &StackService, current: &Current, resolved_images: &ResolvedImages) -> bool {
    let (Some(Ok(found)), Some(running)) = (resolved_images.get(&service.image), kept(service, current)) else { return false };
    found.is_offer && image_of(running).contains('@') && !is_same_image(image_of(running), &found.image)
}

/// True if the service's image must be looked up.
fn needs_lookup(service: &StackService, current: &Current, resolve: Resolve) -> bool {
    // The image already has a digest, or no registry.
    if service.image.contains('@') || skep_compose::is_program(&service.image) {
        return false;
    }
    let same = plan::service(current, &service.name).is_some_and(|s| s["Spec"]["Labels"][IMAGE] == service.image.as_str());
    match resolve {
        Resolve::Always => service.pull != PullPolicy::Never,
        Resolve::Changed => !same,
        // Like Docker's client, this includes images of new services.
        Resolve::Never => false,
    }
}

async fn pin(app: &App, client: &Client, image: &str, policy: PullPolicy, send_auth: bool) -> Result<ResolvedImage, String> {
    let own = if policy == PullPolicy::Built { "?own=1" } else { "" };
    let path = format!("/distribution/{}/json{own}", pull::path(image));
    let header = send_auth.then(|| auth::header(&app.config, image));
    let headers: Vec<(&str, &str)> = header.iter().map(|h| ("X-Registry-Auth", h.as_str())).collect();
    let found = client.call_with("GET", &path, &headers, None).await.map_err(|e| e.to_string())?;
    let digest = found["Descriptor"]["digest"].as_str().filter(|d| !d.is_empty()).ok_or("the answer has no digest")?;
    let platforms = found["Platforms"].as_array().cloned().unwrap_or_default();
    let platforms = platforms.iter().map(|p| json!({"Architecture": p["architecture"], "OS": p["os"]})).collect();
    Ok(ResolvedImage { image: format!("{}@{digest}", tagged(image)), platforms, is_offer: false })
}

/// Sets the image in a service's request body. Returns a warning if its digest is unknown.
#[must_use]
pub fn apply(body: &mut Value, service: &StackService, current: &Current, resolved_images: &ResolvedImages) -> Option<String> {
    let existing = plan::service(current, &service.name);
    let same = kept(service, current).or(existing.filter(|s| s["Spec"]["Labels"][IMAGE] == service.image.as_str()));
    let found = resolved_images.get(&service.image).filter(|found| !found.as_ref().is_ok_and(|found| found.is_offer));
    let keep = |body: &mut Value, s: &Value| {
        let task = &s["Spec"]["TaskTemplate"];
        body["TaskTemplate"]["ContainerSpec"]["Image"] = task["ContainerSpec"]["Image"].clone();
        // Platforms come from the registry only with a digest. Others were in an earlier version of the file.
        let is_resolved = task["ContainerSpec"]["Image"].as_str().is_some_and(|image| image.contains('@'));
        if is_resolved && body["TaskTemplate"]["Placement"]["Platforms"].is_null() && !task["Placement"]["Platforms"].is_null()
        {
            body["TaskTemplate"]["Placement"]["Platforms"] = task["Placement"]["Platforms"].clone();
        }
    };
    match (found, same) {
        (Some(Ok(pinned)), _) => {
            body["TaskTemplate"]["ContainerSpec"]["Image"] = json!(pinned.image);
            if body["TaskTemplate"]["Placement"]["Platforms"].is_null() && !pinned.platforms.is_empty() {
                body["TaskTemplate"]["Placement"]["Platforms"] = json!(pinned.platforms);
            }
            None
        }
        (asked, Some(s)) => {
            // Keep the running image: an unreachable registry must not restart a service whose image has not changed.
            keep(body, s);
            let pinned = s["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"].as_str().is_some_and(|i| i.contains('@'));
            (asked.is_some() && !pinned).then(|| warning(&service.image))
        }
        (asked, None) => {
            body["TaskTemplate"]["ContainerSpec"]["Image"] = json!(tagged(&service.image));
            asked.is_some().then(|| warning(&service.image))
        }
    }
}

fn warning(image: &str) -> String {
    let image = tagged(image);
    format!(
        "image {image} could not be accessed on a registry to record\nits digest. Each node will access {image} independently,\n\
         possibly leading to different nodes running different\nversions of the image.\n"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn service(image: &str) -> StackService {
        struct None;
        impl skep_compose::FileReader for None {
            fn read(&self, _: &std::path::Path, _: usize) -> Result<Option<Vec<u8>>, String> {
                Ok(Some(b"services: {web: {image: '${I}'}}".to_vec()))
            }
        }
        let options = skep_compose::LoadOptions {
            files: vec!["-".to_owned()],
            directory: "/".into(),
            environment: [("I".to_owned(), image.to_owned())].into(),
            dotenv: Option::None,
            interpolate: true,
        };
        let stack = skep_compose::load(&options, &None).unwrap().stack("app", &None).unwrap();
        stack.services.into_iter().next().unwrap()
    }

    fn running(label: &str, image: &str) -> Current {
        let spec = json!({"Name": "app_web", "Labels": {IMAGE: label}, "TaskTemplate": {
            "ContainerSpec": {"Image": image}, "Placement": {"Platforms": [{"OS": "linux"}]}}});
        Current { services: vec![json!({"ID": "s", "Spec": spec})], ..Current::default() }
    }

    #[test]
    fn unreachable_registry_keeps_running_image() {
        let web = service("nginx");
        let resolved_images = ResolvedImages::from([("nginx".to_owned(), Err("denied".to_owned()))]);
        let image = |current: &Current| {
            let mut body = web.body.clone();
            let warning = apply(&mut body, &web, current, &resolved_images);
            (body["TaskTemplate"]["ContainerSpec"]["Image"].as_str().unwrap().to_owned(), warning.is_some())
        };
        assert_eq!(image(&Current::default()), ("nginx:latest".to_owned(), true));
        assert_eq!(image(&running("nginx", "nginx:latest@sha256:1")), ("nginx:latest@sha256:1".to_owned(), false));
        assert_eq!(image(&running("nginx", "nginx")), ("nginx".to_owned(), true));
        assert_eq!(image(&running("other", "other@sha256:1")), ("nginx:latest".to_owned(), true));
    }

    #[test]
    fn moved_tag_is_named_and_reaches_no_service_of_a_stack_that_runs_it() {
        let found =
            ResolvedImage { image: format!("db:latest@sha256:{}", "2".repeat(64)), platforms: Vec::new(), is_offer: true };
        let resolved_images = ResolvedImages::from([("db".to_owned(), Ok(found))]);
        let old = format!("db:latest@sha256:{}", "1".repeat(64));
        let current = running("db:latest", &old);
        for name in ["app_web", "app_added"] {
            let service = StackService { name: name.to_owned(), pull: PullPolicy::Missing, ..service("db") };
            let mut body = service.body.clone();
            assert_eq!(apply(&mut body, &service, &current, &resolved_images), None);
            assert_eq!(body["TaskTemplate"]["ContainerSpec"]["Image"], old.as_str());
            assert!(has_newer(&service, &current, &resolved_images));
            // `service update --image` leaves the label as it is.
            assert!(kept(&service, &running("db", &old.replace("latest", "16"))).is_none());
        }
    }

    #[test]
    fn resolve_image_option_selects_images() {
        let (web, fixed) = (service("nginx"), service("nginx@sha256:1"));
        let same = running("nginx", "nginx:latest@sha256:1");
        assert!(needs_lookup(&web, &same, Resolve::Always) && !needs_lookup(&web, &same, Resolve::Changed));
        assert!(needs_lookup(&web, &running("x", "x"), Resolve::Changed) && !needs_lookup(&web, &same, Resolve::Never));
        assert!(!needs_lookup(&fixed, &same, Resolve::Always));
        assert_eq!((tagged("a:5000/b"), tagged("b:1")), ("a:5000/b:latest".to_owned(), "b:1".to_owned()));
        assert!(Resolve::read(Some("x")).is_err());
    }
}
