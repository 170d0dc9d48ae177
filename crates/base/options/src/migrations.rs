//! Release 0.3.0 has written the options of `skep protect` into the labels of services. Stored specs, deploys and backups of stacks have
//! them in that form, and its managers understand no other.

use skep_types::spec::Labels;

/// Label of a service: the labels that the settings of the swarm have added, separated by commas.
pub const ADDED: &str = "com.skep.protect";

/// Removes the added labels, and returns them.
pub fn take_added(service: &mut Labels) -> Labels {
    let added = service.remove(ADDED).unwrap_or_default();
    added.split(',').filter_map(|label| service.remove_entry(label)).collect()
}

/// Returns the added labels that a user has changed since. They now belong to the service.
#[must_use]
pub fn changed(mut added: Labels, given: &Labels) -> Labels {
    added.retain(|label, value| given.get(label) != Some(value));
    added
}

/// Adds labels to a service that has none of them.
pub fn add(service: &mut Labels, given: &Labels) {
    if !given.is_empty() {
        service.insert(ADDED.to_owned(), Vec::from_iter(given.keys().map(String::as_str)).join(","));
        service.extend(given.clone());
    }
}
