//! Deploys: their order, how long they wait for a service, and what returns after a failure.

use std::time::Duration;

use skep_types::deploy::{Deploy, DeployOrder, DeployState, OrderedService, StepDependency, StepState};
use skep_types::history::{COMPOSE_LABEL, STACK_LABEL};
use skep_types::image::ImagePin;
use skep_types::object::UpdateStatus;
use skep_types::spec::{FailureAction, Mount, RestartCondition, RestartPolicy, UpdateConfig, UpdateOrder};

use super::*;
use crate::deploy::{self, ServiceWrite, ServiceWriter};

impl ServiceWriter for Testbed {
    fn tables(&self) -> &Store {
        &self.store
    }

    fn is_full(&self) -> bool {
        false
    }

    fn write(&mut self, change: ServiceWrite<'_>) -> Result<(), String> {
        match change {
            ServiceWrite::Create(spec) => self.service_of(ServiceId(1000 + u128::from(self.index)), spec.clone()),
            ServiceWrite::Remove(name) => {
                Self::write(self, vec![Op::DeleteService(self.store.service_by_name(name).unwrap().id)])
            }
            ServiceWrite::Update(spec) | ServiceWrite::RollBack(spec) => {
                let mut service = Service::clone(self.store.service_by_name(&spec.name).unwrap());
                service.revision = crate::next_revision(&self.store, &service, true, None);
                service.previous_spec = Some(Box::new(std::mem::replace(&mut service.spec, spec.clone())));
                service.job.iter_mut().for_each(|job| job.iteration += 1);
                let (state, started_at) = (UpdateState::RollbackStarted, self.now);
                let rollback = UpdateStatus { state, started_at, completed_at: None, message: String::new(), slots: 0 };
                service.update_status = matches!(change, ServiceWrite::RollBack(_)).then_some(rollback);
                let revision =
                    Op::PutRevision { service: service.id, revision: service.revision, spec: Arc::new(spec.task.clone()) };
                Self::write(self, vec![revision, Op::PutService(Box::new(service))]);
            }
        }
        Ok(())
    }
}

/// Reads a service from `NAME IMAGE OPTION…`. The image `crash` fails, `exit` succeeds, and `slow` needs 100 s to become healthy.
/// A task with the option `format1` fails after one with `format2` has run.
fn ordered(text: &str) -> OrderedService {
    let words: Vec<&str> = text.split(' ').collect();
    let mut spec = ServiceSpec { name: words[0].to_owned(), mode: ServiceMode::Replicated { replicas: 1 }, ..empty_spec() };
    spec.labels.insert(STACK_LABEL.to_owned(), "shop".to_owned());
    spec.task.container.image = words[1].to_owned();
    let mut update = UpdateConfig { failure_action: FailureAction::Rollback, ..UpdateConfig::default() };
    let (mut restart, mut after) = (RestartPolicy::default(), Vec::new());
    for option in &words[2..] {
        match *option {
            "job" => spec.mode = ServiceMode::ReplicatedJob { max_concurrent: 1, total_completions: 1 },
            "global" => spec.mode = ServiceMode::Global,
            "once" => restart.condition = RestartCondition::None,
            "eager" => restart.delay = Duration::ZERO,
            "patient" => update.monitor = Duration::from_secs(90),
            "deadline" => drop(spec.labels.insert(skep_options::DEADLINE.to_owned(), "20s".to_owned())),
            "preview" => drop(spec.labels.insert(skep_options::EXPIRES.to_owned(), "2030-01-01T00:00:00Z".to_owned())),
            "files" => spec.task.container.mounts.push(Mount { source: words[0].to_owned(), ..Mount::default() }),
            "format1" | "format2" => spec.task.container.args.push((*option).to_owned()),
            "built" => spec.task.image_pin = Some(ImagePin::new(words[1].to_owned(), NodeId(1), Time(0))),
            "overlaps" => update.order = UpdateOrder::StartFirst,
            "compose" => drop(spec.task.container.labels.insert(COMPOSE_LABEL.to_owned(), "true".to_owned())),
            "nowhere" => spec.task.placement.constraints.push("node.labels.none==1".to_owned()),
            other => after.push(StepDependency { service: other.to_owned(), is_start_enough: false }),
        }
    }
    (spec.update, spec.task.restart) = (Some(update), Some(restart));
    OrderedService { name: spec.name.clone(), spec: Some(spec), after }
}

