//! Converts the user and group IDs in an OCI configuration to those of the host. The shim applies mounts, devices and sysctls from outside
//! of a container's user namespace. Pure functions.

use serde_json::{Value, json};
use skep_types::userns::IdRange;

use crate::error::{Result, invalid};

/// Converts all IDs except those of the process.
///
/// # Errors
/// 400 for a mount option with an ID outside of the range.
pub(crate) fn shift_owners(spec: &mut Value, ids: IdRange) -> Result<()> {
    let mounts = spec["mounts"].as_array_mut().into_iter().flatten();
    for option in mounts.filter_map(|mount| mount["options"].as_array_mut()).flatten() {
        if let Some((key @ ("uid" | "gid"), id)) = option.as_str().and_then(|option| option.split_once('=')) {
            let id = id.parse().map_err(|_| invalid(format!("invalid mount option {key}={id}: the value must be a number")))?;
            *option = json!(format!("{key}={}", ids.require(id).map_err(invalid)?));
        }
    }
    for device in spec["linux"]["devices"].as_array_mut().into_iter().flatten() {
        for key in ["uid", "gid"] {
            let id = device[key].as_u64().and_then(|id| ids.on_host(u32::try_from(id).ok()?));
            device[key] = json!(id.unwrap_or(ids.first));
        }
    }
    if let Some(groups) = spec["linux"]["sysctl"].get_mut("net.ipv4.ping_group_range") {
        // The kernel rejects words that are not numbers.
        let shift = |word: &str| word.parse().map_or(word.to_owned(), |id: u32| (ids.first + id.min(ids.size - 1)).to_string());
        *groups = json!(groups.as_str().unwrap_or_default().split_whitespace().map(shift).collect::<Vec<_>>().join(" "));
    }
    Ok(())
}
