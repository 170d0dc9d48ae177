//! Plans for files and rollbacks. The tests of versions are beside these.

#![allow(clippy::unwrap_used)]

mod compose;
mod data;
mod mounts;
mod removal;
mod untied;
mod versions;

use std::time::Duration;

use skep_state::{Op, Transaction};
use skep_types::deploy::DeployState;
use skep_types::file::{FileKind, FileRef, FileSpec, StoredFile};
use skep_types::history::{COMPOSE_LABEL, ChangeKind, STACK_LABEL};
use skep_types::image::ImagePin;
use skep_types::object::{Meta, Network, Task, UpdateState, UpdateStatus};
use skep_types::scale::ScaleStatus;
use skep_types::spec::{
    Mount, MountKind, NetworkAttachmentSpec, NetworkSpec, RestartPolicy, ServiceMode, ServiceSpec, TaskSpec,
};
use skep_types::stack::{DIGEST_LABEL, KEY_LABEL, StackNetwork, StackVersion, VersionChange};
use skep_types::stack_plan::{FileAction, Protection, StackFile};
use skep_types::{FileId, NetworkId, NodeId, ServiceId, TaskId, Time};

use super::*;

fn spec(name: &str, image: &str) -> ServiceSpec {
    let labels = [(STACK_LABEL.to_owned(), "shop".to_owned())].into();
    let mut spec = ServiceSpec { name: name.to_owned(), labels, ..ServiceSpec::default() };
    spec.task.container.image = image.to_owned();
    if name == "job" {
        spec.mode = ServiceMode::ReplicatedJob { max_concurrent: 1, total_completions: 1 };
    }
    spec
}

fn write(store: &mut Store, op: Op) {
    store.apply(store.applied() + 1, &Transaction::new(Time(1), vec![], vec![op])).unwrap();
}

fn store_with(specs: &[ServiceSpec]) -> Store {
    let mut store = Store::default();
    for (id, spec) in (1..).zip(specs) {
        write(&mut store, Op::PutService(Box::new(Service::new(ServiceId(id), spec.clone(), Time(1)))));
    }
    store
}

fn edit(store: &mut Store, name: &str, change: impl FnOnce(&mut Service)) {
    let mut service = Service::clone(store.service_by_name(name).unwrap());
    change(&mut service);
    write(store, Op::PutService(Box::new(service)));
}

fn files(specs: &[ServiceSpec]) -> StackSpec {
    let service = |spec: &ServiceSpec| StackService { spec: spec.clone(), has_replicas: true, ..StackService::default() };
    StackSpec { services: specs.iter().map(service).collect(), ..StackSpec::default() }
}

fn deploy(store: &Store, spec: StackSpec) -> StackPlan {
    plan(store, "shop", &|| Ok(Stack::default()), &StackGoal::Files(spec)).unwrap()
}

fn actions(plan: &StackPlan) -> Vec<ServiceAction> {
    plan.services.iter().map(|service| service.action.clone()).collect()
}

fn volume(source: &str, target: &str) -> Mount {
    Mount { source: source.to_owned(), target: target.to_owned(), ..Mount::default() }
}

#[test]
fn services_are_created_changed_kept_and_removed() {
    let store = store_with(&["same", "follower", "changed", "mode", "old", "other-profile"].map(|name| spec(name, "1")));
    let global = ServiceSpec { mode: ServiceMode::Global, ..spec("mode", "1") };
    let mut goal = files(&[spec("new", "1"), spec("same", "1"), spec("changed", "2"), global, spec("follower", "1")]);
    goal.services[4].restarts_with = vec!["same".to_owned(), "changed".to_owned()];
    goal.kept.insert("other-profile".to_owned());
    let plan = deploy(&store, goal);
    let restart = ServiceAction::RestartWith("changed".to_owned());
    assert_eq!(
        actions(&plan),
        [ServiceAction::Create, ServiceAction::Keep, ServiceAction::Update, ServiceAction::Replace, restart]
    );
    assert_eq!(plan.questions, [("old".to_owned(), Question::Removed), ("mode".to_owned(), Question::OtherMode)]);
    let order = plan.order();
    assert_eq!(order.removals, ["old"]);
    assert_eq!((&order.services[1].spec, order.services[4].spec.as_ref().unwrap().task.force_update), (&None, 1));
}

