//! Resuming the swarm after a restart, and renewing an expired certificate. Nothing starts while the keys are locked or
//! the certificate has expired.

use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime};

use skep_manager::{Manager, ManagerConfig, check_log};
use skep_pki::{JoinToken, UnlockKey};
use skep_types::control::{CertificateRequest, Code, ControlError, LocalState};
use skep_types::hostport;
use skep_types::spec::Role;
use skep_wire::Tls;

use crate::error::{LOCKED, expired, internal, invalid, locked, not_in_swarm};
use crate::files::NodeRecord;
use crate::join::certificate;
use crate::keys::{KeyError, Keys};
use crate::node::NodeContext;
use crate::running::{ManagerPart, PeerServer, RunningNode, start_agent};
use crate::{backup, role, watch};

/// Interval for checking an expired certificate again, because the clock may have been wrong at startup.
const CHECK_EXPIRED: Duration = Duration::from_secs(5);
/// Delay before a manager restarts after its raft node has failed.
const RESTART_DELAY: Duration = Duration::from_secs(1);
/// Max attempts of such a restart. Requests to the former manager keep its log locked until they end. Each attempt waits several seconds
/// for the lock, so together they outlast the time limits of all requests.
const RESTART_ATTEMPTS: usize = 30;

/// Reason why the swarm was not resumed.
pub(crate) enum Obstacle {
    /// The keys are encrypted.
    Locked,
    /// The unlock key does not match.
    WrongKey,
    /// According to this host's clock, the certificate has expired.
    Expired,
    /// Another error.
    Failed(ControlError),
}

impl From<ControlError> for Obstacle {
    fn from(e: ControlError) -> Self {
        Self::Failed(e)
    }
}

/// Resumes the stored state. On failure, the status shows the reason.
pub(crate) async fn resume_or_report(shared: &Arc<NodeContext>, disk: NodeRecord) {
    let Err(obstacle) = resume(shared, disk.clone(), None).await else { return };
    show(shared, &disk, obstacle);
}

fn show(shared: &Arc<NodeContext>, disk: &NodeRecord, obstacle: Obstacle) {
    let (state, error, expired) = match obstacle {
        Obstacle::Locked | Obstacle::WrongKey => (LocalState::Locked, LOCKED.to_owned(), false),
        Obstacle::Expired => {
            retry_later(shared);
            (LocalState::Error, expired(disk.role), true)
        }
        Obstacle::Failed(e) => (LocalState::Error, e.message, false),
    };
    match state {
        LocalState::Locked => tracing::warn!(%error, "swarm: this manager is locked and needs its unlock key"),
        _ => tracing::error!(%error, "swarm: cannot resume the previous state"),
    }
    shared.set_view(|v| {
        v.state = state;
        v.node = Some(disk.node);
        v.role = disk.role;
        v.addr = hostport::split(&disk.advertise).0.to_owned();
        v.error = error;
        v.expired = expired;
    });
}

/// Restarts this host's part of the swarm after raft has failed. Everything that the manager has acknowledged is on
/// disk.
pub(crate) fn watch_failure(shared: &Arc<NodeContext>, manager: &Arc<Manager>) {
    let (shared, manager, ended) = (Arc::downgrade(shared), Arc::downgrade(manager), manager.ended());
    tokio::spawn(async move {
        ended.await;
        let Some(s) = shared.upgrade() else { return };
        let mut slot = s.running.lock().await;
        // A manager that is being stopped on purpose is no longer in `running`.
        let failed = |r: &mut RunningNode| r.manager.as_ref().is_some_and(|p| Arc::downgrade(&p.manager).ptr_eq(&manager));
        let Some(r) = slot.take_if(failed) else { return };
        tracing::error!("swarm: raft has failed; restarting this manager");
        s.set_view(|v| v.manager = None);
        let (disk, keys) = (r.disk, r.keys);
        drop((r.agent, slot));
        if let Some(m) = r.manager {
            m.stop().await;
        }
        resume_after_failure(&s, &disk, keys.unlock_key()).await;
    });
}

/// Stores another state, and starts the agent and the manager with it. Containers keep running.
pub(crate) async fn restart_with(shared: &Arc<NodeContext>, disk: NodeRecord) -> Result<(), ControlError> {
    let mut slot = shared.running.lock().await;
    if shared.view().state == LocalState::Inactive {
        return Err(not_in_swarm());
    }
    shared.files.save(&disk).map_err(|e| internal("write swarm state", e))?;
    let keys = slot.as_ref().map(|running| running.keys.clone());
    shared.set_view(|view| view.manager = None);
    if let Some(running) = slot.take() {
        running.stop().await;
    }
    let Err(obstacle) = resume_in(&mut slot, shared, disk.clone(), keys.as_ref().and_then(Keys::unlock_key)).await else {
        return Ok(());
    };
    let may_pass = matches!(obstacle, Obstacle::Failed(_));
    show(shared, &disk, obstacle);
    drop(slot);
    if may_pass {
        resume_after_failure(shared, &disk, keys.as_ref().and_then(Keys::unlock_key)).await;
    }
    Ok(())
}

