//! Tests that tasks get standbys, and continue there when their node fails.

mod forecast;
mod journal;
mod manual;
mod sharing;
mod upgrade;

use std::time::Duration;

use skep_options::ServiceOptions;
use skep_options::standby::{COPIES, FREEZE, INTERVAL, MAX_AGE};
use skep_types::directory::HostDirectory;
use skep_types::forecast::ForecastOutcome;
use skep_types::stamp::{NodeVolume, Stamp, VolumeFiles};
use skep_types::standby::{CopyAge, Standby, StandbyReport, StandbyStep, StepRequest};

use super::*;
use crate::standby::{StandbyReports, add_ends, is_calm, orders};
use crate::status::standby_alert as problem;

fn with_standby(spec: &mut ServiceSpec, volume: &str) {
    spec.task.container.mounts = vec![Mount { source: volume.into(), target: "/data".into(), ..Mount::default() }];
    spec.labels.insert(COPIES.into(), "2".into());
}

impl Testbed {
    /// A database on one of some nodes, whose standby is current.
    fn protected(nodes: u128) -> Self {
        Self::protected_with(nodes, |_| {})
    }

    fn protected_with(nodes: u128, edit: fn(&mut ServiceSpec)) -> Self {
        let mut w = Self::new(nodes);
        (1..=nodes).for_each(|id| w.node(id, |n| n.addr = Some([10, 9, 0, id as u8].into())));
        w.service(1, |spec| {
            with_standby(spec, "pg");
            edit(spec);
        });
        w.settle();
        w.follow(&StandbyReports::new());
        w.request(w.standby().primary, StepRequest::MarkCurrent, 0);
        assert_eq!(w.standby().step, StandbyStep::Current);
        w
    }

    fn standby(&self) -> Standby {
        self.standbys().remove(0)
    }

    /// Lets the leader decide once, and everything else follow.
    fn follow(&mut self, reports: &StandbyReports) {
        self.settle();
        self.reconcile_sets(reports);
        self.settle();
    }

    /// Lets a node request a step, with a copy of this age in seconds, and 100 MB for each of them.
    fn request(&mut self, node: NodeId, request: StepRequest, age: u64) -> StandbyReport {
        let (standby, age) = (self.standby(), Duration::from_secs(age));
        let copy = Some(CopyAge { age, missing: age, size: Some(age.as_secs() * 100_000_000) });
        let report = StandbyReport {
            id: standby.id,
            version: standby.version,
            request: Some(request),
            copy,
            ..StandbyReport::default()
        };
        self.follow(&[(node, vec![report.clone()])].into());
        report
    }

    fn mark(&mut self, node: NodeId, state: NodeState) {
        let now = self.now;
        self.node(node.0, |n| (n.state, n.state_since) = (state, now));
        self.follow(&StandbyReports::new());
    }
}

#[test]
fn task_continues_on_its_standby_and_gets_a_new_one() {
    let mut w = Testbed::protected(3);
    let old = w.standby();
    assert_eq!(orders(&w.store).keys().copied().collect::<BTreeSet<_>>(), [old.primary, old.node].into());
    w.mark(old.primary, NodeState::Down);
    w.request(old.node, StepRequest::TakeOver, 40);
    assert_eq!((w.standby().step, w.running().len()), (StandbyStep::Installing, 0));
    let report = w.request(old.node, StepRequest::Switch, 40);
    let task = w.running().remove(0);
    assert_eq!((task.node, task.left_files().map(|(node, _)| node)), (Some(old.node), Some(old.primary)));
    w.follow(&StandbyReports::new());
    assert!(w.standby().primary == old.node && w.standby().node != old.primary && w.standby().id != old.id);
    let mut ends = Default::default();
    add_ends(&w.store, old.primary, &[report, StandbyReport::default()], &mut ends);
    assert_eq!((ends.replaced, ends.ended.len()), (vec![old.id], 1));
}