/// Otherwise the first `skep up` would replace the tasks of other clients and earlier releases.
#[test]
fn other_spelling_of_the_same_settings_is_no_change() {
    let mut stored = spec("web", "1");
    stored.task.container.mounts = vec![volume("b", "/b"), Mount { volume_driver: Some("local".into()), ..volume("a", "/a") }];
    stored.task.restart = Some(RestartPolicy::default());
    stored.task.force_update = 4;
    stored.update = Some(skep_types::spec::UpdateConfig { monitor: Duration::ZERO, ..Default::default() });
    let mut requested = spec("web", "1");
    requested.task.container.mounts = vec![volume("a", "/a"), volume("b", "/b")];
    let store = store_with(std::slice::from_ref(&stored));
    assert!(!deploy(&store, files(std::slice::from_ref(&requested))).has_services());

    requested.task.registry_auth = Some("new".to_owned());
    stored.task.registry_auth = Some("new".to_owned());
    assert_eq!(deploy(&store, files(std::slice::from_ref(&requested))).order().services[0].spec, Some(stored));
    requested.task.container.init = Some(false);
    let plan = deploy(&store, files(&[requested]));
    assert_eq!((actions(&plan), plan.services[0].spec.task.force_update), (vec![ServiceAction::Update], 4));
}

#[test]
fn load_keeps_its_number_of_tasks() {
    let scaled = |replicas, min: &str| {
        let mut spec = ServiceSpec { mode: ServiceMode::Replicated { replicas }, ..spec("web", "1") };
        spec.labels.extend([("skep.scale.min", min), ("skep.scale.max", "10")].map(|(key, value)| (key.into(), value.into())));
        spec
    };
    for (present, is_asleep, requested, expected) in [(7, false, 2, 7), (7, false, 0, 0), (0, false, 2, 2), (0, true, 1, 0)] {
        let mut store = store_with(&[scaled(present, "0")]);
        let status = ScaleStatus { is_asleep, ..ScaleStatus::new(Duration::ZERO) };
        edit(&mut store, "web", |service| service.scale = Some(Box::new(status)));
        let plan = deploy(&store, files(&[scaled(requested, "0")]));
        assert_eq!((plan.services[0].spec.mode.replicas(), plan.has_services()), (expected, expected != present));
        assert_eq!(plan.notices.is_empty(), expected == requested);
    }
}

#[test]
fn lost_protections_and_files_are_questions() {
    let with = |labels: &[&str], mount: Mount| {
        let mut spec = spec("db", "1");
        spec.labels.extend(labels.iter().map(|label| ((*label).to_owned(), "x".to_owned())));
        spec.task.container.mounts.push(mount);
        spec
    };
    let anonymous = with(&["skep.host.auth", "skep.backup", "team"], volume("", "/d"));
    assert_eq!(questions::of(&anonymous, &anonymous), []);
    let named = with(&["skep.backup"], volume("data", "/d/"));
    let expected = [Question::Unprotected(Protection::Login), Question::NamedVolume("/d".to_owned())];
    assert_eq!(questions::of(&anonymous, &named), expected);
    let directory = with(&["skep.backup"], Mount { kind: MountKind::Bind, ..volume("/srv/data", "/d") });
    let other = Question::OtherFiles { target: "/d".to_owned(), old: "/srv/data".to_owned(), new: "data".to_owned() };
    assert_eq!((questions::of(&directory, &named), questions::of(&named, &directory).len()), (vec![other], 1));
}

#[test]
fn running_migration_is_a_question_unless_it_keeps_failing() {
    let mut store = store_with(&[spec("job", "1")]);
    let mut questions_with = |id, state| {
        let mut task = Task { iteration: Some(0), ..Task::new(TaskId(id), ServiceId(1), "job") };
        task.status.state = state;
        write(&mut store, Op::PutTask(Box::new(task)));
        ["1", "2"].map(|image| deploy(&store, files(&[spec("job", image)])).questions.len())
    };
    assert_eq!(questions_with(1, TaskState::Running), [0, 1]);
    assert_eq!(questions_with(2, TaskState::Failed), [0, 0]);
}

