//! Certificates while the leader changes.

#[test]
fn each_host_name_gets_one_certificate_from_one_order_while_the_leader_changes() {
    for seed in 1..=6 {
        let result = skep_sim::certificates_with_changing_leaders(seed);
        assert_eq!(result, Ok(()), "seed {seed}");
    }
}
