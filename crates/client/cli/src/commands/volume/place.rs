//! Finds the node for a command about a volume, so that the command works from any manager. The program `docker` has only the volumes of
//! its host.

use futures_util::stream::{StreamExt, iter};
use serde_json::Value;
use skep_own_api::volumes::{NodeVolume, SwarmVolume};

use super::swarm::{PARALLEL, text};
use crate::app::{App, Failure};
use crate::client::{Client, ClientError, escape};
use crate::commands::node;
use crate::grammar::Matches;
use crate::output::warn;

/// The daemon with a volume.
pub(super) struct Place {
    /// Client without a version, which the tunnels to other nodes need.
    pub(super) client: Client,
    /// The node, unless it is the daemon that the user has called.
    pub(super) node: Option<Value>,
}

pub(in crate::commands) fn hostname(node: &Value) -> &str {
    text(&node["Description"]["Hostname"])
}

impl Place {
    pub(super) fn here(app: &App) -> Self {
        Self { client: app.unversioned().clone(), node: None }
    }

    /// Returns the end of a sentence that names another node, such as ` on node2`.
    pub(super) fn on(&self) -> String {
        self.node.as_ref().map(|node| format!(" on {}", hostname(node))).unwrap_or_default()
    }

    /// Converts an error of the daemon. That of another node has its name.
    pub(super) fn failure(&self, error: ClientError) -> Failure {
        let Some(name) = self.node.as_ref().map(hostname) else { return error.into() };
        Failure::new(format!("{name}: {error}"))
    }

    async fn has(&self, volume: &str) -> Result<bool, ClientError> {
        match self.client.call("GET", &format!("/volumes/{}", escape(volume)), None).await {
            Ok(_) => Ok(true),
            Err(ClientError::Refused { status: 404, .. }) => Ok(false),
            Err(e) => Err(e),
        }
    }
}

/// The part of the called daemon in a swarm.
pub(super) struct Swarm<'a> {
    app: &'a App,
    /// The daemon's `/info`.
    info: Value,
}

impl<'a> Swarm<'a> {
    pub(super) async fn of(app: &'a App) -> Result<Self, Failure> {
        Ok(Self { app, info: app.client().await?.call("GET", "/info", None).await? })
    }

    pub(super) fn is_manager(&self) -> bool {
        self.info["Swarm"]["ControlAvailable"] == true
    }

    pub(super) fn is_worker(&self) -> bool {
        !self.is_manager() && !self.node_id().is_empty()
    }

    /// Fails unless the daemon can use the target and the secret of scheduled backups. `flag` names other targets.
    pub(super) fn require_manager(&self, flag: &str) -> Result<(), Failure> {
        let advice = if self.is_worker() { ". For scheduled backups, run the command on a manager" } else { "" };
        match self.is_manager() {
            true => Ok(()),
            false => Err(Failure::new(format!("{flag} is missing: for example {flag} /mnt/nas/backups{advice}"))),
        }
    }

    pub(super) fn node_id(&self) -> &str {
        text(&self.info["Swarm"]["NodeID"])
    }

    pub(super) fn hostname(&self) -> &str {
        text(&self.info["Name"])
    }

    /// Returns the daemon of a node.
    pub(super) fn place(&self, node: Value) -> Result<Place, Failure> {
        if node["ID"] == self.info["Swarm"]["NodeID"] {
            return Ok(Place::here(self.app));
        }
        match text(&node["Status"]["State"]) {
            "ready" => Ok(Place { client: self.app.at_node(text(&node["ID"])).unversioned().clone(), node: Some(node) }),
            state => Err(Failure::new(format!("{} is {state}", hostname(&node)))),
        }
    }

    /// Returns the daemon that `--node` names. This host needs no managers.
    pub(super) async fn chosen(&self, matches: &Matches) -> Result<Option<Place>, Failure> {
        match matches.text("node") {
            None => Ok(None),
            Some(name) if name == "self" || name == self.hostname() => Ok(Some(Place::here(self.app))),
            Some(name) => self.place(node::find(self.app.client().await?, name).await?).map(Some),
        }
    }

    /// Returns the managers' record of a volume.
    pub(super) async fn record(&self, volume: &str) -> Result<Option<SwarmVolume>, Failure> {
        if !self.is_manager() {
            return Ok(None);
        }
        // Docker has no records.
        match crate::response::optional(self.app.unversioned().get_as::<Vec<SwarmVolume>>("/skep/v1/swarm-volumes").await) {
            Ok(all) => Ok(all.into_iter().flatten().find(|record| record.name == volume)),
            Err(e) => {
                Err(Failure::new(format!("find the node with {volume}: {e}\nFor the volume of this host, add --node self")))
            }
        }
    }

