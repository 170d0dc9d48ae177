//! Creating a swarm, and joining one with a token. A failed attempt leaves no files on this host. The root certificate
//! must match the token.

use std::net::Ipv6Addr;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use skep_manager::{Bootstrap, ManagerError};
use skep_pki::{Identity, JoinToken, RootCa, UnlockKey};
use skep_types::clock::Clock;
use skep_types::control::{CertificateRequest, Code, ControlError, InitRequest, IssuedCertificate, JoinRequest, LocalState};
use skep_types::object::Version;
use skep_types::pace::Pace;
use skep_types::session::AgentMessage;
use skep_types::spec::Role;
use skep_types::{ClusterId, NodeId, Secret, Time, hostport};
use skep_wire::{ManagerClient, SystemClock, Tls, WireError};
use tokio::sync::mpsc;
use tokio_stream::StreamExt;

use crate::error::{already_in_swarm, internal, invalid, join_timeout, missing_directory, unreachable};
use crate::files::NodeRecord;
use crate::keys::Keys;
use crate::node::{MembershipView, NodeContext, addresses, raft_id};
use crate::running::{ManagerPart, PeerServer, RunningNode, start_agent};
use crate::{address, identity, repair, watch};

/// Max duration of a join, as in Docker.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Max time that a new manager waits for its first session.
const FIRST_SESSION: Duration = Duration::from_secs(3);

/// Max time for which a host waits until its former node is down, and the pause between its requests.
const FORMER_DOWN: Duration = Duration::from_secs(6);
const ASK_AGAIN: Duration = Duration::from_millis(500);

/// Timeout for removing a node whose join failed.
const FORGET: Duration = Duration::from_secs(3);

fn random<const N: usize>() -> Result<[u8; N], ControlError> {
    let mut b = [0; N];
    getrandom::fill(&mut b).map_err(|e| internal("draw random bytes", e))?;
    Ok(b)
}

pub(crate) fn random_id() -> Result<u128, ControlError> {
    random().map(u128::from_le_bytes)
}

/// Max difference between two clocks. Certificates become valid an hour before they are issued; this leaves a margin.
const MAX_SKEW: Duration = Duration::from_secs(50 * 60);

/// Rejects the join if the clocks differ so much that certificates would be invalid.
fn check_clock(addr: &str, there: Time) -> Result<(), ControlError> {
    let here = SystemClock.now();
    let differ = here.since(there).max(there.since(here));
    if there == Time::default() || differ <= MAX_SKEW {
        return Ok(());
    }
    let minutes = differ.as_secs() / 60;
    Err(ControlError::new(
        Code::FailedPrecondition,
        format!(
            "the clock of this host ({}) and that of the manager at {addr} ({}) differ by {minutes} minutes, so certificates of \
             the swarm would not be valid here: set the wrong one (for example with NTP), then join again",
            seconds(here),
            seconds(there),
        ),
    ))
}

/// Formats a time without fractions of a second.
fn seconds(t: Time) -> String {
    Time(t.unix_seconds().saturating_mul(1_000_000_000)).rfc3339().replace(".000000000", "")
}

/// Runs an attempt to enter a swarm and cleans up if it fails.
pub(crate) async fn attempt(
    shared: &Arc<NodeContext>,
    f: impl Future<Output = Result<RunningNode, ControlError>>,
) -> Result<NodeId, ControlError> {
    let mut slot = shared.running.lock().await;
    if slot.is_some() || shared.view().state != LocalState::Inactive {
        return Err(already_in_swarm(&shared.view().problem()));
    }
    // The directory was created when the daemon started. Creating it again would hide that the daemon's other files are also
    // missing.
    let dir = &shared.files.0;
    if !dir.is_dir() {
        return Err(missing_directory(dir));
    }
    shared.set_view(|v| v.state = LocalState::Pending);
    let result = match tokio::time::timeout(TIMEOUT, f).await {
        Ok(r) => r,
        Err(_) => Err(join_timeout()),
    };
    match result {
        Ok(r) => {
            let id = r.disk.node;
            shared.show(&r, "");
            *slot = Some(r);
            Ok(id)
        }
        Err(e) => {
            if let Err(w) = shared.files.wipe() {
                tracing::warn!(error = %w, "swarm: cannot clean up after a failed join");
            }
            shared.set_view(|v| *v = MembershipView::default());
            Err(e)
        }
    }
}

pub(crate) async fn init(shared: &Arc<NodeContext>, r: InitRequest) -> Result<NodeId, ControlError> {
    if r.force_new_cluster {
        return repair::force_new_cluster(shared, r).await;
    }
    attempt(shared, found(shared, r)).await
}

