//! `stack restore`: returns all volumes of a stack to their backups, and its services to the version of that time. The stack is stopped
//! meanwhile, so that no service works with a part of the files.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::UNIX_EPOCH;

use serde_json::Value;
use skep_own_api::backups::{Backup, BackupBody, BackupWork};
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
use crate::output::time::parse_local;
use crate::output::{print, warn};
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

/// The options that select backups.
struct Selection {
    /// Seconds since 1970.
    until: Option<u64>,
    /// By volume.
    origins: BTreeMap<String, String>,
}

impl Selection {
    fn read(matches: &Matches) -> Result<Self, Failure> {
        let mut origins = BTreeMap::new();
        for text in matches.list("origin") {
            let invalid = |cause| Failure::invalid_flag("origin", text, cause);
            let (volume, origin) = text.split_once('=').ok_or_else(|| invalid("name the volume, too: VOLUME=ORIGIN"))?;
            if origins.insert(volume.to_owned(), origin.to_owned()).is_some() {
                return Err(invalid("name one origin for each volume"));
            }
        }
        Ok(Self { until: matches.text("at").map(|text| until("at", text)).transpose()?, origins })
    }

    fn body(&self, volume: &str) -> BackupBody {
        BackupBody { until: self.until, origin: self.origins.get(volume).cloned(), ..BackupBody::default() }
    }

    /// Fails if an origin has had no effect on the choice.
    fn check(&self, stack: &str, chosen: &Chosen) -> Result<(), Failure> {
        for (volume, origin) in &self.origins {
            if !chosen.own.contains(volume) {
                return Err(Failure::new(format!(
                    "--origin names {volume}, which is not a volume of {stack}: correct the name"
                )));
            }
            if chosen.backups().any(|backup| backup.volume == *volume && backup.origin != *origin) {
                return Err(Failure::new(format!(
                    "the backups of {volume} are chosen together with those of another volume: restore it with skep volume restore \
                     --alone --origin {origin} {volume}"
                )));
            }
        }
        Ok(())
    }
}

/// The backups of a stack's volumes.
#[derive(Default)]
struct Chosen {
    /// Each with the volume by which the managers know it.
    groups: Vec<(String, BackupWork)>,
    /// Volumes for which no backup could be chosen. They matter unless their services are removed.
    failed: Vec<(SwarmVolume, Failure)>,
    /// Names of the volumes without backups.
    others: Vec<String>,
    /// Names of the volumes that the stack mounts.
    own: BTreeSet<String>,
}

async fn choose(app: &App, services: &[Value], selection: &Selection) -> Result<Chosen, Failure> {
    let mut volumes: Vec<SwarmVolume> = app.unversioned().get_as("/skep/v1/swarm-volumes").await?;
    volumes.retain(|volume| volume.services.iter().any(|name| is_among(services, name)));
    // The first volume of a group chooses for all of them.
    volumes.sort_by_key(|volume| !selection.origins.contains_key(&volume.name));
    let mut chosen = Chosen { own: volumes.iter().map(|volume| volume.name.clone()).collect(), ..Chosen::default() };
    let mut seen = BTreeSet::new();
    // After a recovery, the target has backups that these managers have not made.
    let has_schedule = services.iter().any(|service| service["Backup"].is_object());
    for volume in volumes.iter().filter(|volume| volume.backup.is_some() || has_schedule) {
        if seen.contains(&volume.name) {
            continue;
        }
        seen.extend(volume.backup.as_ref().map(|_| volume.name.clone()));
        match through_managers(app, &volume.name, "choose", &selection.body(&volume.name)).await {
            Ok(work) => {
                seen.extend(work.backups.iter().map(|backup| backup.volume.clone()));
                chosen.groups.push((volume.name.clone(), work));
            }
            Err(error) if selection.origins.contains_key(&volume.name) => return Err(error),
            Err(error) if volume.backup.is_none() => drop(error.unless_interrupted()?),
            Err(error) => chosen.failed.push((volume.clone(), error.unless_interrupted()?)),
        }
    }
    chosen.others = volumes.into_iter().map(|volume| volume.name).filter(|name| !seen.contains(name)).collect();
    Ok(chosen)
}

