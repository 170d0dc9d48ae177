//! Images that hosts get from each other: those that no registry has, and large ones.

use std::collections::BTreeSet;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use skep_e2e::testbed::{LONG, Testbed};
use skep_e2e::{Run, that, wait};
use skep_testkit::images::{archive, busybox};
use skep_testkit::registry::Registry;
use skep_wire::{ImageClient, ImageRequest, Tls};

use crate::swarm::coexist::on;
use crate::swarm::moved_volumes::credentials;
use crate::swarm::needs;

const HOSTS: [&str; 3] = ["manager", "worker1", "worker2"];
/// Size of the layer that changes with each build. Its content cannot be compressed.
const LAYER: u64 = 5 << 20;

/// Size of a layer that nodes get from each other, although a registry has it.
const LARGE: u64 = 70 << 20;

/// Builds an image whose last layer is new.
fn build(bed: &Testbed, host: &str, tag: &str) {
    build_with(bed, host, tag, LAYER);
}

fn build_with(bed: &Testbed, host: &str, tag: &str, layer: u64) {
    let dir = bed.scratch().join("context");
    std::fs::create_dir_all(&dir).expect("created");
    let mut noise = Vec::new();
    let random = std::fs::File::open("/dev/urandom").and_then(|random| random.take(layer).read_to_end(&mut noise));
    assert_eq!(random.expect("random bytes") as u64, layer);
    std::fs::write(dir.join("noise"), noise).expect("written");
    let file = "FROM busybox\nCOPY noise /noise\nSTOPSIGNAL SIGKILL\nCMD [\"sleep\", \"100000\"]\n";
    std::fs::write(dir.join("Dockerfile"), file).expect("written");
    let mut command = bed.command(host, &["build", "-q", "-t", tag]);
    let _ = Run::of(command.env("DOCKER_BUILDKIT", "0").arg(&dir)).ok();
}

/// Returns the ID of an image.
fn id(bed: &Testbed, host: &str, image: &str) -> String {
    bed.d(host, &format!("image inspect --format {{{{.Id}}}} {image}")).ok()
}

/// Waits until a service has `count` running containers on these hosts, all of the same image.
fn await_image(bed: &Testbed, hosts: &[&str], service: &str, count: usize, image: &str) {
    wait(&format!("{count} containers of {service} with image {image}"), || {
        let mut found = Vec::new();
        for host in hosts {
            let list = bed.d(host, &format!("ps -q --filter label=com.docker.swarm.service.name={service}"));
            let mut inspect = vec!["inspect", "--format", "{{.Image}}"];
            inspect.extend(list.out.lines());
            if inspect.len() > 3 {
                found.extend(bed.docker(host, &inspect).out.lines().map(str::to_owned));
            }
        }
        that(found.len() == count && found.iter().all(|id| id == image), format!("{found:?}"))
    });
}

/// Returns the number of bytes that the counters of a host have seen.
fn received(bed: &Testbed, host: &str) -> u64 {
    let list = on(bed, host, "nft list chain inet images input").ok();
    let bytes = |counter: &str| counter.split_whitespace().nth(2).and_then(|bytes| bytes.parse::<u64>().ok());
    let sum = list.split("counter packets ").skip(1).map(bytes).reduce(|sum, bytes| Some(sum? + bytes?));
    sum.flatten().unwrap_or_else(|| panic!("{list}"))
}

fn watch(bed: &Testbed, host: &str, rule: &str) {
    for command in [
        "add table inet images",
        "add chain inet images input { type filter hook input priority 0 ; }",
        &format!("add rule {rule}"),
    ] {
        let _ = on(bed, host, &format!("nft {command}")).ok();
    }
}

/// Starts hosts and a registry on this machine, which is also their mirror of Docker Hub. Returns `None` if it is not installed.
fn swarm_with_registry(hosts: u8, managers: usize, is_private: bool) -> Option<(Testbed, Registry)> {
    let bed = Testbed::bare_with(hosts, |place| {
        let registry = format!("{}:5000", place.machine());
        vec![format!("--insecure-registry={registry}"), format!("--registry-mirror=http://{registry}")]
    });
    bed.form_with_defaults(managers);
    let place = &bed.playground.place;
    let start = if is_private { Registry::start_locked } else { Registry::start };
    let registry = start(&place.data.join("registry"), std::net::SocketAddrV4::new(place.machine(), 5000))?;
    Some((bed, registry))
}

