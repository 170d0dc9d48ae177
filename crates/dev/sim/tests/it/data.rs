//! A database loses no rows in generated sequences of actions and faults. `cargo xtask sim --sequences 2000` runs more of them.

use skep_sim::data::{Action, Counts, Database, Outage, Setup, Step, Target, Then, generate, run};

/// Runs actions in a swarm without `skep protect`, whose database is a stack.
fn outcome(database: Database, steps: &[(Action, Then)]) -> Counts {
    let steps: Vec<Step> = (0..).zip(steps).map(|(number, &(action, then))| Step { number, action, then }).collect();
    let outcome = run(2, Setup { managers: 3, hosts: 4, database }, &steps);
    assert_eq!(outcome.violation.map(|violation| violation.to_string()), None);
    outcome.counts
}

#[test]
fn generated_actions_lose_no_rows() {
    let mut outcomes = Vec::new();
    for seed in 1..=60 {
        let (setup, steps) = generate(seed);
        let outcome = run(seed, setup, &steps);
        if let Some(violation) = &outcome.violation {
            panic!("{violation}\nreduce it with: cargo xtask sim --sequences 1 --seed {seed}");
        }
        outcomes.push(outcome.counts);
    }
    // Without these, the sequences would prove nothing.
    assert!(outcomes.iter().all(|counts| counts.rows > 0));
    assert!(outcomes.iter().any(|counts| counts.moves > 0) && outcomes.iter().any(|counts| counts.failovers > 0));
    assert!(outcomes.iter().any(|counts| counts.backups > 0) && outcomes.iter().any(|counts| counts.remedies > 0));
}

/// A move to a node with an old copy of a removed volume, and the standby of a namesake, have left tasks without advice.
#[test]
fn move_and_namesake_leave_no_task_without_advice() {
    for seed in [1281, 1991] {
        let (setup, mut steps) = generate(seed);
        steps.retain(|step| step.number < 10);
        assert_eq!(run(seed, setup, &steps).violation.map(|violation| violation.to_string()), None, "seed {seed}");
    }
}

#[test]
fn move_ends_although_its_target_has_lost_another_volume_of_the_task() {
    let steps = [
        (Action::Drain(Target::Holder), Then::Wait),
        (Action::RunJob, Then::Wait),
        (Action::Pin(Target::Standby), Then::Wait),
        (Action::SwitchBackups, Then::Wait),
        (Action::Pause(Target::Standby), Then::Insist),
        (Action::ScaleDown, Then::Hurry(3496)),
        (Action::Lose(Target::Holder, Outage::LoseVolumes, 20), Then::Wait),
    ];
    let steps: Vec<Step> = steps
        .into_iter()
        .zip([2, 5, 9, 13, 16, 17, 18])
        .map(|((action, then), number)| Step { number, action, then })
        .collect();
    let outcome = run(338, Setup { managers: 1, hosts: 4, database: Database::OfEarlierRelease }, &steps);
    assert_eq!(outcome.violation.map(|violation| violation.to_string()), None);
}

/// Long enough for a broken promise to count.
const IDLE: [(Action, Then); 3] = [(Action::Idle, Then::Wait); 3];

#[test]
fn removed_service_keeps_its_standby() {
    outcome(Database::WithStandby, &[&IDLE[..], &[(Action::Remove, Then::Wait)], &IDLE].concat());
}

#[test]
fn stopped_service_keeps_its_backups() {
    outcome(Database::BackedUp, &[&IDLE[..], &[(Action::ScaleDown, Then::Wait)], &IDLE].concat());
}

#[test]
fn copy_on_a_slow_disk_is_reported_as_late() {
    let slow = (Action::Lose(Target::Standby, Outage::SlowDisk, 200), Then::Wait);
    outcome(Database::WithStandby, &[&IDLE[..], &[slow], &IDLE, &IDLE].concat());
}

#[test]
fn late_copy_of_a_drained_holder_is_reported() {
    let slow = Action::Lose(Target::Standby, Outage::SlowDisk, 200);
    let steps = [Action::ScaleDown, slow, Action::Drain(Target::Holder)].map(|action| (action, Then::Wait));
    outcome(Database::WithStandby, &[&IDLE[..], &steps, &IDLE, &IDLE].concat());
}

#[test]
fn advice_helps_if_a_move_loses_its_target_at_the_switch() {
    for outage in [Outage::PowerLoss, Outage::Cut, Outage::FailDisk, Outage::LoseVolumes] {
        let seconds = if outage == Outage::LoseVolumes { 4 } else { 600 };
        let counts = outcome(Database::WithStandby, &[(Action::MoveAndLose(Target::Standby, outage, seconds), Then::Insist)]);
        assert!(counts.remedies > 0, "{outage:?}");
    }
}

/// The task has continued on a third node, and the target was paused while it was down.
#[test]
fn move_does_not_wait_for_a_task_that_cannot_start_on_its_target() {
    for (seed, numbers) in [(826, &[4, 20, 30][..]), (916, &[32, 1])] {
        let (setup, mut steps) = generate(seed);
        steps.retain(|step| numbers.contains(&step.number));
        assert_eq!(run(seed, setup, &steps).violation.map(|violation| violation.to_string()), None, "seed {seed}");
    }
}

#[test]
fn restore_of_a_stack_ends_without_its_holder() {
    let loss = Action::Lose(Target::Holder, Outage::PowerLoss, 600);
    let steps = [(Action::RestoreStack, Then::Hurry(0)), (loss, Then::Insist)];
    let counts = outcome(Database::BackedUp, &[&IDLE[..], &steps].concat());
    assert_eq!((counts.restores, counts.remedies), (1, 0));
    // The database writes four rows a second, so it has run for most of the outage.
    assert!(counts.rows > 4 * 600, "{counts:?}");
}

#[test]
fn restore_outlasts_the_service_with_the_backups() {
    let slow = Action::Lose(Target::Holder, Outage::SlowDisk, 20);
    let steps = [slow, Action::Restore, Action::Remove].map(|action| (action, Then::Hurry(0)));
    assert_eq!(outcome(Database::BackedUp, &[&IDLE[..], &steps, &IDLE].concat()).restores, 1);
}
