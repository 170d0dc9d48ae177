//! Names and numbers that distinguish the objects of several Skep daemons in one network namespace.
//!
//! Each daemon claims an [`Instance`] when it starts. The first one has the names that a single daemon always had. All its links have
//! the instance's group, so a daemon changes only links with its own group, even if another engine uses the same names.

use crate::state::UNNAMED;

/// One of several Skep daemons in a network namespace.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Instance(u8);

/// Group of the first instance's links ("skep").
const GROUP: u32 = u32::from_be_bytes(*b"skep");
/// Upper bits of the first instance's marks. Each instance has its own value in these bits.
const MARK: u32 = 0x5ce0_0000;
/// Mask for the upper bits of marks. The lower 20 bits identify the arrival node.
pub(crate) const MARK_MASK: u32 = 0xfff0_0000;
/// Routing table for responses of the routing mesh.
const MESH_TABLE: u32 = 4789;
/// Routing table for encrypted networks.
const TUNNEL_TABLE: u32 = 4791;
/// Distance between the routing tables of two instances.
const TABLE_STEP: u32 = 10;

impl Instance {
    /// The instance of a single daemon.
    pub const FIRST: Self = Self(0);
    /// Maximum number of daemons in one network namespace.
    pub const MAX: u8 = 16;

    /// All instances in the order in which they are claimed.
    pub fn all() -> impl Iterator<Item = Self> {
        (0..Self::MAX).map(Self)
    }

    /// Returns the instance with this number, which must be below [`Instance::MAX`].
    #[must_use]
    pub fn new(number: u8) -> Option<Self> {
        (number < Self::MAX).then_some(Self(number))
    }

    /// Position among the instances, beginning at 0.
    #[must_use]
    pub fn number(self) -> u8 {
        self.0
    }

    /// Appends the instance's number to a name, except for the first instance.
    fn name(self, base: &str) -> String {
        if self.0 == 0 { base.to_owned() } else { format!("{base}{}", self.0 + 1) }
    }

    /// Name of the nftables tables in the host's namespace.
    #[must_use]
    pub fn table(self) -> String {
        self.name("skep")
    }

    /// Name of the ingress network's VXLAN device.
    #[must_use]
    pub fn mesh(self) -> String {
        self.name("sking")
    }

    /// Name of the VXLAN device for probes.
    #[must_use]
    pub fn probes(self) -> String {
        self.name("skpr")
    }

    /// Name of the WireGuard link.
    #[must_use]
    pub fn tunnel(self) -> String {
        self.name("skwg")
    }

    /// Group of the instance's links (`IFLA_GROUP`).
    #[must_use]
    pub fn group(self) -> u32 {
        GROUP + u32::from(self.0)
    }

    /// Returns the instance that uses this link group.
    #[must_use]
    pub fn of_group(group: u32) -> Option<Self> {
        Self::all().find(|instance| instance.group() == group)
    }

    /// Upper bits of the marks of the routing mesh.
    pub(crate) fn mark(self) -> u32 {
        MARK + (u32::from(self.0) << MARK_MASK.trailing_zeros())
    }

    /// Routing table for responses of the routing mesh.
    pub(crate) fn mesh_table(self) -> u32 {
        MESH_TABLE + TABLE_STEP * u32::from(self.0)
    }

    /// Routing table for encrypted networks.
    pub(crate) fn tunnel_table(self) -> u32 {
        TUNNEL_TABLE + TABLE_STEP * u32::from(self.0)
    }

    /// True if the routing table belongs to this instance.
    #[must_use]
    pub fn owns_routing_table(self, table: u32) -> bool {
        table == self.mesh_table() || table == self.tunnel_table() || table & MARK_MASK == self.mark()
    }
}

/// True if the name has a form that Skep's daemons use for links. Other programs may use some of these names, too.
#[must_use]
pub fn is_daemon_link(name: &str) -> bool {
    let is_id = |id: &str| id.len() == 12 && id.bytes().all(|b| b.is_ascii_hexdigit());
    let network = name.strip_prefix("br-").or(name.strip_prefix("dm-"));
    let container = name.strip_prefix('v').and_then(|rest| rest.get(1..));
    let device = |instance: Instance| name == instance.mesh() || name == instance.tunnel() || name == instance.probes();
    network.or(container).is_some_and(is_id) || is_default_bridge(name) || name == UNNAMED || Instance::all().any(device)
}

/// Name of the default bridge, and of the bridge that connects overlay networks to the host. They are also Docker's names.
pub const DEFAULT_BRIDGES: [&str; 2] = ["docker0", "docker_gwbridge"];
/// Prefixes for the same bridges if another engine uses these names.
pub const ALTERNATIVE_BRIDGES: [&str; 2] = ["skep", "skep_gwbridge"];

fn is_default_bridge(name: &str) -> bool {
    let alternative = |prefix: &str| name.strip_prefix(prefix).is_some_and(|rest| rest.parse::<u8>().is_ok());
    DEFAULT_BRIDGES.contains(&name) || ALTERNATIVE_BRIDGES.into_iter().any(alternative)
}

/// True if the bridge belongs to an engine that filters bridged packets with its own IP rules, if it was not created by Skep: Docker or a
/// network plugin of Kubernetes.
#[must_use]
pub fn needs_bridge_filter(name: &str) -> bool {
    let is_id = |id: &str| id.len() == 12 && id.bytes().all(|b| b.is_ascii_hexdigit());
    DEFAULT_BRIDGES.contains(&name)
        || name.strip_prefix("br-").is_some_and(is_id)
        || matches!(name, "cni0" | "cbr0" | "kube-bridge")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn first_instance_has_the_original_names() {
        let first = Instance::default();
        assert_eq!((first.table(), first.mesh(), first.tunnel()), ("skep".into(), "sking".into(), "skwg".into()));
        assert_eq!((first.group(), first.mark()), (0x736b_6570, 0x5ce0_0000));
        assert_eq!((first.mesh_table(), first.tunnel_table()), (4789, 4791));
    }

    #[test]
    fn instances_share_no_names_or_numbers() {
        let names: BTreeSet<String> = Instance::all().flat_map(|i| [i.table(), i.mesh(), i.tunnel()]).collect();
        assert_eq!(names.len(), 3 * usize::from(Instance::MAX));
        for one in Instance::all() {
            let tables = [one.mesh_table(), one.tunnel_table(), one.mark() | 7];
            for other in Instance::all() {
                assert!(tables.iter().all(|table| other.owns_routing_table(*table) == (one == other)), "{one:?} {other:?}");
            }
            assert_eq!(Instance::of_group(one.group()), Some(one));
            assert!(is_daemon_link(&one.mesh()) && is_daemon_link(&one.tunnel()));
        }
    }

    #[test]
    fn daemon_links_are_recognized_by_their_form() {
        for name in ["docker0", "docker_gwbridge", "skep0", "skep_gwbridge1", "br-0123456789ab", "v00123456789ab", UNNAMED] {
            assert!(is_daemon_link(name), "{name}");
        }
        // The links of a playground have the same group, but belong to no daemon.
        for name in ["eth0", "skp89-1", "skp89-1-2", "br0", "virbr0", "veth0123456"] {
            assert!(!is_daemon_link(name), "{name}");
        }
    }
}
