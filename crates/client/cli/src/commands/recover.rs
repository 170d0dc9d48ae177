//! `recover`: brings the stacks of a lost swarm back from its target. The managers decide each step, and skip what is done.

use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::time::{Duration, Instant};

use serde_json::Value;
use skep_own_api::recovery::{MissingVolume, RecoveryBody, RecoveryView};
use skep_types::recovery::END_REHEARSAL;

use super::protect::key::RecoveryKey;
use super::protect::{await_backup, use_key};
use super::stack::managed::ManagedDeploy;
use super::swarm::status::columns;
use super::up::{check_manager, failed_jobs, run, show_stack_addresses};
use super::volume::backup::local_time;
use super::volume::restore::until;
use crate::app::{App, Failure};
use crate::grammar::{Arity, Command, Matches};
use crate::output::human::{ago_text, unsigned_size};
use crate::output::{print, warn};
use crate::terminal::{prompt, require_consent};

/// Time for the node of a new swarm to become ready, and the interval at which that is checked.
const FIRST_REPORT: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(50);

const FLAGS: &str = "
    --at string Recover the stacks and files of this time
    --endpoint string URL of an S3 server other than that of AWS
    --from string Directory, or s3://BUCKET/PREFIX (default: the target in the key file)
    --key string File that skep protect has written (default skep-recovery.key, or the only one below ~/.config/skep)
    --origin list* Choose the swarm if the target has several, or the files of a volume with VOLUME=ORIGIN
    --rehearse bool Write nothing to the target, order no certificates, send no alerts, and start no scheduled jobs
    --replace bool Take the place of the lost swarm
    -y --yes bool Do not prompt for confirmation";

/// `recover`.
pub(super) const RECOVER: Command = Command::new(
    "recover",
    "[OPTIONS] [STACK...]",
    "Bring back all stacks with their data from the backups of skep protect",
    Arity::AtLeast(0),
    &[FLAGS],
    |a, m| Box::pin(recover(a, m)),
)
.with_examples(&["recover --key skep-recovery.key --replace", "recover --rehearse shop"]);

/// Returns whether the swarm takes the place of the one in the backup.
fn replaces(matches: &Matches) -> Result<bool, Failure> {
    let missing = "add --replace if the swarm is lost, or --rehearse if it still runs";
    match (matches.on("replace"), matches.on("rehearse")) {
        (true, true) => Err(Failure::new("conflicting options: use either --replace or --rehearse")),
        (false, false) if matches.on("yes") || !std::io::stdin().is_terminal() => Err(Failure::new(missing)),
        (false, false) => match prompt("Type replace if the swarm is lost, or rehearse if it still runs: ")?.as_str() {
            "replace" => Ok(true),
            "rehearse" => Ok(false),
            _ => Err(Failure::new(format!("Nothing was changed: {missing}"))),
        },
        (replaces, _) => Ok(replaces),
    }
}

/// Lets a host without a swarm begin one, but only if the target can be read. Returns true if it did.
async fn begin_swarm(app: &App, key: &RecoveryKey) -> Result<bool, Failure> {
    let info = app.client().await?.call("GET", "/info", None).await?;
    let is_new = info["Swarm"]["LocalNodeState"] == "inactive";
    if is_new {
        app.unversioned().post_as::<Value>("/skep/v1/backups", &key.of_stacks()).await?;
        let advice = |e: Failure| {
            Failure::new(format!("{}\nRun skep swarm init with the options that it needs, then try again", e.message))
        };
        run(app, &["swarm", "init"]).await.map_err(advice)?;
        // The plan needs the node and its volumes. If it does not become ready, the managers say so.
        let is_ready = |nodes: Vec<Value>| nodes.iter().any(|node| node["Status"]["State"] == "ready");
        let limit = Instant::now() + FIRST_REPORT;
        while !is_ready(app.client().await?.get_as("/nodes").await?) && Instant::now() < limit {
            tokio::time::sleep(POLL).await;
        }
    }
    Ok(is_new)
}

/// True if nothing is left to restore.
fn is_complete(view: &RecoveryView) -> bool {
    view.stacks.values().all(Vec::is_empty) && view.volumes.is_empty()
}

