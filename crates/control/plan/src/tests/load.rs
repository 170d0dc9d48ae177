//! Tests of autoscaling in a cluster: what counts as a reading, updates, failed nodes, new leaders and submitted specs.

use skep_options::backup::{BACKUP, SECRET, TO, ZONE};
use skep_options::{ServiceOptions, hosts};
use skep_types::load::{SourceReading, TaskLoad};
use skep_types::scale::{ScaleNote, ScaleStatus};
use skep_types::spec::Mount;
use skep_types::stack::STOPPED_LABEL;

use super::*;
use crate::scale::revise;

const LABELS: &[(&str, &str)] = &[("max", "10"), ("min", "2"), ("cpu", "70%")];

fn spec(replicas: u64, labels: &[(&str, &str)]) -> ServiceSpec {
    let labels = labels.iter().map(|(key, value)| (format!("skep.scale.{key}"), (*value).to_owned())).collect();
    let mut spec = ServiceSpec { mode: ServiceMode::Replicated { replicas }, labels, ..empty_spec() };
    spec.task.resources.limit_nano_cpus = 1_000_000_000;
    spec
}

impl Testbed {
    /// Creates or updates the service like the manager does.
    fn submit(&mut self, spec: ServiceSpec, is_rollback: bool) {
        let before = self.store.clone();
        let old = before.service(S).cloned();
        let Some(old) = old else {
            let mut service = Service::new(S, spec, self.now);
            revise(&before, ServiceOptions::parse(&service.spec).scale.expect("valid").as_ref(), None, &mut service, false);
            let spec = Arc::new(service.spec.task.clone());
            return self.write(vec![Op::PutService(Box::new(service)), Op::PutRevision { service: S, revision: 1, spec }]);
        };
        self.update(|now| *now = spec);
        let mut service = Service::clone(self.store.service(S).unwrap());
        revise(
            &before,
            ServiceOptions::parse(&service.spec).scale.expect("valid").as_ref(),
            Some(&old),
            &mut service,
            is_rollback,
        );
        self.write(vec![Op::PutService(Box::new(service))]);
    }

    fn number(&self) -> u64 {
        match self.store.service(S).unwrap().spec.mode {
            ServiceMode::Replicated { replicas } => replicas,
            _ => 0,
        }
    }

    fn scale(&self) -> &ScaleStatus {
        self.store.service(S).unwrap().scale.as_deref().unwrap()
    }

    /// Lets time pass in steps of ten seconds, in which each node sends readings. `cores` returns the load of a task.
    fn work(&mut self, seconds: i64, cores: impl Fn(&Task) -> f32) {
        for _ in 0..seconds / 10 {
            let load = |task: &Arc<Task>| (task.id, TaskLoad { cores: cores(task), at: self.now, ..TaskLoad::default() });
            self.readings = self.running().iter().map(load).collect();
            self.pass(10);
        }
    }
}

#[test]
fn service_grows_and_shrinks_with_its_load() {
    let mut w = Testbed::new(3);
    w.submit(spec(1, LABELS), false);
    w.settle();
    assert_eq!(w.running().len(), 2, "the minimum");
    // Starting needs a lot of CPU.
    w.work(20, |_| 4.0);
    assert_eq!(w.number(), 2);
    w.work(60, |_| 1.0);
    assert!(w.number() > 2 && w.running().len() as u64 == w.number(), "{:?}", w.scale());
    w.work(240, |_| 1.0);
    assert_eq!(w.running().len(), 10);
    w.work(280, |_| 0.2);
    assert_eq!(w.number(), 10);
    w.work(60, |_| 0.2);
    assert_eq!(w.number(), 3, "{:?}", w.scale());
}

#[test]
fn update_without_load_changes_no_number() {
    let mut w = Testbed::new(3);
    w.submit(spec(2, LABELS), false);
    w.work(60, |_| 0.1);
    let mut update = spec(2, LABELS);
    update.task.force_update = 1;
    update.update =
        Some(UpdateConfig { order: UpdateOrder::StartFirst, monitor: Duration::from_secs(60), ..UpdateConfig::default() });
    w.submit(update, false);
    for _ in 0..40 {
        // Each new task needs a lot of CPU at first.
        let now = w.now;
        w.work(10, |task| if task.running_since > Some(Time(now.0 - 20 * SECOND)) { 4.0 } else { 0.1 });
        assert_eq!(w.number(), 2, "{:?}", w.scale());
    }
    assert_eq!(w.update_state(), Some(UpdateState::Completed));
}

