//! Offline repairs of a stopped member's files: creating a new group from a surviving member or from a backup. The
//! surviving member's data is never deleted. Every repair can be repeated after a crash.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};
use std::sync::Arc;

use openraft::impls::leader_id_adv::LeaderId;
use openraft::{EntryPayload, Membership};

use crate::config::{Entry, LogId, NodeInfo, SnapshotMeta, StoredMembership, Vote};
use crate::facade::info;
use crate::log::{DIR as LOG, LogChange, LogSegments, ReplayedLog};
use crate::snapshot_file::{SnapshotFile, SnapshotWriter};
use crate::snapshots::CURRENT;
use crate::{KeyRing, LogError, MemberAddress, OpenError, StateMachine, Storage};

/// Segment size. A repair writes only one frame, and the segment is closed when the member opens the log.
const SEGMENT_BYTES: u64 = 8 * 1024 * 1024;

fn fail(storage: &dyn Storage, op: &'static str) -> impl FnOnce(io::Error) -> LogError + use<> {
    let path = storage.locate("");
    move |source| LogError::Io { op, path, source }
}

/// Returns a membership with `me` as the only member.
fn alone(me: &MemberAddress) -> Result<Membership<u64, NodeInfo>, OpenError> {
    let nodes: BTreeMap<u64, NodeInfo> = BTreeMap::from([(me.id, info(me))]);
    Membership::new(vec![BTreeSet::from([me.id])], nodes).map_err(|e| OpenError::Start(e.to_string()))
}

/// Locks and reads the log.
fn open(storage: &Arc<dyn Storage>, keys: &KeyRing) -> Result<(Box<dyn Send + Sync>, LogSegments, ReplayedLog), OpenError> {
    storage.create_dir("").map_err(fail(&**storage, "create directory"))?;
    let lock = storage.lock().map_err(|e| match e.kind() {
        io::ErrorKind::WouldBlock => io::Error::other("in use by a running manager; stop it first"),
        _ => e,
    });
    let lock = lock.map_err(fail(&**storage, "lock"))?;
    let (disk, content) = LogSegments::open(storage, keys, SEGMENT_BYTES)?;
    Ok((lock, disk, content))
}

/// Checks that the log of a member exists. Callers use this before opening a member that was already part of a group.
///
/// # Errors
/// Returns [`LogError::Gone`] if there is no log, or [`LogError::Io`].
pub fn check_log(storage: &dyn Storage) -> Result<(), LogError> {
    match storage.list(LOG) {
        Ok(names) if !names.is_empty() => Ok(()),
        Err(e) if e.kind() != io::ErrorKind::NotFound => Err(fail(storage, "list directory")(e)),
        _ => Err(LogError::Gone { path: storage.locate(LOG) }),
    }
}

/// Applies the snapshot and the log of a stopped member to `machine`. Like [`force_single`], it includes entries that the member does not
/// know to be committed: the leader may have acknowledged them.
///
/// # Errors
/// Returns [`OpenError`] if the files cannot be read, or belong to a running member.
pub fn replay(storage: &Arc<dyn Storage>, keys: &KeyRing, machine: &dyn StateMachine) -> Result<(), OpenError> {
    let (_lock, _disk, content) = open(storage, keys)?;
    let snapshot = SnapshotFile::open(storage, CURRENT, keys)?;
    let applied = snapshot.as_ref().and_then(|snapshot| snapshot.meta.last_log_id).map(|id| id.index);
    if content.purged.map(|id| id.index) > applied {
        return Err(LogError::Gone { path: storage.locate(CURRENT) }.into());
    }
    if let Some(snapshot) = snapshot {
        let unreadable = |cause| OpenError::Start(format!("restore {}: {cause}", storage.locate(CURRENT).display()));
        machine.restore(&mut snapshot.reader()).map_err(unreadable)?;
    }
    for (index, entry) in content.entries.range(applied.map_or(0, |index| index + 1)..) {
        if let EntryPayload::Normal(bytes) = &entry.payload {
            machine.apply(*index, &bytes.0);
        }
    }
    Ok(())
}

/// Turns a member of a group that has lost its quorum into a new group with a single member. All data in its log and
/// snapshot is kept, whether committed or not. `me` is the identity of the new member; its id must never have been used
/// in this group before. The member becomes leader when it is opened with this id. Other members of the old group must
/// not be started again.
///
/// # Errors
/// Returns [`OpenError`] if the files cannot be read or written, belong to a running member, or contain no data.
pub fn force_single(storage: &Arc<dyn Storage>, keys: &KeyRing, me: &MemberAddress) -> Result<(), OpenError> {
    let (_lock, mut disk, mut content) = open(storage, keys)?;
    let snapshot = SnapshotFile::open(storage, CURRENT, keys)?.and_then(|s| s.meta.last_log_id);
    let mut records = Vec::new();
    // The member may have stopped between installing a snapshot and purging its log.
    if let Some(s) = snapshot.filter(|s| content.last().is_none_or(|l| l.index < s.index)) {
        records.push(LogChange::Purge(s));
    }
    for r in &records {
        content.apply(r.clone()).map_err(OpenError::Start)?;
    }
    let Some(last) = content.last() else {
        return Err(OpenError::Start("the directory contains neither a log nor a snapshot".into()));
    };
    let term = content.vote.map_or(0, |v| v.leader_id.term).max(last.leader_id.term) + 1;
    let leader = LeaderId { term, node_id: me.id };
    let entry = Entry { log_id: LogId::new(leader, last.index + 1), payload: EntryPayload::Membership(alone(me)?) };
    records.push(LogChange::Entry(entry));
    records.push(LogChange::Vote(Vote::new(term, me.id)));
    // All records are in one frame, so that they are written together or not at all.
    disk.commit(&records, &head(&content))?;
    Ok(())
}

/// Returns the records that a new segment begins with.
fn head(content: &ReplayedLog) -> Vec<LogChange> {
    let vote = content.vote.map(LogChange::Vote);
    vote.into_iter().chain(content.purged.map(LogChange::Purge)).chain([LogChange::Committed(content.committed)]).collect()
}

/// Creates a new group with a single member from a backup. `state` contains the output of a
/// [`crate::StateMachine::snapshot`] that was taken after the entry `index`. The log of the new group continues after
/// this index.
///
/// # Errors
/// Returns [`OpenError`] if there already is a log, or if the files cannot be written.
pub fn create_from_backup(
    storage: &Arc<dyn Storage>,
    keys: &KeyRing,
    me: &MemberAddress,
    index: u64,
    state: &mut dyn Read,
) -> Result<(), OpenError> {
    let (_lock, mut disk, content) = open(storage, keys)?;
    if content.last().is_some() || content.vote.is_some() {
        return Err(OpenError::Start("there already is a log: leave the swarm first, or use an empty directory".into()));
    }
    let log_id = LogId::new(LeaderId { term: 1, node_id: me.id }, index);
    let meta = SnapshotMeta { last_log_id: Some(log_id), last_membership: StoredMembership::new(Some(log_id), alone(me)?) };
    let mut write = || {
        let mut w = SnapshotWriter::create(&**storage, "snapshot.building", &keys.current, &meta)?;
        io::copy(state, &mut w)?;
        w.finish()?;
        storage.rename("snapshot.building", CURRENT)?;
        storage.sync_dir("")
    };
    write().map_err(fail(&**storage, "write snapshot into"))?;
    // Write the log last: while it is empty, the repair can be repeated.
    disk.commit(&[LogChange::Purge(log_id), LogChange::Vote(Vote::new(1, me.id))], &[LogChange::Committed(None)])?;
    Ok(())
}
