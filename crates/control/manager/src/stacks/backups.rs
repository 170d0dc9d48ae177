//! Searches the targets of backups for the volumes that a plan would create.

use std::time::Duration;

use skep_plan::stack::{NewVolumes, new_volumes};
use skep_state::Store;
use skep_types::MoveId;
use skep_types::stack_plan::{Question, StackPlan};
use skep_types::stored_backup::{BackupInfo, FetchOrder, Reading};
use tokio::time::Instant;

use crate::control::backup_access;
use crate::restore::read_on;
use crate::shared::Shared;

/// Time for all searches of a plan. The user waits for it, and an object store that fails is tried for longer.
const SEARCH: Duration = Duration::from_secs(15);
/// Time in which a node reports files that a command has just restored on it. Only a plan that would be refused waits for it.
const REPORT: Duration = Duration::from_millis(500);

/// Adds a question for each new volume with backups. `tables` contain the changes of the plan.
pub(super) async fn add_questions(shared: &Shared, store: &Store, tables: &Store, plan: &mut StackPlan) {
    let reported = Instant::now() + REPORT;
    let deadline = Instant::now() + SEARCH;
    for new in new_volumes(store, tables, plan) {
        match find(shared, tables, &new, deadline).await {
            Ok(found) if found.is_empty() => {}
            Ok(mut found) => {
                tokio::time::sleep_until(reported).await;
                let still_new = new_volumes(&shared.store(), tables, plan);
                let has_arrived =
                    |name: &String| new.names.contains(name) && still_new.iter().all(|other| !other.names.contains(name));
                found.retain(|backup| !has_arrived(&backup.volume));
                plan.questions.extend(found.into_iter().map(|BackupInfo { volume, time, .. }| {
                    (
                        new.service.clone(),
                        Question::HasBackups { volume, to: new.settings.to.clone(), time, node: new.node.clone() },
                    )
                }));
            }
            Err(cause) => plan.questions.push((new.service, Question::BackupsUnknown(cause))),
        }
    }
}

/// Returns the newest backup of each volume, as this node finds it.
async fn find(shared: &Shared, tables: &Store, new: &NewVolumes, deadline: Instant) -> Result<Vec<BackupInfo>, String> {
    let from = &new.settings.to;
    let fetch = FetchOrder { from: from.clone(), access: backup_access(tables, &new.settings)?, ..FetchOrder::default() };
    let limit = Some(deadline.duration_since(Instant::now()));
    let id = MoveId(shared.clock.new_id());
    Ok(read_on(shared, shared.config.node, id, new.names.clone(), (fetch, Reading::Find), limit).await?.listed)
}
