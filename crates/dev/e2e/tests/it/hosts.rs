//! `skep host`: machines that only have an SSH server become nodes, are upgraded, and are removed.

mod laptop;
mod new_swarm;
mod pipeline;
mod promise;
mod standby;
use crate::docs::servers;
use crate::docs::ssh;

use std::time::Instant;

use servers::Testbed;
use skep_e2e::{testbed, that, wait};

/// Runs a command that must succeed.
pub(crate) fn ok(bed: &mut Testbed, host: &str, command: &str) -> String {
    let begin = Instant::now();
    let (code, output) = bed.run(host, command);
    println!("{:6.1} s  {host}$ {command}", begin.elapsed().as_secs_f64());
    assert_eq!(code, 0, "{host}$ {command}\n{output}\n{}", bed.log(host));
    output
}

/// Runs a command that must fail with all these words.
pub(crate) fn fails(bed: &mut Testbed, host: &str, command: &str, words: &[&str]) -> String {
    let begin = Instant::now();
    let (code, output) = bed.run(host, command);
    println!("{:6.1} s  {host}$ {command}", begin.elapsed().as_secs_f64());
    let missing: Vec<_> = words.iter().filter(|w| !output.contains(**w)).collect();
    assert!(code == 1 && missing.is_empty(), "{host}$ {command}\nexit code {code}, missing: {missing:?}\n{output}");
    output
}

/// A clock that is two hours ahead.
const WRONG_CLOCK: &str = "printf '#!/bin/sh\\n[ \"$*\" != +%%s ] || exec echo $(($(/bin/date +%%s) + 7200))\\nexec /bin/date \"$@\"\\n' \
                           > /usr/local/bin/date; chmod 755 /usr/local/bin/date";
/// Files of Skep on a host.
const LEFTOVERS: &str = "ls -d /usr/local/bin/*skep* /usr/local/bin/.skep* /var/lib/skep /run/skep /etc/systemd/system/skep.service \
                         2> /dev/null; ip link | grep -i -E 'skep|sk[a-z]+0'; nft list tables | grep skep; pgrep -a -f 'skep [d]aemon' \
                         | grep \"$(cat /run/main.pid 2> /dev/null || echo none)\"";

#[test]
fn hosts_are_added_upgraded_and_removed_over_ssh() {
    if let Some(why) = skep_e2e::missing() {
        return skep_testkit::skip(why);
    }
    let mut bed = Testbed::new("host", 4);
    if ssh::start(&mut bed, "node1", &["node2", "node3", "node4"]).is_none() {
        return skep_testkit::skip("needs openssh-server");
    }
    let w = &mut bed;
    ok(w, "node1", &format!("{} install", testbed::binary().display()));
    ok(w, "node1", "skep swarm init --advertise-addr 192.0.2.11");

    two_hosts_are_added_once(w);
    problems_are_reported_at_once(w);
    hosts_are_upgraded_one_after_the_other(w);

    fails(w, "node1", "skep host rm node3 </dev/null", &["Nothing was changed"]);
    ok(w, "node1", "skep host rm --force --delete-data node3");
    let nodes = ok(w, "node1", "skep node ls --format '{{.Hostname}}'");
    assert!(!nodes.contains("node3"), "{nodes}");
    let (_, left) = w.run("node3", LEFTOVERS);
    assert_eq!(left.trim(), "", "files, links or processes remain on node3");
    new_machine_joins_with_user_data(w);
    later_release_leaves_a_backup_and_is_not_downgraded(w);
}

fn later_release_leaves_a_backup_and_is_not_downgraded(w: &mut Testbed) {
    // The program of the tests is not optimised, so its version is only stored as text.
    let (program, version) = (testbed::binary().display().to_string(), env!("CARGO_PKG_VERSION"));
    let later = format!("9{}", &version[1..]);
    ok(w, "node1", &format!("LC_ALL=C sed -i 's/{}/{later}/g' /run/new", version.replace('.', "[.]")));
    let file = format!("/var/lib/skep/swarm/{}", skep_types::migrations::UPGRADE_BACKUP);
    let upgraded = ok(w, "node1", &format!("/run/new install && test -s {file}"));
    assert!(upgraded.contains(&format!("{file}. It is the way back to {version}")), "{upgraded}");
    let refusal = [&*format!("runs {later}, and a swarm cannot be downgraded")];
    fails(w, "node1", &format!("{program} install"), &refusal);
    wait("the later release in the tables", || {
        let (code, output) = w.run("node1", &format!("{program} host upgrade --dry-run node1"));
        that(code == 1 && output.contains(refusal[0]), output)
    });
}

/// Number of hosts that are added at the same time.
const MANY: u8 = 16;

