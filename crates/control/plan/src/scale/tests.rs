//! Tests of the rule: a table of situations, random ones, and a day with a load that misleads simple rules. Loads are percentages of a CPU.

use std::time::Duration;

use proptest::prelude::*;
use skep_options::scale::{Metric, Scale, Target};
use skep_types::Time;
use skep_types::scale::{ScaleNote, ScaleStatus};

use super::judge::{INTERVAL, Measured, Reading, judge};

const MINUTE: Duration = Duration::from_secs(60);

fn target(metric: Metric, value: f64) -> Target {
    Target { metric, value, whole: (metric == Metric::Cpu).then_some(100.0) }
}

/// A service that is evaluated regularly.
struct Model {
    settings: Scale,
    status: ScaleStatus,
    replicas: u64,
    is_updating: bool,
    now: Time,
}

impl Model {
    fn new(replicas: u64) -> Self {
        let hold = 5 * MINUTE;
        let targets = vec![target(Metric::Cpu, 70.0)];
        Self {
            settings: Scale { min: 2, max: 10, targets, source: None, idle: None, hold, is_watching: false },
            status: ScaleStatus::new(hold),
            replicas,
            is_updating: false,
            now: Time(1_000_000_000_000),
        }
    }

    fn evaluate(&mut self, loads: Vec<Vec<f64>>) -> u64 {
        let loads = loads.into_iter().map(Measured::from_iter).collect();
        self.judge(loads, "")
    }

    /// Evaluates a number for the whole service, or the error of its source.
    fn read(&mut self, number: Result<f64, &str>) -> u64 {
        let load = number.map_or_else(|_| Measured::default(), |total| Measured { total, tasks: self.replicas });
        self.judge(vec![load], number.err().unwrap_or_default())
    }

    fn judge(&mut self, loads: Vec<Measured>, source_error: &str) -> u64 {
        let (replicas, is_updating) = (self.replicas, self.is_updating);
        let reading = Reading { replicas, is_updating, loads, source_error: source_error.to_owned() };
        self.now = self.now.after(INTERVAL);
        (self.status, self.replicas) = judge(&self.settings, &self.status, &reading, self.now);
        self.replicas
    }

    fn step(&mut self, loads: &[f64]) -> u64 {
        self.evaluate(vec![loads.to_vec()])
    }

    /// Repeats an evaluation for some time. Returns the last number.
    fn pass(&mut self, time: Duration, loads: &[f64]) -> u64 {
        let end = self.now.after(time);
        while self.now < end {
            self.step(loads);
        }
        self.replicas
    }

    fn wanted(&self) -> Option<u64> {
        match &self.status.note {
            Some(ScaleNote::Limited { wanted, .. } | ScaleNote::Watching { wanted, .. }) => Some(*wanted),
            _ => None,
        }
    }
}

#[test]
fn number_follows_the_load() {
    // Tasks without a reading are left out.
    let cases: [(&str, u64, &[f64], u64, u64); 9] = [
        ("on target", 4, &[70.0; 4], 4, 4),
        ("within the tolerance", 4, &[76.0; 4], 4, 4),
        ("more are needed", 4, &[90.0; 4], 6, 6),
        ("fewer are needed", 6, &[35.0; 6], 6, 3),
        ("the tasks without a reading might be idle", 4, &[100.0, 100.0], 4, 4),
        ("the tasks without a reading might have their full load", 4, &[20.0, 20.0], 4, 3),
        ("no readings", 4, &[], 4, 4),
        ("young tasks have no reading", 4, &[60.0, 60.0], 4, 4),
        ("more tasks would also wait for a node", 8, &[100.0; 5], 8, 8),
    ];
    for (name, replicas, loads, first, in_the_end) in cases {
        let mut model = Model::new(replicas);
        assert_eq!(model.step(loads), first, "{name}");
        if in_the_end == replicas && !loads.is_empty() {
            assert_eq!(model.status, ScaleStatus::new(5 * MINUTE), "{name}: nothing is written");
        }
        let mut model = Model::new(replicas);
        let last = if in_the_end > replicas { model.step(loads) } else { model.pass(5 * MINUTE + INTERVAL, loads) };
        assert_eq!(last, in_the_end, "{name}");
    }
}

