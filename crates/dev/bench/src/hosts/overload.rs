//! `overload RUNS LOOPS SERVICES SECONDS`: the part of `cargo xtask bench overload` that needs a real swarm.

use std::process::ExitCode;
use std::time::Duration;

use skep_e2e::overload::measure;

pub(super) fn main(words: &[&str]) -> ExitCode {
    let numbers: Vec<usize> = words.iter().filter_map(|word| word.parse().ok()).collect();
    let [runs, loops, services, seconds] = numbers[..] else {
        eprintln!("overload: expected RUNS LOOPS SERVICES SECONDS");
        return ExitCode::FAILURE;
    };
    println!(
        "| Run | Longest gap between heartbeats | Hosts declared down | All {services} tasks run after | Stopped replicas of the existing service |"
    );
    println!("|---|---|---|---|---|");
    let mut deaths = 0;
    for run in 1..=runs {
        let outcome = measure(services, loops, Duration::from_secs(seconds as u64));
        let run_after =
            outcome.all_running.map_or(format!("not within {seconds} s"), |time| format!("{:.1} s", time.as_secs_f64()));
        let gap = outcome.longest_gap.as_secs_f64();
        let down = outcome.down;
        let stopped = outcome.stopped;
        println!("| {run} | {gap:.2} s | {down} | {run_after} | {stopped} |");
        deaths += down;
    }
    ExitCode::from(u8::from(deaths > 0))
}
