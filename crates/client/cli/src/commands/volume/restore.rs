//! `volume restore`. The managers restore a volume that services use: they stop the services, and start them again. Other volumes and
//! directories are restored by one daemon.

use std::io::IsTerminal;
use std::time::Duration;

use serde_json::{Value, json};
use skep_own_api::backups::{Backup, BackupBody, BackupWork};
use skep_own_api::volumes::{MoveStatus, SwarmVolume, UseBody};
use skep_types::reason::Reason;
use tokio::time::Instant;

use super::backup::{absolute, follow, local_time, source, through_managers};
use super::place::{Place, Swarm};
use super::swarm::text;
use crate::app::{App, Failure};
use crate::client::{ClientError, escape};
use crate::grammar::Matches;
use crate::output::human::{ago_text, unsigned_size};
use crate::output::time::{Moment, parse_local};
use crate::output::{print, warn};
use crate::progress::show::Screen;
use crate::terminal::confirm;

const SECOND: Moment = 1_000_000_000;
/// Interval between two queries.
const POLL: Duration = Duration::from_millis(200);
/// Time for which the managers may be unable to answer, for example during an election.
const PATIENCE: Duration = Duration::from_secs(30);

/// Reads the value of a flag in seconds since 1970. A date without a time stands for the end of the day.
pub(in crate::commands) fn until(flag: &str, text: &str) -> Result<u64, Failure> {
    let invalid = || Failure::invalid_flag(flag, text, "use a time such as 2026-12-19T03:00:00, or '10 minutes ago'");
    if text.trim_end().ends_with(" ago") {
        let earlier = text.trim().parse::<jiff::Span>().and_then(|span| jiff::ZonedDateTime::now().checked_add(span));
        return earlier.ok().and_then(|at| u64::try_from(at.timestamp().as_second()).ok()).ok_or_else(invalid);
    }
    let at = parse_local(text).ok_or_else(invalid)?;
    Ok(u64::try_from(at / SECOND + if text.contains([':', 'T']) { 0 } else { 86_399 }).unwrap_or(0))
}

/// Builds the part of the request body that selects the files.
fn selection(matches: &Matches) -> Result<BackupBody, Failure> {
    if let Some(id) = matches.text("kept") {
        if let Some(flag) = ["from", "key", "endpoint", "at", "origin", "to"].iter().find(|flag| matches.given(flag)) {
            return Err(Failure::new(format!("--{flag} is for backups, and --kept for replaced files: use one of them")));
        }
        if id.is_empty() {
            return Err(Failure::invalid_flag("kept", id, "use an ID from skep volume ls --swarm --all"));
        }
        return Ok(BackupBody { kept: id.to_owned(), ..BackupBody::default() });
    }
    moment(matches)
}

/// Builds the part of the request body that selects a time in the backups.
pub(super) fn moment(matches: &Matches) -> Result<BackupBody, Failure> {
    let mut body = source(matches)?;
    body.until = matches.text("at").map(|text| until("at", text)).transpose()?;
    body.origin = matches.text("origin").map(str::to_owned);
    Ok(body)
}

pub(super) async fn run(app: &App, matches: &Matches) -> Result<u8, Failure> {
    if matches.given("path") {
        return super::files::restore(app, matches).await;
    }
    let (volume, to) = (matches.arg(0), matches.text_or_empty("to"));
    let is_scheduled = !["from", "key", "kept"].iter().any(|flag| matches.given(flag));
    if volume.is_empty() && (to.is_empty() || is_scheduled) {
        return Err(Failure::new(if is_scheduled { "name a volume" } else { "name a volume, or a directory with --to" }));
    }
    let mut body = selection(matches)?;
    let swarm = Swarm::of(app).await?;
    if is_scheduled {
        swarm.require_manager("--from")?;
    }
    if !to.is_empty() {
        if let Some(flag) = ["alone", "repin"].iter().find(|flag| matches.given(flag)) {
            return Err(Failure::new(format!("--{flag} has no effect with --to")));
        }
        body.directory = absolute(to)?;
        let (place, result) = if is_scheduled {
            body.node = matches.text("node").unwrap_or("self").into();
            let done = through_managers(app, volume, "to-directory", &body).await?;
            (matches.text("node").map(|node| format!(" on {node}")).unwrap_or_default(), described(&done))
        } else {
            let place = swarm.chosen(matches).await?.unwrap_or_else(|| Place::here(app));
            (place.on(), unsigned_size(on_node(&place, volume, to, body).await?))
        };
        print(&format!("{to}{place} is restored: {result}.\n"))?;
        return Ok(0);
    }
    let record = match swarm.record(volume).await {
        // Without a quorum, a user can still restore the files of this host.
        Err(_) if !is_scheduled && matches.text("node") == Some("self") => None,
        found => found?,
    };
    let has_users = record.as_ref().is_some_and(|record| !record.services.is_empty());
    if !is_scheduled && !has_users {
        return alone(app, matches, &swarm, record.as_ref(), body).await;
    }
    body.node = match (matches.text("node"), matches.text("kept")) {
        (Some(node), _) => node.into(),
        (None, Some(id)) => {
            swarm.locate_kept(matches, volume, id).await?.node.map_or("self".into(), |node| text(&node["ID"]).to_owned())
        }
        (None, None) => "".into(),
    };
    (body.alone, body.repin) = (matches.on("alone"), matches.on("repin"));
    with_services(app, matches, body, is_scheduled).await
}

