//! Volumes of a host, and the options of `local` ones. These describe a filesystem that is mounted while containers use the volume. The rules
//! are those of dockerd (`volume/local/local_unix.go` in moby).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::Time;
use crate::spec::{ContainerSpec, Labels, Mount, MountKind};
use crate::stamp::Stamp;

/// Label of the volumes of a preview, with the name of its stack.
pub const PREVIEW_LABEL: &str = "com.skep.preview";
/// Label of a volume whose files are in a directory of the user, with its path.
pub const DIRECTORY_LABEL: &str = "com.skep.directory";
/// Supported options.
const KNOWN: [&str; 4] = ["type", "o", "device", "size"];
/// Network filesystems. The kernel accepts only numeric addresses for their servers.
const REMOTE: [&str; 4] = ["nfs", "nfs4", "cifs", "smb3"];
/// Types of filesystems on a disk of the node. Others, such as `nfs`, contain the same files on every node, or none that last.
const ON_DISK: [&str; 5] = ["", "none", "ext4", "xfs", "btrfs"];

/// Returns true if a volume of this driver, with this option `type`, has its files on one node only.
#[must_use]
pub fn is_on_disk(driver: &str, kind: &str) -> bool {
    matches!(driver, "" | "local") && ON_DISK.contains(&kind)
}

/// Returns the part of a volume's name that stands for a path: its last component, and a hash that keeps different paths apart. It must
/// never change, because deploys find their files by it.
#[must_use]
pub fn path_name(path: &str) -> String {
    let path = path.trim_end_matches('/');
    let last = path.rsplit('/').next().unwrap_or_default().chars().filter(char::is_ascii_alphanumeric).take(20);
    let hash = Sha256::new().chain_update([0; 8]).chain_update(path).finalize();
    let hash = u32::from_be_bytes([hash[0], hash[1], hash[2], hash[3]]);
    format!("{}{hash:08x}", last.chain(['-']).collect::<String>().trim_start_matches('-'))
}

/// Returns the name that keeps the files of a service's anonymous volume, for each slot or node.
#[must_use]
pub fn anonymous_name(service: &str, path: &str, is_global: bool) -> String {
    format!("{service}-{}{}", path_name(path), if is_global { "" } else { "-{{.Task.Slot}}" })
}

/// Returns the path of a node that the options of a volume make its content. `option` returns the value of one of them.
pub fn bound_path<'a>(option: impl Fn(&str) -> Option<&'a str>) -> Option<&'a str> {
    if option("o")?.split(',').any(|flag| flag.trim() == "bind") { option("device") } else { None }
}

impl Mount {
    /// Returns the [`bound_path`] of a volume.
    #[must_use]
    pub fn bound_path(&self) -> Option<&str> {
        bound_path(|key| self.volume_options.get(key).map(String::as_str))
    }
}

/// Returns the named volumes of a container whose files are on one node only. Anonymous volumes are new for every task.
pub fn on_node(container: &ContainerSpec) -> impl Iterator<Item = &str> {
    let is_kept = |mount: &&Mount| {
        let kind = mount.volume_options.get("type").map(String::as_str).unwrap_or_default();
        let driver = mount.volume_driver.as_deref().unwrap_or_default();
        mount.kind == MountKind::Volume && !mount.source.is_empty() && is_on_disk(driver, kind)
    };
    container.mounts.iter().filter(is_kept).map(|mount| mount.source.as_str())
}

/// A volume of this host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct VolumeInfo {
    /// Name of the volume.
    pub name: String,
    /// Path on the host.
    pub mountpoint: String,
    /// Creation time.
    pub created: Time,
    /// Labels.
    pub labels: Labels,
    /// The volume was created for a single container, by `-v /path` or by its image.
    #[serde(default)]
    pub anonymous: bool,
    /// Driver options. For `local`, they describe the filesystem to mount; see [`read`].
    #[serde(default)]
    pub options: BTreeMap<String, String>,
    /// Driver. Empty means `local`; see [`VolumeInfo::driver()`].
    #[serde(default)]
    pub driver: String,
    /// The driver reports the scope `global`: the volume is available on every host.
    #[serde(default)]
    pub global: bool,
    /// Status reported by the driver, as JSON. Empty if it reports none.
    #[serde(default)]
    pub status: String,
    /// Identifies the files.
    #[serde(default)]
    pub stamp: Stamp,
}

