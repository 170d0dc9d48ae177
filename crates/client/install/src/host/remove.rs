//! `host rm`: moves the tasks of hosts elsewhere, removes them from the swarm and uninstalls Skep.

use std::time::Duration;

use serde_json::Value;
use skep_cli::app::{App, Failure};
use skep_cli::client::{escape, query};
use skep_cli::commands::node::{set_field, update_spec, volumes};
use skep_cli::grammar::Matches;
use skep_cli::options::filter;
use skep_cli::output::{print, warn};
use skep_cli::progress::drain::active_tasks;
use skep_cli::terminal::require_yes;

use super::member::{self, Members};
use super::{text, wait_until, with_leader};
use crate::handover::Handover;

/// Time limit for tasks to end on a drained node. Services can define a longer stop grace period, but few do.
const DRAIN_LIMIT: Duration = Duration::from_secs(300);
/// Time limit for a manager to become a worker, and for the swarm to have a leader.
const DEMOTION_LIMIT: Duration = Duration::from_secs(120);

pub(super) async fn remove(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let mut members = Members::load(app).await?;
    let found: Result<Vec<Value>, String> = matches.args().iter().map(|n| member::find(&members.nodes, n).cloned()).collect();
    let (nodes, is_lost) = (found?, matches.on("lost"));
    if is_lost && let Some(flag) = ["keep-data", "delete-data"].into_iter().find(|flag| matches.on(flag)) {
        return Err(Failure::new(format!("--lost does not connect to the host: use it without --{flag}")));
    }
    let keep_data = crate::keeps_data(matches)?;
    for node in &nodes {
        check(node, is_lost, members.is_local(node))?;
        if members.is_serving(node) {
            let other = "`skep context update NAME --docker host=ssh://USER@MANAGER`";
            return Err(Failure::new(format!(
                "{} is the manager that this command uses: select another one first, with {other}",
                member::name(node)
            )));
        }
    }
    if !is_lost {
        for node in &nodes {
            Handover::expected(members.client, text(&node["ID"]), &nodes)
                .await
                .map_err(|e| format!("{}: {e}", member::name(node)))?;
        }
    }
    let names: Vec<&str> = nodes.iter().map(member::name).collect();
    let is_forced = matches.on("force");
    let risks = volumes::describe_risks(app, &nodes.iter().collect::<Vec<_>>(), !is_lost && !is_forced).await?;
    if is_forced && !risks.is_empty() {
        warn(risks.trim_end());
    }
    require_yes(is_forced, format!("{}\n{risks}", warning(&names.join(", "), is_lost, keep_data)).trim_end())?;
    for node in &nodes {
        let removed = if is_lost { forget(&members, node).await } else { uninstall(&members, node, keep_data).await };
        removed.map_err(|e| Failure::new(format!("{}: {e}", member::name(node))))?;
        members.logins.set(text(&node["ID"]), None)?;
        print(&format!("{}\n", member::name(node)))?;
    }
    members.nodes.retain(|other| nodes.iter().all(|node| node["ID"] != other["ID"]));
    super::add::advice(&members.nodes).iter().for_each(|text| warn(text));
    Ok(0)
}

/// Rejects nodes that must be removed in another way.
fn check(node: &Value, is_lost: bool, is_local: bool) -> Result<(), Failure> {
    let (name, state) = (member::name(node), text(&node["Status"]["State"]));
    match (is_lost, state) {
        _ if is_local => {
            Err(Failure::new(format!("{name} is this host: run the command on another manager, or 'skep uninstall' here")))
        }
        (true, "ready") => Err(Failure::new(format!("{name} is ready, not lost: leave out --lost"))),
        (false, state) if state != "ready" => {
            Err(Failure::new(format!("{name} is {state}: start the host first, or use --lost if it is gone for good")))
        }
        _ => Ok(()),
    }
}

fn warning(names: &str, is_lost: bool, keep_data: bool) -> String {
    if is_lost {
        return format!("WARNING! This removes {names} from the swarm. Data on lost hosts cannot be moved.");
    }
    let data = if keep_data { "" } else { ", images, volumes" };
    format!("WARNING! This removes {names} from the swarm, and Skep from the hosts, with all containers{data} and settings.")
}