#[test]
fn drain_relies_only_on_a_standby_that_can_take_over() {
    let mut w = Testbed::protected(3);
    let old = w.standby();
    let open = |w: &Testbed| {
        let slots = crate::idle_slots(&w.store, w.store.node(old.primary).unwrap());
        slots.iter().map(|slot| slot.fails_over).collect::<Vec<_>>()
    };
    w.node(old.primary.0, |n| n.spec.availability = Availability::Drain);
    w.follow(&StandbyReports::new());
    assert_eq!(open(&w), [true]);
    w.node(old.node.0, |n| n.spec.availability = Availability::Pause);
    assert_eq!(open(&w), [false]);
}

#[test]
fn drain_leaves_the_lease_to_a_task_that_is_still_stopping() {
    let mut w = Testbed::protected(3);
    w.node(w.standby().primary.0, |n| n.spec.availability = Availability::Drain);
    w.reconcile_sets(&StandbyReports::new());
    assert!(w.standby().step == StandbyStep::Current && w.standby().handover.is_some());
    w.follow(&StandbyReports::new());
    assert_eq!(w.standby().step, StandbyStep::TakingOver);
}

#[test]
fn task_that_never_ends_delays_a_drain_only_for_a_while() {
    let mut w = Testbed::protected(3);
    w.node(w.standby().primary.0, |n| n.spec.availability = Availability::Drain);
    for (seconds, step) in [(0, StandbyStep::Current), (150, StandbyStep::Current), (20, StandbyStep::TakingOver)] {
        w.now = w.now.after(Duration::from_secs(seconds));
        w.reconcile_sets(&StandbyReports::new());
        assert_eq!(w.standby().step, step);
    }
}

#[test]
fn forecast_of_a_drain_agrees_with_the_takeover() {
    type Change = fn(&mut Testbed, &Standby);
    let cases: [(Change, Option<&str>); 6] = [
        (|_, _| {}, None),
        (|w, old| w.node(old.node.0, |n| n.spec.availability = Availability::Pause), Some(": paused")),
        (|w, old| w.mark(old.node, NodeState::Down), Some(": down")),
        (|w, old| w.node(old.primary.0, |n| drop(n.spec.labels.insert("skep.drain".into(), "return".into()))), Some("=return")),
        (|w, old| w.node(old.node.0, |n| n.description.memory = 1), Some("memory")),
        (|w, old| w.node(old.node.0, |n| drop(n.spec.labels.insert("slow".into(), "yes".into()))), Some("node.labels.slow")),
    ];
    for (change, expected) in cases {
        let mut w = Testbed::protected_with(3, |spec| {
            spec.task.resources.reserve_memory = 1 << 20;
            spec.task.placement.constraints = vec!["node.labels.slow!=yes".into()];
        });
        let old = w.standby();
        change(&mut w, &old);
        let mut drained = Node::clone(w.store.node(old.primary).unwrap());
        drained.spec.availability = Availability::Drain;
        let [row] = &crate::standbys_of(&w.store, &drained)[..] else { panic!("one standby") };
        let ForecastOutcome::Standby { obstacle, .. } = &row.outcome else { panic!("{row:?}") };
        assert_eq!((obstacle.is_none(), row.fails_over), (expected.is_none(), expected.is_none()), "{row:?}");
        assert!(obstacle.as_deref().unwrap_or_default().contains(expected.unwrap_or_default()), "{row:?}");
        w.node(old.primary.0, |n| n.spec.availability = Availability::Drain);
        w.follow(&StandbyReports::new());
        assert_eq!(w.standby().step == StandbyStep::TakingOver, expected.is_none(), "{row:?}");
    }
}

#[test]
fn forecast_of_a_drain_names_the_missing_standby_of_a_stopped_service() {
    let mut w = Testbed::protected(3);
    let old = w.standby();
    let mut service = (**w.store.service(S).unwrap()).clone();
    service.spec.mode = ServiceMode::Replicated { replicas: 0 };
    w.write(vec![Op::PutService(Box::new(service))]);
    w.follow(&StandbyReports::new());
    let rows = crate::standbys_of(&w.store, w.store.node(old.primary).unwrap());
    let is_missing = matches!(&rows[0].outcome, ForecastOutcome::Standby { node: None, obstacle: Some(text), .. } if text.ends_with("is stopped"));
    assert!(is_missing && rows.len() == 1, "{rows:?}");
}

