//! The actions of users and the faults that a seed chooses. They name hosts by their role at that time, so a sequence keeps its meaning
//! when steps are left out.

use crate::rng::Rng;

/// Number of common steps in a sequence, and of the [slow or narrow faults](rare_action) among them.
const STEPS: usize = 30;
const RARE_STEPS: usize = 3;

/// How the database is created.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Database {
    /// Without labels.
    Plain,
    /// By a release without stamps. All hosts are upgraded before the first action.
    OfEarlierRelease,
    /// With `skep.volume.wait=2m`.
    WaitsForReboot,
    /// With scheduled backups.
    BackedUp,
    /// With scheduled backups, and a label that accepts an empty start after a minute.
    BackedUpWithShortWait,
    /// With a standby.
    WithStandby,
    /// With a standby. The first volume is a directory of its first host, to which it returns after a failover.
    InDirectory,
}

/// The swarm at the beginning.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Setup {
    /// Number of managers.
    pub managers: usize,
    /// Number of hosts, including the managers.
    pub hosts: usize,
    /// The database.
    pub database: Database,
}

/// A host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Target {
    /// The one with the newest files.
    Holder,
    /// The one with the standby, or else another one.
    Standby,
    /// The one that had the newest files before the holder, or else another one.
    Former,
    /// The one with the leader.
    Leader,
    /// A node other than the holder.
    Other(usize),
}

/// A temporary loss of a host. The first two are planned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outage {
    /// The daemon gets SIGTERM, as in an upgrade. Containers keep running.
    StopDaemon,
    /// The host shuts down.
    Reboot,
    /// The daemon gets SIGKILL. Containers keep running.
    KillDaemon,
    /// The host loses its power.
    PowerLoss,
    /// The host loses its power and all its volumes.
    LoseVolumes,
    /// The disk with the volumes returns errors, while the daemon keeps running.
    FailDisk,
    /// That disk has no room for rows or copies.
    FillDisk,
    /// That disk is so busy that copies take minutes. Containers keep writing.
    SlowDisk,
    /// The host reaches no other one.
    Cut,
    /// The host reaches only the standby.
    CutExceptStandby,
    /// The host does not reach the standby.
    CutFromStandby,
}

/// An action of a user, or a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// Change the image.
    Update,
    /// Switch between the update orders `stop-first` and `start-first`.
    SwitchOrder,
    /// `service rollback`.
    RollBack,
    /// Scale to 0.
    ScaleDown,
    /// Scale to 2 tasks with the same files, as the managers do for a service of `skep up`.
    ScaleUp,
    /// `volume prune --all`.
    Prune(Target),
    /// `service rm`, or `skep up --down`.
    Remove,
    /// Deploy the stack file, which has all earlier changes of the user and one replica.
    Deploy,
    /// Constrain the database to a host.
    Pin(Target),
    /// Exclude a host with a constraint.
    Exclude(Target),
    /// Constrain the database to the nodes with a label that all have at first.
    RequireLabel,
    /// Remove the label from a node.
    RemoveLabel(Target),
    /// Drain a node.
    Drain(Target),
    /// Pause a node.
    Pause(Target),
    /// Remove all constraints, and make all nodes active and labelled.
    Unconstrain,
    /// `node rm --force` for a worker, which then joins as a new node with the same disk.
    RemoveNode(Target),
    /// `volume move --repin --replace`.
    Move(Target),
    /// The same, and its target is lost for a number of seconds as soon as the move has switched.
    MoveAndLose(Target, Outage, u64),
    /// `volume move --cancel`.
    CancelMove,
    /// `volume use`.
    Use(Target),
    /// `volume restore`.
    Restore,
    /// `stack restore`.
    RestoreStack,
    /// `volume rm` for both volumes.
    RemoveVolumes(Target),
    /// Add or remove the standby.
    SwitchStandby,
    /// Add or remove the scheduled backups.
    SwitchBackups,
    /// Create or remove a second service that writes to one of the volumes.
    SwitchSecondService,
    /// Run a job that writes to one of the volumes.
    RunJob,
    /// A container on the holder fails.
    Crash,
    /// Nothing happens for the time between two backups.
    Idle,
    /// A host is lost for a number of seconds.
    Lose(Target, Outage, u64),
    /// The daemons of most managers are killed for a number of seconds.
    LoseQuorum(u64),
    /// All hosts lose their power for a number of seconds, and one of them for 8 more.
    Blackout(Target, u64),
}

/// The time between an action and the next one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Then {
    /// The next action follows after these milliseconds.
    Hurry(u64),
    /// The database has to run. If it waits, the user first waits for the end of all outages.
    Wait,
    /// The database has to run. If it waits, the user follows the advice also during an outage.
    Insist,
}

