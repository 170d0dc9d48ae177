//! Changes the services of a stack in the order of their dependencies. If one fails, the others return to their previous specs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use serde_json::{Map, Value, json};
use skep_compose::{Condition, Stack, StackService};

use super::plan::{StackChange, is_job};
use super::start::{self, DeployedServices};
use super::{program, show_log, text};
use crate::app::{App, Failure};
use crate::client::{ANSWER_LOST, Client, MAX_ATTEMPTS, NO_LEADER, RequestRefusal, escape, query};
use crate::commands::stack::compare::changes;
use crate::commands::stack::deploy::{self, DeployOptions};
use crate::output::{print, warn};
use crate::progress::{self, ProgressOutput};

/// Max attempts to apply a stack. Each further one follows the loss of a leader, which rarely happens twice within seconds.
const ATTEMPTS: usize = 3;
/// Interval at which a dependency is queried until it has started.
const POLL: Duration = Duration::from_millis(200);
/// Exit code after Ctrl-C.
const INTERRUPTED: u8 = 130;

/// A deploy in progress.
pub(super) struct Rollout<'a> {
    app: &'a App,
    client: &'a Client,
    stack: &'a Stack,
    /// The services at the start.
    before: &'a DeployedServices,
    /// Services that this deploy has changed or restarted.
    changed: BTreeSet<String>,
    /// Services whose success has not been seen yet.
    pending: BTreeSet<String>,
}

impl<'a> Rollout<'a> {
    pub(super) fn new(app: &'a App, client: &'a Client, stack: &'a Stack, before: &'a DeployedServices) -> Self {
        let is_awaited =
            |name: &str| stack.services.iter().flat_map(|other| &other.dependencies).any(|one| one.service == name);
        // An earlier command may have ended before its services ran. Its other jobs may take hours.
        let is_pending = |service: &&StackService| {
            before.is_unfinished(&service.name) && (!is_job(&service.body) || is_awaited(&service.name))
        };
        let pending = stack.services.iter().filter(is_pending).map(|service| service.name.clone()).collect();
        Self { app, client, stack, before, changed: BTreeSet::new(), pending }
    }

    /// Makes the change, and waits until all services run.
    pub(super) async fn run(mut self, change: &StackChange, options: DeployOptions) -> Result<(), Failure> {
        let again = format!("Run {} up again to complete the deploy", program(self.app));
        tokio::select! {
            // The progress of a service ends at the same signal, which must not count as its success.
            biased;
            Ok(()) = tokio::signal::ctrl_c() => Err(Failure::with_code(INTERRUPTED, format!("Interrupted. {again}"))),
            result = self.complete_or_revert(change, options) => result,
        }
    }

    async fn complete_or_revert(&mut self, change: &StackChange, options: DeployOptions) -> Result<(), Failure> {
        let Err(failure) = self.complete(change, options).await else { return Ok(()) };
        let outcome =
            self.revert().await.unwrap_or_else(|e| vec![format!("The stack could not be rolled back: {}", e.message)]);
        Err(Failure::new([failure.message].into_iter().chain(outcome).collect::<Vec<_>>().join("\n")))
    }

    async fn complete(&mut self, change: &StackChange, options: DeployOptions) -> Result<(), Failure> {
        for attempt in (1..=ATTEMPTS).take_while(|_| !change.is_empty()) {
            match self.apply(change, options).await {
                // A change may or may not have been made, so the next attempt reads the swarm again.
                Err(failure)
                    if attempt < ATTEMPTS && [ANSWER_LOST, NO_LEADER].iter().any(|text| failure.message.contains(text)) =>
                {
                    warn("The leader of the managers was lost. Reading the stack again");
                }
                result => {
                    result?;
                    break;
                }
            }
        }
        self.wait(self.pending.clone()).await
    }

