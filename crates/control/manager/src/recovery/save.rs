//! Keeps the stacks of a protected swarm in its target: a few seconds after each change, and once a day without any.

use std::hash::Hasher;
use std::sync::Arc;
use std::time::Duration;

use skep_options::protect::{KEEP, SINCE, stacks_secret};
use skep_plan::recovery;
use skep_state::{ObjectKey, Op, Store, Transaction, encode_backup};
use skep_types::backoff::Backoff;
use skep_types::backup::BackupFailure;
use skep_types::control::ControlError;
use skep_types::digest::Fnv;
use skep_types::object::Cluster;
use skep_types::recovery::{RecoveryState, RecoveryStatus, SavedImage, WrittenBackup};
use skep_types::{Secret, Time};
use skep_units::text::brief;
use tokio::time::Instant;

use super::{SwarmBackups, SwarmTarget};
use crate::control::secret_access;
use crate::error::WriteError;
use crate::shared::Shared;
use crate::topics::Topic;
use crate::{Manager, leader, reads};

/// Name of the loop in the metrics.
pub(crate) const NAME: &str = "recovery";
/// Changes within this time give one backup.
const GATHER: Duration = Duration::from_secs(2);
/// Share of the time that looking for changes may take, as a divisor.
const SHARE: u32 = 50;
/// Interval between two looks without a change of the tables.
const IDLE: Duration = Duration::from_secs(60);
/// Age at which a backup is made again. That finds damage in the target, and shows that its keys still work.
const REFRESH: Duration = Duration::from_secs(86_400);
/// Delays after failures with the same content. Each attempt reads all images.
const RETRY: Backoff = Backoff { first: Duration::from_secs(15), max: Duration::from_secs(3600) };
/// Max length of an error in characters.
const MAX_ERROR: usize = 400;

/// The content that the target should have.
struct Wanted {
    bytes: Vec<u8>,
    images: Vec<SavedImage>,
    /// Digests of both. They change with the settings, too.
    digests: [u64; 2],
    /// See [`WrittenBackup::target`].
    target: u64,
}

impl Wanted {
    /// Returns `None` if the swarm makes no backups. One that has never had a stack must not look like a successor of others.
    fn of(store: &Store) -> Option<Self> {
        let target = recovery::target(store).filter(|_target| !recovery::is_rehearsal(store))?;
        let saved = recovery::save(store);
        if saved.stacks.is_empty() && recovery::state(store).stacks.is_none() {
            return None;
        }
        let images = recovery::images(saved.stacks.values());
        let name = |image: &SavedImage| format!("{} {}", image.pin.as_ref().map_or("", |pin| &pin.id), image.name);
        let mut names: Vec<String> = images.iter().map(name).collect();
        names.sort_unstable();
        let bytes = encode_backup(&saved);
        let since = store.cluster().and_then(|cluster| cluster.spec.labels.get(SINCE)).map_or("", String::as_str);
        let digest = |content: &[u8]| {
            let mut digest = Fnv::default();
            [target.to.as_bytes(), target.secret.as_bytes(), since.as_bytes(), content]
                .into_iter()
                .for_each(|part| digest.write(part));
            digest.finish()
        };
        let digests = [digest(&bytes), digest(names.concat().as_bytes())];
        Some(Self { digests, bytes, images, target: recovery::target_digest(store) })
    }

    /// Returns whether the backup of the stacks is due, and that of the images.
    fn due(&self, state: &RecoveryState, now: Time) -> [bool; 2] {
        let is_due = |last: Option<WrittenBackup>, digest| {
            last.is_none_or(|last| last.digest != digest || now.since(last.at) >= REFRESH)
        };
        [is_due(state.stacks, self.digests[0]), is_due(state.images, self.digests[1])]
    }
}

/// The attempts to store the same content that have failed.
struct Failures {
    digests: [u64; 2],
    count: u32,
    next: Instant,
}

/// Backs up the stacks while this manager is the leader.
pub(crate) async fn run(shared: &Arc<Shared>) {
    let Some(backups) = shared.config.backups.clone() else { return std::future::pending().await };
    let [mut objects, mut cluster, mut nodes, mut deploys] =
        [Topic::Objects, Topic::Cluster, Topic::Nodes, Topic::Deploys].map(|topic| shared.tables.topics.watch(topic));
    let mut failures: Option<Failures> = None;
    loop {
        let pause = look(shared, &*backups, &mut failures).await;
        tokio::time::sleep(pause.max(GATHER)).await;
        let idle = failures.as_ref().map_or(IDLE, |failures| failures.next.duration_since(Instant::now()).min(IDLE));
        let is_active = recovery::target(&shared.store()).is_some();
        tokio::select! {
            _ = cluster.changed() => {}
            _ = objects.changed(), if is_active => {}
            _ = nodes.changed(), if is_active => {}
            _ = deploys.changed(), if is_active => {}
            () = tokio::time::sleep(idle), if is_active => {}
        }
    }
}

