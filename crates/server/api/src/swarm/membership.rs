//! `/swarm/…`.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use serde::Deserialize;
use serde_json::{Value, json};
use skep_types::control::{AdvertiseFrom, ControlRequest, ControlResponse, InitRequest, JoinRequest};
use skep_types::object::Cluster;
use skep_types::spec::{Availability, ClusterSpec};
use skep_types::{Ipv4Net, Secret, hostport};

use super::cluster::{unexpected, version};
use super::nodes::{read_availability, tls_json};
use crate::body::JsonBody;
use crate::error::{ApiError, Handled};
use crate::fields::JsonFields;
use crate::query::{QueryFields, truth};
use crate::time::nanos;
use crate::{ApiState, schema};

/// Default port of managers.
const DEFAULT_PORT: u16 = 2377;
/// Default pool for the subnets of overlay networks.
const DEFAULT_POOL: &str = "10.0.0.0/8";

/// Returns the swarm's spec.
pub(crate) fn spec_json(spec: &ClusterSpec) -> Value {
    let mut ca = json!({"NodeCertExpiry": nanos(spec.node_cert_expiry)});
    if spec.ca.force_rotate != 0 {
        ca["ForceRotate"] = json!(spec.ca.force_rotate);
    }
    json!({
        "Name": "default", "Labels": spec.labels, "Orchestration": {"TaskHistoryRetentionLimit": spec.task_history_limit},
        "Raft": {
            "SnapshotInterval": spec.snapshot_interval, "KeepOldSnapshots": spec.old_snapshots,
            "LogEntriesForSlowFollowers": spec.slow_follower_entries, "ElectionTick": 10, "HeartbeatTick": 1,
        },
        "Dispatcher": {"HeartbeatPeriod": nanos(spec.heartbeat_period)}, "CAConfig": ca, "TaskDefaults": {},
        "EncryptionConfig": {"AutoLockManagers": spec.auto_lock},
    })
}

/// Returns the swarm as JSON. `GET /swarm` includes the join tokens; `info` does not.
pub(crate) fn cluster_json(c: &Cluster, tokens: bool) -> Value {
    let pools: Vec<String> = c.address_pools.iter().map(ToString::to_string).collect();
    let mut out = json!({
        "ID": c.id, "Version": {"Index": c.meta.version.0}, "CreatedAt": c.meta.created_at.rfc3339(),
        "UpdatedAt": c.meta.updated_at.rfc3339(), "Spec": spec_json(&c.spec), "TLSInfo": tls_json(&c.tls),
        "RootRotationInProgress": c.root_rotation.is_some(), "DefaultAddrPool": pools, "SubnetSize": c.subnet_size,
        "DataPathPort": c.data_path_port,
    });
    if tokens {
        out["JoinTokens"] = json!({"Worker": c.worker_token, "Manager": c.manager_token});
    }
    out
}

pub(crate) async fn inspect(State(app): State<ApiState>) -> Handled {
    match app.cluster.call(ControlRequest::GetCluster).await? {
        ControlResponse::Cluster(cluster) => Ok(Json(cluster_json(&cluster, true)).into_response()),
        other => Err(unexpected(&other)),
    }
}

