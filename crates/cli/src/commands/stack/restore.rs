//! `stack restore`: returns all volumes of a stack to their backups, and its services to the version of that time. The stack is stopped
//! meanwhile, so that no service works with a part of the files.

use std::collections::BTreeSet;

use serde_json::Value;
use skep_own_api::backups::{BackupBody, BackupWork};
use skep_own_api::history::{HistoryEntry, RollbackBody};
use skep_own_api::plan::{PlannedChange, StackBody};
use skep_own_api::volumes::SwarmVolume;
use skep_types::history::STACK_LABEL;
use skep_types::stack::STOPPED_LABEL;

use super::managed::ManagedDeploy;
use super::{fetch, history};
use crate::app::{App, Failure};
use crate::commands::up::run;
use crate::commands::volume::backup::{local_time, through_managers};
use crate::commands::volume::restore::{carry_out, files, until, waiting};
use crate::grammar::Matches;
use crate::output::print;
use crate::output::time::parse_local;
use crate::terminal::require_consent;

/// Backups that are further apart, in nanoseconds, are not of one night.
const APART: i128 = 3600 * 1_000_000_000;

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

/// The backups of a stack's volumes.
#[derive(Default)]
struct Chosen {
    /// Each with the volume by which the managers know it.
    groups: Vec<(String, BackupWork)>,
    /// Names of the volumes without backups.
    others: Vec<String>,
}

async fn choose(app: &App, services: &[Value], body: &BackupBody) -> Result<Chosen, Failure> {
    let mut volumes: Vec<SwarmVolume> = app.unversioned().get_as("/skep/v1/swarm-volumes").await?;
    volumes
        .retain(|volume| services.iter().any(|service| volume.services.iter().any(|name| service["Spec"]["Name"] == **name)));
    let mut chosen = Chosen::default();
    let mut seen = BTreeSet::new();
    for volume in volumes.iter().filter(|volume| volume.backup.is_some()) {
        if !seen.contains(&volume.name) {
            let work = through_managers(app, &volume.name, "choose", body).await?;
            seen.extend(work.backups.iter().map(|backup| backup.volume.clone()));
            chosen.groups.push((volume.name.clone(), work));
        }
    }
    chosen.others = volumes.into_iter().map(|volume| volume.name).filter(|name| !seen.contains(name)).collect();
    Ok(chosen)
}

/// Returns the version that was running at a time, if it is still listed. `versions` are newest first.
fn version_at(versions: &[HistoryEntry], time: i128) -> Option<&HistoryEntry> {
    // Backups have whole seconds.
    let has_begun = |version: &&HistoryEntry| parse_local(&version.time).is_some_and(|start| start < time + 1_000_000_000);
    versions.iter().filter(|version| version.state != "failed").find(has_begun)
}

/// Returns the number of the version to return to, and the lines that describe this.
async fn rollback(app: &App, stack: &str, time: i128) -> Result<(Option<u64>, String), Failure> {
    let versions = history::known(app.client().await?, stack).await?;
    let Some(version) = version_at(&versions, time) else {
        return Ok((
            None,
            "WARNING: the version of that time is no longer listed, so the present one gets the files.\n".to_owned(),
        ));
    };
    let rollback = RollbackBody { deploy: version.number.to_string(), prune: true };
    let plan =
        ManagedDeploy::of(app, stack).await?.plan(&StackBody { rollback: Some(rollback), ..StackBody::default() }).await?;
    let is_present = version_at(&versions, i128::from(i64::MAX)).is_some_and(|present| present.number == version.number);
    if is_present || plan.remove.is_empty() && plan.services.iter().all(|service| service.change == PlannedChange::Keep) {
        return Ok((None, String::new()));
    }
    let mut lines = vec![format!("{stack} returns to deploy {} of {}.", version.number, local_time(&version.time))];
    lines.extend(plan.remove.iter().map(|name| format!("{name} was added later, and is removed.")));
    lines.extend(plan.questions);
    Ok((Some(version.number), lines.join("\n") + "\n"))
}

pub(super) async fn restore(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let stack = matches.arg(0);
    skep_compose::check_name(stack)?;
    let body = BackupBody { until: matches.text("at").map(|text| until("at", text)).transpose()?, ..BackupBody::default() };
    ManagedDeploy::of(app, stack).await?.await_turn().await?;
    let services = fetch::services(app.client().await?, stack).await?;
    if services.is_empty() {
        return Err(Failure::new(format!(
            "nothing found in stack: {stack}. skep recover --replace {stack} brings back a removed one"
        )));
    }
    let chosen = choose(app, &services, &body).await?;
    let times = chosen.groups.iter().flat_map(|(_, work)| &work.backups).filter_map(|backup| parse_local(&backup.time));
    let Some((first, last)) = times.clone().min().zip(times.max()) else {
        return Err(Failure::new(format!(
            "restore stack {stack}: none of its volumes has scheduled backups: see skep protect"
        )));
    };
    let (version, change) = rollback(app, stack, last).await?;
    let mut question: String = chosen.groups.iter().map(|(_, work)| files(work)).collect();
    question.extend(chosen.others.iter().map(|name| format!("WARNING: {name} has no backups, and keeps its files.\n")));
    if last - first > APART {
        question += "WARNING: these backups are more than an hour apart. --at chooses earlier ones.\n";
    }
    let users = chosen.groups.iter().flat_map(|(_, work)| &work.services);
    let foreign = users.filter(|user| services.iter().all(|service| service["Spec"]["Name"] != user.name));
    question.extend(foreign.map(|user| format!("WARNING: {} shares the files, and restarts, too.\n", user.name)));
    question += &format!("{change}{stack} is stopped meanwhile. Replaced files are kept for a day.");
    if matches.on("yes") {
        print(&format!("{question}\n"))?;
    }
    require_consent(matches.on("yes"), &question)?;
    let work = async {
        run(app, &["stack", "stop", stack]).await?;
        for (volume, work) in &chosen.groups {
            carry_out(app, volume, body.clone(), work).await?;
        }
        Ok(())
    };
    work.await.map_err(|e: Failure| {
        let state = format!(
            "{stack} is stopped, and only the volumes above are restored. Repeat the command, or run skep stack start {stack}"
        );
        Failure::with_code(e.code, format!("{}\n{state}", e.message).trim_start())
    })?;
    if let Some(number) = version {
        run(app, &["stack", "rollback", "--prune", "--wait", "--yes", stack, &number.to_string()]).await?;
    }
    if fetch::services(app.client().await?, stack)
        .await?
        .iter()
        .any(|service| service["Spec"]["Labels"][STOPPED_LABEL].is_string())
    {
        run(app, &["stack", "start", stack]).await?;
    }
    print(&format!("Stack {stack} is restored\n")).map(|()| 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_of_a_backup_is_the_last_good_one_before_it() {
        let version = |number, time: &str, state: &str| HistoryEntry {
            number,
            time: format!("2026-12-19T{time}Z"),
            state: state.to_owned(),
            ..HistoryEntry::default()
        };
        let versions =
            [version(3, "15:00:00", "succeeded"), version(2, "02:00:00", "failed"), version(1, "01:00:00.7", "succeeded")];
        let at = |time: &str| version_at(&versions, parse_local(&format!("2026-12-19T{time}Z")).unwrap()).map(|one| one.number);
        assert_eq!([at("00:59:59"), at("01:00:00"), at("03:00:00"), at("16:00:00")], [None, Some(1), Some(1), Some(3)]);
    }
}
