//! Additional processes in a container. A separate helper process joins the namespaces, because libcontainer modifies
//! the process that calls it.

use std::fs;
use std::path::{Path, PathBuf};

use libcontainer::container::builder::ContainerBuilder;
use libcontainer::syscall::syscall::SyscallType;
use serde::{Deserialize, Serialize};
use serde_json::json;
use skep_host_api::shim::{ExecRequest, FailureReason, Orphans, ShimConfig};
use skep_types::userns::IdRange;

use super::external::{self, External};
use super::helper::Helper;
use super::host_program::HostProgram;
use super::launch::{Console, load_filter, runtime_id, set_identity};
use super::mapping::UserNamespace;
use super::session::{ProcessSession, Streams};
use super::workload::{WorkingDirectory, Workload};
use super::{ShimError, ShimStartError, chain, users};

/// Instructions for the helper.
#[derive(Debug)]
struct ExecPlan {
    runtime_root: PathBuf,
    runtime_id: String,
    process: PathBuf,
    console: Option<PathBuf>,
    capabilities: Vec<String>,
    seccomp: Option<PathBuf>,
    /// The socket for [`super::syncs`].
    syncs: Option<PathBuf>,
    cwd: String,
    console_size: Option<(u16, u16)>,
    /// The container, if another runtime has created it.
    external: Option<External>,
    /// The container's first process.
    init: i32,
    /// The IDs of the container's user namespace.
    ids: Option<IdRange>,
    host_program: Option<HostProgram>,
    orphans: Orphans,
}

#[derive(Debug, Serialize, Deserialize)]
enum ExecOutcome {
    Started(i32),
    Failed { message: String, reason: FailureReason },
}

/// An exec whose helper is still running.
pub(crate) struct Pending {
    pub(crate) id: String,
    pub(crate) helper: Helper,
    streams: Streams,
    console: Option<Console>,
    /// The file in which the helper leaves an [`ExecOutcome`].
    outcome: PathBuf,
    orphans: Orphans,
}

fn all_capabilities() -> Vec<String> {
    caps::all().iter().map(ToString::to_string).collect()
}

/// Starts the helper of an exec. `init` is the container's first process.
pub(crate) fn begin(
    bundle: &Path,
    config: &ShimConfig,
    init: &ProcessSession,
    request: &ExecRequest,
) -> Result<Pending, ShimStartError> {
    let short: String = request.id.chars().take(12).collect();
    if !short.chars().all(|c| c.is_ascii_alphanumeric()) {
        return Err(ShimError("exec: the ID contains characters other than letters and digits".to_owned()).into());
    }
    let user = if request.user.is_empty() { &config.user } else { &request.user };
    let identity =
        users::resolve(&config.rootfs, user, &config.groups).map_err(|e| ShimStartError::new(FailureReason::UnknownUser, e))?;
    let mut process = json!({
        "terminal": request.tty, "args": request.args, "env": request.env, "cwd": "/",
        "user": {"uid": 0, "gid": 0}, "noNewPrivileges": config.spec["process"]["noNewPrivileges"],
        "rlimits": config.spec["process"]["rlimits"], "apparmorProfile": config.spec["process"]["apparmorProfile"],
        "oomScoreAdj": config.spec["process"]["oomScoreAdj"],
    });
    set_identity(&mut process, &identity);
    let find = || HostProgram::of(&process, user, &request.cwd, &request.host_paths);
    let host_program = config.host_paths.is_some().then(find).transpose()?;
    let capabilities = if request.privileged { all_capabilities() } else { config.capabilities.clone() };
    let external = config.runtime.as_ref().map(|runtime| External::new(config, runtime));
    if external.is_some() {
        process["capabilities"] = external::capabilities(&capabilities);
        process["cwd"] = json!(if request.cwd.is_empty() { "/" } else { &request.cwd });
        process["consoleSize"] = json!(request.console_size.map(|(height, width)| json!({"height": height, "width": width})));
    }
    let file = |suffix: &str| bundle.join(format!("x{short}.{suffix}"));
    let write =
        |path: &Path, text: String| fs::write(path, text).map_err(|e| ShimError::new(&format!("write {}", path.display()), e));
    write(&file("process"), process.to_string())?;
    let console = if request.tty { Some(Console::listen(bundle, &format!("x{short}.tty"))?) } else { None };
    let orphans = match request.orphans {
        _ if external.is_some() => Orphans::Unmanaged,
        // The exec is killed with its container, but process 1 belongs to another one.
        Orphans::Unmanaged if init.orphans != Orphans::Unmanaged => Orphans::Released,
        requested => requested,
    };
    let plan = ExecPlan {
        runtime_root: config.runtime_root.clone(),
        runtime_id: runtime_id(&config.id).to_owned(),
        process: file("process"),
        console: console.as_ref().map(|c| c.path.clone()),
        capabilities,
        seccomp: config.seccomp.clone(),
        syncs: super::syncs::socket(bundle, config),
        cwd: request.cwd.clone(),
        console_size: if request.tty { request.console_size } else { None },
        external,
        host_program,
        orphans,
        init: init.pid,
        ids: config.users.as_ref().map(|users| users.ids),
    };
    let (streams, given) = Streams::make(request.tty, request.stdin)?;
    let outcome = file("outcome");
    let helper =
        Helper::fork(given, || run_helper(plan, &outcome)).map_err(|e| ShimError::new("start the helper of an exec", e))?;
    Ok(Pending { id: request.id.clone(), helper, streams, console, outcome, orphans })
}

