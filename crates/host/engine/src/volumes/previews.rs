//! Volumes of previews: each node deletes them a day after their last container is gone, without a message from a manager.
//!
//! Only hours count in which the daemon runs, not the time of day. So a wrong clock deletes nothing, and a node that was off keeps the files
//! for up to a day after its return.

use std::sync::Weak;
use std::time::Duration;

use super::VolumeStore;
use crate::Engine;
use crate::files::{read_json, write_json};

/// Interval at which volumes without containers are counted.
const HOUR: Duration = Duration::from_secs(3600);
/// Number of hours without a container after which a volume is deleted.
const KEEP: u32 = 24;
/// Name of the file with the number of hours for which no container has used the volume.
const UNUSED: &str = "unused";

impl VolumeStore {
    /// Counts another hour for the volumes of previews that no container uses. Returns those to delete.
    fn count_unused(&self, is_used: impl Fn(&str) -> bool) -> Vec<String> {
        let mut over = Vec::new();
        for volume in self.list().into_iter().filter(|volume| volume.preview().is_some()) {
            let file = self.root.join(&volume.name).join(UNUSED);
            let former = read_json::<u32>(&file).unwrap_or(0);
            let hours = if is_used(&volume.name) { 0 } else { former.saturating_add(1) };
            if hours != former
                && let Err(error) = write_json(&file, &hours, false)
            {
                tracing::warn!(volume = volume.name, %error, "volumes: the unused hours of a preview's volume were not stored");
            }
            if hours >= KEEP {
                over.push(volume.name);
            }
        }
        over
    }
}

impl Engine {
    /// Deletes the volumes of previews in time.
    pub(crate) async fn expire_previews(engine: Weak<Self>) {
        loop {
            tokio::time::sleep(HOUR).await;
            let Some(engine) = engine.upgrade() else { return };
            for name in engine.volumes.count_unused(|name| !engine.volume_users(name).is_empty()) {
                let users = engine.volume_users(&name);
                match engine.remove_volume(&name, true, &users).await {
                    Ok(()) => tracing::info!(volume = name, "volumes: deleted a preview's volume that was unused for a day"),
                    Err(error) => {
                        tracing::warn!(volume = name, %error, "volumes: a preview's volume was not deleted; trying again in an hour");
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::super::VolumeParameters;
    use super::*;

    #[test]
    fn only_unused_volumes_of_previews_are_deleted_after_a_day() {
        let root = tempfile::tempdir().expect("a directory");
        let open = || VolumeStore::open(root.path()).expect("opened");
        for (name, label) in
            [("preview", Some("com.skep.preview")), ("labelled", Some("com.docker.stack.namespace")), ("plain", None)]
        {
            let labels = label.map(|label| (label.to_owned(), "shop-pr-1".to_owned())).into_iter().collect();
            open().create(VolumeParameters { name: name.to_owned(), labels, ..VolumeParameters::default() }).expect("created");
        }
        let is_used = Cell::new(false);
        // The daemon restarts every hour.
        let hours = |count: u32| (0..count).map(|_| open().count_unused(|_| is_used.get())).collect::<Vec<_>>().concat();
        assert!(hours(23).is_empty());
        is_used.set(true);
        assert!(hours(30).is_empty());
        is_used.set(false);
        assert!(hours(23).is_empty(), "the day begins again");
        assert_eq!(hours(1), ["preview"]);
    }
}
