//! `stack restore`: the managers return all volumes of a stack to their backups, and its services to the version of that time.

use serde_json::Value;
use skep_own_api::plan::{RestoreBody, StackBody};
use skep_types::history::STACK_LABEL;

use super::managed::ManagedDeploy;
use crate::app::{App, Failure};
use crate::commands::volume::restore::{files, until, waiting};
use crate::grammar::Matches;
use crate::output::{print, warn};
use crate::terminal::require_consent;

/// Returns a failure for each service of some stacks that lacks tasks.
pub(in crate::commands) async fn not_running(
    app: &App,
    stacks: impl Iterator<Item = &String>,
) -> Result<Vec<Failure>, Failure> {
    let stacks: Vec<&String> = stacks.collect();
    // A service that is not restarted may have done its work.
    let must_run = |spec: &Value| matches!(spec["TaskTemplate"]["RestartPolicy"]["Condition"].as_str(), None | Some("any"));
    waiting(app, |spec| must_run(spec) && stacks.iter().any(|stack| spec["Labels"][STACK_LABEL] == ***stack)).await
}

fn selection(matches: &Matches) -> Result<RestoreBody, Failure> {
    let mut body =
        RestoreBody { until: matches.text("at").map(|text| until("at", text)).transpose()?, ..RestoreBody::default() };
    for text in matches.list("origin") {
        let invalid = |cause| Failure::invalid_flag("origin", text, cause);
        let (volume, origin) = text.split_once('=').ok_or_else(|| invalid("name the volume, too: VOLUME=ORIGIN"))?;
        if body.origins.insert(volume.to_owned(), origin.to_owned()).is_some() {
            return Err(invalid("name one origin for each volume"));
        }
    }
    Ok(body)
}

pub(super) async fn restore(app: &App, matches: &Matches) -> Result<u8, Failure> {
    carry_out(app, matches, selection(matches)?, false).await
}

/// `stack rollback --with-data`.
pub(super) async fn before_deploy(app: &App, matches: &Matches) -> Result<u8, Failure> {
    if matches.on("detach") {
        return Err(Failure::new("--with-data always waits for the end: leave out --detach"));
    }
    carry_out(
        app,
        matches,
        RestoreBody { deploy: Some(matches.arg(1).to_owned()), ..RestoreBody::default() },
        matches.on("quiet"),
    )
    .await
}

async fn carry_out(app: &App, matches: &Matches, mut restore: RestoreBody, is_quiet: bool) -> Result<u8, Failure> {
    let stack = matches.arg(0);
    skep_compose::check_name(stack)?;
    let managed = ManagedDeploy::of(app, stack).await?;
    managed.await_turn().await?;
    let plan = managed.plan(&StackBody { restore: Some(restore.clone()), ..StackBody::default() }).await?;
    plan.warnings.iter().for_each(|warning| warn(warning));
    let lines = plan.restores.iter().map(files).chain(plan.questions.iter().map(|question| format!("{question}.\n")));
    let question = lines.collect::<String>() + stack + " is stopped meanwhile. Replaced files are kept for at least a day.";
    if matches.on("yes") {
        print(&format!("{question}\n"))?;
    }
    require_consent(matches.on("yes"), &question)?;
    restore.backups = plan.restores.iter().flat_map(|work| work.backups.clone()).collect();
    managed.apply(StackBody { restore: Some(restore), ..StackBody::default() }, &plan, true, is_quiet).await?;
    print(&format!("Stack {stack} is restored\n")).map(|()| 0)
}
