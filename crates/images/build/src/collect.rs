//! Lists and removes the results of builds. Old ones are removed after each build, so that the cache does not fill the disk.

use std::cmp::Reverse;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::fs::statvfs;
use skep_engine_api::{CacheFilter, CacheKind, CacheRecord};
use skep_types::Time;

use crate::cache::{choose, size};
use crate::order::BuildFailure;
use crate::shared::BuilderState;

/// Bytes that the cache may take on every disk, as in Docker.
const RESERVED: u64 = 2_000_000_000;

/// A rule for the automatic removal of records. Those that were not used for the longest time are removed first.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PruneRule {
    /// Also removes records whose files an image contains.
    pub all: bool,
    /// Kind of the records. `None` means all.
    pub kind: Option<CacheKind>,
    /// Removes only records that no build has used for this time.
    pub unused_for: Duration,
    /// Bytes that the cache may always take.
    pub reserved: u64,
    /// Max size of the cache in bytes. 0 means no limit.
    pub max_used: u64,
    /// Bytes of the disk that the cache leaves free.
    pub min_free: u64,
}

impl PruneRule {
    /// Returns the rule for a disk with `total` bytes if the user has chosen none.
    fn of_disk(total: u64) -> Self {
        Self { reserved: RESERVED, max_used: total / 5 * 4, min_free: total / 5, ..Self::default() }
    }

    /// Returns the size to which a cache of `used` bytes shrinks. `free` is the free space of the disk.
    fn keep(&self, used: u64, free: u64) -> u64 {
        let limit = match (self.max_used, self.min_free) {
            (0, 0) => self.reserved,
            (0, _) => used,
            (max, _) => max,
        };
        limit.min(used.saturating_sub(self.min_free.saturating_sub(free))).max(self.reserved)
    }
}

/// Chooses the records that a client removes from a cache, on a disk with `free` bytes.
pub(crate) fn chosen(records: Vec<CacheRecord>, prune: &CacheFilter, free: u64) -> Vec<CacheRecord> {
    let CacheFilter { keep_bytes, max_used, min_free, .. } = *prune;
    let used = size(&records);
    let keep = PruneRule { reserved: keep_bytes, max_used, min_free, ..PruneRule::default() }.keep(used, free);
    // Without a limit, or if the disk needs all the space, 0 remains, which means that everything is removed.
    if (max_used > 0 || min_free > 0) && used <= keep {
        return Vec::new();
    }
    choose(records, &CacheFilter { keep_bytes: keep, ..prune.clone() })
}

/// Returns the size of a disk and its free space in bytes.
fn disk(path: &Path) -> std::io::Result<(u64, u64)> {
    let stat = statvfs(path)?;
    Ok((stat.f_blocks.saturating_mul(stat.f_frsize), stat.f_bavail.saturating_mul(stat.f_frsize)))
}

fn before(time: Duration) -> Time {
    Time::default().after(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().saturating_sub(time))
}

impl BuilderState {
    /// Returns the records of the cache, most recently used first.
    pub(crate) async fn records(&self) -> Vec<CacheRecord> {
        let mut records = self.workshop.records();
        records.extend(self.caches.records(self).await);
        records.sort_by_key(|record| Reverse(record.used));
        records
    }

    /// Removes records.
    pub(crate) async fn remove(&self, records: &[CacheRecord]) -> Result<(), BuildFailure> {
        let ids = |kind| records.iter().filter(|r| r.kind == kind).map(|r| r.id.clone()).collect::<Vec<_>>();
        self.workshop.forget(ids(CacheKind::Step)).await?;
        self.caches.remove(&ids(CacheKind::Mount)).await;
        Ok(())
    }

    /// Chooses the records that a client removes.
    pub(crate) async fn chosen(&self, prune: &CacheFilter) -> Result<Vec<CacheRecord>, BuildFailure> {
        Ok(chosen(self.records().await, prune, self.disk()?.1))
    }

    /// Returns the size of the disk and its free space.
    fn disk(&self) -> Result<(u64, u64), BuildFailure> {
        disk(&self.root).map_err(|e| BuildFailure::new(format!("read the free space of {}: {e}", self.root.display())))
    }

    /// Applies the rules while other work goes on.
    pub(crate) fn tidy(self: &Arc<Self>) {
        let shared = Arc::clone(self);
        tokio::spawn(async move {
            // After another build, the rules are applied again.
            let Ok(_turn) = shared.tidying.try_lock() else { return };
            if let Err(e) = shared.workshop.save_uses().await {
                tracing::warn!(error = %e, "the use of cached results was not recorded");
            }
            if let Err(e) = shared.apply().await {
                tracing::warn!(error = %e, "old results of builds were not removed");
            }
        });
    }

