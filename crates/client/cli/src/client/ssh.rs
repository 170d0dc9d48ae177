//! Remote daemons that are reached with the `ssh` program.

use std::fmt;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::process::Stdio;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};

use super::connect::Io;
use crate::platform;

/// Address of a remote daemon: `[USER@]HOST[:PORT][/PATH]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SshAddress {
    user: Option<String>,
    host: String,
    /// Port, unless it is the default of `ssh`.
    port: Option<u16>,
    /// Path of the daemon's socket, unless it is the default of the remote host.
    socket: Option<String>,
    /// Connection of another `ssh` process to use, if there is one.
    shared: Option<SharedConnection>,
    /// Control socket through which the connections of this command share a login.
    login: Option<PathBuf>,
}

/// Connection of a running `ssh` process, for commands that set up hosts.
#[derive(Debug, Clone, PartialEq, Eq)]
struct SharedConnection {
    /// Its control socket.
    control: PathBuf,
    /// True if commands need `sudo`.
    sudo: bool,
}

/// Runs a program of a host that was set up over SSH. The `PATH` of `sudo` may lack the directory of Skep.
const WITH_PATH: &str = "env PATH=/usr/local/bin:/usr/bin:/bin";

impl fmt::Display for SshAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ssh://")?;
        if let Some(user) = &self.user {
            write!(f, "{user}@")?;
        }
        if self.host.contains(':') {
            write!(f, "[{}]", self.host)?
        } else {
            f.write_str(&self.host)?
        }
        if let Some(port) = self.port {
            write!(f, ":{port}")?;
        }
        f.write_str(self.socket.as_deref().unwrap_or_default())
    }
}

/// Splits `HOST[:PORT]`. IPv6 addresses are in brackets.
fn split_port(address: &str) -> Option<(&str, Option<u16>)> {
    let (host, port) = match address.strip_prefix('[') {
        Some(rest) => rest.split_once(']')?,
        None => address.split_at(address.find(':').unwrap_or(address.len())),
    };
    match port.strip_prefix(':') {
        Some(port) => Some((host, Some(port.parse().ok()?))),
        None if port.is_empty() => Some((host, None)),
        None => None,
    }
}

impl SshAddress {
    /// Parses an address without its scheme.
    pub fn parse(text: &str) -> Result<Self, String> {
        let invalid = |cause: &str| format!("invalid SSH URL \"ssh://{text}\": {cause}");
        let (authority, path) = text.split_at(text.find('/').unwrap_or(text.len()));
        let (user, address) = match authority.rsplit_once('@') {
            Some((user, address)) => (Some(user), address),
            None => (None, authority),
        };
        let Some((host, port)) = split_port(address) else { return Err(invalid("expected ssh://[USER@]HOST[:PORT][/PATH]")) };
        // `ssh` would parse a host name that starts with a dash as an option.
        if host.is_empty() || host.starts_with('-') || authority.contains(char::is_whitespace) || user == Some("") {
            return Err(invalid("expected ssh://[USER@]HOST[:PORT][/PATH]"));
        }
        if user.is_some_and(|user| user.contains(':')) {
            return Err(invalid("passwords are not supported"));
        }
        // The path becomes part of a command line, which different shells parse by different rules.
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "/._-+=:,@%".contains(c);
        if !path.chars().all(is_plain) {
            return Err(invalid("the path can only contain letters, digits and /._-+=:,@%"));
        }
        Ok(Self {
            user: user.map(str::to_owned),
            host: host.to_owned(),
            port,
            socket: (path.len() > 1).then(|| path.to_owned()),
            shared: None,
            login: None,
        })
    }

    /// Returns the host name or address.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// Returns the port, unless it is the default of `ssh`.
    pub fn port(&self) -> Option<u16> {
        self.port
    }

    /// Returns the arguments with which users reach this host with `ssh` or `ssh-copy-id`: `-p 2222 root@node1`.
    pub fn arguments(&self) -> String {
        let port = self.port.map(|port| format!("-p {port} ")).unwrap_or_default();
        let user = self.user.as_ref().map(|user| format!("{user}@")).unwrap_or_default();
        format!("{port}{user}{}", self.host)
    }

