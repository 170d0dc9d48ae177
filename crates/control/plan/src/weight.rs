//! Estimates the size of an operation in the log, so that a plan can be split before it gets too large. Estimates tend to be
//! too high. Every field whose size a user controls must be included.

use skep_state::Op;
use skep_types::backup::BackupSchedule;
use skep_types::moving::VolumeMove;
use skep_types::object::{Cluster, Node, Service, Task};
use skep_types::restore::{Restore, RestoreSource};
use skep_types::spec::{GenericResource, HostSettings, Labels, PortConfig, ServiceSpec, TaskSpec};
use skep_types::stamp::VolumeClaim;
use skep_types::standby::Standby;
use skep_types::volume_record::RecordedBackups;

/// The version of an object that the transaction depends on.
pub(crate) const READ: usize = 80;
/// Field names, numbers and ids of one object.
const OBJECT: usize = 600;
/// Field names, numbers and ids of a nested item such as a port, an address or a mount.
const PART: usize = 120;

pub(crate) fn of(op: &Op) -> usize {
    READ + match op {
        Op::PutTask(t) => task(t),
        Op::PutService(s) => service(s),
        Op::PutRevision { spec, .. } => template(spec),
        Op::PutNode(n) => {
            2 * OBJECT
                + labels(&n.spec.labels)
                + reported(n)
                + volumes(n)
                + texts(n.description.devices.iter().flat_map(|all| &all.0))
                + 4096
        }
        Op::PutCluster(c) => 16 * OBJECT + lost(c),
        _ => OBJECT,
    }
}

fn texts<'a>(all: impl IntoIterator<Item = &'a String>) -> usize {
    all.into_iter().map(|s| s.len() + 8).sum()
}

fn labels(l: &Labels) -> usize {
    l.iter().map(|(k, v)| k.len() + v.len() + 16).sum()
}

fn ports(all: &[PortConfig]) -> usize {
    all.iter().map(|p| PART + p.name.len()).sum()
}

fn claim(c: &VolumeClaim) -> usize {
    2 * PART + 2 * c.name.len()
}

/// The lists whose size the node chooses.
fn reported(n: &Node) -> usize {
    let description = &n.description;
    let plugins = texts(description.plugins.iter().flat_map(|(kind, name)| [kind, name]));
    let generic = description.generic.iter().map(|resource| match resource {
        GenericResource::Named { kind, id } => texts([kind, id]) + 24,
        GenericResource::Discrete { kind, .. } => kind.len() + 40,
    });
    let tls = description.tls.iter().map(|tls| texts([&tls.trust_root, &tls.issuer_subject, &tls.issuer_public_key]));
    let attached = n.attached.held.iter().map(|held| 2 * PART + texts(&held.names));
    labels(&description.engine_labels)
        + plugins
        + description.entry_error.len()
        + description.failing_services.iter().chain(&description.large_layers).map(|name| name.len() + 8).sum::<usize>()
        + description.disk_error.len()
        + description.disk_warning.len()
        + description.warning.len()
        + 40 * (description.network.addresses.len() + description.network.routes.len())
        + 40 * (description.reach.silent.len() + description.reach.closed.len())
        + description.host_key.map_or(0, |_| 2 * PART)
        + generic.chain(tls).chain(attached).sum::<usize>()
}

fn volumes(n: &Node) -> usize {
    let reported = n.description.volumes.iter().flat_map(|volumes| volumes.by_name.keys().chain(&volumes.of_socket));
    let records = n.volumes.values().map(|record| claim(&record.claim));
    recorded(&n.backups) + records.chain(reported.map(|name| 2 * PART + name.len())).sum::<usize>()
}

fn lost(c: &Cluster) -> usize {
    let holders = c.lost_holders.values().map(|holder| PART + holder.name.len() + recorded(&holder.backups));
    c.lost_volumes.iter().map(|record| claim(&record.claim)).chain(holders).sum()
}

fn recorded(all: &RecordedBackups) -> usize {
    all.iter().map(|(name, backup)| 2 * PART + name.len() + backup.to.len()).sum()
}

fn task(t: &Task) -> usize {
    let s = &t.status;
    let told = s.message.len() + s.err.as_ref().map_or(0, String::len) + t.given_up.as_ref().map_or(0, String::len);
    let generic = t.generic.len() * PART;
    let home = if t.home.is_some() { 2 * PART } else { 0 };
    let home = home
        + t.claims().iter().map(claim).sum::<usize>()
        + t.remedies().len() * OBJECT
        + t.joins.iter().map(|name| name.len() + PART).sum::<usize>();
    OBJECT + home + t.service_name.len() + told + ports(&s.ports) + ports(&t.host_ports) + t.networks.len() * PART + generic
}

