//! Makes a scheduled backup due at a user's request, and reports its result. `crate::backups` carries it out.

use skep_plan::backups::{self, Requested};
use skep_state::{ObjectKey, Op, Store, Transaction};
use skep_types::backup::BackupMark;
use skep_types::control::{ControlError, ControlResponse};
use skep_types::moving::OrderState;
use skep_types::restore::{BackupAnswer, BackupRequest};
use skep_types::stored_backup::StoredBackup;

use super::restore::scheduled;
use super::service::DecisionError;
use crate::error::invalid;
use crate::shared::Shared;

/// Answers the first request for a backup or, with a mark, a later one.
pub(super) async fn answer(
    shared: &Shared,
    request: &BackupRequest,
    mark: Option<BackupMark>,
) -> Result<ControlResponse, ControlError> {
    let BackupRequest { volume, node, source, until, origin, is_alone, repin, goal: _ } = request;
    if !node.is_empty() || source.is_some() || until.is_some() || origin.is_some() || *is_alone || *repin {
        return Err(invalid(format!("back up {volume}: a scheduled backup takes its settings from labels: send no fields")));
    }
    let decide = |store: &Store| -> Result<_, DecisionError> {
        if skep_plan::recovery::is_rehearsal(store) {
            return Err(invalid(format!("back up {volume}: {}", skep_types::backup::IN_REHEARSAL)).into());
        }
        let (service, _) = scheduled(store, volume, "--to")?;
        let now = shared.clock.now();
        let mut answer = BackupAnswer::default();
        let (mut reads, mut ops) = (Vec::new(), Vec::new());
        match backups::request(store, &service, volume, mark, now) {
            Ok(Requested::Due(next, mark)) => {
                reads.push((ObjectKey::Service(service.id), service.meta.version));
                ops.push(Op::PutService(next));
                answer.mark = Some(mark);
            }
            Ok(Requested::Waiting(mark)) => answer.mark = Some(mark),
            Ok(Requested::Complete(made)) => {
                answer.report.state = OrderState::Complete;
                for (volume, last) in made {
                    (answer.node, answer.host) = (last.node, store.node_name(last.node));
                    let backup =
                        StoredBackup { volume, time: last.at, size: last.size, sent: last.sent, ..StoredBackup::default() };
                    answer.report.backups.push(backup);
                }
            }
            Err(cause) => answer.report.state = OrderState::Failed(format!("{volume} is not backed up: {cause}")),
        }
        Ok((Transaction::new(now, reads, ops), answer))
    };
    let answer = shared.decide(decide).await?;
    if answer.mark != mark {
        shared.backup_requested.notify_one();
    }
    Ok(ControlResponse::Backups(Box::new(answer)))
}
