//! The `node` commands.

mod leaving;
mod offer;
mod pretty;
pub mod volumes;

use std::collections::BTreeMap;

use serde_json::{Value, json};
use skep_explain::notices;

use super::each::each;
use super::tasks::{self, Show};
use super::{FILTER, FORMAT, INSPECT_FORMAT, inspect};
use crate::app::{App, Failure};
use crate::client::{Client, ClientError, MAX_ATTEMPTS, RequestRefusal, escape, query};
use crate::grammar::{Arity, Command, Matches};
use crate::output::human::title;
use crate::output::list::{self, List};
use crate::output::order::ordered;
use crate::output::{natural, print, warn};
use crate::progress::drain;
use crate::{objects, options};
use volumes::{Policy, VOLUMES, may_drain};

const LS: &str = "-q --quiet bool Only display IDs";
const INSPECT: &str = "--pretty bool Print the information in a human friendly format";
const PS: &str = "
    --no-resolve bool Do not map IDs to Names
    --no-trunc bool Do not truncate output
    -q --quiet bool Only display task IDs";
const UPDATE: &str = "
    --availability string Availability of the node (active, pause, drain)
    --label-add list* Add or update a node label (key=value)
    --label-rm list* Remove a node label if exists
    --role string Role of the node (worker, manager, observer)
    --wait bool With --availability drain, wait until the node has no tasks";
const ROLES: &str = "--wait bool Wait until the nodes have changed their roles";
const RM: &str = "-f --force bool Force remove a node from the swarm";

/// Interval between two queries of a node that is changing its role.
const POLL: std::time::Duration = std::time::Duration::from_millis(200);
/// Max time for a demoted node to stop its manager. It takes less than a second, but some nodes cannot be asked.
const DEMOTION: std::time::Duration = std::time::Duration::from_secs(10);
/// Time for a node to answer whether it is still a manager.
const QUESTION: std::time::Duration = std::time::Duration::from_secs(1);

/// The command group.
pub const GROUP: Command = Command::group(
    "node",
    "Manage Swarm nodes",
    &[
        Command::new("ls", "[OPTIONS]", "List nodes in the swarm", Arity::None, &[FILTER, FORMAT, LS], |a, m| {
            Box::pin(ls(a, m))
        })
        .alias(&["list"])
        .with_examples(&["node ls", "node ls --filter role=manager", "node ls --format '{{.Hostname}} {{.Status}}'"]),
        Command::new(
            "inspect",
            "[OPTIONS] self|NODE [NODE...]",
            "Display detailed information on one or more nodes",
            Arity::AtLeast(1),
            &[INSPECT_FORMAT, INSPECT],
            |a, m| Box::pin(inspect_nodes(a, m)),
        ),
        Command::new(
            "ps",
            "[OPTIONS] [NODE...]",
            "List tasks running on one or more nodes, defaults to current node",
            Arity::Any,
            &[FILTER, FORMAT, PS],
            |a, m| Box::pin(ps(a, m)),
        ),
        Command::new("update", "[OPTIONS] NODE", "Update a node", Arity::Exactly(1), &[UPDATE, VOLUMES], |a, m| {
            Box::pin(update(a, m))
        })
        .with_examples(&["node update --availability drain --wait worker2", "node update --label-add disk=ssd worker1"]),
        Command::new(
            "promote",
            "NODE [NODE...]",
            "Promote one or more nodes to manager in the swarm",
            Arity::AtLeast(1),
            &[ROLES],
            |a, m| Box::pin(roles(a, m, "manager")),
        ),
        Command::new(
            "demote",
            "NODE [NODE...]",
            "Demote one or more nodes from manager in the swarm",
            Arity::AtLeast(1),
            &[ROLES],
            |a, m| Box::pin(roles(a, m, "worker")),
        ),
        Command::new(
            "rm",
            "[OPTIONS] NODE [NODE...]",
            "Remove one or more nodes from the swarm",
            Arity::AtLeast(1),
            &[RM],
            |a, m| Box::pin(rm(a, m)),
        )
        .alias(&["remove"]),
    ],
);

