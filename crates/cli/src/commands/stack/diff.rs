//! `stack diff`: shows the changes that a deploy would make, field by field, without making them.

use std::collections::BTreeSet;

use serde_json::Value;
use skep_compose::Stack;
use skep_options::{backup, hosts};
use skep_own_api::forecast::{ChangeBody, Forecast, ForecastBody, TaskEffect};

use super::compare::SpecDifference;
use super::fixed::{self, FixedSetting};
use super::image::{self, Resolve};
use super::plan::{self, ContentKind, DeployedObjects, ObjectStep};
use super::{access, fetch, host_port, scale, source};
use crate::app::{App, Failure};
use crate::grammar::Matches;
use crate::output::{print, warn};

/// Maximum length of a value; longer ones are truncated.
const MAX_VALUE: usize = 200;
/// ID of secrets and configs that a deploy would create.
const NEW_ID: &str = "(new)";

/// The changes that a deploy would make.
#[derive(Debug, Default)]
pub struct DeployPreview {
    /// Names and IDs of the services that the stack no longer defines.
    pub leftover: Vec<(String, String)>,
    /// Networks, secrets and configs, each with its sign: `+ network app_default`.
    pub objects: Vec<String>,
    /// All services of the stack.
    pub services: Vec<ServicePreview>,
    /// Names of the networks that a deploy would create.
    pub new_networks: BTreeSet<String>,
    /// Types and names of the secrets and configs that a deploy would create.
    pub new_files: Vec<(ContentKind, String)>,
    /// Settings of the stack that have no effect, or that others defeat.
    pub warnings: Vec<String>,
    /// Images that could not be looked up, each with the cause.
    pub unknown_images: Vec<(String, String)>,
    /// Settings that existing objects lack, and cannot get.
    pub fixed: Vec<FixedSetting>,
}

/// The changes of one service.
#[derive(Debug)]
pub struct ServicePreview {
    /// Name in the swarm.
    pub name: String,
    /// ID of the existing service. `None` for a new one.
    pub id: Option<String>,
    /// Changed fields. Always empty for a new service.
    pub changes: Vec<SpecDifference>,
    /// Body of the request. Objects that do not exist yet have no valid ID.
    pub body: Value,
}

impl ServicePreview {
    /// True if a deploy would create or update the service.
    #[must_use]
    pub fn is_changed(&self) -> bool {
        self.id.is_none() || !self.changes.is_empty()
    }
}

impl DeployPreview {
    /// Returns the changes in the form of a forecast.
    #[must_use]
    pub fn changes(&self) -> Vec<ChangeBody> {
        let removed = self.leftover.iter().map(|(_, id)| ChangeBody { service: id.clone(), spec: None, remove: true });
        let written = self.services.iter().filter(|service| service.is_changed()).map(|service| ChangeBody {
            service: service.id.clone().unwrap_or_default(),
            spec: Some(self.existing_parts(service)),
            remove: false,
        });
        removed.chain(written).collect()
    }

    /// Returns the body of a service without the networks, secrets and configs that do not exist yet.
    #[must_use]
    pub fn existing_parts(&self, service: &ServicePreview) -> Value {
        let mut body = service.body.clone();
        for (kind, new) in &self.new_files {
            for (label, _) in kind.in_labels(&service.body).into_iter().filter(|(_, name)| name == new) {
                remove_label(&mut body, label);
            }
        }
        let task = &mut body["TaskTemplate"];
        if let Some(networks) = task["Networks"].as_array_mut() {
            networks.retain(|network| network["Target"].as_str().is_none_or(|name| !self.new_networks.contains(name)));
        }
        for (list, id) in [("Secrets", "SecretID"), ("Configs", "ConfigID")] {
            if let Some(files) = task["ContainerSpec"].get_mut(list).and_then(Value::as_array_mut) {
                files.retain(|file| file[id] != NEW_ID);
            }
        }
        body
    }
}

