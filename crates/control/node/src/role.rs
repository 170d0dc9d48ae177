//! Role changes and certificate renewal. The managers decide the role, and the certificate that they issue determines
//! what this host runs.

use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime};

use skep_manager::Manager;
use skep_types::control::{CertificateRequest, ControlError, IssuedCertificate};
use skep_types::spec::Role;
use skep_wire::{ManagerClient, Tls};

use crate::error::{internal, unreachable};
use crate::keys::Keys;
use crate::node::{NodeContext, raft_id};
use crate::running::{ManagerPart, RunningNode};
use crate::watch;

/// Delay before a failed role change is retried.
const RETRY: Duration = Duration::from_secs(1);

/// Requests a certificate for the current role and applies that role. After a failure, the next session triggers
/// another attempt.
pub(crate) async fn change(shared: &Arc<NodeContext>) {
    let mut slot = shared.running.lock().await;
    let Some(r) = slot.as_mut() else { return };
    let result = apply_role(shared, r).await;
    if let Err(e) = &result {
        tracing::warn!(error = %e, "swarm: cannot change the role, retrying");
        tokio::time::sleep(RETRY).await;
    }
    shared.show(r, "");
    // In the new session, the managers send the role again if it still differs.
    r.agent.reconnect();
}

async fn apply_role(shared: &Arc<NodeContext>, r: &mut RunningNode) -> Result<(), ControlError> {
    let certificate = renew(shared, r, None).await?;
    let write = |e: std::io::Error| internal("write swarm state", e);
    if certificate.role == Role::Manager && r.manager.as_ref().is_some_and(|m| *m.manager.removed().borrow()) {
        // The node was demoted and promoted again before this host noticed. Its old raft ID can no longer be used.
        shared.set_view(|v| v.manager = None);
        if let Some(m) = r.manager.take() {
            m.stop().await;
        }
    }
    match (certificate.role, r.manager.is_some()) {
        (Role::Manager, false) => {
            shared.files.wipe_raft().map_err(write)?;
            r.disk.role = Role::Manager;
            r.disk.raft_id = raft_id()?;
            r.disk.raft_joined = false;
            shared.files.save(&r.disk).map_err(write)?;
            let part = ManagerPart::start(shared, &r.disk, &r.keys, &r.tls).await?;
            let manager = part.manager.clone();
            r.manager = Some(part);
            watch::manager(shared, &manager);
            join_later(shared, manager);
        }
        (Role::Worker, true) => {
            r.disk.role = Role::Worker;
            shared.files.save(&r.disk).map_err(write)?;
            shared.set_view(|v| v.manager = None);
            if let Some(m) = r.manager.take() {
                m.stop().await;
            }
            shared.files.wipe_raft().map_err(write)?;
        }
        _ => {}
    }
    Ok(())
}

/// Requests membership in the raft group until it succeeds or this manager stops.
pub(crate) fn join_later(shared: &Arc<NodeContext>, manager: Arc<Manager>) {
    let (shared, manager): (Weak<NodeContext>, Weak<Manager>) = (Arc::downgrade(shared), Arc::downgrade(&manager));
    tokio::spawn(async move {
        loop {
            let Some((s, m)) = shared.upgrade().zip(manager.upgrade()) else { return };
            let managers: Vec<String> = s.view().managers.into_iter().map(|(_, a)| a).collect();
            match m.join(&managers).await {
                Ok(()) => {
                    let mut slot = s.running.lock().await;
                    if let Some(r) = slot.as_mut().filter(|r| r.manager.as_ref().is_some_and(|p| Arc::ptr_eq(&p.manager, &m))) {
                        r.disk.raft_joined = true;
                        if let Err(e) = s.files.save(&r.disk) {
                            tracing::warn!(error = %e, "swarm: cannot write state");
                        }
                    }
                    return;
                }
                Err(e) => tracing::warn!(error = %e, "swarm: cannot join the raft group, retrying"),
            }
            drop((s, m));
            tokio::time::sleep(RETRY).await;
        }
    });
}

