//! Implements the API's [`skep_api::SwarmBackend`] with this host's membership in a swarm.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use skep_api::{ApiResult, PageLink};
use skep_engine::Engine;
use skep_engine::plugin::Plugins;
use skep_image::ImageStore;
use skep_node::{ManagerExtensions, SecretDrivers, SwarmNode};
use skep_outbound::{Acme, HttpAlerts};
use skep_runner::TaskRunner;
use skep_types::NodeId;
use skep_types::certificate::RenewRequest;
use skep_types::container::Event;
use skep_types::control::{
    Code, ControlError, ControlRequest, ControlResponse, InitRequest, JoinRequest, RestoreRequest, SwarmInfo, SwarmStatus,
};
use skep_types::deploy::DeployRequest;
use skep_types::file::{SecretDriverRequest, SecretDriverResponse};
use skep_types::forecast::{ForecastRequest, TaskForecast};
use skep_types::history::StackChange;
use skep_types::host::LogOptions;
use skep_types::image::SwarmImage;
use skep_types::logs::{LogItem, LogTarget};
use skep_types::metrics::{ResponseCounts, SwarmCounts};
use skep_types::page::PageRole;
use skep_types::recovery::{RecoveryPlan, RecoveryRequest, RecoveryStatus};
use skep_types::stack::Stack;
use skep_types::stack_plan::{PlannedDirectory, StackGoal, StackPlan};
use skep_types::watch::{SwarmMoment, SwarmObjects};
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{broadcast, mpsc};

use super::entry::NodeEntry;
use super::prober::HttpProber;
use super::reload::Live;
use super::scale_sources::SourceReader;
use super::{AnyError, page};

/// dockerd's error for a host that is in a swarm, or is to join one. Without the setting, Skep also keeps containers running in
/// a swarm.
pub(super) const NO_LIVE_RESTORE: &str = "--live-restore daemon configuration is incompatible with swarm mode";

/// This host's membership in a swarm.
pub(crate) struct ClusterApi {
    pub(super) node: SwarmNode,
    engine: Arc<Engine>,
    live: Arc<Live>,
    images: Arc<ImageStore>,
    entry: Arc<NodeEntry>,
}

impl ClusterApi {
    /// Opens the swarm state and resumes the membership.
    pub(crate) async fn open(
        live: Arc<Live>,
        runner: Arc<TaskRunner>,
        engine: Arc<Engine>,
        images: Arc<ImageStore>,
        entry: Arc<NodeEntry>,
        backups: Arc<dyn skep_node::SwarmBackups>,
    ) -> Result<Self, AnyError> {
        let probes = skep_linux::underlay::Probes::new(engine.net.host().claim()?);
        let underlay = Arc::new(super::underlay::HostUnderlay::new(probes));
        let extensions = ManagerExtensions {
            secrets: Some(Arc::new(SecretPlugins(Arc::clone(&engine.plugins)))),
            scale_sources: Some(Arc::new(SourceReader)),
            prober: Some(Arc::new(HttpProber)),
            alerts: Some(Arc::new(HttpAlerts)),
            authority: Some(Arc::new(Acme)),
            backups: Some(backups),
        };
        let node = SwarmNode::open_at(&live.get().swarm_dir(), runner, Some(underlay), extensions).await?;
        tokio::spawn(forward_events(node.events(), Arc::clone(&engine)));
        Ok(Self { node, engine, live, images, entry })
    }

    /// Sends this host's description to the managers if it has changed.
    pub(crate) async fn describe(&self) {
        self.node.describe().await;
    }

    /// Checks that the configuration allows a swarm.
    fn allows_swarm(&self) -> ApiResult<()> {
        let is_incompatible = self.live.get().live_restore == Some(true);
        if is_incompatible { Err(ControlError::new(Code::FailedPrecondition, NO_LIVE_RESTORE)) } else { Ok(()) }
    }

    /// Removes this host's tasks from all load balancers because the host is shutting down.
    pub(crate) async fn withdraw(&self) {
        self.node.withdraw().await;
    }

    /// Stops the agent and the manager. The tasks keep running.
    pub(crate) async fn stop(&self) {
        self.node.stop().await;
    }

    /// Creates the bridge for the tasks' external traffic. Like in Docker, it exists as soon as the host is in a swarm.
    async fn ensure_gwbridge(&self) {
        if let Err(e) = self.engine.net.ensure_gwbridge().await {
            tracing::warn!(error = %e, "cannot create docker_gwbridge; retrying when the first task starts");
        }
    }
}

/// Plugins that provide secrets.
struct SecretPlugins(Arc<Plugins>);

#[async_trait]
impl SecretDrivers for SecretPlugins {
    async fn secret(&self, ask: SecretDriverRequest) -> Result<SecretDriverResponse, String> {
        self.0.secret(&ask).await
    }
}

/// Adds the swarm's events to those of this host.
async fn forward_events(mut events: broadcast::Receiver<Event>, engine: Arc<Engine>) {
    loop {
        match events.recv().await {
            Ok(event) => engine.events.publish(event),
            Err(RecvError::Lagged(missed)) => tracing::warn!(missed, "events of the swarm were dropped: too many at once"),
            Err(RecvError::Closed) => return,
        }
    }
}

#[async_trait]
impl skep_api::ObjectSource for ClusterApi {
    async fn info(&self) -> SwarmInfo {
        self.node.info()
    }

    fn moment(&self) -> SwarmMoment {
        self.node.moment()
    }

    async fn changed(&self, seen: &SwarmMoment) {
        self.node.changed(seen).await;
    }

