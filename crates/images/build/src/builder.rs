//! The entry point of this crate: [`Builder`].

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, OnceLock, Weak};

use futures_util::future::try_join_all;
use serde_json::Value;
use skep_dockerfile::{
    BaseImage, BaseReference, BuildRequest, Dockerfile, Epoch, Fresh, Graph, Ignore, ListedInstruction, NamedContext, StepWork,
    Warning, parse,
};
use skep_engine_api::{BuildEngine, BuildProgress, CacheFilter, CacheRecord, EventPublisher, ImageRules};
use skep_image::{ImageParts, ImageStore};
use skep_types::clock::now;
use skep_types::container::HostConfig;
use skep_types::sync::lock;

use crate::client::BuildClient;
use crate::collect::PruneRule;
use crate::contexts::{Contexts, time};
use crate::export::configuration;
use crate::images::{resolve, unavailable};
use crate::limits;
use crate::order::{BuildFailure, BuildResultUse, Built, Order};
use crate::outputs::{Exporter, PlatformResult};
use crate::outside::OutsideCaches;
use crate::provenance::{Provenance, attestation};
use crate::remote;
use crate::report::{Reporter, StepReport, warn};
use crate::run::{Runner, StepFiles};
use crate::scratch::Scratch;
use crate::shared::{BuilderState, PlanTime};
use crate::workshop::{LocalImage, Workshop, WriteTarget};

/// Default name of the Dockerfile.
const DOCKERFILE: &str = "Dockerfile";
/// Build argument with the time of the image.
const EPOCH: &str = "SOURCE_DATE_EPOCH";

/// Plans and runs builds. All builds of a daemon share one builder, except those of its swarm socket.
pub struct Builder {
    pub(crate) shared: Arc<BuilderState>,
    /// Plans to which other builds may refer, by ID.
    plans: Mutex<BTreeMap<String, Weak<BuildPlan>>>,
    /// Limits for all clients of this builder.
    rules: OnceLock<Arc<dyn ImageRules>>,
}

impl std::fmt::Debug for Builder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Builder")
    }
}

/// A build that is ready to run. Clones refer to the same build.
#[derive(Clone)]
pub struct PlannedBuild(Arc<BuildPlan>);

impl std::fmt::Debug for PlannedBuild {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("PlannedBuild").field(&self.0.id).finish()
    }
}

/// Everything that is known before the first step runs.
pub(crate) struct BuildPlan {
    pub(crate) id: String,
    pub(crate) graph: Graph,
    /// Base images. The host keeps them as long as this value exists.
    pub(crate) images: BTreeMap<BaseReference, LocalImage>,
    /// Other builds whose files this one uses, by ID.
    pub(crate) builds: BTreeMap<String, Arc<BuildPlan>>,
    pub(crate) contexts: Contexts,
    /// Patterns of `.dockerignore`.
    pub(crate) ignored: Ignore,
    /// Settings for the containers of the steps.
    pub(crate) settings: HostConfig,
    /// Looks for newer versions of images.
    pub(crate) pull: bool,
    /// Number of the first step in reports.
    pub(crate) first: usize,
    /// Time of an image without layers.
    pub(crate) made: PlanTime,
    pub(crate) caches: OutsideCaches,
    pub(crate) provenance: Provenance,
}

impl BuildPlan {
    /// Returns the files that become the image, from the files of all steps.
    pub(crate) fn result(&self, all: &[StepFiles]) -> StepFiles {
        all.get(self.graph.result).cloned().unwrap_or_default()
    }

    /// Returns the configuration of the image without `rootfs`. `all` are the files of all steps, or nothing before they exist.
    pub(crate) fn configuration(&self, all: &[StepFiles]) -> Value {
        let created = |step: usize| all.get(step)?.layers.last().map(|layer| layer.created);
        let mut config = configuration(&self.graph, &self.result(all).below, &created, self.made.time);
        // Without new layers, only the time can distinguish the image from the one in the cache.
        if self.made.is_renewed && self.graph.epoch.is_none() && self.graph.history.iter().all(|entry| entry.step.is_none()) {
            config["created"] = self.made.time.rfc3339().into();
        }
        if let Some(parent) = self.parent() {
            config["parent"] = parent.into();
        }
        config
    }

