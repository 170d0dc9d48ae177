//! An [`ApiState`] for tests of routes and connections: one container, a swarm with a manager, and an authorization plugin.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use serde_json::Value;
use skep_engine_api::{
    AgentConnection, Archive, AttachOptions, BackupInfo, BackupTarget, BuildEvent, BuildKit, BuildMessage, BuildOrder,
    BuildOutput, Builds, CacheFilter, CacheRecord, ContainerCount, Containers, CopyOptions, Distribution, Events, Execs,
    ExitFuture, Host, HostInfo, ImageStep, Images, ImportParameters, LayerPiece, MissingLayer, Networks, NewImage, NewVolume,
    RestoreOrder, Stdio, Transfer, Upload, VolumeData, Volumes, WaitCondition,
};
use skep_types::NodeId;
use skep_types::answers::{PortAnswers, ProbeRequest};
use skep_types::container::{ContainerInfo, CreateContainer, Event, ExecConfig, ExecInfo, NetworkJoin, PathStat, VolumeInfo};
use skep_types::control::{
    Code, ControlError, ControlRequest, ControlResponse, InitRequest, JoinRequest, RestoreRequest, SwarmInfo, SwarmStatus,
};
use skep_types::dataplane::DataPlane;
use skep_types::forecast::{ForecastRequest, TaskForecast};
use skep_types::history::StackChange;
use skep_types::host::{ImageInfo, LocalNetworkInfo, LogOptions, LogRecord, Progress, RegistryAuth, Removed};
use skep_types::image::SwarmImage;
use skep_types::logs::{LogItem, LogTarget};
use skep_types::metrics::{EngineMeasurements, HostCounters, SwarmCounts};
use skep_types::netreport::NetworkReport;
use skep_types::object::Network;
use skep_types::page::PageRole;
use skep_types::stack::Stack;
use skep_types::stack_plan::{StackGoal, StackPlan};
use skep_types::usage::{FilesystemChange, HostLoad, LoadFilter, LoadHistory, NewLimits, Process, ProcessTable, Usage};
use skep_types::watch::{SwarmMoment, SwarmObjects};
use tokio::io::DuplexStream;
use tokio::sync::{broadcast, mpsc};

use crate::{ApiResult, ApiState, AuthorizationPlugins, ObjectSource, PageLink, Pages, SwarmBackend};

/// ID of the only container. Its name is `web`.
pub(crate) const CONTAINER: &str = "c0ffee";

/// Error of all work with uploads.
pub(crate) const FAILURE: &str = "no space left on device";

/// Returns the progress of work that fails before it reads its upload.
fn failed<T>(error: T) -> ApiResult<mpsc::Receiver<T>> {
    let (sender, receiver) = mpsc::channel(1);
    sender.try_send(error).map_err(|e| ControlError::new(Code::Internal, e.to_string()))?;
    Ok(receiver)
}

/// Everything that the API uses. Records what the tests look for.
#[derive(Debug, Default)]
pub(crate) struct Daemon {
    /// Part of the paths that the plugin denies. `None` means that there is no plugin.
    pub(crate) denied: Option<&'static str>,
    /// Requests that the plugin received.
    pub(crate) asked: Mutex<Vec<Value>>,
    /// BuildKit got a connection.
    pub(crate) is_building: AtomicBool,
    /// A connection to another node was opened.
    pub(crate) has_tunnel: AtomicBool,
}

/// Returns the API of a daemon.
pub(crate) fn app(daemon: &Arc<Daemon>) -> ApiState {
    ApiState {
        host: daemon.clone(),
        containers: daemon.clone(),
        execs: daemon.clone(),
        images: daemon.clone(),
        builds: daemon.clone(),
        buildkit: daemon.clone(),
        volumes: daemon.clone(),
        volume_data: daemon.clone(),
        networks: daemon.clone(),
        events: daemon.clone(),
        cluster: daemon.clone(),
        keys: None,
        pages: Arc::new(Pages::default()),
        routes: crate::router,
        authorizer: daemon.clone(),
    }
}