#[test]
fn failed_node_changes_no_number() {
    let mut w = Testbed::new(2);
    w.submit(spec(6, LABELS), false);
    w.work(60, |_| 0.65);
    w.node(2, |n| n.state = NodeState::Down);
    // The three others have twice the load until the new tasks work.
    w.work(30, |task| if task.running_since > Some(Time(30 * SECOND)) { 0.65 } else { 1.3 });
    w.work(60, |_| 0.65);
    assert_eq!((w.number(), w.running().len()), (6, 6));
}

#[test]
fn old_readings_do_not_count() {
    let mut w = Testbed::new(2);
    w.submit(spec(4, LABELS), false);
    w.work(60, |_| 0.1);
    w.pass(3600);
    assert_eq!(w.number(), 4);
    assert!(matches!(w.scale().note, Some(ScaleNote::NoReadings { .. })), "{:?}", w.scale());
}

#[test]
fn service_follows_a_number_from_its_source() {
    let mut w = Testbed::new(2);
    w.submit(spec(2, &[("max", "10"), ("value", "cat /length"), ("each", "100")]), false);
    let read = |w: &mut Testbed, number: Result<f64, String>, seconds| {
        for _ in 0..seconds / 10 {
            w.readings.put_source(S, SourceReading { source: "cat /length".to_owned(), number: number.clone(), at: w.now });
            w.pass(10);
        }
    };
    read(&mut w, Ok(450.0), 30);
    assert_eq!(w.number(), 5, "{:?}", w.scale());
    read(&mut w, Err("timeout".to_owned()), 600);
    assert!(matches!(&w.scale().note, Some(ScaleNote::NoReadings { cause, .. }) if cause == "timeout"), "{:?}", w.scale());
    read(&mut w, Ok(150.0), 30);
    // The last number becomes too old.
    w.pass(3600);
    assert_eq!(w.number(), 5, "{:?}", w.scale());
    read(&mut w, Ok(150.0), 330);
    assert_eq!(w.number(), 2, "{:?}", w.scale());
}

#[test]
fn new_source_or_target_discards_what_the_former_ones_needed() {
    let rule = |source, each| spec(5, &[("max", "10"), ("value", source), ("each", each)]);
    let read = |w: &mut Testbed, number, seconds| {
        for _ in 0..seconds / 10 {
            w.readings.put_source(S, SourceReading { source: "cat /old".to_owned(), number: Ok(number), at: w.now });
            w.pass(10);
        }
    };
    for (source, each, number) in [("cat /new", "100", 900.0), ("cat /old", "110", 150.0)] {
        let mut w = Testbed::new(2);
        w.submit(rule("cat /old", "100"), false);
        read(&mut w, 150.0, 280);
        assert!(w.number() == 5 && w.scale().countdown.is_some(), "{:?}", w.scale());
        w.submit(rule(source, each), false);
        read(&mut w, number, 60);
        assert_eq!(w.number(), 5, "{source}: {:?}", w.scale());
    }
}