/// Returns the API's name of a node. `self` is the node that answers the request.
///
/// # Errors
/// Returns the daemon's error if that node is not in a swarm.
pub async fn resolve(client: &Client, name: &str) -> Result<String, Failure> {
    if name != "self" {
        return Ok(name.to_owned());
    }
    let info = client.call("GET", "/info", None).await?;
    match info["Swarm"]["NodeID"].as_str() {
        Some(id) if !id.is_empty() => Ok(id.to_owned()),
        // Requests to the swarm return an error that explains why there is no ID.
        _ => match client.call("GET", "/nodes", None).await {
            Ok(_) => Err(Failure::new("node ID not found in /info")),
            Err(e) => Err(e.into()),
        },
    }
}

/// Returns a single node.
pub(crate) async fn find(client: &Client, name: &str) -> Result<Value, Failure> {
    Ok(client.call("GET", &format!("/nodes/{}", escape(&resolve(client, name).await?)), None).await?)
}

/// Like [`find`], but prefers the ready one of several nodes with a name. A host that has joined again has two.
pub(crate) async fn find_ready(client: &Client, name: &str) -> Result<Value, Failure> {
    let found = find(client, name).await;
    if found.is_ok() {
        return found;
    }
    let all = client.call("GET", "/nodes", None).await?;
    let ready: Vec<&Value> =
        all.as_array().into_iter().flatten().filter(|node| host(node) == name && node["Status"]["State"] == "ready").collect();
    if let [only] = ready[..] { Ok(only.clone()) } else { found }
}

fn host(node: &Value) -> &str {
    node["Description"]["Hostname"].as_str().unwrap_or_default()
}

/// Returns the rows of `node ls`.
fn rows(nodes: &[Value], info: &Value, running: Option<&[Value]>) -> Vec<Value> {
    let own = info["Swarm"]["NodeID"].as_str().unwrap_or_default();
    let root = &info["Swarm"]["Cluster"]["TLSInfo"];
    let mut sorted: Vec<&Value> = nodes.iter().collect();
    sorted.sort_by(|a, b| natural::compare(host(a), host(b)));
    let mut counts: BTreeMap<Option<&str>, u64> = BTreeMap::new();
    for task in running.unwrap_or_default() {
        *counts.entry(task["NodeID"].as_str()).or_default() += 1;
    }
    let row = |node: &&Value| {
        let text = |v: &Value| v.as_str().unwrap_or_default().to_owned();
        let manager = &node["ManagerStatus"];
        let reach = match text(&manager["Reachability"]).as_str() {
            _ if manager["Leader"] == true => "Leader".to_owned(),
            "reachable" if node["Spec"]["Role"] == "observer" => "Observer".to_owned(),
            other => title(other),
        };
        let tls = match (&node["Description"]["TLSInfo"], root) {
            (Value::Object(own), Value::Object(root)) if !own.is_empty() && !root.is_empty() => {
                if own == root {
                    "Ready"
                } else {
                    "Needs Rotation"
                }
            }
            _ => "Unknown",
        };
        let mut row = json!({
            "ID": node["ID"], "Self": node["ID"] == own, "Hostname": host(node), "Status": title(&text(&node["Status"]["State"])),
            "Availability": title(&text(&node["Spec"]["Availability"])), "ManagerStatus": reach,
            "EngineVersion": text(&node["Description"]["Engine"]["EngineVersion"]), "TLSStatus": tls,
        });
        if running.is_some() {
            let count = node["RunningTasks"].as_u64().or(counts.get(&node["ID"].as_str()).copied());
            row["Tasks"] = count.unwrap_or(0).to_string().into();
        }
        row
    };
    sorted.iter().map(row).collect()
}

