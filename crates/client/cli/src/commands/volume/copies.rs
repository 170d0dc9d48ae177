//! The files that all nodes have under the names of volumes, compared with those that the swarm uses. Each node reports its own.

use std::collections::BTreeMap;

use futures_util::stream::{StreamExt, iter};
use serde_json::Value;
use skep_own_api::volumes::{NodeVolume, SwarmVolume};

use super::place::{hostname, kept};
use super::swarm::{PARALLEL, text};
use crate::app::{App, Failure};
use crate::client::{ClientError, query};
use crate::output::{natural, warn};

/// How files relate to the managers' record of their name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Files {
    /// They have no record, or are no volume.
    Unrecorded,
    Current,
    /// The holder's directory is gone, or has other files.
    Missing,
    /// Those of a service that is bound to another node than the other users.
    Own,
    Newer,
    Former {
        is_directory: bool,
    },
    Other,
}

impl Files {
    fn of(volume: &NodeVolume, node: &str, record: Option<&SwarmVolume>) -> Self {
        let Some(record) = record.filter(|_record| volume.standby.is_none() && volume.kept.is_none()) else {
            return Self::Unrecorded;
        };
        match record.copies.iter().find(|copy| copy.node_id == node) {
            _ if record.node_id == node && record.missing => Self::Missing,
            _ if record.node_id == node => Self::Current,
            _ if volume.in_use && !volume.services.is_empty() => Self::Own,
            Some(copy) if copy.generation > record.generation => Self::Newer,
            Some(copy) if Some(&copy.origin) == record.origin.as_ref() => Self::Former { is_directory: copy.is_directory },
            _ => Self::Other,
        }
    }

    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::Unrecorded => "",
            Self::Current => "current",
            Self::Missing => "missing",
            Self::Own => "own",
            Self::Newer => "newer",
            Self::Former { .. } => "former",
            Self::Other => "other",
        }
    }
}

/// A volume, the copy of a standby, or replaced files on one node.
#[derive(Debug, Clone)]
pub(super) struct NodeCopy {
    pub(super) volume: NodeVolume,
    pub(super) node_id: String,
    pub(super) node: String,
    pub(super) files: Files,
}

impl NodeCopy {
    /// True for files that a failover, move or restore has left, and that nothing uses.
    pub(super) fn is_old(&self) -> bool {
        self.volume.kept.is_some() || (self.files == Files::Former { is_directory: false } && !self.volume.in_use)
    }
}

/// The files of all nodes that answer.
pub(super) struct AllCopies {
    /// Ordered by name and node.
    pub(super) copies: Vec<NodeCopy>,
    pub(super) records: BTreeMap<String, SwarmVolume>,
}

impl AllCopies {
    /// Asks all nodes, and warns about those that do not answer.
    pub(super) async fn read(app: &App, filters: &str, with_kept: bool) -> Result<Self, Failure> {
        let nodes: Vec<Value> = app.client().await?.get_as("/nodes").await?;
        let path = query("/skep/v1/volumes", &[("filters", filters), ("standbys", "1")]);
        let read = async |node: &Value| -> Result<Vec<NodeVolume>, ClientError> {
            let remote = app.at_node(text(&node["ID"]));
            let mut found: Vec<NodeVolume> = remote.unversioned().get_as(&path).await?;
            if with_kept {
                found.extend(kept(remote.unversioned(), filters).await?);
            }
            Ok(found)
        };
        let ask = async |node: &Value| match text(&node["Status"]["State"]) {
            "ready" => read(node).await.map_err(|e| Failure::from(e).message),
            state => Err(format!("the node is {state}")),
        };
        let answers: Vec<_> = iter(&nodes).map(ask).buffered(PARALLEL).collect().await;
        if answers.iter().all(Result::is_err)
            && let Some(Err(cause)) = answers.first()
        {
            return Err(Failure::new(format!("list the volumes of the swarm: no node has answered: {cause}")));
        }
        // The list is useful without the records, too.
        let records = crate::response::optional(app.unversioned().get_as::<Vec<SwarmVolume>>("/skep/v1/swarm-volumes").await);
        let records = records.inspect_err(|e| warn(&format!("It is unknown which nodes have the current files: {e}")));
        let records = records.ok().flatten().unwrap_or_default();
        let records: BTreeMap<_, _> = records.into_iter().map(|record| (record.name.clone(), record)).collect();
        let mut copies = Vec::new();
        for (node, answer) in nodes.iter().zip(answers) {
            let id = text(&node["ID"]);
            let name = hostname(node);
            for volume in answer.inspect_err(|e| warn(&format!("The volumes of {name} are missing: {e}"))).unwrap_or_default() {
                let files = Files::of(&volume, id, records.get(&volume.name));
                copies.push(NodeCopy { volume, node_id: id.to_owned(), node: name.to_owned(), files });
            }
        }
        copies.sort_by(|a, b| natural::compare(&a.volume.name, &b.volume.name).then_with(|| a.node.cmp(&b.node)));
        Ok(Self { copies, records })
    }

    /// Returns the files of each name, with the current ones if their node has answered.
    pub(super) fn by_name(&self) -> impl Iterator<Item = (&[NodeCopy], Option<&NodeCopy>)> {
        let groups = self.copies.chunk_by(|a, b| a.volume.name == b.volume.name);
        groups.map(|all| (all, all.iter().find(|copy| copy.files == Files::Current)))
    }
}
