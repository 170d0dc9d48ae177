//! `down` and `up --down`: removes a stack, or with `--dry-run` lists what would be removed.

use std::collections::BTreeSet;
use std::io::IsTerminal;

use serde_json::{Value, json};
use skep_own_api::data::DataReport;
use skep_own_api::plan::{ObjectChange, PlanView, StackBody};
use skep_own_api::volumes::SwarmVolume;
use skep_units::date::parse;

use super::preview::PreviewRequest;
use super::{HAS_CHANGES, address, ask, check_manager, files, preview};
use crate::app::{App, Failure};
use crate::commands::stack::managed::ManagedDeploy;
use crate::commands::stack::remove::wait_until_stopped;
use crate::commands::stack::stop;
use crate::grammar::{Arity, Command, Matches};
use crate::output::{print, warn};

/// Options that only affect a deploy.
const DEPLOY_FLAGS: [&str; 13] = [
    "at",
    "build",
    "build-here",
    "detach",
    "for",
    "format",
    "from",
    "no-build",
    "pull",
    "wait",
    "with-data",
    "with-external",
    "with-registry-auth",
];

const FLAGS: &str = "
    --dry-run bool Only show what would be removed. Exit code 2 if there is something
    --preview string Remove the preview with this name, with its volumes
    -y --yes bool Do not ask before a running migration is stopped";

/// `down`.
pub(in crate::commands) const DOWN: Command = Command::new(
    "down",
    "[OPTIONS] [STACK]",
    "Remove the stack of a Compose file. Its volumes stay",
    Arity::AtMost(1),
    &[files::FLAGS, FLAGS],
    |a, m| Box::pin(down(a, m)),
)
.with_examples(&["down", "down --dry-run"]);

/// Removes the stack that the files and the options name.
pub(super) async fn down(app: &App, matches: &Matches) -> Result<u8, Failure> {
    if matches.args().len() > 1 {
        return Err(Failure::new("--down removes a whole stack: for single services, use skep service rm"));
    }
    let preview = PreviewRequest::read(matches)?;
    let files = files::load(matches, matches.args().first().map(String::as_str), &[])
        .map_err(|e| Failure::new(format!("{}\nWithout its files, use: skep stack rm STACK", e.message)))?;
    let name = preview.as_ref().map_or_else(|| files.name.clone(), |preview| preview.stack(&files.name));
    check_manager(app).await?;
    let existing = address::services(app.client().await?, &name).await?;
    match preview {
        Some(_) => preview::check_stack(&name, &existing)?,
        None if existing.is_empty() => super::check_new_name(app, matches, &files).await?,
        None => {}
    }
    let plan = plan(app, &name).await?;
    if matches.on("dry-run") {
        return dry_run(app, &name, &plan, preview.is_some()).await;
    }
    if plan.is_empty() && plan.warnings.is_empty() {
        warn(&format!("Nothing found in stack: {name}"));
    }
    // Scripts rely on a removal without questions, and the data of a preview end with it.
    let asks = preview.is_none() && !matches.on("yes") && std::io::stdin().is_terminal();
    if asks {
        ask(matches, &plan.questions)?;
    } else {
        plan.questions.iter().for_each(|question| warn(&format!("WARNING: {question}")));
    }
    if preview.is_none() && existing.iter().any(|service| service["Standbys"][0].is_object()) {
        stop::before_removal(app, &name).await?;
    }
    if preview.is_none()
        && let Err(error) = complete_backups(app, &existing).await
    {
        warn(&format!("WARNING: the backups of {name} lack its last changes: {}", error.unless_interrupted()?.message));
    }
    carry_out(app, &name, asks.then_some(plan.questions), preview.is_some()).await
}

