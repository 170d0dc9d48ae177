//! Encrypted overlay networks: captures of their packets, forged packets, and failures.

use std::net::{Ipv4Addr, UdpSocket};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use skep_e2e::testbed::Testbed;
use skep_e2e::{that, wait, web};
use skep_playground::lan::netns_path;
use skep_testkit::images;

use crate::swarm::coexist::{frame, inside, on, outside};
use crate::swarm::needs;

/// UDP ports of WireGuard between nodes and of the VXLAN packets inside the tunnel.
const TUNNEL: u16 = 4790;
const INNER: u16 = 4791;

/// A packet capture on a host's link.
pub(super) struct Tap {
    process: Child,
    file: PathBuf,
}

impl Tap {
    pub(super) fn on(bed: &Testbed, host: &str) -> Self {
        let file = bed.playground.place.run.join(format!("{host}.pcap"));
        let ns = netns_path(&bed.playground.place, host);
        let process = Command::new("nsenter")
            .arg(format!("--net={}", ns.display()))
            .args(["tcpdump", "-i", "eth0", "-s", "0", "-U", "-Z", "root", "-w"])
            .arg(&file)
            .stderr(Stdio::null())
            .spawn()
            .unwrap_or_else(|e| panic!("tcpdump: {e}"));
        Self { process, file }
    }

    /// True if a captured packet contains the text.
    pub(super) fn saw(&self, text: &str) -> bool {
        let seen = std::fs::read(&self.file).unwrap_or_default();
        seen.windows(text.len()).any(|w| w == text.as_bytes())
    }
}

