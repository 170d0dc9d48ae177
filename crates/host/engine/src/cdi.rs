//! Devices that files of the Container Device Interface (CDI) describe. The vendors' tools write these files, for example for GPUs.

mod yaml;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::{Deserialize, Deserializer};
use serde_json::Value;

/// Max size of a file in bytes, far above that of hosts with many GPUs.
const MAX_FILE: u64 = 4 << 20;

/// Changes to the configuration of a container.
#[derive(Debug, Clone, PartialEq, Eq, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Edits {
    pub(crate) env: Vec<String>,
    pub(crate) device_nodes: Vec<DeviceNode>,
    pub(crate) mounts: Vec<CdiMount>,
    pub(crate) hooks: Vec<CdiHook>,
    #[serde(rename = "additionalGids")]
    pub(crate) groups: Vec<u32>,
    pub(crate) intel_rdt: Value,
    pub(crate) net_devices: Value,
}

/// A device file.
#[derive(Debug, Clone, PartialEq, Eq, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct DeviceNode {
    pub(crate) path: String,
    /// Path on the host. Empty if it is the same.
    pub(crate) host_path: String,
    /// `b`, `c` or `u`. Empty if the host's file provides it.
    #[serde(rename = "type")]
    pub(crate) kind: String,
    pub(crate) major: i64,
    pub(crate) minor: i64,
    pub(crate) file_mode: Option<u32>,
    pub(crate) permissions: String,
    pub(crate) uid: Option<u32>,
    pub(crate) gid: Option<u32>,
}

/// A mount.
#[derive(Debug, Clone, PartialEq, Eq, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct CdiMount {
    pub(crate) host_path: String,
    pub(crate) container_path: String,
    #[serde(rename = "type")]
    pub(crate) kind: String,
    pub(crate) options: Vec<String>,
}

/// A program that runs when the container is created, started or stopped.
#[derive(Debug, Clone, PartialEq, Eq, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct CdiHook {
    pub(crate) hook_name: String,
    pub(crate) path: String,
    pub(crate) args: Vec<String>,
    pub(crate) env: Vec<String>,
    pub(crate) timeout: Option<i64>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct CdiFile {
    kind: String,
    #[serde(default)]
    devices: Vec<DeviceEntry>,
    #[serde(default)]
    container_edits: Edits,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct DeviceEntry {
    #[serde(deserialize_with = "name")]
    name: String,
    #[serde(default)]
    container_edits: Edits,
}

/// Reads a name. Without quotes, YAML turns the name `0` into a number.
fn name<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    let value = Value::deserialize(deserializer)?;
    Ok(value.as_str().map_or_else(|| value.to_string(), str::to_owned))
}

/// A device with the changes that it needs.
#[derive(Debug)]
struct CdiDevice {
    file: PathBuf,
    /// Changes for all devices of the file.
    common: Arc<Edits>,
    own: Edits,
    /// Another file in the same directory also describes the device.
    is_ambiguous: bool,
}

/// The devices of this host.
#[derive(Debug, Default)]
pub(crate) struct Devices {
    /// Devices by name, such as `nvidia.com/gpu=0`.
    all: BTreeMap<String, CdiDevice>,
    /// Files that could not be read.
    faults: Vec<String>,
}

impl Devices {
    /// Reads the files in the directories. Those in later directories take precedence.
    pub(crate) fn load(dirs: &[PathBuf]) -> Self {
        let mut out = Self::default();
        for dir in dirs {
            let is_spec = |path: &PathBuf| path.extension().is_some_and(|e| e == "yaml" || e == "yml" || e == "json");
            let files = std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
            for file in files.filter(is_spec) {
                if let Err(why) = out.add(dir, &file) {
                    out.faults.push(format!("{}: {why}", file.display()));
                }
            }
        }
        out
    }

    fn add(&mut self, dir: &Path, file: &Path) -> Result<(), String> {
        let size = std::fs::metadata(file).map_err(|e| e.to_string())?.len();
        if size > MAX_FILE {
            return Err(format!("the file has more than {MAX_FILE} bytes"));
        }
        let text = std::fs::read_to_string(file).map_err(|e| e.to_string())?;
        let read: CdiFile = serde_json::from_value(yaml::parse(&text)?).map_err(|e| e.to_string())?;
        let common = Arc::new(read.container_edits);
        for entry in read.devices {
            let name = format!("{}={}", read.kind, entry.name);
            let is_ambiguous = self.all.get(&name).is_some_and(|other| other.file.parent() == Some(dir));
            let device =
                CdiDevice { file: file.to_owned(), common: Arc::clone(&common), own: entry.container_edits, is_ambiguous };
            self.all.insert(name, device);
        }
        Ok(())
    }

