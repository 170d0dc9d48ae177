//! Serializes tables and transactions as MessagePack with field names, so that neighbouring releases can read each
//! other's data. A field that this release does not know is stored next to its object, and is included in snapshots and
//! in every new value of the object. Such a field stays as it is, until the part of the object that contains it is removed.

use std::collections::BTreeMap;
use std::sync::Arc;

use rmpv::Value;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use skep_msgpack::Decoded;
use skep_types::decode::Decode;
use skep_types::spec::ServiceSpec;
use skep_types::stack::Stack;

use crate::timeline::RecordedEvent;
use crate::{ObjectKey, Op, Store, Transaction};

/// The data cannot be read by this release.
#[derive(Debug, thiserror::Error)]
#[error("not readable by this version: {0}")]
pub struct Unreadable(String);

pub(crate) fn unreadable(e: impl std::fmt::Display) -> Unreadable {
    Unreadable(e.to_string())
}

/// The fields of an object that this release does not know, as a tree that contains only them. An array is stored as a
/// map from positions to values, with the array's length under the key nil.
#[derive(Debug, Clone, PartialEq)]
pub struct Unknown(Value);

impl Serialize for Unknown {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        s.serialize_bytes(&bytes(&self.0).map_err(serde::ser::Error::custom)?)
    }
}

impl<'de> Deserialize<'de> for Unknown {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        tree(&blob(d)?).map(Self).map_err(serde::de::Error::custom)
    }
}

impl Unknown {
    /// Returns the fields of `all` that `known` does not have.
    fn between(all: &Value, known: &Value) -> Option<Self> {
        let found: Vec<(Value, Value)> = match (all, known) {
            (Value::Map(all), Value::Map(known)) => {
                let below = |(k, v): &(Value, Value)| match known.iter().find(|(of, _)| of == k) {
                    None => Some((k.clone(), v.clone())),
                    Some((_, known)) => Some((k.clone(), Self::between(v, known)?.0)),
                };
                all.iter().filter_map(below).collect()
            }
            (Value::Array(all), Value::Array(known)) if all.len() == known.len() => {
                let below = |(i, (v, known))| Some((Value::from(i), Self::between(v, known)?.0));
                let mut found: Vec<_> = all.iter().zip(known).enumerate().filter_map(below).collect();
                if !found.is_empty() {
                    found.push((Value::Nil, Value::from(all.len())));
                }
                found
            }
            _ => Vec::new(),
        };
        (!found.is_empty()).then_some(Self(Value::Map(found)))
    }

    /// Leaves out the fields of those parts of an object that a change has removed. They would bring back incomplete parts.
    fn after_change(&self, old: &Value, new: &Value) -> Self {
        let Value::Map(fields) = &self.0 else { return self.clone() };
        let kept = |(key, below): &(Value, Value)| match part(old, key) {
            // An unknown field, or the length of an array.
            None => Some((key.clone(), below.clone())),
            Some(old) => Some((key.clone(), Self(below.clone()).after_change(old, part(new, key)?).0)),
        };
        Self(Value::Map(fields.iter().filter_map(kept).collect()))
    }

    /// Inserts the fields at their original positions, as far as those still exist. Existing values are kept.
    fn add_to(&self, object: &mut Value) {
        fn add(fields: &Value, to: &mut Value) {
            let Value::Map(fields) = fields else { return };
            match to {
                Value::Map(to) => {
                    for (key, value) in fields {
                        match to.iter_mut().find(|(k, _)| k == key) {
                            Some((_, existing)) => add(value, existing),
                            None => to.push((key.clone(), value.clone())),
                        }
                    }
                }
                Value::Array(to) => {
                    let same = |(k, v): &(Value, Value)| k.is_nil() && v.as_u64() == Some(to.len() as u64);
                    if !fields.iter().any(same) {
                        return;
                    }
                    for (key, value) in fields {
                        let at = key.as_u64().and_then(|i| usize::try_from(i).ok());
                        if let Some(existing) = at.and_then(|i| to.get_mut(i)) {
                            add(value, existing);
                        }
                    }
                }
                _ => {}
            }
        }
        add(&self.0, object);
    }
}

