//! Networks of one host and of a swarm with a single node, with the `docker` client: configured default bridge, gateway modes,
//! address families, options of interfaces, several subnets. Each network can be created again from its `inspect` output.

use serde_json::{Value, json};
use skep_e2e::plugin::Plugin;
use skep_e2e::testbed::Testbed;
use skep_e2e::{that, wait, web};
use skep_playground::lan::netns_path;

/// Returns the `inspect` output without the fields that differ for each new network.
fn settings(bed: &Testbed, name: &str) -> Value {
    let mut shown = bed.api("manager", "GET", &format!("/networks/{name}"), None).expect("the network exists");
    for changing in ["Id", "Created", "Containers", "Status", "Peers"] {
        shown.as_object_mut().expect("an object").remove(changing);
    }
    shown
}

/// Removes a network and creates it again from its `inspect` output.
fn create_again(bed: &Testbed, name: &str) {
    let shown = settings(bed, name);
    let gone = bed.d("manager", &format!("network rm {name}"));
    assert_eq!(gone.code, 0, "{}", gone.err);
    let created = bed.api("manager", "POST", "/networks/create", Some(&shown));
    assert!(created.is_ok(), "{created:?} from {shown}");
    assert_eq!(settings(bed, name), shown);
}

#[test]
fn options_of_networks_and_interfaces_take_effect() {
    if let Some(why) = skep_e2e::missing() {
        return skep_testkit::skip(why);
    }
    let Some(busybox) = skep_testkit::images::busybox() else { return skep_testkit::skip("needs the static busybox") };
    let flags = ["--bip=10.231.0.1/24", "--fixed-cidr=10.231.0.64/26", "--default-address-pool=base=10.230.0.0/16,size=26"];
    let bed = Testbed::bare(1, &flags.map(str::to_owned));
    bed.load(skep_testkit::images::archive(&busybox, "busybox:latest"));
    let d = |args: &str| bed.d("manager", args);
    let inside = |options: &str, script: &str| {
        let options: Vec<&str> = options.split(' ').collect();
        bed.docker("manager", &[&["run", "--rm"], &options[..], &["busybox", "sh", "-c", script]].concat()).ok()
    };
    const SHOW: &str = "ip -o addr show eth0 | awk '{print $4}'; ip route | grep default";

    // The daemon's flags configure the default bridge and new networks.
    assert_eq!(inside("--network bridge", SHOW), "10.231.0.64/24\ndefault via 10.231.0.1 dev eth0");
    let _ = d("network create usual").ok();
    let subnet =
        |name: &str| d(&format!("network inspect -f {{{{range.IPAM.Config}}}}{{{{.Subnet}}}},{{{{end}}}} {name}")).ok();
    assert_eq!(subnet("usual"), "10.230.0.0/26,");

    // Address families, ranges, and networks without addresses.
    let six = "--ipv4=false --ipv6 --subnet fd00:66::/64 --ip-range fd00:66::700/120 --gateway fd00:66::9 --aux-address nas=fd00:66::700";
    let _ = d(&format!("network create {six} six")).ok();
    let found = inside(
        "--network six",
        "ip -o addr show eth0 scope global | awk '{print $4}'; ip -6 route | grep default | cut -d' ' -f3",
    );
    assert_eq!(found, "fd00:66::701/64\nfd00:66::9");
    let _ = d("network create --ipam-driver null --ipam-opt a=b bare").ok();
    assert_eq!(inside("--network bare", "ip -o addr show eth0; ls /sys/class/net | grep eth"), "eth0");

    // Gateway modes and further options of bridges.
    let modes =
        "-o com.docker.network.bridge.gateway_mode_ipv4=routed -o com.docker.network.bridge.gateway_mode_ipv6=nat-unprotected";
    let _ = d(&format!("network create --ipv6 {modes} -o com.docker.network.bridge.name=br-routed routed")).ok();
    let _ = d("run -d --name open --network routed -p 80 busybox sleep 100000").ok();
    let ports = d("port open").ok();
    assert!(ports.starts_with("80/tcp -> 0.0.0.0:\n80/tcp -> [::]:"), "a routed port has no port of the host: {ports}");
    let isolated = "--internal -o com.docker.network.bridge.gateway_mode_ipv4=isolated";
    let _ = d(&format!("network create {isolated} -o com.docker.network.container_iface_prefix=lan alone")).ok();
    assert_eq!(inside("--network alone", "ls /sys/class/net | grep lan; ip route | grep -c default || true"), "lan0\n0");

    // Options of single interfaces.
    let _ = d("network create --subnet 10.232.0.0/24 second").ok();
    let named = "driver-opt=com.docker.network.endpoint.ifname=first0,driver-opt=com.docker.network.endpoint.sysctls=net.ipv4.conf.IFNAME.log_martians=1";
    let options = format!("--network name=usual,{named} --network name=second,gw-priority=1,mac-address=02:42:00:00:00:77");
    let script =
        "cat /proc/sys/net/ipv4/conf/first0/log_martians /sys/class/net/eth*/address; ip route | grep default | cut -d' ' -f3";
    assert_eq!(inside(&options, script), "1\n02:42:00:00:00:77\n10.232.0.1");
    let options = "--network usual --link-local-ip 169.254.7.7 --mac-address 02:42:00:00:00:78";
    let script = "ip -o -4 addr show eth0 | awk '{print $4}' | sort; cat /sys/class/net/eth0/address";
    assert_eq!(inside(options, script), "10.230.0.2/26\n169.254.7.7/16\n02:42:00:00:00:78");

    let status = bed.api("manager", "GET", "/networks/second", None).expect("exists")["Status"].clone();
    assert_eq!(status, json!({"IPAM": {"Subnets": {"10.232.0.0/24": {"IPsInUse": 3, "DynamicIPsAvailable": 253}}}}));
    let _ = d("rm -f open").ok();
    for name in ["usual", "six", "bare", "routed", "alone", "second"] {
        create_again(&bed, name);
    }

    for (options, error) in [
        ("--subnet 10.1.0.0/24 --subnet 10.2.0.0/24", "bridge"),
        ("--subnet 10.1.0.7/24", "invalid subnet 10.1.0.7/24: it should be 10.1.0.0/24"),
        ("--subnet 10.1.0.0/24 --gateway 10.2.0.1", "no matching subnet for gateway"),
        ("--ipv4=false", "IPv4 or IPv6 must be enabled"),
        ("--ipv4=false --ipv6 --subnet 10.1.0.0/24", "IPv4"),
        ("-o com.docker.network.bridge.gateway_mode_ipv4=isolated", "can only be used for an internal network"),
        ("-o com.docker.network.bridge.gateway_mode_ipv4=open", "unknown gateway mode open"),
        ("-o com.docker.network.host_ipv4=here", "com.docker.network.host_ipv4"),
    ] {
        d(&format!("network create {options} x")).fails(error);
    }
    for (options, error) in [
        ("--network name=usual,driver-opt=com.docker.network.endpoint.ifname=lo", "invalid interface name"),
        ("--network usual --mac-address 02:42", "02:42"),
    ] {
        let run = d(&format!("run --rm {options} busybox true"));
        assert!(run.code == 125 && run.err.contains(error), "{options}: {} {}", run.code, run.err);
    }

    of_plugins(&bed);
    of_a_swarm(&bed);

    // Without rules in the kernel, the daemon itself forwards connections to published ports.
    let _ = d("network rm usual six bare routed alone second").ok();
    bed.stop_daemon("manager");
    let settings = r#"{"iptables": false, "ip6tables": false}"#;
    std::fs::write(bed.playground.place.run.join("daemon.json"), settings).expect("written");
    bed.start_daemon("manager");
    let serve = "echo page > /tmp/index.html; exec httpd -f -p 80 -h /tmp";
    let _ = bed.docker("manager", &["run", "-d", "--name", "web", "-p", "8080:80", "busybox", "sh", "-c", serve]).ok();
    wait("the page through the daemon", || web::get(&bed.address("manager"), 8080));
}

