//! Command lines as an operator types them.

use std::process::Command;

use super::Testbed;
use crate::{Run, that, wait};

impl Testbed {
    /// Returns a shell in the scratch directory, in which `skep` and `docker` use this host. `$0` is the path of `skep`, and `$swarm` the
    /// address of the swarm socket.
    #[must_use]
    pub fn shell(&self, host: &str, line: &str) -> Command {
        let client = self.skep_command(host, &[]);
        let mut shell = Command::new("timeout");
        shell.args(["300", "sh", "-c", &format!(r#"skep() {{ "$0" "$@"; }}; {line}"#)]).arg(client.get_program());
        shell.envs(client.get_envs().filter_map(|(name, value)| Some((name, value?))));
        shell.env("swarm", self.swarm_address(host)).current_dir(self.scratch());
        shell
    }

    /// Runs a line in [`Testbed::shell`].
    #[must_use]
    pub fn sh(&self, host: &str, line: &str) -> Run {
        Run::of(&mut self.shell(host, line))
    }

    /// Repeats a line until its output or its errors contain a text.
    pub fn await_text(&self, host: &str, line: &str, text: &str) {
        wait(&format!("{text:?} from {line}"), || {
            let run = self.sh(host, line);
            that(run.out.contains(text) || run.err.contains(text), format!("{run:?}"))
        });
    }
}