#[test]
fn many_more_tasks_are_added_in_steps() {
    let mut model = Model::new(2);
    assert_eq!((model.step(&[400.0; 2]), model.wanted()), (6, Some(12)));
    assert_eq!((model.step(&[400.0; 2]), model.wanted()), (10, Some(12)));
    let causes: Vec<&str> = model.status.changes.iter().map(|change| change.cause.as_str()).collect();
    assert_eq!(causes, ["cpu 400 % of 70 %"; 2]);

    let mut model = Model::new(3);
    model.settings.targets = vec![target(Metric::Connections, 100.0)];
    assert_eq!((model.step(&[300.0; 3]), model.step(&[300.0; 3])), (7, 9));
}

#[test]
fn number_for_the_whole_service_is_shared_by_its_tasks() {
    let queue = || {
        let mut model = Model::new(3);
        model.settings.targets = vec![target(Metric::Value, 100.0)];
        model
    };
    let mut model = queue();
    assert_eq!((model.read(Ok(900.0)), model.read(Ok(900.0)), model.read(Ok(900.0))), (7, 9, 9));
    assert_eq!(model.status.changes[0].cause, "value 900, 100 per task");
    // An empty queue needs the minimum.
    (0..22).for_each(|_| _ = model.read(Ok(0.0)));
    assert_eq!(model.replicas, 2);

    let mut model = queue();
    (0..100).for_each(|_| assert_eq!(model.read(Err("connection refused")), 3));
    let since = Time(1_000_000_000_000).after(INTERVAL);
    let (metric, cause) = ("value".to_owned(), "connection refused".to_owned());
    assert_eq!(model.status.note, Some(ScaleNote::NoReadings { since, metric, cause }));
}

#[test]
fn tasks_are_removed_after_a_delay() {
    let mut model = Model::new(6);
    assert_eq!(model.pass(5 * MINUTE, &[35.0; 6]), 6, "too early");
    assert_eq!(model.step(&[35.0; 6]), 3);

    // All tasks are needed once: the time starts again.
    let mut model = Model::new(6);
    model.pass(4 * MINUTE, &[35.0; 6]);
    model.step(&[75.0; 6]);
    assert_eq!(model.pass(5 * MINUTE, &[35.0; 6]), 6);
    assert_eq!(model.step(&[35.0; 6]), 3);

    // The highest number that was needed in the meantime counts.
    let mut model = Model::new(6);
    model.pass(2 * MINUTE, &[35.0; 6]);
    model.step(&[45.0; 6]);
    assert_eq!(model.pass(3 * MINUTE, &[35.0; 6]), 4);
}

#[test]
fn tasks_stay_while_readings_are_missing() {
    let mut model = Model::new(4);
    model.pass(60 * MINUTE, &[]);
    assert!(matches!(&model.status.note, Some(ScaleNote::NoReadings { metric, .. }) if metric == "cpu"), "{:?}", model.status);
    assert_eq!(model.pass(5 * MINUTE, &[10.0; 4]), 4, "the countdown starts when the readings return");

    // One of two metrics is missing. It might need more tasks, but not fewer.
    let mut model = Model::new(4);
    model.settings.targets.push(target(Metric::Connections, 100.0));
    for _ in 0..100 {
        assert_eq!(model.evaluate(vec![vec![35.0; 4], vec![]]), 4);
    }
    assert_eq!(model.evaluate(vec![vec![140.0; 4], vec![]]), 8);

    // The same for a number whose source fails.
    let mut model = Model::new(4);
    model.settings.targets.push(target(Metric::Value, 100.0));
    let load = |cpu: f64| vec![Measured::from_iter(vec![cpu; 4]), Measured::default()];
    (0..100).for_each(|_| assert_eq!(model.judge(load(35.0), "connection refused"), 4));
    assert_eq!(model.judge(load(140.0), "connection refused"), 8);
}