/// Does what cloud-init does at the first boot of a machine.
fn new_machine_joins_with_user_data(w: &mut Testbed) {
    ok(w, "node1", "busybox httpd -p 8000 -h /usr/local/bin");
    ok(w, "node1", "skep host cloud-init --url http://192.0.2.11:8000/skep > $DIR/user-data");
    ok(w, "node3", "mkdir -p /etc/skep; sed -n 's/^  content: //p' $DIR/user-data > /etc/skep/join-token");
    ok(w, "node3", "sed -n '/^- |/,$ s/^  //p' $DIR/user-data | sh");
    wait("node3 to be ready", || {
        let (_, nodes) = w.run("node1", "skep node ls --filter name=node3 --format '{{.Status}}'");
        that(nodes.trim() == "Ready", nodes)
    });
    ok(w, "node3", "! ls /usr/local/bin/.skep-download /etc/skep/join-token 2> /dev/null");
}

fn two_hosts_are_added_once(w: &mut Testbed) {
    // Nodes also change while they begin to encrypt, which their public addresses call for.
    assert!(ok(w, "node1", "skep swarm update --encryption never").contains("192.0.2.11 is a public address"));
    let add = "skep host add --label zone=a root@192.0.2.12 root@192.0.2.13";
    let planned = ok(w, "node1", &format!("{add} --dry-run"));
    assert!(planned.contains("can be added: install Skep, join the swarm"), "{planned}");
    // Ctrl-C while Skep is being installed. On a fast machine, everything is done after a second.
    let (code, stopped) = w.run("node1", &format!("timeout --signal=INT 0.5 {add}"));
    assert!(code != 0 && !stopped.contains("joined"), "{code}: {stopped}");
    // In a terminal, each step is shown when it begins.
    let added = ok(w, "node1", &format!("script --quiet --return --command '{add}' /dev/null"));
    assert_eq!(added.matches("✓ joined as worker").count(), 2, "{added}");
    assert!(added.contains("192.0.2.13: join the swarm ..."), "{added}");
    ok(w, "node2", "! ls -A /usr/local/bin | grep '^\\.skep'");
    let state = "skep node ls -q | xargs skep node inspect --format '{{.Version.Index}} {{.Spec.Labels}} {{.Status.State}}'; \
                 stat -c %i /usr/local/bin/skep";
    let before = ok(w, "node1", state);
    assert_eq!(before.matches(" map[zone:a] ready").count(), 2, "{before}");
    let again = ok(w, "node1", add);
    assert_eq!(again.matches("✓ is already a worker").count(), 2, "{again}");
    assert_eq!(ok(w, "node1", state), before, "the second run changed something");
    ok(w, "node1", "skep swarm update --encryption auto");
    wait("encryption", || {
        let status = ok(w, "node1", "skep swarm status");
        that(status.contains("all traffic between nodes is encrypted"), status)
    });
}

fn problems_are_reported_at_once(w: &mut Testbed) {
    let add = "skep host add root@192.0.2.14";
    ok(w, "node4", WRONG_CLOCK);
    ok(w, "node4", "nft add table ip test; nft add chain ip test out '{ type filter hook output priority 0; }'");
    ok(w, "node4", "nft add rule ip test out tcp dport 2377 drop");
    fails(w, "node1", add, &["✗", "120 minutes ahead of", "192.0.2.11:2377 (TCP): no response"]);
    ok(w, "node4", "rm /usr/local/bin/date; nft flush chain ip test out; nft add rule ip test out udp dport 4790 drop");
    ok(w, "node4", &format!("{} install && skep swarm init --advertise-addr 192.0.2.14", testbed::binary().display()));
    fails(w, "node1", add, &["✗ it belongs to another swarm"]);
    fails(w, "node1", &format!("{add} --leave-other --force"), &["! joined as worker", "UDP port 4790"]);
    ok(w, "node4", "nft delete table ip test");
    let repaired = ok(w, "node1", add);
    assert!(repaired.contains("✓ is already a worker"), "{repaired}");
}

