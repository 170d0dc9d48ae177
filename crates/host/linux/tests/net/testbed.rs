//! Hosts as namespaces, and containers as sandboxes with an echo server, which answers with its name and the caller's
//! address or port.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use nix::sched::CloneFlags;
use skep_engine::net::{LocalNetworkSpec, NetConfig, NetworkManager, Sandbox, SandboxRequest};
use skep_host_api::net::{NetHost, TableWatch};
use skep_linux::net::LinuxNet;
use skep_netplan::doctor::Features;
use skep_netplan::{NetnsState, Ns};
use tokio::runtime::{Builder, Runtime};

use crate::sctp;

const PATIENCE: Duration = Duration::from_secs(2);
/// Time limit for an answer of an echo server. Unlike a handshake, it needs a thread, which a busy machine can delay for seconds.
const ANSWER: Duration = Duration::from_secs(10);
/// Only reached by tests that fail.
pub(crate) const DEADLINE: Duration = Duration::from_secs(240);

fn ip(args: &str) {
    let done = Command::new("ip").args(args.split(' ')).output().unwrap();
    assert!(done.status.success(), "ip {args}: {}", String::from_utf8_lossy(&done.stderr));
}

pub(crate) fn eventually(what: &str, mut test: impl FnMut() -> bool) {
    let end = Instant::now() + DEADLINE;
    while !test() {
        assert!(Instant::now() < end, "not in time: {what}");
        std::thread::yield_now();
    }
}

/// Sends `n` requests and returns the names of the tasks that answered.
#[track_caller]
pub(crate) fn tasks_of(n: usize, mut ask: impl FnMut() -> io::Result<String>) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for _ in 0..n {
        names.insert(ask().unwrap().split(' ').next().unwrap().to_owned());
    }
    names
}

pub(crate) fn id(n: u8) -> String {
    format!("{n:064x}").chars().rev().collect()
}

pub(crate) fn request(name: &str, n: u8) -> SandboxRequest {
    SandboxRequest { container_id: id(n), name: name.to_owned(), hostname: format!("host{n}"), ..Default::default() }
}

/// The underlay network and the external client.
pub(crate) struct Testbed {
    prefix: String,
    hosts: u8,
    dir: PathBuf,
    client: LinuxNet,
    /// True if the daemons of the hosts may use nftables on egress.
    pub(crate) egress: bool,
}

impl Testbed {
    pub(crate) fn new(tag: &str, hosts: u8) -> Self {
        static COUNT: AtomicUsize = AtomicUsize::new(0);
        let prefix = format!("skep-t{tag}{}x{}", std::process::id(), COUNT.fetch_add(1, Ordering::Relaxed));
        let dir = std::env::temp_dir().join(&prefix);
        let clean = Clean { prefix: prefix.clone(), hosts, dir: dir.clone() };
        ip(&format!("netns add {prefix}-u"));
        ip(&format!("-n {prefix}-u link add br0 type bridge"));
        ip(&format!("-n {prefix}-u link set br0 up"));
        for n in (1..=hosts).chain([100]) {
            ip(&format!("netns add {prefix}-{n}"));
            ip(&format!("-n {prefix}-u link add p{n} type veth peer name eth0 netns {prefix}-{n}"));
            ip(&format!("-n {prefix}-u link set p{n} up master br0"));
            ip(&format!("-n {prefix}-{n} addr add 192.168.77.{n}/24 dev eth0"));
            ip(&format!("-n {prefix}-{n} addr add fd77::{n}/64 dev eth0 nodad"));
            ip(&format!("-n {prefix}-{n} link set eth0 up"));
            ip(&format!("-n {prefix}-{n} link set lo up"));
        }
        let ns = File::open(format!("/run/netns/{prefix}-100")).unwrap();
        let client = LinuxNet::with_host(ns, dir.join("client")).unwrap();
        std::mem::forget(clean);
        Self { prefix, hosts, dir, client, egress: true }
    }

