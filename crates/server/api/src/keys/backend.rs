//! The swarm as a key sees it: the objects of other owners do not exist, and the rules check each change.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use skep_types::container::Event;
use skep_types::control::{
    Code, ControlError, ControlRequest, ControlResponse, InitRequest, JoinRequest, RestoreRequest, SwarmInfo, SwarmStatus,
    TaskView,
};
use skep_types::deploy::{DeployOrder, DeployRequest};
use skep_types::file::{FileKind, StoredFile};
use skep_types::forecast::{ForecastRequest, TaskForecast};
use skep_types::history::StackChange;
use skep_types::host::LogOptions;
use skep_types::image::SwarmImage;
use skep_types::logs::{LogItem, LogTarget};
use skep_types::metrics::{ResponseCounts, SwarmCounts};
use skep_types::object::{Network, Service};
use skep_types::operation::Operation;
use skep_types::page::PageRole;
use skep_types::recovery::{RecoveryPlan, RecoveryRequest, RecoveryStatus};
use skep_types::site::{EntryRequest, EntryStatus};
use skep_types::spec::{Labels, ServiceSpec, TaskSpec};
use skep_types::stack::Stack;
use skep_types::stack_key::StackKey;
use skep_types::stack_plan::{PlannedDirectory, ServiceAction, StackGoal, StackPlan};
use skep_types::watch::{SwarmMoment, SwarmObjects};
use skep_types::{NodeId, ServiceId};
use tokio::io::DuplexStream;
use tokio::sync::mpsc;

use super::earlier;
use super::rules::{self, Checked, Rules, Stage, Tables, stack_of};
use crate::swarm::cluster::unexpected;
use crate::{ApiResult, DataStatus, ObjectSource, PageLink, SwarmBackend};

fn denied(text: String) -> ControlError {
    ControlError::new(Code::PermissionDenied, text)
}

pub(super) fn not_for_keys<T>() -> ApiResult<T> {
    Err(denied("the key of a stack cannot do this: it needs an administrator".to_owned()))
}

/// The same answer as for an object that does not exist.
fn not_found(kind: &str, target: &str) -> ControlError {
    ControlError::new(Code::NotFound, format!("{kind} {target} not found"))
}

/// Returns the stack in the name of one of its objects. The names of a key's stacks differ only in a preview's name, which has no underscore.
fn stack_in<'a>(key: &StackKey, name: &'a str) -> &'a str {
    let end = name.strip_prefix(&key.stack).and_then(|rest| rest.find('_'));
    end.map_or("", |end| &name[..key.stack.len() + end])
}

/// The managers, for one key.
pub(super) struct KeyBackend {
    swarm: Arc<dyn SwarmBackend>,
    pub(super) key: StackKey,
}

impl KeyBackend {
    pub(super) fn new(swarm: Arc<dyn SwarmBackend>, key: StackKey) -> Self {
        Self { swarm, key }
    }

    fn owns(&self, labels: &Labels) -> bool {
        self.key.own(stack_of(labels)).is_some()
    }

    pub(super) fn check_stack(&self, stack: &str) -> ApiResult<()> {
        rules::own(&self.key, stack).map(drop).map_err(denied)
    }

    async fn services(&self, request: ControlRequest) -> ApiResult<Vec<Arc<Service>>> {
        match self.swarm.call(request).await? {
            ControlResponse::Services(all) => Ok(all),
            other => Err(unexpected(&other).0),
        }
    }

    async fn networks(&self, request: ControlRequest) -> ApiResult<Vec<Arc<Network>>> {
        match self.swarm.call(request).await? {
            ControlResponse::Networks(all) => Ok(all),
            other => Err(unexpected(&other).0),
        }
    }

    async fn files(&self, request: ControlRequest) -> ApiResult<Vec<Arc<StoredFile>>> {
        match self.swarm.call(request).await? {
            ControlResponse::Files(all) => Ok(all),
            other => Err(unexpected(&other).0),
        }
    }

