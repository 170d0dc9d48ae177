//! Creates a container from its configuration: OCI bundle, standard streams, libcontainer.

use std::fs;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixListener;
use std::path::Path;

use libcontainer::container::Container;
use libcontainer::container::builder::ContainerBuilder;
use libcontainer::syscall::syscall::SyscallType;
use serde::Deserialize;
use serde_json::{Value, json};
use skep_host_api::resources::{CgroupLimits, CgroupResources, DeviceRule};
use skep_host_api::shim::{FailureReason, Orphans, ShimConfig};

use super::external::External;
use super::host_program::HostProgram;
use super::late::{LateMounts, SharedMounts};
use super::mapping::UserNamespace;
use super::session::{ProcessSession, Streams};
use super::users::ProcessIdentity;
use super::workload::{WorkingDirectory, Workload};
use super::{ShimError, ShimStartError, chain, targets, ulimits, users};
use crate::userns::FileOwner;
use crate::{bpf, cgroup, device_filter, limits, seccomp};

/// Returns the name of a container in libcontainer's state directory. It is short, because socket paths are limited to
/// 108 bytes.
pub(crate) fn runtime_id(id: &str) -> &str {
    id.get(..24).unwrap_or(id)
}

/// A created container.
pub(crate) enum Created {
    /// A container of the built-in runtime.
    Own(Box<Container>),
    /// A container of another runtime.
    Other(External),
}

/// Creates the container; its first process waits for `start`.
pub(crate) fn create(
    bundle: &Path,
    config: &ShimConfig,
    shared: SharedMounts,
    namespace: Option<UserNamespace>,
) -> Result<(Created, ProcessSession), ShimStartError> {
    let identity = users::resolve(&config.rootfs, &config.user, &config.groups)
        .map_err(|e| ShimStartError::new(FailureReason::UnknownUser, e))?;
    ulimits::check(&config.spec)?;
    let mut spec = config.spec.clone();
    set_identity(&mut spec["process"], &identity);
    targets::keep_modes(&config.rootfs, &config.lower, &mut spec);
    if let Some(runtime) = &config.runtime {
        let other = External::new(config, runtime);
        let session = other.create(bundle, config, spec, shared)?;
        return Ok((Created::Other(other), session));
    }
    let directory = std::mem::replace(&mut spec["process"]["cwd"], json!("/"));
    let cwd = directory.as_str().unwrap_or_default();
    let program =
        config.host_paths.as_ref().map(|paths| HostProgram::of(&spec["process"], &config.user, cwd, paths)).transpose()?;
    let directory = WorkingDirectory::new(cwd, program.is_none());
    let _owner = namespace.as_ref().map(|namespace| own_files(config, namespace)).transpose()?;
    let late = LateMounts::take(&config.rootfs, &mut spec, shared)?;
    // The limits are set when the first process exists; see `restrict`.
    let resources = CgroupResources::deserialize(&config.spec["linux"]["resources"])
        .map_err(|e| ShimError::new("read the limits of the container", e))?;
    spec["linux"]["resources"] = json!(CgroupResources { limits: CgroupLimits::default(), devices: resources.devices.clone() });
    let file = bundle.join("config.json");
    fs::write(&file, spec.to_string()).map_err(|e| ShimError::new(&format!("write {}", file.display()), e))?;
    let filter = load_filter(config.seccomp.as_deref())?;
    let size = if config.tty { config.console_size } else { None };
    let mut namespaces = config.spec["linux"]["namespaces"].as_array().into_iter().flatten();
    let joins_pids = namespaces.any(|namespace| namespace["type"] == "pid" && namespace["path"].is_string());
    let orphans = if joins_pids { Orphans::Killed } else { Orphans::Unmanaged };
    let mut builder = ContainerBuilder::new(runtime_id(&config.id).to_owned(), SyscallType::Linux)
        .with_root_path(&config.runtime_root)
        .map_err(|e| ShimError(chain(&e)))?
        .with_executor(
            Workload::new(&config.capabilities, filter, directory)
                .under_init(config.init)
                .with_orphans(orphans)
                .sized(size)
                .with_mounts(late)
                .of_host(program)
                .reporting_syncs(super::syncs::connect(super::syncs::socket(bundle, config).as_deref())?)
                .in_namespace(namespace),
        );
    let (streams, given) = Streams::make(config.tty, config.open_stdin)?;
    streams.widen();
    let console = if config.tty { Some(Console::listen(bundle, "console.sock")?) } else { None };
    if let Some(console) = &console {
        builder = builder.with_console_socket(Some(console.path.clone()));
    }
    if let Some([stdin, stdout, stderr]) = given {
        builder = builder.with_stdin(stdin).with_stdout(stdout).with_stderr(stderr);
    }
    let (mut container, _) = builder.as_init(bundle).with_systemd(false).with_detach(true).build().map_err(|e| {
        let error = refused(&e);
        let cause = targets::explain(&config.rootfs, &config.spec).map_or_else(String::new, |cause| format!(": {cause}"));
        ShimStartError { message: error.message + &cause, ..error }
    })?;
    let begin = |container: &Container| {
        let streams = match console {
            Some(console) => Streams::terminal(console.receive()?),
            None => streams,
        };
        // A container that was created has a first process.
        let pid = container.pid().map(|pid| pid.as_raw()).ok_or_else(|| ShimError("container has no process".to_owned()))?;
        restrict(config, &resources)?;
        ProcessSession::new(None, pid, streams).map(|session| ProcessSession { orphans, ..session })
    };
    let session = begin(&container).inspect_err(|_| {
        // Otherwise its process would wait forever. The first error is the one to report.
        let _ = container.delete(true);
    })?;
    reset_oom_score();
    Ok((Created::Own(Box::new(container)), session))
}

