//! Explains why a program for another processor does not start. The kernel reports only an invalid format or a missing file.

use std::ffi::OsStr;
use std::fs::File;
use std::io::Read;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use nix::errno::Errno;

/// Bytes of a file in which the kernel looks for its format.
const HEAD: u64 = 256;
/// ELF's numbers for the processor of this host, and for its predecessor with 32 bits.
const OWN: (u16, u16) = if cfg!(target_arch = "aarch64") { (183, 40) } else { (62, 3) };

/// Returns the next step if `execve` has failed for lack of an emulator.
pub(super) fn advice(program: &Path, error: Errno) -> Option<&'static str> {
    let machine = machine(program).filter(|machine| *machine != OWN.0)?;
    match error {
        Errno::ENOEXEC => {
            Some("the program is for another processor, and this host has no emulator for it: install qemu-user-static")
        }
        // Without the flag, the kernel looks for the emulator among the files of the container.
        Errno::ENOENT if machine != OWN.1 => Some(
            "the program is for another processor, and its emulator lacks the flag F of binfmt_misc: install qemu-user-static",
        ),
        _ => None,
    }
}

fn head(path: &Path) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    // Opening a pipe would block.
    path.metadata().ok().filter(std::fs::Metadata::is_file)?;
    File::open(path).and_then(|file| file.take(HEAD).read_to_end(&mut bytes)).ok()?;
    Some(bytes)
}

/// Returns the processor of a program, or of the interpreter of a script.
fn machine(program: &Path) -> Option<u16> {
    let mut bytes = head(program)?;
    if let Some(line) = bytes.strip_prefix(b"#!") {
        let interpreter = line.trim_ascii_start().split(u8::is_ascii_whitespace).next()?;
        bytes = head(Path::new(OsStr::from_bytes(interpreter)))?;
    }
    match *bytes.first_chunk::<20>()? {
        [0x7f, b'E', b'L', b'F', _, 1, .., low, high] | [0x7f, b'E', b'L', b'F', _, 2, .., high, low] => {
            Some(u16::from_le_bytes([low, high]))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_programs_of_other_processors_get_advice() {
        let directory = tempfile::tempdir().unwrap();
        let file = |name: &str, bytes: &[u8]| {
            let path = directory.path().join(name);
            std::fs::write(&path, bytes).unwrap();
            path
        };
        let s390x = file("s390x", b"\x7fELF\x02\x02\x01\0\0\0\0\0\0\0\0\0\0\x02\0\x16");
        let script = file("script", format!("#! {} -e\n", s390x.display()).as_bytes());
        assert_eq!((machine(&s390x), machine(&script)), (Some(22), Some(22)));
        assert!(advice(&script, Errno::ENOEXEC).is_some_and(|text| text.contains("no emulator")));
        assert!(advice(&s390x, Errno::ENOENT).is_some_and(|text| text.contains("flag F")));
        assert_eq!(advice(&s390x, Errno::EACCES), None);
        assert_eq!(advice(&file("text", b"echo a script without an interpreter"), Errno::ENOEXEC), None);
        assert_eq!(advice(Path::new("/proc/self/exe"), Errno::ENOENT), None);
    }
}