    pub(super) async fn own_services(&self) -> ApiResult<Vec<Arc<Service>>> {
        let mut all = self.services(ControlRequest::ListServices).await?;
        all.retain(|service| rules::owns(&self.key, &service.spec));
        Ok(all)
    }

    async fn service(&self, target: &str) -> ApiResult<Arc<Service>> {
        let mut found = self.services(ControlRequest::GetService { target: target.to_owned() }).await?;
        found.pop().filter(|service| rules::owns(&self.key, &service.spec)).ok_or_else(|| not_found("service", target))
    }

    async fn file(&self, kind: FileKind, target: &str) -> ApiResult<Arc<StoredFile>> {
        let mut found = self.files(ControlRequest::GetFile { kind, target: target.to_owned() }).await?;
        found.pop().filter(|file| self.owns(&file.spec.labels)).ok_or_else(|| not_found(kind.as_str(), target))
    }

    async fn earlier(&self) -> ApiResult<Vec<ServiceSpec>> {
        Ok(earlier::specs(&self.swarm.stack_versions(&self.key.stack, Vec::new()).await?))
    }

    /// Returns the settings of the key's tasks, and those that it can return to.
    async fn kept_tasks(&self) -> ApiResult<Vec<TaskSpec>> {
        let earlier = if self.key.is_for_previews { Vec::new() } else { self.earlier().await? };
        let present = self.own_services().await?.into_iter().map(|service| service.spec.task.clone());
        Ok(present.chain(earlier.into_iter().map(|spec| spec.task)).collect())
    }

    /// Returns the networks that the key owns, or that its services are on.
    async fn visible_networks(&self, request: ControlRequest) -> ApiResult<Vec<Arc<Network>>> {
        let tasks = self.kept_tasks().await?;
        let used: BTreeSet<_> = tasks.iter().flat_map(|task| &task.networks).map(|network| network.target).collect();
        let mut all = self.networks(request).await?;
        all.retain(|network| self.owns(&network.spec.labels) || used.contains(&network.id));
        Ok(all)
    }

    /// Returns the secrets or configs that the key owns, or that its containers get.
    async fn visible_files(&self, request: ControlRequest) -> ApiResult<Vec<Arc<StoredFile>>> {
        let tasks = self.kept_tasks().await?;
        let used: BTreeSet<_> = tasks.iter().flat_map(|task| &task.container.files).map(|file| file.id).collect();
        let mut all = self.files(request).await?;
        all.retain(|file| self.owns(&file.spec.labels) || used.contains(&file.id));
        Ok(all)
    }

    /// Returns the tasks of the key. Those of a removed service stay until they have stopped.
    async fn tasks(&self, request: ControlRequest) -> ApiResult<Vec<TaskView>> {
        let mut tasks = match self.swarm.call(request).await? {
            ControlResponse::Tasks(all) => all,
            other => return Err(unexpected(&other).0),
        };
        let services = self.services(ControlRequest::ListServices).await?;
        let is_own: BTreeMap<ServiceId, bool> =
            services.iter().map(|service| (service.id, rules::owns(&self.key, &service.spec))).collect();
        let was_own = |view: &TaskView| {
            let stack = view.spec.as_ref().map_or("", |spec| stack_of(&spec.container.labels));
            self.key.own(stack).is_some() && stack_in(&self.key, &view.task.service_name) == stack
        };
        tasks.retain(|view| is_own.get(&view.task.service).copied().unwrap_or_else(|| was_own(view)));
        Ok(tasks)
    }

    async fn task(&self, target: &str) -> ApiResult<TaskView> {
        self.tasks(ControlRequest::GetTask { target: target.to_owned() }).await?.pop().ok_or_else(|| not_found("task", target))
    }

