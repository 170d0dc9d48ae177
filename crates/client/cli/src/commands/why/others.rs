//! `why` for a stack, a node or a host name: its own state, and that of its services.

use std::collections::BTreeSet;

use serde_json::Value;
use skep_own_api::deploy::DeployState;

use super::{MAX_SERVICES, NODES, SERVICES, TROUBLED_TASKS, cut, explain_service, list, text};
use crate::app::{App, Failure};
use crate::client::{Client, query};
use crate::commands::stack::managed::{DeployAnswer, ManagedDeploy};
use crate::commands::stack::plan::NAMESPACE;
use crate::options::filter;
use crate::output::human::ago_text;
use crate::output::print;
use crate::output::time::now;

/// Explains an object that is neither a service nor a task.
pub(super) async fn explain(app: &App, client: &Client, name: &str) -> Result<(), Failure> {
    let mut services = list(client, SERVICES).await?;
    let nodes = list(client, NODES).await?;
    let is_in_stack = |service: &Value| service["Spec"]["Labels"][NAMESPACE] == name;
    if services.iter().any(is_in_stack) {
        services.retain(is_in_stack);
        print_deploy(app, name).await?;
    } else if let Some(node) = nodes.iter().find(|node| node["ID"] == name || node["Description"]["Hostname"] == name) {
        let status = &node["Status"];
        let tasks = list(client, &query("/tasks", &[("filters", &filter("node", &[text(&node["ID"])]))])).await?;
        let facts =
            [&status["State"], &node["Spec"]["Availability"], &node["ManagerStatus"]["Reachability"], &status["Message"]];
        let facts: Vec<&str> = facts.into_iter().map(text).filter(|fact| !fact.is_empty()).collect();
        print(&format!("Node {name}: {}.\n", facts.join(", ")))?;
        let own: BTreeSet<&str> = tasks.iter().map(|task| text(&task["ServiceID"])).collect();
        services.retain(|service| own.contains(text(&service["ID"])));
    } else {
        let owners = crate::commands::entry::services_of_host(app, name).await?;
        services.retain(|service| owners.iter().any(|owner| service["Spec"]["Name"] == *owner));
        if services.is_empty() {
            if let Some(line) = lost_container(client, name, &nodes).await? {
                return print(&line);
            }
            return Err(Failure::new(format!(
                "no such task or service: {name}. No stack, node or host name has this name either"
            )));
        }
    }
    services.sort_by(|a, b| text(&a["Spec"]["Name"]).cmp(text(&b["Spec"]["Name"])));
    let count = services.len();
    if count > MAX_SERVICES {
        services = skep_explain::troubled(services, &list(client, TROUBLED_TASKS).await?, &nodes, now());
        print(&format!("{} of its {count} services have no problems.\n", count - services.len()))?;
    }
    let further = cut(&mut services);
    for service in &services {
        explain_service(app, client, service, &nodes).await?;
    }
    print(&further)
}

/// Explains a container of the swarm socket that was on a lost node. Its task stays until the node returns, or for a day.
async fn lost_container(client: &Client, name: &str, nodes: &[Value]) -> Result<Option<String>, Failure> {
    let named = filter("name", &[&format!("{}.", skep_types::swarm_host::job_name(name))]);
    let tasks = list(client, &query("/tasks", &[("all", "1"), ("only", "removed"), ("filters", &named)])).await?;
    let had_it = |node: &&Value| node["Status"]["State"] == "down" && tasks.iter().any(|task| task["NodeID"] == node["ID"]);
    let node = nodes.iter().find(had_it).map(|node| text(&node["Description"]["Hostname"]));
    Ok(node.map(|node| {
        format!("Container {name} was lost with node {node}, which is down. It is not restarted: create it again.\n")
    }))
}

async fn print_deploy(app: &App, stack: &str) -> Result<(), Failure> {
    let DeployAnswer::Found(deploy) = ManagedDeploy::of(app, stack).await?.latest().await? else { return Ok(()) };
    let state = match deploy.state {
        DeployState::Running => "is in progress",
        DeployState::Succeeded => "has made all its changes",
        DeployState::Reverting => "is being taken back",
        DeployState::Failed => "has failed",
    };
    let details: String = skep_explain::deploy::summary(&deploy).iter().map(|line| format!("  {line}\n")).collect();
    print(&format!(
        "The latest deploy of {stack} began {}, and {state}.\n{details}",
        ago_text(&deploy.started_at).to_lowercase()
    ))
}