/// Lets one daemon restore files. Returns their size.
async fn on_node(place: &Place, volume: &str, what: &str, mut body: BackupBody) -> Result<u64, Failure> {
    body.volume = volume.into();
    Ok(follow(place, "/skep/v1/backups/restore", &body, &format!("Restoring {what}")).await?.1)
}

/// Restores a volume that no service uses, as far as this daemon knows.
async fn alone(
    app: &App,
    matches: &Matches,
    swarm: &Swarm<'_>,
    record: Option<&SwarmVolume>,
    body: BackupBody,
) -> Result<u8, Failure> {
    let volume = matches.arg(0);
    let place = match (swarm.chosen(matches).await?, matches.text("kept"), record) {
        (Some(place), _, _) => place,
        (None, Some(id), _) => swarm.locate_kept(matches, volume, id).await?,
        (None, None, Some(record)) => swarm.holder(record).await?,
        (None, None, None) => match swarm.anywhere(volume).await? {
            Some(place) => place,
            None if swarm.is_worker() => {
                return Err(Failure::new(format!(
                    "{} has no volume {volume}, and only managers know which node does: run the command on a manager. To create the \
                     volume here, add --node self",
                    swarm.hostname()
                )));
            }
            None => Place::here(app),
        },
    };
    let bytes = on_node(&place, volume, volume, body).await?;
    let node = place.node.as_ref().map_or(swarm.node_id(), |node| text(&node["ID"]));
    if record.is_some_and(|record| record.node_id != node) {
        // Otherwise the next service with this volume would get the files of the previous holder.
        let used = use_files(app, volume, node).await;
        used.map_err(|e| Failure::new(format!("the files are restored{}, but the swarm does not use them: {e}", place.on())))?;
    }
    let on = if place.node.is_none() && !node.is_empty() { format!(" on {}", swarm.hostname()) } else { place.on() };
    print(&format!("{volume} is restored{on}: {}. Replaced files are kept for at least a day.\n", unsigned_size(bytes)))?;
    Ok(0)
}

