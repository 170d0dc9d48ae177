//! Tunnels from a manager's client to a task's container, or to the network diagnostics of a node. The manager sends a
//! request to the node; the node's agent then opens a stream to that manager and serves the Engine API on it, limited
//! to the requested container or to network diagnostics.

use serde::{Deserialize, Serialize};

use crate::file::Bytes;
use crate::{StreamId, TaskId};

/// Request from a manager to a node to open a tunnel.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TunnelRequest {
    /// Random id that the agent repeats at the start of the stream.
    pub id: StreamId,
    /// Address of the manager that waits for the stream, `ip:port`.
    pub manager: String,
    /// Task to connect to. Ignored if [`TunnelRequest::network`] is set.
    pub task: TaskId,
    /// Connect to the node's network diagnostics instead of a task.
    #[serde(default)]
    pub network: bool,
    /// Connect to the node's containers of the [swarm socket](crate::swarm_host) instead of a task.
    #[serde(default)]
    pub containers: bool,
}

/// Message on a tunnel, in either direction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TunnelMessage {
    /// First message of the agent.
    Begin {
        /// Id from [`TunnelRequest::id`].
        ask: StreamId,
    },
    /// Bytes of the tunnelled connection.
    Data(Bytes),
    /// The sender has no more data. It can still receive.
    End,
}
