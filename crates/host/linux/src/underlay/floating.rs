//! The floating address. It has a short lifetime that the daemon renews, so the kernel removes it if the daemon dies.

use std::io;
use std::net::Ipv4Addr;
use std::os::fd::OwnedFd;
use std::time::Duration;

use nix::sys::socket::SockProtocol;
use rustix::net::SendFlags;
use skep_netplan::Mac;
use skep_types::underlay::FloatingClaim;

use super::{AF_INET, HostAddress, IFA_LABEL, IFA_LOCAL, addresses, frames, is_gateway, listen};
use crate::net::arp;
use crate::net::msg::{ACK, CREATE, Msg, REPLACE, Socket};

/// Label of the address, which `ip address` shows.
pub(crate) const LABEL: &str = "skep-floating";
/// Lifetime in seconds. It outlasts a restart of the daemon.
const LIFETIME: u32 = 5;
/// Time for the answer to one request for the address, which only crosses a link.
const ANSWER: Duration = Duration::from_millis(50);
/// Max requests before the address is taken. They outlast the second after which a former holder gives it up.
const REQUESTS: u32 = 30;
/// Requests in a row without an answer that show that the address is free.
const UNANSWERED: u32 = 2;
const EVERYONE: Mac = Mac([0xff; 6]);
const NEWADDR: u16 = 20;
const DELADDR: u16 = 21;
const IFA_ADDRESS: u16 = 1;
const IFA_CACHEINFO: u16 = 6;
/// Position of the sender's IPv4 address in an ARP frame.
const SENDER_AT: u32 = 28;

/// The address on a link of this host.
#[derive(Debug)]
struct Held {
    addr: Ipv4Addr,
    link: u32,
    mac: Mac,
    /// Sends the announcements, and receives those of others.
    socket: OwnedFd,
}

impl Held {
    fn open(route: &Socket, addr: Ipv4Addr, link: u32) -> io::Result<Self> {
        let mut links =
            nix::ifaddrs::getifaddrs()?.filter(|found| route.index(&found.interface_name).is_ok_and(|index| index == link));
        let found = links.find_map(|found| Some((Mac(found.address?.as_link_addr()?.addr()?), found.interface_name)));
        let (mac, name) = found.ok_or_else(|| io::Error::other("the link of its subnet is not Ethernet"))?;
        Ok(Self { addr, link, mac, socket: listen(&name, SENDER_AT, addr.octets())? })
    }

    fn message(&self, kind: u16, flags: u16) -> Msg {
        let mut msg = Msg::new(kind, flags).raw(&[[AF_INET, 32, 0, 0], self.link.to_ne_bytes()].concat());
        msg.attr(IFA_LOCAL, &self.addr.octets());
        msg.attr(IFA_ADDRESS, &self.addr.octets());
        msg.text(IFA_LABEL, LABEL);
        msg
    }

    /// Returns another machine that has used the address since the last call.
    fn rival(&self) -> Option<Mac> {
        let senders = frames(&self.socket).map(|frame| Mac(std::array::from_fn(|at| frame[6 + at])));
        senders.filter(|mac| *mac != self.mac).last()
    }

    /// Sends a request for the address. With the address itself as the source, that is an announcement.
    fn request(&self, source: Ipv4Addr, to: Mac) -> io::Result<()> {
        rustix::net::send(&self.socket, &arp::request((self.mac, source), (to, self.addr), 0), SendFlags::DONTWAIT)?;
        Ok(())
    }

    /// Waits until no other machine answers for the address (RFC 5227).
    fn await_free(&self) -> io::Result<()> {
        let mut last = self.rival();
        let mut unanswered = 0;
        for _ in 0..REQUESTS {
            self.request(Ipv4Addr::UNSPECIFIED, EVERYONE)?;
            std::thread::sleep(ANSWER);
            match self.rival() {
                // A former holder yields to this. The others on the link do not see it, so they keep using a foreign machine.
                Some(mac) => {
                    self.request(self.addr, mac)?;
                    (last, unanswered) = (Some(mac), 0);
                }
                None if unanswered + 1 == UNANSWERED => return Ok(()),
                None => unanswered += 1,
            }
        }
        Err(io::Error::other(format!("the machine with the hardware address {} has it", last.unwrap_or(EVERYONE))))
    }
}

/// The part of a daemon in the floating address.
#[derive(Debug, Default)]
pub struct Floating(Option<Held>);

impl Floating {
    /// Follows a claim. It must be repeated each second. The call may wait for other changes of the network.
    ///
    /// # Errors
    /// The host has no link for the address, another machine has it, or a system call has failed.
    pub fn follow(&mut self, claim: FloatingClaim) -> io::Result<()> {
        let mut route = Socket::open(SockProtocol::NetlinkRoute)?;
        let (FloatingClaim::Keep(addr) | FloatingClaim::Take(addr)) = claim else { return self.release(&mut route) };
        let takes = claim == FloatingClaim::Take(addr);
        let all = addresses(&mut route)?;
        let present = all.iter().find(|own| own.net.addr == addr);
        if present.is_some_and(|own| own.label != LABEL) {
            return Err(io::Error::other("another program has given it to this host"));
        }
        if present.is_none() && !takes {
            return self.release(&mut route);
        }
        if present.is_none() && is_gateway(addr)? {
            return Err(io::Error::other("its router has that address"));
        }
        let is_near = |own: &&HostAddress| own.label != LABEL && own.net.contains(addr);
        let link = all.iter().find(is_near).ok_or_else(|| io::Error::other("no link is in its subnet"))?.link;
        if self.0.as_ref().is_some_and(|held| held.addr != addr || held.link != link) {
            self.release(&mut route)?;
        }
        let held = match &mut self.0 {
            Some(held) => held,
            none => none.insert(Held::open(&route, addr, link)?),
        };
        if held.rival().is_some() && !takes {
            return self.release(&mut route);
        }
        if present.is_none() {
            held.await_free()?;
        }
        let mut msg = held.message(NEWADDR, ACK | CREATE | REPLACE);
        msg.attr(IFA_CACHEINFO, &[LIFETIME, LIFETIME, 0, 0].map(u32::to_ne_bytes).concat());
        route.request(msg)?;
        if takes { held.request(addr, EVERYONE) } else { Ok(()) }
    }

    fn release(&mut self, route: &mut Socket) -> io::Result<()> {
        let Some(held) = self.0.take() else { return Ok(()) };
        match route.request(held.message(DELADDR, ACK)) {
            // It has expired, or its link is gone.
            Err(error) if matches!(error.raw_os_error(), Some(libc::EADDRNOTAVAIL | libc::ENODEV)) => Ok(()),
            result => result,
        }
    }
}