    pub(crate) fn client_addr(&self) -> Ipv4Addr {
        Ipv4Addr::new(192, 168, 77, 100)
    }

    pub(crate) fn client_tcp(&self, to: &str) -> io::Result<String> {
        self.client.run_in(&Ns::Host, || tcp(to))
    }

    pub(crate) fn client_udp(&self, to: &str) -> io::Result<String> {
        self.client.run_in(&Ns::Host, || udp(to))
    }

    pub(crate) fn client_sctp(&self, to: &str, port: u16) -> io::Result<String> {
        self.client.run_in(&Ns::Host, || sctp::ask_from(to, port))
    }

    /// Returns the external client's end of an association.
    pub(crate) fn client_association(&self, to: &str, port: u16) -> sctp::Association {
        self.client.run_in(&Ns::Host, || sctp::Association::new(to, port)).unwrap()
    }

    /// Adds a route through a host for the external client.
    pub(crate) fn client_route(&self, to: &str, by: Ipv4Addr) {
        ip(&format!("-n {}-100 route replace {to} via {by}", self.prefix));
    }

    /// Opens a UDP socket of the external client.
    pub(crate) fn client_socket(&self) -> UdpSocket {
        self.client.run_in(&Ns::Host, || UdpSocket::bind("0.0.0.0:0")).unwrap()
    }

    /// Connects the client to all addresses from the same source port. Returns that port and the ports that the tasks
    /// see.
    #[track_caller]
    pub(crate) fn ports_seen(&self, to: &[String]) -> (String, Vec<String>) {
        let to: Vec<SocketAddr> = to.iter().map(|to| to.parse().unwrap()).collect();
        let all = || {
            let first = connect_from(0, &to[0])?;
            let port = first.local_addr()?.port();
            let others = to[1..].iter().map(|to| connect_from(port, to));
            let mut streams: Vec<_> = std::iter::once(Ok(first)).chain(others).collect::<io::Result<_>>()?;
            let seen = streams.iter_mut().map(|s| ask(s, "port")).collect::<io::Result<_>>()?;
            Ok((port.to_string(), seen))
        };
        self.client.run_in(&Ns::Host, all).unwrap()
    }

    /// Opens several connections, so that every backend has one.
    pub(crate) fn hold(&self, to: &str) -> Vec<TcpStream> {
        (0..10).map(|_| self.client.run_in(&Ns::Host, || connect(to)).unwrap()).collect()
    }

    pub(crate) fn client_server(&self) -> String {
        serve(&self.client, &Ns::Host, "client");
        format!("{}:80", self.client_addr())
    }
}

impl Drop for Testbed {
    fn drop(&mut self) {
        drop(Clean { prefix: self.prefix.clone(), hosts: self.hosts, dir: self.dir.clone() });
    }
}

/// Removes everything that the test created.
struct Clean {
    prefix: String,
    hosts: u8,
    dir: PathBuf,
}

impl Drop for Clean {
    fn drop(&mut self) {
        for n in (1..=self.hosts).map(|n| n.to_string()).chain(["100".to_owned(), "u".to_owned()]) {
            let _ = Command::new("ip").args(["netns", "del", &format!("{}-{n}", self.prefix)]).output();
        }
        unpin(&self.dir);
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}

fn unpin(dir: &Path) {
    for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
        if entry.path().is_dir() {
            unpin(&entry.path());
        } else {
            let _ = Command::new("umount").arg("-l").arg(entry.path()).output();
        }
    }
}

/// A runtime whose threads are in the network namespace of a host, like those of a daemon. It forwards connections to published
/// ports.
struct Threads(Option<Runtime>);

impl Threads {
    fn new(ns: File) -> Self {
        let enter = move || nix::sched::setns(&ns, CloneFlags::CLONE_NEWNET).unwrap();
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().on_thread_start(enter).build();
        Self(Some(runtime.unwrap()))
    }

