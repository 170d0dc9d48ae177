//! Skep's own API, `/skep/v1/…`, for functions that Docker's API lacks. Fields are only ever added. The types are in [`skep_own_api`].
//!
//! | Route | Body or parameters | Response |
//! |---|---|---|
//! | `GET /skep/v1/swarm/status` | | `Status` |
//! | `GET /skep/v1/swarm/failures` | | `Failures` |
//! | `GET /skep/v1/swarm/images` | `filters`: `reference`, `node` | `[ListedImage]`: images that no registry has, and those of services |
//! | `GET /skep/v1/swarm/backup` | | the backup |
//! | `POST /skep/v1/swarm/restore` | the backup; `listen-addr`, `advertise-addr`; header `X-Skep-Unlock-Key` if it is encrypted | ID of this node as a JSON string |
//! | `POST /skep/v1/swarm/renew` | `RenewBody` | empty |
//! | `POST /skep/v1/join-tokens` | `TokenBody` | `CreatedToken` |
//! | `GET /skep/v1/alerts` | | `AlertStatus` |
//! | `POST /skep/v1/alerts` | `AlertSettings` | the same |
//! | `POST /skep/v1/alerts/test` | | the same, after a test message was delivered |
//! | `GET /skep/v1/entry` | | `EntryView` |
//! | `POST /skep/v1/entry` | `EntrySettings` | the same |
//! | `POST /skep/v1/entry/renew` | `RenewalBody` | the same |
//! | `POST /skep/v1/entry/check` | `CheckBody` | `CheckResult` |
//! | `GET /skep/v1/timeline` | as `GET /events` | all recorded events of the swarm as JSON lines, then new ones |
//! | `POST /skep/v1/ui/links` | `LinkBody` | `CreatedLink` |
//! | `GET /skep/v1/ui/sessions` | | `[Session]` |
//! | `DELETE /skep/v1/ui/sessions/{id}` | | empty |
//! | `POST /skep/v1/build` | as `POST /build`, and the parameters in `builds`; the archive has a folder for each context | a `BuildLine` in each line |
//! | `POST /skep/v1/tasks/{id}/tunnel` | connection upgrade | a connection to the task's node that serves the API of its container |
//! | `POST /skep/v1/nodes/{id}/tunnel` | connection upgrade | a connection to the node that serves `/skep/v1/network/…`, `/skep/v1/load/…`, and the calls that list, inspect, remove, back up and restore its volumes |
//! | `GET /skep/v1/why/{service or task}` | | `{Lines, Errors: [{Time, Task, Node, State, Error, Count}]}`: why it does not run |
//! | `POST /skep/v1/forecast` | `ForecastBody` | `Forecast`; nothing is written |
//! | `GET /skep/v1/watch/all` | | all objects of the swarm as rows for lists |
//! | `GET /skep/v1/watch` | `since`: index of the rows that the client has; WebSocket | changes as JSON lines |
//! | `GET /skep/v1/logs` | WebSocket; `of` (services and tasks, separated by commas), `tail` (default: 200), `since`, `follow` | JSON lines: `{Time, Service, Task, Node, Stream, Line}`; `{Dropped: N}` if the client was too slow; `{Error}` |
//! | `GET /skep/v1/shell/{task or container of this host}` | WebSocket; `command` (default: any shell), `width`, `height` | binary messages: terminal; text messages: `{Width, Height}` from the client, `{ExitCode}` or `{Error}` to it |
//! | `GET /skep/v1/load` | `task`, `service` or `node` | load of the last 24 hours: `{Step, Start, Series: [{ID, Name, Cpu: [cores], Memory: [bytes]}]}` |
//! | `GET /skep/v1/load/now` | | current load of this host: `{Tasks: {ID: [cores, bytes]}, Node: [cores, bytes]}` |
//! | `GET /skep/v1/load/services` | | `[ServiceLoad]`, the busiest first |
//! | `GET /skep/v1/load/recorded` | `task` or `service` (default: the host) | the same as `load`, from this host only |
//! | `GET /skep/v1/volumes` | `filters` as for `GET /volumes` | `[NodeVolume]` of this host |
//! | `POST /skep/v1/containers/{id}/probe` | `ProbeRequest` | `PortAnswers` |
//! | `GET /skep/v1/paths` | `path` | `HostPath` |
//! | `GET /skep/v1/kept-volumes` | `filters` | replaced files on this host, in the same form, with `Kept: {ID, Until}` |
//! | `DELETE /skep/v1/kept-volumes/{name}/{ID or all}` | | empty |
//! | `DELETE /skep/v1/preview-volumes` | `stack` | `RemainingVolumes`; the others on this host are removed |
//! | `GET /skep/v1/swarm-volumes` | | `[SwarmVolume]` |
//! | `GET /skep/v1/swarm-volumes/{name}/nodes` | | IDs of the nodes with its files: the holder, or without a record all that report files |
//! | `POST /skep/v1/volumes/{name}/use` | `UseBody` | empty; the tasks that use the volume move there |
//! | `POST /skep/v1/volumes/{name}/move` | `MoveBody` | `MoveStatus` |
//! | `GET /skep/v1/volumes/{name}/move` | | the same for the latest move |
//! | `DELETE /skep/v1/volumes/{name}/move` | | the same; the move is cancelled |
//! | `POST /skep/v1/images/{image}` | | `{ID}`: the daemon has got an image that no registry has from another node |
//! | `POST /skep/v1/platforms/{image}` | `PlatformsBody` | empty: the name stands for these images |
//! | `POST /skep/v1/uploads/missing` | the configuration of an image; `name` | the layers that this host lacks: `[{DiffID, Offset}]`. `Offset` is the number of uncompressed bytes that have arrived |
//! | `PATCH /skep/v1/uploads/layers/{DiffID}` | up to 8 MiB of the uncompressed layer, optionally with `Content-Encoding: gzip`; `offset` | empty |
//! | `POST /skep/v1/uploads/image` | the configuration; `name` | `{ID}`: the layers are verified, and the image has the name |
//! | `POST /skep/v1/volumes/{name}/backup` | `BackupBody` | progress as JSON lines, as for `POST /images/create`. The last line has the status `done`, with the sent bytes and the size, or an error. Disconnecting cancels the backup |
//! | `POST /skep/v1/backups` | `BackupBody` | `[Backup]`, oldest first |
//! | `POST /skep/v1/backups/check` | the same | the same, after all packs were read |
//! | `POST /skep/v1/swarm-backups/{name}/{work}` | `BackupBody`. `work` is `list`, `check`, `choose`, `to-volume`, `to-directory` or `restore` | `BackupWork` when the node has done the work. `restore` answers at once |
//! | `POST /skep/v1/swarm-backups/{name}/make` | `{}` | the same when the managers have made the scheduled backup out of turn. `Backups` has `{Volume, Time, Size, Sent}` for each volume of this moment |
//! | `GET /skep/v1/recovery` | | `RecoveryReport` |
//! | `POST /skep/v1/recovery/{step}` | `RecoveryBody` | `RecoveryView` when the step is done. `stack` only starts its deploy |
//! | `POST /skep/v1/backups/restore` | `BackupBody` | progress as for a backup |
//! | `GET /skep/v1/image-volumes/{image}` | header `X-Registry-Auth` | the paths that an image of a registry or of the swarm declares as volumes |
//! | `GET /skep/v1/manifests/{image}` | header `X-Registry-Auth` | the manifest or index of an image in its registry, unchanged |
//! | `GET /skep/v1/stacks/{name}/history` | | `[HistoryEntry]`, newest first |
//! | `GET`, `POST`, `DELETE /skep/v1/stacks/{name}/deploy` | `DeployBody` for `POST` | the latest deploy. `POST` starts one, and `DELETE` takes it back |
//! | `POST /skep/v1/stacks/{name}/plan`, `/apply` | `StackBody` | `PlanView`; `AppliedView` |
//! | `POST /skep/v1/stacks/{name}/rollback` | `RollbackBody` | `StartedRollback` |
//! | `POST /skep/v1/services/{id}/rebalance` | | empty. The service has the field `RebalancingSince` until its tasks are evenly spread over the nodes |
//! | `GET /skep/v1/services/{id}/scale-trial` | settings of autoscaling, such as `cpu=60%25` | `Trial` |
//! | `GET /skep/v1/services/{id}/scale-history` | | the recorded load for each target of autoscaling, as the average of the tasks: `{Start, Step, Replicas: [number], Targets: [{Metric, Target, Averages}]}` |
//! | `GET /skep/v1/network/dump` | | this host's network state in the kernel, and how it differs from the expected state |
//! | `GET /skep/v1/network/doctor` | | the same with `Findings`, for which other nodes are probed; takes several seconds |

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
use skep_own_api::swarm::{Certificate, Encryption, Manager, Quorum, RenewBody, Snapshot, Status};
use skep_types::certificate::RenewRequest;
use skep_types::control::AdvertiseFrom;
use skep_types::control::{ControlRequest, ControlResponse, RestoreRequest, SwarmStatus};
use skep_types::underlay::TunnelStage;
use skep_types::{Time, hostport};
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
            _ => Encryption::Off,
        }),
        managers: s.managers.iter().map(position).collect(),
        certificates: s.certificates.iter().map(certificate).collect(),
    }
}

