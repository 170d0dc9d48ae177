//! Tests of the decisions about alerts, and of the problems that they report.

use skep_state::{Op, Store, Transaction};
use skep_types::alert::{AlertFormat, AlertSubject, Severity, Webhook};
use skep_types::object::{JobStatus, Node, NodeState, Service, Task, TaskState, UpdateState, UpdateStatus};
use skep_types::spec::{Availability, PortConfig, Protocol, PublishMode, Role, ServiceMode, ServiceSpec};
use skep_types::{NodeId, ServiceId, TaskId};

use super::*;

const SERVICE: ServiceId = ServiceId(1);
const DISK: AlertSubject = AlertSubject::Disk(NodeId(1));
const WEB: AlertSubject = AlertSubject::Service(SERVICE);

fn at(second: i64) -> Time {
    Time(1_000_000_000_000 + second * 1_000_000_000)
}

fn alerts() -> Alerts {
    let webhook = Webhook { url: "https://h".to_owned().into(), format: AlertFormat::Json, delay: Duration::from_secs(60) };
    Alerts { webhook: Some(webhook), ..Alerts::default() }
}

fn problem(subject: AlertSubject) -> Problem {
    Problem { subject, since: None, text: "x".to_owned(), severity: Severity::Failure }
}

/// Judges at each of the given seconds whether the problems are present. Returns the second and the kind of each message.
fn story(present: &[(i64, &[AlertSubject])]) -> Vec<(i64, String)> {
    let (mut alerts, mut messages) = (alerts(), Vec::new());
    for (second, subjects) in present {
        let found: Vec<Problem> = subjects.iter().copied().map(problem).collect();
        alerts = judge(&alerts, &found, at(*second));
        if let Some(message) = begin_attempt(&mut alerts, at(*second)) {
            let line = |line: &AlertLine| format!("{}{}", if line.ended.is_some() { "-" } else { "+" }, line.subject.parts().0);
            messages.push((*second, message.lines.iter().map(line).collect::<Vec<_>>().join(" ")));
            end_attempt(&mut alerts, message.number, None, at(*second));
        }
        assert_eq!(judge(&alerts, &found, at(*second)), alerts, "judging again at {second} changes nothing");
    }
    messages
}

#[test]
fn lasting_problems_are_reported_once_and_so_is_their_end() {
    let both: &[AlertSubject] = &[DISK, WEB];
    let messages =
        story(&[(0, &[DISK]), (30, both), (59, both), (60, both), (70, both), (90, both), (500, both), (501, &[]), (561, &[])]);
    assert_eq!(messages, [(60, "+disk".into()), (90, "+service".into()), (561, "-disk -service".into())]);
}

#[test]
fn short_problems_and_short_recoveries_are_not_reported() {
    assert_eq!(story(&[(0, &[WEB]), (59, &[WEB]), (60, &[]), (61, &[WEB]), (120, &[WEB]), (121, &[])]), []);
    let messages =
        story(&[(0, &[WEB]), (60, &[WEB]), (70, &[]), (129, &[]), (130, &[WEB]), (140, &[]), (199, &[]), (200, &[])]);
    assert_eq!(messages, [(60, "+service".into()), (200, "-service".into())]);
}

#[test]
fn message_is_repeated_until_it_is_delivered() {
    let mut alerts = judge(&alerts(), &[problem(DISK)], at(0));
    alerts = judge(&alerts, &[problem(DISK)], at(60));
    let mut attempts = Vec::new();
    for second in 60..1500 {
        alerts = judge(&alerts, &[problem(DISK), problem(WEB)], at(second));
        if let Some(message) = begin_attempt(&mut alerts, at(second)) {
            assert_eq!((message.number, message.lines.len()), (1, 1));
            attempts.push(second - 60);
            end_attempt(&mut alerts, 7, None, at(second));
            end_attempt(&mut alerts, 1, Some("refused".to_owned().into()), at(second));
        }
    }
    assert_eq!(attempts, [0, 20, 60, 140, 300, 600, 900, 1200]);
    assert_eq!(alerts.message.as_ref().map(|message| message.error.as_str()), Some("refused"));
    end_attempt(&mut alerts, 1, None, at(1500));
    alerts = judge(&alerts, &[problem(DISK), problem(WEB)], at(1500));
    assert_eq!(alerts.message.as_ref().map(|message| (message.number, message.lines[0].subject)), Some((2, WEB)));
}

#[test]
fn clock_that_was_ahead_does_not_silence_alerts() {
    let mut alerts = judge(&alerts(), &[problem(DISK)], at(1_000_000));
    alerts = judge(&alerts, &[problem(DISK)], at(0));
    alerts = judge(&alerts, &[problem(DISK)], at(60));
    let message = alerts.message.as_mut().expect("a message");
    message.next_attempt = at(1_000_000);
    assert!(begin_attempt(&mut alerts, at(61)).is_some());
}

