//! Takes hosts away for a while, with or without notice.

use std::time::Duration;

use skep_types::moving::MoveStep;
use skep_types::object::DaemonStop;
use skep_types::spec::Role;

use super::{Outage, Scene, Target, VOLUMES};
use crate::check::Invariant;
use crate::disks::Disk;
use crate::run::apply_event;
use crate::schedule::Event;

/// Time after which a removed node joins again.
const REJOIN: Duration = Duration::from_secs(10);
/// Further time for the last host after a power failure. The managers take it for lost meanwhile.
const SLOW_BOOT: Duration = Duration::from_secs(8);
/// Max time until a daemon notices that its disk fails.
const PROBE: Duration = Duration::from_secs(5);
/// Shorter than most starts of a container.
const GLANCE: Duration = Duration::from_millis(40);
/// Max attempts to join, one each second. The swarm may have no leader for some minutes.
const JOIN_ATTEMPTS: usize = 600;

impl Scene {
    /// Returns the host that has a role at present.
    pub(super) fn host(&self, target: Target) -> usize {
        let world = &self.world;
        let newest = self.ledger().newest.values().next().copied();
        let holder = newest.map_or(0, |newest| newest.host);
        let other = |which: usize| (holder + 1 + which % (world.hosts.len() - 1)) % world.hosts.len();
        let standby = || world.host_of(world.leader()?.store().standbys().next()?.1.node);
        match target {
            Target::Holder => holder,
            Target::Standby => standby().unwrap_or(other(0)),
            Target::Former => newest.and_then(|newest| newest.former).unwrap_or(other(1)),
            Target::Leader => world.leading_host().unwrap_or(0),
            Target::Other(which) => other(which),
        }
    }

    /// Begins an outage, unless the host has one already.
    pub(super) async fn lose(&self, host: usize, outage: Outage, time: Duration) {
        let (world, now, standby) = (self.world.clone(), self.world.now(), self.host(Target::Standby));
        if self.ledger().is_out(host, now) || !world.hosts[host].is_up() {
            return;
        }
        let stop = match outage {
            Outage::StopDaemon => Some(DaemonStop::KeepsContainers),
            Outage::Reboot => Some(DaemonStop::WithContainers),
            _ => None,
        };
        if matches!(outage, Outage::FillDisk | Outage::SlowDisk) {
            return self.strain_disk(host, outage, time);
        }
        self.ledger().note_outage(host, (now, now.after(time)), stop.is_some());
        if outage == Outage::FailDisk {
            return self.fail_disk(host, time);
        }
        let is_cut = |other: &usize| match outage {
            Outage::Cut => true,
            Outage::CutExceptStandby => *other != standby,
            Outage::CutFromStandby => *other == standby,
            _ => false,
        };
        let links: Vec<usize> = (0..world.hosts.len()).filter(|other| *other != host).filter(is_cut).collect();
        let cut = move |is_on: bool| -> Vec<Event> {
            links.iter().flat_map(|other| [Event::Cut(host, *other, is_on), Event::Cut(*other, host, is_on)]).collect()
        };
        if outage == Outage::CutFromStandby {
            // The standby may be the only manager, and the host may be the leader.
            self.ledger().note_outage(standby, (now, now.after(time)), false);
        }
        let (begin, end) = match outage {
            Outage::StopDaemon | Outage::KillDaemon => (vec![Event::Kill(host)], vec![Event::Start(host)]),
            Outage::Reboot | Outage::PowerLoss | Outage::LoseVolumes => (vec![Event::PowerOff(host)], vec![Event::Start(host)]),
            _ => (cut(true), cut(false)),
        };
        if let Some(stop) = stop {
            world.check.healthy.note(&Event::Kill(host), world.hosts.len());
            world.hosts[host].stop(&world, stop).await;
            self.ledger().note_outage(host, (now, world.now().after(time)), true);
        }
        begin.iter().for_each(|event| apply_event(&world, event));
        if outage == Outage::LoseVolumes {
            world.hosts[host].executor.with_disk(Disk::wipe);
        }
        tokio::spawn(async move {
            tokio::time::sleep(time).await;
            end.iter().for_each(|event| apply_event(&world, event));
        });
    }