/// Returns the entry of a map or an array.
fn part<'a>(tree: &'a Value, key: &Value) -> Option<&'a Value> {
    match tree {
        Value::Map(map) => map.iter().find(|(k, _)| k == key).map(|(_, v)| v),
        Value::Array(list) => list.get(usize::try_from(key.as_u64()?).ok()?),
        _ => None,
    }
}

/// Like [`part`], for a change.
fn entry(tree: &mut Value, key: Value) -> Option<&mut Value> {
    match tree {
        Value::Map(map) => map.iter_mut().find(|(k, _)| *k == key).map(|(_, v)| v),
        Value::Array(list) => list.get_mut(usize::try_from(key.as_u64()?).ok()?),
        _ => None,
    }
}

/// Returns the object written by the operation at index `op` of a transaction.
fn object_of(transaction: &mut Value, op: usize) -> Option<&mut Value> {
    written_by(entry(entry(transaction, Value::from("ops"))?, Value::from(op))?)
}

/// Returns the object that an operation writes.
fn written_by(op: &mut Value) -> Option<&mut Value> {
    match op {
        Value::Map(named) => named.first_mut().map(|(_, object)| object),
        _ => None,
    }
}

fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>, Unreadable> {
    skep_msgpack::to_vec(value).map_err(unreadable)
}

fn tree(bytes: &[u8]) -> Result<Value, Unreadable> {
    rmpv::decode::read_value(&mut &*bytes).map_err(unreadable)
}

fn bytes(tree: &Value) -> Result<Vec<u8>, Unreadable> {
    let mut bytes = Vec::new();
    rmpv::encode::write_value(&mut bytes, tree).map_err(unreadable)?;
    Ok(bytes)
}

/// Reads a nested value that is stored as bytes.
fn blob<'de, D: Deserializer<'de>>(d: D) -> Result<Vec<u8>, D::Error> {
    struct Blob;
    impl serde::de::Visitor<'_> for Blob {
        type Value = Vec<u8>;
        fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            f.write_str("bytes")
        }
        fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Vec<u8>, E> {
            Ok(bytes.to_vec())
        }
        fn visit_byte_buf<E>(self, bytes: Vec<u8>) -> Result<Vec<u8>, E> {
            Ok(bytes)
        }
    }
    d.deserialize_bytes(Blob)
}

/// Deserializes a value and collects the fields that this release does not know.
fn decode<T: Serialize + Decode>(bytes: &[u8]) -> Result<(T, Option<Unknown>), Unreadable> {
    let Decoded { value, has_unknown } = T::from_msgpack(bytes).map_err(unreadable)?;
    let unknown = if has_unknown { Unknown::between(&tree(bytes)?, &tree(&encode(&value)?)?) } else { None };
    Ok((value, unknown))
}

/// Deserializes a value after fields that another release had stored separately were inserted.
fn decode_tree<T: Serialize + Decode>(all: &Value) -> Result<(T, Option<Unknown>), Unreadable> {
    decode(&bytes(all)?)
}

/// Serializes specs. Callers in other crates would compile the writer of a spec again.
#[must_use]
pub fn encode_specs(specs: &[&ServiceSpec]) -> Vec<u8> {
    // Cannot fail: all types can be serialized, and the output is memory.
    encode(&specs).unwrap_or_default()
}

/// Serializes the versions of a stack, like [`encode_specs`].
#[must_use]
pub fn encode_stack(stack: &Stack) -> Vec<u8> {
    encode(stack).unwrap_or_default()
}

/// Serializes the backup of a swarm, like [`encode_specs`].
#[must_use]
pub fn encode_backup(backup: &skep_types::recovery::SwarmBackup) -> Vec<u8> {
    encode(backup).unwrap_or_default()
}

/// Returns the number of bytes that operations take in a transaction.
#[must_use]
pub fn encoded_size(ops: &[Op]) -> usize {
    encode(&ops).map_or(0, |bytes| bytes.len())
}

