//! A user works with a service of a real swarm in a browser: its logs follow a task to another node, a shell opens there, and scaling and
//! rolling back have their effect. The server rejects the same from a viewer. The steps are in `crates/server/ui/web/test/swarm-details.test.mjs`.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};

use skep_e2e::Run;
use skep_e2e::testbed::Testbed;
use skep_playground::lan::netns_path;
use skep_testkit::images::{archive, busybox};

use crate::page::browser::node;
use crate::page::needs;

/// Returns the same command in the network of a host. In that of the machine, the browser ends its requests whenever another test
/// creates an interface, and the page cannot repeat those that change something.
pub(crate) fn on_host(bed: &Testbed, host: &str, inner: &Command) -> Command {
    let mut command = Command::new("nsenter");
    command.arg(format!("--net={}", netns_path(&bed.playground.place, host).display()));
    command.arg(inner.get_program()).args(inner.get_args());
    command.envs(inner.get_envs().filter_map(|(name, value)| Some((name, value?))));
    if let Some(directory) = inner.get_current_dir() {
        command.current_dir(directory);
    }
    command
}

/// A running `skep ui`.
pub(crate) struct Site {
    command: Child,
    /// Opens the page once.
    pub(crate) link: String,
}

impl Site {
    /// Serves the page of a host's daemon, for a browser on this host.
    pub(crate) fn open(bed: &Testbed, host: &str) -> Self {
        let mut command = on_host(bed, host, &bed.skep_command(host, &["ui", "--no-open"]));
        let mut command = command.stdout(Stdio::piped()).spawn().unwrap_or_else(|e| panic!("start skep ui: {e}"));
        let mut link = String::new();
        let output = command.stdout.take().expect("standard output is a pipe");
        let _ = BufReader::new(output).read_line(&mut link).expect("the link");
        assert!(link.starts_with("http://127.0.0.1:"), "skep ui printed {link:?}");
        Self { command, link: link.trim().to_owned() }
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        // It fails only if the command has ended already.
        let _ = self.command.kill();
        let _ = self.command.wait();
    }
}

/// Script of each task. It prints the node on which it was started, then repeatedly the node on which it runs.
const TALK: &str = "echo started on $NODE; while true; do echo here on $NODE; sleep 0.2; done";

#[test]
fn logs_shell_and_scaling_work_in_a_browser() {
    needs!();
    let Some(mut node) = node() else { return };
    let bed = Testbed::bare(3, &["--ui=:8443".to_owned()]);
    bed.form_with_defaults(1);
    let image = busybox().unwrap_or_else(|| panic!("no busybox on this machine"));
    bed.load(archive(&image, "busybox:1"));
    let options = "service create -d --name talk --replicas 2 --constraint node.role==worker --stop-grace-period 0s --env";
    let mut create: Vec<&str> = options.split(' ').collect();
    create.extend(["NODE={{.Node.Hostname}}", "busybox:1", "sh", "-c", TALK]);
    let _ = bed.docker("manager", &create).ok();
    let _ = bed.await_running("manager", "talk", 2);
    let site = Site::open(&bed, "manager");
    let viewer = bed.skep("manager", &["ui", "link", "--quiet"]).ok();
    node.env("SKEP_LINK", &site.link).env("SKEP_VIEWER_LINK", viewer);
    let _ = Run::of(on_host(&bed, "manager", &node).args(["--test", "test/swarm-details.test.mjs"])).ok();
}
