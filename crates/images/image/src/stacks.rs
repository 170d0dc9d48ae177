//! The builds and sent files of stacks, which live as long as a version of their stack needs them.

use std::collections::BTreeSet;
use std::time::Duration;

use skep_types::Time;
use skep_types::image::{ImagePin, NeededImages};

use crate::error::Result;
use crate::index::Index;
use crate::store::ImageStore;

/// Time for which the latest files of a service stay without a version. A client sends them before its deploy.
const BEFORE_DEPLOY: Duration = Duration::from_secs(3600);

impl Index {
    /// Returns the IDs of the files that were sent for services.
    fn sent(&self) -> impl Iterator<Item = &String> {
        let start = format!("docker.io/library/{}@", ImagePin::MOUNTED);
        let is_sent = move |full: &str| full.contains(&start) && crate::owner::original(full).starts_with(&start);
        self.digests.iter().filter(move |(full, _)| is_sent(full)).map(|(_, id)| id)
    }

    /// True for files that were sent for a service. They may contain keys, so only the complete ID in its spec finds them.
    pub(crate) fn is_sent(&self, id: &str) -> bool {
        self.sent().any(|sent| sent == id)
    }

    /// Returns the builds and files that nothing needs. A build with a tag is the latest one, or one that a user has named.
    fn obsolete(&self, is_needed: impl Fn(&String) -> bool, now: Time) -> BTreeSet<String> {
        let tagged: BTreeSet<String> = self.tags.keys().flat_map(|full| self.tagged(full)).collect();
        let is_new =
            |id: &String| tagged.contains(id) && self.tagged_at.get(id).is_some_and(|at| now.since(*at) < BEFORE_DEPLOY);
        let builds = self.deployed.iter().filter(|id| !tagged.contains(*id));
        // A copy may have arrived for a deploy that began after the needs were read.
        let is_requested = |id: &String| self.fetched.get(id).is_some_and(|at| now.since(*at) < crate::clean::REQUESTED);
        builds.chain(self.sent().filter(|id| !is_new(id))).filter(|id| !is_needed(id) && !is_requested(id)).cloned().collect()
    }
}

impl ImageStore {
    /// Removes obsolete builds and files, with the cached steps that only they contain. Returns their IDs.
    pub(crate) fn clean_stacks(&self, used: &BTreeSet<String>, swarm: &NeededImages, now: Time) -> Result<Vec<String>> {
        let mut freed = BTreeSet::new();
        let removed = self.change(|index| {
            index.deployed.extend(swarm.deployed.iter().filter(|id| index.images.contains_key(*id)).cloned());
            let obsolete = index.obsolete(|id| used.contains(id) || swarm.all.contains(id), now);
            for id in &obsolete {
                freed.extend(
                    index.images.get(id).into_iter().flat_map(|image| &image.layers).map(|layer| layer.diff_id.clone()),
                );
                index.forget(id, &|other| self.is_native(other));
            }
            let kept = index.layers();
            freed.retain(|layer| !kept.contains(layer.as_str()));
            Ok(obsolete)
        })?;
        if !removed.is_empty() {
            self.cache.retain(&|_, layer| !freed.contains(layer))?;
            self.collect()?;
        }
        Ok(removed.into_iter().collect())
    }
}