    async fn open(&self, net: &Arc<LinuxNet>, config: &NetConfig, alive: Vec<Sandbox>) -> NetworkManager {
        let (net, config) = (net.clone(), config.clone());
        let opening = async move { NetworkManager::open(net, config, alive).await };
        self.0.as_ref().unwrap().spawn(opening).await.unwrap().unwrap()
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        self.0.take().unwrap().shutdown_background();
    }
}

/// Detects changes of a host's namespace. Each change is reported once, so the guard of the daemon must not use the same sockets.
pub(crate) struct Observer {
    net: LinuxNet,
}

impl Observer {
    pub(crate) fn new(bed: &Testbed, n: u8) -> Self {
        let ns = File::open(format!("/run/netns/{}-{n}", bed.prefix)).unwrap();
        Self { net: LinuxNet::with_host(ns, bed.dir.join("observer")).unwrap() }
    }

    /// True if the host's namespace may have changed since the last call.
    pub(crate) fn may_differ(&self) -> bool {
        self.net.may_differ(&Ns::Host, &NetnsState::default(), false)
    }

    /// True if a sysctl of the host's namespace has another value.
    pub(crate) fn lacks_sysctl(&self, key: &str, value: &str) -> bool {
        let sysctls = [(key.to_owned(), value.to_owned())].into();
        self.net.may_differ(&Ns::Host, &NetnsState { sysctls, ..NetnsState::default() }, true)
    }
}

/// A host and its network manager.
pub(crate) struct Host {
    pub(crate) n: u8,
    threads: Threads,
    net: Arc<LinuxNet>,
    config: NetConfig,
    manager: Option<NetworkManager>,
    sandboxes: Vec<Sandbox>,
}

impl Host {
    pub(crate) async fn open(bed: &Testbed, n: u8, default_bridge: bool) -> Self {
        Self::open_with(bed, n, |config| config.default_bridge = default_bridge).await
    }

    /// Opens a daemon with other settings.
    pub(crate) async fn open_with(bed: &Testbed, n: u8, change: impl FnOnce(&mut NetConfig)) -> Self {
        Self::open_in(bed, n, &n.to_string(), change).await
    }

    /// Opens another daemon with its own roots in the network namespace of a host.
    pub(crate) async fn open_second(bed: &Testbed, n: u8) -> Self {
        Self::open_in(bed, n, &format!("{n}-second"), |_| ()).await
    }

    async fn open_in(bed: &Testbed, n: u8, dir: &str, change: impl FnOnce(&mut NetConfig)) -> Self {
        let ns = File::open(format!("/run/netns/{}-{n}", bed.prefix)).unwrap();
        let threads = Threads::new(ns.try_clone().unwrap());
        let dir = bed.dir.join(dir);
        let net = LinuxNet::with_host(ns, dir.join("netns")).unwrap();
        let features = net.features();
        let net = Arc::new(net.with_features(Features { egress: features.egress && bed.egress, ..features }));
        let mut config = NetConfig::new(dir);
        change(&mut config);
        let manager = Some(threads.open(&net, &config, Vec::new()).await);
        Self { n, threads, net, config, manager, sandboxes: Vec::new() }
    }

    pub(crate) fn manager(&self) -> &NetworkManager {
        self.manager.as_ref().unwrap()
    }

    pub(crate) fn sandboxes(&self) -> &[Sandbox] {
        &self.sandboxes
    }

    /// Starts the servers of a container.
    pub(crate) fn serve(&self, n: u8, name: &str) {
        serve(&self.net, &self.ns_of(n), name);
    }

    pub(crate) async fn run(&mut self, request: SandboxRequest) -> Sandbox {
        let sandbox = self.manager().attach(request.clone()).await.unwrap();
        let short: String = request.container_id.chars().take(12).collect();
        serve(&self.net, &Ns::Sandbox(short), &request.name);
        self.sandboxes.push(sandbox.clone());
        sandbox
    }

    /// Restarts the daemon.
    pub(crate) async fn restart(&mut self) {
        self.manager = None;
        self.start().await;
    }