/// Lets the runtime library create mount targets and devices for the root of a user namespace.
fn own_files(config: &ShimConfig, namespace: &UserNamespace) -> Result<FileOwner, ShimError> {
    // The control group is created before, because its owner could change the limits.
    cgroup::create(config.spec["linux"]["cgroupsPath"].as_str().unwrap_or_default()).map_err(ShimError)?;
    namespace.own_files()
}

/// Explains why a container could not be created. On kernels that are too old, the runtime library only reports a
/// failed mount.
fn refused(error: &(dyn std::error::Error + 'static)) -> ShimStartError {
    if has_mount_setattr() {
        return ShimStartError::of_library(error);
    }
    ShimError("this kernel has no mount_setattr(2), which containers need: run Linux 5.12 or newer".to_owned()).into()
}

#[allow(unsafe_code)]
fn has_mount_setattr() -> bool {
    // SAFETY: every kernel rejects attributes of size zero, so the call neither reads nor changes anything.
    let result = unsafe { libc::syscall(libc::SYS_mount_setattr, -1, c"".as_ptr(), 0, std::ptr::null::<u8>(), 0usize) };
    result == 0 || std::io::Error::last_os_error().raw_os_error() != Some(libc::ENOSYS)
}

/// Sets the limits of a container that the runtime library does not set. The device nodes exist at this point, but the program
/// is not running yet.
fn restrict(config: &ShimConfig, resources: &CgroupResources) -> Result<(), ShimError> {
    let path = config.spec["linux"]["cgroupsPath"].as_str().unwrap_or_default();
    limits::apply(path, &CgroupLimits::default(), &resources.limits).map_err(|e| ShimError(e.to_string()))?;
    match &resources.devices {
        Some(rules) if cgroup::is_v2() => filter_devices(path, rules),
        _ => Ok(()),
    }
}

/// Restricts a container to its devices on cgroup v2, where the runtime library does not do so.
fn filter_devices(path: &str, rules: &[DeviceRule]) -> Result<(), ShimError> {
    let rules = device_filter::rules(rules).map_err(|rule| ShimError(format!("invalid device rule {}", json!(rule))))?;
    let group = cgroup::dir(path, "").ok_or_else(|| ShimError(format!("{path:?} is not a control group")))?;
    bpf::attach(&device_filter::assemble(&rules), &group).map_err(|e| ShimError::new("filter the container's devices", e))
}

pub(crate) fn load_filter(path: Option<&Path>) -> Result<Option<Vec<seccomp::Insn>>, ShimError> {
    let Some(path) = path else { return Ok(None) };
    let bytes = fs::read(path).map_err(|e| ShimError::new(&format!("read {}", path.display()), e))?;
    seccomp::from_bytes(&bytes).map(Some).ok_or_else(|| ShimError(format!("{} is not a seccomp program", path.display())))
}

/// Sets user, groups and HOME of an OCI process.
pub(crate) fn set_identity(process: &mut Value, identity: &ProcessIdentity) {
    process["user"] = json!({ "uid": identity.uid, "gid": identity.gid, "additionalGids": identity.groups });
    if let Some(env) = process["env"].as_array_mut() {
        let value = |e: &Value| e.as_str().and_then(|e| e.strip_prefix("HOME=")).map(str::len);
        if env.iter().filter_map(value).any(|length| length > 0) {
            return;
        }
        // An empty value counts as none.
        env.retain(|e| value(e).is_none());
        let home = if identity.home.is_empty() { "/" } else { &identity.home };
        env.push(Value::String(format!("HOME={home}")));
    }
}

/// Restores the shim's own OOM score. libcontainer sets the container's score for its caller, too.
fn reset_oom_score() {
    // The value is low, so that the kernel kills the container first. A failure has no other effect.
    let _ = fs::write("/proc/self/oom_score_adj", "-998");
}

/// Removes the container's state directory and its cgroups. Continues past errors.
pub(crate) fn cleanup(config: &ShimConfig) {
    cgroup::remove(config.spec["linux"]["cgroupsPath"].as_str().unwrap_or_default());
    let _ = skep_archive::remove_tree(&config.runtime_root.join(runtime_id(&config.id)));
}

/// Socket on which the container's process sends the master side of its terminal.
pub(crate) struct Console {
    listener: UnixListener,
    pub(crate) path: std::path::PathBuf,
}

impl Console {
    pub(crate) fn listen(bundle: &Path, name: &str) -> Result<Self, ShimError> {
        let path = bundle.join(name);
        let _ = fs::remove_file(&path);
        let listener = UnixListener::bind(&path).map_err(|e| ShimError::new(&format!("listen on {}", path.display()), e))?;
        Ok(Self { listener, path })
    }

    /// Receives the descriptor that the container's process has sent.
    pub(crate) fn receive(self) -> Result<OwnedFd, ShimError> {
        let fail = |e: &dyn std::fmt::Display| ShimError::new("receive the terminal", e);
        self.listener.set_nonblocking(true).map_err(|e| fail(&e))?;
        let (stream, _) = self.listener.accept().map_err(|e| fail(&e))?;
        let _ = fs::remove_file(&self.path);
        let mut bytes = [0u8; 256];
        let mut space = [std::mem::MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = rustix::net::RecvAncillaryBuffer::new(&mut space);
        let mut iov = [std::io::IoSliceMut::new(&mut bytes)];
        rustix::net::recvmsg(&stream, &mut iov, &mut control, rustix::net::RecvFlags::CMSG_CLOEXEC).map_err(|e| fail(&e))?;
        control
            .drain()
            .find_map(|m| match m {
                rustix::net::RecvAncillaryMessage::ScmRights(mut fds) => fds.next(),
                _ => None,
            })
            .ok_or_else(|| ShimError("receive the terminal: no descriptor came".to_owned()))
    }
}