/// Networks whose driver and addresses come from a plugin.
fn of_plugins(bed: &Testbed) {
    let d = |args: &str| bed.d("manager", args);
    let place = &bed.playground.place;
    let name = format!("net-{}", place.name);
    let plugin = Plugin::start(&name, &place.run.join("volumes"));
    plugin.state().netns = netns_path(place, "manager");
    let _ = d(&format!("network create -d {name} --ipam-driver {name} --ipam-opt a=b -o c=d plugged")).ok();
    let created = plugin.asked("NetworkDriver.CreateNetwork");
    assert_eq!(created[0]["Options"]["com.docker.network.generic"], json!({"c": "d"}));
    assert_eq!(created[0]["IPv4Data"][0]["Pool"], "10.88.0.0/24");
    let script = "ip -o -4 addr show plug0 | awk '{print $4}'; cat /sys/class/net/plug0/address; ip route | grep -c 10.99";
    let run = bed.docker("manager", &["run", "--rm", "--network", "plugged", "busybox", "sh", "-c", script]);
    assert_eq!(run.ok(), "10.88.0.102/24\n02:42:00:00:77:01\n1");
    let _ = d("run -d --name joins busybox sleep 100000").ok();
    let _ = d("network connect --ip 10.88.0.7 plugged joins").ok();
    assert!(d("exec joins ip -o -4 addr show plug0").ok().contains(" 10.88.0.7/24 "));
    let _ = d("network disconnect plugged joins").ok();
    let _ = d("rm -f joins").ok();
    let _ = d("network rm plugged").ok();
    // An IPAM plugin with a built-in driver.
    let _ = d(&format!("network create --ipam-driver {name} mixed")).ok();
    assert!(d("run --rm --network mixed busybox ip -o -4 addr show eth0").ok().contains(" 10.88.0."));
    let _ = d("network rm mixed").ok();
    let count = |call: &str| plugin.asked(call).len();
    assert_eq!((count("NetworkDriver.DeleteEndpoint"), count("NetworkDriver.DeleteNetwork")), (2, 1));
    assert_eq!((count("IpamDriver.RequestAddress"), count("IpamDriver.ReleaseAddress")), (5, 5));

    // The gateway of the request has priority over the plugin's. Everything is released, also after a failure.
    let own = "--ipam-opt gateway=10.88.0.254/24 --subnet 10.88.0.0/24 --gateway 10.88.0.9 --aux-address nas=10.88.0.5";
    let create = format!("network create --ipam-driver {name} {own} --ipv6 dual");
    let held = || plugin.state().held.iter().cloned().collect::<Vec<_>>();
    plugin.state().exhausted = Some("six".to_owned());
    d(&create).fails("no free address");
    assert_eq!(held(), [""; 0]);
    plugin.state().exhausted = None;
    let _ = d(&create).ok();
    assert!(d("network inspect dual").ok().contains("\"Gateway\": \"10.88.0.9\""));
    let of_network = held();
    assert_eq!(of_network.len(), 3, "{of_network:?}");
    plugin.state().exhausted = Some("six".to_owned());
    let run = d("run --rm --network dual busybox true");
    assert!(run.code != 0 && run.err.contains("no free address"), "{}", run.err);
    assert_eq!(held(), of_network);
    let _ = d("network rm dual").ok();
    assert_eq!(held(), [""; 0]);
    d("network create -d nosuch x").fails("plugin \"nosuch\" not found");
}

