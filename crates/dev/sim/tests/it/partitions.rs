//! Partitions that only the packets of containers notice.

#[test]
fn requests_avoid_partitions_and_only_tasks_of_cut_off_nodes_move() {
    for seed in 1..=8 {
        assert_eq!(skep_sim::service_during_partitions(seed), Ok(()), "seed {seed}");
    }
}