impl Testbed {
    fn begin_deploy(&mut self, services: &[&str], removals: &[&str]) -> Deploy {
        let (services, removals) = (services.iter().map(|text| ordered(text)), removals.iter().map(|name| (*name).to_owned()));
        let order = DeployOrder { services: services.collect(), removals: removals.collect(), ..DeployOrder::default() };
        let mut deploy = Deploy { steps: deploy::steps(&self.store, "shop", &order).unwrap(), ..Deploy::default() };
        self.deploy_for_a_second(&mut deploy);
        deploy
    }

    fn deploy_for_a_second(&mut self, deploy: &mut Deploy) {
        let now = self.now;
        let before = deploy.clone();
        deploy::advance(deploy, self, now);
        if *deploy == before {
            // The leader sleeps until the deadline, so no step may be possible earlier.
            let deadline = deploy::next_deadline(deploy, &self.store, now).unwrap_or(Time(now.0 + 3600 * SECOND));
            deploy::advance(deploy, self, Time(deadline.0 - 1));
            assert_eq!(*deploy, before);
        }
        self.plan();
        let is_on_node = |task: &&Arc<Task>| (TaskState::Assigned..=TaskState::Running).contains(&task.status.state);
        for task in self.store.tasks().filter(is_on_node).cloned().collect::<Vec<_>>() {
            let image = self.store.revision(task.service, task.revision).map_or("", |spec| &spec.container.image);
            let has = |task: &Task, arg: &str| {
                self.store.revision(task.service, task.revision).is_some_and(|spec| spec.container.args == [arg])
            };
            let has_converted = |other: &Arc<Task>| has(other, "format2") && other.running_since.is_some();
            let is_refused = has(&task, "format1") && self.store.tasks().any(has_converted);
            let state = match (image, task.status.state) {
                _ if !task.is_desired() => TaskState::Shutdown,
                (_, TaskState::Running) if is_refused => TaskState::Failed,
                ("crash", TaskState::Running) => TaskState::Failed,
                ("exit", TaskState::Running) => TaskState::Complete,
                ("slow", _) if now.0 < task.meta.created_at.0 + 100 * SECOND => task.desired.min(TaskState::Starting),
                _ => task.desired.min(TaskState::Running),
            };
            if state > task.status.state {
                let err = (state == TaskState::Failed).then(|| "exit (1)".to_owned());
                let report =
                    StatusReport { task: task.id, status: TaskStatus { state, err, timestamp: now, ..TaskStatus::default() } };
                Self::write(self, vec![Op::Status { node: task.node.unwrap(), report }]);
            }
        }
        self.now = Time(now.0 + SECOND);
    }

    /// Returns the seconds until the end of a deploy, and its errors.
    fn finish_deploy(&mut self, deploy: &mut Deploy) -> (u32, String) {
        let end = (1..300).find(|_| {
            self.deploy_for_a_second(deploy);
            deploy.record.state.is_final()
        });
        assert!(end.is_some() && deploy.specs().next().is_none(), "{deploy:#?}");
        (end.unwrap(), deploy.steps.iter().map(|step| step.error.as_str()).collect())
    }

    fn deploy(&mut self, services: &[&str]) -> (u32, String) {
        let mut deploy = self.begin_deploy(services, &[]);
        self.finish_deploy(&mut deploy)
    }

    /// Returns service and image of the running tasks.
    fn images(&self) -> String {
        let running = self.store.tasks().filter(|task| task.is_desired() && task.status.state == TaskState::Running);
        let image = |task: &Task| self.store.revision(task.service, task.revision).unwrap().container.image.clone();
        let all: BTreeSet<String> = running.map(|task| format!("{}:{}", task.service_name, image(task))).collect();
        Vec::from_iter(all).join(" ")
    }
}

#[test]
fn service_without_progress_ends_the_deploy_with_its_reason() {
    for (service, seconds, reason) in [
        ("web crash", 30..40, "tasks ended: exit (1)"),
        ("web crash eager", 30..40, "tasks ended: exit (1)"),
        ("web crash patient", 90..100, "tasks ended: exit (1)"),
        ("web crash once", 1..5, "its task ended: exit (1)"),
        ("web exit", 30..40, "tasks ended: the program exited with code 0"),
        ("web one nowhere", 30..40, "no suitable node"),
        ("web one global nowhere", 30..40, "it has no task: no node meets its constraints"),
        ("web slow deadline", 20..22, "no progress within 20s"),
    ] {
        let (end, error) = Testbed::new(2).deploy(&[service]);
        assert!(
            seconds.contains(&end) && error.starts_with("web does not start: ") && error.contains(reason),
            "{service}: {end} {error}"
        );
    }
}

