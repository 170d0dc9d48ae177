//! Skep's own API, `/skep/v1/…`, for functions that Docker's API lacks. Fields are only ever added.
//!
//! | Route | Body or parameters | Response |
//! |---|---|---|
//! | `GET /skep/v1/swarm/status` | | [`SwarmStatus`] as JSON |
//! | `GET /skep/v1/swarm/failures` | | for each node, what the swarm would lose with it: `{Nodes: [{NodeID, Hostname, Problems: [{Kind, Service, Text, Advice}]}], Unchecked}`. `Kind` is `quorum`, `entry`, `data`, `image` or `waits`. `Unchecked` is the number of nodes beyond the limit |
//! | `GET /skep/v1/swarm/images` | `filters`: `reference`, `node` | images that no registry has, and those of services: `[{Names, Digest, Size, Nodes: [{Hostname, Ready}]}]`, with `Registry` or with `Builder: {Hostname, Time}` and `Copies: {Kept, Wanted}`. `Size` is null if no manager knows it |
//! | `GET /skep/v1/swarm/backup` | | the backup |
//! | `POST /skep/v1/swarm/restore` | the backup; `listen-addr`, `advertise-addr`; header `X-Skep-Unlock-Key` if it is encrypted | ID of this node as a JSON string |
//! | `POST /skep/v1/swarm/renew` | `{JoinToken, RemoteAddr}` | empty |
//! | `POST /skep/v1/join-tokens` | `{Role, Lifetime, Uses}`: `worker` or `manager`, nanoseconds (default: one hour), number of nodes (default: any) | `{JoinToken, ExpiresAt}` |
//! | `GET /skep/v1/alerts` | | `{Server, Format, Delay, DeliveredAt, Pending: {Time, Attempts, NextAttempt, Error}, Problems: [{Kind, ID, Text, Since, Reported, GoneSince}]}` |
//! | `POST /skep/v1/alerts` | `{Url, Format, Delay}`: an empty address turns alerts off; missing fields keep their value | the same |
//! | `POST /skep/v1/alerts/test` | | the same, after a test message was delivered |
//! | `GET /skep/v1/entry` | | host names of services: `{CA, Email, CustomRoot, EABKeyID, Error, Hosts: [{Host, Path, RedirectsTo, Warnings, Service, Tasks, OwnCertificate, ExpiresAt, RenewsAt, Error, NextAttempt, Wildcard}], NodeConstraints, Nodes: [{Hostname, Error}]}`. `CA` is empty until the user has chosen a certificate authority |
//! | `POST /skep/v1/entry` | `{Email, CA, Root, EABKeyID, EABKey, DNSHook, ReadTraefik, TrustedProxies, NodeConstraints}`: an empty `CA` stands for Let's Encrypt; the last two are texts with commas; missing fields keep their value | the same |
//! | `POST /skep/v1/entry/renew` | `{Hosts}` or `{All: true}`: requests new certificates and keys | the same |
//! | `POST /skep/v1/entry/check` | `{Url}`: an address of a service | its response on this node, or on a node with an entry: `{Status, Problem, Error, Duration, DNSError}`, with the duration in milliseconds. `Problem` is `connection`, `certificate` or `protocol` if there is no status. `DNSError` says why DNS has no address for the host name |
//! | `GET /skep/v1/timeline` | as `GET /events` | all recorded events of the swarm as JSON lines, then new ones |
//! | `POST /skep/v1/ui/links` | `{Role, Lifetime}`: `viewer` (default) or `admin`, nanoseconds (default: eight hours) | `{ID, Url, Fingerprint, Role, CreatedAt, ExpiresAt}` |
//! | `GET /skep/v1/ui/sessions` | | `[{ID, Role, CreatedAt, ExpiresAt, OpenedAt, Address}]`; `OpenedAt` is null for links that were not opened |
//! | `DELETE /skep/v1/ui/sessions/{id}` | | empty |
//! | `POST /skep/v1/build` | as `POST /build`, and the parameters in `builds`; the archive has a folder for each context | events as JSON lines |
//! | `POST /skep/v1/tasks/{id}/tunnel` | connection upgrade | a connection to the task's node that serves the API of its container |
//! | `POST /skep/v1/nodes/{id}/tunnel` | connection upgrade | a connection to the node that serves `/skep/v1/network/…`, `/skep/v1/load/…`, and the calls that list, inspect, remove, back up and restore its volumes |
//! | `GET /skep/v1/why/{service or task}` | | `{Lines, Errors: [{Time, Task, Node, State, Error, Count}]}`: why it does not run |
//! | `POST /skep/v1/forecast` | a change, see `forecast` | its effect on the tasks; nothing is written |
//! | `GET /skep/v1/watch/all` | | all objects of the swarm as rows for lists |
//! | `GET /skep/v1/watch` | `since`: index of the rows that the client has; WebSocket | changes as JSON lines |
//! | `GET /skep/v1/logs` | WebSocket; `of` (services and tasks, separated by commas), `tail` (default: 200), `since`, `follow` | JSON lines: `{Time, Service, Task, Node, Stream, Line}`; `{Dropped: N}` if the client was too slow; `{Error}` |
//! | `GET /skep/v1/shell/{task or container of this host}` | WebSocket; `command` (default: any shell), `width`, `height` | binary messages: terminal; text messages: `{Width, Height}` from the client, `{ExitCode}` or `{Error}` to it |
//! | `GET /skep/v1/load` | `task`, `service` or `node` | load of the last 24 hours: `{Step, Start, Series: [{ID, Name, Cpu: [cores], Memory: [bytes]}]}` |
//! | `GET /skep/v1/load/now` | | current load of this host: `{Tasks: {ID: [cores, bytes]}, Node: [cores, bytes]}` |
//! | `GET /skep/v1/load/services` | | current load of all services, the busiest first: `[{ID, Name, Running, Desired, Measured, Cpu, Memory, Connections, Accepts, Busiest: {ID, Name, Cpu}}]`. `Measured` is the number of running tasks whose load is known |
//! | `GET /skep/v1/load/recorded` | `task` or `service` (default: the host) | the same as `load`, from this host only |
//! | `GET /skep/v1/volumes` | `filters` as for `GET /volumes` | volumes of this host: `[{Name, Driver, Size, Services, InUse}]`. `Size` is null if it takes long to measure |
//! | `GET /skep/v1/paths` | `path` | a path of this host: `{Exists, Empty, Inode, Changed: [seconds, nanoseconds]}` |
//! | `GET /skep/v1/kept-volumes` | `filters` | replaced files on this host, in the same form, with `Kept: {ID, Until}` |
//! | `DELETE /skep/v1/kept-volumes/{name}/{ID or all}` | | empty |
//! | `DELETE /skep/v1/preview-volumes` | `stack` | removes the volumes of a preview on this host: `{InUse: [name]}`, those that containers still use |
//! | `GET /skep/v1/swarm-volumes` | | the records of the managers: `[{Name, NodeID, Origin, Generation, Since, Services, Constraints, Protected, Copies: [{NodeID, Origin, Generation}]}]` |
//! | `GET /skep/v1/swarm-volumes/{name}/nodes` | | IDs of the nodes with its files: the holder, or without a record all that report files |
//! | `POST /skep/v1/volumes/{name}/use` | `{Node, AcceptAge, Empty}`: a node with other files of the volume, the max age of a standby's copy in nanoseconds, and whether missing volumes start empty | empty; the tasks that use the volume move there |
//! | `POST /skep/v1/volumes/{name}/move` | `{Node, From, Replace}`: the target, the source if several nodes have the volume, and whether a volume of the target is put aside | `{Service, ServiceID, Volumes, From, To, Size, Sent, Step, Since, Error, ID, IsRestore}`. `Step` is `copying`, `preparing`, `stopping`, `last-pass`, `switched`, `done` or `cancelled` |
//! | `GET /skep/v1/volumes/{name}/move` | | the same for the latest move |
//! | `DELETE /skep/v1/volumes/{name}/move` | | the same; the move is cancelled |
//! | `POST /skep/v1/images/{image}` | | `{ID}`: the daemon has got an image that no registry has from another node |
//! | `POST /skep/v1/uploads/missing` | the configuration of an image; `name` | the layers that this host lacks: `[{DiffID, Offset}]`. `Offset` is the number of uncompressed bytes that have arrived |
//! | `PATCH /skep/v1/uploads/layers/{DiffID}` | up to 8 MiB of the uncompressed layer, optionally with `Content-Encoding: gzip`; `offset` | empty |
//! | `POST /skep/v1/uploads/image` | the configuration; `name` | `{ID}`: the layers are verified, and the image has the name |
//! | `POST /skep/v1/volumes/{name}/backup` | `{Target, Key, S3: {Endpoint, Region, ID, Secret, Token}, Keep}`: an absolute path or `s3://BUCKET/PREFIX`, the text of the key file, access to the object store, such as `7d 4w` | progress as JSON lines, as for `POST /images/create`. The last line has the status `done`, with the sent bytes and the size, or an error. Disconnecting cancels the backup |
//! | `POST /skep/v1/backups` | `{Target, Key, S3, Volume}`: all volumes if the name is empty | `[{Volume, Time, Host, Files, Size, Sent, Origin, Group, Damaged, Damage, LostFiles}]`, oldest first |
//! | `POST /skep/v1/backups/check` | the same | the same, after all packs were read |
//! | `POST /skep/v1/swarm-backups/{name}/{work}` | `{Node, Until, Origin, Alone, Repin}`, and `{Target, Key, S3}` or `Kept` unless the backups are scheduled. `work` is `list`, `check`, `choose`, `to-volume`, `to-directory` with `Directory`, or `restore` with the `Backups` that `choose` has returned | `{ID, NodeID, Hostname, Services: [{Name, HasTask}], Backups, Omitted}` when the node has done the work. `restore` answers at once, and continues as a move with this `ID` |
//! | `POST /skep/v1/swarm-backups/{name}/make` | `{}` | the same when the managers have made the scheduled backup out of turn. `Backups` has `{Volume, Time, Size, Sent}` for each volume of this moment |
//! | `POST /skep/v1/backups/restore` | `{Target, Key, S3, Volume, Directory, Until, Origin, Kept}`: into a directory instead of the volume; the newest backup until a time in seconds since 1970; replaced files instead of a backup | progress as for a backup |
//! | `GET /skep/v1/image-volumes/{image}` | header `X-Registry-Auth` | the paths that an image of a registry or of the swarm declares as volumes |
//! | `GET /skep/v1/manifests/{image}` | header `X-Registry-Auth` | the manifest or index of an image in its registry, unchanged |
//! | `GET /skep/v1/stacks/{name}/history` | | deploys, newest first: `[{Time, ID, Number, State, Services: [{ID, Name, Change, Spec, Reverted}]}]` |
//! | `GET`, `POST`, `DELETE /skep/v1/stacks/{name}/deploy` | `DeployBody` for `POST` | the latest deploy. `POST` starts one, and `DELETE` takes it back |
//! | `POST /skep/v1/stacks/{name}/rollback` | `{Deploy, Prune}` | `{Number, Warnings, Deploy}` |
//! | `POST /skep/v1/services/{id}/rebalance` | | empty. The service has the field `RebalancingSince` until its tasks are evenly spread over the nodes |
//! | `GET /skep/v1/services/{id}/scale-trial` | settings of autoscaling, such as `cpu=60%25` | what autoscaling would have done with the recorded load: `{Since, Until, Changes: [{At, From, To, Cause}], NumberOfChanges, Simulated, Real: {Min, Max, TaskSeconds, SecondsAboveTarget}}` |
//! | `GET /skep/v1/services/{id}/scale-history` | | the recorded load for each target of autoscaling, as the average of the tasks: `{Start, Step, Replicas: [number], Targets: [{Metric, Target, Averages}]}` |
//! | `GET /skep/v1/network/dump` | | this host's network state in the kernel, and how it differs from the expected state |
//! | `GET /skep/v1/network/doctor` | | the same with `Findings`, for which other nodes are probed; takes several seconds |

