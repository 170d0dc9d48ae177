//! Chooses the backups to restore. Older files, or files of another origin, never appear without the user's choice. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use skep_backup::Backup;
use skep_types::{OriginId, Time};

use super::{origin_of, time_text};

/// The backups of a volume, and what is known about the wanted ones.
#[derive(Clone)]
pub(super) struct Candidates<'a> {
    pub(super) volume: &'a str,
    /// Oldest first.
    pub(super) backups: Vec<Backup>,
    /// Other origins are ignored.
    pub(super) origin: Option<OriginId>,
    /// The origin of the files that are in use.
    pub(super) preferred: Option<OriginId>,
}

fn missing(text: String) -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, text)
}

fn is_until(backup: &Backup, until: Option<Time>) -> bool {
    until.is_none_or(|until| backup.moment() <= until.last_instant())
}

impl Candidates<'_> {
    /// Describes the newest backup of each origin, newest first.
    fn origins(&self) -> Vec<String> {
        let readable = self.backups.iter().filter(|backup| !backup.is_damaged);
        let describe = |backup: &Backup| {
            format!("{} (newest {}, {} bytes, from {})", origin_of(backup), time_text(backup), backup.size, backup.host)
        };
        // Times are whole seconds, so only the list has the order of backups within one second.
        let mut seen = BTreeSet::new();
        readable.rev().filter(|backup| seen.insert(origin_of(backup))).map(describe).collect()
    }

    fn has(&self, origin: OriginId) -> bool {
        self.backups.iter().any(|backup| !backup.is_damaged && origin_of(backup) == origin)
    }

    /// Returns the newest backup of each origin until a time.
    fn newest(&self, until: Option<Time>) -> BTreeMap<OriginId, &Backup> {
        let is_candidate = |backup: &&Backup| !backup.is_damaged && is_until(backup, until);
        self.backups.iter().filter(is_candidate).map(|backup| (origin_of(backup), backup)).collect()
    }

    /// True if files have started empty in the place of others, and are still smaller than those.
    fn has_replaced_more(&self, own: &Backup, newest: &BTreeMap<OriginId, &Backup>) -> bool {
        let origin = origin_of(own);
        let earlier = self.backups.iter().map(origin_of).take_while(|other| !other.is_related(origin));
        earlier.filter_map(|other| newest.get(&other)).any(|other| other.size > own.size)
    }

    /// Returns the origin to restore, or `None` if any will do.
    fn wanted_origin(&self, until: Option<Time>) -> io::Result<Option<OriginId>> {
        let volume = self.volume;
        let origins = self.origins();
        let newest = self.newest(until);
        match self.origin {
            Some(origin) if self.has(origin) || origins.is_empty() => return Ok(Some(origin)),
            Some(origin) => {
                return Err(missing(format!(
                    "there is no backup of {volume} with origin {origin}, only {}",
                    origins.join(", ")
                )));
            }
            None if newest.len() < 2 => return Ok(None),
            None => {}
        }
        // Backups of 0.1.0 name no origin. If one of them is the newest, it may be of the preferred files, too.
        let is_unknown = self.backups.last().is_some_and(|newest| !newest.is_damaged && newest.is_of_earlier_release());
        if let Some(preferred) = self.preferred.filter(|origin| !is_unknown || *origin == OriginId(0)) {
            // Restored files have no backups of their own at first.
            let related: Vec<_> = newest.values().filter(|backup| origin_of(backup).is_related(preferred)).collect();
            let own = if let [only] = related[..] { Some(only) } else { newest.get(&preferred) };
            if let Some(own) = own.filter(|own| !self.has_replaced_more(own, &newest)) {
                return Ok(Some(origin_of(own)));
            }
        }
        let text = format!(
            "the backups of {volume} have several origins, for example because it once started empty, or was restored in another \
             swarm: {}: choose one with --origin",
            origins.join(", ")
        );
        Err(io::Error::new(io::ErrorKind::InvalidInput, text))
    }

    /// Removes the backups that are not wanted. The origin of a damaged one is unknown, so it stays.
    fn narrow(&mut self, until: Option<Time>) -> io::Result<()> {
        let origin = self.wanted_origin(until)?;
        self.backups.retain(|backup| {
            is_until(backup, until) && (backup.is_damaged || origin.is_none_or(|origin| origin_of(backup) == origin))
        });
        if self.backups.is_empty() {
            let when = if until.is_some_and(|until| until < Time::LATEST) { " from this time or earlier" } else { "" };
            return Err(missing(format!("there is no backup of {}{when}", self.volume)));
        }
        Ok(())
    }
}

