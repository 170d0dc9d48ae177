//! Cached results of build steps: layers by the key of the step that produced them.
//!
//! The index is a separate file, so that each use of a result can be recorded without writing the index of the images. The
//! layers are the store's: garbage collection keeps them as long as the cache has them. A damaged index means an empty cache.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use serde::{Deserialize, Serialize};
use skep_archive::record::refresh_copy;
use skep_types::Time;
use skep_types::clock;
use skep_types::sync::lock;

use crate::error::Result;
use crate::files::{rename, write_record};
use crate::keep::ImageLayer;
use crate::store::ImageStore;

/// Max number of results. The index then has about 4 MB, which take a few milliseconds to write. Beyond it, the result that
/// was not used for the longest time is dropped.
const MAX_RESULTS: usize = 10_000;

/// A stored result.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct CacheEntry {
    description: String,
    blob: String,
    diff_id: String,
    /// Size of the layer's files in bytes.
    size: u64,
    created: Time,
    last_used: Time,
    #[serde(default)]
    uses: u64,
    /// ID of the kernel that has the layer in memory, until the layer is on disk.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    boot: String,
}

/// A cached result of a build step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CachedResult {
    /// Key of the step.
    pub key: String,
    /// Description of the step.
    pub description: String,
    /// Digest of the uncompressed layer.
    pub diff_id: String,
    /// Disk space in bytes that the layer takes.
    pub size: u64,
    /// Time at which the result was stored.
    pub created: Time,
    /// Time at which it was last used or stored.
    pub last_used: Time,
    /// Number of times that it was used.
    pub uses: u64,
    /// An image has the same layer. Its disk space is not freed together with the result.
    pub shared: bool,
    /// A running build uses the layer.
    pub in_use: bool,
}

/// Results that were removed from the cache.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Pruned {
    /// The results, least recently used first.
    pub results: Vec<CachedResult>,
    /// Disk space in bytes that was freed.
    pub freed: u64,
}

/// Results by key, and the file that holds them.
#[derive(Debug)]
pub(crate) struct Cache {
    file: PathBuf,
    entries: Mutex<BTreeMap<String, CacheEntry>>,
    /// True if results were used since the file was written. Builds use many at a time.
    has_news: AtomicBool,
}

impl Cache {
    /// Opens the cache. Results that were not on disk yet when the host went down are dropped. `boot` is the ID of the running
    /// kernel.
    pub(crate) fn open(root: &Path, boot: &str) -> Self {
        let file = root.join("cache.json");
        let read =
            fs::read(&file).and_then(|bytes| Ok(serde_json::from_slice(&bytes).inspect(|_| refresh_copy(&file, &bytes))?));
        let mut entries: BTreeMap<String, CacheEntry> = read.unwrap_or_else(|error: io::Error| {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!(path = %file.display(), %error, "the build cache is unreadable and starts empty");
            }
            BTreeMap::new()
        });
        entries.retain(|_, entry| entry.boot.is_empty() || entry.boot == boot);
        Self { file, entries: Mutex::new(entries), has_news: AtomicBool::new(false) }
    }

    /// Returns the digests of all blobs and of all layers in the cache.
    pub(crate) fn content(&self) -> (BTreeSet<String>, BTreeSet<String>) {
        let entries = lock(&self.entries);
        entries.values().map(|entry| (entry.blob.clone(), entry.diff_id.clone())).unzip()
    }

    /// Records that layers are on disk.
    pub(crate) fn synced(&self, written: &BTreeSet<String>) -> Result<()> {
        self.change(|entries| {
            entries
                .values_mut()
                .filter(|entry| written.contains(&entry.diff_id) || written.contains(&entry.blob))
                .for_each(|entry| entry.boot.clear());
        })
    }

    /// Drops results whose blob and layer `keep` rejects.
    pub(crate) fn retain(&self, keep: &dyn Fn(&str, &str) -> bool) -> Result<()> {
        self.change(|entries| entries.retain(|_, entry| keep(&entry.blob, &entry.diff_id)))
    }

    /// Changes the entries, first on disk and then in memory.
    fn change<T>(&self, work: impl FnOnce(&mut BTreeMap<String, CacheEntry>) -> T) -> Result<T> {
        let mut entries = lock(&self.entries);
        let mut next = entries.clone();
        let out = work(&mut next);
        if self.has_news.load(Ordering::Relaxed) || next != *entries {
            let tmp = self.file.with_extension("tmp");
            // Not synced: after a power failure, an older index or an empty cache does no harm.
            write_record(&self.file, &next, |bytes| fs::write(&tmp, bytes).and_then(|()| rename(&tmp, &self.file)))?;
            *entries = next;
            // Uses are counted under the same lock.
            self.has_news.store(false, Ordering::Relaxed);
        }
        Ok(out)
    }

    /// Counts the use of a result. [`ImageStore::cache_save`] writes it to the file.
    fn count(&self, key: &str) {
        if let Some(entry) = lock(&self.entries).get_mut(key) {
            entry.last_used = clock::now();
            entry.uses += 1;
            self.has_news.store(true, Ordering::Relaxed);
        }
    }
}

