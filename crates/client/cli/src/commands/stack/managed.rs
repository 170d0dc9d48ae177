//! Starts a deploy of the managers, and follows it. The deploy does not depend on this client.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use skep_explain::deploy::{events, summary};
use skep_own_api::deploy::{DeployState, DeployView};
use skep_own_api::plan::{AppliedView, ObjectAction, ObjectChange, PlanView, StackBody};
use skep_types::reason::Reason;

use crate::app::{App, Failure};
use crate::client::{Client, ClientError, escape};
use crate::commands::up::{program, run};
use crate::output::time::now;
use crate::output::{print, warn};
use crate::platform;

/// Interval between two queries.
const POLL: Duration = Duration::from_millis(200);
/// Time for which a request is repeated. An election or the restart of a daemon takes a few seconds.
const OUTAGE: Duration = Duration::from_secs(60);
/// Time after a lost SSH connection until the next login.
const FIRST_LOGIN: Duration = Duration::from_secs(4);
/// Time without an event after which the services that are starting are named.
const SILENCE: Duration = Duration::from_secs(30);
/// Max bytes of the name of a user, as in `useradd`.
const MAX_USER: usize = 32;
/// Lines of the log to show if a service fails.
const LOG_LINES: &str = "20";

/// The deploy of a stack.
pub(crate) struct ManagedDeploy<'a> {
    app: &'a App,
    client: &'a Client,
    stack: &'a str,
    /// The `stack` command that takes the deploy back.
    pub(super) undo: &'a str,
}

/// The answer of the managers about a deploy.
pub(crate) enum DeployAnswer {
    /// The latest deploy.
    Found(DeployView),
    /// The stack has none.
    None,
    /// The daemon has no deploys: it is Docker.
    Unsupported,
}

/// Returns the time until a failed request is repeated, if it is. `waited` is the time since its first attempt.
fn pause(error: &ClientError, logs_in: bool, waited: Duration) -> Option<Duration> {
    let pause = match error {
        ClientError::Refused { status, reason, .. } if *status == 503 || reason.is_some_and(Reason::is_election) => POLL,
        // A refused login looks like a lost connection, and fail2ban locks out an address after five of them.
        ClientError::Connection { .. } | ClientError::Unreachable { .. } if logs_in => {
            (waited * 3).max(FIRST_LOGIN).min(OUTAGE.saturating_sub(waited))
        }
        ClientError::Connection { .. } | ClientError::Unreachable { .. } => POLL,
        ClientError::Refused { .. } | ClientError::Unexpected { .. } => return None,
    };
    (waited < OUTAGE).then_some(pause)
}

impl<'a> ManagedDeploy<'a> {
    pub(crate) async fn of(app: &'a App, stack: &'a str) -> Result<Self, Failure> {
        Ok(Self { app, client: app.client().await?, stack, undo: "rollback" })
    }

    /// Each request has the same effect when it is repeated.
    async fn request(&self, method: &str, route: &str, body: Option<&Value>) -> Result<Value, ClientError> {
        let path = format!("/skep/v1/stacks/{}/{route}", escape(self.stack));
        let begin = Instant::now();
        loop {
            let result = self.client.call(method, &path, body).await;
            let waited = begin.elapsed();
            let Some(pause) = result.as_ref().err().and_then(|error| pause(error, self.client.logs_in(), waited)) else {
                return result;
            };
            tokio::time::sleep(pause).await;
        }
    }

    fn parse<T: DeserializeOwned>(&self, answer: Value) -> Result<T, Failure> {
        serde_json::from_value(answer).map_err(|e| Failure::new(format!("deploy stack {}: invalid response: {e}", self.stack)))
    }

    async fn call(&self, method: &str) -> Result<DeployAnswer, Failure> {
        match self.request(method, "deploy", None).await {
            Err(ClientError::Refused { reason: Some(Reason::NoDeploy), .. }) => Ok(DeployAnswer::None),
            Err(ClientError::Refused { reason: Some(Reason::NoSuchCall), .. }) => Ok(DeployAnswer::Unsupported),
            result => self.parse(result?).map(DeployAnswer::Found),
        }
    }

