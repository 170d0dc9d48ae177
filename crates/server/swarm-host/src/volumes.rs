//! The volumes of the swarm socket. `volume create` leaves an empty volume on one node, as its definition. The first container makes its own node
//! the holder in the table of volumes, and the planner places later ones there.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::Hasher;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::join_all;
use serde::de::DeserializeOwned;
use skep_engine_api::{BackupInfo, BackupTarget, NewVolume, RestoreOrder, Result, VolumeData, Volumes};
use skep_state::Store;
use skep_types::NodeId;
use skep_types::container::{HostConfig, VolumeInfo};
use skep_types::control::{Code, ControlError, ControlRequest};
use skep_types::digest::Fnv;
use skep_types::host::Progress;
use skep_types::moving::MoveRequest;
use skep_types::spec::MountKind;
use skep_types::standby::StandbyVolume;
use skep_types::volume::{KeptFiles, is_on_disk};
use tokio::sync::mpsc;

use crate::create::NewJob;
use crate::jobs::Job;
use crate::links::is_ready;
use crate::protocol::{Call, VolumeCall};
use crate::{SwarmHost, guard, mounts, not_offered};

/// Max nodes that get definitions of volumes. Each search for a volume needs a tunnel to them.
const MAX_NODES: usize = 100;
/// Volumes with the same value begin on the same node, because the containers of a project often mount several of them.
const PROJECT: &str = "com.docker.compose.project";

fn defining_nodes(store: &Store) -> impl Iterator<Item = NodeId> {
    store.nodes().map(|node| node.id).filter(|node| is_ready(store, *node)).take(MAX_NODES)
}

/// Chooses the node for a definition. Concurrent requests for one name get the same node.
fn first_node(store: &Store, volume: &NewVolume) -> Option<NodeId> {
    let mut hash = Fnv::default();
    // Volumes with options cannot move, so they all get one node.
    let key = if volume.options.is_empty() { volume.name.as_str() } else { "" };
    hash.write(volume.labels.get(PROJECT).map_or(key, String::as_str).as_bytes());
    let nodes: Vec<NodeId> =
        defining_nodes(store).filter(|id| store.node(*id).is_some_and(|node| node.accepts_tasks())).collect();
    nodes.get((hash.finish() as usize).checked_rem(nodes.len())?).copied()
}

fn holder(store: &Store, name: &str) -> Option<NodeId> {
    store.volume(name).map(|record| record.holder).filter(|node| is_ready(store, *node))
}

fn users(store: &Store, name: &str) -> Vec<Job> {
    store.services_near_volume(name).filter_map(|service| Job::of(store, service)).collect()
}

/// True if a volume exists on one node only, and cannot be moved.
fn is_fixed(volume: &VolumeInfo) -> bool {
    let is_local = |kind: &String| kind == "tmpfs" || is_on_disk(&volume.driver, kind);
    volume.anonymous || volume.options.get("type").is_some_and(is_local)
}

/// Lets a container start although the holders of its volumes were removed from the swarm: on the host with the files if it has joined
/// again, or else with empty volumes. Waiting would block the names for good.
fn leave_removed_holders(store: &Store, job: &mut NewJob) -> Result<()> {
    let records: Vec<_> = job.volumes.iter().filter_map(|volume| store.volume(&volume.name)).collect();
    if records.is_empty() || records.iter().any(|record| store.node(record.holder).is_some()) {
        return Ok(());
    }
    job.spec.labels.insert(skep_options::VOLUME_WAIT.to_owned(), "0s".to_owned());
    for claim in records.into_iter().map(|record| &record.claim) {
        let mut reported =
            store.nodes_with_volume(&claim.name).filter_map(|(node, volume)| Some((node.id, volume.files?.stamp.origin)));
        if let Some((node, _)) = reported.find(|(_, origin)| Some(*origin) == claim.files.origin()) {
            job.tie(node, format!("volume {}", claim.name))?;
        }
    }
    Ok(())
}

/// Fails if the files of a volume are on a node that may return.
fn require_holder(store: &Store, name: &str) -> Result<()> {
    let is_down = |node: &NodeId| store.node(*node).is_some() && !is_ready(store, *node);
    let Some(node) = store.volume(name).map(|record| record.holder).filter(is_down) else { return Ok(()) };
    let text = format!(
        "volume {name} is on {}, which is down: wait for the node, or remove it with skep node rm",
        store.node_name(node)
    );
    Err(ControlError::new(Code::Unavailable, text))
}

fn no_volume(name: &str) -> ControlError {
    ControlError::new(Code::NotFound, format!("get {name}: no such volume"))
}

impl SwarmHost {
    async fn call_volume<T: DeserializeOwned>(&self, node: NodeId, call: VolumeCall) -> Result<T> {
        self.link(node).await?.call(Call::Volume(call)).await
    }

