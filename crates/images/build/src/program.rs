//! Prepares the program of a `RUN` step: its mounts, its secrets and its environment.

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;

use skep_dockerfile::{BuildStep, FileSource, RunStep, StepMountKind};
use skep_engine_api::StepProgram;
use skep_host_api::shim::FilesMount;
use skep_image::ImageLayer;
use skep_types::container::{ContainerConfig, FileMount, HostConfig, MountPoint};
use skep_types::file::Bytes;

use crate::agent::AgentSocket;
use crate::caches::Held;
use crate::client::BuildClient;
use crate::limits;
use crate::order::BuildFailure;
use crate::scratch::Scratch;
use crate::shared::BuilderState;
use crate::workshop::ReadTree;

/// Variable by which programs find the SSH agent.
const SSH_AGENT: &str = "SSH_AUTH_SOCK";

/// A program with everything that must exist while it runs.
pub(crate) struct Prepared {
    pub(crate) program: StepProgram,
    /// Files below the program and in its mounts. Their layers must exist.
    pub(crate) trees: Vec<ReadTree>,
    /// Directories that the program shares with other builds.
    pub(crate) caches: Vec<Held>,
    /// Connections to the client's SSH agents.
    pub(crate) agents: Vec<AgentSocket>,
}

/// Data that the preparation needs.
pub(crate) struct ProgramInputs<'a> {
    pub(crate) shared: &'a BuilderState,
    pub(crate) client: &'a Arc<dyn BuildClient>,
    /// Directory of the step.
    pub(crate) scratch: &'a Scratch,
    /// Settings for all steps of the build.
    pub(crate) settings: &'a HostConfig,
    /// Files of contexts and other steps. They were fetched for the cache key.
    pub(crate) trees: &'a BTreeMap<SourceName, ReadTree>,
}

/// Identifies a source of files in a map.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SourceName {
    Context(String),
    Step(usize),
}

impl From<&FileSource> for SourceName {
    fn from(source: &FileSource) -> Self {
        match source {
            FileSource::Context(name) => Self::Context(name.clone()),
            FileSource::Step(step) => Self::Step(*step),
        }
    }
}

/// Returns the sources of files that a program needs. The flag is true if the files influence its result.
pub(crate) fn sources(run: &RunStep) -> Vec<(&FileSource, &str, bool)> {
    let mounts = run.mounts.iter().filter_map(|mount| match &mount.kind {
        StepMountKind::Bind { from, path, .. } => Some((from, path.as_str(), true)),
        // A cache may be empty at any time, so its first files do not count.
        StepMountKind::Cache(cache) => cache.from.as_ref().map(|(from, path)| (from, path.as_str(), false)),
        _ => None,
    });
    mounts.collect()
}