    async fn apply(&self) -> Result<(), BuildFailure> {
        let (total, free) = self.disk()?;
        let default = [PruneRule::of_disk(total)];
        let rules = self.rules.as_deref().unwrap_or(&default);
        // The cache cannot be larger than the used part of its disk. This avoids measuring it after most builds.
        let most = total.saturating_sub(free);
        if rules.iter().all(|rule| most <= rule.keep(most, free)) {
            return Ok(());
        }
        let records = self.records().await;
        let chosen = excess(rules, records, free);
        if !chosen.is_empty() {
            self.remove(&chosen).await?;
            tracing::info!(records = chosen.len(), bytes = size(&chosen), "old results of builds removed");
        }
        Ok(())
    }
}

/// Chooses the records that rules remove from a cache, on a disk with `free` bytes. Each rule sees the space that the rules before
/// it have freed.
fn excess(rules: &[PruneRule], mut records: Vec<CacheRecord>, mut free: u64) -> Vec<CacheRecord> {
    let mut all = Vec::new();
    for rule in rules {
        let used = size(&records);
        let keep = rule.keep(used, free);
        if used <= keep {
            continue;
        }
        let unused_since = (!rule.unused_for.is_zero()).then(|| before(rule.unused_for));
        let prune = CacheFilter { all: rule.all, kind: rule.kind, unused_since, keep_bytes: keep, ..CacheFilter::default() };
        let chosen = choose(records.clone(), &prune);
        records.retain(|record| !chosen.iter().any(|other| other.id == record.id));
        free = free.saturating_add(size(&chosen));
        all.extend(chosen);
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cache_shrinks_only_if_the_disk_needs_it() {
        let rule = PruneRule { reserved: 10, max_used: 80, min_free: 20, ..PruneRule::default() };
        for (used, free, keep) in [(50, 50, 50), (90, 30, 80), (50, 15, 45), (50, 0, 30), (15, 0, 10), (5, 0, 10)] {
            assert_eq!(rule.keep(used, free), keep, "{used} used, {free} free");
        }
        assert_eq!(PruneRule { reserved: 10, ..PruneRule::default() }.keep(50, 100), 10, "the only limit");
        assert_eq!(PruneRule { min_free: 20, ..PruneRule::default() }.keep(50, 30), 50, "enough space");
        assert_eq!(PruneRule::default().keep(50, 100), 0);
    }

    #[test]
    fn clients_can_shrink_the_cache_instead_of_emptying_it() {
        let record = |id: &str| CacheRecord { id: id.to_owned(), size: 30, ..CacheRecord::default() };
        let records = vec![record("new"), record("middle"), record("old")];
        let removed = |prune: CacheFilter| chosen(records.clone(), &prune, 10).into_iter().map(|r| r.id).collect::<Vec<_>>();
        let all = ["old", "middle", "new"];
        assert_eq!(removed(CacheFilter::default()), all);
        assert_eq!(removed(CacheFilter { max_used: 100, ..CacheFilter::default() }), Vec::<String>::new());
        assert_eq!(removed(CacheFilter { max_used: 60, ..CacheFilter::default() }), ["old"]);
        assert_eq!(removed(CacheFilter { min_free: 10, ..CacheFilter::default() }), Vec::<String>::new());
        assert_eq!(removed(CacheFilter { min_free: 50, ..CacheFilter::default() }), ["old", "middle"]);
        assert_eq!(removed(CacheFilter { min_free: 500, ..CacheFilter::default() }), all);
        assert_eq!(removed(CacheFilter { min_free: 500, keep_bytes: 60, ..CacheFilter::default() }), ["old"]);
        assert_eq!(removed(CacheFilter { max_used: 10, keep_bytes: 95, ..CacheFilter::default() }), Vec::<String>::new());
    }

    #[test]
    fn each_rule_sees_the_space_that_earlier_rules_have_freed() {
        let record = |id: &str, size| CacheRecord { id: id.to_owned(), size, ..CacheRecord::default() };
        let records = vec![record("new", 30), record("middle", 30), record("old", 30)];
        let rule = PruneRule { min_free: 40, ..PruneRule::default() };
        let removed = |rules: &[PruneRule], free| {
            excess(rules, records.clone(), free).into_iter().map(|record| record.id).collect::<Vec<_>>()
        };
        assert_eq!(removed(std::slice::from_ref(&rule), 10), ["old"]);
        assert_eq!(removed(&[rule.clone(), PruneRule { all: true, ..rule.clone() }], 10), ["old"], "there is enough space now");
        assert_eq!(removed(&[rule.clone(), PruneRule { min_free: 70, ..rule }], 10), ["old", "middle"]);
    }
}
