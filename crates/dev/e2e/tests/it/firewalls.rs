//! Hosts with a firewall of their own: the findings of `skep network doctor`, and the effect of its commands.

use std::process::Command;

use skep_e2e::testbed::Testbed;
use skep_e2e::{Run, that, wait, web};
use skep_playground::lan::netns_path;
use skep_testkit::{images, skip};

const HOST: &str = "manager";
/// Hosts with their firewalls; see `firewalls.sh`.
const FIREWALLS: [(&str, &str); 4] =
    [(HOST, "ufw"), ("worker1", "nftables"), ("worker2", "iptables"), ("worker3", "firewalld")];

/// Runs a command of `nft` on a host.
fn nft(bed: &Testbed, host: &str, command: &str) {
    let ns = netns_path(&bed.playground.place, host);
    Run::of(Command::new("nsenter").arg(format!("--net={}", ns.display())).args(["nft", command])).ok();
}

/// Waits until the doctor ends with an exit code and prints a text.
fn doctor_says(bed: &Testbed, code: i32, text: &str) {
    wait(&format!("the doctor to say {text:?}"), || {
        let run = bed.skep(HOST, &["network", "doctor"]);
        that(run.code == code && run.out.contains(text), format!("{}{}", run.out, run.err))
    });
}

#[test]
fn doctor_finds_a_firewall_that_blocks_encrypted_networks() {
    if let Some(why) = skep_e2e::missing() {
        return skip(why);
    }
    let Some(busybox) = images::busybox() else { return skip("needs the static busybox") };
    if Command::new("nft").arg("--version").output().is_err() {
        return skip("needs nft");
    }
    let bed = Testbed::swarm(2, 1);
    bed.load(images::archive(&busybox, "busybox:latest"));
    bed.d(HOST, "network create -d overlay --attachable --opt encrypted secret").ok();
    bed.d("worker1", "run -d --name far --network secret busybox sleep 600").ok();
    bed.d(HOST, "run -d --name near --network secret busybox sleep 600").ok();
    let works = "containers on encrypted networks answer through UDP port 4790";
    doctor_says(&bed, 0, works);
    let chain = "type filter hook input priority 0; policy drop; iifname lo accept; ct state established,related accept; \
                 tcp dport { 2377, 7946 } accept; udp dport 4789 accept;";
    nft(&bed, "worker1", &format!("table inet host {{ chain input {{ {chain} }}; }}"));
    let fault = "FAULT  to worker1: containers on encrypted networks do not answer. Allow UDP port 4790 between the nodes, and on \
                 both hosts UDP port 4791 on the link skwg";
    doctor_says(&bed, 1, fault);
    nft(&bed, "worker1", "add rule inet host input udp dport 4790 accept");
    doctor_says(&bed, 1, fault);
    nft(&bed, "worker1", "add rule inet host input iifname skwg udp dport 4791 accept");
    doctor_says(&bed, 0, works);
    bed.d(HOST, "exec near ping -c 1 far").ok();
}

#[test]
fn doctor_follows_sets_maps_and_jumps() {
    let Some(bed) = Testbed::with_busybox() else { return };
    bed.form(1);
    let ports = "tcp dport { 22, 2000-2377 } accept; udp dport 4789-4790 accept; ip saddr 192.0.2.0/24 tcp dport 7946 accept;";
    let input = "type filter hook input priority 0; iif lo accept; ct state vmap { invalid : drop, established : accept }; \
                 jump ports; reject;";
    nft(&bed, HOST, &format!("table inet host {{ chain ports {{ {ports} }}; chain input {{ {input} }}; }}"));
    doctor_says(&bed, 0, "drops UDP 4791 on skwg, which this host may need later");
    doctor_says(&bed, 0, "drops TCP 7946 on eth0, TCP 7946 on skwg, except for what its rules select");
}

/// Runs a script on a host, with the programs and the private configuration of its firewall.
fn shell(bed: &Testbed, (host, firewall): (&str, &str), script: &str) -> String {
    let mut command = Command::new("nsenter");
    command.arg(format!("--net={}", netns_path(&bed.playground.place, host).display()));
    command.args([
        "unshare",
        "--mount",
        "--pid",
        "--kill-child",
        "--mount-proc",
        "sh",
        "-ec",
        include_str!("firewalls.sh"),
        "sh",
    ]);
    Run::of(command.arg(firewall).arg(bed.playground.place.data.join(format!("firewall-{host}"))).arg(script)).ok()
}

/// Runs the doctor for one host.
fn doctor(bed: &Testbed, host: &str) -> Run {
    bed.skep(host, if host == HOST { &["network", "doctor", "--node", HOST] } else { &["network", "doctor"] })
}

/// Runs a function for all hosts at the same time, with their positions in [`FIREWALLS`].
fn on_each(work: impl Fn(usize) + Sync) {
    let work = &work;
    std::thread::scope(|scope| {
        for index in 0..FIREWALLS.len() {
            scope.spawn(move || work(index));
        }
    });
}

fn is_open(bed: &Testbed, host: &str, port: u16) -> bool {
    std::net::TcpStream::connect_timeout(&(bed.host(host).address, port).into(), std::time::Duration::from_millis(300)).is_ok()
}