    /// Returns the base image of a build without BuildKit that adds no layer. The layers do not show which of the two is the ancestor.
    fn parent(&self) -> Option<&str> {
        match &self.graph.steps.get(self.graph.result)?.work {
            StepWork::Image(base) if self.graph.is_classic() => self.images.get(base).map(|image| image.base.id.as_str()),
            _ => None,
        }
    }
}

impl PlannedBuild {
    /// Returns the ID by which other builds refer to the files of this one ([`NamedContext::Build`]). It is valid as long as a
    /// clone of this value exists.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.0.id
    }

    /// Returns what other builds need to know about the image, for [`NamedContext::Build`].
    #[must_use]
    pub fn image(&self) -> BaseImage {
        let graph = &self.0.graph;
        BaseImage { id: self.0.id.clone(), platform: graph.platform.clone(), config: graph.config.clone() }
    }

    /// Returns the number of steps that clients count, such as `[build 2/5] RUN make`.
    #[must_use]
    pub fn steps(&self) -> usize {
        self.0.graph.steps.iter().filter(|step| step.name.starts_with('[')).count()
    }

    /// Returns all instructions with the numbers of their steps in reports, for clients without BuildKit.
    #[must_use]
    pub fn listing(&self) -> Vec<ListedInstruction> {
        let number = |listed: &ListedInstruction| ListedInstruction {
            step: listed.step.map(|step| self.0.first + step),
            ..listed.clone()
        };
        self.0.graph.listing.iter().map(number).collect()
    }

    /// Returns the base image that a step provides, by the number of the step in reports.
    #[must_use]
    pub fn base_of(&self, step: usize) -> Option<&str> {
        let step = self.0.graph.steps.get(step.checked_sub(self.0.first)?)?;
        let StepWork::Image(base) = &step.work else { return None };
        self.0.images.get(base).map(|image| image.base.id.as_str())
    }

    /// True if an earlier build had the same base images and instructions, and this one may use the cache.
    #[must_use]
    pub fn is_repeated(&self) -> bool {
        self.0.made.is_repeated
    }

    /// Returns the build arguments of a client without BuildKit that no instruction declares.
    #[must_use]
    pub fn unused_args(&self) -> &[String] {
        &self.0.graph.unused_args
    }

    /// Returns the configuration that the image will have, as JSON. It has neither layers nor times yet.
    #[must_use]
    pub fn config(&self) -> Vec<u8> {
        self.0.configuration(&[]).to_string().into_bytes()
    }
}

impl Builder {
    /// Creates the builder for the images and containers of a host. `root` is a directory for its files; files that a killed
    /// daemon has left there are removed. `rules` remove old results; `None` chooses them by the size of the disk.
    ///
    /// # Errors
    /// The directory cannot be used.
    pub fn new(
        store: Arc<ImageStore>,
        engine: Arc<dyn BuildEngine>,
        events: Arc<dyn EventPublisher>,
        root: PathBuf,
        rules: Option<Vec<PruneRule>>,
    ) -> std::io::Result<Self> {
        let workshop = Arc::new(Workshop { store, engine, events });
        Ok(Self {
            shared: Arc::new(BuilderState::open(workshop, root, rules)?),
            plans: Mutex::default(),
            rules: OnceLock::new(),
        })
    }

    /// Creates an empty directory for the files of a client.
    ///
    /// # Errors
    /// The disk reports an error.
    pub fn scratch(&self) -> Result<Scratch, BuildFailure> {
        self.shared.scratches.make()
    }

    /// Applies `rules` to all builds. Must be called before the first build.
    pub fn restrict(&self, rules: Arc<dyn ImageRules>) {
        self.rules.get_or_init(|| rules);
    }

