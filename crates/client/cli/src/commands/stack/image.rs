//! Image digests: services refer to images by digest, so that all nodes run the same image.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use skep_compose::{PullPolicy, Stack};

use super::fetch;
use super::plan::{self, Current, IMAGE};
use crate::app::{App, Failure};
use crate::client::{Client, escape};
use crate::commands::image::pull::tagged;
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
        let found = pin(app, client, &image, policy, send_auth).await;
        Ok((image, found))
    });
    // A failed lookup is a valid result, so this never returns an error.
    fetch::run_concurrently(fetch::READS, asked).await.unwrap_or_default().into_iter().collect()
}

/// True if the service's image must be looked up.
fn needs_lookup(service: &skep_compose::StackService, current: &Current, resolve: Resolve) -> bool {
    // The image already has a digest, or no registry.
    if service.image.contains('@') || skep_compose::is_program(&service.image) {
        return false;
    }
    let same = plan::service(current, &service.name).is_some_and(|s| s["Spec"]["Labels"][IMAGE] == service.image.as_str());
    match resolve {
        Resolve::Always if service.pull == PullPolicy::Missing => !same,
        Resolve::Always => service.pull != PullPolicy::Never,
        Resolve::Changed => !same,
        // Like Docker's client, this includes images of new services.
        Resolve::Never => false,
    }
}

async fn pin(app: &App, client: &Client, image: &str, policy: PullPolicy, send_auth: bool) -> Result<ResolvedImage, String> {
    let own = if policy == PullPolicy::Built { "?own=1" } else { "" };
    let path = format!("/distribution/{}/json{own}", image.split('/').map(escape).collect::<Vec<_>>().join("/"));
    let header = send_auth.then(|| auth::header(&app.config, image));
    let headers: Vec<(&str, &str)> = header.iter().map(|h| ("X-Registry-Auth", h.as_str())).collect();
    let found = client.call_with("GET", &path, &headers, None).await.map_err(|e| e.to_string())?;
    let digest = found["Descriptor"]["digest"].as_str().filter(|d| !d.is_empty()).ok_or("the answer has no digest")?;
    let platforms = found["Platforms"].as_array().cloned().unwrap_or_default();
    let platforms = platforms.iter().map(|p| json!({"Architecture": p["architecture"], "OS": p["os"]})).collect();
    Ok(ResolvedImage { image: format!("{}@{digest}", tagged(image)), platforms })
}

/// Sets the image in a service's request body. Returns a warning if its digest is unknown.
#[must_use]
pub fn apply(
    body: &mut Value,
    service: &skep_compose::StackService,
    current: &Current,
    resolved_images: &ResolvedImages,
) -> Option<String> {
    let existing = plan::service(current, &service.name);
    let same = existing.filter(|s| s["Spec"]["Labels"][IMAGE] == service.image.as_str());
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
    match (resolved_images.get(&service.image), same) {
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

    fn service(image: &str) -> skep_compose::StackService {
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
