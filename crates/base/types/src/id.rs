//! Ids of cluster objects.
//!
//! An id is 128 random bits. Its text form is 25 characters in base 36, as in Docker. Ids are `Copy` and ordered, which
//! keeps tables of a million tasks small. Callers supply the random bits.

use std::cmp::Ordering;
use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// Length of the text form.
const LEN: usize = 25;
const DIGITS: &[u8; 36] = b"0123456789abcdefghijklmnopqrstuvwxyz";

/// Error for a text that is not a valid id.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid id {0:?}: an id has 25 characters of 0-9 and a-z")]
pub struct InvalidId(pub String);

/// 36¹². Digits are converted in groups of twelve, because these fit in 64 bits and a single 128-bit division costs as
/// much as the whole 64-bit conversion.
const GROUP: u128 = 36u128.pow(12);
const GROUP_LEN: usize = 12;

fn encode(value: u128) -> [u8; LEN] {
    let mut out = [b'0'; LEN];
    let mut digits = |from: usize, mut part: u64| {
        for slot in out[from..].iter_mut().take(GROUP_LEN).rev() {
            *slot = DIGITS[(part % 36) as usize];
            part /= 36;
        }
    };
    let upper = value / GROUP;
    // The casts cannot truncate: the remainders are below 36¹² and the quotient is below 36.
    digits(LEN - GROUP_LEN, (value % GROUP) as u64);
    digits(LEN - 2 * GROUP_LEN, (upper % GROUP) as u64);
    out[0] = DIGITS[(upper / GROUP) as usize];
    out
}

fn decode(text: &str) -> Result<u128, InvalidId> {
    let bad = || InvalidId(text.chars().take(64).collect());
    if text.len() != LEN {
        return Err(bad());
    }
    let digit = |acc: u64, c: &u8| match c {
        b'0'..=b'9' => Some(acc * 36 + u64::from(c - b'0')),
        b'a'..=b'z' => Some(acc * 36 + u64::from(c - b'a') + 10),
        _ => None,
    };
    let (first, rest) = text.as_bytes().split_at(LEN - 2 * GROUP_LEN);
    // Twelve digits fit in 64 bits.
    let part = |bytes: &[u8]| bytes.iter().try_fold(0, digit).map(u128::from).ok_or_else(bad);
    let value = part(first)? * GROUP + part(&rest[..GROUP_LEN])?;
    value.checked_mul(GROUP).and_then(|v| v.checked_add(part(&rest[GROUP_LEN..]).ok()?)).ok_or_else(bad)
}

/// Returns the values of all ids that begin with a text. `None` if the text is empty, or if no id begins with it.
#[must_use]
pub fn with_prefix(prefix: &str) -> Option<RangeInclusive<u128>> {
    if prefix.is_empty() {
        return None;
    }
    let first = decode(&format!("{prefix:0<LEN$}")).ok()?;
    Some(first..=decode(&format!("{prefix:z<LEN$}")).unwrap_or(u128::MAX))
}

/// Converts the digits, which are always ASCII, to text.
fn text(digits: &[u8; LEN]) -> &str {
    std::str::from_utf8(digits).unwrap_or_default()
}

/// Deserializes an id from text without copying it.
struct IdVisitor;

impl de::Visitor<'_> for IdVisitor {
    type Value = u128;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an id of 25 characters")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<u128, E> {
        decode(text).map_err(E::custom)
    }
}

macro_rules! id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
        // `u128` is aligned to 16 bytes. Packing avoids the padding, which would add a tenth to the memory of a table
        // of a million tasks.
        #[repr(Rust, packed(8))]
        pub struct $name(pub u128);

        impl $name {
            /// Returns the first 12 characters, as Docker prints ids in tables.
            #[must_use]
            pub fn short(&self) -> String {
                self.to_string().chars().take(12).collect()
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(text(&encode(self.0)))
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(self, f)
            }
        }

        impl FromStr for $name {
            type Err = InvalidId;
            fn from_str(text: &str) -> Result<Self, InvalidId> {
                decode(text).map(Self)
            }
        }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
                s.serialize_str(text(&encode(self.0)))
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
d.deserialize_str(IdVisitor).map(Self)
            }
        }
    };
}

id! {
    /// Id of a swarm. Node certificates contain it as organization (`O`).
    #[derive(PartialOrd, Ord)]
    ClusterId
}
id! {
    /// Id of a node. Node certificates contain it as common name (`CN`). A host that leaves and joins again gets a new
    /// id.
    #[derive(PartialOrd, Ord)]
    NodeId
}
id! {
    /// Id of a service.
    #[derive(PartialOrd, Ord)]
    ServiceId
}
id! {
    /// Id of a task. A task never moves to another node; its replacement has a new id.
    ///
    /// Task ids are ordered by their last 64 bits first. Tasks that are created together share these bits, which keeps
    /// them close together in the ordered tables. Otherwise a write of many tasks would touch entries all over a table
    /// of a million tasks.
    TaskId
}