fn is_among(services: &[Value], name: &str) -> bool {
    services.iter().any(|service| service["Spec"]["Name"] == name)
}

impl Chosen {
    fn backups(&self) -> impl Iterator<Item = &Backup> {
        self.groups.iter().flat_map(|(_, work)| &work.backups)
    }

    /// Returns the times of the oldest and the newest backup. That of a volume that no task has used since is of any later time, too.
    fn times(&self, services: &[Value]) -> Option<RangeInclusive<i128>> {
        let last = self.backups().filter_map(|backup| parse_local(&backup.time)).max()?;
        let is_unchanged =
            |name: &str| services.iter().any(|service| service["Backup"]["Volumes"][name]["IsUnchanged"] == true);
        let changed = self.backups().filter(|backup| !is_unchanged(&backup.volume));
        Some(changed.filter_map(|backup| parse_local(&backup.time)).min().unwrap_or(last)..=last)
    }

    /// Leaves the volumes that the rollback takes from their services as they are. Fails if another one has no backup, unless its service
    /// gets other volumes: these are chosen afterwards.
    fn skip(&mut self, rollback: &Rollback) -> Result<(), Failure> {
        let Rollback { removed, remounted, dropped, .. } = rollback;
        self.groups.retain(|(_, work)| {
            work.services.iter().any(|user| !removed.contains(&user.name))
                && work.backups.iter().any(|backup| !dropped.contains(&backup.volume))
        });
        let matters = |name: &String| !removed.contains(name) && !remounted.contains(name);
        let mut failed = self.failed.drain(..);
        failed.find(|(volume, _)| volume.services.iter().any(matters)).map_or(Ok(()), |(_, error)| Err(error))
    }

    fn describe(&self, services: &[Value], versions: &[HistoryEntry]) -> String {
        let mut warnings: Vec<String> =
            self.others.iter().map(|name| format!("{name} has no backups, and keeps its files")).collect();
        let number = |time: &i128| version_at(versions, *time).map(|version| version.number);
        match self.times(services) {
            Some(times) if number(times.start()) != number(times.end()) => {
                warnings.push("some of these backups are from after a later deploy. --at chooses earlier ones".to_owned());
            }
            Some(times) if times.end() - times.start() > APART => {
                warnings.push("these backups are more than an hour apart. --at chooses earlier ones".to_owned());
            }
            _ => {}
        }
        let undone = self.times(services).into_iter().flat_map(|times| migrations_after(services, *times.start()));
        warnings.extend(undone.map(|name| {
            format!(
                "{name} has run after these backups. A deploy repeats it only if it changes: skep service update --force {name}"
            )
        }));
        let users: BTreeSet<&String> = self.groups.iter().flat_map(|(_, work)| &work.services).map(|user| &user.name).collect();
        let foreign = users.into_iter().filter(|name| !is_among(services, name));
        warnings.extend(foreign.map(|name| format!("{name} shares files with this stack, and restarts, too")));
        let foreign = self.backups().map(|backup| &backup.volume).filter(|name| !self.own.contains(*name));
        warnings.extend(foreign.map(|name| format!("{name} is not a volume of this stack, but LOSES ITS LATER CHANGES, too")));
        let files = self.groups.iter().map(|(_, work)| files(work));
        files.chain(warnings.iter().map(|warning| format!("WARNING: {warning}.\n"))).collect()
    }
}

/// Returns the jobs without a schedule whose last run began after a backup. A restore may undo their changes to the data.
fn migrations_after(services: &[Value], time: i128) -> impl Iterator<Item = &str> {
    let is_later = move |service: &&Value| {
        let began = service["JobStatus"]["LastExecution"].as_str().and_then(parse_local);
        // Backups have whole seconds.
        service["Schedule"].is_null() && began.is_some_and(|began| began >= time + 1_000_000_000)
    };
    services.iter().filter(is_later).filter_map(|service| service["Spec"]["Name"].as_str())
}

