//! The texts for the plan of a stack.

use skep_options::{SCALE_MAX, SCALE_MIN};
use skep_types::directory::Unfit;
use skep_types::stack::SHARED_PATHS_LABEL;
use skep_types::stack_plan::{
    Interruption, NodeFiles, Notice, Obstacle, PlacementCause, Protection, Question, RestoreEffect, ServiceAction, StackPlan,
};

const CHOOSE: &str = "with the constraint node.hostname==NAME";

fn files_text(files: &[NodeFiles]) -> String {
    let name = |files: &NodeFiles| match files {
        NodeFiles::Path(path) => path.clone(),
        NodeFiles::Volume(name) => format!("the volume {name}"),
    };
    files.iter().map(name).collect::<Vec<_>>().join(", ")
}

/// Describes all losses of a plan.
#[must_use]
pub fn questions(plan: &StackPlan) -> Vec<String> {
    let returns = skep_plan::stack::risky_returns(plan).map(|spec| {
        let (name, image) = (&spec.name, &spec.task.container.image);
        format!(
            "{name} returns to {image}, which may be unable to read its files if the present image has converted them. \
             skep stack rollback --with-data returns to a version together with its files"
        )
    });
    let read_only = skep_plan::stack::read_only_volumes(plan).map(|(name, mount)| {
        format!("{name}: {} becomes read-only, so it can no longer write to {}", mount.target, mount.source)
    });
    plan.questions.iter().map(|(name, one)| question(name, one)).chain(returns).chain(read_only).collect()
}

/// Describes a loss of the service with this name.
#[must_use]
pub fn question(name: &str, question: &Question) -> String {
    match question {
        Question::Removed => format!("{name} is no longer in the file and will be removed"),
        Question::OtherMode => format!("{name} stops, and is created again with another mode"),
        Question::StopsMigration => format!("{name} is still running, and will be stopped before its end"),
        Question::UnknownSpec => format!("{name} is not rolled back, because its settings at that time are no longer known"),
        Question::LeftOut(Protection::Backups, cause) => format!("{name} will get no further backups: {cause}"),
        Question::LeftOut(_, cause) => format!("{name} will lose its standby: {cause}"),
        Question::Tied(cause) => format!("{name} will no longer fail over automatically: {cause}"),
        Question::Unprotected(protection) => {
            let effect = match protection {
                Protection::Login => "it will need no login",
                Protection::AllowedAddresses => "it will answer all addresses",
                Protection::Backups => "it will get no further backups",
                Protection::Standby => "it will have no standby",
            };
            format!("{name}: the file does not have its label {}, so {effect}", skep_plan::stack::label_of(*protection))
        }
        Question::NamedVolume(target) => format!("{name}: {target} starts empty, because its volume has no name yet"),
        Question::NamedImageVolume(path) => format!("{name}: {path} starts empty, because the image's volume has no name yet"),
        Question::OtherFiles { target, old, new } if new.is_empty() => {
            format!(
                "{name}: {target} starts empty after each update, and no longer has the files of {old}. To keep them, mount that there"
            )
        }
        Question::OtherFiles { target, old, new } => {
            format!("{name}: {target} will have the files of {new}, and no longer those of {old}")
        }
        Question::OtherDirectory(path) => format!(
            "{name}: {path} is not the directory that had its files. It continues with those that are there now, if any"
        ),
        Question::EarlierDirectory { path, used, node } => format!(
            "{name} does not use {path}: its files stay in {used} on {node}, and are lost with that directory. To keep them apart from \
             all checkouts: skep stack stop STACK, skep volume copy {used} STACK_data, and mount the volume data in the file"
        ),
        Question::OpenDatabase(port) => format!(
            "{name} publishes {port}, the port of a database, on all addresses of the nodes, unless their firewalls close it. Other services need \
             no published port. For programs on its host, write 127.0.0.1:{port}:{port}"
        ),
        Question::Bypass { host, port } => skep_options::hosts::bypass_text(name, host, *port),
        Question::BackupsUnknown(cause) => format!("{name}: its new volumes start empty, and may have backups: {cause}"),
        Question::HasBackups { volume, to, time, node } => {
            let node = node.as_ref().map(|node| format!(" --node {node}")).unwrap_or_default();
            let (date, time, _) = skep_units::date::split(time.0.into());
            format!(
                "{name}: {volume} starts as a new volume, but {to} has a backup of it from {date} {time} UTC. To restore that first: \
                 skep volume restore {volume}{node} --from {to} --key FILE"
            )
        }
        Question::VolumeOptions(volume) => format!(
            "{name}: the volume {volume} keeps its driver_opts on nodes that have it: for the new ones, give it another name"
        ),
        Question::Restore(effect) => restore_effect(name, effect),
    }
}