impl Ord for TaskId {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.rotate_left(64).cmp(&other.0.rotate_left(64))
    }
}

impl PartialOrd for TaskId {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
id! {
    /// Id of a network, either of swarm scope or predefined on each host.
    #[derive(PartialOrd, Ord)]
    NetworkId
}

impl NetworkId {
    /// Id that service specs use for the host's own network `host`. It is not a cluster object and has no addresses to
    /// allocate.
    pub const HOST: Self = Self(0x686f_7374);
    /// Id that service specs use for the host's own network `bridge`. See [`NetworkId::HOST`].
    pub const BRIDGE: Self = Self(0x6272_6964_6765);

    /// Returns the name of a predefined network (`host` or `bridge`), `None` for any other id.
    #[must_use]
    pub fn predefined_name(self) -> Option<&'static str> {
        [(Self::HOST, "host"), (Self::BRIDGE, "bridge")].into_iter().find_map(|(id, name)| (id == self).then_some(name))
    }

    /// Finds a predefined network by name or id.
    #[must_use]
    pub fn find_predefined(target: &str) -> Option<Self> {
        [Self::HOST, Self::BRIDGE].into_iter().find(|id| id.predefined_name() == Some(target) || id.to_string() == target)
    }
}
id! {
    /// Id of a secret or config.
    #[derive(PartialOrd, Ord)]
    FileId
}
id! {
    /// Id of work on volumes: a move to another node, a backup or a standby.
    #[derive(PartialOrd, Ord)]
    MoveId
}
id! {
    /// Id of a [journal](crate::journal). Each resync of a standby begins another one.
    #[derive(PartialOrd, Ord)]
    JournalId
}
id! {
    /// Id of a [set of volumes](crate::volume_set).
    #[derive(PartialOrd, Ord)]
    SetId
}
id! {
    /// Origin of a volume's files; see [`crate::stamp::Stamp`]. 0 for files and backups of earlier releases.
    #[derive(PartialOrd, Ord)]
    OriginId
}
id! {
    /// Id of a stream that a manager requests from a node, for logs or for a tunnel. It is valid until the stream ends.
    #[derive(PartialOrd, Ord)]
    StreamId
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn predefined_networks_are_found_by_name_and_id() {
        for name in ["host", "bridge"] {
            let id = NetworkId::find_predefined(name).unwrap();
            assert_eq!(id.predefined_name(), Some(name));
            assert_eq!(NetworkId::find_predefined(&id.to_string()), Some(id));
        }
        assert_eq!((NetworkId::find_predefined("none"), NetworkId(1).predefined_name()), (None, None));
    }

    #[test]
    fn ids_round_trip_at_boundary_values() {
        let twelve = 36u128.pow(12);
        let groups = [twelve - 1, twelve, twelve * twelve - 1, twelve * twelve];
        for value in [0, 1, 35, 36, u128::from(u64::MAX), u128::MAX].into_iter().chain(groups) {
            let id = TaskId(value);
            assert_eq!(id.to_string().len(), 25);
            assert_eq!(id.to_string().parse::<TaskId>(), Ok(id));
        }
    }

    #[test]
    fn text_order_matches_value_order() {
        assert!(NodeId(36) < NodeId(37) && NodeId(36).to_string() < NodeId(37).to_string());
        assert!(NodeId(u128::MAX - 1).to_string() < NodeId(u128::MAX).to_string());
    }

    #[test]
    fn task_ids_sort_by_their_last_64_bits() {
        let ids = [0, 1 << 64, u128::MAX << 64, 1, (1 << 64) | 1, u128::MAX];
        assert!(ids.is_sorted_by_key(|v| TaskId(*v)));
        assert_eq!(TaskId(0), *ids.map(TaskId).iter().min().expect("some"));
    }

    #[test]
    fn invalid_ids_are_rejected() {
        let above = "f5lxx1zz5pnorynqglhzmsp34";
        assert_eq!(decode("f5lxx1zz5pnorynqglhzmsp33"), Ok(u128::MAX));
        for text in ["", "abc", "ABCDEFGHIJKLMNOPQRSTUVWXY", "zzzzzzzzzzzzzzzzzzzzzzzzz", "ééééééééééééé", above] {
            assert!(text.parse::<NodeId>().is_err(), "{text}");
        }
    }
}
