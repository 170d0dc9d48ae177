//! Nodes with slow and full disks.

#[test]
fn routes_arrive_and_lag_is_reported_despite_bad_disks() {
    for seed in 1..=3 {
        assert_eq!(skep_sim::deploy_with_bad_disks(seed), Ok(()), "seed {seed}");
    }
}