/// Describes the work.
fn describe(view: &RecoveryView) -> String {
    let time = &view.backup.time;
    let stacks: Vec<&str> =
        view.stacks.iter().filter(|(_, missing)| !missing.is_empty()).map(|(name, _)| name.as_str()).collect();
    let age = ago_text(time).to_lowercase();
    let mut text = match stacks.join(", ") {
        _ if is_complete(view) => format!("This swarm has all services in the backup of {} ({age}).\n", local_time(time)),
        names if names.is_empty() => format!("Volumes from the backup of {} ({age}):\n", local_time(time)),
        names => format!("Stacks from the backup of {} ({age}): {names}\n", local_time(time)),
    };
    let row = |MissingVolume { name, hostname, directory, backup }: &MissingVolume| {
        let backup = backup.clone().unwrap_or_default();
        let size = unsigned_size(backup.size.unwrap_or(0));
        vec![name.clone(), size, local_time(&backup.time), hostname.clone(), directory.clone().unwrap_or_default()]
    };
    if !view.volumes.is_empty() {
        let heads = ["VOLUME", "SIZE", "BACKUP", "NODE", "DIRECTORY"].map(str::to_owned).to_vec();
        text += &columns(&std::iter::once(heads).chain(view.volumes.iter().map(row)).collect::<Vec<_>>());
    }
    text + &view.warnings.iter().map(|warning| format!("WARNING: {warning}\n")).collect::<String>()
}

/// The requests of one recovery.
struct Recovery<'a> {
    app: &'a App,
    body: RecoveryBody,
}

impl Recovery<'_> {
    async fn step(&self, step: &str, name: &str) -> Result<RecoveryView, Failure> {
        let body = RecoveryBody { name: name.to_owned(), ..self.body.clone() };
        Ok(self.app.unversioned().post_as(&format!("/skep/v1/recovery/{step}"), &body).await?)
    }

    async fn restore(&self, volume: &MissingVolume) -> Result<(), Failure> {
        let MissingVolume { name, hostname, directory, .. } = volume;
        print(&format!("Restoring {name} on {hostname}\n"))?;
        self.step("volume", name).await?;
        let nodes: Vec<Value> = self.app.client().await?.get_as("/nodes").await?;
        let node = nodes.iter().find(|node| node["Description"]["Hostname"] == **hostname).and_then(|node| node["ID"].as_str());
        if let Some((path, node)) = directory.as_ref().zip(node) {
            let found = self.app.at_node(node).unversioned().call("GET", &format!("/volumes/{name}"), None).await?;
            if found["Mountpoint"] != **path {
                let place = found["Mountpoint"].as_str().unwrap_or_default();
                warn(&format!(
                    "WARNING: {path} on {hostname} has other files or cannot be used, so those of {name} are in {place}. To \
                     continue with the files of the directory instead, run skep stack rm --wait STACK, skep volume rm {name}, \
                     and skep up"
                ));
            }
        }
        Ok(())
    }

    /// Deploys the missing services of a stack. A deploy that fails skips the later ones, so the next one creates them. Returns the
    /// failures of services.
    async fn deploy(&self, stack: &str) -> Result<Vec<Failure>, Failure> {
        let deploy = ManagedDeploy::of(self.app, stack).await?;
        let mut failures = Vec::new();
        let mut before = usize::MAX;
        loop {
            deploy.await_turn().await?;
            let missing = self.step("stack", stack).await?.stacks.remove(stack).unwrap_or_default();
            if missing.is_empty() {
                return Ok(failures);
            }
            failures.extend(deploy.await_result().await.err().map(Failure::unless_interrupted).transpose()?);
            if std::mem::replace(&mut before, missing.len()) <= missing.len() {
                failures
                    .push(Failure::new(format!("deploy stack {stack}: the managers have not created {}", missing.join(", "))));
                return Failure::all(failures).map(|_| Vec::new());
            }
        }
    }

    /// Returns the failures of services, or an error if some do not exist.
    async fn deploy_all(&self, stacks: &BTreeMap<String, Vec<String>>) -> Result<Vec<Failure>, Failure> {
        let mut failures = Vec::new();
        let mut refused = Vec::new();
        for stack in stacks.keys() {
            match self.deploy(stack).await {
                Ok(found) => failures.extend(found),
                Err(error) => refused.push(error.unless_interrupted().map(|_| stack)?),
            }
        }
        // The labels of a stack can name objects of a later one.
        let mut errors = Vec::new();
        for stack in refused {
            match self.deploy(stack).await {
                Ok(found) => failures.extend(found),
                Err(error) => errors.push(error.unless_interrupted()?),
            }
        }
        if errors.is_empty() {
            Ok(failures)
        } else {
            Failure::all(failures.into_iter().chain(errors).collect()).map(|_| Vec::new())
        }
    }

    /// Plans the work, and asks the user.
    async fn ask(&mut self, has_yes: bool) -> Result<RecoveryView, Failure> {
        let view = self.step("plan", "").await?;
        if view.stacks.is_empty() {
            let time = local_time(&view.backup.time);
            return Err(Failure::new(format!("the swarm had no stacks at {time}: choose an earlier backup with --at")));
        }
        self.body.source.origin = Some(view.backup.origin.clone());
        let effect = if self.body.replace {
            "This swarm takes over its backups, certificates, schedules and alerts."
        } else {
            "The services answer requests, but cannot connect to anything outside of this swarm."
        };
        let question = describe(&view) + effect;
        if has_yes {
            print(&format!("{question}\n"))?;
        }
        require_consent(has_yes, &question)?;
        Ok(view)
    }

    /// Does all the work. Returns the failures of services.
    async fn carry_out(&self, view: &RecoveryView, key: &RecoveryKey) -> Result<Vec<Failure>, Failure> {
        print("Loading secrets, configs, certificates and images\n")?;
        self.step("objects", "").await?;
        let report: skep_own_api::recovery::RecoveryReport = self.app.unversioned().get_as("/skep/v1/recovery").await?;
        // A swarm that was protected before keeps its target.
        if self.body.replace && (report.is_rehearsal || report.target.is_none()) {
            use_key(self.app, key).await?;
        }
        for volume in &view.volumes {
            self.restore(volume).await?;
        }
        let failures = self.deploy_all(&view.stacks).await?;
        if self.body.replace {
            self.step("replace", "").await?;
        }
        Ok(failures)
    }
}

