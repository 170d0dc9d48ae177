//! `service exec`, `attach`, `cp`, `top` and `stats`: container commands for the tasks of a service on any node. The
//! connection to a task's container goes through the manager (`DaemonAddress::Task`) and otherwise behaves like a local one.

use serde_json::Value;
use skep_units::text::printable;

use crate::app::{App, Failure};
use crate::client::{Client, ClientError, query};
use crate::commands::container;
use crate::commands::tasks::{self, Names};
use crate::grammar::Matches;
use crate::output::human::short_id;
use crate::output::list::List;
use crate::output::{print, table};

/// A running task.
#[derive(Debug, Clone, PartialEq, Eq)]
struct RunningTask {
    id: String,
    name: String,
    slot: u64,
    node: String,
}

/// Returns the possible meanings of `SERVICE[.SLOT]`: the complete text as a service name, or a service name followed
/// by a slot or node.
fn interpretations(text: &str) -> Vec<(&str, Option<&str>)> {
    let mut all = vec![(text, None)];
    all.extend(text.rsplit_once('.').filter(|(s, p)| !s.is_empty() && !p.is_empty()).map(|(s, p)| (s, Some(p))));
    all
}

/// Returns the running tasks of a service, sorted by slot or, for global services, by node. `slot` limits the result to
/// a single slot or node.
fn running_tasks(all: &[Value], slot: Option<&str>, names: &Names) -> Vec<RunningTask> {
    let text = |v: &Value| v.as_str().unwrap_or_default().to_owned();
    let runs = |t: &&Value| t["Status"]["State"] == "running" && t["DesiredState"] == "running";
    let one = |t: &Value| RunningTask {
        id: text(&t["ID"]),
        name: tasks::name(t, names),
        slot: t["Slot"].as_u64().unwrap_or(0),
        node: text(&t["NodeID"]),
    };
    let here = |r: &RunningTask| {
        slot.is_none_or(
            |p| if r.slot == 0 { r.node.starts_with(p) || names.node(&r.node) == p } else { r.slot.to_string() == p },
        )
    };
    let mut found: Vec<RunningTask> = all.iter().filter(runs).map(one).filter(here).collect();
    found.sort_by(|a, b| (a.slot, &a.node).cmp(&(b.slot, &b.node)));
    found
}

/// Returns the tasks that an argument refers to.
async fn resolve(client: &Client, argument: &str) -> Result<(Vec<RunningTask>, Names), Failure> {
    for (service, slot) in interpretations(argument) {
        let path = query("/tasks", &[("filters", &format!("{{\"service\":[{}]}}", Value::from(service)))]);
        let found = match client.call("GET", &path, None).await {
            Err(ClientError::Refused { status: 400 | 404, .. }) => continue,
            result => result?,
        };
        let found = found.as_array().cloned().unwrap_or_default();
        let names = tasks::names(client, &found).await?;
        let running = running_tasks(&found, slot, &names);
        if running.is_empty() {
            let which = slot.map_or_else(String::new, |p| format!(" in the slot or node {p}"));
            return Err(Failure::new(format!("no task of service {service} runs{which}: see `service ps {service}`")));
        }
        return Ok((running, names));
    }
    // The argument can also be a task ID.
    let path = format!("/tasks/{}", crate::client::escape(argument));
    match client.call("GET", &path, None).await {
        Ok(task) => {
            let found = [task];
            let names = tasks::names(client, &found).await?;
            let running = running_tasks(&found, None, &names);
            if running.is_empty() {
                return Err(Failure::new(format!("task {argument} does not run")));
            }
            Ok((running, names))
        }
        Err(ClientError::Refused { status: 400 | 404, .. }) => {
            Err(Failure::new(format!("no such service or task: {argument}")))
        }
        Err(error) => Err(error.into()),
    }
}

/// Returns the endpoint of the first task that an argument refers to.
pub(super) async fn first(app: &App, argument: &str) -> Result<App, Failure> {
    let (running, _) = resolve(app.client().await?, argument).await?;
    Ok(app.at_task(&running[0].id))
}

pub(super) async fn exec(app: &App, matches: &Matches) -> Result<u8, Failure> {
    container::run::exec(&first(app, matches.arg(0)).await?, matches).await
}

pub(super) async fn attach(app: &App, matches: &Matches) -> Result<u8, Failure> {
    container::run::attach(&first(app, matches.arg(0)).await?, matches).await
}

