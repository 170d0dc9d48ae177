//! Calls every route of the API as each owner, with the names and IDs of the administrator's objects.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::Duration;

use serde_json::{Value, json};
use skep_e2e::testbed::Testbed;
use skep_e2e::{that, wait};

use super::Project;

const ROUTER: &str = include_str!("../../../../../../server/api/src/router.rs");
/// A part of all contents of the administrator.
const CANARY: &str = "c4nary";
/// A part of all its names.
const HIDDEN: &str = "hidden";
/// Time after which a response is taken as a stream that has sent its start.
const QUIET: Duration = Duration::from_millis(500);

const BLOG: &str = "
services:
  hidden:
    build: .
    command: sh -c 'echo c4nary | tee /data/file; exec httpd -f -h /bin'
    environment: {PASSWORD: c4nary}
    volumes: [hidden:/data]
    networks: [hidden]
    secrets: [hidden]
    configs: [hidden]
    stop_signal: KILL
    deploy: {update_config: {monitor: 1s}, labels: {skep.host: hidden.test, skep.host.port: '80', note: c4nary}}
volumes: {hidden: {labels: {note: c4nary}}}
networks: {hidden: {labels: {note: c4nary}}}
secrets: {hidden: {file: file, labels: {note: c4nary}}}
configs: {hidden: {file: file}}
";
/// Describes all objects of the administrator.
const STATE: &str = "skep service inspect blog_hidden; skep service ps -q blog_hidden; skep stack history -q blog; skep stack key ls -q; \
    skep secret inspect blog_hidden; skep config inspect blog_hidden; skep network ls -q; skep volume inspect blog_hidden; \
    skep node inspect -f '{{json .Spec}}' self; skep swarm join-token -q worker; skep entry ls --format '{{.Host}}'; \
    skep image inspect -f '{{.Id}} {{.RepoTags}}' blog-hidden busybox:1.28; \
    skep ps --format '{{.ID}} {{.Names}} {{.State}}'; skep service exec blog_hidden cat /data/file";

/// Returns the methods and patterns of all routes.
fn routes() -> Vec<(String, String)> {
    let mut all = Vec::new();
    for (pattern, handlers) in ROUTER.lines().filter_map(|line| line.trim().strip_prefix(".route(\"")?.split_once('"')) {
        let has = |method: &&str| [" ", "."].iter().any(|before| handlers.contains(&format!("{before}{method}(")));
        let methods = ["get", "head", "post", "put", "patch", "delete"].into_iter().filter(has);
        all.extend(methods.map(|method| (method.to_uppercase(), pattern.to_owned())));
    }
    for kind in ["secrets", "configs"] {
        let calls = [("GET", ""), ("POST", "/create"), ("GET", "/{id}"), ("DELETE", "/{id}"), ("POST", "/{id}/update")];
        all.extend(calls.map(|(method, rest)| (method.to_owned(), format!("/{kind}{rest}"))));
    }
    all
}

/// Returns the paths of a route for an object. A name with slashes has its call at the end.
fn paths(pattern: &str, target: &str) -> Vec<String> {
    let fill = |part: &str| {
        if part == "{port}" {
            "80"
        } else if part.starts_with('{') {
            target
        } else {
            part
        }
        .to_owned()
    };
    let path = pattern.split('/').map(fill).collect::<Vec<_>>().join("/");
    let calls: &[&str] = if pattern.starts_with("/images/{*") { &["", "/json", "/history", "/get", "/tag"] } else { &[""] };
    calls.iter().map(|call| format!("{path}{call}")).collect()
}

/// True if no more bytes will follow.
fn is_complete(response: &[u8]) -> bool {
    let text = String::from_utf8_lossy(response).to_lowercase();
    let Some((head, body)) = text.split_once("\r\n\r\n") else { return false };
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse::<usize>().ok());
    head.starts_with("http/1.1 101") || length.is_some_and(|length| body.len() >= length)
}

