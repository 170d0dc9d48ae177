//! `skep-sim`: simulates a range of seeds, or repeats a single one. Prints each violation with its seed and the
//! smallest schedule that was found. The exit code is never 0 after a violation.

use std::process::ExitCode;
use std::time::Instant;

use skep_sim::{Size, Violation, data, run, schedule, shrink, swarm_with_lying_worker};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::FormatTime;

/// One in this many seeds is also simulated with a lying worker.
const LIAR_EVERY: u64 = 16;

struct Options {
    seed: u64,
    seeds: Option<u64>,
    hours: f64,
    /// Seconds of real time after which no further seed is started.
    within: f64,
    size: Size,
    shrink: usize,
    verbose: bool,
    keep_going: bool,
    /// Number of sequences of actions around a database, instead of schedules for a large swarm.
    sequences: Option<u64>,
    /// Number of swarms with a lying worker, instead of schedules.
    liars: Option<u64>,
    /// Indexes of the events to keep; empty to keep all.
    only: Vec<usize>,
}

/// Prefixes log lines with the simulated time in seconds.
struct SimulatedTime;

impl FormatTime for SimulatedTime {
    fn format_time(&self, w: &mut Writer<'_>) -> std::fmt::Result {
        thread_local!(static START: tokio::time::Instant = tokio::time::Instant::now());
        write!(w, "{:10.3}", START.with(tokio::time::Instant::elapsed).as_secs_f64())
    }
}

fn options() -> Result<Options, String> {
    let mut o = Options {
        seed: 1,
        seeds: None,
        hours: 0.1,
        within: f64::INFINITY,
        size: Size::default(),
        shrink: 60,
        verbose: false,
        keep_going: false,
        sequences: None,
        liars: None,
        only: Vec::new(),
    };
    let mut args = std::env::args().skip(1);
    while let Some(a) = args.next() {
        let mut value = || args.next().ok_or_else(|| format!("{a} needs a value"));
        let bad = |e: &dyn std::fmt::Display| format!("{a}: {e}");
        match a.as_str() {
            "--seed" => o.seed = value()?.parse().map_err(|e| bad(&e))?,
            "--seeds" => o.seeds = Some(value()?.parse().map_err(|e| bad(&e))?),
            "--sequences" => o.sequences = Some(value()?.parse().map_err(|e| bad(&e))?),
            "--liars" => o.liars = Some(value()?.parse().map_err(|e| bad(&e))?),
            "--hours" => o.hours = value()?.parse().map_err(|e| bad(&e))?,
            "--within" => o.within = value()?.parse().map_err(|e| bad(&e))?,
            "--managers" => o.size.managers = value()?.parse().map_err(|e| bad(&e))?,
            "--hosts" => o.size.hosts = value()?.parse().map_err(|e| bad(&e))?,
            "--seconds" => o.size.seconds = value()?.parse().map_err(|e| bad(&e))?,
            "--spread" => o.size.spread = value()?.parse().map_err(|e| bad(&e))?,
            "--only-load" => o.size.only_load = true,
            "--shrink" => o.shrink = value()?.parse().map_err(|e| bad(&e))?,
            "--only" => {
                let list = value()?;
                o.only = list.split(',').map(|n| n.parse().map_err(|e| bad(&e))).collect::<Result<_, _>>()?;
            }
            "--keep-going" => o.keep_going = true,
            "--verbose" => o.verbose = true,
            _ => return Err(format!("unknown option {a}")),
        }
    }
    if o.size.spread == 0 {
        return Err("--spread must be at least 1".into());
    }
    if o.size.managers == 0 || o.size.hosts < o.size.managers || o.size.hosts > 250 {
        return Err("there must be 1 to 250 hosts, and among them at least one manager".into());
    }
    Ok(o)
}

