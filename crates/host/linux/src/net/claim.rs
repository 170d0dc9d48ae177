//! Claims an [`Instance`] in the host's network namespace, so that several daemons can use the same namespace.
//!
//! The claim is valid as long as the daemon's kernel objects: a file in the exec root records it, together with the boot and the
//! namespace. An abstract socket, whose name is unique in a network namespace, shows that the daemon is running.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::Path;
use std::time::{Duration, Instant};

use nix::sys::socket::SockProtocol;
use skep_netplan::Instance;
use skep_netplan::instance::is_daemon_link;
use skep_netplan::nft::Family;
use skep_netplan::sandbox::DNS_CHAIN;

use super::decode::GETCHAIN;
use super::dump::text;
use super::msg::{DUMP, Msg, Socket, attrs, find, word};
use super::nft::{SUBSYSTEM, family_number};
use super::route::IFLA_GROUP;

const GETLINK: u16 = 18;
const IFLA_IFNAME: u16 = 3;

/// Max time that a killed daemon needs to end. If another daemon has the instance, the start takes this much longer.
const ENDING: Duration = Duration::from_secs(1);

/// A claimed instance.
#[derive(Debug)]
pub(super) struct Claim {
    pub(super) instance: Instance,
    /// Open until the daemon ends.
    _running: Option<UnixDatagram>,
}

/// Claims an instance in the namespace of the calling thread. `record` is the file of the claim. `has_containers` is true if containers
/// of this daemon are running; those of old releases have no record and use the first instance.
pub(super) fn claim(record: &Path, has_containers: bool) -> io::Result<Claim> {
    let scope = scope()?;
    let recorded = fs::read_to_string(record).ok().and_then(|text| parse(&text, &scope));
    if let Some(instance) = recorded.or_else(|| has_containers.then(Instance::default)) {
        let running = mark_running_again(instance)?;
        if running.is_some() || has_containers {
            return Ok(Claim { instance, _running: running });
        }
    }
    let mut used = with_containers()?;
    used.extend(from_outside()?);
    for instance in Instance::all().filter(|instance| !used.contains(instance)) {
        if let Some(running) = mark_running(instance)? {
            fs::write(record, format!("{} {scope}", instance.number()))?;
            return Ok(Claim { instance, _running: Some(running) });
        }
    }
    Err(io::Error::other(format!("{} Skep daemons already use this network namespace. Stop one of them", Instance::MAX)))
}

fn parse(text: &str, scope: &str) -> Option<Instance> {
    let (number, recorded) = text.split_once(' ')?;
    if recorded == scope { Instance::new(number.parse().ok()?) } else { None }
}

/// Identifies the boot and the network namespace: a claim is void in any other.
fn scope() -> io::Result<String> {
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id")?;
    let ns = fs::metadata("/proc/thread-self/ns/net")?;
    Ok(format!("{} {}", boot.trim(), ns.ino()))
}

/// Claims the daemon's former instance. The previous process may still be ending, so this waits for a moment. Otherwise, the daemon would
/// treat its own links as those of another one.
fn mark_running_again(instance: Instance) -> io::Result<Option<UnixDatagram>> {
    let started = Instant::now();
    loop {
        let running = mark_running(instance)?;
        if running.is_some() || started.elapsed() > ENDING {
            return Ok(running);
        }
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Shows other daemons that the instance is in use. Returns `None` if another daemon did so before.
fn mark_running(instance: Instance) -> io::Result<Option<UnixDatagram>> {
    let name = format!("skep-network-{}", instance.number());
    match UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(name)?) {
        Ok(socket) => Ok(Some(socket)),
        Err(e) if e.kind() == io::ErrorKind::AddrInUse => Ok(None),
        Err(e) => Err(e),
    }
}

/// Returns the instances with running containers, whose daemons may have stopped.
fn with_containers() -> io::Result<BTreeSet<Instance>> {
    let mut socket = Socket::open(SockProtocol::NetlinkRoute)?;
    let links = socket.dump_whole(|| Msg::new(GETLINK, DUMP).raw(&[0; 16]))?;
    let owner = |body: &Vec<u8>| {
        let fields = attrs(body, 16);
        let name = find(&fields, IFLA_IFNAME).map(text)?;
        if !name.starts_with('v') || !is_daemon_link(&name) {
            return None;
        }
        Instance::of_group(word(find(&fields, IFLA_GROUP)?, 0))
    };
    Ok(links.iter().filter_map(owner).collect())
}

/// Returns the instance whose table a daemon outside has created here, if this is the namespace of one of its containers. Both daemons
/// would otherwise replace each other's rules.
fn from_outside() -> io::Result<Option<Instance>> {
    let mut socket = Socket::open(SockProtocol::NetlinkNetFilter)?;
    let chains =
        socket.dump_whole(|| Msg::new((SUBSYSTEM << 8) | GETCHAIN, DUMP).raw(&[family_number(Family::Ip), 0, 0, 0]))?;
    Ok(chains.iter().find_map(|body| {
        let fields = attrs(body, 4);
        let is_container = find(&fields, 3).map(text).as_deref() == Some(DNS_CHAIN);
        let table = find(&fields, 1).map(text).filter(|_| is_container)?;
        Instance::all().find(|instance| instance.table() == table)
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn claim_is_valid_only_in_its_boot_and_namespace() {
        assert_eq!(parse("3 boot 17", "boot 17"), Instance::new(3));
        for other in ["3 boot 18", "3 other 17", "99 boot 17", "x boot 17", ""] {
            assert_eq!(parse(other, "boot 17"), None, "{other:?}");
        }
    }
}