#[test]
fn service_in_the_middle_of_an_attempt_is_named_when_another_ends_the_deploy() {
    let mut bed = Testbed::new(2);
    bed.now = Time(100 * SECOND);
    let mut deploy = bed.begin_deploy(&["db one nowhere", "web crash"], &[]);
    let is_retrying = (0..20).any(|_| {
        bed.deploy_for_a_second(&mut deploy);
        deploy.steps.iter().all(|step| step.troubled.is_some()) && bed.images() == "web:crash"
    });
    assert!(is_retrying, "{deploy:#?}");
    // The time for failures ends now, before the new task counts as stable.
    let begin = Time(bed.now.0 - 30 * SECOND);
    deploy.steps.iter_mut().for_each(|step| (step.since, step.troubled) = (begin, Some(begin)));
    let errors = bed.finish_deploy(&mut deploy).1;
    assert!(errors.contains("db does not start") && errors.contains("web does not start"), "{errors}");
}

#[test]
fn slow_start_and_planned_end_are_no_failures() {
    for service in ["web slow", "web exit once", "web exit job", "web one global"] {
        assert_eq!(Testbed::new(2).deploy(&[service]).1, "", "{service}");
    }
}

#[test]
fn time_for_failures_begins_when_the_other_services_run() {
    let (end, _) = Testbed::new(2).deploy(&["db slow", "web crash"]);
    assert!((130..145).contains(&end), "{end}");
}

#[test]
fn failed_migration_leaves_the_old_version_running() {
    let mut bed = Testbed::new(2);
    assert_eq!(bed.deploy(&["db one", "migrate exit job once db", "web one migrate"]).1, "");
    let mut deploy = bed.begin_deploy(&["db two", "migrate crash job once db", "web two migrate"], &[]);
    assert_eq!(bed.finish_deploy(&mut deploy).1, "job migrate has failed: its task ended: exit (1)");
    let states: Vec<StepState> = deploy.steps.iter().map(|step| step.state).collect();
    assert_eq!(states, [StepState::Reverted, StepState::Kept, StepState::Skipped]);
    assert_eq!(bed.images(), "db:one web:one");
}

#[test]
fn failure_restores_changed_and_removed_services_and_removes_new_ones() {
    for restart in ["eager", "once"] {
        let mut bed = Testbed::new(2);
        bed.deploy(&[&format!("web one {restart}"), "worker one", "old one", "agent one"]);
        let mut deploy =
            bed.begin_deploy(&[&format!("web crash {restart}"), "worker two", "new two", "agent two global"], &["old"]);
        assert!(bed.finish_deploy(&mut deploy).1.ends_with("exit (1)"), "{deploy:#?}");
        assert_eq!(bed.images(), "agent:one old:one web:one worker:one", "{restart}");
    }
}

#[test]
fn new_image_that_runs_on_its_files_stays_when_another_service_fails() {
    for (db, web, images) in [
        ("db two files", "web crash db", "db:two web:one"),
        // It may still be converting its files.
        ("db slow files", "web crash", "db:slow web:one"),
        ("db two", "web crash db", "db:one web:one"),
        ("db crash files", "web crash", "db:one web:one"),
        // Its settings may have to match those of the others.
        ("db one files format2", "web crash db", "db:one web:one"),
        // It has the build that has failed.
        ("db two files built", "web two built nowhere db", "db:one web:one"),
    ] {
        let mut bed = Testbed::new(2);
        bed.deploy(&["db one files", "web one"]);
        let mut deploy = bed.begin_deploy(&[db, web], &[]);
        bed.finish_deploy(&mut deploy);
        assert_eq!((deploy.record.state, bed.images().as_str()), (DeployState::Failed, images), "{db}");
        assert_eq!(deploy.steps[0].state == StepState::Kept, !images.starts_with("db:one"), "{db}");
    }
}

