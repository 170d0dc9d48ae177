//! Finds the program that has a port, for the text of an error.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// State of sockets that accept connections, in the kernel's tables.
const LISTEN: &str = "0A";

/// Describes why the entry cannot listen on a port.
pub(crate) fn describe(port: u16, error: &str) -> String {
    let tables = ["tcp", "tcp6"].map(|table| fs::read_to_string(format!("/proc/self/net/{table}")).unwrap_or_default());
    let sockets: BTreeSet<String> = tables.iter().flat_map(|table| listening(table, port)).collect();
    if sockets.is_empty() {
        return format!("cannot listen on port {port}: {error}");
    }
    match find(Path::new("/proc"), &sockets) {
        // The daemon reserves the published ports of containers.
        Some((pid, _)) if pid == std::process::id() => format!("port {port} is published by a container of this node"),
        Some((pid, name)) => format!("port {port} is in use by {name} (pid {pid})"),
        None => format!("port {port} is in use by another program"),
    }
}

/// Returns the links of the sockets that listen on a port. `table` is the text of `/proc/net/tcp` or `tcp6`.
fn listening(table: &str, port: u16) -> Vec<String> {
    let port = format!(":{port:04X}");
    let socket = |line: &str| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let is_wanted = fields.get(1)?.ends_with(&port) && *fields.get(3)? == LISTEN;
        is_wanted.then(|| fields.get(9).map(|inode| format!("socket:[{inode}]")))?
    };
    table.lines().filter_map(socket).collect()
}

/// Returns the ID and name of a process that has one of the sockets. If several have it, the one with the lowest ID started it.
fn find(proc: &Path, sockets: &BTreeSet<String>) -> Option<(u32, String)> {
    let all = fs::read_dir(proc).ok()?.flatten();
    let mut pids: Vec<u32> = all.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect();
    pids.sort_unstable();
    let pid = pids.into_iter().find(|pid| {
        // Processes can end at any time.
        let files = fs::read_dir(proc.join(format!("{pid}/fd"))).into_iter().flatten().flatten();
        files.filter_map(|file| fs::read_link(file.path()).ok()).any(|to| sockets.contains(&*to.to_string_lossy()))
    })?;
    let name = fs::read(proc.join(format!("{pid}/comm"))).unwrap_or_default();
    Some((pid, String::from_utf8_lossy(name.trim_ascii()).into_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn process_is_found_by_its_listening_socket() {
        let table = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 00000000:01BB 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 4711 1 0 100 0 0 10 0
   1: 0200000A:01BB 0300000A:C350 01 00000000:00000000 00:00000000 00000000     0        0 4712 1 0 20 4 30 10 -1
";
        assert_eq!(listening(table, 443), ["socket:[4711]"]);
        assert!(listening(table, 80).is_empty() && listening("x\n", 80).is_empty());
        let proc = tempfile::tempdir().unwrap();
        for (pid, socket) in [(7, 1), (812, 4711), (813, 4711)] {
            let fds = proc.path().join(format!("{pid}/fd"));
            fs::create_dir_all(&fds).unwrap();
            std::os::unix::fs::symlink(format!("socket:[{socket}]"), fds.join("3")).unwrap();
            fs::write(proc.path().join(format!("{pid}/comm")), "nginx\n").unwrap();
        }
        let find = |socket: &str| find(proc.path(), &[socket.to_owned()].into());
        assert_eq!(find("socket:[4711]"), Some((812, "nginx".to_owned())));
        assert_eq!(find("socket:[9]"), None);
    }

    #[test]
    fn description_names_the_port() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        assert_eq!(describe(port, "x"), format!("port {port} is published by a container of this node"));
        drop(listener);
        assert_eq!(describe(port, "x"), format!("cannot listen on port {port}: x"));
    }
}
