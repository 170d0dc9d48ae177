//! Stops, starts and restores of stacks: their plans, and their steps.

use skep_types::deploy::{Deploy, DeployState};
use skep_types::history::{ChangeKind, STACK_LABEL};
use skep_types::operation::{RestoreAttempt, VolumeRestore};
use skep_types::stack::{STOPPED_LABEL, Stack, StackVersion, VersionChange};
use skep_types::stack_plan::{Notice, Question, RestoreEffect, RestoreGoal, StackGoal, StackPlan};
use skep_types::stored_backup::StoredBackup;
use skep_types::{MoveId, OriginId};

use super::*;
use crate::deploy::restore::{self, Outcome};
use crate::deploy::{self, ServiceWrite, ServiceWriter};

const HOUR: i64 = 3600 * SECOND;

/// Reads a service from `NAME IMAGE VOLUME…`.
fn spec(text: &str) -> ServiceSpec {
    let words: Vec<&str> = text.split(' ').collect();
    let mut spec = ServiceSpec { name: words[0].to_owned(), mode: ServiceMode::Replicated { replicas: 1 }, ..empty_spec() };
    spec.labels.insert(STACK_LABEL.to_owned(), "shop".to_owned());
    spec.task.container.image = words[1].to_owned();
    let mount = |name: &&str| Mount { source: (*name).to_owned(), target: format!("/{name}"), ..Mount::default() };
    spec.task.container.mounts = words[2..].iter().map(mount).collect();
    spec
}

fn shop(specs: impl IntoIterator<Item = ServiceSpec>) -> Testbed {
    let mut w = Testbed::new(2);
    specs.into_iter().for_each(|spec| ServiceWriter::write(&mut w, ServiceWrite::Create(&spec)).unwrap());
    w.pass(60);
    w
}

/// Returns a history with one version for each hour, from hour 1 on.
fn history(versions: &[&[(ChangeKind, ServiceSpec)]]) -> Stack {
    let change = |(kind, spec): &(ChangeKind, ServiceSpec)| VersionChange {
        service: ServiceId(0),
        kind: *kind,
        spec: Box::new(spec.clone()),
        is_reverted: false,
        is_inherited: false,
    };
    let version = |(number, changes): (u64, &&[_])| StackVersion {
        number,
        started: Time(number as i64 * HOUR + SECOND / 2),
        state: Some(DeployState::Succeeded),
        changes: changes.iter().map(change).collect(),
        ..StackVersion::default()
    };
    Stack { versions: (1..).zip(versions).map(version).collect(), ..Stack::default() }
}

impl Testbed {
    fn plan_goal(&self, goal: &StackGoal) -> Result<StackPlan, String> {
        crate::stack::plan(&self.store, "shop", &|| Ok(Stack::default()), goal)
    }

    pub(super) fn begin_goal(&self, goal: &StackGoal) -> Deploy {
        let order = self.plan_goal(goal).unwrap().order();
        let steps = deploy::steps(&self.store, "shop", &order).unwrap();
        Deploy { stack: "shop".to_owned(), steps, operation: order.operation, ..Deploy::default() }
    }

    /// Makes the steps of ten seconds.
    pub(super) fn operate(&mut self, deploy: &mut Deploy) -> DeployState {
        for _ in 0..10 {
            let now = self.now;
            deploy::advance(deploy, self, now);
            self.pass(1);
        }
        deploy.record.state
    }

    /// Returns service and image of each running task.
    fn shown(&self) -> String {
        let running = self.store.tasks().filter(|task| task.status.state == TaskState::Running);
        let image = |task: &Task| self.store.revision(task.service, task.revision).unwrap().container.image.clone();
        let mut all: Vec<String> = running.map(|task| format!("{}:{}", task.service_name, image(task))).collect();
        all.sort();
        all.join(" ")
    }