#[test]
fn standby_without_room_for_the_task_is_a_problem() {
    let mut w = Testbed::protected_with(2, |spec| spec.task.resources.reserve_memory = 1 << 20);
    let problem = |w: &Testbed| crate::status::standby_alert(&w.store, w.store.service(S).unwrap()).map(|(_, text)| text);
    assert_eq!(problem(&w), None);
    w.node(w.standby().node.0, |n| n.description.memory = 1);
    assert!(problem(&w).unwrap().contains("cannot run the task: needs 1"), "{:?}", problem(&w));
    w.node(w.standby().node.0, |n| n.spec.availability = Availability::Pause);
    assert_eq!(problem(&w), None);
}

#[test]
fn new_leader_still_expects_a_takeover() {
    let mut w = Testbed::protected(3);
    let old = w.standby();
    w.node(old.primary.0, |n| n.spec.availability = Availability::Drain);
    [old.primary, old.node].into_iter().for_each(|node| w.mark(node, NodeState::Unknown));
    let rows = crate::standbys_of(&w.store, w.store.node(old.primary).unwrap());
    assert!(matches!(rows[0].outcome, ForecastOutcome::Standby { obstacle: None, .. }), "{rows:?}");
}

#[test]
fn sleeping_service_continues_on_its_standby() {
    let mut w = Testbed::protected(3);
    let old = w.standby();
    let mut service = (**w.store.service(S).unwrap()).clone();
    service.spec.mode = ServiceMode::Replicated { replicas: 0 };
    service.scale = Some(Box::new(skep_types::scale::ScaleStatus { is_asleep: true, ..Default::default() }));
    w.write(vec![Op::PutService(Box::new(service))]);
    w.follow(&StandbyReports::new());
    assert_eq!((w.running().len(), w.standbys().len()), (0, 1));
    w.mark(old.primary, NodeState::Down);
    w.request(old.node, StepRequest::TakeOver, 40);
    w.request(old.node, StepRequest::Switch, 40);
    assert_eq!(w.store.volume("pg").unwrap().holder, old.node);
}

#[test]
fn task_waits_for_its_node_if_the_copy_is_outdated_or_too_old() {
    for is_outdated in [false, true] {
        let mut w = Testbed::protected(3);
        let old = w.standby();
        if is_outdated {
            w.request(old.primary, StepRequest::MarkOutdated, 0);
        }
        w.mark(old.primary, NodeState::Down);
        w.request(old.node, StepRequest::TakeOver, 301);
        w.pass(3600);
        assert_eq!(w.running().len(), 0);
        let (_, text) = problem(&w.store, w.store.service(S).unwrap()).unwrap();
        assert_eq!(text.ends_with("its copy is older than 5m0s (skep.volume.max-age)"), !is_outdated, "{text}");
        w.mark(old.primary, NodeState::Ready);
        let step = if is_outdated { StandbyStep::Outdated } else { StandbyStep::Current };
        assert_eq!((w.running()[0].node, w.standby().id, w.standby().step), (Some(old.primary), old.id, step));
    }
}

#[test]
fn requests_for_earlier_versions_are_ignored() {
    let mut w = Testbed::protected(2);
    let old = w.standby();
    w.mark(old.primary, NodeState::Down);
    let late = w.request(old.node, StepRequest::TakeOver, 1000);
    w.mark(old.primary, NodeState::Ready);
    w.mark(old.primary, NodeState::Down);
    w.follow(&[(old.node, vec![StandbyReport { copy: Some(CopyAge::default()), ..late.clone() }])].into());
    assert_eq!(w.standby().step, StandbyStep::TakingOver);
    // The tables were restored from a backup.
    w.follow(&[(old.node, vec![StandbyReport { version: 99, ..late }])].into());
    assert_eq!(w.standbys(), []);
}

