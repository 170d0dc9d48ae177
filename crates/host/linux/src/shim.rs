//! The shim: a small process with a single thread that runs one container and outlives the daemon.
//!
//! It mounts the root file system in its own mount namespace, so that no mount stays behind on the host. It creates the
//! container through `libcontainer`, owns its pipes or terminal, writes its log, and serves attached clients and execs
//! on `shim.sock`. It writes `exit.json` to disk before it reports the exit. It must never start a thread, because
//! libcontainer clones the process without at-fork handlers. It must not touch any file of the daemon except those that
//! its configuration names.

mod cgroup_mounts;
mod client;
mod exec;
mod executed;
mod external;
mod fence;
mod files;
mod foreign;
mod helper;
mod host_program;
mod host_root;
mod inherited;
mod init;
mod late;
mod launch;
mod log;
mod mapping;
mod output;
mod reset;
mod revive;
mod rootfs;
mod server;
mod session;
pub mod spawner;
mod supervisor;
mod syncs;
mod targets;
mod trees;
mod ulimits;
mod users;
mod volumes;
mod workload;

use std::io::Write;
use std::path::Path;

use serde_json::json;
use skep_host_api::shim::{CONFIG_FILE, FailureReason, FilesMount, Launch, PartMount, Response, ShimConfig};

pub(crate) use rootfs::{RootfsLayers, overlay};
pub(crate) use volumes::mount_all as mount_volumes;

/// Provides the sources of mounts that are images or parts of volumes.
pub(crate) fn provide_sources(trees: &[FilesMount], parts: &[PartMount]) -> Result<(), String> {
    trees::provide_all(trees, None).and_then(|()| trees::provide_parts(parts)).map_err(|e| e.0)
}

/// Creates a directory and its parents inside a root.
pub(crate) fn make_dir_inside(root: &Path, path: &str) -> Result<(), String> {
    rootfs::make_dir_inside(root, path).map_err(|e| e.0)
}

/// Creates an empty file and its parent directories inside a root, unless the path exists.
pub(crate) fn make_file_inside(root: &Path, path: &str) -> Result<(), String> {
    targets::make_file(root, path).map_err(|e| e.0)
}

/// Resolves user and group by the passwd and group files of the root.
pub(crate) fn resolve_user(root: &Path, user: &str) -> Result<(u32, u32), String> {
    users::resolve(root, user, &[]).map(|i| (i.uid, i.gid)).map_err(|e| e.0)
}

/// Error while a container is created or run. The engine passes the text on to the user.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct ShimError(pub(crate) String);

impl ShimError {
    pub(crate) fn new(operation: &str, cause: impl std::fmt::Display) -> Self {
        Self(format!("{operation}: {cause}"))
    }
}

/// Error of starting a container or an exec, with its class for the daemon.
#[derive(Debug)]
pub(crate) struct ShimStartError {
    pub(crate) message: String,
    pub(crate) reason: FailureReason,
}

impl From<ShimError> for ShimStartError {
    fn from(error: ShimError) -> Self {
        Self::new(FailureReason::Other, error)
    }
}

impl ShimStartError {
    pub(crate) fn new(reason: FailureReason, error: ShimError) -> Self {
        Self { message: error.0, reason }
    }

