//! Measures the load-balancing tables of one container: kernel memory, and the time to load and to change them.

use std::time::Instant;

use skep_host_api::net::NetHost;
use skep_netplan::facts::{ContainerNetworks, Endpoint, EndpointNetwork, Facts, SwarmMember};
use skep_netplan::{NetnsState, NetworkStep, Ns, diff, sandbox};
use skep_types::dataplane::{DataPlane, OverlayView, ServiceView, SharedPart};
use skep_types::{Ipv4Net, NodeId};

use super::testbed::{Done, Host, OVERLAY, overlay, underlay};

/// Number of containers with loaded tables; the result is the memory of one.
const CONTAINERS: usize = 10;
/// Number of measured changes.
const CHANGES: usize = 200;

/// Returns the memory of the kernel's own data structures in KiB.
fn kernel_memory() -> u64 {
    let text = std::fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let of = |key: &str| {
        let line = text.lines().find_map(|l| l.strip_prefix(key))?;
        line.split_whitespace().next()?.parse::<u64>().ok()
    };
    ["Slab:", "Percpu:", "VmallocUsed:"].iter().filter_map(|k| of(k)).sum()
}

/// Returns only the tables of a container that uses these services.
fn tables(services: &[ServiceView]) -> NetnsState {
    let view = OverlayView {
        id: OVERLAY,
        name: "net".to_owned(),
        vni: 4097,
        subnet: Ipv4Net::new(overlay(0), 16),
        gateway: overlay(1),
        more_subnets: Vec::new(),
        internal: false,
        encrypted: false,
        mtu: None,
        endpoints: [].into(),
        services: services.iter().cloned().collect(),
        pairing: None,
    };
    let plane = DataPlane { networks: vec![SharedPart::new(view)], ..DataPlane::default() };
    let member = SwarmMember::new(NodeId(1), underlay(1), 1500, plane);
    let endpoint = Endpoint {
        attach: EndpointNetwork::Overlay(OVERLAY.to_string()),
        ifname: "eth0".to_owned(),
        veth: None,
        net: Some(Ipv4Net::new(overlay(99), 16)),
        gateway: None,
        direct: false,
        mtu: 1450,
        net6: None,
        gateway6: None,
        mac: None,
        link_local: Vec::new(),
        sysctls: Vec::new(),
        routes: Vec::new(),
    };
    let container = ContainerNetworks {
        ns: Ns::Sandbox("rules".to_owned()),
        endpoints: vec![endpoint],
        ports: Vec::new(),
        open: Vec::new(),
        ingress: None,
        ingress_ports: Vec::new(),
        dns_port: Some(53),
        is_isolated: false,
    };
    let facts = Facts { member: Some(member), ..Facts::default() };
    NetnsState { tables: sandbox::sandbox(&facts, &container).tables, ..NetnsState::default() }
}

fn apply(host: &Host, ns: &Ns, steps: &[NetworkStep]) -> Done<()> {
    host.net.apply(ns, steps).into_iter().collect::<Result<(), _>>().map_err(|e| format!("apply rules in {ns}: {e}"))
}

/// Measures two rows.
pub(super) fn bench(host: &Host, services: &[ServiceView]) -> Done<()> {
    let desired = tables(services);
    let spaces: Vec<Ns> = (0..CONTAINERS).map(|n| Ns::Sandbox(format!("rules{n:07}"))).collect();
    let fail = |e: skep_host_api::net::KernelError| e.to_string();
    for ns in &spaces {
        host.net.create_ns(ns).map_err(fail)?;
        // Starts with an empty table, so that the memory of the namespace itself does not count.
        apply(host, ns, &diff(&NetnsState::default(), &tables(&[])))?;
    }
    let (before, mut loads) = (kernel_memory(), Vec::new());
    for ns in &spaces {
        let start = Instant::now();
        apply(host, ns, &diff(&tables(&[]), &desired))?;
        loads.push(start.elapsed());
    }
    let each = kernel_memory().saturating_sub(before) as f64 / CONTAINERS as f64 / 1024.0;
    loads.sort_unstable();
    let load = loads[loads.len() / 2].as_secs_f64() * 1e3;
    println!("| kernel memory of one container's rules, {} services | {each:.2} MiB |", services.len());
    println!("| time to compute and load them | {load:.1} ms |");

    // Adds and removes one backend of one service.
    let mut fewer = services.to_vec();
    if let Some(service) = fewer.last_mut() {
        service.backends = service.backends.iter().take(service.backends.len() - 1).copied().collect();
    }
    let fewer = tables(&fewer);
    let (there, back) = (diff(&desired, &fewer), diff(&fewer, &desired));
    let mut changes = Vec::new();
    if let Some(ns) = spaces.first() {
        for n in 0..CHANGES {
            let start = Instant::now();
            apply(host, ns, if n % 2 == 0 { &there } else { &back })?;
            changes.push(start.elapsed());
        }
    }
    changes.sort_unstable();
    let change = changes.get(changes.len() / 2).map_or(0.0, |c| c.as_secs_f64() * 1e3);
    println!("| one change applied | {change:.2} ms |");
    for ns in &spaces {
        host.net.delete_ns(ns).map_err(fail)?;
    }
    Ok(())
}