impl Drop for Tap {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Sends until the message arrives.
pub(crate) fn heard(what: &str, from: &UdpSocket, to: Ipv4Addr, at: &UdpSocket, text: &str) {
    wait(what, || {
        let _ = from.send_to(text.as_bytes(), (to, 9000)).map_err(|e| e.to_string())?;
        let mut buffer = [0; 2048];
        let got = at.recv(&mut buffer).map(|n| String::from_utf8_lossy(&buffer[..n]).into_owned());
        assert!(!got.as_deref().unwrap_or_default().contains("forged"), "what was not encrypted came through");
        that(got.is_ok_and(|g| g == text), "nothing heard")
    });
}

/// Returns the userspace WireGuard processes of a host: one if its kernel lacks WireGuard, otherwise none.
fn carriers(bed: &Testbed, host: &str) -> Vec<rustix::process::Pid> {
    let dir = bed.playground.place.run.join(host).join("wireguard");
    let all = std::fs::read_dir("/proc").unwrap_or_else(|e| panic!("/proc: {e}")).flatten();
    let ours = all.filter(|entry| {
        let words = std::fs::read(entry.path().join("cmdline")).unwrap_or_default();
        words.split(|b| *b == 0).any(|w| w == dir.as_os_str().as_encoded_bytes())
    });
    let pids = ours.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    pids.filter_map(rustix::process::Pid::from_raw).collect()
}

pub(crate) fn address(bed: &Testbed, host: &str, container: &str, network: &str) -> Ipv4Addr {
    let format = format!("inspect --format {{{{.NetworkSettings.Networks.{network}.IPAddress}}}} {container}");
    let text = bed.d(host, &format).ok();
    text.parse().unwrap_or_else(|e| panic!("{text}: {e}"))
}

#[test]
fn encrypted_overlay_hides_traffic_and_rejects_forged_frames() {
    needs!();
    if Command::new("tcpdump").arg("--version").output().is_err() {
        return skep_testkit::skip("needs tcpdump");
    }
    let bed = Testbed::swarm_with_defaults(2, 1);
    let image = images::busybox().unwrap_or_else(|| panic!("no busybox on this machine"));
    bed.load(images::archive(&image, "busybox:1.28"));
    let m = |args: &str| bed.d("manager", args);
    for (name, options) in [("plain", ""), ("sealed", "--opt encrypted")] {
        let _ = m(&format!("network create -d overlay --attachable {options} {name}")).ok();
        let _ = bed.d("worker1", &format!("run -d --name ear-{name} --network {name} busybox:1.28 sleep 100000")).ok();
        let _ = m(&format!("run -d --name mouth-{name} --network {name} busybox:1.28 sleep 100000")).ok();
    }
    let options = m("network inspect --format {{.Options}} sealed").ok();
    assert!(options.contains("encrypted:"), "{options}");
    let talk = |name: &str, text: &str| {
        let (ear, mouth) = (format!("ear-{name}"), format!("mouth-{name}"));
        let to = address(&bed, "worker1", &ear, name);
        let (ear, mouth) = (inside(&bed, "worker1", &ear, 9000), inside(&bed, "manager", &mouth, 9000));
        heard(&format!("{text} on {name}"), &mouth, to, &ear, text);
    };
    let tap = Tap::on(&bed, "manager");
    // The capture works once it contains unencrypted traffic.
    wait("the tap", || {
        talk("plain", "said-in-plain");
        that(tap.saw("said-in-plain"), "not seen")
    });
    talk("sealed", "said-in-secret");
    talk("plain", "said-after-it");
    wait("the tap to see what came after", || that(tap.saw("said-after-it"), "not seen"));
    assert!(!tap.saw("said-in-secret"), "it passed the wire in plain");
    drop(tap);

    // Forged plaintext frames are sent to each port, while an earlier firewall rule accepts them.
    let accept = "add table ip early; \
                  add chain ip early pre { type filter hook prerouting priority -400; policy accept; }; \
                  add rule ip early pre udp dport { 4789, 4790, 4791 } accept; \
                  add chain ip early input { type filter hook input priority -400; policy accept; }; \
                  add rule ip early input udp dport { 4789, 4790, 4791 } accept";
    let ns = netns_path(&bed.playground.place, "worker1");
    let added = Command::new("nsenter").arg(format!("--net={}", ns.display())).args(["nft", accept]).status();
    assert!(added.is_ok_and(|s| s.success()), "nft {accept}");
    let vni = m("network inspect sealed").ok();
    let vni = vni.split("vxlanid_list\": \"").nth(1).and_then(|v| v.split('"').next()?.parse().ok());
    let vni: u32 = vni.unwrap_or_else(|| panic!("no VNI"));
    let to = address(&bed, "worker1", "ear-sealed", "sealed");
    let stranger = UdpSocket::bind((outside(&bed), 0)).unwrap_or_else(|e| panic!("{e}"));
    let ear = inside(&bed, "worker1", "ear-sealed", 9000);
    for port in [4789, TUNNEL, INNER].repeat(20) {
        let sent = stranger.send_to(&frame(vni, to, 9000, b"forged"), (bed.address("worker1"), port));
        let _ = sent.unwrap_or_else(|e| panic!("{e}"));
    }
    let mouth = inside(&bed, "manager", "mouth-sealed", 9000);
    heard("a true message", &mouth, to, &ear, "true");

    // The network works while the daemons are down, and new daemons keep using it.
    for host in ["worker1", "manager"] {
        bed.kill_daemon(host);
        heard(&format!("{host} without a daemon"), &mouth, to, &ear, "without");
        bed.start_daemon(host);
        heard(&format!("{host} with a new daemon"), &mouth, to, &ear, "with");
        assert!(carriers(&bed, host).len() <= 1, "the new daemon took over what there was");
    }
    // If the WireGuard process dies, its link also disappears: nothing is sent in plaintext until a new process has started.
    let processes = carriers(&bed, "worker1");
    for pid in &processes {
        let _ = rustix::process::kill_process(*pid, rustix::process::Signal::KILL);
    }
    heard("the link made anew", &mouth, to, &ear, "anew");
    drop((ear, mouth));

    // After a loss of power, a host generates a new key.
    bed.power_off("worker1");
    bed.power_on("worker1");
    wait("the container to start again", || {
        let run = bed.d("worker1", "start ear-sealed");
        that(run.code == 0, run.err)
    });
    talk("sealed", "after-a-loss-of-power");

    // The link and its process end with the last container on the network.
    for (host, name) in [("worker1", "ear-sealed"), ("manager", "mouth-sealed")] {
        let _ = bed.d(host, &format!("rm -f {name}")).ok();
        wait(&format!("the link of {host} to go"), || {
            let links = on(&bed, host, "ip -br link").out;
            that(!links.contains("skwg"), links)
        });
        wait(&format!("what carried it on {host} to end"), || that(carriers(&bed, host).is_empty(), "it runs"));
        let rules = on(&bed, host, "ip rule").out;
        assert!(!rules.contains("4791"), "{rules}");
    }
    let _ = m("network rm sealed").ok();
}

#[test]
fn encrypted_ingress_hides_requests_between_nodes() {
    needs!();
    if Command::new("tcpdump").arg("--version").output().is_err() {
        return skep_testkit::skip("needs tcpdump");
    }
    let bed = Testbed::swarm_with_defaults(2, 1);
    bed.load_demo("ws:1.0", "1.0");
    let m = |args: &str| bed.d("manager", args);
    let serve = || {
        let _ = m("service create -d --name web --constraint node.hostname==worker1 -p 8080:8000 ws:1.0").ok();
        bed.await_running("manager", "web", 1);
    };
    // Requests go to the manager, so that the worker's link only carries traffic between nodes.
    let ask = |path: &str| {
        let request = format!("GET /{path} HTTP/1.1\r\nHost: web\r\nConnection: close\r\n\r\n");
        wait(&format!("/{path} by the other node"), || {
            web::exchange(&bed.address("manager"), 8080, request.as_bytes(), |_| false).map(drop)
        });
    };
    serve();
    let tap = Tap::on(&bed, "worker1");
    wait("the tap", || {
        ask("asked-in-plain");
        that(tap.saw("asked-in-plain"), "not seen")
    });

    let _ = m("service rm web").ok();
    wait("the ingress network to be removed", || bed.api("manager", "DELETE", "/networks/ingress", None).map(drop));
    let _ = m("network create -d overlay --ingress --opt encrypted --opt com.docker.network.driver.mtu=1450 sealed").ok();
    serve();
    ask("asked-in-secret");
    let inner = on(&bed, "manager", "ip -d link show sking").out;
    assert!(inner.contains("mtu 1340 ") && inner.contains("dstport 4791"), "{inner}");
    // Packets are captured in order, so the earlier ones have been written by now.
    wait("the tap to see what came after", || {
        let plain = UdpSocket::bind((outside(&bed), 0)).and_then(|s| s.send_to(b"said-after-it", (bed.address("worker1"), 9)));
        let _ = plain.map_err(|e| e.to_string())?;
        that(tap.saw("said-after-it"), "not seen")
    });
    assert!(!tap.saw("asked-in-secret"), "it passed the wire in plain");
    let doctor = bed.skep("manager", &["network", "doctor"]);
    assert!(
        doctor.code == 0 && doctor.out.contains("reachable through UDP port 4790, with packets of 1340 bytes"),
        "{}{}",
        doctor.out,
        doctor.err
    );
}
