//! Access to the Linux kernel: namespaces, mounts, cgroups, netlink, nftables, and the shim that runs a container
//! through `libcontainer`. This is the only crate with `unsafe` code, and each block states why it is sound. The crate
//! makes no decisions: `engine` and `netplan` define the desired state, this crate applies it and reports the actual
//! state.

mod apparmor;
mod bpf;
pub mod cgroup;
mod clock;
mod counters;
mod device_filter;
mod disk_writes;
pub mod entry_filter;
pub mod environment;
pub mod file_server;
pub mod host;
pub mod leftovers;
mod limits;
pub mod memory;
pub mod net;
mod oom;
mod peer;
mod processes;
pub mod reach;
pub mod runtime;
pub mod seccomp;
pub mod share;
pub mod shim;
pub mod systemd;
pub mod underlay;
mod usage;
mod userns;
pub mod wireguard;
