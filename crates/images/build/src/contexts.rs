//! Files that do not come from images: the client's directories, and a remote main context. Each is fetched once in a build,
//! when the first step needs it.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use skep_dockerfile::{Graph, Ignore};
use skep_types::sync::lock;
use tokio::sync::{OnceCell, watch};

use crate::address::truth;
use crate::client::{BuildClient, ContextSelection};
use crate::gather::{Gatherer, PieceOrigin};
use crate::git::Checkout;
use crate::order::{BuildFailure, Order};
use crate::remote;
use crate::report::{Reporter, StepReport};
use crate::scratch::Scratch;
use crate::shared::BuilderState;
use crate::workshop;

/// Time between two reports on the transfer of a context.
const REPORTS: Duration = Duration::from_millis(250);

/// Build argument that keeps the folder `.git` of the main context.
const KEEP_GIT: &str = "BUILDKIT_CONTEXT_KEEP_GIT_DIR";

/// A context that is fetched at most once.
type Fetched = Arc<OnceCell<Checkout>>;

/// The contexts of one build.
pub(crate) struct Contexts {
    pub(crate) client: Arc<dyn BuildClient>,
    /// Address of the main context; empty if the client has it.
    remote: String,
    /// Keeps the folder `.git` of a remote main context.
    keep_git: bool,
    /// Contexts that consist of other sources, by name.
    sources: BTreeMap<String, PieceOrigin>,
    fetched: Mutex<BTreeMap<String, Fetched>>,
    /// Directories of the client about which its source policies have been asked. They are set if they are allowed.
    permitted: Mutex<BTreeMap<String, Arc<OnceCell<()>>>>,
}

impl Contexts {
    /// `remote` is the address of the main context, or empty if the client has it.
    pub(crate) fn new(client: Arc<dyn BuildClient>, remote: String) -> Self {
        let sources = BTreeMap::new();
        Self { client, remote, keep_git: false, sources, fetched: Mutex::default(), permitted: Mutex::default() }
    }

    /// Returns the contexts of an order.
    pub(crate) fn of(order: &Order, client: Arc<dyn BuildClient>) -> Self {
        let keep_git = order.request.args.get(KEEP_GIT).and_then(Option::as_deref).and_then(truth) == Some(true);
        Self { keep_git, sources: order.sources.clone(), ..Self::new(client, order.remote.clone()) }
    }

    pub(crate) fn is_remote(&self, context: &str) -> bool {
        (context.is_empty() && !self.remote.is_empty()) || self.sources.contains_key(context)
    }

    /// Returns the address of a remote main context, with its commit or digest, once it has been fetched.
    pub(crate) fn remote_digest(&self) -> Option<(String, String)> {
        Some((self.remote.clone(), lock(&self.fetched).get("")?.get()?.digest.clone()?))
    }

    /// Returns the time of a remote main context in seconds since 1970: that of the commit or of the last change.
    pub(crate) async fn time(&self, shared: &BuilderState, reporter: &Reporter) -> Result<Option<i64>, BuildFailure> {
        if !self.is_remote("") {
            return Ok(None);
        }
        let fetched = self.fetched(shared, reporter, "", ContextSelection::default()).await?;
        let fetched = fetched.get().ok_or_else(|| BuildFailure::new("the build context is missing"))?;
        time(fetched).await
    }

    /// True if the main context is a single file on another server, which is the Dockerfile.
    pub(crate) async fn is_dockerfile(&self, shared: &BuilderState, reporter: &Reporter) -> Result<bool, BuildFailure> {
        if self.remote.is_empty() {
            return Ok(false);
        }
        let fetched = self.fetched(shared, reporter, "", ContextSelection::default()).await?;
        Ok(fetched.get().is_some_and(|fetched| fetched.is_dockerfile))
    }

    /// Returns a file of a context, or `None` if it does not exist.
    pub(crate) async fn read(
        &self,
        shared: &BuilderState,
        reporter: &Reporter,
        context: &str,
        path: &str,
    ) -> Result<Option<Vec<u8>>, BuildFailure> {
        if !self.is_remote(context) {
            self.permit(context).await?;
            return self.client.read(context, path).await;
        }
        let files = self.fetch(shared, reporter, context, ContextSelection::default()).await?;
        workshop::read(files, path).await
    }

    /// Returns the directory with the files of a context, and fetches them if necessary.
    pub(crate) async fn fetch(
        &self,
        shared: &BuilderState,
        reporter: &Reporter,
        context: &str,
        selection: ContextSelection,
    ) -> Result<PathBuf, BuildFailure> {
        let fetched = self.fetched(shared, reporter, context, selection).await?;
        let missing = || BuildFailure::new(format!("the build context {context:?} is missing"));
        fetched.get().map(|fetched| files(&fetched.scratch)).ok_or_else(missing)
    }