/// Makes a node a worker, because managers cannot be removed.
async fn demote(members: &Members<'_>, node: &Value) -> Result<(), String> {
    if node["Spec"]["Role"] == "worker" {
        return Ok(());
    }
    set(members, node, "Role", "worker").await?;
    let is_worker = async || {
        let node = members.refresh(node).await?;
        if node["ManagerStatus"].is_null() { Ok(()) } else { Err("it is still a manager".to_owned()) }
    };
    wait_until(DEMOTION_LIMIT, is_worker).await
}

/// Sets a field of a node's spec.
pub(super) async fn set(members: &Members<'_>, node: &Value, field: &str, value: &str) -> Result<(), String> {
    change(members, node, |spec| set_field(spec, field, value)).await
}

/// Changes a node's spec. `edit` returns false if there is nothing to do.
pub(super) async fn change(members: &Members<'_>, node: &Value, edit: impl Fn(&mut Value) -> bool) -> Result<(), String> {
    let update = async || {
        let updated = update_spec(members.client, text(&node["ID"]), |spec| Ok(edit(spec))).await;
        updated.map(drop).map_err(|e| e.message)
    };
    with_leader(DEMOTION_LIMIT, update).await
}

/// Removes the entry of a node.
async fn forget(members: &Members<'_>, node: &Value) -> Result<(), String> {
    demote(members, node).await?;
    let path = format!("/nodes/{}?force=1", escape(text(&node["ID"])));
    let delete = async || members.client.call("DELETE", &path, None).await.map(drop).map_err(|e| e.to_string());
    with_leader(DEMOTION_LIMIT, delete).await
}

/// Waits until a drained node has no tasks.
pub(super) async fn await_empty(members: &Members<'_>, node: &Value) -> Result<(), String> {
    let tasks = query("/tasks", &[("filters", &filter("node", &[text(&node["ID"])]))]);
    let is_empty = async || {
        let tasks = members.client.call("GET", &tasks, None).await.map_err(|e| e.to_string())?;
        match active_tasks(tasks.as_array().map(Vec::as_slice).unwrap_or_default()) {
            0 => Ok(()),
            n => Err(format!("{n} tasks still run there; run the same command again to continue")),
        }
    };
    wait_until(DRAIN_LIMIT, is_empty).await
}

/// Moves the tasks of a node elsewhere, uninstalls Skep on its host and removes its entry.
async fn uninstall(members: &Members<'_>, node: &Value, keep_data: bool) -> Result<(), String> {
    // Connect first: a host that cannot be reached must not be drained.
    let session = members.connect(node).await?;
    // The question, and the removal of earlier hosts, may have taken minutes.
    let handover = Handover::expected(members.client, text(&node["ID"]), &[]).await?;
    set(members, node, "Availability", "drain").await?;
    await_empty(members, node).await?;
    handover.wait().await?;
    demote(members, node).await?;
    let host = session.client();
    let has_noticed = async || {
        let info = host.call("GET", "/info", None).await.map_err(|e| e.to_string())?;
        if info["Swarm"]["ControlAvailable"] == true { Err("its daemon is still a manager".to_owned()) } else { Ok(()) }
    };
    wait_until(DEMOTION_LIMIT, has_noticed).await?;
    let data = if keep_data { "--keep-data" } else { "--delete-data" };
    session.run(&format!("skep uninstall --force {data} < /dev/null")).await?;
    forget(members, node).await
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_suitable_nodes_are_removed() {
        let node = |state: &str| json!({"Description": {"Hostname": "a"}, "Status": {"State": state}});
        let error = |state: &str, lost: bool, local: bool| check(&node(state), lost, local).unwrap_err().message;
        assert_eq!(check(&node("ready"), false, false), Ok(()));
        assert_eq!(check(&node("down"), true, false), Ok(()));
        assert!(error("ready", true, false).contains("leave out --lost"));
        assert!(error("down", false, false).contains("use --lost"));
        assert!(error("ready", false, true).contains("is this host"));
    }
}
