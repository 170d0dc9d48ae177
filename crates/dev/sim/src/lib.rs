//! A simulated swarm: the real planner, tables, dispatcher, task state machines and raft of many hosts run in one thread, with
//! simulated time, network, disks and clocks. Everything is derived from one seed. Invariants are checked at every step. A seed
//! that violates an invariant does so again in exactly the same way, and its schedule is then reduced.
//!
//! Never uses a real clock, file, socket or thread.

#![forbid(unsafe_code)]

mod alerts;
mod bad_disks;
mod certificates;
mod check;
mod clock;
pub mod data;
mod demand;
mod deploys;
mod disks;
mod executor;
mod failover;
mod forecasts;
mod groups;
mod host;
mod large;
mod lease;
mod liar;
mod memory;
mod net;
mod operator;
mod overdue;
mod partitions;
mod previews;
mod rng;
mod run;
pub mod schedule;
mod shrink;
mod steady;
mod volumes;
mod world;

pub use alerts::alerts_with_changing_leaders;
pub use bad_disks::deploy_with_bad_disks;
pub use certificates::certificates_with_changing_leaders;
pub use check::{Invariant, Violation};
pub use deploys::deploys_with_changing_leaders;
pub use failover::{
    down_after_power_loss, pause_of_all_hosts, write_after_leader_loss, write_before_leader_loss, write_during_stall,
};
pub use forecasts::forecast_against_failure;
pub use groups::groups_and_containers_under_faults;
pub use large::large_swarm_with_observers;
pub use lease::{LeaseOutcome, standby_under_faults};
pub use liar::swarm_with_lying_worker;
pub use overdue::down_after_unread_heartbeats;
pub use partitions::service_during_partitions;
pub use previews::previews_with_changing_leaders;
pub use run::{Report, run, simulate};
pub use schedule::Size;
pub use shrink::shrink;
pub use steady::numbers_under_steady_load;
pub use volumes::{DatabaseOutcome, database_after_power_loss};
