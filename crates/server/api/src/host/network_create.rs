//! `POST /networks/create`: reads the request, then creates the network on this host or in the swarm.

use std::collections::BTreeMap;
use std::net::IpAddr;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use axum::{Extension, Json};
use serde_json::json;
use skep_types::control::{Code, ControlRequest, ControlResponse};
use skep_types::host::{Addressing, LocalNetworkInfo};
use skep_types::net::Subnet;
use skep_types::spec::{FurtherSubnet, Labels, NetworkSpec, NodeLocalDriver};
use skep_types::{IpNet, Ipv4Net, Ipv6Net, wireguard};

use super::networks::VXLAN_ID;
use crate::ApiState;
use crate::body::JsonBody;
use crate::error::{ApiError, Handled};
use crate::fields::JsonFields;
use crate::schema::NETWORK_CREATE;
use crate::version::ApiVersion;

/// Option for the MTU, which every driver supports.
const MTU: &str = "com.docker.network.driver.mtu";
/// Further options that every driver for networks of a single host supports.
const COMMON: [&str; 4] = [
    "com.docker.network.advertise_addr_nmsgs",
    "com.docker.network.advertise_addr_ms",
    "com.docker.network.enable_ipv4",
    "com.docker.network.enable_ipv6",
];
/// Drivers for networks of a single host, with their options. Docker stores other options of a bridge without using them.
const OPTIONS: [(&str, &[&str]); 3] = [
    (
        "bridge",
        &[
            "com.docker.network.bridge.name",
            "com.docker.network.bridge.enable_icc",
            "com.docker.network.bridge.enable_ip_masquerade",
            "com.docker.network.bridge.host_binding_ipv4",
            "com.docker.network.bridge.default_bridge",
            "com.docker.network.bridge.inhibit_ipv4",
            "com.docker.network.bridge.gateway_mode_ipv4",
            "com.docker.network.bridge.gateway_mode_ipv6",
            "com.docker.network.bridge.trusted_host_interfaces",
            "com.docker.network.container_iface_prefix",
            "com.docker.network.host_ipv4",
            "com.docker.network.host_ipv6",
        ],
    ),
    ("macvlan", &["parent", "macvlan_mode"]),
    ("ipvlan", &["parent", "ipvlan_mode", "ipvlan_flag"]),
];

/// Settings of the new network, before its scope is decided.
pub(crate) struct NetworkDraft {
    name: String,
    driver: String,
    scope: String,
    addressing: Addressing,
    internal: bool,
    attachable: bool,
    ingress: bool,
    labels: Labels,
    options: BTreeMap<String, String>,
    config_only: bool,
    config_from: String,
}

pub(crate) async fn create(State(app): State<ApiState>, Extension(version): Extension<ApiVersion>, body: JsonBody) -> Handled {
    let mut request = read(body.fields(&NETWORK_CREATE)?)?;
    if version < ApiVersion(1, 47) {
        // The field did not exist in older API versions, so its value has no meaning there.
        request.addressing.ipv4 = None;
    }
    let is_for_swarm = request.scope == "swarm" || request.driver == "overlay" && !request.config_only;
    super::networks::check_name(&app, &request.name, is_for_swarm).await?;
    let id =
        if is_for_swarm { create_in_swarm(&app, request).await? } else { app.networks.create(host_network(request)?).await? };
    Ok((StatusCode::CREATED, Json(json!({"Id": id, "Warning": ""}))).into_response())
}