impl Decode for Transaction {
    fn from_msgpack(bytes: &[u8]) -> Result<Decoded<Self>, skep_msgpack::Error> {
        skep_msgpack::decode(bytes)
    }
}

impl Decode for RecordedEvent {
    fn from_msgpack(bytes: &[u8]) -> Result<Decoded<Self>, skep_msgpack::Error> {
        skep_msgpack::decode(bytes)
    }
}

impl Transaction {
    /// Deserializes a transaction written by this release or a neighbouring one.
    ///
    /// # Errors
    /// [`Unreadable`].
    pub fn decode(bytes: &[u8]) -> Result<Self, Unreadable> {
        let (mut transaction, mut unread) = decode::<Self>(bytes)?;
        if !transaction.unknown.is_empty() {
            // Reinsert the fields that the proposer did not know. This release may know them.
            let mut all = tree(bytes)?;
            for (key, fields) in &transaction.unknown {
                for (i, _) in transaction.ops.iter().enumerate().filter(|(_, op)| op.puts() == Some(*key)) {
                    object_of(&mut all, i).into_iter().for_each(|object| fields.add_to(object));
                }
            }
            if let Value::Map(fields) = &mut all {
                fields.retain(|(name, _)| name.as_str() != Some("unknown"));
            }
            (transaction, unread) = decode_tree(&all)?;
        }
        let mut unread = unread.map_or(Value::Nil, |unread| unread.0);
        let mut unknown = BTreeMap::new();
        for (i, op) in transaction.ops.iter().enumerate() {
            if let (Some(key), Some(fields)) = (op.puts(), object_of(&mut unread, i)) {
                unknown.insert(key, Unknown(std::mem::replace(fields, Value::Nil)));
            }
        }
        transaction.unknown = unknown.into_iter().collect();
        Ok(transaction)
    }
}

impl Op {
    /// The object that the operation writes completely.
    fn puts(&self) -> Option<ObjectKey> {
        match self {
            Self::PutCluster(_) => Some(ObjectKey::Cluster),
            Self::PutNode(o) => Some(ObjectKey::Node(o.id)),
            Self::PutService(o) => Some(ObjectKey::Service(o.id)),
            Self::PutTask(o) => Some(ObjectKey::Task(o.id)),
            Self::PutNetwork(o) => Some(ObjectKey::Network(o.id)),
            Self::PutFile(o) => Some(ObjectKey::File(o.id)),
            Self::PutSet(o) => Some(ObjectKey::Set(o.id)),
            Self::PutRevision { service, revision, .. } => Some(ObjectKey::Revision(*service, *revision)),
            _ => None,
        }
    }

    /// The object that the operation deletes.
    fn deletes(&self) -> Option<ObjectKey> {
        match self {
            Self::DeleteNode(id) => Some(ObjectKey::Node(*id)),
            Self::DeleteService(id) => Some(ObjectKey::Service(*id)),
            Self::DeleteTask(id) => Some(ObjectKey::Task(*id)),
            Self::DeleteNetwork(id) => Some(ObjectKey::Network(*id)),
            Self::DeleteFile(id) => Some(ObjectKey::File(*id)),
            Self::DeleteSet(id) => Some(ObjectKey::Set(*id)),
            Self::DeleteRevision { service, revision } => Some(ObjectKey::Revision(*service, *revision)),
            _ => None,
        }
    }
}

impl Store {
    /// Replaces the stored unknown fields of all objects in a transaction by those that the transaction contains.
    pub(crate) fn keep_unknown(&mut self, transaction: &Transaction) {
        if self.unknown.is_empty() && transaction.unknown.is_empty() {
            return;
        }
        for key in transaction.ops.iter().filter_map(|op| op.puts().or_else(|| op.deletes())) {
            self.unknown.remove(&key);
        }
        self.unknown.extend(transaction.unknown.iter().map(|(key, fields)| (*key, Arc::new(fields.clone()))));
    }

