//! The last steps before a container's program runs: capability bounding set, system call filter, capabilities, execve.
//!
//! libcontainer loads no filter for execs, and the order of its steps does not permit one without `no_new_privs`. So it
//! is given no capabilities to set, and this executor does both in the right order: it drops the bounding set, loads
//! the filter while the process is still privileged, and then drops the other capabilities.

use std::collections::{HashMap, HashSet};
use std::ffi::CString;
use std::io::{IsTerminal, Write};
use std::os::unix::fs::{PermissionsExt, fchown};
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use caps::{CapSet, Capability};
use libcontainer::oci_spec::runtime::Spec;
use libcontainer::workload::{Executor, ExecutorError, ExecutorSetEnvsError, ExecutorValidationError};
use rustix::fs::FileType;
use skep_host_api::shim::Orphans;

use super::host_program::HostProgram;
use super::late::LateMounts;
use super::mapping::UserNamespace;
use super::rootfs::make_dir_inside;
use super::{foreign, inherited, init, supervisor};
use crate::seccomp::{Insn, load};

/// Restrictions of a process.
#[derive(Debug, Clone)]
pub(crate) struct Workload {
    capabilities: Rc<HashSet<Capability>>,
    filter: Option<Rc<Vec<Insn>>>,
    /// Makes a small init the first process, with the program as its child.
    init: bool,
    orphans: Orphans,
    /// Rows and columns of the terminal.
    size: Option<(u16, u16)>,
    late: Option<Rc<LateMounts>>,
    namespace: Option<Rc<UserNamespace>>,
    directory: Rc<WorkingDirectory>,
    host_program: Option<HostProgram>,
    /// The shim, if it takes part in the calls that sync whole file systems.
    syncs: Option<Rc<UnixDatagram>>,
}

/// Directory in which the program starts. The program's own process enters it, because the runtime library does not say which
/// directory is missing.
#[derive(Debug, Clone)]
pub(crate) struct WorkingDirectory {
    path: String,
    /// Creates a missing directory.
    is_created: bool,
}

impl WorkingDirectory {
    /// Creates the description. An empty path means the root directory.
    pub(crate) fn new(path: &str, is_created: bool) -> Self {
        Self { path: if path.is_empty() { "/" } else { path }.to_owned(), is_created }
    }

    /// Changes to the directory. The error has runc's text.
    fn enter(&self) -> Result<(), String> {
        let Self { path, is_created } = self;
        let failed = |reason: &str| format!("chdir to cwd ({path:?}) set in config.json failed: {reason}");
        let mut entered = nix::unistd::chdir(path.as_str());
        if *is_created && entered == Err(nix::errno::Errno::ENOENT) {
            // The image's part of the path exists, so the directory is in a volume.
            make_dir_inside(Path::new("/"), path).map_err(|e| failed(&e.0))?;
            entered = nix::unistd::chdir(path.as_str());
        }
        entered.map_err(|e| failed(&e.desc().to_lowercase()))?;
        // A link in /proc to a descriptor of this process would lead out of the container.
        match nix::unistd::getcwd() {
            Ok(directory) if directory.is_absolute() => Ok(()),
            _ => Err(failed("the directory is outside of the container")),
        }
    }
}

impl Workload {
    pub(crate) fn new(capabilities: &[String], filter: Option<Vec<Insn>>, directory: WorkingDirectory) -> Self {
        let capabilities = capabilities.iter().filter_map(|c| c.parse().ok()).collect();
        Self {
            capabilities: Rc::new(capabilities),
            filter: filter.map(Rc::new),
            init: false,
            orphans: Orphans::Unmanaged,
            size: None,
            late: None,
            namespace: None,
            directory: Rc::new(directory),
            host_program: None,
            syncs: None,
        }
    }

    pub(crate) fn under_init(self, init: bool) -> Self {
        Self { init, ..self }
    }

    pub(super) fn with_orphans(self, orphans: Orphans) -> Self {
        Self { orphans, ..self }
    }

    /// Sets the size of the terminal on standard input.
    pub(crate) fn sized(self, size: Option<(u16, u16)>) -> Self {
        Self { size, ..self }
    }

    /// Attaches the last mounts when the container is complete otherwise.
    pub(super) fn with_mounts(self, late: LateMounts) -> Self {
        Self { late: Some(Rc::new(late)), ..self }
    }

    /// Runs the process in a user namespace.
    pub(super) fn in_namespace(self, namespace: Option<UserNamespace>) -> Self {
        Self { namespace: namespace.map(Rc::new), ..self }
    }

