//! Keeps a line for each key of a stack in the file of the SSH server. All other lines stay as they are, and a host that has never had such a
//! key is never changed.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use skep_types::stack_key::StackKey;
use skep_types::sync::lock;

/// The file `authorized_keys`.
#[derive(Debug)]
pub(super) struct AuthorizedKeys {
    /// `None` for that of root.
    path: Option<PathBuf>,
    program: PathBuf,
    /// Socket of this daemon. It tells its lines from those of another daemon on the host.
    socket: PathBuf,
    turn: Mutex<()>,
}

/// Returns the file in which the SSH server looks by default.
fn of_root() -> PathBuf {
    let users = fs::read_to_string("/etc/passwd").unwrap_or_default();
    let home = users.lines().find_map(|line| line.strip_prefix("root:")?.split(':').nth(4));
    Path::new(home.unwrap_or("/root")).join(".ssh/authorized_keys")
}

/// Returns the text with one line for each key, and a key that has another line, too. The server would use that one, which comes first.
fn with_keys<'a>(old: &[u8], program: &str, socket: &str, keys: &'a [StackKey]) -> (Vec<u8>, Option<&'a StackKey>) {
    let call = format!(" --host unix://{socket} system dial-stdio --key ");
    let has = |line: &[u8], text: &str| String::from_utf8_lossy(line).contains(text);
    let others: Vec<&[u8]> = old.split_inclusive(|byte| *byte == b'\n').filter(|line| !has(line, &call)).collect();
    let is_repeated = |key: &&StackKey| {
        let encoded = key.public_key.rsplit(' ').next().unwrap_or_default();
        others.iter().any(|line| !line.trim_ascii_start().starts_with(b"#") && has(line, encoded))
    };
    let mut text = others.concat();
    for StackKey { id, stack, public_key, .. } in keys {
        if text.last().is_some_and(|last| *last != b'\n') {
            text.push(b'\n');
        }
        text.extend(format!("restrict,command=\"{program}{call}{id}\" {public_key} skep stack {stack}\n").bytes());
    }
    (text, keys.iter().find(is_repeated))
}

/// Replaces a file in one step, so that a failure cannot lock out the administrator.
fn replace(path: &Path, text: &[u8]) -> io::Result<()> {
    let directory = path.parent().unwrap_or(Path::new("/"));
    DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    let new = path.with_added_extension("skep");
    let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&new)?;
    if let Ok(old) = fs::metadata(path) {
        std::os::unix::fs::fchown(&file, Some(old.uid()), Some(old.gid()))?;
        file.set_permissions(old.permissions())?;
    }
    file.write_all(text)?;
    file.sync_all()?;
    fs::rename(&new, path)?;
    File::open(directory)?.sync_all()
}

/// The shell of root gets these paths, and each shell has its own quotes.
fn plain(path: &Path) -> Result<&str, String> {
    let is_plain = |text: &&str| text.chars().all(|c| c.is_ascii_alphanumeric() || "/._-+".contains(c));
    let refusal =
        || format!("the path {} cannot be a part of an SSH command: use only letters, digits and /._-+", path.display());
    path.to_str().filter(is_plain).ok_or_else(refusal)
}

impl AuthorizedKeys {
    pub(super) fn new(path: Option<PathBuf>, program: PathBuf, socket: PathBuf) -> Self {
        Self { path, program, socket, turn: Mutex::default() }
    }

    /// Gives the file exactly these keys of stacks.
    pub(super) fn write(&self, keys: &[StackKey]) -> Result<(), String> {
        let _turn = lock(&self.turn);
        let path = self.path.clone().unwrap_or_else(of_root);
        // Some systems have a link to a shared file.
        let path = path.canonicalize().unwrap_or(path);
        let failed = |error: io::Error| {
            format!("write {}: {error}: repair it, or name another file with --authorized-keys", path.display())
        };
        let old = match fs::read(&path) {
            Ok(old) => old,
            Err(_) if keys.is_empty() => return Ok(()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            Err(error) => return Err(failed(error)),
        };
        let (program, socket) = match plain(&self.program).and_then(|program| Ok((program, plain(&self.socket)?))) {
            Err(_) if keys.is_empty() => return Ok(()),
            paths => paths?,
        };
        let (new, repeated) = with_keys(&old, program, socket, keys);
        if new != old {
            replace(&path, &new).map_err(failed)?;
        }
        repeated.map_or(Ok(()), |key| {
            Err(format!("{} lets key {} run any command: remove its other line, or use a new key", path.display(), key.id))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_lines_of_this_daemon_change() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join(".ssh/authorized_keys");
        let file = |socket: &str| AuthorizedKeys::new(Some(path.clone()), "/bin/skep".into(), socket.into());
        let key = |id: &str| StackKey {
            id: id.into(),
            stack: "shop".into(),
            public_key: format!("ssh-ed25519 KEY{id}"),
            ..StackKey::default()
        };
        file("/a").write(&[]).expect("nothing to do");
        assert!(!directory.path().join(".ssh").exists());
        file("/b").write(&[key("2")]).expect("created");
        let of_others = [&fs::read(&path).expect("read")[..], b"# ssh-ed25519 KEY1\r\nssh-ed25519 KEY3 \xff"].concat();
        fs::write(&path, &of_others).expect("written");
        file("/a").write(&[key("1")]).expect("added");
        let line =
            b"\nrestrict,command=\"/bin/skep --host unix:///a system dial-stdio --key 1\" ssh-ed25519 KEY1 skep stack shop\n";
        assert_eq!(fs::read(&path).expect("read"), [&of_others[..], line].concat());
        assert!(file("/a").write(&[key("3")]).is_err_and(|error| error.contains("lets key 3 run any command")));
        file("/a").write(&[]).expect("removed");
        assert_eq!(fs::read(&path).expect("read"), [&of_others[..], b"\n"].concat());
    }
}
