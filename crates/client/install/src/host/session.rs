//! Connections to hosts: one `ssh` process for each host, whose connection all later commands share. On Windows, each command
//! logs in again.

use std::path::PathBuf;
use std::process::Stdio;

use bytes::Bytes;
use skep_cli::client::{Client, DaemonAddress, ErrorStyle, SshAddress, socket_directory};
use skep_cli::platform::{SHARES_SSH_CONNECTIONS, create_private_directory, ignore_interrupts};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, Command};

/// Maximum size of a command's output; reports have a few kilobytes.
const MAX_OUTPUT: u64 = 1 << 20;
/// Beginning of every script. Skep may be in a directory that the `PATH` of `sudo` lacks, and `modprobe` in one that the `PATH`
/// of users lacks.
const PATH: &str = "PATH=/usr/local/bin:$PATH:/usr/sbin:/sbin\n";
/// Text that a host sends when the connection is ready. Login messages may precede it.
const READY: &str = "skep-connection-ready";

/// Directory for control sockets, which only this user can read. It is removed on drop.
#[derive(Debug)]
pub(super) struct SocketDir(PathBuf);

impl SocketDir {
    /// Creates the directory.
    pub(super) fn create() -> Result<Self, String> {
        let path = socket_directory("ssh");
        if SHARES_SSH_CONNECTIONS {
            create_private_directory(&path).map_err(|e| format!("create {}: {e}", path.display()))?;
        }
        Ok(Self(path))
    }

    /// Returns the path of the socket with this number.
    fn socket(&self, number: usize) -> PathBuf {
        self.0.join(number.to_string())
    }
}

