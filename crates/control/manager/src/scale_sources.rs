//! Reads the numbers that services follow (`skep.scale.value`), such as the length of a queue. Only the leader does so, shortly before each
//! evaluation of the load.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::StreamExt;
use futures_util::stream::iter;
use serde_json::Value;
use skep_options::scale::Source;
use skep_plan::scale::{INTERVAL, next_evaluation};
use skep_state::{ServiceTag, Store};
use skep_types::load::SourceReading;
use skep_types::object::{Service, Task, TaskState};
use skep_types::{ServiceId, Time};
use tokio::io::DuplexStream;

use crate::shared::Shared;
use crate::task_command;

/// Time limit of an attempt.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Time between the start of the attempts and the next evaluation. It leaves a second for the planner.
const AHEAD: Duration = Duration::from_secs(6);
/// The clock may be this far behind the timer. Without it, the sources would be read again at once.
const TOLERANCE: Duration = Duration::from_millis(100);
/// Max size of a response. Prometheus needs about 100 bytes for a number.
const MAX_BYTES: usize = 64 << 10;
/// Max attempts at the same time. With more sources that do not respond, some numbers are read later.
const MAX_PARALLEL: usize = 32;
/// From this number of consecutive failures on, the last number no longer counts.
const MAX_FAILURES: u32 = 3;

/// Reads the sources of numbers. The responses may be confidential, so errors must not contain any part of them.
#[async_trait]
pub trait ScaleSources: Send + Sync + 'static {
    /// Returns the document at a URL.
    ///
    /// # Errors
    /// Returns the reason.
    async fn get(&self, url: &str, max_bytes: usize) -> Result<Vec<u8>, String>;

    /// Runs a command in a container and returns its output. Each of the two connections serves the API of the container.
    ///
    /// # Errors
    /// Returns the reason.
    async fn run(&self, connections: [DuplexStream; 2], command: &str, max_bytes: usize) -> Result<Vec<u8>, String>;
}

/// A source with its number of consecutive failures.
struct KnownSource {
    source: Source,
    failures: u32,
}

impl KnownSource {
    /// Records an attempt. Returns the reading that replaces the last one, if any.
    fn record(&mut self, result: Result<f64, String>, has_number: bool, at: Time) -> Option<SourceReading> {
        self.failures = if result.is_ok() { 0 } else { self.failures.saturating_add(1) };
        let is_ignored = result.is_err() && has_number && self.failures < MAX_FAILURES;
        (!is_ignored).then(|| SourceReading { source: self.source.text().to_owned(), number: result, at })
    }
}

/// Returns the source of a service that follows a number, unless the service is stopped. Without tasks, no command can run.
fn source(store: &Store, service: &Service) -> Option<Source> {
    let has_tasks = !service.spec.mode.is_stopped();
    let is_asleep = service.scale.as_ref()?.is_asleep;
    let source = store.options(service.id).scale()?.source.clone()?;
    (has_tasks || is_asleep && matches!(source, Source::Url(_))).then_some(source)
}

pub(crate) async fn run(shared: &Arc<Shared>) {
    let mut known: BTreeMap<ServiceId, KnownSource> = BTreeMap::new();
    loop {
        let sources: BTreeMap<ServiceId, Source> = {
            let store = shared.store();
            store.services_with(ServiceTag::Scaled).filter_map(|service| Some((service.id, source(&store, service)?))).collect()
        };
        known.retain(|id, last| sources.get(id) == Some(&last.source));
        shared.loads.retain_sources(|id| known.contains_key(&id));
        for (id, source) in sources {
            known.entry(id).or_insert(KnownSource { source, failures: 0 });
        }
        let attempts: Vec<_> = known.iter().map(|(id, known)| (*id, known.source.clone(), known.failures)).collect();
        let attempts = attempts.into_iter().map(|(id, source, failures)| async move {
            let read = tokio::time::timeout(TIMEOUT, read(shared, id, &source, failures));
            (id, read.await.unwrap_or_else(|_| Err(format!("no answer within {} s", TIMEOUT.as_secs()))))
        });
        let mut answers = iter(attempts).buffer_unordered(MAX_PARALLEL);
        while let Some((id, result)) = answers.next().await {
            if let Err(error) = &result {
                tracing::debug!(service = %id, error, "autoscaling: cannot read the number of a service");
            }
            let has_number = shared.loads.readings().source(id).is_some_and(|last| last.number.is_ok());
            let reading = known.get_mut(&id).and_then(|known| known.record(result, has_number, shared.clock.now()));
            if let Some(reading) = reading {
                shared.loads.put_source(id, reading);
            }
        }
        let now = shared.clock.now();
        tokio::time::sleep(until_next(next_evaluation(now).since(now))).await;
    }
}

/// Returns the time until the sources are read for the next evaluation that has no reading yet.
fn until_next(until_evaluation: Duration) -> Duration {
    match until_evaluation.checked_sub(AHEAD) {
        Some(pause) if pause > TOLERANCE => pause,
        _ => until_evaluation + INTERVAL - AHEAD,
    }
}

