//! `volume backup` and `volume backups`, and the options that name a target.

use std::collections::BTreeSet;
use std::io::Read;

use serde_json::{Value, json};
use skep_own_api::backups::{Backup, BackupBody, BackupWork, ObjectStore};
use skep_units::key_file::{KeyFile, former_file_key};

use super::place::{Place, Swarm, hostname};
use crate::app::{App, Failure};
use crate::client::{ClientError, escape};
use crate::grammar::Matches;
use crate::output::human::{cause, unsigned_size};
use crate::output::list::{Column, List};
use crate::output::time::{parse_local, rfc3339_seconds};
use crate::output::warn;
use crate::platform;
use crate::progress::show::Screen;

/// Max size of a key file in bytes. A token of AWS has a few thousand characters.
const MAX_KEY: u64 = 64 << 10;
const COLUMNS: &[Column] = &[
    ("Volume", "VOLUME"),
    ("Time", "TIME"),
    ("Until", "ANY SECOND UNTIL"),
    ("Host", "HOST"),
    ("Files", "FILES"),
    ("Size", "SIZE"),
    ("Sent", "SENT"),
    ("Origin", "ORIGIN"),
    ("Damage", "DAMAGE"),
];
const TABLE: &str = "{{.Volume}}\t{{.Time}}\t{{.Host}}\t{{.Files}}\t{{.Size}}\t{{.Sent}}";
/// Max lost files that are named for a damaged backup.
const MAX_NAMED: usize = 10;

/// Returns the value of an environment variable, or an empty text. The first one that is set counts.
fn variable(names: &[&str]) -> String {
    names.iter().find_map(|name| std::env::var(name).ok().filter(|value| !value.is_empty())).unwrap_or_default()
}

/// Makes a path absolute, because the daemon has another directory.
pub(super) fn absolute(path: &str) -> Result<String, Failure> {
    let path = platform::node_path(path).map_err(|e| Failure::new(format!("{path}: {}", cause(&e))))?;
    Ok(path.display().to_string())
}

/// Reads a key file as the managers read the secret. Returns the other keys that version 0.1.0 took from it, too.
pub(in crate::commands) fn key(file: &str, is_reading: bool) -> Result<(KeyFile, Vec<String>), Failure> {
    let mut content = Vec::new();
    let read = std::fs::File::open(file).and_then(|file| file.take(MAX_KEY).read_to_end(&mut content));
    let advice = format!("create a key with 'openssl rand -hex 32 > {file}', and keep a copy of it on another host");
    read.map_err(|e| Failure::new(format!("read the key in {file}: {}: {advice}", cause(&e))))?;
    let read = match (KeyFile::read(&content), former_file_key(&content)) {
        (Ok(read), _) => read,
        // Version 0.1.0 accepted any text, and its backups must stay readable.
        (Err(e), Some(key)) if is_reading => {
            warn(&format!("{file}: {e}. Trying all of its text as the key."));
            KeyFile { key, ..KeyFile::default() }
        }
        (Err(e), _) => return Err(Failure::new(format!("read the key in {file}: {e}"))),
    };
    let former = read.former_keys(&content);
    Ok((read, former))
}

/// Builds the part of the request body that describes a target. `flag` names the option with its location.
fn target(matches: &Matches, flag: &str) -> Result<BackupBody, Failure> {
    let missing = |flag: &str, value: &str| Failure::new(format!("--{flag} is missing: for example --{flag} {value}"));
    let given = matches.text(flag).filter(|at| !at.is_empty());
    let Some(file) = matches.text("key").filter(|file| !file.is_empty()) else {
        return Err(if given.is_some() { missing("key", "backup.key") } else { missing(flag, "/mnt/nas/backups") });
    };
    let (mut file, former) = key(file, flag == "from")?;
    if skep_types::recovery::is_of_swarm(matches.arg(0)) && !file.stacks_key.is_empty() {
        file.key.clone_from(&file.stacks_key);
    }
    let named = file.target.clone();
    let location =
        given.or(Some(named.as_str()).filter(|at| !at.is_empty())).ok_or_else(|| missing(flag, "/mnt/nas/backups"))?;
    access(matches, location, file, former)
}

