//! The standbys of a drained node. A simulation ends before they take over, because that needs the reports of their nodes.

use skep_state::Store;
use skep_types::forecast::{ForecastOutcome, TaskForecast};
use skep_types::object::{Node, NodeState, Service};
use skep_types::standby::{Standby, StandbyStep};

use crate::volume::is_returning;
use crate::{placement, standby};

/// Returns the standbys of the volumes on a node. `drained` is the node as it would be after the change.
#[must_use]
pub fn standbys_of(store: &Store, drained: &Node) -> Vec<TaskForecast> {
    let all = store.with_standbys().flat_map(|service| service.standbys.iter().map(move |standby| (service, standby)));
    // A node that is down has no last changes to give.
    let own = all.filter(|(_, standby)| standby.primary == drained.id && drained.state != NodeState::Down);
    own.map(|(service, standby)| TaskForecast {
        service: service.id,
        slot: standby.slot,
        from: Some(drained.id),
        outcome: ForecastOutcome::Standby {
            node: standby.node,
            volumes: standby.volumes.clone(),
            obstacle: obstacle(store, service, standby, drained),
        },
        move_to: None,
        follows: false,
        needs_files: false,
        fails_over: standby::takes_over_from(store, standby, drained),
    })
    .collect()
}

/// Returns the reason why a standby does not take over, also after it has caught up.
fn obstacle(store: &Store, service: &Service, standby: &Standby, drained: &Node) -> Option<String> {
    if standby.error.is_some() || matches!(standby.step, StandbyStep::TakingOver | StandbyStep::Installing) {
        return standby.error.clone();
    }
    let name = drained.name();
    if is_returning(drained) {
        return Some(format!("{name} has the label skep.drain=return"));
    }
    if drained.description.is_outdated() {
        return Some(format!("{name} must be upgraded first"));
    }
    if standby::is_moving(store, standby) {
        return Some("the volumes are being moved".to_owned());
    }
    if !standby::needs_node(store, service, standby.slot) {
        return Some(format!("{} has no task", service.spec.name));
    }
    let Some(node) = store.node(standby.node) else { return Some("its node was removed".to_owned()) };
    let reasons = placement::lasting_refusal(store, service, node);
    (!reasons.is_empty()).then(|| format!("{}: {}", node.name(), reasons.join(", ")))
}