/// An action with its sequel.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Step {
    /// Identifies the step in the generated sequence.
    pub number: usize,
    /// The action.
    pub action: Action,
    /// Its sequel.
    pub then: Then,
}

fn pick<T: Copy>(rng: &mut Rng, all: &[T]) -> T {
    all[rng.below(all.len())]
}

fn action(rng: &mut Rng) -> Action {
    use Outage::*;
    use Target::*;
    let other = Other(rng.below(4));
    let any = pick(rng, &[Holder, Holder, Holder, Holder, Standby, Former, Leader, other]);
    let elsewhere = pick(rng, &[Standby, Former, other]);
    // Nodes are down after 3 s, leases end after 5 s, and some tasks wait for 2 minutes.
    let seconds = pick(rng, &[1, 4, 4, 8, 8, 20, 20, 45, 200]);
    match rng.below(48) {
        0 | 1 => Action::Update,
        2 => pick(rng, &[Action::SwitchOrder, Action::Crash]),
        3 => Action::RollBack,
        4 | 5 => Action::ScaleDown,
        6 | 7 => Action::Remove,
        8 | 9 => Action::Deploy,
        10 | 11 => Action::Pin(pick(rng, &[Holder, elsewhere])),
        12 => Action::Exclude(any),
        13 => Action::RequireLabel,
        14 => Action::RemoveLabel(any),
        15 | 16 => Action::Drain(any),
        17 => Action::Pause(any),
        18 | 19 => Action::Unconstrain,
        20 => Action::Restore,
        21 => Action::RemoveNode(any),
        22..=24 => Action::Move(elsewhere),
        25 => pick(rng, &[Action::CancelMove, Action::Idle]),
        26 => Action::Use(elsewhere),
        27 => Action::RemoveVolumes(any),
        28 => Action::SwitchStandby,
        29 => Action::SwitchBackups,
        30 => Action::SwitchSecondService,
        31 => Action::RunJob,
        32 => Action::Idle,
        33..=36 => Action::Lose(any, pick(rng, &[StopDaemon, Reboot]), seconds),
        37..=42 => {
            let all = [KillDaemon, PowerLoss, PowerLoss, FailDisk, LoseVolumes, Cut, Cut, CutExceptStandby, CutFromStandby];
            Action::Lose(any, pick(rng, &all), seconds)
        }
        43 => Action::ScaleUp,
        44 | 45 => Action::Prune(any),
        46 => Action::Blackout(any, seconds.min(45)),
        _ => Action::LoseQuorum(seconds.min(45)),
    }
}

/// Returns a fault that must last long, or hit a moment that [`action`] would rarely find.
fn rare_action(rng: &mut Rng) -> Action {
    use Outage::*;
    let elsewhere = pick(rng, &[Target::Standby, Target::Former, Target::Other(0)]);
    let any = pick(rng, &[Target::Holder, Target::Standby, elsewhere]);
    let seconds = pick(rng, &[8, 45, 200, 200]);
    match rng.below(6) {
        0 | 1 => Action::Lose(any, FillDisk, seconds),
        2 | 3 => Action::Lose(any, SlowDisk, seconds),
        4 => Action::MoveAndLose(elsewhere, pick(rng, &[PowerLoss, Cut, FailDisk, LoseVolumes]), seconds),
        _ => Action::RestoreStack,
    }
}

fn sequel(rng: &mut Rng) -> Then {
    let hurry = Then::Hurry(rng.range(0..100) * rng.range(0..120));
    pick(rng, &[hurry, Then::Wait, Then::Wait, Then::Insist])
}

/// Returns the swarm and the steps of a seed.
#[must_use]
pub fn generate(seed: u64) -> (Setup, Vec<Step>) {
    use Database::*;
    let rng = &mut Rng::new(seed ^ 0xda7a);
    let (managers, hosts) = pick(rng, &[(1, 3), (1, 4), (3, 3), (3, 4), (3, 5)]);
    let all = [Plain, OfEarlierRelease, WaitsForReboot, BackedUp, BackedUpWithShortWait, WithStandby, WithStandby, InDirectory];
    let setup = Setup { managers, hosts, database: pick(rng, &all) };
    let mut is_stopped = false;
    let step = |number| {
        let action = if is_stopped && rng.chance(600) { Action::Deploy } else { action(rng) };
        is_stopped = matches!(action, Action::ScaleDown | Action::Remove) || (is_stopped && action != Action::Deploy);
        Step { number, action, then: sequel(rng) }
    };
    let mut steps: Vec<Step> = (0..STEPS).map(step).collect();
    for number in STEPS..STEPS + RARE_STEPS {
        steps.insert(rng.below(steps.len()), Step { number, action: rare_action(rng), then: sequel(rng) });
    }
    (setup, steps)
}