/// Reads a spec on top of `base`. Fields that are zero keep their default.
pub(crate) fn spec(mut f: JsonFields, base: ClusterSpec) -> Handled<ClusterSpec> {
    let name: String = f.get("Name")?;
    if !matches!(name.as_str(), "" | "default") {
        return Err(ApiError::invalid("rpc error: code = InvalidArgument desc = swarm spec must be named \"default\""));
    }
    let mut out = base;
    out.labels = f.get("Labels")?;
    let mut orchestration = f.object("Orchestration")?;
    if let Some(limit) = orchestration.option("TaskHistoryRetentionLimit")? {
        out.task_history_limit = limit;
    }
    let mut raft = f.object("Raft")?;
    match raft.number("SnapshotInterval")? {
        0 => {}
        n => out.snapshot_interval = n,
    }
    let keep = raft.number("KeepOldSnapshots")?;
    out.old_snapshots = u8::try_from(keep).map_err(|_| {
        let text = "must be 255 or less, because each snapshot contains the whole state of the swarm";
        ApiError::invalid(format!("Spec.Raft.KeepOldSnapshots {text}: {keep}"))
    })?;
    match raft.number("LogEntriesForSlowFollowers")? {
        0 => {}
        n => out.slow_follower_entries = n,
    }
    // These values are fixed. `inspect` returns them, so updates send them back.
    for (key, fixed) in [("ElectionTick", 10), ("HeartbeatTick", 1)] {
        let n = raft.number(key)?;
        if n != 0 && n != fixed {
            return Err(ApiError::unbuilt(format!("Spec.Raft.{key} = {n}")));
        }
    }
    let mut dispatcher = f.object("Dispatcher")?;
    match dispatcher.number("HeartbeatPeriod")? {
        0 => {}
        n => out.heartbeat_period = Duration::from_nanos(n),
    }
    let mut ca = f.object("CAConfig")?;
    match ca.number("NodeCertExpiry")? {
        0 => {}
        n if n < 3_600_000_000_000 => {
            return Err(ApiError::invalid(
                "rpc error: code = InvalidArgument desc = minimum certificate expiry time is: 1h0m0s",
            ));
        }
        n => out.node_cert_expiry = Duration::from_nanos(n),
    }
    let external: Vec<Value> = ca.get("ExternalCAs")?;
    if !external.is_empty() {
        return Err(ApiError::unbuilt("swarm --external-ca"));
    }
    out.ca.signing_cert = ca.get("SigningCACert")?;
    out.ca.signing_key = Secret(ca.get("SigningCAKey")?);
    out.ca.force_rotate = ca.get("ForceRotate")?;
    let mut encryption = f.object("EncryptionConfig")?;
    out.auto_lock = encryption.get("AutoLockManagers")?;
    Ok(out)
}

fn availability(text: &str) -> Handled<Availability> {
    if text.is_empty() { Ok(Availability::Active) } else { read_availability(text) }
}

/// Returns the port of an address that has one.
fn named_port(text: &str, flag: &str) -> Handled<Option<u16>> {
    let Some(port) = hostport::split(text).1 else { return Ok(None) };
    let number = port.parse().ok().filter(|p| *p != 0);
    number
        .map(Some)
        .ok_or_else(|| ApiError::invalid(format!("{flag} {text}: invalid port {port:?}: must be between 1 and 65535")))
}

fn port_of(listen: &str) -> u16 {
    hostport::split(listen).1.and_then(|port| port.parse().ok()).unwrap_or(DEFAULT_PORT)
}

/// Resolves an IP address or the name of an interface to an address. `kind` is the name of the address in Docker's error text.
fn resolve(app: &ApiState, text: &str, kind: &str, flag: &str) -> Handled<IpAddr> {
    let host = hostport::split(text).0;
    if let Ok(address) = host.parse::<IpAddr>() {
        if address.is_unspecified() {
            return Err(ApiError::invalid(format!(
                "{kind} address must be a non-zero IP address or network interface (with optional port number): {flag} {text}"
            )));
        }
        return Ok(address);
    }
    let mut found = app.cluster.addresses().into_iter().filter(|(name, _)| name == host).map(|(_, a)| a);
    match (found.next(), found.next()) {
        (Some(one), None) => Ok(one.into()),
        (Some(_), Some(_)) => {
            Err(ApiError::invalid(format!("interface {host} has more than one IPv4 address: specify the address with {flag}")))
        }
        _ => Err(ApiError::invalid(format!(
            "{kind} address must be a non-zero IP address or network interface: {flag} {text} is neither an IP address nor an \
             interface of this host with an IPv4 address"
        ))),
    }
}

