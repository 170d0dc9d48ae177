//! The chain `DOCKER-USER` of iptables, in which administrators and programs such as fail2ban restrict access to containers.
//!
//! Docker creates the chain and sends all forwarded packets through it. Skep does the same on hosts that use iptables, because
//! these rules would otherwise have no effect without any notice. It never changes the content of the chain. Only tables of
//! `iptables-nft` are visible here, not those of `iptables-legacy`.
//!
//! The table and the chains get a comment if Skep creates them, so that an uninstall can distinguish them from those of other programs.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;

use nix::sys::socket::SockProtocol;
use skep_netplan::nft::{ChainKind, Family, Hook, HookPoint};

use super::decode::{GETCHAIN, GETRULE, expressions};
use super::dump::text;
use super::msg::{CREATE, DUMP, Msg, Socket, attrs, find};
use super::nft::{self, DELCHAIN, DELRULE, DELTABLE, NEWCHAIN, NEWTABLE, SUBSYSTEM, family_number};

const TABLE: &str = "filter";
const FORWARD: &str = "FORWARD";
const USER: &str = "DOCKER-USER";
/// Chains by which a table of iptables is known. Administrators may have a table of the same name that they made with `nft`.
const KNOWN: [&str; 4] = ["INPUT", FORWARD, "OUTPUT", USER];
/// User data that `nft` shows as a comment: kind, length and text.
const COMMENT: &[u8] = b"\x00\x10created by Skep\x00";
pub(super) const GETTABLE: u16 = 1;
const TABLE_USERDATA: u16 = 6;
const CHAIN_USERDATA: u16 = 12;
const CHAIN_POLICY: u16 = 5;
const RULE_HANDLE: u16 = 3;
/// `NLM_F_NONREC`: the kernel refuses to delete a table or chain that has content.
const ONLY_EMPTY: u16 = 0x100;

/// The chains of the table by name. True for those that Skep has created and whose policy is unchanged.
type Chains = BTreeMap<String, bool>;

/// Connects the chain in these families, in the calling thread's namespace. Returns those in which it was not connected before.
pub(super) fn connect(families: &[Family]) -> io::Result<Vec<Family>> {
    let mut socket = Socket::open(SockProtocol::NetlinkNetFilter)?;
    let mut added = Vec::new();
    for family in families {
        let chains = chains(&mut socket, *family)?;
        let is_used = if chains.is_empty() { has_iptables() } else { KNOWN.iter().any(|known| chains.contains_key(*known)) };
        if is_used && jumps(&mut socket, *family)?.is_empty() {
            create(&mut socket, *family, &chains)?;
            added.push(*family);
        }
    }
    Ok(added)
}

/// Adds the jump, and the table and chains that are missing. An existing chain keeps its policy.
fn create(socket: &mut Socket, family: Family, chains: &Chains) -> io::Result<()> {
    let mut table = on_table(NEWTABLE, CREATE, family);
    // The kernel ignores this for an existing table.
    table.attr(TABLE_USERDATA, COMMENT);
    let mut messages = vec![table];
    let hook = Hook { kind: ChainKind::Filter, point: HookPoint::Forward, priority: 0, device: None };
    for (name, hook) in [(FORWARD, Some(&hook)), (USER, None)].into_iter().filter(|(name, _)| !chains.contains_key(*name)) {
        let mut chain = nft::msg(NEWCHAIN, CREATE, family);
        nft::new_chain(&mut chain, TABLE, name, hook);
        chain.attr(CHAIN_USERDATA, COMMENT);
        messages.push(chain);
    }
    messages.push(nft::jump(family, (TABLE, FORWARD), USER));
    nft::commit(socket, messages)
}

/// Removes the chains and the table that Skep has created, unless another program uses them.
pub(crate) fn remove(family: Family) -> io::Result<()> {
    let socket = &mut Socket::open(SockProtocol::NetlinkNetFilter)?;
    let chains = chains(socket, family)?;
    let is_own = |name: &str| chains.get(name) == Some(&true);
    let delete_chain = |name: &str| {
        let mut msg = on_table(DELCHAIN, ONLY_EMPTY, family);
        msg.text(3, name);
        msg
    };
    let delete_jump = |handle: Vec<u8>| {
        let mut msg = on_table(DELRULE, 0, family);
        msg.text(2, FORWARD);
        msg.attr(RULE_HANDLE, &handle);
        msg
    };
    // Docker takes over an existing chain.
    if is_own(USER) && !chains.contains_key("DOCKER") {
        // A second jump belongs to another program, and keeps the chain in use.
        let jump = jumps(socket, family)?.into_iter().take(1).map(delete_jump);
        delete_unused(socket, jump.chain([delete_chain(USER)]).collect())?;
    }
    if is_own(FORWARD) {
        delete_unused(socket, vec![delete_chain(FORWARD)])?;
    }
    if objects(socket, GETTABLE, family, TABLE)?.iter().any(|table| find(&attrs(table, 4), TABLE_USERDATA) == Some(COMMENT)) {
        delete_unused(socket, vec![on_table(DELTABLE, ONLY_EMPTY, family)])?;
    }
    Ok(())
}