    /// Calls the nodes that may have volumes of the socket, and those that report `name`. Leaves out nodes that have gone down meanwhile.
    async fn call_all<T: DeserializeOwned>(&self, name: &str, call: VolumeCall) -> Result<Vec<(NodeId, Result<T>)>> {
        let mut nodes: BTreeSet<NodeId> = skep_types::sync::lock(&self.links).keys().copied().collect();
        let store = self.store()?;
        nodes.extend(defining_nodes(&store).chain(store.nodes_with_volume(name).map(|(node, _)| node.id)));
        nodes.retain(|node| is_ready(&store, *node));
        drop(store);
        let answers = join_all(nodes.iter().map(|node| self.call_volume(*node, call.clone()))).await;
        let store = self.store()?;
        Ok(nodes.into_iter().zip(answers).filter(|(node, _)| is_ready(&store, *node)).collect())
    }

    /// Returns the nodes with a volume, the holder first. Fails if the name belongs to a service or a host.
    async fn copies(&self, name: &str) -> Result<Vec<(NodeId, VolumeInfo)>> {
        guard::ForeignVolumes::of(&*self.store()?).check(name)?;
        let mut found = Vec::new();
        for (node, answer) in self.call_all(name, VolumeCall::Get(name.to_owned())).await? {
            match answer {
                Err(error) if error.code == Code::NotFound => {}
                answer => found.push((node, answer?)),
            }
        }
        let holder = holder(&*self.store()?, name);
        found.sort_by_key(|(node, _)| Some(*node) != holder);
        Ok(found)
    }

    async fn find_volume(&self, name: &str) -> Result<(NodeId, VolumeInfo)> {
        match self.copies(name).await {
            Err(error) if error.code == Code::PermissionDenied => Err(no_volume(name)),
            found => found?.into_iter().next().ok_or_else(|| no_volume(name)),
        }
    }

    /// Adds the named volumes of a new container to its job.
    pub(crate) async fn resolve_volumes(&self, host: &HostConfig, job: &mut NewJob) -> Result<()> {
        for mut volume in mounts::volumes(host).into_iter().filter(|volume| !volume.name.is_empty()) {
            let name = volume.name.clone();
            let mut is_plain = volume.options.is_empty() && is_on_disk(&volume.driver, "");
            if let Some((node, found)) = self.copies(&name).await?.into_iter().next() {
                is_plain = found.is_plain() && !found.anonymous;
                if is_fixed(&found) {
                    job.tie(node, format!("volume {name}"))?;
                } else if is_plain && found.labels.contains_key(PROJECT) {
                    // The planner prefers the node with the definition, if it has the report.
                    self.settle(|store| store.nodes_with_volume(&name).any(|(_, volume)| volume.files.is_some())).await;
                }
                volume = NewVolume { name: name.clone(), driver: found.driver, labels: found.labels, options: found.options };
                // The switch may have been turned off since the volume was created.
                guard::volume(self.allowed, &volume)?;
            }
            if is_plain {
                job.mount(MountKind::Volume, &name);
            }
            job.volumes.push(volume);
        }
        leave_removed_holders(&*self.store()?, job)?;
        self.choose_among_holders(job).await
    }

    /// Chooses the node if volumes are on several. Those without containers can move there.
    async fn choose_among_holders(&self, job: &mut NewJob) -> Result<()> {
        let store = self.store()?;
        let held: Vec<(NodeId, NewVolume)> =
            job.volumes.iter().filter_map(|volume| Some((holder(&store, &volume.name)?, volume.clone()))).collect();
        let nodes: BTreeSet<NodeId> =
            held.iter().map(|(node, _)| *node).chain(job.node.as_ref().map(|(node, _)| *node)).collect();
        if nodes.len() < 2 {
            return Ok(());
        }
        for (node, NewVolume { name, .. }) in &held {
            join_all(users(&store, name).iter().map(|user| self.await_removal(user))).await;
            if let Some(user) = users(&*self.store()?, name).first() {
                job.tie(*node, format!("volume {name} of container {}", user.name()))?;
            }
        }
        let target = job.node.as_ref().map_or(held[0].0, |(node, _)| *node);
        job.tie(target, String::new())?;
        for (_, volume) in held {
            // A move brings only the files, not the labels.
            self.call_volume::<VolumeInfo>(target, VolumeCall::Create(volume)).await?;
        }
        Ok(())
    }

