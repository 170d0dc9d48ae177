//! The request with which the managers plan and deploy the files of a stack.

use serde_json::{Value, json};
use skep_compose::{Condition, Object, Stack, StackService};
use skep_own_api::plan::{FileBody, FixedView, StackBody, StackServiceBody};

use super::image::{self, Resolve, ResolvedImages};
use super::plan::{self, Current};
use crate::app::{App, Failure};
use crate::config::auth;

/// The answers of the daemon and the registries that complete a stack.
#[derive(Debug)]
pub(crate) struct Lookups {
    pub(crate) current: Current,
    pub(crate) images: ResolvedImages,
    sends_credentials: bool,
}

impl Lookups {
    /// Fails with the line of the file if an external network, secret or config does not exist.
    pub(crate) async fn read(
        app: &App,
        stack: &Stack,
        current: Current,
        resolve: Resolve,
        sends_credentials: bool,
    ) -> Result<Self, Failure> {
        let client = app.client().await?;
        plan::networks(stack, &current)?;
        plan::references(stack, &current)?;
        let images = image::look_up(app, client, stack, &current, resolve, sends_credentials).await;
        Ok(Self { current, images, sends_credentials })
    }

    /// Returns the image that a service gets, with its digest if that is known.
    pub(crate) fn image_of(&self, service: &StackService) -> String {
        let mut spec = service.body.clone();
        // The request has the warning.
        let _ = image::apply(&mut spec, service, &self.current, &self.images);
        spec["TaskTemplate"]["ContainerSpec"]["Image"].as_str().unwrap_or_default().to_owned()
    }

    /// Returns the request, and a warning for each image that gets no digest.
    pub(crate) fn request(&self, app: &App, stack: &Stack) -> (StackBody, Vec<String>) {
        let mut services: Vec<&StackService> = stack.services.iter().collect();
        services.sort_by_key(|service| service.stage);
        let mut warnings = Vec::new();
        let service = |service: &StackService| {
            let mut spec = service.body.clone();
            let warning = image::apply(&mut spec, service, &self.current, &self.images);
            warnings.extend(warning.filter(|text| !warnings.contains(text)));
            let registry_auth = self.sends_credentials.then(|| auth::header(&app.config, &service.image));
            StackServiceBody { registry_auth, ..service_body(service, spec) }
        };
        let body = StackBody {
            networks: stack.networks.iter().map(|network| network.body.clone()).collect(),
            secrets: stack.secrets.iter().map(file_body).collect(),
            configs: stack.configs.iter().map(file_body).collect(),
            services: services.into_iter().map(service).collect(),
            ..StackBody::default()
        };
        (body, warnings)
    }
}

fn file_body(object: &Object) -> FileBody {
    FileBody { spec: plan::object_body(object, &object.name), version_name: object.version() }
}

pub(crate) fn service_body(service: &StackService, mut spec: Value) -> StackServiceBody {
    spec["Name"] = json!(service.name);
    let names = |applies: fn(&skep_compose::Dependency) -> bool| {
        service.dependencies.iter().filter(|one| applies(one)).map(|one| one.service.clone()).collect()
    };
    StackServiceBody {
        spec,
        after: names(|one| one.condition != Condition::Started),
        after_start: names(|one| one.condition == Condition::Started),
        restarts_with: names(|one| one.restarts),
        has_replicas: service.has_replicas,
        key: service.key.clone(),
        ..StackServiceBody::default()
    }
}

/// Describes a setting that a deploy cannot apply, by its key in the file.
pub(crate) fn fixed_text(stack: &Stack, fixed: &FixedView) -> String {
    let FixedView { kind, name, setting, .. } = fixed;
    let of_files = |objects: &'_ [Object]| objects.iter().find(|one| one.name == *name).map(|one| one.key.clone());
    let key = match kind.as_str() {
        "secret" => of_files(&stack.secrets),
        "config" => of_files(&stack.configs),
        _ => stack.networks.iter().find(|one| one.name == *name).map(|one| one.key.clone()),
    };
    let remedy = "give it another key or name in the file, or run skep down first (volumes stay)";
    format!(
        "{kind}s.{}.{setting} differs from the {kind} {name}, which cannot be changed: {remedy}",
        key.as_ref().unwrap_or(name)
    )
}
