//! Compiles system call filters from Docker's JSON format to classic BPF.
//!
//! The default profile is data (`data/seccomp-default.json`, from moby, Apache-2.0). Its rules depend on the
//! container's capabilities, so a program is compiled for each capability set in use and stored in a file that shims
//! load. Each architecture that the kernel may report (64-bit and its 32-bit counterpart) has its own table. Calls
//! without conditions are found as ranges in a balanced tree.

mod notify;

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use serde_json::{Value, json};

pub(crate) use self::notify::notify_of;

/// Docker's default profile.
pub const DEFAULT_PROFILE: &str = include_str!("../data/seccomp-default.json");

const RET_ALLOW: u32 = 0x7fff_0000;
const RET_ERRNO: u32 = 0x0005_0000;
const RET_KILL: u32 = 0x8000_0000;
const RET_KILL_THREAD: u32 = 0;
const RET_TRAP: u32 = 0x0003_0000;
const RET_LOG: u32 = 0x7ffc_0000;
/// Error "function not implemented".
const ENOSYS: u32 = 38;
/// First number of the calls that only 32-bit ARM has. They follow a large gap, into which new calls are added.
const PRIVATE: u32 = 0x000f_0000;
const LD_ABS: u16 = 0x20;
const JEQ: u16 = 0x15;
const JGE: u16 = 0x35;
const JGT: u16 = 0x25;
const JA: u16 = 0x05;
const AND: u16 = 0x54;
const RET: u16 = 0x06;
/// Offsets in `struct seccomp_data`.
const OFF_NR: u32 = 0;
const OFF_ARCH: u32 = 4;
const OFF_ARGS: u32 = 16;

