//! End-to-end tests of a swarm: real daemons on several hosts, controlled with `docker` and `skep`.
//!
//! They need root and the docker client. Without them, tests report that they are skipped; in CI they fail.

mod advice;
pub(crate) mod alerts;
mod api_walk;
mod attachable;
pub(crate) mod authority;
mod backups;
mod both;
mod busy;
mod chaos;
mod client;
pub(crate) mod coexist;
mod compose;
mod connect;
mod devices;
mod doctor;
mod drain;
mod each_host;
mod encrypted;
mod faults;
mod form;
mod gossip;
mod groups;
mod health;
mod host_settings;
mod https;
mod identity;
mod idle;
mod images;
mod inside;
mod ipv6;
mod jobs;
mod journal;
mod keys;
mod limits;
mod logdrivers;
mod logs;
mod machine;
mod metrics;
mod modes;
mod moved_volumes;
mod names;
mod netopts;
mod newest_files;
mod observers;
mod options;
mod peers;
mod placement;
mod plugins;
mod programs;
mod recovery;
mod refusals;
mod registry;
mod requests;
mod restore;
mod rounds;
mod scaling;
mod scheduled_backups;
mod sctp;
mod secrets;
mod sequences;
mod service;
mod shells;
mod shown;
mod specs;
mod stacks;
mod standby;
mod successors;
mod tasks;
mod third_party;
mod traefik;
mod underlay;
mod undo;
mod unit;
mod up;
mod up_faults;
mod updates;
mod upkeep;
mod userns;
mod volumes;
mod way_in;
mod wordpress;

/// Ends the test if hosts cannot be created here.
macro_rules! needs {
    () => {
        if let Some(why) = skep_e2e::missing() {
            return skep_testkit::skip(why);
        }
    };
}
pub(crate) use needs;
