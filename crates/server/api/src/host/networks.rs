//! Networks: `/networks/…`. The list contains the networks of this host and of the swarm.

use std::net::Ipv4Addr;
use std::sync::Arc;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::IntoResponse;
use axum::{Extension, Json};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use skep_types::container::ContainerInfo;
use skep_types::control::{Code, ControlRequest, ControlResponse};
use skep_types::host::LocalNetworkInfo;
use skep_types::net::Subnet;
use skep_types::object::Network;
use skep_types::{IpNet, Ipv4Net, NetworkId};

use super::network_status;
use super::prune::{Failures, PruneFilter};
use crate::body::{JsonBody, no_content};
use crate::error::{ApiError, Handled};
use crate::filters::Filters;
use crate::query::{QueryFields, truth};
use crate::server::admission;
use crate::version::ApiVersion;
use crate::{ApiState, schema};

/// Option that contains the VXLAN ID of an overlay network.
pub(crate) const VXLAN_ID: &str = "com.docker.network.driver.overlay.vxlanid_list";

const FILTERS: [&str; 7] = ["dangling", "driver", "id", "label", "name", "scope", "type"];

fn containers_on(id: &str, containers: &[ContainerInfo]) -> Value {
    let mut out = Map::new();
    for c in containers.iter().filter(|c| c.pid != 0) {
        for e in c.endpoints.iter().filter(|e| e.network_id == id) {
            let address = e.address.map(|a| format!("{a}/{}", e.prefix)).unwrap_or_default();
            let entry = json!({
                "Name": c.name, "EndpointID": e.endpoint_id, "MacAddress": e.mac, "IPv4Address": address,
                "IPv6Address": e.address6.map(|n| n.to_string()).unwrap_or_default(),
            });
            out.insert(c.id.clone(), entry);
        }
    }
    Value::Object(out)
}

/// Returns a subnet. A `--config-only` network may have no gateway.
fn pool(subnet: &Subnet) -> Value {
    let mut pool = json!({"Subnet": subnet.net.to_string()});
    if let Some(gateway) = subnet.gateway {
        pool["Gateway"] = gateway.to_string().into();
    }
    if let Some(range) = subnet.range {
        pool["IPRange"] = range.to_string().into();
    }
    if !subnet.auxiliary.is_empty() {
        pool["AuxiliaryAddresses"] = json!(subnet.auxiliary);
    }
    pool
}

pub(crate) fn local(n: &LocalNetworkInfo, containers: &[ContainerInfo]) -> Value {
    let a = &n.addressing;
    let driver = if a.ipam_driver.is_empty() { "default" } else { &a.ipam_driver };
    let options = if a.ipam_options.is_empty() { Value::Null } else { json!(a.ipam_options) };
    let mut pools: Vec<Value> = a.subnets.iter().map(pool).collect();
    if driver == "null" && pools.is_empty() {
        pools.push(json!({"Subnet": "0.0.0.0/0"}));
    }
    json!({
        "Name": n.name, "Id": n.id, "Created": n.created.rfc3339(), "Scope": "local", "Driver": n.driver,
        "EnableIPv4": a.ipv4.unwrap_or(true), "EnableIPv6": a.ipv6.unwrap_or(false),
        "IPAM": {"Driver": driver, "Options": options, "Config": pools}, "Internal": n.internal,
        "Attachable": n.attachable, "Ingress": false, "ConfigFrom": {"Network": n.config_from}, "ConfigOnly": n.config_only,
        "Containers": containers_on(&n.id, containers), "Options": n.options, "Labels": n.labels,
    })
}

pub(crate) fn swarm(n: &Network, containers: &[ContainerInfo]) -> Value {
    let mut options = n.spec.options.clone();
    if n.spec.each_host.is_none() {
        options.insert(VXLAN_ID.to_owned(), n.vni.to_string());
    }
    let pools: Vec<Value> = subnets(n).iter().map(pool).collect();
    let ipam_options = if n.spec.ipam_options.is_empty() { Value::Null } else { json!(n.spec.ipam_options) };
    let (driver, from) = n.spec.each_host.as_ref().map_or(("overlay", ""), |e| (&e.driver, &e.config_from));
    json!({
        "Name": n.spec.name, "Id": n.id, "Created": n.meta.created_at.rfc3339(), "Scope": "swarm", "Driver": driver,
        "EnableIPv4": true, "EnableIPv6": n.v6.is_some(),
        "IPAM": {"Driver": "default", "Options": ipam_options, "Config": pools},
        "Internal": n.spec.internal, "Attachable": n.spec.attachable, "Ingress": n.spec.ingress,
        "ConfigFrom": {"Network": from}, "ConfigOnly": false, "Containers": containers_on(&n.id.to_string(), containers),
        "Options": options, "Labels": n.spec.labels,
    })
}

