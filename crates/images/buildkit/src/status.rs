//! The progress of a build in BuildKit's format.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures_util::stream;
use skep_engine_api::BuildProgress;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::Stream;
use tonic::Status;

use crate::failure::DockerfileText;
use crate::message::{LineSpan, Position, StatusResponse, Timestamp, Vertex, VertexLog, VertexStatus, VertexWarning};

/// Max number of changes in one message.
const BATCH: usize = 64;
/// Time in which changes are collected for one message. Users do not notice it, and a build whose steps are all in the cache needs
/// only a few messages, each of which costs the client more time than the step.
const PAUSE: Duration = Duration::from_millis(10);
/// Number of bytes of output after which a message is complete. Clients accept at most 4 MiB.
const BATCH_BYTES: usize = 256 << 10;

/// The progress of a build as its client receives it.
pub(crate) type Updates = Pin<Box<dyn Stream<Item = Result<StatusResponse, Status>> + Send>>;

/// Converts the events of a build until it has ended. An event waits until the client has read the earlier ones.
pub(crate) fn updates(events: mpsc::Receiver<BuildProgress>, dockerfile: DockerfileText) -> Updates {
    Box::pin(stream::unfold((events, Translator::new(dockerfile)), |(mut events, mut translator)| async move {
        let mut next = events.recv().await?;
        let mut message = StatusResponse::default();
        let (mut bytes, end) = (0, Instant::now() + PAUSE);
        for _ in 0..BATCH {
            if let BuildProgress::Output { data, .. } = &next {
                bytes += data.len();
            }
            translator.add(next, now(), &mut message);
            if bytes >= BATCH_BYTES {
                break;
            }
            // At the end of the build, there is nothing to wait for.
            match tokio::time::timeout_at(end, events.recv()).await {
                Ok(Some(event)) => next = event,
                _ => break,
            }
        }
        Some((Ok::<_, Status>(message), (events, translator)))
    }))
}

pub(crate) fn now() -> Timestamp {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Timestamp { seconds: since.as_secs().cast_signed(), nanos: since.subsec_nanos().cast_signed() }
}

/// Converts events to messages. It remembers the steps, because BuildKit repeats a whole step after each change.
struct Translator {
    dockerfile: DockerfileText,
    steps: BTreeMap<usize, Vertex>,
    /// Transfers that have not ended, by step and text.
    transfers: BTreeMap<(usize, String), VertexStatus>,
    /// Digest of the step that started last. Warnings refer to it, because clients drop those without a step.
    latest: String,
}

impl Translator {
    fn new(dockerfile: DockerfileText) -> Self {
        Self { dockerfile, steps: BTreeMap::new(), transfers: BTreeMap::new(), latest: String::new() }
    }

    /// Adds an event to a message.
    fn add(&mut self, event: BuildProgress, now: Timestamp, message: &mut StatusResponse) {
        match event {
            BuildProgress::Started { step, key, name, inputs } => {
                let inputs = inputs.iter().filter_map(|i| self.steps.get(i)).map(|s| s.digest.clone()).collect();
                let vertex = Vertex { digest: key, inputs, name, started: Some(now), ..Vertex::default() };
                self.latest.clone_from(&vertex.digest);
                message.vertexes.push(vertex.clone());
                self.steps.insert(step, vertex);
            }
            // A step without an end is shown as running.
            BuildProgress::Running { .. } => {}
            BuildProgress::Transferred { step, what, current, total } => {
                let Some(vertex) = self.steps.get(&step) else { return };
                let key = (step, what);
                let mut transfer = self.transfers.remove(&key).unwrap_or_else(|| VertexStatus {
                    id: key.1.clone(),
                    vertex: vertex.digest.clone(),
                    started: Some(now),
                    ..VertexStatus::default()
                });
                transfer.current = number(current);
                transfer.total = number(total);
                transfer.timestamp = Some(now);
                if total > 0 && current >= total {
                    transfer.completed = Some(now);
                }
                message.statuses.push(transfer.clone());
                self.transfers.insert(key, transfer);
            }
            BuildProgress::Output { step, stderr, data } => {
                let Some(vertex) = self.steps.get(&step) else { return };
                let stream = if stderr { 2 } else { 1 };
                message.logs.push(VertexLog { vertex: vertex.digest.clone(), timestamp: Some(now), stream, msg: data });
            }
            BuildProgress::Ended { step, cached, error } => {
                let Some(vertex) = self.steps.get_mut(&step) else { return };
                vertex.completed = Some(now);
                vertex.cached = cached;
                vertex.error = error;
                message.vertexes.push(vertex.clone());
                self.end_transfers(step, now, message);
            }
            BuildProgress::Warning { message: text, lines, url, .. } => message.warnings.push(self.warning(text, lines, url)),
        }
    }

