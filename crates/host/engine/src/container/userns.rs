//! Decides which containers get a user namespace, and gives each run a range of the host's IDs. No file depends on the range, so the
//! next run can have another one.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock};

use skep_host_api::shim::{ShimConfig, UserMapping};
use skep_types::container::{ContainerInfo, HostConfig, MountPoint};
use skep_types::sharing::other_container;
use skep_types::spec::{Mount, MountKind};
use skep_types::userns::{self, AUTO, DEFAULT_SIZE, IdRange, PREFERRED};

use super::Container;
use crate::Engine;
use crate::error::{Result, conflict, internal, invalid};

/// File in which an administrator can assign IDs to the user `skep`.
const SUBUID: &str = "/etc/subuid";
/// The IDs without such a line: above those that `useradd` assigns, up to the last one that systemd reserves for containers.
const DEFAULT_POOL: IdRange = IdRange { first: 0x4000_0000, size: 0x3000_0000 };
/// Max number of IDs that a preview gets without a label, so that its images cannot use up those of the host.
const MAX_PREVIEW_SIZE: u32 = 1 << 20;
const WITHOUT: &str = "set --userns or the label skep.userns to host";

/// The engine's state for user namespaces.
#[derive(Debug, Default)]
pub(crate) struct UserNamespaces {
    /// Result of the probe.
    support: OnceLock<std::result::Result<(), String>>,
    /// Held from the search for a free range until the container's record has it.
    choice: Mutex<()>,
}

impl Engine {
    /// Returns the reason if containers cannot have user namespaces on this host.
    pub(crate) fn without_userns(&self) -> Option<&String> {
        self.users.support.get_or_init(|| self.runtime.probe_userns(&self.config.data_root)).as_ref().err()
    }

    /// Replaces defaults in the mode of a new container, and checks it. `user` is the container's `user[:group]`.
    pub(super) fn choose_userns(&self, host: &mut HostConfig, user: &str) -> Result<()> {
        if matches!(host.sharing.userns.as_str(), "" | PREFERRED) {
            let is_used = self.config.defaults.userns || host.sharing.userns == PREFERRED && self.suits_userns(host);
            host.sharing.userns = match (is_used, host.sharing.userns == PREFERRED) {
                (true, true) => preview_mode(user, &host.groups),
                (true, false) => AUTO.to_owned(),
                (false, _) => String::new(),
            };
        }
        if userns::size(&host.sharing.userns).is_none() {
            return Ok(());
        }
        if let Some(setting) = userns::conflict(host) {
            return Err(invalid(format!("conflicting options: a user namespace and {setting}: {WITHOUT}")));
        }
        match self.without_userns() {
            Some(why) => Err(invalid(format!("this host has no user namespaces: {why}: {WITHOUT}"))),
            None => Ok(()),
        }
    }

    /// True if a task works in a user namespace as it does without one.
    fn suits_userns(&self, host: &HostConfig) -> bool {
        let is_mapped = |mount: &Mount| match mount.kind {
            MountKind::Bind => false,
            MountKind::Volume => match self.volumes.get(&mount.source) {
                Ok(volume) => volume.driver() == "local" && self.volumes.filesystem(&mount.source).is_none(),
                Err(_) => mount.volume_driver.as_deref().is_none_or(|name| name == "local") && mount.volume_options.is_empty(),
            },
            MountKind::Tmpfs | MountKind::Image => true,
        };
        let has_namespace =
            |name| self.find(name).is_ok_and(|other| other.read(|info| userns::size(&info.host.sharing.userns).is_some()));
        userns::conflict(host).is_none()
            && host.mounts.iter().all(is_mapped)
            && other_container(&host.network_mode).is_none_or(has_namespace)
            && self.without_userns().is_none()
    }

    /// Gives a container its range for the next run. The caller holds the lock of the container's operations.
    pub(super) fn assign_ids(&self, container: &Container, host: &HostConfig) -> Result<Option<IdRange>> {
        let Some(size) = userns::size(&host.sharing.userns) else { return Ok(None) };
        let _choice = crate::lock(&self.users.choice);
        let ids = match other_container(&host.network_mode) {
            Some(other) => {
                let (name, ids) = self.find(other)?.read(|info| (info.name.clone(), info.ids));
                ids.filter(|ids| ids.size >= size).ok_or_else(|| {
                    conflict(format!(
                        "cannot join the network of container {name}, which has no user namespace of {size} IDs: give both the \
                         same value of --userns or of the label skep.userns"
                    ))
                })?
            }
            None => self.free_ids(container, size)?,
        };
        let _ = container.note(|record| record.info.ids = Some(ids));
        Ok(Some(ids))
    }

    fn free_ids(&self, container: &Container, size: u32) -> Result<IdRange> {
        let read = |file: &str| match std::fs::read(file) {
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(String::new()),
            read => {
                read.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).map_err(|e| internal(&format!("read {file}"), e))
            }
        };
        let lines = read(SUBUID)?;
        let mut used = assigned(&[lines.clone(), read("/etc/subgid")?], &[read("/etc/passwd")?, read("/etc/group")?]);
        used.extend(nspawn_ranges());
        // A container that is starting holds its lock until its record says that it runs.
        let is_active =
            |other: &&Arc<Container>| other.id != container.id && (other.ops.try_lock().is_err() || other.has_started());
        used.extend(self.containers().iter().filter(is_active).filter_map(|other| other.read(|info| info.ids)));
        free_range(&pools(&lines)?, &used, size, u32::from_le_bytes(crate::random()?)).ok_or_else(|| {
            conflict(format!(
                "no {size} IDs are free for a user namespace: stop a container, or give skep more IDs in {SUBUID}"
            ))
        })
    }
}