    /// Returns the changes that lead to a goal.
    pub(crate) async fn plan(&self, body: &StackBody) -> Result<PlanView, Failure> {
        match self.plan_if_possible(body).await {
            Ok(Some(plan)) => Ok(plan),
            Ok(None) => Err(Failure::new(format!(
                "plan stack {}: this daemon is Docker: use a manager with Skep, or the client of that daemon",
                self.stack
            ))),
            Err(error) => Err(Failure::new(format!("Nothing was changed: {}", error.message))),
        }
    }

    /// Returns `None` for Docker.
    pub(crate) async fn plan_if_possible(&self, body: &StackBody) -> Result<Option<PlanView>, Failure> {
        match self.request("POST", "plan", Some(&json!(body))).await {
            Err(ClientError::Refused { reason: Some(Reason::NoSuchCall), .. }) => Ok(None),
            answer => self.parse(answer?).map(Some),
        }
    }

    pub(crate) async fn latest(&self) -> Result<DeployAnswer, Failure> {
        self.call("GET").await
    }

    /// Takes back the deploy if it is running, and returns it in that case.
    pub(crate) async fn cancel(&self) -> Result<Option<DeployView>, Failure> {
        if !matches!(self.latest().await?, DeployAnswer::Found(deploy) if deploy.state == DeployState::Running) {
            return Ok(None);
        }
        Ok(match self.call("DELETE").await? {
            DeployAnswer::Found(deploy) if deploy.state != DeployState::Succeeded => Some(deploy),
            _ => None,
        })
    }

    /// Returns the deploy that is in progress.
    pub(crate) async fn in_progress(&self) -> Result<Option<DeployView>, Failure> {
        Ok(match self.latest().await? {
            DeployAnswer::Found(deploy) if !deploy.state.is_final() => Some(deploy),
            _ => None,
        })
    }

    /// Waits until no deploy is in progress.
    pub(crate) async fn await_turn(&self) -> Result<(), Failure> {
        if let Some(deploy) = self.in_progress().await? {
            print(&format!("Waiting for the deploy of {} that is in progress. {}\n", self.stack, self.remedies()))?;
            summary(&self.follow(deploy, false).await?).iter().for_each(|line| warn(line));
        }
        Ok(())
    }

    fn remedies(&self) -> String {
        let (program, stack, undo) = (program(self.app), self.stack, self.undo);
        format!("`{program} why {stack}` shows its state, and `{program} stack {undo} {stack}` takes it back")
    }

    /// Lets the managers bring the stack to a goal. They refuse if `plan` lacks a question that they have by now.
    pub(crate) async fn apply(&self, body: StackBody, plan: &PlanView, waits: bool, is_quiet: bool) -> Result<(), Failure> {
        let mut body = StackBody { key: new_key(), author: user(), accepted: Some(plan.questions.clone()), ..body };
        // Both lists have the same order.
        for (service, planned) in body.services.iter_mut().zip(&plan.services) {
            service.tie.clone_from(&planned.tie);
        }
        let applied: AppliedView = self.parse(self.request("POST", "apply", Some(&json!(body))).await?)?;
        print(&applied.objects.iter().filter_map(object_line).collect::<String>())?;
        match applied.deploy {
            Some(mut deploy) => {
                deploy.warnings.retain(|warning| !plan.warnings.contains(warning) && !plan.questions.contains(warning));
                self.report(deploy, waits, is_quiet).await
            }
            None => Ok(()),
        }
    }

    /// Lets the managers remove the stack. They refuse a question that is not among the `accepted` ones.
    pub(crate) async fn remove(&self, accepted: Option<Vec<String>>) -> Result<AppliedView, Failure> {
        let body = StackBody { remove: true, accepted, ..StackBody::default() };
        self.parse(self.request("POST", "apply", Some(&json!(body))).await?)
    }

    /// Waits for the end of the latest deploy, and fails if that does.
    pub(crate) async fn await_result(&self) -> Result<(), Failure> {
        match self.latest().await? {
            DeployAnswer::Found(deploy) => self.report(deploy, true, false).await,
            _ => Err(Failure::new(format!("wait for stack {}: the managers report no deploy of it", self.stack))),
        }
    }