/// Starts the agent and the manager again. While this fails, the status shows the reason.
async fn resume_after_failure(shared: &Arc<NodeContext>, disk: &NodeRecord, kek: Option<&UnlockKey>) {
    for attempt in 0..RESTART_ATTEMPTS {
        // Avoid a busy loop if it fails again immediately.
        tokio::time::sleep(RESTART_DELAY).await;
        if attempt > 0 && shared.view().state != LocalState::Error {
            // The host has left the swarm, or its daemon stops.
            return;
        }
        let Err(obstacle) = resume(shared, disk.clone(), kek).await else { return };
        let may_pass = matches!(obstacle, Obstacle::Failed(_));
        show(shared, disk, obstacle);
        if !may_pass {
            return;
        }
    }
}

/// Retries while the certificate appears to have expired, because the clock may have been wrong.
fn retry_later(shared: &Arc<NodeContext>) {
    let shared: Weak<NodeContext> = Arc::downgrade(shared);
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(CHECK_EXPIRED).await;
            let Some(s) = shared.upgrade().filter(|s| s.view().expired) else { return };
            let Ok(Some(disk)) = s.files.load() else { return };
            match resume(&s, disk.clone(), None).await {
                Ok(()) => return,
                Err(Obstacle::Expired) => {}
                Err(other) => return show(&s, &disk, other),
            }
        }
    });
}

/// True if a certificate chain (PEM) has expired.
pub(crate) fn has_expired(chain: &str) -> bool {
    let until = skep_pki::certificates(chain).and_then(|c| skep_pki::validity(&c[0]));
    until.is_ok_and(|(_, until)| until < SystemTime::now())
}

/// Starts the agent and the manager from the stored state.
pub(crate) async fn resume(shared: &Arc<NodeContext>, disk: NodeRecord, kek: Option<&UnlockKey>) -> Result<(), Obstacle> {
    resume_in(&mut *shared.running.lock().await, shared, disk, kek).await
}

async fn resume_in(
    slot: &mut Option<RunningNode>,
    shared: &Arc<NodeContext>,
    disk: NodeRecord,
    kek: Option<&UnlockKey>,
) -> Result<(), Obstacle> {
    if slot.is_some() {
        return Ok(());
    }
    if !disk.refusal.is_empty() {
        return Err(ControlError::new(Code::FailedPrecondition, disk.refusal).into());
    }
    let keys = Keys::open(&shared.files, kek).map_err(|e| match e {
        KeyError::Locked => Obstacle::Locked,
        KeyError::WrongKey => Obstacle::WrongKey,
        KeyError::Failed(e) => Obstacle::Failed(e),
    })?;
    if has_expired(keys.chain()) {
        return Err(Obstacle::Expired);
    }
    let tls = Tls::new(&keys.credentials()).map_err(|e| internal("read certificates", e))?;
    // After a crash between the two writes, the roles may differ. The certificate takes precedence.
    let disk = NodeRecord { role: tls.identity().role, ..disk };
    if disk.role == Role::Manager && disk.raft_joined {
        let config = ManagerPart::config(shared, &disk, &keys, &tls)?;
        check_log(&config).map_err(|e| ControlError::new(Code::Internal, e.to_string()))?;
    }
    let manager = match disk.role {
        Role::Manager => Some(ManagerPart::start(shared, &disk, &keys, &tls).await?),
        Role::Worker => None,
    };
    let (agent, events) = start_agent(shared, &disk, &tls).await?;
    if let Some(m) = &manager {
        watch::manager(shared, &m.manager);
        if disk.raft_joined {
            role::report_address(&m.manager);
        } else {
            role::join_later(shared, m.manager.clone());
        }
    }
    let _peers = PeerServer::open(shared, &agent, &tls);
    let running = RunningNode { disk, keys, tls, agent, manager, _peers };
    shared.show(&running, "");
    watch::agent(shared, &running.agent, events);
    *slot = Some(running);
    Ok(())
}

