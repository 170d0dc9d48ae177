//! Sums up a forecast for each service of a plan.

use std::collections::BTreeMap;

use skep_state::Store;
use skep_types::forecast::{ForecastOutcome, TaskForecast};
use skep_types::spec::{ServiceSpec, TaskSpec};
use skep_types::stack_plan::{ServicePlan, StackPlan};
use skep_types::volume::on_node;
use skep_types::{NodeId, ServiceId};

use crate::constraint::fits_all;

/// Adds the effects on tasks to a plan. `tables` contain its changes.
pub fn add_effects(plan: &mut StackPlan, tables: &Store, forecast: &[TaskForecast]) {
    let with_id = |service: &ServicePlan| tables.service_by_name(&service.spec.name).map(|stored| stored.id);
    // Other services can move, too, but the plan does not change them.
    let mut own: BTreeMap<ServiceId, &mut ServicePlan> =
        plan.services.iter_mut().filter_map(|service| Some((with_id(service)?, service))).collect();
    let host = |node: Option<NodeId>| Some(tables.node(node?)?.description.hostname.clone());
    for task in forecast {
        let Some(ServicePlan { effects, spec: ServiceSpec { task: spec, .. }, .. }) = own.get_mut(&task.service) else {
            continue;
        };
        match &task.outcome {
            ForecastOutcome::Runs(node) if task.from.is_none() => effects.nodes.extend(host(Some(*node))),
            ForecastOutcome::Runs(node) => {
                effects.replaced += 1;
                effects.is_separated |= task.from != Some(*node) && on_node(&spec.container).next().is_some();
            }
            ForecastOutcome::Waits(_) if task.follows => {
                effects.moves =
                    Some([task.from, task.move_to].map(|node| host(node).unwrap_or_else(|| "their node".to_owned())));
            }
            ForecastOutcome::Waits(reason) => {
                effects.waits += 1;
                effects.reason.clone_from(reason);
                effects.is_separated |= task.needs_files;
            }
            ForecastOutcome::Stops | ForecastOutcome::Idle(_) | ForecastOutcome::Standby { .. } => {}
        }
    }
    for service in own.into_values().filter(|service| !service.effects.nodes.is_empty()) {
        // Where the managers have a choice, it depends on the order and the timing of the steps.
        if permitted_nodes(tables, &service.spec.task) > service.effects.nodes.len() {
            service.effects.nodes.clear();
        }
    }
}

fn permitted_nodes(store: &Store, task: &TaskSpec) -> usize {
    let allowing = store.nodes().filter(|node| node.description.program_refusal(&task.container).is_none());
    allowing.filter(|node| fits_all(&task.placement.constraints, node)).count()
}
