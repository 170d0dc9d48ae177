//! Starts a deploy of the managers, and follows it. The deploy does not depend on this client.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use skep_explain::deploy::{events, summary};
use skep_own_api::deploy::{DeployBody, DeployState, DeployView};
use skep_types::reason::Reason;

use super::deploy;
use super::plan::Current;
use crate::app::{App, Failure};
use crate::client::{Client, ClientError, escape};
use crate::commands::up::{program, run};
use crate::output::time::now;
use crate::output::{print, warn};

/// Interval between two queries.
const POLL: Duration = Duration::from_millis(200);
/// Time for which a request is repeated. An election or the restart of a daemon takes a few seconds.
const OUTAGE: Duration = Duration::from_secs(60);
/// Time without an event after which the services that are starting are named.
const SILENCE: Duration = Duration::from_secs(30);
/// Exit code after Ctrl-C.
const INTERRUPTED: u8 = 130;
/// Lines of the log to show if a service fails.
const LOG_LINES: &str = "20";

/// The deploy of a stack.
pub(crate) struct ManagedDeploy<'a> {
    app: &'a App,
    client: &'a Client,
    stack: &'a str,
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

impl<'a> ManagedDeploy<'a> {
    pub(crate) async fn of(app: &'a App, stack: &'a str) -> Result<Self, Failure> {
        Ok(Self { app, client: app.client().await?, stack })
    }

    /// Each request has the same effect when it is repeated.
    async fn call(&self, method: &str, body: Option<&Value>) -> Result<DeployAnswer, Failure> {
        let path = format!("/skep/v1/stacks/{}/deploy", escape(self.stack));
        let begin = Instant::now();
        loop {
            let error = match self.client.call(method, &path, body).await {
                Ok(answer) => {
                    let invalid = |e| Failure::new(format!("read the deploy of stack {}: invalid response: {e}", self.stack));
                    return serde_json::from_value(answer).map(DeployAnswer::Found).map_err(invalid);
                }
                Err(error) => error,
            };
            let is_passing = match &error {
                ClientError::Refused { reason: Some(Reason::NoDeploy), .. } => return Ok(DeployAnswer::None),
                ClientError::Refused { reason: Some(Reason::NoSuchCall), .. } => return Ok(DeployAnswer::Unsupported),
                ClientError::Refused { status, reason, .. } => *status == 503 || reason.is_some_and(Reason::is_election),
                ClientError::Connection { .. } | ClientError::Unreachable { .. } => true,
                ClientError::Unexpected { .. } => false,
            };
            if !is_passing || begin.elapsed() > OUTAGE {
                return Err(error.into());
            }
            tokio::time::sleep(POLL).await;
        }
    }

    pub(crate) async fn latest(&self) -> Result<DeployAnswer, Failure> {
        self.call("GET", None).await
    }

    /// Takes back the deploy if it is running, and returns it in that case.
    pub(crate) async fn cancel(&self) -> Result<Option<DeployView>, Failure> {
        if !matches!(self.latest().await?, DeployAnswer::Found(deploy) if deploy.state == DeployState::Running) {
            return Ok(None);
        }
        Ok(match self.call("DELETE", None).await? {
            DeployAnswer::Found(deploy) if deploy.state != DeployState::Succeeded => Some(deploy),
            _ => None,
        })
    }

    /// Waits until no deploy is in progress. Returns false if the managers have no deploys.
    pub(crate) async fn await_turn(&self) -> Result<bool, Failure> {
        match self.latest().await? {
            DeployAnswer::Found(deploy) if !deploy.state.is_final() => {
                print(&format!("Waiting for the deploy of {} that is in progress. {}\n", self.stack, self.remedies()))?;
                summary(&self.follow(deploy, false).await?).iter().for_each(|line| warn(line));
                Ok(true)
            }
            answer => Ok(!matches!(answer, DeployAnswer::Unsupported)),
        }
    }

    fn remedies(&self) -> String {
        let (program, stack) = (program(self.app), self.stack);
        format!("`{program} why {stack}` shows its state, and `{program} stack rollback {stack}` takes it back")
    }

    /// Makes the changes. `current` is the swarm before them.
    pub(crate) async fn run(
        &self,
        mut body: DeployBody,
        current: &Current,
        waits: bool,
        is_quiet: bool,
    ) -> Result<(), Failure> {
        body.key = format!("{}-{}", now(), std::process::id());
        let DeployAnswer::Found(deploy) = self.call("POST", Some(&json!(body))).await? else {
            let changed = deploy::apply_unordered(self.client, &body, current).await?;
            return if waits { deploy::wait_unless_rolled_back(self.app, changed, is_quiet).await } else { Ok(()) };
        };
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
            Ok(()) = tokio::signal::ctrl_c() => Err(Failure::with_code(INTERRUPTED, format!("Interrupted. {}", continues()))),
            result = self.print_events(deploy, is_quiet) => result.map_err(|e| Failure::new(format!("{}\n{}", e.message, continues()))),
        }
    }

    async fn print_events(&self, mut deploy: DeployView, is_quiet: bool) -> Result<DeployView, Failure> {
        let (mut printed, mut last) = (BTreeSet::new(), Instant::now());
        loop {
            let events = deploy.steps.iter().flat_map(events);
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

/// Shows the end of the log of `source`, which is a service or one of its tasks.
pub(crate) async fn show_log(app: &App, service: &str, source: &str) {
    warn(&format!("Last lines of {service}, if it wrote any:"));
    // The failure of the service is more important than that of its log.
    let _ = run(app, &["service", "logs", "--no-task-ids", "--tail", LOG_LINES, source]).await;
}
