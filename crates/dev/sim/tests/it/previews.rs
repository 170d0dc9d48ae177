//! Deploys and previews of stacks while the leader changes.

#[test]
fn previews_end_in_time_while_leaders_change_and_clocks_jump() {
    for seed in 1..=2 {
        let result = skep_sim::previews_with_changing_leaders(seed);
        assert_eq!(result, Ok(()), "seed {seed}");
    }
}

#[test]
fn deploys_end_with_one_good_version_while_leaders_change() {
    for seed in 1..=12 {
        assert_eq!(skep_sim::deploys_with_changing_leaders(seed), Ok(()), "seed {seed}");
    }
}
