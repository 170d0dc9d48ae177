//! Forwards connections from a container to the client's SSH agent (`RUN --mount=type=ssh`).

use std::fs::{File, Permissions};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::PathBuf;
use std::sync::Arc;

use skep_dockerfile::SshMount;
use tokio::net::{UnixListener, UnixStream};
use tokio::task::JoinHandle;

use crate::client::BuildClient;
use crate::order::BuildFailure;

/// Max number of connections at the same time. Programs open one for each SSH connection.
const MAX_CONNECTIONS: usize = 64;

/// A socket that is connected to the client's agent. It ends when this value is dropped.
#[derive(Debug)]
pub(crate) struct AgentSocket {
    /// Path of the socket on the host.
    pub(crate) socket: PathBuf,
    task: JoinHandle<()>,
}

impl Drop for AgentSocket {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl AgentSocket {
    /// Creates a socket in an empty directory. Returns `None` if the client offers no agent.
    pub(crate) async fn open(
        client: &Arc<dyn BuildClient>,
        mount: &SshMount,
        dir: PathBuf,
    ) -> Result<Option<Self>, BuildFailure> {
        let failed = |e: std::io::Error| BuildFailure::new(format!("forward the SSH agent {}: {e}", mount.id));
        if client.ssh(&mount.id).await?.is_none() {
            let text = format!("the client offers no SSH agent {:?}: start an agent and add --ssh {}", mount.id, mount.id);
            return if mount.required { Err(BuildFailure::new(text)) } else { Ok(None) };
        }
        // The path of a socket is limited to 108 bytes, which the path of the data root may exceed.
        let opened = File::open(&dir).map_err(failed)?;
        let listener = UnixListener::bind(format!("/proc/self/fd/{}/agent", opened.as_raw_fd())).map_err(failed)?;
        let socket = dir.join("agent");
        let (mode, uid, gid) = mount.owner;
        std::fs::set_permissions(&socket, Permissions::from_mode(mode)).map_err(failed)?;
        chown(&socket, Some(uid), Some(gid)).map_err(failed)?;
        let task = tokio::spawn(serve(listener, Arc::clone(client), mount.id.clone()));
        Ok(Some(Self { socket, task }))
    }
}

async fn serve(listener: UnixListener, client: Arc<dyn BuildClient>, id: String) {
    let mut connections = tokio::task::JoinSet::new();
    while let Ok((program, _)) = listener.accept().await {
        while connections.try_join_next().is_some() {}
        if connections.len() < MAX_CONNECTIONS {
            connections.spawn(forward(program, Arc::clone(&client), id.clone()));
        }
    }
}

async fn forward(mut program: UnixStream, client: Arc<dyn BuildClient>, id: String) {
    // If the agent is gone, the program sees the end of its connection.
    if let Ok(Some(mut agent)) = client.ssh(&id).await {
        let _ = tokio::io::copy_bidirectional(&mut program, &mut *agent).await;
    }
}
