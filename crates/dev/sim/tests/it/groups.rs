//! Groups and containers of the swarm socket under faults.

#[test]
fn members_stay_with_their_main_task_and_containers_run_once() {
    for seed in 1..=12 {
        assert_eq!(skep_sim::groups_and_containers_under_faults(seed), Ok(()), "seed {seed}");
    }
}