/// Returns the rule for the packets of the registry, without its action.
fn from_registry(bed: &Testbed) -> String {
    format!("inet images input ip saddr {} tcp sport 5000", bed.playground.place.machine())
}

/// Scenario I8: a push keeps the digest, so the nodes have nothing to fetch.
fn check_push(bed: &Testbed, registry: &Registry) {
    let m = |args: &str| bed.d("manager", args).ok();
    let pinned = || m("service inspect --format {{.Spec.TaskTemplate.ContainerSpec.Image}} api");
    let (name, image) = (registry.name("api:1"), pinned());
    let (_, digest) = image.split_once('@').expect("a digest");
    m(&format!("tag api:1 {name}"));
    let pushed = m(&format!("push {name}"));
    assert!(pushed.contains(&format!("digest: {digest}")), "{digest}: {pushed}");
    let before = received(bed, "worker1");
    for change in ["--force".to_owned(), format!("--image {name}")] {
        let old = bed.running("manager", "api");
        m(&format!("service update -d {change} api"));
        wait("six new tasks", || {
            let new = bed.running("manager", "api");
            that(new.len() == 6 && new.iter().all(|task| !old.contains(task)), format!("{new:?}"))
        });
        assert!(pinned().ends_with(digest), "{change}: {}", pinned());
    }
    let sent = received(bed, "worker1") - before;
    assert!(sent < 1 << 20, "{sent} bytes");
}

/// Puts the images of a host on a file system of their own, which a test can fill. The host must not lose its power.
fn insert_small_disk(bed: &Testbed, host: &str) -> PathBuf {
    let dir = bed.host(host).data_root(&bed.playground.place).join("image");
    bed.stop_daemon(host);
    let _ = Run::of(Command::new("mount").args(["-t", "tmpfs", "-o", "size=128m", "small"]).arg(&dir)).ok();
    bed.start_daemon(host);
    dir
}

/// Scenario I16: `worker1` has no space for an image, and the other nodes get its tasks.
fn check_full_disk(bed: &Testbed, disk: &Path) {
    let free = rustix::fs::statvfs(disk).map(|disk| disk.f_bavail * disk.f_frsize).expect("a file system");
    let mut filler = std::fs::File::create(disk.join("filler")).expect("created");
    std::io::copy(&mut std::io::repeat(0).take(free - LAYER / 2), &mut filler).expect("written");
    build(bed, "manager", "roomy:1");
    let _ = bed.d("manager", "service create -d --name roomy --replicas 3 --restart-delay 100ms roomy:1").ok();
    await_image(bed, &["manager", "worker2"], "roomy", 3, &id(bed, "manager", "roomy:1"));
    let errors = bed.d("manager", "service ps --no-trunc --filter node=worker1 --format {{.Error}} roomy").ok();
    assert!(errors.to_lowercase().contains("no space left"), "{errors}");
    let _ = bed.d("manager", "service rm roomy").ok();
    filler.set_len(0).expect("emptied");
}

