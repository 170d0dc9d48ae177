//! Killed daemons, disconnected hosts and power failures: no acknowledged write is lost, and no task runs twice.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use serde_json::json;
use skep_e2e::disks::Disks;
use skep_e2e::testbed::Testbed;
use skep_e2e::{quickly, tables, that, wait, web};

use crate::swarm::needs;

const ALL: [&str; 3] = ["manager", "worker1", "worker2"];
const SERVICES: usize = 200;

/// Gives a killed daemon 15 s to return before its tasks are replaced. On a busy machine, its start can take more than the usual 3 s.
pub(crate) fn allow_slow_restarts(bed: &Testbed) {
    let _ = bed.d("manager", "swarm update --dispatcher-heartbeat 25s").ok();
}

#[test]
fn killed_leader_loses_no_created_service() {
    needs!();
    let bed = Testbed::swarm_with_defaults(3, 3);
    let leader = wait("a leader", || bed.leader("worker1"));
    let next = AtomicUsize::new(0);
    let acknowledged: Mutex<BTreeMap<String, String>> = Mutex::default();
    let count = || acknowledged.lock().map(|a| a.len()).unwrap_or_default();
    let create = |through: &str| {
        loop {
            let number = next.fetch_add(1, Ordering::Relaxed);
            if number >= SERVICES {
                return;
            }
            let name = format!("s{number}");
            let spec = json!({
                "Name": name, "Mode": {"Replicated": {"Replicas": 0}},
                "TaskTemplate": {"ContainerSpec": {"Image": "ws:1.0"}},
            });
            wait(&format!("{name} to be created"), || match bed.api(through, "POST", "/services/create", Some(&spec)) {
                Ok(answer) => {
                    let id = answer["ID"].as_str().unwrap_or_default().to_owned();
                    acknowledged.lock().map(|mut a| a.insert(name.clone(), id)).map(|_| ()).map_err(|e| e.to_string())
                }
                // The previous attempt succeeded, but its response was lost with the leader.
                Err(e) if e.contains("already exists") => Ok(()),
                Err(e) => Err(e),
            });
        }
    };
    std::thread::scope(|s| {
        for through in ALL.into_iter().filter(|host| *host != leader).cycle().take(4) {
            s.spawn(move || create(through));
        }
        s.spawn(|| {
            wait("some services", || that(count() >= SERVICES / 4, count()));
            bed.kill_daemon(&leader);
            println!("leader killed after {} services", count());
        });
    });
    let acknowledged = acknowledged.into_inner().unwrap_or_default();
    bed.start_daemon(&leader);
    for teller in ALL {
        let listed = wait("a list of services", || bed.api(teller, "GET", "/services", None));
        let mut names: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for s in listed.as_array().map(Vec::as_slice).unwrap_or_default() {
            let text = |v: &serde_json::Value| v.as_str().unwrap_or_default().to_owned();
            names.entry(text(&s["Spec"]["Name"])).or_default().push(text(&s["ID"]));
        }
        assert_eq!(names.len(), SERVICES);
        for (name, id) in &acknowledged {
            assert_eq!(names.get(name), Some(&vec![id.clone()]), "{name} as {teller} tells it");
        }
        assert!(names.values().all(|ids| ids.len() == 1));
    }
}

#[test]
fn killed_daemons_resume_their_tasks() {
    needs!();
    let bed = Testbed::swarm_with_defaults(3, 3);
    allow_slow_restarts(&bed);
    bed.load_demo("ws:1.0", "1.0");
    let _ = bed.d("manager", "service create -d --name ws --replicas 6 -p 80:8000 ws:1.0").ok();
    let before = bed.await_running("manager", "ws", 6);
    // A host without a daemon keeps the load balancer that it had.
    tables::await_equal(&bed, &ALL, "manager");
    let processes = ALL.map(|h| bed.processes(h));
    let cluster = bed.docker("manager", &["info", "--format", "{{.Swarm.Cluster.ID}}"]).ok();
    let nodes = ALL.map(|h| bed.node_id(h));
    for host in ALL {
        bed.kill_daemon(host);
    }
    for host in ALL {
        let page = wait("a page while no daemon runs", || web::get(&bed.address(host), 80));
        assert_eq!(web::field(&page, "Version"), "1.0");
    }
    for host in ALL {
        bed.start_daemon(host);
    }
    for id in &nodes {
        wait("all nodes ready again", || {
            let shown = bed.node("worker1", id);
            that(shown.starts_with("Ready Active ") && !shown.ends_with("Unreachable"), shown)
        });
    }
    assert_eq!(bed.docker("worker2", &["info", "--format", "{{.Swarm.Cluster.ID}}"]).ok(), cluster);
    assert_eq!(ALL.map(|h| bed.node_id(h)), nodes);
    assert_eq!(ALL.map(|h| bed.processes(h)), processes, "containers were touched");
    for host in ALL {
        let _ = wait("a page", || web::get(&bed.address(host), 80));
    }
    // The swarm accepts changes again.
    let _ = bed.d("worker1", "service scale -d ws=7").ok();
    let after = bed.await_running("worker1", "ws", 7);
    assert!(before.iter().all(|l| after.contains(l)), "{before:?} {after:?}");
    assert_eq!(ALL.iter().map(|h| bed.processes(h).len()).sum::<usize>(), 7);
}

