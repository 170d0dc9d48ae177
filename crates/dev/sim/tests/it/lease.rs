//! A primary and its standby never write at the same time.

use skep_sim::standby_under_faults;

#[test]
fn lease_permits_one_writer_during_a_thousand_hours() {
    let outcome = standby_under_faults(0..2000).unwrap_or_else(|e| panic!("{e}"));
    println!("{outcome:?}");
    assert_eq!(outcome.time.as_secs(), 1000 * 3600);
    assert!(
        outcome.failovers > 2000 && outcome.lossless > 500 && outcome.synchronous > 500,
        "the faults are too mild: {outcome:?}"
    );
}
