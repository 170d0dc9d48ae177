//! Requests about the backups of a volume: finds their target and a node for the work, and begins restores. `crate::moving` then carries
//! out a restore.

use std::collections::BTreeMap;
use std::sync::Arc;

use skep_plan::backups;
use skep_plan::moving::{self, blocking, in_progress, restore};
use skep_plan::volume::{Ties, User, tied, users};
use skep_state::{ObjectKey, Op, Store, Transaction};
use skep_types::control::{Code, ControlError, ControlResponse};
use skep_types::moving::{OrderState, VolumeAction, VolumeMove, VolumeReport};
use skep_types::object::{Node, NodeState, Service};
use skep_types::reason::Reason;
use skep_types::restore::{BackupAnswer, BackupGoal, BackupRequest, Restore, RestoreSource};
use skep_types::stored_backup::{Reading, StoredBackup};
use skep_types::{MoveId, NodeId, ServiceId, Time};

use super::lookup;
use super::moving::await_previous;
use super::service::DecisionError;
use crate::error::{invalid, refused, rpc};
use crate::restore::{Download, Orders};
use crate::shared::Shared;
use crate::volumes::await_report;

/// The volumes of a request, and the node for its work.
struct Job {
    source: RestoreSource,
    node: Arc<Node>,
    /// The holder of the volume, if it has a record and services use it.
    holder: Option<NodeId>,
    /// The volume of the request comes first.
    volumes: Vec<String>,
    /// Empty without a holder.
    ties: Ties,
}

/// Returns the service that backs up a volume or has this dump, and the node that makes the backups. `flag` names other targets.
pub(crate) fn scheduled(store: &Store, volume: &str, flag: &str) -> Result<(Arc<Service>, Option<NodeId>), ControlError> {
    let candidate = |service: &Arc<Service>| {
        let item = service.backup.as_ref()?.items.get(volume);
        let source = backups::sources(store, service, store.options(service.id).backup()?).remove(volume);
        let last = item.and_then(|item| item.last);
        let node = source.as_ref().and_then(|source| source.node).or(last.map(|last| last.node));
        // A service remembers a volume that it no longer backs up until its next due time.
        let rank = (source.is_some(), last.map(|last| last.at), service.id);
        (item.is_some() || source.is_some()).then(|| (rank, Arc::clone(service), node))
    };
    if let Some((_, service, node)) = store.services().filter_map(candidate).max_by_key(|found| found.0) {
        return Ok((service, node));
    }
    let users = users(store, volume).into_iter().filter(|user| user.service.backup.is_some());
    let has_dumps = |user: &User| store.options(user.service.id).backup().is_some_and(|settings| settings.dump.is_some());
    let (dumps, files): (Vec<User>, Vec<User>) = users.partition(has_dumps);
    // A removed slot whose files are lost gets no further backups, but has the earlier ones.
    if let Some(user) = files.into_iter().next() {
        return Ok((user.service, None));
    }
    Err(rpc(
        Code::NotFound,
        match dumps.first().map(|user| &user.service.spec.name) {
            Some(name) => {
                let dumps = skep_options::backup::dump_name(name);
                format!("the scheduled backups of {name} do not contain the files of {volume}: its dumps are {dumps}")
            }
            None => format!("no service has scheduled backups of {volume}: name their place with {flag} and --key"),
        },
    ))
}

/// Returns the target of the swarm for a volume that no service uses, for example after `skep down`.
fn of_swarm(store: &Store, volume: &str) -> Option<RestoreSource> {
    let target = skep_plan::recovery::target(store).filter(|_| users(store, volume).is_empty())?;
    if store.recorded_backup(volume).is_some_and(|known| known.to != target.to) {
        return None;
    }
    let access = super::backup::secret_access(store, target.secret, target.to).ok()?;
    Some(RestoreSource::Target { location: target.to.to_owned(), access: Box::new(access) })
}

