//! Sets while a manager runs the previous release, which stores their state with services.

use skep_state::{Dump, ObjectKey, Rejection};
use skep_types::migrations::PREVIOUS;
use skep_types::moving::VolumeMove;
use skep_types::object::OBJECT_FORMAT;

use super::sharing::OTHER;
use super::*;
use crate::sets::migrations::for_previous;

impl Testbed {
    /// Two services that share a standby, in a swarm whose manager has not been upgraded.
    fn mixed() -> Self {
        let mut w = Self::new(3);
        (1..=3).for_each(|id| w.node(id, |n| n.addr = Some([10, 9, 0, id as u8].into())));
        w.set_release(PREVIOUS.objects);
        w.service(1, |spec| with_standby(spec, "pg"));
        w.follow(&StandbyReports::new());
        w.add(OTHER, &["pg"], |_| {});
        w.request(w.standby().primary, StepRequest::MarkCurrent, 0);
        w
    }

    pub(super) fn set_release(&mut self, form: u32) {
        self.node(3, |node| (node.role, node.description.form) = (Role::Manager, form));
    }

    /// Returns the numbers of standbys and failovers that the previous release finds.
    fn with_services(&self) -> Vec<(usize, usize)> {
        self.store.services().map(|service| (service.standbys.len(), service.failovers.len())).collect()
    }
}

#[test]
fn previous_release_finds_each_step_with_the_services() {
    let mut w = Testbed::mixed();
    let old = w.standby();
    assert_eq!((&w.store.service(S).unwrap().standbys[..], old.step), (std::slice::from_ref(&old), StandbyStep::Current));
    w.mark(old.primary, NodeState::Down);
    w.request(old.node, StepRequest::TakeOver, 40);
    w.request(old.node, StepRequest::Switch, 40);
    assert_eq!((w.with_services(), w.running()[0].node), (vec![(0, 1), (0, 1)], Some(old.node)));
    (0..2).for_each(|_| w.follow(&StandbyReports::new()));
    assert_eq!((w.with_services(), w.store.has_stored_sets()), (vec![(1, 1), (0, 1)], false));
    assert_eq!(w.store.timeline(0).iter().filter(|event| event.action == "failover").count(), 2);
}

#[test]
fn upgrade_of_the_last_manager_keeps_standbys_and_moves() {
    let mut w = Testbed::mixed();
    let old = w.standby();
    let state = VolumeMove::new(skep_types::MoveId(5), old.volumes.clone(), Some((OTHER, 1)), (old.primary, old.node), w.now);
    w.commit(crate::moving::begin(&w.store, state.clone(), w.now));
    assert!(w.store.service(OTHER).unwrap().volume_move.is_some());
    let read_before = Service::clone(w.store.service(S).unwrap());
    w.set_release(OBJECT_FORMAT);
    // This manager has read a snapshot instead of the log.
    let reread = |store: &Store| Store::restore(Dump::read(&mut &*store.dump().to_vec().unwrap()).unwrap()).unwrap();
    let mut other = reread(&w.store);
    let first =
        crate::sets::reconcile(&w.store, w.store.sets().next().unwrap(), &StandbyReports::new(), w.now, &mut || 1).unwrap();
    w.commit(first.clone());
    other.apply(w.index, &first).unwrap();
    assert!(w.store.has_stored_sets() && other.is_same(&w.store) && reread(&w.store).is_same(&w.store));

    w.write(vec![Op::PutService(Box::new(read_before)), Op::DeleteService(OTHER)]);
    let set = w.store.set_of("pg").unwrap();
    assert_eq!((&set.standby, &set.volume_move, w.with_services()), (&Some(old), &Some(state), vec![(0, 0)]));
}

#[test]
fn decision_about_an_earlier_state_of_a_set_is_rejected() {
    let mut w = Testbed::mixed();
    let set = Arc::clone(w.store.set_of("pg").unwrap());
    w.request(w.standby().primary, StepRequest::MarkOutdated, 0);
    let mut late = Transaction::new(w.now, vec![], vec![]);
    late.put_set(VolumeSet::clone(&set));
    assert_eq!(for_previous(&w.store, late), Err(Rejection::Stale { key: ObjectKey::Set(set.id) }));
}

#[test]
fn manager_of_the_previous_release_gets_no_manual_standby() {
    let mut w = Testbed::mixed();
    w.report_files("pg");
    w.remove(OTHER);
    w.scale_protected(0);
    assert_eq!((w.standbys(), w.with_services()), (vec![], vec![(0, 0)]));
    assert_eq!(Testbed::tied_with(|w| w.set_release(PREVIOUS.objects)).standbys(), []);
}
