//! Compose files as applications: what one host gave them, how their deploys are judged, and whether "up to date" is true.

mod answers;
mod backups;
mod copies;
mod exit_codes;
mod images;
mod json;
mod keys;
mod one_host;
mod platforms;
mod previews;
mod recovery;
mod removal;
mod second_deploy;
mod untied;
mod versions;
mod volumes;

use std::path::PathBuf;

use skep_e2e::Run;
use skep_e2e::testbed::Testbed;

/// Keys of a service that does nothing.
const IDLE: &str = "x-idle: &idle {image: 'busybox:1.28', pull_policy: never, command: sleep 9999, stop_signal: KILL, \
                    deploy: {update_config: {monitor: 1s}, rollback_config: {monitor: 1s, order: start-first}}}\n";

/// The project `shop` on the manager of a swarm.
struct Project {
    bed: Testbed,
    directory: PathBuf,
}

impl Project {
    fn on(hosts: u8) -> Self {
        Self::of(Testbed::swarm_with_defaults(hosts, 1))
    }

    fn of(bed: Testbed) -> Self {
        let image = skep_testkit::images::busybox().expect("busybox");
        bed.load(skep_testkit::images::archive(&image, "busybox:1.28"));
        Self { directory: bed.disk().join("shop"), bed }
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.directory.join(name);
        std::fs::create_dir_all(path.parent().expect("a parent")).and_then(|()| std::fs::write(path, text)).expect("written");
    }

    fn skep(&self, line: &str) -> Run {
        Run::of(self.bed.skep_command("manager", &line.split_whitespace().collect::<Vec<_>>()).current_dir(&self.directory))
    }

    fn up(&self, file: &str, options: &str) -> Run {
        self.write("compose.yaml", &format!("{IDLE}{file}"));
        self.skep(&format!("up {options}"))
    }

    fn inside(&self, service: &str, script: &str) -> Run {
        self.bed.skep("manager", &["service", "exec", service, "sh", "-c", script])
    }

    fn node(&self, service: &str) -> String {
        self.bed.await_running("manager", service, 1).remove(0).node
    }
}