fn service(s: &Service) -> usize {
    let message = s.update_status.as_ref().map_or(0, |u| u.message.len());
    let previous = s.previous_spec.as_ref().map_or(0, |p| spec(p));
    let scale = s.scale.as_ref().map_or(0, |scale| (3 + scale.changes.len()) * PART);
    let moved = |m: &VolumeMove| {
        8 * PART + texts(&m.volumes) + m.error.as_ref().map_or(0, String::len) + m.restore.as_deref().map_or(0, restore)
    };
    let copied = |c: &Standby| 3 * PART + texts(&c.volumes) + c.error.as_ref().map_or(0, String::len);
    let standbys = s.standbys.iter().map(copied).sum::<usize>() + s.failovers.len() * 3 * PART;
    let volumes = s.volume_nodes.len() * PART + s.volume_move.as_deref().map_or(0, moved) + standbys;
    let backups = s.backup.as_deref().map_or(0, backups);
    OBJECT + volumes + backups + spec(&s.spec) + previous + ports(&s.ports) + s.vips.len() * PART + message + scale
}

fn restore(state: &Restore) -> usize {
    let source = match &state.source {
        Some(RestoreSource::Target { location, access }) => {
            let keys = access.former_keys.iter().chain([&access.key, &access.secret, &access.token]).map(|key| key.len());
            4 * PART + location.len() + keys.sum::<usize>() + access.endpoint.len() + access.ca_bundle.len()
        }
        _ => PART,
    };
    source + state.backups.iter().map(|backup| 2 * PART + backup.volume.len()).sum::<usize>()
}

fn backups(state: &BackupSchedule) -> usize {
    let error = |text: Option<&String>| text.map_or(0, String::len);
    let items = state.items.iter().map(|(name, item)| {
        4 * PART
            + name.len()
            + texts(&item.together)
            + error(item.warning.as_ref())
            + error(item.failure.as_ref().map(|f| &f.text))
    });
    PART + state.zone.len() * PART + items.sum::<usize>()
}

fn spec(s: &ServiceSpec) -> usize {
    OBJECT + s.name.len() + labels(&s.labels) + template(&s.task) + ports(&s.endpoint.ports)
}

fn settings(s: &HostSettings) -> usize {
    let (host, runtime) = (&s.host, &s.host.runtime);
    let devices = host.devices.iter().map(|d| PART + texts([&d.host, &d.container]));
    let disks = host.limits.devices().into_iter().flatten().map(|disk| PART + disk.path.len());
    let requests = runtime.requests.iter().map(|r| {
        PART + r.driver.len()
            + texts(&r.ids)
            + texts(r.capabilities.iter().flatten())
            + r.capabilities.len()
            + labels(&r.options)
    });
    let single = texts([&s.domainname, &host.cgroup_parent, &host.limits.cpuset_cpus, &runtime.name]);
    // Security options are stored as they were sent, and with their effect.
    let lists = 2 * texts(&s.security_options) + texts(&host.device_rules) + labels(&runtime.annotations);
    2 * OBJECT + single + lists + devices.chain(disks).chain(requests).sum::<usize>()
}

fn template(t: &TaskSpec) -> usize {
    let c = &t.container;
    let lists = [&c.command, &c.args, &c.env, &c.hosts, &t.placement.constraints, &t.placement.preferences];
    let lists: usize = lists.into_iter().map(texts).sum();
    let mounts: usize = c
        .mounts
        .iter()
        .map(|m| {
            PART + texts([&m.source, &m.target].into_iter().chain(&m.volume_driver))
                + labels(&m.volume_labels)
                + labels(&m.volume_options)
        })
        .sum();
    let networks: usize = t.networks.iter().map(|n| PART + texts(&n.aliases) + labels(&n.driver_opts)).sum();
    let single = texts([&c.image, &c.hostname, &c.dir, &c.user, &c.stop_signal]);
    let auth = texts(t.registry_auth.iter().chain(&t.log_driver));
    let generic = texts(t.resources.reserve_generic.keys()) + labels(&t.log_options);
    let single = single + c.settings.as_deref().map_or(0, settings);
    OBJECT * 2 + labels(&c.labels) + lists + mounts + networks + single + auth + generic + t.placement.platforms.len() * 32
}