/// Chooses the node for the work: the one with the files or else, best first, one on which their users can continue.
fn default_node(store: &Store, request: &BackupRequest, home: Option<NodeId>, ties: &Ties) -> Result<Arc<Node>, ControlError> {
    let is_ready = |node: &&Arc<Node>| node.state == NodeState::Ready && node.has_working_disks(&ties.volumes);
    if let Some(node) = home.and_then(|id| store.node(id)).filter(is_ready) {
        return Ok(Arc::clone(node));
    }
    let ranked = store.ranked().filter_map(|(_, id)| store.node(id)).chain(store.nodes());
    let rank = |node: &&Arc<Node>| {
        let is_unsuitable = |repin| home.is_some_and(|from| restore::unsuitable(store, ties, (from, node.id), repin).is_some());
        let is_full = skep_plan::lack_of_room(store, &ties.users, node).is_some();
        (is_unsuitable(request.repin), is_unsuitable(true), is_full, node.description.disk())
    };
    ranked
        .filter(is_ready)
        .min_by_key(rank)
        .cloned()
        .ok_or_else(|| refused("no node is ready, with a disk that works".to_owned()))
}

/// Returns the node on which the next task would create a volume without a record: that of its other volumes, or else its former one.
fn awaited_on<'a>(store: &'a Store, volume: &str) -> Option<&'a Arc<Node>> {
    if store.volume(volume).is_some() {
        return None;
    }
    let ties = tied(store, [volume.to_owned()]);
    let beside = ties.volumes.iter().filter_map(|name| Some(store.volume(name)?.holder));
    let former = |user: &User| user.service.volume_nodes.iter().find(|(slot, _)| *slot == user.slot).map(|(_, node)| *node);
    let node = store.node(beside.chain(ties.users.iter().filter_map(former)).next()?)?;
    (node.accepts_tasks() && ties.fit(node)).then_some(node)
}

impl Job {
    fn new(store: &Store, request: &BackupRequest) -> Result<Self, ControlError> {
        let volume = &request.volume;
        let (source, made_on) = match &request.source {
            Some(source) => (source.clone(), None),
            None => match scheduled(store, volume, "--from") {
                Ok((service, node)) => (RestoreSource::Scheduled(service.id), node),
                Err(error) => (of_swarm(store, volume).ok_or(error)?, None),
            },
        };
        let record = store.volume(volume);
        let ties = record.map(|_| tied(store, [volume.clone()])).filter(|ties| !ties.users.is_empty());
        let holder = record.map(|record| record.holder).filter(|_| ties.is_some());
        let ties = ties.unwrap_or_default();
        let node = match request.node.as_str() {
            "" => {
                let home = record.map(|record| record.holder).or_else(|| Some(awaited_on(store, volume)?.id)).or(made_on);
                default_node(store, request, home, &ties)?
            }
            name => lookup::node(store, name)?,
        };
        let host = &node.description.hostname;
        if node.state != NodeState::Ready {
            return Err(refused(format!("{host} is {}: choose another node with --node", node.state.as_str())));
        }
        let mut volumes = vec![volume.clone()];
        let is_for_all =
            matches!(request.goal, BackupGoal::Read(Reading::Choose | Reading::Copy(_), _) | BackupGoal::Restore(_));
        if let Some(holder) = holder.filter(|_| is_for_all && !request.is_alone) {
            volumes.extend(backups::held_with(store, &ties, holder).into_iter().filter(|name| name != volume));
        }
        if let BackupGoal::Read(Reading::Copy(order), _) = &request.goal {
            volumes.retain(|name| name == volume || order.names.contains_key(name));
        }
        Ok(Self { source, node, holder, volumes, ties })
    }

    /// Checks that the services of the volumes can be stopped, and started on the node. Returns the holder.
    fn check(&self, store: &Store, request: &BackupRequest) -> Result<NodeId, ControlError> {
        let (volume, to) = (&request.volume, self.node.id);
        let from = self.holder.ok_or_else(|| refused(format!("no service uses {volume} any more: run the command again")))?;
        if let Some(state) = self.volumes.iter().find_map(|name| in_progress(store, name)) {
            let (what, host) =
                (if state.restore.is_some() { "being restored on" } else { "moving to" }, store.node_name(state.to));
            return Err(refused(format!("{volume} is {what} {host}: wait, or use skep volume move --cancel {volume}")));
        }
        let is_tied = |state: &&VolumeMove| state.volumes.iter().any(|name| self.ties.volumes.contains(name));
        let mut moves = store.moves().map(|(_, state)| state).filter(is_tied);
        if moves.any(|state| restore::is_rolling_back(store, state) && state.to == to) {
            return Err(refused(format!("the previous restore of {volume} is still being rolled back: try again")));
        }
        if self.volumes.iter().any(|name| self.node.volume(name).is_some_and(|volume| volume.has_options)) {
            let host = &self.node.description.hostname;
            return Err(refused(format!(
                "the options of {volume} on {host} place its files elsewhere: restore them with --to"
            )));
        }
        let unsuitable = restore::unsuitable(store, &self.ties, (from, to), request.repin);
        let left_behind = || restore::left_behind(store, &self.ties, (from, to)).filter(|_| !request.is_alone);
        match unsuitable.or_else(|| restore::needless_stop(store, &self.ties, (from, to))).or_else(left_behind) {
            Some(reason) => Err(refused(format!("{volume} cannot be restored on {}: {reason}", store.node_name(to)))),
            None => Ok(from),
        }
    }

