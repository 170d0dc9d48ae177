//! Confinement of containers, checked from inside: images and options that try to reach the host must not succeed, and
//! capabilities, system calls and kernel files are restricted as in Docker.

use std::path::PathBuf;

use skep_e2e::testbed::Testbed;
use skep_image::ImageBuilder;
use skep_testkit::images;

/// A host with the image `busybox`, and a directory of this machine that containers must never access.
struct Jail {
    bed: Testbed,
    bait: PathBuf,
}

impl Jail {
    /// Starts a host, or returns `None` where that is not possible.
    fn new() -> Option<Self> {
        let bed = Testbed::with_busybox()?;
        let jail = Self { bait: bed.playground.place.run.join("bait"), bed };
        std::fs::create_dir_all(&jail.bait).expect("a directory");
        std::fs::write(jail.bait.join("secret"), "of the host").expect("a file");
        Some(jail)
    }

    fn load(&self, name: &str, image: ImageBuilder) {
        self.bed.load(images::archive(&image, &format!("{name}:latest")));
    }

    /// Loads an image in which some paths are symlinks to the directory of the machine.
    fn load_with_links(&self, name: &str, paths: &[&str]) {
        let target = self.bait.display().to_string();
        let busybox = images::busybox().expect("checked before");
        self.load(name, paths.iter().fold(busybox, |image, path| image.link(path, &target)));
    }

    /// Runs a shell script in a container. Returns the exit code and everything that was printed.
    fn run(&self, options: &[&str], image: &str, script: &str) -> (i32, String) {
        let args = [&["run", "--rm"][..], options, &[image, "sh", "-c", script]].concat();
        let run = self.bed.docker("manager", &args);
        (run.code, format!("{}{}", run.out, run.err))
    }

    /// Checks that the directory of the machine contains only the file that the test put there.
    #[track_caller]
    fn is_untouched(&self) {
        let names: Vec<_> = std::fs::read_dir(&self.bait).expect("still there").flatten().map(|e| e.file_name()).collect();
        assert_eq!(names, ["secret"]);
        assert_eq!(std::fs::read_to_string(self.bait.join("secret")).expect("still there"), "of the host");
    }
}

/// Returns the values of all lines that begin with a prefix.
fn lines<'a>(text: &'a str, prefix: &str) -> Vec<&'a str> {
    text.lines().filter_map(|line| line.strip_prefix(prefix)).map(str::trim).collect()
}

#[test]
fn symlinks_at_mount_targets_stay_in_the_container() {
    let Some(jail) = Jail::new() else { return };
    jail.load_with_links("links", &["/volume", "/bind", "/memory", "/work"]);
    let bait = jail.bait.display().to_string();
    let source = jail.bed.playground.place.run.join("shared");
    std::fs::create_dir_all(&source).expect("a directory");
    let bind = format!("{}:/bind/sub", source.display());

    // A new volume gets the files that the image has at its target. Those of the host are not among them.
    let (code, out) = jail.run(&["-v", "fresh:/volume"], "links", "ls -A /volume; echo x > /volume/new");
    assert_eq!((code, out.as_str()), (0, ""), "files of the host were copied to the volume");
    jail.is_untouched();
    // Missing targets and the working directory are created in the container.
    let script = format!("pwd; echo x > /bind/sub/new && test -e {bait}/sub/new && test -d {bait}/deep");
    let (code, out) = jail.run(&["-v", &bind, "-w", "/work/deep"], "links", &script);
    assert_eq!(code, 0, "{out}");
    let (code, out) = jail.run(&["--tmpfs", "/memory"], "links", &format!("echo x > /memory/new && test -e {bait}/new"));
    assert_eq!(code, 0, "{out}");
    assert!(source.join("new").exists(), "the directory of the host is mounted");
    jail.is_untouched();
    // The same for files that are copied into and out of a container.
    let id = jail.bed.docker("manager", &["create", "links", "true"]).ok();
    let file = source.join("new").display().to_string();
    let _ = jail.bed.docker("manager", &["cp", &file, &format!("{id}:/work/new")]);
    let read = jail.bed.docker("manager", &["cp", &format!("{id}:/work/secret"), "-"]);
    assert_ne!(read.code, 0, "a file of the host was copied: {}", read.out);
    jail.is_untouched();
}

