//! Decides what `up` will change: the services, the places of their tasks, and the risks to ask about.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use skep_compose::Stack;
use skep_explain::is_job;
use skep_own_api::forecast::{Forecast, ForecastBody, TaskEffect};
use skep_types::reason::Reason;

use super::start::DeployedServices;
use super::{send, text};
use crate::app::{App, Failure};
use crate::client::ClientError;
use crate::commands::stack::compare::SpecDifference;
use crate::commands::stack::diff::{DeployPreview, ServicePreview};
use crate::commands::stack::plan::IMAGE;
use crate::output::human::ellipsis;

/// Max nodes to name for a service.
const MAX_NODES: usize = 5;
/// Max length of the reason why a task waits.
const MAX_REASON: usize = 200;

/// True if an update can turn one spec into the other.
pub(super) fn has_same_mode(one: &Value, other: &Value) -> bool {
    let mode = |spec: &Value| spec["Mode"].as_object().and_then(|mode| mode.keys().next().cloned());
    mode(one) == mode(other)
}

/// The expected effect on the tasks of one service.
#[derive(Debug, Default)]
struct TaskEffects {
    /// Nodes of new tasks.
    starts: BTreeSet<String>,
    /// Number of tasks that are replaced.
    replaced: usize,
    /// Number of tasks that wait, and the reason of one of them.
    waits: usize,
    reason: String,
    /// The nodes between which the managers move its volumes.
    moves: Option<[String; 2]>,
}

/// The changes of a stack.
pub(super) struct StackChange {
    preview: DeployPreview,
    effects: BTreeMap<String, TaskEffects>,
    /// Images that a build would replace. Only known for `--dry-run`.
    outdated: Vec<String>,
    details: Details,
}

/// Effects that a comparison of the specs does not show.
#[derive(Debug, Default)]
pub(super) struct Details {
    /// Decisions about files and nodes, by service.
    notes: BTreeMap<String, Vec<String>>,
    /// Unchanged services that get new tasks, each with the reason.
    restarts: BTreeMap<String, String>,
    /// Services that are created again, because their mode changes.
    replaced: BTreeSet<String>,
    /// Losses to ask about.
    risks: Vec<String>,
}

impl Details {
    /// Also marks the services with another mode as removed and new.
    pub(super) fn of(
        stack: &Stack,
        before: &DeployedServices,
        preview: &mut DeployPreview,
        notes: BTreeMap<String, Vec<String>>,
    ) -> Self {
        let mut details = Self { notes, ..Self::default() };
        for service in &mut preview.services {
            let (name, Some(old)) = (&service.name, before.spec(&service.name)) else { continue };
            let losses =
                skep_explain::losses(old, &service.body).into_iter().chain(super::image_volumes::losses(old, &service.body));
            details.risks.extend(losses.map(|loss| format!("{name}: {loss}")));
            if !has_same_mode(old, &service.body) {
                preview.leftover.extend(service.id.take().map(|id| (name.clone(), id)));
                service.changes.clear();
                details.replaced.insert(name.clone());
                if !is_job(old) && !is_job(&service.body) {
                    details.risks.push(format!("{name} stops, and is created again with another mode"));
                }
            }
        }
        let changed: BTreeSet<&str> =
            preview.services.iter().filter(|one| one.is_changed()).map(|one| one.name.as_str()).collect();
        for service in stack.services.iter().filter(|service| !changed.contains(service.name.as_str())) {
            let cause = service.dependencies.iter().find(|one| one.restarts && changed.contains(one.service.as_str()));
            if before.has_given_up(&service.name) {
                details.restarts.insert(service.name.clone(), "runs again, because it has failed".to_owned());
            } else if let Some(cause) = cause {
                details.restarts.insert(service.name.clone(), format!("restarts with {}", cause.service));
            }
        }
        details
    }
}

