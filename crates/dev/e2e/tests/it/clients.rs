//! Unmodified programs from package registries that use the Engine API: SDKs, Ansible, `act`, `lazydocker` and Traefik.
//!
//! `cargo xtask test` installs them into a folder of its cache and passes its path in `SKEP_CLIENTS`.

mod swarm_host;

use std::io::Write;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use skep_e2e::client::unpacked;
use skep_e2e::testbed::Testbed;
use skep_e2e::{Run, missing, that, wait, web};
use skep_testkit::registry::Registry;
use skep_testkit::{images, skip};

/// Port of the registry on the machine to which a panel pushes.
const REGISTRY: u16 = 5010;

/// Returns the folder of the installed programs.
fn clients() -> Option<PathBuf> {
    if let Some(why) = missing() {
        skip(why);
        return None;
    }
    let folder = std::env::var_os("SKEP_CLIENTS").map(PathBuf::from).filter(|dir| dir.exists());
    if folder.is_none() {
        skip("needs the clients that `cargo xtask test` installs");
    }
    folder
}

/// Returns the path of a file next to this test.
fn file(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/clients").join(name)
}

/// Runs a program of the Python packages against the manager's daemon.
fn python(bed: &Testbed, clients: &Path, name: &str) -> Command {
    let packages = clients.join("py");
    let mut command = if name == "python3" { Command::new(name) } else { Command::new(packages.join("bin").join(name)) };
    let socket = bed.host("manager").socket(&bed.playground.place);
    command.env("PYTHONPATH", &packages).env("DOCKER_HOST", format!("unix://{}", socket.display()));
    // Settings and caches of the user who runs the tests must neither matter nor change.
    command.env("HOME", bed.scratch()).env("DOCKER_CONFIG", bed.scratch()).current_dir(bed.scratch());
    command
}

/// Lets `act` run a workflow that must succeed, and returns its output.
fn run_workflow(bed: &Testbed, act: &mut Command) -> String {
    let work = bed.scratch().join("work");
    std::fs::create_dir_all(&work).expect("a folder");
    std::fs::copy(file("ci.yml"), work.join("workflow.yml")).expect("copied");
    act.current_dir(&work).args(["push", "-W", "workflow.yml", "-P", "ubuntu-latest=busybox:latest", "--pull=false"]);
    let out = Run::of(act).ok();
    assert!(out.contains("Job succeeded"), "{out}");
    out
}

#[test]
fn sdks_and_tools_work_on_one_host() {
    let Some(clients) = clients() else { return };
    let Some(busybox) = images::busybox() else { return skip("needs the static busybox") };
    let bed = Testbed::swarm(1, 1);
    bed.load(images::archive(&busybox, "busybox:latest"));
    let socket = bed.host("manager").socket(&bed.playground.place);

    let mut dockerode = Command::new("node");
    dockerode.arg(file("everyday.js")).arg(&socket).env("NODE_PATH", clients.join("node/node_modules"));
    assert_eq!(Run::of(&mut dockerode).ok(), "ok");

    let sdk = Run::of(python(&bed, &clients, "python3").arg(file("everyday.py")).arg(&socket).arg("swarm"));
    assert_eq!(sdk.ok(), "ok");

    // A second run of a playbook finds everything as described.
    for (run, changed) in [("first", "changed=3 "), ("second", "changed=0 ")] {
        let mut ansible = python(&bed, &clients, "ansible-playbook");
        ansible.args(["-i", "localhost,", "-e", "ansible_python_interpreter=python3"]);
        ansible.arg("-e").arg(format!("socket=unix://{}", socket.display())).arg(file("site.yml"));
        ansible.env("ANSIBLE_COLLECTIONS_PATH", clients.join("py")).env("ANSIBLE_NOCOLOR", "1").arg("--diff");
        let out = Run::of(&mut ansible).ok();
        assert!(out.contains(changed), "{run} run of the playbook:\n{out}");
    }

    let out = run_workflow(&bed, python(&bed, &clients, "act").args(["--container-daemon-socket", "-"]));
    assert!(out.contains("ran in 8 characters"), "{out}");

    // The terminal shows the containers until `q` is typed.
    let screen = bed.scratch().join("screen");
    let line = format!("stty rows 40 cols 120; exec {}", clients.join("py/bin/lazydocker").display());
    let mut lazydocker = python(&bed, &clients, "python3");
    let variables: Vec<_> = lazydocker.get_envs().filter_map(|(k, v)| Some((k.to_owned(), v?.to_owned()))).collect();
    lazydocker = Command::new("script");
    lazydocker.args(["-qfec", &line]).arg(&screen).envs(variables).env("TERM", "xterm").stdin(Stdio::piped());
    let mut shown = lazydocker.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("script starts");
    wait("lazydocker to show the container", || {
        let text = std::fs::read(&screen).map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).unwrap_or_default();
        that(text.contains("site-web"), text)
    });
    shown.stdin.take().expect("piped").write_all(b"q").expect("typed");
    assert!(shown.wait().expect("ends").success());
}