/// Returns the address and port that other nodes use, and how the address was chosen.
pub(crate) fn advertise(app: &ApiState, requested: &str, listen: &str) -> Handled<(String, AdvertiseFrom)> {
    let port = port_of(listen);
    let requested =
        if requested.is_empty() { app.cluster.default_advertise().unwrap_or_default() } else { requested.to_owned() };
    if !requested.is_empty() {
        let address = resolve(app, &requested, "advertise", "--advertise-addr")?;
        let port = named_port(&requested, "--advertise-addr")?.unwrap_or(port);
        let host = hostport::split(&requested).0;
        let from = match host.parse::<IpAddr>() {
            Ok(_) => AdvertiseFrom::Given,
            Err(_) => AdvertiseFrom::Interface(host.to_owned()),
        };
        return Ok((SocketAddr::new(address, port).to_string(), from));
    }
    let listening: Option<IpAddr> = hostport::split(listen).0.parse().ok();
    if let Some(address) = listening.filter(|a| !a.is_unspecified()) {
        return Ok((SocketAddr::new(address, port).to_string(), AdvertiseFrom::Given));
    }
    Ok((format!("{}:{port}", only_address(app, "an IP address to advertise")?), AdvertiseFrom::Found))
}

/// Returns the only address of this host that other hosts may reach. `requested` is its purpose in Docker's error text.
fn only_address(app: &ApiState, requested: &str) -> Handled<Ipv4Addr> {
    let found: Vec<(String, Ipv4Addr)> =
        app.cluster.addresses().into_iter().filter(|(_, a)| !a.is_loopback() && !a.is_link_local()).collect();
    match found.as_slice() {
        [(_, one)] => Ok(*one),
        [] => Err(ApiError::invalid("could not find the system's IP address")),
        several => {
            let list: Vec<String> = several.iter().map(|(name, a)| format!("{a} on {name}")).collect();
            Err(ApiError::invalid(format!(
                "could not choose {requested} since this system has multiple addresses ({})",
                list.join(", ")
            )))
        }
    }
}

/// Returns the address for the packets of containers, which travel by IPv4. `None` means the advertised address.
pub(crate) fn data_path(app: &ApiState, text: &str, advertised: &str) -> Handled<Option<Ipv4Addr>> {
    if text.is_empty() {
        return match hostport::split(advertised).0.parse::<IpAddr>() {
            Ok(IpAddr::V6(address)) if address.is_loopback() => Ok(Some(Ipv4Addr::LOCALHOST)),
            Ok(IpAddr::V6(_)) => only_address(app, "an IPv4 address for --data-path-addr").map(Some),
            _ => Ok(None),
        };
    }
    match resolve(app, text, "data path", "--data-path-addr")? {
        IpAddr::V4(address) => Ok(Some(address)),
        IpAddr::V6(_) => Err(ApiError::invalid(format!("--data-path-addr {text}: must be an IPv4 address"))),
    }
}

/// Returns the listen address as `ip:port`, resolving the name of an interface.
pub(crate) fn listen_address(app: &ApiState, text: &str) -> Handled<String> {
    let port = named_port(text, "--listen-addr")?.unwrap_or(DEFAULT_PORT);
    let address = match hostport::split(text).0 {
        "" => Ipv4Addr::UNSPECIFIED.into(),
        host => host.parse().or_else(|_| resolve(app, text, "listen", "--listen-addr"))?,
    };
    Ok(SocketAddr::new(address, port).to_string())
}

