//! Network operations of the kernel: namespaces, rtnetlink, nftables and conntrack. All calls block.
//!
//! Implements [`NetHost`] of the crate `host-api`. It makes no decisions and stores no network state: it applies steps
//! and returns one result for each. Work inside a namespace runs on a separate thread, which enters the namespace and
//! then ends. Netlink sockets stay in the namespace in which they were opened, so they are kept and used from any
//! thread.

mod announce;
pub(crate) mod arp;
mod claim;
mod conntrack;
mod decode;
pub(crate) mod docker_user;
pub(crate) mod dump;
mod expr;
mod features;
mod knock;
mod leaving;
pub(crate) mod msg;
mod nft;
mod ns;
mod route;
mod seen;
mod trace;
mod user_rules;
mod watch;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use nix::sys::socket::SockProtocol;
use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, ipproto, listen, socket_with, sockopt};
use skep_host_api::net::{FlowTarget, FoundObjects, KernelError, NetHost, TableWatch};
use skep_netplan::doctor::{Features, ForeignChain, Obstacle, TracedPacket};
use skep_netplan::drift::ObservedNetwork;
use skep_netplan::host::USER_TABLE;
use skep_netplan::nft::{Family, NftOp};
use skep_netplan::state::{FoundPeers, Link, LinkKind};
use skep_netplan::{Instance, Mac, NetnsState, NetworkStep, Ns};
use skep_types::spec::Protocol;
use skep_types::sync::lock;
use skep_types::userns::IdRange;
use skep_types::wireguard::PublicKey;

use crate::wireguard::WireGuard;
use claim::Claim;
use leaving::Leaving;
use msg::Socket;
use ns::NamespaceDir;
use watch::NamespaceWatch;

/// Max number of namespaces whose sockets are kept, each with four file descriptors. Beyond it, a new entry replaces
/// the last one.
const SESSIONS: usize = 256;

/// Networks of one host: its own namespace, and the directory to which the others are pinned.
#[derive(Debug)]
pub struct LinuxNet {
    spaces: NamespaceDir,
    /// File that records the claimed instance.
    record: PathBuf,
    claim: OnceLock<Claim>,
    /// Sockets are kept because closing one that has changed a table waits for an RCU grace period of 10 ms or more.
    /// That would delay every change of every namespace.
    sessions: Mutex<BTreeMap<Ns, Arc<Mutex<NamespaceSockets>>>>,
    leaving: Leaving,
    wireguard: WireGuard,
    /// Number of transactions on the host's tables.
    transactions: Arc<Mutex<u32>>,
    /// Last configured UDP port of the WireGuard link.
    port: AtomicU16,
    /// Features of the kernel, detected when they are first needed.
    features: OnceLock<Features>,
}

impl LinuxNet {
    /// Uses the calling thread's network namespace as the host's. Other namespaces are pinned in `dir` (usually
    /// `<exec-root>/netns`).
    ///
    /// # Errors
    /// The namespace cannot be opened, or the directory cannot be created.
    pub fn open(dir: PathBuf) -> Result<Self, KernelError> {
        let path = "/proc/thread-self/ns/net";
        let host = File::open(path).map_err(|e| KernelError::new("open", path, e))?;
        Self::with_host(host, dir)
    }

    /// Uses the given network namespace as the host's.
    ///
    /// # Errors
    /// The directory cannot be created.
    pub fn with_host(host: File, dir: PathBuf) -> Result<Self, KernelError> {
        let wireguard = WireGuard::new(dir.with_file_name("wireguard"));
        let record = dir.with_file_name("network-instance");
        Ok(Self {
            spaces: NamespaceDir::open(host, dir)?,
            record,
            claim: OnceLock::new(),
            sessions: Mutex::default(),
            leaving: Leaving::start(),
            wireguard,
            transactions: Arc::default(),
            port: AtomicU16::new(0),
            features: OnceLock::new(),
        })
    }

    /// Uses these features instead of detecting them. Other features of the kernel remain unused.
    #[must_use]
    pub fn with_features(self, features: Features) -> Self {
        Self { features: features.into(), ..self }
    }

    /// Runs `work` on a temporary thread inside a namespace.
    ///
    /// # Errors
    /// The namespace cannot be entered, or `work` fails.
    pub fn run_in<T: Send>(&self, ns: &Ns, work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
        self.spaces.run(ns, work)
    }

    /// The claimed instance. Programs other than daemons do not claim one.
    fn instance(&self) -> Instance {
        self.claim.get().map_or_else(Instance::default, |claim| claim.instance)
    }

