//! Compiles the device rules of an OCI configuration to an eBPF program that the kernel runs at each `open` and `mknod`
//! of a device. On cgroup v2 this replaces the device controller of v1. This module is pure; `bpf` loads the program.
//!
//! A request is a set of access rights (`r`, `w`, `m`). Each right is decided by the last rule that matches the device
//! and names the right; without such a rule it is denied. The program checks the rules from last to first. An allowing
//! rule removes its rights from the request, and access is granted once no right is left. A denying rule that names a
//! remaining right denies the request, as does the end of the list.

use skep_host_api::resources::{DeviceKind, DeviceRule};

/// Device types and access rights in `struct bpf_cgroup_dev_ctx`. The lower half of the first word is the type, the
/// upper half the rights; major and minor number follow.
const BLOCK: u32 = 1;
const CHAR: u32 = 2;
const MKNOD: u32 = 1;
const READ: u32 = 2;
const WRITE: u32 = 4;

/// Operations. The operand is part of the instruction unless the name says otherwise.
const LOAD_WORD: u8 = 0x61;
const MOVE_REGISTER: u8 = 0xbc;
const AND: u8 = 0x54;
const XOR: u8 = 0xa4;
const SHIFT_RIGHT: u8 = 0x74;
const SET: u8 = 0xb7;
const JUMP_UNLESS_EQUAL: u8 = 0x56;
const JUMP_UNLESS_ANY: u8 = 0x46;
const JUMP: u8 = 0x05;
const EXIT: u8 = 0x95;

/// Registers: the result, the context from the kernel, and the values that the program reads from it.
const ANSWER: u8 = 0;
const CONTEXT: u8 = 1;
const KIND: u8 = 2;
const REQUESTED: u8 = 3;
const MAJOR: u8 = 4;
const MINOR: u8 = 5;
/// Temporary copy for one comparison.
const COPY: u8 = 6;

/// An eBPF instruction in the kernel's layout.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(C)]
pub(crate) struct Insn {
    code: u8,
    /// Destination in the lower half, source in the upper half.
    registers: u8,
    /// Number of instructions to skip, or offset of the value to load.
    offset: i16,
    /// Operand.
    value: u32,
}

pub(crate) fn insn(code: u8, register: u8, offset: i16, value: u32) -> Insn {
    Insn { code, registers: register, offset, value }
}

/// Rule that allows or denies access to some devices.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FilterRule {
    allow: bool,
    /// Device type. `None` matches any type; the same applies to the numbers.
    kind: Option<u32>,
    major: Option<u32>,
    minor: Option<u32>,
    access: u32,
}

/// Converts the rules of a container.
///
/// # Errors
/// Returns the first rule with an invalid number or operation.
pub(crate) fn rules(devices: &[DeviceRule]) -> Result<Vec<FilterRule>, &DeviceRule> {
    devices.iter().map(|d| rule(d).ok_or(d)).collect()
}

fn rule(device: &DeviceRule) -> Option<FilterRule> {
    let number = |number: Option<i64>| number.map(u32::try_from).transpose().ok();
    let kind = match device.kind {
        DeviceKind::Any => None,
        DeviceKind::Block => Some(BLOCK),
        DeviceKind::Char => Some(CHAR),
    };
    let letter =
        |l: char| [('m', MKNOD), ('r', READ), ('w', WRITE)].into_iter().find_map(|(name, bit)| (name == l).then_some(bit));
    let access = device.access.chars().try_fold(0, |all, l| Some(all | letter(l)?))?;
    Some(FilterRule { allow: device.allow, kind, major: number(device.major)?, minor: number(device.minor)?, access })
}