fn hosts_are_upgraded_one_after_the_other(w: &mut Testbed) {
    // A different binary with the same version.
    ok(w, "node1", "cp /usr/local/bin/skep /run/new && echo new >> /run/new");
    let digest = ok(w, "node1", "sha256sum < /run/new");
    // The daemon does not start with the new binary on node3.
    let broken = format!(
        "real=$(command -v systemctl); cp $real /run/systemctl; printf '#!/bin/bash\\ncase \"$(sha256sum < /usr/local/bin/skep)\" in \
         \"{}\"*) [ \"$1\" != restart ] || exit 1;; esac\\nexec /run/systemctl \"$@\"\\n' > /run/broken; chmod 755 /run/broken; \
         mount --bind /run/broken $real",
        digest.split_whitespace().next().unwrap_or_default()
    );
    ok(w, "node3", &broken);
    fails(
        w,
        "node1",
        "/run/new host upgrade node3 node4",
        &["The upgrade stopped at node3", "the previous version runs there again"],
    );
    ok(w, "node3", "umount $(command -v systemctl); skep ping");
    let plan = ok(w, "node1", "/run/new host upgrade --dry-run");
    assert_eq!(plan.matches(": would be upgraded").count(), 4, "{plan}");
    let upgraded = ok(w, "node1", "/run/new host upgrade");
    assert_eq!(upgraded.matches(": upgraded (").count(), 4, "{upgraded}");
    for host in ["node1", "node3"] {
        assert_eq!(ok(w, host, "sha256sum < /usr/local/bin/skep"), digest, "{host}");
    }
    ok(
        w,
        "node4",
        "cd /proc/sys/kernel/random && cat boot_id > /run/boot_id && mount --bind /run/boot_id boot_id; cd - > /dev/null",
    );
    let boot = ok(w, "node4", "cat /run/boot_id");
    let restarted = ok(w, "node1", "skep host upgrade --reboot node4");
    assert!(restarted.contains("node4: upgraded and restarted"), "{restarted}");
    assert_ne!(ok(w, "node4", "cat /run/boot_id"), boot);
    let availability = ok(w, "node1", "skep node inspect --format '{{.Spec.Availability}}' node4");
    assert_eq!(availability.trim(), "active");
    fails(w, "node1", "skep host upgrade --reboot node1", &["node1 is this host"]);
    wait("all hosts without problems", || {
        let (_, hosts) = w.run("node1", "skep host ls --format '{{.Name}} {{.Version}} {{.State}} {{.Role}} {{.Problems}}.'");
        let version = env!("CARGO_PKG_VERSION");
        let expected = [format!("node1 {version} Ready Leader ."), format!("node4 {version} Ready Worker .")];
        that(expected.iter().all(|line| hosts.contains(line)), hosts)
    });
}

mod long {
    use super::*;

    #[test]
    fn many_hosts_are_added_at_once_and_lost_ones_removed() {
        if let Some(why) = skep_e2e::missing() {
            return skep_testkit::skip(why);
        }
        let mut bed = Testbed::new("many", MANY + 1);
        let names: Vec<String> = (2..=MANY + 1).map(|number| format!("node{number}")).collect();
        if ssh::start(&mut bed, "node1", &names.iter().map(String::as_str).collect::<Vec<_>>()).is_none() {
            return skep_testkit::skip("needs openssh-server");
        }
        let w = &mut bed;
        ok(w, "node1", &format!("{} install && skep swarm init --advertise-addr 192.0.2.11", testbed::binary().display()));
        ok(
            w,
            "node1",
            "echo '# racks' > hosts.txt; for n in $(seq 12 27); do echo \"root@192.0.2.$n rack=$((n % 2))\" >> hosts.txt; done",
        );
        let added = ok(w, "node1", "skep host add --advertise-addr eth0 --file hosts.txt");
        println!("{added}");
        assert_eq!(added.matches("✓ joined as worker").count(), usize::from(MANY), "{added}");
        let inspected = ok(w, "node1", "skep node inspect --format '{{.Spec.Labels}} {{.Status.Addr}}' node2 node3");
        assert_eq!(
            inspected.split_whitespace().collect::<Vec<_>>(),
            ["map[rack:0]", "192.0.2.12", "map[rack:1]", "192.0.2.13"]
        );

        ok(w, "node2", "skep volume create data && echo kept > /var/lib/skep/volumes/data/_data/file");
        ok(w, "node1", "skep host rm --force node2");
        let kept = ok(w, "node2", "[ ! -e /usr/local/bin/skep ] && cat /var/lib/skep/volumes/data/_data/file");
        assert_eq!(kept.trim(), "kept");
        fails(w, "node1", "skep host rm --force --lost node3", &["node3 is ready, not lost"]);
        ok(w, "node3", "kill -KILL $(cat /run/main.pid)");
        wait("node3 to be down", || {
            let (_, nodes) = w.run("node1", "skep host ls --format '{{.Name}} {{.State}}'");
            that(nodes.contains("node3 Down"), nodes)
        });
        fails(w, "node1", "skep host rm --force node3", &["node3 is down", "use --lost"]);
        ok(w, "node1", "skep host rm --force --lost node3");
        let nodes = ok(w, "node1", "skep node ls --format '{{.Hostname}}'");
        assert_eq!(nodes.split_whitespace().count(), usize::from(MANY) - 1, "{nodes}");
    }
}
