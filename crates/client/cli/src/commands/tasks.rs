//! Task lists of `service ps`, `node ps` and `stack ps`.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use crate::app::Failure;
use crate::client::{Client, escape, query};
pub use crate::objects::{Names, name};
use crate::options::filter;
use crate::output::human::{ago_text, ellipsis, short_id, title};
use crate::output::list::{self, List};
use crate::output::natural;

/// Default columns.
const TABLE: &str = "{{.ID}}\t{{.Name}}\t{{.Image}}\t{{.Node}}\t{{.DesiredState}}\t{{.CurrentState}}\t{{.Error}}\t{{.Ports}}";
const RAW: &str = "id: {{.ID}}\nname: {{.Name}}\nimage: {{.Image}}\nnode: {{.Node}}\ndesired_state: {{.DesiredState}}\n\
                   current_state: {{.CurrentState}}\nerror: {{.Error}}\nports: {{.Ports}}\n";
const COLUMNS: &[list::Column] = &[
    ("ID", "ID"),
    ("Name", "NAME"),
    ("Image", "IMAGE"),
    ("Node", "NODE"),
    ("DesiredState", "DESIRED STATE"),
    ("CurrentState", "CURRENT STATE"),
    ("Error", "ERROR"),
    ("Ports", "PORTS"),
];
/// Maximum length of an error in a table.
const MAX_ERROR: usize = 30;
/// Max nodes that are requested by their IDs. This keeps the URL below the usual limit of proxies, 8 KiB.
const MAX_NAMED_NODES: usize = 100;

/// Output options of task lists.
#[derive(Debug, Clone, Copy)]
pub struct Show<'a> {
    /// Value of `--format`.
    pub format: &'a str,
    /// Print only IDs.
    pub quiet: bool,
    /// Do not truncate IDs and errors.
    pub no_trunc: bool,
    /// Print IDs instead of names.
    pub no_resolve: bool,
}

/// Looks up the names of all nodes, and of the services of the given tasks. Removed services and nodes are represented by
/// their IDs.
///
/// # Errors
/// Fails if the daemon cannot be reached.
pub async fn names(client: &Client, tasks: &[Value]) -> Result<Names, Failure> {
    names_among(client, tasks, "").await
}

/// Returns a filter that selects at least the nodes of some tasks.
fn own_nodes(tasks: &[Value]) -> String {
    let ids: BTreeSet<&str> = tasks.iter().filter_map(|task| task["NodeID"].as_str()).collect();
    if ids.len() > MAX_NAMED_NODES { String::new() } else { filter("id", &Vec::from_iter(ids)) }
}

/// Like [`names`], for the nodes that a filter selects.
async fn names_among(client: &Client, tasks: &[Value], filters: &str) -> Result<Names, Failure> {
    let mut services: BTreeMap<String, String> = BTreeMap::new();
    for task in tasks {
        let id = task["ServiceID"].as_str().unwrap_or_default();
        if !id.is_empty() && !services.contains_key(id) {
            let found = client.call("GET", &format!("/services/{}", escape(id)), None).await.ok();
            let name = found.and_then(|s| s["Spec"]["Name"].as_str().map(str::to_owned));
            services.insert(id.to_owned(), name.unwrap_or_else(|| id.to_owned()));
        }
    }
    let nodes = client.call("GET", &query("/nodes", &[("filters", filters)]), None).await?;
    Ok(Names::new(services, nodes.as_array().map(Vec::as_slice).unwrap_or_default()))
}

/// Removes Docker Hub's prefix from an image name, and the digest if the image also has a tag.
#[must_use]
pub fn short_image(image: &str) -> &str {
    let (name, digest) = image.split_once('@').unwrap_or((image, ""));
    let tagged = name.rsplit('/').next().is_some_and(|last| last.contains(':'));
    let name = if tagged || digest.is_empty() || skep_compose::is_program(image) { name } else { image };
    name.strip_prefix("docker.io/library/").or_else(|| name.strip_prefix("docker.io/")).unwrap_or(name)
}

/// Formats the ports that a task publishes on its own node: `*:8080->80/tcp`.
fn ports(task: &Value) -> String {
    let one = |p: &Value| {
        let number = |k: &str| p[k].as_u64().unwrap_or(0);
        format!("*:{}->{}/{}", number("PublishedPort"), number("TargetPort"), p["Protocol"].as_str().unwrap_or("tcp"))
    };
    let all = task["Status"]["PortStatus"]["Ports"].as_array();
    all.map(|a| a.iter().map(one).collect::<Vec<_>>().join(",")).unwrap_or_default()
}

