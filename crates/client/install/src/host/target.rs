//! Hosts that the user names: arguments, the file of `--file`, and the logins of earlier runs.

use std::collections::BTreeMap;
use std::path::PathBuf;

use skep_cli::app::App;
use skep_cli::client::SshAddress;
use skep_cli::config;

/// Default port of SSH.
const SSH_PORT: u16 = 22;

/// A host to add.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct TargetHost {
    /// Login for `ssh`.
    pub(super) login: SshAddress,
    /// Labels (`KEY=VALUE`) for its node.
    pub(super) labels: Vec<String>,
    /// Name in reports. It has the port only if several hosts have the same address.
    pub(super) name: String,
}

impl TargetHost {
    fn parse(text: &str, labels: Vec<String>) -> Result<Self, String> {
        let login = SshAddress::parse(text.strip_prefix("ssh://").unwrap_or(text));
        let login = login.map_err(|_| format!("invalid host {text:?}: expected [USER@]ADDRESS[:PORT]"))?;
        Ok(Self { name: login.host().to_owned(), login, labels })
    }

    /// Returns address and port. Hosts behind one router differ only in their port.
    fn server(&self) -> (&str, u16) {
        (self.login.host(), self.login.port().unwrap_or(SSH_PORT))
    }

    /// Returns the login as the user types it.
    pub(super) fn text(&self) -> String {
        self.login.to_string().trim_start_matches("ssh://").to_owned()
    }
}

/// Combines the hosts from the arguments and from a file, which has one host per line, followed by its labels. All hosts get
/// the labels in `common`. Text after `#` is ignored.
pub(super) fn targets(args: &[String], file: &str, common: &[String]) -> Result<Vec<TargetHost>, String> {
    let lines = file.lines().map(|line| line.split('#').next().unwrap_or_default()).collect::<Vec<_>>();
    let mut targets: Vec<TargetHost> = Vec::new();
    for line in args.iter().map(String::as_str).chain(lines) {
        let mut words = line.split_whitespace();
        let Some(host) = words.next() else { continue };
        let labels: Vec<String> = common.iter().cloned().chain(words.map(str::to_owned)).collect();
        if let Some(wrong) = labels.iter().find(|l| !l.contains('=') || l.starts_with('=')) {
            return Err(format!("invalid label {wrong:?} of host {host}: expected KEY=VALUE"));
        }
        let mut target = TargetHost::parse(host, labels)?;
        if targets.iter().any(|t| t.server() == target.server()) {
            return Err(format!("host {} is listed twice", target.login.host()));
        }
        let with_port = |host: &TargetHost| format!("{}:{}", bracketed(host.server().0), host.server().1);
        if let Some(other) = targets.iter_mut().find(|other| other.login.host() == target.login.host()) {
            (other.name, target.name) = (with_port(other), with_port(&target));
        }
        targets.push(target);
    }
    if targets.is_empty() {
        return Err("no hosts: name them as [USER@]ADDRESS, or in a file with --file".to_owned());
    }
    Ok(targets)
}

/// Logins of hosts by node ID, in the directory of the client's configuration. They contain no secrets.
#[derive(Debug)]
pub(super) struct Logins {
    path: PathBuf,
    of: BTreeMap<String, String>,
}

impl Logins {
    pub(super) fn load(app: &App) -> Self {
        let path = app.config.dir.join("skep-hosts");
        // Without the file, hosts are reached at their node's address.
        let text = std::fs::read_to_string(&path).unwrap_or_default();
        Self { path, of: parse(&text) }
    }

    /// Returns the login for a node: the recorded one, or its address.
    pub(super) fn of(&self, node: &str, address: &str) -> Result<SshAddress, String> {
        let text = self.of.get(node).cloned().unwrap_or_else(|| bracketed(address));
        Ok(TargetHost::parse(&text, Vec::new())?.login)
    }

    /// Records a login, or removes it with `None`.
    pub(super) fn set(&mut self, node: &str, login: Option<String>) -> Result<(), String> {
        if self.of.get(node) == login.as_ref() {
            return Ok(());
        }
        // Another command may have written the file in the meantime.
        self.of = parse(&std::fs::read_to_string(&self.path).unwrap_or_default());
        match login {
            Some(login) => drop(self.of.insert(node.to_owned(), login)),
            None => drop(self.of.remove(node)),
        }
        if self.of.is_empty() {
            return match std::fs::remove_file(&self.path) {
                Err(e) if e.kind() != std::io::ErrorKind::NotFound => Err(format!("remove {}: {e}", self.path.display())),
                _ => Ok(()),
            };
        }
        let text: String = self.of.iter().map(|(node, login)| format!("{node} {login}\n")).collect();
        config::replace(&self.path, text.as_bytes())
    }
}

fn parse(text: &str) -> BTreeMap<String, String> {
    text.lines()
        .filter_map(|line| line.split_once(' '))
        .map(|(node, login)| (node.to_owned(), login.trim().to_owned()))
        .collect()
}

/// Puts an IPv6 address into brackets.
fn bracketed(address: &str) -> String {
    if address.contains(':') { format!("[{address}]") } else { address.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(args: &[&str], file: &str) -> Result<Vec<String>, String> {
        let args: Vec<String> = args.iter().map(|a| (*a).to_owned()).collect();
        let found = targets(&args, file, &["a=1".to_owned()])?;
        Ok(found.iter().map(|t| format!("{} {}", t.text(), t.labels.join(" "))).collect())
    }

    #[test]
    fn hosts_come_from_arguments_and_file() {
        let file = "# racks\n\nadmin@10.0.0.3:2222 zone=b  disk=ssd # new\nroot@[fd00::4]\n";
        let found = shown(&["root@10.0.0.2"], file).unwrap();
        assert_eq!(found, ["root@10.0.0.2 a=1", "admin@10.0.0.3:2222 a=1 zone=b disk=ssd", "root@[fd00::4] a=1"]);
    }

    #[test]
    fn invalid_hosts_are_rejected() {
        assert!(shown(&["-oProxyCommand=x"], "").unwrap_err().contains("expected [USER@]ADDRESS"));
        assert!(shown(&["a", "root@a"], "").unwrap_err().contains("listed twice"));
        assert!(shown(&["a"], "b zone").unwrap_err().contains("expected KEY=VALUE"));
        assert!(shown(&[], "# none").unwrap_err().contains("no hosts"));
    }

    #[test]
    fn logins_are_recorded_and_removed() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("skep-hosts");
        let mut logins = Logins { path: path.clone(), of: BTreeMap::new() };
        logins.set("b", Some("root@b".to_owned())).unwrap();
        logins.set("a", Some("admin@a:22".to_owned())).unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "a admin@a:22\nb root@b\n");
        assert_eq!(logins.of("a", "10.0.0.1").unwrap().to_string(), "ssh://admin@a:22");
        logins.set("a", None).unwrap();
        assert_eq!(logins.of("a", "fd00::1").unwrap().to_string(), "ssh://[fd00::1]");
        logins.set("b", None).unwrap();
        assert!(!path.exists());
    }

    #[test]
    fn hosts_may_differ_only_in_their_port() {
        let found = targets(&[], "root@a\nroot@a:2222\na:2223\nb:2222", &[]).unwrap();
        assert_eq!(found.iter().map(|host| &*host.name).collect::<Vec<_>>(), ["a:22", "a:2222", "a:2223", "b"]);
        assert!(shown(&["a", "root@a:22"], "").unwrap_err().contains("listed twice"));
    }
}