impl VolumeInfo {
    /// True if Skep manages the files: neither a driver nor options place them.
    #[must_use]
    pub fn is_plain(&self) -> bool {
        self.driver() == "local" && self.options.is_empty()
    }

    /// Name of the driver, with `local` as the default.
    #[must_use]
    pub fn driver(&self) -> &str {
        if self.driver.is_empty() { "local" } else { &self.driver }
    }

    /// Returns the stack of the preview that the volume belongs to. Nodes delete such volumes on their own. Volumes of other drivers may
    /// be shared with other nodes, so they do not count.
    #[must_use]
    pub fn preview(&self) -> Option<&String> {
        self.labels.get(PREVIEW_LABEL).filter(|_| self.driver() == "local")
    }
}

/// Files that a move, a failover or a restore has replaced, or the copy of a standby that has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeptFiles {
    /// Name of the volume.
    pub name: String,
    /// The move, standby or restore. Volumes that were put aside together have the same one.
    pub id: crate::MoveId,
    /// A day after their replacement.
    pub until: Time,
    /// True if they are not deleted at that time.
    pub is_lasting: bool,
    /// Their stamp, if it was put aside with them.
    pub stamp: Option<Stamp>,
    /// Directory with the files.
    pub path: std::path::PathBuf,
}

/// A filesystem to mount. The fields correspond to the arguments of mount(8).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct Filesystem {
    /// Filesystem type: `nfs`, `tmpfs`, `ext4`, …; `none` for bind mounts.
    pub kind: String,
    /// Source: a device, a directory, `:/export` or `//server/share`.
    pub device: String,
    /// Mount options, separated by commas.
    pub options: String,
}

/// Reads the filesystem from a volume's options. `None` if the volume is a plain directory.
///
/// # Errors
/// Returns dockerd's error text for unknown options and missing combinations.
pub fn read(options: &BTreeMap<String, String>) -> Result<Option<Filesystem>, String> {
    if let Some(odd) = options.keys().find(|k| !KNOWN.contains(&k.as_str())) {
        return Err(format!("invalid option: {odd:?}"));
    }
    let get = |key: &str| options.get(key).map(String::as_str);
    if let (Some("cifs"), Some(device)) = (get("type"), get("device"))
        && server(device).is_some_and(|host| host.contains(':'))
    {
        return Err("port not allowed in CIFS device URL, include 'port' in 'o='".to_owned());
    }
    if let Some(size) = get("size")
        && !size.trim_start_matches('0').trim_end_matches(|c: char| c.is_ascii_alphabetic()).is_empty()
    {
        return Err("quota size requested but no quota support".to_owned());
    }
    for (key, needs) in [("device", &["type"][..]), ("type", &["device"]), ("o", &["device", "type"])] {
        if let Some(missing) = needs.iter().find(|n| options.contains_key(key) && !options.contains_key(**n)) {
            return Err(format!("missing required option: {missing:?}"));
        }
    }
    let text = |key: &str| get(key).unwrap_or_default().to_owned();
    let all = Filesystem { kind: text("type"), device: text("device"), options: text("o") };
    if all.device.is_empty() && !all.kind.is_empty() {
        return Err("missing device in volume options".to_owned());
    }
    Ok((!all.device.is_empty()).then_some(all))
}

/// Returns the host of `//host/share`.
fn server(device: &str) -> Option<&str> {
    let (_, rest) = device.split_once("//")?;
    rest.split(['/', '\\']).next().filter(|h| !h.is_empty())
}

fn is_address(text: &str) -> bool {
    text.parse::<std::net::IpAddr>().is_ok()
}

impl Filesystem {
    /// Returns the value of the option `addr=`.
    fn addr(&self) -> Option<&str> {
        self.options.split(',').find_map(|o| o.strip_prefix("addr=")).filter(|a| !a.is_empty())
    }

