//! Keeps the secrets with the copies of nodes' files up to date; see [`skep_types::file_copy`].

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{StreamExt, iter};
use skep_state::{Op, ServiceTag, Store, Transaction};
use skep_types::file::{FileKind, FileSpec, StoredFile};
use skep_types::file_copy::CopiedFile;
use skep_types::moving::{VolumeAction, VolumeOrder};
use skep_types::object::{Meta, NodeState};
use skep_types::{FileId, MoveId, Time};
use tokio::time::timeout;

use crate::error::WriteError;
use crate::moving;
use crate::shared::Shared;
use crate::topics::Topic;

/// Max time between two readings of a file, and for one of them.
const INTERVAL: Duration = Duration::from_secs(5);
/// Min time between two readings. A change of a service starts one, because an update often follows a renewal.
const PAUSE: Duration = Duration::from_secs(1);
/// Max files that are read at the same time. Each has a connection.
const PARALLEL: usize = 8;
/// Time for which a copy from another swarm waits for its services. A recovery restores all volumes between the two.
const RECOVERY: Duration = Duration::from_hours(7 * 24);

/// Follows the files while this manager is the leader.
pub(crate) async fn run(shared: &Arc<Shared>) {
    let mut changed = shared.tables.topics.watch(Topic::Objects);
    let mut failed = BTreeSet::new();
    loop {
        changed.mark_unchanged();
        let files = needed(&shared.store());
        let refreshed = iter(files.clone()).map(|file| async move { (refresh(shared, &file).await, file) });
        let results: Vec<_> = refreshed.buffer_unordered(PARALLEL).collect().await;
        let known = std::mem::take(&mut failed);
        for (result, file) in results {
            let Err(error) = result else { continue };
            if !known.contains(&file) {
                let node = shared.store().node_name(file.node);
                tracing::warn!(path = file.path, node, error, "files: other nodes keep their earlier copy");
            }
            failed.insert(file);
        }
        if let Err(error) = write(shared, |store| unused(store, shared.clock.now())).await {
            tracing::warn!(%error, "files: unused copies were not removed");
        }
        if !files.is_empty() {
            // The writes of this round must not start the next one.
            changed.mark_unchanged();
        }
        tokio::time::sleep(PAUSE).await;
        // Most swarms have no such files, and an idle manager should not wake up for them.
        let limit = if files.is_empty() { Duration::MAX } else { INTERVAL.saturating_sub(PAUSE) };
        if let Ok(Err(_closed)) = timeout(limit, changed.changed()).await {
            return;
        }
    }
}

fn needed(store: &Store) -> BTreeSet<CopiedFile> {
    store.services_with(ServiceTag::CopiedFiles).flat_map(|service| service.spec.task.container.copied_files()).collect()
}

async fn write(shared: &Shared, ops: impl Fn(&Store) -> Vec<Op> + Send + Sync) -> Result<(), WriteError> {
    shared.decide(|store| Ok((Transaction::new(shared.clock.now(), Vec::new(), ops(store)), ()))).await
}

async fn refresh(shared: &Shared, file: &CopiedFile) -> Result<(), String> {
    if shared.store().node(file.node).is_none_or(|node| node.state != NodeState::Ready) {
        return Err("the node is not ready".to_owned());
    }
    let order = VolumeOrder { id: MoveId::default(), volumes: Vec::new(), action: VolumeAction::ReadFile(file.path.clone()) };
    let answer = timeout(INTERVAL, moving::order(shared, file.node, order)).await.map_err(|_| "the node does not answer")?;
    let secret = file.secret(answer.map_err(|e| e.message)?.file.ok_or("the node has sent no content")?);
    write(shared, |store| replacement(store, &secret, FileId(shared.clock.new_id()))).await.map_err(|e| e.to_string())
}

/// Returns the operations that store a content. Each gets a new ID, because the dispatcher sends each ID once.
fn replacement(store: &Store, secret: &FileSpec, id: FileId) -> Vec<Op> {
    let old = store.file_by_name(FileKind::Secret, &secret.name);
    if old.is_some_and(|old| old.spec == *secret) {
        return Vec::new();
    }
    let new = Op::PutFile(Box::new(StoredFile { id, meta: Meta::default(), spec: secret.clone() }));
    old.map(|old| Op::DeleteFile(old.id)).into_iter().chain([new]).collect()
}

/// Returns the removal of the copies that no service reads.
fn unused(store: &Store, now: Time) -> Vec<Op> {
    let names: BTreeSet<String> = needed(store).iter().map(CopiedFile::name).collect();
    let is_unused = |file: &&Arc<StoredFile>| {
        let is_over = |(node, _)| store.node(node).is_some() || now.since(file.meta.created_at) > RECOVERY;
        file.as_copy().is_some_and(is_over) && !names.contains(&file.spec.name)
    };
    store.files(FileKind::Secret).filter(is_unused).map(|file| Op::DeleteFile(file.id)).collect()
}

#[cfg(test)]
mod tests {
    use skep_types::NodeId;
    use skep_types::file_copy::FileContent;
    use skep_types::object::Node;
    use skep_types::spec::{Availability, Role};

    use super::*;

    #[test]
    fn copy_is_written_when_it_changes_and_waits_for_a_recovery() {
        let mut store = Store::default();
        let file = CopiedFile { node: NodeId(1), path: "/etc/key".to_owned() };
        for (index, (mode, count)) in (1..).zip([(0o600, 1), (0o600, 0), (0o640, 2)]) {
            let ops = replacement(&store, &file.secret(FileContent { mode, ..FileContent::default() }), FileId(index.into()));
            assert_eq!(ops.len(), count);
            store.apply(index, &Transaction::new(Time(1), vec![], ops)).expect("stored");
        }
        assert_eq!([Time(2), Time(i64::MAX)].map(|now| unused(&store, now).len()), [0, 1]);
        let node = Op::PutNode(Box::new(Node::new(file.node, Role::Worker, Availability::Active)));
        store.apply(4, &Transaction::new(Time(1), vec![], vec![node])).expect("stored");
        assert_eq!(unused(&store, Time(2)).len(), 1);
    }
}
