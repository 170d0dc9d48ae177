//! Changes of the network that other programs make.

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn watch_reports_only_changes_of_other_programs() {
    if !skep_testkit::has_root() {
        return;
    }
    let bed = Testbed::new("w", 1);
    let mut host = Host::open(&bed, 1, true).await;
    let mut watch = host.watch();
    let mut changed = || watch.changed(std::time::Duration::ZERO).unwrap();
    assert!(!changed());
    let port = PublishedPort {
        protocol: Protocol::Tcp,
        host_ip: ip("0.0.0.0").into(),
        host_port: 8081,
        host_port_end: 0,
        container_port: 80,
        both: false,
        routed: false,
    };
    let desired = NetworkRequest { network: "bridge".to_owned(), ..NetworkRequest::default() };
    host.run(skep_engine::net::SandboxRequest { networks: vec![desired], ports: vec![port], ..request("own", 11) }).await;
    assert!(!changed());
    let _ = host.command("nft add table ip stranger");
    assert!(changed());
    assert!(!changed());
    host.manager().detach(&testbed::id(11)).await.unwrap();
    let _ = host.command("nft delete table ip stranger");
    assert!(changed());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn unchanged_namespaces_need_not_be_read() {
    if !skep_testkit::has_root() {
        return;
    }
    let bed = Testbed::new("still", 1);
    let host = Host::open(&bed, 1, true).await;
    let _ = host.command("ip link add dm0 type bridge");
    let _ = host.command("ip link set dm0 up");
    let observer = testbed::Observer::new(&bed, 1);
    assert!(observer.may_differ(), "the first check");
    let settle = || eventually("the namespace to be quiet", || !observer.may_differ());
    for command in [
        "ip link set dm0 mtu 1400",
        "ip address add 198.51.100.1/24 dev dm0",
        "ip route add 203.0.113.0/24 dev dm0",
        "ip rule add pref 77 fwmark 7 table 7",
        "ip neigh add 198.51.100.7 lladdr 02:00:00:00:00:07 dev dm0",
        "ip link add vx9 type vxlan id 9 dstport 4789",
        "bridge fdb add 02:00:00:00:00:08 dev vx9 dst 198.51.100.8",
        "nft add table ip stranger",
        "nft delete table ip stranger",
        "sysctl -w net.ipv4.ip_forward=0",
        "sysctl -w net.ipv6.conf.all.forwarding=1",
    ] {
        settle();
        let _ = host.command(command);
        assert!(observer.may_differ(), "{command}");
    }
    let key = "net/ipv4/conf/dm0/route_localnet";
    // The guard may restore forwarding at any time, which also counts as a change.
    eventually("the namespace to be quiet", || !observer.lacks_sysctl(key, "0"));
    let _ = host.command("sysctl -w net.ipv4.conf.dm0.route_localnet=1");
    assert!(observer.lacks_sysctl(key, "0"));
}
