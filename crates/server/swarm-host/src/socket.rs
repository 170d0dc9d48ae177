//! The Docker socket in containers. Their node listens on a socket for each manager, which takes the connections through its tunnel.
//!
//! Managers have their own images, so a container stays with the manager that has created it. While that one has no tunnel, another takes over.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use skep_api::ApiState;
use skep_engine_api::Result;
use skep_types::NodeId;
use skep_types::container::{ContainerInfo, HostConfig};
use skep_types::control::{Code, ControlError};
use skep_types::sync::lock;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{mpsc, watch};

use crate::links::{Link, REPEAT};
use crate::mounts::{DOCKER_SOCKET, host_paths, replace_paths};
use crate::protocol::Call;
use crate::streams;

/// The way to a manager.
#[derive(Clone)]
struct Route {
    manager: Option<NodeId>,
    connections: mpsc::Sender<UnixStream>,
}

/// The sockets of a node.
pub(crate) struct ForwardedSockets {
    directory: PathBuf,
    /// Paths on which this daemon listens.
    bound: Mutex<BTreeSet<PathBuf>>,
    /// One for each tunnel, the oldest first.
    routes: watch::Sender<Vec<Route>>,
}

/// The connections for the manager of one tunnel.
pub(crate) struct SocketQueue {
    route: Mutex<Route>,
    connections: tokio::sync::Mutex<mpsc::Receiver<UnixStream>>,
}

impl SocketQueue {
    pub(crate) async fn next(&self) -> Result<UnixStream> {
        let next = self.connections.lock().await.recv().await;
        next.ok_or_else(|| ControlError::new(Code::Unavailable, "the tunnel has ended"))
    }
}

impl ForwardedSockets {
    pub(crate) fn new(exec_root: &Path) -> Self {
        Self { directory: exec_root.join("forwarded"), bound: Mutex::default(), routes: watch::Sender::default() }
    }

    /// Adds a tunnel. It gets connections until its queue is dropped.
    pub(crate) fn queue(&self) -> SocketQueue {
        // Further connections wait in the kernel, where they outlive the tunnel.
        let (sender, receiver) = mpsc::channel(1);
        let route = Route { manager: None, connections: sender };
        self.routes.send_modify(|routes| {
            routes.retain(|other| !other.connections.is_closed());
            routes.push(route.clone());
        });
        SocketQueue { route: Mutex::new(route), connections: receiver.into() }
    }

    /// Records the manager of a tunnel.
    pub(crate) fn introduce(&self, queue: &SocketQueue, manager: NodeId) {
        let mut own = lock(&queue.route);
        own.manager = Some(manager);
        self.routes.send_modify(|routes| {
            for route in routes.iter_mut().filter(|route| route.connections.same_channel(&own.connections)) {
                route.manager = Some(manager);
            }
        });
    }

    /// Every user in a container may connect, because groups differ between nodes. The directory keeps out the users of the host.
    fn bind(&self, path: &Path) -> io::Result<UnixListener> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.directory)?;
        // An earlier daemon may have left it. If it stays, `bind` fails.
        let _ = fs::remove_file(path);
        let listener = UnixListener::bind(path)?;
        fs::set_permissions(path, Permissions::from_mode(0o666))?;
        Ok(listener)
    }

    fn listen(&self, path: &Path) -> Result<()> {
        let mut bound = lock(&self.bound);
        if bound.contains(path) {
            return Ok(());
        }
        let listener = self.bind(path).map_err(|error| {
            ControlError::new(
                Code::Internal,
                format!("provide the Docker socket for containers at {}: {error}", path.display()),
            )
        })?;
        bound.insert(path.to_owned());
        let manager = path.file_name().and_then(|name| name.to_str()?.parse().ok());
        tokio::spawn(forward(listener, manager, self.routes.subscribe()));
        Ok(())
    }

    fn is_own(&self, path: &str) -> bool {
        Path::new(path).parent() == Some(&self.directory)
    }

    /// Replaces the Docker socket in the mounts of a new container, which the manager of `queue` creates.
    pub(crate) fn mount(&self, host: &mut HostConfig, queue: &SocketQueue) -> Result<()> {
        if host_paths(host).contains(&DOCKER_SOCKET) {
            let unknown = || ControlError::new(Code::Unavailable, "mount the Docker socket: the manager has left the swarm");
            let path = self.directory.join(lock(&queue.route).manager.ok_or_else(unknown)?.to_string());
            self.listen(&path)?;
            replace_paths(host, |path| path == DOCKER_SOCKET, &path.display().to_string());
        }
        Ok(())
    }

    /// Creates the sockets that an existing container mounts.
    pub(crate) fn provide_for(&self, host: &HostConfig) -> Result<()> {
        host_paths(host).into_iter().filter(|path| self.is_own(path)).try_for_each(|path| self.listen(Path::new(path)))
    }

    /// Shows the Docker socket again. Clients copy the mounts of their own container to new ones.
    pub(crate) fn hide(&self, mut info: ContainerInfo) -> ContainerInfo {
        replace_paths(&mut info.host, |path| self.is_own(path), DOCKER_SOCKET);
        for mount in info.mounts.iter_mut().filter(|mount| self.is_own(&mount.source)) {
            DOCKER_SOCKET.clone_into(&mut mount.source);
        }
        info
    }
}

/// Returns the newest tunnel of a manager, or else the oldest of all, so that the substitute changes rarely.
fn choose(routes: &[Route], manager: Option<NodeId>) -> Option<&Route> {
    let mut open = routes.iter().filter(|route| !route.connections.is_closed());
    open.clone().rfind(|route| manager.is_some() && route.manager == manager).or_else(|| open.next())
}

/// Hands the connections of one socket to the managers.
async fn forward(listener: UnixListener, manager: Option<NodeId>, mut routes: watch::Receiver<Vec<Route>>) {
    loop {
        let mut connection = match listener.accept().await {
            Ok((connection, _)) => connection,
            Err(error) => {
                tracing::warn!(%error, "swarm socket: a container cannot connect to its Docker socket; retrying");
                tokio::time::sleep(REPEAT).await;
                continue;
            }
        };
        loop {
            let chosen = choose(&routes.borrow_and_update(), manager).cloned();
            match chosen {
                Some(route) => match route.connections.send(connection).await {
                    Ok(()) => break,
                    Err(returned) => connection = returned.0,
                },
                None if routes.changed().await.is_err() => return,
                None => {}
            }
        }
    }
}

/// Serves the API to the containers of a node, until the tunnel breaks.
pub(crate) async fn serve(link: Arc<Link>, app: ApiState) -> Result<()> {
    loop {
        let (mut to, mut from) = link.stream(Call::Accept).await?;
        let (near, far) = tokio::io::duplex(streams::CHUNK);
        tokio::spawn(skep_api::serve_forwarded(app.clone(), far));
        tokio::spawn(async move {
            let (read, write) = tokio::io::split(near);
            let requests = async {
                // The API may have closed the connection. The node ends the call when it has delivered the last response.
                let _ = streams::write_upload(&mut from, write).await;
                while from.receive::<serde::de::IgnoredAny>().await.is_ok() {}
            };
            streams::beside(requests, streams::send_upload(&mut to, read)).await;
        });
    }
}
