//! The names of the volumes that services mount, also those that no task has created yet.

use std::collections::BTreeSet;

use crate::ServiceId;
use crate::spec::ServiceSpec;
use crate::volume::on_node;
use crate::volume_record::{MAX_SLOT, slot_name};

/// A set of names.
#[derive(Debug, Default)]
pub struct VolumeNames<'a> {
    names: BTreeSet<&'a str>,
    /// Names with placeholders, for each slot. `*` stands for the parts that depend on the node or the task.
    patterns: BTreeSet<String>,
}

impl<'a> VolumeNames<'a> {
    /// Adds the volumes of a service.
    pub fn add(&mut self, spec: &'a ServiceSpec, id: ServiceId) {
        let container = &spec.task.container;
        self.names.extend(container.mounts.iter().map(|mount| mount.source.as_str()));
        for template in on_node(container).filter(|name| name.contains("{{")) {
            let id = id.to_string();
            self.patterns.extend((0..=MAX_SLOT).filter_map(|slot| slot_name(spec, &id, template, slot, "*")));
        }
    }

    /// True if a task may mount the volume with this name.
    #[must_use]
    pub fn contains(&self, name: &str) -> bool {
        let fits = |pattern: &String| match pattern.split_once('*').zip(pattern.rsplit_once('*')) {
            Some(((start, _), (_, end))) => (start, end) != ("", "") && name.starts_with(start) && name.ends_with(end),
            None => pattern == name,
        };
        self.names.contains(name) || self.patterns.iter().any(fits)
    }
}
