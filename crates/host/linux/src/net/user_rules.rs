//! Lists and restores the administrator's table in the calling thread's namespace. It can have any rule that `nft` knows, so that program does
//! the work. It runs only if there are rules, and then the host has it.

use std::io::{self, Write};
use std::process::{Command, Stdio};

use nix::sys::socket::SockProtocol;
use skep_netplan::host::USER_TABLE;
use skep_netplan::nft::Family;

use super::decode::GETRULE;
use super::docker_user::{GETTABLE, objects};
use super::msg::Socket;

/// True if the table has objects of a kind.
fn has(kind: u16, family: Family) -> io::Result<bool> {
    Ok(!objects(&mut Socket::open(SockProtocol::NetlinkNetFilter)?, kind, family, USER_TABLE)?.is_empty())
}

fn table(family: Family) -> String {
    format!("table {} {USER_TABLE}", if family == Family::Ip6 { "ip6" } else { "ip" })
}

/// Runs a script as one transaction, and returns its output.
fn nft(script: &str) -> io::Result<String> {
    let mut command = Command::new("nft");
    command.args(["--stateless", "--file", "-"]).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().map_err(|e| io::Error::other(format!("run nft, of the package nftables: {e}")))?;
    let written = child.stdin.take().map_or(Ok(()), |mut input| input.write_all(script.as_bytes()));
    let output = child.wait_with_output()?;
    if !output.status.success() {
        return Err(io::Error::other(format!("nft: {}", String::from_utf8_lossy(&output.stderr).trim())));
    }
    written.map(|()| String::from_utf8_lossy(&output.stdout).into_owned())
}

pub(super) fn list(family: Family) -> io::Result<Option<String>> {
    if has(GETRULE, family)? {
        return nft(&format!("list {}\n", table(family))).map(Some);
    }
    // In this order, a table that is deleted in between does not look empty.
    Ok(has(GETTABLE, family)?.then(String::new))
}

pub(super) fn restore(family: Family, script: &str) -> io::Result<()> {
    if has(GETTABLE, family)? {
        return Ok(());
    }
    // If another daemon is faster, `create` fails, so no rule is added twice.
    match nft(&format!("create {}\n{script}", table(family))) {
        Err(error) if !has(GETTABLE, family)? => Err(error),
        _ => Ok(()),
    }
}