    /// Runs a command while the daemon is stopped.
    pub(crate) async fn restart_after(&mut self, line: &str) {
        self.manager = None;
        self.command(line);
        self.start().await;
    }

    /// Returns the daemon's copy of the administrator's rules.
    pub(crate) fn saved_rules(&self) -> String {
        std::fs::read_to_string(self.config.data_root.join("network/user-rules.json")).unwrap_or_default()
    }

    /// Restarts the daemon with other settings.
    pub(crate) async fn restart_with(&mut self, change: impl FnOnce(&mut NetConfig)) {
        change(&mut self.config);
        self.restart().await;
    }

    /// Restarts the daemon with a record in which the first container is connected by a veth pair, as in a previous
    /// release.
    pub(crate) async fn restart_with_a_pair(&mut self) {
        let sandbox = &mut self.sandboxes[0];
        sandbox.endpoints[0].veth = format!("v0{}", &sandbox.request.container_id[..12]);
        self.restart().await;
    }

    /// Like [`Host::restart`], but another process uses the port of a container's resolver.
    pub(crate) async fn restart_without_resolver(&mut self, n: u8) -> UdpSocket {
        self.manager = None;
        let sandbox = self.sandboxes.iter().find(|s| s.request.container_id == id(n)).unwrap();
        let at = SocketAddr::from(([127, 0, 0, 11], sandbox.resolver.unwrap()));
        let mut taken = None;
        eventually("the resolver gone", || {
            taken = self.net.run_in(&self.ns_of(n), || UdpSocket::bind(at)).ok();
            taken.is_some()
        });
        self.start().await;
        taken.unwrap()
    }

    async fn start(&mut self) {
        // The engine would read this from its records.
        let text = serde_json::to_string(&self.sandboxes).unwrap();
        let alive = serde_json::from_str(&text).unwrap();
        self.manager = Some(self.threads.open(&self.net, &self.config, alive).await);
    }

    /// Creates a network, then restarts the daemon without its record of that network.
    pub(crate) async fn loses_a_network(&mut self, spec: LocalNetworkSpec) {
        let records = self.config.data_root.join("network");
        let read = || std::fs::read_dir(&records).unwrap().map(|f| f.unwrap().path());
        let before: Vec<_> = read().map(|path| (std::fs::read(&path).unwrap(), path)).collect();
        self.manager().create_network(spec).await.unwrap();
        self.manager = None;
        read().for_each(|path| std::fs::remove_file(path).unwrap());
        before.into_iter().for_each(|(bytes, path)| std::fs::write(path, bytes).unwrap());
        self.start().await;
    }

    /// Creates a bridge that does not belong to Skep.
    pub(crate) fn add_bridge(&self, name: &str) {
        let add = || {
            ip(&format!("link add {name} type bridge"));
            Ok(())
        };
        self.net.run_in(&Ns::Host, add).unwrap();
    }

    pub(crate) async fn restart_without(&mut self, n: u8) {
        self.sandboxes.retain(|s| s.request.container_id != id(n));
        self.restart().await;
    }

    pub(crate) fn ns_of(&self, n: u8) -> Ns {
        Ns::Sandbox(id(n).chars().take(12).collect())
    }

    pub(crate) fn tcp(&self, ns: &Ns, to: &str) -> io::Result<String> {
        self.net.run_in(ns, || tcp(to))
    }

    pub(crate) fn udp(&self, ns: &Ns, to: &str) -> io::Result<String> {
        self.net.run_in(ns, || udp(to))
    }

    pub(crate) fn sctp(&self, ns: &Ns, to: &str) -> io::Result<String> {
        self.sctp_from(ns, to, 0)
    }

    pub(crate) fn sctp_from(&self, ns: &Ns, to: &str, port: u16) -> io::Result<String> {
        self.net.run_in(ns, || sctp::ask_from(to, port))
    }

    pub(crate) fn connect(&self, ns: &Ns, to: &str) -> TcpStream {
        self.net.run_in(ns, || connect(to)).unwrap()
    }

