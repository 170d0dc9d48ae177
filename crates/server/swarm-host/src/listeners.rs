//! The ports on which programs of the nodes listen. On the routing mesh, a container would get their connections on every node.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader};

use futures_util::future::join_all;
use skep_engine_api::Result;
use skep_state::Store;
use skep_types::NodeId;
use skep_types::control::{Code, ControlError};
use skep_types::spec::{PortConfig, Protocol};

use crate::SwarmHost;
use crate::links::is_ready;
use crate::protocol::Call;

/// Max nodes that are asked, because each needs a tunnel. The hosts of larger swarms are set up alike.
const MAX_NODES: usize = 100;
/// The kernel's numbers for a listening TCP socket, and for a UDP socket without a peer.
const TCP_LISTEN: &str = "0A";
const UDP_UNCONNECTED: &str = "07";

type Listeners = Vec<(Protocol, u16)>;

/// Returns the port in a line of the kernel's table if the socket has this state.
fn port_in(line: &str, state: &str) -> Option<u16> {
    let fields: Vec<&str> = line.split_whitespace().take(4).collect();
    let [_, local, _, found] = fields[..] else { return None };
    let port = u16::from_str_radix(local.rsplit_once(':')?.1, 16).ok()?;
    (found == state).then_some(port)
}

fn read_tables() -> io::Result<Listeners> {
    let mut found = Listeners::new();
    for (table, protocol) in [("tcp", Protocol::Tcp), ("tcp6", Protocol::Tcp), ("udp", Protocol::Udp), ("udp6", Protocol::Udp)]
    {
        let file = match File::open(format!("/proc/self/net/{table}")) {
            // The kernel lacks IPv6.
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            file => file?,
        };
        for line in BufReader::new(file).lines().skip(1) {
            match port_in(&line?, if protocol == Protocol::Tcp { TCP_LISTEN } else { UDP_UNCONNECTED }) {
                Some(port) => found.push((protocol, port)),
                // Connections follow the listeners, and a busy host has very many.
                None if protocol == Protocol::Tcp => break,
                None => {}
            }
        }
    }
    Ok(found)
}

pub(crate) async fn of_this_host() -> Result<Listeners> {
    let read = tokio::task::spawn_blocking(read_tables).await.unwrap_or_else(|panic| Err(io::Error::other(panic)));
    read.map_err(|error| ControlError::new(Code::Internal, format!("read the listening ports of a node: {error}")))
}

/// The ports of the nodes' programs, each with one of its nodes.
#[derive(Default)]
pub(crate) struct BusyPorts(BTreeMap<(Protocol, u16), NodeId>);

impl BusyPorts {
    pub(crate) fn contains(&self, protocol: Protocol, port: u16) -> bool {
        self.0.contains_key(&(protocol, port))
    }

    /// Fails as one host does if a program listens on one of the fixed ports.
    pub(crate) fn check(&self, store: &Store, ports: &[PortConfig]) -> Result<()> {
        // The leader decides about the ports of services and other containers.
        for port in ports.iter().filter(|port| store.port_owner(port.protocol, port.published).is_none()) {
            if let Some(node) = self.0.get(&(port.protocol, port.published)) {
                // Clients match on the first part, which is Docker's text.
                let text = format!(
                    "failed to set up container networking: Bind for 0.0.0.0:{} failed: port is already allocated: a program on {} \
                     listens on it. Publish another port",
                    port.published,
                    store.node_name(*node)
                );
                return Err(ControlError::new(Code::Internal, text));
            }
        }
        Ok(())
    }
}

impl SwarmHost {
    /// Returns the ports that the fixed ones among `ports` must avoid.
    pub(crate) async fn busy_ports(&self, ports: &[PortConfig]) -> Result<BusyPorts> {
        let store = self.store()?;
        let mut busy = BusyPorts::default();
        let ports: Vec<&PortConfig> = ports.iter().filter(|port| port.published != 0).collect();
        if ports.is_empty() || self.allowed.has_host_network() {
            return Ok(busy);
        }
        let mut nodes: Vec<NodeId> = store.nodes().map(|node| node.id).filter(|id| is_ready(&store, *id)).collect();
        nodes.sort_by_key(|id| store.node(*id).is_none_or(|node| node.manager.is_none()));
        nodes.truncate(MAX_NODES);
        let ask = async |node: &NodeId| self.link(*node).await?.call::<Listeners>(Call::Listeners).await;
        for (node, answer) in nodes.iter().zip(join_all(nodes.iter().map(ask)).await) {
            let listeners = match answer {
                // Containers must start while another node fails, and the ports of one that is down are unknown, too.
                Err(error) if error.code == Code::Unavailable => {
                    tracing::warn!(node = store.node_name(*node), %error, "swarm socket: the ports of a node are not checked");
                    continue;
                }
                answer => answer?,
            };
            for listener in listeners {
                busy.0.entry(listener).or_insert(*node);
            }
        }
        Ok(busy)
    }
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream, UdpSocket};

    use super::*;

    #[test]
    fn only_listening_sockets_count() {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let client = TcpStream::connect(server.local_addr().unwrap()).unwrap();
        let datagrams = UdpSocket::bind("127.0.0.1:0").unwrap();
        let found = read_tables().unwrap();
        assert!(found.contains(&(Protocol::Tcp, server.local_addr().unwrap().port())));
        assert!(found.contains(&(Protocol::Udp, datagrams.local_addr().unwrap().port())));
        assert!(!found.contains(&(Protocol::Tcp, client.local_addr().unwrap().port())));
    }
}