    async fn apply(&mut self, change: &StackChange, options: DeployOptions) -> Result<(), Failure> {
        for (name, id) in change.removed() {
            print(&format!("Removing service {name}\n"))?;
            match self.client.call("DELETE", &format!("/services/{}", escape(id)), None).await {
                Err(crate::client::ClientError::Refused { status: 404, .. }) => {}
                result => drop(result?),
            }
        }
        let prepared = deploy::prepare_stack(self.app, self.stack, options).await?;
        let mut stages: BTreeMap<usize, Vec<&StackService>> = BTreeMap::new();
        self.stack.services.iter().for_each(|service| stages.entry(service.stage).or_default().push(service));
        for services in stages.into_values() {
            self.await_dependencies(&services).await?;
            // A request that fails may still have had its effect.
            let planned = services.iter().map(|service| &service.name).filter(|name| change.changes(name));
            self.changed.extend(planned.clone().cloned());
            self.pending.extend(planned.cloned());
            let body = |service: &&StackService| Some((service.name.clone(), prepared.bodies.get(&service.name)?.clone()));
            let bodies: Map<String, Value> = services.iter().filter_map(body).collect();
            let written = deploy::apply_all(self.client, &bodies, &prepared.headers, &prepared.current).await?;
            self.pending.extend(written.into_iter().map(|(name, _)| name));
            for service in services.iter().filter(|service| change.restarts(&service.name)) {
                if self.changed.insert(service.name.clone()) {
                    print(&format!("Restarting service {}\n", service.name))?;
                    self.update(&service.name, restarted).await?;
                    self.pending.insert(service.name.clone());
                }
            }
        }
        deploy::finish(self.client, self.stack, &prepared.current).await;
        Ok(())
    }

    async fn await_dependencies(&mut self, services: &[&StackService]) -> Result<(), Failure> {
        let open = services.iter().flat_map(|service| &service.dependencies).filter(|one| self.pending.contains(&one.service));
        let (started, finished): (Vec<_>, Vec<_>) = open.partition(|one| one.condition == Condition::Started);
        self.wait(finished.iter().map(|one| one.service.clone()).collect()).await?;
        let started: Vec<String> =
            started.iter().map(|one| one.service.clone()).filter(|name| self.pending.contains(name)).collect();
        if started.is_empty() {
            return Ok(());
        }
        let have_started = async {
            // The watch ends the wait if the daemon keeps failing to start them.
            while !DeployedServices::read(self.client, &self.stack.name)
                .await
                .is_ok_and(|now| started.iter().all(|name| now.has_started(name)))
            {
                tokio::time::sleep(POLL).await;
            }
        };
        let program = program(self.app);
        tokio::select! {
            () = have_started => Ok(()),
            result = start::watch(self.client, &self.stack.name, &started, &program) => result,
        }
    }

    /// Waits until the services run, or until they no longer make progress. Shows the end of the log of those that do not run.
    async fn wait(&mut self, names: BTreeSet<String>) -> Result<(), Failure> {
        if names.is_empty() {
            return Ok(());
        }
        let (list, program) = (Vec::from_iter(names.iter().cloned()), program(self.app));
        let output = if list.len() == 1 { ProgressOutput::Rows } else { ProgressOutput::Errors };
        // Each service must be stable for its monitor period, and these periods would add up.
        let followed = join_all(list.iter().map(|name| self.follow(name, output)));
        let result = tokio::select! {
            results = followed => Failure::all(results.into_iter().filter_map(Result::err).collect()).map(drop),
            result = start::watch(self.client, &self.stack.name, &list, &program) => result,
        };
        // The watch also ends the wait for services that have exited with code 0, while others may have been rolled back.
        let result = match result {
            Ok(()) => Failure::all(
                join_all(list.iter().map(|name| self.check_kept(name))).await.into_iter().filter_map(Result::err).collect(),
            ),
            Err(failure) => Err(failure),
        };
        self.pending.retain(|name| !names.contains(name));
        let Err(failure) = result else { return Ok(()) };
        for name in list.iter().filter(|name| list.len() == 1 || failure.message.contains(name.as_str())) {
            show_log(self.app, name).await;
        }
        Err(failure)
    }

    async fn follow(&self, name: &str, output: ProgressOutput) -> Result<(), Failure> {
        let followed = progress::follow(self.client, &self.app.program, name, output).await;
        followed
            .map_err(|e| if output == ProgressOutput::Rows { e } else { Failure::new(format!("{name}: {}", e.message)) })?;
        self.check_kept(name).await?;
        if output == ProgressOutput::Errors { print(&format!("Service {name} converged\n")) } else { Ok(()) }
    }

