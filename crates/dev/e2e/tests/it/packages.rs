//! The packages: installed on new hosts, outside the checkout, they run services, and removing them leaves nothing.

use crate::docs::servers;

use std::time::Instant;

use servers::Testbed;

/// Prints everything that Skep creates on a host, except for the group.
const TRACES: &str = "ip -oneline link | cut -d : -f 2 | cut -d @ -f 1 | sort; ip rule; nft list tables
grep -E ' /(run|var/lib)/skep/' /proc/mounts
find /run /var/lib /etc/systemd /usr/bin /usr/local /usr/lib/systemd -name '*skep*' -o -name 'docker*.s*' 2> /dev/null | sort";
/// Removes Docker from a host. Each host has its own files, so this machine is not affected.
const WITHOUT_DOCKER: &str = "rm -f /usr/{bin,sbin,local/bin}/{docker,dockerd} /usr/lib/systemd/system/docker.*";
/// Starts a service on this swarm and waits for its response.
const SERVICE: &str = "skep service create --detach --quiet --name web --publish 8080:8000 --replicas 2 skep/whoami:latest &&
until curl --silent --fail --max-time 5 http://localhost:8080; do sleep 0.1; done";
const LOAD: &str = "skep demo-image --output demo.tar && skep load --quiet --input demo.tar && rm demo.tar";

/// Runs a command that must succeed, and returns its output.
fn ok(bed: &mut Testbed, host: &str, command: &str) -> String {
    let begin = Instant::now();
    let (code, output) = bed.run(host, command);
    println!("{:6.1} s  {host}: {}", begin.elapsed().as_secs_f64(), command.lines().next().unwrap_or_default());
    assert_eq!(code, 0, "{command} on {host}: {output}\n{}", bed.log(host));
    output
}

/// Node 1 gets the Debian package, node 2 the archive.
#[test]
fn packages_run_services_and_leave_nothing() {
    if let Some(why) = skep_e2e::missing() {
        return skep_testkit::skip(why);
    }
    if skep_testkit::program("dpkg-deb").is_none() {
        return skep_testkit::skip("needs dpkg-deb");
    }
    let mut bed = Testbed::new("packages", 2);
    ok(&mut bed, "node2", WITHOUT_DOCKER);
    // Skep creates the chain DOCKER-USER on hosts that have this program, but never runs it.
    ok(&mut bed, "node2", "[ -e /usr/sbin/iptables ] || touch /usr/sbin/iptables");
    for host in ["node1", "node2"] {
        // The daemon inherits it. There is no registry.
        ok(&mut bed, host, "export DOCKER_SERVICE_PREFER_OFFLINE_IMAGE=1");
    }
    let before = ["node1", "node2"].map(|host| ok(&mut bed, host, TRACES));

    ok(&mut bed, "node1", "cargo xtask package");
    let begin = Instant::now();
    ok(&mut bed, "node1", "dpkg --install target/package/skep_*_amd64.deb");
    ok(&mut bed, "node1", "[ $(command -v skep) = /usr/bin/skep ] && skep swarm init");
    let installed = begin.elapsed();
    ok(&mut bed, "node1", LOAD);
    ok(&mut bed, "node1", "skep swarm join-token --quiet worker > \"$DIR/token\"");

    ok(&mut bed, "node2", "cargo xtask package && tar --extract --file target/package/skep-*-linux-x86_64.tar.xz");
    let (code, output) = bed.run("node2", "setpriv --reuid 1000 --clear-groups ./skep-*/skep install");
    assert!(code == 1 && output.contains("requires root: run 'sudo ./skep-"), "{output}");
    let install = "./skep-*/skep install --as-docker --join 192.0.2.11 --token-file \"$DIR/token\"";
    let first = ok(&mut bed, "node2", install);
    assert!(first.contains("Installed /usr/local/bin/skep") && first.contains("Joined the swarm"), "{first}");
    let again = ok(&mut bed, "node2", install);
    assert!(again.trim().ends_with("is running was already installed: nothing has changed"), "{again}");
    assert_eq!(again.trim().lines().count(), 1, "{again}");
    ok(&mut bed, "node2", LOAD);
    ok(&mut bed, "node2", "docker --host unix:///var/run/docker.sock images | grep whoami && systemctl cat docker > /dev/null");

    let begin = Instant::now();
    ok(&mut bed, "node1", SERVICE);
    let time = (installed + begin.elapsed()).as_secs_f64();
    println!("package installation until the first service responds, image present: {time:.1} s");
    // The first response may come from the task of the other node.
    let containers = ok(&mut bed, "node1", "until skep ps --quiet --no-trunc | grep .; do sleep 0.1; done");
    ok(&mut bed, "node1", "dpkg --install target/package/skep_*_amd64.deb");
    let kept = ok(&mut bed, "node1", "skep ps --quiet --no-trunc");
    assert_eq!(kept.trim(), containers.trim(), "an upgrade keeps containers: {}", bed.log("node1"));
    ok(&mut bed, "node2", "skep run --detach --volume data:/data skep/whoami && skep network create other");

    ok(&mut bed, "node2", "skep playground up --hosts 1 --no-service");
    ok(&mut bed, "node2", "nft list chain ip filter DOCKER-USER");
    let removed = ok(&mut bed, "node2", "skep uninstall --force --delete-data");
    assert!(removed.contains("Left the swarm") && removed.contains("Skep is uninstalled"), "{removed}");
    ok(&mut bed, "node1", "skep volume create data && echo kept > /var/lib/skep/volumes/data/_data/file");
    let kept = ok(&mut bed, "node1", "skep uninstall --force > /dev/null && cat /var/lib/skep/volumes/data/_data/file");
    assert_eq!(kept.trim(), "kept");
    ok(&mut bed, "node1", "rm -r /var/lib/skep && dpkg --purge skep");
    for (host, before) in ["node1", "node2"].into_iter().zip(before) {
        assert_eq!(ok(&mut bed, host, TRACES), before, "{host} is as before the installation");
    }
    let (_, processes) = bed.run("node1", "pgrep --list-full '^skep$'");
    assert_eq!(processes.trim(), "", "no process is left");
}
