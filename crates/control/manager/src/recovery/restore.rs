//! Carries out the steps of a recovery, on the manager that gets the requests.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::Hasher;
use std::time::Duration;

use skep_plan::recovery;
use skep_state::Store;
use skep_types::backup::BackupAccess;
use skep_types::control::{ControlError, ControlRequest};
use skep_types::decode::Decode;
use skep_types::deploy::{DeployOrder, DeployOrigin, DeployRequest, OrderedService};
use skep_types::digest::Fnv;
use skep_types::file::FileKind;
use skep_types::object::Node;
use skep_types::recovery::{
    Difference, FORMAT, RecoveredObject, RecoveryPlan, RecoveryRequest, RecoveryStep, SwarmBackup, VolumeBackups,
};
use skep_types::stored_backup::{BackupInfo, FetchOrder, Reading, StoredBackup};
use skep_types::{MoveId, OriginId};

use super::{SwarmBackups, SwarmTarget};
use crate::error::refused;
use crate::restore::read_on;
use crate::volumes::await_report;
use crate::{Manager, reads};

/// Time for reading the list of a volume's backups. An object store that fails is tried for about 20 seconds.
const LISTING: Duration = Duration::from_secs(120);

/// A request with the backup that it selects.
struct Recovery<'a> {
    manager: &'a Manager,
    request: &'a RecoveryRequest,
    saved: SwarmBackup,
    plan: RecoveryPlan,
}

fn ambiguous(target: &str, found: &[&BackupInfo]) -> String {
    if found.is_empty() {
        return format!(
            "{target} has no backup of stacks from this time. Only a swarm with skep protect --to makes them. skep volume backups \
             --key FILE lists what the target has"
        );
    }
    let describe = |backup: &&BackupInfo| format!("{} (newest {}, from {})", backup.origin, backup.time.rfc3339(), backup.host);
    let all: Vec<String> = found.iter().map(describe).collect();
    format!("{target} has the backups of several swarms: {}: choose one with --origin", all.join(", "))
}

/// Reads the backup that a request selects.
async fn read(
    backups: &dyn SwarmBackups,
    store: &Store,
    request: &RecoveryRequest,
) -> Result<(SwarmTarget, StoredBackup, SwarmBackup), String> {
    let RecoveryRequest { target: location, access, stacks_key, origin, until, .. } = request.clone();
    let access = BackupAccess { key: stacks_key, ..access };
    let mut target = SwarmTarget { location, access, origin: origin.unwrap_or_default(), until, has_stacks: false };
    if origin.is_none() {
        let listed = backups.list(&target).await?;
        target.origin = recovery::choose(store, &listed, until).map_err(|found| ambiguous(&target.location, &found))?;
    }
    let (backup, bytes) = backups.read_stacks(&target).await?;
    match SwarmBackup::from_msgpack(&bytes) {
        Ok(read) if read.value.format == FORMAT => Ok((target, backup, read.value)),
        _ => Err(format!("a newer release has made the backup in {}: upgrade this host", target.location)),
    }
}

impl Manager {
    /// Makes a step of a recovery. Returns the work that was left before it.
    ///
    /// # Errors
    /// [`ControlError`] if the target cannot be read, the step fails, or there is no quorum.
    pub async fn recover(&self, request: &RecoveryRequest) -> Result<RecoveryPlan, ControlError> {
        let shared = &*self.shared;
        let backups = shared.config.backups.as_deref().ok_or_else(|| refused("this manager cannot read backups".to_owned()))?;
        let store = reads::current_store(shared).await?;
        let (target, backup, saved) = read(backups, &store, request).await.map_err(refused)?;
        let plan = recovery::plan(&store, &saved, backup, request, shared.config.node).map_err(refused)?;
        drop(store);
        let mut recovery = Recovery { manager: self, request, saved, plan };
        match &request.step {
            RecoveryStep::Plan => recovery.choose_all().await?,
            RecoveryStep::Objects => {
                // Without the rehearsal, the first object could have an effect.
                for object in &recovery.plan.objects {
                    self.call(ControlRequest::Recover(Box::new(object.clone()))).await?;
                }
                backups.load_images(&target, &recovery.plan.images).await.map_err(refused)?;
            }
            RecoveryStep::Volume(name) => recovery.restore(name).await?,
            RecoveryStep::Stack(name) => recovery.deploy(name).await?,
            RecoveryStep::Replace if request.replaces => {
                let stacks = recovery.saved.stacks.keys().cloned().collect();
                let SwarmBackup { webhook, zone, keys, .. } = recovery.saved;
                let object = RecoveredObject::Replacement { origin: target.origin, webhook, zone, keys, stacks };
                self.call(ControlRequest::Recover(Box::new(object))).await?;
            }
            RecoveryStep::Replace => return Err(refused("a rehearsal replaces no swarm".to_owned())),
        }
        Ok(recovery.plan)
    }
}

