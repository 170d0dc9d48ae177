//! A command that locks a database during the last pass of a backup. It prints a line when it has the lock, and releases the lock when its
//! input ends.

use std::sync::Arc;
use std::time::Duration;

use skep_engine::Engine;
use skep_engine::error::Result;
use skep_options::backup::LOCK;
use skep_types::backup::ContainerCommand;

use super::command::RunningCommand;

/// Max time for getting the lock. Other clients of the database may be waiting behind the command.
const LOCKING: Duration = Duration::from_secs(30);
/// Time for the command to end after its input.
const UNLOCKING: Duration = Duration::from_secs(5);

/// A locked database. If this is dropped, or the daemon is killed, the input of the command ends, too.
pub(super) struct Locked(RunningCommand);

impl Locked {
    /// Runs the command until it prints its line.
    ///
    /// # Errors
    /// The container does not run, or the command ends or is stuck.
    pub(super) async fn take(engine: &Arc<Engine>, order: &ContainerCommand) -> Result<Self> {
        let mut command = RunningCommand::start(engine, LOCK, order).await?;
        match tokio::time::timeout(LOCKING, command.output()).await {
            Ok(Some(_)) => Ok(Self(command)),
            Ok(None) => Err(command.failure("ended before it printed a line").await),
            Err(_) => Err(command.failure(&format!("printed no line within {} s", LOCKING.as_secs())).await),
        }
    }

    /// Releases the lock.
    ///
    /// # Errors
    /// The command fails or does not end. It may have lost the lock too early.
    pub(super) async fn release(mut self) -> Result<()> {
        self.0.end_input().await;
        let rest = async { while self.0.output().await.is_some() {} };
        match tokio::time::timeout(UNLOCKING, rest).await {
            Ok(()) => self.0.result().await,
            Err(_) => Err(self.0.failure("did not end after its input").await),
        }
    }
}
