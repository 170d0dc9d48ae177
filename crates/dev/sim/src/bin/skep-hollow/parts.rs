//! Measures the nodes themselves: their joins, their cost at rest, and their sessions when a manager fails.

use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use skep_types::object::NodeState;
use skep_types::sync::lock;

use crate::Result;
use crate::report::Report;
use crate::swarm::Swarm;
use crate::usage::peak_memory;

/// Duration of the measurement at rest. It contains a scan of the planner, and several heartbeats at their longest period.
const IDLE: Duration = Duration::from_secs(20);

/// Adds all nodes, and compares the last fifth with the first one.
pub(crate) async fn joins(swarm: &mut Swarm, nodes: usize, report: &mut Report) -> Result {
    let (began, applied) = (swarm.usage()?, swarm.store().applied());
    let mut costs = Vec::new();
    for count in [nodes / 5, nodes - nodes / 5 * 2, nodes / 5] {
        let before = swarm.usage()?;
        swarm.join(count).await?;
        costs.push(swarm.usage()?.since(before).leader / u32::try_from(count)?);
    }
    report.row(&format!("{nodes} nodes joined"), swarm.usage()?.since(began));
    report
        .row("processor time of the leader for a join: first fifth; last fifth", format!("{:.0?}; {:.0?}", costs[0], costs[2]));
    // A cost in proportion to the number of nodes gives 900.
    report.limited("the last fifth in percent of the first", (100.0 * costs[2].div_duration_f64(costs[0])) as u64, 400);
    report.limited("log entries for the joins", swarm.store().applied() - applied, 5 * nodes as u64);
    swarm.renew_sessions().await
}

/// Measures a swarm in which nothing changes.
pub(crate) async fn idle(swarm: &Swarm, report: &Report) -> Result {
    let began = swarm.usage()?;
    tokio::time::sleep(IDLE).await;
    let used = swarm.usage()?.since(began);
    let [leader, followers, agents] =
        [used.leader, used.followers, used.agents].map(|time| time.div_duration_f64(used.elapsed));
    report.row("cores at rest", format!("leader {leader:.3}, other managers {followers:.3}, agents {agents:.3}"));
    let sessions: Vec<_> = swarm.managers.iter().map(|local| local.manager.sessions()).collect();
    report.row("sessions of each manager in this process", format!("{sessions:?}"));
    Ok(())
}

/// Kills the leader, and waits until its successor has declared it down. By then, all other nodes have been judged, too.
pub(crate) async fn failure(swarm: &mut Swarm, report: &Report) -> Result {
    let leader = swarm.managers.iter().position(|local| local.manager.is_leading()).ok_or("there is no leader")?;
    let leader = swarm.managers.remove(leader);
    let node = leader.identity.node;
    let sessions = leader.manager.sessions();
    let began = Instant::now();
    lock(&swarm.network.managers).remove(&leader.addr);
    swarm.agents.remove(&node);
    swarm.killed.push(node);
    drop(leader);
    swarm.wait("a new leader", |_| usize::from(!swarm.managers.iter().any(|local| local.manager.is_leading()))).await?;
    let elected = began.elapsed();
    swarm.wait("sessions", |_| swarm.agents.values().filter(|agent| !*agent.connected().borrow()).count()).await?;
    let result = format!("new leader after {elected:.1?}, all agents connected after {:.1?}", began.elapsed());
    report.row(&format!("the leader is killed with {sessions} sessions"), result);
    swarm
        .wait("the old leader to be down", |store| {
            usize::from(store.node(node).is_some_and(|node| node.state != NodeState::Down))
        })
        .await?;
    swarm.settle().await
}

/// Reports the results of the whole run.
pub(crate) fn summary(swarm: &Swarm, report: &mut Report) -> Result {
    report.limited("living nodes declared down", swarm.wrongly_down()? as u64, 0);
    report.row("sessions opened", swarm.network.sessions.load(Relaxed));
    if let Some(leader) = swarm.managers.iter().find(|local| local.manager.is_leading()) {
        if swarm.leader.is_some() {
            return Err("the separate leader was replaced during the run, so its figures are invalid".into());
        }
        let loops = leader.manager.counts().durations.loops;
        let times: Vec<_> =
            loops.iter().map(|(name, steps)| format!("{name} {:.2} s ({})", steps.seconds, steps.total)).collect();
        report.row("loops of the leader (steps)", times.join(", "));
    }
    if let Some(leader) = &swarm.leader {
        report.row("peak memory of the leader", peak_memory(leader.0.id())?);
    }
    report.row("peak memory of this process", peak_memory(std::process::id())?);
    Ok(())
}