    async fn tables(&self) -> ApiResult<Tables> {
        let secrets = self.files(ControlRequest::ListFiles { kind: FileKind::Secret }).await?;
        Ok(Tables {
            services: self.services(ControlRequest::ListServices).await?,
            networks: self.networks(ControlRequest::ListNetworks).await?,
            earlier: self.earlier().await?,
            files: [secrets, self.files(ControlRequest::ListFiles { kind: FileKind::Config }).await?].concat(),
            settings: self.swarm.info().await.cluster.map(|cluster| cluster.spec.labels.clone()).unwrap_or_default(),
        })
    }

    async fn check(&self, stack: &str, check: impl FnOnce(&mut Rules<'_>) -> Checked + Send) -> ApiResult<()> {
        self.check_stack(stack)?;
        let tables = self.tables().await?;
        Rules::new(&self.key, &tables, stack).and_then(|mut rules| check(&mut rules)).map_err(denied)
    }

    /// Checks that the key may read a stack. Clients do so several times a second during a deploy, so it loads few tables.
    async fn check_read(&self, stack: &str) -> ApiResult<()> {
        self.check_stack(stack)?;
        rules::check_confined(&self.key, &self.services(ControlRequest::ListServices).await?, stack).map_err(denied)
    }

    /// Checks a volume that the key fills or removes. Returns its stack.
    pub(super) async fn check_volume<'a>(&self, name: &'a str) -> ApiResult<&'a str> {
        let stack = stack_in(&self.key, name);
        if self.key.own(stack).is_none() {
            return Err(denied(format!("this key cannot use the volume {name}: an administrator must deploy this change")));
        }
        self.check(stack, |rules| rules.check_volume(name)).await?;
        Ok(stack)
    }

    /// Checks a volume that a service of the key has or may get.
    pub(super) async fn check_mountable(&self, name: &str) -> ApiResult<()> {
        match self.check(&self.key.stack, |rules| rules.check_mounted(name)).await {
            Ok(()) => Ok(()),
            // It may be that of a preview.
            Err(_) => self.check_volume(name).await.map(drop),
        }
    }

    async fn check_service(&self, stack: &str, spec: &ServiceSpec) -> ApiResult<()> {
        self.check(stack, |rules| rules.check_service(spec, Stage::Final)).await
    }

    async fn start(&self, stack: String, mut order: DeployOrder) -> ApiResult<ControlResponse> {
        if matches!(order.operation, Some(Operation::Restore(_))) {
            return not_for_keys();
        }
        let check = |rules: &mut Rules<'_>| {
            rules.expect(order.services.iter().flat_map(|service| &service.spec));
            let after = order.services.iter().flat_map(|service| &service.after).map(|step| &step.service);
            let names = order.services.iter().map(|service| &service.name).chain(after).chain(&order.removals);
            names.into_iter().try_for_each(|name| rules.check_name(name))?;
            order.services.iter().flat_map(|service| &service.spec).try_for_each(|spec| rules.check_service(spec, Stage::Final))
        };
        self.check(&stack, check).await?;
        order.origin.author = self.key.name();
        self.swarm.call(ControlRequest::Deploy { stack, request: DeployRequest::Start(order) }).await
    }

    /// Returns the state of the key's host names, without the settings of the swarm.
    async fn entry(&self) -> ApiResult<ControlResponse> {
        let services = self.own_services().await?;
        match self.swarm.call(ControlRequest::Entry(EntryRequest::Get)).await? {
            ControlResponse::Entry(status) => {
                let EntryStatus { mut hosts, url, reads_traefik, constraints, nodes, floating, .. } = *status;
                hosts.retain(|host| services.iter().any(|service| service.spec.name == host.service));
                let own = EntryStatus { hosts, url, reads_traefik, constraints, nodes, floating, ..EntryStatus::default() };
                Ok(ControlResponse::Entry(Box::new(own)))
            }
            other => Err(unexpected(&other).0),
        }
    }

    /// Replaces a name by the ID that was checked.
    async fn log_target(&self, target: &LogTarget) -> ApiResult<LogTarget> {
        Ok(match target {
            LogTarget::Service(name) => LogTarget::Service(self.service(name).await?.id.to_string()),
            LogTarget::Task(name) => LogTarget::Task(self.task(name).await?.task.id.to_string()),
            LogTarget::Slot(name) => LogTarget::Slot(self.task(name).await?.task.id.to_string()),
            LogTarget::Several(_) | LogTarget::Requests(_) => return not_for_keys(),
        })
    }

    /// Checks a request that changes something, and sends it with the ID of the object that was checked.
    async fn write(&self, mut request: ControlRequest) -> ApiResult<ControlResponse> {
        match &mut request {
            ControlRequest::CreateService { spec } => self.check_service(stack_of(&spec.labels), spec).await?,
            ControlRequest::UpdateService { target, spec, rollback, version: _ } => {
                let old = self.service(target).await?;
                let next = if *rollback { old.previous_spec.as_deref().unwrap_or(&old.spec) } else { spec };
                self.check_service(stack_of(&old.spec.labels), next).await?;
                *target = old.id.to_string();
            }
            ControlRequest::RemoveService { target } | ControlRequest::RebalanceService { target } => {
                *target = self.service(target).await?.id.to_string();
            }
            ControlRequest::CreateNetwork { spec } => {
                self.check(stack_of(&spec.labels), |rules| rules.check_network(spec)).await?
            }
            ControlRequest::RemoveNetwork { target } => {
                let found = self.networks(ControlRequest::GetNetwork { target: target.clone() }).await?.pop();
                *target = found
                    .filter(|network| self.owns(&network.spec.labels))
                    .ok_or_else(|| not_found("network", target))?
                    .id
                    .to_string();
            }
            ControlRequest::CreateFile { spec } => self.check(stack_of(&spec.labels), |rules| rules.check_file(spec)).await?,
            ControlRequest::UpdateFile { target, spec, version: _ } => {
                let old = self.file(spec.kind, target).await?;
                self.check(stack_of(&old.spec.labels), |rules| rules.check_file(spec)).await?;
                *target = old.id.to_string();
            }
            ControlRequest::RemoveFile { kind, target } => *target = self.file(*kind, target).await?.id.to_string(),
            _ => return not_for_keys(),
        }
        self.swarm.call(request).await
    }
}

