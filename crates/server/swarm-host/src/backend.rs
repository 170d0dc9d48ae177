//! The host that clients see: one with the processors and memory of all nodes, and outside of any swarm. Even a route that is offered by mistake
//! therefore finds no services and no secrets.

use std::net::Ipv4Addr;
use std::time::Duration;

use async_trait::async_trait;
use skep_api::{ObjectSource, PageLink, SwarmBackend};
use skep_engine_api::{Host, HostInfo, Result};
use skep_types::NodeId;
use skep_types::container::Event;
use skep_types::control::{ControlRequest, ControlResponse, InitRequest, JoinRequest, RestoreRequest, SwarmInfo, SwarmStatus};
use skep_types::forecast::{ForecastRequest, TaskForecast};
use skep_types::history::StackChange;
use skep_types::host::LogOptions;
use skep_types::image::SwarmImage;
use skep_types::logs::{LogItem, LogTarget};
use skep_types::metrics::{EngineMeasurements, ResponseCounts, SwarmCounts};
use skep_types::page::PageRole;
use skep_types::recovery::{RecoveryPlan, RecoveryRequest, RecoveryStatus};
use skep_types::stack::Stack;
use skep_types::stack_plan::{PlannedDirectory, StackGoal, StackPlan};
use skep_types::watch::{SwarmMoment, SwarmObjects};
use tokio::io::DuplexStream;
use tokio::sync::mpsc;

use crate::{SwarmHost, guard, not_offered};

impl Host for SwarmHost {
    fn info(&self) -> HostInfo {
        let store = self.store().unwrap_or_default();
        let nodes = || store.nodes().filter(|node| node.accepts_tasks()).map(|node| &node.description);
        let cpus = nodes().map(|node| node.nano_cpus).fold(0, u64::saturating_add) / 1_000_000_000;
        let memory = nodes().map(|node| node.memory).fold(0, u64::saturating_add);
        HostInfo { cpus, memory, ..self.own.local.host.info() }
    }

    fn devices(&self) -> Vec<String> {
        self.own.local.host.devices()
    }

    fn measurements(&self) -> EngineMeasurements {
        self.own.local.host.measurements()
    }
}

#[async_trait]
impl ObjectSource for SwarmHost {
    async fn info(&self) -> SwarmInfo {
        SwarmInfo::default()
    }

    fn moment(&self) -> SwarmMoment {
        SwarmMoment::default()
    }

    async fn changed(&self, _: &SwarmMoment) {
        std::future::pending().await
    }

    fn objects(&self, _: Option<&SwarmMoment>) -> Option<(SwarmMoment, SwarmObjects)> {
        None
    }
}

#[async_trait]
impl SwarmBackend for SwarmHost {
    fn check_route(&self, path: &str) -> Result<()> {
        if matches!(path, "/_ping" | "/version") {
            return Ok(());
        }
        guard::route(path)?;
        self.store().map(drop)
    }

    async fn call(&self, request: ControlRequest) -> Result<ControlResponse> {
        let ControlRequest::CreateNetwork { spec } = request else { return not_offered() };
        Ok(ControlResponse::Networks(vec![self.create_network(spec, "overlay").await?]))
    }

    async fn init(&self, _: InitRequest) -> Result<NodeId> {
        not_offered()
    }

    async fn join(&self, _: JoinRequest) -> Result<()> {
        not_offered()
    }

    async fn leave(&self, _: bool) -> Result<()> {
        not_offered()
    }

    async fn unlock(&self, _: &str) -> Result<()> {
        not_offered()
    }

    async fn status(&self) -> Result<SwarmStatus> {
        not_offered()
    }

    async fn backup(&self, _: skep_types::Secret) -> Result<Vec<u8>> {
        not_offered()
    }

    async fn restore(&self, _: RestoreRequest) -> Result<NodeId> {
        not_offered()
    }

    async fn renew(&self, _: skep_types::certificate::RenewRequest) -> Result<()> {
        not_offered()
    }

    async fn timeline(&self, _: u64) -> Result<(u64, Vec<Event>)> {
        not_offered()
    }

    async fn images(&self) -> Result<Vec<SwarmImage>> {
        not_offered()
    }

    async fn forecast(&self, _: Vec<ForecastRequest>) -> Result<Vec<Vec<TaskForecast>>> {
        not_offered()
    }

    async fn data_status(&self) -> Result<skep_api::DataStatus> {
        not_offered()
    }

    async fn stack_versions(&self, _: &str, _: Vec<StackChange>) -> Result<Stack> {
        not_offered()
    }

    async fn plan_stack(&self, _: &str, _: &StackGoal, _: bool) -> Result<StackPlan> {
        not_offered()
    }

    async fn adopt_directory(&self, _: &PlannedDirectory) -> Result<()> {
        not_offered()
    }

    async fn recover(&self, _: &RecoveryRequest) -> Result<RecoveryPlan> {
        not_offered()
    }

    async fn recovery_status(&self) -> Result<RecoveryStatus> {
        not_offered()
    }

    async fn version_images(&self) -> Vec<String> {
        Vec::new()
    }

    async fn needed_volumes(&self) -> Result<std::collections::BTreeMap<String, Option<String>>> {
        // The socket has only its own volumes.
        Ok(std::collections::BTreeMap::new())
    }

    async fn page_link(&self, _: PageRole, _: Duration, _: &str) -> Result<PageLink> {
        not_offered()
    }

    async fn logs(&self, _: &LogTarget, _: LogOptions) -> Result<mpsc::Receiver<LogItem>> {
        not_offered()
    }

    async fn tunnel(&self, _: &str) -> Result<DuplexStream> {
        not_offered()
    }

    async fn network_tunnel(&self, _: &str) -> Result<DuplexStream> {
        not_offered()
    }

    async fn counts(&self) -> Option<SwarmCounts> {
        None
    }

    async fn responses(&self) -> ResponseCounts {
        ResponseCounts::default()
    }

    fn addresses(&self) -> Vec<(String, Ipv4Addr)> {
        Vec::new()
    }

    fn default_advertise(&self) -> Option<String> {
        None
    }
}
