//! Plans for the removal of a stack.

use skep_types::stack::RUN_STACK_LABEL;
use skep_types::stack_plan::StackObject;

use super::*;

#[test]
fn everything_ends_that_no_other_stack_uses() {
    let labels = || [(STACK_LABEL.to_owned(), "shop".to_owned())].into();
    let mut job = spec("web-run-1", "1");
    job.labels = [(RUN_STACK_LABEL.to_owned(), "shop".to_owned())].into();
    let mut foreign = ServiceSpec { labels: [("skep.host.auth".to_owned(), "users".to_owned())].into(), ..spec("blog", "1") };
    let on = |network| NetworkAttachmentSpec { target: NetworkId(network), aliases: vec![], driver_opts: Default::default() };
    foreign.task.networks.push(on(2));
    let mut web = spec("web", "1");
    web.task.networks = vec![on(1), on(2)];
    let mut store = Store::default();
    for (id, name) in [(1, "own"), (2, "shared")] {
        let spec = NetworkSpec { name: name.into(), labels: labels(), ..NetworkSpec::default() };
        let (subnet, gateway) = (format!("10.0.{id}.0/24").parse().unwrap(), [10, 0, id, 1].into());
        let (id, vni) = (NetworkId(id.into()), 4096 + u32::from(id));
        write(
            &mut store,
            Op::PutNetwork(Box::new(Network { id, meta: Meta::default(), spec, subnet, gateway, vni, v6: None })),
        );
    }
    for (id, name) in [(1, "token"), (2, "users")] {
        let spec = FileSpec {
            kind: FileKind::Secret,
            name: name.into(),
            labels: labels(),
            data: vec![1].into(),
            template: false,
            driver: None,
        };
        write(&mut store, Op::PutFile(Box::new(StoredFile { id: FileId(id), meta: Meta::default(), spec })));
    }
    for (id, spec) in (1..).zip([web, job, foreign]) {
        write(&mut store, Op::PutService(Box::new(Service::new(ServiceId(id), spec, Time(1)))));
    }
    let plan = plan(&store, "shop", &|| Ok(Stack::default()), &StackGoal::Removed).unwrap();
    assert_eq!(plan.removals, ["web", "web-run-1"]);
    let (secret, network) = (|id| StackObject::File(FileKind::Secret, FileId(id)), |id| StackObject::Network(NetworkId(id)));
    assert_eq!(plan.ending, [(secret(1), "token".to_owned()), (network(1), "own".to_owned())]);
    let used = |object| Notice::InUse { object, service: Some("blog".to_owned()) };
    assert_eq!(plan.notices, [("users".to_owned(), used(secret(2))), ("shared".to_owned(), used(network(2)))]);
}

#[test]
fn running_migration_is_a_question() {
    let mut store = store_with(&[spec("job", "1")]);
    let mut task = Task { iteration: Some(0), ..Task::new(TaskId(1), ServiceId(1), "job") };
    task.status.state = TaskState::Running;
    write(&mut store, Op::PutTask(Box::new(task)));
    let plan = plan(&store, "shop", &|| Ok(Stack::default()), &StackGoal::Removed).unwrap();
    assert_eq!(plan.questions, [("job".to_owned(), Question::StopsMigration)]);
}
