//! Tells a node that its standbys have ended, and whether their frozen containers may continue.

use std::cell::LazyCell;
use std::collections::BTreeSet;

use skep_options::volume::slot_volumes;
use skep_state::Store;
use skep_types::NodeId;
use skep_types::standby::{StandbyOrders, StandbyReport};

use crate::volume::is_displaced;

/// Adds the end of the standbys that a node reports and the tables lack. Only a leader with the newest tables may send this.
pub fn add_ends(store: &Store, node: NodeId, reports: &[StandbyReport], orders: &mut StandbyOrders) {
    let known: BTreeSet<_> = store.standbys().map(|(_, standby)| standby.id).collect();
    let wanted = LazyCell::new(|| wanted_volumes(store, node));
    let is_in_use = |name: &String| wanted.contains(name) || store.volume(name).is_some_and(|record| record.holder == node);
    for report in reports.iter().filter(|report| !known.contains(&report.id)) {
        // The failover is forgotten with its volumes, and there is none if a user has chosen other files.
        let has_taken_over = store.sets().flat_map(|set| &set.failovers).any(|failover| failover.id == report.id);
        let is_replaced = has_taken_over || !report.frozen.iter().all(is_in_use);
        if is_replaced { &mut orders.replaced } else { &mut orders.ended }.push(report.id);
    }
}

/// Returns the volumes of the tasks that should run on a node. Replicas that each have their own files have no record.
fn wanted_volumes(store: &Store, node: NodeId) -> BTreeSet<String> {
    let tasks = store.tasks_of_node(node).filter(|task| task.is_desired() && !is_displaced(store, task));
    tasks.filter_map(|task| Some(slot_volumes(store.service(task.service)?, task.slot))).flatten().collect()
}
