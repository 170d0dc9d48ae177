//! A pipeline with the key of a stack: what it can do, and that it reaches nothing else.

mod routes;

use std::os::fd::OwnedFd;
use std::os::unix::net::UnixListener;
use std::process::Stdio;

use skep_e2e::{Run, that, wait};

use super::Project;

const SHOP: &str = "
services:
  web:
    build: web
    volumes: [./page:/page:ro, ./data:/data]
    secrets: [password]
    ports: ['8080:8000']
    stop_signal: KILL
    deploy: {update_config: {monitor: 1s}, rollback_config: {monitor: 1s}, labels: {skep.host: shop.test}}
  db:
    image: busybox:1.28
    command: sleep 9999
    volumes: [./password:/sent:ro]
    stop_signal: KILL
    deploy: {update_config: {monitor: 1s}, placement: {constraints: [node.role==worker]}}
secrets: {password: {file: password}}
";

fn dockerfile(from: &str, version: &str) -> String {
    format!("FROM {from}\nRUN echo {version} > /version\nCMD echo started; exec httpd -f -p 8000 -h /page\n")
}

impl Project {
    /// Adds a new key, and serves it at `NAME.sock` as the forced command of an SSH server would. Returns its ID.
    fn add_key(&self, name: &str, options: &str) -> String {
        let id = self
            .sh(&format!("ssh-keygen -q -t ed25519 -N '' -C {name} -f {name} && skep stack key add {options} {name}.pub"))
            .ok();
        let listener = UnixListener::bind(self.bed.scratch().join(format!("{name}.sock"))).expect("a socket");
        let file = self.bed.host("manager").data_root(&self.bed.playground.place).join("authorized_keys");
        let lines = std::fs::read_to_string(file).expect("its lines");
        let command = lines.split('"').find(|part| part.ends_with(&id)).expect("its command").to_owned();
        std::thread::spawn(move || {
            for stream in listener.incoming().map_while(Result::ok) {
                let [input, output] = [stream.try_clone().expect("a copy"), stream].map(|end| Stdio::from(OwnedFd::from(end)));
                let mut forced = std::process::Command::new("sh");
                let mut child = forced.args(["-c", &command]).stdin(input).stdout(output).spawn().expect("started");
                std::thread::spawn(move || child.wait());
            }
        });
        id
    }

