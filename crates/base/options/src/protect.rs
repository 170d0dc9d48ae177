//! The settings of a swarm that give its services standbys and backups.

use skep_types::spec::Labels;

use crate::backup;

/// Label of the swarm: the target of the backups. Without it, the swarm adds nothing.
pub const TO: &str = "com.skep.protect.to";
/// Label of the swarm: the secret with their key.
pub const SECRET: &str = "com.skep.protect.secret";
/// Label of the swarm: the time zone of the backups.
pub const ZONE: &str = "com.skep.protect.zone";
/// Label of the swarm: the time at which a user has last named the target, in seconds since 1970. The target may lack earlier backups,
/// so a change makes that of the stacks due.
pub const SINCE: &str = "com.skep.protect.since";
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
    /// Their time zone. `None` for UTC.
    pub zone: Option<&'a str>,
}

impl Target<'_> {
    /// Returns the options for backups that a service with these labels lacks. The rules of the swarm delete nothing in a target of the
    /// service's own.
    #[must_use]
    pub fn missing(self, service: &Labels) -> Labels {
        let keep = (!service.contains_key(backup::TO)).then_some((backup::KEEP, KEEP));
        let all = [(backup::BACKUP, TIMES), (backup::TO, self.to), (backup::SECRET, self.secret)].into_iter().chain(keep);
        let all = all.chain(self.zone.map(|zone| (backup::ZONE, zone))).filter(|(label, _)| !service.contains_key(*label));
        all.map(|(label, value)| (label.to_owned(), value.to_owned())).collect()
    }
}

impl<'a> Settings<'a> {
    /// Reads the labels of a swarm.
    #[must_use]
    pub fn of(swarm: Option<&'a Labels>) -> Option<Self> {
        let to = swarm?.get(TO)?;
        let zone = swarm?.get(ZONE).map(String::as_str);
        let target = if to == NO_TARGET { None } else { Some(Target { to, secret: swarm?.get(SECRET)?, zone }) };
        Some(Self { target })
    }
}

/// Returns the name of the secret for the backups of the stacks, from that for the volumes. No node but the leader gets it.
#[must_use]
pub fn stacks_secret(secret: &str) -> String {
    format!("{secret}-stacks")
}
