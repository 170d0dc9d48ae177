//! A command of a backup that runs in a container.

use std::sync::Arc;
use std::time::Duration;

use skep_engine::Engine;
use skep_engine::container::AttachStream;
use skep_engine::error::{EngineError, Result, conflict};
use skep_host_api::shim::Orphans;
use skep_types::backup::ContainerCommand;
use skep_types::container::ExecConfig;
use skep_types::mask::Mask;

/// Max characters of error messages that are reported: the last ones.
const MAX_ERRORS: usize = 300;
/// Max bytes of error messages that are kept. Secrets are removed before the cut, which could divide one.
const MAX_KEPT: usize = 4096;
/// Time for an abandoned command to release its lock at the end of its input. Then it ends with all its processes.
const RELEASE: Duration = Duration::from_secs(2);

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

/// A command that was started. Dropping it ends the command, because nothing reads its output any more.
pub(super) struct RunningCommand {
    engine: Arc<Engine>,
    /// The label with the command.
    label: &'static str,
    id: String,
    stream: AttachStream,
    errors: Vec<u8>,
    mask: Mask,
    has_ended: bool,
}

impl RunningCommand {
    pub(super) async fn start(engine: &Arc<Engine>, label: &'static str, order: &ContainerCommand) -> Result<Self> {
        let mut mask = Mask::default();
        mask.add_variables(&engine.find(&order.container)?.info().config.env);
        mask.add_command(&order.command);
        let cmd = arguments(&order.command);
        let config = ExecConfig { cmd, attach_stdin: true, attach_stdout: true, attach_stderr: true, ..ExecConfig::default() };
        let id = engine.exec_create(&order.container, config).await?;
        let stream = engine.exec_start(&id, Orphans::Killed).await?;
        Ok(Self { engine: Arc::clone(engine), label, id, stream, errors: Vec::new(), mask, has_ended: false })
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
    pub(super) fn result(&self) -> Result<()> {
        match self.engine.execs.get(&self.id)?.exit_code {
            Some(0) => Ok(()),
            Some(code) => Err(self.failure(&format!("exited with code {code}"))),
            None => Err(self.failure("ended without an exit code")),
        }
    }

    /// Returns the end of the command's error output, without secrets.
    pub(super) fn errors(&self) -> String {
        let text = self.mask.apply(String::from_utf8_lossy(&self.errors).trim());
        text.chars().skip(text.chars().count().saturating_sub(MAX_ERRORS)).collect()
    }

    /// Returns an error with the command's own messages.
    pub(super) fn failure(&self, cause: &str) -> EngineError {
        let errors = self.errors();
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