#[test]
fn announced_reboot_causes_no_failover() {
    let mut w = Testbed::protected(2);
    let old = w.standby();
    w.node(old.primary.0, |n| {
        n.spec.availability = Availability::Drain;
        n.spec.labels.insert(skep_options::DRAIN.into(), "return".into());
    });
    w.mark(old.primary, NodeState::Down);
    assert_eq!(w.standby(), old);
}

#[test]
fn lost_standby_is_replaced_only_if_another_copy_can_be_made() {
    for nodes in [2, 3] {
        let mut w = Testbed::protected(nodes);
        let old = w.standby();
        w.mark(old.node, NodeState::Down);
        assert_eq!(w.standby().id, old.id);
        w.pass(601);
        (0..2).for_each(|_| w.follow(&StandbyReports::new()));
        assert_eq!(w.standby().node == old.node, nodes == 2);
        w.update(|spec| drop(spec.labels.remove(COPIES)));
        w.follow(&StandbyReports::new());
        assert_eq!((w.standbys(), w.store.with_standbys().count()), (vec![], 0));
    }
}

#[test]
fn each_slot_gets_a_standby_on_a_node_that_is_not_outdated() {
    let mut w = Testbed::protected(3);
    w.update(|spec| {
        with_standby(spec, "pg{{.Task.Slot}}");
        spec.mode = ServiceMode::Replicated { replicas: 2 };
    });
    w.pass(60);
    let used: Vec<_> = w.running().iter().map(|task| task.node.unwrap().0).collect();
    let spare = (1..=3).find(|id| !used.contains(id)).unwrap();
    w.node(spare, |n| (n.description.form, n.description.engine_version) = (11, "0.1.0".into()));
    (0..2).for_each(|_| w.follow(&StandbyReports::new()));
    let automatic = w.standbys().into_iter().filter(|standby| standby.volumes != ["pg"]);
    let mut all: Vec<_> = automatic.map(|standby| (standby.volumes, standby.node.0)).collect();
    all.sort();
    assert_eq!(all, [(vec!["pg1".to_owned()], used[1]), (vec!["pg2".to_owned()], used[0])]);
}

impl Testbed {
    /// Six replicas with standbys. The first two share a node, so an even spread would remove one of them.
    fn six_protected(volume: &'static str, shares: bool) -> Self {
        let mut w = Self::new(3);
        (1..=3).for_each(|id| w.node(id, |n| n.addr = Some([10, 9, 0, id as u8].into())));
        let set = |w: &mut Self, availability| (2..=3).for_each(|id| w.node(id, |n| n.spec.availability = availability));
        set(&mut w, Availability::Pause);
        w.service(2, |spec| {
            with_standby(spec, volume);
            spec.labels.insert(skep_options::VOLUME_SHARED.into(), shares.to_string());
            spec.labels.insert(skep_options::STOP_LAST.into(), "busy".into());
        });
        w.settle();
        set(&mut w, Availability::Active);
        w.scale_protected(6);
        w
    }

    fn scale_protected(&mut self, replicas: u64) {
        self.update(|spec| spec.mode = ServiceMode::Replicated { replicas });
        (0..2).for_each(|_| self.follow(&StandbyReports::new()));
    }

    fn make_busy(&mut self, slot: u64) {
        let task = self.running().into_iter().find(|task| task.slot == slot).unwrap();
        let mut busy = Task::clone(&task);
        busy.status.message = skep_types::object::TaskStatus::BUSY.into();
        self.write(vec![Op::PutTask(Box::new(busy))]);
    }

    /// Returns the slots that run, and those with a standby that would take over.
    fn slots(&self) -> (BTreeSet<u64>, BTreeSet<u64>) {
        let shown = self.store.shown(self.store.service(S).unwrap());
        let automatic = shown.standbys.iter().filter(|standby| !standby.is_manual);
        (self.running().iter().map(|task| task.slot).collect(), automatic.map(|standby| standby.slot).collect())
    }
}