/// Returns a mode whose range includes the numeric user and groups. They may come from the image, so they never remove the namespace.
fn preview_mode(user: &str, groups: &[String]) -> String {
    let ids = user.split(':').chain(groups.iter().map(String::as_str)).filter_map(|id| id.parse::<u32>().ok());
    match ids.max() {
        Some(id @ DEFAULT_SIZE..MAX_PREVIEW_SIZE) => format!("{AUTO}:size={}", id + 1),
        _ => AUTO.to_owned(),
    }
}

/// Returns the IDs for containers, from the lines of [`SUBUID`].
fn pools(lines: &str) -> Result<Vec<IdRange>> {
    let parse = |numbers: &str| {
        let (first, size) = numbers.trim().split_once(':')?;
        let range = IdRange { first: first.parse().ok()?, size: size.parse().ok()? };
        // Lower IDs belong to the host's users. Some parts of the kernel treat higher ones as negative.
        (range.first >= DEFAULT_SIZE && range.first.checked_add(range.size)? <= 1 << 31).then_some(range)
    };
    let refuse =
        |numbers| invalid(format!("invalid line skep:{numbers} in {SUBUID}: the IDs must be from 65536 to 2147483647"));
    let own = lines.lines().filter_map(|line| line.strip_prefix("skep:"));
    let pools = own.map(|numbers| parse(numbers).ok_or_else(|| refuse(numbers))).collect::<Result<Vec<_>>>()?;
    Ok(if pools.is_empty() { vec![DEFAULT_POOL] } else { pools })
}

/// Returns the IDs that the host has given to others, from files like [`SUBUID`] and files like `/etc/passwd`.
fn assigned(subordinate: &[String], accounts: &[String]) -> Vec<IdRange> {
    let number = |line: &str, field| line.split(':').nth(field)?.trim().parse::<u32>().ok();
    let range = |first: u32, size: u32| IdRange { first, size: size.min(u32::MAX - first) };
    let others = subordinate.iter().flat_map(|file| file.lines()).filter(|line| !line.starts_with("skep:"));
    let accounts = accounts.iter().flat_map(|file| file.lines()).filter_map(|line| Some(range(number(line, 2)?, 1)));
    others.filter_map(|line| Some(range(number(line, 1)?, number(line, 2)?))).chain(accounts).collect()
}

/// Returns the IDs of systemd's running containers. Each has a lock file that is named after its first ID.
fn nspawn_ranges() -> impl Iterator<Item = IdRange> {
    let locks = std::fs::read_dir("/run/systemd/nspawn-uid").into_iter().flatten().flatten();
    locks.filter_map(|lock| Some(IdRange { first: lock.file_name().to_str()?.parse().ok()?, size: DEFAULT_SIZE }))
}

/// Finds a free range. The search begins at a random position, so that a container rarely gets the IDs of an earlier one, or of a
/// container of another daemon.
fn free_range(pools: &[IdRange], used: &[IdRange], size: u32, random: u32) -> Option<IdRange> {
    let mut candidates = pools.iter().flat_map(|pool| {
        let count = pool.size / size;
        (0..count).map(move |index| IdRange { first: pool.first + (random % count + index) % count * size, size })
    });
    candidates.find(|range| !used.iter().any(|other| other.overlaps(*range)))
}

/// Adds the user namespace of a container to the configuration of its shim. `etc` is the directory of the generated files.
pub(super) fn configure(shim: &mut ShimConfig, info: &ContainerInfo, netns: Option<&PathBuf>, etc: &Path) -> Result<()> {
    let Some(ids) = info.ids else { return Ok(()) };
    let netns = netns.ok_or_else(|| invalid(format!("a user namespace cannot use the network of the host: {WITHOUT}")))?;
    crate::oci::shift_owners(&mut shim.spec, ids)?;
    for id in shim.files.iter_mut().flat_map(|file| [&mut file.uid, &mut file.gid]) {
        *id = ids.require(*id).map_err(invalid)?;
    }
    let generated = super::etc::mounts(etc, info);
    // Through a mapped directory of the host, the container writes files of the host's root. So this needs an option.
    let is_mapped = |mount: &&MountPoint| mount.kind == "volume" || mount.mode.split(',').any(|option| option == "idmap");
    let mounts = info.mounts.iter().filter(is_mapped).chain(&generated).map(|mount| mount.destination.clone()).collect();
    shim.users = Some(UserMapping { ids, netns: netns.clone(), mounts });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_do_not_overlap_and_fill_their_pools() {
        let pools = pools("ann:100000:65536\nskep:200000:140000\nskep:500000:10\nskep:900000:65536\n").expect("valid");
        let mut used = Vec::new();
        while let Some(range) = free_range(&pools, &used, DEFAULT_SIZE, u32::MAX) {
            used.push(range);
        }
        assert_eq!(used.iter().map(|range| range.first).collect::<Vec<_>>(), [265_536, 200_000, 900_000]);
        assert_eq!(free_range(&pools, &used[..1], 100_000, 0), None);
    }

    #[test]
    fn pools_never_contain_users_of_the_host() {
        assert_eq!(pools("skeptic:0:65536").expect("valid"), [DEFAULT_POOL]);
        for line in ["skep:0:65536", "skep:100000", "skep:4294967295:65536"] {
            assert!(pools(line).is_err(), "{line}");
        }
    }

    #[test]
    fn ids_of_other_users_are_skipped() {
        let lines = "skep:200000:196608\nann:199999:2\nall:4294967290:99\n";
        let used = assigned(&[lines.to_owned()], &["bob:x:340000:100::/:/bin/sh".to_owned()]);
        for random in 0..3 {
            let found = free_range(&pools(lines).unwrap(), &used, DEFAULT_SIZE, random);
            assert_eq!(found.map(|range| range.first), Some(265_536));
        }
    }
}