#[test]
fn service_without_work_sleeps_until_a_client_connects() {
    let sleeping = |requested, idle: &str| {
        let mut spec = spec(requested, &[("max", "3"), ("min", "0"), ("cpu", "70%"), ("idle", idle)]);
        spec.endpoint.ports = vec![port(8080)];
        spec
    };
    let mut w = Testbed::new(2);
    w.submit(sleeping(2, "5m"), false);
    let ports = Service { ports: vec![port(8080)], ..Service::clone(w.store.service(S).unwrap()) };
    w.write(vec![Op::PutService(Box::new(ports))]);
    let quiet = |w: &mut Testbed, connections, seconds| {
        for _ in 0..seconds / 10 {
            let at = w.now;
            let load = |task: &Arc<Task>| (task.id, TaskLoad { connections: Some(connections), at, ..TaskLoad::default() });
            let connected = w.readings.connected(8080);
            w.readings = w.running().iter().map(load).collect();
            connected.into_iter().for_each(|at| w.readings.put_connected(8080, at));
            w.pass(10);
        }
    };
    quiet(&mut w, 1, 3600);
    assert_eq!(w.number(), 1, "a silent connection is open");
    quiet(&mut w, 0, 280);
    assert_eq!(w.number(), 1);
    quiet(&mut w, 0, 60);
    assert_eq!((w.number(), w.running().len(), w.scale().is_asleep), (0, 0, true));
    // An update does not start it, and contains the present number.
    w.submit(sleeping(0, "6m"), false);
    quiet(&mut w, 0, 3600);
    assert_eq!((w.number(), w.scale().is_asleep), (0, true));

    w.readings.put_connected(8080, w.now);
    w.dirty.loads.insert(S);
    w.settle();
    assert_eq!((w.number(), w.running().len(), w.scale().is_asleep), (1, 1, false));
    quiet(&mut w, 1, 60);

    // A user stops it: clients cannot start it.
    w.submit(sleeping(0, "6m"), false);
    w.readings.put_connected(8080, w.now);
    w.dirty.loads.insert(S);
    w.pass(600);
    assert_eq!((w.number(), w.scale().is_asleep), (0, false));

    // The same while it sleeps, as `stack stop` and `service scale` do it.
    let labelled = |replicas, number: &str| {
        let mut spec = sleeping(replicas, "6m");
        spec.labels.insert(STOPPED_LABEL.to_owned(), number.to_owned());
        spec
    };
    let has_label = |w: &Testbed| w.store.service(S).unwrap().spec.labels.contains_key(STOPPED_LABEL);
    for (number, can_start) in [("1", true), ("0", false)] {
        // Docker's client keeps the label when it scales a stopped service.
        w.submit(labelled(1, "1"), false);
        quiet(&mut w, 0, 600);
        assert!(w.scale().is_asleep && !has_label(&w));
        w.submit(labelled(0, number), false);
        w.readings.put_connected(8080, w.now);
        w.dirty.loads.insert(S);
        w.settle();
        assert_eq!((w.number(), w.scale().is_asleep, has_label(&w)), (0, false, can_start));
    }
}

#[test]
fn requests_to_a_host_name_start_a_service_without_ports() {
    let mut spec = spec(1, &[("max", "1"), ("min", "0"), ("idle", "1m")]);
    spec.labels.insert(hosts::HOST.to_owned(), "app.test".to_owned());
    let mut w = Testbed::new(2);
    w.submit(spec, false);
    let quiet = |w: &mut Testbed, connections, seconds| {
        for _ in 0..seconds / 10 {
            let at = w.now;
            let load = |task: &Arc<Task>| (task.id, TaskLoad { connections: Some(connections), at, ..TaskLoad::default() });
            w.readings = w.running().iter().map(load).collect();
            w.pass(10);
        }
    };
    quiet(&mut w, 1, 600);
    assert_eq!(w.number(), 1, "a WebSocket is open");
    quiet(&mut w, 0, 120);
    assert_eq!((w.number(), w.scale().is_asleep), (0, true));
    w.readings.put_requested(S, w.now);
    w.dirty.loads.insert(S);
    w.settle();
    assert_eq!((w.number(), w.running().len(), w.scale().is_asleep), (1, 1, false));
}

#[test]
fn new_leader_continues_the_countdown() {
    let mut w = Testbed::new(2);
    w.submit(spec(6, LABELS), false);
    w.work(60, |_| 0.35);
    let start = w.scale().countdown.clone().unwrap().since;
    w.work(180, |_| 0.35);
    // The new leader only has the tables.
    (w.due, w.dirty, w.readings) = (BTreeSet::new(), Dirty::all(), LoadReadings::default());
    w.pass(10);
    assert_eq!(w.number(), 6);
    while w.number() == 6 {
        w.work(10, |_| 0.35);
    }
    assert_eq!(w.number(), 3);
    assert!(w.now.since(start) <= Duration::from_secs(320), "{:?}", w.now.since(start));
}

