//! Functions that not every release has, each with the first object format that contains it.

use crate::object::NodeDescription;

/// A function that managers or nodes of an earlier release lack.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Feature {
    /// Join tokens with limits.
    LimitedTokens,
    /// Histories of stacks.
    Histories,
    /// Links to the web page.
    PageLinks,
    /// Links that are created in the web page.
    LinksFromPage,
    /// Schedules of jobs.
    Schedules,
    /// Alerts.
    Alerts,
    /// Names of clients.
    ClientNames,
    /// The load of tasks.
    Loads,
    /// Autoscaling.
    Autoscaling,
    /// The recorded load of a service with autoscaling.
    ScaleHistory,
    /// Managers without a vote.
    Observers,
    /// Longer heartbeat periods, and lists that each manager reads from its own tables.
    LargeSwarms,
    /// Rebalancing of services.
    Rebalancing,
    /// Previews.
    Previews,
    /// Scheduled backups.
    Backups,
    /// Scheduled backups on request, and stored results of checks.
    RequestedBackups,
    /// Host names of services.
    HostNames,
    /// The labels of Traefik.
    TraefikLabels,
    /// Images from other nodes.
    NodeImages,
    /// Lists of the swarm's images.
    ImageLists,
    /// Moving volumes.
    Moves,
    /// Tasks that wait for their volumes.
    VolumeWait,
    /// A command before a move.
    VolumeCommand,
    /// The choice of a volume's node.
    VolumeChoice,
    /// Drained nodes that return.
    ReturningNodes,
    /// Standbys of volumes.
    Standbys,
    /// A lock of a database during a backup.
    BackupLocks,
    /// Backups on other nodes.
    NodeBackups,
    /// Selected nodes for host names.
    SelectedEntries,
    /// Renewals on request.
    Renewals,
    /// Records of volumes and stamps of their files.
    VolumeRecords,
    /// Restores that the managers carry out, and backups of several volumes at one moment.
    Restores,
    /// Forward auth and redirects between host names.
    HostRules,
    /// External account binding.
    AccountBinding,
    /// `?`, `*/60` as the minute and `*/24` as the hour in times.
    CronForms,
    /// Other spellings of values in labels, such as `yes` and `1d`.
    Spellings,
    /// Deploys that the managers carry out.
    Deploys,
    /// Services that run beside another one.
    Groups,
    /// Containers of the swarm socket.
    SwarmHost,
    /// One volume for all tasks of a service.
    SharedVolumes,
    /// The label `skep.userns`.
    UserNamespaces,
    /// Settings of standalone containers in services, such as devices.
    HostSettings,
    /// Programs without an image.
    Programs,
    /// The label `skep.stop.last`.
    BusyTasks,
    /// Ports in host mode that are published on one IPv6 address.
    Ipv6HostPorts,
}

impl Feature {
    /// Returns the first object format with this function; see [`crate::object::OBJECT_FORMAT`].
    #[must_use]
    pub const fn since(self) -> u32 {
        self.describe().0
    }

    /// Returns the words that follow "does not support" in errors.
    #[must_use]
    pub const fn name(self) -> &'static str {
        self.describe().1
    }

    const fn describe(self) -> (u32, &'static str) {
        match self {
            Self::LimitedTokens => (5, "join tokens with limits"),
            Self::Histories => (6, "histories of stacks"),
            Self::PageLinks => (6, "links to the web page"),
            Self::LinksFromPage => (7, "links that are created in the web page"),
            Self::Schedules => (8, "schedules of jobs"),
            Self::Alerts => (9, "alerts"),
            Self::ClientNames => (9, "names of clients"),
            Self::Loads => (9, "the load of tasks"),
            Self::Autoscaling => (9, "autoscaling"),
            Self::ScaleHistory => (14, "charts of autoscaling"),
            Self::Observers => (15, "observers"),
            Self::LargeSwarms => (15, "large swarms"),
            Self::Rebalancing => (9, "rebalancing of services"),
            Self::Previews => (9, "previews"),
            Self::Backups => (9, "scheduled backups"),
            Self::RequestedBackups => (14, "scheduled backups on request"),
            Self::HostNames => (9, "host names of services"),
            Self::TraefikLabels => (9, "the labels of Traefik"),
            Self::NodeImages => (9, "images from other nodes"),
            Self::ImageLists => (9, "lists of the swarm's images"),
            Self::Moves => (9, "moving volumes"),
            Self::VolumeWait => (9, "skep.volume.wait"),
            Self::VolumeCommand => (9, "skep.volume.before"),
            Self::VolumeChoice => (9, "the choice of a volume's node"),
            Self::ReturningNodes => (9, "skep.drain=return"),
            Self::Standbys => (10, "standbys of volumes"),
            Self::BackupLocks => (10, "skep.backup.lock"),
            Self::NodeBackups => (10, "backups on other nodes"),
            Self::SelectedEntries => (11, "selected nodes for host names"),
            Self::Renewals => (11, "renewals on request"),
            Self::VolumeRecords => (12, "an empty start on request"),
            Self::Restores => (12, "restoring volumes through the managers"),
            Self::HostRules => (12, "forward auth and redirects between host names"),
            Self::AccountBinding => (12, "external account binding"),
            Self::CronForms => (12, "these times"),
            Self::Spellings => (13, "this spelling of a label"),
            Self::Deploys => (14, "deploys of whole stacks"),
            Self::Groups => (14, "groups of services"),
            Self::SwarmHost => (15, "the swarm socket"),
            Self::SharedVolumes => (14, "one volume for several replicas"),
            Self::UserNamespaces => (14, "user namespaces"),
            Self::HostSettings => (14, "container settings such as devices or shm_size in services"),
            Self::Programs => (15, "host:, dir: and archive: in the place of an image"),
            Self::BusyTasks => (15, "skep.stop.last"),
            Self::Ipv6HostPorts => (14, "IPv6 addresses of published ports"),
        }
    }
}

impl NodeDescription {
    /// True if the release of the node has a function.
    #[must_use]
    pub fn supports(&self, feature: Feature) -> bool {
        self.form >= feature.since()
    }
}