    /// Explains a response that does not begin with HTTP.
    pub(super) fn explain_other_output(&self) -> String {
        let check = format!("`ssh {} true` must print nothing", self.arguments());
        format!("the host sent other text than the daemon's response, probably from a login script such as ~/.bashrc: {check}")
    }

    /// Returns the same address for the connection of a running `ssh` process with this control socket.
    pub fn shared(&self, control: &Path) -> Self {
        Self { shared: Some(SharedConnection { control: control.to_owned(), sudo: false }), ..self.clone() }
    }

    /// Lets the first connection provide its login to the others, through a new control socket.
    pub(super) fn share_login(&mut self, control: PathBuf) {
        self.login = Some(control);
    }

    /// True if all connections are sessions of one login.
    pub(super) fn shares_login(&self) -> bool {
        self.login.is_some()
    }

    /// Returns the same address for a user who needs `sudo`. Only for shared connections.
    pub fn with_sudo(&self) -> Self {
        let shared = self.shared.clone().map(|connection| SharedConnection { sudo: true, ..connection });
        Self { shared, ..self.clone() }
    }

    /// Returns the `ssh` command for this host. The caller adds options, `--`, [`SshAddress::host`] and a remote command.
    pub fn command(&self) -> Command {
        let mut command = Command::new("ssh");
        // The user's configuration may name a command for interactive logins, and `ssh` accepts only one.
        command.args(["-o", "ConnectTimeout=30", "-o", "RemoteCommand=none", "-T"]);
        if let Some(port) = self.port {
            command.arg("-p").arg(port.to_string());
        }
        if let Some(user) = &self.user {
            command.arg("-l").arg(user);
        }
        if let Some(control) = &self.login {
            // The login has no session during a local build. It is closed explicitly, so the time is only an upper limit.
            command.args(["-o", "ControlMaster=auto", "-o", "ControlPersist=1h", "-S"]).arg(control);
        }
        if let Some(shared) = &self.shared {
            command.args(["-o", "ControlMaster=no", "-o", "BatchMode=yes"]);
            if platform::SHARES_SSH_CONNECTIONS {
                command.arg("-S").arg(&shared.control);
            } else {
                // Each process has its own connection, and a lost network must not block it forever.
                command.args(["-o", "ServerAliveInterval=10", "-o", "ServerAliveCountMax=3"]);
            }
            // Ctrl-C in the terminal must not interrupt a step on the host.
            platform::ignore_interrupts(command.as_std_mut());
        }
        command
    }

    /// Returns the remote command that connects its standard input and output to the daemon. The user's shell may have another
    /// syntax, such as fish or csh, so it only has to start `sh` with an argument in single quotes.
    fn remote_command(&self) -> String {
        let host = self.socket.as_ref().map_or_else(String::new, |path| format!("--host unix://{path} "));
        let connect = format!("{host}system dial-stdio");
        if let Some(shared) = &self.shared {
            return format!("{}{WITH_PATH} skep {connect}", if shared.sudo { "sudo -n " } else { "" });
        }
        let each = format!("for p in skep docker; do command -v $p >/dev/null && exec $p {connect}; done");
        format!("sh -c '{each}; echo Skep is not installed on this host: see skep host add --help >&2; exit 127'")
    }

    /// Starts `ssh` and uses its standard input and output as the connection to the daemon.
    pub(super) fn connect(&self) -> std::io::Result<Box<dyn Io>> {
        let mut command = self.command();
        // A lost host must not block the command forever.
        command.args(["-o", "ServerAliveInterval=15", "-o", "ServerAliveCountMax=4"]);
        command.args(["--", &self.host, &self.remote_command()]);
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .map_err(|e| std::io::Error::new(e.kind(), format!("run ssh: {e}: ssh:// addresses require the ssh client")))?;
        let (Some(input), Some(output)) = (child.stdin.take(), child.stdout.take()) else {
            return Err(std::io::Error::other("run ssh: standard input and output are not available"));
        };
        Ok(Box::new(ChildIo { _child: child, input: Some(input), output }))
    }
}

