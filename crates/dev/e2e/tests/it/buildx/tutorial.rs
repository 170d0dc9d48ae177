//! The steps of a typical tutorial, with each client: build an image, push it, run it as a service, change the page, update the
//! service, and roll it back. No request fails meanwhile.

use std::net::SocketAddrV4;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use skep_e2e::load::Load;
use skep_e2e::testbed::Testbed;
use skep_e2e::{Run, missing, that, wait, web};
use skep_testkit::registry::Registry;
use skep_testkit::{images, skip};

use super::{Stock, context};

/// Port of the first service. Each client uses the next one.
const FIRST_PORT: u16 = 8001;

/// How an image is built. Everything else is done with the same client.
enum By<'a> {
    /// `docker build` with buildx.
    Buildx(&'a Stock<'a>),
    /// `docker build` without BuildKit.
    Classic(&'a Stock<'a>),
    Bake(&'a Stock<'a>),
    Compose(&'a Stock<'a>),
    Skep(&'a Testbed),
    /// A program that uses an SDK.
    Script(&'a Testbed, &'static str, PathBuf),
}

impl By<'_> {
    fn name(&self) -> &'static str {
        match self {
            Self::Buildx(_) => "buildx",
            Self::Classic(_) => "classic",
            Self::Bake(_) => "bake",
            Self::Compose(_) => "compose",
            Self::Skep(_) => "skep",
            Self::Script(_, "node", _) => "dockerode",
            Self::Script(..) => "docker-py",
        }
    }

    /// Returns the command for arguments that are separated by spaces.
    fn command(&self, directory: &Path, line: &str) -> Command {
        let words: Vec<&str> = line.split_whitespace().collect();
        match self {
            Self::Buildx(stock) | Self::Classic(stock) | Self::Bake(stock) | Self::Compose(stock) => {
                stock.command(directory, &words)
            }
            Self::Skep(bed) => {
                let mut command = bed.skep_command("manager", &words);
                command.current_dir(directory);
                command
            }
            Self::Script(bed, program, packages) => {
                let file = if *program == "node" { "tutorial.js" } else { "tutorial.py" };
                let mut command = Command::new(program);
                command.env("NODE_PATH", packages.join("node/node_modules")).env("PYTHONPATH", packages.join("py"));
                command.env("HOME", bed.scratch()).env("DOCKER_CONFIG", bed.scratch());
                command.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/clients").join(file));
                command.arg(bed.host("manager").socket(&bed.playground.place)).args(words);
                command
            }
        }
    }

    fn run(&self, directory: &Path, line: &str) -> String {
        Run::of(&mut self.command(directory, line)).ok()
    }

    /// Builds an image with a page.
    fn build(&self, bed: &Testbed, image: &str, page: &str) {
        let bake = format!("target \"default\" {{\n  tags = [\"{image}\"]\n}}\n");
        let compose = format!("services:\n  web:\n    build: .\n    image: {image}\n");
        let files = [
            ("Dockerfile", "FROM nginx\nADD html /var/www/html\n"),
            ("html/index.html", page),
            ("docker-bake.hcl", bake.as_str()),
            ("compose.yaml", compose.as_str()),
        ];
        let here = context(bed, &format!("tutorial-{}-{page}", self.name()), &files);
        match self {
            // The registry gets the first image from the build itself.
            Self::Buildx(_) if page == "one" => _ = self.run(&here, &format!("build --push -t {image} .")),
            Self::Buildx(_) | Self::Skep(_) => _ = self.run(&here, &format!("build -t {image} .")),
            Self::Classic(_) => {
                Run::of(self.command(&here, &format!("build -t {image} .")).env("DOCKER_BUILDKIT", "0")).ok();
            }
            Self::Bake(_) => _ = self.run(&here, "buildx bake"),
            Self::Compose(_) => {
                self.run(&here, "compose up --build --detach");
                self.run(&here, "compose down --timeout 1");
            }
            Self::Script(..) => _ = self.run(&here, &format!("build {image} {}", here.display())),
        }
    }

    /// Starts, updates or rolls back a service.
    fn service(&self, step: &str, name: &str, port: u16, image: &str) {
        let root = Path::new("/");
        match (self, step) {
            (Self::Script(..), "create") => self.run(root, &format!("create {name} {port} {image}")),
            (Self::Script(..), "update") => self.run(root, &format!("update {name} {image}")),
            (Self::Script(..), _) => self.run(root, &format!("rollback {name}")),
            (_, "create") => {
                let options = "--replicas 3 --update-monitor 1s --rollback-monitor 1s";
                self.run(root, &format!("service create --name {name} {options} --publish {port}:80 {image}"))
            }
            (_, "update") => self.run(root, &format!("service update --image {image} {name}")),
            _ => self.run(root, &format!("service rollback {name}")),
        };
    }

    /// Goes through all steps of the tutorial.
    fn follow(&self, bed: &Testbed, registry: &Registry, port: u16) {
        let (name, root) = (self.name(), Path::new("/"));
        let image = |tag: &str| registry.name(&format!("{name}/testnginx:{tag}"));
        self.build(bed, &image("1.0"), "one");
        self.run(root, &format!("push {}", image("1.0")));
        self.service("create", name, port, &image("1.0"));
        settled(bed, name, port, "one");

        let load = Load::start(&[bed.address("manager")], port, 2, Duration::from_millis(20));
        self.build(bed, &format!("{name}:new"), "two");
        self.run(root, &format!("tag {name}:new {}", image("2.0")));
        self.run(root, &format!("push {}", image("2.0")));
        self.service("update", name, port, &image("2.0"));
        settled(bed, name, port, "two");
        self.service("rollback", name, port, "");
        settled(bed, name, port, "one");
        let requests = load.stop();
        assert!(requests.answered > 20 && requests.failed == 0, "{name}: {requests:?}");
        bed.d("manager", &format!("service rm {name}")).ok();
    }
}

