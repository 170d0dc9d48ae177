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
