//! Each guard refuses its request without the right switch, and accepts ordinary requests.

use std::collections::{BTreeMap, BTreeSet};

use skep_state::Op;
use skep_types::container::{DeviceMap, Event, PortMap, TASK_LABEL};
use skep_types::control::Code;
use skep_types::image::ImagePin;
use skep_types::object::{Node, NodeState, Service, Task};
use skep_types::resources::DeviceLimit;
use skep_types::spec::{
    Availability, Mount, MountKind, NetworkAttachmentSpec, NodeLocalDriver, Protocol, Role, Seccomp, ServiceSpec,
};
use skep_types::stamp::{NodeVolume, NodeVolumes, VolumeFiles};
use skep_types::swarm_host::container_id;
use skep_types::{NetworkId, NodeId, ServiceId, TaskId, Time};

use super::*;
use crate::{events, images, jobs, mounts};

const NONE: Allowed = Allowed([false; 4]);
const ALL: Allowed = Allowed([true; 4]);

fn map(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

fn mount(kind: MountKind, source: &str) -> Mount {
    Mount { kind, source: source.to_owned(), target: "/m".to_owned(), ..Mount::default() }
}

fn with_options(options: &[(&str, &str)]) -> Mount {
    Mount { volume_options: map(options), ..mount(MountKind::Volume, "") }
}

fn port(host_port: u16, host_port_end: u16) -> PortMap {
    PortMap { protocol: Protocol::Tcp, container_port: 22, host_ip: None, host_port, host_port_end }
}

/// Asserts that exactly this switch permits something.
#[track_caller]
fn needs(switch: Switch, check: impl Fn(Allowed) -> Result<()>) {
    let only = Allowed::parse(switch.as_str()).unwrap();
    let error = check(Allowed(only.0.map(|is_on| !is_on))).unwrap_err();
    assert_eq!(error.code, Code::PermissionDenied);
    assert!(error.message.ends_with(&format!("--swarm-host-allow {}", switch.as_str())), "{error}");
    assert_eq!(check(only), Ok(()));
}

fn creating(change: fn(&mut HostConfig)) -> impl Fn(Allowed) -> Result<()> {
    let mut request = CreateContainer::default();
    change(&mut request.host);
    mounts::unify_sockets(&mut request.host, &["/srv/own.sock".into()]);
    move |allowed| container(allowed, &request)
}

/// Adds a service with a task on a node.
fn add(store: &mut Store, id: u128, name: &str, change: impl FnOnce(&mut ServiceSpec)) -> Task {
    let mut spec = ServiceSpec { name: name.to_owned(), ..ServiceSpec::default() };
    change(&mut spec);
    let task = Task { node: Some(NodeId(1)), ..Task::new(TaskId(id + 1), ServiceId(id), name) };
    let revision = Op::PutRevision { service: task.service, revision: 1, spec: spec.task.clone().into() };
    for op in [revision, Op::PutService(Service::new(task.service, spec, Time(0)).into()), Op::PutTask(task.clone().into())] {
        store.stage(&op, Time(0)).unwrap();
    }
    task
}

#[test]
fn ordinary_containers_need_no_switch() {
    let ordinary = creating(|host| {
        host.binds = ["data:/d", "/run/docker.sock:/a:ro", "//var/run/docker.sock:/b"].map(String::from).into();
        host.mounts = vec![mount(MountKind::Bind, "/srv/own.sock"), with_options(&[("type", "tmpfs"), ("device", "tmpfs")])];
        host.cap_add = vec!["chown".into(), "CAP_NET_RAW".into()];
        host.sysctls = map(&[("net.core.somaxconn", "1024")]);
        host.log_opts = map(&[("max-size", "1m")]);
        host.ports = vec![port(80, 0), port(0, 0)];
        host.no_new_privileges = Some(true);
    });
    assert_eq!(ordinary(NONE), Ok(()));
    assert_eq!(ps(NONE, "-eo pid,comm,%cpu"), Ok(()));
    assert!(Allowed::parse("binds,all").unwrap_err().contains("\"all\""));
}

#[test]
fn files_of_hosts_need_binds() {
    needs(Switch::Binds, creating(|host| host.mounts.push(mount(MountKind::Image, "dir:/etc"))));
    needs(Switch::Binds, creating(|host| host.binds.push("/etc:/m".into())));
    needs(Switch::Binds, creating(|host| host.binds.push("/var/run/docker.sock/..:/m".into())));
    needs(Switch::Binds, creating(|host| host.mounts.push(mount(MountKind::Bind, "/run"))));
    needs(Switch::Binds, creating(|host| host.mounts.push(with_options(&[("type", "ext4"), ("device", "/dev/sda")]))));
    needs(
        Switch::Binds,
        creating(|host| host.mounts.push(with_options(&[("type", "tmpfs"), ("device", "tmpfs"), ("o", "ro,bind")]))),
    );
    needs(Switch::Binds, creating(|host| host.mounts.push(Mount { volume_driver: Some("nfs".into()), ..with_options(&[]) })));
    needs(
        Switch::Binds,
        creating(|host| host.mounts.push(Mount { tmpfs_options: vec!["bind".into()], ..mount(MountKind::Tmpfs, "") })),
    );
    needs(Switch::Binds, creating(|host| host.volume_driver = "nfs".into()));
    needs(Switch::Binds, creating(|host| host.tmpfs = map(&[("/m", "rw,rbind")])));
    needs(Switch::Binds, creating(|host| host.log_driver = "journald".into()));
    needs(Switch::Binds, creating(|host| host.log_opts = map(&[("syslog-tls-key", "/etc/key")])));
}

#[test]
fn devices_need_their_switch() {
    needs(Switch::Devices, creating(|host| host.devices.push(DeviceMap::default())));
    needs(Switch::Devices, creating(|host| host.device_rules.push("b *:* rwm".into())));
    needs(Switch::Devices, creating(|host| host.runtime.requests.push(Default::default())));
    needs(Switch::Devices, creating(|host| host.limits.read_bps.push(DeviceLimit { path: "/dev/sda".into(), value: 1 })));
}

#[test]
fn weaker_isolation_needs_privileged() {
    needs(Switch::Privileged, creating(|host| host.privileged = true));
    needs(Switch::Privileged, creating(|host| host.network_mode = "host".into()));
    needs(Switch::Privileged, creating(|host| host.ipc_mode = "host".into()));
    needs(Switch::Privileged, creating(|host| host.cgroupns = "host".into()));
    needs(Switch::Privileged, creating(|host| host.sharing.pid = "host".into()));
    needs(Switch::Privileged, creating(|host| host.sharing.uts = "host".into()));
    needs(Switch::Privileged, creating(|host| host.sharing.userns = "host".into()));
    needs(Switch::Privileged, creating(|host| host.cap_add.push("SYS_ADMIN".into())));
    needs(Switch::Privileged, creating(|host| host.cap_add.push("ALL".into())));
    needs(Switch::Privileged, creating(|host| host.seccomp = Seccomp::Unconfined));
    needs(Switch::Privileged, creating(|host| host.selinux.push("disable".into())));
    needs(Switch::Privileged, creating(|host| host.no_new_privileges = Some(false)));
    needs(Switch::Privileged, creating(|host| host.masked_paths = Some(Vec::new())));
    needs(Switch::Privileged, creating(|host| host.readonly_paths = Some(Vec::new())));
    needs(Switch::Privileged, creating(|host| host.runtime.apparmor = "unconfined".into()));
    needs(Switch::Privileged, creating(|host| host.runtime.writable_cgroups = Some(true)));
    needs(Switch::Privileged, creating(|host| host.runtime.name = "crun".into()));
    needs(Switch::Privileged, creating(|host| host.runtime.annotations = map(&[("a", "b")])));
    needs(Switch::Privileged, creating(|host| host.cgroup_parent = "/system.slice".into()));
    needs(Switch::Privileged, creating(|host| host.oom_score_adj = -1));
    needs(Switch::Privileged, creating(|host| host.sysctls = map(&[("kernel.core_pattern", "x")])));
    needs(Switch::Privileged, creating(|host| host.ports.push(port(22, 0))));
    needs(Switch::Privileged, creating(|host| host.ports.push(port(7900, 8000))));

    needs(Switch::Privileged, |allowed| exec(allowed, &ExecConfig { privileged: true, ..ExecConfig::default() }));
    needs(Switch::Privileged, |allowed| limits(allowed, &Limits { cpu_realtime_runtime: 1, ..Limits::default() }));
    needs(Switch::Privileged, |allowed| ps(allowed, "-eo pid=X,uid=PID"));
}

#[test]
fn programs_of_hosts_need_a_switch() {
    for (image, switch) in [("host:", Switch::Privileged), ("dir:/srv/app", Switch::Binds)] {
        let mut request = CreateContainer::default();
        request.config.image = image.to_owned();
        needs(switch, |allowed| container(allowed, &request));
    }
}

#[test]
fn builds_stay_off_the_networks_and_cgroups_of_the_manager() {
    let on = |network: &str| HostConfig { network_mode: network.to_owned(), ..HostConfig::default() };
    assert_eq!(build(NONE, &on("default")), Ok(()));
    needs(Switch::Privileged, |allowed| build(allowed, &on("host")));
    needs(Switch::Privileged, |allowed| build(allowed, &HostConfig { cgroup_parent: "x".into(), ..on("") }));
    assert!(build(ALL, &on("container:web.1")).is_err() && build(ALL, &on("backend")).is_err());
}

#[test]
fn only_routes_of_one_host_are_offered() {
    for path in
        ["/secrets", "/configs/a", "/services/create", "/tasks", "/nodes", "/swarm", "/skep/v1/paths", "/skep/v1/swarm/backup"]
    {
        assert!(route(path).is_err(), "{path}");
    }
    assert_eq!(route("/containers/json").and(route("/skep/v1/build")), Ok(()));
}

#[test]
fn containers_of_services_are_not_found() {
    let mut store = Store::default();
    let foreign = add(&mut store, 0xab << 120, "web", |_| {});
    let own = container_id(&add(&mut store, 0xac << 120, "container.build", |_| {}));
    for target in ["build", "/build", "a", &own, &own[..12]] {
        assert_eq!(jobs::find(&store, target).unwrap().container(), own);
    }
    for target in ["web", "ab", "", &container_id(&foreign), &foreign.container_name()] {
        assert_eq!(jobs::find(&store, target).unwrap_err().code, Code::NotFound, "{target}");
    }
    let exec = ExecInfo { container: container_id(&foreign), ..ExecInfo::default() };
    assert!(own_exec(&exec, &own).is_err() && own_exec(&exec, &exec.container).is_ok());
}

#[test]
fn events_of_other_containers_stay_on_their_node() {
    let task = Task::new(TaskId(7), ServiceId(8), "container.build");
    let mut own = BTreeSet::new();
    for (id, expected) in [(container_id(&task), true), ("f".repeat(64), false)] {
        let mounted = Event { kind: "volume".into(), attributes: map(&[("container", &id)]), ..Event::default() };
        let attributes = map(&[(TASK_LABEL, &task.id.to_string())]);
        let created = Event { kind: "container".into(), action: "create".into(), id, attributes, ..Event::default() };
        assert_eq!([created, mounted].map(|event| events::is_visible(&mut own, &event)), [expected; 2]);
    }
}

#[test]
fn volumes_of_services_and_nodes_are_refused() {
    let mut store = Store::default();
    let names = ["data", "slot-{{.Task.Slot}}", "on-{{.Node.Hostname}}"];
    add(&mut store, 1, "db", |spec| spec.task.container.mounts = names.map(|name| mount(MountKind::Volume, name)).into());
    add(&mut store, 5, "container.build", |spec| spec.task.container.mounts.push(mount(MountKind::Volume, "cache")));
    for name in ["data", "slot-3", "on-host1", "{{.Task.Slot}}"] {
        assert!(ForeignVolumes::of(&store).check(name).is_err(), "{name}");
    }
    assert_eq!(ForeignVolumes::of(&store).check("cache"), Ok(()));
    assert!(own_volume(VolumeInfo::default()).is_err());
    assert_eq!(
        own_volume(VolumeInfo { labels: map(&[(OWNER_LABEL, "")]), ..VolumeInfo::default() }),
        Ok(VolumeInfo::default())
    );
}

#[test]
fn networks_of_services_need_a_switch() {
    let mut store = Store::default();
    let with =
        |attachable, labels| Network::node_local(NetworkId(1), NetworkSpec { attachable, labels, ..NetworkSpec::default() });
    let (own, foreign) = (with(true, map(&[(OWNER_LABEL, "")])), with(true, map(&[])));
    assert_eq!(network(NONE, &store, &own).and(network_removal(&own)).and(new_network(&own.spec)), Ok(()));
    needs(Switch::Networks, |allowed| network(allowed, &store, &foreign));
    assert!(network(ALL, &store, &with(false, map(&[]))).is_err() && network_removal(&foreign).is_err());

    let joined = NetworkAttachmentSpec { target: own.id, aliases: Vec::new(), driver_opts: map(&[]) };
    store.stage(&Op::PutNetwork(own.clone().into()), Time(0)).unwrap();
    add(&mut store, 1, "web", |spec| spec.task.networks.push(joined));
    needs(Switch::Networks, |allowed| network(allowed, &store, &own));

    let each_host = Some(NodeLocalDriver { driver: "macvlan".into(), config_from: String::new() });
    assert!(new_network(&NetworkSpec { each_host, ..NetworkSpec::default() }).is_err());
    assert!(new_network(&NetworkSpec { ingress: true, ..NetworkSpec::default() }).is_err());
    assert!(new_network(&with(true, map(&[(STACK_LABEL, "shop")])).spec).is_err());
}

#[test]
fn images_of_services_cannot_be_removed() {
    let mut store = Store::default();
    for (number, name) in [(1, "api"), (3, "container.build")] {
        let pin = ImagePin::new(format!("sha256:{number}"), NodeId(1), Time(0));
        add(&mut store, number, name, |spec| spec.task.image_pin = Some(pin));
    }
    assert!(images::check_removal(&store, "sha256:1").is_err());
    assert_eq!(images::check_removal(&store, "sha256:3"), Ok(()));
}

#[test]
fn volumes_on_a_node_that_is_down_keep_their_owner() {
    let volume = NodeVolume { files: Some(VolumeFiles::default()), ..NodeVolume::default() };
    let by_name = ["shop_db", "cache"].map(|name| (name.to_owned(), volume)).into();
    let mut node = Node::new(NodeId(1), Role::Worker, Availability::Active);
    node.description.volumes = Some(NodeVolumes { by_name, of_socket: ["cache".to_owned()].into(), ..NodeVolumes::default() });
    node.state = NodeState::Down;
    let mut store = Store::default();
    store.stage(&Op::PutNode(node.into()), Time(0)).unwrap();
    assert!(ForeignVolumes::of(&store).check("shop_db").is_err());
    assert_eq!(ForeignVolumes::of(&store).check("cache"), Ok(()));
}