    /// Returns the daemon with the files of a record.
    pub(super) async fn holder(&self, record: &SwarmVolume) -> Result<Place, Failure> {
        let volume = record.name.as_str();
        let node =
            match self.app.client().await?.call("GET", &format!("/nodes/{}", escape(record.node_id.as_str())), None).await {
                Err(ClientError::Refused { status: 404, .. }) => Err(Failure::new("its node was removed")),
                found => self.place(found?),
            };
        node.map_err(|e| {
            Failure::new(format!("the files of {volume} cannot be reached: {}. --node chooses another node", e.message))
        })
    }

    /// Queries all nodes, and returns the only one for which `has` is true. `None` if it is false for all.
    pub(super) async fn only(
        &self,
        what: &str,
        has: impl AsyncFn(&Place) -> Result<bool, ClientError>,
    ) -> Result<Option<Place>, Failure> {
        if !self.is_manager() {
            return Ok(None);
        }
        let nodes = self.app.client().await?.call("GET", "/nodes", None).await?;
        let ask = async |node: Value| {
            let name = hostname(&node).to_owned();
            let Ok(place) = self.place(node) else { return (name, None) };
            (name, has(&place).await.ok().map(|has| has.then_some(place)))
        };
        let answers: Vec<_> = iter(nodes.as_array().cloned().unwrap_or_default()).map(ask).buffered(PARALLEL).collect().await;
        let silent: Vec<String> = answers.iter().filter(|(_, answer)| answer.is_none()).map(|(name, _)| name.clone()).collect();
        let (mut names, mut places): (Vec<String>, Vec<Place>) =
            answers.into_iter().filter_map(|(name, answer)| Some((name, answer??))).unzip();
        names.sort();
        match places.len() {
            0 if silent.is_empty() => Ok(None),
            0 => Err(Failure::new(format!(
                "no such {what} on the nodes that answer. There is no answer from {}. --node chooses a node",
                silent.join(", ")
            ))),
            1 => Ok(places.pop()),
            _ => Err(Failure::new(format!("{} have their own {what}: choose one with --node", names.join(", ")))),
        }
    }

    /// Returns this host if it has a volume, or else the only node that does. `None` if there is no such volume.
    pub(super) async fn search(&self, volume: &str) -> Result<Option<Place>, Failure> {
        let here = Place::here(self.app);
        if here.has(volume).await? {
            return Ok(Some(here));
        }
        self.only(&format!("volume {volume}"), async |place| place.has(volume).await).await
    }

    /// Like [`search`](Self::search), but this host has no priority over other nodes with the volume.
    pub(super) async fn anywhere(&self, volume: &str) -> Result<Option<Place>, Failure> {
        match self.is_manager() {
            true => self.only(&format!("volume {volume}"), async |place| place.has(volume).await).await,
            false => self.search(volume).await,
        }
    }

    /// Returns the daemon with the files that count: the chosen one, the holder, or any with the volume. If there is none, it is this host,
    /// which then reports that.
    pub(super) async fn locate(&self, matches: &Matches, volume: &str) -> Result<Place, Failure> {
        if let Some(place) = self.chosen(matches).await? {
            return Ok(place);
        }
        let here = Place::here(self.app);
        match self.record(volume).await {
            Ok(Some(record)) => self.holder(&record).await,
            Ok(None) => Ok(self.search(volume).await?.unwrap_or(here)),
            // A backup from cron is needed most when the swarm has lost its quorum.
            Err(_) if here.has(volume).await? => {
                warn(&format!("The managers do not answer, so this is the {volume} of {}.", self.hostname()));
                Ok(here)
            }
            Err(e) => Err(e),
        }
    }

    /// Returns the node with replaced files of a volume. `id` is the start of their ID, or `all`.
    pub(super) async fn locate_kept(&self, matches: &Matches, volume: &str, id: &str) -> Result<Place, Failure> {
        if let Some(place) = self.chosen(matches).await? {
            return Ok(place);
        }
        let fits = |files: &NodeVolume| {
            files.name == volume && files.kept.as_ref().is_some_and(|kept| id == "all" || kept.id.starts_with(id))
        };
        let has = async |place: &Place| Ok(kept(&place.client, "").await?.iter().any(fits));
        Ok(self.only(&format!("replaced files of {volume}"), has).await?.unwrap_or_else(|| Place::here(self.app)))
    }
}

/// Returns the replaced files of a node. Docker has none, and the swarm socket refuses the route.
pub(in crate::commands) async fn kept(client: &Client, filters: &str) -> Result<Vec<NodeVolume>, ClientError> {
    match client.get_as(&crate::client::query("/skep/v1/kept-volumes", &[("filters", filters)])).await {
        Ok(found) => Ok(found),
        Err(ClientError::Refused { status: 403 | 404, .. }) => Ok(Vec::new()),
        Err(e) => Err(e),
    }
}
