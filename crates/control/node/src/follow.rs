//! The swarm's objects for clients of this host that follow them, and forecasts of changes.

use std::sync::Arc;

use async_recursion::async_recursion as boxed;
use skep_manager::{DataStatus, Manager};
use skep_types::control::ControlError;
use skep_types::forecast::{ForecastRequest, TaskForecast};
use skep_types::history::StackChange;
use skep_types::recovery::{RecoveryPlan, RecoveryRequest, RecoveryStatus};
use skep_types::stack::Stack;
use skep_types::stack_plan::{PlannedDirectory, StackGoal, StackPlan};
use skep_types::watch::{SwarmMoment, SwarmObjects};

use crate::SwarmNode;

impl SwarmNode {
    /// Returns this host's manager if it has data. A manager that is starting has none, and would look like an empty swarm.
    fn ready_manager(&self) -> Option<Arc<Manager>> {
        self.shared.view().manager.filter(|manager| manager.store().applied() != 0)
    }

    /// Returns what a change would do to the tasks. Nothing is written.
    ///
    /// # Errors
    /// Fails if the managers would reject the change, or if this host is not a manager.
    #[boxed]
    pub async fn forecast(&self, alternatives: Vec<ForecastRequest>) -> Result<Vec<Vec<TaskForecast>>, ControlError> {
        self.manager()?.forecast(alternatives).await
    }

    /// Returns whether the data of the swarm are safe.
    ///
    /// # Errors
    /// Fails if there is no quorum, or if this host is not a manager.
    #[boxed]
    pub async fn data_status(&self) -> Result<DataStatus, ControlError> {
        self.manager()?.data_status().await
    }

    /// Returns the versions of a stack; see [`Manager::stack_versions`].
    ///
    /// # Errors
    /// Fails if there is no quorum, or if this host is not a manager.
    #[boxed]
    pub async fn stack_versions(&self, name: &str, older: Vec<StackChange>) -> Result<Stack, ControlError> {
        self.manager()?.stack_versions(name, older).await
    }

    /// Plans the way to the goal of a stack; see [`Manager::plan_stack`].
    ///
    /// # Errors
    /// Fails if the goal cannot be reached, or if this host is not a manager.
    #[boxed]
    pub async fn plan_stack(&self, name: &str, goal: &StackGoal, simulates: bool) -> Result<StackPlan, ControlError> {
        self.manager()?.plan_stack(name, goal, simulates).await
    }

    /// Lets a node use one of its directories for a volume; see [`Manager::adopt_directory`].
    ///
    /// # Errors
    /// Fails if the node cannot do that, or if this host is not a manager.
    #[boxed]
    pub async fn adopt_directory(&self, directory: &PlannedDirectory) -> Result<(), ControlError> {
        self.manager()?.adopt_directory(directory).await
    }

    /// Makes a step of a recovery; see [`Manager::recover`].
    ///
    /// # Errors
    /// Fails if the step does, or if this host is not a manager.
    #[boxed]
    pub async fn recover(&self, request: &RecoveryRequest) -> Result<RecoveryPlan, ControlError> {
        self.manager()?.recover(request).await
    }

    /// Returns the state of the backup of the stacks.
    ///
    /// # Errors
    /// Fails if there is no quorum, or if this host is not a manager.
    #[boxed]
    pub async fn recovery_status(&self) -> Result<RecoveryStatus, ControlError> {
        self.manager()?.recovery_status().await
    }

    /// Returns the current state of the swarm as this host sees it.
    #[must_use]
    pub fn moment(&self) -> SwarmMoment {
        let membership = *self.shared.membership.borrow();
        self.ready_manager().map_or_else(
            || SwarmMoment { membership, ..SwarmMoment::default() },
            |manager| SwarmMoment { index: manager.store().applied(), managers: manager.group().borrow().clone(), membership },
        )
    }

    /// Waits until [`SwarmNode::moment`] differs from `seen`.
    pub async fn changed(&self, seen: &SwarmMoment) {
        let mut membership = self.shared.membership.subscribe();
        loop {
            // Only the channels are kept: a manager that has stopped must not stay in memory.
            let sources = self.shared.view().manager.map(|manager| (manager.watch(), manager.group()));
            if self.moment() != *seen {
                return;
            }
            let in_manager = async {
                let Some((mut tables, mut group)) = sources else { return std::future::pending().await };
                let is_open = tokio::select! {
                    changed = tables.changed() => changed.is_ok(),
                    changed = group.changed() => changed.is_ok(),
                };
                if !is_open {
                    std::future::pending::<()>().await;
                }
            };
            tokio::select! {
                () = in_manager => {}
                // The sender lives as long as this host's state.
                _ = membership.changed() => {}
            }
        }
    }

    /// Returns the objects that have changed since `since`, or all of them, with the state that they belong to. Returns `None` if the
    /// changes are not known, so that the client must fetch all objects. A host that is not a manager has no objects.
    #[must_use]
    pub fn objects(&self, since: Option<&SwarmMoment>) -> Option<(SwarmMoment, SwarmObjects)> {
        let now = self.moment();
        let (index, objects) = match (self.ready_manager(), since) {
            (None, since) => {
                if since.is_some_and(|since| since.index != 0) {
                    return None;
                }
                (0, SwarmObjects::default())
            }
            (Some(manager), None) => manager.objects(),
            // The client has seen this host before it became a manager.
            (Some(_), Some(since)) if since.index == 0 => return None,
            (Some(manager), Some(since)) => manager.objects_since(since.index, &since.managers, &now.managers)?,
        };
        Some((SwarmMoment { index, ..now }, objects))
    }
}
