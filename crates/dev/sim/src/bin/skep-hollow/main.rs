//! `skep-hollow`: measures a large swarm of real managers and agents whose containers are simulated.
//!
//! Unlike the simulator, it uses the real clock, disk and threads. Managers talk to each other over TLS.

#![forbid(unsafe_code)]

mod changes;
mod commands;
mod guests;
mod ingress;
mod managers;
mod node;
mod options;
mod parts;
mod report;
mod swarm;
mod turns;
mod usage;
mod workload;

use std::process::ExitCode;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use self::options::{Options, Part};
use self::report::Report;
use self::swarm::Swarm;

/// Every error ends the benchmark.
type Result<T = (), E = Box<dyn std::error::Error + Send + Sync>> = std::result::Result<T, E>;

fn main() -> ExitCode {
    tracing_subscriber::fmt()
        .with_env_filter(tracing_subscriber::EnvFilter::from_default_env())
        .with_writer(std::io::stderr)
        .init();
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("bench hollow: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> Result {
    let options = Options::parse(std::env::args().skip(1))?;
    // Sessions over TLS need two descriptors each.
    let limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit })?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    if options.is_leader_process {
        runtime.block_on(managers::lead(options.listen))
    } else {
        runtime.block_on(measure(&options))
    }
}

async fn measure(options: &Options) -> Result {
    let mut swarm = Swarm::start(options).await?;
    if options.guests > 0 {
        guests::admit(&swarm, options.guests).await?;
    }
    let report = &mut Report::new(options.is_check);
    parts::joins(&mut swarm, options.nodes, report).await?;
    for part in &options.parts {
        match part {
            Part::Idle => parts::idle(&swarm, report).await?,
            Part::Changes => changes::run(&mut swarm, report).await?,
            Part::Services => workload::services(&swarm, report).await?,
            Part::Tasks => workload::tasks(&swarm, options.tasks, report).await?,
            Part::Ingress => ingress::replace(&swarm, report).await?,
            Part::Commands => commands::run(&swarm, options).await?,
            Part::Failure => parts::failure(&mut swarm, report).await?,
        }
    }
    if options.guests > 0 {
        guests::update(&swarm, report).await?;
    }
    parts::summary(&swarm, report)?;
    report.finish()
}
