//! Two databases that write all the time while their hosts are upgraded: one with default labels, and one with a standby.

use std::path::Path;
use std::process::Command;

use skep_e2e::rows::{self, COMMAND, Event, Journal};
use skep_e2e::testbed::Testbed;
use skep_e2e::{Run, that, wait};

use super::HOSTS;

/// The database with default labels.
pub(super) const PLAIN: &str = "plain";
/// The database with a standby.
pub(super) const COPIED: &str = "copied";
/// Seconds for which a task can write after the last copy that its node reports: the length of its lease.
const LEASE: f64 = 5.0;

pub(super) struct Database<'a> {
    bed: &'a Testbed,
    name: &'static str,
    journal: Journal,
}

impl<'a> Database<'a> {
    pub(super) fn create(bed: &'a Testbed, name: &'static str) -> Self {
        let journal = Journal::create(&bed.scratch().join(name));
        let labels =
            if name == COPIED { "-l skep.volume.copies=2 -l skep.volume.interval=2s -l skep.volume.freeze=20s" } else { "" };
        let _ = bed
            .d("manager", &format!("service create -d --name {name} {labels} {} busybox {COMMAND}", journal.options(name)))
            .ok();
        let mut database = Self { bed, name, journal };
        database.check();
        database
    }

    /// Waits for a new row and a current standby. Each task since the last call must have found all acknowledged rows.
    pub(super) fn check(&mut self) {
        self.await_row(0.0, "");
        if self.name == COPIED {
            wait("the standby", || {
                let standby = self.bed.api("manager", "GET", "/services/copied", None)?["Standbys"][0].clone();
                that(standby["State"] == "current", standby)
            });
        }
    }

    /// Waits for a row of another task than `replaced`. Tasks may lack the rows of `tolerance` seconds.
    fn await_row(&mut self, tolerance: f64, replaced: &str) {
        let since = rows::now();
        wait(&format!("a row of {}", self.name), || {
            for event in self.journal.read() {
                let Event::Writer(start) = &event else { panic!("{}: {event:?}", self.name) };
                let is_tolerated = start.missing_seconds() < tolerance && !start.found[0].is_empty() && start.is_one_moment();
                assert!(start.is_complete() || is_tolerated, "{}: {start}", self.name);
            }
            match self.journal.has_written_since(since) && self.journal.task() != replaced {
                true => Ok(()),
                false => Err(HOSTS.map(|host| self.bed.skep(host, &["why", self.name]).out).concat()),
            }
        });
    }

    /// Adds scheduled backups, and waits until the managers have recorded the first one.
    pub(super) fn back_up(&self) {
        let labels =
            "--label-add 'skep.backup=0 0 29 2 *' --label-add skep.backup.to=$PWD/backups --label-add skep.backup.secret=key";
        let dir = self.bed.scratch().display();
        let name = self.name;
        let prepare = format!("cd {dir} && mkdir backups && seq 40 | tr -d '\\n' | skep secret create key -");
        let _ = self
            .bed
            .sh("manager", &format!("{prepare} && skep service update -d {labels} {name} && skep volume backup {name}_a"))
            .ok();
        wait("the recorded backup", || {
            let volumes = self.bed.api("manager", "GET", "/skep/v1/swarm-volumes", None)?;
            that(volumes.as_array().into_iter().flatten().any(|volume| volume["Backup"].is_string()), &volumes)
        });
    }

    /// Moves the volumes to the next host, with the command line of a release.
    pub(super) fn move_on(&mut self, program: &Path) {
        let target = HOSTS.iter().cycle().skip_while(|host| **host != self.node()).nth(1).expect("a host");
        self.move_to(program, target);
    }

    /// Returns the host of the last row.
    pub(super) fn node(&self) -> &str {
        self.journal.node()
    }

    pub(super) fn move_to(&mut self, program: &Path, target: &str) {
        let task = self.journal.task().to_owned();
        let socket = self.bed.host("manager").socket(&self.bed.playground.place);
        let mut command = Command::new(program);
        command.env("DOCKER_HOST", format!("unix://{}", socket.display())).env("DOCKER_CONFIG", self.bed.scratch());
        let _ = Run::of(command.args(["volume", "move", &format!("{}_a", self.name), target])).ok();
        self.await_row(0.0, &task);
        assert_eq!(self.node(), target);
    }

    /// Switches the host of the task off until its standby has taken over. The host returns with outdated files.
    pub(super) fn fail_over(&mut self) {
        self.check();
        let (task, host) = (self.journal.task().to_owned(), self.journal.node().to_owned());
        self.bed.power_off(&host);
        // A busy machine needs several intervals for a copy.
        self.await_row(4.0 * LEASE, &task);
        self.bed.power_on(&host);
    }

    /// Waits until a release asks for the choice of files, and chooses the node of the last row.
    pub(super) fn choose_last_files(&mut self, program: &Path) {
        let task = self.journal.task().to_owned();
        let choice = format!("volume use {}_a {}", self.name, self.journal.node());
        let why = format!("{} why {}", program.display(), self.name);
        self.bed.await_text("manager", &why, &choice);
        println!("{}", self.bed.sh("manager", &why).out);
        self.bed.sh("manager", &format!("{} {choice}", program.display())).ok();
        self.await_row(0.0, &task);
    }

    /// Replaces the task, so that a new one reads the volumes.
    pub(super) fn restart(&mut self) {
        let task = self.journal.task().to_owned();
        let _ = self.bed.d("manager", &format!("service update -d --force {}", self.name)).ok();
        self.await_row(0.0, &task);
    }
}