/// Implements a trait: first the methods that tests use, then the signatures of all others.
macro_rules! implement {
    ($name:ident { $($used:tt)* } $(fn $unused:ident($($argument:ty),*) -> $output:ty;)*) => {
        #[async_trait]
        impl $name for Daemon {
            $($used)*
            $(async fn $unused(&self, $(_: $argument),*) -> $output {
                unreachable!(concat!("no test calls ", stringify!($unused)))
            })*
        }
    };
}

impl Host for Daemon {
    fn info(&self) -> HostInfo {
        HostInfo::default()
    }

    fn devices(&self) -> Vec<String> {
        Vec::new()
    }

    fn measurements(&self) -> EngineMeasurements {
        EngineMeasurements::default()
    }
}

impl Events for Daemon {
    fn subscribe(&self) -> (Vec<Event>, broadcast::Receiver<Event>) {
        (Vec::new(), broadcast::channel(1).1)
    }

    fn pruned(&self, _: &str, _: u64) {}
}

implement!(AuthorizationPlugins {
    fn plugins(&self) -> Vec<String> {
        self.denied.iter().map(|_| "guard".to_owned()).collect()
    }

    async fn ask(&self, plugin: &str, _: &str, question: &Value) -> ApiResult<()> {
        self.asked.lock().expect("unlocked").push(question.clone());
        let is_denied = self.denied.is_some_and(|part| question["RequestUri"].as_str().is_some_and(|uri| uri.contains(part)));
        let text = format!("authorization denied by plugin {plugin}");
        if is_denied { Err(ControlError::new(Code::PermissionDenied, text)) } else { Ok(()) }
    }
});

implement!(Containers {
    async fn get(&self, target: &str) -> ApiResult<ContainerInfo> {
        let found = ContainerInfo { id: CONTAINER.to_owned(), name: "web".to_owned(), ..ContainerInfo::default() };
        let missing = || ControlError::new(Code::NotFound, format!("No such container: {target}"));
        if [CONTAINER, "web"].contains(&target) { Ok(found) } else { Err(missing()) }
    }
}
    fn probe(&str, &ProbeRequest) -> ApiResult<PortAnswers>;
    fn list() -> ApiResult<Vec<ContainerInfo>>;
    fn count() -> ContainerCount;
    fn create(CreateContainer) -> ApiResult<String>;
    fn start(&str) -> ApiResult<()>;
    fn stop(&str, Option<i64>, Option<&str>) -> ApiResult<()>;
    fn restart(&str, Option<i64>, Option<&str>) -> ApiResult<()>;
    fn kill(&str, Option<&str>) -> ApiResult<()>;
    fn remove(&str, bool, bool) -> ApiResult<()>;
    fn remove_link(&str) -> ApiResult<()>;
    fn pause(&str) -> ApiResult<()>;
    fn unpause(&str) -> ApiResult<()>;
    fn rename(&str, &str) -> ApiResult<()>;
    fn update(&str, NewLimits) -> ApiResult<Vec<String>>;
    fn wait(&str, WaitCondition) -> ApiResult<ExitFuture>;
    fn attach(&str, AttachOptions) -> ApiResult<Stdio>;
    fn detached(&str) -> ApiResult<()>;
    fn resize(&str, u16, u16) -> ApiResult<()>;
    fn logs(&str, LogOptions) -> ApiResult<mpsc::Receiver<LogRecord>>;
    fn usage(&str) -> ApiResult<Option<Usage>>;
    fn counters() -> ApiResult<HostCounters>;
    fn load_now() -> ApiResult<HostLoad>;
    fn load_history(&LoadFilter) -> LoadHistory;
    fn processes(&str) -> ApiResult<Vec<Process>>;
    fn ps(&str, &str) -> ApiResult<ProcessTable>;
    fn size(&str) -> ApiResult<u64>;
    fn path_stat(&str, &str) -> ApiResult<PathStat>;
    fn copy_out(&str, &str) -> ApiResult<(PathStat, Archive)>;
    fn copy_in(&str, &str, CopyOptions, Upload) -> ApiResult<()>;
    fn changes(&str) -> ApiResult<Vec<FilesystemChange>>;
    fn export(&str) -> ApiResult<Archive>;
    fn layer(&str, bool) -> ApiResult<(ContainerInfo, Archive)>;
    fn dial(&str, u16) -> ApiResult<tokio::net::TcpStream>;
);