/// Removes a label that names a secret or config, and changes the labels that are only valid with it.
fn remove_label(body: &mut Value, label: &str) {
    let Some(labels) = body["Labels"].as_object_mut() else { return };
    labels.remove(label);
    if label == backup::SECRET {
        labels.retain(|key, _| !key.starts_with(backup::BACKUP));
    }
    if label == hosts::CERTIFICATE
        && let Some(Value::String(names)) = labels.get_mut(hosts::HOST)
    {
        // Without a certificate, a wildcard needs the DNS challenge. Any other name has the same effect on the tasks.
        *names = names.replace("*.", "any-name.");
    }
}

/// Runs `stack diff`.
///
/// # Errors
/// Fails in the same cases as a deploy, as far as they can be detected in advance.
pub async fn diff(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let name = matches.arg(0);
    skep_compose::check_name(name)?;
    let resolve = Resolve::read(matches.text("resolve-image"))?;
    let mut stack = source::stack(&app.program, matches, name)?;
    host_port::add_host_ports(app, &mut stack).await?;
    let preview = preview(app, &stack, resolve, matches.on("with-registry-auth")).await?;
    let mut out = String::new();
    if matches.on("prune") {
        out.extend(preview.leftover.iter().map(|(name, _)| format!("- service {name}\n")));
    }
    out.extend(preview.objects.iter().map(|object| format!("{object}\n")));
    for service in preview.services.iter().filter(|service| service.is_changed()) {
        let sign = if service.id.is_some() { '~' } else { '+' };
        out += &format!("{sign} service {}\n", service.name);
        out.extend(service.changes.iter().map(line));
    }
    if out.is_empty() {
        out = format!("Nothing would change in stack: {name}\n");
    }
    print(&out)?;
    preview.fixed.iter().for_each(|setting| warn(&format!("WARNING: {}", setting.text)));
    preview.warnings.iter().chain(&separations(app, &preview).await).for_each(|warning| warn(warning));
    Ok(0)
}

/// Returns a warning for each service that a deploy would separate from the files of its volumes.
async fn separations(app: &App, preview: &DeployPreview) -> BTreeSet<String> {
    let has_volumes = |service: &&ServicePreview| !skep_explain::local_volumes(&service.body["TaskTemplate"]).is_empty();
    let services: Vec<&ServicePreview> = preview.services.iter().filter(has_volumes).filter(|s| s.is_changed()).collect();
    if services.is_empty() {
        return BTreeSet::new();
    }
    let body = ForecastBody::services(preview.changes());
    // Docker has no forecasts.
    let Ok(forecast) = app.unversioned().post_as::<Forecast>("/skep/v1/forecast", &body).await else { return BTreeSet::new() };
    let rows = forecast.moves.iter().chain(&forecast.waits);
    let warning = |row: &TaskEffect| {
        let is_it = |service: &&&ServicePreview| {
            row.name.as_ref() == Some(&service.name) || service.id.as_deref() == Some(row.service_id())
        };
        let name = &services.iter().find(is_it)?.name;
        match &row.reason {
            Some(reason) => row.needs_files.then(|| format!("WARNING: {name} would be {reason}")),
            None => (row.from != row.to).then(|| format!("WARNING: {name} would start on another node, without its files")),
        }
    };
    rows.filter_map(warning).collect()
}

