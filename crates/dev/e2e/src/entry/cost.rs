//! Processor time for each HTTPS request: Skep's entry, Caddy and HAProxy on one host, in front of the same container.

use std::path::Path;
use std::process::{Child, Command, Stdio};

use skep_testkit::{images, program};

use super::{NAME, command_on};
use crate::testbed::Testbed;
use crate::{Run, that, wait};

const HOST: &str = "manager";
/// Number of kept-alive connections.
const CONNECTIONS: &str = "32";
/// Unit of the times in `/proc`.
const TICK_MICROS: f64 = 10_000.0;
/// Configuration of the web server. Its log would take processor time from the proxies.
const NGINX: &str = "daemon off; user www-data; pid /tmp/nginx.pid; error_log stderr; events { worker_connections 1024; }
http { access_log off; keepalive_requests 100000000; server { listen 80; root /var/www/html; } }";

/// A proxy and its times for each request, in microseconds.
struct Proxy {
    name: &'static str,
    port: u16,
    pid: u32,
    times: Vec<f64>,
}

/// A program that ends when the value is dropped.
struct Peer(Child);

impl Drop for Peer {
    fn drop(&mut self) {
        // The program may have ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn write(path: &Path, text: &str) {
    std::fs::write(path, text).unwrap_or_else(|e| panic!("write {}: {e}", path.display()));
}

/// Returns the processor time of all threads of a process, in user and kernel mode.
fn ticks(pid: u32) -> u64 {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_else(|e| panic!("process {pid}: {e}"));
    let fields = stat.rsplit_once(") ").map_or("", |(_, fields)| fields).split(' ');
    fields.skip(11).take(2).filter_map(|field| field.parse::<u64>().ok()).sum()
}

/// Returns the proportional memory of a process, as the kernel formats it.
fn memory(pid: u32) -> String {
    let text = std::fs::read_to_string(format!("/proc/{pid}/smaps_rollup")).unwrap_or_default();
    let kib = text.lines().find_map(|line| line.strip_prefix("Pss:")?.split_whitespace().next()?.parse::<f64>().ok());
    format!("{:.0} MiB", kib.unwrap_or(0.0) / 1024.0)
}

fn entry_pid(bed: &Testbed) -> Result<u32, String> {
    let arguments = format!("\0entry\0run\0{}\0", bed.host(HOST).exec_root(&bed.playground.place).display());
    let processes = std::fs::read_dir("/proc").map_err(|e| e.to_string())?.flatten();
    let mut entries =
        processes.filter(|dir| std::fs::read_to_string(dir.path().join("cmdline")).is_ok_and(|line| line.contains(&arguments)));
    entries.find_map(|dir| dir.file_name().to_str()?.parse().ok()).ok_or_else(|| "no entry runs".to_owned())
}

/// Starts a service with a page of 1 KiB and the certificate `both.pem`. Returns the address of its container.
fn serve(bed: &Testbed, dir: &Path) -> String {
    let request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -out cert.pem";
    let names = ["-subj", &format!("/CN={NAME}"), "-addext", &format!("subjectAltName=DNS:{NAME}")];
    Run::of(Command::new("openssl").args(request.split(' ')).args(names).current_dir(dir)).ok();
    write(&dir.join("both.pem"), &Run::of(Command::new("cat").args(["cert.pem", "key.pem"]).current_dir(dir)).out);
    let image = images::nginx(&"x".repeat(1023)).unwrap_or_else(|| panic!("nginx is not installed"));
    bed.load(images::archive(&image.file("/bench.conf", NGINX, 0o644), "page:1"));
    bed.skep(HOST, &["secret", "create", "tls", &dir.join("both.pem").to_string_lossy()]).ok();
    let nginx = format!("{} -c /bench.conf", program("nginx").unwrap_or_default().display());
    let labels = ["--label", &format!("skep.host={NAME}"), "--label=skep.host.certificate=tls", "--label=skep.host.port=80"];
    bed.skep(HOST, &[&["service", "create", "-d", "--name", "web", "--entrypoint", &nginx], &labels[..], &["page:1"]].concat())
        .ok();
    let pid = bed.await_running(HOST, "web", 1)[0].pid;
    let route = Run::of(Command::new("nsenter").args(["-t", &pid.to_string(), "-n", "ip", "route", "get", "192.0.2.1"])).ok();
    // The default route leads through the bridge on which the entry reaches local tasks.
    let address = route.split_whitespace().skip_while(|word| *word != "src").nth(1);
    address.unwrap_or_else(|| panic!("{route}")).to_owned()
}

/// Starts Caddy on port 8443, HAProxy on port 9443, and one with a single thread on port 9444. Like the entry, all name the client and log no
/// successful requests.
fn start_peers(bed: &Testbed, dir: &Path, task: &str) -> [Peer; 3] {
    let caddy =
        format!("{{\nadmin off\nauto_https off\n}}\n{NAME}:8443 {{\ntls cert.pem key.pem\nreverse_proxy {task}:80\n}}\n");
    write(&dir.join("Caddyfile"), &caddy);
    let haproxy = format!(
        "global\n maxconn 1000\ndefaults\n mode http\n timeout connect 5s\n timeout client 60s\n timeout server 60s\n\
         listen web\n bind :9443 ssl crt both.pem alpn h2,http/1.1\n option forwardfor\n http-reuse always\n server task {task}:80\n"
    );
    write(&dir.join("haproxy.cfg"), &haproxy);
    write(&dir.join("single.cfg"), &haproxy.replace("global\n", "global\n nbthread 1\n").replace(":9443", ":9444"));
    [("caddy", "run --config Caddyfile"), ("haproxy", "-db -f haproxy.cfg"), ("haproxy", "-db -f single.cfg")].map(
        |(name, arguments)| {
            let mut command = command_on(bed, HOST, program(name).unwrap_or_else(|| panic!("{name} is not installed")));
            command.args(arguments.split(' ')).current_dir(dir).env_clear().env("HOME", dir).env("PATH", "/usr/bin:/bin");
            command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
            Peer(command.spawn().unwrap_or_else(|e| panic!("start {name}: {e}")))
        },
    )
}

/// Sends requests with `h2load`. Fails unless all get status 200.
fn request(bed: &Testbed, port: u16, options: &[&str], count: u32) -> Result<(), String> {
    let mut h2load = Command::new("h2load");
    h2load.args(options).args(["-n", &count.to_string(), "-c", CONNECTIONS]);
    let run = Run::of(h2load.arg(format!("--connect-to={}:{port}", bed.address(HOST))).arg(format!("https://{NAME}:{port}/")));
    that(run.out.contains(&format!("status codes: {count} 2xx")), format!("{run:?}"))
}

/// Formats the median and the range.
fn summary(mut values: Vec<f64>, digits: usize) -> String {
    values.sort_by(f64::total_cmp);
    format!("{:.digits$} ({:.digits$}–{:.digits$})", values[values.len() / 2], values[0], values[values.len() - 1])
}

/// Prints the times. The proxies take turns, so that other load on the machine affects them equally.
///
/// # Panics
/// If a program is missing, or a request fails.
pub fn measure(rounds: u32, requests: u32) {
    let bed = Testbed::swarm_with_defaults(1, 1);
    let task = serve(&bed, bed.scratch());
    let peers = start_peers(&bed, bed.scratch(), &task);
    let entry = wait("the entry", || entry_pid(&bed));
    let [caddy, haproxy, single] = peers.each_ref().map(|peer| peer.0.id());
    let mut proxies =
        [("Skep", 443, entry), ("Caddy", 8443, caddy), ("HAProxy", 9443, haproxy), ("… with one thread", 9444, single)]
            .map(|(name, port, pid)| Proxy { name, port, pid, times: Vec::new() });
    let names = proxies.each_ref().map(|proxy| proxy.name).join(" | ");
    println!("| Processor time for each of {requests} requests, {rounds} rounds | {names} |\n|---|---|---|---|---|");
    for (protocol, options) in [("HTTP/1.1", &["--h1"][..]), ("HTTP/2", &[])] {
        for proxy in &proxies {
            wait(&format!("answers of {}", proxy.name), || request(&bed, proxy.port, options, 1000));
        }
        for _ in 0..rounds {
            for proxy in &mut proxies {
                let before = ticks(proxy.pid);
                request(&bed, proxy.port, options, requests).unwrap_or_else(|e| panic!("{}: {e}", proxy.name));
                proxy.times.push((ticks(proxy.pid) - before) as f64 * TICK_MICROS / f64::from(requests));
            }
        }
        let times = proxies.each_mut().map(|proxy| std::mem::take(&mut proxy.times));
        println!("| {protocol}, µs | {} |", times.clone().map(|times| summary(times, 1)).join(" | "));
        // Both times of a ratio are from the same round, because the speed of the machine changes between rounds.
        let [own, peers @ ..] = times;
        let ratios = peers.map(|peer| summary(peer.iter().zip(&own).map(|(peer, own)| peer / own).collect(), 2));
        println!("| … ratio | – | {} |", ratios.join(" | "));
    }
    println!("| Memory afterwards | {} |\n", proxies.map(|proxy| memory(proxy.pid)).join(" | "));
}
