//! The running builds. The calls of one build arrive in any order and on several streams; an ID that the client generates
//! connects them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt};
use skep_build::{Gathered, PlannedBuild, Reporter};
use skep_dockerfile::Platform;
use skep_types::sync::lock;
use tokio::sync::{mpsc, watch};
use tonic::Status;

use crate::client::SessionClient;
use crate::failure::DockerfileText;
use crate::history::Recorder;
use crate::message::{CacheOptions, ReturnRequest};
use crate::policy::Policies;
use crate::status::{Updates, updates};

/// Time that the calls of a build have to arrive after the first one. Clients send them at the same time.
const MEETING: Duration = Duration::from_secs(10);
/// Max events of a build that wait for its client. The build waits when the queue is full.
const EVENTS: usize = 256;
/// Max graphs whose files a client reads in one build. Each may have a repository on the disk; clients read one or two.
const MAX_FILES: usize = 32;

/// All running builds, by ID.
#[derive(Default)]
pub(crate) struct RunningBuilds(Mutex<BTreeMap<String, Weak<SharedBuild>>>);

impl RunningBuilds {
    /// Returns a build. The first call creates it.
    pub(crate) fn get(&self, id: &str) -> Result<Arc<SharedBuild>, Status> {
        if id.is_empty() {
            return Err(Status::invalid_argument("the call names no build"));
        }
        let mut all = lock(&self.0);
        if let Some(build) = all.get(id).and_then(Weak::upgrade) {
            return Ok(build);
        }
        all.retain(|_, build| build.strong_count() > 0);
        let build = Arc::new(SharedBuild::new());
        all.insert(id.to_owned(), Arc::downgrade(&build));
        Ok(build)
    }

    /// True if a build exists, and no call has requested its progress.
    pub(crate) fn is_unread(&self, id: &str) -> bool {
        lock(&self.0).get(id).and_then(Weak::upgrade).is_some_and(|build| lock(&build.updates).is_some())
    }
}

/// The part of `Control/Solve` that the other calls need.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct OpenedBuild {
    /// ID of the client's session.
    pub(crate) session: String,
    /// Privileges that the user grants.
    pub(crate) entitlements: Vec<String>,
    /// Caches outside of this host.
    pub(crate) cache: Option<CacheOptions>,
    /// Rules about the sources of the build.
    pub(crate) policies: Policies,
}

/// A build with a plan.
#[derive(Clone)]
pub(crate) struct SolvedPlan {
    /// The build for each platform.
    pub(crate) planned: Vec<(Platform, PlannedBuild)>,
    pub(crate) client: Arc<SessionClient>,
}

/// Facts that the calls of a build wait for.
#[derive(Default)]
struct BuildState {
    opened: Option<OpenedBuild>,
    returned: Option<ReturnRequest>,
    is_ended: bool,
}

/// A build, shared by its calls.
pub(crate) struct SharedBuild {
    state: watch::Sender<BuildState>,
    plans: Mutex<Vec<SolvedPlan>>,
    /// Files that the client reads, by ID.
    files: Mutex<Vec<(String, Arc<Gathered>)>>,
    reporter: Mutex<Option<Reporter>>,
    updates: Mutex<Option<Updates>>,
    recorder: Mutex<Option<Recorder>>,
    /// The Dockerfile, once it has been read.
    pub(crate) dockerfile: DockerfileText,
}

impl SharedBuild {
    fn new() -> Self {
        let (reporter, events) = mpsc::channel(EVENTS);
        let dockerfile = DockerfileText::default();
        let recorder = Recorder::default();
        let log = recorder.clone();
        let updates =
            updates(events, dockerfile.clone()).inspect_ok(move |update| log.send_modify(|record| record.add(update)));
        Self {
            state: watch::Sender::new(BuildState::default()),
            plans: Mutex::default(),
            files: Mutex::default(),
            reporter: Mutex::new(Some(reporter)),
            updates: Mutex::new(Some(Box::pin(updates))),
            recorder: Mutex::new(Some(recorder)),
            dockerfile,
        }
    }

    /// Records the arrival of `Control/Solve`.
    pub(crate) fn open(&self, opened: OpenedBuild) -> Result<(), Status> {
        let is_new = self.state.send_if_modified(|state| {
            let is_new = state.opened.is_none() && !state.is_ended;
            if is_new {
                state.opened = Some(opened);
            }
            is_new
        });
        if is_new { Ok(()) } else { Err(Status::already_exists("a build with this ID exists")) }
    }

    /// Waits for `Control/Solve`.
    pub(crate) async fn opened(&self) -> Result<OpenedBuild, Status> {
        let mut state = self.state.subscribe();
        let found = tokio::time::timeout(MEETING, state.wait_for(|s| s.is_ended || s.opened.is_some())).await;
        match found {
            Ok(Ok(state)) if !state.is_ended => state.opened.clone(),
            _ => None,
        }
        .ok_or_else(|| Status::not_found("the build has ended, or the client did not start it"))
    }

