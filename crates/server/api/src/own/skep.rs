//! `/skep/v1/swarm/…`, join tokens with limits, and tunnels to tasks, nodes and ports.

use std::net::Ipv4Addr;
use std::time::Duration;

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::IntoResponse;
use serde::Deserialize;
use serde_json::json;
use skep_own_api::access::{CreatedToken, TokenBody};
use skep_own_api::swarm::{Certificate, Encryption, Manager, Quorum, RenewBody, Renewed, Snapshot, Status};
use skep_types::certificate::RenewRequest;
use skep_types::control::AdvertiseFrom;
use skep_types::control::{ControlRequest, ControlResponse, RestoreRequest, SwarmStatus};
use skep_types::underlay::TunnelStage;
use skep_types::{Secret, Time, hostport};
use tokio::io::{AsyncRead, AsyncWrite};

use super::request::typed;
use crate::body::JsonBody;
use crate::error::{ApiError, Handled};
use crate::fields::unsigned;
use crate::query::QueryFields;
use crate::server::hijack::{Hijack, relay};
use crate::swarm::cluster::unexpected;
use crate::swarm::membership::{advertise, data_path, listen_address};
use crate::swarm::nodes::read_role;
use crate::{ApiResult, ApiState};

/// Max size of a backup: twice the tables of a swarm with a million tasks.
const MAX_BACKUP: usize = 1 << 30;

fn shown(s: &SwarmStatus) -> Status {
    let reachable = s.managers.iter().filter(|m| m.voter && m.reachable).count();
    let voters = s.managers.iter().filter(|m| m.voter).count();
    let needed = voters / 2 + 1;
    let position = |m: &skep_types::control::ManagerPosition| Manager {
        node_id: m.node.to_string(),
        hostname: m.hostname.clone(),
        addr: m.addr.clone(),
        leader: m.leader,
        voter: m.voter,
        observer: m.observer,
        reachable: Some(m.reachable),
        matched: m.matched,
        lag: m.matched.map(|at| s.last_log.saturating_sub(at)),
    };
    let certificate = |(node, name, from, until): &(skep_types::NodeId, String, Time, Time)| Certificate {
        node_id: node.to_string(),
        hostname: name.clone(),
        not_before: from.rfc3339(),
        not_after: until.rfc3339(),
        seconds_left: until.since(s.time).as_secs(),
    };
    Status {
        cluster_id: s.cluster.to_string(),
        node_id: s.by.to_string(),
        by_leader: s.by_leader,
        time: s.time.rfc3339(),
        term: s.term,
        last_log: s.last_log,
        committed: s.committed,
        quorum: Quorum { managers: voters, needed, reachable, may_fail: s.by_leader.then(|| reachable.saturating_sub(needed)) },
        snapshot: Snapshot { index: s.snapshot, age_seconds: s.snapshot_age.map(|age| age.as_secs()), bytes: s.snapshot_bytes },
        log_bytes: s.log_bytes,
        encryption: Some(match s.tunnel.stage {
            TunnelStage::Required if s.tunnel.is_needed => Encryption::On,
            _ if s.tunnel.is_needed => Encryption::Starting,
            TunnelStage::Off => Encryption::Off,
            _ => Encryption::Stopping,
        }),
        managers: s.managers.iter().map(position).collect(),
        certificates: s.certificates.iter().map(certificate).collect(),
    }
}

/// Returns the state of the managers: quorum, leader, log and certificates.
///
/// - Response: [`Status`]
pub(crate) async fn status(State(app): State<ApiState>) -> Handled {
    Ok(Json(shown(&app.cluster.status().await?)).into_response())
}

/// Returns the key of a backup in a request. Empty if there is none.
fn backup_key(headers: &HeaderMap) -> Secret {
    headers.get("X-Skep-Unlock-Key").map(|key| String::from_utf8_lossy(key.as_bytes()).into_owned()).unwrap_or_default().into()
}

