//! Holds back a new task of a deploy until it answers as well as the task that it replaces.

use std::collections::BTreeSet;
use std::time::Duration;

use skep_engine_api::TaskEngine;
use skep_types::Time;
use skep_types::answers::{Answer, BadAnswers, Patience, Probe, ProbeRequest};
use skep_types::container::ContainerInfo;
use skep_types::control::Assignment;
use tokio::time::{Instant, sleep};

use crate::listening;

/// First interval between two attempts. It grows with the wait, because each request may cause a line in a log.
const MIN_PAUSE: Duration = Duration::from_millis(20);
/// The longest such interval.
const MAX_PAUSE: Duration = Duration::from_secs(1);
/// The same before the program listens. Such an attempt sends no request.
const MAX_SILENT_PAUSE: Duration = Duration::from_millis(100);
/// Time for an answer. Servers that listen first answer when they have loaded their application.
const ANSWER_LIMIT: Duration = Duration::from_secs(10);
/// Time for which an old port may stay closed while others are open. After it, the new version is assumed not to have that port.
const PORT_LIMIT: Duration = Duration::from_secs(5);

/// Waits until a started task can get requests. Returns the reason if it must not get any.
pub(crate) async fn wait(engine: &dyn TaskEngine, info: &ContainerInfo, assignment: &Assignment) -> Result<(), String> {
    let verdict = match &assignment.probe {
        Some(probe) => judge(engine, &info.id, probe).await,
        None => Verdict::Unknown,
    };
    let trial = match verdict {
        Verdict::Fails(cause) => return Err(cause),
        Verdict::Answers => None,
        Verdict::Unknown => assignment.trial,
    };
    if info.health.is_none() {
        listening::wait(info.pid, listening::targets(&assignment.ports), assignment.is_server, trial).await;
    }
    Ok(())
}

/// Returns the reason as soon as a task gives errors in the place of one that has stopped. Its health check may need minutes to fail.
pub(crate) async fn early_failure(engine: &dyn TaskEngine, container: &str, assignment: &Assignment) -> String {
    if let Some(probe) = assignment.probe.as_deref().filter(|probe| probe.interrupts) {
        // The health check limits the time for the start.
        let probe = Probe { patience: Patience { start: Duration::MAX, ..probe.patience }, ..probe.clone() };
        if let Verdict::Fails(cause) = judge(engine, container, &probe).await {
            return cause;
        }
    }
    std::future::pending().await
}

/// The result of a probe.
#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    /// The task answers.
    Answers,
    /// Answers cannot show whether the task works.
    Unknown,
    /// The task does not work, for this reason.
    Fails(String),
}

/// Repeats the requests that the old task has answered.
async fn judge(engine: &dyn TaskEngine, container: &str, probe: &Probe) -> Verdict {
    let expected = || probe.before.iter().filter(|(_, answer)| answer.is_good());
    let ports: BTreeSet<u16> = expected().map(|(port, _)| *port).collect();
    let request = ProbeRequest { host: probe.host.clone(), ports: Some(ports.clone()), limit: ANSWER_LIMIT };
    let began = Instant::now();
    let mut listening_since = None;
    let mut series = None;
    loop {
        let Ok(answers) = engine.probe(container, &request).await else { return Verdict::Unknown };
        let worse =
            expected().find_map(|(port, before)| Some((port, before, *answers.get(port).filter(|now| !now.is_good())?)));
        if let Some((port, before, answer)) = worse {
            let now = Time(0).after(began.elapsed());
            series = BadAnswers::after(series, answer, now);
            if series.is_some_and(|series| series.exceeds(probe.patience, now)) {
                return match answer {
                    // The port may have another protocol now.
                    Answer::Missing => Verdict::Unknown,
                    Answer::Status(_) => Verdict::Fails(format!(
                        "port {port} gives {answer}, and the previous version gave {before}. If it needs more time, raise {}",
                        if answer.is_of_start() { "the label skep.update.deadline" } else { "deploy.update_config.monitor" },
                    )),
                };
            }
        } else if answers.is_empty() {
            if began.elapsed() >= probe.patience.start {
                return Verdict::Unknown;
            }
        } else if ports.is_empty() {
            return Verdict::Unknown;
        } else if ports.iter().all(|port| answers.contains_key(port)) {
            // "Not found" in place of a page may be intended, or the sign of a server that is about to crash.
            let serves = |answer: Option<&Answer>| matches!(answer, Some(Answer::Status(..400)));
            let is_weaker = expected().any(|(port, before)| serves(Some(before)) && !serves(answers.get(port)));
            return if is_weaker { Verdict::Unknown } else { Verdict::Answers };
        } else if listening_since.get_or_insert_with(Instant::now).elapsed() >= PORT_LIMIT {
            return Verdict::Unknown;
        }
        let pause = match worse {
            Some((.., answer)) => probe.patience.with(answer).min(MAX_PAUSE),
            None => (began.elapsed() / 10).min(if answers.is_empty() { MAX_SILENT_PAUSE } else { MAX_PAUSE }),
        };
        sleep(pause.max(MIN_PAUSE)).await;
    }
}