/// Reads a source once. After a failure, a command runs in another task.
async fn read(shared: &Arc<Shared>, service: ServiceId, source: &Source, failures: u32) -> Result<f64, String> {
    let Some(sources) = &shared.config.scale_sources else { return Err("the leader cannot read it".to_owned()) };
    let response = match source {
        Source::Url(_) if skep_plan::recovery::is_trial(&shared.store()) => {
            return Err("this swarm is a rehearsal, which requests no URLs".to_owned());
        }
        Source::Url(url) => sources.get(url, MAX_BYTES).await?,
        Source::Command(command) => {
            let store = shared.store();
            let runs = |task: &&Arc<Task>| task.is_desired() && task.status.state == TaskState::Running;
            let mut running: Vec<&Arc<Task>> = store.tasks_of_service(service).filter(runs).collect();
            running.sort_by_key(|task| (task.slot, task.id));
            // The remainder is smaller than the length.
            let task = running.get(failures as usize % running.len().max(1)).ok_or("no task is running")?.id;
            task_command::run(shared, task, command, MAX_BYTES).await?
        }
    };
    parse(&response)
}

/// Reads a response: a number as text, or the JSON of an instant query of Prometheus.
fn parse(response: &[u8]) -> Result<f64, String> {
    let text = std::str::from_utf8(response).unwrap_or_default().trim();
    let number = match text.parse() {
        Ok(number) => number,
        Err(_) => prometheus(&serde_json::from_str(text).unwrap_or_default())?,
    };
    match number {
        number if !f64::is_finite(number) => Err("the result is not a finite number".to_owned()),
        number if number < 0.0 => Err("the number is negative".to_owned()),
        number => Ok(number),
    }
}

fn prometheus(response: &Value) -> Result<f64, String> {
    let result = &response["data"]["result"];
    let sample = match response["data"]["resultType"].as_str() {
        Some("scalar") => result,
        Some("vector") => match result.as_array().map_or(&[][..], Vec::as_slice) {
            [one] => &one["value"],
            [] => return Err("the query has no result".to_owned()),
            all => return Err(format!("the query has {} results: combine them, for example with sum(…)", all.len())),
        },
        Some("matrix") => return Err("the query returns a range: use /api/v1/query".to_owned()),
        _ => return Err("the response is neither a number nor the result of a Prometheus query".to_owned()),
    };
    sample[1].as_str().and_then(|number| number.parse().ok()).ok_or_else(|| "the query returns no number".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn vector(samples: &str) -> String {
        format!(r#"{{"status":"success","data":{{"resultType":"vector","result":[{samples}]}}}}"#)
    }

    #[test]
    fn numbers_are_read_from_text_and_from_prometheus() {
        let sample = r#"{"metric":{"job":"web"},"value":[1790000000.123,"12.5"]}"#;
        let scalar = r#"{"data":{"resultType":"scalar","result":[1790000000,"3"]}}"#;
        for (response, number) in [("480\n", 480.0), (" 1e3 ", 1000.0), (&vector(sample), 12.5), (scalar, 3.0)] {
            assert_eq!(parse(response.as_bytes()), Ok(number), "{response}");
        }
        for (response, expected) in [
            ("", "neither a number"),
            ("5 jobs", "neither a number"),
            (r#"{"length": 5}"#, "neither a number"),
            ("-1", "negative"),
            ("NaN", "not a finite number"),
            (&vector(r#"{"value":[1,"NaN"]}"#), "not a finite number"),
            (&vector(""), "no result"),
            (&vector(&[sample; 2].join(",")), "2 results: combine them, for example with sum(…)"),
            (r#"{"data":{"resultType":"matrix","result":[]}}"#, "use /api/v1/query"),
            (r#"{"data":{"resultType":"scalar","result":[1]}}"#, "returns no number"),
        ] {
            let error = parse(response.as_bytes()).expect_err(response);
            assert!(error.contains(expected), "{response}: {error}");
        }
        assert!(parse(&[0xff, b'1']).is_err());
    }

    #[test]
    fn sources_are_read_once_before_each_evaluation() {
        let millis = Duration::from_millis;
        for (until_evaluation, expected) in [(6_000, 15_000), (6_001, 15_001), (5_990, 14_990), (1, 9_001), (15_000, 9_000)] {
            assert_eq!(until_next(millis(until_evaluation)), millis(expected), "{until_evaluation}");
        }
    }

    #[test]
    fn third_failure_replaces_the_last_number() {
        let mut known = KnownSource { source: Source::Command("length".to_owned()), failures: 0 };
        let reading = |number| Some(SourceReading { source: "length".to_owned(), number, at: Time(1) });
        let failure = || Err("refused".to_owned());
        assert_eq!(known.record(failure(), false, Time(1)), reading(failure()), "there was no number yet");
        assert_eq!(known.record(Ok(5.0), false, Time(1)), reading(Ok(5.0)));
        assert_eq!(known.record(failure(), true, Time(1)), None);
        assert_eq!(known.record(failure(), true, Time(1)), None);
        assert_eq!(known.record(failure(), true, Time(1)), reading(failure()));
    }
}