/// Deletes objects. Changes nothing if one of them is in use.
fn delete_unused(socket: &mut Socket, messages: Vec<Msg>) -> io::Result<()> {
    match nft::commit(socket, messages) {
        Err(error) if error.kind() == io::ErrorKind::ResourceBusy => Ok(()),
        result => result,
    }
}

fn on_table(kind: u16, flags: u16, family: Family) -> Msg {
    let mut msg = nft::msg(kind, flags, family);
    msg.text(1, TABLE);
    msg
}

/// True if the program is installed. Other programs may then add rules at any time, and expect the chain to exist.
fn has_iptables() -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let usual = ["/usr/sbin", "/sbin"].map(PathBuf::from);
    std::env::split_paths(&path).chain(usual).any(|dir| dir.join("iptables").is_file())
}

/// Returns a table itself, its chains or its rules.
pub(super) fn objects(socket: &mut Socket, kind: u16, family: Family, table: &str) -> io::Result<Vec<Vec<u8>>> {
    let mut all = socket.dump_whole(|| {
        let mut msg = Msg::new((SUBSYSTEM << 8) | kind, DUMP).raw(&[family_number(family), 0, 0, 0]);
        msg.text(1, table);
        msg
    })?;
    // The kernel selects only rules by their table.
    all.retain(|body| find(&attrs(body, 4), 1).map(text).as_deref() == Some(table));
    Ok(all)
}

fn chains(socket: &mut Socket, family: Family) -> io::Result<Chains> {
    let chain = |body: &Vec<u8>| {
        let fields = attrs(body, 4);
        let accepts = find(&fields, CHAIN_POLICY).is_none_or(|policy| policy == 1u32.to_be_bytes());
        Some((text(find(&fields, 3)?), accepts && find(&fields, CHAIN_USERDATA) == Some(COMMENT)))
    };
    Ok(objects(socket, GETCHAIN, family, TABLE)?.iter().filter_map(chain).collect())
}

/// Returns the handles of the rules that send forwarded packets through the chain.
fn jumps(socket: &mut Socket, family: Family) -> io::Result<Vec<Vec<u8>>> {
    let handle = |rule: &Vec<u8>| {
        let fields = attrs(rule, 4);
        let is_jump = find(&fields, 2).map(text).as_deref() == Some(FORWARD)
            && expressions(&fields).iter().any(|(name, data)| name == "immediate" && target(data).as_deref() == Some(USER));
        if is_jump { find(&fields, RULE_HANDLE).map(<[u8]>::to_vec) } else { None }
    };
    Ok(objects(socket, GETRULE, family, TABLE)?.iter().filter_map(handle).collect())
}

/// Returns the chain to which an expression jumps.
fn target(immediate: &[u8]) -> Option<String> {
    let fields = attrs(immediate, 0);
    let data = attrs(find(&fields, 2)?, 0);
    let verdict = attrs(find(&data, 2)?, 0);
    find(&verdict, 2).map(text)
}

#[cfg(test)]
mod tests {
    use nix::sched::{CloneFlags, unshare};

    use super::*;

    fn run_nft(commands: &str) -> String {
        let output = std::process::Command::new("nft").arg(commands).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// Returns the rules of a new namespace in which another program runs commands before and after Skep's start.
    fn after_uninstall(before: &str, after: &str) -> String {
        let run = || {
            unshare(CloneFlags::CLONE_NEWNET)?;
            run_nft(before);
            let socket = &mut Socket::open(SockProtocol::NetlinkNetFilter)?;
            let found = chains(socket, Family::Ip)?;
            create(socket, Family::Ip, &found)?;
            run_nft(after);
            remove(Family::Ip)?;
            Ok(run_nft("list ruleset"))
        };
        crate::net::ns::on_thread(run).unwrap()
    }

    #[test]
    fn uninstall_removes_only_unused_objects_of_skep() {
        if !skep_testkit::has_root() {
            return;
        }
        let parts = ["table ip filter", "chain FORWARD", "chain DOCKER-USER", "jump DOCKER-USER"];
        for (before, after, remaining) in [
            ("", "", 0),
            ("add table ip filter", "", 1),
            ("", "add chain ip filter INPUT", 1),
            ("", "add rule ip filter FORWARD drop", 2),
            ("", "add chain ip filter FORWARD { policy drop; }", 2),
            ("", "add rule ip filter DOCKER-USER drop", 4),
            ("", "add rule ip filter FORWARD jump DOCKER-USER", 4),
            ("", "add chain ip filter DOCKER", 4),
            ("add table ip filter; add chain ip filter DOCKER-USER", "", 4),
        ] {
            let rules = after_uninstall(before, after);
            let found: Vec<&str> = parts.into_iter().filter(|part| rules.contains(part)).collect();
            assert_eq!(found, parts[..remaining], "{before} / {after}: {rules}");
        }
    }
}
