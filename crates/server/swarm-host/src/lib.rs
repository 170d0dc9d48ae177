//! The swarm socket: all nodes as one Docker host.
//!
//! [`SwarmHost`] implements the traits of `skep-engine-api` on a manager, so the ordinary routes of the API serve it. Each call goes to the
//! [`NodeServer`] of the node that has the container.
//!
//! ```text
//!   api ──► SwarmHost ── create, rename, ports ──► leader: hidden job ──► planner ──► agent ──► runner
//!               │                                                                                ▲ order
//!               └── all calls and streams, in one tunnel for each node ──► NodeServer ───────────┴──► engine
//! ```
#![forbid(unsafe_code)]

mod backend;
mod channel;
mod containers;
mod create;
mod default_network;
mod events;
mod execs;
mod guard;
mod images;
mod jobs;
mod links;
mod listeners;
mod mounts;
mod networks;
mod ports;
mod protocol;
mod returns;
mod server;
mod socket;
mod streams;
mod volumes;

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;

pub use guard::Allowed;
pub use server::NodeServer;
use skep_api::ApiState;
use skep_engine_api::{BuildKit, Builds, Images};
use skep_node::SwarmNode;
use skep_types::control::{Code, ControlError};

/// The containers, volumes and networks of the swarm socket. Its calls fail while this host is not a manager.
#[derive(Clone)]
pub struct SwarmHost {
    node: SwarmNode,
    /// The objects of this host.
    own: Arc<NodeServer>,
    /// The images of this host, with the names that clients see.
    images: Arc<dyn Images>,
    allowed: Allowed,
    /// Paths of this daemon's sockets.
    sockets: Arc<[PathBuf]>,
    links: Arc<links::Links>,
    events: Arc<events::EventLog>,
    /// Held while a container with fixed ports starts, so that a concurrent start does not treat it as stopped.
    publishing: Arc<tokio::sync::Mutex<()>>,
    /// The gateway of the node on which the clients run, if they are containers with a mounted socket.
    client_gateway: Option<Ipv4Addr>,
    /// The node of these clients.
    client_node: Option<skep_types::NodeId>,
}

impl SwarmHost {
    /// Creates the view. A container that mounts one of `sockets` gets the swarm socket instead.
    #[must_use]
    pub fn new(
        node: SwarmNode,
        own: Arc<NodeServer>,
        images: Arc<dyn Images>,
        allowed: Allowed,
        sockets: Vec<PathBuf>,
    ) -> Self {
        let sockets = sockets.into();
        Self {
            node,
            own,
            images,
            allowed,
            sockets,
            links: Arc::default(),
            events: Arc::default(),
            publishing: Arc::default(),
            client_gateway: None,
            client_node: None,
        }
    }

    /// Begins to follow the swarm, and returns the state for the API. The arguments must have this value as their
    /// [rules](skep_engine_api::ImageRules).
    #[must_use]
    pub fn start(self: Arc<Self>, images: Arc<dyn Images>, builds: Arc<dyn Builds>, buildkit: Arc<dyn BuildKit>) -> ApiState {
        let app = ApiState {
            host: self.clone(),
            containers: self.clone(),
            execs: self.clone(),
            images,
            builds,
            buildkit,
            volumes: self.clone(),
            volume_data: self.clone(),
            networks: self.clone(),
            events: self.events.clone(),
            cluster: self.clone(),
            pages: Arc::default(),
            keys: None,
            routes: skep_api::router,
            authorizer: Arc::clone(&self.own.local.authorizer),
        };
        tokio::spawn(Arc::clone(&self.events).follow_images(self.own.local.events.subscribe().1));
        tokio::spawn(self.follow_jobs(app.clone()));
        app
    }
}

fn invalid(text: impl Into<String>) -> ControlError {
    ControlError::new(Code::InvalidArgument, text)
}

fn denied(text: impl Into<String>) -> ControlError {
    ControlError::new(Code::PermissionDenied, text)
}

/// Returns the error of calls that administer the swarm or a host.
fn not_offered<T>() -> Result<T, ControlError> {
    Err(denied(
        "the swarm socket offers only containers, images, builds, volumes and networks: use the ordinary socket of a manager",
    ))
}
