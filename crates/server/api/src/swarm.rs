//! Docker's calls for the swarm: membership, nodes, services, tasks and their logs.

pub(crate) mod backup_json;
pub(crate) mod cluster;
mod image_volumes;
pub(crate) mod membership;
pub(crate) mod nodes;
mod omitted;
mod paging;
pub(crate) mod remote;
pub(crate) mod scale_json;
pub(crate) mod schedule_json;
pub(crate) mod service_logs;
pub(crate) mod services;
pub(crate) mod settings_json;
pub(crate) mod slots;
pub(crate) mod spec_read;
pub(crate) mod spec_write;
pub(crate) mod standby_json;
pub(crate) mod swarm_events;
pub(crate) mod tasks;
