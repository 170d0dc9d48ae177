//! Containers that another OCI runtime creates, such as runc or crun (`--runtime`). The shim prepares the root file system and keeps the
//! streams, as for the built-in runtime.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use caps::{CapSet, Capability};
use rustix::fs::CWD;
use rustix::mount::{MoveMountFlags, move_mount};
use serde_json::{Value, json};
use skep_host_api::shim::{FailureReason, OciRuntime, ShimConfig};

use super::late::SharedMounts;
use super::launch::{Console, runtime_id};
use super::session::{ProcessSession, Streams};
use super::{ShimError, ShimStartError};

/// Path in which runtimes look for other programs, such as the one that they wrap.
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// A container of another runtime.
#[derive(Debug, Clone)]
pub(crate) struct External {
    runtime: OciRuntime,
    /// State directory of the runtime.
    root: PathBuf,
    id: String,
}

impl External {
    pub(crate) fn new(config: &ShimConfig, runtime: &OciRuntime) -> Self {
        Self { runtime: runtime.clone(), root: config.runtime_root.clone(), id: runtime_id(&config.id).to_owned() }
    }

    /// Runs a command of the runtime. `complete` adds the arguments, and streams other than `/dev/null`. Errors are written to `log`.
    fn run(&self, log: &Path, verb: &str, complete: impl FnOnce(&mut Command)) -> Result<(), ShimStartError> {
        let _ = fs::remove_file(log);
        let mut command = Command::new(&self.runtime.path);
        command.args(&self.runtime.args).arg("--root").arg(&self.root).arg("--log").arg(log).args([
            "--log-format",
            "json",
            verb,
        ]);
        command.env_clear().env("PATH", PATH).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        complete(&mut command);
        let name = self.runtime.path.display();
        let status = command.status().map_err(|e| ShimError::new(&format!("run the OCI runtime {name}"), e))?;
        let text = fs::read_to_string(log).unwrap_or_default();
        let _ = fs::remove_file(log);
        if status.success() {
            return Ok(());
        }
        let message = last_error(&text).unwrap_or_else(|| format!("{name} {verb} failed: {status}"));
        Err(ShimStartError { reason: FailureReason::from_text(&message), message })
    }

    /// Creates the container; its first process waits for [`External::start`].
    pub(crate) fn create(
        &self,
        bundle: &Path,
        config: &ShimConfig,
        mut spec: Value,
        shared: SharedMounts,
    ) -> Result<ProcessSession, ShimStartError> {
        attach(bundle, &mut spec, shared)?;
        spec["process"]["capabilities"] = capabilities(&config.capabilities);
        let (file, pid_file) = (bundle.join("config.json"), bundle.join("init.pid"));
        fs::write(&file, spec.to_string()).map_err(|e| ShimError::new(&format!("write {}", file.display()), e))?;
        let (streams, given) = Streams::make(config.tty, config.open_stdin)?;
        let console = if config.tty { Some(Console::listen(bundle, "console.sock")?) } else { None };
        self.run(&bundle.join("create.log"), "create", |command| {
            command.arg("--bundle").arg(bundle).arg("--pid-file").arg(&pid_file);
            if let Some(console) = &console {
                command.arg("--console-socket").arg(&console.path);
            }
            if let Some([stdin, stdout, stderr]) = given {
                command.stdin(stdin).stdout(stdout).stderr(stderr);
            }
            command.arg(&self.id);
        })?;
        let begin = || {
            let streams = match console {
                Some(console) => Streams::terminal(console.receive()?),
                None => streams,
            };
            ProcessSession::new(None, read_pid(&pid_file)?, streams)
        };
        begin().map_err(|e| {
            // Otherwise its process would wait forever. The first error is the one to report.
            self.delete(bundle);
            e.into()
        })
    }

    /// Runs the program of the container.
    pub(crate) fn start(&self, bundle: &Path) -> Result<(), ShimStartError> {
        self.run(&bundle.join("start.log"), "start", |command| {
            command.arg(&self.id);
        })
    }

    /// Sends a signal to the container. The runtime does so, because the first process may be a virtual machine.
    pub(crate) fn signal(&self, bundle: &Path, signal: i32) -> std::io::Result<()> {
        let kill = |command: &mut Command| {
            command.arg(&self.id).arg(signal.to_string());
        };
        self.run(&bundle.join("kill.log"), "kill", kill).map_err(|e| std::io::Error::other(e.message))
    }