#[test]
fn new_leader_continues_the_countdown() {
    let mut model = Model::new(6);
    model.pass(4 * MINUTE, &[35.0; 6]);
    assert_eq!(model.step(&[]), 6, "the new leader has no readings yet");
    assert_eq!(model.pass(MINUTE, &[35.0; 6]), 3);
}

#[test]
fn tasks_stay_during_an_update() {
    let mut model = Model::new(6);
    model.is_updating = true;
    assert_eq!(model.pass(60 * MINUTE, &[10.0; 6]), 6);
    assert_eq!(model.status.note, Some(ScaleNote::Updating));
    assert_eq!(model.step(&[90.0; 6]), 8, "more tasks can be added");
}

#[test]
fn watch_mode_changes_nothing() {
    let mut model = Model::new(4);
    model.settings.is_watching = true;
    assert_eq!((model.pass(60 * MINUTE, &[90.0; 4]), model.wanted()), (4, Some(6)));
    assert_eq!((model.pass(60 * MINUTE, &[10.0; 4]), model.wanted()), (4, Some(2)));
}

/// Returns the number of changes in a day. `demand` is the load at a time, in percent of a CPU. A new task has no reading at first.
fn changes_in_a_day(seed: u64, demand: impl Fn(u64) -> f64) -> usize {
    let mut model = Model::new(5);
    model.settings.max = 50;
    let (mut changes, mut random) = (0, seed);
    let mut running = std::collections::VecDeque::from([5; 3]);
    for second in (0..86_400).step_by(15) {
        random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        let noise = 0.99 + (random >> 33) as f64 / f64::from(u32::MAX) * 0.04;
        let old = model.replicas;
        // Tasks share the load as soon as they run, and have readings after 30 s.
        let share = (demand(second) * noise / old as f64).min(100.0);
        let warm = running.iter().copied().min().unwrap_or(old);
        model.step(&vec![share; usize::try_from(warm.min(old)).unwrap_or(0)]);
        running.push_back(model.replicas);
        running.pop_front();
        changes += usize::from(model.replicas != old);
    }
    changes
}

#[test]
fn load_that_rises_again_soon_causes_few_changes() {
    for seed in 1..=20 {
        let sawtooth = changes_in_a_day(seed, |second| 300.0 + 2_500.0 * (second % 420) as f64 / 420.0);
        assert!(sawtooth <= 15, "{sawtooth} changes with seed {seed}");
    }
    let steady = changes_in_a_day(1, |_| 700.0);
    assert!(steady <= 3, "{steady}");
}

proptest! {
    #[test]
    fn limits_always_hold(
        steps in prop::collection::vec((prop::collection::vec(0.0..1000.0, 0..12), 0..50_i64, any::<bool>(), 0..20_u64), 1..60),
        (min, more) in (1..6_u64, 0..10_u64),
    ) {
        let mut model = Model::new(min);
        (model.settings.min, model.settings.max) = (min, min + more);
        for (loads, minutes, is_updating, manual) in steps {
            // The clock of a new leader may be slower, and users change the number.
            model.now = Time(model.now.0 + (minutes - 5) * 60_000_000_000);
            model.is_updating = is_updating;
            if manual >= min && manual <= min + more {
                model.replicas = manual;
            }
            let before = model.replicas;
            let number = model.step(&loads);
            prop_assert!((min..=min + more).contains(&number));
            prop_assert!(number >= before || !(loads.is_empty() || is_updating), "reduced without readings or in an update");
            prop_assert!(number <= (before * 2).max(before + 4));
            prop_assert!(model.status.countdown.iter().all(|countdown| countdown.since <= model.now && countdown.most < number));
            prop_assert!((1..=8).contains(&(model.status.hold.as_secs() / 300)));
            let again = judge(&model.settings, &model.status, &Reading { replicas: number, is_updating, ..Reading::default() }, model.now);
            prop_assert_eq!(again.1, number);
        }
    }
}
