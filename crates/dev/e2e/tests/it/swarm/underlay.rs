//! Swarms on the networks of real servers: NAT, routers, public links, lost hosts, firewalls and addresses that change.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, UdpSocket};
use std::time::Duration;

use skep_e2e::entry::store_certificate;
use skep_e2e::load::Load;
use skep_e2e::testbed::Testbed;
use skep_e2e::{that, wait, web};
use skep_playground::network::NetworkKind;
use skep_testkit::images;

use super::coexist::{frame, inside, on};
use super::encrypted::{Tap, address, heard};

pub(super) const HOSTS: [&str; 3] = ["manager", "worker1", "worker2"];
const ENCRYPTED: &str = "all traffic between nodes is encrypted";

/// Starts three hosts with the demo image and busybox. Returns `None` if the test must be skipped.
pub(super) fn hosts(network: NetworkKind) -> Option<Testbed> {
    if let Some(why) = skep_e2e::missing() {
        skep_testkit::skip(why);
        return None;
    }
    let bed = skep_e2e::is_isolated().then(|| Testbed::on(network, 3))?;
    bed.load_demo("web:1.0", "1.0");
    bed.load(images::archive(&images::busybox().expect("the static busybox"), "busybox:latest"));
    Some(bed)
}

/// Runs a task on each host, with the published port 8080.
pub(super) fn serve(bed: &Testbed, options: &str) {
    bed.sh("manager", &format!("skep service create -d --name web --mode global -p 8080:8000 {options} web:1.0")).ok();
    bed.await_running("manager", "web", HOSTS.len());
}

/// Waits until many requests in a row succeed at an address, and reach exactly this number of tasks.
pub(super) fn await_tasks(address: &str, count: usize) {
    wait(&format!("{count} tasks at {address}"), || {
        let tasks = (0..30).map(|_request| Ok(web::field(&web::get(address, 8080)?, "Hostname")));
        let tasks: BTreeSet<String> = tasks.collect::<Result<_, String>>()?;
        that(tasks.len() == count, format!("{tasks:?}"))
    });
}

pub(super) fn join(bed: &Testbed, host: &str, role: &str) {
    let token = bed.sh("manager", &format!("skep swarm join-token -q {role}")).ok();
    bed.sh(host, &format!("skep swarm join --token {token} {}", bed.address("manager"))).ok();
}

