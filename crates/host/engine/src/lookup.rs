//! Lookup of containers by ID and by name.

use std::collections::BTreeMap;
use std::sync::Arc;

use skep_types::container::ContainerInfo;

use crate::Engine;
use crate::container::Container;
use crate::error::{Result, invalid, not_found};

/// Containers by ID, and IDs by name. A name is reserved before its container exists, so that two concurrent creations
/// cannot use the same name.
#[derive(Debug, Default)]
pub(crate) struct ContainerRegistry {
    containers: BTreeMap<String, Arc<Container>>,
    names: BTreeMap<String, String>,
}

impl Engine {
    /// Finds a container by name, ID or unique ID prefix.
    ///
    /// # Errors
    /// 404 and 400 with Docker's texts.
    pub fn find(&self, target: &str) -> Result<Arc<Container>> {
        let registry = crate::lock(&self.registry);
        let name = target.strip_prefix('/').unwrap_or(target);
        let by_name = || registry.names.get(name).and_then(|id| registry.containers.get(id));
        // A link gives its container a further name, such as `web/db`.
        let by_link = || {
            let (parent, alias) = name.split_once('/')?;
            let parent = registry.containers.get(registry.names.get(parent)?)?;
            registry.containers.get(&parent.links().find(|link| link.alias == alias)?.container)
        };
        if let Some(found) = registry.containers.get(target).or_else(by_name).or_else(by_link) {
            return Ok(Arc::clone(found));
        }
        let missing = || not_found(format!("No such container: {target}"));
        if target.is_empty() {
            return Err(missing());
        }
        let mut matches = registry.containers.range(target.to_owned()..).take_while(|(id, _)| id.starts_with(target));
        match (matches.next(), matches.next()) {
            (Some((_, found)), None) => Ok(Arc::clone(found)),
            (Some(_), Some(_)) => Err(invalid(format!("multiple IDs found with provided prefix: {target}"))),
            _ => Err(missing()),
        }
    }

    /// Finds the container that has a label with this value. Does not copy the records, because agents call this for
    /// each step of each task.
    pub fn labelled(&self, key: &str, value: &str) -> Option<Arc<Container>> {
        let registry = crate::lock(&self.registry);
        registry.containers.values().find(|c| c.has_label(key, value)).cloned()
    }

    /// Returns all containers, ordered by ID.
    pub fn containers(&self) -> Vec<Arc<Container>> {
        crate::lock(&self.registry).containers.values().cloned().collect()
    }

    /// Returns all containers, newest first.
    pub fn list(&self) -> Vec<ContainerInfo> {
        let mut infos: Vec<ContainerInfo> = self.containers().iter().map(|c| c.info()).collect();
        infos.sort_by_key(|i| std::cmp::Reverse(i.created));
        infos
    }

    /// Reserves a name for a container ID. If the name is in use, returns the ID that holds it.
    pub(crate) fn take_name(&self, name: &str, id: &str) -> std::result::Result<(), String> {
        let mut registry = crate::lock(&self.registry);
        match registry.names.get(name) {
            Some(holder) => Err(holder.clone()),
            None => {
                registry.names.insert(name.to_owned(), id.to_owned());
                Ok(())
            }
        }
    }

    pub(crate) fn release_name(&self, name: &str, id: &str) {
        let mut registry = crate::lock(&self.registry);
        if registry.names.get(name).is_some_and(|holder| holder == id) {
            registry.names.remove(name);
        }
    }

    pub(crate) fn registry_insert(&self, container: Arc<Container>) {
        let mut registry = crate::lock(&self.registry);
        registry.names.insert(container.info().name, container.id.clone());
        registry.containers.insert(container.id.clone(), container);
    }

    /// Removes a container. Returns `false` if another call has already removed it.
    pub(crate) fn registry_remove(&self, id: &str) -> bool {
        let mut registry = crate::lock(&self.registry);
        let removed = registry.containers.remove(id).is_some();
        registry.names.retain(|_, holder| holder != id);
        removed
    }
}
