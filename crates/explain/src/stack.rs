//! The texts for the plan of a stack.

use skep_options::{SCALE_MAX, SCALE_MIN};
use skep_types::stack_plan::{Notice, Protection, Question, ServiceAction};

/// Describes a loss of the service with this name.
#[must_use]
pub fn question(name: &str, question: &Question) -> String {
    match question {
        Question::Removed => format!("{name} is no longer in the file and will be removed"),
        Question::OtherMode => format!("{name} stops, and is created again with another mode"),
        Question::StopsMigration => format!("{name} is still running, and will be stopped before its end"),
        Question::Unprotected(protection) => {
            let effect = match protection {
                Protection::Login => "it will need no login",
                Protection::AllowedAddresses => "it will answer all addresses",
                Protection::Backups => "it will get no further backups",
                Protection::Standby => "it will have no standby",
            };
            format!("{name}: the file does not have its label {}, so {effect}", skep_plan::stack::label_of(*protection))
        }
        Question::NamedVolume(target) => format!("{name}: {target} starts empty, because its volume has no name yet"),
        Question::NamedImageVolume(path) => format!("{name}: {path} starts empty, because the image's volume has no name yet"),
        Question::OtherFiles { target, old, new } if new.is_empty() => {
            format!("{name}: {target} starts empty in a volume without a name, and no longer has the files of {old}")
        }
        Question::OtherFiles { target, old, new } => {
            format!("{name}: {target} will have the files of {new}, and no longer those of {old}")
        }
        Question::VolumeOptions(volume) => format!(
            "{name}: the volume {volume} keeps its driver_opts on nodes that have it: for the new ones, give it another name"
        ),
    }
}

/// Describes why the service with this name does not get its requested state.
#[must_use]
pub fn notice(name: &str, notice: Notice) -> String {
    match notice {
        Notice::Scaled { replicas, requested } => format!(
            "{name} has {replicas} replicas, not {requested}: its load determines the number ({SCALE_MAX}). To prepare for more load, \
             raise {SCALE_MIN}"
        ),
        Notice::AddedLater => {
            format!("service {name} was added later and stays: `stack rollback --prune` or `service rm` removes it")
        }
        Notice::Migration => format!("job {name} does not run again, and its changes to data are not undone"),
        Notice::Unknown => format!("service {name} is not changed, because its settings at that time are no longer known"),
    }
}

/// Returns the reason why an unchanged service gets new tasks.
#[must_use]
pub fn restart(action: &ServiceAction) -> Option<String> {
    match action {
        ServiceAction::Retry => Some("runs again, because it has failed".to_owned()),
        ServiceAction::RestartWith(other) => Some(format!("restarts with {other}")),
        ServiceAction::Keep | ServiceAction::Create | ServiceAction::Update | ServiceAction::Replace => None,
    }
}