/// Lets the swarm use the files of a node. The managers refuse that until the node has reported its new volume.
async fn use_files(app: &App, volume: &str, node: &str) -> Result<Value, ClientError> {
    let path = format!("/skep/v1/volumes/{}/use", escape(volume));
    let begun = Instant::now();
    loop {
        match app.unversioned().call("POST", &path, Some(&json!(UseBody { node: node.to_owned(), ..UseBody::default() }))).await
        {
            Err(ClientError::Refused { reason: Some(Reason::VolumeMissing), .. }) if begun.elapsed() < PATIENCE => {
                tokio::time::sleep(POLL).await;
            }
            result => return result,
        }
    }
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn total(answer: &BackupWork) -> u64 {
    answer.backups.iter().filter_map(|backup| backup.size).sum()
}

/// Describes the files of one volume. They are older than requested if the history has a gap.
pub(super) fn described(done: &BackupWork) -> String {
    let time = done.backups.first().map(|backup| format!(", as of {}", local_time(&backup.time))).unwrap_or_default();
    unsigned_size(total(done)) + &time
}

/// Returns the services that a restore stops.
fn stopped(chosen: &BackupWork) -> Vec<&str> {
    let mut names: Vec<&str> =
        chosen.services.iter().filter(|service| service.has_task).map(|service| service.name.as_str()).collect();
    // Each slot has its own entry.
    names.dedup();
    names
}

/// Returns a line for each volume of a restore.
pub(in crate::commands) fn files(chosen: &BackupWork) -> String {
    let line = |backup: &Backup| {
        let time = backup.time.as_str();
        let bytes = unsigned_size(backup.size.unwrap_or(0));
        let age = ago_text(time).to_lowercase();
        format!("{} on {} gets the files of {} ({age}, {bytes}).\n", backup.volume, chosen.hostname, local_time(time))
    };
    chosen.backups.iter().map(line).collect()
}

/// Describes what a restore would do.
fn question(chosen: &BackupWork) -> String {
    let host = chosen.hostname.as_str();
    let services = match stopped(chosen).join(", ") {
        names if names.is_empty() => names,
        names => format!("This restarts {names} on {host}. "),
    };
    files(chosen) + &services + "Replaced files are kept for at least a day."
}

/// Lets the managers choose the backups, asks the user, and follows the restore.
async fn with_services(app: &App, matches: &Matches, mut body: BackupBody, is_scheduled: bool) -> Result<u8, Failure> {
    let volume = matches.arg(0);
    let chosen = match through_managers(app, volume, "choose", &body).await {
        // `volume backup` reads one volume. A script that has stopped the service restores such backups one after the other.
        Err(apart) if !is_scheduled && apart.reason == Some(Reason::OtherVolume) => {
            body.alone = true;
            let chosen = through_managers(app, volume, "choose", &body).await?;
            if !stopped(&chosen).is_empty() {
                return Err(apart);
            }
            warn(&format!(
                "The other volumes of its services have no files of the same moment there, so only {volume} is restored."
            ));
            chosen
        }
        chosen => chosen?,
    };
    let question = question(&chosen);
    // A script that stops the service itself and names the backups has nothing left to confirm.
    if matches.on("yes") || (!is_scheduled && stopped(&chosen).is_empty()) {
        print(&format!("{question}\n"))?;
    } else if !std::io::stdin().is_terminal() {
        return Err(Failure::new(format!("{question}\nNothing was changed. To restore, add --yes")));
    } else if !confirm(false, &question)? {
        return Err(Failure::new("Nothing was changed"));
    }
    body.node = chosen.node_id.clone();
    let host = chosen.hostname.as_str();
    if chosen.services.is_empty() {
        let first =
            chosen.backups.first().ok_or_else(|| Failure::new(format!("the daemon has chosen no backup of {volume}")))?;
        (body.until, body.origin) = (Some(until("at", &first.time)?), Some(first.origin.clone()));
        body.backups.clone_from(&chosen.backups);
        let done = through_managers(app, volume, "to-volume", &body).await?;
        print(&format!("{volume} is restored on {host}: {}.\n", unsigned_size(total(&done))))?;
        return Ok(0);
    }
    carry_out(app, volume, body, &chosen).await?;
    report_services(app, &stopped(&chosen)).await
}

/// Lets the managers restore the backups that they have chosen, and waits for the end.
async fn carry_out(app: &App, volume: &str, mut body: BackupBody, chosen: &BackupWork) -> Result<(), Failure> {
    body.node.clone_from(&chosen.node_id);
    body.backups.clone_from(&chosen.backups);
    let begun = through_managers(app, volume, "restore", &body).await?;
    let path = format!("/skep/v1/volumes/{}/move", escape(volume));
    let mut screen = Screen::new(false);
    tokio::select! {
        ended = watch(app, &path, &begun.id, chosen, &mut screen) => ended?,
        _ = tokio::signal::ctrl_c() => {
            screen.end()?;
            match app.unversioned().call("DELETE", &path, None).await {
                Ok(_) => warn(&format!("cancelled: {volume} keeps its files")),
                Err(e) => warn(&Failure::from(e).message),
            }
            return Err(Failure::quiet(130));
        }
    }
    let volumes: Vec<&str> = chosen.backups.iter().map(|backup| backup.volume.as_str()).collect();
    let verb = if volumes.len() == 1 { "is" } else { "are" };
    print(&format!("{} {verb} restored on {}: {}.\n", volumes.join(", "), chosen.hostname, unsigned_size(total(chosen))))
}

/// Shows the progress until the restore has ended.
async fn watch(app: &App, path: &str, id: &str, chosen: &BackupWork, screen: &mut Screen) -> Result<(), Failure> {
    let mut answered = Instant::now();
    let mut sent = None;
    loop {
        match app.unversioned().get_as::<MoveStatus>(path).await {
            Ok(state) if state.id != id => return screen.end().and(Err(super::moving::vanished("restore"))),
            Err(ClientError::Refused { status: 404, .. }) => return screen.end().and(Err(super::moving::vanished("restore"))),
            Ok(state) if state.step == "done" => return screen.end(),
            Ok(state) if state.step == "cancelled" => {
                screen.end()?;
                return Err(Failure::new(format!("Nothing was restored: {}", state.error.as_deref().unwrap_or_default())));
            }
            Ok(state) => {
                answered = Instant::now();
                // The managers forget the number when the download is complete.
                sent = sent.max(state.sent);
                screen.rows(&[row(&MoveStatus { sent, ..state }, chosen)])?;
            }
            Err(ClientError::Refused { status: 500 | 503, .. }) if answered.elapsed() < PATIENCE => {}
            Err(e) => return Err(Failure::new(format!("{e}\nThe managers continue the restore: see skep why"))),
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Describes the current step.
fn row(state: &MoveStatus, chosen: &BackupWork) -> String {
    let (host, services) = (chosen.hostname.as_str(), stopped(chosen).join(", "));
    let row = match state.step.as_str() {
        "copying" => {
            // Without a terminal, each change is a line.
            let (sent, all) = (state.sent.unwrap_or(0), total(chosen));
            format!("Copying {} to {host} ({} %).", unsigned_size(all), (sent.saturating_mul(20) / all.max(1)).min(20) * 5)
        }
        "stopping" if !services.is_empty() => format!("Stopping {services}."),
        "switched" if !services.is_empty() => format!("Starting {services} on {host}."),
        _ => "Replacing the files.".to_owned(),
    };
    match state.error.as_deref().unwrap_or_default() {
        "" => row,
        error => format!("{row} Trying again after an error: {error}"),
    }
}

/// Fails unless the services that were stopped run again.
async fn report_services(app: &App, names: &[&str]) -> Result<u8, Failure> {
    Failure::all(waiting(app, |spec| names.contains(&text(&spec["Name"]))).await?)
}

/// Returns a failure for each of some services that lacks tasks.
pub(in crate::commands) async fn waiting(app: &App, is_selected: impl Fn(&Value) -> bool) -> Result<Vec<Failure>, Failure> {
    let all = app.client().await?.call("GET", "/services?status=true", None).await?;
    let is_waiting = |service: &&Value| {
        let (status, mode) = (&service["ServiceStatus"], &service["Spec"]["Mode"]);
        mode["Replicated"].is_object() && status["RunningTasks"].as_u64() < status["DesiredTasks"].as_u64()
    };
    let specs = list(&all).filter(is_waiting).map(|service| &service["Spec"]).filter(|spec| is_selected(spec));
    Ok(specs
        .map(|spec| text(&spec["Name"]))
        .map(|name| Failure::new(format!("{name} does not run yet: see skep why {name}")))
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::tests::{read, sample};

    #[test]
    fn date_stands_for_the_end_of_the_day() {
        let day = |text: &str| until("at", text).unwrap();
        assert_eq!(day("2026-12-19") - day("2026-12-19T00:00:00"), 86_399);
        assert!(until("at", "yesterday").is_err());
    }

    #[test]
    fn time_can_be_relative() {
        let seconds = || u64::try_from(crate::output::time::now() / SECOND).unwrap();
        for (text, distance) in [("10 minutes ago", 600), ("1 hour 5 seconds ago", 3605), ("90s ago", 90), (" 2h ago ", 7200)] {
            let (before, at, after) = (seconds(), until("at", text).unwrap(), seconds());
            assert!((before..=after).contains(&(at + distance)), "{text}");
        }
        for text in ["ago", " ago", "soon ago", "-5 minutes ago", "99 years ago"] {
            assert!(until("at", text).is_err(), "{text}");
        }
    }

    #[test]
    fn options_without_an_effect_are_rejected() {
        let of =
            |line: &str| selection(&read(&format!("volume restore v {line}"))).map(|body| json!(body)).map_err(|e| e.message);
        assert_eq!(of("--origin abc"), Ok(json!({"Origin": "abc"})));
        assert!(of("--kept abc --at 2026-12-19").unwrap_err().starts_with("--at is for backups"));
        let key = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&key, "0".repeat(64)).unwrap();
        assert!(of(&format!("--key {}", key.path().display())).unwrap_err().starts_with("--from is missing"));
    }

    #[test]
    fn question_names_the_files_and_the_services() {
        let services = json!([{"Name": "db", "HasTask": true}, {"Name": "dump", "HasTask": false}]);
        let backups = json!([{"Volume": "pg", "Time": "2020-06-15T12:00:00Z", "Size": 2000}]);
        let asked = question(&sample(&json!({"Hostname": "node2", "Services": services, "Backups": backups})));
        assert!(asked.starts_with("pg on node2 gets the files of 2020-06-1"), "{asked}");
        assert!(
            asked.ends_with(" years ago, 2kB).\nThis restarts db on node2. Replaced files are kept for at least a day."),
            "{asked}"
        );
    }
}