    fn answer(&self, store: &Store, id: MoveId, report: VolumeReport) -> ControlResponse {
        let users = self.ties.users.iter().map(|user| (user.service.spec.name.clone(), user.tasks(store).next().is_some()));
        let host = self.node.description.hostname.clone();
        ControlResponse::Backups(Box::new(BackupAnswer {
            id,
            node: self.node.id,
            host,
            users: users.collect(),
            report,
            ..BackupAnswer::default()
        }))
    }
}

/// Answers a request.
pub(super) async fn answer(shared: &Shared, request: &BackupRequest) -> Result<ControlResponse, ControlError> {
    if matches!(request.goal, BackupGoal::Make(None) | BackupGoal::Read(_, None)) {
        // The service that has made the backups may have been removed a moment ago.
        crate::backups::protect_all(shared).await.map_err(DecisionError::from)?;
    }
    let store = shared.store();
    match &request.goal {
        BackupGoal::Make(mark) => super::backup_now::answer(shared, request, *mark).await,
        BackupGoal::Prove(mark) => crate::proofs::answer(shared, &request.volume, *mark).await,
        BackupGoal::Restore(backups) => {
            let job = Job::new(&store, request)?;
            Ok(job.answer(&store, begin(shared, request, backups).await?, VolumeReport::default()))
        }
        BackupGoal::Release(id) => {
            let job = Job::new(&store, request)?;
            Ok(job.answer(&store, *id, read(shared, request, &job, *id, None).await?))
        }
        BackupGoal::Read(reading, id) => {
            let job = Job::new(&store, request)?;
            match reading {
                Reading::Choose if job.holder.is_some() => drop(job.check(&store, request)?),
                Reading::Prune if skep_plan::recovery::is_rehearsal(&store) => {
                    return Err(refused(
                        "this swarm is a rehearsal, and deletes no backups: use the swarm that makes them".to_owned(),
                    ));
                }
                Reading::Copy(_) if let Some(cause) = skep_plan::proofs::obstacle(&store) => {
                    return Err(refused(format!("copy {}: {cause}", request.volume)));
                }
                Reading::ToVolume if job.holder.is_some() => {
                    return Err(refused("a service uses the volume: try again".to_owned()));
                }
                Reading::Paths { directory: None, .. } if id.is_none() => require_files(&store, &request.volume, job.node.id)?,
                // Only before the work begins: its files then count for the next task.
                Reading::ToVolume if id.is_none() => {
                    if let Some(node) = awaited_on(&store, &request.volume).filter(|node| node.id != job.node.id) {
                        let volume = &request.volume;
                        let there = node.name();
                        let here = job.node.name();
                        return Err(refused(format!(
                            "the next task of {volume} starts on {there}, and would not find it on {here}: restore it without --node, \
                             and move it while the task runs"
                        )));
                    }
                }
                _ => {}
            }
            let has_time = matches!(
                reading,
                Reading::Choose | Reading::ToDirectory(_) | Reading::Files(_) | Reading::Paths { .. } | Reading::Copy(_)
            );
            if id.is_none() && request.until.is_some() && has_time {
                flush_history(shared, &store, request, &job).await;
            }
            let id = id.unwrap_or_else(|| MoveId(shared.clock.new_id()));
            let report = read(shared, request, &job, id, Some(reading)).await?;
            if let RestoreSource::Scheduled(service) = &job.source
                && (matches!(reading, Reading::Check) || shows_loss(&store, *service, reading, &report, shared.clock.now()))
            {
                note_check(shared, *service, &request.volume, job.node.id, &report).await;
            }
            if let (Reading::ToVolume, Some(backup)) = (reading, report.backups.first()) {
                // Nodes with very many volumes report only a part of them.
                let is_reported = |_: &Store, node: &Node| {
                    node.volume(&backup.volume)
                        .is_none_or(|found| found.files.is_some_and(|files| files.stamp.origin.is_related(backup.origin)))
                };
                await_report(shared, job.node.id, &backup.volume, is_reported).await?;
            }
            if let Reading::Copy(order) = reading {
                for copy in report.backups.iter().filter_map(|backup| order.names.get(&backup.volume)) {
                    let has_files = |_: &Store, node: &Node| node.volume(copy).is_none_or(|found| found.files.is_some());
                    await_report(shared, job.node.id, copy, has_files).await?;
                }
            }
            Ok(job.answer(&store, id, report))
        }
    }
}