async fn recover(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let key = RecoveryKey::read(matches)?;
    let mut source = key.access.clone();
    source.until = matches.text("at").map(|text| until("at", text)).transpose()?;
    let mut volume_origins = BTreeMap::new();
    for text in matches.list("origin") {
        let earlier = match text.split_once('=') {
            Some((volume, origin)) => volume_origins.insert(volume.to_owned(), origin.to_owned()),
            None => source.origin.replace(text.clone()),
        };
        if earlier.is_some() {
            return Err(Failure::invalid_flag("origin", text, "name one origin for the swarm, and one for each volume"));
        }
    }
    let replace = replaces(matches)?;
    if replace {
        key.require_lasting()?;
    }
    let is_new_swarm = begin_swarm(app, &key).await?;
    let info = check_manager(app).await?;
    let mut recovery = Recovery {
        app,
        body: RecoveryBody {
            source,
            stacks_key: key.stacks_key.clone(),
            stacks: matches.args().to_vec(),
            volume_origins,
            replace,
            name: String::new(),
        },
    };
    let view = match recovery.ask(matches.on("yes")).await {
        Ok(view) => view,
        Err(error) => {
            if is_new_swarm {
                app.client().await?.call("POST", "/swarm/leave?force=1", None).await?;
            }
            return Err(error);
        }
    };
    let again = |e: Failure| Failure::with_code(e.code, format!("{}\nThe same command continues the recovery", e.message));
    let mut failures = recovery.carry_out(&view, &key).await.map_err(again)?;
    if replace && failures.is_empty() {
        failures.extend(await_backup(app).await.err());
    }
    for stack in view.stacks.keys() {
        show_stack_addresses(app, stack, info["Swarm"]["NodeAddr"].as_str().unwrap_or_default()).await?;
    }
    failures.extend(super::stack::restore::not_running(app, view.stacks.keys()).await?);
    for (stack, services) in &view.stacks {
        let stopped: Vec<&str> = services.iter().filter(|name| view.stopped.contains(name)).map(String::as_str).collect();
        if !stopped.is_empty() {
            failures.push(Failure::new(format!(
                "recover {}: no backup has the files. To start with empty volumes, run skep stack start {stack}",
                stopped.join(", ")
            )));
        }
    }
    Failure::all(failures)?;
    // An earlier command may have created a job, which no deploy awaits again.
    for stack in view.stacks.keys() {
        Failure::all(failed_jobs(app, stack).await?)?;
    }
    print(&if replace {
        "The stacks are recovered. Point their host names to the new servers.\n".to_owned()
    } else if is_complete(&view) {
        format!("Nothing was restored: this is the earlier rehearsal. {END_REHEARSAL}.\n")
    } else {
        let limit = if view.warnings.is_empty() { "" } else { ", except for what the warnings above name" };
        format!("The rehearsal has succeeded{limit}. {END_REHEARSAL}.\n")
    })?;
    Ok(0)
}