#[test]
fn device_files_of_the_image_are_not_used() {
    let Some(jail) = Jail::new() else { return };
    jail.load_with_links("devices", &["/dev/console", "/dev/null", "/dev/ptmx", "/dev/pts", "/dev/shm", "/dev/zero"]);
    jail.load_with_links("dev", &["/dev"]);
    let script = "for f in null zero tty; do test -c /dev/$f || echo /dev/$f; done; stat -c %t:%T /dev/null; \
                  echo overwritten > /dev/null; : > /dev/shm/file; ls /dev/pts/ptmx";
    for image in ["devices", "dev"] {
        let (code, out) = jail.run(&[], image, script);
        // An image whose /dev leads elsewhere may also be rejected.
        if image == "devices" || code == 0 {
            assert_eq!(out, "1:3\n/dev/pts/ptmx\n", "{image}");
        }
        jail.is_untouched();
    }
    // The masked files of /proc are covered by /dev/null, which must be the device.
    let (_, out) = jail.run(&[], "devices", "test ! -e /proc/kcore || head -c 10 /proc/kcore; echo end");
    assert_eq!(out, "end\n");
    jail.is_untouched();
}

#[test]
fn directory_of_the_host_can_be_mounted_on_dev() {
    let Some(jail) = Jail::new() else { return };
    let nodes = || -> Vec<_> {
        let all = std::fs::read_dir("/dev").expect("there").flatten().map(|e| (e.file_name(), e.file_type().ok()));
        // The kernel adds loop devices for the disks of other tests.
        all.filter(|(name, _)| !name.to_string_lossy().starts_with("loop")).collect()
    };
    let before = nodes();
    let full = |options: &[&str]| jail.run(options, "busybox", "ls /dev | grep -vc '^loop'; stat -c %t:%T /dev/full");
    let expected = |device: &str| (0, format!("{}\n{device}\n", before.len()));
    assert_eq!(full(&["-v", "/dev:/dev:ro"]), expected("1:7"));
    assert_eq!(full(&["-v", "/dev:/dev", "--init"]), expected("1:7"));
    assert_eq!(full(&["-v", "/dev:/dev", "-v", "/dev/null:/dev/full"]), expected("1:3"));
    let (code, out) = jail.run(&["-v", "/dev:/dev:ro"], "busybox", "touch /dev/new");
    assert!(code != 0 && out.contains("Read-only file system"), "{out}");
    assert_eq!(nodes(), before, "the host's own /dev was changed");
}

#[test]
fn sysctl_writes_reach_the_kernel_or_fail() {
    let Some(jail) = Jail::new() else { return };
    // The image contains files at the paths at which the engine writes sysctls.
    let fake = images::busybox().expect("checked before");
    let fake = fake.file("/fake/sys/net/ipv4/ip_default_ttl", "old", 0o666).file("/fake/self/attr/exec", "old", 0o666);
    jail.load("fake", fake.clone().link("/proc", "/fake"));
    jail.load("plain", fake);
    let ttl = &["--sysctl", "net.ipv4.ip_default_ttl=77"];
    let script = "cat /proc/sys/net/ipv4/ip_default_ttl /fake/sys/net/ipv4/ip_default_ttl";
    assert_eq!(jail.run(ttl, "plain", script), (0, "77\nold".to_owned()));
    let (code, out) = jail.run(ttl, "fake", "grep -c ' /proc proc' /proc/self/mounts; cat /proc/sys/net/ipv4/ip_default_ttl");
    assert!(code != 0 || out.ends_with("77\n"), "the sysctl was written to a file of the image: {out}");
    // Nothing may be mounted over the files through which the engine confines a container.
    for target in ["/proc", "/proc/self", "/proc/sys"] {
        let (code, out) = jail.run(&["-v", &format!("fresh:{target}")], "busybox", "true");
        assert_ne!(code, 0, "a volume was mounted on {target}: {out}");
    }
    let files = ["/proc/sys/kernel/core_pattern", "/proc/sys/vm/overcommit_memory", "/proc/sysrq-trigger"];
    // The last one depends on the kernel's configuration.
    for file in files.into_iter().filter(|file| std::path::Path::new(file).exists()) {
        let (code, out) = jail.run(&[], "busybox", &format!("cat /dev/null >> {file}"));
        assert!(code != 0 && out.contains("Read-only file system"), "{file}: {out}");
    }
}

