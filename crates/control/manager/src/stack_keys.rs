//! The table of the keys of stacks.

use std::collections::BTreeSet;

use skep_state::{ObjectKey, Op, Transaction};
use skep_types::Time;
use skep_types::control::{Code, ControlError, ControlResponse};
use skep_types::object::Cluster;
use skep_types::stack_key::{KeyRequest, StackKey};

use crate::control::DecisionError;
use crate::error::{invalid, rpc};
use crate::shared::Shared;

/// Max keys. They are a part of the swarm's object, which is written as a whole, and each can have 3 KiB.
const MAX_KEYS: usize = 100;

/// Max host names of a key, and max ports.
const MAX_GRANTS: usize = 20;

/// Adds a key, or more host names and ports to one.
fn add(all: &mut Vec<StackKey>, new: &StackKey, now: Time) -> Result<(), ControlError> {
    let at = all.iter().position(|key| key.id == new.id).unwrap_or(all.len());
    if at == MAX_KEYS {
        return Err(invalid(format!("a swarm can have {MAX_KEYS} keys: remove unused ones with skep stack key rm")));
    }
    let mut key = all.get(at).cloned().unwrap_or_else(|| StackKey { created_at: now, used_at: None, ..new.clone() });
    // Open connections keep their rights, so a key cannot lose any.
    if key.stack != new.stack || key.is_for_previews != new.is_for_previews {
        let flag = if key.is_for_previews { "--previews " } else { "" };
        let text = format!("this key was added as `{flag}{}`: repeat that, or use another key", key.stack);
        return Err(ControlError::new(Code::AlreadyExists, text));
    }
    key.hosts = Vec::from_iter(key.hosts.iter().chain(&new.hosts).cloned().collect::<BTreeSet<_>>());
    key.ports = Vec::from_iter(key.ports.iter().chain(&new.ports).copied().collect::<BTreeSet<_>>());
    if key.hosts.len().max(key.ports.len()) > MAX_GRANTS {
        let remedy = "use a wildcard, or deploy the stack yourself first";
        return Err(invalid(format!("a key can have {MAX_GRANTS} host names and as many ports: {remedy}")));
    }
    all.splice(at..all.len().min(at + 1), [key]);
    Ok(())
}

fn apply(all: &mut Vec<StackKey>, request: &KeyRequest, now: Time) -> Result<(), ControlError> {
    let position = |id: &str| all.iter().position(|key| key.id == id);
    let missing = |id: &str| ControlError::new(Code::NotFound, format!("key {id} not found: skep stack key ls lists the keys"));
    match request {
        KeyRequest::Add(new) => add(all, new, now)?,
        KeyRequest::Remove(id) => drop(all.remove(position(id).ok_or_else(|| missing(id))?)),
        KeyRequest::Use(id) => {
            let at = position(id).ok_or_else(|| missing(id))?;
            all[at].used_at = Some(now);
        }
    }
    Ok(())
}

/// Executes a request and stores the result.
pub(crate) async fn answer(shared: &Shared, request: &KeyRequest) -> Result<ControlResponse, ControlError> {
    let decision = shared.decide(|store| -> Result<_, DecisionError> {
        let old = store.cluster().ok_or_else(|| rpc(Code::Internal, "the swarm is not set up yet"))?;
        let now = shared.clock.now();
        let mut new = Cluster::clone(old);
        apply(&mut new.stack_keys, request, now)?;
        let ops = vec![Op::PutCluster(Box::new(new))];
        Ok((Transaction::new(now, vec![(ObjectKey::Cluster, old.meta.version)], ops), ControlResponse::Done))
    });
    Ok(decision.await?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(id: &str, stack: &str) -> KeyRequest {
        KeyRequest::Add(Box::new(StackKey { id: id.into(), stack: stack.into(), ..StackKey::default() }))
    }

    #[test]
    fn key_is_added_once_and_for_one_stack() {
        let mut all = Vec::new();
        apply(&mut all, &add("a", "shop"), Time(1)).expect("added");
        apply(&mut all, &KeyRequest::Use("a".into()), Time(2)).expect("used");
        apply(&mut all, &add("a", "shop"), Time(3)).expect("repeated");
        assert!(matches!(&all[..], [StackKey { created_at: Time(1), used_at: Some(Time(2)), .. }]), "{all:?}");
        for port in [80, 81] {
            let more = StackKey { ports: vec![port], ..all[0].clone() };
            super::add(&mut all, &more, Time(4)).expect("extended");
        }
        assert_eq!(all[0].ports, [80, 81]);
        assert_eq!(apply(&mut all, &add("a", "blog"), Time(4)).expect_err("refused").code, Code::AlreadyExists);
        apply(&mut all, &KeyRequest::Remove("a".into()), Time(5)).expect("removed");
        assert_eq!(apply(&mut all, &KeyRequest::Use("a".into()), Time(6)).expect_err("gone").code, Code::NotFound);
    }

    #[test]
    fn number_of_keys_is_limited() {
        let mut all = Vec::new();
        let added = (0..=MAX_KEYS).filter(|number| apply(&mut all, &add(&number.to_string(), "shop"), Time(1)).is_ok());
        assert_eq!(added.count(), MAX_KEYS);
    }
}
