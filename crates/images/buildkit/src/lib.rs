//! BuildKit's API, for `docker buildx`, `docker compose` and `docker buildx bake`.
//!
//! A client opens connections in both directions. On the first it calls the daemon; on the second, its session, the daemon
//! calls the client:
//!
//! ```text
//!             ──── /grpc ───►  control, bridge ──► skep_build::Builder
//!   client                                              │
//!             ◄── /session ──  session, files  ◄────────┘ files, secrets, credentials
//! ```
//!
//! One build consists of several calls, which `builds` connects: `Control/Solve` waits until the client has planned the build
//! with `LLBBridge/Solve` and accepts the plan with `LLBBridge/Return`; then it runs the build. `Control/Status` returns the
//! progress.

#![forbid(unsafe_code)]

mod both;
mod bridge;
mod builds;
mod client;
mod codec;
mod content;
mod control;
mod failure;
mod files;
mod graph;
mod history;
mod http;
mod message;
mod options;
mod outputs;
mod policy;
mod questions;
#[cfg(test)]
mod replay;
mod service;
mod session;
mod sources;
mod status;
mod tunnel;
mod upload;
mod usage;

/// Generated code of the services.
#[allow(missing_docs, unreachable_pub, clippy::all, unused)]
mod rpc {
    include!(concat!(env!("OUT_DIR"), "/moby.buildkit.v1.Control.rs"));
    include!(concat!(env!("OUT_DIR"), "/moby.buildkit.v1.frontend.LLBBridge.rs"));
    include!(concat!(env!("OUT_DIR"), "/containerd.services.content.v1.Content.rs"));
}

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use skep_build::{BuildClient, BuildService, Builder, Reporter, emulated_platforms};
use skep_dockerfile::Platform;
use tokio::sync::Semaphore;
use tonic::Status;
use tonic::service::Routes;

use crate::bridge::BridgeService;
use crate::builds::{OpenedBuild, RunningBuilds, SharedBuild, SolvedPlan};
use crate::client::SessionClient;
use crate::control::ControlService;
use crate::failure::{DockerfileText, status, unsupported};
use crate::history::{History, LogService};
use crate::message::{BridgeSolveRequest, BuilderVersion, Definition, SourcePolicy, WorkerRecord};
use crate::options::{SolveOptions, is_own_frontend};
use crate::policy::Policies;
use crate::rpc::content_server::ContentServer;
use crate::rpc::control_server::ControlServer;
use crate::rpc::l_l_b_bridge_server::LLBBridgeServer;
use crate::session::ClientSessions;
use crate::upload::LazyContext;

/// Max open connections. A client opens several for each build and closes most of them unused.
const MAX_CONNECTIONS: usize = 1024;

/// Facts about this host that clients request.
#[derive(Debug, Clone)]
pub struct WorkerFacts {
    /// Platform of this host.
    pub platform: Platform,
    /// Version of Skep.
    pub version: String,
    /// Address that `--add-host NAME:host-gateway` stands for.
    pub host_gateway: Option<IpAddr>,
}

/// Serves BuildKit's API.
#[derive(Clone)]
pub struct BuildKitServer {
    /// Receives the files of clients that send them with the request.
    classic: Arc<BuildService>,
    shared: Arc<ServerState>,
    routes: Routes,
}

impl std::fmt::Debug for BuildKitServer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BuildKitServer").field("facts", &self.shared.facts).finish_non_exhaustive()
    }
}

impl BuildKitServer {
    /// Creates the services. They are the same on all connections. Builds share everything with those of the classic API.
    #[must_use]
    pub fn new(classic: Arc<BuildService>, facts: WorkerFacts) -> Self {
        let shared = Arc::new(ServerState {
            builder: classic.builder(),
            facts,
            builds: RunningBuilds::default(),
            history: History::default(),
            sessions: Arc::new(ClientSessions::new()),
            connections: Semaphore::new(MAX_CONNECTIONS),
        });
        let control = ControlServer::new(ControlService(Arc::clone(&shared)));
        let bridge = LLBBridgeServer::new(BridgeService(Arc::clone(&shared)));
        let logs = ContentServer::new(LogService(Arc::clone(&shared)));
        Self { classic, shared, routes: Routes::new(control).add_service(bridge).add_service(logs).prepare() }
    }

    /// Returns the client with a session.
    fn client(&self, session: String) -> Arc<dyn BuildClient> {
        Arc::new(SessionClient {
            sessions: Arc::clone(&self.shared.sessions),
            session,
            directories: BTreeMap::new(),
            dockerfile_at: (String::new(), String::new()),
            dockerfile: DockerfileText::default(),
            upload: None,
            policies: Policies::default(),
            platform: self.shared.facts.platform.clone(),
        })
    }
}

