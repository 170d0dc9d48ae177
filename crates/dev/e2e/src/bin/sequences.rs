//! Runs generated sequences of actions on real hosts, several at a time. `cargo xtask sequences` builds and starts it.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use skep_e2e::released;
use skep_e2e::sequences::{self, Action, Report};
use skep_types::sync::lock;

const USAGE: &str = "usage: sequences [--seed FIRST] [--count N] [--length N] [--parallel N] [--actions NAME:VARIANT,...]";

struct Options {
    seed: u64,
    count: u64,
    length: usize,
    parallel: usize,
    /// Actions to run instead of the generated ones.
    actions: Option<Vec<Action>>,
}

fn options() -> Result<Options, String> {
    let mut options = Options { seed: 1, count: 1, length: 30, parallel: 8, actions: None };
    let mut words = std::env::args().skip(1);
    while let Some(name) = words.next() {
        let value = words.next().ok_or(USAGE)?;
        let invalid = |e| format!("invalid {name} {value:?}: {e}");
        match name.as_str() {
            "--seed" => options.seed = value.parse().map_err(invalid)?,
            "--count" => options.count = value.parse().map_err(invalid)?,
            "--length" => options.length = value.parse().map_err(invalid)?,
            "--parallel" => options.parallel = value.parse::<std::num::NonZeroUsize>().map_err(invalid)?.get(),
            "--actions" => options.actions = Some(value.split(',').map(str::parse).collect::<Result<_, _>>()?),
            _ => return Err(USAGE.to_owned()),
        }
    }
    skep_e2e::missing().map_or(Ok(options), |why| Err(why.to_owned()))
}

/// Prints the result of a sequence, and saves its transcript. After a finding, it also saves the logs of the daemons.
fn show(seed: u64, report: &Report, began: Instant) -> std::io::Result<()> {
    let dir = std::path::Path::new("target/sequences");
    let transcript = dir.join(format!("{seed}.txt"));
    let summary = format!("seed {seed}: {} actions in {} s", report.actions.len(), began.elapsed().as_secs());
    match &report.finding {
        None => println!("{summary}"),
        Some(finding) => {
            let actions = report.actions.iter().map(Action::to_string).collect::<Vec<_>>().join(",");
            println!(
                "{summary}: FINDING: {finding}\n  repeat: --seed {seed} --actions {actions}\n  see {}",
                transcript.display()
            );
        }
    }
    std::fs::create_dir_all(dir)?;
    std::fs::write(transcript, &report.transcript)?;
    let mut logs = report.logs.iter().filter(|_| report.finding.is_some());
    logs.try_for_each(|(host, log)| std::fs::write(dir.join(format!("{seed}-{host}.log")), log))
}

fn main() -> ExitCode {
    let options = match options() {
        Ok(options) => options,
        Err(error) => {
            eprintln!("sequences: {error}");
            return ExitCode::FAILURE;
        }
    };
    let previous = released::previous();
    if previous.is_none() {
        eprintln!("sequences: upgrades are left out, because SKEP_PREVIOUS is not set");
    }
    let began = Instant::now();
    let next = AtomicU64::new(0);
    let reports = Mutex::new(Vec::new());
    let work = || {
        while let Some(number) = Some(next.fetch_add(1, Ordering::Relaxed)).filter(|number| *number < options.count) {
            let (seed, began) = (options.seed.wrapping_add(number), Instant::now());
            let actions = options.actions.clone().unwrap_or_else(|| Action::generate(seed, options.length));
            let report = sequences::run(seed, &actions, previous.as_deref());
            if let Err(error) = show(seed, &report, began) {
                eprintln!("sequences: save the transcript of seed {seed}: {error}");
            }
            lock(&reports).push(report);
        }
    };
    std::thread::scope(|scope| (0..options.parallel).for_each(|_| drop(scope.spawn(work))));
    let reports = reports.into_inner().unwrap_or_else(std::sync::PoisonError::into_inner);
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for (what, count) in reports.iter().flat_map(|report| &report.counts) {
        *counts.entry(what).or_default() += count;
    }
    counts.iter().for_each(|(what, count)| println!("{count:6} {what}"));
    let findings = reports.iter().filter(|report| report.finding.is_some()).count();
    println!("{findings} of {} sequences have a finding, in {} s", reports.len(), began.elapsed().as_secs());
    if findings == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
