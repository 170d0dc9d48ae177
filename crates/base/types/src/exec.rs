//! Commands that run in a container in addition to its own (`docker exec`).

use serde::{Deserialize, Serialize};

/// Settings of a command that `docker exec` runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct ExecConfig {
    /// Program and arguments.
    pub cmd: Vec<String>,
    /// Additional environment variables, `KEY=value`.
    #[serde(default)]
    pub env: Vec<String>,
    /// Working directory. Empty uses the container's.
    #[serde(default)]
    pub working_dir: String,
    /// User as `user[:group]`. Empty uses the container's.
    #[serde(default)]
    pub user: String,
    /// Allocate a pseudo-terminal.
    #[serde(default)]
    pub tty: bool,
    /// Attach to standard input.
    #[serde(default)]
    pub attach_stdin: bool,
    /// Attach to standard output.
    #[serde(default)]
    pub attach_stdout: bool,
    /// Attach to standard error.
    #[serde(default)]
    pub attach_stderr: bool,
    /// Run with all capabilities.
    #[serde(default)]
    pub privileged: bool,
    /// Initial size of the terminal: rows and columns.
    #[serde(default)]
    pub console_size: Option<(u16, u16)>,
    /// Key sequence with which clients leave the exec, such as `ctrl-a,b`. Empty means the default.
    #[serde(default)]
    pub detach_keys: String,
}

/// A command run by `docker exec`, as its inspect call shows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct ExecInfo {
    /// Id: 64 hexadecimal digits.
    pub id: String,
    /// Id of the container.
    pub container: String,
    /// Settings of the command.
    pub config: ExecConfig,
    /// The command is still running.
    pub running: bool,
    /// Exit code. `None` while the command is running.
    pub exit_code: Option<i32>,
    /// Process id on the host. 0 if the command is not running.
    pub pid: i32,
}