    /// Opens a UDP socket with a receive timeout.
    pub(crate) fn socket(&self, ns: &Ns, at: &str) -> UdpSocket {
        let socket = self.net.run_in(ns, || UdpSocket::bind(at)).unwrap();
        socket.set_read_timeout(Some(PATIENCE)).unwrap();
        socket
    }

    /// Runs a command on the host. Returns true if it succeeds.
    pub(crate) fn try_command(&self, line: &str) -> bool {
        self.run_command(&Ns::Host, line).status.success()
    }

    fn run_command(&self, ns: &Ns, line: &str) -> Output {
        let mut words = line.split(' ');
        let program = words.next().unwrap();
        self.net.run_in(ns, || Command::new(program).args(words).output()).unwrap()
    }

    /// Runs a command on the host and returns its output.
    pub(crate) fn command(&self, line: &str) -> String {
        self.command_in(&Ns::Host, line)
    }

    /// Runs a command in a network namespace and returns its output.
    pub(crate) fn command_in(&self, ns: &Ns, line: &str) -> String {
        let done = self.run_command(ns, line);
        assert!(done.status.success(), "{line}: {}", String::from_utf8_lossy(&done.stderr));
        String::from_utf8_lossy(&done.stdout).trim().to_owned()
    }

    /// Watches for changes of the host's tables by other programs.
    pub(crate) fn watch(&self) -> Box<dyn TableWatch> {
        self.net.watch().unwrap()
    }

    pub(crate) fn links(&self) -> Vec<String> {
        self.links_of(&Ns::Host)
    }

    pub(crate) fn links_of(&self, ns: &Ns) -> Vec<String> {
        self.net.found(ns).unwrap().links.into_keys().collect()
    }

    pub(crate) fn pinned(&self) -> Vec<Ns> {
        self.net.list_ns().unwrap()
    }

    pub(crate) fn nft(&self, ns: &Ns) -> String {
        let done = self.net.run_in(ns, || Command::new("nft").args(["list", "ruleset"]).output()).unwrap();
        assert!(done.status.success(), "nft: {:?}", done);
        String::from_utf8(done.stdout).unwrap()
    }

