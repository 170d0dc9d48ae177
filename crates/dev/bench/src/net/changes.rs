//! Measures the processor time that one change of the data plane costs a host: applying the edits, planning, the kernel, DNS records,
//! storing and the entry. The host is real. The other nodes exist only in its data plane.

use std::net::{Ipv4Addr, Ipv6Addr, UdpSocket};
use std::process::{Child, Command};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike;
use skep_entry::{EntryInput, EntryProcess, Launch};
use skep_netplan::Ns;
use skep_types::dataplane::{
    DataPlane, IngressBackend, IngressPort, IngressView, OverlayEndpoint, Peer, ServiceView, SharedPart,
};
use skep_types::edits::PlaneEdits;
use skep_types::entry::{BackendProtocol, EntryView, Route, Rules};
use skep_types::list::{Keyed, List};
use skep_types::net::{Pairing, V6Range};
use skep_types::spec::Protocol;
use skep_types::sync::lock;
use skep_types::{Ipv4Net, Ipv6Net, NodeId};

use super::testbed::{Done, PORT, Testbed, overlay, underlay};
use super::{PUBLISHED, VIP};

/// Words in the heading of the table.
pub(super) const ROWS: &str = "one change";
/// Tasks on the host, each with its host. They are published, so the host needs all nodes.
const OWN_TASKS: [(u8, u8); 2] = [(11, 1), (12, 1)];
/// Number of measured changes in a cell.
const CHANGES: u32 = 200;
/// Numbers of nodes, of tasks of the changed services, and of other services.
const SIZES: [(u32, u32, u32); 4] = [(100, 10, 0), (10_000, 10, 0), (10_000, 10, 1_000), (10_000, 10_000, 1_000)];
/// Name of the changed services, and their host name.
const WEB: &str = "web";

/// Adds or removes the node, task or service with a number.
type Change = fn(&mut DataPlane, u32, bool);

fn address(first: [u8; 4], n: u32) -> Ipv4Addr {
    Ipv4Addr::from_bits(u32::from_be_bytes(first) + n)
}

fn node(n: u32) -> NodeId {
    NodeId(100 + u128::from(n))
}

fn set<T: Keyed>(list: &mut List<T>, item: T, exists: bool) {
    if exists { list.put(item) } else { list.remove(&item.key()) }
}

fn change_ingress(plane: &mut DataPlane, change: impl FnOnce(&mut IngressView)) {
    plane.ingress = plane.ingress.take().map(|view| view.with(change));
}

fn change_routes(plane: &mut DataPlane, change: impl FnOnce(&mut List<Route>)) {
    plane.entry = plane.entry.take().map(|view| view.with(|view| change(&mut view.routes)));
}

fn backend(range: u8, n: u32) -> IngressBackend {
    IngressBackend { addr: address([10, 255, range, 0], n), node: node(n), task: None }
}

fn route(name: &str, backends: List<IngressBackend>) -> Route {
    let [host, path, service] = [name, "/", name].map(str::to_owned);
    Route {
        host,
        path,
        service,
        port: PORT,
        protocol: BackendProtocol::Http,
        redirects: true,
        rules: Rules::default(),
        backends,
    }
}

fn service(name: &str, vip: Ipv4Addr, backends: List<Ipv4Addr>) -> ServiceView {
    ServiceView { name: name.to_owned(), aliases: Vec::new(), vip: Some(vip), backends, ports: Vec::new() }
}

/// These nodes run no tasks.
fn set_idle_node(plane: &mut DataPlane, n: u32, exists: bool) {
    set_node(plane, 20_000 + n, exists);
}

fn set_node(plane: &mut DataPlane, n: u32, exists: bool) {
    let addr = address([198, 18, 0, 1], n);
    let ingress_addr = address([10, 255, 1, 0], n);
    set(
        &mut plane.peers,
        Peer { node: node(n), addr, ingress_addr, wireguard: None, ipv6: Some(Vec::new()), path: Default::default() },
        exists,
    );
}

