//! IPv6 in addition to IPv4: overlay networks, virtual addresses, ingress and bridges.

use skep_types::netreport::Severity;

use super::*;

/// Waits until all namespaces of a host have the desired state for both address families.
async fn wait_until_consistent(host: &Host) {
    let end = std::time::Instant::now() + crate::testbed::DEADLINE;
    loop {
        let report = host.manager().report(true, Vec::new()).await;
        let faults: Vec<_> = report.findings.into_iter().filter(|f| f.about == "tables" && f.level != Severity::Good).collect();
        if faults.is_empty() {
            return;
        }
        assert!(std::time::Instant::now() < end, "{faults:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn overlay_and_ingress_carry_ipv6() {
    if !skep_testkit::has_root() {
        return;
    }
    carries_traffic(Testbed::new("v", 3)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn overlay_and_ingress_carry_ipv6_without_egress_hooks() {
    if !skep_testkit::has_root() {
        return;
    }
    let mut bed = Testbed::new("l", 3);
    bed.egress = false;
    carries_traffic(bed).await;
}

async fn carries_traffic(bed: Testbed) {
    let (bed, mut hosts) = swarm_in(bed, &[(Protocol::Tcp, 80), (Protocol::Udp, 80)]).await;
    for (n, at_host) in TASKS {
        let sandbox = &hosts[usize::from(at_host) - 1].sandboxes()[0];
        assert_eq!(sandbox.endpoints[0].net6.unwrap().to_string(), format!("fd00:1::{n:x}/64"));
    }
    let [one, two, three] = &hosts[..] else { panic!("three hosts") };
    let caller = one.ns_of(11);

    // From one container to another on a different host, directly and through the virtual address.
    assert_eq!(one.tcp(&caller, "[fd00:1::c]:80").unwrap(), "task12 fd00:1::b");
    let both = BTreeSet::from(["task12".to_owned(), "task13".to_owned()]);
    assert_eq!(tasks_of(20, || one.tcp(&caller, "[fd00:1::2]:80")), both);
    assert_eq!(tasks_of(20, || one.udp(&caller, "[fd00:1::2]:80")), both);

    // Through every node, with the client's own address.
    for n in 1..=3 {
        let to = format!("[fd77::{n}]:8080");
        assert_eq!(tasks_of(20, || bed.client_tcp(&to)), both, "by {to}");
        assert!(bed.client_tcp(&to).unwrap().ends_with(" fd77::100"));
        assert!(bed.client_udp(&to).unwrap().ends_with(" fd77::100"));
    }
    let entries: Vec<_> = (1..=3).map(|n| format!("[fd77::{n}]:8080")).collect();
    for _ in 0..10 {
        let (port, seen) = bed.ports_seen(&entries);
        assert!(seen.iter().all(|s| s.ends_with(&format!(" {port}"))), "{seen:?} of port {port}");
    }
    // From the nodes themselves, also through another node to a task of their own.
    for host in [one, two, three] {
        for to in ["[::1]:8080", "[fd77::1]:8080", "[fd77::2]:8080", "[fd77::3]:8080"] {
            assert_eq!(tasks_of(20, || host.tcp(&Ns::Host, to)), both, "host {} by {to}", host.n);
        }
    }
    // From a container.
    assert_eq!(tasks_of(20, || one.tcp(&caller, "[fd77::2]:8080")), both);

    // Connections are refused if there is no backend.
    spread(&hosts, &[]).await;
    let refused = one.tcp(&caller, "[fd00:1::2]:80").unwrap_err();
    assert_eq!(refused.kind(), std::io::ErrorKind::ConnectionRefused);
    spread(&hosts, &[13]).await;
    for host in &hosts {
        wait_until_consistent(host).await;
    }

    // A restarted daemon finds the desired state, and what is deleted on a host is restored.
    hosts[0].restart().await;
    wait_until_consistent(&hosts[0]).await;
    assert_eq!(bed.client_tcp("[fd77::1]:8080").unwrap(), "task13 fd77::100");
    hosts[0].command("nft delete table ip6 skep");
    hosts[0].command("ip -6 addr flush dev docker_gwbridge scope global");
    hosts[0].command("ip -6 neigh flush dev sking nud permanent");
    eventually("the mesh by IPv6 again", || bed.client_tcp("[fd77::1]:8080").is_ok_and(|who| who == "task13 fd77::100"));

    for host in &hosts {
        for n in 11..=13 {
            host.manager().detach(&testbed::id(n)).await.unwrap();
        }
        host.manager().clear_swarm().await.unwrap();
        assert!(!host.nft(&Ns::Host).contains("peerz"), "{}", host.nft(&Ns::Host));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn bridges_support_ipv6_on_request() {
    if !skep_testkit::has_root() {
        return;
    }
    let bed = Testbed::new("w", 1);
    let mut host = Host::open(&bed, 1, true).await;
    let spec = |name: &str, subnet6: Option<&str>| LocalNetworkSpec {
        name: name.to_owned(),
        ipv6: true,
        subnet6: subnet6.map(|s| s.parse().unwrap()),
        ..LocalNetworkSpec::default()
    };
    let plain = LocalNetworkSpec { subnet6: Some("fd00:9::/64".parse().unwrap()), ipv6: false, ..spec("plain", None) };
    let refused = host.manager().create_network(plain).await.unwrap_err().to_string();
    assert_eq!(refused, "invalid subnet fd00:9::/64: IPv6 is disabled for this network. Use --ipv6 to enable it");
    let dual = host.manager().create_network(spec("dual", Some("fd00:9::/64"))).await.unwrap();
    assert_eq!(dual.v6.unwrap().gateway.to_string(), "fd00:9::1");
    assert!(matches!(host.manager().create_network(spec("twin", Some("fd00:9::/80"))).await, Err(NetError::Overlaps)));
    let drawn = host.manager().create_network(spec("drawn", None)).await.unwrap().v6.unwrap().subnet;
    assert_eq!((drawn.prefix, drawn.addr.octets()[0]), (64, 0xfd));

    // `docker_gwbridge` has IPv6 by default, but keeps the configuration of a user.
    let own = host.manager().create_network(spec("docker_gwbridge", Some("fd00:7::/64"))).await.unwrap();
    assert_eq!(host.manager().ensure_gwbridge().await.unwrap().v6, own.v6);
    host.manager().remove_network("docker_gwbridge").await.unwrap();
    let plain = LocalNetworkSpec { ipv6: false, ..spec("docker_gwbridge", None) };
    assert_eq!(host.manager().create_network(plain).await.unwrap().v6, None);
    assert_eq!(host.manager().ensure_gwbridge().await.unwrap().v6.unwrap().subnet.addr.octets()[0], 0xfd);
    host.manager().remove_network("docker_gwbridge").await.unwrap();

    let port = |host_ip: &str, both, host_port| PublishedPort {
        protocol: Protocol::Tcp,
        host_ip: host_ip.parse().unwrap(),
        both,
        host_port,
        host_port_end: 0,
        container_port: 80,
        routed: false,
    };
    let on = |network: &str| NetworkRequest { network: network.to_owned(), ..Default::default() };
    let mut web = request("web", 1);
    web.networks = vec![NetworkRequest { address6: Some("fd00:9::77".parse().unwrap()), ..on("dual") }];
    web.ports = vec![port("0.0.0.0", true, 8081), port("::1", false, 8082), port("0.0.0.0", false, 8083)];
    let sandbox = host.run(web.clone()).await;
    assert_eq!(sandbox.endpoints[0].net6.unwrap().to_string(), "fd00:9::77/64");
    let mut taken = request("taken", 2);
    taken.networks = web.networks.clone();
    assert!(matches!(host.manager().attach(taken.clone()).await, Err(NetError::AddressTaken)));
    taken.networks = vec![on("dual")];
    taken.ports = vec![port("::", false, 8081)];
    assert!(matches!(host.manager().attach(taken).await, Err(NetError::PortTaken { .. })));
    let mut four = request("four", 3);
    four.networks = vec![on("bridge")];
    four.ports = vec![port("0.0.0.0", true, 8090), port("::1", false, 8091)];
    assert!(host.run(four).await.ports[0].both);
    // IPv6 clients reach a container without IPv6 through the daemon.
    for to in ["[::1]:8090", "[::1]:8091"] {
        assert!(host.tcp(&Ns::Host, to).unwrap().starts_with("four "), "{to}");
    }
    assert!(bed.client_tcp("[fd77::1]:8090").unwrap().starts_with("four "));

    // From outside, from the host, and from another container.
    assert_eq!(bed.client_tcp("[fd77::1]:8081").unwrap(), "web fd77::100");
    assert_eq!(bed.client_tcp("192.168.77.1:8081").unwrap(), "web 192.168.77.100");
    assert!(bed.client_tcp("[fd77::1]:8083").is_err() && bed.client_tcp("192.168.77.1:8083").is_ok());
    assert!(bed.client_tcp("[fd77::1]:8082").is_err(), "at the loopback device alone");
    for to in ["[::1]:8081", "[::1]:8082", "[fd77::1]:8081"] {
        assert!(host.tcp(&Ns::Host, to).unwrap().starts_with("web "), "{to}");
    }
    let mut caller = request("caller", 4);
    caller.networks = vec![on("dual"), on("drawn")];
    let caller = host.run(caller).await;
    let own = caller.endpoints[0].net6.unwrap().addr;
    assert_eq!(host.tcp(&host.ns_of(4), "[fd00:9::77]:80").unwrap(), format!("web {own}"));
    // The container's own address is unknown outside, so outgoing packets have the host's address.
    let outside = bed.client_server();
    assert_eq!(host.tcp(&host.ns_of(4), &outside).unwrap(), "client 192.168.77.1");
    assert_eq!(host.tcp(&host.ns_of(4), "[fd77::100]:80").unwrap(), "client fd77::1");
    wait_until_consistent(&host).await;

    host.restart().await;
    wait_until_consistent(&host).await;
    assert_eq!(bed.client_tcp("[fd77::1]:8081").unwrap(), "web fd77::100");
    for n in [1, 3, 4] {
        host.manager().detach(&testbed::id(n)).await.unwrap();
    }
    for name in ["dual", "drawn"] {
        host.manager().remove_network(name).await.unwrap();
    }
    assert!(!host.nft(&Ns::Host).contains("table ip6 skep "), "{}", host.nft(&Ns::Host));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn forwarding_host_keeps_advertised_routes() {
    if !skep_testkit::has_root() {
        return;
    }
    let bed = Testbed::new("x", 1);
    let host = Host::open(&bed, 1, false).await;
    host.command("sysctl -qw net.ipv6.conf.eth0.accept_ra=1");
    // An administrator may disable IPv6 for new links.
    host.command("sysctl -qw net.ipv6.conf.default.disable_ipv6=1");
    let spec = LocalNetworkSpec { name: "dual".to_owned(), ipv6: true, ..LocalNetworkSpec::default() };
    let network = host.manager().create_network(spec).await.unwrap();
    let switch = |link: &str, name: &str| host.command(&format!("sysctl -n net.ipv6.conf.{link}.{name}"));
    assert_eq!(switch("all", "forwarding"), "1");
    assert_eq!(switch("eth0", "accept_ra"), "2", "it takes advertisements though it forwards");
    assert_eq!(switch(&network.link, "accept_ra"), "0", "containers tell the host no routes");
    let addresses = host.command(&format!("ip -6 addr show dev {}", network.link));
    assert!(addresses.contains(&network.v6.unwrap().gateway.to_string()), "{addresses}");
}
