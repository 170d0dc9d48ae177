//! Images that hosts get from each other: those that no registry has, and large ones.

use std::collections::BTreeSet;
use std::io::Read;

use skep_e2e::testbed::Testbed;
use skep_e2e::{Run, that, wait};
use skep_testkit::images::{archive, busybox};
use skep_testkit::registry::Registry;

use crate::coexist::on;
use crate::needs;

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

/// Returns the number of bytes that a host has received from other nodes' images.
fn received(bed: &Testbed, host: &str) -> u64 {
    let list = on(bed, host, "nft list chain inet images input").ok();
    let bytes = list.split_once(" bytes ").map(|(_, rest)| rest.split_whitespace().next().unwrap_or_default().to_owned());
    bytes.and_then(|bytes| bytes.parse().ok()).unwrap_or_else(|| panic!("{list}"))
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

#[test]
fn built_image_reaches_all_nodes_and_survives_its_builder() {
    needs!();
    let Some(busybox) = busybox() else { return skep_testkit::skip("needs the static busybox") };
    let bed = Testbed::swarm(3, 3);
    for host in ["manager", "worker2"] {
        bed.load_on(host, archive(&busybox, "busybox:latest"));
    }
    watch(&bed, "worker1", "inet images input tcp sport 7946 counter");
    let m = |args: &str| bed.d("manager", args);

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

#[test]
fn large_image_leaves_its_registry_once_and_is_not_lost_with_it() {
    needs!();
    let Some(busybox) = busybox() else { return skep_testkit::skip("needs the static busybox") };
    let bed = Testbed::bare_with(4, |place| vec!["--insecure-registry".to_owned(), format!("{}:5000", place.machine())]);
    let machine = bed.playground.place.machine().to_string();
    let registry = format!("{machine}:5000");
    bed.form(1);
    let address = registry.parse().unwrap_or_else(|e| panic!("{registry}: {e}"));
    let Some(server) = Registry::start(&bed.playground.place.data.join("registry"), address) else {
        return skep_testkit::skip("needs docker-registry");
    };
    bed.load_on("manager", archive(&busybox, "busybox:latest"));
    let image = format!("{registry}/big:1");
    build_with(&bed, "manager", &image, LARGE);
    let m = |args: &str| bed.d("manager", args);
    let _ = m(&format!("push {image}")).ok();
    let big = id(&bed, "manager", &image);

    // Two workers start at the same time. One of them asks the registry, the other one asks the first.
    let hosts = ["worker1", "worker2"];
    for host in hosts {
        watch(&bed, host, &format!("inet images input ip saddr {machine} tcp sport 5000 counter"));
    }
    let _ = m(&format!("rmi {image}")).ok();
    let workers = "--constraint node.role==worker --constraint node.hostname!=worker3";
    let _ = m(&format!("service create -d --name big --mode global {workers} {image}")).ok();
    await_image(&bed, &hosts, "big", 2, &big);
    let sent: u64 = hosts.iter().map(|host| received(&bed, host)).sum();
    assert!((LARGE..LARGE + (10 << 20)).contains(&sent), "the registry sent {sent} bytes");

    // The third worker gets the image although the registry does not answer.
    let pinned = m("service inspect --format {{.Spec.TaskTemplate.ContainerSpec.Image}} big").ok();
    assert!(pinned.contains("@sha256:"), "{pinned}");
    drop(server);
    let _ = m(&format!("service create -d --name moved --constraint node.hostname==worker3 {pinned}")).ok();
    await_image(&bed, &["worker3"], "moved", 1, &big);
}
