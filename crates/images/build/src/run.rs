//! Runs the steps of a graph: each starts when its inputs are ready.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::PermissionsExt;
use std::sync::{Arc, Mutex};

use futures_util::future::{BoxFuture, try_join_all};
use skep_dockerfile::{BuildStep, FileSource, RunStep, StepWork};
use skep_engine_api::StepEnd;
use skep_host_api::reach::FileSelection;
use skep_image::ImageLayer;
use skep_types::sync::lock;
use tokio::sync::{OnceCell, mpsc, oneshot, watch};

use crate::builder::BuildPlan;
use crate::client::BuildClient;
use crate::contexts::selection;
use crate::copy::{CopySources, selected};
use crate::export::BaseConfig;
use crate::images::resolve;
use crate::key::KeyBuilder;
use crate::order::BuildFailure;
use crate::program::{Prepared, ProgramInputs, SourceName, sources};
use crate::report::{Reporter, StepReport};
use crate::scratch::Scratch;
use crate::shared::BuilderState;
use crate::workshop::{CopyJob, LocalImage, ReadTree, SelectionDigest, WriteTarget, exact};

/// Pieces of a program's output that wait for the client.
const OUTPUT: usize = 64;

/// Digests of the files that a step uses.
pub(crate) type SourceDigests = Vec<Vec<u8>>;

/// Files that a step provides.
#[derive(Debug, Clone, Default)]
pub(crate) struct StepFiles {
    /// Layers, bottom first.
    pub(crate) layers: Vec<ImageLayer>,
    /// The image at the bottom.
    pub(crate) below: Arc<BaseConfig>,
}

impl StepFiles {
    fn of_image(image: &LocalImage) -> Self {
        let below = Arc::new(BaseConfig::new(&image.config, image.layers.len()));
        Self { layers: image.layers.clone(), below }
    }

    fn with(&self, layer: ImageLayer) -> Self {
        let mut files = self.clone();
        files.layers.push(layer);
        files
    }
}

/// A running build.
pub(crate) struct Runner<'a> {
    pub(crate) shared: &'a Arc<BuilderState>,
    pub(crate) plan: &'a BuildPlan,
    pub(crate) client: &'a Arc<dyn BuildClient>,
    pub(crate) reporter: &'a Reporter,
    results: Vec<watch::Sender<Option<StepFiles>>>,
    /// Digests of the files that steps use, by context.
    digests: Mutex<BTreeMap<String, Arc<OnceCell<ContextDigests>>>>,
}

/// Digests of files in a context, by selection.
type ContextDigests = BTreeMap<Vec<FileSelection>, SelectionDigest>;

/// Returns the files of a context whose digests the steps need.
fn lists(steps: &[BuildStep], context: &str) -> Vec<Vec<FileSelection>> {
    let of_context = |from: &FileSource| matches!(from, FileSource::Context(name) if name == context);
    let of_step = |step: &BuildStep| match &step.work {
        StepWork::Copy(copy) => selected(copy).into_iter().filter(|(from, _)| of_context(from)).map(|(_, list)| list).collect(),
        StepWork::Run(run) => {
            let files = sources(run).into_iter().filter(|(from, _, counts)| *counts && of_context(from));
            files.map(|(_, path, _)| vec![exact(path)]).collect()
        }
        _ => Vec::new(),
    };
    steps.iter().flat_map(of_step).collect::<BTreeSet<_>>().into_iter().collect()
}

impl<'a> Runner<'a> {
    pub(crate) fn new(
        shared: &'a Arc<BuilderState>,
        plan: &'a BuildPlan,
        client: &'a Arc<dyn BuildClient>,
        reporter: &'a Reporter,
    ) -> Self {
        let results = plan.graph.steps.iter().map(|_| watch::Sender::new(None)).collect();
        Self { shared, plan, client, reporter, results, digests: Mutex::default() }
    }

