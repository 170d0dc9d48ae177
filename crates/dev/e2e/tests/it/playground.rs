//! `skep playground` on a simulated machine: a mount and a network namespace in which `/run` and `/var/lib` are empty.

use std::path::Path;
use std::process::Command;

use skep_e2e::missing;
use skep_e2e::testbed::binary;
use skep_testkit::skip;

#[test]
fn playground_serves_its_user_and_leaves_nothing_behind() {
    if let Some(why) = missing() {
        skip(why);
        return;
    }
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/playground.sh");
    let mut command = Command::new("unshare");
    command.args(["--mount", "--net", "--propagation", "private", "sh", script]).arg(binary());
    let output = command.output().expect("unshare runs");
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
    let part = |name: &str| -> Vec<&str> {
        let parts = text.split("== ").filter_map(|part| part.strip_prefix(name)?.strip_prefix('\n'));
        parts.map(str::trim).collect()
    };
    let has = |name: &str, expected: &str| assert!(part(name)[0].contains(expected), "{name} lacks {expected:?}:\n{text}");

    // sudo is a script that prints its arguments.
    has("without root", "sudo -n /run/lock/bin/skep playground up --hosts 1");
    has("without sudo", "requires root. Type as root: /run/lock/bin/skep playground up");
    has("interrupted", "Everything that was created is removed.\nexit code 130\nnothing left");
    has("up", "docker context use skep-playground");
    has("up", "docker swarm init");
    has("outside", "Client: 192.0.2.1\n");
    has("resolver", "Client: 127.0.0.1\n");
    has("again", "The playground is running.");
    has("again", "docker swarm init");
    has("other options", "the number of hosts is 1, not 2");
    has("other options", "skep playground up --fresh --hosts 2\nexit code 1");
    // These commands must not remove anything: the volume is checked below.
    has("invalid options", "invalid number of hosts 99: must be between 1 and 20\n");
    has("invalid options", "invalid --daemon-flag: unexpected argument '--no-such-flag' found");
    has("rebooted", "The hosts of the playground are running again");
    assert_eq!(part("volumes"), ["kept", ""], "{text}");
    has("fresh", "docker node ls");
    has("swarm socket", "unix:///run/skep-playground/swarm.sock\nplaced");
    assert_eq!(part("down"), ["The playground is removed."], "{text}");
    assert_eq!(part("down again"), ["There is no playground."], "{text}");
    assert_eq!(part("contexts"), ["default false\nmine true"], "{text}");
    assert_eq!(part("left"), ["outside\n skep-other\n0"], "{text}");
    assert!(!Path::new("/run/skep-playground/manager.sock").exists(), "the machine's own directories are not used");
}
