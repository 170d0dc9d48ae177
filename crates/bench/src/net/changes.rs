//! Measures the processor time that one change of the data plane costs a host: applying the edits, planning, the kernel, DNS records and
//! storing. The host is real. The other nodes exist only in its data plane.

use std::net::Ipv4Addr;
use std::time::Duration;

use skep_types::dataplane::{DataPlane, IngressBackend, OverlayEndpoint, Peer, ServiceView};
use skep_types::edits::PlaneEdits;
use skep_types::{Ipv4Net, NodeId};

use super::testbed::{Done, Testbed, overlay, underlay};
use super::{PUBLISHED, VIP};

/// Words in the name of each row.
pub(super) const ROWS: &str = "one change";
/// Tasks on the host, each with its host. They are published, so the host needs all nodes.
const OWN_TASKS: [(u8, u8); 2] = [(11, 1), (12, 1)];
/// Number of measured changes in a cell. The kernel reports processor time in steps of 10 ms.
const CHANGES: u32 = 400;

/// Adds or removes the node or task with a number.
type Change = fn(&mut DataPlane, u32, bool);

fn address(first: [u8; 4], n: u32) -> Ipv4Addr {
    Ipv4Addr::from_bits(u32::from_be_bytes(first) + n)
}

fn node(n: u32) -> NodeId {
    NodeId(100 + u128::from(n))
}

fn set_node(plane: &mut DataPlane, n: u32, exists: bool) {
    let (addr, ingress_addr) = (address([198, 18, 0, 1], n), address([10, 255, 1, 0], n));
    if exists {
        plane.peers.put(Peer { node: node(n), addr, ingress_addr, wireguard: None, ipv6: None });
    } else {
        plane.peers.remove(&node(n));
    }
}

fn set_published_task(plane: &mut DataPlane, n: u32, exists: bool) {
    let backend = IngressBackend { addr: address([10, 255, 128, 0], n), node: node(n), task: None };
    plane.ingress = plane.ingress.take().map(|view| {
        view.with(|view| {
            view.subnet = Ipv4Net::new(view.subnet.addr, 16);
            view.ports
                .change_each(|port| if exists { port.backends.put(backend) } else { port.backends.remove(&backend.addr) });
        })
    });
}

fn set_overlay_task(plane: &mut DataPlane, n: u32, exists: bool) {
    let (addr, task_name) = (address([10, 0, 128, 0], n), format!("web.{n}.y"));
    plane.networks[0] = plane.networks[0].with(|view| {
        if exists {
            view.endpoints.put(OverlayEndpoint { addr, node: node(n), task_name, container: None, aliases: Vec::new() });
            view.services.change_each(|service| service.backends.put(addr));
        } else {
            view.endpoints.remove(&addr);
            view.services.change_each(|service| service.backends.remove(&addr));
        }
    });
}

/// Returns the processor time of this process in its own code and in the kernel.
fn processor_time() -> Done<[Duration; 2]> {
    let text = std::fs::read_to_string("/proc/self/stat").map_err(|e| format!("read /proc/self/stat: {e}"))?;
    let mut ticks = text.rsplit(')').next().unwrap_or_default().split_whitespace().skip(11).map(str::parse::<u64>);
    match (ticks.next(), ticks.next()) {
        (Some(Ok(user)), Some(Ok(kernel))) => Ok([user, kernel].map(|ticks| Duration::from_millis(10 * ticks))),
        _ => Err(format!("read /proc/self/stat: unexpected content {text:?}")),
    }
}

async fn apply(bed: &Testbed, plane: &DataPlane) -> Done<()> {
    bed.host(1)?.manager()?.set_dataplane(NodeId(1), underlay(1), plane.clone()).await.map_err(|e| e.to_string())
}

/// Removes and adds some of the first `count` items. Returns the average times of both; see [`processor_time`].
async fn measure(bed: &Testbed, plane: &mut DataPlane, change: Change, count: u32) -> Done<[[Duration; 2]; 2]> {
    let mut averages = [[Duration::ZERO; 2]; 2];
    for n in 0..CHANGES {
        for (exists, average) in [false, true].into_iter().zip(&mut averages) {
            let mut sent = plane.clone();
            change(&mut sent, n * 37 % count, exists);
            let edits = PlaneEdits::between(plane, &sent);
            let start = processor_time()?;
            *plane = edits.apply(plane, sent.digest()).ok_or("the edits do not fit")?;
            apply(bed, plane).await?;
            let end = processor_time()?;
            *average = [0, 1].map(|i| average[i] + (end[i] - start[i]) / CHANGES);
        }
    }
    Ok(averages)
}

/// Prints a table.
pub(super) async fn bench() -> Done<()> {
    let bed = Testbed::new().await?;
    let backends = OWN_TASKS.map(|(task, _)| overlay(task)).into();
    let service = ServiceView { name: "web".to_owned(), aliases: Vec::new(), vip: Some(VIP), backends, ports: Vec::new() };
    let mut plane = bed.plane(1, &OWN_TASKS, &[service], &[(PUBLISHED, OWN_TASKS[0].0)])?;
    apply(&bed, &plane).await?;
    for (task, host) in OWN_TASKS {
        bed.task(host, task, false, Vec::new()).await?;
    }
    println!("| Processor time of a host, daemon + kernel | Added | Removed | Target |\n|---|---|---|---|");
    for (nodes, tasks) in [(100, 10), (10_000, 10), (10_000, 1_000)] {
        let rows: [(&str, Change, u32); 3] = [
            ("a node", set_node, nodes),
            ("a published task", set_published_task, tasks),
            ("a task on an overlay", set_overlay_task, tasks),
        ];
        for (_, change, count) in rows {
            (0..count).for_each(|n| change(&mut plane, n, true));
        }
        apply(&bed, &plane).await?;
        for (what, change, count) in rows {
            let text =
                |[own, kernel]: [Duration; 2]| format!("{:.2} + {:.2} ms", own.as_secs_f64() * 1e3, kernel.as_secs_f64() * 1e3);
            let [removed, added] = measure(&bed, &mut plane, change, count).await?.map(text);
            println!("| {ROWS} of {what}: {nodes} nodes, services of {tasks} tasks | {added} | {removed} | ≤ 1 ms |");
        }
    }
    println!();
    Ok(())
}
