//! Skep's data model: ids, specs, cluster objects and the messages that the other crates exchange.
//!
//! These types are used in memory, in the raft log and on the wire. Docker's JSON is converted at the edge (`api` and
//! `cli`). The previous and the next release must be able to read every value that is stored or sent: new fields carry
//! `#[serde(default)]`, and fields are never renamed. Except for [`clock::now`], this crate does no I/O, reads no clock and
//! draws no random numbers.

#![forbid(unsafe_code)]

pub mod alert;
pub mod answers;
pub mod attach;
pub mod backoff;
pub mod backup;
pub mod build_cache;
pub mod certificate;
pub mod clock;
pub mod container;
pub mod control;
pub mod dataplane;
pub mod decode;
pub mod deploy;
pub mod devices;
pub mod digest;
pub mod directory;
pub mod disk;
pub mod edits;
pub mod entry;
pub mod exec;
pub mod file;
pub mod file_copy;
pub mod forecast;
pub mod gossip;
pub mod health;
pub mod history;
pub mod host;
pub mod host_access;
pub mod hosts;
pub mod htpasswd;
pub mod id;
pub mod image;
pub mod journal;
pub mod limits;
pub mod list;
pub mod load;
pub mod logdriver;
pub mod logs;
pub mod mask;
pub mod metrics;
pub mod migrations;
pub mod moving;
pub mod names;
pub mod net;
pub mod netreport;
pub mod object;
pub mod operation;
pub mod pace;
pub mod page;
pub mod path;
pub mod pem;
pub mod program;
pub mod proof;
pub mod protection;
pub mod reason;
pub mod recovery;
pub mod reference;
pub mod resolv_conf;
pub mod resources;
pub mod restore;
pub mod runtime;
pub mod scale;
pub mod schedule;
pub mod secret;
mod service;
pub mod session;
pub mod sharing;
mod silence;
pub mod site;
pub mod spec;
pub mod stack;
pub mod stack_key;
pub mod stack_plan;
pub mod stamp;
pub mod standby;
pub mod stored_backup;
pub mod swarm_host;
pub mod sync;
pub mod task;
pub mod template;
pub mod time;
pub mod token;
pub mod tunnel;
pub mod underlay;
pub mod usage;
pub mod userns;
pub mod volume;
pub mod volume_call;
pub mod volume_history;
pub mod volume_names;
pub mod volume_record;
pub mod volume_set;
pub mod watch;
pub mod wireguard;

pub use id::{ClusterId, FileId, JournalId, MoveId, NetworkId, NodeId, OriginId, ServiceId, SetId, StreamId, TaskId};
pub use net::{IpNet, Ipv4Net, Ipv6Net};
pub use secret::Secret;
pub use skep_units::hostport;
pub use time::Time;