/// Makes the backups that are due. Returns the min time until the next look.
async fn look(shared: &Arc<Shared>, backups: &dyn SwarmBackups, failures: &mut Option<Failures>) -> Duration {
    let store = shared.store();
    let now = shared.clock.now();
    let begun = Instant::now();
    if recovery::is_deploying(&store, now) {
        return Duration::ZERO;
    }
    let tables = Arc::clone(&store);
    let Ok(wanted) = leader::compute(shared, NAME, move || Wanted::of(&tables)).await else { return IDLE };
    let pause = begun.elapsed() * SHARE;
    let mut state = recovery::state(&store);
    let Some(wanted) = wanted.filter(|wanted| wanted.due(&state, now).contains(&true)) else {
        *failures = None;
        state.failure = None;
        note(shared, &state).await;
        return pause;
    };
    failures.take_if(|failures| failures.digests != wanted.digests);
    if failures.as_ref().is_some_and(|failures| failures.next > Instant::now()) {
        return pause;
    }
    let target = target(&store);
    drop(store);
    let digests = wanted.digests;
    let result = async { write(backups, &target?, wanted, &mut state, now).await }.await;
    state.failure = result.err().map(|error| {
        tracing::warn!(error, "backups: the backup of the stacks failed; trying again");
        let count = failures.as_ref().map_or(0, |failures| failures.count);
        *failures = Some(Failures { digests, count: count + 1, next: Instant::now() + RETRY.nth(count) });
        let at = state.failure.as_ref().map_or(now, |(_, first)| first.at);
        (shared.config.node, BackupFailure { at, text: brief(&error, MAX_ERROR) })
    });
    note(shared, &state).await;
    pause
}

fn target(store: &Store) -> Result<SwarmTarget, String> {
    let target = recovery::target(store).ok_or("the swarm has no target")?;
    let access = secret_access(store, &stacks_secret(target.secret), target.to);
    let access = access.map_err(|_| "its secret is missing or invalid: run skep protect --key FILE")?;
    let (origin, has_stacks) = (recovery::origin(store), recovery::has_stacks(store));
    Ok(SwarmTarget { location: target.to.to_owned(), access, origin, until: None, has_stacks })
}

/// Stores the images first, because the stacks need them.
async fn write(
    backups: &dyn SwarmBackups,
    target: &SwarmTarget,
    wanted: Wanted,
    state: &mut RecoveryState,
    now: Time,
) -> Result<(), String> {
    let [are_stacks_due, are_images_due] = wanted.due(state, now);
    let [stacks, images] = wanted.digests.map(|digest| Some(WrittenBackup { at: now, digest, target: wanted.target }));
    let mut lack = None;
    if are_images_due {
        if !wanted.images.is_empty() {
            lack = backups.save_images(target, KEEP, &wanted.images).await?;
        }
        state.images = if lack.is_none() { images } else { None };
    }
    if are_stacks_due {
        backups.save_stacks(target, KEEP, wanted.bytes).await?;
        state.stacks = stacks;
        tracing::info!(target = target.location, "backups: the stacks are backed up");
    }
    lack.map_or(Ok(()), Err)
}

/// Stores the results in the tables.
async fn note(shared: &Shared, results: &RecoveryState) {
    let write = |store: &Store| -> Result<_, WriteError> {
        let mut transaction = Transaction::new(shared.clock.now(), Vec::new(), Vec::new());
        let old = recovery::state(store);
        // A recovery may have given the swarm another origin meanwhile.
        let new =
            RecoveryState { stacks: results.stacks, images: results.images, failure: results.failure.clone(), ..old.clone() };
        if let Some(cluster) = store.cluster()
            && new != old
            && results.origin == old.origin
        {
            transaction.reads.push((ObjectKey::Cluster, cluster.meta.version));
            transaction
                .ops
                .push(Op::PutCluster(Box::new(Cluster { recovery: Some(Box::new(new)), ..Cluster::clone(cluster) })));
        }
        Ok((transaction, ()))
    };
    if let Err(error) = shared.decide(write).await {
        tracing::warn!(%error, "backups: cannot store the result of the backup of the stacks; making it again");
    }
}

impl Manager {
    /// Returns the key of the backups of the stacks, which the user keeps in the file of `skep protect`.
    #[must_use]
    pub fn stacks_key(&self) -> Option<Secret> {
        target(&self.shared.store()).ok().map(|target| target.access.key)
    }

    /// Returns the state of the backup of the stacks.
    ///
    /// # Errors
    /// [`ControlError`] if there is no quorum.
    pub async fn recovery_status(&self) -> Result<RecoveryStatus, ControlError> {
        let store = reads::current_store(&self.shared).await?;
        let state = recovery::state(&store);
        let stored = [state.stacks, state.images].map(|last| last.map(|last| last.digest));
        let is_current = Wanted::of(&store).is_none_or(|wanted| wanted.digests.map(Some) == stored);
        Ok(RecoveryStatus { target: recovery::target(&store).map(|target| target.to.to_owned()), state, is_current })
    }
}
