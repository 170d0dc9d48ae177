//! The standbys of a drained node. A simulation ends before they take over, because that needs the reports of their nodes.

use std::collections::BTreeSet;

use skep_options::standby::fails_over;
use skep_state::Store;
use skep_types::forecast::{ForecastOutcome, TaskForecast};
use skep_types::object::{Node, NodeState, Service};
use skep_types::standby::{Standby, StandbyStep};

use crate::sets::Users;
use crate::standby;
use crate::volume::{self, User, is_returning};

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