    /// Lets the disk of a host fail for a while. Its daemon notices that a little later.
    fn fail_disk(&self, host: usize, time: Duration) {
        let world = self.world.clone();
        let set = move |is_failing, is_noticed| {
            world.hosts[host].executor.with_disk(|disk| {
                (disk.is_failing, disk.is_noticed) = (is_failing, is_noticed);
                disk.announce();
            });
        };
        set(true, false);
        tokio::spawn(async move {
            tokio::time::sleep(time.min(PROBE)).await;
            set(true, time > PROBE);
            tokio::time::sleep(time.saturating_sub(PROBE)).await;
            set(false, false);
        });
    }

    /// Makes the disk with a host's volumes full or slow for a while. The log of its manager is on another one.
    fn strain_disk(&self, host: usize, outage: Outage, time: Duration) {
        let (world, now) = (self.world.clone(), self.world.now());
        self.ledger().note_strain(now.after(time));
        let set = move |is_on: bool| {
            world.hosts[host].executor.with_disk(|disk| {
                let count = if outage == Outage::FillDisk { &mut disk.fillers } else { &mut disk.loads };
                *count = if is_on { *count + 1 } else { count.saturating_sub(1) };
                disk.reports.send_modify(|_| {});
            });
        };
        set(true);
        tokio::spawn(async move {
            tokio::time::sleep(time).await;
            set(false);
        });
    }

    /// Waits until a move has switched to a host, and then begins an outage of that host.
    pub(super) async fn lose_at_switch(&self, host: usize, outage: Outage, time: Duration) {
        let step = || Some(self.world.leader()?.store().latest_move(VOLUMES[0])?.1.step);
        while step().is_some_and(|step| step < MoveStep::Switched) {
            tokio::time::sleep(GLANCE).await;
        }
        self.lose(host, outage, time).await;
    }

    /// Kills the daemons of most managers, if possible not that of the holder.
    pub(super) async fn lose_quorum(&self, time: Duration) {
        let (holder, hosts) = (self.host(Target::Holder), &self.world.hosts);
        let is_manager = |host: &usize| hosts[*host].identity().is_some_and(|who| who.role == Role::Manager);
        let mut managers: Vec<usize> = (0..hosts.len()).filter(is_manager).collect();
        managers.sort_by_key(|host| *host == holder);
        for host in &managers[..managers.len().div_ceil(2)] {
            self.lose(*host, Outage::KillDaemon, time).await;
        }
    }

    /// Lets all hosts lose their power. One of them needs longer to boot.
    pub(super) async fn black_out(&self, last: usize, time: Duration) {
        for host in 0..self.world.hosts.len() {
            self.lose(host, Outage::PowerLoss, if host == last { time + SLOW_BOOT } else { time }).await;
        }
    }

    /// Lets a worker whose node was removed leave the swarm, and join it again with its volumes.
    pub(super) fn rejoin(&self, host: usize) {
        let (scene, now) = (self.clone(), self.world.now());
        self.ledger().note_outage(host, (now, now.after(REJOIN)), false);
        self.world.check.healthy.note(&Event::Kill(host), self.world.hosts.len());
        tokio::spawn(async move {
            let world = &scene.world;
            tokio::time::sleep(REJOIN).await;
            world.hosts[host].leave();
            for _ in 0..JOIN_ATTEMPTS {
                let now = world.now();
                scene.ledger().note_outage(host, (now, now.after(REJOIN)), false);
                let _ =
                    tokio::time::timeout(REJOIN / 2, world.hosts[host].join(world, scene.host(Target::Leader), Role::Worker))
                        .await;
                if world.hosts[host].is_up() {
                    return world.check.healthy.note(&Event::Start(host), world.hosts.len());
                }
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
            world.check.broken(Invariant::Convergence, format!("host{host} cannot join again"));
        });
    }
}