pub(super) async fn cp(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let Some(service) = container::copy::container(matches)? else {
        return Err(Failure::new("must specify at least one service source"));
    };
    container::copy::copy(&first(app, service).await?, matches).await
}

/// Shows the processes of all tasks with their nodes.
pub(super) async fn top(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let (running, names) = resolve(app.client().await?, matches.arg(0)).await?;
    let arguments = matches.args()[1..].join(" ");
    let (mut out, mut failed) = (String::new(), Vec::new());
    for task in &running {
        let at = app.at_task(&task.id);
        let found = match at.client().await {
            Ok(client) => client
                .call("GET", &query("/containers/task/top", &[("ps_args", &arguments)]), None)
                .await
                .map_err(Failure::from),
            Err(e) => Err(e),
        };
        let row = |first: &str, second: &str, r: &Value| {
            let cells = r.as_array().into_iter().flatten().filter_map(Value::as_str);
            [first, second].into_iter().chain(cells).map(printable).collect::<Vec<_>>().join("\t") + "\n"
        };
        match found {
            Ok(found) => {
                if out.is_empty() {
                    out = row("TASK", "NODE", &found["Titles"]);
                }
                let processes = found["Processes"].as_array().into_iter().flatten();
                out.extend(processes.map(|p| row(&task.name, names.node(&task.node), p)));
            }
            Err(e) => failed.push(e),
        }
    }
    print(&table::columns(&out))?;
    Failure::all(failed)
}

/// Shows the resource usage of all tasks.
pub(super) async fn stats(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let once = matches.on("no-stream");
    let watch = async {
        loop {
            let (running, names) = resolve(app.client().await?, matches.arg(0)).await?;
            let mut rows = Vec::new();
            for task in &running {
                let at = app.at_task(&task.id);
                let Ok(client) = at.client().await else { continue };
                // Without `one-shot`, the response contains two samples, which are required to compute the CPU usage.
                let Ok(look) = client.call("GET", "/containers/task/stats?stream=false", None).await else { continue };
                let mut row = container::usage::row_of(&task.name, &look, matches.on("no-trunc"));
                row["Name"] = task.name.clone().into();
                row["Node"] = names.node(&task.node).into();
                row["Task"] = short_id(&task.id).into();
                rows.push(row);
            }
            let columns: Vec<_> =
                [("Task", "TASK ID"), ("Node", "NODE")].into_iter().chain(container::usage::COLUMNS.iter().copied()).collect();
            let template =
                "{{.Name}}\t{{.Node}}\t{{.CPUPerc}}\t{{.MemUsage}}\t{{.MemPerc}}\t{{.NetIO}}\t{{.BlockIO}}\t{{.PIDs}}";
            let list = List { table: template, quiet: "{{.Task}}", columns: &columns, rows };
            let text = list.render(app.format(matches.text("format"), "statsFormat", false), false)?;
            print(&if once { text } else { format!("{}{text}", container::usage::clear_screen()) })?;
            if once {
                return Ok(0);
            }
        }
    };
    tokio::select! {
        done = watch => done,
        _ = tokio::signal::ctrl_c() => Ok(0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn argument_names_a_service_or_a_slot() {
        assert_eq!(interpretations("web"), [("web", None)]);
        assert_eq!(interpretations("web.2"), [("web.2", None), ("web", Some("2"))]);
        assert_eq!(interpretations("a.b.host"), [("a.b.host", None), ("a.b", Some("host"))]);
        assert_eq!(interpretations(".2"), [(".2", None)]);
    }

    #[test]
    fn running_tasks_are_selected_by_slot_or_node() {
        let task = |id: &str, slot: u64, node: &str, state: &str| json!({"ID": id, "Slot": slot, "NodeID": node, "DesiredState": "running", "Status": {"State": state}});
        let tasks = [task("b", 2, "n2", "running"), task("a", 1, "n1", "running"), task("c", 1, "n1", "failed")];
        let ids = |slot| running_tasks(&tasks, slot, &Names::default()).into_iter().map(|r| r.id).collect::<Vec<_>>();
        assert_eq!(ids(None), ["a", "b"]);
        assert_eq!((ids(Some("2")), ids(Some("3"))), (vec!["b".to_owned()], vec![]));
        let global = [task("g", 0, "n1", "running"), task("h", 0, "n2", "running")];
        assert_eq!(running_tasks(&global, Some("n2"), &Names::default())[0].id, "h");
    }
}
