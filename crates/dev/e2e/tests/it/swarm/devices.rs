//! Host devices in containers, and security options that have no effect on this host.

use skep_e2e::testbed::Testbed;
use skep_testkit::images;

use crate::swarm::needs;

#[test]
fn device_rules_are_enforced_in_container_and_exec() {
    needs!();
    let bed = Testbed::bare(1, &[]);
    let image = images::busybox().unwrap_or_else(|| panic!("no busybox on this machine"));
    bed.load(images::archive(&image, "busybox:latest"));
    let run = |flags: &str, script: &str| {
        let args: Vec<&str> =
            ["run", "--rm"].into_iter().chain(flags.split_whitespace()).chain(["busybox", "sh", "-c", script]).collect();
        bed.docker("manager", &args)
    };
    // /dev/loop-control (10, 237) exists on every host that runs these tests and is not a default device of containers.
    let of = |name: &str| format!(": < {name} && echo opened");
    assert_eq!(run("--device /dev/loop-control:/dev/made:rwm", &of("/dev/made")).ok(), "opened");
    assert_eq!(run("--device /dev/loop-control", "stat -c %t:%T /dev/loop-control").ok(), "a:ed");
    assert_eq!(run("--device /dev/loop-control:/srv/made", &of("/srv/made")).ok(), "opened");
    assert_eq!(run("--privileged", &of("/dev/loop-control")).ok(), "opened");
    // The kernel enforces the rules: with the devices controller of cgroup v1, or with a program attached to a cgroup
    // v2 group.
    let denied = run("--device /dev/loop-control:/dev/made:w", &of("/dev/made"));
    assert!(denied.code != 0 && denied.err.contains("Operation not permitted"), "{denied:?}");
    let script = format!("mknod /tmp-made c 10 237 && {}", of("/tmp-made"));
    let args = ["run", "--rm", "--device-cgroup-rule", "c 10:237 r", "busybox", "sh", "-c", &script];
    assert_eq!(bed.docker("manager", &args).ok(), "opened");
    // VPN images create this device themselves.
    assert_eq!(run("", &format!("mknod /tun c 10 200 && {}", of("/tun"))).ok(), "opened");
    // The rules apply for the container's whole life and to each exec.
    let _ = bed.d("manager", "run -d --name kept busybox sleep 1000").ok();
    let denied = || {
        let denied = bed.docker("manager", &["exec", "kept", "sh", "-c", &format!("rm -f /tmp-made; {script}")]);
        assert!(denied.code != 0 && denied.err.contains("Operation not permitted"), "{denied:?}");
    };
    denied();
    let _ = bed.d("manager", "update -m 64m kept").ok();
    denied();
    bed.kill_daemon("manager");
    bed.start_daemon("manager");
    denied();
    let shown = bed.d("manager", "create --name shown --device /dev/loop-control:/dev/made:r busybox true");
    let _ = shown.ok();
    assert_eq!(
        bed.docker("manager", &["inspect", "--format", "{{json .HostConfig.Devices}}", "shown"]).ok(),
        r#"[{"PathOnHost":"/dev/loop-control","PathInContainer":"/dev/made","CgroupPermissions":"r"}]"#
    );
    for (flags, text) in [
        (
            "--device /dev/no-such-device",
            "error gathering device information while adding custom device \"/dev/no-such-device\": no such file",
        ),
        ("--device /etc/passwd:/dev/x", "not a device node"),
        ("--security-opt credentialspec=file://x.json", "credential specs are only supported for Windows containers"),
        ("--security-opt label=colour:red", "bad label option"),
    ] {
        let refused = run(flags, "true");
        assert!(refused.code != 0 && refused.err.contains(text), "{refused:?}");
    }
    // The hosts that run these tests do not enforce SELinux.
    let mut without_effect = vec![("label", "type:svirt_t")];
    if bed.d("manager", "info --format {{.SecurityOptions}}").ok().contains("name=apparmor") {
        let refused = run("--security-opt apparmor=mine", "true");
        assert!(refused.code == 125 && refused.err.contains("profile mine is not loaded"), "{refused:?}");
    } else {
        without_effect.push(("apparmor", "mine"));
    }
    for (option, value) in without_effect {
        let accepted = run(&format!("--security-opt {option}={value}"), "echo ran");
        assert!(accepted.err.contains(&format!("--security-opt {option}= has no effect")), "{accepted:?}");
        assert_eq!(accepted.ok(), "ran");
    }
}
