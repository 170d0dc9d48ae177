//! Decides what `up` will change: the services, the places of their tasks, and the risks to ask about.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use skep_compose::Stack;

use super::text;
use crate::app::{App, Failure};
use crate::client::ClientError;
use crate::commands::stack::compare::SpecDifference;
use crate::commands::stack::diff::{DeployPreview, ServicePreview};
use crate::output::human::ellipsis;

/// Label for the time that a task waits for its volumes.
const WAIT: &str = "skep.volume.wait";
/// Max nodes to name for a service.
const MAX_NODES: usize = 5;
/// Max length of the reason why a task waits.
const MAX_REASON: usize = 200;

/// Lets updates roll back on failure, unless the file chooses something else: there may be no one to watch.
pub(super) fn prefer_rollback(stack: &mut Stack) {
    for service in &mut stack.services {
        // Jobs have no updates.
        if ["ReplicatedJob", "GlobalJob"].iter().any(|job| service.body["Mode"].get(job).is_some()) {
            continue;
        }
        if service.body["UpdateConfig"].is_null() {
            // An empty object would mean that all tasks are replaced at once.
            service.body["UpdateConfig"] = json!({"Parallelism": 1});
        }
        if service.body["UpdateConfig"]["FailureAction"].is_null() {
            service.body["UpdateConfig"]["FailureAction"] = json!("rollback");
        }
    }
}

/// Lets services wait for their volumes without a limit, unless the file chooses a time: on one host, a volume is always there. Tasks that
/// share the name of a volume have their own files on each node, so they keep the default.
pub(super) fn protect_volumes(stack: &mut Stack) {
    for service in &mut stack.services {
        if service.body["Labels"][WAIT].is_null() && skep_explain::has_own_volume(&service.body) {
            service.body["Labels"][WAIT] = "forever".into();
        }
    }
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
}

/// The changes of a stack.
pub(super) struct StackChange {
    preview: DeployPreview,
    effects: BTreeMap<String, TaskEffects>,
    /// Images that a build would replace. Only known for `--dry-run`.
    outdated: Vec<String>,
}

impl StackChange {
    /// Asks the managers what the changes would do to the tasks.
    pub(super) async fn of(app: &App, preview: DeployPreview, outdated: Vec<String>) -> Result<Self, Failure> {
        let body = json!({"Changes": preview.changes()});
        let forecast = match app.unversioned().call("POST", "/skep/v1/forecast", Some(&body)).await {
            _ if body["Changes"].as_array().is_none_or(Vec::is_empty) => Value::Null,
            Ok(forecast) => forecast,
            // Older managers forecast only one service, and Docker none.
            Err(ClientError::Refused { status: 400 | 404 | 501, message, .. })
                if message.contains("Changes")
                    || message.contains("not found")
                    || message.contains("a forecast needs one change") =>
            {
                Value::Null
            }
            Err(e) => return Err(Failure::new(format!("Nothing was changed: {}", Failure::from(e).message))),
        };
        let nodes = app.client().await?.call("GET", "/nodes", None).await?;
        let hostname = |node: &Value| (text(&node["ID"]).to_owned(), text(&node["Description"]["Hostname"]).to_owned());
        let nodes = nodes.as_array().into_iter().flatten().map(hostname).collect();
        let effects = effects(&forecast, &preview, &nodes);
        Ok(Self { preview, effects, outdated })
    }

    /// True if the swarm already matches the stack.
    pub(super) fn is_empty(&self) -> bool {
        self.outdated.is_empty()
            && self.preview.leftover.is_empty()
            && self.preview.objects.is_empty()
            && !self.preview.services.iter().any(ServicePreview::is_changed)
    }

