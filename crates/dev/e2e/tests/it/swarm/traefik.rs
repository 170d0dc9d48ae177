//! Stack files for Traefik without Traefik, the log of requests, and certificates for wildcards.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc::{SyncSender, sync_channel};

use serde_json::{Value, json};
use skep_e2e::testbed::Testbed;
use skep_e2e::{Run, that, wait, web};
use skep_testkit::skip;

use crate::swarm::authority::{Authority, curl};
use crate::swarm::needs;
use crate::swarm::requests::entries;

const HOSTS: [&str; 2] = ["manager", "worker1"];

/// A stack file in the style of dockerswarm.rocks. The middleware `https-redirect` is a label of the missing service of Traefik. The
/// password is `secret`.
const STACK: &str = r"
version: '3.3'
services:
  prometheus:
    image: web:1
    networks: [traefik-public]
    deploy:
      replicas: 2
      labels:
        - traefik.enable=true
        - traefik.docker.network=traefik-public
        - traefik.constraint-label=traefik-public
        - traefik.http.routers.prometheus-http.rule=Host(`prometheus.test`)
        - traefik.http.routers.prometheus-http.entrypoints=http
        - traefik.http.routers.prometheus-http.middlewares=https-redirect
        - traefik.http.routers.prometheus-https.rule=Host(`prometheus.test`)
        - traefik.http.routers.prometheus-https.entrypoints=https
        - traefik.http.routers.prometheus-https.tls=true
        - traefik.http.routers.prometheus-https.tls.certresolver=le
        - traefik.http.services.prometheus.loadbalancer.server.port=8000
        - traefik.http.middlewares.prometheus-auth.basicauth.users=admin:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=
        - traefik.http.routers.prometheus-https.middlewares=prometheus-auth
networks:
  traefik-public:
    external: true
";

/// Requests a page with the root certificate of the authority. The output includes the headers.
fn page(bed: &Testbed, authority: &Authority, host: &str, url: &str, extra: &[&str]) -> Run {
    let (scheme, rest) = url.split_once("://").expect("a URL");
    let port = if scheme == "https" { 443 } else { 80 };
    let name = rest.split('/').next().unwrap_or_default();
    let (root, address) = (authority.file("root.pem"), format!("{name}:{port}:{}", bed.address(host)));
    curl(&[&["-i", "--cacert", &root, "--resolve", &address, url], extra].concat())
}

fn await_certificate(bed: &Testbed) {
    wait("a certificate", || {
        let hosts = bed.skep("manager", &["entry", "ls"]);
        that(hosts.out.contains("valid, renews in"), format!("{hosts:?}"))
    });
}

/// Scenario H10: a service that publishes the ports 80 and 443 keeps them.
fn check_own_proxy(bed: &Testbed, deploy: impl Fn() -> Run) {
    let _ = bed.d("manager", "service create -d --name traefik -p 80:8000 -p 443:8000 web:1").ok();
    let task = bed.await_running("manager", "traefik", 1);
    let _ = deploy().ok();
    assert!(bed.skep("manager", &["entry", "ls"]).ok().contains("No service has a host name"), "Traefik may be running");
    bed.d("manager", "service create -d --name app --label skep.host=app.test --label skep.host.port=8000 web:1")
        .fails("port 443 is published by service traefik: remove it, or route app.test there");
    for host in HOSTS {
        for port in [80, 443] {
            wait("the page of the proxy", || web::get(&bed.address(host), port));
        }
        assert_eq!(entries(bed, host), Vec::<String>::new());
    }
    assert_eq!(bed.running("manager", "traefik"), task);
    let _ = bed.d("manager", "service rm traefik").ok();
}

/// Scenarios H10 and H15.
#[test]
fn stack_file_for_traefik_works_unchanged() {
    needs!();
    let bed = Testbed::swarm(2, 1);
    let Some(authority) = Authority::start(&bed, &bed.address("worker1")) else { return skip("needs pebble") };
    bed.load_demo("web:1", "1.0");
    let (file, skep) = (authority.file("stack.yml"), |args: &[&str]| bed.skep("manager", args));
    std::fs::write(&file, STACK).expect("written");
    let _ = bed.d("manager", "network create --driver overlay traefik-public").ok();
    let deploy = || bed.d("manager", &format!("stack deploy --resolve-image never -c {file} mon"));
    check_own_proxy(&bed, deploy);

    authority.choose(&bed, &["--read-traefik"]);
    let _ = deploy().ok();
    bed.await_running("manager", "mon_prometheus", 2);
    await_certificate(&bed);
    let _ = authority.fetch_root();
    for host in HOSTS {
        let get = |url: &str, extra: &[&str]| page(&bed, &authority, host, url, extra).out;
        // The managers have the certificate before the nodes.
        wait("the redirection", || {
            let redirect = get("http://prometheus.test/graph", &[]);
            that(redirect.contains("308") && redirect.contains("location: https://prometheus.test/graph"), redirect)
        });
        assert!(get("https://prometheus.test/", &[]).starts_with("HTTP/2 401"), "no password");
        wait("the page of the service", || {
            let answer = get("https://prometheus.test/", &["--user", "admin:secret"]);
            that(answer.starts_with("HTTP/2 200") && answer.contains("Hostname: "), answer)
        });
    }
    let compressed = ["--label-add", "traefik.http.middlewares.gzip.compress=true"];
    let used = ["--label-add", "traefik.http.routers.prometheus-https.middlewares=prometheus-auth,gzip", "mon_prometheus"];
    skep(&[&["service", "update"], &compressed[..], &used].concat()).fails(
        "router prometheus-https: middleware gzip: compress is not supported: let the containers compress their responses",
    );
    assert!(!skep(&["secret", "ls"]).ok().contains("users/"), "users do not see the secret");
    check_log(&bed, &authority);

    // A preview gets its own host name, and keeps the password.
    let preview = skep(&["up", "-f", &file, "--preview", "pr-1", "--with-external", "mon"]).ok();
    assert!(preview.contains("mon-pr-1_prometheus: https://pr-1.prometheus.test"), "{preview}");
    assert!(skep(&["preview", "ls"]).ok().contains("https://pr-1.prometheus.test"));
    wait("the preview to ask for the password", || {
        let answer = page(&bed, &authority, "worker1", "https://pr-1.prometheus.test/", &[]);
        that(answer.out.starts_with("HTTP/2 401"), format!("{answer:?}"))
    });
}