/// State of all connections.
struct ServerState {
    builder: Arc<Builder>,
    facts: WorkerFacts,
    builds: RunningBuilds,
    history: History,
    sessions: Arc<ClientSessions>,
    connections: Semaphore,
}

impl ServerState {
    /// Returns this host as BuildKit describes a builder.
    fn worker(&self) -> WorkerRecord {
        // Clients take the first as the default.
        let platforms = std::iter::once(self.facts.platform.clone()).chain(emulated_platforms());
        // Without this label, buildx itself rejects several platforms, exported caches and archives of images.
        let snapshotter = ("org.mobyproject.buildkit.worker.snapshotter".to_owned(), "overlayfs".to_owned());
        let gateway = self
            .facts
            .host_gateway
            .map(|address| ("org.mobyproject.buildkit.worker.moby.host-gateway-ip".to_owned(), address.to_string()));
        WorkerRecord {
            id: "skep".to_owned(),
            labels: gateway.into_iter().chain([snapshotter]).collect(),
            platforms: platforms
                .map(|Platform { architecture, os, variant }| message::PlatformMessage { architecture, os, variant })
                .collect(),
            version: Some(BuilderVersion { package: "skep".to_owned(), version: self.facts.version.clone() }),
        }
    }

    /// Returns the client of a build. `directories` are sessions for single directories, `policies` further rules about sources.
    fn client(
        &self,
        build: &SharedBuild,
        opened: OpenedBuild,
        directories: BTreeMap<String, String>,
        policies: Vec<SourcePolicy>,
    ) -> SessionClient {
        let OpenedBuild { session, policies: mut rules, .. } = opened;
        rules.given.extend(policies);
        SessionClient {
            sessions: Arc::clone(&self.sessions),
            session,
            directories,
            dockerfile_at: (String::new(), String::new()),
            dockerfile: Arc::clone(&build.dockerfile),
            upload: None,
            policies: rules,
            platform: self.facts.platform.clone(),
        }
    }

    /// Checks the options of a build, and connects it to its client.
    async fn order(&self, build: &SharedBuild, frontend: &Frontend<'_>) -> Result<(SolveOptions, Arc<SessionClient>), Status> {
        let Frontend { name, options, inputs, policies } = *frontend;
        // With `BUILDKIT_SYNTAX`, clients name the image of a frontend. That of Dockerfiles is built in.
        let image = options.get("source").filter(|_| name == "gateway.v0");
        if name != "dockerfile.v0" && !image.is_some_and(|image| is_own_frontend(image)) {
            return Err(unsupported(format_args!("the build frontend {:?}", image.map_or(name, String::as_str))));
        }
        let opened = build.opened().await?;
        let mut options = SolveOptions::read(options, inputs, &opened.entitlements, &self.facts.platform)?;
        options.read_cache(opened.cache.as_ref())?;
        if options.upload.is_some() && options.orders().len() > 1 {
            return Err(failure::rejected("a context from standard input can be built for one platform only: unpack it first"));
        }
        let client = SessionClient {
            dockerfile_at: (options.order.dockerfile_context.clone(), options.order.dockerfile.clone()),
            upload: options.upload.take().map(|id| LazyContext::new(Arc::clone(&self.builder), id)),
            ..self.client(build, opened, options.sessions.clone(), policies.to_vec())
        };
        Ok((options, Arc::new(client)))
    }

    /// Plans a build.
    async fn plan(&self, build: &SharedBuild, frontend: &Frontend<'_>) -> Result<SolvedPlan, Status> {
        let (options, client) = self.order(build, frontend).await?;
        let reporter = build.reporter()?;
        let mut planned = Vec::new();
        for (platform, order) in options.orders() {
            let one = self.builder.plan(order, Arc::clone(&client) as _, reporter.clone()).await;
            planned.push((platform, one.map_err(|e| status(&e, &build.dockerfile))?));
        }
        // Clients drop warnings that arrive before the first step.
        warn(&reporter, options.warnings).await;
        Ok(SolvedPlan { planned, client })
    }
}

/// A request to build a Dockerfile.
#[derive(Clone, Copy)]
struct Frontend<'a> {
    /// The program that reads the Dockerfile.
    name: &'a str,
    options: &'a BTreeMap<String, String>,
    /// Contexts that are graphs, by name.
    inputs: &'a BTreeMap<String, Definition>,
    /// Rules about the sources of the build.
    policies: &'a [SourcePolicy],
}

impl<'a> Frontend<'a> {
    fn of(request: &'a BridgeSolveRequest) -> Self {
        let BridgeSolveRequest { frontend, options, inputs, source_policies, .. } = request;
        Self { name: frontend, options, inputs, policies: source_policies }
    }
}

/// Reports options without an effect.
async fn warn(reporter: &Reporter, warnings: Vec<String>) {
    for message in warnings {
        skep_build::warn(reporter, message).await;
    }
}
