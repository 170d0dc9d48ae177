//! Calls on processes that are started in a running container.

use async_trait::async_trait;
use skep_types::container::{ExecConfig, ExecInfo};

use crate::{Result, Stdio};

/// Execs, identified by their ID.
#[async_trait]
pub trait Execs: Send + Sync + 'static {
    /// Creates an exec for a container and returns its ID.
    async fn create(&self, container: &str, config: ExecConfig) -> Result<String>;
    /// Returns an exec.
    async fn get(&self, id: &str) -> Result<ExecInfo>;
    /// Returns an exec if it can be started.
    async fn check(&self, id: &str) -> Result<ExecInfo>;
    /// Starts an exec.
    async fn start(&self, id: &str) -> Result<Stdio>;
    /// Starts a command that the managers have sent to this host. Its other processes end together with it.
    async fn start_command(&self, id: &str) -> Result<Stdio> {
        self.start(id).await
    }
    /// Records that a client has left an exec with the detach keys.
    async fn detached(&self, id: &str) -> Result<()>;
    /// Ends an exec because its terminal has gone: with a hang-up signal, and forcibly if it ignores that.
    async fn hang_up(&self, id: &str) -> Result<()>;
    /// Resizes the terminal of an exec.
    async fn resize(&self, id: &str, height: u16, width: u16) -> Result<()>;
}