#[test]
fn scaling_down_keeps_the_lowest_slots_with_their_own_volumes() {
    let mut w = Testbed::six_protected("pg{{.Task.Slot}}", false);
    w.scale_protected(2);
    assert_eq!((w.slots(), w.standbys().len()), (([1, 2].into(), [1, 2].into()), 6));
}

#[test]
fn slot_above_the_number_of_replicas_keeps_its_standby_and_gets_a_new_one() {
    let mut w = Testbed::six_protected("pg{{.Task.Slot}}", false);
    let of_fifth = |w: &Testbed| crate::standby::of_volume(&w.store, "pg5").unwrap().clone();
    let old = of_fifth(&w);
    w.make_busy(5);
    w.scale_protected(2);
    assert_eq!((w.slots(), of_fifth(&w)), (([1, 5].into(), [1, 5].into()), old.clone()));

    w.edit_sets(|set| drop(set.standby.take_if(|standby| standby.id == old.id)));
    assert!(problem(&w.store, w.store.service(S).unwrap()).is_some_and(|(_, text)| text.contains(".5 has no standby")));
    w.follow(&StandbyReports::new());
    assert_ne!(of_fifth(&w).id, old.id);
}

#[test]
fn standby_of_a_shared_volume_outlasts_its_slot() {
    let mut w = Testbed::six_protected("pg", true);
    let old = w.standby();
    w.make_busy(4);
    w.scale_protected(1);
    assert_eq!(w.store.shown(w.store.service(S).unwrap()).standbys, [Standby { slot: 4, ..old }]);
}

#[test]
fn wrong_labels_are_rejected_with_the_correct_setting() {
    let read = |volume: &str, replicas, label: (&str, &str)| {
        let mut spec = ServiceSpec { mode: ServiceMode::Replicated { replicas }, ..empty_spec() };
        with_standby(&mut spec, volume);
        spec.labels.insert(label.0.into(), label.1.into());
        ServiceOptions::parse(&spec).standby
    };
    assert_eq!(read("pg", 1, (INTERVAL, "10m")).unwrap().unwrap().max_age, Duration::from_secs(1200));
    assert_eq!(read("pg", 3, (COPIES, "1")), Ok(None));
    for (result, text) in [
        (read("pg", 3, (COPIES, "2")), "use {{.Task.Slot}} in the volume's name"),
        (read("pg{{.Node.ID}}", 1, (COPIES, "2")), "differs between nodes or tasks"),
        (read("pg{{.Task.Slot}}", 17, (COPIES, "2")), "can have 16 tasks, not 17"),
        (read("", 1, (COPIES, "2")), "no named volume"),
        (read("pg", 1, (INTERVAL, "10ms")), "must be at least 1s"),
        (read("pg", 1, ("skep.volume.wait", "0")), "must be at least 1m"),
        (read("pg", 1, (FREEZE, "1m")), "must be at most 30s"),
        (read("pg", 1, (MAX_AGE, "30s")), "longer than skep.volume.interval, which is 1m0s"),
    ] {
        assert!(result.as_ref().is_err_and(|error| error.contains(text)), "{result:?}");
    }
}

#[test]
fn replicas_that_share_a_volume_have_one_standby_and_follow_it() {
    let mut w = Testbed::protected(3);
    w.update(|spec| {
        spec.mode = ServiceMode::Replicated { replicas: 3 };
        spec.labels.insert(skep_options::VOLUME_SHARED.into(), "true".into());
    });
    (0..2).for_each(|_| w.follow(&StandbyReports::new()));
    assert_eq!((w.standbys().len(), problem(&w.store, w.store.service(S).unwrap())), (1, None));
    let old = w.standby();
    w.mark(old.primary, NodeState::Down);
    w.request(old.node, StepRequest::TakeOver, 40);
    w.request(old.node, StepRequest::Switch, 40);
    assert_eq!(w.running().iter().map(|task| task.node).collect::<Vec<_>>(), [Some(old.node); 3]);
}