/// Regression: the state of autoscaling stayed when the update that had begun it was rolled back.
#[test]
fn automatic_rollback_ends_autoscaling_that_the_update_has_begun() {
    let mut w = Testbed::new(3);
    let update = Some(UpdateConfig { failure_action: FailureAction::Rollback, ..UpdateConfig::default() });
    w.submit(ServiceSpec { update: update.clone(), ..spec(3, &[]) }, false);
    w.settle();
    let mut scaled = ServiceSpec { update, ..spec(3, LABELS) };
    scaled.task.container.image = "broken".into();
    w.submit(scaled, false);
    assert!(w.store.service(S).unwrap().scale.is_some());
    w.fail_second_revision();
    let service = w.store.service(S).unwrap();
    assert_eq!((w.update_state(), service.scale.is_none()), (Some(UpdateState::RollbackCompleted), true));
}

/// Regression: the labels of backups returned without a schedule, so no backup was made again.
#[test]
fn automatic_rollback_restores_the_schedule_of_backups() {
    let mut w = Testbed::new(3);
    let update = Some(UpdateConfig { failure_action: FailureAction::Rollback, ..UpdateConfig::default() });
    let mut plain = ServiceSpec { update, ..spec(1, &[]) };
    plain.task.container.mounts = vec![Mount { source: "data".into(), target: "/data".into(), ..Mount::default() }];
    let labels = [(BACKUP, "0 3 * * *"), (TO, "/mnt/nas"), (SECRET, "key"), (ZONE, "Asia/Tokyo")]
        .map(|(key, value)| (key.to_owned(), value.to_owned()));
    w.submit(ServiceSpec { labels: labels.into(), ..plain.clone() }, false);
    w.settle();
    plain.task.container.image = "broken".into();
    w.submit(plain, false);
    assert_eq!(w.store.service(S).unwrap().backup, None);
    w.fail_second_revision();
    assert_eq!(w.update_state(), Some(UpdateState::RollbackCompleted));
    assert_eq!(crate::backups::pending(&w.store, w.now.after(Duration::from_secs(86_400))), [S]);
    assert_eq!(crate::backups::without_zone(&w.store), [S]);
}

#[test]
fn submitted_number_counts_at_creation_only() {
    let mut w = Testbed::new(2);
    w.submit(spec(7, LABELS), false);
    for (requested, labels, is_rollback, number) in [
        (2, LABELS, false, 7),
        (3, LABELS, true, 7),
        (7, &[("max", "10"), ("min", "8"), ("cpu", "70%")], false, 8),
        (7, &[("max", "5"), ("cpu", "70%")], false, 5),
        // Stopped, then started again.
        (0, LABELS, false, 0),
        (0, LABELS, true, 0),
        (3, LABELS, false, 3),
        (9, LABELS, false, 3),
        // Users set the number.
        (9, &[("max", "10"), ("cpu", "70%"), ("mode", "watch")], false, 9),
        (4, &[("max", "10"), ("cpu", "70%"), ("mode", "watch")], false, 4),
        (12, &[("max", "10"), ("cpu", "70%"), ("mode", "watch")], false, 12),
        (12, LABELS, false, 10),
        (1, &[], false, 1),
        // A rollback that ends autoscaling restores the number.
        (12, LABELS, false, 10),
        (12, &[], true, 12),
    ] {
        w.submit(spec(requested, labels), is_rollback);
        assert_eq!(w.number(), number, "{requested} {labels:?} {is_rollback}");
        assert_eq!(w.store.service(S).unwrap().scale.is_some(), !labels.is_empty());
    }
}

#[test]
fn stopped_service_stays_at_zero() {
    let mut w = Testbed::new(2);
    w.submit(spec(4, LABELS), false);
    w.work(60, |_| 0.7);
    w.submit(spec(0, LABELS), false);
    w.work(600, |_| 1.0);
    assert_eq!((w.number(), w.running().len()), (0, 0));
    w.submit(spec(3, LABELS), false);
    w.work(60, |_| 1.0);
    assert!(w.number() > 3, "{:?}", w.scale());
}

