//! The standbys in a forecast. Their steps need the reports of their nodes, so a simulation only lets the prepared ones take over.

use std::collections::{BTreeMap, BTreeSet};

use skep_options::standby::fails_over;
use skep_state::Store;
use skep_types::forecast::{ForecastOutcome, TaskForecast};
use skep_types::object::{Node, NodeState, Service};
use skep_types::standby::{Standby, StandbyStep};
use skep_types::{SetId, Time};

use crate::sets::Users;
use crate::standby;
use crate::volume::{self, User, is_returning};

/// Returns the next standby that takes over from a node that is down.
pub(super) fn next_failover(store: &Store) -> Option<(SetId, Standby)> {
    let is_due = |standby: &Standby| {
        standby.step == StandbyStep::Current
            && store.node(standby.primary).is_some_and(|node| node.state == NodeState::Down)
            && !standby::needs_consent(store, standby)
    };
    let (set, standby) =
        store.standbys().find(|(set, standby)| is_due(standby) && standby::is_prepared(store, set, standby))?;
    Some((set.id, standby.clone()))
}

/// Returns the standbys that take over after a change of a node: those of its volumes if it is drained, and those through which volumes
/// return to its directories.
pub(super) fn handovers(store: &Store, node: &Node, now: Time) -> BTreeMap<SetId, Standby> {
    let leaving = store.standbys().filter(|(_, standby)| standby.primary == node.id && standby::hands_over(store, standby));
    let away = node.directories().filter(|(name, _)| !volume::is_held(store, name, node.id));
    let returning = away
        .flat_map(|(name, _)| store.sets_with(name))
        .filter_map(|set| Some((set, standby::expected_return(store, set, now).filter(|standby| standby.node == node.id)?)));
    let all = leaving.map(|(set, standby)| (set, standby.clone())).chain(returning);
    all.filter(|(set, standby)| standby::is_prepared(store, set, standby)).map(|(set, standby)| (set.id, standby)).collect()
}

/// Returns the standbys of the volumes on a node, and those that are missing. `drained` is the node as it would be after the change.
#[must_use]
pub fn standbys_of(store: &Store, drained: &Node) -> Vec<TaskForecast> {
    if drained.state == NodeState::Down {
        // It has no last changes to give.
        return Vec::new();
    }
    let row = |service: &Service, slot, outcome| TaskForecast {
        service: service.id,
        slot,
        from: Some(drained.id),
        outcome,
        move_to: None,
        follows: false,
        needs_files: false,
        fails_over: false,
    };
    let mut rows = Vec::new();
    let mut copied = BTreeSet::new();
    for (set, standby) in store.standbys().filter(|(_, standby)| standby.primary == drained.id && !standby.is_manual) {
        let users = Users::of(store, set);
        let Some(user) = users.first() else { continue };
        let obstacle = obstacle(store, (&users, user), standby, drained);
        let outcome = ForecastOutcome::Standby { node: Some(standby.node), volumes: standby.volumes.clone(), obstacle };
        rows.push(TaskForecast {
            fails_over: standby::takes_over_from(store, standby, drained),
            ..row(&user.service, user.slot, outcome)
        });
        copied.extend(&standby.volumes);
    }
    for name in drained.volumes.keys().filter(|name| !copied.contains(name)) {
        let Some(user) = volume::users(store, name).into_iter().find(|user| fails_over(&user.service)) else {
            continue;
        };
        let service = &user.service.spec.name;
        let cause = if standby::needs_node(store, &user.service, user.slot) {
            format!("see skep why {service}")
        } else {
            format!("{service} is stopped")
        };
        rows.push(row(
            &user.service,
            user.slot,
            ForecastOutcome::Standby { node: None, volumes: vec![name.clone()], obstacle: Some(cause) },
        ));
    }
    rows
}

/// Returns the reason why a standby does not take over, also after it has caught up.
fn obstacle(store: &Store, (users, user): (&Users, &User), standby: &Standby, drained: &Node) -> Option<String> {
    if standby.error.is_some() || matches!(standby.step, StandbyStep::TakingOver | StandbyStep::Installing) {
        return standby.error.clone();
    }
    let name = drained.name();
    if is_returning(drained) {
        return Some(format!("{name} has the label skep.drain=return"));
    }
    standby::manual_cause(store, users, standby, Some(user.service.id))
        .or_else(|| standby::obstacle(store, &user.service, user.slot, standby))
        .or_else(|| standby::left_behind(store, standby))
}