    /// Fails if a service has returned to its previous version during this deploy. It runs, so waiting for it succeeds.
    async fn check_kept(&self, name: &str) -> Result<(), Failure> {
        let status = self.service(name).await?["UpdateStatus"].take();
        if status["State"] != "rollback_completed" || self.before.service(name).is_some_and(|old| old["UpdateStatus"] == status)
        {
            return Ok(());
        }
        let tasks = progress::tasks_of(self.client, name).await?;
        let cause = progress::state::latest_error(&tasks).unwrap_or("its new tasks have failed");
        Err(Failure::new(format!("{name} was rolled back and runs its previous version: {cause}")))
    }

    async fn service(&self, name: &str) -> Result<Value, Failure> {
        Ok(self.client.call("GET", &format!("/services/{}", escape(name)), None).await?)
    }

    /// Updates a service with the result of `request` for its current state. Returns false if there was nothing to request.
    async fn update(&self, name: &str, request: impl Fn(&Value) -> Option<Update>) -> Result<bool, Failure> {
        let mut attempt = 1;
        loop {
            let service = self.service(name).await?;
            let Some(Update { spec, is_rollback }) = request(&service) else { return Ok(false) };
            let version = service["Version"]["Index"].to_string();
            let rollback = if is_rollback { "previous" } else { "" };
            let path = query(&format!("/services/{}/update", escape(name)), &[("version", &version), ("rollback", rollback)]);
            match self.client.call("POST", &path, Some(&spec)).await {
                Err(e) if e.refusal() == Some(RequestRefusal::OutdatedVersion) && attempt < MAX_ATTEMPTS => attempt += 1,
                result => {
                    return result
                        .map(|_| true)
                        .map_err(|e| Failure::new(format!("update service {name}: {}", Failure::from(e).message)));
                }
            }
        }
    }

    /// Returns the changed services to the specs with which they worked. Returns lines that describe the result.
    async fn revert(&self) -> Result<Vec<String>, Failure> {
        let (mut returned, mut kept) = (Vec::new(), Vec::new());
        for service in
            self.stack.services.iter().filter(|service| self.changed.contains(&service.name) && !is_job(&service.body))
        {
            let old = self.before.working(&service.name).filter(|old| super::plan::has_same_mode(old, &service.body));
            if let Some(old) = old.filter(|_| service.body["UpdateConfig"]["FailureAction"] == "rollback") {
                let has_returned = self.update(&service.name, |current| returned_to(old, current)).await?;
                returned.extend(has_returned.then(|| service.name.clone()));
            } else if self.service(&service.name).await.is_ok() {
                kept.push(service.name.as_str());
            }
        }
        let mut lines = Vec::new();
        if !returned.is_empty() {
            print(&format!("Rolling back {}\n", returned.join(", ")))?;
            let program = program(self.app);
            let followed =
                returned.iter().map(|name| progress::follow(self.client, &self.app.program, name, ProgressOutput::Errors));
            tokio::select! {
                results = join_all(followed) => drop(Failure::all(results.into_iter().filter_map(Result::err).collect())?),
                result = start::watch(self.client, &self.stack.name, &returned, &program) => result?,
            }
            lines.push(format!("Returned to the previous version: {}", returned.join(", ")));
        }
        if !kept.is_empty() {
            lines.push(format!("Deployed with the new version: {}", kept.join(", ")));
        }
        let jobs = self.stack.services.iter().filter(|service| self.changed.contains(&service.name) && is_job(&service.body));
        lines.extend(jobs.map(|job| format!("Changes that {} has made to data are not undone", job.name)));
        Ok(lines)
    }
}

/// A request to update a service.
struct Update {
    spec: Value,
    /// The managers use the service's previous spec, and record a rollback.
    is_rollback: bool,
}

/// Returns the update that replaces all tasks of a service.
fn restarted(service: &Value) -> Option<Update> {
    let mut spec = service.get("Spec")?.clone();
    spec["TaskTemplate"]["ForceUpdate"] = json!(spec["TaskTemplate"]["ForceUpdate"].as_u64().unwrap_or(0) + 1);
    Some(Update { spec, is_rollback: false })
}

/// Returns the update that gives a service its old spec. `None` if it has that spec.
fn returned_to(old: &Value, service: &Value) -> Option<Update> {
    if changes(&service["Spec"], old).is_empty() {
        return None;
    }
    let is_previous = !text(&service["PreviousSpec"]["Name"]).is_empty() && changes(&service["PreviousSpec"], old).is_empty();
    Some(Update { spec: crate::commands::stack::plan::update(service, old).1, is_rollback: is_previous })
}
