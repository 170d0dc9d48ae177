//! `volume move`: moves a volume to another node, together with the task that uses it.

use std::time::Duration;

use serde_json::Value;
use skep_own_api::data::{DataReport, VolumeData};
use skep_own_api::volumes::{MoveBody, MoveStatus};
use tokio::time::Instant;

use crate::app::{App, Failure};
use crate::client::{Client, ClientError, escape};
use crate::commands::node;
use crate::grammar::Matches;
use crate::output::human::unsigned_size;
use crate::output::{print, warn};
use crate::progress::show::Screen;

/// Interval between two queries.
const POLL: Duration = Duration::from_millis(200);
/// Time for which the managers may be unable to answer, for example during an election.
const PATIENCE: Duration = Duration::from_secs(30);

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// The names in the progress.
struct Names {
    from: String,
    to: String,
    /// Empty if the move stops and starts no task.
    service: String,
}

pub(super) async fn run(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let volume = matches.arg(0);
    let client = app.unversioned();
    let path = format!("/skep/v1/volumes/{}/move", escape(volume));
    if matches.on("cancel") {
        if matches.args().len() > 1 {
            return Err(Failure::new("--cancel needs only the name of the volume"));
        }
        client.call("DELETE", &path, None).await?;
        print(&format!("{volume}\n"))?;
        return Ok(0);
    }
    if matches.args().len() < 2 {
        return Err(Failure::new(format!("to which node? For example: skep volume move {volume} node2")));
    }
    let target = node::find(app.client().await?, matches.arg(1)).await?;
    let from = matches.text("from").unwrap_or_default();
    let body = MoveBody {
        node: text(&target["ID"]).to_owned(),
        from: from.to_owned(),
        replace: matches.on("replace"),
        repin: matches.on("repin"),
    };
    if matches.on("detach") {
        begin(client, &path, &body, &target).await?;
        print(&format!("{volume}\n"))?;
        return Ok(0);
    }
    carry_out(app, volume, &target, &body).await.map(|_| 0)
}

/// Begins a move, and warns if it brings volumes to the node with their backups.
async fn begin(client: &Client, path: &str, body: &MoveBody, target: &Value) -> Result<MoveStatus, Failure> {
    // Managers of the previous release have no such report, and a warning must not prevent the move.
    let report: DataReport = client.get_as("/skep/v1/swarm/data").await.unwrap_or_default();
    let begun = client.post_as(path, body).await?;
    backup_warning(&report, &begun, text(&target["Description"]["Hostname"])).inspect(|warning| warn(warning));
    Ok(begun)
}

fn backup_warning(report: &DataReport, state: &MoveStatus, to: &str) -> Option<String> {
    let joins_backups = |volume: &&VolumeData| {
        state.volumes.contains(&volume.name)
            && volume.backup.as_ref().is_some_and(|backup| backup.node_id.as_ref() == Some(&state.to))
    };
    let names: Vec<&str> = report.volumes.iter().filter(joins_backups).map(|volume| volume.name.as_str()).collect();
    (!names.is_empty()).then(|| {
        format!(
            "WARNING: {to} has all backups of {}. After the move, they are lost together with the files, and new ones fail. Give the \
             label skep.backup.to another target, or move the files to another node",
            names.join(", ")
        )
    })
}

/// Moves a volume to a node and shows the progress. `body` is that of the request. Returns the names of all volumes that have moved.
pub(in crate::commands) async fn carry_out(
    app: &App,
    volume: &str,
    target: &Value,
    body: &MoveBody,
) -> Result<Vec<String>, Failure> {
    let client = app.unversioned();
    let path = format!("/skep/v1/volumes/{}/move", escape(volume));
    // Once the move has begun, only its own state may end the command.
    let nodes: Vec<Value> = app.client().await?.get_as("/nodes").await?;
    let begun = begin(client, &path, body, target).await?;
    let host = |node: &Value| text(&node["Description"]["Hostname"]).to_owned();
    let names = Names {
        from: nodes.iter().find(|node| node["ID"] == begun.from).map_or_else(|| begun.from.clone(), host),
        to: host(target),
        service: if begun.is_idle { String::new() } else { begun.service.clone() },
    };
    let interrupted = tokio::signal::ctrl_c();
    tokio::pin!(interrupted);
    let mut screen = Screen::new(false);
    tokio::select! {
        ended = follow(client, &path, &begun.id, &names, &mut screen) => {
            ended?;
            Ok(begun.volumes)
        }
        _ = &mut interrupted => {
            screen.end()?;
            match client.call("DELETE", &path, None).await {
                Ok(_) => warn(&format!("cancelled: {volume} stays on {}", names.from)),
                Err(e) => warn(&Failure::from(e).message),
            }
            Err(Failure::quiet(130))
        }
    }
}

