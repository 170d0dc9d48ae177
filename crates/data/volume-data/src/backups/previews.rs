//! Volumes of previews and proofs that start from the backups of others.

use std::io::{self, ErrorKind};

use skep_engine::Engine;
use skep_engine::error::{Code, Result};
use skep_engine::volumes::{VolumeParameters, check_name};
use skep_types::container::TASK_LABEL;
use skep_types::history::STACK_LABEL;
use skep_types::host::RESERVE;
use skep_types::moving::OrderState;
use skep_types::stored_backup::{CopyOrder, StoredBackup};
use skep_types::volume::PREVIEW_LABEL;

use super::restore::{Download, new_id};

/// Memory in bytes that a proof leaves free.
const SPARE_MEMORY: u64 = 128 << 20;

impl Download {
    /// Fails unless this host could run the containers of the volumes a second time.
    fn require_memory(&self) -> io::Result<()> {
        let load = self.runtime.block_on(self.engine.load_now()).map_err(io::Error::other)?;
        let users = self.names.iter().flat_map(|name| self.engine.volume_users(name));
        let tasks = users.filter_map(|id| self.engine.find(&id).ok()?.info().config.labels.get(TASK_LABEL).cloned());
        let tasks = std::collections::BTreeSet::from_iter(tasks);
        let needed = SPARE_MEMORY + tasks.iter().filter_map(|task| Some(load.containers.get(task)?.memory)).sum::<u64>();
        let free = self.engine.facts().memory.saturating_sub(load.host.memory);
        if free >= needed {
            return Ok(());
        }
        let [needed, free] = [needed, free].map(|bytes| bytes / 1_000_000);
        Err(io::Error::new(ErrorKind::OutOfMemory, format!("its services need {needed} MB of memory, and {free} MB are free")))
    }

    /// Creates the copies, or none of them. Blocks.
    pub(super) fn to_copies(&self, order: &CopyOrder) -> io::Result<Vec<StoredBackup>> {
        let (volumes, id) = (&self.engine.volumes, new_id()?);
        let invalid = |text| io::Error::new(ErrorKind::InvalidInput, text);
        let name_of = |name: &String| order.names.get(name).ok_or_else(|| invalid(format!("the copy of {name} has no name")));
        let copies = self.names.iter().map(name_of).collect::<io::Result<Vec<_>>>()?;
        for copy in &copies {
            check_name(copy).map_err(|error| invalid(error.message))?;
            if volumes.get(copy).is_ok() {
                return Err(invalid(format!("the volume {copy} exists: remove it with skep preview rm {}", order.preview)));
            }
        }
        if order.is_proof {
            self.require_memory()?;
        }
        let copy = |((name, copy), moment): ((&String, &&String), &super::history::Moment)| {
            let mut tree = moment.repository.tree(&moment.backup)?;
            if !order.is_proof {
                self.offer_own_files(name, &mut tree);
            }
            // The services of this host go on writing, and a copy can wait.
            self.require_space(&tree, RESERVE.max(tree.space() / 4))?;
            let built = self.build(name, moment, (tree, None), &volumes.received(id, copy));
            // This marks the damaged packs, so that the next backup does not use them. A proof has no earlier backup to choose.
            if order.is_proof
                && built.as_ref().is_err_and(skep_backup::is_damage)
                && let Ok((checked, _)) = moment.repository.check(&self.counters)
                && let Some(own) = checked.iter().rfind(|one| one.backup.time == moment.backup.time && !one.losses.is_empty())
            {
                let text = format!("the backup of {name} is damaged: {}", own.losses.describe(super::NAMED));
                return Err(io::Error::new(ErrorKind::InvalidData, text));
            }
            built.map(|()| moment.stored(name))
        };
        let install = |copy: &&String| {
            let labels = [PREVIEW_LABEL, STACK_LABEL].map(|label| (label.to_owned(), order.preview.clone())).into();
            volumes.create(VolumeParameters { name: (*copy).clone(), labels, ..VolumeParameters::default() })?;
            volumes.install(id, copy)
        };
        let built = self.chosen().and_then(|chosen| self.names.iter().zip(&copies).zip(&chosen).map(copy).collect());
        let installed =
            built.and_then(|backups| copies.iter().try_for_each(install).map(|()| backups).map_err(io::Error::other));
        let removed = volumes.forget_received(id).map_err(io::Error::other);
        installed.and_then(|backups| removed.map(|()| backups))
    }
}

/// Removes the volumes of a preview that no container has.
///
/// # Errors
/// The disk reports an error.
pub(crate) async fn end_preview(engine: &Engine, stack: &String) -> Result<OrderState> {
    let mut state = OrderState::Complete;
    for volume in engine.volumes.list().iter().filter(|volume| volume.preview() == Some(stack)) {
        match engine.remove_volume(&volume.name, true, &engine.volume_users(&volume.name)).await {
            Err(error) if error.code == Code::Conflict => state = OrderState::Working,
            removed => removed?,
        }
    }
    Ok(state)
}