async fn found(shared: &Arc<NodeContext>, r: InitRequest) -> Result<RunningNode, ControlError> {
    let (listen, advertise, data_path) = addresses(&r.listen_addr, &r.advertise_addr, r.data_path_addr)?;
    let pki = |e: skep_pki::PkiError| internal("create certificates", e);
    let now = SystemTime::now();
    let mut spec = r.spec;
    skep_manager::check_labels(&spec.labels)?;
    let given = std::mem::take(&mut spec.ca);
    spec.ca.force_rotate = given.force_rotate;
    let root = if given.signing_cert.is_empty() && given.signing_key.is_empty() {
        RootCa::create(now).map_err(pki)?
    } else {
        RootCa::outside(&given.signing_cert, &given.signing_key, now).map_err(invalid)?
    };
    let unlock_key = if spec.auto_lock { Secret(UnlockKey::new(random()?).to_string()) } else { Secret::default() };
    let (key, csr) = skep_pki::key_pair().map_err(pki)?;
    let (node, cluster) = (NodeId(random_id()?), ClusterId(random_id()?));
    let who = Identity { node, role: Role::Manager, cluster };
    let cert = IssuedCertificate {
        node,
        cluster,
        role: Role::Manager,
        chain: root.issue(&csr, &who, now, spec.node_cert_expiry).map_err(pki)?,
        issued_at: skep_types::Time::default(),
        unlock_key: unlock_key.clone(),
        // Lower than any version that the replicated state assigns.
        unlock_version: Version(1),
        pace: Pace::FASTEST,
    };
    let keys = Keys::new(root.cert_pem().to_owned(), &cert, key)?;
    let mut disk = NodeRecord {
        node,
        cluster,
        role: Role::Manager,
        listen,
        advertise,
        advertise_from: r.advertise_from,
        data_path: Some(data_path),
        availability: r.availability,
        raft_id: raft_id()?,
        raft_joined: true,
        managers: vec![],
        pace: cert.pace,
        has_had_address: address::is_own(data_path),
        refusal: String::new(),
    };
    let tls = enter(shared, &keys)?;
    let part = ManagerPart::start(shared, &disk, &keys, &tls).await?;
    let bootstrap = Bootstrap {
        cluster,
        spec,
        root_key: root.key_pem().to_owned(),
        address_pools: r.address_pools,
        data_path_port: if r.data_path_port == 0 { 4789 } else { r.data_path_port },
        availability: r.availability,
        unlock_key,
    };
    if let Err(e) = part.manager.bootstrap(bootstrap).await {
        part.stop().await;
        return Err(internal("init", e));
    }
    disk.managers = vec![(node, disk.advertise.clone())];
    let running = finish(shared, disk, keys, tls, Some(part)).await?;
    // Clients list the nodes next. The swarm exists even if this host is too busy to register in time.
    let _ = tokio::time::timeout(TIMEOUT / 4, running.agent.connected().wait_for(|is_connected| *is_connected)).await;
    Ok(running)
}

/// Stores the keys and creates the TLS settings.
pub(crate) fn enter(shared: &Arc<NodeContext>, keys: &Keys) -> Result<Tls, ControlError> {
    keys.save(&shared.files)?;
    Tls::new(&keys.credentials()).map_err(|e| internal("use certificates", e))
}

/// Stores the state, which completes the attempt, and starts the agent.
pub(crate) async fn finish(
    shared: &Arc<NodeContext>,
    disk: NodeRecord,
    keys: Keys,
    tls: Tls,
    manager: Option<ManagerPart>,
) -> Result<RunningNode, ControlError> {
    shared.files.save(&disk).map_err(|e| internal("write swarm state", e))?;
    let (agent, events) = start_agent(shared, &disk, &tls).await?;
    let mut connected = agent.connected();
    if manager.is_none() {
        // A worker has joined when a manager accepts its session.
        let _ = connected.wait_for(|c| *c).await;
    }
    watch::agent(shared, &agent, events);
    if let Some(m) = &manager {
        watch::manager(shared, &m.manager);
    }
    let _peers = PeerServer::open(shared, &agent, &tls);
    Ok(RunningNode { disk, keys, tls, agent, manager, _peers })
}

pub(crate) async fn join(shared: &Arc<NodeContext>, r: JoinRequest) -> Result<NodeId, ControlError> {
    let admitted = OnceLock::new();
    let result = attempt(shared, enter_by_token(shared, r, &admitted)).await;
    if let (Err(_), Some(a)) = (&result, admitted.get()) {
        if let Some(Err(error)) = a.host_key.as_ref().map(|pem| shared.files.save_host_key(pem)) {
            tracing::warn!(%error, "swarm: cannot return to the former key of this host");
        }
        // If no manager is reachable, the node remains in the list as down and the operator can remove it.
        let _ = tokio::time::timeout(FORGET, a.remove()).await;
    }
    result
}

/// Credentials of a node that the managers have accepted but that may still fail to join.
struct Admitted {
    tls: Tls,
    managers: Vec<String>,
    /// The key by which they know the host until its first session.
    host_key: Option<String>,
}

impl Admitted {
    /// Removes the node from the swarm.
    async fn remove(&self) {
        for addr in &self.managers {
            let (tx, rx) = mpsc::channel(1);
            // Cannot fail: the channel is empty and its receiver exists.
            let _ = tx.try_send(AgentMessage::Goodbye);
            let session = match ManagerClient::new(addr, None, &self.tls) {
                Ok(c) => c.session(rx, FORGET).await,
                Err(e) => Err(e),
            };
            match session {
                // The session ends when the node has been removed.
                Ok(mut s) => return while s.next().await.is_some() {},
                Err(e) => tracing::debug!(error = %e, "swarm: cannot remove the node after a failed join"),
            }
        }
    }
}