fn restore_effect(name: &str, effect: &RestoreEffect) -> String {
    match effect {
        RestoreEffect::KeepsFiles => format!("WARNING: {name} has no backups, and keeps its files"),
        RestoreEffect::ForeignVolume => {
            format!("WARNING: {name} is not a volume of this stack, but LOSES ITS LATER CHANGES, too")
        }
        RestoreEffect::ForeignService => format!("WARNING: {name} shares files with this stack, and restarts, too"),
        RestoreEffect::Rebound(node) => {
            format!(
                "WARNING: {name} is bound to a node that has failed. It will be bound to {node}, and use the paths and devices there"
            )
        }
        RestoreEffect::UndoesMigration => format!("{name} has run after that time, so the next deploy runs it again"),
        RestoreEffect::OtherVersions => {
            "WARNING: a deploy lies between the times of these files. --at chooses earlier ones".to_owned()
        }
        RestoreEffect::Apart => "WARNING: these backups are more than an hour apart. --at chooses earlier ones".to_owned(),
        RestoreEffect::LacksHistory => {
            format!("WARNING: {name} has no history up to the deploy, so it also loses changes from before it")
        }
        RestoreEffect::OwnFiles(path) => format!(
            "WARNING: {name} is {path}, which has no history. All changes since its backup are put aside, also your own edits, and only \
             skep volume restore --kept brings them back"
        ),
        RestoreEffect::UnknownVersion => {
            "WARNING: the version of that time is no longer listed, so the present one gets the files".to_owned()
        }
        RestoreEffect::Returns(number, time) => {
            let (date, time, _) = skep_units::date::split(time.0.into());
            format!("{name} returns to deploy {number} of {date} {time} UTC")
        }
        RestoreEffect::Removed => format!("{name} was added later, and is removed"),
        RestoreEffect::ComesBack => format!("{name} comes back, and its volumes get their backups"),
        RestoreEffect::MountsAgain(volume) => format!("{name} mounts {volume} again, which gets its backup"),
    }
}

/// Describes why the object with this name does not get its requested state.
#[must_use]
pub fn notice(name: &str, notice: &Notice) -> String {
    match notice {
        Notice::Scaled { replicas, requested } => format!(
            "{name} has {replicas} replicas, not {requested}: its load determines the number ({SCALE_MAX}). To prepare for more load, \
             raise {SCALE_MIN}"
        ),
        Notice::GetsJournal => format!("service {name} restarts once, so that its standby gets every commit"),
        Notice::AddedLater => {
            format!("service {name} was added later and stays: `stack rollback --prune` or `service rm` removes it")
        }
        Notice::Migration => format!("job {name} does not run again, and its changes to data are not undone"),
        Notice::BuildMissing(image) => format!(
            "WARNING: {name} needs a build of {image} that no node reports. Unless a registry has it, the rollback fails: deploy the \
             files of that version instead"
        ),
        Notice::Stopped => format!("service {name} stays stopped: name it or its profile, or use `skep stack start`"),
        Notice::RunsToEnd => format!("WARNING: the job {name} runs to its end"),
        Notice::FollowsMain(main) => format!("WARNING: {name} runs as long as {main}"),
        Notice::StopsLater(node) => format!("WARNING: a task of {name} stops when {node} is ready again"),
        Notice::SplitFiles(nodes, files) => format!(
            "WARNING: {} each have their own files of {}: choose one {CHOOSE}, or name a shared directory in the label \
             {SHARED_PATHS_LABEL}",
            nodes.join(", "),
            files_text(files)
        ),
        Notice::NoCommonHost(keys) => format!(
            "WARNING: {} use the network or sockets of their host, but their constraints and files permit no common node",
            keys.join(", ")
        ),
        Notice::OtherDirectory(path) => {
            format!(
                "WARNING: {name}: {path} is not the directory that it had before. It starts with the files that are there now, if any"
            )
        }
        Notice::DirectoryUnused { path, volume, node } => {
            format!("WARNING: {name} does not use {path} at present: its files are in the volume {volume} on {node}")
        }
        Notice::BackupsOnHolder(node) => format!(
            "WARNING: {name}: its backups fail while its volumes are on {node}, which is their target: choose another one, or use \
             skep volume move"
        ),
        Notice::InUse { object, service } => {
            let user = service.as_ref().map_or_else(|| "a container".to_owned(), |service| format!("the service {service}"));
            format!("WARNING: {} {name} stays, because {user} uses it. Remove that, and repeat the command", object.kind())
        }
    }
}

