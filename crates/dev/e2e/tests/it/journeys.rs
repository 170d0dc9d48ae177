//! The first steps of a Docker Swarm user, on hosts that were installed from the package and with `skep host add`.

use crate::docs::mirror;
use crate::docs::servers;
use crate::docs::ssh;

use std::time::Instant;

use servers::Testbed;

/// The registry in the user's network, which has no certificate.
const REGISTRY: &str = "192.0.2.10:5000";
const HOSTS: [&str; 3] = ["192.0.2.11", "192.0.2.12", "192.0.2.13"];
/// Requests the page of all hosts until the file `stop` exists, and records failures.
const REQUESTS: &str = "( until [ -e stop ]; do for host in 11 12 13; do
curl --silent --fail --max-time 10 http://192.0.2.$host --output /dev/null || echo \"192.0.2.$host: $?\" >> failures; echo >> requests
done; done ) &";
const STOP: &str = "touch stop; wait; wc --lines < requests; cat failures 2> /dev/null; [ ! -e failures ] && rm stop requests";

/// Runs a command of the journey on node 1.
fn ok(bed: &mut Testbed, command: &str) -> String {
    let begin = Instant::now();
    let (code, output) = bed.run("node1", command);
    println!("{:6.1} s  {}", begin.elapsed().as_secs_f64(), command.lines().next().unwrap_or_default());
    assert_eq!(code, 0, "{command}\n{output}\n{}", bed.log("node1"));
    output
}

/// Waits until every host serves a page with this text.
fn pages(bed: &mut Testbed, port: u16, text: &str) {
    for host in HOSTS {
        let page = format!("curl --silent --max-time 5 http://{host}:{port} | grep '{text}'");
        ok(bed, &format!("for attempt in $(seq 100); do {page} && break; sleep 0.2; done; {page}"));
    }
}

fn form(bed: &mut Testbed) -> Option<()> {
    mirror::start(bed, &["nginx:latest", "busybox:latest"])?;
    ssh::start(bed, "node1", &["node2", "node3"])?;
    for host in ["node1", "node2", "node3"] {
        let configure =
            format!("mkdir -p /etc/docker && echo '{{\"insecure-registries\": [\"{REGISTRY}\"]}}' > /etc/docker/daemon.json");
        assert_eq!(bed.run(host, &configure).0, 0);
    }
    ok(bed, "cargo xtask package && dpkg --install target/package/skep_*_amd64.deb");
    ok(bed, "skep swarm init --advertise-addr 192.0.2.11 && skep host add root@192.0.2.12 root@192.0.2.13");
    ok(bed, "export DOCKER_HOST=unix:///run/skep/docker.sock");
    Some(())
}

#[test]
fn images_are_built_pushed_updated_and_rolled_back_on_installed_hosts() {
    if let Some(why) = skep_e2e::missing() {
        return skep_testkit::skip(why);
    }
    let mut bed = Testbed::new("journeys", 3);
    if form(&mut bed).is_none() {
        return skep_testkit::skip("needs nginx, docker-registry and openssh-server");
    }
    let w = &mut bed;
    ok(w, "mkdir -p html && printf 'FROM nginx\\nADD html /var/www/html\\n' > Dockerfile");
    for version in ["1.0", "2.0", "3.0"] {
        ok(w, &format!("echo 'version {version}' > html/index.html"));
        ok(w, &format!("docker build -t {REGISTRY}/testnginx:{version} . && docker push {REGISTRY}/testnginx:{version}"));
    }
    ok(w, &format!("docker service create --quiet --name newnginx -p 80:80 --replicas 3 {REGISTRY}/testnginx:1.0"));
    pages(w, 80, "version 1.0");

    ok(w, REQUESTS);
    ok(w, &format!("docker service update --quiet --image {REGISTRY}/testnginx:2.0 newnginx"));
    println!("{}", ok(w, STOP));
    pages(w, 80, "version 2.0");
    let update = "--replicas 6 --update-parallelism 3 --update-delay 1s";
    ok(w, &format!("docker service update --quiet {update} --image {REGISTRY}/testnginx:3.0 newnginx"));
    let running = "docker service ps --filter desired-state=running --format '{{.Image}}' newnginx | sort | uniq -c";
    assert!(ok(w, running).trim().starts_with("6 ") && ok(w, running).contains(":3.0"));
    // Each further rollback returns to the spec before it, not to older ones.
    for (replicas, version) in [("3 ", ":2.0"), ("6 ", ":3.0"), ("3 ", ":2.0")] {
        ok(w, "docker service update --quiet --rollback newnginx");
        let back = ok(w, running);
        assert!(back.trim().starts_with(replicas) && back.contains(version), "{back}");
    }
    ok(w, "docker service update --quiet --publish-rm 80:80 --publish-add 8080:80 newnginx");
    pages(w, 8080, "version 2.0");
    ok(w, "! curl --silent --max-time 5 http://192.0.2.12:80");

    ok(w, "docker service create --quiet --replicas 5 --name agents busybox sh -c 'echo \"agent of $1\"; sleep 10000' sh team");
    for replicas in [8, 2] {
        ok(w, &format!("docker service scale agents={replicas}"));
        let agents = ok(w, "docker service ps --quiet --filter desired-state=running agents");
        assert_eq!(agents.split_whitespace().count(), replicas, "{agents}");
    }
    ok(w, "for attempt in $(seq 50); do docker service logs agents | grep 'agent of team' && break; sleep 0.2; done");
}
