//! The files that a takeover has replaced. A node may learn of it before it learns that its tasks have ended. Pure.

use std::collections::BTreeMap;
use std::time::Duration;

use skep_types::stamp::VolumeClaim;

/// Time in which a node that the leader reaches has also got its present tasks. Later claims to the files come from restored tables or
/// from another swarm.
const CATCH_UP: Duration = Duration::from_secs(60);

/// The generation of the files and the time of the news, by the name of their volume.
#[derive(Debug, Default)]
pub(super) struct ReplacedFiles(BTreeMap<String, (u64, Duration)>);

impl ReplacedFiles {
    pub(super) fn add(&mut self, name: String, generation: u64, now: Duration) {
        self.0.insert(name, (generation, now));
    }

    /// A takeover raises the generation, so a higher one shows that the managers have chosen this node again.
    pub(super) fn note_claim(&mut self, claim: &VolumeClaim) {
        self.0.retain(|name, (generation, _)| *name != claim.name || claim.generation <= *generation);
    }

    /// Returns the volumes with which no task may start.
    pub(super) fn names(&mut self, now: Duration) -> Vec<String> {
        self.0.retain(|_, (_, since)| now < *since + CATCH_UP);
        self.0.keys().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use skep_types::stamp::ClaimedFiles;

    use super::*;

    #[test]
    fn files_are_refused_until_a_later_claim() {
        let is_refused = |name: &str, generation, now| {
            let mut replaced = ReplacedFiles::default();
            replaced.add("pg".to_owned(), 3, Duration::ZERO);
            replaced.note_claim(&VolumeClaim { name: name.to_owned(), generation, files: ClaimedFiles::Any });
            replaced.names(now) == ["pg"]
        };
        assert!(is_refused("pg", 3, CATCH_UP / 2) && is_refused("other", 5, CATCH_UP / 2));
        assert!(!is_refused("pg", 5, Duration::ZERO) && !is_refused("pg", 3, CATCH_UP));
    }
}
