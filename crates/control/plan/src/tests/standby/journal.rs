//! Standbys with a journal, and those whose volumes lack one.

use skep_types::journal::PeriodicCause;

use super::sharing::OTHER;
use super::*;
use crate::standby::{JournalRestart, awaited_restart, is_switching};

impl Testbed {
    /// Lets a node send a report for the present version.
    fn reports(&mut self, node: NodeId, report: StandbyReport) {
        let Standby { id, version, .. } = self.standby();
        self.follow(&[(node, vec![StandbyReport { id, version, ..report }])].into());
    }

    fn in_sync() -> Self {
        let mut w = Self::protected(3);
        let primary = w.standby().primary;
        w.request(primary, StepRequest::MarkOutdated, 0);
        let (request, synchronous) = (Some(StepRequest::MarkCurrent), vec!["pg".to_owned(), "unknown".to_owned()]);
        w.reports(primary, StandbyReport { request, synchronous, ..StandbyReport::default() });
        assert_eq!(w.standby().synchronous, ["pg"]);
        w
    }

    fn lacks_journal(&mut self, cause: PeriodicCause) {
        self.reports(self.standby().primary, StandbyReport { periodic: [("pg".into(), cause)].into(), ..Default::default() });
    }
}

#[test]
fn standby_in_sync_takes_over_at_any_age_and_requests_wait_for_it() {
    let mut w = Testbed::in_sync();
    let (old, waits) = (w.standby(), |w: &Testbed| is_switching(&w.store, w.store.service(S).unwrap()));
    assert!(!waits(&w));
    w.mark(old.primary, NodeState::Down);
    assert!(waits(&w));
    w.request(old.node, StepRequest::TakeOver, 86_400);
    w.request(old.node, StepRequest::Switch, 86_400);
    assert_eq!((w.running()[0].node, waits(&w)), (Some(old.node), false));
    assert!(!w.store.set_of("pg").unwrap().failovers[0].may_have_lost());
}

#[test]
fn primary_that_has_forgotten_its_promise_outdates_the_standby() {
    let mut w = Testbed::in_sync();
    w.reports(w.standby().primary, StandbyReport::default());
    assert_eq!((w.standby().step, w.standby().synchronous), (StandbyStep::Outdated, Vec::new()));
}

#[test]
fn periodic_copy_takes_over_only_if_it_lacks_no_commit_or_that_is_accepted() {
    type Edit = fn(&mut ServiceSpec);
    let (default, accepts): (Edit, Edit) = (|_| {}, |spec| drop(spec.labels.insert(INTERVAL.into(), "1m".into())));
    for (edit, cause, has_changes, takes_over) in [
        (default, PeriodicCause::AwaitsRestart, false, false),
        (default, PeriodicCause::MountFailed("no FUSE".into()), false, false),
        (default, PeriodicCause::File, false, true),
        (default, PeriodicCause::File, true, false),
        (accepts, PeriodicCause::AwaitsRestart, true, true),
    ] {
        let mut w = Testbed::protected_with(3, edit);
        let old = w.standby();
        w.lacks_journal(cause.clone());
        w.mark(old.primary, NodeState::Down);
        let age = Duration::from_secs(5);
        let (request, copy) = (Some(StepRequest::TakeOver), Some(CopyAge { age, missing: age, size: None }));
        w.reports(old.node, StandbyReport { request, copy, has_changes, ..StandbyReport::default() });
        assert_eq!(w.standby().step == StandbyStep::Installing, takes_over, "{cause:?}, {has_changes}");
    }
}

#[test]
fn shared_volume_needs_a_restart_of_all_users() {
    let mut w = Testbed::protected(3);
    let restart = |w: &Testbed| awaited_restart(&w.store, w.store.service(S).unwrap());
    w.lacks_journal(PeriodicCause::File);
    assert_eq!(restart(&w), None);
    w.lacks_journal(PeriodicCause::AwaitsRestart);
    assert_eq!(restart(&w), Some(JournalRestart::Task));
    w.add(OTHER, &["pg"], |_| {});
    assert_eq!(restart(&w), Some(JournalRestart::Users));
}

#[test]
fn later_failovers_keep_the_time_at_which_the_files_have_left_a_node() {
    let mut w = Testbed::protected(3);
    let mut expected = Vec::new();
    for _ in 0..2 {
        let old = w.standby();
        w.now = w.now.after(Duration::from_secs(60));
        w.mark(old.primary, NodeState::Down);
        w.request(old.node, StepRequest::TakeOver, 1);
        w.request(old.node, StepRequest::Switch, 1);
        expected.push((old.primary, w.store.volume("pg").map(|record| record.since)));
        w.follow(&StandbyReports::new());
        if expected.len() == 1 {
            w.request(old.node, StepRequest::MarkCurrent, 0);
        }
    }
    assert!(expected[0].1 < expected[1].1);
    let record = w.store.volume("pg").unwrap();
    expected.iter().for_each(|(node, time)| assert_eq!(Some(record.left_at(*node)), *time));
    // A move brings the volume back, and another one takes it away.
    let (first, later) = (expected[0].0, w.now.after(Duration::from_secs(60)));
    let moved = record.next(first, record.claim.files, w.now).next(record.holder, record.claim.files, later);
    assert_eq!(moved.next(expected[1].0, record.claim.files, later.after(Duration::from_secs(60))).left_at(first), later);
}

#[test]
fn primary_that_is_about_to_go_hands_over_unless_it_will_return_or_is_the_only_manager() {
    for (will_return, is_manager) in [(false, false), (true, false), (false, true)] {
        let mut w = Testbed::in_sync();
        let primary = w.standby().primary;
        if is_manager {
            w.node(primary.0, |node| node.role = skep_types::spec::Role::Manager);
        }
        if will_return {
            w.node(primary.0, |node| {
                node.spec.availability = Availability::Drain;
                node.spec.labels.insert("skep.drain".into(), "return".into());
            });
        }
        w.reports(primary, StandbyReport { is_leaving: true, synchronous: vec!["pg".into()], ..StandbyReport::default() });
        assert_eq!((w.standby().step, w.standby().handover.is_some()), (StandbyStep::Current, !will_return && !is_manager));
    }
}
