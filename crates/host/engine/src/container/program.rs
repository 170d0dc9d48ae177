//! Containers of `host:` and `dir:`: their layers, and the daemon's setting `host-programs`. The shim checks the files of programs.

use std::path::PathBuf;

use skep_types::container::{ContainerConfig, ContainerInfo, CreateContainer, ExecConfig};
use skep_types::program::{HostPrograms, Program, is_host, is_root};
use skep_types::userns::PREFERRED;

use crate::Engine;
use crate::error::{Code, EngineError, Result, invalid};

/// Returns the command of the health check. For `host:`, a line of plain words runs without the shell, which the host may not allow.
pub(super) fn health_command(config: &ContainerConfig) -> Option<Vec<String>> {
    let health = config.health.as_ref()?;
    let is_plain = |line: &str| line.starts_with('/') && line.chars().all(|c| c.is_alphanumeric() || " /._-:=,+@".contains(c));
    match health.test.as_slice() {
        [kind, line] if kind == "CMD-SHELL" && is_host(&config.image) && is_plain(line) => {
            Some(line.split_whitespace().map(str::to_owned).collect())
        }
        _ => health.command(&config.shell),
    }
}

impl Engine {
    /// Returns the directories of an image's files, topmost first.
    pub(super) fn image_layers(&self, id: &str) -> Result<Vec<PathBuf>> {
        match Program::of(id) {
            Some(Program::Host) => Ok(Vec::new()),
            Some(Program::Dir(path)) => Ok(vec![self.program_directory(&path)?]),
            _ => self.images.lower(id),
        }
    }

    /// Resolves symlinks now, so that a container keeps its files when a link moves to the next release.
    fn program_directory(&self, path: &str) -> Result<PathBuf> {
        let refuse = |why: &dyn std::fmt::Display| invalid(format!("cannot use {path} as the root of a container: {why}"));
        let directory = std::fs::canonicalize(path).map_err(|e| refuse(&e))?;
        if !directory.is_dir() {
            return Err(refuse(&"it is not a directory"));
        }
        // The kernel refuses layers that contain each other.
        if self.config.data_root.canonicalize().is_ok_and(|root| root.starts_with(&directory)) {
            return Err(refuse(&"it contains the data root of the daemon"));
        }
        Ok(directory)
    }

    /// Checks a new container of `host:`, and sets its defaults.
    pub(super) fn admit_program(&self, request: &mut CreateContainer) -> Result<()> {
        let CreateContainer { config, host, .. } = request;
        if !is_host(&config.image) {
            return Ok(());
        }
        let program = config.entrypoint.iter().flatten().chain(&config.cmd).next();
        self.require_allowed(&config.user, program.map_or("", String::as_str))?;
        if let Some(probe) = health_command(config).unwrap_or_default().first() {
            let allowed = self.require_allowed(&config.user, probe);
            allowed.map_err(|e| EngineError::new(e.code, format!("health check: {}", e.message)))?;
        }
        HostPrograms::check_options(&config.user, host).map_err(invalid)?;
        if matches!(host.sharing.userns.as_str(), "" | PREFERRED) {
            "host".clone_into(&mut host.sharing.userns);
        }
        if host.runtime.name.is_empty() {
            "runc".clone_into(&mut host.runtime.name);
        }
        if !is_root(&config.user) {
            // The host's setuid programs would trust files that the container has mounted.
            host.no_new_privileges = Some(true);
        }
        // As the first process, a program without a handler would ignore its stop signal.
        host.init.get_or_insert(true);
        Ok(())
    }

    /// Returns the allowed paths for a container of `host:`. The setting may have changed since the container was created.
    pub(super) fn host_paths(&self, info: &ContainerInfo) -> Result<Option<Vec<String>>> {
        if !is_host(&info.config.image) {
            return Ok(None);
        }
        self.require_allowed(&info.config.user, &info.path)?;
        Ok(Some(self.config.defaults.host_programs.paths.clone()))
    }

    /// Checks a further process in a container of `host:`.
    pub(super) fn admit_exec(&self, config: &ContainerConfig, exec: &ExecConfig) -> Result<()> {
        if !is_host(&config.image) {
            return Ok(());
        }
        let user = if exec.user.is_empty() { &config.user } else { &exec.user };
        if exec.privileged && !is_root(user) {
            return Err(invalid("conflicting options: host: and --privileged, except for root: remove the option"));
        }
        self.require_allowed(user, exec.cmd.first().map_or("", String::as_str))
    }

    fn require_allowed(&self, user: &str, program: &str) -> Result<()> {
        let Some(why) = self.config.defaults.host_programs.refusal(user, program) else { return Ok(()) };
        Err(EngineError::new(Code::PermissionDenied, format!("this host {why}: see host-programs in its daemon.json")))
    }
}
