//! Networks and services are created and removed repeatedly while leaders change, daemons are killed and packets are lost.
//! Nothing may leak or be assigned twice, and at the end every host has exactly the network state that the running tasks need.
//!
//! `SKEP_ROUNDS` sets the number of rounds of the first test; releases use 500.

use std::collections::BTreeSet;
use std::net::UdpSocket;
use std::process::Command;
use std::time::Duration;

use skep_e2e::load::Load;
use skep_e2e::testbed::Testbed;
use skep_e2e::{Run, images, tables, that, wait, web};
use skep_playground::lan::netns_path;

use crate::swarm::faults::allow_slow_restarts;
use crate::swarm::needs;

const ALL: [&str; 3] = ["manager", "worker1", "worker2"];
const PAUSE: Duration = Duration::from_millis(5);
/// Default number of rounds.
const FEW: usize = 12;

/// Size of a file that needs many packets.
const LARGE: usize = 4096 * 1024;

/// Runs a command in a host's network namespace.
fn on(bed: &Testbed, host: &str, command: &[&str]) -> Run {
    let ns = netns_path(&bed.playground.place, host);
    Run::of(Command::new("nsenter").arg(format!("--net={}", ns.display())).args(command))
}

/// Waits until all nodes are ready and all managers are reachable.
fn await_ready(bed: &Testbed, teller: &str) {
    wait("all nodes ready", || {
        let ls = bed.d(teller, "node ls --format {{.Status}}|{{.ManagerStatus}}");
        let bad = ls.out.lines().any(|l| !l.starts_with("Ready") || l.ends_with("Unreachable"));
        that(ls.code == 0 && ls.out.lines().count() == ALL.len() && !bad, format!("{}{}", ls.out, ls.err))
    });
}

/// Removes a network as soon as it has no more endpoints.
fn gone(bed: &Testbed, teller: &str, network: &str) {
    wait(&format!("{network} to be removed"), || {
        let run = bed.d(teller, &format!("network rm {network}"));
        that(run.code == 0 || run.err.contains("not found"), run.err)
    });
}

#[test]
fn all_daemons_killed_under_load_recover() {
    needs!();
    let bed = Testbed::swarm_with_defaults(3, 3);
    allow_slow_restarts(&bed);
    bed.load(images::checked("ws:1.0", "1.0"));
    let _ = bed.d("manager", "network create -d overlay net").ok();
    let _ = bed.d("manager", "service create -d --name ws --replicas 4 --network net -p 80:8000 ws:1.0").ok();
    let before = bed.await_running("manager", "ws", 4);
    for host in ALL {
        wait("the page", || web::get(&bed.address(host), 80));
    }
    tables::await_equal(&bed, &ALL, "manager");
    let load = Load::start(&ALL.map(|h| bed.address(h)), 80, 3, PAUSE);
    for host in ALL {
        bed.kill_daemon(host);
    }
    let asked = load.so_far().0;
    wait("answers while no daemon runs", || that(load.so_far().0 > asked + 100, "none"));
    for host in ALL {
        bed.start_daemon(host);
    }
    await_ready(&bed, "worker2");
    let asked = load.so_far().0;
    wait("answers afterwards", || that(load.so_far().0 > asked + 100, "none"));
    let tally = load.stop();
    assert_eq!(tally.failed, 0, "{tally:#?}");
    assert_eq!(bed.await_running("manager", "ws", 4), before, "a task was touched");
    tables::await_equal(&bed, &ALL, "worker1");
}

/// Sends requests from one UDP port until there is a response. Returns the container that responded.
fn ask(socket: &UdpSocket) -> Result<String, String> {
    let failed = |e: std::io::Error| e.to_string();
    let mut buffer = [0; 4096];
    // Discards late responses to earlier requests.
    socket.set_nonblocking(true).map_err(failed)?;
    while socket.recv(&mut buffer).is_ok() {}
    socket.set_nonblocking(false).map_err(failed)?;
    let _ = socket.send(b"?").map_err(failed)?;
    let n = socket.recv(&mut buffer).map_err(failed)?;
    Ok(web::field(&String::from_utf8_lossy(&buffer[..n]), "Hostname"))
}