    /// Moves the volumes of a waiting job to its node.
    pub(crate) async fn gather_volumes(&self, job: &NewJob) -> Result<()> {
        let Some((target, _)) = job.node else { return Ok(()) };
        for NewVolume { name, .. } in &job.volumes {
            let is_there = |store: &Store| holder(store, name).is_none_or(|holder| holder == target);
            if is_there(&*self.store()?) {
                continue;
            }
            let (volume, node) = (name.clone(), target.to_string());
            let begin = MoveRequest::Begin { volume, node, from: String::new(), replace: false, repin: false };
            // The leader may have begun the same move because of the job's constraint, so only the result counts.
            let refusal = self.node.call(ControlRequest::MoveVolume(begin)).await.err().map(|error| error.message);
            self.current_store().await?;
            let ended =
                self.until(|store| match store.latest_move(name).map(|(_, state)| state).filter(|state| state.to == target) {
                    _ if is_there(store) => Some(Ok(())),
                    Some(state) if !state.step.is_final() => None,
                    state => Some(Err(refusal.clone().or_else(|| state?.error.clone()).unwrap_or_default())),
                });
            let failed =
                |why| ControlError::new(Code::Conflict, format!("move the volume {name} to the container's node: {why}"));
            ended.await?.map_err(failed)?;
        }
        Ok(())
    }
}

#[async_trait]
impl Volumes for SwarmHost {
    async fn list(&self) -> (Vec<VolumeInfo>, Vec<String>) {
        let answers = match self.call_all::<Vec<VolumeInfo>>("", VolumeCall::List).await {
            Ok(answers) => answers,
            Err(error) => return (Vec::new(), vec![error.message]),
        };
        let store = self.store().unwrap_or_default();
        let foreign = guard::ForeignVolumes::of(&store);
        let (mut all, mut warnings) = (BTreeMap::new(), Vec::new());
        for (node, answer) in answers {
            warnings.extend(answer.as_ref().err().map(|error| format!("{}: {error}", store.node_name(node))));
            for volume in answer.into_iter().flatten().filter(|volume| foreign.check(&volume.name).is_ok()) {
                if holder(&store, &volume.name) == Some(node) || !all.contains_key(&volume.name) {
                    all.insert(volume.name.clone(), volume);
                }
            }
        }
        (all.into_values().collect(), warnings)
    }

    async fn get(&self, name: &str) -> Result<VolumeInfo> {
        Ok(self.find_volume(name).await?.1)
    }

    async fn create(&self, volume: NewVolume) -> Result<VolumeInfo> {
        guard::volume(self.allowed, &volume)?;
        if !volume.name.is_empty()
            && let Some((_, found)) = self.copies(&volume.name).await?.into_iter().next()
        {
            return Ok(found);
        }
        let none = || ControlError::new(Code::Unavailable, "create a volume: no node accepts containers: see skep node ls");
        let node = first_node(&*self.store()?, &volume).ok_or_else(none)?;
        let created: VolumeInfo = self.call_volume(node, VolumeCall::Create(volume)).await?;
        self.events.emit("volume", "create", &created.name, &[("driver", created.driver())]);
        Ok(created)
    }

    async fn remove(&self, name: &str, force: bool) -> Result<()> {
        let copies = self.copies(name).await?;
        require_holder(&*self.store()?, name)?;
        let Some((_, first)) = copies.first() else { return if force { Ok(()) } else { Err(no_volume(name)) } };
        // The holder comes first, and refuses if a container uses the volume.
        for (node, _) in &copies {
            self.call_volume::<()>(*node, VolumeCall::Remove(name.to_owned())).await?;
        }
        self.events.emit("volume", "destroy", name, &[("driver", first.driver())]);
        Ok(())
    }

    async fn size(&self, name: &str) -> Result<u64> {
        self.call_volume(self.find_volume(name).await?.0, VolumeCall::Size(name.to_owned())).await
    }

    async fn kept(&self, _: Duration) -> Vec<(KeptFiles, Option<u64>)> {
        Vec::new()
    }

    async fn remove_kept(&self, _: &str, _: &str) -> Result<()> {
        not_offered()
    }
}

#[async_trait]
impl VolumeData for SwarmHost {
    async fn standbys(&self, _: Duration) -> Vec<(StandbyVolume, Option<u64>)> {
        Vec::new()
    }

    async fn back_up(&self, _: &str, _: BackupTarget, _: &str) -> Result<mpsc::Receiver<Progress>> {
        not_offered()
    }

    async fn backups(&self, _: &str, _: BackupTarget) -> Result<Vec<BackupInfo>> {
        not_offered()
    }

    async fn check_backups(&self, _: &str, _: BackupTarget) -> Result<Vec<BackupInfo>> {
        not_offered()
    }

    async fn prune_backups(&self, _: RestoreOrder) -> Result<Vec<BackupInfo>> {
        not_offered()
    }

    async fn restore(&self, _: RestoreOrder) -> Result<mpsc::Receiver<Progress>> {
        not_offered()
    }
}
