//! Ways around the checks of the entry.

use super::{SHOP, await_page, swarm};

#[test]
fn task_with_a_host_name_answers_only_through_the_entry() {
    let Some(bed) = swarm(2) else { return };
    let _ = bed.sh("manager", SHOP).ok();
    await_page(&bed, "worker1", "private");
    let own = bed.sh("manager", r"skep service exec shop ip -4 -o addr | awk '/ eth/ {print $4}'").ok();
    let ingress = bed
        .sh("manager", "docker inspect -f '{{index (index .NetworksAttachments 0).Addresses 0}}' $(skep service ps -q shop)")
        .ok();
    for (host, subnet) in own.lines().map(|subnet| ("manager", subnet)).chain([("worker1", ingress.as_str())]) {
        let address = subnet.split('/').next().unwrap();
        let page = bed.sh(host, &format!("skep run --rm --init busybox sh -c 'timeout 3 wget -qO- {address}:8000; echo end'"));
        assert_eq!(page.ok(), "end", "{address} from a container on {host}");
    }
}

#[test]
fn containers_cannot_send_vxlan_packets_to_nodes() {
    let Some(bed) = swarm(2) else { return };
    let _ = bed.sh("manager", SHOP).ok();
    await_page(&bed, "worker1", "private");
    let nft = format!("nsenter -n -t {} nft", bed.host("manager").daemon(&bed.playground.place).unwrap());
    // A query for this name is shorter than any real VXLAN packet.
    let rules = "type filter hook input priority -9; udp dport 4789 udp length < 40 counter; udp dport 4700 counter;";
    let _ = bed.sh("manager", &format!("{nft} 'table ip seen {{ chain c {{ {rules} }}; }}'")).ok();
    let send = format!("for port in 4789 4700; do timeout 2 nslookup -type=a a. {}:$port; done; true", bed.address("manager"));
    let _ = bed.sh("worker1", &format!("skep run --rm busybox sh -c '{send}'")).ok();
    let seen = bed.sh("manager", &format!("{nft} list table ip seen")).ok();
    assert!(seen.contains("< 40 counter packets 0") && !seen.contains("4700 counter packets 0"), "{seen}");
}

#[test]
fn published_port_beside_access_rules_causes_a_warning() {
    let Some(bed) = swarm(1) else { return };
    let create = "skep service create -d --name a -l skep.host=a.test -l skep.host.allow=192.0.2.0/24 -l skep.host.port=80";
    let warns = |line: &str| bed.sh("manager", &format!("{line} 2>&1")).ok().contains("bypass the access rules of a.test");
    assert!(!warns(&format!("{create} -p 2222:22 busybox sleep 900")));
    assert!(warns("docker service update -d --publish-add 8080:80 a"));
    assert!(!warns("skep service update -d --label-rm skep.host.allow a"));
    let file = bed.scratch().join("compose.yaml");
    let deploy = "{update_config: {monitor: 1s}, labels: {skep.host: a.test, skep.host.allow: 192.0.2.0/24}}";
    let service =
        format!("{{image: busybox, pull_policy: never, command: httpd -f -h /, ports: ['8081:80'], deploy: {deploy}}}");
    std::fs::write(&file, format!("services: {{web: {service}}}")).unwrap();
    let _ = bed.sh("manager", "skep service rm a").ok();
    let up = format!("skep up -p shop -f {}", file.display());
    bed.sh("manager", &up).fails("bypass the access rules of a.test");
    for (is_changed, option) in [(true, "--yes"), (false, "")] {
        let text = bed.sh("manager", &format!("{up} {option} 2>&1")).ok();
        assert_eq!(text.contains("is up to date"), !is_changed, "{text}");
        assert_eq!(text.matches("bypass the access rules of a.test").count(), 1, "{text}");
    }
}
