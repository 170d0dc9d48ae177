//! Searches the targets of backups for the volumes that a plan would create.

use std::time::Duration;

use skep_plan::stack::{NewVolumes, new_volumes};
use skep_state::Store;
use skep_types::MoveId;
use skep_types::moving::{OrderState, VolumeAction, VolumeOrder};
use skep_types::stack_plan::{Question, StackPlan};
use skep_types::stored_backup::{BackupInfo, FetchOrder, Reading};
use tokio::time::Instant;

use crate::control::backup_access;
use crate::moving::{client, send};
use crate::shared::Shared;

/// Time for all searches of a plan. The user waits for it, and an object store that fails is tried for longer.
const SEARCH: Duration = Duration::from_secs(15);
/// Interval between two queries.
const POLL: Duration = Duration::from_millis(20);

/// Adds a question for each new volume with backups. `tables` contain the secrets of the plan.
pub(super) async fn add_questions(shared: &Shared, store: &Store, tables: &Store, plan: &mut StackPlan) {
    let deadline = Instant::now() + SEARCH;
    for new in new_volumes(store, plan) {
        match find(shared, tables, &new, deadline).await {
            Ok(found) => plan.questions.extend(found.into_iter().map(|BackupInfo { volume, time, .. }| {
                (new.service.clone(), Question::HasBackups { volume, to: new.settings.to.clone(), time })
            })),
            Err(cause) => plan.questions.push((new.service, Question::BackupsUnknown(cause))),
        }
    }
}

/// Returns the newest backup of each volume, as this node finds it.
async fn find(shared: &Shared, tables: &Store, new: &NewVolumes, deadline: Instant) -> Result<Vec<BackupInfo>, String> {
    let from = &new.settings.to;
    let fetch = FetchOrder { from: from.clone(), access: backup_access(tables, &new.settings)?, ..FetchOrder::default() };
    let client = client(shared, shared.config.node).map_err(|error| error.message)?;
    let id = MoveId(shared.clock.new_id());
    let order = |action| send(&client, VolumeOrder { id, volumes: new.names.clone(), action });
    let found = loop {
        let report = order(VolumeAction::Read(Box::new(fetch.clone()), Reading::Find)).await.map_err(|error| error.message)?;
        match report.state {
            OrderState::Complete => break Ok(report.listed),
            OrderState::Failed(text) | OrderState::Impossible(text) => break Err(text),
            OrderState::Working if Instant::now() > deadline => break Err(format!("{from} does not answer")),
            OrderState::Working => tokio::time::sleep(POLL).await,
        }
    };
    // Without this order, the node forgets the search after an hour.
    let _ = order(VolumeAction::Release).await;
    found
}
