//! Generated sequences of actions on a database in a swarm of three real hosts: commands of users, faults, and damage to backups.
//!
//! ```text
//! action ──► the task runs ─────────────────────────────► no row is missing, or Skep has reported the loss, or the user accepted it
//!        └─► the task waits ──► run the advice of `skep why` ──► it must run
//! end ─────► restore and compare each backup that was reported as good
//! ```
//!
//! The test uses only the command line, so it also runs against earlier releases (`SKEP_BIN`).

mod action;
mod backups;
mod faults;
mod recovery;
mod settle;
mod swarm;
mod user;

use std::collections::BTreeMap;
use std::path::Path;

pub use self::action::Action;
use self::action::Kind;
use self::backups::Backups;
use self::faults::Fault;
use self::settle::Losses;
use self::swarm::{HOSTS, Swarm};
use crate::rows::{Journal, VOLUMES};

/// Name of the stack, and start of the names of its volumes.
const STACK: &str = "shop";
/// Name of the database's service.
const SERVICE: &str = "shop_db";

/// A broken promise, or a step of the test that has failed.
type Finding = String;

/// The result of an action.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Done,
    /// Skep has refused it, or it does not apply to the present state.
    Skipped,
}

/// The result of a sequence.
#[derive(Debug, Default)]
pub struct Report {
    /// The actions that were begun.
    pub actions: Vec<Action>,
    /// How often something has happened: each kind of action, advice that was followed, restored backups.
    pub counts: BTreeMap<String, usize>,
    /// The broken promise that ended the sequence.
    pub finding: Option<String>,
    /// All commands with their output, and the starts of tasks.
    pub transcript: String,
    /// The log of each host's daemon.
    pub logs: Vec<(&'static str, String)>,
}

/// The state of a running sequence.
struct Sequence {
    swarm: Swarm,
    journal: Journal,
    /// The labels of the service, which each deploy writes to the Compose file.
    labels: BTreeMap<&'static str, String>,
    /// The first volume is a directory of the project.
    has_directory: bool,
    /// Names of the volumes.
    volumes: [String; 2],
    /// The host that has failed. There is at most one, so that the managers keep their quorum.
    fault: Option<(&'static str, Fault)>,
    /// The action in progress. `None` during the first deploy.
    action: Option<Action>,
    losses: Losses,
    backups: Backups,
    counts: BTreeMap<String, usize>,
}

/// Runs actions on new hosts, until the first finding. The lowest two bits of `seed` select the first labels of the service,
/// and the next one whether a volume is a directory. With the program of the `previous` release, every fifth sequence begins with an
/// upgrade.
///
/// # Panics
/// If the hosts cannot be created.
#[must_use]
pub fn run(seed: u64, actions: &[Action], previous: Option<&Path>) -> Report {
    let previous = if seed.is_multiple_of(5) { previous } else { None };
    let swarm = Swarm::start(previous);
    let mut sequence = Sequence {
        journal: Journal::create(&swarm.dir().join("journal")),
        swarm,
        labels: user::first_labels(seed),
        has_directory: seed & 4 == 4,
        volumes: VOLUMES.map(|volume| format!("{STACK}_{volume}")),
        fault: None,
        action: None,
        losses: Losses::default(),
        backups: Backups::default(),
        counts: BTreeMap::new(),
    };
    let mut begun = Vec::new();
    let mut steps = || {
        sequence.begin()?;
        if previous.is_some() {
            sequence.upgrade()?;
        }
        for action in actions {
            begun.push(*action);
            sequence.step(*action)?;
        }
        sequence.end()
    };
    // The functions of the hosts panic if a daemon does not start.
    let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(&mut steps))
        .unwrap_or_else(|cause| Err(cause.downcast_ref::<String>().cloned().unwrap_or_else(|| "the test panicked".to_owned())));
    if result.is_err() {
        for line in
            [&format!("why {SERVICE}"), &format!("service ps --no-trunc {SERVICE}"), "volume ls --swarm --all", "node ls"]
        {
            let _ = sequence.swarm.run(line);
        }
    }
    Report {
        actions: begun,
        counts: sequence.counts,
        finding: result.err(),
        transcript: sequence.swarm.transcript(),
        logs: HOSTS.map(|host| (host, sequence.swarm.bed.log(host))).into(),
    }
}

impl Sequence {
    fn count(&mut self, what: &str) {
        *self.counts.entry(what.to_owned()).or_default() += 1;
    }

