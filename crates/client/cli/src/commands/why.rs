//! `why`: explains why a service or task is not running, and lists the latest errors, or all problems of the swarm. The explanation is
//! computed here from the API's responses, so the command also works with Docker.

mod hosts;
mod others;

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use serde_json::Value;
use skep_explain::{FULL_DISK, Names, Swarm, needs_all_tasks};
use skep_options::standby::COPIES;
use skep_own_api::volumes::SwarmVolume;

use super::entry;
use crate::app::{App, Failure};
use crate::client::{Client, ClientError, escape, query};
use crate::grammar::{Arity, Command, Matches};
use crate::options::filter;
use crate::output::time::now;
use crate::output::{natural, print};
use crate::progress::tasks_of;

/// Time for a node to answer. Its connection may be the problem.
const NODE_LIMIT: Duration = Duration::from_secs(2);
/// Max nodes to query. One full disk explains most problems of a service.
const MAX_NODES: usize = 10;
/// Max services that are explained at once. Each needs its tasks, and some lines on the screen.
const MAX_SERVICES: usize = 20;
// These parameters spare a large swarm the list of all its tasks. A daemon that ignores them returns that list, which has the same facts.
const NODES: &str = "/nodes?status=1";
const SERVICES: &str = "/services?status=true";
const TROUBLED_TASKS: &str = "/tasks?all=1&only=troubled";
const EXCLUSIVE_TASKS: &str = "/tasks?all=1&only=exclusive";
/// Includes the containers of the swarm socket, whose reservations take room on the nodes.
const ALL_TASKS: &str = "/tasks?all=1";

/// `why`.
pub(super) const WHY: Command = Command::new(
    "why",
    "[SERVICE|TASK|STACK|NODE|HOSTNAME]",
    "Explain why a service or task is not running, or list all current problems",
    Arity::AtMost(1),
    &[],
    |a, m| Box::pin(why(a, m)),
)
.with_examples(&["why", "why web", "why shop.example.com", "why 0w2wz4cpsnbs"]);

async fn list(client: &Client, path: &str) -> Result<Vec<Value>, Failure> {
    Ok(client.call("GET", path, None).await?.as_array_mut().map(std::mem::take).unwrap_or_default())
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn id_and_name(service: &Value) -> (String, String) {
    (text(&service["ID"]).to_owned(), text(&service["Spec"]["Name"]).to_owned())
}

/// Returns the tasks of a service, or none if it has been removed meanwhile.
async fn remaining_tasks(client: &Client, service: &Value) -> Result<Vec<Value>, Failure> {
    match client.call("GET", &query("/tasks", &[("filters", &filter("service", &[text(&service["ID"])]))]), None).await {
        Err(ClientError::Refused { status: 404, .. }) => Ok(Vec::new()),
        answer => Ok(answer?.as_array_mut().map(std::mem::take).unwrap_or_default()),
    }
}

/// Adds the tasks of other services that take room on the nodes.
async fn with_occupants(client: &Client, mut tasks: Vec<Value>, nodes: &[Value]) -> Result<Vec<Value>, Failure> {
    let has_sums = nodes.iter().all(|node| node["Reserved"].is_object());
    let mut others = list(client, if has_sums { EXCLUSIVE_TASKS } else { ALL_TASKS }).await?;
    let known: BTreeSet<&str> = tasks.iter().map(|task| text(&task["ServiceID"])).collect();
    others.retain(|task| !known.contains(text(&task["ServiceID"])));
    tasks.extend(others);
    Ok(tasks)
}

/// Keeps the first services with problems. Returns a line that names the others, if there are any.
fn cut(troubled: &mut Vec<Value>) -> String {
    if troubled.len() <= MAX_SERVICES {
        return String::new();
    }
    let names: Vec<String> = troubled.drain(MAX_SERVICES..).map(|service| id_and_name(&service).1).collect();
    format!("Further services with problems: {}. For details: skep why SERVICE\n", skep_explain::listed(&names))
}

/// The objects that an explanation needs besides the service and its tasks.
struct WhyContext<'a> {
    nodes: &'a [Value],
    tasks: Vec<Value>,
    names: Names,
}

impl<'a> WhyContext<'a> {
    async fn of(client: &Client, service: &Value, tasks: &[Value], nodes: &'a [Value]) -> Result<Self, Failure> {
        // Other tasks matter only if the nodes have no room for a task.
        let (all, services) = match needs_all_tasks(tasks) {
            true => (
                with_occupants(client, remaining_tasks(client, service).await?, nodes).await?,
                list(client, "/services").await?,
            ),
            false => (Vec::new(), Vec::new()),
        };
        let services = services.iter().chain([service]).map(id_and_name);
        let names = Names::new(services, nodes);
        Ok(Self { nodes, tasks: all, names })
    }