const TABLE: &str = "{{.ID}} {{if .Self}}*{{else}} {{end}}\t{{.Hostname}}\t{{.Status}}\t{{.Availability}}\t{{.ManagerStatus}}\t{{.EngineVersion}}";
/// Includes the number of tasks, which Docker does not show.
const TABLE_LOAD: &str = "{{.ID}} {{if .Self}}*{{else}} {{end}}\t{{.Hostname}}\t{{.Status}}\t{{.Availability}}\t{{.ManagerStatus}}\t{{.EngineVersion}}\t{{.Tasks}}";
const RAW: &str = "node_id: {{.ID}}\nhostname: {{.Hostname}}\nstatus: {{.Status}}\navailability: {{.Availability}}\n\
                   manager_status: {{.ManagerStatus}}\n";
const COLUMNS: &[list::Column] = &[
    ("ID", "ID"),
    ("Self", ""),
    ("Hostname", "HOSTNAME"),
    ("Status", "STATUS"),
    ("Availability", "AVAILABILITY"),
    ("ManagerStatus", "MANAGER STATUS"),
    ("EngineVersion", "ENGINE VERSION"),
    ("TLSStatus", "TLS STATUS"),
    ("Tasks", "TASKS"),
];

async fn ls(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let client = app.client().await?;
    let format = app.format(matches.text("format"), "nodesFormat", matches.on("quiet"));
    let filters = options::filters(matches.list("filter"))?;
    let quiet = matches.on("quiet");
    let plain = matches!(format.trim(), "" | "table");
    let loaded = !quiet && (plain && app.program != "docker" || format.contains(".Tasks"));
    let path = query("/nodes", &[("filters", &filters), ("status", if loaded { "1" } else { "" })]);
    let nodes = client.call("GET", &path, None).await?.as_array_mut().map(std::mem::take).unwrap_or_default();
    let info = if quiet || nodes.is_empty() { Value::Null } else { client.call("GET", "/info", None).await? };
    // Docker does not count the tasks.
    let tasks = if loaded && nodes.iter().any(|node| node["RunningTasks"].is_null()) {
        let filters = options::filter("desired-state", &["running"]);
        client.call("GET", &query("/tasks", &[("filters", &filters)]), None).await?
    } else {
        Value::Null
    };
    let running: Vec<Value> =
        tasks.as_array().into_iter().flatten().filter(|t| t["Status"]["State"] == "running").cloned().collect();
    let rows = rows(&nodes, &info, loaded.then_some(running.as_slice()));
    let table = if loaded { TABLE_LOAD } else { TABLE };
    let format = list::raw(format, quiet, "node_id: {{.ID}}", RAW);
    List { table, quiet: "{{.ID}}", columns: COLUMNS, rows }.show(format, quiet)?;
    if !quiet {
        let ready = nodes.iter().filter(|node| node["Status"]["State"] == "ready");
        let messages = ready.map(|node| (objects::text(node, "/Description/Hostname"), objects::text(node, "/Status/Message")));
        notices(messages).iter().for_each(|notice| warn(notice));
    }
    Ok(0)
}

async fn inspect_nodes(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let client = app.client().await?;
    let fetch = async |name: &str| {
        let id = resolve(client, name).await?;
        Ok(ordered(&client.text(&format!("/nodes/{}", escape(&id))).await?))
    };
    if matches.on("pretty") {
        if matches.given("format") {
            return Err(Failure::new("--format is incompatible with human friendly format"));
        }
        let mut all = Vec::new();
        for name in matches.args() {
            all.push(pretty::node(&find(client, name).await?));
        }
        print(&(all.join("\n") + if all.len() > 1 { "\n" } else { "" }))?;
        return Ok(0);
    }
    inspect::show(matches.args(), matches.text("format").or_else(|| app.config.text("nodeInspectFormat")), fetch).await
}

async fn ps(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let client = app.client().await?;
    let this_node = ["self".to_owned()];
    let names = if matches.args().is_empty() { &this_node[..] } else { matches.args() };
    let mut found = Vec::new();
    let mut failed = Vec::new();
    for name in names {
        let node = match find(client, name).await {
            Ok(node) => node,
            Err(e) => {
                failed.push(e);
                continue;
            }
        };
        let id = node["ID"].as_str().unwrap_or_default().to_owned();
        let filters = options::filters_and(matches.list("filter"), "node", &[id])?;
        let tasks = client.call("GET", &query("/tasks", &[("filters", &filters)]), None).await?;
        found.extend(tasks.as_array().cloned().unwrap_or_default());
    }
    if !found.is_empty() || failed.is_empty() {
        let show = Show {
            format: app.format(matches.text("format"), "tasksFormat", matches.on("quiet")),
            quiet: matches.on("quiet"),
            no_trunc: matches.on("no-trunc"),
            no_resolve: matches.on("no-resolve"),
        };
        tasks::print(client, &found, show).await?;
    }
    Failure::all(failed)
}