    /// Resolves a name with the container's resolver, by UDP and by TCP.
    pub(crate) fn resolve(&self, ns: &Ns, name: &str) -> io::Result<Vec<Ipv4Addr>> {
        let mut query = vec![0, 9, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
        for label in name.split('.') {
            query.push(u8::try_from(label.len()).unwrap());
            query.extend_from_slice(label.as_bytes());
        }
        query.extend_from_slice(&[0, 0, 1, 0, 1]);
        let by_udp = self.net.run_in(ns, || {
            let socket = UdpSocket::bind("0.0.0.0:0")?;
            socket.set_read_timeout(Some(PATIENCE))?;
            socket.send_to(&query, "127.0.0.11:53")?;
            let mut buf = vec![0; 2048];
            let len = socket.recv(&mut buf)?;
            buf.truncate(len);
            Ok(buf)
        })?;
        let by_tcp = self.net.run_in(ns, || {
            let mut stream = TcpStream::connect_timeout(&"127.0.0.11:53".parse().unwrap(), PATIENCE)?;
            stream.set_read_timeout(Some(PATIENCE))?;
            stream.write_all(&u16::try_from(query.len()).unwrap().to_be_bytes())?;
            stream.write_all(&query)?;
            let mut len = [0; 2];
            stream.read_exact(&mut len)?;
            let mut buf = vec![0; usize::from(u16::from_be_bytes(len))];
            stream.read_exact(&mut buf)?;
            Ok(buf)
        })?;
        let addresses = |reply: &[u8]| -> BTreeSet<Ipv4Addr> {
            let count = usize::from(u16::from_be_bytes([reply[6], reply[7]]));
            // Each answer consists of a name of unknown form, 10 bytes and the address, so the address is read from the
            // end.
            let tail = &reply[query.len()..];
            let size = tail.len().checked_div(count).unwrap_or(0);
            tail.chunks(size.max(1)).take(count).map(|a| <[u8; 4]>::try_from(&a[a.len() - 4..]).unwrap().into()).collect()
        };
        assert_eq!(addresses(&by_udp), addresses(&by_tcp));
        Ok(addresses(&by_udp).into_iter().collect())
    }
}

fn connect(to: &str) -> io::Result<TcpStream> {
    let addr: SocketAddr = to.parse().unwrap();
    let stream = TcpStream::connect_timeout(&addr, PATIENCE)?;
    stream.set_read_timeout(Some(ANSWER))?;
    Ok(stream)
}

fn tcp(to: &str) -> io::Result<String> {
    let mut stream = connect(to)?;
    ask(&mut stream, "?")
}

/// Connects from the given source port, which other connections may use, too.
fn connect_from(port: u16, to: &SocketAddr) -> io::Result<TcpStream> {
    use rustix::net::{AddressFamily, SocketType, bind, connect, socket, sockopt};
    let (family, any) = match to {
        SocketAddr::V4(_) => (AddressFamily::INET, SocketAddr::from((Ipv4Addr::UNSPECIFIED, port))),
        SocketAddr::V6(_) => (AddressFamily::INET6, SocketAddr::from((Ipv6Addr::UNSPECIFIED, port))),
    };
    let socket = socket(family, SocketType::STREAM, None)?;
    sockopt::set_socket_reuseaddr(&socket, true)?;
    bind(&socket, &any)?;
    connect(&socket, to)?;
    let stream = TcpStream::from(socket);
    stream.set_read_timeout(Some(ANSWER))?;
    Ok(stream)
}

fn ask(stream: &mut TcpStream, question: &str) -> io::Result<String> {
    stream.write_all(format!("{question}\n").as_bytes())?;
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line)?;
    if line.is_empty() {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(line.trim().to_owned())
}

#[track_caller]
pub(crate) fn still_alive(stream: &mut TcpStream) {
    ask(stream, "?").expect("a held connection broke");
}

fn udp(to: &str) -> io::Result<String> {
    let socket = UdpSocket::bind(if to.starts_with('[') { "[::]:0" } else { "0.0.0.0:0" })?;
    socket.set_read_timeout(Some(ANSWER))?;
    socket.connect(to)?;
    socket.send(b"?")?;
    let mut buf = [0; 256];
    let len = socket.recv(&mut buf)?;
    Ok(String::from_utf8_lossy(&buf[..len]).into_owned())
}

/// Answers every line, datagram and association on port 80 for both address families, until the test ends.
fn serve(net: &LinuxNet, ns: &Ns, name: &str) {
    let listener = net.run_in(ns, || TcpListener::bind("[::]:80")).unwrap();
    let socket = net.run_in(ns, || UdpSocket::bind("[::]:80")).unwrap();
    net.run_in(ns, || sctp::serve(name, true).and_then(|()| sctp::serve(name, false))).unwrap();
    let (tcp_name, udp_name) = (name.to_owned(), name.to_owned());
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let name = tcp_name.clone();
            std::thread::spawn(move || {
                let mut writer = stream.try_clone().unwrap();
                let peer = stream.peer_addr().unwrap();
                for line in BufReader::new(stream).lines().map_while(Result::ok) {
                    let answer = match line.as_str() {
                        "port" => peer.port().to_string(),
                        _ => peer.ip().to_canonical().to_string(),
                    };
                    if writer.write_all(format!("{name} {answer}\n").as_bytes()).is_err() {
                        return;
                    }
                }
            });
        }
    });
    std::thread::spawn(move || {
        let mut buf = [0; 256];
        while let Ok((_, peer)) = socket.recv_from(&mut buf) {
            let _ = socket.send_to(format!("{udp_name} {}", peer.ip().to_canonical()).as_bytes(), peer);
        }
    });
}