/// Returns the version that was running at a time, if it is still listed. `versions` are newest first.
fn version_at(versions: &[HistoryEntry], time: i128) -> Option<&HistoryEntry> {
    // Backups have whole seconds.
    let has_begun = |version: &&HistoryEntry| parse_local(&version.time).is_some_and(|start| start < time + 1_000_000_000);
    versions.iter().filter(|version| version.state != "failed").find(has_begun)
}

/// The change of the services.
#[derive(Default)]
struct Rollback {
    /// Number of the version, unless it is the present one.
    version: Option<u64>,
    /// Services that were added later.
    removed: Vec<String>,
    /// Services that mounted other volumes.
    remounted: Vec<String>,
    /// The volumes that these got later.
    dropped: BTreeSet<String>,
    /// True if services or volumes come back that were removed later.
    creates: bool,
    /// Lines for the question.
    text: String,
}

async fn rollback(app: &App, stack: &str, versions: &[HistoryEntry], time: i128) -> Result<Rollback, Failure> {
    let Some(version) = version_at(versions, time) else {
        let text = "WARNING: the version of that time is no longer listed, so the present one gets the files.\n".to_owned();
        return Ok(Rollback { text, ..Rollback::default() });
    };
    let rollback = RollbackBody { deploy: version.number.to_string(), prune: true };
    let plan =
        ManagedDeploy::of(app, stack).await?.plan(&StackBody { rollback: Some(rollback), ..StackBody::default() }).await?;
    let is_present = version_at(versions, i128::from(i64::MAX)).is_some_and(|present| present.number == version.number);
    if is_present || plan.remove.is_empty() && plan.services.iter().all(|service| service.change == PlannedChange::Keep) {
        return Ok(Rollback::default());
    }
    let mut lines = vec![format!("{stack} returns to deploy {} of {}.", version.number, local_time(&version.time))];
    lines.extend(plan.remove.iter().map(|name| format!("{name} was added later, and is removed.")));
    let created: Vec<&String> =
        plan.services.iter().filter(|service| service.change == PlannedChange::Create).map(|service| &service.name).collect();
    lines.extend(created.iter().map(|name| format!("{name} comes back, and its volumes then get their backups.")));
    let mounted = |spec: &Value| -> BTreeSet<String> {
        crate::objects::local_volumes(&spec["TaskTemplate"]).into_iter().map(str::to_owned).collect()
    };
    let mut remounted = Vec::new();
    let mut dropped = BTreeSet::new();
    for service in plan.services.iter().filter(|service| mounted(&service.old_spec) != mounted(&service.spec)) {
        let earlier = mounted(&service.spec);
        let later = mounted(&service.old_spec);
        let returning = earlier.difference(&later);
        lines.extend(returning.map(|name| format!("{} mounts {name} again, which then gets its backup.", service.name)));
        dropped.extend(later.difference(&earlier).cloned());
        remounted.push(service.name.clone());
    }
    lines.extend(plan.questions);
    Ok(Rollback {
        version: Some(version.number),
        removed: plan.remove,
        creates: !created.is_empty() || !remounted.is_empty(),
        remounted,
        dropped,
        text: lines.join("\n") + "\n",
    })
}

/// Restores the volumes that have come back. Only their labels name the target.
async fn restore_rest(app: &App, stack: &str, done: &Chosen, selection: &Selection) -> Result<(), Failure> {
    let mut rest = choose(app, &fetch::services(app.client().await?, stack).await?, selection).await?;
    for (volume, work) in &rest.groups {
        if work.backups.iter().any(|backup| done.backups().all(|other| other.volume != backup.volume)) {
            carry_out(app, volume, selection.body(volume), work).await?;
        }
    }
    rest.others
        .iter()
        .filter(|name| !done.others.contains(name))
        .for_each(|name| warn(&format!("WARNING: {name} has no backups, and keeps its files.")));
    rest.skip(&Rollback::default())
}

