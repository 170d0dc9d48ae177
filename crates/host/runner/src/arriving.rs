//! Waits for the requests that are on their way to a task which is about to stop. A distant client sends its request one round trip
//! after it has begun to connect, and even a program that stops gracefully resets connections that it has not accepted.

use std::collections::BTreeSet;
use std::time::Duration;

use skep_types::answers::listeners;

use crate::listening::tables;

/// Interval between checks, and time for the program to read the last request.
const POLL: Duration = Duration::from_millis(50);

/// Returns when no request is on its way in the network namespace of a process. A silent client makes it wait forever.
pub(crate) async fn wait(pid: i32) {
    let mut has_waited = false;
    while !awaited_ports(&tables(pid).await).is_empty() {
        has_waited = true;
        tokio::time::sleep(POLL).await;
    }
    if has_waited {
        tokio::time::sleep(POLL).await;
    }
}

/// Returns the listening ports with a connection that was not accepted yet, or has not received anything. Kept connections do not
/// count, so the pool of a database's client does not delay its stop.
fn awaited_ports(table: &str) -> BTreeSet<u16> {
    const ESTABLISHED: &str = "01";
    const SYN_RECEIVED: &str = "03";
    const CLOSE_WAIT: &str = "08";
    let listening: BTreeSet<u16> = listeners(table).map(|socket| socket.port()).collect();
    let awaited = |line: &str| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let port = u16::from_str_radix(fields.get(1)?.split_once(':')?.1, 16).ok()?;
        // A connection gets its inode when it is accepted, and its delay for acknowledgements with its first data.
        let is_queued = fields.get(9) == Some(&"0");
        let is_silent = fields.get(13) == Some(&"0");
        let is_awaited = match *fields.get(3)? {
            SYN_RECEIVED => true,
            ESTABLISHED => is_queued || is_silent,
            CLOSE_WAIT => is_queued,
            _ => false,
        };
        (is_awaited && listening.contains(&port)).then_some(port)
    };
    table.lines().filter_map(awaited).collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    async fn is_awaited(port: u16) -> bool {
        awaited_ports(&tables(std::process::id().try_into().unwrap()).await).contains(&port)
    }

    #[tokio::test]
    async fn connection_counts_until_it_is_accepted_and_has_received_data() {
        for sends_first in [false, true] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let addr = listener.local_addr().unwrap();
            assert!(!is_awaited(addr.port()).await);
            let mut client = TcpStream::connect(addr).await.unwrap();
            assert!(!is_awaited(client.local_addr().unwrap().port()).await, "outgoing connections do not count");
            if sends_first {
                client.write_all(b"?").await.unwrap();
            }
            assert!(is_awaited(addr.port()).await);
            let mut server = listener.accept().await.unwrap().0;
            if !sends_first {
                assert!(is_awaited(addr.port()).await);
                client.write_all(b"?").await.unwrap();
            }
            server.read_u8().await.unwrap();
            assert!(!is_awaited(addr.port()).await);
        }
    }

    #[test]
    fn unfinished_handshake_counts() {
        let table =
            "   0: 00000000:0050 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 4711 1 0 100 0 0 10 0
   1: 0200000A:0050 0300000A:C350 03 00000000:00000000 01:00000064 00000000     0        0 0 0 0";
        assert_eq!(awaited_ports(table), [80].into());
    }
}
