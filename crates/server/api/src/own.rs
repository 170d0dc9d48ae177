//! Skep's own calls, below `/skep/v1`, for functions that Docker's API lacks. Fields are only ever added. The types are in
//! [`skep_own_api`].
//!
//! `cargo xtask tables` writes `docs/reference/api.md` from the doc comments of the handlers and their types. Each handler
//! therefore has a description, an item `- Request: …` if it reads a body, and an item `- Response: …`.

pub(crate) mod alerts;
pub(crate) mod deploys;
pub(crate) mod disk;
pub(crate) mod drain;
pub(crate) mod entry;
pub(crate) mod entry_logs;
pub(crate) mod failures;
pub(crate) mod forecast;
pub(crate) mod history;
pub(crate) mod load;
pub(crate) mod netreport;
pub(crate) mod node_volumes;
pub(crate) mod page_access;
pub(crate) mod page_logs;
pub(crate) mod paths;
pub(crate) mod probe;
pub(crate) mod reach;
pub(crate) mod recovery;
pub(crate) mod request;
pub(crate) mod service_load;
pub(crate) mod shell;
pub(crate) mod skep;
pub(crate) mod stacks;
pub(crate) mod swarm_backups;
pub(crate) mod swarm_images;
pub(crate) mod swarm_volumes;
pub(crate) mod timeline;
pub(crate) mod url_check;
pub(crate) mod volume_backups;
pub(crate) mod volume_moves;
pub(crate) mod watch;
pub(crate) mod watch_feed;
pub(crate) mod watch_load;
pub(crate) mod watch_rows;
pub(crate) mod why;
