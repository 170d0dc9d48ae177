//! The Docker Engine HTTP API: routes, JSON, streams and Docker's exact texts, on top of the traits [`Engine`] and
//! [`SwarmBackend`].
//!
//! No other crate of the daemon deals with Docker's JSON. This crate depends on neither the cluster's state nor the kernel.

#![forbid(unsafe_code)]
// The objects of `inspect` and `info` are long.
#![recursion_limit = "256"]

mod array_text;
mod body;
mod boundary;
mod command;
mod error;
mod fields;
mod filters;
#[doc(hidden)]
pub mod fuzz;
mod host;
mod json_error;
mod keys;
mod metrics;
mod own;
mod query;
mod requests;
#[cfg(test)]
mod round_trip;
mod router;
mod schema;
mod server;
mod swarm;
#[cfg(test)]
mod test_app;
mod time;
mod version;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
pub use own::page_access::{PageApi, PageLink, PageUser};
pub use own::probe::probe_task;
pub use own::url_check::visit;
pub use own::watch_feed::{ObjectSource, Pages};
pub use router::router;
pub use server::authorize::AuthorizationPlugins;
pub use server::client::current_client;
pub use server::listen::{ListenError, Listener, serve};
pub use server::scope::{serve_container, serve_network};
pub use server::tls::ServerTls;
use skep_engine_api::{BuildKit, Builds, Containers, Events, Execs, Host, Images, Networks, VolumeData, Volumes};
pub use skep_explain::data::DataStatus;
use skep_types::NodeId;
use skep_types::container::Event;
use skep_types::control::{
    ControlError, ControlRequest, ControlResponse, InitRequest, JoinRequest, RestoreRequest, SwarmStatus,
};
use skep_types::forecast::{ForecastRequest, TaskForecast};
use skep_types::history::StackChange;
use skep_types::host::LogOptions;
use skep_types::image::SwarmImage;
use skep_types::logs::{LogItem, LogTarget};
use skep_types::metrics::SwarmCounts;
use skep_types::page::PageRole;
use skep_types::recovery::{RecoveryPlan, RecoveryRequest, RecoveryStatus};
use skep_types::stack::Stack;
use skep_types::stack_plan::{PlannedDirectory, StackGoal, StackPlan};
use tokio::sync::mpsc;

pub use command::run_command;
pub use host::network_create::overlay_for;
pub use host::networks::subnets;
pub use keys::{KeyHost, KeyImages};
pub use metrics::serve_metrics;
pub use version::{API_VERSION, MIN_API_VERSION};

/// Result of a call. The error has a class and a text for the client.
pub type ApiResult<T> = Result<T, ControlError>;

