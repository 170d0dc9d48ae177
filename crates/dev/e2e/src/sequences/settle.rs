//! The check after each action: the task runs again, if necessary with the advice of `skep why`, and no row is lost without a reason.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use super::swarm::{LIMIT, POLL, until};
use super::{Finding, SERVICE, Sequence};
use crate::rows::{self, Event, Start};

/// Time for which `skep why` must give the same advice before the user follows it.
const PATIENCE: Duration = Duration::from_secs(3);
/// The same for an explanation without advice. It may also describe a task that is about to start.
const PATIENCE_WITHOUT_ADVICE: Duration = Duration::from_secs(10);
/// Time for which advice may stay unchanged after the user has followed it.
const EFFECT_LIMIT: Duration = Duration::from_secs(30);
/// Max commands that a user runs for one wait: one for each volume, and one more.
const MAX_ADVICE: usize = 3;
/// Texts of `skep why` about work in progress, which needs no help.
const IN_PROGRESS: [&str; 4] = ["is taking over", "is moving", "is up to date", "is being restored"];
/// Parts of commands by which a user gives up rows.
const ACCEPTS_LOSS: [&str; 3] = ["volume use", "volume restore", "skep.volume.wait=0"];
/// Parts of commands by which a user gives up all rows.
const ACCEPTS_EMPTY: [&str; 2] = ["--empty", "skep.volume.wait=0"];
/// Seconds by which a loss may exceed the reported one. A row is acknowledged a moment after it was written.
const TOLERANCE: f64 = 0.5;

/// The losses that the next start of a task may have.
#[derive(Debug, Default)]
pub(super) struct Losses {
    /// True if the user has chosen other files.
    pub(super) is_accepted: bool,
    /// True if the user has chosen empty volumes.
    may_be_empty: bool,
    /// The rows that each volume must have nevertheless, because it was restored from a backup.
    pub(super) restored: [BTreeSet<String>; 2],
    /// Tasks whose rows the user has given up. They may continue on a host that is cut off.
    abandoned: BTreeSet<String>,
    /// Times of the failovers that have already explained a loss.
    failovers: BTreeSet<String>,
}

impl Losses {
    pub(super) fn begin_action(&mut self) {
        self.is_accepted = false;
        self.may_be_empty = false;
        self.restored = Default::default();
    }
}

/// The loss of failovers, as Skep reports it.
struct ReportedLoss {
    seconds: f64,
    /// Time of their oldest copy, on the clock of the journal.
    since: f64,
}

impl ReportedLoss {
    /// True if a task lacks no more than this. A volume may only be empty if it was copied before its first row.
    fn covers(&self, start: &Start) -> bool {
        let was_empty = start.missing[0].first().is_some_and(|first| first + TOLERANCE >= self.since);
        start.missing_seconds() <= self.seconds + TOLERANCE && (was_empty || !start.found[0].is_empty())
    }
}

/// Returns the commands at the ends of lines, without the word `skep`.
pub(super) fn advice(why: &str) -> Vec<&str> {
    let current = why.split("Latest errors:").next().unwrap_or_default();
    current.lines().filter_map(|line| Some(line.rsplit_once(": skep ")?.1)).collect()
}

/// Returns the advice for a task that waits. Other advice concerns backups, for example.
fn advice_for_waiting(why: &str) -> Vec<String> {
    let helps_to_start = |command: &&str| {
        !command.contains("skep.backup") && !command.starts_with("volume backup") && !command.starts_with("protect --to")
    };
    advice(why).into_iter().filter(helps_to_start).map(str::to_owned).collect()
}

/// The state in which the database stays without help.
enum Rest {
    Runs,
    /// The output of `skep why`.
    Waits(String),
}