    /// Runs all steps and returns their files. The first failure cancels the other steps.
    pub(crate) fn run(&self) -> BoxFuture<'_, Result<Vec<StepFiles>, BuildFailure>> {
        Box::pin(try_join_all((0..self.results.len()).map(|at| self.step(at))))
    }

    /// Waits for the files of a step.
    async fn files(&self, at: usize) -> Result<StepFiles, BuildFailure> {
        let missing = || BuildFailure::new(format!("step {at} does not exist"));
        let mut result = self.results.get(at).ok_or_else(missing)?.subscribe();
        // The sender exists as long as this value.
        let files = result.wait_for(Option::is_some).await.ok().and_then(|files| files.clone());
        files.ok_or_else(missing)
    }

    async fn step(&self, at: usize) -> Result<StepFiles, BuildFailure> {
        let step = &self.plan.graph.steps[at];
        let files = match &step.work {
            StepWork::Scratch => Ok(StepFiles::default()),
            StepWork::Image(base) => self.image(at, step, base).await,
            StepWork::Build(id) => self.build(id).await,
            StepWork::Run(_) | StepWork::Copy(_) | StepWork::Directory { .. } => Box::pin(self.change(at, step)).await,
        };
        let files = files.map_err(|e| e.at(step.lines))?;
        self.results[at].send_replace(Some(files.clone()));
        Ok(files)
    }

    async fn image(
        &self,
        at: usize,
        step: &BuildStep,
        base: &skep_dockerfile::BaseReference,
    ) -> Result<StepFiles, BuildFailure> {
        let resolved;
        let image = match self.plan.images.get(base) {
            Some(image) => image,
            // Only its files are used, so planning did not need it.
            None => {
                resolved = resolve(self.shared, self.client, self.reporter, base, self.plan.pull).await?;
                &resolved
            }
        };
        self.plan.provenance.record_image(&base.reference, image);
        let files = StepFiles::of_image(image);
        let mut key = KeyBuilder::new(b"image");
        key.layers(&files.layers);
        self.start(at, step, &key).await.end(true, Ok(files)).await
    }

    /// Returns the files of another build. Its steps are usually in the cache.
    async fn build(&self, id: &str) -> Result<StepFiles, BuildFailure> {
        let plan = self.plan.builds.get(id).ok_or_else(|| BuildFailure::new(format!("the build {id} has ended")))?;
        let all = Runner::new(self.shared, plan, &plan.contexts.client, self.reporter).run().await?;
        let layers = plan.result(&all).layers;
        Ok(StepFiles { below: Arc::new(BaseConfig { config: plan.configuration(&all), layers: layers.len() }), layers })
    }

    async fn start(&self, at: usize, step: &BuildStep, key: &KeyBuilder) -> StepReport {
        let first = self.plan.first;
        let inputs = step.inputs.iter().map(|input| first + input).collect();
        StepReport::start(self.reporter, first + at, key, &step.name, inputs).await
    }

    /// Returns the files of a context or of another step.
    pub(crate) async fn tree(&self, from: &FileSource) -> Result<ReadTree, BuildFailure> {
        match from {
            FileSource::Step(at) => Ok(ReadTree::Layers(self.files(*at).await?.layers)),
            FileSource::Context(name) => {
                let selection = selection(&self.plan.graph, name, &self.plan.ignored);
                self.plan.contexts.fetch(self.shared, self.reporter, name, selection).await.map(ReadTree::Directory)
            }
        }
    }

    /// Returns a digest of files. Those of a context are computed together for all steps, which takes one process instead of many.
    pub(crate) async fn digest(&self, from: &FileSource, selections: Vec<FileSelection>) -> SelectionDigest {
        let name = match (from, self.tree(from).await?) {
            (FileSource::Context(name), _) => name,
            (_, ReadTree::Layers(layers)) => return self.shared.fingerprint(layers, selections).await,
            (_, ReadTree::Directory(_)) => return Err(BuildFailure::new("a step has a directory instead of layers")),
        };
        let cell = {
            // The map is consistent even after a panic.
            let mut digests = lock(&self.digests);
            Arc::clone(digests.entry(name.clone()).or_default())
        };
        let compute = async {
            let lists = lists(&self.plan.graph.steps, name);
            let found = self.shared.fingerprints(&self.tree(from).await?, &lists).await?;
            Ok::<_, BuildFailure>(lists.into_iter().zip(found).collect())
        };
        let missing = || Err(BuildFailure::new("the digest of a context's files is missing"));
        cell.get_or_try_init(|| compute).await?.get(&selections).cloned().unwrap_or_else(missing)
    }

    /// Runs a step that adds a layer, unless the cache has the result.
    async fn change(&self, at: usize, step: &BuildStep) -> Result<StepFiles, BuildFailure> {
        let inputs = async {
            for input in &step.inputs {
                self.files(*input).await?;
            }
            Ok::<_, BuildFailure>(())
        };
        // The digests of files in a context do not depend on earlier steps, so those of all steps are computed at the same time.
        let ((work, digests), ()) = tokio::try_join!(self.prepare(step), inputs)?;
        let below = match step.inputs.first() {
            Some(input) => self.files(*input).await?,
            None => StepFiles::default(),
        };
        let mut key = KeyBuilder::new(&step.recipe);
        key.layers(&below.layers);
        digests.iter().for_each(|digest| key.add(digest));
        let hex = key.hex();
        let _turn = self.shared.turn(&hex).await;
        if !step.fresh
            && let Some(layer) = self.shared.workshop.cached(&hex).await
        {
            self.plan.caches.record(&hex, &layer);
            return self.start(at, step, &key).await.end(true, Ok(below.with(layer))).await;
        }
        let report = self.start(at, step, &key).await;
        let imported = if step.fresh { None } else { self.imported(&hex, &report).await };
        let is_cached = imported.is_some();
        let made = async {
            let layer = match imported {
                Some(layer) => layer,
                None => {
                    report.running().await;
                    self.make(step, work, &below, &report).await?
                }
            };
            if let Err(e) = self.shared.workshop.remember(&hex, &step.name, &layer).await {
                tracing::warn!(step = %step.name, error = %e, "the result of a build step is not in the cache");
            }
            self.plan.caches.record(&hex, &layer);
            Ok(below.with(layer))
        };
        let made = made.await;
        report.end(is_cached, made).await
    }

    /// Gets the files that a step uses, and their digests for its key.
    async fn prepare<'s>(&self, step: &'s BuildStep) -> Result<(Ready<'s>, SourceDigests), BuildFailure> {
        let mut digests = SourceDigests::new();
        let ready = match &step.work {
            StepWork::Copy(copy) => Ready::Copy(copy, CopySources::collect(self, copy, &mut digests).await?),
            StepWork::Run(run) => {
                let mut trees = BTreeMap::new();
                for (from, path, counts) in sources(run) {
                    let tree = self.tree(from).await?;
                    if counts {
                        digests.push(self.digest(from, vec![exact(path)]).await?.into_bytes());
                    }
                    trees.insert(SourceName::from(from), tree);
                }
                Ready::Run(run, trees)
            }
            StepWork::Directory { path, owner } => Ready::Directory(path, owner),
            StepWork::Image(_) | StepWork::Build(_) | StepWork::Scratch => {
                return Err(BuildFailure::new("this step does not change files"));
            }
        };
        Ok((ready, digests))
    }

    async fn make(
        &self,
        step: &BuildStep,
        work: Ready<'_>,
        below: &StepFiles,
        report: &StepReport,
    ) -> Result<ImageLayer, BuildFailure> {
        let scratch = self.shared.scratches.make()?;
        let target = WriteTarget::Layer { below: below.layers.clone(), dir: scratch.path().to_owned() };
        match work {
            Ready::Run(run, trees) => return self.program(step, run, &trees, below, scratch, report).await,
            Ready::Copy(copy, sources) => {
                let sources = sources.download(self, report).await?;
                let _slot = self.shared.slots.acquire().await;
                let job = CopyJob {
                    sources: sources.trees,
                    target: copy.target.clone(),
                    owner: copy.owner.clone(),
                    mode: copy.mode.clone(),
                };
                self.shared.workshop.copy(job, target, scratch.sub("sources")?).await?;
            }
            Ready::Directory(path, owner) => self.shared.workshop.make_dir(path, owner, target).await?,
        }
        self.keep(scratch).await
    }

    /// Turns the files that a step has written into a layer. This is completed even if the build is cancelled meanwhile.
    async fn keep(&self, scratch: Scratch) -> Result<ImageLayer, BuildFailure> {
        let workshop = Arc::clone(&self.shared.workshop);
        let kept = tokio::spawn(async move {
            let layer = workshop.keep(scratch.path().join("upper")).await;
            drop(scratch);
            layer
        });
        kept.await.unwrap_or_else(|e| Err(BuildFailure::new(format!("keep a layer: {e}"))))
    }

    async fn program(
        &self,
        step: &BuildStep,
        run: &RunStep,
        trees: &BTreeMap<SourceName, ReadTree>,
        below: &StepFiles,
        scratch: Scratch,
        report: &StepReport,
    ) -> Result<ImageLayer, BuildFailure> {
        let settings = &self.plan.settings;
        let surroundings = ProgramInputs { shared: self.shared, client: self.client, scratch: &scratch, settings, trees };
        let Prepared { program, trees, caches, agents } = surroundings.prepare(step, run, below.layers.clone()).await?;
        let _slot = self.shared.slots.acquire().await;
        let (sender, mut output) = mpsc::channel(OUTPUT);
        // Dropped with this future, which cancels the program.
        let (_alive, cancelled) = oneshot::channel();
        let (workshop, running) = (Arc::clone(&self.shared.workshop), self.shared.count());
        let ended = tokio::spawn(async move {
            let exit = workshop.run(program, sender, cancelled).await;
            // Until here, the program may have used all of this.
            drop((trees, caches, agents, running));
            (exit, scratch)
        });
        while let Some((stderr, data)) = output.recv().await {
            report.output(stderr, data).await;
        }
        let (exit, scratch) = ended.await.map_err(|e| BuildFailure::new(format!("run a build step: {e}")))?;
        check(run, &exit?)?;
        self.keep(scratch).await
    }
}

