//! Shows the managers' plan for `up`: the changes, the places of tasks, and the risks to ask about.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use skep_compose::Stack;
use skep_own_api::plan::{ObjectAction, ObjectChange, PlanView, PlannedChange, PlannedService};

use super::{send, sources, text};
use crate::commands::stack::compare::{SpecDifference, changes};
use crate::commands::stack::plan::IMAGE;
use crate::output::human::ellipsis;

/// Max nodes to name for a service.
const MAX_NODES: usize = 5;
/// Max length of the reason why a task waits.
const MAX_REASON: usize = 200;

/// The changes of a stack.
pub(super) struct StackChange<'a> {
    pub(super) stack: &'a Stack,
    pub(super) plan: &'a PlanView,
    /// False if a part of the files could not be compared, or cannot be applied.
    pub(super) is_exact: bool,
    /// Images that a build would replace. Only known for `--dry-run`.
    pub(super) outdated: &'a [String],
    /// Decisions about files, by service.
    pub(super) notes: &'a BTreeMap<String, Vec<String>>,
    /// Questions that only the client can find.
    pub(super) questions: &'a BTreeSet<String>,
}

impl StackChange<'_> {
    /// True if the swarm already matches the stack.
    pub(super) fn is_empty(&self) -> bool {
        self.outdated.is_empty() && self.plan.is_empty()
    }

    /// Returns what the user may not want.
    pub(super) fn risks(&self) -> Vec<String> {
        let waiting = self.plan.services.iter().filter(|service| service.waits > 0).map(|service| {
            let reason = ellipsis(&service.reason, MAX_REASON);
            format!("{}: {} of its tasks will wait for a node: {reason}", service.name, service.waits)
        });
        self.plan.questions.iter().cloned().chain(waiting).chain(self.questions.iter().cloned()).collect()
    }

    /// Describes the changes, a line for each object.
    pub(super) fn text(&self) -> String {
        let stack = &self.stack.name;
        if self.is_empty() {
            return format!(
                "Stack {stack} is {}\n",
                if self.is_exact && self.risks().is_empty() { "up to date" } else { "unchanged" }
            );
        }
        let planned: BTreeMap<&str, &PlannedService> = self.plan.services.iter().map(|one| (one.name.as_str(), one)).collect();
        let replaced = planned.values().filter(|one| one.change == PlannedChange::Replace).map(|one| &one.name);
        let mut out = format!("Stack {stack}:\n");
        out.extend(self.plan.remove.iter().chain(replaced).map(|name| format!("  - service {name}\n")));
        out.extend(self.plan.objects.iter().map(object_line));
        let width = planned.keys().map(|name| name.chars().count()).max().unwrap_or(0);
        for service in &self.stack.services {
            out.extend(planned.get(service.name.as_str()).map(|one| self.lines(one, &service.body, &planned, width)));
        }
        out
    }

    fn lines(&self, service: &PlannedService, spec: &Value, all: &BTreeMap<&str, &PlannedService>, width: usize) -> String {
        let is_outdated = self.outdated.iter().any(|outdated| outdated == text(&spec["Labels"][IMAGE]));
        let sign = match service.change {
            PlannedChange::Create | PlannedChange::Replace => '+',
            PlannedChange::Keep if !is_outdated => ' ',
            PlannedChange::Keep | PlannedChange::Update | PlannedChange::Restart => '~',
        };
        let differences = changes(&service.old_spec, &service.spec);
        let mut parts = fields(&differences);
        parts.extend(is_outdated.then(|| "image".to_owned()));
        let mut parts: Vec<String> = parts.into_iter().chain([service.cause.clone()]).chain(effects(service)).collect();
        parts.retain(|part| !part.is_empty());
        if sign == ' ' {
            parts = vec!["unchanged".to_owned()];
            let settings = &spec["TaskTemplate"]["ContainerSpec"]["HostConfig"];
            let modes = ["NetworkMode", "PidMode", "IpcMode"].map(|field| text(&settings[field]).strip_prefix("service:"));
            let is_replaced = |name: &&str| all.get(*name).is_some_and(|other| other.replaced > 0);
            parts.extend(modes.into_iter().flatten().find(is_replaced).map(|name| format!("restarts with {name}")));
        }
        let line = format!("  {sign} service {:<width$}   {}", service.name, parts.join(", "));
        let mut out = format!("{}\n", line.trim_end());
        if service.replaced == 1 {
            out.extend(
                service.interruption.iter().map(|cause| format!("      is interrupted: it stops first, because {cause}\n")),
            );
        }
        let is_placed = |change: &SpecDifference| ["Mounts", "Constraints"].iter().any(|end| change.path.ends_with(end));
        if sign == '+' || differences.iter().any(is_placed) {
            let notes = self.notes.get(&service.name).into_iter().flatten().chain(&service.placement);
            out.extend(notes.map(|note| format!("      {note}\n")));
        }
        out
    }
}