/// Compares a stack with the swarm.
///
/// # Errors
/// Fails in the same cases as a deploy, as far as they can be detected in advance.
pub async fn preview(app: &App, stack: &Stack, resolve: Resolve, sends_credentials: bool) -> Result<DeployPreview, Failure> {
    let client = app.client().await?;
    let current = fetch::current(client, stack).await?;
    let resolved_images = image::look_up(app, client, stack, &current, resolve, sends_credentials).await;
    let leftover = plan::leftover(&stack.services.iter().map(|s| s.name.as_str()).collect(), &current);
    let ids = plan::networks(stack, &current)?;
    let new_networks: BTreeSet<String> =
        stack.networks.iter().map(|network| network.name.clone()).filter(|name| !ids.contains_key(name)).collect();
    let mut objects: Vec<String> = new_networks.iter().map(|name| format!("+ network {name}")).collect();
    let (mut found, mut new_files) = (DeployedObjects::default(), Vec::new());
    for kind in [ContentKind::Secret, ContentKind::Config] {
        let (desired, existing) = match kind {
            ContentKind::Secret => (&stack.secrets, &current.secrets),
            ContentKind::Config => (&stack.configs, &current.configs),
        };
        let word = kind.name();
        for object in desired {
            let (name, id) = match plan::object_step(kind, object, &stack.name, existing) {
                ObjectStep::Keep { name, id } => (name, id),
                ObjectStep::Create { name, version, .. } => {
                    let why = if version { " (its content has changed)" } else { "" };
                    objects.push(format!("+ {word} {name}{why}"));
                    new_files.push((kind, name.clone()));
                    (name, NEW_ID.to_owned())
                }
                ObjectStep::Update { name, id, otherwise, .. } => {
                    let what = if otherwise.is_some() { "its current content is unknown" } else { "its labels have changed" };
                    objects.push(format!("~ {word} {name} ({what})"));
                    (name, id)
                }
            };
            found.put(kind, &object.name, &name, &id);
        }
    }
    let mut services = Vec::new();
    for service in &stack.services {
        let mut body = plan::resolved(&service.body, &ids, &found, &current)
            .map_err(|e| Failure::new(format!("{}: service {}: {e}", service.position, service.key)))?;
        let _ = image::apply(&mut body, service, &current, &resolved_images);
        let name = service.name.clone();
        services.push(match plan::service(&current, &name) {
            None => ServicePreview { name, id: None, changes: Vec::new(), body },
            Some(existing) => {
                let (changes, body) = plan::update(existing, &body);
                ServicePreview { name, id: existing["ID"].as_str().map(str::to_owned), changes, body }
            }
        });
    }
    let unknown_images = resolved_images.into_iter().filter_map(|(image, found)| Some((image, found.err()?))).collect();
    let fixed = fixed::differences(stack, &current);
    Ok(DeployPreview {
        unknown_images,
        fixed,
        leftover,
        objects,
        services,
        new_networks,
        new_files,
        warnings: [scale::warnings(stack, &current), access::warnings(stack)].concat(),
    })
}

fn line(change: &SpecDifference) -> String {
    let cut = |text: &str| {
        let text: String =
            text.chars().flat_map(|c| if c.is_control() { c.escape_default().collect() } else { vec![c] }).collect();
        crate::output::human::ellipsis(&text, MAX_VALUE)
    };
    let path = &change.path;
    match (&change.old, &change.new) {
        (Some(old), Some(new)) => format!("    {path}: {} -> {}\n", cut(old), cut(new)),
        (Some(old), None) => format!("  - {path}: {}\n", cut(old)),
        (None, Some(new)) => format!("  + {path}: {}\n", cut(new)),
        (None, None) => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn forecasts_get_only_objects_that_exist() {
        let id = "abcdefghijklmnopqrstuvwxy";
        let body = json!({"TaskTemplate": {
            "Networks": [{"Target": "app_new"}, {"Target": id}, {"Target": "host"}],
            "ContainerSpec": {"Secrets": [{"SecretID": NEW_ID}, {"SecretID": id}]},
        }});
        let service = ServicePreview { name: "web".to_owned(), id: None, changes: Vec::new(), body };
        let expected = json!({"TaskTemplate": {
            "Networks": [{"Target": id}, {"Target": "host"}], "ContainerSpec": {"Secrets": [{"SecretID": id}]},
        }});
        let preview = DeployPreview { new_networks: ["app_new".to_owned()].into(), ..DeployPreview::default() };
        assert_eq!((preview.existing_parts(&service), service.is_changed()), (expected, true));
    }

    #[test]
    fn forecasts_get_no_labels_that_name_new_secrets() {
        let labels = json!({"skep.host": "*.a.test", "skep.host.auth": "new", "skep.host.certificate": "new", "skep.host.pause": "new",
                            "skep.backup": "@daily", "skep.backup.secret": "new"});
        let service = ServicePreview { name: "web".to_owned(), id: None, changes: Vec::new(), body: json!({"Labels": labels}) };
        let preview = DeployPreview { new_files: vec![(ContentKind::Secret, "new".to_owned())], ..DeployPreview::default() };
        assert_eq!(
            preview.existing_parts(&service)["Labels"],
            json!({"skep.host": "any-name.a.test", "skep.host.pause": "new"})
        );
    }
}