    fn steps(&self, ns: &Ns, steps: &[NetworkStep]) -> io::Result<Vec<Result<(), KernelError>>> {
        let session = self.session(ns)?;
        let mut here = lock(&session);
        let entered = here.own.try_clone()?;
        // Otherwise the guard could take a transaction that is not counted yet for a foreign one, and read the whole namespace.
        let transactions = (*ns == Ns::Host).then(|| lock(&self.transactions));
        let work = |here: &mut NamespaceSockets| self.run_steps(here, steps);
        // Files in /proc/sys depend on the namespace of the thread that opens them.
        let done = if steps.iter().any(|s| matches!(s, NetworkStep::Sysctl(..))) {
            let here = &mut *here;
            ns::on_thread(move || {
                ns::enter(entered)?;
                Ok(work(here))
            })?
        } else {
            work(&mut here)
        };
        if let Some(mut transactions) = transactions {
            let one = |(step, done): &(&NetworkStep, &Result<_, _>)| {
                matches!(step, NetworkStep::Nft(..) | NetworkStep::DelTable(..)) && done.is_ok()
            };
            let count = steps.iter().zip(&done).filter(one).count();
            *transactions = transactions.wrapping_add(u32::try_from(count).unwrap_or(u32::MAX));
        }
        if done.iter().any(Result::is_err) {
            // Drop the cached sockets so that the next attempt opens new ones.
            lock(&self.sessions).remove(ns);
        }
        Ok(done)
    }

    /// Applies steps in order. If a link cannot be created, skips the steps that need it: a link of another program may have its name.
    fn run_steps(&self, here: &mut NamespaceSockets, steps: &[NetworkStep]) -> Vec<Result<(), KernelError>> {
        let mut missing: Vec<&str> = Vec::new();
        let mut one = |step| {
            if let Some(link) = missing.iter().find(|link| NetworkStep::needs_link(step, link)) {
                let cause = io::Error::other(format!("link {link} could not be created"));
                return Err(KernelError::new("configure link", *link, cause));
            }
            let done = self.step(here, step);
            if let (NetworkStep::AddLink(name, _), Err(_)) = (step, &done) {
                missing.push(name);
            }
            done
        };
        steps.iter().map(&mut one).collect()
    }

    /// Creates the WireGuard link. If it cannot be configured, it is deleted again.
    fn create_wireguard(&self, route: &mut Socket, name: &str, link: &Link, port: u16, mtu: u32) -> io::Result<()> {
        self.spaces.run(&Ns::Host, || self.wireguard.create(name, mtu))?;
        self.identify(name, port).and_then(|()| route::set(route, name, link)).inspect_err(|_| {
            // Report the first error.
            let _ = route::delete_link(route, name);
        })
    }

    /// Returns the peers of the WireGuard link. Must run on a thread in its namespace.
    fn peers(&self, name: &str) -> io::Result<FoundPeers> {
        Ok(self.wireguard.peers(name)?.into_iter().map(|(key, addresses)| ((name.to_owned(), key), addresses)).collect())
    }

    /// Sets the key and the port of the WireGuard link.
    fn identify(&self, name: &str, port: u16) -> io::Result<()> {
        self.port.store(port, Ordering::Relaxed);
        self.spaces.run(&Ns::Host, || self.wireguard.identify(name, port))
    }

    /// Returns the sockets of a namespace.
    fn session(&self, ns: &Ns) -> io::Result<Arc<Mutex<NamespaceSockets>>> {
        if let Some(known) = lock(&self.sessions).get(ns) {
            return Ok(known.clone());
        }
        let own = self.spaces.file(ns)?;
        let open = || Ok((Socket::open(SockProtocol::NetlinkRoute)?, Socket::open(SockProtocol::NetlinkNetFilter)?));
        let (route, nft) = self.spaces.run(ns, open)?;
        let made = Arc::new(Mutex::new(NamespaceSockets { route, nft, own, changes: None }));
        // An open socket keeps its namespace alive. For namespaces with other names, which the engine does not manage,
        // it is not kept.
        if !matches!(ns, Ns::Named(_)) {
            let mut sessions = lock(&self.sessions);
            if sessions.len() >= SESSIONS {
                sessions.pop_last();
            }
            sessions.insert(ns.clone(), made.clone());
        }
        Ok(made)
    }

