//! The networks of one host: local bridges, containers' namespaces, overlay networks and published ports.
//!
//! [`NetworkManager`] collects the facts, `netplan` derives the desired state of each namespace from them, and a
//! [`NetHost`](skep_host_api::net::NetHost) applies the differences to the kernel.

mod announce;
mod apply;
mod bridges;
mod config;
mod connect;
mod connections;
mod core;
mod create;
mod data_path;
mod denied;
mod doctor;
mod endpoint;
mod error;
mod flows;
mod guard;
mod ingress;
mod ipam;
mod manager;
mod member_files;
mod options;
mod plane;
mod plugged;
mod ports;
mod predefined;
mod probe;
mod proxy;
mod resolve;
mod sandbox;
mod settings;
mod shown;
mod spec;
mod store;
mod swarm_names;
mod user_rules;

pub(crate) use self::core::ns_of;
pub use error::NetError;
pub(crate) use ingress::Ingress;
pub use manager::NetworkManager;
pub(crate) use options::truth;
pub use settings::{AddressPool, NetConfig};
pub use skep_netplan::facts::MarkMatch;
pub use spec::{
    DnsOptions, LocalNetwork, LocalNetworkSpec, NetworkRequest, PluginLink, PluginPool, PublishedPort, Sandbox,
    SandboxEndpoint, SandboxRequest, SharedLink, UserLink,
};
