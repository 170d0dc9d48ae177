//! Other runtimes than the built-in one (`--runtime`), such as runc, crun or that of a GPU vendor.

use std::path::Path;

use serde_json::{Value, json};
use skep_host_api::shim::OciRuntime;
use skep_types::container::HostConfig;
use skep_types::runtime::RuntimeOptions;
use skep_types::spec::Seccomp;

use crate::Engine;
use crate::error::{Result, internal, invalid};
use crate::oci::mount;

/// Directories in which Docker's init program is searched.
const PROGRAMS: [&str; 4] = ["/usr/local/bin", "/usr/bin", "/usr/libexec/docker", "/usr/local/libexec/docker"];
/// Path of the init program in a container, as in Docker.
const INIT: &str = "/sbin/docker-init";

impl Engine {
    /// Returns the runtime with this name, or `None` for the built-in one.
    ///
    /// # Errors
    /// 400 if the daemon's configuration has no such runtime.
    pub(super) fn oci_runtime(&self, name: &str) -> Result<Option<OciRuntime>> {
        if RuntimeOptions::BUILTIN.contains(&name) {
            return Ok(None);
        }
        let known = crate::lock(&self.runtimes).others.get(name).cloned();
        known.map(Some).ok_or_else(|| invalid(format!("unknown or invalid runtime name: {name}")))
    }

    /// Adds settings to a configuration that the built-in runtime applies on its own.
    pub(super) fn complete(&self, spec: &mut Value, host: &HostConfig, capabilities: &[String]) -> Result<()> {
        if let Some(profile) = self.seccomp_profile(host) {
            let rules = self.runtime.seccomp_rules(capabilities, profile);
            spec["linux"]["seccomp"] = rules.map_err(|e| invalid(e.to_string()))?;
        }
        if let Some((height, width)) = host.console_size {
            spec["process"]["consoleSize"] = json!({"height": height, "width": width});
        }
        if host.init.unwrap_or(self.config.defaults.init) {
            let programs = PROGRAMS.map(|dir| Path::new(dir).join("docker-init"));
            let program = programs.iter().find(|path| path.is_file()).ok_or_else(|| {
                let why = format!("install docker-init, or use the built-in runtime, instead of {}", host.runtime.name);
                internal("run an init process", why)
            })?;
            let source = program.display().to_string();
            if let Some(mounts) = spec["mounts"].as_array_mut() {
                mounts.push(mount(INIT, "bind", &source, &["bind", "ro"]));
            }
            if let Some(args) = spec["process"]["args"].as_array_mut() {
                args.splice(0..0, [json!(INIT), json!("--")]);
            }
        }
        Ok(())
    }

    /// Returns the seccomp profile of a container: `None` if it is unconfined, `Some(None)` for the default profile.
    pub(super) fn seccomp_profile<'a>(&'a self, host: &'a HostConfig) -> Option<Option<&'a str>> {
        let seccomp = match &host.seccomp {
            Seccomp::Default if host.privileged => return None,
            Seccomp::Default => &self.config.defaults.seccomp,
            own => own,
        };
        match seccomp {
            Seccomp::Unconfined => None,
            Seccomp::Default => Some(None),
            Seccomp::Custom(text) => Some(Some(text.as_str()).filter(|text| *text != Seccomp::BUILTIN)),
        }
    }
}