    /// Converts an error of the runtime library, which passes on errors of the container's own process as text.
    pub(crate) fn of_library(error: &(dyn std::error::Error + 'static)) -> Self {
        // The library reads the error of an exec in blocks, and keeps the padding of the last one.
        let message = chain(error).replace('\0', "");
        Self { reason: FailureReason::from_text(&message), message }
    }

    pub(crate) fn response(self) -> Response {
        Response::Failed { message: self.message, reason: Some(self.reason) }
    }
}

/// Runs the shim of a bundle directory. The calling process returns at once, and a child of it continues.
///
/// Prints one line of [`Launch`] on standard output. Returns the exit code of the process.
#[allow(unsafe_code)]
fn detach_and_run(bundle: &Path) -> i32 {
    // SAFETY: the process has one thread, so the child may run any code.
    match unsafe { nix::unistd::fork() } {
        Ok(nix::unistd::ForkResult::Parent { .. }) => return 0,
        Ok(nix::unistd::ForkResult::Child) => {}
        Err(e) => {
            report(&Launch::Failed { message: format!("fork the shim: {e}"), reason: FailureReason::Other });
            return 1;
        }
    }
    match run(bundle) {
        Ok(()) => 0,
        Err(e) => {
            report(&Launch::Failed { message: e.message, reason: e.reason });
            1
        }
    }
}

fn run(bundle: &Path) -> Result<(), ShimStartError> {
    // Otherwise `ps` shows the spawner's name. A failure has no other effect.
    let _ = nix::sys::prctl::set_name(c"skep-shim");
    nix::unistd::setsid().map_err(|e| ShimError::new("start a session", e))?;
    inherited::reset_scheduling();
    let path = bundle.join(CONFIG_FILE);
    let bytes = std::fs::read(&path).map_err(|e| ShimError::new(&format!("read {}", path.display()), e))?;
    let mut config: ShimConfig =
        serde_json::from_slice(&bytes).map_err(|e| ShimError::new(&format!("parse {}", path.display()), e))?;
    drop(bytes);
    rustix::process::set_child_subreaper(Some(rustix::process::getpid())).map_err(|e| ShimError::new("become subreaper", e))?;
    let shared = rootfs::isolate(&config)?;
    let mapped = mapping::MappedMounts::new(&config)?;
    let owner = mapped.as_ref().map(|mapped| mapped.namespace.own_files()).transpose()?;
    files::make(bundle, &config.files, &mut std::io::stdin().lock())?;
    drop(owner);
    match config.host_paths {
        Some(_) => host_root::prepare(&mut config)?,
        None => rootfs::prepare(&mut config, mapped.as_ref())?,
    }
    let listener = server::listen(bundle)?;
    let mut syncs = syncs::SyncTraps::default();
    syncs.listen(bundle, &config)?;
    let (container, init) = match launch::create(bundle, &config, shared, mapped.map(|mapped| mapped.namespace)) {
        Ok(made) => made,
        Err(e) => {
            launch::cleanup(&config);
            return Err(e);
        }
    };
    report(&Launch::Ready { pid: init.pid });
    detach_stdio();
    // Frees the memory that was needed only to create the container.
    forget_creation(&mut config);
    crate::memory::trim();
    server::ShimServer::new(bundle, config, listener, container, init, syncs).run();
    Ok(())
}

/// Drops everything that a created container no longer needs. Most of it is the runtime's configuration.
fn forget_creation(config: &mut ShimConfig) {
    let (process, linux) = (&config.spec["process"], &config.spec["linux"]);
    config.spec = json!({
        "process": {
            "noNewPrivileges": process["noNewPrivileges"], "rlimits": process["rlimits"],
            "apparmorProfile": process["apparmorProfile"],
        },
        "linux": {"cgroupsPath": linux["cgroupsPath"], "namespaces": linux["namespaces"]},
    });
    (config.lower, config.volumes, config.filesystems) = (Vec::new(), Vec::new(), Vec::new());
    (config.trees, config.parts, config.files) = (Vec::new(), Vec::new(), Vec::new());
}

/// Reports the result to the daemon, which reads one line.
fn report(launch: &Launch) {
    let mut line = serde_json::to_vec(launch).unwrap_or_default();
    line.push(b'\n');
    let mut out = std::io::stdout();
    // The daemon may be gone. The shim continues anyway.
    let _ = out.write_all(&line).and_then(|()| out.flush());
}

/// Closes the pipe to the daemon.
fn detach_stdio() {
    if let Ok(null) = std::fs::File::options().read(true).write(true).open("/dev/null") {
        let _ = rustix::stdio::dup2_stdin(&null);
        let _ = rustix::stdio::dup2_stdout(&null);
    }
}

/// Formats an error of the kernel or a library with all its causes in one line.
pub(crate) fn chain(error: &(dyn std::error::Error + 'static)) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(e) = cause {
        let part = e.to_string();
        if !text.contains(&part) {
            text.push_str(": ");
            text.push_str(&part);
        }
        cause = e.source();
    }
    // The library cannot remove a cgroup whose processes are still ending. The shim does so afterwards.
    if let Some(at) = text.find(". error during cleanup: ") {
        text.truncate(at);
    }
    // Some of its errors have no source, and show the kernel's error only in their debug format.
    if text.ends_with("io error")
        && let Some((_, cause)) = format!("{error:?}").rsplit_once("message: \"")
    {
        text = format!("{text}: {}", cause.split('"').next().unwrap_or_default());
    }
    // The message of the container's own process (see `workload`) is the part that users understand.
    match ["exec: \"", "chdir to cwd ("].iter().find_map(|start| text.find(start)) {
        Some(at) => text[at..].trim_end_matches(['"', ')']).replace("\\\"", "\"").to_string(),
        None => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_name_the_cause_without_the_library_s_cleanup() {
        let text = "failed to create container: exec process failed with error error in executing process : exec: \"x\": \
                    executable file not found in $PATH. error during cleanup: failed to cleanup container: remove /sys/fs: busy";
        let error = ShimError(text.to_owned());
        assert_eq!(chain(&error), "exec: \"x\": executable file not found in $PATH");
        assert_eq!(chain(&ShimError("no such device".to_owned())), "no such device");
    }
}