/// A way to the API.
struct Owner {
    socket: PathBuf,
    key: Option<String>,
}

impl Owner {
    fn call(&self, method: &str, path: &str, body: &str) -> String {
        self.call_in(None, method, path, body)
    }

    /// Makes a call through the tunnel with this path.
    fn call_in(&self, tunnel: Option<String>, method: &str, path: &str, body: &str) -> String {
        let mut stream = UnixStream::connect(&self.socket).expect("connected");
        for step in self.key.iter().map(|id| format!("/skep/v1/stack-keys/{id}/connect")).chain(tunnel) {
            let upgrade = "Host: skep\r\nConnection: Upgrade\r\nUpgrade: tcp";
            write!(stream, "POST {step} HTTP/1.1\r\n{upgrade}\r\n\r\n").expect("sent");
            let mut head = Vec::new();
            while !head.ends_with(b"\r\n\r\n") {
                let mut byte = [0];
                stream.read_exact(&mut byte).expect("a response");
                head.extend(byte);
            }
            assert!(head.starts_with(b"HTTP/1.1 101"), "{}", String::from_utf8_lossy(&head));
        }
        // A tunnel answers only an upgrade.
        let connection = if path.contains("/tunnel") { "Upgrade\r\nUpgrade: tcp" } else { "close" };
        let headers = format!(
            "Host: skep\r\nConnection: {connection}\r\nContent-Type: application/json\r\nContent-Length: {}",
            body.len()
        );
        stream.write_all(format!("{method} {path} HTTP/1.1\r\n{headers}\r\n\r\n{body}").as_bytes()).expect("sent");
        let mut response = vec![0];
        stream.set_read_timeout(Some(skep_e2e::testbed::LONG)).expect("a limit");
        stream.read_exact(&mut response).unwrap_or_else(|error| panic!("{method} {path}: {error}"));
        stream.set_read_timeout(Some(QUIET)).expect("a limit");
        let mut chunk = [0; 64 << 10];
        while !is_complete(&response)
            && let Ok(count @ 1..) = stream.read(&mut chunk)
        {
            response.extend(&chunk[..count]);
        }
        String::from_utf8_lossy(&response).into_owned()
    }

    /// Returns the calls whose responses show something of the administrator.
    fn leaks(&self, targets: &[String]) -> Vec<String> {
        let query = "?all=1&stdout=1&stderr=1&force=1&since=1&path=/data/file&repo=stolen&version=1";
        let mut leaks = Vec::new();
        for (method, pattern) in routes() {
            let is_general = !pattern.contains('{');
            for target in &targets[..if is_general { 1 } else { targets.len() }] {
                let bodies = match method.as_str() {
                    "POST" if pattern.contains("/stacks/") => vec![json!({}), json!({"Remove": true})],
                    "POST" => vec![json!({"Name": "blog_hidden", "Container": target, "Cmd": ["rm", "/data/file"]})],
                    _ => vec![json!({})],
                };
                for (path, body) in
                    paths(&pattern, target).iter().flat_map(|path| bodies.iter().map(move |body| (path, body.to_string())))
                {
                    let response = self.call(&method, &format!("{path}{query}"), &body);
                    let is_named = path.contains(HIDDEN) || body.contains(HIDDEN);
                    let has_tunnel = response.starts_with("HTTP/1.1 101") && !path.contains("/nodes/");
                    if response.contains(CANARY) || (response.contains(HIDDEN) && !is_named) || has_tunnel {
                        leaks.push(format!("{method} {path}: {response:.600}"));
                    }
                }
            }
        }
        leaks
    }
}