#[test]
fn failed_job_runs_again_or_the_deploy_awaits_its_attempt() {
    // Returns the action, and whether the result of the deploy depends on the job.
    let planned = |states: &[TaskState]| {
        let mut store = store_with(&[spec("job", "1")]);
        let revision = store.service_by_name("job").unwrap().revision;
        for (id, state) in (1..).zip(states) {
            let mut task = Task { iteration: Some(0), revision, ..Task::new(TaskId(id), ServiceId(1), "job") };
            task.status.state = *state;
            task.desired = if *state == TaskState::Failed { TaskState::Shutdown } else { TaskState::Complete };
            write(&mut store, Op::PutTask(Box::new(task)));
        }
        let plan = deploy(&store, files(&[spec("job", "1")]));
        (actions(&plan).remove(0), !crate::deploy::steps(&store, "shop", &plan.order()).unwrap().is_empty())
    };
    assert_eq!(planned(&[TaskState::Failed, TaskState::Ready]), (ServiceAction::Retry, true));
    assert_eq!(planned(&[TaskState::Failed, TaskState::Running]), (ServiceAction::Keep, true));
    assert_eq!(planned(&[TaskState::Failed, TaskState::Complete]), (ServiceAction::Keep, false));
    assert_eq!(planned(&[TaskState::Running]), (ServiceAction::Keep, false));
}

fn secret(content: &str) -> StackFile {
    let labels = [(STACK_LABEL, "shop"), (KEY_LABEL, "pw"), (DIGEST_LABEL, content)];
    let spec = FileSpec {
        kind: FileKind::Secret,
        name: "shop_pw".to_owned(),
        labels: labels.map(|(key, value)| (key.to_owned(), value.to_owned())).into(),
        data: content.as_bytes().to_vec().into(),
        template: false,
        driver: None,
    };
    StackFile { spec, version_name: format!("shop_pw_{content}") }
}

fn with_secret(name: &str, id: u128) -> ServiceSpec {
    let mut spec = spec("web", "1");
    let (kind, id, target) = (FileKind::Secret, FileId(id), "pw".to_owned());
    spec.task.container.files.push(FileRef { kind, id, name: name.to_owned(), target, uid: 0, gid: 0, mode: 0o444 });
    spec.labels.insert("skep.host.auth".to_owned(), name.to_owned());
    spec
}

fn version(number: u64, state: Option<DeployState>, changes: &[(ChangeKind, ServiceSpec)]) -> StackVersion {
    let is_reverted = state == Some(DeployState::Failed);
    let change = |(kind, spec): &(ChangeKind, ServiceSpec)| VersionChange {
        service: ServiceId(1),
        kind: *kind,
        spec: Box::new(spec.clone()),
        is_reverted: is_reverted && spec.name != "job",
        is_inherited: false,
    };
    let started = Time(17_000 + i64::try_from(number).unwrap());
    StackVersion { number, started, state, changes: changes.iter().map(change).collect(), ..StackVersion::default() }
}

fn history(versions: impl IntoIterator<Item = StackVersion>) -> Stack {
    Stack { versions: versions.into_iter().collect(), ..Stack::default() }
}

#[test]
fn each_content_gets_an_object_that_stays_while_a_version_needs_it() {
    let goal = |content| StackSpec { files: vec![secret(content)], ..files(&[with_secret("shop_pw", 0)]) };
    let mut store = Store::default();
    for (id, content, action, name) in [(1, "a", FileAction::Create, "shop_pw"), (2, "b", FileAction::NewVersion, "shop_pw_b")]
    {
        let plan = deploy(&store, goal(content));
        let [(planned, file)] = &plan.files[..] else { panic!("{plan:?}") };
        assert_eq!((*planned, &plan.services[0].spec), (action, &with_secret(name, file.id.0)));
        write(&mut store, Op::PutFile(Box::new(StoredFile { id: FileId(id), meta: Meta::default(), spec: file.spec.clone() })));
    }
    let back = deploy(&store, goal("a"));
    assert_eq!((back.has_objects(), &back.services[0].spec), (false, &with_secret("shop_pw", 1)));
    assert_eq!(back.unused.iter().map(|file| file.id).collect::<Vec<_>>(), [FileId(2)]);
    let listed = history([version(1, None, &[(ChangeKind::Created, with_secret("shop_pw_b", 2))])]);
    assert_eq!(plan(&store, "shop", &|| Ok(listed.clone()), &StackGoal::Files(goal("a"))).unwrap().unused, []);

    let external = StackGoal::Files(files(&[with_secret("other", 0)]));
    assert_eq!(plan(&store, "shop", &|| Ok(listed.clone()), &external), Err("service web: secret not found: other".to_owned()));
    write(&mut store, Op::DeleteFile(FileId(2)));
    assert!(roll_back(&store, &listed, "1").unwrap_err().contains("web needs the secret shop_pw_b, which was removed"));
}

fn on_network(id: u128) -> ServiceSpec {
    let mut spec = spec("web", "1");
    spec.task.networks.push(NetworkAttachmentSpec { target: NetworkId(id), aliases: Vec::new(), driver_opts: [].into() });
    spec
}