implement!(Execs {}
    fn create(&str, ExecConfig) -> ApiResult<String>;
    fn get(&str) -> ApiResult<ExecInfo>;
    fn check(&str) -> ApiResult<ExecInfo>;
    fn start(&str) -> ApiResult<Stdio>;
    fn detached(&str) -> ApiResult<()>;
    fn hang_up(&str) -> ApiResult<()>;
    fn resize(&str, u16, u16) -> ApiResult<()>;
);

implement!(Images {
    async fn load(&self, _: Upload, _: &[String]) -> ApiResult<mpsc::Receiver<Progress>> {
        failed(Progress { error: Some(FAILURE.to_owned()), ..Progress::default() })
    }
}
    fn list() -> Vec<ImageInfo>;
    fn get(&str) -> ApiResult<ImageInfo>;
    fn get_for(&str, &str) -> ApiResult<ImageInfo>;
    fn history(&str) -> ApiResult<Vec<ImageStep>>;
    fn layer_sizes() -> BTreeMap<String, u64>;
    fn tag(&str, &str) -> ApiResult<()>;
    fn remove(&str, &[String], bool) -> ApiResult<Vec<Removed>>;
    fn pull(Transfer) -> ApiResult<mpsc::Receiver<Progress>>;
    fn fetch(&str) -> ApiResult<String>;
    fn push(Transfer) -> ApiResult<mpsc::Receiver<Progress>>;
    fn login(&str, RegistryAuth) -> ApiResult<String>;
    fn distribution(&str, RegistryAuth) -> ApiResult<Distribution>;
    fn describe_own(&str) -> ApiResult<Distribution>;
    fn set_platforms(&str, Vec<skep_engine_api::PlatformBuild>) -> ApiResult<()>;
    fn save(Vec<String>, &[String]) -> ApiResult<Archive>;
    fn missing_layers(Vec<u8>, &str) -> ApiResult<Vec<MissingLayer>>;
    fn append_layer(LayerPiece) -> ApiResult<()>;
    fn complete(Vec<u8>, &str) -> ApiResult<String>;
    fn commit(NewImage, Archive) -> ApiResult<String>;
    fn import(Upload, ImportParameters) -> ApiResult<String>;
    fn download(&str) -> ApiResult<Upload>;
);

implement!(Builds {
    async fn build(&self, _: BuildOrder, _: Upload) -> ApiResult<mpsc::Receiver<BuildEvent>> {
        failed(BuildEvent::Failed { message: FAILURE.to_owned(), code: None, lines: Vec::new() })
    }
}
    fn cancel(&str) -> ();
    fn cache() -> ApiResult<Vec<CacheRecord>>;
    fn prune(CacheFilter) -> ApiResult<Vec<CacheRecord>>;
);

implement!(BuildKit {
    async fn serve(&self, _: Box<dyn AgentConnection>) {
        self.is_building.store(true, Ordering::Relaxed);
    }

    async fn build(&self, _: BuildOrder, _: BuildOutput, _: String, _: Upload) -> ApiResult<mpsc::Receiver<BuildMessage>> {
        failed(BuildMessage::Failed(FAILURE.to_owned()))
    }
}
    fn session(String, Vec<String>, Box<dyn AgentConnection>) -> ();
);

implement!(Volumes {}
    fn list() -> (Vec<VolumeInfo>, Vec<String>);
    fn get(&str) -> ApiResult<VolumeInfo>;
    fn create(NewVolume) -> ApiResult<VolumeInfo>;
    fn remove(&str, bool) -> ApiResult<()>;
    fn size(&str) -> ApiResult<u64>;
    fn kept(Duration) -> Vec<(skep_types::volume::KeptFiles, Option<u64>)>;
    fn remove_kept(&str, &str) -> ApiResult<()>;
);

