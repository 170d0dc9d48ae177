//! The calls of a manager on a node. Unless stated, the answer is the result of the method with the same name in `skep-engine-api`, followed by
//! its stream. Consecutive releases exchange these values, so names never change.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use skep_engine_api::{AttachOptions, CopyOptions, NewVolume, WaitCondition};
use skep_types::container::{CreateContainer, ExecConfig, NetworkJoin};
use skep_types::host::LogOptions;
use skep_types::usage::NewLimits;
use skep_types::{NodeId, TaskId, Time};

#[derive(Serialize, Deserialize)]
pub(crate) enum Call {
    /// Answered with [`ListHead`] and the changed containers. `known` is the number of the list that the manager has.
    List {
        known: u64,
    },
    /// Lets a task create its container, with `volumes` as the definitions of those that the node lacks.
    Create {
        task: TaskId,
        request: Box<CreateContainer>,
        volumes: Vec<NewVolume>,
    },
    /// Answered with true while a manager waits for [`Call::Create`] of this task.
    IsCreating(TaskId),
    /// A call on the container with this ID.
    Container(String, ContainerCall),
    Volume(VolumeCall),
    /// Answered with all events after this time of the node.
    Events {
        after: Time,
    },
    /// Names the manager of the tunnel, before all other calls. The Docker socket of its containers then leads to it.
    Introduce(NodeId),
    /// Answered when a container connects to its Docker socket. The call then carries that connection.
    Accept,
    /// Answered when the routing mesh of the node leads to this task.
    Routed(TaskId),
    /// Answered with the protocol and the port of each listening socket of the host.
    Listeners,
    /// Answered with the address at which the node's containers reach their host, if there is one.
    Gateway,
    /// The containers with these IDs still exist in the swarm, so their restart policies apply after a start of the daemon.
    Resume(BTreeSet<String>),
}

#[derive(Serialize, Deserialize)]
pub(crate) enum ContainerCall {
    Get,
    Start,
    Stop {
        timeout: Option<i64>,
        signal: Option<String>,
    },
    Restart {
        timeout: Option<i64>,
        signal: Option<String>,
    },
    Kill {
        signal: Option<String>,
    },
    Remove {
        force: bool,
        volumes: bool,
    },
    RemoveLink(String),
    Pause,
    Unpause,
    Rename(String),
    Update(Box<NewLimits>),
    Wait(WaitCondition),
    Attach(AttachOptions),
    Detached,
    Resize {
        height: u16,
        width: u16,
    },
    Logs(LogOptions),
    Usage,
    Processes,
    Ps(String),
    Size,
    PathStat(String),
    CopyOut(String),
    CopyIn(String, CopyOptions),
    Changes,
    Export,
    Layer {
        pause: bool,
    },
    Connect(Box<NetworkJoin>),
    Disconnect {
        network: String,
        force: bool,
    },
    CreateExec(Box<ExecConfig>),
    /// A call on the container's exec with this ID.
    Exec(String, ExecCall),
}

#[derive(Serialize, Deserialize)]
pub(crate) enum ExecCall {
    Get,
    Check,
    Start,
    Detached,
    HangUp,
    Resize { height: u16, width: u16 },
}

/// Calls on the volumes of the swarm socket. The node denies them for other volumes.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum VolumeCall {
    List,
    Get(String),
    Create(NewVolume),
    Remove(String),
    Size(String),
}

/// The start of a list of containers.
#[derive(Serialize, Deserialize)]
pub(crate) struct ListHead {
    pub(crate) number: u64,
    /// Containers of the known list that are gone. `None` if this list replaces the known one.
    pub(crate) removed: Option<Vec<String>>,
    /// Number of containers that follow.
    pub(crate) changed: usize,
}
