//! Locked managers: decrypting the keys with the unlock key, and encrypting them again when the swarm's unlock key
//! changes. A manager learns about changes from its replicated state.

use std::sync::{Arc, Weak};
use std::time::Duration;

use skep_manager::Manager;
use skep_pki::UnlockKey;
use skep_types::control::{ControlError, LocalState};
use skep_types::object::Cluster;
use tokio::sync::MutexGuard;

use crate::error::{internal, invalid, no_manager_inactive, no_manager_worker, not_locked, wrong_unlock_key};
use crate::node::NodeContext;
use crate::resume::{Obstacle, renew_alone, resume};
use crate::running::RunningNode;

/// Delay before writing the keys is retried.
const RETRY: Duration = Duration::from_secs(1);
/// Minimum time between two checks. Otherwise, each transaction would wake a thread of the daemon.
const GATHER: Duration = Duration::from_millis(10);

pub(crate) async fn unlock(shared: &Arc<NodeContext>, key: &str) -> Result<(), ControlError> {
    let view = shared.view();
    match view.state {
        LocalState::Locked => {}
        LocalState::Inactive => return Err(no_manager_inactive()),
        _ if view.manager.is_none() && view.role == skep_types::spec::Role::Worker => return Err(no_manager_worker()),
        _ => return Err(not_locked()),
    }
    let key = UnlockKey::parse(key).map_err(invalid)?;
    let disk = shared.files.load().map_err(|e| internal("read swarm state", e))?;
    let disk = disk.ok_or_else(no_manager_inactive)?;
    match resume(shared, disk, Some(&key)).await {
        Ok(()) => Ok(()),
        Err(Obstacle::WrongKey | Obstacle::Locked) => Err(wrong_unlock_key()),
        // The host was off for longer than its certificate was valid. The unlock key authorises a renewal.
        Err(Obstacle::Expired) => renew_alone(shared, Some(&key)).await,
        Err(Obstacle::Failed(e)) => Err(internal("swarm component could not be started", e)),
    }
}

/// Encrypts this manager's keys as the swarm requires, until the manager stops.
pub(crate) fn follow(shared: &Arc<NodeContext>, manager: &Arc<Manager>) {
    let (shared, weak): (Weak<NodeContext>, Weak<Manager>) = (Arc::downgrade(shared), Arc::downgrade(manager));
    let mut changed = manager.watch();
    tokio::spawn(async move {
        let mut seen = None;
        loop {
            let pause = match step(&shared, &weak, &mut seen).await {
                None => return,
                Some(Ok(())) => None,
                Some(Err(e)) => {
                    seen = None;
                    tracing::error!(error = %e, "swarm: cannot encrypt the keys of this manager, retrying");
                    Some(RETRY)
                }
            };
            match pause {
                Some(pause) => tokio::time::sleep(pause).await,
                None => {
                    tokio::time::sleep(GATHER).await;
                    if changed.changed().await.is_err() {
                        return;
                    }
                }
            }
        }
    });
}

/// Checks the cluster object once. Returns `None` if the manager has stopped. `seen` is the last version that was
/// processed.
async fn step(
    shared: &Weak<NodeContext>,
    manager: &Weak<Manager>,
    seen: &mut Option<skep_types::object::Version>,
) -> Option<Result<(), ControlError>> {
    let (shared, manager) = shared.upgrade().zip(manager.upgrade())?;
    let store = manager.store();
    let Some(c) = store.cluster().filter(|c| *seen != Some(c.meta.version)) else { return Some(Ok(())) };
    let slot = shared.running.lock().await;
    let Some(r) = slot.as_ref() else { return Some(Ok(())) };
    if !r.manager.as_ref().is_some_and(|p| Arc::ptr_eq(&p.manager, &manager)) {
        // The manager has not been registered yet, or it is being replaced.
        return Some(Ok(()));
    }
    *seen = Some(c.meta.version);
    Some(reseal(&shared, &manager, slot, c).await)
}

/// Encrypts the keys with the cluster's unlock key, creates a new key for the raft log, and encrypts the log with it.
async fn reseal(
    shared: &NodeContext,
    manager: &Manager,
    mut slot: MutexGuard<'_, Option<RunningNode>>,
    c: &Cluster,
) -> Result<(), ControlError> {
    let Some(r) = slot.as_mut() else { return Ok(()) };
    if let Some(keys) = r.keys.resealed(&c.unlock_key, c.meta.version)? {
        crate::backup::follow_keys(&shared.files, &r.keys, &keys)?;
        keys.save(&shared.files)?;
        r.keys = keys;
        tracing::info!(locked = !c.unlock_key.is_empty(), "swarm: the keys of this manager were encrypted again");
    }
    let ring = r.keys.ring()?;
    if ring.older.is_empty() {
        return Ok(());
    }
    // Encrypting a large log takes a while, so the lock is released. If it is interrupted, it continues after the next
    // start.
    drop(slot);
    manager.rotate_key(ring.current.clone()).await.map_err(|e| internal("encrypt the raft log with the new key", e))?;
    let mut slot = shared.running.lock().await;
    let Some(r) = slot.as_mut() else { return Ok(()) };
    let keys = r.keys.with_only(&ring.current);
    keys.ring()?;
    keys.save(&shared.files)?;
    r.keys = keys;
    Ok(())
}
