//! Mounts in the request bodies of containers and services, and in `inspect`.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};
use skep_types::spec::{BindOptions, Mount, MountKind};

use super::volumes;
use crate::error::{ApiError, Handled};
use crate::fields::JsonFields;
use crate::version::ApiVersion;

/// Rejects options that belong to another type of mount. Docker does so for containers, but not for services.
pub(crate) fn check_options(f: &JsonFields, version: ApiVersion) -> Handled<()> {
    let kind = f.text("Type");
    let owners = [("VolumeOptions", "volume"), ("BindOptions", "bind"), ("TmpfsOptions", "tmpfs")];
    // A mount without a type is a volume.
    let own = if kind.is_empty() { "volume" } else { kind };
    if version >= ApiVersion(1, 42)
        && let Some((key, _)) = owners.iter().find(|(key, owner)| f.contains(key) && own != *owner)
    {
        return Err(ApiError::invalid(format!("{key} must not be specified on mount type {kind:?}")));
    }
    let others: &[&str] = match kind {
        "bind" => &["VolumeOptions"],
        "volume" => &["BindOptions"],
        "tmpfs" => &["BindOptions", "VolumeOptions"],
        _ => &[],
    };
    match others.iter().find(|key| f.contains(key)) {
        Some(key) => {
            Err(ApiError::invalid(format!("invalid mount config for type {kind:?}: field {key} must not be specified")))
        }
        None => Ok(()),
    }
}

/// Reads a mount. `unknown` returns the error text for an unknown mount type.
pub(crate) fn read(mut f: JsonFields, unknown: impl Fn(&str) -> String) -> Handled<Mount> {
    let kind: String = f.get("Type")?;
    let kind = match kind.as_str() {
        "bind" => MountKind::Bind,
        "volume" | "" => MountKind::Volume,
        "tmpfs" => MountKind::Tmpfs,
        "image" => MountKind::Image,
        "cluster" => return Err(volumes::no_cluster_volumes()),
        "npipe" => return Err(ApiError::invalid("invalid mount config for type \"npipe\": named pipes are only for Windows")),
        other => return Err(ApiError::invalid(unknown(other))),
    };
    let mut volume = f.object("VolumeOptions")?;
    let mut image = f.object("ImageOptions")?;
    let mut tmpfs = f.object("TmpfsOptions")?;
    let mut driver = volume.object("DriverConfig")?;
    let name: String = driver.get("Name")?;
    let driver_options: BTreeMap<String, String> = driver.get("Options")?;
    if matches!(name.as_str(), "" | "local") {
        skep_types::volume::read(&driver_options).map_err(|why| ApiError::invalid(format!("invalid mount config: {why}")))?;
    }
    let parts: [String; 2] = [volume.get("Subpath")?, image.get("Subpath")?];
    Ok(Mount {
        kind,
        source: f.get("Source")?,
        target: f.get("Target")?,
        read_only: f.get("ReadOnly")?,
        volume_labels: volume.get("Labels")?,
        volume_options: driver_options,
        volume_driver: (!matches!(name.as_str(), "" | "local")).then_some(name),
        no_copy: volume.get("NoCopy")?,
        tmpfs_size: tmpfs.number("SizeBytes")?,
        tmpfs_mode: tmpfs.get("Mode")?,
        tmpfs_options: tmpfs_options(tmpfs.get("Options")?)?,
        bind: bind(f.object("BindOptions")?)?,
        subpath: parts.concat(),
    })
}

fn bind(mut f: JsonFields) -> Handled<BindOptions> {
    let propagation: String = f.get("Propagation")?;
    if !matches!(propagation.as_str(), "" | "rprivate" | "private" | "rshared" | "shared" | "rslave" | "slave") {
        return Err(ApiError::invalid(format!("invalid MountPropagation: {propagation:?}")));
    }
    Ok(BindOptions {
        propagation,
        non_recursive: f.get("NonRecursive")?,
        shallow_readonly: f.get("ReadOnlyNonRecursive")?,
        force_readonly: f.get("ReadOnlyForceRecursive")?,
        create_source: f.get("CreateMountpoint")?,
    })
}

/// Converts the options of a tmpfs, which are lists of one or two words.
fn tmpfs_options(options: Vec<Vec<String>>) -> Handled<Vec<String>> {
    let one = |words: Vec<String>| {
        let is_valid = matches!(words.len(), 1 | 2) && words.iter().all(|w| !w.is_empty() && !w.contains([',', '=']));
        if is_valid {
            Ok(words.join("="))
        } else {
            Err(ApiError::invalid(format!("invalid option in TmpfsOptions: {words:?}")))
        }
    };
    options.into_iter().map(one).collect()
}

/// Returns a mount as `inspect` shows it.
pub(crate) fn shown(m: &Mount) -> Value {
    let (kind, part) = match m.kind {
        MountKind::Bind => ("bind", ""),
        MountKind::Volume => ("volume", "VolumeOptions"),
        MountKind::Tmpfs => ("tmpfs", ""),
        MountKind::Image => ("image", "ImageOptions"),
    };
    let mut out = json!({"Type": kind, "Target": m.target});
    if !m.source.is_empty() {
        out["Source"] = json!(m.source);
    }
    if m.read_only {
        out["ReadOnly"] = json!(true);
    }
    if m.no_copy || !m.volume_labels.is_empty() {
        out["VolumeOptions"] = json!({"NoCopy": m.no_copy, "Labels": m.volume_labels});
    }
    if m.volume_driver.is_some() || !m.volume_options.is_empty() {
        let driver = m.volume_driver.as_deref().unwrap_or("local");
        out["VolumeOptions"]["DriverConfig"] = json!({"Name": driver});
        if !m.volume_options.is_empty() {
            out["VolumeOptions"]["DriverConfig"]["Options"] = json!(m.volume_options);
        }
    }
    if !m.subpath.is_empty() && !part.is_empty() {
        out[part]["Subpath"] = json!(m.subpath);
    }
    if m.tmpfs_size != 0 || m.tmpfs_mode != 0 {
        out["TmpfsOptions"] = json!({"SizeBytes": m.tmpfs_size, "Mode": m.tmpfs_mode});
    }
    if !m.tmpfs_options.is_empty() {
        let words = |option: &String| json!(option.split('=').collect::<Vec<_>>());
        out["TmpfsOptions"]["Options"] = m.tmpfs_options.iter().map(words).collect();
    }
    let mut bind = Map::new();
    if !m.bind.propagation.is_empty() {
        bind.insert("Propagation".to_owned(), json!(m.bind.propagation));
    }
    for (key, is_set) in [
        ("NonRecursive", m.bind.non_recursive),
        ("ReadOnlyNonRecursive", m.bind.shallow_readonly),
        ("ReadOnlyForceRecursive", m.bind.force_readonly),
        ("CreateMountpoint", m.bind.create_source),
    ] {
        if is_set {
            bind.insert(key.to_owned(), json!(true));
        }
    }
    if !bind.is_empty() {
        out["BindOptions"] = bind.into();
    }
    out
}