impl Recovery<'_> {
    /// Returns the order that reads the backups of a volume and its group.
    fn order(&self, name: &str) -> Result<FetchOrder, ControlError> {
        let volume = &self.saved.volumes[name];
        let (from, access) = match &volume.backups {
            VolumeBackups::Own { to, secret } => {
                let is_it =
                    |file: &&skep_types::file::StoredFile| file.spec.kind == FileKind::Secret && file.spec.name == *secret;
                let content = self.saved.files.iter().find(is_it).map(|file| &*file.spec.data.0).unwrap_or_default();
                let unusable = |e| refused(format!("restore {name}: secret {secret}: {e}"));
                (to.clone(), BackupAccess::read(content, to).map_err(unusable)?)
            }
            _ => (self.request.target.clone(), self.request.access.clone()),
        };
        let origin = |name: &String| Some((name.clone(), self.saved.volumes.get(name)?.origin?));
        let preferred = volume.group.iter().filter_map(origin).collect();
        let mut origins = self.request.volume_origins.clone();
        origins.retain(|name, _| volume.group.contains(name));
        Ok(FetchOrder {
            from,
            access,
            until: self.request.until.or(Some(skep_types::Time::LATEST)),
            origins,
            preferred,
            ..FetchOrder::default()
        })
    }

    /// Returns the missing volumes in the group of one.
    fn group(&self, name: &str) -> Vec<String> {
        let group = self.saved.volumes.get(name).into_iter().flat_map(|volume| &volume.group);
        group.filter(|other| self.plan.volumes.contains_key(*other)).cloned().collect()
    }

    /// Returns the backups of those volumes in a group that have any.
    async fn choose(&self, name: &str) -> Result<Vec<StoredBackup>, ControlError> {
        let shared = &*self.manager.shared;
        let order = self.order(name)?;
        let node = self.plan.volumes[name].node;
        let read = async |names: Vec<String>, reading| {
            read_on(shared, node, MoveId(shared.clock.new_id()), names, (order.clone(), reading), Some(LISTING)).await
        };
        let failed = |cause: String| {
            let remedy = "To choose other backups, repeat this command with --at TIME, or with --origin VOLUME=ORIGIN";
            refused(format!("{}: {cause}. {remedy}", self.plan.volumes[name].hostname))
        };
        let found = read(self.group(name), Reading::Find).await.map_err(failed)?;
        let names: Vec<String> = found.listed.into_iter().map(|backup| backup.volume).collect();
        if names.is_empty() {
            return Ok(Vec::new());
        }
        Ok(read(names, Reading::Choose).await.map_err(failed)?.backups)
    }

    async fn choose_all(&mut self) -> Result<(), ControlError> {
        let mut seen = BTreeSet::new();
        let mut chosen = BTreeMap::new();
        for name in self.plan.volumes.keys() {
            if !seen.contains(name) {
                chosen.extend(self.choose(name).await?.into_iter().map(|backup| (backup.volume.clone(), backup)));
                seen.extend(self.group(name));
            }
        }
        self.plan.volumes.iter_mut().for_each(|(name, volume)| volume.backup = chosen.remove(name));
        let without = self.plan.volumes.extract_if(.., |_, volume| volume.backup.is_none());
        self.plan.differences.extend(without.map(|(name, _)| (name, Difference::Empty)));
        self.stop_empty();
        Ok(())
    }

    /// A rehearsal shows whether the services can start.
    fn stop_empty(&mut self) {
        if self.request.replaces {
            recovery::stop_empty(&self.saved, &mut self.plan);
        }
    }

    async fn restore(&self, name: &str) -> Result<(), ControlError> {
        let shared = &*self.manager.shared;
        let Some(volume) = self.plan.volumes.get(name) else { return Ok(()) };
        let chosen = self.choose(name).await?;
        if chosen.is_empty() {
            return Ok(());
        }
        let mut order = self.order(name)?;
        order.until = StoredBackup::time_of(&chosen);
        order.origins = chosen.iter().map(|backup| (backup.volume.clone(), backup.origin)).collect();
        let directory = |name: &String| Some((name.clone(), self.plan.volumes.get(name)?.directory.clone()?));
        order.directories = order.origins.keys().filter_map(directory).collect();
        let origins: BTreeMap<String, OriginId> = order.origins.clone();
        let names: Vec<String> = origins.keys().cloned().collect();
        // A repeated request finds the download of one that was interrupted.
        let mut digest = Fnv::default();
        digest.write(format!("{names:?} {:?}", order.until).as_bytes());
        let id = MoveId(volume.node.0 ^ u128::from(digest.finish()));
        let restored = read_on(shared, volume.node, id, names, (order, Reading::ToVolume), None).await;
        restored.map_err(|cause| refused(format!("{}: {cause}", volume.hostname)))?;
        let is_reported = |_: &Store, node: &Node| {
            origins.iter().all(|(name, origin)| {
                node.volume(name).is_none_or(|found| found.files.is_some_and(|files| files.stamp.origin.is_related(*origin)))
            })
        };
        await_report(shared, volume.node, name, is_reported).await.map(drop)
    }

    async fn deploy(&mut self, stack: &str) -> Result<(), ControlError> {
        let needed = self.plan.stacks.get(stack).into_iter().flatten().flat_map(|service| &service.volumes);
        for name in needed.filter(|name| self.plan.volumes.contains_key(*name)).cloned().collect::<BTreeSet<_>>() {
            if self.choose(&name).await?.iter().any(|backup| backup.volume == name) {
                return Err(refused(format!("deploy stack {stack}: its volume {name} is not restored yet")));
            }
            self.plan.differences.push((name, Difference::Empty));
        }
        self.stop_empty();
        let missing = self.plan.stacks.get(stack).into_iter().flatten();
        let services: Vec<OrderedService> = missing
            .map(|one| OrderedService { name: one.spec.name.clone(), spec: Some(one.spec.clone()), after: one.after.clone() })
            .collect();
        if services.is_empty() {
            return Ok(());
        }
        let origin = DeployOrigin { author: "recover".to_owned(), ..DeployOrigin::default() };
        // As in a rollback, the specs keep their builds.
        let order = DeployOrder { services, replaces: true, origin, ..DeployOrder::default() };
        self.manager
            .call(ControlRequest::Deploy { stack: stack.to_owned(), request: DeployRequest::Start(order) })
            .await
            .map(drop)
    }
}
