//! The Docker socket in containers. Their node listens on a socket of its own, and the managers take its connections through their tunnels.

use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use skep_api::ApiState;
use skep_engine_api::Result;
use skep_types::container::{ContainerInfo, HostConfig};
use skep_types::control::{Code, ControlError};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::OnceCell;

use crate::links::Link;
use crate::mounts::{DOCKER_SOCKET, host_paths, replace_paths};
use crate::protocol::Call;
use crate::streams;

/// The socket of a node.
pub(crate) struct ForwardedSocket {
    directory: PathBuf,
    path: String,
    listener: OnceCell<UnixListener>,
}

impl ForwardedSocket {
    pub(crate) fn new(exec_root: &Path) -> Self {
        let directory = exec_root.join("forwarded");
        Self { path: directory.join("sock").display().to_string(), directory, listener: OnceCell::new() }
    }

    /// Every user in a container may connect, because groups differ between nodes. The directory keeps out the users of the host.
    fn bind(&self) -> io::Result<UnixListener> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.directory)?;
        // An earlier daemon may have left it. If it stays, `bind` fails.
        let _ = fs::remove_file(&self.path);
        let listener = UnixListener::bind(&self.path)?;
        fs::set_permissions(&self.path, Permissions::from_mode(0o666))?;
        Ok(listener)
    }

    fn failed(&self, error: &io::Error) -> ControlError {
        ControlError::new(Code::Internal, format!("provide the Docker socket for containers at {}: {error}", self.path))
    }

    async fn listener(&self) -> Result<&UnixListener> {
        self.listener.get_or_try_init(async || self.bind()).await.map_err(|error| self.failed(&error))
    }

    pub(crate) async fn accept(&self) -> Result<UnixStream> {
        Ok(self.listener().await?.accept().await.map_err(|error| self.failed(&error))?.0)
    }

    /// Replaces the Docker socket in the mounts of a new container.
    pub(crate) async fn mount(&self, host: &mut HostConfig) -> Result<()> {
        if host_paths(host).contains(&DOCKER_SOCKET) {
            self.listener().await?;
            replace_paths(host, |path| path == DOCKER_SOCKET, &self.path);
        }
        Ok(())
    }

    /// Creates the socket if an existing container mounts it.
    pub(crate) async fn provide_for(&self, host: &HostConfig) -> Result<()> {
        if host_paths(host).contains(&self.path.as_str()) { self.listener().await.map(drop) } else { Ok(()) }
    }

    /// Shows the Docker socket again. Clients copy the mounts of their own container to new ones.
    pub(crate) fn hide(&self, mut info: ContainerInfo) -> ContainerInfo {
        replace_paths(&mut info.host, |path| path == self.path, DOCKER_SOCKET);
        for mount in info.mounts.iter_mut().filter(|mount| mount.source == self.path) {
            DOCKER_SOCKET.clone_into(&mut mount.source);
        }
        info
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