fn network(id: u128) -> StackNetwork {
    let labels = [(STACK_LABEL.to_owned(), "shop".to_owned())].into();
    StackNetwork { id: NetworkId(id), spec: NetworkSpec { name: "shop_default".to_owned(), labels, ..NetworkSpec::default() } }
}

fn put_network(store: &mut Store, StackNetwork { id, spec }: StackNetwork) {
    let (subnet, gateway) = ("10.0.1.0/24".parse().unwrap(), [10, 0, 1, 1].into());
    write(store, Op::PutNetwork(Box::new(Network { id, meta: Meta::default(), spec, subnet, gateway, vni: 4097, v6: None })));
}

#[test]
fn existing_network_is_used_and_its_differences_are_named() {
    let goal = |network| StackSpec { networks: vec![network], ..files(&[on_network(99)]) };
    let mut store = Store::default();
    assert_eq!(deploy(&store, goal(network(99))).networks, [network(99)]);
    put_network(&mut store, network(5));
    let fixed = |change: fn(&mut NetworkSpec)| {
        let mut network = network(99);
        change(&mut network.spec);
        let plan = deploy(&store, goal(network));
        assert_eq!((plan.has_objects(), &plan.services[0].spec), (false, &on_network(5)));
        plan.fixed.iter().map(|fixed| (fixed.setting, fixed.affects_tasks)).collect::<Vec<_>>()
    };
    assert_eq!(fixed(|spec| spec.subnet = "10.0.1.7/24".parse().ok()), []);
    assert_eq!(fixed(|spec| spec.subnet = "10.0.2.0/24".parse().ok()), [("ipam", true)]);
    assert_eq!(fixed(|spec| spec.internal = true), [("internal", true)]);
    assert_eq!(fixed(|spec| drop(spec.options.insert("encrypted".into(), String::new()))), [("driver_opts", true)]);
    assert_eq!(fixed(|spec| drop(spec.labels.insert("a".into(), String::new()))), [("labels", false)]);
}

fn roll_back(store: &Store, history: &Stack, target: &str) -> Result<StackPlan, String> {
    plan(
        store,
        "shop",
        &|| Ok(history.clone()),
        &StackGoal::Version { history: history.clone(), target: target.to_owned(), prunes: false },
    )
}

#[test]
fn rollback_creates_a_removed_network_again() {
    let listed = Stack { networks: vec![network(5)], ..history([version(1, None, &[(ChangeKind::Created, on_network(5))])]) };
    let mut store = Store::default();
    assert_eq!(roll_back(&store, &listed, "1").unwrap().networks, [network(5)]);
    put_network(&mut store, network(6));
    let plan = roll_back(&store, &listed, "1").unwrap();
    assert_eq!((plan.has_objects(), &plan.services[0].spec), (false, &on_network(6)));
}

#[test]
fn rollback_asks_before_an_earlier_image_gets_the_files_of_a_later_one() {
    let db = |image: &str| {
        let mut spec = spec("db", image);
        spec.task.container.mounts.push(volume("data", "/d"));
        spec.task.container.labels.insert(COMPOSE_LABEL.to_owned(), "true".to_owned());
        spec
    };
    let asks = |change: fn(&mut TaskSpec)| {
        let mut present = db("postgres:17");
        change(&mut present.task);
        let all = history([version(1, Some(DeployState::Succeeded), &[(ChangeKind::Created, db("postgres:16"))])]);
        risky_returns(&roll_back(&store_with(&[present]), &all, "1").unwrap()).count() == 1
    };
    assert!(asks(|_| {}));
    assert!(!asks(|task| task.container.image = "postgres:16".to_owned()));
    assert!(!asks(|task| task.container.mounts[0].read_only = true));
    assert!(!asks(|task| task.image_pin = Some(ImagePin::new("build".to_owned(), NodeId(1), Time(0)))));
    assert_eq!(risky_returns(&deploy(&store_with(&[db("postgres:16")]), files(&[db("postgres:17")]))).count(), 0);
}

#[test]
fn rollback_defaults_to_previous_deploy() {
    let all = history([2, 4, 5].map(|number| version(number, None, &[(ChangeKind::Updated, spec("web", "1"))])));
    let store = store_with(&[spec("web", "1")]);
    for (target, number) in [("", 4), ("2", 2), ("17005", 5)] {
        assert_eq!(roll_back(&store, &all, target).unwrap().version, Some(number));
    }
    for (known, target) in [(1, ""), (3, "3"), (3, "x"), (0, "1")] {
        let few = history(all.versions[..known].to_vec());
        assert!(roll_back(&store, &few, target).unwrap_err().contains("stack shop has no deploy"));
    }
}