/// Simulates sequences of actions around a database.
fn sequences(o: &Options, count: u64) -> ExitCode {
    let begin = Instant::now();
    let (mut outcomes, mut failed) = (Vec::new(), 0);
    for seed in (o.seed..).take_while(|seed| seed - o.seed < count && begin.elapsed().as_secs_f64() < o.within) {
        let (setup, mut steps) = data::generate(seed);
        steps.retain(|step| o.only.is_empty() || o.only.contains(&step.number));
        let outcome = data::run(seed, setup, &steps);
        steps.truncate(outcome.steps);
        outcomes.push(outcome.clone());
        let Some(mut violation) = outcome.violation else { continue };
        failed += 1;
        if o.shrink > 0 {
            (steps, violation) = data::reduce(seed, setup, steps, violation);
        }
        println!("seed {seed}: {violation}");
        if o.shrink > 0 {
            println!("  {setup:?}");
            steps.iter().for_each(|step| println!("  {:>2}  {:?}, {:?}", step.number, step.action, step.then));
            let only: Vec<String> = steps.iter().map(|step| step.number.to_string()).collect();
            println!("  repeat with: cargo xtask sim --sequences 1 --seed {seed} --only {}", only.join(","));
        }
        if !o.keep_going {
            break;
        }
    }
    let sum = |of: fn(&data::Outcome) -> u64| outcomes.iter().map(of).sum::<u64>();
    println!(
        "{failed} of {} sequences broke an invariant; {:.1} hours simulated in {:.0} s: {} rows, {} moves, {} failovers with a loss, \
         {} accepted losses, {} backups, {} restores, {} commands from advice",
        outcomes.len(),
        sum(|outcome| outcome.seconds) as f64 / 3600.0,
        begin.elapsed().as_secs_f64(),
        sum(|outcome| outcome.counts.rows),
        sum(|outcome| outcome.counts.moves),
        sum(|outcome| outcome.counts.failovers),
        sum(|outcome| outcome.counts.accepted),
        sum(|outcome| outcome.counts.backups),
        sum(|outcome| outcome.counts.restores),
        sum(|outcome| outcome.counts.remedies),
    );
    if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Simulates a swarm with a lying worker. Returns the number of lies, or prints the violation.
fn liar(seed: u64) -> Option<u64> {
    let print =
        |violation: &Violation| println!("seed {seed}: {violation}\nrepeat with: cargo xtask sim --liars 1 --seed {seed}");
    swarm_with_lying_worker(seed).inspect_err(print).ok()
}

/// Simulates swarms with a lying worker.
fn liars(o: &Options, count: u64) -> ExitCode {
    let (begin, mut runs, mut failed, mut lies) = (Instant::now(), 0, 0, 0);
    while runs < count && begin.elapsed().as_secs_f64() < o.within && (failed == 0 || o.keep_going) {
        match liar(o.seed + runs) {
            Some(count) => lies += count,
            None => failed += 1,
        }
        runs += 1;
    }
    println!("{failed} of {runs} lying workers broke an invariant; {lies} lies in {:.0} s", begin.elapsed().as_secs_f64());
    if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn main() -> ExitCode {
    let o = match options() {
        Ok(o) => o,
        Err(e) => {
            eprintln!("skep-sim: {e}");
            return ExitCode::from(2);
        }
    };
    if o.verbose {
        let filter = tracing_subscriber::EnvFilter::from_default_env();
        tracing_subscriber::fmt().with_env_filter(filter).with_timer(SimulatedTime).init();
    }
    if let Some(count) = o.sequences {
        return sequences(&o, count);
    }
    if let Some(count) = o.liars {
        return liars(&o, count);
    }
    let begin = Instant::now();
    let (mut simulated, mut transactions, mut runs, mut failed) = (0, 0, 0, 0);
    let planned = (o.hours * 3600.0) as u64;
    while o.seeds.map_or(simulated < planned, |n| runs < n) && begin.elapsed().as_secs_f64() < o.within {
        let seed = o.seed + runs;
        if o.seeds.is_none() && runs % LIAR_EVERY == LIAR_EVERY - 1 && liar(seed).is_none() {
            return ExitCode::FAILURE;
        }
        let mut events = schedule::generate(seed, o.size);
        if !o.only.is_empty() {
            events = o.only.iter().filter_map(|i| events.get(*i).cloned()).collect();
        }
        let report = run(seed, o.size, &events);
        runs += 1;
        simulated += report.seconds;
        transactions += report.transactions;
        if o.seeds.is_some() {
            println!("seed {seed}: {} s, {} transactions, trace {:016x}", report.seconds, report.transactions, report.trace);
        }
        if let Some(v) = report.violation {
            println!("seed {seed}: {v}");
            if o.shrink > 0 && !o.keep_going {
                let all = schedule::generate(seed, o.size);
                let (events, v) = shrink(seed, o.size, events, v, o.shrink);
                println!("reduced to {} events: {v}", events.len());
                events.iter().for_each(|(at, e)| println!("  {at:>8} ms  {e:?}"));
                let only: Vec<String> =
                    events.iter().filter_map(|e| Some(all.iter().position(|a| a == e)?.to_string())).collect();
                println!("--only {}", only.join(","));
            }
            if o.keep_going {
                failed += 1;
                continue;
            }
            let Size { managers, hosts, seconds, spread, only_load } = o.size;
            let load = if only_load { " --only-load" } else { "" };
            println!(
                "repeat with: skep-sim --seed {seed} --seeds 1 --managers {managers} --hosts {hosts} --seconds {seconds} --spread {spread}{load}"
            );
            return ExitCode::FAILURE;
        }
    }
    if failed > 0 {
        println!("{failed} of {runs} simulations broke an invariant");
        return ExitCode::FAILURE;
    }
    let real = begin.elapsed().as_secs_f64();
    println!(
        "{runs} simulations, {:.1} hours simulated in {real:.0} s ({:.0} s a second), {transactions} transactions, no invariant was broken",
        simulated as f64 / 3600.0,
        simulated as f64 / real.max(0.001)
    );
    ExitCode::SUCCESS
}
