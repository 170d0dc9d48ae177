//! Takes the backup of the stacks from the tables. Equal stacks give equal bytes, so the leader sees when another backup is due.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use skep_options::{EXPIRES, GROUP, SCALE_MAX, backup, migrations};
use skep_state::Store;
use skep_types::backup::NODE;
use skep_types::deploy::StepDependency;
use skep_types::file::{FileKind, StoredFile};
use skep_types::history::STACK_LABEL;
use skep_types::object::{Meta, Node, Service};
use skep_types::program::is_program;
use skep_types::recovery::{FORMAT, FormerNode, SavedImage, SavedService, SavedStack, SavedVolume, SwarmBackup, VolumeBackups};
use skep_types::site::{Issuer, Site, USERS};
use skep_types::spec::{Role, ServiceMode};
use skep_types::stack::StackNetwork;
use skep_types::stack_key::StackKey;
use skep_types::{NodeId, Time};

use crate::backups::sources;
use crate::constraint::{fits_all, preselect};
use crate::volume;

/// Time for which the backup waits for the end of a deploy. One that hangs must not keep the changes of other stacks from the target.
const DEPLOY: Duration = Duration::from_secs(15 * 60);

/// True while a backup would have half of a deploy. It has nothing of a preview.
#[must_use]
pub fn is_deploying(store: &Store, now: Time) -> bool {
    let is_preview = |stack: &str| {
        let mut services = store.services_of_stack(stack).peekable();
        services.peek().is_some() && services.all(|service| service.spec.labels.contains_key(EXPIRES))
    };
    let mut running = store.deploys().filter(|deploy| !deploy.record.state.is_final());
    running.any(|deploy| now.since(deploy.record.started) < DEPLOY && !is_preview(&deploy.stack))
}

/// Returns the backup of all stacks but previews.
#[must_use]
pub fn save(store: &Store) -> SwarmBackup {
    let mut saved = SwarmBackup { format: FORMAT, ..SwarmBackup::default() };
    for service in store.visible_services().filter(|service| !service.spec.labels.contains_key(EXPIRES)) {
        match service.spec.labels.get(STACK_LABEL) {
            Some(stack) => {
                let one = save_service(store, service, &mut saved.volumes);
                saved.stacks.entry(stack.clone()).or_default().services.push(one);
            }
            None if service.spec.mode.is_job() => {}
            None => saved.others.push(service.spec.name.clone()),
        }
    }
    for (name, stack) in &mut saved.stacks {
        stack.versions = store.stack(name).map(|row| (**row).clone());
        sort(stack);
    }
    let services = saved.stacks.values().flat_map(|stack| &stack.services);
    let nodes = services.filter_map(|one| one.node).chain(saved.volumes.values().filter_map(|one| one.node));
    saved.nodes = nodes.map(|id| (id, store.node(id).map(|node| former(node)).unwrap_or_default())).collect();
    save_objects(store, &mut saved);
    saved
}

fn former(node: &Node) -> FormerNode {
    let mut labels = node.spec.labels.clone();
    // These are settings of the host, such as the length of its drain.
    labels.retain(|label, _| !label.starts_with("skep."));
    FormerNode { hostname: node.description.hostname.clone(), is_manager: node.role == Role::Manager, labels }
}

fn save_objects(store: &Store, saved: &mut SwarmBackup) {
    let networks = store.networks().filter(|network| !network.spec.ingress && !network.spec.labels.contains_key(EXPIRES));
    saved.networks = networks.map(|network| StackNetwork { id: network.id, spec: network.spec.clone() }).collect();
    saved.networks.sort_by_key(|network| network.spec.subnet.is_none());
    let files = [FileKind::Secret, FileKind::Config].into_iter().flat_map(|kind| store.files(kind));
    // The users of Traefik's labels follow from the services.
    let files = files.filter(|file| !file.spec.labels.contains_key(EXPIRES) && !file.spec.name.starts_with(USERS));
    saved.files = files.map(|file| StoredFile { id: file.id, meta: Meta::default(), spec: file.spec.clone() }).collect();
    let certified = store.sites().filter(|site| site.certificate.is_some());
    saved.sites = certified
        .map(|site| Site { name: site.name.clone(), certificate: site.certificate.clone(), ..Site::default() })
        .collect();
    saved.issuer = store.issuer().map(|issuer| {
        let Issuer { url, root, reads_traefik, dns_hook, email, account, binding, .. } = Issuer::clone(issuer);
        Issuer { url, root, reads_traefik, dns_hook, email, account, binding, ..Issuer::default() }
    });
    saved.trusted_proxies = store.cluster().map(|cluster| cluster.trusted_proxies.clone()).unwrap_or_default();
    saved.zone = super::target(store).and_then(|target| target.zone).map(str::to_owned);
    let keys = store.cluster().into_iter().flat_map(|cluster| &cluster.stack_keys);
    saved.keys = keys.map(|key| StackKey { used_at: None, ..key.clone() }).collect();
    saved.webhook = store.alerts().and_then(|alerts| alerts.webhook.clone());
}