impl Testbed {
    /// Lets the primary have `pg` in a directory, and fail. Returns it after its return, when the task runs on its standby.
    fn fail_over_from_directory(&mut self) -> NodeId {
        let home = self.fail_over_from(HostDirectory::default(), 40);
        assert_eq!((self.standby().node, self.standby().step), (home, StandbyStep::TakingOver));
        home
    }

    fn report_directory(&mut self, node: NodeId, directory: HostDirectory) {
        self.node(node.0, |node| {
            let files = Some(VolumeFiles { stamp: Stamp { generation: 1, ..Stamp::default() }, installed: None });
            let report = node.description.volumes.get_or_insert_default();
            report.by_name.insert("pg".into(), NodeVolume { files, ..NodeVolume::default() });
            report.directories.insert("pg".into(), directory);
        });
    }

    fn fail_over_from(&mut self, directory: HostDirectory, age: u64) -> NodeId {
        let old = self.standby();
        self.mark(old.primary, NodeState::Down);
        self.request(old.node, StepRequest::TakeOver, 40);
        self.request(old.node, StepRequest::Switch, age);
        self.follow(&StandbyReports::new());
        self.report_directory(old.primary, directory);
        self.mark(old.primary, NodeState::Ready);
        assert_ne!(self.standby().node, old.primary);
        self.pass(61);
        (0..2).for_each(|_| self.follow(&StandbyReports::new()));
        self.request(old.node, StepRequest::MarkCurrent, 0);
        for _ in 0..2 {
            self.follow(&StandbyReports::new());
            let do_requests_wait = crate::standby::is_switching(&self.store, self.store.service(S).unwrap());
            assert_eq!(do_requests_wait, self.running().is_empty());
        }
        old.primary
    }
}

#[test]
fn volume_returns_to_its_directory_with_all_changes() {
    let mut w = Testbed::protected(3);
    let home = w.fail_over_from_directory();
    assert_eq!(w.running().len(), 0, "the task stops before its lease ends");
    w.request(home, StepRequest::TakeOver, 5);
    assert_eq!(w.standby().step, StandbyStep::TakingOver);
    w.request(home, StepRequest::TakeOver, 0);
    assert_eq!(w.standby().step, StandbyStep::Installing);
}

fn missing_files(w: &Testbed) -> Option<String> {
    let problems = crate::status::status(&w.store, w.now).volumes.remove(0).problems;
    problems.into_iter().find(|problem| problem.reason == crate::status::Reason::FilesMissing).map(|problem| problem.text)
}

#[test]
fn returned_files_are_missing_only_if_their_node_does_not_report_them_soon() {
    let mut w = Testbed::protected(3);
    let home = w.fail_over_from_directory();
    w.request(home, StepRequest::TakeOver, 0);
    w.request(home, StepRequest::Switch, 0);
    assert_eq!((w.store.volume("pg").unwrap().holder, missing_files(&w)), (home, None));
    w.pass(10);
    assert_eq!(missing_files(&w), Some(format!("its files are missing on {}", w.store.node_name(home))));
}

#[test]
fn only_a_small_volume_returns_to_another_disk_by_itself() {
    for (age, step) in [(10, StandbyStep::TakingOver), (11, StandbyStep::Current)] {
        let mut w = Testbed::protected(3);
        w.fail_over_from(HostDirectory { is_on_other_disk: true, ..HostDirectory::default() }, age);
        assert_eq!(w.standby().step, step);
    }
}

