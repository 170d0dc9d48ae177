//! The one restart that gives the volumes of running services their journal.

use std::collections::BTreeSet;
use std::io::IsTerminal;
use std::time::{Duration, Instant};

use serde_json::Value;
use skep_own_api::data::{DataReport, Restart, VolumeData};
use skep_types::history::STACK_LABEL;

use super::POLL;
use crate::app::{App, Failure};
use crate::commands::up::run;
use crate::output::warn;
use crate::terminal::confirm;

/// Max time for the managers to begin a new standby or history, and for its primary to report. A first copy can take much longer.
const BEGINNING: Duration = Duration::from_secs(3);
const REPORTING: Duration = Duration::from_secs(10);

/// Returns the state of the data. With `is_new`, it waits until the primaries have reported their mounts.
async fn report(app: &App, is_new: bool) -> Result<DataReport, Failure> {
    let begun = Instant::now();
    loop {
        let report: DataReport = app.unversioned().get_as("/skep/v1/swarm/data").await?;
        let has_restart = report.services.iter().all(|service| service.restart.is_some());
        let is_open = |volume: &VolumeData| {
            let has = |reason: &str| volume.problems.iter().any(|problem| problem.reason == reason);
            (has("no-standby") && !has_restart && begun.elapsed() < BEGINNING)
                || (has("standby-outdated") && !has("standby-periodic"))
        };
        if !is_new || begun.elapsed() > REPORTING || !report.volumes.iter().any(is_open) {
            return Ok(report);
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Restarts the services that need it, if the user agrees.
pub(super) async fn offer(app: &App, services: &[Value], is_new: bool, has_yes: bool) -> Result<(), Failure> {
    let report = report(app, is_new).await?;
    let stack = |name: &str| services.iter().find(|one| one["Spec"]["Name"] == name)?["Spec"]["Labels"][STACK_LABEL].as_str();
    let needing =
        |restart| report.services.iter().filter(move |service| service.restart == Some(restart)).map(|service| &*service.name);
    let stacks: BTreeSet<&str> = needing(Restart::Stack).filter_map(stack).collect();
    let single = Vec::from_iter(needing(Restart::Service).filter(|name| stack(name).is_none_or(|own| !stacks.contains(own))));
    for name in needing(Restart::Stack).filter(|name| stack(name).is_none()) {
        warn(&format!(
            "WARNING: {name} fails over only after all tasks with its volumes have stopped once: see skep why {name}"
        ));
    }
    let all =
        Vec::from_iter(single.iter().map(ToString::to_string).chain(stacks.iter().map(|name| format!("the stack {name}"))));
    if all.is_empty() {
        return Ok(());
    }
    let question =
        format!("These must restart once, so that their standbys and histories get every commit: {}", all.join(", "));
    if !(has_yes || std::io::stdin().is_terminal()) || !confirm(has_yes, &question)? {
        warn(&format!("WARNING: {question}. Until then, they do not fail over automatically: run skep protect --yes"));
        return Ok(());
    }
    let updates = single.iter().map(|name| vec!["service", "update", "--quiet", "--force", name]);
    for words in updates.chain(stacks.iter().flat_map(|name| ["stop", "start"].map(|step| vec!["stack", step, name]))) {
        let failed =
            |cause: &str| Failure::new(format!("The swarm is protected, but skep {} has failed{cause}", words.join(" ")));
        if run(app, &words).await.map_err(|failure| failed(&format!(": {}", failure.message)))? != 0 {
            return Err(failed(""));
        }
    }
    Ok(())
}
