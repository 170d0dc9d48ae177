//! Programs of image builds (`RUN`). Each runs in its own container, with the same confinement as any other. The container has
//! no record, so that clients do not see it. When a daemon starts, it ends the containers that its predecessor has left.

use std::sync::Arc;

use skep_engine_api::{StepEnd, StepProgram};
use skep_host_api::shim::{CONFIG_FILE, Exit, FailureReason, Launch, Response, ShimRequest};
use skep_types::container::ContainerInfo;
use skep_types::{logdriver, resources};
use tokio::sync::mpsc;

use super::attach::call_shim;
use super::exit::{found_exit, wait_exit};
use super::start_error::StartError;
use super::{Container, ContainerRecord};
use crate::Engine;
use crate::error::{Code, EngineError, Result, internal, invalid};
use crate::files::write_json;
use crate::oci::Namespaces;
use crate::shim_client::{Frame, ShimConnection, next_frame};

/// Returns the end of a program that could not be started.
fn not_started(message: String, reason: Option<FailureReason>) -> StepEnd {
    StepEnd { code: StartError::of_container(&message, reason).exit_code, oom: false, error: message }
}

impl Engine {
    /// Runs a program of an image build, and sends its output with a flag for standard error. If `cancelled` completes first,
    /// the program is killed. When the function returns, only the directory of the container remains.
    ///
    /// # Errors
    /// The container could not be created, or the build was cancelled.
    pub async fn run_step(
        self: &Arc<Self>,
        step: StepProgram,
        output: mpsc::Sender<(bool, Vec<u8>)>,
        cancelled: impl Future<Output = ()> + Send,
    ) -> Result<StepEnd> {
        let id = crate::random_hex::<32>()?;
        let bundle = self.config.exec_root.join("c").join(&id[..24]);
        let mut record = record(&id, &step);
        // The result of a step must not depend on the option `--init` of the daemon.
        record.info.host.init = Some(false);
        if record.info.host.cgroupns.is_empty() {
            record.info.host.cgroupns.clone_from(&self.config.defaults.cgroupns);
        }
        record.info.apparmor_profile = super::apparmor::choose(&record.info.host, &self.runtime.facts().apparmor);
        let (container, _) = Container::new(record, step.dir.clone(), bundle);
        let container = Arc::new(container);
        let ended = Box::pin(self.run_in(&container, &step, &output, cancelled)).await;
        self.kill_processes(&container).await;
        if let Err(e) = self.detach_networks(&container).await {
            tracing::warn!(container = %container.id, error = %e, "network of a build step could not be removed completely");
        }
        self.release_addresses(&container);
        let _ = skep_archive::remove_tree(&container.bundle);
        ended
    }

    async fn run_in(
        &self,
        container: &Arc<Container>,
        step: &StepProgram,
        output: &mpsc::Sender<(bool, Vec<u8>)>,
        cancelled: impl Future<Output = ()> + Send,
    ) -> Result<StepEnd> {
        let failed = |e: std::io::Error| internal("prepare the container of a build step", e);
        let [targets, empty] = ["targets", "empty"].map(|name| step.dir.join(name));
        for dir in [&targets, &empty, &container.bundle] {
            std::fs::create_dir_all(dir).map_err(failed)?;
        }
        resources::fit(&mut step.host.clone(), &self.runtime.facts().limits).map_err(invalid)?;
        let record = container.record();
        // The network of another container, if the build uses it.
        let lender = self.lender(container, &record)?;
        let sandbox = self.join_networks(container, &record).await?;
        let mut shim = self.shim_config(container, &record, sandbox.as_ref(), lender.as_ref(), &Namespaces::default())?;
        // Overlayfs needs at least one lower directory.
        shim.lower.push(empty);
        shim.trees.clone_from(&step.trees);
        shim.targets = Some(targets);
        write_json(&container.bundle.join(CONFIG_FILE), &shim, false).map_err(failed)?;
        let pid = match self.runtime.launch(&container.bundle, &step.contents).await.map_err(failed)? {
            Launch::Ready { pid } => pid,
            Launch::Failed { message, reason } => return Ok(not_started(message, Some(reason))),
        };
        let _ = container.note(|r| r.info.pid = pid);
        let mut attached = ShimConnection::open(&container.bundle).await.map_err(failed)?;
        let streams = ShimRequest::Attach { stdin: false, stdout: true, stderr: true };
        attached.call(&streams).await.map_err(failed)?;
        match call_shim(&container.bundle, &ShimRequest::Start).await.map_err(failed)? {
            Response::Failed { message, reason } => return Ok(not_started(message, reason)),
            Response::Started { .. } => {}
            other => return Err(internal("start a build step", format!("unexpected response of the shim: {other:?}"))),
        }
        tokio::select! {
            biased;
            () = cancelled => Err(EngineError::new(Code::Conflict, "the build was cancelled")),
            exit = follow(container, attached, output) => {
                Ok(StepEnd { code: exit.code, oom: exit.oom, error: String::new() })
            }
        }
    }
}

/// Returns the record from which the container is created. It is never written to disk.
fn record(id: &str, step: &StepProgram) -> ContainerRecord {
    let mut host = step.host.clone();
    logdriver::NONE.clone_into(&mut host.log_driver);
    host.auto_remove = true;
    let config = step.config.clone();
    let mut args = config.cmd.iter().cloned();
    let info = ContainerInfo {
        id: id.to_owned(),
        name: id.to_owned(),
        path: args.next().unwrap_or_default(),
        args: args.collect(),
        created: crate::now(),
        config,
        host,
        mounts: step.mounts.clone(),
        ..ContainerInfo::default()
    };
    ContainerRecord { info, lower: step.lower.clone(), files: step.files.clone(), ..ContainerRecord::default() }
}

/// Passes on the output until the program ends.
async fn follow(container: &Arc<Container>, attached: ShimConnection, output: &mpsc::Sender<(bool, Vec<u8>)>) -> Exit {
    // The shim closes the connection when either direction ends.
    let (mut read, _write) = attached.split();
    loop {
        match next_frame(&mut read).await {
            // The program continues if the build no longer needs its output.
            Ok(Frame::Output(stderr, data)) => _ = output.send((stderr, data)).await,
            Ok(Frame::Message(Response::Exited(exit))) => return exit,
            Ok(Frame::Message(_)) => {}
            Err(_) => break,
        }
    }
    // The shim has ended, or it disconnected this client because the client of the build reads nothing.
    match ShimConnection::open(&container.bundle).await {
        Ok(connection) => {
            let text = b"[output lost: the client did not read it in time]\n".to_vec();
            let _ = output.send((true, text)).await;
            wait_exit(container, connection).await
        }
        Err(_) => found_exit(container),
    }
}