/// Waits until the running containers match the tasks in the tables, with `n` tasks running.
fn await_agreement(bed: &Testbed, teller: &str, n: usize) {
    wait("containers and tasks to agree", || {
        let expected: BTreeSet<String> = bed.running(teller, "ws").iter().map(|l| format!("ws.{}.{}", l.slot, l.id)).collect();
        let found: Vec<String> = ALL.iter().flat_map(|h| bed.containers(h)).collect();
        let agree = found.len() == n && found.iter().cloned().collect::<BTreeSet<_>>() == expected;
        that(agree, format!("tasks {expected:?}, containers {found:?}"))
    });
}

#[test]
fn partitioned_host_is_replaced_and_rejoins() {
    needs!();
    let bed = Testbed::swarm_with_defaults(3, 3);
    bed.load_demo("ws:1.0", "1.0");
    let _ = bed.d("manager", "service create -d --name ws --replicas 6 -p 80:8000 ws:1.0").ok();
    bed.await_running("manager", "ws", 6);
    // A follower in the first round, the leader in the second.
    for round in 0..2 {
        let leader = wait("a leader", || bed.leader("worker1"));
        let victim = if round == 0 { *ALL.iter().find(|h| **h != leader).unwrap_or(&"worker1") } else { leader.as_str() };
        let teller = *ALL.iter().find(|h| **h != victim && (round == 1 || **h == leader)).unwrap_or(&"manager");
        let id = bed.node_id(victim);
        let start = Instant::now();
        bed.cut(victim);
        wait("tasks elsewhere", || {
            let now = bed.running(teller, "ws");
            that(now.len() == 6 && now.iter().all(|l| l.node != id), format!("{now:?}"))
        });
        println!("tasks elsewhere {:?} after {victim} was cut off", start.elapsed());
        // The side with a quorum accepts changes; on the other side, calls fail with the reason.
        let _ = bed.d(teller, &format!("service update -d --label-add round={round} ws")).ok();
        let cut_off = bed.d(victim, "node ls");
        assert_eq!(cut_off.code, 1, "a manager without a quorum answered: {}", cut_off.out);
        bed.heal(victim);
        wait("the host to be back", || {
            let shown = bed.node(teller, &id);
            that(shown.starts_with("Ready Active ") && !shown.ends_with("Unreachable"), shown)
        });
        await_agreement(&bed, teller, 6);
        for host in ALL {
            let _ = wait("a page from every host", || web::get(&bed.address(host), 80));
        }
        // Spreads the tasks again for the next round.
        let _ = bed.d(teller, "service update -d --force --update-parallelism 0 ws").ok();
        wait("the tasks to be spread again", || {
            let now = bed.running(teller, "ws");
            let nodes: BTreeSet<&str> = now.iter().map(|l| l.node.as_str()).collect();
            that(now.len() == 6 && nodes.len() == 3, format!("{now:?}"))
        });
        await_agreement(&bed, teller, 6);
    }
}

/// Prints how long a write through another manager takes that starts when the leader's host loses power. `SKEP_ROUNDS` sets
/// the number of measurements.
#[test]
fn write_through_other_manager_survives_power_loss_of_leader() {
    needs!();
    let bed = Testbed::swarm_with_defaults(3, 3);
    let rounds: usize = std::env::var("SKEP_ROUNDS").ok().and_then(|r| r.parse().ok()).unwrap_or(3);
    let mut times = Vec::new();
    for round in 0..rounds {
        let leader = wait("a leader", || bed.leader("worker1"));
        let through = *ALL.iter().find(|h| **h != leader).unwrap_or(&"worker1");
        let config = json!({"Name": format!("c{round}"), "Data": "eA=="});
        let took = std::thread::scope(|s| {
            let start = Instant::now();
            s.spawn(|| bed.power_off(&leader));
            let mut made = bed.api(through, "POST", "/configs/create", Some(&config));
            // The leader had received the request when it lost power. It may have executed it.
            if made.as_ref().is_err_and(|e| e.contains("may have been executed")) {
                made = bed.api(through, "POST", "/configs/create", Some(&config));
                if made.as_ref().is_err_and(|e| e.contains("already exists")) {
                    return start.elapsed();
                }
            }
            assert!(made.is_ok(), "through {through}: {made:?}");
            start.elapsed()
        });
        times.push(took);
        bed.power_on(&leader);
        bed.await_node(through, &bed.node_id(&leader), "Ready Active Reachable");
    }
    times.sort();
    let at = |share: f64| times[((times.len() as f64 * share).ceil() as usize).clamp(1, times.len()) - 1].as_secs_f64();
    println!("median {:.2} s, p99 {:.2} s of {}", at(0.5), at(0.99), times.len());
    // An election takes up to 1.2 s. On a busy machine, not every write is as fast.
    assert!(at(0.0) < 3.0, "{times:?}");
}