impl Drop for SocketDir {
    fn drop(&mut self) {
        // Nothing depends on the directory any more, and it contains no data.
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

/// Location of a host's shell.
#[derive(Debug)]
enum Shell {
    /// This host.
    #[cfg(target_os = "linux")]
    Local,
    /// A host that is reached through the connection of `master`, which ends with this value.
    Ssh { address: SshAddress, _master: Box<Child> },
}

/// An open connection to a host.
#[derive(Debug)]
pub(super) struct SshSession {
    shell: Shell,
    /// True if the user is not root.
    sudo: bool,
}

/// Returns the last line of an error output, which names the cause.
fn cause(stderr: &[u8]) -> String {
    let text = String::from_utf8_lossy(stderr);
    text.lines().rev().map(str::trim).find(|line| !line.is_empty()).unwrap_or_default().to_owned()
}

/// Explains an error of `ssh` that has a known remedy.
fn explain(cause: &str, address: &SshAddress) -> String {
    let address = address.arguments();
    let remedy = if cause.contains("Host key verification failed") {
        format!("; its key is new or has changed: run `ssh {address}` once to compare and accept it")
    } else if cause.contains("Permission denied") {
        format!("; copy your key to it: ssh-copy-id {address}")
    } else {
        String::new()
    };
    format!(
        "ssh: {}{remedy}",
        if cause.is_empty() { "the connection was closed" } else { cause.trim_start_matches("ssh: ").trim_end_matches('.') }
    )
}

/// Returns the remote command that runs a script of `length` bytes from standard input. The rest of the input belongs to the
/// script. The user's shell may have another syntax, so it only has to start `sh` with an argument in single quotes.
fn remote_command(length: usize, sudo: bool) -> String {
    let sudo = if sudo { "sudo -n " } else { "" };
    // `dd` reads single bytes, and therefore not more than the script.
    format!("{sudo}sh -c 'eval \"$(dd bs=1 count={length} 2>/dev/null)\"'")
}

impl SshSession {
    /// Returns a session for this host.
    #[cfg(target_os = "linux")]
    pub(super) fn local() -> Self {
        Self { shell: Shell::Local, sudo: !rustix::process::geteuid().is_root() }
    }

    /// Connects to a host. `ssh` must not ask for anything, because many hosts are connected at the same time. `number`
    /// distinguishes them.
    pub(super) async fn open(address: &SshAddress, sockets: &SocketDir, number: usize) -> Result<Self, String> {
        let control = sockets.socket(number);
        // An earlier connection to this host may have been killed.
        let _ = std::fs::remove_file(&control);
        let mut command = address.command();
        command.args(["-o", "BatchMode=yes", "-o", "LogLevel=ERROR"]);
        // A host that loses its power must not block the command forever.
        command.args(["-o", "ServerAliveInterval=10", "-o", "ServerAliveCountMax=3"]);
        if SHARES_SSH_CONNECTIONS {
            command.args(["-M", "-o", "ControlPersist=no", "-S"]).arg(&control);
        }
        // The connection ends when this process ends, because `cat` then reads the end of its input.
        command.args(["--", address.host(), &format!("sh -c 'echo {READY}; exec cat'")]);
        ignore_interrupts(command.kill_on_drop(true).as_std_mut());
        let mut master = spawn(&mut command)?;
        let mut lines = BufReader::new(master.stdout.take().ok_or("ssh has no output")?.take(MAX_OUTPUT)).lines();
        while let Some(line) = lines.next_line().await.map_err(|e| format!("read from ssh: {e}"))? {
            if line.ends_with(READY) {
                return Ok(Self {
                    shell: Shell::Ssh { address: address.shared(&control), _master: Box::new(master) },
                    sudo: false,
                });
            }
        }
        let mut stderr = Vec::new();
        if let Some(errors) = master.stderr.take() {
            errors.take(MAX_OUTPUT).read_to_end(&mut stderr).await.map_err(|e| format!("read from ssh: {e}"))?;
        }
        Err(explain(&cause(&stderr), address))
    }

    /// Runs all further commands as root with `sudo`.
    pub(super) fn use_sudo(&mut self) {
        self.sudo = true;
        match &mut self.shell {
            #[cfg(target_os = "linux")]
            Shell::Local => {}
            Shell::Ssh { address, .. } => *address = address.with_sudo(),
        }
    }

    /// Runs a script and returns its output.
    pub(super) async fn run(&self, script: &str) -> Result<String, String> {
        self.run_with(script, Bytes::new()).await
    }

    /// Runs a script whose standard input is `input`, and returns its output. Secrets belong in the input, because every
    /// user of a host can see the arguments of commands.
    pub(super) async fn run_with(&self, script: &str, input: Bytes) -> Result<String, String> {
        let script = format!("{PATH}{script}");
        let remote = remote_command(script.len(), self.sudo);
        let mut command = match &self.shell {
            #[cfg(target_os = "linux")]
            Shell::Local => {
                let mut command = Command::new("sh");
                command.arg("-c").arg(remote).process_group(0);
                command
            }
            Shell::Ssh { address, .. } => {
                let mut command = address.command();
                command.args(["--", address.host(), &remote]);
                command
            }
        };
        let mut child = spawn(&mut command)?;
        let mut stdin = child.stdin.take().ok_or("the command has no input")?;
        let write = async {
            // A script that fails does not read its input. Its exit code and error output give the cause.
            let _ = stdin.write_all(script.as_bytes()).await;
            let _ = stdin.write_all(&input).await;
            drop(stdin);
        };
        let (output, ()) = tokio::join!(child.wait_with_output(), write);
        let output = output.map_err(|e| format!("read from the host: {e}"))?;
        if output.status.success() {
            return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
        }
        let cause = cause(&output.stderr);
        Err(if cause.is_empty() { format!("a command on the host failed: {}", output.status) } else { cause })
    }

    /// Returns a client for the daemon of the host.
    pub(super) fn client(&self) -> Client {
        match &self.shell {
            #[cfg(target_os = "linux")]
            Shell::Local => crate::install::daemon(),
            Shell::Ssh { address, .. } => Client::new(DaemonAddress::Ssh(address.clone()), Vec::new(), ErrorStyle::Skep),
        }
    }
}

fn spawn(command: &mut Command) -> Result<Child, String> {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let program = command.as_std().get_program().to_string_lossy().into_owned();
    command.spawn().map_err(|e| format!("run {program}: {e}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ssh_errors_name_a_remedy() {
        let explain = |cause: &str, address: &str| explain(cause, &SshAddress::parse(address).unwrap());
        assert!(explain("Host key verification failed.", "me@a:2222").contains("run `ssh -p 2222 me@a` once"));
        assert!(explain("Permission denied", "[fd00::1]:2222").ends_with("ssh-copy-id -p 2222 fd00::1"));
        assert_eq!(cause(b"banner\nPermission denied (publickey).\n\n"), "Permission denied (publickey).");
        assert!(explain("Host key verification failed.", "root@a").starts_with("ssh: Host key verification failed; its key"));
        assert!(explain("Host key verification failed.", "root@a").contains("run `ssh root@a` once"));
        assert!(explain("x: Permission denied (publickey).", "root@a").contains("ssh-copy-id root@a"));
        assert_eq!(explain("", "a"), "ssh: the connection was closed");
    }

    #[tokio::test]
    async fn script_and_its_input_share_standard_input() {
        let session = SshSession { shell: Shell::Local, sudo: false };
        let script = "read -r first\necho \"<$first>\"; cat";
        assert_eq!(session.run_with(script, Bytes::from_static(b"one\ntwo")).await, Ok("<one>\ntwo".to_owned()));
        assert_eq!(session.run("echo first >&2; echo 'no luck' >&2; exit 3").await, Err("no luck".to_owned()));
        assert!(session.run("exit 3").await.unwrap_err().contains("exit status: 3"));
    }
}
