//! The actions of a sequence, and their choice by a seed.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

/// Number of variants of each action. It is a multiple of 2, 3 and 4, so that all choices are equally likely.
const VARIANTS: u8 = 24;

/// A kind of action.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Update,
    Rollback,
    StackRollback,
    ScaleToZero,
    Recreate,
    DownAndUp,
    Deploy,
    Constraint,
    NodeLabel,
    Drain,
    Move,
    UseOtherFiles,
    Prune,
    Standby,
    SecondService,
    Job,
    Backup,
    ScheduledBackup,
    Restore,
    DamageStore,
    RestartDaemon,
    StopDaemon,
    PowerLoss,
    Cut,
    KillDaemon,
    LoseLeader,
    LoseQuorum,
    EmptyVolumes,
    LateMount,
    ReplaceHost,
    Rejoin,
    SwarmRestore,
    Recover,
    Repair,
}

/// Each kind with its name and its relative frequency. Slow actions are rare.
const KINDS: [(Kind, &str, usize); 34] = [
    (Kind::Update, "update", 3),
    (Kind::Rollback, "rollback", 2),
    (Kind::StackRollback, "stack-rollback", 2),
    (Kind::ScaleToZero, "scale-to-zero", 3),
    (Kind::Recreate, "recreate", 4),
    (Kind::DownAndUp, "down-and-up", 4),
    (Kind::Deploy, "deploy", 2),
    (Kind::Constraint, "constraint", 3),
    (Kind::NodeLabel, "node-label", 3),
    (Kind::Drain, "drain", 3),
    (Kind::Move, "move", 5),
    (Kind::UseOtherFiles, "use-other-files", 2),
    (Kind::Prune, "prune", 2),
    (Kind::Standby, "standby", 4),
    (Kind::SecondService, "second-service", 2),
    (Kind::Job, "job", 2),
    (Kind::Backup, "backup", 6),
    (Kind::ScheduledBackup, "scheduled-backup", 2),
    (Kind::Restore, "restore", 3),
    (Kind::DamageStore, "damage-store", 2),
    (Kind::RestartDaemon, "restart-daemon", 3),
    (Kind::StopDaemon, "stop-daemon", 2),
    (Kind::PowerLoss, "power-loss", 3),
    (Kind::Cut, "cut", 2),
    (Kind::KillDaemon, "kill-daemon", 2),
    (Kind::LoseLeader, "lose-leader", 1),
    (Kind::LoseQuorum, "lose-quorum", 1),
    (Kind::EmptyVolumes, "empty-volumes", 1),
    (Kind::LateMount, "late-mount", 3),
    (Kind::ReplaceHost, "replace-host", 1),
    (Kind::Rejoin, "rejoin", 3),
    (Kind::SwarmRestore, "swarm-restore", 2),
    (Kind::Recover, "recover", 2),
    (Kind::Repair, "repair", 3),
];

impl Kind {
    pub(super) fn name(self) -> &'static str {
        KINDS.iter().find(|(kind, ..)| *kind == self).map_or("", |(_, name, _)| name)
    }

    /// True for an unplanned action, so that a failover may lose the rows that Skep reports as missing.
    pub(super) fn is_fault(self) -> bool {
        use Kind::{Cut, EmptyVolumes, KillDaemon, LateMount, LoseLeader, LoseQuorum, PowerLoss, ReplaceHost};
        matches!(self, PowerLoss | Cut | KillDaemon | LoseLeader | LoseQuorum | EmptyVolumes | LateMount | ReplaceHost)
            || matches!(self, Self::Rejoin | Self::SwarmRestore)
    }
}

/// An action, written as `move:7`. The number selects its variant, such as the target of a move.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Action {
    pub(super) kind: Kind,
    variant: u8,
}

impl Action {
    /// Returns the actions of a seed. A longer sequence begins with the actions of a shorter one.
    #[must_use]
    pub fn generate(seed: u64, length: usize) -> Vec<Self> {
        let kinds: Vec<Kind> = KINDS.iter().flat_map(|(kind, _, weight)| std::iter::repeat_n(*kind, *weight)).collect();
        let mut random = StdRng::seed_from_u64(seed);
        let action = |_| Self { kind: kinds[random.random_range(0..kinds.len())], variant: random.random_range(0..VARIANTS) };
        (0..length).map(action).collect()
    }

    /// Returns one of 2, 3 or 4 choices.
    pub(super) fn choice(self, count: u8) -> usize {
        usize::from(self.variant % count)
    }

    /// Returns the number of the variant.
    pub(super) fn variant(self) -> usize {
        usize::from(self.variant)
    }

    /// True if the user waits for a failed host instead of following the advice to give up its files.
    pub(super) fn is_patient(self) -> bool {
        self.variant >= VARIANTS / 2
    }
}

impl std::fmt::Display for Action {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}", self.kind.name(), self.variant)
    }
}

impl std::str::FromStr for Action {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, variant) = text.split_once(':').unwrap_or((text, "0"));
        let kind = KINDS.iter().find(|(_, known, _)| *known == name).map(|(kind, ..)| *kind);
        match (kind, variant.parse()) {
            (Some(kind), Ok(variant @ 0..VARIANTS)) => Ok(Self { kind, variant }),
            _ => {
                let names = KINDS.map(|(_, name, _)| name).join(", ");
                Err(format!("invalid action {text:?}: use NAME:VARIANT, with a number below {VARIANTS} and one of {names}"))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeds_reach_every_kind_and_actions_can_be_typed_again() {
        let actions = Action::generate(1, 1000);
        assert_eq!(actions[..30], Action::generate(1, 30));
        assert!(KINDS.iter().all(|(kind, ..)| actions.iter().any(|action| action.kind == *kind)));
        assert!(actions.iter().all(|action| action.to_string().parse() == Ok(*action)));
        assert!("move:24".parse::<Action>().is_err() && "fly".parse::<Action>().is_err());
    }
}
