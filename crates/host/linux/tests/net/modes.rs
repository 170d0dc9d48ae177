//! Gateway modes of bridge networks, options of single interfaces, and the daemon's settings for the default bridge and
//! the host's rules.

use std::collections::BTreeMap;

use skep_engine::net::{LocalNetworkSpec, NetworkRequest, PublishedPort};
use skep_netplan::Ns;
use skep_types::spec::Protocol;

use crate::testbed::{Host, Testbed, id, request};
use crate::{ip, underlay};

fn options(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

fn on(network: &str) -> NetworkRequest {
    NetworkRequest { network: network.to_owned(), ..Default::default() }
}

/// Publishes port 80 of a container on all addresses.
fn published(host_port: u16) -> PublishedPort {
    let host_ip = ip("0.0.0.0").into();
    PublishedPort {
        protocol: Protocol::Tcp,
        host_ip,
        both: true,
        host_port,
        host_port_end: 0,
        container_port: 80,
        routed: false,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn gateway_mode_decides_what_other_machines_reach() {
    if !skep_testkit::has_root() {
        return;
    }
    let bed = Testbed::new("m", 1);
    let mut host = Host::open(&bed, 1, true).await;
    let modes =
        [("nat", "10.1.1.0/24", "nat"), ("open", "10.1.2.0/24", "nat-unprotected"), ("routed", "10.1.3.0/24", "routed")];
    for (n, (name, subnet, mode)) in (1..).zip(modes) {
        let options = options(&[("com.docker.network.bridge.gateway_mode_ipv4", mode)]);
        let spec = LocalNetworkSpec { name: name.to_owned(), subnet: subnet.parse().ok(), options, ..Default::default() };
        host.manager().create_network(spec).await.unwrap();
        bed.client_route(subnet, underlay(1));
        let mut desired = request(name, n);
        desired.networks = vec![on(name)];
        host.run(desired).await;
    }
    let mut web = request("web", 4);
    (web.networks, web.ports) = (vec![on("routed")], vec![published(8081)]);
    let ports = host.run(web).await.ports;
    assert!(ports.last().is_some_and(|port| port.host_ip.is_ipv4() && port.routed && port.host_port == 0), "{ports:?}");

    let client = format!(" {}", bed.client_addr());
    assert!(bed.client_tcp("10.1.1.2:80").is_err());
    assert_eq!(bed.client_tcp("10.1.2.2:80").unwrap(), format!("open{client}"));
    assert!(bed.client_tcp("10.1.3.2:80").is_err(), "not published");
    assert_eq!(bed.client_tcp("10.1.3.3:80").unwrap(), format!("web{client}"));
    assert!(host.tcp(&host.ns_of(1), "10.1.3.3:80").unwrap().starts_with("web "), "from another bridge");
    let server = bed.client_server();
    assert_eq!(host.tcp(&host.ns_of(1), &server).unwrap(), "client 192.168.77.1");
    assert_eq!(host.tcp(&host.ns_of(3), &server).unwrap(), "client 10.1.3.2", "not translated");

    // The bridge of an isolated network has no address.
    let alone =
        options(&[("com.docker.network.bridge.gateway_mode_ipv4", "isolated"), ("com.docker.network.bridge.name", "alone0")]);
    let alone = LocalNetworkSpec { name: "alone".to_owned(), internal: true, options: alone, ..Default::default() };
    assert_eq!(host.manager().create_network(alone).await.unwrap().gateway, None);
    assert_eq!(host.command("ip -4 -o addr show dev alone0"), "");

    // A network without IPv4, whose interface has settings of its own.
    let range = "fd01::1:0/112".parse().ok();
    let six = LocalNetworkSpec { name: "six".to_owned(), no_ipv4: true, ipv6: true, ip_range6: range, ..Default::default() };
    host.manager().create_network(six).await.unwrap();
    let driver_opts = options(&[
        ("com.docker.network.endpoint.ifname", "lan"),
        ("com.docker.network.endpoint.sysctls", "net.ipv4.conf.IFNAME.log_martians=1"),
    ]);
    let link_local = vec![ip("169.254.7.7").into()];
    let mut both = request("both", 5);
    both.networks = vec![on("nat"), NetworkRequest { driver_opts, link_local, gateway_priority: 1, ..on("six") }];
    let endpoints = host.run(both).await.endpoints;
    assert_eq!((endpoints[0].default_route, endpoints[1].address), (true, None), "only one network has IPv4");
    let inside = host.ns_of(5);
    let shown = host.command_in(&inside, "ip -o addr show dev lan");
    assert!(shown.contains("169.254.7.7/16") && shown.contains("fd01::1:2/112"), "{shown}");
    assert_eq!(host.command_in(&inside, "cat /proc/sys/net/ipv4/conf/lan/log_martians"), "1");
    assert!(host.command_in(&inside, "ip -6 route show default").contains("dev lan"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn default_bridge_and_rules_follow_the_configuration() {
    if !skep_testkit::has_root() {
        return;
    }
    let bed = Testbed::new("d", 1);
    let mut host = Host::open_with(&bed, 1, |config| {
        config.bip = "10.9.0.1/24".parse().ok();
        config.fixed_cidr = "10.9.0.128/25".parse().ok();
        config.pools = vec!["base=10.20.0.0/16,size=24".parse().unwrap()];
        (config.managed.rules, config.managed.rules6) = (false, false);
    })
    .await;
    let mut web = request("web", 1);
    (web.networks, web.ports) = (vec![on("bridge")], vec![published(8081)]);
    assert_eq!(host.run(web.clone()).await.endpoints[0].address, Some(ip("10.9.0.128")));
    assert_eq!(bed.client_tcp("192.168.77.1:8081").unwrap(), "web 10.9.0.1", "the daemon forwards the connection");
    assert_eq!(host.nft(&Ns::Host), "", "no rules");
    let next = LocalNetworkSpec { name: "next".to_owned(), ..Default::default() };
    assert_eq!(host.manager().create_network(next).await.unwrap().subnet, "10.20.0.0/24".parse().ok());

    // Changed settings do not disconnect running containers.
    host.restart_with(|config| (config.bip, config.fixed_cidr, config.managed) = (None, None, Default::default())).await;
    assert_eq!(host.manager().network("bridge").await.unwrap().subnet, "10.9.0.0/24".parse().ok());
    assert_eq!(bed.client_tcp("192.168.77.1:8081").unwrap(), format!("web {}", bed.client_addr()));

    // The user's own bridge keeps its address, and outlives the network.
    host.manager().detach(&id(1)).await.unwrap();
    host.add_bridge("br7");
    host.command("ip addr add 10.30.0.7/24 dev br7");
    host.restart_without(1).await;
    host.restart_with(|config| config.bridge_link = Some("br7".to_owned())).await;
    let endpoint = host.run(web).await.endpoints[0].clone();
    assert_eq!((endpoint.address, endpoint.gateway), (Some(ip("10.30.0.1")), Some(ip("10.30.0.7"))));
    assert!(host.tcp(&Ns::Host, "10.30.0.1:80").unwrap().starts_with("web "));
    assert_eq!(bed.client_tcp("192.168.77.1:8081").unwrap(), format!("web {}", bed.client_addr()));
    host.manager().detach(&id(1)).await.unwrap();
    host.restart_without(1).await;
    host.restart_with(|config| (config.bridge_link, config.default_bridge) = (None, false)).await;
    assert!(!host.links().contains(&"docker0".to_owned()));
    assert!(host.command("ip -o addr show dev br7").contains("10.30.0.7/24"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn removed_container_does_not_answer_for_its_successor() {
    if !skep_testkit::has_root() {
        return;
    }
    let bed = Testbed::new("r", 1);
    let mut host = Host::open(&bed, 1, true).await;
    // The servers keep the namespaces of the removed containers alive, as a busy kernel does.
    for n in 1..=5 {
        let name = format!("web{n}");
        let mut web = request(&name, n);
        web.networks = vec![on("bridge")];
        let address = host.run(web).await.endpoints[0].address.unwrap();
        assert_eq!(address.octets()[3], 2, "each container gets the same address");
        for _ in 0..5 {
            let answer = host.tcp(&Ns::Host, &format!("{address}:80")).unwrap();
            assert_eq!(answer.split(' ').next(), Some(name.as_str()));
        }
        host.manager().detach_for_good(&id(n)).await.unwrap();
    }
}
