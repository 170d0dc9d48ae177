//! Converts file types and permissions between Go's notation and the kernel's.

use rustix::fs::FileType;

/// Go's bits for file types.
pub(super) const DIRECTORY: u32 = 1 << 31;
pub(super) const SYMLINK: u32 = 1 << 27;
const BLOCK_DEVICE: u32 = 1 << 26;
const CHARACTER_DEVICE: u32 = (1 << 26) | (1 << 21);
const PIPE: u32 = 1 << 25;
const SOCKET: u32 = 1 << 24;
const IRREGULAR: u32 = 1 << 19;
const TYPES: u32 = DIRECTORY | SYMLINK | CHARACTER_DEVICE | PIPE | SOCKET | IRREGULAR;

/// Bits for setuid, setgid and sticky, in Go's notation and in the kernel's.
const SPECIAL: [(u32, u32); 3] = [(1 << 23, 0o4000), (1 << 22, 0o2000), (1 << 20, 0o1000)];

pub(super) fn is_symlink(mode: u32) -> bool {
    mode & SYMLINK != 0
}

/// True for a file with contents. Its data may be requested.
pub(super) fn is_regular(mode: u32) -> bool {
    mode & TYPES == 0
}

/// Returns the file type.
pub(super) fn file_type(mode: u32) -> FileType {
    match mode & TYPES {
        0 => FileType::RegularFile,
        DIRECTORY => FileType::Directory,
        SYMLINK => FileType::Symlink,
        PIPE => FileType::Fifo,
        SOCKET => FileType::Socket,
        BLOCK_DEVICE => FileType::BlockDevice,
        CHARACTER_DEVICE => FileType::CharacterDevice,
        _ => FileType::Unknown,
    }
}

/// Returns the permissions in the kernel's notation.
pub(super) fn permissions(mode: u32) -> u32 {
    SPECIAL.iter().filter(|(go, _)| mode & go != 0).fold(mode & 0o777, |bits, (_, unix)| bits | unix)
}

/// Converts a mode of the kernel.
pub(super) fn from_kernel(mode: u32) -> u32 {
    let kind = match FileType::from_raw_mode(mode) {
        FileType::RegularFile => 0,
        FileType::Directory => DIRECTORY,
        FileType::Symlink => SYMLINK,
        FileType::Fifo => PIPE,
        FileType::Socket => SOCKET,
        FileType::BlockDevice => BLOCK_DEVICE,
        FileType::CharacterDevice => CHARACTER_DEVICE,
        FileType::Unknown => IRREGULAR,
    };
    SPECIAL.iter().filter(|(_, unix)| mode & unix != 0).fold(kind | (mode & 0o777), |bits, (go, _)| bits | go)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn modes_convert_both_ways() {
        for (kind, bits) in
            [(0o100_000, 0o4755), (0o040_000, 0o1777), (0o120_000, 0o777), (0o010_000, 0o600), (0o020_000, 0o2660)]
        {
            let go = from_kernel(kind | bits);
            assert_eq!(permissions(go), bits);
            assert_eq!(file_type(go), FileType::from_raw_mode(kind));
        }
        // `os.ModeSetuid | 0755` and `os.ModeDir | os.ModeSticky | 0777`.
        assert_eq!(from_kernel(0o104_755), 0x0080_01ed);
        assert_eq!(from_kernel(0o041_777), 0x8010_01ff);
    }
}
