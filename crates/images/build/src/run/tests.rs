//! Runs graphs with a container engine that exists only in memory. Its programs write their arguments into the new layer.

use std::fs::File;
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use async_trait::async_trait;
use skep_dockerfile::{CacheMount, CacheSharing, CopySource, CopyStep, Graph, Ignore, SecretMount, StepMount, StepMountKind};
use skep_engine_api::{AgentConnection, BuildEngine, BuildProgress, EventPublisher, Result as ApiResult, StepProgram};
use skep_host_api::reach::{ReachOutcome, ReachRefusal, ReachRequest as ReachPlan, ReachWork, Root};
use skep_image::{ImageStore, RegistryOptions};
use skep_types::container::HostConfig;
use skep_types::host::RegistryAuth;
use tokio::sync::{Barrier, Notify, watch};

use super::*;
use crate::client::{ContextSelection, FileSink};
use crate::contexts::Contexts;
use crate::workshop::Workshop;

/// Limit for what must happen soon.
const SOON: Duration = Duration::from_secs(20);

/// A container engine in memory.
struct Host {
    /// Commands that were run, with the environment.
    ran: Mutex<Vec<String>>,
    running: AtomicUsize,
    changed: Notify,
    /// Two programs that must run at the same time meet here.
    meeting: Barrier,
    /// Number of measured directories.
    measured: AtomicUsize,
    /// Number of requests for digests of files.
    fingerprints: AtomicUsize,
}

impl Host {
    fn new() -> Self {
        let (ran, running, changed) = (Mutex::default(), AtomicUsize::new(0), Notify::new());
        let (measured, fingerprints) = Default::default();
        Self { ran, running, changed, meeting: Barrier::new(2), measured, fingerprints }
    }

    fn ran(&self) -> Vec<String> {
        std::mem::take(&mut self.ran.lock().unwrap())
    }

    /// Waits until this number of programs is running.
    async fn wait_for(&self, count: usize) {
        let wait = async {
            loop {
                let changed = self.changed.notified();
                if self.running.load(Ordering::SeqCst) == count {
                    return;
                }
                changed.await;
            }
        };
        tokio::time::timeout(SOON, wait).await.expect("the number of running programs");
    }

    fn add(&self, change: isize) {
        self.running.fetch_add(change.cast_unsigned(), Ordering::SeqCst);
        self.changed.notify_waiters();
    }
}

/// Writes a layer with one file. Equal texts give equal layers.
fn write_layer(upper: &Path, text: Option<&str>) {
    std::fs::create_dir(upper).unwrap();
    if let Some(text) = text {
        std::fs::write(upper.join("file"), text).unwrap();
        File::open(upper.join("file")).unwrap().set_modified(UNIX_EPOCH).unwrap();
    }
    File::open(upper).unwrap().set_modified(UNIX_EPOCH).unwrap();
}

#[async_trait]
impl BuildEngine for Host {
    async fn reach(&self, ReachPlan { root, work }: ReachPlan) -> ApiResult<ReachOutcome> {
        Ok(match (work, root) {
            (ReachWork::Fingerprints(lists), Root::Layer { upper, .. }) => {
                self.fingerprints.fetch_add(1, Ordering::Relaxed);
                let read = |list: &Vec<FileSelection>| std::fs::read_to_string(upper.join(&list[0].pattern));
                let read = |list| read(list).map_err(|e| (ReachRefusal::Missing, e.to_string()));
                ReachOutcome::Fingerprints(lists.iter().map(read).collect())
            }
            (ReachWork::Fingerprints(lists), _) => ReachOutcome::Fingerprints(vec![Ok(String::new()); lists.len()]),
            (ReachWork::Copy(_), root) => {
                if let Root::Stopped { upper, .. } = root {
                    write_layer(&upper, None);
                }
                self.ran.lock().unwrap().push("copy".to_owned());
                ReachOutcome::Done
            }
            (ReachWork::Size, _) => ReachOutcome::Size(self.measured.fetch_add(1, Ordering::Relaxed) as u64 + 1),
            (work, _) => panic!("no test needs {work:?}"),
        })
    }