#[test]
fn task_keeps_a_renamed_directory() {
    let mut w = Testbed::protected(3);
    let standby = w.standby();
    for (origin, generation) in [(76, 1), (77, 0)] {
        w.node(standby.primary.0, |node| {
            let files =
                Some(VolumeFiles { stamp: Stamp { origin: skep_types::OriginId(origin), generation }, installed: None });
            node.description
                .volumes
                .get_or_insert_default()
                .by_name
                .insert("pg".into(), NodeVolume { files, ..NodeVolume::default() });
        });
        w.settle();
    }
    assert_eq!(crate::standby::primary_state(&w.store, &standby, w.now), crate::standby::PrimaryState::Lost);
    w.node(standby.primary.0, |node| {
        node.description.volumes.get_or_insert_default().directories.insert("pg".into(), HostDirectory::default());
    });
    assert_eq!(crate::standby::primary_state(&w.store, &standby, w.now), crate::standby::PrimaryState::Ready);
    assert!(missing_files(&w).unwrap().contains("was moved or replaced while a task uses it"));
    w.pass(10);
    w.follow(&StandbyReports::new());
    assert!(w.standby().error.unwrap().contains("was moved or deleted while a task writes to it"));
}

#[test]
fn changed_directory_prevents_the_return_but_not_the_failover() {
    let mut w = Testbed::protected(3);
    let home = w.fail_over_from_directory();
    // The change is found in the last copy of a return, and then before the next one.
    for _ in 0..2 {
        let Standby { id, version, .. } = w.standby();
        let report = StandbyReport { id, version, changed: Some("/shop/code".into()), ..StandbyReport::default() };
        w.follow(&[(home, vec![report])].into());
        assert_eq!((w.standby().step, w.standby().error), (StandbyStep::Current, None));
        w.edit_sets(|set| set.failovers.iter_mut().for_each(|failover| failover.stays = false));
    }
    assert!(problem(&w.store, w.store.service(S).unwrap()).unwrap().1.contains("/shop/code has changed since the failover"));
    w.mark(w.standby().primary, NodeState::Down);
    assert_eq!(w.standby().step, StandbyStep::TakingOver);
}

#[test]
fn failed_return_is_not_repeated() {
    let mut w = Testbed::protected(3);
    let home = w.fail_over_from_directory();
    w.pass(31);
    (0..3).for_each(|_| w.follow(&StandbyReports::new()));
    assert_eq!((w.standby().node, w.standby().step, w.running().len()), (home, StandbyStep::Current, 1));
}

#[test]
fn standby_that_was_down_too_waits_for_its_primary() {
    for (unheard, step) in [(8, StandbyStep::TakingOver), (90, StandbyStep::Installing)] {
        let mut w = Testbed::protected(3);
        let old = w.standby();
        w.mark(old.primary, NodeState::Down);
        let report = StandbyReport {
            id: old.id,
            version: w.standby().version,
            request: Some(StepRequest::TakeOver),
            copy: Some(CopyAge::default()),
            unheard: Some(Duration::from_secs(unheard)),
            ..StandbyReport::default()
        };
        w.follow(&[(old.node, vec![report])].into());
        assert_eq!(w.standby().step, step);
    }
}

#[test]
fn standbys_are_calm_only_while_both_nodes_confirm_them() {
    let mut w = Testbed::protected(3);
    let standby = w.standby();
    let report = StandbyReport { id: standby.id, version: standby.version, ..StandbyReport::default() };
    let with =
        |other: Vec<StandbyReport>| StandbyReports::from([(standby.primary, vec![report.clone()]), (standby.node, other)]);
    assert!(is_calm(&w.store, &with(vec![report.clone()])));
    for other in [
        vec![],
        vec![StandbyReport { version: 1, ..report.clone() }],
        vec![StandbyReport { request: Some(StepRequest::MarkOutdated), ..report.clone() }],
        vec![StandbyReport { error: Some("no room".into()), ..report.clone() }],
        vec![report.clone(), StandbyReport { id: skep_types::MoveId(7), ..report.clone() }],
    ] {
        assert!(!is_calm(&w.store, &with(other.clone())), "{other:?}");
    }
    w.mark(standby.primary, NodeState::Unknown);
    assert!(!is_calm(&w.store, &with(vec![report.clone()])));
}
