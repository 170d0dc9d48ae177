//! Scenarios in the simulator.

mod alerts;
mod bad_disks;
mod certificates;
mod data;
mod failover;
mod forecasts;
mod groups;
mod lease;
mod liar;
mod load;
mod partitions;
mod previews;
mod seeds;
mod volumes;