#[test]
fn invalid_settings_are_rejected_with_the_correct_one() {
    let mut without_limit = spec(1, LABELS);
    without_limit.task.resources.limit_nano_cpus = 0;
    let mut on_host = spec(1, &[("max", "3"), ("connections", "5")]);
    on_host.task.networks.push(NetworkAttachmentSpec {
        target: NetworkId::HOST,
        aliases: vec![],
        driver_opts: BTreeMap::new(),
    });
    let global = ServiceSpec { mode: ServiceMode::Global, ..spec(1, LABELS) };
    let cases = [
        (without_limit, "70% needs a CPU reservation or limit: set --reserve-cpu, or use an absolute value such as 0.7"),
        (spec(1, &[("max", "3"), ("memory", "80%")]), "80% needs a memory reservation or limit: set --reserve-memory"),
        (on_host, "connections of services on the host's network cannot be counted: use skep.scale.cpu"),
        (global, "only replicated services can be scaled"),
        (spec(1, &[("max", "2"), ("min", "3"), ("cpu", "1")]), "the maximum must not be below the minimum, skep.scale.min=3"),
        (spec(1, &[("min", "3"), ("cpu", "1")]), "has no effect without skep.scale.max"),
        (spec(1, &[("max", "3"), ("min", "0"), ("cpu", "1")]), "nothing could start the service again: publish a TCP port"),
        (
            spec(1, &[("max", "3"), ("idle", "5m"), ("cpu", "1")]),
            "label skep.scale.idle=5m has no effect without skep.scale.min=0",
        ),
        (spec(1, &[("max", "many"), ("cpu", "1")]), "label skep.scale.max=many: the value must be a number from 1 to 1000000"),
        (spec(1, &[("max", "3"), ("cpu", "-5%")]), "label skep.scale.cpu=-5%: the value must be a percentage such as 70%"),
        (spec(1, &[("max", "3"), ("cpu", "NaN%")]), "the value must be a percentage"),
        (spec(1, &[("max", "3"), ("cpu", "0")]), "or a number of cores such as 0.7"),
        (spec(1, &[("max", "3"), ("memory", "x")]), "or a size such as 512m"),
        (spec(1, &[("max", "3"), ("accepts", "inf")]), "a number of new connections per second above zero"),
        (spec(1, &[("max", "3"), ("value", "cat /length")]), "needs skep.scale.each, the share of the number"),
        (
            spec(1, &[("max", "3"), ("cpu", "1"), ("each", "5")]),
            "label skep.scale.each=5 has no effect without skep.scale.value",
        ),
        (
            spec(1, &[("max", "3"), ("value", "cat /length"), ("each", "0")]),
            "label skep.scale.each=0: the value must be a number",
        ),
        (
            spec(1, &[("max", "3"), ("value", "ftp://q"), ("each", "5")]),
            "label skep.scale.value=ftp://q: the value must be a URL",
        ),
        (
            spec(1, &[("max", "3"), ("cpu", "1"), ("hold", "0s")]),
            "label skep.scale.hold=0s: the value must be a duration above zero",
        ),
        (spec(1, &[("max", "3"), ("cpu", "1"), ("mode", "off")]), "label skep.scale.mode=off: the value must be on or watch"),
    ];
    for (spec, expected) in cases {
        let error = ServiceOptions::parse(&spec).scale.expect_err(expected);
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn maximum_alone_follows_the_processor() {
    let targets = |cores: i64| {
        let mut spec = spec(1, &[("max", "3")]);
        spec.task.resources = skep_types::spec::Resources::default();
        spec.task.resources.limit_nano_cpus = (cores * 1_000_000_000).try_into().unwrap();
        let scale = skep_options::ServiceOptions::parse(&spec).scale().cloned().unwrap();
        scale.targets.iter().map(|target| (target.metric.as_str(), (target.value * 10.0).round())).collect::<Vec<_>>()
    };
    assert_eq!([targets(0), targets(2)], [[("cpu", 7.0)], [("cpu", 14.0)]]);
}
