//! Real hosts among the hollow nodes. The parent process (`guests` of `skep-e2e`) owns them, and sends requests to their service.
//!
//! It follows the lines of the output that begin with `guests:`.

use skep_types::object::UpdateState;
use skep_types::spec::{UpdateConfig, UpdateOrder};

use crate::Result;
use crate::node::LABEL;
use crate::report::Report;
use crate::swarm::Swarm;

const SERVICE: &str = "real";
const PORT: u16 = 8080;

/// Lets the hosts join, and starts a published service with a task on each.
pub(crate) async fn admit(swarm: &Swarm, count: usize) -> Result {
    let mut spec = swarm.spec(SERVICE, count, Some(PORT));
    spec.task.placement.constraints = vec![format!("engine.labels.{LABEL}!=true")];
    spec.update = Some(UpdateConfig { order: UpdateOrder::StartFirst, ..UpdateConfig::default() });
    let cluster = swarm.store().cluster().cloned().ok_or("the swarm was not created")?;
    println!("guests: join {} {} {}", spec.task.container.image, cluster.worker_token, swarm.managers[0].addr);
    swarm.wait("real hosts", |store| count.abs_diff(store.node_counts().0)).await?;
    swarm.wait_for_tasks(&[swarm.create(spec).await?], count).await?;
    ask(&format!("request {PORT}")).await
}

/// Sends an order to the parent, and waits until it is carried out.
pub(crate) async fn ask(order: &str) -> Result {
    println!("guests: {order}");
    tokio::task::spawn_blocking(|| std::io::stdin().lines().next()).await?.ok_or("the parent process has ended")??;
    Ok(())
}

/// Replaces all tasks of the hosts.
pub(crate) async fn update(swarm: &Swarm, report: &Report) -> Result {
    let began = swarm.usage()?;
    swarm.update(SERVICE, |spec| spec.task.force_update += 1).await?;
    swarm
        .wait("the update on the real hosts", |store| {
            let update = store.service_by_name(SERVICE).and_then(|service| service.update_status.as_ref());
            usize::from(update.is_none_or(|update| update.state != UpdateState::Completed))
        })
        .await?;
    report.row("rolling update on the real hosts", swarm.usage()?.since(began));
    Ok(())
}