pub(super) async fn restore(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let stack = matches.arg(0);
    skep_compose::check_name(stack)?;
    let selection = Selection::read(matches)?;
    ManagedDeploy::of(app, stack).await?.await_turn().await?;
    let services = fetch::services(app.client().await?, stack).await?;
    if services.is_empty() {
        return Err(Failure::new(format!(
            "nothing found in stack: {stack}. To bring back a removed one: skep recover --replace --at TIME {stack}"
        )));
    }
    let mut chosen = choose(app, &services, &selection).await?;
    selection.check(stack, &chosen)?;
    // A volume that a later deploy has added gets its first backup at once, so the oldest one has the time of the data.
    let until = selection.until.filter(|_until| !chosen.failed.is_empty()).map(|until| i128::from(until) * 1_000_000_000);
    let Some(time) = chosen.times(&services).map(|times| *times.start()).or(until) else {
        chosen.skip(&Rollback::default())?;
        return Err(Failure::new(format!(
            "restore stack {stack}: none of its volumes has scheduled backups: see skep protect"
        )));
    };
    let versions = history::known(app.client().await?, stack).await?;
    let change = rollback(app, stack, &versions, time).await?;
    chosen.skip(&change)?;
    let Rollback { version, creates, text, .. } = change;
    let question =
        chosen.describe(&services, &versions) + &text + stack + " is stopped meanwhile. Replaced files are kept for a day.";
    for user in chosen.groups.iter_mut().flat_map(|(_, work)| &mut work.services) {
        user.has_task &= !is_among(&services, &user.name);
    }
    if matches.on("yes") {
        print(&format!("{question}\n"))?;
    }
    require_consent(matches.on("yes"), &question)?;
    let begun = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
    let work = async {
        run(app, &["stack", "stop", stack]).await?;
        for (volume, work) in &chosen.groups {
            carry_out(app, volume, selection.body(volume), work).await?;
        }
        Ok(())
    };
    work.await.map_err(|e: Failure| {
        let state = format!(
            "{stack} is stopped, and its other volumes keep their files. Repeat the command, or run skep stack start {stack}"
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
    if creates {
        restore_rest(app, stack, &chosen, &Selection { until: selection.until.or(Some(begun)), ..selection }).await?;
    }
    print(&format!("Stack {stack} is restored\n")).map(|()| 0)
}

#[cfg(test)]
mod tests {
    use skep_own_api::backups::VolumeUser;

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

    #[test]
    fn time_of_a_stack_is_that_of_its_oldest_volume_in_use() {
        let group = |name: &str, time: &str| {
            let backup = Backup { volume: name.to_owned(), time: format!("2026-12-{time}:00:00Z"), ..Backup::default() };
            let services = vec![VolumeUser { name: name.to_owned(), has_task: true }];
            (name.to_owned(), BackupWork { backups: vec![backup], services, ..BackupWork::default() })
        };
        let groups = vec![group("stopped", "01T03"), group("db", "19T03"), group("added", "19T15")];
        let mut chosen = Chosen { groups, own: ["stopped", "added"].map(str::to_owned).into(), ..Chosen::default() };
        let services = [serde_json::json!({"Backup": {"Volumes": {"stopped": {"IsUnchanged": true}}}})];
        assert_eq!(chosen.times(&services).map(|times| *times.start()), parse_local("2026-12-19T03:00:00Z"));
        let failed =
            |name: &str| (SwarmVolume { services: vec![name.to_owned()], ..SwarmVolume::default() }, Failure::new(name));
        chosen.failed.push(failed("added"));
        let rollback = Rollback { removed: vec!["added".to_owned()], ..Rollback::default() };
        assert!(chosen.skip(&rollback).is_ok());
        let text = chosen.describe(&services, &[]);
        assert!(
            !text.contains("added") && !text.contains("apart") && text.contains("db is not a volume of this stack"),
            "{text}"
        );
        chosen.failed.push(failed("db"));
        assert!(chosen.skip(&rollback).is_err());
    }
}
