//! Actions on hosts: failures, repairs, restarts of daemons, and upgrades.

use std::path::Path;
use std::time::Duration;

use super::action::Kind;
use super::swarm::{HOSTS, until};
use super::{Action, Finding, Outcome, SERVICE, Sequence};
use crate::rows::VOLUMES;
use crate::that;

/// Time after which the managers have noticed that a host is missing.
const ABSENCE: Duration = Duration::from_secs(4);

/// The way in which a host has failed. It stays so during the next actions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    PowerLoss,
    Cut,
    KilledDaemon,
    StoppedDaemon,
}

impl Sequence {
    /// Repairs the failed host, and chooses the next one: mostly that of the database.
    fn choose_host(&mut self, action: Action) -> Result<&'static str, Finding> {
        if self.repair()? == Outcome::Done {
            self.settle()?;
        }
        // Half of the faults find a standby that could take over.
        if action.choice(2) == 0 {
            self.await_standby()?;
        }
        match action.kind {
            Kind::LoseLeader => self.swarm.leader(),
            _ if action.choice(3) < 2 => Ok(self.holder()),
            _ => Ok(self.other_host(action.choice(4) / 2)),
        }
    }

    fn begin_fault(&mut self, host: &'static str, fault: Fault) {
        self.swarm.note(&format!("{host}: {fault:?}"));
        let bed = &self.swarm.bed;
        match fault {
            Fault::PowerLoss => bed.power_off(host),
            Fault::Cut => bed.cut(host),
            Fault::KilledDaemon => bed.kill_daemon(host),
            Fault::StoppedDaemon => bed.stop_daemon(host),
        }
        self.fault = Some((host, fault));
        self.swarm.absent.set(host);
    }

    /// Replaces the task while an empty directory is in the place of its own, as before its disk is mounted.
    pub(super) fn mount_late(&mut self) -> Result<Outcome, Finding> {
        let [path, away] = [VOLUMES[0], "away"].map(|name| self.swarm.dir().join(name));
        let place = self
            .swarm
            .query_on(self.holder(), &format!("volume inspect --node self -f {{{{.Mountpoint}}}} {}", self.volumes[0]));
        if self.fault.is_some() || !place.is_ok_and(|place| Path::new(place.trim()) == path) {
            return Ok(Outcome::Skipped);
        }
        let task = self.journal.task().to_owned();
        std::fs::rename(&path, &away)
            .and_then(|()| std::fs::create_dir(&path))
            .map_err(|e| format!("hide the directory: {e}"))?;
        self.swarm.must(&format!("service update -d --force {SERVICE}"))?;
        std::thread::sleep(2 * ABSENCE);
        self.check_rows()?;
        std::fs::rename(&away, &path).map_err(|e| format!("a task has written to the mount point: {e}"))?;
        self.settle_without(Some(&task)).map(|()| Outcome::Done)
    }

    /// Lets a host fail.
    pub(super) fn fail(&mut self, action: Action, fault: Fault) -> Result<Outcome, Finding> {
        let host = self.choose_host(action)?;
        self.begin_fault(host, fault);
        until("a leader among the other hosts", || that(self.swarm.leader()? != host, "the failed host leads"))?;
        if fault == Fault::StoppedDaemon {
            // The managers wait long for a daemon that has announced its stop. Its host must not get tasks meanwhile.
            std::thread::sleep(2 * ABSENCE);
            self.check_rows()?;
            return self.repair();
        }
        self.await_down(host).map(|()| Outcome::Done)
    }

    fn await_down(&self, host: &str) -> Result<(), Finding> {
        until(&format!("{host} to be down"), || {
            let nodes = self.swarm.nodes(self.swarm.present()[0])?;
            that(nodes.contains(&format!("{host} Down")), nodes)
        })
    }

    /// Brings the failed host back, if there is one.
    pub(super) fn repair(&mut self) -> Result<Outcome, Finding> {
        let Some((host, fault)) = self.fault.take() else { return Ok(Outcome::Skipped) };
        self.swarm.note(&format!("{host} returns"));
        let bed = &self.swarm.bed;
        match fault {
            Fault::PowerLoss => bed.power_on(host),
            Fault::Cut => bed.heal(host),
            Fault::KilledDaemon | Fault::StoppedDaemon => bed.start_daemon(host),
        }
        self.swarm.await_all(host)?;
        self.swarm.absent.set("");
        Ok(Outcome::Done)
    }

    /// Stops a daemon, and starts it again: at once, or after the managers have missed it.
    pub(super) fn restart_daemon(&mut self, action: Action) -> Result<Outcome, Finding> {
        let host = self.choose_host(action)?;
        self.begin_fault(host, Fault::StoppedDaemon);
        if action.is_patient() {
            std::thread::sleep(ABSENCE);
        }
        self.repair()
    }

    /// Lets two hosts lose their power, or all three.
    pub(super) fn lose_quorum(&mut self, action: Action) -> Result<Outcome, Finding> {
        self.choose_host(action)?;
        let spared = HOSTS.get(action.choice(4));
        let hosts: Vec<&str> = HOSTS.into_iter().filter(|host| Some(host) != spared).collect();
        self.swarm.note(&format!("{hosts:?}: {:?}", Fault::PowerLoss));
        hosts.iter().for_each(|host| self.swarm.bed.power_off(host));
        std::thread::sleep(ABSENCE);
        hosts.iter().for_each(|host| self.swarm.bed.power_on(host));
        self.swarm.await_all(hosts[0]).map(|()| Outcome::Done)
    }

    /// Switches a host off, and deletes a directory of its data root.
    fn erase(&mut self, host: &'static str, directory: &str) -> Result<(), Finding> {
        self.begin_fault(host, Fault::PowerLoss);
        let bed = &self.swarm.bed;
        let path = bed.host(host).data_root(&bed.playground.place).join(directory);
        self.swarm.note(&format!("{} is emptied", path.display()));
        std::fs::remove_dir_all(&path).and_then(|()| std::fs::create_dir(&path)).map_err(|e| format!("{}: {e}", path.display()))
    }

    /// Reboots a host with a new disk for its volumes.
    pub(super) fn empty_volumes(&mut self, action: Action) -> Result<Outcome, Finding> {
        let host = self.choose_host(action)?;
        self.erase(host, "volumes")?;
        self.repair()
    }

    /// Removes a lost host from the swarm, and adds an empty one with the same name.
    pub(super) fn replace_host(&mut self, action: Action) -> Result<Outcome, Finding> {
        let host = self.choose_host(action)?;
        self.erase(host, "")?;
        self.await_down(host)?;
        self.swarm.must(&format!("node demote {host}"))?;
        self.swarm.must(&format!("node rm --force {host}"))?;
        self.swarm.bed.power_on(host);
        self.swarm.load_image(host);
        self.join(host, self.swarm.present()[0])?;
        self.swarm.must(&format!("node update --label-add db=1 {host}"))?;
        self.repair()
    }

    fn join(&self, host: &str, manager: &str) -> Result<(), Finding> {
        let token = until("a join token", || self.swarm.query_on(manager, "swarm join-token -q manager"))?;
        let [own, manager] = [host, manager].map(|host| self.swarm.bed.address(host));
        until(&format!("{host} to join"), || {
            let run =
                self.swarm.run_on(host, &format!("swarm join --advertise-addr {own} --token {} {manager}:2377", token.trim()));
            that(run.code == 0 || run.err.contains("already part of a swarm"), run.err)
        })
    }

    fn must_on(&self, host: &str, line: &str) -> Result<(), Finding> {
        let run = self.swarm.run_on(host, line);
        that(run.code == 0, format!("skep {line} on {host}: {}", run.err))
    }

    /// Lets a host leave and join again with its disk, in half of the cases after the removal of its node.
    pub(super) fn rejoin(&mut self, action: Action) -> Result<Outcome, Finding> {
        let host = self.choose_host(action)?;
        self.swarm.absent.set(host);
        self.must_on(host, "swarm leave --force")?;
        if action.is_patient() {
            self.await_down(host)?;
            self.swarm.must(&format!("node demote {host}"))?;
            self.swarm.must(&format!("node rm --force {host}"))?;
        }
        self.join(host, self.swarm.present()[0])?;
        self.swarm.await_all(host)?;
        if action.is_patient() {
            self.swarm.must(&format!("node update --label-add db=1 {host}"))?;
        }
        self.swarm.absent.set("");
        Ok(Outcome::Done)
    }

    /// Lets all hosts leave, and creates the swarm again from its backup. The hosts keep their disks.
    pub(super) fn restore_swarm(&mut self, action: Action) -> Result<Outcome, Finding> {
        let first = self.choose_host(action)?;
        let file = self.swarm.dir().join("swarm.backup");
        // It remains from an earlier action.
        let _ = std::fs::remove_file(&file);
        self.swarm.must(&format!("swarm backup --key key {}", file.display()))?;
        HOSTS.into_iter().try_for_each(|host| self.must_on(host, "swarm leave --force"))?;
        self.must_on(
            first,
            &format!("swarm restore --key key --advertise-addr {} {}", self.swarm.bed.address(first), file.display()),
        )?;
        HOSTS.into_iter().filter(|host| *host != first).try_for_each(|host| self.join(host, first))?;
        self.swarm.await_all(first)?;
        // A directory may have returned to its node since the last check.
        self.check_rows()?;
        // The manual's last step, which must lose no row. If it is refused, the task waits, and the advice of `skep why` is followed.
        let _ = self.swarm.run(&format!("volume use {} {}", self.volumes[0], self.journal.node()));
        Ok(Outcome::Done)
    }

    /// Upgrades the hosts one after the other, and moves the volumes while they run different releases.
    pub(super) fn upgrade(&mut self) -> Result<(), Finding> {
        for host in HOSTS {
            self.swarm.note(&format!("==== upgrade {host}"));
            self.swarm.bed.stop_daemon(host);
            self.swarm.bed.start_daemon(host);
            self.swarm.await_all(host)?;
            self.settle()?;
            if host == HOSTS[0] {
                self.step("move".parse()?)?;
            }
        }
        self.count("upgrade");
        Ok(())
    }
}
