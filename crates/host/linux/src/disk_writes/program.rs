//! The eBPF program that sets a bit for each part of a disk that is written. It runs at tracepoints of the block layer. Pure.
//!
//! Its memory is one word that is set if a write was too large, followed by the words with the bits.

use skep_archive::pass::{GRAIN, WORDS};

use crate::device_filter::{Insn, insn};

/// Size of a sector in the kernel's reports, in bytes.
pub(super) const SECTOR: u64 = 512;
/// Max words that one write can touch: 256 MiB. The kernel accepts only loops with a limit.
const MAX_WORDS: u32 = 1024;

/// Operations on 64 bits. The operand is part of the instruction unless the name says otherwise.
const LOAD_BYTE: u8 = 0x71;
const LOAD_WORD: u8 = 0x61;
const LOAD_LONG: u8 = 0x79;
const LOAD_ADDRESS: u8 = 0x18;
const SET: u8 = 0xb7;
const MOVE_REGISTER: u8 = 0xbf;
const ADD: u8 = 0x07;
const ADD_REGISTER: u8 = 0x0f;
const AND: u8 = 0x57;
const AND_REGISTER: u8 = 0x5f;
const XOR: u8 = 0xa7;
const SHIFT_LEFT: u8 = 0x67;
const SHIFT_LEFT_REGISTER: u8 = 0x6f;
const SHIFT_RIGHT: u8 = 0x77;
const SHIFT_RIGHT_REGISTER: u8 = 0x7f;
const ATOMIC: u8 = 0xdb;
const JUMP: u8 = 0x05;
const JUMP_IF_EQUAL: u8 = 0x15;
const JUMP_IF_SAME_REGISTER: u8 = 0x1d;
const JUMP_IF_LESS: u8 = 0xa5;
/// Compares the lower 32 bits.
const JUMP_UNLESS_EQUAL: u8 = 0x56;
const EXIT: u8 = 0x95;
/// Operand of [`ATOMIC`].
const OR: u32 = 0x40;
/// Source of [`LOAD_ADDRESS`]: the memory of a map.
const OF_MAP: u8 = 2;

/// Registers.
const ANSWER: u8 = 0;
const CONTEXT: u8 = 1;
const FIRST: u8 = 2;
const LAST: u8 = 3;
const MASK: u8 = 4;
const TEMPORARY: u8 = 5;
const LAST_MASK: u8 = 6;
const MEMORY: u8 = 7;
const COUNT: u8 = 8;
const ADDRESS: u8 = 9;

/// The tracepoint's id and the positions of its fields, which depend on the kernel.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Tracepoint {
    pub(super) id: u64,
    device: i16,
    sector: i16,
    count: i16,
    operation: i16,
}

impl Tracepoint {
    /// Reads the kernel's file `format`. `None` if a field is missing, or has another size.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let field = |name: &str, size: &str| {
            let line = text.lines().find(|line| line.split(';').next().is_some_and(|field| field.contains(name)))?;
            let value = |key: &str| line.split(';').find_map(|part| part.trim().strip_prefix(key));
            value("size:").filter(|found| size.is_empty() || *found == size)?;
            value("offset:")?.parse().ok()
        };
        Some(Self {
            id: text.lines().find_map(|line| line.strip_prefix("ID: "))?.trim().parse().ok()?,
            device: field("dev_t dev", "4")?,
            sector: field("sector_t sector", "8")?,
            count: field(" nr_sector", "4")?,
            operation: field("char rwbs[", "")?,
        })
    }
}

/// Returns the program for a disk, given as the kernel's own device number. `map` is the descriptor of the memory.
pub(super) fn assemble(fields: Tracepoint, disk: u32, map: u32) -> Vec<Insn> {
    let pair = |code, to: u8, from: u8| insn(code, to | from << 4, 0, 0);
    let load = |code, to: u8, offset| insn(code, to | CONTEXT << 4, offset, 0);
    let set_bits = |at: u8, offset| insn(ATOMIC, at | MASK << 4, offset, OR);
    let to_grains = (GRAIN / SECTOR).trailing_zeros();
    let marking = [
        load(LOAD_LONG, FIRST, fields.sector),
        pair(ADD_REGISTER, LAST, FIRST),
        insn(ADD, LAST, 0, u32::MAX),
        insn(SHIFT_RIGHT, FIRST, 0, to_grains),
        insn(SHIFT_RIGHT, LAST, 0, to_grains),
        // The bits from the first grain on.
        pair(MOVE_REGISTER, TEMPORARY, FIRST),
        insn(AND, TEMPORARY, 0, 63),
        insn(SET, MASK, 0, u32::MAX),
        pair(SHIFT_LEFT_REGISTER, MASK, TEMPORARY),
        // The bits up to the last grain.
        pair(MOVE_REGISTER, TEMPORARY, LAST),
        insn(XOR, TEMPORARY, 0, 63),
        insn(AND, TEMPORARY, 0, 63),
        insn(SET, LAST_MASK, 0, u32::MAX),
        pair(SHIFT_RIGHT_REGISTER, LAST_MASK, TEMPORARY),
        insn(SHIFT_RIGHT, FIRST, 0, 6),
        insn(SHIFT_RIGHT, LAST, 0, 6),
        insn(LOAD_ADDRESS, MEMORY | OF_MAP << 4, 0, map),
        insn(0, 0, 0, 0),
        insn(SET, COUNT, 0, 0),
        // For each word.
        pair(MOVE_REGISTER, TEMPORARY, FIRST),
        insn(AND, TEMPORARY, 0, WORDS as u32 - 1),
        insn(SHIFT_LEFT, TEMPORARY, 0, 3),
        pair(MOVE_REGISTER, ADDRESS, MEMORY),
        pair(ADD_REGISTER, ADDRESS, TEMPORARY),
        insn(JUMP_IF_SAME_REGISTER, FIRST | LAST << 4, 7, 0),
        set_bits(ADDRESS, 8),
        insn(SET, MASK, 0, u32::MAX),
        insn(ADD, FIRST, 0, 1),
        insn(ADD, COUNT, 0, 1),
        insn(JUMP_IF_LESS, COUNT, -11, MAX_WORDS),
        // The write is too large.
        set_bits(MEMORY, 0),
        insn(JUMP, 0, 2, 0),
        // The last word.
        pair(AND_REGISTER, MASK, LAST_MASK),
        set_bits(ADDRESS, 8),
    ];
    let end = |checks: i16| marking.len() as i16 + checks;
    let checks = [
        load(LOAD_WORD, TEMPORARY, fields.device),
        insn(JUMP_UNLESS_EQUAL, TEMPORARY, end(5), disk),
        // Reads change nothing, and only free blocks are discarded.
        load(LOAD_BYTE, TEMPORARY, fields.operation),
        insn(JUMP_IF_EQUAL, TEMPORARY, end(3), b'R'.into()),
        insn(JUMP_IF_EQUAL, TEMPORARY, end(2), b'D'.into()),
        load(LOAD_WORD, LAST, fields.count),
        insn(JUMP_IF_EQUAL, LAST, end(0), 0),
    ];
    // With the answer 0, other users of the tracepoint would miss the event.
    [&checks[..], &marking, &[insn(SET, ANSWER, 0, 1), insn(EXIT, 0, 0, 0)]].concat()
}
