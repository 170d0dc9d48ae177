//! The slots that services have. Scaling down can leave gaps in their numbers, so only the tasks tell them.

use std::collections::BTreeSet;
use std::sync::Arc;

use skep_options::volume::recorded_names;
use skep_types::ServiceId;
use skep_types::control::{ControlRequest, TaskSelection};
use skep_types::object::Service;
use skep_types::volume::on_node;
use skep_types::volume_record::MAX_SLOT;

use super::tasks;
use crate::ApiState;
use crate::error::Handled;

/// The slots of some services in which a task should be running.
#[derive(Default)]
pub(crate) struct FilledSlots(BTreeSet<(ServiceId, u64)>);

impl FilledSlots {
    /// Reads those of some services.
    async fn of(app: &ApiState, services: BTreeSet<ServiceId>) -> Handled<Self> {
        if services.is_empty() {
            return Ok(Self::default());
        }
        let selection = TaskSelection { services, ..TaskSelection::default() };
        let found = tasks::fetch(app, ControlRequest::SelectTasks(selection)).await?;
        Ok(Self(found.iter().filter(|view| view.task.is_desired()).map(|view| (view.task.service, view.task.slot)).collect()))
    }

    /// Reads those of the services whose volumes may depend on the slot.
    pub(crate) async fn of_numbered(app: &ApiState, services: &[Arc<Service>]) -> Handled<Self> {
        let numbered = services.iter().filter(|service| on_node(&service.spec.task.container).any(|name| name.contains("{{")));
        Self::of(app, numbered.map(|service| service.id).collect()).await
    }

    /// Returns those of a service whose volumes can have records.
    pub(crate) fn numbers(&self, service: &Service) -> impl Iterator<Item = u64> {
        self.0.range((service.id, 0)..=(service.id, MAX_SLOT)).map(|(_, slot)| *slot)
    }

    /// Returns the volumes with records of all slots that a service has, gets or had.
    pub(crate) fn volumes(&self, service: &Service) -> BTreeSet<String> {
        let removed = service.volume_nodes.iter().map(|(slot, _)| *slot);
        let slots = (0..=service.spec.mode.replicas().clamp(1, MAX_SLOT)).chain(self.numbers(service)).chain(removed);
        slots.flat_map(|slot| recorded_names(service, &service.spec.task.container, slot)).collect()
    }
}