/// Compiles a list of rules. Later rules override earlier ones.
pub(crate) fn assemble(rules: &[FilterRule]) -> Vec<Insn> {
    let answer = |allowed: u32| [insn(SET, ANSWER, 0, allowed), insn(EXIT, 0, 0, 0)];
    let mut program = vec![
        insn(LOAD_WORD, KIND | CONTEXT << 4, 0, 0),
        insn(LOAD_WORD, MAJOR | CONTEXT << 4, 4, 0),
        insn(LOAD_WORD, MINOR | CONTEXT << 4, 8, 0),
        insn(MOVE_REGISTER, REQUESTED | KIND << 4, 0, 0),
        insn(AND, KIND, 0, 0xffff),
        insn(SHIFT_RIGHT, REQUESTED, 0, 16),
        // Requests without any right are allowed.
        insn(JUMP_UNLESS_EQUAL, REQUESTED, 2, 0),
    ];
    program.extend(answer(1));
    for rule in rules.iter().rev() {
        let mut block = if rule.allow {
            vec![insn(AND, REQUESTED, 0, !rule.access), insn(JUMP_UNLESS_EQUAL, REQUESTED, 2, 0)]
        } else {
            vec![insn(JUMP_UNLESS_ANY, REQUESTED, 1, rule.access), insn(JUMP, 0, 2, 0)]
        };
        block.extend(answer(u32::from(rule.allow)));
        for (register, value) in [(MINOR, rule.minor), (MAJOR, rule.major), (KIND, rule.kind)] {
            let rest = i16::try_from(block.len()).unwrap_or(i16::MAX);
            // The kernel's verifier remembers the outcome of each comparison for the register, and would check every
            // later rule once per outcome. A thousand rules exceed its limit. It forgets the outcomes for a copy when
            // the copy is overwritten.
            let compare = |v| {
                [insn(MOVE_REGISTER, COPY | register << 4, 0, 0), insn(XOR, COPY, 0, v), insn(JUMP_UNLESS_EQUAL, COPY, rest, 0)]
            };
            block.splice(..0, value.map(compare).into_iter().flatten());
        }
        program.extend(block);
    }
    program.extend(answer(0));
    program
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::{Value, json};

    use super::*;

    /// Runs a program like the kernel, for one request.
    fn run(program: &[Insn], kind: u32, access: u32, major: u32, minor: u32) -> bool {
        let context = [access << 16 | kind, major, minor];
        let mut registers = [0u32; 11];
        let mut at = 0;
        loop {
            let i = program[at];
            let (to, from) = (usize::from(i.registers & 15), usize::from(i.registers >> 4));
            let skip = usize::try_from(i.offset).expect("forwards");
            at += 1;
            match i.code {
                LOAD_WORD => registers[to] = context[skip / 4],
                MOVE_REGISTER => registers[to] = registers[from],
                AND => registers[to] &= i.value,
                XOR => registers[to] ^= i.value,
                SHIFT_RIGHT => registers[to] >>= i.value,
                SET => registers[to] = i.value,
                JUMP_UNLESS_EQUAL if registers[to] != i.value => at += skip,
                JUMP_UNLESS_ANY if registers[to] & i.value != 0 => at += skip,
                JUMP => at += skip,
                JUMP_UNLESS_EQUAL | JUMP_UNLESS_ANY => {}
                EXIT => return registers[0] == 1,
                other => panic!("no such operation: {other:#x}"),
            }
        }
    }

    /// Reference implementation: each right is decided by the last matching rule that names it.
    fn allows(rules: &[FilterRule], kind: u32, access: u32, major: u32, minor: u32) -> bool {
        let is = |requested: Option<u32>, value: u32| requested.is_none_or(|w| w == value);
        let matches_device = |r: &&FilterRule| is(r.kind, kind) && is(r.major, major) && is(r.minor, minor);
        [MKNOD, READ, WRITE].into_iter().filter(|letter| access & letter != 0).all(|letter| {
            let last = rules.iter().rev().filter(matches_device).find(|r| r.access & letter != 0);
            last.is_some_and(|r| r.allow)
        })
    }

    fn any_rule() -> impl Strategy<Value = FilterRule> {
        let number = || prop::option::of(0..3u32);
        (any::<bool>(), prop::option::of(1..3u32), number(), number(), 0..8u32)
            .prop_map(|(allow, kind, major, minor, access)| FilterRule { allow, kind, major, minor, access })
    }

    proptest! {
        #[test]
        fn program_matches_the_reference_implementation(rules in prop::collection::vec(any_rule(), 0..8)) {
            let program = assemble(&rules);
            for question in 0..2 * 8 * 3 * 3u32 {
                let (kind, access, major, minor) = (1 + question % 2, question / 2 % 8, question / 16 % 3, question / 48);
                prop_assert_eq!(run(&program, kind, access, major, minor), allows(&rules, kind, access, major, minor));
            }
        }
    }

    #[test]
    fn rules_of_the_oci_configuration_are_enforced() {
        let given = |v: Value| serde_json::from_value::<Vec<DeviceRule>>(v).expect("rules");
        let of = |v: Value| assemble(&rules(&given(v)).expect("valid"));
        let program = of(json!([
            {"allow": false, "access": "rwm"},
            {"allow": true, "type": "c", "major": null, "minor": null, "access": "m"},
            {"allow": true, "type": "c", "major": 1, "minor": 3, "access": "rwm"},
            {"allow": true, "type": "a", "major": 7, "access": "r"},
        ]));
        assert!(
            run(&program, CHAR, READ | WRITE, 1, 3) && run(&program, CHAR, MKNOD, 9, 9) && run(&program, BLOCK, READ, 7, 1)
        );
        assert!(!run(&program, CHAR, READ, 9, 9) && !run(&program, BLOCK, MKNOD, 1, 3) && !run(&program, BLOCK, WRITE, 7, 1));
        assert!(run(&of(json!([{"allow": true, "access": "rwm"}])), BLOCK, READ | WRITE, 8, 0));
        assert!(!run(&of(json!([])), CHAR, READ, 1, 3));
        for bad in [json!({"allow": true, "access": "x"}), json!({"allow": true, "access": "r", "major": -1})] {
            let bad = given(json!([{"allow": true, "access": "r"}, bad]));
            assert_eq!(rules(&bad), Err(&bad[1]));
        }
    }
}
