//! Standbys: the labels that request them, and takeovers that a user orders.

use std::time::Duration;

use skep_options::standby::span;
use skep_plan::moving::desired_task;
use skep_plan::standby::{PrimaryState, could_run, enter, primary_state};
use skep_state::{ObjectKey, Op, Store, Transaction};
use skep_types::control::{Code, ControlError, ControlResponse};
use skep_types::object::Service;
use skep_types::standby::{Standby, StandbyStep};

use super::lookup;
use super::service::DecisionError;
use crate::error::rpc;
use crate::shared::Shared;
use crate::standby::TAKEOVER;

/// Lets a standby take over although it is manual or outdated, or its copy is older than the service permits.
pub(super) async fn take_over(
    shared: &Shared,
    volume: &str,
    node: &str,
    age: Duration,
) -> Result<ControlResponse, ControlError> {
    let decide = |store: &Store| -> Result<_, DecisionError> {
        let refuse = |text: String| Err(rpc(Code::FailedPrecondition, text).into());
        let (node, now) = (lookup::node(store, node)?, shared.clock.now());
        let host = &node.description.hostname;
        let is_it = |standby: &Standby| standby.node == node.id && standby.volumes.iter().any(|name| name == volume);
        let found = store.with_standbys().find_map(|service| Some((service, service.standbys.iter().position(is_it)?)));
        let Some((old, index)) = found else {
            return refuse(format!("{host} has no standby of {volume}: skep volume ls --swarm shows where there is one"));
        };
        let mut service = Service::clone(old);
        let standby = &mut service.standbys[index];
        if matches!(primary_state(store, standby, now), PrimaryState::Ready | PrimaryState::Leaving) {
            return refuse(format!(
                "the node with {volume} is ready: move it without loss with skep volume move {volume} {host}"
            ));
        }
        if (desired_task(store, old, standby.slot).is_none() && !standby.is_manual) || !could_run(store, old, &node) {
            return refuse(format!("{host} cannot run the task now: skep why {} names the reason", old.spec.name));
        }
        match shared.standbys.copy(standby) {
            None => return refuse(format!("{host} reports no complete copy of {volume}")),
            Some(copy) if copy.age > age => {
                return refuse(format!("the copy of {volume} on {host} is {} old: accept a higher age", span(copy.age)));
            }
            Some(_) => {}
        }
        if standby.step != StandbyStep::Installing {
            enter(standby, StandbyStep::TakingOver, now);
            // The copy becomes older while the last lease ends.
            (standby.accepted_age, standby.error) = (Some(age.saturating_add(TAKEOVER)), None);
        }
        let reads = vec![(ObjectKey::Service(old.id), old.meta.version)];
        Ok((Transaction::new(now, reads, vec![Op::PutService(Box::new(service))]), ()))
    };
    shared.decide(decide).await?;
    Ok(ControlResponse::Done)
}