    fn backup(&self, volume: &str, hour: i64) -> VolumeRestore {
        let backups = vec![StoredBackup { volume: volume.to_owned(), time: Time(hour * HOUR), ..StoredBackup::default() }];
        let node = self.store.volume(volume).map_or(NodeId(1), |record| record.holder);
        VolumeRestore { volume: volume.to_owned(), backups, node, is_holder: true, ..VolumeRestore::default() }
    }

    fn restore_goal(&self, history: Stack, backups: &[(&str, i64)]) -> RestoreGoal {
        let found = backups.iter().map(|(name, hour)| ((*name).to_owned(), Ok(Some(self.backup(name, *hour)))));
        RestoreGoal { history, found: found.collect(), ..RestoreGoal::default() }
    }

    /// Makes an attempt for the current volume, during which no task may run.
    fn attempt(&mut self, deploy: &mut Deploy, volume: &str, outcome: Outcome) {
        self.operate(deploy);
        let current = restore::current(deploy).unwrap().1.clone();
        assert_eq!(current.volume, volume);
        let prepared = VolumeRestore { replaced: current.replaced, ..self.backup(volume, 1) };
        restore::record(deploy, Outcome::Prepared(prepared, RestoreAttempt { previous: None }), self.now);
        self.operate(deploy);
        assert_eq!(self.shown(), "");
        restore::record(deploy, outcome, self.now);
    }

    fn fail(&mut self, deploy: &mut Deploy, volume: &str) {
        (0..3).for_each(|_| self.attempt(deploy, volume, Outcome::Failed("damaged".to_owned())));
    }

    fn effects(&self, goal: RestoreGoal) -> Vec<(String, RestoreEffect)> {
        let questions = self.plan_goal(&StackGoal::Restored(goal)).unwrap().questions.into_iter();
        questions
            .filter_map(|(name, one)| if let Question::Restore(effect) = one { Some((name, effect)) } else { None })
            .collect()
    }
}

fn restored(id: u128) -> Outcome {
    Outcome::Restored(Some(MoveId(id)))
}

#[test]
fn stop_waits_for_the_tasks_and_start_brings_the_specs_back() {
    let specs = [
        ServiceSpec { mode: ServiceMode::Global, ..spec("agent 1") },
        ServiceSpec { mode: ServiceMode::Replicated { replicas: 0 }, ..spec("idle 1") },
        ServiceSpec { mode: ServiceMode::Replicated { replicas: 2 }, ..spec("web 1") },
    ];
    let mut w = shop(specs.clone());
    let mut stop = w.begin_goal(&StackGoal::Stopped);
    for _ in 0..3 {
        let now = w.now;
        deploy::advance(&mut stop, &mut w, now);
        w.plan();
    }
    assert_eq!(stop.record.state, DeployState::Running);
    assert_eq!((w.operate(&mut stop), w.shown(), stop.records().count()), (DeployState::Succeeded, String::new(), 0));
    assert_eq!(w.store.service_by_name("agent").unwrap().spec.task, specs[0].task);
    assert!(!w.plan_goal(&StackGoal::Stopped).unwrap().has_services());

    let mut start = w.begin_goal(&StackGoal::Started);
    assert_eq!((w.operate(&mut start), w.shown()), (DeployState::Succeeded, "agent:1 agent:1 web:1 web:1".to_owned()));
    assert!(specs.iter().all(|spec| w.store.service_by_name(&spec.name).unwrap().spec == *spec));
}

#[test]
fn stop_names_the_task_of_a_node_that_is_down_and_does_not_wait_for_it() {
    let mut w = shop([spec("db 1 pg")]);
    let holder = w.store.volume("pg").unwrap().holder;
    w.node(holder.0, |node| node.state = NodeState::Down);
    let notices = w.plan_goal(&StackGoal::Stopped).unwrap().notices;
    assert_eq!(notices, [("db".to_owned(), Notice::StopsLater(w.store.node_name(holder)))]);
    let mut stop = w.begin_goal(&StackGoal::Stopped);
    assert_eq!(w.operate(&mut stop), DeployState::Succeeded);
}

