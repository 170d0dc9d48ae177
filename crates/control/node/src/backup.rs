//! Backups of a swarm: the managers' replicated state in one file. It is encrypted only with a key that the user has, because it must
//! outlive all managers.

use std::cmp::Ordering;
use std::sync::Weak;
use std::time::Duration;

use skep_manager::{Manager, ManagerConfig, check_log, dump_for_previous, stored_tables};
use skep_pki::{BackupHead, UnlockKey, read_backup, write_backup};
use skep_types::ClusterId;
use skep_types::clock::Clock;
use skep_types::control::{Code, ControlError};
use skep_types::migrations::compare_version;
use skep_wire::SystemClock;

use crate::error::{internal, invalid};
use crate::files::NodeFiles;
use crate::keys::Keys;
use crate::node::NodeContext;

/// Age at which the backup of an upgrade is deleted. It has secrets that the swarm may have removed since, and outlives the membership.
const UPGRADE_BACKUP_AGE: Duration = Duration::from_secs(30 * 24 * 3600);
/// Interval between two checks of that age.
const CHECK_AGE: Duration = Duration::from_secs(3600);

pub(crate) async fn make(manager: &Manager, given: &str) -> Result<Vec<u8>, ControlError> {
    let content = manager.dump().await?;
    let store = manager.store();
    let cluster = store.cluster().ok_or_else(|| internal("create backup", "the swarm is not set up yet"))?;
    let kek = choose_key([given, &cluster.unlock_key, &manager.stacks_key().unwrap_or_default()])?;
    Ok(encode(head(cluster.id, env!("CARGO_PKG_VERSION")), &content, Some(&kek)))
}

/// Returns the first key that is not empty.
fn choose_key(keys: [&str; 3]) -> Result<UnlockKey, ControlError> {
    match keys.into_iter().find(|key| !key.is_empty()) {
        Some(key) => UnlockKey::for_backup(key).map_err(invalid),
        None => Err(invalid(
            "back up the swarm: there is no key to encrypt its secrets: add --key FILE, which is written if it does not exist, or run \
             skep protect --to first",
        )),
    }
}

fn head(cluster: ClusterId, version: &str) -> BackupHead {
    BackupHead {
        time: SystemClock.now().rfc3339(),
        cluster: cluster.to_string(),
        version: version.to_owned(),
        sealed: false,
        length: 0,
        sha256: String::new(),
    }
}

fn encode(head: BackupHead, content: &[u8], kek: Option<&UnlockKey>) -> Vec<u8> {
    write_backup(head, content, kek, (&SystemClock as &dyn Clock).random())
}

/// Saves the state that an earlier release has left, before this version changes it. That release must be able to restore the file: it is
/// the only way back. So the manager must not start after an error.
pub(crate) async fn save_before_upgrade(files: &NodeFiles, config: &ManagerConfig, keys: &Keys) -> Result<(), ControlError> {
    // A host that is entering a swarm, or is being promoted, has no earlier state.
    if files.has_current_log() || !files.is_member() || check_log(config).is_err() {
        return Ok(());
    }
    let (files, config, kek) = (files.clone(), config.clone(), keys.unlock_key().cloned());
    let saved = tokio::task::spawn_blocking(move || save_stored(&files, &config, kek.as_ref()));
    saved.await.map_err(|e| internal("back up the swarm before the upgrade", e))?
}

fn save_stored(files: &NodeFiles, config: &ManagerConfig, kek: Option<&UnlockKey>) -> Result<(), ControlError> {
    let store = stored_tables(config).map_err(|e| ControlError::new(Code::Internal, e.to_string()))?;
    let (Some(cluster), Some(node)) = (store.cluster(), store.node(config.node)) else { return Ok(()) };
    let former = node.description.engine_version.as_str();
    // Upgraded tables must not replace the backup, even if the mark of the log is lost.
    if compare_version(former) != Some(Ordering::Less) {
        return Ok(());
    }
    let path = files.upgrade_backup();
    let save = || {
        let content = dump_for_previous(&store, SystemClock.now()).map_err(std::io::Error::other)?;
        files.save_upgrade_backup(&encode(head(cluster.id, former), &content, kek))?;
        // The tables name the former version until the node has reported, but the leader changes them before that.
        files.mark_log_as_current()
    };
    save().map_err(|e| {
        let advice = "The state of the swarm is unchanged. Make room on the disk or repair it, and restart the daemon";
        internal("back up the swarm before the upgrade", format!("write {}: {e}. {advice}", path.display()))
    })?;
    tracing::info!(from = former, file = %path.display(), "swarm: saved the state from before the upgrade");
    Ok(())
}

/// Deletes the backup of an upgrade when it is too old, also on a host that has left its swarm.
pub(crate) async fn expire(shared: Weak<NodeContext>) {
    while let Some(files) = shared.upgrade().map(|shared| shared.files.clone()) {
        let path = files.upgrade_backup();
        let age = path.metadata().and_then(|file| file.modified()).ok().and_then(|written| written.elapsed().ok());
        if age.is_some_and(|age| age > UPGRADE_BACKUP_AGE) {
            match files.remove_upgrade_backup() {
                Ok(()) => tracing::info!(file = %path.display(), "swarm: deleted the expired backup of the last upgrade"),
                Err(error) => {
                    tracing::warn!(file = %path.display(), %error, "swarm: cannot delete the expired backup of the last upgrade")
                }
            }
        }
        tokio::time::sleep(CHECK_AGE).await;
    }
}

/// Must be called before `new` keys replace the stored ones, so that the backup of the upgrade is never easier to read than the log.
pub(crate) fn follow_keys(files: &NodeFiles, old: &Keys, new: &Keys) -> Result<(), ControlError> {
    let path = files.upgrade_backup();
    let failed = |e| internal(&format!("protect {}", path.display()), e);
    if new.is_of_worker() {
        return files.remove_upgrade_backup().map_err(failed);
    }
    if old.unlock_key() == new.unlock_key() {
        return Ok(());
    }
    let bytes = match std::fs::read(&path) {
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => return Ok(()),
        result => result.map_err(failed)?,
    };
    // After an interrupted attempt, the file already has the new key.
    let Ok((head, content)) = read_backup(&bytes, old.unlock_key()) else { return Ok(()) };
    files.save_upgrade_backup(&encode(head, &content, new.unlock_key())).map_err(failed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn swarm_is_never_saved_without_a_key() {
        let [first, second] = ["1", "2"].map(|digit| digit.repeat(32));
        assert_eq!(choose_key(["", &first, &second]).ok(), UnlockKey::for_backup(&first).ok());
        assert!(choose_key([""; 3]).is_err_and(|error| error.message.contains("add --key FILE")));
    }
}
