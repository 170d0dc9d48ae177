//! The latest builds, for `docker buildx history`.
//!
//! Records are in memory, so a build waits for no disk. Each owner of images has its own server, and thus sees only its own builds.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use futures_util::stream;
use prost::Message;
use skep_types::mask::without_credentials;
use skep_types::sync::lock;
use tokio::sync::watch;
use tonic::{Code, Request, Response, Status};

use crate::ServerState;
use crate::failure::unsupported;
use crate::graph::digest;
use crate::message::{
    BlobChunk, BlobDescriptor, BlobInfo, BlobInfoResponse, BlobRequest, HistoryEvent, HistoryRecord, HistoryRequest, RpcStatus,
    SolveRequest, StatusResponse, UpdateHistoryRequest, Vertex, VertexLog, VertexWarning,
};
use crate::rpc::content_server::Content;
use crate::status::{Updates, now};

/// Max number of builds. buildx lists no more.
const MAX_RECORDS: usize = 50;
/// Bytes of output that a record keeps. It keeps the last ones, which explain a failure.
const MAX_OUTPUT: usize = 256 << 10;
/// Max steps of a record. Large Dockerfiles have about a hundred for each platform.
const MAX_STEPS: usize = 500;
/// Max options and max warnings of a record. Builds have a few dozen.
const MAX_ITEMS: usize = 128;
/// Max bytes of a name, a value or an error. With these limits, a record fits into one message of 4 MiB.
const MAX_TEXT: usize = 1 << 10;
/// Time between two messages to a client that follows a running build.
const PAUSE: Duration = Duration::from_millis(100);

fn shortened(text: &str) -> String {
    without_credentials(text).char_indices().take_while(|(at, _)| *at < MAX_TEXT).map(|(_, c)| c).collect()
}

fn shortened_map<'a>(all: impl Iterator<Item = (&'a String, &'a String)>) -> BTreeMap<String, String> {
    all.take(MAX_ITEMS).map(|(key, value)| (shortened(key), shortened(value))).collect()
}

fn count(items: impl Iterator) -> u32 {
    u32::try_from(items.count()).unwrap_or(u32::MAX)
}

/// A build with its progress.
#[derive(Default)]
pub(crate) struct BuildRecord {
    facts: HistoryRecord,
    /// The latest state of each step.
    steps: Vec<Vertex>,
    warnings: Vec<VertexWarning>,
    output: VecDeque<VertexLog>,
    output_bytes: usize,
    /// Number of pieces that were removed from the start of `output`.
    dropped: usize,
}

/// Changes a record. Clients follow a build until all of its recorders are dropped.
pub(crate) type Recorder = watch::Sender<BuildRecord>;

/// Number of pieces of output and of warnings that a client has received.
#[derive(Clone, Copy, Default)]
struct Received {
    output: usize,
    warnings: usize,
}

impl BuildRecord {
    /// Adds a message that the client of the build receives.
    pub(crate) fn add(&mut self, update: &StatusResponse) {
        for step in &update.vertexes {
            let Vertex { digest, cached, started, completed, name, error, .. } = step;
            let name = shortened(name);
            let error = shortened(error);
            let step = Vertex {
                digest: digest.clone(),
                inputs: Vec::new(),
                name,
                cached: *cached,
                started: *started,
                completed: *completed,
                error,
            };
            match self.steps.iter().rposition(|known| known.digest == step.digest) {
                Some(at) => self.steps[at] = step,
                None if self.steps.len() < MAX_STEPS => self.steps.push(step),
                None => {}
            }
        }
        for warning in update.warnings.iter().take(MAX_ITEMS - self.warnings.len()) {
            let short = shortened(&String::from_utf8_lossy(&warning.short)).into_bytes();
            self.warnings.push(VertexWarning {
                vertex: warning.vertex.clone(),
                level: warning.level,
                short,
                ..VertexWarning::default()
            });
        }
        for piece in &update.logs {
            self.output_bytes += piece.encoded_len();
            self.output.push_back(piece.clone());
        }
        while self.output_bytes > MAX_OUTPUT
            && let Some(oldest) = self.output.pop_front()
        {
            self.output_bytes -= oldest.encoded_len();
            self.dropped += 1;
        }
    }

