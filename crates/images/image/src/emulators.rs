//! The platforms whose programs this host runs with an emulator such as QEMU, which the kernel starts through `binfmt_misc`.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use skep_dockerfile::Platform;

use crate::platform::host_platform;

/// Has a file for each interpreter.
const BINFMT_MISC: &str = "/proc/sys/fs/binfmt_misc";

/// Returns the platforms for which containers have an emulator. Emulators can be installed at any time, so each call reads them again.
#[must_use]
pub fn emulated_platforms() -> Vec<Platform> {
    let mut all = registered(Path::new(BINFMT_MISC));
    all.remove(&host_platform());
    all.into_iter().collect()
}

fn registered(directory: &Path) -> BTreeSet<Platform> {
    if !fs::read_to_string(directory.join("status")).is_ok_and(|status| status.trim() == "enabled") {
        return BTreeSet::new();
    }
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| architectures(&fs::read_to_string(entry.path()).ok()?)).flatten();
    let platform = |(architecture, variant): &(&str, &str)| Platform {
        os: "linux".to_owned(),
        architecture: (*architecture).to_owned(),
        variant: (*variant).to_owned(),
    };
    names.map(platform).collect()
}

/// Returns the architectures and variants of an entry. Its name is arbitrary, so the start of the programs that it matches decides.
fn architectures(entry: &str) -> Option<&'static [(&'static str, &'static str)]> {
    let field = |name: &str| entry.lines().find_map(|line| line.strip_prefix(name));
    // Without the flag F, the kernel looks for the emulator among the files of the container.
    if !entry.starts_with("enabled") || !field("flags: ")?.contains('F') {
        return None;
    }
    let header = field("magic 7f454c46")?;
    // ELF's word size with the byte order, and its number of the processor.
    Some(match (header.get(..4)?, header.get(28..32)?) {
        ("0101", "0300") => &[("386", "")],
        ("0201", "3e00") => &[("amd64", "")],
        ("0101", "2800") => &[("arm", "v6"), ("arm", "v7")],
        ("0201", "b700") => &[("arm64", "")],
        ("0201", "0201") => &[("loong64", "")],
        ("0202", "0008") => &[("mips64", "")],
        ("0201", "0800") => &[("mips64le", "")],
        ("0202", "0015") => &[("ppc64", "")],
        ("0201", "1500") => &[("ppc64le", "")],
        ("0201", "f300") => &[("riscv64", "")],
        ("0202", "0016") => &[("s390x", "")],
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_enabled_emulators_with_the_flag_f_count() {
        let directory = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| fs::write(directory.path().join(name), text).unwrap();
        let entry = |state: &str, flags: &str, header: &str| {
            format!("{state}\ninterpreter /usr/bin/qemu\nflags: {flags}\noffset 0\nmagic 7f454c46{header}\n")
        };
        write("a", &entry("enabled", "POF", "0201010000000000000000000200b700"));
        write("b", &entry("enabled", "F", "02020100000000000000000000020016"));
        write("c", &entry("enabled", "PO", "01010100000000000000000002002800"));
        write("d", &entry("disabled", "F", "0201010000000000000000000200f300"));
        write("python", "enabled\ninterpreter /usr/bin/python3\nflags: F\noffset 0\nmagic a70d0d0a\n");
        let shown = || Vec::from_iter(registered(directory.path()).iter().map(ToString::to_string));
        write("status", "enabled\n");
        assert_eq!(shown(), ["linux/arm64", "linux/s390x"]);
        write("status", "disabled\n");
        assert!(shown().is_empty());
    }
}