    fn swarm(&self) -> Swarm<'_> {
        Swarm { nodes: self.nodes, tasks: &self.tasks }
    }
}

/// Returns the warnings about full disks of the nodes on which tasks should start. These nodes cannot report why the tasks do not start.
async fn full_disks(app: &App, tasks: &[Value]) -> String {
    let is_stuck =
        |task: &&Value| matches!(task["Status"]["State"].as_str(), Some("assigned" | "accepted" | "preparing" | "starting"));
    let nodes: BTreeSet<&str> = tasks.iter().filter(is_stuck).filter_map(|task| task["NodeID"].as_str()).collect();
    let ask = async |node: &&str| {
        let remote = app.at_node(node);
        let info = tokio::time::timeout(NODE_LIMIT, remote.unversioned().call("GET", "/info", None)).await.ok()?.ok()?;
        full_disk(&info)
    };
    let found = join_all(nodes.iter().take(MAX_NODES).map(ask)).await;
    found.into_iter().flatten().map(|warning| warning + "\n").collect()
}

/// Returns the warning of a node about its full disk.
pub fn full_disk(info: &Value) -> Option<String> {
    let mut warnings = info["Warnings"].as_array().into_iter().flatten().filter_map(Value::as_str);
    let warning = warnings.find(|warning| warning.starts_with(FULL_DISK))?;
    Some(format!("{}: {}", info["Name"].as_str().unwrap_or_default(), warning.trim_start_matches("WARNING: ")))
}

/// Returns a line if the only manager has a full disk and no reserve left. It cannot store that in the swarm.
async fn standstill(client: &Client) -> Result<String, Failure> {
    let info = client.call("GET", "/info", None).await?;
    let error = text(&info["Swarm"]["Error"]);
    if error.is_empty() || info["Swarm"]["Managers"] != 1 || full_disk(&info).is_none() {
        return Ok(String::new());
    }
    Ok(format!("The swarm stands still: {error}. Meanwhile, tasks are not replaced, and their states may be outdated.\n"))
}

/// Returns a line if stopped or sleeping services cannot reach their files. Docker has no records of volumes, and the key of a
/// stack may not read them.
async fn without_files(app: &App, services: &[Value], nodes: &[Value]) -> Result<String, Failure> {
    if !services.iter().any(skep_explain::has_no_replicas) {
        return Ok(String::new());
    }
    let volumes: Vec<SwarmVolume> = match app.unversioned().get_as("/skep/v1/swarm-volumes").await {
        Err(ClientError::Refused { status: 403 | 404, .. }) => Vec::new(),
        answer => answer?,
    };
    Ok(skep_explain::without_files(services, &volumes, nodes).map(|line| line + "\n").unwrap_or_default())
}

/// Explains all problems of the swarm.
async fn all(app: &App, client: &Client) -> Result<u8, Failure> {
    let nodes = list(client, NODES).await?;
    let mut services = list(client, SERVICES).await?;
    services.sort_by(|a, b| natural::compare(text(&a["Spec"]["Name"]), text(&b["Spec"]["Name"])));
    let all_clear = skep_explain::all_clear(&services, nodes.len());
    let unprotected = [skep_explain::without_standby(&services, &nodes), skep_explain::protection::without_backups(&services)];
    let unprotected: String = unprotected.into_iter().flatten().map(|line| line + "\n").collect();
    let without_files = without_files(app, &services, &nodes).await?;
    let names = Names::new(services.iter().map(id_and_name), &nodes);
    let troubled = list(client, TROUBLED_TASKS).await?;
    let mut services = skep_explain::troubled(services, &troubled, &nodes, now());
    let further = cut(&mut services);
    let mut tasks = Vec::new();
    for service in &mut services {
        tasks.extend(remaining_tasks(client, service).await?);
        if skep_explain::protection::option(service, COPIES).is_some() {
            // The list lacks the standbys that other services store for it.
            service["Standbys"] = complete(client, service).await["Standbys"].take();
        }
    }
    if needs_all_tasks(&tasks) {
        tasks = with_occupants(client, tasks, &nodes).await?;
    }
    let found = skep_explain::problems(&services, Swarm { nodes: &nodes, tasks: &tasks }, &names, now());
    let (of_entry, without_authority) = entry::all_warnings(app).await;
    let warnings = further + &unprotected + &without_files + &of_entry + &standstill(client).await?;
    if found.is_empty() && warnings.is_empty() {
        print(&all_clear)?;
    }
    print(&found.iter().map(|explanation| explanation.text(now())).collect::<Vec<_>>().join("\n"))?;
    print(&skep_explain::lost_workers(&nodes).map(|advice| advice + "\n").unwrap_or_default())?;
    print(&hosts::failed_probe(app, &tasks).await.unwrap_or_default())?;
    print(&warnings)?;
    print(&full_disks(app, &troubled).await)?;
    // This is no problem if another proxy has the certificates.
    print(&without_authority.map(|line| line + "\n").unwrap_or_default())?;
    Ok(0)
}

