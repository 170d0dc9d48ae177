//! A database loses no rows in generated sequences of actions and faults. `cargo xtask sim --sequences 2000` runs more of them.

use skep_sim::data::{generate, run};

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
        let (setup, steps) = generate(seed);
        assert_eq!(run(seed, setup, &steps[..10]).violation.map(|violation| violation.to_string()), None, "seed {seed}");
    }
}

#[test]
fn move_ends_although_its_target_has_lost_another_volume_of_the_task() {
    use skep_sim::data::{Action, Database, Outage, Setup, Step, Target, Then};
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
