//! The settings of a swarm that give the stacks of `skep up` standbys and backups. They become ordinary labels of the services.

use skep_types::spec::Labels;

/// Label of the swarm: the target of the backups. Without it, the swarm adds nothing.
pub const TO: &str = "com.skep.protect.to";
/// Label of the swarm: the secret with their key.
pub const SECRET: &str = "com.skep.protect.secret";
/// Label of the swarm: the time at which a user has last named the target. A change makes the backup of the stacks due, because the
/// target may have been emptied.
pub const SINCE: &str = "com.skep.protect.since";
/// Label of a service: the labels that these settings have added, separated by commas.
pub const ADDED: &str = "com.skep.protect";
/// Times of the backups.
pub const TIMES: &str = "0 3 * * *";
/// Backups that are kept.
pub const KEEP: &str = "7d 4w 12m";

/// Value of [`TO`] for standbys without backups.
pub const NO_TARGET: &str = "none";

/// The settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Settings<'a> {
    /// `None` if the swarm gives only standbys.
    pub target: Option<Target<'a>>,
}

/// The place of a swarm's backups.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Target<'a> {
    /// A directory, or `s3://BUCKET/PREFIX`.
    pub to: &'a str,
    /// Name of their secret.
    pub secret: &'a str,
}

impl<'a> Settings<'a> {
    /// Reads the labels of a swarm.
    #[must_use]
    pub fn of(swarm: Option<&'a Labels>) -> Option<Self> {
        let to = swarm?.get(TO)?;
        let target = if to == NO_TARGET { None } else { Some(Target { to, secret: swarm?.get(SECRET)? }) };
        Some(Self { target })
    }
}

/// Returns the name of the secret for the backups of the stacks, from that for the volumes. No node but the leader gets it.
#[must_use]
pub fn stacks_secret(secret: &str) -> String {
    format!("{secret}-stacks")
}

/// True if a label of a service comes from the settings of the swarm.
#[must_use]
pub fn has_added(service: &Labels, label: &str) -> bool {
    service.get(ADDED).is_some_and(|added| added.split(',').any(|added| added == label))
}

/// Gives a service a label, unless it has its own.
pub fn add(service: &mut Labels, label: &str, value: &str) {
    if !service.contains_key(label) {
        service.insert(label.to_owned(), value.to_owned());
        service
            .entry(ADDED.to_owned())
            .and_modify(|added| *added = format!("{added},{label}"))
            .or_insert_with(|| label.to_owned());
    }
}

/// Removes all added labels.
pub fn remove_all(service: &mut Labels) {
    for label in service.remove(ADDED).iter().flat_map(|added| added.split(',')) {
        service.remove(label);
    }
}