/// Scenarios I1 to I8, and I16.
#[test]
fn built_image_reaches_all_nodes_and_survives_its_builder() {
    needs!();
    let Some(busybox) = busybox() else { return skep_testkit::skip("needs the static busybox") };
    let Some((bed, registry)) = swarm_with_registry(3, 3, false) else { return skep_testkit::skip("needs docker-registry") };
    let disk = insert_small_disk(&bed, "worker1");
    for host in ["manager", "worker2"] {
        bed.load_on(host, archive(&busybox, "busybox:latest"));
    }
    watch(&bed, "worker1", "inet images input tcp sport 7946 counter");
    watch(&bed, "worker1", &format!("{} counter", from_registry(&bed)));
    let m = |args: &str| bed.d("manager", args);
    // Docker Hub has another image with the name.
    let other = registry.name("library/api:1");
    for command in [format!("tag busybox {other}"), format!("push {other}"), format!("rmi {other}")] {
        let _ = m(&command).ok();
    }
    assert!(bed.api("worker1", "GET", "/distribution/api:1/json", None).is_ok(), "the mirror is used");

    build(&bed, "manager", "api:1");
    let made = m("service create --name api --replicas 6 --update-parallelism 0 api:1");
    assert_eq!(made.err, "", "no registry is asked");
    assert!(made.ok().contains("overall progress: 6 out of 6 tasks"));
    await_image(&bed, &HOSTS, "api", 6, &id(&bed, "manager", "api:1"));
    let nodes: BTreeSet<String> = bed.running("manager", "api").into_iter().map(|live| live.node).collect();
    assert_eq!(nodes.len(), 3);

    wait("the list of the swarm's images", || {
        let format = "{{.Name}}|{{.Nodes}}|{{.Copies}}|{{.Source}}";
        let list = bed.skep("worker1", &["image", "ls", "--swarm", "--filter", "reference=api", "--format", format]).ok();
        that(list.starts_with("api:1|manager, worker1, worker2|2 of 2|built on manager, ") && list.lines().count() == 1, list)
    });

    check_push(&bed, &registry);
    check_full_disk(&bed, &disk);

    // Only the changed layer is sent.
    build(&bed, "manager", "api:2");
    let second = id(&bed, "manager", "api:2");
    let before = received(&bed, "worker1");
    let _ = m("service update -d --image api:2 api").ok();
    await_image(&bed, &HOSTS, "api", 6, &second);
    let sent = received(&bed, "worker1") - before;
    println!("{sent} bytes for a layer of {LAYER}");
    assert!((LAYER..LAYER + (1 << 20)).contains(&sent), "{sent} bytes");

    // The service keeps its build when the tag moves. Without a digest, a forced update selects the new build.
    let _ = m("service create -d --no-resolve-image --name plain --replicas 3 api:2").ok();
    await_image(&bed, &HOSTS, "plain", 3, &second);
    build(&bed, "manager", "api:2");
    let third = id(&bed, "manager", "api:2");
    for service in ["api=7", "plain=4"] {
        let _ = m(&format!("service scale -d {service}")).ok();
    }
    await_image(&bed, &HOSTS, "api", 7, &second);
    await_image(&bed, &HOSTS, "plain", 4, &second);
    let _ = m("service update -d --force plain").ok();
    await_image(&bed, &HOSTS, "plain", 4, &third);

    // Another manager finds the image of the builder, too.
    let described = |host: &str| bed.api(host, "GET", "/distribution/api:2/json", None);
    wait("the same digest from another manager", || {
        let (here, there) = (described("manager")?, described("worker1")?);
        that(here == there, format!("{here} {there}"))
    });

    // Containers on another manager can use it, too.
    assert_eq!(bed.skep("worker2", &["image", "fetch", "api:2"]).ok(), third);
    assert_eq!(id(&bed, "worker2", "api:2"), third);
    bed.skep("worker2", &["image", "fetch", "nothing:1"]).fails("no other node has nothing:1");

    // The others replace the tasks of the builder.
    bed.power_off("manager");
    await_image(&bed, &HOSTS[1..], "api", 7, &second);
    await_image(&bed, &HOSTS[1..], "plain", 4, &third);
    bed.power_on("manager");
    wait("all nodes to be ready", || {
        let ls = bed.d("worker1", "node ls --format {{.Status}}").out;
        that(ls == "Ready\nReady\nReady\n", ls)
    });

    // No other node can get this image before its builder loses power.
    watch(&bed, "worker2", "inet images input tcp dport 7946 drop");
    build(&bed, "worker2", "late:1");
    let late = id(&bed, "worker2", "late:1");
    let _ = bed.d("worker2", "service create -d --name late --constraint node.hostname!=worker2 late:1").ok();
    let why = |reason: &str| {
        wait(reason, || {
            let text = bed.skep("worker1", &["why", "late"]).out;
            that(text.contains(reason), text)
        });
    };
    why(&format!("cannot fetch late:1 from worker2: TCP port 7946 of {} is not reachable", bed.address("worker2")));
    bed.power_off("worker2");
    why("late:1 is only on worker2, which is down; it had no time for a second copy");
    bed.power_on("worker2");
    await_image(&bed, &HOSTS, "late", 1, &late);
}

/// Builds a large image, and moves it to the registry. Returns its name and its ID.
fn push_large(bed: &Testbed, registry: &Registry, tag: &str) -> (String, String) {
    let image = registry.name(tag);
    build_with(bed, "manager", &image, LARGE);
    let _ = bed.d("manager", &format!("push {image}")).ok();
    let id = id(bed, "manager", &image);
    let _ = bed.d("manager", &format!("rmi {image}")).ok();
    (image, id)
}