    fn check_order(&self, order: &Order) -> Result<(), BuildFailure> {
        let Some(rules) = self.rules.get() else { return Ok(()) };
        let mut settings = crate::limits::settings(&order.limits)?;
        let check =
            |settings: &HostConfig| rules.check_build(settings).map_err(|refusal| BuildFailure::invalid(refusal.message));
        check(&settings)?;
        // Single steps can have this network instead.
        settings.network_mode =
            if order.request.allows_host_network { "host".to_owned() } else { order.request.network.clone() };
        check(&settings)
    }

    /// Reads the Dockerfile, looks up or pulls the base images, and determines the steps. Runs nothing.
    ///
    /// # Errors
    /// The Dockerfile is missing or invalid, or a base image is not available.
    pub async fn plan(
        &self,
        order: Order,
        client: Arc<dyn BuildClient>,
        reporter: Reporter,
    ) -> Result<PlannedBuild, BuildFailure> {
        self.check_order(&order)?;
        let contexts = Contexts::of(&order, Arc::clone(&client));
        let Order { dockerfile_context, dockerfile, mut request, pull, limits, mut caches, provenance, .. } = order;
        let started = now();
        let settings = limits::settings(&limits)?;
        let (text, ignored) = self.load(&contexts, (&dockerfile_context, &dockerfile), &reporter).await?;
        request.ignored = ignored.clone();
        let path = if dockerfile.is_empty() { DOCKERFILE.to_owned() } else { dockerfile };
        let dockerfile = parse(&text)?;
        let provenance = Provenance::new(provenance, (path, text), started);
        if let Some(source) = dockerfile.epoch(&request)? {
            let time = self.epoch(source, &contexts, &reporter).await?;
            request.args.insert(EPOCH.to_owned(), Some(time.map(|seconds| seconds.to_string()).unwrap_or_default()));
        }
        let (graph, images) = self.graph(&dockerfile, &request, &client, &reporter, pull).await?;
        for Warning { rule, description, url, message, lines } in graph.warnings.iter().cloned() {
            let message = format!("{rule}: {message}");
            // The client may no longer be interested.
            let _ = reporter.send(BuildProgress::Warning { message, lines: Some(lines), description, url }).await;
        }
        for message in std::mem::take(&mut caches.warnings) {
            warn(&reporter, message).await;
        }
        let caches = OutsideCaches::new(caches);
        let id = random_id()?;
        let builds = self.builds(&request)?;
        let first = self.shared.numbers.take(graph.steps.len());
        let made = self.shared.first_time(
            &graph,
            now(),
            request.is_classic && matches!(request.fresh, Fresh::All) && !graph.history.is_empty(),
        );
        let plan = Arc::new(BuildPlan {
            id,
            graph,
            images,
            builds,
            contexts,
            ignored,
            settings,
            pull,
            first,
            made,
            caches,
            provenance,
        });
        let mut plans = self.plans();
        plans.retain(|_, plan| plan.strong_count() > 0);
        plans.insert(plan.id.clone(), Arc::downgrade(&plan));
        Ok(PlannedBuild(plan))
    }

    /// Reads a Dockerfile, given by its context and path, and the patterns of the files that are excluded from the build.
    pub(crate) async fn load(
        &self,
        contexts: &Contexts,
        (context, path): (&str, &str),
        reporter: &Reporter,
    ) -> Result<(Vec<u8>, Ignore), BuildFailure> {
        let source = DockerfileLocation { shared: &self.shared, contexts, context, reporter };
        let name = "[internal] load build definition from Dockerfile";
        let report = StepReport::internal(reporter, &self.shared.numbers, name).await;
        let read = source.read(path).await;
        report.end(false, read).await
    }

