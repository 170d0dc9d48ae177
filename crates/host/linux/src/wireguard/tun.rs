//! TUN device of the process that provides WireGuard without the kernel. The device exists as long as that process. If
//! the kernel supports it, many segments of one flow pass the device as one packet.

use std::fs::{File, OpenOptions};
use std::io::{self, IoSlice, Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt;
use std::sync::Arc;

use gotatun::packet::{Ip, Packet, PacketBufPool};
use gotatun::tun::{IpRecv, IpSend, MtuWatcher};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::sync::{mpsc, watch};

use super::segments::{self, HEADER, Joined, OUTER_OFFSETS, VirtioHeader};

const TUNSETIFF: libc::Ioctl = 0x4004_54ca;
const TUNSETOFFLOAD: libc::Ioctl = 0x4004_54d0;
const TUNSETVNETHDRSZ: libc::Ioctl = 0x4004_54d8;
const IFF_TUN: u16 = 1;
const IFF_NO_PI: u16 = 0x1000;
const IFF_VNET_HDR: u16 = 0x4000;
/// Offloads: checksums, TCP segmentation for IPv4 and IPv6, and the same in UDP tunnels with and without a checksum
/// (since Linux 6.17).
const OFFLOADS: libc::c_ulong = 1 | 2 | 4 | 0x80 | 0x100;
/// Max number of packets that are read before they are processed, so that they are sent together.
const BATCH: usize = 64;
/// Max number of packets that wait to be written. Beyond it, senders wait.
const WAITING: usize = 512;
/// Max length of a packet in bytes.
const MAX_PACKET: usize = 65_535;

/// Creates the device in the calling thread's namespace. Also returns whether each packet has a header and may consist
/// of many segments.
///
/// # Errors
/// The kernel has no TUN devices, or the name is in use.
pub(super) fn open(name: &str) -> io::Result<(File, bool)> {
    let file = make(name, IFF_VNET_HDR)?;
    let size = HEADER as libc::c_int;
    if control(&file, TUNSETVNETHDRSZ, (&raw const size).cast_mut().cast()).is_ok()
        && control(&file, TUNSETOFFLOAD, OFFLOADS as *mut libc::c_void).is_ok()
    {
        return Ok((file, true));
    }
    // The device disappears with its descriptor.
    drop(file);
    Ok((make(name, 0)?, false))
}

fn make(name: &str, flags: u16) -> io::Result<File> {
    let file =
        OpenOptions::new().read(true).write(true).custom_flags(libc::O_NONBLOCK | libc::O_CLOEXEC).open("/dev/net/tun")?;
    // struct ifreq: a name of 16 bytes, then the flags; 40 bytes in total.
    let mut request = [0u8; 40];
    if name.len() > 15 {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    request[..name.len()].copy_from_slice(name.as_bytes());
    request[16..18].copy_from_slice(&(IFF_TUN | IFF_NO_PI | flags).to_ne_bytes());
    control(&file, TUNSETIFF, request.as_mut_ptr().cast())?;
    Ok(file)
}

/// `argument` is a number, or a pointer to as many bytes as the request expects.
#[allow(unsafe_code)]
fn control(file: &File, request: libc::Ioctl, argument: *mut libc::c_void) -> io::Result<()> {
    // SAFETY: the descriptor is open. Callers pass a number, or a pointer to a local variable that outlives the call.
    let done = unsafe { libc::ioctl(file.as_raw_fd(), request, argument) };
    if done < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// State that both directions share.
#[derive(Clone)]
struct TunDevice {
    file: Arc<AsyncFd<File>>,
    /// True if packets have a header.
    headers: bool,
    /// Set to true once the device is gone.
    gone: watch::Sender<bool>,
}

/// Receives packets from the device.
pub(super) struct TunReader {
    device: TunDevice,
    mtu: u16,
    buffer: Vec<u8>,
}

/// Sends packets to the device.
#[derive(Clone)]
pub(super) struct TunWriter(mpsc::Sender<Packet<Ip>>);

/// Returns both directions of a device. Must be called inside a runtime.
#[allow(unsafe_code)]
pub(super) fn split(file: File, headers: bool, mtu: u16, gone: watch::Sender<bool>) -> io::Result<(TunWriter, TunReader)> {
    // SAFETY: the file owns its descriptor and keeps it until it is dropped together with the `AsyncFd`.
    let file = Arc::new(unsafe { AsyncFd::register(file)? });
    let device = TunDevice { file, headers, gone };
    let (to, from) = mpsc::channel(WAITING);
    tokio::spawn(device.clone().write_all(from));
    Ok((TunWriter(to), TunReader { device, mtu, buffer: vec![0; HEADER + MAX_PACKET] }))
}

impl TunDevice {
    /// Marks the device as gone if it was deleted, which the kernel reports as `EBADFD`.
    fn lost(&self, e: io::Error) -> io::Error {
        if e.raw_os_error() == Some(libc::EBADFD) {
            self.gone.send_replace(true);
        }
        e
    }

    /// Writes waiting packets, as many at once as possible, until the device or all senders are gone.
    async fn write_all(self, mut from: mpsc::Receiver<Packet<Ip>>) {
        // The offsets that this kernel has not rejected. Packets are written one by one if none is left.
        let mut offsets: &[u16] = if self.headers { &OUTER_OFFSETS } else { &[] };
        let mut is_accepted = false;
        let mut batch = Vec::with_capacity(BATCH);
        while from.recv_many(&mut batch, BATCH).await > 0 {
            let packets = batch.drain(..).map(Packet::into_bytes);
            let groups = if offsets.is_empty() { packets.map(Joined::one).collect() } else { segments::join(packets) };
            for mut joined in groups {
                // A packet that the kernel rejects is lost, as any packet may be.
                let written = self.write_joined(&mut joined, offsets.first().copied().unwrap_or_default()).await;
                if joined.packets.len() > 1 && !is_accepted {
                    is_accepted = written.is_ok();
                    if written.is_err_and(|e| e.raw_os_error() == Some(libc::EINVAL)) {
                        offsets = offsets.get(1..).unwrap_or_default();
                    }
                }
            }
        }
    }

    async fn write_joined(&self, joined: &mut Joined<Packet>, outer_offset: u16) -> io::Result<()> {
        let (header, payload) = joined.seal(outer_offset);
        let header = header.bytes();
        let header = self.headers.then_some(&header[..]);
        let rest = joined.packets.iter().skip(1).map(|p| &p[payload..]);
        let slices: Vec<IoSlice<'_>> =
            header.into_iter().chain([&joined.packets[0][..]]).chain(rest).map(IoSlice::new).collect();
        self.write(&slices).await
    }

    async fn write(&self, slices: &[IoSlice<'_>]) -> io::Result<()> {
        loop {
            match self.file.get_ref().write_vectored(slices) {
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => self.file.writable().await?.clear_ready(),
                Err(e) => return Err(self.lost(e)),
                Ok(_) => return Ok(()),
            }
        }
    }
}

impl IpSend for TunWriter {
    async fn send(&mut self, packet: Packet<Ip>) -> io::Result<()> {
        self.0.send(packet).await.map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}

impl TunReader {
    /// Reads once and appends the packets in the form in which they are sent.
    fn read(&mut self, pool: &mut PacketBufPool, out: &mut Vec<Packet<Ip>>) -> io::Result<()> {
        let n = self.device.file.get_ref().read(&mut self.buffer)?;
        let read = &mut self.buffer[..n];
        let (header, packet) = match read.split_first_chunk_mut::<HEADER>() {
            Some((header, packet)) if self.device.headers => (VirtioHeader::parse(header), packet),
            _ => (VirtioHeader::default(), read),
        };
        segments::cut(&header, packet, |head, part, set| {
            let mut packet = pool.get();
            let bytes = packet.buf_mut();
            bytes.clear();
            bytes.extend_from_slice(head);
            bytes.extend_from_slice(part);
            set(bytes);
            out.extend(packet.try_into_ip().ok());
        });
        Ok(())
    }
}

impl IpRecv for TunReader {
    async fn recv<'a>(&'a mut self, pool: &mut PacketBufPool) -> io::Result<impl Iterator<Item = Packet<Ip>> + Send + 'a> {
        let mut out = Vec::new();
        loop {
            match self.read(pool, &mut out) {
                Ok(()) => {}
                Err(e) if e.kind() == io::ErrorKind::WouldBlock && out.is_empty() => {
                    // A deleted device reports an error instead of data.
                    self.device.file.ready(Interest::READABLE | Interest::ERROR).await?.clear_ready();
                    continue;
                }
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => break,
                Err(e) => return Err(self.device.lost(e)),
            }
            if out.len() >= BATCH {
                break;
            }
        }
        Ok(out.into_iter())
    }

    fn mtu(&self) -> MtuWatcher {
        MtuWatcher::new(self.mtu)
    }
}