#[test]
fn global_service_that_the_previous_release_has_stopped_starts() {
    let mut agent = ServiceSpec { mode: ServiceMode::Global, ..spec("agent 1") };
    agent.labels.insert(STOPPED_LABEL.to_owned(), "1".to_owned());
    agent.task.placement.constraints.push("node.id==stopped".to_owned());
    let mut w = shop([agent]);
    let mut start = w.begin_goal(&StackGoal::Started);
    assert_eq!((w.operate(&mut start), w.shown()), (DeployState::Succeeded, "agent:1 agent:1".to_owned()));
}

#[test]
fn service_that_does_not_start_stops_no_other_one() {
    let mut nowhere = spec("nowhere 1");
    nowhere.task.placement.constraints.push("node.labels.none==1".to_owned());
    let mut web = spec("web 1");
    web.update = Some(UpdateConfig { failure_action: FailureAction::Rollback, ..UpdateConfig::default() });
    let mut w = shop([nowhere, web]);
    let mut stop = w.begin_goal(&StackGoal::Stopped);
    w.operate(&mut stop);
    let mut start = w.begin_goal(&StackGoal::Started);
    assert!((0..6).any(|_| w.operate(&mut start).is_final()));
    assert!(start.steps[0].error.contains("nowhere does not start") && w.shown() == "web:1", "{start:?}");
}

/// The second version has replaced `web` and its volume with `later`.
fn two_versions() -> (Testbed, Stack) {
    let first = [(ChangeKind::Created, spec("db 1 pg")), (ChangeKind::Created, spec("web 1 uploads"))];
    let second = [
        (ChangeKind::Updated, spec("db 2 pg")),
        (ChangeKind::Removed, spec("web 1 uploads")),
        (ChangeKind::Created, spec("later 2 extra")),
    ];
    (shop([spec("db 2 pg"), spec("later 2 extra")]), history(&[&first, &second]))
}

#[test]
fn restore_starts_the_version_only_when_all_volumes_have_their_files() {
    let (mut w, history) = two_versions();
    let goal = w.restore_goal(history, &[("pg", 1), ("extra", 2)]);
    let effects = [
        ("shop", RestoreEffect::Returns(1, Time(HOUR + SECOND / 2))),
        ("later", RestoreEffect::Removed),
        ("web", RestoreEffect::ComesBack),
    ];
    assert_eq!(w.effects(goal.clone()), effects.map(|(name, effect)| (name.to_owned(), effect)));
    let mut deploy = w.begin_goal(&StackGoal::Restored(goal));
    w.attempt(&mut deploy, "pg", Outcome::Failed("host1 is down".to_owned()));
    w.attempt(&mut deploy, "pg", restored(1));
    w.attempt(&mut deploy, "uploads", restored(2));
    assert_eq!((w.operate(&mut deploy), w.shown()), (DeployState::Succeeded, "db:1 web:1".to_owned()));
}

#[test]
fn failed_or_cancelled_restore_returns_to_the_previous_files_and_version() {
    for is_cancelled in [false, true] {
        let mut w = shop([spec("db 2 pg"), spec("web 2 uploads")]);
        let first = [(ChangeKind::Created, spec("db 1 pg")), (ChangeKind::Created, spec("web 2 uploads"))];
        let history = history(&[&first, &[(ChangeKind::Updated, spec("db 2 pg"))]]);
        let mut deploy = w.begin_goal(&StackGoal::Restored(w.restore_goal(history, &[("pg", 1), ("uploads", 1)])));
        w.attempt(&mut deploy, "pg", restored(1));
        if is_cancelled {
            deploy.is_cancelled = true;
        } else {
            w.fail(&mut deploy, "uploads");
        }
        w.operate(&mut deploy);
        assert_eq!(restore::current(&deploy).unwrap().1.replaced, Some(MoveId(1)));
        w.attempt(&mut deploy, "pg", restored(2));
        assert_eq!((w.operate(&mut deploy), w.shown()), (DeployState::Failed, "db:2 web:2".to_owned()));
    }
}