    fn plans(&self) -> std::sync::MutexGuard<'_, BTreeMap<String, Weak<BuildPlan>>> {
        // The map is consistent even after a panic.
        lock(&self.plans)
    }

    /// Returns the other builds to which a request refers.
    fn builds(&self, request: &BuildRequest) -> Result<BTreeMap<String, Arc<BuildPlan>>, BuildFailure> {
        let plans = self.plans();
        let ids = request.contexts.values().filter_map(|context| match context {
            NamedContext::Build { id, .. } => Some(id),
            _ => None,
        });
        let find = |id: &String| {
            let found = plans.get(id).and_then(Weak::upgrade);
            found.map(|plan| (id.clone(), plan)).ok_or_else(|| BuildFailure::invalid(format!("the build {id} does not exist")))
        };
        ids.map(find).collect()
    }

    /// Returns the time of a source in seconds since 1970.
    async fn epoch(&self, source: Epoch, contexts: &Contexts, reporter: &Reporter) -> Result<Option<i64>, BuildFailure> {
        match source {
            Epoch::Context => contexts.time(&self.shared, reporter).await,
            Epoch::Timeless => Ok(None),
            Epoch::Address(url) => {
                let name = format!("[internal] resolve {EPOCH} of {url}");
                let report = StepReport::internal(reporter, &self.shared.numbers, &name).await;
                let found = async {
                    let fetched = remote::context(&self.shared, &contexts.client, &report, &url, false).await?;
                    time(&fetched).await
                };
                let found = found.await;
                report.end(false, found).await
            }
        }
    }

    /// Determines the steps. Instructions of base images for later builds (`ONBUILD`) may need more images.
    async fn graph(
        &self,
        dockerfile: &Dockerfile,
        request: &BuildRequest,
        client: &Arc<dyn BuildClient>,
        reporter: &Reporter,
        pull: bool,
    ) -> Result<(Graph, BTreeMap<BaseReference, LocalImage>), BuildFailure> {
        let (mut images, mut known) = (BTreeMap::new(), BTreeMap::new());
        loop {
            let needed = dockerfile.bases(request, &known)?;
            if needed.is_empty() {
                break;
            }
            let found = needed.into_iter().map(|needed| async move {
                let image = resolve(&self.shared, client, reporter, &needed.base, pull).await;
                match image {
                    Ok(image) => Ok((needed.base, image)),
                    Err(failure) => Err(unavailable(failure, &needed, request.is_classic)),
                }
            });
            for (base, image) in try_join_all(found).await? {
                known.insert(base.clone(), image.base.clone());
                images.insert(base, image);
            }
        }
        Ok((dockerfile.plan(request, &known)?, images))
    }

    /// Runs the steps and creates the outputs. `planned` has a build for each platform. Dropping the future cancels the build and removes what it has started.
    ///
    /// # Errors
    /// A step failed, or the output could not be created.
    pub async fn run(
        &self,
        planned: Vec<PlannedBuild>,
        outputs: Vec<BuildResultUse>,
        client: Arc<dyn BuildClient>,
        reporter: Reporter,
    ) -> Result<Built, BuildFailure> {
        let shared = &self.shared;
        let work = async {
            let mut results = try_join_all(planned.iter().map(|planned| self.result(&planned.0, &client, &reporter))).await?;
            let names = outputs.iter().flat_map(BuildResultUse::names).collect();
            let invocation = planned.first().map_or("", PlannedBuild::id);
            for result in &mut results {
                result.image.attestation = attestation(result.plan, &names, invocation, now());
            }
            Exporter { shared, client: &client, reporter: &reporter, results, bundler: OnceLock::new() }.run(outputs).await
        };
        let built = tokio::select! {
            built = work => built,
            stopped = shared.closing() => return Err(stopped),
        };
        shared.tidy();
        built
    }

    /// Runs the steps for one platform.
    async fn result<'a>(
        &self,
        plan: &'a BuildPlan,
        client: &Arc<dyn BuildClient>,
        reporter: &Reporter,
    ) -> Result<PlatformResult<'a>, BuildFailure> {
        let all = Runner::new(&self.shared, plan, client, reporter).run().await?;
        let files = plan.result(&all);
        if plan.graph.is_classic() {
            self.check_volumes(plan, &files).await?;
        }
        let mut config = plan.configuration(&all);
        plan.caches.add_inline(&mut config, &files.layers);
        Ok(PlatformResult {
            plan,
            image: ImageParts { config: config.to_string().into_bytes(), layers: files.layers, attestation: None },
        })
    }

    /// Rejects a volume on a file, with which no container could start. The directories of this trial are discarded.
    async fn check_volumes(&self, plan: &BuildPlan, files: &StepFiles) -> Result<(), BuildFailure> {
        for path in plan.graph.config.volumes.keys() {
            let scratch = self.shared.scratches.make()?;
            let target = WriteTarget::Layer { below: files.layers.clone(), dir: scratch.path().to_owned() };
            match self.shared.workshop.make_dir(path, "", target).await {
                Err(e) if e.message.ends_with("is not a directory") => {
                    return Err(BuildFailure::new(format!("cannot mount volume over existing file, file exists {path}")));
                }
                made => made?,
            }
        }
        Ok(())
    }

    /// Cancels all builds, and waits a few seconds for their programs to end. For the end of the daemon.
    pub async fn close(&self) {
        self.shared.close().await;
    }

    /// Returns the records of the cache, most recently used first.
    ///
    /// # Errors
    /// The cache cannot be read.
    pub async fn usage(&self) -> Result<Vec<CacheRecord>, BuildFailure> {
        Ok(self.shared.records().await)
    }

    /// Removes records from the cache, and returns them.
    ///
    /// # Errors
    /// A record cannot be removed.
    pub async fn prune(&self, prune: CacheFilter) -> Result<Vec<CacheRecord>, BuildFailure> {
        let chosen = self.shared.chosen(&prune).await?;
        self.shared.remove(&chosen).await?;
        Ok(chosen)
    }
}