/// Requests are logged as the label says, and collected from all nodes.
fn check_log(bed: &Testbed, authority: &Authority) {
    let skep = |args: &[&str]| bed.skep("manager", args);
    let labels = ["--label", "skep.host=log.test", "--label", "skep.host.port=8000", "--label", "skep.host.plain=allow"];
    let all = ["--label", "skep.host.log=all", "--replicas", "1", "web:1"];
    let _ = skep(&[&["service", "create", "--name", "log"], &labels[..], &all].concat()).ok();
    for host in HOSTS {
        wait("the page of the service", || {
            let answer = page(bed, authority, host, "http://log.test/health?token=secret", &[]).out;
            that(answer.contains(" 200 "), answer)
        });
    }
    wait("requests of both nodes", || {
        let log = skep(&["entry", "logs", "log.test"]).out;
        let of = |host: &str| {
            let name = bed.d(host, "info --format {{.Name}}").out;
            log.lines()
                .any(|line| line.contains("GET log.test/health 200 ") && line.ends_with(&format!("log.1 {}", name.trim())))
        };
        that(HOSTS.into_iter().all(of) && !log.contains("secret"), log.clone())
    });
    let last = skep(&["entry", "logs", "--format", "json", "--tail", "1", "log.test"]).ok();
    assert_eq!(serde_json::from_str::<Value>(&last).expect("one JSON value")["Host"], "log.test");
    // The certificate authority may have sent its request after those of this test.
    let json = skep(&["entry", "logs", "--format", "json", "log.test"]).ok();
    let own = json.lines().rfind(|line| !line.contains("/acme-challenge/")).expect("a request of this test");
    let line: Value = serde_json::from_str(own).expect("JSON");
    assert_eq!((&line["Status"], &line["Path"], &line["Task"]), (&json!(200), &json!("/health"), &json!("log.1")), "{line}");
    // A node answers with an error until it knows a task.
    let log = skep(&["entry", "logs", "--format", "json", "prometheus.test"]).ok();
    let is_error = |line: &str| serde_json::from_str::<Value>(line).is_ok_and(|line| line["Status"].as_u64() >= Some(500));
    assert!(log.lines().all(is_error), "only errors are logged by default: {log}");
}

/// Passes the requests for a DNS hook on to the name server of the authority.
fn serve_hook(listener: &TcpListener, machine: &str, requests: &SyncSender<String>) {
    for stream in listener.incoming() {
        let request = stream.ok().and_then(|mut stream| {
            let text = read_request(&mut stream)?;
            let (head, body) = text.split_once("\r\n\r\n")?;
            let body: Value = serde_json::from_str(body).ok()?;
            let command = if head.starts_with("POST /present ") { "set-txt" } else { "clear-txt" };
            let record = json!({"host": body["fqdn"], "value": body["value"]}).to_string();
            let answer = curl(&["--data", &record, &format!("http://{machine}:8055/{command}")]);
            stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n").ok()?;
            Some(format!("{command} {} {}", body["fqdn"], answer.code))
        });
        // The test has ended.
        if requests.send(request.unwrap_or_default()).is_err() {
            return;
        }
    }
}

fn read_request(stream: &mut TcpStream) -> Option<String> {
    let mut text = Vec::new();
    while !text.ends_with(b"}") {
        let mut part = [0; 1024];
        match stream.read(&mut part).ok()? {
            0 => return None,
            length => text.extend_from_slice(&part[..length]),
        }
    }
    String::from_utf8(text).ok()
}

#[test]
fn wildcard_gets_a_certificate_through_the_dns_hook() {
    needs!();
    let bed = Testbed::swarm(1, 1);
    let Some(authority) = Authority::start(&bed, &bed.address("manager")) else { return skip("needs pebble") };
    bed.load_demo("web:1", "1.0");
    let create = || {
        let labels = ["--label", "skep.host=*.wild.test", "--label", "skep.host.port=8000"];
        bed.skep("manager", &[&["service", "create", "--name", "web"], &labels[..], &["web:1"]].concat())
    };
    create().fails("*.wild.test needs the DNS challenge: set --dns-hook");
    let listener = TcpListener::bind((authority.machine.as_str(), 0)).expect("bound");
    let hook = format!("http://{}", listener.local_addr().expect("an address"));
    let (machine, (sender, requests)) = (authority.machine.clone(), sync_channel(8));
    std::thread::spawn(move || serve_hook(&listener, &machine, &sender));
    authority.choose(&bed, &["--dns-hook", &hook]);
    let _ = create().ok();
    await_certificate(&bed);
    let _ = authority.fetch_root();
    wait("the page of the service", || {
        let answer = page(&bed, &authority, "manager", "https://any.wild.test/", &[]).out;
        that(answer.starts_with("HTTP/2 200"), answer)
    });
    let all: Vec<String> = requests.iter().take(2).collect();
    assert_eq!(all, ["set-txt \"_acme-challenge.wild.test.\" 0", "clear-txt \"_acme-challenge.wild.test.\" 0"]);
}
