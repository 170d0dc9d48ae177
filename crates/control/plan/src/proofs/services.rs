//! The services of a proof: copies of those that own volumes, and of those on which they depend. None can reach the production.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use skep_options::{EXPIRES, GROUP, PROOF, USERNS};
use skep_state::Store;
use skep_types::deploy::{Deploy, OrderedService, StepDependency, StepState};
use skep_types::history::STACK_LABEL;
use skep_types::host_access::{self, AccessKind, HostAccess, ISOLATED_LABEL};
use skep_types::object::{Service, TaskState};
use skep_types::proof::{ProofOutcome, STACK};
use skep_types::spec::{Labels, MountKind, NetworkAttachmentSpec, ServiceSpec};
use skep_types::volume::PREVIEW_LABEL;
use skep_types::volume_record::slot_name;
use skep_types::{NetworkId, Time};

/// Time after which the objects of a proof end even if no leader removes them.
const LIFETIME: Duration = Duration::from_hours(24);
/// Bind mounts without which a service starts just as well.
const NEEDLESS: [&str; 3] = ["/etc/localtime", "/etc/timezone", "/dev/null"];
/// Max length of the name of a service.
const MAX_NAME: usize = 63;

/// Returns the labels of the services and the network of a proof.
#[must_use]
pub fn labels(now: Time) -> Labels {
    let end = now.after(LIFETIME).rfc3339();
    [(STACK_LABEL, STACK), (PREVIEW_LABEL, STACK), (EXPIRES, &end)]
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .into()
}

pub(super) fn copy_of(volume: &str) -> String {
    format!("{STACK}_{volume}")
}

/// Returns the reason why no copy of a service can run.
fn obstacle(spec: &ServiceSpec) -> Option<String> {
    let is_harmless = |access: &HostAccess| {
        use AccessKind::{Capability, LogDriver, LogOption, OomScore};
        matches!(access.kind, Capability | LogDriver | LogOption | OomScore)
            || NEEDLESS.iter().any(|path| access.is_bind_of(path))
    };
    let shares =
        spec.labels.contains_key(GROUP) || spec.task.container.settings.iter().any(|one| one.lenders().next().is_some());
    let cause = match host_access::of_task(&spec.task).into_iter().find(|access| !is_harmless(access)) {
        _ if spec.mode.is_job() => "is a job".to_owned(),
        _ if skep_options::value(&spec.labels, PROOF).is_some_and(|value| value == "off") => {
            format!("has the label {PROOF}=off")
        }
        _ if spec.mode.is_stopped() => "is stopped".to_owned(),
        Some(access) => format!("needs {access}"),
        None => shares.then(|| "shares the namespaces of another service".to_owned())?,
    };
    Some(format!("{} {cause}", spec.name))
}

/// Returns the volume that each mount of a service has in its first task.
fn volumes(store: &Store, service: &Service) -> Vec<Option<String>> {
    let slot = store.volume_slots(service).first().copied().unwrap_or(1);
    let name = |source| slot_name(&service.spec, &service.id.to_string(), source, slot, "node");
    let mounts = service.spec.task.container.mounts.iter();
    mounts
        .map(|mount| {
            (mount.kind == MountKind::Volume && !mount.source.is_empty()).then(|| name(&mount.source).unwrap_or_default())
        })
        .collect()
}

/// A service of a proof.
#[derive(Debug)]
struct Copied {
    /// Name of the original.
    of: String,
    /// The volumes whose copies it has.
    volumes: BTreeSet<String>,
    order: OrderedService,
}

/// The deploy of a proof.
#[derive(Debug, Default)]
pub struct Trial {
    /// Each service after its dependencies.
    services: Vec<Copied>,
    /// By volume: the reason why one of its services does not run.
    left_out: BTreeMap<String, String>,
}

/// The circumstances of a [`Trial`].
struct Planning<'a> {
    store: &'a Store,
    network: NetworkId,
    now: Time,
    /// For each service so far: what its dependents wait for, or the reason why they cannot run.
    seen: BTreeMap<String, Result<Vec<StepDependency>, String>>,
    services: Vec<Copied>,
}