pub(crate) fn random_id() -> Result<String, BuildFailure> {
    let mut bytes = [0u8; 16];
    getrandom::fill(&mut bytes).map_err(|e| BuildFailure::new(format!("draw random bytes: {e}")))?;
    Ok(hex::encode(bytes))
}

/// Where the Dockerfile is.
struct DockerfileLocation<'a> {
    shared: &'a BuilderState,
    contexts: &'a Contexts,
    context: &'a str,
    reporter: &'a Reporter,
}

impl DockerfileLocation<'_> {
    async fn file(&self, context: &str, path: &str) -> Result<Option<Vec<u8>>, BuildFailure> {
        self.contexts.read(self.shared, self.reporter, context, path).await
    }

    /// Reads the Dockerfile and the patterns of the files that are excluded from the build.
    async fn read(&self, path: &str) -> Result<(Vec<u8>, Ignore), BuildFailure> {
        let path = if path.is_empty() { DOCKERFILE } else { path };
        let own = format!("{path}.dockerignore");
        // Each file is a request to the client, so they are read at the same time.
        let files = (self.file(self.context, path), self.file(self.context, &own), self.file("", ".dockerignore"));
        let (mut text, own, general) = tokio::try_join!(files.0, files.1, files.2)?;
        if text.is_none() && path == DOCKERFILE {
            // The name is also accepted in lower case.
            text = self.file(self.context, "dockerfile").await?;
        }
        if text.is_none() && self.context.is_empty() && self.contexts.is_dockerfile(self.shared, self.reporter).await? {
            text = self.file(self.context, DOCKERFILE).await?;
        }
        let missing = || BuildFailure::invalid(format!("failed to read dockerfile: open {path}: no such file or directory"));
        let text = text.ok_or_else(missing)?;
        // A file for this Dockerfile alone replaces the general one.
        let ignored = own.or(general).map(|text| Ignore::parse(&text)).transpose()?.unwrap_or_default();
        Ok((text, ignored))
    }
}
