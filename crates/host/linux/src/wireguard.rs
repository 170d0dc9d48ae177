//! The WireGuard link between nodes. The kernel provides it if possible, otherwise a process of Skep behind a TUN
//! device.
//!
//! Both variants are configured in the same way: key, port and peers. The private key is created on this host and never
//! leaves it. It is kept in memory and in a file below the exec root, which a reboot deletes. An unencrypted packet
//! must never pass, so a link that cannot be configured is deleted.

mod kernel;
mod segments;
mod tun;
mod udp;
mod user;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, Write};
use std::net::Ipv4Addr;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::sync::Mutex;

use gotatun::x25519::{PublicKey as Public, StaticSecret};
use skep_netplan::state::TunnelPeer;
use skep_types::sync::lock;
use skep_types::wireguard::PublicKey;

pub use user::main;

/// File of the private key.
const KEY: &str = "private.key";
/// Seconds between two packets that keep a router open. Many forget a UDP flow after 30.
const KEEPALIVE: u16 = 15;

/// The addresses of each peer.
type Peers = BTreeMap<PublicKey, BTreeSet<Ipv4Addr>>;

/// Operations on a WireGuard link, whichever variant provides it.
trait WireguardLink {
    /// Sets this host's key and the UDP port.
    fn identify(&mut self, private: &[u8; 32], port: u16) -> io::Result<()>;
    /// Adds or replaces a peer. `port` is that of its endpoint.
    fn set_peer(&mut self, key: PublicKey, peer: &TunnelPeer, port: u16) -> io::Result<()>;
    /// Removes a peer. It is not an error if the peer does not exist.
    fn delete_peer(&mut self, key: PublicKey) -> io::Result<()>;
    /// Returns the peers.
    fn peers(&mut self) -> io::Result<Peers>;
}

/// The WireGuard link of this host, of which there is at most one.
#[derive(Debug)]
pub(crate) struct WireGuard {
    /// Directory of the key and the control socket.
    dir: PathBuf,
    key: Mutex<Option<[u8; 32]>>,
}

impl WireGuard {
    pub(crate) fn new(dir: PathBuf) -> Self {
        Self { dir, key: Mutex::new(None) }
    }

    /// Returns this host's private key. The first call creates it.
    fn private(&self) -> io::Result<[u8; 32]> {
        let mut known = lock(&self.key);
        if let Some(key) = *known {
            return Ok(key);
        }
        fs::create_dir_all(&self.dir)?;
        let path = self.dir.join(KEY);
        // A truncated key is useless. It is replaced, and the peers receive the new public key.
        let key = match fs::read(&path).map(<[u8; 32]>::try_from) {
            Ok(Ok(key)) => key,
            _ => {
                let mut key = [0; 32];
                getrandom::fill(&mut key).map_err(io::Error::other)?;
                let next = self.dir.join("private.key.new");
                let mut file = fs::OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&next)?;
                file.write_all(&key)?;
                fs::rename(&next, &path)?;
                key
            }
        };
        *known = Some(key);
        Ok(key)
    }

    /// Returns this host's public key.
    pub(crate) fn public(&self) -> io::Result<PublicKey> {
        let private = StaticSecret::from(self.private()?);
        Ok(PublicKey(*Public::from(&private).as_bytes()))
    }

    /// Creates the link. Must run on a thread in the namespace of the link.
    pub(crate) fn create(&self, name: &str, mtu: u32) -> io::Result<()> {
        match kernel::create(name, mtu) {
            Err(e) if e.raw_os_error() == Some(nix::errno::Errno::EOPNOTSUPP as i32) => user::start(&self.dir, name, mtu),
            other => other,
        }
    }

    /// Opens the link. Must run on a thread in its namespace.
    fn link(&self, name: &str) -> io::Result<Box<dyn WireguardLink>> {
        match user::UserspaceLink::connect(&self.dir) {
            Some(client) => Ok(Box::new(client)),
            None => Ok(Box::new(kernel::KernelLink::open(name)?)),
        }
    }

    /// Sets the key and port of the link. Must run on a thread in its namespace.
    pub(crate) fn identify(&self, name: &str, port: u16) -> io::Result<()> {
        self.link(name)?.identify(&self.private()?, port)
    }

    /// Adds or replaces a peer. Must run on a thread in the link's namespace.
    pub(crate) fn set_peer(&self, name: &str, key: PublicKey, peer: &TunnelPeer, port: u16) -> io::Result<()> {
        self.link(name)?.set_peer(key, peer, port)
    }

    /// Removes a peer. Must run on a thread in the link's namespace.
    pub(crate) fn delete_peer(&self, name: &str, key: PublicKey) -> io::Result<()> {
        self.link(name)?.delete_peer(key)
    }

    /// Returns the peers of the link. Must run on a thread in its namespace.
    pub(crate) fn peers(&self, name: &str) -> io::Result<Peers> {
        self.link(name)?.peers()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_is_created_once_and_replaced_if_damaged() {
        let dir = tempfile::tempdir().unwrap();
        let public = || WireGuard::new(dir.path().to_owned()).public().unwrap();
        let first = public();
        assert_eq!(public(), first);
        let path = dir.path().join(KEY);
        assert_eq!(std::os::unix::fs::MetadataExt::mode(&fs::metadata(&path).unwrap()) & 0o777, 0o600);
        fs::write(&path, [1; 31]).unwrap();
        let second = public();
        assert_ne!(second, first);
        assert_eq!(public(), second);
    }
}