    /// Returns the server's host name if it must be resolved before mounting. `None` if the server is given as an
    /// address, or if there is no server.
    #[must_use]
    pub fn host(&self) -> Option<&str> {
        if !REMOTE.contains(&self.kind.as_str()) {
            return None;
        }
        match self.addr() {
            Some(addr) => Some(addr).filter(|a| !is_address(a)),
            None if self.kind.starts_with("nfs") => None,
            None => server(&self.device).filter(|h| !is_address(h)),
        }
    }

    /// Returns a copy in which the server's host name is replaced by its address.
    #[must_use]
    pub fn with_address(&self, address: &str) -> Self {
        let mut out = self.clone();
        let Some(host) = self.host() else { return out };
        if self.addr().is_some() {
            let put = |o: &str| if o == format!("addr={host}") { format!("addr={address}") } else { o.to_owned() };
            out.options = self.options.split(',').map(put).collect::<Vec<_>>().join(",");
        } else {
            out.device = self.device.replacen(host, address, 1);
        }
        out
    }

    /// Returns the mount options with passwords masked.
    #[must_use]
    pub fn shown_options(&self) -> String {
        let hide = |o: &str| match o.split_once('=') {
            Some((key, _)) if crate::mask::is_sensitive(key) => format!("{key}=********"),
            _ => o.to_owned(),
        };
        self.options.split(',').map(hide).collect::<Vec<_>>().join(",")
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn of(pairs: &[(&str, &str)]) -> Result<Option<Filesystem>, String> {
        read(&pairs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect())
    }

    #[test]
    fn incomplete_or_unknown_options_are_rejected() {
        assert_eq!(of(&[]), Ok(None));
        assert_eq!(of(&[("size", "0")]), Ok(None));
        let nfs = of(&[("type", "nfs"), ("o", "addr=10.0.0.1,rw"), ("device", ":/export")]).unwrap().unwrap();
        assert_eq!((nfs.kind.as_str(), nfs.device.as_str(), nfs.options.as_str()), ("nfs", ":/export", "addr=10.0.0.1,rw"));
        for (pairs, text) in [
            (&[("mountpoint", "/x")][..], "invalid option: \"mountpoint\""),
            (&[("type", "nfs")], "missing required option: \"device\""),
            (&[("device", "/x")], "missing required option: \"type\""),
            (&[("o", "rw"), ("type", "nfs")], "missing required option: \"device\""),
            (&[("type", "nfs"), ("device", "")], "missing device in volume options"),
            (&[("size", "10m")], "quota size requested but no quota support"),
            (&[("type", "cifs"), ("device", "//nas:445/x")], "port not allowed in CIFS device URL, include 'port' in 'o='"),
        ] {
            assert_eq!(of(pairs), Err(text.to_owned()));
        }
    }

    #[test]
    fn server_names_are_replaced_by_addresses() {
        let case = |kind: &str, device: &str, options: &str| {
            let f = Filesystem { kind: kind.into(), device: device.into(), options: options.into() };
            let to = f.with_address("10.9.9.9");
            (f.host().map(str::to_owned), to.device, to.options)
        };
        let named = Some("nas".to_owned());
        assert_eq!(
            case("nfs", ":/e", "rw,addr=nas,nfsvers=4"),
            (named.clone(), ":/e".into(), "rw,addr=10.9.9.9,nfsvers=4".into())
        );
        assert_eq!(case("nfs4", ":/e", "addr=10.0.0.1"), (None, ":/e".into(), "addr=10.0.0.1".into()));
        assert_eq!(case("nfs", ":/e", "mountaddr=nas"), (None, ":/e".into(), "mountaddr=nas".into()));
        assert_eq!(case("cifs", "//nas/nas", "user=a"), (named.clone(), "//10.9.9.9/nas".into(), "user=a".into()));
        assert_eq!(case("cifs", "//nas/s", "addr=nas"), (named, "//nas/s".into(), "addr=10.9.9.9".into()));
        assert_eq!(case("tmpfs", "tmpfs", "addr=nas"), (None, "tmpfs".into(), "addr=nas".into()));
        let f = Filesystem { options: "username=a,password=b,vers=3".into(), ..Filesystem::default() };
        assert_eq!(f.shown_options(), "username=a,password=********,vers=3");
    }

    #[test]
    fn names_of_paths_are_those_of_earlier_releases() {
        assert_eq!(path_name("/var/lib/data/"), "data-d9e2b48b");
    }
}
