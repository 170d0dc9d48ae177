//! Replacement for the crate `libcgroups`, with which `libcontainer` puts processes into control groups.
//!
//! The original reads all mounts of the host for each of 12 controllers. It writes process IDs to `cgroup.procs`, and the kernel then
//! waits until all processors have passed a quiet state: 7 ms or more, for every container and every exec. On cgroup v1, a process
//! with a single thread that moves itself through `tasks` does not have to wait.
//!
//! Skep sets limits, freezes groups and measures them itself (`skep-linux`), so these operations are missing here.

#![forbid(unsafe_code)]

pub mod common;
pub mod v1;
pub mod v2;