/// Applies the flags of `node update` to a node's spec.
fn apply_flags(spec: &mut Value, matches: &Matches) -> Result<(), Failure> {
    if let Some(role) = matches.text("role") {
        spec["Role"] = role.into();
    }
    if let Some(availability) = matches.text("availability") {
        spec["Availability"] = availability.into();
    }
    if !spec["Labels"].is_object() {
        spec["Labels"] = json!({});
    }
    if let (Some(labels), Value::Object(added)) = (spec["Labels"].as_object_mut(), options::map(matches.list("label-add"))) {
        labels.extend(added);
        for key in matches.list("label-rm") {
            if labels.remove(key).is_none() {
                return Err(Failure::new(format!("key {key} doesn't exist in node's labels")));
            }
        }
    }
    Ok(())
}

/// Sets a field of a node's spec. Returns false if it has this value already.
pub fn set_field(spec: &mut Value, field: &str, value: &str) -> bool {
    let is_new = spec[field] != value;
    spec[field] = value.into();
    is_new
}

/// Updates a node's spec with `change`, which returns false if there is nothing to do. If the swarm has modified the
/// node in the meantime, for example its address, the change is applied again to the current spec. Returns the node and
/// whether it was changed.
pub async fn update_spec(
    client: &Client,
    name: &str,
    change: impl Fn(&mut Value) -> Result<bool, Failure>,
) -> Result<(Value, bool), Failure> {
    let mut attempt = 1;
    loop {
        let mut node = find(client, name).await?;
        if !change(&mut node["Spec"])? {
            return Ok((node, false));
        }
        let id = node["ID"].as_str().unwrap_or_default();
        let version = node["Version"]["Index"].as_u64().unwrap_or(0);
        match client.call("POST", &format!("/nodes/{}/update?version={version}", escape(id)), Some(&node["Spec"])).await {
            Ok(_) => return Ok((node, true)),
            Err(e) if e.refusal() == Some(RequestRefusal::OutdatedVersion) && attempt < MAX_ATTEMPTS => attempt += 1,
            Err(e) => return Err(e.into()),
        }
    }
}

async fn update(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let client = app.client().await?;
    let policy = Policy::of(matches)?;
    if matches.text("availability") == Some("drain") {
        let will_return = options::map(matches.list("label-add")).get(DRAIN).is_some_and(|value| value == "return");
        if !may_drain(app, policy, &[&find(client, matches.arg(0)).await?], will_return).await? {
            return Ok(1);
        }
    } else if matches.given("volumes") || matches.on("wait") {
        check_without_drain(matches, &find(client, matches.arg(0)).await?)?;
    }
    if !matches.list("label-add").is_empty() || !matches.list("label-rm").is_empty() {
        let node = find(client, matches.arg(0)).await?;
        let mut spec = node["Spec"].clone();
        apply_flags(&mut spec, matches)?;
        volumes::warn_about_labels(app, &node, &spec["Labels"]).await;
    }
    let (node, _) = update_spec(client, matches.arg(0), |spec| apply_flags(spec, matches).map(|()| true)).await?;
    print(&format!("{}\n", matches.arg(0)))?;
    if matches.text("role") == Some("observer") {
        warn_about_two_managers(client).await;
    }
    if matches.on("wait") { drain::wait(app, &node, policy).await } else { Ok(0) }
}

