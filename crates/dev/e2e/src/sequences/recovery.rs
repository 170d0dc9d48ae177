//! The loss of all hosts with their disks, and `skep recover` on new ones.

use super::backups::files;
use super::swarm::{HOSTS, until};
use super::{Action, Finding, Outcome, Sequence};
use crate::rows::VOLUMES;
use crate::that;

/// Directory of the backups of `skep protect`.
const TARGET: &str = "protected";

fn failed(error: std::io::Error) -> Finding {
    format!("change the disks: {error}")
}

impl Sequence {
    /// Protects the swarm, loses it, and brings it back on new hosts, in half of the cases after a rehearsal.
    pub(super) fn recover(&mut self, action: Action) -> Result<Outcome, Finding> {
        self.repair()?;
        self.remove_readers()?;
        self.deploy()?;
        self.settle()?;
        let target = self.swarm.dir().join(TARGET);
        std::fs::create_dir_all(&target).map_err(failed)?;
        self.swarm.must(&format!("protect --key skep-recovery.key --to {}", target.display()))?;
        self.settle()?;
        let rows = [0, 1].map(|volume| self.journal.expected(volume));
        self.swarm.must(&format!("volume backup {}", self.volumes[0]))?;
        until("the backup of the stacks", || {
            let status = self.swarm.query("swarm status")?;
            that(status.contains("is up to date ("), status)
        })?;
        let task = self.journal.task().to_owned();
        self.replace_all()?;
        self.check_rows()?;
        self.losses.is_accepted = true;
        self.losses.restored.clone_from(&rows);
        if action.choice(2) == 0 {
            let content = || files(&target).into_iter().map(|path| (std::fs::read(&path).ok(), path)).collect::<Vec<_>>();
            let before = content();
            self.recover_with("--rehearse")?;
            that(content() == before, "a rehearsal has changed the target")?;
            self.replace_all()?;
            self.check_rows()?;
            self.losses.is_accepted = true;
            self.losses.restored = rows;
        }
        self.recover_with("--replace")?;
        self.settle_without(Some(&task))?;
        self.swarm.must("protect --off --yes")?;
        for host in HOSTS {
            self.swarm.load_image(host);
            self.swarm.must(&format!("node update --label-add db=1 {host}"))?;
        }
        Ok(Outcome::Done)
    }

    fn recover_with(&self, option: &str) -> Result<(), Finding> {
        let mut command = format!("recover --yes {option}");
        let mut run = self.swarm.run(&command);
        for _volume in VOLUMES {
            // After an empty start, the user chooses the newest files, which are named first.
            let Some((_, rest)) = run.err.split_once("the backups of ") else { break };
            let Some(((volume, _), (_, origins))) = rest.split_once(" have several origins").zip(rest.split_once("swarm: "))
            else {
                break;
            };
            command += &format!(" --origin {volume}={}", origins.split(' ').next().unwrap_or_default());
            run = self.swarm.run(&command);
        }
        // All hosts write to the directory of the journal. A rehearsal restores the volumes, but runs nothing on the host's network.
        let is_expected = |line: &str| {
            !line.starts_with("WARNING") || line.contains("journal") || line.contains("is left out of the rehearsal")
        };
        let has_restored = run.out.contains("Restoring ") && !run.out.contains("Nothing was restored");
        that(
            run.code == 0 && has_restored && run.out.lines().all(is_expected),
            format!("recover {option}: {}{}", run.out, run.err),
        )
    }

    /// Replaces the swarm by one of three empty hosts.
    fn replace_all(&self) -> Result<(), Finding> {
        self.swarm.note("all hosts are lost");
        let bed = &self.swarm.bed;
        HOSTS.into_iter().for_each(|host| bed.power_off(host));
        for host in HOSTS {
            let root = bed.host(host).data_root(&bed.playground.place);
            std::fs::remove_dir_all(&root).and_then(|()| std::fs::create_dir(&root)).map_err(failed)?;
            bed.power_on(host);
        }
        let directory = self.swarm.dir().join(VOLUMES[0]);
        if self.has_directory && directory.exists() {
            std::fs::remove_dir_all(directory).map_err(failed)?;
        }
        bed.form_with_defaults(HOSTS.len());
        self.swarm.await_all(HOSTS[0])
    }
}
