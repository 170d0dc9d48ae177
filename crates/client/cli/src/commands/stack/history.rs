//! `stack history` and `stack rollback`: earlier deploys of a stack and how to restore them. The managers record them for
//! deploys of any client.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use skep_own_api::deploy::DeployState;
use skep_own_api::history::{HistoryEntry, RollbackBody};
use skep_own_api::plan::StackBody;

use super::managed::ManagedDeploy;
use super::versions;
use crate::app::{App, Failure};
use crate::client::{Client, ClientError, escape};
use crate::grammar::Matches;
use crate::output::human::ago_text;
use crate::output::list::{self, List};
use crate::output::{print, warn};

/// Returns the changes of a stack's services as the daemon lists them, or an empty list if the stack does not exist.
pub(crate) async fn changes(client: &Client, stack: &str) -> Result<Vec<HistoryEntry>, ClientError> {
    match client.get_as(&format!("/skep/v1/stacks/{}/history", escape(stack))).await {
        Err(ClientError::Refused { status: 404, .. }) => Ok(Vec::new()),
        result => result,
    }
}

/// Returns the deploys of a stack, newest first.
pub(super) async fn known(client: &Client, stack: &str) -> Result<Vec<HistoryEntry>, Failure> {
    skep_compose::check_name(stack)?;
    let deploys = changes(client, stack).await?;
    match deploys.is_empty() {
        true => Err(Failure::new(format!("nothing found in stack: {stack}"))),
        false => Ok(deploys),
    }
}

/// Returns all specs in the history of a stack, in the format of services. Objects that they refer to must not be removed.
///
/// # Errors
/// Fails if the daemon cannot be reached or returns an error.
pub async fn recorded_services(client: &Client, stack: &str) -> Result<Vec<Value>, ClientError> {
    let services = |deploy: HistoryEntry| deploy.services.into_iter().map(|service| json!(service));
    Ok(changes(client, stack).await?.into_iter().flat_map(services).collect())
}

fn rows(deploys: &[HistoryEntry]) -> Vec<Value> {
    let row = |(d, services): (&HistoryEntry, BTreeSet<&str>)| {
        let changed: BTreeSet<&str> = d.services.iter().filter(|one| !one.inherited).map(|one| one.name.as_str()).collect();
        json!({"ID": d.id, "Deploy": d.number.to_string(), "Created": ago_text(&d.time), "CreatedAt": d.time,
               "Services": services.len().to_string(), "Changed": Vec::from_iter(changed).join(", "), "State": d.state,
               "Author": d.author, "Commit": d.commit, "RollbackTo": d.restores.map(|number| number.to_string()).unwrap_or_default()})
    };
    deploys.iter().zip(versions::services(deploys)).map(row).collect()
}

/// Runs `stack history`.
///
/// # Errors
/// Fails if the daemon cannot be reached or the stack does not exist.
pub async fn history(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let deploys = known(app.client().await?, matches.arg(0)).await?;
    let columns: &[list::Column] = &[
        ("Deploy", "DEPLOY"),
        ("Created", "CREATED"),
        ("CreatedAt", "CREATED AT"),
        ("Services", "SERVICES"),
        ("Changed", "CHANGED"),
        ("State", "STATE"),
        ("ID", "ID"),
        ("Author", "AUTHOR"),
        ("Commit", "COMMIT"),
        ("RollbackTo", "ROLLBACK TO"),
    ];
    let table = "{{.Deploy}}\t{{.Created}}\t{{.Services}}\t{{.Changed}}\t{{.State}}\t{{.ID}}\t{{.Author}}\t{{.Commit}}";
    let has_rollback = deploys.iter().any(|deploy| deploy.restores.is_some());
    let table = &format!("{table}{}", if has_rollback { "\t{{.RollbackTo}}" } else { "" });
    List { table, quiet: "{{.Deploy}}", columns, rows: rows(&deploys) }
        .show(matches.text_or_empty("format"), matches.on("quiet"))?;
    Ok(0)
}

/// Runs `stack rollback`: restores the services of an earlier deploy. Services that were added later are kept unless
/// `--prune` is given.
///
/// # Errors
/// Fails if the deploy does not exist, or at the first update that fails.
pub async fn rollback(app: &App, matches: &Matches) -> Result<u8, Failure> {
    if matches.on("with-data") {
        return super::restore::before_deploy(app, matches).await;
    }
    let stack = matches.arg(0);
    skep_compose::check_name(stack)?;
    let managed = ManagedDeploy::of(app, stack).await?;
    let target = matches.arg(1);
    let waits = super::should_wait(matches);
    let is_quiet = matches.on("quiet");
    if target.is_empty()
        && !matches.on("prune")
        && let Some(mut deploy) = managed.cancel().await?
    {
        print(&format!("Taking back the deploy of stack {stack} that is in progress\n"))?;
        if waits {
            deploy = managed.follow(deploy, is_quiet).await?;
        }
        skep_explain::deploy::summary(&deploy).iter().for_each(|line| warn(line));
        return Ok(u8::from(deploy.steps.iter().any(|step| !step.error.is_empty())));
    }
    let rollback = RollbackBody { deploy: target.to_owned(), prune: matches.on("prune") };
    let mut body = StackBody { rollback: Some(rollback.clone()), ..StackBody::default() };
    let plan = managed.plan(&body).await?;
    crate::commands::up::ask(matches, &plan.questions)?;
    let number = plan.number.ok_or_else(|| Failure::new(format!("roll back stack {stack}: the plan names no deploy")))?;
    print(&format!("Rolling back stack {stack} to deploy {number}\n"))?;
    plan.warnings.iter().for_each(|warning| warn(warning));
    if plan.is_empty() && managed.in_progress().await?.is_none_or(|deploy| deploy.state != DeployState::Running) {
        print(&format!("No service differs from it. To return further, name a deploy from `stack history {stack}`\n"))?;
        return Ok(0);
    }
    // Another deploy may have ended while the user read the questions.
    body.rollback = Some(RollbackBody { deploy: number.to_string(), ..rollback });
    managed.apply(body, &plan, waits, is_quiet).await.map(|()| 0)
}