/// Fails like the managers do if the filter has removed the requested object.
fn found<T>(all: Vec<T>, kind: &str, target: &str) -> ApiResult<Vec<T>> {
    if all.is_empty() { Err(not_found(kind, target)) } else { Ok(all) }
}

#[async_trait]
impl ObjectSource for KeyBackend {
    async fn info(&self) -> SwarmInfo {
        SwarmInfo { cluster: None, ..self.swarm.info().await }
    }

    fn moment(&self) -> SwarmMoment {
        self.swarm.moment()
    }

    async fn changed(&self, seen: &SwarmMoment) {
        self.swarm.changed(seen).await;
    }

    fn objects(&self, _: Option<&SwarmMoment>) -> Option<(SwarmMoment, SwarmObjects)> {
        None
    }
}

#[async_trait]
impl SwarmBackend for KeyBackend {
    async fn call(&self, request: ControlRequest) -> ApiResult<ControlResponse> {
        use {ControlRequest as Request, ControlResponse as Response};
        // Without a default, so that a new request does not compile until it has a decision.
        match request.clone() {
            Request::ListNodes | Request::GetNode { .. } => self.swarm.call(request).await,
            Request::ListServices => self.own_services().await.map(Response::Services),
            Request::GetService { target } => Ok(Response::Services(vec![self.service(&target).await?])),
            Request::ListTasks | Request::SelectTasks(_) => self.tasks(request).await.map(Response::Tasks),
            Request::GetTask { target } => Ok(Response::Tasks(vec![self.task(&target).await?])),
            Request::CountTasks => match self.swarm.call(request).await? {
                Response::TaskCounts(mut counts) => {
                    let own: BTreeSet<ServiceId> = self.own_services().await?.iter().map(|service| service.id).collect();
                    counts.retain(|(id, _)| own.contains(id));
                    Ok(Response::TaskCounts(counts))
                }
                other => Err(unexpected(&other).0),
            },
            Request::ListNetworks => self.visible_networks(request).await.map(Response::Networks),
            Request::GetNetwork { target } => {
                found(self.visible_networks(request).await?, "network", &target).map(Response::Networks)
            }
            Request::GetNetworkAddresses { network } => {
                let target = network.to_string();
                found(self.visible_networks(Request::GetNetwork { target: target.clone() }).await?, "network", &target)?;
                self.swarm.call(request).await
            }
            Request::ListFiles { .. } => self.visible_files(request).await.map(Response::Files),
            Request::GetFile { kind, target } => {
                found(self.visible_files(request).await?, kind.as_str(), &target).map(Response::Files)
            }
            Request::GetStackHistory { stack }
            | Request::Deploy { stack, request: DeployRequest::Get | DeployRequest::Cancel } => {
                self.check_read(&stack).await?;
                self.swarm.call(request).await
            }
            Request::Deploy { stack, request: DeployRequest::Start(order) } => self.start(stack, order).await,
            Request::Entry(EntryRequest::Get) => self.entry().await,
            Request::CreateService { .. }
            | Request::UpdateService { .. }
            | Request::RemoveService { .. }
            | Request::RebalanceService { .. }
            | Request::CreateNetwork { .. }
            | Request::RemoveNetwork { .. }
            | Request::CreateFile { .. }
            | Request::UpdateFile { .. }
            | Request::RemoveFile { .. } => self.write(request).await,
            Request::GetCluster
            | Request::UpdateCluster { .. }
            | Request::CreateJoinToken { .. }
            | Request::PageAccess(_)
            | Request::StackKey(_)
            | Request::GetUnlockKey
            | Request::GetStatus
            | Request::GetApplied
            | Request::UpdateNode { .. }
            | Request::RemoveNode { .. }
            | Request::NodeLeaves { .. }
            | Request::ChangeJob(..)
            | Request::GetLoads
            | Request::UseVolume { .. }
            | Request::MoveVolume(_)
            | Request::Backups(_)
            | Request::Recover(_)
            | Request::Alerts(_)
            | Request::Entry(_)
            | Request::TryScale { .. }
            | Request::GetScaleHistory { .. } => not_for_keys(),
        }
    }

