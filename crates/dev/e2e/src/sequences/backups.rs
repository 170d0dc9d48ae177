//! Backups, restores and damage to their store, and the final comparison of each backup that was reported as good.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::swarm::until;
use super::user::{JOB, READER};
use super::{Action, Finding, Outcome, SERVICE, Sequence};
use crate::rows::{self, VOLUMES};
use crate::that;

/// Directory of the backups that the user makes.
const MANUAL: &str = "manual";
/// Directory of the backups that the managers make. It is never damaged, because the advice of `skep why` may depend on it.
const SCHEDULED: &str = "scheduled";
const SCHEDULE: &str = "skep.backup";
const KEY: &str = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

/// A backup that was reported as good.
#[derive(Debug, Clone)]
struct Backup {
    store: &'static str,
    /// Index in [`VOLUMES`].
    volume: usize,
    /// Its time, as `volume backups` lists it.
    time: String,
    /// The rows that were acknowledged before it began.
    rows: BTreeSet<String>,
    /// True if the test has damaged the store since then. Its restore may fail, but must not bring wrong files.
    is_damaged: bool,
}

/// The backups of a sequence, oldest first.
#[derive(Debug, Default)]
pub(super) struct Backups(Vec<Backup>);

/// Returns the files below a directory, sorted.
pub(super) fn files(dir: &Path) -> Vec<PathBuf> {
    let mut paths: Vec<PathBuf> = std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    paths.sort();
    paths.into_iter().flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

impl Sequence {
    pub(super) fn prepare_backups(&self) -> Result<(), Finding> {
        let dir = self.swarm.dir();
        let created = [MANUAL, SCHEDULED].iter().try_for_each(|store| std::fs::create_dir(dir.join(store)));
        created.and_then(|()| std::fs::write(dir.join("key"), KEY)).map_err(|e| format!("prepare the backups: {e}"))?;
        self.swarm.must("secret create backup-key key").map(drop)
    }

    /// Returns the times of a volume's backups, oldest first.
    fn list_backups(&self, store: &str, volume: usize) -> Result<Vec<String>, String> {
        let times = self
            .swarm
            .query(&format!("volume backups --from {store} --key key --format {{{{.Time}}}} {}", self.volumes[volume]))?;
        let mut times: Vec<String> = times.lines().map(str::to_owned).collect();
        times.sort();
        Ok(times)
    }

    /// Returns the option for the origin of a backup. Empty if it cannot be read.
    fn origin_option(&self, store: &str, volume: usize, time: &str) -> String {
        let line =
            format!("volume backups --from {store} --key key --format {{{{.Time}}}}={{{{.Origin}}}} {}", self.volumes[volume]);
        let listed = self.swarm.query(&line).unwrap_or_default();
        let origin = listed.lines().filter_map(|line| line.split_once('=')).rfind(|(other, _)| *other == time);
        origin.filter(|(_, origin)| !origin.is_empty()).map(|(_, origin)| format!("--origin {origin}")).unwrap_or_default()
    }

    /// Records the latest backup of a volume, which must be a new one.
    fn record(&mut self, store: &'static str, volume: usize, rows: BTreeSet<String>) -> Result<(), Finding> {
        let is_known = |time: &String| self.backups.0.iter().any(|b| (b.store, b.volume, &b.time) == (store, volume, time));
        let time = self.list_backups(store, volume)?.pop().filter(|time| !is_known(time));
        let time =
            time.ok_or_else(|| format!("the backup of {} was reported as good, but is not listed", self.volumes[volume]))?;
        self.backups.0.push(Backup { store, volume, time, rows, is_damaged: false });
        Ok(())
    }

    /// Backs up both volumes, in one of three cases with retention.
    pub(super) fn back_up(&mut self, action: Action) -> Result<Outcome, Finding> {
        let keep = if action.choice(3) == 2 { "--keep 1d" } else { "" };
        let mut outcome = Outcome::Done;
        // Backups are selected by their time in seconds.
        std::thread::sleep(Duration::from_secs(1));
        for volume in 0..VOLUMES.len() {
            self.check_rows()?;
            let rows = self.journal.expected(volume);
            let run = self
                .swarm
                .run_on(self.holder(), &format!("volume backup {} --to {MANUAL} --key key {keep}", self.volumes[volume]));
            if run.code != 0 {
                let is_damaged = self.backups.0.iter().any(|backup| backup.volume == volume && backup.is_damaged);
                that(is_damaged, format!("a backup to an intact store fails: {}", run.err))?;
                outcome = Outcome::Skipped;
                continue;
            }
            if !keep.is_empty() {
                // Retention may delete backups of the same files, but not those from before an empty start.
                let is_replaced = |b: &Backup| b.store == MANUAL && b.volume == volume && !b.rows.is_disjoint(&rows);
                self.backups.0.retain(|backup| !is_replaced(backup));
                self.forget_replaced(volume)?;
            }
            self.record(MANUAL, volume, rows)?;
        }
        Ok(outcome)
    }

    /// Forgets deleted backups if a later one of the same files exists.
    fn forget_replaced(&mut self, volume: usize) -> Result<(), Finding> {
        let listed = self.list_backups(MANUAL, volume)?;
        let all = self.backups.0.clone();
        let is_later =
            |old: &Backup, new: &Backup| new.volume == volume && new.time > old.time && !new.rows.is_disjoint(&old.rows);
        let is_deleted = |backup: &Backup| backup.store == MANUAL && backup.volume == volume && !listed.contains(&backup.time);
        self.backups.0.retain(|old| !(is_deleted(old) && all.iter().any(|new| new.store == MANUAL && is_later(old, new))));
        Ok(())
    }

    /// Lets the managers back up the service once. Its schedule then stays, with a time that does not come soon.
    pub(super) fn back_up_on_schedule(&mut self) -> Result<Outcome, Finding> {
        let target = self.swarm.dir().join(SCHEDULED).display().to_string();
        let volumes = self.volumes.clone();
        let last =
            |service: &serde_json::Value, volume: usize| service["Backup"]["Volumes"][&volumes[volume]]["Last"]["Time"].clone();
        let (before, rows) =
            (until("the service", || self.swarm.service())?, [0, 1].map(|volume| self.journal.expected(volume)));
        if !self.add_labels(&[(SCHEDULE, "every 5s"), ("skep.backup.to", &target), ("skep.backup.secret", "backup-key")]) {
            return Ok(Outcome::Skipped);
        }
        until("a scheduled backup", || {
            let service = self.swarm.service()?;
            that((0..VOLUMES.len()).all(|volume| last(&service, volume) != last(&before, volume)), &service["Backup"])
        })?;
        until("the next schedule", || that(self.add_labels(&[(SCHEDULE, "0 0 29 2 *")]), "it was refused"))?;
        until("the end of the backups", || {
            let state = self.swarm.service()?["Backup"].to_string();
            that(!state.contains("StartedAt") && !state.contains("DueAt"), state)
        })?;
        for (volume, rows) in rows.into_iter().enumerate() {
            self.record(SCHEDULED, volume, rows)?;
        }
        Ok(Outcome::Done)
    }

    /// Removes the other services that use the volumes.
    pub(super) fn remove_readers(&self) -> Result<(), Finding> {
        let services = self.swarm.must("service ls --format {{.Name}}")?;
        for service in services.lines().filter(|service| [READER, JOB].contains(service)) {
            self.swarm.must(&format!("service rm {service}"))?;
        }
        Ok(())
    }

    /// Stops the database, restores the latest intact backup of each volume on its host, and starts it again.
    pub(super) fn restore(&mut self) -> Result<Outcome, Finding> {
        let latest = |volume| self.backups.0.iter().rfind(|backup| backup.volume == volume && !backup.is_damaged).cloned();
        let (Some(first), Some(second)) = (latest(0), latest(1)) else { return Ok(Outcome::Skipped) };
        let task = self.journal.task().to_owned();
        self.remove_readers()?;
        self.swarm.must(&format!("service scale -d {SERVICE}=0"))?;
        self.await_unused()?;
        self.losses.is_accepted = true;
        // The two backups are from different moments.
        for Backup { store, volume, time, rows, .. } in [first, second] {
            // After an empty start or a recovery, the time alone would select a backup of the files in use.
            let origin = self.origin_option(store, volume, &time);
            let line = format!("volume restore --alone {} --from {store} --key key --at {time} {origin}", self.volumes[volume]);
            // The container of a reader may still be stopping.
            until("the restore", || {
                let run = self.swarm.run_on(self.holder(), &line);
                that(run.code == 0, run.err)
            })?;
            self.losses.restored[volume] = rows;
        }
        self.swarm.must(&format!("service scale -d {SERVICE}=1"))?;
        self.settle_without(Some(&task)).map(|()| Outcome::Done)
    }

    /// Deletes, shortens or changes an object of the first volume's backups: the largest one, or any.
    pub(super) fn damage_store(&mut self, action: Action) -> Result<Outcome, Finding> {
        let mut objects = files(&self.swarm.dir().join(MANUAL).join(&self.volumes[0]));
        objects.sort_by_key(|path| std::cmp::Reverse(path.metadata().map_or(0, |metadata| metadata.len())));
        let index = if action.is_patient() { action.variant() % objects.len().max(1) } else { 0 };
        let Some(object) = objects.get(index) else { return Ok(Outcome::Skipped) };
        let failed = |e: std::io::Error| format!("damage {}: {e}", object.display());
        let mut bytes = std::fs::read(object).map_err(failed)?;
        let middle = bytes.len() / 2;
        let damage = ["deleted", "shortened", "changed"][action.choice(3)];
        self.swarm.note(&format!("{} is {damage}", object.display()));
        match (damage, bytes.get_mut(middle)) {
            ("changed", Some(byte)) => {
                *byte ^= 1;
                std::fs::write(object, bytes)
            }
            ("shortened", _) => std::fs::write(object, &bytes[..middle]),
            _ => std::fs::remove_file(object),
        }
        .map_err(failed)?;
        for backup in self.backups.0.iter_mut().filter(|backup| backup.store == MANUAL && backup.volume == 0) {
            backup.is_damaged = true;
        }
        if damage == "changed" {
            // A backup reads only a part of the older objects. The user learns about the damage from a check.
            let _ = self
                .swarm
                .run_on(self.holder(), &format!("volume backups --check --from {MANUAL} --key key {}", self.volumes[0]));
        }
        Ok(Outcome::Done)
    }

    /// Restores each backup into a directory, and compares it with the rows that it must have.
    pub(super) fn check_backups(&mut self) -> Result<(), Finding> {
        let mut first_volume = Vec::new();
        for (number, Backup { store, volume, time, rows, is_damaged }) in self.backups.0.clone().into_iter().enumerate() {
            let what = format!("the backup of {} from {time} in {store}", self.volumes[volume]);
            // If it is missing, `--at` would select an earlier one.
            if !self.list_backups(store, volume).is_ok_and(|listed| listed.contains(&time)) {
                that(is_damaged, format!("{what} no longer exists"))?;
                continue;
            }
            let dir = self.swarm.dir().join(format!("restored-{number}"));
            let origin = self.origin_option(store, volume, &time);
            let run = self.swarm.run(&format!(
                "volume restore {} --to {} --from {store} --key key --at {time} {origin}",
                self.volumes[volume],
                dir.display()
            ));
            if run.code != 0 {
                that(is_damaged, format!("{what} was reported as good, but cannot be restored: {}", run.err))?;
                continue;
            }
            let found = rows::read_rows(&dir.join("rows"));
            let missing = rows.difference(&found.iter().cloned().collect()).count();
            that(missing == 0, format!("{what} lacks {missing} of {} rows", rows.len()))?;
            let constant = std::fs::read_to_string(dir.join("constant")).unwrap_or_default();
            that(constant == rows::constant(), format!("{what} has a wrong file `constant`"))?;
            self.count("restored backups");
            if (store, volume) == (SCHEDULED, 0) {
                first_volume = found;
            } else if store == SCHEDULED {
                let pair = [std::mem::take(&mut first_volume), found];
                that(rows::is_one_moment(&pair), format!("{what} is from another moment than that of the first volume"))?;
            }
        }
        Ok(())
    }
}