/// Scenario I13: `worker1` has an image, and sends it to `worker3` only with a valid ticket for this node.
fn check_tickets(bed: &Testbed, digest: &str) {
    let [sender, other, caller] = ["worker1", "worker2", "worker3"].map(|host| bed.node_id(host).parse().expect("an ID"));
    let (manager, tls) = (credentials(bed, "manager"), Tls::new(&credentials(bed, "worker3")).expect("valid"));
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let ticket = |node, hours: u64| {
        let at = SystemTime::now() - Duration::from_secs(hours * 3600);
        Some(Arc::new(skep_pki::issue_ticket((&manager.chain, &manager.key), node, digest, at).expect("signed")))
    };
    for (ticket, expected) in [
        (None, "it has no ticket"),
        (ticket(other, 0), "the ticket is for node"),
        (ticket(caller, 2), "the ticket expired"),
        (ticket(caller, 0), "Ok(())"),
    ] {
        let answer = runtime.block_on(async {
            let client = ImageClient::new(&format!("{}:7946", bed.address("worker1")), sender, &tls).expect("a client");
            client.documents(ImageRequest { image: digest.to_owned(), ticket }, LONG).await.map(drop)
        });
        assert!(format!("{answer:?}").contains(expected), "{expected}: {answer:?}");
    }
    wait("three lines with the node and the digest", || {
        let log = bed.log("worker1");
        let is_denial = |line: &&str| ["refused to send", &caller.to_string(), digest].iter().all(|part| line.contains(part));
        that(log.lines().filter(is_denial).count() == 3, &log)
    });
}

/// Scenarios I9 and I11 to I13.
#[test]
fn large_image_leaves_its_registry_once_and_is_not_lost_with_it() {
    needs!();
    let Some(busybox) = busybox() else { return skep_testkit::skip("needs the static busybox") };
    let Some((bed, registry)) = swarm_with_registry(4, 1, true) else { return skep_testkit::skip("needs docker-registry") };
    // The user `me` with the password `sesame`.
    let login = serde_json::json!({"auths": {registry.name("").trim_end_matches('/'): {"auth": "bWU6c2VzYW1l"}}});
    std::fs::write(bed.scratch().join("config.json"), login.to_string()).expect("written");
    bed.load_on("manager", archive(&busybox, "busybox:latest"));
    let (image, big) = push_large(&bed, &registry, "big:1");
    let m = |args: &str| bed.d("manager", args).ok();

    // Two workers start at the same time. One of them asks the registry, the other one asks the first.
    let hosts = ["worker1", "worker2"];
    for host in hosts {
        watch(&bed, host, &format!("{} counter", from_registry(&bed)));
    }
    m("node update --availability pause worker3");
    let workers = "--replicas 2 --replicas-max-per-node 1 --constraint node.role==worker";
    m(&format!("service create -d --with-registry-auth --name big {workers} {image}"));
    await_image(&bed, &hosts, "big", 2, &big);
    let sent: u64 = hosts.iter().map(|host| received(&bed, host)).sum();
    assert!((LARGE..LARGE + (10 << 20)).contains(&sent), "the registry sent {sent} bytes");
    let pinned = m("service inspect --format {{.Spec.TaskTemplate.ContainerSpec.Image}} big");
    check_tickets(&bed, pinned.split_once('@').expect("a digest").1);

    // Without credentials, the third worker does not get the image of its neighbours.
    m("node update --availability active worker3");
    m(&format!("service create -d --name denied --restart-condition none --constraint node.hostname==worker3 {pinned}"));
    wait("the rejection by the registry", || {
        let task = m("service ps --no-trunc --format {{.CurrentState}}:{{.Error}} denied");
        that(task.starts_with("Rejected") && task.contains("pull access denied"), task)
    });
    assert_eq!(bed.d("worker3", "image ls -aq").ok(), "");

    // It takes over the task of a lost node although the registry does not answer.
    drop(registry);
    bed.power_off("worker1");
    await_image(&bed, &["worker3"], "big", 1, &big);
}

