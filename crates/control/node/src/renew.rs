//! `swarm renew`: brings a host back into contact with its swarm, whether its certificate has expired or an address has changed.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use skep_types::NodeId;
use skep_types::certificate::RenewRequest;
use skep_types::control::{Code, ControlError, LocalState};
use skep_types::spec::Role;

use crate::error::{internal, invalid, locked, not_in_swarm};
use crate::files::NodeRecord;
use crate::join::with_port;
use crate::node::NodeContext;
use crate::{address, resume, role};

/// Max time until a manager accepts the session. It includes the time in which the managers recognize a clone.
const SESSION: Duration = Duration::from_secs(10);

pub(crate) async fn renew(shared: &Arc<NodeContext>, request: RenewRequest) -> Result<(), ControlError> {
    if shared.view().state == LocalState::Locked {
        return Err(locked());
    }
    let remote = Some(request.remote.as_str()).filter(|remote| !remote.is_empty()).map(with_port).transpose()?;
    let old = shared.files.load().map_err(|e| internal("read swarm state", e))?.ok_or_else(not_in_swarm)?;
    let mut disk = NodeRecord { refusal: String::new(), ..old.clone() };
    if let Some((addr, from)) = request.advertise {
        let has_had_address = address::is_own(addr);
        check_address(shared, &old, addr, has_had_address).await?;
        disk = NodeRecord { advertise_from: from, has_had_address, ..address::with_address(&disk, addr, has_had_address) };
    }
    if disk != old {
        resume::restart_with(shared, disk.clone()).await?;
    }
    let is_running = shared.view().state == LocalState::Active;
    if let Some(remote) = remote.as_ref().filter(|remote| is_running && **remote != disk.advertise) {
        introduce(shared, remote).await?;
    }
    let has_news = disk != old || remote.is_some();
    match disk.role {
        _ if !request.token.is_empty() => resume::renew_expired(shared, &request.token, remote.as_deref()).await?,
        Role::Worker if is_running && has_news => role::renew_at(shared, remote.as_deref()).await?,
        Role::Worker | Role::Manager => resume::renew_alone(shared, None).await?,
    }
    if !has_news {
        return Ok(());
    }
    let is_first = disk.role == Role::Manager && disk.advertise != old.advertise && remote.is_none();
    reconnect(shared, remote).await.map_err(|error| if is_first { first_to_move(&disk.advertise, &error) } else { error })
}

/// Completes the error of a manager with a new address that finds no leader. If all have moved, there is none before the next one follows.
fn first_to_move(addr: &str, error: &ControlError) -> ControlError {
    let text = format!(
        "this manager now has the address {addr}, but cannot {}. If the other managers have new addresses, too, run on each of them: \
         skep swarm renew --advertise-addr OWN-ADDRESS {addr}",
        error.message
    );
    ControlError::new(error.code, text)
}

/// Refuses an address at which the other nodes cannot reach this host. Hosts behind routers may all have the same one.
async fn check_address(shared: &NodeContext, disk: &NodeRecord, addr: Ipv4Addr, is_own: bool) -> Result<(), ControlError> {
    let is_other = shared.running.lock().await.as_ref().is_some_and(|running| running.agent.has_peer_at(addr));
    let why = if addr.is_unspecified() || addr.is_multicast() || addr.is_broadcast() {
        "it is not the address of a host"
    } else if addr.is_loopback() && !disk.data_path.is_some_and(|old| old.is_loopback()) {
        "it is a loopback address"
    } else if is_other && !is_own {
        "another node has it. If that has changed, update or remove that node first"
    } else {
        return Ok(());
    };
    Err(invalid(format!("--advertise-addr {addr}: {why}. Use the address at which the other nodes reach this host")))
}

/// Exchanges addresses with another manager. If all of them have moved, they have no other way to elect a leader.
async fn introduce(shared: &NodeContext, remote: &str) -> Result<(), ControlError> {
    let Some(manager) = shared.view().manager else { return Ok(()) };
    manager.locate(remote).await;
    manager.join(&[remote.to_owned()]).await.map_err(|error| {
        let advice = "if other managers have new addresses, run this command on them, too";
        ControlError::new(Code::Unavailable, format!("reach the managers at {remote}: {error}; {advice}"))
    })
}

/// Stores the address of a manager that has answered, and waits for a session.
async fn reconnect(shared: &NodeContext, remote: Option<String>) -> Result<(), ControlError> {
    let mut slot = shared.running.lock().await;
    let failed = |why: String| ControlError::new(Code::Unavailable, format!("connect to the managers: {why}"));
    let running = slot.as_mut().ok_or_else(|| failed(shared.view().error))?;
    if let Some(remote) = remote.filter(|remote| running.disk.managers.iter().all(|(_, known)| known != remote)) {
        running.disk.managers.push((NodeId::default(), remote.clone()));
        shared.files.save(&running.disk).map_err(|e| internal("write swarm state", e))?;
        running.agent.add_manager(remote);
    }
    let mut connected = running.agent.connected();
    drop(slot);
    match tokio::time::timeout(SESSION, connected.wait_for(|is_connected| *is_connected)).await {
        Ok(Ok(_)) => Ok(()),
        _ if shared.view().state == LocalState::Error => Err(failed(shared.view().error)),
        _ => Err(failed(format!("none has accepted this node within {} s; it keeps trying", SESSION.as_secs()))),
    }
}
