//! A worker that lies affects only its own tasks.

#[test]
fn lying_worker_affects_only_its_own_tasks() {
    for seed in 1..=4 {
        let lies = skep_sim::swarm_with_lying_worker(seed).unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
        assert!(lies > 100, "seed {seed}: only {lies} lies");
    }
}
