//! Ties: the constraints with which Skep keeps tasks on the node that has their files or their host.

use std::fmt::Display;

use super::{Placement, ServiceSpec};
use crate::NodeId;
use crate::stack::LOOPBACK_LABEL;

const TIE: &str = "node.id==";

impl Placement {
    /// Returns the constraint that permits only the node with this ID.
    #[must_use]
    pub fn tie_to(node: impl Display) -> String {
        format!("{TIE}{node}")
    }

    /// Returns the node of the first constraint of [`Self::tie_to`].
    #[must_use]
    pub fn tie(&self) -> Option<NodeId> {
        self.constraints.iter().find_map(|constraint| constraint.strip_prefix(TIE)?.parse().ok())
    }

    /// Returns the constraint that permits a single node.
    #[must_use]
    pub fn pin(&self) -> Option<&String> {
        self.constraints.iter().find(|constraint| Self::names_node(constraint))
    }

    /// True if a constraint permits a single node, in any spelling.
    #[must_use]
    pub fn names_node(constraint: &str) -> bool {
        let constraint = constraint.replace(' ', "").to_ascii_lowercase();
        constraint.starts_with(TIE) || constraint.starts_with("node.hostname==")
    }
}

impl ServiceSpec {
    /// Returns the only node that opens its ingress ports on loopback addresses. With an invalid label, that node does not exist.
    #[must_use]
    pub fn loopback_node(&self) -> Option<NodeId> {
        self.labels.get(LOOPBACK_LABEL).map(|id| id.parse().unwrap_or_default())
    }
}
