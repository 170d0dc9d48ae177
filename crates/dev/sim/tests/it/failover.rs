//! Measures how long the loss of a host affects an idle swarm.

use std::time::Duration;

/// The limit for 99 % of all writes. An election alone takes up to 1.2 s.
const LIMIT: Duration = Duration::from_millis(1500);

#[test]
fn write_through_other_manager_succeeds_soon_after_leader_loss() {
    let mut times: Vec<Duration> =
        (0..12).map(|seed| skep_sim::write_after_leader_loss(seed).unwrap_or_else(|e| panic!("seed {seed}: {e}"))).collect();
    times.sort_unstable();
    assert!(times.last().is_some_and(|longest| *longest <= LIMIT), "{times:?}");
}

#[test]
fn write_whose_answer_is_lost_is_not_reported_as_a_conflict() {
    let errors: Vec<String> =
        (0..20).filter_map(|ms| skep_sim::write_before_leader_loss(0, Duration::from_millis(ms)).err()).collect();
    assert!(!errors.is_empty(), "no answer was lost");
    assert!(errors.iter().all(|error| error.contains("the request may have been executed")), "{errors:#?}");
}

#[test]
fn leader_does_not_take_its_own_pause_for_silence() {
    for seconds in [4, 20] {
        assert_eq!(skep_sim::pause_of_all_hosts(0, Duration::from_secs(seconds)), Ok(()), "{seconds} s");
    }
}

#[test]
fn short_stall_of_the_last_follower_fails_no_call() {
    for seed in 0..6 {
        assert_eq!(skep_sim::write_during_stall(seed, "new", Duration::from_millis(1500)), Ok(()), "seed {seed}");
        let refused = skep_sim::write_during_stall(seed, "ingress", Duration::from_millis(1500));
        assert!(refused.as_ref().is_err_and(|text| text.contains("ingress")), "seed {seed}: {refused:?}");
        let lost = skep_sim::write_during_stall(seed, "new", Duration::from_secs(4));
        assert!(lost.as_ref().is_err_and(|text| text.contains("(1 of 3 managers reachable)")), "seed {seed}: {lost:?}");
    }
}

#[test]
fn host_without_power_is_down_within_three_seconds() {
    let mut times: Vec<Duration> =
        (0..12).map(|seed| skep_sim::down_after_power_loss(seed).unwrap_or_else(|e| panic!("seed {seed}: {e}"))).collect();
    times.sort_unstable();
    assert!(times.last().is_some_and(|longest| *longest <= Duration::from_millis(3100)), "{times:?}");
}

#[test]
fn no_manager_takes_unread_heartbeats_for_silence() {
    for manager in 0..3 {
        let took = skep_sim::down_after_unread_heartbeats(0, manager).unwrap_or_else(|e| panic!("manager {manager}: {e}"));
        assert!(took <= Duration::from_millis(3100), "manager {manager}: {took:?}");
    }
}

#[test]
fn large_swarm_with_observers_loses_only_hosts_without_power() {
    for seed in 0..2 {
        let slow = skep_sim::large_swarm_with_observers(seed).unwrap_or_else(|e| panic!("seed {seed}: {e}"));
        assert!((5000..=6200).contains(&slow.as_millis()), "seed {seed}: {slow:?}");
    }
}
