//! Waits until the program of a new task listens on the published ports. Requests that arrive earlier would be refused, so a service
//! without a health check would lose requests in each update.

use std::collections::BTreeSet;
use std::time::Duration;

use skep_types::answers::listeners;
use skep_types::spec::{PortConfig, Protocol};

/// Max time to wait. Most servers need less than a second. A program that never listens still counts as started.
const LIMIT: Duration = Duration::from_secs(5);
/// Max further time to wait for a server that does not listen at all yet. Without a limit, an update to a program that hangs would
/// never end.
const SERVER_LIMIT: Duration = Duration::from_secs(600);
/// Interval between checks during that time, in which the program is known to be slow.
const SERVER_POLL: Duration = Duration::from_millis(200);
/// Interval between checks, each of which reads two small files.
const POLL: Duration = Duration::from_millis(20);

/// Returns the ports of the container that accept TCP connections from outside.
pub(crate) fn targets(ports: &[PortConfig]) -> BTreeSet<u16> {
    ports.iter().filter(|port| port.protocol == Protocol::Tcp).map(|port| port.target).collect()
}

/// Waits until programs in the network namespace of a process listen on all ports, at most until the time limit. A server gets more
/// time while it listens nowhere. Then waits for the time of its `trial`.
pub(crate) async fn wait(pid: i32, ports: BTreeSet<u16>, is_server: bool, trial: Option<Duration>) {
    // At the limits, the task counts as ready.
    let is_late = tokio::time::timeout(LIMIT, all_listen(pid, ports.clone())).await.is_err();
    if is_late && is_server {
        let _ = tokio::time::timeout(SERVER_LIMIT, any_listens(pid, &ports)).await;
        // The other ports usually follow at once.
        let _ = tokio::time::timeout(LIMIT, all_listen(pid, ports)).await;
    }
    if let Some(trial) = trial {
        tokio::time::sleep(trial).await;
    }
}

/// Returns the kernel's tables of TCP sockets in the network namespace of a process.
pub(crate) async fn tables(pid: i32) -> String {
    let mut text = String::new();
    for table in ["tcp", "tcp6"] {
        // The file is missing if the process has ended. The caller notices that.
        text += &tokio::fs::read_to_string(format!("/proc/{pid}/net/{table}")).await.unwrap_or_default();
    }
    text
}

async fn all_listen(pid: i32, mut ports: BTreeSet<u16>) {
    while !ports.is_empty() {
        let text = tables(pid).await;
        ports.retain(|port| !listens(&text, *port));
        if !ports.is_empty() {
            tokio::time::sleep(POLL).await;
        }
    }
}

async fn any_listens(pid: i32, ports: &BTreeSet<u16>) {
    while !has_started(&tables(pid).await, ports) {
        tokio::time::sleep(SERVER_POLL).await;
    }
}

/// Whether a socket listens on a port.
fn listens(table: &str, port: u16) -> bool {
    listeners(table).any(|socket| socket.port() == port)
}

/// Whether a server listens on one of the ports, or on another port of all addresses. In that case the service probably names the
/// wrong port, and waiting would not help. Sockets on single addresses, such as that of the DNS server, say nothing.
fn has_started(table: &str, ports: &BTreeSet<u16>) -> bool {
    ports.iter().any(|port| listens(table, *port)) || listeners(table).any(|socket| socket.ip().is_unspecified())
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: &str = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 00000000:0050 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 4711 1 0 100 0 0 10 0
   1: 0200000A:1F90 0300000A:C350 01 00000000:00000000 00:00000000 00000000     0        0 4712 1 0 20 4 30 10 -1
";

    #[test]
    fn only_listening_sockets_count() {
        assert!(listens(TABLE, 80));
        assert!(!listens(TABLE, 8080), "this socket is a connection");
        assert!(!listens(TABLE, 443));
        assert!(!listens("", 80));
    }

    #[tokio::test]
    async fn listening_program_ends_the_wait() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let port = listener.local_addr().expect("an address").port();
        let pid = i32::try_from(std::process::id()).expect("a process ID");
        all_listen(pid, [port].into()).await;
    }

    #[test]
    fn server_on_another_port_has_started_but_the_dns_server_does_not_count() {
        let dns =
            "   0: 0B00007F:0035 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 4711 1 0 100 0 0 10 0";
        assert!(!has_started(dns, &[8000].into()));
        assert!(has_started(dns, &[53, 8000].into()));
        assert!(has_started(TABLE, &[8000].into()));
    }
}