#[test]
fn web_panels_deploy_their_services() {
    let Some(clients) = clients() else { return };
    let Some(busybox) = images::busybox() else { return skip("needs the static busybox") };
    let Some((_, docker)) = unpacked().into_iter().next() else {
        return skip("needs the clients that `cargo xtask test` unpacks");
    };
    let bed = Testbed::bare_with(1, |place| vec![format!("--insecure-registry={}:{REGISTRY}", place.machine())]);
    bed.load(images::archive(&busybox, "busybox:latest"));
    let place = &bed.playground.place;
    let at = std::net::SocketAddrV4::new(place.machine(), REGISTRY);
    let Some(registry) = Registry::start(&place.data.join("registry"), at) else { return skip("needs docker-registry") };
    let (socket, address) = (bed.host("manager").socket(place), bed.address("manager"));
    let registry = registry.name("").trim_end_matches('/').to_owned();
    // Dokploy also runs commands, with Docker's plugins.
    let path = format!("{}:{}", docker.join("bin").display(), std::env::var("PATH").unwrap_or_default());
    let config = bed.scratch().join("docker");
    std::fs::create_dir_all(&config).expect("a folder");
    symlink(docker.join("libexec/docker/cli-plugins"), config.join("cli-plugins")).expect("a link to the plugins");
    let panel = |name: &str, arguments: &[&str]| {
        let mut node = Command::new("node");
        node.arg(file(name)).args(arguments).env("NODE_PATH", clients.join("node/node_modules")).current_dir(bed.scratch());
        node.env("PATH", &path).env("DOCKER_CONFIG", &config).env("HOME", &config);
        node.env("DOCKER_HOST", format!("unix://{}", socket.display()));
        assert_eq!(Run::of(&mut node).ok(), "ok", "{name}");
    };
    let socket = socket.display().to_string();
    panel("dokploy.js", &[&socket]);
    panel("dokploy_shell.js", &[&address, &registry]);
    let d = |args: &[&str]| bed.docker("manager", args).ok();
    d(&["rm", "-f", "dokploy-traefik"]);
    d(&["swarm", "leave", "--force"]);
    panel("caprover.js", &[&socket, &address, &registry]);
}

#[test]
fn traefik_routes_to_services_and_containers() {
    let Some(clients) = clients() else { return };
    let bed = Testbed::swarm(1, 1);
    bed.load_demo("web:1", "1.0");
    let binary = clients.join("py/bin/traefik");
    // The package may contain a script that starts the program.
    let binary = std::fs::canonicalize(&binary).expect("traefik is installed");
    let image = images::with_program(skep_image::ImageBuilder::new().dir("/tmp", 0o1777), &binary);
    bed.load(images::archive(&image.entrypoint(&[&binary.to_string_lossy()]), "traefik:1"));

    let d = |args: &[&str]| bed.docker("manager", args).ok();
    d(&["network", "create", "-d", "overlay", "--attachable", "back"]);
    let socket = bed.host("manager").socket(&bed.playground.place);
    let mount = format!("type=bind,src={},dst=/var/run/docker.sock", socket.display());
    let create = ["service", "create", "-d", "--name", "traefik", "--network", "back", "-p", "8081:80", "--mount", &mount];
    let providers = [
        "traefik:1",
        "--entrypoints.web.address=:80",
        "--providers.docker=true",
        "--providers.docker.exposedbydefault=false",
        "--providers.docker.network=back",
        "--providers.swarm=true",
        "--providers.swarm.exposedbydefault=false",
        "--providers.swarm.network=back",
        "--providers.swarm.refreshseconds=1",
    ];
    let labels = |name: &str| {
        [
            "traefik.enable=true".to_owned(),
            format!("traefik.http.routers.{name}.rule=Host(`{name}.test`)"),
            format!("traefik.http.services.{name}.loadbalancer.server.port=8000"),
        ]
    };
    let [a, b, c] = labels("app");
    d(&["service", "create", "-d", "--name", "app", "--network", "back", "--label", &a, "--label", &b, "--label", &c, "web:1"]);
    let run = |name: &str| {
        let [a, b, c] = labels(name);
        d(&["run", "-d", "--name", name, "--network", "back", "--label", &a, "--label", &b, "--label", &c, "web:1"]);
    };
    let await_route = |name: &str| {
        wait(&format!("Traefik to route to {name}"), || {
            let request = format!("GET / HTTP/1.1\r\nHost: {name}.test\r\nConnection: close\r\n\r\n");
            let page = web::exchange(&bed.address("manager"), 8081, request.as_bytes(), |_| false)?;
            that(page.starts_with("HTTP/1.1 200") && page.contains("Hostname"), page)
        });
    };
    // Traefik lists the containers and then follows events. It misses a start between these steps.
    run("listed");
    d(&[&create[..], &providers[..]].concat());
    await_route("app");
    await_route("listed");
    run("later");
    await_route("later");
    compare_with_traefik(&bed);
}

