//! A command of a backup that runs in a container.

use std::io::{self, Read};
use std::sync::Arc;
use std::time::Duration;

use skep_archive::ArchiveReader;
use skep_engine::Engine;
use skep_engine::container::AttachStream;
use skep_engine::error::{EngineError, Result, conflict};
use skep_host_api::shim::Orphans;
use skep_types::backup::ContainerCommand;
use skep_types::container::ExecConfig;
use skep_types::mask::{HIDDEN, Mask};
use skep_types::spec::TaskSpec;

/// Max characters of error messages that are reported: the last ones.
const MAX_ERRORS: usize = 300;
/// Max bytes of error messages that are kept. Secrets are removed before the cut, which could divide one.
const MAX_KEPT: usize = 4096;
/// Time for an abandoned command to release its lock at the end of its input. Then it ends with all its processes.
const RELEASE: Duration = Duration::from_secs(2);
/// Time for reading the secrets of a container. They are in memory, and each takes some milliseconds.
const READING: Duration = Duration::from_secs(10);

/// Runs the command in `$1` with the first shell that has `pipefail`. Older versions of dash lack it, but most of their images have bash.
const WITH_PIPEFAIL: &str = r#"for shell in /bin/sh bash; do
    "$shell" -o pipefail -c : 2>/dev/null && exec "$shell" -o pipefail -c "$1"
done
/bin/sh -c "$1" || exit
echo "no shell in the image has pipefail, so only the last command of the pipe was checked" >&2"#;

/// Returns the arguments that run a command. `pg_dump | gzip` must fail if `pg_dump` does.
fn arguments(command: &str) -> Vec<String> {
    let has_pipe = command.replace("||", "").contains('|');
    let script: &[&str] = if has_pipe { &[WITH_PIPEFAIL, "sh", command] } else { &[command] };
    ["/bin/sh", "-c"].iter().chain(script).map(|word| (*word).to_owned()).collect()
}

/// Returns the values that a command may repeat. The daemon does not keep secrets, so they are read from the container. It does not
/// distinguish them from configs.
async fn mask(engine: &Engine, order: &ContainerCommand) -> io::Result<Mask> {
    let record = engine.find(&order.container).map_err(io::Error::other)?.record();
    let mut contents = Vec::new();
    for file in &record.files {
        let (_, mut chunks) = engine.copy_out(&order.container, &file.path).await.map_err(io::Error::other)?;
        let (mut archive, mut content) = (Vec::new(), Vec::new());
        while let Some(chunk) = chunks.recv().await {
            archive.extend(chunk?);
        }
        let mut reader = ArchiveReader::new(&archive[..]);
        reader.next_entry()?;
        reader.read_to_end(&mut content)?;
        contents.push(content);
    }
    let mut mask = Mask::of_task("", &TaskSpec::default(), contents.iter().map(Vec::as_slice));
    mask.add_variables(&record.info.config.env);
    mask.add_command(&order.command);
    Ok(mask)
}

/// A command that was started. Dropping it ends the command, because nothing reads its output any more.
pub(super) struct RunningCommand {
    engine: Arc<Engine>,
    /// The label with the command.
    label: &'static str,
    id: String,
    stream: AttachStream,
    errors: Vec<u8>,
    order: ContainerCommand,
    has_ended: bool,
}

impl RunningCommand {
    pub(super) async fn start(engine: &Arc<Engine>, label: &'static str, order: &ContainerCommand) -> Result<Self> {
        let cmd = arguments(&order.command);
        let config = ExecConfig { cmd, attach_stdin: true, attach_stdout: true, attach_stderr: true, ..ExecConfig::default() };
        let id = engine.exec_create(&order.container, config).await?;
        let stream = engine.exec_start(&id, Orphans::Killed).await?;
        Ok(Self { engine: Arc::clone(engine), label, id, stream, errors: Vec::new(), order: order.clone(), has_ended: false })
    }

    pub(super) async fn end_input(&self) {
        // Fails if the command has ended.
        let _ = self.stream.input.send(None).await;
    }

    /// Returns the next bytes of the standard output. `None` when the command has ended.
    pub(super) async fn output(&mut self) -> Option<Vec<u8>> {
        while let Some((is_error, bytes)) = self.stream.output.recv().await {
            if !is_error {
                return Some(bytes);
            }
            self.errors.extend_from_slice(&bytes);
            self.errors.drain(..self.errors.len().saturating_sub(MAX_KEPT));
        }
        self.has_ended = true;
        None
    }

    /// Checks the exit code of a command that has ended.
    pub(super) async fn result(&self) -> Result<()> {
        let code = self.engine.execs.get(&self.id)?.exit_code;
        match code {
            Some(0) => Ok(()),
            Some(code) => Err(self.failure(&format!("exited with code {code}")).await),
            None => Err(self.failure("ended without an exit code").await),
        }
    }

    /// Returns the end of the command's error output, without secrets.
    pub(super) async fn errors(&self) -> String {
        let errors = String::from_utf8_lossy(&self.errors);
        if errors.trim().is_empty() {
            return String::new();
        }
        let text = match tokio::time::timeout(READING, mask(&self.engine, &self.order))
            .await
            .unwrap_or_else(|late| Err(late.into()))
        {
            Ok(mask) => mask.apply(errors.trim()),
            Err(error) => format!("{HIDDEN} (its messages may contain secrets, which cannot be read: {error})"),
        };
        text.chars().skip(text.chars().count().saturating_sub(MAX_ERRORS)).collect()
    }

    /// Returns an error with the command's own messages.
    pub(super) async fn failure(&self, cause: &str) -> EngineError {
        let errors = self.errors().await;
        let separator = if errors.is_empty() { "" } else { ": " };
        conflict(format!("the command of {} {cause}{separator}{errors}", self.label))
    }
}

impl Drop for RunningCommand {
    fn drop(&mut self) {
        if self.has_ended {
            return;
        }
        let _ = self.stream.input.try_send(None);
        let (engine, id) = (Arc::clone(&self.engine), self.id.clone());
        tokio::spawn(async move {
            tokio::time::sleep(RELEASE).await;
            if let Err(error) = engine.exec_hang_up(&id).await {
                tracing::warn!(%error, "backups: a command in a container was not ended");
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pipe_fails_if_any_of_its_commands_does() {
        let run = |command: &str| {
            let words = arguments(command);
            let ended = std::process::Command::new(&words[0]).args(&words[1..]).output().expect("a shell");
            (ended.status.code(), String::from_utf8_lossy(&[ended.stdout, ended.stderr].concat()).into_owned())
        };
        assert_eq!(run("(echo refused >&2; exit 3) | cat"), (Some(3), "refused\n".to_owned()));
        assert_eq!(run("echo 'a  b' | cat"), (Some(0), "a  b\n".to_owned()));
        assert_eq!(arguments("a || b"), ["/bin/sh", "-c", "a || b"]);
    }
}