/// Uses every kind of traffic on each host, and checks that other ports stay closed.
fn use_all_traffic(bed: &Testbed) {
    on_each(|index| {
        let (host, _) = FIREWALLS[index];
        let (next, _) = FIREWALLS[(index + 1) % FIREWALLS.len()];
        let address = bed.address(host);
        let get = |port: u16| {
            web::exchange(&address, port, b"GET /passwd HTTP/1.0\r\nHost: app.test\r\n\r\n", |page| page.contains("root:"))
        };
        // Host name, a container's port, and the routing mesh to the task on each host.
        for port in [80, 8000, 8080, 8081, 8082, 8083] {
            wait(&format!("port {port} of {host}"), || get(port).and_then(|page| that(page.contains("root:"), page)));
        }
        let outside = format!("{}:8000", bed.address(next));
        let task = wait("the task", || bed.running(HOST, host).pop().ok_or_else(String::new)).container;
        for (from, to) in
            [("box", outside.clone()), (&task, outside), (&task, format!("{next}-plain")), (&task, format!("{next}-secret"))]
        {
            wait(&format!("{to} from {host}"), || {
                let run = bed.d(host, &format!("exec {from} timeout 5 wget -qO- http://{to}/passwd"));
                that(run.out.contains("root:"), run.err)
            });
        }
        wait("the port for HTTPS", || that(is_open(bed, host, 443), "closed"));
        assert!(!is_open(bed, host, 9000), "the firewall of {host} is open");
    });
    wait("a report without firewalls", || {
        let run = bed.skep(HOST, &["network", "doctor"]);
        that(run.code == 0 && !run.out.contains(" drops ") && !run.out.contains("unreachable"), run.out)
    });
}

#[test]
fn commands_of_the_doctor_open_each_firewall_also_after_a_boot() {
    if let Some(why) = skep_e2e::missing() {
        return skip(why);
    }
    let Some(busybox) = images::busybox() else { return skip("needs the static busybox") };
    if !std::env::var_os("SKEP_FIREWALLS").is_some_and(|root| std::path::Path::new(&root).exists()) {
        return skip("needs the packages ufw and firewalld");
    }
    let bed = Testbed::swarm_with_defaults(4, 1);
    bed.load(images::archive(&busybox, "busybox:latest"));
    let server = "busybox httpd -f -h /etc";
    // No task may be replaced while the firewalls are closed.
    bed.d(HOST, "swarm update --dispatcher-heartbeat 10m").ok();
    bed.d(HOST, "network create -d overlay plain").ok();
    bed.d(HOST, "network create -d overlay --opt encrypted secret").ok();
    for (index, (host, _)) in FIREWALLS.into_iter().enumerate() {
        let networks = format!("--network name=plain,alias={host}-plain --network name=secret,alias={host}-secret");
        let labels = if index == 1 { "-l skep.host=app.test -l skep.host.plain=allow" } else { "" };
        let options = format!("--name {host} --constraint node.hostname=={host} -p 808{index}:80 {networks} {labels}");
        bed.d(HOST, &format!("service create -d --no-resolve-image {options} {server}")).ok();
        bed.d(host, &format!("run -d --network host {server} -p 9000")).ok();
    }
    for (host, _) in FIREWALLS {
        bed.await_running(HOST, host, 1);
    }
    on_each(|index| {
        let firewall @ (host, _) = FIREWALLS[index];
        shell(&bed, firewall, "configure; boot");
        let report = wait("the dropped traffic", || {
            let run = doctor(&bed, host);
            let is_named = ["TCP 80, TCP 443", "UDP 4790", "UDP 4791 on skwg", "from containers"]
                .iter()
                .all(|word| run.out.contains(word));
            that(run.code == 1 && is_named, &run.out).map(|()| run.out)
        });
        assert!(!report.contains("except for"), "{report}");
        let follow = |report: &str| {
            let commands: Vec<&str> = report.lines().filter(|line| line.starts_with("      ")).collect();
            shell(&bed, firewall, &format!("resume\n{}", commands.join("\n")));
        };
        follow(&report);
        bed.d(host, "network create later").ok();
        bed.d(host, &format!("run -d --name box --network later -p 8000:80 {server}")).ok();
        if host == HOST {
            assert!(!is_open(&bed, host, 8000), "ufw admits only the ports that were published");
            follow(&doctor(&bed, host).out);
        }
    });
    use_all_traffic(&bed);
    for firewall in FIREWALLS {
        shell(&bed, firewall, "nft flush ruleset; boot");
    }
    use_all_traffic(&bed);

    // One task is on this host, and one on another.
    shell(&bed, FIREWALLS[0], &format!("ufw deny 8080; ufw deny to {} port 8081", bed.host(HOST).address));
    doctor_says(&bed, 0, "the published port 8081/tcp is closed");
    assert_eq!([8080, 8081].map(|port| is_open(&bed, HOST, port)), [false; 2]);
    wait("another port", || that(is_open(&bed, HOST, 8082), "closed"));

    // systemd-networkd deletes the routing rules of all other protocols.
    let rules = shell(&bed, FIREWALLS[0], "ip -details rule");
    assert!(rules.contains("5001:") && rules.lines().all(|rule| rule.contains("proto kernel")), "{rules}");
}
