//! `protect`: one setting of the swarm gives its services standbys and backups.

pub(super) mod key;
mod restart;
mod shared;

use std::time::{Duration, Instant, UNIX_EPOCH};

use base64::Engine;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use skep_options::protect::{KEEP, NO_TARGET, SECRET, SINCE, TO, ZONE, stacks_secret};
use skep_own_api::backups::Backup;
use skep_own_api::data::DataReport;
use skep_own_api::recovery::RecoveryReport;
use skep_types::migrations::PREVIOUS;
use skep_types::path::is_system;

use self::key::RecoveryKey;
use super::up::{check_manager, run};
use crate::app::{App, Failure};
use crate::client::{ClientError, escape};
use crate::grammar::{Arity, Command, Matches};
use crate::output::{print, warn};
use crate::response::optional;
use crate::terminal::require_consent;

/// Interval at which the state of the backup is requested.
const POLL: Duration = Duration::from_millis(200);
/// Time after which a failure of the backup counts.
const FAILING: Duration = Duration::from_secs(10);

const FLAGS: &str = "
    --endpoint string URL of an S3 server other than that of AWS
    --key string File with the key of the backups, which is written if it does not exist (default ~/.config/skep/SWARM/skep-recovery.key)
    --off bool End the standbys and backups that no label requests
    --to string Target of the backups: s3://BUCKET/PREFIX, or a directory that all nodes have mounted
    -y --yes bool Do not prompt for confirmation, also before a restart
    --zone string Time zone of the backups, such as Europe/Berlin (default UTC)";

/// `protect`.
pub(super) const PROTECT: Command =
    Command::new("protect", "[OPTIONS]", "Give all stacks standbys and backups", Arity::None, &[FLAGS], |a, m| {
        Box::pin(protect(a, m))
    })
    .with_examples(&["protect --to s3://backups/prod", "protect", "protect --off"]);

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

async fn protect(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let setting = ["to", "key", "endpoint"].into_iter().find(|flag| matches.given(flag));
    if let Some(flag) = setting.or(matches.given("zone").then_some("zone"))
        && matches.on("off")
    {
        return Err(Failure::new(format!("conflicting options: --{flag} has no effect with --off")));
    }
    check_manager(app).await?;
    let Some(report) = optional(app.unversioned().get_as::<RecoveryReport>("/skep/v1/recovery").await)? else {
        return Err(Failure::new("protect the swarm: this manager does not support protection: use a manager with Skep"));
    };
    let swarm = app.client().await?.call("GET", "/swarm", None).await?;
    let labels = &swarm["Spec"]["Labels"];
    let mut to = text(&labels[TO]).to_owned();
    let is_new = to.is_empty();
    let old_secret = text(&labels[SECRET]);
    let mut secret = old_secret.to_owned();
    if matches.on("off") || matches.given("zone") || setting.is_some() || to.is_empty() {
        require_upgraded(app).await?;
    }
    if matches.on("off") {
        if !to.is_empty() {
            let risk =
                "Services get no further standbys and backups, unless their labels request them. The existing backups stay";
            require_consent(matches.on("yes"), risk)?;
        }
        (to, secret) = (String::new(), String::new());
    } else if setting.is_some() {
        let key = RecoveryKey::find(matches, text(&swarm["ID"]), &to)?;
        key.require_lasting()?;
        let has_backups = check_target(app, &key).await?;
        if key.access.target.starts_with('/') {
            shared::check(app, &key.access.target).await?;
        }
        if key.access.target == to && report.time.is_some() && !has_backups {
            let risk =
                format!("{to} has lost the backups of this swarm, or is not mounted. The swarm starts again without them");
            require_consent(matches.on("yes"), &risk)?;
        }
        if let Some(zone) = matches.text("zone") {
            // The managers refuse an unknown zone, which must not leave a key file.
            store_settings(app, &to, &secret, Some(zone), false).await?;
        }
        key.write()?;
        (to, secret) = (key.access.target.clone(), store_secrets(app, key.secrets()).await?);
    } else if to.is_empty() {
        NO_TARGET.clone_into(&mut to);
    }
    if matches.given("zone") && secret.is_empty() {
        return Err(Failure::new("--zone has no effect without backups: add --to s3://BUCKET/PREFIX"));
    }
    let zone = matches.text("zone").or(labels[ZONE].as_str()).filter(|zone| !zone.is_empty() && *zone != "UTC");
    store_settings(app, &to, &secret, Some(zone.unwrap_or_default()), setting.is_some()).await?;
    if !old_secret.is_empty() && old_secret != secret {
        for name in [old_secret, &stacks_secret(old_secret)] {
            // A label of a service may name it.
            let _ = app.client().await?.call("DELETE", &format!("/secrets/{}", escape(name)), None).await;
        }
    }
    if to.is_empty() {
        return print("This swarm is not protected\n").map(|()| 0);
    }
    let services: Vec<Value> = app.client().await?.get_as("/services").await?;
    let data: DataReport = app.unversioned().get_as("/skep/v1/swarm/data").await?;
    let lacks = data.services.into_iter().flat_map(|service| service.lacks);
    for line in services.iter().flat_map(|service| paths_left_out(&service["Spec"])).chain(lacks) {
        warn(&format!("WARNING: {line}"));
    }
    restart::offer(app, &services, is_new, matches.on("yes")).await?;
    if to == NO_TARGET {
        print("Services with volumes have standbys, but no backups. For those, run skep protect --to s3://BUCKET/PREFIX\n")?;
    } else {
        await_backup(app).await?;
        let zone = zone.unwrap_or("UTC");
        print(&format!(
            "Services with volumes have standbys, and backups in {to} each night at 03:00 {zone}, keeping {KEEP}.\n\
             Their volumes that have never had a backup get one at once. For others, run skep volume backup VOLUME.\n"
        ))?;
    }
    run(app, &["volume", "ls", "--swarm"]).await
}