pub(crate) async fn status(State(app): State<ApiState>) -> Handled {
    Ok(Json(shown(&app.cluster.status().await?)).into_response())
}

pub(crate) async fn backup(State(app): State<ApiState>) -> Handled {
    let bytes = app.cluster.backup().await?;
    Ok(([(header::CONTENT_TYPE, "application/octet-stream")], bytes).into_response())
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct RestoreQuery {
    listen_addr: Option<String>,
    advertise_addr: Option<String>,
}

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
        unlock_key: headers.get("X-Skep-Unlock-Key").and_then(|v| v.to_str().ok()).unwrap_or_default().to_owned().into(),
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

pub(crate) async fn renew(State(app): State<ApiState>, body: JsonBody) -> Handled {
    let RenewBody { join_token: token, remote_addr: remote, advertise_addr } = typed(body)?;
    let remote = if remote.is_empty() { remote } else { hostport::with_port(&remote, 2377) };
    let advertise = Some(advertise_addr).filter(|text| !text.is_empty()).map(|text| new_address(&app, &text)).transpose()?;
    app.cluster.renew(RenewRequest { token, remote, advertise }).await?;
    Ok(StatusCode::OK.into_response())
}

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
pub(crate) async fn tunnel(State(app): State<ApiState>, Path(task): Path<String>, request: Request) -> Handled {
    join(request, app.cluster.tunnel(&task)).await
}

/// Opens a connection to a node's network state.
pub(crate) async fn node_tunnel(State(app): State<ApiState>, Path(node): Path<String>, request: Request) -> Handled {
    join(request, app.cluster.network_tunnel(&node)).await
}

/// Opens a connection to a TCP port of a container on this host.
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