fn set_published_task(plane: &mut DataPlane, n: u32, exists: bool) {
    let key = (Protocol::Tcp, PUBLISHED, None);
    change_ingress(plane, |view| view.ports.change(&key, |port| set(&mut port.backends, backend(128, n), exists)));
}

fn set_routed_task(plane: &mut DataPlane, n: u32, exists: bool) {
    let key = (WEB.to_owned(), "/".to_owned());
    change_routes(plane, |routes| routes.change(&key, |route| set(&mut route.backends, backend(170, n), exists)));
}

fn set_overlay_task(plane: &mut DataPlane, n: u32, exists: bool) {
    let (addr, task_name) = (address([10, 0, 128, 0], n), format!("web.{n}.y"));
    plane.networks[0] = plane.networks[0].with(|view| {
        set(
            &mut view.endpoints,
            OverlayEndpoint { addr, node: node(n), task_name, container: None, aliases: Vec::new(), addr6: None },
            exists,
        );
        view.services.change(&WEB.to_owned(), |service| set(&mut service.backends, addr, exists));
    });
}

/// The service has one task, a virtual address, a published port and a host name.
fn set_service(plane: &mut DataPlane, n: u32, exists: bool) {
    let (name, backends) = (format!("s{n}"), List::from([backend(220, n)]));
    let service = service(&name, address([10, 0, 201, 0], n), [address([10, 0, 220, 0], n)].into());
    plane.networks[0] = plane.networks[0].with(|view| set(&mut view.services, service, exists));
    change_routes(plane, |routes| set(routes, route(&name, backends.clone()), exists));
    let published = 10_000 + n as u16;
    let port = IngressPort {
        protocol: Protocol::Tcp,
        published,
        target: PORT,
        backends,
        host_ip: None,
        prefer_local: false,
        counted: false,
    };
    change_ingress(plane, |view| set(&mut view.ports, port, exists));
}

/// Returns a data plane with the host's own tasks. As in a new swarm, the ingress network has IPv6.
fn first_plane(bed: &Testbed) -> Done<DataPlane> {
    let web = service(WEB, VIP, OWN_TASKS.map(|(task, _)| overlay(task)).into());
    let mut plane = bed.plane(1, &OWN_TASKS, &[web], &[(PUBLISHED, OWN_TASKS[0].0)])?;
    plane.entry = Some(SharedPart::new(EntryView { routes: [route(WEB, List::default())].into(), ..EntryView::default() }));
    let six = |last| Ipv6Addr::new(0xfd00, 0xff, 0, 0, 0, 0, 0, last);
    change_ingress(&mut plane, |view| {
        view.subnet = Ipv4Net::new(view.subnet.addr, 16);
        let v6 = V6Range { subnet: Ipv6Net::new(six(0), 64), gateway: six(254) };
        view.pairing = Some(Pairing { v4: view.subnet, gateway: Ipv4Addr::new(10, 255, 0, 254), v6, first: None });
    });
    Ok(plane)
}

/// The measured host.
struct Subject {
    entry: EntryProcess,
    process: Arc<Mutex<Option<Child>>>,
    namespaces: Vec<Ns>,
    plane: DataPlane,
    bed: Testbed,
}

impl Subject {
    async fn start() -> Done<Self> {
        let bed = Testbed::new().await?;
        let process = Arc::<Mutex<Option<Child>>>::default();
        let (started, net) = (Arc::clone(&process), Arc::clone(&bed.host(1)?.net));
        let launch: Launch = Box::new(move |socket, errors| {
            let spawn = || Command::new("/proc/self/exe").args(["entry", "bench", "1"]).stdin(socket).stderr(errors).spawn();
            *lock(&started) = Some(net.run_in(&Ns::Host, spawn)?);
            Ok(())
        });
        let entry = EntryProcess::new(bed.dir.join("entry"), "1".to_owned(), launch);
        Ok(Self { entry, process, namespaces: vec![Ns::Host], plane: first_plane(&bed)?, bed })
    }