/// Waits until an update has ended and all tasks of a service show the page.
fn settled(bed: &Testbed, name: &str, port: u16, page: &str) {
    wait(&format!("{name} to show {page}"), || {
        let service = bed.api("manager", "GET", &format!("/services/{name}"), None)?;
        let state = service["UpdateStatus"]["State"].as_str().unwrap_or("completed");
        that(state.ends_with("completed"), state)?;
        // More requests than tasks, which answer in turn.
        for _ in 0..6 {
            let shown = web::get(&bed.address("manager"), port)?;
            that(shown == page, shown)?;
        }
        Ok(())
    });
}

mod long {
    use super::*;

    #[test]
    fn tutorial_works_with_each_client() {
        if let Some(why) = missing() {
            return skip(why);
        }
        let Some(nginx) = images::nginx("the base image") else { return skip("needs nginx") };
        let bed = Testbed::bare_with(1, |place| vec!["--insecure-registry".to_owned(), format!("{}:5000", place.machine())]);
        let clients = Stock::all(&bed);
        let Some(newest) = clients.first() else { return skip("needs the clients that `cargo xtask test` unpacks") };
        bed.load(images::archive(&nginx, "nginx:latest"));
        let address: SocketAddrV4 = format!("{}:5000", bed.playground.place.machine()).parse().expect("an address");
        let Some(registry) = Registry::start(&bed.playground.place.data.join("registry"), address) else {
            return skip("needs docker-registry");
        };
        bed.form(1);
        let mut all = vec![By::Classic(newest), By::Skep(&bed)];
        all.extend(clients.iter().flat_map(|stock| [By::Buildx(stock), By::Bake(stock), By::Compose(stock)]));
        match std::env::var_os("SKEP_CLIENTS").map(PathBuf::from).filter(|packages| packages.exists()) {
            Some(packages) => all.extend(["node", "python3"].map(|program| By::Script(&bed, program, packages.clone()))),
            None => skip("the SDKs need the clients that `cargo xtask test` installs"),
        }
        for (by, port) in all.iter().zip(FIRST_PORT..) {
            by.follow(&bed, &registry, port);
        }
    }
}