/// Takes over the process after its helper has exited. `last` is true if no other helper is running.
pub(crate) fn finish(config: &ShimConfig, pending: Pending, last: bool) -> Result<ProcessSession, ShimStartError> {
    let outcome = fs::read(&pending.outcome).ok().and_then(|b| serde_json::from_slice::<ExecOutcome>(&b).ok());
    for suffix in ["process", "outcome"] {
        let _ = fs::remove_file(pending.outcome.with_extension(suffix));
    }
    if last {
        // Otherwise, another helper may still need its socket.
        sweep(&config.runtime_root.join(runtime_id(&config.id)));
    }
    match outcome {
        Some(ExecOutcome::Started(pid)) => {
            let streams = match pending.console {
                Some(console) => Streams::terminal(console.receive()?),
                None => pending.streams,
            };
            Ok(ProcessSession { orphans: pending.orphans, ..ProcessSession::new(Some(pending.id), pid, streams)? })
        }
        Some(ExecOutcome::Failed { message, reason }) => Err(ShimStartError { message, reason }),
        None => Err(ShimError("exec: the helper process ended without a result".to_owned()).into()),
    }
}

/// Removes the sockets that the runtime library leaves behind, one for each exec.
fn sweep(dir: &Path) {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        if entry.file_name().to_string_lossy().starts_with("tenant-") {
            let _ = fs::remove_file(entry.path());
        }
    }
}

/// Entry point of the helper. It joins the container and starts the process as a child of the shim. Returns the exit
/// code.
fn run_helper(plan: ExecPlan, outcome_file: &Path) -> i32 {
    let outcome = match join(plan) {
        Ok(pid) => ExecOutcome::Started(pid),
        Err(ShimStartError { message, reason }) => ExecOutcome::Failed { message, reason },
    };
    let text = serde_json::to_string(&outcome).unwrap_or_default();
    i32::from(fs::write(outcome_file, text).is_err())
}

fn join(plan: ExecPlan) -> Result<i32, ShimStartError> {
    if let Some(container) = &plan.external {
        return container.exec(&plan.process, plan.console.as_deref());
    }
    let filter = load_filter(plan.seccomp.as_deref())?;
    let directory = WorkingDirectory::new(&plan.cwd, false);
    let namespace = plan.ids.map(|ids| UserNamespace::of_process(plan.init, ids)).transpose()?;
    let workload = Workload::new(&plan.capabilities, filter, directory).sized(plan.console_size).with_orphans(plan.orphans);
    let workload = workload.reporting_syncs(super::syncs::connect(plan.syncs.as_deref())?);
    let mut builder = ContainerBuilder::new(plan.runtime_id.clone(), SyscallType::Linux)
        .with_root_path(&plan.runtime_root)
        .map_err(|e| ShimError(chain(&e)))?
        .with_executor(workload.in_namespace(namespace).of_host(plan.host_program));
    if plan.console.is_some() {
        builder = builder.with_console_socket(plan.console.clone());
    } else {
        let clone = |fd: std::os::fd::BorrowedFd<'_>| {
            fd.try_clone_to_owned().map_err(|e| ShimError::new("duplicate standard streams", e))
        };
        builder = builder
            .with_stdin(clone(rustix::stdio::stdin())?)
            .with_stdout(clone(rustix::stdio::stdout())?)
            .with_stderr(clone(rustix::stdio::stderr())?);
    }
    let (pid, _) = builder
        .as_tenant()
        .with_process(Some(plan.process))
        .with_detach(true)
        .as_sibling(true)
        .build()
        .map_err(|e| ShimStartError::of_library(&e))?;
    Ok(pid.as_raw())
}