/// Sorts tasks by name; those with the same name are sorted from newest to oldest.
fn order(a: &(String, &Value), b: &(String, &Value)) -> Ordering {
    let created = |t: &Value| t["CreatedAt"].as_str().and_then(crate::output::time::parse);
    natural::compare(&a.0, &b.0).then_with(|| created(b.1).cmp(&created(a.1)))
}

/// Returns the rows of the task list.
#[must_use]
pub fn rows(tasks: &[Value], names: &Names, show: Show<'_>) -> Vec<Value> {
    let text = |v: &Value| v.as_str().unwrap_or_default().to_owned();
    let mut named: Vec<(String, &Value)> = tasks.iter().map(|t| (name(t, names), t)).collect();
    named.sort_by(order);
    let table = list::is_table(show.format) && !show.quiet;
    let mut last = String::new();
    let mut out = Vec::with_capacity(named.len());
    for (name, task) in named {
        let repeated = table && name == last;
        let shown = if repeated { format!(" \\_ {name}") } else { name.clone() };
        last = name;
        let id = text(&task["ID"]);
        let image = text(&task["Spec"]["ContainerSpec"]["Image"]);
        let mut error = text(&task["Status"]["Err"]);
        if !error.is_empty() {
            error = if show.no_trunc { format!("\"{error}\"") } else { format!("\"{}\"", ellipsis(&error, MAX_ERROR)) };
        }
        let busy = if crate::objects::is_busy(task) { " (busy)" } else { "" };
        out.push(json!({
            "ID": if show.no_trunc || show.quiet { id } else { short_id(&id).to_owned() },
            "Name": shown,
            "Image": if show.no_trunc { image } else { short_image(&image).to_owned() },
            "Node": names.node(task["NodeID"].as_str().unwrap_or_default()),
            "DesiredState": title(&text(&task["DesiredState"])),
            "CurrentState": format!("{} {}{busy}", title(&text(&task["Status"]["State"])), ago_text(&text(&task["Status"]["Timestamp"])).to_lowercase()),
            "Error": error,
            "Ports": ports(task),
        }));
    }
    out
}

/// Prints tasks, with the names of their services and nodes unless `no_resolve` is set.
///
/// # Errors
/// Fails if the daemon cannot be reached or the format is invalid.
pub async fn print(client: &Client, tasks: &[Value], show: Show<'_>) -> Result<(), Failure> {
    let names =
        if show.no_resolve || show.quiet { Names::default() } else { names_among(client, tasks, &own_nodes(tasks)).await? };
    let list = List { table: TABLE, quiet: "{{.ID}}", columns: COLUMNS, rows: rows(tasks, &names, show) };
    list.show(list::raw(show.format, show.quiet, "id: {{.ID}}", RAW), show.quiet)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn task(id: &str, slot: u64, created: &str, state: &str, err: &str) -> Value {
        json!({
            "ID": id, "ServiceID": "s1", "Slot": slot, "NodeID": "n1", "CreatedAt": created, "DesiredState": "running",
            "Status": {"State": state, "Timestamp": "2020-01-01T00:00:00Z", "Err": err},
            "Spec": {"ContainerSpec": {"Image": "nginx:1.27@sha256:0000"}},
        })
    }

    #[test]
    fn earlier_tasks_of_a_slot_are_marked() {
        let node = json!({"ID": "n1", "Description": {"Hostname": "host"}});
        let names = Names::new([("s1".to_owned(), "web".to_owned())], &[node]);
        let tasks = [
            task("t10", 10, "2020-01-01T00:00:00Z", "running", ""),
            task("old", 2, "2020-01-01T00:00:00Z", "failed", "task: non-zero exit (1): and something more"),
            task("new", 2, "2020-01-02T00:00:00Z", "running", ""),
        ];
        let show = Show { format: "", quiet: false, no_trunc: false, no_resolve: false };
        let rows = rows(&tasks, &names, show);
        let names: Vec<&str> = rows.iter().map(|r| r["Name"].as_str().unwrap()).collect();
        assert_eq!(names, ["web.2", " \\_ web.2", "web.10"]);
        assert_eq!(rows[1]["Error"], "\"task: non-zero exit (1): and …\"");
        assert_eq!(rows[0]["Image"], "nginx:1.27");
        assert!(rows[0]["CurrentState"].as_str().unwrap().starts_with("Running ") && rows[0]["Node"] == "host");
    }

    #[test]
    fn image_digest_is_omitted_if_there_is_a_tag() {
        assert_eq!(short_image("nginx:1@sha256:00"), "nginx:1");
        assert_eq!(short_image("docker.io/library/nginx:1"), "nginx:1");
        assert_eq!(short_image("a.b/c@sha256:00"), "a.b/c@sha256:00");
        assert_eq!(short_image("localhost:5000/c"), "localhost:5000/c");
    }
}
