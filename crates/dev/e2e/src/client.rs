//! The two clients that tests run: `docker` and `skep`.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use crate::Run;
use crate::testbed::Testbed;

/// Returns the directories `usr` of Docker's clients that `cargo xtask test` has unpacked and that run on this machine, with the names of
/// their Debian releases, newest first.
#[must_use]
pub fn unpacked() -> Vec<(&'static str, PathBuf)> {
    let Some(root) = std::env::var_os("SKEP_DOCKER").map(PathBuf::from) else { return Vec::new() };
    // The clients of sid change daily, so they must not decide about a change of Skep.
    let releases: &[&str] = if std::env::var_os("SKEP_SID").is_some() { &["sid", "trixie"] } else { &["trixie"] };
    let all = releases.iter().map(|release| (*release, root.join(release).join("usr")));
    let runs = |usr: &PathBuf| Command::new(usr.join("bin/docker")).arg("--version").stdout(Stdio::null()).status();
    all.filter(|(_, usr)| runs(usr).is_ok_and(|status| status.success())).collect()
}

/// A client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Client {
    /// Docker's own client.
    Docker,
    /// The command line of the binary under test.
    Skep,
}

impl Client {
    /// Both clients, `docker` first.
    pub const BOTH: [Self; 2] = [Self::Docker, Self::Skep];

    /// Name of the client's program.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Docker => "docker",
            Self::Skep => "skep",
        }
    }

    /// Returns the client's command for a host's daemon.
    #[must_use]
    pub fn command(self, bed: &Testbed, host: &str, args: &[&str]) -> Command {
        bed.command_of(self, host, args)
    }

    /// Runs the client against a host's daemon.
    #[must_use]
    pub fn run(self, bed: &Testbed, host: &str, args: &[&str]) -> Run {
        Run::of(&mut self.command(bed, host, args))
    }

    /// Runs a command line in a terminal with 33 rows and 77 columns and returns the terminal's output.
    #[must_use]
    pub fn typed(self, bed: &Testbed, host: &str, args: &str) -> Run {
        let command = self.command(bed, host, &[]);
        let line = format!("stty rows 33 cols 77; exec {} {args}", command.get_program().display());
        let mut terminal = Command::new("script");
        terminal.args(["-qec", &line, "/dev/null"]);
        terminal.envs(command.get_envs().filter_map(|(k, v)| Some((k, v?))));
        Run::of(&mut terminal)
    }

    /// Like [`Client::run`], with arguments that are separated by spaces.
    #[must_use]
    pub fn line(self, bed: &Testbed, host: &str, args: &str) -> Run {
        self.run(bed, host, &args.split_whitespace().collect::<Vec<_>>())
    }
}
