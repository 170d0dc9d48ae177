//! Placement constraints. An expression that cannot be evaluated matches no node.

use std::borrow::Cow;
use std::net::Ipv4Addr;
use std::sync::Arc;

use skep_state::{NodeTag, Store};
use skep_types::Ipv4Net;
use skep_types::object::Node;
use skep_types::spec::TaskSpec;
use skep_units::architecture;

/// The fields that a constraint can refer to, as shown in error messages.
const FIELDS: &str = "node.id, node.hostname, node.role, node.ip, node.platform.os, node.platform.arch, node.labels.KEY and \
                      engine.labels.KEY";

type Nodes<'a> = Box<dyn Iterator<Item = &'a Arc<Node>> + 'a>;

/// A field of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
enum NodeField {
    Id,
    Hostname,
    Role,
    Ip,
    Os,
    Architecture,
    NodeLabel(String),
    EngineLabel(String),
}

impl NodeField {
    /// Returns `None` if nodes have no such field. Field names are not case sensitive, but label names are.
    fn parse(key: &str) -> Option<Self> {
        let lower = key.to_ascii_lowercase();
        let label =
            |prefix: &str| (lower.starts_with(prefix) && key.len() > prefix.len()).then(|| key[prefix.len()..].to_owned());
        match lower.as_str() {
            "node.id" => Some(Self::Id),
            "node.hostname" => Some(Self::Hostname),
            "node.role" => Some(Self::Role),
            "node.ip" => Some(Self::Ip),
            "node.platform.os" => Some(Self::Os),
            "node.platform.arch" => Some(Self::Architecture),
            _ => label("node.labels.").map(Self::NodeLabel).or_else(|| label("engine.labels.").map(Self::EngineLabel)),
        }
    }

    /// Returns the value for a node. It is empty if the node has none.
    fn of<'a>(&self, n: &'a Node) -> Cow<'a, str> {
        match self {
            Self::Id => n.id.to_string().into(),
            Self::Hostname => n.description.hostname.as_str().into(),
            Self::Role => n.role.as_str().into(),
            Self::Ip => n.addr.map(|address| address.to_string()).unwrap_or_default().into(),
            Self::Os => n.description.os.as_str().into(),
            Self::Architecture => n.description.architecture.as_str().into(),
            Self::NodeLabel(key) => label(&n.spec.labels, key).into(),
            Self::EngineLabel(key) => label(&n.description.engine_labels, key).into(),
        }
    }
}

/// A constraint of the form `key==value` or `key!=value`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Constraint {
    key: String,
    /// `None` if nodes have no such field. No node satisfies the constraint then.
    field: Option<NodeField>,
    equal: bool,
    value: String,
}

impl Constraint {
    /// Parses one expression.
    ///
    /// # Errors
    /// Docker's error text.
    pub fn parse(text: &str) -> Result<Self, String> {
        let split = match (text.find("=="), text.find("!=")) {
            (Some(a), Some(b)) => Some((a.min(b), a < b)),
            (Some(a), None) => Some((a, true)),
            (None, Some(b)) => Some((b, false)),
            (None, None) => None,
        };
        let Some((at, equal)) = split else { return Err("constraint expected one operator from ==, !=".into()) };
        let (key, value) = (text[..at].trim(), text[at + 2..].trim());
        let plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        let first = |c: char| c.is_ascii_alphabetic() || c == '_';
        if key.len() < 2 || !key.starts_with(first) || !key.chars().all(|c| plain(c) || c == '/') {
            return Err(format!("key '{key}' is invalid"));
        }
        // Reject characters that are, or could become, part of an operator: `key==!value` is probably a typing error.
        let allowed = |c: char| plain(c) || c.is_ascii_whitespace() || ":*()?+[]\\^$|/".contains(c);
        if value.is_empty() || !value.chars().all(allowed) {
            return Err(format!("value '{value}' is invalid"));
        }
        Ok(Self { key: key.into(), field: NodeField::parse(key), equal, value: value.into() })
    }

    /// Checks that nodes have the field that the constraint refers to.
    ///
    /// # Errors
    /// A message that lists the valid fields.
    pub fn check_field(&self) -> Result<(), String> {
        match self.field {
            Some(_) => Ok(()),
            None => Err(format!("constraint key '{}' is not a field of nodes: use one of {FIELDS}", self.key)),
        }
    }

