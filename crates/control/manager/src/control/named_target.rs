//! Searches a target that a user has just named for the known backups. `skep_plan::backups` decides what follows.

use std::collections::BTreeMap;
use std::time::Duration;

use skep_plan::backups::{TargetContent, names_in};
use skep_plan::recovery;
use skep_state::{ServiceTag, Store};
use skep_types::stored_backup::{BackupInfo, FetchOrder, Reading};
use skep_types::{MoveId, ServiceId};

use super::backup::secret_access;
use crate::error::WriteError;
use crate::restore::read_on;
use crate::shared::Shared;

/// Time for the search. It is a part of a control call, which another manager awaits for 10 s.
const SEARCH: Duration = Duration::from_secs(6);
/// Max names in one order. Nodes report at most 2,000 backups.
const MAX_NAMES: usize = 1000;

/// Forgets the backups that the target of the swarm lacks, and makes new ones due.
pub(super) async fn compare(shared: &Shared) -> Result<(), WriteError> {
    let store = shared.store();
    let Some(target) = recovery::target(&store) else { return Ok(()) };
    let found = tokio::time::timeout(SEARCH, search(shared, &store, target.to, target.secret)).await;
    let found = found.unwrap_or_else(|_| Err(format!("no answer within {} s", SEARCH.as_secs())));
    let newest = found.inspect_err(|error| tracing::warn!(error, "backups: cannot search the target; backing up all volumes"));
    let content = TargetContent { to: target.to.to_owned(), newest: newest.ok() };
    drop(store);
    shared.decide(|store| Ok::<_, WriteError>((content.correct_records(store, shared.clock.now()), ()))).await?;
    let services: Vec<ServiceId> = shared.store().services_with(ServiceTag::Backups).map(|service| service.id).collect();
    for id in services {
        shared.change_service(id, |service, store, now| content.correct_service(store, service, now)).await?;
    }
    Ok(())
}

async fn search(shared: &Shared, store: &Store, to: &str, secret: &str) -> Result<BTreeMap<String, BackupInfo>, String> {
    let mut newest = BTreeMap::new();
    for names in Vec::from_iter(names_in(store, to)).chunks(MAX_NAMES) {
        let fetch = FetchOrder { from: to.to_owned(), access: secret_access(store, secret, to)?, ..FetchOrder::default() };
        let id = MoveId(shared.clock.new_id());
        let report = read_on(shared, shared.config.node, id, names.to_vec(), (fetch, Reading::Find), None).await?;
        newest.extend(report.listed.into_iter().map(|backup| (backup.volume.clone(), backup)));
    }
    Ok(newest)
}