/// Fails unless changes of a node's files reach the tasks of a volume.
fn require_files(store: &Store, volume: &str, node: NodeId) -> Result<(), ControlError> {
    if let Some(record) = store.volume(volume).filter(|record| record.holder != node) {
        let holder = store.node_name(record.holder);
        return Err(refused(format!(
            "the files of {volume} are on {holder}: restore them when it is ready, or use --to DIRECTORY"
        )));
    }
    match in_progress(store, volume) {
        Some(_) => Err(refused(format!("{volume} is being moved or restored: try again afterwards"))),
        None => Ok(()),
    }
}

/// Lets the holder send its latest changes. Without them, the answer has an earlier time.
async fn flush_history(shared: &Shared, store: &Store, request: &BackupRequest, job: &Job) {
    let holder = store.volume(&request.volume).and_then(|record| store.node(record.holder));
    if let Some(node) = holder.filter(|node| node.state == NodeState::Ready && skep_plan::standby::has_journals(node)) {
        let mut orders = Orders { shared, clients: &mut BTreeMap::new(), id: MoveId::default(), volumes: &job.volumes };
        if let Err(error) = orders.send(node.id, VolumeAction::FlushHistory).await {
            tracing::warn!(volume = request.volume, %error, "backups: the latest changes have not reached the target");
        }
    }
}

/// True if a list has found no backups, which proves as much as a check.
fn shows_loss(store: &Store, service: ServiceId, reading: &Reading, report: &VolumeReport, now: Time) -> bool {
    /// Time for a list. One that has begun before the end of the first backup rightly finds none.
    const LISTING: std::time::Duration = std::time::Duration::from_secs(5);
    matches!(reading, Reading::List)
        && report.listed.is_empty()
        && report.reason != Some(Reason::OtherVolume)
        && store.service(service).is_some_and(|service| now.since(service.meta.updated_at) > LISTING)
}

/// Stores the result of a check, so that `skep why` does not call a damaged backup good. The user gets the report in any case.
async fn note_check(shared: &Shared, service: ServiceId, volume: &str, node: NodeId, report: &VolumeReport) {
    let failure = match &report.state {
        OrderState::Working => return,
        OrderState::Failed(text) | OrderState::Impossible(text) => Some(text.as_str()),
        OrderState::Complete => report.listed.is_empty().then_some("the target has no backups"),
    };
    let changed = |store: &Store| {
        let old = store.service(service)?;
        match failure {
            // Only the node that makes the backups must reach their target.
            Some(_) if scheduled(store, volume, "--from").ok()?.1 != Some(node) => None,
            Some(cause) => backups::after_failed_check(old, volume, cause),
            None => backups::with_check(old, volume, &report.listed, shared.clock.now()),
        }
    };
    if changed(&shared.store()).is_none() {
        return;
    }
    let stored = shared.decide(|store| -> Result<_, DecisionError> {
        let (mut reads, mut ops) = (Vec::new(), Vec::new());
        if let Some(next) = changed(store) {
            reads.push((ObjectKey::Service(service), next.meta.version));
            ops.push(Op::PutService(Box::new(next)));
        }
        Ok((Transaction::new(shared.clock.now(), reads, ops), ()))
    });
    if let Err(error) = stored.await {
        tracing::warn!(volume, error = ControlError::from(error).message, "backups: the result of a check was not stored");
    }
}