impl StackChange {
    /// Asks the managers what the changes would do to the tasks.
    pub(super) async fn of(
        app: &App,
        preview: DeployPreview,
        outdated: Vec<String>,
        details: Details,
    ) -> Result<Self, Failure> {
        let body = ForecastBody::services(preview.changes());
        let forecast = match app.unversioned().post_as("/skep/v1/forecast", &body).await {
            _ if body.changes.as_ref().is_none_or(Vec::is_empty) => Forecast::default(),
            Ok(forecast) => forecast,
            // Docker has no forecasts.
            Err(
                ClientError::Refused { status: 404 | 501, .. } | ClientError::Refused { reason: Some(Reason::NoSuchCall), .. },
            ) => Forecast::default(),
            Err(e) => return Err(Failure::new(format!("Nothing was changed: {}", Failure::from(e).message))),
        };
        let nodes = app.client().await?.call("GET", "/nodes", None).await?;
        let hostname = |node: &Value| (text(&node["ID"]).to_owned(), text(&node["Description"]["Hostname"]).to_owned());
        let nodes = nodes.as_array().map(Vec::as_slice).unwrap_or_default();
        let mut effects = effects(&forecast, &preview, &nodes.iter().map(hostname).collect());
        for service in &preview.services {
            // Where the managers have a choice, it depends on the order and the timing of the steps.
            if let Some(effects) = effects.get_mut(&service.name)
                && skep_explain::permitted_nodes(&service.body, nodes) > effects.starts.len()
            {
                effects.starts.clear();
            }
        }
        Ok(Self { preview, effects, outdated, details })
    }

    /// Returns names and IDs of the services to remove.
    pub(super) fn removed(&self) -> &[(String, String)] {
        &self.preview.leftover
    }

    /// True if a service gets new tasks with its current spec.
    pub(super) fn restarts(&self, name: &str) -> bool {
        self.details.restarts.contains_key(name)
    }

    /// True if the swarm already matches the stack.
    pub(super) fn is_empty(&self) -> bool {
        self.outdated.is_empty()
            && self.details.restarts.is_empty()
            && self.preview.leftover.is_empty()
            && self.preview.objects.is_empty()
            && !self.preview.services.iter().any(ServicePreview::is_changed)
    }

    /// Returns what the user may not want.
    pub(super) fn risks(&self) -> Vec<String> {
        let gone = self.preview.leftover.iter().filter(|(name, _)| !self.details.replaced.contains(name));
        let removed = gone.map(|(name, _)| format!("{name} is no longer in the file and will be removed"));
        let waiting = self.effects.iter().filter(|(_, effects)| effects.waits > 0).map(|(name, effects)| {
            format!("{name}: {} of its tasks will wait for a node: {}", effects.waits, ellipsis(&effects.reason, MAX_REASON))
        });
        removed.chain(self.details.risks.iter().cloned()).chain(waiting).collect()
    }

