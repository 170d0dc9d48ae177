//! Texts about the backup of a swarm's stacks, and about their recovery.

use skep_types::recovery::Difference;

/// Describes a way in which the recovered swarm differs from the one in the backup. `name` is that of the object.
#[must_use]
pub fn difference(name: &str, difference: &Difference) -> String {
    match difference {
        Difference::Empty => format!("{name} has no backups, and starts empty"),
        Difference::OnlyDumps(dumps) => {
            format!(
                "{name} starts empty. If its service has made a dump, load that from skep volume restore {dumps} --to DIRECTORY"
            )
        }
        Difference::Stopped(volume) => format!("{name} stays stopped, because it would run without the files of {volume}"),
        Difference::OtherFiles(node) => format!(
            "{name} keeps the files that it has on {node}, and gets none from its backups. If they are old or from a rehearsal, remove them first with skep volume rm {name}"
        ),
        Difference::Constraint(constraint) => {
            format!("{name} runs without its constraint {constraint}, which no node for it meets")
        }
        Difference::Path(path) => format!("{name} needs {path}, which has no backups. It starts when its node has this path"),
        Difference::OtherContent(kind) => format!("the {} {name} exists, and keeps its other content", kind.as_str()),
        Difference::Unconfined(network) => {
            format!("{name} is left out of the rehearsal, because it could reach other systems through the network {network}")
        }
        Difference::NoStack => format!("{name} does not come back, because it belongs to no stack"),
        Difference::NotChosen => format!("{name} does not come back now. To get it later, run skep recover --replace {name}"),
    }
}