async fn enter_by_token(
    shared: &Arc<NodeContext>,
    r: JoinRequest,
    admitted: &OnceLock<Admitted>,
) -> Result<RunningNode, ControlError> {
    let (listen, advertise, data_path) = addresses(&r.listen_addr, &r.advertise_addr, r.data_path_addr)?;
    let remotes = r.remote_addrs.iter().map(|a| with_port(a)).collect::<Result<Vec<_>, _>>()?;
    if remotes.contains(&advertise) {
        return Err(invalid(format!(
            "{advertise} is the address of the manager to join: this host must advertise its own address"
        )));
    }
    let token = JoinToken::parse(&r.token).map_err(invalid)?;
    let (key, csr) = skep_pki::key_pair().map_err(|e| internal("create key", e))?;
    let returning = identity::proof(shared, &csr).await?;
    let mut request = CertificateRequest {
        csr,
        token: r.token.trim().to_owned(),
        availability: r.availability,
        expired: String::new(),
        returning,
    };
    let end = tokio::time::Instant::now() + FORMER_DOWN;
    let (root, cert) = loop {
        match certificate(&remotes, &token, &request).await {
            Err(error) if error.code == Code::Conflict && request.returning.is_some() => {
                tokio::time::sleep(ASK_AGAIN).await;
                if tokio::time::Instant::now() > end {
                    // This machine is a clone with the same name.
                    identity::forget(shared)?;
                    request.returning = None;
                }
            }
            answer => break answer?,
        }
    };
    let mut disk = NodeRecord {
        node: cert.node,
        cluster: cert.cluster,
        role: cert.role,
        listen,
        advertise,
        advertise_from: r.advertise_from,
        data_path: Some(data_path),
        availability: r.availability,
        raft_id: raft_id()?,
        raft_joined: false,
        // Their IDs are learned in the first session.
        managers: remotes.iter().map(|a| (NodeId::default(), a.clone())).collect(),
        pace: cert.pace,
        has_had_address: address::is_own(data_path),
        refusal: String::new(),
    };
    let keys = Keys::new(root, &cert, key)?;
    let tls = Tls::new(&keys.credentials()).map_err(|e| internal("use certificates", e))?;
    // This function runs once per attempt.
    let _ = admitted.set(Admitted { tls: tls.clone(), managers: remotes.clone(), host_key: identity::stored(shared) });
    keys.save(&shared.files)?;
    let mut part = None;
    if disk.role == Role::Manager {
        let p = ManagerPart::start(shared, &disk, &keys, &tls).await?;
        if let Err(e) = p.manager.join(&remotes).await {
            p.stop().await;
            return Err(match e {
                ManagerError::Join(e) => e,
                e => internal("join", e),
            });
        }
        disk.raft_joined = true;
        part = Some(p);
    }
    // The agent draws a new key. With the old one, an earlier copy of this disk could take the node while it is down, with old files.
    if let Err(error) = identity::forget(shared) {
        tracing::warn!(%error, "swarm: this host keeps its key");
    }
    let running = finish(shared, disk, keys, tls, part).await?;
    // `node ls` shows the node as ready once a manager has accepted its session. A new manager has joined in any case.
    let mut connected = running.agent.connected();
    let _ = tokio::time::timeout(FIRST_SESSION, connected.wait_for(|c| *c)).await;
    Ok(running)
}

/// Checks a manager's address and adds the default port.
pub(crate) fn with_port(addr: &str) -> Result<String, ControlError> {
    let (host, port) = hostport::split(addr);
    let named = !host.is_empty() && host.bytes().all(|b| b.is_ascii_alphanumeric() || b"-._".contains(&b));
    match port.unwrap_or("2377").parse::<u16>() {
        Ok(port) if port != 0 && (named || host.parse::<Ipv6Addr>().is_ok()) => Ok(hostport::join(host, port)),
        _ => Err(invalid(format!("invalid manager address {addr:?}: specify a host name or IP address with an optional port"))),
    }
}

/// Requests a certificate from the managers, one after another. The first response counts, even if it is an error.
pub(crate) async fn certificate(
    remotes: &[String],
    token: &JoinToken,
    request: &CertificateRequest,
) -> Result<(String, IssuedCertificate), ControlError> {
    let mut last = invalid("at least one RemoteAddr is required to join");
    for addr in remotes {
        let root = match skep_wire::fetch_root(addr, token).await {
            Ok(root) => {
                check_clock(addr, root.time)?;
                root.pem
            }
            Err(WireError::Pki(e)) => return Err(invalid(e)),
            Err(e) => {
                last = unreachable(addr, &e);
                continue;
            }
        };
        match skep_wire::request_certificate(addr, &root, request.clone()).await {
            Ok(answer) => return answer.map(|c| (root, c)),
            Err(e) => last = unreachable(addr, &e),
        }
    }
    Err(last)
}
