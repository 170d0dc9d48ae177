//! The part of a simulated host in moves of volumes.

use std::collections::BTreeMap;

use skep_types::moving::{FoundVolume, OrderState, PassGoal, VolumeAction, VolumeReport};
use skep_types::{MoveId, NodeId};

use super::{AllDisks, Disk, Volume, Volumes, complete};
use crate::world::World;

/// Free space of each host, and the size of a volume with rows, in bytes.
const FREE: u64 = 1 << 40;
const SIZE: u64 = 1 << 20;

#[derive(Debug)]
struct Incoming {
    from: NodeId,
    files: Volumes,
    has_last_pass: bool,
}

/// The moves in the memory of a daemon.
#[derive(Debug, Default)]
pub(super) struct Moves {
    incoming: BTreeMap<MoveId, Incoming>,
    /// The goal that each outgoing move has reached.
    reached: BTreeMap<MoveId, PassGoal>,
}

impl Disk {
    pub(super) fn inspect(&self, names: &[String]) -> VolumeReport {
        let describe = |name: &String| {
            let size = Some(if self.volumes.get(name)?.files.last.is_some() { SIZE } else { 0 });
            let users = self.users(std::slice::from_ref(name)).map(|(_, container)| container.name.clone()).collect();
            Some(FoundVolume { name: name.clone(), size, is_plain: true, users })
        };
        VolumeReport {
            free: if self.is_full() { 0 } else { FREE },
            volumes: names.iter().filter_map(describe).collect(),
            ..complete()
        }
    }

    /// Follows an order that needs no other host.
    pub(super) fn follow_move(&mut self, id: MoveId, names: &[String], action: &VolumeAction) -> Result<(), String> {
        let moves = &mut self.memory.moves;
        match action {
            VolumeAction::Receive { from, .. } => {
                moves.incoming.entry(id).or_insert(Incoming { from: *from, files: Volumes::new(), has_last_pass: false });
            }
            VolumeAction::Install => {
                let received = moves.incoming.get(&id).filter(|incoming| incoming.has_last_pass).map(|all| all.files.clone());
                let fetched = self.memory.backups.get(&id).and_then(|ordered| ordered.fetched.clone());
                if !names.iter().all(|name| self.has_installed(id, name)) {
                    if let Some((_, user)) = self.users(names).next().filter(|_| fetched.is_some()) {
                        return Err(format!("the volume is in use by {}", user.name));
                    }
                    match fetched {
                        Some(fetched) => self.install(id, &fetched),
                        None => self.install_moved(id, &received.ok_or("the last pass is missing")?),
                    }
                }
            }
            VolumeAction::Discard => {
                moves.incoming.remove(&id);
                self.memory.backups.remove(&id);
                names.iter().for_each(|name| self.uninstall(id, name));
            }
            VolumeAction::Retire => {
                moves.reached.remove(&id);
                for name in names {
                    if !self.kept.contains_key(&(id, name.clone()))
                        && self.directory.as_ref() != Some(name)
                        && let Some(volume) = self.take_unused(name)
                    {
                        self.kept.insert((id, name.clone()), volume);
                    }
                }
            }
            VolumeAction::Release => {
                moves.incoming.remove(&id);
                moves.reached.remove(&id);
                self.memory.backups.remove(&id);
            }
            other => return Err(format!("this order is not simulated: {other:?}")),
        }
        Ok(())
    }

    /// Deletes the files that a cancelled move has brought, and returns to the previous ones.
    fn uninstall(&mut self, id: MoveId, name: &str) {
        if self.has_installed(id, name) {
            let kept = self.kept.remove(&(id, name.to_owned()));
            let files = kept.as_ref().map_or_else(|| self.empty_files(), |kept| kept.files);
            self.volumes.entry(name.to_owned()).and_modify(|volume| {
                *volume = Volume { files, stamp: kept.map_or(volume.stamp, |kept| kept.stamp), installed: None };
            });
        }
    }
}

/// Makes a pass. As on a real host, only the next order learns that it is complete.
pub(super) fn send(
    world: &World,
    all: &mut AllDisks,
    (host, to): (usize, NodeId),
    id: MoveId,
    names: &[String],
    goal: PassGoal,
) -> OrderState {
    if all.hosts[host].memory.moves.reached.get(&id).is_some_and(|reached| *reached >= goal) {
        return OrderState::Complete;
    }
    let mut pass = || -> Result<(), String> {
        if let Some((_, user)) = all.hosts[host].users(names).next().filter(|_| goal == PassGoal::Last) {
            return Err(format!("the volume is still in use by {}", user.name));
        }
        let files = all.hosts[host].read(names)?;
        let target = world.host_of(to).filter(|target| world.can_talk(host, *target)).ok_or("the target does not answer")?;
        all.hosts[target].accept()?;
        if all.hosts[host].is_slow() || all.hosts[target].is_slow() {
            return Ok(());
        }
        let incoming = all.hosts[target].memory.moves.incoming.get_mut(&id);
        let incoming = incoming.filter(|incoming| world.hosts[host].node() == Some(incoming.from));
        let incoming = incoming.ok_or("no manager has ordered this node to accept the volume")?;
        (incoming.files, incoming.has_last_pass) = (files, goal == PassGoal::Last);
        all.hosts[host].memory.moves.reached.insert(id, goal);
        Ok(())
    };
    pass().map_or_else(OrderState::Failed, |()| OrderState::Working)
}