#[test]
fn stack_stays_stopped_if_its_files_are_of_different_times_or_it_was_stopped_before() {
    let begin =
        |w: &Testbed| w.begin_goal(&StackGoal::Restored(w.restore_goal(Stack::default(), &[("pg", 1), ("uploads", 1)])));
    let mut w = shop([spec("db 1 pg"), spec("web 1 uploads")]);
    let mut deploy = begin(&w);
    w.attempt(&mut deploy, "pg", restored(1));
    w.fail(&mut deploy, "uploads");
    w.fail(&mut deploy, "pg");
    assert_eq!((w.operate(&mut deploy), w.shown()), (DeployState::Failed, String::new()));
    assert!(format!("{:?}", deploy.operation).contains("only these are restored: pg."));

    let mut deploy = begin(&w);
    w.fail(&mut deploy, "pg");
    assert_eq!((w.operate(&mut deploy), w.shown()), (DeployState::Failed, String::new()));
}

#[test]
fn restore_leaves_a_lost_node_unless_a_service_is_bound_to_it() {
    for (is_bound, is_restored) in [(false, false), (false, true), (true, false)] {
        let mut db = spec("db 1 pg");
        db.task.placement.constraints.extend(is_bound.then(|| Placement::tie_to(NodeId(1))));
        let mut w = shop([db]);
        let holder = w.store.volume("pg").unwrap().holder;
        let mut deploy = w.begin_goal(&StackGoal::Restored(w.restore_goal(Stack::default(), &[("pg", 1)])));
        w.attempt(&mut deploy, "pg", if is_restored { restored(1) } else { Outcome::Failed("no answer".to_owned()) });
        let since = w.now;
        w.node(holder.0, |node| (node.state, node.state_since) = (NodeState::Down, since));
        w.operate(&mut deploy);
        let (state, volumes) = restore::current(&deploy).unwrap();
        let after = |seconds| {
            let next = restore::next_attempt(&w.store, state, volumes, since.after(Duration::from_secs(seconds)));
            next.map(|next| next.map(|next| (next.node == holder, next.is_holder)))
        };
        assert_eq!((after(10), after(60)), (Ok(None), Ok((!is_bound).then_some((false, false)))));
        assert_eq!(after(120).is_err_and(|error| error.contains("repeat the command")), is_bound);
    }
}

#[test]
fn version_follows_the_files_away_from_the_node_to_which_it_was_tied() {
    let tied = |text: &str, node| {
        let mut spec = spec(text);
        spec.task.placement.constraints = vec![Placement::tie_to(NodeId(node))];
        spec
    };
    let mut w = shop([tied("db 2 pg", 2)]);
    w.node(1, |node| node.state = NodeState::Down);
    let history = history(&[&[(ChangeKind::Created, tied("db 1 pg", 1))], &[(ChangeKind::Updated, tied("db 2 pg", 2))]]);
    let mut goal = w.restore_goal(history, &[("pg", 1)]);
    let mut deploy = w.begin_goal(&StackGoal::Restored(goal.clone()));
    w.attempt(&mut deploy, "pg", restored(1));
    assert_eq!((w.operate(&mut deploy), w.shown()), (DeployState::Succeeded, "db:1".to_owned()));

    let elsewhere = VolumeRestore { node: NodeId(1), host: "host1".to_owned(), is_holder: false, ..w.backup("pg", 1) };
    goal.found.insert("pg".to_owned(), Ok(Some(elsewhere)));
    assert!(w.effects(goal).contains(&("db".to_owned(), RestoreEffect::Rebound("host1".to_owned()))));
}