#[test]
fn failure_of_the_whole_swarm_is_one_short_message() {
    let found: Vec<Problem> = (1..=1000).map(|id| problem(AlertSubject::Service(ServiceId(id)))).collect();
    let alerts = judge(&judge(&alerts(), &found, at(0)), &found, at(60));
    let message = alerts.message.expect("a message");
    assert_eq!((message.lines.len(), message.more), (MAX_LINES, (MAX_PROBLEMS - MAX_LINES) as u64));
    assert_eq!(judge(&Alerts::default(), &found, at(0)), Alerts::default(), "without a webhook, nothing is stored");
}

/// Tables with a service.
struct Tables(Store);

impl Tables {
    fn new(mode: ServiceMode) -> Self {
        let spec = ServiceSpec { name: "web".into(), mode, ..ServiceSpec::default() };
        let mut tables = Self(Store::default());
        tables.write(0, Op::PutService(Box::new(Service::new(SERVICE, spec, at(0)))));
        tables
    }

    fn write(&mut self, second: i64, op: Op) {
        let index = self.0.applied() + 1;
        self.0.apply(index, &Transaction::new(at(second), vec![], vec![op])).expect("valid");
    }

    fn task(&mut self, second: i64, id: u128, slot: u64, state: TaskState) {
        let mut task = Task { slot, ..Task::new(TaskId(id), SERVICE, "web") };
        task.status.state = state;
        if state == TaskState::Failed {
            (task.desired, task.status.err) = (TaskState::Shutdown, Some("task: non-zero exit (3)".into()));
        }
        self.write(second, Op::PutTask(Box::new(task)));
    }

    fn problems(&self, second: i64) -> Vec<(Option<Time>, String)> {
        problems(&self.0, &Notices::default(), at(second)).into_iter().map(|problem| (problem.since, problem.text)).collect()
    }
}

const TWO: ServiceMode = ServiceMode::Replicated { replicas: 2 };

#[test]
fn invalid_stored_label_is_a_problem_that_hides_no_other() {
    let mut tables = Tables::new(ServiceMode::Replicated { replicas: 1 });
    let mut service = (**tables.0.service(SERVICE).expect("exists")).clone();
    service.spec.labels.insert("skep.scale.max".into(), "many".into());
    tables.write(0, Op::PutService(Box::new(service)));
    tables.task(0, 1, 1, TaskState::Running);
    assert!(tables.problems(0)[0].1.starts_with("service web: a label has no effect: "));
    tables.task(5, 1, 1, TaskState::Failed);
    tables.task(10, 2, 1, TaskState::Failed);
    tables.task(15, 3, 1, TaskState::Running);
    assert_eq!(tables.problems(15), [(None, "service web: its task cannot keep running: non-zero exit (3)".into())]);
}

#[test]
fn port_on_loopback_without_its_node_is_a_problem() {
    let mut tables = Tables::new(ServiceMode::Replicated { replicas: 1 });
    let mut service = (**tables.0.service(SERVICE).expect("exists")).clone();
    service.spec.labels.insert(skep_types::stack::LOOPBACK_LABEL.into(), NodeId(1).to_string());
    let (protocol, mode, host_ip) = (Protocol::Tcp, PublishMode::Ingress, Some([127, 0, 0, 1].into()));
    service.spec.endpoint.ports = vec![PortConfig { name: String::new(), protocol, target: 80, published: 80, mode, host_ip }];
    tables.write(0, Op::PutService(Box::new(service)));
    tables.task(0, 1, 1, TaskState::Running);
    assert!(tables.problems(0)[0].1.starts_with("service web: its ports on loopback are closed"));
    let node = Node { state: NodeState::Ready, ..Node::new(NodeId(1), Role::Worker, Availability::Drain) };
    tables.write(0, Op::PutNode(Box::new(node)));
    assert_eq!(tables.problems(0), []);
}

#[test]
fn crashing_service_is_a_problem_also_while_it_runs() {
    let mut tables = Tables::new(TWO);
    tables.task(0, 1, 1, TaskState::Running);
    tables.task(0, 2, 2, TaskState::Failed);
    tables.task(5, 3, 2, TaskState::Running);
    assert_eq!(tables.problems(5), [], "a single failure");
    tables.task(10, 3, 2, TaskState::Failed);
    tables.task(15, 4, 2, TaskState::Running);
    let text = "service web: 1 of 2 tasks cannot keep running: non-zero exit (3)";
    assert_eq!((tables.problems(15), tables.problems(69)), (vec![(None, text.into())], vec![(None, text.into())]));
    assert_eq!(tables.problems(70), [], "it has run for a minute");
    // A new version starts without the failures of the old one.
    let mut service = (**tables.0.service(SERVICE).expect("exists")).clone();
    service.revision = 2;
    tables.write(16, Op::PutService(Box::new(service)));
    assert_eq!(tables.problems(16), []);
}