/// The same for networks of a swarm.
fn of_a_swarm(bed: &Testbed) {
    let d = |args: &str| bed.d("manager", args);
    // A swarm on the loopback address, for a single node.
    let _ = d("swarm init --listen-addr ::1").ok();
    assert_eq!(d("info --format {{.Swarm.NodeAddr}}").ok(), "::1");

    let first = "--subnet 10.240.0.0/29 --gateway 10.240.0.6 --aux-address router=10.240.0.1";
    let second = "--subnet 10.241.0.0/24 --gateway 10.241.0.9 --ip-range 10.241.0.64/26";
    // Docker's client sends the subnets in random order.
    wait("a network with the subnets in this order", || {
        let _ = d(&format!("network create -d overlay --attachable {first} {second} two")).ok();
        let subnets = bed.api("manager", "GET", "/networks/two", None).expect("exists")["IPAM"]["Config"].clone();
        that(subnets[0]["Subnet"] == "10.240.0.0/29", subnets.to_string()).inspect_err(|_| drop(d("network rm two").ok()))
    });
    let _ = d("service create -d --name many --network name=two,driver-opt=com.docker.network.endpoint.ifname=lan --replicas 5 busybox sleep 100000").ok();
    bed.await_running("manager", "many", 5);
    let address = |container: &str| d(&format!("exec {container} ip -o -4 addr show lan")).ok();
    let all: Vec<String> = bed.containers("manager").iter().map(|container| address(container)).collect();
    let on = |part: &str| all.iter().filter(|text| text.contains(part)).count();
    // The service has the first of four addresses in the first subnet.
    assert_eq!((on(" 10.240.0."), on(" 10.241.0.")), (3, 2), "{all:?}");
    let reached = [
        "run",
        "--rm",
        "--network",
        "two",
        "busybox",
        "sh",
        "-c",
        "nslookup tasks.many | grep -o '10[.]24[01][.]0[.][0-9]*' | sort -u | while read a; do ping -qc1 -W5 $a >/dev/null && echo $a; done",
    ];
    wait("all tasks in both subnets", || {
        let run = bed.docker("manager", &reached);
        that(run.out.lines().count() == 5, format!("{}{}", run.out, run.err))
    });
    let shown = bed.api("manager", "GET", "/networks/two?verbose=true", None).expect("exists");
    assert_eq!(shown["Services"]["many"]["Tasks"].as_array().map(Vec::len), Some(5), "{shown}");
    assert_eq!(shown["Peers"].as_array().map(Vec::len), Some(1), "{shown}");

    let six = "--subnet fd00:67::/64 --ip-range fd00:67::700/120 --aux-address nas=fd00:67::701";
    let _ = d(&format!("network create -d overlay --attachable --ipv6 --subnet 10.242.0.0/24 {six} dual")).ok();
    let script = "ip -o -6 addr show eth0 scope global | awk '{print $4}'";
    assert_eq!(
        bed.docker("manager", &["run", "--rm", "--network", "dual", "busybox", "sh", "-c", script]).ok(),
        "fd00:67::702/64"
    );

    // Each host creates its own instance of this network. Here, a standalone container uses it.
    let _ = d("network create --config-only --subnet 10.243.0.0/24 here").ok();
    let _ = d("network create --scope swarm --attachable -d bridge --config-from here own").ok();
    let _ = d("run -d --name plain --network own busybox sleep 100000").ok();
    assert_eq!(d("inspect -f {{.NetworkSettings.Networks.own.IPAddress}} plain").ok(), "10.243.0.2");
    d("network rm own").fails("is in use by container");
    let _ = d("run -d --name later busybox sleep 100000").ok();
    let _ = d("network connect own later").ok();
    assert!(d("exec later ping -c1 -W5 plain").ok().contains("1 packets received"));
    let _ = d("network disconnect own later").ok();
    let _ = d("rm -f plain later").ok();
    let _ = d("service rm many").ok();
    for name in ["two", "dual", "own"] {
        wait("the network to be unused", || {
            let shown = settings(bed, name);
            let removed = d(&format!("network rm {name}"));
            that(removed.code == 0, removed.err)?;
            let created = bed.api("manager", "POST", "/networks/create", Some(&shown));
            assert!(created.is_ok(), "{created:?} from {shown}");
            assert_eq!(settings(bed, name), shown);
            Ok(())
        });
    }
    for (options, error) in [
        ("--subnet 10.1.0.0/24 --subnet 10.1.0.0/25", "overlap"),
        ("--subnet 10.1.0.0/24 --subnet 10.2.0.0/30", "subnet 10.2.0.0/30 is too small"),
        ("--ipv4=false --ipv6", "IPv4 cannot be disabled"),
    ] {
        d(&format!("network create -d overlay {options} x")).fails(error);
    }
    let _ = d("swarm leave --force").ok();
}
