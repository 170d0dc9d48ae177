//! Creates a swarm with this host as its only manager: from this manager's own state after the others were lost
//! (`--force-new-cluster`), or from a backup.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use skep_manager::{Restored, force_single};
use skep_pki::{Identity, RootCa, UnlockKey, read_backup};
use skep_types::NodeId;
use skep_types::control::{ControlError, InitRequest, IssuedCertificate, LocalState, RestoreRequest};
use skep_types::pace::Pace;
use skep_types::spec::{Availability, Role};
use skep_wire::Tls;

use crate::error::{internal, invalid, locked, no_manager_inactive, no_manager_worker};
use crate::files::NodeRecord;
use crate::join::{attempt, enter, finish, random_id};
use crate::keys::Keys;
use crate::node::{MembershipView, NodeContext, addresses, raft_id};
use crate::running::{ManagerPart, PeerServer, RunningNode, start_agent};
use crate::{address, identity, resume, watch};

/// Max time until the log of the stopped manager is released.
const FREE: Duration = Duration::from_secs(5);

/// Turns this manager into the only one. Its state is kept, including entries that the other managers had not
/// confirmed.
pub(crate) async fn force_new_cluster(shared: &Arc<NodeContext>, r: InitRequest) -> Result<NodeId, ControlError> {
    let mut slot = shared.running.lock().await;
    // Do not keep the whole view: it holds a reference to the manager and thereby to its log.
    let at = |v: MembershipView| (v.state, v.role);
    match at(shared.view()) {
        (LocalState::Inactive, _) => return Err(no_manager_inactive()),
        (LocalState::Locked, _) => return Err(locked()),
        (_, Role::Worker) => return Err(no_manager_worker()),
        _ => {}
    }
    let read = |e: &dyn std::fmt::Display| internal("read swarm state", e);
    let disk = shared.files.load().map_err(|e| read(&e))?.ok_or_else(no_manager_inactive)?;
    // Clients always send the default.
    if r.advertise_addr.is_empty() && !["", "0.0.0.0:2377", &disk.listen].contains(&r.listen_addr.as_str()) {
        return Err(invalid("--force-new-cluster changes --listen-addr only together with --advertise-addr: specify both"));
    }
    let keys = match slot.take() {
        Some(RunningNode { agent, manager, keys, .. }) => {
            drop(agent);
            shared.set_view(|v| v.manager = None);
            if let Some(m) = manager {
                m.stop().await;
            }
            keys
        }
        None => Keys::open(&shared.files, None).map_err(|_| read(&"cannot open the keys"))?,
    };
    match alone(shared, r, disk.clone(), keys).await {
        Ok(running) => {
            let id = running.disk.node;
            shared.show(&running, "");
            *slot = Some(running);
            Ok(id)
        }
        Err(e) => {
            // Resume with the previous state if possible.
            drop(slot);
            resume::resume_or_report(shared, disk).await;
            Err(e)
        }
    }
}

async fn alone(shared: &Arc<NodeContext>, r: InitRequest, old: NodeRecord, keys: Keys) -> Result<RunningNode, ControlError> {
    let mut disk = NodeRecord { raft_id: raft_id()?, raft_joined: true, refusal: String::new(), ..old };
    if !r.advertise_addr.is_empty() {
        let (listen, advertise, data_path) = addresses(&r.listen_addr, &r.advertise_addr, r.data_path_addr)?;
        (disk.listen, disk.advertise, disk.data_path) = (listen, advertise, Some(data_path));
        disk.advertise_from = r.advertise_from;
        disk.has_had_address = address::is_own(data_path);
    }
    disk.data_path = r.data_path_addr.or(disk.data_path);
    disk.managers = vec![(disk.node, disk.advertise.clone())];
    let tls = Tls::new(&keys.credentials()).map_err(|e| internal("use certificates", e))?;
    let config = ManagerPart::config(shared, &disk, &keys, &tls)?;
    let until = tokio::time::Instant::now() + FREE;
    while let Err(e) = force_single(&config) {
        if tokio::time::Instant::now() > until {
            return Err(internal("force new cluster", e));
        }
        tokio::time::sleep(FREE / 50).await;
    }
    shared.files.save(&disk).map_err(|e| internal("write swarm state", e))?;
    let part = ManagerPart::start(shared, &disk, &keys, &tls).await?;
    if let Err(e) = part.manager.stand_alone().await {
        part.stop().await;
        return Err(internal("force new cluster", e));
    }
    watch::manager(shared, &part.manager);
    let (agent, events) = start_agent(shared, &disk, &tls).await?;
    watch::agent(shared, &agent, events);
    let _peers = PeerServer::open(shared, &agent, &tls);
    Ok(RunningNode { disk, keys, tls, agent, manager: Some(part), _peers })
}

pub(crate) async fn restore(shared: &Arc<NodeContext>, r: RestoreRequest) -> Result<NodeId, ControlError> {
    attempt(shared, from_backup(shared, r)).await
}

async fn from_backup(shared: &Arc<NodeContext>, r: RestoreRequest) -> Result<RunningNode, ControlError> {
    let kek = match &*r.unlock_key {
        "" => None,
        key => Some(UnlockKey::for_backup(key).map_err(invalid)?),
    };
    let (head, content) = read_backup(&r.backup, kek.as_ref()).map_err(invalid)?;
    tracing::info!(created = head.time, swarm = head.cluster, "restoring a swarm from a backup");
    let restored = Restored::read(&content)?;
    let c = restored.cluster()?;
    let (listen, advertise, data_path) = addresses(&r.listen_addr, &r.advertise_addr, r.data_path_addr)?;
    let pki = |e: skep_pki::PkiError| internal("create certificates", e);
    let (key, csr) = skep_pki::key_pair().map_err(pki)?;
    let hostname = shared.executor.describe().await.hostname;
    let node = identity::existing(shared).and_then(|key| restored.node_of(key, &hostname)).unwrap_or(NodeId(random_id()?));
    let who = Identity { node, role: Role::Manager, cluster: c.id };
    let (issuer_cert, issuer_key, intermediate) = c.issuer();
    let root = RootCa::load(issuer_cert, issuer_key).map_err(pki)?.with_intermediate(intermediate);
    let cert = IssuedCertificate {
        node,
        cluster: c.id,
        role: Role::Manager,
        chain: root.issue(&csr, &who, SystemTime::now(), c.spec.node_cert_expiry).map_err(pki)?,
        issued_at: skep_types::Time::default(),
        unlock_key: c.unlock_key.clone(),
        unlock_version: c.meta.version,
        pace: Pace::FASTEST,
    };
    let keys = Keys::new(c.root_ca_cert.clone(), &cert, key)?;
    let disk = NodeRecord {
        node,
        cluster: c.id,
        role: Role::Manager,
        listen,
        managers: vec![(node, advertise.clone())],
        advertise,
        advertise_from: r.advertise_from,
        data_path: Some(data_path),
        availability: Availability::Active,
        raft_id: raft_id()?,
        raft_joined: true,
        pace: cert.pace,
        has_had_address: address::is_own(data_path),
        refusal: String::new(),
    };
    let tls = enter(shared, &keys)?;
    let config = ManagerPart::config(shared, &disk, &keys, &tls)?;
    restored.found(&config, disk.availability).map_err(|e| internal("restore", e))?;
    let part = ManagerPart::start(shared, &disk, &keys, &tls).await?;
    if let Err(e) = part.manager.leads().await {
        part.stop().await;
        return Err(internal("restore", e));
    }
    finish(shared, disk, keys, tls, Some(part)).await
}