/// Runs what users do between hosts: requests, large transfers, logs, exec, a move of a volume and a standby.
fn check_everything(bed: &Testbed) {
    let sh = |line: &str| bed.sh("manager", line);
    bed.await_text("manager", "skep swarm status", ENCRYPTED);
    sh("skep network create -d overlay back").ok();
    serve(bed, "--network back");
    let network = bed.playground.place.network;
    HOSTS.into_iter().filter(|host| !network.is_at_home(bed.host(host))).for_each(|host| await_tasks(&bed.address(host), 3));
    for host in ["manager", "worker1"] {
        let request = serde_json::json!({"Url": "http://203.0.113.11:8080"});
        wait("the check of skep up", || {
            let answer = bed.api(host, "POST", "/skep/v1/entry/check", Some(&request))?;
            that(answer["Status"] == 200, answer)
        });
    }
    let create = "skep service create -q --network back --stop-grace-period 0s --constraint";
    let program = "test -e /d/file || head -c 3000000 /dev/urandom > /d/file; echo started; exec httpd -f -h /d";
    sh(&format!("{create} node.hostname==worker1 --name db --mount src=data,dst=/d busybox sh -c '{program}'")).ok();
    sh(&format!("{create} node.hostname==worker2 --name app busybox sleep 9999")).ok();
    let sum = sh("skep service exec db sh -c 'md5sum < /d/file'").ok();
    let fetch = "skep service exec app sh -c 'timeout 20 wget -qO- http://db/file | md5sum'";
    bed.await_text("manager", fetch, &sum);
    bed.await_text("manager", "skep service logs db", "started");
    check_offload(bed);
    sh("skep service update -q --constraint-rm node.hostname==worker1 --constraint-add node.role==worker db").ok();
    sh("skep volume move data worker2").ok();
    bed.await_text("manager", fetch, &sum);
    sh("skep service update -q --label-add skep.volume.copies=2 --label-add skep.volume.freeze=20s db").ok();
    bed.await_text("manager", "skep service inspect -f '{{json .Standbys}}' db", r#""State":"current""#);
    bed.await_text("manager", "skep why", "No problems");
    wait("the doctor", || {
        let report = sh("skep network doctor");
        that(report.code == 0, report.out)
    });
}

/// Checks that segments which enter the tunnel as one packet also leave it as one. Writing them one by one is slower.
fn check_offload(bed: &Testbed) {
    let mean_size = |host: &str, direction: &str| {
        let links: serde_json::Value =
            serde_json::from_str(&on(bed, host, "ip -json -stats link show skwg").ok()).expect("JSON");
        let count = |unit: &str| links[0]["stats64"][direction][unit].as_u64().expect("a number");
        count("bytes") / count("packets")
    };
    let is_process = on(bed, "worker1", "ip -details link show skwg").ok().contains("tun type tun");
    let sent = mean_size("worker1", "tx");
    let received = mean_size("worker2", "rx");
    assert!(!is_process || sent <= 1500 || received > 1500, "{sent} bytes were sent at once, and {received} received");
}

fn works_on(network: NetworkKind) -> Option<Testbed> {
    let bed = hosts(network)?;
    bed.form(1);
    check_everything(&bed);
    Some(bed)
}

#[test]
fn hosts_of_two_providers_are_one_network() {
    works_on(NetworkKind::Providers);
}

#[test]
fn hosts_behind_one_to_one_nat_and_a_smaller_mtu_are_one_network() {
    works_on(NetworkKind::SmallMtu);
}

#[test]
fn workers_behind_routers_are_one_network_also_after_a_new_address() {
    let Some(bed) = works_on(NetworkKind::Home) else { return };
    bed.sh("manager", "skep node promote worker1").fails("it is behind a router");
    bed.sh("manager", "skep swarm update --encryption never").fails("is behind a router");
    bed.await_text("manager", "skep swarm status", "the 2 workers behind routers no longer reach each other");
    let moved = bed.playground.lan.readdress(&bed.playground.place, bed.host("worker2")).expect("another address");
    await_tasks(&bed.address("manager"), 3);
    bed.await_text("manager", "skep service exec db wget -qO- http://web:8000/", "Hostname");
    bed.await_text("manager", "skep node inspect -f '{{.Status.Router}}' worker2", &moved.to_string());

    bed.sh("worker1", "skep swarm leave").ok();
    let token = bed.sh("manager", "skep swarm join-token -q manager").ok();
    assert_ne!(bed.sh("worker1", &format!("skep swarm join --token {token} {}", bed.address("manager"))).code, 0);
    bed.await_text("manager", "skep node inspect -f '{{.Spec.Role}}' worker1", "worker");
}

#[test]
fn switch_to_encryption_loses_no_request_and_ends_all_plain_traffic() {
    let Some(bed) = hosts(NetworkKind::Public) else { return };
    let sh = |line: &str| bed.sh("manager", line);
    sh("skep swarm init --encryption sometimes").fails("must be auto, always or never");
    sh("skep swarm init --encryption never --dispatcher-heartbeat 25s").ok();
    HOSTS[1..].iter().for_each(|host| join(&bed, host, "worker"));
    let certificate = store_certificate(&bed, "app.test");
    sh("skep network create -d overlay --attachable back").ok();
    serve(&bed, "--network back -l skep.host=app.test -l skep.host.certificate=tls");
    sh("skep service update -q --constraint-add node.role==worker web").ok();
    let manager = bed.address("manager");
    await_tasks(&manager, 2);
    sh("skep run -d --name app --network back busybox sleep 9999").ok();
    bed.sh("worker1", "skep run -d --name db --network back busybox sleep 9999").ok();
    let to = address(&bed, "worker1", "db", "back");
    let (app, db) = (inside(&bed, "manager", "app", 9000), inside(&bed, "worker1", "db", 9000));
    let tap = Tap::on(&bed, "manager");
    let talk = |canary: &str| {
        heard("the query", &app, to, &db, &format!("{canary}-query"));
        let header = format!("X-Canary: {canary}-request\r\n");
        wait("the request", || web::KeptConnection::trusting(&certificate).get_with(&manager, 443, "app.test", &header));
    };
    wait("the capture", || {
        talk("plain");
        that(tap.saw("plain-query") && tap.saw("plain-request"), "not seen")
    });

    // A firewall keeps the swarm as it is.
    on(&bed, "worker2", "nft add table ip wall ; add chain ip wall in { type filter hook input priority 0 ; } ; add rule ip wall in udp dport 4790 drop ; add chain ip wall out { type filter hook output priority 0 ; } ; add rule ip wall out udp dport 4790 drop").ok();
    let load = Load::start(&HOSTS.map(|host| bed.address(host)), 8080, 2, Duration::from_millis(10));
    sh("skep swarm update --encryption auto").ok();
    bed.await_text("manager", "skep why", "is not encrypted: allow UDP port 4790");
    bed.await_text("manager", "skep network doctor", "FAULT  it has not begun");
    on(&bed, "worker2", "nft delete table ip wall").ok();
    bed.await_text("manager", "skep swarm status", ENCRYPTED);
    bed.await_text("manager", "skep exec app cat /sys/class/net/eth0/mtu", "1390");
    let before = load.so_far().0;
    wait("more requests", || that(load.so_far().0 > before + 100, "too few"));
    let tally = load.stop();
    assert_eq!(tally.failed, 0, "{tally:?}");

    talk("secret");
    let stranger = UdpSocket::bind((bed.playground.place.machine(), 0)).expect("a socket");
    wait("the capture of a later packet", || {
        stranger.send_to(b"the-end", (manager.as_str(), 9)).expect("sent");
        that(tap.saw("the-end"), "not seen")
    });
    assert!(!tap.saw("secret-query") && !tap.saw("secret-request"));

    // The stranger even has the address of a node.
    let inspected = sh("skep network inspect back").ok();
    let vni =
        inspected.split("vxlanid_list\": \"").nth(1).and_then(|rest| rest.split('"').next()?.parse().ok()).expect("a VNI");
    let forger = rustix::net::socket(rustix::net::AddressFamily::INET, rustix::net::SocketType::DGRAM, None).expect("a socket");
    nix::sys::socket::setsockopt(&forger, nix::sys::socket::sockopt::IpTransparent, &true).expect("permitted");
    rustix::net::bind(&forger, &std::net::SocketAddr::from((bed.host("worker2").address, 0))).expect("bound");
    for socket in [stranger, UdpSocket::from(forger)] {
        for port in [4789, 4790, 4791].repeat(10) {
            socket.send_to(&frame(vni, to, 9000, b"forged"), (bed.address("worker1"), port)).expect("sent");
        }
    }
    heard("a true message", &app, to, &db, "true");
}

#[test]
fn public_node_without_the_tunnel_gets_no_traffic_and_leaves_the_others_encrypted() {
    let Some(bed) = hosts(NetworkKind::Public) else { return };
    let sh = |line: &str| bed.sh("manager", line);
    on(&bed, "worker2", "nft add table ip wall ; add chain ip wall in { type filter hook input priority 0 ; } ; add rule ip wall in udp dport 4790 drop").ok();
    let tap = Tap::on(&bed, "manager");
    sh("skep swarm init --dispatcher-heartbeat 25s").ok();
    ["worker2", "worker1"].into_iter().for_each(|host| join(&bed, host, "worker"));
    sh("skep network create -d overlay --attachable back").ok();
    sh("skep run -d --name app --network back busybox sleep 9999").ok();
    bed.sh("worker1", "skep run -d --name db --network back busybox sleep 9999").ok();
    let (app, db) = (inside(&bed, "manager", "app", 9000), inside(&bed, "worker1", "db", 9000));
    heard("the query", &app, address(&bed, "worker1", "db", "back"), &db, "secret-query");
    bed.await_text("manager", "skep swarm status", ENCRYPTED);
    bed.await_text("manager", "skep why", "worker2: it exchanges no packets of containers with");
    bed.await_text("manager", "skep why", "allow UDP port 4790");
    assert!(!tap.saw("secret-query"));
    on(&bed, "worker2", "nft delete table ip wall").ok();
    serve(&bed, "");
    await_tasks(&bed.address("manager"), 3);
}

#[test]
fn requests_avoid_a_firewalled_node_and_lost_hosts_without_a_quorum() {
    let Some(bed) = hosts(NetworkKind::Private) else { return };
    bed.form(3);
    serve(&bed, "");
    let manager = bed.address("manager");
    await_tasks(&manager, 3);
    on(&bed, "worker2", "nft add table ip wall ; add chain ip wall in { type filter hook input priority 0 ; } ; add rule ip wall in udp dport 4789 drop").ok();
    bed.await_text("manager", "skep why", "worker2: it exchanges no packets of containers with");
    await_tasks(&manager, 2);
    on(&bed, "worker2", "nft delete table ip wall").ok();
    await_tasks(&manager, 3);
    // Probes pass, but the packets of containers do not.
    on(
        &bed,
        "worker2",
        "nft add table ip wall ; add chain ip wall through { type filter hook forward priority 0 ; policy drop ; }",
    )
    .ok();
    bed.await_text("manager", "skep why", "worker2: its firewall drops");
    await_tasks(&manager, 2);
    on(&bed, "worker2", "nft delete table ip wall").ok();
    await_tasks(&manager, 3);
    bed.await_text("manager", "skep why", "No problems");
    bed.await_text("manager", "skep swarm status", "traffic between nodes is not encrypted");
    HOSTS[1..].iter().for_each(|host| bed.power_off(host));
    await_tasks(&manager, 1);
}

#[test]
fn nodes_follow_new_addresses_or_name_the_command() {
    let Some(bed) = hosts(NetworkKind::Private) else { return };
    let readdress = |host| bed.playground.lan.readdress(&bed.playground.place, bed.host(host)).expect("another address");
    bed.sh("manager", "skep swarm init --dispatcher-heartbeat 25s").ok();
    join(&bed, "worker1", "worker");
    let token = bed.sh("manager", "skep swarm join-token -q worker").ok();
    let manager = bed.address("manager");
    bed.sh("worker2", &format!("skep swarm join --advertise-addr {} --token {token} {manager}", bed.address("worker2"))).ok();
    serve(&bed, "");
    await_tasks(&readdress("worker1").to_string(), 3);

    let moved = readdress("worker2");
    bed.await_text("manager", "skep why", &format!("no longer has its address {}", bed.address("worker2")));
    await_tasks(&manager, 2);
    bed.sh("worker2", "skep swarm renew --advertise-addr 127.0.0.1").fails("it is a loopback address");
    bed.sh("worker2", &format!("skep swarm renew --advertise-addr {manager}")).fails("another node has it");
    let mistyped = Ipv4Addr::from(u32::from(moved) + 1);
    let warned = bed.sh("worker2", &format!("skep swarm renew --advertise-addr {mistyped}"));
    assert!(warned.err.contains(&format!("this host does not have the address {mistyped}")), "{warned:?}");
    let renewed = bed.sh("worker2", &format!("skep swarm renew --advertise-addr {moved}"));
    assert!(renewed.code == 0 && renewed.err.is_empty(), "{renewed:?}");
    await_tasks(&manager, 3);

    let moved = readdress("manager");
    bed.await_text("worker1", "skep info -f '{{.Swarm.Error}}'", &format!("No manager accepts this node at {manager}:2377"));
    bed.sh("worker1", &format!("skep swarm renew {}", bed.playground.place.machine())).fails("connection error");
    HOSTS[1..].iter().for_each(|host| drop(bed.sh(host, &format!("skep swarm renew {moved}")).ok()));
    await_tasks(&moved.to_string(), 3);
    bed.await_text("manager", "skep why", "No problems");
}

#[test]
fn workers_keep_the_new_address_of_a_manager_that_still_advertises_its_former_one() {
    let Some(bed) = hosts(NetworkKind::Private) else { return };
    bed.form(1);
    let moved = bed.playground.lan.readdress(&bed.playground.place, bed.host("manager")).expect("another address");
    HOSTS[1..].iter().for_each(|host| drop(bed.sh(host, &format!("skep swarm renew {moved}")).ok()));
    bed.await_text("manager", "skep swarm join-token worker", "no longer has its address");
    bed.sh("manager", &format!("skep swarm renew --advertise-addr {moved}")).ok();
    serve(&bed, "");
    await_tasks(&moved.to_string(), 3);
}

#[test]
fn managers_that_all_lose_their_given_addresses_name_each_step() {
    let Some(bed) = hosts(NetworkKind::Private) else { return };
    let first = bed.address("manager");
    bed.sh("manager", &format!("skep swarm init --advertise-addr {first}")).ok();
    for (host, role) in [("worker1", "manager"), ("worker2", "worker")] {
        let token = bed.sh("manager", &format!("skep swarm join-token -q {role}")).ok();
        bed.sh(host, &format!("skep swarm join --advertise-addr {} --token {token} {first}", bed.address(host))).ok();
    }
    bed.await_text("manager", "skep swarm status", "2 of 2 managers reachable");
    let moved = ["manager", "worker1"]
        .map(|host| bed.playground.lan.readdress(&bed.playground.place, bed.host(host)).expect("another address"));
    wait("the cause", || {
        let why = bed.sh("manager", "skep why");
        that(why.out.contains(&format!("no longer has its address {first}")), format!("{why:?}"))
    });
    let next = format!("skep swarm renew --advertise-addr OWN-ADDRESS {}:2377", moved[0]);
    bed.sh("manager", &format!("skep swarm renew --advertise-addr {}", moved[0])).fails(&next);
    bed.sh("worker1", &next.replace("OWN-ADDRESS", &moved[1].to_string())).ok();
    bed.sh("worker2", &format!("skep swarm renew {}", moved[0])).ok();
    serve(&bed, "");
    await_tasks(&moved[0].to_string(), 3);
}

#[test]
fn managers_that_all_have_new_addresses_find_each_other() {
    let Some(bed) = hosts(NetworkKind::Private) else { return };
    bed.sh("manager", "skep swarm init").ok();
    HOSTS[1..].iter().for_each(|host| join(&bed, host, "manager"));
    HOSTS.into_iter().for_each(|host| bed.stop_daemon(host));
    let moved = HOSTS.map(|host| bed.playground.lan.readdress(&bed.playground.place, bed.host(host)).expect("another address"));
    HOSTS.into_iter().for_each(|host| bed.start_daemon(host));
    HOSTS[1..].iter().for_each(|host| drop(bed.sh(host, &format!("skep swarm renew {}", moved[0])).ok()));
    bed.await_text("worker2", "skep swarm status", "3 of 3 managers reachable");
    serve(&bed, "");
    await_tasks(&moved[0].to_string(), 3);
}

#[test]
fn overlays_need_no_ingress_network_and_avoid_the_subnets_of_hosts() {
    let Some(bed) = hosts(NetworkKind::Private) else { return };
    on(&bed, "worker1", "ip address add 10.0.0.5/16 dev eth0").ok();
    bed.form(1);
    bed.sh("manager", "yes | skep network rm ingress && skep network create -d overlay --attachable back").ok();
    assert_eq!(bed.sh("manager", "skep network inspect -f '{{(index .IPAM.Config 0).Subnet}}' back").ok(), "10.1.0.0/24");
    bed.sh("worker1", "skep run -d --name web --network back web:1.0").ok();
    bed.await_text("worker2", "skep run --rm --network back busybox timeout 5 wget -qO- http://web:8000/", "Hostname");
}