pub(crate) fn read(mut body: JsonFields) -> Handled<NetworkDraft> {
    let mut ipam = body.object("IPAM")?;
    let ipam_driver: String = ipam.get("Driver")?;
    let mut subnets = subnets(ipam.objects("Config")?)?;
    if ipam_driver == "null" {
        // `inspect` shows 0.0.0.0/0, and clients may send it back.
        subnets.retain(|subnet| subnet.net.prefix > 0);
    }
    let addressing = Addressing {
        ipv4: body.option("EnableIPv4")?,
        ipv6: body.option("EnableIPv6")?,
        subnets,
        ipam_driver: if ipam_driver == "default" { String::new() } else { ipam_driver },
        ipam_options: ipam.get("Options")?,
    };
    let mut from = body.object("ConfigFrom")?;
    let config_from: String = from.get("Network")?;
    let request = NetworkDraft {
        name: body.get("Name")?,
        driver: body.get("Driver")?,
        scope: body.get("Scope")?,
        addressing,
        internal: body.get("Internal")?,
        attachable: body.get("Attachable")?,
        ingress: body.get("Ingress")?,
        labels: body.get("Labels")?,
        options: body.get("Options")?,
        config_only: body.get("ConfigOnly")?,
        config_from,
    };
    if request.config_only && (request.ingress || request.scope == "swarm") {
        return Err(ApiError::new(
            Code::PermissionDenied,
            "configuration network can only contain network specific fields. Network operator fields like \
             [ ingress | internal | attachable | scope ] are not supported.",
        ));
    }
    if request.name.trim().is_empty() {
        return Err(ApiError::invalid("invalid name: name is empty"));
    }
    if matches!(request.name.as_str(), "bridge" | "default" | "host" | "none") {
        let text = format!("operation is not permitted on predefined {} network", request.name);
        return Err(ApiError::new(Code::PermissionDenied, text));
    }
    Ok(request)
}

/// Reads the subnets. The error lists all faults with Docker's texts.
fn subnets(pools: Vec<JsonFields>) -> Handled<Vec<Subnet>> {
    let (mut out, mut faults) = (Vec::new(), Vec::new());
    for mut pool in pools {
        let (subnet, gateway): (String, String) = (pool.get("Subnet")?, pool.get("Gateway")?);
        let range: String = pool.get("IPRange")?;
        let auxiliary: BTreeMap<String, String> = pool.get("AuxiliaryAddresses")?;
        let Ok(net) = subnet.parse::<IpNet>() else {
            faults.push(format!("invalid subnet {subnet}: invalid CIDR block notation"));
            continue;
        };
        if net != net.network() {
            faults.push(format!("invalid subnet {net}: it should be {}", net.network()));
        }
        let range = if range.is_empty() { None } else { ip_range(&range, net, &mut faults) };
        let mut inside = |text: &str, name: String| {
            let family = if net.addr.is_ipv4() { "IPv4" } else { "IPv6" };
            let fault = match text.parse::<IpAddr>() {
                Err(_) => "invalid address".to_owned(),
                Ok(addr) if addr.is_ipv4() != net.addr.is_ipv4() => format!("parent subnet is an {family} block"),
                Ok(addr) if !net.contains(addr) => format!("parent subnet {net} doesn't contain this address"),
                Ok(addr) => return Some(addr),
            };
            faults.push(format!("invalid {name}: {fault}"));
            None
        };
        let gateway = if gateway.is_empty() { None } else { inside(&gateway, format!("gateway {gateway}")) };
        let auxiliary = auxiliary
            .into_iter()
            .filter_map(|(name, text)| Some((name.clone(), inside(&text, format!("auxiliary address {name}"))?)));
        let auxiliary = auxiliary.collect();
        out.push(Subnet { net, gateway, range, auxiliary });
    }
    match faults.as_slice() {
        [] => Ok(out),
        [one] => Err(ApiError::invalid(format!("invalid network config:\n{one}"))),
        _ => Err(ApiError::invalid(format!("invalid network config:\n* {}", faults.join("\n* ")))),
    }
}

/// Reads the part of a subnet from which containers get their addresses.
fn ip_range(text: &str, subnet: IpNet, faults: &mut Vec<String>) -> Option<IpNet> {
    let Ok(range) = text.parse::<IpNet>() else {
        faults.push(format!("invalid ip-range {text}: invalid CIDR block notation"));
        return None;
    };
    let before = faults.len();
    if range.addr.is_ipv4() != subnet.addr.is_ipv4() {
        let family = if subnet.addr.is_ipv4() { "IPv4" } else { "IPv6" };
        faults.push(format!("invalid ip-range {text}: parent subnet is an {family} block"));
        return None;
    }
    if range.prefix < subnet.prefix {
        faults.push(format!("invalid ip-range {text}: CIDR block is bigger than its parent subnet {subnet}"));
    }
    if range != range.network() {
        faults.push(format!("invalid ip-range {range}: it should be {}", range.network()));
    }
    if !subnet.overlaps(&range) {
        faults.push(format!("invalid ip-range {text}: parent subnet {subnet} doesn't contain ip-range"));
    }
    (faults.len() == before).then_some(range)
}