/// The profile cannot be compiled.
#[derive(Debug, thiserror::Error)]
#[error("compile the seccomp profile: {0}")]
pub struct SeccompError(String);

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Profile {
    default_action: String,
    #[serde(default)]
    default_errno_ret: Option<u32>,
    #[serde(default)]
    syscalls: Vec<SeccompRule>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SeccompRule {
    #[serde(default)]
    names: Vec<String>,
    /// Single name, as in old profiles.
    #[serde(default)]
    name: Option<String>,
    action: String,
    #[serde(default)]
    errno_ret: Option<u32>,
    #[serde(default)]
    args: Option<Vec<Arg>>,
    #[serde(default)]
    includes: Option<SeccompFilter>,
    #[serde(default)]
    excludes: Option<SeccompFilter>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Arg {
    index: u32,
    value: u64,
    #[serde(default)]
    value_two: u64,
    op: String,
}

#[derive(Deserialize, Default)]
struct SeccompFilter {
    #[serde(default)]
    caps: Vec<String>,
    #[serde(default)]
    arches: Vec<String>,
}

/// An instruction of classic BPF in the kernel's layout.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(C)]
pub struct Insn {
    /// Operation.
    pub code: u16,
    /// Jump if true.
    pub jt: u8,
    /// Jump if false.
    pub jf: u8,
    /// Operand.
    pub k: u32,
}

fn stmt(code: u16, k: u32) -> Insn {
    Insn { code, jt: 0, jf: 0, k }
}

fn jump(code: u16, k: u32, jt: u8, jf: u8) -> Insn {
    Insn { code, jt, jf, k }
}

/// An architecture with its names and system call numbers.
struct Arch {
    /// The kernel's number for it.
    audit: u32,
    /// Name in Docker's profiles.
    name: &'static str,
    /// Name in the OCI configuration.
    oci: &'static str,
    number: fn(&str) -> Option<u32>,
}

// The architectures that the kernel may report on this processor: the 64-bit one and its 32-bit counterpart. Tests compile
// the profile for both processors.
#[cfg(target_arch = "aarch64")]
use self::arm as arches;
#[cfg(target_arch = "x86_64")]
use self::x86 as arches;

#[cfg(any(test, target_arch = "x86_64"))]
fn x86() -> [Arch; 2] {
    [
        Arch {
            audit: 0xc000_003e,
            name: "amd64",
            oci: "SCMP_ARCH_X86_64",
            number: |n| n.parse::<syscalls::x86_64::Sysno>().ok().and_then(|s| u32::try_from(s.id()).ok()),
        },
        Arch {
            audit: 0x4000_0003,
            name: "x86",
            oci: "SCMP_ARCH_X86",
            number: |n| n.parse::<syscalls::x86::Sysno>().ok().and_then(|s| u32::try_from(s.id()).ok()),
        },
    ]
}

#[cfg(any(test, target_arch = "aarch64"))]
fn arm() -> [Arch; 2] {
    [
        Arch {
            audit: 0xc000_00b7,
            name: "arm64",
            oci: "SCMP_ARCH_AARCH64",
            number: |n| {
                // Profiles use the kernel's name.
                let name = if n == "newfstatat" { "fstatat" } else { n };
                name.parse::<syscalls::aarch64::Sysno>().ok().and_then(|s| u32::try_from(s.id()).ok())
            },
        },
        Arch {
            audit: 0x4000_0028,
            name: "arm",
            oci: "SCMP_ARCH_ARM",
            number: |n| match n {
                "breakpoint" => Some(PRIVATE + 1),
                "cacheflush" => Some(PRIVATE + 2),
                "set_tls" => Some(PRIVATE + 5),
                _ => n.parse::<syscalls::arm::Sysno>().ok().and_then(|s| u32::try_from(s.id()).ok()),
            },
        },
    ]
}

impl SeccompRule {
    /// True if the rule applies to a container with these capabilities on this architecture. `minKernel` is not
    /// checked: Skep needs a newer kernel than any that the profile names (4.8).
    fn applies(&self, caps: &BTreeSet<String>, arch: &str) -> bool {
        let included = self.includes.as_ref().is_none_or(|f| {
            f.caps.iter().all(|c| caps.contains(c)) && (f.arches.is_empty() || f.arches.iter().any(|a| a == arch))
        });
        let excluded = self
            .excludes
            .as_ref()
            .is_some_and(|f| f.caps.iter().any(|c| caps.contains(c)) || f.arches.iter().any(|a| a == arch));
        included && !excluded
    }
}

/// Decision for one system call: an unconditional action, or conditions that are checked in order.
#[derive(Default)]
struct SeccompVerdict<'a> {
    always: Option<u32>,
    conditions: Vec<(&'a [Arg], u32)>,
}

/// Returns the filter's return value for an action.
fn verdict(action: &str, errno: Option<u32>) -> Result<u32, SeccompError> {
    // EPERM, unless the profile sets another error.
    let errno = RET_ERRNO | (errno.unwrap_or(1) & 0xffff);
    Ok(match action {
        "SCMP_ACT_ALLOW" => RET_ALLOW,
        "SCMP_ACT_ERRNO" => errno,
        "SCMP_ACT_KILL" | "SCMP_ACT_KILL_THREAD" => RET_KILL_THREAD,
        "SCMP_ACT_KILL_PROCESS" => RET_KILL,
        "SCMP_ACT_TRAP" => RET_TRAP,
        "SCMP_ACT_LOG" => RET_LOG,
        other => return Err(SeccompError(format!("unknown action {other}"))),
    })
}

/// Compiles a profile for a container with these capabilities (`CAP_…`). System calls of any other architecture kill
/// the process.
///
/// # Errors
/// The profile is malformed, or the program exceeds the kernel's limit of 4096 instructions.
pub fn compile(profile: &str, caps: &BTreeSet<String>) -> Result<Vec<Insn>, SeccompError> {
    compile_for(&arches(), profile, caps)
}

fn compile_for(arches: &[Arch], profile: &str, caps: &BTreeSet<String>) -> Result<Vec<Insn>, SeccompError> {
    let profile: Profile = serde_json::from_str(profile).map_err(|e| SeccompError(e.to_string()))?;
    let deny = verdict(&profile.default_action, profile.default_errno_ret)?;
    let mut program = Vec::new();
    for arch in arches {
        let body = compile_arch(&profile, caps, arch, deny)?;
        let len = u32::try_from(body.len()).map_err(|_| SeccompError("program too long".to_owned()))?;
        program.push(stmt(LD_ABS, OFF_ARCH));
        program.push(jump(JEQ, arch.audit, 1, 0));
        program.push(stmt(JA, len));
        program.extend(body);
    }
    program.push(stmt(RET, RET_KILL));
    if program.len() > 4096 {
        return Err(SeccompError(format!("the program has {} instructions, but the kernel accepts only 4096", program.len())));
    }
    Ok(program)
}

/// Applies a filter to the calling thread and to those that it starts later.
pub(crate) fn load(filter: &[Insn]) -> std::io::Result<()> {
    load_with(filter, 0).map(drop)
}

#[allow(unsafe_code)]
fn load_with(filter: &[Insn], flags: libc::c_ulong) -> std::io::Result<libc::c_long> {
    let len = u16::try_from(filter.len()).map_err(std::io::Error::other)?;
    // SAFETY: `Insn` has the layout of `sock_filter` (u16, u8, u8, u32, repr C). The program outlives the call, which
    // copies it.
    let rc = unsafe {
        let program = libc::sock_fprog { len, filter: filter.as_ptr().cast_mut().cast() };
        libc::syscall(libc::SYS_seccomp, libc::SECCOMP_SET_MODE_FILTER, flags, &raw const program)
    };
    if rc >= 0 { Ok(rc) } else { Err(std::io::Error::last_os_error()) }
}

/// Converts a profile to the form of the OCI configuration, for other runtimes.
///
/// # Errors
/// The profile is malformed.
pub fn for_runtimes(profile: &str, caps: &BTreeSet<String>) -> Result<Value, SeccompError> {
    let profile: Profile = serde_json::from_str(profile).map_err(|e| SeccompError(e.to_string()))?;
    let arches = arches();
    let (native, names) = (arches[0].name, arches.map(|arch| arch.oci));
    let rule = |rule: &SeccompRule| {
        let names: Vec<&String> = rule.names.iter().chain(&rule.name).collect();
        let arg = |a: &Arg| json!({"index": a.index, "value": a.value, "valueTwo": a.value_two, "op": a.op});
        let args: Vec<Value> = rule.args.iter().flatten().map(arg).collect();
        let mut out = json!({"names": names, "action": rule.action, "args": args});
        if let Some(errno) = rule.errno_ret {
            out["errnoRet"] = json!(errno);
        }
        out
    };
    let rules: Vec<Value> = profile.syscalls.iter().filter(|r| r.applies(caps, native)).map(rule).collect();
    let mut out = json!({"defaultAction": profile.default_action, "architectures": names, "syscalls": rules});
    if let Some(errno) = profile.default_errno_ret {
        out["defaultErrnoRet"] = json!(errno);
    }
    Ok(out)
}

fn compile_arch(profile: &Profile, caps: &BTreeSet<String>, arch: &Arch, deny: u32) -> Result<Vec<Insn>, SeccompError> {
    let mut verdicts: BTreeMap<u32, SeccompVerdict<'_>> = BTreeMap::new();
    for rule in profile.syscalls.iter().filter(|r| r.applies(caps, arch.name)) {
        let action = verdict(&rule.action, rule.errno_ret)?;
        for number in rule.names.iter().chain(&rule.name).filter_map(|n| (arch.number)(n)) {
            let verdict = verdicts.entry(number).or_default();
            match rule.args.as_deref() {
                Some(args) if !args.is_empty() => verdict.conditions.push((args, action)),
                // The more permissive action wins. As signed numbers, the actions are ordered that way.
                _ => {
                    verdict.always =
                        Some(verdict.always.map_or(action, |a| if a.cast_signed() > action.cast_signed() { a } else { action }))
                }
            }
        }
    }
    // Leaves in the order of system call numbers: ranges with the same unconditional action, and single calls with
    // conditions.
    let mut leaves: Vec<(u32, Vec<Insn>)> = vec![(0, vec![stmt(RET, deny)])];
    // Calls that are newer than all calls of the profile do not exist as far as the container can tell. With EPERM,
    // programs would not fall back to older calls. runc does the same.
    let is_allowlist = !matches!(deny, RET_ALLOW | RET_LOG);
    let last = if is_allowlist { verdicts.keys().rfind(|number| **number < PRIVATE) } else { None };
    let unlisted = |from: u32| stmt(RET, if last.is_some_and(|last| from > *last) { RET_ERRNO | ENOSYS } else { deny });
    let mut next = 0;
    for (number, verdict) in &verdicts {
        let code = match verdict.always {
            Some(action) => vec![stmt(RET, action)],
            None => conditions(&verdict.conditions, deny)?,
        };
        if *number > next {
            push_leaf(&mut leaves, next, vec![unlisted(next)]);
        }
        push_leaf(&mut leaves, *number, code);
        next = number + 1;
    }
    push_leaf(&mut leaves, next, vec![unlisted(next)]);
    let mut body = vec![stmt(LD_ABS, OFF_NR)];
    body.extend(tree(&leaves)?);
    Ok(body)
}

fn push_leaf(leaves: &mut Vec<(u32, Vec<Insn>)>, from: u32, code: Vec<Insn>) {
    match leaves.last_mut() {
        Some((_, last)) if *last == code => {}
        Some((start, last)) if *start == from => *last = code,
        _ => leaves.push((from, code)),
    }
}

fn tree(leaves: &[(u32, Vec<Insn>)]) -> Result<Vec<Insn>, SeccompError> {
    match leaves {
        [] => Ok(Vec::new()),
        [(_, code)] => Ok(code.clone()),
        _ => {
            let (low, high) = leaves.split_at(leaves.len() / 2);
            let low_code = tree(low)?;
            let high_code = tree(high)?;
            let skip = u32::try_from(low_code.len()).map_err(|_| SeccompError("program too long".to_owned()))?;
            let mut out = vec![jump(JGE, high[0].0, 0, 1), stmt(JA, skip)];
            out.extend(low_code);
            out.extend(high_code);
            Ok(out)
        }
    }
}

/// Checks the conditions in order. If none holds, the result is `deny`.
fn conditions(rules: &[(&[Arg], u32)], deny: u32) -> Result<Vec<Insn>, SeccompError> {
    let mut out = Vec::new();
    for (args, action) in rules {
        // If an argument matches, execution continues with the next one; otherwise it jumps to the end of this rule.
        let mut checks: Vec<Insn> = Vec::new();
        for arg in args.iter().rev() {
            let tail = checks;
            checks = check(arg, tail.len() + 1)?;
            checks.extend(tail);
        }
        out.extend(checks);
        out.push(stmt(RET, *action));
    }
    out.push(stmt(RET, deny));
    Ok(out)
}

/// Compiles one comparison of a 64-bit argument. Execution continues if it holds, else it skips `to_end` further
/// instructions.
fn check(arg: &Arg, to_end: usize) -> Result<Vec<Insn>, SeccompError> {
    if arg.index > 5 {
        return Err(SeccompError(format!("invalid argument index {}: must be between 0 and 5", arg.index)));
    }
    let low = OFF_ARGS + arg.index * 8;
    let value_hi = (arg.value >> 32) as u32;
    let value_lo = (arg.value & 0xffff_ffff) as u32;
    let far = |more: usize| u8::try_from(to_end + more).map_err(|_| SeccompError("condition too long".to_owned()));
    Ok(match arg.op.as_str() {
        "SCMP_CMP_EQ" => {
            vec![stmt(LD_ABS, low + 4), jump(JEQ, value_hi, 0, far(2)?), stmt(LD_ABS, low), jump(JEQ, value_lo, 0, far(0)?)]
        }
        "SCMP_CMP_LT" => vec![
            stmt(LD_ABS, low + 4),
            jump(JGT, value_hi, far(3)?, 0),
            jump(JEQ, value_hi, 0, 2),
            stmt(LD_ABS, low),
            jump(JGE, value_lo, far(0)?, 0),
        ],
        "SCMP_CMP_GT" => vec![
            stmt(LD_ABS, low + 4),
            jump(JGT, value_hi, 3, 0),
            jump(JEQ, value_hi, 0, far(2)?),
            stmt(LD_ABS, low),
            jump(JGT, value_lo, 0, far(0)?),
        ],
        "SCMP_CMP_GE" => vec![
            stmt(LD_ABS, low + 4),
            jump(JGT, value_hi, 3, 0),
            jump(JEQ, value_hi, 0, far(2)?),
            stmt(LD_ABS, low),
            jump(JGE, value_lo, 0, far(0)?),
        ],
        "SCMP_CMP_LE" => vec![
            stmt(LD_ABS, low + 4),
            jump(JGT, value_hi, far(3)?, 0),
            jump(JEQ, value_hi, 0, 2),
            stmt(LD_ABS, low),
            jump(JGT, value_lo, far(0)?, 0),
        ],
        "SCMP_CMP_NE" => {
            vec![stmt(LD_ABS, low + 4), jump(JEQ, value_hi, 0, 2), stmt(LD_ABS, low), jump(JEQ, value_lo, far(0)?, 0)]
        }
        "SCMP_CMP_MASKED_EQ" => {
            let want_hi = (arg.value_two >> 32) as u32;
            let want_lo = (arg.value_two & 0xffff_ffff) as u32;
            vec![
                stmt(LD_ABS, low + 4),
                stmt(AND, value_hi),
                jump(JEQ, want_hi, 0, far(3)?),
                stmt(LD_ABS, low),
                stmt(AND, value_lo),
                jump(JEQ, want_lo, 0, far(0)?),
            ]
        }
        other => return Err(SeccompError(format!("unknown comparison {other}"))),
    })
}

/// Converts a program to the bytes of a file.
#[must_use]
pub fn to_bytes(program: &[Insn]) -> Vec<u8> {
    let mut out = Vec::with_capacity(program.len() * 8);
    for i in program {
        out.extend_from_slice(&i.code.to_ne_bytes());
        out.extend_from_slice(&[i.jt, i.jf]);
        out.extend_from_slice(&i.k.to_ne_bytes());
    }
    out
}

/// Reads a program from the bytes of a file. Returns `None` if the last instruction is incomplete.
#[must_use]
pub fn from_bytes(bytes: &[u8]) -> Option<Vec<Insn>> {
    let (chunks, []) = bytes.as_chunks::<8>() else { return None };
    let insn = |c: &[u8; 8]| Insn {
        code: u16::from_ne_bytes([c[0], c[1]]),
        jt: c[2],
        jf: c[3],
        k: u32::from_ne_bytes([c[4], c[5], c[6], c[7]]),
    };
    Some(chunks.iter().map(insn).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a program like the kernel.
    fn run(program: &[Insn], arch: u32, nr: u32, args: [u64; 6]) -> u32 {
        let (mut pc, mut acc) = (0usize, 0u32);
        loop {
            let i = program[pc];
            pc += 1;
            match i.code {
                LD_ABS => {
                    acc = match i.k {
                        OFF_NR => nr,
                        OFF_ARCH => arch,
                        k => {
                            let at = (k - OFF_ARGS) as usize;
                            let value = args[at / 8];
                            if at.is_multiple_of(8) { (value & 0xffff_ffff) as u32 } else { (value >> 32) as u32 }
                        }
                    }
                }
                AND => acc &= i.k,
                JA => pc += i.k as usize,
                RET => return i.k,
                JEQ => pc += usize::from(if acc == i.k { i.jt } else { i.jf }),
                JGE => pc += usize::from(if acc >= i.k { i.jt } else { i.jf }),
                JGT => pc += usize::from(if acc > i.k { i.jt } else { i.jf }),
                other => panic!("unexpected {other:#x}"),
            }
        }
    }

    /// Returns the number of a call that the architecture has.
    fn number(arch: &Arch, name: &str) -> u32 {
        (arch.number)(name).unwrap_or_else(|| panic!("{} has no call {name}", arch.name))
    }

    #[test]
    fn custom_profile_is_enforced() {
        let rule = |op: &str, value: u64| {
            format!(
                r#"{{"defaultAction": "SCMP_ACT_ALLOW", "syscalls": [
                    {{"names": ["fchmod"], "action": "SCMP_ACT_ERRNO", "errnoRet": 13}},
                    {{"name": "reboot", "action": "SCMP_ACT_KILL_PROCESS"}},
                    {{"names": ["personality"], "action": "SCMP_ACT_LOG",
                      "args": [{{"index": 0, "value": {value}, "op": "{op}"}}]}}]}}"#
            )
        };
        let none = BTreeSet::new();
        let big = 0x1_0000_0005_u64;
        for (op, holds) in [
            ("SCMP_CMP_EQ", [false, true, false]),
            ("SCMP_CMP_NE", [true, false, true]),
            ("SCMP_CMP_LT", [true, false, false]),
            ("SCMP_CMP_LE", [true, true, false]),
            ("SCMP_CMP_GE", [false, true, true]),
            ("SCMP_CMP_GT", [false, false, true]),
        ] {
            for arches in [x86(), arm()] {
                let program = compile_for(&arches, &rule(op, big), &none).expect("compiles");
                let native = &arches[0];
                let answer = |name: &str, arg: u64| run(&program, native.audit, number(native, name), [arg, 0, 0, 0, 0, 0]);
                assert_eq!(answer("read", 0), RET_ALLOW);
                assert_eq!(run(&program, native.audit, 2_000, [0; 6]), RET_ALLOW, "the profile allows by default");
                assert_eq!(answer("fchmod", 0), RET_ERRNO | 13);
                assert_eq!(answer("reboot", 0), RET_KILL);
                // Also values that differ only in one half of the number.
                for (less, more) in [(big - 1, big + 1), (5, big + (1 << 32))] {
                    let got = [less, big, more].map(|v| answer("personality", v) == RET_LOG);
                    assert_eq!(got, holds, "{op} {less:#x} {more:#x}");
                }
            }
        }
        for bad in
            ["{}", r#"{"defaultAction": "SCMP_ACT_NOTIFY"}"#, &rule("SCMP_CMP_EQ", 0).replace("\"index\": 0", "\"index\": 6")]
        {
            assert!(compile(bad, &none).is_err(), "{bad}");
        }
    }

    #[test]
    fn default_profile_matches_docker() {
        for arches in [x86(), arm()] {
            let program = compile_for(&arches, DEFAULT_PROFILE, &BTreeSet::new()).expect("compiles");
            let [native, other] = &arches;
            let call = |name: &str, args: [u64; 6]| run(&program, native.audit, number(native, name), args);
            let eperm = RET_ERRNO | 1;
            for name in ["read", "newfstatat", "futex", "statx", "execve"] {
                assert_eq!(call(name, [0; 6]), RET_ALLOW, "{name}");
            }
            assert_eq!(call("reboot", [0; 6]), eperm);
            assert_eq!(call("bpf", [0; 6]), eperm);
            assert_eq!(call("clone3", [0; 6]), RET_ERRNO | ENOSYS);
            for arch in [native, other] {
                let newer = run(&program, arch.audit, 2_000, [0; 6]);
                assert_eq!(newer, RET_ERRNO | ENOSYS, "{} call that is newer than the profile", arch.name);
            }
            assert_eq!(call("socket", [2, 0, 0, 0, 0, 0]), RET_ALLOW);
            assert_eq!(call("socket", [38, 0, 0, 0, 0, 0]), eperm, "AF_ALG");
            assert_eq!(call("socket", [40, 0, 0, 0, 0, 0]), eperm, "AF_VSOCK");
            assert_eq!(call("socket", [44, 0, 0, 0, 0, 0]), RET_ALLOW);
            assert_eq!(call("personality", [0, 0, 0, 0, 0, 0]), RET_ALLOW);
            assert_eq!(call("personality", [1, 0, 0, 0, 0, 0]), eperm);
            assert_eq!(call("clone", [0x1200011, 0, 0, 0, 0, 0]), RET_ALLOW);
            assert_eq!(call("clone", [0x1000_0000, 0, 0, 0, 0, 0]), eperm, "CLONE_NEWUSER");
            assert_eq!(run(&program, other.audit, 3, [0; 6]), RET_ALLOW, "32-bit read");
            assert_eq!(run(&program, 0x1234, 0, [0; 6]), RET_KILL, "unknown architecture");
            let admin = compile_for(&arches, DEFAULT_PROFILE, &BTreeSet::from(["CAP_SYS_ADMIN".to_owned()])).expect("compiles");
            assert_eq!(run(&admin, native.audit, number(native, "mount"), [0; 6]), RET_ALLOW);
            assert_eq!(from_bytes(&to_bytes(&program)), Some(program));
        }
    }

    #[test]
    fn threads_of_32_bit_arm_can_start() {
        let program = compile_for(&arm(), DEFAULT_PROFILE, &BTreeSet::new()).expect("compiles");
        let set_tls = |number| run(&program, 0x4000_0028, number, [0; 6]);
        assert_eq!([0x000f_0004, 0x000f_0005, 0x000f_0006].map(set_tls), [RET_ERRNO | ENOSYS, RET_ALLOW, RET_ERRNO | ENOSYS]);
    }
}
