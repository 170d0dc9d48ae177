//! Hosts stay in the swarm even if they are overloaded.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use skep_e2e::overload::{BusyLoops, deaths, deploy, hosts, pause_for, running};
use skep_e2e::testbed::Testbed;
use skep_e2e::{that, wait};

use crate::swarm::needs;

/// Programs that compete with the hosts for the processors.
const LOOPS: usize = 16;
const SERVICES: usize = 40;
/// Clients that keep the network of a host busy.
const CLIENTS: usize = 30;

/// Creates and removes networks until `is_done` is set.
fn change_networks(bed: &Testbed, host: &str, number: usize, is_done: &AtomicBool) {
    let name = format!("busy{number}");
    let client = bed.playground.client(bed.host(host));
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap_or_else(|e| panic!("a runtime: {e}"));
    while !is_done.load(Ordering::Relaxed) {
        // Conflicts with other networks of this machine do not matter.
        let body = serde_json::json!({ "Name": name });
        let _ = runtime.block_on(client.call("POST", "/networks/create", Some(&body)));
        let _ = runtime.block_on(client.call("DELETE", &format!("/networks/{name}"), None));
    }
}

mod long {
    use super::*;

    #[test]
    fn busy_hosts_stay_in_the_swarm() {
        needs!();
        let (bed, existing) = hosts();
        let before = deaths(&bed);
        let is_done = AtomicBool::new(false);
        std::thread::scope(|scope| {
            let _busy = BusyLoops::start(LOOPS);
            let (bed, is_done) = (&bed, &is_done);
            for number in 0..CLIENTS {
                scope.spawn(move || change_networks(bed, "worker1", number, is_done));
            }
            let mut client = deploy(bed, SERVICES);
            wait("all tasks to run", || {
                // The agents describe their hosts again, which must not delay their heartbeats.
                bed.playground.hosts.iter().for_each(|host| bed.hang_up(&host.name));
                let running = running(bed);
                if deaths(bed) > before {
                    is_done.store(true, Ordering::Relaxed);
                    panic!("a living host was declared down");
                }
                that(running == SERVICES, format!("{running} of {SERVICES} run"))
            });
            is_done.store(true, Ordering::Relaxed);
            let _ = client.wait();
        });
        let ids = |tasks: &[skep_e2e::testbed::Live]| tasks.iter().map(|task| task.id.clone()).collect::<Vec<_>>();
        assert_eq!(ids(&bed.running("manager", "existing")), ids(&existing), "the existing tasks keep running");
    }

    #[test]
    fn paused_daemon_is_down_only_after_three_seconds() {
        needs!();
        let bed = Testbed::swarm_with_defaults(3, 1);
        let worker = bed.node_id("worker1");
        assert_eq!(pause_for(&bed, "worker1", Duration::from_secs(2)), 0, "a short pause has no consequences");
        bed.pause_daemon("worker1", true);
        bed.await_node("manager", &worker, "Down Active");
        bed.pause_daemon("worker1", false);
        bed.await_node("manager", &worker, "Ready Active");
    }
}
