//! Values of `--security-opt`, in requests and in `inspect`.

use std::collections::BTreeMap;

use serde_json::Value;
use skep_types::container::HostConfig;
use skep_types::spec::Seccomp;

use crate::error::{ApiError, Handled};

/// Error text for credential specs, which exist only for Windows containers.
pub(crate) const NO_CREDENTIAL_SPECS: &str =
    "credential specs are only supported for Windows containers: remove --credential-spec";

/// Options of `--security-opt`.
#[derive(Default)]
pub(crate) struct Security {
    pub(crate) no_new_privileges: Option<bool>,
    pub(crate) seccomp: Seccomp,
    pub(crate) selinux: Vec<String>,
    pub(crate) apparmor: String,
    pub(crate) writable_cgroups: Option<bool>,
}

impl Security {
    /// Reads the options.
    pub(crate) fn read(options: &[String]) -> Handled<Self> {
        let mut out = Self::default();
        for option in options {
            let invalid = || ApiError::invalid(format!("invalid --security-opt 2: {option:?}"));
            // Docker accepts both separators.
            let (key, value) = option.split_once(['=', ':']).unwrap_or((option, ""));
            match (key, value) {
                ("no-new-privileges", value) => out.no_new_privileges = Some(switch(value).ok_or_else(invalid)?),
                ("writable-cgroups", value) => out.writable_cgroups = Some(switch(value).ok_or_else(invalid)?),
                ("seccomp", "unconfined") => out.seccomp = Seccomp::Unconfined,
                ("seccomp", Seccomp::BUILTIN) => out.seccomp = Seccomp::Custom(Seccomp::BUILTIN.to_owned()),
                ("seccomp", profile) => out.seccomp = custom_seccomp(profile)?,
                ("apparmor", profile) => profile.clone_into(&mut out.apparmor),
                ("disable", "") => out.selinux.push("disable".to_owned()),
                ("label", label) => {
                    let (part, rest) = label.split_once(':').unwrap_or((label, ""));
                    let whole = matches!(part, "user" | "role" | "type" | "level" | "filetype") && !rest.is_empty();
                    if !whole && !matches!(label, "disable" | "nested") {
                        return Err(ApiError::invalid(format!(
                            "bad label option {label:?}, valid options are 'disable', or 'user', 'role', 'type', 'level' followed by \
                             ':' and a value"
                        )));
                    }
                    out.selinux.push(label.to_owned());
                }
                ("credentialspec", _) => return Err(ApiError::invalid(NO_CREDENTIAL_SPECS)),
                _ => return Err(invalid()),
            }
        }
        Ok(out)
    }
}

/// Parses a boolean as Go does. An option without a value is on.
fn switch(value: &str) -> Option<bool> {
    match value {
        "" | "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
        _ => None,
    }
}

/// Reads a custom seccomp profile. The host checks later whether its rules can be compiled.
pub(crate) fn custom_seccomp(profile: &str) -> Handled<Seccomp> {
    match serde_json::from_str::<BTreeMap<String, Value>>(profile) {
        Ok(_) => Ok(Seccomp::Custom(profile.to_owned())),
        Err(e) => Err(ApiError::invalid(format!("Decoding seccomp profile failed: {e}"))),
    }
}

/// Returns the options of a container as `inspect` shows them.
pub(crate) fn shown(host: &HostConfig) -> Vec<String> {
    let switch = |name: &str, value: Option<bool>| match value {
        Some(true) => Some(name.to_owned()),
        Some(false) => Some(format!("{name}=false")),
        None => None,
    };
    let seccomp = match &host.seccomp {
        Seccomp::Default => None,
        Seccomp::Unconfined => Some("seccomp=unconfined".to_owned()),
        Seccomp::Custom(profile) => Some(format!("seccomp={profile}")),
    };
    let apparmor = Some(&host.runtime.apparmor).filter(|profile| !profile.is_empty());
    switch("no-new-privileges", host.no_new_privileges)
        .into_iter()
        .chain(seccomp)
        .chain(host.selinux.iter().map(|label| format!("label={label}")))
        .chain(apparmor.map(|profile| format!("apparmor={profile}")))
        .chain(switch("writable-cgroups", host.runtime.writable_cgroups))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_options_and_values_are_rejected() {
        let read = |option: &str| Security::read(&[option.to_owned()]).map_err(|failure| failure.0.message);
        assert_eq!(read("writable-cgroups").map(|s| s.writable_cgroups), Ok(Some(true)));
        assert_eq!(read("writable-cgroups=0").map(|s| s.writable_cgroups), Ok(Some(false)));
        for bad in ["writable-cgroups=maybe", "systempaths=unconfined", "x=y"] {
            assert_eq!(read(bad).map(drop), Err(format!("invalid --security-opt 2: {bad:?}")));
        }
    }
}
