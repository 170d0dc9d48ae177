//! Lists everything that a service refers to outside of its own containers. Pure.

use std::collections::BTreeSet;

use skep_options::hosts::traefik::{self, Middlewares};
use skep_options::scale::Source;
use skep_options::schedule::Trigger;
use skep_options::{FILE_LABELS, ServiceOptions, USERNS, backup, hosts};
use skep_types::NetworkId;
use skep_types::file::FileKind;
use skep_types::host_access::{self, AccessKind, HostAccess};
use skep_types::hosts::{HostOptions, HostPath};
use skep_types::reference::Reference;
use skep_types::spec::{ContainerSpec, HostSettings, Labels, Mount, MountKind, ServiceSpec, TaskSpec};
use skep_types::swarm_host::OWNER_LABEL;
use skep_types::volume::DIRECTORY_LABEL;

/// Start of the labels that define a middleware of Traefik. Their names are global.
const MIDDLEWARES: &str = "traefik.http.middlewares.";

/// One thing that a service refers to.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Need {
    /// A way to the host.
    Host {
        /// Its description for users.
        what: String,
        /// The values of the settings. Another value is another need.
        values: String,
        /// It is a bind mount, which a plan may still turn into a volume.
        is_path: bool,
    },
    /// An image without a digest, which stands for whatever image has this name on a node.
    Image(String),
    Volume(String),
    /// The label that makes a volume end with the preview of this name.
    PreviewVolume(String),
    Network(NetworkId),
    /// A further name of a service in a network.
    Alias(NetworkId, String),
    /// A secret or config in the containers.
    File(FileKind, String),
    /// A secret or config for the entries.
    EntryFile(FileKind, String),
    HostName(HostPath),
    /// The service or host name that checks visitors.
    Login(String),
    /// Labels of Traefik whose host names are not known, with the cause.
    Traefik(Labels, String),
    Middleware(String),
    Port(u16),
    /// The main service of a group, or a job that must have run.
    Service(String),
    /// A target of backups, with its secret.
    Backups(String, String),
    /// An address that the managers request.
    Url(String),
    /// A label that gives an object to another owner.
    Label(String),
}

/// Returns the labels that a key cannot set on a volume or network.
pub(super) fn reserved(labels: &Labels) -> impl Iterator<Item = Need> + '_ {
    [OWNER_LABEL, DIRECTORY_LABEL]
        .into_iter()
        .filter(|label| labels.contains_key(*label))
        .map(|label| Need::Label(label.to_owned()))
}

/// True for a reference that only someone who has the image can know.
fn has_digest(image: &str) -> bool {
    let is_id = image.strip_prefix("sha256:").is_some_and(|hex| hex.len() == 64);
    is_id || Reference::parse(image).is_ok_and(|name| name.digest.is_some())
}

fn host_need(task: &TaskSpec, access: &HostAccess) -> Need {
    let ContainerSpec { mounts, settings, seccomp, selinux, no_apparmor, sysctls, .. } = &task.container;
    let mounts = |is_meant: &dyn Fn(&Mount) -> bool| {
        let shown = mounts.iter().filter(|mount| is_meant(mount)).map(|mount| {
            format!(
                "{:?}",
                (
                    &mount.source,
                    mount.read_only,
                    &mount.bind,
                    &mount.volume_driver,
                    &mount.volume_options,
                    &mount.tmpfs_options
                )
            )
        });
        format!("{:?}", shown.collect::<BTreeSet<_>>())
    };
    let values = match access.kind {
        AccessKind::HostProgram
        | AccessKind::DirectoryProgram
        | AccessKind::MountedProgram
        | AccessKind::OomScore
        | AccessKind::Capability
        | AccessKind::Network => String::new(),
        AccessKind::BindMount => mounts(&|mount| mount.source == access.setting),
        AccessKind::VolumeDriver | AccessKind::VolumeOption | AccessKind::TmpfsOption => mounts(&|mount| {
            mount.volume_driver.is_some() || !mount.volume_options.is_empty() || !mount.tmpfs_options.is_empty()
        }),
        AccessKind::LogDriver | AccessKind::LogOption => format!("{:?}", (&task.log_driver, &task.log_options)),
        AccessKind::Device | AccessKind::DeviceLimit | AccessKind::Setting | AccessKind::Sysctl => {
            format!("{:?}", (settings.as_ref().map(|settings| &settings.host), seccomp, selinux, no_apparmor, sysctls))
        }
    };
    Need::Host { what: access.to_string(), values, is_path: access.kind == AccessKind::BindMount }
}