    async fn run(
        &self,
        program: StepProgram,
        output: mpsc::Sender<(bool, Vec<u8>)>,
        cancelled: oneshot::Receiver<()>,
    ) -> ApiResult<StepEnd> {
        let command = program.config.cmd.join(" ");
        self.ran.lock().unwrap().push(format!("{command}{}", program.config.env.concat()));
        write_layer(&program.dir.join("upper"), Some(&command));
        self.add(1);
        output.send((false, command.clone().into_bytes())).await.ok();
        let code = match program.config.cmd[0].as_str() {
            "wait" => {
                cancelled.await.ok();
                137
            }
            "meet" => {
                self.meeting.wait().await;
                0
            }
            "fail" => 7,
            _ => 0,
        };
        self.add(-1);
        Ok(StepEnd { code, ..StepEnd::default() })
    }
}

impl EventPublisher for Host {
    fn emit(&self, _: &str, _: &str, _: &str, _: BTreeMap<String, String>) {}
    fn committed(&self, _: &str, _: &str, _: &str, _: &str, _: Duration) {}
}

/// A client whose context has the file `a` with this text.
struct OneFile(&'static str);

#[async_trait]
impl BuildClient for OneFile {
    async fn read(&self, _: &str, _: &str) -> Result<Option<Vec<u8>>, BuildFailure> {
        Ok(None)
    }
    async fn fetch(&self, _: &str, _: &ContextSelection, to: &Path, _: &watch::Sender<u64>) -> Result<(), BuildFailure> {
        std::fs::write(to.join("a"), self.0).map_err(|e| BuildFailure::new(e.to_string()))
    }
    async fn secret(&self, id: &str) -> Result<Option<Vec<u8>>, BuildFailure> {
        Ok((id == "known").then(|| self.0.as_bytes().to_vec()))
    }
    async fn ssh(&self, _: &str) -> Result<Option<Box<dyn AgentConnection>>, BuildFailure> {
        Ok(None)
    }
    async fn credentials(&self, _: &str) -> Result<RegistryAuth, BuildFailure> {
        Ok(RegistryAuth::default())
    }
    async fn send(&self, _: &Path, _: FileSink, _: usize) -> Result<(), BuildFailure> {
        Ok(())
    }
}

/// A builder for tests with its directory.
struct Testbed {
    host: Arc<Host>,
    store: Arc<ImageStore>,
    shared: Arc<BuilderState>,
    dir: tempfile::TempDir,
}

impl Testbed {
    fn new() -> Self {
        let (host, dir) = (Arc::new(Host::new()), tempfile::tempdir().unwrap());
        let store = ImageStore::open(dir.path(), RegistryOptions::default()).unwrap();
        let (engine, events) = (Arc::clone(&host) as _, Arc::clone(&host) as _);
        let workshop = Arc::new(Workshop { store: Arc::clone(&store), engine, events });
        let shared = Arc::new(BuilderState::open(workshop, dir.path().to_owned(), None).unwrap());
        Self { host, store, shared, dir }
    }

    /// Runs steps and returns the files in the last one's layers. `text` is the client's file and its secret.
    async fn build(&self, steps: Vec<BuildStep>, text: &'static str) -> Result<String, BuildFailure> {
        let client: Arc<dyn BuildClient> = Arc::new(OneFile(text));
        let (reporter, mut progress) = mpsc::channel::<BuildProgress>(1_000);
        tokio::spawn(async move { while progress.recv().await.is_some() {} });
        let plan = BuildPlan {
            id: "plan".to_owned(),
            graph: Graph { result: steps.len() - 1, steps, ..Graph::default() },
            images: BTreeMap::new(),
            builds: BTreeMap::new(),
            contexts: Contexts::new(Arc::clone(&client), String::new()),
            ignored: Ignore::default(),
            settings: HostConfig::default(),
            pull: false,
            first: 0,
            made: Default::default(),
            caches: Default::default(),
            provenance: Default::default(),
        };
        let all = Runner::new(&self.shared, &plan, &client, &reporter).run().await?;
        let text = |layer: &ImageLayer| std::fs::read_to_string(self.store.layer_dir(layer).join("file")).unwrap_or_default();
        Ok(plan.result(&all).layers.iter().map(text).collect::<Vec<_>>().join(", "))
    }

    /// Returns the number of directories of running steps.
    fn directories(&self) -> usize {
        std::fs::read_dir(self.dir.path().join("run")).unwrap().count()
    }
}

fn step(inputs: &[usize], work: StepWork) -> BuildStep {
    let recipe = format!("{work:?}").into_bytes();
    BuildStep { inputs: inputs.to_vec(), work, recipe, name: "[1/1] RUN".to_owned(), lines: Some((3, 4)), fresh: false }
}

fn run(inputs: &[usize], command: &str) -> BuildStep {
    run_with(inputs, command, Vec::new())
}

fn run_with(inputs: &[usize], command: &str, mounts: Vec<StepMount>) -> BuildStep {
    let args = command.split(' ').map(str::to_owned).collect();
    step(inputs, StepWork::Run(Box::new(RunStep { args, mounts, shown: command.to_owned(), ..RunStep::default() })))
}

fn copy(inputs: &[usize]) -> BuildStep {
    copy_of(inputs, "a")
}

fn copy_of(inputs: &[usize], pattern: &str) -> BuildStep {
    let sources = vec![CopySource::Files { from: FileSource::Context(String::new()), pattern: pattern.to_owned() }];
    step(inputs, StepWork::Copy(Box::new(CopyStep { sources, target: "/a".to_owned(), ..CopyStep::default() })))
}

fn cache(id: &str, sharing: CacheSharing) -> StepMount {
    let mount = CacheMount { id: id.to_owned(), from: None, sharing, readonly: false, owner: (0o755, 0, 0) };
    StepMount { target: format!("/{id}"), kind: StepMountKind::Cache(mount) }
}

#[tokio::test]
async fn second_build_runs_only_what_has_changed() {
    let bench = Testbed::new();
    let steps = |last: &str| vec![step(&[], StepWork::Scratch), run(&[0], "one"), copy(&[1]), run(&[2], last)];
    assert_eq!(bench.build(steps("two"), "x").await.unwrap(), "one, , two");
    assert_eq!(bench.host.ran(), ["one", "copy", "two"]);
    assert_eq!(bench.build(steps("two"), "x").await.unwrap(), "one, , two");
    assert_eq!(bench.host.ran(), Vec::<String>::new());
    bench.build(steps("three"), "x").await.unwrap();
    assert_eq!(bench.host.ran(), ["three"]);
    bench.build(steps("three"), "y").await.unwrap();
    // The copied layer is the same here, so the step after it is still valid.
    assert_eq!(bench.host.ran(), ["copy"]);
    let mut fresh = steps("three");
    fresh[1].fresh = true;
    bench.build(fresh, "y").await.unwrap();
    assert_eq!(bench.host.ran(), ["one"]);
}

#[test]
fn heredocs_are_never_paths_on_the_host() {
    let dir = tempfile::tempdir().unwrap();
    let scratches = crate::scratch::Scratches::open(dir.path().join("run")).unwrap();
    let outside = dir.path().join("outside");
    let long = "n".repeat(256);
    for name in [outside.to_str().unwrap(), "../../outside", "a/b", "..", ".", "", "a\0b", &long] {
        let failure = write_inline(&scratches.make().unwrap(), name, b"text").unwrap_err();
        assert!(failure.message.starts_with("invalid heredoc name"), "{}", failure.message);
        assert!(failure.invalid && !outside.exists(), "{name}");
    }
    let scratch = scratches.make().unwrap();
    let selection = write_inline(&scratch, "a [b]*", b"text").unwrap();
    assert_eq!(selection, FileSelection { name: "a [b]*".to_owned(), ..exact("text") });
    assert_eq!(std::fs::read(scratch.path().join("files/text")).unwrap(), b"text");
}

#[tokio::test]
async fn digests_of_a_context_are_computed_together() {
    let bench = Testbed::new();
    let steps = vec![copy(&[]), copy_of(&[0], "./a"), copy_of(&[1], "/missing")];
    let failure = bench.build(steps, "x").await.unwrap_err();
    assert_eq!((failure.lines, bench.host.fingerprints.load(Ordering::Relaxed)), (vec![(3, 4)], 1));
}

#[tokio::test]
async fn independent_steps_run_at_the_same_time() {
    let bench = Testbed::new();
    let steps = vec![run(&[], "meet a"), run(&[], "meet b"), run(&[0, 1], "end")];
    tokio::time::timeout(SOON, bench.build(steps, "")).await.expect("in parallel").unwrap();
}

#[tokio::test]
async fn equal_steps_of_two_builds_run_once() {
    let bench = Testbed::new();
    let (one, two) = tokio::join!(bench.build(vec![run(&[], "same")], ""), bench.build(vec![run(&[], "same")], ""));
    assert_eq!(one.unwrap(), two.unwrap());
    assert_eq!(bench.host.ran(), ["same"]);
}

#[tokio::test]
async fn failure_names_the_command_and_cancels_the_others() {
    let bench = Testbed::new();
    let steps = vec![run(&[], "wait"), run(&[], "fail now"), run(&[0, 1], "never")];
    let failure = tokio::time::timeout(SOON, bench.build(steps, "")).await.expect("the other step is cancelled").unwrap_err();
    assert_eq!(failure.message, "process \"fail now\" did not complete successfully: exit code: 7");
    assert_eq!((failure.code, failure.lines), (Some(7), vec![(3, 4)]));
    bench.host.wait_for(0).await;
}

#[tokio::test]
async fn dropped_build_ends_its_programs_and_removes_their_files() {
    let bench = Testbed::new();
    tokio::select! {
        _ = bench.build(vec![run(&[], "wait")], "") => panic!("it never ends"),
        () = bench.host.wait_for(1) => {}
    }
    bench.host.wait_for(0).await;
    let gone = async {
        while bench.directories() > 0 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(SOON, gone).await.expect("nothing is left");
    bench.shared.close().await;
}

#[tokio::test]
async fn secrets_reach_the_program_but_not_the_key() {
    let bench = Testbed::new();
    let secret = |id: &str, required| {
        let secret =
            SecretMount { id: id.to_owned(), file: true, env: Some("TOKEN".to_owned()), required, owner: (0o400, 0, 0) };
        vec![StepMount { target: "/run/secrets/x".to_owned(), kind: StepMountKind::Secret(secret) }]
    };
    bench.build(vec![run_with(&[], "use", secret("known", true))], "s3cret").await.unwrap();
    assert_eq!(bench.host.ran(), ["useTOKEN=s3cret"]);
    bench.build(vec![run_with(&[], "use", secret("known", true))], "other").await.unwrap();
    assert_eq!(bench.host.ran(), Vec::<String>::new(), "another value is no reason to run the step again");
    bench.build(vec![run_with(&[], "optional", secret("unknown", false))], "").await.unwrap();
    let failure = bench.build(vec![run_with(&[], "needs", secret("unknown", true))], "").await.unwrap_err();
    assert_eq!(failure.message, "secret unknown: not found");
}

#[tokio::test]
async fn locked_caches_are_used_by_one_step_at_a_time() {
    if !skep_testkit::has_root() {
        return;
    }
    let bench = Testbed::new();
    let both = |sharing| {
        vec![
            run_with(&[], "meet a", vec![cache("one", sharing), cache("two", sharing)]),
            run_with(&[], "meet b", vec![cache("two", sharing), cache("one", sharing)]),
        ]
    };
    bench.build(both(CacheSharing::Shared), "").await.unwrap();
    let locked = vec![
        run_with(&[], "wait a", vec![cache("one", CacheSharing::Locked)]),
        run_with(&[], "wait b", vec![cache("one", CacheSharing::Locked)]),
    ];
    tokio::select! {
        _ = bench.build(locked, "") => panic!("neither step ends"),
        () = bench.host.wait_for(1) => {}
    }
    bench.host.wait_for(0).await;
    assert_eq!(bench.host.ran().len(), 3, "the other step was still waiting");
    let records = bench.shared.caches.records(&bench.shared).await;
    assert_eq!(records.len(), 2);
    bench.shared.caches.remove(&records.iter().map(|record| record.id.clone()).collect::<Vec<_>>()).await;
    assert!(bench.shared.caches.records(&bench.shared).await.is_empty());
}

#[tokio::test]
async fn caches_are_measured_again_only_after_a_use() {
    if !skep_testkit::has_root() {
        return;
    }
    let bench = Testbed::new();
    let sizes = async || {
        let records = bench.shared.caches.records(&bench.shared).await;
        records.iter().map(|record| record.size).collect::<Vec<_>>()
    };
    bench.build(vec![run_with(&[], "first", vec![cache("one", CacheSharing::Shared)])], "").await.unwrap();
    assert_eq!((sizes().await, sizes().await), (vec![1], vec![1]));
    bench.build(vec![run_with(&[], "second", vec![cache("one", CacheSharing::Shared)])], "").await.unwrap();
    assert_eq!((sizes().await, sizes().await), (vec![2], vec![2]));
}

#[test]
fn rest_of_a_removed_cache_is_deleted_at_the_start() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path().join("caches");
    std::fs::create_dir_all(root.join("removed/data/deep")).unwrap();
    std::fs::create_dir_all(root.join("kept")).unwrap();
    std::fs::write(root.join("kept/about.json"), "{}").unwrap();
    crate::caches::Caches::open(root.clone()).unwrap();
    assert!(!root.join("removed").exists() && root.join("kept").exists());
}