#[test]
fn tasks_that_cannot_start_or_are_given_up_are_problems() {
    let mut tables = Tables::new(TWO);
    tables.task(0, 1, 1, TaskState::Running);
    tables.task(0, 2, 2, TaskState::Pending);
    assert_eq!(tables.problems(9), [], "it may just be starting");
    assert_eq!(tables.problems(10), [(Some(at(0)), "service web: 1 of 2 tasks cannot start: pending".into())]);
    tables.task(11, 2, 2, TaskState::Preparing);
    assert_eq!(tables.problems(299), [], "it may pull a large image");
    assert_eq!(tables.problems(300), [(Some(at(0)), "service web: 1 of 2 tasks cannot start: preparing".into())]);
    tables.task(20, 2, 2, TaskState::Failed);
    let text = "service web: 1 of 2 tasks ended and will not be restarted: non-zero exit (3)";
    assert_eq!(tables.problems(20), [(Some(at(20)), text.into())]);
    let mut service = (**tables.0.service(SERVICE).expect("exists")).clone();
    service.spec.mode = ServiceMode::Replicated { replicas: 1 };
    tables.write(21, Op::PutService(Box::new(service.clone())));
    assert_eq!(tables.problems(21), [], "the second task is no longer needed");
    let state = UpdateState::Paused;
    let paused = UpdateStatus { state, started_at: at(0), completed_at: None, message: "too many failures".into(), slots: 1 };
    service.update_status = Some(paused);
    tables.write(22, Op::PutService(Box::new(service)));
    assert_eq!(tables.problems(22), [(None, "service web: the update is paused: too many failures".into())]);
}

#[test]
fn lost_overloaded_and_full_nodes_are_problems() {
    let mut tables = Tables::new(ServiceMode::Global);
    let mut node = Node::new(NodeId(1), Role::Worker, Availability::Drain);
    (node.description.hostname, node.state) = ("w1".into(), NodeState::Ready);
    tables.write(1, Op::PutNode(Box::new(node.clone())));
    assert_eq!(tables.problems(1), []);
    node.busy = true;
    tables.write(2, Op::PutNode(Box::new(node.clone())));
    assert_eq!(tables.problems(2), [(None, "node w1 is overloaded".into())]);
    (node.state, node.busy, node.description.has_full_disk) = (NodeState::Down, false, true);
    tables.write(3, Op::PutNode(Box::new(node.clone())));
    let (lost, full) = ("node w1 does not answer", "the disk of node w1 is full");
    assert_eq!(tables.problems(9), [(Some(at(3)), lost.into()), (None, full.into())]);
    (node.state, node.description.has_full_disk) = (NodeState::Ready, false);
    tables.write(10, Op::PutNode(Box::new(node)));
    let notices = [(NodeId(1), "cannot be reached by the other managers".to_owned())].into();
    let found = problems(&tables.0, &Notices { nodes: notices, ..Notices::default() }, at(10));
    assert_eq!(found[0].text, "node w1 cannot be reached by the other managers");
}

#[test]
fn next_attempt_waits_as_long_as_the_server_requests() {
    for (requested, expected) in [(1, 20), (300, 300), (900, 900), (u64::MAX, 3600)] {
        let mut alerts = judge(&judge(&alerts(), &[problem(DISK)], at(-60)), &[problem(DISK)], at(0));
        assert!(begin_attempt(&mut alerts, at(0)).is_some());
        let failure = AlertFailure { text: "busy".to_owned(), retry_after: Some(Duration::from_secs(requested)) };
        end_attempt(&mut alerts, 1, Some(failure), at(0));
        assert_eq!((0..5000).find(|second| begin_attempt(&mut alerts, at(*second)).is_some()), Some(expected));
    }
}