/// Returns the spec of a network of swarm scope.
pub(crate) fn swarm_spec(mut request: NetworkDraft) -> Handled<NetworkSpec> {
    // `inspect` returns this option. The managers assign the VXLAN ID.
    request.options.remove(VXLAN_ID);
    let each_host = each_host(&request)?;
    let options = request.options;
    if let Some(option) = options.keys().find(|k| *k != MTU && *k != wireguard::OPTION) {
        return Err(ApiError::unbuilt(format!("the option {option} for networks of the swarm")));
    }
    // The minimum leaves room for the IP header, the VXLAN headers and one byte of data.
    if let Some(text) = options.get(MTU).filter(|t| !t.parse::<u32>().is_ok_and(|n| (118..=65_535).contains(&n))) {
        return Err(ApiError::invalid(format!("invalid MTU value: {text}: must be between 118 and 65535")));
    }
    let mut spec = NetworkSpec {
        name: request.name,
        labels: request.labels,
        internal: request.internal,
        attachable: request.attachable,
        ingress: request.ingress,
        options,
        ipv6: request.addressing.ipv6.unwrap_or(false),
        ipam_options: with_serial(request.addressing.ipam_options),
        each_host,
        ..NetworkSpec::default()
    };
    if request.addressing.ipv4 == Some(false) {
        return Err(ApiError::invalid("IPv4 cannot be disabled in a Swarm scoped network: nodes reach each other by IPv4"));
    }
    if !request.addressing.ipam_driver.is_empty() {
        return Err(ApiError::unbuilt(format!("the IPAM driver {} for networks of the swarm", request.addressing.ipam_driver)));
    }
    for subnet in request.addressing.subnets {
        add_subnet(&mut spec, subnet)?;
    }
    if !spec.more_subnets.is_empty() && spec.ipv6 {
        return Err(ApiError::unbuilt("a network of the swarm with IPv6 and several IPv4 subnets"));
    }
    Ok(spec)
}

/// Returns the spec of an overlay network that replaces a bridge network.
///
/// # Errors
/// The network has settings that overlay networks lack.
pub fn overlay_for(bridge: LocalNetworkInfo) -> crate::ApiResult<NetworkSpec> {
    let LocalNetworkInfo { name, addressing, internal, attachable, labels, options, config_only, config_from, .. } = bridge;
    let (driver, scope) = ("overlay".to_owned(), "swarm".to_owned());
    let draft = NetworkDraft {
        name,
        driver,
        scope,
        addressing,
        internal,
        attachable,
        ingress: false,
        labels,
        options,
        config_only,
        config_from,
    };
    swarm_spec(draft).map_err(|error| error.0)
}

/// Adds a subnet to the spec of an overlay network.
fn add_subnet(spec: &mut NetworkSpec, subnet: Subnet) -> Handled<()> {
    let Subnet { net, gateway, range, auxiliary } = subnet;
    let four = |addr: IpAddr| if let IpAddr::V4(addr) = addr { Some(addr) } else { None };
    let six = |addr: IpAddr| if let IpAddr::V6(addr) = addr { Some(addr) } else { None };
    match net.addr {
        IpAddr::V4(addr) => {
            let new = FurtherSubnet {
                subnet: Ipv4Net::new(addr, net.prefix),
                gateway: gateway.and_then(four),
                ip_range: range.and_then(|range| Some(Ipv4Net::new(four(range.addr)?, range.prefix))),
                auxiliary: auxiliary.into_iter().filter_map(|(name, addr)| Some((name, four(addr)?))).collect(),
            };
            if spec.subnet.is_some() {
                spec.more_subnets.push(new);
            } else {
                spec.subnet = Some(new.subnet);
                (spec.gateway, spec.ip_range, spec.auxiliary) = (new.gateway, new.ip_range, new.auxiliary);
            }
        }
        IpAddr::V6(addr) => {
            if spec.subnet6.is_some() {
                return Err(ApiError::unbuilt("a network of the swarm with several IPv6 subnets"));
            }
            spec.subnet6 = Some(Ipv6Net::new(addr, net.prefix));
            spec.gateway6 = gateway.and_then(six);
            spec.ip_range6 = range.and_then(|range| Some(Ipv6Net::new(six(range.addr)?, range.prefix)));
            spec.auxiliary6 = auxiliary.into_iter().filter_map(|(name, addr)| Some((name, six(addr)?))).collect();
        }
    }
    Ok(())
}

