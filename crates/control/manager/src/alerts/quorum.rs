//! The alert for a lost quorum. Nothing can be stored then, so each manager decides alone, and keeps the state of this alert in memory.

use std::sync::Arc;
use std::time::Duration;

use skep_plan::alerts::{Problem, begin_attempt, end_attempt, judge};
use skep_types::alert::{AlertMessage, AlertSubject, Alerts, Severity};

use crate::shared::Shared;

/// Interval between two looks while this manager has no leader, or has not reported the end of that.
const INTERVAL: Duration = Duration::from_secs(1);

/// Returns the problem if this manager reaches too few others. If it still hears a leader, that one reports it.
fn problem(shared: &Shared) -> Option<Problem> {
    let has_leader = shared.raft.leader().is_some_and(|leader| leader.id != shared.config.raft_id && shared.hears(leader.id));
    let is_removed = *shared.raft.removed().borrow();
    if has_leader || is_removed || !shared.quorum_is_lost() {
        return None;
    }
    let (name, quorum) = (shared.hostname(), shared.quorum());
    let text = format!(
        "manager {name} reaches only {} of {} managers, and without a majority no task is replaced: run skep swarm status there",
        quorum.reachable, quorum.voters
    );
    Some(Problem { subject: AlertSubject::Node(shared.config.node), since: None, text, severity: Severity::Failure })
}

async fn watch(shared: &Shared) {
    let mut attached = shared.attached.subscribe();
    let mut alerts = Alerts::default();
    loop {
        let is_idle = alerts.problems.is_empty() && alerts.message.is_none();
        if is_idle && attached.wait_for(|attached| !attached).await.is_err() {
            return;
        }
        tokio::time::sleep(INTERVAL).await;
        let Some(webhook) = shared.store().alerts().and_then(|stored| stored.webhook.clone()) else {
            alerts = Alerts::default();
            continue;
        };
        alerts.webhook = Some(webhook.clone());
        alerts = judge(&alerts, problem(shared).as_slice(), shared.clock.now());
        let Some(message) = begin_attempt(&mut alerts, shared.clock.now()) else { continue };
        // Receivers recognise repeated messages by the numbers of the leader.
        let number = message.number;
        let failure = shared.send_alert(&webhook, &AlertMessage { number: 0, ..message }).await.err();
        if let Some(failure) = &failure {
            tracing::warn!(error = failure.text, "alerts: message about the quorum not delivered; trying again later");
        }
        end_attempt(&mut alerts, number, failure, shared.clock.now());
    }
}

/// Reports each loss of the quorum and its end, until this manager stops.
pub(crate) async fn run(shared: Arc<Shared>) {
    let mut stop = shared.stop.subscribe();
    tokio::select! {
        biased;
        _ = stop.wait_for(|stopped| *stopped) => {}
        () = watch(&shared) => {}
    }
}
