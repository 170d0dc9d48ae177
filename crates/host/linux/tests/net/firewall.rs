//! Firewall rules of administrators.

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn rules_in_docker_user_restrict_containers() {
    if !skep_testkit::has_root() {
        return;
    }
    let bed = Testbed::new("f", 1);
    let mut host = Host::open(&bed, 1, true).await;
    // The form in which `iptables` creates it. Programs such as ufw-docker do this while the host boots.
    host.command("nft add table ip filter");
    host.command("nft add chain ip filter DOCKER-USER");
    host.restart().await;
    let forward = host.command("nft list chain ip filter FORWARD");
    assert!(forward.contains("jump DOCKER-USER"), "the rules must apply as soon as the daemon has started:\n{forward}");

    host.run(engines::published("web", 1, 8001)).await;
    assert!(bed.client_tcp("192.168.77.1:8001").unwrap().starts_with("web "));
    let client = bed.client_addr();
    host.command(&format!("nft add rule ip filter DOCKER-USER ip saddr {client} tcp dport 80 reject with tcp reset"));
    assert!(bed.client_tcp("192.168.77.1:8001").is_err());
    host.restart().await;
    assert!(bed.client_tcp("192.168.77.1:8001").is_err(), "a restart keeps the rules");
}