    /// Returns true if the kernel has reported a change since the last call, and on the first call.
    fn has_changed(&self, ns: &Ns) -> io::Result<bool> {
        let session = self.session(ns)?;
        let here = &mut *lock(&session);
        let changes = match &mut here.changes {
            Some(changes) => changes,
            none => none.insert(self.spaces.run(ns, NamespaceWatch::open)?),
        };
        changes.any(&mut here.nft)
    }

    fn step(&self, here: &mut NamespaceSockets, step: &NetworkStep) -> Result<(), KernelError> {
        let (operation, object, result) = self.do_step(here, step);
        result.map_err(|e| KernelError::new(operation, object, e))
    }

    fn do_step(&self, here: &mut NamespaceSockets, step: &NetworkStep) -> (&'static str, String, io::Result<()>) {
        let route = &mut here.route;
        match step {
            NetworkStep::DelTable(family, name) => {
                // The table is created first, so that deleting it cannot fail because it is missing.
                let ops = [NftOp::NewTable { shared: false }, NftOp::DelTable];
                ("delete table", name.clone(), nft::apply(&mut here.nft, *family, name, &ops))
            }
            NetworkStep::DelRule(rule) => ("delete rule", format!("{rule:?}"), route::rule(route, rule, false)),
            NetworkStep::DelRoute(r) => ("delete route", format!("{} dev {}", r.dest, r.dev), route::route(route, r, false)),
            NetworkStep::DelFdb(dev, mac, entry) => {
                ("delete forwarding entry", format!("{mac} dev {dev}"), route::fdb(route, dev, *mac, *entry, false))
            }
            NetworkStep::DelNeighbour(dev, addr) => {
                ("delete neighbour", format!("{addr} dev {dev}"), route::neighbour(route, dev, *addr, None))
            }
            NetworkStep::DelAddress(a) => {
                ("delete address", format!("{} dev {}", a.net, a.dev), route::address(route, a, false))
            }
            NetworkStep::DelLink(name) => ("delete link", name.clone(), route::delete_link(route, name)),
            NetworkStep::Forget(name) => ("forget link", name.clone(), Ok(())),
            NetworkStep::AddLink(name, link) => {
                let peer = match &link.kind {
                    LinkKind::Veth { peer_ns, .. } => self.spaces.file(peer_ns).map(Some),
                    _ => Ok(None),
                };
                if let (LinkKind::WireGuard { port }, mtu) = (&link.kind, link.mtu.unwrap_or(1420)) {
                    return ("create link", name.clone(), self.create_wireguard(route, name, link, *port, mtu));
                }
                let outside = if let LinkKind::Child { ns, .. } = &link.kind { ns } else { &Ns::Host };
                let outside = || self.spaces.run(outside, || Socket::open(SockProtocol::NetlinkRoute));
                let made = peer.and_then(|peer| {
                    route::create(route, outside, &here.own, peer.as_ref(), name, link, self.instance().group())?;
                    route::set(route, name, link).inspect_err(|_| {
                        // A partially configured link would block the next attempt. Report the first error.
                        if link.kind != LinkKind::Given {
                            let _ = route::delete_link(route, name);
                        }
                    })
                });
                ("create link", name.clone(), made)
            }
            NetworkStep::SetLink(name, link) => {
                let set = match link.kind {
                    LinkKind::WireGuard { port } => self.identify(name, port),
                    _ => Ok(()),
                };
                ("set link", name.clone(), set.and_then(|()| route::set(route, name, link)))
            }
            NetworkStep::Sysctl(key, value) => ("set sysctl", format!("{key}={value}"), sysctl(key, value)),
            NetworkStep::AddAddress(a) => ("add address", format!("{} dev {}", a.net, a.dev), route::address(route, a, true)),
            NetworkStep::SetNeighbour(dev, addr, mac) => {
                ("set neighbour", format!("{addr} dev {dev}"), route::neighbour(route, dev, *addr, Some(*mac)))
            }
            NetworkStep::SetFdb(dev, mac, entry) => {
                ("set forwarding entry", format!("{mac} dev {dev}"), route::fdb(route, dev, *mac, *entry, true))
            }
            NetworkStep::SetPeer(dev, key, peer) => {
                let port = self.port.load(Ordering::Relaxed);
                let set = self.spaces.run(&Ns::Host, || self.wireguard.set_peer(dev, *key, peer, port));
                ("set peer", format!("{:?} dev {dev}", peer.addresses), set)
            }
            NetworkStep::DelPeer(dev, key) => {
                let gone = self.spaces.run(&Ns::Host, || self.wireguard.delete_peer(dev, *key));
                ("delete peer", format!("{key} dev {dev}"), gone)
            }
            NetworkStep::AddRoute(r) => ("add route", format!("{} dev {}", r.dest, r.dev), route::route(route, r, true)),
            NetworkStep::AddRule(rule) => ("add rule", format!("{rule:?}"), route::rule(route, rule, true)),
            NetworkStep::Nft(family, name, ops) => {
                ("change table", name.clone(), nft::apply(&mut here.nft, *family, name, ops))
            }
        }
    }
}