    /// Returns the names of all devices.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.all.keys().map(String::as_str)
    }

    /// Returns the changes for devices in the order in which they apply.
    ///
    /// # Errors
    /// Returns Docker's error text, and files that could not be read.
    pub(crate) fn edits(&self, requested: &[String]) -> Result<Vec<&Edits>, String> {
        let (mut out, mut files, mut missing) = (Vec::new(), Vec::new(), Vec::new());
        for name in requested {
            match self.all.get(name).filter(|device| !device.is_ambiguous) {
                Some(device) => {
                    if !files.contains(&&device.file) {
                        files.push(&device.file);
                        out.push(&*device.common);
                    }
                    out.push(&device.own);
                }
                None => missing.push(name.as_str()),
            }
        }
        if missing.is_empty() {
            return Ok(out);
        }
        let text = format!("CDI device injection failed: unresolvable CDI devices {}", missing.join(", "));
        let ambiguous = self.all.iter().filter(|(name, device)| device.is_ambiguous && missing.contains(&name.as_str()));
        let ambiguous =
            ambiguous.map(|(name, device)| format!("{}: another file describes {name}, too", device.file.display()));
        let reasons: Vec<String> = ambiguous.chain(self.faults.iter().cloned()).collect();
        Err(if reasons.is_empty() { text } else { format!("{text} ({})", reasons.join("; ")) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GPU: &str = "---
cdiVersion: 0.5.0
kind: nvidia.com/gpu
devices:
  - name: 0
    containerEdits:
      deviceNodes:
        - path: /dev/nvidia0
containerEdits:
  env: [NVIDIA_VISIBLE_DEVICES=void]
  additionalGids: [44]
  hooks:
    - {hookName: createContainer, path: /usr/bin/nvidia-cdi-hook, args: [nvidia-cdi-hook, chmod]}
";

    fn load(files: &[(&str, &str)]) -> Devices {
        let dir = tempfile::tempdir().expect("a directory");
        let dirs = ["etc", "run"].map(|name| dir.path().join(name));
        dirs.iter().for_each(|dir| std::fs::create_dir(dir).expect("a directory"));
        for (path, text) in files {
            std::fs::write(dir.path().join(path), text).expect("a file");
        }
        Devices::load(&dirs)
    }

    #[test]
    fn common_changes_apply_once_before_those_of_the_device() {
        let devices = load(&[("etc/nvidia.yaml", GPU), ("etc/README", "no device")]);
        assert_eq!(devices.names().collect::<Vec<_>>(), ["nvidia.com/gpu=0"]);
        let requested = ["nvidia.com/gpu=0".to_owned(), "nvidia.com/gpu=0".to_owned()];
        let edits = devices.edits(&requested).expect("known");
        assert_eq!((edits.len(), &edits[0].groups[..], edits[0].hooks[0].args[1].as_str()), (3, &[44][..], "chmod"));
        assert_eq!(edits[1].device_nodes[0].path, "/dev/nvidia0");
    }

    #[test]
    fn later_directories_take_precedence_and_faults_are_reported() {
        let other = GPU.replace("/dev/nvidia0", "/dev/other");
        let requested = ["nvidia.com/gpu=0".to_owned()];
        let devices = load(&[("etc/a.yaml", GPU), ("run/a.yaml", &other)]);
        assert_eq!(devices.edits(&requested).expect("known")[1].device_nodes[0].path, "/dev/other");
        let failure = load(&[("etc/a.yaml", GPU), ("etc/b.yaml", &other)]).edits(&requested).expect_err("ambiguous");
        assert!(failure.contains("another file describes nvidia.com/gpu=0, too"), "{failure}");
        let failure = load(&[("etc/a.json", "{")]).edits(&requested).expect_err("missing");
        assert!(failure.starts_with("CDI device injection failed: unresolvable CDI devices nvidia.com/gpu=0 ("), "{failure}");
    }
}
