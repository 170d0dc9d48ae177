//! Prepares the swarm for the commands of a user. The parent process runs and checks them on a real host.

use skep_types::history::STACK_LABEL;
use skep_types::spec::ServiceMode;

use crate::node::LABEL;
use crate::options::Options;
use crate::swarm::Swarm;
use crate::{Result, guests};

/// Replicas of the service `shop_web`.
const REPLICAS: usize = 1000;

pub(crate) async fn run(swarm: &Swarm, options: &Options) -> Result {
    let real = swarm.store().nodes().find(|node| !node.description.engine_labels.contains_key(LABEL)).cloned();
    let real = real.ok_or("there is no real host")?;
    swarm.make_observer(real.id).await?;

    let mut web = swarm.spec("shop_web", REPLICAS, None);
    web.labels.insert(STACK_LABEL.to_owned(), "shop".to_owned());
    let mut everywhere = swarm.spec("everywhere", 0, None);
    everywhere.mode = ServiceMode::Global;
    everywhere.task.resources.reserve_memory = 1 << 30;
    let (active, nodes) = swarm.store().node_counts();
    let services = [swarm.create(web).await?, swarm.create(everywhere).await?];
    swarm.wait_for_tasks(&services, REPLICAS + active - options.guests).await?;
    // It would fit on an empty node.
    let mut huge = swarm.spec("huge", 100, None);
    huge.task.resources.reserve_memory = 8 << 30;
    swarm.create(huge).await?;
    swarm.settle().await?;

    guests::ask(&format!("commands {} {nodes} {REPLICAS}", real.description.hostname)).await?;
    if options.stay > 0 {
        guests::ask(&format!("stay {} {}", real.description.hostname, options.stay)).await?;
    }
    Ok(())
}