    async fn apply(&self) -> Done<()> {
        self.bed
            .host(1)?
            .manager()?
            .set_dataplane(NodeId(1), underlay(1), self.plane.clone())
            .await
            .map_err(|e| e.to_string())?;
        self.entry
            .apply(self.plane.entry.as_deref().map(|view| EntryInput { view: view.clone(), files: Arc::default() }))
            .await;
        let error = self.entry.error().await;
        if error.is_empty() { Ok(()) } else { Err(error) }
    }

    /// Returns the processor time of this process and of the entry, including the kernel's work for them.
    fn processor_time(&self) -> Done<Duration> {
        let entry = lock(&self.process).as_ref().ok_or("the entry does not run")?.id();
        // Its first thread applies the configurations.
        let path = format!("/proc/{entry}/schedstat");
        let text = std::fs::read_to_string(&path).map_err(|e| format!("read {path}: {e}"))?;
        let nanos = text.split(' ').next().unwrap_or_default().parse::<u64>().map_err(|e| format!("read {path}: {e}"))?;
        let own = getrusage(UsageWho::RUSAGE_SELF).map_err(|e| format!("read the processor time: {e}"))?;
        let micros = (own.user_time() + own.system_time()).num_microseconds().unsigned_abs();
        Ok(Duration::from_micros(micros) + Duration::from_nanos(nanos))
    }

    /// Removes and adds some of the first `count` items. Returns the average times of both.
    async fn measure(&mut self, change: Change, count: u32) -> Done<[Duration; 2]> {
        // The kernel would not search its table of connections for a namespace without any.
        for ns in &self.namespaces {
            self.bed.host(1)?.within(ns, || UdpSocket::bind("127.0.0.1:0")?.send_to(b"x", "127.0.0.1:9"))?;
        }
        let mut averages = [Duration::ZERO; 2];
        for n in 0..CHANGES {
            for (exists, average) in [false, true].into_iter().zip(&mut averages) {
                let mut sent = self.plane.clone();
                change(&mut sent, n * 37 % count, exists);
                let message = skep_msgpack::to_vec(&PlaneEdits::between(&self.plane, &sent)).map_err(|e| e.to_string())?;
                let start = self.processor_time()?;
                let edits: PlaneEdits = skep_msgpack::from_slice(&message).map_err(|e| e.to_string())?;
                self.plane = edits.apply(&self.plane, sent.digest()).ok_or("the edits do not fit")?;
                self.apply().await?;
                *average += self.processor_time()?.saturating_sub(start) / CHANGES;
            }
        }
        Ok(averages)
    }

    async fn print_table(&mut self) -> Done<()> {
        self.apply().await?;
        for (task, host) in OWN_TASKS {
            self.namespaces.push(self.bed.task(host, task, false, Vec::new()).await?);
        }
        println!(
            "| Processor time of a host for {ROWS}, added / removed | Node | Published task | Task on an overlay | Task of a host name |"
        );
        println!("|---|---|---|---|---|");
        for (nodes, tasks, services) in SIZES {
            let columns: [(Change, u32); 4] =
                [(set_idle_node, 10), (set_published_task, tasks), (set_overlay_task, tasks), (set_routed_task, tasks)];
            let others: [(Change, u32); 2] = [(set_node, nodes), (set_service, services)];
            for (change, count) in others.into_iter().chain(columns) {
                (0..count).for_each(|n| change(&mut self.plane, n, true));
            }
            self.apply().await?;
            print!("| {nodes} nodes, services of {tasks} tasks, {services} others |");
            for (change, count) in columns {
                let [removed, added] = self.measure(change, count).await?.map(|time| time.as_secs_f64() * 1e3);
                print!(" {added:.2} / {removed:.2} ms |");
            }
            println!();
        }
        println!();
        Ok(())
    }
}

/// Prints a table.
pub(super) async fn bench() -> Done<()> {
    let mut subject = Subject::start().await?;
    let result = subject.print_table().await;
    subject.entry.apply(None).await;
    result
}
