//! A container that gets the address, name and ports of an earlier one has them for itself. Each kind of network is tried with each end of
//! a container, while the network namespaces of all earlier containers live on, as they do for some time on a busy host.

use std::fs::File;
use std::net::{Ipv4Addr, Ipv6Addr, UdpSocket};
use std::os::fd::AsFd;
use std::time::Duration;

use skep_e2e::testbed::Testbed;
use skep_e2e::{that, wait, web};
use skep_playground::demo::DEMO_PORT;
use skep_playground::lan::netns_path;
use skep_testkit::images;

use crate::swarm::needs;

const PUBLISHED: u16 = 9000;
/// Datagrams that may be lost on the way to a new container, as after any change of a network.
const MAX_LOST: usize = 10;
/// Lists the objects of a host's network that a container can cause. The kernel marks the route of an empty bridge as `linkdown` up to a
/// second late.
const OBJECTS: &str = "ip -o link | cut -d: -f2; ip -4 route | sed s/.linkdown//; bridge fdb | grep -v self; nft -s list ruleset; ss -Hltun | sort";

/// The end of a container's time on a network.
#[derive(Debug, Clone, Copy, PartialEq)]
enum End {
    Remove,
    /// With `--rm`.
    Exit,
    Stop,
    Disconnect,
    /// With `--rm`, while the daemon does not run.
    ExitUnseen,
}

/// A network with a container `peer` on the manager.
struct Network<'a> {
    name: &'a str,
    /// Options of `network create`. The default bridge has none, nor names, nor a choice of addresses.
    options: Option<&'a str>,
    addresses: &'a [&'a str],
    /// The containers take turns on these hosts.
    hosts: &'a [&'a str],
    has_ports: bool,
}

/// Runs a function in a network namespace.
fn within<T: Send>(namespace: &File, run: impl FnOnce() -> T + Send) -> T {
    let enter = || {
        rustix::thread::move_into_link_name_space(namespace.as_fd(), None).expect("a network namespace");
        run()
    };
    std::thread::scope(|scope| scope.spawn(enter).join()).expect("no panic")
}

fn pid(bed: &Testbed, host: &str, container: &str) -> String {
    bed.api(host, "GET", &format!("/containers/{container}/json"), None).expect("it exists")["State"]["Pid"].to_string()
}

fn namespace(bed: &Testbed, host: &str, container: &str) -> File {
    File::open(format!("/proc/{}/ns/net", pid(bed, host, container))).expect("it runs")
}

/// A client that keeps its UDP port, so that the kernels know its flow from earlier containers.
struct Visitor<'a> {
    namespace: &'a File,
    target: (String, u16),
    flow: UdpSocket,
}

impl<'a> Visitor<'a> {
    fn new(namespace: &'a File, address: &str, port: u16) -> Self {
        let any = if address.contains(':') { Ipv6Addr::UNSPECIFIED.to_string() } else { Ipv4Addr::UNSPECIFIED.to_string() };
        let flow = within(namespace, || UdpSocket::bind((any, 0))).expect("a free port");
        flow.connect((address, port)).expect("a route");
        flow.set_read_timeout(Some(Duration::from_millis(500))).expect("set");
        Self { namespace, target: (address.to_owned(), port), flow }
    }

    /// Returns the host names in the answers over TCP and UDP. A refusal is not repeated.
    fn ask(&self) -> [Result<String, String>; 2] {
        let exchange = || {
            let mut buffer = [0; 4096];
            let length = self.flow.send(b"?").and_then(|_| self.flow.recv(&mut buffer))?;
            std::io::Result::Ok(String::from_utf8_lossy(&buffer[..length]).into_owned())
        };
        let is_lost = |answer: &std::io::Result<_>| matches!(answer, Err(e) if e.kind() == std::io::ErrorKind::WouldBlock);
        let tcp = within(self.namespace, || web::get(&self.target.0, self.target.1));
        let udp = std::iter::repeat_with(exchange).take(MAX_LOST).find(|answer| !is_lost(answer));
        let udp = udp.map_or(Err("no answer".to_owned()), |answer| answer.map_err(|e| e.to_string()));
        [tcp, udp].map(|page| page.map(|page| web::field(&page, "Hostname")))
    }
}

impl End {
    fn apply(self, bed: &Testbed, host: &str, network: &str, container: &str) {
        match self {
            Self::Remove => _ = bed.d(host, &format!("rm -f {container}")).ok(),
            Self::Exit => _ = bed.d(host, &format!("kill {container}")).ok(),
            Self::Stop => _ = bed.d(host, &format!("stop -t 0 {container}")).ok(),
            Self::Disconnect => _ = bed.d(host, &format!("network disconnect {network} {container}")).ok(),
            Self::ExitUnseen => {
                let pid = pid(bed, host, container);
                bed.kill_daemon(host);
                let _ = bed.sh(host, &format!("kill -KILL {pid}")).ok();
                bed.start_daemon(host);
            }
        }
        if matches!(self, Self::Exit | Self::ExitUnseen) {
            wait("the removal", || {
                that(bed.api(host, "GET", &format!("/containers/{container}/json"), None).is_err(), "it exists")
            });
        }
    }
}