/// Describes why a service runs on a certain node.
#[must_use]
pub fn placement(cause: &PlacementCause) -> String {
    match cause {
        PlacementCause::Group(main) => format!("runs beside {main}"),
        PlacementCause::SharedVolume => "its replicas share a volume, so they run on one node".to_owned(),
        PlacementCause::Files(node, files) => format!("stays on {node}, which has {}", files_text(files)),
        PlacementCause::Host(node) => format!("stays on {node}, whose network or sockets it uses"),
        PlacementCause::Loopback(node) => format!("has its ports on the loopback address of {node}, wherever it runs"),
        PlacementCause::CopiedFile { path, node } => format!("reads {path} of {node}. Other nodes get a copy that follows it"),
        PlacementCause::Managers => "runs on a manager, because it uses the socket of the engine".to_owned(),
        PlacementCause::Directory(node, directory) => {
            format!("has {} of {node} as the volume {}", directory.path, directory.volume)
        }
        PlacementCause::Bind(path, cause) => format!("{path} can have neither a standby nor backups: {}", unfit(*cause)),
        PlacementCause::NoStandby(cause) => format!("gets no standby: {cause}"),
        PlacementCause::ManualStandby(cause) => format!("fails over only with skep volume use: {cause}"),
        PlacementCause::NoBackups(cause) => format!("gets no backups: {cause}"),
    }
}

/// Returns the reason why a path cannot be a volume.
fn unfit(cause: Unfit) -> &'static str {
    match cause {
        Unfit::NoDirectory => "it is no directory. An empty file or a database may get journals beside it: mount its directory",
        Unfit::OfHost => "it belongs to the host, or contains the files or the backups of Skep",
        Unfit::FileSystem => "it is not on a local disk with ext4, XFS, Btrfs, ZFS or the like",
        Unfit::HasMounts => "other file systems are mounted below it",
        Unfit::Path => "its path is too long, or has a symlink that another user may have made",
        Unfit::MountOptions => "it has options of bind mounts, or placeholders",
        Unfit::OtherUser => "a global service, or one outside of this deploy, has a bind mount of it",
        Unfit::HasVolume => "it contains the directory of another volume",
        Unfit::Separated => "the volumes of its services are on another node. Deploy again when they have moved",
        Unfit::Node => "its node does not answer",
        Unfit::TooMany => {
            "its node has too many such directories. Remove the volumes of unused ones with skep volume rm, which keeps their files"
        }
    }
}

/// Describes why a service cannot be deployed.
#[must_use]
pub fn obstacle(obstacle: &Obstacle) -> String {
    let shared = format!("If all nodes share a directory, name it in the label {SHARED_PATHS_LABEL}");
    match obstacle {
        Obstacle::NoNodeForGroup { members, constraints } => format!(
            "it runs beside {}, and no node meets all of their constraints ({}): change one of them",
            members.join(", "),
            constraints.join(", ")
        ),
        Obstacle::CrowdedVolume(volume) => format!(
            "its replicas share the volume {volume}, so they run on one node, and max_replicas_per_node forbids that: remove it, or \
             give each node its own files with the label skep.volume.shared=false"
        ),
        Obstacle::ExcludesNewVolume { node, volume } => {
            format!(
                "its constraints exclude {node}, which would get the files of {volume}: use another manager, or a named volume"
            )
        }
        Obstacle::ExcludesFiles(nodes, files) => format!(
            "the constraints exclude {}, which has {}: copy the files to another node, and name it with node.hostname==",
            nodes.join(", "),
            files_text(files)
        ),
        Obstacle::AmbiguousFiles(nodes, files) => {
            format!("{} each have {}: choose one {CHOOSE}. {shared}", nodes.join(", "), files_text(files))
        }
        Obstacle::NoCommonNode(keys, files) => {
            format!(
                "no node meets the constraints of all services that use {} ({}). {shared}",
                files_text(files),
                keys.join(", ")
            )
        }
        Obstacle::PathUnknown { path, node, cause } => {
            format!(
                "look for {path} on {node}: {}: choose a node {CHOOSE}",
                cause.as_deref().unwrap_or("the node is not ready")
            )
        }
    }
}

/// Returns the reason why the old task of a service stops first.
#[must_use]
pub fn interruption(cause: Interruption) -> &'static str {
    match cause {
        Interruption::WritesFiles => "it writes to a volume or directory",
        Interruption::HostPort => "it has a port of its node",
        Interruption::HostNetwork => "it uses the network of its node",
        Interruption::Device => "it has a device",
        Interruption::MaxReplicas => "it has max_replicas_per_node",
        Interruption::Reservations => "it has reservations",
        Interruption::Global => "it is global",
        Interruption::Group => "it belongs to a group",
        Interruption::Order => "deploy.update_config.order is not start-first",
    }
}

/// Returns the reason why an unchanged service gets new tasks.
#[must_use]
pub fn restart(action: &ServiceAction) -> Option<String> {
    match action {
        ServiceAction::Retry => Some("runs again, because it has failed".to_owned()),
        ServiceAction::Repeat => Some("runs again, because a restore has taken back its work".to_owned()),
        ServiceAction::RestartWith(other) => Some(format!("restarts with {other}")),
        ServiceAction::Keep | ServiceAction::Create | ServiceAction::Update | ServiceAction::Replace => None,
    }
}