/// Returns a backup for each volume: the newest ones that were made together.
pub(super) fn choose(mut all: Vec<Candidates<'_>>, until: Option<Time>) -> io::Result<Vec<Backup>> {
    all.iter_mut().try_for_each(|candidates| candidates.narrow(until))?;
    let volumes: Vec<&str> = all.iter().map(|candidates| candidates.volume).collect();
    let position = |candidates: &Candidates<'_>, time: i64| {
        let names =
            |backup: &Backup, volume: &str| volume == candidates.volume || backup.group.iter().any(|name| name == volume);
        let fits = |backup: &Backup| !backup.is_damaged && backup.time == time && volumes.iter().all(|v| names(backup, v));
        candidates.backups.iter().rposition(fits)
    };
    let mut times = all.iter().take(1).flat_map(|first| first.backups.iter().rev()).map(|backup| backup.time);
    let chosen = times.find_map(|time| all.iter().map(|candidates| position(candidates, time)).collect::<Option<Vec<_>>>());
    for (number, candidates) in all.iter().enumerate() {
        let later = &candidates.backups[chosen.as_ref().map_or(0, |chosen| chosen[number])..];
        if let Some(damaged) = later.iter().rfind(|backup| backup.is_damaged) {
            let text = format!("the backup of {} is damaged: choose an earlier one with --at", time_text(damaged));
            return Err(io::Error::new(io::ErrorKind::InvalidData, text));
        }
    }
    let apart =
        || missing(format!("no backups of {} were made together: restore each volume on its own", volumes.join(" and ")));
    Ok(chosen.ok_or_else(apart)?.into_iter().zip(&all).map(|(at, candidates)| candidates.backups[at].clone()).collect())
}

#[cfg(test)]
mod tests {
    use super::super::origin_text;
    use super::*;

    /// Returns an origin that is related to no other one of these.
    fn unrelated(number: u128) -> OriginId {
        OriginId(number << 64)
    }

    fn backup(time: i64, origin: u128, group: &[&str]) -> Backup {
        let json = serde_json::json!({
            "Time": time, "Origin": origin_text(unrelated(origin)), "Group": group, "Checked": time, "Host": "node1", "Size": time,
        });
        serde_json::from_value(json).expect("a backup")
    }