/// Returns the subnets of a network of the swarm. Node-local networks have theirs on each host.
#[must_use]
pub fn subnets(n: &Network) -> Vec<Subnet> {
    if n.spec.each_host.is_some() {
        return Vec::new();
    }
    let four = n.subnets().map(|subnet| Subnet {
        net: subnet.net.into(),
        gateway: Some(subnet.gateway.into()),
        range: subnet.range.map(IpNet::from),
        auxiliary: subnet.auxiliary.iter().map(|(name, addr)| (name.clone(), (*addr).into())).collect(),
    });
    let six = n.v6.map(|v6| Subnet {
        net: v6.subnet.into(),
        gateway: Some(v6.gateway.into()),
        range: n.spec.ip_range6.map(IpNet::from),
        auxiliary: n.spec.auxiliary6.iter().map(|(name, addr)| (name.clone(), (*addr).into())).collect(),
    });
    four.chain(six).collect()
}

/// Returns how many addresses of an overlay network are in use. Only managers have the list.
async fn swarm_status(app: &ApiState, network: &Network) -> Option<Value> {
    let all = subnets(network);
    let request = ControlRequest::GetNetworkAddresses { network: network.id };
    let Ok(ControlResponse::Addresses(used)) = app.cluster.call(request).await else { return None };
    let both = |addr: Ipv4Addr| network.with_v6(Ipv4Net::new(addr, network.subnet.prefix)).into_iter().map(|net| net.addr);
    Some(network_status::status(&all, &used.into_iter().flat_map(both).collect()))
}

/// Returns the swarm's networks. On a worker, or without a leader, returns only those present on this host.
async fn swarm_networks(app: &ApiState) -> Vec<Arc<Network>> {
    if app.cluster.info().await.control_available
        && let Ok(ControlResponse::Networks(list)) = app.cluster.call(ControlRequest::ListNetworks).await
    {
        return list;
    }
    app.networks.overlays().await.into_iter().map(Arc::new).collect()
}

/// A network of this host or of the swarm.
enum FoundNetwork {
    Local(Box<LocalNetworkInfo>),
    Swarm(Arc<Network>),
}

impl FoundNetwork {
    fn id_and_name(&self) -> (String, &str) {
        match self {
            Self::Local(n) => (n.id.clone(), &n.name),
            Self::Swarm(n) => (n.id.to_string(), &n.spec.name),
        }
    }
}

/// Finds a network by its full ID, its name or a prefix of its ID, in this order. `scope` is empty or the required
/// scope. An ambiguous name or prefix is an error.
async fn find(app: &ApiState, target: &str, scope: &str) -> Handled<Option<FoundNetwork>> {
    let locals = if matches!(scope, "" | "local") { app.networks.list().await } else { Vec::new() };
    let swarm = if matches!(scope, "" | "swarm") { swarm_networks(app).await } else { Vec::new() };
    let all = locals.into_iter().map(|n| FoundNetwork::Local(Box::new(n))).chain(swarm.into_iter().map(FoundNetwork::Swarm));
    pick(all.collect(), target)
}

/// Rejects a new network if one of the other scope has the same name. The engine and the managers each know only their own
/// networks.
pub(crate) async fn check_name(app: &ApiState, name: &str, is_for_swarm: bool) -> Handled<()> {
    let is_taken = match is_for_swarm {
        true => app.networks.list().await.iter().any(|network| network.name == name),
        false => swarm_networks(app).await.iter().any(|network| network.spec.name == name),
    };
    let text = || format!("network with name {name} already exists");
    if is_taken { Err(ApiError::new(Code::Conflict, text())) } else { Ok(()) }
}

fn pick(mut all: Vec<FoundNetwork>, target: &str) -> Handled<Option<FoundNetwork>> {
    type Matches = fn(&str, &str, &str) -> bool;
    let keys: [(&str, Matches); 3] = [
        ("ID", |id, _, target| id == target),
        ("name", |_, name, target| name == target),
        ("ID prefix", |id, _, target| !target.is_empty() && id.starts_with(target)),
    ];
    for (key, fits) in keys {
        let mut matching = (0..all.len()).filter(|at| {
            let (id, name) = all[*at].id_and_name();
            fits(&id, name, target)
        });
        match (matching.next(), matching.count()) {
            (None, _) => {}
            (Some(at), 0) => return Ok(Some(all.swap_remove(at))),
            (Some(_), more) => {
                let count = more + 1;
                return Err(ApiError::invalid(format!("network {target} is ambiguous ({count} matches found based on {key})")));
            }
        }
    }
    Ok(None)
}