#[test]
fn kernel_files_are_masked_and_read_only_as_in_docker() {
    let Some(jail) = Jail::new() else { return };
    let (_, out) = jail.run(
        &[],
        "busybox",
        "for p in /proc/kcore /proc/keys /proc/latency_stats /proc/timer_list /proc/sched_debug; do
             test ! -e $p || test \"$(head -c 1 $p | wc -c)\" = 0 || echo readable $p; done
         for p in /proc/acpi /proc/asound /proc/scsi /sys/firmware /sys/devices/virtual/powercap; do
             test ! -e $p || test -z \"$(ls -A $p)\" || echo visible $p; done
         for p in /proc/bus /proc/fs /proc/irq /proc/sys /sys /sys/fs/cgroup; do
             test ! -d $p || ! touch $p/new 2>/dev/null || echo writable $p; done
         (: >> /sys/kernel/uevent_helper) 2>/dev/null && echo writable uevent_helper; true",
    );
    assert_eq!(out, "");
    let script = "(: >> /proc/sys/kernel/domainname) && grep -c ' /proc/keys ' /proc/self/mounts";
    let (_, out) = jail.run(&["--privileged"], "busybox", script);
    assert_eq!(out, "0\n", "nothing is masked or read-only for --privileged");
}

#[test]
fn capabilities_and_groups_match_docker() {
    let Some(jail) = Jail::new() else { return };
    let default = "00000000a80425fb";
    let none = "0000000000000000";
    let status = |options: &[&str]| jail.run(options, "busybox", "cat /proc/self/status").1;
    let sets = |text: &str| ["CapInh:", "CapPrm:", "CapEff:", "CapBnd:", "CapAmb:"].map(|set| lines(text, set).concat());
    let root = status(&[]);
    assert_eq!(sets(&root), [none, default, default, default, none]);
    assert_eq!((lines(&root, "Seccomp:"), lines(&root, "NoNewPrivs:")), (vec!["2"], vec!["0"]));
    assert_eq!(sets(&status(&["-u", "33"])), [none, none, none, default, none]);
    let one = "0000000000000400";
    assert_eq!(sets(&status(&["--cap-drop", "ALL", "--cap-add", "NET_BIND_SERVICE"])), [none, one, one, one, none]);
    let privileged = status(&["--privileged"]);
    assert_eq!((lines(&privileged, "Seccomp:"), lines(&privileged, "CapInh:")), (vec!["0"], vec![none]));

    let groups = "root:x:0:\nwheel:x:10:root,me\naudio:x:29:me\nme:x:1000:\n";
    let busybox = images::busybox().expect("checked before");
    let users = "root:x:0:0::/root:/bin/sh\nme:x:1000:1000::/:/bin/sh\n";
    jail.load("users", busybox.file("/etc/group", groups, 0o644).file("/etc/passwd", users, 0o644));
    let groups = |options: &[&str]| lines(&status_of(&jail, options), "Groups:").concat();
    assert_eq!(groups(&["-u", "me"]), "10 29 1000");
    assert_eq!(groups(&["-u", "1000:29"]), "29");
    assert_eq!(groups(&["-u", "me", "--group-add", "77"]), "10 29 77 1000");
    // An exec is confined like the container.
    let id = jail.bed.docker("manager", &["run", "-d", "busybox", "sleep", "1000"]).ok();
    let exec = jail.bed.docker("manager", &["exec", &id, "cat", "/proc/self/status"]).ok();
    assert_eq!(
        (sets(&exec), lines(&exec, "Seccomp:")),
        ([none, default, default, default, none].map(str::to_owned), vec!["2"])
    );
}

fn status_of(jail: &Jail, options: &[&str]) -> String {
    jail.run(options, "users", "cat /proc/self/status").1
}

/// Builds a static program that makes a single system call and exits with its error number, or with 0.
#[cfg(target_arch = "x86_64")]
fn system_call(number: u32, arguments: [u32; 3]) -> Vec<u8> {
    let load = |opcode: u8, value: u32| [&[opcode][..], &value.to_le_bytes()].concat();
    let mut code = load(0xb8, number);
    // edi, esi, edx
    for (opcode, value) in [0xbf, 0xbe, 0xba].into_iter().zip(arguments) {
        code.extend(load(opcode, value));
    }
    // syscall; mov edi, eax; neg edi; jns +2; xor edi, edi; mov eax, 60 (exit); syscall
    code.extend([0x0f, 0x05, 0x89, 0xc7, 0xf7, 0xdf, 0x79, 0x02, 0x31, 0xff, 0xb8, 60, 0, 0, 0, 0x0f, 0x05]);
    elf(&code, true)
}