impl Network<'_> {
    /// Starts a container, and returns its namespace when its server listens.
    fn start(&self, bed: &Testbed, host: &str, name: &str, end: End) -> File {
        let mut line = format!("run -d --name {name} --hostname {name} --network {}", self.name);
        if self.options.is_some() {
            line += " --network-alias web";
            line.extend(self.addresses.iter().zip([" --ip ", " --ip6 "]).map(|(address, flag)| flag.to_owned() + address));
        }
        if self.has_ports {
            line.extend(["tcp", "udp"].map(|protocol| format!(" -p {PUBLISHED}:{DEMO_PORT}/{protocol}")));
        }
        line += if matches!(end, End::Exit | End::ExitUnseen) { " --rm ws:1.0" } else { " ws:1.0" };
        let mut run = bed.d(host, &line);
        if run.code != 0 && self.options.is_some_and(|options| options.contains("overlay")) {
            // The managers release an address after its container has gone.
            run = wait(&line, || {
                let _ = bed.d(host, &format!("rm -f {name}"));
                let run = bed.d(host, &line);
                that(run.code == 0, &run.err).map(|()| run)
            });
        }
        let _ = run.ok();
        let own = namespace(bed, host, name);
        wait("its server", || within(&own, || web::get("127.0.0.1", DEMO_PORT)));
        own
    }

    /// Returns the wrong answers.
    fn try_each_end(&self, bed: &Testbed) -> Vec<String> {
        let network = self.name;
        if let Some(options) = self.options {
            let _ = bed.d("manager", &format!("network create {options} {network}")).ok();
        }
        let _ = bed.d("manager", &format!("run -d --name peer --network {network} busybox sleep 9999")).ok();
        let peer = namespace(bed, "manager", "peer");
        let [manager, outside] =
            ["manager", "worker1"].map(|host| File::open(netns_path(&bed.playground.place, host)).expect("a host"));
        let mut visitors: Vec<Visitor<'_>> =
            self.addresses.iter().map(|address| Visitor::new(&peer, address, DEMO_PORT)).collect();
        if self.has_ports {
            let address = bed.address("manager");
            let ways = [(&outside, address.as_str()), (&manager, "127.0.0.1"), (&peer, &address)];
            visitors.extend(ways.map(|(from, address)| Visitor::new(from, address, PUBLISHED)));
        }
        let (mut wrong, mut earlier, mut before) = (Vec::new(), Vec::new(), None);
        let ends = [End::Remove, End::Exit, End::Stop, End::Disconnect, End::ExitUnseen, End::Remove];
        for (number, (end, host)) in ends.into_iter().zip(self.hosts.iter().cycle()).enumerate() {
            let name = format!("{network}{number}");
            earlier.push((host, name.clone(), self.start(bed, host, &name, end)));
            for (number, visitor) in visitors.iter().enumerate() {
                let answers = visitor.ask();
                if answers.iter().any(|answer| answer.as_ref() != Ok(&name)) {
                    wrong.push(format!("{name} after {before:?}, visitor {number} of {:?}: {answers:?}", visitor.target));
                }
            }
            if self.options.is_some() {
                wait("only this container under the name", || {
                    let found = bed.d("manager", "exec peer nslookup -type=a web.").out;
                    that(found.matches(self.addresses[0]).count() == 1, found)
                });
            }
            end.apply(bed, host, network, &name);
            before = Some(end);
        }
        for (host, name, _namespace) in &earlier {
            let _ = bed.d(host, &format!("rm -f {name}"));
        }
        let _ = bed.d("manager", "rm -f peer").ok();
        if self.options.is_some() {
            bed.await_text("manager", &format!("docker network rm {network} >/dev/null && echo removed"), "removed");
        }
        wrong
    }
}