/// Returns a need for a mount whose placeholders read labels. Other labels would make it another path or volume.
fn with_labels(mount: &Mount, labels: &Labels) -> Option<Need> {
    let texts = Vec::from_iter(
        [&mount.source, &mount.subpath].into_iter().chain(mount.volume_options.values()).chain(mount.volume_labels.values()),
    );
    let is_read = |label: &str| texts.iter().any(|text| text.contains(label));
    let read = Vec::from_iter(labels.iter().filter(|(label, _)| is_read(label)));
    let what = format!("labels in the placeholders of the mount at {}", mount.target);
    (is_read("{{") && is_read("Labels")).then(|| Need::Host { what, values: format!("{texts:?} {read:?}"), is_path: false })
}

fn of_task(task: &TaskSpec, needs: &mut BTreeSet<Need>) {
    // Without `..`, so that a new field does not compile until it has a decision.
    #[rustfmt::skip]
    let TaskSpec {
        container, networks,
        // `host_access` reads these.
        log_driver: _, log_options: _,
        // The managers set these, from the image and from labels.
        image_pin: _, can_be_busy: _, userns: _, is_container: _,
        // The rules compare it with the image.
        registry_auth: _,
        // These concern only its own tasks.
        resources: _, restart: _, placement: _, force_update: _,
    } = task;
    #[rustfmt::skip]
    let ContainerSpec {
        image, mounts, files, settings,
        // `host_access` reads these.
        sysctls: _, cap_add: _, oom_score_adj: _, no_apparmor: _, seccomp: _, selinux: _,
        // These concern only the container.
        labels: _, command: _, args: _, hostname: _, env: _, dir: _, user: _, tty: _, open_stdin: _, read_only: _, stop_signal: _,
        stop_grace: _, health: _, hosts: _, init: _, groups: _, dns: _, cap_drop: _, ulimits: _, no_new_privileges: _,
    } = container;
    // Compose files hide files behind /dev/null.
    let reaching = host_access::of_task(task).into_iter().filter(|access| !access.is_bind_of("/dev/null"));
    needs.extend(reaching.map(|access| host_need(task, &access)));
    let mounted = mounts.iter().filter(|mount| mount.kind == MountKind::Image).map(|mount| &mount.source);
    needs.extend(mounted.chain([image]).filter(|image| !has_digest(image)).cloned().map(Need::Image));
    for mount in mounts.iter().filter(|mount| mount.kind == MountKind::Volume) {
        needs.extend((!mount.source.is_empty()).then(|| Need::Volume(mount.source.clone())));
        needs.extend(mount.volume_labels.get(skep_types::volume::PREVIEW_LABEL).cloned().map(Need::PreviewVolume));
        needs.extend(reserved(&mount.volume_labels));
    }
    let modes =
        settings.iter().flat_map(|settings| [&settings.host.ipc_mode, &settings.host.sharing.pid, &settings.host.network_mode]);
    needs.extend(modes.filter_map(|mode| HostSettings::lender(mode)).map(|name| Need::Service(name.to_owned())));
    needs.extend(networks.iter().map(|network| Need::Network(network.target)));
    for network in networks {
        needs.extend(network.aliases.iter().map(|alias| Need::Alias(network.target, alias.to_ascii_lowercase())));
    }
    needs.extend(files.iter().map(|file| Need::File(file.kind, file.name.clone())));
}

