//! The output of a command in a container, for a backup. It is written to the disk first: the target may be slower than a database can
//! keep its snapshot open, and a backup is made only if the command succeeds.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use skep_archive::Directory;
use skep_engine::Engine;
use skep_engine::error::{EngineError, Result, internal};
use skep_options::backup::DUMP;
use skep_types::backup::ContainerCommand;
use tokio::fs::File;
use tokio::io::AsyncWriteExt;

use super::command::RunningCommand;

/// Name of the file with the output.
const FILE: &str = "dump";
/// Time without output after which the command counts as stuck, for example because it waits for a lock.
const SILENCE: Duration = Duration::from_secs(600);

/// A directory with the output of a command. It is deleted on drop, or by the next daemon if this one is killed.
pub(super) struct Dump {
    at: PathBuf,
    /// The end of the error output. A command that succeeds may still report that it has skipped something.
    pub(super) errors: String,
}

impl Drop for Dump {
    fn drop(&mut self) {
        if let Err(error) = skep_archive::remove_tree(&self.at) {
            tracing::warn!(path = %self.at.display(), %error, "backups: the output of a command was not deleted");
        }
    }
}

impl Dump {
    /// Runs a command in a container and stores its output.
    ///
    /// # Errors
    /// The container does not run, the command fails or is stuck, or the disk reports an error.
    pub(super) async fn run(engine: &Arc<Engine>, order: &ContainerCommand) -> Result<Self> {
        let at = engine.volumes.scratch_path().map_err(not_stored)?;
        let dir = Directory::create_of_daemon(&at).map_err(not_stored)?;
        let mut dump = Self { at, errors: String::new() };
        let mut file = File::from_std(dir.create_file(FILE).map_err(not_stored)?);
        dump.errors = write_output(engine, order, &mut file).await?;
        file.flush().await.map_err(not_stored)?;
        Ok(dump)
    }

    pub(super) fn path(&self) -> &Path {
        &self.at
    }
}

fn not_stored(error: std::io::Error) -> EngineError {
    internal("store the output of skep.backup.dump", error)
}

/// Returns the end of the error output.
async fn write_output(engine: &Arc<Engine>, order: &ContainerCommand, file: &mut File) -> Result<String> {
    let mut command = RunningCommand::start(engine, DUMP, order).await?;
    command.end_input().await;
    loop {
        match tokio::time::timeout(SILENCE, command.output()).await {
            Ok(Some(bytes)) => file.write_all(&bytes).await.map_err(not_stored)?,
            Ok(None) => {
                command.result().await?;
                return Ok(command.errors().await);
            }
            Err(_) => return Err(command.failure(&format!("printed nothing for {} minutes", SILENCE.as_secs() / 60)).await),
        }
    }
}
