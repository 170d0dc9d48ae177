//! A YAML tree whose nodes know their position in the file.

use std::collections::BTreeMap;

use crate::report::SourcePosition;

/// A mapping. Its keys are sorted, so that their order in the file does not influence the result.
pub type Map = BTreeMap<String, MappingEntry>;

/// A value of a mapping with the position of its key.
#[derive(Debug, Clone)]
pub struct MappingEntry {
    /// Position of the key.
    pub key_at: SourcePosition,
    /// Value.
    pub node: YamlNode,
}

/// A value with its position.
#[derive(Debug, Clone)]
pub struct YamlNode {
    /// Position of the first character.
    pub at: SourcePosition,
    /// Value.
    pub value: Value,
    /// Behaviour when this value is merged with that of an earlier file.
    pub merge: Merge,
    /// The value is an integer that was written in octal, hexadecimal or binary notation, such as `0440`.
    pub has_prefix: bool,
    /// The value is an absolute path that was written relative to the project or the home directory.
    pub was_relative: bool,
    /// The value is the source of a mount that was written with `rw`.
    pub was_writable: bool,
    /// The value is a mapping that was written as a list of `KEY=value`, or merged from several. Compose keeps these as lists.
    pub was_list: bool,
}

/// Behaviour when a value is merged with that of an earlier file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Merge {
    /// Merge according to the rules for the key.
    #[default]
    Default,
    /// Tag `!override`: replace the earlier value.
    Override,
    /// Tag `!reset`: remove the earlier value.
    Reset,
}

/// Value of a node.
#[derive(Debug, Clone)]
pub enum Value {
    /// `~`, `null` or nothing.
    Null,
    /// `true` or `false`.
    Bool(bool),
    /// An integer. Octal and hexadecimal notations are already converted.
    Int(i64),
    /// Any other number.
    Float(f64),
    /// Text.
    Str(String),
    /// A sequence.
    List(Vec<YamlNode>),
    /// A mapping.
    Map(Map),
}

impl YamlNode {
    pub(crate) fn new(at: &SourcePosition, value: Value) -> Self {
        Self {
            at: at.clone(),
            value,
            merge: Merge::Default,
            has_prefix: false,
            was_relative: false,
            was_writable: false,
            was_list: false,
        }
    }

    pub(crate) fn text(at: &SourcePosition, text: impl Into<String>) -> Self {
        Self::new(at, Value::Str(text.into()))
    }

    /// Returns the value of a key. `None` if it is null or missing, or if this is not a mapping.
    pub(crate) fn get(&self, key: &str) -> Option<&YamlNode> {
        self.map()?.get(key).map(|e| &e.node).filter(|n| !matches!(n.value, Value::Null))
    }

    pub(crate) fn map(&self) -> Option<&Map> {
        match &self.value {
            Value::Map(map) => Some(map),
            _ => None,
        }
    }

    pub(crate) fn map_mut(&mut self) -> Option<&mut Map> {
        match &mut self.value {
            Value::Map(map) => Some(map),
            _ => None,
        }
    }