/// Checks the role again when this manager is removed from the raft group.
pub(crate) fn watch_removal(shared: &Arc<NodeContext>, manager: &Arc<Manager>) {
    let shared = Arc::downgrade(shared);
    let weak = Arc::downgrade(manager);
    let mut removed = manager.removed();
    tokio::spawn(async move {
        // An error means that the manager was stopped.
        let was_removed = removed.wait_for(|r| *r).await.is_ok();
        while was_removed && weak.strong_count() > 0 {
            let Some(s) = shared.upgrade() else { return };
            tracing::warn!("swarm: this manager was removed from the raft group; checking its role");
            change(&s).await;
            drop(s);
            tokio::time::sleep(RETRY).await;
        }
    });
}

/// Reports this manager's address to the leader if it has changed. Retries until it succeeds or the manager stops.
pub(crate) fn report_address(manager: &Arc<Manager>) {
    let manager: Weak<Manager> = Arc::downgrade(manager);
    tokio::spawn(async move {
        loop {
            let Some(m) = manager.upgrade() else { return };
            match m.report_address().await {
                Ok(()) => return,
                Err(e) => tracing::debug!(error = %e, "swarm: cannot report the address of this manager, retrying"),
            }
            drop(m);
            tokio::time::sleep(RETRY).await;
        }
    });
}

/// Returns the time for the next renewal, or `None` if this host is no longer in a swarm.
pub(crate) async fn due(shared: &Arc<NodeContext>) -> Option<SystemTime> {
    let slot = shared.running.lock().await;
    let chain = slot.as_ref()?.keys.chain();
    let at = skep_pki::certificates(chain).and_then(|c| skep_pki::renew_at(&c[0]));
    // Replace an unreadable certificate immediately.
    Some(at.unwrap_or(SystemTime::UNIX_EPOCH))
}

/// Renews the certificate at one manager, or else at the known ones. Open connections keep the old one.
pub(crate) async fn renew_at(shared: &Arc<NodeContext>, manager: Option<&str>) -> Result<(), ControlError> {
    let mut slot = shared.running.lock().await;
    match slot.as_mut() {
        Some(r) => renew(shared, r, manager).await.map(|_| ()),
        None => Ok(()),
    }
}

/// Trusts another root certificate for new connections.
pub(crate) fn trust(shared: &Arc<NodeContext>, r: &mut RunningNode, pem: String) -> Result<(), ControlError> {
    let keys = r.keys.with_root(pem);
    use_keys(shared, r, keys)
}

/// Stores the keys, uses them, and reports the new certificate to the managers.
fn use_keys(shared: &Arc<NodeContext>, r: &mut RunningNode, keys: Keys) -> Result<(), ControlError> {
    // Check the keys first: invalid keys on disk would prevent the next start.
    Tls::new(&keys.credentials()).map_err(|e| internal("use certificate", e))?;
    keys.save(&shared.files)?;
    r.tls.replace(&keys.credentials()).map_err(|e| internal("use certificate", e))?;
    r.keys = keys;
    r.agent.describe();
    Ok(())
}

/// Requests a new certificate for a new key from the managers, one after another.
async fn renew(shared: &Arc<NodeContext>, r: &mut RunningNode, only: Option<&str>) -> Result<IssuedCertificate, ControlError> {
    let (key, csr) = skep_pki::key_pair().map_err(|e| internal("create key", e))?;
    let request = CertificateRequest {
        csr,
        token: String::new(),
        availability: r.disk.availability,
        expired: String::new(),
        returning: None,
    };
    let mut last = internal("renew certificate", "no known managers");
    let mut managers = only.map_or_else(|| r.agent.managers(), |addr| vec![(Default::default(), addr.to_owned())]);
    // The manager of this host may just have been removed from the group. It would look for a leader first.
    managers.sort_by_key(|(node, _)| *node == r.disk.node);
    for (_, addr) in managers {
        let answer = match ManagerClient::new(&addr, None, &r.tls) {
            Ok(c) => c.renew(request.clone()).await,
            Err(e) => Err(e),
        };
        match answer {
            Ok(Ok(cert)) => {
                let keys = r.keys.renewed(&cert, key)?;
                crate::backup::follow_keys(&shared.files, &r.keys, &keys)?;
                use_keys(shared, r, keys)?;
                return Ok(cert);
            }
            Ok(Err(e)) => last = e,
            Err(e) => last = unreachable(&addr, &e),
        }
    }
    Err(last)
}
