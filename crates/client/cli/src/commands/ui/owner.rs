//! Rejects connections of other users of this computer. For a moment, they can see a link as an argument of the browser.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

/// Answer to another user.
const REFUSAL: &[u8] = b"HTTP/1.1 403 Forbidden\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\n\
    This page belongs to another user of this computer. Run `skep ui` yourself.\n";

/// Time that a rejected client has to close its connection.
const CLOSE_LIMIT: Duration = Duration::from_secs(1);

/// Returns the users who may connect: root, the user of this process, and the one who called it through `sudo`.
pub(super) fn allowed() -> [u32; 3] {
    let own = rustix::process::geteuid().as_raw();
    let caller = std::env::var("SUDO_UID").ok().and_then(|uid| uid.parse().ok());
    [0, own, caller.filter(|_| own == 0).unwrap_or(own)]
}

/// Formats an address as in `/proc/net/tcp`: each 32-bit word in the byte order of the processor.
fn kernel_form(address: SocketAddr, is_v6: bool) -> String {
    let word = |bytes: &[u8]| format!("{:08X}", u32::from_ne_bytes([bytes[0], bytes[1], bytes[2], bytes[3]]));
    let ip: String = match address.ip() {
        IpAddr::V4(v4) if is_v6 => v4.to_ipv6_mapped().octets().chunks(4).map(word).collect(),
        IpAddr::V4(v4) => word(&v4.octets()),
        IpAddr::V6(v6) => v6.octets().chunks(4).map(word).collect(),
    };
    format!("{ip}:{:04X}", address.port())
}

/// Finds the user who owns the client's end of a connection in the text of `/proc/net/tcp` or `/proc/net/tcp6`.
fn owner(table: &str, is_v6: bool, client: SocketAddr, server: SocketAddr) -> Option<u32> {
    let (client, server) = (kernel_form(client, is_v6), kernel_form(server, is_v6));
    table.lines().find_map(|line| {
        // NUMBER: LOCAL REMOTE STATE QUEUES TIMER RETRANSMITS UID …
        let mut fields = line.split_ascii_whitespace().skip(1);
        let is_client = fields.next() == Some(&client) && fields.next() == Some(&server);
        if is_client { fields.nth(4)?.parse().ok() } else { None }
    })
}

/// Returns the connection unless it belongs to another user. Connections whose owner is unknown are accepted: they still need
/// the key of the link.
pub(super) async fn check(mut stream: TcpStream, users: [u32; 3]) -> Option<TcpStream> {
    let (client, server) = (stream.peer_addr().ok()?, stream.local_addr().ok()?);
    // Clients may use an IPv6 socket for IPv4.
    let tables = [("/proc/net/tcp", false), ("/proc/net/tcp6", true)];
    let found = tables.iter().find_map(|(path, is_v6)| {
        let table = std::fs::read_to_string(path).unwrap_or_default();
        owner(&table, *is_v6, client, server)
    });
    if found.is_none_or(|user| users.contains(&user)) {
        return Some(stream);
    }
    let refuse = async {
        stream.write_all(REFUSAL).await?;
        stream.shutdown().await?;
        // Closing a connection with unread data resets it, and the client might not see the answer.
        tokio::io::copy(&mut stream, &mut tokio::io::sink()).await
    };
    // An error means that the client is gone.
    let _ = tokio::time::timeout(CLOSE_LIMIT, refuse).await;
    None
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn connections_of_other_users_are_refused() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let connect = async || {
            let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
            (client, listener.accept().await.unwrap().0)
        };
        let own = rustix::process::geteuid().as_raw();
        let (_client, accepted) = connect().await;
        assert!(check(accepted, [own; 3]).await.is_some());
        let (mut client, accepted) = connect().await;
        client.shutdown().await.unwrap();
        assert!(check(accepted, [own + 1; 3]).await.is_none());
        let mut answer = String::new();
        client.read_to_string(&mut answer).await.unwrap();
        assert!(answer.starts_with("HTTP/1.1 403") && answer.contains("`skep ui`"), "{answer}");
    }

    #[test]
    fn ipv4_clients_with_ipv6_sockets_are_found() {
        let table = "  sl  local_address\n   0: 0000000000000000FFFF00000100007F:A1B2 0000000000000000FFFF00000100007F:1D71 01 \
                     00000000:00000000 00:00000000 00000000  1000        0 12345 1\n";
        if cfg!(target_endian = "little") {
            let [client, server] = ["127.0.0.1:41394", "127.0.0.1:7537"].map(|a| a.parse().unwrap());
            assert_eq!(owner(table, true, client, server), Some(1000));
            assert_eq!(owner(table, true, server, client), None);
        }
    }
}
