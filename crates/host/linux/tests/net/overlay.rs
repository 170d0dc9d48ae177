//! Connections of containers to overlay networks: links that share the VXLAN device, or veth pairs and a bridge where
//! containers of a previous release have them.

use super::*;

/// True if a container is connected to its first network by a veth pair.
fn by_pair(host: &Host, n: u8) -> bool {
    let sandbox = host.sandboxes().iter().rfind(|s| s.request.container_id == testbed::id(n)).unwrap();
    !sandbox.endpoints[0].veth.is_empty()
}

fn on_overlay(n: u8) -> skep_engine::net::SandboxRequest {
    let mut desired = request(&format!("task{n}"), n);
    desired.networks = vec![at(&OVERLAY.to_string(), &format!("10.0.1.{n}"))];
    desired
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn containers_of_a_previous_release_keep_their_veth_pairs() {
    if !skep_testkit::has_root() {
        return;
    }
    let (_world, mut hosts) = swarm("o", &[]).await;
    assert!(!by_pair(&hosts[0], 11));
    let mut held = hosts[0].connect(&hosts[0].ns_of(11), "10.0.1.13:80");
    hosts[0].restart_with_a_pair().await;
    let _ = settled(&hosts[0]).await;
    testbed::still_alive(&mut held);

    // New containers on such a host are connected in the same way and reach all others.
    hosts[0].run(on_overlay(14)).await;
    assert!(by_pair(&hosts[0], 14) && !by_pair(&hosts[1], 12));
    let tasks: Vec<(u8, u8)> = TASKS.into_iter().chain([(14, 1)]).collect();
    for host in &hosts {
        let plane = plane(host.n, &tasks, &[12, 14]);
        host.manager().set_dataplane(node(host.n), underlay(host.n), plane).await.unwrap();
    }
    for (from, n) in [(0, 11), (0, 14), (1, 12), (2, 13)] {
        let host: &Host = &hosts[from];
        for (to, six) in [(11, "b"), (12, "c"), (13, "d"), (14, "e")] {
            let asked = host.tcp(&host.ns_of(n), &format!("10.0.1.{to}:80"));
            assert_eq!(asked.unwrap(), format!("task{to} 10.0.1.{n}"), "by {n}");
            let asked = host.tcp(&host.ns_of(n), &format!("[fd00:1::{six}]:80"));
            assert_eq!(asked.unwrap(), format!("task{to} fd00:1::{n:x}"), "by {n}");
        }
        let both = BTreeSet::from(["task12".to_owned(), "task14".to_owned()]);
        assert_eq!(tasks_of(40, || host.tcp(&host.ns_of(n), &format!("{VIP}:80"))), both);
        let _ = settled(host).await;
    }

    // The bridge disappears with the last container that uses it.
    for n in [11, 14] {
        hosts[0].manager().detach(&testbed::id(n)).await.unwrap();
    }
    hosts[0].run(on_overlay(14)).await;
    assert!(!by_pair(&hosts[0], 14));
    assert_eq!(hosts[0].tcp(&hosts[0].ns_of(14), "10.0.1.12:80").unwrap(), "task12 10.0.1.14");
    let _ = settled(&hosts[0]).await;
}

/// The old container's servers are still running and keep its namespace alive.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn address_is_free_once_its_container_is_removed() {
    if !skep_testkit::has_root() {
        return;
    }
    let (_world, mut hosts) = swarm("e", &[]).await;
    for _ in 0..5 {
        hosts[0].manager().detach(&testbed::id(11)).await.unwrap();
        hosts[0].run(on_overlay(11)).await;
        assert_eq!(hosts[1].tcp(&hosts[1].ns_of(12), "10.0.1.11:80").unwrap(), "task11 10.0.1.12");
    }
    // A container that ended while the daemon was down.
    hosts[0].restart_without(11).await;
    hosts[0].run(on_overlay(11)).await;
    assert_eq!(hosts[1].tcp(&hosts[1].ns_of(12), "10.0.1.11:80").unwrap(), "task11 10.0.1.12");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn restart_removes_a_half_created_link() {
    if !skep_testkit::has_root() {
        return;
    }
    let bed = Testbed::new("n", 1);
    let mut host = Host::open(&bed, 1, false).await;
    let name = skep_netplan::state::UNNAMED;
    host.add_bridge(name);
    host.command(&format!("ip link set {name} group {}", skep_netplan::Instance::default().group()));
    host.restart().await;
    assert_eq!(host.links(), ["eth0", "lo"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn connections_survive_a_new_host_address() {
    if !skep_testkit::has_root() {
        return;
    }
    let (_world, hosts) = swarm("h", &[]).await;
    let mut held = hosts[0].connect(&hosts[0].ns_of(11), "10.0.1.13:80");
    let moved = Ipv4Addr::new(192, 168, 77, 33);
    hosts[2].command(&format!("ip addr add {moved}/24 dev eth0"));
    for host in &hosts {
        let mut plane = plane(host.n, &TASKS, &[12, 13]);
        let at = |p: Peer| if p.node == node(3) { Peer { addr: moved, ..p } } else { p };
        plane.peers = (1..=3).filter(|n| *n != host.n).map(peer).map(at).collect();
        let own = if host.n == 3 { moved } else { underlay(host.n) };
        host.manager().set_dataplane(node(host.n), own, DataPlane { addr: Some(own), ..plane }).await.unwrap();
    }
    // The change takes effect at once, not at the next periodic check.
    assert_eq!(hosts[2].links_of(&hosts[2].ns_of(13)), ["eth0", "eth1", "lo"]);
    testbed::still_alive(&mut held);
    assert_eq!(hosts[2].tcp(&hosts[2].ns_of(13), "10.0.1.11:80").unwrap(), "task11 10.0.1.13");
    let _ = settled(&hosts[2]).await;
}

/// 33 backends have the chain of 36. They do not exist, so the flows to them are never answered.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn large_service_gets_all_flows_and_a_removed_backend_loses_only_its_own() {
    const TABLE: &str = "/proc/net/nf_conntrack";
    if !skep_testkit::has_root() {
        return;
    }
    let (_world, hosts) = swarm("ls", &[]).await;
    if !std::path::Path::new(TABLE).exists() {
        return skep_testkit::skip("needs /proc/net/nf_conntrack");
    }
    let (host, client) = (&hosts[0], hosts[0].ns_of(11));
    let backends: Vec<u8> = (100..133).collect();
    let tasks: Vec<(u8, u8)> = TASKS.into_iter().chain(backends.iter().map(|n| (*n, 2))).collect();
    // In an emulator, the test can take longer than the usual 30 s of an unanswered flow.
    host.command_in(&client, "sysctl --write net.netfilter.nf_conntrack_udp_timeout=600");
    let read = || {
        let table = host.command_in(&client, &format!("cat {TABLE}"));
        backends.iter().map(|n| table.matches(&format!("src=10.0.1.{n} ")).count()).collect::<Vec<_>>()
    };
    // The file is not a snapshot: older kernels skip lines when flows of any namespace end during a read.
    let flows = || {
        skep_testkit::wait("two equal reads of the flows", || {
            let [first, second] = [read(), read()];
            if first == second { Ok(first) } else { Err(format!("{first:?}, then {second:?}")) }
        })
    };
    host.manager().set_dataplane(node(1), underlay(1), plane(1, &tasks, &backends)).await.unwrap();
    let socket = host.socket(&client, "0.0.0.0:0");
    for port in 1000..2000 {
        socket.send_to(b"x", format!("{VIP}:{port}")).unwrap();
    }
    let mut counts = flows();
    assert!(counts.iter().sum::<usize>() == 1000 && !counts.contains(&0), "{counts:?}");
    let _ = settled(host).await;

    host.manager().set_dataplane(node(1), underlay(1), plane(1, &tasks, &backends[1..])).await.unwrap();
    counts[0] = 0;
    assert_eq!(flows(), counts);

    // A connection that was never answered goes, too.
    assert!(host.tcp(&client, &format!("{VIP}:80")).is_err());
    let chosen = flows().iter().zip(&counts).position(|(now, before)| now > before).unwrap();
    let others: Vec<u8> = backends[1..].iter().copied().filter(|n| *n != backends[chosen]).collect();
    host.manager().set_dataplane(node(1), underlay(1), plane(1, &tasks, &others)).await.unwrap();
    counts[chosen] = 0;
    assert_eq!(flows(), counts);
}
