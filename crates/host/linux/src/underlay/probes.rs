//! Sends the probes of [`skep_netplan::host::probes`], and reads their answers. No call waits.

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, UdpSocket};
use std::os::fd::OwnedFd;

use rustix::net::netdevice::name_to_index;
use skep_netplan::Instance;
use skep_netplan::host::probes::{answer, request};
use skep_types::underlay::{Probe, ProbeRound};

/// Position and content of the bytes that distinguish an answer: the lengths of the addresses, and the operation.
const ANSWER_AT: u32 = 18;
const ANSWER: [u8; 4] = [6, 4, 0, 2];

/// The probes of a daemon.
#[derive(Debug)]
pub struct Probes {
    link: String,
    /// Receives the answers on the link with this index. It is kept, because closing it takes milliseconds.
    socket: Option<(u32, OwnedFd)>,
    /// The last probes, by the start of their answers.
    sent: BTreeMap<Vec<u8>, Probe>,
}

fn send(round: &ProbeRound, uses_tunnel: bool) -> io::Result<()> {
    let mut probes = round.probes.iter().filter(|probe| probe.uses_tunnel == uses_tunnel).peekable();
    if probes.peek().is_none() {
        return Ok(());
    }
    // The packets of containers need this source inside the tunnel, too. But the answers to probes must not leave it.
    let own = UdpSocket::bind((round.source, 0))?;
    let socket = if uses_tunnel { UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))? } else { own };
    socket.set_nonblocking(true)?;
    let payload = request(round.node, uses_tunnel);
    for probe in probes {
        // The packets of containers would fail in the same way.
        let _ = socket.send_to(&payload, (probe.addr, round.port));
    }
    Ok(())
}

impl Probes {
    /// Opens nothing until the first round.
    #[must_use]
    pub fn new(instance: Instance) -> Self {
        Self { link: instance.probes(), socket: None, sent: BTreeMap::new() }
    }

    /// Returns the probes of the previous round that were answered, and sends the next ones.
    ///
    /// # Errors
    /// This host cannot probe, which says nothing about its peers.
    pub fn exchange(&mut self, round: &ProbeRound) -> io::Result<Vec<Probe>> {
        self.socket.take_if(|(index, socket)| name_to_index(&*socket, &self.link) != Ok(*index));
        let (_, socket) = match &mut self.socket {
            Some(open) => open,
            none => {
                let socket = super::listen(&self.link, ANSWER_AT, ANSWER)?;
                none.insert((name_to_index(&socket, &self.link)?, socket))
            }
        };
        let answered = super::frames(socket).filter_map(|frame| self.sent.remove(&frame[..12])).collect();
        self.sent = round.probes.iter().map(|probe| (answer(round.node, probe.node, probe.uses_tunnel), *probe)).collect();
        for uses_tunnel in [false, true] {
            match send(round, uses_tunnel) {
                // A host that has lost its address really reaches no peer.
                Err(error) if error.kind() != io::ErrorKind::AddrNotAvailable => return Err(error),
                _ => {}
            }
        }
        Ok(answered)
    }
}