impl Sequence {
    /// Judges the new events of the journal.
    pub(super) fn check_rows(&mut self) -> Result<(), Finding> {
        let mut previous = self.journal.task().to_owned();
        for event in self.journal.read() {
            match event {
                Event::Writer(start) => {
                    self.swarm.note(&start.to_string());
                    if self.losses.is_accepted {
                        self.losses.abandoned.insert(previous);
                    }
                    self.check_start(&start)?;
                    previous = start.task;
                }
                Event::Reader(start) => {
                    self.swarm.note(&format!("reader: {start}"));
                    self.count("starts of other users of the volumes");
                    // It may start before the database has, after a failover.
                    let is_failover = self.is_fault() && self.reported_loss(false)?.covers(&start);
                    if !(start.is_complete() || self.losses.is_accepted || is_failover) {
                        return Err(format!("another user of the volumes has other files: {start}"));
                    }
                }
                Event::SecondWriter(task) if self.losses.abandoned.contains(&task) => {}
                Event::SecondWriter(task) => {
                    return Err(format!("task {task} still writes, although a newer one runs on {}", self.journal.node()));
                }
            }
        }
        Ok(())
    }

    fn is_fault(&self) -> bool {
        self.action.is_some_and(|action| action.kind.is_fault())
    }

    fn check_start(&mut self, start: &Start) -> Result<(), Finding> {
        for (restored, found) in std::mem::take(&mut self.losses.restored).iter().zip(&start.found) {
            if !restored.is_subset(&found.iter().cloned().collect()) {
                return Err(format!("the restored backup has {} rows, but {start}", restored.len()));
            }
        }
        if start.is_complete() {
            return Ok(());
        }
        if self.losses.is_accepted {
            self.count("losses that the user accepted");
            let is_empty = start.found.iter().any(Vec::is_empty);
            return crate::that(self.losses.may_be_empty || !is_empty, format!("the user has chosen other files, but {start}"));
        }
        if !self.is_fault() {
            return Err(format!("a planned action has lost rows: {start}"));
        }
        let reported = self.reported_loss(true)?;
        if reported.seconds == 0.0 || !reported.covers(start) {
            return Err(format!("Skep reports a loss of {:.1} s, but {start}", reported.seconds));
        }
        self.count("losses that Skep reported");
        crate::that(start.is_one_moment(), format!("the volumes are from different moments: {start}"))
    }

    /// Returns what new failovers have lost, according to Skep. With `consumes`, they explain no further loss.
    fn reported_loss(&mut self, consumes: bool) -> Result<ReportedLoss, Finding> {
        let service = until("the service", || self.swarm.service())?;
        let mut loss = ReportedLoss { seconds: 0.0, since: f64::INFINITY };
        for failover in service["Failovers"].as_array().into_iter().flatten() {
            let time = failover["Time"].to_string();
            if !self.losses.failovers.contains(&time) {
                let fields = failover["Missing"].as_f64().zip(failover["CopiedAt"].as_str().and_then(skep_units::date::parse));
                let (missing, copied) = fields.ok_or_else(|| format!("invalid failover: {failover}"))?;
                let age = (i128::from(skep_types::clock::now().0) - copied) as f64 / 1e9;
                loss.seconds += missing / 1e9;
                loss.since = loss.since.min(rows::now() - age);
            }
            if consumes {
                self.losses.failovers.insert(time);
            }
        }
        Ok(loss)
    }

    /// True if the managers want only the latest writer to run, and it does.
    fn is_only_task(&self) -> bool {
        let format = "'{{.ID}} {{.DesiredState}} {{.CurrentState}}'";
        let tasks = self.swarm.query(&format!("service ps --no-trunc --format {format} {SERVICE}")).unwrap_or_default();
        let mut wanted = tasks.lines().filter(|task| matches!(task.split(' ').nth(1), Some("Running" | "Ready")));
        let runs = wanted.next().is_some_and(|task| task.starts_with(&format!("{} Running Running", self.journal.task())));
        runs && wanted.next().is_none()
    }

