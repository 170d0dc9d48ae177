//! Swarm networks that each host creates from its own configuration: services on the hosts' own network.

use std::collections::BTreeSet;

use skep_e2e::client::Client;
use skep_e2e::testbed::Testbed;
use skep_e2e::{that, wait, web};
use skep_testkit::images;

use crate::swarm::faults::allow_slow_restarts;
use crate::swarm::needs;

#[test]
fn swarm_scoped_macvlan_connects_services_to_host_network() {
    needs!();
    let bed = Testbed::swarm_with_defaults(2, 1);
    allow_slow_restarts(&bed);
    let busybox = images::busybox().unwrap_or_else(|| panic!("no busybox on this machine"));
    bed.load(images::archive(&busybox, "busybox:1.28"));
    bed.load_demo("ws:1.0", "1.0");
    let d = |args: &str| bed.d("manager", args);
    let network = "{{.Driver}} {{.Scope}} {{.ConfigFrom.Network}} {{len .IPAM.Config}}";
    let inspect = |host: &str| bed.docker(host, &["network", "inspect", "-f", network, "lan"]);

    // Each host uses its own part of the subnet.
    let configure = |host: &str, part: u8| {
        let given = format!("--subnet 10.55.0.0/24 --gateway 10.55.0.254 --ip-range 10.55.0.{part}/27 -o parent=eth0");
        let _ = bed.d(host, &format!("network create --config-only {given} lan-here")).ok();
    };
    configure("manager", 32);
    let _ = d("network create -d macvlan --scope swarm --config-from lan-here --label a=b lan").ok();
    assert_eq!(inspect("manager").ok(), "macvlan swarm lan-here 0");
    let _ = d("service create -d --name ws --mode global --network lan -p 8080:8000 ws:1.0").ok();
    let missing = "configuration network \"lan-here\" does not exist on this host: make it there with docker network create";
    wait("a word about the host that has no configuration", || {
        let ps = d("service ps --no-trunc ws");
        that(ps.out.contains(missing), ps.out)
    });
    configure("worker1", 64);
    let tasks = bed.await_running("manager", "ws", 2);

    // The routing mesh leads to both tasks, and they also reach each other directly.
    let address = "{{.NetworkSettings.Networks.lan.IPAddress}}";
    let addresses: Vec<String> = ["manager", "worker1"]
        .iter()
        .map(|host| bed.docker(host, &["inspect", "-f", address, &bed.containers(host)[0]]).ok())
        .collect();
    assert_eq!(addresses, ["10.55.0.32", "10.55.0.64"]);
    assert_eq!(inspect("worker1").ok(), "macvlan swarm lan-here 0", "a worker shows it, too");
    let _ = d("service create -d --name box --mode global --network lan busybox:1.28 sleep 100000").ok();
    bed.await_running("manager", "box", 2);
    for host in ["manager", "worker1"] {
        let containers = bed.containers(host);
        let inside = containers.iter().find(|c| c.starts_with("box")).unwrap_or_else(|| panic!("{containers:?}"));
        for url in addresses.iter().map(String::as_str).chain(["ws"]) {
            wait("a page by the network of the hosts", || {
                let page = bed.docker(host, &["exec", inside, "wget", "-qO-", &format!("http://{url}:8000/")]);
                that(page.out.contains("Hostname"), format!("{host} {url}: {}{}", page.out, page.err))
            });
        }
        wait("both tasks behind the published port", || {
            let pages = (0..20).filter_map(|_| web::get(&bed.address(host), 8080).ok());
            let names: BTreeSet<String> = pages.filter_map(|p| p.lines().next().map(str::to_owned)).collect();
            that(names.len() == 2, format!("{names:?}"))
        });
    }

    // The network only accepts tasks, survives a restart of the daemon, and is removed with the host's last task.
    let plain = bed.d("worker1", "run --rm --network lan busybox:1.28 true");
    assert!(plain.err.contains("network lan not manually attachable"), "{plain:?}");
    bed.kill_daemon("worker1");
    bed.start_daemon("worker1");
    assert_eq!(bed.await_running("manager", "ws", 2), tasks);
    d("network rm lan").fails("is in use by service");
    let _ = d("service rm ws box").ok();
    wait("the network to be gone from the worker", || {
        let left = inspect("worker1");
        that(left.err.contains("network lan not found"), format!("{}{}", left.out, left.err))
    });
    let _ = bed.d("worker1", "network rm lan-here").ok();
    let _ = d("network rm lan").ok();
    assert!(!d("network ls").ok().contains(" lan "), "{}", d("network ls").ok());
}

#[test]
fn unsupported_swarm_scoped_networks_are_rejected() {
    needs!();
    let bed = Testbed::swarm(1, 1);
    for client in Client::BOTH {
        let create = |args: &str| client.line(&bed, "manager", &format!("network create --scope swarm {args} x"));
        create("-d macvlan --subnet 10.56.0.0/24").fails("a separate address range on each host");
        create("-d macvlan -o parent=eth0").fails("a separate address range on each host");
        create("-d ipvlan --config-from c --ingress").fails("the ipvlan driver does not support ingress networks");
        create("-d overlay --config-from c").fails("an overlay network has the same settings on each host");
        create("-d weave").fails("the driver weave with swarm scope is not built yet in Skep");
        assert!(!client.line(&bed, "manager", "network ls --format {{.Name}}").ok().lines().any(|l| l == "x"));
        // Without a configuration, each host uses a free subnet.
        let _ = create("-d bridge").ok();
        let _ = client.line(&bed, "manager", "network rm x").ok();
    }
}