    /// Returns a stored object as a tree. It is nil for a revision, which never changes.
    fn tree_of(&self, key: ObjectKey) -> Result<Value, Unreadable> {
        let bytes = match key {
            ObjectKey::Cluster => self.cluster().map(|object| encode(&**object)),
            ObjectKey::Node(id) => self.node(id).map(|object| encode(&**object)),
            ObjectKey::Service(id) => self.service(id).map(|object| encode(&**object)),
            ObjectKey::Task(id) => self.task(id).map(|object| encode(&**object)),
            ObjectKey::Network(id) => self.network(id).map(|object| encode(&**object)),
            ObjectKey::File(id) => self.file(id).map(|object| encode(&**object)),
            ObjectKey::Set(id) => self.set(id).map(|object| encode(&**object)),
            ObjectKey::Revision(..) => None,
        };
        bytes.map_or(Ok(Value::Nil), |bytes| tree(&bytes?))
    }

    /// Serializes a transaction together with the stored unknown fields of its objects.
    ///
    /// # Errors
    /// Never fails in practice: all types can be serialized.
    pub fn encode(&self, transaction: &Transaction) -> Result<Vec<u8>, Unreadable> {
        if self.unknown.is_empty() {
            return encode(transaction);
        }
        let mut carried = BTreeMap::new();
        for op in &transaction.ops {
            let Some((key, fields)) = op.puts().and_then(|key| self.unknown.get_key_value(&key)) else { continue };
            let mut new = tree(&encode(op)?)?;
            let object = written_by(&mut new).map_or(&Value::Nil, |object| object);
            carried.insert(*key, fields.after_change(&self.tree_of(*key)?, object));
        }
        encode(&Transaction { unknown: carried.into_iter().collect(), ..transaction.clone() })
    }
}

/// An object in a snapshot. Each one is serialized separately, so that an object of another release is the only one
/// that needs extra work.
#[derive(Debug, Clone)]
pub(crate) enum SnapshotRecord<T> {
    Object(Arc<T>),
    Bytes(Vec<u8>),
}

impl<T> From<&Arc<T>> for SnapshotRecord<T> {
    fn from(object: &Arc<T>) -> Self {
        Self::Object(object.clone())
    }
}

impl<T: Serialize + Decode> SnapshotRecord<T> {
    /// Returns the object and the fields that this release does not know. `kept` returns the fields that the writer of
    /// the snapshot did not know.
    pub(crate) fn read(self, kept: impl Fn(&T) -> Option<Unknown>) -> Result<(Arc<T>, Option<Unknown>), Unreadable> {
        let (bytes, (object, unknown)) = match self {
            Self::Object(o) => (Vec::new(), (o, None)),
            Self::Bytes(bytes) => {
                let (object, unknown) = decode::<T>(&bytes)?;
                (bytes, (Arc::new(object), unknown))
            }
        };
        let Some(kept) = kept(&object) else { return Ok((object, unknown)) };
        let mut all = if bytes.is_empty() { tree(&encode(&*object)?)? } else { tree(&bytes)? };
        kept.add_to(&mut all);
        decode_tree(&all).map(|(object, unknown)| (Arc::new(object), unknown))
    }
}

impl<T: Serialize> Serialize for SnapshotRecord<T> {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Object(o) => s.serialize_bytes(&encode(&**o).map_err(serde::ser::Error::custom)?),
            Self::Bytes(bytes) => s.serialize_bytes(bytes),
        }
    }
}

impl<'de, T> Deserialize<'de> for SnapshotRecord<T> {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        blob(d).map(Self::Bytes)
    }
}

/// An object that a snapshot contains as a value instead of as bytes. It passes through a tree, so that its reader and writer are not
/// compiled a second time for streams.
#[derive(Debug, Clone)]
pub(crate) struct Inline<T>(pub(crate) Arc<T>);

impl<T: Serialize> Serialize for Inline<T> {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        encode(&*self.0).and_then(|bytes| tree(&bytes)).map_err(serde::ser::Error::custom)?.serialize(s)
    }
}

impl<'de, T: Decode> Deserialize<'de> for Inline<T> {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        let bytes = bytes(&Value::deserialize(d)?).map_err(serde::de::Error::custom)?;
        T::from_msgpack(&bytes).map(|decoded| Self(Arc::new(decoded.value))).map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests;