impl ProgramInputs<'_> {
    fn tree(&self, from: &FileSource) -> Result<ReadTree, BuildFailure> {
        self.trees.get(&from.into()).cloned().ok_or_else(|| BuildFailure::new("a mount refers to files that were not fetched"))
    }

    /// Takes the shared directories, in the order of their names, so that two steps never wait for each other.
    async fn caches(&self, run: &RunStep) -> Result<BTreeMap<usize, Held>, BuildFailure> {
        let mut cache_mounts: Vec<_> = run.mounts.iter().enumerate().collect();
        cache_mounts.retain(|(_, mount)| matches!(mount.kind, StepMountKind::Cache(_)));
        cache_mounts.sort_by_key(|(_, mount)| match &mount.kind {
            StepMountKind::Cache(cache) => cache.id.clone(),
            _ => String::new(),
        });
        let mut held = BTreeMap::new();
        for (at, mount) in cache_mounts {
            if let StepMountKind::Cache(cache) = &mount.kind {
                let filling = match &cache.from {
                    Some((from, path)) => Some((self.tree(from)?, path.clone())),
                    None => None,
                };
                held.insert(at, self.shared.caches.take(self.shared, cache, filling).await?);
            }
        }
        Ok(held)
    }

    /// Prepares a program. Waits for shared directories that another step uses exclusively.
    pub(crate) async fn prepare(
        &self,
        step: &BuildStep,
        run: &RunStep,
        below: Vec<ImageLayer>,
    ) -> Result<Prepared, BuildFailure> {
        let workshop = &self.shared.workshop;
        let mut program = StepProgram {
            dir: self.scratch.path().to_owned(),
            lower: workshop.lower(&below, self.scratch.path())?,
            config: ContainerConfig {
                cmd: run.args.clone(),
                env: run.env.clone(),
                working_dir: run.directory.clone(),
                user: run.user.clone(),
                hostname: run.hostname.clone(),
                ..ContainerConfig::default()
            },
            host: limits::of_step(self.settings, run),
            ..StepProgram::default()
        };
        let mut trees = vec![ReadTree::Layers(below)];
        let mut caches = self.caches(run).await?;
        let (mut held, mut agents) = (Vec::new(), Vec::new());
        let bind = |source: &Path, target: &str, rw: bool| MountPoint {
            kind: "bind".to_owned(),
            source: source.display().to_string(),
            destination: target.to_owned(),
            rw,
            ..MountPoint::default()
        };
        if let Some(script) = &run.script {
            let path = self.scratch.path().join("script");
            let written = std::fs::write(&path, script)
                .and_then(|()| std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o755)));
            written.map_err(|e| BuildFailure::new(format!("write the script of {}: {e}", step.name)))?;
            program.mounts.push(bind(&path, run.args.first().map_or("", String::as_str), false));
        }
        for (at, mount) in run.mounts.iter().enumerate() {
            match &mount.kind {
                StepMountKind::Bind { from, path, writable } => {
                    let (tree, dir) = (self.tree(from)?, self.scratch.sub(&format!("tree-{at}"))?);
                    let lower = match &tree {
                        ReadTree::Directory(path) => vec![path.clone()],
                        ReadTree::Layers(layers) => workshop.lower(layers, &dir)?,
                    };
                    program.mounts.push(bind(&dir.join(FilesMount::SOURCE), &mount.target, *writable));
                    program.trees.push(FilesMount { lower, path: path.clone(), dir });
                    trees.push(tree);
                }
                StepMountKind::Cache(cache) => {
                    if let Some(found) = caches.remove(&at) {
                        program.mounts.push(bind(&found.path, &mount.target, !cache.readonly));
                        held.push(found);
                    }
                }
                StepMountKind::Secret(secret) => {
                    let Some(value) = self.client.secret(&secret.id).await? else {
                        if secret.required {
                            return Err(BuildFailure::new(format!("secret {}: not found", secret.id)));
                        }
                        continue;
                    };
                    if let Some(name) = &secret.env {
                        let text = std::str::from_utf8(&value).map_err(|_| {
                            BuildFailure::new(format!("secret {} is not text, so it cannot become ${name}", secret.id))
                        })?;
                        program.config.env.push(format!("{name}={text}"));
                    }
                    if secret.file {
                        let (mode, uid, gid) = secret.owner;
                        program.files.push(FileMount { path: mount.target.clone(), uid, gid, mode });
                        program.contents.push(Bytes(value.into()));
                    }
                }
                StepMountKind::Ssh(ssh) => {
                    let name = format!("{SSH_AGENT}=");
                    if !program.config.env.iter().any(|variable| variable.starts_with(&name)) {
                        program.config.env.push(format!("{name}{}", mount.target));
                    }
                    if let Some(agent) = AgentSocket::open(self.client, ssh, self.scratch.sub(&format!("agent-{at}"))?).await? {
                        program.mounts.push(bind(&agent.socket, &mount.target, true));
                        agents.push(agent);
                    }
                }
                StepMountKind::Tmpfs { size } => {
                    // Programs may be built and run there.
                    let size = if *size == 0 { String::new() } else { format!(",size={size}") };
                    program.mounts.push(MountPoint {
                        kind: "tmpfs".to_owned(),
                        source: format!("exec,mode=1777{size}"),
                        destination: mount.target.clone(),
                        rw: true,
                        ..MountPoint::default()
                    });
                }
            }
        }
        Ok(Prepared { program, trees, caches: held, agents })
    }
}