/// Starts an image on all these hosts, and calls `fault` with the host that pulls it when half of it has left the registry. `fault`
/// returns a host that no longer takes part.
fn pull_with_fault<'a>(
    bed: &Testbed,
    hosts: &[&'a str],
    (image, id): &(String, String),
    fault: impl Fn(&'a str) -> Option<&'a str>,
) {
    let rule = from_registry(bed);
    let nft = |host: &str, command: &str| drop(on(bed, host, &format!("nft {command}")).ok());
    for host in hosts {
        watch(bed, host, &format!("{rule} counter"));
        // This chain comes first, so the counter does not see the packets that it drops.
        nft(host, "add chain inet images half { type filter hook input priority -1 ; }");
        nft(host, &format!("add rule {} quota over {} bytes drop", rule.replace("input", "half"), LARGE / 2));
        let _ = bed.d(hosts[0], &format!("node update --label-add pulls={id} {host}")).ok();
    }
    let _ = bed
        .d(hosts[0], &format!("service create -d --name big --mode global --constraint node.labels.pulls=={id} {image}"))
        .ok();
    let first = wait("half of the image", || {
        hosts.iter().copied().find(|host| received(bed, host) > LARGE * 2 / 5).ok_or_else(|| "less".to_owned())
    });
    let at_first = received(bed, first);
    let lost = fault(first);
    let others: Vec<&str> = hosts.iter().copied().filter(|host| Some(*host) != lost).collect();
    for host in &others {
        nft(host, "flush chain inet images half");
    }
    await_image(bed, &others, "big", others.len(), id);
    let sent = lost.map_or(0, |_| at_first) + others.iter().map(|host| received(bed, host)).sum::<u64>();
    println!("the registry sent {:.2} times the image", sent as f64 / LARGE as f64);
    // The lost host may have received a tenth more after it was counted.
    assert!((LARGE * 9 / 10..=LARGE * 21 / 10).contains(&sent), "the registry sent {sent} bytes");
    others.iter().for_each(|host| nft(host, "delete table inet images"));
    wait("the removal", || {
        let removed = bed.d(others[0], "service rm big");
        that(removed.code == 0, removed.err)
    });
}

#[test]
fn prune_keeps_the_only_image_of_a_scheduled_job() {
    needs!();
    let Some(busybox) = busybox() else { return skep_testkit::skip("needs the static busybox") };
    let Some((bed, _registry)) = swarm_with_registry(1, 1, false) else { return skep_testkit::skip("needs docker-registry") };
    bed.load_on("manager", archive(&busybox, "busybox:latest"));
    let m = |args: &str| bed.d("manager", args);
    build(&bed, "manager", "report:1");
    build(&bed, "manager", "unused:1");
    let report = id(&bed, "manager", "report:1");
    let labels = "--label skep.schedule=@yearly --label skep.schedule.pause=yes";
    let _ = m(&format!("service create --detach --name report --mode replicated-job {labels} report:1")).ok();
    let _ = m("image prune --all --force").ok();
    assert_eq!(id(&bed, "manager", "report:1"), report);
    assert!(!m("image ls").ok().contains("unused"));
    let _ = m("service rm report").ok();
    assert!(m("image prune --all --force").ok().contains("report:1"));
}

mod long {
    use super::*;

    /// Scenarios I15 and I10.
    #[test]
    fn large_image_arrives_although_the_leader_or_the_first_node_is_lost() {
        needs!();
        let Some(busybox) = busybox() else { return skep_testkit::skip("needs the static busybox") };
        let Some((bed, registry)) = swarm_with_registry(4, 3, false) else {
            return skep_testkit::skip("needs docker-registry");
        };
        bed.load_on("manager", archive(&busybox, "busybox:latest"));
        let images = ["big:1", "big:2"].map(|tag| push_large(&bed, &registry, tag));
        // Otherwise the builder would still have the layers.
        for kind in ["image", "builder"] {
            let _ = bed.d("manager", &format!("{kind} prune --all --force")).ok();
        }
        let all = ["manager", "worker1", "worker2", "worker3"];

        let leader = wait("a leader", || bed.leader("manager"));
        let id = bed.node_id(&leader);
        let others: Vec<&str> = all.into_iter().filter(|host| *host != leader).collect();
        pull_with_fault(&bed, &others, &images[0], |_| {
            bed.kill_daemon(&leader);
            None
        });
        bed.start_daemon(&leader);
        bed.await_node(&leader, &id, "Ready Active Reachable");

        pull_with_fault(&bed, &all, &images[1], |first| {
            bed.power_off(first);
            Some(first)
        });
    }
}