/// Returns the host names that Traefik's labels request, also where a real Traefik reads them.
fn of_traefik(spec: &ServiceSpec, middlewares: &Middlewares, needs: &mut BTreeSet<Need>) -> Vec<HostOptions> {
    if !traefik::has_labels(&spec.labels) {
        return Vec::new();
    }
    let defined = spec
        .labels
        .keys()
        .filter_map(|key| Some(key.to_ascii_lowercase().strip_prefix(MIDDLEWARES)?.split('.').next()?.to_owned()));
    needs.extend(defined.map(Need::Middleware));
    // Other services get a middleware at their next update.
    let logins = traefik_labels(&spec.labels).filter(|(key, _)| key.to_ascii_lowercase().ends_with(".forwardauth.address"));
    let host = |address: &str| {
        address.split("://").nth(1).and_then(|rest| rest.split([':', '/', '?']).next()).unwrap_or(address).to_owned()
    };
    needs.extend(logins.map(|(_, address)| Need::Login(host(address))));
    match traefik::read(&spec.labels, &spec.endpoint.ports, middlewares) {
        Ok(groups) => groups.into_iter().map(|group| group.options).collect(),
        Err(cause) => {
            needs.insert(Need::Traefik(
                traefik_labels(&spec.labels).map(|(key, value)| (key.clone(), value.clone())).collect(),
                cause,
            ));
            Vec::new()
        }
    }
}

pub(super) fn traefik_labels(labels: &Labels) -> impl Iterator<Item = (&String, &String)> {
    labels.iter().filter(|(key, _)| key.to_ascii_lowercase().starts_with("traefik."))
}

/// Returns the needs of a service. The managers refuse invalid labels, so these have none.
pub(super) fn of(spec: &ServiceSpec, middlewares: &Middlewares) -> BTreeSet<Need> {
    // The managers derive `traefik` from the labels.
    let ServiceSpec { labels, task, endpoint, name: _, mode: _, update: _, rollback: _, traefik: _, omitted: _ } = spec;
    let mut needs = BTreeSet::new();
    of_task(task, &mut needs);
    needs.extend(task.container.mounts.iter().filter_map(|mount| with_labels(mount, labels)));
    needs.extend(endpoint.ports.iter().filter(|port| port.published != 0).map(|port| Need::Port(port.published)));
    let groups = of_traefik(spec, middlewares, &mut needs);
    for group in groups.into_iter().chain(hosts::read(labels).ok().flatten()) {
        needs.extend(group.names.into_iter().map(Need::HostName));
        needs.extend(group.rules.forward.map(|forward| Need::Login(forward.name)));
    }
    for (label, kind) in FILE_LABELS.into_iter().filter(|(label, _)| *label != backup::SECRET) {
        // The label for users can also have an address.
        let name = labels.get(label).filter(|value| !value.contains("://"));
        needs.extend(name.map(|name| Need::EntryFile(kind, name.trim().to_owned())));
    }
    if labels.contains_key(backup::TO) || labels.contains_key(backup::SECRET) {
        let [to, secret] = [backup::TO, backup::SECRET].map(|label| labels.get(label).cloned().unwrap_or_default());
        needs.insert(Need::Backups(to, secret));
    }
    if skep_options::value(labels, USERNS).is_some_and(|mode| !mode.starts_with("auto")) {
        needs.insert(Need::Host { what: format!("the label {USERNS}=host"), values: String::new(), is_path: false });
    }
    needs.extend(skep_options::main_service(spec).map(|name| Need::Service(name.to_owned())));
    let options = ServiceOptions::parse(spec);
    if let Some(Trigger::After(jobs)) = options.schedule().map(|schedule| &schedule.trigger) {
        needs.extend(jobs.iter().cloned().map(Need::Service));
    }
    if let Some(Source::Url(url)) = options.scale().and_then(|scale| scale.source.as_ref()) {
        needs.insert(Need::Url(url.clone()));
    }
    needs
}