/// Rejects the options of a drain in an update that begins none. A script would take its success for an empty node.
fn check_without_drain(matches: &Matches, node: &Value) -> Result<(), Failure> {
    let stays_drained = !matches.given("availability") && node["Spec"]["Availability"] == "drain";
    let flag = if matches.given("volumes") {
        "volumes"
    } else if matches.on("wait") && !stays_drained {
        "wait"
    } else {
        return Ok(());
    };
    Err(Failure::new(format!("--{flag} has no effect without --availability drain. Nothing was changed")))
}

/// Label of a node. With the value `return`, tasks with volumes wait until the drained node is active again.
pub const DRAIN: &str = skep_options::DRAIN;

const TWO_MANAGERS: &str = "WARNING: The swarm now has two managers. If either of them fails, the swarm cannot be changed until it is back. Use one, three or five managers.";

/// True if the swarm has two managers, including nodes that are still being promoted.
fn has_two_managers(nodes: &[Value]) -> bool {
    nodes.iter().filter(|n| n["Spec"]["Role"] == "manager").count() == 2
}

/// Prints a warning if two managers have a vote. The roles have already been changed, so errors of this check are ignored.
async fn warn_about_two_managers(client: &Client) {
    if let Ok(all) = client.call("GET", "/nodes", None).await
        && has_two_managers(all.as_array().map_or(&[], Vec::as_slice))
    {
        warn(TWO_MANAGERS);
    }
}

async fn roles(app: &App, matches: &Matches, role: &str) -> Result<u8, Failure> {
    let client = app.client().await?;
    let (mut changed, mut any_changed) = (Vec::new(), false);
    for name in matches.args() {
        let name = &resolve(client, name).await?;
        let set_role = |spec: &mut Value| {
            let is_new = spec["Role"] != role;
            spec["Role"] = role.into();
            Ok(is_new)
        };
        let (node, is_new) = update_spec(client, name, set_role).await?;
        changed.push(node["ID"].as_str().unwrap_or_default().to_owned());
        any_changed |= is_new;
        let text = match (role, is_new) {
            ("manager", false) => format!("Node {name} is already a manager.\n"),
            (_, false) => format!("Node {name} is already a worker.\n"),
            ("manager", true) => format!("Node {name} promoted to a manager in the swarm.\n"),
            (_, true) => format!("Manager {name} demoted in the swarm.\n"),
        };
        print(&text)?;
    }
    if any_changed {
        warn_about_two_managers(client).await;
    }
    if matches.on("wait") {
        tokio::select! {
            done = wait_for_role(app, changed, role) => done?,
            _ = tokio::signal::ctrl_c() => return Err(Failure::interrupted("The roles are still changing. To wait for that, repeat the command")),
        }
    }
    Ok(0)
}

/// Waits until all nodes have their new role: a manager is reachable as one, and a worker has stopped its manager.
async fn wait_for_role(app: &App, mut nodes: Vec<String>, role: &str) -> Result<(), Failure> {
    let client = app.client().await?;
    let own = client.call("GET", "/info", None).await?["Swarm"]["NodeID"].clone();
    // After its own demotion, this daemon cannot answer for the others.
    nodes.sort_by_key(|id| own == **id);
    for id in nodes {
        if role != "manager" && own == *id {
            while !is_worker(client).await {
                tokio::time::sleep(POLL).await;
            }
            break;
        }
        let node = loop {
            let node = find(client, &id).await?;
            let is_done = match role {
                "manager" => node["ManagerStatus"]["Reachability"] == "reachable" && !lacks_vote(client, &id).await,
                _ => node["ManagerStatus"].is_null(),
            };
            if is_done {
                break node;
            }
            tokio::time::sleep(POLL).await;
        };
        // A node that is down stops its manager when it returns.
        if role != "manager" && node["Status"]["State"] == "ready" {
            let remote = app.at_node(&id);
            let ask = async || match remote.client().await {
                Ok(client) => is_worker(client).await,
                Err(_) => false,
            };
            let stopped = async {
                // A request that arrives while the node connects to another manager is lost.
                while tokio::time::timeout(QUESTION, ask()).await != Ok(true) {
                    tokio::time::sleep(POLL).await;
                }
            };
            if tokio::time::timeout(DEMOTION, stopped).await.is_err() {
                crate::output::warn(&format!(
                    "WARNING: node {id} has no vote, but has not confirmed that its manager stopped: see `skep info` on it"
                ));
            }
        }
    }
    Ok(())
}