/// Parses the address pools and the prefix length of the subnets that are allocated from them.
fn address_pools(texts: &[String], size: u64) -> Handled<(Vec<Ipv4Net>, u8)> {
    let texts = if texts.is_empty() { &[DEFAULT_POOL.to_owned()] } else { texts };
    let parse = |text: &String| text.parse::<Ipv4Net>().map_err(|e| ApiError::invalid(e.to_string()));
    let pools = texts.iter().map(parse).collect::<Handled<Vec<_>>>()?;
    let size = if size == 0 { 24 } else { size };
    for (i, pool) in pools.iter().enumerate() {
        if let Some(other) = pools[..i].iter().find(|p| p.overlaps(pool)) {
            return Err(ApiError::invalid(format!("default address pools {other} and {pool} overlap")));
        }
        // A smaller subnet has no address for a task.
        if !(u64::from(pool.prefix)..=29).contains(&size) {
            let text = format!(
                "default address pool {pool} cannot be split into subnets of size {size}: must be between {} and 29",
                pool.prefix
            );
            return Err(ApiError::invalid(text));
        }
    }
    // The size is at most 29.
    Ok((pools, size as u8))
}

pub(crate) async fn init(State(app): State<ApiState>, body: JsonBody) -> Handled {
    let mut f = body.fields(&schema::SWARM_INIT)?;
    let listen: String = f.get("ListenAddr")?;
    if listen.is_empty() {
        return Err(ApiError::invalid("invalid ListenAddr \"\": invalid empty address"));
    }
    let listen_addr = listen_address(&app, &listen)?;
    let requested: String = f.get("AdvertiseAddr")?;
    let path: String = f.get("DataPathAddr")?;
    let force_new_cluster: bool = f.get("ForceNewCluster")?;
    let auto_lock: bool = f.get("AutoLockManagers")?;
    let port = f.number("DataPathPort")?;
    let data_path_port = match u16::try_from(port) {
        Ok(0) => 0,
        Ok(p) if (1024..=49151).contains(&p) => p,
        _ => return Err(ApiError::invalid(format!("Datapath port number is not in valid range (1024-49151) : {port}"))),
    };
    let address_pools = address_pools(&f.get::<Vec<String>>("DefaultAddrPool")?, f.number("SubnetSize")?)?;
    let state = app.cluster.info().await;
    if state.state != skep_types::control::LocalState::Inactive && !force_new_cluster {
        let leave = "Use \"docker swarm leave\" to leave this swarm and join another one.";
        let advice = match state.manager_count {
            _ if !state.error.is_empty() => state.error,
            Some(2..) => {
                format!("{leave} To keep this swarm after the loss of its other managers, add --force-new-cluster instead.")
            }
            _ => leave.to_owned(),
        };
        return Err(ApiError::new(
            skep_types::control::Code::Unavailable,
            format!("This node is already part of a swarm. {advice}"),
        ));
    }
    // With `--force-new-cluster`, the node keeps its address unless another one is given.
    let (advertise_addr, advertise_from) = match (force_new_cluster, requested.as_str()) {
        (true, "") => Default::default(),
        _ => advertise(&app, &requested, &listen_addr)?,
    };
    let request = InitRequest {
        data_path_addr: data_path(&app, &path, &advertise_addr)?,
        advertise_addr,
        advertise_from,
        listen_addr,
        data_path_port,
        availability: availability(&f.get::<String>("Availability")?)?,
        spec: {
            let inner = f.object("Spec")?;
            let mut spec = spec(inner, ClusterSpec::default())?;
            spec.auto_lock |= auto_lock;
            spec
        },
        address_pools,
        force_new_cluster,
    };
    if force_new_cluster && state.state != skep_types::control::LocalState::Inactive {
        check_kept_settings(&request, state.cluster.as_deref())?;
    }
    let id = app.cluster.init(request).await?;
    Ok(Json(json!(id)).into_response())
}