    /// Completes the transfers of a step whose size was unknown.
    fn end_transfers(&mut self, step: usize, now: Timestamp, message: &mut StatusResponse) {
        self.transfers.retain(|(owner, _), transfer| {
            if *owner != step {
                return true;
            }
            if transfer.completed.is_none() {
                transfer.completed = Some(now);
                message.statuses.push(transfer.clone());
            }
            false
        });
    }

    fn warning(&self, text: String, lines: Option<(u32, u32)>, url: String) -> VertexWarning {
        let short = match lines {
            Some((line, _)) => format!("{text} (line {line})"),
            None => text,
        };
        VertexWarning {
            vertex: self.latest.clone(),
            level: 1,
            short: short.into_bytes(),
            url,
            info: lines.and_then(|_| self.dockerfile.get().cloned()),
            ranges: lines.map(range).into_iter().collect(),
        }
    }
}

/// Converts the first and last line of an instruction.
pub(crate) fn range((first, last): (u32, u32)) -> LineSpan {
    let position = |line: u32| Some(Position { line: i32::try_from(line).unwrap_or(i32::MAX) });
    LineSpan { start: position(first), end: position(last) }
}

fn number(count: u64) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn translate(translator: &mut Translator, events: Vec<BuildProgress>) -> StatusResponse {
        let mut message = StatusResponse::default();
        for event in events {
            translator.add(event, Timestamp { seconds: 7, nanos: 0 }, &mut message);
        }
        message
    }

    fn started(step: usize, inputs: &[usize]) -> BuildProgress {
        BuildProgress::Started { step, key: format!("sha256:{step}"), name: format!("step {step}"), inputs: inputs.to_vec() }
    }

    #[test]
    fn steps_refer_to_their_inputs_by_digest() {
        let mut translator = Translator::new(DockerfileText::default());
        let message = translate(&mut translator, vec![started(4, &[]), started(5, &[4, 9])]);
        assert_eq!(message.vertexes[1].inputs, ["sha256:4"]);
        let message = translate(&mut translator, vec![BuildProgress::Ended { step: 5, cached: true, error: String::new() }]);
        assert_eq!(message.vertexes[0].name, "step 5");
        assert!(message.vertexes[0].cached && message.vertexes[0].completed.is_some());
    }

    #[test]
    fn transfers_of_unknown_size_end_with_their_step() {
        let mut translator = Translator::new(DockerfileText::default());
        let moved = |current, total| BuildProgress::Transferred { step: 1, what: "context".to_owned(), current, total };
        let message = translate(&mut translator, vec![started(1, &[]), moved(10, 0)]);
        assert_eq!((message.statuses[0].current, message.statuses[0].completed), (10, None));
        let message = translate(&mut translator, vec![BuildProgress::Ended { step: 1, cached: false, error: String::new() }]);
        assert!(message.statuses[0].completed.is_some());
        assert!(translator.transfers.is_empty());
    }

    #[test]
    fn warnings_name_their_line_and_an_explanation() {
        let mut translator = Translator::new(DockerfileText::default());
        let warn = |text: &str, lines, url: &str| BuildProgress::Warning {
            message: text.to_owned(),
            lines,
            description: "",
            url: url.to_owned(),
        };
        let events = vec![warn("FromAsCasing: no", Some((2, 3)), "https://page"), warn("a: b", None, "")];
        let message = translate(&mut translator, events);
        assert_eq!(
            (message.warnings[0].short.as_slice(), message.warnings[0].url.as_str()),
            (b"FromAsCasing: no (line 2)".as_slice(), "https://page")
        );
        assert_eq!((message.warnings[1].short.as_slice(), message.warnings[1].url.as_str()), (b"a: b".as_slice(), ""));
    }

    #[test]
    fn output_of_unknown_steps_is_dropped() {
        let output = BuildProgress::Output { step: 3, stderr: false, data: b"x".to_vec() };
        assert_eq!(translate(&mut Translator::new(DockerfileText::default()), vec![output]), StatusResponse::default());
    }

    #[tokio::test(start_paused = true)]
    async fn changes_in_quick_succession_share_a_message() {
        use tokio_stream::StreamExt;
        let (reporter, events) = mpsc::channel(8);
        tokio::spawn(async move {
            for step in 1..=5 {
                reporter.send(started(step, &[])).await.unwrap();
                tokio::task::yield_now().await;
            }
        });
        let all: Vec<_> = updates(events, DockerfileText::default()).collect().await;
        assert_eq!(all.len(), 1);
        assert_eq!(all[0].as_ref().unwrap().vertexes.len(), 5);
    }

    #[tokio::test]
    async fn updates_end_when_the_build_drops_its_reporter() {
        use tokio_stream::StreamExt;
        let (reporter, events) = mpsc::channel(8);
        reporter.send(started(1, &[])).await.unwrap();
        reporter.send(started(2, &[1])).await.unwrap();
        drop(reporter);
        let all: Vec<_> = updates(events, DockerfileText::default()).collect().await;
        assert_eq!(all.len(), 1);
        assert_eq!(all[0].as_ref().unwrap().vertexes.len(), 2);
    }
}