#[test]
fn texts_keep_the_cause_and_have_no_control_characters() {
    let text = |error: String| {
        let mut tables = Tables::new(ServiceMode::Replicated { replicas: 1 });
        let mut task = Task { slot: 1, desired: TaskState::Shutdown, ..Task::new(TaskId(1), SERVICE, "web") };
        (task.status.state, task.status.err) = (TaskState::Failed, Some(error));
        tables.write(0, Op::PutTask(Box::new(task)));
        tables.problems(0).remove(0).1
    };
    let cause = "exec: \"serve\": executable file not found in $PATH";
    let error = format!(
        "starting container failed: failed to create task for container: failed to create shim task: OCI runtime create failed: \
         unable to start container process: {cause}"
    );
    assert_eq!(text(error), format!("service web: its task ended and will not be restarted: {cause}"));
    assert!(text(format!("mount /{}: permission denied", "x".repeat(400))).ends_with("xxx: permission denied"));

    let mut tables = Tables::new(ServiceMode::Global);
    let mut node = Node::new(NodeId(1), Role::Worker, Availability::Active);
    (node.description.hostname, node.state) = ("\x1b[31mw1\n".into(), NodeState::Down);
    tables.write(1, Op::PutNode(Box::new(node)));
    assert_eq!(tables.problems(1)[0].1, "node  [31mw1  does not answer");
}

#[test]
fn warning_does_not_hide_the_failure_that_follows() {
    let mut alerts = alerts();
    let mut reported = Vec::new();
    for (second, is_warning) in [(0, true), (60, true), (100, false), (160, false), (170, true), (180, false), (300, false)] {
        let severity = if is_warning { Severity::Warning } else { Severity::Failure };
        alerts = judge(&alerts, &[Problem { severity, ..problem(DISK) }], at(second));
        reported.extend(alerts.message.take().map(|_| second));
    }
    assert_eq!(reported, [60, 160]);
}

#[test]
fn lasting_warning_hides_no_failure_and_is_not_repeated_for_a_short_one() {
    let mut alerts = alerts();
    let mut lines = Vec::new();
    for second in (0..1000).step_by(10) {
        let severity = match second {
            100..130 | 200..400 | 700..800 => Severity::Backup,
            800.. => Severity::Failure,
            _ => Severity::Pause,
        };
        alerts = judge(&alerts, &[Problem { severity, text: format!("{severity:?}"), ..problem(WEB) }], at(second));
        for line in alerts.message.take().into_iter().flat_map(|message| message.lines) {
            lines.push(format!("{second} {}{}", if line.ended.is_some() { '-' } else { '+' }, line.text));
        }
    }
    assert_eq!(lines, ["60 +Pause", "260 +Backup", "460 -Backup", "530 +Pause", "760 +Backup", "860 +Failure"]);
}

#[test]
fn failed_job_without_a_schedule_is_a_problem_until_it_runs_again() {
    let mut tables = Tables::new(ServiceMode::ReplicatedJob { max_concurrent: 2, total_completions: 2 });
    let start = |tables: &mut Tables, iteration: u64| {
        let job = Some(JobStatus { iteration, last_execution: at(0) });
        let service = Service { job, ..(**tables.0.service(SERVICE).expect("exists")).clone() };
        tables.write(0, Op::PutService(Box::new(service)));
    };
    start(&mut tables, 0);
    let failed = TaskState::Failed;
    let complete = TaskState::Complete;
    for (id, slot, state) in [(1, 0, failed), (2, 0, complete), (3, 1, failed), (4, 1, failed)] {
        let mut task = Task { slot, iteration: Some(0), desired: TaskState::Shutdown, ..Task::new(TaskId(id), SERVICE, "web") };
        (task.status.state, task.status.err) = (state, (state == failed).then(|| "task: non-zero exit (3)".into()));
        tables.write(5, Op::PutTask(Box::new(task)));
        if state == complete {
            assert_eq!(tables.problems(1000), [], "the second attempt has succeeded");
        }
    }
    assert_eq!(tables.problems(10).len(), 1);
    let text = "service web: 1 of 2 tasks ended and will not be restarted: non-zero exit (3)";
    assert_eq!(tables.problems(100_000), [(Some(at(5)), text.into())]);
    start(&mut tables, 1);
    assert_eq!(tables.problems(100_000), []);
}

#[test]
fn own_certificate_is_a_problem_before_it_expires() {
    const DAY: i64 = 24 * 3600;
    let expiry = |days: i64, day: i64| crate::certificates::own_expiry("a.test", "own", (at(0), at(days * DAY)), at(day * DAY));
    assert_eq!([expiry(90, 74), expiry(3650, 3619)], [None, None]);
    assert!(expiry(3650, 3621).is_some_and(|text| text.contains("own expires at 1979-12-30")));
    assert!(expiry(90, 90).is_some_and(|text| text.contains("own has expired")));
    let text = expiry(90, 76).expect("the last sixth");
    let notices = Notices { certificates: [(SERVICE, text.clone())].into(), ..Notices::default() };
    let found = problems(&Tables::new(ServiceMode::Global).0, &notices, at(0)).remove(0);
    assert_eq!((found.severity, found.text), (Severity::Certificate, format!("service web: {text}")));
}