/// Returns the error for a move or restore that the managers no longer know. They store the latest one of a service with that service.
pub(super) fn vanished(what: &str) -> Failure {
    Failure::new(format!(
        "the {what} has no result: its service was removed, or a later move or restore has replaced it. To see where the files are: skep \
         volume ls --swarm --all"
    ))
}

/// Shows the progress until the move with this ID has ended.
async fn follow(client: &Client, path: &str, id: &str, names: &Names, screen: &mut Screen) -> Result<(), Failure> {
    let mut answered = Instant::now();
    loop {
        match client.get_as::<MoveStatus>(path).await {
            Ok(state) if state.id != id => return screen.end().and(Err(vanished("move"))),
            Err(ClientError::Refused { status: 404, .. }) => return screen.end().and(Err(vanished("move"))),
            Ok(state) => {
                answered = Instant::now();
                let row = row(&state, names);
                if state.step == "cancelled" {
                    screen.end()?;
                    return Err(Failure::new(row));
                }
                screen.rows(&[row])?;
                if state.step == "done" {
                    return Ok(());
                }
                // The managers wait for a lost target without a limit.
                if let Some(error) = state.error.filter(|_error| state.step == "switched") {
                    return screen.end().and(Err(Failure::new(error)));
                }
            }
            Err(ClientError::Refused { status: 500 | 503, .. }) if answered.elapsed() < PATIENCE => {}
            Err(e) => return Err(e.into()),
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Describes the current step.
fn row(state: &MoveStatus, Names { from, to, service }: &Names) -> String {
    let volumes = state.volumes.join(", ");
    let error = state.error.as_deref().unwrap_or_default();
    let again = if error.is_empty() { String::new() } else { format!(" Trying again after an error: {error}") };
    // Without a service, only the files move.
    let is_alone = service.is_empty();
    let runs = if is_alone { String::new() } else { format!(" {service} keeps running.") };
    match state.step.as_str() {
        "copying" => {
            let sent = state.sent.unwrap_or(0);
            let progress = match state.size {
                // Without a terminal, each change is a line.
                Some(all) if all > 0 => format!("{} ({} %)", unsigned_size(all), (sent.saturating_mul(20) / all).min(20) * 5),
                _ => volumes,
            };
            format!("Copying {progress} to {to}.{runs}{again}")
        }
        "cancelled" if is_alone => format!("{volumes} did not move: {error}."),
        "done" if is_alone => format!("{volumes} is on {to}. {from} keeps its files for a day."),
        _ if is_alone => format!("Copying the last changes.{again}"),
        "preparing" => format!("Copying the latest changes. {service} keeps running.{again}"),
        "stopping" => format!("Stopping {service}.{again}"),
        "last-pass" => format!("Copying the last changes. {service} is stopped.{again}"),
        "switched" => format!("Starting {service} on {to}."),
        "cancelled" => format!("{volumes} did not move: {error}. {service} runs on {from}."),
        _ => format!("{service} runs on {to} with {volumes}. {from} keeps its files for a day."),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn move_to_the_node_with_the_backups_gives_a_warning() {
        let volume = |name, node| json!({"Name": name, "Backup": {"NodeID": node}});
        let report = json!({"Volumes": [volume("pg", "n2"), volume("wal", "n2"), volume("other", "n2"), volume("logs", "n3")]});
        let report: DataReport = serde_json::from_value(report).unwrap();
        let volumes = ["pg", "wal", "logs"].map(str::to_owned).to_vec();
        let to = |node: &str| {
            backup_warning(
                &report,
                &MoveStatus { to: node.to_owned(), volumes: volumes.clone(), ..MoveStatus::default() },
                node,
            )
        };
        assert!(to("n2").unwrap().starts_with("WARNING: n2 has all backups of pg, wal. "));
        assert_eq!(to("n4"), None);
    }

    #[test]
    fn progress_names_the_service_and_both_nodes() {
        let names = Names { from: "node1".to_owned(), to: "node3".to_owned(), service: "db".to_owned() };
        let of = |step: &str, error: Value| {
            let mut state = json!({"Step": step, "Service": "db", "Volumes": ["pg"], "Size": 10_200_000, "Sent": 5_200_000});
            state["Error"] = error;
            row(&crate::commands::tests::sample(&state), &names)
        };
        assert_eq!(of("copying", Value::Null), "Copying 10.2MB (50 %) to node3. db keeps running.");
        assert_eq!(of("cancelled", json!("node3 is full")), "pg did not move: node3 is full. db runs on node1.");
        assert_eq!(of("done", Value::Null), "db runs on node3 with pg. node1 keeps its files for a day.");
    }
}