impl ImageStore {
    fn stored_key(&self, key: &str) -> String {
        self.owner.as_ref().map_or_else(|| key.to_owned(), |owner| owner.cache_key(key))
    }

    /// Writes the times at which results were used to the index, if there are new ones. Blocks until this is done.
    ///
    /// # Errors
    /// The index cannot be written.
    pub fn cache_save(&self) -> Result<()> {
        self.cache.change(|_| ())
    }

    /// Returns the cached result of a step, and counts the use. Blocks while another call writes the index.
    #[must_use]
    pub fn cache_get(self: &Arc<Self>, key: &str) -> Option<ImageLayer> {
        let key = &self.stored_key(key);
        let entry = lock(&self.cache.entries).get(key).cloned()?;
        let lease = self.lease();
        lease.hold(&entry.blob);
        lease.hold(&entry.diff_id);
        // A result that was pruned in the meantime has lost its files, or is about to lose its entry.
        if !self.blobs.has(&entry.blob) || !self.layers.has(&entry.diff_id) {
            return None;
        }
        self.cache.count(key);
        let CacheEntry { diff_id, blob, size, created, .. } = entry;
        Some(ImageLayer { diff_id, blob, size, created, lease: Arc::new(lease) })
    }

    /// Stores the result of a step under its key, in place of an older one. Blocks while the index is written.
    ///
    /// # Errors
    /// The index cannot be written.
    pub fn cache_put(&self, key: &str, description: &str, layer: &ImageLayer) -> Result<()> {
        let is_fresh = [&layer.diff_id, &layer.blob].iter().any(|digest| lock(&self.fresh).contains(*digest));
        let entry = CacheEntry {
            description: description.to_owned(),
            blob: layer.blob.clone(),
            diff_id: layer.diff_id.clone(),
            size: layer.size,
            created: layer.created,
            // An imported layer may be so old that the next cleanup would remove it.
            last_used: clock::now(),
            uses: 0,
            boot: if is_fresh { self.boot.clone() } else { String::new() },
        };
        let dropped = self.cache.change(|entries| {
            let mut dropped = Vec::from_iter(entries.insert(self.stored_key(key), entry));
            while entries.len() > MAX_RESULTS {
                let oldest = entries.iter().min_by_key(|(_, entry)| entry.last_used).map(|(key, _)| key.clone());
                dropped.extend(oldest.and_then(|key| entries.remove(&key)));
            }
            dropped
        })?;
        self.forget(&dropped);
        Ok(())
    }

    /// Returns the cached results, most recently used first. The administrator gets those of all owners.
    #[must_use]
    pub fn cache_usage(&self) -> Vec<CachedResult> {
        let mut entries = lock(&self.cache.entries).clone();
        let end = self.stored_key("");
        entries.retain(|key, _| key.ends_with(&end));
        let index = self.stored_index();
        let (images, leases) = (index.layers(), lock(&self.leases).clone());
        let result = |(key, entry): (String, CacheEntry)| CachedResult {
            key,
            description: entry.description,
            size: entry.size + self.blobs.size(&entry.blob),
            created: entry.created,
            last_used: entry.last_used,
            uses: entry.uses,
            shared: images.contains(entry.diff_id.as_str()),
            in_use: leases.contains_key(&entry.diff_id),
            diff_id: entry.diff_id,
        };
        let mut all: Vec<CachedResult> = entries.into_iter().map(result).collect();
        all.sort_by_key(|result| Reverse(result.last_used));
        all
    }

    /// Removes cached results that `select` accepts, the least recently used ones first, until the cache takes at most `keep`
    /// bytes. With 0, it removes all of them. Results that a running build uses stay. Blocks until the files are deleted.
    ///
    /// # Errors
    /// The index cannot be written.
    pub fn cache_prune(&self, keep: u64, select: &dyn Fn(&CachedResult) -> bool) -> Result<Pruned> {
        let all = self.cache_usage();
        // Several results can have the same layer, which is on disk once.
        let mut users: BTreeMap<&str, usize> = BTreeMap::new();
        for result in all.iter().filter(|result| !result.shared) {
            *users.entry(&result.diff_id).or_default() += 1;
        }
        let mut seen = BTreeSet::new();
        let mut total: u64 = all.iter().filter(|r| !r.shared && seen.insert(&r.diff_id)).map(|r| r.size).sum();
        let mut pruned = Pruned::default();
        for result in all.iter().rev() {
            if total <= keep && keep > 0 {
                break;
            }
            if result.in_use || !select(result) {
                continue;
            }
            if let Some(count) = users.get_mut(result.diff_id.as_str()) {
                *count -= 1;
                if *count == 0 {
                    total = total.saturating_sub(result.size);
                    pruned.freed += result.size;
                }
            }
            pruned.results.push(result.clone());
        }
        let dropped = self
            .cache
            .change(|entries| pruned.results.iter().filter_map(|result| entries.remove(&result.key)).collect::<Vec<_>>())?;
        self.forget(&dropped);
        Ok(pruned)
    }

    /// Deletes the layers of results that are no longer in the cache, unless something else uses them.
    fn forget(&self, dropped: &[CacheEntry]) {
        self.discard(&dropped.iter().flat_map(|entry| [entry.blob.clone(), entry.diff_id.clone()]).collect());
    }
}