fn object_line(ObjectChange { kind, name, action }: &ObjectChange) -> String {
    match action {
        ObjectAction::Create => format!("  + {kind} {name}\n"),
        ObjectAction::NewVersion => format!("  + {kind} {name} (its content has changed)\n"),
        ObjectAction::Adopt => format!("  + {kind} {name} (with its files, if it has any)\n"),
        ObjectAction::Relabel => format!("  ~ {kind} {name} (its labels have changed)\n"),
        ObjectAction::Remove => format!("  - {kind} {name}\n"),
    }
}

/// Describes the effect on the tasks of a service.
fn effects(service: &PlannedService) -> Vec<String> {
    let mut parts = Vec::new();
    if !service.nodes.is_empty() {
        let named: Vec<&str> = service.nodes.iter().take(MAX_NODES).map(String::as_str).collect();
        let more = service.nodes.len().saturating_sub(MAX_NODES);
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        parts.push(format!("on {}{more}", named.join(", ")));
    }
    match service.replaced {
        0 => {}
        1 => parts.push("1 task is replaced".to_owned()),
        count => parts.push(format!("{count} tasks are replaced")),
    }
    parts.extend(service.moves.iter().map(|[from, to]| format!("stops until its volumes have moved from {from} to {to}")));
    if service.waits > 0 {
        parts.push(format!("{} must wait for a node", service.waits));
    }
    parts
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
        (Some((_, send::DIGEST | send::SOURCES)), _) => "files".to_owned(),
        (Some((_, sources::ARGUMENTS)), _) => "build arguments".to_owned(),
        (Some((_, super::private::ACCEPTED)), _) => "image".to_owned(),
        (Some((_, skep_types::stack::STOPPED_LABEL)), _) => "starts again".to_owned(),
        (Some((_, label)), _) => format!("label {}{label}", if change.new.is_none() { "-" } else { "" }),
        (None, Some(variable)) => format!("env {variable}"),
        (None, None) => words(change.path.rsplit('.').next().unwrap_or_default()),
    };
    let is_first_note = |change: &SpecDifference| change.path.ends_with(sources::ARGUMENTS) && change.old.is_none();
    changes.iter().filter(|change| !is_first_note(change)).map(name).collect()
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

    #[test]
    fn changes_name_places_settings_and_risks() {
        let spec = |image: &str| json!({"Labels": {IMAGE: image}, "TaskTemplate": {"ContainerSpec": {"Image": image}}});
        let plan = json!({
            "Remove": ["app_old"],
            "Objects": [{"Kind": "network", "Name": "app_default", "Action": "create"}],
            "Services": [
                {"Name": "app_web", "Change": "create", "Nodes": ["node1", "node2"], "Waits": 1, "Reason": "node1: full"},
                {"Name": "app_worker", "Change": "update", "OldSpec": spec("a"), "Spec": spec("b"), "Replaced": 1},
                {"Name": "app_db", "Change": "keep"},
            ],
            "Questions": ["app_old is no longer in the file and will be removed"],
        });
        let change = StackChange {
            stack: &crate::commands::up::tests::stack("services: {web: {image: i}, worker: {image: i}, db: {image: i}}"),
            plan: &crate::commands::tests::sample(&plan),
            is_exact: true,
            outdated: &[],
            notes: &BTreeMap::new(),
            questions: &BTreeSet::new(),
        };
        let expected = "Stack app:\n  - service app_old\n  + network app_default\n    service app_db       unchanged\n  \
                        + service app_web      on node1, node2, 1 must wait for a node\n  \
                        ~ service app_worker   image, 1 task is replaced\n";
        assert_eq!(change.text(), expected);
        assert_eq!(
            change.risks(),
            [
                "app_old is no longer in the file and will be removed",
                "app_web: 1 of its tasks will wait for a node: node1: full"
            ]
        );
    }

    #[test]
    fn stack_with_a_question_is_not_up_to_date() {
        let text = |of_managers: &[&str], own: &[&str]| {
            let change = StackChange {
                stack: &crate::commands::up::tests::stack("services: {db: {image: i}}"),
                plan: &crate::commands::tests::sample(&json!({"Questions": of_managers})),
                is_exact: true,
                outdated: &[],
                notes: &BTreeMap::new(),
                questions: &own.iter().map(|text| (*text).to_owned()).collect(),
            };
            change.text()
        };
        assert_eq!(text(&[], &[]), "Stack app is up to date\n");
        assert_eq!([text(&["a"], &[]), text(&[], &["a"])], ["Stack app is unchanged\n"; 2]);
    }

    #[test]
    fn changed_labels_and_variables_are_named_without_their_values() {
        let spec = |labels: Value, env: &[&str]| json!({"Labels": labels, "TaskTemplate": {"ContainerSpec": {"Env": env}}});
        let (old, new) =
            (spec(json!({"a.b": "1", "c": "1"}), &["KEY=old", "SAME=1"]), spec(json!({"c": "2"}), &["KEY=new", "SAME=1"]));
        let found = fields(&changes(&old, &new));
        assert_eq!(Vec::from_iter(found), ["env KEY", "label -a.b", "label c"]);
    }
}