/// Creates a network of swarm scope and returns its ID.
async fn create_in_swarm(app: &ApiState, request: NetworkDraft) -> Handled<String> {
    let spec = swarm_spec(request)?;
    match app.cluster.call(ControlRequest::CreateNetwork { spec }).await {
        Ok(ControlResponse::Networks(created)) => Ok(created.first().map(|n| n.id.to_string()).unwrap_or_default()),
        Ok(_) => Ok(String::new()),
        // Docker returns 403 here and 503 for all other swarm calls.
        Err(e) if e.code == Code::Unavailable => Err(ApiError::new(Code::PermissionDenied, e.message)),
        Err(e) => Err(e.into()),
    }
}

/// Returns the settings with which each host creates its own network, or `None` for an overlay network.
fn each_host(request: &NetworkDraft) -> Handled<Option<NodeLocalDriver>> {
    let driver = request.driver.as_str();
    match driver {
        "overlay" if request.config_from.is_empty() => Ok(None),
        "overlay" => Err(ApiError::invalid(
            "an overlay network has the same settings on each host and cannot use --config-from: specify its subnet and options \
             directly",
        )),
        "bridge" | "macvlan" | "ipvlan" => {
            // `inspect` shows the default address families, too.
            let mut addressing = request.addressing.clone();
            if addressing.ipv4 == Some(true) && addressing.ipv6 != Some(true) {
                (addressing.ipv4, addressing.ipv6) = (None, None);
            }
            if addressing != Addressing::default() || !request.options.is_empty() {
                return Err(ApiError::invalid(format!(
                    "each host creates its own {driver} network, so a common subnet would assign addresses twice: create a \
                     configuration with a separate address range on each host (docker network create --config-only --subnet … \
                     --ip-range … NAME) and refer to it with --config-from NAME"
                )));
            }
            if request.ingress {
                return Err(no_ingress(driver));
            }
            Ok(Some(NodeLocalDriver { driver: driver.to_owned(), config_from: request.config_from.clone() }))
        }
        _ => Err(ApiError::unbuilt(format!("the driver {driver} with swarm scope"))),
    }
}

fn no_ingress(driver: &str) -> ApiError {
    ApiError::invalid(format!("the {driver} driver does not support ingress networks"))
}

/// Returns the settings of a network of this host.
pub(crate) fn host_network(request: NetworkDraft) -> Handled<LocalNetworkInfo> {
    // A `--config-only` network has no driver yet.
    let driver = match request.driver.as_str() {
        "" | "default" => "bridge",
        _ if request.config_only => "bridge",
        driver => driver,
    };
    if request.ingress {
        return Err(ApiError::new(
            Code::PermissionDenied,
            "Ingress network can only be global scope network: use --driver overlay",
        ));
    }
    if matches!(driver, "host" | "null") {
        let text = format!("only one instance of \"{driver}\" network is allowed");
        return Err(ApiError::new(Code::PermissionDenied, text));
    }
    // Any other driver is a plugin, which knows its options.
    if let Some((_, known)) = OPTIONS.iter().find(|(name, _)| *name == driver) {
        let is_checked = |option: &&String| option.starts_with("com.docker.network.") || driver != "bridge";
        let unsupported = request
            .options
            .keys()
            .filter(is_checked)
            .find(|k| *k != MTU && !known.contains(&k.as_str()) && !COMMON.contains(&k.as_str()));
        if let Some(option) = unsupported {
            return Err(ApiError::unbuilt(format!("the network option {option}")));
        }
    }
    Ok(LocalNetworkInfo {
        name: request.name,
        driver: driver.to_owned(),
        addressing: request.addressing,
        internal: request.internal,
        attachable: request.attachable,
        labels: request.labels,
        options: request.options,
        config_only: request.config_only,
        config_from: request.config_from,
        ..LocalNetworkInfo::default()
    })
}

/// Adds the option that Docker adds to the IPAM options of a swarm's network, if it has any.
fn with_serial(mut options: BTreeMap<String, String>) -> BTreeMap<String, String> {
    if !options.is_empty() {
        options.entry("com.docker.network.ipam.serial".to_owned()).or_insert_with(|| "true".to_owned());
    }
    options
}
