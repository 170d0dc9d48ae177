//! `stack stop` and `stack start`: the managers end all tasks of a stack and bring them back, without its files.

use skep_own_api::plan::{PlanView, StackBody};

use super::managed::ManagedDeploy;
use crate::app::{App, Failure};
use crate::grammar::Matches;
use crate::output::{print, warn};
use crate::terminal::require_consent;

async fn plan<'a>(app: &'a App, stack: &'a str, body: &StackBody) -> Result<(ManagedDeploy<'a>, PlanView), Failure> {
    skep_compose::check_name(stack)?;
    let mut managed = ManagedDeploy::of(app, stack).await?;
    managed.await_turn().await?;
    managed.undo = if body.stop { "start" } else { "stop" };
    let plan = managed.plan(body).await?;
    plan.warnings.iter().for_each(|warning| warn(warning));
    Ok((managed, plan))
}

pub(super) async fn stop(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let stack = matches.arg(0);
    let body = StackBody { stop: true, ..StackBody::default() };
    let (managed, plan) = plan(app, stack, &body).await?;
    managed.apply(body, &plan, true, false).await?;
    print(&format!("Stack {stack} is stopped\n")).map(|()| 0)
}

/// Stops a stack before its removal, because only a stop waits until the standbys have the last changes.
pub(crate) async fn before_removal(app: &App, stack: &str) -> Result<(), Failure> {
    let mut managed = ManagedDeploy::of(app, stack).await?;
    managed.undo = "start";
    let body = StackBody { stop: true, ..StackBody::default() };
    let stopped = async { managed.apply(body.clone(), &managed.plan(&body).await?, true, false).await };
    if let Err(error) = stopped.await {
        let cause = error.unless_interrupted()?.message;
        warn(&format!("WARNING: the standbys of {stack} get the last changes only after the removal: {cause}"));
    }
    Ok(())
}

pub(super) async fn start(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let stack = matches.arg(0);
    let body = StackBody { start: true, ..StackBody::default() };
    let (managed, plan) = plan(app, stack, &body).await?;
    if plan.is_empty() {
        return print(&format!("Stack {stack} is not stopped\n")).map(|()| 0);
    }
    require_consent(plan.questions.is_empty() || matches.on("yes"), &plan.questions.join("\n"))?;
    managed.apply(body, &plan, true, false).await?;
    print(&format!("Stack {stack} is started\n")).map(|()| 0)
}