    /// Returns all steps, and the output and warnings that a client lacks.
    fn progress(&self, received: &mut Received) -> StatusResponse {
        let logs = self.output.iter().skip(received.output.saturating_sub(self.dropped)).cloned().collect();
        let warnings = self.warnings.iter().skip(received.warnings).cloned().collect();
        *received = Received { output: self.dropped + self.output.len(), warnings: self.warnings.len() };
        StatusResponse { vertexes: self.steps.clone(), statuses: Vec::new(), logs, warnings }
    }

    /// Returns the progress in the format of BuildKit's files: each message follows its length.
    fn log_file(&self) -> Vec<u8> {
        let message = self.progress(&mut Received::default()).encode_to_vec();
        [&count(message.iter()).to_le_bytes()[..], &message].concat()
    }

    fn event(&self) -> HistoryEvent {
        let has_ended = self.facts.completed.is_some();
        let media_type = "application/vnd.buildkit.status.v0".to_owned();
        let logs = has_ended.then(|| self.log_file());
        let record = HistoryRecord {
            logs: logs.map(|file| BlobDescriptor { media_type, digest: digest(&file), size: file.len() as u64 }),
            total_steps: count(self.steps.iter()),
            cached_steps: count(self.steps.iter().filter(|step| step.cached)),
            completed_steps: count(self.steps.iter().filter(|step| step.completed.is_some())),
            warnings: count(self.warnings.iter()),
            ..self.facts.clone()
        };
        HistoryEvent { kind: has_ended.into(), record: Some(record) }
    }
}

/// The record of a running build. If it is dropped before its end, the client has cancelled the build.
pub(crate) struct OpenRecord(Recorder);

impl OpenRecord {
    pub(crate) fn end(self, result: &Result<BTreeMap<String, String>, Status>) {
        self.0.send_modify(|record| {
            record.facts.response = shortened_map(result.iter().flatten());
            let error = |e: &Status| RpcStatus { code: e.code().into(), message: shortened(e.message()), details: Vec::new() };
            record.facts.error = result.as_ref().err().map(error);
            record.facts.completed = Some(now());
        });
    }
}

impl Drop for OpenRecord {
    fn drop(&mut self) {
        self.0.send_modify(|record| {
            if record.facts.completed.is_none() {
                // buildx compares this text.
                let message = "context canceled".to_owned();
                record.facts.error = Some(RpcStatus { code: Code::Cancelled.into(), message, details: Vec::new() });
                record.facts.completed = Some(now());
            }
        });
    }
}

/// The records with their IDs, oldest first.
#[derive(Default)]
pub(crate) struct History(Mutex<VecDeque<(String, watch::Receiver<BuildRecord>)>>);

impl History {
    /// Adds a build in place of the oldest one.
    pub(crate) fn start(&self, recorder: Recorder, request: &SolveRequest) -> OpenRecord {
        let build = shortened(&request.build);
        // The attributes of caches may be credentials.
        let options = shortened_map(request.frontend_attrs.iter().filter(|(key, _)| *key != "cache-imports"));
        let facts = HistoryRecord { build: build.clone(), options, started: Some(now()), ..HistoryRecord::default() };
        recorder.send_modify(|record| record.facts = facts);
        let mut records = lock(&self.0);
        if records.len() == MAX_RECORDS {
            records.pop_front();
        }
        records.push_back((build, recorder.subscribe()));
        OpenRecord(recorder)
    }

    /// Returns the record of a build, or all records for an empty ID.
    fn select(&self, build: &str) -> Vec<watch::Receiver<BuildRecord>> {
        lock(&self.0).iter().filter(|(id, _)| build.is_empty() || id == build).map(|(_, record)| record.clone()).collect()
    }

    pub(crate) fn list(&self, request: &HistoryRequest) -> Vec<HistoryEvent> {
        let selected = self.select(&request.build);
        let listed = selected.iter().filter(|record| !request.active_only || record.borrow().facts.completed.is_none());
        listed.map(|record| record.borrow().event()).collect()
    }

    /// Returns the progress of a build from its start to its end.
    pub(crate) fn replay(&self, build: &str) -> Option<Updates> {
        let mut record = lock(&self.0).iter().rfind(|(id, _)| id == build)?.1.clone();
        record.mark_changed();
        Some(Box::pin(stream::unfold((record, Received::default()), |(mut record, mut received)| async move {
            if record.borrow().facts.completed.is_none() {
                tokio::time::sleep(PAUSE).await;
            }
            record.changed().await.ok()?;
            let update = record.borrow_and_update().progress(&mut received);
            Some((Ok::<_, Status>(update), (record, received)))
        })))
    }