#[test]
fn udp_flow_moves_to_another_task() {
    needs!();
    let bed = Testbed::swarm_with_defaults(3, 1);
    bed.load_demo("ws:1.0", "1.0");
    let _ = bed.d("manager", "service create -d --name ws --replicas 3 -p 9000:8000/udp ws:1.0").ok();
    bed.await_running("manager", "ws", 3);
    let flows: Vec<UdpSocket> = ALL
        .iter()
        .map(|host| {
            let socket = UdpSocket::bind("0.0.0.0:0").unwrap_or_else(|e| panic!("{e}"));
            socket.connect((bed.address(host), 9000)).unwrap_or_else(|e| panic!("{e}"));
            socket.set_read_timeout(Some(Duration::from_secs(1))).unwrap_or_else(|e| panic!("{e}"));
            socket
        })
        .collect();
    for round in 0..4 {
        let first = flows.iter().map(|f| wait("an answer", || ask(f))).collect::<Vec<_>>();
        assert!(first.iter().all(|h| !h.is_empty()), "{first:?}");
        // A flow keeps its task as long as the tasks do not change.
        assert_eq!(flows.iter().map(|f| wait("an answer", || ask(f))).collect::<Vec<_>>(), first);
        let old: BTreeSet<String> =
            bed.running("manager", "ws").into_iter().map(|l| l.container.chars().take(12).collect()).collect();
        assert!(first.iter().all(|h| old.contains(h)), "{first:?} {old:?}");
        let _ = bed.d("manager", "service update -d --force --update-parallelism 0 ws").ok();
        wait(&format!("other tasks in round {round}"), || {
            let now = bed.running("manager", "ws");
            let new = now.iter().all(|l| !old.contains(&l.container.chars().take(12).collect::<String>()));
            that(now.len() == 3 && new, format!("{now:?}"))
        });
        for flow in &flows {
            wait("the flow to be answered by a new task", || {
                let host = ask(flow)?;
                that(!old.contains(&host), host)
            });
        }
    }
    // A flow that was rejected for lack of a task finds the next task, even if its requests never pause.
    let _ = bed.d("manager", "service scale -d ws=0").ok();
    for flow in &flows {
        wait("the flow to be refused", || that(ask(flow).is_err_and(|e| e.contains("refused")), "answered"));
    }
    let _ = bed.d("manager", "service scale -d ws=3").ok();
    for flow in &flows {
        wait("the flow to be answered again", || ask(flow));
    }
    tables::await_equal(&bed, &ALL, "manager");
}

#[test]
fn updates_complete_with_ten_percent_packet_loss() {
    needs!();
    if Command::new("nft").arg("--version").output().is_err() {
        return skep_testkit::skip("needs nft");
    }
    let bed = Testbed::swarm_with_defaults(3, 3);
    for version in ["1.0", "2.0"] {
        bed.load(images::checked(&format!("ws:{version}"), version));
    }
    let _ = bed.d("manager", "network create -d overlay net").ok();
    let _ = bed.d("manager", "service create -d --name ws --replicas 3 --network net -p 80:8000 --update-order start-first --update-parallelism 0 ws:1.0").ok();
    bed.await_running("manager", "ws", 3);
    for host in ALL {
        let _ = on(&bed, host, &["nft", "add table ip loss"]).ok();
        let _ = on(&bed, host, &["nft", "add chain ip loss in { type filter hook prerouting priority -450; }"]).ok();
        let _ = on(&bed, host, &["nft", "add rule ip loss in iifname eth0 numgen random mod 10 == 0 drop"]).ok();
    }
    let load = Load::start(&ALL.map(|h| bed.address(h)), 80, 2, PAUSE);
    for version in ["2.0", "1.0"] {
        wait("the update to be taken", || {
            let run = bed.d("worker1", &format!("service update -d --image ws:{version} ws"));
            that(run.code == 0, run.err)
        });
        wait(&format!("tasks of {version}"), || {
            let images =
                bed.d("worker2", "service ps --filter desired-state=running --format {{.Image}}|{{.CurrentState}} ws").out;
            let new = images.lines().all(|l| l.starts_with(&format!("ws:{version}|Running")));
            that(new && images.lines().count() == 3, images)
        });
        // Lost packets can hold up both clients for longer than the next update takes.
        wait(&format!("a page of {version}"), || that(load.has_seen(version), "none"));
    }
    for host in ALL {
        let _ = on(&bed, host, &["nft", "delete table ip loss"]).ok();
    }
    let tally = load.stop();
    println!("{} requests answered, {} given up by clients of 3 s", tally.answered, tally.failed);
    assert!(tally.answered > 0 && tally.versions.len() == 2, "{tally:#?}");
    await_ready(&bed, "manager");
    tables::await_equal(&bed, &ALL, "manager");
    let after = Load::start(&ALL.map(|h| bed.address(h)), 80, 2, PAUSE);
    wait("answers", || that(after.so_far().0 > 100, "none"));
    assert_eq!(after.stop().failed, 0);
}