/// Checks the calls with which a key reaches a host.
fn calls_on_hosts_are_refused(key: &Owner, node: &str) {
    let is_refused = |response: String| assert!(response.starts_with("HTTP/1.1 403"), "{response}");
    for (method, pattern) in routes().into_iter().filter(|(_, pattern)| pattern != "/_ping") {
        let path = format!("{}?stack=blog", paths(&pattern, "blog_hidden")[0]);
        is_refused(key.call_in(Some(format!("/skep/v1/nodes/{node}/tunnel")), &method, &path, "{}"));
    }
    let fill = |volume: &str, more: Option<(&str, Value)>| {
        let labels = json!({"com.docker.stack.namespace": "shop"});
        let mount = json!({"Type": "volume", "Source": volume, "Target": "/files", "VolumeOptions": {"Labels": labels}});
        let mut body =
            json!({"Image": "busybox:1.28", "Cmd": ["none"], "HostConfig": {"NetworkMode": "none", "Mounts": [mount]}});
        match more {
            Some(("Image", image)) => body["Image"] = image,
            Some((name, value)) => body["HostConfig"][name] = value,
            None => {}
        }
        key.call("POST", &format!("/containers/create?name=skep-fill-{volume}"), &body.to_string())
    };
    is_refused(fill("blog_hidden", None));
    is_refused(fill("shop_data", Some(("Binds", json!(["/:/host"])))));
    is_refused(fill("shop_data", Some(("Image", json!("dir:/usr")))));
    assert!(fill("shop_data", None).starts_with("HTTP/1.1 201"));
    is_refused(key.call("POST", "/containers/skep-fill-shop_data/start", ""));
    for url in ["http://hidden.test/", "http://node:2377/"] {
        is_refused(key.call("POST", "/skep/v1/entry/check", &json!({"Url": url}).to_string()));
    }
}

#[test]
fn no_route_gives_an_owner_the_objects_of_another() {
    let Some(bed) = Testbed::swarm_host(1, 1, |_| Vec::new()) else { return };
    let blog = Project::of(bed);
    blog.write("file", CANARY);
    blog.write("Dockerfile", "FROM busybox:1.28\nLABEL note=c4nary\nCOPY file /");
    blog.write("compose.yaml", BLOG);
    blog.skep("up blog").ok();
    let host = blog.bed.host("manager");
    let with_key =
        |name, options| Owner { socket: host.socket(&blog.bed.playground.place), key: Some(blog.add_key(name, options)) };
    let socket = Owner { socket: host.swarm_socket(&blog.bed.playground.place), key: None };
    let owners = [with_key("ci", "shop"), with_key("pr", "--previews blog"), socket];
    wait("the mark of the build", || {
        that(owners[2].call("GET", "/images/blog-hidden/json", "").contains(" 404 "), "it is visible")
    });

    let ids = "for kind in service secret config network image; do name=blog_hidden; [ $kind != image ] || name=blog-hidden; \
               skep $kind inspect -f '{{.ID}}' $name; done; skep service ps -q --no-trunc blog_hidden; skep ps -q --no-trunc; \
               skep node ls -q; skep stack key ls -q";
    let ids = blog.sh(ids).ok();
    let names = ["blog_hidden", "blog", "blog-hidden", "blog_hidden.1", "skep-fill-blog_hidden"];
    let targets: Vec<String> = names.into_iter().chain(ids.lines()).map(str::to_owned).collect();
    assert_eq!(targets.len(), 15, "{targets:?}");

    // The same calls find the canaries for the administrator.
    let administrator = Owner { socket: host.socket(&blog.bed.playground.place), key: None };
    for path in [
        "/services",
        "/tasks",
        "/networks",
        "/volumes",
        "/secrets",
        "/images/blog-hidden/json",
        "/services/blog_hidden/logs?stdout=1",
    ] {
        assert!(administrator.call("GET", path, "").contains(CANARY), "{path}");
    }
    let before = blog.sh(STATE).ok();
    calls_on_hosts_are_refused(&owners[0], &blog.bed.node_id("manager"));
    for owner in &owners {
        let leaks = owner.leaks(&targets);
        assert!(leaks.is_empty(), "{:?}:\n{}", owner.key, leaks.join("\n\n"));
        assert_eq!(blog.sh(STATE).ok(), before, "{:?}", owner.key);
    }
}
