//! Measures the start of many tasks with the requests of a user meanwhile, and the creation of many services.

use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use futures_util::{StreamExt, TryStreamExt};
use skep_types::control::ControlRequest;

use crate::Result;
use crate::report::Report;
use crate::swarm::Swarm;

/// Replicas of each service.
const REPLICAS: usize = 1000;
/// Services without tasks that are created, and clients that create services at the same time.
const SERVICES: usize = 10_000;
const CLIENTS: usize = 16;
/// Pause of the user between two requests.
const PAUSE: Duration = Duration::from_millis(50);
/// The service that the user reads.
const PROBE: &str = "probe";

pub(crate) async fn services(swarm: &Swarm, report: &Report) -> Result {
    let began = swarm.usage()?;
    let create = |number| swarm.create(swarm.spec(&format!("empty{number}"), 0, None));
    futures_util::stream::iter(0..SERVICES).map(create).buffer_unordered(CLIENTS).try_collect::<Vec<_>>().await?;
    report.row(&format!("{SERVICES} services created by {CLIENTS} clients"), swarm.usage()?.since(began));
    Ok(())
}

pub(crate) async fn tasks(swarm: &Swarm, count: usize, report: &mut Report) -> Result {
    let probe = swarm.create(swarm.spec(PROBE, 1, None)).await?;
    swarm.wait_for_tasks(&[probe], 1).await?;
    let (began, messages) = (swarm.usage()?, swarm.network.messages.load(Relaxed));
    let start = async {
        let create = |first: usize| swarm.create(swarm.spec(&format!("load{first}"), REPLICAS.min(count - first), None));
        let created = futures_util::stream::iter((0..count).step_by(REPLICAS)).map(create).buffer_unordered(CLIENTS);
        swarm.wait_for_tasks(&created.try_collect::<Vec<_>>().await?, count).await
    };
    let (mut reads, mut writes) = (Vec::new(), Vec::new());
    tokio::select! {
        result = start => result?,
        result = send_requests(swarm, &mut reads, &mut writes) => result?,
    }
    report.row(&format!("{count} tasks reported running"), swarm.usage()?.since(began));
    report.row("reads meanwhile", percentiles(reads));
    report.row("writes meanwhile", percentiles(writes));
    // A task needs its assignment, and an acknowledgement for each of at most five states.
    report.limited("messages to agents meanwhile", swarm.network.messages.load(Relaxed) - messages, 7 * count as u64);
    Ok(())
}

/// Records the durations of requests until one fails.
async fn send_requests(swarm: &Swarm, reads: &mut Vec<Duration>, writes: &mut Vec<Duration>) -> Result {
    loop {
        let (service, node) =
            (ControlRequest::GetService { target: PROBE.into() }, ControlRequest::GetNode { target: "hollow1".into() });
        for request in [service, node, ControlRequest::ListServices, ControlRequest::CountTasks] {
            tokio::time::sleep(PAUSE).await;
            let began = Instant::now();
            swarm.call(request).await?;
            reads.push(began.elapsed());
        }
        tokio::time::sleep(PAUSE).await;
        let began = Instant::now();
        swarm.create(swarm.spec(&format!("{PROBE}{}", writes.len()), 0, None)).await?;
        writes.push(began.elapsed());
    }
}

fn percentiles(mut times: Vec<Duration>) -> String {
    times.sort_unstable();
    let Some(max) = times.last() else { return "none".to_owned() };
    let count = times.len();
    format!("{count}: p50 {:.1?}, p99 {:.1?}, max {max:.1?}", times[count / 2], times[count * 99 / 100])
}