#[test]
fn rollback_looks_past_protect() {
    let mut protected = spec("web", "2");
    skep_options::migrations::add(&mut protected.labels, &[(skep_options::standby::COPIES.into(), "2".into())].into());
    let store = store_with(std::slice::from_ref(&protected));
    let specs = (1..).zip([spec("web", "1"), spec("web", "2"), protected]);
    let all = history(specs.map(|(number, spec)| version(number, None, &[(ChangeKind::Updated, spec)])));
    assert_eq!(roll_back(&store, &all, "").unwrap().version, Some(1));
}

#[test]
fn rollback_looks_past_a_forced_update() {
    let mut forced = spec("web", "2");
    forced.task.force_update = 1;
    let store = store_with(std::slice::from_ref(&forced));
    let done = Some(DeployState::Succeeded);
    let specs = (1..).zip([(done, spec("web", "1")), (done, spec("web", "2")), (None, forced)]);
    let all = history(specs.map(|(number, (state, spec))| version(number, state, &[(ChangeKind::Updated, spec)])));
    assert_eq!(roll_back(&store, &all, "").unwrap().version, Some(1));
}

#[test]
fn rollback_skips_a_deploy_that_was_taken_back() {
    let target = |later: &[&[&str]], rolled_back: &[&str]| {
        let mut store = store_with(&["web", "worker", "db"].map(|name| spec(name, "1")));
        for name in rolled_back {
            let (state, message) = (UpdateState::RollbackCompleted, String::new());
            let status = UpdateStatus { state, started_at: Time(1), completed_at: None, message, slots: 0 };
            edit(&mut store, name, |service| service.update_status = Some(status));
        }
        let changes = [&["web", "worker"][..]; 2].into_iter().chain(later.iter().copied());
        let updates = |names: &[&str]| names.iter().map(|name| (ChangeKind::Updated, spec(name, "1"))).collect::<Vec<_>>();
        let all = history((1..).zip(changes).map(|(number, names)| version(number, None, &updates(names))));
        roll_back(&store, &all, "").unwrap().version.unwrap()
    };
    assert_eq!(target(&[&["web"]], &["web"]), 1);
    assert_eq!(target(&[&["web"], &["worker"]], &["web", "worker"]), 1);
    assert_eq!(target(&[&["web"], &["db"]], &["web"]), 3);
    assert_eq!(target(&[&["web"]], &[]), 2);
}

#[test]
fn rollback_mixes_no_versions_and_names_later_services() {
    let update = |name, image| (ChangeKind::Updated, spec(name, image));
    let second = version(2, Some(DeployState::Succeeded), &[update("web", "2"), update("worker", "2")]);
    let all = history([version(1, None, &[update("web", "1")]), second]);
    let store = store_with(&[spec("new", "1")]);
    assert!(roll_back(&store, &all, "1").unwrap_err().contains("settings of worker at that time are no longer known"));
    assert_eq!(roll_back(&store, &all, "2").unwrap().notices, [("new".to_owned(), Notice::AddedLater)]);
    // The services of `stack deploy` have separate histories, so a part may return if the user agrees.
    let separate = history([version(1, None, &[update("web", "1")]), version(2, None, &[update("worker", "2")])]);
    assert!(roll_back(&store, &separate, "1").unwrap().questions.contains(&("worker".to_owned(), Question::UnknownSpec)));
}

#[test]
fn rollback_skips_failed_deploys_and_runs_no_job_again() {
    let states = [DeployState::Succeeded, DeployState::Failed, DeployState::Failed, DeployState::Succeeded];
    let one = |(number, state): (u64, _)| {
        version(number, Some(state), &["web", "job"].map(|name| (ChangeKind::Updated, spec(name, &number.to_string()))))
    };
    let all: Vec<StackVersion> = (1..).zip(states).map(one).collect();
    let store = store_with(&[spec("web", "4"), spec("job", "4")]);
    for known in [&all[..], &all[..3]] {
        let plan = roll_back(&store, &history(known.to_vec()), "").unwrap();
        assert_eq!((plan.version, &plan.notices[..]), (Some(1), &[("job".to_owned(), Notice::Migration)][..]));
        assert_eq!(plan.services.iter().map(|service| &service.spec).collect::<Vec<_>>(), [&spec("web", "1")]);
    }
    assert!(roll_back(&store, &history(all), "3").unwrap_err().contains("has failed"));
}