/// Connections that wait to be accepted, as in Rust's standard library.
const BACKLOG: i32 = 128;

/// Binds a non-blocking socket. An IPv6 socket receives no IPv4 packets, so each family can have its own.
fn bound(addr: SocketAddr, kind: SocketType) -> io::Result<OwnedFd> {
    let family = if addr.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    let socket = socket_with(family, kind, SocketFlags::CLOEXEC | SocketFlags::NONBLOCK, None)?;
    if addr.is_ipv6() {
        sockopt::set_ipv6_v6only(&socket, true)?;
    }
    if kind == SocketType::STREAM {
        // Connections of a previous listener may still be closing.
        sockopt::set_socket_reuseaddr(&socket, true)?;
    }
    bind(&socket, &addr)?;
    Ok(socket)
}

/// Sockets of one namespace.
#[derive(Debug)]
struct NamespaceSockets {
    route: Socket,
    nft: Socket,
    own: File,
    /// Set once the namespace is checked for changes.
    changes: Option<NamespaceWatch>,
}

/// Writes a file in `/proc/sys`, as the calling thread's namespace shows it. Missing files are skipped.
fn sysctl(key: &str, value: &str) -> io::Result<()> {
    if key == FORWARD_IPV6 && value == "1" {
        keep_advertised_routes();
    }
    match fs::write(format!("/proc/sys/{key}"), value) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

/// Sysctl that turns the host into an IPv6 router.
const FORWARD_IPV6: &str = "net/ipv6/conf/all/forwarding";

/// Keeps the routes that IPv6 routers advertise. A host that forwards packets ignores router advertisements, and the
/// kernel deletes the default routes that came from them, unless `accept_ra` of the link is 2. So links that have
/// accepted advertisements are set to 2. Links of containers accept none, because the same plan sets them to 0.
/// Settings that cannot be read or written are skipped.
fn keep_advertised_routes() {
    let read = |path: &Path| fs::read_to_string(path).ok().map(|text| text.trim().to_owned());
    let dir = Path::new("/proc/sys/net/ipv6/conf");
    for link in fs::read_dir(dir).into_iter().flatten().flatten() {
        let path = link.path();
        // "default" applies to future links, including those of containers. "all" has no effect on this setting.
        if matches!(link.file_name().to_str(), Some("all" | "default" | "lo")) {
            continue;
        }
        let takes = read(&path.join("accept_ra")).as_deref() == Some("1");
        if takes && read(&path.join("forwarding")).as_deref() == Some("0") {
            let _ = fs::write(path.join("accept_ra"), "2");
        }
    }
}

impl NetHost for LinuxNet {
    fn claim(&self) -> Result<Instance, KernelError> {
        let failed = |e| KernelError::new("claim", "names for the network's links", e);
        if self.claim.get().is_none() {
            let has_containers = self.spaces.list()?.iter().any(|ns| self.spaces.is_pinned(ns));
            let made = self.spaces.run(&Ns::Host, || claim::claim(&self.record, has_containers)).map_err(failed)?;
            // Only the network manager claims an instance, and only once.
            let _ = self.claim.set(made);
        }
        Ok(self.instance())
    }

    fn create_ns(&self, ns: &Ns) -> Result<(), KernelError> {
        // Cached sockets belong to an earlier namespace of the same name.
        if self.spaces.create(ns)? {
            lock(&self.sessions).remove(ns);
        }
        Ok(())
    }

    fn create_owned_ns(&self, ns: &Ns, ids: IdRange) -> Result<(), KernelError> {
        // A namespace of an earlier run has another owner.
        self.delete_ns(ns)?;
        self.spaces.create_owned(ns, ids)
    }

    fn delete_ns(&self, ns: &Ns) -> Result<(), KernelError> {
        if let Some(session) = lock(&self.sessions).remove(ns) {
            self.leaving.close(session);
        }
        self.spaces.delete(ns)
    }

    fn abandon_link(&self, ns: &Ns, name: &str) -> Result<(), KernelError> {
        let abandoned = self.session(ns).and_then(|session| {
            route::abandon(&mut lock(&session).route, name)?;
            self.leaving.watch(&session, name);
            Ok(())
        });
        abandoned.map_err(|e| KernelError::new("disconnect link", name, e))
    }

    fn list_ns(&self) -> Result<Vec<Ns>, KernelError> {
        self.spaces.list()
    }

    fn ns_path(&self, ns: &Ns) -> PathBuf {
        self.spaces.path(ns)
    }

    fn found(&self, ns: &Ns) -> Result<FoundObjects, KernelError> {
        let found = self.spaces.run(ns, || {
            let instance = self.instance();
            let mut found = dump::found(&mut Socket::open(SockProtocol::NetlinkRoute)?, instance)?;
            if found.links.contains_key(&instance.tunnel()) {
                // A link that does not answer is configured again.
                found.wireguard = self.peers(&instance.tunnel()).unwrap_or_default();
            }
            Ok(found)
        });
        found.map_err(|e| KernelError::new("list links of", ns.to_string(), e))
    }

    fn wireguard_key(&self) -> Result<PublicKey, KernelError> {
        self.wireguard.public().map_err(|e| KernelError::new("make", "this host's key for encrypted networks", e))
    }

    fn apply(&self, ns: &Ns, steps: &[NetworkStep]) -> Vec<Result<(), KernelError>> {
        self.steps(ns, steps).unwrap_or_else(|e| {
            // No step was tried: all of them failed for the same reason.
            let failed = |_| Err(KernelError::new("enter network namespace", ns.to_string(), copy(&e)));
            steps.iter().map(failed).collect()
        })
    }

    fn udp_socket(&self, ns: &Ns, addr: SocketAddr) -> Result<UdpSocket, KernelError> {
        let made = self.spaces.run(ns, || Ok(UdpSocket::from(bound(addr, SocketType::DGRAM)?)));
        made.map_err(|e| KernelError::new("bind UDP socket", format!("{addr} in {ns}"), e))
    }

    fn move_link(&self, from: (&Ns, &str), to: (&Ns, &str), mac: Option<Mac>) -> Result<(), KernelError> {
        let moved = self.session(from.0).and_then(|session| {
            let target = self.spaces.file(to.0)?;
            route::move_link(&mut lock(&session).route, from.1, &target, to.1, mac)
        });
        moved.map_err(|e| KernelError::new("move link", format!("{} from {} to {}", from.1, from.0, to.0), e))
    }

    fn tcp_listener(&self, ns: &Ns, addr: SocketAddr) -> Result<TcpListener, KernelError> {
        let made = self.spaces.run(ns, || {
            let socket = bound(addr, SocketType::STREAM)?;
            listen(&socket, BACKLOG)?;
            Ok(TcpListener::from(socket))
        });
        made.map_err(|e| KernelError::new("listen on TCP", format!("{addr} in {ns}"), e))
    }

    fn tcp_stream(&self, ns: &Ns, server: SocketAddr, timeout: Duration) -> Result<TcpStream, KernelError> {
        let made = self.spaces.run(ns, || {
            let stream = TcpStream::connect_timeout(&server, timeout)?;
            stream.set_nonblocking(true)?;
            Ok(stream)
        });
        made.map_err(|e| KernelError::new("connect to", format!("{server} from {ns}"), e))
    }

    fn try_sctp(&self, ns: &Ns, addr: SocketAddr) -> Result<(), KernelError> {
        let tried = self.spaces.run(ns, || {
            let family = if addr.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
            let socket = socket_with(family, SocketType::STREAM, SocketFlags::CLOEXEC, Some(ipproto::SCTP))?;
            Ok(bind(&socket, &addr)?)
        });
        tried.map_err(|e| KernelError::new("bind SCTP socket", format!("{addr} in {ns}"), e))
    }

    fn watch(&self) -> Result<Box<dyn TableWatch>, KernelError> {
        let opened = self.spaces.run(&Ns::Host, || watch::Watch::open(self.transactions.clone()));
        opened.map(|w| Box::new(w) as _).map_err(|e| KernelError::new("watch", "nftables", e))
    }

    fn may_differ(&self, ns: &Ns, desired: &NetnsState, sysctls: bool) -> bool {
        // The kernel does not notify of changes to the peers of a WireGuard link.
        if desired.links.contains_key(&self.instance().tunnel()) {
            return true;
        }
        // An error is reported when the state is read.
        let has_sysctls = || self.spaces.run(ns, || Ok(seen::has_sysctls(&desired.sysctls))).unwrap_or(false);
        self.has_changed(ns).unwrap_or(true) || (sysctls && !has_sysctls())
    }

    fn seen(&self, ns: &Ns, desired: &NetnsState) -> Result<ObservedNetwork, KernelError> {
        let seen = self.spaces.run(ns, || {
            let mut seen = seen::seen(desired, self.instance())?;
            let tunnel = self.instance().tunnel();
            if desired.links.contains_key(&tunnel) && seen.links.contains_key(&tunnel) {
                seen.wireguard = self.peers(&tunnel)?;
            }
            Ok(seen)
        });
        seen.map_err(|e| KernelError::new("look at network namespace", ns.to_string(), e))
    }

    fn counts(&self, family: Family) -> Result<BTreeMap<String, u64>, KernelError> {
        let table = self.instance().table();
        let counted = self.session(&Ns::Host).and_then(|session| decode::counts(&mut lock(&session).nft, family, &table, None));
        counted.map_err(|e| KernelError::new("read counters of table", table, e))
    }

    fn features(&self) -> Features {
        // If the features cannot be detected, they count as missing.
        *self.features.get_or_init(|| features::features().unwrap_or_default())
    }

    fn foreign_chains(&self) -> Result<Vec<ForeignChain>, KernelError> {
        self.spaces.run(&Ns::Host, features::foreign_chains).map_err(|e| KernelError::new("list chains of", "host", e))
    }

    fn trace(&self, packets: &[TracedPacket]) -> Result<Vec<Vec<Obstacle>>, KernelError> {
        self.spaces
            .run(&Ns::Host, || trace::obstacles(packets))
            .map_err(|e| KernelError::new("read the firewall of", "host", e))
    }

    fn connect_docker_user(&self, families: &[Family]) -> Result<bool, KernelError> {
        let connected = self.spaces.run(&Ns::Host, || docker_user::connect(families));
        let added = connected.map_err(|e| KernelError::new("send forwarded packets through the chain", "DOCKER-USER", e))?;
        Ok(!added.is_empty())
    }

    fn user_rules(&self, family: Family) -> Result<Option<String>, KernelError> {
        self.spaces.run(&Ns::Host, || user_rules::list(family)).map_err(|e| KernelError::new("list table", USER_TABLE, e))
    }

    fn restore_user_rules(&self, family: Family, script: &str) -> Result<(), KernelError> {
        let restored = self.spaces.run(&Ns::Host, || user_rules::restore(family, script));
        restored.map_err(|e| KernelError::new("restore table", USER_TABLE, e))
    }

    fn answers(
        &self,
        dev: &str,
        own: (Mac, Ipv4Addr),
        peers: &[(Mac, Ipv4Addr)],
        size: u32,
    ) -> Result<BTreeSet<Ipv4Addr>, KernelError> {
        self.spaces
            .run(&Ns::Host, || arp::probe(dev, own, peers, size))
            .map_err(|e| KernelError::new("send ARP requests on", dev, e))
    }

    fn reaches(&self, ns: &Ns, addr: Ipv4Addr) -> Result<bool, KernelError> {
        self.spaces.run(ns, || Ok(knock::answers(addr))).map_err(|e| KernelError::new("probe from", ns.to_string(), e))
    }

    fn announce(&self, ns: &Ns, dev: &str, mac: Mac, addresses: &[IpAddr]) -> Result<(), KernelError> {
        let sent = self.spaces.run(ns, || announce::announce(dev, mac, addresses));
        sent.map_err(|e| KernelError::new("announce addresses of", format!("{dev} in {ns}"), e))
    }

    fn forget_flows(
        &self,
        ns: &Ns,
        targets: &[FlowTarget],
        lost: &[IpAddr],
        opened: &BTreeSet<(Protocol, u16)>,
    ) -> Result<(), KernelError> {
        let gone = self.session(ns).and_then(|session| conntrack::forget(&mut lock(&session).nft, targets, lost, opened));
        gone.map_err(|e| KernelError::new("forget flows of", ns.to_string(), e))
    }
}

fn copy(error: &io::Error) -> io::Error {
    error.raw_os_error().map_or_else(|| io::Error::new(error.kind(), error.to_string()), io::Error::from_raw_os_error)
}