#[derive(Deserialize)]
pub(crate) struct ListQuery {
    filters: Option<String>,
}

pub(crate) async fn list(State(app): State<ApiState>, QueryFields(query): QueryFields<ListQuery>) -> Handled {
    let filters = Filters::parse(query.filters.as_deref(), &FILTERS)?;
    let types = ["builtin", "custom"];
    if let Some(other) = filters.values("type").find(|v| !types.contains(v)) {
        return Err(ApiError::invalid(format!("invalid filter: 'type'='{other}'")));
    }
    let names = filters.patterns("name");
    let ids = filters.patterns("id");
    let dangling = filters.flag("dangling")?;
    let of_host = app.networks.list().await;
    let of_swarm = swarm_networks(&app).await;
    let containers = admission::containers(&app).await?;
    let mut rows: Vec<Value> = of_host.iter().map(|n| local(n, &containers)).collect();
    rows.extend(of_swarm.iter().map(|n| swarm(n, &containers)));
    rows.retain(|row| {
        let text = |key: &str| row[key].as_str().unwrap_or_default();
        let builtin = matches!(text("Name"), "bridge" | "host" | "none") && text("Scope") == "local";
        let labels = serde_json::from_value(row["Labels"].clone()).unwrap_or_default();
        let unused = row["Containers"].as_object().is_some_and(Map::is_empty);
        ids.matches(text("Id"))
            && names.matches(text("Name"))
            && filters.exact("driver", text("Driver"))
            && filters.exact("scope", text("Scope"))
            && filters.exact("type", if builtin { "builtin" } else { "custom" })
            && dangling.is_none_or(|d| d == (unused && !builtin))
            && filters.labels("label", &labels)
    });
    Ok(Json(rows).into_response())
}

#[derive(Deserialize)]
pub(crate) struct InspectQuery {
    scope: Option<String>,
    verbose: Option<String>,
}

pub(crate) async fn inspect(
    State(app): State<ApiState>,
    Extension(version): Extension<ApiVersion>,
    Path(target): Path<String>,
    QueryFields(query): QueryFields<InspectQuery>,
) -> Handled {
    let scope = query.scope.unwrap_or_default();
    match find(&app, &target, &scope).await? {
        Some(FoundNetwork::Local(found)) => {
            let containers = admission::containers(&app).await?;
            let mut out = local(&found, &containers);
            if version >= ApiVersion(1, 52) {
                let used = network_status::addresses_on(&found.id, &containers);
                out["Status"] = network_status::status(&found.addressing.subnets, &used);
            }
            return Ok(Json(out).into_response());
        }
        Some(FoundNetwork::Swarm(found)) => {
            let mut out = swarm(&found, &admission::containers(&app).await?);
            if version >= ApiVersion(1, 52)
                && found.spec.each_host.is_none()
                && let Some(status) = swarm_status(&app, &found).await
            {
                out["Status"] = status;
            }
            if let Some(plane) = app.networks.dataplane().await {
                network_status::add_swarm(&mut out, &found, &plane, truth(query.verbose.as_ref()));
            }
            return Ok(Json(out).into_response());
        }
        None => {}
    }
    // Clients look up the ID before they create a service.
    if matches!(scope.as_str(), "" | "swarm")
        && let Some((id, name)) = NetworkId::find_predefined(&target).and_then(|id| Some((id, id.predefined_name()?)))
    {
        return Ok(Json(predefined(id, name)).into_response());
    }
    Err(ApiError::new(Code::NotFound, format!("network {target} not found")))
}

/// Returns a predefined network, such as `host`, as services refer to it.
fn predefined(id: NetworkId, name: &str) -> Value {
    json!({
        "Name": name, "Id": id, "Created": "0001-01-01T00:00:00Z", "Scope": "swarm", "Driver": name, "EnableIPv4": true,
        "EnableIPv6": false, "IPAM": {"Driver": "default", "Options": null, "Config": []}, "Internal": false, "Attachable": false,
        "Ingress": false, "ConfigFrom": {"Network": ""}, "ConfigOnly": false, "Containers": {}, "Options": null, "Labels": null,
    })
}

