//! Standbys whose copies fall behind while both nodes are ready.

use std::time::Duration;

use skep_state::Store;
use skep_types::disk::DiskHealth;
use skep_types::standby::{Standby, StandbyReport, StandbyStep};
use skep_types::volume_set::VolumeSet;

use super::{PrimaryState, StandbyFacts, choose};
use crate::sets::{Users, sources};

/// Time by which a copy may exceed its interval without being reported. A restart of a daemon delays it by less.
const TOLERANCE: Duration = Duration::from_secs(15);

/// True if a standby should get its copies at each interval. A primary that is drained keeps sending them until a takeover begins.
fn is_working(standby: &Standby, facts: &StandbyFacts<'_>) -> bool {
    standby.step == StandbyStep::Current && matches!(facts.primary, PrimaryState::Ready | PrimaryState::Leaving)
}

/// Returns the value of [`Standby::late`]. It only doubles, because each change is written to the managers' log.
pub(super) fn age(standby: &Standby, facts: &StandbyFacts<'_>, interval: Duration) -> Option<Duration> {
    if !is_working(standby, facts) {
        return None;
    }
    let Some(copy) = facts.of_standby.and_then(|report| report.copy) else { return standby.late };
    let limits = std::iter::successors(interval.checked_add(TOLERANCE), |limit| limit.checked_mul(2));
    limits.take_while(|limit| *limit < copy.age).last()
}

/// True if a standby would not take over if its primary failed now.
pub(super) fn is_too_old(standby: &Standby, facts: &StandbyFacts<'_>) -> bool {
    is_working(standby, facts) && facts.of_standby.and_then(|report| report.copy).is_some_and(|copy| copy.age > facts.max_age)
}

/// True if the changes no longer fit on the node of a standby, and another one has room. A first copy stays, because a volume that fits
/// nowhere would otherwise fill one node after the other.
pub(super) fn needs_more_room(
    store: &Store,
    set: &VolumeSet,
    users: &Users,
    standby: &Standby,
    facts: &StandbyFacts<'_>,
) -> bool {
    let disk = |node| store.node(node).map(|node| node.description.disk());
    // A journal that lacks space makes its standby outdated.
    let has_copy = |report: &StandbyReport| standby.step == StandbyStep::Outdated && report.copy.is_some();
    facts.primary == PrimaryState::Ready
        && facts.of_standby.is_some_and(|report| report.lacks_space && (is_working(standby, facts) || has_copy(report)))
        && disk(standby.node) > Some(DiskHealth::Works)
        && sources(store, set, users).first().and_then(|source| choose(store, set, source)).and_then(disk)
            == Some(DiskHealth::Works)
}
