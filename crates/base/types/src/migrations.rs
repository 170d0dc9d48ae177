//! The released formats of stored data, and their conversions. The data of all [`RELEASES`] open, but only [`PREVIOUS`] works in one swarm
//! with this version.
//!
//! Most changes need no conversion, because a new field has a default. The others are here, or in a module `migrations` of the crate that
//! owns the data:
//!
//! | Written by | Data | Conversion |
//! |---|---|---|
//! | `c32f792` | options of containers that were not given are `false` | [`container`] |
//! | `c32f792` | deploys of stacks are configs | `api::own::history::migrations` |
//! | up to `ef26a38` | volumes have no records | `plan::volume::migrations`; for running tasks, `plan::volume::adopt` |
//! | `ef26a38` | quotes and comments in a key file are a part of the key | `units::key_file::migrations` |
//! | `7901d73e` | the options of `skep protect` are labels of services | `options::migrations` |
//! | up to `7901d73e` | services store standbys, moves and failovers | `state::sets::migrations`; while such a manager remains, `plan::sets::migrations` |
//!
//! Three older forms are read as they are: names of backups without a salt (`backup::format`), the directory `etc` of a container
//! (`engine::container`), and host names without a priority (`manager::control::hosts::sharing`).

use crate::container::HostConfig;
use crate::object::NodeDescription;

/// A release, with the formats that it writes.
#[derive(Debug, Clone, Copy)]
pub struct Release {
    /// Its commit. The folder of `crates/dev/e2e/released` with this name has its data.
    pub commit: &'static str,
    /// The version that it reports.
    pub version: &'static str,
    /// Its [`crate::object::OBJECT_FORMAT`].
    pub objects: u32,
    /// Its [`CONTAINER_FORMAT`].
    pub containers: u8,
    /// The format of its backups of volumes, if it has any.
    pub backups: Option<u32>,
}

/// All releases before this version, oldest first.
pub const RELEASES: [Release; 5] = [
    Release { commit: "c32f792", version: "0.1.0", objects: 3, containers: 0, backups: None },
    Release { commit: "b285c94", version: "0.1.0", objects: 6, containers: 1, backups: None },
    Release { commit: "ef26a38", version: "0.1.0", objects: 11, containers: 1, backups: Some(1) },
    Release { commit: "549df71", version: "0.2.0", objects: 15, containers: 1, backups: Some(1) },
    Release { commit: "7901d73e", version: "0.3.0", objects: 19, containers: 1, backups: Some(1) },
];

/// The oldest release that works in one swarm with this version.
pub const PREVIOUS: Release = RELEASES[RELEASES.len() - 1];

/// The backup that a manager makes when it first starts after an upgrade. It is in the directory `swarm` of the data root.
pub const UPGRADE_BACKUP: &str = "before-upgrade.backup";

/// Compares a version such as `0.3.0` with that of this program. `None` if the text is not a version.
#[must_use]
pub fn compare_version(version: &str) -> Option<std::cmp::Ordering> {
    let numbers = |text: &str| text.split('.').map(|part| part.parse().ok()).collect::<Option<Vec<u32>>>();
    Some(numbers(version)?.cmp(&numbers(env!("CARGO_PKG_VERSION"))?))
}

/// Format of new records of containers.
pub const CONTAINER_FORMAT: u8 = 1;

/// Converts the record of a container to the current format. Running it again has no effect.
pub fn container(format: &mut u8, host: &mut HostConfig) {
    if *format == 0 {
        // The defaults of the daemon apply only to options that are absent.
        for option in [&mut host.init, &mut host.no_new_privileges] {
            *option = option.filter(|set| *set);
        }
    }
    *format = CONTAINER_FORMAT;
}

impl NodeDescription {
    /// True if a release before [`PREVIOUS`] has sent this description. Managers refuse such a node, but a stored description stays
    /// in the tables until the upgraded node reports again.
    #[must_use]
    pub fn is_outdated(&self) -> bool {
        // A node that is still joining has reported nothing.
        self.form < PREVIOUS.objects && !self.engine_version.is_empty()
    }
}

/// True for the version of a release before [`PREVIOUS`]. Clients use it, because the API does not show formats.
#[must_use]
pub fn is_outdated_version(version: &str) -> bool {
    version != PREVIOUS.version && RELEASES.iter().any(|release| release.version == version)
}

/// Returns the words that follow the name of an outdated node in messages.
#[must_use]
pub fn outdated_notice() -> String {
    let previous = PREVIOUS.version;
    format!(
        "runs a release before {previous}, which cannot work in one swarm with {}: upgrade it. If a manager is that old, first \
         install {previous} on all hosts, or stop and upgrade all hosts together",
        env!("CARGO_PKG_VERSION")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_of_first_records_are_absent_unless_set() {
        let mut format = 0;
        let mut host = HostConfig { init: Some(false), no_new_privileges: Some(true), ..HostConfig::default() };
        container(&mut format, &mut host);
        assert_eq!((host.init, host.no_new_privileges), (None, Some(true)));

        host.init = Some(false);
        container(&mut format, &mut host);
        assert_eq!(host.init, Some(false));
    }

    #[test]
    fn only_releases_before_the_previous_one_are_outdated() {
        for release in RELEASES {
            let node = NodeDescription { form: release.objects, engine_version: release.version.into(), ..Default::default() };
            let expected = release.commit != PREVIOUS.commit;
            assert_eq!([node.is_outdated(), is_outdated_version(release.version)], [expected; 2], "{release:?}");
        }
        assert!(!NodeDescription::default().is_outdated() && !is_outdated_version(env!("CARGO_PKG_VERSION")));
    }
}