    /// Returns what the user may not want.
    pub(super) fn risks(&self) -> Vec<String> {
        let removed =
            self.preview.leftover.iter().map(|(name, _)| format!("{name} is no longer in the file and will be removed"));
        let waiting = self.effects.iter().filter(|(_, effects)| effects.waits > 0).map(|(name, effects)| {
            format!("{name}: {} of its tasks will wait for a node: {}", effects.waits, ellipsis(&effects.reason, MAX_REASON))
        });
        removed.chain(waiting).collect()
    }

    /// Describes the changes, a line for each object.
    pub(super) fn text(&self, stack: &str) -> String {
        if self.is_empty() {
            return format!("Stack {stack} is up to date\n");
        }
        let mut out = format!("Stack {stack}:\n");
        out.extend(self.preview.leftover.iter().map(|(name, _)| format!("  - service {name}\n")));
        out.extend(self.preview.objects.iter().map(|object| format!("  {object}\n")));
        let width = self.preview.services.iter().map(|service| service.name.chars().count()).max().unwrap_or(0);
        for service in &self.preview.services {
            let image = text(&service.body["Labels"][crate::commands::stack::plan::IMAGE]);
            let is_outdated = self.outdated.iter().any(|outdated| outdated == image);
            let sign = match &service.id {
                None => '+',
                Some(_) if service.is_changed() || is_outdated => '~',
                Some(_) => ' ',
            };
            let mut parts = fields(&service.changes);
            if is_outdated && !parts.contains("image") {
                parts.insert("image".to_owned());
            }
            let mut parts: Vec<String> = parts.into_iter().collect();
            parts.extend(self.effects.get(&service.name).map(TaskEffects::text).filter(|text| !text.is_empty()));
            if sign == ' ' {
                parts = vec!["unchanged".to_owned()];
            }
            let line = format!("  {sign} service {:<width$}   {}", service.name, parts.join(", "));
            out += &format!("{}\n", line.trim_end());
        }
        out
    }
}

/// Groups a forecast by service.
fn effects(forecast: &Value, preview: &DeployPreview, nodes: &BTreeMap<String, String>) -> BTreeMap<String, TaskEffects> {
    let mut all: BTreeMap<String, TaskEffects> = BTreeMap::new();
    for (kind, row) in ["Starts", "Moves", "Waits"]
        .iter()
        .flat_map(|kind| forecast[kind].as_array().into_iter().flatten().map(move |row| (*kind, row)))
    {
        let existing = preview.services.iter().find(|service| service.id.as_deref() == row["Service"].as_str());
        let name =
            row["Name"].as_str().or(existing.filter(|_| row["Service"].is_string()).map(|service| service.name.as_str()));
        // Other services can move, too, but `up` did not change them.
        let Some(name) = name else { continue };
        let effects = all.entry(name.to_owned()).or_default();
        match kind {
            "Starts" => {
                effects.starts.extend(nodes.get(text(&row["To"])).cloned());
            }
            "Moves" => effects.replaced += 1,
            _ => {
                effects.waits += 1;
                text(&row["Reason"]).clone_into(&mut effects.reason);
            }
        }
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
        if self.waits > 0 {
            parts.push(format!("{} must wait for a node", self.waits));
        }
        parts.join(", ")
    }
}

/// Returns the names of the changed settings: `image`, `env`, `labels`.
fn fields(changes: &[SpecDifference]) -> BTreeSet<String> {
    let name = |change: &SpecDifference| {
        // Names of labels contain dots.
        let path = change.path.split_once("Labels").map_or(change.path.as_str(), |_| "labels");
        path.rsplit('.').next().unwrap_or(path).to_lowercase()
    };
    let mut names: BTreeSet<String> = changes.iter().map(name).collect();
    // Clients note the image in a label, too.
    if names.contains("image") {
        names.retain(|name| {
            name != "labels" || changes.iter().any(|c| c.path.contains("Labels") && !c.path.ends_with("stack.image"))
        });
    }
    names
}

#[cfg(test)]
mod tests {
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
        let effects = effects(&forecast, &preview, &nodes);
        let change = StackChange { preview, effects, outdated: Vec::new() };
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
}
