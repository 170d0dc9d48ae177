//! Traffic in a swarm that is so large that each host knows only the nodes that it needs.

use std::time::Duration;

use skep_e2e::load::Load;
use skep_e2e::testbed::Testbed;
use skep_e2e::{tables, that, wait, web};
use skep_testkit::images;

use crate::swarm::coexist::{inside, on};
use crate::swarm::encrypted::{address, heard};
use crate::swarm::needs;

const HOSTS: [&str; 3] = ["manager", "worker1", "worker2"];

/// Adds 30 nodes with the address of a fourth host. A node that leaves remains a member, which is down.
fn enlarge(bed: &Testbed) {
    let token = bed.d("manager", "swarm join-token -q worker").ok();
    for _ in 0..30 {
        let _ = bed.d("worker3", "swarm leave").ok();
        bed.remove_host_key("worker3");
        let _ = bed.d("worker3", &format!("swarm join --token {token} {}:2377", bed.address("manager"))).ok();
    }
}

/// Waits until the kernels accept VXLAN packets between exactly these pairs of hosts.
fn await_pairs(bed: &Testbed, pairs: &[[&str; 2]]) {
    for host in HOSTS {
        let expected = HOSTS.map(|other| pairs.contains(&[host, other]) || pairs.contains(&[other, host]));
        wait(&format!("the peers of {host} to follow {pairs:?}"), || {
            let members = on(bed, host, "nft list set ip skep members").ok();
            that(HOSTS.map(|other| members.contains(&bed.address(other))) == expected, members)
        });
    }
}

/// The manager's container talks to one on each worker in turn, and to the first one again.
fn check_overlay(bed: &Testbed, network: &str, options: &str) {
    let _ = bed.d("manager", &format!("network create -d overlay --attachable {options} {network}")).ok();
    let start = |host: &str| {
        let _ = bed.d(host, &format!("run -d --name {host} --network {network} busybox:1.28 sleep 100000")).ok();
        (inside(bed, host, host, 9000), address(bed, host, host, network))
    };
    let (own, own_address) = start("manager");
    for (round, host) in ["worker1", "worker2", "worker1"].into_iter().enumerate() {
        let (other, other_address) = start(host);
        await_pairs(bed, &[["manager", host]]);
        heard(&format!("{host} on {network}"), &own, other_address, &other, &format!("question {round}"));
        heard(&format!("the answer of {host} on {network}"), &other, own_address, &own, &format!("answer {round}"));
        drop(other);
        let _ = bed.d(host, &format!("rm -f {host}")).ok();
        await_pairs(bed, &[]);
    }
    drop(own);
    let _ = bed.d("manager", "rm -f manager").ok();
}

/// The only task moves to the other worker and back, while requests enter at all hosts.
fn check_published_port(bed: &Testbed) {
    let options = "--update-order start-first --update-monitor 0s --constraint node.hostname==worker1 -p 8080:8000";
    let _ = bed.d("manager", &format!("service create -d --name web {options} ws:1.0")).ok();
    let addresses = HOSTS.map(|host| bed.address(host));
    for address in &addresses {
        wait("the first answer", || web::get(address, 8080).map(drop));
    }
    let load = Load::start(&addresses, 8080, 3, Duration::from_millis(5));
    for [from, to] in [["worker1", "worker2"], ["worker2", "worker1"]] {
        let change = format!("--constraint-rm node.hostname=={from} --constraint-add node.hostname=={to}");
        let _ = bed.d("manager", &format!("service update -d {change} web")).ok();
        await_pairs(bed, &[["manager", to], [from, to]]);
        let (before, _) = load.so_far();
        wait("further answers", || that(load.so_far().0 > before + 30, "too few"));
    }
    let tally = load.stop();
    assert!(tally.failed == 0 && tally.hosts.len() == 3, "{tally:?}");
    tables::await_equal(bed, &HOSTS, "manager");
    let _ = bed.d("manager", "service rm web").ok();
    await_pairs(bed, &[]);
}

#[test]
fn traffic_works_while_hosts_gain_and_lose_peers() {
    needs!();
    let bed = Testbed::swarm_with_defaults(4, 1);
    bed.load_demo("ws:1.0", "1.0");
    bed.load(images::archive(&images::busybox().expect("busybox is installed"), "busybox:1.28"));
    enlarge(&bed);
    await_pairs(&bed, &[]);
    check_overlay(&bed, "plain", "");
    check_overlay(&bed, "sealed", "--opt encrypted");
    check_published_port(&bed);
}