    fn of<'a>(volume: &'a str, backups: &[Backup]) -> Candidates<'a> {
        Candidates { volume, backups: backups.to_vec(), origin: None, preferred: None }
    }

    fn times(all: Vec<Candidates<'_>>, until: Option<i64>) -> Result<Vec<i64>, String> {
        let chosen = choose(all, until.map(|seconds| Time(seconds * 1_000_000_000))).map_err(|e| e.to_string())?;
        Ok(chosen.iter().map(|backup| backup.time).collect())
    }

    #[test]
    fn newest_backup_of_another_origin_is_not_restored_silently() {
        let backups = [backup(1, 7, &[]), backup(2, 7, &[]), backup(3, 8, &[])];
        let one = |origin: Option<u128>, preferred: Option<u128>, until| {
            times(
                vec![Candidates { origin: origin.map(unrelated), preferred: preferred.map(unrelated), ..of("v", &backups) }],
                until,
            )
        };
        assert_eq!(one(None, Some(7), None), Ok(vec![2]));
        assert_eq!(one(Some(7), Some(8), None), Ok(vec![2]));
        assert_eq!(one(None, Some(7), Some(3)), Ok(vec![2]));
        assert_eq!(one(None, Some(8), Some(2)), Ok(vec![2]));
        assert!(one(None, None, Some(3)).is_err_and(|e| e.contains("several origins")));
        assert_eq!(one(Some(7), None, Some(1)), Ok(vec![1]));
        for preferred in [None, Some(9)] {
            let error = one(None, preferred, None).expect_err("ambiguous");
            let old = format!("{} (newest 1970-01-01T00:00:02Z, 2 bytes, from node1)", unrelated(7));
            assert!(error.contains(&old) && error.contains("--origin"), "{error}");
        }
        assert!(one(Some(9), None, None).is_err_and(|e| e.starts_with("there is no backup of v with origin")));
        assert_eq!(times(vec![Candidates { preferred: Some(unrelated(9)), ..of("v", &backups[..2]) }], None), Ok(vec![2]));
    }

    #[test]
    fn origins_of_one_second_are_listed_newest_first() {
        for (older, newer) in [(7, 8), (8, 7)] {
            let origins = of("v", &[backup(1, older, &[]), backup(1, newer, &[])]).origins();
            assert!(origins[0].starts_with(&unrelated(newer).to_string()), "{origins:?}");
        }
    }

    #[test]
    fn newer_backup_of_an_earlier_release_is_not_skipped_silently() {
        let earlier: Backup = serde_json::from_str(r#"{"Time": 5}"#).expect("a backup");
        let candidates = Candidates { preferred: Some(unrelated(7)), ..of("v", &[backup(1, 7, &[]), earlier]) };
        assert!(times(vec![candidates], None).is_err_and(|e| e.contains("several origins")));
    }

    #[test]
    fn volumes_get_the_newest_backups_that_were_made_together() {
        let data = [backup(1, 7, &["log"]), backup(2, 7, &["log"]), backup(3, 7, &["log"]), backup(4, 7, &[])];
        let mut log = vec![backup(1, 8, &["data"]), backup(2, 8, &["data"]), backup(4, 8, &[])];
        assert_eq!(times(vec![of("data", &data), of("log", &log)], None), Ok(vec![2, 2]));
        assert_eq!(times(vec![of("data", &data), of("log", &log)], Some(1)), Ok(vec![1, 1]));
        assert!(times(vec![of("data", &data), of("log", &log[2..])], None).is_err_and(|e| e.contains("made together")));
        log[2].is_damaged = true;
        assert!(times(vec![of("data", &data), of("log", &log)], None).is_err_and(|e| e.contains("00:00:04Z is damaged")));
        assert_eq!(times(vec![of("data", &data), of("log", &log)], Some(3)), Ok(vec![2, 2]));
    }

    #[test]
    fn small_backup_of_an_empty_start_does_not_hide_the_earlier_files() {
        let chosen = |size| {
            let mut backups = [backup(5, 7, &[]), backup(6, 8, &[])];
            backups[1].size = size;
            times(vec![Candidates { preferred: Some(unrelated(8)), ..of("v", &backups) }], None)
        };
        assert!(chosen(4).is_err_and(|e| e.contains("--origin")));
        assert_eq!(chosen(5), Ok(vec![6]));
    }

    #[test]
    fn each_swarm_restores_its_own_backups_and_else_those_from_which_it_has_begun() {
        let rehearsal = unrelated(7).branch(skep_types::MoveId(2));
        let mut backups = [backup(1, 6, &[]), backup(2, 7, &[]), backup(3, 7, &[]), backup(4, 7, &[])];
        backups[2].origin = origin_text(rehearsal);
        let chosen = |origin, until| times(vec![Candidates { preferred: Some(origin), ..of("v", &backups) }], until);
        assert_eq!([chosen(unrelated(7), Some(3)), chosen(unrelated(7), None)], [Ok(vec![2]), Ok(vec![4])]);
        assert_eq!([chosen(rehearsal, Some(2)), chosen(rehearsal, None)], [Ok(vec![2]), Ok(vec![3])]);
    }
}