pub(crate) async fn remove(State(app): State<ApiState>, Path(target): Path<String>) -> Handled {
    let target = match find(&app, &target, "").await? {
        Some(FoundNetwork::Local(found)) => {
            app.networks.remove(&found.id).await?;
            return Ok(no_content());
        }
        Some(FoundNetwork::Swarm(found)) => found.id.to_string(),
        None => target,
    };
    if !app.cluster.info().await.control_available {
        return Err(ApiError::new(Code::NotFound, format!("network {target} not found")));
    }
    app.cluster.call(ControlRequest::RemoveNetwork { target }).await?;
    Ok(no_content())
}

/// Handles `docker network prune`. The manager removes the networks of the swarm.
pub(crate) async fn prune(State(app): State<ApiState>, QueryFields(query): QueryFields<ListQuery>) -> Handled {
    let filter = PruneFilter::read(query.filters.as_deref(), &[])?;
    let mut deleted = Vec::new();
    let mut failures = Failures::default();
    for n in app.networks.list().await {
        let predefined = matches!(n.name.as_str(), "bridge" | "host" | "none" | "docker_gwbridge");
        // Removing a network that is in use fails.
        if !predefined
            && !n.config_only
            && filter.matches(n.created, &n.labels)
            && failures.check(app.networks.remove(&n.id).await).is_some()
        {
            deleted.push(n.name);
        }
    }
    if app.cluster.info().await.control_available {
        for n in
            swarm_networks(&app).await.iter().filter(|n| !n.spec.ingress && filter.matches(n.meta.created_at, &n.spec.labels))
        {
            if failures.check(app.cluster.call(ControlRequest::RemoveNetwork { target: n.id.to_string() }).await).is_some() {
                deleted.push(n.spec.name.clone());
            }
        }
    }
    app.events.pruned("network", 0);
    failures.finish("networks")?;
    Ok(Json(json!({"NetworksDeleted": deleted})).into_response())
}

pub(crate) async fn connect(State(app): State<ApiState>, Path(target): Path<String>, body: JsonBody) -> Handled {
    let mut body = body.fields(&schema::NETWORK_CONNECT)?;
    let container: String = body.get("Container")?;
    let join = super::create_json::endpoint(target.clone(), body.object("EndpointConfig")?)?;
    app.networks.connect(&target, &container, join).await?;
    Ok(StatusCode::OK.into_response())
}

pub(crate) async fn disconnect(State(app): State<ApiState>, Path(target): Path<String>, body: JsonBody) -> Handled {
    let mut body = body.fields(&schema::NETWORK_DISCONNECT)?;
    let container: String = body.get("Container")?;
    app.networks.disconnect(&target, &container, body.get("Force")?).await?;
    Ok(StatusCode::OK.into_response())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::net::Ipv4Addr;

    use super::*;
    use skep_types::object::Meta;
    use skep_types::spec::NetworkSpec;

    #[test]
    fn network_lookup_prefers_name_over_id_prefix() {
        let host = |id: &str, name: &str| {
            FoundNetwork::Local(Box::new(LocalNetworkInfo { id: id.to_owned(), name: name.to_owned(), ..Default::default() }))
        };
        let subnet = "10.0.1.0/24".parse().unwrap();
        let swarm = |name: &str| {
            let spec = NetworkSpec { name: name.to_owned(), ..Default::default() };
            let gateway = Ipv4Addr::UNSPECIFIED;
            FoundNetwork::Swarm(Arc::new(Network {
                id: NetworkId(9),
                meta: Meta::default(),
                spec,
                subnet,
                gateway,
                vni: 1,
                v6: None,
            }))
        };
        let of = |target: &str| {
            let all = vec![host("db01", "bridge"), host("dc02", "both"), host("dc03", "host"), swarm("db"), swarm("both")];
            pick(all, target).map(|found| found.map(|f| f.id_and_name().1.to_owned()))
        };
        assert_eq!(of("db").unwrap().as_deref(), Some("db"), "not the bridge, whose id begins so");
        assert_eq!(of("db0").unwrap().as_deref(), Some("bridge"));
        assert_eq!(of("db01").unwrap().as_deref(), Some("bridge"));
        assert_eq!((of("").unwrap(), of("dx").unwrap()), (None, None));
        for (target, key) in [("both", "name"), ("dc", "ID prefix")] {
            let text = of(target).unwrap_err().0.message;
            assert!(text.contains(&format!("network {target} is ambiguous (2 matches found based on {key})")), "{text}");
        }
    }
}