    /// Removes what the runtime keeps of the container.
    pub(crate) fn delete(&self, bundle: &Path) {
        // The shim removes the state directory and the cgroups itself. Only hooks and virtual machines need the runtime.
        let _ = self.run(&bundle.join("delete.log"), "delete", |command| {
            command.arg("--force").arg(&self.id);
        });
    }

    /// Starts an additional process, which `process` describes, with the caller's streams or a terminal. Returns its ID.
    pub(crate) fn exec(&self, process: &Path, console: Option<&Path>) -> Result<i32, ShimStartError> {
        let pid_file = process.with_extension("pid");
        self.run(&process.with_extension("log"), "exec", |command| {
            command.arg("--process").arg(process).arg("--pid-file").arg(&pid_file).arg("--detach");
            match console {
                Some(console) => command.arg("--console-socket").arg(console),
                None => command.stdin(Stdio::inherit()).stdout(Stdio::inherit()).stderr(Stdio::inherit()),
            };
            command.arg(&self.id);
        })?;
        let pid = read_pid(&pid_file);
        let _ = fs::remove_file(&pid_file);
        Ok(pid?)
    }
}

/// Returns the capabilities of a process in the form of the OCI configuration.
pub(crate) fn capabilities(names: &[String]) -> Value {
    // Runtimes refuse those that they cannot pass on.
    let held = caps::read(None, CapSet::Permitted).unwrap_or_default();
    let is_held = |name: &&String| name.parse::<Capability>().is_ok_and(|capability| held.contains(&capability));
    let names: Vec<&String> = names.iter().filter(is_held).collect();
    json!({"bounding": names, "effective": names, "permitted": names})
}

fn read_pid(path: &Path) -> Result<i32, ShimError> {
    let text = fs::read_to_string(path).map_err(|e| ShimError::new(&format!("read {}", path.display()), e))?;
    text.trim().parse::<i32>().map_err(|e| ShimError::new(&format!("read {}", path.display()), e))
}

/// Returns the last error in the log of a runtime, which has one JSON object in each line.
fn last_error(log: &str) -> Option<String> {
    let entries = log.lines().rev().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let mut errors = entries.filter(|entry| matches!(entry["level"].as_str(), Some("error" | "fatal")));
    errors.next()?["msg"].as_str().map(str::to_owned)
}

/// Makes the mounts that the container shares with the host available as sources.
fn attach(bundle: &Path, spec: &mut Value, shared: SharedMounts) -> Result<(), ShimError> {
    let has = |mount: &Value, names: &[&str]| {
        mount["options"].as_array().into_iter().flatten().any(|option| names.iter().any(|name| option == name))
    };
    let mounts = spec["mounts"].as_array().map(Vec::as_slice).unwrap_or_default();
    // The strongest propagation of a mount must also hold for the root.
    let propagation = if mounts.iter().any(|mount| has(mount, &["shared", "rshared"])) {
        Some("shared")
    } else if mounts.iter().any(|mount| has(mount, &["slave", "rslave"])) {
        Some("rslave")
    } else {
        None
    };
    if let Some(propagation) = propagation {
        spec["linux"]["rootfsPropagation"] = json!(propagation);
    }
    for (index, (destination, tree)) in shared.into_iter().enumerate() {
        let Some(mount) =
            spec["mounts"].as_array_mut().into_iter().flatten().find(|mount| mount["destination"] == *destination)
        else {
            continue;
        };
        let source = bundle.join(format!("shared{index}"));
        let is_dir = mount["source"].as_str().is_some_and(|source| Path::new(source).is_dir());
        let made = if is_dir { fs::create_dir(&source) } else { fs::write(&source, "") };
        made.map_err(|e| ShimError::new(&format!("create {}", source.display()), e))?;
        move_mount(&tree, "", CWD, &source, MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH)
            .map_err(|e| ShimError::new(&format!("mount {}", source.display()), e))?;
        mount["source"] = json!(source);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_error_of_a_log_is_found() {
        let log = "{\"level\":\"error\",\"msg\":\"first\"}\n{\"level\":\"error\",\"msg\":\"second\"}\n{\"level\":\"info\",\"msg\":\"end\"}\nno JSON";
        assert_eq!(last_error(log).as_deref(), Some("second"));
        assert_eq!(last_error(""), None);
    }
}