    async fn stack_versions(&self, name: &str, older: Vec<StackChange>) -> ApiResult<Stack> {
        self.check_read(name).await?;
        self.swarm.stack_versions(name, older).await
    }

    async fn plan_stack(&self, name: &str, goal: &StackGoal, simulates: bool) -> ApiResult<StackPlan> {
        if matches!(goal, StackGoal::Restored(_)) {
            return not_for_keys();
        }
        let mut goal = goal.clone();
        // A plan compares the goal with existing objects, and its errors describe them.
        let check_goal = |rules: &mut Rules<'_>| {
            let StackGoal::Files(files) = &mut goal else { return Ok(()) };
            rules.expect(files.services.iter().map(|service| &service.spec));
            if let Some(facts) = &mut files.facts {
                // Only the administrator can turn a directory into a volume.
                facts.volumes.retain(|path, _| !rules.binds(path));
                facts.volumes.values().chain(&facts.filled).try_for_each(|name| rules.check_mounted(name))?;
            }
            files.networks.iter().try_for_each(|network| rules.check_network(&network.spec))?;
            files.files.iter().try_for_each(|file| rules.check_file(&file.spec))?;
            files.unselected.iter().try_for_each(|service| rules.check_name(&service.spec.name))?;
            files.services.iter().try_for_each(|service| rules.check_service(&service.spec, Stage::Requested))
        };
        self.check(name, check_goal).await?;
        let plan = self.swarm.plan_stack(name, &goal, simulates).await?;
        let check_plan = |rules: &mut Rules<'_>| {
            if let Some(path) = plan.unknown_paths.first().or(plan.directories.first().map(|directory| &directory.path)) {
                return Err(format!("this key cannot use the path {path} of a node: an administrator must deploy this change"));
            }
            rules.expect(plan.services.iter().map(|service| &service.spec));
            let mut changed = plan.services.iter().filter(|service| service.action != ServiceAction::Keep);
            let stage = if simulates { Stage::Shown } else { Stage::Final };
            changed.try_for_each(|service| rules.check_service(&service.spec, stage))
        };
        self.check(name, check_plan).await?;
        Ok(plan)
    }

    async fn logs(&self, target: &LogTarget, options: LogOptions) -> ApiResult<mpsc::Receiver<LogItem>> {
        self.swarm.logs(&self.log_target(target).await?, options).await
    }

    async fn tunnel(&self, task: &str) -> ApiResult<DuplexStream> {
        self.swarm.tunnel(&self.task(task).await?.task.id.to_string()).await
    }

    /// Only `tunnels` uses it, for the volumes of previews.
    async fn network_tunnel(&self, node: &str) -> ApiResult<DuplexStream> {
        self.swarm.network_tunnel(node).await
    }

    /// The images of a key are on the manager that has built them.
    async fn images(&self) -> ApiResult<Vec<SwarmImage>> {
        Ok(Vec::new())
    }

    async fn version_images(&self) -> Vec<String> {
        self.swarm.version_images().await
    }

    fn addresses(&self) -> Vec<(String, Ipv4Addr)> {
        self.swarm.addresses()
    }

    fn default_advertise(&self) -> Option<String> {
        None
    }

    async fn counts(&self) -> Option<SwarmCounts> {
        None
    }

    async fn responses(&self) -> ResponseCounts {
        ResponseCounts::default()
    }

    async fn init(&self, _: InitRequest) -> ApiResult<NodeId> {
        not_for_keys()
    }

    async fn join(&self, _: JoinRequest) -> ApiResult<()> {
        not_for_keys()
    }

    async fn leave(&self, _: bool) -> ApiResult<()> {
        not_for_keys()
    }

    async fn unlock(&self, _: &str) -> ApiResult<()> {
        not_for_keys()
    }

    async fn status(&self) -> ApiResult<SwarmStatus> {
        not_for_keys()
    }

    async fn backup(&self, _: skep_types::Secret) -> ApiResult<Vec<u8>> {
        not_for_keys()
    }

    async fn restore(&self, _: RestoreRequest) -> ApiResult<NodeId> {
        not_for_keys()
    }

    async fn renew(&self, _: skep_types::certificate::RenewRequest) -> ApiResult<()> {
        not_for_keys()
    }

    async fn timeline(&self, _: u64) -> ApiResult<(u64, Vec<Event>)> {
        not_for_keys()
    }

    async fn forecast(&self, _: Vec<ForecastRequest>) -> ApiResult<Vec<Vec<TaskForecast>>> {
        not_for_keys()
    }

    async fn data_status(&self) -> ApiResult<DataStatus> {
        let own: BTreeSet<ServiceId> = self.own_services().await?.iter().map(|service| service.id).collect();
        let mut status = self.swarm.data_status().await?;
        status.services.retain(|id, _| own.contains(id));
        status.volumes.retain(|volume| !volume.users.is_empty() && volume.users.is_subset(&own));
        Ok(status)
    }

    async fn adopt_directory(&self, _: &PlannedDirectory) -> ApiResult<()> {
        not_for_keys()
    }

    async fn recover(&self, _: &RecoveryRequest) -> ApiResult<RecoveryPlan> {
        not_for_keys()
    }

    async fn recovery_status(&self) -> ApiResult<RecoveryStatus> {
        not_for_keys()
    }

    async fn needed_volumes(&self) -> ApiResult<BTreeMap<String, Option<String>>> {
        not_for_keys()
    }

    async fn page_link(&self, _: PageRole, _: Duration, _: &str) -> ApiResult<PageLink> {
        not_for_keys()
    }
}
