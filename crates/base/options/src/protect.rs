//! The settings of a swarm that give the stacks of `skep up` standbys and backups. They become ordinary labels of the services.

use skep_types::spec::Labels;

use crate::{EXPIRES, backup};

/// Label of the swarm: the target of the backups. Without it, the swarm adds nothing.
pub const TO: &str = "com.skep.protect.to";
/// Label of the swarm: the secret with their key.
pub const SECRET: &str = "com.skep.protect.secret";
/// Label of the swarm: the time zone of the backups.
pub const ZONE: &str = "com.skep.protect.zone";
/// Label of the swarm: the time at which a user has last named the target, in seconds since 1970. The target may lack earlier backups,
/// so a change makes that of the stacks due.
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
    /// Their time zone. `None` for UTC.
    pub zone: Option<&'a str>,
}

impl<'a> Target<'a> {
    /// Returns the labels for the backups of a service, except for their times. The rules of the swarm delete nothing in a target of the
    /// service's own.
    #[must_use]
    pub fn labels(self, service: &Labels) -> Vec<(&'static str, &'a str)> {
        let mut labels = vec![(backup::TO, self.to), (backup::SECRET, self.secret)];
        labels.extend((!service.contains_key(backup::TO)).then_some((backup::KEEP, KEEP)));
        labels.extend(self.zone.map(|zone| (backup::ZONE, zone)));
        labels
    }

    /// Completes the labels of any service that has times for backups, but no target. They end together with these times. A preview may
    /// be a stranger's, and must not write to the target.
    pub fn complete(self, old: Option<&Labels>, service: &mut Labels) {
        if service.contains_key(backup::BACKUP) {
            if !service.contains_key(backup::TO) && !backup::is_off(service) && !service.contains_key(EXPIRES) {
                for (label, value) in self.labels(service) {
                    service.entry(label.to_owned()).or_insert_with(|| value.to_owned());
                }
            }
        } else if old.is_some_and(|old| old.contains_key(backup::BACKUP)) {
            let defaults = self.labels(&Labels::new());
            service.retain(|label, value| !defaults.contains(&(label.as_str(), value.as_str())));
        }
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

/// Removes added labels.
pub fn remove(service: &mut Labels, is_chosen: impl Fn(&str) -> bool) {
    for label in service.remove(ADDED).iter().flat_map(|added| added.split(',')) {
        if let Some(value) = service.remove(label).filter(|_value| !is_chosen(label)) {
            add(service, label, &value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn labels(pairs: &[(&str, &str)]) -> Labels {
        pairs.iter().map(|(label, value)| ((*label).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn times_are_enough_for_backups_in_the_target_of_the_swarm() {
        let target = Target { to: "/mnt/nas", secret: "key", zone: Some("Asia/Tokyo") };
        let completed = |old: Option<&Labels>, mut new: Labels| {
            target.complete(old, &mut new);
            new
        };
        let times = (backup::BACKUP, "@daily");
        let own = [times, (backup::KEEP, "2d")];
        let added = [(backup::TO, "/mnt/nas"), (backup::SECRET, "key"), (backup::ZONE, "Asia/Tokyo")];
        assert_eq!(completed(None, labels(&own)), labels(&[&own[..], &added].concat()));
        for unchanged in [&[times, (backup::TO, "/own")][..], &[(backup::BACKUP, "off")], &[times, (EXPIRES, "x")], &[added[0]]]
        {
            assert_eq!(completed(None, labels(unchanged)), labels(unchanged));
        }
        let full = completed(None, labels(&[times]));
        let mut without_times = full.clone();
        without_times.remove(backup::BACKUP);
        assert_eq!(completed(Some(&full), without_times), Labels::new());
    }
}
