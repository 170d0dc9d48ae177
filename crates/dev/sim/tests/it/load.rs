//! Autoscaling with a steady demand.

#[test]
fn steady_load_needs_a_steady_number_of_tasks() {
    for seed in 1..=3 {
        assert_eq!(skep_sim::numbers_under_steady_load(seed), Ok(()), "seed {seed}");
    }
}
