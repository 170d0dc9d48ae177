//! Runs the docker client, or `skep` as a client, against a daemon's socket.

use std::path::Path;
use std::process::{Command, Stdio};

/// Result of a client command.
#[derive(Debug, Clone)]
pub struct Output {
    /// Arguments, for messages.
    pub args: String,
    /// Exit status; -1 if a signal ended the process.
    pub status: i32,
    /// Standard output, without the last line break.
    pub stdout: String,
    /// Standard error, without the last line break.
    pub stderr: String,
}

impl Output {
    /// Returns the standard output of a successful command.
    ///
    /// # Panics
    /// Panics with the complete output if the command failed.
    #[must_use]
    pub fn ok(self) -> String {
        assert_eq!(self.status, 0, "docker {}\nstdout: {}\nstderr: {}", self.args, self.stdout, self.stderr);
        self.stdout
    }

    /// Returns the standard error of a failed command.
    ///
    /// # Panics
    /// Panics if the command succeeded.
    #[must_use]
    pub fn err(self) -> String {
        assert_ne!(self.status, 0, "docker {} succeeded\nstdout: {}\nstderr: {}", self.args, self.stdout, self.stderr);
        self.stderr
    }
}

/// Runs `docker -H unix://SOCKET ARGS…` with an empty configuration, because the user's could change the output.
///
/// # Panics
/// Panics if the client cannot be started.
#[must_use]
pub fn docker(socket: &Path, args: &[&str]) -> Output {
    run("docker", &mut Command::new("docker"), socket, args)
}

/// Runs the same with the `skep` client under test. `name` is the name under which it is called: `skep` or `docker`.
///
/// # Panics
/// Panics if the client cannot be started.
#[must_use]
pub fn skep(binary: &Path, name: &str, socket: &Path, args: &[&str]) -> Output {
    use std::os::unix::process::CommandExt;
    run(name, Command::new(binary).arg0(name), socket, args)
}

fn run(name: &str, command: &mut Command, socket: &Path, args: &[&str]) -> Output {
    let done = command
        .args(["--config", "/nonexistent", "-H"])
        .arg(format!("unix://{}", socket.display()))
        .args(args)
        .env_remove("DOCKER_HOST")
        .env_remove("DOCKER_CONTEXT")
        .stdin(Stdio::null())
        .output()
        .unwrap_or_else(|e| panic!("run {name} {}: {e}", args.join(" ")));
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim_end().to_owned();
    Output {
        args: args.join(" "),
        status: done.status.code().unwrap_or(-1),
        stdout: text(&done.stdout),
        stderr: text(&done.stderr),
    }
}
