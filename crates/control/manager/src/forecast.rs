//! Forecasts, which simulate a change on a copy of the tables, and the status of the data. Nothing is written.

use skep_options::DRAIN;
use skep_plan::status::{DataStatus, status};
use skep_plan::{Baseline, idle_slots, standbys_of};
use skep_state::{Op, Store, Transaction};
use skep_types::Time;
use skep_types::control::{Code, ControlError};
use skep_types::forecast::{ForecastRequest, ServiceChange, TaskForecast};
use skep_types::object::{Node, NodeState};
use skep_types::spec::{Availability, ServiceMode, ServiceSpec};

use crate::control::{add_service, find_node, find_service, node_removal, replace_spec};
use crate::error::rpc;
use crate::images::Images;
use crate::zones::TimeZones;
use crate::{Manager, reads};

/// Max replicas of the services in a simulation. The simulation of this many takes two seconds, and its time grows faster than their
/// number.
const MAX_REPLICAS: u64 = 10_000;

impl Manager {
    /// Returns whether the data of the swarm are safe.
    ///
    /// # Errors
    /// [`ControlError`] if there is no quorum.
    pub async fn data_status(&self) -> Result<DataStatus, ControlError> {
        let store = reads::current_store(&self.shared).await?;
        let now = self.shared.clock.now();
        let done = tokio::task::spawn_blocking(move || status(&store, now)).await;
        done.map_err(|e| rpc(Code::Internal, format!("judge the data: {e}")))
    }

    /// Returns what each of several alternative changes would do to the tasks, based on the tables of this manager.
    ///
    /// # Errors
    /// [`ControlError`] if the managers would reject one of the changes.
    pub async fn forecast(&self, mut alternatives: Vec<ForecastRequest>) -> Result<Vec<Vec<TaskForecast>>, ControlError> {
        let _one_at_a_time = self.shared.forecasting.lock().await;
        let (store, clock) = (self.store(), self.shared.clock.clone());
        for request in &mut alternatives {
            pin_images(&self.shared.images, &store, request)?;
        }
        let now = clock.now();
        let zones = &*self.shared.config.zones;
        let changes =
            alternatives.iter().map(|request| operations(&store, zones, request, now)).collect::<Result<Vec<_>, _>>()?;
        let work = move || {
            let ids = &mut || clock.new_id();
            let unchanged = Baseline::new(&store, now, ids);
            let effects = |change: &Vec<Op>| {
                let of_drain = match &change[..] {
                    [Op::PutNode(node)] if node.spec.availability == Availability::Drain => {
                        [idle_slots(&store, node), standbys_of(&store, node)].concat()
                    }
                    _ => Vec::new(),
                };
                unchanged.forecast(change, now, ids).map(|effects| [effects, of_drain].concat())
            };
            changes.iter().map(effects).collect::<Result<Vec<_>, _>>()
        };
        let done = tokio::task::spawn_blocking(work).await;
        let effects = done.map_err(|e| rpc(Code::Internal, format!("simulate the change: {e}")))?;
        effects.map_err(|e| rpc(Code::FailedPrecondition, e))
    }
}

/// Adds the images that the services would get, because only a new image replaces tasks.
fn pin_images(images: &Images, store: &Store, request: &mut ForecastRequest) -> Result<(), ControlError> {
    match request {
        ForecastRequest::UpdateService { service, spec } => {
            images.pin(store, Some(&*find_service(store, service)?), &mut spec.task);
        }
        ForecastRequest::ChangeServices(changes) => {
            for change in changes {
                match change {
                    ServiceChange::Create { spec, .. } => images.pin(store, None, &mut spec.task),
                    ServiceChange::Update { service, spec } => {
                        images.pin(store, Some(&*find_service(store, service)?), &mut spec.task);
                    }
                    ServiceChange::Remove { .. } => {}
                }
            }
        }
        _ => {}
    }
    Ok(())
}

