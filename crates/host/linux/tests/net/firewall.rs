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

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn published_port_is_closed_while_an_input_rule_denies_it() {
    if !skep_testkit::has_root() {
        return;
    }
    let bed = Testbed::new("fd", 1);
    let mut host = Host::open(&bed, 1, true).await;
    host.command("nft add table inet host");
    host.command("nft add chain inet host input { type filter hook input priority 0 ; }");
    host.command("nft add rule inet host input tcp dport 8001 drop");
    host.command("nft add rule inet host input tcp dport != 22 drop");
    host.run(engines::published("db", 1, 8001)).await;
    host.run(engines::published("web", 2, 8002)).await;
    assert!(bed.client_tcp("192.168.77.1:8001").is_err());
    assert!(bed.client_tcp("192.168.77.1:8002").is_ok(), "no rule names this port");
    host.command("nft flush chain inet host input");
    host.command("nft add rule inet host input tcp dport 8002 drop");
    eventually("the new rules", || bed.client_tcp("192.168.77.1:8001").is_ok());
    assert!(bed.client_tcp("192.168.77.1:8002").is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn rules_in_skep_user_return_after_a_flush_and_a_boot() {
    if !skep_testkit::has_root() {
        return;
    }
    let bed = Testbed::new("fu", 1);
    let mut host = Host::open(&bed, 1, true).await;
    let rule = "ip saddr { 198.51.100.7, 203.0.113.0/24 } drop";
    let count = |host: &Host| host.command("nft list ruleset").matches(rule).count();
    host.command(&format!("nft add rule ip skep-user SKEP-USER {rule}"));
    eventually("the file", || host.saved_rules().contains(rule));
    host.restart().await;
    assert_eq!(count(&host), 1);
    host.command("nft flush ruleset");
    eventually("the rule", || count(&host) == 1);
    host.restart_after("nft flush ruleset").await;
    assert_eq!(count(&host), 1);
    host.command("nft flush chain ip skep-user SKEP-USER");
    eventually("the empty file", || !host.saved_rules().contains(rule));
    host.restart_after("nft flush ruleset").await;
    assert_eq!(count(&host), 0);
}