fn save_service(store: &Store, service: &Service, volumes: &mut BTreeMap<String, SavedVolume>) -> SavedService {
    let mut spec = service.spec.clone();
    // A swarm without these settings needs them to read the other labels.
    migrations::take_added(&mut spec.labels);
    service.protection.iter().for_each(|given| migrations::add(&mut spec.labels, &given.labels));
    if let ServiceMode::Replicated { replicas } = &mut spec.mode
        && [SCALE_MAX, GROUP].iter().any(|label| spec.labels.contains_key(*label))
        && !spec.labels.contains_key(skep_types::stack::STOPPED_LABEL)
    {
        // The managers choose this number.
        *replicas = 1;
    }
    let names = save_volumes(store, service, volumes);
    let constraints = &spec.task.placement.constraints;
    let suitable: Vec<NodeId> =
        preselect(store, &spec.task).filter(|node| fits_all(constraints, node)).map(|node| node.id).take(2).collect();
    let only = if suitable.len() == 1 && !constraints.is_empty() { suitable.first().copied() } else { None };
    let node = names.iter().find_map(|name| volumes.get(name)?.node).or(only);
    SavedService { spec, after: Vec::new(), node, is_excluded: suitable.is_empty(), volumes: names }
}

/// Adds the volumes of a service, and returns their names.
fn save_volumes(store: &Store, service: &Service, volumes: &mut BTreeMap<String, SavedVolume>) -> BTreeSet<String> {
    let mut names = store.all_volume_names(service);
    names.retain(|name| !store.nodes_with_volume(name).any(|(_, volume)| volume.has_options));
    if names.is_empty() {
        // Each node has its own files under these names.
        names.extend(backup::volumes(&service.spec.task.container).map(str::to_owned));
    }
    for name in &names {
        volumes.entry(name.clone()).or_insert_with(|| locate(store, name));
    }
    let Some(settings) = store.options(service.id).backup().filter(|settings| !settings.to.starts_with(NODE)) else {
        return names;
    };
    if settings.dump.is_some() {
        let without = volumes.iter_mut().filter(|(name, one)| names.contains(*name) && one.backups == VolumeBackups::None);
        without.for_each(|(_, one)| one.backups = VolumeBackups::Dumps(backup::dump_name(&service.spec.name)));
        return names;
    }
    let is_of_swarm = super::target(store).is_some_and(|own| own.to == settings.to && own.secret == settings.secret);
    let own = VolumeBackups::Own { to: settings.to.clone(), secret: settings.secret.clone() };
    for (name, source) in sources(store, service, settings) {
        let volume = volumes.entry(name.clone()).or_insert_with(|| locate(store, &name));
        volume.backups = if is_of_swarm { VolumeBackups::OfSwarm } else { own.clone() };
        volume.node = volume.node.or(source.node);
        volume.group = source.group;
        names.insert(name);
    }
    names
}

/// Describes the files of a volume. After a failover, they still belong to the node with their directory, with all that are tied to them.
fn locate(store: &Store, name: &str) -> SavedVolume {
    let Some(record) = store.volume(name) else { return SavedVolume::default() };
    let home = |name: &str| {
        let all = store.nodes_with_volume(name).filter_map(|(node, _)| Some((node.id, node.directory(name)?.path.clone())));
        all.max_by_key(|(node, _)| *node == record.holder)
    };
    let tied = volume::tied(store, [name.to_owned()]).held_by(store, record.holder);
    SavedVolume {
        node: Some(tied.iter().find_map(|other| home(other)).map_or(record.holder, |(node, _)| node)),
        origin: record.claim.files.origin(),
        directory: home(name).map(|(_, path)| path),
        ..SavedVolume::default()
    }
}

/// Puts each service after its dependencies. Those of different deploys can form a cycle, which loses one of them.
fn sort(stack: &mut SavedStack) {
    let none = BTreeMap::new();
    let after: &BTreeMap<String, Vec<StepDependency>> = stack.versions.as_ref().map_or(&none, |row| &row.after);
    let of = |name: &String| after.get(name).into_iter().flatten();
    let mut open: BTreeMap<String, SavedService> = stack.services.drain(..).map(|one| (one.spec.name.clone(), one)).collect();
    let mut done = BTreeSet::new();
    while !open.is_empty() {
        let is_ready = |name: &&String| of(name).all(|other| !open.contains_key(&other.service));
        let mut ready: Vec<String> = open.keys().filter(is_ready).cloned().collect();
        if ready.is_empty() {
            ready.extend(open.keys().next().cloned());
        }
        for (name, service) in ready.iter().filter_map(|name| open.remove_entry(name)) {
            let after = of(&name).filter(|other| done.contains(&other.service)).cloned().collect();
            stack.services.push(SavedService { after, ..service });
            done.insert(name);
        }
    }
}

/// Returns the images of the services of stacks, and then those of their earlier versions that no registry has.
pub fn images<'a>(stacks: impl Iterator<Item = &'a SavedStack> + Clone) -> Vec<SavedImage> {
    let tasks = stacks.clone().flat_map(|stack| &stack.services).map(|service| &service.spec.task);
    let built = tasks.clone().flat_map(|task| task.pins()).map(|(pin, name)| (Some(pin), name));
    let pulled = tasks.filter(|task| task.image_pin.is_none()).map(|task| task.container.image.as_str());
    let pulled = pulled.filter(|name| name.contains('@') && !is_program(name)).map(|name| (None, name));
    let needed = built.chain(pulled).map(|(pin, name)| SavedImage { pin, name: name.to_owned(), is_needed: true });
    let listed = stacks.flat_map(|stack| &stack.versions).flat_map(|row| row.images.iter().cloned());
    let mut seen = BTreeSet::new();
    let all = needed.chain(listed.map(|(pin, name)| SavedImage { pin: Some(pin), name, is_needed: false }));
    all.filter(|image| seen.insert((image.pin.as_ref().map(|pin| pin.id.clone()), image.name.clone()))).collect()
}
