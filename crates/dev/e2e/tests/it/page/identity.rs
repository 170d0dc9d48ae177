//! The user and the origin of requests: authorization plugins see the user of the page and of its shells, other sites cannot use the daemon
//! through a browser, and a session cannot extend itself.

use std::io::{Read, Write};
use std::net::TcpStream;

use serde_json::json;
use skep_e2e::plugin::Plugin;
use skep_e2e::testbed::{LONG, Testbed};
use skep_e2e::{that, wait};
use skep_testkit::images::{archive, busybox};

use super::access::{parts, session};
use crate::page::needs;
use crate::page::websocket::WebSocket;

/// Port of the daemon's API without TLS.
const PORT: u16 = 2375;
const ASK: &str = "AuthZPlugin.AuthZReq";

/// Sends a request over TCP as a browser would, and returns the status.
fn status(bed: &Testbed, line: &str, headers: &[&str]) -> String {
    let mut stream = TcpStream::connect((bed.address("manager"), PORT)).expect("the daemon listens");
    stream.set_read_timeout(Some(LONG)).expect("a valid time limit");
    let headers: String = headers.iter().map(|header| format!("{header}\r\n")).collect();
    write!(stream, "{line} HTTP/1.1\r\n{headers}\r\n").expect("sent");
    let mut head = [0; 12];
    stream.read_exact(&mut head).expect("an answer");
    String::from_utf8_lossy(&head[9..]).into_owned()
}

fn other_sites_are_refused(bed: &Testbed) {
    let own = format!("{}:{PORT}", bed.address("manager"));
    let socket = |host: &str, origin: &str| {
        let host = format!("Host: {host}");
        let upgrade = [
            "Connection: Upgrade",
            "Upgrade: websocket",
            "Sec-WebSocket-Version: 13",
            "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==",
        ];
        let headers: Vec<&str> = [host.as_str(), origin].into_iter().filter(|h| !h.is_empty()).chain(upgrade).collect();
        status(bed, "GET /skep/v1/shell/plain", &headers)
    };
    assert_eq!(socket(&own, ""), "101", "a client that is no browser");
    assert_eq!(socket(&own, &format!("Origin: http://{own}")), "101");
    assert_eq!(socket(&own, "Origin: https://evil.example"), "403");
    assert_eq!(socket("evil.example:2375", "Origin: http://evil.example:2375"), "403", "a name that now has this address");
    let kill = |more: &[&str]| {
        let host = format!("Host: {own}");
        let headers: Vec<&str> = [host.as_str(), "Content-Length: 0"].into_iter().chain(more.iter().copied()).collect();
        status(bed, "POST /containers/plain/kill?signal=URG", &headers)
    };
    assert_eq!(kill(&["Origin: https://evil.example", "Sec-Fetch-Site: cross-site"]), "403");
    assert_eq!(kill(&[]), "204");
}

/// Reads the last message of a terminal that could not be opened.
fn refusal(bed: &Testbed, path: &str) -> String {
    let mut socket = WebSocket::open(bed, "manager", path);
    // A ping may come first, and a closed connection returns empty messages.
    let message = (0..3).find_map(|_| socket.receive(LONG).filter(|message| !message.is_empty()));
    String::from_utf8_lossy(&message.unwrap_or_default()).into_owned()
}

#[test]
fn requests_keep_their_user_and_their_origin() {
    needs!();
    let Some(image) = busybox() else { return skep_testkit::skip("needs the static busybox") };
    let flags = ["--ui=:8443", &format!("--host=tcp://0.0.0.0:{PORT}"), "--allow-unauthenticated-root-over-tcp"];
    let bed = Testbed::bare(1, &flags.map(str::to_owned));
    bed.form(1);
    bed.load(archive(&image, "busybox:1"));
    let _ = bed.d("manager", "run -d --name plain busybox:1 sleep 10000").ok();
    let container = bed.d("manager", "inspect --format {{.Id}} plain").ok();
    other_sites_are_refused(&bed);

    let place = &bed.playground.place;
    let name = format!("authz-{}", place.name);
    let plugin = Plugin::start(&name, &place.run.join("volumes"));
    std::fs::write(place.run.join("daemon.json"), format!(r#"{{"authorization-plugins": ["{name}", "{name}"]}}"#))
        .expect("written");
    bed.hang_up("manager");
    wait("the plugin", || that(!plugin.asked(ASK).is_empty() || bed.d("manager", "ps").code != 0, "not asked"));

    // A shell starts with a GET. A user who may not start processes gets none.
    plugin.state().denied = Some("/exec".to_owned());
    let refused = refusal(&bed, "/skep/v1/shell/plain");
    assert!(refused.contains(&format!("authorization denied by plugin {name}")), "{refused}");
    let asked = plugin.asked(ASK).pop().expect("a question");
    assert_eq!(
        (&asked["RequestMethod"], &asked["RequestUri"]),
        (&json!("POST"), &json!(format!("/containers/{container}/exec")))
    );
    plugin.state().denied = None;

    // The page's user is its session.
    let link = bed.skep("manager", &["ui", "link", "--quiet", "--role", "admin", "--for", "30m"]).ok();
    let (server, key) = parts(&link);
    let admin = session(server, key);
    let sessions = admin.send("GET", &format!("{server}/skep/v1/ui/sessions")).json();
    let id = sessions[0]["ID"].clone();
    let asked = plugin.asked(ASK);
    let about: Vec<_> = asked.iter().filter(|asked| asked["RequestUri"] == "/skep/v1/ui/sessions").collect();
    assert_eq!(about.len(), 1, "a plugin that is configured twice is asked once");
    assert_eq!((&about[0]["User"], &about[0]["UserAuthNMethod"]), (&id, &json!("admin")));

    // A link that is created in a session ends with it.
    let created = admin.send("POST", &format!("{server}/skep/v1/ui/links")).json();
    assert_eq!((&created["CreatedBy"], &created["ExpiresAt"]), (&id, &sessions[0]["ExpiresAt"]));
    let _ = bed.skep("manager", &["ui", "rm", id.as_str().expect("an ID")]).ok();
    assert_eq!(bed.skep("manager", &["ui", "sessions", "--quiet"]).ok(), "");
}