    /// Whether a node satisfies the constraint.
    #[must_use]
    pub fn fits(&self, n: &Node) -> bool {
        match (&self.field, n.addr) {
            (None, _) | (Some(NodeField::Ip), None) => false,
            (Some(NodeField::Ip), Some(address)) => match (self.value.parse::<Ipv4Net>(), self.value.parse::<Ipv4Addr>()) {
                (Ok(net), _) => net.contains(address) == self.equal,
                (_, Ok(ip)) => (address == ip) == self.equal,
                _ => false,
            },
            // Linux and images have different names for the same architecture.
            (Some(NodeField::Architecture), _) => {
                let name = |text: &str| architecture(&text.to_ascii_lowercase()).to_owned();
                (name(&n.description.architecture) == name(&self.value)) == self.equal
            }
            (Some(field), _) => field.of(n).eq_ignore_ascii_case(&self.value) == self.equal,
        }
    }

    /// Returns at least the nodes that satisfy the constraint. `None` if the tables have no index for it.
    fn indexed<'a>(&self, store: &'a Store) -> Option<Nodes<'a>> {
        if !self.equal {
            return None;
        }
        let value = self.value.to_lowercase();
        let tag = match self.field.as_ref()? {
            NodeField::Id => return Some(Box::new(value.parse().ok().and_then(|id| store.node(id)).into_iter())),
            NodeField::Hostname => NodeTag::Name(value),
            NodeField::Role if value == "manager" => NodeTag::Manager,
            NodeField::Ip => NodeTag::Address(value.parse().ok()?),
            NodeField::NodeLabel(key) | NodeField::EngineLabel(key) => NodeTag::Label(key.clone(), value),
            NodeField::Role | NodeField::Os | NodeField::Architecture => return None,
        };
        Some(Box::new(store.nodes_with(tag)))
    }

    /// Returns the constraint that binds tasks to a node, if this one binds them to any.
    fn moved(&self, to: &Node) -> Option<String> {
        let field = self.field.as_ref().filter(|field| matches!(field, NodeField::Id | NodeField::Hostname))?;
        self.equal.then(|| format!("{}=={}", self.key, field.of(to)))
    }

    /// Returns the end of a sentence about a node that does not satisfy the constraint: the value that it has instead.
    pub(crate) fn difference(&self, n: &Node) -> String {
        match self.field.as_ref().map(|field| field.of(n)).as_deref() {
            None => format!(": nodes have no field {}", self.key),
            Some("") => ": not set".to_owned(),
            // The constraint already contains the value.
            Some(_) if !self.equal => String::new(),
            Some(actual) => format!(": it is {actual}"),
        }
    }
}

fn label<'a>(labels: &'a skep_types::spec::Labels, key: &str) -> &'a str {
    labels.get(key).map_or("", String::as_str)
}

/// Returns constraints in which those that bind tasks to the node `from` bind them to `to` instead.
#[must_use]
pub fn repinned(constraints: &[String], from: &Node, to: &Node) -> Vec<String> {
    rebound(constraints, to, |constraint| constraint.fits(from))
}

/// Returns constraints in which those that bind tasks to a single node bind them to this one. The former node may have been removed.
pub(crate) fn bound_to(constraints: &[String], node: &Node) -> Vec<String> {
    rebound(constraints, node, |constraint| !constraint.fits(node))
}

fn rebound(constraints: &[String], to: &Node, is_selected: impl Fn(&Constraint) -> bool) -> Vec<String> {
    let moved = |text: &String| Constraint::parse(text).ok().filter(&is_selected)?.moved(to);
    constraints.iter().map(|text| moved(text).unwrap_or_else(|| text.clone())).collect()
}

/// Whether a node satisfies all constraints. A constraint that cannot be parsed matches no node.
#[must_use]
pub fn fits_all(constraints: &[String], n: &Node) -> bool {
    constraints.iter().all(|c| Constraint::parse(c).is_ok_and(|c| c.fits(n)))
}

/// Returns at least the nodes that meet the constraints of a task, ordered by id: those of its most selective constraint.
pub(crate) fn preselect<'a>(store: &'a Store, spec: &TaskSpec) -> Nodes<'a> {
    let lists = || spec.placement.constraints.iter().filter_map(|text| Constraint::parse(text).ok()?.indexed(store));
    let mut racing: Vec<_> = lists().collect();
    // The lists advance together, so that a long one costs no more than the shortest.
    let shortest = match racing.len() {
        0 | 1 => Some(0),
        count => (0..count).cycle().find(|list| racing[*list].next().is_none()),
    };
    shortest.and_then(|list| lists().nth(list)).unwrap_or_else(|| Box::new(store.nodes()))
}

/// True if a node meets the constraints of a task, and allows its program.
pub(crate) fn admits(spec: &TaskSpec, node: &Node) -> bool {
    fits_all(&spec.placement.constraints, node) && node.description.program_refusal(&spec.container).is_none()
}
