//! Chooses records of the build cache for removal.

use skep_engine_api::{CacheFilter, CacheRecord};

/// Returns the bytes that records take on the disk.
pub(crate) fn size(records: &[CacheRecord]) -> u64 {
    records.iter().filter(|record| !record.shared).map(|record| record.size).sum()
}

/// Chooses the records to remove. `records` are all of them, most recently used first.
pub(crate) fn choose(records: Vec<CacheRecord>, prune: &CacheFilter) -> Vec<CacheRecord> {
    let mut total = size(&records);
    let mut chosen = Vec::new();
    for record in records.into_iter().rev() {
        if prune.keep_bytes > 0 && total <= prune.keep_bytes {
            break;
        }
        let fits = (prune.all || !record.shared)
            && (prune.ids.is_empty() || prune.ids.contains(&record.id))
            && prune.kind.is_none_or(|kind| kind == record.kind)
            && prune.unused_since.is_none_or(|time| record.used < time);
        if fits && !record.in_use {
            total -= if record.shared { 0 } else { record.size };
            chosen.push(record);
        }
    }
    chosen
}

#[cfg(test)]
mod tests {
    use skep_engine_api::CacheKind;
    use skep_types::Time;

    use super::*;

    fn records() -> Vec<CacheRecord> {
        let record = |id: &str, size, used| CacheRecord { id: id.to_owned(), size, used: Time(used), ..CacheRecord::default() };
        vec![
            CacheRecord { in_use: true, ..record("busy", 10, 9) },
            CacheRecord { kind: CacheKind::Mount, ..record("mount", 20, 8) },
            CacheRecord { shared: true, ..record("image", 40, 7) },
            record("old", 80, 1),
        ]
    }

    fn chosen(prune: CacheFilter) -> Vec<String> {
        choose(records(), &prune).into_iter().map(|record| record.id).collect()
    }

    #[test]
    fn prune_keeps_what_is_in_use() {
        assert_eq!(chosen(CacheFilter::default()), ["old", "mount"]);
        assert_eq!(chosen(CacheFilter { all: true, ..CacheFilter::default() }), ["old", "image", "mount"]);
        assert_eq!(chosen(CacheFilter { kind: Some(CacheKind::Mount), ..CacheFilter::default() }), ["mount"]);
        assert_eq!(chosen(CacheFilter { unused_since: Some(Time(5)), ..CacheFilter::default() }), ["old"]);
        assert_eq!(chosen(CacheFilter { ids: vec!["busy".into(), "mount".into()], ..CacheFilter::default() }), ["mount"]);
    }

    #[test]
    fn prune_stops_at_the_size_to_keep() {
        assert_eq!(chosen(CacheFilter { keep_bytes: 30, ..CacheFilter::default() }), ["old"]);
        assert_eq!(chosen(CacheFilter { keep_bytes: 110, ..CacheFilter::default() }), Vec::<String>::new());
    }
}