    fn begin(&mut self) -> Result<(), Finding> {
        self.prepare_backups()?;
        for host in HOSTS {
            self.swarm.must(&format!("node update --label-add db=1 {host}"))?;
        }
        self.deploy()?;
        let service = swarm::until("the service", || self.swarm.service())?;
        let mounts = service["Spec"]["TaskTemplate"]["ContainerSpec"]["Mounts"].as_array().into_iter().flatten();
        let first =
            mounts.filter(|mount| mount["Type"] == "volume").find(|mount| mount["Target"] == format!("/{}", VOLUMES[0]));
        first
            .and_then(|mount| mount["Source"].as_str())
            .ok_or("the first mount is no volume")?
            .clone_into(&mut self.volumes[0]);
        self.settle()?;
        self.await_standby()
    }

    fn step(&mut self, action: Action) -> Result<(), Finding> {
        self.swarm.note(&format!("==== {action}"));
        // Starts between two actions belong to the earlier one.
        self.check_rows()?;
        self.action = Some(action);
        self.losses.begin_action();
        let outcome = self.perform(action)?;
        self.settle()?;
        let skipped = if outcome == Outcome::Skipped { " (skipped)" } else { "" };
        self.count(&format!("{}{skipped}", action.kind.name()));
        Ok(())
    }

    fn perform(&mut self, action: Action) -> Result<Outcome, Finding> {
        match action.kind {
            Kind::Update => self.update(action),
            Kind::Rollback => self.roll_back(action),
            Kind::StackRollback => self.roll_back_stack(),
            Kind::ScaleToZero => self.scale_to_zero(action),
            Kind::Recreate => self.recreate(action, &format!("service rm {SERVICE}")),
            Kind::DownAndUp => self.recreate(action, "up --down"),
            Kind::Deploy => self.deploy().map(|()| Outcome::Done),
            Kind::Constraint => self.constrain(action),
            Kind::NodeLabel => self.remove_node_label(),
            Kind::Drain => self.drain(action),
            Kind::Move => self.move_volumes(action),
            Kind::UseOtherFiles => self.use_other_files(),
            Kind::Prune => self.prune(),
            Kind::Standby => self.toggle_standby(action),
            Kind::SecondService => self.toggle_reader(user::READER, "", "read"),
            Kind::Job => self.toggle_reader(user::JOB, "--mode replicated-job", "read once"),
            Kind::Backup => self.back_up(action),
            Kind::ScheduledBackup => self.back_up_on_schedule(),
            Kind::Restore => self.restore(),
            Kind::DamageStore => self.damage_store(action),
            Kind::RestartDaemon => self.restart_daemon(action),
            Kind::StopDaemon => self.fail(action, Fault::StoppedDaemon),
            Kind::PowerLoss | Kind::LoseLeader => self.fail(action, Fault::PowerLoss),
            Kind::Cut => self.fail(action, Fault::Cut),
            Kind::KillDaemon => self.fail(action, Fault::KilledDaemon),
            Kind::LoseQuorum => self.lose_quorum(action),
            Kind::EmptyVolumes => self.empty_volumes(action),
            Kind::LateMount => self.mount_late(),
            Kind::ReplaceHost => self.replace_host(action),
            Kind::Rejoin => self.rejoin(action),
            Kind::SwarmRestore => self.restore_swarm(action),
            Kind::Recover => self.recover(action),
            Kind::Repair => self.repair(),
        }
    }

    /// Lets a last task read the volumes with all hosts present, and restores the backups.
    fn end(&mut self) -> Result<(), Finding> {
        for action in ["repair", "update"] {
            self.step(action.parse()?)?;
        }
        self.swarm.note("==== restore all backups");
        self.check_backups()
    }
}