/// Returns the operations that the change would write.
fn operations(store: &Store, zones: &dyn TimeZones, request: &ForecastRequest, now: Time) -> Result<Vec<Op>, ControlError> {
    match request {
        ForecastRequest::SetAvailability { node, availability, returns } => {
            let mut node = Node::clone(&*find_node(store, node)?);
            node.spec.availability = *availability;
            if *returns {
                node.spec.labels.insert(DRAIN.to_owned(), "return".to_owned());
            }
            Ok(vec![Op::PutNode(Box::new(node))])
        }
        ForecastRequest::RemoveNode { node } => Ok(node_removal(store, &*find_node(store, node)?, now).ops),
        ForecastRequest::LoseNode { node } => {
            Ok(vec![Op::NodeState { node: find_node(store, node)?.id, state: NodeState::Down, message: String::new() }])
        }
        ForecastRequest::UpdateService { service, spec } => {
            check_size(&[&spec.mode])?;
            replace_spec(store, zones, &*find_service(store, service)?, spec, false, now)
        }
        ForecastRequest::ScaleService { service, replicas } => {
            let service = find_service(store, service)?;
            let ServiceMode::Replicated { .. } = service.spec.mode else {
                return Err(rpc(Code::InvalidArgument, "scale can only be used with replicated mode"));
            };
            let spec = ServiceSpec { mode: ServiceMode::Replicated { replicas: *replicas }, ..service.spec.clone() };
            check_size(&[&spec.mode])?;
            replace_spec(store, zones, &service, &spec, false, now)
        }
        ForecastRequest::RemoveService { service } => Ok(vec![Op::DeleteService(find_service(store, service)?.id)]),
        ForecastRequest::ChangeServices(changes) => change_services(store, zones, changes, now),
    }
}

/// Returns the operations of several changes. Each change is decided on tables that contain those before it, because two new services
/// must not get the same address or port.
fn change_services(
    store: &Store,
    zones: &dyn TimeZones,
    changes: &[ServiceChange],
    now: Time,
) -> Result<Vec<Op>, ControlError> {
    let modes = changes.iter().filter_map(|change| match change {
        ServiceChange::Create { spec, .. } | ServiceChange::Update { spec, .. } => Some(&spec.mode),
        ServiceChange::Remove { .. } => None,
    });
    check_size(&modes.collect::<Vec<_>>())?;
    let mut tables = store.clone();
    let mut all = Vec::new();
    for change in changes {
        let ops = match change {
            ServiceChange::Create { id, spec } => add_service(&tables, zones, *id, spec, now)?,
            ServiceChange::Update { service, spec } => {
                replace_spec(&tables, zones, &*find_service(&tables, service)?, spec, false, now)?
            }
            ServiceChange::Remove { service } => vec![Op::DeleteService(find_service(&tables, service)?.id)],
        };
        let transaction = Transaction::new(now, vec![], ops.clone());
        tables.apply(tables.applied() + 1, &transaction).map_err(|e| rpc(Code::FailedPrecondition, e))?;
        all.extend(ops);
    }
    Ok(all)
}

/// Rejects services that take too long to simulate. The managers accept them.
pub(crate) fn check_size(modes: &[&ServiceMode]) -> Result<(), ControlError> {
    let total = modes.iter().map(|mode| mode.replicas()).fold(0, u64::saturating_add);
    if total > MAX_REPLICAS {
        let text =
            format!("forecast: {total} replicas: at most {MAX_REPLICAS} can be simulated. The change itself is possible");
        return Err(rpc(Code::InvalidArgument, text));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forecasts_of_huge_services_are_refused() {
        let mode = |replicas| ServiceMode::Replicated { replicas };
        assert!(check_size(&[&mode(MAX_REPLICAS - 1), &mode(1)]).is_ok());
        for modes in [[mode(MAX_REPLICAS), mode(1)], [mode(u64::MAX), mode(u64::MAX)]] {
            let error = check_size(&[&modes[0], &modes[1]]).expect_err("refused");
            assert!(error.to_string().contains("at most 10000"), "{error}");
        }
    }
}