/// Returns a backup of the managers' state.
///
/// - Request: the header `X-Skep-Unlock-Key` with at least 32 random characters, unless the swarm has autolock or `skep protect`
/// - Response: the backup as `application/octet-stream`
pub(crate) async fn backup(State(app): State<ApiState>, headers: HeaderMap) -> Handled {
    let bytes = app.cluster.backup(backup_key(&headers)).await?;
    Ok(([(header::CONTENT_TYPE, "application/octet-stream")], bytes).into_response())
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct RestoreQuery {
    /// As `--listen-addr` of `swarm init`.
    listen_addr: Option<String>,
    /// As `--advertise-addr` of `swarm init`.
    advertise_addr: Option<String>,
}

/// Restores a swarm on this host from a backup of the managers' state.
///
/// - Request: the backup, at most 1 GiB; the header `X-Skep-Unlock-Key` if it is encrypted
/// - Response: the ID of this node as a JSON string
pub(crate) async fn restore(
    State(app): State<ApiState>,
    QueryFields(query): QueryFields<RestoreQuery>,
    headers: HeaderMap,
    body: Body,
) -> Handled {
    let listen_addr = listen_address(&app, query.listen_addr.as_deref().unwrap_or_default())?;
    let (advertise_addr, advertise_from) = advertise(&app, query.advertise_addr.as_deref().unwrap_or_default(), &listen_addr)?;
    let request = RestoreRequest {
        data_path_addr: data_path(&app, "", &advertise_addr)?,
        advertise_addr,
        advertise_from,
        listen_addr,
        unlock_key: backup_key(&headers),
        backup: axum::body::to_bytes(body, MAX_BACKUP)
            .await
            .map_err(|e| ApiError::invalid(format!("read the backup (max {MAX_BACKUP} bytes): {e}")))?
            .to_vec(),
    };
    let id = app.cluster.restore(request).await?;
    Ok(Json(json!(id)).into_response())
}

fn new_address(app: &ApiState, text: &str) -> Handled<(Ipv4Addr, AdvertiseFrom)> {
    let wrong = || ApiError::invalid(format!("--advertise-addr {text}: use an IPv4 address or an interface, without a port"));
    let (addr, from) = advertise(app, text, "")?;
    let addr = hostport::split(&addr).0.parse().map_err(|_| wrong())?;
    if hostport::split(text).1.is_some() { Err(wrong()) } else { Ok((addr, from)) }
}

/// Replaces the certificate of this node. The node can also get new addresses.
///
/// - Request: [`RenewBody`]
/// - Response: [`Renewed`]
pub(crate) async fn renew(State(app): State<ApiState>, body: JsonBody) -> Handled {
    let RenewBody { join_token: token, remote_addr: remote, advertise_addr } = typed(body)?;
    let remote = if remote.is_empty() { remote } else { hostport::with_port(&remote, 2377) };
    let advertise = Some(advertise_addr).filter(|text| !text.is_empty()).map(|text| new_address(&app, &text)).transpose()?;
    let own = app.cluster.addresses();
    let foreign =
        advertise.as_ref().map(|(addr, _)| *addr).filter(|addr| !addr.is_loopback() && own.iter().all(|(_, own)| own != addr));
    app.cluster.renew(RenewRequest { token, remote, advertise }).await?;
    let warning = |addr| {
        format!(
            "this host does not have the address {addr}, so other nodes reach it only if a router or cloud translates that address. Check \
             it on a manager with: skep network doctor"
        )
    };
    Ok(Json(Renewed { warnings: foreign.map(warning).into_iter().collect() }).into_response())
}

/// Creates a join token with a limited lifetime or number of uses.
///
/// - Request: [`TokenBody`]
/// - Response: 201 with [`CreatedToken`]
pub(crate) async fn create_join_token(State(app): State<ApiState>, body: JsonBody) -> Handled {
    let body: TokenBody = typed(body)?;
    let role = read_role(&body.role)?;
    let lifetime = Some(unsigned(body.lifetime, || "Lifetime")?).filter(|n| *n != 0).map(Duration::from_nanos);
    let uses = Some(unsigned(body.uses, || "Uses")?).filter(|n| *n != 0).map(|n| u32::try_from(n).unwrap_or(u32::MAX));
    match app.cluster.call(ControlRequest::CreateJoinToken { role, lifetime, uses }).await? {
        ControlResponse::JoinTokenCreated { token, expires_at } => {
            let created = CreatedToken { join_token: token.0.clone(), expires_at: expires_at.rfc3339() };
            Ok((StatusCode::CREATED, Json(created)).into_response())
        }
        other => Err(unexpected(&other)),
    }
}

/// Opens a connection to the container of a task on any node.
///
/// - Request: a connection upgrade (`Connection: Upgrade`, `Upgrade: tcp`)
/// - Response: 101. The connection then serves the Engine API for this container only: inspect, logs, top, stats, copies, exec,
///   attach, resize, wait and kill, and the routes `probe` and `ports`
pub(crate) async fn tunnel(State(app): State<ApiState>, Path(task): Path<String>, request: Request) -> Handled {
    join(request, app.cluster.tunnel(&task)).await
}

/// Opens a connection to the API of another node.
///
/// - Request: a connection upgrade (`Connection: Upgrade`, `Upgrade: tcp`)
/// - Response: 101. The connection then serves `/_ping`, `/version`, `/info`, `/events`, the inspection of images, the
///   inspection and removal of a volume, and these routes below `/skep/v1`: `network/…`, `load/now`, `load/recorded`, `paths`,
///   `build`, `volumes`, `volumes/{name}/backup`, `backups…`, `kept-volumes…` and `preview-volumes`
pub(crate) async fn node_tunnel(State(app): State<ApiState>, Path(node): Path<String>, request: Request) -> Handled {
    join(request, app.cluster.network_tunnel(&node)).await
}

/// Opens a connection to a TCP port of a container on this host.
///
/// - Request: a connection upgrade (`Connection: Upgrade`, `Upgrade: tcp`)
/// - Response: 101. The connection then leads to the port
pub(crate) async fn port_tunnel(
    State(app): State<ApiState>,
    Path((id, port)): Path<(String, u16)>,
    request: Request,
) -> Handled {
    join(request, app.containers.dial(&id, port)).await
}

/// Connects the client's connection to `far`.
async fn join(
    mut request: Request,
    far: impl Future<Output = ApiResult<impl AsyncRead + AsyncWrite + Send + 'static>>,
) -> Handled {
    let hijack = Hijack::for_tunnel(&mut request)?;
    let far = far.await?;
    let (response, opening) = hijack.accept(true);
    tokio::spawn(async move {
        if let Some(near) = opening.await {
            // Ends when either side closes. An error has the same meaning.
            let _ = relay(near, far).await;
        }
    });
    Ok(response)
}
