//! Takeovers of standbys that a user orders.

use std::time::Duration;

use skep_options::standby::span;
use skep_plan::moving::desired_task;
use skep_plan::sets::Users;
use skep_plan::standby::{PrimaryState, could_continue, enter, primary_state};
use skep_plan::volume::User;
use skep_state::{Store, Transaction};
use skep_types::control::{Code, ControlError, ControlResponse};
use skep_types::standby::{Standby, StandbyStep};
use skep_types::volume_set::VolumeSet;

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
        let found = store.sets_with(volume).find_map(|set| Some((set, set.standby.clone().filter(is_it)?)));
        let Some((set, mut standby)) = found else {
            return refuse(format!("{host} has no standby of {volume}: skep volume ls --swarm shows where there is one"));
        };
        if matches!(primary_state(store, &standby, now), PrimaryState::Ready | PrimaryState::Leaving) {
            return refuse(format!(
                "the node with {volume} is ready: move it without loss with skep volume move {volume} {host}"
            ));
        }
        let users = Users::of(store, set);
        let has_task = |user: &User| desired_task(store, &user.service, user.slot).is_some();
        let is_needed = standby.is_manual || users.is_idle() || users.active().any(has_task);
        if !is_needed || !could_continue(store, &users, &node) {
            let target = users.first().map_or(host, |user| &user.service.spec.name);
            return refuse(format!("{host} cannot run the task now: skep why {target} names the reason"));
        }
        match shared.standbys.copy(&standby) {
            None => return refuse(format!("{host} reports no complete copy of {volume}")),
            Some(copy) if copy.age > age => {
                return refuse(format!("the copy of {volume} on {host} is {} old: accept a higher age", span(copy.age)));
            }
            Some(_) => {}
        }
        if standby.step != StandbyStep::Installing {
            enter(&mut standby, StandbyStep::TakingOver, now);
            // The copy becomes older while the last lease ends.
            (standby.accepted_age, standby.error) = (Some(age.saturating_add(TAKEOVER)), None);
        }
        let mut transaction = Transaction::new(now, Vec::new(), Vec::new());
        transaction.put_set(VolumeSet { standby: Some(standby), ..VolumeSet::clone(set) });
        Ok((transaction, ()))
    };
    shared.decide(decide).await?;
    Ok(ControlResponse::Done)
}
