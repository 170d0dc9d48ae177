//! Errors of API requests.

use std::path::Path;

use skep_types::reason::Reason;

use crate::platform::{self, LOCAL_SCHEME};

/// Program whose error texts are used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ErrorStyle {
    /// Exactly the texts of Docker's client, because scripts match on them.
    #[default]
    Docker,
    /// Texts that refer to Skep and its commands.
    Skep,
}

/// Error of an API request.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The response does not have the expected form.
    #[error(
        "read {what}: unexpected response of the daemon: {cause}: compare the releases of client and daemon with `skep version`"
    )]
    Unexpected {
        /// Name of the response.
        what: String,
        /// The missing or wrong field.
        cause: String,
    },
    /// The connection failed after it was established.
    #[error("{operation} on {socket}: {cause}")]
    Connection {
        /// Method and path of the request.
        operation: String,
        /// Address of the daemon.
        socket: String,
        /// Cause of the failure.
        cause: String,
    },
    /// No connection could be established.
    #[error("{}", unreachable(*program, socket, cause, *denied))]
    Unreachable {
        /// Address of the daemon.
        socket: String,
        /// Cause of the failure.
        cause: String,
        /// True if the user lacks permission for the socket.
        denied: bool,
        /// Program whose error texts are used.
        program: ErrorStyle,
    },
    /// The daemon returned an error.
    #[error("{message}")]
    Refused {
        /// HTTP status of the response.
        status: u16,
        /// Error text of the daemon.
        message: String,
        /// Cause, if it is one that commands handle.
        reason: Option<Reason>,
    },
}

/// Cause of a rejected request, for the errors that commands handle.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestRefusal {
    /// The object has been modified since it was read.
    OutdatedVersion,
    /// The image does not exist on the node.
    ImageNotFound,
    /// The object is in use.
    InUse,
    /// The update would change more than the labels of a secret or config.
    LabelsOnly,
    /// The node has no address that it can advertise to the swarm, or more than one.
    NoAdvertiseAddress,
}

/// Part of Docker's error for managers that wait for the election of a leader.
pub const NO_LEADER: &str = "does not have a leader";

/// Texts that identify a [`RequestRefusal`].
const REFUSALS: [(&str, RequestRefusal); 6] = [
    ("update out of sequence", RequestRefusal::OutdatedVersion),
    ("No such image", RequestRefusal::ImageNotFound),
    ("in use", RequestRefusal::InUse),
    ("only updates to Labels are allowed", RequestRefusal::LabelsOnly),
    ("could not choose an IP address to advertise", RequestRefusal::NoAdvertiseAddress),
    ("could not find the system's IP address", RequestRefusal::NoAdvertiseAddress),
];

impl ClientError {
    /// Returns the cause of a rejected request, if it is one that commands handle.
    ///
    /// The Engine API returns a status and a text, but no error code, and one status stands for many causes. Docker and
    /// all releases of Skep use the same texts, so this is the only function that compares them.
    #[must_use]
    pub fn refusal(&self) -> Option<RequestRefusal> {
        let Self::Refused { message, .. } = self else { return None };
        REFUSALS.iter().find(|(text, _)| message.contains(text)).map(|(_, refusal)| *refusal)
    }
}

/// Directory of the sockets of `skep playground`.
const PLAYGROUND: &str = "/run/skep-playground/";

fn unreachable(program: ErrorStyle, socket: &str, cause: &str, denied: bool) -> String {
    let path = socket.strip_prefix(LOCAL_SCHEME).and_then(|rest| rest.strip_prefix("://"));
    if denied {
        let text = format!("permission denied while trying to connect to the Docker daemon socket at {socket}: {cause}");
        return match (program, path.and_then(|path| group_of(Path::new(path)))) {
            (ErrorStyle::Skep, Some(group)) => {
                format!(
                    "{text}\nOnly root and members of the group {group:?} can use this socket. Repeat the command with `sudo`, \
                     or join the group: `sudo usermod --append --groups {group} \"$USER\"`, then log in again"
                )
            }
            _ => text,
        };
    }
    match (program, path) {
        (ErrorStyle::Skep, Some(path)) => {
            let start = match path.strip_prefix(PLAYGROUND).and_then(|file| file.strip_suffix(".sock")) {
                Some(host) => {
                    format!(
                        "Start this host with `skep playground start {host}`, or the whole playground with `skep playground up`"
                    )
                }
                None if !cfg!(target_os = "linux") => {
                    "Daemons run on Linux: select one with `skep context use`, or set up servers with `skep host add`"
                        .to_owned()
                }
                None if Path::new("/run/systemd/system").is_dir() => {
                    "Start it with `sudo systemctl start skep`, or run `skep daemon` as root. For other servers, see `skep host add --help`".to_owned()
                }
                None => "This host has no systemd: run `skep daemon` as root".to_owned(),
            };
            format!("Cannot connect to the Skep daemon at {socket}: {cause}\n{start}")
        }
        // Users search for Docker's text. The cause is obvious for a local socket, but not for SSH and TLS.
        (ErrorStyle::Docker, Some(_)) => {
            format!("Cannot connect to the Docker daemon at {socket}. Is the docker daemon running?")
        }
        (_, None) => {
            format!("Cannot connect to the Docker daemon at {socket}. Is the docker daemon running? ({cause})")
        }
    }
}

