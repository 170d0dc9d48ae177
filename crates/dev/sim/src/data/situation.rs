//! Describes the records, files and tasks of a sequence for `--verbose`. The actions alone do not explain a violation.

use std::collections::BTreeSet;

use skep_state::Store;
use skep_types::object::Task;

use super::VOLUMES;

/// The lines that were true at the previous tick.
#[derive(Debug, Default)]
pub(super) struct Situation(BTreeSet<String>);

impl Situation {
    /// Logs what has changed.
    pub(super) fn log(&mut self, store: &Store) {
        if !tracing::enabled!(tracing::Level::DEBUG) {
            return;
        }
        let mut lines: BTreeSet<String> = store.tasks().map(|task| describe(store, task)).collect();
        for name in VOLUMES {
            lines.extend(store.volume(name).map(|record| {
                format!("record on {}: {:?}, {} apart", store.node_name(record.holder), record.claim, record.apart.len())
            }));
            let reports = store.nodes_with_volume(name);
            lines.extend(reports.map(|(node, volume)| format!("{name} on {}: {volume:?}", store.node_name(node.id))));
        }
        lines.extend(store.sets().map(|set| format!("set {:?}: {:?}, {:?}", set.volumes, set.standby, set.volume_move)));
        lines.difference(&self.0).for_each(|line| tracing::debug!("sim: {line}"));
        self.0 = lines;
    }
}

fn describe(store: &Store, task: &Task) -> String {
    let node = task.node.map(|node| store.node_name(node));
    let state = task.status.state;
    let error = &task.status.err;
    let remedies = task.remedies();
    format!("{} on {node:?}: {state:?}, desired {:?}, {error:?} {remedies:?}", task.container_name(), task.desired)
}