/// Fails if a manager runs the previous release. As the leader, it would store the settings and leave the services as they are.
async fn require_upgraded(app: &App) -> Result<(), Failure> {
    let nodes: Vec<Value> = app.client().await?.get_as("/nodes").await?;
    let mut managers = nodes.iter().filter(|node| node["Spec"]["Role"] == "manager").map(|node| &node["Description"]);
    let Some(old) = managers.find(|node| node["Engine"]["EngineVersion"] == PREVIOUS.version) else { return Ok(()) };
    let (host, version) = (text(&old["Hostname"]), PREVIOUS.version);
    Err(Failure::new(format!("protect the swarm: the manager {host} runs Skep {version}: run skep host upgrade first")))
}

/// Waits until the target has the stacks.
pub(super) async fn await_backup(app: &App) -> Result<(), Failure> {
    let begun = Instant::now();
    let mut is_announced = false;
    loop {
        let report: RecoveryReport = app.unversioned().get_as("/skep/v1/recovery").await?;
        if report.is_rehearsal {
            return Err(Failure::new(skep_types::backup::IN_REHEARSAL));
        }
        if report.is_current {
            return Ok(());
        }
        // A failure with earlier settings stays until the next attempt has ended.
        if let Some(error) = report.error.filter(|_error| begun.elapsed() > FAILING) {
            return Err(Failure::new(format!("The backup of the stacks has failed, and the managers try again: {error}")));
        }
        if begun.elapsed() > FAILING && !std::mem::replace(&mut is_announced, true) {
            print("Waiting for the backup of the stacks and their images. After Ctrl-C, the managers continue it\n")?;
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Makes the target of a key file that of the swarm.
pub(super) async fn use_key(app: &App, key: &RecoveryKey) -> Result<(), Failure> {
    store_settings(app, &key.access.target, &store_secrets(app, key.secrets()).await?, None, true).await
}

/// Fails if the manager cannot read the target, or the key does not open the backups in it. Returns true if it has any.
async fn check_target(app: &App, key: &RecoveryKey) -> Result<bool, Failure> {
    let client = app.unversioned();
    let has_backups = async {
        let volumes: Vec<Backup> = client.post_as("/skep/v1/backups", &key.access).await?;
        match client.post_as::<Vec<Backup>>("/skep/v1/backups", &key.of_stacks()).await {
            // The target exists, and has no stacks yet.
            Err(ClientError::Refused { status: 404, .. }) => Ok(!volumes.is_empty()),
            stacks => stacks.map(|stacks| !volumes.is_empty() || !stacks.is_empty()),
        }
    };
    has_backups.await.map_err(|error: ClientError| {
        let hint = if key.is_new() { " If the target has backups already, name their key file with --key" } else { "" };
        Failure::new(format!("{}\nNothing was changed.{hint}", Failure::from(error).message))
    })
}

/// Stores the settings for the target as secrets, and returns the name of the first one.
async fn store_secrets(app: &App, contents: [String; 2]) -> Result<String, Failure> {
    // The same settings give the same name, so the services stay as they are.
    let name = format!("skep-backups-{}", hex::encode(&Sha256::digest(contents.concat())[..6]));
    for (name, content) in [name.clone(), stacks_secret(&name)].into_iter().zip(contents) {
        let body = json!({"Name": name, "Data": base64::engine::general_purpose::STANDARD.encode(content)});
        match app.client().await?.call("POST", "/secrets/create", Some(&body)).await {
            Ok(_) | Err(ClientError::Refused { status: 409, .. }) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(name)
}

/// Sets the labels of the swarm. Empty values remove them, and without a zone, the present one stays. `is_named` means that the user
/// has named the target, and so accepts it as it is.
async fn store_settings(app: &App, to: &str, secret: &str, zone: Option<&str>, is_named: bool) -> Result<(), Failure> {
    let client = app.client().await?;
    let swarm = client.call("GET", "/swarm", None).await?;
    let mut spec = swarm["Spec"].clone();
    let mut labels = spec["Labels"].as_object().cloned().unwrap_or_default();
    let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs().to_string();
    let since = if secret.is_empty() { Some("") } else { is_named.then_some(now.as_str()) };
    for (label, value) in
        [(TO, to), (SECRET, secret)].into_iter().chain(since.map(|since| (SINCE, since))).chain(zone.map(|zone| (ZONE, zone)))
    {
        if value.is_empty() {
            labels.remove(label);
        } else {
            labels.insert(label.to_owned(), json!(value));
        }
    }
    spec["Labels"] = labels.into();
    if spec == swarm["Spec"] { Ok(()) } else { super::swarm::send_spec(client, &swarm, &spec, "").await }
}

/// Names the bind mounts in which a service keeps data.
fn paths_left_out(spec: &Value) -> Option<String> {
    let name = text(&spec["Name"]);
    let container = &spec["TaskTemplate"]["ContainerSpec"];
    let written =
        container["Mounts"].as_array()?.iter().filter(|mount| mount["ReadOnly"] != true && !text(&mount["Source"]).is_empty());
    let is_path = |mount: &&Value| mount["Type"] == "bind" && !is_system(std::path::Path::new(text(&mount["Source"])));
    let paths: Vec<&str> = written.filter(is_path).map(|mount| text(&mount["Source"])).collect();
    (!paths.is_empty()).then(|| {
        format!("{name} has neither a standby nor backups of {}: skep up adds them, or names the reason", paths.join(", "))
    })
}