implement!(VolumeData {}
    fn standbys(Duration) -> Vec<(skep_types::standby::StandbyVolume, Option<u64>)>;
    fn back_up(&str, BackupTarget, &str) -> ApiResult<mpsc::Receiver<Progress>>;
    fn backups(&str, BackupTarget) -> ApiResult<Vec<BackupInfo>>;
    fn check_backups(&str, BackupTarget) -> ApiResult<Vec<BackupInfo>>;
    fn prune_backups(RestoreOrder) -> ApiResult<Vec<BackupInfo>>;
    fn restore(RestoreOrder) -> ApiResult<mpsc::Receiver<Progress>>;
);

implement!(Networks {}
    fn list() -> Vec<LocalNetworkInfo>;
    fn overlays() -> Vec<Network>;
    fn dataplane() -> Option<DataPlane>;
    fn create(LocalNetworkInfo) -> ApiResult<String>;
    fn remove(&str) -> ApiResult<()>;
    fn connect(&str, &str, NetworkJoin) -> ApiResult<()>;
    fn disconnect(&str, &str, bool) -> ApiResult<()>;
    fn report(bool, Vec<(NodeId, String)>) -> NetworkReport;
);

implement!(ObjectSource {
    async fn info(&self) -> SwarmInfo {
        SwarmInfo { control_available: true, ..SwarmInfo::default() }
    }

    fn moment(&self) -> SwarmMoment {
        SwarmMoment::default()
    }

    fn objects(&self, _: Option<&SwarmMoment>) -> Option<(SwarmMoment, SwarmObjects)> {
        None
    }
}
    fn changed(&SwarmMoment) -> ();
);

implement!(SwarmBackend {
    async fn tunnel(&self, task: &str) -> ApiResult<DuplexStream> {
        self.has_tunnel.store(true, Ordering::Relaxed);
        Err(ControlError::new(Code::NotFound, format!("no such task: {task}")))
    }

    fn addresses(&self) -> Vec<(String, std::net::Ipv4Addr)> {
        Vec::new()
    }

    fn default_advertise(&self) -> Option<String> {
        None
    }
}
    fn init(InitRequest) -> ApiResult<NodeId>;
    fn join(JoinRequest) -> ApiResult<()>;
    fn leave(bool) -> ApiResult<()>;
    fn unlock(&str) -> ApiResult<()>;
    fn status() -> ApiResult<SwarmStatus>;
    fn backup(skep_types::Secret) -> ApiResult<Vec<u8>>;
    fn restore(RestoreRequest) -> ApiResult<NodeId>;
    fn renew(skep_types::certificate::RenewRequest) -> ApiResult<()>;
    fn counts() -> Option<SwarmCounts>;
    fn responses() -> skep_types::metrics::ResponseCounts;
    fn timeline(u64) -> ApiResult<(u64, Vec<Event>)>;
    fn images() -> ApiResult<Vec<SwarmImage>>;
    fn call(ControlRequest) -> ApiResult<ControlResponse>;
    fn forecast(Vec<ForecastRequest>) -> ApiResult<Vec<Vec<TaskForecast>>>;
    fn stack_versions(&str, Vec<StackChange>) -> ApiResult<Stack>;
    fn plan_stack(&str, &StackGoal, bool) -> ApiResult<StackPlan>;
    fn adopt_directory(&skep_types::stack_plan::PlannedDirectory) -> ApiResult<()>;
    fn recover(&skep_types::recovery::RecoveryRequest) -> ApiResult<skep_types::recovery::RecoveryPlan>;
    fn data_status() -> ApiResult<crate::DataStatus>;
    fn recovery_status() -> ApiResult<skep_types::recovery::RecoveryStatus>;
    fn version_images() -> Vec<String>;
    fn needed_volumes() -> ApiResult<std::collections::BTreeMap<String, Option<String>>>;
    fn page_link(PageRole, Duration, &str) -> ApiResult<PageLink>;
    fn logs(&LogTarget, LogOptions) -> ApiResult<mpsc::Receiver<LogItem>>;
    fn network_tunnel(&str) -> ApiResult<DuplexStream>;
);