/// Returns the name of a file's group, or `None` for the group of root.
fn group_of(path: &Path) -> Option<String> {
    let group = platform::group(&std::fs::metadata(path).ok()?)?.to_string();
    if group == "0" {
        return None;
    }
    let groups = std::fs::read_to_string("/etc/group").unwrap_or_default();
    let name = groups.lines().find_map(|line| {
        let mut fields = line.split(':');
        let name = fields.next()?;
        (fields.nth(1) == Some(group.as_str())).then(|| name.to_owned())
    });
    Some(name.unwrap_or(group))
}

/// Removes the prefixes of gRPC, such as `rpc error: code = NotFound desc = `. They mean nothing to users, but clients of Docker match on
/// them.
pub(super) fn without_rpc(message: &str) -> String {
    const START: &str = "rpc error: code = ";
    const END: &str = " desc = ";
    let mut out = String::with_capacity(message.len());
    let mut rest = message;
    while let Some(start) = rest.find(START) {
        let code = &rest[start + START.len()..];
        let length = code.find(|c: char| !c.is_ascii_alphanumeric()).unwrap_or(code.len());
        let Some(after) = code[length..].strip_prefix(END) else { break };
        out += &rest[..start];
        rest = after;
    }
    out + rest
}

/// Replaces the name of Docker's client in commands that an error text of the daemon suggests, such as
/// `docker swarm leave`.
pub(super) fn with_own_commands(message: &str) -> String {
    const COMMANDS: [&str; 12] =
        ["swarm", "node", "service", "stack", "secret", "config", "network", "volume", "container", "image", "system", "login"];
    let mut out = String::with_capacity(message.len());
    let mut rest = message;
    while let Some(start) = rest.find("docker ") {
        let (before, found) = rest.split_at(start);
        let arguments = &found["docker ".len()..];
        let command = arguments.split(|c: char| !c.is_ascii_lowercase()).next().unwrap_or_default();
        // Names of other programs and paths can end with the same letters.
        let is_word = !before.ends_with(|c: char| c.is_alphanumeric() || matches!(c, '-' | '_' | '.' | '/'));
        out += before;
        out += if is_word && COMMANDS.contains(&command) { "skep " } else { "docker " };
        rest = arguments;
    }
    out + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusal_is_derived_from_docker_error_text() {
        let refusal = |message: &str| ClientError::Refused { status: 500, message: message.to_owned(), reason: None }.refusal();
        assert_eq!(refusal("rpc error: code = Unknown desc = update out of sequence"), Some(RequestRefusal::OutdatedVersion));
        assert_eq!(refusal("No such image: nginx:latest"), Some(RequestRefusal::ImageNotFound));
        assert_eq!(refusal("network net is in use by task x"), Some(RequestRefusal::InUse));
        assert_eq!(refusal("service web not found"), None);
    }
    #[test]
    fn unreachable_daemon_is_named_after_the_program() {
        let text = |program, socket: &str, denied| {
            let (socket, cause) = (socket.to_owned(), "No such file or directory".to_owned());
            ClientError::Unreachable { socket, cause, denied, program }.to_string()
        };
        let (skep, docker) = ("unix:///run/skep/docker.sock", "unix:///var/run/docker.sock");
        let message = text(ErrorStyle::Skep, skep, false);
        assert!(message.starts_with("Cannot connect to the Skep daemon at unix:///run/skep/docker.sock: "), "{message}");
        let has_systemd = Path::new("/run/systemd/system").is_dir();
        assert!(message.contains("systemctl start skep") == has_systemd && message.contains("skep daemon"), "{message}");
        let message = text(ErrorStyle::Skep, "unix:///run/skep-playground/worker1.sock", false);
        assert!(message.contains("`skep playground start worker1`"), "{message}");
        assert_eq!(
            text(ErrorStyle::Docker, docker, false),
            "Cannot connect to the Docker daemon at unix:///var/run/docker.sock. Is the docker daemon running?"
        );
        assert!(text(ErrorStyle::Skep, "tcp://host:2375", false).ends_with("(No such file or directory)"));
    }

    #[test]
    fn denied_socket_names_its_group() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("socket");
        std::fs::write(&path, "").unwrap();
        let text = |program| {
            let (socket, cause) = (format!("unix://{}", path.display()), "Permission denied".to_owned());
            ClientError::Unreachable { socket, cause, denied: true, program }.to_string()
        };
        // Only root can give a file to another group.
        if std::os::unix::fs::chown(&path, None, Some(54_321)).is_ok() {
            assert!(text(ErrorStyle::Skep).contains("members of the group \"54321\" can use this socket. Repeat"));
        }
        assert!(text(ErrorStyle::Docker).ends_with(": Permission denied"));
    }

    #[test]
    fn prefixes_of_grpc_are_removed() {
        assert_eq!(
            without_rpc("x: rpc error: code = InvalidArgument desc = bad: rpc error: code = Unknown desc = y"),
            "x: bad: y"
        );
        for text in ["rpc error: code = ", "rpc error: code = A, desc = x", "rpc error: unknown"] {
            assert_eq!(without_rpc(text), text);
        }
    }

    #[test]
    fn suggested_docker_commands_are_replaced() {
        assert_eq!(
            with_own_commands("Use \"docker swarm init\" or \"docker swarm join\" to connect this node"),
            "Use \"skep swarm init\" or \"skep swarm join\" to connect this node"
        );
        for unchanged in ["the docker daemon", "no such image: my-docker swarm", "docker ", "docker"] {
            assert_eq!(with_own_commands(unchanged), unchanged);
        }
    }
}
