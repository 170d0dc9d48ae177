//! The changes that this host has received and not applied yet. The managers report those that take too long.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use skep_types::sync::lock;
use tokio::time::Instant;

/// Time after which a change counts as late. A busy host needs some seconds.
const PATIENCE: Duration = Duration::from_secs(15);

/// A part of the host that follows the managers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Part {
    Network,
    Entry,
}

/// The parts that are behind, each with the time of its first attempt and its last error.
#[derive(Debug, Clone, Default)]
pub(crate) struct Lag(Arc<Mutex<BTreeMap<Part, (Instant, String)>>>);

impl Lag {
    /// Records an attempt.
    pub(crate) fn begin(&self, part: Part) {
        lock(&self.0).entry(part).or_insert_with(|| (Instant::now(), "see the log of its daemon".to_owned()));
    }

    pub(crate) fn fail(&self, part: Part, error: String) {
        lock(&self.0).entry(part).and_modify(|(_, last)| *last = error);
    }

    pub(crate) fn end(&self, part: Part) {
        lock(&self.0).remove(&part);
    }

    /// Returns a text for each late part. It contains no duration, because the managers store each change of it.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let text = |(part, (_, error)): (&Part, &(Instant, String))| match part {
            Part::Network => format!("it has not completed the latest change of its networks: {error}"),
            Part::Entry => format!("its entry has not confirmed the latest routes, so requests may fail: {error}"),
        };
        lock(&self.0).iter().filter(|(_, (since, _))| since.elapsed() >= PATIENCE).map(text).collect()
    }
}