    async fn fetched(
        &self,
        shared: &BuilderState,
        reporter: &Reporter,
        context: &str,
        selection: ContextSelection,
    ) -> Result<Fetched, BuildFailure> {
        let cell = {
            // The map is consistent even after a panic.
            let mut fetched = lock(&self.fetched);
            Arc::clone(fetched.entry(context.to_owned()).or_default())
        };
        let fetch = async {
            let source = self.sources.get(context);
            let is_remote = context.is_empty() && !self.remote.is_empty();
            let name = match context {
                "" if is_remote => format!("[internal] load remote build context {}", self.remote),
                name if source.is_some() => format!("[internal] load remote build context {name}"),
                "" => "[internal] load build context".to_owned(),
                name => format!("[context {name}] load from client"),
            };
            let report = StepReport::internal(reporter, &shared.numbers, &name).await;
            let fetched = if let Some(source) = source {
                let gatherer = Gatherer { shared, client: &self.client, reporter, report: &report };
                gatherer.gather(source).await.map(|scratch| Checkout::new(scratch, None))
            } else if is_remote {
                remote::context(shared, &self.client, &report, &self.remote, self.keep_git).await
            } else {
                self.receive(shared, &report, context, selection).await.map(|scratch| Checkout::new(scratch, None))
            };
            report.end(false, fetched).await
        };
        cell.get_or_try_init(|| fetch).await?;
        Ok(cell)
    }

    /// Applies the source policies to a directory of the client, once in a build.
    async fn permit(&self, context: &str) -> Result<(), BuildFailure> {
        let cell = {
            // The map is consistent even after a panic.
            let mut permitted = lock(&self.permitted);
            Arc::clone(permitted.entry(context.to_owned()).or_default())
        };
        let ask = async {
            let source = format!("local://{}", if context.is_empty() { "context" } else { context });
            let Some(other) = self.client.permit(&source).await? else { return Ok(()) };
            let text = "replacing a directory of the client is not supported";
            Err(BuildFailure::invalid(format!("the source policy replaces {source} by {other}: {text}")))
        };
        cell.get_or_try_init(|| ask).await.copied()
    }

    async fn receive(
        &self,
        shared: &BuilderState,
        report: &StepReport,
        context: &str,
        mut selection: ContextSelection,
    ) -> Result<Scratch, BuildFailure> {
        self.permit(context).await?;
        if !context.is_empty()
            && let Some(text) = self.client.read(context, ".dockerignore").await?
        {
            selection.excluded = Ignore::parse(&text)?.patterns().collect();
        }
        let scratch = shared.scratches.make()?;
        let (received, mut bytes) = watch::channel(0);
        let what = format!("transferring {}:", if context.is_empty() { "context" } else { context });
        let reporting = async {
            while bytes.changed().await.is_ok() {
                let current = *bytes.borrow_and_update();
                report.transferred(&what, current, 0).await;
                tokio::time::sleep(REPORTS).await;
            }
        };
        let files = scratch.sub("files")?;
        tokio::select! {
            done = self.client.fetch(context, &selection, &files, &received) => done?,
            // Ends only with the sender, which still exists.
            () = reporting => {}
        }
        let total = *received.borrow();
        if total > 0 {
            report.transferred(&what, total, total).await;
        }
        Ok(scratch)
    }
}

/// Returns the time of remote files. Without one from their server, the file counts that was changed last.
pub(crate) async fn time(fetched: &Checkout) -> Result<Option<i64>, BuildFailure> {
    if fetched.time.is_some() {
        return Ok(fetched.time);
    }
    let root = files(&fetched.scratch);
    let found = tokio::task::spawn_blocking(move || remote::latest(&root)).await;
    let found = found.unwrap_or_else(|e| Err(std::io::Error::other(e)));
    found.map_err(|e| BuildFailure::new(format!("read the times of a build context: {e}")))
}

/// Returns the directory with the files of a context.
pub(crate) fn files(scratch: &Scratch) -> PathBuf {
    scratch.path().join("files")
}

/// Returns the files that the steps of a build need from a context. `excluded` are the patterns of `.dockerignore`.
pub(crate) fn selection(graph: &Graph, context: &str, excluded: &Ignore) -> ContextSelection {
    // Without a path, the client sends everything.
    let followed = graph.paths(context).into_iter().flatten().collect();
    ContextSelection { included: Vec::new(), excluded: excluded.patterns().collect(), followed }
}
