//! The manager: the replicated tables, the leader's loop, and the handlers for agents, other managers and operators.
//!
//! The leader plans, tracks node liveness, stores status reports and answers calls. Other managers forward calls to the
//! leader. All scheduling decisions are made in `skep-plan`, and this crate never touches the host.

#![deny(unsafe_code)]

mod alerts;
mod backups;
mod barrier;
mod ca;
mod callers;
mod certificates;
mod client;
mod control;
mod counts;
mod deploys;
mod dispatch;
mod error;
mod events;
mod expiry;
mod file_copies;
mod forecast;
mod handler;
mod histories;
mod images;
mod ingress;
mod leader;
mod links;
mod liveness;
mod loads;
mod logs;
mod manager;
mod moving;
mod objects;
mod observer;
mod pace;
mod packing;
mod page_access;
mod planner;
mod presence;
mod proofs;
mod quorum;
mod reachability;
mod reads;
mod records;
mod recovery;
mod rejoin;
mod repair;
mod restore;
mod roles;
mod rotation;
mod scale_sources;
mod shared;
mod stack_keys;
mod stacks;
mod standby;
mod status;
mod statuses;
mod tables;
mod task_command;
mod tokens;
mod topics;
mod tunnel;
mod underlay;
mod volumes;
mod zones;

pub use deploys::Prober;
pub use scale_sources::ScaleSources;

pub use alerts::AlertSender;
pub use certificates::{AuthorityError, CertificateAuthority, Misdirected, PlacedOrder, RenewalAdvice};
pub use control::{check_labels, shown, writes};
pub use dispatch::{SecretDrivers, complete_planes};
pub use error::ManagerError;
pub use links::{Links, TlsLinks, VolumeClient, VolumeOrders, raft_error};
pub use manager::{Bootstrap, Manager, ManagerConfig};
pub use observer::Observer;
pub use recovery::{SwarmBackups, SwarmTarget};
pub use repair::{Restored, check_log, dump_for_previous, force_single, stored_tables};
/// Storage of a manager's log, and the keys that encrypt it.
pub use skep_plan::status::DataStatus;
pub use skep_raft::{DirStorage, KeyId, KeyRing, LogKey, Storage, Turns};
pub use tables::{TableUpdate, Tables, Watcher};
pub use zones::{HostTimeZones, TimeZones};
