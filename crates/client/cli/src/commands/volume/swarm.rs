//! `volume use`, and the helpers of the commands for the volumes of all nodes.

use serde_json::{Value, json};
use skep_explain::listed;
use skep_own_api::volumes::{NodeVolume, SwarmVolume, UseBody};

use crate::app::{App, Failure};
use crate::client::escape;
use crate::commands::node;
use crate::grammar::Matches;
use crate::output::{print, warn};

/// Max nodes that are queried at the same time, so that a large swarm does not open thousands of connections.
pub(super) const PARALLEL: usize = 16;

pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Lets the task that uses a volume run on another node, if there are files of the volume.
pub(super) async fn choose(app: &App, matches: &Matches) -> Result<u8, Failure> {
    let (volume, requested) = (matches.arg(0), matches.arg(1));
    let node = node::find_ready(app.client().await?, requested).await?;
    let mut body = UseBody { node: text(&node["ID"]).to_owned(), accept_age: None, empty: matches.on("empty") };
    match matches.text("accept-age") {
        None if matches.on("empty") => {}
        None => require_files(app, volume, requested, &node).await?,
        Some("any") => body.accept_age = Some(i64::MAX.unsigned_abs()),
        Some(age) => {
            let nanos = skep_units::duration::parse(age).ok().filter(|nanos| *nanos > 0);
            let wrong = || Failure::new(format!("invalid --accept-age {age:?}: use a duration such as 30m or 2h, or any"));
            body.accept_age = Some(nanos.ok_or_else(wrong)?.unsigned_abs());
        }
    }
    app.unversioned().call("POST", &format!("/skep/v1/volumes/{}/use", escape(volume)), Some(&json!(body))).await?;
    print(&format!("{volume}\n"))?;
    // The change is made, so a failure of this request must not become the result.
    let records = app.unversioned().get_as::<Vec<SwarmVolume>>("/skep/v1/swarm-volumes").await.unwrap_or_default();
    let others = changed_with(&records, volume, &body.node);
    if !others.is_empty() {
        warn(&format!("The services of {volume} now also use {} of {requested}.", listed(&others)));
    }
    Ok(0)
}

/// Returns the other volumes that a node has got together with one.
fn changed_with(records: &[SwarmVolume], volume: &str, node: &str) -> Vec<String> {
    let held = records.iter().filter(|record| record.node_id == node);
    let since = held.clone().find(|record| record.name == volume).map(|record| &record.since);
    held.filter(|record| record.name != volume && Some(&record.since) == since).map(|record| record.name.clone()).collect()
}

/// Checks that a node has a volume. `name` is the user's name for the node.
async fn require_files(app: &App, volume: &str, name: &str, node: &Value) -> Result<(), Failure> {
    let found = app.at_node(text(&node["ID"])).unversioned().get_as::<Vec<NodeVolume>>("/skep/v1/volumes?standbys=1").await?;
    let found: Vec<&NodeVolume> = found.iter().filter(|other| other.name == volume).collect();
    match found.iter().all(|found| found.standby.is_some()) {
        false => Ok(()),
        true if found.is_empty() => Err(Failure::new(format!(
            "{name} has no volume {volume}: skep volume ls --swarm shows where there is one, and --empty starts without it"
        ))),
        true => Err(Failure::new(format!(
            "{name} has only a standby of {volume}, which lacks the latest changes: use skep volume move, or add --accept-age if the \
             other node is lost"
        ))),
    }
}
