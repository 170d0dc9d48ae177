//! The forecast for the loss of a node, against that loss.

fn compare(swarms: u64) {
    let results: Vec<_> = (0..swarms).map(skep_sim::forecast_against_failure).collect();
    let differences: Vec<_> = results.iter().filter_map(|result| result.as_ref().err()).collect();
    assert!(differences.is_empty(), "{differences:#?}");
    assert!(results.iter().flatten().any(|saved| *saved > 0), "no standby has taken over");
}

#[test]
fn forecast_is_what_happens() {
    compare(8);
}

mod long {
    #[test]
    fn forecast_is_what_happens_in_many_swarms() {
        super::compare(500);
    }
}
