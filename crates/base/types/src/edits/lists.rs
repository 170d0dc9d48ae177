//! The differences between two versions of a sorted list, and the form in which its items are sent.

use std::fmt::Debug;
use std::net::Ipv4Addr;
use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::dataplane::{IngressBackend, IngressPort, OverlayEndpoint, OverlayView, Peer, ServiceView, SharedPart};
use crate::entry::{ChallengeAnswer, EntryCertificate, Route};
use crate::list::{self, ItemChange, Keyed, List};
use crate::underlay::{Nat, NodePath, Probing};
use crate::{NodeId, TaskId};

/// Items to put, keys to remove, and changes `E` of the lists within items.
#[derive(Debug, Serialize, Deserialize)]
#[serde(bound = "E: Serialize + DeserializeOwned")]
pub(super) struct ListEdit<T: Item, E = ()>(Vec<SentItem<T>>, Vec<T::Key>, Vec<(T::Key, E)>);

impl<T: Item, E> ListEdit<T, E> {
    /// Compares two versions. An item is replaced if `inner` returns no edit for it.
    pub(super) fn nested<L: Sorted<T>>(old: &L, new: &L, inner: impl Fn(&T, &T) -> Option<E>) -> Self {
        let (mut put, mut removed, mut edited) = (Vec::new(), Vec::new(), Vec::new());
        for (old, new) in old.changes_to(new) {
            let Some(new) = new else {
                removed.extend(old.map(T::key));
                continue;
            };
            match old.and_then(|old| inner(old, new)) {
                Some(edit) => edited.push((new.key(), edit)),
                None => put.push(SentItem(Arc::new(new.clone()))),
            }
        }
        Self(put, removed, edited)
    }

    pub(super) fn apply_nested(&self, list: &mut impl Sorted<T>, inner: impl Fn(&mut T, &E)) {
        let Self(put, removed, edited) = self;
        removed.iter().for_each(|key| list.remove_item(key));
        put.iter().for_each(|item| list.put_item(item.0.clone()));
        for (key, edit) in edited {
            if let Some(mut item) = list.item(key).cloned() {
                inner(&mut item, edit);
                list.put_item(Arc::new(item));
            }
        }
    }
}

impl<T: Item> ListEdit<T> {
    /// Compares two versions of a list whose items contain no lists.
    pub(super) fn flat<L: Sorted<T>>(old: &L, new: &L) -> Self {
        Self::nested(old, new, |_, _| None)
    }

    pub(super) fn apply(&self, list: &mut impl Sorted<T>) {
        self.apply_nested(list, |_, ()| {});
    }
}

/// A collection that is sorted by key.
pub(super) trait Sorted<T: Keyed> {
    fn changes_to<'a>(&'a self, new: &'a Self) -> Vec<ItemChange<'a, T>>;
    fn item(&self, key: &T::Key) -> Option<&T>;
    fn put_item(&mut self, item: Arc<T>);
    fn remove_item(&mut self, key: &T::Key);
}

impl<T: Keyed> Sorted<T> for List<T> {
    fn changes_to<'a>(&'a self, new: &'a Self) -> Vec<ItemChange<'a, T>> {
        self.changes(new)
    }

    fn item(&self, key: &T::Key) -> Option<&T> {
        self.get(key)
    }

    fn put_item(&mut self, item: Arc<T>) {
        self.put(item);
    }

    fn remove_item(&mut self, key: &T::Key) {
        self.remove(key);
    }
}

impl<T: Keyed> Sorted<T> for Vec<T> {
    fn changes_to<'a>(&'a self, new: &'a Self) -> Vec<ItemChange<'a, T>> {
        list::changes(self, new)
    }

    fn item(&self, key: &T::Key) -> Option<&T> {
        self.get(self.binary_search_by_key(key, T::key).ok()?)
    }

    fn put_item(&mut self, item: Arc<T>) {
        let item = Arc::unwrap_or_clone(item);
        match self.binary_search_by_key(&item.key(), T::key) {
            Ok(index) => self[index] = item,
            Err(index) => self.insert(index, item),
        }
    }

    fn remove_item(&mut self, key: &T::Key) {
        if let Ok(index) = self.binary_search_by_key(key, T::key) {
            self.remove(index);
        }
    }
}

/// An item that edits can contain. Peers and backends go to every node of a swarm, so they are sent without the names of their
/// fields and with IDs as numbers, which halves their size.
pub(super) trait Item: Keyed<Key: Debug + Serialize + DeserializeOwned> + Serialize + DeserializeOwned {
    fn write<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        self.serialize(s)
    }

    fn read<'de, D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        Self::deserialize(d)
    }
}

impl Item for ChallengeAnswer {}
impl Item for EntryCertificate {}
impl Item for IngressPort {}
impl Item for Ipv4Addr {}
impl Item for OverlayEndpoint {}
impl Item for Route {}
impl Item for ServiceView {}
impl Item for SharedPart<OverlayView> {}

fn halves(id: u128) -> (u64, u64) {
    ((id >> 64) as u64, id as u64)
}

fn whole((upper, lower): (u64, u64)) -> u128 {
    (u128::from(upper) << 64) | u128::from(lower)
}

const USUAL_PATH: NodePath = NodePath { tunnel: None, nat: Nat::None, probing: Probing::Expected, blocks_containers: false };

impl Item for Peer {
    fn write<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        // Most peers have the usual path, which takes one byte.
        let path = Some(self.path).filter(|path| *path != USUAL_PATH);
        (halves(self.node.0), self.addr.to_bits(), self.ingress_addr.to_bits(), &self.wireguard, &self.ipv6, path).serialize(s)
    }

    fn read<'de, D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        let (node, addr, ingress_addr, wireguard, ipv6, path): (_, u32, u32, _, _, Option<_>) = Deserialize::deserialize(d)?;
        let path = path.unwrap_or(USUAL_PATH);
        Ok(Self { node: NodeId(whole(node)), addr: addr.into(), ingress_addr: ingress_addr.into(), wireguard, ipv6, path })
    }
}

impl Item for IngressBackend {
    fn write<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        (self.addr.to_bits(), halves(self.node.0), self.task.map(|task| halves(task.0))).serialize(s)
    }

    fn read<'de, D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        let (addr, node, task): (u32, _, Option<(u64, u64)>) = Deserialize::deserialize(d)?;
        Ok(Self { addr: addr.into(), node: NodeId(whole(node)), task: task.map(whole).map(TaskId) })
    }
}

#[derive(Debug)]
struct SentItem<T>(Arc<T>);

impl<T: Item> Serialize for SentItem<T> {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        self.0.write(s)
    }
}

impl<'de, T: Item> Deserialize<'de> for SentItem<T> {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        T::read(d).map(|item| Self(Arc::new(item)))
    }
}