    /// Waits until a task other than `replaced` writes rows, or until the explanation stays the same. `followed` is advice that the user
    /// has just followed, which gets more time to disappear.
    fn await_rest(&mut self, replaced: Option<&str>, followed: &[String]) -> Result<Rest, Finding> {
        let (begin, since) = (Instant::now(), rows::now());
        let mut asked = begin;
        let mut known = (begin, Vec::new());
        let mut why = String::new();
        while begin.elapsed() < LIMIT {
            std::thread::sleep(POLL / 4);
            self.check_rows()?;
            let is_on_failed_host = self.fault.is_some_and(|(host, _)| host == self.journal.node());
            if self.journal.has_written_since(since) && Some(self.journal.task()) != replaced && !is_on_failed_host {
                if self.is_only_task() {
                    return Ok(Rest::Runs);
                }
                std::thread::sleep(POLL);
            }
            if asked.elapsed() < PATIENCE / 2 {
                continue;
            }
            asked = Instant::now();
            why = self.swarm.query(&format!("why {SERVICE}")).unwrap_or_else(|error| error);
            let commands = advice_for_waiting(&why);
            // No standby takes over on a node with other files under the same name, so only a user ends that wait.
            let needs_help = why.contains("volume move --replace") || !IN_PROGRESS.iter().any(|text| why.contains(text));
            let waits = why.contains(": 0 of 1 tasks") && needs_help;
            let patience = match commands.as_slice() {
                [] => PATIENCE_WITHOUT_ADVICE,
                commands if commands.iter().any(|command| followed.contains(command)) => EFFECT_LIMIT,
                _ => PATIENCE,
            };
            if !waits || commands != known.1 {
                known = (asked, commands);
            } else if asked - known.0 >= patience {
                self.swarm.note(&why);
                return Ok(Rest::Waits(why));
            }
        }
        Err(format!("after {LIMIT:?}, no new task writes rows, and none waits with a reason:\n{why}"))
    }

    /// Waits until the database runs, with the help of a user if necessary.
    pub(super) fn settle(&mut self) -> Result<(), Finding> {
        self.settle_without(None)
    }

    /// Like [`Self::settle`], after a command that must end the task `replaced`.
    pub(super) fn settle_without(&mut self, replaced: Option<&str>) -> Result<(), Finding> {
        let mut followed = Vec::new();
        let mut replaced = replaced;
        let mut waits_without_advice = Instant::now();
        while let Rest::Waits(why) = self.await_rest(replaced, &followed)? {
            let commands = advice_for_waiting(&why);
            let is_patient = self.action.is_some_and(|action| action.is_patient());
            if self.fault.is_some() && followed.is_empty() && (is_patient || commands.is_empty()) {
                self.count("waits until the host returned");
                self.repair()?;
                (replaced, waits_without_advice) = (None, Instant::now());
            } else if commands.is_empty() {
                if waits_without_advice.elapsed() > LIMIT {
                    return Err(format!("the task waits, and `skep why` names no command that helps:\n{why}"));
                }
            } else {
                let command = &commands[self.action.map_or(0, |action| action.variant() / 4) % commands.len()];
                if followed.contains(command) || followed.len() == MAX_ADVICE {
                    return Err(format!("the advice does not help: skep {}\n{why}", followed.join("; skep ")));
                }
                self.follow(command, &why)?;
                followed.push(command.clone());
                // The advice may be to take the action back.
                replaced = None;
            }
        }
        if followed.iter().any(|command| command.contains("skep.volume.wait")) {
            self.restore_wait_label()?;
        }
        Ok(())
    }

    /// Runs a command that `skep why` has printed.
    fn follow(&mut self, command: &str, why: &str) -> Result<(), Finding> {
        self.count(&format!("advice: {}", command.split(' ').take(2).collect::<Vec<_>>().join(" ")));
        self.losses.is_accepted |= ACCEPTS_LOSS.iter().any(|text| command.contains(text));
        self.losses.may_be_empty |= ACCEPTS_EMPTY.iter().any(|text| command.contains(text));
        let mut run = self.swarm.run_within(self.swarm.present()[0], command, EFFECT_LIMIT);
        // A user at a terminal would answer the question.
        if let Some(flag) = ["--yes", "--force"].into_iter().find(|flag| run.code != 0 && run.err.contains(flag)) {
            run = self.swarm.run(&format!("{command} {flag}"));
        }
        if run.code == 0 {
            return Ok(());
        }
        // The wait may have ended in the meantime.
        let current = self.swarm.query(&format!("why {SERVICE}")).unwrap_or_default();
        crate::that(!advice(&current).contains(&command), format!("the advice fails: skep {command}\n{}{why}", run.err))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advice_is_the_command_at_the_end_of_a_current_line() {
        let why = "db: 0 of 1 tasks running.\n  db.1: waiting for n1\n    To use those: skep volume use a n2\n  \
                   No backup: skep service update --label-add skep.backup=daily db\nLatest errors:\n  failed: skep node ls\n";
        assert_eq!(advice_for_waiting(why), ["volume use a n2"]);
    }
}
