//! `protect`: one setting of the swarm gives the stacks of `skep up` standbys and backups.

mod key;

use std::collections::BTreeSet;

use base64::Engine;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use skep_options::protect::{KEEP, SECRET, TO};
use skep_own_api::backups::Backup;
use skep_own_api::plan::{PlannedChange, StackBody};
use skep_types::history::{COMPOSE_LABEL, STACK_LABEL};
use skep_types::path::is_system;

use self::key::RecoveryKey;
use super::stack::managed::ManagedDeploy;
use super::up::{check_manager, run};
use crate::app::{App, Failure};
use crate::client::{ClientError, escape};
use crate::grammar::{Arity, Command, Matches};
use crate::output::{print, warn};
use crate::terminal::require_consent;

const FLAGS: &str = "
    --endpoint string URL of an S3 server other than that of AWS
    --key string File with the key of the backups, which is written if it does not exist (default skep-recovery.key)
    --off bool End the standbys and backups that no label requests
    --to string Target of the backups: s3://BUCKET/PREFIX, or a directory that all nodes have mounted
    -y --yes bool Do not prompt for confirmation";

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
    if let Some(flag) = setting
        && matches.on("off")
    {
        return Err(Failure::new(format!("conflicting options: --{flag} has no effect with --off")));
    }
    check_manager(app).await?;
    let labels = app.client().await?.call("GET", "/swarm", None).await?["Spec"]["Labels"].take();
    let mut to = text(&labels[TO]).to_owned();
    let old_secret = text(&labels[SECRET]);
    let mut secret = old_secret.to_owned();
    if matches.on("off") {
        if !to.is_empty() {
            let risk = format!(
                "Services get no further standbys and backups, unless their labels request them. The backups in {to} stay"
            );
            require_consent(matches.on("yes"), &risk)?;
        }
        (to, secret) = (String::new(), String::new());
    } else if setting.is_some() {
        let key = RecoveryKey::find(matches, &to)?;
        check_target(app, &key).await?;
        key.write()?;
        (to, secret) = (key.access.target.clone(), store_secret(app, &key.settings()).await?);
    } else if to.is_empty() {
        return Err(Failure::new(
            "this swarm is not protected: name a target for its backups, as in skep protect --to s3://BUCKET/PREFIX",
        ));
    }
    store_settings(app, &to, &secret).await?;
    let services = app.client().await?.call("GET", "/services", None).await?;
    let services = services.as_array().map_or(&[][..], Vec::as_slice);
    let stacks: BTreeSet<&str> =
        services.iter().filter_map(|service| service["Spec"]["Labels"][STACK_LABEL].as_str()).collect();
    let mut failures = Vec::new();
    for stack in stacks {
        failures.extend(apply(app, stack).await.err());
    }
    if !failures.is_empty() {
        let again = if to.is_empty() { "skep protect --off" } else { "skep protect" };
        failures.push(Failure::new(format!(
            "The swarm has the new settings, but these stacks keep their earlier ones. When their services run, repeat {again}"
        )));
    }
    Failure::all(failures)?;
    if !old_secret.is_empty() && old_secret != secret {
        // A label of a service may name it.
        let _ = app.client().await?.call("DELETE", &format!("/secrets/{}", escape(old_secret)), None).await;
    }
    if to.is_empty() {
        return print("This swarm is not protected\n").map(|()| 0);
    }
    services.iter().filter_map(|service| left_out(&service["Spec"])).for_each(|line| warn(&line));
    print(&format!(
        "The stacks of skep up have standbys, and backups in {to}: one at once, then each night at 03:00 UTC, keeping {KEEP}.\n"
    ))?;
    run(app, &["volume", "ls", "--swarm"]).await
}

/// Fails if the manager cannot read the target, or the key does not open the backups in it.
async fn check_target(app: &App, key: &RecoveryKey) -> Result<(), Failure> {
    let listed = app.unversioned().post_as::<Vec<Backup>>("/skep/v1/backups", &key.access).await;
    listed.map(drop).map_err(|error| {
        let hint = if key.is_new() { " If the target has backups already, name their key file with --key" } else { "" };
        Failure::new(format!("{}\nNothing was changed.{hint}", Failure::from(error).message))
    })
}

/// Stores the settings for the target as a secret, and returns its name.
async fn store_secret(app: &App, content: &str) -> Result<String, Failure> {
    // The same settings give the same name, so the services stay as they are.
    let name = format!("skep-backups-{}", hex::encode(&Sha256::digest(content)[..6]));
    let body = json!({"Name": name, "Data": base64::engine::general_purpose::STANDARD.encode(content)});
    match app.client().await?.call("POST", "/secrets/create", Some(&body)).await {
        Ok(_) | Err(ClientError::Refused { status: 409, .. }) => Ok(name),
        Err(error) => Err(error.into()),
    }
}

/// Sets the labels of the swarm. Empty values remove them.
async fn store_settings(app: &App, to: &str, secret: &str) -> Result<(), Failure> {
    let client = app.client().await?;
    let swarm = client.call("GET", "/swarm", None).await?;
    let mut spec = swarm["Spec"].clone();
    let mut labels = spec["Labels"].as_object().cloned().unwrap_or_default();
    labels.extend([(TO.to_owned(), json!(to)), (SECRET.to_owned(), json!(secret))]);
    labels.retain(|label, _| !to.is_empty() || ![TO, SECRET].contains(&label.as_str()));
    spec["Labels"] = labels.into();
    if spec == swarm["Spec"] { Ok(()) } else { super::swarm::send_spec(client, &swarm, &spec, "").await }
}

/// Brings a stack in line with the settings, and names what they leave out.
async fn apply(app: &App, stack: &str) -> Result<(), Failure> {
    let deploy = ManagedDeploy::of(app, stack).await?;
    deploy.await_turn().await?;
    let body = StackBody { protect: true, ..StackBody::default() };
    let plan = deploy.plan(&body).await?;
    for service in &plan.services {
        service.placement.iter().for_each(|line| warn(&format!("WARNING: {} {line}", service.name)));
    }
    if plan.services.iter().all(|service| service.change == PlannedChange::Keep) {
        return Ok(());
    }
    deploy.apply(body, &plan, true, true).await
}

/// Names the data of a service that the settings do not reach.
fn left_out(spec: &Value) -> Option<String> {
    let name = text(&spec["Name"]);
    let container = &spec["TaskTemplate"]["ContainerSpec"];
    let written =
        container["Mounts"].as_array()?.iter().filter(|mount| mount["ReadOnly"] != true && !text(&mount["Source"]).is_empty());
    let is_path = |mount: &&Value| mount["Type"] == "bind" && !is_system(std::path::Path::new(text(&mount["Source"])));
    let paths: Vec<&str> = written.clone().filter(is_path).map(|mount| text(&mount["Source"])).collect();
    if !paths.is_empty() {
        return Some(format!(
            "WARNING: {name} has neither a standby nor backups of {}: skep up adds them, or names the reason",
            paths.join(", ")
        ));
    }
    let is_reached = !container["Labels"][COMPOSE_LABEL].is_null()
        || [skep_options::protect::ADDED, skep_options::backup::BACKUP].iter().any(|label| !spec["Labels"][*label].is_null());
    let has_volume = written.into_iter().any(|mount| mount["Type"] == "volume");
    (has_volume && !is_reached)
        .then(|| format!("WARNING: {name} is left out: deploy it with skep up of this release, or give it labels"))
}
