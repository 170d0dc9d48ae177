//! Chooses the AppArmor profile of a container. The choice is made once, so containers of releases without AppArmor stay unconfined:
//! those that mount file systems would stop working otherwise.

use skep_host_api::runtime::{AppArmor, DEFAULT_APPARMOR_PROFILE, HostFacts};
use skep_types::container::{ContainerInfo, HostConfig};

use crate::Engine;
use crate::error::{Result, internal, invalid};

const UNCONFINED: &str = "unconfined";
/// Docker's default profile, which Compose files name.
const OF_DOCKER: &str = "docker-default";

/// Returns the profile of a new container. Empty if the host has none for it.
pub(super) fn choose(host: &HostConfig, support: &AppArmor) -> String {
    let profile = match (support, host.runtime.apparmor.as_str()) {
        (AppArmor::Disabled, _) => "",
        (_, "") if host.privileged => UNCONFINED,
        (AppArmor::WithoutDefault(_), "") => "",
        (AppArmor::Ready, "") => DEFAULT_APPARMOR_PROFILE,
        (_, named) => named,
    };
    profile.to_owned()
}

/// Returns the warning for a host on which no security module confines containers.
pub(crate) fn confinement_warning(facts: &HostFacts, has_userns_default: bool) -> Option<String> {
    let reason = match &facts.apparmor {
        AppArmor::Ready => return None,
        AppArmor::WithoutDefault(why) => {
            return Some(format!(
                "WARNING: Containers run without an AppArmor profile: {why}. Correct this and restart the daemon"
            ));
        }
        AppArmor::Disabled if has_userns_default => return None,
        AppArmor::Disabled if facts.selinux => "Skep does not set SELinux labels",
        AppArmor::Disabled => "AppArmor is not enabled in this kernel",
    };
    Some(format!(
        "WARNING: No security module confines containers: {reason}. \"userns-remap\": \"default\" in the daemon's configuration \
         separates their root from the host's"
    ))
}

impl Engine {
    /// Returns the loaded profile with which a container starts. `None` if it is unconfined.
    pub(super) fn loaded_profile<'a>(&self, info: &'a ContainerInfo, support: &AppArmor) -> Result<Option<&'a str>> {
        let profile = info.apparmor_profile.as_str();
        // The container may have been created on another kernel.
        if matches!(profile, "" | UNCONFINED) || *support == AppArmor::Disabled {
            return Ok(None);
        }
        let substitute = (profile == OF_DOCKER).then_some(DEFAULT_APPARMOR_PROFILE);
        for name in [profile].into_iter().chain(substitute) {
            if self.runtime.provide_apparmor(name).map_err(|e| internal(&format!("load the AppArmor profile {name}"), e))? {
                return Ok(Some(name));
            }
        }
        Err(invalid(format!("the AppArmor profile {profile} is not loaded on this host: load it with apparmor_parser -r FILE")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn profile_follows_from_options_and_host() {
        let on_each_host = |privileged, named: &str| {
            let mut host = HostConfig { privileged, ..HostConfig::default() };
            host.runtime.apparmor = named.to_owned();
            [AppArmor::Ready, AppArmor::WithoutDefault(String::new()), AppArmor::Disabled]
                .map(|support| choose(&host, &support))
        };
        assert_eq!(on_each_host(false, ""), ["skep-default", "", ""]);
        assert_eq!(on_each_host(true, ""), ["unconfined", "unconfined", ""]);
        assert_eq!(on_each_host(true, "mine"), ["mine", "mine", ""]);
    }

    #[test]
    fn missing_confinement_is_a_warning() {
        let warning = |apparmor, remaps| confinement_warning(&HostFacts { apparmor, ..HostFacts::default() }, remaps);
        assert_eq!([warning(AppArmor::Ready, false), warning(AppArmor::Disabled, true)], [None, None]);
        assert!(warning(AppArmor::Disabled, false).is_some_and(|text| text.contains("AppArmor is not enabled")));
        assert!(warning(AppArmor::WithoutDefault("no parser".to_owned()), true).is_some_and(|text| text.contains("no parser")));
    }
}