/// This host's membership in a swarm, and the swarm itself.
#[async_trait]
pub trait SwarmBackend: ObjectSource {
    /// Checks that the socket offers a path, which has no API version.
    fn check_route(&self, _path: &str) -> ApiResult<()> {
        Ok(())
    }
    /// Creates a swarm.
    async fn init(&self, request: InitRequest) -> ApiResult<NodeId>;
    /// Joins a swarm.
    async fn join(&self, request: JoinRequest) -> ApiResult<()>;
    /// Leaves the swarm.
    async fn leave(&self, force: bool) -> ApiResult<()>;
    /// Unlocks a manager that started locked.
    async fn unlock(&self, key: &str) -> ApiResult<()>;
    /// Returns the state of the managers.
    async fn status(&self) -> ApiResult<SwarmStatus>;
    /// Returns a backup of the swarm. Without a key, it is encrypted with one of the swarm.
    async fn backup(&self, key: skep_types::Secret) -> ApiResult<Vec<u8>>;
    /// Creates a swarm with a single manager from a backup. Returns the ID of this node.
    async fn restore(&self, request: RestoreRequest) -> ApiResult<NodeId>;
    /// Requests a new certificate for this host, and uses new addresses.
    async fn renew(&self, request: skep_types::certificate::RenewRequest) -> ApiResult<()>;
    /// Returns the number of objects in the swarm, if this host is a manager.
    async fn counts(&self) -> Option<SwarmCounts>;
    /// Returns the numbers of this node's responses for host names.
    async fn responses(&self) -> skep_types::metrics::ResponseCounts;
    /// Returns the timeline of the swarm after the transaction `after`, and the index of the last transaction that it contains. Fails if this
    /// host is not a manager.
    async fn timeline(&self, after: u64) -> ApiResult<(u64, Vec<Event>)>;
    /// Returns the images of the swarm. Fails if this host is not a manager.
    async fn images(&self) -> ApiResult<Vec<SwarmImage>>;
    /// Sends a request to the leader and returns its response. The client is [`current_client`].
    async fn call(&self, request: ControlRequest) -> ApiResult<ControlResponse>;
    /// Simulates alternative changes and returns the effect of each on the tasks. Nothing is written.
    async fn forecast(&self, alternatives: Vec<ForecastRequest>) -> ApiResult<Vec<Vec<TaskForecast>>>;
    /// Returns whether the data of the swarm are safe.
    async fn data_status(&self) -> ApiResult<DataStatus>;
    /// Returns the versions of a stack. `older` are changes from before the managers recorded any.
    async fn stack_versions(&self, name: &str, older: Vec<StackChange>) -> ApiResult<Stack>;
    /// Plans the way to the goal of a stack. Nothing is written. With `simulates`, the plan has the effects on tasks.
    async fn plan_stack(&self, name: &str, goal: &StackGoal, simulates: bool) -> ApiResult<StackPlan>;
    /// Lets a node use one of its directories for a volume, and makes it the holder.
    async fn adopt_directory(&self, directory: &PlannedDirectory) -> ApiResult<()>;
    /// Makes a step of a recovery, and returns the work that was left before it.
    async fn recover(&self, request: &RecoveryRequest) -> ApiResult<RecoveryPlan>;
    /// Returns the state of the backup of the stacks.
    async fn recovery_status(&self) -> ApiResult<RecoveryStatus>;
    /// Returns the IDs and digests of the images that the versions of stacks name, from the tables of this host.
    async fn version_images(&self) -> Vec<String>;
    /// Returns the volumes of this host that a prune must keep, each with a service that would wait for it, if there is one.
    async fn needed_volumes(&self) -> ApiResult<std::collections::BTreeMap<String, Option<String>>>;
    /// Creates a link to the web page that this host serves. The link ends with the session `creator`, unless that is empty.
    async fn page_link(&self, role: PageRole, lifetime: Duration, creator: &str) -> ApiResult<PageLink>;
    /// Returns the logs of tasks from all nodes. With `follow`, the stream continues until the receiver is dropped.
    async fn logs(&self, target: &LogTarget, options: LogOptions) -> ApiResult<mpsc::Receiver<LogItem>>;
    /// Opens a connection to a task's node that serves the Engine API of the task's container.
    async fn tunnel(&self, task: &str) -> ApiResult<tokio::io::DuplexStream>;
    /// Opens a connection to a node that serves `/skep/v1/network/…`.
    async fn network_tunnel(&self, node: &str) -> ApiResult<tokio::io::DuplexStream>;
    /// Returns the addresses of this host that can be advertised, with their interfaces.
    fn addresses(&self) -> Vec<(String, std::net::Ipv4Addr)>;
    /// Returns the default advertise address (`--swarm-default-advertise-addr`).
    fn default_advertise(&self) -> Option<String>;
}

/// State shared by all routes.
#[derive(Clone)]
pub struct ApiState {
    /// The daemon and its host.
    pub host: Arc<dyn Host>,
    /// Containers.
    pub containers: Arc<dyn Containers>,
    /// Processes started in containers.
    pub execs: Arc<dyn Execs>,
    /// Images.
    pub images: Arc<dyn Images>,
    /// Image builds.
    pub builds: Arc<dyn Builds>,
    /// Builds of `docker buildx` and Compose.
    pub buildkit: Arc<dyn BuildKit>,
    /// Volumes.
    pub volumes: Arc<dyn Volumes>,
    /// Backups and standbys of volumes.
    pub volume_data: Arc<dyn VolumeData>,
    /// Networks of this host.
    pub networks: Arc<dyn Networks>,
    /// Events of all objects.
    pub events: Arc<dyn Events>,
    /// The swarm.
    pub cluster: Arc<dyn SwarmBackend>,
    /// The pages that follow the swarm.
    pub pages: Arc<Pages>,
    /// The plugins that decide about requests.
    pub authorizer: Arc<dyn AuthorizationPlugins>,
    /// The host's part in the keys of stacks. `None` if the socket does not offer them.
    pub keys: Option<Arc<dyn KeyHost>>,
    /// Builds the routes: [`router()`]. Some routes serve connections themselves, and must not depend on the table that lists them.
    pub routes: fn(Self) -> axum::Router,
}

impl ApiState {
    /// Returns all routes with this state.
    fn router(&self) -> axum::Router {
        (self.routes)(self.clone())
    }
}

impl std::fmt::Debug for ApiState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("App")
    }
}

/// Serves the API to a client whose connection another node has accepted, until it closes.
pub async fn serve_forwarded(app: ApiState, io: tokio::io::DuplexStream) {
    server::listen::serve_client(io, app.router(), app, Default::default()).await;
}