    /// Runs a line in the scratch directory, where `as NAME` is `skep` in the project with that key.
    fn sh(&self, line: &str) -> Run {
        let project = self.directory.display();
        let define = format!(r#"as() ( key=$PWD/$1.sock; shift; cd {project} && exec "$0" -H "unix://$key" "$@" )"#);
        self.bed.sh("manager", &format!("{define}; {line}"))
    }
}

#[test]
fn key_deploys_its_stack_and_nothing_else() {
    if let Some(why) = skep_e2e::missing() {
        return skep_testkit::skip(why);
    }
    let shop = Project::on(2);
    for (name, text) in [("compose.yaml", SHOP), ("page/index.html", "page"), ("data/first", "seed"), ("password", "x")] {
        shop.write(name, text);
    }
    shop.write("web/Dockerfile", &dockerfile("busybox:1.28", "one"));
    let id = shop.add_key("ci", "--host shop.test --port 8080 shop");
    shop.add_key("pr", "--previews shop");
    deploys_and_returns(&shop, &id);
    previews(&shop);
    refusals(&shop);

    // Its open connections end with it.
    let follow = format!(
        "as ci service logs -f shop_web > log 2>&1 & until grep -q started log; do sleep 0.1; done; skep stack key rm {id}; wait"
    );
    shop.sh(&follow).ok();
    assert_ne!(shop.sh("as ci service ls").code, 0);
    let file = shop.bed.host("manager").data_root(&shop.bed.playground.place).join("authorized_keys");
    wait("the end of its line", || that(std::fs::read_to_string(&file).is_ok_and(|lines| !lines.contains(&id)), "it is there"));
}

fn deploys_and_returns(shop: &Project, id: &str) {
    let first = shop.sh("as ci up");
    assert!(first.code == 0 && !first.err.contains("key"), "{first:?}");
    let inside = "as ci service exec shop_web cat /version /page/index.html /data/first /run/secrets/password";
    assert_eq!(shop.sh(inside).ok(), "one\npageseedx");
    assert_eq!(shop.sh("echo input | as ci service exec -i shop_db cat").ok(), "input");
    assert_eq!(shop.sh("as ci service run shop_web cat /version").ok(), "one");
    assert_eq!(shop.sh("skep service run shop_web cat /version").ok(), "one");
    shop.sh("as ci up --dry-run").ok();

    // The worker gets the build from the manager.
    shop.write("compose.yaml", &SHOP.replace("    image: busybox:1.28\n", "    build: web\n    image: busybox:1.28\n"));
    shop.write("web/Dockerfile", &dockerfile("shop-web", "two"));
    let base = |host| shop.bed.sh(host, "skep image inspect -f '{{.Id}}' busybox:1.28").ok();
    let before = ["manager", "worker1"].map(base);
    shop.sh("as ci up").ok();
    assert_eq!(shop.sh("as ci service exec shop_db cat /version").ok(), "two");
    assert_eq!(["manager", "worker1"].map(base), before, "the key has replaced a base image");
    shop.write("compose.yaml", SHOP);
    shop.write("web/Dockerfile", &dockerfile("busybox:1.28", "one"));
    shop.sh("as ci stack rollback --wait shop").ok();
    assert_eq!(shop.sh("as ci service exec shop_web cat /version").ok(), "one");
    shop.sh("as ci stack stop shop && as ci stack start shop").ok();
    shop.sh("as ci stack restore --yes shop").fails("it needs an administrator");
    let history = shop.sh("skep stack history shop").ok();
    assert_eq!(history.matches(&format!("key {id} (ci)")).count(), 3, "{history}");
    shop.sh("as ci build -q -t shop-web web && as ci image ls").ok();
    assert!(shop.sh("as ci why").ok().starts_with("No problems"));
    assert!(!shop.sh("skep stack key ls --format '{{.Comment}} {{.Used}}'").ok().contains("ci never"));
}

fn previews(shop: &Project) {
    shop.sh("as pr up").fails("this key cannot use the stack shop");
    shop.sh("as pr up --preview demo").fails("previews of shop with the names pr-NUMBER");
    shop.sh("as pr stack rm shop").fails("this key cannot use the stack shop");
    shop.sh("as pr volume ls --swarm").fails("no node has answered");
    shop.sh("SSH_ORIGINAL_COMMAND='skep up' skep system dial-stdio --key 1 </dev/null").fails("runs no command");
    assert_eq!(shop.sh("as pr up --preview pr-1 --dry-run").code, 2);
    let preview = shop.sh("as pr up --preview pr-1");
    assert!(preview.code == 0 && preview.out.contains("pr-1.shop.test") && !preview.err.contains("key"), "{preview:?}");
    assert_eq!(shop.sh("as pr stack ls --format '{{.Name}}'").ok(), "shop-pr-1");
    shop.sh("as pr service exec shop_web true").fails("shop_web");
    shop.sh("as pr image inspect shop-web").fails("No such image");
    shop.skep("up --preview pr-2 --with-external db").ok();
    shop.sh("as pr service exec shop-pr-2_db true").fails("shop-pr-2_db");
    shop.sh("as pr stack history shop-pr-2").fails("--with-external");
    shop.sh("as ci down --yes --preview pr-2").ok();
    shop.sh("as pr down --yes --preview pr-1").ok();
    assert_eq!(shop.sh("skep stack ls --format '{{.Name}}'").ok(), "shop");
    wait("the end of its volume", || {
        let volumes = shop.sh("skep volume ls --swarm --all").ok();
        that(!volumes.contains("pr-1"), volumes)
    });
}

fn refusals(shop: &Project) {
    shop.sh("echo x | skep secret create other - && skep volume create other && skep network create -d overlay other").ok();
    for (service, rest, cause) in [
        ("volumes: ['/etc:/mnt:ro']", "", "/etc"),
        ("volumes: ['/srv/other:/mnt']", "", "/srv/other"),
        ("privileged: true", "", "Privileged"),
        ("ports: ['2222:22']", "", "--port 2222"),
        ("deploy: {labels: {skep.host: bank.test, skep.host.port: '80'}}", "", "--host bank.test"),
        ("volumes: [other:/mnt]", "volumes: {other: {external: true}}", "other"),
        ("volumes: [mine:/mnt]", "volumes: {mine: {name: other}}", "the volume other"),
        ("secrets: [other]", "secrets: {other: {external: true}}", "an administrator must"),
        ("networks: [other]", "networks: {other: {external: true}}", "an administrator must"),
    ] {
        shop.write("compose.override.yaml", &format!("services: {{db: {{{service}}}}}\n{rest}"));
        shop.sh("as ci up --no-build --yes").fails(cause);
    }
    shop.sh("as ci service exec --privileged shop_web true").fails("--privileged");
    assert!(shop.sh("as ci run busybox:1.28 true").err.contains("use skep service exec or skep service run"));
    shop.sh("as ci build --network host web").fails("the network host");

    // It keeps what the administrator has deployed.
    shop.write(
        "compose.override.yaml",
        "services: {db: {secrets: [other], networks: [other], cap_add: [NET_ADMIN]}}\n\
        secrets: {other: {external: true}}\nnetworks: {other: {external: true}}",
    );
    shop.skep("up db").ok();
    shop.write("compose.yaml", &SHOP.replace("sleep 9999", "sleep 8888"));
    shop.sh("as ci up db").ok();
    assert!(shop.sh("skep stack key ls").ok().contains("NET_ADMIN"));

    // The administrator's name for the image stands for no build.
    shop.skep("up --no-build --dry-run web").ok();
    // It can take back its own removals.
    shop.write("compose.override.yaml", "services: {}");
    shop.sh("as ci up db && as ci stack rollback --wait shop && as ci service exec shop_db cat /run/secrets/other").ok();
    shop.sh("skep stack key add --port 2222 shop ci.pub").ok();
    shop.sh("skep stack key add shop pr.pub").fails("--previews shop");
    assert!(shop.sh("skep stack key ls").ok().contains("shop.test, :2222, :8080"));
}