/// Returns a service with default values, such as the number of replicas, and the standbys that it shares.
async fn complete(client: &Client, service: &Value) -> Value {
    let path = format!("/services/{}?volumes=1", escape(text(&service["ID"])));
    client.call("GET", &path, None).await.unwrap_or_else(|_| service.clone())
}

async fn explain_service(app: &App, client: &Client, found: &Value, nodes: &[Value]) -> Result<(), Failure> {
    let id = found["ID"].as_str().unwrap_or_default();
    let tasks = tasks_of(client, id).await?;
    let found = complete(client, found).await;
    let context = WhyContext::of(client, &found, &tasks, nodes).await?;
    print(&skep_explain::service(&found, &tasks, context.swarm(), &context.names, now()).text(now()))?;
    print(&hosts::failed_probe(app, &tasks).await.unwrap_or_default())?;
    print(&full_disks(app, &tasks).await)?;
    print(&entry::problems_of(app, &found).await)?;
    print(&standstill(client).await?)?;
    Ok(())
}

/// Finds the task of a container of the swarm socket by the name of the container.
async fn container_task(client: &Client, name: &str) -> Result<Option<Value>, Failure> {
    match client.call("GET", &format!("/services/container.{}", escape(name)), None).await {
        Ok(job) => Ok(tasks_of(client, job["ID"].as_str().unwrap_or_default()).await?.pop()),
        Err(ClientError::Refused { status: 404, .. }) => Ok(None),
        Err(e) => Err(e.into()),
    }
}

async fn why(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let client = app.client().await?;
    let result = explain(app, client, matches).await;
    if result.is_err() {
        hosts::print_without_leader(client).await?;
    }
    result
}

async fn explain(app: &App, client: &Client, matches: &Matches) -> Result<u8, Failure> {
    if matches.args().is_empty() {
        return all(app, client).await;
    }
    let argument = matches.arg(0);
    let service = client.call("GET", &format!("/services/{}", escape(argument)), None).await;
    // A short name of a stack is often the start of some ID.
    if !service.as_ref().is_ok_and(|found| found["Spec"]["Name"] == argument)
        && !super::stack::fetch::services(client, argument).await?.is_empty()
    {
        return others::explain(app, client, argument).await.map(|()| 0);
    }
    match service {
        Ok(found) => return explain_service(app, client, &found, &list(client, NODES).await?).await.map(|()| 0),
        Err(ClientError::Refused { status: 404, .. }) => {}
        Err(e) => return Err(e.into()),
    }
    let task = match client.call("GET", &format!("/tasks/{}", escape(argument)), None).await {
        Ok(task) => task,
        Err(ClientError::Refused { status: 404, .. }) => match container_task(client, argument).await? {
            Some(task) => task,
            None => return others::explain(app, client, argument).await.map(|()| 0),
        },
        Err(e) => return Err(e.into()),
    };
    // The service may have been removed.
    let id = task["ServiceID"].as_str().unwrap_or_default();
    let service = client.call("GET", &format!("/services/{}", escape(id)), None).await;
    let service = service.unwrap_or_else(|_| serde_json::json!({"ID": id, "Spec": {"Name": id}}));
    let nodes = list(client, NODES).await?;
    let context = WhyContext::of(client, &service, std::slice::from_ref(&task), &nodes).await?;
    print(&skep_explain::task(&task, &service, context.swarm(), &context.names, now()).text(now()))?;
    print(&hosts::failed_probe(app, std::slice::from_ref(&task)).await.unwrap_or_default())?;
    print(&full_disks(app, std::slice::from_ref(&task)).await)?;
    Ok(0)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::full_disk;

    #[test]
    fn full_disk_is_found_among_the_warnings() {
        let info = json!({"Name": "w1", "Warnings": ["WARNING: other", "WARNING: The disk of /data is full"]});
        assert_eq!(full_disk(&info).as_deref(), Some("w1: The disk of /data is full"));
        assert_eq!(full_disk(&json!({"Warnings": null})), None);
    }
}