    /// Runs this file of the host instead of searching for the program.
    pub(super) fn of_host(self, host_program: Option<HostProgram>) -> Self {
        Self { host_program, ..self }
    }

    pub(super) fn reporting_syncs(self, shim: Option<UnixDatagram>) -> Self {
        Self { syncs: shim.map(Rc::new), ..self }
    }

    /// True for the first process of a container, false for an exec.
    fn is_first(&self) -> bool {
        self.late.is_some()
    }

    fn program(&self, spec: &Spec) -> Result<(PathBuf, Vec<String>), String> {
        let process = spec.process().as_ref().ok_or("no process in the configuration")?;
        let args = process.args().clone().unwrap_or_default();
        let name = args.first().filter(|n| !n.is_empty()).ok_or("exec: \"\": executable file not found in $PATH")?;
        let file = match &self.host_program {
            Some(program) => program.inside()?,
            None => find(name, search_path(process.env().iter().flatten().map(String::as_str)))?,
        };
        Ok((file, args))
    }

    /// Does the last work that needs the privileges of the host, and gives them up if the container has a user namespace.
    fn complete(&self, spec: &Spec) -> Result<(), String> {
        if let Some(late) = &self.late {
            let _owner = self.namespace.as_ref().map(|namespace| namespace.own_files()).transpose().map_err(|e| e.0)?;
            late.attach()?;
        }
        let process = spec.process().as_ref().ok_or("no process in the configuration")?;
        match &self.namespace {
            Some(namespace) => namespace.enter(process.user(), self.is_first()),
            None => give_streams(process.user().uid()).map_err(|e| format!("change the owner of the standard streams: {e}")),
        }
    }

    /// Confines an init or a supervisor. They never call `execve`, which would close the descriptors, apply the AppArmor profile, and
    /// take the capabilities from users other than root.
    fn confine_parent(&self, spec: &Spec) -> Result<(), String> {
        init::close_descriptors();
        if let Some(profile) = spec.process().as_ref().and_then(|process| process.apparmor_profile().as_ref()) {
            crate::apparmor::change_profile(profile).map_err(|e| format!("apply the AppArmor profile {profile}: {e}"))?;
        }
        let is_root = rustix::process::geteuid().is_root();
        self.confine()?;
        if is_root { Ok(()) } else { caps::clear(None, CapSet::Permitted).map_err(|e| format!("clear capabilities: {e}")) }
    }

    fn confine(&self) -> Result<(), String> {
        for cap in caps::all() {
            if !self.capabilities.contains(&cap) && caps::has_cap(None, CapSet::Bounding, cap).unwrap_or(false) {
                caps::drop(None, CapSet::Bounding, cap).map_err(|e| format!("drop {cap} from the bounding set: {e}"))?;
            }
        }
        if let Some(filter) = &self.filter {
            load(filter).map_err(|e| format!("load the seccomp filter: {e}"))?;
        }
        let none = HashSet::new();
        // Kernels without ambient capabilities have nothing to clear.
        let _ = caps::clear(None, CapSet::Ambient);
        caps::set(None, CapSet::Inheritable, &none).map_err(|e| format!("clear inheritable capabilities: {e}"))?;
        let held = caps::read(None, CapSet::Permitted).map_err(|e| format!("read capabilities: {e}"))?;
        let keep: HashSet<Capability> = self.capabilities.intersection(&held).copied().collect();
        caps::set(None, CapSet::Effective, &keep).map_err(|e| format!("set effective capabilities: {e}"))?;
        caps::set(None, CapSet::Permitted, &keep).map_err(|e| format!("set permitted capabilities: {e}"))
    }
}

/// Gives the pipes or the terminal of this process to a user of the host. Otherwise the program could not open `/dev/stdout`.
pub(super) fn give_streams(owner: u32) -> std::io::Result<()> {
    for stream in [rustix::stdio::stdin(), rustix::stdio::stdout(), rustix::stdio::stderr()] {
        let file = rustix::fs::fstat(stream)?;
        if file.st_uid != owner && (FileType::from_raw_mode(file.st_mode) == FileType::Fifo || stream.is_terminal()) {
            fchown(stream, Some(owner), None)?;
        }
    }
    Ok(())
}

/// Ends the first process with an error in the container's log. After the start, the library passes on no error.
fn exit_with(error: &str) -> ! {
    let _ = writeln!(std::io::stderr(), "{error}");
    init::exit(init::LOST)
}