/// Labels for both programs, without `traefik.http.`. The task answers `/health`, and other paths with status 404 and their name.
const ROUTERS: &str = r"
    services.site.loadbalancer.server.port=8000
    middlewares.users.basicauth.users=anna:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=
    middlewares.office.ipallowlist.sourcerange=192.0.2.0/24
    middlewares.strip.stripprefix.prefixes=/api
    middlewares.www.redirectregex.regex=^https?://www\.(.+)
    middlewares.www.redirectregex.replacement=https://${1}
    middlewares.www.redirectregex.permanent=true
    middlewares.yes.forwardauth.address=http://site:8000/health
    middlewares.no.forwardauth.address=http://site:8000/refused
    routers.open.rule=Host(`a.test`)
    routers.login.rule=Host(`a.test`) && PathPrefix(`/wp-login`)
    routers.login.middlewares=users
    routers.api.rule=Host(`a.test`) && PathPrefix(`/api`)
    routers.api.middlewares=strip
    routers.yes.rule=Host(`a.test`) && PathPrefix(`/yes`)
    routers.yes.middlewares=yes
    routers.no.rule=Host(`a.test`) && PathPrefix(`/no`)
    routers.no.middlewares=no
    routers.www.rule=Host(`www.a.test`)
    routers.www.middlewares=www
    routers.www.service=noop@internal
    routers.closed.rule=Host(`b.test`)
    routers.closed.middlewares=office
    routers.closed.priority=100
    routers.public.rule=Host(`b.test`) && PathPrefix(`/public/`)
    routers.public.priority=101";

/// Returns the status, the target of a redirect, and the path that a task has received.
fn outcome(bed: &Testbed, port: u16, method: &str, address: &str) -> Result<String, String> {
    let (host, path) = address.split_at(address.find('/').expect("a path"));
    let request = format!("{method} {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
    let answer = web::exchange(&bed.address("manager"), port, request.as_bytes(), |_| false)?.to_ascii_lowercase();
    let after = |start: &str| answer.lines().find_map(|line| line.strip_prefix(start));
    let parts = [answer.split(' ').nth(1), after("location: "), after("page not found: ")];
    Ok(parts.into_iter().flatten().collect::<Vec<_>>().join(" "))
}

/// Sends the same requests to Traefik and to the entry, which read the same labels.
fn compare_with_traefik(bed: &Testbed) {
    let both = |method: &str, address: &str, expected: [&str; 2]| {
        wait(&format!("the answers of Traefik and the entry to {method} {address}"), || {
            let found = [outcome(bed, 8081, method, address)?, outcome(bed, 80, method, address)?];
            that(found == expected, format!("{found:?} instead of {expected:?}"))
        });
    };
    let mut labels = vec!["--label=traefik.enable=1".to_owned()];
    for line in ROUTERS.lines().map(str::trim).filter(|line| !line.is_empty()) {
        labels.push(format!("--label=traefik.http.{line}"));
        labels.extend(line.split_once(".rule=").map(|(router, _)| format!("--label=traefik.http.{router}.entrypoints=web")));
    }
    let skep = |args: &[&str]| bed.skep("manager", args);
    let _ = skep(&["entry", "set", "--read-traefik"]).ok();
    let labels: Vec<&str> = labels.iter().map(String::as_str).collect();
    let _ = skep(&[&["service", "create", "-d", "--name", "site", "--network", "back"], &labels[..], &["web:1"]].concat()).ok();
    for (method, address, expected) in [
        ("GET", "a.test/health", "200"),
        ("GET", "a.test/wp-log", "404 /wp-log"),
        ("GET", "a.test/wp-login", "401"),
        ("GET", "a.test/wp-login.php", "401"),
        ("GET", "A.test:80/wp-login/x", "401"),
        ("GET", "a.test//wp-login", "401"),
        ("GET", "a.test/x/../%77p-login", "401"),
        ("GET", "a.test/api/x", "404 /x"),
        ("POST", "a.test/yes/x", "404 /yes/x"),
        ("POST", "a.test/no/x", "404 /refused"),
        ("GET", "a.test/nothing", "404 /refused"),
        ("GET", "www.a.test/x?y=1", "301 https://a.test/x?y=1"),
        ("POST", "www.a.test/", "308 https://a.test/"),
        ("GET", "b.test/health", "403"),
        ("GET", "b.test/public/x", "404 /public/x"),
        ("GET", "b.test/public", "403"),
        ("GET", "b.test/public/../health", "403"),
        ("GET", "c.test/health", "404"),
    ] {
        both(method, address, [expected; 2]);
    }
    both("GET", "a.test/apihealth", ["200", "404"]);

    // Traefik would close the path, and the entry would not.
    let update = |change: &str| skep(&["service", "update", "-d", change, "site"]);
    update("--label-add=traefik.http.routers.public.priority=1").fails("but Traefik to that for b.test/ with priority 100");
    update("--label-rm=traefik.enable").fails("the label traefik.enable is missing");

    let _ = update("--label-add=traefik.http.middlewares.yes.forwardauth.address=http://missing:8000/").ok();
    wait("a refusal", || outcome(bed, 80, "GET", "a.test/yes").and_then(|found| that(found == "503", found)));
    let why = skep(&["why", "site"]).out;
    assert!(why.contains("a.test/yes: all requests get status 503") && why.contains("there is no service missing"), "{why}");
}