#[test]
fn new_image_stays_if_its_node_is_lost_after_its_start() {
    for others in [&[][..], &["web crash"]] {
        let mut bed = Testbed::new(2);
        bed.deploy(&["db one files", "web one"]);
        let mut deploy = bed.begin_deploy(&[&["db two files"], others].concat(), &[]);
        while !bed.images().contains("db:two") {
            bed.deploy_for_a_second(&mut deploy);
        }
        let db = |bed: &Testbed| Arc::clone(bed.store.service_by_name("db").unwrap());
        let holder = bed.store.tasks_of_service(db(&bed).id).find_map(|task| task.node).unwrap();
        let node = Node { state: NodeState::Down, ..Node::clone(bed.store.node(holder).unwrap()) };
        Testbed::write(&mut bed, vec![Op::PutNode(Box::new(node))]);
        bed.finish_deploy(&mut deploy);
        (0..60).for_each(|_| bed.deploy_for_a_second(&mut deploy));
        assert_eq!(
            (deploy.steps[0].state, db(&bed).spec.task.container.image.as_str()),
            (StepState::Kept, "two"),
            "{others:?}"
        );
    }
}

#[test]
fn new_version_returns_if_the_previous_one_cannot_read_its_files() {
    let mut bed = Testbed::new(2);
    bed.deploy(&["db one files built format1", "web one built"]);
    let mut deploy = bed.begin_deploy(&["db one files built format2", "web one built nowhere db"], &[]);
    assert!(bed.finish_deploy(&mut deploy).1.starts_with("db has its new version again"), "{deploy:#?}");
    (0..20).for_each(|_| bed.deploy_for_a_second(&mut deploy));
    assert_eq!((deploy.steps[0].state, bed.images().as_str()), (StepState::Kept, "db:one web:one"));
    assert_eq!(bed.store.service_by_name("db").unwrap().spec.task.container.args, ["format2"]);
}

#[test]
fn errors_of_an_interrupted_service_count_at_once_unless_a_database_restarts() {
    let mut bed = Testbed::new(2);
    bed.deploy(&["web one files", "db one files"]);
    for (web, db, milliseconds) in [
        ("web two files", "db one files", 500),
        ("web two files", "db two files", 30_000),
        ("web two files patient", "db one files", 90_000),
        ("web two files overlaps", "db one files", 5000),
    ] {
        let order = DeployOrder { services: [web, db].map(ordered).into(), ..DeployOrder::default() };
        let steps = deploy::steps(&bed.store, "shop", &order).unwrap();
        let survey = deploy::answers::survey(&bed.store, "shop", &steps).unwrap();
        assert_eq!(survey.tasks[0].patience.errors.as_millis(), milliseconds, "{web}, {db}");
    }
}

#[test]
fn single_worker_without_a_listening_port_stops_first() {
    let mut bed = Testbed::new(2);
    bed.deploy(&["beat one overlaps compose"]);
    let order = DeployOrder { services: vec![ordered("beat two overlaps compose")], ..DeployOrder::default() };
    let mut deploy =
        Deploy { stack: "shop".to_owned(), steps: deploy::steps(&bed.store, "shop", &order).unwrap(), ..Deploy::default() };
    assert_eq!(deploy::overlap::candidates(&bed.store, &deploy.steps).len(), 1);
    deploy.steps[0].stops_first = true;
    let mut transaction = Transaction::new(bed.now, vec![], vec![]);
    transaction.deploys.push(("shop".to_owned(), Some(Arc::new(deploy.clone()))));
    bed.index += 1;
    bed.apply(&transaction);
    for _ in 0..10 {
        bed.deploy_for_a_second(&mut deploy);
        assert!(bed.store.tasks().filter(|task| task.status.state == TaskState::Running).count() <= 1);
    }
    assert_eq!(bed.images(), "beat:two");
}

#[test]
fn single_worker_also_stops_first_in_an_update_and_a_drain() {
    for (is_drain, is_worker) in [(false, true), (true, true), (false, false), (true, false)] {
        let mut bed = Testbed::new(2);
        bed.service_of(S, ordered("beat one overlaps compose").spec.unwrap());
        // The latest deploy has ended, and was about other services.
        let mut deploy = Deploy { stack: "shop".to_owned(), ..Deploy::default() };
        deploy::end(&mut deploy, DeployState::Succeeded, bed.now);
        (0..5).for_each(|_| bed.deploy_for_a_second(&mut deploy));
        let old = bed.store.tasks().next().cloned().unwrap();
        assert_eq!(deploy::overlap::candidates_on(&bed.store, old.node.unwrap()), [old.id]);
        deploy::overlap::record(&mut deploy, "beat", is_worker);
        let mut transaction = Transaction::new(bed.now, vec![], vec![]);
        transaction.deploys.push(("shop".to_owned(), Some(Arc::new(deploy))));
        bed.index += 1;
        bed.apply(&transaction);
        if is_drain {
            bed.node(old.node.unwrap().0, |node| {
                node.spec.availability = Availability::Drain;
                node.spec.labels.insert(skep_options::DRAIN.to_owned(), "update".to_owned());
            });
        } else {
            let spec = ordered("beat two overlaps compose").spec.unwrap();
            ServiceWriter::write(&mut bed, ServiceWrite::Update(&spec)).unwrap();
        }
        bed.plan();
        let started = bed.store.tasks().filter(|task| task.desired == TaskState::Running).count();
        assert_eq!((bed.store.tasks().count(), started), (2, if is_worker { 0 } else { 2 }), "{is_drain} {is_worker}");
    }
}