/// Rejects the settings that `--force-new-cluster` would not apply. Clients always send the defaults, so these count as not given.
/// The `current` settings are unknown without a leader.
fn check_kept_settings(request: &InitRequest, current: Option<&Cluster>) -> Handled<()> {
    let (pools, size) = &request.address_pools;
    let kept = if request.data_path_port != 0 && current.is_none_or(|c| c.data_path_port != request.data_path_port) {
        "the data path port: remove --data-path-port"
    } else if request.address_pools != address_pools(&[], 0)?
        && current.is_none_or(|c| c.address_pools != *pools || c.subnet_size != *size)
    {
        "the address pools: remove --default-addr-pool and --default-addr-pool-mask-length"
    } else if request.availability != Availability::Active {
        "the availability of the node: remove --availability, and use \"docker node update\" afterwards"
    } else if request.spec != ClusterSpec::default() && current.is_none_or(|c| c.spec != request.spec) {
        "the settings of the swarm: remove options such as --autolock, and use \"docker swarm update\" afterwards"
    } else {
        return Ok(());
    };
    Err(ApiError::invalid(format!("--force-new-cluster keeps {kept}")))
}

pub(crate) async fn join(State(app): State<ApiState>, body: JsonBody) -> Handled {
    let mut f = body.fields(&schema::SWARM_JOIN)?;
    let listen_addr = listen_address(&app, &f.get::<String>("ListenAddr")?)?;
    let requested: String = f.get("AdvertiseAddr")?;
    let path: String = f.get("DataPathAddr")?;
    let remotes: Vec<String> = f.get("RemoteAddrs")?;
    if remotes.is_empty() {
        return Err(ApiError::invalid("at least 1 RemoteAddr is required to join"));
    }
    let token: String = f.get("JoinToken")?;
    if token.is_empty() {
        return Err(ApiError::invalid("join token is necessary"));
    }
    let (advertise_addr, advertise_from) = advertise(&app, &requested, &listen_addr)?;
    let request = JoinRequest {
        data_path_addr: data_path(&app, &path, &advertise_addr)?,
        advertise_addr,
        advertise_from,
        listen_addr,
        remote_addrs: remotes.iter().map(|r| hostport::with_port(r, DEFAULT_PORT)).collect(),
        token,
        availability: availability(&f.get::<String>("Availability")?)?,
    };
    app.cluster.join(request).await?;
    Ok(StatusCode::OK.into_response())
}

#[derive(Deserialize)]
pub(crate) struct LeaveQuery {
    force: Option<String>,
}

pub(crate) async fn leave(State(app): State<ApiState>, QueryFields(query): QueryFields<LeaveQuery>) -> Handled {
    app.cluster.leave(truth(query.force.as_ref())).await?;
    Ok(StatusCode::OK.into_response())
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct UpdateQuery {
    version: Option<String>,
    rotate_worker_token: Option<String>,
    rotate_manager_token: Option<String>,
    rotate_manager_unlock_key: Option<String>,
}

pub(crate) async fn update(
    State(app): State<ApiState>,
    QueryFields(query): QueryFields<UpdateQuery>,
    body: JsonBody,
) -> Handled {
    app.cluster
        .call(ControlRequest::UpdateCluster {
            version: version(query.version.as_ref(), "swarm")?,
            spec: spec(body.fields(&schema::SWARM_SPEC)?, ClusterSpec::default())?,
            rotate_worker: truth(query.rotate_worker_token.as_ref()),
            rotate_manager: truth(query.rotate_manager_token.as_ref()),
            rotate_unlock: truth(query.rotate_manager_unlock_key.as_ref()),
        })
        .await?;
    Ok(StatusCode::OK.into_response())
}

pub(crate) async fn unlock_key(State(app): State<ApiState>) -> Handled {
    match app.cluster.call(ControlRequest::GetUnlockKey).await? {
        ControlResponse::UnlockKey(key) => Ok(Json(json!({"UnlockKey": key.0})).into_response()),
        other => Err(unexpected(&other)),
    }
}

pub(crate) async fn unlock(State(app): State<ApiState>, body: JsonBody) -> Handled {
    let mut f = body.fields(&schema::SWARM_UNLOCK)?;
    let key: String = f.get("UnlockKey")?;
    app.cluster.unlock(&key).await?;
    Ok(StatusCode::OK.into_response())
}
