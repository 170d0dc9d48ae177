//! Resolves the user and groups of a process by the image's passwd and group files, without leaving the container's
//! root.

use std::path::Path;

use skep_archive::{open_root, read_in};

use super::ShimError;

/// Max size in bytes of a passwd or group file: enough for a hundred thousand entries.
const MAX_FILE: usize = 8 << 20;

/// User and groups in the kernel's terms.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ProcessIdentity {
    pub(crate) uid: u32,
    pub(crate) gid: u32,
    /// Supplementary groups. They include `gid` as in Docker: otherwise a program could drop the group by `setgid`, and
    /// gain access to files that are denied to it.
    pub(crate) groups: Vec<u32>,
    pub(crate) home: String,
}

fn read(root: &Path, path: &str) -> String {
    let found = open_root(root).map_err(std::io::Error::from).and_then(|root| read_in(root, Path::new(path), MAX_FILE));
    // Anything but a regular file has no entries.
    let bytes = found.ok().flatten().unwrap_or_default();
    // Comments may be in any encoding.
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Resolves `user[:group]`, by name or number; an empty text means root. `more` lists additional groups.
///
/// # Errors
/// A name is unknown. The texts are Docker's.
pub(crate) fn resolve(root: &Path, user: &str, more: &[String]) -> Result<ProcessIdentity, ShimError> {
    let group = read(root, "/etc/group");
    let mut identity = resolve_in(&read(root, "/etc/passwd"), &group, user)?;
    for requested in more {
        identity.groups.push(group_id(&group, requested)?);
    }
    Ok(identity)
}

fn group_id(group: &str, requested: &str) -> Result<u32, ShimError> {
    let mut groups = group.lines().map(|l| l.split(':').collect::<Vec<_>>()).filter(|f| f.len() >= 3);
    let by_name = groups.find(|f| f[0] == requested).and_then(|f| f[2].parse().ok());
    let unknown = || ShimError(format!("unable to find group {requested}: no matching entries in group file"));
    by_name.or_else(|| requested.parse().ok()).ok_or_else(unknown)
}

fn resolve_in(passwd: &str, group: &str, user: &str) -> Result<ProcessIdentity, ShimError> {
    let (name, requested_group) = user.split_once(':').map_or((user, None), |(u, g)| (u, Some(g)));
    let name = if name.is_empty() { "0" } else { name };
    let number = name.parse::<u32>().ok();
    let entry = passwd
        .lines()
        .map(|l| l.split(':').collect::<Vec<_>>())
        .find(|f| f.len() >= 6 && (f[0] == name || number.is_some() && f[2].parse().ok() == number));
    let (login, uid, gid, home) = match (&entry, number) {
        (Some(f), _) => (f[0], f[2].parse().unwrap_or(0), f[3].parse().unwrap_or(0), f[5]),
        (None, Some(uid)) => ("", uid, 0, "/"),
        (None, None) => return Err(ShimError(format!("unable to find user {name}: no matching entries in passwd file"))),
    };
    let groups: Vec<Vec<&str>> = group.lines().map(|l| l.split(':').collect()).filter(|f: &Vec<_>| f.len() >= 3).collect();
    if let Some(requested) = requested_group.filter(|g| !g.is_empty()) {
        let gid = group_id(group, requested)?;
        return Ok(ProcessIdentity { uid, gid, groups: vec![gid], home: home.to_owned() });
    }
    let member = |f: &&Vec<&str>| !login.is_empty() && f.len() >= 4 && f[3].split(',').any(|m| m == login);
    let more = groups.iter().filter(member).filter_map(|f| f[2].parse().ok());
    Ok(ProcessIdentity { uid, gid, groups: std::iter::once(gid).chain(more).collect(), home: home.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    const PASSWD: &str = "root:x:0:0:root:/root:/bin/sh\nwww:x:33:33:www:/var/www:/bin/false\n";
    const GROUP: &str = "root:x:0:\nwww:x:33:\naudio:x:29:www,other\n";

    #[test]
    fn pipe_instead_of_a_passwd_file_has_no_entries() {
        let root = tempfile::tempdir().expect("a directory");
        std::fs::create_dir(root.path().join("etc")).expect("created");
        for name in ["etc/passwd", "etc/group"] {
            let mode = rustix::fs::Mode::RWXU;
            rustix::fs::mknodat(rustix::fs::CWD, root.path().join(name), rustix::fs::FileType::Fifo, mode, 0).expect("a pipe");
        }
        let (sender, receiver) = std::sync::mpsc::sync_channel(1);
        std::thread::spawn(move || sender.send(resolve(root.path(), "7", &[]).map(|found| found.uid).ok()));
        let answer = receiver.recv_timeout(std::time::Duration::from_secs(20));
        assert_eq!(answer, Ok(Some(7)), "waits for the pipe's other end");
    }

    #[test]
    fn resolve_matches_docker() {
        let of = |user| resolve_in(PASSWD, GROUP, user);
        assert_eq!(of("").expect("root").home, "/root");
        let www = of("www").expect("known");
        assert_eq!((www.uid, www.gid, www.groups), (33, 33, vec![33, 29]));
        assert_eq!(of("1000").expect("any number").gid, 0);
        let with_group = of("33:audio").expect("known");
        assert_eq!((with_group.gid, with_group.groups), (29, vec![29]));
        assert_eq!(of("1:77").expect("any number").gid, 77);
        assert!(of("nobody").expect_err("unknown").0.contains("no matching entries in passwd file"));
        assert!(of("www:none").expect_err("unknown").0.contains("no matching entries in group file"));
    }
}
