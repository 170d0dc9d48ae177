//! Several engines in one network namespace.

use super::*;

/// A container with port 80 published on the host.
pub(crate) fn published(name: &str, n: u8, host_port: u16) -> skep_engine::net::SandboxRequest {
    let host_ip = Ipv4Addr::UNSPECIFIED.into();
    let port = PublishedPort {
        protocol: Protocol::Tcp,
        host_ip,
        both: true,
        host_port,
        host_port_end: 0,
        container_port: 80,
        routed: false,
    };
    let mut desired = request(name, n);
    desired.networks = vec![NetworkRequest { network: "bridge".to_owned(), ..NetworkRequest::default() }];
    desired.ports = vec![port];
    desired
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn daemons_with_own_roots_leave_each_other_alone() {
    if !skep_testkit::has_root() {
        return;
    }
    let bed = Testbed::new("p", 1);
    let mut first = Host::open(&bed, 1, true).await;
    first.run(published("one", 1, 8001)).await;
    let bridge = skep_testkit::wait("the kernel to confirm the bridge's addresses", || {
        let addresses = first.command("ip -o addr show docker0");
        if addresses.contains("inet6") && !addresses.contains("tentative") { Ok(addresses) } else { Err(addresses) }
    });
    let mut second = Host::open_second(&bed, 1).await;
    second.run(published("two", 2, 8002)).await;

    let both = || {
        assert!(bed.client_tcp("192.168.77.1:8001").unwrap().starts_with("one "));
        assert!(bed.client_tcp("192.168.77.1:8002").unwrap().starts_with("two "));
    };
    both();
    assert!(first.links().contains(&"skep0".to_owned()));
    assert_eq!(second.manager().warnings().len(), 1, "{:?}", second.manager().warnings());
    assert!(matches!(second.manager().attach(published("three", 3, 8001)).await, Err(NetError::PortBusy { .. })));

    // A daemon that starts again keeps its own objects and those of the other one.
    first.restart().await;
    second.restart().await;
    first.restart().await;
    both();
    for host in [&first, &second] {
        let _ = settled(host).await;
    }
    assert_eq!(first.command("ip -o addr show docker0"), bridge);

    // The end of one daemon's containers changes nothing for the other.
    second.manager().detach(&testbed::id(2)).await.unwrap();
    assert!(bed.client_tcp("192.168.77.1:8002").is_err());
    assert!(bed.client_tcp("192.168.77.1:8001").is_ok());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn bridge_of_another_engine_is_never_changed() {
    if !skep_testkit::has_root() {
        return;
    }
    let bed = Testbed::new("q", 1);
    let mut host = Host::open(&bed, 1, false).await;
    host.add_bridge("docker0");
    host.command("ip addr add 172.17.0.1/16 dev docker0");
    host.command("ip link set docker0 up");
    let state = |host: &Host| (host.command("ip -o link show docker0"), host.command("ip -o -4 addr show docker0"));
    let before = state(&host);
    let mut own = Host::open_second(&bed, 1).await;
    own.run(published("web", 1, 8001)).await;
    assert!(bed.client_tcp("192.168.77.1:8001").unwrap().starts_with("web "));
    own.restart().await;
    assert_eq!(state(&own), before);
    let network = own.manager().network("bridge").await.unwrap();
    assert_eq!((network.link.as_str(), network.subnet.unwrap().to_string()), ("skep0", "172.18.0.0/16".to_owned()));
    host.restart().await;
    assert_eq!(state(&host), before);
}
