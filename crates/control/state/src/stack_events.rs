//! Events of stacks for the timeline: the end of each deploy that the managers carry out, and the keys of pipelines.

use std::collections::BTreeSet;

use skep_types::Time;
use skep_types::container::Event;
use skep_types::deploy::{Deploy, DeployState};
use skep_types::stack_key::StackKey;

use crate::timeline::MAX_ERROR;
use crate::{Store, Transaction};

impl Store {
    /// Returns the events for the deploys that a transaction ends. The tables must still have their earlier state.
    pub(crate) fn deploy_events(&self, transaction: &Transaction) -> Vec<Event> {
        let is_new = |deploy: &&Deploy| self.deploy(&deploy.stack).is_none_or(|old| old.record != deploy.record);
        let written = transaction.deploys.iter().filter_map(|(_, deploy)| deploy.as_deref());
        written.filter(is_new).filter_map(|deploy| event(deploy, transaction.time)).collect()
    }
}

fn event(deploy: &Deploy, time: Time) -> Option<Event> {
    let (action, error) = match deploy.record.state {
        DeployState::Running | DeployState::Reverting => return None,
        DeployState::Succeeded => ("deploy", None),
        DeployState::Failed => ("deploy_fail", first_error(deploy)),
    };
    let attributes = [
        ("name", deploy.stack.clone()),
        ("started", deploy.record.started.rfc3339()),
        ("client", deploy.client.clone()),
        ("author", deploy.origin.author.clone()),
        ("commit", deploy.origin.commit.clone()),
        ("restores", deploy.origin.restores.map(|number| number.to_string()).unwrap_or_default()),
        ("error", error.unwrap_or_default().chars().take(MAX_ERROR).collect()),
    ];
    Some(stack_event(&deploy.stack, action, attributes, time))
}

/// Returns the events for the keys that were added or removed. `client` has requested that.
pub(crate) fn key_events(old: &[StackKey], new: &[StackKey], client: &str, time: Time) -> Vec<Event> {
    let event = |action: &str, key: &StackKey| {
        let attributes = [("name", &*key.stack), ("key", &key.id), ("comment", &key.comment), ("client", client)];
        stack_event(&key.stack, action, attributes.map(|(name, value)| (name, value.to_owned())), time)
    };
    let mut events = Vec::new();
    for (action, keys, others) in [("key_remove", old, new), ("key_add", new, old)] {
        let others: BTreeSet<_> = others.iter().map(|key| (&key.id, &key.stack)).collect();
        let changed = keys.iter().filter(|key| !others.contains(&(&key.id, &key.stack)));
        events.extend(changed.map(|key| event(action, key)));
    }
    events
}

fn stack_event<const N: usize>(stack: &str, action: &str, attributes: [(&str, String); N], time: Time) -> Event {
    let attributes = attributes.into_iter().filter(|(_, value)| !value.is_empty());
    let attributes = attributes.map(|(key, value)| (key.to_owned(), value)).collect();
    Event { kind: "stack".to_owned(), action: action.to_owned(), id: stack.to_owned(), attributes, time, swarm: true }
}

fn first_error(deploy: &Deploy) -> Option<&str> {
    if deploy.is_cancelled {
        return Some("the deploy was cancelled");
    }
    deploy.steps.iter().find_map(|step| step.error.lines().next())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::Arc;

    use skep_types::deploy::{DeployRecord, DeployStep};

    use super::*;

    #[test]
    fn end_of_each_deploy_is_recorded_once() {
        let mut store = Store::default();
        let states = [DeployState::Running, DeployState::Reverting, DeployState::Failed, DeployState::Failed];
        for (started, state) in states.map(|state| (1, state)).into_iter().chain([(2, DeployState::Succeeded)]) {
            let deploy = Deploy {
                stack: "shop".into(),
                record: DeployRecord { started: Time(started), ended: None, state },
                steps: vec![DeployStep { error: "web has failed\nits log".into(), ..DeployStep::default() }],
                ..Deploy::default()
            };
            let deploys = vec![("shop".to_owned(), Some(Arc::new(deploy)))];
            store.apply(store.applied() + 1, &Transaction { deploys, ..Transaction::new(Time(9), vec![], vec![]) }).unwrap();
        }
        let line = |event: Event| format!("{} {} {} {:?}", event.kind, event.action, event.id, event.attributes.get("error"));
        let lines: Vec<String> = store.timeline(0).into_iter().map(line).collect();
        assert_eq!(lines, [r#"stack deploy_fail shop Some("web has failed")"#, "stack deploy shop None"]);
    }

    #[test]
    fn added_and_removed_keys_are_recorded_but_not_their_use() {
        let key = |id: &str, used_at| StackKey { id: id.into(), stack: "shop".into(), used_at, ..StackKey::default() };
        let old = [key("a", None), key("b", None)];
        let new = [key("b", Some(Time(1))), key("c", None)];
        let line = |event: &Event| format!("{} {} {}", event.action, event.attributes["key"], event.attributes["client"]);
        let lines: Vec<String> = key_events(&old, &new, "ann@m1", Time(1)).iter().map(line).collect();
        assert_eq!(lines, ["key_remove a ann@m1", "key_add c ann@m1"]);
    }
}