/// True if the managers list a node without a vote, such as a former observer. Docker has no such list.
async fn lacks_vote(client: &Client, id: &str) -> bool {
    let status = client.call("GET", "/skep/v1/swarm/status", None).await.unwrap_or_default();
    status["Managers"].as_array().into_iter().flatten().any(|manager| manager["NodeID"] == id && manager["Voter"] == false)
}

/// True if a daemon is no longer a manager. A refused call counts as that.
async fn is_worker(client: &Client) -> bool {
    match client.call("GET", "/info", None).await {
        Ok(info) => info["Swarm"]["ControlAvailable"] != true,
        Err(e) => matches!(e, ClientError::Refused { .. }),
    }
}

async fn rm(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let force = if matches.on("force") { "1" } else { "" };
    each(app, matches.args(), "DELETE", None, |name| query(&format!("/nodes/{name}"), &[("force", force)])).await
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes() -> Vec<Value> {
        let node = |id: &str, host: &str, leader: bool| {
            json!({
                "ID": id, "Spec": {"Availability": "active", "Role": "manager"}, "Status": {"State": "ready"},
                "Description": {"Hostname": host, "Engine": {"EngineVersion": "28.2.2"}, "TLSInfo": {"TrustRoot": "x"}},
                "ManagerStatus": {"Reachability": "reachable", "Leader": leader},
            })
        };
        vec![node("b10", "host10", false), node("a2", "host2", true)]
    }

    #[test]
    fn options_of_a_drain_need_one() {
        let is_accepted = |options: &str, availability: &str| {
            let words: Vec<String> = format!("node update {options} a").split(' ').map(str::to_owned).collect();
            let (_, matches) = crate::commands::parse(&words).unwrap();
            check_without_drain(&matches, &json!({"Spec": {"Availability": availability}})).is_ok()
        };
        assert!(is_accepted("--wait", "drain"));
        assert!(!is_accepted("--wait --label-add skep.drain=return", "active"));
        assert!(!is_accepted("--wait --availability pause", "drain"));
        assert!(!is_accepted("--volumes move", "drain"));
    }

    #[test]
    fn two_managers_are_detected() {
        let mut all = nodes();
        assert!(has_two_managers(&all));
        all.push(json!({"ID": "c", "Spec": {"Role": "worker"}, "ManagerStatus": {"Reachability": "reachable"}}));
        assert!(has_two_managers(&all), "a manager on its way out counts no more");
        all[2]["Spec"]["Role"] = "manager".into();
        assert!(!has_two_managers(&all));
        assert!(!has_two_managers(&all[..1]));
    }

    #[test]
    fn node_ls_table_matches_docker() {
        let info = json!({"Swarm": {"NodeID": "a2", "Cluster": {"TLSInfo": {"TrustRoot": "x"}}}});
        let list = |table, running: Option<&[Value]>| List {
            table,
            quiet: "{{.ID}}",
            columns: COLUMNS,
            rows: rows(&nodes(), &info, running),
        };
        let text = list(TABLE, None).render("", false).unwrap();
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines[0], "ID        HOSTNAME   STATUS    AVAILABILITY   MANAGER STATUS   ENGINE VERSION");
        assert_eq!(lines[1], "a2 *      host2      Ready     Active         Leader           28.2.2");
        assert_eq!(lines[2], "b10       host10     Ready     Active         Reachable        28.2.2");
        let running = [json!({"NodeID": "a2"}), json!({"NodeID": "a2"})];
        let text = list(TABLE_LOAD, Some(&running)).render("", false).unwrap();
        assert!(text.lines().nth(1).unwrap().ends_with("28.2.2           2"), "{text}");
        assert_eq!(list(TABLE, None).render("{{.Self}} {{.TLSStatus}}", false).unwrap(), "true Ready\nfalse Ready\n");
        assert_eq!(list(TABLE, None).render("", true).unwrap(), "a2\nb10\n");
    }
}