/// Orders the node to read backups, or queries the state of that. Without `reading`, the nodes forget the work.
async fn read(
    shared: &Shared,
    request: &BackupRequest,
    job: &Job,
    id: MoveId,
    reading: Option<&Reading>,
) -> Result<VolumeReport, ControlError> {
    let store = shared.store();
    let mut download = Download::new(&store, &job.source).map_err(refused)?;
    let origin = |name: &String| Some((name.clone(), store.volume(name)?.claim.files.origin()?));
    download.order.preferred = job.volumes.iter().filter_map(origin).collect();
    download.order.origins.extend(request.origin.map(|origin| (request.volume.clone(), origin)));
    let wants_latest = reading != Some(&Reading::Prune) && backups::is_lost(&store, &request.volume);
    download.order.until = request.until.or(wants_latest.then_some(Time::LATEST));
    let keeper = download.keeper(job.node.id);
    let last = reading.map(|reading| VolumeAction::Read(Box::new(download.order), reading.clone()));
    let mut orders = Orders { shared, clients: &mut BTreeMap::new(), id, volumes: &job.volumes };
    let mut report = VolumeReport::default();
    for (node, action) in keeper.into_iter().chain([(job.node.id, last.unwrap_or(VolumeAction::Release))]) {
        let action = if reading.is_some() { action } else { VolumeAction::Release };
        let named = |text: &str| format!("{}: {text}", store.node_name(node));
        report = orders.send(node, action).await.map_err(|e| rpc(e.code, named(&e.message)))?;
        if let OrderState::Failed(text) | OrderState::Impossible(text) = &mut report.state {
            let cause = text.split_once(": ").map_or("", |(_, cause)| cause);
            let is_other = job.volumes.iter().skip(1).any(|other| cause.split([' ', ':', ',', '/']).any(|word| word == other));
            *text = named(text);
            if is_other && !matches!(reading, Some(Reading::Copy(_))) {
                *text += &format!(". To restore only {}, add --alone", request.volume);
                report.reason = Some(Reason::OtherVolume);
            }
            break;
        }
    }
    Ok(report)
}

/// Stores a restore with the set of its volumes.
async fn begin(shared: &Shared, request: &BackupRequest, backups: &[StoredBackup]) -> Result<MoveId, ControlError> {
    await_previous(shared, &Vec::from_iter(backups.iter().map(|backup| backup.volume.clone()))).await;
    let id = MoveId(shared.clock.new_id());
    let decide =
        |store: &Store| -> Result<_, DecisionError> { Ok((started(store, request, backups, id, shared.clock.now())?, ())) };
    shared.decide(decide).await?;
    shared.moves.wake();
    Ok(id)
}

fn started(
    store: &Store,
    request: &BackupRequest,
    backups: &[StoredBackup],
    id: MoveId,
    now: Time,
) -> Result<Transaction, ControlError> {
    let job = Job::new(store, request)?;
    let from = job.check(store, request)?;
    let volumes: Vec<String> = backups.iter().map(|backup| backup.volume.clone()).collect();
    if volumes != job.volumes {
        return Err(invalid(format!("a restore of {} needs backups of {}", request.volume, job.volumes.join(", "))));
    }
    // A job may have no task, and runs for a short time.
    let user = users(store, &request.volume).into_iter().min_by_key(|user| user.service.spec.mode.is_job());
    let user = user.ok_or_else(|| refused(format!("no service uses {}", request.volume)))?;
    let name = &user.service.spec.name;
    if blocking(store, Some((user.service.id, user.slot)), &volumes).is_some() {
        return Err(refused(format!("other volumes of {name} are moving or being restored: wait for that")));
    }
    let source = match (&job.source, Download::new(store, &job.source)) {
        // The restore then outlasts the service. A node keeps backups under the name of that service.
        (RestoreSource::Scheduled(_), Ok(Download { order, .. })) if order.node.is_none() => {
            RestoreSource::Target { location: order.from, access: Box::new(order.access) }
        }
        _ => job.source,
    };
    let restore = Restore { source: Some(source), backups: backups.to_vec(), may_be_installed: false };
    let state = restore::begin(id, (user.service.id, user.slot), (from, job.node.id), restore, now);
    let state = VolumeMove { repin: request.repin && from != job.node.id, ..state };
    Ok(moving::begin(store, state, now))
}