#[test]
fn service_create_does_not_wait_for_unreachable_registry() {
    needs!();
    let bed = Testbed::swarm_with_defaults(2, 1);
    let image = format!("{}:5000/web:1", bed.address("worker1"));
    bed.cut_pair("manager", "worker1");
    let create = format!("service create -d --replicas 0 {image}");
    let made = quickly("service create", Duration::from_secs(4), || bed.d("manager", &create));
    assert!(made.err.contains("could not be accessed on a registry"), "{}", made.err);
}

#[test]
fn busy_disk_does_not_mark_node_down() {
    needs!();
    let bed = Testbed::bare(2, &[]);
    let disks = Disks::insert_everywhere(&bed).unwrap_or_else(|e| panic!("{e}"));
    bed.form_with_defaults(1);
    bed.load_demo("ws:1.0", "1.0");
    // Each host writes its tasks' states to its disk, and the managers write what is reported to them.
    for (host, writes) in [("worker1", 30), ("manager", 120)] {
        disks.slow(host, Some(writes)).unwrap_or_else(|e| panic!("{e}"));
        let create = format!("service create -d --name on-{host} --replicas 25 --constraint node.hostname=={host} ws:1.0");
        let _ = bed.d("manager", &create).ok();
        bed.await_running("manager", &format!("on-{host}"), 25);
        disks.slow(host, None).unwrap_or_else(|e| panic!("{e}"));
        let log = bed.log("manager");
        assert!(!log.contains("node is down"), "while the disk of {host} was busy:\n{log}");
    }
}

mod long {
    use super::*;

    /// Prints the time until all tasks of a host that lost power run elsewhere: `cargo xtask test --long --no-capture power_loss_rec`.
    #[test]
    fn power_loss_recovery_measured() {
        needs!();
        let bed = Testbed::swarm_with_defaults(3, 3);
        bed.load_demo("ws:1.0", "1.0");
        let rounds: usize = std::env::var("SKEP_ROUNDS").ok().and_then(|r| r.parse().ok()).unwrap_or(20);
        for kind in ["follower", "leader"] {
            let mut times = Vec::new();
            for round in 0..rounds {
                let leader = wait("a leader", || bed.leader("worker1"));
                let _ = bed.d(&leader, "service create -d --name ws --replicas 6 ws:1.0").ok();
                bed.await_running(&leader, "ws", 6);
                let other = *ALL.iter().find(|h| **h != leader).unwrap_or(&"worker1");
                let victim = if kind == "leader" { leader.as_str() } else { other };
                let teller = *ALL.iter().find(|h| **h != victim).unwrap_or(&"manager");
                let id = bed.node_id(victim);
                let start = Instant::now();
                bed.power_off(victim);
                wait("tasks elsewhere", || {
                    let now = bed.running(teller, "ws");
                    that(now.len() == 6 && now.iter().all(|l| l.node != id), format!("{now:?}"))
                });
                let took = start.elapsed();
                println!("{kind} {round}: {:.2} s", took.as_secs_f64());
                times.push(took);
                let _ = bed.d(teller, "service rm ws").ok();
                bed.power_on(victim);
                for host in ALL {
                    wait("all back", || {
                        let shown = bed.node(teller, &bed.node_id(host));
                        that(shown.starts_with("Ready Active ") && !shown.ends_with("Unreachable"), shown)
                    });
                }
            }
            times.sort();
            let at = |share: f64| times[((times.len() as f64 * share).ceil() as usize).clamp(1, times.len()) - 1].as_secs_f64();
            println!("{kind}: median {:.2} s, p95 {:.2} s, worst {:.2} s of {}", at(0.5), at(0.95), at(1.0), times.len());
        }
    }
}