#[test]
fn small_underlay_mtu_carries_large_responses() {
    needs!();
    let bed = Testbed::bare(3, &[]);
    for host in ALL {
        let _ = on(&bed, host, &["ip", "link", "set", "eth0", "mtu", "1400"]).ok();
        let [_, b, c] = bed.playground.place.lan;
        let cable = format!("skp{b}-{c}-{}", bed.host(host).number);
        let _ = Run::of(Command::new("ip").args(["link", "set", &cable, "mtu", "1400"])).ok();
    }
    bed.form_with_defaults(1);
    let image = skep_testkit::images::busybox().unwrap_or_else(|| panic!("no busybox on this machine"));
    bed.load(skep_testkit::images::archive(&image, "busybox:1.28"));
    let _ = bed.d("manager", "network create -d overlay net").ok();
    let serve = "mkdir /www && dd if=/dev/zero of=/www/large bs=1024 count=4096 && httpd -f -p 8000 -h /www";
    let create = "service create -d --name files --mode global --network net -p 80:8000 busybox:1.28 sh -c";
    let _ = bed.docker("manager", &[create.split(' ').collect(), vec![serve]].concat()).ok();
    bed.await_running("manager", "files", 3);
    tables::await_equal(&bed, &ALL, "manager");
    for host in ALL {
        let inside = bed.containers(host).into_iter().find(|c| c.starts_with("files")).unwrap_or_default();
        // Through the routing mesh of each host, and through the virtual IP.
        let own = ALL.map(|h| format!("{} 80", bed.address(h)));
        for target in own.iter().map(String::as_str).chain(["files 8000"]) {
            for _ in 0..3 {
                // The size includes the response's headers.
                let script = format!("printf 'GET /large HTTP/1.0\\r\\n\\r\\n' | timeout 10 nc {target} | wc -c");
                wait(&format!("the file of {target} on {host}"), || {
                    let run = bed.docker(host, &["exec", &inside, "sh", "-c", &script]);
                    let bytes = run.out.trim().parse::<usize>().unwrap_or_default();
                    that(bytes > LARGE, format!("{}{}", run.out, run.err))
                });
            }
        }
    }
    let run = bed.skep("manager", &["network", "doctor"]);
    assert!(run.code == 0 && run.out.contains("with packets of 1350 bytes"), "{}{}", run.out, run.err);
}

mod long {
    use super::*;

    #[test]
    fn repeated_services_and_leader_changes_leak_nothing() {
        needs!();
        let rounds: usize = std::env::var("SKEP_ROUNDS").ok().and_then(|r| r.parse().ok()).unwrap_or(FEW);
        let bed = Testbed::swarm_with_defaults(3, 3);
        bed.load_demo("ws:1.0", "1.0");
        // Records the lowest free addresses and ports. The same ones must be free at the end.
        let first = |teller: &str| -> (String, String, String) {
            let run = |args: &str| {
                wait(args, || {
                    let run = bed.d(teller, args);
                    that(run.code == 0 || run.err.contains("already exists"), run.err)
                })
            };
            run("network create -d overlay probe");
            run("service create -d --name probe --replicas 1 --network probe -p 8000 ws:1.0");
            bed.await_running(teller, "probe", 1);
            let inspect = |args: &str| bed.d(teller, args).ok();
            let network =
                "{{(index .IPAM.Config 0).Subnet}} {{index .Options \"com.docker.network.driver.overlay.vxlanid_list\"}}";
            let network = bed.docker(teller, &["network", "inspect", "--format", network, "probe"]).ok();
            let vips = inspect("service inspect --format {{range.Endpoint.VirtualIPs}}{{.Addr}},{{end}} probe");
            let port = inspect("service inspect --format {{range.Endpoint.Ports}}{{.PublishedPort}}{{end}} probe");
            let _ = bed.d(teller, "service rm probe").ok();
            gone(&bed, teller, "probe");
            (network, vips, port)
        };
        let before = first("worker1");
        let mut leaders = BTreeSet::new();
        for round in 0..rounds {
            let teller = ALL[round % ALL.len()];
            let (network, service) = (format!("n{round}"), format!("s{round}"));
            // An attempt whose response was lost with the leader may have succeeded.
            let create = |args: String| {
                wait(&args, || {
                    let run = bed.d(teller, &args);
                    that(run.code == 0 || run.err.contains("already exists"), run.err)
                });
            };
            create(format!("network create -d overlay {network}"));
            create(format!("service create -d --name {service} --replicas 3 --network {network} -p 8000 ws:1.0"));
            let leader = if round % 4 == 1 { bed.leader(teller).ok() } else { None };
            if let Some(leader) = &leader {
                bed.kill_daemon(leader);
                leaders.insert(leader.clone());
            }
            let other = ALL.into_iter().find(|h| Some(*h) != leader.as_deref()).unwrap_or("worker1");
            if round % 2 == 0 {
                bed.await_running(other, &service, 3);
            }
            wait(&format!("{service} to be removed"), || {
                let run = bed.d(other, &format!("service rm {service}"));
                that(run.code == 0 || run.err.contains("not found"), run.err)
            });
            if let Some(leader) = &leader {
                bed.start_daemon(leader);
                await_ready(&bed, other);
            }
            gone(&bed, other, &network);
        }
        assert!(!leaders.is_empty(), "no leader was killed");
        await_ready(&bed, "manager");
        tables::await_equal(&bed, &ALL, "manager");
        for host in ALL {
            wait(&format!("no namespace on {host}"), || {
                let dump = tables::dump(&bed, host)?;
                let left: Vec<String> = dump["Spaces"]
                    .as_array()
                    .into_iter()
                    .flatten()
                    .map(|s| s["Name"].to_string())
                    .filter(|n| n != "\"host\"")
                    .collect();
                that(left.is_empty(), format!("{left:?}"))
            });
        }
        assert_eq!(first("worker2"), before, "something is held that should be free");
    }
}