#[test]
fn unchanged_service_that_fails_blocks_only_the_changes_that_wait_for_it() {
    let mut bed = Testbed::new(2);
    bed.deploy(&["db one nowhere", "web one", "report one"]);
    let mut deploy = bed.begin_deploy(&["db one nowhere", "web two", "report one db"], &[]);
    assert!(bed.finish_deploy(&mut deploy).1.starts_with("db does not start"));
    assert_eq!((deploy.record.state, bed.images().as_str()), (DeployState::Succeeded, "report:one web:two"));
    bed.deploy(&["db one nowhere", "web three", "report two db"]);
    assert_eq!(bed.images(), "report:one web:two");
}

#[test]
fn users_can_cancel_remove_or_change_during_a_deploy() {
    let other = ordered("web other").spec.unwrap();
    for (change, error, images) in [
        (None, "", "old:one web:one"),
        (Some(ServiceWrite::Remove("web")), "web was removed during the deploy", ""),
        (Some(ServiceWrite::Update(&other)), "web was changed by another client during the deploy", "old:one web:other"),
    ] {
        let mut bed = Testbed::new(2);
        bed.deploy(&["web one", "old one"]);
        let mut deploy = bed.begin_deploy(&["web slow", "later one web"], &["old"]);
        match change {
            Some(change) => ServiceWriter::write(&mut bed, change).unwrap(),
            None => deploy.is_cancelled = true,
        }
        assert_eq!(bed.finish_deploy(&mut deploy).1, error);
        assert_eq!((deploy.record.state, bed.images().as_str()), (DeployState::Failed, images));
    }
}

#[test]
fn cancelled_deploy_keeps_a_new_image_that_has_started_on_its_files() {
    for (db, seconds, is_kept) in [("db slow files", 10, true), ("db slow files", 0, false), ("db slow files built", 10, false)]
    {
        let mut bed = Testbed::new(2);
        bed.deploy(&["db one files"]);
        let mut deploy = bed.begin_deploy(&[db], &[]);
        (0..seconds).for_each(|_| bed.deploy_for_a_second(&mut deploy));
        deploy.is_cancelled = true;
        assert_eq!(bed.finish_deploy(&mut deploy).1.contains("repeat the rollback"), is_kept, "{db} {seconds}");
        assert_eq!(bed.store.service_by_name("db").unwrap().spec.task.container.image == "slow", is_kept);
    }
}

#[test]
fn invalid_requests_have_no_steps() {
    let store = Store::default();
    for (stack, services, error) in [
        ("shop", ["a one b", "b one a"], "must come before"),
        ("shop", ["a one", "a two"], "once"),
        ("other", ["a one", "b one"], "lacks the label"),
    ] {
        let order = DeployOrder { services: services.map(ordered).into(), ..DeployOrder::default() };
        assert!(deploy::steps(&store, stack, &order).unwrap_err().contains(error), "{error}");
    }
}

#[test]
fn deploy_delays_the_backup_of_the_stacks_unless_it_is_a_preview() {
    for (service, delays) in [("web slow", true), ("web slow preview", false)] {
        let mut w = Testbed::new(1);
        let deploy = Deploy { stack: "shop".to_owned(), ..w.begin_deploy(&[service], &[]) };
        w.index += 1;
        w.apply(&Transaction {
            deploys: vec![("shop".to_owned(), Some(Arc::new(deploy)))],
            ..Transaction::new(w.now, vec![], vec![])
        });
        assert_eq!(crate::recovery::is_deploying(&w.store, w.now), delays);
    }
}
