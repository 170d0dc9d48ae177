//! Builds and containers for another processor, with Debian's QEMU and a busybox for that processor.

use std::path::{Path, PathBuf};

use rustix::mount::{MountFlags, UnmountFlags, mount, unmount};
use skep_e2e::testbed::Testbed;
use skep_e2e::{is_isolated, missing};
use skep_testkit::{images, skip};

use super::{Stock, context};

const BINFMT_MISC: &str = "/proc/sys/fs/binfmt_misc";
/// The platform of this machine, the other platform, and the kernel's name for its processor.
const PLATFORMS: (&str, &str, &str) = if cfg!(target_arch = "aarch64") {
    ("linux/arm64", "linux/amd64", "x86_64")
} else {
    ("linux/amd64", "linux/arm64", "aarch64")
};

/// An entry of `binfmt_misc`. Its mount belongs to the test, but its effect to the whole machine.
struct Registration(PathBuf);

impl Registration {
    /// Registers an emulator for the programs that start with `header`.
    fn new(name: &str, header: &[u8], emulator: &Path) -> Self {
        mount("binfmt_misc", BINFMT_MISC, "binfmt_misc", MountFlags::empty(), None).expect("a kernel with binfmt_misc");
        let magic = header.iter().map(|byte| format!("\\x{byte:02x}")).collect::<Vec<_>>().concat();
        let entry = format!(":{name}:M::{magic}::{}:F", emulator.display());
        std::fs::write(Path::new(BINFMT_MISC).join("register"), entry).expect("registered");
        Self(Path::new(BINFMT_MISC).join(name))
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        // A panic here would hide the failure of the test.
        let _ = std::fs::write(&self.0, "-1");
        let _ = unmount(BINFMT_MISC, UnmountFlags::DETACH);
    }
}

#[test]
fn foreign_programs_run_with_an_emulator_or_name_it() {
    if let Some(why) = missing() {
        return skip(why);
    }
    if !is_isolated() {
        return;
    }
    let root = std::env::var_os("SKEP_EMULATOR").map(PathBuf::from).filter(|root| root.exists());
    let Some((root, native)) = root.zip(images::busybox()) else {
        return skip("needs the QEMU that `cargo xtask test` unpacks");
    };
    let bed = Testbed::bare(1, &[]);
    let Some(client) = Stock::all(&bed).into_iter().next() else {
        return skip("needs the clients that `cargo xtask test` unpacks");
    };
    let (own, other, processor) = PLATFORMS;

    // A random mark in the padding of the header keeps the entry from all other programs, and the usual entries from this one.
    let mut busybox = std::fs::read(root.join("usr/bin/busybox")).expect("unpacked");
    let mark = std::fs::read_to_string("/proc/sys/kernel/random/uuid").expect("a random text")[..7].to_owned();
    busybox[9..16].copy_from_slice(mark.as_bytes());
    let header = busybox[..20].to_vec();
    let foreign = native.clone().file("/foreign/busybox", busybox, 0o755);
    bed.load(images::archive(&foreign.file("/script", "#!/foreign/busybox sh\nuname -m\n", 0o755), "base:1"));
    let dockerfile = "\
FROM --platform=$BUILDPLATFORM base:1 AS files
ARG TARGETARCH BUILDARCH
RUN if [ $TARGETARCH = $BUILDARCH ]; then cp $(readlink -f /bin/sh) /busybox; else cp /foreign/busybox /busybox; fi
FROM scratch
COPY --from=files /busybox /bin/
RUN [\"/bin/busybox\", \"--install\", \"-s\", \"/bin\"]
RUN uname -m > /built
";
    let here = context(&bed, "emulation", &[("Dockerfile", dockerfile)]);
    let build = format!("build --platform {own},{other} -t both .");

    let advice = "Exec format error: the program is for another processor, and this host has no emulator for it: install qemu-user-static";
    client.run(&here, &build).fails(advice);
    let refused = client.run(&here, "run --rm base:1 /script");
    assert!(refused.code != 0 && refused.err.contains(advice), "{refused:?}");

    let _entry = Registration::new(&format!("skep-{mark}"), &header, &root.join(format!("usr/bin/qemu-{processor}-static")));
    let builder = client.run(&here, "buildx inspect").ok();
    assert!(builder.lines().any(|line| line.starts_with("Platforms:") && line.contains(other)), "{builder}");
    client.run(&here, &build).ok();
    let run = |options: &str| client.run(&here, &format!("run --rm --pull never {options}")).ok();
    assert_eq!(run(&format!("--platform {other} both cat /built")), processor);
    assert_eq!(run(&format!("--platform {other} both uname -m")), processor);
    assert_eq!(run("both cat /built"), std::env::consts::ARCH);
}
