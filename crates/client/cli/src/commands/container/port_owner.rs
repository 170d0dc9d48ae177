//! Finds the container or process that uses a host port that could not be published.

use std::path::Path;

use serde_json::Value;

use crate::app::{App, Failure, FailureKind};
use crate::client::Client;
use crate::platform;

/// Adds the container or process that uses the port to an error about a port in use. `docker` prints only Docker's text.
pub(super) async fn explain(app: &App, client: &Client, mut failure: Failure) -> Failure {
    if failure.kind != FailureKind::Daemon || app.program == "docker" {
        return failure;
    }
    if let Some(port) = occupied_port(&failure.message) {
        let owner = match container(client, port).await {
            Some(name) => Some(format!("container {name}")),
            None => process(client, port).await,
        };
        if let Some(owner) = owner {
            failure.message += &format!("\nPort {port} is in use by {owner}");
        }
    }
    failure
}

/// Returns the port that the daemon could not bind. The API reports it only in the error text.
fn occupied_port(message: &str) -> Option<u16> {
    let end = message.find(" failed: port is already allocated").or_else(|| message.find(": address already in use"))?;
    let address = message[..end].rsplit(' ').next()?;
    let address = address.split('/').next()?;
    address.rsplit(':').next()?.parse().ok()
}

/// Returns the name of the container that publishes a port.
async fn container(client: &Client, port: u16) -> Option<String> {
    let containers = client.call("GET", "/containers/json", None).await.ok()?;
    let publishes = |c: &&Value| c["Ports"].as_array().into_iter().flatten().any(|p| p["PublicPort"] == port);
    let found = containers.as_array()?.iter().find(publishes)?;
    Some(found["Names"][0].as_str()?.trim_start_matches('/').to_owned())
}

/// Returns the process that listens on a port of the local daemon's host.
async fn process(client: &Client, port: u16) -> Option<String> {
    let host = client.host();
    // The daemon may run in another network namespace, so its own socket tables are read.
    let daemon = platform::peer_process(Path::new(host.strip_prefix("unix://")?)).await?;
    find_process(Path::new("/proc"), &daemon.to_string(), port)
}

/// Searches the socket tables of the process `member` and the open files of all processes.
fn find_process(proc: &Path, member: &str, port: u16) -> Option<String> {
    let mut sockets = Vec::new();
    for table in ["tcp", "tcp6", "udp", "udp6"] {
        let text = std::fs::read_to_string(proc.join(member).join("net").join(table)).unwrap_or_default();
        sockets.extend(text.lines().skip(1).filter_map(|line| socket_on(line, port)));
    }
    let is_process = |entry: &std::fs::DirEntry| entry.file_name().as_encoded_bytes().iter().all(u8::is_ascii_digit);
    for process in std::fs::read_dir(proc).ok()?.flatten().filter(is_process) {
        let files = std::fs::read_dir(process.path().join("fd")).into_iter().flatten().flatten();
        let mut links = files.filter_map(|file| std::fs::read_link(file.path()).ok());
        if links.any(|link| sockets.iter().any(|socket| link.as_os_str() == socket.as_str())) {
            let name = std::fs::read_to_string(process.path().join("comm")).unwrap_or_default();
            return Some(format!("{} (process {})", name.trim(), process.file_name().display()));
        }
    }
    None
}

/// Returns the name of the socket in a line of `/proc/PID/net/tcp` or `udp`, if it is a server socket on this port.
fn socket_on(line: &str, port: u16) -> Option<String> {
    let fields: Vec<&str> = line.split_whitespace().collect();
    let (_, local_port) = fields.get(1)?.rsplit_once(':')?;
    // TCP_LISTEN, or the only state of unconnected UDP sockets.
    let is_server = matches!(*fields.get(3)?, "0A" | "07");
    let is_port = u16::from_str_radix(local_port, 16) == Ok(port);
    if is_server && is_port { Some(format!("socket:[{}]", fields.get(9)?)) } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::ClientConfig;
    use crate::testing::Daemon;

    #[test]
    fn occupied_port_is_read_from_daemon_error() {
        for message in [
            "Error response from daemon: Bind for 0.0.0.0:8000 failed: port is already allocated",
            "Error response from daemon: failed to bind host port 0.0.0.0:8000/tcp: address already in use",
            "Error response from daemon: failed to bind host port [::]:8000/tcp: address already in use",
        ] {
            assert_eq!(occupied_port(message), Some(8000), "{message}");
        }
        assert_eq!(occupied_port("Error response from daemon: no such image"), None);
    }

    #[test]
    fn process_that_listens_on_a_port_is_found() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let found = find_process(Path::new("/proc"), "self", listener.local_addr().unwrap().port()).unwrap();
        assert!(found.ends_with(&format!("(process {})", std::process::id())), "{found}");
    }

    #[tokio::test]
    async fn error_names_the_container_that_uses_the_port() {
        let containers = r#"[{"Names": ["/web"], "Ports": [{"PublicPort": 8000, "PrivatePort": 80, "Type": "tcp"}]}]"#;
        let daemon = Daemon::start(Box::leak(Box::new([("GET /containers/json", 200, containers)])));
        let text = "Error response from daemon: Bind for 0.0.0.0:8000 failed: port is already allocated";
        let message = async |program| {
            let app = daemon.app(program, ClientConfig::default());
            let failure = Failure { kind: FailureKind::Daemon, ..Failure::new(text) };
            explain(&app, app.client().await.unwrap(), failure).await.message
        };
        assert_eq!(message("skep").await, format!("{text}\nPort 8000 is in use by container web"));
        assert_eq!(message("docker").await, text);
    }
}