/// Tries some networks, and checks that the hosts are afterwards as they were.
fn check(networks: &[Network<'_>]) {
    let Some(busybox) = images::busybox() else { return skep_testkit::skip("needs the static busybox") };
    let bed = Testbed::swarm(2, 1);
    bed.load(images::archive(&busybox, "busybox:latest"));
    bed.load_demo("ws:1.0", "1.0");
    let objects = || {
        ["manager", "worker1"].map(|host| {
            let namespace = netns_path(&bed.playground.place, host);
            bed.sh(host, &format!("nsenter --net={} sh -c '{OBJECTS}'", namespace.display())).ok()
        })
    };
    let before = objects();
    let wrong: Vec<String> = networks.iter().flat_map(|network| network.try_each_end(&bed)).collect();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    wait("hosts without leftovers", || {
        let after = objects();
        let added = |(before, after): (&String, &String)| {
            after.lines().filter(|line| !before.lines().any(|old| old == *line)).map(str::to_owned).collect::<Vec<_>>()
        };
        let left: Vec<String> = before.iter().zip(&after).flat_map(added).collect();
        that(left.is_empty(), left.join("\n"))
    });
}

#[test]
fn successor_on_a_network_of_one_host_answers_alone() {
    needs!();
    let network = |name, options, addresses, has_ports| Network { name, options, addresses, hosts: &["manager"], has_ports };
    check(&[
        network("bridge", None, &["172.17.0.3"], true),
        network("own", Some("--subnet 10.61.0.0/24"), &["10.61.0.9"], true),
        network("dual", Some("--ipv6 --subnet 10.62.0.0/24 --subnet fd00:62::/64"), &["10.62.0.9", "fd00:62::9"], true),
        network("macvlan", Some("-d macvlan -o parent=eth0 --subnet 10.63.0.0/24"), &["10.63.0.9"], false),
    ]);
}

#[test]
fn successor_on_an_overlay_network_answers_alone() {
    needs!();
    let network = |name, options, addresses, hosts: &'static [&str]| Network {
        name,
        options: Some(options),
        addresses,
        hosts,
        has_ports: hosts == ["manager"],
    };
    check(&[
        network("near", "-d overlay --attachable --subnet 10.65.0.0/24", &["10.65.0.9"], &["manager"]),
        network("far", "-d overlay --attachable --subnet 10.66.0.0/24", &["10.66.0.9"], &["worker1"]),
        network("both", "-d overlay --attachable --subnet 10.67.0.0/24", &["10.67.0.9"], &["manager", "worker1"]),
    ]);
}

#[test]
fn published_port_follows_its_container_from_network_to_network() {
    needs!();
    let bed = Testbed::swarm(1, 1);
    bed.load_demo("ws:1.0", "1.0");
    let d = |line: &str| bed.d("manager", line);
    let run = |name: &str, options: &str| d(&format!("run -d --name {name} --hostname {name} {options} ws:1.0")).ok();
    let publish = format!("-p {PUBLISHED}:{DEMO_PORT}/tcp -p {PUBLISHED}:{DEMO_PORT}/udp");
    let host = File::open(netns_path(&bed.playground.place, "manager")).expect("a host");
    // The kernel translates the first address, and the daemon forwards the second one.
    let visitors = ["127.0.0.1", "::1"].map(|address| Visitor::new(&host, address, PUBLISHED));
    let assert_answers = |name: &str| {
        let own = namespace(&bed, "manager", name);
        wait("its server", || within(&own, || web::get("127.0.0.1", DEMO_PORT)));
        for visitor in &visitors {
            assert_eq!(visitor.ask(), [Ok(name.to_owned()), Ok(name.to_owned())], "{:?}", visitor.target);
        }
    };
    let _ = d("network create other").ok();
    run("first", &publish);
    assert_answers("first");
    let _ = d("network connect other first").ok();
    let _ = d("network disconnect bridge first").ok();
    run("private", "--network bridge");
    assert_answers("first");

    let _ = d("network disconnect other first").ok();
    assert_eq!(d("port first").ok(), "");
    run("second", &publish);
    assert_answers("second");
    d("network connect bridge first").fails("port is already allocated");
    let _ = d("rm -f second").ok();
    let _ = d("network connect bridge first").ok();
    assert_answers("first");

    let kinds =
        [("wide", "-d overlay --attachable"), ("shut", "--internal"), ("wideshut", "-d overlay --attachable --internal")];
    for (name, options) in kinds {
        let _ = d(&format!("network create {options} {name}")).ok();
    }
    // Each kind of network follows each other one.
    let way = "bridge wide shut wideshut bridge shut wide wideshut wide bridge wideshut shut bridge";
    for (from, to) in way.split(' ').zip(way.split(' ').skip(1)) {
        let _ = d(&format!("network connect {to} first")).ok();
        let _ = d(&format!("network disconnect {from} first")).ok();
        if to.ends_with("shut") {
            assert_eq!(d("port first").ok(), "", "from {from} to {to}");
            assert!(within(&host, || web::get("::1", PUBLISHED)).is_err(), "from {from} to {to}");
        } else {
            assert_answers("first");
        }
        let routes = std::fs::read_to_string(format!("/proc/{}/net/route", pid(&bed, "manager", "first"))).expect("it runs");
        let has_default = routes.lines().any(|route| route.split('\t').nth(1) == Some("00000000"));
        assert_eq!(has_default, !to.ends_with("shut"), "from {from} to {to}: {routes}");
    }
}