    fn objects(&self, since: Option<&SwarmMoment>) -> Option<(SwarmMoment, SwarmObjects)> {
        self.node.objects(since)
    }
}

#[async_trait]
impl skep_api::SwarmBackend for ClusterApi {
    async fn init(&self, mut request: InitRequest) -> ApiResult<NodeId> {
        self.allows_swarm()?;
        request.data_path_port = self.engine.net.data_path_port(request.data_path_port).await?;
        let id = self.node.init(request).await?;
        self.ensure_gwbridge().await;
        Ok(id)
    }

    async fn join(&self, request: JoinRequest) -> ApiResult<()> {
        self.allows_swarm()?;
        self.node.join(request).await?;
        self.ensure_gwbridge().await;
        Ok(())
    }

    async fn leave(&self, force: bool) -> ApiResult<()> {
        self.node.leave(force).await?;
        if let Err(e) = self.engine.net.clear_swarm().await {
            tracing::warn!(error = %e, "networks of the swarm not wholly removed");
        }
        Ok(())
    }

    async fn page_link(&self, role: PageRole, lifetime: Duration, creator: &str) -> ApiResult<PageLink> {
        page::create_link(self, &self.live.get(), (role, lifetime), creator).await
    }

    async fn unlock(&self, key: &str) -> ApiResult<()> {
        self.node.unlock(key).await
    }

    async fn status(&self) -> ApiResult<SwarmStatus> {
        self.node.status().await
    }

    async fn backup(&self, key: skep_types::Secret) -> ApiResult<Vec<u8>> {
        self.node.backup(key).await
    }

    async fn restore(&self, request: RestoreRequest) -> ApiResult<NodeId> {
        self.allows_swarm()?;
        let id = self.node.restore(request).await?;
        self.ensure_gwbridge().await;
        Ok(id)
    }

    async fn renew(&self, request: RenewRequest) -> ApiResult<()> {
        self.node.renew(request).await
    }

    async fn counts(&self) -> Option<SwarmCounts> {
        self.node.counts()
    }

    async fn responses(&self) -> ResponseCounts {
        self.entry.responses()
    }

    async fn timeline(&self, after: u64) -> ApiResult<(u64, Vec<Event>)> {
        self.node.timeline(after)
    }

    async fn images(&self) -> ApiResult<Vec<SwarmImage>> {
        self.node.images().await
    }

    async fn call(&self, mut request: ControlRequest) -> ApiResult<ControlResponse> {
        let specs = match &mut request {
            ControlRequest::CreateService { spec } | ControlRequest::UpdateService { spec, rollback: false, .. } => {
                vec![&mut **spec]
            }
            ControlRequest::Deploy { request: DeployRequest::Start(order), .. } => {
                order.services.iter_mut().filter_map(|service| service.spec.as_mut()).collect()
            }
            _ => Vec::new(),
        };
        for spec in specs {
            // The leader may not know yet that this host has built the image.
            let local = self.node.id().and_then(|node| self.images.pin(&spec.task.container.image, node));
            // The spec of an earlier version has its own image.
            spec.task.image_pin = spec.task.image_pin.take().or(local);
        }
        self.node.call_for(&skep_api::current_client(), request).await
    }

    async fn forecast(&self, alternatives: Vec<ForecastRequest>) -> ApiResult<Vec<Vec<TaskForecast>>> {
        self.node.forecast(alternatives).await
    }

    async fn data_status(&self) -> ApiResult<skep_api::DataStatus> {
        self.node.data_status().await
    }

    async fn stack_versions(&self, name: &str, older: Vec<StackChange>) -> ApiResult<Stack> {
        self.node.stack_versions(name, older).await
    }

    async fn plan_stack(&self, name: &str, goal: &StackGoal, simulates: bool) -> ApiResult<StackPlan> {
        if let (StackGoal::Files(files), Some(node)) = (goal, self.node.id())
            && files.facts.is_some()
        {
            let mut files = files.clone();
            // A name without a digest may stand for another image than at the last deploy.
            for task in files.services.iter_mut().map(|service| &mut service.spec.task) {
                task.image_pin = self.images.pin(&task.container.image, node);
            }
            return self.node.plan_stack(name, &StackGoal::Files(files), simulates).await;
        }
        self.node.plan_stack(name, goal, simulates).await
    }

    async fn adopt_directory(&self, directory: &PlannedDirectory) -> ApiResult<()> {
        self.node.adopt_directory(directory).await
    }

    async fn recover(&self, request: &RecoveryRequest) -> ApiResult<RecoveryPlan> {
        self.node.recover(request).await
    }

    async fn recovery_status(&self) -> ApiResult<RecoveryStatus> {
        self.node.recovery_status().await
    }

    async fn needed_volumes(&self) -> ApiResult<std::collections::BTreeMap<String, Option<String>>> {
        self.node.needed_volumes().await
    }

    async fn version_images(&self) -> Vec<String> {
        self.node.version_images()
    }

    async fn logs(&self, target: &LogTarget, options: LogOptions) -> ApiResult<mpsc::Receiver<LogItem>> {
        self.node.logs(target, options).await
    }

    async fn tunnel(&self, task: &str) -> ApiResult<tokio::io::DuplexStream> {
        self.node.tunnel(task).await
    }

    async fn network_tunnel(&self, node: &str) -> ApiResult<tokio::io::DuplexStream> {
        self.node.network_tunnel(node).await
    }

    fn addresses(&self) -> Vec<(String, Ipv4Addr)> {
        skep_linux::runtime::interface_addresses()
    }

    fn default_advertise(&self) -> Option<String> {
        self.live.get().advertise.clone()
    }
}