impl Planning<'_> {
    /// Adds a service after its dependencies. A job has done its work on the files already, so only its own dependencies count.
    fn add(&mut self, service: &Service) -> Result<Vec<StepDependency>, String> {
        let (store, spec) = (self.store, &service.spec);
        if let Some(known) = self.seen.get(&spec.name) {
            return known.clone();
        }
        // The dependencies of different deploys can form a cycle.
        self.seen.insert(spec.name.clone(), Ok(Vec::new()));
        let add = || {
            obstacle(spec).filter(|_cause| !spec.mode.is_job()).map_or(Ok(()), Err)?;
            let row = spec.labels.get(STACK_LABEL).and_then(|stack| store.stack(stack));
            let mut after: Vec<StepDependency> = Vec::new();
            for StepDependency { service, is_start_enough } in
                row.and_then(|row| row.after.get(&spec.name)).into_iter().flatten()
            {
                let Some(other) = store.service_by_name(service) else { continue };
                let steps = self.add(other)?.into_iter();
                after.extend(
                    steps.map(|step| StepDependency { is_start_enough: *is_start_enough || step.is_start_enough, ..step }),
                );
            }
            after.sort_by(|a, b| (&a.service, a.is_start_enough).cmp(&(&b.service, b.is_start_enough)));
            after.dedup_by(|a, b| a.service == b.service);
            if spec.mode.is_job() {
                return Ok(after);
            }
            let copy = self.copy(service);
            let name = copy.name.clone();
            let (of, volumes) = (spec.name.clone(), volumes(store, service).into_iter().flatten().collect());
            self.services.push(Copied { of, volumes, order: OrderedService { name: name.clone(), spec: Some(copy), after } });
            Ok(vec![StepDependency { service: name, is_start_enough: false }])
        };
        let result = { add }();
        self.seen.insert(spec.name.clone(), result.clone());
        result
    }

    /// Returns the spec for the copy of a service. It has no ports, host names or schedules, and yields to all other tasks.
    fn copy(&self, service: &Service) -> ServiceSpec {
        let (original, mut task, mut labels) = (&service.spec, service.spec.task.clone(), labels(self.now));
        for (mount, volume) in task.container.mounts.iter_mut().zip(volumes(self.store, service)) {
            if let Some(volume) = volume {
                mount.source = copy_of(&volume);
                mount.volume_labels = [PREVIEW_LABEL, STACK_LABEL].map(|label| (label.to_owned(), STACK.to_owned())).into();
            }
        }
        task.container.mounts.retain(|mount| mount.kind != MountKind::Bind);
        task.container
            .labels
            .extend([(STACK_LABEL.to_owned(), STACK.to_owned()), (ISOLATED_LABEL.to_owned(), "true".to_owned())]);
        (task.container.oom_score_adj, task.container.stop_grace) = (1000, Some(Duration::ZERO));
        let settings = task.container.settings.get_or_insert_default();
        settings.host.cpu_shares = 2;
        if !settings.has_no_network() {
            let aliases = task.networks.iter().flat_map(|network| &network.aliases).chain([&original.name]).cloned();
            let aliases = BTreeSet::from_iter(aliases).into_iter().collect();
            task.networks = vec![NetworkAttachmentSpec { target: self.network, aliases, driver_opts: BTreeMap::new() }];
        }
        (task.resources.reserve_memory, task.resources.reserve_nano_cpus) = (0, 0);
        task.resources.reserve_generic.clear();
        (task.log_driver, task.log_options) = (Some("json-file".to_owned()), BTreeMap::new());
        // A preview would get a user namespace, in which not every image starts.
        let userns = original.labels.get(USERNS).cloned().or_else(|| task.userns_mode().is_empty().then(|| "host".to_owned()));
        labels.extend(userns.map(|mode| (USERNS.to_owned(), mode)));
        let name: String = format!("{STACK}_{}-{}", self.services.len() + 1, original.name).chars().take(MAX_NAME).collect();
        let name = name.trim_end_matches(['-', '_', '.']).to_owned();
        ServiceSpec { name, labels, task, update: original.update.clone(), ..ServiceSpec::default() }
    }
}

impl Trial {
    /// Plans the services for the `copies` of volumes, by the names of these volumes.
    #[must_use]
    pub fn new(
        store: &Store,
        members: &[&Arc<Service>],
        copies: &BTreeMap<String, String>,
        network: NetworkId,
        now: Time,
    ) -> Self {
        let mut planning = Planning { store, network, now, seen: BTreeMap::new(), services: Vec::new() };
        let mut left_out = BTreeMap::new();
        for service in members {
            let own = Vec::from_iter(volumes(store, service).into_iter().flatten().filter(|name| copies.contains_key(name)));
            if !own.is_empty()
                && let Some(cause) = obstacle(&service.spec).or_else(|| planning.add(service).err())
            {
                left_out.extend(own.into_iter().map(|name| (name, cause.clone())));
            }
        }
        Self { services: planning.services, left_out }
    }

    /// Returns the services to deploy. There may be none.
    #[must_use]
    pub fn services(&self) -> Vec<OrderedService> {
        self.services.iter().map(|copied| copied.order.clone()).collect()
    }

    /// Returns the result for a volume whose files were restored. `deploy` has ended, or has had its time.
    #[must_use]
    pub fn judge(&self, store: &Store, deploy: Option<&Deploy>, volume: &str) -> ProofOutcome {
        let step = |copied: &Copied| deploy?.steps.iter().find(|step| step.service == copied.order.name);
        let failure = |copied: &Copied| {
            let error = &step(copied).filter(|step| !step.error.is_empty())?.error;
            Some(error.replace(&copied.order.name, &copied.of))
        };
        let own = Vec::from_iter(self.services.iter().filter(|copied| copied.volumes.contains(volume)));
        if own.is_empty() {
            let cause = self.left_out.get(volume).cloned();
            return ProofOutcome::Restored(cause.unwrap_or_else(|| "only the first task of a service is tried".to_owned()));
        }
        let has_begun = |copied: &Copied| {
            let tasks = store.service_by_name(&copied.order.name).into_iter().flat_map(|one| store.tasks_of_service(one.id));
            tasks.into_iter().any(|task| task.status.state >= TaskState::Starting && task.status.state != TaskState::Rejected)
        };
        if let Some((copied, error)) =
            own.iter().find_map(|copied| Some((copied, failure(copied).filter(|_error| has_begun(copied))?)))
        {
            return ProofOutcome::Failed(format!(
                "{} does not start from the backup (if it needs the Internet, set {PROOF}=off): {error}",
                copied.of
            ));
        }
        if own.iter().all(|copied| step(copied).is_some_and(|step| step.state == StepState::Done)) {
            return ProofOutcome::Started;
        }
        let other =
            self.services.iter().find_map(|copied| Some(format!("{} has not started: {}", copied.of, failure(copied)?)));
        ProofOutcome::Skipped(other.unwrap_or_else(|| "its services have not started in time".to_owned()))
    }
}
