//! Containers and files for the steps of image builds.

use std::path::PathBuf;

use async_trait::async_trait;
use skep_host_api::reach::{ReachOutcome, ReachRequest};
use skep_host_api::shim::FilesMount;
use skep_types::container::{ContainerConfig, FileMount, HostConfig, MountPoint};
use skep_types::file::Bytes;
use tokio::sync::{mpsc, oneshot};

use crate::Result;

/// A program of an image build (`RUN`). It runs in a container of its own.
#[derive(Debug, Clone, Default)]
pub struct StepProgram {
    /// Directory for the files of the container. Afterwards, its subdirectory `upper` contains the files that the program has
    /// written.
    pub dir: PathBuf,
    /// Directories with the layers below, topmost first.
    pub lower: Vec<PathBuf>,
    /// The program with its arguments (`cmd`), its environment, working directory, user and host name.
    pub config: ContainerConfig,
    /// Network, hosts and limits.
    pub host: HostConfig,
    /// Additional mounts.
    pub mounts: Vec<MountPoint>,
    /// Sources of mounts that consist of several layers.
    pub trees: Vec<FilesMount>,
    /// Secrets, whose contents are in `contents`.
    pub files: Vec<FileMount>,
    /// Contents of the secrets. They must never be written to a disk.
    pub contents: Vec<Bytes>,
}

/// End of a program.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StepEnd {
    /// Exit code.
    pub code: i32,
    /// The kernel killed a process because of the memory limit.
    pub oom: bool,
    /// Why the program could not be started; empty if it ran.
    pub error: String,
}

/// The container engine, as image builds use it.
#[async_trait]
pub trait BuildEngine: Send + Sync + 'static {
    /// Performs an operation on the files of a build, in a process of its own. If that process refuses the operation, this is an outcome
    /// and not an error.
    async fn reach(&self, plan: ReachRequest) -> Result<ReachOutcome>;
    /// Runs a program, and sends its output with a flag for standard error. If the sender of `cancelled` is dropped, kills the
    /// program. Nothing uses the program's directory any more when this function returns.
    async fn run(
        &self,
        program: StepProgram,
        output: mpsc::Sender<(bool, Vec<u8>)>,
        cancelled: oneshot::Receiver<()>,
    ) -> Result<StepEnd>;
}
