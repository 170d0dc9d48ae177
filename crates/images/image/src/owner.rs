//! Names of images that belong to another owner than the administrator.
//!
//! An owner sees the administrator's names below its own, like the lower layer of an overlay. Each name that it sets is stored with a prefix, and
//! a name of the administrator that it removes is only hidden. All operations work on such a view, so none of them needs to know about owners.
//!
//! ```text
//! stored index ── view ──► index of the owner ── tag, pull, build, remove … ──► changed view ── merge ──► stored index
//! ```

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use crate::index::Index;

/// End of the registry in stored names of owners. No real registry has this domain (RFC 2606).
const RESERVED: &str = ".invalid/";
/// Stands for the colon before the port of a registry, which becomes a part of the path. No host name contains it.
const COLON: &str = "__";

/// An owner of images and cached steps, other than the administrator.
#[derive(Debug, Clone)]
pub struct ImageOwner {
    /// A valid part of a host name.
    pub name: String,
    /// Of the administrator's images, it sees only those from archives. Otherwise it sees all but the builds of stacks.
    pub sees_only_loaded: bool,
    /// Its downloads may use the loopback addresses of this host.
    pub may_use_loopback: bool,
}

/// Everything that an index has for a full tag or digest reference.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct NameEntry {
    id: Option<String>,
    variants: Option<BTreeMap<String, String>>,
    is_unpublished: bool,
}

fn put<T>(map: &mut BTreeMap<String, T>, key: &str, value: Option<T>) {
    map.remove(key);
    map.extend(value.map(|value| (key.to_owned(), value)));
}

/// Returns the owner and the original of a stored name. `None` for a name of the administrator.
fn split(stored: &str) -> Option<(&str, String)> {
    let (owner, rest) = stored.split_once(RESERVED).filter(|(owner, _)| !owner.contains(['/', '.']))?;
    let (registry, path) = rest.split_once('/')?;
    Some((owner, format!("{}/{path}", registry.replace(COLON, ":"))))
}

/// Returns a stored name as its owner sees it.
pub(crate) fn original(stored: &str) -> Cow<'_, str> {
    split(stored).map_or(Cow::Borrowed(stored), |(_, name)| Cow::Owned(name))
}

impl Index {
    fn all_names(&self) -> BTreeSet<&String> {
        self.tags.keys().chain(self.digests.keys()).chain(self.variants.keys()).collect()
    }

    fn entry(&self, name: &str) -> NameEntry {
        NameEntry {
            id: self.tags.get(name).or_else(|| self.digests.get(name)).cloned(),
            variants: self.variants.get(name).cloned(),
            is_unpublished: self.unpublished.contains(name),
        }
    }

    fn set_entry(&mut self, name: &str, entry: NameEntry) {
        put(if name.contains('@') { &mut self.digests } else { &mut self.tags }, name, entry.id);
        put(&mut self.variants, name, entry.variants);
        self.unpublished.remove(name);
        self.unpublished.extend(entry.is_unpublished.then(|| name.to_owned()));
    }

    /// Returns the images that have one of the selected names.
    fn named_images(&self, is_selected: impl Fn(&str) -> bool) -> BTreeSet<String> {
        let entries = self.all_names().into_iter().filter(|name| is_selected(name)).map(|name| self.entry(name));
        entries.flat_map(|entry| entry.variants.into_iter().flat_map(BTreeMap::into_keys).chain(entry.id)).collect()
    }

    /// Shows hidden names again after the administrator has given them to other images, and forgets those that are gone.
    pub(crate) fn drop_outdated_hiding(&mut self) {
        let mut hidden = std::mem::take(&mut self.hidden);
        hidden.retain(|stored, id| split(stored).is_some_and(|(_, name)| self.entry(&name).id.as_ref() == Some(id)));
        self.hidden = hidden;
    }
}

impl ImageOwner {
    /// Returns the name under which the administrator sees one of this owner.
    fn stored(&self, name: &str) -> String {
        let (registry, path) = name.split_once('/').unwrap_or((name, ""));
        format!("{}{RESERVED}{}/{path}", self.name, registry.replace(':', COLON))
    }

    /// Returns the key under which the result of a step is stored. Steps with equal keys can have read other caches and secrets.
    pub(crate) fn cache_key(&self, key: &str) -> String {
        format!("{key}-{}", self.name)
    }

    /// True for an image that the owner only sees under its own names. An archive is a base image, also if a stack runs it.
    fn withholds(&self, stored: &Index, id: &str) -> bool {
        !stored.loaded.contains(id) && (self.sees_only_loaded || stored.deployed.contains(id))
    }

    /// Returns the index as this owner sees it: without the images that have only names which it cannot see.
    pub(crate) fn view(&self, stored: &Index) -> Index {
        let mut view = stored.clone();
        let mut own = Vec::new();
        for name in stored.all_names() {
            let original = split(name);
            let is_withheld = stored.entry(name).id.is_some_and(|id| self.withholds(stored, &id));
            if original.is_some() || is_withheld || stored.hidden.contains_key(&self.stored(name)) {
                view.set_entry(name, NameEntry::default());
            }
            own.extend(original.filter(|(owner, _)| *owner == self.name).map(|(_, original)| (original, stored.entry(name))));
        }
        own.into_iter().for_each(|(name, entry)| view.set_entry(&name, entry));
        let mut candidates = stored.named_images(|_| true);
        candidates.extend(stored.images.keys().filter(|id| self.withholds(stored, id)).cloned());
        for id in candidates.difference(&view.named_images(|_| true)) {
            view.images.remove(id);
        }
        view
    }

    /// Returns the stored index after this owner has changed its view from `before` to `after`.
    pub(crate) fn merge(&self, stored: &Index, before: &Index, after: Index) -> Index {
        let mut next = stored.clone();
        for name in before.all_names().union(&after.all_names()).filter(|name| before.entry(name) != after.entry(name)) {
            let own = self.stored(name);
            let is_removed = after.entry(name) == NameEntry::default();
            put(&mut next.hidden, &own, stored.entry(name).id.filter(|_| is_removed));
            next.set_entry(&own, after.entry(name));
        }
        // Nodes add unpublished references to each image that they pass on, also to those of this owner.
        let is_own = |name: &str| split(name).is_some_and(|(owner, _)| owner == self.name);
        let foreign = stored.named_images(|name| !is_own(name) && !stored.unpublished.contains(name));
        let still_named = next.named_images(|name| !next.unpublished.contains(name));
        for id in before.images.keys().filter(|id| !after.images.contains_key(*id) && !still_named.contains(*id)) {
            next.forget(id, &|_| true);
        }
        for (id, image) in after.images {
            put(&mut next.fetched, &id, after.fetched.get(&id).copied());
            // Services refer to the manifest, and the time decides which of two managers has the newer image of a name.
            if !foreign.contains(&id) {
                put(&mut next.tagged_at, &id, after.tagged_at.get(&id).copied());
                next.images.insert(id, image);
            }
        }
        next.removed = after.removed;
        next
    }
}

#[cfg(test)]
mod tests;
