//! Forecasts include the takeovers that a change of a node causes.

use super::sharing::OTHER;
use super::*;

impl Testbed {
    /// Returns the outcome for each affected task, and whether it has its files.
    fn after_change(&self, node: NodeId, availability: Availability) -> Vec<(ForecastOutcome, bool)> {
        let mut node = Node::clone(self.store.node(node).unwrap());
        node.spec.availability = availability;
        let mut last = 1 << 64;
        let ids = &mut || {
            last += 1;
            last
        };
        let effects = crate::forecast(&self.store, &[Op::PutNode(Box::new(node))], self.now, ids).unwrap();
        effects.into_iter().map(|effect| (effect.outcome, effect.fails_over)).collect()
    }
}

#[test]
fn drain_moves_all_users_to_a_current_standby() {
    let mut w = Testbed::protected(3);
    w.add(OTHER, &["pg"], |_| {});
    let old = w.standby();
    assert_eq!(w.after_change(old.primary, Availability::Drain), vec![(ForecastOutcome::Runs(old.node), true); 2]);
    assert_eq!(w.after_change(old.primary, Availability::Pause), []);
    w.request(old.primary, StepRequest::MarkOutdated, 0);
    let effects = w.after_change(old.primary, Availability::Drain);
    assert!(matches!(effects[..], [(ForecastOutcome::Waits(_), false), (ForecastOutcome::Waits(_), false)]), "{effects:?}");
}

#[test]
fn activation_brings_a_volume_back_to_its_directory_as_forecast() {
    for (nodes, is_on_other_disk) in [(2, false), (3, false), (3, true)] {
        let mut w = Testbed::protected(nodes);
        let old = w.standby();
        w.node(old.primary.0, |node| node.spec.availability = Availability::Drain);
        w.follow(&StandbyReports::new());
        w.request(old.node, StepRequest::TakeOver, 0);
        // The volume is too large for another disk.
        w.request(old.node, StepRequest::Switch, 11);
        w.report_directory(old.primary, HostDirectory { is_on_other_disk, ..HostDirectory::default() });
        w.pass(61);
        w.follow(&StandbyReports::new());
        let expected = Vec::from_iter((!is_on_other_disk).then_some((ForecastOutcome::Runs(old.primary), true)));
        assert_eq!(w.after_change(old.primary, Availability::Active), expected, "{nodes} nodes");
        assert_eq!(w.after_change(old.primary, Availability::Pause), []);

        w.node(old.primary.0, |node| node.spec.availability = Availability::Active);
        (0..2).for_each(|_| w.follow(&StandbyReports::new()));
        w.request(old.node, StepRequest::MarkCurrent, 0);
        (0..2).for_each(|_| w.follow(&StandbyReports::new()));
        assert_eq!(w.standby().step == StandbyStep::TakingOver, !is_on_other_disk, "{nodes} nodes");
    }
}
