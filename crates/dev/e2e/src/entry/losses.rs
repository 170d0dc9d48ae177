//! Requests over kept-alive HTTPS connections that fail during three updates and the loss of a host.

use std::time::Duration;

use super::{NAME, store_certificate};
use crate::load::{Load, Tally};
use crate::testbed::Testbed;
use crate::web::KeptConnection;
use crate::{images, that, wait};

const HOSTS: [&str; 3] = ["manager", "worker1", "worker2"];
/// Number of clients for each host.
const CLIENTS: usize = 4;
/// Pause of each client, so that the hosts get enough processor time.
const PAUSE: Duration = Duration::from_millis(4);

fn show(what: &str, tally: &Tally) {
    println!("| {what} | {} | {} | {:.2} s |", tally.answered + tally.failed, tally.failed, tally.longest.as_secs_f64());
    tally.failures.iter().for_each(|failure| eprintln!("  {failure}"));
}

/// Waits until a load has sent this number of requests. Only a load without any progress exceeds the time limit.
fn await_requests(load: &Load, count: u64) {
    let sent = || load.so_far().0 + load.so_far().1;
    while sent() < count {
        let before = sent();
        wait("more requests", || that(sent() > before, "all clients wait"));
    }
}

/// Prints the numbers of requests. Returns true if none failed, except for those that can have been in progress on the lost host.
///
/// # Panics
/// If the service does not run.
pub fn measure(requests: u64) -> bool {
    let bed = Testbed::swarm_with_defaults(3, 3);
    bed.load(images::checked("web:1", "1"));
    let certificate = store_certificate(&bed, NAME);
    let labels = format!("--label skep.host={NAME} --label skep.host.port=8000 --label skep.host.certificate=tls");
    let skep = |host: &str, line: &str| bed.skep(host, &line.split(' ').collect::<Vec<_>>()).ok();
    skep("manager", &format!("service create -q --name web --replicas 3 {labels} web:1"));
    let addresses = HOSTS.map(|host| bed.address(host));
    for address in &addresses {
        wait("the page", || KeptConnection::trusting(&certificate).get(address, 443, NAME));
    }
    println!("| During | Requests | Failed | Longest |\n|---|---|---|---|");
    let load = Load::start_https(&addresses, NAME, &certificate, CLIENTS * addresses.len(), PAUSE);
    for order in ["stop-first", "start-first", "stop-first"] {
        skep("manager", &format!("service update --quiet --force --update-order {order} web"));
    }
    await_requests(&load, requests * 3 / 4);
    let updates = load.stop();
    show("three updates", &updates);

    // The worst case: a host with a task, if possible the leader, becomes silent. Its own clients have to choose another address.
    let nodes: Vec<String> = bed.running("manager", "web").into_iter().map(|task| task.node).collect();
    let leader = wait("a leader", || bed.leader("manager"));
    let candidates = HOSTS.into_iter().filter(|host| nodes.contains(&bed.node_id(host)));
    let lost = candidates.max_by_key(|host| *host == leader).unwrap_or_else(|| panic!("no task runs"));
    let others: Vec<&str> = HOSTS.into_iter().filter(|host| *host != lost).collect();
    let (addresses, id): (Vec<String>, _) = (others.iter().map(|host| bed.address(host)).collect(), bed.node_id(lost));
    let load = Load::start_https(&addresses, NAME, &certificate, CLIENTS * addresses.len(), PAUSE);
    await_requests(&load, requests / 8);
    bed.cut(lost);
    wait("three tasks on the other hosts", || {
        let tasks = bed.running(others[0], "web");
        that(tasks.len() == 3 && tasks.iter().all(|task| task.node != id), format!("{tasks:?}"))
    });
    await_requests(&load, load.so_far().0 + requests / 8);
    let loss = load.stop();
    show(if lost == leader { "loss of the leader's host" } else { "loss of a host" }, &loss);
    println!();
    // If the entries did not repeat requests, every client would lose one.
    updates.failed == 0 && loss.failed < CLIENTS as u64
}