/// Builds an executable file with one segment that contains the headers and the code.
#[cfg(target_arch = "x86_64")]
fn elf(code: &[u8], wide: bool) -> Vec<u8> {
    const BASE: u32 = 0x0040_0000;
    let headers: u32 = if wide { 64 + 56 } else { 52 + 32 };
    let size = headers + u32::try_from(code.len()).expect("small");
    // An address or offset, whose size depends on the format.
    let word = |value: u32| if wide { u64::from(value).to_le_bytes().to_vec() } else { value.to_le_bytes().to_vec() };
    let half = |value: u16| value.to_le_bytes().to_vec();
    let (class, machine) = if wide { (2, 62) } else { (1, 3) };
    let mut out = [&[0x7f, b'E', b'L', b'F', class, 1, 1][..], &[0; 9]].concat();
    out.extend([half(2), half(machine), 1u32.to_le_bytes().to_vec()].concat());
    out.extend([word(BASE + headers), word(if wide { 64 } else { 52 }), word(0), vec![0; 4]].concat());
    let (header, segment) = if wide { (64, 56) } else { (52, 32) };
    out.extend([half(header), half(segment), half(1), half(0), half(0), half(0)].concat());
    // The segment is readable and executable.
    let flags = 5u32.to_le_bytes().to_vec();
    let load = 1u32.to_le_bytes().to_vec();
    let location = [word(0), word(BASE), word(BASE), word(size), word(size)].concat();
    out.extend(if wide {
        [load, flags, location, word(0x1000)].concat()
    } else {
        [load, location, flags, word(0x1000)].concat()
    });
    out.extend(code);
    out
}

#[test]
#[cfg(target_arch = "x86_64")]
fn system_calls_are_filtered_as_in_docker() {
    const EPERM: i32 = 1;
    const ENOSYS: i32 = 38;
    let Some(jail) = Jail::new() else { return };
    let calls = [
        ("getpid", 39, [0, 0, 0], 0),
        ("socket(AF_ALG)", 41, [38, 5, 0], EPERM),
        ("socket(AF_VSOCK)", 41, [40, 1, 0], EPERM),
        ("unshare(CLONE_NEWUSER)", 272, [0x1000_0000, 0, 0], EPERM),
        ("keyctl", 250, [0, 0, 0], EPERM),
        ("bpf", 321, [0, 0, 0], EPERM),
        ("io_uring_setup", 425, [1, 0, 0], EPERM),
        ("clone3", 435, [0, 0, 0], ENOSYS),
        ("a call that is newer than the profile", 2000, [0, 0, 0], ENOSYS),
    ];
    let busybox = images::busybox().expect("checked before");
    let add = |image: ImageBuilder, (n, call): (usize, &(&str, u32, [u32; 3], i32))| {
        image.file(&format!("/call{n}"), system_call(call.1, call.2), 0o755)
    };
    // mov ebx, 42; mov eax, 1 (exit); int 0x80
    let narrow = elf(&[0xbb, 42, 0, 0, 0, 0xb8, 1, 0, 0, 0, 0xcd, 0x80], false);
    jail.load("calls", calls.iter().enumerate().fold(busybox, add).file("/narrow", narrow.clone(), 0o755));
    for (n, (name, _, _, expected)) in calls.iter().enumerate() {
        assert_eq!(jail.run(&[], "calls", &format!("/call{n}")), (*expected, String::new()), "{name}");
    }
    // Programs for 32-bit x86 run if the kernel supports them.
    if runs_on_this_machine(&jail.bait.join("narrow"), &narrow) {
        assert_eq!(jail.run(&[], "calls", "/narrow"), (42, String::new()));
    }
}

/// True if this machine can run a program directly. The program must exit with the code 42.
#[cfg(target_arch = "x86_64")]
fn runs_on_this_machine(path: &std::path::Path, program: &[u8]) -> bool {
    use std::os::unix::fs::PermissionsExt;

    std::fs::write(path, program).expect("written");
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755)).expect("executable");
    std::process::Command::new(path).status().is_ok_and(|status| status.code() == Some(42))
}