    /// Describes the changes, a line for each object.
    pub(super) fn text(&self, stack: &str) -> String {
        if self.is_empty() {
            let is_known = self.preview.unknown_images.is_empty() && self.preview.fixed.is_empty();
            return format!("Stack {stack} is {}\n", if is_known { "up to date" } else { "unchanged" });
        }
        let mut out = format!("Stack {stack}:\n");
        out.extend(self.preview.leftover.iter().map(|(name, _)| format!("  - service {name}\n")));
        out.extend(self.preview.objects.iter().map(|object| format!("  {object}\n")));
        let width = self.preview.services.iter().map(|service| service.name.chars().count()).max().unwrap_or(0);
        for service in &self.preview.services {
            let image = text(&service.body["Labels"][IMAGE]);
            let is_outdated = self.outdated.iter().any(|outdated| outdated == image);
            let sign = match &service.id {
                None => '+',
                Some(_) if service.is_changed() || is_outdated || self.restarts(&service.name) => '~',
                Some(_) => ' ',
            };
            let mut parts = fields(&service.changes);
            if is_outdated && !parts.contains("image") {
                parts.insert("image".to_owned());
            }
            let mut parts: Vec<String> = parts.into_iter().collect();
            parts.extend(self.details.restarts.get(&service.name).cloned());
            parts.extend(self.effects.get(&service.name).map(TaskEffects::text).filter(|text| !text.is_empty()));
            if sign == ' ' {
                parts = vec!["unchanged".to_owned()];
                let settings = &service.body["TaskTemplate"]["ContainerSpec"]["HostConfig"];
                let modes = ["NetworkMode", "PidMode", "IpcMode"].map(|field| text(&settings[field]).strip_prefix("service:"));
                let is_replaced = |name: &&str| self.effects.get(*name).is_some_and(|effects| effects.replaced > 0);
                parts.extend(modes.into_iter().flatten().find(is_replaced).map(|name| format!("restarts with {name}")));
            }
            let line = format!("  {sign} service {:<width$}   {}", service.name, parts.join(", "));
            out += &format!("{}\n", line.trim_end());
            if self.effects.get(&service.name).is_some_and(|effects| effects.replaced == 1) {
                out.extend(
                    super::defaults::interruption(&service.body)
                        .map(|cause| format!("      is interrupted: it stops first, because {cause}\n")),
                );
            }
            let is_placed = |change: &SpecDifference| change.path.ends_with("Mounts") || change.path.ends_with("Constraints");
            if service.id.is_none() || service.changes.iter().any(is_placed) {
                out.extend(self.details.notes.get(&service.name).into_iter().flatten().map(|note| format!("      {note}\n")));
            }
        }
        out
    }
}

/// Groups a forecast by service.
fn effects(forecast: &Forecast, preview: &DeployPreview, nodes: &BTreeMap<String, String>) -> BTreeMap<String, TaskEffects> {
    let mut all: BTreeMap<String, TaskEffects> = BTreeMap::new();
    // Other services can move, too, but `up` did not change them.
    let name = |row: &TaskEffect| {
        let existing = preview.services.iter().find(|service| service.id.as_deref() == Some(row.service_id()));
        row.name.as_ref().or(existing.map(|service| &service.name)).cloned()
    };
    for row in &forecast.starts {
        let Some(name) = name(row) else { continue };
        all.entry(name).or_default().starts.extend(row.to.as_ref().and_then(|node| nodes.get(node)).cloned());
    }
    for name in forecast.moves.iter().filter_map(name) {
        all.entry(name).or_default().replaced += 1;
    }
    for row in &forecast.waits {
        let Some(name) = name(row) else { continue };
        let effects = all.entry(name).or_default();
        if row.follows {
            let host = |node: &Option<String>| {
                node.as_ref().and_then(|node| nodes.get(node)).map_or("their node", String::as_str).to_owned()
            };
            effects.moves = Some([&row.from, &row.move_to].map(host));
            continue;
        }
        effects.waits += 1;
        effects.reason = row.reason.clone().unwrap_or_default();
    }
    all
}

impl TaskEffects {
    fn text(&self) -> String {
        let mut parts = Vec::new();
        if !self.starts.is_empty() {
            let named: Vec<&str> = self.starts.iter().take(MAX_NODES).map(String::as_str).collect();
            let more = self.starts.len().saturating_sub(MAX_NODES);
            let more = if more > 0 { format!(" and {more} more") } else { String::new() };
            parts.push(format!("on {}{more}", named.join(", ")));
        }
        match self.replaced {
            0 => {}
            1 => parts.push("1 task is replaced".to_owned()),
            count => parts.push(format!("{count} tasks are replaced")),
        }
        parts.extend(self.moves.iter().map(|[from, to]| format!("stops until its volumes have moved from {from} to {to}")));
        if self.waits > 0 {
            parts.push(format!("{} must wait for a node", self.waits));
        }
        parts.join(", ")
    }
}

