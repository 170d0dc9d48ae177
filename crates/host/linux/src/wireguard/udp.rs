//! UDP socket of the process that provides WireGuard without the kernel. Packets to the same peer are sent by one call,
//! and pass the kernel as one packet as far as possible.

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use gotatun::packet::Packet;
use gotatun::udp::socket::{UdpSocket, UdpSocketFactory};
use gotatun::udp::{UdpSend, UdpTransportFactory, UdpTransportFactoryParams};
use nix::sys::socket::{ControlMessage, MsgFlags, SockaddrStorage, sendmsg};
use tokio::io::Interest;

/// Max number of packets for one call, the kernel's limit.
const MAX_PACKETS: usize = 64;
/// Max bytes for one call: the max length of an IP packet without its headers.
const MAX_BYTES: usize = 65_000;
/// Size of the socket buffers in bytes. They must hold a burst of at least as many packets as may wait at the other
/// end.
const BUFFER: usize = 4 << 20;

/// Creates the sockets.
pub(super) struct UdpSockets(UdpSocketFactory);

impl UdpSockets {
    pub(super) fn new() -> Self {
        Self(UdpSocketFactory { recv_buffer_size: Some(BUFFER), send_buffer_size: Some(BUFFER) })
    }
}

impl UdpTransportFactory for UdpSockets {
    type Send = UdpSender;
    type Recv = UdpSocket;

    async fn bind(&mut self, params: &UdpTransportFactoryParams) -> io::Result<(UdpSender, UdpSocket)> {
        let (socket, receiver) = self.0.bind(params).await?;
        Ok((UdpSender { socket, whole: Arc::new(AtomicBool::new(true)) }, receiver))
    }
}

/// Sends packets of the same size to the same peer by one call.
#[derive(Clone)]
pub(super) struct UdpSender {
    socket: UdpSocket,
    /// True if the kernel and the outgoing link accept many packets at once.
    whole: Arc<AtomicBool>,
}

/// Returns how many packets can be sent together. They have the same size, except for the last one, which may be
/// shorter.
fn together(packets: &[(Packet, SocketAddr)]) -> usize {
    let Some((first, to)) = packets.first() else { return 0 };
    let size = first.len();
    let (mut n, mut bytes) = (0, 0);
    for (packet, addr) in packets.iter().take(MAX_PACKETS) {
        bytes += packet.len();
        if addr != to || packet.len() > size || bytes > MAX_BYTES {
            break;
        }
        n += 1;
        if packet.len() < size {
            break;
        }
    }
    n.max(1)
}

impl UdpSender {
    async fn send_run(&self, run: &[(Packet, SocketAddr)]) -> io::Result<()> {
        let socket = self.socket.socket();
        let size = u16::try_from(run[0].0.len()).map_err(io::Error::other)?;
        let slices: Vec<IoSlice<'_>> = run.iter().map(|(p, _)| IoSlice::new(p)).collect();
        let to = SockaddrStorage::from(run[0].1);
        let sizes = [ControlMessage::UdpGsoSegments(&size)];
        let control = if run.len() > 1 { &sizes[..] } else { &[] };
        let send = || Ok(sendmsg(socket.as_raw_fd(), &slices, control, MsgFlags::MSG_DONTWAIT, Some(&to))?);
        socket.async_io(Interest::WRITABLE, send).await.map(drop)
    }
}

impl UdpSend for UdpSender {
    type SendManyBuf = <UdpSocket as UdpSend>::SendManyBuf;

    async fn send_to(&self, packet: Packet, to: SocketAddr) -> io::Result<()> {
        self.socket.send_to(packet, to).await
    }

    fn max_number_of_packets_to_send(&self) -> usize {
        self.socket.max_number_of_packets_to_send()
    }

    async fn send_many_to(&self, buf: &mut Self::SendManyBuf, packets: &mut Vec<(Packet, SocketAddr)>) -> io::Result<()> {
        let mut sent = 0;
        while self.whole.load(Ordering::Relaxed) && sent < packets.len() {
            let n = together(&packets[sent..]);
            match self.send_run(&packets[sent..sent + n]).await {
                Ok(()) => sent += n,
                // The kernel or the link does not support this. From now on packets are sent one by one.
                Err(e) if n > 1 && matches!(e.raw_os_error(), Some(libc::EIO | libc::EOPNOTSUPP)) => {
                    self.whole.store(false, Ordering::Relaxed);
                }
                // The path to this peer has a smaller MTU. Single packets are fragmented.
                Err(e) if n > 1 && matches!(e.raw_os_error(), Some(libc::EINVAL | libc::EMSGSIZE)) => break,
                Err(e) => return Err(e),
            }
        }
        packets.drain(..sent);
        if packets.is_empty() { Ok(()) } else { self.socket.send_many_to(buf, packets).await }
    }

    fn local_addr(&self) -> io::Result<Option<SocketAddr>> {
        UdpSend::local_addr(&self.socket)
    }

    fn set_fwmark(&self, mark: u32) -> io::Result<()> {
        self.socket.set_fwmark(mark)
    }
}