    /// True if `Control/Solve` has ended.
    pub(crate) fn is_ended(&self) -> bool {
        self.state.borrow().is_ended
    }

    /// Records the client's decision about the result.
    pub(crate) fn return_result(&self, request: ReturnRequest) {
        self.state.send_modify(|state| state.returned = Some(request));
    }

    /// Waits for the client's decision. There is no time limit: the client sends it after the plan, and resets the call that
    /// waits if the user cancels the build.
    pub(crate) async fn returned(&self) -> ReturnRequest {
        let mut state = self.state.subscribe();
        // The sender exists as long as this build.
        let found = state.wait_for(|s| s.returned.is_some()).await;
        found.ok().and_then(|state| state.returned.clone()).unwrap_or_default()
    }

    /// Stores a plan until the build ends.
    pub(crate) fn keep(&self, plan: SolvedPlan) {
        lock(&self.plans).push(plan);
    }

    /// Returns a plan of this build.
    pub(crate) fn plan(&self, id: &str) -> Option<SolvedPlan> {
        lock(&self.plans).iter().find(|plan| plan.planned.iter().any(|(_, planned)| planned.id() == id)).cloned()
    }

    /// Stores files until the build ends, and returns their ID.
    pub(crate) fn keep_files(&self, gathered: Gathered) -> Result<String, Status> {
        let mut files = lock(&self.files);
        if files.len() >= MAX_FILES {
            return Err(Status::resource_exhausted(format!("a build can read the files of at most {MAX_FILES} graphs")));
        }
        let id = format!("files-{}", files.len());
        files.push((id.clone(), Arc::new(gathered)));
        Ok(id)
    }

    /// Returns stored files.
    pub(crate) fn files(&self, id: &str) -> Option<Arc<Gathered>> {
        lock(&self.files).iter().find(|(known, _)| known == id).map(|(_, files)| Arc::clone(files))
    }

    /// Returns the channel for progress.
    pub(crate) fn reporter(&self) -> Result<Reporter, Status> {
        lock(&self.reporter).clone().ok_or_else(|| Status::not_found("the build has ended"))
    }

    /// Returns the progress. Only one call can receive it.
    pub(crate) fn updates(&self) -> Result<Updates, Status> {
        lock(&self.updates).take().ok_or_else(|| Status::already_exists("another call receives the progress"))
    }

    /// Returns the record with the progress. Only one call can add it to the history.
    pub(crate) fn recorder(&self) -> Option<Recorder> {
        lock(&self.recorder).take()
    }

    /// Discards the progress if no call requests it, so that the build does not wait for a reader. Never returns.
    pub(crate) async fn discard_unread(&self) -> std::convert::Infallible {
        tokio::time::sleep(MEETING).await;
        if let Ok(mut unread) = self.updates() {
            while unread.next().await.is_some() {}
        }
        std::future::pending().await
    }

    /// Ends all calls that wait for the build.
    fn end(&self) {
        lock(&self.reporter).take();
        lock(&self.plans).clear();
        lock(&self.files).clear();
        self.state.send_modify(|state| state.is_ended = true);
    }
}

/// Ends a build when `Control/Solve` has ended, even if the client has reset the call.
pub(crate) struct EndOnDrop(pub(crate) Arc<SharedBuild>);

impl Drop for EndOnDrop {
    fn drop(&mut self) {
        self.0.end();
        // `Control/Status` may arrive after a build that failed immediately.
        let build = Arc::clone(&self.0);
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move {
                tokio::time::sleep(MEETING).await;
                drop(build);
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn calls_of_a_build_meet_in_any_order() {
        let builds = Arc::new(RunningBuilds::default());
        let waiting = builds.get("a").unwrap();
        let early = tokio::spawn(async move { waiting.opened().await });
        tokio::task::yield_now().await;
        let build = builds.get("a").unwrap();
        let opened = OpenedBuild { session: "s".to_owned(), ..OpenedBuild::default() };
        build.open(opened.clone()).unwrap();
        assert_eq!(early.await.unwrap().unwrap(), opened);
        assert!(build.open(opened).is_err());
    }

    #[tokio::test]
    async fn the_end_of_a_build_ends_its_other_calls() {
        let builds = RunningBuilds::default();
        let build = builds.get("a").unwrap();
        drop(EndOnDrop(Arc::clone(&build)));
        assert!(build.opened().await.is_err());
        assert!(build.reporter().is_err());
        // A late call finds the same build, and its stream ends at once.
        drop(build);
        assert!(builds.get("a").unwrap().updates().unwrap().next().await.is_none());
    }
}