use std::time::Duration;

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::IntoResponse;
use serde::Deserialize;
use serde_json::{Value, json};
use skep_own_api::access::CreatedToken;
use skep_types::control::{ControlRequest, ControlResponse, RestoreRequest, SwarmStatus};
use skep_types::{Time, hostport};
use tokio::io::DuplexStream;

use crate::body::JsonBody;
use crate::error::{ApiError, Handled};
use crate::query::QueryFields;
use crate::schema::{JOIN_TOKEN, SWARM_RENEW};
use crate::server::hijack::Hijack;
use crate::swarm::cluster::unexpected;
use crate::swarm::membership::{advertise, data_path, listen_address};
use crate::swarm::nodes::read_role;
use crate::{ApiResult, ApiState};

/// Max size of a backup: twice the tables of a swarm with a million tasks.
const MAX_BACKUP: usize = 1 << 30;

fn shown(s: &SwarmStatus) -> Value {
    let reachable = s.managers.iter().filter(|m| m.voter && m.reachable).count();
    let voters = s.managers.iter().filter(|m| m.voter).count();
    let position = |m: &skep_types::control::ManagerPosition| {
        json!({
            "NodeID": m.node, "Hostname": m.hostname, "Addr": m.addr, "Leader": m.leader, "Voter": m.voter, "Observer": m.observer,
            // Only the leader knows these values.
            "Reachable": m.reachable, "Matched": m.matched,
            "Lag": m.matched.map(|at| s.last_log.saturating_sub(at)),
        })
    };
    let certificate = |(node, name, from, until): &(skep_types::NodeId, String, Time, Time)| {
        json!({
            "NodeID": node, "Hostname": name, "NotBefore": from.rfc3339(), "NotAfter": until.rfc3339(),
            "SecondsLeft": until.since(s.time).as_secs(),
        })
    };
    json!({
        "ClusterID": s.cluster, "NodeID": s.by, "ByLeader": s.by_leader, "Time": s.time.rfc3339(), "Term": s.term,
        "LastLog": s.last_log, "Committed": s.committed,
        "Quorum": {
            "Managers": voters, "Needed": voters / 2 + 1, "Reachable": reachable,
            "MayFail": s.by_leader.then(|| reachable.saturating_sub(voters / 2 + 1)),
        },
        "Snapshot": {"Index": s.snapshot, "AgeSeconds": s.snapshot_age.map(|a| a.as_secs()), "Bytes": s.snapshot_bytes},
        "LogBytes": s.log_bytes, "Managers": s.managers.iter().map(position).collect::<Vec<_>>(),
        "Certificates": s.certificates.iter().map(certificate).collect::<Vec<_>>(),
    })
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

pub(crate) async fn renew(State(app): State<ApiState>, body: JsonBody) -> Handled {
    let mut f = body.fields(&SWARM_RENEW)?;
    let (token, remote): (String, String) = (f.get("JoinToken")?, f.get("RemoteAddr")?);
    let remote = if remote.is_empty() { remote } else { hostport::with_port(&remote, 2377) };
    app.cluster.renew(&token, &remote).await?;
    Ok(StatusCode::OK.into_response())
}

pub(crate) async fn create_join_token(State(app): State<ApiState>, body: JsonBody) -> Handled {
    let mut f = body.fields(&JOIN_TOKEN)?;
    let role = read_role(&mut f)?;
    let lifetime = Some(f.number("Lifetime")?).filter(|n| *n != 0).map(Duration::from_nanos);
    let uses = Some(f.number("Uses")?).filter(|n| *n != 0).map(|n| u32::try_from(n).unwrap_or(u32::MAX));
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

/// Connects the client's connection to `far`.
async fn join(mut request: Request, far: impl Future<Output = ApiResult<DuplexStream>>) -> Handled {
    let hijack = Hijack::new(&mut request);
    if !hijack.is_upgrade() {
        return Err(ApiError::invalid("a tunnel requires a connection upgrade (headers Connection: Upgrade, Upgrade: tcp)"));
    }
    let mut far = far.await?;
    let (response, opening) = hijack.accept(true);
    tokio::spawn(async move {
        if let Some(mut near) = opening.await {
            // Ends when either side closes. An error has the same meaning.
            let _ = tokio::io::copy_bidirectional(&mut near, &mut far).await;
        }
    });
    Ok(response)
}