/// Completes the settings of a key file with the options and variables, for a target.
pub(in crate::commands) fn access(
    matches: &Matches,
    location: &str,
    file: KeyFile,
    former: Vec<String>,
) -> Result<BackupBody, Failure> {
    let mut body = BackupBody { key: file.key, former_keys: former, ..BackupBody::default() };
    if !location.starts_with("s3://") {
        if matches.given("endpoint") {
            return Err(Failure::new(format!("--endpoint is for targets such as s3://BUCKET/PREFIX, not for {location}")));
        }
        // The daemon explains where the backups of a node are.
        body.target = if location.starts_with("node:") { location.to_owned() } else { absolute(location)? };
        return Ok(body);
    }
    let or_variable = |value: String, names: &[&str]| if value.is_empty() { variable(names) } else { value };
    let endpoint = matches.text("endpoint").map_or(file.endpoint, str::to_owned);
    // The three parts of the access belong together.
    let [id, secret, token] = match file.id.is_empty() && file.secret.is_empty() {
        true => ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"].map(|name| variable(&[name])),
        false => [file.id, file.secret, file.token],
    };
    body.target = location.into();
    let store = body.s3.insert(ObjectStore {
        endpoint: or_variable(endpoint, &["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]),
        region: or_variable(file.region, &["AWS_REGION", "AWS_DEFAULT_REGION"]),
        id,
        secret,
        token,
        ca_bundle: String::new(),
    });
    let bundle = or_variable(file.ca_bundle, &["AWS_CA_BUNDLE"]);
    if !bundle.is_empty() {
        // The daemon may be on another host.
        let read = std::fs::File::open(&bundle).and_then(crate::options::read_text);
        store.ca_bundle = read.map_err(|e| Failure::new(format!("read AWS_CA_BUNDLE {bundle}: {}", cause(&e))))?;
    }
    Ok(body)
}

/// Shows the progress of a request. Returns its last numbers.
pub(super) async fn follow(place: &Place, path: &str, body: &BackupBody, what: &str) -> Result<(u64, u64), Failure> {
    let mut lines = place.client.start(path, &json!(body)).await.map_err(|e| place.failure(e))?;
    let mut screen = Screen::new(false);
    while let Some(line) = lines.json().await? {
        if let Some(error) = line["error"].as_str() {
            return Err(Failure::new(
                place.node.as_ref().map_or(error.to_owned(), |node| format!("{}: {error}", hostname(node))),
            ));
        }
        if let Some(warning) = line["stream"].as_str() {
            crate::output::note(warning);
        }
        let number = |key: &str| line["progressDetail"][key].as_u64().unwrap_or(0);
        let (current, total) = (number("current"), number("total"));
        if line["status"] == "done" {
            screen.end()?;
            return Ok((current, total));
        }
        if total > 0 {
            // Without a terminal, each change is a line.
            screen.rows(&[format!("{what}: {} ({} %)", unsigned_size(total), current.saturating_mul(20) / total * 5)])?;
        }
    }
    Err(Failure::new(format!("{what}: the daemon has ended the connection: try again")))
}

pub(super) async fn back_up(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let volume = matches.arg(0);
    if !["to", "key", "keep", "endpoint", "node"].iter().any(|flag| matches.given(flag)) {
        return back_up_as_scheduled(app, volume).await;
    }
    let mut body = target(matches, "to")?;
    body.keep = matches.text("keep").unwrap_or_default().into();
    let path = format!("/skep/v1/volumes/{}/backup", escape(volume));
    let place = Swarm::of(app).await?.locate(matches, volume).await?;
    let (sent, all) = follow(&place, &path, &body, &format!("Reading {volume}")).await?;
    let on = place.on();
    crate::output::print(&format!(
        "{volume}{on} is backed up: {}, of which {} were sent.\n",
        unsigned_size(all),
        unsigned_size(sent)
    ))?;
    Ok(0)
}

/// Lets the managers make the scheduled backup of a volume now.
async fn back_up_as_scheduled(app: &App, volume: &str) -> Result<u8, Failure> {
    Swarm::of(app).await?.require_manager("--to")?;
    let answer = through_managers(app, volume, "make", &BackupBody::default()).await?;
    if answer.backups.is_empty() {
        return Err(Failure::new(format!("the daemon has not reported a backup: see skep volume backups {volume}")));
    }
    let host = &answer.hostname;
    for backup in &answer.backups {
        let [all, sent] = [backup.size.unwrap_or(0), backup.sent].map(unsigned_size);
        crate::output::print(&format!("{} on {host} is backed up: {all}, of which {sent} were sent.\n", backup.volume))?;
    }
    Ok(0)
}

/// Builds the part of the request body that describes the target to read. It is empty for scheduled backups.
pub(super) fn source(matches: &Matches) -> Result<BackupBody, Failure> {
    if ["from", "key", "endpoint"].iter().any(|flag| matches.given(flag)) {
        target(matches, "from")
    } else {
        Ok(BackupBody::default())
    }
}

/// Lets the managers order a node to work on the backups of a volume.
pub(in crate::commands) async fn through_managers(
    app: &App,
    volume: &str,
    work: &str,
    body: &BackupBody,
) -> Result<BackupWork, Failure> {
    let path = format!("/skep/v1/swarm-backups/{}/{work}", escape(volume));
    Ok(app.unversioned().post_as(&path, body).await?)
}

/// Adds the backups to delete to a request, and asks the user about them.
fn select_for_prune(matches: &Matches, body: &mut BackupBody) -> Result<(), Failure> {
    let volume = matches.arg(0);
    if volume.is_empty() || matches.on("check") {
        return Err(Failure::new("--prune needs the name of a volume, and cannot be combined with --check"));
    }
    body.until = matches.text("until").map(|text| super::restore::until("until", text)).transpose()?;
    body.origin = matches.text("origin").map(str::to_owned);
    let parts = [("origin", " with the origin "), ("until", " until ")];
    let which: String = parts.iter().filter_map(|(flag, words)| Some(format!("{words}{}", matches.text(flag)?))).collect();
    let rest = if body.origin.is_some() { "the files in use" } else { "each origin" };
    let question = format!("This deletes the backups of {volume}{which}. The newest one of {rest} stays.");
    crate::terminal::require_consent(which.is_empty() || matches.on("yes"), &question)
}

/// Returns the volumes and dumps of which services have made scheduled backups.
async fn with_schedules(app: &App) -> Result<BTreeSet<String>, Failure> {
    let services: Vec<serde_json::Value> = app.client().await?.get_as("/services").await?;
    let items = services.iter().filter_map(|service| service["Backup"]["Volumes"].as_object()).flatten();
    let names: BTreeSet<String> = items.filter(|(_, item)| item["Last"].is_object()).map(|(name, _)| name.clone()).collect();
    if names.is_empty() {
        return Err(Failure::new("name a volume with scheduled backups, or a target: for example --from /mnt/nas/backups"));
    }
    Ok(names)
}

/// Returns the backups that the options select.
async fn backups(app: &App, matches: &Matches) -> Result<Vec<Backup>, Failure> {
    let volume = matches.arg(0);
    let work = ["prune", "check"].into_iter().find(|flag| matches.on(flag));
    let mut body = source(matches)?;
    if work == Some("prune") {
        select_for_prune(matches, &mut body)?;
    } else if let Some(flag) = ["origin", "until", "yes"].iter().find(|flag| matches.given(flag)) {
        return Err(Failure::new(format!("--{flag} has no effect without --prune")));
    }
    let is_scheduled = body.target.is_empty();
    let swarm = Swarm::of(app).await?;
    if is_scheduled {
        swarm.require_manager("--from")?;
        body.node = matches.text_or_empty("node").into();
        let names = if volume.is_empty() { with_schedules(app).await? } else { [volume.to_owned()].into() };
        let mut all = Vec::new();
        for name in names {
            let answer = through_managers(app, &name, work.unwrap_or("list"), &body).await?;
            if let omitted @ 1.. = answer.omitted {
                warn(&format!("{omitted} older backups are not shown. --from and --key list all of them."));
            }
            all.extend(answer.backups);
        }
        return Ok(all);
    }
    body.volume = volume.into();
    let path = &work.map_or_else(|| "/skep/v1/backups".to_owned(), |work| format!("/skep/v1/backups/{work}"));
    let place = swarm.chosen(matches).await?.unwrap_or_else(|| Place::here(app));
    let found = place.client.post_as(path, &body).await;
    // `volume backup` has written to the directory of the node with the volume.
    if matches!(found, Err(ClientError::Refused { status: 404, .. }))
        && !matches.given("node")
        && !volume.is_empty()
        && let Ok(holder @ Place { node: Some(_), .. }) = swarm.locate(matches, volume).await
    {
        return holder.client.post_as(path, &body).await.map_err(|e| holder.failure(e));
    }
    found.map_err(|e| place.failure(e))
}

pub(super) async fn ls(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let found = backups(app, matches).await?;
    List { table: &table(&found), quiet: "{{.Time}}", columns: COLUMNS, rows: found.iter().map(row).collect() }
        .show(app.format(matches.text("format"), "", false), false)?;
    if !matches.on("check") {
        return Ok(0);
    }
    if found.is_empty() {
        return Err(Failure::new("no backups were found, so nothing was checked: name their volume, or correct --from"));
    }
    Failure::all(found.iter().filter_map(damage).collect())?;
    warn(&format!("No damage in {} backups.", found.len()));
    Ok(0)
}

/// Returns the default table. It has the columns for origins, histories and damage only if they tell backups apart.
fn table(backups: &[Backup]) -> String {
    let readable = backups.iter().filter(|backup| backup.damaged != Some(true));
    let origins: BTreeSet<(&str, &str)> = readable.map(|backup| (backup.volume.as_str(), backup.origin.as_str())).collect();
    let volumes: BTreeSet<&str> = origins.iter().map(|(volume, _)| *volume).collect();
    let origin = if origins.len() > volumes.len() { "\t{{.Origin}}" } else { "" };
    let damage = if backups.iter().any(|backup| damage(backup).is_some()) { "\t{{.Damage}}" } else { "" };
    let until = if backups.iter().any(|backup| backup.history_until.is_some()) { "\t{{.Until}}" } else { "" };
    format!("{TABLE}{origin}{until}{damage}")
}

/// Describes the damage of a backup.
fn damage(backup: &Backup) -> Option<Failure> {
    let damage = backup.damage.as_ref().filter(|damage| !damage.is_empty())?;
    let lost = backup.lost_files.iter().flatten().take(MAX_NAMED);
    let lost: String = lost.flat_map(|path| ["\n  ", path.as_str()]).collect();
    Some(Failure::new(format!(
        "the backup of {} of {}: {damage}{lost}",
        backup.volume.as_str(),
        local_time(backup.time.as_str())
    )))
}

pub(in crate::commands) fn local_time(time: &str) -> String {
    parse_local(time).map_or_else(|| time.to_owned(), rfc3339_seconds)
}

fn row(backup: &Backup) -> Value {
    let time = local_time(backup.time.as_str());
    let damage = backup.damage.as_deref().unwrap_or_default();
    if backup.damaged == Some(true) {
        return json!({
            "Volume": backup.volume, "Time": time, "Host": "-", "Files": "-", "Size": "damaged", "Sent": "-", "Origin": "-",
            "Damage": damage, "Until": "-",
        });
    }
    json!({
        "Volume": backup.volume, "Host": backup.host, "Files": backup.files.unwrap_or(0).to_string(),
        "Size": unsigned_size(backup.size.unwrap_or(0)),
        "Time": time, "Sent": unsigned_size(backup.sent), "Origin": backup.origin.as_str(), "Damage": damage,
        "Until": backup.history_until.as_deref().map_or_else(|| "-".to_owned(), local_time),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::tests::{read, sample};

    const KEY: &str = "0123456789abcdef0123456789abcdef";

    fn target(matches: &Matches, flag: &str) -> Result<Value, Failure> {
        super::target(matches, flag).map(|body| json!(body))
    }

    #[test]
    fn key_file_is_read_like_the_secret() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("backup.env");
        let text =
            format!("SKEP_BACKUP_KEY='{KEY}'\r\nAWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=s\nAWS_ENDPOINT_URL=http://a");
        std::fs::write(&file, &text).unwrap();
        let of =
            |more: &str| target(&read(&format!("volume backup v --to s3://b --key {} {more}", file.display())), "to").unwrap();
        let body = of("");
        assert_eq!((&body["Key"], &body["FormerKeys"]), (&json!(KEY), &json!([text])));
        assert_eq!(
            (&body["S3"]["ID"], &body["S3"]["Secret"], &body["S3"]["Endpoint"]),
            (&json!("id"), &json!("s"), &json!("http://a"))
        );
        assert_eq!(of("--endpoint http://b")["S3"]["Endpoint"], "http://b");
    }

    #[test]
    fn origins_and_damage_get_a_column_when_they_matter() {
        let of =
            |volume: &str, origin: &str, damage: &str| sample(&json!({"Volume": volume, "Origin": origin, "Damage": damage}));
        assert_eq!(table(&[of("a", "1", ""), of("a", "1", ""), of("b", "2", "")]), TABLE);
        assert!(table(&[of("a", "1", ""), of("a", "2", "")]).ends_with("{{.Sent}}\t{{.Origin}}"));
        assert!(table(&[of("a", "1", "a pack is missing")]).ends_with("{{.Sent}}\t{{.Damage}}"));
    }

    #[test]
    fn damaged_backup_has_a_time_and_no_size() {
        let backup = sample(
            &json!({"Volume": "v", "Time": "2026-12-19T03:00:00Z", "Host": "", "Files": 0, "Size": 0, "Sent": 0, "Damaged": true}),
        );
        let row = row(&backup);
        assert!(row["Time"].as_str().unwrap().starts_with("2026-12-"), "{row}");
        assert_eq!((&row["Size"], &row["Files"]), (&json!("damaged"), &json!("-")));
    }

    #[test]
    fn missing_options_are_named() {
        let of = |line: &str| target(&read(&format!("volume backup {line}")), "to").unwrap_err().message;
        assert!(of("v").starts_with("--to is missing"));
        assert!(of("v --to /b").starts_with("--key is missing"));
        assert!(of("v --to /b --key /nowhere/key").contains("openssl rand -hex 32"));
    }

    #[test]
    fn relative_target_becomes_absolute() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("key");
        std::fs::write(&file, KEY).unwrap();
        let body = target(&read(&format!("volume backup v --to a/b --key {}", file.display())), "to").unwrap();
        let here = std::env::current_dir().unwrap();
        assert_eq!(body, json!({"Key": KEY, "Target": here.join("a/b").display().to_string()}));
    }
}
