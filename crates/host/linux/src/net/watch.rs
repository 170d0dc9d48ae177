//! Detects changes of a network namespace without reading its state.
//!
//! The kernel counts the nftables transactions of each namespace, and this module polls the count. Notifications are not used:
//! as soon as any process listens for them, in whatever namespace, the kernel records every element of every
//! transaction in all namespaces. Loading a container's rules then took 50 % longer.
//!
//! Notifications about links, addresses, routes, rules and neighbours have no such cost. No thread waits for them: the socket
//! keeps the first ones until the next check.

use std::io;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use nix::sys::socket::SockProtocol;
use skep_host_api::net::TableWatch;
use skep_types::sync::lock;

use super::msg::{ACK, Msg, Socket, attrs, find};
use super::nft::SUBSYSTEM;

const GETGEN: u16 = 16;
/// Pause between two polls. Each of them wakes an idle host.
const PAUSE: Duration = Duration::from_millis(500);

/// Groups of notifications about links, neighbours and forwarding entries, and about the addresses, routes, rules and forwarding
/// of IPv4 and IPv6 (`RTNLGRP_LINK`, `NEIGH`, `IPV4_IFADDR`, `IPV4_ROUTE`, `IPV4_RULE`, `IPV6_IFADDR`, `IPV6_ROUTE`, `IPV6_RULE`,
/// `IPV4_NETCONF`, `IPV6_NETCONF`).
const GROUPS: [u32; 10] = [1, 3, 5, 7, 8, 9, 11, 19, 24, 25];

/// Returns the number of nftables transactions in the socket's namespace.
fn transactions(socket: &mut Socket) -> io::Result<u32> {
    let answers = socket.dump(Msg::new((SUBSYSTEM << 8) | GETGEN, ACK).raw(&[0; 4]))?;
    let number = answers.first().and_then(|body| find(&attrs(body, 4), 1)?.try_into().ok()).map(u32::from_be_bytes);
    number.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "the kernel did not report the number of transactions"))
}

/// Notices changes of one namespace by any program, including this one.
#[derive(Debug)]
pub(super) struct NamespaceWatch {
    notifications: Socket,
    transactions: Option<u32>,
}

impl NamespaceWatch {
    /// Starts in the calling thread's namespace.
    pub(super) fn open() -> io::Result<Self> {
        let groups = GROUPS.iter().fold(0, |mask, group| mask | 1 << (group - 1));
        Ok(Self { notifications: Socket::listen(SockProtocol::NetlinkRoute, groups)?, transactions: None })
    }

    /// Returns true if anything may have changed since the last call. `nft` is a socket of the same namespace.
    pub(super) fn any(&mut self, nft: &mut Socket) -> io::Result<bool> {
        let notified = self.notifications.drain()?;
        let now = transactions(nft)?;
        Ok(self.transactions.replace(now) != Some(now) || notified)
    }
}

/// Compares the kernel's count with the number of this process's own transactions.
#[derive(Debug)]
pub(super) struct Watch {
    socket: Socket,
    own: Arc<Mutex<u32>>,
    others: u32,
}

impl Watch {
    /// Starts in the calling thread's namespace, where `own` counts the transactions of this process.
    pub(super) fn open(own: Arc<Mutex<u32>>) -> io::Result<Self> {
        let mut watch = Self { socket: Socket::open(SockProtocol::NetlinkNetFilter)?, own, others: 0 };
        watch.others = watch.count()?;
        Ok(watch)
    }

    /// Returns the number of transactions of other programs.
    fn count(&mut self) -> io::Result<u32> {
        let own = lock(&self.own);
        Ok(transactions(&mut self.socket)?.wrapping_sub(*own))
    }
}

impl TableWatch for Watch {
    fn changed(&mut self, within: Duration) -> io::Result<bool> {
        let end = Instant::now() + within;
        loop {
            let now = self.count()?;
            let before = std::mem::replace(&mut self.others, now);
            let rest = end.saturating_duration_since(Instant::now());
            if now != before || rest.is_zero() {
                return Ok(now != before);
            }
            thread::sleep(PAUSE.min(rest));
        }
    }
}