/// Renews the expired certificate of this manager with its own copy of the root key. If all managers were off for too
/// long, no other node can issue one.
pub(crate) async fn renew_alone(shared: &Arc<NodeContext>, kek: Option<&UnlockKey>) -> Result<(), ControlError> {
    let mut slot = shared.running.lock().await;
    let disk = shared.files.load().map_err(|e| internal("read swarm state", e))?.ok_or_else(not_in_swarm)?;
    let keys = current_keys(shared, slot.as_ref(), kek)?;
    if disk.role == Role::Worker {
        return Err(invalid("a join token for this host's role is required: --token"));
    }
    let csr = skep_pki::key_request(keys.key()).map_err(|e| internal("create signing request", e))?;
    let running = slot.as_ref().and_then(|r| r.manager.as_ref()).map(|p| p.manager.clone());
    let cert = match running {
        Some(m) => m.reissue(&csr).await?,
        None => {
            let tls = Tls::new(&keys.credentials()).map_err(|e| internal("read certificates", e))?;
            let config = ManagerConfig { events: None, ..ManagerPart::config(shared, &disk, &keys, &tls)? };
            backup::save_before_upgrade(&shared.files, &config, &keys).await?;
            let opened = async {
                check_log(&config)?;
                Manager::start(config).await
            };
            let m = opened.await.map_err(|e| ControlError::new(Code::Internal, e.to_string()))?;
            let cert = m.reissue(&csr).await;
            m.stop().await;
            cert?
        }
    };
    let old = keys;
    let keys = old.renewed(&cert, old.key().to_owned())?;
    backup::follow_keys(&shared.files, &old, &keys)?;
    keys.save(&shared.files)?;
    if let Some(r) = slot.as_mut() {
        return use_keys(shared, r, keys);
    }
    drop(slot);
    restart(shared, &disk, kek).await
}

/// Returns the keys that this host uses, or else those on its disk.
fn current_keys(shared: &NodeContext, running: Option<&RunningNode>, kek: Option<&UnlockKey>) -> Result<Keys, ControlError> {
    let stored = || Keys::open(&shared.files, kek).map_err(|e| if let KeyError::Failed(e) = e { e } else { locked() });
    running.map_or_else(stored, |running| Ok(running.keys.clone()))
}

/// Uses new keys without a restart.
fn use_keys(shared: &NodeContext, r: &mut RunningNode, keys: Keys) -> Result<(), ControlError> {
    r.tls.replace(&keys.credentials()).map_err(|e| internal("use certificate", e))?;
    r.keys = keys;
    r.agent.reconnect();
    shared.show(r, "");
    Ok(())
}

async fn restart(shared: &Arc<NodeContext>, disk: &NodeRecord, kek: Option<&UnlockKey>) -> Result<(), ControlError> {
    let Err(obstacle) = resume(shared, disk.clone(), kek).await else { return Ok(()) };
    show(shared, disk, obstacle);
    Err(internal("start with the new certificate", shared.view().error))
}

/// Requests a new certificate for this host after the old one has expired. The private key is kept because it proves
/// the node's identity.
pub(crate) async fn renew_expired(shared: &Arc<NodeContext>, token: &str, remote: Option<&str>) -> Result<(), ControlError> {
    let mut slot = shared.running.lock().await;
    let disk = shared.files.load().map_err(|e| internal("read swarm state", e))?.ok_or_else(not_in_swarm)?;
    let keys = current_keys(shared, slot.as_ref(), None)?;
    let remotes: Vec<String> = match remote {
        None => disk.managers.iter().map(|(_, a)| a.clone()).filter(|a| *a != disk.advertise).collect(),
        Some(one) => vec![one.to_owned()],
    };
    if remotes.is_empty() {
        return Err(invalid("no other manager is known: specify one as HOST:PORT"));
    }
    let parsed = JoinToken::parse(token).map_err(invalid)?;
    let request = CertificateRequest {
        csr: skep_pki::key_request(keys.key()).map_err(|e| internal("create signing request", e))?,
        token: token.trim().to_owned(),
        availability: disk.availability,
        expired: keys.chain().to_owned(),
        returning: None,
    };
    let (root, cert) = certificate(&remotes, &parsed, &request).await?;
    if cert.node != disk.node {
        return Err(internal(
            "renew certificate",
            format!("the managers do not know this node and created a new one: {}", cert.node),
        ));
    }
    let old = keys;
    let keys = old.with_root(root).renewed(&cert, old.key().to_owned())?;
    backup::follow_keys(&shared.files, &old, &keys)?;
    keys.save(&shared.files)?;
    if let Some(r) = slot.as_mut() {
        return use_keys(shared, r, keys);
    }
    drop(slot);
    restart(shared, &disk, None).await
}
