//! Hours of ordinary work and faults on three managers, with a check that nothing grows and no request fails.
//!
//! The clocks of the daemons jump ahead after each cycle, so that periods of a day or a week end. The leader is never disturbed, so its
//! memory shows a trend.

mod growth;
mod sample;
mod visitors;
mod work;

use std::io::{self, Write};
use std::time::{Duration, Instant};

use self::work::Operator;
use crate::testbed::Testbed;

const HOSTS: [&str; 3] = ["manager", "worker1", "worker2"];
/// Min time of a cycle. Its last seconds are quiet, so that idle threads end before they are counted.
const PERIOD: Duration = Duration::from_secs(45);
const QUIET: Duration = Duration::from_secs(5);
/// The jump of the clocks. The packs of backups are deleted after nine days, which is then before the second half of a run of two hours.
const HOURS_PER_CYCLE: usize = 3;

/// Runs cycles for this long, and writes the figures of each as a line of JSON. Returns the findings.
///
/// # Errors
/// Fails if the hosts cannot be set up or measured.
pub fn run(duration: Duration, figures: &mut dyn Write) -> io::Result<Vec<String>> {
    let bed = Testbed::swarm_host(3, 3, |_| Vec::new()).ok_or_else(|| io::Error::other("needs root, docker and busybox"))?;
    let mut operator = Operator::set_up(&bed)?;
    let began = Instant::now();
    let mut samples = Vec::new();
    let mut answered = 0;
    while began.elapsed() < duration {
        let cycle = samples.len() + 1;
        let end = Instant::now() + PERIOD;
        operator.begin(cycle)?;
        let (worked, visits) = visitors::during(&bed, || {
            operator.work()?;
            operator.set_clocks(cycle * HOURS_PER_CYCLE)
        });
        worked?;
        answered += visits.answered;
        if let Some(first) = visits.errors.first() {
            operator.note(&format!("{} requests failed, first {first}", visits.errors.len()));
        }
        std::thread::sleep(end.saturating_duration_since(Instant::now()).max(QUIET));
        let sample = sample::take(&bed)?;
        writeln!(figures, "{}", serde_json::json!(sample))?;
        samples.push(sample);
    }
    let days = samples.len() * HOURS_PER_CYCLE / 24;
    println!("{} cycles, {days} days on the clocks, {answered} requests answered", samples.len());
    Ok([operator.findings, growth::findings(&samples)].concat())
}