    /// Returns the entries of a mapping, and nothing for other values.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (&String, &MappingEntry)> {
        self.map().into_iter().flatten()
    }

    /// Returns the items of a list, and nothing for other values.
    pub(crate) fn items(&self) -> &[YamlNode] {
        match &self.value {
            Value::List(list) => list,
            _ => &[],
        }
    }

    pub(crate) fn str(&self) -> Option<&str> {
        match &self.value {
            Value::Str(text) => Some(text),
            _ => None,
        }
    }

    /// Returns a scalar as text, like Docker prints it: an unquoted `1.10` is a number and becomes `1.1`. `None` for
    /// null, lists and mappings.
    pub(crate) fn scalar(&self) -> Option<String> {
        Some(match &self.value {
            Value::Bool(b) => b.to_string(),
            Value::Int(n) => n.to_string(),
            Value::Float(f) => f.to_string(),
            Value::Str(text) => text.clone(),
            Value::Null | Value::List(_) | Value::Map(_) => return None,
        })
    }

    /// Returns true if both trees have the same values. Positions are ignored.
    pub(crate) fn same(&self, other: &YamlNode) -> bool {
        match (&self.value, &other.value) {
            (Value::Null, Value::Null) => true,
            (Value::Bool(a), Value::Bool(b)) => a == b,
            (Value::Int(a), Value::Int(b)) => a == b,
            (Value::Float(a), Value::Float(b)) => a == b,
            (Value::Str(a), Value::Str(b)) => a == b,
            (Value::List(a), Value::List(b)) => a.len() == b.len() && a.iter().zip(b).all(|(x, y)| x.same(y)),
            (Value::Map(a), Value::Map(b)) => {
                a.len() == b.len() && a.iter().zip(b).all(|((k, x), (l, y))| k == l && x.node.same(&y.node))
            }
            _ => false,
        }
    }

    /// Returns the value of a key for changes. `None` if it is missing, or if this is not a mapping.
    pub(crate) fn get_mut(&mut self, key: &str) -> Option<&mut YamlNode> {
        self.map_mut()?.get_mut(key).map(|entry| &mut entry.node)
    }

    /// Removes a key of a mapping, and returns its value.
    pub(crate) fn take(&mut self, key: &str) -> Option<YamlNode> {
        self.map_mut()?.remove(key).map(|entry| entry.node)
    }

    /// Returns the value of a key. If it is null or missing, it is set to `empty` first. This node becomes a mapping if it is none.
    pub(crate) fn child(&mut self, key: &str, empty: Value) -> &mut YamlNode {
        if self.get(key).is_none() {
            let mut map = self.map().cloned().unwrap_or_default();
            map.insert(key.to_owned(), MappingEntry { key_at: self.at.clone(), node: Self::new(&self.at, empty) });
            self.value = Value::Map(map);
        }
        match &mut self.value {
            Value::Map(map) => map.get_mut(key).map(|entry| &mut entry.node),
            _ => None,
        }
        .unwrap_or_else(|| unreachable!("the key was set above"))
    }

    /// Appends an item to the list below a key.
    pub(crate) fn push(&mut self, key: &str, item: YamlNode) {
        if let Value::List(items) = &mut self.child(key, Value::List(Vec::new())).value {
            items.push(item);
        }
    }

    /// Returns the items of the list below a key.
    pub(crate) fn list(&self, key: &str) -> &[YamlNode] {
        self.get(key).map(YamlNode::items).unwrap_or_default()
    }

    /// Returns the items of the list below a key, for changes.
    pub(crate) fn list_mut(&mut self, key: &str) -> impl Iterator<Item = &mut YamlNode> + use<'_> {
        match self.get_mut(key).map(|list| &mut list.value) {
            Some(Value::List(items)) => items.iter_mut(),
            _ => [].iter_mut(),
        }
    }

    /// Returns the services of a file with their keys.
    pub(crate) fn services_mut(&mut self) -> impl Iterator<Item = (&String, &mut YamlNode)> {
        self.get_mut("services").and_then(YamlNode::map_mut).into_iter().flatten().map(|(key, entry)| (key, &mut entry.node))
    }

    /// True if a key has the value `true`.
    pub(crate) fn is_true(&self, key: &str) -> bool {
        matches!(self.get(key).map(|node| &node.value), Some(Value::Bool(true)))
    }

    /// Sets a key of a mapping.
    pub(crate) fn set(&mut self, key: &str, node: YamlNode) {
        if let Some(map) = self.map_mut() {
            map.insert(key.to_owned(), MappingEntry { key_at: node.at.clone(), node });
        }
    }
}

/// Creates a mapping.
pub(crate) fn mapping(at: &SourcePosition, fields: impl IntoIterator<Item = (String, YamlNode)>) -> YamlNode {
    let map = fields.into_iter().map(|(k, node)| (k, MappingEntry { key_at: node.at.clone(), node })).collect();
    YamlNode::new(at, Value::Map(map))
}