    async fn report(&self, deploy: DeployView, waits: bool, is_quiet: bool) -> Result<(), Failure> {
        deploy.warnings.iter().for_each(|warning| warn(warning));
        if !waits {
            return print(&deploy.steps.iter().flat_map(events).map(|line| line + "\n").collect::<String>());
        }
        let deploy = self.follow(deploy, is_quiet).await?;
        if deploy.state == DeployState::Succeeded && deploy.errors.is_empty() {
            return Ok(());
        }
        for step in deploy.steps.iter().filter(|step| !step.task.is_empty()) {
            show_log(self.app, &step.service, &step.task).await;
        }
        Err(Failure::new(format!("{}\nFor details: {} why {}", summary(&deploy).join("\n"), program(self.app), self.stack)))
    }

    /// Prints the events of a deploy, and returns it at its end.
    pub(crate) async fn follow(&self, deploy: DeployView, is_quiet: bool) -> Result<DeployView, Failure> {
        let continues = || format!("The managers continue the deploy. {}", self.remedies());
        tokio::select! {
            Ok(()) = tokio::signal::ctrl_c() => Err(Failure::interrupted(&continues())),
            result = self.print_events(deploy, is_quiet) => result.map_err(|e| Failure::new(format!("{}\n{}", e.message, continues()))),
        }
    }

    async fn print_events(&self, mut deploy: DeployView, is_quiet: bool) -> Result<DeployView, Failure> {
        let (mut printed, mut last) = (BTreeSet::new(), Instant::now());
        loop {
            let events = deploy.notes.iter().cloned().chain(deploy.steps.iter().flat_map(events));
            let mut lines: Vec<String> = events.filter(|line| printed.insert(line.clone())).collect();
            if lines.is_empty() && last.elapsed() > SILENCE && !deploy.state.is_final() {
                lines = summary(&deploy);
            }
            for line in lines.into_iter().filter(|_| !is_quiet) {
                print(&(line + "\n"))?;
                last = Instant::now();
            }
            if deploy.state.is_final() {
                return Ok(deploy);
            }
            tokio::time::sleep(POLL).await;
            deploy = match self.latest().await? {
                DeployAnswer::Found(latest) if latest.id == deploy.id => latest,
                _ => {
                    let history = format!("{} stack history {}", program(self.app), self.stack);
                    return Err(Failure::new(format!("Another deploy has begun. For the result of this one: {history}")));
                }
            };
        }
    }
}

fn new_key() -> String {
    format!("{}-{}", now(), std::process::id())
}

/// Returns the name of the user who has typed the command, also under sudo. Empty if the daemon would refuse it.
fn user() -> String {
    let is_name = |name: &String| (1..=MAX_USER).contains(&name.len()) && !name.contains(char::is_control);
    platform::USER_VARIABLES.iter().find_map(|variable| std::env::var(variable).ok().filter(is_name)).unwrap_or_default()
}

fn object_line(ObjectChange { kind, name, action }: &ObjectChange) -> Option<String> {
    match action {
        ObjectAction::Create => Some(format!("Creating {kind} {name}\n")),
        ObjectAction::NewVersion => Some(format!("Creating {kind} {name} (its content has changed)\n")),
        ObjectAction::Adopt => Some(format!("Using {kind} {name}\n")),
        ObjectAction::Relabel => None,
        ObjectAction::Remove => Some(format!("Removing unused {kind} {name}\n")),
    }
}

/// Shows the end of the log of `source`, which is a service or one of its tasks.
pub(crate) async fn show_log(app: &App, service: &str, source: &str) {
    warn(&format!("Last lines of {service}, if it wrote any:"));
    // The failure of the service is more important than that of its log.
    let _ = run(app, &["service", "logs", "--no-task-ids", "--tail", LOG_LINES, source]).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refused_login_is_tried_less_than_five_times_in_an_outage() {
        let lost = ClientError::Connection { operation: String::new(), socket: String::new(), cause: String::new() };
        let attempts = |logs_in| {
            let times = std::iter::successors(Some(Duration::ZERO), |waited| Some(*waited + pause(&lost, logs_in, *waited)?));
            times.collect::<Vec<_>>()
        };
        assert_eq!(attempts(true), [0, 4, 16, 60].map(Duration::from_secs));
        assert_eq!(attempts(false).len(), 301);
    }
}