/// Backs up the volumes whose files a restore, move or failover has brought since their last backup. That has ended their history, and
/// without services, nothing would begin the next one.
async fn complete_backups(app: &App, services: &[Value]) -> Result<(), Failure> {
    let is_newer = |volume: &SwarmVolume| volume.backup.as_ref().is_some_and(|backup| parse(backup) < parse(&volume.since));
    let volumes = super::data::volumes_of(app, services).await?;
    let open = BTreeSet::from_iter(volumes.into_iter().filter(is_newer).map(|volume| volume.name));
    if open.is_empty() {
        return Ok(());
    }
    let data: DataReport = app.unversioned().get_as("/skep/v1/swarm/data").await?;
    super::data::back_up(app, data.volumes.iter().filter(|volume| open.contains(&volume.name))).await
}

/// Rejects options that would have no effect together with `--down`.
pub(super) fn check_options(matches: &Matches) -> Result<(), Failure> {
    match DEPLOY_FLAGS.into_iter().find(|flag| matches.given(flag)) {
        Some(flag) if matches.on("down") => {
            Err(Failure::new(format!("conflicting options: --{flag} has no effect with --down. Nothing was removed")))
        }
        _ => Ok(()),
    }
}

/// Returns the managers' plan for the removal, after printing its warnings.
async fn plan(app: &App, stack: &str) -> Result<PlanView, Failure> {
    skep_compose::check_name(stack)?;
    let plan = ManagedDeploy::of(app, stack).await?.plan(&StackBody { remove: true, ..StackBody::default() }).await?;
    plan.warnings.iter().for_each(|warning| warn(warning));
    Ok(plan)
}

/// Removes a preview with its volumes.
pub(in crate::commands) async fn remove_preview(app: &App, stack: &str) -> Result<u8, Failure> {
    plan(app, stack).await?;
    carry_out(app, stack, None, true).await
}

/// Returns kind and name of each object, such as `service shop_web`.
fn names<'a>(services: impl IntoIterator<Item = &'a String>, others: &[ObjectChange]) -> Vec<String> {
    let services = services.into_iter().map(|name| format!("service {name}"));
    services.chain(others.iter().map(|object| format!("{} {}", object.kind, object.name))).collect()
}

async fn carry_out(app: &App, stack: &str, accepted: Option<Vec<String>>, is_preview: bool) -> Result<u8, Failure> {
    let applied = ManagedDeploy::of(app, stack).await?.remove(accepted).await?;
    for object in names(applied.removed.keys(), &applied.objects) {
        print(&format!("Removing {object}\n"))?;
    }
    let services: Vec<_> = applied.removed.values().map(|id| json!({"ID": id})).collect();
    wait_until_stopped(app.client().await?, &services).await?;
    if is_preview {
        preview::remove_volumes(app, stack).await?;
    }
    Ok(0)
}

/// Prints the objects that would be removed. Returns the exit code of `--dry-run`.
async fn dry_run(app: &App, stack: &str, plan: &PlanView, is_preview: bool) -> Result<u8, Failure> {
    plan.questions.iter().for_each(|question| warn(&format!("WARNING: {question}")));
    let mut objects = names(&plan.remove, &plan.objects);
    if is_preview {
        objects.extend(preview::volumes(app, stack).await?);
    }
    if objects.is_empty() {
        print(&format!("Stack {stack} has nothing to remove\n"))?;
        return Ok(0);
    }
    let lines: String = objects.iter().map(|object| format!("  - {object}\n")).collect();
    let volumes = if is_preview { "" } else { "Its volumes stay\n" };
    print(&format!("Stack {stack}:\n{lines}{volumes}"))?;
    Ok(HAS_CHANGES)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails for a new option of `up` until someone has decided what it means for `--down`.
    #[test]
    fn each_option_affects_down_or_is_rejected() {
        let effective = ["down", "dry-run", "preview", "yes"];
        for flag in crate::grammar::flags::Flag::table(super::super::FLAGS) {
            let matches = crate::commands::tests::read(&format!("up --down --{}=1", flag.name));
            assert_eq!(check_options(&matches).is_ok(), effective.contains(&flag.name), "--{}", flag.name);
        }
        assert!(check_options(&crate::commands::tests::read("up --no-build")).is_ok());
    }
}
