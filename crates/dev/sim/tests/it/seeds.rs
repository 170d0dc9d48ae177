//! Small simulations with all kinds of faults. `cargo xtask sim` runs long ones.

use skep_sim::schedule::{self, Event};
use skep_sim::{Size, run, simulate};

const SMALL: Size = Size { managers: 3, hosts: 8, seconds: 40, spread: 1, only_load: false };

#[test]
fn small_swarms_keep_all_invariants() {
    for seed in 1..=4 {
        let report = simulate(seed, SMALL);
        assert_eq!(report.violation, None, "seed {seed}");
        assert!(report.transactions > 20, "seed {seed} did nothing: {report:?}");
    }
}

#[test]
fn lost_quorum_is_detected_and_schedule_is_reduced() {
    // Generated schedules never contain these events: two of three managers are destroyed, so the swarm cannot
    // converge.
    let mut events = schedule::generate(3, Size { seconds: 20, ..SMALL });
    events.push((10_000, Event::Destroy(1)));
    events.push((10_000, Event::Destroy(2)));
    events.sort_by_key(|(at, _)| *at);
    let size = Size { seconds: 20, ..SMALL };
    let broken = run(3, size, &events).violation;
    let Some(violation) = broken else { panic!("the loss of two of three managers was not detected") };
    let before = events.len();
    let (small, again) = skep_sim::shrink(3, size, events, violation.clone(), 12);
    assert_eq!(again.invariant, violation.invariant);
    assert!(small.iter().filter(|(_, e)| matches!(e, Event::Destroy(_))).count() == 2, "{small:?}");
    assert!(small.len() < before / 2, "{} of {before}", small.len());
}

#[test]
fn spread_schedules_have_equally_many_overloads_in_more_time() {
    let is_load = |e: &Event| matches!(e, Event::Stall(..) | Event::Slow(..) | Event::SlowDisk(..));
    let faults = |size| {
        let all = (0..100).flat_map(|seed| schedule::generate(seed, size)).map(|(_, e)| e);
        let faults: Vec<Event> = all.filter(|e| !matches!(e, Event::Operate(..))).collect();
        assert!(faults.iter().all(is_load), "{faults:?}");
        faults.len()
    };
    let size = Size { seconds: 1_000, only_load: true, ..SMALL };
    let (dense, spread) = (faults(size), faults(Size { seconds: 10_000, spread: 10, ..size }));
    assert!(dense > 1_000 && dense.abs_diff(spread) < dense / 4, "{dense} faults, and {spread} in ten times as much time");
}