/// Finds the program like a shell. The errors have Docker's texts, from which clients derive the exit codes 126 and
/// 127.
pub(super) fn find(name: &str, path: &str) -> Result<PathBuf, String> {
    let runnable = |p: &Path| p.metadata().is_ok_and(|m| m.is_file() && m.permissions().mode() & 0o111 != 0);
    if name.contains('/') {
        let file = Path::new(name);
        return match file.metadata() {
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => {
                Err(format!("exec: \"{name}\": stat {name}: no such file or directory"))
            }
            Ok(m) if m.is_dir() => Err(format!("exec: \"{name}\": is a directory: permission denied")),
            _ if runnable(file) => Ok(file.to_owned()),
            _ => Err(format!("exec: \"{name}\": permission denied")),
        };
    }
    path.split(':')
        .map(|dir| Path::new(if dir.is_empty() { "." } else { dir }).join(name))
        .find(|p| runnable(p))
        .ok_or_else(|| format!("exec: \"{name}\": executable file not found in $PATH"))
}

/// Returns the directories in which a process with this environment finds programs.
pub(super) fn search_path<'a>(mut env: impl Iterator<Item = &'a str>) -> &'a str {
    env.find_map(|e| e.strip_prefix("PATH=")).unwrap_or("/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin")
}

impl Executor for Workload {
    fn exec(&self, spec: &Spec) -> Result<(), ExecutorError> {
        self.directory.enter().map_err(ExecutorError::Other)?;
        let (file, args) = self.program(spec).map_err(ExecutorError::Other)?;
        if let Some((rows, columns)) = self.size {
            let size = rustix::termios::Winsize { ws_row: rows, ws_col: columns, ws_xpixel: 0, ws_ypixel: 0 };
            // The program runs even if the size cannot be set.
            let _ = rustix::termios::tcsetwinsize(rustix::stdio::stdin(), size);
        }
        if let Some(shim) = &self.syncs {
            // The kernel permits only one listener, and a daemon in a sandbox may have inherited one.
            let trapped =
                super::syncs::trap(shim).or_else(|e| if e.raw_os_error() == Some(libc::EBUSY) { Ok(()) } else { Err(e) });
            trapped.map_err(|e| ExecutorError::Other(format!("load the filter for sync calls: {e}")))?;
        }
        if self.orphans != Orphans::Unmanaged {
            supervisor::begin(self.orphans, || self.confine_parent(spec)).and_then(|()| self.confine())
        } else if self.init {
            self.confine_parent(spec).and_then(|()| init::become_parent())
        } else {
            self.confine()
        }
        .map_err(ExecutorError::Other)?;
        inherited::reset_signals();
        let text = |s: &str| CString::new(s).map_err(|_| ExecutorError::Other("an argument holds a zero byte".to_owned()));
        let path = text(&file.to_string_lossy())?;
        let argv = args.iter().map(|a| text(a)).collect::<Result<Vec<_>, _>>()?;
        let variables = spec.process().as_ref().and_then(|process| process.env().as_ref()).into_iter().flatten();
        let env = variables.map(|variable| text(variable)).collect::<Result<Vec<_>, _>>()?;
        let Err(e) = nix::unistd::execve(&path, &argv, &env);
        let advice = foreign::advice(&file, e).map(|advice| format!(": {advice}")).unwrap_or_default();
        let text = format!("exec {}: {e}{advice}", file.display());
        if self.is_first() {
            exit_with(&text);
        }
        Err(ExecutorError::Other(text))
    }

    /// Does nothing, because `exec` passes all variables at once, in the order of the configuration. Setting one after the other takes
    /// time in proportion to the square of their number.
    fn setup_envs(&self, _: HashMap<String, String>) -> Result<(), ExecutorSetEnvsError> {
        Ok(())
    }

    fn validate(&self, spec: &Spec) -> Result<(), ExecutorValidationError> {
        // The library calls this as the last step of creating a container. The mounts may contain the working directory, to which the
        // path of the program may be relative.
        let checked = self.complete(spec).and_then(|()| self.directory.enter()).and_then(|()| self.program(spec));
        checked.map(drop).map_err(ExecutorValidationError::ArgValidationError)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::{CommandExt, ExitStatusExt};
    use std::process::Command;

    #[test]
    #[allow(unsafe_code)]
    fn programs_inherit_no_ignored_signal() {
        let mut shell = Command::new("sh");
        // SAFETY: these calls are permitted between `fork` and `execve`.
        unsafe {
            shell.pre_exec(|| {
                libc::signal(libc::SIGUSR1, libc::SIG_IGN);
                super::inherited::reset_signals();
                Ok(())
            });
        }
        assert_eq!(shell.args(["-c", "kill -USR1 $$"]).status().expect("a shell").signal(), Some(libc::SIGUSR1));
    }
}