#[test]
fn version_of_a_backup_is_the_last_good_one_before_it() {
    let w = shop([spec("db 4 pg")]);
    let versions = [(ChangeKind::Created, 1), (ChangeKind::Updated, 2), (ChangeKind::Updated, 3), (ChangeKind::Updated, 4)];
    let versions = versions.map(|(kind, image)| [(kind, spec(&format!("db {image} pg")))]);
    let mut history = history(&versions.each_ref().map(|changes| &changes[..]));
    history.versions[1].state = Some(DeployState::Failed);
    let at = |hour| w.plan_goal(&StackGoal::Restored(w.restore_goal(history.clone(), &[("pg", hour)]))).unwrap().version;
    assert_eq!([0, 1, 2, 3, 4].map(at), [None, Some(1), Some(1), Some(3), None]);
    assert_eq!(w.effects(w.restore_goal(history, &[("pg", 0)])), [("shop".to_owned(), RestoreEffect::UnknownVersion)]);
}

#[test]
fn time_of_a_stack_is_that_of_its_oldest_volume_in_use() {
    let (mut w, history) = two_versions();
    let goal = w.restore_goal(history, &[("pg", 1), ("extra", 2)]);
    let mut db = Service::clone(w.store.service_by_name("db").unwrap());
    db.backup.get_or_insert_default().items.entry("pg".to_owned()).or_default().unchanged = Some(1);
    w.write(vec![Op::PutService(Box::new(db))]);
    let plan = w.plan_goal(&StackGoal::Restored(goal)).unwrap();
    assert_eq!((plan.version, plan.restores().len(), plan.questions), (None, 2, Vec::new()));
}

#[test]
fn volume_whose_backup_cannot_be_chosen_stops_a_restore_unless_its_service_is_removed() {
    let (w, history) = two_versions();
    let mut goal = w.restore_goal(history, &[("pg", 1)]);
    goal.found.insert("extra".to_owned(), Err("too new".to_owned()));
    let error = |goal: &RestoreGoal| w.plan_goal(&StackGoal::Restored(goal.clone())).err().unwrap_or_default();
    assert_eq!(error(&goal), "");
    assert!(error(&RestoreGoal { shown: w.backup("pg", 2).backups, ..goal.clone() }).contains("no longer available"));
    goal.found.insert("pg".to_owned(), Ok(Some(w.backup("pg", 2))));
    assert_eq!(error(&goal), "too new");
    goal.selection.origins.insert("pg".to_owned(), OriginId(9));
    assert!(error(&goal).contains("--alone --origin"));
}

#[test]
fn restore_names_the_services_and_volumes_of_other_stacks() {
    let mut other = spec("other 1 pg foreign");
    other.labels.clear();
    let w = shop([spec("db 1 pg"), other, spec("cache 1 cache")]);
    let mut goal = w.restore_goal(history(&[&[]]), &[("pg", 1)]);
    goal.found.get_mut("pg").unwrap().iter_mut().flatten().for_each(|pg| pg.backups.extend(w.backup("foreign", 1).backups));
    goal.found.insert("cache".to_owned(), Ok(None));
    let effects = [
        ("cache", RestoreEffect::KeepsFiles),
        ("foreign", RestoreEffect::ForeignVolume),
        ("other", RestoreEffect::ForeignService),
    ];
    assert_eq!(w.effects(goal), effects.map(|(name, effect)| (name.to_owned(), effect)));
}

#[test]
fn manager_of_the_previous_release_prevents_a_restore_but_no_stop() {
    let mut w = shop([spec("db 1 pg")]);
    w.node(1, |node| (node.role, node.description.form) = (Role::Manager, skep_types::migrations::PREVIOUS.objects));
    let goal = StackGoal::Restored(w.restore_goal(Stack::default(), &[("pg", 1)]));
    assert!(w.plan_goal(&goal).unwrap_err().contains("upgrade all managers"));
    assert!(w.plan_goal(&StackGoal::Stopped).unwrap().order().services[0].spec.as_ref().unwrap().mode.is_stopped());
}
