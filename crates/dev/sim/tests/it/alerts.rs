//! Alerts while the leader changes.

#[test]
fn lasting_problems_cause_one_message_each_while_the_leader_changes() {
    for seed in 1..=6 {
        let result = skep_sim::alerts_with_changing_leaders(seed);
        assert_eq!(result, Ok(()), "seed {seed}");
    }
}