/// Standard input and output of a child process as a connection. The process is killed when the connection is dropped.
struct ChildIo {
    _child: Child,
    /// `None` after the end of the input. Only closing a pipe passes that on.
    input: Option<ChildStdin>,
    output: ChildStdout,
}

impl AsyncRead for ChildIo {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<std::io::Result<()>> {
        Pin::new(&mut self.output).poll_read(cx, buf)
    }
}

impl AsyncWrite for ChildIo {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<std::io::Result<usize>> {
        let closed = || Poll::Ready(Err(std::io::ErrorKind::BrokenPipe.into()));
        self.input.as_mut().map_or_else(closed, |input| Pin::new(input).poll_write(cx, buf))
    }
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        self.input.as_mut().map_or(Poll::Ready(Ok(())), |input| Pin::new(input).poll_flush(cx))
    }
    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        std::task::ready!(self.as_mut().poll_flush(cx))?;
        self.input = None;
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn ssh_address_has_optional_user_port_and_socket() {
        for text in ["host", "me@host:22", "host/run/user/1000/docker.sock", "me@[::1]:22/x.sock"] {
            assert_eq!(SshAddress::parse(text).map(|a| a.to_string()), Ok(format!("ssh://{text}")));
        }
        assert_eq!(SshAddress::parse("host/").unwrap().socket, None);
        assert_eq!(SshAddress::parse("host/x.sock").unwrap().socket.as_deref(), Some("/x.sock"));
        for invalid in ["", "-oProxyCommand=x", "host:x", "@host", "me:secret@host", "a b", "host/a b", "host/'x", "[::1"] {
            assert!(SshAddress::parse(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn remote_command_works_with_any_shell() {
        let dir = tempfile::tempdir().unwrap();
        let program = dir.path().join("skep");
        std::fs::write(&program, "#!/bin/sh\necho \"$@\"\n").unwrap();
        std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755)).unwrap();
        let path = format!("{}:{}", dir.path().display(), std::env::var("PATH").unwrap_or_default());
        let command = SshAddress::parse("host/run/x.sock").unwrap().remote_command();
        let script = command.strip_prefix("sh -c '").and_then(|rest| rest.strip_suffix('\'')).unwrap();
        assert!(!script.contains(['\'', '\\', '!', '\n']), "{script}");
        for shell in ["sh", "bash", "zsh", "fish", "csh", "tcsh"] {
            let run =
                std::process::Command::new(shell).args(["-c", &command]).env("PATH", &path).env("HOME", dir.path()).output();
            match run {
                Ok(run) => {
                    assert_eq!(
                        String::from_utf8_lossy(&run.stdout),
                        "--host unix:///run/x.sock system dial-stdio\n",
                        "{shell}"
                    );
                }
                Err(e) => assert!(shell != "sh" && e.kind() == std::io::ErrorKind::NotFound, "{shell}: {e}"),
            }
        }
    }

    #[test]
    fn remote_command_names_a_missing_program() {
        let dir = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink("/bin/sh", dir.path().join("sh")).unwrap();
        let command = SshAddress::parse("host").unwrap().remote_command();
        let run = std::process::Command::new("/bin/sh").args(["-c", &command]).env("PATH", dir.path()).output().unwrap();
        assert!(String::from_utf8_lossy(&run.stderr).starts_with("Skep is not installed"), "{run:?}");
    }

    #[test]
    fn command_of_the_users_configuration_is_not_run() {
        let config = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&config, "RemoteCommand tmux attach\n").unwrap();
        // `-G` prints the settings, and does not connect.
        let mut ssh = SshAddress::parse("host").unwrap().command().into_std();
        let run = ssh.arg("-G").arg("-F").arg(config.path()).args(["--", "host", "true"]).output().unwrap();
        assert!(run.status.success(), "{}", String::from_utf8_lossy(&run.stderr));
    }
}