/// A step whose files are available.
enum Ready<'a> {
    Run(&'a RunStep, BTreeMap<SourceName, ReadTree>),
    Copy(&'a skep_dockerfile::CopyStep, CopySources),
    Directory(&'a str, &'a str),
}

/// Returns Docker's error for a program that failed.
fn check(run: &RunStep, exit: &StepEnd) -> Result<(), BuildFailure> {
    if !exit.error.is_empty() {
        return Err(BuildFailure::new(format!("could not run {:?}: {}", run.shown, exit.error)));
    }
    if exit.code == 0 {
        return Ok(());
    }
    let mut message = format!("process {:?} did not complete successfully: exit code: {}", run.shown, exit.code);
    if exit.oom {
        message.push_str(": the memory limit was reached");
    }
    Err(BuildFailure { code: Some(exit.code), ..BuildFailure::new(message) })
}

/// Name under which the text of a heredoc is stored until it is copied.
const INLINE: &str = "text";
/// Max length of a file name in bytes, as in the kernel.
const MAX_NAME: usize = 255;

/// Stores the text of a heredoc and returns the selection that copies it as `name`. The name comes from a Dockerfile or from the image
/// of another author, so it is never a path on the host.
pub(crate) fn write_inline(scratch: &Scratch, name: &str, data: &[u8]) -> Result<FileSelection, BuildFailure> {
    if matches!(name, "" | "." | "..") || name.len() > MAX_NAME || name.contains(['/', '\0']) {
        return Err(BuildFailure::invalid(format!("invalid heredoc name {name:?}: it becomes the name of a file")));
    }
    let path = scratch.sub("files")?.join(INLINE);
    let written =
        std::fs::write(&path, data).and_then(|()| std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o644)));
    written.map_err(|e| BuildFailure::new(format!("write the file {name}: {e}")))?;
    Ok(FileSelection { name: name.to_owned(), ..exact(INLINE) })
}

#[cfg(test)]
mod tests;
