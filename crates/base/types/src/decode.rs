//! Reads stored objects from MessagePack.
//!
//! These functions are not generic, so the reader of each object, and of every type in it, is compiled once, in this crate. Transactions
//! and messages that contain the objects call the same code.

use skep_msgpack::{Decoded, Error};

use crate::alert::Alerts;
use crate::deploy::Deploy;
use crate::file::StoredFile;
use crate::history::ServiceHistory;
use crate::object::{Cluster, Network, Node, Service, Task};
use crate::recovery::SwarmBackup;
use crate::site::{Issuer, Site};
use crate::spec::TaskSpec;
use crate::stack::{Stack, StoredStack};
use crate::volume_set::VolumeSet;

/// An object that managers store.
pub trait Decode: Sized {
    /// Deserializes the object.
    ///
    /// # Errors
    /// If the bytes do not match the type.
    fn from_msgpack(bytes: &[u8]) -> Result<Decoded<Self>, Error>;
}

macro_rules! decode {
    ($($object:ty),*) => {$(
        impl Decode for $object {
            #[inline(never)]
            fn from_msgpack(bytes: &[u8]) -> Result<Decoded<Self>, Error> {
                skep_msgpack::decode(bytes)
            }
        }
    )*};
}

decode!(
    Alerts,
    Cluster,
    Deploy,
    Issuer,
    Network,
    Node,
    Service,
    ServiceHistory,
    Site,
    Stack,
    StoredFile,
    StoredStack,
    SwarmBackup,
    Task,
    TaskSpec,
    VolumeSet
);
