//! Replaces the ingress network, which changes every node twice.

use skep_types::control::ControlRequest;
use skep_types::spec::NetworkSpec;

use crate::Result;
use crate::report::Report;
use crate::swarm::Swarm;

pub(crate) async fn replace(swarm: &Swarm, report: &Report) -> Result {
    let old = swarm.store().ingress().cloned().ok_or("there is no ingress network")?;
    let began = swarm.usage()?;
    swarm.call(ControlRequest::RemoveNetwork { target: old.id.to_string() }).await?;
    swarm.wait("the release of all addresses", |store| store.used_addresses(old.id).count()).await?;
    report.row("ingress network removed", swarm.usage()?.since(began));
    let began = swarm.usage()?;
    swarm.call(ControlRequest::CreateNetwork { spec: NetworkSpec { subnet: Some(old.subnet), ..old.spec.clone() } }).await?;
    swarm.wait("new addresses", |store| store.nodes().filter(|node| node.ingress_addr.is_none()).count()).await?;
    report.row("ingress network created again", swarm.usage()?.since(began));
    swarm.settle().await
}
