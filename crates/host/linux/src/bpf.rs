//! Loads eBPF programs, and attaches the device filter of cgroup v2 to a control group. The group keeps the program
//! for its own lifetime, so the filter survives the end of the daemon and of the shim.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd, FromRawFd, OwnedFd};
use std::path::Path;

use crate::device_filter::{Insn, assemble};

/// Constants from linux/bpf.h.
const MAP_CREATE: libc::c_long = 0;
const PROG_LOAD: libc::c_long = 5;
const PROG_ATTACH: libc::c_long = 8;
const MAP_ARRAY: u32 = 2;
const MAP_MMAPABLE: u32 = 1 << 10;
pub(crate) const TYPE_TRACEPOINT: u32 = 5;
const TYPE_CGROUP_DEVICE: u32 = 15;
const ATTACH_CGROUP_DEVICE: u32 = 6;
/// Nested groups, such as those of a systemd in the container, may have programs of their own. These can only deny
/// more.
const ALLOW_MULTI: u32 = 2;

/// Start of `union bpf_attr` for `BPF_PROG_LOAD`. The kernel treats all later fields as zero.
#[repr(C)]
struct ProgramLoad {
    kind: u32,
    count: u32,
    instructions: u64,
    license: u64,
    log_level: u32,
    log_size: u32,
    log: u64,
    kernel_version: u32,
    flags: u32,
}

/// Start of `union bpf_attr` for `BPF_PROG_ATTACH`.
#[repr(C)]
struct Attach {
    target: u32,
    program: u32,
    kind: u32,
    flags: u32,
}

/// Calls bpf(2).
#[allow(unsafe_code)]
fn bpf<T>(command: libc::c_long, attributes: &T) -> io::Result<libc::c_long> {
    // SAFETY: the kernel reads `size_of::<T>()` bytes, which exist and contain no padding, because the fields of all
    // structures are naturally aligned. It writes nothing, since no log is requested.
    let result = unsafe { libc::syscall(libc::SYS_bpf, command, std::ptr::from_ref(attributes), size_of::<T>()) };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(result) }
}

/// Calls bpf(2) with a command that creates an object.
#[allow(unsafe_code)]
fn create<T>(command: libc::c_long, attributes: &T) -> io::Result<OwnedFd> {
    let fd = i32::try_from(bpf(command, attributes)?).map_err(io::Error::other)?;
    // SAFETY: the kernel has just created this descriptor, and nothing else owns it.
    Ok(unsafe { OwnedFd::from_raw_fd(fd) })
}

/// Creates memory that a program and this process can share: a map with a single value of this size in bytes.
pub(crate) fn create_memory(size: usize) -> io::Result<OwnedFd> {
    // Type, size of a key, size of a value, number of values, flags.
    create(MAP_CREATE, &[MAP_ARRAY, 4, u32::try_from(size).map_err(io::Error::other)?, 1, MAP_MMAPABLE])
}

/// Loads a program of a type.
pub(crate) fn load(kind: u32, program: &[Insn]) -> io::Result<OwnedFd> {
    // The required license depends on the kernel functions that the program calls. It calls none.
    let license = c"Apache-2.0";
    create(
        PROG_LOAD,
        &ProgramLoad {
            kind,
            count: u32::try_from(program.len()).map_err(io::Error::other)?,
            instructions: program.as_ptr().addr() as u64,
            license: license.as_ptr().addr() as u64,
            log_level: 0,
            log_size: 0,
            log: 0,
            kernel_version: 0,
            flags: 0,
        },
    )
}

/// Checks whether device filters can be used. They need `CONFIG_CGROUP_BPF`, and most containers may not load them.
///
/// # Errors
/// The kernel's reason.
pub(crate) fn probe() -> io::Result<()> {
    load(TYPE_CGROUP_DEVICE, &assemble(&[])).map(drop)
}

/// Attaches a program to a group. It takes effect at once, also for processes that are already in the group.
///
/// # Errors
/// The kernel rejects the program or the group.
pub(crate) fn attach(program: &[Insn], group: &Path) -> io::Result<()> {
    let (program, group) = (load(TYPE_CGROUP_DEVICE, program)?, File::open(group)?);
    let number = |fd: &dyn AsFd| u32::try_from(fd.as_fd().as_raw_fd()).map_err(io::Error::other);
    let attributes =
        Attach { target: number(&group)?, program: number(&program)?, kind: ATTACH_CGROUP_DEVICE, flags: ALLOW_MULTI };
    bpf(PROG_ATTACH, &attributes).map(drop)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::process::Command;

    use serde_json::json;
    use skep_host_api::resources::DeviceRule;

    use super::*;
    use crate::device_filter::rules;

    /// Returns the mount point of cgroup v2, which also exists on hybrid hosts with v1.
    fn unified() -> Option<&'static Path> {
        ["/sys/fs/cgroup", "/sys/fs/cgroup/unified"].map(Path::new).into_iter().find(|d| d.join("cgroup.procs").exists())
    }

    #[test]
    fn kernel_enforces_the_device_filter() {
        let Some(root) = unified().filter(|_| probe().is_ok()) else { return };
        let group = root.join(format!("skep-test-{}", std::process::id()));
        fs::create_dir(&group).expect("a group");
        // As many rules as a container may have, each for another driver: the kernel's verifier must accept the
        // program.
        let many = (1..1000).map(|n| json!({"allow": true, "type": "c", "major": 500 + n, "minor": n, "access": "rw"}));
        let mut list = vec![
            json!({"allow": false, "access": "rwm"}),
            json!({"allow": true, "type": "c", "major": 1, "minor": 3, "access": "rw"}),
        ];
        list.extend(many);
        list.push(json!({"allow": true, "type": "c", "major": 1, "minor": 5, "access": "r"}));
        let list: Vec<DeviceRule> = serde_json::from_value(json!(list)).expect("rules");
        let program = assemble(&rules(&list).expect("valid"));
        let attached = attach(&program, &group);
        let script = "echo $$ > \"$0/cgroup.procs\"; : < /dev/null && : > /dev/null && : < /dev/zero && echo given
            (: > /dev/zero) || (: < /dev/urandom) || echo denied";
        let output = Command::new("sh").args(["-c", script]).arg(&group).output();
        fs::remove_dir(&group).expect("removed");
        attached.expect("attached");
        assert_eq!(String::from_utf8_lossy(&output.expect("a shell").stdout), "given\ndenied\n");
    }
}
