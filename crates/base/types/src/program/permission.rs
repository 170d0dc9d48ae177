//! The users and paths that a host allows for `host:`. Placement and the host apply the same rules; the host also resolves symlinks.

use std::path::Path;

use serde::Deserialize;

use super::{is_host, is_plain};
use crate::container::HostConfig;
use crate::object::NodeDescription;
use crate::spec::ContainerSpec;
use crate::userns;

/// Kinds under which a node lists its setting among its drivers, which all releases store and all clients show.
const USER: &str = "HostUser";
const PATH: &str = "HostPath";
/// Max bytes of a setting. It must fit into the description of a node together with the drivers.
const MAX_SIZE: usize = 16 << 10;

/// The setting `host-programs` of a daemon. The default allows nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HostPrograms {
    /// Allowed values of `--user`.
    pub users: Vec<String>,
    /// Allowed programs: a file, or `DIRECTORY/*` for all below it.
    pub paths: Vec<String>,
}

/// True if a value of `--user` means root.
#[must_use]
pub fn is_root(user: &str) -> bool {
    matches!(user, "" | "0" | "root")
}

/// True if an entry of [`HostPrograms::paths`] includes a path as it is written.
#[must_use]
pub fn covers(entry: &str, path: &str) -> bool {
    let file = Path::new(path);
    is_plain(path) && entry.strip_suffix('*').map_or_else(|| file == Path::new(entry), |directory| file.starts_with(directory))
}

impl HostPrograms {
    /// Checks the setting of a daemon.
    ///
    /// # Errors
    /// Names the invalid entry.
    pub fn validate(&self) -> Result<(), String> {
        if self.users.is_empty() || self.paths.is_empty() {
            return Err("list at least one user and one path".to_owned());
        }
        if self.drivers().map(|(kind, name)| kind.len() + name.len()).sum::<usize>() > MAX_SIZE {
            return Err(format!("the lists are longer than {MAX_SIZE} bytes: use DIRECTORY/*"));
        }
        if let Some(user) = self.users.iter().find(|user| user.split(':').any(str::is_empty) || user.contains(['*', ' '])) {
            return Err(format!("invalid user {user:?}: use USER or USER:GROUP"));
        }
        let is_valid =
            |path: &str| is_plain(path) && !path.ends_with('/') && !path.strip_suffix("/*").unwrap_or(path).contains('*');
        match self.paths.iter().find(|path| !is_valid(path)) {
            Some(path) => Err(format!("invalid path {path:?}: use the absolute path of a file, or DIRECTORY/*")),
            None => Ok(()),
        }
    }

    /// Returns the setting as entries of [`NodeDescription::plugins`].
    pub fn drivers(&self) -> impl Iterator<Item = (String, String)> {
        let users = self.users.iter().map(|user| (USER.to_owned(), user.clone()));
        users.chain(self.paths.iter().map(|path| (PATH.to_owned(), path.clone())))
    }

    /// Returns the words that follow the name of a host that refuses a program. Only the host can check a relative path.
    #[must_use]
    pub fn refusal(&self, user: &str, program: &str) -> Option<String> {
        if self.users.is_empty() {
            return Some("does not allow host programs".to_owned());
        }
        if !self.users.iter().any(|allowed| allowed == user || is_root(allowed) && is_root(user)) {
            let user = if user.is_empty() { "root" } else { user };
            return Some(format!("does not allow host programs of the user {user}, only of {}", self.users.join(", ")));
        }
        let is_refused = program.starts_with('/') && !self.paths.iter().any(|entry| covers(entry, program));
        is_refused.then(|| format!("does not allow the host program {program}, only {}", self.paths.join(", ")))
    }

    /// Rejects options that no host program of this user can have.
    ///
    /// # Errors
    /// Names the first such option.
    pub fn check_options(user: &str, host: &HostConfig) -> Result<(), String> {
        let is_limited = !is_root(user);
        let all = [
            (userns::size(&host.sharing.userns).is_some(), "a user namespace"),
            // It would not check the program.
            (host.runtime.other_name().is_some(), "another runtime than the built-in one"),
            (is_limited && host.privileged, "--privileged, except for root"),
            (is_limited && !host.cap_add.is_empty(), "--cap-add, except for root"),
            (is_limited && !host.groups.is_empty(), "additional groups, except for root"),
            (is_limited && host.no_new_privileges == Some(false), "no-new-privileges=false, except for root"),
        ];
        match all.into_iter().find(|(is_set, _)| *is_set) {
            Some((_, option)) => Err(format!("conflicting options: host: and {option}: remove the option")),
            None => Ok(()),
        }
    }
}

impl ContainerSpec {
    /// Returns user and program if the image is `host:`.
    #[must_use]
    pub fn host_program(&self) -> Option<(&str, &str)> {
        let program = self.command.iter().chain(&self.args).next().map_or("", String::as_str);
        is_host(&self.image).then_some((&self.user, program))
    }
}

impl NodeDescription {
    /// Returns the reason if a container is a host program that this node does not allow.
    #[must_use]
    pub fn program_refusal(&self, container: &ContainerSpec) -> Option<String> {
        let (user, program) = container.host_program()?;
        let list = |kind| self.plugins.iter().filter(|(own, _)| own == kind).map(|(_, name)| name.clone()).collect();
        HostPrograms { users: list(USER), paths: list(PATH) }.refusal(user, program)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn setting(user: &str, path: &str) -> HostPrograms {
        HostPrograms { users: vec![user.to_owned()], paths: vec![path.to_owned()] }
    }

    #[test]
    fn only_listed_users_and_paths_are_allowed() {
        let allowed = setting("app", "/opt/*");
        assert_eq!(allowed.refusal("app", "/opt//app/./run"), None);
        for user in ["", "0", "root", "app:root", ":app", "apple"] {
            assert!(allowed.refusal(user, "/opt/run").is_some(), "{user}");
        }
        for path in ["/optional/run", "/opt/../bin/sh", "/bin/sh"] {
            assert!(allowed.refusal("app", path).is_some(), "{path}");
        }
        assert_eq!(setting("root", "/*").refusal("", "/bin/sh"), None);
        assert!(covers("/bin/sh", "/bin/sh") && !covers("/bin", "/bin/sh"));
    }

    #[test]
    fn ambiguous_settings_are_invalid() {
        assert_eq!(setting("7:8", "/*").validate(), Ok(()));
        for (user, path) in
            [("", "/a"), (":a", "/a"), ("*", "/a"), ("a", "b"), ("a", "/b*"), ("a", "/*/b"), ("a", "/b/"), ("a", "/../*")]
        {
            assert!(setting(user, path).validate().is_err(), "{user} {path}");
        }
    }
}