/// Returns the names of the changed settings: `image`, `env PORT`, `label -team`. Values may be secret, so they are left out.
fn fields(changes: &[SpecDifference]) -> BTreeSet<String> {
    let variable = |change: &SpecDifference| {
        let entry = change.new.as_ref().or(change.old.as_ref()).filter(|_| change.path.ends_with(".Env"))?;
        entry.split('=').next().map(str::to_owned)
    };
    let name = |change: &SpecDifference| match (change.path.split_once("Labels."), variable(change)) {
        // Clients note the image in a label, too.
        (Some((_, IMAGE)), _) => "image".to_owned(),
        (Some((_, send::DIGEST)), _) => "files".to_owned(),
        (Some((_, label)), _) => format!("label {}{label}", if change.new.is_none() { "-" } else { "" }),
        (None, Some(variable)) => format!("env {variable}"),
        (None, None) => words(change.path.rsplit('.').next().unwrap_or_default()),
    };
    changes.iter().map(name).collect()
}

/// Turns the name of a field into words: `start period`.
fn words(field: &str) -> String {
    let mut out = String::new();
    for letter in field.chars() {
        if letter.is_uppercase() && out.ends_with(char::is_lowercase) {
            out.push(' ');
        }
        out.push(letter);
    }
    out.to_lowercase()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn difference(path: &str) -> SpecDifference {
        SpecDifference { path: path.to_owned(), old: None, new: None }
    }

    fn service(name: &str, id: Option<&str>, changes: &[&str]) -> ServicePreview {
        let changes = changes.iter().map(|path| difference(path)).collect();
        ServicePreview { name: name.to_owned(), id: id.map(str::to_owned), changes, body: json!({"Name": name}) }
    }

    #[test]
    fn changes_name_places_settings_and_risks() {
        let image = "TaskTemplate.ContainerSpec.Image";
        let preview = DeployPreview {
            leftover: vec![("shop_old".to_owned(), "o".to_owned())],
            objects: vec!["+ network shop_default".to_owned()],
            services: vec![
                service("shop_web", None, &[]),
                service("shop_worker", Some("w"), &[image, "Labels.com.docker.stack.image"]),
                service("shop_db", Some("d"), &[]),
            ],
            ..DeployPreview::default()
        };
        let sent = preview.changes();
        assert_eq!(sent.len(), 3, "{sent:?}");
        let forecast = json!({
            "Starts": [{"Service": null, "Name": "shop_web", "To": "n2"}, {"Service": null, "Name": "shop_web", "To": "n1"}],
            "Moves": [{"Service": "w", "From": "n1", "To": "n1"}, {"Service": "other", "From": "n1", "To": "n2"}],
            "Waits": [{"Service": null, "Name": "shop_web", "Reason": "node1: full"}],
        });
        let nodes = [("n1", "node1"), ("n2", "node2")].map(|(id, name)| (id.to_owned(), name.to_owned())).into();
        let effects = effects(&crate::commands::tests::sample(&forecast), &preview, &nodes);
        let change = StackChange { preview, effects, outdated: Vec::new(), details: Details::default() };
        let expected = "Stack shop:\n  - service shop_old\n  + network shop_default\n  + service shop_web      on node1, node2, 1 must wait for a node\n  \
                        ~ service shop_worker   image, 1 task is replaced\n    service shop_db       unchanged\n";
        assert_eq!(change.text("shop"), expected);
        assert_eq!(
            change.risks(),
            [
                "shop_old is no longer in the file and will be removed",
                "shop_web: 1 of its tasks will wait for a node: node1: full"
            ]
        );
    }

    #[test]
    fn changed_labels_and_variables_are_named_without_their_values() {
        let spec = |labels: Value, env: &[&str]| json!({"Labels": labels, "TaskTemplate": {"ContainerSpec": {"Env": env}}});
        let (old, new) =
            (spec(json!({"a.b": "1", "c": "1"}), &["KEY=old", "SAME=1"]), spec(json!({"c": "2"}), &["KEY=new", "SAME=1"]));
        let found = fields(&crate::commands::stack::compare::changes(&old, &new));
        assert_eq!(Vec::from_iter(found), ["env KEY", "label -a.b", "label c"]);
    }
}