    pub(crate) fn update(&self, request: &UpdateHistoryRequest) -> Result<(), Status> {
        let mut records = lock(&self.0);
        let found = records.iter().position(|(id, _)| *id == request.build);
        let at = found.ok_or_else(|| Status::not_found(format!("no such build in the history: {}", request.build)))?;
        if request.pinned {
            return Err(unsupported("pinning the record of a build"));
        }
        if request.delete {
            records.remove(at);
        }
        Ok(())
    }

    fn log_file(&self, wanted: &str) -> Result<Vec<u8>, Status> {
        let found = self.select("").iter().rev().map(|record| record.borrow().log_file()).find(|file| digest(file) == wanted);
        found.ok_or_else(|| Status::not_found(format!("no build in the history has the log {wanted}")))
    }
}

/// Serves the logs of records to `docker buildx history export`. It has no other content.
pub(crate) struct LogService(pub(crate) Arc<ServerState>);

#[async_trait]
impl Content for LogService {
    type ReadStream = tokio_stream::Once<Result<BlobChunk, Status>>;

    async fn info(&self, request: Request<BlobRequest>) -> Result<Response<BlobInfoResponse>, Status> {
        let digest = request.into_inner().digest;
        let size = self.0.history.log_file(&digest)?.len() as u64;
        Ok(Response::new(BlobInfoResponse { info: Some(BlobInfo { digest, size }) }))
    }

    async fn read(&self, request: Request<BlobRequest>) -> Result<Response<Self::ReadStream>, Status> {
        let BlobRequest { digest, offset, size } = request.into_inner();
        let length = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);
        let size = if size == 0 { usize::MAX } else { length(size) };
        let data = self.0.history.log_file(&digest)?.into_iter().skip(length(offset)).take(size).collect();
        Ok(Response::new(tokio_stream::once(Ok(BlobChunk { offset, data }))))
    }
}

#[cfg(test)]
mod tests {
    use tokio_stream::StreamExt;

    use super::*;

    fn start(history: &History, build: &str) -> (Recorder, OpenRecord) {
        let options = [("context", "https://u:p@a.test/x.git"), ("cache-imports", "token")];
        let frontend_attrs = options.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        let recorder = Recorder::default();
        let request = SolveRequest { build: build.to_owned(), frontend_attrs, ..SolveRequest::default() };
        (recorder.clone(), history.start(recorder, &request))
    }

    fn print(recorder: &Recorder, text: &str) {
        let logs = vec![VertexLog { msg: text.into(), ..VertexLog::default() }];
        recorder.send_modify(|record| record.add(&StatusResponse { logs, ..StatusResponse::default() }));
    }

    #[test]
    fn history_keeps_the_latest_builds_without_credentials() {
        let history = History::default();
        (0..=MAX_RECORDS).for_each(|number| drop(start(&history, &number.to_string())));
        let all = history.list(&HistoryRequest::default());
        let oldest = all[0].record.clone().unwrap();
        assert_eq!((all.len(), oldest.build.as_str()), (MAX_RECORDS, "1"));
        assert_eq!(Vec::from_iter(oldest.options.values()), ["https://xxxxx@a.test/x.git"]);
        assert_eq!(oldest.error.unwrap().code, i32::from(Code::Cancelled));
    }

    #[tokio::test(start_paused = true)]
    async fn logs_follow_a_running_build_and_keep_its_last_output() {
        let history = History::default();
        let (recorder, record) = start(&history, "b");
        let texts = |update: Option<Result<StatusResponse, Status>>| {
            Vec::from_iter(update.unwrap().unwrap().logs.into_iter().map(|piece| String::from_utf8(piece.msg).unwrap()))
        };
        print(&recorder, "first");
        let mut following = history.replay("b").unwrap();
        assert_eq!(texts(following.next().await), ["first"]);
        print(&recorder, "second");
        assert_eq!(texts(following.next().await), ["second"]);
        print(&recorder, &"x".repeat(MAX_OUTPUT));
        print(&recorder, "last");
        record.end(&Ok(BTreeMap::new()));
        drop(recorder);
        assert_eq!(texts(following.next().await), ["last"]);
        assert!(following.next().await.is_none());
        assert_eq!(texts(history.replay("b").unwrap().next().await), ["last"]);
    }
}
