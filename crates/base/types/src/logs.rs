//! Transport of task logs to a client. A manager sends a request to each node that has matching tasks; the node's agent
//! then opens a stream to that manager.

use serde::{Deserialize, Serialize};

use crate::host::{LogOptions, LogRecord};
use crate::{NodeId, ServiceId, StreamId, TaskId};

/// Selection of tasks whose logs are requested.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LogTarget {
    /// All tasks of a service, given by full id, exact name or unique prefix of an id.
    Service(String),
    /// A single task, given in the same way.
    Task(String),
    /// A single task, given in the same way, and all tasks that replace it.
    Slot(String),
    /// All of these. Each node sends their logs in one stream.
    Several(Vec<LogTarget>),
    /// The requests that the nodes have accepted for this host name, or for all if it is empty.
    Requests(String),
}

/// Returns the number under which the requests of a node are sent, like the log of a task. No task has the number of a node.
#[must_use]
pub fn requests_of(node: NodeId) -> TaskId {
    TaskId(node.0)
}

/// Request from a manager to a node to send logs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogRequest {
    /// Random id that the agent repeats at the start of the stream.
    pub id: StreamId,
    /// Address of the manager that waits for the stream, `ip:port`.
    pub manager: String,
    /// Tasks of the node whose logs are requested.
    pub tasks: Vec<TaskId>,
    /// Selection of records, applied to each task.
    pub options: LogOptions,
    /// Instead of the logs of tasks, send the requests for this host name, or for all if it is empty.
    #[serde(default)]
    pub requests: Option<String>,
}

/// Message on a log stream, from an agent to a manager.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LogMessage {
    /// First message of the stream.
    Begin {
        /// Id from [`LogRequest::id`].
        ask: StreamId,
    },
    /// Log records. The records of a task arrive in order.
    Records(Vec<(TaskId, LogRecord)>),
    /// End of the logs. With `follow`, this is sent after the tasks have ended.
    Done,
}

/// Item of the log stream to a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LogItem {
    /// A log record.
    Record {
        /// Node that runs the task.
        node: NodeId,
        /// Id of the service.
        service: ServiceId,
        /// Id of the task.
        task: TaskId,
        /// The record.
        record: LogRecord,
    },
    /// Last item if logs of some tasks are missing. Contains the reason.
    Incomplete(String),
}
