//! `stack stop` and `stack start`: end all tasks of a stack and bring them back, without its files.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};
use skep_options::{GROUP, SCHEDULE_PAUSE};
use skep_own_api::deploy::{DeployBody, ServiceBody};
use skep_types::stack::STOPPED_LABEL as STOPPED;

use super::managed::ManagedDeploy;
use super::plan::Current;
use super::{deploy, fetch};
use crate::app::{App, Failure};
use crate::grammar::Matches;
use crate::output::{print, warn};

/// A constraint that no node meets. Global services have no number.
const NOWHERE: &str = "node.id==stopped";
/// Interval at which the tasks are listed.
const POLL: Duration = Duration::from_millis(200);

fn constraints(spec: &Value) -> impl Iterator<Item = Value> {
    spec["TaskTemplate"]["Placement"]["Constraints"].as_array().into_iter().flatten().cloned()
}

fn is_paused(spec: &Value) -> bool {
    let labels = serde_json::from_value(spec["Labels"].clone()).unwrap_or_default();
    skep_options::value(&labels, SCHEDULE_PAUSE).is_some_and(|value| value == "true")
}

/// Returns the spec with which a service starts no tasks. `None` if it needs no change.
fn stopped(service: &Value) -> Option<Value> {
    let mut spec = service["Spec"].clone();
    let replicas = spec["Mode"]["Replicated"]["Replicas"].as_u64();
    if let Some(replicas) = replicas {
        // Members of a group follow their main service.
        if replicas == 0 && !crate::objects::is_asleep(service) || spec["Labels"][GROUP].is_string() {
            return None;
        }
        spec["Mode"]["Replicated"]["Replicas"] = json!(0);
    } else if spec["Mode"].get("Global").is_some() && constraints(&spec).all(|one| one != NOWHERE) {
        spec["TaskTemplate"]["Placement"]["Constraints"] = constraints(&spec).chain([json!(NOWHERE)]).collect();
    } else if service["Schedule"].is_object() && !is_paused(&spec) {
        spec["Labels"][SCHEDULE_PAUSE] = json!("true");
    } else {
        return None;
    }
    spec["Labels"][STOPPED] = json!(replicas.unwrap_or(1).max(1).to_string());
    Some(spec)
}

/// Returns the spec from before [`stopped`].
fn started(service: &Value) -> Option<Value> {
    let mut spec = service["Spec"].clone();
    let labels = spec["Labels"].as_object_mut()?;
    let replicas: u64 = labels.remove(STOPPED)?.as_str()?.parse().unwrap_or(1);
    labels.remove(SCHEDULE_PAUSE);
    if spec["Mode"]["Replicated"]["Replicas"] == 0 {
        spec["Mode"]["Replicated"]["Replicas"] = json!(replicas);
    }
    spec["TaskTemplate"]["Placement"]["Constraints"] = constraints(&spec).filter(|one| one != NOWHERE).collect();
    Some(spec)
}

/// Gives the services of a stack other specs. Returns all services as they were.
async fn change(app: &App, stack: &str, new_spec: fn(&Value) -> Option<Value>) -> Result<Vec<Value>, Failure> {
    skep_compose::check_name(stack)?;
    let client = app.client().await?;
    ManagedDeploy::of(app, stack).await?.await_turn().await?;
    let current = Current { services: fetch::services(client, stack).await?, ..Current::default() };
    if current.services.is_empty() {
        return Err(Failure::new(format!("nothing found in stack: {stack}")));
    }
    let bodies = current.services.iter().filter_map(new_spec).map(|spec| (text(&spec["Name"]), spec)).collect();
    deploy::apply_all(client, &bodies, &BTreeMap::new(), &current).await?;
    Ok(current.services)
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

pub(super) async fn stop(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let stack = matches.arg(0);
    let services = change(app, stack, stopped).await?;
    let client = app.client().await?;
    loop {
        let mut tasks = fetch::all(client, "/tasks", &deploy::of_stack(stack)).await?;
        tasks.retain(|task| task["Status"]["State"] == "running" || task["Status"]["State"] == "starting");
        let nodes = fetch::all(client, "/nodes", "").await?;
        let stays = |task: &Value| {
            let spec = &services.iter().find(|service| service["ID"] == task["ServiceID"])?["Spec"];
            let name = text(&spec["Name"]);
            let main = &spec["Labels"][GROUP];
            if crate::objects::is_job(spec) {
                return Some(format!("WARNING: the job {name} runs to its end"));
            }
            if main.is_string() && services.iter().all(|service| service["Spec"]["Name"] != *main) {
                return Some(format!("WARNING: {name} runs as long as {}", text(main)));
            }
            let is_ready = nodes.iter().any(|node| node["ID"] == task["NodeID"] && node["Status"]["State"] == "ready");
            (!is_ready).then(|| format!("WARNING: a task of {name} stops when its node is ready again"))
        };
        if let Some(warnings) = tasks.iter().map(stays).collect::<Option<Vec<_>>>() {
            warnings.iter().for_each(|warning| warn(warning));
            return print(&format!("Stack {stack} is stopped\n")).map(|()| 0);
        }
        tokio::time::sleep(POLL).await;
    }
}

pub(super) async fn start(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let stack = matches.arg(0);
    let mut services = change(app, stack, started).await?;
    if services.iter().all(|service| started(service).is_none()) {
        return print(&format!("Stack {stack} is not stopped\n")).map(|()| 0);
    }
    // A deploy without changes waits for the services, and names those that do not start.
    services.retain(|service| !crate::objects::is_job(&service["Spec"]));
    let unchanged = |service: &Value| ServiceBody { name: text(&service["Spec"]["Name"]), ..ServiceBody::default() };
    let body = DeployBody { services: services.iter().map(unchanged).collect(), ..DeployBody::default() };
    if !services.is_empty() {
        ManagedDeploy::of(app, stack).await?.run(body).await?;
    }
    print(&format!("Stack {stack} is started\n")).map(|()| 0)
}
